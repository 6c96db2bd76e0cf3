//! The range assignor splits each topic into one contiguous range per subscriber. If the partitions do not divide
//! evenly, the first subscribers get one more.
//!
//! All topics use the same member order: static members by instance id, then the others by member id. So topics of the
//! same size are split alike, regardless of when they were created. The order depends on nothing else, so the
//! assignment is stable while the members stay the same.

use super::{MemberSpec, PartitionCounts, partitions_of};
use headwater_types::{TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn assign(
    members: &[MemberSpec<'_>],
    partitions: &PartitionCounts,
) -> Vec<BTreeSet<TopicPartition>> {
    let mut row: Vec<(usize, &MemberSpec<'_>)> = members.iter().enumerate().collect();
    row.sort_by_key(|(_, member)| (member.instance_id.is_none(), member.instance_id, member.id));

    let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (index, member) in row {
        for &topic in member.topics {
            subscribers.entry(topic).or_default().push(index);
        }
    }

    let mut assignments = vec![Vec::new(); members.len()];
    for (topic, subscribers) in subscribers {
        let mut left = partitions_of(topic, partitions);
        let count = partitions.get(&topic).map_or(0, |&count| usize::try_from(count).unwrap_or(0));
        let (least, longer) = (count / subscribers.len(), count % subscribers.len());
        for (place, member) in subscribers.into_iter().enumerate() {
            let run = left.by_ref().take(least + usize::from(place < longer));
            if let Some(all) = assignments.get_mut(member) {
                all.extend(run);
            }
        }
    }
    assignments.into_iter().map(BTreeSet::from_iter).collect()
}
