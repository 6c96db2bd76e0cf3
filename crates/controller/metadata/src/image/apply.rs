//! Applies records to images. This is the only way in which an image changes.
//!
//! `apply` tolerates an overlap of a snapshot and the log, so removing something that does not exist is not an error.
//! It rejects unknown records, because skipping one would silently make this node's image differ from the others'.

use super::{
    BrokerImage, Changes, ConfigResource, ConfigResourceKind, Configs, Delta, Endpoint,
    FeatureRange, Image, MemberImage, PartitionImage, Position, TopicImage, has_collision_chars,
    normalize_name,
};
use crate::extension::{OpenKind, Record, TierTopic};
use crate::record::{
    BrokerRecord, ConfigRecord, Kind, MetadataRecord, PartitionRecord, TopicRecord, uuid,
};
use crate::version;
use headwater_types::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use rpds::VectorSync;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A record that cannot be applied: the log is damaged or written by a newer version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// This version does not know the record's kind.
    #[error("a record of a kind that this version does not know")]
    UnknownKind,
    /// A number outside its type's range.
    #[error("the {field} of a {record} record is out of range: {value}")]
    OutOfRange {
        /// The record's kind.
        record: &'static str,
        /// The name of the field that is out of range.
        field: &'static str,
        /// The field's value.
        value: i64,
    },
    /// The record refers to a topic that does not exist.
    #[error("a record for topic {topic}, which does not exist")]
    NoSuchTopic {
        /// The topic's id.
        topic: TopicId,
    },
    /// The record's partition index would leave a gap in the topic's partition numbering.
    #[error("a record for partition {partition} of topic {topic}, which has {count}")]
    PartitionGap {
        /// The topic's id.
        topic: TopicId,
        /// The record's partition.
        partition: i32,
        /// The topic's partition count.
        count: usize,
    },
    /// Another topic already has this name.
    #[error("a record for a topic named {name:?}, which another topic is already")]
    NameTaken {
        /// The duplicate topic name.
        name: String,
    },
    /// The record has a different cluster id than this cluster.
    #[error("a record for cluster {found:?} in the log of cluster {expected:?}")]
    OtherCluster {
        /// This cluster's id.
        expected: String,
        /// The cluster id in the record.
        found: String,
    },
}

/// The image after one record; for several, an [`ImageBuilder`] is cheaper.
///
/// # Errors
///
/// The record cannot be applied. Treat the metadata as unreadable from this record on.
pub fn apply(image: &Image, record: &MetadataRecord) -> Result<Image, ApplyError> {
    let mut builder = ImageBuilder::new(image);
    builder.apply(record)?;
    Ok(builder.finish(image.position()))
}

/// Builds an image. Each record is visible as soon as it is applied.
#[derive(Clone, Debug)]
pub struct ImageBuilder {
    image: Image,
    changes: Changes,
}

impl ImageBuilder {
    /// Starts from an image.
    pub fn new(image: &Image) -> Self {
        Self { image: image.clone(), changes: Changes::default() }
    }

    /// The image with the records applied so far. Its metadata log position is not updated until `finish`.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Returns the finished image, at this position in the metadata log.
    pub fn finish(mut self, position: Position) -> Image {
        self.image.position = position;
        self.image
    }

    /// The finished image, and how it differs from `base`, the builder's starting image.
    pub fn finish_with_delta(self, base: &Image, position: Position) -> (Image, Delta) {
        let changes = self.changes.clone();
        let image = self.finish(position);
        let delta = changes.delta(base, &image);
        (image, delta)
    }

