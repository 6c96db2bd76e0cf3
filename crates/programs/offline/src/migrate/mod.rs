//! Takes a stopped Apache Kafka cluster into one stopped node: a replica of each partition, and the configs, ACLs, users
//! and quotas from Kafka's metadata log.
//!
//! The migration is an [adoption](crate::adopt) with an inheritance. It changes nothing while a problem is left.

mod kraft;
mod problems;
mod replicas;
mod settings;

pub use problems::Problem;

use self::kraft::{Log, Metadata};
use self::problems::Problems;
use self::settings::File;
use crate::adopt::{self, Inheritance};
use crate::{Error, Progress, system};
use headwater_controller::storage::METADATA_TOPIC;
use headwater_log::Disk;
use headwater_log::check::log_dir_identity;
use headwater_metadata::config::{ServerConfig, ServerConfigBuilder, TableRules};
use headwater_metadata::image::ConfigResource;
use headwater_types::{LeaderEpoch, ProducerId};
use serde::Serialize;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// It describes the segments in Kafka's remote tier, which stay behind.
const REMOTE_METADATA_TOPIC: &str = "__remote_log_metadata";

/// The cluster to migrate, and the node that takes it.
#[derive(Clone, Debug)]
pub struct Options {
    /// Kafka's log directories, and its `metadata.log.dir` if that is another one.
    pub sources: Vec<PathBuf>,
    /// The `server.properties` of one of Kafka's brokers.
    pub kafka_config: PathBuf,
    /// The node's `server.properties`.
    pub node_config: PathBuf,
    /// The [items](Problem::item) that the operator gives up.
    pub without: Vec<String>,
}

/// The size of a migration, and the parts that it would lose.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// Whether the node has everything now.
    pub executed: bool,
    /// Kafka's cluster id.
    pub cluster_id: String,
    /// The number of Kafka's topics.
    pub topics: usize,
    /// The number of their partitions.
    pub partitions: usize,
    /// The number of configs that are set on topics, groups and brokers.
    pub configs: usize,
    /// The number of ACLs.
    pub acls: usize,
    /// The number of SCRAM users.
    pub users: usize,
    /// The number of quotas.
    pub quotas: usize,
    /// The parts that would be lost.
    pub problems: Vec<Problem>,
    /// The replicas that are copied. A [`check`] has none.
    pub adoption: Option<adopt::Report>,
}

impl Report {
    /// Whether a problem or a refused topic prevents the migration.
    pub fn is_refused(&self) -> bool {
        self.problems.iter().any(|problem| !problem.accepted)
            || self.adoption.as_ref().is_some_and(adopt::Report::is_refused)
    }
}

/// A migration that has changed nothing yet. Neither Kafka nor the node can start while the plan exists.
#[derive(Debug)]
pub struct Plan {
    report: Report,
    adoption: Option<adopt::Plan>,
}

/// Checks the configs, ACLs, users and quotas. Kafka may be running, and the node's directories need not exist.
///
/// # Errors
/// A file or Kafka's metadata cannot be read.
pub fn check(options: &Options) -> Result<Report, Error> {
    let survey = Survey::of(&*system::disk()?, options)?;
    Ok(Report { problems: survey.problems.all, ..survey.report })
}

/// Runs the [`check`], chooses the replicas, and asks the node's controller whether it would take everything.
///
/// # Errors
/// A folder is in use or unfit, or a file cannot be read.
pub fn plan(options: &Options) -> Result<Plan, Error> {
    let disk = system::disk()?;
    let Survey { server, folders, metadata, inheritance, mut problems, report } =
        Survey::of(&*disk, options)?;
    let sources = replicas::choose(&*disk, &folders, &metadata, &mut problems)?;
    let data = server.log_dirs.first().unwrap_or(&server.metadata_log_dir).clone();
    let mut targets =
        sources.iter().map(|one| data.join(format!("{}-{}", one.topic, one.partition)));
    if let Some(target) = targets.find(|target| target.exists()) {
        return Err(Error::NotNew(target));
    }
    let mut adoption = None;
    // An adoption would only repeat that a partition is missing.
    if !sources.is_empty() && problems.all.iter().all(|problem| problem.item.is_some()) {
        let mut place = adopt::Options::new(options.sources.clone(), data);
        place.metadata_dir = Some(server.metadata_log_dir.clone());
        let plan = match adopt::plan_inheritance(&place, sources, inheritance) {
            Err(Error::Unused(folder) | Error::NoMetadata(folder)) => {
                Err(Error::Unprepared(folder))
            }
            outcome => outcome,
        }?;
        for text in plan.refusals() {
            problems.refuse(text.clone());
        }
        adoption = Some(plan);
    } else if problems.all.is_empty() {
        return Err(Error::NothingToAdopt);
    }
    let planned = adoption.as_ref().map(adopt::Plan::report);
    Ok(Plan { report: Report { problems: problems.all, adoption: planned, ..report }, adoption })
}

impl Plan {
    /// The steps, and the reasons against them.
    pub fn into_report(self) -> Report {
        self.report
    }

