//! Tests a log directory's identity, checkpoints and shutdown.

use crate::common::*;
use headwater_log::check::{
    CheckpointedState, Meaning, Severity, check_log_dir, check_whole_log_dir, plan_repair,
};
use headwater_log::*;
use headwater_types::*;
use std::path::Path;
use std::sync::Arc;

fn options() -> LogDirOptions {
    LogDirOptions::new(BrokerId(1), None, Uuid([9; 16]))
}

fn open(disk: &MemoryDisk, options: LogDirOptions) -> Result<LogDir, LogDirError> {
    LogDir::open(Arc::new(disk.clone()), Path::new("/data"), options)
}

fn checkpoint(log: &Log) -> (LogIdentity, PartitionCheckpoint) {
    let checkpoint = PartitionCheckpoint {
        recovery_point: log.recovery_point(),
        log_start: log.log_start(),
        high_watermark: log.log_end(),
        cleaned_to: log.cleaned_to(),
    };
    (log.identity().clone(), checkpoint)
}

#[test]
fn a_partially_created_partition_is_removed_unless_it_has_a_segment() {
    let disk = memory_disk();
    drop(open(&disk, options()).unwrap());
    for file in
        ["t-0/partition.metadata.tmp", "t-1/partition.metadata.tmp", "t-1/00000000000000000000.log"]
    {
        let path = Path::new("/data").join(file);
        disk.create_folder(path.parent().unwrap()).unwrap();
        disk.open(&path, OpenMode::Truncate).unwrap();
    }
    let log_dir = open(&disk, options()).unwrap();
    let found: Vec<_> = log_dir.found().iter().map(|found| found.partition.0).collect();
    assert_eq!(found, [1]);
    assert!(disk.list(Path::new("/data/t-0")).is_err());
}

#[test]
fn a_log_directory_keeps_its_identity() {
    let disk = memory_disk();
    let log_dir = open(&disk, options()).unwrap();
    assert_eq!(log_dir.directory_id(), Uuid([9; 16]));
    assert_eq!(log_dir.cluster_id(), None);
    log_dir.adopt_cluster("c1").unwrap();
    assert!(matches!(log_dir.adopt_cluster("c2"), Err(LogDirError::Foreign { .. })));
    let second = open(&disk, options());
    assert!(matches!(second, Err(LogDirError::InUse { .. })));
    assert!(second.unwrap_err().to_string().contains("/data is in use by another broker"));
    drop(log_dir);
    let disk = disk.crash(|_| Fate::Lost);
    let other_id = LogDirOptions { new_directory_id: Uuid([8; 16]), ..options() };
    let log_dir = open(&disk, other_id).unwrap();
    assert_eq!(log_dir.directory_id(), Uuid([9; 16]));
    assert_eq!(log_dir.cluster_id().as_deref(), Some("c1"));
    drop(log_dir);
    for foreign in [
        LogDirOptions { node: BrokerId(2), ..options() },
        LogDirOptions { cluster_id: Some("c2".into()), ..options() },
    ] {
        assert!(matches!(open(&disk, foreign), Err(LogDirError::Foreign { .. })));
    }
}

#[test]
fn a_directory_with_foreign_contents_is_rejected() {
    let disk = memory_disk();
    disk.create_folder(Path::new("/data/photos")).unwrap();
    let refused = open(&disk, options()).unwrap_err();
    assert!(refused.to_string().contains("photos"), "{refused}");
    let disk = memory_disk();
    write_whole_durably(&disk, Path::new("/data/meta.properties"), b"version=2\nnode.id=1\n")
        .unwrap();
    assert!(open(&disk, options()).unwrap_err().to_string().contains("newer"));
}

