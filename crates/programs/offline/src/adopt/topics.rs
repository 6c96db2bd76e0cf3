//! Which partitions there are, and what would be done with each.

use super::place::Place;
use crate::Error;
use crate::system::{self, same_file};
use headwater_log::check::{RepairStep, SourcePartition, find_sources, plan_repair};
use headwater_log::{ActiveProducer, Disk};
use headwater_metadata::config::ConfigTable;
use headwater_types::{LeaderEpoch, ProducerId, TopicId};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

pub use headwater_types::topics::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};

/// How far producer ids jump ahead for that topic. It names producers that have written to no log.
const PRODUCER_ID_JUMP: i64 = 1 << 32;

/// The changes to the adopted topics that the caller allows.
#[derive(Clone, Copy, Debug)]
pub struct Allowed {
    /// Partitions that are missing in between are made, empty.
    pub fill_missing: bool,
    /// Open transactions are aborted.
    pub abort_transactions: bool,
    /// Their coordinator is adopted too. Then they stay open in any case, because only it knows how they must end.
    pub has_coordinator: bool,
}

/// Partitions of one topic at most, so that a wild name does not make a million empty ones.
const PARTITIONS_MAX: i32 = 10_000;

/// A topic that is to be adopted.
#[derive(Debug)]
pub struct TopicPlan {
    pub name: String,
    pub id: TopicId,
    pub new_id: bool,
    /// The folders lose the id that they name, because brokers would remove folders with that id.
    pub drops_id: bool,
    pub partitions: BTreeMap<i32, PartitionPlan>,
    /// Made empty.
    pub missing: Vec<i32>,
    pub config: Vec<(String, String)>,
    /// Why it is not adopted.
    pub refused: Vec<String>,
    pub adopted: bool,
}

/// One of its partitions.
#[derive(Debug)]
pub struct PartitionPlan {
    pub source: SourcePartition,
    pub how: How,
    pub bytes: u64,
    pub start: i64,
    pub end: i64,
    pub epoch: Option<LeaderEpoch>,
    pub last_producer: Option<ProducerId>,
    pub steps: Vec<RepairStep>,
    /// Transactions that were open when the other broker stopped.
    pub open_transactions: Vec<OpenTransaction>,
}

/// A transaction without an end.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct OpenTransaction {
    /// Its producer.
    pub producer_id: i64,
    /// The offset of its first record.
    pub first_offset: i64,
    /// Whether it is left to its coordinator.
    #[serde(skip)]
    pub is_kept: bool,
}

/// Which topics of the sources are wanted.
#[derive(Debug)]
pub struct Wanted<'a> {
    /// These; where none is named all but those of the brokers themselves.
    pub topics: &'a [String],
    /// Also the groups with their offsets.
    pub groups: bool,
    /// Also the transactional ids with their transactions.
    pub transactions: bool,
}

impl Wanted<'_> {
    fn includes(&self, topic: &str) -> bool {
        let is_named = match self.topics {
            [] => !topic.starts_with("__"),
            named => named.iter().any(|name| name == topic),
        };
        is_named
            || self.groups && topic == OFFSETS_TOPIC
            || self.transactions && topic == TRANSACTIONS_TOPIC
    }
}

/// What the sources hold.
#[derive(Debug)]
pub struct Found {
    pub topics: Vec<TopicPlan>,
    /// Groups have committed offsets there, and they are not wanted.
    pub groups_left: bool,
}

/// How it gets to its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    Copy,
    /// It was moved aside in the same log folder.
    Rename,
    /// It is there already, and only unknown.
    InPlace,
}

/// Finds the topics that paths hold.
pub fn find(disk: &dyn Disk, sources: &[PathBuf], wanted: &Wanted<'_>) -> Result<Found, Error> {
    let mut groups_left = false;
    let mut partitions = Vec::new();
    for path in sources {
        let found = find_sources(disk, path)?;
        if found.partitions.is_empty() {
            return Err(Error::EmptySource(path.clone()));
        }
        for partition in found.partitions {
            if wanted.includes(&partition.topic) {
                partitions.push(partition);
            } else {
                groups_left |= partition.topic == OFFSETS_TOPIC;
            }
        }
    }
    Ok(Found { topics: by_topic(partitions)?, groups_left })
}

