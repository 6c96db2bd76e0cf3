//! Each test brings a cluster into trouble, and runs the commands that the messages quote, as they stand.

use super::{Cluster, kinds};
use headwater_broker::testing::{TestBroker, TestCluster};
use headwater_harness::child::TimeLimited;
use headwater_harness::wait::block_until;
use serde_json::{Value, json};
use std::process::Command;

impl Cluster {
    /// Waits until `cluster health` has a finding of this kind.
    #[track_caller]
    fn finding(&self, kind: &str) -> Value {
        block_until(|| {
            let output = self.run("cluster health");
            let health: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            let mut findings = health["findings"].as_array().into_iter().flatten();
            if let Some(found) = findings.find(|one| one["kind"] == kind) {
                return Ok(found.clone());
            }
            Err(format!("no {kind}: {output:?}"))
        })
    }

    #[track_caller]
    fn follow(&self, text: &str) {
        assert!(!quoted(text).is_empty(), "{text}");
        for command in quoted(text) {
            self.ends_with(0, command);
        }
    }

    #[track_caller]
    fn mend(&self, kind: &str, subjects: &[&str]) {
        let finding = self.finding(kind);
        assert_eq!(finding["subjects"], json!(subjects));
        self.follow(finding["remedy"].as_str().unwrap());
    }

    fn errors(&self, arguments: &str) -> String {
        String::from_utf8(self.run(arguments).stderr).unwrap()
    }

    fn voters(&self) -> usize {
        let quorum = self.ends_with(0, "quorum describe");
        quorum["members"].as_array().unwrap().iter().filter(|one| one["role"] != "observer").count()
    }
}

fn quoted(text: &str) -> Vec<&str> {
    text.split('`').filter_map(|part| part.strip_prefix("headwater ")).collect()
}

#[test]
fn separate_clusters_do_not_pass_for_one() {
    let brokers = [TestBroker::start(), TestBroker::start()];
    let servers = brokers.each_ref().map(TestBroker::bootstrap);
    for line in [
        "cluster health",
        "cluster health --before-stop 1",
        "cluster remove 1 --execute",
        "partition elect --unclean --execute",
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        let output = command.args(line.split(' ')).args(["-b", &servers.join(",")]).finish();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(1) && text.contains("different clusters"), "{text}");
        assert!(servers.iter().all(|server| text.contains(server)), "{text}");
    }
}

#[test]
fn two_brokers_at_one_address_are_critical() {
    let mut cluster = Cluster::start(1);
    cluster.0.add_broker();
    let address = cluster.0.broker(1).bootstrap().to_owned();
    cluster.0.broker(2).set("advertised.listeners", &format!("PLAINTEXT://{address}"));
    cluster.0.broker(2).restart();
    let finding = cluster.finding("shared_address");
    assert_eq!(finding["severity"], "critical");
    assert_eq!(finding["subjects"], json!([format!("1 and 2 at {address}")]));
}

#[test]
fn idle_controllers_become_voters() {
    let mut cluster = Cluster::start(1);
    cluster.0.add_broker();
    cluster.0.add_combined();
    cluster.json("cluster health --wait");
    cluster.0.add_combined();
    cluster.finding("few_voters");
    assert!(kinds(&cluster.ends_with(1, "cluster health --before-stop 1")).contains(&"few_voters"));
    cluster.mend("few_voters", &["3", "4"]);
    cluster.json("cluster health --wait");
    assert_eq!(cluster.voters(), 3);
}

#[test]
fn a_former_broker_keeps_its_vote() {
    let mut cluster = Cluster::start(3);
    let configs = cluster.json("config describe --broker 3 --all").to_string();
    let listener =
        configs.split(['"', ',']).find(|part| part.starts_with("CONTROLLER://")).unwrap();
    cluster.0.broker(3).set("listeners", listener);
    cluster.0.broker(3).set("process.roles", "controller");
    cluster.0.broker(3).restart();
    cluster.ends_with(0, "cluster health --before-stop 2 --wait");
    cluster.mend("broker_down", &["3"]);
    assert_eq!(cluster.ends_with(0, "cluster remove 3 --execute")["keeps_voting"], true);
    cluster.ends_with(0, "cluster health --wait");
    let refusal = cluster.errors("cluster remove 3 --execute");
    assert!(refusal.contains("still runs and votes"), "{refusal}");
    assert_eq!(cluster.voters(), 3);
    cluster.follow(&refusal);
    assert_eq!(cluster.voters(), 2);
}

#[test]
fn a_lost_node_with_an_only_replica_is_removed() {
    let mut cluster = Cluster::start(1);
    cluster.0.add_broker();
    cluster.json("topic create solo --assignment 2");
    cluster.stop(2);
    cluster.mend("no_leader", &["solo-0"]);
    cluster.mend("broker_down", &["2"]);
    let refusal = cluster.errors("cluster remove 2 --execute");
    assert_eq!(quoted(&cluster.errors("cluster drain 2")), quoted(&refusal)[1..]);
    cluster.follow(&refusal);
    cluster.0.wait_until_active();
    assert_eq!(cluster.partition("solo")["replicas"], json!([1]));
    cluster.mend("broker_down", &["2"]);
    cluster.json("cluster remove 2 --execute");
    cluster.json("cluster health --wait");
}

#[test]
fn no_remedy_gives_up_records_that_another_stopped_broker_has() {
    let mut cluster = Cluster::start(1);
    cluster.0.add_broker();
    cluster.0.add_broker();
    cluster.json("topic create t --assignment 2:3");
    cluster.stop(2);
    cluster.stop(3);
    for line in ["cluster remove 2", "cluster drain 2"] {
        let help = cluster.errors(line);
        assert!(!help.contains("--execute"), "{help}");
        cluster.follow(&help);
    }
}

