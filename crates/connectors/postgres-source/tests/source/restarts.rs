//! Tasks that stop and start again lose nothing, and the slot follows Kafka.

use crate::harness::{Database, Worker, json, until};
use bytes::Bytes;
use futures_util::SinkExt;
use headwater_connector::{Json, json};
use std::collections::BTreeMap;
use std::pin::pin;

const TABLE: &str = "create table t (id int primary key, n int)";

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_task_goes_on_exactly_after_each_batch() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    let config = [("provide.transaction.metadata", "true"), ("skipped.operations", "none")];
    let [whole, cut] =
        ["whole", "cut"].map(|slot| database.worker(&[config[0], config[1], ("slot.name", slot)]));
    whole.drain().await;
    cut.drain().await;
    // The first transaction commits last, so its changes have lower positions than those before them.
    let early = database.server.client().await;
    early.batch_execute("begin; insert into t select generate_series(-700, -1)").await.unwrap();
    let client = database.client();
    let mut copy = pin!(client.copy_in("copy t (id) from stdin").await.unwrap());
    copy.send(Bytes::from((1..=2000).map(|id| format!("{id}\n")).collect::<String>()))
        .await
        .unwrap();
    copy.finish().await.unwrap();
    database.run("select pg_logical_emit_message(false, 'alone', '')").await;
    database.run("update t set id = id + 5000 where id between 1 and 400").await;
    let rest = "select pg_logical_emit_message(true, 'within', ''); update t set n = 1 where id < 0; commit";
    early.batch_execute(rest).await.unwrap();
    database.run("truncate t").await;
    whole.drain().await;
    let mut counts = Vec::new();
    while cut.cut_after(1).await {
        counts.push(cut.state.lock().offset.as_ref().unwrap()["lsn_events_processed"].as_u64());
    }
    assert!(counts.len() >= 8 && counts.iter().any(|count| *count > Some(1)), "{counts:?}");
    let [whole, cut] = [whole, cut].map(|worker| {
        let facts = ["op", "before", "after", "transaction", "status", "event_count", "message"];
        worker
            .take_values()
            .iter()
            .map(|value| facts.map(|it| value[it].clone()))
            .collect::<Vec<_>>()
    });
    assert_eq!(whole.len(), 2000 + 1 + 3 * 400 + 2 * 700 + 1 + 1 + 2 * 4);
    assert!(whole == cut, "{:?}", whole.iter().zip(&cut).find(|(whole, cut)| whole != cut));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_snapshot_that_is_cut_short_loses_no_delete() {
    let database = Database::start(&[]).await;
    database.run(&format!("{TABLE}; insert into t select generate_series(1, 2000), 0")).await;
    let worker = database.worker(&[("tombstones.on.delete", "false")]);
    for round in 1..=2 {
        assert!(worker.cut_after(round).await);
        assert_eq!(worker.status()["snapshot"]["table"], "public.t");
        database
            .run(&format!("delete from t where id = {round}; update t set n = n + 1 where id < 9"))
            .await;
    }
    worker.drain().await;
    let mut copy = BTreeMap::new();
    for value in worker.take_values() {
        match value["after"]["id"].as_i64() {
            Some(id) => copy.insert(id, value["after"]["n"].as_i64().unwrap()),
            None => copy.remove(&value["before"]["id"].as_i64().unwrap()),
        };
    }
    assert!(copy == (3..=2000).map(|id| (id, if id < 9 { 2 } else { 0 })).collect());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_row_is_in_the_snapshot_or_in_the_stream() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    let worker = database.worker(&[]);
    let mut count = 0;
    let mut insert = async || {
        database.run(&format!("insert into t values ({count})")).await;
        count += 1;
    };
    insert().await;
    worker
        .during(async {
            while worker.state.lock().offset.is_none() {
                insert().await;
            }
            insert().await;
            worker.catch_up().await;
        })
        .await;
    let ids: Json = worker.take_values().iter().map(|value| value["after"]["id"].clone()).collect();
    assert_eq!(ids, Json::from_iter(0..count));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_slot_follows_kafka_and_the_server_hears_from_a_task_that_waits() {
    let database = Database::start(&[]).await;
    database.run(&format!("{TABLE}; create table other (id int)")).await;
    let worker = database.worker(&[("table.include.list", "public.t")]);
    let confirmed = "(select confirmed_flush_lsn from pg_replication_slots)";
    worker.state.lock().withholds_commits = true;
    worker
        .during(async {
            worker.catch_up().await;
            let start = database.text(&format!("select {confirmed}")).await;
            database.run("insert into t values (1)").await;
            worker.catch_up().await;
            worker.state.lock().batches_left = Some(0);
            database.run("insert into t values (2)").await;
            worker.until_send_waits().await;
            // The server would end a connection that is silent for `wal_sender_timeout`.
            for _ in 0..2 {
                let now = database.text("select now()").await;
                database
                    .until(&format!("(select reply_time > '{now}' from pg_stat_replication)"))
                    .await;
            }
            assert_eq!(database.text(&format!("select {confirmed}")).await, start);
            {
                let mut state = worker.state.lock();
                (state.batches_left, state.withholds_commits) = (None, false);
            }
            database.run("insert into other values (1)").await;
            let end = database.text("select pg_current_wal_lsn()").await;
            database.until(&format!("{confirmed} >= '{end}'")).await;
            until("the slot's size", async || worker.status()["slot_bytes"].is_u64()).await;
        })
        .await;
    assert_eq!(worker.take_operations(), ["c1", "c2"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_crash_of_the_server_repeats_nothing() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    let worker = database.worker(&[]);
    let (outcome, ()) = tokio::join!(worker.run(), async {
        worker.catch_up().await;
        database.run("insert into t values (1)").await;
        until("the record", async || !worker.state.lock().records.is_empty()).await;
        database.server.kill();
    });
    assert!(outcome.unwrap_err().is_transient());
    assert!(worker.run().await.unwrap_err().is_transient());
    database.start_again().await;
    database.run("insert into t values (2)").await;
    worker.drain().await;
    assert_eq!(worker.take_operations(), ["c1", "c2"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_task_waits_for_a_slot_that_the_server_still_holds() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    let (old, new) = (database.worker(&[]), database.worker(&[]));
    let (stop, stopped) = tokio::sync::oneshot::channel();
    // Each run ends only when both tasks have left.
    tokio::join!(old.during(async { stopped.await.unwrap() }), async {
        database.until("exists (select from pg_stat_replication where state = 'streaming')").await;
        new.during(async {
            until("the wait", async || {
                new.status()["warning"].to_string().contains("uses the slot")
            })
            .await;
            stop.send(()).unwrap();
            new.catch_up().await;
        })
        .await;
    });
    assert_eq!(new.status().get("warning"), None);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_crash_does_not_hide_a_gap_that_needs_a_snapshot() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    let config =
        [("snapshot.mode", "when_needed"), ("offset.mismatch.strategy", "trust_greater_lsn")];
    let worker = database.worker(&config);
    worker.drain().await;
    database.run("select pg_drop_replication_slot('debezium'); insert into t values (1)").await;
    // The worker crashes before Kafka has stored the next offset.
    let stored = worker.state.lock().offset.clone();
    worker.state.lock().withholds_commits = true;
    worker.during(until("an offset", async || worker.state.lock().offset != stored)).await;
    {
        let mut state = worker.state.lock();
        (state.offset, state.withholds_commits, state.records) = (stored, false, Vec::new());
    }
    worker.drain().await;
    assert_eq!(worker.take_operations(), ["r1"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_snapshot_mode_reads_at_its_own_starts() {
    let database = Database::start(&[]).await;
    database.run(&format!("{TABLE}; insert into t values (1)")).await;
    let once = database.worker(&[("snapshot.mode", "initial_only")]);
    once.run().await.unwrap();
    once.run().await.unwrap();
    assert_eq!(once.take_operations(), ["r1"]);
    assert_eq!(database.text("select count(*) from pg_replication_slots").await, "0");
    let modes = ["initial", "no_data", "always"];
    let workers =
        modes.map(|mode| database.worker(&[("snapshot.mode", mode), ("slot.name", mode)]));
    for worker in &workers {
        worker.drain().await;
    }
    database.run("insert into t values (2)").await;
    for worker in &workers {
        worker.drain().await;
    }
    let seen = workers.each_ref().map(Worker::take_operations);
    assert_eq!(json!(seen), json!([["r1", "c2"], ["c2"], ["r1", "r1", "r2", "c2"]]));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn many_small_tables_share_their_batches() {
    let database = Database::start(&[]).await;
    let table = |n| format!("create table t{n} (id int not null); insert into t{n} values ({n});");
    database.run(&(0..1000).map(table).collect::<String>()).await;
    let worker = database.worker(&[]);
    assert!(!worker.cut_after(2).await);
    let rows: BTreeMap<_, _> = worker
        .take()
        .into_iter()
        .map(|it| (it.topic.to_string(), json(&it.value, false)["after"].clone()))
        .collect();
    assert!(rows == (0..1000).map(|n| (format!("shop.public.t{n}"), json!({"id": n}))).collect());
}
