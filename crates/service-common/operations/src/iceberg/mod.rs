//! The topics that have `headwater.iceberg.mode`: their settings, the names that follow from them, and their delay.
//!
//! It asks only the brokers. The sink commits an offset after the table has the records, so its group's lag is the table's.

pub mod gaps;

use crate::Error;
use crate::groups::places::logs;
use crate::groups::read_coverage;
use headwater_client::admin::{
    ConfigEntry, ConfigResource, DescribeConfigs, ListGroupOffsets, PartitionKey, TopicListing,
};
use headwater_client::{AdminClient, AdminError, Disposition, MetadataRequestFor};
use headwater_types::ErrorCode;
use headwater_types::drill::is_drill;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Only the connector of a topic's table has this setting. Its value is the topic's id.
pub const MARKER: &str = "headwater.iceberg.topic.id";

pub(crate) const MODE: &str = "headwater.iceberg.mode";
const PARTITION_SPEC: &str = "headwater.iceberg.partition.spec";
const TARGET_LAG: &str = "headwater.iceberg.target.lag.ms";
/// The topic's setting for the age of its table's snapshots. Its connector has it under the same name.
pub const HISTORY: &str = "headwater.iceberg.history.ms";
/// The same for the age of the rows.
pub const RETENTION: &str = "headwater.iceberg.retention.ms";
const CLEANUP_POLICY: &str = "cleanup.policy";
const MIRRORED: &str = "headwater.iceberg.mirrored";
const DEFAULT_TARGET_LAG_MS: u64 = 60_000;

/// The offsets of this group ask the workers to take tables over. Partition 0 of a table's topic has the
/// [`TakeOverRequest`] as its metadata. No topic has a `#`, so no table's connector uses the group.
pub const REQUEST_GROUP: &str = "connect-iceberg-#take-over";

/// One request asks for the settings of this many topics.
const TOPICS_AT_ONCE: usize = 500;

/// The number of fields in the mark that a sink stores as the metadata of its group's offset.
pub const MARK_PARTS: usize = 10;

/// The id of the cluster that follows such a mark, if the sink has inherited its positions from that cluster.
pub fn inherited_id(metadata: &str) -> Option<&str> {
    metadata.splitn(MARK_PARTS + 1, ';').nth(MARK_PARTS)
}

/// The settings of a topic that has a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TableSettings {
    /// It is never `disabled`.
    pub mode: String,
    /// It is empty for an unpartitioned table.
    pub partition_spec: String,
    /// The table may be so far behind.
    pub target_lag_ms: u64,
    /// The value of [`HISTORY`], unless the table keeps its own.
    #[serde(skip)]
    pub history_ms: Option<u64>,
    /// The value of [`RETENTION`], unless the rows stay.
    #[serde(skip)]
    pub retention_ms: Option<u64>,
    /// The topic's `cleanup.policy` has `compact`.
    #[serde(skip)]
    pub is_compacted: bool,
    /// A mirror has copied the settings.
    #[serde(skip)]
    pub is_mirrored: bool,
}

impl TableSettings {
    fn of(entries: &[ConfigEntry]) -> Option<Self> {
        let get = |name: &str| entries.iter().find(|it| it.name == name)?.value.clone();
        let millis = |name| get(name)?.trim().parse().ok();
        Some(Self {
            mode: get(MODE).filter(|it| it != "disabled")?,
            partition_spec: get(PARTITION_SPEC).unwrap_or_default(),
            target_lag_ms: millis(TARGET_LAG).unwrap_or(DEFAULT_TARGET_LAG_MS),
            history_ms: millis(HISTORY),
            retention_ms: millis(RETENTION),
            is_compacted: get(CLEANUP_POLICY).is_some_and(|it| it.contains("compact")),
            is_mirrored: get(MIRRORED).is_some_and(|it| it == "true"),
        })
    }
}

/// The progress of one table. A figure is missing if the brokers have not told it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct TableProgress {
    /// Whether a task reads the topic.
    pub is_served: Option<bool>,
    /// The records that the table lacks. A large number also counts transaction markers.
    pub lag: Option<i64>,
    /// The age of the first batch that the table lacks, by its timestamp. It needs READ on the topic.
    pub delay_ms: Option<u64>,
    /// The records in the dead letter topic.
    pub dead_letters: Option<i64>,
}

/// The reason why no task may write a topic's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The cluster is a drill, or has no id.
    Drill,
    /// The topic is a read-only copy, and has the settings of its source.
    Standby,
}

impl Hold {
    /// Its name in a task's status.
    pub fn name(self) -> &'static str {
        match self {
            Self::Drill => "drill",
            Self::Standby => "standby",
        }
    }
}

/// The request that a restore or a resume leaves in [`REQUEST_GROUP`].
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct TakeOverRequest {
    /// It is 1.
    pub version: u32,
    /// It counts only in this cluster, because mirrors copy offsets.
    pub cluster_id: String,
    /// It tells the request from earlier ones.
    pub time_ms: u64,
    /// The store may have come from any cluster.
    pub is_restore: bool,
    /// The offset beside it is the restored log's end. The topic's other partitions have such an offset too.
    #[serde(default)]
    pub has_end: bool,
}

