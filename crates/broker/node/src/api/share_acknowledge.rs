//! ShareAcknowledge, and the steps that ShareFetch has in common with it.
//!
//! An acknowledgement takes effect at once, and is answered when the share coordinator has stored it.

use super::leader_hints::{LeaderHints, node_endpoints};
use super::support::{GROUP_NOT_ALLOWED, Refusal};
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::features::has_share_groups;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::share::{Entry, Env, is_led};
use headwater_metadata::config::ShareGroupConfig;
use headwater_protocol::messages::share_acknowledge::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use headwater_protocol::wire::Str;
use headwater_share::{Ack, ConnectionKey, SessionRequest, SessionStep, ShareKey};
use headwater_types::{ErrorCode, PartitionIndex, Ticket, TopicId, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Kafka's maximum length of a member id, which is that of a UUID as text.
const MEMBER_ID_CHARS_MAX: usize = 36;
/// The type of acknowledgement that renews a lock (KIP-1222).
const RENEW: i8 = 4;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ShareAcknowledgeRequest,
) -> HandlerResult<ShareAcknowledgeResponse> {
    let Some(ticket) = call.ticket() else { return HandlerResult::Close };
    match begin(call, ticket, &request) {
        Ok(mut waiting) => match waiting.advance(call) {
            Some(response) => HandlerResult::Now(response),
            // The parked request needs no deadline, because each share state write that it waits for has a timeout.
            None => HandlerResult::Later { parked: Box::new(waiting), deadline_ms: None },
        },
        Err((error, error_message)) => HandlerResult::Now(ShareAcknowledgeResponse {
            error_code: error.code(),
            error_message,
            ..ShareAcknowledgeResponse::default()
        }),
    }
}

fn begin(
    call: &mut Call<'_>,
    ticket: Ticket,
    request: &ShareAcknowledgeRequest,
) -> Result<PendingAcknowledge, Refusal> {
    let (group, member) = admit(call, request.group_id.as_deref(), request.member_id.as_deref())?;
    let session = SessionRequest {
        group,
        member,
        epoch: request.share_session_epoch,
        connection: connection(call, ticket),
        is_fetch: false,
        has_acks: true,
        named: &[],
        forgotten: &[],
    };
    let (step, _) = call
        .node
        .shares
        .partitions
        .step_session(&session, &call.view.settings)
        .map_err(|error| (error, None))?;
    let mut sent = AcksByPartition::new();
    for topic in &request.topics {
        for one in &topic.partitions {
            let acks = one.acknowledgement_batches.iter().map(|batch| Ack {
                first: batch.first_offset,
                last: batch.last_offset,
                types: &batch.acknowledge_types,
            });
            sent.entry(id_of(topic.topic_id, one.partition_index)).or_default().extend(acks);
        }
    }
    let acknowledgements = Acknowledgements::apply(call, &step, &sent, request.is_renew_ack);
    Ok(PendingAcknowledge { ticket, group: step.group, acknowledgements })
}

/// Checks that share groups are enabled and that the sender may read the group. Returns the group id and the member id.
pub(super) fn admit<'r>(
    call: &Call<'_>,
    group: Option<&'r str>,
    member: Option<&'r str>,
) -> Result<(&'r str, &'r str), Refusal> {
    if !has_share_groups(&call.view.image) {
        return Err(refusal(ErrorCode::UnsupportedVersion, "Share groups need share.version 1."));
    }
    let group = group.ok_or_else(|| invalid("Invalid group id in the request."))?;
    if !call.allows(Operation::Read, Resource::Group(group)) {
        return Err((ErrorCode::GroupAuthorizationFailed, Some(GROUP_NOT_ALLOWED)));
    }
    let member = member.filter(|id| (1..=MEMBER_ID_CHARS_MAX).contains(&id.chars().count()));
    Ok((group, member.ok_or_else(|| invalid("Invalid member id in the request."))?))
}

