//! Lists all topics with a Metadata request.

use crate::core::operation::{Answers, Operation, key_result, single_key};
use crate::core::{MetadataRequestFor, Subject, metadata_request};
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use headwater_types::TopicId;

/// One entry in the list of topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicListing {
    /// The topic's name.
    pub name: String,
    /// The topic id, or zero if the broker sends none.
    pub id: TopicId,
    /// Whether it is an internal topic, e.g. `__consumer_offsets`.
    pub internal: bool,
    /// The topic's partition count.
    pub partitions: usize,
    /// The number of replicas per partition, or the smallest number if they differ.
    pub replication_factor: usize,
}

/// Lists every topic that the caller may see.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListTopics;

impl Operation for ListTopics {
    type Value = Vec<TopicListing>;
    type Request = MetadataRequest;

    single_key!(AnyBroker, |_| Subject::Cluster);

    fn request(&self, _keys: &[()], version: i16) -> Result<MetadataRequest, &'static str> {
        Ok(metadata_request(&MetadataRequestFor::AllTopics, version))
    }

    fn answered(&self, _keys: &[()], response: MetadataResponse, _version: i16) -> Answers<Self> {
        let mut topics: Vec<_> = response
            .topics
            .iter()
            .filter_map(|topic| {
                let replicas = topic.partitions.iter().map(|each| each.replica_nodes.len());
                Some(TopicListing {
                    name: topic.name.as_ref()?.to_string(),
                    id: topic.topic_id,
                    internal: topic.is_internal,
                    partitions: topic.partitions.len(),
                    replication_factor: replicas.min().unwrap_or(0),
                })
            })
            .collect();
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        vec![key_result(self, (), response.error_code, None, topics)]
    }
}
