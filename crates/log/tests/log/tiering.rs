//! Tests reading closed segments for an upload, and starting a log from a producer snapshot.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;
use std::io::Read as _;

/// A producer snapshot at offset 2, after producer 7 has written offsets 0 and 1.
fn snapshot() -> Vec<u8> {
    let (_, mut log) = new_log(small());
    append(&mut log, &from_producer(7, 0, 0, 2)).unwrap();
    log.roll(T0).unwrap();
    log.open_closed(Offset(0), EndOffset(2)).unwrap().snapshot().unwrap().unwrap().to_vec()
}

fn sequences(log: &Log) -> Vec<(i64, i32)> {
    log.active_producers().iter().map(|one| (one.producer.0, one.last_sequence)).collect()
}

#[test]
fn a_closed_segment_is_read_from_the_batch_with_an_offset() {
    let (_, mut log) = new_log(LogConfig { segment_bytes: 1 << 30, ..small() });
    let spec = records(2, 150_001);
    for _ in 0..9 {
        append(&mut log, &spec).unwrap();
    }
    log.roll(T0).unwrap();
    append(&mut log, &records(1, 10)).unwrap();
    let closed: Vec<_> = log.closed_segments().map(|one| (one.base.0, one.end.0)).collect();
    assert_eq!(closed, [(0, 18)]);
    for (from, first_batch) in [(0, 0), (2, 1), (5, 2), (17, 8), (18, 9)] {
        let mut found = Vec::new();
        log.open_closed(Offset(from), EndOffset(18)).unwrap().read_to_end(&mut found).unwrap();
        let batches: Vec<_> = (first_batch..9).map(|batch| spec.placed(2 * batch, 0)).collect();
        assert!(found == batches.concat(), "from {from}");
    }
    for end in [17, 19] {
        assert!(log.open_closed(Offset(0), EndOffset(end)).is_err(), "{end}");
    }
}

#[test]
fn an_installed_snapshot_survives_a_crash_and_a_truncation() {
    let (disk, mut log) = new_log(small());
    log.start_at_snapshot(Offset(2), Some(&snapshot()), T0).unwrap();
    assert_eq!(sequences(&log), [(7, 1)]);
    let disk = disk.crash(|_| Fate::Lost);
    let mut log = open_on(&disk, small(), OpenKind::UNKNOWN).unwrap();
    assert_eq!((log.log_start(), sequences(&log)), (Offset(2), vec![(7, 1)]));
    assert_eq!(append(&mut log, &from_producer(7, 0, 0, 2)).unwrap().first, Offset(0), "a repeat");
    assert_eq!(append(&mut log, &from_producer(7, 0, 2, 1)).unwrap().first, Offset(2));
    log.truncate_to(EndOffset(2), T0).unwrap();
    assert_eq!(sequences(&log), [(7, 1)]);
}

#[test]
fn a_damaged_snapshot_changes_nothing() {
    let (_, mut log) = new_log(small());
    let mut bytes = snapshot();
    bytes[20] ^= 1;
    assert!(log.start_at_snapshot(Offset(2), Some(&bytes), T0).is_err());
    assert_eq!(log.log_end(), EndOffset(0));
}

#[test]
fn idle_producers_have_no_later_batch_and_no_open_transaction() {
    let (_, mut log) = new_log(small());
    for spec in [from_producer(7, 0, 0, 1), transactional(8, 0, 0, 1), from_producer(9, 0, 0, 1)] {
        append(&mut log, &spec).unwrap();
    }
    assert_eq!(log.idle_producers(Offset(0)), None);
    let (_, mut copy) = new_log(small());
    copy.start_at_snapshot(Offset(2), log.idle_producers(Offset(2)).as_deref(), T0).unwrap();
    assert_eq!(sequences(&copy), [(7, 0)]);
}
