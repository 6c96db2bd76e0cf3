//! All file I/O of this crate goes through [`Disk`], so that tests can lose power, tear writes and
//! fail any operation by its ordinal.
//!
//! Operations on the request path (open, pread, pwritev) run directly on the caller's thread. A slow operation (sync,
//! unlink, ...) is a [`DiskTask`]. Startup, shutdown and recovery run tasks inline with [`Disk::run`]. Other callers
//! submit them with a token, and the disk's completion sink later receives a [`Completion`]. Every error includes the
//! affected path.

mod aligned;
mod blocks;
mod bulk;
mod commit_speed;
mod locks;
mod memory;
pub(crate) mod names;
mod queue;
mod real;
mod slice;
mod speculative;
mod throttle;

pub(crate) use blocks::{BlockAppender, WriteMode};
pub(crate) use bulk::{BulkReader, BulkWriter};
pub use memory::{
    Entry, FailurePlan, Fate, MemoryDisk, Misdirect, Moment, Node, OperationKind, PendingEffect,
    Trace, TraceStep,
};
pub use real::{DiskOptions, RealDisk};
pub use slice::FileSlice;
pub(crate) use throttle::IoThrottle;

use crate::journal::commit::{Commit, Reclaim};
use bytes::Bytes;
use rustix::io::Errno;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

/// A file system.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Opens a file.
    ///
    /// # Errors
    /// The file system call failed.
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn DiskFile>, DiskError>;

    /// Opens a file for reading through a bounded cache of handles, which all readers share.
    ///
    /// # Errors
    /// The file system call failed.
    fn open_shared(&self, path: &Path) -> Result<Arc<dyn DiskFile>, DiskError>;

    /// Drops the handle that [`Disk::open_shared`] may have cached. Call it before removing the file. A rename of a
    /// file or directory does this automatically.
    fn forget_shared(&self, path: &Path);

    /// Lists a directory, sorted by name.
    ///
    /// # Errors
    /// The directory cannot be read or does not exist.
    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>, DiskError>;

    /// Creates a directory and its missing parents. Succeeds if it already exists.
    ///
    /// # Errors
    /// The file system call failed.
    fn create_folder(&self, dir: &Path) -> Result<(), DiskError>;

    /// Like [`Self::create_folder`], for the top directory of some data. Only its owner may enter a new one.
    ///
    /// # Errors
    /// The file system call failed.
    fn create_private_folder(&self, dir: &Path) -> Result<(), DiskError> {
        self.create_folder(dir)
    }

    /// Renames a file or directory immediately, replacing an existing file. The rename is durable only after the parent
    /// directory is synced.
    ///
    /// # Errors
    /// The file system call failed.
    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError>;

    /// Runs a task on the calling thread.
    ///
    /// # Errors
    /// The file system call failed.
    fn run(&self, task: &DiskTask) -> Result<(), DiskError>;

    /// Queues a task for the I/O threads; its [`Completion`] carries the token.
    ///
    /// # Errors
    /// The queue is full. The caller should run the task itself, or submit it again later.
    fn submit(&self, token: u64, task: DiskTask) -> Result<(), QueueFull>;

    /// Whether so many files are open that callers should close those they can do without.
    fn handles_are_scarce(&self) -> bool {
        false
    }

    /// How many more files may stay open while they wait for a sync.
    fn spare_handles(&self) -> usize {
        usize::MAX
    }

    /// Returns the unique number and file path of the oldest fsync in flight. This call never blocks on the device.
    fn oldest_sync(&self) -> Option<(u64, PathBuf)> {
        None
    }

    /// Whether a group commit in a log directory takes about as little time as a request to another broker.
    fn has_fast_commits(&self, _log_dir: &Path) -> bool {
        false
    }

    /// Free and total bytes of the file system that holds a path.
    ///
    /// # Errors
    /// The file system cannot report its space.
    fn space(&self, path: &Path) -> Result<Space, DiskError>;

    /// The total and the free inodes of that file system, if it has a limit.
    fn inodes(&self, _path: &Path) -> Option<(u64, u64)> {
        None
    }

    /// Takes an advisory lock on a file, creating the file if it is missing. The lock is held until the returned guard
    /// is dropped.
    ///
    /// # Errors
    /// [`LockError::Held`] if another process, or another `LogDir` in this process, holds the lock.
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError>;
}

