//! The real file system, with a few I/O threads for slow tasks.

mod file;
mod platform;

use super::commit_speed::CommitSpeed;
use super::names::Aliases;
use super::queue::TaskQueue;
use super::speculative::{Speculative, is_xfs};
use super::throttle::SyncTracker;
use super::{
    Completion, CompletionSink, DirEntry, Disk, DiskError, DiskFile, DiskTask, LockError,
    LockGuard, OpenMode, QueueFull, Space,
};
use file::RealFile;
use headwater_types::private::Access;
use parking_lot::Mutex;
use rustix::fs::FlockOperation;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Instant, UNIX_EPOCH};
use std::{fmt, io};

/// The default cap on a disk's open file handles, however high the OS limit is. No broker needs more.
const HANDLES_MAX: usize = 32 * 1024;

/// The process's open file limit, which log files and sockets both count against.
fn allowed_files() -> usize {
    let allowed = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    usize::try_from(allowed.unwrap_or(u64::MAX)).unwrap_or(usize::MAX)
}

/// The options for creating a [`RealDisk`].
#[derive(Clone)]
pub struct DiskOptions {
    /// The number of I/O threads, at least 1.
    pub threads: usize,
    /// The maximum number of tasks that wait for a free thread.
    pub queued_max: usize,
    /// The maximum number of shared file handles that are kept open for reads.
    pub shared_handles_max: usize,
    /// The limit on open files. When it is exceeded, the disk closes files that it can reopen later.
    pub handles_max: usize,
    /// Receives the completions of submitted tasks.
    pub sink: CompletionSink,
}

impl Default for DiskOptions {
    fn default() -> Self {
        Self {
            threads: 2,
            queued_max: 4096,
            shared_handles_max: (allowed_files() / 8).min(512),
            handles_max: HANDLES_MAX.min(allowed_files() / 2),
            sink: Arc::new(|_| {}),
        }
    }
}

impl fmt::Debug for DiskOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskOptions").field("threads", &self.threads).finish_non_exhaustive()
    }
}

/// The real file system. Dropping it waits for the submitted tasks and stops its threads.
pub struct RealDisk {
    queue: Arc<TaskQueue>,
    threads: Vec<JoinHandle<()>>,
    shared: Arc<Mutex<SharedHandles>>,
    handles_max: usize,
    /// The number of open files at which `spare_handles` returns 0. The rest of the process's file limit is reserved
    /// for connections and directory syncs.
    handles_hard_max: usize,
    common: Arc<SharedFileState>,
    speed: Arc<CommitSpeed>,
}

/// The state that a disk's files share.
#[derive(Debug, Default)]
struct SharedFileState {
    /// The number of open files.
    handles: AtomicUsize,
    devices: Mutex<BTreeMap<u64, Device>>,
    aliases: Aliases,
    /// How many file syncs have begun. It provides each sync's sequence number.
    syncs_begun: AtomicU64,
    /// The paths of the files being synced, keyed by each sync's sequence number, so that the oldest sync comes first.
    syncing: Mutex<BTreeMap<u64, Arc<Path>>>,
}

/// The state that the files of one file system share.
#[derive(Clone, Debug)]
struct Device {
    syncs: Arc<SyncTracker>,
    speculative: Option<Arc<Speculative>>,
}

impl SharedFileState {
    fn device_of(&self, file: &File) -> Device {
        let id = file.metadata().map_or(0, |metadata| metadata.dev());
        let new = || Device { syncs: Arc::default(), speculative: is_xfs(file).then(Arc::default) };
        self.devices.lock().entry(id).or_insert_with(new).clone()
    }

    /// The space that the file system of `path` counts as used, but gives back on demand.
    fn speculative_bytes(&self, path: &Path, free_bytes: u64) -> Option<u64> {
        self.devices.lock().values().find(|device| device.speculative.is_some())?;
        let id = fs::metadata(path).ok()?.dev();
        let speculative = self.devices.lock().get(&id)?.speculative.clone()?;
        Some(speculative.bytes(free_bytes))
    }
}

impl fmt::Debug for RealDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RealDisk").field("threads", &self.threads.len()).finish_non_exhaustive()
    }
}

