//! Tests classic groups with random histories: members join, leave, die, lag and resend requests, while appends fail
//! and coordinator failovers lose uncommitted records. The same seed always produces the same history.

use super::offsets::{committing, fetching, offset_of};
use crate::classic::{Random, single_broker};
use crate::harness::Coordinator;
use headwater_group::{Api, Response};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};
use std::collections::BTreeMap;

const PARTITIONS: u8 = 6;
const CLIENTS: usize = 5;

const STEPS: usize = 600;

/// How many seconds a group may take to become stable after the faults stop. This allows for a dead member's session
/// timeout, one rebalance, and lost responses.
const SETTLES_IN_S: u64 = 150;

/// A consumer's membership state, with the ticket of its in-flight request.
enum Phase {
    Out,
    Joining(Ticket),
    Syncing(Ticket),
    In(Option<Ticket>),
}

struct Client {
    instance: Option<Str>,
    member_id: Str,
    generation: i32,
    owned: Vec<u8>,
    phase: Phase,
    alive: bool,
    /// The client's main thread is stalled: it still commits offsets, but handles no group responses.
    deaf: bool,
}

struct History {
    coordinator: Coordinator,
    random: Random,
    clients: Vec<Client>,
    /// Requests sent to the current coordinator, kept so that a fault can deliver one again.
    sent: Vec<Api>,
    /// The owner of each partition in each generation.
    owners: BTreeMap<(i32, u8), usize>,
    /// The newest generation in which a client received an assignment.
    newest: i32,
    /// The offset commits in flight, as (ticket, offset, generation). The generation is the newest one if the sender's
    /// was stale, and 0 otherwise. Offsets increase with each commit, and `confirmed` is the highest acknowledged
    /// offset.
    commits: Vec<(Ticket, i64, i32)>,
    offset: i64,
    confirmed: i64,
}

impl History {
    fn new(seed: u64) -> Self {
        let client = |number: usize| Client {
            instance: (number == CLIENTS - 1).then(|| "static".into()),
            member_id: Str::new(),
            generation: -1,
            owned: Vec::new(),
            phase: Phase::Out,
            alive: true,
            deaf: false,
        };
        Self {
            coordinator: single_broker(),
            random: Random::from_seed(seed),
            clients: (0..CLIENTS).map(client).collect(),
            sent: Vec::new(),
            owners: BTreeMap::new(),
            newest: 0,
            commits: Vec::new(),
            offset: 0,
            confirmed: -1,
        }
    }

    fn send(&mut self, api: Api) -> Ticket {
        if self.random.one_in(4) {
            self.sent.push(api.clone());
        }
        self.coordinator.send(api)
    }

    /// Advances client `number` by one step of the classic group protocol.
    fn act(&mut self, number: usize) {
        let client = &self.clients[number];
        let next = match client.phase {
            Phase::Out => {
                let request = JoinGroupRequest {
                    group_instance_id: client.instance.clone(),
                    ..super::members::joining(&client.member_id)
                };
                Phase::Joining(self.send(Api::JoinGroup(request)))
            }
            Phase::Joining(ticket) => match self.coordinator.joined(ticket) {
                None => return,
                Some(answer) => self.joined(number, answer),
            },
            Phase::Syncing(ticket) => match self.coordinator.take_response(ticket) {
                None => return,
                Some(Response::SyncGroup(answer)) if answer.error_code == 0 => {
                    self.record_assignment(number, &answer.assignment);
                    Phase::In(None)
                }
                Some(Response::SyncGroup(answer)) => self.refused(number, answer.error_code),
                Some(other) => panic!("{other:?}"),
            },
            Phase::In(None) => {
                let request = HeartbeatRequest {
                    group_id: "g".into(),
                    generation_id: client.generation,
                    member_id: client.member_id.clone(),
                    group_instance_id: client.instance.clone(),
                    ..Default::default()
                };
                Phase::In(Some(self.send(Api::Heartbeat(request))))
            }
            Phase::In(Some(ticket)) => match self.coordinator.take_response(ticket) {
                None => return,
                Some(Response::Heartbeat(answer)) if answer.error_code == 0 => Phase::In(None),
                Some(Response::Heartbeat(answer)) => self.refused(number, answer.error_code),
                Some(other) => panic!("{other:?}"),
            },
        };
        self.clients[number].phase = next;
    }

