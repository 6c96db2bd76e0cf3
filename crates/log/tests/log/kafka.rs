//! Tests compatibility with log directories written by Apache Kafka 4.3.1.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/kafka-4.3.1");

/// A copy of the fixture that a test may write to.
fn copy() -> (tempfile::TempDir, Arc<dyn Disk>) {
    let target = tempfile::tempdir().unwrap();
    copy_dir(Path::new(FIXTURE), target.path());
    (target, Arc::new(RealDisk::start(DiskOptions::default()).unwrap()))
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

fn options() -> LogDirOptions {
    LogDirOptions::new(BrokerId(1), None, Uuid([1; 16]))
}

fn identity_of(found: &FoundPartition) -> LogIdentity {
    LogIdentity {
        topic: found.topic.clone(),
        topic_id: found.topic_id.unwrap(),
        partition: found.partition,
    }
}

/// The configs that the fixture's topics had.
fn config(topic: &str) -> Arc<LogConfig> {
    Arc::new(LogConfig {
        index_interval_bytes: if topic == "plain" { 200 } else { 100 },
        segment_ms: 3_600_000,
        retention_ms: None,
        producer_id_expiration_ms: u64::MAX,
        ..LogConfig::default()
    })
}

/// Returns the names and contents of the files in `dir`, excluding Headwater-specific files that Apache Kafka does not
/// write.
fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files: Vec<_> = std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_none_or(|extension| extension != "txncrc"))
        .filter(|path| !path.file_name().unwrap().to_string_lossy().starts_with("headwater-"))
        .map(|path| (path.strip_prefix(dir).unwrap().to_owned(), std::fs::read(path).unwrap()))
        .collect();
    files.sort();
    files
}

#[test]
fn a_cleanly_stopped_log_directory_opens_and_reads() {
    let (target, disk) = copy();
    let dir = LogDir::open(disk, target.path(), options()).unwrap();
    assert_eq!(dir.clean_shutdown(), Some(CleanShutdown { broker_epoch: 11 }));
    assert!(!target.path().join(".kafka_cleanshutdown").exists(), "the proof is used up");
    assert_eq!(dir.cluster_id().as_deref(), Some("kafka-cluster-0"));
    let found = dir.found().to_vec();
    assert_eq!(found.len(), 2);
    for found in &found {
        let identity = identity_of(found);
        let log = dir.open_log(identity, config(&found.topic), T0).unwrap();
        let expected = dir.checkpoint(&found.topic, found.partition);
        assert_eq!(log.log_end(), expected.recovery_point);
        let mut all: Vec<_> = files(&found.folder);
        all.retain(|(name, _)| name.extension().is_some_and(|extension| extension == "log"));
        let bytes: Vec<u8> = all.into_iter().flat_map(|(_, bytes)| bytes).collect();
        assert_eq!(read_all(&log, Offset(0)), bytes);
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(0)));
    }
    let plain = dir.open_log(identity_of(&found[0]), config("plain"), T0).unwrap();
    assert_eq!(plain.active_producers().len(), 6);
    let txn = dir.open_log(identity_of(&found[1]), config("txn"), T0).unwrap();
    assert_eq!(txn.last_stable(txn.log_end()), EndOffset(24), "one transaction is open");
    let aborted = txn.aborted_transactions(Offset(0)..Offset(27)).unwrap();
    assert_eq!(aborted.len(), 5);
}

/// Appending the batches from the Kafka fixture must produce files that are byte-identical to Kafka's.
#[test]
fn the_same_appends_give_the_same_files() {
    for name in ["plain-0", "txn-0"] {
        let source = Path::new(FIXTURE).join(name);
        let theirs = files(&source);
        let topic = name.strip_suffix("-0").unwrap();
        let metadata = std::fs::read_to_string(source.join("partition.metadata")).unwrap();
        let topic_id = metadata.rsplit_once(' ').unwrap().1.parse().unwrap();
        let target = tempfile::tempdir().unwrap();
        let dir = target.path().join(name);
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
        let identity = LogIdentity { topic: topic.into(), topic_id, partition: PartitionIndex(0) };
        let mut log =
            Log::open(disk, &dir, identity, config(topic), T0, OpenKind::UNKNOWN).unwrap();
        let logs = theirs.iter().filter(|(name, _)| name.extension().unwrap_or_default() == "log");
        for (_, bytes) in logs {
            let mut rest = bytes::Bytes::from(bytes.clone());
            while !rest.is_empty() {
                let length = i32::from_be_bytes(rest[8..12].try_into().unwrap());
                let batch = rest.split_to(length as usize + 12);
                log.append_fetched(vec![valid(batch)], LeaderEpoch(9), T0).unwrap();
            }
        }
        log.close_clean().unwrap();
        let ours = files(&dir);
        let names = |files: &[(PathBuf, Vec<u8>)]| {
            files.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>()
        };
        assert_eq!(names(&ours), names(&theirs));
        for ((name, ours), (_, theirs)) in ours.iter().zip(&theirs) {
            assert_eq!(ours, theirs, "{}", name.display());
        }
    }
}

/// From the `.log` files alone, recovery rebuilds the same indexes and producer snapshots that Kafka wrote.
#[test]
fn recovery_makes_the_same_indexes_and_snapshots() {
    let (target, disk) = copy();
    for name in ["plain-0", "txn-0"] {
        let theirs = files(&Path::new(FIXTURE).join(name));
        let dir = target.path().join(name);
        for (file, _) in &theirs {
            if file
                .extension()
                .is_none_or(|extension| extension != "log" && extension != "metadata")
            {
                std::fs::remove_file(dir.join(file)).unwrap();
            }
        }
        let topic = name.strip_suffix("-0").unwrap();
        let metadata = std::fs::read_to_string(dir.join("partition.metadata")).unwrap();
        let topic_id = metadata.rsplit_once(' ').unwrap().1.parse().unwrap();
        let identity = LogIdentity { topic: topic.into(), topic_id, partition: PartitionIndex(0) };
        let disk = Arc::clone(&disk);
        let mut log =
            Log::open(disk, &dir, identity, config(topic), T0, OpenKind::UNKNOWN).unwrap();
        log.close_clean().unwrap();
        for ((name, ours), (_, theirs)) in files(&dir).iter().zip(&theirs) {
            assert_eq!(ours, theirs, "{}", name.display());
        }
    }
}
