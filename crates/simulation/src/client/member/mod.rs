//! Members of groups: they share partitions, go on from what was committed, fall silent, and go. Some
//! speak the classic protocol, some the consumer protocol (KIP-848), also in one group.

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

/// How long a member may be silent, in ms, as it tells the coordinator.
pub const SESSION_MS: i32 = 1_500;
/// How long the others wait for it to join again, in ms. With the above it is less than a request
/// may take.
const REBALANCE_MS: i32 = 2_000;
/// How long a member waits after an error, in ms.
const RETRY_MS: u64 = 100;
/// How many of a thousand turns make a member fall silent, or go.
const SILENT_PER_MILLE: u64 = 25;
const LEAVES_PER_MILLE: u64 = 15;
/// How often in a row there may be no connection to the coordinator, before it is looked for again.
const MISSES_MAX: u32 = 3;
/// The newest versions that name topics by their names.
const COMMIT_BY_NAME: i16 = 9;
const FETCH_BY_NAME: i16 = 9;

/// What a member speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// JoinGroup, SyncGroup and Heartbeat.
    Classic,
    /// ConsumerGroupHeartbeat.
    Consumer,
}

/// How a member works.
#[derive(Clone, Copy, Debug)]
pub struct MemberPlan {
    /// Which group it is in.
    pub group: u32,
    /// Its number there.
    pub number: u32,
    /// What it speaks.
    pub protocol: Protocol,
    /// Whether others of its group speak the other protocol. Then generations are counted anew when
    /// the group was empty, as in Kafka.
    pub is_mixed: bool,
    /// Mean wait between two turns, in ms; less than half a session.
    pub every_ms: u64,
}

/// A member.
#[derive(Debug)]
pub struct Member {
    plan: MemberPlan,
    group: Str,
    /// The id that it has in the group; empty for none.
    id: Str,
    /// The group's generation; in the consumer protocol its own epoch.
    epoch: i32,
    phase: Phase,
    /// Where the group is coordinated, as it was told.
    coordinator: MachineId,
    /// How often in a row there was no connection to the coordinator.
    misses: u32,
    /// What it reads, with the next offset and the one committed last.
    places: BTreeMap<Key, Place>,
    /// What was committed at least when the offsets were asked for.
    floors: BTreeMap<Key, i64>,
    /// The topics that it has named, with the partitions that they had.
    subscribed: Vec<(String, i32)>,
    /// What it was told to read, in the consumer protocol.
    assigned: Vec<TopicPartitions>,
    /// Whether the coordinator waits to hear that it reads that and no more.
    owes_partitions: bool,
    /// Whether the coordinator may have missed something.
    tells_all: bool,
    /// Whether a request was not answered yet, and when it was sent.
    waits: bool,
    asked_at: Micros,
    /// When it last asked and was answered that nothing is to be given up: who is late with that is
    /// removed, however often it reports.
    owed_nothing_at: Micros,
    /// Until when the coordinator surely has it for a member, by its last answer that says so.
    member_until: Micros,
    /// Until when it says nothing.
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
    /// Without a coordinator.
    Looks,
    /// Not in the group, or to join again.
    Joins,
    /// In a generation, without knowing what to read. A leader assigns.
    Syncs,
    /// Asks where to go on.
    Fetches,
    /// Reads.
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

    /// Sends a request, if there is a connection for it; says whether there was.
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

    /// Does what comes next.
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
            // Whoever has not got an assignment asks again from the start: a leader must know the others.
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

    /// The topics that stay, as far as anybody was told.
    fn topics(desk: &Desk<'_>) -> Vec<(String, i32)> {
        let stable = desk.oracle.topics().filter(|topic| topic.kind == TopicKind::Stable);
        stable.map(|topic| (topic.name.clone(), topic.partitions)).collect()
    }

    /// The coordinator has answered that it is a member, and may have told it to give something up.
    fn is_known(&mut self, owes: bool, desk: &mut Desk<'_>) {
        if !owes {
            self.owed_nothing_at = self.asked_at;
        }
        // Clocks go wrong by less than that.
        let sure = |time_ms: i32| (u64::from(time_ms.unsigned_abs()) - 10) * MS;
        let until =
            (self.asked_at + sure(SESSION_MS)).min(self.owed_nothing_at + sure(REBALANCE_MS));
        self.member_until = until;
        // A deposed coordinator answers heartbeats until it knows, as in Apache Kafka. Its successor does not hear them.
        if desk.oracle.coordinates(self.coordinator, &self.group) {
            desk.oracle.claims().is_member_until(&self.group, &self.id, until);
        }
    }

    /// It was told to read a partition; gives the partition's name.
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
                // Long enough, or nearly, for the others to go on without it. Then it commits.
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
            // Topics have changed: it says so, and the leader assigns anew.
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
        // Without a connection it stays, and reads on.
        if self.waits {
            self.let_go_of_all(desk);
        }
    }

    /// Commits some more of what it reads. Groups do not ask whether there are such records.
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

    /// The coordinator has refused a request.
    fn refused(&mut self, error: Option<ErrorCode>, desk: &mut Desk<'_>) {
        match error {
            // Its group may have become a classic one, which knows it no more.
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
            // Its next report is answered with the newest.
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
                // Whatever came of it: it is not a member any more, or never was.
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
        // It may have been carried out. What was committed is seen when it is asked for again.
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

    /// Its connection is made anew for ever: who reports no more is taken out.
    fn is_done(&self) -> bool {
        false
    }

    fn missing(&self) -> Option<String> {
        (self.phase != Phase::Works).then(|| format!("an assignment ({:?})", self.phase))
    }
}
