//! `headwater quorum` against a cluster in this process.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use headwater_broker::testing::TestCluster;
use headwater_harness::child::TimeLimited;
use serde_json::{Value, json};
use std::fs;
use std::io::{Seek, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{Command, Stdio};

/// The command's JSON, or its error.
fn headwater(cluster: &TestCluster, words: &[&str]) -> Result<Value, String> {
    let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(words)
        .args(["-o", "json", "-b", &cluster.bootstrap()])
        .env_remove("HEADWATER_PROFILE")
        .finish();
    match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout).unwrap()),
        false => Err(String::from_utf8(output.stderr).unwrap()),
    }
}

#[test]
fn voters_are_changed_and_a_survivor_is_recovered() {
    let mut cluster = TestCluster::start(1);
    cluster.add_combined();
    headwater(&cluster, &["topic", "create", "kept"]).unwrap();
    let (one, both) = (json!([1]), json!([1, 2]));
    for (verb, voters) in
        [("add", &both), ("remove", &one), ("remove", &one), ("add", &both), ("add", &both)]
    {
        assert_eq!(headwater(&cluster, &["quorum", verb, "2"]).unwrap()["voters"], *voters);
    }
    assert!(headwater(&cluster, &["quorum", "add", "3"]).unwrap_err().contains("no member"));

    let folder = cluster.broker(1).log_dir().to_str().unwrap().to_owned();
    let recover = ["quorum", "recover", &folder, "--execute"];
    assert!(headwater(&cluster, &recover).unwrap_err().contains("in use by a broker"));
    (1..=2).for_each(|node| cluster.broker(node).kill());
    for (words, recovered) in [(&recover[..3], false), (&recover, true)] {
        let report = headwater(&cluster, words).unwrap();
        assert_eq!(
            (&report["recovered"], &report["other_members"]),
            (&json!(recovered), &json!([2]))
        );
    }
    std::fs::remove_dir_all(cluster.broker(2).log_dir().join("__cluster_metadata-0")).unwrap();
    cluster.start_stopped();
    let members = &headwater(&cluster, &["quorum", "describe"]).unwrap()["members"];
    assert_eq!([&members[0]["role"], &members[1]["role"]], ["leader", "observer"]);
    let topic = &headwater(&cluster, &["topic", "describe", "kept"]).unwrap()["topics"][0];
    assert!(topic["partitions"][0]["leader_epoch"].as_i64() >= Some(1_000_000), "{topic}");
}

const METADATA: &str = "__cluster_metadata-0";

/// Runs a command line, and gives its output and its errors.
#[track_caller]
fn expect(cluster: &TestCluster, code: i32, line: &str, input: Stdio) -> (String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(line.split(' '))
        .args(["-b", &cluster.bootstrap()])
        .env_remove("HEADWATER_PROFILE")
        .finish_with_input(input);
    let [out, errors] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert_eq!(output.status.code(), Some(code), "{line}: {out}{errors}");
    (out, errors)
}

#[track_caller]
fn done(cluster: &TestCluster, line: &str) -> String {
    expect(cluster, 0, line, Stdio::null()).0
}

#[track_caller]
fn refused(cluster: &TestCluster, line: &str) -> String {
    expect(cluster, 1, line, Stdio::null()).1
}

/// The command that a text advises.
fn advised(text: &str) -> &str {
    text.split('`').nth(1).unwrap().strip_prefix("headwater ").unwrap()
}

#[track_caller]
fn assert_says(text: &str, words: &str) {
    assert!(text.contains(words), "{text}");
}

fn write(cluster: &TestCluster, topic: &str, records: usize) {
    let mut lines = tempfile::tempfile().unwrap();
    lines.write_all("record\n".repeat(records).as_bytes()).unwrap();
    lines.rewind().unwrap();
    expect(cluster, 0, &format!("produce {topic}"), lines.into());
}

fn count(cluster: &TestCluster, topic: &str) -> usize {
    done(cluster, &format!("consume {topic} --from beginning -e")).lines().count()
}

fn folder(cluster: &mut TestCluster, node: usize) -> String {
    cluster.broker(node).log_dir().display().to_string()
}

fn refused_start(cluster: &mut TestCluster, node: usize) -> String {
    let start = AssertUnwindSafe(|| cluster.broker(node).restart());
    *catch_unwind(start).unwrap_err().downcast().unwrap()
}

fn start_without_node_3(cluster: &mut TestCluster) {
    // Nodes 1 and 2 can only start together. The lock keeps node 3 down meanwhile.
    let lock = fs::File::open(cluster.broker(3).log_dir().join(".lock")).unwrap();
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::LockExclusive).unwrap();
    catch_unwind(AssertUnwindSafe(|| cluster.start_stopped())).unwrap_err();
    // A child that another test has just forked could keep the lock after the file is closed.
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::Unlock).unwrap();
}

