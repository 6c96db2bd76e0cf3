//! `headwater drill` beside a running original, with the real broker's program.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::desk::Desk;
use crate::dev_cluster::free_port;
use headwater_broker::testing::{TestBroker, TestCluster};
use headwater_harness::child::{Process, TimeLimited};
use headwater_harness::wait::block_until;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const TIERED: &str = "--config remote.storage.enable=true --config local.retention.bytes=0";

/// Makes the store, and the original's file. Its directory and its listener must not reach the drill.
fn settings(desk: &Desk) -> Vec<(&'static str, String)> {
    fs::create_dir(desk.path("store")).unwrap();
    let settings = vec![
        ("remote.log.storage.system.enable", "true".to_owned()),
        ("remote.log.storage.url", format!("file://{}", desk.path("store").display())),
        ("remote.log.manager.task.interval.ms", "200".to_owned()),
        ("offsets.topic.num.partitions", "1".to_owned()),
    ];
    let lines: String = settings.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
    desk.save("original.properties", lines + "log.dirs=/dev/null/data\nlisteners=PLAINTEXT://:1\n");
    settings
}

fn until(desk: &Desk, line: &str, holds: impl Fn(&str) -> bool) {
    block_until(|| {
        let (_, text, errors) = desk.run(line, "");
        if holds(&text) {
            return Ok(());
        }
        Err(format!("{line}: {text}{errors}"))
    });
}

/// Writes the record with this offset, and waits until only the store has it.
fn upload(desk: &Desk, topic: &str, offset: usize) {
    desk.ok(&format!("produce {topic}"), &format!("{offset}\n"));
    let moved = format!("\"local_start\": {}", offset + 1);
    until(desk, &format!("tier status {topic} -o json"), |text| text.contains(&moved));
}

fn records(desk: &Desk, topic: &str) -> String {
    desk.ok(&format!("consume {topic} --until-end"), "").replace('\n', " ")
}

/// All files below a directory, with their bytes.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        match path.is_dir() {
            true => found.extend(files(&path)),
            false => found.extend(fs::read(&path).map(|bytes| (path, bytes))),
        }
    }
    found
}

/// Each topic's name, offsets and status.
fn topics(report: &Value) -> Value {
    let row = |it: &Value| json!([it["name"], it["offsets"], it["status"]]);
    report["topics"].as_array().unwrap().iter().map(row).collect()
}

struct Drill {
    process: Process,
    report: Value,
    desk: Desk,
}

impl Drill {
    fn start(desk: &Desk, options: &str) -> Self {
        let line = format!(
            "drill run --brokers-only -o json --timeout 3m --port {} {options}",
            free_port()
        );
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        command.args(line.split(' ')).current_dir(desk.path("")).stdout(Stdio::piped());
        // The original's machine may have such variables.
        command
            .env("HEADWATER_LOG_DIRS", "/dev/null/data")
            .env("HEADWATER_PROFILES", "/nonexistent");
        let mut process = command.start();
        let reports = serde_json::Deserializer::from_reader(process.stdout.take().unwrap());
        let report: Value = reports.into_iter().next().unwrap().unwrap();
        let desk = Desk::at(report["bootstrap_servers"].as_str().unwrap());
        Self { process, report, desk }
    }

    /// Returns the exit code.
    fn stop(mut self) -> i32 {
        self.process.signal(Signal::INT);
        self.process.wait().code().unwrap()
    }
}

impl Drop for Drill {
    /// A failed test must leave no broker behind.
    fn drop(&mut self) {
        if self.process.is_running() {
            self.process.signal(Signal::INT);
            self.process.wait();
        }
    }
}

fn back_up(broker: &TestBroker, to: &Path) {
    fs::create_dir_all(to.parent().unwrap()).unwrap();
    assert!(Command::new("cp").arg("-a").arg(broker.log_dir()).arg(to).start().wait().success());
}

