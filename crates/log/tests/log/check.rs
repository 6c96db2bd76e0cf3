//! Tests that the log check locates each kind of injected damage, and that a repair fixes the damage.

use crate::common::*;
use headwater_log::check::*;
use headwater_log::*;
use headwater_types::*;
use proptest::prelude::*;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Builds a cleanly closed log with idempotent, transactional and plain batches in several segments.
fn filled() -> (MemoryDisk, CheckpointedState) {
    let (disk, mut log) = new_log(small());
    for n in 0..14 {
        append(&mut log, &from_producer(1, 0, n * 2, 2)).unwrap();
        append(&mut log, &transactional(2, 0, n, 1)).unwrap();
        append(&mut log, &marker(2, 0, (n % 2) as i16, 0)).unwrap();
        append(&mut log, &records(3, 60)).unwrap();
    }
    assert!(log.segments_count() > 3);
    let known = log.close_clean().unwrap();
    let checkpointed_state = CheckpointedState {
        clean_stop: true,
        recovery_point: Some(known.recovery_point),
        log_start: known.log_start,
        high_watermark: None,
    };
    (disk, checkpointed_state)
}

#[test]
fn a_compacted_log_has_no_findings() {
    let (disk, checkpointed_state) = filled();
    let known = Checkpointed {
        recovery_point: checkpointed_state.recovery_point.unwrap(),
        known_end: checkpointed_state.recovery_point.unwrap(),
        ..Default::default()
    };
    let config = LogConfig { cleanup_compact: true, ..small() };
    let mut log = open_on(&disk, config, OpenKind::AfterCleanStop(known)).unwrap();
    crate::compaction::close(&mut log, &disk);
    let before = log.size_bytes();
    crate::compaction::clean(&mut log, &mut crate::compaction::map(), T0).unwrap();
    assert!(log.size_bytes() < before / 2 && log.segments_count() > 1);
    log.tidy_up(i64::MAX, log.log_end()).unwrap();
    while disk.run_submitted().is_some() {}
    log.close_clean().unwrap();
    assert_eq!(check(&disk, &checkpointed_state).findings, []);
}

fn check(disk: &MemoryDisk, checkpointed_state: &CheckpointedState) -> PartitionReport {
    let deep = CheckOptions { deep: true };
    let mut bytes = 0;
    let report = check_partition(disk, &partition_dir(), checkpointed_state, deep, &mut |more| {
        bytes += more
    })
    .unwrap();
    assert_eq!(bytes, report.bytes, "progress reaches the end");
    report
}

fn read(disk: &MemoryDisk, path: &Path) -> Vec<u8> {
    read_whole(disk, path, 1 << 20).unwrap().unwrap().to_vec()
}

fn write(disk: &MemoryDisk, path: &Path, bytes: &[u8]) {
    disk.open(path, OpenMode::Truncate).unwrap().write_at(&[bytes], 0).unwrap();
}

fn change(disk: &MemoryDisk, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = read(disk, path);
    change(&mut bytes);
    write(disk, path, &bytes);
}

fn files(disk: &MemoryDisk, ending: &str) -> Vec<PathBuf> {
    let entries = disk.list(&partition_dir()).unwrap().into_iter();
    entries.filter(|e| e.name.ends_with(ending)).map(|e| partition_dir().join(e.name)).collect()
}

/// The position, size, first offset and last offset of each batch in a segment.
fn batches(disk: &MemoryDisk, path: &Path) -> Vec<(usize, usize, i64, i64)> {
    let rows = headwater_log::dump::LogDump::open(disk, path).unwrap();
    rows.map(|row| match row.unwrap() {
        dump::LogRow::Batch(row) => {
            (row.position as usize, row.size, row.base_offset, row.last_offset)
        }
        dump::LogRow::Broken(row) => panic!("{row}"),
    })
    .collect()
}

/// The bytes of each batch in the partition's `.log` files.
fn contents(disk: &MemoryDisk) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for file in files(disk, ".log") {
        let bytes = read(disk, &file);
        for (position, size, ..) in batches(disk, &file) {
            all.push(bytes[position..position + size].to_vec());
        }
    }
    all
}

fn everything(disk: &MemoryDisk) -> Vec<(String, Vec<u8>)> {
    let entries = disk.list(&partition_dir()).unwrap().into_iter();
    entries.map(|e| (e.name.clone(), read(disk, &partition_dir().join(e.name)))).collect()
}

fn meanings(report: &PartitionReport) -> Vec<Meaning> {
    report.findings.iter().map(|finding| finding.meaning).collect()
}

