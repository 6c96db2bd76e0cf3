//! Group members that share partitions, resume from committed offsets, stall and leave. Some use the classic protocol
//! and some the consumer protocol (KIP-848), even within one group.

mod classic;
mod consumer;

use super::desk::{Desk, Role, Workload};
use crate::agenda::{MS, Micros};
use crate::claims::Agreed;
use crate::invariants::Sight;
use crate::network::MachineId;
use crate::oracle::{Topic, TopicKind};
use headwater_client::core::Answer;
use headwater_history::Key;
use headwater_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use headwater_protocol::messages::find_coordinator::{
    FindCoordinatorRequest, FindCoordinatorResponse,
};
use headwater_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity,
};
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeMap;

/// The session timeout, in ms.
pub const SESSION_MS: i32 = 1_500;
/// The rebalance timeout, in ms. Together with the session timeout it stays below the request timeout.
const REBALANCE_MS: i32 = 2_000;
/// How long a member waits after an error, in ms.
const RETRY_MS: u64 = 100;
/// The probabilities, per mille, that a member stalls or leaves in one step.
const SILENT_PER_MILLE: u64 = 25;
const LEAVES_PER_MILLE: u64 = 15;
/// How many consecutive attempts may find no connection to the coordinator before the member looks it up again.
const MISSES_MAX: u32 = 3;
/// The newest API versions that identify topics by name.
const COMMIT_BY_NAME: i16 = 9;
const FETCH_BY_NAME: i16 = 9;

/// A member's group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// JoinGroup, SyncGroup and Heartbeat.
    Classic,
    /// ConsumerGroupHeartbeat.
    Consumer,
}

/// The settings of a member.
#[derive(Clone, Copy, Debug)]
pub struct MemberPlan {
    /// The number of the member's group.
    pub group: u32,
    /// The member's number within the group.
    pub number: u32,
    /// The member's group protocol.
    pub protocol: Protocol,
    /// Whether other members of the group use the other protocol. In that case generations restart after the group was
    /// empty, as in Kafka.
    pub is_mixed: bool,
    /// The mean pause between two steps, in ms. It is less than half the session timeout.
    pub every_ms: u64,
}

/// A member.
#[derive(Debug)]
pub struct Member {
    plan: MemberPlan,
    group: Str,
    /// The member id, or empty if there is none.
    id: Str,
    /// The group's generation, or the member epoch in the consumer protocol.
    epoch: i32,
    phase: Phase,
    /// The coordinator that FindCoordinator last returned.
    coordinator: MachineId,
    /// How often in a row there was no connection to the coordinator.
    misses: u32,
    /// The owned partitions, with their positions.
    places: BTreeMap<Key, Place>,
    /// Lower bounds of the committed offsets when the OffsetFetch was sent.
    floors: BTreeMap<Key, i64>,
    /// The subscribed topics, with their partition counts at the time.
    subscribed: Vec<(String, i32)>,
    /// The last assignment received in the consumer protocol.
    assigned: Vec<TopicPartitions>,
    /// Whether the coordinator waits for the member to acknowledge its assignment.
    owes_partitions: bool,
    /// Whether the next heartbeat must have all fields, because the coordinator may have missed one.
    tells_all: bool,
    /// Whether a request is in flight. `asked_at` is when it was sent.
    waits: bool,
    asked_at: Micros,
    /// The send time of the last heartbeat whose response required no revocation. The coordinator removes a member that
    /// revokes too late, however often it sends heartbeats.
    owed_nothing_at: Micros,
    /// The time until which the membership is certain, according to the coordinator's last confirmation.
    member_until: Micros,
    /// The member sends no requests until this time.
    silent_until: Micros,
    winding_down: bool,
}

#[derive(Clone, Debug)]
struct Place {
    topic: String,
    partition: i32,
    position: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Looks up the coordinator.
    Looks,
    /// Must join or rejoin the group.
    Joins,
    /// Has joined a generation, and waits for the leader's assignment.
    Syncs,
    /// Fetches the committed offsets.
    Fetches,
    /// Works on its assigned partitions.
    Works,
}

const TOKEN_LOOK: u64 = 0;
const TOKEN_JOIN: u64 = 1;
const TOKEN_SYNC: u64 = 2;
const TOKEN_FETCH: u64 = 3;
const TOKEN_HEARTBEAT: u64 = 4;
const TOKEN_COMMIT: u64 = 5;
const TOKEN_LEAVE: u64 = 6;

