//! Tests of the metadata directory after crashes and damage.

use super::hard_state::HardStateFile;
use super::*;
use crate::core::{EntryKind, HardState, LogEntry};
use headwater_log::{DiskOptions, Fate, MemoryDisk, RealDisk};
use headwater_metadata::image::{ImageBuilder, Position};
use headwater_metadata::record::{Kind, MetadataRecord, TopicRecord};
use headwater_types::{EndOffset, LeaderEpoch};

fn disk() -> Arc<dyn Disk> {
    Arc::new(RealDisk::start(DiskOptions::default()).unwrap())
}

fn state(term: u64) -> HardState {
    HardState { term, vote: 1, commit: term * 10 }
}

#[test]
fn a_vote_survives_damage_to_either_slot() {
    let (disk, dir) = (MemoryDisk::new(), Path::new("/"));
    let (mut file, _) = HardStateFile::open(&disk, dir).unwrap();
    for term in 1..=2 {
        file.write(state(term)).unwrap();
    }
    for slots in [[0, 4096], [4096, 0]] {
        let disk = disk.kill();
        // Damage one slot and then the other. The state survives, because opening the file in between repairs the first
        // slot.
        for slot in slots {
            assert!(disk.flip_bit(&hard_state::path(dir), (slot + 20) * 8));
            assert_eq!(HardStateFile::open(&disk, dir).unwrap().1, Some(state(2)));
        }
    }
}

#[test]
fn a_torn_slot_falls_back_to_the_previous_one() {
    let state = |commit| HardState { commit, ..state(1) };
    let dir = tempfile::tempdir().unwrap();
    let disk = disk();
    let open = || HardStateFile::open(&*disk, dir.path());
    let (mut file, found) = open().unwrap();
    assert_eq!(found, None);
    for commit in 0..=3 {
        file.write(state(commit)).unwrap();
        assert_eq!(open().unwrap().1, Some(state(commit)));
    }
    let path = hard_state::path(dir.path());
    let whole = std::fs::read(&path).unwrap();
    // If any byte of the newest slot is corrupt, opening the file must fall back to the previous slot.
    let newest = 4096;
    for index in newest..newest + 44 {
        let mut torn = whole.clone();
        torn[index] ^= 0xff;
        std::fs::write(&path, &torn).unwrap();
        assert_eq!(open().unwrap().1, Some(state(2)), "byte {index}");
    }
    std::fs::write(&path, &whole[..newest + 7]).unwrap();
    let (mut file, found) = open().unwrap();
    assert_eq!(found, Some(state(2)));
    file.write(state(9)).unwrap();
    assert_eq!(open().unwrap().1, Some(state(9)), "the torn slot is the one written anew");
    std::fs::write(&path, vec![0x55; 8192]).unwrap();
    let error = open().unwrap_err();
    assert!(matches!(error, StorageError::HardStateDamaged { .. }));
    assert!(error.to_string().contains("raft-state is damaged"), "{error}");
}

/// Builds a metadata image with `topics` topics, positioned at Raft log index `index`.
fn image(topics: u8, index: u64) -> Image {
    let mut builder = ImageBuilder::new(&Image::default());
    for topic in 0..topics {
        let id = headwater_types::Uuid([topic + 1; 16]);
        let record = TopicRecord { topic_id: Some(id.into()), name: format!("topic-{topic}") };
        builder.apply(&MetadataRecord::from(Kind::Topic(record))).unwrap();
    }
    builder.finish(Position { end: EndOffset(index as i64), epoch: LeaderEpoch(1) })
}

fn mark(index: u64) -> SnapshotMark {
    SnapshotMark { index, term: 1, voters: vec![1], learners: vec![7] }
}

#[test]
fn a_snapshot_round_trips_and_any_damage_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let disk = disk();
    let image = image(9, 40);
    let file = snapshot::write(&*disk, dir.path(), &mark(40), &image).unwrap();
    assert_eq!(file.path.file_name().unwrap(), "00000000000000000040-0000000001.checkpoint");
    let files = snapshot::list(&*disk, dir.path()).unwrap();
    assert_eq!(files, std::slice::from_ref(&file));
    assert_eq!(snapshot::read(&*disk, &file).unwrap(), (mark(40), image));
    let whole = std::fs::read(&file.path).unwrap();
    for index in 0..whole.len() {
        let mut bad = whole.clone();
        bad[index] ^= 0x04;
        std::fs::write(&file.path, bad).unwrap();
        let error = snapshot::read(&*disk, &file).unwrap_err();
        assert!(matches!(error, StorageError::SnapshotDamaged { .. }), "byte {index}: {error}");
    }
    for length in 0..whole.len() {
        std::fs::write(&file.path, &whole[..length]).unwrap();
        assert!(snapshot::read(&*disk, &file).is_err(), "{length} bytes");
    }
    let unfinished = dir.path().join("00000000000000000050-0000000001.checkpoint.tmp");
    std::fs::write(&unfinished, b"half").unwrap();
    assert_eq!(snapshot::list(&*disk, dir.path()).unwrap().len(), 1);
    assert!(!unfinished.exists());
}

