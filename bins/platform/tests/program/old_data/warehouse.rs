//! A topic's table in the built-in catalog, with dead letters. Every fourth record is not JSON.

use super::iceberg::{assert_columns_continue, count_rows, report, verify};
use super::support::*;
use crate::support::{Running, ask};
use headwater_consumer::AdminClient;
use headwater_consumer::client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ConfigResourceKind,
};
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, ProducerConfig, Record};
use serde_json::{Value, json};
use std::fs::File;
use std::process::Command;

/// Iceberg's files contain absolute paths without links, so each run puts the warehouse here.
pub const WAREHOUSE: &str = "/tmp/headwater-old-data-warehouse";
/// From format 6 on, a table names its owner's address, and an upgrade keeps that. No other test may use this port.
const BROKER_PORT: u16 = 24_798;
const NAMESPACE: &str = "/iceberg/v1/namespaces/headwater";
const READ_ROWS: &str = r#"
import json, sys
from pyiceberg.table import StaticTable
rows = StaticTable.from_metadata(sys.argv[1]).scan().to_arrow().to_pylist()
rows.sort(key=lambda row: row["_kafka"]["offset"])
print(json.dumps([[row["_kafka"]["offset"], row["id"], row["value"] and row["value"].decode(), row["_kafka"]["generation"]] for row in rows]))
"#;

