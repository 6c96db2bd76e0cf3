//! The balancer's command, and manual plans beside the balancer.

use super::Cluster;
use headwater_harness::child::TimeLimited;
use headwater_harness::wait::block_until;
use serde_json::{Value, json};
use std::process::{Command, Output, Stdio};

impl Cluster {
    fn switch_balancer_on(&self) {
        self.json("config alter --cluster --set confluent.balancer.enable=true --set balancer.interval.ms=100");
    }

    /// Repeats a command until its document fits.
    #[track_caller]
    fn until(&self, arguments: &str, fits: impl Fn(&Value) -> bool) -> Value {
        block_until(|| {
            let document = self.ends_with(0, arguments);
            if fits(&document) {
                return Ok(document);
            }
            Err(format!("{arguments}: {document}"))
        })
    }
}

#[test]
fn a_balance_hands_pinned_partitions_to_the_balancer() {
    let mut cluster = Cluster::start(1);
    assert_eq!(cluster.json("cluster balancer")["state"], "off");
    cluster.switch_balancer_on();
    cluster.json("topic create pinned -p 2");
    cluster.json("partition reassign pinned --to 1 --execute");
    cluster.json("topic create free --assignment 1,1");
    assert_eq!(
        cluster.json("partition reassign free --balance --execute")["partitions"],
        json!([])
    );
    cluster.0.add_broker();
    let status = cluster
        .until("cluster balancer", |it| it["state"] == "balanced" && it["recent"] != json!([]));
    assert_eq!([&status["recent"][0]["topic"], &status["recent"][0]["reason"]], ["free", "count"]);
    assert_eq!(status["brokers"][1]["replicas"], 1);
}

#[test]
fn a_preview_tells_what_a_loss_would_stop() {
    let cluster = Cluster::start(3);
    cluster.json("topic create t --assignment 1:2,2:3 --config min.insync.replicas=2");
    cluster.json("topic create solo --assignment 3");
    let one = cluster.json("cluster balancer --lose-broker 3");
    assert_eq!([&one["offline"], &one["under_min_isr"], &one["planned_count"]], [1, 1, 1]);
    assert_eq!((&one["keeps_quorum"], &one["planned"][0]["to"]), (&json!(true), &json!([2, 1])));
    let two = cluster.json("cluster balancer --lose-broker 1,3");
    assert_eq!((&two["keeps_quorum"], &two["offline"]), (&json!(false), &json!(2)));
    cluster.refuses("cluster balancer --lose-broker 9", "no node 9");
    cluster.refuses("cluster balancer --lose-rack z", "no rack z");
}

#[test]
fn no_plan_copies_into_the_reserve() {
    let mut cluster = Cluster::start(1);
    cluster.0.add_broker();
    cluster.json("topic create t --assignment 1,1");
    cluster.json("perf produce t --records 100");
    cluster.json(&format!("config alter --broker 2 --set log.dir.reserved.bytes={}", 1_u64 << 60));
    cluster.until("partition reassign --balance", |it| it["partitions"] == json!([]));
    for plan in ["cluster drain 1", "partition reassign t --to 2", "partition reassign t -r 2"] {
        cluster.refuses(&format!("{plan} --execute"), "but has room for 0 KiB");
    }
}

#[test]
fn the_check_of_a_drain_fails_while_a_broker_has_a_replica() {
    let mut cluster = Cluster::start(1);
    cluster.0.add_broker();
    cluster.json("topic create t --assignment 2,2");
    cluster.refuses("cluster drain 2 9 --check", "broker 2 still has 2 replicas");
    cluster.json("cluster drain 2 --execute");
    assert_eq!(cluster.json("cluster drain 2 9 --check"), json!({"drained": [2, 9]}));
}