/// An open file.
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Reads into `into` at a position. A short read means that the file ends there.
    ///
    /// # Errors
    /// The file system call failed.
    fn read_at(&self, into: &mut [u8], position: u64) -> Result<usize, DiskError>;

    /// Writes the buffers consecutively, starting at `position`.
    ///
    /// # Errors
    /// The write failed. Some of the bytes may have been written.
    fn write_at(&self, pieces: &[&[u8]], position: u64) -> Result<(), DiskError>;

    /// Like [`DiskFile::read_at`], but bypasses the page cache if possible, for data that will not be read again soon.
    /// Bypassing requires exclusive use of this handle, and a length, position and buffer address that are multiples
    /// of 4096.
    ///
    /// # Errors
    /// The file system call failed.
    fn read_blocks(&self, into: &mut [u8], position: u64) -> Result<usize, DiskError> {
        self.read_at(into, position)
    }

    /// Like [`DiskFile::write_at`], but bypasses the page cache if possible, for data that will not be read soon. It
    /// has the same requirements as [`DiskFile::read_blocks`].
    ///
    /// # Errors
    /// The write failed. Some of the bytes may have been written.
    fn write_blocks(&self, blocks: &[u8], position: u64) -> Result<(), DiskError> {
        self.write_at(&[blocks], position)
    }

    /// Like [`DiskFile::write_blocks`] and [`DiskFile::sync`], for a file whose earlier writes are all synced. One
    /// system call can do both, and many devices then need not flush their cache.
    ///
    /// # Errors
    /// The write or the sync failed.
    fn write_blocks_durably(&self, blocks: &[u8], position: u64) -> Result<(), DiskError> {
        self.write_blocks(blocks, position)?;
        self.sync()
    }

    /// A counter that changes after each file sync on the same disk, and on every call while a sync is in flight.
    fn syncs_count(&self) -> u64 {
        0
    }

    /// Length in bytes.
    ///
    /// # Errors
    /// The file system call failed.
    fn length(&self) -> Result<u64, DiskError>;

    /// Makes all writes so far durable, including the file metadata needed to read them back.
    ///
    /// # Errors
    /// The sync failed, and the file must no longer be trusted.
    fn sync(&self) -> Result<(), DiskError>;

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// The file system call failed.
    fn set_length(&self, length: u64) -> Result<(), DiskError>;

    /// Preallocates disk space for the file's first `length` bytes, without changing the file's length.
    ///
    /// # Errors
    /// The file system call failed. It is not an error if the file system does not support preallocation.
    fn reserve(&self, length: u64) -> Result<(), DiskError>;

    /// Writes zeros from `from` or the file's end, whichever is later, up to `length`. Overwriting synced zeros changes
    /// no file metadata, so later syncs wait for the device less often. This is only an optimisation: an implementation
    /// may write fewer zeros, or none.
    fn write_zeros(&self, from: u64, length: u64) {
        let _ = (from, length);
    }

    /// The file descriptor for `sendfile`, if this file has one.
    fn fd(&self) -> Option<BorrowedFd<'_>>;

    /// The path with which the file was opened, for error messages.
    fn path(&self) -> &Path;
}

/// The mode in which [`Disk::open`] opens a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    ReadWrite,
    /// Creates the file if it does not exist.
    Create,
    /// Creates the file, or empties it if it exists.
    Truncate,
}

/// An entry of a directory listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// Its name within the directory.
    pub name: String,
    /// Whether it is a directory.
    pub is_folder: bool,
    /// The length in bytes, if the entry is a file.
    pub length: u64,
    /// The modification time in ms since 1970, if the file system reports one.
    pub modified_ms: Option<i64>,
}

