//! A program that sends with `headwater-producer`. It lets batches linger, flushes, closes with or without enough time,
//! and crashes. It checks the producer's guarantees for every record.

use super::super::RECORD_KEYS;
use super::super::records::content;
use super::wires::Wires;
use super::{Program, Scene};
use crate::agenda::{MS, Micros, SECOND};
use crate::invariants::Sight;
use crate::network::MachineId;
use crate::oracle::{Partition, TopicKind};
use headwater_client::calls::{Brokers, UnderWay, refresh};
use headwater_client::core::{Address, CallError, ClientConfig, MetadataRequestFor};
use headwater_history::{Micro, Operation, OperationId, Outcome, Process, Seen, Value};
use headwater_producer::calls::{Sent, identify, send};
use headwater_producer::core::{
    Action, Answer, Dispatch, Identity, Opening, Producer, Refused, Written,
};
use headwater_producer::{Acks, Compression, ProduceError, ProducerConfig, Record};
use headwater_types::{BrokerId, Offset};
use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::wires::Wire;

/// The record timestamp at the start of a simulation.
const BEGIN_WALL_MS: i64 = 1_700_000_000_000;
/// How long after its deadline an outcome may be reported, because cores count whole milliseconds.
const SLACK: Micros = 5 * MS;
/// How long an operation may take beyond its configured waits in the absence of faults. A client may have several
/// connections to a machine that vanished silently, and it detects each dead one only when it uses it.
const PATIENCE: Micros = 12 * SECOND;

/// The settings of a producer program.
#[derive(Clone, Debug)]
pub struct ProgramPlan {
    /// The program's process id in the history.
    pub process: Process,
    /// How many machines there are.
    pub machines: usize,
    /// As `enable.idempotence`.
    pub idempotent: bool,
    /// As `acks`.
    pub acks: Acks,
    /// As `linger.ms`.
    pub linger_ms: u64,
    /// As `batch.size`.
    pub batch_bytes: usize,
    /// As `buffer.memory`.
    pub buffer_bytes: usize,
    /// As `max.in.flight.requests.per.connection`.
    pub in_flight_max: usize,
    /// As `delivery.timeout.ms`.
    pub delivery_ms: u64,
    /// As `request.timeout.ms`.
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
enum Ended {
    Refreshed(Result<(), CallError>),
    Identified(Result<Identity, ProduceError>),
    Sent(Dispatch, Result<Sent<Wire>, CallError>),
    Answered(Dispatch, Answer),
}

/// The send queue for one broker. Requests are handed to the connection one at a time.
#[derive(Default)]
struct Lane {
    waiting: VecDeque<Dispatch>,
    is_sending: bool,
}

/// A record whose outcome has not been reported yet.
struct Untold {
    operation: OperationId,
    place: Partition,
    taken_at: Micros,
}

/// What the program does with its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doing {
    /// Sends now and then.
    Sends,
    /// Waits for `flush`.
    Flushes { end: u64, since: Micros },
    /// Waits for `close`, at most until `until`.
    Closes { since: Micros, until: Micros },
}

/// A record that waits for buffer space or for its topic's metadata.
struct Draft {
    value: u64,
    place: Partition,
    since: Micros,
}

/// The program.
pub struct ProducerProgram {
    plan: ProgramPlan,
    wires: Wires,
    core: Producer<u64>,
    lanes: BTreeMap<BrokerId, Lane>,
    under_way: UnderWay<Ended>,
    /// The number of dispatches that have not been returned to the core.
    dispatched: usize,
    /// Keyed by batch token and index in the batch.
    untold: BTreeMap<(u64, u32), Untold>,
    next_batch: u64,
    draft: Option<Draft>,
    doing: Doing,
    next_at: Micros,
    winding_down: bool,
}

impl ProducerProgram {
    /// A program that has not begun.
    pub fn new(plan: ProgramPlan, seed: u64) -> Self {
        Self {
            wires: Wires::new(client_config(plan.request_ms, plan.machines), seed, 0),
            core: Producer::new(plan.config(), seed),
            lanes: BTreeMap::new(),
            under_way: UnderWay::default(),
            dispatched: 0,
            untold: BTreeMap::new(),
            next_batch: 0,
            draft: None,
            doing: Doing::Sends,
            next_at: 0,
            winding_down: false,
            plan,
        }
    }

