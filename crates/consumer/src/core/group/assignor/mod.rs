//! The assignors that the leader of a classic group runs. They use Java's strategies and names, so that Java and Rust
//! members can share a group.
//!
//! Only the group leader computes the assignment, so results need not match Java's exactly, although those of range and
//! round robin do. All assignors are rack-aware (KIP-881) except range, which keeps consecutive partitions together.

mod racks;
mod range;
mod round_robin;
mod sticky;

pub(crate) use racks::Racks;

use crate::core::partition::TopicPartition;
use headwater_protocol::wire::Str;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A strategy of `partition.assignment.strategy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// `range`: consecutive partitions of each topic, so that one member gets the same partition numbers of different
    /// topics.
    Range,
    /// `roundrobin`: assigns the partitions of all topics to the members in rotation.
    RoundRobin,
    /// `sticky`: balances the partitions evenly, and moves as few of them as possible.
    Sticky,
    /// `cooperative-sticky`: like `sticky`, but members keep consuming the partitions that they retain during a
    /// rebalance (KIP-429).
    CooperativeSticky,
}

impl Assignor {
    /// Every strategy.
    pub const ALL: [Assignor; 4] =
        [Self::Range, Self::RoundRobin, Self::Sticky, Self::CooperativeSticky];

    /// Returns the assignor's protocol name, which members send in JoinGroup.
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::Sticky => "sticky",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Looks up an assignor by its protocol name or its Java class name.
    pub fn from_name(name: &str) -> Option<Self> {
        let class = name.strip_prefix("org.apache.kafka.clients.consumer.").unwrap_or(name);
        Self::ALL.into_iter().find(|assignor| {
            let java = match assignor {
                Self::Range => "RangeAssignor",
                Self::RoundRobin => "RoundRobinAssignor",
                Self::Sticky => "StickyAssignor",
                Self::CooperativeSticky => "CooperativeStickyAssignor",
            };
            class == java || class == assignor.name()
        })
    }

    /// Whether members keep their partitions during a rebalance.
    pub(crate) fn is_cooperative(self) -> bool {
        self == Self::CooperativeSticky
    }

    /// Assigns the topics' partitions to the members.
    pub(crate) fn assign(self, topics: &Topics, members: &Members, racks: &Racks) -> Assignments {
        let near = |assignments| racks::swap_for_locality(assignments, members, racks);
        match self {
            Self::Range => range::assign(topics, members),
            Self::RoundRobin => near(round_robin::assign(topics, members)),
            Self::Sticky => near(sticky::assign(topics, members)),
            Self::CooperativeSticky => {
                sticky::without_moves(near(sticky::assign(topics, members)), members)
            }
        }
    }
}

/// The partition count of each topic, by name.
pub(crate) type Topics = BTreeMap<Arc<str>, i32>;

/// Each member's subscription, by member id.
pub(crate) type Members = BTreeMap<Str, Subscription>;

/// The partitions assigned to each member.
pub(crate) type Assignments = BTreeMap<Str, BTreeSet<TopicPartition>>;

/// A member's subscription and its previously owned partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub topics: BTreeSet<Arc<str>>,
    pub owned: BTreeSet<TopicPartition>,
    /// The group generation in which the member had the `owned` partitions; -1 if it is not given.
    pub generation: i32,
    pub instance_id: Option<Str>,
    /// The member's rack, if it has one.
    pub rack: Option<Str>,
}

/// Members in Java's order: static ones first, sorted by `group.instance.id`.
fn in_order(members: &Members) -> Vec<(&Str, &Subscription)> {
    let mut sorted: Vec<_> = members.iter().collect();
    sorted.sort_by(|(a_id, a), (b_id, b)| match (&a.instance_id, &b.instance_id) {
        (Some(a), Some(b)) => a.cmp(b),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => a_id.cmp(b_id),
    });
    sorted
}

fn empty_assignments(members: &Members) -> Assignments {
    members.keys().map(|member| (member.clone(), BTreeSet::new())).collect()
}

#[cfg(test)]
mod tests;
