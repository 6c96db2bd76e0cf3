//! Tests replacing old segments with their compacted segment under power loss, a full disk and concurrent changes to
//! the log.

use crate::common::*;
use crate::compaction::*;
use headwater_log::*;
use headwater_protocol::records::*;
use headwater_types::*;

/// Swaps a compacted segment into the log, and runs the disk syncs that the swap needs.
fn take(log: &mut Log, cleaning: &mut Cleaning, map: &mut KeyMap) -> Result<Taken, ChangeError> {
    log.take_cleaned(cleaning, NOW)?;
    for _ in 0..2 {
        assert_eq!(cleaning.step(map, 1, NOW).unwrap(), CleaningStep::Ready { bytes: 0 });
        log.take_cleaned(cleaning, NOW)?;
    }
    Ok(Taken::More)
}

/// Compacts three segments into one, and interrupts the segment swap after `moment` disk operations. Returns the disk,
/// the log's checkpoint, and whether the swap completed.
fn swap_until(moment: u64) -> (MemoryDisk, Checkpointed, bool) {
    let (disk, mut log) = new_log(compacted());
    for _ in 0..3 {
        put(&mut log, &[("a", Some("1"))], BatchOptions::default());
        put(&mut log, &[("b", Some("1"))], BatchOptions::default());
        log.roll(NOW).unwrap();
    }
    put(&mut log, &[("c", Some("1"))], BatchOptions::default());
    sync(&mut log, &disk);
    // Put the recovery point at the log end, so that reopening the log does not rescan the records.
    let (end, cleaned_to) = (log.log_end(), log.cleaned_to());
    let known =
        Checkpointed { recovery_point: end, known_end: end, log_start: Offset(0), cleaned_to };
    let mut map = map();
    let mut cleaning = log.begin_cleaning(end, NOW).unwrap().unwrap();
    while let CleaningStep::More { .. } = cleaning.step(&mut map, 1, NOW).unwrap() {}

    let at = disk.operations() + moment;
    disk.plan_failures(|plan| plan.all_from = Some(at));
    let taken = take(&mut log, &mut cleaning, &mut map);
    (disk, known, taken.is_ok())
}

#[test]
fn power_loss_while_recovering_an_interrupted_swap_keeps_the_newest_records() {
    for moment in (0..).take_while(|moment| !swap_until(*moment).2) {
        for operations in 0.. {
            let (disk, known, _) = swap_until(moment);
            let disk = disk.kill();
            let (old, at) = (disk.pending(), disk.operations() + operations);
            disk.plan_failures(|plan| plan.all_from = Some(at));
            let is_open = open_on(&disk, small(), OpenKind::AfterCrash(known)).is_ok();
            let left = disk.crash(|one| if old.contains(one) { Fate::Lost } else { Fate::Kept });
            let log = open_on(&left, small(), OpenKind::AfterCrash(known)).unwrap();
            let newest = expect(&[(4, "a"), (5, "b"), (6, "c")]);
            assert!(found(&log).ends_with(&newest), "{moment} {operations}");
            if is_open {
                break;
            }
        }
    }
}

