//! Tests that a log that loses one file either detects the loss, or still serves all its records.

use crate::common::*;
use headwater_log::check::{
    CheckOptions, CheckpointedState, Severity, check_partition, plan_repair,
};
use headwater_log::*;
use headwater_types::*;

const COVERAGE: &str = "headwater-segments-";

fn config(cleanup_compact: bool) -> LogConfig {
    LogConfig { cleanup_compact, ..small() }
}

/// A closed log with transactions. Retention has removed its first segment.
fn filled(is_compacted: bool) -> (MemoryDisk, Log, Checkpointed) {
    let (disk, mut log) = new_log(config(is_compacted));
    for n in 0..24 {
        append(&mut log, &Spec { first_key: Some(n as u8 * 2), ..records(3, 100) }).unwrap();
        append(&mut log, &transactional(2, 0, n, 1)).unwrap();
        append(&mut log, &marker(2, 0, (n % 2) as i16, 0)).unwrap();
    }
    sync(&mut log, &disk);
    log.delete_records(Offset(bases(&disk)[1]), log.log_end()).unwrap();
    log.apply_retention(T0, log.log_end()).unwrap();
    if let Some(mut cleaning) = log.begin_cleaning(log.log_end(), T0).unwrap() {
        let mut map = KeyMap::new(1 << 16, 0.9, [1, 2]);
        while {
            cleaning.step(&mut map, u64::MAX, T0).unwrap();
            log.take_cleaned(&mut cleaning, T0).unwrap() == Taken::More
        } {}
    }
    // Checkpoint a log start offset of 0, as if the checkpoint had not caught up with retention yet.
    let known = Checkpointed { log_start: Offset(0), ..log.close_clean().unwrap() };
    assert!(bases(&disk).len() >= 5);
    (disk, log, known)
}

fn names(disk: &MemoryDisk) -> impl Iterator<Item = String> {
    disk.list(&partition_dir()).unwrap().into_iter().map(|entry| entry.name)
}

fn bases(disk: &MemoryDisk) -> Vec<i64> {
    names(disk).filter_map(|name| name.strip_suffix(".log")?.parse().ok()).collect()
}

/// A copy of the disk without the files whose names begin with `prefix`.
fn without(disk: &MemoryDisk, prefix: &str) -> MemoryDisk {
    let disk = disk.crash(|_| Fate::Kept);
    for name in names(&disk).filter(|name| name.starts_with(prefix)) {
        disk.run(&DiskTask::Unlink(partition_dir().join(name))).unwrap();
    }
    disk.crash(|_| Fate::Kept)
}

fn kinds(known: Checkpointed) -> [OpenKind; 3] {
    let only_in_journal = Checkpointed { recovery_point: EndOffset(0), ..known };
    [
        OpenKind::AfterCleanStop(known),
        OpenKind::AfterCrash(known),
        OpenKind::AfterCrash(only_in_journal),
    ]
}

fn checkpointed_state_of(known: Checkpointed) -> CheckpointedState {
    CheckpointedState { recovery_point: Some(known.recovery_point), ..CheckpointedState::default() }
}

fn verify_finds_damage(disk: &MemoryDisk, known: Checkpointed) -> bool {
    let report = check_partition(
        disk,
        &partition_dir(),
        &checkpointed_state_of(known),
        CheckOptions::default(),
        &mut |_| {},
    );
    report.unwrap().severity() == Some(Severity::Damage)
}

#[test]
fn each_lost_segment_is_damage_and_does_not_move_the_start() {
    for is_compacted in [false, true] {
        let (disk, whole, known) = filled(is_compacted);
        for (base, kind) in
            bases(&disk).into_iter().flat_map(|base| kinds(known).map(|kind| (base, kind)))
        {
            for lost in [format!("{base:020}.log"), format!("{base:020}.")] {
                let disk = without(&disk, &lost);
                for _start in 0..2 {
                    assert!(verify_finds_damage(&disk, known), "{lost}");
                    let log = open_on(&disk, config(is_compacted), kind).unwrap();
                    assert_eq!(log.damage().map(|damage| damage.offset.0), Some(base), "{kind:?}");
                    assert_eq!(
                        (log.log_start(), log.log_end()),
                        (whole.log_start(), whole.log_end())
                    );
                }
            }
        }
        for kind in kinds(known) {
            assert!(
                open_on(&without(&disk, "0"), config(is_compacted), kind)
                    .unwrap()
                    .damage()
                    .is_some()
            );
        }
    }
}

#[test]
fn losing_any_other_file_loses_no_data() {
    for is_compacted in [false, true] {
        let (disk, whole, known) = filled(is_compacted);
        let content = |log: &Log| {
            let aborted = log.aborted_transactions(log.log_start()..log.log_end().next()).unwrap();
            (read_all(log, log.log_start()), aborted, log.active_producers(), log.damage())
        };
        for name in names(&disk).filter(|name| !name.ends_with(".log")) {
            for kind in kinds(known) {
                let disk = without(&disk, &name);
                let log = open_on(&disk, config(is_compacted), kind).unwrap();
                assert!(content(&log) == content(&whole), "{name}, {kind:?}");
                assert_eq!(names(&disk).filter(|name| name.starts_with(COVERAGE)).count(), 1);
            }
        }
    }
}