#[test]
fn a_clean_shutdown_marker_is_valid_for_one_start() {
    let disk = memory_disk();
    let log_dir = open(&disk, options()).unwrap();
    assert_eq!(log_dir.clean_shutdown(), None);
    let mut log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
    for _ in 0..5 {
        append(&mut log, &records(3, 200)).unwrap();
    }
    log.close_clean().unwrap();
    log_dir.close_clean(&[checkpoint(&log)], 42).unwrap();
    drop(log_dir);
    let disk = disk.crash(|_| Fate::Lost);
    let log_dir = open(&disk, options()).unwrap();
    assert_eq!(log_dir.clean_shutdown(), Some(CleanShutdown { broker_epoch: 42 }));
    let found = log_dir.found();
    assert_eq!(found.len(), 1);
    assert_eq!((found[0].topic.as_str(), found[0].partition), ("orders", PartitionIndex(3)));
    assert_eq!(found[0].topic_id, Some(identity().topic_id));
    assert_eq!(log_dir.checkpoint("orders", PartitionIndex(3)).recovery_point, EndOffset(15));
    let log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
    assert_eq!(log.log_end(), EndOffset(15));
    drop(log_dir);
    let log_dir = open(&disk.crash(|_| Fate::Lost), options()).unwrap();
    assert_eq!(log_dir.clean_shutdown(), None);
}

/// This guards against stale file handles: those of closed segments are cached by path, and the new log has the same
/// path.
#[test]
fn a_new_log_does_not_read_the_files_of_a_deleted_log_with_the_same_name() {
    let place = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
    let log_dir = LogDir::open(Arc::clone(&disk), place.path(), options()).unwrap();
    for (topic_id, value_size) in [(Uuid([7; 16]), 10), (Uuid([8; 16]), 20)] {
        let identity = LogIdentity { topic_id, ..identity() };
        let mut log = log_dir.open_log(identity.clone(), Arc::new(small()), T0).unwrap();
        let spec = records(1, value_size);
        append(&mut log, &spec).unwrap();
        log.roll(T0).unwrap();
        sync(&mut log, &*disk);
        assert_eq!(read_all(&log, Offset(0)), spec.placed(0, 0));
        log_dir.delete_log(&identity, topic_id).unwrap();
    }
}

#[test]
fn a_new_log_inherits_nothing_from_a_deleted_log_with_the_same_name() {
    let disk = memory_disk();
    let log_dir = open(&disk, options()).unwrap();
    let mut log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
    append(&mut log, &records(3, 200)).unwrap();
    sync(&mut log, &disk);
    log_dir.write_checkpoints(&[checkpoint(&log)]).unwrap();
    log_dir.delete_log(&identity(), Uuid([3; 16])).unwrap();
    drop(log);
    let names: Vec<String> =
        disk.list(Path::new("/data")).unwrap().into_iter().map(|entry| entry.name).collect();
    assert!(names.contains(&"orders-3.03030303030303030303030303030303-delete".into()));
    let next = LogIdentity { topic_id: Uuid([8; 16]), ..identity() };
    let mut log = log_dir.open_log(next.clone(), Arc::new(small()), T0).unwrap();
    assert_eq!(log.log_end(), EndOffset(0));
    append(&mut log, &records(1, 1)).unwrap();
    assert_eq!(log_dir.checkpoint("orders", PartitionIndex(3)), PartitionCheckpoint::default());
    drop(log_dir);
    // The recreated topic must not inherit the deleted topic's recovery point, whether or not unsynced writes survive
    // the crash.
    for fate in [Fate::Lost, Fate::Kept] {
        let log_dir = open(&disk.crash(|_| fate), options()).unwrap();
        assert_eq!(log_dir.checkpoint("orders", PartitionIndex(3)), PartitionCheckpoint::default());
        log_dir.remove_deleted().unwrap();
        let entries = log_dir.disk().list(Path::new("/data")).unwrap();
        assert!(entries.iter().all(|entry| !entry.name.ends_with("-delete")));
    }
}

