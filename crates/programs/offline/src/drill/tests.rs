//! Tests of the conversion on a disk in memory, and of the search for a backup's nodes.

use super::*;
use headwater_controller::core::{EntryKind, HardState, LogEntry, SnapshotMark, Write};
use headwater_controller::storage::Storage;
use headwater_log::{Fate, MemoryDisk, write_whole_durably};
use headwater_metadata::image::{Image, ImageBuilder};
use headwater_metadata::record::{
    BrokerRecord, ClusterRecord, EndpointRecord, Kind, MetadataEntry,
};
use prost::Message as _;
use std::fs;

const ORIGINAL: &str = "the-original-id";
const HOST: &str = "production.example";

fn meta(node: i32) -> String {
    format!("version=1\nnode.id={node}\ncluster.id={ORIGINAL}\n")
}

fn directories() -> [Directory; 3] {
    ["/metadata", "/one", "/two"].map(|it| Directory { backup: it.into(), target: it.into() })
}

/// A node with three entries, whose snapshot covers the first `in_snapshot` of them.
fn backup(in_snapshot: u64) -> MemoryDisk {
    let disk = MemoryDisk::new();
    for dir in ["/one", "/two"].map(Path::new) {
        create_dir_durably(&disk, &dir.join("t-0")).unwrap();
        write_whole_durably(&disk, &dir.join(META), meta(1).as_bytes()).unwrap();
        write_whole_durably(&disk, &dir.join("t-0/records"), b"records").unwrap();
    }
    let broker = |broker_id| {
        let endpoints = vec![EndpointRecord { host: HOST.into(), ..EndpointRecord::default() }];
        Kind::Broker(BrokerRecord { broker_id, endpoints, ..BrokerRecord::default() })
    };
    let kinds =
        [Kind::Cluster(ClusterRecord { cluster_id: ORIGINAL.into() }), broker(1), broker(2)];
    let entry = |(index, kind): (u64, Kind)| {
        let data = MetadataEntry { records: vec![kind.into()], ..MetadataEntry::default() };
        LogEntry { index, term: 1, kind: EntryKind::Metadata, data: data.encode_to_vec().into() }
    };
    let entries: Vec<_> = (1..).zip(kinds).map(entry).collect();
    let mut storage =
        Storage::open(Arc::new(disk.clone()), Path::new("/metadata"), 0).unwrap().storage;
    let hard_state = Some(HardState { term: 1, vote: 2, commit: 2 });
    storage.persist(&Write { install: None, hard_state, entries: entries.clone() }, 0).unwrap();
    storage.persist(&Write { hard_state, ..Write::default() }, 0).unwrap();
    if in_snapshot > 0 {
        let image = Arc::new(apply(&Image::default(), &entries[..in_snapshot as usize]));
        let mark = SnapshotMark { index: in_snapshot, term: 1, voters: vec![2], learners: vec![] };
        storage.prepare_snapshot(mark, image, 0).unwrap().run().unwrap();
    }
    disk
}

fn apply(image: &Image, entries: &[LogEntry]) -> Image {
    let mut builder = ImageBuilder::new(image);
    for entry in entries {
        let records = MetadataEntry::decode(entry.data.clone()).unwrap().records;
        records.iter().for_each(|record| builder.apply(record).unwrap());
    }
    builder.finish(entries.last().map_or(image.position(), LogEntry::position))
}

fn run(backup: &MemoryDisk, disk: &MemoryDisk) -> Result<Node, Error> {
    convert(backup, &(Arc::new(disk.clone()) as _), &directories(), "test", 0, &mut ())
}

/// The text of all files below `dir`, outside the directory in which the metadata is rewritten.
fn text(disk: &MemoryDisk, dir: &Path) -> String {
    let entries = disk.list(dir).unwrap_or_default();
    let texts = entries.iter().filter(|entry| entry.name != WORK).map(|entry| {
        let path = dir.join(&entry.name);
        match entry.is_folder {
            true => text(disk, &path),
            false => {
                String::from_utf8_lossy(&read_whole(disk, &path, 1 << 20).unwrap().unwrap()).into()
            }
        }
    });
    texts.collect()
}

