//! A table with gaps, whose cluster was restored from a backup. Only the note in the warehouse shows that the cluster
//! lacks rows of the table, because its log has grown past them, and the records that differ are deleted.
//!
//! | offset | 0, 1 | 2, 3 | 4 | 5 | 6 | 7, 8 | 9 |
//! |---|---|---|---|---|---|---|---|
//! | the table | rows | an accepted gap | a row | a dead letter | a row | rows | |
//! | the restored log | | | | | | other records, deleted | deleted |

use super::iceberg::{count_rows, report};
use super::support::*;
use super::warehouse::{Lock, WAREHOUSE, create_orders, load_table, start};
use crate::support::Running;
use headwater_consumer::AdminClient;
use headwater_consumer::client::admin::{DeleteRecords, PartitionKey};
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, ProducerConfig, Record};
use serde_json::{Value, json};
use std::process::Command;

const CONNECTOR: &str = "/connectors/iceberg-orders";
const REFUSAL: &str = "it has records of orders-0 from offset 7 on that this cluster lacks";

pub async fn write(platform: &Platform) {
    let _lock = Lock::take();
    let mut running = start(platform);
    write_gaps(&mut running).await;
    stop(running);
    let (data, backup) = (platform.path("data"), platform.path("backup"));
    output(Command::new("cp").arg("-a").args([&data, &backup]));

    let mut running = start(platform);
    produce(&mut running, [7, 8].map(order)).await;
    await_rows(&mut running, 6).await;
    stop(running);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(backup, data).unwrap();

    let mut running = start(platform);
    running.after(REFUSAL);
    produce(&mut running, [107, 108, 109].map(order)).await;
    delete_records(&mut running).await;
    stop(running);
    output(Command::new("cp").args(["-a", WAREHOUSE]).arg(platform.path("warehouse")));
}

async fn write_gaps(running: &mut Running) {
    let worker = running.connect();
    create_orders(running).await;
    produce(running, [0, 1].map(order)).await;
    await_rows(running, 2).await;
    call(&worker, &format!("PUT {CONNECTOR}/stop"), Value::Null);
    let status = || get(&worker, &format!("{CONNECTOR}/status"));
    until_equal(json!([]), async || status()["tasks"].take()).await;
    produce(running, [2, 3].map(order)).await;
    delete_records(running).await;
    call(&worker, &format!("PUT {CONNECTOR}/resume"), Value::Null);
    produce(running, [order(4)]).await;
    await_rows(running, 3).await;
    await_gaps(&worker, json!({"accept": true}), json!([[0, 2, 4, "retention", true]])).await;
    produce(running, ["no JSON".to_owned(), order(6)]).await;
    await_rows(running, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_keeps_its_gaps_and_a_take_over_adds_the_noted_one() {
    for platform in Platform::upgraded_since(6, "gaps") {
        let _lock = Lock::take();
        output(Command::new("cp").arg("-a").arg(platform.path("warehouse")).arg(WAREHOUSE));
        let mut running = start(&platform);
        let worker = running.connect();
        produce(&mut running, [order(110)]).await;
        running.after(REFUSAL);
        await_rows(&mut running, 6).await;

        let options = json!({"force": true, "execute": true});
        let take_over = report(&worker, "take-over", &options).unwrap();
        assert_eq!(take_over["offsets"], json!({"0": 7}));
        await_rows(&mut running, 7).await;
        let gaps = json!([
            [0, 2, 4, "retention", true],
            [0, 5, 6, "dead_letter", false],
            [1, 7, 10, "retention", false],
        ]);
        await_gaps(&worker, json!({}), gaps).await;
        await_rows(&mut running, 7).await;
        stop(running);
    }
}

fn order(id: i64) -> String {
    json!({"id": id}).to_string()
}

async fn produce(running: &mut Running, values: impl IntoIterator<Item = String>) {
    let producer = Producer::new(ProducerConfig::new(running.broker())).unwrap();
    for value in values {
        producer.send(Record::to("orders").value(&value)).await.unwrap().await.unwrap();
    }
}

async fn delete_records(running: &mut Running) {
    let admin = AdminClient::from_properties([("bootstrap.servers", running.broker())]).unwrap();
    let before = [(PartitionKey::new("orders", 0), None)].into();
    for outcome in admin.delete_records(DeleteRecords { before, timeout_ms: 0 }).await.into_values()
    {
        outcome.unwrap();
    }
}

async fn await_rows(running: &mut Running, count: usize) {
    let worker = running.connect();
    until_equal(Some(count), async || count_rows(&load_table(&worker))).await;
}

/// Verifies the table. A gap has its generation, its start, its end, its reason, and whether it is accepted.
async fn await_gaps(worker: &str, options: Value, expected: Value) {
    let gaps = async || {
        let report = report(worker, "verify-table", &options)?;
        assert_eq!([&report["damaged"], &report["duplicates"]], [&json!([]), &json!(0)]);
        let fields = ["generation", "start", "end", "reason", "is_accepted"];
        let gaps = report["gaps"].as_array().unwrap().iter();
        Ok::<_, String>(Value::from_iter(gaps.map(|gap| json!(fields.map(|name| &gap[name])))))
    };
    until_equal(Ok(expected), gaps).await;
}
