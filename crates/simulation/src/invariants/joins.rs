//! Checks how followers join the ISR.

use super::{Invariant, Observation};
use headwater_metadata::image::PartitionImage;
use headwater_types::{BrokerId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// Checks that a follower joins the ISR only if a leader proposed it with the follower's current broker epoch
/// (KIP-903). A proposal from before the follower's restart relies on stale knowledge of its log.
#[derive(Debug, Default)]
pub struct CurrentJoins {
    /// The ISR members that leaders have requested, each with its broker epoch.
    proposed: BTreeSet<(TopicPartition, BrokerId, i64)>,
    in_sync: BTreeMap<TopicPartition, Vec<BrokerId>>,
}

impl CurrentJoins {
    /// Records a partition's ISR, and returns a follower that has wrongly joined it, if any. A join is valid only if a
    /// leader proposed it with the follower's current broker epoch.
    fn unrequested_join(
        &mut self,
        id: TopicPartition,
        state: &PartitionImage,
        epoch_of: impl Fn(BrokerId) -> Option<i64>,
    ) -> Option<BrokerId> {
        let before = self.in_sync.insert(id, state.isr.clone())?;
        let followers = state.isr.iter().copied().filter(|one| state.leader != Some(*one));
        followers.filter(|one| !before.contains(one)).find(|one| {
            epoch_of(*one).is_none_or(|epoch| !self.proposed.contains(&(id, *one, epoch)))
        })
    }
}

impl Invariant for CurrentJoins {
    fn rule(&self) -> &'static str {
        "no broker joins the in-sync set under an old broker epoch"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        match *observation {
            Observation::Wished(proposal) => {
                let members = proposal.new_isr.iter();
                self.proposed
                    .extend(members.map(|&(broker, epoch)| (proposal.partition, broker, epoch)));
                None
            }
            Observation::QuorumRecovered => {
                self.in_sync.clear();
                None
            }
            Observation::Decided { partition, image } => {
                let epoch_of = |broker| image.broker(broker).map(|known| known.epoch);
                let broker = self.unrequested_join(partition.id, partition.state, epoch_of)?;
                Some(format!("{partition}: no leader has asked for this run of broker {broker}"))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::PartitionView;

    #[test]
    fn an_isr_request_counts_only_for_the_broker_epoch_that_it_names() {
        let strangers = [7, 8].map(|epoch| {
            let state = |isr: &[i32]| PartitionImage {
                leader: Some(BrokerId(1)),
                isr: isr.iter().copied().map(BrokerId).collect(),
                ..PartitionImage::default()
            };
            let id = PartitionView::example(&state(&[])).id;
            let mut rule = CurrentJoins::default();
            rule.proposed.insert((id, BrokerId(2), 7));
            assert_eq!(rule.unrequested_join(id, &state(&[1]), |_| Some(epoch)), None);
            rule.unrequested_join(id, &state(&[1, 2]), |_| Some(epoch))
        });
        assert_eq!(strangers, [None, Some(BrokerId(2))]);
    }
}