/// A slow file operation, such as an fsync or a deletion, that can be run on an I/O thread.
#[derive(Clone, Debug)]
pub enum DiskTask {
    /// Syncs files, then the directories whose entries changed.
    Sync {
        /// Files whose data must be durable.
        files: Vec<Arc<dyn DiskFile>>,
        /// Directories whose entries must be durable, synced after the files.
        folders: Vec<PathBuf>,
    },
    /// Syncs one directory's entries.
    SyncFolder(PathBuf),
    /// Syncs the whole file system that holds a directory, which is faster than syncing a great many files one by one.
    /// Fails as "unsupported" if the OS has no such call, or the call does not report errors.
    SyncFileSystem(PathBuf),
    /// Renames a file or directory.
    Rename {
        /// The old path.
        from: PathBuf,
        /// The new path.
        to: PathBuf,
    },
    /// Removes a file; no error when it is gone already.
    Unlink(PathBuf),
    /// Removes a directory tree. Succeeds if it is already gone.
    RemoveFolder(PathBuf),
    /// Preallocates disk space for a file.
    Reserve {
        /// The file.
        file: Arc<dyn DiskFile>,
        /// The file length up to which space is reserved.
        length: u64,
    },
    /// Truncates a file.
    SetLength {
        /// The file.
        file: Arc<dyn DiskFile>,
        /// The new length.
        length: u64,
    },
    /// Makes the appends of several logs in a log directory durable, see
    /// [`LogDir::commit_task`](crate::LogDir::commit_task).
    Commit(Commit),
    /// Syncs the segments whose records a journal file holds, so that the journal file can be reused.
    Reclaim(Reclaim),
}

/// The token for tasks whose completion is not awaited.
pub const NO_TOKEN: u64 = u64::MAX;

/// The completion of a submitted task.
#[derive(Debug)]
pub struct Completion {
    /// The token that was submitted with the task.
    pub token: u64,
    /// The task's result.
    pub result: Result<(), DiskError>,
}

/// The callback that receives the completions of disk tasks. It runs on an I/O thread.
pub type CompletionSink = Arc<dyn Fn(Completion) + Send + Sync>;

/// The queue is full. The rejected task is returned.
#[derive(Debug, thiserror::Error)]
#[error("the disk's queue is full")]
pub struct QueueFull(pub DiskTask);

/// The size and free space of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The file system's capacity.
    pub total_bytes: u64,
    /// The space available to an unprivileged process.
    pub usable_bytes: u64,
}

/// Holds a lock until it is dropped.
pub trait LockGuard: Send + Sync + fmt::Debug {}

/// Why a file lock could not be acquired.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// The lock is already held.
    #[error("{path} is locked by another process")]
    Held {
        /// The lock file.
        path: PathBuf,
    },
    /// The lock file cannot be opened.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// A file operation failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot {operation} {path}: {cause}")]
pub struct DiskError {
    operation: &'static str,
    path: PathBuf,
    kind: io::ErrorKind,
    cause: Arc<io::Error>,
}

impl DiskError {
    /// Wraps an I/O error with its operation and path.
    pub fn new(operation: &'static str, path: &Path, cause: impl Into<io::Error>) -> Self {
        let cause = cause.into();
        Self { operation, path: path.to_owned(), kind: cause.kind(), cause: Arc::new(cause) }
    }

    /// The kind of the underlying I/O error.
    pub fn kind(&self) -> io::ErrorKind {
        self.kind
    }

    /// Whether the file or directory does not exist.
    pub fn is_not_found(&self) -> bool {
        self.kind == io::ErrorKind::NotFound
    }

    /// Whether a resource ran out that may become available again: space, quota or file handles.
    pub fn is_full(&self) -> bool {
        self.lacks_handles()
            || matches!(
                self.kind,
                io::ErrorKind::StorageFull
                    | io::ErrorKind::QuotaExceeded
                    | io::ErrorKind::FileTooLarge
            )
    }

    /// Whether the operating system itself has found no space, inode or quota.
    pub fn is_out_of_space(&self) -> bool {
        let codes = [Errno::NOSPC, Errno::DQUOT].map(|errno| Some(errno.raw_os_error()));
        codes.contains(&self.cause.raw_os_error())
    }

    /// Whether the operation may be retried once space is available. A failed sync must never be retried.
    pub fn is_retriable_full(&self) -> bool {
        self.is_full() && !self.is_sync_failure()
    }

    /// Whether a sync failed. The written data may then be lost, even if a second sync reports success.
    pub fn is_sync_failure(&self) -> bool {
        self.operation == "sync" && !self.is_not_found() && !self.lacks_handles()
    }

