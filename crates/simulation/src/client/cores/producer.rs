//! A program that sends with `headwater-producer`. It lets batches linger, flushes, closes with or without enough time,
//! and crashes. It checks the producer's guarantees for every record.

use super::super::RECORD_KEYS;
use super::super::records::content;
use super::connections::ConnectionPool;
use super::{Program, ProgramContext};
use crate::agenda::{MS, Micros, SECOND};
use crate::invariants::Observation;
use crate::network::MachineId;
use crate::oracle::{Partition, TopicKind};
use headwater_client::internal::calls::{Brokers, InFlightCalls, refresh};
use headwater_client::{Address, CallError, ClientConfig, MetadataRequestFor};
use headwater_history::{Micro, Operation, OperationId, Outcome, Process, Seen, Value};
use headwater_producer::internal::calls::{Sent, request_producer_id, send};
use headwater_producer::internal::core::{
    Action, Dispatch, Opening, ProduceOutcome, Producer, ProducerIdAndEpoch, Refused,
};
use headwater_producer::{Acks, Compression, ProduceError, ProducerConfig, Record, Written};
use headwater_types::{BrokerId, Offset};
use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::connections::PooledConnection;

/// The tolerance for an outcome that is reported after its deadline. It is needed because the clients measure time in
/// whole milliseconds.
const SLACK: Micros = 5 * MS;
/// How long an operation may take beyond its configured waits in the absence of faults. It is long because a client may
/// have several connections to a machine that vanished silently, and detects each dead one only when it uses it.
const OPERATION_TIME_MAX: Micros = 12 * SECOND;

/// The settings of a producer program.
#[derive(Clone, Debug)]
pub struct ProgramPlan {
    /// Identifies this program in the recorded history of client operations.
    pub process: Process,
    /// The number of machines in the simulated cluster.
    pub machines: usize,
    /// As `enable.idempotence`.
    pub idempotent: bool,
    /// The producer's `acks` setting.
    pub acks: Acks,
    /// As `linger.ms`.
    pub linger_ms: u64,
    /// As `batch.size`.
    pub batch_bytes: usize,
    /// The producer's `buffer.memory`.
    pub buffer_bytes: usize,
    /// As `max.in.flight.requests.per.connection`.
    pub in_flight_max: usize,
    /// The producer's `delivery.timeout.ms`.
    pub delivery_ms: u64,
    /// The producer's `request.timeout.ms`.
    pub request_ms: u64,
    /// As `compression.type`.
    pub compression: Compression,
    /// The mean time between two bursts of sends.
    pub every: Micros,
    /// The maximum number of records in a burst.
    pub records_max: u64,
}

impl ProgramPlan {
    fn config(&self) -> ProducerConfig {
        ProducerConfig {
            acks: self.acks,
            idempotence: self.idempotent,
            linger: Duration::from_millis(self.linger_ms),
            batch_bytes: self.batch_bytes,
            buffer_bytes: self.buffer_bytes,
            request_bytes_max: self.buffer_bytes.min(1 << 20),
            in_flight_max: self.in_flight_max,
            delivery_timeout: Duration::from_millis(self.delivery_ms),
            request_timeout: Duration::from_millis(self.request_ms),
            compression: self.compression,
            metadata_max_age: Duration::from_secs(20),
            metadata_max_idle: Duration::from_secs(30),
            ..ProducerConfig::new("")
        }
    }
}

/// The configuration of a client that bootstraps from the first `machines` machines.
pub(super) fn client_config(request_ms: u64, machines: usize) -> ClientConfig {
    let address = |machine| Address { host: MachineId(machine).host(), port: 9092 };
    ClientConfig {
        request_timeout: Duration::from_millis(request_ms),
        ..ClientConfig::new((0..machines).map(address).collect())
    }
}

/// The result of a completed call.
enum Completion {
    Metadata(Result<(), CallError>),
    ProducerId(Result<ProducerIdAndEpoch, ProduceError>),
    Sent(Dispatch, Result<Sent<PooledConnection>, CallError>),
    Response(Dispatch, ProduceOutcome),
}

