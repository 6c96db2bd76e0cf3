//! Tests that a group converges while classic and consumer protocol members join, leave and crash, responses get lost,
//! and coordinator failovers lose uncommitted records. A partition must never have two owners, and must get one within
//! a bounded time once the faults stop.
//!
//! Each seed gives one run. If the test fails, the last printed seed is the failing one.

use super::classic_members::{join, read_assignment, sync};
use super::*;
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::JoinGroupResponse;
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use headwater_protocol::wire::{Reader, Writer};
use headwater_types::{SplitMix64, Ticket};
use std::collections::BTreeSet;

/// How long a run injects faults.
const TROUBLE_MS: u64 = 300_000;

/// The time limit for a group to stabilise after the faults stop. It allows 45 s for dead members' sessions to expire,
/// 60 s for a rebalance timeout, and a heartbeat for each reconciliation step.
const SETTLED_MS: u64 = 180_000;

/// A member retries if it gets no response for this long.
const PATIENCE_MS: u64 = 2_000;

/// The partitions that a member owns, as topic and index.
type OwnedPartitions = BTreeSet<(String, i32)>;

struct Random(SplitMix64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0.draw() % end
    }

    fn one_in(&mut self, of: u64) -> bool {
        self.below(of) == 0
    }
}

/// A member's next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Join,
    /// SyncGroup, which only the classic protocol has.
    Sync,
    Heartbeat,
}

#[derive(Clone, Debug)]
struct Member {
    is_classic: bool,
    id: String,
    /// The member epoch, or the generation id for a classic member.
    epoch: i32,
    topics: Vec<&'static str>,
    has: OwnedPartitions,
    next: Next,
    next_ms: u64,
    /// The ticket and send time of the member's in-flight request.
    asked: Option<(Ticket, u64)>,
    /// Whether the member may have missed a response, and so must send a full request.
    unsure: bool,
    /// The partitions that the member last reported to the coordinator as owned.
    told: Option<OwnedPartitions>,
    /// When the member sent its last request that got a response. Its session timeout runs from then.
    heard_ms: u64,
    /// The assignments that this member computed as the leader of a classic group.
    assignments: Vec<SyncGroupRequestAssignment>,
}

