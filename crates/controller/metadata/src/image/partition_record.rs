//! Converts a partition's metadata from and to its record.
//!
//! A record's `last_known_elr` holds the last leader, followed by `-1 - id` for each formerly in-sync replica. Release
//! 0.1.1 ignores the negative entries. It would mistake a plain id for the last leader, and elect it even with unclean
//! elections disabled. A negative entry that names a replica in the ISR is the next leader, which releases up to 0.1.3
//! drop with their next change. No other module knows this encoding.

use super::PartitionImage;
use crate::record::PartitionRecord;
use headwater_types::{BrokerId, DirectoryId, LeaderEpoch, PartitionIndex, TopicId};

impl PartitionImage {
    pub(super) fn from_record(record: &PartitionRecord) -> Self {
        let brokers = |ids: &[i32]| ids.iter().map(|&id| BrokerId(id)).collect::<Vec<_>>();
        let mut directories: Vec<DirectoryId> =
            record.directories.iter().map(|&id| id.into()).collect();
        directories.resize(record.replicas.len(), DirectoryId::ZERO);
        let (former_isr, last_known_elr): (Vec<i32>, Vec<i32>) =
            record.last_known_elr.iter().partition(|&&id| id < 0);
        let isr = brokers(&record.isr);
        let mut former_isr: Vec<_> = former_isr.into_iter().map(|id| BrokerId(-1 - id)).collect();
        let next_leader = former_isr.pop_if(|id| isr.contains(id));
        Self {
            replicas: brokers(&record.replicas),
            directories,
            isr,
            elr: brokers(&record.elr),
            last_known_elr: brokers(&last_known_elr),
            adding_replicas: brokers(&record.adding_replicas),
            removing_replicas: brokers(&record.removing_replicas),
            leader: (record.leader >= 0).then_some(BrokerId(record.leader)),
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: record.partition_epoch,
            leader_recovering: record.leader_recovering,
            former_isr,
            next_leader,
        }
    }

    /// The record that replaces the whole state of the partition.
    pub fn to_record(&self, topic: TopicId, index: PartitionIndex) -> PartitionRecord {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect::<Vec<_>>();
        let next_leader = self.next_leader.filter(|id| self.isr.contains(id));
        let mut last_known_elr = ids(&self.last_known_elr);
        last_known_elr.extend(self.former_isr.iter().chain(&next_leader).map(|id| -1 - id.0));
        PartitionRecord {
            topic_id: Some(topic.into()),
            partition: index.0,
            replicas: ids(&self.replicas),
            directories: self.directories.iter().map(|&id| id.into()).collect(),
            isr: ids(&self.isr),
            elr: ids(&self.elr),
            last_known_elr,
            adding_replicas: ids(&self.adding_replicas),
            removing_replicas: ids(&self.removing_replicas),
            leader: self.leader.map_or(-1, |id| id.0),
            leader_epoch: self.leader_epoch.0,
            partition_epoch: self.partition_epoch,
            leader_recovering: self.leader_recovering,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::{Image, apply, delta};
    use crate::record::{Kind, MetadataRecord, TopicRecord};
    use headwater_types::Uuid;

    const TOPIC: TopicId = Uuid([7; 16]);
    const FIRST: PartitionIndex = PartitionIndex(0);

    fn record(last_known_elr: &[i32]) -> MetadataRecord {
        MetadataRecord::from(Kind::Partition(PartitionRecord {
            topic_id: Some(TOPIC.into()),
            last_known_elr: last_known_elr.to_vec(),
            leader: -1,
            ..PartitionRecord::default()
        }))
    }

    fn image_with(last_known_elr: &[i32]) -> Image {
        let topic = Kind::Topic(TopicRecord { topic_id: Some(TOPIC.into()), name: "t".into() });
        let image = apply(&Image::default(), &topic.into()).unwrap();
        apply(&image, &record(last_known_elr)).unwrap()
    }

    #[test]
    fn negative_entries_are_hidden_from_the_field_and_exported_unchanged() {
        let cases: [[&[i32]; 3]; 4] = [
            [&[], &[], &[]],
            [&[0], &[0], &[]],
            [&[3, -3, -2], &[3], &[2, 1]],
            [&[-1, i32::MIN], &[], &[0, i32::MAX]],
        ];
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        for [stored, public, former] in cases {
            let image = image_with(stored);
            let topic = image.topic(TOPIC).unwrap();
            assert_eq!(topic.partition(FIRST).unwrap().last_known_elr, ids(public));
            assert_eq!(topic.partition(FIRST).unwrap().former_isr, ids(former));
            assert_eq!(image.to_records().last(), Some(record(stored)));
        }
    }

    #[test]
    fn images_differ_if_only_the_former_isr_differs() {
        let old = image_with(&[3, -2]);
        let new = apply(&old, &record(&[3])).unwrap();
        assert_ne!(new, old);
        assert_eq!(new, image_with(&[3]));
        assert_eq!(delta(&old, &new).topics_changed[0].partitions, [FIRST]);
    }
}
