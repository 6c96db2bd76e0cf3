//! The server-side partition assignors of KIP-848.
//!
//! They are pure functions that compute a target assignment from the members, their previous targets and the partition
//! counts. Every partition of a subscribed topic goes to exactly one of its subscribers. Racks are ignored, as in
//! Apache Kafka 4.3.

mod range;
mod uniform;

use headwater_types::{PartitionIndex, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// One member, as the assignors see it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberSpec<'a> {
    /// The member's id.
    pub(crate) id: &'a str,
    /// `group.instance.id` of a static member.
    pub(crate) instance_id: Option<&'a str>,
    /// The existing topics that the member subscribes to, in ascending order.
    pub(crate) topics: &'a [TopicId],
    /// The member's previous target assignment.
    pub(crate) previous: &'a BTreeSet<TopicPartition>,
}

/// How many partitions each topic has.
pub(crate) type PartitionCounts = BTreeMap<TopicId, i32>;

/// How a group's partitions are spread over its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Assignor {
    /// Balances the partition counts of the members, and moves as few partitions as possible.
    Uniform,
    /// Gives each member a contiguous range of each topic's partitions. Topics with the same partition count get the
    /// same ranges, which allows stream joins of co-partitioned topics.
    Range,
}

impl Assignor {
    /// All assignors, with the default first.
    pub(crate) const ALL: [Assignor; 2] = [Assignor::Uniform, Assignor::Range];

    /// The name by which members select this assignor.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Looks up an assignor by name.
    pub(crate) fn by_name(name: &str) -> Option<Assignor> {
        Self::ALL.into_iter().find(|assignor| assignor.name() == name)
    }

    /// Computes each member's target assignment, in the order of `members`.
    pub(crate) fn assign(
        self,
        members: &[MemberSpec<'_>],
        partitions: &PartitionCounts,
    ) -> Vec<BTreeSet<TopicPartition>> {
        match self {
            Assignor::Uniform => uniform::assign(members, partitions),
            Assignor::Range => range::assign(members, partitions),
        }
    }
}

/// The partitions of a topic in ascending order. Empty for an unknown topic.
fn partitions_of(
    topic: TopicId,
    counts: &PartitionCounts,
) -> impl Iterator<Item = TopicPartition> + use<> {
    let count = counts.get(&topic).copied().unwrap_or(0);
    (0..count).map(move |index| TopicPartition { topic, partition: PartitionIndex(index) })
}

#[cfg(test)]
mod tests;
