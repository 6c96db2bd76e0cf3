//! A hidden column appears nowhere.

use crate::harness::{Database, numbers, until};

const TABLE: &str = "create table t (mail varchar(9) primary key, card text); \
    insert into t values ('marker1', 'a'), ('marker2', 'b')";
const HASH: (&str, &str) = ("column.mask.hash.SHA-256.with.salt.pepper", "shop.t.mail");

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_mask_that_would_not_hide_its_column_is_refused() {
    let database = Database::take("mysql").await;
    database.run(TABLE).await;
    for setting in ["column.mask.with.8.chars", "column.truncate.to.3.chars", "column.exclude.list"]
    {
        let worker = database.worker(&[(setting, "shop.t.mail")]);
        assert!(worker.validate().await.contains("message.key.columns"), "{setting}");
        worker.fails_with("message.key.columns").await;
    }
    assert!(database.worker(&[(HASH.0, "t.mail")]).validate().await.contains("hides nothing"));
    database.worker(&[HASH, ("include.query", "true")]).fails_with("include.query=false").await;

    let mut worker = database.worker(&[("column.exclude.list", "shop.t.card")]);
    worker.drain(&database).await;
    database.run("alter table t rename column card to pan; update t set pan = 'hunter2'").await;
    worker.fails_with("write shop.t.(card|pan)").await;
    worker.set(&[("column.exclude.list", "shop.t.(card|pan)")]);
    assert_eq!(worker.validate().await, "");
    worker.drain(&database).await;
    assert!(!worker.take_changes().to_string().contains("hunter2"));
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_renamed_table_exposes_no_hidden_column() {
    let database = Database::take("mysql").await;
    database.run(TABLE).await;
    let mut worker = database.worker(&[("column.exclude.list", "shop.t.card")]);
    worker.drain(&database).await;
    database.run("create table copy like t; rename table t to old, copy to t").await;
    worker.drain(&database).await;

    for (statement, new, advice) in [
        ("rename table t to u", "u", "(shop.t|shop.u).card"),
        ("alter table u rename to v", "v", "(shop.u|shop.v).card"),
    ] {
        database.run(&format!("{statement}; insert into {new} values ('{new}', 'hunter2')")).await;
        worker.fails_with(advice).await;
        worker.set(&[("column.exclude.list", advice)]);
        worker.drain(&database).await;
    }
    let changes = worker.take_changes().to_string();
    assert!(changes.contains(r#""v""#) && !changes.contains("hunter2"), "{changes}");
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_topic_with_clear_keys_is_refilled_with_hashes_and_no_offset_has_a_key() {
    let database = Database::take("mysql").await;
    database.run(TABLE).await;
    database
        .run(&format!("insert into t select concat('marker', n + 2), '' from {}", numbers(900)))
        .await;
    // A chunk of this size fills a batch.
    let mut worker = database.worker(&[("incremental.snapshot.chunk.size", "512")]);
    worker.drain(&database).await;
    assert_eq!(worker.recorder.take().len(), 902);
    worker.set(&[HASH]);
    worker.recorder.state.lock().first_timestamp = Some(1);
    worker.fails_with("headwater topic delete shop.shop.t").await;

    worker.recorder.state.lock().first_timestamp = None;
    worker.during(worker.recorder.cut(1, std::future::pending())).await;
    worker.recorder.end_cut();
    assert!(!worker.offset()["incremental_snapshot_headwater"].is_null());
    assert!(!format!("{:?}", worker.recorder.state.lock()).contains("marker"));
    assert_eq!(worker.recorder.take().len(), 512);

    worker.recorder.state.lock().first_timestamp = Some(1);
    worker
        .during(until("all rows are back", async || {
            worker.recorder.state.lock().records.len() == 902
        }))
        .await;
}
