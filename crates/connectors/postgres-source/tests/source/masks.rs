//! A hidden column appears nowhere.

use crate::harness::{Database, Worker, assert_says, json, until};
use headwater_connector::json;

const TABLE: &str = "create table t (mail varchar(9) primary key, id int not null unique, tags text[]); \
    insert into t select 'marker' || n, n from generate_series(1, 3) n";
const HASH: (&str, &str) = ("column.mask.hash.SHA-256.with.salt.pepper", "public.t.mail");

async fn until_snapshot_has_ended(worker: &Worker<'_>) {
    until("the snapshot has ended", async || {
        worker.status()["incremental_snapshot"]["tables_done"] == 1
    })
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_mask_that_would_not_hide_its_column_is_refused() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    for setting in ["column.mask.with.8.chars", "column.truncate.to.3.chars", "column.exclude.list"]
    {
        let worker = database.worker(&[(setting, "public.t.mail")]);
        assert_says(
            &worker.validate().await.concat(),
            &[setting, "public.t.mail", "message.key.columns"],
        );
        assert_says(&worker.failure().await, &["public.t.mail", "message.key.columns"]);
        assert!(worker.take().is_empty());
        let rekeyed =
            database.worker(&[(setting, "public.t.mail"), ("message.key.columns", "public.t:id")]);
        assert_eq!(rekeyed.validate().await, [""; 0]);
    }
    for (config, expected) in [
        ((HASH.0, "t.mail"), "'t.mail' hides nothing"),
        (("column.exclude.list", "public.t.tags,public.t.mial"), "'public.t.mial' hides nothing"),
        (("column.truncate.to.3.chars", "public.t.tags"), "with text or bytes"),
        (("column.mask.with.3.chars", "public.t.tags"), "is not text"),
    ] {
        assert_says(&database.worker(&[config]).validate().await.concat(), &[expected]);
    }
    let stored = database.worker(&[(HASH.0, "t.mail")]);
    stored.drain().await;
    assert_says(&stored.warnings(), &["'t.mail' hides nothing"]);
    assert!(!stored.warnings().contains("pepper"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_hashed_key_is_in_no_record_offset_or_status() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    let worker = database.worker(&[
        HASH,
        ("signal.enabled.channels", "kafka"),
        ("incremental.snapshot.chunk.size", "1"),
    ]);
    worker.drain().await;
    database.run("update t set mail = 'marker4' where id = 1; delete from t where id = 2").await;
    worker.drain().await;
    worker.signal(
        "shop",
        json!({"type": "execute-snapshot", "data": {"data-collections": ["public.t"]}}),
    );
    worker.during(worker.cut(1, std::future::pending())).await;
    assert_says(
        &worker.state.lock().offset.clone().unwrap().to_string(),
        &["incremental_snapshot_headwater"],
    );
    let seen = format!("{:?} {}", worker.state.lock(), worker.status());
    assert!(!seen.contains("marker") && !seen.contains("pepper"), "{seen}");
    assert_eq!(worker.take().len(), 9);
    worker.end_cut();
    worker.during(until_snapshot_has_ended(&worker)).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_topic_with_clear_keys_stops_the_task_until_it_is_deleted_and_is_then_refilled() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    let (clear, worker) = (database.worker(&[]), database.worker(&[HASH]));
    clear.drain().await;
    let offset = clear.state.lock().offset.clone();
    worker.state.lock().offset.clone_from(&offset);
    worker.state.lock().first_timestamp = Some(1);
    assert_says(
        &worker.failure().await,
        &["headwater topic delete shop.public.t && headwater connector restart"],
    );
    assert_eq!(worker.state.lock().offset, offset);

    worker.state.lock().first_timestamp = None;
    worker
        .during(until("all rows are back", async || worker.state.lock().records.len() == 3))
        .await;
    for record in worker.take() {
        assert_eq!(json(&record.key, false)["mail"].as_str().unwrap().len(), 64);
    }
    worker.state.lock().first_timestamp = Some(1);
    database.run("delete from t where id = 1").await;
    worker.drain().await;
    assert_eq!((worker.take().len(), worker.warnings()), (2, String::new()));
}