fn write_snapshot(storage: &mut Storage, index: u64, topics: u8) {
    let image = Arc::new(image(topics, index));
    let job = storage.prepare_snapshot(mark(index), image, 0).unwrap();
    storage.adopt_snapshot(job.run().unwrap());
}

fn entry(index: u64, term: u64) -> LogEntry {
    LogEntry { index, term, kind: EntryKind::Metadata, data: vec![index as u8; 1000].into() }
}

fn indexes(opened: &Opened) -> Vec<u64> {
    opened.restored.entries.iter().map(|entry| entry.index).collect()
}

#[test]
fn entries_and_hard_state_survive_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let disk = disk();
    let open = || Storage::open(Arc::clone(&disk), dir.path(), 0).unwrap();
    let mut opened = open();
    assert!(opened.restored.entries.is_empty());
    let write = Write {
        install: None,
        hard_state: Some(state(1)),
        entries: (1..=5).map(|index| entry(index, 1)).collect(),
    };
    opened.storage.persist(&write, 0).unwrap();
    // Another leader's entries replace the tail.
    let write = Write {
        install: None,
        hard_state: Some(state(3)),
        entries: vec![entry(4, 2), entry(5, 3), entry(6, 3)],
    };
    opened.storage.persist(&write, 0).unwrap();
    drop(opened);
    let opened = open();
    assert_eq!(opened.restored.hard_state, HardState { commit: 3, ..state(3) });
    let expected: Vec<_> =
        [(1, 1), (2, 1), (3, 1), (4, 2), (5, 3), (6, 3)].map(|(i, t)| entry(i, t)).into();
    assert_eq!(opened.restored.entries, expected);
}

#[test]
fn replaced_entries_never_count_as_committed_after_a_power_cut() {
    let dir = Path::new("/data");
    let write = |term, commit, indexes: std::ops::RangeInclusive<u64>| Write {
        install: None,
        hard_state: Some(HardState { term, vote: 0, commit }),
        entries: indexes.map(|index| entry(index, term)).collect(),
    };
    let begin = || {
        let disk = MemoryDisk::new();
        disk.create_folder(dir).unwrap();
        let disk = disk.crash(|_| Fate::Kept);
        let mut storage = Storage::open(Arc::new(disk.clone()), dir, 0).unwrap().storage;
        storage.persist(&write(1, 5, 1..=12), 0).unwrap();
        (disk, storage)
    };
    // A new leader overwrites entries 6 to 12, and has committed up to entry 20.
    let replacing = write(2, 20, 6..=20);
    let (disk, mut storage) = begin();
    let before = disk.operations();
    storage.persist(&replacing, 0).unwrap();
    let operations = disk.operations() - before;
    for done in 0..=operations {
        let (disk, mut storage) = begin();
        let end = disk.operations() + done;
        disk.plan_failures(|plan| plan.all_from = Some(end));
        assert_eq!(storage.persist(&replacing, 0).is_ok(), done == operations);
        let found = disk.crash(|_| Fate::Lost);
        let restored = Storage::open(Arc::new(found), dir, 0).unwrap().restored;
        let commit = restored.hard_state.commit;
        let stale = restored
            .entries
            .iter()
            .find(|entry| (6..=commit).contains(&entry.index) && entry.term == 1);
        assert_eq!(stale, None, "after {done} of {operations} operations");
    }
}

#[test]
fn a_damaged_snapshot_is_replaced_by_the_one_before_and_a_longer_log() {
    let dir = tempfile::tempdir().unwrap();
    let disk = disk();
    let open = || Storage::open(Arc::clone(&disk), dir.path(), 0);
    let mut storage = open().unwrap().storage;
    let append = |storage: &mut Storage, range: std::ops::RangeInclusive<u64>| {
        let entries = range.map(|index| entry(index, 1)).collect();
        let write = Write { install: None, hard_state: Some(state(1)), entries };
        storage.persist(&write, 0).unwrap();
    };
    append(&mut storage, 1..=10);
    write_snapshot(&mut storage, 10, 3);
    storage.delete_to(0, 0).unwrap();
    append(&mut storage, 11..=20);
    write_snapshot(&mut storage, 20, 5);
    storage.delete_to(10, 0).unwrap();
    append(&mut storage, 21..=22);
    drop(storage);

    let opened = open().unwrap();
    assert_eq!(opened.restored.snapshot, mark(20));
    assert_eq!(opened.restored.image, image(5, 20));
    assert_eq!(indexes(&opened), [21, 22]);
    let newest = opened.storage.snapshots.last().unwrap().path.clone();
    let oldest = opened.storage.snapshots.first().unwrap().path.clone();
    drop(opened);
    let flip = |path: &Path| {
        let mut bytes = std::fs::read(path).unwrap();
        let place = bytes.len() / 2;
        bytes[place] ^= 1;
        std::fs::write(path, bytes).unwrap();
    };
    flip(&newest);
    let opened = open().unwrap();
    assert_eq!(opened.restored.image, image(3, 10));
    assert_eq!(indexes(&opened), (11..=22).collect::<Vec<_>>());
    assert_eq!(opened.damaged_snapshots.len(), 1);
    drop(opened);
    flip(&oldest);
    let Err(error) = open() else { panic!("opened") };
    let error = error.to_string();
    assert!(error.contains("begins with entry 11"), "{error}");
    assert!(error.contains("a checksum is wrong"), "{error}");
}

