//! Tests of log recovery: torn writes at the tail, corrupt indexes, and corruption below the recovery point.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;
use std::path::{Path, PathBuf};

fn file(base: i64, extension: &str) -> PathBuf {
    partition_dir().join(format!("{base:020}.{extension}"))
}

fn overwrite(disk: &MemoryDisk, path: &Path, content: &[u8]) {
    let file = disk.open(path, OpenMode::Truncate).unwrap();
    file.write_at(&[content], 0).unwrap();
}

fn content(disk: &MemoryDisk, path: &Path) -> Vec<u8> {
    read_whole(disk, path, 1 << 20).unwrap().unwrap().to_vec()
}

/// Builds a synced log with several segments.
fn filled() -> (MemoryDisk, Log) {
    let (disk, mut log) = new_log(small());
    for n in 0..30 {
        append(&mut log, &from_producer(1, 0, n * 2, 2)).unwrap();
        append(&mut log, &records(1, 60)).unwrap();
    }
    assert!(log.segments_count() >= 3);
    sync(&mut log, &disk);
    (disk, log)
}

fn synced_to(end: i64) -> OpenKind {
    OpenKind::AfterCrash(Checkpointed { recovery_point: EndOffset(end), ..Default::default() })
}

#[test]
fn a_tail_torn_at_any_byte_is_truncated() {
    let (disk, log) = filled();
    let all = read_all(&log, Offset(0));
    let active = log_bases(&disk).pop().unwrap();
    let bytes = content(&disk, &file(active, "log"));
    let last = records(1, 60).bytes().len();
    let before = all.len() - last;
    for cut in 1..=last {
        for zeros in [0, 1, cut, 5000] {
            let disk = disk.crash(|_| Fate::Kept);
            let mut torn = bytes[..bytes.len() - cut].to_vec();
            torn.resize(torn.len() + zeros, 0);
            if torn.starts_with(&bytes) {
                continue; // The batch itself ends with a zero.
            }
            overwrite(&disk, &file(active, "log"), &torn);
            let mut log = open_on(&disk, small(), synced_to(89)).unwrap();
            assert_eq!(log.log_end(), EndOffset(89));
            let torn_bytes = torn.len() - (bytes.len() - last);
            let recovered =
                Recovered { walked_bytes: torn.len() as u64, cut_bytes: torn_bytes as u64 };
            assert_eq!(log.recovered(), Some(recovered));
            assert_eq!(read_all(&log, Offset(0)), all[..before], "cut {cut} zeros {zeros}");
            assert_eq!(append(&mut log, &records(1, 60)).unwrap().first, Offset(89));
            assert_eq!(read_all(&log, Offset(0)), all);
        }
    }
}

fn log_bases(disk: &MemoryDisk) -> Vec<i64> {
    let entries = disk.list(&partition_dir()).unwrap();
    let names = entries.iter().filter_map(|entry| entry.name.strip_suffix(".log"));
    names.map(|name| name.parse().unwrap()).collect()
}

#[test]
fn a_flipped_bit_truncates_past_the_recovery_point_and_is_damage_below_it() {
    let (disk, log) = filled();
    let all = read_all(&log, Offset(0));
    let active = log_bases(&disk).pop().unwrap();
    let bytes = content(&disk, &file(active, "log"));
    let first = from_producer(1, 0, 0, 2).bytes().len();
    for bit in 0..first * 8 {
        // Skip the leader epoch field, because the checksum does not cover it.
        if (12 * 8..16 * 8).contains(&bit) {
            continue;
        }
        let disk = disk.crash(|_| Fate::Kept);
        let mut damaged = bytes.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        overwrite(&disk, &file(active, "log"), &damaged);
        let recovered = open_on(&disk, small(), synced_to(active));
        // Use a weaker check for flips in the base offset (the first 8 bytes). A larger base offset looks like a
        // compaction gap, and only the next batch reveals the damage.
        if bit < 8 * 8 {
            let Ok(log) = recovered else { continue };
            assert!(log.log_end().0 != 90 || read_all(&log, Offset(0)).len() == all.len());
            continue;
        }
        let log = recovered.unwrap();
        assert_eq!(log.log_end(), EndOffset(active), "bit {bit}");
        let disk2 = disk.crash(|_| Fate::Kept);
        drop(log);
        let _ = disk2;
    }
    let disk = disk.crash(|_| Fate::Kept);
    let mut damaged = bytes.clone();
    damaged[16] = 99;
    overwrite(&disk, &file(active, "log"), &damaged);
    let log = open_on(&disk, small(), synced_to(90)).unwrap();
    let damage = log.damage().unwrap();
    assert_eq!((&damage.file, damage.position), (&file(active, "log"), 0));
    assert_eq!((damage.offset, log.log_end()), (Offset(active), EndOffset(90)));
}

