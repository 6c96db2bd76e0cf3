//! The reasons why an application stops, and why a read of a store fails.

use crate::runtime::layout::Misfit;
use crate::{StoreError, TaskError, TopologyError};
use headwater_client::typed::FormatError;
use headwater_client::{AdminError, CallError, ConfigError, Disposition, ErrorCode};
use headwater_consumer::ConsumerError;
use headwater_producer::ProduceError;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

/// The reason why an application does not start, or has stopped. Its `Debug` is its text, because `main` prints that.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StreamsError {
    /// A setting cannot work.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The topology cannot work.
    #[error(transparent)]
    Topology(#[from] TopologyError),
    /// The topology names topics that the cluster lacks.
    #[error("these topics do not exist: {}", .topics.join(", "))]
    MissingTopics {
        /// Their names.
        topics: Vec<String>,
    },
    /// Topics that are joined differ in their numbers of partitions.
    #[error("joined topics need equally many partitions, but {}; repartition one side", list(.partitions))]
    NotCopartitioned {
        /// The topics with their numbers.
        partitions: BTreeMap<String, i32>,
    },
    /// A changelog or repartition topic does not fit the source topics.
    #[error(
        "the internal topic {topic} has {found} partitions and needs {expected}; reset the application, or give it a new id"
    )]
    InternalTopic {
        /// Its name.
        topic: String,
        /// The partitions that it needs.
        expected: i32,
        /// The partitions that it has.
        found: i32,
    },
    /// The group runs another topology.
    #[error("another topology runs under this application id: {}; take a new id, or stop all copies and drop their state and offsets with `headwater streams delete`", .differences.join("; "))]
    OtherTopology {
        /// One sentence for each difference.
        differences: Vec<String>,
    },
    /// The group does not let the application go on.
    #[error("the group cannot continue: {reason}")]
    Group {
        /// The reason.
        reason: String,
    },
    /// Another copy has locked the state folder.
    #[error("another process uses the state directory {}; give each copy its own state.dir", .path.display())]
    FolderInUse {
        /// The folder.
        path: PathBuf,
    },
    /// The state cannot be written or read, for instance because the disk is full.
    #[error("cannot use {}: {reason}", .path.display())]
    Disk {
        /// The file or folder.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// The in-memory stores have outgrown their part of `memory.max.bytes`.
    #[error(
        "the stores need {bytes} bytes of memory and may have {limit_bytes}; raise memory.max.bytes, or keep them on disk"
    )]
    Memory {
        /// The bytes that cannot go to a disk.
        bytes: usize,
        /// The stores' part of the limit.
        limit_bytes: usize,
    },
    /// Several transactions in a row have timed out while the topology's own code ran.
    #[error(
        "closures or async calls keep taking longer than transaction.timeout.ms; raise it, or make them faster"
    )]
    TooSlow,
    /// A record cannot be processed.
    #[error(transparent)]
    Task(#[from] TaskError),
    /// A store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A record cannot be written.
    #[error(transparent)]
    Produce(Box<ProduceError>),
    /// Records cannot be read, or the group has refused the application.
    #[error(transparent)]
    Consume(Box<ConsumerError>),
    /// The cluster has refused another request, or is out of reach.
    #[error(transparent)]
    Cluster(Box<AdminError>),
    /// A thread or a socket has failed, or the last commit took too long.
    #[error("{reason}")]
    System {
        /// The reason.
        reason: String,
    },
    /// A changelog or repartition topic was deleted after the application had used it.
    #[error(
        "the application has lost its state, because the internal topic {topic} was deleted; process its input again with `headwater streams reset {application}`"
    )]
    #[non_exhaustive]
    StateLost {
        /// The application id.
        application: String,
        /// The topic's name.
        topic: String,
    },
    /// The application has processed records, but its group no longer has the offsets.
    #[error(
        "the application has lost its offsets: they were deleted, they expired, or a source topic was recreated; say where it continues with `headwater group reset-offsets {application}{}`, or drop its state with `headwater streams delete {application}`",
        topic_options(.partitions)
    )]
    #[non_exhaustive]
    OffsetsLost {
        /// The application id.
        application: String,
        /// The partitions without an offset, by topic.
        partitions: BTreeMap<String, Vec<i32>>,
    },
}