#[test]
fn damage_loses_committed_entries_unless_a_snapshot_covers_it() {
    let flip: fn(&mut Vec<u8>) = |bytes| bytes[2_000] ^= 1;
    let shorten: fn(&mut Vec<u8>) = |bytes| bytes.truncate(bytes.len() / 10);
    for (damage, base) in [(flip, 0), (shorten, 0), (flip, 10), (shorten, 10)] {
        let (dir, disk) = (tempfile::tempdir().unwrap(), disk());
        let open = || Storage::open(Arc::clone(&disk), dir.path(), 0).unwrap();
        let mut storage = open().storage;
        for commit in [10, 20] {
            let entries = (commit - 9..=commit).map(|index| entry(index, 1)).collect();
            for entries in [entries, Vec::new()] {
                let hard_state = Some(HardState { commit, ..state(1) });
                storage.persist(&Write { install: None, hard_state, entries }, 0).unwrap();
            }
            if commit == 10 {
                write_snapshot(&mut storage, 10, 3);
            }
        }
        let segment = storage.metadata_dir().join(format!("{base:020}.log"));
        drop(storage);
        assert_eq!(find_lost_entries(&*disk, dir.path()).unwrap(), None);
        let mut bytes = std::fs::read(&segment).unwrap();
        damage(&mut bytes);
        std::fs::write(&segment, &bytes).unwrap();
        assert_eq!(find_lost_entries(&*disk, dir.path()).unwrap().unwrap().committed, 20);
        match salvage(&*disk, dir.path()).unwrap() {
            None => assert_eq!((base, indexes(&open())), (0, (11..=20).collect())),
            Some(_) => assert_eq!((base, std::fs::read(&segment).unwrap()), (10, bytes)),
        }
    }
}

#[test]
fn a_torn_entry_after_the_commit_index_is_not_data_loss() {
    let (disk, root) = (MemoryDisk::new(), Path::new("/metadata"));
    let open = || Storage::open(Arc::new(disk.clone()), root, 0).unwrap();
    let mut storage = open().storage;
    let mut torn_at = 0;
    for written in [1..=10, 11..=12] {
        torn_at = storage.log_bytes() + 500;
        let entries = written.map(|index| entry(index, 1)).collect();
        storage.persist(&Write { install: None, hard_state: Some(state(1)), entries }, 0).unwrap();
    }
    assert!(disk.flip_bit(&storage.metadata_dir().join(format!("{:020}.log", 0)), torn_at * 8));
    drop(storage);
    assert_eq!(find_lost_entries(&disk, root).unwrap(), None);
    assert_eq!(indexes(&open()), Vec::from_iter(1..=10));
}

#[test]
fn damage_covered_by_a_snapshot_loses_no_acknowledged_entry() {
    let (disk, root) = (MemoryDisk::new(), Path::new("/metadata"));
    let open = || Storage::open(Arc::new(disk.clone()), root, 0).unwrap();
    // Store a stale commit index of 2. The bit flip below then damages entry 3, which is beyond that index but covered
    // by the snapshot.
    let hard_state = Some(HardState { commit: 2, ..state(1) });
    let write = |entries| Write { install: None, hard_state, entries };
    let mut storage = open().storage;
    storage.persist(&write((1..=10).map(|index| entry(index, 1)).collect()), 0).unwrap();
    write_snapshot(&mut storage, 10, 3);
    storage.persist(&write(vec![entry(11, 1)]), 0).unwrap();
    assert!(disk.flip_bit(&storage.metadata_dir().join(format!("{:020}.log", 0)), 2_800 * 8));
    drop(storage);
    assert_eq!(salvage(&disk, root).unwrap(), None);
    assert_eq!(indexes(&open()), [11]);
}