    /// Whether the error is EIO. The in-memory disk reports EIO as `Other`, a kind that operating system errors never
    /// have.
    fn is_device_error(&self) -> bool {
        self.kind == io::ErrorKind::Other
            || self.cause.raw_os_error() == Some(Errno::IO.raw_os_error())
    }

    fn lacks_handles(&self) -> bool {
        let no_handle = [Errno::MFILE, Errno::NFILE].map(|errno| Some(errno.raw_os_error()));
        no_handle.contains(&self.cause.raw_os_error())
    }

    /// The affected file or directory.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Reads a whole file of at most `limit_bytes`. Returns `None` if the file does not exist.
///
/// # Errors
/// When it cannot be read, or is longer than the limit.
pub fn read_whole(
    disk: &dyn Disk,
    path: &Path,
    limit_bytes: u64,
) -> Result<Option<Bytes>, DiskError> {
    let file = match disk.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.is_not_found() => return Ok(None),
        Err(error) => return Err(error),
    };
    let length = file.length()?;
    if length > limit_bytes {
        let message = format!("{length} bytes are more than the {limit_bytes} expected at most");
        return Err(DiskError::new("read", path, io::Error::other(message)));
    }
    let mut bytes = vec![0; usize::try_from(length).unwrap_or(usize::MAX)];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(Some(Bytes::from(bytes)))
}

/// Creates a private directory and its missing parents. Syncs their directory entries, and the entries in the directory.
///
/// It also tries to sync all higher ancestors, because a killed process or an operator may just have created one. For
/// those, any error but a device failure is ignored, because they may belong to other users or file systems.
///
/// # Errors
/// A directory cannot be created or synced.
pub fn create_dir_durably(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    create_durably(disk, path, || disk.create_private_folder(path))
}

/// Like [`create_dir_durably`], inside a private directory. The mode of that one decides whether the group has access.
///
/// # Errors
/// A directory cannot be created or synced.
pub fn create_subdir_durably(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    create_durably(disk, path, || disk.create_folder(path))
}

fn create_durably(
    disk: &dyn Disk,
    path: &Path,
    create: impl FnOnce() -> Result<(), DiskError>,
) -> Result<(), DiskError> {
    let dirs = path.ancestors().map(|one| if one == Path::new("") { Path::new(".") } else { one });
    let is_missing = |dir: &&Path| disk.list(dir).is_err_and(|error| error.is_not_found());
    let missing = dirs.clone().take_while(is_missing).count();
    create()?;
    for (height, dir) in dirs.enumerate() {
        let synced = disk.run(&DiskTask::SyncFolder(dir.to_owned()));
        if height <= missing || synced.as_ref().is_err_and(DiskError::is_device_error) {
            synced?;
        }
    }
    Ok(())
}

/// Replaces a file atomically, so that a crash leaves either the old or the new content. Writes and syncs a temporary
/// file, renames it, and syncs the directory.
///
/// # Errors
/// When any step fails; the old content is then still there, unless only the last sync failed.
pub fn write_whole_durably(disk: &dyn Disk, path: &Path, content: &[u8]) -> Result<(), DiskError> {
    let temporary = temporary_name(path);
    let file = disk.open(&temporary, OpenMode::Truncate)?;
    file.write_at(&[content], 0)?;
    file.sync()?;
    disk.rename(&temporary, path)?;
    match path.parent() {
        Some(dir) => disk.run(&DiskTask::SyncFolder(dir.to_owned())),
        None => Ok(()),
    }
}

/// Writes a file through a temporary one without syncing. The caller syncs the returned file and the directory later.
/// After a crash before that, the file may hold anything, so its reader must be able to do without it.
///
/// # Errors
/// When any step fails.
pub(crate) fn write_whole_unsynced(
    disk: &dyn Disk,
    path: &Path,
    content: &[u8],
) -> Result<Arc<dyn DiskFile>, DiskError> {
    let temporary = temporary_name(path);
    let file = disk.open(&temporary, OpenMode::Truncate)?;
    file.write_at(&[content], 0)?;
    disk.rename(&temporary, path)?;
    Ok(file)
}

/// Kafka's name for the temporary copy of a file that is being rewritten.
fn temporary_name(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    PathBuf::from(name)
}
