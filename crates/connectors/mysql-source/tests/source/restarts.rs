//! A task that stops at any point goes on without a gap and without a repeat.

use crate::harness::{BOTH, Database, numbers, until};
use headwater_connector::{Json, json};
use mysql_async::prelude::Queryable;
use std::collections::BTreeSet;
use tokio::net::{TcpListener, TcpStream};

const ROWS: usize = 1500;

fn ids(values: &[Json]) -> Vec<u64> {
    values.iter().filter_map(|it| it["after"]["id"].as_u64()).collect()
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_task_goes_on_within_a_transaction_and_within_an_event() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database
            .run("create table t (id int primary key, pad text); create table other (id int)")
            .await;
        let settings = [("provide.transaction.metadata", "true"), ("table.include.list", "shop.t")];
        let [whole, by_gtid, by_place] = [(); 3].map(|()| database.worker(&settings));
        whole.drain(&database).await;
        let mut start = whole.offset();
        by_gtid.set_offset(start.clone());
        start.as_object_mut().unwrap().remove("gtids").unwrap();
        by_place.set_offset(start);
        let insert = format!("insert into t select n, '' from {}", numbers(ROWS));
        database
            .run(&format!("begin; insert into other values (1); {insert}; commit; flush logs"))
            .await;
        database
            .either("set binlog_transaction_compression = on", "set global log_bin_compress = on")
            .await;
        database.run("update t set id = -id, pad = repeat('x', 300) where id <= 400").await;
        database.either("do 0", "set global log_bin_compress = off").await;
        whole.drain(&database).await;
        let essence = |values: Vec<Json>| -> Vec<Json> {
            let parts = [
                "/op",
                "/before",
                "/after",
                "/source/row",
                "/transaction/total_order",
                "/status",
                "/event_count",
            ];
            values.iter().map(|value| json!(parts.map(|it| value.pointer(it)))).collect()
        };
        let expected = essence(whole.take_values());
        assert_eq!(expected.len(), ROWS + 3 * 400 + 4);
        for worker in [by_gtid, by_place] {
            let mut cuts_within = 0;
            while worker.cut(&database).await {
                cuts_within += usize::from(worker.offset()["row"].is_u64());
            }
            assert!(cuts_within >= 2);
            assert!(essence(worker.take_values()) == expected, "{kind}");
        }
    }
}

