//! `headwater log verify`, `repair`, `recover` and `adopt`, on the log folder of a broker in this
//! process.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod embedded;
mod without_shell;

use headwater_broker::testing::TestBroker;
use headwater_broker::{Broker, BrokerOptions, ServerConfig};
use headwater_harness::child::TimeLimited;
use headwater_log::{
    AppendOptions, Disk, DiskOptions, Log, LogConfig, LogIdentity, OpenKind, RealDisk,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use headwater_types::{LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use tempfile::TempDir;

const NOW_MS: i64 = 1_700_000_000_000;

fn headwater(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_headwater")).arg("log").args(arguments).finish()
}

/// Exit code, document and standard error.
fn run(arguments: &[&str]) -> (i32, Value, String) {
    let output = headwater(&[arguments, &["-o", "json"]].concat());
    let document = serde_json::from_slice(&output.stdout).unwrap_or(Value::Null);
    (output.status.code().unwrap(), document, String::from_utf8(output.stderr).unwrap())
}

fn path(of: &TempDir) -> &str {
    of.path().to_str().unwrap()
}

async fn start(data: &Path) -> Broker {
    let mut options = BrokerOptions::ephemeral().unwrap();
    options.temporary = false;
    options.server.log_dirs = vec![data.to_owned()];
    options.server.metadata_log_dir = data.to_owned();
    Broker::start(options).await.unwrap()
}

/// A folder on which a broker has run.
async fn data() -> TempDir {
    let data = tempfile::tempdir().unwrap();
    start(data.path()).await.shutdown().await.unwrap();
    data
}

fn batch(records: usize) -> BatchBuilder {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for _ in 0..records {
        let record =
            NewRecord { timestamp: NOW_MS, value: Some(&[b'v'; 100]), ..Default::default() };
        builder.push(record).unwrap();
    }
    builder
}

/// Writes a partition of ten batches of two records each over several segments.
fn write_partition(into: &Path, topic: &str, partition: i32) -> PathBuf {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
    let identity = LogIdentity {
        topic: topic.to_owned(),
        topic_id: TopicId::from_random([5; 16]),
        partition: PartitionIndex(partition),
    };
    let folder = into.join(identity.dir_name());
    let config = LogConfig { segment_bytes: 1000, segment_ms: i64::MAX, ..LogConfig::default() };
    let kind = OpenKind::UNKNOWN;
    let mut log = Log::open(disk, &folder, identity, Arc::new(config), NOW_MS, kind).unwrap();
    for _ in 0..10 {
        let batches = vec![batch(2).finish().unwrap()];
        log.append_as_leader(batches, LeaderEpoch(3), NOW_MS, AppendOptions::default()).unwrap();
    }
    log.close_clean().unwrap();
    folder
}

fn segments(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut logs: Vec<_> =
        entries.filter(|path| path.extension().is_some_and(|e| e == "log")).collect();
    logs.sort();
    logs
}

fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).unwrap();
    change(&mut bytes);
    fs::write(file, bytes).unwrap();
}

