//! Tests which operations block on another operation's syncs.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;
use std::fmt;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// The timeout for detecting a deadlock. It is longer than any of these tests should take.
const IN_VAIN: Duration = Duration::from_secs(10);

/// A disk whose next directory sync signals its start, and then blocks until the test releases it.
struct SlowDisk {
    disk: MemoryDisk,
    next: Mutex<Option<(Sender<()>, Receiver<()>)>>,
}

impl fmt::Debug for SlowDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.disk.fmt(f)
    }
}

impl SlowDisk {
    fn new() -> Self {
        Self { disk: memory_disk(), next: Mutex::default() }
    }

    /// Makes the next directory sync block. Returns the receiver of its start signal and the sender that releases it.
    fn slow_down(&self) -> (Receiver<()>, Sender<()>) {
        let (begun, told) = channel();
        let (end, ended) = channel();
        *self.next.lock().unwrap() = Some((begun, ended));
        (told, end)
    }
}

impl Disk for SlowDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.open(path, mode)
    }
    fn open_shared(&self, path: &Path) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.open_shared(path)
    }
    fn forget_shared(&self, path: &Path) {
        self.disk.forget_shared(path);
    }
    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>, DiskError> {
        self.disk.list(dir)
    }
    fn create_folder(&self, dir: &Path) -> Result<(), DiskError> {
        self.disk.create_folder(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        self.disk.rename(from, to)
    }
    fn run(&self, task: &DiskTask) -> Result<(), DiskError> {
        let slow = match task {
            DiskTask::SyncFolder(_) => self.next.lock().unwrap().take(),
            _ => None,
        };
        if let Some((begun, ended)) = slow {
            begun.send(()).unwrap();
            ended.recv_timeout(IN_VAIN).expect("somebody waits for this sync who should not");
        }
        self.disk.run(task)
    }
    fn submit(&self, token: u64, task: DiskTask) -> Result<(), QueueFull> {
        self.disk.submit(token, task)
    }
    fn space(&self, path: &Path) -> Result<Space, DiskError> {
        self.disk.space(path)
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        self.disk.lock(path)
    }
}

fn identity_of(partition: i32) -> LogIdentity {
    LogIdentity { partition: PartitionIndex(partition), ..identity() }
}

fn open_log_dir(disk: &Arc<SlowDisk>) -> LogDir {
    let options = LogDirOptions::new(BrokerId(1), None, Uuid([9; 16]));
    let disk: Arc<dyn Disk> = Arc::clone(disk) as _;
    LogDir::open(disk, Path::new("/data"), options).unwrap()
}

/// Runs `slow`, and runs `meanwhile` while `slow` is blocked in a directory sync.
fn during(disk: &SlowDisk, slow: impl FnOnce() + Send, meanwhile: impl FnOnce()) {
    let (begun, end) = disk.slow_down();
    thread::scope(|scope| {
        let slow = scope.spawn(slow);
        begun.recv_timeout(IN_VAIN).expect("a folder is synced");
        meanwhile();
        // Release the sync. Ignore a send error: the sync has then already failed, and the join reports that.
        let _ = end.send(());
        slow.join().expect("nobody waited for it");
    });
}

#[test]
fn a_new_log_does_not_wait_for_the_syncs_of_a_deletion() {
    let disk = Arc::new(SlowDisk::new());
    let dir = open_log_dir(&disk);
    let mut log = dir.open_log(identity_of(0), Arc::new(small()), T0).unwrap();
    append(&mut log, &records(1, 10)).unwrap();
    sync(&mut log, &*disk);
    let delete = || dir.delete_log(&identity_of(0), Uuid([1; 16])).unwrap();
    during(&disk, delete, || {
        dir.open_log(identity_of(1), Arc::new(small()), T0).unwrap();
    });
}

#[test]
fn a_new_log_does_not_wait_for_checkpoints() {
    let disk = Arc::new(SlowDisk::new());
    let dir = open_log_dir(&disk);
    let write =
        || dir.write_checkpoints(&[(identity_of(0), PartitionCheckpoint::default())]).unwrap();
    during(&disk, write, || {
        dir.open_log(identity_of(1), Arc::new(small()), T0).unwrap();
    });
}
