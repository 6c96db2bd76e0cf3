//! The fields of the commands, of their responses and of the greeting.

use super::Cluster;
use crate::support::PATIENCE;
use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset};
use headwater_producer::Record;
use serde_json::json;
use tempfile::TempDir;

/// A line has a command, its fields, and the fields of its response. The lines run in order on one cluster.
const COMMANDS: &str = include_str!("fields.txt");

#[test]
fn each_command_takes_and_returns_its_fields() {
    let temporary = TempDir::new().unwrap();
    let mut cluster = Cluster::start(&temporary, "--brokers 3 --registry --faults 1");
    let brokers = cluster.ready["brokers"].as_array().unwrap();
    assert_eq!(Vec::from_iter(brokers.iter().map(|broker| &broker["id"])), [1, 2, 3]);
    let addresses = Vec::from_iter(brokers.iter().map(|it| it["address"].as_str().unwrap()));
    assert_eq!(addresses.join(","), cluster.text("bootstrap_servers"));
    assert!(cluster.text("registry_url").starts_with("http://127.0.0.1:"));
    assert!(std::fs::exists(cluster.text("log")).unwrap());

    for line in COMMANDS.lines() {
        let mut words = line.split(' ');
        let response = cluster.run(words.next().unwrap(), words.next().unwrap().parse().unwrap());
        assert!(words.all(|field| !response[field].is_null()), "{line}: {response}");
    }
    assert!(cluster.process.wait().success());
}

/// These fields need a client.
#[tokio::test(flavor = "multi_thread")]
async fn a_fault_and_an_expelled_member_have_their_fields() {
    let temporary = TempDir::new().unwrap();
    let mut cluster = Cluster::start(&temporary, "--faults 1");
    assert_eq!(cluster.ready.get("registry_url"), Some(&json!(null)));
    cluster.run("create_topic", json!({ "topic": "t" }));
    let producer = cluster.producer();
    // The first fault hits the first or the second request.
    for _ in 0..2 {
        producer.send(Record::to("t").value("a")).await.unwrap().await.unwrap();
    }
    let fault = cluster.run("faults", json!({}))["faults"][0].clone();
    assert!(fault["at_ms"].is_u64() && fault["kind"].is_string(), "{fault}");
    assert!(fault["text"].is_string(), "{fault}");
    cluster.run("stop_faults", json!({}));

    for (group, names_member) in [("any", false), ("named", true)] {
        let config = ConsumerConfig::new(cluster.text("bootstrap_servers")).unwrap().group(group);
        let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
        consumer.subscribe(["t"]).unwrap();
        tokio::time::timeout(PATIENCE, consumer.poll_one()).await.unwrap().unwrap();
        let member = consumer.group_member().await.unwrap().member_id;
        let fields = json!({ "group": group, "member": names_member.then_some(&member) });
        assert_eq!(cluster.run("expel_member", fields)["member"], member);
    }
}
