//! Tests recovery from rare file states that crashes leave behind. `cargo xtask crash` searches for more such states by
//! running consecutive crashes.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;
use std::path::PathBuf;

fn first_file(ending: &str) -> PathBuf {
    partition_dir().join(format!("{:020}.{ending}", 0))
}

fn synced_to(end: i64) -> Checkpointed {
    Checkpointed { recovery_point: EndOffset(end), ..Default::default() }
}

fn dense() -> LogConfig {
    LogConfig { index_interval_bytes: 1, ..small() }
}

/// Simulates one power cut per unsynced change, each losing only that change. Returns the recovered logs.
fn after_each_loss(disk: &MemoryDisk, known: Checkpointed) -> Vec<Log> {
    let recover = |lost: &PendingEffect| {
        let disk = disk.crash(|effect| if effect == lost { Fate::Lost } else { Fate::Kept });
        open_on(&disk, dense(), OpenKind::AfterCrash(known)).unwrap()
    };
    assert!(!disk.pending().is_empty());
    disk.pending().iter().map(recover).collect()
}

fn abort_one(log: &mut Log) {
    append(log, &transactional(1, 0, 0, 1)).unwrap();
    append(log, &marker(1, 0, 0, 0)).unwrap();
}

fn aborts(log: &Log) -> usize {
    log.aborted_transactions(log.log_start()..log.log_end().next()).unwrap().len()
}

#[test]
fn a_deleted_segment_does_not_come_back_without_its_aborts() {
    let (disk, mut log) = new_log(dense());
    abort_one(&mut log);
    log.roll(T0).unwrap();
    append(&mut log, &records(1, 10)).unwrap();
    sync(&mut log, &disk);
    log.delete_records(Offset(2), EndOffset(3)).unwrap();
    log.apply_retention(T0, EndOffset(3)).unwrap();
    for log in after_each_loss(&disk, synced_to(3)) {
        assert_eq!(aborts(&log), usize::from(log.log_start() == Offset(0)));
    }
}

#[test]
fn a_truncated_abort_does_not_hide_the_commit_in_its_place() {
    let (disk, mut log) = new_log(dense());
    abort_one(&mut log);
    log.close_clean().unwrap();
    // Remove the transaction index's checksum file, as in a log that Apache Kafka wrote.
    disk.run(&DiskTask::Unlink(first_file("txncrc"))).unwrap();
    log.truncate_to(EndOffset(1), T0).unwrap();
    append(&mut log, &marker(1, 0, 1, 0)).unwrap();
    sync(&mut log, &disk);
    log.roll(T0).unwrap();
    for log in after_each_loss(&disk, synced_to(2)) {
        assert_eq!(aborts(&log), 0);
    }
}

#[test]
fn zeros_in_the_index_are_not_an_aborted_transaction() {
    let (disk, mut log) = new_log(dense());
    for _ in 0..2 {
        append(&mut log, &records(1, 10)).unwrap();
    }
    let known = log.close_clean().unwrap();
    write_whole_durably(&disk, &first_file("txnindex"), &[0; 34]).unwrap();
    assert_eq!(aborts(&open_on(&disk, dense(), OpenKind::AfterCrash(known)).unwrap()), 0);
}

#[test]
fn a_power_cut_during_a_roll_keeps_the_largest_timestamp() {
    let (disk, mut log) = new_log(dense());
    for later_ms in [100, 300, 90, 90] {
        append(&mut log, &Spec { records: vec![(T0 + later_ms, 10)], ..Spec::default() }).unwrap();
        if later_ms == 100 {
            log.close_clean().unwrap();
        }
    }
    sync(&mut log, &disk);
    log.roll(T0).unwrap();
    for log in after_each_loss(&disk, synced_to(4)) {
        let found = log.offset_for_timestamp(T0 + 200, EndOffset(4)).unwrap();
        assert_eq!(found.map(|found| found.offset), Some(Offset(1)));
    }
}

#[test]
fn a_truncation_by_a_killed_process_is_synced_with_the_next_segment() {
    let (disk, mut log) = new_log(dense());
    append(&mut log, &records(1, 10)).unwrap();
    let kept_bytes = log.size_bytes();
    append(&mut log, &records(5, 10)).unwrap();
    sync(&mut log, &disk);
    disk.open(&first_file("log"), OpenMode::ReadWrite).unwrap().set_length(kept_bytes).unwrap();
    let (disk, kind) = (disk.kill(), OpenKind::AfterCrash(synced_to(1)));
    let mut log = open_on(&disk, dense(), kind).unwrap();
    log.roll(T0).unwrap();
    append(&mut log, &records(1, 20)).unwrap();
    sync(&mut log, &disk);
    let found = open_on(&disk.crash(|_| Fate::Lost), dense(), kind).unwrap();
    assert_eq!(read_all(&found, Offset(0)), read_all(&log, Offset(0)));
}

#[test]
fn records_missing_before_the_log_start_are_not_damage() {
    let (disk, mut log) = new_log(dense());
    append(&mut log, &records(6, 10)).unwrap();
    let known = Checkpointed { log_start: Offset(8), ..synced_to(7) };
    let log = open_on(&disk, dense(), OpenKind::AfterCrash(known)).unwrap();
    assert_eq!((log.damage().is_none(), log.log_end()), (true, EndOffset(8)));
}

#[test]
fn a_torn_epoch_checkpoint_is_replaced_in_an_empty_log_too() {
    let (disk, mut log) = new_log(dense());
    log.truncate_fully_and_start_at(Offset(5), T0).unwrap();
    let known = log.close_clean().unwrap();
    let path = partition_dir().join("leader-epoch-checkpoint");
    write_whole_durably(&disk, &path, b"").unwrap();
    open_on(&disk, dense(), OpenKind::AfterCleanStop(known)).unwrap();
    assert_eq!(read_whole(&disk, &path, 100).unwrap().unwrap(), "0\n0\n");
}

#[test]
fn a_close_that_replaces_both_indexes_syncs_the_other_files_too() {
    let (disk, mut log) = new_log(dense());
    for _ in 0..2 {
        append(&mut log, &records(1, 10)).unwrap();
    }
    sync(&mut log, &disk);
    for ending in ["index", "timeindex"] {
        write_whole_durably(&disk, &first_file(ending), &[1; 24]).unwrap();
    }
    if let Some(plan) = log.prepare_close().unwrap() {
        let synced = plan.run(&disk);
        log.end_close(Some(plan), synced).unwrap();
    }
    log.close_clean().unwrap();
    assert_eq!(disk.pending(), []);
}
