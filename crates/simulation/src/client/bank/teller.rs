//! A transactional producer that uses transaction protocol V1 or V2, one request at a time. It commits, aborts, stalls
//! and restarts.

use super::{
    GROUP, IDS, OFFSET_PARTITIONS, PARTITIONS, RETRY_MS, TOPIC, TRANSACTION,
    TRANSACTION_TIMEOUT_MS, coordinator_in, find_coordinator_request, offset_fetch_request,
    one_record, route_to_leader,
};
use crate::agenda::Micros;
use crate::client::administrator::create_topics_request;
use crate::client::workload::{Role, Workload, WorkloadContext};
use crate::faults::Hazard;
use crate::network::MachineId;
use headwater_client::internal::core::RawResponse;
use headwater_protocol::Request;
use headwater_protocol::messages::add_offsets_to_txn::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse,
};
use headwater_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
};
use headwater_protocol::messages::create_topics::CreateTopicsResponse;
use headwater_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use headwater_protocol::messages::init_producer_id::{
    InitProducerIdRequest, InitProducerIdResponse,
};
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_protocol::messages::offset_fetch::OffsetFetchResponse;
use headwater_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use headwater_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use headwater_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use headwater_protocol::records::{BatchOptions, ProducerStamp};
use headwater_types::{ErrorCode, ProducerEpoch, ProducerId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The longest pause between two transfers, in ms. Half of the transfers start without a pause, and so race with the
/// previous transfer's transaction markers.
const PAUSE_MAX_MS: u64 = 1_500;

/// Longest pause of a teller that was fenced, in ms.
const FENCED_PAUSE_MAX_MS: u64 = 5_000;

/// How many consecutive attempts may find no connection to a coordinator before the teller looks it up again.
const MISSES_MAX: u32 = 3;

/// How long writing a transaction's commit or abort markers may delay the next transaction when there are no faults.
const MARKERS_MAX: Micros = 3 * crate::agenda::SECOND;

/// The highest producer epoch in which a transaction can begin. After it, the producer needs a new id.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// One step of a teller (a transactional producer in the bank workload). Most steps send one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Create,
    FindCoordinator(i8),
    Init,
    /// After a stall, sends InitProducerId to bump the teller's producer epoch. This must succeed even if its
    /// transaction has timed out.
    Resume,
    Add(i32),
    Write(i32),
    /// A transactional batch in a request without a transactional id. The broker must reject it.
    WriteWithoutId(i32),
    /// A late duplicate of the transfer's batch, sent after EndTxn in protocol V2.
    WriteLate(i32),
    /// A delayed commit or abort marker of the previous transaction, sent after a write in transaction protocol V2. It
    /// must not end the current transaction.
    LateMarker(i32),
    /// A late EndTxn of the previous transaction. It must not end the current transaction (KAFKA-17754).
    EndLate,
    /// Commits a non-transactional offset that expires at once. Its expiry must not delete the offset that the
    /// transaction commits.
    CommitExpiringOffset,
    AddOffsets,
    CommitOffset,
    End {
        commit: bool,
    },
    /// Fetches the group's offset after a commit. The result must not be older than the offset just committed.
    FetchOffset,
    /// Sends no request, and lets the transaction time out.
    Stall,
}

/// A transactional producer that makes transfers.
#[derive(Debug)]
pub struct Teller {
    number: u32,
    hazard: Option<Hazard>,
    pause_max_ms: u64,
    /// The remaining steps. The first one is in flight or being retried.
    steps: VecDeque<Step>,
    is_in_flight: bool,
    not_before: Micros,
    misses: u32,
    /// The known group and transaction coordinators, by FindCoordinator key type.
    coordinators: BTreeMap<i8, MachineId>,
    producer: (i64, i16),
    is_v2: bool,
    /// The producer id and epoch of the newest transfer.
    writer: (i64, i16),
    /// The next sequence number for each partition.
    sequences: BTreeMap<i32, i32>,
    /// When the teller sent its last request.
    sent_at: Micros,
    transfer: usize,
    /// When the current transfer began. `None` if being fenced during this transfer would not indicate a broker bug.
    valid_since: Option<Micros>,
    /// When the coordinator began to respond with `CONCURRENT_TRANSACTIONS`.
    blocked_since: Option<Micros>,
    winding_down: bool,
}

