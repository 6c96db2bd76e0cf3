//! A member of the share group. It has at most one request in flight, and holds the records of one fetch.
//!
//! It looks up leaders only after an error or at random, so it also fetches from deposed leaders.

use super::locks::{Acks, Lock, locks_in, status_of};
use super::membership::Membership;
use super::{GROUP_ID, JobsPlan, RETRY_MS, check_code, key_of, note};
use crate::agenda::{MS, Micros, SECOND};
use crate::client::administrator::ask;
use crate::client::desk::{Desk, Role, Workload};
use crate::network::MachineId;
use headwater_client::core::Answer;
use headwater_history::internal::{AckStatus, ShareEvent};
use headwater_history::{Process, Record};
use headwater_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use headwater_protocol::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest,
    ShareFetchResponse,
};
use headwater_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// The session epoch that closes a session.
const CLOSING: i32 = -1;
/// The longest normal processing time for the records of one fetch.
const WORK_MAX: Micros = 100 * MS;
/// How long a stalled worker may outlast its locks: about as long as an election takes.
const STALL_MAX: Micros = 8 * SECOND;

/// The share session with one broker.
#[derive(Debug, Default)]
struct Session {
    /// The session epoch of the next request.
    epoch: i32,
    partitions: BTreeSet<i32>,
}

/// The records of the last fetch.
#[derive(Debug)]
struct Held {
    machine: MachineId,
    locks: BTreeMap<i32, Vec<Lock>>,
    /// A lower bound of the time when the locks were acquired.
    locked_at: Micros,
    next: Next,
}

/// A worker's next action after it has processed its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Acknowledge,
    Renew,
    Disconnect,
    /// The worker lets the locks expire.
    Forget,
}

/// A ShareFetch or ShareAcknowledge request in flight.
#[derive(Debug)]
struct Exchange {
    machine: MachineId,
    kind: Kind,
    sent_at: Micros,
    acks: Acks,
    /// When the worker closes the connection instead of waiting.
    gives_up_at: Micros,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A fetch, with its record limit if the limit is strict.
    Fetch(Option<i32>),
    Acknowledge,
    Renew,
    Close,
}

#[derive(Debug)]
enum Task {
    Heartbeat,
    Share(Exchange),
}

/// One worker.
#[derive(Debug)]
pub struct Worker {
    process: Process,
    plan: JobsPlan,
    membership: Membership,
    /// The partition leaders as of the worker's last lookup.
    leaders: BTreeMap<i32, MachineId>,
    sessions: BTreeMap<MachineId, Session>,
    held: Option<Held>,
    under_way: Option<Task>,
    /// The end of its work or pause. Heartbeats go on meanwhile.
    busy_until: Micros,
    winding_down: bool,
    is_drained: bool,
}

impl Worker {
    /// A worker that has not joined yet.
    pub fn new(number: u32, plan: JobsPlan) -> Self {
        Self {
            process: Process(number),
            plan,
            membership: Membership::default(),
            leaders: BTreeMap::new(),
            sessions: BTreeMap::new(),
            held: None,
            under_way: None,
            busy_until: 0,
            winding_down: false,
            is_drained: false,
        }
    }

    fn begin(&mut self, desk: &mut Desk<'_>) -> Option<Task> {
        let id = self.name();
        if self.membership.due_at <= desk.now() && self.membership.send(&id, desk) {
            return Some(Task::Heartbeat);
        }
        if desk.now() < self.busy_until {
            return None;
        }
        let (machine, kind, acks) = self.choose(desk)?;
        desk.turn_to(machine);
        let is_sent = match kind {
            Kind::Fetch(limit) => self.fetch(machine, limit, &acks, desk),
            _ => self.acknowledge(machine, kind, &acks, desk),
        };
        if !is_sent {
            self.lose_session(machine, desk);
            return None;
        }
        for partition in acks.0.keys() {
            acks.report(self.process, *partition, AckStatus::Sent, desk);
        }
        let sent_at = desk.now();
        // Real clients have request timeouts, and some are killed while they wait.
        let gives_up_at = match desk.random.below(100) {
            _ if self.winding_down => Micros::MAX,
            0 => sent_at + desk.random.below(5 * MS),
            1..50 => sent_at + 2 * SECOND,
            _ => Micros::MAX,
        };
        Some(Task::Share(Exchange { machine, kind, sent_at, acks, gives_up_at }))
    }