#[test]
fn the_cleaner_offset_is_checkpointed_as_in_kafka() {
    let disk = memory_disk();
    let log_dir = open(&disk, options()).unwrap();
    let config = Arc::new(LogConfig { cleanup_compact: true, ..small() });
    let mut log = log_dir.open_log(identity(), Arc::clone(&config), T0).unwrap();
    append(&mut log, &records(3, 200)).unwrap();
    crate::compaction::close(&mut log, &disk);
    log_dir.write_checkpoints(&[checkpoint(&log)]).unwrap();
    let file = || {
        let path = Path::new("/data/cleaner-offset-checkpoint");
        String::from_utf8(read_whole(&disk, path, 1000).unwrap().unwrap().to_vec()).unwrap()
    };
    assert_eq!(file(), "0\n0\n");
    crate::compaction::clean(&mut log, &mut crate::compaction::map(), T0).unwrap();
    append(&mut log, &records(1, 200)).unwrap();
    crate::compaction::close(&mut log, &disk);
    log_dir.write_checkpoints(&[checkpoint(&log)]).unwrap();
    assert_eq!(file(), "0\n2\norders 3 3\n#crc32=3a7ef428 0 0\n");
    drop((log, log_dir));
    let log_dir = open(&disk.crash(|_| Fate::Lost), options()).unwrap();
    let mut log = log_dir.open_log(identity(), config, T0).unwrap();
    assert_eq!(log.cleaned_to(), Offset(3));
    log.truncate_to(EndOffset(1), T0).unwrap();
    // Truncation removes whole batches, and offset 1 is inside the first batch, so the log is now empty.
    assert_eq!((log.log_end(), log.cleaned_to()), (EndOffset(0), Offset(0)));
}

#[test]
fn checkpoints_of_partitions_that_are_gone_are_dropped() {
    let ghost = LogIdentity { topic: "ghost".into(), ..identity() };
    let known = PartitionCheckpoint { recovery_point: EndOffset(7), ..Default::default() };
    let empty = PartitionCheckpoint { log_start: Offset(7), ..known };
    let deleted = format!("/data/ghost-3.{:032x}-delete", u128::from_be_bytes([7; 16]));
    for (checkpoint, gone, left) in [
        // Removing `.headwater-topics` leaves the checkpoint entry without a topic id, as in older releases. The entry
        // is dropped.
        (known, Some("/data/.headwater-topics"), "0\n0\n"),
        (empty, None, "0\n0\n"),
        (known, Some(deleted.as_str()), "0\n0\n"),
        // The checkpoint entry is kept, because the log had durable records and was never deleted.
        (known, None, "0\n2\nghost 3 7\n#crc32=18321434 0 0\n"),
    ] {
        let disk = memory_disk();
        let log_dir = open(&disk, options()).unwrap();
        log_dir.write_checkpoints(&[(ghost.clone(), checkpoint)]).unwrap();
        drop(log_dir);
        match gone {
            Some(path) if path.ends_with("-delete") => {
                disk.create_folder(Path::new(path)).unwrap();
            }
            Some(path) => disk.run(&DiskTask::Unlink(path.into())).unwrap(),
            None => {}
        }
        let disk = disk.crash(|_| Fate::Kept);
        drop(open(&disk, options()).unwrap());
        let path = Path::new("/data/recovery-point-offset-checkpoint");
        let text = read_whole(&disk.crash(|_| Fate::Lost), path, 1000).unwrap().unwrap();
        assert_eq!(&text[..], left.as_bytes(), "{checkpoint:?}, {gone:?}");
    }
}

fn other(topic: &str, id: u8) -> LogIdentity {
    LogIdentity { topic: topic.into(), topic_id: Uuid([id; 16]), ..identity() }
}

/// Where a log's durable end was last recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndRecordedIn {
    Journal,
    Checkpoint,
    CleanStop,
}

