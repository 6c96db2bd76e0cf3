//! All fixed limits of the consumer's core.

/// The maximum decompressed size of a batch. Memory is allocated as the codec produces output, so a batch that
/// overstates its size costs little.
pub const BATCH_BYTES_MAX: usize = 512 << 20;

/// The lower bound for a Fetch request's `max_bytes`, however little prefetch space is left. A lower value would split
/// one large fetch into many small ones.
pub const FETCH_BYTES_MIN: usize = 64 << 10;

/// The maximum number of errors queued for the application. Without a limit, a broker that rejects a thousand
/// partitions would queue a thousand errors.
pub const ERRORS_MAX: usize = 64;

/// The maximum number of commits queued behind the one in flight.
pub(crate) const COMMITS_MAX: usize = 1_000;

/// The maximum number of attempts for a commit that is rejected because of a rebalance or a stale member epoch.
pub(crate) const COMMIT_ATTEMPTS_MAX: u32 = 12;

/// The longest list of finished records in a commit, until a broker refuses one. It is the default of
/// `offset.metadata.max.bytes`.
pub(super) const METADATA_CHARS_MAX: usize = 4_096;

/// A rebalance timeout below this time, in ms, does not make a member give up sooner. It is Kafka's shortest session.
pub(super) const SILENCE_MS_MIN: u64 = 6_000;

/// The limit on the bytes of the records that wait in a worker loop for their turn or for a retry.
#[cfg(feature = "net")]
pub(super) const WAITING_BYTES_MAX: usize = 32 << 20;

/// How long a closing consumer waits for its last commit before it leaves its group anyway, in milliseconds.
pub(crate) const CLOSE_MS: u64 = 30_000;

/// How long the consumer uses a preferred read replica before it asks the leader again, in milliseconds (KIP-392).
pub(crate) const REPLICA_MS: u64 = 300_000;

/// The limit on decoded key and value bytes for one partition of a ShareFetch response. Beyond it, the share consumer
/// decodes no further batch and releases the remaining records.
pub(super) const SHARE_DECODED_BYTES_MAX: usize = BATCH_BYTES_MAX;

/// The assumed duration of a record's acquisition lock until the broker reports the real one, in milliseconds.
pub(super) const SHARE_LOCK_MS: u64 = 30_000;

/// The lower bound for a ShareFetch's `max_wait_ms`, which is shortened while the consumer has unacknowledged records.
pub(super) const SHARE_WAIT_MIN_MS: u64 = 10;

/// How long a share consumer skips a broker that returned no records while another broker has records, in milliseconds.
pub(super) const SHARE_EMPTY_BACKOFF_MS: u64 = 50;
