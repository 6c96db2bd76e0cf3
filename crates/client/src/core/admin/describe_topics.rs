//! DescribeTopicPartitions with pagination, and a fallback to Metadata for older brokers.
//!
//! [`TopicPages`] holds the results so far and the next cursor. Each page is a separate operation, so a retry never
//! restarts from the first page.

use super::{brokers, text};
use crate::core::limits::PARTITIONS_PER_PAGE;
use crate::core::operation::{Answers, Operation, single_key};
use crate::core::{
    AdminError, Destination, MetadataRequestFor, Refusal, Subject, metadata_request,
};
use headwater_protocol::Request;
use headwater_protocol::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic, TopicRequest,
};
use headwater_protocol::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// A topic with its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    /// Its name.
    pub name: String,
    /// The topic id, or zero if the broker sends none.
    pub id: TopicId,
    /// Whether it is an internal topic.
    pub internal: bool,
    /// Its partitions, by index.
    pub partitions: Vec<PartitionDescription>,
}

/// A partition with its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDescription {
    /// The partition index.
    pub index: i32,
    /// Its leader, if it has one.
    pub leader: Option<BrokerId>,
    /// The leader epoch, if the broker reports it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas (ISR).
    pub in_sync: Vec<BrokerId>,
    /// The eligible leader replicas (KIP-966), which have left the ISR but still hold every acknowledged record. `None`
    /// if the broker does not report them.
    pub eligible: Option<Vec<BrokerId>>,
    /// The last known eligible leader replicas, from before all of them were lost. `None` if the broker does not report
    /// them.
    pub last_known_eligible: Option<Vec<BrokerId>>,
    /// The offline replicas.
    pub offline: Vec<BrokerId>,
}

/// Where a page begins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageCursor {
    /// The topic's name.
    pub topic: String,
    /// The index of the page's first partition in that topic.
    pub partition: i32,
}

/// One page: some partitions of some topics, and where the next page begins.
#[derive(Debug)]
pub struct TopicPage {
    topics: Vec<(String, Result<TopicDescription, Refusal>)>,
    next: Option<PageCursor>,
}

/// Merges the paginated DescribeTopicPartitions responses for a set of topics.
#[derive(Debug)]
pub struct TopicPages {
    requested: Vec<String>,
    next: Option<DescribeTopicPage>,
    found: BTreeMap<String, Result<TopicDescription, AdminError>>,
}

impl TopicPages {
    /// Starts at the first page of these topics.
    pub fn new(topics: impl IntoIterator<Item = String>) -> Self {
        // Sort the names, because the broker pages through them in order and a cursor skips all earlier names.
        let requested: Vec<String> =
            topics.into_iter().collect::<BTreeSet<_>>().into_iter().collect();
        let next = (!requested.is_empty())
            .then(|| DescribeTopicPage { topics: requested.clone(), cursor: None });
        Self { requested, next, found: BTreeMap::new() }
    }

    /// The next page to request, or `None` after the last page.
    pub fn next(&self) -> Option<&DescribeTopicPage> {
        self.next.as_ref()
    }

    /// Adds the response to the request from [`TopicPages::next`].
    pub fn handle_response(&mut self, page: TopicPage) {
        for (name, outcome) in page.topics {
            match (self.found.get_mut(&name), outcome) {
                (Some(Ok(known)), Ok(more)) => known.partitions.extend(more.partitions),
                (_, outcome) => {
                    self.found.insert(name, outcome.map_err(AdminError::from));
                }
            }
        }
        let before = self.next.take().and_then(|page| page.cursor);
        // Stop paging if the cursor has not advanced, because the client would otherwise loop forever.
        let further = page.next.filter(|cursor| before.as_ref() < Some(cursor));
        self.next = further.map(|cursor| DescribeTopicPage {
            topics: self.requested.iter().filter(|name| **name >= cursor.topic).cloned().collect(),
            cursor: Some(cursor),
        });
    }

    /// The result for each topic.
    pub fn finish(mut self) -> BTreeMap<String, Result<TopicDescription, AdminError>> {
        for name in self.requested {
            self.found.entry(name.clone()).or_insert_with(|| {
                let api = DescribeTopicPartitionsRequest::KEY;
                Err(AdminError::NotAnswered { api, subject: Subject::Topic(name) })
            });
        }
        for topic in self.found.values_mut().flatten() {
            topic.partitions.sort_by_key(|partition| partition.index);
        }
        self.found
    }
}

/// The operation that requests one page of DescribeTopicPartitions results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeTopicPage {
    topics: Vec<String>,
    cursor: Option<PageCursor>,
}

impl Operation for DescribeTopicPage {
    type Value = TopicPage;
    type Request = DescribeTopicPartitionsRequest;

    single_key!(AnyBroker, |_| Subject::Request);

