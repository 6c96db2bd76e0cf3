//! Tests share groups from the point of view of members, admin clients and the share coordinator.

mod kinds;
mod members;
mod offsets;

use crate::harness::{Cluster, to_batch};
use headwater_coordinator::{Loader, LogRecord, Output, Shard};
use headwater_group::{
    Api, Caller, CoordinatorEvent, Event, Failures, Groups, Notification, Request, Response,
    StateChange, Step,
};
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::share_group_describe::DescribedGroup;
use headwater_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest as Beat, ShareGroupHeartbeatResponse,
};
use headwater_types::{EndOffset, ErrorCode, Now, ProducerId, Ticket, Uuid, WorkerId};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// A group coordinator whose appends are committed immediately. The test itself acts as the share coordinator.
struct Coordinator {
    cluster: Cluster,
    shard: Shard<Groups>,
    now: Now,
    log: Vec<LogRecord>,
    append_error: Option<ErrorCode>,
    /// If set, requests belong to this producer's transaction.
    producer: Option<ProducerId>,
    asked: u32,
    answers: BTreeMap<Ticket, Response>,
    changes: Vec<StateChange>,
    events: Vec<Event>,
}

impl Coordinator {
    /// Creates a coordinator for a cluster with two topics: `t` with two partitions, and `u` with one.
    fn new() -> Self {
        let mut cluster = Cluster::with(&[("t", 2), ("u", 1)]);
        cluster.settings.share.assignment_interval_ms = 0;
        let now = Now { wall_ms: 1_700_000_000_000, monotonic_ms: 0 };
        Self {
            shard: Loader::new(Groups::default()).finish(now, &cluster, EndOffset(0)),
            cluster,
            now,
            log: Vec::new(),
            append_error: None,
            producer: None,
            asked: 0,
            answers: BTreeMap::new(),
            changes: Vec::new(),
            events: Vec::new(),
        }
    }

    fn end(&self) -> EndOffset {
        EndOffset(i64::try_from(self.log.len()).unwrap())
    }

    fn take(&mut self, output: Output<Response, CoordinatorEvent>) {
        let Output { records, mut replies, mut events } = output;
        match self.append_error {
            _ if records.is_empty() => {}
            Some(error) => replies.extend(self.shard.append_failed(self.now, &self.cluster, error)),
            None => {
                self.log.extend(records);
                let end = self.end();
                replies.extend(self.shard.appended(end));
                replies.extend(self.shard.committed(end));
            }
        }
        events.extend(self.shard.take_effects());
        for event in events {
            match event {
                CoordinatorEvent::Group(event) => self.events.push(event),
                CoordinatorEvent::ChangeStates(change) => self.changes.push(change),
            }
        }
        for (ticket, reply) in replies {
            assert_eq!(self.answers.insert(ticket, reply), None, "answered twice");
        }
    }

    fn send(&mut self, api: Api) -> Ticket {
        self.asked += 1;
        let ticket = Ticket { worker: WorkerId(0), place: self.asked, generation: 0 };
        let host = Ipv4Addr::LOCALHOST.into();
        let caller =
            Caller { client_id: "c".into(), host, api_version: 9, fresh_id: Uuid([7; 16]) };
        let (now, request) = (self.now, Request { caller, api });
        let output = match self.producer {
            Some(id) => self.shard.handle_in_transaction(now, &self.cluster, ticket, request, id),
            None => self.shard.handle(now, &self.cluster, ticket, request),
        };
        self.take(output);
        ticket
    }

    fn response(&self, ticket: Ticket) -> Response {
        self.answers[&ticket].clone()
    }

    fn request(&mut self, api: Api) -> Response {
        let ticket = self.send(api);
        self.response(ticket)
    }

    fn beat(&mut self, request: Beat) -> ShareGroupHeartbeatResponse {
        let ticket = self.send(Api::ShareGroupHeartbeat(request));
        let Response::ShareGroupHeartbeat(answer) = self.response(ticket) else {
            panic!("another API")
        };
        answer
    }

    /// Joins the group as `member`, and completes the initialisation of all partitions. Returns the member epoch.
    fn join(&mut self, member: &str, topics: &[&str]) -> i32 {
        let first = self.beat(joining(member, topics));
        assert_eq!(first.error_code, 0);
        if !self.changes.is_empty() {
            self.end_change(&[]);
        }
        self.beat(alive(member, first.member_epoch)).member_epoch
    }

