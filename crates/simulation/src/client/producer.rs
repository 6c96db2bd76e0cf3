//! Simulated producers. Idempotent ones retry until they get a response; non-idempotent ones never retry.

use super::records::batch;
use super::workload::{Role, Workload, WorkloadContext};
use crate::agenda::{MS, Micros};
use crate::invariants::Observation;
use crate::network::MachineId;
use crate::oracle::{Partition, TopicKind};
use bytes::Bytes;
use headwater_client::internal::core::RawResponse;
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
/// The `timeout_ms` of each Produce request.
const ACK_TIMEOUT_MS: i32 = 5_000;
/// The retry backoff of an idempotent producer, in ms.
const RETRY_MS: u64 = 100;
/// The share of a plain producer's requests, per mille, that go to an arbitrary broker, such as a follower or a deposed
/// leader.
const STRAY_PER_MILLE: u64 = 30;

/// The settings of a producer.
#[derive(Clone, Copy, Debug)]
pub struct ProducerPlan {
    /// The producer's process id in the history.
    pub process: Process,
    /// The `acks` setting: -1, 0 or 1. Idempotent producers use -1.
    pub acks: i16,
    /// Whether the producer is idempotent.
    pub idempotent: bool,
    /// Mean time between two batches.
    pub every: Micros,
    /// The maximum number of records in a batch.
    pub records_max: u64,
    /// The number of partitions that the producer writes to at a time.
    pub targets: usize,
}

/// A simulated producer that builds raw Produce requests.
#[derive(Debug)]
pub struct Producer {
    plan: ProducerPlan,
    id: Option<(ProducerId, ProducerEpoch)>,
    is_requesting_id: bool,
    /// The partitions that the producer writes to, keyed by an id taken from `next_target`.
    targets: BTreeMap<u64, Target>,
    next_target: u64,
    /// For each in-flight request, by token: its partition's key in `targets`, and its operation in the history.
    requests: BTreeMap<u64, (u64, OperationId)>,
    next_token: u64,
    /// Partitions that the producer stopped writing to under its current producer id. It must not pick them again: its
    /// sequence numbers would restart, and the broker would take new batches for duplicates.
    abandoned: BTreeSet<Key>,
    winding_down: bool,
    next_batch_at: Micros,
}

/// The producer's state for one partition that it writes to.
#[derive(Debug)]
struct Target {
    partition: Partition,
    next_sequence: i32,
    /// The number of batches created for this partition.
    batches: usize,
    /// The unacknowledged batches, in sequence order.
    queue: VecDeque<Batch>,
    in_flight: usize,
    /// The leader to which the last batch was sent.
    leader: Option<MachineId>,
    /// Set after a failure. Nothing is sent until all in-flight requests have completed.
    is_paused: bool,
    resume_at: Micros,
    gone: bool,
}

#[derive(Debug)]
struct Batch {
    /// The batch's index among all batches created for its partition.
    number: usize,
    operation: OperationId,
    first: u64,
    count: u64,
    bytes: Bytes,
    sent: bool,
    sent_at: Micros,
    created_at: Micros,
}

impl Producer {
    /// Creates a producer with the settings in `plan`.
    pub fn new(plan: ProducerPlan) -> Self {
        Self {
            plan,
            id: None,
            is_requesting_id: false,
            targets: BTreeMap::new(),
            next_target: 0,
            requests: BTreeMap::new(),
            next_token: 1,
            abandoned: BTreeSet::new(),
            winding_down: false,
            next_batch_at: 0,
        }
    }

    /// Whether the producer uses `acks=all`.
    fn is_acks_all(&self) -> bool {
        self.plan.acks == -1
    }

