//! Reads a log's files as rows, with the same information as `kafka-dump-log`.
//!
//! Nothing here needs a log to be open, and nothing is changed. Each row's `Display` is the line
//! that Apache Kafka's tool prints.
//!
//! ```no_run
//! use headwater_log::dump::{LogDump, LogRow};
//! use headwater_log::{DiskOptions, RealDisk};
//!
//! let disk = RealDisk::start(DiskOptions::default())?;
//! let file = "data/orders-0/00000000000000000000.log".as_ref();
//! for row in LogDump::open(&disk, file)? {
//!     match row? {
//!         LogRow::Batch(batch) => println!("{} records at {}", batch.count, batch.base_offset),
//!         LogRow::Broken(broken) => println!("{broken}"),
//!     }
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod indexes;
mod log;
mod rows;

pub use indexes::{
    IndexProblem, check_offset_index, check_time_index, epochs, offset_index, snapshot, time_index,
    txn_index,
};
pub use log::LogDump;
pub use rows::{
    BatchRow, BrokenRow, ControlRow, EpochRow, HeaderRow, LogRow, OffsetIndexRow, ProducerRow,
    RecordRow, TimeIndexRow, TxnIndexRow,
};

use crate::disk::DiskError;
use crate::log::FileKind as SegmentFile;
use crate::log::FileName;
use std::path::{Path, PathBuf};

/// The kind of a file, according to its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// `.log`.
    Log,
    /// `.index`.
    OffsetIndex,
    /// `.timeindex`.
    TimeIndex,
    /// `.txnindex`.
    TxnIndex,
    /// A producer state snapshot (`.snapshot`).
    Snapshot,
    /// `leader-epoch-checkpoint`.
    Epochs,
}

/// Why a file cannot be dumped.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// The file cannot be read.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The file's name or content is invalid for its kind.
    #[error("{}: {problem}", file.display())]
    Damaged {
        /// The file.
        file: PathBuf,
        /// A description of the problem.
        problem: String,
    },
}

/// Parses a file name into the file's kind and offset. Returns `None` for files that cannot be dumped.
pub fn file_kind(path: &Path) -> Option<(FileKind, i64)> {
    let name = path.file_name()?.to_str()?;
    if name == "leader-epoch-checkpoint" {
        return Some((FileKind::Epochs, 0));
    }
    let FileName::Live { base, kind } = FileName::parse(name) else { return None };
    let kind = match kind {
        SegmentFile::Log => FileKind::Log,
        SegmentFile::OffsetIndex => FileKind::OffsetIndex,
        SegmentFile::TimeIndex => FileKind::TimeIndex,
        SegmentFile::TxnIndex => FileKind::TxnIndex,
        SegmentFile::TxnChecksum => return None,
        SegmentFile::Snapshot => FileKind::Snapshot,
    };
    Some((kind, base))
}

/// The offset in a file's name.
fn base_of(path: &Path) -> Result<i64, DumpError> {
    match file_kind(path) {
        Some((_, base)) => Ok(base),
        None => Err(DumpError::Damaged {
            file: path.to_owned(),
            problem: String::from("its name is not that of a log's file"),
        }),
    }
}