    fn describe(&mut self) -> DescribedGroup {
        let ticket = self.send(Api::ShareGroupDescribe(vec!["g".into()]));
        let Response::ShareGroupDescribe(mut groups) = self.response(ticket) else {
            panic!("another API")
        };
        groups.remove(0)
    }

    fn notify(&mut self, notification: Notification) {
        let output = self.shard.notify(self.now, &self.cluster, notification);
        self.take(output);
    }

    fn topics_changed(&mut self) {
        self.notify(Notification::TopicsChanged);
    }

    /// Completes the only share state change in flight, with failures for the `failing` topics. Returns the change's
    /// steps as (topic number, partition, step).
    fn end_change(&mut self, failing: &[&str]) -> Vec<(u8, i32, Step)> {
        assert_eq!(self.changes.len(), 1);
        let change = self.changes.remove(0);
        let mut failures = Failures::new();
        for name in failing {
            let failed = failures.entry("g".into()).or_default();
            failed.insert(self.cluster.id_of(name), ErrorCode::CoordinatorNotAvailable);
        }
        self.notify(Notification::StatesChanged(change.number, failures));
        change.steps["g"].iter().map(|(it, step)| (it.topic.0[15], it.partition.0, *step)).collect()
    }

    fn advance_time(&mut self, ms: u64) {
        self.now.monotonic_ms += ms;
        self.now.wall_ms += i64::try_from(ms).unwrap();
        while self.shard.next_deadline_ms().is_some_and(|due_ms| due_ms <= self.now.monotonic_ms) {
            let output = self.shard.tick(self.now, &self.cluster);
            self.take(output);
        }
    }

    fn fail_over(&mut self) {
        let mut loader = Loader::new(Groups::default());
        loader.apply(&to_batch(&self.log, 0));
        assert_eq!(loader.skipped().first, None);
        let shard = loader.finish(self.now, &self.cluster, self.end());
        self.answers.extend(std::mem::replace(&mut self.shard, shard).unload());
        self.changes.clear();
    }

    /// Returns the type id of each log record from index `position` on, negated for a tombstone.
    fn kinds_from(&self, position: usize) -> Vec<i16> {
        let kind = |it: &LogRecord| i16::from(it.key[1]) * if it.value.is_some() { 1 } else { -1 };
        self.log[position..].iter().map(kind).collect()
    }
}

fn alive(member: &str, member_epoch: i32) -> Beat {
    Beat { group_id: "g".into(), member_id: member.into(), member_epoch, ..Default::default() }
}

fn joining(member: &str, topics: &[&str]) -> Beat {
    let topics = topics.iter().map(|name| (*name).into()).collect();
    Beat { subscribed_topic_names: Some(topics), ..alive(member, 0) }
}

fn deleting(groups: &[&str]) -> Api {
    let groups_names = groups.iter().map(|id| (*id).into()).collect();
    Api::DeleteGroups(DeleteGroupsRequest { groups_names, ..Default::default() })
}

fn deleted(response: Response) -> Vec<ErrorCode> {
    let Response::DeleteGroups(answer) = response else { panic!("another API") };
    answer.results.iter().map(|it| code(it.error_code)).collect()
}

/// The assignment in a response, as (topic number, partition) pairs. The topic number is the last byte of the topic id.
fn assigned(answer: &ShareGroupHeartbeatResponse) -> Option<Vec<(u8, i32)>> {
    let topics = answer.assignment.as_ref()?.topic_partitions.iter();
    Some(
        topics
            .flat_map(|it| it.partitions.iter().map(move |index| (it.topic_id.0[15], *index)))
            .collect(),
    )
}

fn create(state_epoch: i32) -> Step {
    Step::Create { state_epoch, start: -1 }
}

/// The step for a partition that is added to a topic of the group.
fn create_added(state_epoch: i32) -> Step {
    Step::Create { state_epoch, start: 0 }
}

fn initialize(state_epoch: i32, start: i64) -> Step {
    Step::Initialize { state_epoch, start }
}

fn code(number: i16) -> ErrorCode {
    ErrorCode::from_code(number).unwrap()
}
