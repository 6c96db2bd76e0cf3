//! The topic settings that a log needs, as plain values.

use crate::batch::{Codec, DECOMPRESSED_BYTES_MAX};
use crate::batch_memory::BatchMemory;

/// Which timestamp the records of a topic carry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// The timestamp that the producer set.
    #[default]
    CreateTime,
    /// The broker's clock at append.
    LogAppendTime,
}

/// How much of a batch is validated before it is appended (`record.validation`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordValidation {
    /// Validates only the batch header and the CRC.
    Header,
    /// Validates every record, as Apache Kafka does.
    #[default]
    Full,
}

/// The codec for stored batches (`compression.type`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompressionChoice {
    /// Keep the producer's codec.
    #[default]
    Producer,
    /// No compression.
    Uncompressed,
    /// gzip at a level (-1: the codec's default).
    Gzip(i32),
    /// snappy.
    Snappy,
    /// LZ4, with the given compression level.
    Lz4(i32),
    /// zstd, with the given compression level.
    Zstd(i32),
}

/// The configuration of one log. For an optional limit, `None` means unlimited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: the log rolls a new segment if an append would exceed this size.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment is closed when its first record arrived longer ago than this.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: the maximum jitter that is subtracted from `segment_ms`. It differs for each segment.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: an index file's size limit.
    pub segment_index_bytes: u32,
    /// `index.interval.bytes`: log bytes between two index entries.
    pub index_interval_bytes: u32,
    /// `retention.ms`.
    pub retention_ms: Option<u64>,
    /// Whether `retention_ms` counts from the records' timestamps, as in Apache Kafka, and `segment_ms` limits their span
    /// too. Otherwise retention counts from the later of timestamp and arrival.
    pub retention_by_timestamp: bool,
    /// `retention.bytes`.
    pub retention_bytes: Option<u64>,
    /// `flush.messages`: a sync is due after this many records.
    pub flush_messages: u64,
    /// `flush.ms`: a sync is due when the oldest unsynced record is this old.
    pub flush_ms: u64,
    /// `max.message.bytes`: the maximum size of a record batch.
    pub max_message_bytes: u32,
    /// `max.decompressed.message.bytes`: the maximum size of a record in a compressed batch.
    pub max_decompressed_message_bytes: u32,
    /// The source of memory for decompression. The default has no limit.
    pub batch_memory: BatchMemory,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `compression.type` with the codec's level.
    pub compression: CompressionChoice,
    /// `preallocate`.
    pub preallocate: bool,
    /// `cleanup.policy` contains `delete`.
    pub cleanup_delete: bool,
    /// `cleanup.policy` contains `compact`: records need a key.
    pub cleanup_compact: bool,
    /// `delete.retention.ms`: how long a tombstone is kept.
    pub delete_retention_ms: u64,
    /// `min.compaction.lag.ms`: the minimum age of a record before it can be compacted.
    pub min_compaction_lag_ms: u64,
    /// `max.compaction.lag.ms`: the longest time that a record stays uncompacted.
    pub max_compaction_lag_ms: u64,
    /// `file.delete.delay.ms`: how long a removed segment stays as `.deleted`.
    pub file_delete_delay_ms: u64,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: u64,
    /// `record.validation`: how much of a batch is validated before it is appended.
    pub record_validation: RecordValidation,
    /// Whether the log directory's journal makes small appends durable. It is for logs that are synced after every
    /// append (`durability=fsync`). A log that is synced only occasionally needs no journal.
    pub journaled: bool,
}

impl LogConfig {
    /// The limit of each record in a batch of this codec, or `None` if no record can exceed it.
    #[inline]
    pub(crate) fn record_bytes_max(&self, codec: Codec) -> Option<usize> {
        let bytes = self.max_decompressed_message_bytes as usize;
        if bytes < DECOMPRESSED_BYTES_MAX && codec != Codec::None { Some(bytes) } else { None }
    }

    /// The longest time that a segment stays active. The maximum compaction lag caps it, because only closed segments
    /// are compacted.
    pub(crate) fn segment_ms_max(&self) -> i64 {
        let lag_ms = i64::try_from(self.max_compaction_lag_ms).unwrap_or(i64::MAX);
        if self.cleanup_compact && lag_ms > 0 {
            self.segment_ms.min(lag_ms)
        } else {
            self.segment_ms
        }
    }
}

impl Default for LogConfig {
    /// Apache Kafka's defaults.
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            retention_ms: Some(7 * 24 * 3_600_000),
            retention_by_timestamp: true,
            retention_bytes: None,
            flush_messages: u64::MAX,
            flush_ms: u64::MAX,
            max_message_bytes: 1_048_588,
            max_decompressed_message_bytes: 2_147_483_639,
            batch_memory: BatchMemory::default(),
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compression: CompressionChoice::Producer,
            preallocate: false,
            cleanup_delete: true,
            cleanup_compact: false,
            delete_retention_ms: 86_400_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX as u64,
            file_delete_delay_ms: 60_000,
            producer_id_expiration_ms: 86_400_000,
            record_validation: RecordValidation::Full,
            journaled: true,
        }
    }
}
