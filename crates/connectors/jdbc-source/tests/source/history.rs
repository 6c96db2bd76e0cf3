//! Tables that were recreated, truncated, restored or failed over.

use crate::harness::{ALL, Database, until};
use headwater_connector::json;
use std::process::Command;

const PARTITION: &str = r#"{"protocol":"1","table":"shop.t"}"#;

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_replaced_table_stops_the_task_or_is_read_again() {
    for kind in ALL {
        for (is_dropped, refill) in [(true, "x"), (true, "x y z"), (false, "x y z")] {
            let db = Database::take(kind).await;
            db.create("t").await;
            db.insert("t", "a b").await;
            let mut worker = db.worker("incrementing", &[]);
            worker.during(worker.gets("a b")).await;
            if is_dropped {
                db.run("drop table t").await;
                db.create("t").await;
            } else {
                db.run(db.either("truncate t restart identity", "truncate t")).await;
            }
            db.insert("t", refill).await;
            worker.fails_with("the offset of the table shop.t belongs to").await;
            worker.set(&[("offset.mismatch.action", "reread")]);
            worker.during(worker.gets(&format!("a b {refill}"))).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_migration_or_a_deletion_is_no_mismatch() {
    for kind in ALL {
        let db = Database::take(kind).await;
        db.create("t").await;
        db.insert("t", "a b").await;
        let worker = db.worker("incrementing", &[]);
        worker.during(worker.gets("a b")).await;
        db.run("create table copy as select * from t; alter table t add extra int; truncate t")
            .await;
        db.run("insert into t (id, name, at) select * from copy; drop table copy").await;
        db.insert("t", "c").await;
        worker.during(worker.gets("a b c")).await;
        db.run("delete from t where id > 1").await;
        db.insert("t", "d").await;
        worker.during(worker.gets("a b c d")).await;
        assert_eq!(worker.warning(), "");
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn an_old_row_that_enters_a_view_only_gives_a_warning() {
    for kind in ALL {
        let db = Database::take(kind).await;
        db.create("t").await;
        db.insert("t", "hidden a").await;
        db.run("create view v as select * from t where name <> 'hidden'").await;
        let more = [
            ("table.types", "VIEW"),
            ("incrementing.column.name", "id"),
            ("validate.non.null", "false"),
        ];
        let worker = db.worker("incrementing", &more);
        worker.during(worker.gets("a")).await;
        db.run("update t set name = 'hidden'").await;
        db.run("update t set name = 'old' where id = 1").await;
        let has_anchor =
            |id: i64| worker.state.lock().offsets.values().any(|it| it["anchor_id"] == id);
        worker.during(until("the older anchor", async || has_anchor(1))).await;
        db.run("update t set name = 'a' where id = 2").await;
        db.insert("t", "b").await;
        worker.during(worker.gets("a b")).await;
        assert!(worker.warning().contains("may lack rows"));
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn an_offset_with_the_database_and_an_empty_one_override_the_initial_position() {
    let db = Database::take("postgres").await;
    db.create("t").await;
    db.insert("t", "a b c").await;
    let with_database = PARTITION.replace("shop.t", "postgres.shop.t");
    for (partition, offset, names) in [
        (with_database, json!({"incrementing": 1}), "b c"),
        (PARTITION.to_owned(), json!({}), "a b c"),
    ] {
        let worker = db.worker("incrementing", &[("incrementing.initial", "2")]);
        worker.state.lock().offsets.insert(partition, offset);
        worker.during(worker.gets(names)).await;
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn javas_offset_beyond_the_table_is_reported() {
    let db = Database::take("mariadb").await;
    db.create("t").await;
    db.insert("t", "a").await;
    let mut worker = db.worker("incrementing", &[]);
    worker.state.lock().offsets.insert(PARTITION.to_owned(), json!({"incrementing": 3}));
    worker.during(worker.warns("the offset of the table shop.t lies beyond the newest row")).await;
    db.insert("t", "b c d").await;
    worker.fails_with("lies beyond rows that were added later").await;
    worker.set(&[("offset.mismatch.action", "continue")]);
    worker.during(worker.gets("d")).await;
    assert!(worker.warning().contains("may lack rows"));
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_failover_stops_only_a_task_that_has_read_lost_rows() {
    let mut db = Database::take("postgres").await;
    db.create("t").await;
    db.insert("t", "a b").await;
    let [behind, ahead] = [(); 2].map(|()| db.worker("incrementing", &[]));
    behind.during(behind.gets("a b")).await;
    let while_stopped = |db: &Database, script: &str| {
        db.server().stop();
        assert!(
            Command::new("sh")
                .args(["-ec", script])
                .current_dir(db.server().folder())
                .status()
                .unwrap()
                .success()
        );
        db.server().start_again(&[]);
    };
    while_stopped(&db, "cp -a data standby");
    db.client = db.connect().await;
    db.insert("t", "lost").await;
    ahead.during(ahead.gets("a b lost")).await;
    while_stopped(&db, "rm -r data; mv standby data; touch data/standby.signal");
    db.client = db.connect().await;
    let on_standby = db.worker("incrementing", &[]);
    on_standby.during(on_standby.warns("a standby does not show")).await;
    db.run("select pg_promote()").await;
    db.insert("t", "c d").await;
    ahead.fails_with("belongs to another server").await;
    behind.during(behind.gets(&db.names("t").await)).await;
}