#[test]
fn only_a_snapshot_that_can_be_read_covers_damage() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), disk());
    let mut storage = Storage::open(Arc::clone(&disk), dir.path(), 0).unwrap().storage;
    for entries in [(1..=10).map(|index| entry(index, 1)).collect(), Vec::new()] {
        let hard_state = Some(HardState { commit: 10, ..state(1) });
        storage.persist(&Write { install: None, hard_state, entries }, 0).unwrap();
    }
    write_snapshot(&mut storage, 10, 3);
    let segment = storage.metadata_dir().join(format!("{:020}.log", 0));
    let snapshot = storage.snapshots[0].path.clone();
    drop(storage);
    let lost = [segment, snapshot].map(|file| {
        let mut bytes = std::fs::read(&file).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&file, bytes).unwrap();
        find_lost_entries(&*disk, dir.path()).unwrap().map(|lost| lost.committed)
    });
    assert_eq!(lost, [None, Some(10)]);
}

#[test]
fn a_new_log_directory_survives_a_power_cut() {
    let disk = MemoryDisk::new();
    let open = |disk: &MemoryDisk| {
        Storage::open(Arc::new(disk.clone()), Path::new("/new/metadata"), 0).unwrap()
    };
    let write = Write { install: None, hard_state: Some(state(1)), entries: vec![entry(1, 1)] };
    open(&disk).storage.persist(&write, 0).unwrap();
    assert_eq!(indexes(&open(&disk.crash(|_| Fate::Lost))), [1]);
}

#[test]
fn a_missing_hard_state_file_is_not_treated_as_a_first_start() {
    let dir = tempfile::tempdir().unwrap();
    let disk = disk();
    let open = || Storage::open(Arc::clone(&disk), dir.path(), 0);
    let mut storage = open().unwrap().storage;
    let write = Write { install: None, hard_state: Some(state(1)), entries: vec![entry(1, 1)] };
    storage.persist(&write, 0).unwrap();
    let path = hard_state::path(storage.metadata_dir());
    drop(storage);
    std::fs::remove_file(path).unwrap();
    assert!(matches!(open(), Err(StorageError::HardStateMissing { .. })));
}

#[test]
fn the_log_restarts_after_an_installed_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let disk = disk();
    let open = || Storage::open(Arc::clone(&disk), dir.path(), 0).unwrap();
    let mut storage = open().storage;
    write_snapshot(&mut storage, 40, 2);
    let write = Write {
        install: Some(mark(40)),
        hard_state: Some(state(2)),
        entries: vec![entry(41, 2), entry(42, 2)],
    };
    storage.persist(&write, 0).unwrap();
    drop(storage);
    let opened = open();
    assert_eq!(opened.restored.snapshot, mark(40));
    assert_eq!(indexes(&opened), [41, 42]);
}

#[test]
fn a_metadata_directory_of_kafka_is_rejected_and_left_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let metadata = dir.path().join("__cluster_metadata-0");
    std::fs::create_dir(&metadata).unwrap();
    let state = r#"{"leaderId":1,"leaderEpoch":1,"votedId":-1,"data_version":1}"#;
    std::fs::write(metadata.join("quorum-state"), state).unwrap();
    std::fs::write(metadata.join("00000000000000000000.log"), b"theirs").unwrap();
    let Err(error) = Storage::open(disk(), dir.path(), 0) else { panic!("opened") };
    assert!(error.to_string().contains("Apache Kafka"), "{error}");
    assert_eq!(std::fs::read_dir(&metadata).unwrap().count(), 2);
    assert_eq!(std::fs::read(metadata.join("00000000000000000000.log")).unwrap(), b"theirs");
}

#[test]
fn a_lost_segment_is_an_error_unless_a_snapshot_covers_it() {
    let (disk, root) = (MemoryDisk::new(), Path::new("/metadata"));
    let mut storage = Storage::open(Arc::new(disk.clone()), root, 0).unwrap().storage;
    for commit in [10, 20, 30] {
        for entries in [(commit - 9..=commit).map(|index| entry(index, 1)).collect(), Vec::new()] {
            let hard_state = Some(HardState { commit, ..state(1) });
            storage.persist(&Write { install: None, hard_state, entries }, 0).unwrap();
        }
        if commit == 10 {
            write_snapshot(&mut storage, 10, 3);
        } else if commit == 20 {
            storage.log.roll(0).unwrap();
        }
    }
    for lost in [&[0][..], &[10], &[20], &[0, 10], &[0, 10, 20]] {
        let disk = disk.kill();
        for base in lost {
            disk.run(&DiskTask::Unlink(storage.metadata_dir().join(format!("{base:020}.log"))))
                .unwrap();
        }
        let opened = match salvage(&disk, root).unwrap() {
            None => Storage::open(Arc::new(disk), root, 0).ok(),
            Some(_) => None,
        };
        let expected = (lost == [0]).then(|| Vec::from_iter(11..=30));
        assert_eq!(opened.as_ref().map(indexes), expected, "{lost:?}");
    }
}