    fn joined(&mut self, number: usize, answer: JoinGroupResponse) -> Phase {
        if answer.error_code == ErrorCode::MemberIdRequired.code() {
            self.clients[number].member_id = answer.member_id;
            return Phase::Out;
        }
        if answer.error_code != 0 {
            return self.refused(number, answer.error_code);
        }
        let client = &mut self.clients[number];
        client.member_id = answer.member_id.clone();
        client.generation = answer.generation_id;
        let leads = answer.leader == answer.member_id && !answer.skip_assignment;
        let members = if leads { &*answer.members } else { &[] };
        let assignments = members.iter().enumerate().map(|(place, member)| {
            let share = (0..PARTITIONS).filter(|one| usize::from(*one) % members.len() == place);
            SyncGroupRequestAssignment {
                member_id: member.member_id.clone(),
                assignment: share.collect(),
                ..Default::default()
            }
        });
        let request = SyncGroupRequest {
            group_id: "g".into(),
            generation_id: answer.generation_id,
            member_id: answer.member_id.clone(),
            group_instance_id: client.instance.clone(),
            protocol_type: answer.protocol_type.clone(),
            protocol_name: answer.protocol_name.clone(),
            assignments: assignments.collect(),
            ..Default::default()
        };
        Phase::Syncing(self.send(Api::SyncGroup(request)))
    }

