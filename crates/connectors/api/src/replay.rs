//! The dead letters that the worker gives back to a sink.

use crate::{Record, SinkPosition, TopicPartition};
use std::collections::BTreeMap;

/// One call of [`SinkTask::replay`](crate::SinkTask::replay).
#[derive(Debug, Default)]
pub struct Replay {
    /// The same record may come several times.
    pub letters: Vec<DeadLetter>,
    /// The worker has skipped all records from the offset up to the position, so the sink may store that position.
    pub skipped: BTreeMap<TopicPartition, (i64, SinkPosition)>,
}

/// A record that was once rejected.
#[derive(Clone, Debug)]
pub struct DeadLetter {
    /// The partition of the original record.
    pub partition: TopicPartition,
    /// The offset of the original record.
    pub offset: i64,
    /// Milliseconds since 1970. It tells the record from one of an earlier log with the same offset.
    pub timestamp: Option<i64>,
    /// The topic still has this record.
    pub is_verified: bool,
    /// The converted record, or the reason why there is none.
    pub record: Result<Record, String>,
}

/// The outcome for one dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replayed {
    /// This call has made the record durable.
    Written,
    /// The sink already had it.
    Present,
    /// The sink still lacks it, for this reason.
    Failed(String),
}
