//! All limits of the metadata.
//!
//! A command that exceeds a limit gets an error that names it, so memory use stays bounded.

/// The amount that a quorum recovery adds to every epoch.
pub const RECOVERY_EPOCH_JUMP: i32 = 1_000_000;

/// The maximum number of records per command. It is Kafka's limit for one user operation, and keeps a metadata log
/// entry, which is written and applied as a whole, at a few MiB.
pub const RECORDS_PER_COMMAND_MAX: usize = 10_000;

/// The maximum number of topics, resources or partitions in one command. A larger command could never fit in
/// [`RECORDS_PER_COMMAND_MAX`], yet would need a result for every rejected item.
pub const ITEMS_PER_COMMAND_MAX: usize = 20_000;

/// The maximum number of partitions in one topic. Each takes about 300 bytes in every node's metadata image.
pub const PARTITIONS_PER_TOPIC_MAX: usize = 10_000;

/// The maximum number of partitions in a cluster. It keeps the metadata image within about 300 MB, and a snapshot small
/// enough for startup to read in one piece.
pub const PARTITIONS_PER_CLUSTER_MAX: usize = 1_000_000;

/// The maximum number of replicas of one partition. It bounds the partition record, which has several replica lists.
pub const REPLICAS_PER_PARTITION_MAX: usize = 1_000;

/// The maximum length of a config name, in bytes.
pub const CONFIG_NAME_BYTES_MAX: usize = 255;

/// The maximum name size of a resource other than a topic (a group, a metrics subscription).
pub const RESOURCE_NAME_BYTES_MAX: usize = 32_767;

/// The maximum number of configs on one resource. Kafka defines about 300 config names in total.
pub const CONFIGS_PER_RESOURCE_MAX: usize = 1_000;

/// The number of deleted topic ids that the metadata remembers. If more topics were deleted while a broker was down,
/// that broker keeps the files of the forgotten ones and reports them.
pub const DELETED_TOPICS_KEPT: usize = 10_000;

/// The number of producer ids allocated to a broker at a time, as in Kafka.
pub const PRODUCER_ID_BLOCK: i64 = 1_000;

/// The maximum number of brokers. Each registration is one record and is listed in every Metadata response.
pub const BROKERS_MAX: usize = 10_000;

/// The limit for each of a broker's lists: listeners, log directories and features.
pub const BROKER_LIST_MAX: usize = 1_000;

/// The cluster's limit for each of ACLs, SCRAM users, quota entities and delegation tokens.
pub const SECURITY_ENTRIES_MAX: usize = 1_000_000;

/// The maximum number of unexpired delegation tokens that one principal has requested. It is limited because any user
/// may create tokens.
pub const TOKENS_PER_REQUESTER_MAX: usize = 10_000;

/// The maximum number of mirrors in a cluster.
pub const MIRRORS_MAX: usize = 100;

/// The maximum number of partition failures recorded for a mirrored topic. If more partitions fail, the whole topic is
/// marked as failed.
pub const MIRROR_FAILURES_MAX: usize = 16;

/// The maximum length of the reason text stored for a mirroring failure, in characters.
pub const MIRROR_REASON_CHARS_MAX: usize = 300;

/// The number of cuts that the metadata keeps for a partition. A replica that has missed an older one finds its
/// divergence as any follower does.
pub const CUTS_PER_PARTITION_MAX: usize = 16;

/// When the first mirror is created, the next producer id jumps to a random multiple of this, away from the ids that
/// the source cluster uses.
pub const MIRROR_PRODUCER_ID_STEP: i64 = 1 << 40;

const _: () = assert!(PARTITIONS_PER_TOPIC_MAX <= RECORDS_PER_COMMAND_MAX);
const _: () = assert!(PARTITIONS_PER_TOPIC_MAX <= PARTITIONS_PER_CLUSTER_MAX);
const _: () = assert!(RECORDS_PER_COMMAND_MAX <= ITEMS_PER_COMMAND_MAX);
