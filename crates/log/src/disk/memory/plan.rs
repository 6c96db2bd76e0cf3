//! Fault injection for the in-memory disk.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

/// The kinds of disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OperationKind {
    /// Opening or creating a file, or listing or creating a directory.
    Open,
    /// A read from a file.
    Read,
    /// A write to a file.
    Write,
    /// Syncing a file.
    Sync,
    /// Syncing a directory.
    SyncFolder,
    /// Renaming.
    Rename,
    /// Removing a file or directory.
    Remove,
    /// Truncating or extending.
    SetLength,
}

/// Which operations fail, and how.
#[derive(Clone, Debug, Default)]
pub struct FailurePlan {
    /// Fails the operations with these ordinals. All operations are counted, from 0.
    pub by_ordinal: BTreeMap<u64, io::ErrorKind>,
    /// Fails every operation of a kind, until the entry is removed.
    pub by_kind: BTreeMap<OperationKind, io::ErrorKind>,
    /// Fails the file or directory sync with this number, counted from 0. Its data stays readable but never becomes
    /// durable, as with a page cache that marks pages clean after a failed write-back.
    pub sync_lost: Option<u64>,
    /// Fails every operation from this ordinal on, as if the machine had lost power while the program keeps running.
    pub all_from: Option<u64>,
    /// The total capacity for file contents. A write that would exceed it writes what fits and fails with "storage
    /// full". A reservation beyond it fails too, and so does creating a file or directory when no space is left.
    /// Overwriting, renaming, truncating and removing still work.
    pub capacity_bytes: Option<u64>,
    /// A write that lands in the wrong place but reports success.
    pub misdirect: Option<Misdirect>,
}

/// A misdirected write. The intended file gets its new length, but keeps its old content or zeros. At the wrong
/// location the write overwrites existing bytes, and never extends the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misdirect {
    /// The ordinal of the write to misdirect, counted from 0: see [`MemoryDisk::writes`].
    ///
    /// [`MemoryDisk::writes`]: super::MemoryDisk::writes
    pub write: u64,
    /// The file in which the misdirected write lands; `None` for the intended file. If the file does not exist, nothing
    /// is written.
    pub file: Option<PathBuf>,
    /// The position at which the misdirected write lands, in 512-byte sectors. The write never extends the file.
    pub sector: u64,
}