#[test]
fn a_drill_from_a_backup_of_three_nodes_leaves_the_running_original_alone() {
    let home = Desk::new();
    let settings = settings(&home);
    let mut cluster = TestCluster::start_with(3, settings.iter().map(|(name, it)| (*name, &**it)));
    let original = Desk::at(cluster.bootstrap());
    original.ok("topic create orders --assignment 1:2:3", "");
    original.ok("produce orders", "a\nb\n");
    original.ok("consume orders --group readers --count 1", "");
    original.ok(&format!("topic create clicks --assignment 2:3:1 {TIERED}"), "");
    upload(&original, "clicks", 0);
    let running = format!(
        "drill run --port {} --backup {}",
        free_port(),
        cluster.broker(1).log_dir().display()
    );
    home.says(&running, "", 1, "in use by a broker");
    // A killed broker stays unfenced in the metadata, with its address.
    for node in 1..=3 {
        cluster.broker(node).kill();
        back_up(cluster.broker(node), &home.path(&format!("backup/{node}")));
    }
    let backup = files(&home.path("backup"));
    cluster.start_stopped();
    original.ok("produce orders", "c\n");
    upload(&original, "clicks", 1);
    original.ok(&format!("topic create later --assignment 3:1:2 {TIERED}"), "");
    upload(&original, "later", 0);
    original.says("drill restore", "", 1, "is not a drill");
    home.says(
        &format!("drill run --port {} --backup backup/2", free_port()),
        "",
        1,
        "lacks the nodes 1,3",
    );

    let drill = Drill::start(&home, "--backup backup --config original.properties");
    let (report, copy) = (&drill.report, &drill.desk);
    assert_eq!(report["problems"], json!([]), "{report}");
    let expected =
        json!([["clicks", 2, "restored"], ["later", 1, "restored"], ["orders", 2, "restored"]]);
    assert_eq!(topics(report), expected);
    assert_eq!((&report["brokers"], &report["groups"]), (&json!([1, 2, 3]), &json!(["readers"])));
    assert_eq!(report["verified_segments"], 3);
    assert!(copy.ok("cluster describe", "").contains("drill       yes"));
    assert_eq!(original.json("cluster describe")["is_drill"], false);

    // Both continue at the same offset, each with its own record.
    upload(&original, "clicks", 2);
    let segments = |files: BTreeMap<PathBuf, Vec<u8>>| {
        Vec::from_iter(
            files.into_iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "log")),
        )
    };
    let stored = segments(files(&home.path("store/topics")));
    copy.ok("produce clicks", "drill\n");
    until(copy, "tier status clicks -o json", |text| text.contains("\"local_start\": 3"));
    assert_eq!(records(copy, "clicks"), "0 1 drill ");
    copy.ok("topic delete clicks later orders", "");
    until(copy, "tier restore", |text| text.contains("nothing to restore"));
    assert_eq!(drill.stop(), 0);

    assert!(
        segments(files(&home.path("store/topics"))) == stored
            && files(&home.path("backup")) == backup
    );
    upload(&original, "clicks", 3);
    let all = ["orders", "clicks", "later"].map(|topic| records(&original, topic));
    assert_eq!(all, ["a b c ", "0 1 2 3 ", "0 "]);
    assert!(original.ok("tier verify", "").contains("5 sound segments"));
}

#[test]
fn a_drill_from_the_store_changes_no_byte_of_it_and_reports_a_missing_segment() {
    let home = Desk::new();
    let settings = settings(&home);
    let mut broker = TestBroker::start_with(settings.iter().map(|(name, it)| (*name, &**it)));
    let original = Desk::at(broker.bootstrap());
    original.ok("topic create plain", "");
    original.ok("topic create _schemas --config cleanup.policy=compact --partitions 1", "");
    let schema =
        r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}|{"id":1,"schema":"\"int\""}"#;
    original.ok("produce _schemas --key-separator |", &format!("{schema}\n"));
    original.ok(&format!("topic create clicks --partitions 1 {TIERED}"), "");
    (0..2).for_each(|offset| upload(&original, "clicks", offset));
    let store = home.path("store");
    until(&original, "tier status", |_| {
        let indexes = files(&store).into_iter().filter(|(path, _)| path.ends_with("index.json"));
        let mut indexes =
            indexes.map(|(_, bytes)| serde_json::from_slice::<Value>(&bytes).unwrap());
        indexes.any(|it| {
            ["schemas", "topics"].iter().all(|name| it["backup"][name]["pages"][0].is_object())
        })
    });

    let drill = Drill::start(&home, "--config original.properties");
    assert_eq!(drill.report["problems"], json!([]), "{}", drill.report);
    assert_eq!(topics(&drill.report), json!([["clicks", 2, "restored"], ["plain", 0, "empty"]]));
    assert_eq!(drill.report["schema_versions"], 1);
    upload(&original, "clicks", 2);
    // Only the drill could change the store now.
    broker.stop();
    let before = files(&store);
    assert_eq!(records(&drill.desk, "clicks"), "0 1 ");
    upload(&drill.desk, "clicks", 2);
    assert_eq!(drill.desk.json("drill restore")["problems"], json!([]));
    drill.desk.ok("topic delete clicks", "");
    until(&drill.desk, "tier restore", |text| text.contains("nothing to restore"));
    assert_eq!(drill.stop(), 0);
    assert!(files(&store) == before);

    let is_first = |path: &&PathBuf| path.extension().is_some_and(|it| it == "log");
    let first = before.keys().find(is_first).unwrap();
    fs::remove_file(first).unwrap();
    let before = files(&store);
    let line = format!(
        "drill run --brokers-only --exit --config original.properties --port {}",
        free_port()
    );
    let (code, text, errors) = home.run(&line, "");
    let name = first.file_name().unwrap().to_str().unwrap();
    assert!(code == 1 && text.contains(name) && text.contains("has failed"), "{text}{errors}");
    assert!(files(&store) == before);
}