#[test]
fn a_power_cut_leaves_the_old_segments_or_the_new_one() {
    for moment in 0.. {
        let (disk, known, is_taken) = swap_until(moment);
        let pending = disk.pending().len();
        // The power cut keeps or loses each pending disk operation. Try every combination for up to 6 operations, and a
        // sample of 64 for more.
        for fates in 0..1u64 << pending.min(6) {
            let mut bits = match pending {
                0..=6 => fates,
                _ => (fates + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            };
            let left = disk.crash(|_| {
                bits = bits.rotate_right(1);
                if bits >> 63 == 0 { Fate::Lost } else { Fate::Kept }
            });
            let log = open_on(&left, small(), OpenKind::AfterCrash(known)).unwrap();
            assert_eq!(log.damage(), None, "{moment} {fates:b}");
            let old =
                expect(&[(0, "a"), (1, "b"), (2, "a"), (3, "b"), (4, "a"), (5, "b"), (6, "c")]);
            let found = found(&log);
            if is_taken || found != old {
                assert_eq!(found, expect(&[(4, "a"), (5, "b"), (6, "c")]), "{moment} {fates:b}");
            }
        }
        if is_taken {
            assert!(moment > 10, "it takes some steps");
            break;
        }
    }
}

/// Builds a log whose closed segment has offsets too large for the index's relative offsets, as Kafka before 2.0 could
/// write. An active segment follows it.
fn with_far_offsets(keys: &[(i64, &str)]) -> (MemoryDisk, Log) {
    let (disk, mut log) = new_log(compacted());
    put(&mut log, &[("a", Some("1"))], BatchOptions::default());
    sync(&mut log, &disk);
    log.close_clean().unwrap();
    let mut bytes = Vec::new();
    for (offset, key) in keys {
        let options = BatchOptions {
            base_offset: Offset(*offset),
            leader_epoch: LeaderEpoch(0),
            ..BatchOptions::default()
        };
        bytes.extend_from_slice(batch(&[(key, Some("1"))], options).bytes());
    }
    let file =
        disk.open(&partition_dir().join("00000000000000000000.log"), OpenMode::Truncate).unwrap();
    file.write_at(&[&bytes], 0).unwrap();
    file.sync().unwrap();
    let end = EndOffset(keys.last().unwrap().0 + 1);
    let known = Checkpointed {
        recovery_point: end,
        known_end: end,
        log_start: Offset(0),
        // Mark the whole log as compacted, so that the offset gaps left by Kafka's compaction are allowed.
        cleaned_to: end.next(),
    };
    let mut log = open_on(&disk, compacted(), OpenKind::AfterCrash(known)).unwrap();
    assert_eq!((log.log_end(), log.damage()), (end, None));
    log.roll(NOW).unwrap();
    put(&mut log, &[("a", Some("2"))], BatchOptions::default());
    close(&mut log, &disk);
    (disk, log)
}

#[test]
fn a_segment_whose_offsets_lie_too_far_apart_is_split() {
    const FAR: i64 = i32::MAX as i64;
    let keys = [(0, "a"), (1, "b"), (FAR + 1, "c"), (FAR + 2, "a"), (3 * FAR, "d")];
    let (disk, mut log) = with_far_offsets(&keys);
    assert_eq!(log.segments_count(), 3);
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!(log.segments_count(), 5);
    let left = expect(&[(1, "b"), (FAR + 1, "c"), (3 * FAR, "d"), (3 * FAR + 1, "a")]);
    assert_eq!(found(&log), left);
    for (offset, _) in &left {
        let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: log.log_end() };
        assert_eq!(log.read(Offset(*offset), limit).unwrap().first, Offset(*offset));
    }
    let kind = OpenKind::AfterCleanStop(log.close_clean().unwrap());
    let again = open_on(&disk, compacted(), kind).unwrap();
    assert_eq!((found(&again), again.segments_count()), (left, 5));
}

