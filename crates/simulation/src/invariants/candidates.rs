//! Invariants for the replicas that a clean leader election may choose: the ISR and the eligible leader replicas.

use super::{Invariant, Observation};

/// Checks that every replica in the ISR or ELR has all records below the highest high watermark that any replica has
/// ever known. This catches both a truncation of committed records and a leader that commits too early.
#[derive(Debug)]
pub struct CompleteCandidates;

impl Invariant for CompleteCandidates {
    fn rule(&self) -> &'static str {
        "a replica that may be elected has all committed records"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Running { partition, broker, log_end, committed, .. } = *observation
        else {
            return None;
        };
        (partition.is_candidate(broker) && log_end < committed)
            .then(|| format!("{partition}: broker {broker} ends at {log_end} of {committed}"))
    }
}

/// Checks that the leader of the newest epoch never reports an end offset below the true high watermark. Otherwise the
/// latest offset in ListOffsets could move backwards after an election (KIP-207).
#[derive(Debug)]
pub struct KnownEnds;

impl Invariant for KnownEnds {
    fn rule(&self) -> &'static str {
        "a leader tells no end before the committed records"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Running { partition, high_watermark, committed, tells_end, .. } =
            *observation
        else {
            return None;
        };
        (tells_end && high_watermark < committed)
            .then(|| format!("{partition}: it tells {high_watermark} of {committed}"))
    }
}

/// The leader of the newest epoch must wait for every replica in the controller's ISR before it advances the high
/// watermark. This holds even before the leader learns of an ISR expansion, so it commits nothing that an ISR member
/// lacks (KIP-497).
#[derive(Debug)]
pub struct CountedCandidates;

impl Invariant for CountedCandidates {
    fn rule(&self) -> &'static str {
        "a leader waits for every replica that the controller has in sync"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Counts { partition, epoch, counted } = *observation else { return None };
        let mut in_sync =
            partition.state.isr.iter().filter(|_| epoch == partition.state.leader_epoch);
        let missing = in_sync.find(|broker| !counted.contains(broker))?;
        Some(format!("{partition}: the leader does not wait for broker {missing}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::PartitionView;
    use headwater_metadata::image::PartitionImage;
    use headwater_types::{BrokerId, EndOffset, LeaderEpoch};

    fn running(state: &PartitionImage, broker: i32, end: i64, tells_end: bool) -> Observation<'_> {
        let (partition, broker, end) =
            (PartitionView::example(state), BrokerId(broker), EndOffset(end));
        Observation::Running {
            partition,
            broker,
            log_end: end,
            high_watermark: end,
            committed: EndOffset(9),
            tells_end,
        }
    }

    #[test]
    fn a_new_leader_must_not_report_a_lagging_high_watermark() {
        let (state, mut rule) = (PartitionImage::default(), KnownEnds);
        let broken = [(1, 9, true), (2, 8, false), (2, 8, true), (2, 9, true)]
            .map(|(broker, end, tells)| rule.see(&running(&state, broker, end, tells)).is_some());
        assert_eq!(broken, [false, false, true, false]);
    }

    #[test]
    fn only_replicas_that_cannot_be_elected_may_lack_records() {
        let (isr, elr) = (vec![BrokerId(1)], vec![BrokerId(2)]);
        let state = PartitionImage { isr, elr, ..PartitionImage::default() };
        let mut rule = CompleteCandidates;
        let mut is_broken = |broker, end| rule.see(&running(&state, broker, end, false)).is_some();
        assert_eq!([is_broken(1, 9), is_broken(2, 9), is_broken(3, 8)], [false; 3]);
        assert_eq!([is_broken(1, 8), is_broken(2, 8)], [true; 2]);
    }

    #[test]
    fn only_the_leader_of_the_newest_epoch_must_wait_for_the_whole_isr() {
        let (all, leader_epoch) = ([1, 2, 3].map(BrokerId), LeaderEpoch(5));
        let state = PartitionImage { isr: all[..2].to_vec(), leader_epoch, ..Default::default() };
        let broken = [(5, 3), (5, 1), (4, 1)].map(|(epoch, count)| {
            let (partition, epoch) = (PartitionView::example(&state), LeaderEpoch(epoch));
            let counted = &all[..count];
            CountedCandidates.see(&Observation::Counts { partition, epoch, counted }).is_some()
        });
        assert_eq!(broken, [false, true, false]);
    }
}