    /// Rejoins after an error, as a consumer does. The client keeps its member id unless the error rejects that id.
    fn refused(&mut self, number: usize, error_code: i16) -> Phase {
        let client = &mut self.clients[number];
        client.owned.clear();
        match ErrorCode::from_code(error_code).expect("known") {
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
                client.member_id = Str::new();
            }
            ErrorCode::RebalanceInProgress
            | ErrorCode::IllegalGeneration
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable => {}
            other => panic!("no client expects {other:?} here"),
        }
        Phase::Out
    }

    /// Records a client's assignment, and asserts that no partition has two owners in one generation.
    fn record_assignment(&mut self, number: usize, assignment: &[u8]) {
        let client = &mut self.clients[number];
        client.owned = assignment.to_vec();
        self.newest = self.newest.max(client.generation);
        for partition in assignment {
            let owner = *self.owners.entry((client.generation, *partition)).or_insert(number);
            assert_eq!(owner, number, "partition {partition} in generation {}", client.generation);
        }
    }

    fn commit(&mut self, number: usize) {
        let client = &self.clients[number];
        let Phase::In(_) = client.phase else { return };
        self.offset += 1;
        let generation = client.generation;
        let api = committing("g", &client.member_id, generation, self.offset);
        let newest = self.newest;
        let ticket = self.coordinator.send(api);
        self.commits.push((ticket, self.offset, if generation < newest { newest } else { 0 }));
    }

    /// Checks that an offset commit from an old generation is rejected once a later generation has received its
    /// assignment.
    fn check_commits(&mut self) {
        let coordinator = &mut self.coordinator;
        let confirmed = &mut self.confirmed;
        self.commits.retain(|(ticket, offset, stale_since)| {
            match coordinator.take_response(*ticket) {
                None => true,
                Some(Response::OffsetCommit(answer)) => {
                    if answer.topics[0].partitions[0].error_code == 0 {
                        assert_eq!(*stale_since, 0, "a stale commit was accepted");
                        *confirmed = (*confirmed).max(*offset);
                    }
                    false
                }
                Some(other) => panic!("{other:?}"),
            }
        });
    }

    /// Injects one randomly chosen fault, such as a client crash or restart.
    fn inject_fault(&mut self) {
        let number = self.random.below(CLIENTS);
        match self.random.below(13) {
            0 => self.clients[number].alive = false,
            1 | 2 => {
                // The process restarts and loses its state.
                let client = &mut self.clients[number];
                client.alive = true;
                client.deaf = false;
                client.member_id = Str::new();
                client.owned.clear();
                client.phase = Phase::Out;
            }
            3 => {
                let client = &mut self.clients[number];
                let member =
                    MemberIdentity { member_id: client.member_id.clone(), ..Default::default() };
                client.alive = false;
                let request = LeaveGroupRequest {
                    group_id: "g".into(),
                    members: vec![member],
                    ..Default::default()
                };
                self.send(Api::LeaveGroup(request));
            }
            4 => {
                let kept = self.random.below(self.coordinator.uncommitted() + 1);
                self.coordinator.fail_over(kept);
                self.sent.clear();
            }
            5 => self.coordinator.commits_at_once = self.random.one_in(2),
            6 | 7 => self.coordinator.commit_all(),
            8 => {
                let fails = self.random.one_in(3);
                self.coordinator.append_error = fails.then_some(ErrorCode::NotEnoughReplicas);
            }
            9 => self.clients[number].deaf = !self.clients[number].deaf,
            10 if !self.sent.is_empty() => {
                let earlier = self.random.below(self.sent.len());
                let api = self.sent.swap_remove(earlier);
                self.coordinator.send(api);
            }
            _ => {
                let pause_ms = [1, 100, 3_000, 12_000, 70_000][self.random.below(5)];
                self.coordinator.advance_time(pause_ms);
            }
        }
    }

    fn run(seed: u64) {
        let mut history = Self::new(seed);
        for _ in 0..STEPS {
            // Clients with low numbers act most often, so that the others lag.
            let lively = 1 + history.random.below(CLIENTS);
            let number = history.random.below(lively);
            if history.clients[number].alive && !history.clients[number].deaf {
                history.act(number);
            }
            let number = history.random.below(CLIENTS);
            if history.clients[number].alive {
                history.commit(number);
            }
            history.check_commits();
            history.coordinator.advance_time(200);
            if history.random.one_in(20) {
                history.inject_fault();
            }
        }
        history.settle();
    }

    /// Stops the faults, and checks that the group stabilizes with every partition owned, that acknowledged offsets
    /// survive, and that no request waits forever.
    fn settle(&mut self) {
        self.coordinator.commits_at_once = true;
        self.coordinator.append_error = None;
        self.coordinator.commit_all();
        self.clients[1].alive = true;
        self.clients.iter_mut().for_each(|client| client.deaf = false);
        for _ in 0..SETTLES_IN_S {
            self.coordinator.advance_time(1_000);
            for number in 0..CLIENTS {
                if self.clients[number].alive {
                    self.act(number);
                    self.act(number);
                }
            }
        }
        self.check_commits();
        let alive = || self.clients.iter().filter(|client| client.alive);
        let mut owned: Vec<u8> = alive().flat_map(|client| client.owned.clone()).collect();
        owned.sort_unstable();
        assert_eq!(owned, (0..PARTITIONS).collect::<Vec<u8>>(), "a full assignment");
        let mut generations: Vec<i32> = alive().map(|client| client.generation).collect();
        generations.dedup();
        assert_eq!(generations.len(), 1, "one generation: {generations:?}");
        let read = self.coordinator.request(fetching("g"));
        assert!(offset_of(Some(read)) >= self.confirmed, "a confirmed offset was lost");
        // Let all remaining timeouts expire.
        self.coordinator.advance_time(600_000);
        assert_eq!(self.coordinator.waiting(), 0, "somebody was never answered");
    }
}

#[test]
fn partitions_have_one_owner_and_groups_settle_under_random_faults() {
    for seed in 0..150 {
        let outcome = std::panic::catch_unwind(|| History::run(seed));
        assert!(outcome.is_ok(), "seed {seed}");
    }
}