/// Runs `command` during a throttled drain of five partitions, and returns the drain's output.
fn drain_during(command: &str) -> Output {
    let mut cluster = Cluster::start(1);
    cluster.0.add_broker();
    cluster.json("config alter --cluster --set balancer.max.moves.per.broker=2");
    cluster.json("config alter --cluster --set confluent.balancer.throttle.bytes.per.second=1");
    cluster.json("config alter --cluster --set confluent.balancer.exclude.topic.names=t");
    cluster.json("topic create t --assignment 2,2,2,2,2");
    cluster.json("perf produce t --records 20000");
    cluster.switch_balancer_on();
    let mut drain = Command::new(env!("CARGO_BIN_EXE_headwater"));
    drain.args([
        "cluster",
        "drain",
        "2",
        "--execute",
        "--timeout",
        "2m",
        "-b",
        &cluster.0.bootstrap(),
    ]);
    let drain = drain.stdout(Stdio::piped()).stderr(Stdio::piped()).start();
    // Two rates on each broker, and the topic's two lists.
    cluster.until("partition throttle", |it| !it["configs"][5].is_null());
    cluster.json(command);
    let output = drain.output();
    cluster.until("partition throttle", |it| it["configs"] == json!([]));
    output
}

#[test]
fn a_drain_keeps_the_limits_of_the_balancer() {
    let output = drain_during("partition throttle --off --execute");
    let table = String::from_utf8_lossy(&output.stdout);
    assert_eq!(
        ["moving", "planned", "5 partitions moved"].map(|word| table.matches(word).count()),
        [2, 3, 1],
        "{output:?}"
    );
}

#[test]
fn a_drain_survives_the_deletion_of_a_topic() {
    let output = drain_during("topic delete t");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn one_command_drains_and_removes_a_running_and_a_dead_broker() {
    let mut cluster = Cluster::start(1);
    let [_, running, dead] = [(); 3].map(|()| cluster.0.add_broker());
    cluster.switch_balancer_on();
    cluster.json("topic create t --assignment 3:4");
    cluster.json("topic create u -p 8 -r 2");
    cluster.json("perf produce t --records 100");
    cluster.0.broker(dead).kill();
    let mut drain = Command::new(env!("CARGO_BIN_EXE_headwater"));
    drain.args(["cluster", "drain", "3", "4", "--remove", "--execute", "--timeout", "2m"]);
    let drain = drain
        .args(["-b", cluster.0.broker(1).bootstrap()])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .start();
    cluster.until("cluster describe --fenced", |it| it["brokers"][3].is_null());
    cluster.0.broker(running).stop();
    let output = drain.output();
    assert!(output.status.success(), "{output:?}");
    cluster.until("cluster describe --fenced", |it| it["brokers"][2].is_null());
    assert_eq!(cluster.partition("t")["offsets"]["latest"], 100);
}

#[test]
fn without_a_quorum_the_balancer_is_blocked_and_knows_no_sizes() {
    let mut cluster = Cluster::start(3);
    cluster.switch_balancer_on();
    cluster.until("cluster balancer", |it| it["state"] == "balanced");
    [2, 3].into_iter().for_each(|node| cluster.0.broker(node).kill());
    let status = cluster.until("cluster balancer", |it| {
        it["problems"][0]["kind"] == "no-quorum" && it["brokers"][2]["bytes"].is_null()
    });
    assert_eq!(status["state"], "blocked");
    assert!(status["problems"][1].is_null() && status["brokers"][2]["bytes_per_second"].is_null());
}

#[test]
fn a_maintenance_is_named_in_a_refusal_and_ends_with_its_broker() {
    let mut cluster = Cluster::start(1);
    let node = cluster.0.add_broker();
    cluster.json("topic create t --assignment 1");
    cluster.json("cluster balancer --maintenance 2");
    cluster.refuses("partition reassign t -r 2", "maintenance");
    cluster.refuses("cluster balancer --release 9", "no node 9");
    assert!(cluster.json("config describe --cluster").to_string().contains("maintenance"));
    cluster.stop(node);
    cluster.ends_with(0, "cluster remove 2 --execute");
    cluster.until("config describe --cluster", |it| !it.to_string().contains("maintenance"));
}
