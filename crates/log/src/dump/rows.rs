//! The rows of a log dump, formatted as Apache Kafka's `kafka-dump-log` prints them.

use bytes::Bytes;
use std::fmt;

/// One row in the dump of a `.log` file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogRow {
    /// A batch.
    Batch(BatchRow),
    /// Bytes that are not a batch. This is always the last row.
    Broken(BrokenRow),
}

/// A batch of records, or a message of an old format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchRow {
    /// Where it starts in the file, in bytes.
    pub position: u64,
    /// The total size in bytes.
    pub size: usize,
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// Number of records.
    pub count: i32,
    /// Sequence of the first record, or -1.
    pub base_sequence: i32,
    /// Sequence of the last record, or -1.
    pub last_sequence: i32,
    /// Producer id, or -1.
    pub producer_id: i64,
    /// Producer epoch, or -1.
    pub producer_epoch: i16,
    /// Epoch of the leader that appended it, or -1.
    pub partition_leader_epoch: i32,
    /// Whether the batch belongs to a transaction.
    pub is_transactional: bool,
    /// Whether it holds a control record.
    pub is_control: bool,
    /// The batch's delete horizon: the time after which compaction may drop its tombstones.
    pub delete_horizon_ms: Option<i64>,
    /// Whether the batch's timestamp type is `LogAppendTime`.
    pub is_log_append_time: bool,
    /// The largest record timestamp in the batch.
    pub max_timestamp: i64,
    /// The record format version.
    pub magic: u8,
    /// The name of the compression codec.
    pub codec: &'static str,
    /// Checksum as stored.
    pub crc: u32,
    /// Whether the stored checksum matches the batch's contents.
    pub is_valid: bool,
    /// The whole batch.
    pub bytes: Bytes,
}

/// Invalid bytes where a batch was expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenRow {
    /// The byte position in the file.
    pub position: u64,
    /// The number of bytes from `position` to the end of the file.
    pub bytes_left: u64,
    /// A description of the problem.
    pub problem: String,
}

/// A record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordRow {
    /// The record's offset.
    pub offset: i64,
    /// The record's timestamp in ms.
    pub timestamp: i64,
    /// Whether the timestamp is the broker's log-append time.
    pub is_log_append_time: bool,
    /// The record's producer sequence number, or -1.
    pub sequence: i32,
    /// The record's key, or `None` if it is null.
    pub key: Option<Bytes>,
    /// The record's value.
    pub value: Option<Bytes>,
    /// The record's headers.
    pub headers: Vec<HeaderRow>,
    /// The decoded content of a control record. `None` for a data record.
    pub control: Option<ControlRow>,
}

/// A record's header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderRow {
    /// The header's key.
    pub key: Bytes,
    /// Value.
    pub value: Option<Bytes>,
}

/// The content of a control record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlRow {
    /// A transaction's commit or abort marker.
    EndTransaction {
        /// True for a commit marker, false for an abort marker.
        committed: bool,
        /// Epoch of the coordinator.
        coordinator_epoch: i32,
    },
    /// Any other control record, with its type code.
    Other(i16),
}

/// An entry of an `.index` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetIndexRow {
    /// The last offset of the append that starts at `position`.
    pub offset: i64,
    /// Position in the log file.
    pub position: u32,
}

/// An entry of a `.timeindex` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeIndexRow {
    /// The largest timestamp in the segment up to `offset`.
    pub timestamp: i64,
    /// The last offset of the batch that contains this timestamp.
    pub offset: i64,
}

/// An entry of a `.txnindex` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnIndexRow {
    /// The producer of the aborted transaction.
    pub producer_id: i64,
    /// The offset of the transaction's first record.
    pub first_offset: i64,
    /// The offset of the transaction's abort marker.
    pub last_offset: i64,
    /// The last stable offset at the time of the abort.
    pub last_stable_offset: i64,
}

