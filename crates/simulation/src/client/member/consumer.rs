//! The consumer protocol (KIP-848). In one heartbeat a member sends its subscription and owned partitions, and receives
//! its assignment.

use super::{Member, Phase, REBALANCE_MS, TOKEN_HEARTBEAT, TOKEN_LEAVE};
use crate::client::desk::Desk;
use headwater_client::core::Answer;
use headwater_protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Uuid};

/// The special member epochs for joining and leaving.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;

/// Matches all stable topics.
const PATTERN: Str = Str::from_static("stable.*");

impl Member {
    /// Joins or rejoins the group with a member id that the member generates itself.
    pub(super) fn enter(&mut self, desk: &mut Desk<'_>) {
        self.let_go_of_all(desk);
        if self.id.is_empty() {
            let half = |random: &mut crate::random::Random| u128::from(random.draw());
            let id = (half(desk.random) << 64) | half(desk.random);
            self.id = Str::from(Uuid(id.to_be_bytes()).to_string());
        }
        self.assigned.clear();
        self.epoch = JOINS;
        self.tells_all = true;
        self.report(desk);
    }

    /// Sends a heartbeat. It has all fields after an error and occasionally at random, and otherwise only the changed
    /// ones.
    pub(super) fn report(&mut self, desk: &mut Desk<'_>) {
        let tells_all = self.tells_all || desk.random.per_mille(200);
        let topics = Self::topics(desk);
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
            topic_partitions: (tells_all || self.owes_partitions).then(|| self.assigned.clone()),
            ..Default::default()
        };
        if self.ask(&request, i16::MAX, TOKEN_HEARTBEAT, desk) {
            self.subscribed = topics;
            self.tells_all = false;
        }
    }

    pub(super) fn exit(&mut self, desk: &mut Desk<'_>) {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: LEAVES,
            rebalance_timeout_ms: -1,
            ..Default::default()
        };
        self.ask(&request, i16::MAX, TOKEN_LEAVE, desk);
    }

    pub(super) fn reported(&mut self, answer: Answer, desk: &mut Desk<'_>) {
        let Some(response) = desk.read::<ConsumerGroupHeartbeatResponse>(answer) else { return };
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {
                let changes = |new: &Assignment| new.topic_partitions != self.assigned;
                self.is_known(response.assignment.as_ref().is_some_and(changes), desk);
            }
            error => {
                self.tells_all = true;
                return self.refused(error, desk);
            }
        }
        self.epoch = response.member_epoch;
        self.owes_partitions = false;
        if let Some(assignment) = response.assignment {
            self.change_to(assignment, desk);
        } else if self.phase == Phase::Joins {
            let what = format!("{} in epoch {}", &*self.id, self.epoch);
            desk.oracle.violated("who joins is told what to read", what);
        }
    }

    fn change_to(&mut self, assignment: Assignment, desk: &mut Desk<'_>) {
        self.owes_partitions = self.assigned != assignment.topic_partitions;
        self.assigned = assignment.topic_partitions;
        let mut keys = Vec::new();
        for topic in self.assigned.clone() {
            // Skip a topic that the oracle does not know yet. The member owns its partitions, but they are not checked.
            let known = desk.oracle.topics().find(|known| known.id == topic.topic_id).cloned();
            let Some(known) = known else { continue };
            keys.extend(topic.partitions.iter().filter_map(|it| self.take(&known, *it, desk)));
        }
        let gone = self.places.keys().copied().filter(|key| !keys.contains(key));
        for key in gone.collect::<Vec<_>>() {
            self.let_go(key, desk);
        }
        self.phase = Phase::Fetches;
        self.fetch(desk);
    }
}
