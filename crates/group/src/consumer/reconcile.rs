//! How one member moves from its current assignment to its target assignment (KIP-848, "Reconciliation").
//!
//! First the member revokes the partitions outside its target, and keeps its epoch until its heartbeat no longer lists
//! them. Then it moves to the target's epoch and gets the free partitions. Those that other members still own follow
//! with a later heartbeat. So a partition has at most one owner, and no member waits for the whole group.

use headwater_types::{TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// A member's reconciliation state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has its target assignment.
    #[default]
    Stable,
    /// The member must revoke partitions before it can continue.
    UnrevokedPartitions,
    /// The member waits for other members to revoke partitions.
    UnreleasedPartitions,
    /// An unrecognised state, written by a newer release. The member must rejoin without its partitions.
    Unknown,
}

impl MemberState {
    /// The state's code in the record.
    pub(crate) fn code(self) -> i8 {
        match self {
            MemberState::Stable => 0,
            MemberState::UnrevokedPartitions => 1,
            MemberState::UnreleasedPartitions => 2,
            MemberState::Unknown => 127,
        }
    }

    /// Converts a stored state code to a member state. An unrecognized code gives `Unknown`.
    pub(crate) fn from_code(code: i8) -> Self {
        match code {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            _ => MemberState::Unknown,
        }
    }
}

/// Partitions, each with the epoch in which the member got it. Offset commits with an older epoch are rejected for that
/// partition (KIP-1251).
pub(crate) type PartitionEpochs = BTreeMap<TopicPartition, i32>;

/// A member's current assignment: the record `ConsumerGroupCurrentMemberAssignment`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CurrentAssignment {
    /// The epoch that the member must send.
    pub(crate) epoch: i32,
    /// The previous epoch, which a member still sends if it missed the response.
    pub(crate) previous_epoch: i32,
    /// The reconciliation state.
    pub(crate) state: MemberState,
    /// The partitions assigned to the member.
    pub(crate) assigned: PartitionEpochs,
    /// The partitions that the member must revoke, and may still own.
    pub(crate) revoking: PartitionEpochs,
}

/// The target and other inputs of a member's reconciliation.
pub(crate) struct Target<'a> {
    /// The target assignment epoch.
    pub(crate) epoch: i32,
    /// The member's target assignment.
    pub(crate) partitions: &'a BTreeSet<TopicPartition>,
    /// The topics that the member subscribes to now. The target assignment may predate this subscription.
    pub(crate) subscribed: &'a BTreeSet<TopicId>,
    /// Whether the subscription changed with this heartbeat.
    pub(crate) subscription_changed: bool,
    /// The partitions that the member reports as owned, or `None` if the request omits them.
    pub(crate) owned: Option<&'a BTreeSet<TopicPartition>>,
}

impl CurrentAssignment {
    /// The default for a member that has no current assignment record.
    pub(crate) const EMPTY: Self = Self {
        epoch: 0,
        previous_epoch: 0,
        state: MemberState::Stable,
        assigned: PartitionEpochs::new(),
        revoking: PartitionEpochs::new(),
    };

    /// The assignment after the next step toward `target`; unchanged if no step is possible now. `is_free` says whether a
    /// partition has no owner.
    pub(crate) fn reconcile(
        &self,
        target: &Target<'_>,
        is_free: impl Fn(&TopicPartition) -> bool,
    ) -> CurrentAssignment {
        match self.state {
            MemberState::Stable if self.epoch != target.epoch => self.step(target, is_free),
            MemberState::UnrevokedPartitions if !target.may_own_any(&self.revoking) => {
                self.step(target, is_free)
            }
            MemberState::Stable | MemberState::UnrevokedPartitions
                if target.subscription_changed =>
            {
                self.without_unsubscribed(target)
            }
            MemberState::Stable | MemberState::UnrevokedPartitions => self.clone(),
            MemberState::UnreleasedPartitions | MemberState::Unknown => self.step(target, is_free),
        }
    }

    fn step(
        &self,
        target: &Target<'_>,
        is_free: impl Fn(&TopicPartition) -> bool,
    ) -> CurrentAssignment {
        let wanted = |partition: &TopicPartition| {
            target.partitions.contains(partition) && target.subscribed.contains(&partition.topic)
        };
        let (mut assigned, revoking): (PartitionEpochs, PartitionEpochs) =
            self.assigned.iter().partition(|(partition, _)| wanted(partition));
        if target.may_own_any(&revoking) {
            let state = MemberState::UnrevokedPartitions;
            return CurrentAssignment { state, assigned, revoking, ..self.clone() };
        }
        let mut state = MemberState::Stable;
        for partition in target.partitions.iter().filter(|partition| wanted(partition)) {
            if assigned.contains_key(partition) {
                continue;
            }
            // At this point the member has released its `revoking` partitions, so they are free too.
            if is_free(partition) || self.revoking.contains_key(partition) {
                assigned.insert(*partition, target.epoch);
            } else {
                state = MemberState::UnreleasedPartitions;
            }
        }
        let entered = self.epoch != target.epoch;
        CurrentAssignment {
            epoch: target.epoch,
            previous_epoch: if entered { self.epoch } else { self.previous_epoch },
            state,
            assigned,
            revoking: PartitionEpochs::new(),
        }
    }

