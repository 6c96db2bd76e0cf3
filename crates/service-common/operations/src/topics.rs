//! Describes topics: their configs, replicas, offsets and compaction.

use crate::reassign::pinning;
use crate::report::noted;
use crate::{Error, ItemError};
use headwater_client::AdminClient;
use headwater_client::admin::{
    Compaction, ConfigResource, ConfigSource, DescribeConfigs, DescribeLogDirs, ListOffsets,
    OffsetSpec, PartitionDescription, PartitionKey, TopicDescription,
};
use headwater_types::{BrokerId, ErrorCode};
use serde::Serialize;
use std::collections::BTreeMap;

/// The most topics whose pins are read at a time.
const PIN_TOPICS_MAX: usize = 1_000;

/// The partitions and the details that a report has.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Only partitions with fewer replicas in sync than they have.
    pub under_replicated: bool,
    /// Only partitions without a leader.
    pub unavailable: bool,
    /// Also where each partition's log begins and ends.
    pub offsets: bool,
}

/// Some topics.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The topics, by name.
    pub topics: Vec<Topic>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// One topic.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id, if the broker tells it.
    pub id: Option<String>,
    /// Whether the brokers keep their own state in it.
    pub internal: bool,
    /// Configs that were set on the topic itself.
    pub configs: BTreeMap<String, Option<String>>,
    #[serde(skip)]
    compacted: bool,
    /// The partitions, in order.
    pub partitions: Vec<Partition>,
    /// The reason, if the cluster has refused this item.
    pub error: Option<ItemError>,
}

/// One partition.
#[derive(Clone, Debug, Serialize)]
pub struct Partition {
    /// The partition's number.
    pub partition: i32,
    /// The broker that leads it.
    pub leader: Option<i32>,
    /// Rises with each new leader.
    pub leader_epoch: Option<i32>,
    /// Its brokers, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The replicas in sync.
    pub isr: Vec<i32>,
    /// Eligible leader replicas; null where the broker does not say.
    pub elr: Option<Vec<i32>>,
    /// Replicas that were eligible until they stopped uncleanly.
    pub last_known_elr: Option<Vec<i32>>,
    /// Replicas whose broker or log folder is down.
    pub offline_replicas: Vec<i32>,
    /// Whether an operator has placed it, so that the balancer moves it only to heal.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub pinned: bool,
    /// Present if [`Options::offsets`] is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offsets: Option<Offsets>,
    /// Of a compacted topic, where the broker tells it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compaction: Option<Compacted>,
}

/// The bounds of a log.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Offsets {
    /// The first offset.
    pub earliest: Option<i64>,
    /// The offset behind the last record.
    pub latest: Option<i64>,
}

/// The state of a log's compaction.
#[derive(Clone, Debug, Serialize)]
pub struct Compacted {
    /// The share of the bytes that is not compacted yet, 0 to 1.
    pub dirty_ratio: f64,
    /// Everything before it was compacted once.
    pub clean_end: i64,
    /// When a compaction ended last, since the broker's start.
    pub last_ms: Option<i64>,
    /// Whether the cleaner has failed on this log.
    pub uncleanable: bool,
}

impl From<Compaction> for Compacted {
    fn from(told: Compaction) -> Self {
        Self {
            dirty_ratio: told.dirty_ratio(),
            clean_end: told.clean_end,
            last_ms: told.last_ms,
            uncleanable: told.is_uncleanable,
        }
    }
}

impl Report {
    fn partition(&mut self, key: &PartitionKey) -> Option<&mut Partition> {
        let topic = self.topics.iter_mut().find(|topic| topic.name == key.topic)?;
        topic.partitions.iter_mut().find(|each| each.partition == key.partition)
    }
}

/// Describes these topics. An empty list means all that are not internal.
///
/// # Errors
/// No broker says which topics exist.
pub async fn describe(
    admin: &AdminClient,
    names: &[String],
    options: &Options,
) -> Result<Report, Error> {
    let topics = if names.is_empty() {
        let all = admin.list_topics().await?;
        all.into_iter().filter(|topic| !topic.internal).map(|topic| topic.name).collect()
    } else {
        names.to_vec()
    };
    let mut errors = Vec::new();
    let mut report = Report::default();
    for (name, outcome) in admin.describe_topics(topics).await {
        match outcome {
            Ok(topic) => report.topics.push(options.described(&topic)),
            Err(error) => {
                let error = Some(noted(&mut errors, error));
                report.topics.push(Topic { name, error, ..Default::default() });
            }
        }
    }
    let filtered = options.under_replicated || options.unavailable;
    if filtered {
        report.topics.retain(|topic| topic.error.is_some() || !topic.partitions.is_empty());
    }
    add_configs(admin, &mut report, &mut errors).await;
    add_compaction(admin, &mut report, &mut errors).await;
    add_pins(admin, &mut report).await;
    if options.offsets {
        add_offsets(admin, &mut report, &mut errors).await;
    }
    Ok(Report { errors, ..report })
}