/// Debezium 3.7.1 stored these offsets when its worker stopped within one insert of 30,000 rows.
#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_task_goes_on_at_an_offset_of_debezium() {
    let mysql = r#"{"ts_sec":1798512554,"file":"binlog.000001","pos":52405,"gtids":"6b523ffd-0331-11f2-b169-02fc00000001:1-99","row":273,"server_id":1,"event":4}"#;
    let mariadb = r#"{"ts_sec":1798512554,"file":"binlog.000001","pos":33701,"gtids":"0-1-78","row":1120,"server_id":1,"event":2}"#;
    // MySQL's first event of rows has 1,168 of them.
    for (kind, offset, sent) in [("mysql", mysql, 1168 + 273), ("mariadb", mariadb, 1120)] {
        let database = Database::take(kind).await;
        database.run("create table big (id int primary key, t varchar(20))").await;
        database.either("set binlog_rows_query_log_events = on", "do 0").await;
        let (file, pos) = database.log_end().await;
        let gtids = database.either("select @@gtid_executed", "select @@gtid_binlog_pos").await;
        database.run(&format!("insert into big select n, 'x' from {}", numbers(3000))).await;
        let events = database.rows(&format!("show binlog events in '{file}' from {pos}")).await;
        let begin = events.iter().find(|it| it[5].starts_with("BEGIN")).unwrap();
        let mut offset: Json = serde_json::from_str(offset).unwrap();
        offset["pos"] = begin[1].parse::<u64>().unwrap().into();
        (offset["file"], offset["gtids"]) = (file.into(), gtids[0][0].as_str().into());
        let worker = database.worker(&[]);
        worker.set_offset(offset.clone());
        worker.drain(&database).await;
        assert_eq!(ids(&worker.take_values()), Vec::from_iter(sent + 1..=3000));

        // After a failover the transaction has another place, and its events may be cut in another way.
        offset["pos"] = 5.into();
        worker.set_offset(offset);
        worker.drain(&database).await;
        assert_eq!(ids(&worker.take_values()), Vec::from_iter(1..=3000));
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn each_row_is_either_in_the_snapshot_or_in_the_stream() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database.run("create table t (id int auto_increment primary key)").await;
        let mut writer = database.server().client().await;
        let worker = database.worker(&[]);
        worker
            .during(async {
                while worker.offset().is_null() {
                    writer.query_drop("insert into t values ()").await.unwrap();
                }
                writer.query_drop("insert into t values ()").await.unwrap();
                worker.catch_up(&database).await;
            })
            .await;
        let count: u64 = database.rows("select count(*) from t").await[0][0].parse().unwrap();
        assert_eq!(ids(&worker.take_values()), Vec::from_iter(1..=count));
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn no_row_is_sent_before_kafka_has_the_first_offset() {
    let database = Database::take("mariadb").await;
    database.run("create table t (id int primary key); insert into t values (1)").await;
    let worker = database.worker(&[]);
    worker.recorder.state.lock().withholds_commits = true;
    worker
        .during(async {
            until("an offset is sent", async || !worker.offset().is_null()).await;
            assert!(worker.take_values().is_empty());
            worker.recorder.state.lock().withholds_commits = false;
            worker.catch_up(&database).await;
        })
        .await;
    assert_eq!(ids(&worker.take_values()), [1]);
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_snapshot_that_is_cut_short_loses_no_delete() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database
            .run(&format!(
                "create table t (id int primary key); insert into t select n from {}",
                numbers(ROWS)
            ))
            .await;
        let worker = database.worker(&[]);
        assert!(worker.cut(&database).await);
        assert_eq!(worker.recorder.status()["snapshot"]["table"], "shop.t");
        // The DDL waits until the server has seen the end of the snapshot's connection.
        database.run("delete from t where id = 1; alter table t comment 'free'").await;
        worker.drain(&database).await;
        let mut copy = BTreeSet::new();
        for change in worker.take_changes().as_array().unwrap() {
            let id = change[1]["id"].as_u64().unwrap();
            _ = if change[0] == "d" { copy.remove(&id) } else { copy.insert(id) };
        }
        assert_eq!(copy, (2..=ROWS as u64).collect());
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_gap_in_the_log_stops_the_task() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database.run("create table t (id int primary key)").await;
        let mut worker = database.worker(&[]);
        worker.drain(&database).await;
        let start = worker.offset();
        let with = |members: Json| {
            let mut offset = start.clone();
            offset.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
            offset
        };
        let foreign =
            if kind == "mysql" { "6b523ffd-0331-11f2-b169-02fc00000001:1-9" } else { "7-7-7" };
        for (members, part) in [
            (json!({"headwater_server": "other", "gtids": foreign}), "another server"),
            (json!({"headwater_server": "other", "gtids": null}), "another server"),
            (json!({"headwater_server": "other", "headwater_unfinished": foreign}), "failover"),
            (json!({"headwater_file_created": 1}), "was reset"),
            (json!({"pos": 1_000_000_000}), "was reset"),
        ] {
            worker.set_offset(with(members));
            worker.fails_with(part).await;
        }

        database.run("insert into t values (1); flush logs").await;
        database.until_log_is_free().await;
        let purge = format!("purge binary logs to '{}'", database.log_end().await.0);
        until("the old files are gone", async || {
            database.run(&purge).await;
            database.rows("show binary logs").await.len() == 1
        })
        .await;
        for members in [json!({}), json!({"gtids": null})] {
            worker.set_offset(with(members));
            worker.fails_with("no longer has").await;
        }
        assert_eq!(worker.take_changes(), json!([]));
        worker.set(&[("snapshot.mode", "when_needed")]);
        worker.drain(&database).await;
        assert_eq!(worker.take_changes(), json!([["r", {"id": 1}]]));

        database.until_log_is_free().await;
        database.either("reset binary logs and gtids", "reset master").await;
        worker.set(&[("snapshot.mode", "initial")]);
        worker.fails_with("was reset").await;
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn the_modes_without_a_snapshot_start_at_either_end_of_the_log() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database.until_log_is_free().await;
        database.either("reset binary logs and gtids", "reset master").await;
        database.run("create table t (id int primary key); insert into t values (1)").await;
        let never = database.worker(&[("snapshot.mode", "never")]);
        let no_data = database
            .worker(&[("snapshot.mode", "schema_only"), ("heartbeat.interval.ms", "3600000")]);
        let has_record = async || !no_data.recorder.state.lock().records.is_empty();
        no_data.during(until("a record is sent", has_record)).await;
        assert_eq!(&*no_data.recorder.take()[0].topic, "__debezium-heartbeat.shop");
        database.run("insert into t values (2)").await;
        for (worker, expected) in [(never, &[1, 2][..]), (no_data, &[2])] {
            worker.drain(&database).await;
            assert_eq!(ids(&worker.take_values()), expected);
        }
        database.worker(&[("snapshot.mode", "recovery")]).fails_with("needs a stored offset").await;
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn changes_that_a_transaction_rolls_back_are_not_sent() {
    let database = Database::take("mariadb").await;
    database.run("create table t (id int primary key, pad longtext)").await;
    let worker = database.worker(&[("column.exclude.list", ".*pad")]);
    worker.drain(&database).await;
    // With the second size, a transaction exceeds the connector's buffer.
    for (base, bytes) in [(0, 1), (10, 9_000_000)] {
        let insert = |id: u64| format!("insert into t values ({}, '')", base + id);
        let large = |id: u64| format!("insert into t values ({}, repeat('x', {bytes}))", base + id);
        let temporary = "create or replace temporary table scratch (a int)";
        let script = [
            "begin",
            &insert(1),
            "savepoint a",
            &large(2),
            "savepoint b",
            temporary,
            &insert(3),
            "rollback to b",
            &insert(4),
            "rollback to A",
            &insert(5),
            "savepoint a",
            &insert(6),
            "commit",
            "begin",
            &insert(7),
            &large(8),
            temporary,
            "rollback",
            &insert(9),
        ];
        database.run(&script.join("; ")).await;
        while worker.cut(&database).await {}
        assert_eq!(ids(&worker.take_values()), [1, 5, 6, 9].map(|it| base + it));
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_silent_connection_is_noticed() {
    let database = Database::take("mariadb").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, target) =
        (listener.local_addr().unwrap().port().to_string(), database.server().port());
    let worker =
        database.worker(&[("database.port", &port), ("connect.keep.alive.interval.ms", "2000")]);
    let (freeze, frozen) = tokio::sync::watch::channel(false);
    let relay = async {
        loop {
            let (mut client, mut frozen) = (listener.accept().await.unwrap().0, frozen.clone());
            let mut server = TcpStream::connect(("127.0.0.1", target)).await.unwrap();
            tokio::spawn(async move {
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut client, &mut server) => return,
                    _ = frozen.changed() => {}
                }
                std::future::pending::<()>().await;
            });
        }
    };
    let script = async {
        until("the stream runs", async || worker.recorder.status()["lag_ms"] == 0).await;
        freeze.send(true).unwrap();
        std::future::pending::<()>().await;
    };
    let error = tokio::select! {
        outcome = worker.run() => outcome.unwrap_err(),
        _ = futures_util::future::join(relay, script) => unreachable!(),
    };
    assert!(error.is_transient() && error.to_string().contains("heartbeats"), "{error}");
}

#[tokio::test]
#[ignore = "needs MySQL"]
async fn a_row_may_span_packets_with_or_without_compression_and_checksums() {
    let database = Database::take("mysql").await;
    database.run("create table t (id int primary key, pad longblob)").await;
    let worker = database.worker(&[("column.exclude.list", ".*pad")]);
    worker.drain(&database).await;
    for (id, compression, checksum) in [(1, "on", "NONE"), (3, "off", "NONE"), (5, "on", "CRC32")] {
        let set = format!(
            "set global binlog_checksum = {checksum}, session binlog_transaction_compression = {compression}"
        );
        database
            .run(&format!(
                "{set}; insert into t values ({id}, repeat('x', 17000000)), ({id} + 1, '')"
            ))
            .await;
    }
    worker.drain(&database).await;
    assert_eq!(ids(&worker.take_values()), [1, 2, 3, 4, 5, 6]);
}
