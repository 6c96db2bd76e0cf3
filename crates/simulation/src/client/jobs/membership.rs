//! Sends a worker's share group heartbeats, and tracks its assignment.

use super::{GROUP_ID, RETRY_MS, TOPIC, check_code};
use crate::agenda::{MS, Micros};
use crate::client::administrator::send_request;
use crate::client::bank::{GROUP, coordinator_in, find_coordinator_request};
use crate::client::workload::WorkloadContext;
use crate::network::MachineId;
use headwater_client::internal::core::RawResponse;
use headwater_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use headwater_types::{ErrorCode, TopicId};
use std::collections::BTreeSet;

/// The member epoch that a heartbeat carries to leave the group.
const LEAVING: i32 = -1;

/// The state of one share group member.
#[derive(Debug, Default)]
pub(super) struct Membership {
    /// The assigned partitions of the group's only topic.
    pub assignment: BTreeSet<i32>,
    pub topic: TopicId,
    /// When the next request is due.
    pub due_at: Micros,
    epoch: i32,
    /// The group coordinator. While it is `None`, the next request is a FindCoordinator.
    coordinator: Option<MachineId>,
}

impl Membership {
    /// Sends the next request, and returns whether it is in flight. Occasionally the member leaves and rejoins.
    pub fn send(&mut self, member: &str, context: &mut WorkloadContext<'_>) -> bool {
        let is_sent = match self.coordinator {
            None => send_request(&find_coordinator_request(GROUP, GROUP_ID), context),
            Some(coordinator) => {
                context.route_to(coordinator);
                let leaves = self.epoch > 0 && context.random.per_mille(10);
                let request = ShareGroupHeartbeatRequest {
                    group_id: GROUP_ID.into(),
                    member_id: member.into(),
                    member_epoch: if leaves { LEAVING } else { self.epoch },
                    // Always send the subscription, so that each response has the assignment, even after a lost
                    // response.
                    subscribed_topic_names: Some(vec![TOPIC.into()]),
                    ..Default::default()
                };
                send_request(&request, context)
            }
        };
        if !is_sent {
            self.handle_failure(context);
        }
        is_sent
    }

    pub fn handle_response(&mut self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        use ErrorCode::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
        self.due_at = context.now() + RETRY_MS * MS;
        if self.coordinator.is_none() {
            self.coordinator = context.read(answer).as_ref().and_then(coordinator_in);
            return;
        }
        let Some(response) = context.read::<ShareGroupHeartbeatResponse>(answer) else { return };
        // Allow `GroupIdNotFound`, because a deposed coordinator may not know the group.
        let may = [UnknownMemberId, FencedMemberEpoch, GroupIdNotFound];
        check_code(response.error_code, &may, "ShareGroupHeartbeat", context);
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) if response.member_epoch != LEAVING => {
                self.epoch = response.member_epoch;
                self.due_at = context.now()
                    + Micros::from(response.heartbeat_interval_ms.unsigned_abs()) * MS;
                if let Some(assignment) = response.assignment {
                    self.assignment.clear();
                    for topic in assignment.topic_partitions {
                        self.topic = topic.topic_id;
                        self.assignment.extend(topic.partitions);
                    }
                }
            }
            Some(ErrorCode::None | UnknownMemberId | FencedMemberEpoch | GroupIdNotFound) => {
                (self.epoch, self.coordinator) = (0, None);
                self.assignment.clear();
            }
            _ => self.coordinator = None,
        }
    }

    pub fn handle_failure(&mut self, context: &WorkloadContext<'_>) {
        (self.coordinator, self.due_at) = (None, context.now() + RETRY_MS * MS);
    }
}