#[test]
fn a_lost_first_segment_causes_no_truncation_without_checkpoints() {
    let (disk, whole, _) = filled(false);
    let disk = without(&disk, &format!("{:020}.", whole.log_start().0));
    let plan =
        plan_repair(&disk, &partition_dir(), &CheckpointedState::default(), &mut |_| {}).unwrap();
    assert_eq!(plan.lost(), []);
    plan.execute(&disk, &mut |_| {}).unwrap();
    for _start in 0..2 {
        let log = open_on(&disk, small(), OpenKind::UNKNOWN).unwrap();
        assert_eq!(
            (log.damage().unwrap().offset, log.log_end()),
            (whole.log_start(), whole.log_end())
        );
    }
}

#[test]
fn a_segment_that_is_put_back_is_served_again() {
    let (before, whole, known) = filled(false);
    for name in names(&before).filter(|name| name.ends_with(".log")) {
        let (disk, path) = (without(&before, &name), partition_dir().join(&name));
        open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap().close_clean().unwrap();
        write_whole_durably(&disk, &path, &read_whole(&before, &path, 1 << 20).unwrap().unwrap())
            .unwrap();
        let log = open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap();
        assert!(read_all(&log, log.log_start()) == read_all(&whole, whole.log_start()), "{name}");
    }
}

#[test]
fn a_repair_gives_up_a_lost_segment_and_nothing_else() {
    for (is_compacted, was_opened) in [(false, false), (false, true), (true, false), (true, true)] {
        let (disk, whole, known) = filled(is_compacted);
        for pair in bases(&disk).windows(2) {
            let disk = without(&disk, &format!("{:020}.log", pair[0]));
            if was_opened {
                open_on(&disk, config(is_compacted), OpenKind::AfterCrash(known)).unwrap();
            }
            let plan =
                plan_repair(&disk, &partition_dir(), &checkpointed_state_of(known), &mut |_| {})
                    .unwrap();
            let lost: Vec<_> =
                plan.lost().iter().map(|lost| [lost.first.0, lost.end.unwrap().0]).collect();
            assert_eq!(lost, [pair]);
            assert!(plan.execute(&disk, &mut |_| {}).unwrap().severity() < Some(Severity::Damage));
            for kind in kinds(known) {
                let disk = disk.crash(|_| Fate::Lost);
                assert!(!verify_finds_damage(&disk, known));
                let log = open_on(&disk, config(is_compacted), kind).unwrap();
                assert!(
                    read_all(&log, log.log_start()).ends_with(&read_all(&whole, Offset(pair[1])))
                );
                assert_eq!(log.damage(), None);
            }
        }
    }
}

#[test]
fn an_adopted_log_keeps_its_gaps_and_accepts_no_others() {
    let (disk, _, known) = filled(true);
    let bases = bases(&disk);
    for kind in kinds(known) {
        let disk = without(&without(&disk, COVERAGE), &format!("{:020}.", bases[2]));
        for _start in 0..2 {
            let log = open_on(&disk, config(true), kind).unwrap();
            read_all(&log, log.log_start());
            assert!(log.damage().is_none() && !verify_finds_damage(&disk, known));
        }
        for lost in [bases[0], bases[1], bases[3]] {
            let disk = without(&disk, &format!("{lost:020}."));
            assert!(verify_finds_damage(&disk, known));
            assert!(open_on(&disk, config(true), kind).unwrap().damage().is_some());
        }
    }
}

#[test]
fn retention_does_not_move_a_replicas_start_past_lost_records_that_may_be_recent() {
    let config = LogConfig { retention_ms: Some(1000), ..small() };
    let (disk, mut log) = new_log(config.clone());
    for timestamp in [T0, T0 + 5000, T0 + 5000] {
        append(&mut log, &Spec { records: vec![(timestamp, 1500)], ..Spec::default() }).unwrap();
    }
    let kind = OpenKind::AfterCleanStop(log.close_clean().unwrap());
    let mut log = open_on(&without(&disk, &format!("{:020}.", 1)), config, kind).unwrap();
    log.set_has_other_replicas(true);
    for (now_ms, start) in [(T0 + 5000, 0), (T0 + 7000, 3)] {
        log.apply_retention(now_ms, log.log_end()).unwrap();
        assert_eq!(log.log_start(), Offset(start));
    }
}

#[test]
fn segments_deleted_by_an_earlier_release_or_by_kafka_are_not_reported_lost() {
    let (disk, whole, known) = filled(false);
    let name = |first: i64| partition_dir().join(format!("{COVERAGE}v1-{first:020}"));
    disk.rename(&name(whole.log_start().0), &name(0)).unwrap();
    assert!(!verify_finds_damage(&disk, known));
    let checkpointed = Checkpointed { log_start: whole.log_start(), ..known };
    for (disk, known) in [(without(&disk, "leader-epoch"), checkpointed), (disk, known)] {
        for kind in kinds(known) {
            let log = open_on(&disk.crash(|_| Fate::Kept), small(), kind).unwrap();
            assert_eq!((log.log_start(), log.damage()), (whole.log_start(), None));
        }
    }
}
