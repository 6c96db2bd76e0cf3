//! Tests that a corrupt batch is unavailable while the rest of the log is still served.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;

const BATCHES: i64 = 60;

/// Builds a cleanly closed log with several segments of one-record batches. Also returns the size of a batch.
fn filled() -> (MemoryDisk, Checkpointed, u64) {
    let (disk, mut log) = new_log(small());
    for _ in 0..BATCHES {
        append(&mut log, &records(1, 100)).unwrap();
    }
    assert!(log.segments_count() >= 5);
    let known = log.close_clean().unwrap();
    (disk.crash(|_| Fate::Kept), known, records(1, 100).bytes().len() as u64)
}

fn bases(disk: &MemoryDisk) -> Vec<i64> {
    let entries = disk.list(&partition_dir()).unwrap();
    let names = entries.iter().filter_map(|entry| entry.name.strip_suffix(".log"));
    names.map(|name| name.parse().unwrap()).collect()
}

fn log_file(base: i64) -> std::path::PathBuf {
    partition_dir().join(format!("{base:020}.log"))
}

/// Flips one bit in byte `byte` of the batch at `offset`. Assumes that every batch has one record and is `batch_bytes`
/// long.
fn damage(disk: &MemoryDisk, offset: i64, byte: u64, batch_bytes: u64) {
    let segment = bases(disk).into_iter().rfind(|base| *base <= offset).unwrap();
    let at = (offset - segment) as u64 * batch_bytes + byte;
    let file = disk.open(&log_file(segment), OpenMode::ReadWrite).unwrap();
    let mut found = [0];
    file.read_at(&mut found, at).unwrap();
    file.write_at(&[&[found[0] ^ 4]], at).unwrap();
}

/// Returns the unreadable offsets. Asserts that every other offset returns its batch.
fn unreadable(log: &Log) -> Vec<i64> {
    let limit = ReadLimit { max_bytes: 1 << 20, at_least_one: true, upper: log.log_end() };
    let mut unreadable = Vec::new();
    for offset in log.log_start().0..log.log_end().0 {
        match log.read(Offset(offset), limit) {
            Ok(read) => assert_eq!(read.first.0, offset),
            Err(ReadError::Damaged(damage)) => {
                assert!(damage.offset.0 <= offset);
                unreadable.push(offset);
            }
            Err(error) => panic!("{error}"),
        }
    }
    unreadable
}

/// The byte positions to corrupt in a batch: one each in the length field, the magic byte, the checksum and a record.
const PLACES: [u64; 4] = [10, 16, 18, 90];

#[test]
fn a_damaged_batch_takes_only_itself_out_of_service() {
    for byte in PLACES {
        let (disk, mut known, batch_bytes) = filled();
        // Damage the first segment and the active segment.
        for offset in [3, BATCHES - 2] {
            damage(&disk, offset, byte, batch_bytes);
        }
        let mut kind = OpenKind::AfterCleanStop(known);
        for end in BATCHES..BATCHES + 4 {
            let disk = disk.clone();
            let mut log = open_on(&disk, small(), kind).unwrap();
            let expected = EndOffset(end);
            assert_eq!(log.log_end(), expected, "byte {byte}");
            assert_eq!(unreadable(&log), [3, BATCHES - 2], "byte {byte}, {kind:?}");
            assert_eq!(log.damage().unwrap().offset, Offset(3));
            assert_eq!(append(&mut log, &records(1, 100)).unwrap().first.0, end);
            known = log.close_clean().unwrap();
            kind = match end % 2 {
                0 => OpenKind::AfterCrash(known),
                _ => OpenKind::AfterCleanStop(known),
            };
        }
    }
}

#[test]
fn recovery_continues_past_damage() {
    for byte in PLACES {
        let (disk, known, batch_bytes) = filled();
        let last = *bases(&disk).last().unwrap();
        damage(&disk, last - 1, byte, batch_bytes);
        damage(&disk, last, byte, batch_bytes);
        damage(&disk, last + 2, byte, batch_bytes);
        // The result must not depend on the recovery point, which determines how much of the log is scanned.
        for recovery_point in [BATCHES, last + 2, last, last - 1, 0] {
            let disk = disk.crash(|_| Fate::Kept);
            let known = Checkpointed { recovery_point: EndOffset(recovery_point), ..known };
            let mut log = open_on(&disk, small(), OpenKind::AfterCrash(known)).unwrap();
            let place = (byte, recovery_point);
            assert_eq!(unreadable(&log), [last - 1, last, last + 2], "{place:?}");
            assert_eq!(append(&mut log, &records(1, 100)).unwrap().first.0, BATCHES);
        }
    }
}

#[test]
fn a_log_whose_last_batch_is_damaged_rejects_appends() {
    for byte in PLACES {
        let (disk, known, batch_bytes) = filled();
        damage(&disk, BATCHES - 1, byte, batch_bytes);
        for kind in [OpenKind::AfterCleanStop(known), OpenKind::AfterCrash(known)] {
            let mut log = open_on(&disk, small(), kind).unwrap();
            assert_eq!(unreadable(&log), [BATCHES - 1], "byte {byte}");
            let refused = append(&mut log, &records(1, 100)).unwrap_err();
            assert!(matches!(refused, AppendError::Damaged(_)), "{refused}");
            let kept = log.apply_retention(T0 * 2, log.log_end()).unwrap();
            assert_eq!(kept.segments_removed, 0);
            assert_eq!(log.close_clean().unwrap().recovery_point, EndOffset(BATCHES));
        }
    }
}

