//! The reasons why work on a folder fails, and their remedies.

use headwater_controller::recovery::RecoveryError;
use headwater_controller::storage::{LostEntries, StorageError};
use headwater_log::check::Finding;
use headwater_log::{Damage, DiskError, LockError, LogDirError};
use headwater_metadata::command::CommandError;
use headwater_types::BrokerId;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Work on a folder has failed, or was refused. It serializes as its text.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A path cannot be read.
    #[error("{}: {}", .0.display(), .1)]
    Unreadable(PathBuf, #[source] io::Error),
    /// The system refuses the resource that the text names.
    #[error("no {0}: {1}")]
    System(&'static str, #[source] io::Error),
    /// A folder holds no log.
    #[error("{}: neither a log directory nor one of a partition", .0.display())]
    NoLogs(PathBuf),
    /// The call needs a partition's folder, and got a file.
    #[error("{}: name the partition's directory", .0.display())]
    NeedsPartition(PathBuf),
    /// The call needs a log folder, and got a part of one.
    #[error("{}: name the broker's log directory", .0.display())]
    NeedsLogFolder(PathBuf),
    /// A folder belongs to no node.
    #[error("{} is no broker's log directory: it has no meta.properties", .0.display())]
    NoIdentity(PathBuf),
    /// A broker has locked the folder.
    #[error("the log directory {} is in use by a broker", .0.display())]
    InUse(PathBuf),
    /// A partition's folder names no topic id.
    #[error("{}: it does not say which topic it is of", .0.display())]
    NoTopicId(PathBuf),
    /// The log of this name cannot be opened.
    #[error("{0}: {1}")]
    OpenLog(String, #[source] Cause),
    /// The log of this name cannot be brought to a clean end.
    #[error("{0}: {1}")]
    CloseLog(String, #[source] Cause),
    /// A log is damaged.
    #[error("{0}")]
    Damaged(Arc<Damage>),
    /// A log is still damaged after its repair.
    #[error("the repair left damage: {0}")]
    DamageLeft(Box<Finding>),
    /// A repair would give up records that this other broker had.
    #[error("{}: the repair would give up records, but the cluster runs and broker {} was in sync", .0.display(), .1)]
    OtherReplica(PathBuf, BrokerId),
    /// A new start offset needs exactly one partition in a broker's log folder.
    #[error("a start offset needs the directory of one partition in a broker's log directory")]
    NeedsOnePartition,
    /// The wanted start offset of this log is beyond its end, or the log is the metadata.
    #[error("{}: the log cannot start at offset {}", .0.display(), .1)]
    StartOffset(PathBuf, i64),
    /// The start offset of a tiered partition is in its manifest, and not in its log.
    #[error("{}: the partition is tiered; use `headwater topic delete-records` while the cluster runs", .0.display())]
    TieredStart(PathBuf),
    /// Only the metadata shows whether a partition is tiered, and this log directory has none that is readable.
    #[error("{}: the partition may be tiered, and this log directory has no readable metadata; add --force if the topic does not have remote.storage.enable=true", .0.display())]
    MayBeTiered(PathBuf),
    /// The target of a copy or a move exists, or lies in the source.
    #[error("{}: the target must be a new path outside the source", .0.display())]
    TargetTaken(PathBuf),
    /// The target of a move is on another file system.
    #[error("{} is on another file system", .0.display())]
    OtherFileSystem(PathBuf),
    /// A source of an adoption holds no partition.
    #[error("{}: no partition is in it", .0.display())]
    EmptySource(PathBuf),
    /// The sources hold none of the wanted topics.
    #[error("there is no partition to adopt")]
    NothingToAdopt,
    /// A source's journal or checkpoint is damaged.
    #[error("{0}")]
    DamagedSource(Box<Finding>),
    /// A source's journal holds records that its partitions may lack.
    #[error("{} was not stopped cleanly, and its journal holds records", .0.display())]
    JournaledSource(PathBuf),
    /// The target of an adoption is no log folder yet.
    #[error("{}: no broker has ever run on it", .0.display())]
    Unused(PathBuf),
    /// The target of an adoption has no metadata log.
    #[error("{} holds no metadata", .0.display())]
    NoMetadata(PathBuf),
    /// The metadata log is Apache Kafka's.
    #[error("{} is Apache Kafka's own controller's", .0.display())]
    KafkaMetadata(PathBuf),
    /// No source of a migration has Apache Kafka's metadata log.
    #[error("no source holds Apache Kafka's __cluster_metadata-0")]
    NoKafkaMetadata,
    /// This log of Apache Kafka cannot be read.
    #[error("{}: {}", .0.display(), .1)]
    KafkaLog(PathBuf, #[source] Cause),
    /// The sources of a migration name these cluster ids.
    #[error("the sources belong to several clusters: {0}")]
    SeveralClusters(String),
    /// The target of a migration has other nodes.
    #[error("node {0} belongs to a cluster, and a migration needs a new single node")]
    NotAlone(BrokerId),
    /// The node of a migration has never run on this directory.
    #[error("{}: the node has not been prepared", .0.display())]
    Unprepared(PathBuf),
    /// The node of a migration has this partition already.
    #[error("the node already has {}", .0.display())]
    NotNew(PathBuf),
    /// The node's file names this directory of Apache Kafka.
    #[error("the node's file names Kafka's own directory {}", .0.display())]
    SharedWithKafka(PathBuf),
    /// A file of settings is invalid.
    #[error("{0}")]
    NodeConfig(String),
    /// The controller refuses this part of a migration.
    #[error("{0}: {1}")]
    NotInherited(String, #[source] CommandError),
    /// The metadata does not know the broker.
    #[error("broker {0} has never registered here")]
    NotRegistered(BrokerId),
    /// The node's own controller cannot start, or has failed.
    #[error("the metadata cannot be used: {0}")]
    Controller(#[source] Cause),
    /// The cluster of this node decides nothing while the node is stopped.
    #[error("node {0} belongs to a cluster, and no active controller answers")]
    NoActiveController(BrokerId),
    /// The controllers do not let the caller in, for this reason.
    #[error("{0}")]
    Rejected(String),
    /// The controller did not confirm the topic of this name.
    #[error("topic {0}: {1}")]
    NotAdopted(String, #[source] CommandError),
    /// The log folder belongs to the first cluster, and the metadata to the second.
    #[error("the log directory belongs to cluster {0}, the metadata to {1}")]
    OtherCluster(String, String),
    /// These controllers answer at these addresses, so the quorum must not be recovered.
    #[error("the quorum was not recovered, because other controllers run: {}", listed(.0))]
    ControllersRun(BTreeMap<BrokerId, String>),
    /// The directories of a drill cannot be made.
    #[error("{problem}")]
    Drill {
        /// The reason.
        problem: String,
        /// The operator's next step.
        remedy: &'static str,
    },
    /// The metadata log lacks committed entries.
    #[error(transparent)]
    LostEntries(#[from] LostEntries),
    /// The metadata of a quorum cannot be read or recovered.
    #[error(transparent)]
    Quorum(#[from] RecoveryError),
    /// A file of the metadata log cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A log folder cannot be used.
    #[error(transparent)]
    Folder(#[from] LogDirError),
    /// A folder cannot be locked.
    #[error(transparent)]
    Lock(LockError),
    /// A file operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl Error {
    /// The operator's next step, if one is known.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::InUse(_) | Self::Folder(LogDirError::InUse { .. }) => "stop the broker first",
            Self::OpenLog(..) | Self::Damaged(_) => "`headwater log repair` says what can be saved",
            Self::OtherReplica(..) => {
                "start this broker: it copies a replica again when it finds the damage; if no other replica has the \
                 records, --force gives them up"
            }
            Self::StartOffset(..) => {
                "give at most the log's end offset; the metadata log keeps its start"
            }
            Self::OtherFileSystem(_) => "use `headwater log copy`, and then `headwater log delete`",
            Self::DamagedSource(_) => {
                "to accept that, run `headwater log recover` on the directory"
            }
            Self::JournaledSource(_) => {
                "run `headwater log recover` on it, or on a copy if it is read-only"
            }
            Self::Unused(_) | Self::NoMetadata(_) => {
                "start the broker on it once and stop it; where metadata.log.dir is another directory, give --metadata-dir"
            }
            Self::Unprepared(_) => {
                "run `headwater-broker --set node.id=ID --set log.dirs=DIR` with the values and any metadata.log.dir of \
                 its file, and stop it once it listens"
            }
            Self::NotNew(_) => {
                "if the migration has ended, start the node; if it was interrupted, empty the node's directories, and \
                 begin again"
            }
            Self::SharedWithKafka(_) => "give the node its own log.dirs and metadata.log.dir",
            Self::NoKafkaMetadata => {
                "add Kafka's metadata.log.dir; a cluster with ZooKeeper has none, and needs a mirror or `headwater log adopt`"
            }
            Self::NotRegistered(_) => "start the broker on this directory once and stop it",
            Self::NoActiveController(_) => {
                "stop only this node, and start the others; most voters must run without it, so a quorum of one or \
                 two needs more voters first"
            }
            Self::Rejected(_) => {
                "give --command-config with the TLS and SASL settings of the controller listener, for a user with CLUSTER_ACTION"
            }
            Self::ControllersRun(_) => {
                "if most voters still have their directories, start this node as it is; only if they are lost for good, \
                 stop all nodes and compare the plans of the remaining controllers"
            }
            Self::Drill { remedy, .. } => remedy,
            _ => return None,
        })
    }
}

impl serde::Serialize for Error {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

fn listed(controllers: &BTreeMap<BrokerId, String>) -> String {
    let each = controllers.iter().map(|(node, address)| format!("node {node} at {address}"));
    each.collect::<Vec<_>>().join(", ")
}
