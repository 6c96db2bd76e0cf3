//! A signal takes a snapshot of a table while changes flow.

use crate::harness::{Database, Worker, json, until};
use headwater_connector::{Json, json};
use headwater_postgres::quote_text;
use std::collections::BTreeMap;

const SIGNALS: &str = "create table signals (id serial primary key, type text not null, data text)";
const TABLE: &str =
    "create table t (id int primary key, n int); insert into t select generate_series(1, 100), 0";
const WAITS: &str = "exists (select from pg_stat_activity where wait_event = 'SyncRep')";

/// A worker that has its slot and has sent nothing. Its chunks have 10 rows.
async fn worker<'a>(database: &'a Database, more: &[(&str, &str)]) -> Worker<'a> {
    let own = [
        ("snapshot.mode", "no_data"),
        ("signal.data.collection", "public.signals"),
        ("table.exclude.list", "public.signals"),
        ("incremental.snapshot.chunk.size", "10"),
        ("tombstones.on.delete", "false"),
    ];
    let worker = database.worker(&[&own, more].concat());
    worker.drain().await;
    worker
}

async fn signal(database: &Database, kind: &str, data: Json) {
    let data = quote_text(&data.to_string());
    database.run(&format!("insert into signals (type, data) values ('{kind}', {data})")).await;
}

async fn execute(database: &Database, table: &str) {
    signal(database, "execute-snapshot", json!({"data-collections": [table]})).await;
}

/// Waits until the task has sent all changes so far, and each snapshot has ended.
async fn finish(worker: &Worker<'_>) {
    worker.catch_up().await;
    until("the snapshots have ended", async || {
        let state = worker.state.lock();
        state.offset.as_ref().is_some_and(|it| it.get("incremental_snapshot_collections").is_none())
    })
    .await;
}

/// Sends a signal through the topic to a running task, and waits for the end of its first snapshot.
pub async fn snapshot_by_topic(worker: &Worker<'_>, table: &str) {
    worker
        .signal("shop", json!({"type": "execute-snapshot", "data": {"data-collections": [table]}}));
    until_status(worker, "tables_done", "1").await;
    finish(worker).await;
}

async fn until_status(worker: &Worker<'_>, fact: &str, part: &str) {
    until(part, async || worker.status()["incremental_snapshot"][fact].to_string().contains(part))
        .await;
}

fn go_on(worker: &Worker<'_>) {
    worker.state.lock().batches_left = None;
}

fn ids(values: &[Json]) -> Json {
    values.iter().map(|value| value["after"]["id"].clone()).collect()
}

