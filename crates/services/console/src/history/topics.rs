//! The topics of a sample: their replicas from the metadata, and their logs from the leaders.

use super::Counted;
use super::sample::soon;
use super::tails::Tail;
use crate::failure::{Failure, Outcome};
use headwater_client::admin::{DescribeLogDirs, LogDirDescription};
use headwater_client::protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use headwater_client::protocol::messages::metadata::{MetadataResponse, MetadataResponseTopic};
use headwater_client::{AdminClient, BrokerId, Destination, Uuid};
use headwater_operations::services::{ServiceTopics, TopicKind};
use std::collections::BTreeMap;
use std::ops::Range;

/// The timestamps that stand for the two ends of a log in a request.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

pub(crate) struct TopicSample {
    pub(super) id: Uuid,
    pub partitions: usize,
    pub replicas: usize,
    /// Whether the brokers own it, or its name is like those of services.
    pub internal: bool,
    /// The content of the topic, if a service owns it.
    pub kind: Option<TopicKind>,
    /// Records a second.
    pub rate: Option<f64>,
    /// Whether `rate` is `None` because a leader has not answered, and not because the topic is new.
    pub(super) lacks_rate: bool,
    /// The number of partitions with a replica that is not in sync.
    pub under_replicated: usize,
    /// The number of partitions without a leader.
    pub offline: usize,
    /// By the partition's number.
    pub logs: Vec<Log>,
}

/// One partition, as its leader tells of it.
#[derive(Clone, Default)]
pub(crate) struct Log {
    leader: Option<BrokerId>,
    pub start: Option<i64>,
    pub end: Option<i64>,
    pub bytes: Option<i64>,
    pub rate: Option<f64>,
    pub(super) tail: Tail,
}

impl Log {
    pub(super) fn offsets(&self) -> Option<Range<i64>> {
        Some(self.start?..self.end?)
    }

    pub fn records(&self) -> Option<Counted> {
        Some(self.tail.coverage.count(self.offsets()?).into())
    }
}

impl TopicSample {
    fn new(name: &str, topic: &MetadataResponseTopic, of_services: &ServiceTopics) -> TopicSample {
        let all = || topic.partitions.iter();
        let kind = of_services.kind(name);
        let mut sample = TopicSample {
            id: topic.topic_id,
            partitions: all().len(),
            replicas: all().map(|it| it.replica_nodes.len()).min().unwrap_or(0),
            internal: topic.is_internal || name.starts_with('_') || kind.is_some(),
            kind,
            rate: None,
            lacks_rate: false,
            under_replicated: all()
                .filter(|it| it.isr_nodes.len() < it.replica_nodes.len())
                .count(),
            offline: all().filter(|it| it.leader_id < 0).count(),
            logs: vec![Log::default(); all().len()],
        };
        for partition in all() {
            if let Some(log) = sample.log_mut(partition.partition_index) {
                log.leader = Some(BrokerId(partition.leader_id));
            }
        }
        sample
    }

    pub fn log(&self, partition: i32) -> Option<&Log> {
        self.logs.get(usize::try_from(partition).ok()?)
    }

    /// The size of the leaders' logs, if all are known. It needs the permission `Describe` on the cluster.
    pub fn bytes(&self) -> Option<i64> {
        self.logs.iter().try_fold(0, |sum, log| Some(log.bytes?.saturating_add(sum)))
    }

    /// `None` unless all leaders have answered.
    pub fn records(&self) -> Option<Counted> {
        Counted::sum(self.logs.iter().map(Log::records).collect::<Option<Vec<_>>>()?)
    }

    pub(super) fn log_mut(&mut self, partition: i32) -> Option<&mut Log> {
        self.logs.get_mut(usize::try_from(partition).ok()?)
    }

