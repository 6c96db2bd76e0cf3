//! Tests that the log rebuilds a corrupt leader epoch checkpoint from its batches. The checkpoint has no checksum.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;

fn config() -> LogConfig {
    LogConfig { segment_bytes: 1000, ..small() }
}

/// A log with several segments and leader epochs. Each epoch has at least one batch.
fn filled() -> (MemoryDisk, Checkpointed, Vec<u8>, String) {
    let (disk, mut log) = new_log(config());
    let epochs = [0, 0, 0, 1, 1, 1, 1, 3, 3, 4, 5, 5, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 6];
    for (number, epoch) in epochs.into_iter().enumerate() {
        let spec = records(1 + number % 3, 60);
        let options = AppendOptions::default();
        log.append_as_leader(vec![spec.valid()], LeaderEpoch(epoch), T0, options).unwrap();
    }
    let known = log.close_clean().unwrap();
    assert!(log.segments_count() > 2);
    (disk.crash(|_| Fate::Kept), known, read_all(&log, Offset(0)), file(&disk))
}

fn path() -> std::path::PathBuf {
    partition_dir().join("leader-epoch-checkpoint")
}

fn file(disk: &MemoryDisk) -> String {
    String::from_utf8(read_whole(disk, &path(), 1000).unwrap().unwrap().to_vec()).unwrap()
}

/// Returns a copy of the disk with one bit flipped in the leader epoch checkpoint.
fn flipped(disk: &MemoryDisk, bit: usize) -> MemoryDisk {
    let disk = disk.crash(|_| Fate::Kept);
    let file = disk.open(&path(), OpenMode::ReadWrite).unwrap();
    let mut byte = [0];
    file.read_at(&mut byte, bit as u64 / 8).unwrap();
    file.write_at(&[&[byte[0] ^ 1 << (bit % 8)]], bit as u64 / 8).unwrap();
    disk
}

#[test]
fn a_flipped_bit_damages_no_batch_and_is_repaired() {
    let (disk, known, all, written) = filled();
    let nothing_known = Checkpointed { recovery_point: EndOffset(0), ..known };
    for bit in 0..written.len() * 8 {
        for kind in [
            OpenKind::AfterCleanStop(known),
            OpenKind::AfterCrash(known),
            OpenKind::AfterCrash(nothing_known),
        ] {
            let disk = flipped(&disk, bit);
            for kind in [kind, OpenKind::AfterCrash(known)] {
                let log = open_on(&disk, config(), kind).unwrap();
                let place = (bit / 8, bit % 8, kind);
                assert_eq!(log.log_end(), known.recovery_point, "{place:?}");
                assert!(read_all(&log, Offset(0)) == all, "{place:?}");
                assert_eq!(log.damage(), None, "{place:?}");
                for (start, epoch) in [(0, 0), (5, 0), (6, 1), (12, 1), (13, 3), (30, 6), (44, 6)] {
                    let found = log.epoch_of(Offset(start));
                    assert_eq!(found, Some(LeaderEpoch(epoch)), "{place:?}: {start}");
                }
            }
            if file(&disk) != written {
                // If the file was not restored exactly, it may differ only in characters that the parser ignores.
                let spaces = file(&disk).replace(['\r', '\t', '+'], "");
                assert_eq!(spaces, written, "{bit}");
            }
        }
    }
}

/// A recovery that begins within a segment does not scan the earlier batches, so it takes their epochs from the leader
/// epoch checkpoint.
#[test]
fn a_flipped_bit_does_not_mislead_a_recovery_that_begins_within_a_segment() {
    let config = || LogConfig { segment_bytes: 1 << 20, ..small() };
    let (disk, mut log) = new_log(config());
    let append = |log: &mut Log, epoch: i32, count: usize| {
        for _ in 0..count {
            let batches = vec![records(2, 60).valid()];
            let options = AppendOptions::default();
            log.append_as_leader(batches, LeaderEpoch(epoch), T0, options).unwrap();
        }
    };
    append(&mut log, 0, 4);
    append(&mut log, 1, 6);
    let checkpointed = log.close_clean().unwrap();
    append(&mut log, 1, 3);
    sync(&mut log, &disk);
    let all = read_all(&log, Offset(0));
    let known = Checkpointed { known_end: log.log_end(), ..checkpointed };
    let disk = disk.crash(|_| Fate::Kept);
    for bit in 0..file(&disk).len() * 8 {
        let disk = flipped(&disk, bit);
        let log = open_on(&disk, config(), OpenKind::AfterCrash(known)).unwrap();
        assert_eq!(log.damage(), None, "{bit}");
        assert!(log.recovered().unwrap().walked_bytes < 1000, "it begins within");
        assert!(read_all(&log, Offset(0)) == all, "{bit}");
        for (offset, epoch) in [(0, 0), (7, 0), (8, 1), (25, 1)] {
            assert_eq!(log.epoch_of(Offset(offset)), Some(LeaderEpoch(epoch)), "{bit}: {offset}");
        }
    }
}

