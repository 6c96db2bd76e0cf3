//! The commands that operate a cluster, and what its brokers tell on their metrics ports.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

mod balancing;
mod growth;
mod library;
mod monitoring;
mod remedies;
mod start_remedies;

use headwater_broker::testing::TestCluster;
use headwater_harness::child::{RUN_TIME_MAX, TimeLimited, raise_open_files_limit};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::process::{Command, Output, Stdio};

struct Cluster(TestCluster);

impl Cluster {
    fn start(brokers: usize) -> Self {
        raise_open_files_limit();
        Self(TestCluster::start_with(brokers, [("metrics.listener", "127.0.0.1:0")]))
    }

    fn run(&self, arguments: &str) -> Output {
        Command::new(env!("CARGO_BIN_EXE_headwater"))
            .args(arguments.split(' '))
            .args(["-o", "json", "--timeout", "2m", "-b", &self.0.bootstrap()])
            .finish()
    }

    #[track_caller]
    fn ends_with(&self, code: i32, arguments: &str) -> Value {
        let output = self.run(arguments);
        assert_eq!(output.status.code(), Some(code), "{arguments}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// The document of a command that works. Afterwards all brokers know what it has changed.
    #[track_caller]
    fn json(&self, arguments: &str) -> Value {
        let document = self.ends_with(0, arguments);
        self.0.wait_until_active();
        document
    }

    #[track_caller]
    fn refuses(&self, arguments: &str, words: &str) {
        let output = self.run(arguments);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(words), "{arguments}: {output:?}");
    }

    fn partition(&self, topic: &str) -> Value {
        self.json(&format!("topic describe {topic} --offsets"))["topics"][0]["partitions"][0].take()
    }

    fn stop(&mut self, node: usize) {
        self.0.broker(node).stop();
        self.0.wait_until_active();
    }

    fn get(&mut self, node: usize, path: &str) -> String {
        let mut port =
            std::net::TcpStream::connect(self.0.broker(node).metrics_address().unwrap()).unwrap();
        port.set_read_timeout(Some(RUN_TIME_MAX)).unwrap();
        port.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        let mut answer = String::new();
        port.read_to_string(&mut answer).unwrap();
        answer
    }

    /// The metric whose name ends like this.
    fn metric(&mut self, node: usize, ending: &str) -> u64 {
        let page = self.get(node, "/metrics");
        let mut values = page.lines().filter_map(|line| line.split_once(' '));
        values.find(|(name, _)| name.ends_with(ending)).unwrap().1.parse().unwrap()
    }
}

fn kinds(health: &Value) -> Vec<&str> {
    health["findings"].as_array().unwrap().iter().map(|one| one["kind"].as_str().unwrap()).collect()
}

#[test]
fn a_plan_changes_nothing_until_it_is_executed() {
    let cluster = Cluster::start(3);
    cluster.json("topic create t --assignment 1");
    cluster.json("perf produce t --records 100");
    assert_eq!(kinds(&cluster.json("cluster health --wait")), ["few_replicas"]);
    let plan = cluster.json("partition reassign t --to 2,3");
    assert!(plan["partitions"][0]["bytes_left"].as_u64().unwrap() > 0);
    assert_eq!(cluster.partition("t")["replicas"], json!([1]));

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, plan.to_string()).unwrap();
    let from_file =
        format!("partition reassign --file {} --throttle 9M --execute", file.path().display());
    assert_eq!(cluster.json(&from_file)["partitions"][0]["status"], "done");
    assert_eq!(cluster.json("partition throttle")["configs"], json!([]));
    assert_eq!(cluster.partition("t")["replicas"], json!([2, 3]));

    cluster.json("partition reassign t --to 1,2,3 --execute");
    assert_eq!(cluster.json("partition elect")["partitions"][0]["status"], "planned");
    cluster.json("partition elect --execute");
    let back = cluster.partition("t");
    assert_eq!((&back["leader"], &back["offsets"]["latest"]), (&json!(1), &json!(100)));

