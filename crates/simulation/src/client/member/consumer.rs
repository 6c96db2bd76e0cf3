//! The consumer protocol (KIP-848). In one heartbeat a member sends its subscription and owned partitions, and receives
//! its assignment.

use super::{Member, Phase, REBALANCE_MS, TOKEN_HEARTBEAT, TOKEN_LEAVE};
use crate::client::workload::WorkloadContext;
use headwater_client::internal::core::RawResponse;
use headwater_protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Uuid};

/// The special member epochs for joining and leaving.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// A subscription pattern that matches every topic of kind `TopicKind::Stable`.
const PATTERN: Str = Str::from_static("stable.*");

impl Member {
    /// Joins or rejoins the group with a member id that the member generates itself.
    pub(super) fn join_consumer_group(&mut self, context: &mut WorkloadContext<'_>) {
        self.revoke_all(context);
        if self.id.is_empty() {
            let half = |random: &mut crate::random::Random| u128::from(random.draw());
            let id = (half(context.random) << 64) | half(context.random);
            self.id = Str::from(Uuid(id.to_be_bytes()).to_string());
        }
        self.assigned.clear();
        self.epoch = JOIN_EPOCH;
        self.needs_full_heartbeat = true;
        self.send_consumer_heartbeat(context);
    }

    /// Sends a heartbeat, normally with only the changed fields. All fields are sent when joining, after an error, and
    /// occasionally at random.
    pub(super) fn send_consumer_heartbeat(&mut self, context: &mut WorkloadContext<'_>) {
        let tells_all = self.needs_full_heartbeat || context.random.per_mille(200);
        let topics = Self::topics(context);
        let subscribes = tells_all || topics != self.subscribed;
        let by_pattern = self.plan.number % 2 == 1;
        let names = || topics.iter().map(|(name, _)| Str::from(name.as_str())).collect();
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if tells_all { REBALANCE_MS } else { -1 },
            subscribed_topic_names: (subscribes && !by_pattern).then(names),
            subscribed_topic_regex: (tells_all && by_pattern).then_some(PATTERN),
            topic_partitions: (tells_all || self.must_ack_assignment)
                .then(|| self.assigned.clone()),
            ..Default::default()
        };
        if self.send(&request, i16::MAX, TOKEN_HEARTBEAT, context) {
            self.subscribed = topics;
            self.needs_full_heartbeat = false;
        }
    }

    pub(super) fn leave_consumer_group(&mut self, context: &mut WorkloadContext<'_>) {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: LEAVE_EPOCH,
            rebalance_timeout_ms: -1,
            ..Default::default()
        };
        self.send(&request, i16::MAX, TOKEN_LEAVE, context);
    }

    pub(super) fn handle_consumer_heartbeat(
        &mut self,
        answer: RawResponse,
        context: &mut WorkloadContext<'_>,
    ) {
        let Some(response) = context.read::<ConsumerGroupHeartbeatResponse>(answer) else { return };
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {
                let changes = |new: &Assignment| new.topic_partitions != self.assigned;
                self.confirm_membership(response.assignment.as_ref().is_some_and(changes), context);
            }
            error => {
                self.needs_full_heartbeat = true;
                return self.handle_error(error, context);
            }
        }
        self.epoch = response.member_epoch;
        self.must_ack_assignment = false;
        if let Some(assignment) = response.assignment {
            self.reconcile(assignment, context);
        } else if self.phase == Phase::Joining {
            let what = format!("{} in epoch {}", &*self.id, self.epoch);
            context.oracle.violated("who joins is told what to read", what);
        }
    }

    fn reconcile(&mut self, assignment: Assignment, context: &mut WorkloadContext<'_>) {
        self.must_ack_assignment = self.assigned != assignment.topic_partitions;
        self.assigned = assignment.topic_partitions;
        let mut keys = Vec::new();
        for topic in self.assigned.clone() {
            // Skip a topic that the oracle does not know yet. The member still owns that topic's assigned partitions,
            // but their ownership is not checked.
            let known = context.oracle.topics().find(|known| known.id == topic.topic_id).cloned();
            let Some(known) = known else { continue };
            keys.extend(topic.partitions.iter().filter_map(|it| self.claim(&known, *it, context)));
        }
        let gone = self.owned.keys().copied().filter(|key| !keys.contains(key));
        for key in gone.collect::<Vec<_>>() {
            self.revoke(key, context);
        }
        self.phase = Phase::FetchingOffsets;
        self.fetch_offsets(context);
    }
}
