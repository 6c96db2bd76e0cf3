//! The settings and the errors of an [`EmbeddedLog`](super::EmbeddedLog).

use crate::config::{LogConfig, RecordValidation};
use crate::disk::{Disk, DiskError};
use crate::error::{AppendError, ChangeError, OpenError, ReadError};
use crate::log::Damage;
use crate::log_dir::LogDirError;
use headwater_types::Offset;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const SEGMENT_BYTES_DEFAULT: u32 = 64 << 20;
const SEGMENT_BYTES_MIN: u32 = 1 << 10;
const SEGMENT_BYTES_MAX: u32 = 1 << 30;

/// The settings of an [`EmbeddedLog`](super::EmbeddedLog). They are not stored, so pass them at each open.
///
/// The retention deletes whole segments, when the log is opened, synced or trimmed.
#[derive(Clone, Debug)]
#[must_use]
pub struct EmbeddedOptions {
    pub(super) segment_bytes: u32,
    pub(super) retention_bytes: Option<u64>,
    retention_ms: Option<u64>,
    pub(super) disk: Option<Arc<dyn Disk>>,
}

impl Default for EmbeddedOptions {
    fn default() -> Self {
        let segment_bytes = SEGMENT_BYTES_DEFAULT;
        Self { segment_bytes, retention_bytes: None, retention_ms: None, disk: None }
    }
}

impl EmbeddedOptions {
    /// The size of a segment file. The default is 64 MiB. It is kept between 1 KiB and 1 GiB.
    pub fn segment_bytes(self, bytes: u32) -> Self {
        Self { segment_bytes: bytes.clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX), ..self }
    }

    /// Deletes the oldest segment whenever the others have at least this many bytes. So the log may be larger by
    /// [one segment](Self::segment_bytes).
    pub fn retention_bytes(self, bytes: u64) -> Self {
        Self { retention_bytes: Some(bytes), ..self }
    }

    /// Deletes a segment once its newest record is older than this.
    pub fn retention_time(self, time: Duration) -> Self {
        Self { retention_ms: Some(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)), ..self }
    }

    /// Replaces the file system, for the crash checks.
    pub fn disk(self, disk: Arc<dyn Disk>) -> Self {
        Self { disk: Some(disk), ..self }
    }

    /// The log's config, with segments that hold at least `batch_bytes`.
    pub(super) fn config(&self, batch_bytes: usize) -> LogConfig {
        let segment_ms = self.retention_ms.and_then(|ms| i64::try_from(ms).ok());
        LogConfig {
            segment_bytes: self.segment_bytes.max(u32::try_from(batch_bytes).unwrap_or(u32::MAX)),
            segment_ms: segment_ms.unwrap_or(i64::MAX).max(1),
            retention_ms: self.retention_ms,
            retention_bytes: self.retention_bytes,
            max_message_bytes: u32::MAX,
            timestamp_after_max_ms: i64::MAX,
            file_delete_delay_ms: 0,
            record_validation: RecordValidation::Header,
            ..LogConfig::default()
        }
    }
}

/// Why a call of an [`EmbeddedLog`](super::EmbeddedLog) failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EmbeddedError {
    /// This process or another one has the log open.
    #[error("the log in {} is open already", .0.display())]
    Locked(PathBuf),
    /// The offset is not in the log.
    #[error("offset {offset} is outside of the log, which starts at {start} and ends at {end}")]
    #[non_exhaustive]
    OutOfRange {
        /// The requested offset.
        offset: u64,
        /// The offset of the oldest record.
        start: u64,
        /// The offset that the next record gets.
        end: u64,
    },
    /// The record exceeds the size limit.
    #[error("a record has {bytes} bytes, and the limit is {bytes_max}")]
    #[non_exhaustive]
    TooLarge {
        /// The record's size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// A file no longer holds what was synced.
    #[error("{0}")]
    Damaged(Arc<Damage>),
    /// A file operation failed, or the directory holds something else. A full disk has the kind
    /// [`io::ErrorKind::StorageFull`].
    #[error(transparent)]
    Io(io::Error),
}

impl EmbeddedError {
    pub(super) fn is_full(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::StorageFull)
    }
}

/// Converts an error of the lower layers. It is no `From`, because that would be part of the public API.
pub(super) trait Convert {
    fn convert(self) -> EmbeddedError;
}

impl Convert for DiskError {
    fn convert(self) -> EmbeddedError {
        let is_full = self.is_retriable_full();
        let kind = if is_full { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
        EmbeddedError::Io(io::Error::new(kind, self))
    }
}

impl Convert for LogDirError {
    fn convert(self) -> EmbeddedError {
        match self {
            Self::InUse { folder } => EmbeddedError::Locked(folder),
            Self::Disk(error) => error.convert(),
            Self::Log(error) => error.convert(),
            Self::Foreign { .. } => {
                EmbeddedError::Io(io::Error::new(io::ErrorKind::InvalidData, self))
            }
        }
    }
}

impl Convert for OpenError {
    fn convert(self) -> EmbeddedError {
        match self {
            Self::Disk(error) => error.convert(),
            Self::Damaged { file, problem } => {
                let damage = Damage { file, position: 0, offset: Offset(0), problem };
                EmbeddedError::Damaged(Arc::new(damage))
            }
            Self::OtherTopic { .. } => EmbeddedError::Io(io::Error::other(self)),
        }
    }
}

impl Convert for AppendError {
    fn convert(self) -> EmbeddedError {
        match self {
            Self::Full(error) | Self::Offline(error) => error.convert(),
            Self::Damaged(damage) => EmbeddedError::Damaged(damage),
            other => EmbeddedError::Io(io::Error::other(other)),
        }
    }
}

impl Convert for ReadError {
    fn convert(self) -> EmbeddedError {
        match self {
            Self::Disk(error) => error.convert(),
            Self::Damaged(damage) => EmbeddedError::Damaged(damage),
            Self::OutOfRange { .. } | Self::Memory(_) => EmbeddedError::Io(io::Error::other(self)),
        }
    }
}

impl Convert for ChangeError {
    fn convert(self) -> EmbeddedError {
        match self {
            Self::Offline(error) => error.convert(),
            Self::Read(error) => error.convert(),
            Self::Damaged(damage) => EmbeddedError::Damaged(damage),
            Self::OutOfRange { .. } => EmbeddedError::Io(io::Error::other(self)),
        }
    }
}