    /// Without `seconds` the old rates stay.
    pub(super) fn add_rate(&mut self, old: &TopicSample, seconds: Option<f64>) {
        if self.id != old.id {
            return;
        }
        for (log, old) in self.logs.iter_mut().zip(&old.logs) {
            let grown =
                log.end.zip(old.end).map(|(new, old)| log.tail.coverage.count(old..new).records);
            log.rate = seconds.map_or(old.rate, |seconds| Some(grown? as f64 / seconds));
        }
        // A partition without a leader gets no records.
        let mut led = self.logs.iter().filter(|log| log.leader.is_some_and(|id| id.0 >= 0));
        self.rate = led.try_fold(0.0, |sum, log| Some(sum + log.rate?));
        self.lacks_rate = self.rate.is_none();
    }
}

pub(super) fn listed(
    metadata: &MetadataResponse,
    of_services: &ServiceTopics,
) -> BTreeMap<String, TopicSample> {
    let sampled = |topic: &MetadataResponseTopic| {
        let name = topic.name.as_deref()?;
        Some((name.to_owned(), TopicSample::new(name, topic, of_services)))
    };
    metadata.topics.iter().filter_map(sampled).collect()
}

/// One broker's answers about its logs.
pub(super) struct Logs {
    broker: BrokerId,
    starts: ListOffsetsResponse,
    ends: ListOffsetsResponse,
    folders: Vec<LogDirDescription>,
}

pub(super) async fn ask(
    admin: &AdminClient,
    broker: BrokerId,
    metadata: &MetadataResponse,
    has_sizes: bool,
) -> Outcome<Logs> {
    let offsets = |timestamp| async move {
        let request = request(broker, metadata, timestamp);
        soon(admin.client().call(&Destination::Broker(broker), &request)).await
    };
    let (starts, ends) = tokio::try_join!(offsets(EARLIEST), offsets(LATEST))?;
    let call =
        DescribeLogDirs { brokers: Vec::from_iter(has_sizes.then_some(broker)), replicas: None };
    let folders = soon(async { Ok::<_, Failure>(admin.describe_log_dirs(call).await) }).await;
    // Some hosted clusters tell no sizes at all.
    let folders = folders.unwrap_or_default().into_values().flatten().flatten().collect();
    Ok(Logs { broker, starts, ends, folders })
}

/// The admin client's own call would wait for partitions without a leader.
fn request(broker: BrokerId, metadata: &MetadataResponse, timestamp: i64) -> ListOffsetsRequest {
    let led = |topic: &MetadataResponseTopic| {
        let led = topic.partitions.iter().filter(|it| it.leader_id == broker.0);
        let partitions = Vec::from_iter(led.map(|it| ListOffsetsPartition {
            partition_index: it.partition_index,
            current_leader_epoch: -1,
            timestamp,
            ..Default::default()
        }));
        let name = topic.name.clone().filter(|_| !partitions.is_empty())?;
        Some(ListOffsetsTopic { name, partitions, ..Default::default() })
    };
    let topics = metadata.topics.iter().filter_map(led).collect();
    ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }
}

fn offsets(response: &ListOffsetsResponse) -> impl Iterator<Item = (&str, i32, i64)> {
    response.topics.iter().flat_map(|topic| {
        let known = topic.partitions.iter().filter(|it| it.error_code == 0 && it.offset >= 0);
        known.map(|it| (&*topic.name, it.partition_index, it.offset))
    })
}

impl Logs {
    pub fn add_to(self, topics: &mut BTreeMap<String, TopicSample>) {
        for (name, partition, end) in offsets(&self.ends) {
            if let Some(log) = topics.get_mut(name).and_then(|topic| topic.log_mut(partition)) {
                log.end = Some(end);
            }
        }
        for (name, partition, start) in offsets(&self.starts) {
            if let Some(log) = topics.get_mut(name).and_then(|topic| topic.log_mut(partition)) {
                log.start = Some(start);
            }
        }
        for (key, replica) in self.folders.iter().flat_map(|folder| &folder.replicas) {
            let Some(topic) = topics.get_mut(&key.topic) else { continue };
            let Some(log) = topic.log_mut(key.partition) else { continue };
            if log.leader == Some(self.broker) && !replica.future {
                log.bytes = Some(replica.size_bytes);
            }
        }
    }
}
