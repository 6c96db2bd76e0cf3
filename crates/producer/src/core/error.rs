//! Delivery errors. Each error names the topic and, where applicable, the partition, the broker and the API. It also
//! says whether a retry can help, and how to fix the problem.

use headwater_client::typed::{FormatError, Part};
use headwater_client::{AdminError, CallError, Disposition, Refusal};
use headwater_protocol::records::BatchError;
use headwater_types::ErrorCode;
use std::sync::Arc;

/// Why a record was not accepted, or not acknowledged.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ProduceError {
    /// The record was not acknowledged within the delivery timeout. It may still have been written.
    #[error("{topic}-{partition}: not acknowledged within {waited_ms} ms{}", cause_text(.last.as_deref()))]
    NotAcknowledged {
        /// The topic's name.
        topic: String,
        /// The partition index.
        partition: i32,
        /// How long the record waited to be acknowledged.
        waited_ms: u64,
        /// The most recent error.
        last: Option<Arc<ProduceError>>,
    },
    /// The broker refused the batch that the record was in.
    #[error("{0}")]
    Refused(Refusal),
    /// The broker rejected another record in the same batch. Batches are written atomically, so this record was not
    /// written either.
    #[error("not written, for another record of its batch was refused: {0}")]
    RefusedWithOthers(Refusal),
    /// The Produce request could not be sent, or got no valid response.
    #[error("{topic}-{partition}: {cause}")]
    Call {
        /// The topic's name.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The underlying error.
        cause: CallError,
    },
    /// The broker's answer does not mention the partition.
    #[error("{topic}-{partition}: the broker's answer to Produce does not mention it")]
    NotAnswered {
        /// The topic's name.
        topic: String,
        /// The partition index.
        partition: i32,
    },
    /// The metadata request failed.
    #[error("no metadata: {cause}")]
    NoMetadata {
        /// The underlying error.
        cause: CallError,
    },
    /// The producer could not get a producer id, which idempotence needs.
    #[error("no producer id: {cause}")]
    NoProducerId {
        /// The underlying error.
        cause: CallError,
    },
    /// The broker rejected the request for a producer id.
    #[error("no producer id: {0}")]
    ProducerIdRefused(Refusal),
    /// The record alone exceeds the maximum request size.
    #[error(
        "a request of {bytes} bytes for one record of topic {topic} where {limit_bytes} are allowed"
    )]
    RecordTooLarge {
        /// The topic's name.
        topic: String,
        /// An upper bound on the size of a batch with only this record.
        bytes: usize,
        /// The lesser of `max.request.size` and `buffer.memory`.
        limit_bytes: usize,
    },
    /// The topic did not appear in the metadata in time.
    #[error("topic {topic} is not known after {waited_ms} ms{}", cause_text(.last.as_deref()))]
    UnknownTopic {
        /// The topic's name.
        topic: String,
        /// How long the producer waited.
        waited_ms: u64,
        /// The last error from querying the cluster, if any.
        last: Option<Arc<ProduceError>>,
    },
    /// The topic name is invalid, or this client may not access the topic.
    #[error("{0}")]
    TopicRefused(Refusal),
    /// The topic has no such partition.
    #[error("topic {topic} has {partitions} partition{}, and none with the number {partition}", if *.partitions == 1 { "" } else { "s" })]
    UnknownPartition {
        /// The topic's name.
        topic: String,
        /// The partition index that the record specified or the partitioner chose.
        partition: i32,
        /// The topic's partition count.
        partitions: usize,
    },
    /// The producer's buffer stayed full of unacknowledged records for the whole wait.
    #[error("the producer's {limit_bytes} bytes of memory were full for {waited_ms} ms")]
    Full {
        /// The configured `buffer.memory`.
        limit_bytes: usize,
        /// How long the producer waited for buffer space.
        waited_ms: u64,
    },
    /// The batch cannot be built.
    #[error("{topic}-{partition}: {cause}")]
    Batch {
        /// The topic's name.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The underlying error.
        cause: BatchError,
    },
    /// The key or the value cannot be serialized.
    #[error("the {part} of a record for topic {topic} cannot be written: {cause}")]
    Format {
        /// The topic's name.
        topic: String,
        /// The part that could not be serialized: the key or the value.
        part: Part,
        /// The serializer's error.
        cause: FormatError,
    },
    /// The transaction cannot be committed and must be aborted. The producer can then begin a new one.
    #[error("the transaction is aborted: {cause}")]
    Abortable {
        /// The first error that occurred in the transaction.
        cause: Arc<ProduceError>,
    },
    /// The program has aborted the record's transaction before a broker acknowledged the record.
    #[error("the transaction was aborted")]
    Aborted,
    /// The transactional producer is no longer usable, and its open transaction is not committed. Usually a newer
    /// producer has fenced it. To continue, create a new one.
    #[error("the transactional producer has ended: {cause}")]
    Fenced {
        /// The error of the producer's last request to the coordinator.
        cause: AdminError,
    },
    /// The coordinator has not confirmed a commit, so the transaction may or may not be committed. The producer starts
    /// no new transaction until `settle_commit` has returned the outcome. Starting a new producer also resolves the
    /// transaction.
    #[error("the transaction may be committed or not: {cause}")]
    CommitInDoubt {
        /// The failure of the last attempt.
        cause: AdminError,
    },
    /// A coordinator rejected a request to add partitions or offsets to the transaction, or did not respond. This
    /// appears as the cause of an [`ProduceError::Abortable`].
    #[error("{0}")]
    Coordinator(AdminError),
    /// The producer is closed, or was closed before the record was acknowledged.
    #[error("the producer is closed")]
    Closed,
    /// The topic was recreated with a different partition count. The record cannot be repartitioned, because it belongs
    /// to a transaction or may have been written already.
    #[error("topic {topic} was recreated with another number of partitions")]
    TopicRecreated {
        /// The topic's name.
        topic: String,
    },
}

