//! A snapshot spares the server's other users, and a scan gives the rows of a snapshot.

use crate::harness::{BOTH, Database, json, until};
use headwater_connector::Difference::{Different, Extra, Missing};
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
        let scanned = worker.recorder.scan(&MysqlSource, &worker.settings()).await.unwrap();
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

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_scan_expects_the_differences_between_a_query_and_the_log() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        let worker = database.worker(&[
            ("column.exclude.list", ".*hidden"),
            ("converters", "flags"),
            ("flags.type", "io.debezium.connector.binlog.converters.TinyIntOneToBooleanConverter"),
        ]);
        worker.drain(&database).await;
        let address = if kind == "mysql" { "text" } else { "inet6" };
        database
            .run(&format!(
                "create table a (id int primary key, v timestamp(3)); insert into a values (1, '2001-02-03 04:05:06.12'); \
                create table b (id timestamp(3) primary key); insert into b select v from a; \
                create table c (id int primary key, v json); insert into c values (1, '[1, 2]'); \
                create table d (id int primary key, v timestamp, hidden timestamp(3), f float, x {address}, y {address}, \
                u tinyint(1) unsigned); insert into d select 1, v, v, 0.1, '::1.2.3.4', '1:0:3:4:5:6:7:8', 1 from a"
            ))
            .await;
        worker.drain(&database).await;
        let scanned = worker.recorder.scan(&MysqlSource, &worker.settings()).await.unwrap();
        let changes = worker.recorder.take();
        assert_eq!((scanned.tables.len(), scanned.records.len(), changes.len()), (4, 4, 4));
        for ((table, row), change) in scanned.tables.iter().zip(&scanned.records).zip(&changes) {
            let [row, change] = [row, change]
                .map(|it| (json(&it.key, false), json(&it.value, false)["after"].take()));
            // The worker drops the spaces of JSON and the zeros of a fraction.
            let plain =
                |it: &dyn ToString| it.to_string().replace(' ', "").replace(".120Z", ".12Z");
            assert_eq!(plain(&row.1), plain(&change.1), "{kind}");
            let found = if row.0 == change.0 { &[][..] } else { &[Missing, Extra, Different] };
            let expected = Vec::from_iter(table.expected.iter().map(|it| it.0));
            assert_eq!(expected, found, "{kind}: {row:?} and {change:?}");
        }
    }
}