fn range(finding: &Finding) -> (i64, Option<i64>) {
    let offsets = finding.offsets.unwrap();
    (offsets.first.0, offsets.end.map(|end| end.0))
}

/// Repairs the log, then checks that a second repair changes nothing and that the log opens.
fn repair(disk: &MemoryDisk, checkpointed_state: &CheckpointedState) -> PartitionReport {
    let plan = plan_repair(disk, &partition_dir(), checkpointed_state, &mut |_| {}).unwrap();
    assert!(!plan.steps().is_empty());
    let after = plan.execute(disk, &mut |_| {}).unwrap();
    let before = everything(disk);
    let again = plan_repair(disk, &partition_dir(), checkpointed_state, &mut |_| {}).unwrap();
    assert_eq!(again.steps(), [], "a second repair has nothing to do");
    again.execute(disk, &mut |_| {}).unwrap();
    assert!(everything(disk) == before, "it changes nothing");
    let known = Checkpointed { recovery_point: after.end, ..OpenKind::UNKNOWN.checkpointed() };
    let copy = disk.crash(|_| Fate::Kept);
    let mut log = open_on(&copy, small(), OpenKind::AfterCrash(known)).unwrap();
    assert_eq!(log.log_end(), after.end);
    append(&mut log, &records(1, 10)).unwrap();
    after
}

#[test]
fn an_intact_log_has_no_findings() {
    let (disk, checkpointed_state) = filled();
    let report = check(&disk, &checkpointed_state);
    assert_eq!(report.findings, []);
    assert_eq!((report.first, report.end), (Offset(0), EndOffset(14 * 7)));
    assert_eq!(report.records, Some(14 * 7));
    assert_eq!(report.batches, 14 * 4);
    assert_eq!(report.partition, Some(("orders".to_owned(), PartitionIndex(3))));
    assert_eq!(report.topic_id, Some(Uuid([7; 16])));
    let plan = plan_repair(&disk, &partition_dir(), &checkpointed_state, &mut |_| {}).unwrap();
    assert_eq!(plan.steps(), []);
    // The check also finds nothing when it is not told whether the shutdown was clean.
    assert_eq!(check(&disk, &CheckpointedState::default()).findings, []);
}

#[test]
fn a_log_that_is_being_written_has_no_findings() {
    let (disk, mut log) = new_log(small());
    for n in 0..9 {
        append(&mut log, &from_producer(1, 0, n * 2, 2)).unwrap();
        append(&mut log, &records(3, 60)).unwrap();
        log.begin_leadership(LeaderEpoch(0)).unwrap();
        assert_eq!(check(&disk, &CheckpointedState::default()).findings, [], "{n}");
    }
}

#[test]
fn a_flipped_bit_in_the_middle_loses_only_its_batch() {
    let (disk, checkpointed_state) = filled();
    let whole = contents(&disk);
    for segment in [0, 1] {
        let (disk, checkpointed_state) = (disk.crash(|_| Fate::Kept), checkpointed_state);
        let file = files(&disk, ".log")[segment].clone();
        let (position, size, base, last) = batches(&disk, &file)[1];
        let lost = read(&disk, &file)[position..position + size].to_vec();
        change(&disk, &file, |bytes| bytes[position + 70] ^= 1);
        let damaged = read(&disk, &file)[position..position + size].to_vec();
        let report = check(&disk, &checkpointed_state);
        assert_eq!(meanings(&report), [Meaning::Damaged], "{:?}", report.findings);
        let finding = &report.findings[0];
        assert_eq!((&finding.file, finding.position), (&file, Some(position as u64)));
        assert_eq!(range(finding), (base, Some(last + 1)));
        assert_eq!(finding.problem, "its checksum is wrong");
        let after = repair(&disk, &checkpointed_state);
        assert_eq!(meanings(&after), [Meaning::KeptAside]);
        assert_eq!(after.gaps, 1);
        let kept = format!("{}.damaged-{position}", file.display());
        assert_eq!(read(&disk, kept.as_ref()), damaged);
        let expected: Vec<_> = whole.iter().filter(|one| **one != lost).cloned().collect();
        assert!(contents(&disk) == expected, "every other batch is there");
    }
}

