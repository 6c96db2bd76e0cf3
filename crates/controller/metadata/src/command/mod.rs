//! Metadata commands and their replies.
//!
//! A command is a Kafka admin request without its wire format. Its defaults (`-1`) and names are not resolved yet. If a
//! request has several items, each has its own outcome in the reply ([`ItemResult`]), and a failed item does not affect
//! the others.

mod brokers;
mod configs;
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

pub use wire::{Unreadable, WireError, decode_outcome, encode_outcome};

use crate::extension::{
    AutomaticMove, DelegationToken, MirrorChange, QuotaChange, ScramChange, TierChange,
};
use crate::image::ConfigResource;
use crate::version;
use headwater_security::acl::{Acl, AclFilter};
use headwater_types::{BrokerId, ErrorCode, ProducerId, TopicPartition};

/// A request to change the metadata. Principals include their type, as in `User:alice`.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Sets the cluster id and the initial features. It is the first command of the quorum's first leader.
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
    /// Removes a stopped controller that no longer votes from the quorum.
    UnregisterController(BrokerId),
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
    /// Returns [`CommandReply::Items`]. Creating an existing ACL is not an error.
    CreateAcls(Vec<Acl>),
    /// Deletes the ACLs that match the filters. Returns [`CommandReply::Acls`].
    DeleteAcls(Vec<AclFilter>),
    /// Sets or deletes SCRAM credentials. Returns [`CommandReply::Items`].
    AlterScram(Vec<ScramChange>),
    /// Changes client quotas. Returns [`CommandReply::Items`].
    AlterQuotas { changes: Vec<QuotaChange>, validate_only: bool },
    /// Returns [`CommandReply::Token`]. The token expires after `period_ms`, and can be renewed within `lifetime_ms`.
    CreateToken {
        owner: String,
        requester: String,
        renewers: Vec<String>,
        lifetime_ms: i64,
        period_ms: i64,
    },
    /// Renews a delegation token. Returns [`CommandReply::Token`].
    RenewToken { id: String, by: String, period_ms: i64 },
    /// Changes a delegation token's expiry time, and returns [`CommandReply::Token`]. A negative `period_ms` removes the
    /// token.
    ExpireToken { id: String, by: String, period_ms: i64 },
    /// Removes the expired delegation tokens. Returns an empty [`CommandReply::Items`].
    RemoveExpiredTokens,
    /// Changes the named mirror. Returns [`CommandReply::Items`].
    Mirror { name: String, change: MirrorChange },
    /// Applies a tiered storage change. Returns [`CommandReply::Items`] with one item.
    Tier(TierChange),
    /// Starts the balancer's moves, and raises `headwater.version` even if there are none. Returns [`CommandReply::Items`].
    Balance { moves: Vec<AutomaticMove>, moves_per_broker_max: u32 },
    /// Reassigns partitions without pinning them, and unpins them if `unpins` is set. Returns [`CommandReply::Items`].
    ReassignPlanned { command: ReassignPartitions, unpins: bool },
    /// A command that this version cannot decode. A node forwards it unchanged, and the active controller rejects it.
    Unreadable(Unreadable),
}

impl Command {
    /// The level of `headwater.version` that a controller must support to read this command. It is `None` if every
    /// controller can read the command, or if the level is unknown.
    pub fn level(&self) -> Option<i16> {
        match self {
            Self::InitializeCluster(_)
            | Self::RegisterBroker(_)
            | Self::RegisterBrokerAfter { .. }
            | Self::UnregisterBroker(_)
            | Self::FenceBroker(_)
            | Self::UnfenceBroker(_)
            | Self::ControlledShutdown(_)
            | Self::ChangeBrokerState(_)
            | Self::LoseDirectories(_)
            | Self::AddVoter(_)
            | Self::RemoveVoter(_)
            | Self::DescribeQuorum
            | Self::CreateTopics(_)
            | Self::AdoptTopic(_)
            | Self::DeleteTopics(_)
            | Self::CreatePartitions(_)
            | Self::AlterConfigs(_)
            | Self::IncrementalAlterConfigs(_)
            | Self::UpdateFeatures(_)
            | Self::AllocateProducerIds(_)
            | Self::AlterPartition(_)
            | Self::AssignReplicasToDirs(_)
            | Self::ReassignPartitions(_)
            | Self::ElectLeaders(_)
            | Self::Unreadable(_) => None,
            Self::CreateAcls(_)
            | Self::DeleteAcls(_)
            | Self::AlterScram(_)
            | Self::AlterQuotas { .. }
            | Self::CreateToken { .. }
            | Self::RenewToken { .. }
            | Self::ExpireToken { .. }
            | Self::RemoveExpiredTokens => Some(version::SECURITY),
            Self::Mirror {
                change: MirrorChange::Cut { .. } | MirrorChange::Recovered(_), ..
            } => Some(version::RECOVERY),
            Self::Mirror { .. } => Some(version::MIRRORS),
            Self::Tier(change) => Some(change.level()),
            Self::UnregisterController(_) => Some(version::UNREGISTER_CONTROLLER),
            Self::Balance { .. } | Self::ReassignPlanned { .. } => Some(version::BALANCER),
        }
    }
}

/// Sets the cluster id.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// One result per item, in the command's order.
    Items(Vec<ItemResult<()>>),
    /// The ACLs that each filter has matched.
    Acls(Vec<Vec<Acl>>),
    /// The token after the change.
    Token(DelegationToken),
    /// The command succeeded, but this version cannot decode its reply.
    Unreadable(Unreadable),
}

impl CommandReply {
    /// Returns the results of [`Self::Items`], or `None` for another reply.
    pub fn into_items(self) -> Option<Vec<ItemResult<()>>> {
        let Self::Items(items) = self else { return None };
        Some(items)
    }

    /// Returns the lists of [`Self::Acls`], or `None` for another reply.
    pub fn into_acls(self) -> Option<Vec<Vec<Acl>>> {
        let Self::Acls(acls) = self else { return None };
        Some(acls)
    }

    /// Returns the token of [`Self::Token`], or `None` for another reply.
    pub fn into_token(self) -> Option<DelegationToken> {
        let Self::Token(token) = self else { return None };
        Some(token)
    }
}

/// The reply to a command, or the reason why the whole command was rejected.
pub type CommandOutcome = Result<CommandReply, CommandError>;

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
