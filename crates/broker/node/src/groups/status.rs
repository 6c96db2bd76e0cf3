//! The status of the groups that this broker coordinates, as the metrics report it.

use headwater_protocol::wire::Str;
use std::collections::BTreeMap;

/// One group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// Its id.
    pub group: Str,
    /// The group's type, as Kafka names it.
    pub kind: &'static str,
    /// The group's state, as Kafka names it.
    pub state: &'static str,
    /// The number of members in the group.
    pub members: usize,
    /// The group's committed offsets. `None` for a share group, or if there are too many to report.
    pub offsets: Option<Vec<OffsetStatus>>,
}

/// A group's committed offset and lag in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetStatus {
    /// The topic's name.
    pub topic: Str,
    /// The partition index.
    pub partition: i32,
    /// The next offset that the group will read.
    pub committed: i64,
    /// The consumer lag, in records. `None` if the committed offset is beyond the log end, or if the log end is
    /// unknown.
    pub lag: Option<i64>,
}

/// All groups of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatuses {
    /// The status of each group, ordered by coordinator partition and group id. The list is truncated if there are too
    /// many groups.
    pub groups: Vec<GroupStatus>,
    /// The number of groups, by type and state.
    pub counts: BTreeMap<(&'static str, &'static str), usize>,
    /// The total number of committed offsets in all groups.
    pub offsets_count: usize,
}