impl RealDisk {
    /// Starts the I/O threads.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(options: DiskOptions) -> io::Result<Self> {
        let shared = SharedHandles::new(options.shared_handles_max.max(1));
        let mut disk = Self {
            queue: Arc::new(TaskQueue::new(options.queued_max)),
            threads: Vec::new(),
            shared: Arc::new(Mutex::new(shared)),
            handles_max: options.handles_max,
            handles_hard_max: options.handles_max.max(allowed_files() / 8 * 5),
            common: Arc::default(),
            speed: Arc::default(),
        };
        for index in 0..options.threads.max(1) {
            let (queue, shared) = (Arc::clone(&disk.queue), Arc::clone(&disk.shared));
            let (speed, sink) = (Arc::clone(&disk.speed), Arc::clone(&options.sink));
            let common = Arc::clone(&disk.common);
            let run = move || run_io_thread(&queue, &shared, &common.aliases, &speed, &sink);
            disk.threads
                .push(std::thread::Builder::new().name(format!("disk-{index}")).spawn(run)?);
        }
        Ok(disk)
    }

    /// Gives the disk the clock that [`Disk::has_fast_commits`] needs.
    #[must_use]
    pub fn with_clock(self, now: fn() -> Instant) -> Self {
        self.speed.clock.get_or_init(|| now);
        self
    }
}

impl Drop for RealDisk {
    fn drop(&mut self) {
        self.queue.close();
        for thread in std::mem::take(&mut self.threads) {
            // Skip the current thread, which cannot join itself. This drop runs on an I/O thread if the completion sink
            // held the last reference to the disk.
            if thread.thread().id() != std::thread::current().id() {
                let _ = thread.join();
            }
        }
    }
}

fn run_io_thread(
    queue: &TaskQueue,
    shared: &Mutex<SharedHandles>,
    aliases: &Aliases,
    speed: &CommitSpeed,
    sink: &CompletionSink,
) {
    while let Some((token, task)) = queue.pop() {
        let result = speed.measure(&task, || run_freeing_handles(&task, shared, aliases));
        drop(task);
        sink(Completion { token, result });
    }
}

/// Runs a task. A directory sync must open the directory. If that fails for lack of file handles, the sync has not
/// started, so it is safe to drop the cached handles and retry.
fn run_freeing_handles(
    task: &DiskTask,
    shared: &Mutex<SharedHandles>,
    aliases: &Aliases,
) -> Result<(), DiskError> {
    let of_sync = matches!(task, DiskTask::Sync { .. } | DiskTask::SyncFolder(_));
    match run_task(task, shared, aliases) {
        Err(error) if of_sync && error.is_retriable_full() => {
            shared.lock().by_path.clear();
            run_task(task, shared, aliases)
        }
        result => result,
    }
}

/// Renames a file or directory, and drops the cached handles under both paths, so that later opens get the right file.
fn rename(
    from: &Path,
    to: &Path,
    shared: &Mutex<SharedHandles>,
    aliases: &Aliases,
) -> Result<(), DiskError> {
    rename_or_move(&aliases.resolve(from), &aliases.resolve(to))
        .map_err(|error| DiskError::new("rename", from, error))?;
    let mut shared = shared.lock();
    shared.remove_within(from);
    shared.remove_within(to);
    Ok(())
}

/// overlayfs cannot rename a directory of a container's image, but it can rename the files in it.
fn rename_or_move(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices && from.is_dir() => {
            move_entries(from, to)
        }
        renamed => renamed,
    }
}

/// The topic id moves last, so that the next start can tell whose files a crash has left behind.
fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    Access::Group.create_dir(to)?;
    let names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort_by_key(|name| name == "partition.metadata");
    names.iter().try_for_each(|name| rename_or_move(&from.join(name), &to.join(name)))?;
    File::open(to)?.sync_all()?;
    fs::remove_dir(from)
}

