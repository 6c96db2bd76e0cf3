//! `headwater topic describe`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{JsonError, Table, conclude, joined, noted, printable};
use crate::time::age;
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{
    Compaction, ConfigResource, ConfigSource, DescribeConfigs, DescribeLogDirs, ListOffsets,
    OffsetSpec, PartitionDescription, PartitionKey, TopicDescription,
};
use headwater_types::{BrokerId, ErrorCode};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, Write};

/// Describes topics.
#[derive(Debug, Args)]
pub struct Describe {
    /// The topics' names [default: every topic that is not internal]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Only partitions with fewer replicas in sync than they have
    #[arg(long)]
    under_replicated: bool,

    /// Only partitions without a leader
    #[arg(long)]
    unavailable: bool,

    /// Also where each partition's log begins and ends
    #[arg(long)]
    offsets: bool,
}

#[derive(Debug, Default, Serialize)]
struct Report {
    topics: Vec<Topic>,
}

#[derive(Debug, Default, Serialize)]
struct Topic {
    name: String,
    id: Option<String>,
    internal: bool,
    /// Configs that were set on the topic itself.
    configs: BTreeMap<String, Option<String>>,
    #[serde(skip)]
    compacted: bool,
    partitions: Vec<Partition>,
    error: Option<JsonError>,
}

#[derive(Debug, Serialize)]
struct Partition {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    /// Eligible leader replicas; null where the broker does not say.
    elr: Option<Vec<i32>>,
    last_known_elr: Option<Vec<i32>>,
    offline_replicas: Vec<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offsets: Option<Offsets>,
    /// Of a compacted topic, where the broker tells it.
    #[serde(skip_serializing_if = "Option::is_none")]
    compaction: Option<Compacted>,
}

#[derive(Debug, Default, Serialize)]
struct Offsets {
    earliest: Option<i64>,
    latest: Option<i64>,
}

#[derive(Debug, Serialize)]
struct Compacted {
    /// The share of the bytes that is not compacted yet, 0 to 1.
    dirty_ratio: f64,
    /// Everything before it was compacted once.
    clean_end: i64,
    /// When a compaction ended last, since the broker's start.
    last_ms: Option<i64>,
    uncleanable: bool,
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

impl Describe {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let topics = if self.topics.is_empty() {
            let all = admin.list_topics().await?;
            all.into_iter().filter(|topic| !topic.internal).map(|topic| topic.name).collect()
        } else {
            self.topics.clone()
        };
        let mut failures = Vec::new();
        let mut report = Report::default();
        for (name, outcome) in admin.describe_topics(topics).await {
            match outcome {
                Ok(topic) => report.topics.push(self.described(&topic)),
                Err(error) => {
                    let error = Some(noted(&mut failures, error));
                    report.topics.push(Topic { name, error, ..Default::default() });
                }
            }
        }
        let filtered = self.under_replicated || self.unavailable;
        if filtered {
            report.topics.retain(|topic| topic.error.is_some() || !topic.partitions.is_empty());
        }
        add_configs(admin, &mut report, &mut failures).await;
        add_compaction(admin, &mut report, &mut failures).await;
        if self.offsets {
            add_offsets(admin, &mut report, &mut failures).await;
        }
        conclude(format, failures, &report, |report, out| {
            report.topics.iter().try_for_each(|topic| table(topic, self.offsets, out))
        })
    }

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
        offsets: None,
        compaction: None,
    }
}

async fn add_configs(admin: &AdminClient, report: &mut Report, failures: &mut Vec<Failure>) {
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
            Err(error) => failures.push(error.into()),
        }
    }
}

/// Asks the leaders of compacted topics how far they are.
async fn add_compaction(admin: &AdminClient, report: &mut Report, failures: &mut Vec<Failure>) {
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
                    failures.push(error.into());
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

async fn add_offsets(admin: &AdminClient, report: &mut Report, failures: &mut Vec<Failure>) {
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
                    failures.push(error.into());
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

fn table(topic: &Topic, offsets: bool, out: &mut dyn Write) -> io::Result<()> {
    // What went wrong stands on standard error.
    if topic.error.is_some() {
        return Ok(());
    }
    let internal = if topic.internal { "  (internal)" } else { "" };
    writeln!(out, "{}{internal}", topic.name)?;
    if let Some(id) = &topic.id {
        writeln!(out, "  id       {id}")?;
    }
    let configs = topic.configs.iter().map(|(name, value)| match value {
        Some(value) => format!("{name}={}", printable(value)),
        None => format!("{name} (hidden)"),
    });
    for (at, config) in configs.enumerate() {
        writeln!(out, "  {}{config}", if at == 0 { "configs  " } else { "         " })?;
    }
    let mut headings =
        vec![">PARTITION", ">LEADER", ">EPOCH", "REPLICAS", "ISR", "ELR", "LAST-ELR", "OFFLINE"];
    if offsets {
        headings.extend([">EARLIEST", ">LATEST"]);
    }
    let compaction = topic.partitions.iter().any(|partition| partition.compaction.is_some());
    if compaction {
        headings.extend([">DIRTY", ">CLEAN-END", ">CLEAN-AGE"]);
    }
    let mut table = Table::new(headings).indented(2);
    for partition in &topic.partitions {
        let mut cells = row(partition, offsets);
        if compaction {
            cells.extend(partition.compaction.as_ref().map(compaction_cells).unwrap_or_default());
        }
        table.row(cells);
    }
    table.write(out)?;
    writeln!(out)
}

fn row(partition: &Partition, offsets: bool) -> Vec<String> {
    let known = |list: &Option<Vec<i32>>| list.as_ref().map(joined_ids).unwrap_or_default();
    let number = |number: Option<i64>| number.map(|number| number.to_string()).unwrap_or_default();
    let mut cells = vec![
        partition.partition.to_string(),
        partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        number(partition.leader_epoch.map(i64::from)),
        joined_ids(&partition.replicas),
        joined_ids(&partition.isr),
        known(&partition.elr),
        known(&partition.last_known_elr),
        joined_ids(&partition.offline_replicas),
    ];
    if offsets {
        let offsets = partition.offsets.as_ref();
        cells.push(number(offsets.and_then(|offsets| offsets.earliest)));
        cells.push(number(offsets.and_then(|offsets| offsets.latest)));
    }
    cells
}

fn compaction_cells(compaction: &Compacted) -> [String; 3] {
    let last = match compaction.last_ms {
        _ if compaction.uncleanable => "failed".to_owned(),
        Some(last_ms) => age(last_ms),
        None => String::new(),
    };
    let dirty = format!("{:.0}%", compaction.dirty_ratio * 100.0);
    [dirty, compaction.clean_end.to_string(), last]
}

fn joined_ids(ids: &Vec<i32>) -> String {
    joined(ids)
}
