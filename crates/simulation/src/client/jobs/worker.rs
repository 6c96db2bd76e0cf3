//! A member of the share group. It has at most one request in flight, and holds the records of one fetch.
//!
//! It refreshes its partition leaders only after an error or at random, so that fetches from former leaders get tested
//! too.

use super::locks::{Acks, Lock, locks_in, status_of};
use super::membership::Membership;
use super::{GROUP_ID, JobsPlan, RETRY_MS, check_code, key_of, record_event};
use crate::agenda::{MS, Micros, SECOND};
use crate::client::administrator::send_request;
use crate::client::workload::{Role, Workload, WorkloadContext};
use crate::network::MachineId;
use headwater_client::internal::core::RawResponse;
use headwater_history::{AckStatus, Process, Record, ShareEvent};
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
/// How long a worker may keep stalling after its locks have expired: about as long as an election takes.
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
struct HeldRecords {
    machine: MachineId,
    locks: BTreeMap<i32, Vec<Lock>>,
    /// The earliest time at which the locks can have been acquired.
    locked_at: Micros,
    next: NextAction,
}

/// A worker's next action after it has processed its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextAction {
    Acknowledge,
    Renew,
    Disconnect,
    /// The worker lets the locks expire.
    Forget,
}

/// A ShareFetch or ShareAcknowledge request in flight.
#[derive(Debug)]
struct InFlightRequest {
    machine: MachineId,
    kind: Kind,
    sent_at: Micros,
    acks: Acks,
    /// The time at which the worker stops waiting for the response, and closes the connection.
    gives_up_at: Micros,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A ShareFetch request. Holds the maximum record count if the broker must enforce it strictly.
    Fetch(Option<i32>),
    Acknowledge,
    Renew,
    Close,
}

#[derive(Debug)]
enum Task {
    Heartbeat,
    Share(InFlightRequest),
}

/// A share group member that fetches and acknowledges jobs.
#[derive(Debug)]
pub struct Worker {
    process: Process,
    plan: JobsPlan,
    membership: Membership,
    /// The partition leaders as of the worker's last lookup.
    leaders: BTreeMap<i32, MachineId>,
    sessions: BTreeMap<MachineId, Session>,
    held: Option<HeldRecords>,
    in_flight: Option<Task>,
    /// When the worker's current processing or pause ends. It keeps sending heartbeats until then.
    busy_until: Micros,
    winding_down: bool,
    is_drained: bool,
}

impl Worker {
    /// Creates a worker that has not joined the share group yet.
    pub fn new(number: u32, plan: JobsPlan) -> Self {
        Self {
            process: Process(number),
            plan,
            membership: Membership::default(),
            leaders: BTreeMap::new(),
            sessions: BTreeMap::new(),
            held: None,
            in_flight: None,
            busy_until: 0,
            winding_down: false,
            is_drained: false,
        }
    }

    fn send_next(&mut self, context: &mut WorkloadContext<'_>) -> Option<Task> {
        let id = self.name();
        if self.membership.due_at <= context.now() && self.membership.send(&id, context) {
            return Some(Task::Heartbeat);
        }
        if context.now() < self.busy_until {
            return None;
        }
        let (machine, kind, acks) = self.choose_request(context)?;
        context.route_to(machine);
        let is_sent = match kind {
            Kind::Fetch(limit) => self.fetch(machine, limit, &acks, context),
            _ => self.acknowledge(machine, kind, &acks, context),
        };
        if !is_sent {
            self.lose_session(machine, context);
            return None;
        }
        for partition in acks.0.keys() {
            acks.report(self.process, *partition, AckStatus::Sent, context);
        }
        let sent_at = context.now();
        // Sometimes disconnect before the response arrives, because real clients have request timeouts, and some are
        // killed while they wait.
        let gives_up_at = match context.random.below(100) {
            _ if self.winding_down => Micros::MAX,
            0 => sent_at + context.random.below(5 * MS),
            1..50 => sent_at + 2 * SECOND,
            _ => Micros::MAX,
        };
        Some(Task::Share(InFlightRequest { machine, kind, sent_at, acks, gives_up_at }))
    }

