//! A broker opens what earlier releases have written, and every record, committed offset, config, topic id,
//! ACL, user and quota is there. `cargo xtask old-data` writes the archives, once for each format.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod scenarios;

use headwater_broker::testing::{TestCluster, verify_log_dir};
use headwater_broker::{Broker, ServerConfig};
use headwater_harness::child::TimeLimited;
use headwater_log::{DiskOptions, LogDir, LogDirOptions, RealDisk};
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_types::{BrokerId, Uuid};
use serde_json::{Map, Value, json};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// Fields of the answers that say what was stored. The others say how the broker is doing.
const STORED: [&str; 20] = [
    "acls",
    "committed",
    "configs",
    "group",
    "groups",
    "headers",
    "id",
    "key",
    "name",
    "offset",
    "offsets",
    "partition",
    "partitions",
    "quotas",
    "resources",
    "timestamp",
    "topic",
    "topics",
    "users",
    "value",
];

fn stored(answer: &Value) -> Value {
    match answer {
        Value::Array(each) => each.iter().map(stored).collect(),
        Value::Object(fields) => {
            let kept = fields.iter().filter(|(name, _)| STORED.contains(&name.as_str()));
            let inner = |name: &str, value: &Value| match name {
                "acls" | "configs" | "offsets" | "quotas" | "users" => value.clone(),
                _ => stored(value),
            };
            Value::Object(kept.map(|(name, value)| (name.clone(), inner(name, value))).collect())
        }
        other => other.clone(),
    }
}

/// What the command line answers now to a question that the old one was asked.
fn ask(bootstrap: &str, question: &str) -> Value {
    // The command lines up to 0.1.4 printed uncommitted records by default.
    let wants_all = question.starts_with("consume payments -e");
    let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(question.split(' '))
        .args(wants_all.then_some("--isolation-level=read_uncommitted"))
        .args(["-o", "json"])
        .env("HEADWATER_BOOTSTRAP_SERVER", bootstrap)
        .finish();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{question}: {}", String::from_utf8_lossy(&output.stderr));
    match question.starts_with("consume") {
        true => text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).collect(),
        false => serde_json::from_str(&text).unwrap(),
    }
}

/// Unpacks an archive. Also returns what the old broker has answered.
fn unpack(format: u32, left_by: &str) -> (tempfile::TempDir, Map<String, Value>) {
    let folder = tempfile::tempdir().unwrap();
    let archive = format!("{}/tests/old-data/format-{format}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--gzip", "--file", &archive, "--directory"]).arg(folder.path());
    assert!(tar.start().wait().success(), "{archive}");
    let answers = std::fs::read(folder.path().join(format!("{left_by}.json"))).unwrap();
    let answers: Map<String, Value> = serde_json::from_slice(&answers).unwrap();
    assert!(answers.len() > 4, "{answers:?}");
    (folder, answers)
}

async fn open_whole(format: u32, left_by: &str) {
    let (folder, answers) = unpack(format, left_by);
    let data = folder.path().join(left_by);
    // The groups are older than any retention.
    let server = ServerConfig::embedded()
        .set("log.dirs", data.to_str().unwrap())
        .set("offsets.retention.minutes", &i32::MAX.to_string());
    // A second start reads what this version has made of it.
    for _ in 0..2 {
        let broker = Broker::start(server.clone().build().unwrap()).await.unwrap();
        for (question, answer) in &answers {
            assert_eq!(
                stored(&ask(&broker.bootstrap(), question)),
                stored(answer),
                "{left_by}: {question}"
            );
        }
        broker.shutdown().await.unwrap();
        verify_log_dir(Path::new(&data));
    }
}

#[tokio::test]
async fn format_1_is_whole_after_a_clean_stop() {
    open_whole(1, "clean").await;
}

#[tokio::test]
async fn format_1_is_whole_after_a_kill() {
    open_whole(1, "killed").await;
}

