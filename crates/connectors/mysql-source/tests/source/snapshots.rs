//! A snapshot spares the server's other users, and a scan gives the rows of a snapshot.

use crate::harness::{BOTH, Database, json, until};
use headwater_connector::{Json, Record, json};
use headwater_mysql_source::MysqlSource;
use mysql_async::prelude::Queryable;

#[tokio::test]
#[ignore = "needs MySQL"]
async fn a_long_query_on_another_table_costs_one_wait_for_the_global_lock() {
    let database = Database::take("mysql").await;
    database
        .run(
            "create table t (id int primary key); create table other (id int); insert into t values (1); \
            insert into other values (1); create user reloader identified by 'connect'; \
            grant select, reload, replication slave, replication client on *.* to reloader; do get_lock('end', 0)",
        )
        .await;
    let mut reader = database.server().client().await;
    let id = reader.id();
    let query =
        tokio::spawn(
            async move { reader.query_drop("select get_lock('end', 600) from other").await },
        );
    let state = format!("select state from information_schema.processlist where id = {id}");
    until("the query runs", async || database.rows(&state).await[0][0] == "User lock").await;
    let flushes = async || {
        database.rows("show global status like 'Com_flush'").await[0][1].parse::<u32>().unwrap()
    };
    // The second user may not lock tables.
    for (user, is_locked) in [("connect", true), ("reloader", false)] {
        let before = flushes().await;
        let worker = database.worker(&[
            ("database.user", user),
            ("table.include.list", "shop.t"),
            ("snapshot.lock.timeout.ms", "1000"),
        ]);
        worker.drain(&database).await;
        assert_eq!(worker.take_changes(), json!([["r", {"id": 1}]]));
        assert_eq!(flushes().await, before + 1);
        assert_eq!(worker.recorder.status()["table_warnings"].is_null(), is_locked);
    }
    database.run("do release_lock('end')").await;
    query.await.unwrap().unwrap();
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn small_tables_share_queries_and_a_batch() {
    const TABLES: usize = 60;
    for kind in BOTH {
        let database = Database::take(kind).await;
        let questions = async || {
            database.rows("show global status like 'Questions'").await[0][1]
                .parse::<usize>()
                .unwrap()
        };
        let mut costs = Vec::new();
        for tables in [0..1, 1..TABLES] {
            for table in tables {
                database.run(&format!("create table t{table} (id int) engine MyISAM; insert into t{table} values (1)")).await;
            }
            let (worker, before) =
                (database.worker(&[("snapshot.mode", "initial_only")]), questions().await);
            worker.recorder.state.lock().batches_left = Some(9);
            worker.run().await.unwrap();
            costs.push(questions().await - before);
            assert_eq!(worker.recorder.state.lock().batches_left, Some(8));
        }
        assert!(costs[1] - costs[0] < TABLES + 10, "{costs:?}");
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_warning_about_no_table_ends_with_the_first_one() {
    let database = Database::take("mariadb").await;
    let worker = database.worker(&[]);
    worker
        .during(async {
            worker.catch_up(&database).await;
            assert!(
                worker.recorder.status()["table_warnings"]
                    .to_string()
                    .contains("no captured table")
            );
            database.run("create table t (id int)").await;
            worker.catch_up(&database).await;
            assert_eq!(worker.recorder.status()["table_warnings"], Json::Null);
        })
        .await;
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_scan_gives_the_rows_and_a_watermark_that_the_task_reaches() {
    let rows = |records: &[Record]| {
        let row =
            |it: &Record| json!([&*it.topic, json(&it.key, true), json(&it.value, false)["after"]]);
        Vec::from_iter(records.iter().map(row))
    };
    for kind in BOTH {
        let database = Database::take(kind).await;
        database
            .run("create table t (id int primary key, card text); create table u (id int) engine MyISAM; insert into t values (1, 'a')")
            .await;
        let worker = database.worker(&[("column.mask.with.3.chars", ".*card")]);
        worker.drain(&database).await;
        database.run("insert into t values (2, 'b')").await;
        let scanned =
            worker.recorder.scan(&MysqlSource::default(), &worker.settings()).await.unwrap();
        let tables =
            Vec::from_iter(scanned.tables.iter().map(|it| (&*it.name, it.unreadable.is_some())));
        assert_eq!(tables, [("shop.t", false), ("shop.u", true)]);
        assert!(!scanned.watermark.is_reached(&worker.offset()));
        worker
            .during(until("the task is there", async || {
                scanned.watermark.is_reached(&worker.offset())
            }))
            .await;
        assert_eq!(rows(&scanned.records), rows(&worker.recorder.take()));
    }
}