impl Member {
    /// A member that has not joined yet.
    pub fn new(plan: MemberPlan) -> Self {
        Self {
            group: Str::from(format!("group-{}", plan.group)),
            plan,
            id: Str::from_static(""),
            epoch: -1,
            phase: Phase::Looks,
            coordinator: MachineId(0),
            misses: 0,
            places: BTreeMap::new(),
            floors: BTreeMap::new(),
            subscribed: Vec::new(),
            assigned: Vec::new(),
            owes_partitions: false,
            tells_all: true,
            waits: false,
            asked_at: 0,
            owed_nothing_at: 0,
            member_until: 0,
            silent_until: 0,
            winding_down: false,
        }
    }

    /// Sends a request if there is a connection. Returns whether it was sent.
    fn ask<R: headwater_protocol::Request>(
        &mut self,
        request: &R,
        version_max: i16,
        token: u64,
        desk: &mut Desk<'_>,
    ) -> bool {
        match self.phase {
            Phase::Looks => desk.turn_home(),
            _ => desk.turn_to(self.coordinator),
        }
        let Some(best) = desk.version::<R>() else {
            self.misses += 1;
            if desk.oracle.is_cluster() && self.misses > MISSES_MAX {
                self.phase = Phase::Looks;
            }
            return false;
        };
        self.misses = 0;
        let is_sent = desk.send(request, best.min(version_max), token);
        if is_sent {
            desk.oracle.count_operation();
            self.waits = true;
            self.asked_at = desk.now();
        }
        is_sent
    }

    /// Sends the next request of the current phase.
    fn turn(&mut self, desk: &mut Desk<'_>) {
        if self.waits || desk.now() < self.silent_until {
            return;
        }
        if self.plan.protocol == Protocol::Consumer
            && self.tells_all
            && !matches!(self.phase, Phase::Looks | Phase::Joins)
        {
            return self.report(desk);
        }
        match self.phase {
            Phase::Looks => self.look(desk),
            // A member without an assignment starts again with a join, because a leader needs the member list.
            Phase::Joins | Phase::Syncs => match self.plan.protocol {
                Protocol::Classic => self.join(desk),
                Protocol::Consumer => self.enter(desk),
            },
            Phase::Fetches => self.fetch(desk),
            Phase::Works => self.work(desk),
        }
    }

    fn look(&mut self, desk: &mut Desk<'_>) {
        let coordinator_keys = vec![self.group.clone()];
        let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
        self.ask(&request, i16::MAX, TOKEN_LOOK, desk);
    }

    fn found(&mut self, answer: Answer, desk: &mut Desk<'_>) {
        let Some(response) = desk.read::<FindCoordinatorResponse>(answer) else { return };
        if response.coordinators.iter().all(|one| one.error_code == 0) {
            let host = response.coordinators.first().map(|one| one.host.to_string());
            let machine = host.as_deref().and_then(MachineId::of_host);
            self.coordinator = machine.unwrap_or(self.coordinator);
            self.phase = Phase::Joins;
        }
    }

    /// The stable topics that the oracle knows, with their partition counts.
    fn topics(desk: &Desk<'_>) -> Vec<(String, i32)> {
        let stable = desk.oracle.topics().filter(|topic| topic.kind == TopicKind::Stable);
        stable.map(|topic| (topic.name.clone(), topic.partitions)).collect()
    }

    /// Records that the coordinator confirmed the membership. `owes` is true if the member may have to revoke
    /// partitions.
    fn is_known(&mut self, owes: bool, desk: &mut Desk<'_>) {
        if !owes {
            self.owed_nothing_at = self.asked_at;
        }
        // The margin of 10 ms covers clock drift.
        let sure = |time_ms: i32| (u64::from(time_ms.unsigned_abs()) - 10) * MS;
        let until =
            (self.asked_at + sure(SESSION_MS)).min(self.owed_nothing_at + sure(REBALANCE_MS));
        self.member_until = until;
        // As in Apache Kafka, a deposed coordinator accepts heartbeats until it learns of the change. Its successor
        // never sees them.
        if desk.oracle.coordinates(self.coordinator, &self.group) {
            desk.oracle.claims().is_member_until(&self.group, &self.id, until);
        }
    }

    /// Takes ownership of an assigned partition, and returns its key.
    fn take(&mut self, topic: &Topic, index: i32, desk: &mut Desk<'_>) -> Option<Key> {
        if topic.partitions <= index {
            desk.oracle.topic_seen(&topic.name, topic.id, index + 1);
        }
        let key = desk.oracle.partition(topic.id, index)?.key;
        if self.places.contains_key(&key) {
            return Some(key);
        }
        if !self.plan.is_mixed {
            let (group, generation, member) = (&*self.group, self.epoch, &*self.id);
            desk.oracle.see(&Sight::Assigned { group, generation, key, member });
        }
        let told = self.agreed(key, desk);
        // A deposed coordinator repeats an assignment that its successor may have changed.
        if desk.oracle.coordinates(self.coordinator, &self.group)
            && let Some(wrong) = desk.oracle.claims().contradicts(&told)
        {
            desk.oracle.violated("a partition is given on when its owner has let go", wrong);
        }
        desk.oracle.claims().take(&told);
        self.places.insert(key, Place { topic: topic.name.clone(), partition: index, position: 0 });
        Some(key)
    }

