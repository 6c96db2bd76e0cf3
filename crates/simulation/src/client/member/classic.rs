//! The classic group protocol: JoinGroup, then SyncGroup with the leader's assignment. Members use the same formats as
//! Kafka's consumers, so that the coordinator can migrate them when the group changes its protocol.

use super::{Member, Phase, REBALANCE_MS, SESSION_MS, TOKEN_HEARTBEAT, TOKEN_JOIN, TOKEN_SYNC};
use crate::agenda::MS;
use crate::client::workload::WorkloadContext;
use crate::oracle::TopicKind;
use bytes::Bytes;
use headwater_client::internal::core::RawResponse;
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use headwater_protocol::messages::sync_group::{
    SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse,
};
use headwater_protocol::wire::{Reader, Str, Writer};
use headwater_types::ErrorCode;

const PROTOCOL_TYPE: Str = Str::from_static("consumer");
const PROTOCOL: Str = Str::from_static("by turns");

impl Member {
    pub(super) fn join(&mut self, context: &mut WorkloadContext<'_>) {
        self.revoke_all(context);
        // Set the phase first, so that the member retries the join if the request is not sent or gets no response.
        self.phase = Phase::Joining;
        self.subscribed = Self::topics(context);
        let topics = self.subscribed.iter().map(|(name, _)| Str::from(name.as_str()));
        let subscription =
            ConsumerProtocolSubscription { topics: topics.collect(), ..Default::default() };
        let protocol = JoinGroupRequestProtocol {
            name: PROTOCOL,
            metadata: encode_versioned(&subscription),
            ..Default::default()
        };
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            member_id: self.id.clone(),
            protocol_type: PROTOCOL_TYPE,
            protocols: vec![protocol],
            ..Default::default()
        };
        self.send(&request, i16::MAX, TOKEN_JOIN, context);
    }

    pub(super) fn handle_join(&mut self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some(response) = context.read::<JoinGroupResponse>(answer) else { return };
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::MemberIdRequired) => {
                self.id = response.member_id;
                return self.join(context);
            }
            error => return self.handle_error(error, context),
        }
        self.id = response.member_id;
        self.epoch = response.generation_id;
        self.phase = Phase::Syncing;
        let assignments = match response.leader == self.id {
            true => assign(response.members.iter().map(|member| member.member_id.clone()), context),
            false => Vec::new(),
        };
        self.sync(assignments, context);
    }

    pub(super) fn sync(
        &mut self,
        assignments: Vec<SyncGroupRequestAssignment>,
        context: &mut WorkloadContext<'_>,
    ) {
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            protocol_type: Some(PROTOCOL_TYPE),
            protocol_name: Some(PROTOCOL),
            assignments,
            ..Default::default()
        };
        self.send(&request, i16::MAX, TOKEN_SYNC, context);
    }

    pub(super) fn handle_sync(&mut self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some(response) = context.read::<SyncGroupResponse>(answer) else { return };
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {}
            error => return self.handle_error(error, context),
        }
        // Extend the member's own session deadline, but do not report it to the oracle yet: as in Kafka, SyncGroup does
        // not always restart the session timeout.
        self.member_until = self.sent_at + u64::from(SESSION_MS.unsigned_abs()) * MS;
        let mut assignment = Reader::new(response.assignment);
        let version = assignment.i16().unwrap_or_default();
        let assignment =
            ConsumerProtocolAssignment::decode(&mut assignment, version).unwrap_or_default();
        for topic in &assignment.assigned_partitions {
            let Some(known) = context.oracle.topic(&topic.topic).cloned() else { continue };
            for index in &topic.partitions {
                self.claim(&known, *index, context);
            }
        }
        self.phase = Phase::FetchingOffsets;
        self.fetch_offsets(context);
    }

    pub(super) fn send_classic_heartbeat(&mut self, context: &mut WorkloadContext<'_>) {
        let request = HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            ..Default::default()
        };
        self.send(&request, i16::MAX, TOKEN_HEARTBEAT, context);
    }

    pub(super) fn handle_classic_heartbeat(
        &mut self,
        answer: RawResponse,
        context: &mut WorkloadContext<'_>,
    ) {
        let Some(response) = context.read::<HeartbeatResponse>(answer) else { return };
        match ErrorCode::from_code(response.error_code) {
            // As in Kafka, a loading coordinator accepts every heartbeat. So success proves nothing for a member whose
            // session may have expired.
            Some(ErrorCode::None) if self.member_until <= self.sent_at => {}
            Some(ErrorCode::None) => self.confirm_membership(false, context),
            error => self.handle_error(error, context),
        }
    }
}

/// Assigns all partitions of the stable topics to the members, round robin.
fn assign(
    members: impl Iterator<Item = Str>,
    context: &mut WorkloadContext<'_>,
) -> Vec<SyncGroupRequestAssignment> {
    let mut dealt: Vec<(Str, Vec<AssignedTopicPartition>)> =
        members.map(|member| (member, Vec::new())).collect();
    let stable = context.oracle.partitions().filter(|one| one.kind == TopicKind::Stable);
    let count = dealt.len().max(1);
    for (turn, partition) in stable.enumerate() {
        if let Some((_, partitions)) = dealt.get_mut(turn % count) {
            let topic = Str::from(partition.topic.as_str());
            let partitions_of = vec![partition.index];
            partitions.push(AssignedTopicPartition { topic, partitions: partitions_of });
        }
    }
    let assignment = |(member_id, assigned_partitions)| SyncGroupRequestAssignment {
        member_id,
        assignment: encode_versioned(&ConsumerProtocolAssignment {
            assigned_partitions,
            user_data: None,
        }),
        ..Default::default()
    };
    dealt.into_iter().map(assignment).collect()
}

/// Encodes a consumer protocol message with its version prefix.
fn encode_versioned<M: Message>(message: &M) -> Bytes {
    let mut writer = Writer::new();
    writer.i16(0);
    let written = message.encode(&mut writer, 0).and_then(|()| writer.into_bytes());
    written.unwrap_or_default()
}
