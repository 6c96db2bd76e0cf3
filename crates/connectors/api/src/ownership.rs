//! The facts from which the Iceberg sink decides which cluster owns a topic's table. The worker supplies them.

use crate::{Error, SinkPosition};
use async_trait::async_trait;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;

/// With this setting the sink refuses each write and each removal in the table's storage.
pub const READ_ONLY: &str = "iceberg.catalog.headwater.read-only";

/// A task has this fact while its cluster may not write the table. The value is the reason.
pub const REFUSED: &str = "refused";

/// A cluster as one worker sees it. A backup has the same id, so the other fields tell them apart.
#[derive(Clone, Debug, Default)]
pub struct Presence {
    /// The cluster's own id.
    pub cluster_id: String,
    /// The addresses of the brokers that run, by id.
    pub brokers: BTreeMap<i32, String>,
    /// Names that survive a change of all addresses, and that a copy of the files does not have.
    pub anchors: BTreeSet<String>,
    /// The member ids of the leaders that the worker has had, the newest last. Only its own group knows them.
    pub leaders: Vec<String>,
    /// An owner is gone if it has shown no life for so long.
    pub silence: Duration,
}

/// An operator's command that implies a take-over, such as a cut-over or a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// A request counts only once.
    pub id: String,
    /// The cluster that the records come from. Without one, the request applies to any owner.
    pub from: Option<String>,
    /// The id that the topic had there, if the request knows it.
    pub topic_id: Option<String>,
    /// The ends of the partitions right after a restore from tiered storage.
    pub ends: BTreeMap<i32, i64>,
}

/// The options of an explicit take-over.
#[derive(Clone, Copy, Debug, Default)]
pub struct TakeOver {
    /// It also takes the table from an owner that shows life.
    pub is_forced: bool,
    /// It changes nothing.
    pub is_plan: bool,
    /// It precedes a change of the offsets by a person, so it must be short.
    pub is_for_offsets: bool,
}

/// The result of a take-over.
#[derive(Clone, Debug, Default)]
pub struct TakenOver {
    /// The cluster that had the table, in words. It is `None` if there was no table to take.
    pub owner: Option<String>,
    /// That cluster shows life, so nothing has changed.
    pub is_refused: bool,
    /// The offset at which each partition continues. It is empty if no offset changes.
    pub offsets: BTreeMap<i32, i64>,
}

/// The topic of a table, and its cluster.
#[async_trait]
pub trait TableSource: Debug + Send + Sync {
    /// It asks a broker.
    async fn presence(&self) -> Result<Presence, Error>;

    /// The requests for the topic's table. Unless they are needed, it leaves out those that it cannot read at once.
    async fn requests(&self, are_needed: bool) -> Result<Vec<Request>, Error>;

    /// The offsets that each partition has now. Call it before the methods below.
    async fn logs(&self) -> Result<BTreeMap<i32, Range<i64>>, Error>;

    /// The offset and the timestamp of each committed record in the range.
    async fn records(
        &self,
        partition: i32,
        offsets: Range<i64>,
    ) -> Result<Vec<(i64, Option<i64>)>, Error>;

    /// Compaction may have removed records of the last call of [`records`](Self::records) below this offset.
    async fn compacted_end(&self, _partition: i32) -> i64 {
        0
    }

    /// The offset that a task has committed for its consumer group.
    async fn committed(&self, _partition: i32) -> Result<Option<i64>, Error> {
        Ok(None)
    }

    /// Whether the position's checkpoint proves that it belongs to this log. One beyond the log's end does not.
    async fn has_position(&self, partition: i32, position: &SinkPosition) -> Result<bool, Error>;

    /// The start of the leader epoch of the record at `offset`, if the position's log cannot have had that epoch's records.
    async fn new_epoch_start(
        &self,
        _partition: i32,
        _offset: i64,
        _position: &SinkPosition,
    ) -> Result<Option<i64>, Error> {
        Ok(None)
    }

    /// Gives the positions with which the worker starts exactly at these offsets.
    async fn restart_at(
        &self,
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, SinkPosition>, Error>;
}
