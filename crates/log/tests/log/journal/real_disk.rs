//! Tests the journal on a real file system, where the journal writes whole blocks and bypasses the page cache.

use super::*;
use headwater_log::{DiskOptions, RealDisk};

#[test]
fn a_replay_restores_the_bytes_that_were_journaled_in_whole_blocks() {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let disk = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
        let options = LogDirOptions::new(BrokerId(1), None, Uuid([9; 16]));
        let log_dir = LogDir::open(disk, directory.path(), options).unwrap();
        let config = Arc::new(LogConfig { segment_bytes: 1 << 30, ..small() });
        (log_dir.open_log(identity_of(0), config, T0).unwrap(), log_dir)
    };
    let segment = directory.path().join(identity_of(0).dir_name()).join(format!("{:020}.log", 0));
    let (mut log, log_dir) = open();
    let mut commit = |value_bytes| {
        append(&mut log, &records(1, value_bytes)).unwrap();
        let plan = log.begin_sync().unwrap();
        let result = log_dir.disk().run(&log_dir.commit_task([&plan]));
        log.complete_sync(plan, result).unwrap()
    };
    commit(100);
    // This large append is synced in its segment, and leaves an unsynced `Durable` frame in the journal.
    commit(300 * 1024);
    let synced = std::fs::read(&segment).unwrap();
    let end = [1, 3_900, 4_096, 16_000, 7, 70_000, 200].map(commit)[6];
    let whole = std::fs::read(&segment).unwrap();
    drop((log, log_dir));

    std::fs::write(&segment, &synced).unwrap();
    let (log, log_dir) = open();
    assert_eq!(log_dir.replayed().restored_bytes, (whole.len() - synced.len()) as u64);
    assert_eq!((log.log_end(), end), (EndOffset(9), EndOffset(9)));
    assert!(std::fs::read(&segment).unwrap() == whole);
}
