//! The balancer is moving a partition to the new broker 2 when both brokers are killed. Its throttle holds the move up.
//!
//! | topic | its two partitions |
//! |---|---|
//! | `large` | have records, and one of them is moving |
//! | `pinned` | were placed by hand on broker 1 |
//! | `excluded` | are on broker 1 too, but only a setting keeps them there |

use super::support::{BALANCER_PORTS, Node, SETTINGS, archives_since};
use headwater_broker::testing::TestCluster;
use serde_json::{Value, json};
use std::path::Path;

const THROTTLE: &str = "config alter --cluster --set confluent.balancer.throttle.bytes.per.second";

/// A partition gets 2 MB, which takes several fetches.
fn records(partition: usize) -> String {
    (0..400).map(|n| format!("{:x<5000}\n", format!("{partition}.{n}"))).collect()
}

/// Broker 1 restarts before the move, because the balancer adds a partition's recent produce rate to the throttle.
pub fn write(out: &Path) {
    if std::env::var_os("OLD_DATA_BROKER").is_none() {
        let mut cluster = TestCluster::start_with(1, SETTINGS);
        let first = Node::Member(cluster.bootstrap());
        fill(&first);
        cluster.broker(1).restart();
        cluster.add_broker();
        expect_move(&first);
        return;
    }
    let [first, second, controller] = BALANCER_PORTS;
    let address = format!("127.0.0.1:{controller}");
    let listeners = format!("PLAINTEXT://127.0.0.1:{first},CONTROLLER://{address}");
    let voters = format!("1@{address}");
    let names = ("controller.listener.names", "CONTROLLER");
    let settings = [names, ("listeners", &listeners), ("controller.quorum.voters", &voters)];
    let start = || Node::empty(&out.join("balancer-1"), first, &settings);
    fill(&start());
    let first = start();
    let servers = ("controller.quorum.bootstrap.servers", &*address);
    let settings = [names, servers, ("node.id", "2"), ("process.roles", "broker")];
    let _second = Node::empty(&out.join("balancer-2"), second, &settings);
    expect_move(&first);
}

fn fill(node: &Node) {
    for setting in [
        "confluent.balancer.enable=true",
        "confluent.balancer.exclude.topic.names=excluded",
        "balancer.interval.ms=100",
    ] {
        node.printed(&format!("config alter --cluster --set {setting}"));
    }
    node.printed(&format!("{THROTTLE}=1"));
    node.printed("topic create pinned --assignment 1,1");
    node.printed("topic create large excluded -p 2 --replication-factor 1");
    for partition in 0..2 {
        node.produce(&format!("large -p {partition} --compression none"), &records(partition));
    }
}

fn wait_for_balancer(node: &Node, is_expected: impl Fn(&Value) -> bool) {
    node.wait_for("cluster balancer -o json", |status| is_expected(&status.parse().unwrap()));
}

/// Waits until broker 2 has a part of the moving partition.
fn expect_move(node: &Node) {
    wait_for_balancer(node, |status| {
        let running = &status["running"][0];
        [&running["topic"], &running["from"], &running["to"]]
            == [&json!("large"), &json!([1]), &json!([2])]
            && running["bytes"].as_u64() < Some(2_000_000)
    });
}

/// The replicas of a topic's partitions, sorted.
pub fn replicas(node: &Node, topic: &str) -> [String; 2] {
    let report = node.json(&format!("topic describe {topic}"));
    let mut replicas = [0, 1].map(|n| report["topics"][0]["partitions"][n]["replicas"].to_string());
    replicas.sort();
    replicas
}

#[test]
fn a_running_move_finishes_and_pinned_partitions_stay() {
    for archive in archives_since(5) {
        let mut cluster = TestCluster::start_with(1, SETTINGS);
        cluster.add_broker();
        for id in [2, 1] {
            cluster.broker(id).lose_disk();
            let old = archive.path().join(format!("balancer-{id}"));
            std::fs::rename(old, cluster.broker(id).log_dir()).unwrap();
        }
        // Without broker 2 the balancer plans nothing, so this move comes from the archive.
        cluster.broker(1).restart();
        let node = Node::Member(cluster.broker(1).bootstrap().to_owned());
        assert_eq!(replicas(&node, "large"), ["[1]", "[2,1]"]);
        cluster.start_stopped();
        expect_move(&node);

        node.printed(&format!("{THROTTLE}=100000000"));
        wait_for_balancer(&node, |status| status["state"] == "balanced");
        assert_eq!(replicas(&node, "large"), ["[1]", "[2]"]);
        assert_eq!(replicas(&node, "excluded"), ["[1]", "[1]"]);
        for partition in 0..2 {
            let found = node.printed(&format!("consume large -p {partition} -e"));
            assert!(found == records(partition), "large-{partition} has other records");
        }

        // The balancer spreads this topic, so only the pins keep it from spreading the other.
        node.printed("config alter --cluster --delete confluent.balancer.exclude.topic.names");
        wait_for_balancer(&node, |status| {
            status["state"] == "balanced" && replicas(&node, "excluded") != ["[1]", "[1]"]
        });
        assert_eq!(replicas(&node, "pinned"), ["[1]", "[1]"]);
    }
}
