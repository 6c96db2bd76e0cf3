//! Transactions that commit after a row with a later key.

use crate::harness::{ALL, Database};
use headwater_types::SplitMix64;
use std::time::Duration;

/// The task must wait for the writer that `begin` leaves open, and then send both rows.
async fn overtake(kind: &'static str, mode: &str, begin: &str, end: &str) {
    let db = Database::take(kind).await;
    db.create("t").await;
    let (worker, writer) = (db.worker(mode, &[]), db.connect().await);
    writer.run(begin).await;
    db.insert("t", "overtaking").await;
    let work = async {
        worker.warns("new rows wait for the transaction").await;
        assert_eq!(worker.names(), "");
        writer.run(end).await;
        worker.gets("late overtaking").await;
    };
    worker.during(work).await;
    assert_eq!((worker.names(), worker.warning()), (db.names("t").await, String::new()));
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_late_commit_is_not_skipped() {
    for mode in ["incrementing", "timestamp"] {
        let each = ALL.map(|kind| {
            overtake(kind, mode, "begin; insert into t (name) values ('late')", "commit")
        });
        futures_util::future::join_all(each).await;
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_transaction_that_has_its_key_but_no_row_yet_is_awaited() {
    overtake(
        "postgres",
        "timestamp",
        "begin; select now()",
        "insert into t (name) values ('late'); commit",
    )
    .await;
    let insert = "insert into t (id, name) values (currval('t_id_seq'), 'late'); commit";
    overtake("postgres", "incrementing", "begin; select nextval('t_id_seq')", insert).await;
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_statement_that_has_its_time_but_no_transaction_yet_is_awaited() {
    let db = Database::take("mysql").await;
    db.create("t").await;
    let (worker, writer) = (db.worker("timestamp", &[]), db.connect().await);
    db.run("do get_lock('gate', 0)").await;
    let work = async {
        while db
            .run("select id from information_schema.processlist where state = 'User lock'")
            .await
            .is_empty()
        {}
        db.insert("t", "overtaking").await;
        worker.warns("new rows wait for the statement").await;
        db.run("do release_lock('gate')").await;
        worker.gets("late overtaking").await;
    };
    let late = writer.run("insert into t (name) values (if(get_lock('gate', 600), 'late', null))");
    tokio::join!(late, worker.during(work));
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_limit_on_the_wait_gives_a_warning() {
    let db = Database::take("postgres").await;
    db.create("t").await;
    let (worker, writer) =
        (db.worker("incrementing", &[("transaction.wait.max.ms", "0")]), db.connect().await);
    writer.run("begin; insert into t (name) values ('late')").await;
    db.insert("t", "overtaking").await;
    worker.during(worker.gets("overtaking")).await;
    assert!(worker.warning().contains("may miss rows"), "{}", worker.warning());
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn interleaved_writers_and_restarts_give_each_committed_row_once() {
    let run = async |kind, mode| {
        let db = Database::take(kind).await;
        db.create("t").await;
        let worker = db.worker(mode, &[("poll.interval.ms", "10"), ("batch.max.rows", "2")]);
        let writers = [db.connect().await, db.connect().await, db.connect().await];
        for writer in &writers {
            writer.run("begin").await;
        }
        // The pace only spreads the writes over many polls.
        let (mut random, mut pace) =
            (SplitMix64::new(55), tokio::time::interval(Duration::from_millis(15)));
        for round in 0..3 {
            let work = async {
                for step in 0..60 {
                    pace.tick().await;
                    let sql = match random.draw() % 8 {
                        0 => "rollback; begin".to_owned(),
                        1..=3 => "commit; begin".to_owned(),
                        _ => format!("insert into t (name) values ('{round}-{step}')"),
                    };
                    writers[random.draw() as usize % 3].run(&sql).await;
                }
            };
            worker.during(work).await;
        }
        for writer in &writers {
            writer.run("commit").await;
        }
        worker.during(worker.gets(&db.names("t").await)).await;
    };
    for mode in ["incrementing", "timestamp", "timestamp+incrementing"] {
        futures_util::future::join_all(ALL.map(|kind| run(kind, mode))).await;
    }
}