impl ProduceError {
    /// Whether sending the same record again may succeed. Resending may write a duplicate if idempotence is off, or if
    /// the error is [`ProduceError::NotAcknowledged`].
    pub fn disposition(&self) -> Disposition {
        match self {
            Self::NotAcknowledged { .. }
            | Self::RefusedWithOthers(_)
            | Self::Full { .. }
            | Self::UnknownTopic { .. }
            | Self::TopicRecreated { .. }
            | Self::NotAnswered { .. } => Disposition::Retriable,
            Self::Refused(refusal)
            | Self::ProducerIdRefused(refusal)
            | Self::TopicRefused(refusal) => refusal.disposition(),
            Self::Call { cause, .. }
            | Self::NoMetadata { cause }
            | Self::NoProducerId { cause } => cause.disposition(),
            Self::Abortable { .. } | Self::Aborted => Disposition::Abortable,
            Self::Coordinator(cause) => cause.disposition(),
            Self::RecordTooLarge { .. }
            | Self::Fenced { .. }
            | Self::CommitInDoubt { .. }
            | Self::UnknownPartition { .. }
            | Self::Batch { .. }
            | Self::Format { .. }
            | Self::Closed => Disposition::Fatal,
        }
    }

    /// Advice on how to fix the error.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NotAcknowledged { last, .. } => match last {
                Some(last) => last.remedy(),
                None => Some("check that the brokers are alive, or raise delivery.timeout.ms"),
            },
            Self::Refused(refusal) | Self::RefusedWithOthers(refusal) => {
                match refusal.error_code() {
                    Some(ErrorCode::MessageTooLarge) => {
                        Some("send smaller records, or raise the topic's max.message.bytes")
                    }
                    // The broker returns this error for a batch that is larger than a log segment.
                    Some(ErrorCode::RecordListTooLarge) => {
                        Some("lower the producer's batch.size, or raise the topic's segment.bytes")
                    }
                    Some(ErrorCode::InvalidRecord) => Some(
                        "a compacted topic takes no record without a key, and none takes one above its max.decompressed.message.bytes",
                    ),
                    Some(ErrorCode::InvalidTimestamp) => Some(
                        "the topic's message.timestamp.before.max.ms and .after.max.ms say which times it takes",
                    ),
                    Some(
                        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend,
                    ) => Some(
                        "start the brokers that hold the other replicas, or lower min.insync.replicas",
                    ),
                    _ => refusal.remedy(),
                }
            }
            Self::ProducerIdRefused(refusal) | Self::TopicRefused(refusal) => refusal.remedy(),
            Self::Call { cause, .. }
            | Self::NoMetadata { cause }
            | Self::NoProducerId { cause } => cause.remedy(),
            Self::UnknownTopic { last, .. } => match last {
                Some(last) => last.remedy(),
                None => Some("create it: `headwater topic create`"),
            },
            Self::TopicRecreated { .. } => Some("send the record again"),
            Self::Abortable { cause } => cause.remedy(),
            Self::Fenced { cause: AdminError::Refused(_) } => Some(
                "another producer has the same transactional.id, or the transaction took longer than transaction.timeout.ms",
            ),
            Self::Fenced { cause } | Self::CommitInDoubt { cause } | Self::Coordinator(cause) => {
                cause.remedy()
            }
            Self::RecordTooLarge { .. } => {
                Some("raise max.request.size and the topic's max.message.bytes, or send less")
            }
            Self::UnknownPartition { .. } => Some("`headwater topic describe` lists them"),
            Self::Full { .. } => {
                Some("the brokers are slower than this program: send less, or raise buffer.memory")
            }
            Self::NotAnswered { .. }
            | Self::Batch { .. }
            | Self::Format { .. }
            | Self::Aborted
            | Self::Closed => None,
        }
    }

    /// Whether no broker could be reached, or none answered in time.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Call { cause, .. }
            | Self::NoMetadata { cause }
            | Self::NoProducerId { cause } => cause.is_unreachable(),
            Self::NotAcknowledged { last, .. } => {
                last.as_ref().is_none_or(|last| last.is_unreachable())
            }
            Self::UnknownTopic { last, .. } => {
                last.as_ref().is_some_and(|last| last.is_unreachable())
            }
            Self::Abortable { cause } => cause.is_unreachable(),
            Self::Fenced { cause } | Self::CommitInDoubt { cause } | Self::Coordinator(cause) => {
                cause.is_unreachable()
            }
            Self::Refused(_)
            | Self::RefusedWithOthers(_)
            | Self::ProducerIdRefused(_)
            | Self::TopicRefused(_)
            | Self::NotAnswered { .. }
            | Self::RecordTooLarge { .. }
            | Self::UnknownPartition { .. }
            | Self::Full { .. }
            | Self::Batch { .. }
            | Self::Format { .. }
            | Self::Aborted
            | Self::TopicRecreated { .. }
            | Self::Closed => false,
        }
    }

    /// The Kafka error code from the broker. `None` if the broker sent none, or this client does not know the code.
    pub fn error_code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(refusal)
            | Self::RefusedWithOthers(refusal)
            | Self::ProducerIdRefused(refusal)
            | Self::TopicRefused(refusal) => refusal.error_code(),
            Self::NotAcknowledged { last, .. } => last.as_ref()?.error_code(),
            Self::Abortable { cause } => cause.error_code(),
            Self::Fenced { cause } | Self::CommitInDoubt { cause } | Self::Coordinator(cause) => {
                cause.error_code()
            }
            Self::Call { .. }
            | Self::NotAnswered { .. }
            | Self::NoMetadata { .. }
            | Self::NoProducerId { .. }
            | Self::RecordTooLarge { .. }
            | Self::UnknownTopic { .. }
            | Self::UnknownPartition { .. }
            | Self::Full { .. }
            | Self::Batch { .. }
            | Self::Format { .. }
            | Self::Aborted
            | Self::TopicRecreated { .. }
            | Self::Closed => None,
        }
    }
}

fn cause_text(last: Option<&ProduceError>) -> String {
    last.map(|last| format!("; last failure: {last}")).unwrap_or_default()
}