impl Teller {
    /// Creates a teller whose pauses are multiplied by `slowdown`. Teller 0 has its own transactional id, and all
    /// others share one.
    pub fn new(number: u32, hazard: Option<Hazard>, slowdown: u64) -> Self {
        Self {
            number,
            hazard,
            pause_max_ms: PAUSE_MAX_MS * slowdown,
            steps: [
                Step::Create,
                Step::FindCoordinator(GROUP),
                Step::FindCoordinator(TRANSACTION),
                Step::Init,
            ]
            .into(),
            is_in_flight: false,
            not_before: 0,
            misses: 0,
            coordinators: BTreeMap::new(),
            producer: (-1, -1),
            writer: (-1, -1),
            is_v2: false,
            sequences: BTreeMap::new(),
            sent_at: 0,
            transfer: 0,
            valid_since: None,
            blocked_since: None,
            winding_down: false,
        }
    }

    fn id(&self) -> &'static str {
        let [alone, shared] = IDS;
        if self.number == 0 { alone } else { shared }
    }

    fn begin_transfer(&mut self, context: &mut WorkloadContext<'_>) {
        let mut draw =
            |_| i32::try_from(context.random.below(PARTITIONS.unsigned_abs().into())).unwrap_or(0);
        let partitions: BTreeSet<i32> = (0..PARTITIONS).map(&mut draw).collect();
        let adds = !self.is_v2;
        let first = partitions.first().copied().unwrap_or(0);
        // Sometimes add an extra partition, so that a transaction may include a partition that it never writes to.
        self.steps
            .extend((adds && context.random.per_mille(100)).then_some(Step::Add(PARTITIONS - 1)));
        for partition in &partitions {
            self.steps.extend(
                adds.then_some(Step::Add(*partition)).into_iter().chain([Step::Write(*partition)]),
            );
        }
        self.steps.extend(context.random.per_mille(20).then_some(Step::WriteWithoutId(first)));
        self.steps
            .extend((!adds && context.random.per_mille(50)).then_some(Step::LateMarker(first)));
        let has_forerunner = !adds && self.producer.1 > 0;
        self.steps
            .extend((has_forerunner && context.random.per_mille(50)).then_some(Step::EndLate));
        self.steps.extend(
            (self.number == 0 && context.random.per_mille(200))
                .then_some(Step::CommitExpiringOffset),
        );
        self.steps.extend(adds.then_some(Step::AddOffsets).into_iter().chain([Step::CommitOffset]));
        self.plan_end(first, context);
        self.writer = self.producer;
        self.transfer = context.oracle.ledger().begin(self.id(), partitions);
        self.valid_since = (self.number == 0).then_some(context.now());
    }

    /// Randomly chooses how the transfer's transaction ends. `partition` is one of the partitions in that transaction.
    fn plan_end(&mut self, partition: i32, context: &mut WorkloadContext<'_>) {
        // Just before the producer epoch overflows, make rare endings such as a stall more likely.
        let weight = if self.producer.1 == LAST_EPOCH { 6 } else { 1 };
        if context.random.per_mille(30 * weight) {
            self.steps.push_back(Step::Stall);
            let level =
                context.oracle.image().map(|image| image.feature_level("transaction.version"));
            if self.number == 0
                && level.is_none_or(|level| level == 2)
                && context.random.per_mille(500)
            {
                return self.steps.push_back(Step::Resume);
            }
        }
        let draw = context.random.below(20);
        if draw == 0 {
            return self.steps.push_back(Step::Init);
        }
        let end = Step::End { commit: draw > 4 };
        self.steps.push_back(end);
        if draw > 4 {
            // Sometimes repeat the commit, as if the first response were lost.
            self.steps.extend(context.random.per_mille(100 * weight).then_some(end));
            self.steps.extend(context.random.per_mille(300).then_some(Step::FetchOffset));
        }
        let is_late = self.is_v2 && context.random.per_mille(50 * weight);
        self.steps.extend(is_late.then_some(Step::WriteLate(partition)));
    }

    fn send_next(&mut self, context: &mut WorkloadContext<'_>) {
        if self.is_in_flight || context.now() < self.not_before {
            return;
        }
        self.sent_at = context.now();
        if self.steps.is_empty() {
            self.begin_transfer(context);
        }
        let Some(step) = self.steps.front().copied() else { return };
        self.is_in_flight = self.send(step, context).unwrap_or(false);
        self.misses = if self.is_in_flight { 0 } else { self.misses + 1 };
        if self.misses > MISSES_MAX {
            self.rediscover_coordinator(step);
        }
    }

    /// Looks up the step's coordinator again, because it may have moved.
    fn rediscover_coordinator(&mut self, step: Step) {
        self.misses = 0;
        match step {
            Step::CommitExpiringOffset | Step::CommitOffset | Step::FetchOffset => {
                self.steps.push_front(Step::FindCoordinator(GROUP))
            }
            Step::Init
            | Step::Resume
            | Step::Add(_)
            | Step::AddOffsets
            | Step::EndLate
            | Step::End { .. } => self.steps.push_front(Step::FindCoordinator(TRANSACTION)),
            _ => {}
        }
    }

    /// Sends the request for `step`, and returns whether it is in flight.
    fn send(&mut self, step: Step, context: &mut WorkloadContext<'_>) -> Option<bool> {
        let (transactional_id, (producer_id, producer_epoch)) = (self.id().into(), self.producer);
        // Picks a request's API version. The argument is the last version of transaction protocol V1, and V2 uses the
        // next one.
        let version = |last_of_first: i16| last_of_first + i16::from(self.is_v2);
        match step {
            Step::Create | Step::FindCoordinator(_) | Step::Stall => context.route_to_default(),
            Step::Write(partition)
            | Step::WriteWithoutId(partition)
            | Step::LateMarker(partition)
            | Step::WriteLate(partition) => route_to_leader(partition, context).then_some(())?,
            Step::CommitExpiringOffset | Step::CommitOffset | Step::FetchOffset => {
                context.route_to(*self.coordinators.get(&GROUP)?)
            }
            _ => context.route_to(*self.coordinators.get(&TRANSACTION)?),
        }
        match step {
            Step::Create => {
                let copies = self.hazard.map_or(1, Hazard::copies_min).to_string();
                let replicas = context.oracle.machines().min(3);
                let mut configs = vec![("min.insync.replicas", copies)];
                configs.extend(context.oracle.endless_retention());
                send_request(
                    &create_topics_request(
                        TOPIC,
                        PARTITIONS.unsigned_abs().into(),
                        replicas,
                        configs,
                    ),
                    7,
                    context,
                )
            }
            Step::FindCoordinator(key_type) => {
                send_request(&find_coordinator_request(key_type, self.id()), 4, context)
            }
            Step::Init | Step::Resume => {
                let (producer_id, producer_epoch) =
                    if step == Step::Init { (-1, -1) } else { self.producer };
                let transaction_timeout_ms = i32::try_from(TRANSACTION_TIMEOUT_MS).ok()?;
                let transactional_id = Some(transactional_id);
                send_request(
                    &InitProducerIdRequest {
                        transactional_id,
                        transaction_timeout_ms,
                        producer_id,
                        producer_epoch,
                        ..Default::default()
                    },
                    5,
                    context,
                )
            }
            Step::Add(partition) => {
                let topic = AddPartitionsToTxnTopic {
                    name: TOPIC.into(),
                    partitions: vec![partition],
                    ..Default::default()
                };
                let request = AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: transactional_id,
                    v3_and_below_producer_id: producer_id,
                    v3_and_below_producer_epoch: producer_epoch,
                    v3_and_below_topics: vec![topic],
                    ..Default::default()
                };
                send_request(&request, 3, context)
            }
            Step::Write(partition) | Step::WriteLate(partition) => {
                send_request(&self.produce_request(partition, context)?, version(11), context)
            }
            Step::WriteWithoutId(partition) => {
                let request = ProduceRequest {
                    transactional_id: None,
                    ..self.produce_request(partition, context)?
                };
                send_request(&request, version(11), context)
            }
            Step::LateMarker(partition) => send_request(&self.late_marker(partition), 2, context),
            // Use OffsetCommit version 4, the last one in which the client can set a retention time.
            Step::CommitExpiringOffset => send_request(&self.expiring_offset_commit(), 4, context),
            Step::AddOffsets => {
                let group_id = self.id().into();
                send_request(
                    &AddOffsetsToTxnRequest {
                        transactional_id,
                        producer_id,
                        producer_epoch,
                        group_id,
                        ..Default::default()
                    },
                    4,
                    context,
                )
            }
            Step::CommitOffset => send_request(&self.txn_offset_commit()?, version(4), context),
            Step::FetchOffset => send_request(&offset_fetch_request(self.id()), 7, context),
            Step::EndLate => {
                let producer_epoch = producer_epoch - 1;
                send_request(
                    &EndTxnRequest {
                        transactional_id,
                        producer_id,
                        producer_epoch,
                        ..Default::default()
                    },
                    5,
                    context,
                )
            }
            Step::End { commit: committed } => {
                let request = EndTxnRequest {
                    transactional_id,
                    producer_id,
                    producer_epoch,
                    committed,
                    ..Default::default()
                };
                let is_sent = send_request(&request, version(4), context)?;
                if is_sent && committed {
                    context.oracle.ledger().record_commit(self.transfer, false);
                }
                Some(is_sent)
            }
            Step::Stall => {
                self.steps.pop_front();
                self.valid_since.take_if(|_| self.steps.front() != Some(&Step::Resume));
                self.pause(2 * TRANSACTION_TIMEOUT_MS, context);
                None
            }
        }
    }

    fn produce_request(&self, index: i32, context: &WorkloadContext<'_>) -> Option<ProduceRequest> {
        let base_sequence = self.sequences.get(&index).copied().unwrap_or(0);
        let (id, epoch) = (ProducerId(self.writer.0), ProducerEpoch(self.writer.1));
        let producer = Some(ProducerStamp { id, epoch, base_sequence });
        let options = BatchOptions { producer, transactional: true, ..Default::default() };
        let request = one_record(index, options, self.transfer, context)?;
        Some(ProduceRequest { transactional_id: Some(self.id().into()), ..request })
    }

    /// Builds a WriteTxnMarkers request that imitates a late abort marker for the previous transaction.
    fn late_marker(&self, partition: i32) -> WriteTxnMarkersRequest {
        let partition_indexes = vec![partition];
        let topic =
            WritableTxnMarkerTopic { name: TOPIC.into(), partition_indexes, ..Default::default() };
        let marker = WritableTxnMarker {
            producer_id: self.writer.0,
            producer_epoch: self.writer.1,
            topics: vec![topic],
            transaction_version: 2,
            ..Default::default()
        };
        WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }
    }

    fn expiring_offset_commit(&self) -> OffsetCommitRequest {
        let [_, partition_index] = OFFSET_PARTITIONS;
        let partitions =
            vec![OffsetCommitRequestPartition { partition_index, ..Default::default() }];
        let topic =
            OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() };
        OffsetCommitRequest {
            group_id: self.id().into(),
            retention_time_ms: 1,
            topics: vec![topic],
            ..Default::default()
        }
    }

    fn txn_offset_commit(&self) -> Option<TxnOffsetCommitRequest> {
        let committed_offset = i64::try_from(self.transfer).ok()?;
        let partitions = OFFSET_PARTITIONS.map(|partition_index| TxnOffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            ..Default::default()
        });
        Some(TxnOffsetCommitRequest {
            transactional_id: self.id().into(),
            group_id: self.id().into(),
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: TOPIC.into(),
                partitions: partitions.into(),
                ..Default::default()
            }],
            ..Default::default()
        })
    }

    /// Handles the response to a step, and returns its error code.
    fn handle_response(
        &mut self,
        step: Step,
        answer: RawResponse,
        context: &mut WorkloadContext<'_>,
    ) -> Option<i16> {
        Some(match step {
            Step::Create => {
                let code = context.read::<CreateTopicsResponse>(answer)?.topics.first()?.error_code;
                let is_there = code == 0 || code == ErrorCode::TopicAlreadyExists.code();
                // Retry any other error, because some brokers may not be up yet.
                if is_there { 0 } else { ErrorCode::RequestTimedOut.code() }
            }
            Step::FindCoordinator(key_type) => match coordinator_in(&context.read(answer)?) {
                Some(machine) => {
                    self.coordinators.insert(key_type, machine);
                    0
                }
                None => ErrorCode::CoordinatorNotAvailable.code(),
            },
            Step::Init | Step::Resume => {
                let response = context.read::<InitProducerIdResponse>(answer)?;
                if response.error_code == 0 {
                    self.enter_epoch((response.producer_id, response.producer_epoch), context);
                    self.is_v2 = context.random.per_mille(600);
                }
                response.error_code
            }
            Step::Add(_) => {
                let response = context.read::<AddPartitionsToTxnResponse>(answer)?;
                response
                    .results_by_topic_v3_and_below
                    .first()?
                    .results_by_partition
                    .first()?
                    .partition_error_code
            }
            Step::Write(partition) => {
                let code = code_of(&context.read(answer)?)?;
                *self.sequences.entry(partition).or_default() += i32::from(code == 0);
                code
            }
            Step::WriteWithoutId(_) => {
                let code = code_of(&context.read(answer)?)?;
                if code == 0 {
                    context.oracle.violated("a transactional batch needs its id", self.name());
                }
                0
            }
            // Accept both success and INVALID_PRODUCER_EPOCH. The late batch is a duplicate if it arrives before the
            // transaction marker, and has a stale epoch if it arrives after.
            Step::WriteLate(_) => match code_of(&context.read(answer)?)? {
                code if code == ErrorCode::InvalidProducerEpoch.code() => 0,
                code => code,
            },
            // Ignore these responses. If one of these requests corrupts a transaction, a later step or the auditor
            // detects that.
            Step::LateMarker(_) | Step::EndLate | Step::CommitExpiringOffset => 0,
            Step::AddOffsets => context.read::<AddOffsetsToTxnResponse>(answer)?.error_code,
            Step::CommitOffset => {
                context
                    .read::<TxnOffsetCommitResponse>(answer)?
                    .topics
                    .first()?
                    .partitions
                    .first()?
                    .error_code
            }
            Step::End { commit } => {
                let response = context.read::<EndTxnResponse>(answer)?;
                if response.error_code == 0 && commit {
                    context.oracle.ledger().record_commit(self.transfer, true);
                }
                let is_repeated = self.steps.get(1) == Some(&step);
                if response.error_code == 0 && !is_repeated {
                    context.oracle.count(if commit {
                        "transactions committed"
                    } else {
                        "transactions aborted"
                    });
                    if self.is_v2 {
                        self.enter_epoch((response.producer_id, response.producer_epoch), context);
                    }
                }
                response.error_code
            }
            Step::FetchOffset => self.check_offset(&context.read(answer)?, context)?,
            Step::Stall => return None,
        })
    }

    /// Checks the fetched offsets, and returns the response's error code.
    fn check_offset(
        &self,
        response: &OffsetFetchResponse,
        context: &mut WorkloadContext<'_>,
    ) -> Option<i16> {
        if response.error_code != 0 {
            return Some(response.error_code);
        }
        let partitions = &response.topics.first()?.partitions;
        let is_old = |offset: i64| usize::try_from(offset) != Ok(self.transfer);
        let found =
            partitions.iter().find(|one| is_old(one.committed_offset)).or(partitions.first())?;
        // Report an old offset only if no fault affected the transfer, because a deposed coordinator may legitimately
        // return one.
        if found.error_code == 0 && is_old(found.committed_offset) && self.is_undisturbed(context) {
            let told = format!(
                "offset {} after the commit of transfer {}",
                found.committed_offset, self.transfer
            );
            context.oracle.violated("a stable offset has all confirmed commits", told);
        }
        Some(found.error_code)
    }

    /// Whether the current transfer has been unaffected by faults and by other tellers (transactional producers).
    fn is_undisturbed(&self, context: &WorkloadContext<'_>) -> bool {
        self.valid_since.is_some_and(|since| {
            context.oracle.is_calm_for(context.now() - since)
                && !context.oracle.may_time_out_early(since)
        })
    }

    fn enter_epoch(&mut self, producer: (i64, i16), context: &mut WorkloadContext<'_>) {
        if self.producer.1 == LAST_EPOCH && producer.0 != self.producer.0 {
            context.oracle.count("overflows of producer epochs");
        }
        context.oracle.ledger().record_producer(self.id(), producer.0);
        self.producer = producer;
        self.sequences.clear();
    }

    /// Abandons the current transfer and starts over with FindCoordinator and InitProducerId, as a restarted
    /// application would.
    fn restart(&mut self) {
        self.steps = [Step::FindCoordinator(TRANSACTION), Step::Init].into();
    }

    fn pause(&mut self, max_ms: u64, context: &mut WorkloadContext<'_>) {
        self.not_before = context.now() + context.random.below(max_ms) * crate::agenda::MS;
    }

    fn handle_error(
        &mut self,
        step: Step,
        error: Option<ErrorCode>,
        context: &mut WorkloadContext<'_>,
    ) {
        let told = format!("{}: {step:?} of transfer {}: {error:?}", self.name(), self.transfer);
        let is_replaced = context.oracle.ledger().has_replaced(self.id(), self.producer.0);
        match error {
            // This error is legitimate once the transactional id has a newer producer id. The coordinator remembers
            // only the last two producer ids, and the tellers may have seen just one of them, so this teller's id may
            // already be forgotten.
            Some(ErrorCode::InvalidProducerIdMapping) if is_replaced => self.restart(),
            // This error is also valid from a deposed coordinator, which does not know the producer ids that its
            // successor has allocated.
            Some(ErrorCode::InvalidProducerIdMapping)
                if context.oracle.had_deposed_coordinator(self.sent_at) =>
            {
                self.restart()
            }
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => {
                self.rediscover_coordinator(step)
            }
            Some(ErrorCode::ConcurrentTransactions) => {
                let held = context.now() - *self.blocked_since.get_or_insert(context.now());
                if held > MARKERS_MAX && context.oracle.is_calm_for(MARKERS_MAX) {
                    context.oracle.violated("a decided transaction is completed soon", told);
                }
            }
            // As in Apache Kafka, a marker gives an expired producer a state without a sequence number.
            Some(ErrorCode::OutOfOrderSequenceNumber)
                if matches!(step, Step::Write(_)) && context.oracle.do_producers_expire() =>
            {
                self.restart()
            }
            Some(error) if error.is_retriable() => {}
            // These errors are expected if a fault or another teller interfered with the transfer. `InvalidTxnState`
            // and `TransactionAbortable` come from a former coordinator, or follow a transaction timeout.
            Some(
                ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable,
            ) if !self.is_undisturbed(context) => {
                self.restart();
                return self.pause(FENCED_PAUSE_MAX_MS, context);
            }
            // `PRODUCER_FENCED` is expected if the coordinator has moved. As in Apache Kafka, the transaction log does
            // not store the producer epoch from before a transaction timeout, so the new coordinator does not recognize
            // that epoch.
            Some(ErrorCode::ProducerFenced)
                if step == Step::Resume
                    && self.valid_since.is_some_and(|since| {
                        context.oracle.has_coordinator_moved(self.id(), since)
                    }) =>
            {
                self.restart()
            }
            _ => context.oracle.violated("a sound transaction is not refused", told),
        }
        self.pause(2 * RETRY_MS, context);
    }
}