/// Compares `t` with the copy that a sink would have. The column `n` of a row must never go back.
async fn assert_copied(database: &Database, values: &[Json]) {
    let mut copy = BTreeMap::<i64, Json>::new();
    for value in values {
        let mut row = value["after"].clone();
        let Some(id) = row["id"].as_i64() else {
            match value["before"]["id"].as_i64() {
                Some(id) => drop(copy.remove(&id)),
                None => copy.clear(),
            }
            continue;
        };
        let old = copy.remove(&id).unwrap_or_default();
        assert!(old["n"].as_i64() <= row["n"].as_i64(), "{old} and then {value}");
        if row["big"] == "__debezium_unavailable_value" {
            row["big"] = old["big"].clone();
        }
        copy.insert(id, row);
    }
    let table = database.text("select coalesce(json_agg(t order by id), '[]') from t").await;
    assert_eq!(Json::from_iter(copy.into_values()), serde_json::from_str::<Json>(&table).unwrap());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_snapshot_goes_on_exactly_after_each_restart() {
    let database = Database::start(&[]).await;
    let odd = r#""it's"."A.""b""#;
    database
        .run(&format!(
            r#"{SIGNALS}; create schema "it's"; create table other (id int);
            create table {odd} (id int, "k""1" text, at timestamptz, card text, secret int, primary key ("k""1", at));
            insert into {odd} select id, E'o''\\' || id / 7, '2020-01-01'::date + id % 7, '4711', 1
                from generate_series(0, 59) id order by random()"#
        ))
        .await;
    let config = [
        ("table.exclude.list", ""),
        ("table.include.list", "it's.*"),
        ("publication.autocreate.mode", "filtered"),
        ("column.mask.with.2.chars", ".*card"),
        ("column.exclude.list", ".*secret"),
    ];
    let worker = worker(&database, &config).await;
    let conditions = json!([{"data-collection": odd, "filter": "id < 20 or id > 29 -- why"}]);
    let data = json!({"data-collections": [odd], "additional-conditions": conditions});
    signal(&database, "execute-snapshot", data).await;
    for chunks in 1..=3 {
        worker.state.lock().batches_left = Some(1);
        worker.during(worker.until_send_waits()).await;
        assert_eq!(worker.state.lock().records.len(), chunks * 10);
    }
    assert_eq!(worker.status()["incremental_snapshot"]["table"], "it's.A.\"b");
    go_on(&worker);
    worker.during(finish(&worker)).await;
    let key = json(&worker.state.lock().records[0].key, false);
    assert_eq!(key, json!({"k\"1": "o'\\0", "at": "2020-01-01T00:00:00.000000Z"}));
    let values = worker.take_values();
    assert_eq!(ids(&values), Json::from_iter((0..20).chain(30..60)));
    for value in values {
        let (after, source) = (&value["after"], &value["source"]);
        let facts =
            json!([value["op"], source["snapshot"], source["lsn"], source["txId"], after["card"]]);
        assert_eq!(
            (facts, after.get("secret")),
            (json!(["r", "incremental", null, null, "**"]), None)
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_copy_equals_a_table_that_changes_meanwhile() {
    let database = Database::start(&[]).await;
    let big = "alter table t add big text, alter big set storage external; update t set big = repeat(id::text, 3000)";
    database.run(&format!("{SIGNALS}; {TABLE}; {big}")).await;
    let worker = worker(&database, &[("skipped.operations", "none")]).await;
    // The task finds these changes only after it has read the first chunk.
    execute(&database, "public.t").await;
    database
        .run(
            "update t set n = 1 where id < 6; update t set n = 2, big = null where id in (1, 6); \
            delete from t where id in (2, 7); insert into t values (7, 3, 'new')",
        )
        .await;
    worker
        .during(async {
            let mut round = 0;
            while worker.status()["incremental_snapshot"]["tables_done"] != 1 {
                round += 1;
                let sql = format!(
                    "update t set n = n + 1 where id % 3 = {round} % 3; delete from t where id = {round} * 17; \
                    update t set id = -id, big = 'moved' where id = {round} * 13; \
                    insert into t values (1000 + {round}, 0, 'late')"
                );
                database.run(&sql).await;
                worker.catch_up().await;
            }
            finish(&worker).await;
        })
        .await;
    let values = worker.take_values();
    assert!(
        !values.iter().any(|it| it["op"] == "r" && it["after"]["id"] == 6 && it["after"]["n"] == 2)
    );
    assert_copied(&database, &values).await;

    execute(&database, "public.t").await;
    database.run("truncate t; insert into t values (1, 0, 'a')").await;
    worker.during(finish(&worker)).await;
    let operations: Json = worker.take_values().iter().map(|value| value["op"].clone()).collect();
    assert_eq!(operations, json!(["t", "c"]));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn no_chunk_is_read_while_a_sent_change_is_invisible() {
    let database =
        Database::start(&["synchronous_standby_names=absent", "synchronous_commit=local"]).await;
    database.run(&format!("{SIGNALS}; {TABLE}")).await;
    let worker = worker(&database, &[]).await;
    let writer = database.server.client().await;
    writer.batch_execute("set synchronous_commit = on").await.unwrap();
    let update = async |id: i32| {
        writer.batch_execute(&format!("update t set n = 1 where id = {id}")).await.unwrap();
    };
    let reveal = async || {
        until_status(&worker, "waiting", "has not ended").await;
        database
            .run("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'")
            .await;
    };
    // An earlier run has sent the first change.
    tokio::join!(update(1), async {
        database.until(WAITS).await;
        worker.drain().await;
        execute(&database, "public.t").await;
        worker.state.lock().batches_left = Some(0);
        worker.during(reveal()).await;
    });
    // The second comes in the middle of the snapshot. A transaction that is still open holds nothing up.
    let open = database.server.client().await;
    worker
        .during(async {
            worker.until_send_waits().await;
            open.batch_execute("begin; update t set n = 5 where id = 50").await.unwrap();
            tokio::join!(update(99), async {
                database.until(WAITS).await;
                go_on(&worker);
                reveal().await;
            });
            finish(&worker).await;
        })
        .await;
    assert_copied(&database, &worker.take_values()).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn signals_pause_resume_and_stop_a_snapshot() {
    let database = Database::start(&[]).await;
    database.run(&format!("{SIGNALS}; {TABLE}")).await;
    let worker = worker(&database, &[]).await;
    for (last, rows) in [("stop-snapshot", 0), ("resume-snapshot", 100)] {
        execute(&database, "public.t").await;
        signal(&database, "pause-snapshot", json!({})).await;
        worker.drain().await;
        database.run("checkpoint").await;
        worker.drain().await;
        assert_eq!(worker.status()["incremental_snapshot"]["paused"], true);
        assert!(worker.take().is_empty());
        signal(&database, last, json!({})).await;
        worker.during(finish(&worker)).await;
        assert_eq!(worker.take().len(), rows);
    }

    // Debezium has left an offset in the middle of the table.
    let tables = json!([{
        "incremental_snapshot_collections_id": "public.t",
        "incremental_snapshot_collections_additional_condition": "id > 95",
    }]);
    let mut offset = worker.state.lock().offset.take().unwrap();
    offset["incremental_snapshot_collections"] = tables.to_string().into();
    offset["incremental_snapshot_primary_key"] = "aced0005".into();
    worker.state.lock().offset = Some(offset);
    worker.during(finish(&worker)).await;
    assert_eq!(ids(&worker.take_values()), Json::from_iter(96..=100));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_signal_from_the_topic_is_obeyed_once() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    let worker = worker(&database, &[("signal.enabled.channels", "kafka")]).await;
    worker.during(snapshot_by_topic(&worker, "public.t")).await;
    database.run("insert into t values (101)").await;
    worker.during(finish(&worker)).await;
    assert_eq!(ids(&worker.take_values()), Json::from_iter(1..=101));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_table_that_cannot_be_read_does_not_stop_the_stream() {
    let database = Database::start(&[]).await;
    let more = "create table keyless (id int unique); create table locked (id int primary key); \
        create table wide (id int primary key, big text); insert into locked values (-1); \
        insert into wide select generate_series(1, 9), repeat('x', 400000)";
    database.run(&format!("{SIGNALS}; {TABLE}; {more}")).await;
    let config = [
        ("snapshot.select.statement.overrides", "public.t"),
        ("snapshot.select.statement.overrides.public.t", "select * from t where id < 13;"),
    ];
    let worker = worker(&database, &config).await;
    let filtered = |filter: &str| {
        let conditions = json!([{"data-collection": "public.t", "filter": filter}]);
        json!({"data-collections": ["public.t"], "additional-conditions": conditions})
    };
    let cases = [
        (json!("nonsense"), "not a JSON object"),
        (json!({"data-collections": ["public.signals"]}), "no captured table"),
        (json!({"data-collections": ["public.keyless"]}), "needs a primary key"),
        (filtered("absent = 1"), "does not exist"),
        (
            filtered("true); commit; delete from t; select * from t where (true"),
            "multiple commands",
        ),
        (filtered("nextval('signals_id_seq') > 0"), "read-only"),
    ];
    let holder = database.server.client().await;
    worker
        .during(async {
            for (data, fault) in cases {
                signal(&database, "execute-snapshot", data).await;
                until_status(&worker, "warning", fault).await;
            }
            holder.batch_execute("begin; lock table locked").await.unwrap();
            execute(&database, "public.(locked|t)").await;
            until("the wait", async || {
                worker.status()["incremental_snapshot"]["waiting"].is_string()
            })
            .await;
            database.run("insert into keyless values (-2)").await;
            worker.catch_up().await;
            holder.batch_execute("commit").await.unwrap();
            finish(&worker).await;
            assert_eq!(
                ids(&worker.take_values()),
                Json::from_iter([-2, -1].into_iter().chain(1..13))
            );

            worker.state.lock().batches_left = Some(0);
            execute(&database, "public.wide").await;
            worker.until_send_waits().await;
            assert_eq!(worker.status()["incremental_snapshot"]["rows"], 3, "a chunk ends at 1 MiB");
            go_on(&worker);
            finish(&worker).await;
        })
        .await;
    assert_eq!(ids(&worker.take_values()), Json::from_iter(1..=9));
}