/// Opens the folders of three nodes. They have other addresses now.
fn open_cluster(format: u32, left_by: &str) {
    let (folder, answers) = unpack(format, left_by);
    let for_ever = i32::MAX.to_string();
    let mut settings = vec![("offsets.retention.minutes", &*for_ever)];
    if answers.contains_key("acl list") {
        settings.extend([
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ANONYMOUS"),
        ]);
    }
    let mut cluster = TestCluster::start_with(3, settings);
    for node in 1..=3 {
        cluster.broker(node).lose_disk();
        let old = folder.path().join(format!("{left_by}/{node}"));
        std::fs::rename(old, cluster.broker(node).log_dir()).unwrap();
    }
    cluster.start_stopped();
    let bootstrap = cluster.bootstrap();
    let ask = |question: &str| stored(&ask(&bootstrap, &format!("{question} --timeout 5m")));
    // Each replica leads once, and each node starts again on what this version has made of its folder.
    for node in 1..=3 {
        cluster.wait_until_in_sync();
        let order = ["1,2,3", "2,3,1", "3,1,2"][node - 1];
        for topic in ["orders", "accounts", "payments"] {
            ask(&format!("partition reassign {topic} --to {order} --execute"));
        }
        ask("partition elect --execute");
        let deadline = Instant::now() + Duration::from_secs(300);
        while ["orders", "accounts", "payments"]
            .iter()
            .any(|topic| cluster.leader(topic, 0) != Some(node))
        {
            assert!(Instant::now() < deadline, "node {node} does not lead");
            ask("partition elect --execute");
        }
        for (question, answer) in &answers {
            let (mut now, mut then) = (ask(question), stored(answer));
            // Two partitions come in any order.
            for records in [&mut now, &mut then].into_iter().filter_map(Value::as_array_mut) {
                records.sort_by_key(|record| record["partition"].as_u64());
            }
            assert_eq!(now, then, "{left_by}, node {node}: {question}");
        }
        cluster.broker(node).stop();
        verify_log_dir(cluster.broker(node).log_dir());
        cluster.start_stopped();
    }

    // The coordinator knows the open transaction, and aborts it. Otherwise no reader gets past it.
    let input = folder.path().join("input");
    std::fs::write(&input, "new").unwrap();
    let mut produce = Command::new(env!("CARGO_BIN_EXE_headwater"));
    produce
        .args(["-b", &bootstrap, "produce", "payments", "--transactional-id", "forgotten"])
        .args(["--timeout", "5m"]);
    produce.stdout(Stdio::null());
    let produced = produce.stdin(std::fs::File::open(input).unwrap()).start().wait();
    assert!(produced.success(), "{produced:?}");
    let read = ask("consume payments --read-committed -n 5");
    let values: Vec<_> = placed(read.as_array().unwrap()).iter().map(|record| record.2).collect();
    assert_eq!(values, ["committed 0", "committed 1", "committed 2", "committed 3", "new"]);
}

#[test]
fn format_2_is_whole_after_a_clean_stop() {
    open_cluster(2, "clean");
}

#[test]
fn format_2_is_whole_after_a_kill() {
    open_cluster(2, "killed");
}

#[test]
fn format_3_is_whole_after_a_clean_stop() {
    open_cluster(3, "clean");
}

#[test]
fn format_3_is_whole_after_a_kill() {
    open_cluster(3, "killed");
}

#[test]
fn format_4_is_whole_after_a_clean_stop() {
    open_cluster(4, "clean");
}

#[test]
fn format_4_is_whole_after_a_kill() {
    open_cluster(4, "killed");
}

#[test]
fn format_5_is_whole_after_a_clean_stop() {
    open_cluster(5, "clean");
}

#[test]
fn format_5_is_whole_after_a_kill() {
    open_cluster(5, "killed");
}

#[test]
fn format_6_is_whole_after_a_clean_stop() {
    open_cluster(6, "clean");
}

#[test]
fn format_6_is_whole_after_a_kill() {
    open_cluster(6, "killed");
}