/// A batch whose epoch is not between its neighbours' epochs is corrupt, regardless of what the leader epoch checkpoint
/// says.
#[test]
fn a_batch_with_an_out_of_order_epoch_is_damaged() {
    let (disk, mut log) = new_log(config());
    for epoch in [0, 1, 2] {
        // Put each batch in its own segment, to test the epoch check across segment boundaries.
        log.roll(T0).unwrap();
        let batches = vec![records(1, 60).valid()];
        log.append_as_leader(batches, LeaderEpoch(epoch), T0, AppendOptions::default()).unwrap();
    }
    let known = log.close_clean().unwrap();
    let disk = disk.crash(|_| Fate::Kept);
    for base in [0, 1, 2] {
        let disk = disk.crash(|_| Fate::Kept);
        let path = partition_dir().join(format!("{base:020}.log"));
        let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
        file.write_at(&[&[0, 0, 0x20]], 12).unwrap();
        let log = open_on(&disk, config(), OpenKind::AfterCleanStop(known)).unwrap();
        let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: log.log_end() };
        assert!(log.read(Offset(base), limit).is_err(), "its epoch is wrong");
        assert_eq!(log.damage().unwrap().offset, Offset(base));
    }
}

/// Removes the newer epochs from the leader epoch checkpoint. A power cut can do that, because commits sync the journal
/// and not this file.
fn make_stale(disk: &MemoryDisk) {
    let file = disk.open(&path(), OpenMode::Truncate).unwrap();
    file.write_at(&[b"0\n1\n0 0\n"], 0).unwrap();
    file.sync().unwrap();
}

/// Opens a fully synced log with a recovery point of 0, so that recovery scans all of its records.
fn recover(disk: &MemoryDisk, known: Checkpointed) -> Log {
    let known =
        Checkpointed { recovery_point: EndOffset(0), known_end: known.recovery_point, ..known };
    open_on(disk, config(), OpenKind::AfterCrash(known)).unwrap()
}

fn segments(disk: &MemoryDisk) -> Vec<(std::path::PathBuf, u64)> {
    let is_segment = |path: &std::path::Path| path.extension() == Some("log".as_ref());
    disk.files().into_iter().filter(|(path, _)| is_segment(path)).collect()
}

fn epochs_of(log: &Log) -> [i32; 5] {
    [5, 6, 13, 18, 30].map(|offset| log.epoch_of(Offset(offset)).unwrap().0)
}

#[test]
fn recovery_durably_adds_the_epochs_that_the_file_lacks() {
    let (disk, known, _, written) = filled();
    make_stale(&disk);
    recover(&disk, known);
    assert_eq!(file(&disk.crash(|_| Fate::Lost)), written);
}

/// Recovery must keep the leader epochs of intact batches. If a leader lost them, its followers would truncate valid
/// records and refetch them forever.
#[test]
fn a_damaged_tail_keeps_the_epochs_of_the_batches_before_it() {
    let (disk, known, ..) = filled();
    make_stale(&disk);
    let (last, bytes) = segments(&disk).pop().unwrap();
    disk.flip_bit(&last, bytes * 8 - 1);
    let log = recover(&disk, known);
    assert_eq!(log.damage().unwrap().offset, Offset(43));
    assert_eq!(epochs_of(&log), [0, 1, 3, 4, 6]);
}

#[test]
fn the_epochs_of_a_missing_segment_come_from_the_file() {
    let (disk, known, _, written) = filled();
    disk.run(&DiskTask::Unlink(segments(&disk).remove(1).0)).unwrap();
    let log = recover(&disk, known);
    assert!(log.damage().is_some());
    assert_eq!((epochs_of(&log), file(&disk)), ([0, 1, 3, 4, 6], written));
}

#[test]
fn a_file_that_a_power_cut_has_shortened_damages_no_batch() {
    let (disk, mut log) = new_log(LogConfig { index_interval_bytes: 1, ..small() });
    for _ in 0..4 {
        append(&mut log, &records(3, 10)).unwrap();
    }
    let known = log.close_clean().unwrap();
    let (batches, options) = (vec![records(1, 10).valid()], AppendOptions::default());
    log.append_as_leader(batches, LeaderEpoch(1), T0, options).unwrap();
    sync(&mut log, &disk);
    let whole = "0\n2\n0 0\n1 12\n";
    for length in 0..=whole.len() {
        let disk = disk.crash(|_| Fate::Kept);
        write_whole_durably(&disk, &path(), &whole.as_bytes()[..length]).unwrap();
        let log = open_on(&disk, small(), OpenKind::AfterCrash(known)).unwrap();
        assert_eq!((log.damage(), file(&disk).as_str()), (None, whole), "{length}");
    }
}
