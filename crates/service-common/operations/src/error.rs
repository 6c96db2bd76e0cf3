//! The errors of all operations.

use headwater_client::AdminError;
use headwater_client::admin::{GroupState, PartitionKey};
use headwater_types::{BrokerId, ProducerId};

/// The reason why an operation, or one of its items, has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A request has failed.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The cluster does not know the node.
    #[error("the cluster has no node {0}")]
    NoSuchNode(BrokerId),
    /// The topic does not exist.
    #[error("topic {0} does not exist")]
    NoSuchTopic(String),
    /// The partition does not exist.
    #[error("partition {0} does not exist")]
    NoSuchPartition(PartitionKey),
    /// A reset names a partition beyond the topic's last one.
    #[error("topic {} has no partition {}", .0.topic, .0.partition)]
    BeyondTopic(PartitionKey),
    /// The wanted replicas of a partition are empty, or name a broker twice.
    #[error("{0} needs at least one broker, and none twice")]
    InvalidReplicas(PartitionKey),
    /// Too few brokers are active and not cordoned.
    #[error("{partition} needs {}, but only {} can hold one", counted(*.wanted, "replica"), counted(*.found, "broker"))]
    TooFewBrokers {
        /// The first partition that does not fit.
        partition: PartitionKey,
        /// Its number of replicas.
        wanted: usize,
        /// The number of brokers that can hold one.
        found: usize,
    },
    /// A move has ended elsewhere than planned.
    #[error("{0} has not moved: its move was cancelled or replaced, or its topic deleted")]
    NotMoved(PartitionKey),
    /// An unclean election could give up all records, although a running replica has some.
    #[error(
        "{partition}: broker {empty} could win with an empty log, although broker {full} has records"
    )]
    EmptyWinner {
        /// The partition.
        partition: PartitionKey,
        /// The replica that the controller could elect.
        empty: BrokerId,
        /// A replica with records.
        full: BrokerId,
    },
    /// Brokers delete records only if `cleanup.policy` has `delete`.
    #[error("topic {0} is compacted, so the brokers do not delete its records")]
    Compacted(String),
    /// A throttle needs a running move.
    #[error("no partition moves")]
    NothingMoves,
    /// The broker must be drained first.
    #[error("broker {broker} still holds {}", counted(*.count, "replica"))]
    HoldsReplicas {
        /// The broker.
        broker: BrokerId,
        /// The number of its replicas.
        count: usize,
        /// Its partitions that have no leader and no other replica.
        stranded: Vec<PartitionKey>,
    },
    /// A drain cannot move these replicas, or the cluster does not tell whether their broker can stop.
    #[error("broker {broker} holds {} of topics that you may not describe", counted(*.count, "replica"))]
    HiddenReplicas {
        /// The broker.
        broker: BrokerId,
        /// The number of such replicas.
        count: usize,
    },
    /// An operation on all topics cannot change so many of their partitions.
    #[error("this also concerns {} of topics that you may not describe", counted(*.0, "partition"))]
    HiddenPartitions(usize),
    /// The broker must be stopped first.
    #[error("broker {0} still runs")]
    BrokerRuns(BrokerId),
    /// The voter must be stopped first, or leave the quorum.
    #[error("controller {0} still runs and votes")]
    VoterRuns(BrokerId),
    /// The cluster has changed since the plan was made.
    #[error("the cluster has changed since the plan was made: nothing was changed")]
    StalePlan,
    /// The bootstrap servers disagree. Each text names a cluster id and its servers.
    #[error("the bootstrap servers belong to different clusters: {}", .0.join(", "))]
    SeparateClusters(Vec<String>),
    /// No coordinator knows the transactional id.
    #[error("transactional id {0} does not exist")]
    NoSuchTransactionalId(String),
    /// The coordinator is Apache Kafka, or an older release.
    #[error(
        "the broker cannot delete transactional ids, because it is Apache Kafka or an older Headwater"
    )]
    NoIdDeletion,
    /// The level of `headwater.version` allows a node of an older release.
    #[error("the cluster cannot delete transactional ids until its upgrade is complete")]
    IdDeletionNeedsUpgrade,
    /// A transactional id that the caller has named is not idle.
    #[error("transactional id {0} was kept, because it has an open transaction or was used lately")]
    TransactionalIdInUse(String),
    /// A reset of all offsets names a group that does not exist.
    #[error("group {0} does not exist: there is nothing to reset")]
    NoSuchGroup(String),
    /// A reset of all offsets names a group that has none.
    #[error("group {0} has committed no offsets: there is nothing to reset")]
    NoOffsets(String),
    /// The members must be stopped first.
    #[error("group {group} is {state} and has members: nothing was changed")]
    GroupHasMembers {
        /// The group's id.
        group: String,
        /// Its state.
        state: GroupState,
    },
    /// The id belongs to a group of another type.
    #[error("group {0} is not a share group")]
    NotShareGroup(String),
    /// A deletion of a share group's offsets names only some partitions of this topic.
    #[error("a share group's offsets can only be deleted for all partitions of topic {0}")]
    PartOfTopic(String),
    /// No leader has told where the log begins and ends.
    #[error("{0} has no log that could be asked")]
    NoLog(PartitionKey),
    /// A shift needs a committed offset.
    #[error("{0}: the group has no offset here that could be shifted")]
    NothingToShift(PartitionKey),
    /// A list of offsets lacks a selected partition.
    #[error("{0}: no offset is given for it")]
    NoOffsetGiven(PartitionKey),
    /// The instances of the Streams application must be stopped first.
    #[error("application {0} still runs")]
    ApplicationRuns(String),
    /// The cluster has no trace of the Streams application.
    #[error("application {0} has no group and no topics to delete")]
    NoSuchApplication(String),
    /// The caller has named a topic that the application does not own.
    #[error("{topic} is no internal topic of {application}")]
    NotInternal {
        /// The topic's name.
        topic: String,
        /// The application's id.
        application: String,
    },
    /// A topic's name fits two applications.
    #[error("topic {topic} may belong to group {other}")]
    AmbiguousTopic {
        /// The topic's name.
        topic: String,
        /// The other application.
        other: String,
        /// All topics that may be internal.
        candidates: Vec<String>,
    },
    /// A transaction coordinator is down or has just moved.
    #[error("cannot tell which transactions hang, because {0} has no steady leader")]
    UnsteadyCoordinator(PartitionKey),
    /// A transaction was spared, because it may only seem to hang.
    #[error("producer {} has written lately, and may have an id that you cannot see", (.0).0)]
    ProducerMayLive(ProducerId),
    /// The cluster does not know the mirror.
    #[error("mirror {0} does not exist")]
    NoSuchMirror(String),
    /// The caller has named a topic that the mirror does not have.
    #[error("mirror {mirror} has no topic {topic}")]
    NotMirrored {
        /// The mirror's name.
        mirror: String,
        /// The topic's name.
        topic: String,
    },
    /// A cut-over was refused, because it could never deny writes at the source. The text says why.
    #[error("the cut-over has not begun. {0}")]
    CannotFence(String),
    /// The broker is Apache Kafka.
    #[error("the broker does not offer Headwater's API for tiered storage")]
    NoTieredStorage,
    /// The topic does not exist, is not tiered, or is hidden from the caller.
    #[error("there is no tiered topic {0}")]
    NotTiered(String),
    /// A broker or a partition does not continue behind the end of the store. The text names it.
    #[error("tiered storage has not resumed: {0}")]
    NotResumed(String),
    /// The store lacks a topic that a restore names.
    #[error("the store has no topic {0}")]
    NotStored(String),
    /// The store has several topics of one name. Each text names one.
    #[error("the store has several topics of one name: {}", .0.join(", "))]
    SeveralStored(Vec<String>),
    /// A restore does not replace a topic.
    #[error("another topic has the name {0}")]
    NameInUse(String),
    /// A restore needs a take-over from this cluster.
    #[error("the store belongs to cluster '{0}': nothing was changed")]
    ForeignStore(String),
    /// A take-over has found that the store's owner runs. The text names it.
    #[error("the store's owner still runs, so nothing was changed: {0}")]
    StoreInUse(String),
    /// A restore has changed nothing, and the cluster cannot use the store. The text says why.
    #[error("nothing was changed, and this cluster cannot use the store: {0}")]
    StoreUnusable(String),
    /// A restore's plan has problems, which the caller has not accepted.
    #[error("the restore would be incomplete, so nothing was changed: {}", .0.join("; "))]
    IncompleteRestore(Vec<String>),
    /// A step of a restore has failed. The text says why.
    #[error("{0}")]
    NotRestored(String),
    /// A plan would copy more to a broker than it can hold.
    #[error("broker {broker} would get at least {} KiB, but has room for {} KiB", .needed_bytes.div_ceil(1024), .usable_bytes / 1024)]
    NoRoom {
        /// The broker.
        broker: BrokerId,
        /// The bytes that the plan and the running moves copy there, at least.
        needed_bytes: u64,
        /// Its free bytes, without the reserve.
        usable_bytes: u64,
    },
    /// The topic's config or a rule protects it.
    #[error("topic {0} is protected from deletion")]
    Protected(String),
    /// No broker has this `broker.rack`.
    #[error("the cluster has no rack {0}")]
    NoSuchRack(String),
    /// The broker is Apache Kafka.
    #[error("the broker does not have Headwater's balancer")]
    NoBalancer,
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