#[test]
fn a_corrupt_header_is_inferred_from_the_adjacent_batches() {
    let (disk, checkpointed_state) = filled();
    let whole = contents(&disk);
    // Flip bits in the base offset, length, leader epoch and magic byte, which the checksum does not cover.
    for (at, bit) in [(7, 1), (7, 0x40), (5, 1), (11, 4), (9, 1), (15, 2), (12, 1), (16, 1)] {
        for number in [0, 1, 2] {
            let disk = disk.crash(|_| Fate::Kept);
            let file = files(&disk, ".log")[1].clone();
            let all = batches(&disk, &file);
            let number = if number == 2 { all.len() - 1 } else { number };
            let (position, _, base, last) = all[number];
            change(&disk, &file, |bytes| bytes[position + at] ^= bit);
            let report = check(&disk, &checkpointed_state);
            let place = format!("byte {at}, batch {number}: {:?}", report.findings);
            assert_eq!(meanings(&report), [Meaning::WrongHeader], "{place}");
            let finding = &report.findings[0];
            assert_eq!(finding.position, Some(position as u64), "{place}");
            assert_eq!(range(finding), (base, Some(last + 1)), "{place}");
            repair(&disk, &checkpointed_state);
            assert!(contents(&disk) == whole, "{place}: nothing is lost");
        }
    }
}

#[test]
fn zeros_over_several_batches_lose_only_those_batches() {
    let (disk, checkpointed_state) = filled();
    let file = files(&disk, ".log")[1].clone();
    let all = batches(&disk, &file);
    let (from, to) = (all[1].0 + 20, all[3].0 + 30);
    change(&disk, &file, |bytes| bytes[from..to].fill(0));
    let report = check(&disk, &checkpointed_state);
    let places: Vec<_> = report.findings.iter().map(|one| (one.position, range(one))).collect();
    let (first, behind) = (all[1], all[4]);
    assert_eq!(meanings(&report)[0], Meaning::Damaged);
    assert_eq!(places[0].0, Some(first.0 as u64), "{places:?}");
    assert_eq!(places[0].1.0, first.2);
    let end: u64 = report.findings.iter().map(|one| one.bytes.unwrap()).sum();
    assert_eq!(end, (behind.0 - first.0) as u64, "up to the next whole batch: {places:?}");
    assert_eq!(places.last().unwrap().1.1, Some(behind.2), "{places:?}");
    let after = repair(&disk, &checkpointed_state);
    assert_eq!(after.severity(), Some(Severity::Note), "{:?}", after.findings);
    assert_eq!(after.batches, 14 * 4 - 3);
}

#[test]
fn a_torn_tail_is_harmless_beyond_the_recovery_point_and_damage_below() {
    let (disk, checkpointed_state) = filled();
    let file = files(&disk, ".log").pop().unwrap();
    let (position, size, base, last) = *batches(&disk, &file).last().unwrap();
    for cut in [1, size / 2, size - 1] {
        let disk = disk.crash(|_| Fate::Kept);
        change(&disk, &file, |bytes| bytes.truncate(position + size - cut));
        let unclean = CheckpointedState {
            clean_stop: false,
            recovery_point: Some(EndOffset(base)),
            ..checkpointed_state
        };
        let report = check(&disk, &unclean);
        assert_eq!(meanings(&report)[0], Meaning::TornTail, "{:?}", report.findings);
        assert_eq!(report.findings[0].position, Some(position as u64));
        assert_eq!(range(&report.findings[0]), (base, None));
        assert_eq!(report.severity(), Some(Severity::Minor));
        let report = check(&disk, &checkpointed_state);
        assert_eq!(meanings(&report)[0], Meaning::Damaged, "{:?}", report.findings);
        assert_eq!(range(&report.findings[0]), (base, Some(last + 1)));
        repair(&disk, &unclean);
    }
    // Truncate the file at a batch boundary. The check must then report the removed batch as missing.
    change(&disk, &file, |bytes| bytes.truncate(position));
    let report = check(&disk, &checkpointed_state);
    assert!(meanings(&report).contains(&Meaning::Missing), "{:?}", report.findings);
    let missing = report.findings.iter().find(|one| one.meaning == Meaning::Missing).unwrap();
    assert_eq!((missing.position, range(missing)), (Some(position as u64), (base, Some(last + 1))));
}

#[test]
fn a_damaged_transaction_index_checksum_is_rebuilt() {
    let (disk, checkpointed_state) = filled();
    let file = files(&disk, ".txncrc").remove(0);
    let sound = read(&disk, &file);
    change(&disk, &file, |bytes| bytes[11] ^= 1);
    assert_eq!(meanings(&check(&disk, &checkpointed_state)), [Meaning::Rebuildable]);
    assert_eq!(repair(&disk, &checkpointed_state).findings, []);
    assert_eq!(read(&disk, &file), sound);
}

