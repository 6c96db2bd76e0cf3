//! Tests a log directory's journal: one fsync makes many logs durable, and a power loss loses no synced record.

mod closing;
mod real_disk;
mod reclaiming;

use crate::common::*;
use headwater_log::*;
use headwater_types::*;
use std::path::Path;
use std::sync::Arc;

/// A log directory with open logs.
struct World {
    disk: MemoryDisk,
    log_dir: LogDir,
    logs: Vec<Log>,
    journal_bytes: u64,
}

fn identity_of(partition: i32) -> LogIdentity {
    LogIdentity { partition: PartitionIndex(partition), ..identity() }
}

fn open_log_dir(disk: &MemoryDisk, journal_bytes: u64) -> LogDir {
    let options = LogDirOptions::new(BrokerId(1), None, Uuid([9; 16]));
    let options = LogDirOptions { journal_bytes, ..options };
    LogDir::open(Arc::new(disk.clone()), Path::new("/data"), options).unwrap()
}

impl World {
    fn new(logs: i32, journal_bytes: u64) -> Self {
        Self::on(memory_disk(), logs, journal_bytes)
    }

    fn on(disk: MemoryDisk, logs: i32, journal_bytes: u64) -> Self {
        let log_dir = open_log_dir(&disk, journal_bytes);
        let config = Arc::new(LogConfig { segment_bytes: 1 << 30, ..small() });
        let open =
            |partition| log_dir.open_log(identity_of(partition), Arc::clone(&config), T0).unwrap();
        let logs = (0..logs).map(open).collect();
        Self { disk, log_dir, logs, journal_bytes }
    }

    /// Simulates a crash in which `fate` applies to all unsynced changes, and reopens the log directory and its logs.
    fn after(self, fate: Fate) -> Self {
        let logs = self.logs.len() as i32;
        Self::on(self.disk.crash(|_| fate), logs, self.journal_bytes)
    }

    fn append(&mut self, log: usize, value_bytes: usize) {
        append(&mut self.logs[log], &records(1, value_bytes)).unwrap();
    }

    fn append_to_all(&mut self) {
        (0..self.logs.len()).for_each(|log| self.append(log, 100));
    }

    /// Runs a group commit, and returns the number of fsyncs that it took.
    fn commit(&mut self) -> u64 {
        let plans: Vec<_> =
            self.logs.iter_mut().filter_map(|log| Some((log.begin_sync()?, log))).collect();
        let task = self.log_dir.commit_task(plans.iter().map(|(plan, _)| plan));
        let before = self.disk.syncs();
        let result = self.disk.run(&task);
        let syncs = self.disk.syncs() - before;
        for (plan, log) in plans {
            log.complete_sync(plan, result.clone()).unwrap();
        }
        syncs
    }

    fn ends(&self) -> Vec<i64> {
        self.logs.iter().map(|log| log.log_end().0).collect()
    }

    fn files_length(&self, name: &str) -> u64 {
        let entries = self.disk.list(Path::new("/data")).unwrap();
        entries.iter().filter(|entry| entry.name.starts_with(name)).map(|entry| entry.length).sum()
    }
}

#[test]
fn the_syncs_of_a_commit_do_not_grow_with_the_logs() {
    for logs in [2, 100] {
        let mut world = World::new(logs, LogDirOptions::JOURNAL_BYTES);
        world.append_to_all();
        // The first commit needs two fsyncs, because it also syncs the journal's directory entry.
        assert_eq!(world.commit(), 2, "{logs} logs");
        world.append_to_all();
        assert_eq!(world.commit(), 1, "{logs} logs");
        let world = world.after(Fate::Lost);
        assert_eq!(world.ends(), vec![2; logs as usize]);
        assert_eq!(read_all(&world.logs[1], Offset(0)), read_all(&world.logs[0], Offset(0)));
    }
}

#[test]
fn journaled_appends_of_old_segments_are_not_replayed_into_a_compacted_one() {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    for _ in 0..3 {
        world.append_to_all();
        world.commit();
        let log = &mut world.logs[0];
        log.set_config(Arc::new(LogConfig { cleanup_compact: true, ..small() }));
        log.roll(T0).unwrap();
    }
    world.commit();
    let log = &mut world.logs[0];
    crate::compaction::clean(log, &mut crate::compaction::map(), T0).unwrap();
    // All records have the same key, so compaction keeps only one.
    let left = read_all(log, Offset(0));
    assert_eq!((log.segments_count(), left.len()), (2, 61 + records(1, 100).bytes().len()));
    for fate in [Fate::Lost, Fate::Kept] {
        let after = World::on(world.disk.crash(|_| fate), 2, world.journal_bytes);
        assert_eq!(read_all(&after.logs[0], Offset(0)), left, "{fate:?}");
        assert_eq!(after.ends(), [3, 3]);
    }
}

