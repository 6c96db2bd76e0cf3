//! Invariants that compare the on-disk logs of a partition's replicas.

use super::{Invariant, Observation, PartitionView};
use crate::machine::Replica;
use crate::oracle::TopicKind;
use headwater_types::{BrokerId, EndOffset};
use std::collections::BTreeMap;

/// The replicas of one partition.
#[derive(Debug)]
pub struct StoredReplicas<'a> {
    /// The partition.
    pub partition: PartitionView<'a>,
    /// The replicas on the disks that could be read.
    pub replicas: Vec<(BrokerId, &'a Replica)>,
    /// The highest offset below which some broker or producer knows all records to be committed.
    pub committed: EndOffset,
    /// Whether compaction may have removed records.
    pub is_compacted: bool,
}

impl StoredReplicas<'_> {
    /// The offset below which this replica's records are committed.
    pub(super) fn committed_on(&self, broker: BrokerId, replica: &Replica) -> EndOffset {
        if self.partition.is_candidate(broker) { self.committed } else { replica.high_watermark }
    }
}

/// Checks that every replica in the ISR or the ELR has all committed records on disk.
#[derive(Debug)]
pub struct CommittedIsHeld;

impl Invariant for CommittedIsHeld {
    fn rule(&self) -> &'static str {
        "committed records are on the disk of every replica that may be elected"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(StoredReplicas { partition, replicas, committed, .. }) =
            *observation
        else {
            return None;
        };
        let mut candidates = replicas.iter().filter(|(broker, _)| partition.is_candidate(*broker));
        let (broker, short) = candidates.find(|(_, replica)| replica.end < *committed)?;
        Some(format!("{partition}: broker {broker} ends at {} of {committed}", short.end))
    }
}

/// Checks that a replica's log start offset stays at 0, unless DeleteRecords or retention applies to its topic. It
/// inspects the replicas directly, because a consumer would notice a follower's missing records only after an election.
#[derive(Debug)]
pub struct KeptFronts;

impl Invariant for KeptFronts {
    fn rule(&self) -> &'static str {
        "no replica deletes records that its topic keeps"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(StoredReplicas { partition, replicas, .. }) = *observation else {
            return None;
        };
        let (broker, replica) = replicas.iter().find(|(_, replica)| replica.start.0 > 0)?;
        (TopicKind::of(partition.topic)?.keeps_its_front())
            .then(|| format!("{partition}: broker {broker} begins at {}", replica.start))
    }
}

/// Below the high watermark all replicas hold the same records, except for those that compaction has removed.
#[derive(Debug)]
pub struct SameRecords;

impl Invariant for SameRecords {
    fn rule(&self) -> &'static str {
        "replicas hold the same committed records"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(stored) = *observation else { return None };
        let partition = stored.partition;
        // Fast path: usually all replicas hold identical records, and checking that is far cheaper than the per-offset
        // comparison below.
        let (_, first) = stored.replicas.first()?;
        if stored.replicas.iter().skip(1).all(|(_, other)| other.records == first.records) {
            return None;
        }
        let mut all: BTreeMap<i64, (BrokerId, u64)> = BTreeMap::new();
        for &(broker, replica) in &stored.replicas {
            let until = stored.committed_on(broker, replica);
            for (&offset, &digest) in replica.records.range(..until.0) {
                let (other, known) = *all.entry(offset).or_insert((broker, digest));
                if known != digest {
                    return Some(format!(
                        "{partition}: brokers {other} and {broker} differ at {offset}"
                    ));
                }
            }
        }
        if stored.is_compacted {
            return None;
        }
        stored.replicas.iter().find_map(|&(broker, replica)| {
            // Check only up to the log end on disk, because a follower outside the ISR may know of committed records
            // that it has not fsynced yet.
            let until = stored.committed_on(broker, replica).min(replica.end);
            let mut held = all.range(replica.start.0..until.0.max(replica.start.0));
            let (offset, (other, _)) =
                held.find(|(offset, _)| !replica.records.contains_key(offset))?;
            Some(format!("{partition}: broker {broker} lacks {offset} of broker {other}"))
        })
    }
}

/// Checks that the compacted replicas whose logs end at the high watermark agree on the latest record of each key, and
/// on which keys are deleted.
#[derive(Debug)]
pub struct SameTables;