/// The send queue for one broker. Requests are handed to the connection one at a time.
#[derive(Default)]
struct SendQueue {
    waiting: VecDeque<Dispatch>,
    is_sending: bool,
}

/// A record whose outcome has not been reported yet.
struct PendingRecord {
    operation: OperationId,
    partition: Partition,
    accepted_at: Micros,
}

/// The program's current activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activity {
    /// The program sends records from time to time.
    Sending,
    /// The program waits for its `flush` call to complete.
    Flushing { end: u64, since: Micros },
    /// The program waits for the producer to close. `until` is the deadline.
    Closing { since: Micros, until: Micros },
}

/// A record that waits for buffer space or for its topic's metadata.
struct BlockedRecord {
    value: u64,
    partition: Partition,
    since: Micros,
}

/// A simulated application that uses the producer library.
pub struct ProducerProgram {
    plan: ProgramPlan,
    connections: ConnectionPool,
    core: Producer<u64>,
    queues: BTreeMap<BrokerId, SendQueue>,
    in_flight: InFlightCalls<Completion>,
    /// The number of Produce requests whose outcome has not been passed back to the core.
    dispatched: usize,
    /// The records that have no outcome yet, keyed by batch token and index in the batch.
    pending: BTreeMap<(u64, u32), PendingRecord>,
    next_batch: u64,
    blocked: Option<BlockedRecord>,
    activity: Activity,
    next_at: Micros,
    winding_down: bool,
}

impl ProducerProgram {
    /// Creates a producer program that has not sent anything yet.
    pub fn new(plan: ProgramPlan, seed: u64) -> Self {
        Self {
            connections: ConnectionPool::new(
                client_config(plan.request_ms, plan.machines),
                seed,
                0,
            ),
            core: Producer::new(plan.config(), seed),
            queues: BTreeMap::new(),
            in_flight: InFlightCalls::default(),
            dispatched: 0,
            pending: BTreeMap::new(),
            next_batch: 0,
            blocked: None,
            activity: Activity::Sending,
            next_at: 0,
            winding_down: false,
            plan,
        }
    }

    /// Restarts the program after a close or a crash.
    fn restart(&mut self, context: &mut ProgramContext<'_>) {
        for (_, lost) in std::mem::take(&mut self.pending) {
            context.oracle.complete(lost.operation, Outcome::info());
        }
        context.oracle.history().crash(self.plan.process);
        let seed = context.random.draw();
        self.connections.restart(seed);
        self.core = Producer::new(self.plan.config(), seed);
        self.queues.clear();
        self.in_flight = InFlightCalls::default();
        self.dispatched = 0;
        self.blocked = None;
        self.activity = Activity::Sending;
    }

    /// Advances the simulated application that calls the producer. Returns whether it made progress.
    fn run_application(&mut self, context: &mut ProgramContext<'_>) -> bool {
        match self.activity {
            Activity::Sending => self.send_some(context),
            Activity::Flushing { end, since } => {
                if !self.core.is_settled(end) {
                    self.check_ends_in_time("a flush ends", since, context);
                    return false;
                }
                self.activity = Activity::Sending;
                true
            }
            Activity::Closing { since, until } => {
                if !self.core.is_over() {
                    self.check_ends_in_time("a close ends", since, context);
                    if until > context.now {
                        self.connections.wake_at_ms(until.div_ceil(MS));
                        return false;
                    }
                    self.core.abandon();
                    // Wait for the abandoned records' outcomes before restarting.
                    self.activity = Activity::Closing { since, until: Micros::MAX };
                    return true;
                }
                if !self.pending.is_empty() {
                    return false;
                }
                self.restart(context);
                true
            }
        }
    }

    /// Checks that a flush or close ends within the delivery timeout. Both only wait for records, and each record must
    /// succeed or fail within that timeout.
    fn check_ends_in_time(
        &mut self,
        rule: &'static str,
        since: Micros,
        context: &mut ProgramContext<'_>,
    ) {
        if context.now > since + self.plan.delivery_ms * MS + SLACK {
            context.oracle.violated(rule, format!("{}: it began at {since} us", self.name()));
        }
    }

