//! Invariants for cluster metadata: equal images on all machines, rising epochs and consistent replica sets.

use super::{Invariant, Observation};
use headwater_metadata::image::{Image, PartitionImage};
use headwater_types::{EndOffset, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of recent metadata images kept for comparison between machines.
const IMAGES_MAX: usize = 500;

/// Checks that all machines have the same metadata image at any given position of the metadata log.
#[derive(Debug, Default)]
pub struct SameMetadata {
    images: BTreeMap<EndOffset, Arc<Image>>,
}

impl Invariant for SameMetadata {
    fn rule(&self) -> &'static str {
        "metadata is the same everywhere"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Applied { machine, image } = *observation else { return None };
        if self.images.len() > IMAGES_MAX {
            self.images.pop_first();
        }
        let end = image.position().end;
        let known = self.images.entry(end).or_insert_with(|| Arc::clone(image));
        (known != image)
            .then(|| format!("{} has other metadata than others at {end}", machine.host()))
    }
}

/// Each change of a partition raises its partition epoch, and each change of its leader raises its leader epoch.
#[derive(Debug, Default)]
pub struct RisingEpochs {
    states: BTreeMap<TopicPartition, PartitionImage>,
}

impl Invariant for RisingEpochs {
    fn rule(&self) -> &'static str {
        "the epochs of a partition rise with its changes"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Decided { partition, .. } = *observation else { return None };
        let new = partition.state;
        if self.states.get(&partition.id) == Some(new) {
            return None;
        }
        let old = self.states.insert(partition.id, new.clone())?;
        let least = old.leader_epoch.0 + i32::from(new.leader != old.leader);
        (new.partition_epoch <= old.partition_epoch || new.leader_epoch.0 < least)
            .then(|| format!("{partition} follows {old:?}"))
    }
}

/// Checks that the producer id and broker epoch counters never decrease, even when a quorum is recovered from old
/// metadata. A decrease could assign an id or epoch twice.
#[derive(Debug, Default)]
pub struct RisingCounters {
    newest: Arc<Image>,
}

impl Invariant for RisingCounters {
    fn rule(&self) -> &'static str {
        "the counters of producer ids and broker epochs never fall"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Applied { image, .. } = *observation else { return None };
        if image.position().end <= self.newest.position().end {
            return None;
        }
        let counters = |image: &Image| (image.next_producer_id(), image.last_broker_epoch());
        let (old, new) = (counters(&self.newest), counters(image));
        self.newest = Arc::clone(image);
        (new.0 < old.0 || new.1 < old.1).then(|| format!("{new:?} follows {old:?}"))
    }
}

/// The leader is in the ISR. The ISR and the eligible leader replicas (ELR) are disjoint subsets of the assigned
/// replicas. No fenced broker is in the ISR. The ELR is empty if the ISR reaches `min.insync.replicas`.
#[derive(Debug)]
pub struct SoundSets;

impl Invariant for SoundSets {
    fn rule(&self) -> &'static str {
        "the sets of a partition's replicas fit each other"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Decided { partition, image } = *observation else { return None };
        let PartitionImage { replicas, isr, elr, leader, .. } = partition.state;
        let problem = if leader.is_some_and(|leader| !isr.contains(&leader)) {
            "the leader is not in sync"
        } else if isr.iter().chain(elr).any(|id| !replicas.contains(id)) {
            "a candidate is no replica"
        } else if isr.iter().any(|id| elr.contains(id)) {
            "a replica is in sync and eligible"
        } else if !elr.is_empty()
            && partition.min_isr(image).is_some_and(|minimum| isr.len() >= minimum)
        {
            "a replica is eligible while the leader commits without it"
        } else if isr.iter().any(|id| image.broker(*id).is_none_or(|broker| broker.fenced)) {
            "a fenced broker is in sync"
        } else {
            return None;
        };
        Some(format!("{partition}: {problem}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::PartitionView;
    use headwater_metadata::image::{ConfigResourceKind, apply};
    use headwater_metadata::record::{ConfigRecord, Kind, MetadataRecord, TopicRecord};
    use headwater_types::{BrokerId, LeaderEpoch, Uuid};

    fn see(rule: &mut dyn Invariant, state: &PartitionImage) -> Option<String> {
        rule.see(&Observation::Decided {
            partition: PartitionView::example(state),
            image: &Image::default(),
        })
    }

    #[test]
    fn a_new_leader_needs_both_epochs_to_rise() {
        let mut rule = RisingEpochs::default();
        let mut is_broken = |leader, epoch, partition_epoch| {
            let (leader, leader_epoch) = (Some(BrokerId(leader)), LeaderEpoch(epoch));
            let state =
                PartitionImage { leader, leader_epoch, partition_epoch, ..Default::default() };
            see(&mut rule, &state).is_some()
        };
        assert_eq!([is_broken(1, 0, 0), is_broken(1, 0, 0), is_broken(2, 1, 1)], [false; 3]);
        assert_eq!([is_broken(3, 1, 2), is_broken(1, 2, 2)], [true; 2]);
    }

    #[test]
    fn each_inconsistency_of_isr_and_elr_is_reported() {
        let one = || vec![BrokerId(1)];
        let sound = PartitionImage { replicas: one(), elr: one(), ..PartitionImage::default() };
        assert_eq!(see(&mut SoundSets, &sound), None);
        for (state, problem) in [
            (PartitionImage { leader: Some(BrokerId(1)), ..sound.clone() }, "not in sync"),
            (PartitionImage { replicas: Vec::new(), ..sound.clone() }, "no replica"),
            (PartitionImage { isr: one(), ..sound.clone() }, "and eligible"),
            (PartitionImage { isr: one(), elr: Vec::new(), ..sound }, "fenced"),
        ] {
            assert!(see(&mut SoundSets, &state).is_some_and(|told| told.contains(problem)));
        }
    }

    #[test]
    fn the_elr_must_be_empty_when_the_isr_is_large_enough() {
        let (isr, elr) = (vec![BrokerId(1)], vec![BrokerId(2)]);
        let replicas = vec![BrokerId(1), BrokerId(2)];
        let state = PartitionImage { replicas, isr, elr, ..PartitionImage::default() };
        let mut partition = PartitionView::example(&state);
        partition.id.topic = Uuid([7; 16]);
        let topic_id = Some(partition.id.topic.into());
        let (of_topic, of_cluster) = (ConfigResourceKind::Topic, ConfigResourceKind::Broker);
        for (owner, minimum, is_broken) in [
            (of_topic, "1", true),
            (of_topic, "2", false),
            (of_cluster, "1", true),
            (of_cluster, "2", false),
        ] {
            let records = [
                Kind::Topic(TopicRecord { topic_id, name: partition.topic.into() }),
                Kind::Config(ConfigRecord {
                    resource_type: owner.code().into(),
                    topic_id: topic_id.filter(|_| owner == of_topic),
                    name: "min.insync.replicas".into(),
                    value: Some(minimum.into()),
                    ..ConfigRecord::default()
                }),
            ];
            let image = records.into_iter().fold(Image::default(), |image, kind| {
                apply(&image, &MetadataRecord { kind: Some(kind) }).expect("applied")
            });
            let told = SoundSets.see(&Observation::Decided { partition, image: &image });
            assert_eq!(told.is_some_and(|told| told.contains("commits without it")), is_broken);
        }
    }
}