/// Returns a disk with two logs of six records each. `known_to` selects where their end offsets are recorded.
fn disk_with_two_logs(known_to: EndRecordedIn) -> MemoryDisk {
    let disk = memory_disk();
    let log_dir = open(&disk, options()).unwrap();
    let beside = other("beside", 5);
    let open_log = |identity| log_dir.open_log(identity, Arc::new(small()), T0).unwrap();
    let mut logs = [identity(), beside].map(open_log);
    for _ in 0..2 {
        for log in &mut logs {
            append(log, &records(3, 200)).unwrap();
        }
        let plans = logs.each_mut().map(|log| log.begin_sync().unwrap());
        disk.run(&log_dir.commit_task(&plans)).unwrap();
        for (log, plan) in logs.iter_mut().zip(plans) {
            log.complete_sync(plan, Ok(())).unwrap();
        }
    }
    let mut close = || {
        logs.each_mut().map(|log| {
            log.close_clean().unwrap();
            checkpoint(log)
        })
    };
    match known_to {
        EndRecordedIn::Journal => {}
        EndRecordedIn::Checkpoint => log_dir.write_checkpoints(&close()).unwrap(),
        EndRecordedIn::CleanStop => log_dir.close_clean(&close(), 7).unwrap(),
    }
    drop(log_dir);
    let found = disk.crash(|_| Fate::Lost);
    // Open the log directory once, so that the journal is replayed into the logs' files.
    if known_to != EndRecordedIn::CleanStop {
        drop(open(&found, options()).unwrap());
    }
    found.crash(|_| Fate::Kept)
}

fn lose_dir(disk: &MemoryDisk) -> MemoryDisk {
    disk.run(&DiskTask::RemoveFolder("/data/orders-3".into())).unwrap();
    disk.crash(|_| Fate::Kept)
}

#[test]
fn a_log_whose_directory_is_missing_is_not_treated_as_new() {
    for known_to in [EndRecordedIn::Journal, EndRecordedIn::Checkpoint, EndRecordedIn::CleanStop] {
        let mut disk = lose_dir(&disk_with_two_logs(known_to));
        let report = check_log_dir(&disk, Path::new("/data")).unwrap();
        let found: Vec<_> = report.findings.iter().map(|finding| finding.meaning).collect();
        // The check reports the missing log only after a clean shutdown. After a crash, the checkpoint entry may simply
        // be outdated.
        let expected: &[_] = if report.clean_stop { &[Meaning::Missing] } else { &[] };
        assert_eq!(found, expected, "{known_to:?}");
        // The next start also reports the missing records, and so does a start after a power loss.
        for fate in [Fate::Kept, Fate::Lost, Fate::Kept] {
            let log_dir = open(&disk, options()).unwrap();
            assert!(log_dir.expects_log(&identity()), "{known_to:?}");
            let mut log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
            let damage = log.damage().unwrap_or_else(|| panic!("{known_to:?}"));
            assert_eq!(damage.offset, Offset(0));
            assert_eq!(log.log_end(), EndOffset(6));
            append(&mut log, &records(1, 10)).expect_err("a damaged log takes nothing");
            log_dir.write_checkpoints(&[checkpoint(&log)]).unwrap();
            drop(log_dir);
            disk = disk.crash(|_| fate);
        }
    }
}