    /// The next request, if there is one.
    fn choose(&mut self, desk: &mut Desk<'_>) -> Option<(MachineId, Kind, Acks)> {
        let limit = desk.random.pick(&[1, 4, 50]).copied().filter(|_| desk.random.per_mille(400));
        let Some(held) = &self.held else {
            let assignment = &self.membership.assignment;
            if !self.leaders.keys().eq(assignment) || desk.random.per_mille(30) {
                self.look_up_leaders(desk);
            }
            let leaders: Vec<MachineId> = self.leaders.values().copied().collect();
            return Some((*desk.random.pick(&leaders)?, Kind::Fetch(limit), Acks::default()));
        };
        let machine = held.machine;
        let kind = match (held.next, desk.random.below(100)) {
            (Next::Acknowledge, 0..50) => Kind::Fetch(limit),
            (Next::Acknowledge, 50..53) => Kind::Close,
            (Next::Acknowledge, _) => Kind::Acknowledge,
            (Next::Renew, _) => Kind::Renew,
            (Next::Disconnect, _) => {
                desk.disconnect(machine);
                self.lose_session(machine, desk);
                return None;
            }
            (Next::Forget, _) => {
                self.held = None;
                return None;
            }
        };
        Some((machine, kind, Acks::draw(&held.locks, kind == Kind::Renew, desk.random)))
    }

    fn look_up_leaders(&mut self, desk: &Desk<'_>) {
        let Membership { assignment, topic, .. } = &self.membership;
        let led = |index: &i32| Some((*index, desk.oracle.leader(*topic, *index)?));
        self.leaders = assignment.iter().filter_map(led).collect();
    }

    /// Sends an incremental ShareFetch, which lists only the changes to the session and the partitions with
    /// acknowledgements.
    fn fetch(
        &mut self,
        machine: MachineId,
        limit: Option<i32>,
        acks: &Acks,
        desk: &mut Desk<'_>,
    ) -> bool {
        let (member_id, topic_id) = (Some(self.name().into()), self.membership.topic);
        let led = self.leaders.iter().filter(|(_, leader)| **leader == machine);
        let wanted: BTreeSet<i32> =
            led.map(|(index, _)| index).chain(acks.0.keys()).copied().collect();
        let session = self.sessions.entry(machine).or_default();
        let named = wanted
            .iter()
            .filter(|index| !session.partitions.contains(*index) || acks.0.contains_key(*index));
        let partitions = named.map(|&partition_index| {
            let batches =
                acks.batches(partition_index).into_iter().map(|batch| AcknowledgementBatch {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    acknowledge_types: batch.acknowledge_types,
                    ..Default::default()
                });
            let acknowledgement_batches = batches.collect();
            FetchPartition { partition_index, acknowledgement_batches, ..Default::default() }
        });
        let topic = FetchTopic { topic_id, partitions: partitions.collect(), ..Default::default() };
        let partitions = session.partitions.difference(&wanted).copied().collect();
        let forgotten = ForgottenTopic { topic_id, partitions, ..Default::default() };
        let mut one_of = |values: &[i32]| desk.random.pick(values).copied().unwrap_or(1);
        let request = ShareFetchRequest {
            group_id: Some(GROUP_ID.into()),
            member_id,
            share_session_epoch: session.epoch,
            max_wait_ms: one_of(&[0, 100, 400]),
            min_bytes: one_of(&[1, 1, 1, 2_000]),
            max_bytes: one_of(&[1, 3_000, 1 << 20, 1 << 20]),
            max_records: limit.unwrap_or_else(|| one_of(&[1, 20, 500])),
            batch_size: one_of(&[5, 500]),
            share_acquire_mode: i8::from(limit.is_some()),
            topics: vec![topic],
            forgotten_topics_data: vec![forgotten],
            ..Default::default()
        };
        session.partitions = wanted;
        note(ShareEvent::Fetch { member: self.process, broker: machine.broker().0 }, desk);
        ask(&request, desk)
    }