#[test]
fn a_drill_of_a_secured_standby_has_its_users_and_leaves_the_source_alone() {
    let (home, source) = (Desk::new(), TestBroker::start());
    let mut standby = TestBroker::start();
    let (at_source, original) = (Desk::at(source.bootstrap()), Desk::at(standby.bootstrap()));
    at_source.ok("produce t", "a\n");
    original.ok(&format!("mirror create m --source {}", source.bootstrap()), "");
    original.ok("user set alice --password-file -", "secret\n");
    until(&original, "consume t --until-end", |text| text == "a\n");
    standby.stop();
    back_up(&standby, &home.path("backup"));
    at_source.ok("produce t", "b\n");

    let drill = Drill::start(&home, "--backup backup");
    let report = &drill.report;
    assert_eq!(
        (&report["mirrors"], &report["users"]),
        (&json!(["m"]), &json!(["alice"])),
        "{report}"
    );
    assert_ne!(drill.desk.run("topic list", "").0, 0, "the drill needs a login");
    let login = format!("--command-config {}", report["command_config"].as_str().unwrap());
    until(&drill.desk, &format!("mirror describe m {login}"), |text| text.contains("is a drill"));
    assert_eq!(drill.desk.ok(&format!("consume t --until-end {login}"), ""), "a\n");
    drill.desk.ok(&format!("mirror resume m {login}"), "");
    until(&drill.desk, &format!("consume t --until-end {login}"), |text| text == "a\nb\n");
    assert_eq!(drill.stop(), 0);
}

#[test]
fn a_prepared_directory_has_the_drills_id_and_is_never_replaced() {
    let (desk, mut broker) = (Desk::new(), TestBroker::start());
    broker.stop();
    let backup = broker.log_dir().display();
    let prepare =
        |name: &str, into: &str| format!("drill prepare {name} --backup {backup} --into {into}");
    let ids = [("a", "1"), ("a", "2"), ("b", "3")]
        .map(|(name, into)| desk.json(&prepare(name, into))["cluster_id"].clone());
    assert!(ids[0] == ids[1] && ids[0] != ids[2], "{ids:?}");
    desk.says(&prepare("a", "1"), "", 1, "is not empty");
    desk.says(&prepare("a", &format!("{backup}/drill")), "", 1, "overlaps");
    desk.says("drill prepare a --node-id 1 --into 1", "", 1, "is not empty");
    assert!(
        desk.ok("drill prepare a --node-id 4 --into 4", "")
            .contains("Node 4 belongs to the drill drill-")
    );
    desk.says(
        &format!("drill run --port {} --backup {backup} --folder .", free_port()),
        "",
        1,
        "holds no drill",
    );
}

#[test]
fn backups_of_earlier_releases_pass_a_drill() {
    let first = json!([["accounts", 20, "restored"], ["orders", 81, "restored"]]);
    for (format, backup, expected) in
        [(1, "killed", first), (4, "tier", json!([["clicks", 5, "restored"]]))]
    {
        let desk = Desk::new();
        let archive =
            format!("{}/tests/old-data/format-{format}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let mut tar = Command::new("tar");
        assert!(tar.args(["xzf", &archive]).current_dir(desk.path("")).start().wait().success());
        let mut options = format!("--backup {backup}");
        if backup == "tier" {
            let url =
                format!("remote.log.storage.url=file://{}", desk.path("tier-bucket").display());
            options += &format!(" --set remote.log.storage.system.enable=true --set {url}");
        }
        let drill = Drill::start(&desk, &options);
        assert_eq!(topics(&drill.report), expected, "{}", drill.report);
        assert_eq!(drill.stop(), 0);
    }
}
