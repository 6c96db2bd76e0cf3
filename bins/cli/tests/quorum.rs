//! `headwater quorum` against a cluster in this process.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use headwater_broker::testing::TestCluster;
use serde_json::{Value, json};
use std::process::Command;

/// The command's JSON, or its error.
fn headwater(cluster: &TestCluster, words: &[&str]) -> Result<Value, String> {
    let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(words)
        .args(["-o", "json", "-b", &cluster.bootstrap()])
        .env_remove("HEADWATER_PROFILE")
        .output()
        .unwrap();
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

    let folder = cluster.broker(1).folder().to_str().unwrap().to_owned();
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
    std::fs::remove_dir_all(cluster.broker(2).folder().join("__cluster_metadata-0")).unwrap();
    cluster.start_stopped();
    let members = &headwater(&cluster, &["quorum", "describe"]).unwrap()["members"];
    assert_eq!([&members[0]["role"], &members[1]["role"]], ["leader", "observer"]);
    let topic = &headwater(&cluster, &["topic", "describe", "kept"]).unwrap()["topics"][0];
    assert!(topic["partitions"][0]["leader_epoch"].as_i64() >= Some(1_000_000), "{topic}");
}
