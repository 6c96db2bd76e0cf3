//! Tests `EmbeddedLog` as its README describes it, and `Log::open` for callers without checkpoints.

use headwater_log::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_log::types::{EndOffset, LeaderEpoch, PartitionIndex, Uuid};
use headwater_log::{
    AppendOptions, DiskOptions, EmbeddedError, EmbeddedLog, EmbeddedOptions, Log, LogConfig,
    LogIdentity, MemoryDisk, OpenKind, RealDisk,
};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

fn small() -> EmbeddedOptions {
    EmbeddedOptions::default().segment_bytes(2_000)
}

/// A log with 200 records, each synced on its own.
fn filled(directory: &Path, options: EmbeddedOptions) -> EmbeddedLog {
    let mut log = EmbeddedLog::open_with(directory, options).unwrap();
    for number in 0..200 {
        assert_eq!(log.append(format!("value{number}")).unwrap(), number);
        log.sync().unwrap();
    }
    log
}

/// The offset of each record, and `None` for each error.
fn offsets(log: &mut EmbeddedLog) -> Vec<Option<u64>> {
    log.read(log.start()).unwrap().map(|it| Some(it.ok()?.offset)).collect()
}

fn files(directory: &Path, part: &str) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()).collect();
    paths.retain(|path| path.file_name().unwrap().to_str().unwrap().contains(part));
    paths.sort();
    paths
}

/// Flips a bit at `distance` from the first occurrence of `text` in any segment.
fn flip(directory: &Path, text: &str, distance: isize) {
    for path in files(directory, ".log") {
        let mut bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(text.len()).position(|it| it == text.as_bytes()) {
            bytes[at.checked_add_signed(distance).unwrap()] ^= 1;
            return fs::write(path, bytes).unwrap();
        }
    }
    panic!("no segment has {text}");
}

#[test]
fn a_second_open_and_a_foreign_directory_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let mut first = EmbeddedLog::open(&directory).unwrap();
    assert!(matches!(EmbeddedLog::open(&directory), Err(EmbeddedError::Locked(_))));
    first.append("a").unwrap();
    drop(first);
    assert_eq!(offsets(&mut EmbeddedLog::open(&directory).unwrap()), [Some(0)]);
    let other = EmbeddedLog::open(directory.path().join("records-0")).unwrap_err();
    assert!(other.to_string().contains("must be empty"), "{other}");
}

#[test]
fn a_flipped_bit_costs_only_its_batch() {
    let expected = |bad| Vec::from_iter((0..200).map(|it| (it != bad).then_some(it)));
    let directory = tempfile::tempdir().unwrap();
    filled(directory.path(), small()).close().unwrap();
    flip(&directory.path().join("records-0"), "value10", 0);
    let mut log = EmbeddedLog::open_with(&directory, small()).unwrap();
    assert_eq!(offsets(&mut log), expected(10));
    assert!(matches!(log.read(10).unwrap().next(), Some(Err(EmbeddedError::Damaged(_)))));
    log.trim(11).unwrap();
    // The log has checked this segment already.
    flip(&directory.path().join("records-0"), "value50", 0);
    assert_eq!(offsets(&mut log), expected(50)[11..]);
    assert_eq!(log.append("more").unwrap(), 200);
}

#[test]
fn a_batch_whose_offset_changes_while_the_log_is_open_gives_no_wrong_record() {
    for from in [0, 10, 15] {
        let directory = tempfile::tempdir().unwrap();
        let mut log = EmbeddedLog::open(&directory).unwrap();
        for number in 0..30 {
            log.append(format!("value{number}")).unwrap();
            if number % 10 == 9 {
                log.sync().unwrap();
            }
        }
        drop(log);
        let mut log = EmbeddedLog::open(&directory).unwrap();
        assert_eq!(offsets(&mut log).len(), 30);
        // The second batch now claims the offsets 11 to 20.
        flip(&directory.path().join("records-0"), "value10", -60);
        let records: Vec<_> = log.read(from).unwrap().collect();
        assert_eq!(records.iter().filter(|it| it.is_err()).count(), 1, "{records:?}");
        for record in records.into_iter().flatten() {
            assert_eq!(record.value, format!("value{}", record.offset));
        }
    }
}

