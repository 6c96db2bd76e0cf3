//! Rack-aware assignment (KIP-881). Reading from a replica in the member's own rack avoids cross-rack traffic.
//!
//! After the initial assignment, members swap partitions one for one as long as that makes more of them rack-local. The
//! balance is preserved, and members keep their rack-local partitions, so the next rebalance changes nothing.

use super::{Assignments, Members};
use crate::core::partition::TopicPartition;
use headwater_protocol::wire::Str;
use std::collections::{BTreeMap, BTreeSet};

/// The racks that hold a replica of each partition. Brokers without a rack are ignored.
pub(crate) type Racks = BTreeMap<TopicPartition, BTreeSet<Str>>;

/// The maximum number of partitions of one `SwapClass` to try as a swap partner. A candidate is rejected if the
/// receiving member does not subscribe to its topic.
const TRIED_MAX: usize = 32;

/// The key for grouping partitions that are interchangeable in a rack-locality swap: the owning member's rack, and the
/// racks of the partition's replicas.
type SwapClass = (Option<Str>, BTreeSet<Str>);

pub(super) fn swap_for_locality(
    assignments: Assignments,
    members: &Members,
    racks: &Racks,
) -> Assignments {
    if racks.is_empty() || members.values().all(|subscription| subscription.rack.is_none()) {
        return assignments;
    }
    let mut exchange = RackSwapper::new(&assignments, members, racks);
    let partitions: Vec<_> = exchange.owners.keys().cloned().collect();
    // The loop terminates, because each swap increases the number of rack-local partitions.
    loop {
        let improved = partitions.iter().filter(|partition| exchange.improve(partition));
        if improved.count() == 0 {
            break;
        }
    }
    let mut assignments: Assignments =
        members.keys().map(|id| (id.clone(), BTreeSet::new())).collect();
    for (partition, owner) in exchange.owners {
        if let Some(assignment) = assignments.get_mut(&owner) {
            assignment.insert(partition);
        }
    }
    assignments
}

struct RackSwapper<'a> {
    members: &'a Members,
    racks: &'a Racks,
    owners: BTreeMap<TopicPartition, Str>,
    classes: BTreeMap<SwapClass, BTreeSet<TopicPartition>>,
}

fn is_rack_local(rack: &Option<Str>, replicas: &BTreeSet<Str>) -> bool {
    rack.as_ref().is_some_and(|rack| replicas.contains(rack))
}

impl<'a> RackSwapper<'a> {
    fn new(assignments: &Assignments, members: &'a Members, racks: &'a Racks) -> Self {
        let mut exchange =
            Self { members, racks, owners: BTreeMap::new(), classes: BTreeMap::new() };
        for (owner, assignment) in assignments {
            for partition in assignment {
                exchange.assign(partition, owner);
            }
        }
        exchange
    }

    fn class(&self, partition: &TopicPartition, owner: &Str) -> SwapClass {
        let rack = self.members.get(owner).and_then(|subscription| subscription.rack.clone());
        (rack, self.racks.get(partition).cloned().unwrap_or_default())
    }

    fn assign(&mut self, partition: &TopicPartition, to: &Str) {
        if let Some(before) = self.owners.insert(partition.clone(), to.clone()) {
            let kind = self.class(partition, &before);
            if let Some(alike) = self.classes.get_mut(&kind) {
                alike.remove(partition);
            }
        }
        let kind = self.class(partition, to);
        self.classes.entry(kind).or_default().insert(partition.clone());
    }

    /// Swaps a partition that has no replica in its owner's rack, if that increases the number of rack-local
    /// partitions. Returns whether it did.
    fn improve(&mut self, far: &TopicPartition) -> bool {
        let Some(owner) = self.owners.get(far).cloned() else { return false };
        let (rack, replicas) = self.class(far, &owner);
        if rack.is_none() || is_rack_local(&rack, &replicas) {
            return false;
        }
        let subscribes = |member: &Str, partition: &TopicPartition| {
            self.members
                .get(member)
                .is_some_and(|subscription| subscription.topics.contains(&partition.topic))
        };
        let exchanges = self.classes.iter().filter_map(|((other, others), alike)| {
            let more =
                u8::from(is_rack_local(&rack, others)) + u8::from(is_rack_local(other, &replicas));
            let gain = more.checked_sub(u8::from(is_rack_local(other, others)))?;
            let found = alike.iter().take(TRIED_MAX).find_map(|partition| {
                let other = self.owners.get(partition)?;
                (subscribes(&owner, partition) && subscribes(other, far))
                    .then(|| (partition.clone(), other.clone()))
            })?;
            (gain > 0).then_some((gain, found))
        });
        let Some((_, (near, other))) = exchanges.max_by_key(|(gain, _)| *gain) else {
            return false;
        };
        self.assign(&near, &owner);
        self.assign(far, &other);
        true
    }
}