fn code_of(response: &ProduceResponse) -> Option<i16> {
    Some(response.responses.first()?.partition_responses.first()?.error_code)
}

fn send_request<R: Request>(
    request: &R,
    version: i16,
    context: &mut WorkloadContext<'_>,
) -> Option<bool> {
    context.version::<R>()?;
    Some(context.send(request, version, 0))
}

impl Workload for Teller {
    fn name(&self) -> String {
        format!("teller {}", self.number)
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut WorkloadContext<'_>) {}

    fn answered(&mut self, _: u64, response: RawResponse, context: &mut WorkloadContext<'_>) {
        self.is_in_flight = false;
        context.oracle.count_operation();
        let Some(step) = self.steps.front().copied() else { return };
        let error = self.handle_response(step, response, context).and_then(ErrorCode::from_code);
        self.blocked_since.take_if(|_| error != Some(ErrorCode::ConcurrentTransactions));
        match error {
            Some(ErrorCode::None) => drop(self.steps.pop_front()),
            error => self.handle_error(step, error, context),
        }
        if self.steps.is_empty() && context.random.per_mille(500) {
            self.pause(self.pause_max_ms, context);
        }
        context.wake_after_ms(0);
    }

    fn failed(&mut self, _: u64, _: &mut WorkloadContext<'_>) {
        self.is_in_flight = false;
        let Some(step) = self.steps.front().copied() else { return };
        match step {
            Step::Create | Step::FindCoordinator(_) => {}
            // In transaction protocol V1, restart instead of retrying: the failed request could arrive late, and join
            // or end the next transaction (KAFKA-17754).
            _ if !self.is_v2 => self.restart(),
            step => self.rediscover_coordinator(step),
        }
    }

    /// Sends the next request, unless the simulation is winding down. A teller may therefore stop in the middle of a
    /// transfer, and let its transaction time out.
    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        context.oracle.ledger().record_teller(self.number, !self.is_done());
        if !self.winding_down {
            self.send_next(context);
        }
        if !self.is_done() {
            context.wake_after_ms(RETRY_MS);
        }
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        (!self.winding_down || self.is_in_flight).then(|| "an answer".to_owned())
    }
}
