//! Decides the fate of each sent batch from the response, or from the lack of one.

use super::dispatch::Outgoing;
use super::error::ProduceError;
use super::partition::Anew;
use super::record::Written;
use headwater_client::core::{
    Advice, Broker, BrokerAddress, CallError, Disposition, LeaderHint, Refusal, Subject, advice_for,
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
    Made,
    /// The batch was not sent. This does not count, because a broker restart must not use up the retries.
    None,
}

/// The decision for a batch after an attempt.
#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    /// The batch was written.
    Written(Written),
    /// Retry the batch after a backoff.
    Again {
        error: ProduceError,
        /// Whether to refresh the metadata to find the leader.
        refresh: bool,
        attempt: Attempt,
    },
    /// The broker expected another sequence number or epoch. If this is the oldest batch, its partition must reset its
    /// sequence. Otherwise it only failed because an earlier batch did.
    OutOfCount { error: ProduceError, anew: Anew },
    /// The batch is too large, but may fit if it is split.
    TooLarge(ProduceError),
    /// The batch has failed permanently.
    Refused {
        error: ProduceError,
        /// The invalid records, if the broker names them (KIP-467): each one's index in the batch and its own error.
        at_fault: BTreeMap<u32, ProduceError>,
    },
}

impl Verdict {
    pub fn final_error(error: ProduceError) -> Self {
        Self::Refused { error, at_fault: BTreeMap::new() }
    }
}

/// A topic as an answer names it: by name up to version 12, by id from 13 on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Named {
    Name(Str),
    Id(TopicId),
}

/// A Produce response, indexed by partition.
pub(super) struct Answered {
    broker: Broker,
    partitions: BTreeMap<(Named, i32), PartitionProduceResponse>,
    endpoints: Vec<NodeEndpoint>,
}

impl Answered {
    pub fn new(broker: Broker, response: ProduceResponse) -> Self {
        let mut partitions = BTreeMap::new();
        for topic in response.responses {
            let named = if topic.topic_id.is_zero() {
                Named::Name(topic.name)
            } else {
                Named::Id(topic.topic_id)
            };
            for partition in topic.partition_responses {
                partitions.insert((named.clone(), partition.index), partition);
            }
        }
        Self { broker, partitions, endpoints: response.node_endpoints }
    }

    /// The verdict for a batch, and a leader hint if the response has one (KIP-951).
    pub fn judge(&mut self, sent: &Outgoing) -> (Verdict, Option<LeaderHint>) {
        let by_id = (Named::Id(sent.topic_id), sent.partition);
        let found = self.partitions.remove(&by_id);
        let found = found
            .or_else(|| self.partitions.remove(&(Named::Name(sent.topic.clone()), sent.partition)));
        let Some(answer) = found else {
            let (topic, partition) = (sent.topic.to_string(), sent.partition);
            let error = ProduceError::NotAnswered { topic, partition };
            return (Verdict::Again { error, refresh: true, attempt: Attempt::Made }, None);
        };
        let hint = self.hint(sent, &answer);
        (self.verdict(sent, &answer), hint)
    }

    fn verdict(&self, sent: &Outgoing, answer: &PartitionProduceResponse) -> Verdict {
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
                Verdict::OutOfCount { error, anew: Anew::NextEpoch }
            }
            Some(ErrorCode::InvalidProducerEpoch | ErrorCode::InvalidProducerIdMapping)
                if sent.stamp.is_some() =>
            {
                Verdict::OutOfCount { error, anew: Anew::NextId }
            }
            // Refresh the metadata, because an isolated leader returns these errors for as long as it is cut off.
            Some(
                ErrorCode::RequestTimedOut
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::NotEnoughReplicasAfterAppend,
            ) => Verdict::Again { error, refresh: true, attempt: Attempt::Made },
            _ => match advice_for(answer.error_code) {
                Advice::Again => Verdict::Again { error, refresh: false, attempt: Attempt::Made },
                Advice::RefreshAndAgain => {
                    Verdict::Again { error, refresh: true, attempt: Attempt::Made }
                }
                Advice::GiveUp => self.refused(sent, answer, refusal),
            },
        }
    }

    fn refused(
        &self,
        sent: &Outgoing,
        answer: &PartitionProduceResponse,
        refusal: Refusal,
    ) -> Verdict {
        let mut at_fault = BTreeMap::new();
        for record in &answer.record_errors {
            let Ok(index) = u32::try_from(record.batch_index) else { continue };
            let message = record.batch_index_error_message.as_deref();
            let own = self.refusal(sent, answer.error_code, message);
            at_fault.insert(index, ProduceError::Refused(own));
        }
        let error = if at_fault.is_empty() {
            ProduceError::Refused(refusal)
        } else {
            ProduceError::RefusedWithOthers(refusal)
        };
        Verdict::Refused { error, at_fault }
    }

    fn refusal(&self, sent: &Outgoing, code: i16, message: Option<&str>) -> Refusal {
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

    fn hint(&self, sent: &Outgoing, answer: &PartitionProduceResponse) -> Option<LeaderHint> {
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
pub(super) fn without_answer(sent: &Outgoing, cause: &CallError, attempt: Attempt) -> Verdict {
    let (topic, partition) = (sent.topic.to_string(), sent.partition);
    let error = ProduceError::Call { topic, partition, cause: cause.clone() };
    if may_help_to_try_again(cause) {
        Verdict::Again { error, refresh: true, attempt }
    } else {
        Verdict::final_error(error)
    }
}

/// Whether a retry may succeed. That includes a broker that is currently unknown, or that sent something that broke the
/// connection.
pub(super) fn may_help_to_try_again(error: &CallError) -> bool {
    match error {
        CallError::Unroutable(_) | CallError::Connection { .. } => true,
        // As in Java, retry authentication errors, so that accepted records survive a rotation of passwords or
        // certificates.
        other => other.is_authentication() || other.disposition() == Disposition::Retriable,
    }
}