#[test]
fn corrupt_indexes_do_not_change_reads() {
    let (disk, mut log) = filled();
    let all = read_all(&log, Offset(0));
    let known = log.close_clean().unwrap();
    let kinds = [OpenKind::AfterCleanStop(known), synced_to(90), OpenKind::UNKNOWN];
    let bases = log_bases(&disk);
    type Damage = fn(&mut Vec<u8>);
    let ways: [(&str, Damage); 6] = [
        ("empty", |bytes| bytes.clear()),
        ("cut", |bytes| bytes.truncate(bytes.len().saturating_sub(3))),
        ("random", |bytes| {
            bytes.iter_mut().enumerate().for_each(|(n, byte)| *byte = (n * 37) as u8)
        }),
        ("zeros", |bytes| bytes.fill(0)),
        ("shifted", |bytes| bytes.iter_mut().for_each(|byte| *byte = byte.wrapping_add(3))),
        ("long", |bytes| bytes.extend([0xff; 24])),
    ];
    for kind in kinds {
        for extension in ["index", "timeindex"] {
            for base in &bases {
                for (way, damage) in &ways {
                    let disk = disk.crash(|_| Fate::Kept);
                    let mut bytes = content(&disk, &file(*base, extension));
                    damage(&mut bytes);
                    overwrite(&disk, &file(*base, extension), &bytes);
                    let log = open_on(&disk, small(), kind).unwrap();
                    for from in [0, 1, 17, 44, 60, 88] {
                        let read = read_all(&log, Offset(from));
                        assert!(all.ends_with(&read), "{way} {extension} {base} {kind:?}");
                    }
                    assert_eq!(log.log_end(), EndOffset(90));
                }
            }
        }
    }
    for base in &bases {
        let disk = disk.crash(|_| Fate::Kept);
        disk.run(&DiskTask::Unlink(file(*base, "index"))).unwrap();
        disk.run(&DiskTask::Unlink(file(*base, "timeindex"))).unwrap();
        disk.run(&DiskTask::Unlink(partition_dir().join("leader-epoch-checkpoint"))).unwrap();
        let mut log = open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap();
        assert_eq!(read_all(&log, Offset(0)), all);
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(0)));
        log.close_clean().unwrap();
        assert!(read_whole(&disk, &file(*base, "index"), 1 << 20).unwrap().is_some());
    }
}

#[test]
fn damaged_snapshots_and_epochs_are_rebuilt() {
    let (disk, mut log) = filled();
    let known = log.close_clean().unwrap();
    for name in ["leader-epoch-checkpoint", "00000000000000000090.snapshot"] {
        let disk = disk.crash(|_| Fate::Kept);
        overwrite(&disk, &partition_dir().join(name), b"0\n1\nnonsense");
        let log = open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap();
        assert_eq!(log.active_producers()[0].last_sequence, 59);
        assert_eq!(log.epoch_end(LeaderEpoch(0)).unwrap().end, EndOffset(90));
    }
}

#[test]
fn a_directory_of_another_topic_is_rejected() {
    let (disk, log) = filled();
    drop(log);
    let other = LogIdentity { topic_id: Uuid([8; 16]), ..identity() };
    let disk: std::sync::Arc<dyn Disk> = std::sync::Arc::new(disk);
    let config = std::sync::Arc::new(small());
    let opened = Log::open(disk, &partition_dir(), other, config, T0, OpenKind::UNKNOWN);
    assert!(matches!(opened, Err(OpenError::OtherTopic { .. })));
}

#[test]
fn opening_again_and_again_changes_nothing() {
    let (disk, log) = filled();
    let all = read_all(&log, Offset(0));
    for kind in [synced_to(50), OpenKind::UNKNOWN, synced_to(90)] {
        let log = open_on(&disk, small(), kind).unwrap();
        assert_eq!(read_all(&log, Offset(0)), all);
        assert_eq!(log.durable_end(), log.log_end());
        let lost = disk.crash(|_| Fate::Lost);
        assert_eq!(read_all(&open_on(&lost, small(), kind).unwrap(), Offset(0)), all);
    }
}

