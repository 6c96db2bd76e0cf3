//! Decides whether each sent batch has succeeded, has failed or must be retried, from the response or the lack of one.

use super::dispatch::OutgoingBatch;
use super::error::ProduceError;
use super::partition::SequenceReset;
use super::record::Written;
use headwater_client::internal::core::advice_for;
use headwater_client::{
    Advice, Broker, BrokerAddress, CallError, Disposition, LeaderHint, Refusal, Subject,
};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::produce::{
    NodeEndpoint, PartitionProduceResponse, ProduceResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicId};
use std::collections::BTreeMap;

/// Whether a broker may have seen a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    /// The batch was sent, which counts against `retries`.
    Sent,
    /// The batch was not sent. This does not count against `retries`, because a broker restart must not use them up.
    NotSent,
}

/// The decision for a batch after an attempt.
#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    /// The batch was written.
    Written(Written),
    /// Retry the batch after a backoff.
    Retry {
        error: ProduceError,
        /// Whether to refresh the metadata to find the leader.
        refresh: bool,
        attempt: Attempt,
    },
    /// The broker expected a different sequence number or producer epoch. If this is the partition's oldest batch, the
    /// producer must reset the partition's sequence. A later batch gets this error only because an earlier one failed.
    OutOfSequence { error: ProduceError, reset: SequenceReset },
    /// The batch is too large, but may fit if it is split.
    TooLarge(ProduceError),
    /// The batch has failed permanently.
    Refused {
        error: ProduceError,
        /// The invalid records, if the broker names them (KIP-467): each one's index in the batch and its own error.
        record_errors: BTreeMap<u32, ProduceError>,
    },
}

impl Verdict {
    pub fn final_error(error: ProduceError) -> Self {
        Self::Refused { error, record_errors: BTreeMap::new() }
    }
}

/// Identifies a topic in a response: by name up to version 12, by id from 13 on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum TopicKey {
    Name(Str),
    Id(TopicId),
}

/// A Produce response, indexed by partition.
pub(super) struct IndexedResponse {
    broker: Broker,
    partitions: BTreeMap<(TopicKey, i32), PartitionProduceResponse>,
    endpoints: Vec<NodeEndpoint>,
}

impl IndexedResponse {
    pub fn new(broker: Broker, response: ProduceResponse) -> Self {
        let mut partitions = BTreeMap::new();
        for topic in response.responses {
            let named = if topic.topic_id.is_zero() {
                TopicKey::Name(topic.name)
            } else {
                TopicKey::Id(topic.topic_id)
            };
            for partition in topic.partition_responses {
                partitions.insert((named.clone(), partition.index), partition);
            }
        }
        Self { broker, partitions, endpoints: response.node_endpoints }
    }

    /// The verdict for a batch, and a leader hint if the response has one (KIP-951).
    pub fn verdict_and_hint(&mut self, sent: &OutgoingBatch) -> (Verdict, Option<LeaderHint>) {
        let by_id = (TopicKey::Id(sent.topic_id), sent.partition);
        let found = self.partitions.remove(&by_id);
        let found = found.or_else(|| {
            self.partitions.remove(&(TopicKey::Name(sent.topic.clone()), sent.partition))
        });
        let Some(answer) = found else {
            let (topic, partition) = (sent.topic.to_string(), sent.partition);
            let error = ProduceError::NotAnswered { topic, partition };
            return (Verdict::Retry { error, refresh: true, attempt: Attempt::Sent }, None);
        };
        let hint = self.hint(sent, &answer);
        (self.verdict(sent, &answer), hint)
    }

