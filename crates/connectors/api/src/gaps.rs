//! The facts from which the Iceberg sink learns which offsets a topic's table lacks.

use crate::SinkPosition;
use std::ops::Range;

/// The worker's news about one partition. Only the connector of a topic's table gets it.
#[derive(Clone, Debug)]
pub enum Notice {
    /// It comes before [`SinkTask::resume`](crate::SinkTask::resume).
    Starting {
        /// The offsets that the partition has.
        log: Range<i64>,
        /// The offsets that it has lost since the last commit. An empty range lies at the log's start.
        expired: Range<i64>,
        /// The topic's number of partitions.
        partitions: i32,
        /// The consumer group has read a record before the start.
        has_read: bool,
    },
    /// The sink gets no record for these offsets. It comes before any later record.
    Missed(Range<i64>, Loss),
    /// The sink has got all records before the position, and there is none from `first` on.
    Passed {
        /// The group's offset must stay here until the sink has stored the position.
        first: i64,
        /// The position to store.
        position: SinkPosition,
    },
    /// The topic was deleted, and the task had read it up to its last known end.
    Deleted,
}

/// The reason why a sink does not get a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The log no longer has it.
    Compaction,
    /// The converter has rejected it.
    DeadLetter,
}

/// The steps of one call of [`SinkTask::verify_table`](crate::SinkTask::verify_table).
#[derive(Clone, Copy, Debug, Default)]
pub struct Verify {
    /// It reads all files, and compares their rows with the topic.
    pub compares: bool,
    /// It takes the files that it cannot read out of the table.
    pub removes_damaged_files: bool,
    /// It accepts all gaps.
    pub accepts: bool,
}