#[test]
fn inconsistent_indexes_snapshots_and_epochs_are_rebuilt() {
    let (disk, checkpointed_state) = filled();
    let sound = everything(&disk);
    let kinds = [".index", ".timeindex", ".txnindex", ".snapshot", "leader-epoch-checkpoint"];
    for kind in kinds {
        for number in [0, 1, 2] {
            let disk = disk.crash(|_| Fate::Kept);
            let candidates = files(&disk, kind);
            let Some(file) = candidates.get(number).cloned() else { continue };
            for how in 0..4 {
                let disk = disk.crash(|_| Fate::Kept);
                let length = read(&disk, &file).len();
                if length == 0 {
                    continue;
                }
                match how {
                    0 => change(&disk, &file, |bytes| bytes[length - 5] ^= 0x10),
                    1 => change(&disk, &file, |bytes| bytes.truncate(length - 3)),
                    2 => change(&disk, &file, |bytes| bytes.extend([9, 9, 9])),
                    // Skip the missing-file case for snapshots, because they are optional.
                    _ if kind == ".snapshot" => continue,
                    _ => disk.run(&DiskTask::Unlink(file.clone())).unwrap(),
                }
                let report = check(&disk, &checkpointed_state);
                let place = format!("{}, {how}: {:?}", file.display(), report.findings);
                assert_eq!(meanings(&report), [Meaning::Rebuildable], "{place}");
                assert_eq!(report.findings[0].file, file, "{place}");
                let after = repair(&disk, &checkpointed_state);
                assert_eq!(after.findings, [], "{place}");
                let now: Vec<_> = everything(&disk).into_iter().map(|(name, _)| name).collect();
                let then: Vec<_> = sound.iter().map(|(name, _)| name.clone()).collect();
                assert_eq!(now, then, "{place}");
            }
        }
    }
}

#[test]
fn a_log_whose_first_records_were_deleted_has_no_findings() {
    let (disk, checkpointed_state) = filled();
    let known = Checkpointed {
        recovery_point: checkpointed_state.recovery_point.unwrap(),
        known_end: checkpointed_state.recovery_point.unwrap(),
        ..Default::default()
    };
    let mut log = open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap();
    // Delete up to the middle of a batch. The segment keeps the whole batch, but the leader epoch cache begins at the
    // new log start offset. The check must accept that mismatch.
    log.delete_records(Offset(5), log.log_end()).unwrap();
    assert_eq!(log.log_start(), Offset(5));
    let known = log.close_clean().unwrap();
    let checkpointed_state = CheckpointedState { log_start: known.log_start, ..checkpointed_state };
    assert_eq!(check(&disk, &checkpointed_state).findings, []);
}

#[test]
fn leftover_files_are_reported_and_removed() {
    let (disk, checkpointed_state) = filled();
    let log = files(&disk, ".log")[1].clone();
    let name = |suffix: &str| PathBuf::from(format!("{}{suffix}", log.display()));
    // The check must not report the `.deleted` file, because a running broker normally keeps such files for a while.
    write(&disk, &name(".deleted"), b"x");
    write(&disk, &name(".cleaned"), b"x");
    write(&disk, &partition_dir().join("partition.metadata.tmp"), b"x");
    write(&disk, &partition_dir().join("00000000000000004711.index"), b"");
    write(&disk, &name(".damaged-17"), b"xy");
    let report = check(&disk, &checkpointed_state);
    let mut found = meanings(&report);
    found.sort();
    let left = Meaning::Leftover;
    assert_eq!(found, [Meaning::KeptAside, left, left, left], "{:?}", report.findings);
    let kept = report.findings.iter().find(|one| one.meaning == Meaning::KeptAside).unwrap();
    assert_eq!((kept.position, kept.bytes), (Some(17), Some(2)));
    let after = repair(&disk, &checkpointed_state);
    assert_eq!(meanings(&after), [Meaning::KeptAside]);
}

#[test]
fn an_interrupted_swap_is_completed() {
    let (disk, checkpointed_state) = filled();
    let whole = contents(&disk);
    let log = files(&disk, ".log")[1].clone();
    let swap = PathBuf::from(format!("{}.swap", log.display()));
    write(&disk, &swap, &read(&disk, &log));
    change(&disk, &log, |bytes| bytes[90] ^= 1);
    assert_eq!(check(&disk, &checkpointed_state).severity(), Some(Severity::Damage));
    let after = repair(&disk, &checkpointed_state);
    assert_eq!(after.findings, []);
    assert!(contents(&disk) == whole);
}

#[test]
fn unreadable_partition_metadata_is_reported_and_not_repaired() {
    let (disk, checkpointed_state) = filled();
    write(&disk, &partition_dir().join("partition.metadata"), b"version: 7\n");
    let report = check(&disk, &checkpointed_state);
    assert_eq!(meanings(&report), [Meaning::Damaged]);
    let plan = plan_repair(&disk, &partition_dir(), &checkpointed_state, &mut |_| {}).unwrap();
    assert_eq!((plan.steps().len(), plan.left().len()), (0, 1), "nobody here knows it");
}