    fn init_producer_id(&mut self, context: &mut WorkloadContext<'_>) {
        if self.id.is_some() || self.is_requesting_id || !self.plan.idempotent {
            return;
        }
        context.route_to_default();
        let Some(version) = context.version::<InitProducerIdRequest>() else { return };
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };
        self.is_requesting_id = context.send(&request, version, 0);
    }

    /// Creates a new batch for one of the target partitions.
    fn create_batch(&mut self, context: &mut WorkloadContext<'_>) {
        self.targets.retain(|_, target| !(target.gone && target.in_flight == 0));
        let quiet = self.targets.values().all(|target| target.queue.is_empty());
        if quiet && context.random.per_mille(20) {
            // Occasionally pick new target partitions. That resets the sequence numbers, so a new producer id is
            // needed.
            self.targets.clear();
            self.abandoned.clear();
            self.id = None;
            self.init_producer_id(context);
            return;
        }
        if self.targets.len() < self.plan.targets {
            self.add_target(context);
        }
        let known: Vec<u64> = self.targets.keys().copied().collect();
        let Some(index) = context.random.pick(&known).copied() else { return };
        let Some(target) = self.targets.get_mut(&index) else { return };
        // `weak` means that an acknowledged record may be lost. That also holds with `acks=all` in a topic whose files
        // get damaged: records written after undetected damage become unreadable once it is detected.
        let weak = self.plan.acks != -1 || target.partition.kind == TopicKind::Victim;
        // Stay within five batches of the oldest unacknowledged one, because a broker deduplicates only the last five.
        // The oldest may time out while later ones succeed.
        let since_oldest = target.queue.front().map_or(0, |oldest| target.batches - oldest.number);
        if since_oldest >= IN_FLIGHT_MAX || target.gone {
            return;
        }
        let count = context.random.between(1, self.plan.records_max + 1);
        let first = context.oracle.draw_values(count);
        let stamp = self.id.map(|(id, epoch)| ProducerStamp {
            id,
            epoch,
            base_sequence: target.next_sequence,
        });
        let key = target.partition.key;
        let timestamp_ms = context.oracle.timestamp_ms(key, first);
        let Some(bytes) = batch(first, count, timestamp_ms, stamp) else { return };
        let micros =
            (first..first + count).map(|value| Micro::Send { key, value: Value(value), weak });
        let mut operation = Operation { micros: micros.collect(), ..Operation::default() };
        operation.flags.idempotent = self.plan.idempotent;
        let operation = context.oracle.invoke(self.plan.process, operation);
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
            created_at: context.now(),
        });
        self.send(index, context);
    }

    fn add_target(&mut self, context: &mut WorkloadContext<'_>) {
        let known: Vec<&Partition> = context
            .oracle
            .partitions()
            .filter(|partition| {
                !self.targets.values().any(|target| target.partition.key == partition.key)
            })
            .filter(|partition| !self.plan.idempotent || !self.abandoned.contains(&partition.key))
            .collect();
        let Some(partition) = context.random.pick(&known) else { return };
        let target = Target {
            partition: (*partition).clone(),
            next_sequence: 0,
            batches: 0,
            queue: VecDeque::new(),
            in_flight: 0,
            leader: None,
            is_paused: false,
            resume_at: 0,
            gone: false,
        };
        self.targets.insert(self.next_target, target);
        self.next_target += 1;
    }

    /// Sends a target's unsent batches, in order.
    fn send(&mut self, index: u64, context: &mut WorkloadContext<'_>) {
        if self.plan.idempotent && self.id.is_none() {
            return;
        }
        let Some(target) = self.targets.get_mut(&index) else { return };
        context.route_to_leader(&target.partition);
        if !self.plan.idempotent
            && context.oracle.is_cluster()
            && context.random.per_mille(STRAY_PER_MILLE)
        {
            context.route_to_default();
        }
        let Some(best) = context.version::<ProduceRequest>() else { return };
        if target.is_paused && (target.in_flight > 0 || target.resume_at > context.now()) {
            return;
        }
        let leader = context.oracle.leader(target.partition.id, target.partition.index);
        let may_be_lost = context.oracle.is_gone(target.partition.id)
            || context.oracle.is_flipped(target.partition.key);
        if self.plan.idempotent && leader.is_none() && !may_be_lost {
            // Wait for a leader. A deposed leader lacks batches that its successor has acknowledged, so it would reject
            // the next batch as out of sequence.
            return;
        }
        if target.in_flight > 0 && target.leader != leader {
            // Wait for the requests to the old leader, because responses from two leaders could arrive out of batch
            // order.
            return;
        }
        target.leader = leader;
        target.is_paused = false;
        // Use the newest Produce version for topics that get recreated. It sends the topic id, which alone
        // distinguishes a topic from an earlier one with the same name.
        let version = match target.partition.kind {
            TopicKind::Passing => best,
            _ => i16::try_from(context.random.between(9, best as u64 + 1)).unwrap_or(best),
        };
        // Send the producer's first batch alone, because a broker accepts any sequence number from an unknown producer.
        // If the first batch failed for lack of replicas and the second succeeded, every retry of the first would be
        // out of order.
        let is_unknown = self.plan.idempotent
            && context.oracle.is_cluster()
            && target.queue.front().is_some_and(|oldest| oldest.number == 0);
        for position in 0..if is_unknown { 1 } else { target.queue.len() } {
            let Some(batch) = target.queue.get_mut(position).filter(|batch| !batch.sent) else {
                continue;
            };
            if target.in_flight >= IN_FLIGHT_MAX {
                break;
            }
            let request = produce(&target.partition, batch.bytes.clone(), self.plan.acks, version);
            if self.plan.acks == 0 {
                if !context.send_unanswered(&request, version) {
                    return;
                }
                // With `acks=0` no response follows, so the send is complete.
                let Some(batch) = target.queue.remove(position) else { return };
                let seen = vec![Seen::Sent(None); usize::try_from(batch.count).unwrap_or(0)];
                context.oracle.complete(batch.operation, Outcome::ok(seen));
                return;
            }
            if !context.send(&request, version, self.next_token) {
                return;
            }
            batch.sent = true;
            batch.sent_at = context.now();
            target.in_flight += 1;
            self.requests.insert(self.next_token, (index, batch.operation));
            self.next_token += 1;
        }
    }

    /// Handles a batch that was neither acknowledged nor permanently rejected.
    fn handle_unknown_outcome(
        &mut self,
        index: u64,
        operation: OperationId,
        context: &mut WorkloadContext<'_>,
    ) {
        let repeats = self.plan.idempotent;
        let Some(target) = self.targets.get_mut(&index) else { return };
        target.in_flight = target.in_flight.saturating_sub(1);
        if repeats && !target.gone {
            target.is_paused = true;
            target.resume_at = context.now() + RETRY_MS * MS;
            for batch in target.queue.iter_mut().filter(|one| one.operation == operation) {
                batch.sent = false;
            }
            context.wake_after_ms(RETRY_MS);
        } else if let Some(position) =
            target.queue.iter().position(|one| one.operation == operation)
        {
            target.queue.remove(position);
            context.oracle.complete(operation, Outcome::info());
        }
    }

    fn handle_produce(
        &mut self,
        index: u64,
        operation: OperationId,
        code: i16,
        base_offset: i64,
        context: &mut WorkloadContext<'_>,
    ) {
        let strong = self.is_acks_all();
        let Some(target) = self.targets.get_mut(&index) else { return };
        let front = target.queue.front().is_some_and(|one| one.operation == operation);
        let code = ErrorCode::from_code(code);
        match code {
            Some(ErrorCode::None) => {
                target.in_flight = target.in_flight.saturating_sub(1);
                let position = target.queue.iter().position(|one| one.operation == operation);
                let Some(batch) = position.and_then(|position| target.queue.remove(position))
                else {
                    return;
                };
                let rotten = context.oracle.is_rotten(target.partition.key);
                if base_offset < 0 && !rotten {
                    let what = format!("{}: {base_offset}", target.partition.key);
                    context.oracle.violated("who is answered is told the offset", what);
                }
                let timeout = u64::from(ACK_TIMEOUT_MS.unsigned_abs()) * MS;
                let is_slow =
                    |leader| context.oracle.is_late_in_majority(leader, batch.sent_at, timeout);
                if context.oracle.is_late(batch.sent_at) || target.leader.is_some_and(is_slow) {
                    let what = format!("{}: sent at {} us", target.partition.key, batch.sent_at);
                    context.oracle.violated("a producer is answered soon", what);
                }
                let told = Some(base_offset).filter(|base| *base >= 0 && !rotten);
                let offsets = (0..batch.count).map(|nth| told.map(|base| base + offset_of(nth)));
                let seen = offsets.map(|offset| Seen::Sent(offset.map(Offset))).collect();
                if let (true, Some(base)) = (strong, told) {
                    let Partition { key, kind, .. } = target.partition;
                    context.oracle.record_arrival(key, kind, base, batch.created_at);
                    context
                        .oracle
                        .record_acknowledged(target.partition.key, base + offset_of(batch.count));
                    for nth in 0..batch.count {
                        let (offset, value) = (base + offset_of(nth), batch.first + nth);
                        context.oracle.observe(&Observation::Record {
                            key: target.partition.key,
                            offset,
                            value,
                        });
                    }
                }
                context.oracle.complete(batch.operation, Outcome::ok(seen));
            }
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
                if context.oracle.is_gone(target.partition.id) =>
            {
                self.give_up(index, context);
            }
            Some(
                ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::UnknownProducerId
                | ErrorCode::InvalidProducerEpoch,
            ) if front => {
                // Tolerate the error if the topic was deleted. A former leader may still serve the topic, without the
                // batches that the next leader accepted.
                let is_stale =
                    context.oracle.is_cluster() && context.oracle.is_gone(target.partition.id);
                // Tolerate the error if the partition may have lost batches. This can affect any topic, because the
                // user's settings may allow unclean elections.
                let may_have_lost = target.partition.kind == TopicKind::Victim
                    || context.oracle.is_rotten(target.partition.key);
                if !may_have_lost && !is_stale {
                    let what = format!(
                        "{} {}-{}: {code:?} though all before it were answered",
                        target.partition.key, target.partition.topic, target.partition.index
                    );
                    context.oracle.violated("an idempotent producer is never refused", what);
                }
                self.give_up(index, context);
            }
            Some(ErrorCode::KafkaStorageError) if target.partition.kind == TopicKind::Victim => {
                // Stop writing to the partition, because it may be permanently damaged.
                self.give_up(index, context);
            }
            Some(error)
                if is_retriable(error)
                    && context.oracle.is_cluster()
                    && context.oracle.is_flipped(target.partition.key) =>
            {
                // Stop writing to the partition: no follower can replicate from a leader with a damaged log, so the ISR
                // may stay too small forever.
                self.give_up(index, context);
            }
            Some(error) if is_retriable(error) => {
                self.handle_unknown_outcome(index, operation, context)
            }
            other => {
                let what =
                    format!("{}-{}: {other:?}", target.partition.topic, target.partition.index);
                context.oracle.violated("a sound batch is not refused", what);
                self.give_up(index, context);
            }
        }
    }

    /// Abandons a target partition. Its pending batches end with an unknown outcome.
    fn give_up(&mut self, index: u64, context: &mut WorkloadContext<'_>) {
        let Some(target) = self.targets.get_mut(&index) else { return };
        target.gone = true;
        self.abandoned.insert(target.partition.key);
        target.in_flight = 0;
        for batch in target.queue.drain(..) {
            context.oracle.complete(batch.operation, Outcome::info());
        }
    }

    fn send_all(&mut self, context: &mut WorkloadContext<'_>) {
        let known: Vec<u64> = self.targets.keys().copied().collect();
        for index in known {
            self.send(index, context);
        }
    }
}

