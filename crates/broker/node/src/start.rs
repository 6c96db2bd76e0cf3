//! A broker's startup steps, in order: it checks and opens its log directories, gives the controller its config rules
//! and policy, compares its log directories with the metadata, and registers. The real broker and the simulation each
//! call these steps in turn.

use crate::features;
use crate::node::Node;
use crate::storage::log_dir::BrokerLogDir;
use headwater_log::{
    Disk, LogDir, LogDirError, LogDirOptions, LogDirSummary, MetadataLog, inspect_log_dir,
};
use headwater_metadata::command::{Command, InitializeCluster, LoseDirectories, RegisterBroker};
use headwater_metadata::config::{BrokerConfig, Layers, ServerConfig, TableRules};
use headwater_metadata::decide::{Policy, capacity_features};
use headwater_metadata::image::{Endpoint, FeatureRange};
use headwater_metadata::version::{self, LEADER_TRANSFER, RAISE_DELAY, RAISE_HOLD};
use headwater_types::topics::DEFAULT_REPLICATION_FACTOR_MAX;
use headwater_types::{DirectoryId, TopicId, TopicPartition, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// Why the log directories cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenLogDirsError {
    /// One log directory is unusable.
    #[error(transparent)]
    Folder(#[from] LogDirError),
    /// The log directories belong to different clusters.
    #[error("the log directories belong to different clusters: {first} and {second}")]
    MixedClusters {
        /// The first cluster id.
        first: String,
        /// The conflicting cluster id.
        second: String,
    },
}

/// The opened log directories, and their cluster id if they have one.
pub struct OpenedLogDirs {
    /// The log directories, in the configured order. A disk completion identifies its log directory by the index in
    /// this list.
    pub folders: Vec<Arc<BrokerLogDir>>,
    /// The cluster's id.
    pub cluster_id: Option<String>,
}

/// Checks that this broker may use the log directories, before it changes anything in them.
///
/// # Errors
/// Apache Kafka wrote a log directory, the metadata log for its partitions is missing, or a log directory is new and
/// `log.dirs.create.enable` is false.
pub fn check_log_dirs(server: &ServerConfig, disk: &dyn Disk) -> Result<(), OpenLogDirsError> {
    let survey = |dir: &Path| inspect_log_dir(disk, dir).map_err(LogDirError::from);
    let metadata = survey(&server.metadata_log_dir)?;
    let mut cluster_id: Option<String> = None;
    for path in &server.log_dirs {
        let dir = survey(path)?;
        if let Some(problem) = why_unusable(server, &dir, &metadata) {
            return Err(LogDirError::Foreign { file: dir.folder, problem }.into());
        }
        if let (Some(first), Some(second)) = (&cluster_id, &dir.cluster_id)
            && first != second
        {
            let (first, second) = (first.clone(), second.clone());
            return Err(OpenLogDirsError::MixedClusters { first, second });
        }
        cluster_id = cluster_id.or(dir.cluster_id);
    }
    Ok(())
}

/// Formats a partition count, such as `1 partition` or `2 partitions`.
fn counted_partitions(count: usize) -> String {
    format!("{count} partition{}", if count == 1 { "" } else { "s" })
}

/// A directory as an absolute, quoted shell argument, for a command that the user can run from anywhere.
fn shell_quote(dir: &Path) -> String {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    headwater_metadata::effect::shell_word(&dir.display().to_string())
}

/// The reason why the broker must not start with this log directory, or `None` if it is usable.
fn why_unusable(
    server: &ServerConfig,
    dir: &LogDirSummary,
    metadata: &LogDirSummary,
) -> Option<String> {
    let has_metadata = metadata.metadata == MetadataLog::Headwater;
    // A cluster id together with Headwater's own files proves earlier membership, because a broker writes the id only
    // once the metadata is durable. The id alone does not: Apache Kafka's tools also write it into new directories.
    let was_in_cluster = dir.cluster_id.is_some() && dir.has_own_files;
    let is_orphaned = (dir.partitions > 0 || was_in_cluster) && !has_metadata;
    if dir.metadata == MetadataLog::Kafka || is_orphaned && !dir.has_own_files {
        return Some(format!(
            "Apache Kafka wrote this directory, and Headwater does not run on it. Nothing in it was \
             changed. Give log.dirs another directory, start the broker once and stop it; then \
             `headwater log adopt {} --data DIR --execute` copies the topics",
            shell_quote(&dir.folder)
        ));
    }
    // A former cluster member may start without metadata if other controllers have a copy. Such a node only joins a
    // cluster, and never creates one.
    if is_orphaned && !(was_in_cluster && server.names_other_controllers()) {
        let cluster_id = dir.cluster_id.as_deref().unwrap_or("unknown");
        return Some(format!(
            "it belongs to cluster {cluster_id} and holds {}, but there is no metadata log in \
             {}. If the disk of that directory is not mounted, mount it. A new cluster needs empty log directories",
            counted_partitions(dir.partitions),
            metadata.folder.display()
        ));
    }
    if !dir.has_identity && !server.log_dirs_create {
        return Some(format!(
            "it has no meta.properties, and log.dirs.create.enable is false. If its disk is not \
             mounted, mount it. `headwater log format {} --node-id {}` makes a new log directory",
            shell_quote(&dir.folder),
            server.node_id
        ));
    }
    None
}

/// Fails if the metadata places a partition's only replica in a missing log directory. Partitions with other replicas
/// are not checked, because they can be replicated again. Call this after the metadata is loaded, before the broker
/// registers its log directories.
///
/// Only a single-node cluster uses this check. A node of a larger cluster starts without the affected partitions.
///
/// # Errors
/// A log directory is missing: its disk is not mounted, or `log.dirs` no longer lists it.
pub fn check_directories(node: &Node) -> Result<(), LogDirError> {
    let view = node.view();
    let present: BTreeSet<DirectoryId> = node.log_dirs().iter().map(|dir| dir.id()).collect();
    let registered =
        view.image.broker(node.me()).map_or(&[][..], |broker| broker.log_dirs.as_slice());
    // Find a registered log directory that is missing now. A partition with no assigned directory may be in it, because
    // the controller learns the assignment only shortly after the partition's creation.
    let gone = registered.iter().find(|known| !present.contains(known)).copied();
    let mut missing: BTreeMap<DirectoryId, Vec<String>> = BTreeMap::new();
    for topic in view.image.topics() {
        for (partition, image) in
            topic.partitions().filter(|(_, image)| image.has_only_copy_on(node.me()))
        {
            let assigned = image.directory_of(node.me());
            let Some(directory) =
                assigned.filter(|assigned| !assigned.is_zero()).or(assigned.and(gone))
            else {
                continue;
            };
            let key = TopicPartition { topic: topic.id, partition };
            if present.contains(&directory) || node.was_found_at_startup(key) {
                continue;
            }
            missing.entry(directory).or_default().push(format!("{}-{partition}", topic.name));
        }
    }
    let Some((directory, partitions)) = missing.into_iter().next() else { return Ok(()) };
    // Look for a log directory that the broker has never registered, because it has probably replaced the missing one.
    let suspect = node.log_dirs().iter().find(|dir| !registered.contains(&dir.id()));
    let options = format!("--node-id {} --directory-id {directory}", node.me());
    let remedy = match suspect {
        Some(new) => format!("run `headwater log format {} {options}`", shell_quote(new.path())),
        None => format!(
            "add an empty directory DIR to log.dirs and run `headwater log format DIR {options}`"
        ),
    };
    let file = suspect.or(node.log_dirs().first()).map(|dir| dir.path().to_owned());
    let (count, first) =
        (counted_partitions(partitions.len()), partitions.first().cloned().unwrap_or_default());
    Err(LogDirError::Foreign {
        file: file.unwrap_or_default(),
        problem: format!(
            "the log directory with directory.id={directory} is missing from log.dirs; it holds {count} \
             of this broker ({first} is one). If its disk is not mounted, mount it. If it \
             is lost, {remedy}: its partitions start empty"
        ),
    })
}

/// Returns a message for each topic that has offline partitions because their only replica is in a log directory that
/// is missing on this broker.
pub fn missing_copies(node: &Node) -> Vec<String> {
    let view = node.view();
    let own = view.image.broker(node.me()).and_then(|own| own.endpoints.first());
    let server = own.map(|own| format!(" -b {}", own.address())).unwrap_or_default();
    let described = view.image.topics_by_name().filter_map(|topic| {
        let missing: Vec<_> = topic.partitions().filter(|(index, _)| node.misses_only_copy(topic, *index)).collect();
        let (name, directory) = (&topic.name, missing.first()?.1.directory_of(node.me())?);
        let indexes = missing.iter().map(|(index, _)| index.to_string()).collect::<Vec<_>>().join(",");
        Some(format!(
            "topic {name} has {} offline, because the log directory with the only replica is missing \
             (directory.id={directory}). If its disk is not mounted, stop this node and mount it. If it is lost, \
             `headwater partition elect {name} -p {indexes} --unclean --execute{server}` gives the records up",
            counted_partitions(missing.len())
        ))
    });
    described.collect()
}

/// Opens and locks every log directory of a broker. `options` is called once per directory, and provides a fresh id in
/// case the directory is new.
///
/// # Errors
/// A log directory cannot be used, or the directories belong to different clusters.
pub fn open_log_dirs(
    server: &ServerConfig,
    disk: &Arc<dyn Disk>,
    mut options: impl FnMut() -> LogDirOptions,
) -> Result<OpenedLogDirs, OpenLogDirsError> {
    let mut log_dirs = Vec::new();
    for path in &server.log_dirs {
        // Tools read these paths and send them back (AlterReplicaLogDirs), so they must be absolute.
        let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
        match LogDir::open(Arc::clone(disk), &path, options()) {
            Ok(dir) => log_dirs.push(dir),
            Err(error) => {
                restore_clean_shutdown(&log_dirs);
                return Err(error.into());
            }
        }
    }
    let mut cluster_id: Option<String> = None;
    for found in log_dirs.iter().filter_map(LogDir::cluster_id) {
        match &cluster_id {
            Some(first) if *first != found => {
                restore_clean_shutdown(&log_dirs);
                let first = first.clone();
                return Err(OpenLogDirsError::MixedClusters { first, second: found });
            }
            _ => cluster_id = Some(found),
        }
    }
    let log_dirs = log_dirs.into_iter().zip(0..);
    let log_dirs = log_dirs.map(|(dir, token)| Arc::new(BrokerLogDir::new(dir, token))).collect();
    Ok(OpenedLogDirs { folders: log_dirs, cluster_id })
}

/// Restores the clean shutdown marker of each log directory that had one, when startup fails. This is safe because no
/// log was opened yet.
fn restore_clean_shutdown(log_dirs: &[LogDir]) {
    for dir in log_dirs {
        if let Some(clean_shutdown) = dir.clean_shutdown() {
            // Ignore errors: without the marker, the next startup merely recovers as after a crash.
            let _ = dir.close_clean(&[], clean_shutdown.broker_epoch);
        }
    }
}

/// Writes the cluster id to every log directory, and returns it. It comes from the metadata, or is `new` if the
/// metadata has none.
///
/// # Errors
/// A log directory belongs to another cluster, or cannot be written.
pub fn adopt_cluster(node: &Node, new: String) -> Result<String, LogDirError> {
    let id = node.view().image.cluster_id().map_or(new, ToString::to_string);
    for dir in node.log_dirs() {
        dir.storage().adopt_cluster(&id)?;
    }
    // The directories are in use from now on. Without a saved time, the next start would trust the system clock.
    node.clock().save(node.log_dirs());
    Ok(id)
}

/// The command with which the first active controller initializes a new cluster.
pub fn initialize(cluster_id: String) -> InitializeCluster {
    let levels = [
        (version::FEATURE, version::SUPPORTED.max_level),
        (version::SHARE_FEATURE, version::SHARE_LEVELS.max_level),
        (features::TRANSACTION_VERSION, features::TRANSACTION_LEVELS.max_level),
    ];
    InitializeCluster {
        cluster_id,
        features: levels.map(|(name, level)| (name.to_owned(), level)).into(),
    }
}

/// Builds the controller's policy (topic defaults, config rules and supported features) from the server's settings.
pub fn policy(server: &ServerConfig) -> Policy {
    let settings = BrokerConfig::resolve(Layers::at_start(server));
    // Base the default replication factor on the expected number of brokers. They register one by one, and a topic
    // created before the last has registered must not lack replicas permanently.
    let nodes = server.expected_brokers();
    let wanted = i16::try_from(nodes.min(DEFAULT_REPLICATION_FACTOR_MAX)).ok();
    let wanted = wanted.filter(|_| nodes > 1);
    Policy {
        num_partitions: settings.num_partitions,
        default_replication_factor: settings.default_replication_factor.or(wanted),
        delete_topic_enable: settings.delete_topic_enable,
        configs: Arc::new(TableRules::of(server.clone())),
        features: vec![
            (Arc::from(version::FEATURE), version::SUPPORTED),
            (Arc::from(version::SHARE_FEATURE), version::SHARE_LEVELS),
            (Arc::from(features::TRANSACTION_VERSION), features::TRANSACTION_LEVELS),
        ],
        raises_version: true,
    }
}

/// Records this incarnation in the log directories, and returns those that are stale copies from before the broker's
/// last run. Call it with current metadata, before the broker registers in a cluster.
///
/// # Errors
/// A log directory cannot be read or written.
pub fn begin_run(node: &Node, incarnation_id: Uuid) -> Result<Vec<&Path>, LogDirError> {
    let view = node.view();
    let mut old = Vec::new();
    for dir in node.log_dirs().iter().filter(|dir| !dir.has_failed()) {
        let last = view.image.broker(node.me()).filter(|last| last.log_dirs.contains(&dir.id()));
        if last.is_none() && dir.storage().has_run()? {
            node.set_aside_abandoned_logs(dir)?;
        }
        if dir
            .storage()
            .begin_run(incarnation_id, last.map(|last| (last.incarnation_id, last.epoch)))?
        {
            old.push(dir.path());
        }
    }
    Ok(old)
}

/// Lists the log directories that may lack records: empty ones, damaged ones, and those without a clean shutdown
/// marker. The broker must report them to the controller after it has registered and before its first heartbeat.
pub fn lost_directories(node: &Node) -> Option<LoseDirectories> {
    let image = Arc::clone(&node.view().image);
    let broker_epoch = image.broker(node.me())?.epoch;
    let ids_of = |select: &dyn Fn(&LogDir) -> bool| -> Vec<_> {
        node.log_dirs().iter().filter(|one| select(one.storage())).map(|one| one.id()).collect()
    };
    let directories = ids_of(&LogDir::is_replacement);
    // Each log directory lists its topics that commit without an fsync. If any list is damaged, treat all log
    // directories as crashed, because a replica may have moved between them without the metadata knowing.
    let is_damaged = node.log_dirs().iter().any(|one| one.storage().unsynced_at_open().is_none());
    // A clean shutdown marker without a broker epoch also counts as a crash. `headwater log recover` leaves such a
    // marker, but cannot restore the records that the crash lost.
    let crashed = ids_of(&|dir| {
        is_damaged
            || dir.clean_shutdown().is_none_or(|clean_shutdown| clean_shutdown.broker_epoch < 0)
    });
    let may_be_unsynced = |topic: &TopicId| {
        let mut log_dirs = node.log_dirs().iter().filter(|one| crashed.contains(&one.id()));
        log_dirs.any(|one| one.storage().unsynced_at_open().is_none_or(|list| list.contains(topic)))
    };
    let unsynced = image.topics().map(|topic| topic.id).filter(may_be_unsynced).collect();
    (!directories.is_empty() || !crashed.is_empty()).then(|| LoseDirectories {
        broker: node.me(),
        broker_epoch,
        directories,
        crashed,
        unsynced,
        syncs_by_default: Layers::at_start(node.server()).text("durability") == Some("fsync"),
    })
}

/// Marks in each log directory that the losses from [`lost_directories`] have been reported to the cluster.
///
/// # Errors
/// A log directory cannot be written.
pub fn mark_losses_reported(node: &Node) -> Result<(), LogDirError> {
    node.log_dirs().iter().try_for_each(|dir| dir.storage().clear_replacement())
}

/// The broker's registration with its cluster. `incarnation_id` differs from start to start.
pub fn registration(node: &Node, endpoints: Vec<Endpoint>, incarnation_id: Uuid) -> RegisterBroker {
    node.set_incarnation(incarnation_id);
    let supported = features::SUPPORTED.iter().map(|feature| {
        let range = FeatureRange { min_level: feature.min_level, max_level: feature.max_level };
        (feature.name.to_owned(), range)
    });
    let flag = |name: &str| (name.to_owned(), FeatureRange { min_level: 0, max_level: 1 });
    let mut flags = vec![flag(LEADER_TRANSFER)];
    if Layers::at_start(node.server()).text(RAISE_DELAY).is_some_and(|it| it.trim() == "-1") {
        flags.push(flag(RAISE_HOLD));
    }
    let working = node.log_dirs().iter().filter(|dir| !dir.has_failed());
    RegisterBroker {
        broker: node.me(),
        cluster_id: None,
        incarnation_id,
        endpoints,
        features: supported.chain(flags).chain(capacity_features(&node.view().settings)).collect(),
        rack: node.server().rack.clone(),
        log_dirs: working.map(|dir| dir.id()).collect(),
        fenced: false,
    }
}

/// Builds the broker's registration command. It names the broker epoch that it replaces, so that a command that arrives
/// after this process has ended cannot replace a newer registration. After STALE_BROKER_EPOCH, a starting broker
/// retries with a new command.
pub fn registration_command(node: &Node, registration: RegisterBroker) -> Command {
    let replaced_epoch = node.view().image.broker(node.me()).map_or(-1, |known| known.epoch);
    Command::RegisterBrokerAfter { registration, replaced_epoch }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinators::{OFFSETS_TOPIC, internal_topic};
    use headwater_metadata::image::Image;

    #[test]
    fn topics_of_a_new_cluster_wait_for_all_its_nodes() {
        let member = "node.id=2\ncontroller.quorum.voters=1@h1:9093,2@h2:9093,3@h3:9093\n\
                      listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
                      controller.listener.names=CONTROLLER\n";
        let build = |text: &str| {
            ServerConfig::builder().file("server.properties", text).unwrap().build().unwrap()
        };
        let replicas = |server: &ServerConfig| {
            let offsets = internal_topic(OFFSETS_TOPIC, server, &Image::default())
                .unwrap()
                .replication_factor;
            (policy(server).default_replication_factor, offsets)
        };
        assert_eq!(replicas(&build(member)), (Some(3), 3));
        let set = "default.replication.factor=2\noffsets.topic.replication.factor=1\n";
        assert_eq!(replicas(&build(&format!("{member}{set}"))), (Some(2), 1));
        assert_eq!(replicas(&build("")), (None, 1));
    }
}