#[test]
fn malformed_records_with_a_valid_checksum_are_reported_and_kept() {
    let (disk, checkpointed_state) = filled();
    let file = files(&disk, ".log")[0].clone();
    let (position, size, base, last) = batches(&disk, &file)[1];
    change(&disk, &file, |bytes| {
        bytes[position + 61] = 0x7e;
        let checked = &bytes[position + 21..position + size];
        let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, checked) as u32;
        bytes[position + 17..position + 21].copy_from_slice(&crc.to_be_bytes());
    });
    let report = check(&disk, &checkpointed_state);
    assert_eq!(meanings(&report), [Meaning::Unreadable], "{:?}", report.findings);
    assert_eq!(range(&report.findings[0]), (base, Some(last + 1)));
    let plan = plan_repair(&disk, &partition_dir(), &checkpointed_state, &mut |_| {}).unwrap();
    assert_eq!(plan.steps(), [], "they are what was appended");
}

#[test]
fn a_single_segment_can_be_checked() {
    let (disk, _) = filled();
    let file = files(&disk, ".log")[1].clone();
    let deep = CheckOptions { deep: true };
    let report = check_segment(&disk, &file, deep, &mut |_| {}).unwrap();
    assert_eq!(report.findings, []);
    assert_eq!(report.segments, 1);
    assert!(check_segment(&disk, &partition_dir().join("x.log"), deep, &mut |_| {}).is_err());
}

#[test]
fn a_repair_can_be_repeated_after_a_power_loss_at_any_step() {
    let (disk, checkpointed_state) = filled();
    let file = files(&disk, ".log")[1].clone();
    let all = batches(&disk, &file);
    change(&disk, &file, |bytes| bytes[all[2].0 + 80] ^= 1);
    change(&disk, &file, |bytes| bytes[all[4].0 + 7] ^= 1);
    change(&disk, &files(&disk, ".timeindex")[0], |bytes| bytes[3] ^= 1);
    let disk = disk.crash(|_| Fate::Kept);
    let clean = disk.crash(|_| Fate::Kept);
    let plan = |disk: &MemoryDisk| {
        plan_repair(disk, &partition_dir(), &checkpointed_state, &mut |_| {}).unwrap()
    };
    plan(&clean).execute(&clean, &mut |_| {}).unwrap();
    let expected = everything(&clean);
    for stop in 1.. {
        let broken = disk.crash(|_| Fate::Kept);
        let from = broken.operations() + stop;
        broken.plan_failures(|plan| plan.all_from = Some(from));
        let failed = plan_repair(&broken, &partition_dir(), &checkpointed_state, &mut |_| {})
            .and_then(|plan| plan.execute(&broken, &mut |_| {}))
            .is_err();
        for fate in [Fate::Lost, Fate::Kept] {
            let after = broken.crash(|_| fate);
            plan(&after).execute(&after, &mut |_| {}).unwrap();
            let names = |files: &[(String, Vec<u8>)]| -> Vec<_> {
                files.iter().map(|(name, bytes)| (name.clone(), bytes.len())).collect()
            };
            assert_eq!(names(&everything(&after)), names(&expected), "stopped at {stop}");
            assert!(everything(&after) == expected, "stopped at {stop}");
        }
        if !failed {
            assert!(stop > 10);
            break;
        }
    }
}

fn open_log_dir(disk: &MemoryDisk) -> LogDir {
    let options = LogDirOptions::new(BrokerId(1), None, Uuid([9; 16]));
    LogDir::open(Arc::new(disk.clone()), Path::new("/data"), options).unwrap()
}

