//! The offsets that a topic's Iceberg table lacks, as the worker reports them.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The task's fact with a [`GapSummary`]. It is absent or null while the table has no gap that needs attention.
pub const GAPS: &str = "gaps";

/// A range of offsets that the table lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Gap {
    /// The value of `_kafka.generation` that its rows would have.
    pub generation: i64,
    /// The topic's partition.
    pub partition: i32,
    /// The first offset.
    pub start: i64,
    /// The offset after the last one. It is unknown if the topic was deleted.
    pub end: Option<i64>,
    /// `retention`, `compaction`, `dead_letter`, `offset_reset`, `topic_deleted`, `damaged_file` or `unknown`.
    pub reason: String,
    /// Several ranges were merged to save space, so the table has some of these offsets.
    pub is_merged: bool,
    /// Status and health no longer report it.
    pub is_accepted: bool,
}

/// The gaps that nobody has accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct GapSummary {
    /// The number of gaps.
    pub count: u64,
    /// The missing offsets by reason. A gap without an end counts as 0.
    pub offsets: BTreeMap<String, u64>,
    /// The first few gaps.
    pub first: Vec<Gap>,
}

/// The body of `POST /connectors/NAME/verify-table`.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct VerifyOptions {
    /// Take damaged files out of the table, and append the records of open gaps that the topic still has.
    pub fill: bool,
    /// Take damaged files out of the table, and accept the gaps that remain.
    pub accept: bool,
}

/// The outcome of a comparison of a table with its topic.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct VerifyReport {
    /// The data files that were read.
    pub files: u64,
    /// Their rows.
    pub rows: u64,
    /// The topic's records that were compared with the rows.
    pub records: u64,
    /// The rows that repeat a record, as after a reset of the offsets.
    pub duplicates: u64,
    /// The topic's offsets that the sink has yet to write.
    pub unread: u64,
    /// The records that have become rows.
    pub filled: u64,
    /// The files that were missing or damaged. With `fill` or `accept`, the table no longer has them.
    pub damaged: Vec<DamagedFile>,
    /// The gaps that the table has now, accepted ones too.
    pub gaps: Vec<Gap>,
    /// The records in open gaps that the topic still has.
    pub fillable: u64,
}

/// A data file that cannot be read.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct DamagedFile {
    /// Its URL.
    pub location: String,
    /// The rows that it should have.
    pub rows: u64,
    /// The error.
    pub reason: String,
}
