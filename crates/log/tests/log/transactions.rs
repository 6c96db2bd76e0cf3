//! Tests how the log tracks open, committed and aborted transactions.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;

fn aborted(log: &Log, from: i64, to: i64) -> Vec<(i64, i64, i64, i64)> {
    let found = log.aborted_transactions(Offset(from)..Offset(to)).unwrap();
    found.iter().map(|a| (a.producer.0, a.first.0, a.last.0, a.last_stable.0)).collect()
}

#[test]
fn the_last_stable_offset_waits_for_the_first_open_transaction() {
    let (_disk, mut log) = new_log(small());
    append(&mut log, &records(2, 1)).unwrap(); // 0..=1
    append(&mut log, &transactional(1, 0, 0, 2)).unwrap(); // 2..=3
    append(&mut log, &transactional(2, 0, 0, 1)).unwrap(); // 4
    let stable = |log: &Log, high| log.last_stable(EndOffset(high)).0;
    assert_eq!((stable(&log, 5), stable(&log, 2), stable(&log, 1)), (2, 2, 1));
    append(&mut log, &marker(1, 0, 1, 0)).unwrap(); // 5
    assert_eq!(stable(&log, 5), 2, "the marker itself is not committed");
    assert_eq!(stable(&log, 6), 4);
    append(&mut log, &marker(2, 0, 0, 0)).unwrap(); // 6
    assert_eq!(stable(&log, 7), 7);
    assert_eq!(aborted(&log, 0, 7), [(2, 4, 6, 7)]);
    assert_eq!(aborted(&log, 0, 4), []);
    assert_eq!(aborted(&log, 7, 9), []);
}

#[test]
fn a_power_cut_after_retention_does_not_reopen_an_aborted_transaction() {
    let (disk, mut log) = new_log(small());
    append(&mut log, &transactional(1, 0, 0, 1)).unwrap();
    log.roll(T0).unwrap();
    append(&mut log, &marker(1, 0, 0, 0)).unwrap();
    sync(&mut log, &disk);
    log.roll(T0).unwrap();
    log.delete_records(Offset(2), EndOffset(2)).unwrap();
    assert_eq!(log.apply_retention(T0, EndOffset(2)).unwrap().segments_removed, 2);

    let log = open_on(&disk.crash(|_| Fate::Lost), small(), OpenKind::UNKNOWN).unwrap();
    let starts: Vec<_> = log.active_producers().iter().map(|it| it.transaction_start).collect();
    assert_eq!(starts, [None]);
}

#[test]
fn a_log_truncated_after_a_restart_accepts_new_transactions() {
    for kept in [0, 2] {
        let (disk, mut log) = new_log(small());
        for _ in 0..3 {
            append(&mut log, &records(2, 1)).unwrap();
        }
        let known = log.close_clean().unwrap();
        let mut log = open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap();
        match kept {
            0 => log.truncate_fully_and_start_at(Offset(0), T0).unwrap(),
            _ => log.truncate_to(EndOffset(kept), T0).unwrap(),
        }
        let batch = transactional(1, 0, 0, 1).valid();
        let verified = log.begin_verification(ProducerId(1), ProducerEpoch(0));
        assert!(log.check_verified(batch.header(), verified).is_ok(), "cut to {kept}");
        assert!(log.check_verified(batch.header(), None).is_err());
    }
}

#[test]
fn aborted_transactions_survive_rolls_and_restarts() {
    let config = LogConfig { segment_bytes: 350, ..small() };
    let (disk, mut log) = new_log(config.clone());
    append(&mut log, &transactional(7, 0, 0, 1)).unwrap(); // 0, open all along
    for n in 0..6i32 {
        append(&mut log, &transactional(1, 0, n, 1)).unwrap();
        append(&mut log, &marker(1, 0, (n % 2) as i16, 0)).unwrap();
    }
    let expected = [(1, 1, 2, 0), (1, 5, 6, 0), (1, 9, 10, 0)];
    assert!(log.segments_count() > 2);
    assert_eq!(aborted(&log, 0, 13), expected);
    assert_eq!(aborted(&log, 3, 9), [expected[1]]);
    sync(&mut log, &disk);
    let crashed = disk.crash(|_| Fate::Lost);
    let known = Checkpointed { recovery_point: EndOffset(6), ..Default::default() };
    let log = open_on(&crashed, config.clone(), OpenKind::AfterCrash(known)).unwrap();
    assert_eq!(aborted(&log, 0, 13), expected);
    assert_eq!(log.last_stable(EndOffset(13)), EndOffset(0));
    let mut log = open_on(&disk, config.clone(), OpenKind::UNKNOWN).unwrap();
    let known = log.close_clean().unwrap();
    let mut log = open_on(&disk, config, OpenKind::AfterCleanStop(known)).unwrap();
    assert_eq!(aborted(&log, 0, 13), expected);
    log.truncate_to(EndOffset(9), T0).unwrap();
    assert_eq!(aborted(&log, 0, 13), expected[..2]);
    assert_eq!(log.last_stable(EndOffset(9)), EndOffset(0));
}

