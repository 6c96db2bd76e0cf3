//! Notifications from the broker to the coordinator, and events and effects in the other direction.

use crate::share::{Failures, StateChange};
use headwater_protocol::wire::Str;
use headwater_types::{TopicId, TopicPartition};
use std::fmt;

/// A notification for the coordinator, which needs no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notification {
    /// Topics were created, deleted or expanded. Groups recheck their subscribed topics.
    TopicsChanged,
    /// Topics were deleted, so their committed offsets must be deleted too.
    TopicsDeleted(Vec<(TopicId, Str)>),
    /// All share coordinator requests of a [`StateChange`] have completed. Holds the change's `number` and any
    /// failures.
    StatesChanged(u64, Failures),
    /// The log start offsets of some partitions, as their leaders have just reported them.
    LogStarts(Vec<(TopicPartition, i64)>),
    /// Memory is short, so these groups must be deleted if they are still abandoned.
    Evict(Vec<Str>),
}

/// An output of the coordinator for the broker: an event to log, or an action to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoordinatorEvent {
    /// An event for the broker to log, so that an operator can see why a group is not consuming.
    Group(Event),
    /// Asks the broker to change state at the share coordinator. The broker responds with
    /// [`Notification::StatesChanged`].
    ChangeStates(StateChange),
}

/// Something that happened in a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The members of a classic group must rejoin, and consumption pauses until then.
    RebalanceBegun {
        /// The group id.
        group: Str,
        /// The generation that ends.
        generation: i32,
        /// The reason for the rebalance.
        cause: Cause,
    },
    /// The members of a classic group have got their assignments.
    RebalanceDone {
        /// The group id.
        group: Str,
        /// The generation that has begun.
        generation: i32,
        /// How many members it has.
        members: usize,
    },
    /// A member was removed because it missed a deadline.
    MemberRemoved {
        /// The group id.
        group: Str,
        /// The member's id.
        member: Str,
        /// The deadline that the member missed.
        removal: Removal,
    },
    /// The offsets of an abandoned group were deleted, because memory is short.
    Evicted {
        /// The group id.
        group: Str,
        /// How long the group has had neither a member nor a commit, in ms.
        idle_ms: i64,
    },
}

/// Why members of a classic group must join again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A new member has joined.
    Joined,
    /// A member has rejoined with changed metadata, or the leader has requested a rebalance.
    Rejoined,
    /// A member has left.
    Left,
    /// A member was removed.
    Removed,
    /// The group was downgraded from the consumer protocol.
    Migrated,
}

/// Why a member was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// The member sent no heartbeat within its session timeout.
    Silent,
    /// The member did not rejoin, or did not revoke its partitions, within its rebalance timeout.
    Late,
    /// The member sent no SyncGroup within its rebalance timeout.
    Unsynced,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Joined => "a member has joined",
            Self::Rejoined => "a member has joined again",
            Self::Left => "a member has left",
            Self::Removed => "a member was removed",
            Self::Migrated => "the group has changed its protocol",
        })
    }
}

impl fmt::Display for Removal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Silent => "no heartbeat within the session timeout",
            Self::Late => "no part in the rebalance within the rebalance timeout",
            Self::Unsynced => "assignment not asked for within the rebalance timeout",
        })
    }
}
