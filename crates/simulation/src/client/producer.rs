//! Producers: idempotent ones that retry until they get a response, and plain ones that never retry.

use super::desk::{Desk, Role, Workload};
use super::records::batch;
use crate::agenda::{MS, Micros};
use crate::invariants::Sight;
use crate::network::MachineId;
use crate::oracle::{Partition, TopicKind};
use bytes::Bytes;
use headwater_client::core::Answer;
use headwater_history::{Key, Micro, Operation, OperationId, Outcome, Process, Seen, Value};
use headwater_protocol::messages::init_producer_id::{
    InitProducerIdRequest, InitProducerIdResponse,
};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use headwater_protocol::records::ProducerStamp;
use headwater_protocol::wire::Records;
use headwater_types::{ErrorCode, Offset, ProducerEpoch, ProducerId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of in-flight batches per partition, as in Kafka's producer.
const IN_FLIGHT_MAX: usize = 5;
/// How long the broker may wait for other replicas, or its disk, in ms.
const ACK_TIMEOUT_MS: i32 = 5_000;
/// The retry backoff of an idempotent producer, in ms.
const RETRY_MS: u64 = 100;
/// The share of a plain producer's requests, per mille, that go to an arbitrary broker, such as a follower or a deposed
/// leader.
const STRAY_PER_MILLE: u64 = 30;
/// The record timestamp at the start of a simulation.
const BEGIN_WALL_MS: i64 = 1_700_000_000_000;

/// The settings of a producer.
#[derive(Clone, Copy, Debug)]
pub struct ProducerPlan {
    /// The producer's process id in the history.
    pub process: Process,
    /// -1, 0 or 1; idempotent ones have -1.
    pub acks: i16,
    /// Whether it is idempotent.
    pub idempotent: bool,
    /// Mean time between two batches.
    pub every: Micros,
    /// The maximum number of records in a batch.
    pub records_max: u64,
    /// The number of partitions that the producer writes to at a time.
    pub targets: usize,
}

/// A producer.
#[derive(Debug)]
pub struct Producer {
    plan: ProducerPlan,
    id: Option<(ProducerId, ProducerEpoch)>,
    asking_id: bool,
    /// The target partitions, keyed by a running number.
    targets: BTreeMap<u64, Target>,
    next_target: u64,
    /// The target and operation of each in-flight request.
    requests: BTreeMap<u64, (u64, OperationId)>,
    next_token: u64,
    /// Partitions abandoned under the current producer id. If sequences restarted there, the broker would take new
    /// batches for duplicates.
    left: BTreeSet<Key>,
    winding_down: bool,
    next_batch_at: Micros,
}

/// One partition that is written to.
#[derive(Debug)]
struct Target {
    place: Partition,
    next_sequence: i32,
    /// How many batches were made for it.
    batches: usize,
    /// The unacknowledged batches, in sequence order.
    queue: VecDeque<Batch>,
    in_flight: usize,
    /// The leader to which the last batch was sent.
    leader: Option<MachineId>,
    /// Set after a failure. Nothing is sent until all in-flight requests have completed.
    holding: bool,
    resume_at: Micros,
    gone: bool,
}

#[derive(Debug)]
struct Batch {
    /// The batch's index among the batches of its target.
    number: usize,
    operation: OperationId,
    first: u64,
    count: u64,
    bytes: Bytes,
    sent: bool,
    sent_at: Micros,
}

impl Producer {
    /// A producer that has done nothing yet.
    pub fn new(plan: ProducerPlan) -> Self {
        Self {
            plan,
            id: None,
            asking_id: false,
            targets: BTreeMap::new(),
            next_target: 0,
            requests: BTreeMap::new(),
            next_token: 1,
            left: BTreeSet::new(),
            winding_down: false,
            next_batch_at: 0,
        }
    }

    /// Whether the producer uses `acks=all`.
    fn is_strong(&self) -> bool {
        self.plan.acks == -1
    }

    fn ask_id(&mut self, desk: &mut Desk<'_>) {
        if self.id.is_some() || self.asking_id || !self.plan.idempotent {
            return;
        }
        desk.turn_home();
        let Some(version) = desk.version::<InitProducerIdRequest>() else { return };
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };
        self.asking_id = desk.send(&request, version, 0);
    }

    /// Makes a new batch for one of its targets.
    fn create(&mut self, desk: &mut Desk<'_>) {
        self.targets.retain(|_, target| !(target.gone && target.in_flight == 0));
        let quiet = self.targets.values().all(|target| target.queue.is_empty());
        if quiet && desk.random.per_mille(20) {
            // Switch to other partitions. Sequences restart there, so request a new producer id.
            self.targets.clear();
            self.left.clear();
            self.id = None;
            self.ask_id(desk);
            return;
        }
        if self.targets.len() < self.plan.targets {
            self.choose(desk);
        }
        let known: Vec<u64> = self.targets.keys().copied().collect();
        let Some(index) = desk.random.pick(&known).copied() else { return };
        let Some(target) = self.targets.get_mut(&index) else { return };
        // Records written after undetected damage become unreadable once the damage is detected.
        let weak = self.plan.acks != -1 || target.place.kind == TopicKind::Victim;
        // A broker deduplicates only the last five batches. One may time out while later ones succeed.
        let since_oldest = target.queue.front().map_or(0, |oldest| target.batches - oldest.number);
        if since_oldest >= IN_FLIGHT_MAX || target.gone {
            return;
        }
        let count = desk.random.between(1, self.plan.records_max + 1);
        let first = desk.oracle.draw_values(count);
        let stamp = self.id.map(|(id, epoch)| ProducerStamp {
            id,
            epoch,
            base_sequence: target.next_sequence,
        });
        let now_ms = BEGIN_WALL_MS + i64::try_from(desk.now() / MS).unwrap_or(0);
        let Some(bytes) = batch(first, count, now_ms, stamp) else { return };
        let key = target.place.key;
        let micros =
            (first..first + count).map(|value| Micro::Send { key, value: Value(value), weak });
        let mut operation = Operation { micros: micros.collect(), ..Operation::default() };
        operation.flags.idempotent = self.plan.idempotent;
        let operation = desk.oracle.invoke(self.plan.process, operation);
        target.next_sequence += i32::try_from(count).unwrap_or(0);
        let number = target.batches;
        target.batches += 1;
        target.queue.push_back(Batch {
            number,
            operation,
            first,
            count,
            bytes,
            sent: false,
            sent_at: 0,
        });
        self.send(index, desk);
    }

    fn choose(&mut self, desk: &mut Desk<'_>) {
        let known: Vec<&Partition> = desk
            .oracle
            .partitions()
            .filter(|place| !self.targets.values().any(|target| target.place.key == place.key))
            .filter(|place| !self.plan.idempotent || !self.left.contains(&place.key))
            .collect();
        let Some(place) = desk.random.pick(&known) else { return };
        let target = Target {
            place: (*place).clone(),
            next_sequence: 0,
            batches: 0,
            queue: VecDeque::new(),
            in_flight: 0,
            leader: None,
            holding: false,
            resume_at: 0,
            gone: false,
        };
        self.targets.insert(self.next_target, target);
        self.next_target += 1;
    }

    /// Sends a target's unsent batches, in order.
    fn send(&mut self, index: u64, desk: &mut Desk<'_>) {
        if self.plan.idempotent && self.id.is_none() {
            return;
        }
        let Some(target) = self.targets.get_mut(&index) else { return };
        desk.turn_to_leader(&target.place);
        if !self.plan.idempotent
            && desk.oracle.is_cluster()
            && desk.random.per_mille(STRAY_PER_MILLE)
        {
            desk.turn_home();
        }
        let Some(best) = desk.version::<ProduceRequest>() else { return };
        if target.holding && (target.in_flight > 0 || target.resume_at > desk.now()) {
            return;
        }
        let leader = desk.oracle.leader(target.place.id, target.place.index);
        let may_be_lost =
            desk.oracle.is_gone(target.place.id) || desk.oracle.is_flipped(target.place.key);
        if self.plan.idempotent && leader.is_none() && !may_be_lost {
            // A deposed leader lacks batches that its successor has acknowledged, so it refuses the next one.
            return;
        }
        if target.in_flight > 0 && target.leader != leader {
            // Responses from two leaders could arrive out of batch order.
            return;
        }
        target.leader = leader;
        target.holding = false;
        // Only the topic id distinguishes a recreated topic from its predecessor.
        let version = match target.place.kind {
            TopicKind::Passing => best,
            _ => i16::try_from(desk.random.between(9, best as u64 + 1)).unwrap_or(best),
        };
        // Send the first batch alone. A broker accepts any sequence from an unknown producer. If it rejected the first
        // batch for lack of replicas and accepted the second, it would reject the first forever.
        let is_unknown = self.plan.idempotent
            && desk.oracle.is_cluster()
            && target.queue.front().is_some_and(|oldest| oldest.number == 0);
        for place in 0..if is_unknown { 1 } else { target.queue.len() } {
            let Some(batch) = target.queue.get_mut(place).filter(|batch| !batch.sent) else {
                continue;
            };
            if target.in_flight >= IN_FLIGHT_MAX {
                break;
            }
            let request = produce(&target.place, batch.bytes.clone(), self.plan.acks, version);
            if self.plan.acks == 0 {
                if !desk.send_unanswered(&request, version) {
                    return;
                }
                // With `acks=0` no response follows, so the send is complete.
                let Some(batch) = target.queue.remove(place) else { return };
                let seen = vec![Seen::Sent(None); usize::try_from(batch.count).unwrap_or(0)];
                desk.oracle.complete(batch.operation, Outcome::ok(seen));
                return;
            }
            if !desk.send(&request, version, self.next_token) {
                return;
            }
            batch.sent = true;
            batch.sent_at = desk.now();
            target.in_flight += 1;
            self.requests.insert(self.next_token, (index, batch.operation));
            self.next_token += 1;
        }
    }

    /// Handles a batch that was neither acknowledged nor permanently rejected.
    fn unknown(&mut self, index: u64, operation: OperationId, desk: &mut Desk<'_>) {
        let repeats = self.plan.idempotent;
        let Some(target) = self.targets.get_mut(&index) else { return };
        target.in_flight = target.in_flight.saturating_sub(1);
        if repeats && !target.gone {
            target.holding = true;
            target.resume_at = desk.now() + RETRY_MS * MS;
            for batch in target.queue.iter_mut().filter(|one| one.operation == operation) {
                batch.sent = false;
            }
            desk.wake_after_ms(RETRY_MS);
        } else if let Some(place) = target.queue.iter().position(|one| one.operation == operation) {
            target.queue.remove(place);
            desk.oracle.complete(operation, Outcome::info());
        }
    }

    fn produced(
        &mut self,
        index: u64,
        operation: OperationId,
        code: i16,
        base_offset: i64,
        desk: &mut Desk<'_>,
    ) {
        let strong = self.is_strong();
        let Some(target) = self.targets.get_mut(&index) else { return };
        let front = target.queue.front().is_some_and(|one| one.operation == operation);
        let code = ErrorCode::from_code(code);
        match code {
            Some(ErrorCode::None) => {
                target.in_flight = target.in_flight.saturating_sub(1);
                let place = target.queue.iter().position(|one| one.operation == operation);
                let Some(batch) = place.and_then(|place| target.queue.remove(place)) else {
                    return;
                };
                let rotten = desk.oracle.is_rotten(target.place.key);
                if base_offset < 0 && !rotten {
                    let what = format!("{}: {base_offset}", target.place.key);
                    desk.oracle.violated("who is answered is told the offset", what);
                }
                let timeout = u64::from(ACK_TIMEOUT_MS.unsigned_abs()) * MS;
                let is_slow =
                    |leader| desk.oracle.is_late_in_majority(leader, batch.sent_at, timeout);
                if desk.oracle.is_late(batch.sent_at) || target.leader.is_some_and(is_slow) {
                    let what = format!("{}: sent at {} us", target.place.key, batch.sent_at);
                    desk.oracle.violated("a producer is answered soon", what);
                }
                let told = Some(base_offset).filter(|base| *base >= 0 && !rotten);
                let offsets = (0..batch.count).map(|nth| told.map(|base| base + offset_of(nth)));
                let seen = offsets.map(|offset| Seen::Sent(offset.map(Offset))).collect();
                if let (true, Some(base)) = (strong, told) {
                    desk.oracle.told(target.place.key, base + offset_of(batch.count));
                    for nth in 0..batch.count {
                        let (offset, value) = (base + offset_of(nth), batch.first + nth);
                        desk.oracle.see(&Sight::Record { key: target.place.key, offset, value });
                    }
                }
                desk.oracle.complete(batch.operation, Outcome::ok(seen));
            }
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
                if desk.oracle.is_gone(target.place.id) =>
            {
                self.give_up(index, desk);
            }
            Some(
                ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::UnknownProducerId
                | ErrorCode::InvalidProducerEpoch,
            ) if front => {
                // A deposed leader may not know that the topic is deleted, and lacks its successor's batches.
                let is_stale = desk.oracle.is_cluster() && desk.oracle.is_gone(target.place.id);
                // A user's settings may allow an unclean election in any topic.
                let may_have_lost = target.place.kind == TopicKind::Victim
                    || desk.oracle.is_rotten(target.place.key);
                if !may_have_lost && !is_stale {
                    let what = format!(
                        "{} {}-{}: {code:?} though all before it were answered",
                        target.place.key, target.place.topic, target.place.index
                    );
                    desk.oracle.violated("an idempotent producer is never refused", what);
                }
                self.give_up(index, desk);
            }
            Some(ErrorCode::KafkaStorageError) if target.place.kind == TopicKind::Victim => {
                // The partition may be permanently damaged.
                self.give_up(index, desk);
            }
            Some(error)
                if is_retriable(error)
                    && desk.oracle.is_cluster()
                    && desk.oracle.is_flipped(target.place.key) =>
            {
                // No follower can replicate from a damaged leader, so the ISR may stay too small forever.
                self.give_up(index, desk);
            }
            Some(error) if is_retriable(error) => self.unknown(index, operation, desk),
            other => {
                let what = format!("{}-{}: {other:?}", target.place.topic, target.place.index);
                desk.oracle.violated("a sound batch is not refused", what);
                self.give_up(index, desk);
            }
        }
    }

    /// Abandons a target partition. Its pending batches end with an unknown outcome.
    fn give_up(&mut self, index: u64, desk: &mut Desk<'_>) {
        let Some(target) = self.targets.get_mut(&index) else { return };
        target.gone = true;
        self.left.insert(target.place.key);
        target.in_flight = 0;
        for batch in target.queue.drain(..) {
            desk.oracle.complete(batch.operation, Outcome::info());
        }
    }

    fn send_all(&mut self, desk: &mut Desk<'_>) {
        let known: Vec<u64> = self.targets.keys().copied().collect();
        for index in known {
            self.send(index, desk);
        }
    }
}