pub async fn write(platform: &Platform) {
    let _lock = Lock::take();
    let mut running = start(platform);
    create_orders(&mut running).await;
    run_round(&mut running, 0).await;
    stop(running);
    output(Command::new("cp").args(["-a", WAREHOUSE]).arg(platform.path("warehouse")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_continues_and_gets_its_dead_letters_once() {
    for platform in Platform::upgraded_since(5, "warehouse") {
        let _lock = Lock::take();
        continue_and_replay(&platform).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PyIceberg"]
async fn another_reader_finds_each_record_once() {
    for platform in Platform::upgraded_since(5, "warehouse") {
        let _lock = Lock::take();
        let location = continue_and_replay(&platform).await;
        // Rows have a generation from format 6 on.
        let has_generation = |n| platform.format >= Some(6) || input(1).contains(&n);
        let mut python = Command::new(format!("{WORKSPACE}/target/interop/iceberg/bin/python3"));
        let rows = output(python.env_clear().args(["-c", READ_ROWS, &location]));
        let expected = input_through(1).map(|n| match is_json(n) {
            true => json!([n, n, null, has_generation(n).then_some(0)]),
            false => json!([n, null, value(n), 0]),
        });
        assert_eq!(rows.parse::<Value>().unwrap(), Value::from_iter(expected));
    }
}

/// Returns the location of the table's metadata.
async fn continue_and_replay(platform: &Platform) -> String {
    output(Command::new("cp").arg("-a").arg(platform.path("warehouse")).arg(WAREHOUSE));
    let read = |name: &str| {
        std::fs::read_to_string(format!("{WAREHOUSE}/headwater/orders/metadata/{name}")).unwrap()
    };
    let old = read(&format!("v{}.metadata.json", read("version-hint.text").trim()));
    let mut running = start(platform);
    run_round(&mut running, 1).await;

    let worker = running.connect();
    assert_columns_continue(&old.parse().unwrap(), &load_table(&worker)["metadata"]);
    // Format 5 has no gaps for its dead letters.
    let (rows, dead_letters): (Vec<_>, Vec<_>) = input_through(1).partition(|n| is_json(*n));
    until_equal(Ok((json!(rows.len()), dead_letters.clone())), async || verify(&worker)).await;
    assert_eq!(get(&worker, "/iceberg/v1/config")["defaults"]["headwater.namespace"], "headwater");
    assert_eq!(get(&worker, "/iceberg/v1/namespaces")["namespaces"], json!([["headwater"]]));
    assert_eq!(get(&worker, NAMESPACE)["namespace"], json!(["headwater"]));
    assert_eq!(get(&worker, &format!("{NAMESPACE}/tables"))["identifiers"][0]["name"], "orders");
    call(&worker, &format!("POST {NAMESPACE}/tables/orders/metrics"), json!({}));

    // This mode takes any bytes. The worker refuses a replay until the connector has it.
    set_mode(&running.broker(), "key_value").await;
    let dead_letters = dead_letters.len();
    until_equal(Ok(json!([dead_letters, 0, 0])), async || replay(&worker)).await;
    until_equal(Ok(json!([0, dead_letters, 0])), async || replay(&worker)).await;
    until_equal(Ok((json!(input_through(1).count()), Vec::new())), async || verify(&worker)).await;
    let table = load_table(&worker);
    assert_eq!(count_rows(&table), Some(input_through(1).count()));
    stop(running);
    table["metadata-location"].as_str().unwrap().to_owned()
}

pub async fn create_orders(running: &mut Running) {
    let configs =
        [("headwater.iceberg.mode", "value_json"), ("headwater.iceberg.target.lag.ms", "1000")];
    create_topic(&running.broker(), "orders", &configs).await;
}

/// The caller must hold the [`Lock`].
pub fn start(platform: &Platform) -> Running {
    let options = CONNECT.replace("--broker-listen 0", &format!("--broker-listen {BROKER_PORT}"));
    platform.start(&format!(
        "{options} --connect-set iceberg.warehouse={WAREHOUSE} --connect-set iceberg.refresh.interval.ms=200"
    ))
}

fn is_json(n: i64) -> bool {
    n % 4 != 1
}

fn value(n: i64) -> String {
    if is_json(n) { json!({"id": n}).to_string() } else { format!("order {n}") }
}

async fn run_round(running: &mut Running, round: i64) {
    let (broker, worker) = (running.broker(), running.connect());
    let producer = Producer::new(ProducerConfig::new(&broker)).unwrap();
    for value in input(round).map(value) {
        producer.send(Record::to("orders").value(&value)).await.unwrap().await.unwrap();
    }
    let (rows, dead_letters): (Vec<_>, Vec<_>) = input_through(round).partition(|n| is_json(*n));
    let count = async || {
        assert_no_connector_failed(&worker);
        count_rows(&load_table(&worker))
    };
    until_equal(Some(rows.len()), count).await;
    let found = records(&broker, "orders.iceberg-dlq").await;
    let found = Vec::from_iter(found.iter().map(|it| it.value_as::<String>().unwrap()));
    assert_eq!(found, Vec::from_iter(dead_letters.into_iter().map(value)));
}

pub fn load_table(worker: &str) -> Value {
    ask(worker, &format!("GET {NAMESPACE}/tables/orders"), "", "").1.parse().unwrap()
}

async fn set_mode(broker: &str, mode: &str) {
    let admin = AdminClient::from_properties([("bootstrap.servers", broker)]).unwrap();
    let topic = ConfigResource { kind: ConfigResourceKind::Topic, name: "orders".into() };
    let operation = ConfigOperation::Set(mode.into());
    let change = ConfigChange { name: "headwater.iceberg.mode".into(), operation };
    let call = AlterConfigs { resources: [(topic, vec![change])].into(), validate_only: false };
    admin.alter_configs(call).await.into_values().for_each(Result::unwrap);
}

/// Returns how many dead letters were written, were already in the table, and have failed.
fn replay(worker: &str) -> Result<Value, String> {
    let report = report(worker, "replay", &json!({}))?;
    Ok(json!([report["written"], report["present"], report["failed"]]))
}

/// Reserves the warehouse's path and the broker's port against other tests and processes. The path is free at the start and at the end.
pub struct Lock {
    _directory: File,
}

impl Lock {
    pub fn take() -> Self {
        // Unlike a file, a directory that another user has created can still be opened.
        let path = format!("{WAREHOUSE}.lock");
        std::fs::create_dir_all(&path).unwrap();
        let directory = File::open(path).unwrap();
        directory.lock().unwrap();
        output(Command::new("rm").args(["-rf", WAREHOUSE]));
        Lock { _directory: directory }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(WAREHOUSE);
    }
}