#[test]
fn a_single_dirty_log_syncs_its_own_file_unless_the_append_is_small() {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.commit();
    // So far this log is durable only through the journal. A first large append also fsyncs its directories and their
    // small files, so do one now to keep those fsyncs out of the counts below.
    world.append(0, 300 * 1024);
    world.commit();
    for (value_bytes, journaled) in [(140_000, 0..200), (120_000, 120_000..121_000)] {
        world.append(0, value_bytes);
        let journal = world.files_length(".headwater-journal");
        assert_eq!(world.commit(), 1);
        let noted = world.files_length(".headwater-journal") - journal;
        assert!(journaled.contains(&noted), "{noted} bytes were journaled");
    }
    assert_eq!(world.after(Fate::Lost).ends(), [4, 1]);
}

#[test]
fn a_busy_log_is_synced_in_the_background_by_one_task_at_a_time() {
    let mut world = World::new(1, LogDirOptions::JOURNAL_BYTES);
    world.append(0, 100);
    world.commit();
    for megabytes in [5, 3] {
        while world.disk.run_submitted().is_some() {}
        for _ in 0..megabytes * 20 {
            world.append(0, 50_000);
            world.commit();
        }
        let syncs = world.disk.syncs();
        world.disk.run_submitted().unwrap().result.unwrap();
        assert!(world.disk.syncs() > syncs);
        assert!(world.disk.take_submitted().is_none());
    }
}

#[test]
fn zeros_after_the_frames_of_a_real_journal_are_not_damage() {
    let place = tempfile::tempdir().unwrap();
    let open = || {
        let disk = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
        let options = LogDirOptions::new(BrokerId(1), None, Uuid([9; 16]));
        let log_dir = LogDir::open(disk, place.path(), options).unwrap();
        let config = Arc::new(LogConfig { segment_bytes: 1 << 30, ..small() });
        let log = log_dir.open_log(identity_of(0), config, T0).unwrap();
        (log_dir, log)
    };
    let (log_dir, mut log) = open();
    for _ in 0..5 {
        append(&mut log, &records(1, 30_000)).unwrap();
        let plan = log.begin_sync().unwrap();
        let result = log_dir.disk().run(&log_dir.commit_task([&plan]));
        log.complete_sync(plan, result).unwrap();
    }
    let journal = std::fs::read(place.path().join(".headwater-journal-0")).unwrap();
    assert!(journal.ends_with(&[0; 10_000]));
    let (written, segment) =
        (read_all(&log, Offset(0)), log.dir().join("00000000000000000000.log"));
    drop((log, log_dir));
    std::fs::write(segment, b"").unwrap();
    let (log_dir, log) = open();
    assert!(log_dir.damaged_files().is_empty());
    assert_eq!((log.log_end(), read_all(&log, Offset(0))), (EndOffset(5), written));
}

