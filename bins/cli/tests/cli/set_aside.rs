//! `headwater set-aside`, and `cluster health` on a standby, against brokers in this process.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::process::run_with_input;
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_harness::wait::block_until;
use headwater_log::{DiskOptions, Log, LogIdentity, OpenKind, RealDisk};
use headwater_protocol::records::{
    BatchBuilder, BatchOptions, EndTransactionMarker, NewRecord, ProducerStamp,
};
use headwater_types::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Uuid};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

const SEGMENT: &str = "00000000000000000000.log";
const QUICK: &str = "--config mirror.sync.interval.ms=100 --config mirror.cutover.quiet.ms=200";

/// The options that tell the command line where to look.
struct Cli(String);

impl Cli {
    fn of(broker: &TestBroker) -> Self {
        Self(format!("-b {}", broker.bootstrap()))
    }

    fn run(&self, line: &str, input: &str) -> (i32, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        command.env_clear().env("HEADWATER_PROFILES", "/nonexistent");
        run_with_input(command.args(line.split(' ')).args(self.0.split_whitespace()), input)
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let (code, out, errors) = self.run(line, "");
        assert_eq!(code, 0, "{line}: {out}{errors}");
        out
    }

    fn produce(&self, topic: &str, lines: &str) {
        assert_eq!(self.run(&format!("produce {topic}"), lines).0, 0);
    }

    #[track_caller]
    fn until(&self, line: &str, holds: impl Fn(i32, &str) -> bool) -> String {
        block_until(|| {
            let (code, out, errors) = self.run(line, "");
            if holds(code, &out) {
                return Ok(out);
            }
            Err(format!("{line}: {out}{errors}"))
        })
    }

    fn items(&self) -> Vec<Value> {
        let report: Value = serde_json::from_str(&self.ok("set-aside list -o json")).unwrap();
        report["items"].as_array().unwrap().clone()
    }

    fn read(&self, item: &Value, options: &str) -> (i32, String, String) {
        self.run(&format!("set-aside read {} {options}", item["id"].as_str().unwrap()), "")
    }

    #[track_caller]
    fn records(&self, item: &Value, options: &str) -> String {
        let (code, out, errors) = self.read(item, &format!("-f %o=%s,{options}"));
        assert_eq!(code, 0, "{out}{errors}");
        out
    }

    /// Waits until health has just these findings, and gives the first one's fix.
    #[track_caller]
    fn health(&self, code: i32, kinds: &[&str]) -> String {
        let report = |out: &str| serde_json::from_str::<Value>(out).unwrap_or_default();
        let out = self.until("cluster health -o json", |found, out| {
            let findings = report(out)["findings"].as_array().cloned().unwrap_or_default();
            found == code && findings.iter().map(|one| &one["kind"]).eq(kinds)
        });
        report(&out)["findings"][0]["remedy"].as_str().unwrap_or_default().to_owned()
    }

    /// Runs the first command that a fix quotes.
    #[track_caller]
    fn follow(&self, remedy: &str, options: &str) {
        self.ok(&format!(
            "{}{options}",
            remedy.split('`').nth(1).unwrap().replace("headwater ", "")
        ));
    }
}

fn batch(offset: i64, value: &[u8], producer: Option<i64>) -> Vec<u8> {
    let stamp =
        |id| ProducerStamp { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence: 0 };
    let mut builder = BatchBuilder::new(BatchOptions {
        base_offset: Offset(offset),
        leader_epoch: LeaderEpoch(0),
        producer: producer.map(stamp),
        transactional: producer.is_some(),
        ..Default::default()
    });
    builder.push(NewRecord { timestamp: 1, value: Some(value), ..Default::default() }).unwrap();
    builder.finish().unwrap().bytes().to_vec()
}

fn marker(offset: i64, producer: i64, commit: bool) -> Vec<u8> {
    let marker = EndTransactionMarker { commit, coordinator_epoch: 0 };
    let batch = marker.to_batch(ProducerId(producer), ProducerEpoch(0), 1).unwrap();
    batch.with_place(Offset(offset), LeaderEpoch(0)).to_bytes().to_vec()
}

fn write(dir: &Path, file: &str, bytes: &[u8]) {
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join(file), bytes).unwrap();
}

/// Lets a log of the topic `t` with the records a, b and c keep the last two.
fn keep_tail(log_dir: &Path, topic_id: Uuid, now_ms: i64) {
    let dir = log_dir.join("scratch");
    write(
        &dir,
        SEGMENT,
        &[batch(0, b"a", None), batch(1, b"b", None), batch(2, b"c", None)].concat(),
    );
    let disk = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
    let identity = LogIdentity { topic: "t".into(), topic_id, partition: PartitionIndex(0) };
    let log = Log::open(disk, &dir, identity, Arc::default(), 0, OpenKind::UNKNOWN).unwrap();
    log.keep_aside(Offset(1), now_ms).unwrap();
    fs::remove_dir_all(dir).unwrap();
}

fn summary(item: &Value) -> Value {
    let range = &item["ranges"][0];
    json!([item["topic"], item["reason"], range["first_offset"], range["end_offset"]])
}