impl Invariant for SameTables {
    fn rule(&self) -> &'static str {
        "compacted replicas have the same value for each key"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(stored) = *observation else { return None };
        let partition = stored.partition;
        let mut level = stored.replicas.iter().filter(|(broker, replica)| {
            stored.is_compacted
                && partition.is_candidate(*broker)
                && replica.end == stored.committed
        });
        let first = level.next()?;
        let mut pairs = level.flat_map(|other| [(first, other), (other, first)]);
        pairs.find_map(|((has, own), (lacks, other))| {
            let (_, offset) =
                own.table.iter().find(|(key, offset)| other.table.get(key) != Some(offset))?;
            Some(format!("{partition}: offset {offset} counts on broker {has}, and not on {lacks}"))
        })
    }
}

/// The leader epochs in a log never decrease, and none exceeds the partition's current leader epoch.
#[derive(Debug)]
pub struct EpochsInOrder;

impl Invariant for EpochsInOrder {
    fn rule(&self) -> &'static str {
        "the epochs of a log never fall"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(StoredReplicas { partition, replicas, .. }) = *observation else {
            return None;
        };
        let newest = &partition.state.leader_epoch;
        let (broker, replica) = replicas
            .iter()
            .find(|(_, replica)| !replica.epochs.iter().chain([newest]).is_sorted())?;
        Some(format!("{partition}: broker {broker} has {:?}", replica.epochs))
    }
}

/// Checks that a log's leader epoch cache matches the epoch of each batch. Otherwise followers would truncate their
/// logs at wrong offsets.
#[derive(Debug)]
pub struct EpochsMatchBatches;

impl Invariant for EpochsMatchBatches {
    fn rule(&self) -> &'static str {
        "a log knows the epoch of each batch"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(StoredReplicas { partition, replicas, .. }) = *observation else {
            return None;
        };
        replicas.iter().find_map(|(broker, replica)| {
            Some(format!("{partition}: broker {broker} errs at {}", replica.wrong_epoch?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::image::PartitionImage;
    use headwater_types::{LeaderEpoch, Offset};

    fn healthy_replica() -> Replica {
        let (records, table) = ([(0, 10), (1, 11)].into(), [(7, 1)].into());
        Replica { end: EndOffset(2), records, table, ..Replica::default() }
    }

    /// Whether `replica` breaks a rule when it is in the ISR together with a healthy replica.
    fn breaks(mut rule: impl Invariant, replica: &Replica, is_compacted: bool) -> bool {
        let (isr, leader_epoch) = (vec![BrokerId(1), BrokerId(2)], LeaderEpoch(5));
        let (state, sound) =
            (PartitionImage { isr, leader_epoch, ..Default::default() }, healthy_replica());
        let replicas = vec![(BrokerId(1), &sound), (BrokerId(2), replica)];
        let partition = PartitionView { topic: "stable-0", ..PartitionView::example(&state) };
        let stored = StoredReplicas { partition, replicas, committed: EndOffset(2), is_compacted };
        rule.see(&Observation::Stored(&stored)).is_some()
    }

    #[test]
    fn a_short_log_is_reported() {
        assert!(!breaks(CommittedIsHeld, &healthy_replica(), false));
        assert!(breaks(
            CommittedIsHeld,
            &Replica { end: EndOffset(1), ..healthy_replica() },
            false
        ));
    }

    #[test]
    fn compaction_may_remove_a_record_and_not_change_it() {
        let lacking = Replica { records: [(1, 11)].into(), ..healthy_replica() };
        assert!(breaks(SameRecords, &lacking, false));
        assert!(!breaks(SameRecords, &lacking, true));
        assert!(breaks(
            SameRecords,
            &Replica { records: [(1, 12)].into(), ..healthy_replica() },
            true
        ));
    }

    #[test]
    fn a_key_that_only_one_replica_has_is_reported() {
        assert!(!breaks(SameTables, &healthy_replica(), true));
        for table in [BTreeMap::new(), [(7, 1), (8, 0)].into()] {
            assert!(breaks(SameTables, &Replica { table, ..healthy_replica() }, true));
        }
    }

    #[test]
    fn epochs_never_fall_or_exceed_the_leader_epoch() {
        let broken = [[1, 5], [2, 1], [1, 6]].map(|epochs| {
            let replica = Replica { epochs: epochs.map(LeaderEpoch).into(), ..healthy_replica() };
            breaks(EpochsInOrder, &replica, false)
        });
        assert_eq!(broken, [false, true, true]);
    }

    #[test]
    fn a_wrongly_advanced_log_start_is_reported() {
        assert!(!breaks(KeptFronts, &healthy_replica(), false));
        assert!(breaks(KeptFronts, &Replica { start: Offset(1), ..healthy_replica() }, false));
    }
}
