//! An in-memory disk that tracks which changes are durable.
//!
//! Every change is an effect that stays pending until its file is synced, or its directory for a change of name.
//! [`MemoryDisk::crash`] returns the disk after a power loss, with an outcome chosen for each pending effect. A
//! [`Trace`] can simulate such a crash after any recorded step. Any operation can be made to fail by its ordinal.

mod damage;
mod effect;
mod file;
mod gc;
mod image;
mod pending;
mod plan;
mod state;
mod trace;

pub use effect::{Entry, Fate, PendingEffect};
pub use image::Node;
pub use plan::{FailurePlan, Misdirect, OperationKind};
pub use trace::{Moment, Trace, TraceStep};

use super::{
    Completion, DirEntry, Disk, DiskError, DiskFile, DiskTask, LockError, LockGuard, OpenMode,
    QueueFull, Space,
};
use file::MemoryFile;
use parking_lot::Mutex;
use state::State;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An in-memory disk. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    state: Arc<Mutex<State>>,
}

impl MemoryDisk {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// Changes which operations fail.
    pub fn plan_failures(&self, change: impl FnOnce(&mut FailurePlan)) {
        change(&mut self.state.lock().failures);
    }

    /// Enables syncs of a whole file system, as on Linux. They are off by default, because they would hide a bug in
    /// which a file is never synced on its own.
    pub fn allow_file_system_syncs(&self) {
        self.state.lock().syncs_file_system = true;
    }

    /// Sets the answer of [`Disk::has_fast_commits`].
    pub fn set_fast_commits(&self, are_fast: bool) {
        self.state.lock().has_fast_commits = are_fast;
    }

    /// How many operations have run so far, which is also the index of the next one.
    pub fn operations(&self) -> u64 {
        self.state.lock().operations
    }

    /// The number of file and directory syncs so far.
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    /// The number of files that are currently open.
    pub fn open_files_count(&self) -> usize {
        self.state.lock().open_files().count()
    }

    /// The number of writes so far, excluding those planned to fail.
    pub fn writes(&self) -> u64 {
        self.state.lock().writes
    }

    /// The effects that a crash now may undo. Unless a trace is being recorded, this omits effects on files and
    /// directories that are unreachable after any crash.
    pub fn pending(&self) -> Vec<PendingEffect> {
        self.state.lock().pending.to_vec()
    }

    /// Returns the disk as it would be after a power loss now. `fate` chooses the outcome of each pending effect,
    /// oldest first. Everything on the returned disk is durable.
    ///
    /// `self` is not changed. Its queued tasks hold references to it, so empty the task queue before dropping it, or
    /// its memory leaks.
    pub fn crash(&self, mut fate: impl FnMut(&PendingEffect) -> Fate) -> MemoryDisk {
        let state = self.state.lock();
        let mut image = state.durable.clone();
        for effect in state.pending.in_order() {
            image.apply(effect, fate(effect));
        }
        MemoryDisk::from_image(image, state.next_id)
    }

    /// The disk that the next process sees after this process is killed. All writes are visible, but unsynced ones stay
    /// unsynced. Submitted tasks, locks, planned failures (including the capacity), counters and the trace are dropped.
    /// Old handles to this disk, its files or its locks do not affect the returned disk.
    #[must_use]
    pub fn kill(&self) -> MemoryDisk {
        let mut state = self.state.lock();
        let left = state.after_kill();
        let never_run = std::mem::take(&mut state.submitted);
        // Unlock before dropping the tasks, because closing their files locks the disk.
        drop(state);
        drop(never_run);
        MemoryDisk { state: Arc::new(Mutex::new(left)) }
    }

    /// Whether an operation failed because of [`FailurePlan::all_from`].
    pub fn lost_power(&self) -> bool {
        self.state.lock().lost_power
    }

    /// Takes the oldest submitted task and its token. The caller decides when to run it (with [`Disk::run`]), and
    /// delivers its completion. Tasks come in submission order, but the caller may take several before running the
    /// first, as several threads would.
    pub fn take_submitted(&self) -> Option<(u64, DiskTask)> {
        self.state.lock().submitted.pop_front()
    }

    /// Runs the oldest submitted task, and returns its completion.
    pub fn run_submitted(&self) -> Option<Completion> {
        let (token, task) = self.take_submitted()?;
        let result = self.run(&task);
        Some(Completion { token, result })
    }
}

