//! Simulates consumer group members, which divide partitions among themselves, resume from committed offsets, stall and
//! leave. Some use the classic protocol and some the consumer protocol (KIP-848), even within one group.

mod classic;
mod consumer;

use super::workload::{Role, Workload, WorkloadContext};
use crate::agenda::{MS, Micros};
use crate::claims::ConfirmedOwnership;
use crate::invariants::Observation;
use crate::network::MachineId;
use crate::oracle::{Topic, TopicKind};
use headwater_client::internal::core::RawResponse;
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
/// The rebalance timeout, in ms. The sum of this and the session timeout stays below the request timeout.
const REBALANCE_MS: i32 = 2_000;
/// How long a member waits after an error, in ms.
const RETRY_MS: u64 = 100;
/// The probabilities, per mille, that a member stalls or leaves in one step.
const SILENT_PER_MILLE: u64 = 25;
const LEAVES_PER_MILLE: u64 = 15;
/// How many consecutive attempts may find no connection to the coordinator before the member looks it up again.
const MISSES_MAX: u32 = 3;
/// The newest versions of OffsetCommit and OffsetFetch that identify topics by name.
const COMMIT_BY_NAME: i16 = 9;
const FETCH_BY_NAME: i16 = 9;

/// A member's group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The classic protocol, which uses JoinGroup, SyncGroup and Heartbeat.
    Classic,
    /// The consumer protocol (KIP-848), which uses ConsumerGroupHeartbeat.
    Consumer,
}

/// The settings of a simulated consumer group member.
#[derive(Clone, Copy, Debug)]
pub struct MemberPlan {
    /// The number that identifies the member's group.
    pub group: u32,
    /// The member's number within the group.
    pub number: u32,
    /// The member's group protocol.
    pub protocol: Protocol,
    /// Whether the group has members of both the classic and the consumer protocol. If so, its generation numbers
    /// restart after it has been empty, as in Kafka.
    pub is_mixed: bool,
    /// The mean pause between two steps, in ms. It is less than half the session timeout.
    pub every_ms: u64,
}

/// A simulated consumer group member.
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
    /// The number of consecutive send attempts that found no connection to the coordinator.
    misses: u32,
    /// The owned partitions, with their positions.
    owned: BTreeMap<Key, OwnedPartition>,
    /// For each partition, the offset known to be committed when the OffsetFetch was sent. The response must not return
    /// a lower offset.
    floors: BTreeMap<Key, i64>,
    /// The subscribed topics, with their partition counts at the time of subscribing.
    subscribed: Vec<(String, i32)>,
    /// The last assignment received in the consumer protocol.
    assigned: Vec<TopicPartitions>,
    /// Whether the coordinator waits for the member to acknowledge its assignment.
    must_ack_assignment: bool,
    /// Whether the next heartbeat must have all fields, because the coordinator may have missed an earlier heartbeat.
    needs_full_heartbeat: bool,
    /// Whether a request is in flight. `sent_at` is when it was sent.
    is_in_flight: bool,
    sent_at: Micros,
    /// The send time of the last heartbeat whose response required no revocation. The coordinator removes a member that
    /// does not revoke within the rebalance timeout, even if it keeps sending heartbeats.
    reconciled_at: Micros,
    /// The earliest time at which the coordinator could expire this member, based on the last response that confirmed
    /// its membership.
    member_until: Micros,
    /// The member sends no requests until this time.
    silent_until: Micros,
    winding_down: bool,
}

#[derive(Clone, Debug)]
struct OwnedPartition {
    topic: String,
    partition: i32,
    position: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The member is looking up its group coordinator.
    FindingCoordinator,
    /// Must join or rejoin the group.
    Joining,
    /// The member has joined a generation, and waits for its assignment in the SyncGroup response.
    Syncing,
    /// Is fetching the committed offsets of its assigned partitions.
    FetchingOffsets,
    /// The member has its assignment, and sends heartbeats and offset commits.
    Stable,
}