/// A time in the year 2100, so that no broker removes the copy.
const LATER_MS: i64 = 4_102_444_800_000;

#[test]
fn each_kind_in_a_log_directory_is_listed_and_read_with_and_without_a_broker() {
    let mut broker = TestBroker::start();
    let (cli, data) = (Cli::of(&broker), broker.log_dir().to_owned());
    cli.ok("topic create live -p 1");
    cli.produce("live", "x\n");
    assert_eq!(cli.ok("set-aside list"), "No records were set aside.\n");

    keep_tail(&data, Uuid([7; 16]), LATER_MS);
    // Two segments, and more than one page.
    let (stray, large) = (data.join(format!("big-3.{:032x}-stray", 1)), vec![b'v'; 700_000]);
    let first: Vec<u8> = (0..3).flat_map(|offset| batch(offset, &large, None)).collect();
    write(&stray, SEGMENT, &first);
    write(&stray, "00000000000000000003.log", &batch(3, b"last", None));
    let transactions = [
        batch(0, b"aborted", Some(1)),
        batch(1, b"committed", Some(2)),
        marker(2, 1, false),
        marker(3, 2, true),
        batch(4, b"open", Some(2)),
        batch(5, b"plain", None),
    ];
    write(&data.join("unknown-0"), SEGMENT, &transactions.concat());
    let mut bad = batch(1, b"b", None);
    *bad.last_mut().unwrap() ^= 1;
    let damaged = [batch(0, b"a", None), bad.clone(), vec![9; 30], batch(2, b"c", None)].concat();
    write(&data.join(format!("hurt-0.{:032x}-damaged", 1)), SEGMENT, &damaged);
    write(&data.join("live-0"), &format!("{SEGMENT}.damaged-75"), &bad);
    write(&data.join("__cluster_metadata-0"), &format!("{SEGMENT}.damaged-1"), b"secret");

    let items = cli.items();
    let expected = json!([
        ["big", "stray", 0, 4],
        ["hurt", "damaged", 0, 3],
        ["live", "repaired", null, null],
        ["t", "truncated", 1, 3],
        ["unknown", "stray", 0, 6]
    ]);
    assert_eq!(Value::from_iter(items.iter().map(summary)), expected);
    assert_eq!(items[3]["expires_ms"], LATER_MS + 7 * 24 * 3_600_000);
    assert_eq!(cli.ok("set-aside list --topic t").lines().count(), 2);
    let all = cli.records(&items[4], " --isolation-level read_uncommitted");
    assert_eq!(all, "0=aborted,1=committed,4=open,5=plain,");
    assert_eq!(cli.records(&items[4], ""), "1=committed,5=plain,");
    assert_eq!(cli.records(&items[4], " --read-committed"), "1=committed,5=plain,");
    let check = |cli: &Cli| {
        assert_eq!(
            cli.read(&items[0], "-f %p:%o:%S,").1,
            "3:0:700000,3:1:700000,3:2:700000,3:3:4,"
        );
        let (code, out, errors) = cli.read(&items[1], "-f %s");
        assert_eq!((code, &*out), (1, "ac"));
        assert!(errors.contains(&format!("{} damaged bytes", bad.len() + 30)), "{errors}");
        assert_eq!(cli.read(&items[2], "--raw").1, String::from_utf8_lossy(&bad));
        assert_eq!(cli.records(&items[3], ""), "1=b,2=c,");
        assert_eq!(cli.records(&items[3], " -n 1"), "1=b,");
        for id in ["live-0", "../live-0", stray.to_str().unwrap()] {
            let (code, out, errors) = cli.read(&json!({ "id": id }), "--raw");
            assert!(code == 1 && out.is_empty() && errors.contains("found no records"), "{errors}");
        }
    };
    check(&cli);

    fs::remove_dir_all(data.join("unknown-0")).unwrap();
    let offline = Cli(format!("--data {} -b 127.0.0.1:1", data.display()));
    assert_eq!(offline.items(), items[..4]);
    check(&offline);
    assert_eq!(fs::read(stray.join(SEGMENT)).unwrap(), first);
    // A test broker checks its files when it stops.
    for item in &items[..4] {
        let place = Path::new(item["place"].as_str().unwrap());
        match item["reason"] == "repaired" {
            true => fs::remove_file(place.join(format!("{SEGMENT}.damaged-75"))).unwrap(),
            false => fs::remove_dir_all(place).unwrap(),
        }
    }
    fs::remove_file(data.join(format!("__cluster_metadata-0/{SEGMENT}.damaged-1"))).unwrap();
    broker.stop();
}