    /// The next request, if there is one.
    fn choose_request(
        &mut self,
        context: &mut WorkloadContext<'_>,
    ) -> Option<(MachineId, Kind, Acks)> {
        let limit =
            context.random.pick(&[1, 4, 50]).copied().filter(|_| context.random.per_mille(400));
        let Some(held) = &self.held else {
            let assignment = &self.membership.assignment;
            if !self.leaders.keys().eq(assignment) || context.random.per_mille(30) {
                self.look_up_leaders(context);
            }
            let leaders: Vec<MachineId> = self.leaders.values().copied().collect();
            return Some((*context.random.pick(&leaders)?, Kind::Fetch(limit), Acks::default()));
        };
        let machine = held.machine;
        let kind = match (held.next, context.random.below(100)) {
            (NextAction::Acknowledge, 0..50) => Kind::Fetch(limit),
            (NextAction::Acknowledge, 50..53) => Kind::Close,
            (NextAction::Acknowledge, _) => Kind::Acknowledge,
            (NextAction::Renew, _) => Kind::Renew,
            (NextAction::Disconnect, _) => {
                context.disconnect(machine);
                self.lose_session(machine, context);
                return None;
            }
            (NextAction::Forget, _) => {
                self.held = None;
                return None;
            }
        };
        Some((machine, kind, Acks::draw(&held.locks, kind == Kind::Renew, context.random)))
    }

    fn look_up_leaders(&mut self, context: &WorkloadContext<'_>) {
        let Membership { assignment, topic, .. } = &self.membership;
        let led = |index: &i32| Some((*index, context.oracle.leader(*topic, *index)?));
        self.leaders = assignment.iter().filter_map(led).collect();
    }

    /// Sends an incremental ShareFetch, which lists only the changes to the session and the partitions with
    /// acknowledgements.
    fn fetch(
        &mut self,
        machine: MachineId,
        limit: Option<i32>,
        acks: &Acks,
        context: &mut WorkloadContext<'_>,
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
        let mut one_of = |values: &[i32]| context.random.pick(values).copied().unwrap_or(1);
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
        record_event(
            ShareEvent::Fetch { member: self.process, broker: machine.broker().0 },
            context,
        );
        send_request(&request, context)
    }

    fn acknowledge(
        &self,
        machine: MachineId,
        kind: Kind,
        acks: &Acks,
        context: &mut WorkloadContext<'_>,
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
        send_request(&request, context)
    }

    /// Drops the share session and the held records. The next fetch opens a new session.
    fn lose_session(&mut self, machine: MachineId, context: &WorkloadContext<'_>) {
        self.sessions.remove(&machine);
        (self.held, self.busy_until) = (None, context.now() + RETRY_MS * MS);
        self.look_up_leaders(context);
    }

    /// Handles a response's top-level error code and each partition's acknowledgement error code. Returns whether the
    /// session continues.
    fn handle_error_codes(
        &mut self,
        sent: &InFlightRequest,
        code: i16,
        codes: &BTreeMap<i32, i16>,
        context: &mut WorkloadContext<'_>,
    ) -> bool {
        let InFlightRequest { machine, kind, sent_at, .. } = *sent;
        check_code(code, &[], "a request of a share session", context);
        let held = self.held.take();
        // Require the acquisition locks to be still valid only in a single-broker run. In a cluster, any leader epoch
        // change releases them early.
        let is_in_time = held.as_ref().is_some_and(|held| {
            let age = context.now() - held.locked_at;
            age < self.plan.lock * 9 / 10
                && !context.oracle.is_cluster()
                && context.oracle.is_calm_for(age)
        });
        let mut is_confirmed = true;
        for partition in sent.acks.0.keys() {
            let Some(own) = (code != 0).then_some(code).or(codes.get(partition).copied()) else {
                context.oracle.violated("answers are well-formed", format!("{sent:?}: {codes:?}"));
                continue;
            };
            if let Some(status) = status_of(own, context) {
                sent.acks.report(self.process, *partition, status, context);
            }
            if own != 0 && code == 0 && is_in_time {
                context
                    .oracle
                    .violated("a lock lasts for its duration", format!("{sent:?}: {own}"));
            }
            is_confirmed &= own == 0;
        }
        if code != 0 || kind == Kind::Close {
            self.lose_session(machine, context);
            return false;
        }
        self.sessions.entry(machine).or_default().epoch += 1;
        if let Some(mut held) = held.filter(|_| kind == Kind::Renew && is_confirmed) {
            held.locks.values_mut().for_each(|locks| locks.retain(|lock| lock.job.is_some()));
            // Work for another two thirds of the lock duration, so that the locks would expire if the renewal had no
            // effect.
            self.busy_until = sent_at + self.plan.lock * 2 / 3;
            self.held =
                Some(HeldRecords { locked_at: sent_at, next: NextAction::Acknowledge, ..held });
        }
        true
    }