#[test]
fn a_damaged_transaction_index_never_changes_the_aborted_transactions() {
    let config = LogConfig { segment_bytes: 700, index_interval_bytes: 1, ..small() };
    let (disk, mut log) = new_log(config.clone());
    for sequence in 0..4 {
        // The two producers' transactions overlap, also across segment boundaries.
        for producer in [1, 2] {
            append(&mut log, &transactional(producer, 0, sequence, 1)).unwrap();
        }
        append(&mut log, &marker(1, 0, 0, 0)).unwrap();
        append(&mut log, &marker(2, 0, (sequence % 2) as i16, 0)).unwrap();
    }
    let (expected, known) = (aborted(&log, 0, 16), log.close_clean().unwrap());
    let mut files = disk.files();
    files.retain(|(path, _)| path.extension().is_some_and(|is| is == "txnindex" || is == "txncrc"));
    assert_eq!((expected.len(), files.len()), (6, 4));
    for (path, length) in files {
        // Corrupt each byte in turn. The extra last iteration shortens the file by one entry instead.
        for byte in 0..=length {
            for kind in [OpenKind::AfterCleanStop(known), OpenKind::AfterCrash(known)] {
                let disk = disk.crash(|_| Fate::Kept);
                let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
                match byte < length {
                    true => assert!(disk.flip_bit(&path, byte * 8 + byte % 8)),
                    false => file.set_length(length.saturating_sub(34)).unwrap(),
                }
                let mut log = open_on(&disk, config.clone(), kind).unwrap();
                if byte % 2 == 0 {
                    assert_eq!(aborted(&log, 0, 16), expected, "{path:?} {byte} {kind:?}");
                }
                log.truncate_to(EndOffset(4), T0).unwrap();
                assert_eq!(aborted(&log, 0, 4), expected[..2], "{path:?} {byte} {kind:?}");
            }
        }
    }
}

#[test]
fn a_segment_without_aborts_is_checked_for_them_only_once() {
    let config = LogConfig { segment_bytes: 350, ..small() };
    let (disk, mut log) = new_log(config.clone());
    for _ in 0..20 {
        append(&mut log, &records(2, 1)).unwrap();
    }
    let known = log.close_clean().unwrap();
    let log = open_on(&disk, config, OpenKind::AfterCleanStop(known)).unwrap();
    assert!(log.segments_count() > 2);
    assert_eq!(aborted(&log, 0, 1), []);
    let before = disk.operations();
    assert_eq!(aborted(&log, 0, 1), []);
    assert_eq!(disk.operations(), before);
}

#[test]
fn appends_that_break_the_transaction_rules_are_rejected() {
    let (_disk, mut log) = new_log(small());
    append(&mut log, &transactional(1, 0, 0, 1)).unwrap();
    let code = |result: Result<Appended, AppendError>| result.unwrap_err().code();
    let plain = append(&mut log, &from_producer(1, 0, 1, 1));
    assert_eq!(code(plain), ErrorCode::InvalidTxnState);
    append(&mut log, &marker(1, 1, 1, 5)).unwrap();
    let zombie = append(&mut log, &marker(1, 1, 1, 4));
    assert_eq!(code(zombie), ErrorCode::TransactionCoordinatorFenced);
    let fenced = append(&mut log, &transactional(1, 0, 1, 1));
    assert_eq!(code(fenced), ErrorCode::InvalidProducerEpoch, "the marker carried a new epoch");
    assert_eq!(append(&mut log, &transactional(1, 1, 0, 1)).unwrap().first, Offset(2));
}

#[test]
fn the_last_stable_offset_stays_correct_over_many_transactions() {
    let (_disk, mut log) = new_log(LogConfig { segment_bytes: 1 << 20, ..small() });
    for n in 0..600i32 {
        append(&mut log, &transactional(1, 0, n, 1)).unwrap();
        append(&mut log, &marker(1, 0, 1, 0)).unwrap();
        let end = i64::from(n) * 2 + 2;
        // Keep the high watermark below the last two transactions.
        let high_watermark = (end - 4).max(0);
        assert_eq!(log.last_stable(EndOffset(high_watermark)), EndOffset(high_watermark));
        assert_eq!(log.last_stable(EndOffset(end - 1)), EndOffset(end - 2));
    }
    assert_eq!(log.last_stable(log.log_end()), log.log_end());
}