#[test]
fn a_power_cut_leaves_the_original_segment_or_all_of_its_split_parts() {
    const FAR: i64 = i32::MAX as i64;
    let keys = [(0, "a"), (1, "b"), (FAR + 1, "c"), (FAR + 2, "a"), (3 * FAR, "d")];
    let new = expect(&[(1, "b"), (FAR + 1, "c"), (3 * FAR, "d"), (3 * FAR + 1, "a")]);
    let mut outcomes = [0, 0];
    for moment in 0.. {
        let (disk, mut log) = with_far_offsets(&keys);
        let old = found(&log);
        let end = log.log_end();
        let known = Checkpointed {
            recovery_point: end,
            known_end: end,
            log_start: Offset(0),
            cleaned_to: log.cleaned_to(),
        };
        let mut map = map();
        let mut cleaning = log.begin_cleaning(end, NOW).unwrap().unwrap();
        while let CleaningStep::More { .. } = cleaning.step(&mut map, 1, NOW).unwrap() {}
        let at = disk.operations() + moment;
        disk.plan_failures(|plan| plan.all_from = Some(at));
        let taken = take(&mut log, &mut cleaning, &mut map);
        let pending = disk.pending().len();
        for fates in 0..1u64 << pending.min(7) {
            let mut bits = match pending {
                0..=7 => fates,
                _ => (fates + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            };
            let left = disk.crash(|_| {
                bits = bits.rotate_right(1);
                if bits >> 63 == 0 { Fate::Lost } else { Fate::Kept }
            });
            let log = open_on(&left, compacted(), OpenKind::AfterCrash(known)).unwrap();
            assert_eq!(log.damage(), None, "{moment} {fates:b}");
            let found = found(&log);
            let is_new = found == new;
            assert!(is_new || found == old && taken.is_err(), "{moment} {fates:b}: {found:?}");
            assert_eq!(log.segments_count(), if is_new { 5 } else { 3 });
            outcomes[usize::from(is_new)] += 1;
        }
        if taken.is_ok() {
            break;
        }
    }
    assert!(outcomes.iter().all(|count| *count > 50), "{outcomes:?}");
}

#[test]
fn the_log_may_change_at_any_step_of_a_swap() {
    type Change = fn(&mut Log);
    let changes: [(&str, Change); 5] = [
        ("left alone", |_| ()),
        ("truncated", |log| log.truncate_to(EndOffset(5), NOW).unwrap()),
        ("emptied", |log| log.truncate_fully_and_start_at(Offset(9), NOW).unwrap()),
        ("deleted from", |log| {
            log.delete_records(Offset(4), log.log_end()).unwrap();
            log.apply_retention(NOW, log.log_end()).unwrap();
        }),
        ("closed", |log| assert!(log.close_clean().is_ok())),
    ];
    let after_all = expect(&[(4, "a"), (5, "b"), (6, "c")]);
    for ((name, change), moments) in changes.iter().flat_map(|one| (0..6).map(move |n| (one, n))) {
        let (disk, mut log) = new_log(compacted());
        for _ in 0..3 {
            put(&mut log, &[("a", Some("1")), ("b", Some("1"))], BatchOptions::default());
            log.roll(NOW).unwrap();
        }
        put(&mut log, &[("c", Some("1"))], BatchOptions::default());
        sync(&mut log, &disk);
        let mut map = map();
        let mut cleaning = log.begin_cleaning(log.log_end(), NOW).unwrap().unwrap();
        while let CleaningStep::More { .. } = cleaning.step(&mut map, 1, NOW).unwrap() {}
        for moment in 0..moments {
            match moment % 2 {
                0 => {
                    // Make every fsync fail, to prove that `take_cleaned` performs none. Producers are blocked during
                    // that call, so an fsync would stall them.
                    let syncs = [OperationKind::Sync, OperationKind::SyncFolder];
                    let broken = syncs.map(|kind| (kind, std::io::ErrorKind::Other));
                    disk.plan_failures(|plan| plan.by_kind.extend(broken));
                    assert_eq!(log.take_cleaned(&mut cleaning, NOW).unwrap(), Taken::More);
                    disk.plan_failures(|plan| plan.by_kind.clear());
                }
                _ => drop(cleaning.step(&mut map, 1, NOW).unwrap()),
            }
            log.release_caches();
            assert_eq!(found(&log) == after_all, moment >= 2, "{moment}");
        }
        change(&mut log);
        let left = found(&log);
        // The cleaner notices the change to the log at its next `take_cleaned` call.
        let taken = log.take_cleaned(&mut cleaning, NOW).unwrap();
        assert!(taken == Taken::Outdated || !["truncated", "emptied"].contains(name), "{name}");
        assert!(taken == Taken::More || found(&log) == left, "{name} at {moments}");
        drop(cleaning);
        let left = found(&log);
        let known = Checkpointed {
            recovery_point: log.recovery_point(),
            known_end: log.durable_end(),
            log_start: log.log_start(),
            cleaned_to: log.cleaned_to(),
        };
        for fate in [Fate::Lost, Fate::Kept] {
            let log = open_on(&disk.crash(|_| fate), small(), OpenKind::AfterCrash(known)).unwrap();
            assert_eq!(log.damage(), None, "{name} at {moments}");
            assert_eq!(found(&log), left, "{name} at {moments}");
        }
        // The interrupted swap must not block the next compaction.
        put(&mut log, &[("d", Some("1"))], BatchOptions::default());
        close(&mut log, &disk);
        clean(&mut log, &mut map, NOW).unwrap();
        let files = disk.list(&partition_dir()).unwrap();
        let is_clean = |name: &str| !name.ends_with(".swap") && !name.ends_with(".cleaned");
        assert!(files.iter().all(|file| is_clean(&file.name)), "{name} at {moments}: {files:?}");
        assert_gapless(&log);
    }
}

#[test]
fn a_full_disk_fails_the_compaction_but_not_the_log() {
    let mut survived = 0;
    for moment in 0.. {
        let (disk, mut log) = new_log(compacted());
        put(&mut log, &[("a", Some("1"))], BatchOptions::default());
        put(&mut log, &[("a", Some("2"))], BatchOptions::default());
        close(&mut log, &disk);
        let mut map = map();
        let mut cleaning = log.begin_cleaning(log.log_end(), NOW).unwrap().unwrap();
        while let CleaningStep::More { .. } = cleaning.step(&mut map, 1, NOW).unwrap() {}

        let at = disk.operations() + moment;
        disk.plan_failures(|plan| {
            plan.by_ordinal.insert(at, std::io::ErrorKind::StorageFull);
        });
        let taken = take(&mut log, &mut cleaning, &mut map);
        drop(cleaning);
        if taken.is_ok() {
            break;
        }
        let files = disk.list(&partition_dir()).unwrap();
        let is_there = |end: &str| files.iter().any(|file| file.name.ends_with(end));
        // Once the `.log.swap` file exists, the swap is committed and cannot be undone.
        let counts = is_there(".log.swap");
        assert_eq!(log.failure().is_some(), counts, "{moment}");
        if !counts {
            assert!(!is_there(".swap") && !is_there(".cleaned"), "{moment}: {files:?}");
            put(&mut log, &[("b", Some("1"))], BatchOptions::default());
            clean(&mut log, &mut map, NOW).unwrap();
            assert_eq!(found(&log), expect(&[(1, "a"), (2, "b")]), "{moment}");
            survived += 1;
        }
    }
    assert!(survived >= 4, "each file gets its name by itself: {survived}");
}