    /// Migrates, unless the report [is refused](Report::is_refused).
    ///
    /// # Errors
    /// The node's log directory cannot be opened or closed.
    pub fn execute(self, progress: &mut dyn Progress) -> Result<Report, Error> {
        match self.adoption {
            Some(adoption) if !self.report.is_refused() => {
                let done = adoption.execute(progress)?;
                Ok(Report { executed: done.executed, adoption: Some(done), ..self.report })
            }
            _ => Ok(self.report),
        }
    }
}

/// The result of reading the files and Kafka's metadata.
struct Survey<'a> {
    server: ServerConfig,
    /// The sources, each with its node's id.
    folders: Vec<(i32, &'a PathBuf)>,
    metadata: Metadata,
    inheritance: Inheritance,
    problems: Problems<'a>,
    report: Report,
}

impl<'a> Survey<'a> {
    fn of(disk: &dyn Disk, options: &'a Options) -> Result<Self, Error> {
        let kafka_file: File = read_file(&options.kafka_config)?.file_settings();
        let own_file: File = read_file(&options.node_config)?.file_settings();
        let server = read_server(&options.node_config)?;
        let (mut folders, mut cluster_ids) = (Vec::new(), BTreeSet::new());
        for folder in &options.sources {
            let mut own = server.log_dirs.iter().chain([&server.metadata_log_dir]);
            if own.any(|own| system::same_file(own, folder)) {
                return Err(Error::SharedWithKafka(folder.clone()));
            }
            let identity = log_dir_identity(disk, folder)?;
            let identity = identity.ok_or_else(|| Error::NoIdentity(folder.clone()))?;
            folders.push((identity.node.0, folder));
            cluster_ids.extend(identity.cluster_id);
        }
        if cluster_ids.len() > 1 {
            return Err(Error::SeveralClusters(Vec::from_iter(cluster_ids).join(", ")));
        }
        let mut metadata = read_newest(disk, &options.sources)?;
        metadata.topics.retain(|_, topic| topic.name != REMOTE_METADATA_TOPIC);
        metadata.configs.remove(&ConfigResource::topic(REMOTE_METADATA_TOPIC));

        let mut problems = Problems::new(&options.without);
        let mut inheritance = inheritance_of(&metadata, &server);
        settings::compare_files(&kafka_file, &own_file, &metadata, &mut problems);
        settings::take_configs(&metadata, &kafka_file, &mut inheritance, &mut problems);
        settings::take_acls(&metadata, &mut inheritance, &mut problems);
        settings::take_users(&metadata, system::now_ms(), &mut inheritance, &mut problems);
        settings::take_quotas(&metadata, &mut inheritance, &mut problems);
        let report = Report {
            cluster_id: cluster_ids.pop_first().unwrap_or_default(),
            topics: metadata.topics.len(),
            partitions: metadata.topics.values().map(|topic| topic.partitions.len()).sum(),
            configs: metadata.configs.values().map(|configs| configs.len()).sum(),
            acls: metadata.acls.len(),
            users: BTreeSet::from_iter(metadata.credentials.keys().map(|key| &key.0)).len(),
            quotas: metadata.quotas.len(),
            ..Report::default()
        };
        Ok(Self { server, folders, metadata, inheritance, problems, report })
    }
}

fn inheritance_of(metadata: &Metadata, server: &ServerConfig) -> Inheritance {
    let mut inheritance = Inheritance {
        rules: TableRules::of(server.clone()),
        node: Some(server.node_id),
        last_producer: Some(ProducerId(metadata.next_producer_id)),
        ..Inheritance::default()
    };
    for topic in metadata.topics.values() {
        for (&index, partition) in &topic.partitions {
            let epoch = LeaderEpoch(partition.leader_epoch);
            inheritance.epochs.insert((topic.name.clone(), index), epoch);
        }
    }
    inheritance
}

fn read_newest(disk: &dyn Disk, sources: &[PathBuf]) -> Result<Metadata, Error> {
    let mut logs = Vec::new();
    for source in sources {
        let folder = source.join(format!("{METADATA_TOPIC}-0"));
        if folder.join("quorum-state").is_file() {
            logs.push(Log::read(disk, &folder)?);
        }
    }
    let newest = logs.into_iter().max_by_key(|log| log.position);
    Ok(newest.ok_or(Error::NoKafkaMetadata)?.metadata)
}

fn read_file(path: &Path) -> Result<ServerConfigBuilder, Error> {
    let bytes = fs::read(path).map_err(|error| Error::Unreadable(path.to_owned(), error))?;
    let builder = ServerConfig::builder().file(&path.display().to_string(), bytes);
    builder.map_err(|error| Error::NodeConfig(error.to_string()))
}

fn read_server(path: &Path) -> Result<ServerConfig, Error> {
    // The environment is only for config providers. Its `HEADWATER_` variables belong to the command line.
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .filter(|(name, _)| !name.starts_with("HEADWATER_"));
    let builder =
        read_file(path)?.files(|path| fs::read(path)).environment(Vec::from_iter(variables));
    builder.build_or_errors().map_err(|errors| {
        Error::NodeConfig(Vec::from_iter(errors.all().map(ToString::to_string)).join("\n"))
    })
}
