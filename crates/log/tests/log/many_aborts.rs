//! Tests that looking up aborted transactions does not get more expensive as a log accumulates aborts.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;

/// Returns a reopened log with `count` aborted transactions in its closed segment. The transaction index was written in
/// several steps.
fn with_aborts(count: i32) -> (MemoryDisk, Log) {
    let config = LogConfig { segment_bytes: 1 << 30, ..small() };
    let (disk, mut log) = new_log(config.clone());
    for n in 0..count {
        append(&mut log, &transactional(1, 0, n, 1)).unwrap();
        append(&mut log, &marker(1, 0, 0, 0)).unwrap();
        if n == 100 {
            log.close_clean().unwrap();
        }
    }
    log.roll(T0).unwrap();
    let log = open_on(&disk, config, OpenKind::AfterCleanStop(log.close_clean().unwrap())).unwrap();
    (disk, log)
}

fn firsts(log: &Log, from: i64) -> Vec<i64> {
    let aborted = log.aborted_transactions(Offset(from)..Offset(from + 4)).unwrap();
    aborted.iter().map(|one| one.first.0).collect()
}

#[test]
fn a_fetch_reads_one_block_of_the_index_and_notices_damage_in_it() {
    for count in [400, 4000] {
        let (disk, log) = with_aborts(count);
        for from in (0..790).step_by(2) {
            assert_eq!(firsts(&log, from), [from, from + 2]);
        }
        // Corrupt the index's first block. A lookup at offset 300 must not notice, which shows that it reads only its
        // own block. A lookup at offset 0 must still return the right result.
        let index = partition_dir().join("00000000000000000000.txnindex");
        assert!(disk.flip_bit(&index, 17 * 8));
        let before = disk.operations();
        assert_eq!(firsts(&log, 300), [300, 302]);
        assert_eq!(disk.operations() - before, 2, "one opening and one read");
        assert_eq!(firsts(&log, 0), [0, 2]);
    }
}
