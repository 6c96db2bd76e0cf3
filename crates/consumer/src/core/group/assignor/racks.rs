//! Rack-aware assignment (KIP-881). Reading from a replica in the member's own rack avoids cross-rack traffic.
//!
//! After the initial assignment, members swap partitions one for one as long as that makes more of them rack-local. The
//! balance is preserved, and members keep their rack-local partitions, so the next rebalance changes nothing.

use super::{Members, Shares};
use crate::core::partition::TopicPartition;
use headwater_protocol::wire::Str;
use std::collections::{BTreeMap, BTreeSet};

/// The racks that hold a replica of each partition, where brokers have racks.
pub(crate) type Racks = BTreeMap<TopicPartition, BTreeSet<Str>>;

/// The maximum number of partitions of one `Kind` to try for a swap. If subscriptions differ, not every one is
/// eligible.
const TRIED_MAX: usize = 32;

/// Groups the partitions that are equivalent in a swap: their owner's rack and the racks of their replicas.
type Kind = (Option<Str>, BTreeSet<Str>);

pub(super) fn exchange(shares: Shares, members: &Members, racks: &Racks) -> Shares {
    if racks.is_empty() || members.values().all(|claim| claim.rack.is_none()) {
        return shares;
    }
    let mut exchange = Exchange::new(&shares, members, racks);
    let partitions: Vec<_> = exchange.owners.keys().cloned().collect();
    // The loop terminates, because each swap increases the number of rack-local partitions.
    loop {
        let improved = partitions.iter().filter(|partition| exchange.improve(partition));
        if improved.count() == 0 {
            break;
        }
    }
    let mut shares: Shares = members.keys().map(|id| (id.clone(), BTreeSet::new())).collect();
    for (partition, owner) in exchange.owners {
        if let Some(share) = shares.get_mut(&owner) {
            share.insert(partition);
        }
    }
    shares
}

struct Exchange<'a> {
    members: &'a Members,
    racks: &'a Racks,
    owners: BTreeMap<TopicPartition, Str>,
    kinds: BTreeMap<Kind, BTreeSet<TopicPartition>>,
}

fn is_near(rack: &Option<Str>, replicas: &BTreeSet<Str>) -> bool {
    rack.as_ref().is_some_and(|rack| replicas.contains(rack))
}

impl<'a> Exchange<'a> {
    fn new(shares: &Shares, members: &'a Members, racks: &'a Racks) -> Self {
        let mut exchange = Self { members, racks, owners: BTreeMap::new(), kinds: BTreeMap::new() };
        for (owner, share) in shares {
            for partition in share {
                exchange.give(partition, owner);
            }
        }
        exchange
    }

    fn kind(&self, partition: &TopicPartition, owner: &Str) -> Kind {
        let rack = self.members.get(owner).and_then(|claim| claim.rack.clone());
        (rack, self.racks.get(partition).cloned().unwrap_or_default())
    }

    fn give(&mut self, partition: &TopicPartition, to: &Str) {
        if let Some(before) = self.owners.insert(partition.clone(), to.clone()) {
            let kind = self.kind(partition, &before);
            if let Some(alike) = self.kinds.get_mut(&kind) {
                alike.remove(partition);
            }
        }
        let kind = self.kind(partition, to);
        self.kinds.entry(kind).or_default().insert(partition.clone());
    }

    /// Swaps a partition that has no replica in its owner's rack, if that increases the number of rack-local
    /// partitions. Returns whether it did.
    fn improve(&mut self, far: &TopicPartition) -> bool {
        let Some(owner) = self.owners.get(far).cloned() else { return false };
        let (rack, replicas) = self.kind(far, &owner);
        if rack.is_none() || is_near(&rack, &replicas) {
            return false;
        }
        let subscribes = |member: &Str, partition: &TopicPartition| {
            self.members.get(member).is_some_and(|claim| claim.topics.contains(&partition.topic))
        };
        let exchanges = self.kinds.iter().filter_map(|((other, others), alike)| {
            let more = u8::from(is_near(&rack, others)) + u8::from(is_near(other, &replicas));
            let gain = more.checked_sub(u8::from(is_near(other, others)))?;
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
        self.give(&near, &owner);
        self.give(far, &other);
        true
    }
}