fn run_task(
    task: &DiskTask,
    shared: &Mutex<SharedHandles>,
    aliases: &Aliases,
) -> Result<(), DiskError> {
    let sync_dir = |dir: &Path| {
        let synced = File::open(aliases.resolve(dir)).and_then(|dir| dir.sync_all());
        synced.map_err(|error| DiskError::new("sync", dir, error))
    };
    match task {
        DiskTask::Sync { files, folders: dirs } => {
            sync_files(files)?;
            dirs.iter().try_for_each(|dir| sync_dir(dir))
        }
        DiskTask::SyncFolder(dir) => sync_dir(dir),
        DiskTask::SyncFileSystem(dir) => File::open(aliases.resolve(dir))
            .and_then(|dir| platform::sync_file_system(&dir))
            .map_err(|error| DiskError::new("sync", dir, error)),
        DiskTask::Rename { from, to } => rename(from, to, shared, aliases),
        DiskTask::Unlink(path) => match fs::remove_file(aliases.resolve(path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(DiskError::new("remove", path, error))
            }
            _ => Ok(()),
        },
        DiskTask::RemoveFolder(path) => match fs::remove_dir_all(aliases.resolve(path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(DiskError::new("remove", path, error))
            }
            _ => Ok(()),
        },
        DiskTask::Reserve { file, length } => file.reserve(*length),
        DiskTask::SetLength { file, length } => file.set_length(*length),
        DiskTask::Commit(commit) => commit.run(),
        DiskTask::Reclaim(reclaim) => reclaim.run(),
    }
}

/// With at least this many files, sync them from several threads, because the file system batches concurrent syncs.
const PARALLEL_SYNC_FILES_MIN: usize = 32;
const SYNC_THREADS: usize = 4;