/// An entry of a `.snapshot` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerRow {
    /// The producer id.
    pub producer_id: i64,
    /// Its latest epoch.
    pub producer_epoch: i16,
    /// The coordinator epoch of the producer's last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction, if it has one.
    pub current_txn_first_offset: Option<i64>,
    /// Sequence of the first record of its last batch, or -1.
    pub first_sequence: i32,
    /// The sequence number of the last record in the producer's last batch, or -1.
    pub last_sequence: i32,
    /// The offset of the last record in the producer's last batch, or -1.
    pub last_offset: i64,
    /// The difference between the batch's last and first offsets.
    pub offset_delta: i32,
    /// The timestamp of the producer's last batch or transaction marker.
    pub timestamp: i64,
}

/// A line of `leader-epoch-checkpoint`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochRow {
    /// The leader epoch.
    pub epoch: i32,
    /// The epoch's start offset.
    pub start_offset: i64,
}

/// `OptionalLong` as Java prints it.
struct OptionalLong(Option<i64>);

impl fmt::Display for OptionalLong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(value) => write!(f, "OptionalLong[{value}]"),
            None => f.write_str("OptionalLong.empty"),
        }
    }
}

fn time_name(is_log_append_time: bool) -> &'static str {
    if is_log_append_time { "LogAppendTime" } else { "CreateTime" }
}

impl fmt::Display for BatchRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.magic >= 2 {
            write!(
                f,
                "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} \
                 producerId: {} producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} \
                 isControl: {} deleteHorizonMs: {}",
                self.base_offset,
                self.last_offset,
                self.count,
                self.base_sequence,
                self.last_sequence,
                self.producer_id,
                self.producer_epoch,
                self.partition_leader_epoch,
                self.is_transactional,
                self.is_control,
                OptionalLong(self.delete_horizon_ms),
            )?;
        } else {
            write!(f, "offset: {}", self.last_offset)?;
        }
        write!(
            f,
            " position: {} {}: {} size: {} magic: {} compresscodec: {} crc: {} isvalid: {}",
            self.position,
            time_name(self.is_log_append_time),
            self.max_timestamp,
            self.size,
            self.magic,
            self.codec,
            self.crc,
            self.is_valid,
        )
    }
}

impl fmt::Display for BrokenRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { position, bytes_left, problem } = self;
        write!(f, "Found {bytes_left} invalid bytes at position {position}: {problem}")
    }
}

impl fmt::Display for RecordRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64);
        write!(
            f,
            "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {} headerKeys: [{}]",
            self.offset,
            time_name(self.is_log_append_time),
            self.timestamp,
            size(&self.key),
            size(&self.value),
            self.sequence,
            self.headers
                .iter()
                .map(|header| String::from_utf8_lossy(&header.key))
                .collect::<Vec<_>>()
                .join(","),
        )?;
        match &self.control {
            Some(ControlRow::EndTransaction { committed, coordinator_epoch }) => write!(
                f,
                " endTxnMarker: {} coordinatorEpoch: {coordinator_epoch}",
                if *committed { "COMMIT" } else { "ABORT" }
            ),
            Some(ControlRow::Other(kind)) => write!(f, " controlType: {kind}"),
            None => {
                if let Some(key) = &self.key {
                    write!(f, " key: {}", String::from_utf8_lossy(key))?;
                }
                match &self.value {
                    Some(value) => write!(f, " payload: {}", String::from_utf8_lossy(value)),
                    None => Ok(()),
                }
            }
        }
    }
}

impl fmt::Display for OffsetIndexRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset: {} position: {}", self.offset, self.position)
    }
}

impl fmt::Display for TimeIndexRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "timestamp: {} offset: {}", self.timestamp, self.offset)
    }
}

impl fmt::Display for TxnIndexRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "version: 0 producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
            self.producer_id, self.first_offset, self.last_offset, self.last_stable_offset
        )
    }
}

impl fmt::Display for ProducerRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} \
             lastTimestamp: {}",
            self.producer_id,
            self.producer_epoch,
            self.coordinator_epoch,
            OptionalLong(self.current_txn_first_offset),
            self.timestamp,
        )?;
        if self.last_offset < 0 {
            return Ok(());
        }
        write!(
            f,
            " firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
            self.first_sequence,
            self.last_sequence,
            self.last_offset,
            self.offset_delta,
            self.timestamp
        )
    }
}

impl fmt::Display for EpochRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch: {} startOffset: {}", self.epoch, self.start_offset)
    }
}
