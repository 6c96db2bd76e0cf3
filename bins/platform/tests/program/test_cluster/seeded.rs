//! Runs random commands, often twice, beside seeded faults and a producer.
//!
//! A command may fail, but must not time out. After a repair the topic must hold exactly the records that were sent.
//! `TEST_CLUSTER_SEEDS=10..50` runs other seeds.

use super::{Cluster, entries};
use headwater_producer::Record;
use serde_json::{Value, json};
use tempfile::TempDir;

const ROUNDS: usize = 3;
const COMMANDS_PER_ROUND: usize = 8;

/// A linear congruential generator with Knuth's constants.
struct Random(u64);

impl Random {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        choices[(self.0 >> 33) as usize % choices.len()].clone()
    }

    fn command(&mut self, brokers: usize) -> (&'static str, Value) {
        let ids = Vec::from_iter((1..=brokers).map(Some).chain([None]));
        let (broker, topic) = (self.pick(&ids), self.pick(&["t", "u", "__consumer_offsets"]));
        let state = self.pick(&["working", "full", "broken", "hung"]);
        let plain =
            ["kill", "stop", "start", "restart", "pause", "resume", "cut_connections", "lose_disk"];
        let mut all = plain.map(|name| (name, json!({ "broker": broker }))).to_vec();
        all.extend([
            ("wait_until_in_sync", json!({})),
            ("begin_test", json!({ "name": topic })),
            ("set_disk", json!({ "state": state, "broker": broker })),
            ("delay", json!({ "ms": 20, "broker": broker })),
            ("set", json!({ "name": "log.retention.hours", "value": "200", "broker": broker })),
            ("lose_response", json!({ "api": "Produce", "count": 2, "broker": broker })),
            (
                "refuse",
                json!({ "api": "Produce", "error": "NOT_ENOUGH_REPLICAS", "broker": broker }),
            ),
            ("advance", json!({ "ms": 600_000 })),
            ("create_topic", json!({ "topic": topic, "partitions": 3 })),
            (
                "set_group_config",
                json!({ "group": "g", "name": "share.delivery.count.limit", "value": "3" }),
            ),
            ("leader", json!({ "topic": topic })),
            ("move_leader", json!({ "topic": topic, "broker": broker })),
            ("expel_member", json!({ "group": "g" })),
        ]);
        self.pick(&all)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_in_any_order_leave_the_cluster_usable_and_its_records_intact() {
    let seeds = std::env::var("TEST_CLUSTER_SEEDS").unwrap_or("0..4".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    for seed in first.parse::<usize>().unwrap()..end.parse().unwrap() {
        let mut random = Random(seed as u64);
        let (temporary, brokers) = (TempDir::new().unwrap(), [3, 1, 3, 2][seed % 4]);
        let mut cluster =
            Cluster::start(&temporary, &format!("--brokers {brokers} --faults {seed}"));
        cluster.run("create_topic", json!({ "topic": "t" }));
        let (producer, mut sent) = (cluster.producer(), Vec::new());
        for _ in 0..ROUNDS {
            let mut deliveries = Vec::new();
            for step in 0..COMMANDS_PER_ROUND {
                let value = sent.len().to_string();
                let delivery = producer.send(Record::to("t").value(&*value)).await.unwrap();
                sent.push(value);
                if step == 0 {
                    delivery.await.unwrap();
                } else {
                    deliveries.push(delivery);
                }
                let (command, fields) = random.command(brokers);
                for _ in 0..random.pick(&[1, 2]) {
                    let began = std::time::Instant::now();
                    let response = cluster.try_run(command, fields.clone()).to_string();
                    println!(
                        "seed {seed}: {command} {fields}: {response} in {:.1?}",
                        began.elapsed()
                    );
                    assert!(!response.contains("timed out"));
                }
            }
            cluster.run("set_disk", json!({ "state": "working" }));
            cluster.run("delay", json!({ "ms": 0 }));
            for command in ["resume", "start", "wait_until_in_sync"] {
                cluster.run(command, json!({}));
            }
            for delivery in deliveries {
                delivery.await.unwrap();
            }
        }
        assert_eq!(cluster.values().await, sent, "seed {seed}");
        assert!(cluster.process.wait().success());
        assert_eq!(entries(&temporary), 0);
    }
}

#[test]
fn a_missing_leader_does_not_name_all_brokers() {
    let temporary = TempDir::new().unwrap();
    let mut cluster = Cluster::start(&temporary, "--brokers 3 --set default.replication.factor=1");
    cluster.run("create_topic", json!({ "topic": "t" }));
    cluster.run("cut_connections", json!({ "broker": null }));
    for is_accepted in [true, false] {
        let leader = cluster.run("leader", json!({ "topic": "t" }))["broker"].clone();
        assert_eq!(cluster.try_run("kill", json!({ "broker": leader }))["ok"], is_accepted);
    }
    cluster.run("create_topic", json!({ "topic": "u" }));
    cluster.run("start", json!({}));
    let manual = cluster.run("faults", json!({}))["manual"].clone();
    let kinds = Vec::from_iter(manual.as_array().unwrap().iter().map(|it| &it["kind"]));
    assert_eq!(kinds, ["cut_connections", "kill", "start"]);
}