/// A kill leaves the segments whole, so the tests above would pass without a replay. A power cut does not.
#[test]
fn the_journal_of_each_format_restores_its_segments() {
    for format in 1..=6 {
        let node = if format == 1 { "killed" } else { "killed/1" };
        let (folder, _) = unpack(format, "killed");
        let data = folder.path().join(node);
        let segments = [(0, 11), (0, 22), (0, 33), (1, 9), (1, 18), (1, 27), (1, 36)]
            .map(|(partition, base)| data.join(format!("orders-{partition}/{base:020}.log")));
        let read = || segments.each_ref().map(|path| std::fs::read(path).unwrap());
        let written = read();
        segments.iter().for_each(|path| std::fs::write(path, "").unwrap());
        assert_ne!(read(), written);

        let disk = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
        let options = LogDirOptions::new(BrokerId(1), None, Uuid([9; 16]));
        let opened = LogDir::open(disk, &data, options).unwrap();
        assert!(opened.damaged_files().is_empty(), "format {format}");
        assert_eq!(read(), written, "format {format}");
    }
}

/// Writes to both partitions of `orders`, and reports each acknowledgement until the receiver is gone. Returns the
/// acknowledged records, as `consume` prints them.
#[tokio::main(flavor = "current_thread")]
async fn write_orders(bootstrap: String, acknowledged: mpsc::Sender<()>) -> Vec<Value> {
    let producer = Producer::new(ProducerConfig::new(bootstrap)).unwrap();
    let mut written = Vec::new();
    for (number, partition) in [0, 1].into_iter().cycle().enumerate() {
        let value = format!("new order {number}");
        let record = Record::to("orders").partition(partition).value(&value);
        let place = producer.send(record).await.unwrap().await.unwrap();
        written.push(
            json!({ "partition": partition, "offset": place.offset.unwrap().0, "value": value }),
        );
        if acknowledged.send(()).is_err() {
            break;
        }
    }
    written
}

/// Partition, offset and value of records, in that order.
fn placed<'r>(records: impl IntoIterator<Item = &'r Value>) -> Vec<(u64, u64, &'r str)> {
    let number = |record: &Value, name| record[name].as_u64().unwrap();
    let place = |one: &'r Value| {
        (number(one, "partition"), number(one, "offset"), one["value"].as_str().unwrap())
    };
    let mut records: Vec<_> = records.into_iter().map(place).collect();
    records.sort_unstable();
    records
}

#[test]
fn format_1_grows_to_three_nodes_while_a_producer_writes() {
    let (folder, answers) = unpack(1, "clean");
    // The first node gets the old folder, and has a controller listener from now on.
    let mut cluster = TestCluster::start(1);
    cluster.broker(1).lose_disk();
    std::fs::rename(folder.path().join("clean"), cluster.broker(1).log_dir()).unwrap();
    cluster.start_stopped();
    let first = cluster.bootstrap();
    // The old topic begins a segment with each batch. That would make thousands of files.
    ask(&first, "config alter --topic orders --set segment.ms=3600000 --timeout 5m");

    let (acknowledged, acknowledgements) = mpsc::channel();
    let bootstrap = first.clone();
    let writer = std::thread::spawn(move || write_orders(bootstrap, acknowledged));
    let wait_for_new_records = || {
        acknowledgements.try_iter().for_each(drop);
        for _ in 0..3 {
            acknowledgements.recv_timeout(headwater_harness::child::RUN_TIME_MAX).unwrap();
        }
    };
    wait_for_new_records();
    for _ in 0..2 {
        let node = cluster.add_combined();
        ask(&first, &format!("quorum add {node} --timeout 5m"));
        wait_for_new_records();
    }
    // The first node keeps no replica, so it cannot serve the records below.
    for topic in ["orders", "accounts"] {
        ask(&first, &format!("partition reassign {topic} --to 2,3 --execute --timeout 5m"));
        wait_for_new_records();
    }
    drop(acknowledgements);
    let written = writer.join().unwrap();

    for (stopped, serving) in [(2, 3), (3, 2)] {
        cluster.wait_until_in_sync();
        cluster.broker(stopped).stop();
        cluster.wait_until_active();
        for (topic, new) in [("orders", &written[..]), ("accounts", &[])] {
            assert_eq!(cluster.leader(topic, 0), Some(serving));
            let question = format!("consume {topic} -e");
            let read = ask(&first, &format!("{question} --timeout 5m"));
            let expected = answers[&question].as_array().unwrap().iter().chain(new);
            assert_eq!(placed(read.as_array().unwrap()), placed(expected), "{topic} on {serving}");
        }
        cluster.start_stopped();
    }
}