/// The repair may restart the log without its records, because running a repair means that the operator accepts their
/// loss.
#[test]
fn a_repair_restarts_a_log_whose_directory_is_missing() {
    for known_to in [EndRecordedIn::Journal, EndRecordedIn::Checkpoint, EndRecordedIn::CleanStop] {
        let disk = lose_dir(&disk_with_two_logs(known_to));
        // The repair must behave the same whether or not an earlier startup has detected the missing directory.
        for was_started in [false, true] {
            let disk = disk.crash(|_| Fate::Kept);
            let log_dir = open(&disk, options()).unwrap();
            if was_started {
                drop(log_dir.open_log(identity(), Arc::new(small()), T0).unwrap());
            }
            let known_end = log_dir.known_end(&identity());
            assert_eq!(known_end, EndOffset(6));
            let checkpointed_state = check_log_dir(&disk, Path::new("/data")).unwrap();
            let checkpointed_state =
                checkpointed_state.checkpointed_state("orders", PartitionIndex(3));
            let checkpointed_state =
                CheckpointedState { recovery_point: Some(known_end), ..checkpointed_state };
            let path = Path::new("/data/orders-3");
            let plan = plan_repair(&disk, path, &checkpointed_state, &mut |_| {}).unwrap();
            let new_end = plan.new_end().unwrap();
            let what = "start empty at offset 6: offsets 0..5 are lost";
            assert_eq!(new_end.to_string(), what);
            assert_eq!((plan.lost(), plan.left()), (vec![new_end.lost], &[][..]));
            let mended = plan.execute(&disk, &mut |_| {}).unwrap();
            assert_eq!(mended.end, known_end);
            assert!(mended.severity() < Some(Severity::Damage), "{:?}", mended.findings);
            log_dir.forget_end(&identity()).unwrap();
            let point = PartitionCheckpoint { recovery_point: mended.end, ..Default::default() };
            log_dir.write_checkpoints(&[(identity(), point)]).unwrap();
            drop(log_dir);
            // The repaired log starts at the old end offset, so a consumer that committed that offset can resume.
            let log_dir = open(&disk.crash(|_| Fate::Kept), options()).unwrap();
            let mut log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
            assert_eq!(log.damage(), None, "{known_to:?}");
            assert_eq!(log.log_start(), Offset(6));
            assert_eq!(append(&mut log, &records(1, 10)).unwrap().first, Offset(6));
        }
    }
}

#[test]
fn a_partition_that_was_never_written_is_not_reported_missing() {
    let disk = memory_disk();
    let log_dir = open(&disk, options()).unwrap();
    let mut log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
    log.close_clean().unwrap();
    log_dir.close_clean(&[checkpoint(&log)], 7).unwrap();
    drop(log_dir);
    assert!(disk.list(Path::new("/data/orders-3")).is_err(), "it has no directory");
    assert_eq!(check_whole_log_dir(&disk, Path::new("/data")).unwrap(), []);
}

/// Simulates a crash after a partition was removed but before the next periodic checkpoint, which could otherwise make
/// the partition look lost.
#[test]
fn a_deleted_or_moved_partition_is_not_reported_missing() {
    for moved in [false, true] {
        let disk = memory_disk();
        let log_dir = open(&disk, options()).unwrap();
        let mut log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
        append(&mut log, &records(3, 200)).unwrap();
        sync(&mut log, &disk);
        let said = [checkpoint(&log)];
        log_dir.write_checkpoints(&said).unwrap();
        // Simulate a race: a checkpoint writer has already read the log's offsets, but writes them only after the log
        // was moved or deleted.
        let turn = log_dir.lock_checkpoints();
        match moved {
            true => log_dir.hand_over(&identity(), Uuid([3; 16])).unwrap(),
            false => log_dir.delete_log(&identity(), identity().topic_id).unwrap(),
        }
        let at_once = disk.crash(|_| Fate::Lost);
        turn.write(&said).unwrap();
        for disk in [at_once, disk.crash(|_| Fate::Lost)] {
            let report = check_log_dir(&disk, Path::new("/data")).unwrap();
            assert_eq!((report.lost_partitions(), &report.findings[..]), (&[][..], &[][..]));
            assert!(!open(&disk, options()).unwrap().expects_log(&identity()), "moved: {moved}");
        }
    }
}

#[test]
fn a_partially_created_partition_directory_is_not_damage_after_a_clean_stop() {
    let disk = memory_disk();
    let path = Path::new("/data/orders-3/partition.metadata");
    let log_dir = open(&disk, options()).unwrap();
    disk.create_folder(Path::new("/data/orders-3")).unwrap();
    disk.open(path, OpenMode::Create).unwrap();
    // The empty file simulates a crash during partition creation. Now shut down cleanly without having opened that log.
    log_dir.close_clean(&[], 7).unwrap();
    drop(log_dir);
    let log_dir = open(&disk, options()).unwrap();
    let mut log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
    assert_eq!(log.log_end(), EndOffset(0));
    append(&mut log, &records(1, 1)).unwrap();
    let text = read_whole(&disk, path, 1000).unwrap().unwrap();
    assert!(text.ends_with(identity().topic_id.to_string().as_bytes()), "{text:?}");
}