/// Returns a log with two aborted transactions: one in the transaction index file, and one indexed only in memory. The
/// recovery point is at the log end.
fn with_an_abort_in_memory() -> (MemoryDisk, Log, Checkpointed) {
    let (disk, mut log) = new_log(small());
    for sequence in 0..2 {
        log.close_clean().unwrap();
        append(&mut log, &records(1, 200)).unwrap();
        append(&mut log, &transactional(1, 0, sequence, 1)).unwrap();
        append(&mut log, &marker(1, 0, 0, 0)).unwrap();
    }
    sync(&mut log, &disk);
    let known = Checkpointed { recovery_point: log.recovery_point(), ..Default::default() };
    assert_eq!(known.recovery_point, log.log_end());
    (disk, log, known)
}

const BOTH_ABORTS: [(i64, i64, i64, i64); 2] = [(1, 1, 2, 3), (1, 4, 5, 6)];

#[test]
fn an_abort_survives_a_clean_stop_of_a_broker_that_never_opened_the_log() {
    let (disk, _log, known) = with_an_abort_in_memory();
    let log = open_on(&disk.kill(), small(), OpenKind::AfterCleanStop(known)).unwrap();
    assert_eq!(aborted(&log, 0, 6), BOTH_ABORTS);
}

#[test]
fn an_abort_survives_a_power_cut_in_a_clean_stop_or_a_roll() {
    let changes: [fn(&mut Log); 2] =
        [|log| drop(log.begin_close().unwrap()), |log| log.roll(T0).unwrap()];
    for change in changes {
        let (disk, mut log, known) = with_an_abort_in_memory();
        change(&mut log);
        for lost in disk.pending() {
            let found = disk.crash(|effect| if *effect == lost { Fate::Lost } else { Fate::Kept });
            let log = open_on(&found, small(), OpenKind::AfterCrash(known)).unwrap();
            assert_eq!(aborted(&log, 0, 6), BOTH_ABORTS, "without {lost:?}");
        }
    }
}

/// Three aborted transactions, of which two overlap, and an open one.
fn interleaved() -> [Spec; 7] {
    let (write, abort) =
        (|id, sequence| transactional(id, 0, sequence, 1), |id| marker(id, 0, 0, 0));
    [write(1, 0), write(2, 0), abort(2), abort(1), write(1, 1), abort(1), write(2, 1)]
}

#[test]
fn a_follower_gets_the_index_of_its_leader_however_the_batches_are_fetched() {
    let batches: Vec<_> =
        interleaved().iter().zip(0..).map(|(one, at)| one.placed(at, 0)).collect();
    for at_once in 1..=batches.len() {
        let (_disk, mut log) = new_log(small());
        for fetch in batches.chunks(at_once) {
            let fetch = fetch.iter().cloned().map(valid).collect();
            log.append_fetched(fetch, LeaderEpoch(0), T0).unwrap();
        }
        assert_eq!(aborted(&log, 0, 6), [(2, 1, 2, 0), (1, 0, 3, 4), (1, 4, 5, 6)], "{at_once}");
        assert_eq!(log.last_stable(EndOffset(7)), EndOffset(6));
    }
}

#[test]
fn too_high_a_last_stable_offset_in_an_old_index_hides_no_abort() {
    let (disk, mut log) = new_log(small());
    for batch in interleaved() {
        append(&mut log, &batch).unwrap();
    }
    let known = log.close_clean().unwrap();
    let path = partition_dir().join("00000000000000000000.txnindex");
    disk.open(&path, OpenMode::ReadWrite).unwrap().write_at(&[&6i64.to_be_bytes()], 26).unwrap();
    disk.run(&DiskTask::Unlink(path.with_extension("txncrc"))).unwrap();
    let log = open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap();
    assert_eq!(aborted(&log, 0, 6), [(2, 1, 2, 6), (1, 0, 3, 4), (1, 4, 5, 6)]);
}

#[test]
fn the_snapshot_of_a_torn_checkpoint_hides_no_abort_from_the_second_recovery() {
    let config = LogConfig { index_interval_bytes: 1, ..small() };
    let (disk, mut log) = new_log(config.clone());
    for batch in interleaved() {
        append(&mut log, &batch).unwrap();
    }
    let known = log.close_clean().unwrap();
    // Simulate a power loss before the transaction index and the recovery point became durable.
    for ending in ["txnindex", "txncrc"] {
        disk.run(&DiskTask::Unlink(partition_dir().join(format!("{:020}.{ending}", 0)))).unwrap();
    }
    let mut disk = disk.crash(|_| Fate::Kept);
    for kind in [OpenKind::UNKNOWN, OpenKind::AfterCrash(known)] {
        let recovered = open_on(&disk, config.clone(), kind).unwrap();
        assert_eq!(aborted(&recovered, 0, 6), aborted(&log, 0, 6), "{kind:?}");
        disk = disk.crash(|_| Fate::Lost);
    }
}
