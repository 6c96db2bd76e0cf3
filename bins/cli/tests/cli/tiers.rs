//! `headwater tier` against brokers in this process, with a directory as their store.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::process::run_with_input;
use headwater_broker::testing::TestBroker;
use headwater_harness::wait::block_until;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

fn start(store: &Path) -> TestBroker {
    let url = format!("file://{}", store.display());
    TestBroker::start_with([
        ("remote.log.storage.system.enable", "true"),
        ("remote.log.storage.url", url.as_str()),
        ("remote.log.manager.task.interval.ms", "50"),
    ])
}

/// The exit code and all output.
fn run(broker: &TestBroker, line: &str, input: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
    command.env_clear().env("HEADWATER_PROFILES", "/nonexistent");
    command.args(line.split(' ')).args(["-b", broker.bootstrap()]);
    let (code, out, errors) = run_with_input(&mut command, input);
    (code, if code == 0 { out } else { out + &errors })
}

#[track_caller]
fn expect(broker: &TestBroker, line: &str, code: i32, part: &str) {
    let (found, text) = run(broker, line, "");
    assert!(found == code && text.contains(part), "{line}: exit code {found}: {text}");
}

fn until(broker: &TestBroker, line: &str, holds: impl Fn(&str) -> bool) -> String {
    block_until(|| {
        let (_, text) = run(broker, line, "");
        if holds(&text) {
            return Ok(text);
        }
        Err(format!("{line}: {text}"))
    })
}

/// Topic `t` gets the records 0, 1 and 2, each in a remote segment. Gives the key of its folder.
fn fill(broker: &TestBroker) -> String {
    fill_with(broker, "")
}

fn fill_with(broker: &TestBroker, options: &str) -> String {
    let configs = "--config remote.storage.enable=true --config local.retention.bytes=0";
    expect(broker, &format!("topic create t --partitions 1 {configs}{options}"), 0, "");
    let mut status = String::new();
    for offset in 0..3 {
        assert_eq!(run(broker, "produce t", &format!("{offset}\n")).0, 0);
        let moved = format!("\"local_start\": {}", offset + 1);
        status = until(broker, "tier status t -o json", |text| text.contains(&moved));
    }
    let status: Value = serde_json::from_str(&status).unwrap();
    let partition = &status["partitions"][0];
    assert_eq!(
        ["start", "remote_end", "remote_segments"].map(|it| partition[it].clone()),
        [0, 3, 3]
    );
    format!("topics/t/{}/0", partition["tier_id"].as_str().unwrap())
}

#[test]
fn verify_names_each_bad_object_and_health_a_lost_store() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    std::fs::create_dir(&store).unwrap();
    let broker = start(&store);
    let objects = store.join(fill(&broker));
    expect(&broker, "tier status", 0, "REMOTE-END");
    expect(&broker, "tier status absent", 1, "no tiered topic absent");
    expect(&broker, "tier resume", 0, "No broker has found");
    expect(&broker, "tier resume --execute", 0, "current owner");
    expect(&broker, "tier restore-cut t -p 0 --into saved", 1, "t-0 has no cut segments");
    expect(&broker, "tier verify", 0, "1 partition: 3 sound segments");

    let names = std::fs::read_dir(&objects).unwrap().map(|it| it.unwrap().file_name());
    let mut logs: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
    logs.retain(|name| name.ends_with(".log"));
    logs.sort();
    std::fs::remove_file(objects.join(&logs[0])).unwrap();
    let mut bytes = std::fs::read(objects.join(&logs[2])).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(objects.join(&logs[2]), bytes).unwrap();
    for part in [logs[0].as_str(), logs[2].as_str(), "1 sound segment", "2 problems"] {
        expect(&broker, "tier verify t", 1, part);
    }
    std::fs::remove_file(objects.join("manifest.json")).unwrap();
    expect(&broker, "tier verify", 1, "manifest.json");

    std::fs::rename(&store, folder.path().join("unmounted")).unwrap();
    assert_eq!(run(&broker, "produce t", "3\n").0, 0);
    until(&broker, "cluster health", |text| text.contains("cannot use the store"));
    expect(&broker, "tier status", 0, "failing");
    expect(&broker, "tier verify", 1, "tiered storage: ");
}