    fn verdict(&self, sent: &OutgoingBatch, answer: &PartitionProduceResponse) -> Verdict {
        let code = ErrorCode::from_code(answer.error_code);
        // A duplicate counts as written, even if it is so old that the broker no longer knows its offset.
        if matches!(code, Some(ErrorCode::None | ErrorCode::DuplicateSequenceNumber)) {
            return Verdict::Written(Written {
                topic: sent.topic.clone(),
                partition: sent.partition,
                base_offset: (answer.base_offset >= 0).then_some(Offset(answer.base_offset)),
                log_append_time_ms: (answer.log_append_time_ms >= 0)
                    .then_some(answer.log_append_time_ms),
            });
        }
        let refusal = self.refusal(sent, answer.error_code, answer.error_message.as_deref());
        let error = ProduceError::Refused(refusal.clone());
        match code {
            Some(ErrorCode::MessageTooLarge) => Verdict::TooLarge(error),
            Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
                if sent.stamp.is_some() =>
            {
                Verdict::OutOfSequence { error, reset: SequenceReset::BumpEpoch }
            }
            Some(ErrorCode::InvalidProducerEpoch | ErrorCode::InvalidProducerIdMapping)
                if sent.stamp.is_some() =>
            {
                Verdict::OutOfSequence { error, reset: SequenceReset::NewProducerId }
            }
            // Refresh the metadata, because an isolated leader returns these errors for as long as it is cut off.
            Some(
                ErrorCode::RequestTimedOut
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::NotEnoughReplicasAfterAppend,
            ) => Verdict::Retry { error, refresh: true, attempt: Attempt::Sent },
            _ => match advice_for(answer.error_code) {
                Advice::Again => Verdict::Retry { error, refresh: false, attempt: Attempt::Sent },
                Advice::RefreshAndAgain => {
                    Verdict::Retry { error, refresh: true, attempt: Attempt::Sent }
                }
                Advice::GiveUp => self.refused(sent, answer, refusal),
            },
        }
    }

    fn refused(
        &self,
        sent: &OutgoingBatch,
        answer: &PartitionProduceResponse,
        refusal: Refusal,
    ) -> Verdict {
        let mut record_errors = BTreeMap::new();
        for record in &answer.record_errors {
            let Ok(index) = u32::try_from(record.batch_index) else { continue };
            let message = record.batch_index_error_message.as_deref();
            let own = self.refusal(sent, answer.error_code, message);
            record_errors.insert(index, ProduceError::Refused(own));
        }
        let error = if record_errors.is_empty() {
            ProduceError::Refused(refusal)
        } else {
            ProduceError::RefusedWithOthers(refusal)
        };
        Verdict::Refused { error, record_errors }
    }

    fn refusal(&self, sent: &OutgoingBatch, code: i16, message: Option<&str>) -> Refusal {
        Refusal {
            api: ApiKey::Produce,
            broker: Some(self.broker.clone()),
            subject: Subject::Partition {
                topic: sent.topic.to_string(),
                partition: sent.partition,
            },
            code,
            message: message.filter(|text| !text.is_empty()).map(str::to_owned),
        }
    }

    fn hint(&self, sent: &OutgoingBatch, answer: &PartitionProduceResponse) -> Option<LeaderHint> {
        let leader = &answer.current_leader;
        if leader.leader_id < 0 {
            return None;
        }
        let endpoint = self.endpoints.iter().find(|known| known.node_id == leader.leader_id);
        let address = endpoint.and_then(|known| {
            Some(BrokerAddress {
                id: BrokerId(known.node_id),
                host: known.host.to_string(),
                port: u16::try_from(known.port).ok()?,
                rack: known.rack.as_ref().map(|rack| rack.to_string()),
            })
        });
        Some(LeaderHint {
            topic: sent.topic.to_string(),
            partition: sent.partition,
            leader: BrokerId(leader.leader_id),
            epoch: LeaderEpoch(leader.leader_epoch),
            address,
        })
    }
}

/// The verdict for a batch that got no response.
pub(super) fn without_response(
    sent: &OutgoingBatch,
    cause: &CallError,
    attempt: Attempt,
) -> Verdict {
    let (topic, partition) = (sent.topic.to_string(), sent.partition);
    let error = ProduceError::Call { topic, partition, cause: cause.clone() };
    if is_retriable(cause) {
        Verdict::Retry { error, refresh: true, attempt }
    } else {
        Verdict::final_error(error)
    }
}

/// Whether the producer should retry after this error. That includes all routing errors and all connection errors, even
/// those caused by a bad response.
pub(super) fn is_retriable(error: &CallError) -> bool {
    match error {
        CallError::Unroutable(_) | CallError::Connection { .. } => true,
        // As in Java, retry authentication errors, so that accepted records survive a rotation of passwords or
        // certificates.
        other => other.is_authentication() || other.disposition() == Disposition::Retriable,
    }
}