    cluster.refuses("partition reassign u --balance", "topic u does not exist");
    cluster.refuses("partition reassign t -p 1 --to 1", "partition t-1 does not exist");
    cluster.refuses("partition reassign t --to 1,9", "no node 9");
    cluster.refuses("partition reassign t --to 1,1", "none twice");
    cluster.refuses("cluster drain 1", "t-0 needs 3 replicas");
    std::fs::write(&file, "{").unwrap();
    cluster.refuses(&from_file, "line 1");
}

#[test]
fn a_move_to_a_broker_that_is_down_waits_and_can_be_cancelled() {
    let mut cluster = Cluster::start(3);
    cluster.json("topic create t --assignment 1");
    cluster.stop(3);
    cluster.json("partition reassign t --to 3 --execute --no-wait");
    cluster.json("perf produce t --records 100");
    assert_eq!(cluster.json("partition reassign")["partitions"][0]["status"], "moving");
    assert_eq!(cluster.metric(1, "reassigningpartitions"), 1);
    assert_eq!(cluster.metric(1, "underreplicatedpartitions"), 0);
    let set = cluster.json("partition throttle 1K --execute");
    assert_eq!(cluster.json("partition throttle")["configs"], set["configs"]);
    cluster.json("partition reassign --cancel --execute");
    assert_eq!(cluster.partition("t")["replicas"], json!([1]));
    assert!(kinds(&cluster.ends_with(1, "cluster health")).contains(&"throttled"));
    cluster.json("partition throttle --off --execute");
    assert_eq!(cluster.json("partition throttle")["configs"], json!([]));
}

#[test]
fn health_readiness_and_metrics_follow_a_rolling_restart() {
    let mut cluster = Cluster::start(3);
    cluster.json("topic create t --assignment 1:2:3");
    cluster.json("cluster health --before-stop 3 --wait");
    cluster.stop(3);
    cluster.json("perf produce t --records 100");
    let mut describe = Command::new(env!("CARGO_BIN_EXE_headwater"));
    let table = describe.args(["cluster", "describe", "-b", &cluster.0.bootstrap()]).finish();
    assert!(String::from_utf8_lossy(&table.stdout).contains("and 1 fenced; --fenced"), "{table:?}");
    assert_eq!(cluster.json("cluster describe")["brokers"][2], Value::Null);
    assert_eq!(cluster.json("cluster describe --fenced")["brokers"][2]["fenced"], true);
    assert!(cluster.get(1, "/metrics").contains("\nkafka_server_raftmetrics_commit_latency_avg "));
    let refused = cluster.ends_with(1, "cluster health --before-stop 2");
    assert_eq!(kinds(&refused), ["needed_by_quorum", "needed_by_partitions"]);
    for name in ["underreplicatedpartitions", "atminisrpartitioncount", "isrshrinks_total"] {
        assert_eq!([1, 2].map(|node| cluster.metric(node, name)), [1, 0], "{name}");
    }

    // The leader answers no fetch, so the broker that returns cannot catch up.
    cluster.0.broker(1).delay_requests(std::time::Duration::from_secs(600));
    cluster.0.start_stopped();
    // The active controller may confirm the node's controller after it has unfenced the node's broker.
    let (began, mut answer) = (std::time::Instant::now(), cluster.get(3, "/readyz"));
    while answer.contains("not caught up") && began.elapsed() < RUN_TIME_MAX {
        answer = cluster.get(3, "/readyz");
    }
    assert!(answer.contains(" 503 ") && answer.contains("not in sync: t-0"), "{answer}");
    cluster.0.broker(1).delay_requests(std::time::Duration::ZERO);
    cluster.0.broker(1).cut_connections();
    cluster.0.wait_until_in_sync();
    cluster.json("cluster health --before-stop 2 --wait");
    assert!(cluster.get(3, "/readyz").ends_with("ready\n"));
    assert!(cluster.metric(1, "isrexpands_total") > 0);
    let copied = cluster.metric(3, "replicationbytesin_total");
    assert!(copied > 0 && cluster.metric(1, "replicationbytesout_total") > copied);
    assert_eq!(cluster.metric(3, "maxlag"), 0);

    cluster.0.broker(2).kill();
    cluster.0.broker(3).kill();
    let outage = cluster.ends_with(1, "cluster health");
    assert!(kinds(&outage).contains(&"under_min_isr"), "{outage}");
    assert_eq!(kinds(&cluster.ends_with(1, "cluster health"))[0], "no_quorum");
}