#[test]
fn a_log_directory_that_fails_to_open_keeps_its_clean_shutdown_marker() {
    let disk = memory_disk();
    open(&disk, options()).unwrap().close_clean(&[], 7).unwrap();
    let log_dir = Path::new("/data/recovery-point-offset-checkpoint");
    disk.run(&DiskTask::Unlink(log_dir.into())).unwrap();
    disk.create_folder(log_dir).unwrap();
    open(&disk, options()).unwrap_err();
    disk.run(&DiskTask::RemoveFolder(log_dir.into())).unwrap();
    assert_eq!(
        open(&disk, options()).unwrap().clean_shutdown(),
        Some(CleanShutdown { broker_epoch: 7 })
    );
}

#[test]
fn a_new_log_directory_may_contain_file_system_and_git_entries() {
    for (name, is_taken) in [
        (".gitkeep", true),
        (".snapshot", true),
        ("lost+found", true),
        ("photos", false),
        // Only a broker creates the following entries. A log directory that has one is rejected: it was used before, so
        // its `meta.properties` must have been lost.
        (".kafka_cleanshutdown", false),
        (".headwater-journal-0", false),
        ("orders-0", false),
    ] {
        let disk = memory_disk();
        disk.create_folder(&Path::new("/data").join(name)).unwrap();
        let opened = open(&disk, options());
        assert_eq!(opened.is_ok(), is_taken, "{name}: {opened:?}");
    }
}

#[test]
fn only_a_log_directory_without_partitions_is_formatted() {
    let disk = memory_disk();
    let path = Path::new("/data");
    let id = |byte| LogDirOptions { new_directory_id: Uuid([byte; 16]), ..options() };
    LogDir::format(&disk, path, id(3)).unwrap();
    // A broker that starts on an empty mount point opens the directory. That must not prevent formatting it later as
    // the replacement for a lost log directory.
    drop(open(&disk, id(9)).unwrap());
    LogDir::format(&disk, path, id(4)).unwrap();
    assert_eq!(open(&disk, id(9)).unwrap().directory_id(), Uuid([4; 16]));
    let survey = inspect_log_dir(&disk, path).unwrap();
    assert_eq!((survey.partitions, survey.has_own_files), (0, false));
    open(&disk, id(9)).unwrap().adopt_cluster("c").unwrap();
    let survey = inspect_log_dir(&disk.crash(|_| Fate::Lost), path).unwrap();
    assert_eq!((survey.cluster_id.as_deref(), survey.has_own_files), (Some("c"), true));
    disk.create_folder(&path.join("orders-0")).unwrap();
    let survey = inspect_log_dir(&disk, path).unwrap();
    assert!(survey.has_identity);
    assert_eq!((survey.partitions, survey.metadata), (1, MetadataLog::Missing));
    let refused = LogDir::format(&disk, path, id(5)).unwrap_err();
    assert!(refused.to_string().contains("only an empty directory"), "{refused}");
}

#[test]
fn a_replacement_log_directory_is_flagged_as_new_until_that_is_acknowledged() {
    let path = Path::new("/data");
    let begins_anew = |disk: &MemoryDisk| open(disk, options()).unwrap().is_replacement();
    let disk = memory_disk();
    let log_dir = open(&disk, options()).unwrap();
    assert!(!log_dir.is_replacement(), "it has an id that nobody knows");
    log_dir.adopt_cluster("c").unwrap();
    drop(log_dir);
    assert!(!begins_anew(&disk), "it was used");
    LogDir::format(&disk, path, options()).unwrap();
    assert!(begins_anew(&disk));
    let disk = disk.crash(|_| Fate::Lost);
    assert!(begins_anew(&disk), "nobody was told before the crash");
    open(&disk, options()).unwrap().clear_replacement().unwrap();
    assert!(!begins_anew(&disk.crash(|_| Fate::Lost)));

    // An operator copies `meta.properties` into an empty directory.
    let meta = path.join("meta.properties");
    let text = read_whole(&disk, &meta, 1_000).unwrap().unwrap();
    let disk = memory_disk();
    disk.create_folder(path).unwrap();
    write_whole_durably(&disk, &meta, &text).unwrap();
    assert!(begins_anew(&disk));
}