#[test]
fn a_damaged_checkpoint_is_reported_once() {
    let directory = tempfile::tempdir().unwrap();
    filled(directory.path(), small()).close().unwrap();
    fs::write(directory.path().join("recovery-point-offset-checkpoint"), "garbage").unwrap();
    assert!(matches!(EmbeddedLog::open(&directory), Err(EmbeddedError::Damaged(_))));
    assert_eq!(offsets(&mut EmbeddedLog::open(&directory).unwrap()).len(), 200);
}

#[test]
fn a_lost_checkpoint_is_reported_and_a_damaged_record_then_deletes_no_other() {
    let (point, start) = ("recovery-point-offset-checkpoint", "log-start-offset-checkpoint");
    for lost in [&[point][..], &[start], &[point, "replication-offset-checkpoint"]] {
        let directory = tempfile::tempdir().unwrap();
        filled(directory.path(), small()).close().unwrap();
        let records = directory.path().join("records-0");
        flip(&records, "value199", 0);
        flip(&records, "value190", 0);
        lost.iter().for_each(|name| fs::remove_file(directory.path().join(name)).unwrap());
        assert!(matches!(EmbeddedLog::open(&directory), Err(EmbeddedError::Damaged(_))));
        let intact = offsets(&mut EmbeddedLog::open(&directory).unwrap()).into_iter().flatten();
        let expected = if lost.len() == 1 { (198, 0) } else { (190, 1) };
        assert_eq!((intact.count(), files(&records, ".damaged-").len()), expected, "{lost:?}");
    }
}

#[test]
fn a_full_log_can_be_trimmed_to_its_end() {
    let directory = Path::new("/log");
    let disk = MemoryDisk::new();
    disk.plan_failures(|plan| plan.capacity_bytes = Some(3 << 20));
    let options = EmbeddedOptions::default().disk(Arc::new(disk));
    let mut log = EmbeddedLog::open_with(directory, options).unwrap();
    while log.append([7; 50_000]).and_then(|_| log.sync()).is_ok() {}
    log.trim(log.end()).unwrap();
    assert_eq!(log.start(), log.end());
    log.close().unwrap();
}

#[test]
fn an_empty_log_keeps_its_start_if_its_directory_is_lost_or_has_another_id() {
    for is_lost in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let mut log = filled(directory.path(), small());
        log.trim(200).unwrap();
        log.close().unwrap();
        let records = directory.path().join("records-0");
        if is_lost {
            fs::remove_dir_all(records).unwrap();
        } else {
            let text = format!("version: 0\ntopic_id: {}", Uuid([2; 16]));
            fs::write(records.join("partition.metadata"), text).unwrap();
        }
        EmbeddedLog::open(&directory).unwrap().close().unwrap();
        let mut log = EmbeddedLog::open(&directory).unwrap();
        assert_eq!((log.start(), log.append("next").unwrap()), (200, 200));
        log.close().unwrap();
        assert_eq!(offsets(&mut EmbeddedLog::open(&directory).unwrap()), [Some(200)]);
    }
}

#[test]
fn trimmed_records_stay_deleted_and_free_their_segments() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = filled(directory.path(), small());
    log.trim(190).unwrap();
    log.trim(5).unwrap();
    assert!(matches!(log.trim(201), Err(EmbeddedError::OutOfRange { end: 200, .. })));
    log.close().unwrap();
    let mut log = EmbeddedLog::open_with(&directory, small()).unwrap();
    assert_eq!(offsets(&mut log), Vec::from_iter((190..200).map(Some)));
    assert!(matches!(log.read(189), Err(EmbeddedError::OutOfRange { start: 190, .. })));
    assert!(files(&directory.path().join("records-0"), ".log").len() <= 2);
}