impl Options {
    fn described(&self, topic: &TopicDescription) -> Topic {
        let wanted = |partition: &&PartitionDescription| {
            let under_replicated = partition.in_sync.len() < partition.replicas.len();
            (!self.under_replicated || under_replicated)
                && (!self.unavailable || partition.leader.is_none())
        };
        Topic {
            name: topic.name.clone(),
            id: (!topic.id.is_zero()).then(|| topic.id.to_string()),
            internal: topic.internal,
            partitions: topic.partitions.iter().filter(wanted).map(partition).collect(),
            ..Default::default()
        }
    }
}

fn partition(partition: &PartitionDescription) -> Partition {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
    Partition {
        partition: partition.index,
        leader: partition.leader.map(|broker| broker.0),
        leader_epoch: partition.leader_epoch.map(|epoch| epoch.0),
        replicas: ids(&partition.replicas),
        isr: ids(&partition.in_sync),
        elr: partition.eligible.as_deref().map(ids),
        last_known_elr: partition.last_known_eligible.as_deref().map(ids),
        offline_replicas: ids(&partition.offline),
        pinned: false,
        offsets: None,
        compaction: None,
    }
}

async fn add_configs(admin: &AdminClient, report: &mut Report, errors: &mut Vec<Error>) {
    let there = report.topics.iter().filter(|topic| topic.error.is_none());
    let resources: BTreeMap<_, _> =
        there.map(|topic| (ConfigResource::topic(topic.name.as_str()), None)).collect();
    if resources.is_empty() {
        return;
    }
    let call = DescribeConfigs { resources, ..Default::default() };
    for (resource, outcome) in admin.describe_configs(call).await {
        match outcome {
            Ok(entries) => {
                let topic = report.topics.iter_mut().find(|topic| topic.name == resource.name);
                let compacted = entries.iter().any(|entry| {
                    let value = entry.value.as_deref().unwrap_or_default();
                    entry.name == "cleanup.policy" && value.contains("compact")
                });
                let set = entries
                    .into_iter()
                    .filter(|entry| entry.source == ConfigSource::DynamicTopic)
                    .map(|entry| (entry.name, entry.value));
                if let Some(topic) = topic {
                    topic.configs = set.collect();
                    topic.compacted = compacted;
                }
            }
            Err(error) => errors.push(error.into()),
        }
    }
}

/// Apache Kafka has no pins, and does not know the request.
async fn add_pins(admin: &AdminClient, report: &mut Report) {
    for topics in report.topics.chunks_mut(PIN_TOPICS_MAX) {
        let known = topics.iter().filter(|topic| topic.error.is_none());
        let pins = pinning::pinned(admin, known.map(|topic| topic.name.as_str())).await;
        for topic in topics {
            for partition in &mut topic.partitions {
                partition.pinned =
                    pins.contains(&PartitionKey::new(&topic.name, partition.partition));
            }
        }
    }
}

/// Asks the leaders of compacted topics how far they are.
async fn add_compaction(admin: &AdminClient, report: &mut Report, errors: &mut Vec<Error>) {
    let mut led: BTreeMap<BrokerId, Vec<PartitionKey>> = BTreeMap::new();
    for topic in report.topics.iter().filter(|topic| topic.compacted) {
        for partition in &topic.partitions {
            let Some(leader) = partition.leader else { continue };
            let key = PartitionKey::new(topic.name.as_str(), partition.partition);
            led.entry(BrokerId(leader)).or_default().push(key);
        }
    }
    for (broker, replicas) in led {
        let call = DescribeLogDirs { brokers: vec![broker], replicas: Some(replicas) };
        for (_, outcome) in admin.describe_log_dirs(call).await {
            let folders = match outcome {
                Ok(folders) => folders,
                // Who may see topics may not see brokers for that: the rest is told all the same.
                Err(error) if error.error_code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                    continue;
                }
                Err(error) => {
                    errors.push(error.into());
                    continue;
                }
            };
            for (key, replica) in folders.into_iter().flat_map(|folder| folder.replicas) {
                if let Some(partition) = report.partition(&key) {
                    partition.compaction = replica.compaction.map(Compacted::from);
                }
            }
        }
    }
}

async fn add_offsets(admin: &AdminClient, report: &mut Report, errors: &mut Vec<Error>) {
    for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
        let with_leader = report.topics.iter().flat_map(|topic| {
            let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
            led.map(|partition| PartitionKey::new(topic.name.as_str(), partition.partition))
        });
        let partitions: BTreeMap<_, _> = with_leader.map(|key| (key, spec)).collect();
        let call = ListOffsets { partitions, ..Default::default() };
        for (key, outcome) in admin.list_offsets(call).await {
            let listed = match outcome {
                Ok(listed) => listed,
                Err(error) => {
                    errors.push(error.into());
                    continue;
                }
            };
            if let Some(partition) = report.partition(&key) {
                let offsets = partition.offsets.get_or_insert_default();
                match spec {
                    OffsetSpec::Earliest => offsets.earliest = listed.offset,
                    _ => offsets.latest = listed.offset,
                }
            }
        }
    }
}