#[test]
fn the_journal_does_not_expect_records_that_a_repair_removed() {
    let disk = memory_disk();
    let config = Arc::new(small());
    let of = |partition| LogIdentity { partition: PartitionIndex(partition), ..identity() };
    let before = open_log_dir(&disk);
    let mut logs: Vec<Log> = [3, 4, 5]
        .map(|partition| before.open_log(of(partition), Arc::clone(&config), T0).unwrap())
        .into();
    for _ in 0..3 {
        for log in &mut logs {
            append(log, &records(2, 40)).unwrap();
        }
        let plans: Vec<_> = logs.iter_mut().map(|log| log.begin_sync().unwrap()).collect();
        disk.run(&before.commit_task(&plans)).unwrap();
        for (log, plan) in logs.iter_mut().zip(plans) {
            log.complete_sync(plan, Ok(())).unwrap();
        }
    }
    // Lose power twice. The journal is replayed after the first loss.
    let disk = disk.crash(|_| Fate::Lost);
    drop(open_log_dir(&disk));
    let disk = disk.crash(|_| Fate::Lost);
    let file = files(&disk, ".log")[0].clone();
    let (position, ..) = *batches(&disk, &file).last().unwrap();
    change(&disk, &file, |bytes| bytes[position + 80] ^= 1);
    let disk = disk.crash(|_| Fate::Kept);
    {
        let opened = open_log_dir(&disk);
        let checkpointed_state = CheckpointedState::default();
        let plan = plan_repair(&disk, &partition_dir(), &checkpointed_state, &mut |_| {}).unwrap();
        let mended = plan.execute(&disk, &mut |_| {}).unwrap();
        assert_eq!(mended.end, EndOffset(4));
        opened.forget_end(&identity()).unwrap();
        let point = PartitionCheckpoint { recovery_point: mended.end, ..Default::default() };
        opened.write_checkpoints(&[(identity(), point)]).unwrap();
    }
    // Simulate a torn write where the lost batch was. After the repair, recovery must truncate it instead of reporting
    // damage.
    change(&disk, &file, |bytes| bytes.extend([7; 50]));
    let disk = disk.crash(|_| Fate::Kept);
    let opened = open_log_dir(&disk);
    let log = opened.open_log(identity(), config, T0).unwrap();
    assert_eq!(log.log_end(), EndOffset(4), "it is cut, and no damage");
}

#[derive(Clone, Debug)]
enum Damage {
    Flip { at: usize, bit: u8 },
    Cut { at: usize },
    Extend { bytes: Vec<u8> },
    Zero { at: usize, length: usize },
    Copy { from: usize, to: usize, length: usize },
    Remove,
}

fn damage() -> impl Strategy<Value = Damage> {
    let place = any::<usize>;
    prop_oneof![
        4 => (place(), 0..8u8).prop_map(|(at, bit)| Damage::Flip { at, bit }),
        1 => place().prop_map(|at| Damage::Cut { at }),
        1 => prop::collection::vec(any::<u8>(), 1..100).prop_map(|bytes| Damage::Extend { bytes }),
        1 => (place(), 1..300usize).prop_map(|(at, length)| Damage::Zero { at, length }),
        1 => (place(), place(), 1..300usize)
            .prop_map(|(from, to, length)| Damage::Copy { from, to, length }),
        1 => Just(Damage::Remove),
    ]
}

fn apply(bytes: &mut Vec<u8>, damage: &Damage) {
    let size = bytes.len();
    let place = |at: usize| at % size.max(1);
    match damage {
        Damage::Extend { bytes: more } => bytes.extend(more),
        _ if size == 0 => {}
        Damage::Flip { at, bit } => bytes[place(*at)] ^= 1 << bit,
        Damage::Cut { at } => bytes.truncate(place(*at)),
        Damage::Zero { at, length } => {
            let at = place(*at);
            bytes[at..(at + length).min(size)].fill(0);
        }
        Damage::Copy { from, to, length } => {
            let (from, to) = (place(*from), place(*to));
            let length = (*length).min(size - from).min(size - to);
            bytes.copy_within(from..from + length, to);
        }
        Damage::Remove => {}
    }
}

