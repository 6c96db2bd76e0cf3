//! The consumer's fetch and group settings. Each field has the meaning and default of the Java client config named in
//! its comment.

use super::ConsumerInterceptor;
use super::group::Assignor;
use headwater_client::BackoffPolicy;
use std::sync::Arc;
use std::time::Duration;

/// Where reading starts or resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAt {
    /// At the offset that the group has committed; without one, as `auto.offset.reset` says.
    Committed,
    /// At the log start offset.
    Earliest,
    /// After the last record, so that only new records are read.
    Latest,
    /// At this offset.
    Offset(i64),
    /// At the first record whose timestamp is at least this, in milliseconds since 1970; at the log end if there is
    /// none.
    Timestamp(i64),
    /// At the first record whose timestamp is at most this far in the past.
    Ago(Duration),
}

/// The policy for a missing or out-of-range position (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetReset {
    /// Start at the beginning of the log.
    Earliest,
    /// Start at the end of the log.
    #[default]
    Latest,
    /// Start at the first record that is no older than this (`by_duration:PT1H`, KIP-1106).
    ByDuration(Duration),
    /// Return an error to the application.
    None,
}

impl OffsetReset {
    pub(super) fn start_at(self) -> Option<StartAt> {
        match self {
            Self::Earliest => Some(StartAt::Earliest),
            Self::Latest => Some(StartAt::Latest),
            Self::ByDuration(age) => Some(StartAt::Ago(age)),
            Self::None => None,
        }
    }
}

/// Which records of transactions are read (`isolation.level`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// All records, including those of open or aborted transactions.
    #[default]
    ReadUncommitted,
    /// Skips the records of aborted transactions, and waits at the first open transaction.
    ReadCommitted,
}

/// The protocol that assigns partitions to the members (`group.protocol`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupProtocol {
    /// The group coordinator assigns the partitions (KIP-848). Falls back to [`GroupProtocol::Classic`] if the broker
    /// does not support this protocol.
    #[default]
    Consumer,
    /// One member is the group leader, and assigns the partitions.
    Classic,
}

/// The settings of a group member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// `group.id`
    pub id: String,
    /// `group.instance.id`: a member that returns with the same id within the session timeout gets its partitions back
    /// without a rebalance.
    pub instance_id: Option<String>,
    /// `group.protocol`
    pub protocol: GroupProtocol,
    /// `group.remote.assignor`: the server-side assignor; `None` lets the coordinator choose.
    pub remote_assignor: Option<String>,
    /// `partition.assignment.strategy`, in order of preference. Only the classic protocol uses it.
    pub assignors: Vec<Assignor>,
    /// `session.timeout.ms`: a classic member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// `heartbeat.interval.ms` of the classic protocol.
    pub heartbeat_interval_ms: u64,
}

impl GroupSettings {
    /// The default settings for a member of this group.
    pub fn new(id: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            instance_id: None,
            protocol: GroupProtocol::default(),
            remote_assignor: None,
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 3_000,
        }
    }
}

/// All settings of the consumer's core.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The group, which is needed to subscribe or to commit offsets.
    pub group: Option<GroupSettings>,
    /// `auto.offset.reset`
    pub offset_reset: OffsetReset,
    /// Whether a position outside of the log is an error, whatever `offset_reset` says. (Java has no such setting.)
    pub fails_out_of_range: bool,
    /// Whether a partition that was added after the group's start is read from its beginning, whatever `offset_reset`
    /// says. The consumer tells that from the time of the partition's first record. (Java has no such setting.)
    pub reads_added_partitions: bool,
    /// `isolation.level`
    pub isolation: Isolation,
    /// `auto.commit.interval.ms`; `None` where `enable.auto.commit` is false.
    pub auto_commit_ms: Option<u64>,
    /// `client.rack`: the consumer reads from replicas in this rack if the broker allows it (KIP-392).
    pub rack: Option<String>,
    /// `fetch.min.bytes`
    pub fetch_min_bytes: i32,
    /// `fetch.max.wait.ms`
    pub fetch_max_wait_ms: i32,
    /// `fetch.max.bytes`
    pub fetch_max_bytes: i32,
    /// `max.partition.fetch.bytes`
    pub partition_fetch_bytes: i32,
    /// The limit on prefetched records, in compressed bytes. A single larger batch is still accepted. Paused partitions
    /// have a separate limit of the same size. (Java has no such setting.)
    pub prefetch_bytes: usize,
    /// `max.poll.records`: the maximum number of records that one poll returns. At least 1.
    pub poll_records_max: usize,
    /// `max.poll.interval.ms`: a member that does not poll for this long leaves its group.
    pub poll_interval_max_ms: u64,
    /// `metadata.max.age.ms`
    pub metadata_age_max_ms: u64,
    /// The backoff between retries (`retry.backoff.ms`, `retry.backoff.max.ms`).
    pub backoff: BackoffPolicy,
    /// `interceptor.classes`: interceptors that see records and commits, called in this order.
    pub interceptors: Vec<Arc<dyn ConsumerInterceptor>>,
    /// The wall-clock time at which the core's clock started, in milliseconds since 1970; for [`StartAt::Ago`].
    pub began_ms: i64,
    /// The random seed for backoff jitter and the member id. Each consumer needs a different one.
    pub seed: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            group: None,
            offset_reset: OffsetReset::default(),
            fails_out_of_range: false,
            reads_added_partitions: false,
            isolation: Isolation::default(),
            auto_commit_ms: Some(5_000),
            rack: None,
            fetch_min_bytes: 1,
            fetch_max_wait_ms: 500,
            fetch_max_bytes: 50 << 20,
            partition_fetch_bytes: 1 << 20,
            prefetch_bytes: 16 << 20,
            poll_records_max: 500,
            poll_interval_max_ms: 300_000,
            metadata_age_max_ms: 300_000,
            backoff: BackoffPolicy::default(),
            interceptors: Vec::new(),
            began_ms: 0,
            seed: 0,
        }
    }
}
