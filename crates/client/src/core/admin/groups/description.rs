//! The description of a group, for all of Kafka's group protocols.

use crate::core::admin::PartitionKey;
use std::fmt;

/// Which protocol a group follows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    /// JoinGroup and SyncGroup: the members compute the assignment.
    Classic,
    /// KIP-848: the coordinator computes the assignment.
    Consumer,
    /// KIP-932: members share partitions.
    Share,
    /// KIP-1071: Kafka Streams.
    Streams,
    /// A type that this client does not know. The name is empty for brokers before Kafka 3.8, which report no type.
    Other(String),
}

impl GroupType {
    /// Parses Kafka's name for a type, ignoring case.
    pub fn from_name(name: &str) -> Self {
        let known = [Self::Classic, Self::Consumer, Self::Share, Self::Streams];
        let same = |known: &Self| known.name().eq_ignore_ascii_case(name);
        known.into_iter().find(same).unwrap_or_else(|| Self::Other(name.to_owned()))
    }

    /// The group type's name in Kafka.
    pub fn name(&self) -> &str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
            Self::Other(name) => name,
        }
    }
}

impl fmt::Display for GroupType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The state of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupState {
    /// The group has no members, but may still have committed offsets.
    Empty,
    /// The coordinator waits for members to join (classic).
    PreparingRebalance,
    /// The coordinator waits for the leader's assignment (classic).
    CompletingRebalance,
    /// A new assignment is being computed.
    Assigning,
    /// Members are converging on their target assignments.
    Reconciling,
    /// Every member has its target assignment.
    Stable,
    /// The group no longer exists.
    Dead,
    /// A state that this client does not know, or the broker reported none.
    Other(String),
}

impl GroupState {
    /// Parses Kafka's name for a state, ignoring case.
    pub fn from_name(name: &str) -> Self {
        let known = [
            Self::Empty,
            Self::PreparingRebalance,
            Self::CompletingRebalance,
            Self::Assigning,
            Self::Reconciling,
            Self::Stable,
            Self::Dead,
        ];
        let same = |known: &Self| known.name().eq_ignore_ascii_case(name);
        known.into_iter().find(same).unwrap_or_else(|| Self::Other(name.to_owned()))
    }

    /// The group state's name in Kafka.
    pub fn name(&self) -> &str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
            Self::Other(name) => name,
        }
    }

    /// Whether the group has no members that could commit.
    pub fn is_inactive(&self) -> bool {
        matches!(self, Self::Empty | Self::Dead)
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// The group id.
    pub group: String,
    /// The group's type, which determines its rebalance protocol.
    pub kind: GroupType,
    /// The protocol type, e.g. `consumer` or `connect`. Empty for a group that only has offsets.
    pub protocol_type: String,
    /// The group's state.
    pub state: GroupState,
    /// The assignor, e.g. `range`. Empty until one is chosen.
    pub assignor: String,
    /// The group epoch, which increases when members or subscriptions change. `None` for classic groups.
    pub epoch: Option<i32>,
    /// The epoch of the target assignment. `None` for classic groups.
    pub assignment_epoch: Option<i32>,
    /// Its members.
    pub members: Vec<GroupMember>,
}

/// One member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// Its `group.instance.id`, if it is a static member (KIP-345).
    pub instance_id: Option<String>,
    /// Its `client.id`.
    pub client_id: String,
    /// The client's host, e.g. `/127.0.0.1`.
    pub host: String,
    /// Its rack, if it reported one.
    pub rack: Option<String>,
    /// The member epoch. `None` in classic groups.
    pub epoch: Option<i32>,
    /// The names of its subscribed topics.
    pub topics: Vec<String>,
    /// The regular expression of the member's subscription, if any.
    pub topic_regex: Option<String>,
    /// Its current assignment, sorted.
    pub assignment: Vec<PartitionKey>,
    /// Its target assignment, if the coordinator reports one.
    pub target: Option<Vec<PartitionKey>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_parsed_ignoring_case_and_unknown_names_are_kept() {
        assert_eq!(GroupType::from_name("Consumer"), GroupType::Consumer);
        assert_eq!(GroupType::from_name("tides").name(), "tides");
        assert_eq!(GroupState::from_name("preparingrebalance"), GroupState::PreparingRebalance);
        assert_eq!(GroupState::from_name("NotReady").name(), "NotReady");
        assert!(GroupState::Empty.is_inactive());
        assert!(!GroupState::from_name("NotReady").is_inactive());
    }
}