#[test]
fn a_log_without_a_directory_is_new_if_no_records_are_expected() {
    for known_to in [EndRecordedIn::Journal, EndRecordedIn::Checkpoint, EndRecordedIn::CleanStop] {
        let open_new = |disk: &MemoryDisk, identity: LogIdentity| {
            let log_dir = open(disk, options()).unwrap();
            let expected = log_dir.expects_log(&identity);
            let mut log = log_dir.open_log(identity, Arc::new(small()), T0).unwrap();
            assert_eq!((log.log_start(), log.log_end()), (Offset(0), EndOffset(0)));
            assert!(!expected && log.damage().is_none(), "{known_to:?}");
            append(&mut log, &records(1, 10)).unwrap();
        };
        // A log that never held a record opens as a new log, without reporting damage.
        let never = other("never", 6);
        open_new(&disk_with_two_logs(known_to), never);
        // The topic was recreated with the same name and a new id.
        let renewed = LogIdentity { topic_id: Uuid([8; 16]), ..identity() };
        open_new(&lose_dir(&disk_with_two_logs(known_to)), renewed);
        // The log was deleted or moved to another log directory, and is now created in this one again.
        for fate in [Fate::Lost, Fate::Kept] {
            let disk = disk_with_two_logs(known_to);
            let log_dir = open(&disk, options()).unwrap();
            log_dir.hand_over(&identity(), identity().topic_id).unwrap();
            drop(log_dir);
            open_new(&disk.crash(|_| fate), identity());
        }
    }
}

#[test]
fn a_new_log_directory_and_its_new_parents_are_durable() {
    let disk = memory_disk();
    let path = Path::new("/data/deep/deeper");
    drop(LogDir::open(Arc::new(disk.clone()), path, options()).unwrap());
    let disk = disk.crash(|_| Fate::Lost);
    let other_id = LogDirOptions { new_directory_id: Uuid([8; 16]), ..options() };
    let log_dir = LogDir::open(Arc::new(disk), path, other_id).unwrap();
    assert_eq!(log_dir.directory_id(), Uuid([9; 16]));
}

/// Returns a disk after a clean shutdown. Its one log holds offsets 1 to 4, inclusive.
fn stopped_with_records() -> MemoryDisk {
    let disk = memory_disk();
    let log_dir = open(&disk, options()).unwrap();
    let mut log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
    append(&mut log, &records(5, 20)).unwrap();
    log.close_clean().unwrap();
    let (identity, known) = checkpoint(&log);
    log_dir
        .close_clean(&[(identity, PartitionCheckpoint { log_start: Offset(1), ..known })], 7)
        .unwrap();
    disk.crash(|_| Fate::Lost)
}

#[test]
fn a_corrupt_digit_in_a_checkpoint_loses_no_record_and_is_recorded() {
    for name in ["log-start-offset-checkpoint", "recovery-point-offset-checkpoint"] {
        let disk = stopped_with_records();
        let digit = "0\n2\norders 3 ".len() as u64;
        assert!(disk.flip_bit(&Path::new("/data").join(name), digit * 8 + 1));
        let log_dir = open(&disk, options()).unwrap();
        assert_eq!(log_dir.damaged_files(), [name]);
        let log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
        assert!(log.log_start() <= Offset(1) && log.damage().is_none(), "{name}");
        assert_eq!(log.log_end(), EndOffset(5));
        log_dir.write_checkpoints(&[checkpoint(&log)]).unwrap();
        let again = open(&disk.crash(|_| Fate::Lost), options()).unwrap();
        assert_eq!((again.damaged_files().len(), again.unsynced_at_open()), (0, None));
    }
}

