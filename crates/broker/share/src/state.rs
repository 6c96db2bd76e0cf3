//! The durable state of a share partition, and the operations on it.

use headwater_protocol::extension::share::Fence;
use headwater_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use std::fmt;
use std::sync::Arc;

/// The longest group id that fits into the key of a record.
pub(crate) const GROUP_ID_BYTES_MAX: usize = i16::MAX as usize;

/// Names a share partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShareKey {
    /// The group's id.
    pub group: Arc<str>,
    /// The partition. It is identified by topic id, so a recreated topic does not inherit the old topic's share state.
    pub partition: TopicPartition,
}

/// Formats the key as FindCoordinator expects it. The hash of this string selects the partition of
/// `__share_group_state`.
impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.partition.topic, self.partition.partition.0)
    }
}

/// The stored state of a record. A lock is not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeliveryState {
    /// The record is available for delivery.
    Available = 0,
    /// A member has acknowledged the record as successfully processed.
    Acknowledged = 2,
    /// The record is waiting to be written to the dead letter topic (KIP-1191).
    Archiving = 3,
    /// The record will not be delivered again, or the offset holds no record that the group can consume.
    Archived = 4,
}

impl DeliveryState {
    /// Kafka's code for the state.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// Converts Kafka's code to a state, or returns `None` for an unknown code. Acquired (1) maps to `Available`.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 | 1 => Some(Self::Available),
            2 => Some(Self::Acknowledged),
            3 => Some(Self::Archiving),
            4 => Some(Self::Archived),
            _ => None,
        }
    }
}

/// A range of offsets that share the same delivery state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// The delivery state of every record in the range.
    pub state: DeliveryState,
    /// How many times each record in the range has been delivered.
    pub delivery_count: i16,
}

impl StateBatch {
    /// Appends this batch to `batches`, or merges it into the last batch if possible.
    pub(crate) fn append_to(self, batches: &mut Vec<Self>) {
        match batches.last_mut() {
            Some(before)
                if before.last.0 + 1 == self.first.0
                    && (before.state, before.delivery_count)
                        == (self.state, self.delivery_count) =>
            {
                before.last = self.last;
            }
            _ => batches.push(self),
        }
    }
}

/// The state that the share coordinator keeps of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareState {
    /// The group's epoch when it initialised or reset the state.
    pub state_epoch: i32,
    /// The epoch of the last partition leader that read this state, or -1 if no leader has read it since it was
    /// initialised.
    pub leader_epoch: LeaderEpoch,
    /// The start offset. All records before it are acknowledged or archived. It is -1 until a leader has chosen it.
    pub start: Offset,
    /// The number of offsets from `start` on that are acknowledged or archived (KIP-1226).
    pub delivery_complete_count: i32,
    /// The delivery states of offset ranges, in order and without overlaps. Offsets in no batch are available.
    pub batches: Vec<StateBatch>,
}

impl ShareState {
    /// Whether DescribeShareGroupOffsets must hide the start offset. `end` is the partition's end offset.
    ///
    /// Kafka shows no offset while a group waits for a partition's first record, because it has not stored a start
    /// offset yet. Headwater does store one, so that a new leader skips no record, and hides it to match Kafka. A start
    /// offset that was just reset is shown.
    pub fn is_hidden(&self, end: i64) -> bool {
        self.start.0 == 0 && end == 0 && self.leader_epoch != LeaderEpoch::NONE
    }

    /// The number of records before `end` that are not acknowledged or archived; `None` while there is no start offset.
    pub fn lag(&self, end: i64) -> Option<i64> {
        let open = end.saturating_sub(self.start.0);
        (self.start.0 >= 0).then(|| open.saturating_sub(self.delivery_complete_count.into()).max(0))
    }
}

/// The state of a share partition, as its leader writes it. The share coordinator merges it into the stored state, so a
/// late or repeated write undoes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    /// The state epoch that the leader read.
    pub state_epoch: i32,
    /// The writer's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The new start offset, or -1 to leave it unchanged. All records before it are acknowledged or archived.
    pub start: Offset,
    /// The delivery states from `start` on.
    pub batches: Vec<StateBatch>,
}

/// A request to the share coordinator about one share partition.
///
/// The `fence` field is a fencing token that orders initialisations and deletions, so that a delayed request cannot
/// undo a newer one. Kafka's requests have no such token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateOp {
    /// InitializeShareGroupState. If `start` is -1, an existing state is not changed.
    Initialize {
        /// The group's epoch.
        state_epoch: i32,
        /// The new start offset.
        start: Offset,
        /// The request's fencing token. The coordinator stores the greatest one that it has seen.
        fence: Option<Fence>,
        /// Whether the group coordinator believes that this share partition has no state yet. If so, an older state
        /// that no leader has read is replaced, even if `start` is -1.
        is_first: bool,
    },
    /// ReadShareGroupState. It also fences partition leaders whose epoch is older than this one.
    Read(LeaderEpoch),
    /// WriteShareGroupState.
    Write(StateWrite),
    /// DeleteShareGroupState, which removes the share partition's stored state.
    Delete {
        /// The request's fencing token, which must be greater than the stored one.
        fence: Option<Fence>,
    },
    /// ReadShareGroupStateSummary. Its response omits the state batches.
    Summary,
}

/// The result of a [`StateOp`]. Only `Read` and `Summary` return a state, and `Summary` returns `None` if there is
/// none.
pub type StateResult = Result<Option<ShareState>, ErrorCode>;

#[cfg(test)]
mod tests {
    use super::*;

    fn state(start: i64) -> ShareState {
        ShareState {
            state_epoch: 1,
            leader_epoch: LeaderEpoch(0),
            start: Offset(start),
            delivery_complete_count: 3,
            batches: Vec::new(),
        }
    }

    #[test]
    fn the_lag_leaves_out_the_records_that_are_done() {
        assert_eq!(state(10).lag(20), Some(7));
        assert_eq!(state(10).lag(5), Some(0));
        assert_eq!(state(-1).lag(20), None);
    }

    #[test]
    fn only_a_group_that_waits_for_the_first_record_is_hidden() {
        assert!(state(0).is_hidden(0));
        assert!(!state(0).is_hidden(1) && !state(5).is_hidden(5));
        assert!(!ShareState { leader_epoch: LeaderEpoch::NONE, ..state(0) }.is_hidden(0));
    }
}