#[test]
fn a_reader_of_a_topic_gets_its_records_but_not_those_of_an_earlier_topic() {
    let security = TestSecurity::new().user("admin", "secret").user("ada", "secret");
    let broker = TestBroker::start_with(security.settings().chain([
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:broker;User:admin"),
    ]));
    let files = tempfile::tempdir().unwrap();
    let [admin, ada] = ["admin", "ada"].map(|user| {
        let lines =
            security.client_properties(user).into_iter().map(|it| format!("{}={}\n", it.0, it.1));
        write(files.path(), user, lines.collect::<String>().as_bytes());
        Cli(format!(
            "-b {} --command-config {}",
            broker.bootstrap(),
            files.path().join(user).display()
        ))
    });
    admin.ok("topic create t -p 1");
    admin.produce("t", "x\n");
    let identity = fs::read_to_string(broker.log_dir().join("t-0/partition.metadata")).unwrap();
    let topic_id = identity.split_whitespace().last().unwrap().parse().unwrap();
    keep_tail(broker.log_dir(), topic_id, LATER_MS);
    keep_tail(broker.log_dir(), Uuid([7; 16]), LATER_MS + 1);
    let mut items = admin.items();
    items.sort_by_key(|item| item["expires_ms"].as_i64());

    let (code, out, errors) = ada.run("set-aside list", "");
    assert!(code == 0 && !out.contains("truncated") && errors.contains("ALTER"), "{out}{errors}");
    assert_eq!(ada.read(&items[0], "--raw").0, 1);
    admin.ok("acl add User:ada read topic t");
    ada.until("set-aside list", |_, out| out.contains("truncated"));
    assert_eq!(ada.items(), items[..1]);
    assert_eq!(ada.records(&items[0], ""), "1=b,2=c,");
    assert_eq!(ada.read(&items[1], "--raw").0, 1);
    assert_eq!(admin.records(&items[1], ""), "1=b,2=c,");
}

#[test]
fn the_records_of_a_cluster_that_had_taken_the_store_are_read_from_there() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let start = || {
        TestBroker::start_with([
            ("remote.log.storage.system.enable", "true"),
            ("remote.log.storage.url", url.as_str()),
            ("remote.log.manager.task.interval.ms", "50"),
        ])
    };
    let upload = |cli: &Cli, value: &str, end: i64| {
        cli.produce("t", value);
        cli.until("tier status t -o json", |_, out| {
            out.contains(&format!("\"remote_end\": {end}"))
        });
    };
    let mut owner = start();
    let configs = "--config remote.storage.enable=true --config local.retention.bytes=0";
    Cli::of(&owner).ok(&format!("topic create t -p 1 {configs}"));
    upload(&Cli::of(&owner), "own\n", 1);
    owner.stop();
    let mut taker = start();
    Cli::of(&taker).ok("tier restore --take-over --force --execute");
    upload(&Cli::of(&taker), "b\n", 2);
    upload(&Cli::of(&taker), "c\n", 3);
    taker.stop();

    owner.restart();
    let cli = Cli::of(&owner);
    // The restore has given the topic an unlimited retention.
    cli.ok("tier resume --take-over --force --accept-losses --execute");
    cli.until("set-aside list", |code, out| code == 0 && out.contains("store:topics/t/"));
    let [item] = &cli.items()[..] else { panic!("{:?}", cli.items()) };
    assert_eq!(summary(item), json!(["t", "truncated", 1, 3]));
    assert_eq!(cli.records(item, ""), "1=b,2=c,");
}

#[test]
fn health_follows_a_mirror_through_a_failback_whose_saved_records_are_read() {
    let (mut primary, standby) = (TestBroker::start(), TestBroker::start());
    let (old, new) = (Cli::of(&primary), Cli::of(&standby));
    old.ok("topic create t taken -p 1");
    old.produce("t", "copied\n");
    new.ok("topic create taken -p 1");
    new.produce("taken", "local\n");
    new.ok(&format!("mirror create old --source {} {QUICK}", primary.bootstrap()));
    new.health(1, &["mirror_conflict"]);
    for line in ["cluster health --brokers-only", "cluster health --before-stop 1"] {
        new.ok(line);
    }
    new.ok("topic delete taken");
    new.until("consume t -e", |_, out| out == "copied\n");
    new.health(0, &[]);

    new.ok("mirror pause old");
    new.follow(&new.health(1, &["mirror_paused"]), "");
    new.health(0, &[]);
    primary.stop();
    new.health(1, &["mirror_source"]);
    assert_eq!(new.run("mirror stop old --wait 200ms --execute", "").0, 1);
    new.health(1, &["mirror_source", "mirror_stopping"]);
    new.ok("mirror stop old --force --execute");
    new.health(0, &[]);

    primary.restart();
    let old = Cli::of(&primary);
    old.produce("t", "lost\n");
    new.produce("t", "newer\n");
    old.ok(&format!("mirror create back --source {} --reverse {QUICK}", standby.bootstrap()));
    // The topic is a read-only copy when the command returns.
    assert!(old.ok("mirror describe back").lines().any(|line| line.starts_with("t ")));
    old.follow(&old.health(1, &["mirror_failed"]), " --execute");
    old.health(0, &[]);
    let [item] = &old.items()[..] else { panic!("{:?}", old.items()) };
    assert_eq!(summary(item), json!(["t", "diverged", 1, 2]));
    assert_eq!(old.read(item, "-f %h:%s").1, "diverged.partition=0,diverged.offset=1:lost");
}