fn sync_files(files: &[Arc<dyn DiskFile>]) -> Result<(), DiskError> {
    if files.len() < PARALLEL_SYNC_FILES_MIN {
        return files.iter().try_for_each(|file| file.sync());
    }
    std::thread::scope(|scope| {
        let workers: Vec<_> = files
            .chunks(files.len().div_ceil(SYNC_THREADS))
            .map(|files| scope.spawn(|| files.iter().try_for_each(|file| file.sync())))
            .collect();
        let mut result = Ok(());
        for worker in workers {
            let synced = worker.join().unwrap_or_else(|_| {
                let panicked = io::Error::other("the thread panicked");
                Err(DiskError::new("sync", Path::new(""), panicked))
            });
            result = result.and(synced);
        }
        result
    })
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn DiskFile>, DiskError> {
        RealFile::open(path, mode, &self.common).map(|file| file as Arc<dyn DiskFile>)
    }

    fn open_shared(&self, path: &Path) -> Result<Arc<dyn DiskFile>, DiskError> {
        if let Some(file) = self.shared.lock().get(path) {
            return Ok(file);
        }
        let file = RealFile::open(path, OpenMode::Read, &self.common)?;
        self.shared.lock().put(path, Arc::clone(&file) as Arc<dyn DiskFile>);
        Ok(file)
    }

    fn forget_shared(&self, path: &Path) {
        self.shared.lock().remove(path);
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>, DiskError> {
        let wrap = |error| DiskError::new("list", dir, error);
        let mut entries = Vec::new();
        for entry in fs::read_dir(self.common.aliases.resolve(dir)).map_err(wrap)? {
            let entry = entry.map_err(wrap)?;
            // A file may be removed between the listing and this call.
            let metadata = match entry.metadata() {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                metadata => {
                    metadata.map_err(|error| DiskError::new("list", &entry.path(), error))?
                }
            };
            // A name that is not UTF-8 cannot be one of ours.
            let Ok(name) = entry.file_name().into_string() else { continue };
            let modified = metadata.modified().ok();
            let since = modified.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            entries.push(DirEntry {
                modified_ms: since.and_then(|since| i64::try_from(since.as_millis()).ok()),
                name,
                is_folder: metadata.is_dir(),
                length: metadata.len(),
            });
        }
        self.common.aliases.observe(dir, entries.iter_mut().map(|entry| &mut entry.name));
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn create_folder(&self, dir: &Path) -> Result<(), DiskError> {
        let created = Access::Group.dir().recursive(true).create(self.common.aliases.resolve(dir));
        created.map_err(|error| DiskError::new("create", dir, error))
    }

    fn create_private_folder(&self, dir: &Path) -> Result<(), DiskError> {
        let created = Access::Owner.create_dir(&self.common.aliases.resolve(dir));
        created.map_err(|error| DiskError::new("create", dir, error))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        rename(from, to, &self.shared, &self.common.aliases)
    }

    fn run(&self, task: &DiskTask) -> Result<(), DiskError> {
        self.speed.measure(task, || run_freeing_handles(task, &self.shared, &self.common.aliases))
    }

    fn submit(&self, token: u64, task: DiskTask) -> Result<(), QueueFull> {
        self.queue.push(token, task)
    }

    fn handles_are_scarce(&self) -> bool {
        self.common.handles.load(Ordering::Relaxed) > self.handles_max
    }

    fn spare_handles(&self) -> usize {
        self.handles_hard_max.saturating_sub(self.common.handles.load(Ordering::Relaxed))
    }

    fn oldest_sync(&self) -> Option<(u64, PathBuf)> {
        self.common
            .syncing
            .lock()
            .first_key_value()
            .map(|(number, path)| (*number, path.to_path_buf()))
    }

    fn has_fast_commits(&self, log_dir: &Path) -> bool {
        self.speed.is_fast(log_dir)
    }

    fn space(&self, path: &Path) -> Result<Space, DiskError> {
        let stat = rustix::fs::statvfs(&*self.common.aliases.resolve(path))
            .map_err(|error| DiskError::new("measure the space of", path, error))?;
        let free_bytes = stat.f_bavail.saturating_mul(stat.f_frsize);
        let speculative_bytes = self.common.speculative_bytes(path, free_bytes).unwrap_or(0);
        Ok(Space {
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            usable_bytes: free_bytes.saturating_add(speculative_bytes),
        })
    }

    fn inodes(&self, path: &Path) -> Option<(u64, u64)> {
        let stat = rustix::fs::statvfs(path).ok().filter(|stat| stat.f_files > 0)?;
        Some((stat.f_files, stat.f_favail))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        let file = Access::Group
            .file()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(|error| DiskError::new("open", path, error))?;
        let locked = super::locks::acquire(
            |operation| rustix::fs::flock(&file, operation),
            |operation| rustix::fs::fcntl_lock(&file, operation),
        );
        match locked {
            Ok(()) => {
                // The listing finds the aliases of a log directory before its logs are used.
                let _ = path.parent().map(|dir| self.list(dir));
                Ok(Box::new(FileLock { file }))
            }
            Err(Errno::WOULDBLOCK | Errno::ACCESS) => {
                Err(LockError::Held { path: path.to_owned() })
            }
            Err(error) => Err(DiskError::new("lock", path, error).into()),
        }
    }
}

/// A guard that releases a file lock when dropped.
#[derive(Debug)]
struct FileLock {
    file: File,
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Unlock explicitly. Closing the file may not release the lock, because a child process that another thread has
        // just forked shares the descriptor. If unlocking fails, the lock is released when the child calls `exec`.
        let _ = rustix::fs::flock(&self.file, FlockOperation::NonBlockingUnlock);
    }
}

impl LockGuard for FileLock {}

/// An LRU cache of file handles for reading.
#[derive(Debug)]
struct SharedHandles {
    max: usize,
    /// A logical clock for finding the least recently used handle.
    clock: u64,
    by_path: BTreeMap<PathBuf, (u64, Arc<dyn DiskFile>)>,
}

impl SharedHandles {
    fn new(max: usize) -> Self {
        Self { max, clock: 0, by_path: BTreeMap::new() }
    }

    fn get(&mut self, path: &Path) -> Option<Arc<dyn DiskFile>> {
        self.clock += 1;
        let (used, file) = self.by_path.get_mut(path)?;
        *used = self.clock;
        Some(Arc::clone(file))
    }

    /// Drops the handle of a file, or the handles of all files in a directory.
    fn remove_within(&mut self, path: &Path) {
        let from = (Bound::Included(path), Bound::Unbounded);
        let names = self.by_path.range::<Path, _>(from).map(|(name, _)| name);
        let within: Vec<PathBuf> =
            names.take_while(|name| name.starts_with(path)).cloned().collect();
        for name in within {
            self.by_path.remove(&name);
        }
    }

    fn put(&mut self, path: &Path, file: Arc<dyn DiskFile>) {
        self.clock += 1;
        self.by_path.insert(path.to_owned(), (self.clock, file));
        if self.by_path.len() > self.max {
            // Evict the least recently used tenth of the handles together, so that this scan does not run on every
            // open.
            let mut uses: Vec<u64> = self.by_path.values().map(|(used, _)| *used).collect();
            uses.sort_unstable();
            let keep_after = uses.get(self.max / 10).copied().unwrap_or(0);
            self.by_path.retain(|_, (used, _)| *used > keep_after);
        }
    }

    fn remove(&mut self, path: &Path) {
        self.by_path.remove(path);
    }
}

#[cfg(test)]
mod tests;
