//! Tables that were recreated, truncated, restored or failed over.

use crate::harness::{ALL, Database};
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
