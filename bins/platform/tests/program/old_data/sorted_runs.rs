//! SQL state that is large enough for sorted runs: an aggregation, and the rows of a table.
//!
//! The release saves twice. The first run has all accounts, and a second one updates and deletes some of them.

use super::sql::{await_progress, await_rows, execute, restored_records, start};
use super::support::*;
use crate::support::Running;
use headwater_producer::{Producer, ProducerConfig, Record};
use serde_json::json;
use std::collections::BTreeMap;
use std::process::Command;

const STATEMENTS: [&str; 4] = [
    "CREATE STREAM changes (id STRING KEY, amount BIGINT, note STRING)
       WITH (kafka_topic='accounts', partitions=1, value_format='json');",
    "CREATE TABLE accounts (id STRING PRIMARY KEY, amount BIGINT, note STRING)
       WITH (kafka_topic='accounts', value_format='json');",
    "CREATE TABLE totals AS
       SELECT id, SUM(amount) AS total, LEN(EARLIEST_BY_OFFSET(note)) AS bytes FROM changes GROUP BY id;",
    "CREATE TABLE per_amount AS
       SELECT amount, SUM(LEN(note)) AS bytes FROM accounts GROUP BY amount;",
];
const QUERIES: usize = 2;
/// Together the notes exceed the 256 KiB from which a store is saved as runs.
const ACCOUNTS: usize = 200;
const NOTE_BYTES: usize = 1500;

pub async fn write(platform: &Platform) {
    let mut running = start(platform);
    for statement in STATEMENTS {
        execute(&running.sql(), statement);
    }
    run_step(&mut running, 0).await;
    await_progress(&running.broker(), QUERIES).await;
    stop(running);
    continue_from_runs(platform, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_continue_from_their_sorted_runs() {
    for platform in Platform::upgraded_since(4, "sorted_runs") {
        continue_from_runs(&platform, 2).await;
        // The stop has merged new entries with the release's runs.
        continue_from_runs(&platform, 3).await;
    }
}

/// This shows that the state is in the runs, and that the other test would notice a rebuild.
#[tokio::test(flavor = "multi_thread")]
async fn queries_need_their_changelogs_without_the_runs() {
    for platform in Platform::upgraded_since(4, "sorted_runs") {
        for file in run_files(&platform) {
            std::fs::remove_file(file).unwrap();
        }
        let mut running = start(&platform);
        run_step(&mut running, 2).await;
        let log = stop(running);
        assert_eq!(log.matches("rebuilding the state").count(), QUERIES, "{log}");
        assert_ne!(restored_records(&log), 0, "{log}");
    }
}

async fn continue_from_runs(platform: &Platform, step: usize) {
    for file in run_files(platform) {
        assert!(std::fs::read(&file).unwrap().len() > ACCOUNTS * NOTE_BYTES, "{file}");
    }
    let mut running = start(platform);
    run_step(&mut running, step).await;
    let log = stop(running);
    assert!(!log.contains("rebuilding the state"), "{log}");
    assert_eq!(restored_records(&log), 0, "{log}");
}

fn run_files(platform: &Platform) -> Vec<String> {
    let found = output(Command::new("find").arg(platform.path("state")).args(["-name", "*.runs"]));
    assert_eq!(found.lines().count(), QUERIES, "{found}");
    found.lines().map(str::to_owned).collect()
}

/// The accounts that a step changes, each with its new amount. `None` deletes the account.
fn changes(step: usize) -> impl Iterator<Item = (String, Option<i64>)> {
    let ids = (0..ACCOUNTS).step_by([1, 5, 3, 7][step]);
    ids.map(move |id| (id.to_string(), (step == 0 || id % 4 != step).then_some(1 << step)))
}

async fn run_step(running: &mut Running, step: usize) {
    let producer = Producer::new(ProducerConfig::new(running.broker())).unwrap();
    let mut deliveries = Vec::new();
    for (id, amount) in changes(step) {
        let value = json!({"amount": amount, "note": "x".repeat(NOTE_BYTES)}).to_string();
        let record = Record::to("accounts").key(&id);
        let record = if amount.is_some() { record.value(&value) } else { record };
        deliveries.push(producer.send(record).await.unwrap());
    }
    for delivery in deliveries {
        delivery.await.unwrap();
    }

    let all = || (0..=step).flat_map(changes);
    let (mut totals, mut per_amount) = (BTreeMap::new(), BTreeMap::new());
    for (id, amount) in all() {
        *totals.entry(id).or_insert(0) += amount.unwrap_or(0);
    }
    for amount in BTreeMap::from_iter(all()).into_values().flatten() {
        *per_amount.entry(amount).or_insert(0) += NOTE_BYTES;
    }
    let totals = totals.iter().map(|(id, total)| json!([id, total, NOTE_BYTES]));
    await_rows(&running.sql(), "totals", totals).await;
    await_rows(&running.sql(), "per_amount", per_amount.iter().map(|row| json!(row))).await;
}
