//! Converts an image back into records, which are the contents of a snapshot.

use super::{BrokerImage, ConfigResourceKind, Configs, Endpoint, Image};
use crate::record::{
    BrokerEpochRecord, BrokerRecord, ClusterRecord, ConfigRecord, FeatureLevelRecord,
    FeatureRangeRecord, Id, Kind, MetadataRecord, ProducerIdsRecord, RemoveTopicRecord,
    TopicRecord,
};

impl Image {
    /// The records that rebuild this image from an empty one, in order.
    ///
    /// ```
    /// use headwater_metadata::image::{Image, ImageBuilder};
    ///
    /// let image = Image::default();
    /// let mut again = ImageBuilder::new(&Image::default());
    /// for record in image.to_records() {
    ///     again.apply(&record).unwrap();
    /// }
    /// assert_eq!(again.finish(image.position()), image);
    /// ```
    pub fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let cluster = self
            .cluster_id
            .iter()
            .map(|id| Kind::Cluster(ClusterRecord { cluster_id: id.to_string() }));
        let counters = [
            Kind::BrokerEpoch(BrokerEpochRecord { last_epoch: self.last_broker_epoch }),
            Kind::ProducerIds(ProducerIdsRecord {
                next_producer_id: self.next_producer_id,
                broker_id: -1,
                broker_epoch: -1,
            }),
        ];
        let features = self.features().map(|(name, level)| {
            let record = FeatureLevelRecord { name: name.to_string(), level: level.into() };
            Kind::FeatureLevel(record)
        });
        let brokers = self.brokers().map(|broker| Kind::Broker(broker.to_record()));
        let configs = self.configs.0.iter().flat_map(|(resource, configs)| {
            config_records(resource.kind, None, &resource.name, configs)
        });
        let topics = self.topics.values().flat_map(|topic| {
            let record =
                TopicRecord { topic_id: Some(topic.id.into()), name: topic.name.to_string() };
            let configs = config_records(
                ConfigResourceKind::Topic,
                Some(topic.id.into()),
                "",
                &topic.configs,
            );
            let partitions = topic
                .partitions()
                .map(|(index, partition)| Kind::Partition(partition.to_record(topic.id, index)));
            std::iter::once(Kind::Topic(record)).chain(configs).chain(partitions)
        });
        let deleted = self
            .deleted_topics
            .oldest_first()
            .map(|id| Kind::RemoveTopic(RemoveTopicRecord { topic_id: Some(id.into()) }));
        cluster
            .chain(counters)
            .chain(features)
            .chain(self.members().map(|member| Kind::Member(member.to_record())))
            .chain(brokers)
            .chain(configs)
            .chain(topics)
            .chain(deleted)
            .chain(self.extensions.to_records().map(|record| record.wrap()))
            .map(MetadataRecord::from)
    }
}

fn config_records<'a>(
    kind: ConfigResourceKind,
    topic_id: Option<Id>,
    resource_name: &'a str,
    configs: &'a Configs,
) -> impl Iterator<Item = Kind> + 'a {
    configs.iter().map(move |(name, value)| {
        Kind::Config(ConfigRecord {
            resource_type: kind.code().into(),
            topic_id,
            resource_name: resource_name.to_owned(),
            name: name.to_string(),
            value: Some(value.to_string()),
        })
    })
}

impl BrokerImage {
    /// The record with this broker's full state.
    pub fn to_record(&self) -> BrokerRecord {
        BrokerRecord {
            broker_id: self.id.0,
            epoch: self.epoch,
            incarnation_id: Some(self.incarnation_id.into()),
            endpoints: self.endpoints.iter().map(Endpoint::to_record).collect(),
            features: self
                .features
                .iter()
                .map(|(name, range)| FeatureRangeRecord {
                    name: name.to_string(),
                    min_level: range.min_level.into(),
                    max_level: range.max_level.into(),
                })
                .collect(),
            rack: self.rack.as_deref().map(str::to_owned),
            log_dirs: self.log_dirs.iter().map(|&id| id.into()).collect(),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
        }
    }
}
