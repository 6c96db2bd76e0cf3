//! The `simple` assignor, which distributes partitions among the members of a share group.
//!
//! Topics with the same subscribers form a pool. Each partition of a pool gets `ceil(members / partitions)` members.
//! Each member gets at least one partition of the pool, and their partition counts differ by at most one. Within these
//! rules, members keep their partitions.

use super::state::Partitions;
use headwater_types::{PartitionIndex, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(super) const NAME: &str = "simple";

#[derive(Clone, Debug)]
pub(super) struct MemberSpec {
    pub topics: BTreeSet<TopicId>,
    pub previous: Partitions,
}

/// One member's assigned partitions within a pool. A pool is a set of topics that have the same subscribers.
struct MemberAssignment {
    member: usize,
    /// The member's previous partitions that the assignor has not yet tried to keep.
    previous: std::vec::IntoIter<TopicPartition>,
    assigned: Vec<TopicPartition>,
}

/// The number of members that each partition still needs.
type MembersNeeded = BTreeMap<TopicPartition, usize>;

/// Computes each member's target partitions, and returns them in the order of `members`.
pub(super) fn assign(members: &[MemberSpec], partitions: &Partitions) -> Vec<Partitions> {
    let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        for topic in &member.topics {
            subscribers.entry(*topic).or_default().push(index);
        }
    }
    let mut pools: BTreeMap<Vec<usize>, Vec<TopicId>> = BTreeMap::new();
    for (topic, indexes) in subscribers {
        pools.entry(indexes).or_default().push(topic);
    }
    let mut targets = vec![Partitions::new(); members.len()];
    for (mut indexes, topics) in pools {
        // Sort by the number of partitions already assigned for other topics, so that the least loaded members get any
        // remainder.
        indexes.sort_by_key(|index| targets.get(*index).map(Partitions::len));
        let share = |member: usize| {
            let previous = of_topics(&members.get(member)?.previous, &topics).into_iter();
            Some(MemberAssignment { member, previous, assigned: Vec::new() })
        };
        let mut shares: Vec<MemberAssignment> = indexes.into_iter().filter_map(share).collect();
        divide(&mut shares, &of_topics(partitions, &topics));
        for share in shares {
            if let Some(target) = targets.get_mut(share.member) {
                target.extend(share.assigned);
            }
        }
    }
    targets
}

fn divide(shares: &mut [MemberAssignment], pool: &[TopicPartition]) {
    if shares.is_empty() || pool.is_empty() {
        return;
    }
    let sharing = shares.len().div_ceil(pool.len());
    let total = sharing * pool.len();
    let (least, mut additional) = (total / shares.len(), total % shares.len());
    let mut needs: MembersNeeded = pool.iter().map(|partition| (*partition, sharing)).collect();
    for share in shares.iter_mut() {
        while share.assigned.len() < least && share.keep_one(&mut needs) {}
    }
    for share in shares.iter_mut() {
        if additional > 0 && share.keep_one(&mut needs) {
            additional -= 1;
        }
    }
    // Fill each member up to `least` partitions. No member gets a partition twice: `open` repeats one only if members
    // outnumber partitions, and `least` is then 1.
    let mut open =
        needs.into_iter().flat_map(|(partition, need)| std::iter::repeat_n(partition, need));
    for share in shares.iter_mut() {
        let missing = least.saturating_sub(share.assigned.len());
        share.assigned.extend(open.by_ref().take(missing));
    }
    // Give each remaining partition to a member that has only `least` partitions and does not have this partition yet.
    // Such a member always exists, because the members with room outnumber those that share any one partition.
    let mut with_room: VecDeque<&mut MemberAssignment> =
        shares.iter_mut().filter(|it| it.assigned.len() == least).collect();
    for partition in open {
        let found = with_room.iter().position(|it| !it.assigned.contains(&partition));
        if let Some(share) = found.and_then(|at| with_room.remove(at)) {
            share.assigned.push(partition);
        }
    }
}