const TOKEN_FIND_COORDINATOR: u64 = 0;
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
            phase: Phase::FindingCoordinator,
            coordinator: MachineId(0),
            misses: 0,
            owned: BTreeMap::new(),
            floors: BTreeMap::new(),
            subscribed: Vec::new(),
            assigned: Vec::new(),
            must_ack_assignment: false,
            needs_full_heartbeat: true,
            is_in_flight: false,
            sent_at: 0,
            reconciled_at: 0,
            member_until: 0,
            silent_until: 0,
            winding_down: false,
        }
    }

    /// Sends a request if there is a connection. Returns whether it was sent.
    fn send<R: headwater_protocol::Request>(
        &mut self,
        request: &R,
        version_max: i16,
        token: u64,
        context: &mut WorkloadContext<'_>,
    ) -> bool {
        match self.phase {
            Phase::FindingCoordinator => context.route_to_default(),
            _ => context.route_to(self.coordinator),
        }
        let Some(best) = context.version::<R>() else {
            self.misses += 1;
            if context.oracle.is_cluster() && self.misses > MISSES_MAX {
                self.phase = Phase::FindingCoordinator;
            }
            return false;
        };
        self.misses = 0;
        let is_sent = context.send(request, best.min(version_max), token);
        if is_sent {
            context.oracle.count_operation();
            self.is_in_flight = true;
            self.sent_at = context.now();
        }
        is_sent
    }

    /// Sends the next request of the current phase.
    fn send_next(&mut self, context: &mut WorkloadContext<'_>) {
        if self.is_in_flight || context.now() < self.silent_until {
            return;
        }
        if self.plan.protocol == Protocol::Consumer
            && self.needs_full_heartbeat
            && !matches!(self.phase, Phase::FindingCoordinator | Phase::Joining)
        {
            return self.send_consumer_heartbeat(context);
        }
        match self.phase {
            Phase::FindingCoordinator => self.find_coordinator(context),
            // After a failed SyncGroup, start over with JoinGroup, because a group leader needs the member list from
            // the JoinGroup response.
            Phase::Joining | Phase::Syncing => match self.plan.protocol {
                Protocol::Classic => self.join(context),
                Protocol::Consumer => self.join_consumer_group(context),
            },
            Phase::FetchingOffsets => self.fetch_offsets(context),
            Phase::Stable => self.work(context),
        }
    }

    fn find_coordinator(&mut self, context: &mut WorkloadContext<'_>) {
        let coordinator_keys = vec![self.group.clone()];
        let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
        self.send(&request, i16::MAX, TOKEN_FIND_COORDINATOR, context);
    }

    fn handle_find_coordinator(&mut self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some(response) = context.read::<FindCoordinatorResponse>(answer) else { return };
        if response.coordinators.iter().all(|one| one.error_code == 0) {
            let host = response.coordinators.first().map(|one| one.host.to_string());
            let machine = host.as_deref().and_then(MachineId::of_host);
            self.coordinator = machine.unwrap_or(self.coordinator);
            self.phase = Phase::Joining;
        }
    }

    /// The name and partition count of each `TopicKind::Stable` topic that the oracle knows.
    fn topics(context: &WorkloadContext<'_>) -> Vec<(String, i32)> {
        let stable = context.oracle.topics().filter(|topic| topic.kind == TopicKind::Stable);
        stable.map(|topic| (topic.name.clone(), topic.partitions)).collect()
    }

    /// Records that the coordinator confirmed the membership. `owes` is true if the member may have to revoke
    /// partitions.
    fn confirm_membership(&mut self, owes: bool, context: &mut WorkloadContext<'_>) {
        if !owes {
            self.reconciled_at = self.sent_at;
        }
        // Subtract 10 ms from each timeout to allow for clock drift.
        let sure = |time_ms: i32| (u64::from(time_ms.unsigned_abs()) - 10) * MS;
        let until = (self.sent_at + sure(SESSION_MS)).min(self.reconciled_at + sure(REBALANCE_MS));
        self.member_until = until;
        // Report the membership only if the current coordinator confirmed it. As in Apache Kafka, a deposed coordinator
        // accepts heartbeats until it learns that it was replaced, and its successor never sees them.
        if context.oracle.coordinates(self.coordinator, &self.group) {
            context.oracle.claims().is_member_until(&self.group, &self.id, until);
        }
    }

    /// Takes ownership of an assigned partition, and returns the `Key` that identifies the partition in the history.
    fn claim(
        &mut self,
        topic: &Topic,
        index: i32,
        context: &mut WorkloadContext<'_>,
    ) -> Option<Key> {
        if topic.partitions <= index {
            context.oracle.topic_seen(&topic.name, topic.id, index + 1);
        }
        let key = context.oracle.partition(topic.id, index)?.key;
        if self.owned.contains_key(&key) {
            return Some(key);
        }
        if !self.plan.is_mixed {
            let (group, generation, member) = (&*self.group, self.epoch, &*self.id);
            context.oracle.observe(&Observation::Assigned { group, generation, key, member });
        }
        let told = self.ownership(key, context);
        // Check for a conflicting owner only if the assignment came from the current coordinator. A deposed coordinator
        // may repeat an assignment that its successor has since changed.
        if context.oracle.coordinates(self.coordinator, &self.group)
            && let Some(wrong) = context.oracle.claims().contradicts(&told)
        {
            context.oracle.violated("a partition is given on when its owner has let go", wrong);
        }
        context.oracle.claims().take(&told);
        self.owned.insert(
            key,
            OwnedPartition { topic: topic.name.clone(), partition: index, position: 0 },
        );
        Some(key)
    }

    fn ownership(&self, key: Key, context: &WorkloadContext<'_>) -> ConfirmedOwnership<'_> {
        let (group, member) = (&*self.group, &*self.id);
        ConfirmedOwnership { group, key, member, asked_at: self.sent_at, now: context.now() }
    }

    fn revoke(&mut self, key: Key, context: &mut WorkloadContext<'_>) {
        self.owned.remove(&key);
        context.oracle.claims().release(&self.group, key, &self.id);
    }

    fn revoke_all(&mut self, context: &mut WorkloadContext<'_>) {
        for key in self.owned.keys().copied().collect::<Vec<_>>() {
            self.revoke(key, context);
        }
    }

    fn fetch_offsets(&mut self, context: &mut WorkloadContext<'_>) {
        let floor = |key: &Key| (*key, context.oracle.group_committed(&self.group, *key));
        self.floors = self.owned.keys().map(floor).collect();
        let names_itself = self.plan.protocol == Protocol::Consumer;
        let group = OffsetFetchRequestGroup {
            group_id: self.group.clone(),
            member_id: names_itself.then(|| self.id.clone()),
            member_epoch: if names_itself { self.epoch } else { -1 },
            topics: None,
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
        self.send(&request, FETCH_BY_NAME, TOKEN_FETCH, context);
    }

    fn handle_offset_fetch(&mut self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some(response) = context.read::<OffsetFetchResponse>(answer) else { return };
        let Some(group) = response.groups.first() else { return };
        match ErrorCode::from_code(group.error_code) {
            Some(ErrorCode::None) => {}
            error => return self.handle_error(error, context),
        }
        let mut committed = BTreeMap::new();
        for topic in &group.topics {
            for partition in &topic.partitions {
                let topic_partition = (topic.name.to_string(), partition.partition_index);
                committed.insert(topic_partition, partition.committed_offset);
            }
        }
        // Allow stale offsets if the broker is no longer the group's coordinator. As in Apache Kafka, it does not know
        // the commits that its successor has accepted.
        if !context.oracle.coordinates(self.coordinator, &self.group) {
            self.floors.clear();
        }
        for (key, owned) in &mut self.owned {
            let found = committed.get(&(owned.topic.clone(), owned.partition)).copied();
            owned.position = found.unwrap_or(0);
            let floor = self.floors.get(key).copied().unwrap_or(0);
            context.oracle.observe(&Observation::OffsetFetched {
                group: &self.group,
                key: *key,
                found,
                floor,
            });
        }
        self.phase = Phase::Stable;
    }

    fn work(&mut self, context: &mut WorkloadContext<'_>) {
        if !self.winding_down {
            if context.random.per_mille(SILENT_PER_MILLE) {
                // Stall for up to three session timeouts, so that the group may continue without this member. The
                // member commits afterwards.
                let session = u64::from(SESSION_MS.unsigned_abs()) * MS;
                self.silent_until = context.now() + context.random.between(1, 3 * session);
                return;
            }
            if context.random.per_mille(LEAVES_PER_MILLE) {
                return self.leave(context);
            }
            if context.random.per_mille(500) && !self.owned.is_empty() {
                return self.commit(context);
            }
        }
        self.heartbeat(context);
    }

    fn heartbeat(&mut self, context: &mut WorkloadContext<'_>) {
        match self.plan.protocol {
            Protocol::Consumer => self.send_consumer_heartbeat(context),
            // The subscription has changed, so rejoin to make the group leader compute a new assignment.
            Protocol::Classic if self.subscribed != Self::topics(context) => self.join(context),
            Protocol::Classic => self.send_classic_heartbeat(context),
        }
    }

    fn leave(&mut self, context: &mut WorkloadContext<'_>) {
        match self.plan.protocol {
            Protocol::Classic => {
                let member = MemberIdentity { member_id: self.id.clone(), ..Default::default() };
                let request = LeaveGroupRequest {
                    group_id: self.group.clone(),
                    members: vec![member],
                    ..Default::default()
                };
                self.send(&request, i16::MAX, TOKEN_LEAVE, context);
            }
            Protocol::Consumer => self.leave_consumer_group(context),
        }
        // Revoke the partitions only if the leave request was sent. Otherwise the member is still in the group.
        if self.is_in_flight {
            self.revoke_all(context);
        }
    }

    /// Advances each position by a random amount and commits it. No records need to exist at these offsets, because the
    /// coordinator does not check.
    fn commit(&mut self, context: &mut WorkloadContext<'_>) {
        let topics = self.owned.values_mut().map(|owned| {
            owned.position += i64::try_from(context.random.between(1, 10)).unwrap_or(1);
            let partition = OffsetCommitRequestPartition {
                partition_index: owned.partition,
                committed_offset: owned.position,
                ..Default::default()
            };
            OffsetCommitRequestTopic {
                name: Str::from(owned.topic.as_str()),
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
        self.send(&request, COMMIT_BY_NAME, TOKEN_COMMIT, context);
    }

    fn handle_commit(&mut self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some(response) = context.read::<OffsetCommitResponse>(answer) else { return };
        let codes = response.topics.iter().flat_map(|topic| &topic.partitions);
        let refusal = codes.map(|one| one.error_code).find(|code| *code != 0);
        if refusal == Some(ErrorCode::UnknownTopicOrPartition.code()) && context.oracle.is_cluster()
        {
            // Retry later. As in Apache Kafka, the coordinator may learn of a new partition later than the member's
            // broker.
            return context.wake_after_ms(RETRY_MS);
        }
        if let Some(code) = refusal {
            return self.handle_error(ErrorCode::from_code(code), context);
        }
        for (key, owned) in &self.owned {
            let told = self.ownership(*key, context);
            let rival = context.oracle.claims().contradicts(&told);
            context.oracle.observe(&Observation::OffsetCommitted { rival: rival.as_deref() });
            context.oracle.group_committed_to(&self.group, *key, owned.position);
        }
    }

    /// Handles an error from the coordinator.
    fn handle_error(&mut self, error: Option<ErrorCode>, context: &mut WorkloadContext<'_>) {
        match error {
            // Rejoin as a new member. `GroupIdNotFound` can mean that the group has become a classic group that no
            // longer knows this member.
            Some(ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound) => {
                self.revoke_all(context);
                self.id = Str::from_static("");
                self.phase = Phase::Joining;
            }
            Some(
                ErrorCode::IllegalGeneration
                | ErrorCode::RebalanceInProgress
                | ErrorCode::FencedMemberEpoch,
            ) => {
                self.revoke_all(context);
                self.phase = Phase::Joining;
            }
            // Send a full heartbeat next, because its response carries the current member epoch.
            Some(ErrorCode::StaleMemberEpoch) => self.needs_full_heartbeat = true,
            Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable) => {}
            Some(ErrorCode::NotCoordinator) => self.phase = Phase::FindingCoordinator,
            other => {
                let what = format!("{}: {other:?}", self.name());
                context.oracle.violated("a sound request of a member is not refused", what);
            }
        }
        context.wake_after_ms(RETRY_MS);
    }
}

impl Workload for Member {
    fn name(&self) -> String {
        format!("member {} of {}", self.plan.number, &*self.group)
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, context: &mut WorkloadContext<'_>) {
        self.send_next(context);
    }

    fn answered(&mut self, token: u64, response: RawResponse, context: &mut WorkloadContext<'_>) {
        self.is_in_flight = false;
        match token {
            TOKEN_FIND_COORDINATOR => self.handle_find_coordinator(response, context),
            TOKEN_JOIN => self.handle_join(response, context),
            TOKEN_SYNC => self.handle_sync(response, context),
            TOKEN_FETCH => self.handle_offset_fetch(response, context),
            TOKEN_COMMIT => self.handle_commit(response, context),
            TOKEN_LEAVE => {
                // The member considers itself out of the group even if the leave request failed.
                match self.plan.protocol {
                    Protocol::Classic => drop(context.read::<LeaveGroupResponse>(response)),
                    Protocol::Consumer => {
                        drop(context.read::<ConsumerGroupHeartbeatResponse>(response));
                    }
                }
                self.id = Str::from_static("");
                self.phase = Phase::Joining;
            }
            _ => match self.plan.protocol {
                Protocol::Classic => self.handle_classic_heartbeat(response, context),
                Protocol::Consumer => self.handle_consumer_heartbeat(response, context),
            },
        }
        let pause_ms = context.random.between(1, 2 * self.plan.every_ms);
        context.wake_after_ms(pause_ms);
    }

    fn failed(&mut self, token: u64, context: &mut WorkloadContext<'_>) {
        // The request may have taken effect. Fetch the offsets again to learn which were committed.
        self.is_in_flight = false;
        self.needs_full_heartbeat = true;
        if token == TOKEN_LEAVE {
            self.phase = Phase::Joining;
        } else if self.phase == Phase::Stable {
            self.phase = Phase::FetchingOffsets;
        }
        context.wake_after_ms(RETRY_MS);
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        self.send_next(context);
        let pause_ms = context.random.between(1, 2 * self.plan.every_ms);
        context.wake_after_ms(pause_ms);
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    /// Always false, so that the member keeps reconnecting. If its heartbeats stopped, the coordinator would remove it
    /// from the group.
    fn is_done(&self) -> bool {
        false
    }

    fn missing(&self) -> Option<String> {
        (self.phase != Phase::Stable).then(|| format!("an assignment ({:?})", self.phase))
    }
}