    /// Revokes the partitions of unsubscribed topics, without waiting for a new target assignment.
    fn without_unsubscribed(&self, target: &Target<'_>) -> CurrentAssignment {
        let (assigned, dropped): (PartitionEpochs, PartitionEpochs) =
            self.assigned.iter().partition(|(owned, _)| target.subscribed.contains(&owned.topic));
        if dropped.is_empty() {
            return self.clone();
        }
        let mut revoking = self.revoking.clone();
        revoking.extend(dropped);
        if target.may_own_any(&revoking) {
            let state = MemberState::UnrevokedPartitions;
            CurrentAssignment { state, assigned, revoking, ..self.clone() }
        } else {
            CurrentAssignment { assigned, ..self.clone() }
        }
    }
}

impl Target<'_> {
    /// Whether the member may still own one of these partitions. Assumed so if it did not report its partitions.
    fn may_own_any(&self, revoking: &PartitionEpochs) -> bool {
        match self.owned {
            None => !revoking.is_empty(),
            Some(owned) => revoking.keys().any(|partition| owned.contains(partition)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::{PartitionIndex, Uuid};

    const TOPIC: TopicId = Uuid([1; 16]);

    fn set(partitions: &[i32]) -> BTreeSet<TopicPartition> {
        let partition = |&index| TopicPartition { topic: TOPIC, partition: PartitionIndex(index) };
        partitions.iter().map(partition).collect()
    }

    fn owned(partitions: &[(i32, i32)]) -> PartitionEpochs {
        let indexes: Vec<i32> = partitions.iter().map(|&(index, _)| index).collect();
        set(&indexes).into_iter().zip(partitions.iter().map(|&(_, epoch)| epoch)).collect()
    }

    fn stable(epoch: i32, assigned: &[(i32, i32)]) -> CurrentAssignment {
        let assigned = owned(assigned);
        CurrentAssignment { epoch, previous_epoch: epoch - 1, assigned, ..Default::default() }
    }

    /// Runs one reconciliation step, in which the `taken` partitions already have an owner.
    fn step(
        current: &CurrentAssignment,
        (epoch, partitions): (i32, &[i32]),
        says_it_has: Option<&[i32]>,
        taken: &[i32],
    ) -> CurrentAssignment {
        let says_it_has = says_it_has.map(set);
        let target = Target {
            epoch,
            partitions: &set(partitions),
            subscribed: &BTreeSet::from([TOPIC]),
            subscription_changed: false,
            owned: says_it_has.as_ref(),
        };
        current.reconcile(&target, |partition| !set(taken).contains(partition))
    }

    #[test]
    fn free_partitions_are_assigned_at_once() {
        let next = step(&stable(1, &[(0, 1)]), (2, &[0, 1]), None, &[0]);
        assert_eq!(next, stable(2, &[(0, 1), (1, 2)]));
        assert_eq!(step(&next, (2, &[0, 1]), None, &[0, 1]), next, "there is nothing more to do");
    }

    #[test]
    fn a_member_revokes_before_it_gets_new_partitions() {
        let before = stable(1, &[(0, 1), (1, 1)]);
        let revoking = step(&before, (2, &[1, 2]), None, &[0, 1]);
        assert_eq!(revoking.state, MemberState::UnrevokedPartitions);
        assert_eq!((revoking.epoch, &revoking.assigned), (1, &owned(&[(1, 1)])));
        assert_eq!(revoking.revoking, owned(&[(0, 1)]));

        assert_eq!(step(&revoking, (2, &[1, 2]), None, &[0, 1]), revoking, "it did not say");
        assert_eq!(
            step(&revoking, (2, &[1, 2]), Some(&[0, 1]), &[0, 1]),
            revoking,
            "it has it still"
        );
        let done = step(&revoking, (2, &[1, 2]), Some(&[1]), &[0, 1]);
        assert_eq!(done, stable(2, &[(1, 1), (2, 2)]));
    }

    #[test]
    fn a_member_can_get_a_revoked_partition_back() {
        let revoking = step(&stable(1, &[(0, 1), (1, 1)]), (2, &[1]), None, &[0, 1]);
        let back = step(&revoking, (3, &[0, 1]), Some(&[1]), &[0, 1]);
        assert_eq!(back, CurrentAssignment { previous_epoch: 1, ..stable(3, &[(0, 3), (1, 1)]) });
    }

    #[test]
    fn a_partition_is_assigned_only_after_its_owner_releases_it() {
        let waiting = step(&stable(1, &[(0, 1)]), (2, &[0, 1, 2]), None, &[0, 1]);
        assert_eq!(waiting.state, MemberState::UnreleasedPartitions);
        assert_eq!((waiting.epoch, &waiting.assigned), (2, &owned(&[(0, 1), (2, 2)])));
        assert_eq!(step(&waiting, (2, &[0, 1, 2]), None, &[0, 1, 2]), waiting);
        let got = step(&waiting, (2, &[0, 1, 2]), None, &[0, 2]);
        assert_eq!(got, stable(2, &[(0, 1), (1, 2), (2, 2)]), "the epoch before is still known");
    }

    #[test]
    fn an_unsubscribed_topic_is_revoked_before_the_next_target_assignment() {
        let before = stable(1, &[(0, 1)]);
        let mut target = Target {
            epoch: 1,
            partitions: &set(&[0]),
            subscribed: &BTreeSet::new(),
            subscription_changed: true,
            owned: None,
        };
        let next = before.reconcile(&target, |_| false);
        assert_eq!(next.state, MemberState::UnrevokedPartitions);
        assert_eq!((&next.assigned, &next.revoking), (&owned(&[]), &owned(&[(0, 1)])));
        let none = set(&[]);
        target.owned = Some(&none);
        assert_eq!(before.reconcile(&target, |_| false), stable(1, &[]));
    }

    #[test]
    fn member_state_codes_round_trip() {
        for code in [0, 1, 2, 127] {
            assert_eq!(MemberState::from_code(code).code(), code);
        }
    }
}
