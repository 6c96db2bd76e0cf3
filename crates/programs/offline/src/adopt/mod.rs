//! Takes partitions into the log folder of a stopped broker. In a cluster, the other nodes keep running.
//!
//! A partition is copied aside, recovered there, renamed, and made known last. A crash before that leaves folders that the
//! broker keeps and lists as strays.

mod execute;
mod metadata;
mod place;
mod report;
mod topics;

pub use report::{Partition, Report, Topic};
pub use topics::OpenTransaction;

use self::place::Place;
use self::topics::{Allowed, Found, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TopicPlan, Wanted};
use crate::folder::Offline;
use crate::locks::{LOCK, lock, lock_for_reading};
use crate::quorum::Stopped;
use crate::{Error, Progress, system};
use headwater_client::Security;
use headwater_controller::shell::OtherControllers;
use headwater_log::LockGuard;
use headwater_log::check::{SourcePartition, check_journal, find_damaged_files, log_dir_identity};
use headwater_metadata::command::Command;
use headwater_metadata::config::TableRules;
use headwater_metadata::image::Configs;
use headwater_types::{BrokerId, LeaderEpoch, ProducerId};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The partitions to adopt, and their place.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Folders of partitions, or log folders.
    pub sources: Vec<PathBuf>,
    /// The broker's log folder that takes them.
    pub data: PathBuf,
    /// The broker's `metadata.log.dir`, if that is another folder.
    pub metadata_dir: Option<PathBuf>,
    /// Only these topics. If it is empty, all but the internal ones.
    pub topics: Vec<String>,
    /// Configs of the topics, because their folders hold none.
    pub configs: Vec<(String, String)>,
    /// Also the consumer groups with their offsets.
    pub groups: bool,
    /// Also the transactional ids with their transactions.
    pub transactions: bool,
    /// Create missing partitions, empty.
    pub fill_missing: bool,
    /// Abort open transactions.
    pub abort_transactions: bool,
    /// TLS and the login for the controller listener of the other nodes. The user needs CLUSTER_ACTION.
    pub security: Security,
}

impl Options {
    /// Adopts all topics of the sources but the internal ones into the log folder `data`.
    pub fn new(sources: Vec<PathBuf>, data: PathBuf) -> Self {
        Self { sources, data, ..Self::default() }
    }
}

/// The metadata that a migration takes along with the partitions.
#[derive(Debug, Default)]
pub(crate) struct Inheritance {
    /// The rules and the id in the node's file.
    pub rules: TableRules,
    pub node: Option<BrokerId>,
    pub topic_configs: BTreeMap<String, Configs>,
    /// The partitions' leader epochs. Groups may have stored one that the chosen replica has not seen.
    pub epochs: BTreeMap<(String, i32), LeaderEpoch>,
    pub last_producer: Option<ProducerId>,
    /// The commands for all else, each with a description of its subject. They can be repeated.
    pub commands: Vec<(String, Command)>,
}

/// An adoption that has changed nothing yet. No broker can start on its folders while the plan exists.
#[derive(Debug)]
pub struct Plan {
    place: Place,
    topics: Vec<TopicPlan>,
    inheritance: Inheritance,
    /// The reasons against the inheritance.
    refusals: Vec<String>,
    groups_left: bool,
    has_other_brokers: bool,
    cluster: Option<OtherControllers>,
    own_locks: Vec<Box<dyn LockGuard>>,
    _source_locks: Vec<Box<dyn LockGuard>>,
}

/// Reads the sources, and asks the controller whether it would take their topics.
///
/// # Errors
/// A folder is in use or unfit, or the broker's cluster has no active controller. Refusals of single topics are in the report.
pub fn plan(options: &Options) -> Result<Plan, Error> {
    let place = Place::find(options.data.clone(), options.metadata_dir.clone())?;
    let &Options { groups, transactions, .. } = options;
    let wanted = Wanted { topics: &options.topics, groups, transactions };
    let found = topics::find(&*place.disk, &options.sources, &wanted)?;
    plan_topics(options, place, found, Inheritance::default())
}

/// Plans the adoption of exactly these partitions into a single node.
pub(crate) fn plan_inheritance(
    options: &Options,
    partitions: Vec<SourcePartition>,
    inheritance: Inheritance,
) -> Result<Plan, Error> {
    let place = Place::find(options.data.clone(), options.metadata_dir.clone())?;
    let found = Found { topics: topics::by_topic(partitions)?, groups_left: false };
    plan_topics(options, place, found, inheritance)
}

