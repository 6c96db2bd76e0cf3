//! Tests a clean shutdown and a new leader epoch at the limit on open file handles.

use super::{batch, create, outcomes, produce_request};
use crate::support::{Broker, ME, Options};
use headwater_log::{
    DirEntry, Disk, DiskError, DiskFile, DiskTask, LockError, LockGuard, MemoryDisk, OpenMode,
    QueueFull, Space,
};
use headwater_metadata::command::Command;
use headwater_types::ErrorCode;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A disk that counts group commits, each of which syncs several logs.
#[derive(Debug)]
struct CountingDisk {
    disk: MemoryDisk,
    is_scarce: AtomicBool,
    spare_handles: AtomicUsize,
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
    fn spare_handles(&self) -> usize {
        self.spare_handles.load(Ordering::Relaxed)
    }
    fn space(&self, path: &Path) -> Result<Space, DiskError> {
        self.disk.space(path)
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        self.disk.lock(path)
    }
}

fn start() -> (Broker, Arc<CountingDisk>) {
    let (sender, receiver) = std::sync::mpsc::channel();
    let wrap_disk = Box::new(move |disk| {
        let disk = Arc::new(CountingDisk {
            disk,
            is_scarce: AtomicBool::new(false),
            spare_handles: AtomicUsize::new(usize::MAX),
            commits: AtomicUsize::new(0),
        });
        sender.send(Arc::clone(&disk)).expect("a receiver");
        disk as Arc<dyn Disk>
    });
    let broker = Broker::start_with(Options { wrap_disk, ..Options::default() });
    (broker, receiver.try_recv().expect("the broker has a disk"))
}

#[test]
fn a_failed_sync_for_a_new_leader_epoch_fails_the_log_directory() {
    for sync_fails in [false, true] {
        let (mut broker, disk) = start();
        create(&mut broker, "t", 1, &[]);
        let request = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
        assert_eq!(outcomes(&broker.request(9, &request)), [(0, ErrorCode::None, 0)]);
        broker.command(Command::FenceBroker(ME));
        disk.spare_handles.store(0, Ordering::Relaxed);
        // No group commit completes, so only the new leader's own sync can fail.
        broker.hold_disk(true);
        broker.fail_syncs(sync_fails);
        broker.command(Command::UnfenceBroker(ME));
        assert_eq!(broker.node.log_dirs()[0].has_failed(), sync_fails);
    }
}

#[test]
fn fewer_partitions_share_a_sync_where_handles_are_scarce() {
    const PARTITIONS: i32 = 20;
    for (is_scarce, groups) in [(false, 1), (true, 3)] {
        let (mut broker, disk) = start();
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