#[test]
fn a_clean_stop_does_not_vouch_for_a_log_that_it_did_not_close() {
    let (disk, mut log) = new_log(LogConfig { segment_bytes: 1 << 20, ..small() });
    for _ in 0..5 {
        append(&mut log, &records(1, 60)).unwrap();
    }
    let known = log.close_clean().unwrap();
    append(&mut log, &records(1, 60)).unwrap();
    append(&mut log, &records(1, 60)).unwrap();
    drop(log);
    // Simulate a torn write: the file has its new length, but the last record is incomplete. The broker then restarts
    // and stops cleanly without opening this log.
    let path = file(0, "log");
    let mut bytes = content(&disk, &path);
    let last = bytes.len() - 40;
    bytes[last..].fill(0);
    overwrite(&disk, &path, &bytes);
    let log = open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap();
    assert_eq!(log.log_end(), EndOffset(6));
}

#[test]
fn recovery_syncs_the_writes_of_a_killed_process() {
    let (disk, mut log) = new_log(small());
    for _ in 0..30 {
        append(&mut log, &records(1, 100)).unwrap();
    }
    let all = read_all(&log, Offset(0));
    drop(log);
    let log = open_on(&disk, small(), OpenKind::UNKNOWN).unwrap();
    assert_eq!((log.log_end(), log.durable_end()), (EndOffset(30), EndOffset(30)));
    let log = open_on(&disk.crash(|_| Fate::Lost), small(), OpenKind::UNKNOWN).unwrap();
    assert_eq!(read_all(&log, Offset(0)), all);
}

#[test]
fn a_log_that_was_synced_to_its_end_costs_no_sync_after_a_crash() {
    let (disk, log) = filled();
    let end = log.log_end().0;
    drop(log);
    disk.plan_failures(|plan| {
        plan.by_kind.insert(OperationKind::Sync, std::io::ErrorKind::Other);
        plan.by_kind.insert(OperationKind::SyncFolder, std::io::ErrorKind::Other);
    });
    let log = open_on(&disk, small(), synced_to(end)).unwrap();
    assert_eq!(log.durable_end().0, end);
    assert!(open_on(&disk, small(), synced_to(end - 1)).is_err());
}

#[test]
fn a_gap_between_segments_is_data_loss_unless_compaction_can_explain_it() {
    let (disk, log) = filled();
    let all = log.log_end();
    let first = file(0, "log");
    // Remove the first segment's last batch, so that the file ends at a batch boundary.
    let bytes = content(&disk, &first);
    let last = [records(1, 60), from_producer(1, 0, 0, 2)]
        .map(|spec| spec.bytes().len())
        .into_iter()
        .find(|size| bytes[bytes.len() - size..][16] == 2)
        .unwrap();
    overwrite(&disk, &first, &bytes[..bytes.len() - last]);
    let compacted = LogConfig { cleanup_compact: true, ..small() };
    let copy = disk.crash(|_| Fate::Kept);
    let cleaned_to = all.next();
    let known = Checkpointed { cleaned_to, ..OpenKind::UNKNOWN.checkpointed() };
    let own = open_on(&disk.crash(|_| Fate::Kept), compacted.clone(), OpenKind::AfterCrash(known))
        .unwrap();
    assert!(own.damage().is_some(), "only Apache Kafka's compaction leaves gaps");
    copy.run(&DiskTask::Unlink(partition_dir().join(format!("headwater-segments-v1-{:020}", 0))))
        .unwrap();
    let log = open_on(&copy, compacted.clone(), OpenKind::AfterCrash(known)).unwrap();
    assert_eq!((log.log_end(), log.damage()), (all, None));
    for config in [small(), compacted] {
        let log = open_on(&disk.crash(|_| Fate::Kept), config, OpenKind::UNKNOWN).unwrap();
        assert!(log.log_end() < all);
        assert_eq!(log.segments_count(), 1);
    }
}