#[test]
fn large_appends_are_not_journaled() {
    let mut world = World::new(3, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.commit();
    let journal = world.files_length(".headwater-journal");
    world.append(0, 300 * 1024);
    world.append(1, 10);
    world.commit();
    let noted = world.files_length(".headwater-journal") - journal;
    assert!(noted < 1000, "{noted} bytes were journaled");
    assert_eq!(world.after(Fate::Lost).ends(), [2, 2, 1]);
}

#[test]
fn the_journal_wraps_around_and_stays_within_its_size() {
    let mut world = World::new(3, 16 * 1024);
    for _ in 0..200 {
        world.append_to_all();
        world.commit();
        // Run the background syncs after only every third commit. This also tests commits that must run pending syncs
        // themselves before reusing a journal file.
        if world.ends()[0] % 3 == 0 {
            while world.disk.run_submitted().is_some() {}
        }
    }
    let length = world.files_length(".headwater-journal");
    assert!(length <= 2 * 16 * 1024, "{length} bytes");
    let world = world.after(Fate::Lost);
    assert_eq!(world.ends(), [200; 3]);
    assert_eq!(world.after(Fate::Lost).ends(), [200; 3]);
}

#[test]
fn after_a_kill_nothing_is_missing() {
    let mut world = World::new(5, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.commit();
    let world = world.after(Fate::Kept);
    let replayed = world.log_dir.replayed();
    assert_eq!((replayed.partitions, replayed.restored_bytes), (5, 0));
    assert_eq!(world.ends(), [1; 5]);
}

#[test]
fn the_journal_is_replayed_only_once_after_a_power_cut() {
    let mut world = World::new(5, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.commit();
    let world = world.after(Fate::Lost);
    assert!(world.log_dir.replayed().restored_bytes > 500);
    let world = world.after(Fate::Lost);
    assert_eq!(world.log_dir.replayed().restored_bytes, 0);
    assert_eq!(world.ends(), [1; 5]);
}

#[test]
fn the_logs_own_files_are_synced_if_the_journal_has_no_disk_space() {
    let mut world = World::new(4, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.commit();
    world.append_to_all();
    let used = {
        let space = world.disk.space(Path::new("/data")).unwrap();
        space.total_bytes - space.usable_bytes
    };
    world.disk.plan_failures(|plan| plan.capacity_bytes = Some(used + 100));
    world.commit();
    assert_eq!(world.logs[3].durable_end(), EndOffset(2));
    assert_eq!(world.after(Fate::Lost).ends(), [2; 4]);
}

#[test]
fn a_deleted_partition_does_not_come_back() {
    let mut world = World::new(3, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.commit();
    drop(world.logs.pop());
    world.log_dir.delete_log(&identity_of(2), Uuid([1; 16])).unwrap();
    world.log_dir.remove_deleted().unwrap();
    let world = world.after(Fate::Kept);
    assert!(!world.log_dir.has_log(&identity_of(2)).unwrap());
    assert_eq!(world.ends(), [1; 2]);
}

#[test]
fn a_recreated_topic_gets_no_records_of_the_old_one() {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.append_to_all();
    world.commit();
    drop(world.logs.pop());
    world.log_dir.delete_log(&identity_of(1), Uuid([1; 16])).unwrap();
    let renewed = LogIdentity { topic_id: Uuid([8; 16]), ..identity_of(1) };
    let log = world.log_dir.open_log(renewed.clone(), Arc::new(small()), T0).unwrap();
    world.logs.push(log);
    world.append(1, 10);
    world.append(0, 10);
    world.commit();
    let disk = world.disk.crash(|_| Fate::Lost);
    let log_dir = open_log_dir(&disk, LogDirOptions::JOURNAL_BYTES);
    let log = log_dir.open_log(renewed, Arc::new(small()), T0).unwrap();
    assert_eq!((log.log_start(), log.log_end()), (Offset(0), EndOffset(1)));
}

#[test]
fn truncated_records_do_not_come_back() {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    for _ in 0..4 {
        world.append_to_all();
        world.commit();
    }
    world.logs[0].truncate_to(EndOffset(1), T0).unwrap();
    let kept = read_all(&world.logs[0], Offset(0));
    let world = world.after(Fate::Lost);
    assert_eq!(world.ends(), [1, 4]);
    assert_eq!(read_all(&world.logs[0], Offset(0)), kept);
}

#[test]
fn an_in_flight_commit_does_not_cover_records_truncated_meanwhile() {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.commit();
    world.append_to_all();
    world.append_to_all();
    let plans: Vec<_> = world.logs.iter_mut().filter_map(Log::begin_sync).collect();
    let task = world.log_dir.commit_task(&plans);
    world.logs[0].truncate_to(EndOffset(1), T0).unwrap();
    world.append(0, 7);
    let kept = read_all(&world.logs[0], Offset(0));
    world.disk.run(&task).unwrap();
    for (plan, log) in plans.into_iter().zip(&mut world.logs) {
        log.complete_sync(plan, Ok(())).unwrap();
    }
    assert_eq!(world.logs[0].durable_end(), EndOffset(1));
    world.commit();
    let world = world.after(Fate::Lost);
    assert_eq!(world.ends(), [2, 3]);
    assert_eq!(read_all(&world.logs[0], Offset(0)), kept);
}

#[test]
fn a_clean_stop_leaves_nothing_to_be_replayed() {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.commit();
    let mut closed = Vec::new();
    for log in &mut world.logs {
        let known = log.close_clean().unwrap();
        let checkpoint = PartitionCheckpoint {
            recovery_point: known.recovery_point,
            log_start: known.log_start,
            high_watermark: log.log_end(),
            cleaned_to: known.cleaned_to,
        };
        closed.push((log.identity().clone(), checkpoint));
    }
    world.log_dir.close_clean(&closed, 7).unwrap();
    assert!(world.files_length(".headwater-journal") < 100);
    let world = world.after(Fate::Lost);
    assert!(world.log_dir.clean_shutdown().is_some());
    assert_eq!(world.log_dir.replayed().frames, 0);
    assert_eq!(world.ends(), [1; 2]);
}

#[test]
fn a_recovery_begins_at_the_last_checkpoint() {
    let mut world = World::new(1, LogDirOptions::JOURNAL_BYTES);
    for _ in 0..40 {
        world.append(0, (1 << 20) - 200);
        world.commit();
    }
    let world = world.after(Fate::Kept);
    assert_eq!(world.ends(), [40]);
    let recovered = world.logs[0].recovered().unwrap();
    // The recovery point advanced after 32 of the 40 MiB, so recovery scans only the rest plus one earlier batch.
    assert!(recovered.walked_bytes < 10 << 20, "{recovered:?}");
    let found = world.logs[0].offset_for_timestamp(T0, EndOffset(40)).unwrap().unwrap();
    assert_eq!(found.offset, Offset(0));
}

#[test]
fn a_torn_tail_is_truncated_past_the_durable_end_and_is_damage_before_it() {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    world.commit();
    world.append_to_all();
    let path = world.logs[0].dir().join("00000000000000000000.log");
    let file = world.disk.open(&path, OpenMode::ReadWrite).unwrap();
    file.set_length(file.length().unwrap() - 3).unwrap();
    let mut world = world.after(Fate::Kept);
    assert_eq!((world.logs[0].log_end(), world.logs[0].damage()), (EndOffset(1), None));
    world.append(0, 100);
    world.commit();
    let world = world.after(Fate::Kept);
    let file = world.disk.open(&path, OpenMode::ReadWrite).unwrap();
    file.set_length(file.length().unwrap() - 3).unwrap();
    let world = world.after(Fate::Kept);
    let damage = world.logs[0].damage().unwrap();
    assert_eq!(damage.offset, Offset(1));
    assert_eq!(world.logs[0].log_end(), EndOffset(2));
}

#[test]
fn a_replica_never_takes_damage_in_its_last_synced_batch_for_a_torn_end() {
    // A small batch is copied into the journal, so recovery repairs it. For a large batch, the journal holds only the
    // durable end offset, so the batch is reported as damaged.
    for (value_bytes, syncs, is_damaged) in [(100, 1, false), (300 * 1024, 2, true)] {
        let mut world = World::new(1, LogDirOptions::JOURNAL_BYTES);
        world.logs[0].set_has_other_replicas(true);
        for _ in 0..2 {
            world.append(0, 300 * 1024);
            world.commit();
        }
        world.append(0, value_bytes);
        assert_eq!(world.commit(), syncs);
        let path = world.logs[0].dir().join("00000000000000000000.log");
        let disk = world.disk.crash(|_| Fate::Lost);
        let length = disk.open(&path, OpenMode::Read).unwrap().length().unwrap();
        disk.flip_bit(&path, (length - 10) * 8);
        let world = World::on(disk, 1, world.journal_bytes);
        assert_eq!(world.ends(), [3]);
        let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: EndOffset(3) };
        assert_eq!(world.logs[0].read(Offset(2), limit).is_err(), is_damaged);
    }
}

#[test]
fn open_files_stay_within_a_low_limit() {
    let temporary = tempfile::tempdir().unwrap();
    let options = DiskOptions { handles_max: 10, shared_handles_max: 1, ..DiskOptions::default() };
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(options).unwrap());
    let options = LogDirOptions::new(BrokerId(1), None, Uuid([9; 16]));
    let log_dir = LogDir::open(Arc::clone(&disk), temporary.path(), options).unwrap();
    let open = |partition| log_dir.open_log(identity_of(partition), Arc::new(small()), T0).unwrap();
    let mut logs: Vec<Log> = (0..400).map(open).collect();
    for round in 1..4 {
        for log in &mut logs {
            append(log, &records(1, 10)).unwrap();
        }
        let plans: Vec<_> = logs.iter_mut().filter_map(Log::begin_sync).collect();
        let task = log_dir.commit_task(&plans);
        disk.run(&task).unwrap();
        drop(task);
        for (plan, log) in plans.into_iter().zip(&mut logs) {
            log.complete_sync(plan, Ok(())).unwrap();
        }
        assert!(logs.iter().all(|log| log.durable_end() == EndOffset(round)));
    }
}

/// A partial write on a full disk is truncated. The truncation must be durable before the log rolls, or a power loss
/// may leave half a batch between the two segments.
#[test]
fn a_partial_write_on_a_full_disk_does_not_come_back() {
    for is_killed in [false, true] {
        let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
        for _ in 0..2 {
            world.append_to_all();
            world.commit();
        }
        let space = world.disk.space(Path::new("/data")).unwrap();
        let used = space.total_bytes - space.usable_bytes;
        world.disk.plan_failures(|plan| plan.capacity_bytes = Some(used + 100));
        let refused = append(&mut world.logs[0], &records(1, 100)).unwrap_err();
        assert!(matches!(refused, AppendError::Full(_)), "{refused}");
        world.disk.plan_failures(|plan| plan.capacity_bytes = None);
        if is_killed {
            world = World::on(world.disk.kill(), 2, world.journal_bytes);
        }
        world.logs[0].roll(T0).unwrap();
        world.append_to_all();
        world.commit();
        let disk = world.disk.crash(|effect| match effect {
            PendingEffect::SetLength { .. } => Fate::Lost,
            _ => Fate::Kept,
        });
        let world = World::on(disk, 2, world.journal_bytes);
        assert_eq!(world.logs[0].damage(), None, "killed: {is_killed}");
        assert_eq!(world.ends(), [3, 3]);
    }
}

/// `release_idle_files` syncs and closes the files that have been idle since its previous call.
#[test]
fn the_files_of_many_idle_logs_share_one_sync() {
    let mut world = World::new(300, 1 << 20);
    world.disk.allow_file_system_syncs();
    world.append_to_all();
    world.commit();
    let syncs = [0; 3].map(|_| {
        let before = world.disk.syncs();
        world.log_dir.release_idle_files().unwrap();
        world.disk.syncs() - before
    });
    assert_eq!(syncs, [0, 1, 0], "just written, idle, closed");
    assert_eq!(world.after(Fate::Lost).ends(), [1; 300]);
}

#[test]
fn a_power_cut_while_a_log_is_discarded_and_filled_again_leaves_the_old_or_the_new_one() {
    let mut ends = std::collections::BTreeSet::new();
    let discards = [LogDir::discard_log, LogDir::discard_damaged_log];
    for (discard, step) in
        discards.into_iter().flat_map(|one| (0..100).map(move |step| (one, step)))
    {
        let mut world = World::new(2, 1 << 20);
        (0..3).for_each(|_| world.append_to_all());
        let recovery_point = world.logs[1].close_clean().unwrap().recovery_point;
        let checkpoint = PartitionCheckpoint { recovery_point, ..Default::default() };
        world.log_dir.write_checkpoints(&[(identity_of(1), checkpoint)]).unwrap();
        world.append_to_all();
        world.commit();
        let config = Arc::clone(world.logs.pop().unwrap().config());
        let cut_at = world.disk.operations() + step;
        world.disk.plan_failures(|plan| plan.all_from = Some(cut_at));
        let was_discarded = discard(&world.log_dir, &identity_of(1)).is_ok();
        let fill = || {
            let mut log = world.log_dir.open_log(identity_of(1), config, T0).ok()?;
            append(&mut log, &records(1, 50)).ok()?;
            world.disk.run(&world.log_dir.commit_task(&log.begin_sync())).ok()
        };
        let allowed: &[i64] = match was_discarded.then(fill) {
            None => &[4, 0],
            Some(None) => &[0, 1],
            Some(Some(())) => &[1],
        };
        for fate in [Fate::Lost, Fate::Kept] {
            let after = World::on(world.disk.crash(|_| fate), 2, world.journal_bytes);
            let (end, damage) = (after.ends()[1], after.logs[1].damage());
            assert!(allowed.contains(&end) && damage.is_none(), "{step}: {end} {damage:?}");
            assert_eq!(after.ends()[0], 4);
            ends.insert(end);
        }
    }
    assert_eq!(ends, [0, 1, 4].into());
}

#[test]
fn a_truncation_on_a_full_disk_does_not_fail_the_log() {
    type Change = fn(&mut Log) -> Result<(), ChangeError>;
    let changes: [(Change, i64); 2] = [
        (|log| log.truncate_fully_and_start_at(Offset(140), T0), 140),
        (|log| log.truncate_to(EndOffset(0), T0), 0),
    ];
    for ((change, end), records) in changes.into_iter().flat_map(|one| [(one, 0), (one, 3)]) {
        let mut refusals = 0;
        for room in (0..3000).step_by(50) {
            let mut world = World::new(1, LogDirOptions::JOURNAL_BYTES);
            (0..records).for_each(|_| world.append(0, 100));
            world.commit();
            world.disk.plan_failures(|plan| plan.capacity_bytes = Some(room));
            let outcome = change(&mut world.logs[0]);
            assert!(world.logs[0].failure().is_none(), "{room}: {outcome:?}");
            let ends = world.ends();
            let after = World::on(world.disk.crash(|_| Fate::Lost), 1, world.journal_bytes);
            assert_eq!((after.ends(), after.logs[0].damage()), (ends, None), "{room}");
            world.disk.plan_failures(|plan| plan.capacity_bytes = None);
            if outcome.is_err() {
                refusals += 1;
                change(&mut world.logs[0]).unwrap();
            }
            world.append(0, 100);
            world.commit();
            assert_eq!(world.after(Fate::Lost).ends(), [end + 1], "{room}");
        }
        // Every change must fail at least once on the full disk, except truncating an empty log to offset 0, which
        // needs no space.
        assert_eq!(refusals > 0, (end, records) != (0, 0), "the disk was full");
    }
}

/// Attempts a truncation that the journal has no disk space to record.
fn refuse_a_truncation(world: &mut World) {
    world.disk.plan_failures(|plan| plan.capacity_bytes = Some(0));
    assert!(world.logs[0].truncate_to(EndOffset(1), T0).is_err());
    world.disk.plan_failures(|plan| plan.capacity_bytes = None);
}

#[test]
fn a_rejected_truncation_leaves_the_log_as_durable_as_before() {
    let mut world = World::new(1, LogDirOptions::JOURNAL_BYTES);
    (0..3).for_each(|_| world.append(0, 100));
    world.commit();
    // Restart, so that the log has no open file handle.
    let mut world = world.after(Fate::Lost);
    refuse_a_truncation(&mut world);
    world.commit();
    assert_eq!(world.logs[0].durable_end(), EndOffset(3));
}

#[test]
fn a_rejected_truncation_leaves_the_files_of_an_in_flight_sync_to_the_next_sync() {
    let mut world = World::new(1, LogDirOptions::JOURNAL_BYTES);
    (0..3).for_each(|_| world.append(0, 100));
    world.logs[0].roll(T0).unwrap();
    world.append(0, 100);
    let plan = world.logs[0].begin_sync().unwrap();
    refuse_a_truncation(&mut world);
    let result = world.disk.run(&world.log_dir.commit_task([&plan]));
    world.logs[0].complete_sync(plan, result).unwrap();
    world.commit();
    assert_eq!(world.logs[0].durable_end(), EndOffset(4));
    let world = world.after(Fate::Lost);
    assert_eq!((world.ends(), world.logs[0].damage()), (vec![4], None));
}

#[test]
fn a_topic_can_be_deleted_while_its_discarded_log_awaits_removal() {
    type Deletion = fn(&LogDir);
    let by_deletion: Deletion =
        |log_dir| log_dir.delete_log(&identity_of(0), identity_of(0).topic_id).unwrap();
    let by_successor: Deletion = |log_dir| {
        log_dir.will_delete(identity_of(0).topic_id, PartitionIndex(0));
        let successor = LogIdentity { topic_id: Uuid([77; 16]), ..identity_of(0) };
        log_dir.open_log(successor, Arc::new(small()), T0).unwrap();
    };
    for delete in [by_deletion, by_successor] {
        let mut world = World::new(1, LogDirOptions::JOURNAL_BYTES);
        world.append(0, 100);
        world.commit();
        world.log_dir.discard_log(&identity_of(0)).unwrap();
        world.logs = vec![world.log_dir.open_log(identity_of(0), Arc::new(small()), T0).unwrap()];
        world.append(0, 100);
        world.commit();
        delete(&world.log_dir);
        assert!(!world.log_dir.has_log(&identity_of(0)).unwrap());
    }
}

#[test]
fn startup_removes_the_indexes_of_a_segment_that_retention_deleted() {
    let mut world = World::new(1, LogDirOptions::JOURNAL_BYTES);
    for _ in 0..2 {
        world.append(0, 100);
        world.logs[0].roll(T0).unwrap();
        world.commit();
    }
    let first = world.logs[0].dir().join("00000000000000000000.log");
    world.logs[0].delete_records(Offset(1), EndOffset(2)).unwrap();
    world.logs[0].apply_retention(T0, EndOffset(2)).unwrap();
    // Recreate the deleted segment's index, as if the crash came between the renames of that segment's files.
    let [index, kept] =
        [first.with_extension("index"), first.with_file_name(format!("{:020}.index", 1))];
    world.disk.open(&index, OpenMode::Create).unwrap();
    let files = world.after(Fate::Kept).disk.files();
    let has = |wanted| files.iter().any(|(path, _)| *path == wanted);
    assert_eq!([has(first), has(index), has(kept)], [false, false, true]);
}

#[test]
fn a_check_reads_the_durable_end_from_the_journal() {
    use headwater_log::check::{CheckpointedState, check_journal, check_partition};
    let known_end = |disk: &MemoryDisk| {
        let (journal, checkpointed_state) =
            (check_journal(disk, Path::new("/data")).unwrap(), CheckpointedState::default());
        let log_dir = Path::new("/data").join(identity_of(0).dir_name());
        let report =
            check_partition(disk, &log_dir, &checkpointed_state, Default::default(), &mut |_| {});
        (
            journal.has_records(identity_of(0).topic_id, identity_of(0).partition),
            journal.complete(&report.unwrap(), checkpointed_state).recovery_point,
        )
    };
    let mut world = World::new(2, 1 << 20);
    for _ in 0..2 {
        world.append_to_all();
        world.commit();
    }
    let (has_records, end) = known_end(&world.disk);
    assert!(has_records && end < Some(EndOffset(2)), "{end:?}");
    let replayed = world.disk.crash(|_| Fate::Lost);
    drop(open_log_dir(&replayed, 1 << 20));
    assert_eq!(known_end(&replayed), (false, Some(EndOffset(2))));
}

#[test]
fn damage_before_the_last_commit_is_reported_and_later_commits_are_replayed() {
    const FILE: &str = ".headwater-journal-0";
    const HEADER_BYTES: u64 = 28;
    let mut world = World::new(4, LogDirOptions::JOURNAL_BYTES);
    let [first, all] = [[0, 1], [2, 3]].map(|logs| {
        logs.into_iter().for_each(|log| world.append(log, 10));
        world.commit();
        world.files_length(FILE)
    });
    for byte in 0..all {
        let disk = world.disk.crash(|_| Fate::Lost);
        assert!(disk.flip_bit(&Path::new("/data").join(FILE), byte * 8 + byte % 8));
        let found = World::on(disk, 4, world.journal_bytes);
        assert_eq!(found.log_dir.damaged_files() == [FILE], byte < first, "byte {byte}");
        if (HEADER_BYTES..first).contains(&byte) {
            assert_eq!(found.ends()[2..], [1, 1], "byte {byte}");
        }
        let is_doubted = found.after(Fate::Lost).log_dir.unsynced_at_open().is_none();
        assert_eq!(is_doubted, byte < first, "byte {byte}");
    }
}

#[test]
fn a_damaged_journal_does_not_replay_truncated_records_over_newer_ones() {
    let mut world = World::new(3, LogDirOptions::JOURNAL_BYTES);
    for _ in 0..2 {
        world.append_to_all();
        world.commit();
    }
    let before_cut = world.files_length(".headwater-journal");
    world.logs[0].truncate_to(EndOffset(1), T0).unwrap();
    // Commit only this log, so that the new record is synced in its segment and not in the journal.
    world.append(0, 150);
    world.commit();
    let records = read_all(&world.logs[0], Offset(0));
    assert!(world.disk.flip_bit(Path::new("/data/.headwater-journal-0"), before_cut * 8));
    let world = world.after(Fate::Kept);
    assert_eq!(world.log_dir.damaged_files().len(), 1);
    assert_eq!(read_all(&world.logs[0], Offset(0)), records);
}

/// Makes three commits, each of which writes to a new segment of log 1. Also returns the journal's length after each
/// commit.
fn three_journaled_segments() -> (World, [u64; 3]) {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    let ends = [(); 3].map(|()| {
        world.logs[1].roll(T0).unwrap();
        world.append_to_all();
        world.commit();
        world.files_length(".headwater-journal")
    });
    (world, ends)
}

#[test]
fn a_segment_lost_with_a_damaged_journal_is_not_mistaken_for_a_deleted_one() {
    let compacted = Arc::new(LogConfig { cleanup_compact: true, ..small() });
    let (world, ends) = three_journaled_segments();
    for (offset, end) in (0..2).zip(ends) {
        let mut disk = world.disk.crash(|_| Fate::Lost);
        assert!(disk.flip_bit(Path::new("/data/.headwater-journal-0"), (end - 1) * 8));
        drop(open_log_dir(&disk, world.journal_bytes));
        for _ in 0..2 {
            disk = disk.crash(|_| Fate::Lost);
            let log_dir = open_log_dir(&disk, world.journal_bytes);
            let damaged = [0, 1].map(|index| {
                let log = log_dir.open_log(identity_of(index), Arc::clone(&compacted), T0).unwrap();
                log.damage().map(|damage| damage.offset.0)
            });
            assert_eq!(damaged, [None, Some(offset)]);
        }
    }
}

#[test]
fn a_lost_segment_counts_as_damage_although_a_compaction_has_passed_it() {
    let compacted = Arc::new(LogConfig { cleanup_compact: true, ..small() });
    let (world, ends) = three_journaled_segments();
    let disk = world.disk.crash(|_| Fate::Lost);
    assert!(disk.flip_bit(Path::new("/data/.headwater-journal-0"), (ends[1] - 1) * 8));
    let lost = format!("/data/{}/{:020}.log", identity_of(1).dir_name(), 1);
    disk.open(Path::new(&lost), OpenMode::Create).unwrap().set_length(0).unwrap();
    let checkpoint = disk.open(Path::new("/data/cleaner-offset-checkpoint"), OpenMode::Create);
    let text = format!("0\n1\n{} 1 2\n", identity_of(1).topic);
    checkpoint.unwrap().write_at(&[text.as_bytes()], 0).unwrap();
    let log_dir = open_log_dir(&disk, world.journal_bytes);
    let log = log_dir.open_log(identity_of(1), Arc::clone(&compacted), T0).unwrap();
    assert_eq!(log.damage().map(|damage| damage.offset), Some(Offset(1)));
}

#[test]
fn a_log_whose_topic_id_cannot_be_read_gets_its_records_back() {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    for _ in 0..2 {
        world = world.after(Fate::Lost);
        world.append_to_all();
        world.commit();
    }
    let records = read_all(&world.logs[0], Offset(0));
    let metadata = format!("/data/{}/partition.metadata", identity_of(0).dir_name());
    assert!(world.disk.flip_bit(Path::new(&metadata), 0));
    assert_eq!(read_all(&world.after(Fate::Lost).logs[0], Offset(0)), records);
}

#[test]
fn a_file_that_is_replaced_while_the_journal_changes_its_half_is_synced() {
    for last in 0..30 {
        let mut world = World::new(1, 16 << 10);
        for epoch in (0..=last).map(LeaderEpoch) {
            let batches = vec![records(1, 1_000).valid()];
            world.logs[0].append_as_leader(batches, epoch, T0, AppendOptions::default()).unwrap();
            world.commit();
        }
        world.log_dir.close_clean(&[], 7).unwrap();
        let path = Path::new("/data/orders-0/leader-epoch-checkpoint");
        let [kept, lost] = [Fate::Kept, Fate::Lost]
            .map(|fate| read_whole(&world.disk.crash(|_| fate), path, 1_000).unwrap());
        assert_eq!(kept, lost, "{last}");
    }
}

#[test]
fn damage_in_records_that_recovery_synced_is_not_a_torn_tail() {
    let mut world = World::new(1, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    let world = World::on(world.disk.kill(), 1, world.journal_bytes);
    assert_eq!(world.logs[0].durable_end(), EndOffset(1));
    let disk = world.disk.crash(|_| Fate::Lost);
    assert!(disk.flip_bit(Path::new("/data/orders-0/00000000000000000000.log"), 100 * 8));
    let world = World::on(disk, 1, world.journal_bytes);
    assert_eq!((world.ends(), world.logs[0].damage().is_some()), (vec![1], true));
}