    fn request(
        &self,
        _keys: &[()],
        _version: i16,
    ) -> Result<DescribeTopicPartitionsRequest, &'static str> {
        Ok(DescribeTopicPartitionsRequest {
            topics: self
                .topics
                .iter()
                .map(|name| TopicRequest { name: text(name), ..Default::default() })
                .collect(),
            response_partition_limit: PARTITIONS_PER_PAGE,
            cursor: self.cursor.as_ref().map(|cursor| Cursor {
                topic_name: text(&cursor.topic),
                partition_index: cursor.partition,
                ..Default::default()
            }),
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: DescribeTopicPartitionsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let topics = response.topics.into_iter().filter_map(paged_topic).collect();
        let next = response.next_cursor.map(|cursor| PageCursor {
            topic: cursor.topic_name.to_string(),
            partition: cursor.partition_index,
        });
        vec![((), Ok(TopicPage { topics, next }))]
    }
}

fn paged_topic(
    topic: DescribeTopicPartitionsResponseTopic,
) -> Option<(String, Result<TopicDescription, Refusal>)> {
    let name = topic.name.as_ref()?.to_string();
    let api = DescribeTopicPartitionsRequest::KEY;
    let subject = || Subject::Topic(name.clone());
    if let Some(refusal) = Refusal::from_code(api, subject, topic.error_code, None) {
        return Some((name, Err(refusal)));
    }
    let description = TopicDescription {
        name: name.clone(),
        id: topic.topic_id,
        internal: topic.is_internal,
        partitions: topic.partitions.iter().map(paged_partition).collect(),
    };
    Some((name, Ok(description)))
}

fn paged_partition(partition: &DescribeTopicPartitionsResponsePartition) -> PartitionDescription {
    PartitionDescription {
        index: partition.partition_index,
        leader: leader(partition.leader_id),
        leader_epoch: epoch(partition.leader_epoch),
        replicas: brokers(&partition.replica_nodes),
        in_sync: brokers(&partition.isr_nodes),
        eligible: partition.eligible_leader_replicas.as_deref().map(brokers),
        last_known_eligible: partition.last_known_elr.as_deref().map(brokers),
        offline: brokers(&partition.offline_replicas),
    }
}

/// Describes topics with a Metadata request, for brokers before Kafka 3.8.
#[derive(Clone, Debug, Default)]
pub struct DescribeTopicsByMetadata {
    /// The topics' names.
    pub topics: Vec<String>,
}

impl Operation for DescribeTopicsByMetadata {
    type Key = String;
    type Value = TopicDescription;
    type Request = MetadataRequest;

    fn keys(&self) -> Vec<String> {
        self.topics.clone()
    }

    fn subject(&self, key: &String) -> Subject {
        Subject::Topic(key.clone())
    }

    fn destination(&self, _key: &String) -> Destination {
        Destination::AnyBroker
    }

    fn request(&self, keys: &[String], version: i16) -> Result<MetadataRequest, &'static str> {
        Ok(metadata_request(&MetadataRequestFor::Topics(keys.to_vec()), version))
    }

    fn answered(
        &self,
        _keys: &[String],
        response: MetadataResponse,
        _version: i16,
    ) -> Answers<Self> {
        response.topics.iter().filter_map(metadata_topic).collect()
    }
}

fn metadata_topic(
    topic: &MetadataResponseTopic,
) -> Option<(String, Result<TopicDescription, Refusal>)> {
    let name = topic.name.as_ref()?.to_string();
    let subject = || Subject::Topic(name.clone());
    // Ignore LEADER_NOT_AVAILABLE, because a partition without a leader can still be described.
    let code = match ErrorCode::from_code(topic.error_code) {
        Some(ErrorCode::LeaderNotAvailable) => ErrorCode::None.code(),
        _ => topic.error_code,
    };
    if let Some(refusal) = Refusal::from_code(MetadataRequest::KEY, subject, code, None) {
        return Some((name, Err(refusal)));
    }
    let mut partitions: Vec<_> = topic.partitions.iter().map(metadata_partition).collect();
    partitions.sort_by_key(|partition| partition.index);
    let description = TopicDescription {
        name: name.clone(),
        id: topic.topic_id,
        internal: topic.is_internal,
        partitions,
    };
    Some((name, Ok(description)))
}

fn metadata_partition(partition: &MetadataResponsePartition) -> PartitionDescription {
    PartitionDescription {
        index: partition.partition_index,
        leader: leader(partition.leader_id),
        leader_epoch: epoch(partition.leader_epoch),
        replicas: brokers(&partition.replica_nodes),
        in_sync: brokers(&partition.isr_nodes),
        eligible: None,
        last_known_eligible: None,
        offline: brokers(&partition.offline_replicas),
    }
}

fn leader(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}

fn epoch(epoch: i32) -> Option<LeaderEpoch> {
    (epoch >= 0).then_some(LeaderEpoch(epoch))
}