    /// Applies one record.
    ///
    /// # Errors
    ///
    /// The record cannot be applied. Earlier records stay applied.
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        let kind = record.kind.as_ref().ok_or(ApplyError::UnknownKind)?;
        match OpenKind::read(kind) {
            Ok(OpenKind::Plain(kind)) => self.plain(kind)?,
            Ok(OpenKind::Extension(record)) => {
                if let Record::TierTopic(TierTopic { topic_id, .. })
                | Record::RemoveTierTopic(topic_id) = &record
                {
                    self.changes.topics.insert(*topic_id);
                }
                self.image.extensions.apply(record);
            }
            // The record is from a newer version, so skip it. This is safe, because the controller then rejects the
            // whole image for its unsupported `headwater.version`. An error here would look like corruption instead.
            Err(_) if self.image.feature_level(version::FEATURE) > version::SUPPORTED.max_level => {
            }
            Err(_) => return Err(ApplyError::UnknownKind),
        }
        Ok(())
    }

    fn plain(&mut self, kind: &Kind) -> Result<(), ApplyError> {
        match kind {
            Kind::Cluster(record) => self.cluster(&record.cluster_id)?,
            Kind::FeatureLevel(record) => {
                let level = narrow("feature level", "level", record.level)?;
                self.changes.features = true;
                if level == 0 {
                    self.image.features.remove_mut(record.name.as_str());
                } else {
                    self.image.features.insert_mut(record.name.as_str().into(), level);
                }
            }
            Kind::Broker(record) => self.broker(record)?,
            Kind::RemoveBroker(record) => {
                let id = BrokerId(record.broker_id);
                self.changes.brokers.insert(id);
                self.image.brokers.remove_mut(&id);
            }
            Kind::Member(record) => {
                let member = MemberImage::from_record(record)?;
                self.image.members.insert_mut(member.node, member);
            }
            Kind::RemoveMember(record) => {
                self.image.members.remove_mut(&BrokerId(record.node_id));
            }
            Kind::Topic(record) => self.topic(record)?,
            Kind::RemoveTopic(record) => self.remove_topic(uuid(record.topic_id)),
            Kind::Partition(record) => self.partition(record)?,
            Kind::Config(record) => self.config(record)?,
            Kind::ProducerIds(record) => {
                self.image.next_producer_id =
                    self.image.next_producer_id.max(record.next_producer_id);
            }
            Kind::BrokerEpoch(record) => {
                self.image.last_broker_epoch = self.image.last_broker_epoch.max(record.last_epoch);
            }
        }
        Ok(())
    }

    fn cluster(&mut self, id: &str) -> Result<(), ApplyError> {
        match &self.image.cluster_id {
            Some(known) if &**known != id => {
                Err(ApplyError::OtherCluster { expected: known.to_string(), found: id.to_owned() })
            }
            Some(_) => Ok(()),
            None => {
                self.image.cluster_id = Some(id.into());
                self.changes.cluster_id = true;
                Ok(())
            }
        }
    }

    fn broker(&mut self, record: &BrokerRecord) -> Result<(), ApplyError> {
        let broker = broker_image(record)?;
        self.image.last_broker_epoch = self.image.last_broker_epoch.max(broker.epoch);
        self.changes.brokers.insert(broker.id);
        self.image.brokers.insert_mut(broker.id, Arc::new(broker));
        Ok(())
    }

    fn topic(&mut self, record: &TopicRecord) -> Result<(), ApplyError> {
        let id = uuid(record.topic_id);
        if self.image.topic_ids.get(record.name.as_str()).is_some_and(|&known| known != id) {
            return Err(ApplyError::NameTaken { name: record.name.clone() });
        }
        if self.image.topics.contains_key(&id) {
            // Ignore a topic that already exists, because a snapshot may overlap with the log that follows it.
            return Ok(());
        }
        let name: Arc<str> = record.name.as_str().into();
        if has_collision_chars(&name) {
            self.update_colliding_names(&name, |names| names.insert(Arc::clone(&name)));
        }
        self.image.topic_ids.insert_mut(Arc::clone(&name), id);
        self.image.deleted_topics.remove(id);
        let configs = Arc::new(Configs::new());
        let partitions = VectorSync::new_sync();
        self.image.topics.insert_mut(id, Arc::new(TopicImage { id, name, configs, partitions }));
        self.changes.topics.insert(id);
        Ok(())
    }

    fn remove_topic(&mut self, id: TopicId) {
        // Record the deletion even if the topic is unknown, because a snapshot lists deleted topics without creating
        // them first.
        self.image.deleted_topics.insert(id);
        let Some(topic) = self.image.topics.get(&id).map(Arc::clone) else { return };
        self.changes.topics.insert(id);
        self.image.topics.remove_mut(&id);
        self.image.extensions.mirrors.cuts.remove_mut(&id);
        self.image.extensions.balancer.remove_topic(id);
        self.image.topic_ids.remove_mut(&*topic.name);
        if has_collision_chars(&topic.name) {
            self.update_colliding_names(&topic.name, |names| names.remove(&topic.name));
        }
        self.image.partition_count =
            self.image.partition_count.saturating_sub(topic.partition_count());
    }

    /// Applies `change` to the set of topic names that equal `name` when `.` and `_` are treated as the same character.
    fn update_colliding_names(
        &mut self,
        name: &str,
        change: impl FnOnce(&mut BTreeSet<Arc<str>>) -> bool,
    ) {
        let unified: Arc<str> = normalize_name(name).into();
        let known = &mut self.image.normalized_names;
        let mut names = known.get(&unified).map(Arc::clone).unwrap_or_default();
        change(Arc::make_mut(&mut names));
        if names.is_empty() {
            known.remove_mut(&unified);
        } else {
            known.insert_mut(unified, names);
        }
    }

    /// Returns the topic for modification, cloning it first if another image shares it.
    fn topic_mut(&mut self, id: TopicId) -> Result<&mut TopicImage, ApplyError> {
        self.changes.topics.insert(id);
        match self.image.topics.get_mut(&id) {
            Some(topic) => Ok(Arc::make_mut(topic)),
            None => Err(ApplyError::NoSuchTopic { topic: id }),
        }
    }

    fn partition(&mut self, record: &PartitionRecord) -> Result<(), ApplyError> {
        let id = uuid(record.topic_id);
        let partition = PartitionImage::from_record(record);
        if !partition.is_reassigning() {
            let key = TopicPartition { topic: id, partition: PartitionIndex(record.partition) };
            self.image.extensions.balancer.end_move(key, &partition.replicas);
        }
        let topic = self.topic_mut(id)?;
        let count = topic.partitions.len();
        let gap = ApplyError::PartitionGap { topic: id, partition: record.partition, count };
        let index = usize::try_from(record.partition).map_err(|_| gap.clone())?;
        if index < count {
            topic.partitions.set_mut(index, partition);
        } else if index == count {
            topic.partitions.push_back_mut(partition);
            self.image.partition_count = self.image.partition_count.saturating_add(1);
        } else {
            return Err(gap);
        }
        Ok(())
    }

    fn config(&mut self, record: &ConfigRecord) -> Result<(), ApplyError> {
        let out_of_range = ApplyError::OutOfRange {
            record: "config",
            field: "resource type",
            value: record.resource_type.into(),
        };
        let kind = i8::try_from(record.resource_type)
            .ok()
            .and_then(ConfigResourceKind::from_code)
            .ok_or(out_of_range)?;
        if kind == ConfigResourceKind::Topic {
            let topic = self.topic_mut(uuid(record.topic_id))?;
            set_config(Arc::make_mut(&mut topic.configs), record);
            return Ok(());
        }
        let resource = ConfigResource { kind, name: record.resource_name.as_str().into() };
        let mut configs = self.image.configs.0.get(&resource).map(Arc::clone).unwrap_or_default();
        set_config(Arc::make_mut(&mut configs), record);
        if configs.is_empty() {
            self.image.configs.0.remove_mut(&resource);
        } else {
            self.image.configs.0.insert_mut(resource.clone(), configs);
        }
        self.changes.configs.insert(resource);
        Ok(())
    }
}