fn describe(broker: &Broker, topic: &str) -> Value {
    let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(["topic", "describe", topic, "--offsets", "-o", "json"])
        .env("HEADWATER_BOOTSTRAP_SERVER", broker.bootstrap())
        .finish();
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn what_was_found_is_the_exit_code() {
    let source = tempfile::tempdir().unwrap();
    let folder = write_partition(source.path(), "orders", 0);
    let (code, document, errors) = run(&["verify", "--deep", path(&source)]);
    assert_eq!((code, &*errors), (0, ""), "{document}");
    assert_eq!(document["summary"]["records"], 20);
    let partition = &document["partitions"][0];
    assert_eq!((&partition["topic"], &partition["end_offset"]), (&json!("orders"), &json!(20)));
    let output = headwater(&["verify", path(&source)]);
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.ends_with("nothing is wrong\n"), "{text}");

    let logs = segments(&folder);
    assert!(logs.len() > 2);
    change(&logs[0].with_extension("timeindex"), |bytes| bytes.truncate(5));
    let (code, document, _) = run(&["verify", folder.to_str().unwrap()]);
    assert_eq!(code, 1);
    let finding = &document["partitions"][0]["findings"][0];
    assert_eq!(
        (&finding["meaning"], &finding["severity"]),
        (&json!("rebuildable"), &json!("minor"))
    );

    change(&logs[1], |bytes| bytes[80] ^= 1);
    let (code, document, _) = run(&["verify", "--json", path(&source)]);
    assert_eq!(code, 2);
    assert_eq!(document["summary"]["damage"], 1);
    let findings = document["partitions"][0]["findings"].as_array().unwrap();
    let damage = findings.iter().find(|one| one["severity"] == "damage").unwrap();
    assert_eq!(damage["file"], logs[1].to_str().unwrap());
    assert_eq!(damage["position"], 0);
    let first = damage["first_offset"].as_i64().unwrap();
    assert_eq!(damage["end_offset"], first + 2);
    // One segment alone.
    assert_eq!(run(&["verify", logs[0].to_str().unwrap()]).0, 1);
    assert_eq!(run(&["verify", logs[1].to_str().unwrap()]).0, 2);

    let (code, _, errors) = run(&["verify", "/no/such/folder"]);
    assert_eq!(code, 3);
    assert!(errors.contains("/no/such/folder"), "{errors}");
}

#[test]
fn a_repair_says_first_what_it_would_do() {
    let source = tempfile::tempdir().unwrap();
    let folder = write_partition(source.path(), "orders", 0);
    let logs = segments(&folder);
    change(&logs[1], |bytes| bytes[80] ^= 1);
    let damaged = fs::read(&logs[1]).unwrap();
    let output = headwater(&["repair", path(&source)]);
    assert_eq!(output.status.code(), Some(0));
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.contains("are lost\n"), "{text}");
    assert!(text.ends_with("nothing was done; --execute does it\n"), "{text}");
    assert_eq!(fs::read(&logs[1]).unwrap(), damaged);

    let (code, document, errors) = run(&["repair", "--execute", path(&source)]);
    assert_eq!(code, 0, "{errors}");
    let row = &document["partitions"][0];
    assert_eq!(row["repaired"], true);
    let lost = row["lost"][0].clone();
    assert_eq!(lost[1].as_i64().unwrap() - lost[0].as_i64().unwrap(), 2);
    let kept = format!("{}.damaged-0", logs[1].display());
    assert!(damaged.starts_with(&fs::read(kept).unwrap()));
    let (code, document, _) = run(&["verify", "--deep", path(&source)]);
    assert_eq!(code, 0, "{document}");
    assert_eq!(document["summary"]["records"], 18);
    let (_, document, _) = run(&["repair", path(&source)]);
    assert_eq!(document["partitions"][0]["steps"], json!([]));
}

#[tokio::test]
async fn a_topic_is_adopted_and_served() {
    let data = data().await;
    let source = tempfile::tempdir().unwrap();
    write_partition(source.path(), "orders", 0);
    let second = write_partition(source.path(), "orders", 1);
    // The other program crashed.
    let last = segments(&second).pop().unwrap();
    change(&last, |bytes| bytes.extend([0xff; 30]));
    fs::remove_file(last.with_extension("index")).unwrap();
    let adopt = ["adopt", path(&source), "--data", path(&data)];
    let (code, document, errors) = run(&adopt);
    assert_eq!(code, 0, "{errors}");
    let topic = &document["topics"][0];
    assert_eq!((&topic["name"], &topic["adopted"]), (&json!("orders"), &json!(false)));
    let steps = topic["partitions"][1]["steps"][0].as_str().unwrap();
    assert!(steps.contains("torn tail of 30 bytes"), "{steps}");
    assert!(!data.path().join("orders-0").exists(), "it was only asked");

    let config = ["--config", "retention.ms=-1", "--execute"];
    let (code, document, errors) = run(&[&adopt[..], &config[..]].concat());
    assert_eq!(code, 0, "{errors}");
    assert_eq!(document["topics"][0]["adopted"], true);
    let (code, document, _) = run(&["verify", "--deep", path(&data)]);
    assert_eq!(code, 0, "{document}");
    assert!(document["folders"][0]["clean_stop"].as_bool().unwrap(), "nothing is in doubt");

    let broker = start(data.path()).await;
    // While it runs nobody else takes the folder, and a look at it is allowed.
    for command in [&["repair", path(&data), "--execute"][..], &["recover", path(&data)], &adopt] {
        let (code, _, errors) = run(command);
        assert_eq!(code, 1, "{command:?}");
        assert!(errors.contains("stop the broker first"), "{errors}");
    }
    assert_eq!(run(&["verify", path(&data)]).0, 0);
    let described = describe(&broker, "orders");
    let topic = &described["topics"][0];
    assert_eq!(topic["id"], TopicId::from_random([5; 16]).to_string());
    assert_eq!(topic["configs"], json!({ "retention.ms": "-1" }));
    for partition in topic["partitions"].as_array().unwrap() {
        assert_eq!(partition["offsets"], json!({ "earliest": 0, "latest": 20 }));
        assert!(partition["leader_epoch"].as_i64().unwrap() > 3);
    }
    broker.shutdown().await.unwrap();

    // Its name is taken now, and so are its folders.
    let (code, document, errors) = run(&adopt);
    assert_eq!(code, 1, "{errors}");
    let refused = document["topics"][0]["refused"].to_string();
    assert!(refused.contains("is there already"), "{refused}");
}