#[test]
fn a_new_cluster_takes_a_store_over_only_on_request() {
    let store = tempfile::tempdir().unwrap();
    let mut old = start(store.path());
    fill(&old);
    old.stop();
    let owner = || std::fs::read(store.path().join("cluster.json")).unwrap();
    let (new, first_owner) = (start(store.path()), owner());

    expect(&new, "tier restore", 0, "add --take-over");
    expect(&new, "tier restore --execute", 1, "--take-over");
    expect(&new, "tier restore absent --take-over --execute", 1, "no topic absent");
    expect(&new, "tier restore --take-over", 0, "loses all of it");
    expect(&new, "tier restore --take-over --force", 0, "take no more writes");
    expect(
        &new,
        "tier restore --take-over --force --replication-factor 2 --execute",
        1,
        "from 1 to 1",
    );
    expect(&new, "topic create t", 0, "");
    expect(&new, "tier restore t --take-over --execute", 1, "another topic");
    expect(&new, "tier restore --take-over --execute", 1, "cannot use the store");
    assert_eq!(owner(), first_owner);

    expect(&new, "topic delete t", 0, "");
    expect(&new, "tier restore --take-over --execute", 0, "done");
    expect(&new, "tier restore t --execute", 0, "nothing to restore");
    assert_eq!(run(&new, "produce t", "3\n").0, 0);
    assert_eq!(run(&new, "consume t --until-end", ""), (0, "0\n1\n2\n3\n".to_owned()));
    expect(&new, "tier verify", 0, "0 problems");
}

#[test]
fn a_repeated_restore_keeps_the_end_from_which_an_iceberg_table_continues() {
    let store = tempfile::tempdir().unwrap();
    let mut old = start(store.path());
    fill_with(&old, " --config headwater.iceberg.mode=key_value");
    old.stop();
    // This topic fails, so the operator repeats the command.
    let damaged = store.path().join("topics/damaged/AQEBAQEBAQEBAQEBAQEBAQ/0");
    std::fs::create_dir_all(&damaged).unwrap();
    std::fs::write(damaged.join("left.log"), "records").unwrap();

    let new = start(store.path());
    let restored_end = || {
        expect(&new, "tier restore --take-over --force --execute", 1, "manifest.json is missing");
        let (_, text) = run(&new, "group describe connect-iceberg-#take-over -o json", "");
        let described: Value = serde_json::from_str(&text).unwrap();
        described["groups"][0]["partitions"][0]["committed"].clone()
    };
    assert_eq!(restored_end(), 3);
    assert_eq!(run(&new, "produce t", "3\n4\n").0, 0);
    expect(&new, "topic delete-records t -p 0 --to-offset 5 --execute", 0, "");
    assert_eq!(restored_end(), 3);
}

#[test]
fn a_missing_manifest_holds_up_no_other_topic() {
    let store = tempfile::tempdir().unwrap();
    let mut old = start(store.path());
    fill(&old);
    old.stop();
    let damaged = store.path().join("topics/damaged/AQEBAQEBAQEBAQEBAQEBAQ/0");
    std::fs::create_dir_all(&damaged).unwrap();
    std::fs::write(damaged.join("left.log"), "records").unwrap();

    let new = start(store.path());
    expect(&new, "tier restore --take-over --force --execute", 1, "manifest.json is missing");
    assert_eq!(run(&new, "consume t --until-end", ""), (0, "0\n1\n2\n".to_owned()));
    expect(&new, "tier restore damaged --execute", 1, "manifest.json is missing");
}

#[test]
fn a_restore_names_the_records_that_the_store_lacks() {
    let store = tempfile::tempdir().unwrap();
    let mut old = start(store.path());
    expect(&old, "topic create young --partitions 1 --config remote.storage.enable=true", 0, "");
    assert_eq!(run(&old, "produce young", "only local\n").0, 0);
    until(&old, "tier status young -o json", |text| text.contains("\"remote_end\": 0"));
    let objects = store.path().join(fill(&old));
    old.stop();
    for path in std::fs::read_dir(objects).unwrap().map(|entry| entry.unwrap().path()) {
        if path.to_string_lossy().contains("00000000000000000001-") {
            std::fs::remove_file(path).unwrap();
        }
    }

    let new = start(store.path());
    let (code, text) = run(&new, "tier restore --take-over --force --execute", "");
    for part in [
        "restored, but lacks records",
        "t-0: the store lacks 1 of 3 segments, between the offsets 1 and 1",
        "no records of the partitions [0] of young",
        "has lost the store",
    ] {
        assert!(code == 1 && text.contains(part), "{code}: {text}");
    }
    expect(&new, "tier restore --execute", 1, "lacks records");
    expect(&new, "tier restore --partial --execute", 0, "lacks records");
}

#[test]
fn a_broker_without_a_store_says_so() {
    let broker = TestBroker::start();
    expect(&broker, "tier status", 0, "off");
    expect(&broker, "tier restore", 1, "remote.log.storage.url");
}
