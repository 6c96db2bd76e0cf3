//! Metadata commands and their replies.
//!
//! A command is a Kafka admin request without its wire format. Its defaults (`-1`) and names are not resolved yet. If a
//! request has several items, each has its own outcome in the reply ([`ItemResult`]), and a failed item does not affect
//! the others.

mod brokers;
mod configs;
pub(crate) mod open;
mod partitions;
mod quorum;
mod topics;
pub(crate) mod wire;

pub use brokers::{
    AllocateProducerIds, BrokerStateChange, ChangeBrokerState, FeatureUpdate, LoseDirectories,
    RegisterBroker, UpdateFeatures, UpgradeType,
};
pub use configs::{AlterConfigs, ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges};
pub use partitions::{
    AlterPartition, AlteredPartition, AssignReplicasToDirs, ElectLeaders, ElectionType,
    PartitionAlteration, ReassignPartitions, Reassignment, ReplicaDirectory,
};
pub use quorum::{MemberProgress, QuorumProgress, VoterKey};
pub use topics::{
    AdoptTopic, AdoptedPartition, CreatePartitions, CreateTopics, CreatedTopic, DeleteTopics,
    DeletedTopic, MorePartitions, NewTopic, TopicRef,
};

pub use crate::compat::commands::{decode_outcome, encode_outcome};
pub use wire::WireError;

use crate::image::ConfigResource;
use headwater_types::{BrokerId, ErrorCode, ProducerId, TopicPartition};

/// A request to change the metadata.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Sets the cluster id and the initial features. It is the first command of the quorum's first leader.
    ///
    /// This variant also carries extension commands, which were added after this enum was released. Forward it
    /// unchanged.
    InitializeCluster(InitializeCluster),
    /// Registers a broker's incarnation.
    RegisterBroker(RegisterBroker),
    /// Registers a broker that already has the metadata. It fails with STALE_BROKER_EPOCH if another incarnation has
    /// registered after `replaced_epoch`, so a dead process's late request cannot displace its successor.
    RegisterBrokerAfter {
        /// The broker's new registration.
        registration: RegisterBroker,
        /// The epoch of the registration being replaced, according to the sender's metadata. -1 if there is none.
        replaced_epoch: i64,
    },
    /// Removes a broker's registration.
    UnregisterBroker(BrokerId),
    /// Removes a broker from its leaderships and ISRs, regardless of its incarnation.
    FenceBroker(BrokerId),
    /// Unfences a broker, regardless of its incarnation, so that it can lead again.
    UnfenceBroker(BrokerId),
    /// Hands a broker's leaderships over before it stops, whichever incarnation of it is registered.
    ControlledShutdown(BrokerId),
    /// Fences or unfences a broker, or starts its controlled shutdown. It applies only to the incarnation with the
    /// given broker epoch.
    ChangeBrokerState(ChangeBrokerState),
    /// Reports that a broker's log directories have lost records.
    LoseDirectories(LoseDirectories),
    /// Promotes a controller from observer to voter.
    AddVoter(VoterKey),
    /// Makes a voter an observer.
    RemoveVoter(VoterKey),
    /// Queries how far each quorum member has replicated the metadata log.
    DescribeQuorum,
    /// Creates topics.
    CreateTopics(CreateTopics),
    /// Creates a topic from partitions that already exist in a broker's log directories.
    AdoptTopic(AdoptTopic),
    /// Deletes topics.
    DeleteTopics(DeleteTopics),
    /// Adds partitions to topics.
    CreatePartitions(CreatePartitions),
    /// Replaces all configs of some resources.
    AlterConfigs(AlterConfigs),
    /// Changes individual configs of some resources.
    IncrementalAlterConfigs(IncrementalAlterConfigs),
    /// Changes the finalised levels of features.
    UpdateFeatures(UpdateFeatures),
    /// Hands a broker the next block of producer ids.
    AllocateProducerIds(AllocateProducerIds),
    /// A leader's request to change its ISR.
    AlterPartition(AlterPartition),
    /// A broker's report of the log directories that hold its replicas.
    AssignReplicasToDirs(AssignReplicasToDirs),
    /// Moves partitions to other brokers, or cancels such moves.
    ReassignPartitions(ReassignPartitions),
    /// Runs leader elections.
    ElectLeaders(ElectLeaders),
}

/// Sets the cluster id.
#[derive(Clone, PartialEq, Eq)]
pub struct InitializeCluster {
    /// The new cluster id. It is ignored if the cluster already has one.
    pub cluster_id: String,
    /// Features with the levels at which they start.
    pub features: Vec<(String, i16)>,
}

/// The result of a command, by kind.
#[derive(Clone, Debug, PartialEq)]
pub enum CommandReply {
    /// The command succeeded and returns no data.
    Done,
    /// The cluster id: the existing one, or else the one in the command.
    ClusterInitialized {
        /// The cluster id in effect.
        cluster_id: String,
    },
    /// The state of the quorum.
    Quorum(QuorumProgress),
    /// The broker is registered.
    BrokerRegistered {
        /// The broker epoch of the registered incarnation.
        epoch: i64,
    },
    /// One result per topic, in the command's order.
    TopicsCreated(Vec<ItemResult<CreatedTopic>>),
    /// One result per topic, in the command's order.
    TopicsDeleted(Vec<DeletedTopic>),
    /// One result per topic, in the command's order.
    PartitionsCreated(Vec<ItemResult<()>>),
    /// One result per resource, in the command's order.
    ConfigsAltered(Vec<(ConfigResource, ItemResult<()>)>),
    /// A block of `count` producer ids that starts at `first`.
    ProducerIds {
        /// The first id.
        first: ProducerId,
        /// The number of ids.
        count: i32,
    },
    /// One result per partition, in the command's order.
    PartitionsAltered(Vec<(TopicPartition, ItemResult<AlteredPartition>)>),
    /// One result per partition, in the command's order.
    PartitionsReassigned(Vec<ItemResult<()>>),
    /// One result per replica, in the command's order.
    ReplicasAssigned(Vec<(TopicPartition, ItemResult<()>)>),
    /// One result per partition, in the command's order. If the command covered all partitions, only those with a
    /// successful or failed election are listed.
    LeadersElected(Vec<(TopicPartition, ItemResult<()>)>),
}

/// The result of one item of a command.
pub type ItemResult<T> = Result<T, CommandError>;

/// The reason why a command, or one of its items, was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {}", code.name(), message.as_deref().unwrap_or(code.meaning()))]
pub struct CommandError {
    /// The Kafka error code.
    pub code: ErrorCode,
    /// Kafka's error message, if it has one. Tools show it.
    pub message: Option<String>,
}

impl CommandError {
    /// An error with a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()) }
    }

    /// An error with only a code. `message` is then null on the wire.
    pub fn bare(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}

impl From<ErrorCode> for CommandError {
    fn from(code: ErrorCode) -> Self {
        Self::bare(code)
    }
}