    fn acknowledge(
        &self,
        machine: MachineId,
        kind: Kind,
        acks: &Acks,
        desk: &mut Desk<'_>,
    ) -> bool {
        let Some(session) = self.sessions.get(&machine) else { return false };
        let partitions = acks.0.keys().map(|&partition_index| AcknowledgePartition {
            partition_index,
            acknowledgement_batches: acks.batches(partition_index),
            ..Default::default()
        });
        let (topic_id, partitions) = (self.membership.topic, partitions.collect());
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP_ID.into()),
            member_id: Some(self.name().into()),
            share_session_epoch: if kind == Kind::Close { CLOSING } else { session.epoch },
            is_renew_ack: kind == Kind::Renew,
            topics: vec![AcknowledgeTopic { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        ask(&request, desk)
    }

    /// The next fetch opens a new session.
    fn lose_session(&mut self, machine: MachineId, desk: &Desk<'_>) {
        self.sessions.remove(&machine);
        (self.held, self.busy_until) = (None, desk.now() + RETRY_MS * MS);
        self.look_up_leaders(desk);
    }

    /// Handles a response's top-level error code and each partition's acknowledgement error code. Returns whether the
    /// session continues.
    fn settle(
        &mut self,
        exchange: &Exchange,
        code: i16,
        codes: &BTreeMap<i32, i16>,
        desk: &mut Desk<'_>,
    ) -> bool {
        let Exchange { machine, kind, sent_at, .. } = *exchange;
        check_code(code, &[], "a request of a share session", desk);
        let held = self.held.take();
        // In a cluster, any new leader epoch ends the locks.
        let is_in_time = held.as_ref().is_some_and(|held| {
            let age = desk.now() - held.locked_at;
            age < self.plan.lock * 9 / 10
                && !desk.oracle.is_cluster()
                && desk.oracle.is_calm_for(age)
        });
        let mut is_confirmed = true;
        for partition in exchange.acks.0.keys() {
            let Some(own) = (code != 0).then_some(code).or(codes.get(partition).copied()) else {
                desk.oracle.violated("answers are well-formed", format!("{exchange:?}: {codes:?}"));
                continue;
            };
            if let Some(status) = status_of(own, desk) {
                exchange.acks.report(self.process, *partition, status, desk);
            }
            if own != 0 && code == 0 && is_in_time {
                desk.oracle
                    .violated("a lock lasts for its duration", format!("{exchange:?}: {own}"));
            }
            is_confirmed &= own == 0;
        }
        if code != 0 || kind == Kind::Close {
            self.lose_session(machine, desk);
            return false;
        }
        self.sessions.entry(machine).or_default().epoch += 1;
        if let Some(mut held) = held.filter(|_| kind == Kind::Renew && is_confirmed) {
            held.locks.values_mut().for_each(|locks| locks.retain(|lock| lock.job.is_some()));
            // The work before and after the renewal together takes longer than the lock duration.
            self.busy_until = sent_at + self.plan.lock * 2 / 3;
            self.held = Some(Held { locked_at: sent_at, next: Next::Acknowledge, ..held });
        }
        true
    }

    fn fetched(
        &mut self,
        exchange: &Exchange,
        response: ShareFetchResponse,
        desk: &mut Desk<'_>,
    ) -> Result<(), String> {
        let all: Vec<_> = response.responses.into_iter().flat_map(|one| one.partitions).collect();
        let codes = all.iter().map(|data| (data.partition_index, data.acknowledge_error_code));
        if !self.settle(exchange, response.error_code, &codes.collect(), desk) {
            return Ok(());
        }
        let (member, broker) = (self.process, exchange.machine.broker().0);
        let (mut locks, mut jobs) = (BTreeMap::new(), 0);
        for data in all {
            check_code(data.error_code, &[], "a partition of ShareFetch", desk);
            if data.error_code != 0 {
                self.look_up_leaders(desk);
                self.busy_until = desk.now() + RETRY_MS * MS;
            }
            let (partition, acquired) = (data.partition_index, locks_in(data)?);
            for &Lock { offset, count, job } in &acquired {
                let Some(value) = job else { continue };
                let record = Record { key: key_of(partition), offset: Offset(offset), value };
                note(ShareEvent::Delivery { member, broker, record, count }, desk);
                jobs += 1;
            }
            if !acquired.is_empty() {
                locks.insert(partition, acquired);
            }
        }
        if matches!(exchange.kind, Kind::Fetch(Some(limit)) if jobs > limit) {
            return Err(format!("{jobs} records for {:?}", exchange.kind));
        }
        if !locks.is_empty() {
            let (work, next) = self.draw_work(desk);
            self.busy_until = desk.now() + work;
            self.held =
                Some(Held { machine: exchange.machine, locks, locked_at: exchange.sent_at, next });
        }
        Ok(())
    }

    /// Randomly chooses how long the worker holds new records, and its next action.
    fn draw_work(&self, desk: &mut Desk<'_>) -> (Micros, Next) {
        if self.winding_down {
            return (0, Next::Acknowledge);
        }
        let (work, lock) = (desk.random.below(WORK_MAX), self.plan.lock);
        match desk.random.below(1_000) {
            0..5 => (lock + desk.random.below(STALL_MAX), Next::Acknowledge),
            // The acknowledgement races with the expiry.
            5..10 => (lock - WORK_MAX / 2 + work, Next::Acknowledge),
            10..25 => (lock / 2, Next::Renew),
            25..40 => (work, Next::Disconnect),
            40..45 => (work, Next::Forget),
            _ => (work, Next::Acknowledge),
        }
    }
}

impl Workload for Worker {
    /// The name is also the member id.
    fn name(&self) -> String {
        format!("worker-{}", self.process.0)
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut Desk<'_>) {}

    fn answered(&mut self, _: u64, answer: Answer, desk: &mut Desk<'_>) {
        desk.oracle.count_operation();
        desk.wake_after_ms(0);
        match self.under_way.take() {
            Some(Task::Heartbeat) => self.membership.answered(answer, desk),
            Some(Task::Share(exchange)) if matches!(exchange.kind, Kind::Fetch(_)) => {
                let Some(response) = desk.read(answer) else { return };
                if let Err(problem) = self.fetched(&exchange, response, desk) {
                    desk.oracle.violated("a fetch brings sound records, within its limit", problem);
                }
            }
            Some(Task::Share(exchange)) => {
                let Some(response) = desk.read::<ShareAcknowledgeResponse>(answer) else { return };
                let all = response.responses.iter().flat_map(|topic| &topic.partitions);
                let codes = all.map(|data| (data.partition_index, data.error_code)).collect();
                self.settle(&exchange, response.error_code, &codes, desk);
            }
            None => {}
        }
    }

    fn failed(&mut self, _: u64, desk: &mut Desk<'_>) {
        match self.under_way.take() {
            Some(Task::Heartbeat) => self.membership.failed(desk),
            Some(Task::Share(exchange)) => self.lose_session(exchange.machine, desk),
            None => {}
        }
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        self.is_drained = desk.oracle.jobs().is_drained;
        if self.is_drained {
            return;
        }
        if self.under_way.is_none() {
            self.under_way = self.begin(desk);
        }
        let due_at = match &self.under_way {
            Some(Task::Share(exchange)) if exchange.gives_up_at <= desk.now() => {
                desk.disconnect(exchange.machine);
                Micros::MAX
            }
            Some(Task::Share(exchange)) => exchange.gives_up_at,
            None if self.busy_until > desk.now() => self.busy_until,
            _ => Micros::MAX,
        };
        desk.wake_after_ms((due_at - desk.now()).div_ceil(MS).min(RETRY_MS));
    }

    /// The worker keeps processing jobs, but no longer stalls or disconnects.
    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        (!self.is_drained || self.under_way.is_some()).then(|| "the last job".to_owned())
    }
}