    /// Restarts the program after a close or a crash.
    fn start_again(&mut self, scene: &mut Scene<'_>) {
        for (_, lost) in std::mem::take(&mut self.untold) {
            scene.oracle.complete(lost.operation, Outcome::info());
        }
        scene.oracle.history().crash(self.plan.process);
        let seed = scene.random.draw();
        self.wires.start_again(seed);
        self.core = Producer::new(self.plan.config(), seed);
        self.lanes.clear();
        self.under_way = UnderWay::default();
        self.dispatched = 0;
        self.draft = None;
        self.doing = Doing::Sends;
    }

    /// Runs the application's side. Returns whether it made progress.
    fn apply(&mut self, scene: &mut Scene<'_>) -> bool {
        match self.doing {
            Doing::Sends => self.send_some(scene),
            Doing::Flushes { end, since } => {
                if !self.core.is_settled(end) {
                    self.must_end("a flush ends", since, scene);
                    return false;
                }
                self.doing = Doing::Sends;
                true
            }
            Doing::Closes { since, until } => {
                if !self.core.is_over() {
                    self.must_end("a close ends", since, scene);
                    if until > scene.now {
                        self.wires.wake_at_ms(until.div_ceil(MS));
                        return false;
                    }
                    self.core.abandon();
                    // Wait for the abandoned records' outcomes before restarting.
                    self.doing = Doing::Closes { since, until: Micros::MAX };
                    return true;
                }
                if !self.untold.is_empty() {
                    return false;
                }
                self.start_again(scene);
                true
            }
        }
    }

    /// Checks that a flush or close ends within the delivery timeout, because each record that it waits for does.
    fn must_end(&mut self, rule: &'static str, since: Micros, scene: &mut Scene<'_>) {
        if scene.now > since + self.plan.delivery_ms * MS + SLACK {
            scene.oracle.violated(rule, format!("{}: it began at {since} us", self.name()));
        }
    }

    fn send_some(&mut self, scene: &mut Scene<'_>) -> bool {
        if let Some(draft) = self.draft.take() {
            return self.push(draft, scene);
        }
        if self.winding_down || scene.now < self.next_at {
            return false;
        }
        self.next_at = scene.now + scene.random.around(self.plan.every).max(MS);
        match scene.random.below(1_000) {
            0..6 => {
                self.core.close();
                let within = scene.random.between(0, 2 * self.plan.delivery_ms) * MS;
                self.doing = Doing::Closes { since: scene.now, until: scene.now + within };
                return true;
            }
            6..10 => {
                self.start_again(scene);
                return true;
            }
            10..40 => {
                self.doing = Doing::Flushes { end: self.core.flush(), since: scene.now };
                return true;
            }
            _ => {}
        }
        let Some(place) = choose(scene) else { return false };
        for _ in 0..scene.random.between(1, self.plan.records_max + 1) {
            let value = scene.oracle.draw_values(1);
            self.push(Draft { value, place: place.clone(), since: scene.now }, scene);
            if self.draft.is_some() {
                break;
            }
        }
        true
    }

    /// Passes a record to the producer, or keeps it until there is buffer space. Returns false if it was kept.
    fn push(&mut self, draft: Draft, scene: &mut Scene<'_>) -> bool {
        let Draft { value, place, since } = &draft;
        let key = (value % RECORD_KEYS).to_be_bytes();
        let content = content(*value);
        let record =
            Record::to(&place.topic).partition(place.index).key(&key[..]).value(&content[..]);
        let now_ms = BEGIN_WALL_MS + i64::try_from(scene.now / MS).unwrap_or(0);
        let token = self.next_batch;
        let opening = || Opening { token, now_ms: scene.now / MS };
        match self.core.push(&record, now_ms, opening) {
            Ok(accepted) => {
                self.next_batch += u64::from(accepted.token == token);
                let weak = self.plan.acks != Acks::All || place.kind == TopicKind::Victim;
                let micro = Micro::Send { key: place.key, value: Value(*value), weak };
                let mut operation = Operation { micros: vec![micro], ..Operation::default() };
                operation.flags.idempotent = self.plan.idempotent;
                let operation = scene.oracle.invoke(self.plan.process, operation);
                let untold = Untold { operation, place: place.clone(), taken_at: scene.now };
                self.untold.insert((accepted.token, accepted.index), untold);
                true
            }
            Err(Refused::Full | Refused::NotKnown { .. }) => {
                // Buffer memory is freed at the latest when the oldest records time out.
                let time = (self.plan.delivery_ms + self.plan.request_ms) * MS + PATIENCE;
                if scene.now > since + time && scene.oracle.is_calm_for(PATIENCE) {
                    let what = format!("{}: since {since} us, {}", self.name(), place.topic);
                    scene.oracle.violated("a record that waits for room is taken", what);
                }
                self.draft = Some(draft);
                false
            }
            // The partition was added a moment ago.
            Err(Refused::Error(ProduceError::UnknownPartition { .. })) => true,
            Err(Refused::Error(error)) => {
                scene
                    .oracle
                    .violated("a sound record is taken", format!("{}: {error}", self.name()));
                true
            }
        }
    }