    fn send_some(&mut self, context: &mut ProgramContext<'_>) -> bool {
        if let Some(blocked) = self.blocked.take() {
            return self.push(blocked, context);
        }
        if self.winding_down || context.now < self.next_at {
            return false;
        }
        self.next_at = context.now + context.random.around(self.plan.every).max(MS);
        match context.random.below(1_000) {
            0..6 => {
                self.core.close();
                let within = context.random.between(0, 2 * self.plan.delivery_ms) * MS;
                self.activity =
                    Activity::Closing { since: context.now, until: context.now + within };
                return true;
            }
            6..10 => {
                self.restart(context);
                return true;
            }
            10..40 => {
                self.activity = Activity::Flushing { end: self.core.flush(), since: context.now };
                return true;
            }
            _ => {}
        }
        let Some(partition) = choose_partition(context) else { return false };
        for _ in 0..context.random.between(1, self.plan.records_max + 1) {
            let value = context.oracle.draw_values(1);
            self.push(
                BlockedRecord { value, partition: partition.clone(), since: context.now },
                context,
            );
            if self.blocked.is_some() {
                break;
            }
        }
        true
    }

    /// Passes a record to the producer. If its buffer is full, saves the record for a later attempt and returns false.
    fn push(&mut self, blocked: BlockedRecord, context: &mut ProgramContext<'_>) -> bool {
        let BlockedRecord { value, partition, since } = &blocked;
        let key = (value % RECORD_KEYS).to_be_bytes();
        let content = content(*value);
        let record = Record::to(&partition.topic)
            .partition(partition.index)
            .key(&key[..])
            .value(&content[..]);
        let timestamp_ms = context.oracle.timestamp_ms(partition.key, *value);
        let token = self.next_batch;
        let opening = || Opening { token, now_ms: context.now / MS };
        match self.core.push(&record, timestamp_ms, opening) {
            Ok(accepted) => {
                self.next_batch += u64::from(accepted.token == token);
                let weak = self.plan.acks != Acks::All || partition.kind == TopicKind::Victim;
                let micro = Micro::Send { key: partition.key, value: Value(*value), weak };
                let mut operation = Operation { micros: vec![micro], ..Operation::default() };
                operation.flags.idempotent = self.plan.idempotent;
                let operation = context.oracle.invoke(self.plan.process, operation);
                let pending = PendingRecord {
                    operation,
                    partition: partition.clone(),
                    accepted_at: context.now,
                };
                self.pending.insert((accepted.token, accepted.index), pending);
                true
            }
            Err(Refused::Full | Refused::NotKnown { .. }) => {
                // Check that the send is not blocked for too long. Buffer memory must become free no later than the
                // oldest buffered records' delivery timeout.
                let time = (self.plan.delivery_ms + self.plan.request_ms) * MS + OPERATION_TIME_MAX;
                if context.now > since + time && context.oracle.is_calm_for(OPERATION_TIME_MAX) {
                    let what = format!("{}: since {since} us, {}", self.name(), partition.topic);
                    context.oracle.violated("a record that waits for room is taken", what);
                }
                self.blocked = Some(blocked);
                false
            }
            // The partition was just created, so the producer's metadata does not have it yet.
            Err(Refused::Error(ProduceError::UnknownPartition { .. })) => true,
            Err(Refused::Error(error)) => {
                context
                    .oracle
                    .violated("a sound record is taken", format!("{}: {error}", self.name()));
                true
            }
        }
    }

