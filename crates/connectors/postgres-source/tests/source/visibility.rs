//! The stream delivers a commit before the catalogue shows it. A missing synchronous standby holds that gap open.

use crate::harness::{Database, json, until};
use std::time::Duration;

const ROOT: &str = "create table t (id int primary key) partition by list (id)";
const ONLY_ROOT: (&str, &str) = ("table.include.list", "public.t");
const CREATE: &str = "create table late partition of t for values in (2); insert into t values (2)";

async fn start(sql: &str) -> Database {
    let database = Database::start(&[
        "synchronous_standby_names=headwater_absent",
        "synchronous_commit=local",
    ])
    .await;
    database.run(sql).await;
    database
}

/// Commits `sql`. The commit stays invisible until a task waits for it and `work` is done.
async fn commit_late(database: &Database, sql: &str, work: impl Future<Output = ()>) {
    let writer = database.server.client().await;
    writer.batch_execute("set synchronous_commit = on").await.unwrap();
    tokio::join!(async { writer.batch_execute(sql).await.unwrap() }, async {
        let held = "from pg_stat_activity where wait_event = 'SyncRep'";
        let waits = format!(
            "exists (select from pg_stat_activity where application_name = 'headwater' \
                and query like (select '%pg_locks%' || backend_xid::text || '%' {held}))"
        );
        database.until(&waits).await;
        work.await;
        database.run(&format!("select pg_cancel_backend(pid) {held}")).await;
    });
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_new_partition_that_is_not_captured_stops_the_task() {
    let attach = "alter table t attach partition old for values in (3); insert into t values (3)";
    for (sql, name) in [(CREATE, "late"), (attach, "old")] {
        let database = start(&format!("{ROOT}; create table old (id int primary key)")).await;
        let worker = database.worker(&[ONLY_ROOT]);
        worker.drain().await;
        let (failure, ()) = tokio::join!(worker.failure(), commit_late(&database, sql, async {}));
        assert!(failure.contains(&format!("its partition public.{name}")), "{failure}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_partition_that_stays_invisible_loses_no_row() {
    // The partitioned table is as invisible as its partition.
    let (database, sql) = (start("").await, format!("{ROOT}; {CREATE}"));
    let (narrow, wide) = (database.worker(&[ONLY_ROOT]), database.worker(&[]));
    narrow.drain().await;
    let (ended, has_ended) = tokio::sync::oneshot::channel();
    tokio::join!(
        async { ended.send(narrow.run().await).unwrap() },
        commit_late(&database, &sql, async {
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(61)).await;
            tokio::time::resume();
            let error = has_ended.await.unwrap().unwrap_err();
            assert!(error.is_transient() && error.to_string().contains("not visible"), "{error}");
        })
    );
    wide.state.lock().offset = narrow.state.lock().offset.clone();
    wide.drain().await;
    assert_eq!(wide.take()[0].topic, "shop.public.late");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_record_has_the_constraints_of_its_own_transaction() {
    let database = start("").await;
    let worker = database.worker(&[]);
    worker.drain().await;
    for (sql, is_optional) in [
        ("create table t (n int not null); insert into t values (1)", false),
        ("alter table t alter n drop not null; insert into t values (2)", true),
    ] {
        worker
            .during(async {
                commit_late(&database, sql, async {}).await;
                worker.catch_up().await;
            })
            .await;
        let value = json(&worker.take()[0].value, true);
        assert_eq!(value["schema"]["fields"][1]["fields"][0]["optional"], is_optional);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_signal_finds_a_table_that_its_own_transaction_renamed() {
    let database = start(
        "create table signals (id serial primary key, type text, data text); \
        create table draft (id int primary key); insert into draft values (7)",
    )
    .await;
    let worker = database.worker(&[ONLY_ROOT, ("signal.data.collection", "public.signals")]);
    let signal = r#"insert into signals values (default, 'execute-snapshot', '{"data-collections": ["public.t"]}')"#;
    worker
        .during(async {
            worker.catch_up().await;
            // The server describes the signal table only before its first change.
            database.run(signal).await;
            worker.catch_up().await;
            commit_late(&database, &format!("alter table draft rename to t; {signal}"), async {})
                .await;
            until("the snapshot has the row", async || {
                worker.take_values().iter().any(|value| value["after"]["id"] == 7)
            })
            .await;
        })
        .await;
}