fn topic_options(partitions: &BTreeMap<String, Vec<i32>>) -> String {
    let option = |(topic, numbers): (&String, &Vec<i32>)| {
        format!(" --topic {topic}:{}", Vec::from_iter(numbers.iter().map(i32::to_string)).join(","))
    };
    partitions.iter().map(option).collect()
}

fn list(partitions: &BTreeMap<String, i32>) -> String {
    partitions
        .iter()
        .map(|(topic, count)| format!("{topic} has {count}"))
        .collect::<Vec<_>>()
        .join(" and ")
}

impl StreamsError {
    pub(super) fn disk(path: &Path, reason: impl fmt::Display) -> Self {
        Self::Disk { path: path.to_owned(), reason: reason.to_string() }
    }

    pub(super) fn system(reason: impl fmt::Display) -> Self {
        Self::System { reason: reason.to_string() }
    }

    /// Whether a new start from the last commit can cure the error.
    pub(super) fn is_passing(&self) -> bool {
        match self {
            Self::Produce(error) => write_may_pass(error),
            Self::Cluster(error) | Self::Config(ConfigError::NotStarted(error)) => {
                call_may_pass(error)
            }
            Self::Consume(error) => match &**error {
                ConsumerError::Call(error) => call_may_pass(error),
                error => error.disposition() == Disposition::Retriable,
            },
            _ => false,
        }
    }
}

fn write_may_pass(error: &ProduceError) -> bool {
    match error {
        ProduceError::Abortable { cause } => write_may_pass(cause),
        ProduceError::Fenced { cause }
        | ProduceError::CommitInDoubt { cause }
        | ProduceError::Coordinator(cause) => call_may_pass(cause),
        // The record that is at fault would come again.
        ProduceError::RefusedWithOthers(_) => false,
        _ => {
            error.disposition() != Disposition::Fatal || error.error_code().is_some_and(is_fencing)
        }
    }
}

fn call_may_pass(error: &AdminError) -> bool {
    error.disposition() != Disposition::Fatal
        || error
            .error_code()
            .map_or(matches!(error, AdminError::Call(CallError::Unroutable(_))), is_fencing)
}

/// Whether a broker says that the producer or the member is out of date.
fn is_fencing(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::ProducerFenced
            | E::InvalidProducerEpoch
            | E::InvalidProducerIdMapping
            | E::InvalidTxnState
            | E::UnknownProducerId
            | E::OutOfOrderSequenceNumber
            | E::UnknownMemberId
            | E::IllegalGeneration
            | E::StaleMemberEpoch
            | E::FencedMemberEpoch
            | E::RebalanceInProgress
            | E::GroupIdNotFound
    )
}

impl fmt::Debug for StreamsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<ProduceError> for StreamsError {
    fn from(error: ProduceError) -> Self {
        Self::Produce(Box::new(error))
    }
}

impl From<ConsumerError> for StreamsError {
    fn from(error: ConsumerError) -> Self {
        Self::Consume(Box::new(error))
    }
}

impl From<AdminError> for StreamsError {
    fn from(error: AdminError) -> Self {
        Self::Cluster(Box::new(error))
    }
}

impl From<Misfit> for StreamsError {
    fn from(misfit: Misfit) -> Self {
        match misfit {
            Misfit::NotCopartitioned(partitions) => Self::NotCopartitioned { partitions },
            Misfit::Internal { topic, expected, found } => {
                Self::InternalTopic { topic, expected, found }
            }
        }
    }
}

/// The reason why a read of a store has failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The topology has no store of this name.
    #[error("there is no store {0}")]
    UnknownStore(String),
    /// Another copy owns the key.
    #[error("another copy of the application owns the key")]
    Elsewhere {
        /// Its `application.server`, if the group knows one.
        endpoint: Option<String>,
    },
    /// The application starts, restores, is overloaded or has stopped.
    #[error("the store cannot be read at the moment; try again")]
    Unavailable,
    /// The key or the value has another type.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}