    /// Carries out an action of the core.
    fn run_action(&mut self, action: Action<u64>, context: &mut ProgramContext<'_>) {
        match action {
            Action::Send(dispatch) => {
                let broker = dispatch.broker();
                self.dispatched += 1;
                self.queues.entry(broker).or_default().waiting.push_back(dispatch);
                self.send_next(broker);
            }
            Action::Refresh(topics) => {
                let connections = self.connections.clone();
                self.in_flight.push(async move {
                    let topics = MetadataRequestFor::TopicsToWrite(topics);
                    Completion::Metadata(refresh(&connections, &topics).await)
                });
            }
            Action::Identify => {
                let connections = self.connections.clone();
                self.in_flight.push(async move {
                    Completion::ProducerId(request_producer_id(&connections).await)
                });
            }
            Action::Hint(hint) => {
                self.connections.update_cluster(|cluster| cluster.after_hint(&hint));
                self.core.update_metadata(context.now / MS, &self.connections.cluster());
            }
            Action::Settle { token, records, outcome } => {
                for index in records.clone() {
                    match self.pending.remove(&(token, index)) {
                        Some(pending) => {
                            self.record_outcome(pending, index - records.start, &outcome, context)
                        }
                        None => {
                            let what = format!("{}: batch {token}, record {index}", self.name());
                            context.oracle.violated("a record has one outcome", what);
                        }
                    }
                }
            }
        }
    }

    /// Starts sending a broker's next request, once the previous one has been sent.
    fn send_next(&mut self, broker: BrokerId) {
        let Some(queue) = self.queues.get_mut(&broker).filter(|queue| !queue.is_sending) else {
            return;
        };
        let Some(mut dispatch) = queue.waiting.pop_front() else { return };
        queue.is_sending = true;
        let connections = self.connections.clone();
        self.in_flight.push(async move {
            let sent = send(&connections, &mut dispatch, || false).await;
            Completion::Sent(dispatch, sent)
        });
    }

    fn handle_completion(&mut self, ended: Completion, context: &mut ProgramContext<'_>) {
        let now_ms = context.now / MS;
        match ended {
            Completion::Metadata(outcome) => {
                let cluster = self.connections.cluster();
                self.core.refreshed(now_ms, outcome.as_ref().map(|()| &*cluster));
            }
            Completion::ProducerId(outcome) => {
                if let Ok(identity) = &outcome {
                    context.oracle.observe(&Observation::ProducerId { id: identity.id.0 });
                }
                self.core.handle_producer_id(now_ms, outcome);
            }
            Completion::Sent(dispatch, sent) => {
                let broker = dispatch.broker();
                if let Some(queue) = self.queues.get_mut(&broker) {
                    queue.is_sending = false;
                }
                self.send_next(broker);
                match sent {
                    Ok(sent) => self.in_flight.push(async move {
                        let response = sent.answer().await;
                        Completion::Response(dispatch, response)
                    }),
                    Err(error) => {
                        self.handle_response(dispatch, ProduceOutcome::NotSent(error), context)
                    }
                }
            }
            Completion::Response(dispatch, response) => {
                self.handle_response(dispatch, response, context)
            }
        }
    }

    fn handle_response(
        &mut self,
        dispatch: Dispatch,
        response: ProduceOutcome,
        context: &mut ProgramContext<'_>,
    ) {
        self.dispatched -= 1;
        self.core.handle_response(context.now / MS, dispatch, response);
    }

    /// Checks a record's outcome, and adds it to the history.
    fn record_outcome(
        &mut self,
        pending: PendingRecord,
        nth: u32,
        outcome: &Result<Written, ProduceError>,
        context: &mut ProgramContext<'_>,
    ) {
        let PendingRecord { operation, partition, accepted_at: taken_at } = pending;
        let took = context.now.saturating_sub(taken_at);
        if took > self.plan.delivery_ms * MS + SLACK {
            let what = format!("{}: {} after {took} us", self.name(), partition.key);
            context.oracle.violated("a record has its outcome in its time", what);
        }
        let is_rotten = context.oracle.is_rotten(partition.key);
        let written = match outcome {
            Ok(written) => written,
            Err(error) => {
                let is_fine =
                    matches!(error, ProduceError::NotAcknowledged { .. } | ProduceError::Closed);
                if !is_fine && partition.kind != TopicKind::Victim {
                    let what = format!("{}: {error}", self.name());
                    context.oracle.violated("a sound record is not refused", what);
                }
                if *error != ProduceError::Closed
                    && partition.kind != TopicKind::Victim
                    // Require a fault-free period before the send too, because an operation that began during a fault,
                    // especially a connection attempt, may time out later.
                    && context.oracle.is_calm_for(took + OPERATION_TIME_MAX)
                {
                    let what = format!("{}: {error}", self.name());
                    context.oracle.violated("a record arrives while nothing is wrong", what);
                }
                return context.oracle.complete(operation, Outcome::info());
            }
        };
        if took > self.plan.linger_ms * MS + OPERATION_TIME_MAX && context.oracle.is_calm_for(took)
        {
            let what = format!("{}: {} after {took} us", self.name(), partition.key);
            context.oracle.violated("a record arrives soon while nothing is wrong", what);
        }
        let offset = written.base_offset.map(|base| Offset(base.0 + i64::from(nth)));
        let offset = offset.filter(|_| !is_rotten);
        if let Some(Offset(offset)) = offset.filter(|_| self.plan.acks == Acks::All) {
            context.oracle.record_acknowledged(partition.key, offset + 1);
        }
        context.oracle.complete(operation, Outcome::ok(vec![Seen::Sent(offset)]));
    }