fn remove_metadata(cluster: &mut TestCluster, node: usize) {
    fs::remove_dir_all(cluster.broker(node).log_dir().join(METADATA)).unwrap();
}

/// A cluster whose node 3 is down, and has missed ten records of `early` and the topic `late`. Also gives the command that
/// recovers node 3.
fn cluster_ahead_of_node_3() -> (TestCluster, String) {
    let mut cluster = TestCluster::start(3);
    done(&cluster, "topic create early --assignment 3:1:2");
    write(&cluster, "early", 30);
    cluster.broker(3).kill();
    cluster.wait_until_active();
    write(&cluster, "early", 10);
    done(&cluster, "topic create late --assignment 1:2");
    write(&cluster, "late", 5);
    let recover = format!("quorum recover {} --execute", folder(&mut cluster, 3));
    (cluster, recover)
}

/// Reads all records, and those of `early` from node 3.
fn assert_nothing_is_lost(cluster: &mut TestCluster) {
    cluster.start_stopped();
    cluster.wait_until_in_sync();
    done(cluster, "partition reassign early --to 3 --execute");
    assert_eq!((count(cluster, "early"), count(cluster, "late")), (40, 5));
}

#[test]
fn a_quorum_is_not_recovered_while_another_controller_answers() {
    let (mut cluster, recover) = cluster_ahead_of_node_3();
    assert_says(&refused(&cluster, recover.trim_end_matches(" --execute")), "node 1 at 127.0.0.1:");
    cluster.broker(1).kill();
    let refusal = refused(&cluster, &recover);
    assert_says(&refusal, "other controllers run: node 2 at");
    assert_says(&refusal, "start this node as it is");
    assert_nothing_is_lost(&mut cluster);
}

#[test]
fn a_working_majority_refuses_a_recovered_node() {
    let (mut cluster, recover) = cluster_ahead_of_node_3();
    (1..=2).for_each(|node| cluster.broker(node).kill());
    done(&cluster, &recover);
    start_without_node_3(&mut cluster);
    let refusal = refused_start(&mut cluster, 3);
    assert_says(&refusal, "the former quorum has a working majority");
    assert_says(&refusal, &format!("{METADATA} out of the log directory of node 3, and start it"));
    remove_metadata(&mut cluster, 3);
    assert_nothing_is_lost(&mut cluster);
}

#[test]
fn a_node_with_newer_metadata_says_how_to_keep_it() {
    for is_majority_lost in [false, true] {
        let (mut cluster, recover) = cluster_ahead_of_node_3();
        (1..=2).for_each(|node| cluster.broker(node).kill());
        done(&cluster, &recover);
        cluster.broker(3).restart();
        let refusal = refused_start(&mut cluster, 1);
        assert_says(&refusal, "This node has newer metadata");
        assert_says(&refusal, &format!("{METADATA} out of the log directory of node 3 and"));
        cluster.broker(3).kill();
        remove_metadata(&mut cluster, 3);
        if is_majority_lost {
            assert_says(&refusal, "recover this node before that start");
            remove_metadata(&mut cluster, 2);
            let newer = folder(&mut cluster, 1);
            done(&cluster, &format!("quorum recover {newer} --execute"));
        }
        assert_nothing_is_lost(&mut cluster);
        let topic = &headwater(&cluster, &["topic", "describe", "early"]).unwrap()["topics"][0];
        let jumps = topic["partitions"][0]["leader_epoch"].as_i64().unwrap() / 1_000_000;
        assert_eq!(jumps, if is_majority_lost { 2 } else { 0 }, "node 3 has used the first jump");
    }
}

#[test]
fn a_node_with_older_metadata_joins_the_survivor() {
    let (mut cluster, _) = cluster_ahead_of_node_3();
    (1..=2).for_each(|node| cluster.broker(node).kill());
    remove_metadata(&mut cluster, 2);
    let survivor = folder(&mut cluster, 1);
    let next = done(&cluster, &format!("quorum recover {survivor} --execute"));
    assert_says(&next, "Start it, then the other nodes as they are");
    cluster.broker(1).restart();
    let refusal = refused_start(&mut cluster, 3);
    assert_says(&refusal, "Node 1 had all of this node's metadata");
    assert_says(&refusal, &format!("{METADATA} out of the log directory of this node"));
    remove_metadata(&mut cluster, 3);
    assert_nothing_is_lost(&mut cluster);
}