fn offset_of(nth: u64) -> i64 {
    i64::try_from(nth).unwrap_or(0)
}

/// Whether InitProducerId succeeded. Reports any error other than a timeout, a missing controller or a loading
/// coordinator.
fn is_expected(code: i16, desk: &mut Desk<'_>) -> bool {
    let may = [
        ErrorCode::RequestTimedOut,
        ErrorCode::NotController,
        ErrorCode::CoordinatorLoadInProgress,
    ];
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => return true,
        Some(code) if may.contains(&code) => {}
        code => {
            let what = format!("InitProducerId: {code:?}");
            desk.oracle.violated("a sound command is not refused", what);
        }
    }
    false
}

/// Whether a correct producer may get this error from a correct broker, and may retry.
pub(super) fn is_retriable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::RequestTimedOut
            | ErrorCode::KafkaStorageError
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::OutOfOrderSequenceNumber
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
    )
}

fn produce(place: &Partition, bytes: Bytes, acks: i16, version: i16) -> ProduceRequest {
    let by_id = version >= 13;
    ProduceRequest {
        acks,
        timeout_ms: ACK_TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: if by_id { Default::default() } else { place.topic.as_str().into() },
            topic_id: if by_id { place.id } else { Default::default() },
            partition_data: vec![PartitionProduceData {
                index: place.index,
                records: Some(Records::in_memory(bytes)),
                ..PartitionProduceData::default()
            }],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    }
}

