//! Invariants for partition leaders and their epochs.

use super::{Invariant, Observation};
use crate::machine::{AnsweredFetch, LedLog};
use headwater_types::{BrokerId, LeaderEpoch, TopicPartition};
use std::collections::BTreeMap;

/// Checks that a partition has at most one leader per leader epoch, and that no epoch is reused. Two leaders in one
/// epoch could write different records at the same offset.
#[derive(Debug, Default)]
pub struct OneLeader {
    leaders: BTreeMap<(TopicPartition, LeaderEpoch), BrokerId>,
}

impl Invariant for OneLeader {
    fn rule(&self) -> &'static str {
        "a partition has one leader in an epoch"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let (partition, epoch, leader) = match *observation {
            Observation::Leads { partition, epoch, leader } => (partition, epoch, leader),
            Observation::Leading { partition, broker, log } => (partition.id, log.epoch, broker),
            _ => return None,
        };
        let known = *self.leaders.entry((partition, epoch)).or_insert(leader);
        let TopicPartition { topic, partition } = partition;
        (known != leader)
            .then(|| format!("{topic}-{partition} epoch {epoch}: brokers {known} and {leader}"))
    }
}

/// Checks that a leader's log contains its leader epoch even before any record is appended in it (KAFKA-15608).
/// Otherwise the leader cannot tell a follower where the previous epoch ended.
#[derive(Debug)]
pub struct OwnEpoch;

impl Invariant for OwnEpoch {
    fn rule(&self) -> &'static str {
        "a leader's log holds its own epoch"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Leading { partition, broker, log } = *observation else { return None };
        let LedLog { epoch, latest_epoch, .. } = log;
        (latest_epoch != Some(epoch)).then(|| {
            format!("{partition}: broker {broker} leads in epoch {epoch}, and its log has {latest_epoch:?}")
        })
    }
}

/// Checks that a leader serves a follower's fetch only if the fetch's leader epoch matched its own at some time between
/// the request and the response (KIP-320).
#[derive(Debug)]
pub struct FencedFetches;

impl Invariant for FencedFetches {
    fn rule(&self) -> &'static str {
        "a leader refuses a fetch of another epoch"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Fetched { fetch, earliest, latest } = *observation else { return None };
        let AnsweredFetch { partition: TopicPartition { topic, partition }, leader, epoch, .. } =
            fetch;
        (!(earliest..=latest).contains(&epoch)).then(|| {
            format!(
                "{topic}-{partition}: broker {leader} has answered for epoch {epoch} in epochs {earliest} to {latest}"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::PartitionView;
    use headwater_metadata::image::PartitionImage;
    use headwater_types::{PartitionIndex, Uuid};

    #[test]
    fn two_leaders_in_one_epoch_are_reported() {
        let mut leaders = OneLeader::default();
        let partition = TopicPartition { topic: Uuid::ZERO, partition: PartitionIndex(1) };
        let mut see = |epoch, leader| {
            let (epoch, leader) = (LeaderEpoch(epoch), BrokerId(leader));
            leaders.see(&Observation::Leads { partition, epoch, leader })
        };
        assert_eq!((see(1, 1), see(2, 3), see(1, 1)), (None, None, None));
        assert!(see(2, 1).is_some());
    }

    #[test]
    fn a_log_without_the_leaders_epoch_is_reported() {
        let state = PartitionImage::default();
        let broken = [None, Some(4), Some(5)].map(|latest| {
            let latest_epoch = latest.map(LeaderEpoch);
            let log = LedLog { epoch: LeaderEpoch(5), latest_epoch, ..LedLog::default() };
            let (partition, broker) = (PartitionView::example(&state), BrokerId(1));
            OwnEpoch.see(&Observation::Leading { partition, broker, log }).is_some()
        });
        assert_eq!(broken, [true, true, false]);
    }

    #[test]
    fn a_leader_answers_only_for_the_epochs_that_it_was_in() {
        let partition = TopicPartition { topic: Uuid::ZERO, partition: PartitionIndex(1) };
        let broken = [3, 4, 5, 6].map(LeaderEpoch).map(|epoch| {
            let fetch = AnsweredFetch { partition, leader: BrokerId(1), epoch, asked_at: 0 };
            let (earliest, latest) = (LeaderEpoch(4), LeaderEpoch(5));
            FencedFetches.see(&Observation::Fetched { fetch, earliest, latest }).is_some()
        });
        assert_eq!(broken, [true, false, false, true]);
    }
}
