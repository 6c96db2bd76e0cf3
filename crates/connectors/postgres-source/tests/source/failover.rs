//! A task continues only on a server whose history has its offset.

use crate::harness::{Database, assert_says};
use headwater_connector::json;

const TABLES: &str = "create table t (id int primary key); create table other (id int primary key)";
const ONLY_T: (&str, &str) = ("table.include.list", "public.t");

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_offset_beyond_the_fork_stops_the_task() {
    let database = Database::start(&[]).await;
    database.run(TABLES).await;
    let worker = database.worker(&[ONLY_T]);
    worker.drain().await;
    for id in 1..=2 {
        database.fail_over().await;
        database.run(&format!("insert into t values ({id})")).await;
        worker.drain().await;
    }
    assert_eq!(worker.take_operations(), ["c1", "c2"]);

    database.make_standby().await;
    database.run("insert into other select generate_series(1, 100)").await;
    worker.drain().await;
    database.start_standby().await;
    let error = worker.run().await.unwrap_err();
    assert!(error.is_transient() && error.to_string().contains("catch up"), "{error}");
    database.promote().await;
    // The new log grows past the offset.
    database.run("insert into t select generate_series(3, 3000)").await;
    assert_says(&worker.failure().await, &["timeline 3", "left that timeline", "reset"]);
    let lenient = database.worker(&[ONLY_T, ("snapshot.mode", "when_needed")]);
    lenient.state.lock().offset = worker.state.lock().offset.clone();
    lenient.drain().await;
    lenient.drain().await;
    assert_eq!(lenient.take_operations().iter().filter(|it| it.starts_with('r')).count(), 3000);

    let mut offset = lenient.state.lock().offset.clone().unwrap();
    let system = database.text("select system_identifier from pg_control_system()").await;
    offset["headwater_timeline"] =
        offset["headwater_timeline"].as_str().unwrap().replace(&system, "7").into();
    worker.state.lock().offset = Some(offset);
    assert_says(&worker.failure().await, &["system identifier 7", &system]);
    assert!(worker.take().is_empty());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_restore_on_the_same_timeline_stops_the_task_if_the_commits_differ() {
    let database = Database::start(&[]).await;
    database.run(&format!("{TABLES}; create publication dbz_publication for table t")).await;
    let worker = database.worker(&[ONLY_T]);
    let fill = "insert into other select generate_series(1, 3000)";
    let grow = "insert into other select generate_series(3001, 9000)";
    // The slot stays behind the offset, so each start compares the commits.
    worker.state.lock().withholds_commits = true;
    worker.drain().await;
    database.run("insert into t values (1)").await;
    worker.drain().await;
    database.make_standby().await;
    database.run(fill).await;
    worker.drain().await;
    let quiet = worker.state.lock().offset.clone();
    database.run("insert into t values (2)").await;
    worker.drain().await;
    assert_eq!(worker.take_operations(), ["c1", "c2"]);
    assert!(!worker.warnings().contains("restored"), "{}", worker.warnings());

    // The log lacks a commit that the task has sent.
    database.restore().await;
    database.make_standby().await;
    database.run(&format!("{fill}; {grow}")).await;
    assert_says(&worker.failure().await, &["other transactions", "reset"]);

    // The log has a commit where the task has seen none.
    database.restore().await;
    database.run("insert into t values (3)").await;
    database.run(&format!("{fill}; {grow}")).await;
    worker.state.lock().offset.clone_from(&quiet);
    assert_says(&worker.failure().await, &["other transactions"]);
    let lenient = database.worker(&[ONLY_T, ("snapshot.mode", "when_needed")]);
    lenient.state.lock().offset = quiet;
    lenient.drain().await;
    assert_eq!(lenient.take_operations(), ["r1", "r3", "c1", "c3"]);
    assert!(worker.take().is_empty());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_lost_commit_of_changes_before_the_fork_stops_the_task() {
    let database = Database::start(&[]).await;
    database.run(TABLES).await;
    database.run("alter system set max_prepared_transactions = 1").await;
    database.server.stop();
    database.start_again().await;
    let worker = database.worker(&[ONLY_T]);
    worker.drain().await;
    database
        .run("begin; insert into t select generate_series(1, 2000); prepare transaction 'p'")
        .await;
    // A prepared transaction outlives the crash, so the standby has its changes without the commit.
    database.make_standby().await;
    database.run("commit prepared 'p'").await;
    assert!(worker.cut_after(1).await);
    let fork = database.fail_over().await;
    database.run("rollback prepared 'p'").await;
    assert!(worker.state.lock().offset.as_ref().unwrap()["lsn"].as_u64().unwrap() <= fork);
    assert_says(&worker.failure().await, &["left that timeline"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_task_follows_the_promotion_of_the_standby_that_it_reads() {
    let database = Database::start(&[]).await;
    database.run(TABLES).await;
    let worker = database.worker(&[ONLY_T]);
    worker.drain().await;
    database.start_standby().await;
    if !database.has_version(16).await {
        return assert_says(&worker.failure().await, &["cannot be used while in recovery"]);
    }
    let (outcome, ()) = tokio::join!(worker.run(), async {
        database.until("exists (select from pg_stat_replication where state = 'streaming')").await;
        database.promote().await;
        database.run("insert into t values (1)").await;
    });
    assert!(outcome.unwrap_err().is_transient());
    worker.drain().await;
    assert_eq!(worker.take_operations(), ["c1"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_offset_of_the_last_release_continues_and_hides_no_gap() {
    let database = Database::start(&[]).await;
    database.run(&format!("{TABLES}; insert into t values (1)")).await;
    let worker = database.worker(&[("publication.autocreate.mode", "filtered")]);
    worker.drain().await;
    let lsn = worker.state.lock().offset.as_ref().unwrap()["lsn"].clone();
    let released = json!({"lsn": lsn, "lsn_proc": lsn, "lsn_commit": lsn, "messageType": "COMMIT", "ts_usec": 1});
    worker.state.lock().offset = Some(released);
    database.run("create table late (id int primary key); insert into late values (9)").await;
    database.run("insert into t values (2)").await;
    worker.drain().await;
    assert_eq!(worker.take_operations(), ["r1", "c2"]);
    assert_says(&worker.warnings(), &["may differ from public.late,"]);
    assert!(worker.state.lock().offset.as_ref().unwrap()["headwater_timeline"].is_string());
}