/// Groups partitions by their topics.
pub fn by_topic(partitions: Vec<SourcePartition>) -> Result<Vec<TopicPlan>, Error> {
    let mut topics: BTreeMap<String, Vec<SourcePartition>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(partition.topic.clone()).or_default().push(partition);
    }
    topics.into_iter().map(|(name, found)| TopicPlan::new(name, found)).collect()
}

/// The configs that a broker gives to its own topics, which their folders do not hold. Without them
/// retention would delete what the broker keeps there.
pub fn configs_of(topic: &str) -> Vec<(String, String)> {
    let table = ConfigTable::get();
    let segment_bytes = match topic {
        OFFSETS_TOPIC => "offsets.topic.segment.bytes",
        TRANSACTIONS_TOPIC => "transaction.state.log.segment.bytes",
        SHARE_STATE_TOPIC => "share.coordinator.state.topic.segment.bytes",
        _ => return Vec::new(),
    };
    let default = table.broker(segment_bytes).and_then(|config| config.default_text());
    // The updates of a share partition have the same key, so compaction would lose them.
    let policy = if topic == SHARE_STATE_TOPIC { "delete" } else { "compact" };
    let mut configs = vec![
        ("cleanup.policy".to_owned(), policy.to_owned()),
        ("compression.type".to_owned(), "producer".to_owned()),
    ];
    configs.extend(default.map(|bytes| ("segment.bytes".to_owned(), bytes.to_owned())));
    if topic == SHARE_STATE_TOPIC {
        configs.extend(
            ["retention.bytes", "retention.ms"].map(|name| (name.to_owned(), "-1".to_owned())),
        );
    }
    if topic == TRANSACTIONS_TOPIC {
        let min_isr =
            table.broker("transaction.state.log.min.isr").and_then(|config| config.default_text());
        configs.extend(min_isr.map(|count| ("min.insync.replicas".to_owned(), count.to_owned())));
        configs.push(("unclean.leader.election.enable".to_owned(), "false".to_owned()));
    }
    configs
}

/// Keeps the producer ids that only an adopted coordinator knows from being handed out again.
pub fn reserve_producer_ids(topics: &mut [TopicPlan]) {
    let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
    let last = partitions.filter_map(|one| one.last_producer).max().map_or(0, |id| id.0);
    let coordinators = topics.iter_mut().filter(|topic| topic.name == TRANSACTIONS_TOPIC);
    for partition in coordinators.flat_map(|topic| topic.partitions.values_mut()) {
        partition.last_producer = Some(ProducerId(last.saturating_add(PRODUCER_ID_JUMP)));
    }
}

impl TopicPlan {
    fn new(name: String, found: Vec<SourcePartition>) -> Result<Self, Error> {
        let mut refused = Vec::new();
        let ids: BTreeSet<TopicId> = found.iter().filter_map(|one| one.topic_id).collect();
        if ids.len() > 1 {
            refused.push("its directories are of several topics of that name".to_owned());
        }
        let known = ids.first().copied();
        let id = match known {
            Some(id) => id,
            None => system::random_id()?,
        };
        let mut partitions = BTreeMap::new();
        for source in found {
            let index = source.partition.0;
            let plan = PartitionPlan {
                source,
                how: How::Copy,
                bytes: 0,
                start: 0,
                end: 0,
                epoch: None,
                last_producer: None,
                steps: Vec::new(),
                open_transactions: Vec::new(),
            };
            if let Some(other) = partitions.insert(index, plan) {
                let other: PartitionPlan = other;
                let folder = other.source.folder.display();
                refused.push(format!("partition {index} is named twice, also by {folder}"));
            }
        }
        Ok(Self {
            name,
            id,
            new_id: known.is_none(),
            drops_id: false,
            partitions,
            missing: Vec::new(),
            config: Vec::new(),
            refused,
            adopted: false,
        })
    }