    fn agreed(&self, key: Key, desk: &Desk<'_>) -> Agreed<'_> {
        let (group, member) = (&*self.group, &*self.id);
        Agreed { group, key, member, asked_at: self.asked_at, now: desk.now() }
    }

    fn let_go(&mut self, key: Key, desk: &mut Desk<'_>) {
        self.places.remove(&key);
        desk.oracle.claims().let_go(&self.group, key, &self.id);
    }

    fn let_go_of_all(&mut self, desk: &mut Desk<'_>) {
        for key in self.places.keys().copied().collect::<Vec<_>>() {
            self.let_go(key, desk);
        }
    }

    fn fetch(&mut self, desk: &mut Desk<'_>) {
        let floor = |key: &Key| (*key, desk.oracle.group_committed(&self.group, *key));
        self.floors = self.places.keys().map(floor).collect();
        let names_itself = self.plan.protocol == Protocol::Consumer;
        let group = OffsetFetchRequestGroup {
            group_id: self.group.clone(),
            member_id: names_itself.then(|| self.id.clone()),
            member_epoch: if names_itself { self.epoch } else { -1 },
            topics: None,
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
        self.ask(&request, FETCH_BY_NAME, TOKEN_FETCH, desk);
    }

    fn fetched(&mut self, answer: Answer, desk: &mut Desk<'_>) {
        let Some(response) = desk.read::<OffsetFetchResponse>(answer) else { return };
        let Some(group) = response.groups.first() else { return };
        match ErrorCode::from_code(group.error_code) {
            Some(ErrorCode::None) => {}
            error => return self.refused(error, desk),
        }
        let mut committed = BTreeMap::new();
        for topic in &group.topics {
            for partition in &topic.partitions {
                let place = (topic.name.to_string(), partition.partition_index);
                committed.insert(place, partition.committed_offset);
            }
        }
        // A deposed coordinator does not know the commits that its successor has taken, as in Apache Kafka.
        if !desk.oracle.coordinates(self.coordinator, &self.group) {
            self.floors.clear();
        }
        for (key, place) in &mut self.places {
            let found = committed.get(&(place.topic.clone(), place.partition)).copied();
            place.position = found.unwrap_or(0);
            let floor = self.floors.get(key).copied().unwrap_or(0);
            desk.oracle.see(&Sight::OffsetFetched { group: &self.group, key: *key, found, floor });
        }
        self.phase = Phase::Works;
    }

    fn work(&mut self, desk: &mut Desk<'_>) {
        if !self.winding_down {
            if desk.random.per_mille(SILENT_PER_MILLE) {
                // Stall for about the session timeout, so that the group may continue without this member. It commits
                // afterwards.
                let session = u64::from(SESSION_MS.unsigned_abs()) * MS;
                self.silent_until = desk.now() + desk.random.between(1, 3 * session);
                return;
            }
            if desk.random.per_mille(LEAVES_PER_MILLE) {
                return self.leave(desk);
            }
            if desk.random.per_mille(500) && !self.places.is_empty() {
                return self.commit(desk);
            }
        }
        self.heartbeat(desk);
    }

    fn heartbeat(&mut self, desk: &mut Desk<'_>) {
        match self.plan.protocol {
            Protocol::Consumer => self.report(desk),
            // The topics have changed, so rejoin to make the leader reassign.
            Protocol::Classic if self.subscribed != Self::topics(desk) => self.join(desk),
            Protocol::Classic => self.say_it_is_there(desk),
        }
    }

    fn leave(&mut self, desk: &mut Desk<'_>) {
        match self.plan.protocol {
            Protocol::Classic => {
                let member = MemberIdentity { member_id: self.id.clone(), ..Default::default() };
                let request = LeaveGroupRequest {
                    group_id: self.group.clone(),
                    members: vec![member],
                    ..Default::default()
                };
                self.ask(&request, i16::MAX, TOKEN_LEAVE, desk);
            }
            Protocol::Consumer => self.exit(desk),
        }
        // If the request was not sent, the member stays and keeps its partitions.
        if self.waits {
            self.let_go_of_all(desk);
        }
    }

    /// Advances and commits the positions. The coordinator does not check whether the records exist.
    fn commit(&mut self, desk: &mut Desk<'_>) {
        let topics = self.places.values_mut().map(|place| {
            place.position += i64::try_from(desk.random.between(1, 10)).unwrap_or(1);
            let partition = OffsetCommitRequestPartition {
                partition_index: place.partition,
                committed_offset: place.position,
                ..Default::default()
            };
            OffsetCommitRequestTopic {
                name: Str::from(place.topic.as_str()),
                partitions: vec![partition],
                ..Default::default()
            }
        });
        let request = OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: self.epoch,
            member_id: self.id.clone(),
            topics: topics.collect(),
            ..Default::default()
        };
        self.ask(&request, COMMIT_BY_NAME, TOKEN_COMMIT, desk);
    }

    fn committed(&mut self, answer: Answer, desk: &mut Desk<'_>) {
        let Some(response) = desk.read::<OffsetCommitResponse>(answer) else { return };
        let codes = response.topics.iter().flat_map(|topic| &topic.partitions);
        let refusal = codes.map(|one| one.error_code).find(|code| *code != 0);
        if refusal == Some(ErrorCode::UnknownTopicOrPartition.code()) && desk.oracle.is_cluster() {
            // The coordinator may hear of a new partition later than the member's broker, as in Apache Kafka.
            return desk.wake_after_ms(RETRY_MS);
        }
        if let Some(code) = refusal {
            return self.refused(ErrorCode::from_code(code), desk);
        }
        for (key, place) in &self.places {
            let told = self.agreed(*key, desk);
            let rival = desk.oracle.claims().contradicts(&told);
            desk.oracle.see(&Sight::OffsetCommitted { rival: rival.as_deref() });
            desk.oracle.group_committed_to(&self.group, *key, place.position);
        }
    }

    /// Handles an error from the coordinator.
    fn refused(&mut self, error: Option<ErrorCode>, desk: &mut Desk<'_>) {
        match error {
            // The group may have become a classic group that no longer knows this member.
            Some(ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound) => {
                self.let_go_of_all(desk);
                self.id = Str::from_static("");
                self.phase = Phase::Joins;
            }
            Some(
                ErrorCode::IllegalGeneration
                | ErrorCode::RebalanceInProgress
                | ErrorCode::FencedMemberEpoch,
            ) => {
                self.let_go_of_all(desk);
                self.phase = Phase::Joins;
            }
            // The response to the next heartbeat has the current epoch.
            Some(ErrorCode::StaleMemberEpoch) => self.tells_all = true,
            Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable) => {}
            Some(ErrorCode::NotCoordinator) => self.phase = Phase::Looks,
            other => {
                let what = format!("{}: {other:?}", self.name());
                desk.oracle.violated("a sound request of a member is not refused", what);
            }
        }
        desk.wake_after_ms(RETRY_MS);
    }
}

