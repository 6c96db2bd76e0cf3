//! The errors of a state topic. Each text names the cure where there is one.

use headwater_client::{AdminError, ConfigError, ErrorCode};
use headwater_consumer::ConsumerError;
use headwater_producer::ProduceError;
use std::time::Duration;

/// Why a state topic cannot be opened, followed or written.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The topic does not exist, and the spec forbids to create it.
    #[error(
        "topic {topic} does not exist; create it with `headwater topic create {topic} --partitions {partitions} --config cleanup.policy=compact`"
    )]
    Missing { topic: String, partitions: i32 },
    /// The topic's `cleanup.policy` contains `delete`.
    #[error(
        "topic {topic} has cleanup.policy={policy}, so the brokers delete its old records; run `headwater config alter --topic {topic} --set cleanup.policy=compact`"
    )]
    DeletesRecords { topic: String, policy: String },
    /// The topic has another number of partitions than the spec.
    #[error(
        "topic {topic} must have {wanted} partition(s), but it has {found}; copy its records in their order to a topic from `headwater topic create NAME --partitions {wanted} --config cleanup.policy=compact`, and use that topic"
    )]
    Partitions { topic: String, wanted: i32, found: usize },
    /// The topic was deleted after it was opened. Another topic may have its name now.
    #[error("topic {topic} was deleted while it was in use")]
    Deleted { topic: String },
    /// A mirror has made the topic read-only after it was opened. Only Headwater's own services get this error.
    #[error(
        "topic {topic} has become a read-only copy of mirror {mirror}, so the service must load it again"
    )]
    Mirrored { topic: String, mirror: String },
    /// The follower cannot go on: the log was truncated or is damaged, or the right to read it is gone.
    #[error("cannot read topic {topic}: {cause}{}", cure(.cause.remedy()))]
    Read { topic: String, cause: Box<ConsumerError> },
    /// The cluster has refused a request about the topic, or has not answered.
    #[error("cannot {action} topic {topic}: {cause}{}", cure(.cause.remedy()))]
    Cluster { action: &'static str, topic: String, cause: Box<AdminError> },
    /// The producer has failed.
    #[error("{0}{cure}", cure = cure(.0.remedy()))]
    Produce(Box<ProduceError>),
    /// The settings of a writer cannot work.
    #[error("{0}")]
    Config(ConfigError),
    /// A record is larger than the topic allows.
    #[error(
        "a record needs {bytes} bytes, and topic {topic} allows {bytes_max}; raise its max.message.bytes"
    )]
    TooLarge { topic: String, bytes: usize, bytes_max: usize },
    /// The principal may not use the transactional id.
    #[error("this principal may not use the transactional id {id}; grant it WRITE on that id")]
    TransactionsDenied { id: String },
    /// The brokers cannot create `__transaction_state`.
    #[error(
        "the cluster cannot create its topic __transaction_state; with fewer than three brokers, lower their transaction.state.log.replication.factor and transaction.state.log.min.isr"
    )]
    NoTransactionTopic,
    /// The brokers lack a request that transactions need.
    #[error("the brokers do not support transactions: {0}")]
    TransactionsUnsupported(Box<AdminError>),
    /// The writer has caught up with a broker that had lost the partition, so the state lacked records. It has them now.
    /// Read the state again, and repeat the write.
    #[error(
        "the state lacked records of topic {topic}, because the partition's leader has changed"
    )]
    Outdated { topic: String },
    /// The writer waits for [`Writer::settle`](crate::Writer::settle).
    #[error("an earlier write may still reach the log")]
    Unsettled,
    /// The time limit is over.
    #[error("cannot {action} topic {topic} within {} ms", .waited.as_millis())]
    TimedOut { action: &'static str, topic: String, waited: Duration },
    /// The topic was closed, or the state has panicked.
    #[error("the state topic is closed")]
    Closed,
}

impl Error {
    /// Whether a writer cannot use transactions until an operator changes the cluster. The text names the change.
    pub fn is_unavailable_here(&self) -> bool {
        matches!(
            self,
            Self::TransactionsDenied { .. }
                | Self::NoTransactionTopic
                | Self::TransactionsUnsupported(_)
        )
    }

    /// Whether the topic fails the check, or is missing.
    pub fn is_unsuitable(&self) -> bool {
        matches!(self, Self::Missing { .. } | Self::DeletesRecords { .. } | Self::Partitions { .. })
    }

    /// Whether the time limit was over, or no broker could be reached.
    pub fn is_timeout(&self) -> bool {
        match self {
            Self::TimedOut { .. } => true,
            Self::Cluster { cause, .. } => cause.is_unreachable(),
            Self::Produce(cause) => cause.is_unreachable(),
            _ => false,
        }
    }

    /// Whether a record is too large for the topic.
    pub fn is_too_large(&self) -> bool {
        match self {
            Self::TooLarge { .. } => true,
            Self::Produce(cause) => match &**cause {
                ProduceError::RecordTooLarge { .. } => true,
                ProduceError::Refused(refusal) => matches!(
                    refusal.error_code(),
                    Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
                ),
                _ => false,
            },
            _ => false,
        }
    }

    pub(crate) fn produce(mut cause: &ProduceError) -> Self {
        while let ProduceError::Abortable { cause: first } = cause {
            cause = first;
        }
        Self::Produce(Box::new(cause.clone()))
    }
}

/// Why a write is not known to be in the state.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WriteError {
    /// A newer writer has taken over, or the coordinator has ended this one. The writer takes no further write.
    #[error("a newer writer has fenced this one")]
    Fenced,
    /// The write may be in the log, now or later. The writer refuses writes until [`Writer::settle`](crate::Writer::settle)
    /// has succeeded.
    #[error("the write may be stored or not: {0}")]
    InDoubt(Error),
    /// The write never reaches the state.
    #[error("{0}")]
    Refused(Error),
}

impl WriteError {
    /// Whether the write was refused because a record is too large for the topic.
    pub fn is_too_large(&self) -> bool {
        matches!(self, Self::Refused(cause) if cause.is_too_large())
    }
}

fn cure(remedy: Option<&str>) -> String {
    remedy.map(|text| format!("; {text}")).unwrap_or_default()
}