#[test]
fn an_unclean_election_gives_up_what_only_a_lost_broker_had() {
    let mut cluster = Cluster::start(3);
    cluster.json("topic create t --assignment 1:2");
    cluster.json("perf produce t --records 100");
    cluster.stop(2);
    cluster.json("perf produce t --records 50");
    cluster.0.broker(1).kill();
    cluster.0.broker(2).restart();
    cluster.0.wait_until_active();
    assert_eq!(kinds(&cluster.ends_with(1, "cluster health"))[0], "no_leader");
    cluster.json("partition elect t --unclean --execute");
    assert_eq!(cluster.partition("t")["offsets"]["latest"], 100);
    assert_eq!(cluster.metric(2, "uncleanleaderelections_total"), 1);
}

#[test]
fn a_node_is_drained_stopped_and_removed() {
    let mut cluster = Cluster::start(4);
    cluster.json("topic create t --assignment 4:1:2");
    cluster.json("perf produce t --records 100");
    cluster.refuses("cluster remove 4 --execute", "still holds 1 replica");
    cluster.json("cluster drain 4 --execute");
    let moved = cluster.partition("t");
    assert_eq!((&moved["replicas"], &moved["offsets"]["latest"]), (&json!([3, 1, 2]), &json!(100)));
    cluster.json("topic create later -p 8");
    cluster.refuses("cluster remove 4 --execute", "still runs");
    cluster.0.broker(4).stop();
    cluster.json("cluster remove 4 --execute");
    assert_eq!(kinds(&cluster.json("cluster health --wait")), [""; 0]);
    cluster.refuses("cluster remove 4", "no node 4");
}

#[test]
fn health_names_a_first_bootstrap_server_that_hangs() {
    let mut cluster = Cluster::start(3);
    cluster.0.broker(1).pause();
    let health = cluster.ends_with(1, "cluster health");
    let down = kinds(&health).iter().position(|kind| *kind == "broker_down").unwrap();
    assert_eq!(health["findings"][down]["subjects"][0], "1");
}

#[test]
fn a_broker_that_has_just_died_is_drained() {
    let mut cluster = Cluster::start(3);
    cluster.json("topic create t --assignment 1:2");
    cluster.0.broker(2).kill();
    cluster.json("cluster drain 2 --execute");
    assert_eq!(cluster.partition("t")["replicas"], json!([1, 3]));
}

#[test]
fn a_broker_that_returns_empty_while_health_is_judged_does_not_count_as_in_sync() {
    // The throttle keeps the empty replica from catching up.
    let mut cluster =
        Cluster(TestCluster::start_with(3, [("follower.replication.throttled.rate", "0")]));
    cluster.json(
        "topic create t --assignment 1:2:3 --config follower.replication.throttled.replicas=*",
    );
    cluster.json("perf produce t --records 100");
    cluster.json("cluster health --wait");
    cluster.0.broker(3).kill();
    let mut health = Command::new(env!("CARGO_BIN_EXE_headwater"));
    health.args(["cluster", "health", "-b", cluster.0.broker(1).bootstrap()]);
    let health = health.stdout(Stdio::piped()).start();
    cluster.0.broker(3).lose_disk();
    cluster.0.broker(3).restart();
    let output = health.output();
    assert!(!output.status.success(), "{output:?}");
}