#[tokio::test]
async fn what_cannot_be_adopted_is_refused() {
    let source = tempfile::tempdir().unwrap();
    let third = write_partition(source.path(), "orders", 2);
    let fresh = tempfile::tempdir().unwrap();
    let (code, _, errors) = run(&["adopt", path(&source), "--data", path(&fresh)]);
    assert_eq!(code, 1);
    assert!(errors.contains("start the broker on it once"), "{errors}");

    let data = data().await;
    let adopt = ["adopt", path(&source), "--data", path(&data), "--execute"];
    let (code, document, errors) = run(&adopt);
    assert_eq!(code, 1, "{errors}");
    assert!(document["topics"][0]["refused"][0].as_str().unwrap().contains("0, 1 are missing"));
    assert!(!data.path().join("orders-2").exists());

    change(&segments(&third)[0], |bytes| bytes[80] ^= 1);
    let fill = [&adopt[..], &["--fill-missing"]].concat();
    let (code, document, _) = run(&fill);
    assert_eq!(code, 1);
    assert!(document["topics"][0]["refused"].to_string().contains("is damaged"));

    let (code, _, errors) = run(&["repair", third.to_str().unwrap(), "--execute"]);
    assert_eq!(code, 0, "{errors}");
    let (code, document, errors) = run(&fill);
    assert_eq!(code, 0, "{errors}");
    assert_eq!(document["topics"][0]["empty"], json!([0, 1]));
    let broker = start(data.path()).await;
    let described = describe(&broker, "orders");
    let latest = |index: usize| &described["topics"][0]["partitions"][index]["offsets"]["latest"];
    assert_eq!((latest(0), latest(1), latest(2)), (&json!(0), &json!(0), &json!(20)));
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_stray_in_the_folder_itself_is_adopted_where_it_is() {
    let data = data().await;
    write_partition(data.path(), "orders", 0);
    let aside = data.path().join("events-0.0123456789abcdef0123456789abcdef-stray");
    fs::rename(write_partition(data.path(), "events", 0), &aside).unwrap();
    let orders = data.path().join("orders-0");
    let sources = [orders.to_str().unwrap(), aside.to_str().unwrap()];
    let arguments = ["adopt", sources[0], "--data", path(&data), "--execute"];
    let (code, document, errors) = run(&arguments);
    assert_eq!(code, 0, "{errors}");
    assert_eq!(document["topics"][0]["partitions"][0]["how"], "in-place");
    // Both have one id here, as two topics never have.
    let (code, document, _) = run(&["adopt", sources[1], "--data", path(&data)]);
    assert_eq!(code, 1);
    assert!(document["topics"][0]["refused"].to_string().contains("is that of topic 'orders'"));
    let broker = start(data.path()).await;
    let described = describe(&broker, "orders");
    assert_eq!(described["topics"][0]["partitions"][0]["offsets"]["latest"], 20);
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_deleted_topic_is_adopted_under_a_new_id() {
    let (data, backup) = (data().await, tempfile::tempdir().unwrap());
    let adopt = |folder: PathBuf| {
        let (code, document, errors) =
            run(&["adopt", folder.to_str().unwrap(), "--data", path(&data), "--execute"]);
        assert_eq!(code, 0, "{errors}");
        document["topics"][0]["new_id"] == true
    };
    let copied = write_partition(backup.path(), "orders", 0);
    for round in 0..3 {
        let restored = || write_partition(data.path(), "orders", 0);
        let is_new = adopt(if round < 2 { copied.clone() } else { restored() });
        assert_eq!(is_new, round > 0);
        let broker = start(data.path()).await;
        let described = describe(&broker, "orders");
        assert_eq!(described["topics"][0]["partitions"][0]["offsets"]["latest"], 20);
        command(&broker, "topic delete orders");
        broker.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_recovery_leaves_a_folder_as_a_clean_stop_does() {
    let data = data().await;
    let proof = data.path().join(".kafka_cleanshutdown");
    let folder = write_partition(data.path(), "orders", 0);
    fs::remove_file(&proof).unwrap();
    let last = segments(&folder).pop().unwrap();
    change(&last, |bytes| bytes.extend([0xff; 30]));
    for index in ["index", "timeindex"] {
        fs::remove_file(last.with_extension(index)).unwrap();
    }
    assert_eq!(run(&["verify", path(&data)]).0, 1);
    let (code, document, errors) = run(&["recover", path(&data)]);
    assert_eq!(code, 0, "{errors}");
    let folder = &document["folders"][0];
    assert_eq!(folder["was_clean"], false);
    let row = &folder["partitions"][0];
    assert_eq!((&row["partition"], &row["end_offset"]), (&json!("orders-0"), &json!(20)));
    assert_eq!(row["cut_bytes"], 30);
    assert_eq!(folder["partitions"][1]["partition"], "__cluster_metadata-0");
    assert!(proof.exists());
    let (code, document, _) = run(&["verify", "--deep", path(&data)]);
    assert_eq!(code, 0, "{document}");
    let (_, document, _) = run(&["recover", path(&data)]);
    assert_eq!(document["folders"][0]["was_clean"], true);
    start(data.path()).await.shutdown().await.unwrap();

    let (code, _, errors) =
        run(&["recover", segments(&data.path().join("orders-0"))[0].to_str().unwrap()]);
    assert_eq!(code, 2, "{errors}");
}

/// A broker on several folders, or why it does not start.
async fn start_on(folders: &[&Path]) -> Result<Broker, String> {
    let names: Vec<_> = folders.iter().map(|folder| folder.to_str().unwrap()).collect();
    let server = ServerConfig::embedded().set("log.dirs", &names.join(",")).build().unwrap();
    Broker::start(server).await.map_err(|error| error.to_string())
}

fn command(broker: &Broker, arguments: &str) {
    command_at(&broker.bootstrap(), arguments);
}

fn command_at(bootstrap: &str, arguments: &str) {
    let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(arguments.split(' '))
        .env("HEADWATER_BOOTSTRAP_SERVER", bootstrap)
        .finish_with_input(
            fs::File::open(concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml")).unwrap(),
        );
    assert!(output.status.success(), "{arguments}: {output:?}");
}

#[tokio::test]
async fn a_disk_that_is_not_mounted_stops_the_start() {
    let place = tempfile::tempdir().unwrap();
    let [first, second, away] = ["first", "second", "away"].map(|name| place.path().join(name));
    let both = [first.as_path(), second.as_path()];
    let broker = start_on(&both).await.unwrap();
    command(&broker, "topic create orders -p 6");
    for partition in 0..6 {
        command(&broker, &format!("produce orders -p {partition}"));
    }
    let before = describe(&broker, "orders");
    broker.shutdown().await.unwrap();
    let meta = fs::read_to_string(second.join("meta.properties")).unwrap();
    let id = meta.lines().find_map(|line| line.strip_prefix("directory.id=")).unwrap();

    // The mount point is empty. A second try finds what the first one left there.
    fs::rename(&second, &away).unwrap();
    for _ in 0..2 {
        let refused = start_on(&both).await.unwrap_err();
        assert!(refused.contains(&format!("directory.id={id} is missing")), "{refused}");
    }
    // Without the metadata's disk nobody knows the topics.
    let other = place.path().join("other");
    let refused = start_on(&[&other, &away]).await.unwrap_err();
    assert!(refused.contains("there is no metadata log in"), "{refused}");
    assert!(!other.exists(), "nothing was written");

    // The disk is back.
    fs::remove_dir_all(&second).unwrap();
    fs::rename(&away, &second).unwrap();
    let broker = start_on(&both).await.unwrap();
    let offsets = |described: &Value| -> Vec<Value> {
        let partitions = described["topics"][0]["partitions"].as_array().unwrap();
        partitions.iter().map(|partition| partition["offsets"].clone()).collect()
    };
    assert_eq!(offsets(&describe(&broker, "orders")), offsets(&before));
    broker.shutdown().await.unwrap();
    assert_eq!(run(&["verify", first.to_str().unwrap(), second.to_str().unwrap()]).0, 0);

    // The disk is lost for good, and another one takes its place.
    fs::remove_dir_all(&second).unwrap();
    let (code, _, errors) = run(&["format", second.to_str().unwrap(), "--directory-id", id]);
    assert_eq!(code, 0, "{errors}");
    let broker = start_on(&both).await.unwrap();
    let now = offsets(&describe(&broker, "orders"));
    let empty = now.iter().filter(|offsets| offsets["latest"] == 0).count();
    assert_eq!(empty, 3, "half of the partitions were on the lost disk: {now:?}");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_new_folder_can_be_forbidden() {
    let place = tempfile::tempdir().unwrap();
    let folder = place.path().join("data");
    let server = ServerConfig::embedded()
        .set("log.dirs", folder.to_str().unwrap())
        .set("log.dirs.create.enable", "false")
        .build()
        .unwrap();
    let refused = Broker::start(server.clone()).await.unwrap_err().to_string();
    assert!(refused.contains("it has no meta.properties"), "{refused}");
    assert!(!folder.exists(), "nothing was written");
    assert_eq!(run(&["format", folder.to_str().unwrap()]).0, 0);
    Broker::start(server).await.unwrap().shutdown().await.unwrap();
    let (code, _, errors) = run(&["format", folder.to_str().unwrap()]);
    assert_eq!(code, 1);
    assert!(errors.contains("only an empty directory"), "{errors}");
}

/// What a folder holds, with every byte.
fn everything(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => all.extend(everything(&path)),
            false => all.push((path.clone(), fs::read(&path).unwrap())),
        }
    }
    all.sort();
    all
}

#[tokio::test]
async fn a_folder_of_apache_kafka_is_refused_and_not_changed() {
    let place = tempfile::tempdir().unwrap();
    let (zookeeper, kraft) = (place.path().join("zookeeper"), place.path().join("kraft"));
    for (folder, meta) in [
        (&zookeeper, "#Tue May 05 10:00:00 UTC 2020\nversion=0\nbroker.id=1\ncluster.id=abc\n"),
        (&kraft, "#Tue May 05 10:00:00 UTC 2026\nversion=1\nnode.id=1\ncluster.id=abc\n"),
    ] {
        fs::create_dir(folder).unwrap();
        fs::write(folder.join("meta.properties"), meta).unwrap();
        fs::write(folder.join(".kafka_cleanshutdown"), "").unwrap();
        write_partition(folder, "orders", 0);
    }
    fs::create_dir(kraft.join("__cluster_metadata-0")).unwrap();
    fs::write(kraft.join("__cluster_metadata-0/quorum-state"), "{}").unwrap();
    for folder in [&zookeeper, &kraft] {
        let before = everything(folder);
        let server = |metadata: &Path| {
            ServerConfig::embedded()
                .set("log.dirs", folder.to_str().unwrap())
                .set("metadata.log.dir", metadata.to_str().unwrap())
                .build()
                .unwrap()
        };
        for metadata in [folder.as_path(), &place.path().join("elsewhere")] {
            let refused = Broker::start(server(metadata)).await.unwrap_err().to_string();
            assert!(refused.contains("Apache Kafka wrote this directory"), "{refused}");
            assert!(refused.contains("headwater log adopt"), "{refused}");
        }
        assert!(everything(folder) == before, "{}", folder.display());
    }
}

#[tokio::test]
async fn open_transactions_are_aborted_or_the_topic_is_refused() {
    let data = data().await;
    let source = tempfile::tempdir().unwrap();
    let folder = write_partition(source.path(), "orders", 0);
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
    let identity = LogIdentity {
        topic: "orders".to_owned(),
        topic_id: TopicId::from_random([5; 16]),
        partition: PartitionIndex(0),
    };
    let config = Arc::new(LogConfig::default());
    let kind = OpenKind::UNKNOWN;
    let mut log = Log::open(disk, &folder, identity, config, NOW_MS, kind).unwrap();
    let producer = ProducerStamp { id: ProducerId(9), epoch: ProducerEpoch(1), base_sequence: 0 };
    let options =
        BatchOptions { producer: Some(producer), transactional: true, ..BatchOptions::default() };
    let mut open = BatchBuilder::new(options);
    open.push(NewRecord { timestamp: NOW_MS, value: Some(b"v"), ..Default::default() }).unwrap();
    let batches = vec![open.finish().unwrap()];
    log.append_as_leader(batches, LeaderEpoch(3), NOW_MS, AppendOptions::default()).unwrap();
    log.close_clean().unwrap();
    drop(log);

    let adopt = ["adopt", path(&source), "--data", path(&data), "--execute"];
    let (code, document, _) = run(&adopt);
    assert_eq!(code, 1);
    let topic = &document["topics"][0];
    let open = &topic["partitions"][0]["open_transactions"];
    assert_eq!(*open, json!([{ "producer_id": 9, "first_offset": 20 }]));
    assert!(topic["refused"].to_string().contains("--abort-transactions"), "{topic}");

    let (code, _, errors) = run(&[&adopt[..], &["--abort-transactions"]].concat());
    assert_eq!(code, 0, "{errors}");
    let broker = start(data.path()).await;
    // One record and its marker: a reader of committed records comes to the end.
    let described = describe(&broker, "orders");
    assert_eq!(described["topics"][0]["partitions"][0]["offsets"]["latest"], 22);
    let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(["consume", "orders", "--until-end", "--read-committed", "-f", "%o\\n"])
        .env("HEADWATER_BOOTSTRAP_SERVER", broker.bootstrap())
        .finish();
    let read = String::from_utf8(output.stdout).unwrap();
    assert_eq!(read.lines().count(), 20, "{read}");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn groups_are_adopted_with_the_configs_of_their_topic() {
    let data = data().await;
    let source = tempfile::tempdir().unwrap();
    write_partition(source.path(), "__consumer_offsets", 0);
    write_partition(source.path(), "orders", 0);
    // Both have one id here, as two topics never have.
    fs::remove_file(source.path().join("orders-0/partition.metadata")).unwrap();
    let adopt = ["adopt", path(&source), "--data", path(&data)];
    let (code, document, errors) = run(&adopt);
    assert_eq!(code, 0, "{errors}");
    assert_eq!(document["groups_left_behind"], true);
    assert_eq!(document["topics"].as_array().unwrap().len(), 1);
    let (code, document, errors) = run(&[&adopt[..], &["--groups", "--execute"]].concat());
    assert_eq!(code, 0, "{errors}");
    assert_eq!(document["groups_left_behind"], false);
    let broker = start(data.path()).await;
    let described = describe(&broker, "__consumer_offsets");
    assert_eq!(described["topics"][0]["configs"]["cleanup.policy"], "compact");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn nothing_is_copied_from_a_broker_that_runs() {
    let (data, source) = (data().await, data().await);
    write_partition(source.path(), "orders", 0);
    let running = start(source.path()).await;
    let (code, _, errors) = run(&["adopt", path(&source), "--data", path(&data), "--execute"]);
    assert_eq!(code, 1);
    assert!(errors.contains("in use by a broker"), "{errors}");
    running.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_partition_whose_folder_is_lost_begins_anew() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path()).await;
    command(&broker, "topic create orders -p 1");
    command(&broker, "produce orders");
    let latest = |broker: &Broker| {
        let described = describe(broker, "orders");
        described["topics"][0]["partitions"][0]["offsets"]["latest"].as_i64().unwrap()
    };
    let end = latest(&broker);
    assert!(end > 0);
    broker.shutdown().await.unwrap();
    fs::remove_dir_all(data.path().join("orders-0")).unwrap();
    assert_eq!(run(&["verify", path(&data)]).0, 2);

    let (code, document, errors) = run(&["repair", path(&data)]);
    assert_eq!(code, 0, "{errors}");
    let rows = document["partitions"].as_array().unwrap();
    let row = rows.iter().find(|row| !row["steps"].as_array().unwrap().is_empty()).unwrap();
    assert_eq!(row["lost"], json!([[0, end]]));
    assert_eq!(run(&["repair", path(&data), "--execute"]).0, 0);
    assert_eq!(run(&["verify", path(&data)]).0, 0);
    let broker = start(data.path()).await;
    command(&broker, "produce orders");
    assert_eq!(latest(&broker), 2 * end, "offsets go on where they were");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_recovery_cuts_at_a_write_that_a_power_cut_took_in_front_of_a_roll() {
    let data = data().await;
    let folder = write_partition(data.path(), "orders", 0);
    fs::remove_file(data.path().join(".kafka_cleanshutdown")).unwrap();
    let batch_bytes = batch(2).finish().unwrap().size_bytes();
    change(&segments(&folder)[0], |bytes| bytes.truncate(batch_bytes));
    let (code, document, errors) = run(&["recover", path(&data)]);
    assert_eq!(code, 0, "{errors}");
    assert_eq!(document["folders"][0]["partitions"][0]["end_offset"], 2);
}

/// The folder of a killed broker, with acknowledged records in `orders-0` that no checkpoint knows.
fn killed() -> TestBroker {
    let mut broker = TestBroker::start_with([("durability", "fsync")]);
    for words in ["topic create orders -p 1", "produce orders", "produce orders"] {
        command_at(broker.bootstrap(), words);
    }
    broker.kill();
    broker
}

#[tokio::test]
async fn a_source_is_adopted_only_when_its_journal_is_replayed() {
    let (data, source) = (data().await, killed());
    let source = source.log_dir().to_str().unwrap();
    let adopt = ["adopt", source, "--data", path(&data), "--execute"];
    let (code, _, errors) = run(&adopt);
    assert!(code == 1 && errors.contains("headwater log recover"), "{errors}");
    assert_eq!(run(&["recover", source]).0, 0);
    assert_eq!(run(&adopt).0, 0);
}

#[tokio::test]
async fn a_recovery_fails_if_durable_records_are_damaged() {
    let data = data().await;
    let folder = write_partition(data.path(), "orders", 0);
    let proof = data.path().join(".kafka_cleanshutdown");
    assert_eq!(run(&["recover", path(&data)]).0, 0);
    fs::remove_file(&proof).unwrap();
    change(&segments(&folder).pop().unwrap(), |bytes| bytes.truncate(bytes.len() - 1));
    let (code, _, errors) = run(&["recover", path(&data)]);
    assert!(code == 1 && errors.contains("headwater log repair"), "{errors}");
}

#[tokio::test]
async fn a_single_node_gives_up_damaged_metadata_only_by_a_quorum_recovery() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path()).await;
    for name in ["kept", "damaged", "behind"] {
        command(&broker, &format!("topic create {name}"));
    }
    broker.shutdown().await.unwrap();
    let log = segments(&data.path().join("__cluster_metadata-0")).pop().unwrap();
    change(&log, |bytes| {
        let at = bytes.windows(7).position(|window| window == b"damaged").unwrap();
        bytes[at] ^= 1;
    });
    let damaged = fs::read(&log).unwrap();
    let recover_quorum = |more: &[&str]| -> Value {
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        command.args(["quorum", "recover", path(&data), "-o", "json"]).args(more);
        let output = command.finish();
        assert!(output.status.success(), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    };

    let error = start_on(&[data.path()]).await.err().unwrap();
    assert!(error.contains("headwater quorum recover"), "{error}");
    let (code, _, errors) = run(&["recover", path(&data)]);
    assert!(code == 1 && errors.contains("was committed"), "{errors}");
    let plan = recover_quorum(&[]);
    assert!(plan["topics"] == 1 && plan["lost_entries"].as_u64() >= Some(2), "{plan}");
    assert_eq!(fs::read(&log).unwrap(), damaged);

    assert_eq!(recover_quorum(&["--execute"])["recovered"], true);
    let broker = start(data.path()).await;
    assert_eq!(describe(&broker, "kept")["topics"][0]["name"], "kept");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn an_adopted_partition_is_led_in_an_epoch_above_those_without_records() {
    let (data, source) = (data().await, tempfile::tempdir().unwrap());
    let folder = write_partition(source.path(), "orders", 0);
    fs::write(folder.join("leader-epoch-checkpoint"), "0\n2\n3 0\n9 20\n").unwrap();
    assert_eq!(run(&["adopt", path(&source), "--data", path(&data), "--execute"]).0, 0);
    let broker = start(data.path()).await;
    let partition = &describe(&broker, "orders")["topics"][0]["partitions"][0];
    assert!(partition["leader_epoch"].as_i64().unwrap() > 9, "{partition}");
    assert_eq!(partition["offsets"]["latest"], 20);
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_damaged_journal_or_checkpoint_is_named_until_a_recovery() {
    for name in [".headwater-journal-0", "recovery-point-offset-checkpoint"] {
        let (data, broker) = (data().await, killed());
        fs::write(broker.log_dir().join(name), [b'x'; 100]).unwrap();
        let source = broker.log_dir().to_str().unwrap();
        let (_, document, _) = run(&["verify", source]);
        assert_eq!(document["summary"]["damage"], 1, "{document}");
        let adopt = ["adopt", source, "--data", path(&data)];
        for (command, expected) in [(&adopt[..], 1), (&["recover", source], 0)] {
            let (code, _, errors) = run(command);
            assert!(code == expected && errors.contains(name), "{command:?}: {errors}");
        }
        assert_eq!(run(&["verify", source]).0, 0, "{name}");
    }
}

#[tokio::test]
async fn a_changed_topic_id_is_damage() {
    let data = data().await;
    let file = write_partition(data.path(), "orders", 0).join("partition.metadata");
    assert_eq!(run(&["recover", path(&data)]).0, 0);
    fs::write(file, format!("version: 0\ntopic_id: {}", TopicId::from_random([6; 16]))).unwrap();
    let (code, document, _) = run(&["verify", path(&data)]);
    let right = TopicId::from_random([5; 16]).to_string();
    assert!(code == 2 && document.to_string().contains(&right), "{document}");
}

#[tokio::test]
async fn a_format_names_the_node_that_it_assumes_and_can_be_corrected() {
    let folder = tempfile::tempdir().unwrap();
    let (code, _, warning) = run(&["format", path(&folder)]);
    assert_eq!(code, 0);
    assert!(warning.contains("node.id=1") && warning.contains("with --node-id"), "{warning}");
    for more in [&["--node-id", "2"][..], &[]] {
        let (code, report, errors) = run(&[&["format", path(&folder)], more].concat());
        assert_eq!((code, &report["node_id"], &*errors), (0, &json!(2), ""));
    }
    let server = ServerConfig::embedded().set("log.dirs", path(&folder)).set("node.id", "2");
    Broker::start(server.build().unwrap()).await.unwrap().shutdown().await.unwrap();
    let before = everything(folder.path());
    assert_eq!(run(&["format", path(&folder), "--node-id", "3"]).0, 1);
    assert!(everything(folder.path()) == before, "a used directory keeps its node");
}

#[test]
fn a_gap_in_the_metadata_log_is_damage() {
    let broker = killed();
    change(&segments(&broker.log_dir().join("__cluster_metadata-0"))[0], |bytes| {
        let end_of = |at: usize| {
            at + 12 + u32::from_be_bytes(bytes[at + 8..at + 12].try_into().unwrap()) as usize
        };
        let second_batch = end_of(0)..end_of(end_of(0));
        bytes.drain(second_batch);
    });
    let (code, report, _) = run(&["verify", broker.log_dir().to_str().unwrap()]);
    assert_eq!(code, 2, "{report}");
    assert!(report.to_string().contains("which was committed"), "{report}");
}
