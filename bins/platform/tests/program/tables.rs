//! A topic's table in the built-in catalog changes its owner only on request. Both clusters share a warehouse.

#![cfg(feature = "iceberg")]

use crate::old_data::iceberg::count_rows;
use crate::old_data::support::*;
use crate::support::{Running, ask};
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, ProducerConfig, Record};
use serde_json::{Value, json};
use std::ops::Range;

const CONNECTOR: &str = "/connectors/iceberg-orders";

fn start(platform: &Platform, warehouse: &str) -> Running {
    platform.start(&format!(
        "{CONNECT} --set group.initial.rebalance.delay.ms=0 --connect-set iceberg.warehouse={warehouse} \
         --connect-set iceberg.refresh.interval.ms=200"
    ))
}

async fn produce(running: &mut Running, ids: Range<i64>) {
    let producer = Producer::new(ProducerConfig::new(running.broker())).unwrap();
    for value in ids.map(|id| json!({"id": id}).to_string()) {
        producer.send(Record::to("orders").value(&value)).await.unwrap().await.unwrap();
    }
}

fn answer(running: &mut Running, request: &str, body: &str) -> Value {
    let text = ask(&running.connect(), request, "", body).1;
    text.lines().last().unwrap().parse().unwrap()
}

/// Waits until the table has the topic's last record, and gives its count of rows.
async fn rows_at(running: &mut Running, end: i64) -> Option<usize> {
    let offsets = format!("GET {CONNECTOR}/offsets");
    let next =
        async || answer(running, &offsets, "")["offsets"][0]["offset"]["kafka_offset"].clone();
    until_equal(json!(end), next).await;
    count_rows(&answer(running, "GET /iceberg/v1/namespaces/headwater/tables/orders", ""))
}

async fn until_refused(running: &mut Running) {
    let status = format!("GET {CONNECTOR}/status");
    let is_refused =
        async || answer(running, &status, "")["tasks"][0]["details"]["refused"].is_string();
    until_equal(true, is_refused).await;
}

fn has_sign_of_life(warehouse: &str) -> bool {
    let files = std::fs::read_dir(format!("{warehouse}/.headwater-owners")).into_iter().flatten();
    files.flatten().any(|file| file.path().extension().is_some_and(|it| it == "json"))
}

fn take_over(running: &mut Running, options: &Value) -> Value {
    answer(running, &format!("POST {CONNECTOR}/take-over"), &options.to_string())["report"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_gets_the_table_only_on_request_and_the_original_takes_it_back() {
    let (first, second) = (Platform::empty(), Platform::empty());
    let warehouse = first.path("lake").display().to_string();
    let mut original = start(&first, &warehouse);
    let configs =
        [("headwater.iceberg.mode", "value_json"), ("headwater.iceberg.target.lag.ms", "1000")];
    create_topic(&original.broker(), "orders", &configs).await;
    produce(&mut original, 0..3).await;
    assert_eq!(rows_at(&mut original, 3).await, Some(3));
    // The original returns at other ports, and only its sign of life tells it from the backup.
    until_equal(true, async || has_sign_of_life(&warehouse)).await;
    stop(original);
    output(
        std::process::Command::new("cp").arg("-a").arg(first.path("data")).arg(second.path("data")),
    );

    // The backup starts first, with all records of the table.
    let mut backup = start(&second, &warehouse);
    produce(&mut backup, 100..104).await;
    until_refused(&mut backup).await;
    let mut original = start(&first, &warehouse);
    produce(&mut original, 3..5).await;
    assert_eq!(rows_at(&mut original, 5).await, Some(5));

    let forced = json!({"force": true, "execute": true});
    assert_eq!(take_over(&mut backup, &forced)["offsets"], json!({"0": 3}));
    assert_eq!(rows_at(&mut backup, 7).await, Some(9));
    produce(&mut original, 5..6).await;
    until_refused(&mut original).await;
    stop(backup);
    assert_eq!(take_over(&mut original, &json!({"execute": true}))["offsets"], json!({"0": 5}));
    assert_eq!(rows_at(&mut original, 6).await, Some(10));
    stop(original);
}