impl Workload for Producer {
    fn name(&self) -> String {
        let kind = if self.plan.idempotent { "idempotent" } else { "plain" };
        format!("{kind} producer {} with acks={}", self.plan.process.0, self.plan.acks)
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, desk: &mut Desk<'_>) {
        self.ask_id(desk);
        self.send_all(desk);
    }

    fn answered(&mut self, token: u64, answer: Answer, desk: &mut Desk<'_>) {
        if token == 0 {
            self.asking_id = false;
            if let Some(response) = desk.read::<InitProducerIdResponse>(answer)
                && is_expected(response.error_code, desk)
            {
                let id = response.producer_id;
                desk.oracle.see(&Sight::ProducerId { id });
                self.id = Some((ProducerId(id), ProducerEpoch(response.producer_epoch)));
            } else {
                desk.wake_after_ms(RETRY_MS);
            }
            return;
        }
        let Some((index, operation)) = self.requests.remove(&token) else { return };
        let Some(response) = desk.read::<ProduceResponse>(answer) else { return };
        let partition =
            response.responses.first().and_then(|topic| topic.partition_responses.first());
        match partition {
            Some(partition) => {
                let (code, offset) = (partition.error_code, partition.base_offset);
                self.produced(index, operation, code, offset, desk);
            }
            None => {
                desk.oracle.violated("answers are whole", "a produce without a partition".into())
            }
        }
        self.send(index, desk);
    }

    fn failed(&mut self, token: u64, desk: &mut Desk<'_>) {
        if token == 0 {
            self.asking_id = false;
        } else if let Some((index, operation)) = self.requests.remove(&token) {
            self.unknown(index, operation, desk);
        }
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        self.ask_id(desk);
        self.send_all(desk);
        if self.winding_down {
            if !self.is_done() {
                desk.wake_after_ms(RETRY_MS);
            }
            return;
        }
        if desk.now() >= self.next_batch_at {
            if !self.plan.idempotent || self.id.is_some() {
                self.create(desk);
            }
            self.next_batch_at = desk.now() + desk.random.around(self.plan.every);
        }
        desk.wake_after_ms((self.next_batch_at.saturating_sub(desk.now()) / MS).max(1));
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        if !self.winding_down {
            return Some("it goes on".to_owned());
        }
        let waiting: Vec<String> = self
            .targets
            .values()
            .filter(|target| !target.queue.is_empty())
            .map(|target| {
                let (topic, index) = (&target.place.topic, target.place.index);
                format!("{topic}-{index}: {} batches", target.queue.len())
            })
            .collect();
        (!waiting.is_empty()).then(|| waiting.join(", "))
    }
}
