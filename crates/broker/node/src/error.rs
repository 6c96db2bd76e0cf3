//! Maps failures to Kafka's error codes in one place. There is no catch-all, so each new kind of failure must choose
//! its code.

use crate::partition::PartitionError;
use headwater_log::{AppendError, ChangeError, OpenError, ReadError};
use headwater_protocol::records::BatchError;
use headwater_types::ErrorCode;
use thiserror::Error;

/// An error that has a Kafka error code.
pub(crate) trait ToCode {
    fn to_code(&self) -> ErrorCode;
}

/// Returns the Kafka error code for `error`.
pub(crate) fn code_of(error: &impl ToCode) -> ErrorCode {
    error.to_code()
}

impl PartitionError {
    /// The error code for a consumer. A damaged batch gives CORRUPT_MESSAGE, which consumers report to the application
    /// like a checksum failure. KAFKA_STORAGE_ERROR is unsuitable, because consumers would retry silently while waiting
    /// for a new leader.
    pub(crate) fn code_for_reader(&self) -> ErrorCode {
        match self {
            Self::Read(ReadError::Damaged(_)) => ErrorCode::CorruptMessage,
            other => other.to_code(),
        }
    }
}

impl ToCode for PartitionError {
    fn to_code(&self) -> ErrorCode {
        match self {
            PartitionError::NotLeader => ErrorCode::NotLeaderOrFollower,
            PartitionError::FencedEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            PartitionError::UnknownEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            PartitionError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
            PartitionError::Deleted => ErrorCode::UnknownTopicOrPartition,
            // The request has already waited as long as it may for the log to open. Every client retries this error.
            PartitionError::Opening => ErrorCode::NotLeaderOrFollower,
            PartitionError::Offline(_) => ErrorCode::KafkaStorageError,
            PartitionError::Open(error) => error.to_code(),
            PartitionError::Append(error) => error.to_code(),
            PartitionError::Read(error) => error.to_code(),
            PartitionError::Change(error) => error.to_code(),
            PartitionError::Disk(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl ToCode for OpenError {
    fn to_code(&self) -> ErrorCode {
        match self {
            OpenError::OtherTopic { .. } => ErrorCode::InconsistentTopicId,
            OpenError::Disk(_) | OpenError::Damaged { .. } => ErrorCode::KafkaStorageError,
        }
    }
}

impl ToCode for AppendError {
    fn to_code(&self) -> ErrorCode {
        self.code()
    }
}

impl ToCode for ReadError {
    fn to_code(&self) -> ErrorCode {
        match self {
            ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::Damaged(_) | ReadError::Disk(_) => ErrorCode::KafkaStorageError,
            ReadError::Memory(_) => ErrorCode::RequestTimedOut,
        }
    }
}

impl ToCode for ChangeError {
    fn to_code(&self) -> ErrorCode {
        match self {
            ChangeError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ChangeError::Read(error) => error.to_code(),
            ChangeError::Offline(_) | ChangeError::Damaged(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// First version of Produce whose batches may be compressed with Zstandard (KIP-110).
pub(crate) const ZSTD_FROM: i16 = 7;

/// Why the records that a client sent for one partition are rejected.
#[derive(Debug, Error)]
pub(crate) enum RecordsError {
    /// The request has no record batch for the partition.
    #[error("a produce request must hold a record batch for each partition that it names")]
    NoBatch,
    /// More than one batch was sent.
    #[error("a produce request may hold one record batch a partition, not {count}")]
    SeveralBatches {
        /// The number of batches.
        count: usize,
    },
    /// The batch uses zstd, which this Produce version does not allow.
    #[error("produce requests before version {ZSTD_FROM} may not use zstd")]
    ZstdTooEarly,
    /// The batch is malformed.
    #[error("{0}")]
    Batch(#[from] BatchError),
}

impl ToCode for RecordsError {
    fn to_code(&self) -> ErrorCode {
        match self {
            RecordsError::NoBatch | RecordsError::SeveralBatches { .. } => ErrorCode::InvalidRecord,
            RecordsError::ZstdTooEarly => ErrorCode::UnsupportedCompressionType,
            RecordsError::Batch(error) => error.to_code(),
        }
    }
}

impl ToCode for BatchError {
    fn to_code(&self) -> ErrorCode {
        self.code()
    }
}
