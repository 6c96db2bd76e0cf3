//! Tests that a clean shutdown stays within the limit on open file handles.

use super::{batch, create, outcomes, produce_request};
use crate::support::{Broker, Options};
use headwater_log::{
    DirEntry, Disk, DiskError, DiskFile, DiskTask, LockError, LockGuard, MemoryDisk, OpenMode,
    QueueFull, Space,
};
use headwater_types::ErrorCode;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A disk that counts group commits, each of which syncs several logs.
#[derive(Debug)]
struct CountingDisk {
    disk: MemoryDisk,
    is_scarce: AtomicBool,
    commits: AtomicUsize,
}

impl Disk for CountingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.open(path, mode)
    }
    fn open_shared(&self, path: &Path) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.open_shared(path)
    }
    fn forget_shared(&self, path: &Path) {
        self.disk.forget_shared(path);
    }
    fn list(&self, log_dir: &Path) -> Result<Vec<DirEntry>, DiskError> {
        self.disk.list(log_dir)
    }
    fn create_folder(&self, log_dir: &Path) -> Result<(), DiskError> {
        self.disk.create_folder(log_dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        self.disk.rename(from, to)
    }
    fn run(&self, task: &DiskTask) -> Result<(), DiskError> {
        if matches!(task, DiskTask::Commit(_)) {
            self.commits.fetch_add(1, Ordering::Relaxed);
        }
        self.disk.run(task)
    }
    fn submit(&self, token: u64, task: DiskTask) -> Result<(), QueueFull> {
        self.disk.submit(token, task)
    }
    fn handles_are_scarce(&self) -> bool {
        self.is_scarce.load(Ordering::Relaxed)
    }
    fn space(&self, path: &Path) -> Result<Space, DiskError> {
        self.disk.space(path)
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        self.disk.lock(path)
    }
}

#[test]
fn fewer_partitions_share_a_sync_where_handles_are_scarce() {
    const PARTITIONS: i32 = 20;
    for (is_scarce, groups) in [(false, 1), (true, 3)] {
        let (told, heard) = std::sync::mpsc::channel();
        let wrap_disk = Box::new(move |disk| {
            let disk = Arc::new(CountingDisk {
                disk,
                is_scarce: AtomicBool::new(false),
                commits: AtomicUsize::new(0),
            });
            told.send(Arc::clone(&disk)).expect("heard");
            disk as Arc<dyn Disk>
        });
        let mut broker = Broker::start_with(Options { wrap_disk, ..Options::default() });
        let disk = heard.recv().expect("told");
        create(&mut broker, "t", PARTITIONS, &[]);
        for partition in 0..PARTITIONS {
            let request = produce_request(-1, vec![(partition, batch(&broker, &["a"], None))]);
            let outcome = outcomes(&broker.request(9, &request));
            assert_eq!(outcome, [(partition, ErrorCode::None, 0)]);
        }
        disk.is_scarce.store(is_scarce, Ordering::Relaxed);
        let before = disk.commits.load(Ordering::Relaxed);
        broker.node.close().expect("closed");
        assert_eq!(disk.commits.load(Ordering::Relaxed) - before, groups, "scarce: {is_scarce}");
    }
}
