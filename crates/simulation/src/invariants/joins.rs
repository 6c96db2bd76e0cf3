//! Checks how followers join the ISR.

use super::{Invariant, Sight};
use headwater_metadata::image::PartitionImage;
use headwater_types::{BrokerId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// A follower joins the ISR only if a leader requested that with the follower's current broker epoch (KIP-903). The
/// leader knows nothing about the follower's log after a restart.
#[derive(Debug, Default)]
pub struct CurrentJoins {
    /// The ISR members that leaders have requested, each with its broker epoch.
    wished: BTreeSet<(TopicPartition, BrokerId, i64)>,
    in_sync: BTreeMap<TopicPartition, Vec<BrokerId>>,
}

impl CurrentJoins {
    /// Records a partition's ISR. Returns a follower that joined with a broker epoch that no leader requested.
    fn stranger(
        &mut self,
        id: TopicPartition,
        state: &PartitionImage,
        epoch_of: impl Fn(BrokerId) -> Option<i64>,
    ) -> Option<BrokerId> {
        let before = self.in_sync.insert(id, state.isr.clone())?;
        let followers = state.isr.iter().copied().filter(|one| state.leader != Some(*one));
        followers.filter(|one| !before.contains(one)).find(|one| {
            epoch_of(*one).is_none_or(|epoch| !self.wished.contains(&(id, *one, epoch)))
        })
    }
}

impl Invariant for CurrentJoins {
    fn rule(&self) -> &'static str {
        "no broker joins the in-sync set under an old broker epoch"
    }

    fn see(&mut self, sight: &Sight<'_>) -> Option<String> {
        match *sight {
            Sight::Wished(wish) => {
                let members = wish.new_isr.iter();
                self.wished.extend(members.map(|&(broker, epoch)| (wish.partition, broker, epoch)));
                None
            }
            Sight::QuorumRecovered => {
                self.in_sync.clear();
                None
            }
            Sight::Decided { partition, image } => {
                let epoch_of = |broker| image.broker(broker).map(|known| known.epoch);
                let broker = self.stranger(partition.id, partition.state, epoch_of)?;
                Some(format!("{partition}: no leader has asked for this run of broker {broker}"))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::Known;

    #[test]
    fn an_isr_request_counts_only_for_the_broker_epoch_that_it_names() {
        let strangers = [7, 8].map(|epoch| {
            let state = |isr: &[i32]| PartitionImage {
                leader: Some(BrokerId(1)),
                isr: isr.iter().copied().map(BrokerId).collect(),
                ..PartitionImage::default()
            };
            let id = Known::example(&state(&[])).id;
            let mut rule = CurrentJoins::default();
            rule.wished.insert((id, BrokerId(2), 7));
            assert_eq!(rule.stranger(id, &state(&[1]), |_| Some(epoch)), None);
            rule.stranger(id, &state(&[1, 2]), |_| Some(epoch))
        });
        assert_eq!(strangers, [None, Some(BrokerId(2))]);
    }
}
