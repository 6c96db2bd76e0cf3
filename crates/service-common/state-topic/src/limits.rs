//! Every bound and interval of the crate.

use headwater_client::BackoffPolicy;
use std::time::Duration;

/// The longest timeout of a write. Twice this stays below the brokers' default `transaction.max.timeout.ms`.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// The shortest `transaction.timeout.ms`. The open transaction of a dead writer holds readers up for so long, unless a new
/// writer starts.
pub const TRANSACTION_TIME_MIN: Duration = Duration::from_secs(10);

/// A new writer waits at least so long for its coordinator, because a new cluster must create its transaction topic first.
pub const START_TIME_MIN: Duration = Duration::from_secs(5);

/// The producer retries a record for so long. Only an answer proves that a record cannot arrive later.
pub const DELIVERY_TIME_MAX: Duration = Duration::from_secs(20 * 24 * 3_600);

/// The size of a record, whatever the topic allows.
pub const RECORD_BYTES_MAX: usize = 64 << 20;

/// A batch with one record is at most so much larger than the record's key and value.
pub const BATCH_OVERHEAD_BYTES: usize = 84;

/// The follower applies at most so many records before readers get their turn.
pub const APPLIED_AT_ONCE_MAX: usize = 1_000;

/// The follower fetches so many bytes ahead of the state.
pub const PREFETCH_BYTES: usize = 2 << 20;

/// The waits of the follower and of writers after a failure.
pub const BACKOFF: BackoffPolicy = BackoffPolicy { initial_ms: 20, max_ms: 1_000 };

/// The follower looks so often whether the topic is still there.
pub const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The topic counts as deleted after so many looks in a row. A broker that has just started may not know it yet.
pub const MISSES_MAX: u32 = 3;

/// A long load reports its progress so often.
pub const REPORT_EVERY: Duration = Duration::from_secs(5);

/// A service asks so often whether a mirror keeps its topic read-only.
pub const MIRROR_LOOK_EVERY: Duration = Duration::from_secs(2);

/// A service tries so often to protect its topic, while the cluster cannot store the config.
pub const PROTECT_EVERY: Duration = Duration::from_secs(60);
