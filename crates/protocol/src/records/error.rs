//! Errors of batch validation.

use super::received::LEGACY_BYTES_MIN;
use super::{Codec, CompressionError, MAGIC};
use crate::wire::DecodeError;
use headwater_types::ErrorCode;
use thiserror::Error;

/// Why a batch is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BatchError {
    /// Fewer bytes than the smallest batch has.
    #[error("{bytes} bytes are too few for a batch")]
    TooShort {
        /// The number of bytes present.
        bytes: usize,
    },
    /// The batch's length field is impossible or does not match its bytes.
    #[error("a batch of {claimed_bytes} bytes where {present_bytes} are there")]
    Length {
        /// The declared size, including the base offset and the length field. It may be negative.
        claimed_bytes: i64,
        /// The number of bytes present.
        present_bytes: usize,
    },
    /// The batch is larger than allowed.
    #[error("a batch of {bytes} bytes where {limit_bytes} are allowed")]
    TooLarge {
        /// The total size of the batch.
        bytes: usize,
        /// The limit.
        limit_bytes: usize,
    },
    /// The batch has an unexpected format version.
    #[error("magic {found} where {expected} is expected")]
    Magic {
        /// Magic byte of the batch.
        found: i8,
        /// The expected magic byte.
        expected: i8,
    },
    /// The checksum differs: bytes were damaged.
    #[error("CRC {computed:#010x} where the batch says {stored:#010x}")]
    Crc {
        /// The CRC in the header.
        stored: u32,
        /// The CRC computed from the bytes.
        computed: u32,
    },
    /// Offsets and count of the header contradict each other.
    #[error("{records_count} records up to offset delta {last_offset_delta}")]
    Count {
        /// Records claimed.
        records_count: i32,
        /// Offset of the last record, counted from the first.
        last_offset_delta: i32,
    },
    /// An offset that no record can have.
    #[error("a batch at offset {0}")]
    Offset(i64),
    /// The attributes name a codec that does not exist.
    #[error("no codec has the number {0}")]
    Codec(u8),
    /// A producer's batch with a producer id but no sequence, or with half of a producer's state.
    #[error("producer {producer_id} epoch {producer_epoch} sequence {base_sequence}")]
    Producer {
        /// The producer id in the header.
        producer_id: i64,
        /// The producer epoch in the header.
        producer_epoch: i16,
        /// The base sequence in the header.
        base_sequence: i32,
    },
    /// A batch from a client that holds control records.
    #[error("control records from a client")]
    Control,
    /// A batch from a client that claims log-append time.
    #[error("log-append time set by a client")]
    LogAppendTime,
    /// The records cannot be decompressed.
    #[error("decompressing {codec} failed")]
    Compression {
        /// The codec.
        codec: Codec,
        /// The cause.
        source: CompressionError,
    },
    /// A record is damaged.
    #[error("record {index}")]
    Record {
        /// Which one, counted from 0.
        index: usize,
        /// The cause.
        source: DecodeError,
    },
    /// A compressed record is larger than allowed. The message is Kafka's.
    #[error(
        "Invalid record size: {bytes} exceeds the configured maximum record size of {limit_bytes}."
    )]
    RecordTooLarge {
        /// The record's size after decompression, without its length field.
        bytes: usize,
        /// The limit.
        limit_bytes: usize,
    },
    /// The number of records differs from the header's count.
    #[error("{found} records where the header says {claimed}")]
    RecordsCount {
        /// Records found.
        found: usize,
        /// Records claimed.
        claimed: i32,
    },
    /// A record's offset is not the one after its predecessor's.
    #[error("record {index} has offset delta {found}")]
    RecordOffset {
        /// Which one, counted from 0.
        index: usize,
        /// Its offset delta.
        found: i32,
    },
}

impl BatchError {
    /// Kafka's code for a producer that sent such a batch. Clients send a batch again after
    /// [`ErrorCode::CorruptMessage`], because its bytes may have been damaged on the way.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Crc { .. } => ErrorCode::CorruptMessage,
            Self::Magic { found, .. } if !(0..=MAGIC).contains(found) => ErrorCode::CorruptMessage,
            // Kafka treats a truncated batch as no batch at all.
            Self::Length { claimed_bytes, present_bytes }
                if *claimed_bytes >= LEGACY_BYTES_MIN as i64
                    && *claimed_bytes > *present_bytes as i64 =>
            {
                ErrorCode::InvalidRecord
            }
            Self::Length { .. } => ErrorCode::CorruptMessage,
            Self::TooLarge { .. }
            | Self::Compression { source: CompressionError::TooLarge { .. }, .. } => {
                ErrorCode::MessageTooLarge
            }
            Self::LogAppendTime => ErrorCode::InvalidTimestamp,
            // Kafka returns the same error when a codec fails.
            Self::Codec(_) | Self::Compression { .. } => ErrorCode::UnknownServerError,
            Self::TooShort { .. }
            | Self::Magic { .. }
            | Self::Count { .. }
            | Self::Offset(_)
            | Self::Producer { .. }
            | Self::Control
            | Self::Record { .. }
            | Self::RecordTooLarge { .. }
            | Self::RecordsCount { .. }
            | Self::RecordOffset { .. } => ErrorCode::InvalidRecord,
        }
    }

    pub(super) fn compression(codec: Codec, source: CompressionError) -> Self {
        Self::Compression { codec, source }
    }
}