    /// Carries out an action of the core.
    fn act(&mut self, action: Action<u64>, scene: &mut Scene<'_>) {
        match action {
            Action::Send(dispatch) => {
                let broker = dispatch.broker();
                self.dispatched += 1;
                self.lanes.entry(broker).or_default().waiting.push_back(dispatch);
                self.hand_over(broker);
            }
            Action::Refresh(topics) => {
                let wires = self.wires.clone();
                self.under_way.push(async move {
                    let topics = MetadataRequestFor::TopicsToWrite(topics);
                    Ended::Refreshed(refresh(&wires, &topics).await)
                });
            }
            Action::Identify => {
                let wires = self.wires.clone();
                self.under_way.push(async move { Ended::Identified(identify(&wires).await) });
            }
            Action::Hint(hint) => {
                self.wires.update_cluster(|cluster| cluster.after_hint(&hint));
                self.core.learned(scene.now / MS, &self.wires.cluster());
            }
            Action::Settle { token, records, outcome } => {
                for index in records.clone() {
                    match self.untold.remove(&(token, index)) {
                        Some(untold) => self.tell(untold, index - records.start, &outcome, scene),
                        None => {
                            let what = format!("{}: batch {token}, record {index}", self.name());
                            scene.oracle.violated("a record has one outcome", what);
                        }
                    }
                }
            }
        }
    }

    /// Starts sending a broker's next request, once the previous one has been sent.
    fn hand_over(&mut self, broker: BrokerId) {
        let Some(lane) = self.lanes.get_mut(&broker).filter(|lane| !lane.is_sending) else {
            return;
        };
        let Some(mut dispatch) = lane.waiting.pop_front() else { return };
        lane.is_sending = true;
        let wires = self.wires.clone();
        self.under_way.push(async move {
            let sent = send(&wires, &mut dispatch).await;
            Ended::Sent(dispatch, sent)
        });
    }

    fn ended(&mut self, ended: Ended, scene: &mut Scene<'_>) {
        let now_ms = scene.now / MS;
        match ended {
            Ended::Refreshed(outcome) => {
                let cluster = self.wires.cluster();
                self.core.refreshed(now_ms, outcome.as_ref().map(|()| &*cluster));
            }
            Ended::Identified(outcome) => {
                if let Ok(identity) = &outcome {
                    scene.oracle.see(&Sight::ProducerId { id: identity.id.0 });
                }
                self.core.identified(now_ms, outcome);
            }
            Ended::Sent(dispatch, sent) => {
                let broker = dispatch.broker();
                if let Some(lane) = self.lanes.get_mut(&broker) {
                    lane.is_sending = false;
                }
                self.hand_over(broker);
                match sent {
                    Ok(sent) => self.under_way.push(async move {
                        let answer = sent.answer().await;
                        Ended::Answered(dispatch, answer)
                    }),
                    Err(error) => self.answered(dispatch, Answer::NotSent(error), scene),
                }
            }
            Ended::Answered(dispatch, answer) => self.answered(dispatch, answer, scene),
        }
    }

    fn answered(&mut self, dispatch: Dispatch, answer: Answer, scene: &mut Scene<'_>) {
        self.dispatched -= 1;
        self.core.answered(scene.now / MS, dispatch, answer);
    }

