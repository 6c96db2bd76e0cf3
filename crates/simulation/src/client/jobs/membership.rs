//! A worker's heartbeats and its assignment.

use super::{GROUP_ID, RETRY_MS, TOPIC, check_code};
use crate::agenda::{MS, Micros};
use crate::client::administrator::ask;
use crate::client::bank::{GROUP, found, search};
use crate::client::desk::Desk;
use crate::network::MachineId;
use headwater_client::core::Answer;
use headwater_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use headwater_types::{ErrorCode, TopicId};
use std::collections::BTreeSet;

/// The epoch with which a member leaves.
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
    /// While the coordinator is unknown, the next request is a FindCoordinator.
    coordinator: Option<MachineId>,
}

impl Membership {
    /// Sends the next request, and returns whether it is in flight. Occasionally the member leaves and rejoins.
    pub fn send(&mut self, member: &str, desk: &mut Desk<'_>) -> bool {
        let is_sent = match self.coordinator {
            None => ask(&search(GROUP, GROUP_ID), desk),
            Some(coordinator) => {
                desk.turn_to(coordinator);
                let leaves = self.epoch > 0 && desk.random.per_mille(10);
                let request = ShareGroupHeartbeatRequest {
                    group_id: GROUP_ID.into(),
                    member_id: member.into(),
                    member_epoch: if leaves { LEAVING } else { self.epoch },
                    // Always send the subscription, so that each response has the assignment, even after a lost
                    // response.
                    subscribed_topic_names: Some(vec![TOPIC.into()]),
                    ..Default::default()
                };
                ask(&request, desk)
            }
        };
        if !is_sent {
            self.failed(desk);
        }
        is_sent
    }

    pub fn answered(&mut self, answer: Answer, desk: &mut Desk<'_>) {
        use ErrorCode::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
        self.due_at = desk.now() + RETRY_MS * MS;
        if self.coordinator.is_none() {
            self.coordinator = desk.read(answer).as_ref().and_then(found);
            return;
        }
        let Some(response) = desk.read::<ShareGroupHeartbeatResponse>(answer) else { return };
        // A deposed coordinator may never have heard of the group.
        let may = [UnknownMemberId, FencedMemberEpoch, GroupIdNotFound];
        check_code(response.error_code, &may, "ShareGroupHeartbeat", desk);
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) if response.member_epoch != LEAVING => {
                self.epoch = response.member_epoch;
                self.due_at =
                    desk.now() + Micros::from(response.heartbeat_interval_ms.unsigned_abs()) * MS;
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

    pub fn failed(&mut self, desk: &Desk<'_>) {
        (self.coordinator, self.due_at) = (None, desk.now() + RETRY_MS * MS);
    }
}