    /// Checks the producer guarantees that hold even during faults: no busy polling, an outcome for each record within
    /// the delivery timeout, and no leaked buffer memory.
    fn check(&mut self, next_ms: u64, context: &mut ProgramContext<'_>) {
        let now_ms = context.now / MS;
        if next_ms <= now_ms {
            let what = format!("{}: at {next_ms} ms", self.name());
            context.oracle.violated("a core that has nothing to do lets time pass", what);
        }
        if let Some((_, oldest)) = self.pending.first_key_value()
            && context.now > oldest.accepted_at + self.plan.delivery_ms * MS + SLACK
        {
            let what = format!("{}: taken at {} us", self.name(), oldest.accepted_at);
            context.oracle.violated("a record has its outcome in its time", what);
        }
        if self.pending.is_empty() && self.dispatched == 0 && self.core.used_bytes() > 0 {
            let what = format!("{}: {} bytes", self.name(), self.core.used_bytes());
            context.oracle.violated("buffers return to empty", what);
        }
    }
}

/// Chooses a partition to write to. Skips topics that the run deletes and recreates, because a topic's name does not
/// tell the old topic from the new one.
fn choose_partition(context: &mut ProgramContext<'_>) -> Option<Partition> {
    let stays = |partition: &&Partition| partition.kind != TopicKind::Passing;
    let known: Vec<&Partition> = context.oracle.partitions().filter(stays).collect();
    context.random.pick(&known).map(|partition| (*partition).clone())
}

impl Program for ProducerProgram {
    fn name(&self) -> String {
        let kind = if self.plan.idempotent { "idempotent" } else { "plain" };
        format!("{kind} producer program {} with {:?}", self.plan.process.0, self.plan.acks)
    }

    fn missing(&self) -> Option<String> {
        if !self.winding_down {
            return Some("it goes on".to_owned());
        }
        let waits = !self.pending.is_empty()
            || self.blocked.is_some()
            || self.dispatched > 0
            || self.activity != Activity::Sending;
        waits.then(|| format!("{} records, {:?}", self.pending.len(), self.activity))
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn wires(&self) -> &ConnectionPool {
        &self.connections
    }

    fn go_on(&mut self, scene: &mut ProgramContext<'_>) {
        let mut context = Context::from_waker(Waker::noop());
        let mut actions = Vec::new();
        loop {
            let mut has_moved = self.run_application(scene);
            let next_ms = self.core.poll(scene.now / MS, &mut actions);
            has_moved |= !actions.is_empty();
            for action in actions.drain(..) {
                self.run_action(action, scene);
            }
            while let Poll::Ready(ended) = self.in_flight.poll_next(&mut context) {
                has_moved = true;
                self.handle_completion(ended, scene);
            }
            if !has_moved {
                self.check(next_ms, scene);
                self.connections.wake_at_ms(next_ms);
                if self.activity == Activity::Sending
                    && self.blocked.is_none()
                    && !self.winding_down
                {
                    self.connections.wake_at_ms(self.next_at.div_ceil(MS));
                }
                return;
            }
        }
    }
}