    /// Looks into the folders and where they shall go.
    pub fn look(&mut self, place: &Place, options: Allowed) -> Result<(), Error> {
        let count = self.partitions.keys().next_back().map_or(0, |last| last.saturating_add(1));
        if count > PARTITIONS_MAX {
            self.refused.push(format!("it has {count} partitions, {PARTITIONS_MAX} at most"));
            return Ok(());
        }
        self.missing = (0..count).filter(|index| !self.partitions.contains_key(index)).collect();
        if !self.missing.is_empty() && !options.fill_missing {
            let missing: Vec<String> = self.missing.iter().map(i32::to_string).collect();
            let missing = missing.join(", ");
            self.refused.push(format!(
                "partitions {missing} are missing; --fill-missing makes them, empty"
            ));
        }
        for partition in self.partitions.values_mut() {
            let problems = partition.look(place, &self.name, options.has_coordinator)?;
            self.refused.extend(problems);
        }
        let has_open = |partition: &PartitionPlan| !partition.open_transactions.is_empty();
        if !options.abort_transactions
            && !options.has_coordinator
            && self.partitions.values().any(has_open)
        {
            self.refused.push(
                "transactions were open when the other broker stopped, and nothing would end them: \
                 consumers that read only committed records would wait for ever; \
                 --transactions takes their coordinator too, which ends them as it has decided; \
                 --abort-transactions aborts them, also if their commit was confirmed"
                    .to_owned(),
            );
        }
        for index in &self.missing {
            let there = place.data.join(format!("{}-{index}", self.name));
            if there.exists() {
                self.refused.push(format!("{} is there already", there.display()));
            }
        }
        Ok(())
    }
}

/// The log folders that the topics come from.
pub fn source_folders(topics: &[TopicPlan]) -> BTreeSet<PathBuf> {
    let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
    partitions.map(|partition| system::parent(&partition.source.folder)).collect()
}

impl PartitionPlan {
    /// Returns why it cannot be adopted.
    fn look(&mut self, place: &Place, topic: &str, is_kept: bool) -> Result<Vec<String>, Error> {
        let folder = &self.source.folder;
        let mut refused = Vec::new();
        let target = place.data.join(format!("{topic}-{}", self.source.partition));
        let inside = same_file(&system::parent(folder), &place.data);
        self.how = match (inside, same_file(folder, &target)) {
            (true, true) => How::InPlace,
            (true, false) => How::Rename,
            _ => How::Copy,
        };
        if self.how != How::InPlace && target.exists() {
            refused
                .push(format!("{} is there already; adopt that, or remove it", target.display()));
        }
        let plan = plan_repair(&*place.disk, folder, &self.source.around, &mut |_| {})?;
        let report = plan.report();
        (self.bytes, self.start, self.end) = (report.bytes, report.first.0, report.end.0);
        // A leader of an idle partition notes its epoch without any record. A damaged file is made anew from the batches.
        let noted =
            headwater_log::dump::epochs(&*place.disk, &folder.join("leader-epoch-checkpoint"));
        self.epoch =
            report.epoch.max(noted.unwrap_or_default().last().map(|last| LeaderEpoch(last.epoch)));
        self.last_producer = report.last_producer;
        self.steps = plan.steps().to_vec();
        let open = |producer: &ActiveProducer| {
            let first_offset = producer.transaction_start?.0;
            Some(OpenTransaction { producer_id: producer.producer.0, first_offset, is_kept })
        };
        self.open_transactions = plan.open_transactions().filter_map(open).collect();
        let damaged = plan.lost().len() + plan.left().len();
        if damaged > 0 {
            refused.push(format!(
                "{} is damaged: `headwater log repair` says what can be saved",
                folder.display()
            ));
        }
        Ok(refused)
    }
}
