//! The journal on a real file system, where it writes whole blocks and bypasses the page cache.

use super::*;
use headwater_log::{DiskOptions, RealDisk};

#[test]
fn a_replay_restores_the_bytes_that_were_journaled_in_whole_blocks() {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let disk = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
        let options = FolderOptions::new(BrokerId(1), None, Uuid([9; 16]));
        let folder = LogFolder::open(disk, directory.path(), options).unwrap();
        let config = Arc::new(LogConfig { segment_bytes: 1 << 30, ..small() });
        (folder.open_log(of(0), config, T0).unwrap(), folder)
    };
    let segment = directory.path().join(of(0).folder_name()).join(format!("{:020}.log", 0));
    let (mut log, folder) = open();
    let mut commit = |value_bytes| {
        append(&mut log, &records(1, value_bytes)).unwrap();
        let plan = log.begin_sync().unwrap();
        let result = folder.disk().run(&folder.commit_task([&plan]));
        log.complete_sync(plan, result).unwrap()
    };
    commit(100);
    // This one is synced in its own file, and leaves an unsynced note in the journal.
    commit(300 * 1024);
    let synced = std::fs::read(&segment).unwrap();
    let end = [1, 3_900, 4_096, 16_000, 7, 70_000, 200].map(commit)[6];
    let whole = std::fs::read(&segment).unwrap();
    drop((log, folder));

    std::fs::write(&segment, &synced).unwrap();
    let (log, folder) = open();
    assert_eq!(folder.replayed().restored_bytes, (whole.len() - synced.len()) as u64);
    assert_eq!((log.log_end(), end), (EndOffset(9), EndOffset(9)));
    assert!(std::fs::read(&segment).unwrap() == whole);
}
