//! The uniform assignor balances as far as the subscriptions allow, and moves partitions only when needed.
//!
//! If all members subscribe to the same topics, their partition counts differ by at most one, and the fewest possible
//! partitions move. Otherwise partitions move from the most loaded to the least loaded members, topic by topic, until
//! the balance stops improving.

use super::{MemberSpec, PartitionCounts, partitions_of};
use headwater_types::{PartitionIndex, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of balancing passes over all topics when subscriptions differ. Usually the first pass is enough,
/// and the second finds nothing to move. Overlapping subscriptions can need more, and each pass halves the imbalance.
const ROUNDS_MAX: usize = 16;

pub(super) fn assign(
    members: &[MemberSpec<'_>],
    partitions: &PartitionCounts,
) -> Vec<BTreeSet<TopicPartition>> {
    let Some(first) = members.first() else { return Vec::new() };
    let mut plan = Plan { owners: BTreeMap::new(), loads: vec![0; members.len()] };
    if members.iter().all(|member| member.topics == first.topics) {
        plan.keep_previous(first.topics.iter().copied(), members, partitions);
        plan.balance_homogeneous();
    } else {
        let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            for &topic in member.topics {
                subscribers.entry(topic).or_default().push(index);
            }
        }
        plan.keep_previous(subscribers.keys().copied(), members, partitions);
        plan.balance_heterogeneous(&subscribers);
    }
    plan.into_assignments()
}

/// The planned owner of each partition. Members are identified by their index in the input.
struct Plan {
    /// The planned owner of every partition of every subscribed topic, or `None` if it has none yet.
    owners: BTreeMap<TopicPartition, Option<usize>>,
    /// How many partitions each member has.
    loads: Vec<usize>,
}

impl Plan {
    /// Starts with each member's previous partitions that are still valid for it.
    fn keep_previous(
        &mut self,
        topics: impl Iterator<Item = TopicId>,
        members: &[MemberSpec<'_>],
        partitions: &PartitionCounts,
    ) {
        let all = topics.flat_map(|topic| partitions_of(topic, partitions));
        self.owners = all.map(|partition| (partition, None)).collect();
        for (index, member) in members.iter().enumerate() {
            for owned in member.previous {
                if member.topics.binary_search(&owned.topic).is_ok()
                    && let Some(owner @ None) = self.owners.get_mut(owned)
                {
                    *owner = Some(index);
                    add_load(&mut self.loads, index, 1);
                }
            }
        }
    }

    /// Makes the members' partition counts differ by at most one. All members must have the same subscription.
    fn balance_homogeneous(&mut self) {
        let least = self.owners.len() / self.loads.len();
        let longer = self.owners.len() % self.loads.len();
        // If the partitions do not divide evenly, some members get one extra. Prefer members that already own more than
        // the minimum, so that no partition moves needlessly.
        let (above, others): (Vec<usize>, Vec<usize>) =
            (0..self.loads.len()).partition(|&member| self.loads.get(member) > Some(&least));
        let mut room = vec![least; self.loads.len()];
        for member in above.into_iter().chain(others).take(longer) {
            add_load(&mut room, member, 1);
        }

        // Sort by partition index first, so that a member gives up its highest indexes, evenly across topics.
        let mut owners: Vec<_> = self.owners.iter_mut().collect();
        owners.sort_unstable_by_key(|(partition, _)| (partition.partition, partition.topic));
        let mut free = Vec::new();
        for (_, owner) in owners {
            match owner.and_then(|member| room.get_mut(member)) {
                Some(room) if *room > 0 => *room -= 1,
                _ => free.push(owner),
            }
        }
        // Assign round-robin to spread adjacent partitions of a topic, which are often equally busy.
        let mut takers: VecDeque<(usize, usize)> =
            room.into_iter().enumerate().filter(|&(_, room)| room > 0).collect();
        for owner in free {
            let Some((member, room)) = takers.pop_front() else { break };
            *owner = Some(member);
            if room > 1 {
                takers.push_back((member, room - 1));
            }
        }
    }

    /// Balances the assignment when subscriptions differ.
    fn balance_heterogeneous(&mut self, subscribers: &BTreeMap<TopicId, Vec<usize>>) {
        // Assign the topics with the fewest subscribers first, so that topics with more subscribers can even out the
        // load afterwards.
        let mut topics: Vec<(&TopicId, &Vec<usize>)> = subscribers.iter().collect();
        topics.sort_by_key(|(_, subscribers)| subscribers.len());

        for &(topic, subscribers) in &topics {
            let mut by_load = by_load(subscribers, &self.loads);
            for owner in self.of_topic(*topic).filter(|owner| owner.is_none()) {
                let Some((has, member)) = by_load.pop_first() else { break };
                *owner = Some(member);
                by_load.insert((has + 1, member));
            }
            by_load.into_iter().for_each(|(has, member)| set_load(&mut self.loads, member, has));
        }
        for _ in 0..ROUNDS_MAX {
            let mut moved = false;
            for &(topic, subscribers) in &topics {
                moved |= self.balance_topic(*topic, subscribers);
            }
            if !moved {
                break;
            }
        }
    }

    /// Moves partitions of one topic from the most loaded to the least loaded subscriber, while that improves the
    /// balance. Returns whether any moved.
    fn balance_topic(&mut self, topic: TopicId, subscribers: &[usize]) -> bool {
        let mut by_load = by_load(subscribers, &self.loads);
        if !is_unbalanced(&by_load) {
            return false;
        }
        let mut held: BTreeMap<usize, Vec<&mut Option<usize>>> = BTreeMap::new();
        for owner in self.of_topic(topic) {
            if let Some(member) = *owner {
                held.entry(member).or_default().push(owner);
            }
        }
        let mut moves = Vec::new();
        while is_unbalanced(&by_load)
            && let Some((most, giver)) = by_load.pop_last()
        {
            // Skip a member that has no partition of this topic to give.
            let Some(owner) = held.get_mut(&giver).and_then(Vec::pop) else { continue };
            let Some((least, taker)) = by_load.pop_first() else { break };
            *owner = Some(taker);
            moves.push((giver, taker));
            by_load.insert((most - 1, giver));
            by_load.insert((least + 1, taker));
        }
        for &(giver, taker) in &moves {
            add_load(&mut self.loads, taker, 1);
            add_load(&mut self.loads, giver, -1);
        }
        !moves.is_empty()
    }

    fn of_topic(&mut self, topic: TopicId) -> impl Iterator<Item = &mut Option<usize>> {
        let first = TopicPartition { topic, partition: PartitionIndex(0) };
        let last = TopicPartition { topic, partition: PartitionIndex(i32::MAX) };
        self.owners.range_mut(first..=last).map(|(_, owner)| owner)
    }

    fn into_assignments(self) -> Vec<BTreeSet<TopicPartition>> {
        let mut assignments = vec![Vec::new(); self.loads.len()];
        for (partition, owner) in self.owners {
            if let Some(all) = owner.and_then(|member| assignments.get_mut(member)) {
                all.push(partition);
            }
        }
        assignments.into_iter().map(BTreeSet::from_iter).collect()
    }
}

/// A topic's subscribers as `(load, member)` pairs, least loaded first. A member's load is the number of partitions
/// assigned to it across all topics.
fn by_load(subscribers: &[usize], loads: &[usize]) -> BTreeSet<(usize, usize)> {
    let load_of = |member: usize| loads.get(member).copied().unwrap_or(0);
    subscribers.iter().map(|&member| (load_of(member), member)).collect()
}

/// Whether moving a partition from the most loaded to the least loaded member improves the balance.
fn is_unbalanced(by_load: &BTreeSet<(usize, usize)>) -> bool {
    matches!((by_load.first(), by_load.last()), (Some((least, _)), Some((most, _))) if *most > least + 1)
}

fn add_load(loads: &mut [usize], member: usize, change: isize) {
    loads.get_mut(member).into_iter().for_each(|load| *load = load.saturating_add_signed(change));
}

fn set_load(loads: &mut [usize], member: usize, to: usize) {
    loads.get_mut(member).into_iter().for_each(|load| *load = to);
}