impl Disk for MemoryDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn DiskFile>, DiskError> {
        let mut state = self.state.lock();
        state.begin_operation(OperationKind::Open, "open", path)?;
        let file = match state.current.resolve(path) {
            Some(Node::File(file)) => file,
            Some(Node::Folder(_)) => {
                return Err(DiskError::new("open", path, io::ErrorKind::IsADirectory));
            }
            None if matches!(mode, OpenMode::Create | OpenMode::Truncate) => {
                let file = state.take_id();
                state.link(path, Node::File(file))?;
                file
            }
            None => return Err(DiskError::new("open", path, io::ErrorKind::NotFound)),
        };
        if mode == OpenMode::Truncate {
            state.change(PendingEffect::SetLength { file, length: 0 });
        }
        Ok(Arc::new(MemoryFile::open(&self.state, &mut state, file, path)))
    }

    fn open_shared(&self, path: &Path) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.open(path, OpenMode::Read)
    }

    fn forget_shared(&self, _path: &Path) {}

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>, DiskError> {
        let mut state = self.state.lock();
        state.begin_operation(OperationKind::Open, "list", dir)?;
        let Some(id) = state.current.dir(dir) else {
            return Err(DiskError::new("list", dir, io::ErrorKind::NotFound));
        };
        let entry = |(name, node): (&Arc<str>, Node)| {
            let (is_folder, length) = match node {
                Node::File(file) => (false, state.length(file) as u64),
                Node::Folder(_) => (true, 0),
            };
            DirEntry { name: name.to_string(), is_folder, length, modified_ms: None }
        };
        Ok(state.current.children(id).map(entry).collect())
    }

    fn create_folder(&self, dir: &Path) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.begin_operation(OperationKind::Open, "create", dir)?;
        let mut above: Vec<_> = dir.ancestors().collect();
        above.reverse();
        for dir in above {
            match state.current.resolve(dir) {
                Some(Node::Folder(_)) => {}
                Some(Node::File(_)) => {
                    return Err(DiskError::new("create", dir, io::ErrorKind::AlreadyExists));
                }
                None => {
                    let id = state.take_id();
                    state.link(dir, Node::Folder(id))?;
                }
            }
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.begin_operation(OperationKind::Rename, "rename", from)?;
        let missing = |path| DiskError::new("rename", path, io::ErrorKind::NotFound);
        let node = state.current.resolve(from).ok_or_else(|| missing(from))?;
        let source = state.current.entry(from).ok_or_else(|| missing(from))?;
        let target = state.current.entry(to).ok_or_else(|| missing(to))?;
        state.check_replaces(to, &target, node)?;
        let (from, to) = (from.to_owned(), to.to_owned());
        state.change(PendingEffect::Rename { from, to, source, target, node });
        Ok(())
    }

    fn run(&self, task: &DiskTask) -> Result<(), DiskError> {
        match task {
            DiskTask::Sync { files, folders: dirs } => {
                files.iter().try_for_each(|file| file.sync())?;
                dirs.iter().try_for_each(|dir| self.sync_dir(dir))
            }
            DiskTask::SyncFolder(dir) => self.sync_dir(dir),
            DiskTask::Rename { from, to } => self.rename(from, to),
            DiskTask::Unlink(path) => {
                let mut state = self.state.lock();
                state.begin_operation(OperationKind::Remove, "remove", path)?;
                if state.current.resolve(path).is_some() {
                    state.unlink(path.clone());
                }
                Ok(())
            }
            DiskTask::RemoveFolder(dir) => {
                let mut state = self.state.lock();
                state.begin_operation(OperationKind::Remove, "remove", dir)?;
                state.unlink_dir(dir);
                Ok(())
            }
            DiskTask::Reserve { file, length } => file.reserve(*length),
            DiskTask::SetLength { file, length } => file.set_length(*length),
            DiskTask::Commit(commit) => commit.run(),
            DiskTask::Reclaim(reclaim) => reclaim.run(),
            DiskTask::SyncFileSystem(dir) => {
                let mut state = self.state.lock();
                match state.syncs_file_system {
                    true => state.sync_tree(dir),
                    false => Err(DiskError::new("sync", dir, io::ErrorKind::Unsupported)),
                }
            }
        }
    }

    fn submit(&self, token: u64, task: DiskTask) -> Result<(), QueueFull> {
        self.state.lock().submitted.push_back((token, task));
        Ok(())
    }

    fn has_fast_commits(&self, _: &Path) -> bool {
        self.state.lock().has_fast_commits
    }

    fn space(&self, _path: &Path) -> Result<Space, DiskError> {
        let state = self.state.lock();
        let total_bytes = state.failures.capacity_bytes.unwrap_or(1 << 40);
        Ok(Space {
            total_bytes,
            usable_bytes: total_bytes.saturating_sub(state.current.used_bytes()),
        })
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        self.open(path, OpenMode::Create)?;
        if !self.state.lock().locks.insert(path.to_owned()) {
            return Err(LockError::Held { path: path.to_owned() });
        }
        Ok(Box::new(MemoryLock { state: Arc::clone(&self.state), path: path.to_owned() }))
    }
}

impl MemoryDisk {
    fn sync_dir(&self, dir: &Path) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.begin_operation(OperationKind::SyncFolder, "sync", dir)?;
        let Some(id) = state.current.dir(dir) else {
            return Err(DiskError::new("sync", dir, io::ErrorKind::NotFound));
        };
        state.sync_dir(id, dir)
    }
}

#[derive(Debug)]
struct MemoryLock {
    state: Arc<Mutex<State>>,
    path: PathBuf,
}

impl LockGuard for MemoryLock {}

impl Drop for MemoryLock {
    fn drop(&mut self) {
        self.state.lock().locks.remove(&self.path);
    }
}

#[cfg(test)]
mod tests;