#[test]
fn a_topic_that_a_recovery_has_lost_is_adopted_into_the_cluster() {
    let (mut cluster, recover) = cluster_ahead_of_node_3();
    (1..=2).for_each(|node| cluster.broker(node).kill());
    done(&cluster, &recover);
    (1..=2).for_each(|node| remove_metadata(&mut cluster, node));
    cluster.start_stopped();
    cluster.wait_until_in_sync();
    cluster.broker(1).stop();
    let data = folder(&mut cluster, 1);
    let backup = tempfile::tempdir().unwrap();
    let copy = format!("{}/copy", backup.path().display());
    assert!(Command::new("cp").args(["-a", &data, &copy]).status().unwrap().success());
    cluster.start_stopped();
    cluster.wait_until_active();
    cluster.broker(1).stop();
    let of_copy = format!("log adopt {copy}/late-0 --data {copy} --execute");
    assert_says(&refused(&cluster, &of_copy), "this directory may be a copy");
    let adopt = format!("log adopt {data}/late-0 --data {data}");
    assert_says(&done(&cluster, &adopt), "--execute does it");
    assert!(!done(&cluster, "topic list").contains("late"));
    let adopted = done(&cluster, &format!("{adopt} --execute"));
    // A repetition must not change the id in the folder once more.
    refused(&cluster, &format!("{adopt} --execute"));
    cluster.start_stopped();
    cluster.broker(2).restart();
    cluster.wait_until_active();
    assert_eq!(count(&cluster, "late"), 5);
    assert!(cluster.broker(2).log_dir().join("late-0").exists(), "the other copy is kept");
    done(&cluster, &advised(&adopted).replace("TOPIC", "late").replace("COUNT", "3"));
    write(&cluster, "late", 1);
    cluster.broker(1).stop();
    assert_eq!(count(&cluster, "late"), 6);
}

#[test]
fn an_adoption_needs_an_active_controller_and_the_own_producer_ids() {
    let mut other = TestCluster::start(1);
    done(&other, "topic create foreign");
    write(&other, "foreign", 1);
    other.broker(1).stop();
    let mut cluster = TestCluster::start(1);
    cluster.add_broker();
    let source = folder(&mut other, 1);
    cluster.broker(2).stop();
    let adopt = format!("log adopt {source} --data {}", folder(&mut cluster, 2));
    assert_says(&expect(&cluster, 1, &adopt, Stdio::null()).0, "adopt it on a single node");
    done(&cluster, "topic create own --assignment 1");
    write(&cluster, "own", 1);
    cluster.broker(1).stop();
    let adopt = format!("log adopt {0} --data {0}", folder(&mut cluster, 1));
    for line in [&adopt, &format!("{adopt} --execute")] {
        let (plan, refusal) = expect(&cluster, 3, line, Stdio::null());
        assert_says(&refusal, "node 1 belongs to a cluster, and no active controller answers");
        assert_eq!(plan, "");
    }
}

#[test]
fn a_repair_gives_up_no_records_that_the_running_cluster_has() {
    let (mut cluster, _) = cluster_ahead_of_node_3();
    let data = folder(&mut cluster, 3);
    done(&cluster, &format!("log recover {data}"));
    fs::remove_dir_all(format!("{data}/early-0")).unwrap();
    for flag in ["", " --execute"] {
        assert_says(&refused(&cluster, &format!("log repair {data}{flag}")), "start this broker");
    }
    assert_says(&done(&cluster, &format!("log repair {data} --force")), "--execute does it");
    assert_nothing_is_lost(&mut cluster);
}

#[test]
fn a_voter_is_removed_only_if_a_majority_lives_without_it() {
    let mut cluster = TestCluster::start(3);
    let (_, warning) = expect(&cluster, 0, "quorum remove 3", Stdio::null());
    assert_says(&done(&cluster, advised(&warning)), "1,2,3");
    // A leader counts a voter as living for a moment after its end, so the test needs a new leader.
    (1..=3).for_each(|node| cluster.broker(node).kill());
    start_without_node_3(&mut cluster);
    cluster.wait_until_active();
    assert_says(&refused(&cluster, "quorum remove 2"), "no living majority");
}

#[test]
fn acls_users_and_quotas_outlast_a_recovery_and_reach_an_empty_node() {
    let authorizer =
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    // Each change needs both voters, so the survivor has it.
    let mut cluster = TestCluster::start_with(2, [authorizer, ("super.users", "User:ANONYMOUS")]);
    let password = tempfile::NamedTempFile::new().unwrap();
    fs::write(&password, "secret").unwrap();
    done(
        &cluster,
        &format!("user set alice --password-file {} --timeout 5m", password.path().display()),
    );
    done(&cluster, "acl add User:alice read topic orders --timeout 5m");
    done(&cluster, "quota set --user alice producer_byte_rate=1MiB --timeout 5m");

    // Node 2 gets them back only from the snapshot of node 1.
    for (survivor, emptied) in [(1, 2), (2, 1)] {
        (1..=2).for_each(|node| cluster.broker(node).kill());
        let recover = format!("quorum recover {} --execute", folder(&mut cluster, survivor));
        assert_says(&done(&cluster, &recover), "revoked permissions");
        remove_metadata(&mut cluster, emptied);
        cluster.start_stopped();
    }
    for noun in ["user", "acl", "quota"] {
        assert_says(&done(&cluster, &format!("{noun} list --timeout 5m")), "alice");
    }
}
