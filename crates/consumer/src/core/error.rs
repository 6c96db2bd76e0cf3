//! Consumer errors. Each names its subject, whether a retry can help ([`ConsumerError::disposition`]) and, if one is
//! known, a remedy.

use super::partition::TopicPartition;
use headwater_client::{AdminError, Broker, CallError, Cluster, Disposition, Refusal};
use headwater_protocol::records::{BatchError, CompressionError};
use headwater_types::ErrorCode;

/// Why a poll or another consumer call failed.
///
/// An error in one partition does not stop the others; the next call continues with them.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ConsumerError {
    /// The position is outside of the log and `auto.offset.reset` is `none`.
    #[error("{partition}: offset {offset} is outside of the log{}", start_of_log(*.log_start))]
    OffsetOutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The offset that was asked for.
        offset: i64,
        /// The log start offset; -1 if the broker does not report it.
        log_start: i64,
    },
    /// The group has committed nothing for the partition and `auto.offset.reset` is `none`.
    #[error("{partition}: the group has committed no offset, and auto.offset.reset is none")]
    NoOffset {
        /// The partition.
        partition: TopicPartition,
    },
    /// An unclean leader election has truncated records that were already read, and `auto.offset.reset` is `none`.
    #[error(
        "{partition}: the log was truncated to offset {end} while {offset} was the next to read"
    )]
    Truncated {
        /// The partition.
        partition: TopicPartition,
        /// The offset that was asked for.
        offset: i64,
        /// The offset at which the log diverges from the records that were read.
        end: i64,
    },
    /// A batch cannot be read. The consumer does not advance past it.
    #[error("{partition}: the batch at offset {offset} cannot be read: {cause}")]
    Damaged {
        /// The partition.
        partition: TopicPartition,
        /// The first record that cannot be read.
        offset: i64,
        /// The reason why the batch cannot be read.
        cause: BatchError,
    },
    /// A broker rejected a fetch, or the group's coordinator rejected the member.
    #[error("{0}")]
    Refused(#[from] Refusal),
    /// An offset lookup or a commit failed.
    #[error("{0}")]
    Call(#[from] AdminError),
    /// The member lost its partitions before their offsets were committed: other members read the
    /// same records again.
    #[error("offsets were not committed: the partitions have gone to other members of the group")]
    Rebalanced,
    /// The commit queue is full.
    #[error("{waiting} commits wait already")]
    TooManyCommits {
        /// The number of queued commits.
        waiting: usize,
    },
    /// A record's `Ack` was dropped without being marked as done, e.g. because its task panicked or was aborted. The
    /// record and all later ones are delivered again. To skip a record, the application must mark its `Ack` as done.
    #[error(
        "{partition}: the work on the record at offset {offset} was given up; it is read again"
    )]
    Abandoned {
        /// The partition.
        partition: TopicPartition,
        /// The offset of the record, at which reading resumes.
        offset: i64,
    },
    /// The consumer has no `group.id`, so it cannot commit offsets or subscribe.
    #[error("the consumer has no group.id")]
    NoGroup,
    /// The consumer was polled without a subscription or assignment, or after `unsubscribe`.
    #[error("the consumer has subscribed to no topic and was assigned no partition")]
    NothingToRead,
    /// The partition is not assigned to this consumer.
    #[error("{partition} is not assigned to this consumer")]
    NotAssigned {
        /// The partition.
        partition: TopicPartition,
    },
    /// The offset is negative. Other clients use -2 and -1 for the earliest and latest offsets; use
    /// [`StartAt::Earliest`](super::StartAt::Earliest) and [`StartAt::Latest`](super::StartAt::Latest) instead.
    #[error("{partition}: {offset} is no offset; they begin at 0")]
    NegativeOffset {
        /// The partition.
        partition: TopicPartition,
        /// The rejected offset.
        offset: i64,
    },
    /// The pattern is not a valid regular expression.
    #[error("`{pattern}` is no pattern for topics: {reason}")]
    Pattern {
        /// The pattern.
        pattern: String,
        /// Why it is invalid.
        reason: String,
    },
    /// The consumer was closed, or its runtime has ended.
    #[error("the consumer is closed")]
    Closed,
    /// The position belongs to a deleted topic of the same name, and `auto.offset.reset` is `none`.
    #[error("{partition}: the topic was recreated, and offset {offset} belongs to the old one")]
    TopicRecreated {
        /// The partition.
        partition: TopicPartition,
        /// The position in the old topic.
        offset: i64,
    },
    /// A share consumer no longer holds the record: its lock expired, the connection or the leader
    /// changed, or it was acknowledged before.
    #[error("{partition}: this consumer no longer holds the record at offset {offset}")]
    #[non_exhaustive]
    LockLost {
        /// The record's partition.
        partition: TopicPartition,
        /// The offset of the first record whose lock was lost.
        offset: i64,
    },
    /// A share consumer cannot read a batch. It releases those records, and delivers the others.
    #[error(
        "{partition}: records from offset {offset} on cannot be read and are released: {cause}"
    )]
    #[non_exhaustive]
    BatchReleased {
        /// The partition.
        partition: TopicPartition,
        /// The first offset that could not be read.
        offset: i64,
        /// The reason why the batch cannot be read.
        cause: BatchError,
    },
    /// The cluster lacks a feature.
    #[error("the broker does not support {feature}: that needs {needs}")]
    #[non_exhaustive]
    Unsupported {
        /// The name of the unsupported feature.
        feature: &'static str,
        /// The broker versions that support the feature.
        needs: &'static str,
    },
    /// A shutdown reached its time limit. The records that it could not commit are delivered again.
    #[error("the shutdown timed out {}", waiting_for(*.unfinished))]
    #[non_exhaustive]
    ShutdownTimedOut {
        /// The number of records that were still being processed. It is 0 if a broker or the rebalance hook was late.
        unfinished: usize,
    },
    /// The worker loop stopped at a record that it could neither process nor send to a dead letter topic. No commit has
    /// passed the record.
    #[error("{partition}: the record at offset {offset} cannot be processed: {reason}")]
    #[non_exhaustive]
    HandlerFailed {
        /// The record's partition.
        partition: TopicPartition,
        /// The record's offset.
        offset: i64,
        /// Why the last attempt failed.
        reason: String,
    },
}

