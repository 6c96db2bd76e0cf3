//! Error types, one enum per operation.

use crate::disk::DiskError;
use crate::log::Damage;
use headwater_settings::Shortage;
use headwater_types::{
    EndOffset, ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId,
};
use std::path::PathBuf;
use std::sync::Arc;

/// Why a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A file operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The directory belongs to a topic with the same name but a different id.
    #[error("{} belongs to topic id {found}, not to {expected}", folder.display())]
    OtherTopic {
        /// The partition directory.
        folder: PathBuf,
        /// The topic id in the directory's `partition.metadata` file.
        found: TopicId,
        /// The topic id that the caller expected.
        expected: TopicId,
    },
    /// A file is corrupt below the point up to which it was known to be synced.
    #[error("{} is damaged: {problem}", file.display())]
    Damaged {
        /// The file.
        file: PathBuf,
        /// A description of the problem.
        problem: String,
    },
}

/// The problem with one record of a rejected batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordProblem {
    /// The record's index in its batch, counted from 0.
    pub index: i32,
    /// The error message, with Kafka's wording.
    pub message: String,
}

/// Why an append failed. None of its batches were added to the log.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// A batch is larger than `max.message.bytes`.
    #[error("the batch of {bytes} bytes exceeds the topic's limit of {limit_bytes}")]
    BatchTooLarge {
        /// The batch's size.
        bytes: usize,
        /// The topic's `max.message.bytes`.
        limit_bytes: usize,
    },
    /// A batch is too large once decompressed. The producer can split it.
    #[error("the batch decompresses to more than {limit_bytes} bytes{}", because_of(*memory_limit_bytes))]
    RecordsTooLarge {
        /// The largest size that this batch could have.
        limit_bytes: usize,
        /// The process's memory limit, if it has lowered that size.
        memory_limit_bytes: Option<usize>,
    },
    /// The memory to decompress a batch is short. The append can be retried.
    #[error(transparent)]
    Memory(#[from] Shortage),
    /// The batches together exceed the segment size.
    #[error("the set of {bytes} bytes exceeds the segment size of {limit_bytes}")]
    SetTooLarge {
        /// The total size of the batches.
        bytes: usize,
        /// The segment size, in bytes.
        limit_bytes: usize,
    },
    /// Timestamps out of the allowed window, or of a type only the broker may set.
    #[error("{message}")]
    InvalidTimestamp {
        /// The error message, with Kafka's wording.
        message: String,
        /// The records with invalid timestamps, if known.
        records: Vec<RecordProblem>,
    },
    /// The batch breaks a rule for what producers may write.
    #[error("{message}")]
    InvalidRecord {
        /// The error message, with Kafka's wording.
        message: String,
        /// The offending records, if they are known.
        records: Vec<RecordProblem>,
    },
    /// The batch's CRC is valid, but its records cannot be decoded.
    #[error("the batch cannot be read: {problem}")]
    Corrupt {
        /// A description of the problem.
        problem: String,
    },
    /// The batch is neither the producer's next one nor one of its last five.
    #[error(
        "out of order sequence number for producer {producer}: {first_sequence} came, the last was \
         {last_sequence}"
    )]
    OutOfOrderSequence {
        /// The producer id.
        producer: ProducerId,
        /// The batch's first sequence number.
        first_sequence: i32,
        /// The producer's last sequence number in the log.
        last_sequence: i32,
    },
    /// The producer was fenced by a newer incarnation.
    #[error("producer {producer} wrote with epoch {epoch}, the latest is {latest}")]
    InvalidProducerEpoch {
        /// The producer id.
        producer: ProducerId,
        /// The batch's producer epoch.
        epoch: ProducerEpoch,
        /// The producer's latest known epoch.
        latest: ProducerEpoch,
    },
    /// A transactional batch outside a transaction, or a non-transactional batch inside one.
    #[error("{message}")]
    InvalidTxnState {
        /// The error message, with Kafka's wording.
        message: String,
    },
    /// A transaction marker from a coordinator that was replaced.
    #[error("transaction marker with coordinator epoch {epoch}, the latest is {latest}")]
    CoordinatorFenced {
        /// The marker's coordinator epoch.
        epoch: i32,
        /// The latest known coordinator epoch.
        latest: i32,
    },
    /// The batch's codec is not supported here.
    #[error("unsupported compression: {problem}")]
    UnsupportedCompression {
        /// The reason.
        problem: String,
    },
    /// A replicated batch does not continue the log.
    #[error("a batch at offset {found} came where {expected} was expected")]
    OffsetGap {
        /// The log end offset, where the batch should have started.
        expected: EndOffset,
        /// The batch's base offset.
        found: Offset,
    },
    /// The file system is full. The log is unchanged, so the append can be retried later.
    #[error("no space left: {0}")]
    Full(#[source] DiskError),
    /// A write or a sync failed, now or earlier. The log rejects appends until it is reopened.
    #[error("the log is offline: {0}")]
    Offline(#[source] DiskError),
    /// The log is quarantined, and rejects appends until it is repaired.
    #[error("the log is quarantined: {0}")]
    Damaged(Arc<Damage>),
}

fn because_of(memory_limit_bytes: Option<usize>) -> String {
    match memory_limit_bytes {
        Some(bytes) => format!(
            ", which is all that the broker's memory limit of {} MiB allows; lower batch.size, or raise that limit",
            bytes >> 20
        ),
        None => String::new(),
    }
}

impl AppendError {
    /// The Kafka error code for this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::BatchTooLarge { .. } | Self::RecordsTooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::Memory(_) => ErrorCode::RequestTimedOut,
            Self::SetTooLarge { .. } => ErrorCode::RecordListTooLarge,
            Self::InvalidTimestamp { .. } => ErrorCode::InvalidTimestamp,
            Self::InvalidRecord { .. } => ErrorCode::InvalidRecord,
            // Not retriable, as in Kafka, because the same bytes would fail again.
            Self::Corrupt { .. } => ErrorCode::UnknownServerError,
            Self::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Self::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            Self::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
            Self::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
            Self::UnsupportedCompression { .. } => ErrorCode::UnsupportedCompressionType,
            Self::OffsetGap { .. } => ErrorCode::UnknownServerError,
            Self::Full(_) | Self::Offline(_) | Self::Damaged(_) => ErrorCode::KafkaStorageError,
        }
    }

    /// The individual rejected records, for Produce's `RecordErrors`.
    pub fn record_problems(&self) -> &[RecordProblem] {
        match self {
            Self::InvalidTimestamp { records, .. } | Self::InvalidRecord { records, .. } => records,
            _ => &[],
        }
    }
}