/// Applies `damages` to a log and repairs it. Checks that the repair finishes, a second repair has nothing to do, the
/// log opens, and no undamaged batch is lost.
fn repair_damaged(damages: &[(usize, Damage)], clean: bool) -> Result<(), TestCaseError> {
    let (disk, checkpointed_state) = filled();
    let checkpointed_state = if clean { checkpointed_state } else { CheckpointedState::default() };
    let mut untouched = Vec::new();
    let (mut damaged, mut touched) = (Vec::new(), Vec::new());
    let logs = files(&disk, ".log").into_iter();
    let before: Vec<_> =
        logs.map(|file| (batches(&disk, &file), read(&disk, &file), file)).collect();
    for (number, damage) in damages {
        let entries = disk.list(&partition_dir()).unwrap();
        let path = partition_dir().join(&entries[number % entries.len()].name);
        match damage {
            Damage::Remove => disk.run(&DiskTask::Unlink(path)).unwrap(),
            damage => change(&disk, &path, |bytes| apply(bytes, damage)),
        }
    }
    for (all, bytes, file) in before {
        let now = read_whole(&disk, &file, 1 << 20).unwrap().unwrap_or_default();
        let number = damaged.len();
        untouched.extend(all.into_iter().filter_map(|(position, size, ..)| {
            let range = position..position + size;
            let as_before = now.get(range.clone()) == bytes.get(range.clone());
            let batch = bytes[range].to_vec();
            if !as_before {
                touched.push(batch);
                return None;
            }
            Some((number, position, batch))
        }));
        damaged.push(now);
    }
    let plan = plan_repair(&disk, &partition_dir(), &checkpointed_state, &mut |_| {}).unwrap();
    let after = plan.execute(&disk, &mut |_| {}).unwrap();
    let again = plan_repair(&disk, &partition_dir(), &checkpointed_state, &mut |_| {}).unwrap();
    prop_assert_eq!(again.steps(), &[][..]);
    let left = contents(&disk);
    // If a misplaced but intact copy of a batch overlaps the batch at `position`, the repair may keep either of them.
    let overlaps = |number: usize, position: usize, size: usize| {
        let bytes: &[u8] = &damaged[number];
        left.iter().any(|other| {
            let from = (position + 1).saturating_sub(other.len());
            let places = (from..position + size).filter(|place| *place != position);
            places.into_iter().any(|place| bytes.get(place..place + other.len()) == Some(other))
        })
    };
    // The injected damage may have copied a batch to a position where it conflicts with undamaged batches. The repair
    // may then drop those and keep the copy, if that does not reduce the total below the count of undamaged batches.
    let is_copied = |batch: &Vec<u8>| {
        let stands = |bytes: &[u8]| bytes.windows(batch.len()).any(|place| place == batch);
        left.contains(batch) && damaged.iter().any(|bytes| stands(bytes))
    };
    let rescued = touched.iter().any(is_copied) && left.len() >= untouched.len();
    for (number, position, batch) in untouched {
        let kept = rescued || left.contains(&batch) || overlaps(number, position, batch.len());
        prop_assert!(kept, "a whole batch is gone, of byte {}", position);
    }
    // Open the log only if its topic id survived the damage, because it cannot be opened otherwise.
    if after.topic_id == Some(identity().topic_id) {
        let known = Checkpointed {
            recovery_point: after.end,
            log_start: after.first,
            ..OpenKind::UNKNOWN.checkpointed()
        };
        let log = open_on(&disk, small(), OpenKind::AfterCrash(known)).unwrap();
        prop_assert_eq!(log.log_end(), after.end);
    }
    Ok(())
}

/// The index of a file in its directory listing.
fn number_of(name: &str) -> usize {
    let (disk, _) = filled();
    disk.list(&partition_dir()).unwrap().iter().position(|entry| entry.name == name).unwrap()
}

#[test]
fn a_wrong_epoch_of_the_first_batch_does_not_spread() {
    let (disk, checkpointed_state) = filled();
    let whole = contents(&disk);
    let file = files(&disk, ".log")[0].clone();
    for (at, bit) in [(12, 1), (13, 0x80), (15, 1), (15, 0x40)] {
        for checkpointed_state in [checkpointed_state, CheckpointedState::default()] {
            let disk = disk.crash(|_| Fate::Kept);
            change(&disk, &file, |bytes| bytes[at] ^= bit);
            let report = check(&disk, &checkpointed_state);
            assert_eq!(meanings(&report), [Meaning::WrongHeader], "{:?}", report.findings);
            assert_eq!(report.findings[0].position, Some(0));
            repair(&disk, &checkpointed_state);
            assert!(contents(&disk) == whole, "byte {at}: every batch is as it was");
        }
    }
}

#[test]
fn a_wrong_epoch_before_a_damaged_batch_does_not_spread() {
    let (disk, checkpointed_state) = filled();
    let segment = files(&disk, ".log").len() - 2;
    let file = files(&disk, ".log")[segment].clone();
    let all = batches(&disk, &file);
    // Also damage the following batch. At the end of the segment, that is the next segment's first batch.
    for number in [0, 1, all.len() - 1] {
        for checkpointed_state in [checkpointed_state, CheckpointedState::default()] {
            let disk = disk.crash(|_| Fate::Kept);
            let whole = contents(&disk);
            change(&disk, &file, |bytes| bytes[all[number].0 + 14] ^= 1);
            let (behind, at) = match all.get(number + 1) {
                Some(next) => (file.clone(), next.0),
                None => (files(&disk, ".log")[segment + 1].clone(), 0),
            };
            change(&disk, &behind, |bytes| bytes[at + 16] ^= 0x80);
            change(&disk, &behind, |bytes| bytes[at + 70] ^= 1);
            repair(&disk, &checkpointed_state);
            let left = contents(&disk);
            assert_eq!(left.len(), whole.len() - 1, "batch {number}");
            assert!(left.iter().all(|batch| whole.contains(batch)), "batch {number}");
        }
    }
}