impl MemberAssignment {
    /// Reassigns to this member the next of its previous partitions that still needs a member. Returns `false` if there
    /// is none.
    fn keep_one(&mut self, needs: &mut MembersNeeded) -> bool {
        for partition in self.previous.by_ref() {
            if let Some(need) = needs.get_mut(&partition)
                && *need > 0
            {
                *need -= 1;
                self.assigned.push(partition);
                return true;
            }
        }
        false
    }
}

fn of_topics(partitions: &Partitions, topics: &[TopicId]) -> Vec<TopicPartition> {
    let at =
        |topic: TopicId, index: i32| TopicPartition { topic, partition: PartitionIndex(index) };
    let ranges = topics.iter().map(|&topic| at(topic, 0)..=at(topic, i32::MAX));
    ranges.flat_map(|range| partitions.range(range)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::Uuid;
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    fn partition(topic: u8, index: i32) -> TopicPartition {
        TopicPartition { topic: Uuid([topic; 16]), partition: PartitionIndex(index) }
    }

    fn all(counts: &[i32]) -> Partitions {
        let topics = (0_u8..).zip(counts);
        topics.flat_map(|(topic, count)| (0..*count).map(move |it| partition(topic, it))).collect()
    }

    fn candidate(topics: &BTreeSet<u8>, previous: Partitions) -> MemberSpec {
        MemberSpec { topics: topics.iter().map(|it| Uuid([*it; 16])).collect(), previous }
    }

    fn earlier() -> impl Strategy<Value = Partitions> {
        btree_set((0_u8..3, 0..8_i32).prop_map(|(topic, index)| partition(topic, index)), 0..6)
    }

    fn readers(targets: &[Partitions], partition: &TopicPartition) -> usize {
        targets.iter().filter(|target| target.contains(partition)).count()
    }

    proptest! {
        #[test]
        fn equal_subscribers_get_equal_shares(counts in vec(1..7_i32, 1..4), previous in vec(earlier(), 1..30)) {
            let (partitions, topics) = (all(&counts), BTreeSet::from([0, 1, 2]));
            let members: Vec<_> = previous.into_iter().map(|it| candidate(&topics, it)).collect();
            let targets = assign(&members, &partitions);
            for partition in &partitions {
                prop_assert_eq!(readers(&targets, partition), members.len().div_ceil(partitions.len()));
            }
            let least = targets.iter().map(Partitions::len).min().unwrap();
            prop_assert!(least >= 1);
            prop_assert!(targets.iter().all(|it| it.len() <= least + 1 && it.is_subset(&partitions)));
        }

        #[test]
        fn any_subscriptions_get_a_complete_and_stable_assignment(
            counts in vec(1..7_i32, 3),
            members in vec((btree_set(0_u8..3, 0..3), earlier()), 1..12),
        ) {
            let partitions = all(&counts);
            let mut members: Vec<_> = members.into_iter().map(|(topics, it)| candidate(&topics, it)).collect();
            let targets = assign(&members, &partitions);
            for partition in &partitions {
                let is_wanted = members.iter().any(|it| it.topics.contains(&partition.topic));
                prop_assert_eq!(readers(&targets, partition) > 0, is_wanted);
            }
            for (member, target) in members.iter_mut().zip(&targets) {
                prop_assert_eq!(target.is_empty(), member.topics.is_empty());
                prop_assert!(target.iter().all(|it| member.topics.contains(&it.topic)));
                member.previous.clone_from(target);
            }
            prop_assert_eq!(assign(&members, &partitions), targets);
        }
    }

    #[test]
    fn a_new_member_takes_only_its_share() {
        let (partitions, topics) = (all(&[6]), BTreeSet::from([0]));
        let of = |indexes: &[i32]| -> Partitions {
            indexes.iter().map(|it| partition(0, *it)).collect()
        };
        let members = [of(&[0, 2, 4]), of(&[]), of(&[1, 3, 5])].map(|it| candidate(&topics, it));
        assert_eq!(assign(&members, &partitions), [of(&[0, 2]), of(&[4, 5]), of(&[1, 3])]);
    }
}