fn waiting_for(unfinished: usize) -> String {
    match unfinished {
        0 => "while it waited for a broker or a rebalance hook".to_owned(),
        1 => "with 1 unfinished record".to_owned(),
        _ => format!("with {unfinished} unfinished records"),
    }
}

fn start_of_log(offset: i64) -> String {
    if offset < 0 { String::new() } else { format!(", which begins at {offset}") }
}

impl ConsumerError {
    /// Whether a retry may succeed.
    pub fn disposition(&self) -> Disposition {
        match self {
            // `CORRUPT_MESSAGE` is retriable for producers, but fatal for a consumer, because a corrupt log does not
            // repair itself.
            Self::Refused(refusal) if refusal.error_code() == Some(ErrorCode::CorruptMessage) => {
                Disposition::Fatal
            }
            Self::Refused(refusal) => refusal.disposition(),
            Self::Call(error) => error.disposition(),
            Self::TooManyCommits { .. } | Self::Rebalanced | Self::Abandoned { .. } => {
                Disposition::Retriable
            }
            // A codec that is missing from this build is fatal. Continuing would use up the delivery attempts of every
            // record compressed with it.
            Self::BatchReleased {
                cause: BatchError::Compression { source: CompressionError::NotBuilt(_), .. },
                ..
            } => Disposition::Fatal,
            Self::LockLost { .. } | Self::BatchReleased { .. } => Disposition::Retriable,
            Self::OffsetOutOfRange { .. }
            | Self::NoOffset { .. }
            | Self::Truncated { .. }
            | Self::TopicRecreated { .. }
            | Self::Damaged { .. }
            | Self::Unsupported { .. }
            | Self::ShutdownTimedOut { .. }
            | Self::HandlerFailed { .. }
            | Self::NoGroup
            | Self::NothingToRead
            | Self::NotAssigned { .. }
            | Self::NegativeOffset { .. }
            | Self::Pattern { .. }
            | Self::Closed => Disposition::Fatal,
        }
    }

    /// Adds the coordinator's id and address to a rejection that names no broker.
    pub(super) fn with_coordinator(mut self, group: &str, cluster: &Cluster) -> Self {
        let coordinator = cluster.coordinator(group).and_then(|id| cluster.broker(id));
        if let Self::Refused(refusal) = &mut self
            && let Some(known) = coordinator
        {
            let address = format!("{}:{}", known.host, known.port);
            refusal.broker.get_or_insert(Broker { id: Some(known.id), address });
        }
        self
    }

    /// Advice on how to fix the error.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::OffsetOutOfRange { .. }
            | Self::NoOffset { .. }
            | Self::Truncated { .. }
            | Self::TopicRecreated { .. } => {
                Some("seek to where reading should continue, or set auto.offset.reset")
            }
            Self::Damaged { .. } => Some(
                "seek behind the batch to lose it, or have the broker's log repaired; a batch that only its codec cannot read needs the consumer's feature of that name",
            ),
            Self::Refused(refusal) => match refusal.error_code() {
                Some(ErrorCode::GroupMaxSizeReached) => {
                    Some("raise group.consumer.max.size, or start fewer members")
                }
                Some(ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId) => {
                    Some("another member uses the same group.instance.id: give each its own")
                }
                Some(ErrorCode::InconsistentGroupProtocol) => Some(
                    "the group's other members use other assignors: give all one in common in partition.assignment.strategy",
                ),
                Some(ErrorCode::CorruptMessage) => Some(
                    "the broker's log is damaged there: seek behind the damage to lose it, or have the log repaired",
                ),
                _ => refusal.remedy(),
            },
            Self::Call(error) => error.remedy(),
            Self::Rebalanced => Some(
                "keep polling; if it happens often, process less between two polls or raise max.poll.interval.ms",
            ),
            Self::TooManyCommits { .. } => Some("wait for commits before you ask for more"),
            Self::Abandoned { .. } => Some(
                "keep polling to get the record again; call Ack::done to skip a record, or use Consumer::work for retries and a dead letter topic",
            ),
            Self::ShutdownTimedOut { .. } => {
                Some("expect some records again; raise the timeout if handlers need longer")
            }
            Self::HandlerFailed { .. } => {
                Some("fix the cause and restart, or set WorkOptions::dead_letter_topic")
            }
            Self::NoGroup => Some("set group.id"),
            Self::NothingToRead => {
                Some("call `subscribe` or `assign` with something to read first")
            }
            Self::NegativeOffset { .. } => {
                Some("begin at StartAt::Earliest or StartAt::Latest, or at an offset that was read")
            }
            Self::NotAssigned { .. } => Some("`assignment()` lists the consumer's partitions"),
            Self::LockLost { .. } => Some(
                "expect the record again; if the work takes long, renew its lock or raise the group's share.record.lock.duration.ms",
            ),
            Self::BatchReleased { .. } => Some(
                "enable the consumer's feature for the batch's codec, or have the broker's log repaired",
            ),
            Self::Pattern { .. } | Self::Unsupported { .. } | Self::Closed => None,
        }
    }
}

impl From<CallError> for ConsumerError {
    fn from(error: CallError) -> Self {
        Self::Call(AdminError::Call(error))
    }
}