#[test]
fn a_damaged_batch_below_the_recovery_point_opens_no_transaction() {
    /// The position of the producer id's last byte within a batch.
    const PRODUCER_ID: u64 = 50;
    let (disk, mut log) = new_log(LogConfig::default());
    let batches = [transactional(4, 0, 0, 1).placed(0, 0), marker(4, 0, 1, 0).placed(1, 0)];
    append(&mut log, &records(1, 1)).unwrap();
    sync(&mut log, &disk);
    let disk = disk.crash(|_| Fate::Kept);
    overwrite(&disk, &file(0, "log"), &batches.concat());
    assert!(disk.flip_bit(&file(0, "log"), PRODUCER_ID * 8));
    let log = open_on(&disk, LogConfig::default(), synced_to(2)).unwrap();
    assert_eq!(log.last_stable(EndOffset(2)), EndOffset(2));
    assert_eq!(log.damage().map(|damage| damage.offset), Some(Offset(0)));
}

#[test]
fn a_power_cut_after_a_recovery_tears_neither_the_topic_id_nor_a_rebuilt_index() {
    let (disk, mut log) = new_log(small());
    while log.segments_count() < 2 {
        append(&mut log, &records(3, 100)).unwrap();
    }
    let known = log.close_clean().unwrap();
    append(&mut log, &records(1, 1)).unwrap();
    let paths = ["00000000000000000000.timeindex", "partition.metadata"]
        .map(|name| partition_dir().join(name));
    let read =
        |disk: &MemoryDisk| paths.each_ref().map(|path| read_whole(disk, path, 1000).unwrap());
    let whole = read(&disk);
    disk.run(&DiskTask::Unlink(paths[0].clone())).unwrap();
    for operation in 0.. {
        let disk = disk.crash(|_| Fate::Kept);
        disk.plan_failures(|plan| plan.all_from = Some(operation));
        let is_open = open_on(&disk, small(), OpenKind::AfterCrash(known)).is_ok();
        let only_names = |one: &_| {
            if matches!(one, &PendingEffect::Write { .. }) { Fate::Lost } else { Fate::Kept }
        };
        let [index, id] = read(&disk.crash(only_names));
        assert_eq!([index.or(whole[0].clone()), id], whole, "{operation}");
        if is_open {
            break;
        }
    }
}

/// A checkpoint writes the time index without the final entry that closing a segment adds. If the broker then crashes,
/// and later shuts down cleanly without opening the log, that entry stays missing.
#[test]
fn a_time_index_without_its_closing_entry_hides_no_record() {
    let (disk, mut log) = new_log(small());
    append(&mut log, &records(1, 1)).unwrap();
    let known = log.close_clean().unwrap();
    disk.open(&partition_dir().join("00000000000000000000.timeindex"), OpenMode::Truncate).unwrap();
    let log = open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap();
    let found = log.offset_for_timestamp(T0, log.log_end()).unwrap();
    assert_eq!(found.map(|found| found.offset), Some(Offset(0)));
}

#[test]
fn a_recovery_does_not_continue_a_time_index_of_zeros() {
    let config = LogConfig { index_interval_bytes: 1, ..small() };
    let (disk, mut log) = new_log(config.clone());
    for _ in 0..4 {
        append(&mut log, &records(1, 1)).unwrap();
    }
    let known = log.close_clean().unwrap();
    let path = partition_dir().join("00000000000000000000.timeindex");
    let whole = read_whole(&disk, &path, 1000).unwrap();
    disk.open(&path, OpenMode::Truncate).unwrap().set_length(12).unwrap();
    open_on(&disk, config, OpenKind::AfterCrash(known)).unwrap().close_clean().unwrap();
    assert_eq!(read_whole(&disk, &path, 1000).unwrap(), whole);
}

#[test]
fn a_clean_stop_syncs_the_epochs_that_a_killed_process_has_written() {
    let config = LogConfig { index_interval_bytes: 1, ..small() };
    let (disk, mut log) = new_log(config.clone());
    for _ in 0..4 {
        append(&mut log, &records(1, 1)).unwrap();
    }
    let known = log.close_clean().unwrap();
    let path = partition_dir().join("leader-epoch-checkpoint");
    let whole = read_whole(&disk, &path, 1000).unwrap().unwrap();
    disk.run(&DiskTask::Unlink(path.clone())).unwrap();
    disk.open(&path, OpenMode::Create).unwrap().write_at(&[&whole], 0).unwrap();
    let disk = disk.kill();
    open_on(&disk, config, OpenKind::AfterCrash(known)).unwrap().close_clean().unwrap();
    assert_eq!(read_whole(&disk.crash(|_| Fate::Lost), &path, 1000).unwrap(), Some(whole));
}