#[test]
fn a_batch_with_a_corrupt_offset_does_not_displace_more_records() {
    // The first flip changes a batch's base offset from 16 to 20. The second damages the next batch, so that it cannot
    // reveal the wrong offset.
    let flips = [(1176, 2), (1250, 0)];
    let name = "00000000000000000000.log";
    let damages = flips.map(|(at, bit)| (number_of(name), Damage::Flip { at, bit }));
    for clean in [false, true] {
        repair_damaged(&damages, clean).unwrap();
    }
}

#[test]
fn a_snapshot_past_the_log_end_is_not_rebuilt() {
    // Truncate the last segment to nothing, and cut the last batch off the segment before it.
    let (disk, _) = filled();
    let name = "00000000000000000051.log";
    let (last, ..) = *batches(&disk, &partition_dir().join(name)).last().unwrap();
    let damages = [
        (number_of(name), Damage::Cut { at: last }),
        (number_of("00000000000000000074.log"), Damage::Cut { at: 0 }),
    ];
    for clean in [false, true] {
        repair_damaged(&damages, clean).unwrap();
    }
}

#[test]
fn bytes_copied_over_other_batches_cost_no_intact_batch() {
    // In these cases, the copied bytes end with a complete transaction marker whose last bytes equal the first bytes of
    // the next batch.
    for (name, from, to, length) in [
        ("00000000000000000051.log", 1662, 1131, 95),
        ("00000000000000000051.log", 1604, 7, 263),
        ("00000000000000000000.log", 1773, 550, 150),
        // In these cases, the copied bytes include only the header of a longer batch. The length in that header spans
        // an intact batch.
        ("00000000000000000051.log", 465, 566, 248),
        ("00000000000000000000.log", 948, 1108, 222),
        // Here the copy overwrites only the first bytes of a batch's base offset. The rest of that batch is intact.
        ("00000000000000000074.log", 462, 1495, 193),
    ] {
        for clean in [false, true] {
            let damage = Damage::Copy { from, to, length };
            repair_damaged(&[(number_of(name), damage)], clean).unwrap();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..Default::default() })]

    #[test]
    fn a_repair_keeps_every_intact_batch(
        damages in prop::collection::vec((any::<usize>(), damage()), 1..4),
        clean in any::<bool>(),
    ) {
        repair_damaged(&damages, clean)?;
    }
}

#[test]
fn a_repair_makes_records_durable_after_a_failed_sync() {
    let (disk, mut log) = new_log(small());
    append(&mut log, &records(2, 60)).unwrap();
    let recovery_point = Some(log.close_clean().unwrap().recovery_point);
    append(&mut log, &records(2, 60)).unwrap();
    let next = disk.syncs();
    disk.plan_failures(|plan| plan.sync_lost = Some(next));
    assert!(log.begin_sync().unwrap().run(&disk).is_err());
    let disk = disk.kill();
    let checkpointed_state = CheckpointedState { recovery_point, ..CheckpointedState::default() };
    let plan = plan_repair(&disk, &partition_dir(), &checkpointed_state, &mut |_| {}).unwrap();
    assert_eq!(plan.execute(&disk, &mut |_| {}).unwrap().end, EndOffset(4));
    assert_eq!(check(&disk.crash(|_| Fate::Lost), &checkpointed_state).end, EndOffset(4));
}

/// After a move to another log directory, the log's first producer snapshot lacks the producers whose records were
/// deleted.
#[test]
fn a_later_snapshot_may_have_producers_of_deleted_records_that_the_first_lacks() {
    let [(copy, _), (disk, mut log)] = [records(1, 1), from_producer(7, 0, 0, 1)].map(|first| {
        let (disk, mut log) = new_log(small());
        for batch in [first, records(1, 1)] {
            append(&mut log, &batch).unwrap();
            log.roll(T0).unwrap();
        }
        sync(&mut log, &disk);
        (disk, log)
    });
    log.delete_records(Offset(1), EndOffset(2)).unwrap();
    log.apply_retention(T0, EndOffset(2)).unwrap();
    let first = partition_dir().join("00000000000000000001.snapshot");
    write_whole_durably(&disk, &first, &read_whole(&copy, &first, 100).unwrap().unwrap()).unwrap();
    let (checkpointed_state, options) = Default::default();
    let report =
        check_partition(&disk, &partition_dir(), &checkpointed_state, options, &mut |_| {})
            .unwrap();
    assert_eq!((report.first, report.findings), (Offset(1), vec![]));
}
