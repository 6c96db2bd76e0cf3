//! What a log file holds, piece by piece, as it is printed.

use crate::blob::Blob;
use serde::Serialize;

/// One piece of a file.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Entry {
    /// A record batch, or a message of the formats before it.
    Batch(Box<Batch>),
    /// A place in an index of offsets.
    OffsetPlace { offset: i64, position: u32 },
    /// A place in an index of timestamps.
    TimePlace { timestamp: i64, offset: i64 },
    /// An aborted transaction.
    Aborted { producer_id: i64, first_offset: i64, last_offset: i64, last_stable_offset: i64 },
    /// What a producer has written last.
    Producer(Producer),
    /// From which offset on a leader appended.
    Epoch { epoch: i32, start_offset: i64 },
    /// A line of text.
    Line { line: String },
}

/// A record batch.
#[derive(Debug, Serialize)]
pub struct Batch {
    /// Bytes before it in the file.
    pub position: u64,
    /// Bytes of the whole batch.
    pub size: u64,
    pub magic: u8,
    pub base_offset: i64,
    pub last_offset: i64,
    pub records_count: i32,
    pub leader_epoch: i32,
    pub codec: &'static str,
    /// `CreateTime` or `LogAppendTime`.
    pub timestamp_type: &'static str,
    pub max_timestamp: i64,
    /// When compaction may drop tombstones and markers, in ms since 1970.
    pub delete_horizon: Option<i64>,
    pub transactional: bool,
    pub control: bool,
    pub producer_id: Option<i64>,
    pub producer_epoch: Option<i16>,
    pub base_sequence: Option<i32>,
    pub crc: u32,
    /// What is wrong with it; `null` when it is sound.
    pub problem: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<Vec<Record>>,
}

/// A record.
#[derive(Debug, Serialize)]
pub struct Record {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<Blob>,
    pub value: Option<Blob>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<(Blob, Option<Blob>)>,
    /// What a control record is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control: Option<String>,
}

/// What an idempotent producer has written last.
#[derive(Debug, Serialize)]
pub struct Producer {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub last_sequence: i32,
    pub last_offset: i64,
    pub offset_delta: i32,
    pub timestamp: i64,
    pub coordinator_epoch: i32,
    pub current_transaction_first_offset: Option<i64>,
}
