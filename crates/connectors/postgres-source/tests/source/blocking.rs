//! A task that is paused or waits for Kafka does not hold up its server.

use crate::harness::{Database, assert_says, json, until};
use headwater_connector::{Json, json};
use std::process::Command;
use std::time::Duration;

/// The snapshot's first batch is full within `b`.
const TABLES: &str = "create table a (id int primary key); create table b as select generate_series(1, 600) id; \
    create table c as select 1 id; create table d as select 1 id, 2 n; create table e as select 1 id";

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_server_shuts_down_while_a_task_waits() {
    let database = Database::start(&[]).await;
    database.run("create table t (id int primary key)").await;
    let worker = database.worker(&[]);
    let pid = database.server.data_folder().join("postmaster.pid");
    let (outcome, ()) = tokio::join!(worker.run(), async {
        worker.catch_up().await;
        worker.state.lock().batches_left = Some(0);
        database.run("insert into t values (1)").await;
        worker.until_send_waits().await;
        let postmaster = std::fs::read_to_string(&pid).unwrap();
        let stop = Command::new("kill").args(["-INT", postmaster.lines().next().unwrap()]).status();
        assert!(stop.unwrap().success());
    });
    assert!(outcome.unwrap_err().is_transient());
    until("the server has ended", async || !pid.exists()).await;
    database.server.stop();
    database.start_again().await;
    worker.state.lock().batches_left = None;
    worker.drain().await;
    assert_eq!(worker.take_operations(), ["c1"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_waiting_snapshot_lets_ddl_change_the_other_tables() {
    let database = Database::start(&[]).await;
    database.run(TABLES).await;
    let worker = database.worker(&[("column.exclude.list", "public.d.secret")]);
    worker.state.lock().batches_left = Some(0);
    worker
        .during(async {
            worker.until_send_waits().await;
            let ddl = "truncate a; alter table c alter id type bigint; drop table e; \
                alter table d rename id to secret; alter table d rename n to id";
            database.run(ddl).await;
            worker.state.lock().batches_left = None;
            worker.catch_up().await;
        })
        .await;
    let rows =
        worker.take().into_iter().skip(600).map(|it| json(&it.value, false)["after"].clone());
    assert_eq!(rows.collect::<Json>(), json!([{"id": 1}, {"id": 2}]));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_waiting_snapshot_gives_up_its_lock_and_its_transaction() {
    let database = Database::start(&[]).await;
    database.run(TABLES).await;
    let worker = database.worker(&[]);
    worker.state.lock().batches_left = Some(0);
    let other = database.server.client().await;
    let (outcome, ()) = tokio::join!(worker.run(), async {
        worker.until_send_waits().await;
        other.batch_execute("alter table b add n int").await.unwrap();
    });
    let error = outcome.unwrap_err();
    assert!(error.is_transient());
    assert_says(&error.to_string(), &["stopped reading b"]);

    worker.state.lock().is_waiting = false;
    let (outcome, ()) = tokio::join!(worker.task(), async {
        worker.until_send_waits().await;
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(601)).await;
        tokio::time::resume();
    });
    assert_says(&outcome.unwrap_err().to_string(), &["without progress"]);
    worker.state.lock().batches_left = None;
    worker.drain().await;
    assert_eq!(worker.take().len(), 603);
}