#[test]
fn a_wrong_letter_in_a_topic_id_makes_a_damaged_log_and_not_an_empty_one() {
    let disk = stopped_with_records();
    let letter = "version: 0\ntopic_id: ".len() as u64;
    assert!(disk.flip_bit(Path::new("/data/orders-3/partition.metadata"), letter * 8));
    let log_dir = open(&disk, options()).unwrap();
    assert!(log_dir.expects_log(&identity()));
    let log = log_dir.open_log(identity(), Arc::new(small()), T0).unwrap();
    assert_eq!((log.damage().is_some(), log.log_end()), (true, EndOffset(5)));
    assert!(disk.list(Path::new("/data")).unwrap().iter().any(|one| one.name.ends_with("-stray")));
}

#[test]
fn strays_with_the_same_topic_id_are_all_kept() {
    let disk = memory_disk();
    for round in 0..9 {
        let log_dir = open(&disk, options()).unwrap();
        let identity = LogIdentity { topic_id: Uuid([1 + round % 2; 16]), ..identity() };
        let mut log = log_dir.open_log(identity, Arc::new(small()), T0).unwrap();
        append(&mut log, &records(1, 1)).unwrap();
    }
    let entries = disk.list(Path::new("/data")).unwrap();
    assert_eq!(entries.iter().filter(|entry| entry.name.ends_with("-stray")).count(), 8);
    // Only one stray directory is named after the topic id on disk; the others must get unrelated ids. If the id on
    // disk is corrupt, a small variation of it could accidentally be the real topic id.
    let near = entries.iter().filter(|entry| entry.name.contains(&"01".repeat(12)));
    assert_eq!(near.count(), 1);
}

#[test]
fn a_new_topic_does_not_inherit_records_whose_topic_id_is_torn() {
    let disk = memory_disk();
    let before = open(&disk, options()).unwrap();
    let mut log = before.open_log(identity(), Arc::new(small()), T0).unwrap();
    append(&mut log, &records(3, 1)).unwrap();
    log.close_clean().unwrap();
    before.write_checkpoints(&[checkpoint(&log)]).unwrap();
    let disk = disk.kill();
    disk.open(&partition_dir().join("partition.metadata"), OpenMode::Truncate).unwrap();
    let after = open(&disk, options()).unwrap();
    assert_eq!(after.found()[0].topic_id, Some(identity().topic_id));
    let successor = LogIdentity { topic_id: Uuid([77; 16]), ..identity() };
    let log = after.open_log(successor, Arc::new(small()), T0).unwrap();
    assert_eq!((log.log_end(), log.damage()), (EndOffset(0), None));
}

#[test]
fn a_log_directory_from_an_interrupted_start_is_durable_after_the_next_start() {
    let open = |disk: &MemoryDisk, id| {
        let options = LogDirOptions::new(BrokerId(1), None, Uuid([id; 16]));
        let log_dir = LogDir::open(Arc::new(disk.clone()), Path::new("/var/lib/data"), options);
        log_dir.map(|log_dir| log_dir.directory_id())
    };
    for operations in 0.. {
        let disk = MemoryDisk::new();
        disk.plan_failures(|plan| plan.all_from = Some(operations));
        let is_whole = open(&disk, 1).is_ok();
        let disk = disk.kill();
        let told = open(&disk, 2).unwrap();
        assert_eq!(open(&disk.crash(|_| Fate::Lost), 3).unwrap(), told, "{operations}");
        if is_whole {
            break;
        }
    }
}

#[test]
fn a_denied_sync_of_a_parent_directory_is_ignored_unless_it_has_a_new_entry() {
    let created = ["/data", "/new"].map(Path::new).map(|path| {
        let (trial, disk) = (memory_disk(), memory_disk());
        create_dir_durably(&trial, path).unwrap();
        let refusal = (trial.operations() - 1, std::io::ErrorKind::PermissionDenied);
        disk.plan_failures(|plan| plan.by_ordinal.extend([refusal]));
        create_dir_durably(&disk, path).is_ok()
    });
    assert_eq!(created, [true, false]);
}