/// The body of a request to take a table over.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct TakeOverOptions {
    /// Also take it from an owner that shows life.
    pub force: bool,
    /// Without it nothing changes.
    pub execute: bool,
}

/// The outcome of a take-over, or its plan.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct TakeOverReport {
    /// The cluster that had the table, in words. It is `None` if there was no table to take.
    pub owner: Option<String>,
    /// That cluster shows life, so nothing has changed.
    pub is_refused: bool,
    /// The offset at which each partition continues. It is empty if no offset changes.
    pub offsets: BTreeMap<i32, i64>,
}

/// The body of a request to replay a table's dead letters.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReplayOptions {
    /// Also write the dead letters whose record has left the topic.
    pub trust_dead_letters: bool,
}

/// The outcome of a replay.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct ReplayReport {
    /// The dead letters that have become rows.
    pub written: u64,
    /// Those that the table already had.
    pub present: u64,
    /// Those that it still lacks.
    pub failed: u64,
    /// The first of the failed ones.
    pub failures: Vec<ReplayFailure>,
    /// The table has all dead letters before these offsets, by partition of the dead letter topic.
    pub done_before: BTreeMap<i32, i64>,
}

/// A dead letter that a replay has not written.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct ReplayFailure {
    /// Its offset in the dead letter topic.
    pub dead_letter_offset: i64,
    /// The partition of the original record.
    pub partition: Option<i32>,
    /// The offset of the original record.
    pub offset: Option<i64>,
    /// The reason.
    pub reason: String,
}

/// The connector that writes a topic's table.
pub fn connector_name(topic: &str) -> String {
    format!("iceberg-{topic}")
}

/// The topic of the records that do not fit a topic's table.
pub fn dead_letter_topic(topic: &str) -> String {
    format!("{topic}.iceberg-dlq")
}

pub(crate) fn group_name(topic: &str) -> String {
    format!("connect-{}", connector_name(topic))
}

/// A table's name has only letters, digits and `_`. An ending lists the topic's separators, so no two topics share a name.
pub fn table_name(topic: &str) -> String {
    if !topic.contains(['.', '-']) && !topic.contains("__") {
        return topic.to_owned();
    }
    let separators = topic.chars().filter_map(|it| match it {
        '.' => Some('d'),
        '-' => Some('h'),
        '_' => Some('u'),
        _ => None,
    });
    format!("{}__{}", topic.replace(['.', '-'], "_"), String::from_iter(separators))
}

/// The settings of each topic. They are `None` only if the topic surely has no table, or does not exist.
pub async fn settings(
    admin: &AdminClient,
    topics: &[String],
) -> BTreeMap<String, Result<Option<TableSettings>, AdminError>> {
    let names = [MODE, PARTITION_SPEC, TARGET_LAG, HISTORY, RETENTION, CLEANUP_POLICY, MIRRORED];
    let names = Vec::from(names.map(str::to_owned));
    let mut all = BTreeMap::new();
    for topics in topics.chunks(TOPICS_AT_ONCE) {
        let mut call = DescribeConfigs::default();
        for topic in topics {
            call.resources.insert(ConfigResource::topic(topic.as_str()), Some(names.clone()));
        }
        for (resource, outcome) in admin.describe_configs(call).await {
            let outcome = match outcome {
                Ok(entries) => Ok(TableSettings::of(&entries)),
                Err(it) if it.error_code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
                Err(error) => Err(error),
            };
            all.insert(resource.name, outcome);
        }
    }
    all
}

/// Those of the topics whose table must not be written in this cluster.
///
/// # Errors
/// No broker answers, or the settings of a read-only copy cannot be read.
pub async fn held(
    admin: &AdminClient,
    topics: &[String],
) -> Result<BTreeMap<String, Hold>, AdminError> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    admin.client().refresh(&MetadataRequestFor::NoTopics).await?;
    if admin.client().cluster().cluster_id().is_none_or(is_drill) {
        return Ok(topics.iter().map(|it| (it.clone(), Hold::Drill)).collect());
    }
    let (mut copies, mut held) = (Vec::new(), BTreeMap::new());
    for some in topics.chunks(TOPICS_AT_ONCE) {
        let origins = match admin.mirror_origins(some).await {
            Err(error) if error.disposition() == Disposition::Fatal => BTreeMap::new(),
            origins => origins?,
        };
        copies.extend(origins.into_iter().filter(|it| it.1.is_read_only).map(|it| it.0));
    }
    for (topic, outcome) in settings(admin, &copies).await {
        // A mirror can copy a topic's connector before its settings.
        if outcome?.is_none_or(|it| it.is_mirrored) {
            held.insert(topic, Hold::Standby);
        }
    }
    Ok(held)
}