/// Why a follower could not append some or all of the leader's batches.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// A batch has an older leader epoch than the preceding one. The follower must find where its log diverges from the
    /// leader's, and truncate.
    #[error("a batch of leader epoch {epoch} came behind epoch {latest}")]
    OlderEpoch {
        /// The batch's leader epoch.
        epoch: LeaderEpoch,
        /// The leader epoch of the preceding batch.
        latest: LeaderEpoch,
    },
    /// An append error that is not specific to followers.
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl From<FollowError> for AppendError {
    fn from(error: FollowError) -> Self {
        match error {
            FollowError::Append(error) => error,
            FollowError::OlderEpoch { .. } => Self::Corrupt { problem: error.to_string() },
        }
    }
}

/// Why a new leader epoch could not be recorded.
#[derive(Debug, thiserror::Error)]
pub enum LeadError {
    /// The epoch is stale: the log has records of a later epoch, or this replica has already led in a later epoch.
    #[error("leader epoch {epoch} is over, the log's latest is {latest}")]
    OlderEpoch {
        /// The epoch that the caller tried to begin.
        epoch: LeaderEpoch,
        /// The log's latest epoch.
        latest: LeaderEpoch,
    },
    /// A file operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is before the log start or after the log end.
    #[error("offset {offset} is not within {start}..={end}")]
    OutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The log's first offset.
        start: Offset,
        /// The log's end.
        end: EndOffset,
    },
    /// The read needs a part of the log that is damaged. See [`Log::damage`](crate::Log::damage).
    #[error("{0}")]
    Damaged(Arc<Damage>),
    /// A file operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A search by timestamp lacks the memory to decompress a batch. It can be retried.
    #[error(transparent)]
    Memory(#[from] Shortage),
}

/// The log was not changed as asked.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The requested offset is above the high watermark, which is the limit for deleting records.
    #[error("offset {offset} lies beyond {limit}")]
    OutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The high watermark.
        limit: EndOffset,
    },
    /// A read that the change needs has failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A file operation failed. The log rejects writes until it is reopened.
    #[error("the log is offline: {0}")]
    Offline(#[source] DiskError),
    /// The log is quarantined, and rejects changes until it is repaired.
    #[error("the log is quarantined: {0}")]
    Damaged(Arc<Damage>),
}

/// An epoch's end: the answer to OffsetForLeaderEpoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest epoch that is not above the one asked for.
    pub epoch: LeaderEpoch,
    /// The start offset of the next leader epoch, or the log end offset if there is no later epoch.
    pub end: EndOffset,
}