#[test]
fn an_only_replica_on_a_lost_disk_is_given_up() {
    let mut cluster = Cluster::start(3);
    cluster.json("topic create solo --assignment 1,2");
    cluster.json("perf produce solo --records 10");
    cluster.0.broker(2).lose_disk();
    cluster.0.start_stopped();
    cluster.mend("replica_lost", &["solo-1"]);
    cluster.json("cluster health --wait");
}

#[test]
fn a_drained_broker_is_named_and_taken_back() {
    let mut cluster = Cluster::start(1);
    cluster.0.add_broker();
    cluster.json("topic create t --assignment 2");
    cluster.json("cluster drain 2 --execute");
    let brokers = &cluster.json("cluster describe")["brokers"];
    assert_eq!([&brokers[0]["cordoned"], &brokers[1]["cordoned"]], [false, true]);
    assert_eq!(kinds(&cluster.json("cluster health --wait")), ["cordoned"]);
    cluster.mend("cordoned", &["2"]);
    cluster.mend("few_replicas", &["t"]);
}

#[test]
fn the_commands_in_advice_and_refusals_are_complete() {
    let mut cluster = Cluster::start(3);
    cluster.json("topic create t --assignment 1");
    cluster.json("topic create u --assignment 1:2:3");
    for wrong in [
        "cluster drain 9",
        "cluster drain 3",
        "group reset-offsets g --all-topics --to-latest",
        "transaction abort --transactional-id none",
    ] {
        cluster.follow(&cluster.errors(wrong));
    }
    cluster.follow(&cluster.json("cluster health --before-stop 1 --wait").to_string());
    cluster.stop(3);
    cluster.json("partition reassign t --to 3 --execute --no-wait --throttle 1K");
    cluster.mend("reassigning", &["t-0"]);
    cluster.json("partition reassign --cancel --execute");
    cluster.mend("throttled", &["t"]);
    cluster.mend("voter_down", &["3"]);
}

#[test]
fn transactions_are_brought_to_both_sites() {
    let settings = [
        ("broker.rack", "east"),
        ("default.replication.factor", "4"),
        ("min.insync.replicas", "3"),
        ("transaction.state.log.num.partitions", "2"),
    ];
    let mut cluster = Cluster(TestCluster::start_with(4, settings));
    assert_eq!(kinds(&cluster.json("cluster health --wait")), [""; 0]);
    for node in [3, 4] {
        cluster.0.broker(node).set("broker.rack", "west");
        cluster.0.broker(node).restart();
    }
    cluster.finding("one_site_settings");
    cluster.json("perf transactions t -n 1 --records 1");
    cluster.mend("one_site_commits", &["__transaction_state"]);
    cluster.json("cluster health --wait");
}

#[test]
fn an_internal_topic_is_deleted_only_by_force() {
    let cluster = Cluster::start(1);
    cluster.json("perf transactions t -n 1 --records 1");
    cluster.json("group reset-offsets g --topic t --to-earliest --execute");
    for name in ["__consumer_offsets", "__transaction_state"] {
        let id = &cluster.json(&format!("topic describe {name}"))["topics"][0]["id"];
        cluster.refuses(&format!("topic delete t {name}"), "--force");
        cluster.refuses(&format!("topic delete --id {}", id.as_str().unwrap()), "--force");
        cluster.json(&format!("topic delete {name} --force"));
    }
    cluster.json("topic delete t");
}

#[test]
fn a_drain_ends_the_move_that_an_automatic_unclean_election_has_left() {
    let mut cluster = Cluster::start(1);
    cluster.0.add_broker();
    cluster.json("topic create solo --assignment 2");
    cluster.stop(2);
    cluster.json("cluster drain 2 --execute --no-wait");
    cluster.json("config alter --topic solo --set unclean.leader.election.enable=true");
    assert_eq!(cluster.partition("solo")["replicas"], json!([1, 2]));
    cluster.json("cluster drain 2 --execute --no-wait");
    assert_eq!(cluster.partition("solo")["replicas"], json!([1]));
}

#[test]
fn an_empty_replica_does_not_win_an_unclean_election_against_a_full_one() {
    let mut cluster = Cluster::start(1);
    let [empty, full, last] = [(); 3].map(|()| cluster.0.add_broker());
    cluster.json("topic create t --assignment 2:3:4 --config min.insync.replicas=1");
    cluster.stop(empty);
    cluster.json("perf produce t --records 10");
    cluster.stop(full);
    cluster.stop(last);
    cluster.0.broker(empty).restart();
    cluster.0.broker(full).restart();
    cluster.0.wait_until_active();
    cluster.refuses("partition elect t --unclean --execute", "stop broker 2");
    cluster.stop(empty);
    cluster.json("partition elect t --unclean --execute");
    assert_eq!(cluster.partition("t")["offsets"]["latest"], 10);
}

#[test]
fn a_running_broker_with_a_wrong_advertised_port_is_not_called_down() {
    let mut cluster = Cluster::start(1);
    let node = cluster.0.add_broker();
    // It accepts no connection, and keeps other tests off its port.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = closed.local_addr().unwrap();
    cluster.0.broker(node).set("advertised.listeners", &format!("PLAINTEXT://{address}"));
    cluster.0.broker(node).restart();
    cluster.0.wait_until_active();
    let health = cluster.ends_with(1, "cluster health");
    assert!(!super::kinds(&health).contains(&"broker_down"), "{health}");
    let subjects = &cluster.finding("broker_unresponsive")["subjects"];
    assert_eq!(*subjects, json!([format!("2 at {address}")]));
}