    fn handle_fetch(
        &mut self,
        sent: &InFlightRequest,
        response: ShareFetchResponse,
        context: &mut WorkloadContext<'_>,
    ) -> Result<(), String> {
        let all: Vec<_> = response.responses.into_iter().flat_map(|one| one.partitions).collect();
        let codes = all.iter().map(|data| (data.partition_index, data.acknowledge_error_code));
        if !self.handle_error_codes(sent, response.error_code, &codes.collect(), context) {
            return Ok(());
        }
        let (member, broker) = (self.process, sent.machine.broker().0);
        let (mut locks, mut jobs) = (BTreeMap::new(), 0);
        for data in all {
            check_code(data.error_code, &[], "a partition of ShareFetch", context);
            if data.error_code != 0 {
                self.look_up_leaders(context);
                self.busy_until = context.now() + RETRY_MS * MS;
            }
            let (partition, acquired) = (data.partition_index, locks_in(data)?);
            for &Lock { offset, count, job } in &acquired {
                let Some(value) = job else { continue };
                let record = Record { key: key_of(partition), offset: Offset(offset), value };
                record_event(ShareEvent::Delivery { member, broker, record, count }, context);
                jobs += 1;
            }
            if !acquired.is_empty() {
                locks.insert(partition, acquired);
            }
        }
        if matches!(sent.kind, Kind::Fetch(Some(limit)) if jobs > limit) {
            return Err(format!("{jobs} records for {:?}", sent.kind));
        }
        if !locks.is_empty() {
            let (work, next) = self.draw_work(context);
            self.busy_until = context.now() + work;
            self.held =
                Some(HeldRecords { machine: sent.machine, locks, locked_at: sent.sent_at, next });
        }
        Ok(())
    }

    /// Randomly chooses how long the worker holds new records, and its next action.
    fn draw_work(&self, context: &mut WorkloadContext<'_>) -> (Micros, NextAction) {
        if self.winding_down {
            return (0, NextAction::Acknowledge);
        }
        let (work, lock) = (context.random.below(WORK_MAX), self.plan.lock);
        match context.random.below(1_000) {
            0..5 => (lock + context.random.below(STALL_MAX), NextAction::Acknowledge),
            // Finish at about the time when the locks expire, so that the acknowledgement races with the expiry.
            5..10 => (lock - WORK_MAX / 2 + work, NextAction::Acknowledge),
            10..25 => (lock / 2, NextAction::Renew),
            25..40 => (work, NextAction::Disconnect),
            40..45 => (work, NextAction::Forget),
            _ => (work, NextAction::Acknowledge),
        }
    }
}

impl Workload for Worker {
    /// The worker's name, which it also uses as its share group member id.
    fn name(&self) -> String {
        format!("worker-{}", self.process.0)
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut WorkloadContext<'_>) {}

    fn answered(&mut self, _: u64, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        context.oracle.count_operation();
        context.wake_after_ms(0);
        match self.in_flight.take() {
            Some(Task::Heartbeat) => self.membership.handle_response(answer, context),
            Some(Task::Share(sent)) if matches!(sent.kind, Kind::Fetch(_)) => {
                let Some(response) = context.read(answer) else { return };
                if let Err(problem) = self.handle_fetch(&sent, response, context) {
                    context
                        .oracle
                        .violated("a fetch brings sound records, within its limit", problem);
                }
            }
            Some(Task::Share(sent)) => {
                let Some(response) = context.read::<ShareAcknowledgeResponse>(answer) else {
                    return;
                };
                let all = response.responses.iter().flat_map(|topic| &topic.partitions);
                let codes = all.map(|data| (data.partition_index, data.error_code)).collect();
                self.handle_error_codes(&sent, response.error_code, &codes, context);
            }
            None => {}
        }
    }

    fn failed(&mut self, _: u64, context: &mut WorkloadContext<'_>) {
        match self.in_flight.take() {
            Some(Task::Heartbeat) => self.membership.handle_failure(context),
            Some(Task::Share(sent)) => self.lose_session(sent.machine, context),
            None => {}
        }
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        self.is_drained = context.oracle.jobs().is_drained;
        if self.is_drained {
            return;
        }
        if self.in_flight.is_none() {
            self.in_flight = self.send_next(context);
        }
        let due_at = match &self.in_flight {
            Some(Task::Share(sent)) if sent.gives_up_at <= context.now() => {
                context.disconnect(sent.machine);
                Micros::MAX
            }
            Some(Task::Share(sent)) => sent.gives_up_at,
            None if self.busy_until > context.now() => self.busy_until,
            _ => Micros::MAX,
        };
        context.wake_after_ms((due_at - context.now()).div_ceil(MS).min(RETRY_MS));
    }

    /// The worker keeps processing jobs, but no longer stalls or disconnects.
    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        (!self.is_drained || self.in_flight.is_some()).then(|| "the last job".to_owned())
    }
}