#[test]
fn retention_applies_only_if_it_is_set() {
    let directory = tempfile::tempdir().unwrap();
    let log = filled(directory.path(), small().retention_bytes(4_000));
    let start = log.start();
    assert!((120..150).contains(&start), "{start}");
    drop(log);
    assert_eq!(EmbeddedLog::open(&directory).unwrap().start(), start);
    let expiring = small().retention_time(Duration::ZERO);
    // The newest record expires as soon as the clock has advanced.
    while EmbeddedLog::open_with(&directory, expiring.clone()).unwrap().start() < 200 {}
    assert_eq!(EmbeddedLog::open(&directory).unwrap().append("next").unwrap(), 200);
}

#[test]
fn the_size_limit_of_a_record_is_exact() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, value) =
        (EmbeddedLog::open_with(&directory, small()).unwrap(), vec![7; 16 << 20]);
    let error = log.append([&value[..], &[7]].concat()).unwrap_err();
    assert!(matches!(error, EmbeddedError::TooLarge { .. }), "{error}");
    assert_eq!([log.append(""), log.append(&value), log.append("")].map(Result::unwrap), [0, 1, 2]);
    let sizes: Vec<_> = log.read(0).unwrap().map(|it| it.unwrap().value.len()).collect();
    assert_eq!(sizes, [0, value.len(), 0]);
}

#[test]
fn a_full_log_can_be_read_and_trimmed_and_loses_no_record() {
    let disk = MemoryDisk::new();
    disk.plan_failures(|plan| plan.capacity_bytes = Some(3 << 20));
    let options = EmbeddedOptions::default().disk(Arc::new(disk.clone()));
    let mut log = EmbeddedLog::open_with("/log", options).unwrap();
    let error = loop {
        if let Err(error) = log.append([7; 50_000]).and_then(|_| log.sync()) {
            break error;
        }
    };
    assert!(
        matches!(&error, EmbeddedError::Io(it) if it.kind() == ErrorKind::StorageFull),
        "{error}"
    );
    let (read, last) = (offsets(&mut log), log.end() - 1);
    assert_eq!(read, Vec::from_iter((0..last).map(Some).chain([None])));
    log.trim(last).unwrap();
    while disk.run_submitted().is_some() {}
    log.sync().unwrap();
    assert_eq!(offsets(&mut log), [Some(last)]);
}

#[test]
fn a_log_without_checkpoints_reports_damage_or_keeps_what_it_cuts() {
    // The first flip is in a value, and the second in the length of a batch.
    for (distance, end) in [(0, 200), (-58, 10)] {
        let directory = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
        let open = || {
            let disk = disk.clone();
            let (topic, partition) = ("t".to_owned(), PartitionIndex(0));
            let identity = LogIdentity { topic, topic_id: Uuid([1; 16]), partition };
            let config = Arc::new(LogConfig { segment_bytes: 2_000, ..LogConfig::default() });
            Log::open(disk, &directory.path().join("t-0"), identity, config, 0, OpenKind::UNKNOWN)
                .unwrap()
        };
        let mut log = open();
        for value in (0..200).map(|number| format!("value{number}")) {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.push(NewRecord { value: Some(value.as_bytes()), ..Default::default() }).unwrap();
            let batches = vec![batch.finish().unwrap()];
            log.append_as_leader(batches, LeaderEpoch(0), 0, AppendOptions::default()).unwrap();
            let plan = log.begin_sync().unwrap();
            let result = plan.run(&*disk);
            log.complete_sync(plan, result).unwrap();
        }
        log.close_clean().unwrap();
        let (dir, bytes) = (log.dir().to_owned(), log.size_bytes());
        drop(log);
        flip(&dir, "value10", distance);
        let log = open();
        assert_eq!((log.log_end(), log.damage().is_some()), (EndOffset(end), end == 200));
        let kept: u64 =
            files(&dir, ".damaged-").iter().map(|it| fs::metadata(it).unwrap().len()).sum();
        assert_eq!(log.size_bytes() + kept, bytes);
    }
}
