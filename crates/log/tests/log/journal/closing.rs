//! Tests of how logs and the journal are synced to disk during a clean shutdown.

use super::*;

#[test]
fn no_sync_begins_during_the_closing_sync() {
    let mut world = World::new(2, LogDirOptions::JOURNAL_BYTES);
    world.append_to_all();
    let under_way: Vec<_> = world.logs.iter_mut().map(|log| log.begin_sync().unwrap()).collect();
    world.append_to_all();
    for log in &mut world.logs {
        log.begin_close().unwrap().expect("there is something to sync");
    }
    let result = world.disk.run(&world.log_dir.commit_task(&under_way));
    for (log, plan) in world.logs.iter_mut().zip(under_way) {
        assert_eq!(log.complete_sync(plan, result.clone()).unwrap(), EndOffset(1));
        assert!(!log.is_dirty() && log.begin_sync().is_none());
    }
    // The power fails before the last sync.
    let world = world.after(Fate::Lost);
    assert_eq!(world.ends(), [1, 1]);
    assert!(world.logs.iter().all(|log| log.damage().is_none()));
}

/// Runs only on Linux, because no other OS can sync a whole file system and report errors.
#[cfg(target_os = "linux")]
#[test]
fn a_clean_stop_syncs_all_journaled_files_at_once() {
    const LOGS: usize = 100;
    let place = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
    let options = LogDirOptions::new(BrokerId(1), None, Uuid([9; 16]));
    let log_dir = LogDir::open(Arc::clone(&disk), place.path(), options).unwrap();
    let open = |partition| log_dir.open_log(identity_of(partition), Arc::new(small()), T0).unwrap();
    let mut logs: Vec<Log> = (0..LOGS as i32).map(open).collect();
    for log in &mut logs {
        append(log, &records(1, 100)).unwrap();
    }
    let plans: Vec<_> = logs.iter_mut().map(|log| log.begin_sync().unwrap()).collect();
    let result = disk.run(&log_dir.commit_task(&plans));
    for (log, plan) in logs.iter_mut().zip(plans) {
        log.complete_sync(plan, result.clone()).unwrap();
    }
    let counts = disk.open(&place.path().join("meta.properties"), OpenMode::Read).unwrap();
    let before = counts.syncs_count();
    // Close only half of the logs, so that the rest still have unsynced files when the journal is closed.
    let half = &mut logs[..LOGS / 2];
    let plans: Vec<_> = half.iter_mut().map(|log| log.begin_close().unwrap().unwrap()).collect();
    disk.run(&log_dir.closing_task(&plans)).unwrap();
    log_dir.close_clean(&[], 7).unwrap();
    let syncs = counts.syncs_count() - before;
    assert!(syncs < LOGS as u64 / 2, "{syncs} syncs of single files");
}

#[test]
fn logs_that_were_synced_one_by_one_share_the_syncs_of_a_clean_stop() {
    let mut world = World::new(100, 1 << 20);
    world.disk.allow_file_system_syncs();
    world.append_to_all();
    for log in &mut world.logs {
        log.set_config(Arc::new(LogConfig { journaled: false, ..small() }));
        sync(log, &world.disk);
        assert_eq!(log.recovery_point(), log.log_end());
    }
    let before = world.disk.syncs();
    for step in [Log::prepare_close, Log::begin_close] {
        let plans: Vec<_> = world.logs.iter_mut().map(|log| step(log).unwrap().unwrap()).collect();
        let synced = world.disk.run(&world.log_dir.closing_task(&plans));
        for (log, plan) in world.logs.iter_mut().zip(plans) {
            log.end_close(Some(plan), synced.clone()).unwrap();
        }
    }
    assert_eq!(world.disk.syncs() - before, 2);
}