#[test]
fn a_durable_batch_with_a_wrong_base_offset_is_damaged() {
    /// Records per batch. A flipped low bit shifts the base offset by less than this, so the batch still overlaps its
    /// true offsets.
    const RECORDS: i64 = 5;
    let batch = records(RECORDS as usize, 40);
    let batch_bytes = batch.bytes().len() as u64;
    for config in [small(), LogConfig { cleanup_compact: true, ..small() }] {
        let (disk, mut log) = new_log(small());
        while log.segments_count() < 3 {
            append(&mut log, &batch).unwrap();
        }
        append(&mut log, &batch).unwrap();
        let (end, known) = (log.log_end(), log.close_clean().unwrap());
        let journaled = Checkpointed { recovery_point: EndOffset(0), ..known };
        let kinds = [
            OpenKind::AfterCleanStop(known),
            OpenKind::AfterCrash(known),
            OpenKind::AfterCrash(journaled),
        ];
        for offset in (0..end.0).step_by(RECORDS as usize) {
            let segment = bases(&disk).into_iter().rfind(|base| *base <= offset).unwrap();
            let lowest_byte = ((offset - segment) / RECORDS) as u64 * batch_bytes + 7;
            for (bit, kind) in (0..8).flat_map(|bit| kinds.map(|kind| (bit, kind))) {
                let disk = disk.crash(|_| Fate::Kept);
                assert!(disk.flip_bit(&log_file(segment), lowest_byte * 8 + bit));
                let log = open_on(&disk, config.clone(), kind).unwrap();
                let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: end };
                let is_damaged = |first: &i64| log.read(Offset(*first), limit).is_err();
                let damaged = (0..end.0).step_by(RECORDS as usize).filter(is_damaged).collect();
                let place = (offset, bit, kind, config.cleanup_compact);
                assert_eq!((log.log_end(), damaged), (end, vec![offset]), "{place:?}");
            }
        }
    }
}

#[test]
fn a_raised_epoch_is_damage_even_without_the_epoch_checkpoint() {
    const EPOCH: u64 = 12;
    let (disk, known, batch_bytes) = filled();
    disk.run(&DiskTask::Unlink(partition_dir().join("leader-epoch-checkpoint"))).unwrap();
    let journaled = Checkpointed { recovery_point: EndOffset(0), ..known };
    for offset in 0..BATCHES - 1 {
        for kind in [OpenKind::AfterCleanStop(known), OpenKind::AfterCrash(journaled)] {
            let disk = disk.crash(|_| Fate::Kept);
            damage(&disk, offset, EPOCH, batch_bytes);
            assert_eq!(unreadable(&open_on(&disk, small(), kind).unwrap()), [offset], "{kind:?}");
        }
    }
}

#[test]
fn a_segment_that_is_missing_or_too_short_loses_only_its_records() {
    let (disk, known, batch_bytes) = filled();
    let bases = bases(&disk);
    for (kept, is_removed) in [(0, true), (0, false), (2, false)] {
        let disk = disk.crash(|_| Fate::Kept);
        let path = log_file(bases[1]);
        match is_removed {
            true => disk.run(&DiskTask::Unlink(path)).unwrap(),
            false => {
                let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
                file.set_length(kept * batch_bytes).unwrap();
            }
        }
        for kind in [OpenKind::AfterCleanStop(known), OpenKind::AfterCrash(known)] {
            let mut log = open_on(&disk.crash(|_| Fate::Kept), small(), kind).unwrap();
            let lost: Vec<i64> = (bases[1] + kept as i64..bases[2]).collect();
            assert_eq!(unreadable(&log), lost, "{kind:?}");
            assert_eq!(append(&mut log, &records(1, 100)).unwrap().first.0, BATCHES);
        }
    }
}

#[test]
fn retention_continues_and_records_the_damage_that_it_removes() {
    let (disk, known, batch_bytes) = filled();
    damage(&disk, 3, 90, batch_bytes);
    let config = LogConfig { retention_ms: Some(1000), ..small() };
    let mut log = open_on(&disk, config.clone(), OpenKind::AfterCleanStop(known)).unwrap();
    assert_eq!(unreadable(&log), [3]);
    let damage = log.damage().unwrap();
    log.apply_retention(T0 + 1001, log.log_end()).unwrap();
    assert_eq!((log.log_start(), log.damage()), (Offset(BATCHES), None));
    let note = partition_dir().join("headwater-damage");
    for _ in 0..2 {
        let text = read_whole(&disk, &note, 1000).unwrap().expect("it stays");
        assert_eq!(text, format!("removed: {damage}\n").as_bytes());
        append(&mut log, &records(1, 100)).unwrap();
        let known = log.close_clean().unwrap();
        log = open_on(&disk, config.clone(), OpenKind::AfterCleanStop(known)).unwrap();
        assert_eq!(log.damage(), None);
    }
}

/// An unreadable batch must not block consumers that seek to a timestamp.
#[test]
fn timestamp_lookups_skip_damage() {
    let (disk, mut log) = new_log(small());
    for n in 0..20 {
        append(&mut log, &Spec { records: vec![(T0 + n, 100)], ..Spec::default() }).unwrap();
    }
    let known = log.close_clean().unwrap();
    damage(&disk, 5, 90, records(1, 100).bytes().len() as u64);
    let log = open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap();
    let end = log.log_end();
    for (asked, expected) in [(4, 4), (5, 6), (6, 6), (19, 19)] {
        let found = log.offset_for_timestamp(T0 + asked, end).unwrap().unwrap();
        assert_eq!(found.offset, Offset(expected), "{asked}");
    }
    assert_eq!(log.max_timestamp().unwrap().unwrap().offset, Offset(19));
}