fn set_config(configs: &mut Configs, record: &ConfigRecord) {
    match &record.value {
        Some(value) => {
            configs.insert(record.name.as_str().into(), value.as_str().into());
        }
        None => {
            configs.remove(record.name.as_str());
        }
    }
}

fn narrow(record: &'static str, field: &'static str, value: i32) -> Result<i16, ApplyError> {
    i16::try_from(value).map_err(|_| ApplyError::OutOfRange { record, field, value: value.into() })
}

fn broker_image(record: &BrokerRecord) -> Result<BrokerImage, ApplyError> {
    let endpoints = record.endpoints.iter().map(|one| Endpoint::from_record(one, "broker"));
    let features = record.features.iter().map(|range| {
        let min_level = narrow("broker", "feature level", range.min_level)?;
        let max_level = narrow("broker", "feature level", range.max_level)?;
        Ok((range.name.as_str().into(), FeatureRange { min_level, max_level }))
    });
    Ok(BrokerImage {
        id: BrokerId(record.broker_id),
        epoch: record.epoch,
        incarnation_id: uuid(record.incarnation_id),
        endpoints: endpoints.collect::<Result<_, ApplyError>>()?,
        features: features.collect::<Result<_, ApplyError>>()?,
        rack: record.rack.as_deref().map(Arc::from),
        log_dirs: record.log_dirs.iter().map(|&id| id.into()).collect(),
        fenced: record.fenced,
        in_controlled_shutdown: record.in_controlled_shutdown,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{
        BrokerEpochRecord, ClusterRecord, EndpointRecord, FeatureLevelRecord, FeatureRangeRecord,
        Id, MetadataEntry, ProducerIdsRecord, RemoveBrokerRecord, RemoveTopicRecord,
    };
    use proptest::collection::vec;
    use proptest::prelude::*;
    use prost::Message as _;

    fn number() -> impl Strategy<Value = i32> {
        prop_oneof![Just(0), Just(1), Just(-1), Just(i32::MAX), Just(i32::MIN), -3..5i32]
    }

    fn long() -> impl Strategy<Value = i64> {
        prop_oneof![Just(0), Just(-1), Just(i64::MAX), Just(i64::MIN), 0..9i64]
    }

    fn id() -> impl Strategy<Value = Option<Id>> {
        proptest::option::of((0..3u64, 0..3u64).prop_map(|(high, low)| Id { high, low }))
    }

    fn text() -> impl Strategy<Value = String> {
        prop_oneof![Just("a.b".to_owned()), Just("a_b".to_owned()), Just(String::new()), ".{0,9}"]
    }

    /// Generates arbitrary metadata records, including invalid ones that a corrupt or malicious log might contain.
    fn record() -> impl Strategy<Value = MetadataRecord> {
        let kind = prop_oneof![
            text().prop_map(|cluster_id| Kind::Cluster(ClusterRecord { cluster_id })),
            (text(), number())
                .prop_map(|(name, level)| Kind::FeatureLevel(FeatureLevelRecord { name, level })),
            (number(), long(), any::<u32>(), number(), vec(id(), 0..3)).prop_map(
                |(broker_id, epoch, port, code, ids)| Kind::Broker(BrokerRecord {
                    broker_id,
                    epoch,
                    incarnation_id: ids.first().copied().flatten(),
                    endpoints: vec![EndpointRecord {
                        port,
                        security_protocol: code,
                        ..EndpointRecord::default()
                    }],
                    features: vec![FeatureRangeRecord {
                        max_level: code,
                        ..FeatureRangeRecord::default()
                    }],
                    log_dirs: ids.into_iter().flatten().collect(),
                    ..BrokerRecord::default()
                })
            ),
            number().prop_map(|broker_id| Kind::RemoveBroker(RemoveBrokerRecord { broker_id })),
            (id(), text()).prop_map(|(topic_id, name)| Kind::Topic(TopicRecord { topic_id, name })),
            (id(), text()).prop_map(|(topic_id, name)| Kind::Topic(TopicRecord { topic_id, name })),
            id().prop_map(|topic_id| Kind::RemoveTopic(RemoveTopicRecord { topic_id })),
            (id(), number(), vec(number(), 0..3), vec(id(), 0..5), number()).prop_map(
                |(topic_id, partition, ids, directories, epoch)| Kind::Partition(PartitionRecord {
                    topic_id,
                    partition,
                    replicas: ids.clone(),
                    directories: directories.into_iter().flatten().collect(),
                    isr: ids,
                    leader: epoch,
                    leader_epoch: epoch,
                    ..PartitionRecord::default()
                })
            ),
            (number(), id(), text(), text(), proptest::option::of(text())).prop_map(
                |(resource_type, topic_id, resource_name, name, value)| {
                    let resource_type = if resource_type % 2 == 0 { 2 } else { resource_type };
                    Kind::Config(ConfigRecord {
                        resource_type,
                        topic_id,
                        resource_name,
                        name,
                        value,
                    })
                }
            ),
            long().prop_map(|next_producer_id| {
                Kind::ProducerIds(ProducerIdsRecord {
                    next_producer_id,
                    ..ProducerIdsRecord::default()
                })
            }),
            long().prop_map(|last_epoch| Kind::BrokerEpoch(BrokerEpochRecord { last_epoch })),
        ];
        kind.prop_map(MetadataRecord::from)
    }

    proptest! {
        #[test]
        fn any_record_is_applied_or_refused(records in vec(record(), 0..60)) {
            let mut builder = ImageBuilder::new(&Image::default());
            let mut applied = Vec::new();
            for record in records {
                if builder.apply(&record).is_ok() {
                    applied.push(record);
                }
            }
            let image = builder.finish(Position::default());
            let count: usize = image.topics().map(|topic| topic.partition_count()).sum();
            prop_assert_eq!(image.partition_count(), count);
            // Rejected records must have had no effect.
            let mut again = ImageBuilder::new(&Image::default());
            for record in &applied {
                again.apply(record).unwrap();
            }
            prop_assert_eq!(again.finish(Position::default()), image);
        }

        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in vec(any::<u8>(), 0..200)) {
            let _ = MetadataEntry::decode(bytes.as_slice());
        }
    }
}