fn image_of(disk: &MemoryDisk) -> Image {
    let opened = Storage::open(Arc::new(disk.clone()), Path::new("/metadata"), 0).unwrap();
    assert_eq!(opened.restored.hard_state, HardState { term: 1, vote: 2, commit: 2 });
    apply(&opened.restored.image, &opened.restored.entries)
}

#[test]
fn nodes_with_different_snapshots_get_the_same_metadata() {
    let images = [0, 2, 3].map(|in_snapshot| {
        let (backup, disk) = (backup(in_snapshot), MemoryDisk::new());
        let before = text(&backup, Path::new("/"));
        let node = run(&backup, &disk).unwrap();
        assert_eq!(node.log_dirs, ["/one", "/two"].map(PathBuf::from));
        assert_eq!(node.original.unwrap().voters, [BrokerId(1)].into());
        assert!(run(&backup, &disk).unwrap_err().to_string().contains("not empty"));
        assert_eq!(text(&backup, Path::new("/")), before);
        image_of(&disk)
    });
    assert!(images.iter().all(|image| *image == images[0]));
    assert_eq!(**images[0].cluster_id().unwrap(), drill::cluster_id(ORIGINAL, "test"));
    assert_eq!(Vec::from_iter(images[0].brokers().map(|it| it.endpoints.len())), [0, 0]);
}

#[test]
fn a_crash_never_leaves_the_originals_identity_and_the_next_call_finishes() {
    let backup = backup(2);
    for (operations, fate) in (0..).flat_map(|at| [(at, Fate::Lost), (at, Fate::Kept)]) {
        let disk = MemoryDisk::new();
        disk.plan_failures(|plan| plan.all_from = Some(operations));
        let is_whole = run(&backup, &disk).is_ok();
        let disk = disk.crash(|_| fate);
        let all = text(&disk, Path::new("/"));
        assert!(!all.contains(ORIGINAL) && !all.contains(HOST), "{operations}");
        if !is_whole && let Err(error) = run(&backup, &disk) {
            // Only the last sync had failed.
            assert!(error.to_string().contains("not empty"), "{operations}: {error}");
        }
        assert_eq!(image_of(&disk).brokers().count(), 2, "{operations}");
        for dir in ["/one", "/two"].map(Path::new) {
            assert!(belongs_to(&disk, dir, &drill::cluster_id(ORIGINAL, "test")), "{operations}");
            assert_eq!(text(&disk, &dir.join("t-0")), "records", "{operations}");
        }
        if is_whole {
            break;
        }
    }
}

#[test]
fn a_metadata_directory_belongs_to_the_nearest_node() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path().canonicalize().unwrap();
    for (node, dir) in [(7, "a/disk1"), (7, "a/disk2"), (8, "b/data")] {
        fs::create_dir_all(root.join(dir)).unwrap();
        fs::write(root.join(dir).join(META), meta(node)).unwrap();
    }
    let add_metadata = |dir: &str| {
        fs::create_dir_all(root.join(dir).join(METADATA)).unwrap();
        fs::write(root.join(dir).join(METADATA).join("raft-state"), "").unwrap();
    };
    let paths = |names: &[&str]| Vec::from_iter(names.iter().map(|name| root.join(name)));
    add_metadata("a/raft");
    let nodes = find_nodes(&[paths(&[""])]).unwrap();
    assert_eq!(
        nodes,
        [(7, paths(&["a/disk1", "a/disk2", "a/raft"])), (8, paths(&["b/data"]))].into()
    );
    add_metadata("c");
    assert!(find_nodes(&[paths(&[""])]).unwrap_err().to_string().contains("is unknown"));
    assert_eq!(find_nodes(&[paths(&["b", "c"])]).unwrap()[&8], paths(&["b/data", "c"]));
    for target in ["a", "a/disk1/drill", "b/data/drill"] {
        assert!(find::check_targets(&paths(&[target]), &paths(&["a/disk1"])).is_err(), "{target}");
    }
}
