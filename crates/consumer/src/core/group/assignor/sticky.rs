//! Balances the assignment as far as the subscriptions allow, with few moves.
//!
//! Each member keeps the partitions that it owned and may still own. The rest go to the least loaded subscriber. Then
//! partitions move from members that have at least two more than another subscriber. Each move improves the balance, so
//! this terminates.

use super::{Assignments, Members, Topics, empty_assignments};
use crate::core::partition::TopicPartition;
use headwater_protocol::wire::Str;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) fn assign(topics: &Topics, members: &Members) -> Assignments {
    let mut owners = previous_owners(topics, members);
    let mut loads = Loads::new(members, owners.values());
    for (topic, &count) in topics {
        for partition in 0..count {
            let partition = TopicPartition::new(Arc::clone(topic), partition);
            if !owners.contains_key(&partition)
                && let Some((taker, _)) = loads.least_loaded(topic, members)
            {
                loads.change(&taker, 1);
                owners.insert(partition, taker);
            }
        }
    }
    loop {
        let mut moved = false;
        for (partition, owner) in &mut owners {
            let Some((taker, least)) = loads.least_loaded(&partition.topic, members) else {
                continue;
            };
            if loads.of(owner) >= least + 2 {
                loads.change(owner, -1);
                loads.change(&taker, 1);
                *owner = taker;
                moved = true;
            }
        }
        if !moved {
            break;
        }
    }
    let mut assignments = empty_assignments(members);
    for (partition, owner) in owners {
        if let Some(assignment) = assignments.get_mut(&owner) {
            assignment.insert(partition);
        }
    }
    assignments
}

/// Withholds the partitions that another member still owns. That member must revoke them first, and a second rebalance
/// then assigns them (KIP-429).
pub(super) fn without_moves(mut assignments: Assignments, members: &Members) -> Assignments {
    for (member, assignment) in &mut assignments {
        assignment.retain(|partition| {
            let mut others = members.iter().filter(|(other, _)| *other != member);
            !others.any(|(_, subscription)| subscription.owned.contains(partition))
        });
    }
    assignments
}

/// The previous owner of each partition. If several members report owning it, the latest generation wins; if two share
/// that generation, both are ignored.
fn previous_owners(topics: &Topics, members: &Members) -> BTreeMap<TopicPartition, Str> {
    let mut owners: BTreeMap<&TopicPartition, (i32, Option<&Str>)> = BTreeMap::new();
    for (member, subscription) in members {
        for partition in &subscription.owned {
            let exists = topics.get(&partition.topic).is_some_and(|&count| {
                (0..count).contains(&partition.partition)
                    && subscription.topics.contains(&partition.topic)
            });
            if !exists {
                continue;
            }
            let best = owners.entry(partition).or_insert((i32::MIN, None));
            if subscription.generation > best.0 {
                *best = (subscription.generation, Some(member));
            } else if subscription.generation == best.0 {
                best.1 = None;
            }
        }
    }
    let believed = owners.into_iter().filter_map(|(partition, (_, member))| {
        member.map(|member| (partition.clone(), member.clone()))
    });
    believed.collect()
}

/// The partition count of each member, indexed both by member id and by count.
struct Loads {
    by_member: BTreeMap<Str, i64>,
    sorted: BTreeSet<(i64, Str)>,
}

impl Loads {
    fn new<'a>(members: &Members, owners: impl Iterator<Item = &'a Str>) -> Self {
        let mut of: BTreeMap<Str, i64> = members.keys().map(|member| (member.clone(), 0)).collect();
        for owner in owners {
            *of.entry(owner.clone()).or_default() += 1;
        }
        let sorted = of.iter().map(|(member, &load)| (load, member.clone())).collect();
        Self { by_member: of, sorted }
    }

    fn of(&self, member: &Str) -> i64 {
        self.by_member.get(member).copied().unwrap_or(0)
    }

    fn change(&mut self, member: &Str, by: i64) {
        let load = self.of(member);
        self.sorted.remove(&(load, member.clone()));
        self.sorted.insert((load + by, member.clone()));
        self.by_member.insert(member.clone(), load + by);
    }

    /// The least loaded member that subscribes to the topic, and its load.
    fn least_loaded(&self, topic: &str, members: &Members) -> Option<(Str, i64)> {
        let subscribes = |member: &Str| {
            members.get(member).is_some_and(|subscription| subscription.topics.contains(topic))
        };
        let found = self.sorted.iter().find(|(_, member)| subscribes(member));
        found.map(|(load, member)| (member.clone(), *load))
    }
}