struct Run {
    coordinator: Coordinator,
    random: Random,
    members: Vec<Member>,
    born: u32,
    is_quiet: bool,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut coordinator = coordinator(&[("a", 5), ("b", 2)]);
        let mut random = Random(SplitMix64::new(seed));
        coordinator.cluster.settings.group_initial_rebalance_delay_ms = 100;
        coordinator.cluster.settings.group_consumer_assignment_interval_ms =
            if random.one_in(2) { 0 } else { 1_000 };
        Self { coordinator, random, members: Vec::new(), born: 0, is_quiet: false }
    }

    fn run(&mut self) {
        while self.coordinator.now_ms() < TROUBLE_MS {
            self.inject_fault();
            self.step();
        }
        self.is_quiet = true;
        while self.coordinator.now_ms() < TROUBLE_MS + SETTLED_MS {
            self.step();
        }
        self.check_settled();
    }

    fn inject_fault(&mut self) {
        match self.random.below(60) {
            0..3 if self.members.len() < 6 => self.add_member(),
            3 if !self.members.is_empty() => {
                let dead = self.random.below(self.members.len() as u64) as usize;
                self.members.remove(dead);
            }
            4 if !self.members.is_empty() => {
                let leaving = self.random.below(self.members.len() as u64) as usize;
                let member = self.members.remove(leaving);
                if !member.is_classic {
                    self.coordinator.send(Api::ConsumerGroupHeartbeat(alive(&member.id, -1)));
                }
            }
            5 => {
                let survive = self.random.below(3) as usize;
                self.coordinator.fail_over(survive);
            }
            6 => {
                let partitions = 3 + self.random.below(5) as i32;
                let grown = partitions.max(self.count_of("b"));
                self.coordinator.cluster.put_topic("b", grown);
                self.coordinator.topics_changed();
            }
            _ => {}
        }
    }

    fn count_of(&self, topic: &str) -> i32 {
        use headwater_group::ClusterView;
        self.coordinator.cluster.topic(topic).map_or(0, |topic| topic.partitions)
    }

    fn add_member(&mut self) {
        self.born += 1;
        let topics = [vec!["a"], vec!["b"], vec!["a", "b"], vec!["a", "b"]];
        self.members.push(Member {
            is_classic: self.random.one_in(2),
            id: format!("member-{}", self.born),
            epoch: 0,
            topics: topics[self.random.below(4) as usize].clone(),
            has: OwnedPartitions::new(),
            next: Next::Join,
            next_ms: self.coordinator.now_ms(),
            asked: None,
            unsure: true,
            told: None,
            heard_ms: self.coordinator.now_ms(),
            assignments: Vec::new(),
        });
    }

    /// Advances the time, and lets each member handle a response and send a request.
    fn step(&mut self) {
        let pass_ms = 1 + self.random.below(500);
        self.coordinator.advance_time(pass_ms);
        let batches = if self.is_quiet { usize::MAX / 2 } else { self.random.below(4) as usize };
        self.coordinator.commit(batches.min(self.coordinator.uncommitted()));
        for index in 0..self.members.len() {
            let mut member = self.members[index].clone();
            self.poll_response(&mut member);
            if member.asked.is_none() && member.next_ms <= self.coordinator.now_ms() {
                self.send_request(&mut member);
                self.poll_response(&mut member);
            }
            self.members[index] = member;
            self.check_owners();
        }
    }

    fn send_request(&mut self, member: &mut Member) {
        let api = match (member.is_classic, member.next) {
            (true, Next::Join) => {
                // The member revokes all its partitions before it rejoins, as in the eager rebalance protocol of the
                // range assignor.
                member.has.clear();
                let mut request = join(&member.id, &member.topics, &Partitions::new());
                request.protocols.remove(0);
                Api::JoinGroup(request)
            }
            (true, Next::Sync) => Api::SyncGroup(SyncGroupRequest {
                assignments: member.assignments.clone(),
                ..sync(&member.id, member.epoch)
            }),
            (true, Next::Heartbeat) => Api::Heartbeat(HeartbeatRequest {
                group_id: "group".into(),
                member_id: member.id.as_str().into(),
                generation_id: member.epoch,
                ..Default::default()
            }),
            (false, _) => Api::ConsumerGroupHeartbeat(self.heartbeat_request(member)),
        };
        // Sometimes simulate a lost response and a retry, by sending the request twice. Do so only if the request has
        // all fields set, because a real retry always does.
        let says_all = member.is_classic || member.unsure || member.epoch == 0;
        if says_all && !self.is_quiet && self.random.one_in(10) {
            self.coordinator.send(api.clone());
        }
        member.asked = Some((self.coordinator.send(api), self.coordinator.now_ms()));
        if self.is_quiet {
            self.coordinator.commit_all();
        }
    }

    fn heartbeat_request(&mut self, member: &mut Member) -> ConsumerGroupHeartbeatRequest {
        if member.epoch == 0 {
            member.told = Some(OwnedPartitions::new());
            return joining(&member.id, &member.topics);
        }
        let mut request = alive(&member.id, member.epoch);
        if member.unsure {
            request = ConsumerGroupHeartbeatRequest {
                member_epoch: member.epoch,
                ..joining(&member.id, &member.topics)
            };
        }
        if member.unsure || member.told.as_ref() != Some(&member.has) {
            let topics: BTreeSet<&str> = member.has.iter().map(|(topic, _)| &**topic).collect();
            let owned = topics.into_iter().map(|topic| TopicPartitions {
                topic_id: self.coordinator.cluster.id_of(topic),
                partitions: member.has.iter().filter(|it| it.0 == topic).map(|it| it.1).collect(),
                ..Default::default()
            });
            request.topic_partitions = Some(owned.collect());
            member.told = Some(member.has.clone());
        }
        request
    }

    fn poll_response(&mut self, member: &mut Member) {
        let Some((ticket, since_ms)) = member.asked else { return };
        let now_ms = self.coordinator.now_ms();
        let Some(answer) = self.coordinator.take_response(ticket) else {
            // Use a longer timeout for JoinGroup, because its response may wait until the other members have joined.
            let patience_ms = if member.next == Next::Join { 70_000 } else { PATIENCE_MS };
            if now_ms - since_ms > patience_ms {
                member.asked = None;
                member.unsure = true;
            }
            return;
        };
        member.asked = None;
        if !self.is_quiet && self.random.one_in(8) {
            member.unsure = true;
            member.next_ms = now_ms + 100;
            return;
        }
        member.heard_ms = since_ms;
        member.next_ms = now_ms + 3_000;
        match answer {
            Response::ConsumerGroupHeartbeat(answer) => {
                self.handle_heartbeat_response(member, answer)
            }
            Response::JoinGroup(answer) => {
                if self.proceeds(member, answer.error_code) {
                    self.joined(member, answer);
                } else if answer.error_code == ErrorCode::MemberIdRequired.code() {
                    member.id = answer.member_id.to_string();
                }
            }
            Response::SyncGroup(answer) => {
                if self.proceeds(member, answer.error_code) {
                    let assigned = match answer.assignment.is_empty() {
                        true => Partitions::new(),
                        false => read_assignment(&answer.assignment),
                    };
                    member.has = flat(&assigned);
                    member.next = Next::Heartbeat;
                }
            }
            Response::Heartbeat(answer) => {
                self.proceeds(member, answer.error_code);
            }
            other => panic!("{other:?}"),
        }
    }

    fn handle_heartbeat_response(
        &self,
        member: &mut Member,
        answer: ConsumerGroupHeartbeatResponse,
    ) {
        match ErrorCode::from_code(answer.error_code).unwrap() {
            ErrorCode::None => {
                member.unsure = false;
                member.epoch = answer.member_epoch;
                if let Some(assignment) = answer.assignment {
                    member.has = flat(&self.coordinator.named(&assignment.topic_partitions));
                    if member.told.as_ref() != Some(&member.has) {
                        member.next_ms = self.coordinator.now_ms();
                    }
                }
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => {
                member.has.clear();
                member.epoch = 0;
                member.next_ms = self.coordinator.now_ms();
            }
            ErrorCode::NotCoordinator => member.unsure = true,
            error => panic!("{error:?}: {:?}", answer.error_message),
        }
    }

    /// Handles a classic member's error code. Returns whether the member can continue; after most errors it rejoins.
    fn proceeds(&self, member: &mut Member, error_code: i16) -> bool {
        let error = ErrorCode::from_code(error_code).unwrap();
        match error {
            ErrorCode::None => return true,
            ErrorCode::NotCoordinator => {}
            ErrorCode::RebalanceInProgress => member.next = Next::Join,
            ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::MemberIdRequired => {
                if error == ErrorCode::UnknownMemberId {
                    member.id = String::new();
                }
                member.has.clear();
                member.next = Next::Join;
            }
            error => panic!("{error:?}"),
        }
        member.next_ms = self.coordinator.now_ms() + 100;
        false
    }

    fn joined(&self, member: &mut Member, answer: JoinGroupResponse) {
        member.epoch = answer.generation_id;
        member.next = Next::Sync;
        member.next_ms = self.coordinator.now_ms();
        member.assignments = self.lead(&answer);
    }

    /// Acts as the leader of a classic group: assigns each topic's partitions round-robin to its subscribers.
    fn lead(&self, answer: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
        let reads = |metadata: &bytes::Bytes| -> Vec<String> {
            let mut reader = Reader::new(metadata.clone());
            let version = reader.i16().unwrap();
            let told = ConsumerProtocolSubscription::decode(&mut reader, version).unwrap();
            told.topics.iter().map(ToString::to_string).collect()
        };
        let members: Vec<_> =
            answer.members.iter().map(|it| (it.member_id.clone(), reads(&it.metadata))).collect();
        let mut dealt: BTreeMap<_, Partitions> = BTreeMap::new();
        for topic in ["a", "b"] {
            let readers: Vec<_> =
                members.iter().filter(|(_, topics)| topics.iter().any(|it| it == topic)).collect();
            for (partition, (reader, _)) in
                (0..self.count_of(topic)).zip(readers.into_iter().cycle())
            {
                let has = dealt.entry(reader.clone()).or_default();
                has.entry(topic.to_owned()).or_default().push(partition);
            }
        }
        let write = |partitions: Partitions| {
            let topics = partitions.into_iter();
            let topics = topics.map(|(topic, partitions)| AssignedTopicPartition {
                topic: topic.into(),
                partitions,
            });
            let assignment = ConsumerProtocolAssignment {
                assigned_partitions: topics.collect(),
                user_data: None,
            };
            let mut writer = Writer::new();
            writer.i16(0);
            assignment.encode(&mut writer, 0).unwrap();
            writer.into_bytes().unwrap()
        };
        let assignment = |(member_id, partitions)| SyncGroupRequestAssignment {
            member_id,
            assignment: write(partitions),
            ..Default::default()
        };
        dealt.into_iter().map(assignment).collect()
    }

    /// Checks that no partition has two owners with live sessions.
    fn check_owners(&self) {
        let now_ms = self.coordinator.now_ms();
        let mut owners: BTreeMap<&(String, i32), &Member> = BTreeMap::new();
        for member in &self.members {
            let session_ms = if member.is_classic { 10_000 } else { 45_000 };
            if now_ms - member.heard_ms >= session_ms {
                continue;
            }
            for partition in &member.has {
                if let Some(other) = owners.insert(partition, member) {
                    panic!("at {now_ms}, {partition:?} is of\n{member:?}\nand of\n{other:?}");
                }
            }
        }
    }

    fn check_settled(&self) {
        let read: BTreeSet<&str> =
            self.members.iter().flat_map(|member| member.topics.iter().copied()).collect();
        let all: OwnedPartitions = read
            .into_iter()
            .flat_map(|topic| (0..self.count_of(topic)).map(|it| (topic.to_owned(), it)))
            .collect();
        let had: OwnedPartitions =
            self.members.iter().flat_map(|member| member.has.iter().cloned()).collect();
        assert_eq!(had, all, "{:#?}", self.members);
    }
}

fn flat(partitions: &Partitions) -> OwnedPartitions {
    let topics = partitions.iter();
    topics.flat_map(|(topic, all)| all.iter().map(|&it| (topic.clone(), it))).collect()
}

/// The number of seeds that the test tries, unless the environment variable `GROUP_SEEDS` sets another.
const SEEDS: u64 = 4;

#[test]
fn groups_settle_and_partitions_have_one_owner() {
    let asked = std::env::var("GROUP_SEEDS").ok().and_then(|seeds| seeds.parse().ok());
    for seed in 0..asked.unwrap_or(SEEDS) {
        eprintln!("seed {seed}");
        Run::new(seed).run();
    }
}