fn offset_of(nth: u64) -> i64 {
    i64::try_from(nth).unwrap_or(0)
}

/// Returns whether InitProducerId succeeded. Records a violation for any error other than a timeout, NOT_CONTROLLER or
/// a loading coordinator.
fn is_expected(code: i16, context: &mut WorkloadContext<'_>) -> bool {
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
            context.oracle.violated("a sound command is not refused", what);
        }
    }
    false
}

/// Whether this is a retriable error that can occur without a bug in the producer or the broker.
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

fn produce(partition: &Partition, bytes: Bytes, acks: i16, version: i16) -> ProduceRequest {
    let by_id = version >= 13;
    ProduceRequest {
        acks,
        timeout_ms: ACK_TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: if by_id { Default::default() } else { partition.topic.as_str().into() },
            topic_id: if by_id { partition.id } else { Default::default() },
            partition_data: vec![PartitionProduceData {
                index: partition.index,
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

    fn ready(&mut self, context: &mut WorkloadContext<'_>) {
        self.init_producer_id(context);
        self.send_all(context);
    }

    fn answered(&mut self, token: u64, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        if token == 0 {
            self.is_requesting_id = false;
            if let Some(response) = context.read::<InitProducerIdResponse>(answer)
                && is_expected(response.error_code, context)
            {
                let id = response.producer_id;
                context.oracle.observe(&Observation::ProducerId { id });
                self.id = Some((ProducerId(id), ProducerEpoch(response.producer_epoch)));
            } else {
                context.wake_after_ms(RETRY_MS);
            }
            return;
        }
        let Some((index, operation)) = self.requests.remove(&token) else { return };
        let Some(response) = context.read::<ProduceResponse>(answer) else { return };
        let partition =
            response.responses.first().and_then(|topic| topic.partition_responses.first());
        match partition {
            Some(partition) => {
                let (code, offset) = (partition.error_code, partition.base_offset);
                self.handle_produce(index, operation, code, offset, context);
            }
            None => {
                context.oracle.violated("answers are whole", "a produce without a partition".into())
            }
        }
        self.send(index, context);
    }

    fn failed(&mut self, token: u64, context: &mut WorkloadContext<'_>) {
        if token == 0 {
            self.is_requesting_id = false;
        } else if let Some((index, operation)) = self.requests.remove(&token) {
            self.handle_unknown_outcome(index, operation, context);
        }
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        self.init_producer_id(context);
        self.send_all(context);
        if self.winding_down {
            if !self.is_done() {
                context.wake_after_ms(RETRY_MS);
            }
            return;
        }
        if context.now() >= self.next_batch_at {
            if !self.plan.idempotent || self.id.is_some() {
                self.create_batch(context);
            }
            self.next_batch_at = context.now() + context.random.around(self.plan.every);
        }
        context.wake_after_ms((self.next_batch_at.saturating_sub(context.now()) / MS).max(1));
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
                let (topic, index) = (&target.partition.topic, target.partition.index);
                format!("{topic}-{index}: {} batches", target.queue.len())
            })
            .collect();
        (!waiting.is_empty()).then(|| waiting.join(", "))
    }
}