fn plan_topics(
    options: &Options,
    place: Place,
    Found { mut topics, groups_left }: Found,
    inheritance: Inheritance,
) -> Result<Plan, Error> {
    let &Options { fill_missing, abort_transactions, .. } = options;
    if topics.is_empty() {
        return Err(Error::NothingToAdopt);
    }
    let _source_locks = lock_sources(&place, &topics)?;
    let mut own_locks = Vec::from_iter(lock_for_reading(&*place.disk, &place.data)?);
    if let Some(metadata) = place.metadata_apart() {
        own_locks.extend(lock_for_reading(&*place.disk, metadata)?);
    }
    refuse_journaled_sources(&place, &topics)?;
    let Stopped { node, image, others, .. } =
        Stopped::read(&place.disk, &place.metadata, place.identity.node)?;
    let mut cluster = others.map(|others| others.with_security(options.security.clone()));
    image.broker(node).ok_or(Error::NotRegistered(node))?;
    let has_other_brokers = image.brokers().any(|broker| broker.id != node);
    if let Some(wanted) = inheritance.node {
        if has_other_brokers || cluster.is_some() {
            return Err(Error::NotAlone(node));
        } else if wanted != node {
            let text = format!(
                "the node's file has node.id={wanted}, but its directory belongs to node {node}"
            );
            return Err(Error::NodeConfig(text));
        }
    }
    let has_coordinator = topics.iter().any(|topic| topic.name == TRANSACTIONS_TOPIC);
    for topic in &mut topics {
        let mut configs: BTreeMap<_, _> = topics::configs_of(&topic.name).into_iter().collect();
        configs.extend(options.configs.iter().cloned());
        let inherited = inheritance.topic_configs.get(&topic.name).into_iter().flatten();
        configs.extend(inherited.map(|(name, value)| (name.to_string(), value.to_string())));
        topic.config = configs.into_iter().collect();
        topic.look(&place, Allowed { fill_missing, abort_transactions, has_coordinator })?;
        for (&index, partition) in &mut topic.partitions {
            let epoch = inheritance.epochs.get(&(topic.name.clone(), index)).copied();
            partition.epoch = partition.epoch.max(epoch);
            partition.last_producer = partition.last_producer.max(inheritance.last_producer);
        }
        // Other brokers may keep copies with more records. Under the old id they would discard them as replicas that have moved.
        if has_other_brokers || image.was_deleted(topic.id) {
            (topic.id, topic.new_id, topic.drops_id) = (system::random_id()?, true, true);
        }
        if has_other_brokers {
            refuse_foreign_ids(&place, topic)?;
        }
    }
    topics::reserve_producer_ids(&mut topics);
    let refusals = metadata::check(&place, cluster.as_mut(), &inheritance, &mut topics)?;
    Ok(Plan {
        place,
        topics,
        inheritance,
        refusals,
        groups_left,
        has_other_brokers,
        cluster,
        own_locks,
        _source_locks,
    })
}

impl Plan {
    /// The steps, and the reasons against them.
    pub fn report(&self) -> Report {
        Report {
            executed: self.topics.iter().all(|topic| topic.adopted),
            topics: self.topics.iter().map(Topic::of).collect(),
            groups_left_behind: self.groups_left,
            has_other_brokers: self.has_other_brokers,
            error: None,
        }
    }

    pub(crate) fn refusals(&self) -> &[String] {
        &self.refusals
    }

    /// Adopts the topics, unless one is refused. [`Report::executed`] tells whether all were adopted.
    ///
    /// # Errors
    /// The log folder cannot be opened or closed.
    pub fn execute(mut self, progress: &mut dyn Progress) -> Result<Report, Error> {
        if self.report().is_refused() {
            return Ok(self.report());
        }
        let Self { place, topics, inheritance, cluster, own_locks, .. } = &mut self;
        // The opening takes the lock for writing.
        own_locks.clear();
        let _lock = place.metadata_apart().map(|folder| lock(&*place.disk, folder)).transpose()?;
        let mut offline = Offline::open(&place.disk, &place.data, progress)?;
        place.identity.directory_id = Some(offline.folder().directory_id());
        let outcome = execute::place_all(place, &mut offline, topics, progress)
            .and_then(|()| metadata::record(place, cluster.as_mut(), inheritance, topics));
        // Also after an error, the folder is left as it was found.
        offline.close()?;
        Ok(Report { error: outcome.err(), ..self.report() })
    }
}

/// Other brokers hold blocks of producer ids already. A new producer could get an id that a foreign log knows, and its first
/// batches would pass for duplicates. Foreign internal topics name such ids too, and topic ids that change here.
fn refuse_foreign_ids(place: &Place, topic: &mut TopicPlan) -> Result<(), Error> {
    let is_internal = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic.name.as_str());
    for partition in
        topic.partitions.values().filter(|one| is_internal || one.last_producer.is_some())
    {
        let folder = system::parent(&partition.source.folder);
        let cluster_id =
            log_dir_identity(&*place.disk, &folder)?.and_then(|source| source.cluster_id);
        if cluster_id != place.identity.cluster_id {
            topic.refused.push(format!(
                "{} is no log directory of this cluster, and the ids in its records could collide with this cluster's: \
                 adopt it on a single node, then grow that node to a cluster",
                folder.display()
            ));
            break;
        }
    }
    Ok(())
}

/// Locks the log folders that topics are copied from.
fn lock_sources(place: &Place, topics: &[TopicPlan]) -> Result<Vec<Box<dyn LockGuard>>, Error> {
    let mut locks = Vec::new();
    for folder in topics::source_folders(topics) {
        let is_own =
            [&place.data, &place.metadata].iter().any(|own| system::same_file(&folder, own));
        // A folder without a lock file is no broker's, and gets none.
        if !is_own && folder.join(LOCK).is_file() {
            locks.extend(lock_for_reading(&*place.disk, &folder)?);
        }
    }
    Ok(locks)
}

/// Only the partitions' folders are adopted, so they must hold all records.
fn refuse_journaled_sources(place: &Place, topics: &[TopicPlan]) -> Result<(), Error> {
    for folder in topics::source_folders(topics) {
        if let Some(damage) = find_damaged_files(&*place.disk, &folder)?.pop() {
            return Err(Error::DamagedSource(Box::new(damage)));
        }
        let journal = check_journal(&*place.disk, &folder)?;
        let mut sources =
            topics.iter().flat_map(|topic| topic.partitions.values()).map(|one| &one.source);
        if sources.any(|source| {
            source.topic_id.is_some_and(|id| journal.has_records(id, source.partition))
        }) {
            return Err(Error::JournaledSource(folder));
        }
    }
    Ok(())
}
