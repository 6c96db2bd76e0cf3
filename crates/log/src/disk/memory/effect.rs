//! Changes that a crash may undo, and their possible outcomes.

use super::image::Node;
use bytes::Bytes;
use std::path::PathBuf;
use std::sync::Arc;

/// Whether an unsynced change survives a simulated crash: fully, partly or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The whole change reached the disk.
    Kept,
    /// The change did not reach the disk.
    Lost,
    /// A partial write: only this many leading bytes reached the disk. A change that is not a write is lost.
    Cut(usize),
    /// A torn write. The file's new length is persisted, but only some of the write's 512-byte sectors: those set in
    /// this bit mask. The lowest bit is the first sector, and the highest bit covers all remaining ones. The other
    /// sectors hold their old content, or zeros. Effects other than writes are lost.
    Sectors(u64),
}

/// A change that a crash may undo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PendingEffect {
    /// A write to a file.
    Write {
        /// The file.
        file: u64,
        /// The byte position.
        position: usize,
        /// The written bytes.
        bytes: Bytes,
    },
    /// A change of a file's length.
    SetLength {
        /// The file.
        file: u64,
        /// The new length.
        length: usize,
    },
    /// The creation of a file or directory.
    Link {
        /// The path that the caller used.
        path: PathBuf,
        /// The new directory entry.
        at: Entry,
        /// The created file or directory.
        node: Node,
    },
    /// The rename of a file or directory.
    Rename {
        /// The old path.
        from: PathBuf,
        /// The new path.
        to: PathBuf,
        /// The old directory entry.
        source: Entry,
        /// The new directory entry.
        target: Entry,
        /// The renamed file or directory.
        node: Node,
    },
    /// The removal of a directory entry.
    Unlink {
        /// The path that the caller used.
        path: PathBuf,
        /// The removed directory entry.
        at: Entry,
    },
}

/// A directory entry. It refers to its directory by id, so it survives a rename of that directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(super) folder: u64,
    pub(super) name: Arc<str>,
}

impl PendingEffect {
    /// The file that must be synced to make this change durable. `None` for a change to a directory entry.
    pub(super) fn file(&self) -> Option<u64> {
        match self {
            Self::Write { file, .. } | Self::SetLength { file, .. } => Some(*file),
            Self::Link { .. } | Self::Rename { .. } | Self::Unlink { .. } => None,
        }
    }

    /// Syncing any one of these directories makes the effect durable. A directory may be listed twice.
    pub(super) fn dirs(&self) -> impl Iterator<Item = u64> + use<> {
        let dirs = match self {
            Self::Write { .. } | Self::SetLength { .. } => [None, None],
            Self::Link { at, .. } | Self::Unlink { at, .. } => [Some(at.folder), None],
            Self::Rename { source, target, .. } => [Some(source.folder), Some(target.folder)],
        };
        dirs.into_iter().flatten()
    }
}
