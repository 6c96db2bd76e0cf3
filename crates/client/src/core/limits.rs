//! Every bound of the client core, in one place.

/// The default maximum size of a response, equal to Kafka's `socket.request.max.bytes` for requests. A larger declared
/// length is rejected.
pub const RESPONSE_BYTES_MAX: usize = 100 * 1024 * 1024;

/// The maximum number of in-flight requests on one connection.
pub const IN_FLIGHT_MAX: usize = 256;

/// The maximum number of in-flight requests of one admin call. A call to more brokers than this has one for each.
pub(crate) const IN_FLIGHT_PER_CALL_MAX: usize = 256;

/// The limit for unsent request bytes on one connection. A request is accepted while the queue is below it, so one
/// large request always fits.
pub const OUTBOX_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The smallest size of a socket read while the next frame's length is unknown.
pub const READ_BYTES: usize = 8 * 1024;

/// The most bytes reserved for a frame before they arrive. A longer frame's buffer grows with its bytes, so a huge
/// declared length alone costs little memory.
pub(crate) const RESERVED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The longest throttle time that the client honours. It is several times what Kafka's quotas ever impose.
pub(crate) const THROTTLE_MS_MAX: u64 = 60_000;

/// How long a connection may be idle by default (`connections.max.idle.ms`): a minute less than
/// Kafka's brokers allow.
pub const IDLE_MS_MAX: u64 = 9 * 60 * 1_000;

/// The default idle timeout of an admin client, as in Java.
pub(crate) const ADMIN_IDLE_MS_MAX: u64 = 5 * 60 * 1_000;

/// The most topics in one Metadata, CreateTopics or DescribeTopicPartitions request.
pub(crate) const KEYS_PER_REQUEST_MAX: usize = 1_000;

/// The maximum number of partitions per DescribeTopicPartitions page. It matches Kafka's default
/// `max.request.partition.size.limit`.
pub(crate) const PARTITIONS_PER_PAGE: i32 = 2_000;

/// The least time between two sweeps of the cached topics, or of the cached coordinators.
pub(crate) const SWEEP_INTERVAL_MS: u64 = 60_000;

/// A cache with fewer entries is not swept.
pub(crate) const SWEEP_ENTRIES_MIN: usize = 64;

const _: () = assert!(RESERVED_BYTES_MAX <= RESPONSE_BYTES_MAX);
const _: () = assert!(READ_BYTES <= RESERVED_BYTES_MAX);