/// Checks that a partition exists, and that the sender may read it.
pub(super) fn check_partition(call: &Call<'_>, id: TopicPartition) -> Result<(), ErrorCode> {
    let topic = call.view.image.topic(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
    if !call.allows_on_topic(Operation::Read, &topic.name) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    topic.partition(id.partition).map(|_| ()).ok_or(ErrorCode::UnknownTopicOrPartition)
}

pub(super) fn connection(call: &Call<'_>, ticket: Ticket) -> ConnectionKey {
    (ticket.worker.0, call.context.connection.0)
}

pub(super) fn id_of(topic: TopicId, partition: i32) -> TopicPartition {
    TopicPartition { topic, partition: PartitionIndex(partition) }
}

pub(super) fn invalid(message: &'static str) -> Refusal {
    refusal(ErrorCode::InvalidRequest, message)
}

fn refusal(error: ErrorCode, message: &'static str) -> Refusal {
    (error, Some(Str::from_static(message)))
}

pub(super) fn config_of(call: &Call<'_>, group: &str) -> ShareGroupConfig {
    ShareGroupConfig::resolve(&call.view.settings, &call.view.image, group)
}

/// The leader of a partition and its epoch, for the error NOT_LEADER_OR_FOLLOWER.
pub(super) fn leader_hint(
    call: &Call<'_>,
    hints: &mut LeaderHints,
    id: TopicPartition,
) -> (i32, i32) {
    hints.leader_of(call.view.image.topic(id.topic).map(|topic| &**topic), id.partition.0)
}

/// The acknowledgements in a request, by partition. If the request lists a partition twice, its acknowledgements are
/// concatenated.
pub(super) type AcksByPartition<'r> = BTreeMap<TopicPartition, Vec<Ack<'r>>>;

/// The acknowledgements of a request, after they were applied.
#[derive(Default)]
pub(super) struct Acknowledgements {
    /// The share partitions whose acknowledgements the share coordinator has not stored yet, each with the sequence
    /// number of the state write to wait for.
    pending: Vec<(Arc<Entry>, u64)>,
    pub results: BTreeMap<TopicPartition, Refusal>,
}

impl Acknowledgements {
    /// Applies the acknowledgements. If the request closes the share session, also releases the records that the member
    /// still holds.
    pub fn apply(
        call: &mut Call<'_>,
        step: &SessionStep,
        sent: &AcksByPartition<'_>,
        is_renew: bool,
    ) -> Self {
        let mut all = Self::default();
        for (id, acks) in sent {
            match acknowledge(call, step, *id, acks, is_renew) {
                Ok(Some(pending)) => all.pending.push(pending),
                other => {
                    all.results.insert(*id, other.err().unwrap_or((ErrorCode::None, None)));
                }
            }
        }
        if step.is_final {
            let shares = &call.node.shares.partitions;
            shares.release(&mut Env::of(call), &step.group, &step.member);
        }
        all
    }

    /// Whether all partitions have a result. Otherwise `ticket` is woken when a write completes.
    pub fn are_done(&mut self, call: &Call<'_>, ticket: Ticket) -> bool {
        self.pending.retain(|(entry, number)| {
            let Some(mut error) = entry.outcome_of_write(*number, ticket) else { return true };
            let id = entry.key.partition;
            if error != ErrorCode::None && call.view.image.topic(id.topic).is_none() {
                error = ErrorCode::UnknownTopicId;
            }
            self.results.insert(id, (error, None));
            false
        });
        self.pending.is_empty()
    }
}

/// Applies one partition's acknowledgements. Returns the share partition and the sequence number of the state write to
/// wait for, or `None` if `acks` is empty.
fn acknowledge(
    call: &mut Call<'_>,
    step: &SessionStep,
    partition: TopicPartition,
    acks: &[Ack<'_>],
    is_renew: bool,
) -> Result<Option<(Arc<Entry>, u64)>, Refusal> {
    check_partition(call, partition).map_err(|error| (error, None))?;
    if acks.is_empty() {
        return Ok(None);
    }
    if acks.iter().any(|ack| ack.types.contains(&RENEW)) {
        if !is_renew {
            return Err(invalid("A request that renews locks must set IsRenewAck."));
        }
        if !config_of(call, &step.group).may_renew {
            let message = "The group does not allow the renewal of locks.";
            return Err(refusal(ErrorCode::InvalidRecordState, message));
        }
    }
    let entry =
        call.node.shares.partitions.get(&ShareKey { group: Arc::clone(&step.group), partition });
    let applied =
        entry.as_ref().and_then(|entry| entry.acknowledge(&mut Env::of(call), &step.member, acks));
    match entry.zip(applied) {
        Some((entry, Ok(number))) => Ok(Some((entry, number))),
        Some((_, Err(refused))) => Err(refusal(refused.code, refused.message)),
        None if is_led(call, partition) => Err(refusal(
            ErrorCode::InvalidRecordState,
            "The member holds no record of this partition.",
        )),
        None => Err((ErrorCode::NotLeaderOrFollower, None)),
    }
}

struct PendingAcknowledge {
    ticket: Ticket,
    group: Arc<str>,
    acknowledgements: Acknowledgements,
}

impl PendingAcknowledge {
    fn advance(&mut self, call: &Call<'_>) -> Option<ShareAcknowledgeResponse> {
        if !self.acknowledgements.are_done(call, self.ticket) {
            return None;
        }
        let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
        let mut hints = LeaderHints::default();
        for (id, (error, error_message)) in std::mem::take(&mut self.acknowledgements.results) {
            let mut data = PartitionData {
                partition_index: id.partition.0,
                error_code: error.code(),
                error_message,
                ..PartitionData::default()
            };
            if error == ErrorCode::NotLeaderOrFollower {
                let (leader_id, leader_epoch) = leader_hint(call, &mut hints, id);
                data.current_leader =
                    LeaderIdAndEpoch { leader_id, leader_epoch, ..LeaderIdAndEpoch::default() };
            }
            match responses.last_mut() {
                Some(last) if last.topic_id == id.topic => last.partitions.push(data),
                _ => responses.push(ShareAcknowledgeTopicResponse {
                    topic_id: id.topic,
                    partitions: vec![data],
                    ..ShareAcknowledgeTopicResponse::default()
                }),
            }
        }
        let node_endpoints = node_endpoints!(NodeEndpoint, hints, call);
        Some(ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms: config_of(call, &self.group).record_lock_duration_ms,
            responses,
            node_endpoints,
            ..ShareAcknowledgeResponse::default()
        })
    }
}

impl Parked for PendingAcknowledge {
    type Response = ShareAcknowledgeResponse;

    fn resume(&mut self, call: &mut Call<'_>, _: Wake) -> Progress<ShareAcknowledgeResponse> {
        self.advance(call).map_or(Progress::Pending, Progress::Done)
    }
}