impl Workload for Member {
    fn name(&self) -> String {
        format!("member {} of {}", self.plan.number, &*self.group)
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, desk: &mut Desk<'_>) {
        self.turn(desk);
    }

    fn answered(&mut self, token: u64, answer: Answer, desk: &mut Desk<'_>) {
        self.waits = false;
        match token {
            TOKEN_LOOK => self.found(answer, desk),
            TOKEN_JOIN => self.joined(answer, desk),
            TOKEN_SYNC => self.synced(answer, desk),
            TOKEN_FETCH => self.fetched(answer, desk),
            TOKEN_COMMIT => self.committed(answer, desk),
            TOKEN_LEAVE => {
                // Regardless of the result, the client is not a member now.
                match self.plan.protocol {
                    Protocol::Classic => drop(desk.read::<LeaveGroupResponse>(answer)),
                    Protocol::Consumer => {
                        drop(desk.read::<ConsumerGroupHeartbeatResponse>(answer));
                    }
                }
                self.id = Str::from_static("");
                self.phase = Phase::Joins;
            }
            _ => match self.plan.protocol {
                Protocol::Classic => self.heard(answer, desk),
                Protocol::Consumer => self.reported(answer, desk),
            },
        }
        let pause_ms = desk.random.between(1, 2 * self.plan.every_ms);
        desk.wake_after_ms(pause_ms);
    }

    fn failed(&mut self, token: u64, desk: &mut Desk<'_>) {
        // The request may have taken effect. Fetch the offsets again to learn which were committed.
        self.waits = false;
        self.tells_all = true;
        if token == TOKEN_LEAVE {
            self.phase = Phase::Joins;
        } else if self.phase == Phase::Works {
            self.phase = Phase::Fetches;
        }
        desk.wake_after_ms(RETRY_MS);
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        self.turn(desk);
        let pause_ms = desk.random.between(1, 2 * self.plan.every_ms);
        desk.wake_after_ms(pause_ms);
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    /// A member never finishes and keeps reconnecting, because the coordinator would remove it without heartbeats.
    fn is_done(&self) -> bool {
        false
    }

    fn missing(&self) -> Option<String> {
        (self.phase != Phase::Works).then(|| format!("an assignment ({:?})", self.phase))
    }
}
