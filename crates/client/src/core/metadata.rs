//! Builds the Metadata request for each version.

use headwater_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use headwater_protocol::wire::Str;

/// The topics to include in a Metadata request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataRequestFor {
    /// The brokers and the controller only.
    NoTopics,
    /// Every topic.
    AllTopics,
    /// These topics, by name.
    Topics(Vec<String>),
    /// These topics, by name. Missing topics are created if the brokers allow it (`auto.create.topics.enable`). Kafka's
    /// producers request metadata this way.
    TopicsToWrite(Vec<String>),
}

/// Builds a Metadata request for the `requested` topics.
pub fn metadata_request(requested: &MetadataRequestFor, version: i16) -> MetadataRequest {
    let named = |names: &[String]| {
        names
            .iter()
            .map(|name| MetadataRequestTopic {
                name: Some(Str::from(name.as_str())),
                ..Default::default()
            })
            .collect()
    };
    let topics = match requested {
        // In version 0 an empty list means all topics, and there is no way to request none.
        MetadataRequestFor::AllTopics if version == 0 => Some(Vec::new()),
        MetadataRequestFor::AllTopics => None,
        MetadataRequestFor::NoTopics => Some(Vec::new()),
        MetadataRequestFor::Topics(names) | MetadataRequestFor::TopicsToWrite(names) => {
            Some(named(names))
        }
    };
    let create = matches!(requested, MetadataRequestFor::TopicsToWrite(_));
    MetadataRequest {
        topics,
        // The field exists since version 4. Before that, only the broker's setting applies.
        allow_auto_topic_creation: create || version < 4,
        ..Default::default()
    }
}