/// Whether a task reads each of these topics. The result lacks the [`held`] ones, and those whose group the brokers do
/// not describe.
pub async fn served(admin: &AdminClient, topics: &[String]) -> BTreeMap<String, bool> {
    let held = held(admin, topics).await.unwrap_or_default();
    let topics = Vec::from_iter(topics.iter().filter(|it| !held.contains_key(*it)).cloned());
    if topics.is_empty() {
        return BTreeMap::new();
    }
    let names: Vec<String> = topics.iter().map(|it| group_name(it)).collect();
    let groups = admin.describe_groups(names).await;
    let judge = |topic: &String| {
        let is_served = match groups.get(&group_name(topic))? {
            Ok(group) => !group.members.is_empty(),
            Err(error) if error.error_code() == Some(ErrorCode::GroupIdNotFound) => false,
            Err(_) => return None,
        };
        Some((topic.clone(), is_served))
    };
    topics.iter().filter_map(judge).collect()
}

/// The progress of the tables of `topics`. `listed` has the cluster's topics, and `errors` gets the reasons for missing figures.
pub async fn progress(
    admin: &AdminClient,
    listed: &[TopicListing],
    topics: &[String],
    errors: &mut Vec<Error>,
) -> BTreeMap<String, TableProgress> {
    if topics.is_empty() {
        return BTreeMap::new();
    }
    let counts: BTreeMap<&str, usize> =
        listed.iter().map(|it| (it.name.as_str(), it.partitions)).collect();
    let keys = |topic: &str| -> Vec<PartitionKey> {
        let count = counts.get(topic).copied().unwrap_or(0);
        (0..).take(count).map(|partition| PartitionKey::new(topic, partition)).collect()
    };
    let mut partitions = BTreeSet::new();
    for topic in topics {
        partitions.extend(keys(topic).into_iter().chain(keys(&dead_letter_topic(topic))));
    }
    // The offsets come first, so that none lies beyond its log's end.
    let groups = topics.iter().map(|it| group_name(it)).collect();
    let offsets =
        admin.list_group_offsets(ListGroupOffsets { groups, require_stable: false }).await;
    let logs = logs(admin, &partitions, errors).await;
    let mut missing = BTreeMap::new();
    for topic in topics {
        let committed = match offsets.get(&group_name(topic)) {
            Some(Ok(committed)) => Some(committed),
            Some(Err(error)) if error.error_code() != Some(ErrorCode::GroupIdNotFound) => {
                errors.push(error.clone().into());
                continue;
            }
            _ => None,
        };
        for key in keys(topic) {
            let Some(log) = logs.get(&key) else { continue };
            let next = committed.and_then(|it| it.get(&key)).map(|it| it.offset);
            let next = next.filter(|it| (log.start..=log.end).contains(it));
            missing.insert(key, next.unwrap_or(log.start)..log.end);
        }
    }
    let from: BTreeMap<PartitionKey, i64> =
        missing.iter().filter(|it| !it.1.is_empty()).map(|it| (it.0.clone(), it.1.start)).collect();
    let (read, served) = (read_coverage(admin, &from).await, served(admin, topics).await);
    let now_ms = headwater_client::environment::wall_time().as_millis();
    let now_ms = i64::try_from(now_ms).unwrap_or(i64::MAX);
    let lag_of = |key: &PartitionKey| -> Option<i64> {
        let range = missing.get(key)?.clone();
        Some(read.get(key).map_or(range.end - range.start, |it| it.count(range).records))
    };
    let of_topic = |topic: &String| {
        let (own, dead) = (keys(topic), keys(&dead_letter_topic(topic)));
        let lag: Option<i64> = own.iter().map(&lag_of).sum();
        let oldest_ms = own.iter().filter_map(|key| read.get(key)?.first_time_ms()).min();
        let age_ms = oldest_ms.map(|it| now_ms.saturating_sub(it).max(0).unsigned_abs());
        let progress = TableProgress {
            is_served: served.get(topic).copied(),
            lag,
            delay_ms: if lag == Some(0) { Some(0) } else { age_ms },
            dead_letters: dead.iter().map(|key| logs.get(key).map(|it| it.end - it.start)).sum(),
        };
        (topic.clone(), progress)
    };
    topics.iter().map(of_topic).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_topics_share_a_table() {
        let names = ["order_items", "shop.public.orders", "web-clicks", "a__b"].map(table_name);
        assert_eq!(names, ["order_items", "shop_public_orders__dd", "web_clicks__h", "a__b__uu"]);
        let (mut topics, mut tables) = (vec![String::new()], BTreeSet::new());
        for _ in 0..6 {
            let longer = |it: &String| ['.', '-', '_', 'd', 'u'].map(|end| format!("{it}{end}"));
            topics = topics.iter().flat_map(longer).collect();
            for topic in &topics {
                assert!(tables.insert(table_name(topic)), "{topic}");
            }
        }
    }
}