    /// Checks a record's outcome, and adds it to the history.
    fn tell(
        &mut self,
        untold: Untold,
        nth: u32,
        outcome: &Result<Written, ProduceError>,
        scene: &mut Scene<'_>,
    ) {
        let Untold { operation, place, taken_at } = untold;
        let took = scene.now.saturating_sub(taken_at);
        if took > self.plan.delivery_ms * MS + SLACK {
            let what = format!("{}: {} after {took} us", self.name(), place.key);
            scene.oracle.violated("a record has its outcome in its time", what);
        }
        let is_rotten = scene.oracle.is_rotten(place.key);
        let written = match outcome {
            Ok(written) => written,
            Err(error) => {
                let is_fine =
                    matches!(error, ProduceError::NotAcknowledged { .. } | ProduceError::Closed);
                if !is_fine && place.kind != TopicKind::Victim {
                    let what = format!("{}: {error}", self.name());
                    scene.oracle.violated("a sound record is not refused", what);
                }
                if *error != ProduceError::Closed
                    && place.kind != TopicKind::Victim
                    // An operation that began during a fault, especially a connection attempt, may fail later by its
                    // own timeout.
                    && scene.oracle.is_calm_for(took + PATIENCE)
                {
                    let what = format!("{}: {error}", self.name());
                    scene.oracle.violated("a record arrives while nothing is wrong", what);
                }
                return scene.oracle.complete(operation, Outcome::info());
            }
        };
        if took > self.plan.linger_ms * MS + PATIENCE && scene.oracle.is_calm_for(took) {
            let what = format!("{}: {} after {took} us", self.name(), place.key);
            scene.oracle.violated("a record arrives soon while nothing is wrong", what);
        }
        let offset = written.base_offset.map(|base| Offset(base.0 + i64::from(nth)));
        let offset = offset.filter(|_| !is_rotten);
        if let Some(Offset(offset)) = offset.filter(|_| self.plan.acks == Acks::All) {
            scene.oracle.told(place.key, offset + 1);
        }
        scene.oracle.complete(operation, Outcome::ok(vec![Seen::Sent(offset)]));
    }

    /// Checks the guarantees that hold even during faults.
    fn check(&mut self, next_ms: u64, scene: &mut Scene<'_>) {
        let now_ms = scene.now / MS;
        if next_ms <= now_ms {
            let what = format!("{}: at {next_ms} ms", self.name());
            scene.oracle.violated("a core that has nothing to do lets time pass", what);
        }
        if let Some((_, oldest)) = self.untold.first_key_value()
            && scene.now > oldest.taken_at + self.plan.delivery_ms * MS + SLACK
        {
            let what = format!("{}: taken at {} us", self.name(), oldest.taken_at);
            scene.oracle.violated("a record has its outcome in its time", what);
        }
        if self.untold.is_empty() && self.dispatched == 0 && self.core.used_bytes() > 0 {
            let what = format!("{}: {} bytes", self.name(), self.core.used_bytes());
            scene.oracle.violated("buffers return to empty", what);
        }
    }
}

/// Chooses a partition to write to. It skips topics that are deleted and recreated, because a name does not distinguish
/// their incarnations.
fn choose(scene: &mut Scene<'_>) -> Option<Partition> {
    let stays = |place: &&Partition| place.kind != TopicKind::Passing;
    let known: Vec<&Partition> = scene.oracle.partitions().filter(stays).collect();
    scene.random.pick(&known).map(|place| (*place).clone())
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
        let waits = !self.untold.is_empty()
            || self.draft.is_some()
            || self.dispatched > 0
            || self.doing != Doing::Sends;
        waits.then(|| format!("{} records, {:?}", self.untold.len(), self.doing))
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn wires(&self) -> &Wires {
        &self.wires
    }

    fn go_on(&mut self, scene: &mut Scene<'_>) {
        let mut context = Context::from_waker(Waker::noop());
        let mut actions = Vec::new();
        loop {
            let mut has_moved = self.apply(scene);
            let next_ms = self.core.poll(scene.now / MS, &mut actions);
            has_moved |= !actions.is_empty();
            for action in actions.drain(..) {
                self.act(action, scene);
            }
            while let Poll::Ready(ended) = self.under_way.poll_next(&mut context) {
                has_moved = true;
                self.ended(ended, scene);
            }
            if !has_moved {
                self.check(next_ms, scene);
                self.wires.wake_at_ms(next_ms);
                if self.doing == Doing::Sends && self.draft.is_none() && !self.winding_down {
                    self.wires.wake_at_ms(self.next_at.div_ceil(MS));
                }
                return;
            }
        }
    }
}
