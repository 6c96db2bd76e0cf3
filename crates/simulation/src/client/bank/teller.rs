//! A transactional producer that uses transaction protocol V1 or V2, one request at a time. It commits, aborts, stalls
//! and restarts.

use super::{
    GROUP, IDS, OFFSET_PARTITIONS, PARTITIONS, RETRY_MS, TOPIC, TRANSACTION,
    TRANSACTION_TIMEOUT_MS, found, one_record, search, stable_offset_of, turn_to_leader,
};
use crate::agenda::Micros;
use crate::client::administrator::creation;
use crate::client::desk::{Desk, Role, Workload};
use crate::faults::Hazard;
use crate::network::MachineId;
use headwater_client::core::Answer;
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
/// previous one's markers.
const PAUSE_MAX_MS: u64 = 1_500;

/// Longest pause of a teller that was fenced, in ms.
const FENCED_PAUSE_MAX_MS: u64 = 5_000;

/// How many consecutive attempts may find no connection to a coordinator before the teller looks it up again.
const MISSES_MAX: u32 = 3;

/// How long markers may delay the next transaction in the absence of faults.
const MARKERS_MAX: Micros = 3 * crate::agenda::SECOND;

/// The last epoch of a producer id in which a transaction can begin.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// One request of a teller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Create,
    Find(i8),
    Init,
    /// After a stall, requests a bump of the teller's current epoch. This must still work after a transaction timeout.
    Resume,
    Add(i32),
    Write(i32),
    /// A transactional batch in a request without a transactional id. The broker must reject it.
    WriteWithoutId(i32),
    /// A late duplicate of the transfer's batch, sent after EndTxn in protocol V2.
    WriteLate(i32),
    /// A late marker of the previous transaction, sent after a write in protocol V2. It must not end the current
    /// transaction.
    MarkLate(i32),
    /// A late EndTxn of the previous transaction, which must not end the current one either (KAFKA-17754).
    EndLate,
    /// Commits a non-transactional offset that expires at once. Its expiry must not delete the transaction's offset.
    CommitBriefly,
    AddOffsets,
    CommitOffset,
    End {
        commit: bool,
    },
    /// Fetches the group's offset after a commit. The coordinator must not return an older offset.
    FetchOffset,
    /// Sends no request, and lets the transaction time out.
    FallSilent,
}

/// A transactional producer that makes transfers.
#[derive(Debug)]
pub struct Teller {
    number: u32,
    hazard: Option<Hazard>,
    pause_max_ms: u64,
    /// The remaining steps. The first one is in flight or being retried.
    steps: VecDeque<Step>,
    waits: bool,
    not_before: Micros,
    misses: u32,
    /// The coordinator for each key type.
    coordinators: BTreeMap<i8, MachineId>,
    producer: (i64, i16),
    is_second_protocol: bool,
    /// The producer id and epoch of the newest transfer.
    writer: (i64, i16),
    /// The next sequence number for each partition.
    sequences: BTreeMap<i32, i32>,
    /// When the teller sent its last request.
    asked_at: Micros,
    transfer: usize,
    /// When the transfer began, unless the teller has given a reason to fence it since.
    sound_since: Option<Micros>,
    /// When the coordinator began to respond with `CONCURRENT_TRANSACTIONS`.
    held_since: Option<Micros>,
    winding_down: bool,
}

impl Teller {
    /// Teller 0 has its own transactional id, and all others share one. Pauses are multiplied by `slowdown`.
    pub fn new(number: u32, hazard: Option<Hazard>, slowdown: u64) -> Self {
        Self {
            number,
            hazard,
            pause_max_ms: PAUSE_MAX_MS * slowdown,
            steps: [Step::Create, Step::Find(GROUP), Step::Find(TRANSACTION), Step::Init].into(),
            waits: false,
            not_before: 0,
            misses: 0,
            coordinators: BTreeMap::new(),
            producer: (-1, -1),
            writer: (-1, -1),
            is_second_protocol: false,
            sequences: BTreeMap::new(),
            asked_at: 0,
            transfer: 0,
            sound_since: None,
            held_since: None,
            winding_down: false,
        }
    }

    fn id(&self) -> &'static str {
        let [alone, shared] = IDS;
        if self.number == 0 { alone } else { shared }
    }

    fn begin_transfer(&mut self, desk: &mut Desk<'_>) {
        let mut draw =
            |_| i32::try_from(desk.random.below(PARTITIONS.unsigned_abs().into())).unwrap_or(0);
        let partitions: BTreeSet<i32> = (0..PARTITIONS).map(&mut draw).collect();
        let adds = !self.is_second_protocol;
        let first = partitions.first().copied().unwrap_or(0);
        // A partition that joins the transaction, and may get no record.
        self.steps
            .extend((adds && desk.random.per_mille(100)).then_some(Step::Add(PARTITIONS - 1)));
        for partition in &partitions {
            self.steps.extend(
                adds.then_some(Step::Add(*partition)).into_iter().chain([Step::Write(*partition)]),
            );
        }
        self.steps.extend(desk.random.per_mille(20).then_some(Step::WriteWithoutId(first)));
        self.steps.extend((!adds && desk.random.per_mille(50)).then_some(Step::MarkLate(first)));
        let has_forerunner = !adds && self.producer.1 > 0;
        self.steps.extend((has_forerunner && desk.random.per_mille(50)).then_some(Step::EndLate));
        self.steps.extend(
            (self.number == 0 && desk.random.per_mille(200)).then_some(Step::CommitBriefly),
        );
        self.steps.extend(adds.then_some(Step::AddOffsets).into_iter().chain([Step::CommitOffset]));
        self.plan_end(first, desk);
        self.writer = self.producer;
        self.transfer = desk.oracle.books().begin(self.id(), partitions);
        self.sound_since = (self.number == 0).then_some(desk.now());
    }

    /// Randomly chooses how the transfer ends. `partition` is one that it writes to.
    fn plan_end(&mut self, partition: i32, desk: &mut Desk<'_>) {
        // Make the rare endings more likely just before the epoch overflows.
        let weight = if self.producer.1 == LAST_EPOCH { 6 } else { 1 };
        if desk.random.per_mille(30 * weight) {
            self.steps.push_back(Step::FallSilent);
            let level = desk.oracle.image().map(|image| image.feature_level("transaction.version"));
            if self.number == 0
                && level.is_none_or(|level| level == 2)
                && desk.random.per_mille(500)
            {
                return self.steps.push_back(Step::Resume);
            }
        }
        let draw = desk.random.below(20);
        if draw == 0 {
            return self.steps.push_back(Step::Init);
        }
        let end = Step::End { commit: draw > 4 };
        self.steps.push_back(end);
        if draw > 4 {
            // Sometimes repeat the commit, as if the first response were lost.
            self.steps.extend(desk.random.per_mille(100 * weight).then_some(end));
            self.steps.extend(desk.random.per_mille(300).then_some(Step::FetchOffset));
        }
        let is_late = self.is_second_protocol && desk.random.per_mille(50 * weight);
        self.steps.extend(is_late.then_some(Step::WriteLate(partition)));
    }

    fn turn(&mut self, desk: &mut Desk<'_>) {
        if self.waits || desk.now() < self.not_before {
            return;
        }
        self.asked_at = desk.now();
        if self.steps.is_empty() {
            self.begin_transfer(desk);
        }
        let Some(step) = self.steps.front().copied() else { return };
        self.waits = self.send(step, desk).unwrap_or(false);
        self.misses = if self.waits { 0 } else { self.misses + 1 };
        if self.misses > MISSES_MAX {
            self.look_again(step);
        }
    }

    /// Looks up the step's coordinator again, because it may have moved.
    fn look_again(&mut self, step: Step) {
        self.misses = 0;
        match step {
            Step::CommitBriefly | Step::CommitOffset | Step::FetchOffset => {
                self.steps.push_front(Step::Find(GROUP))
            }
            Step::Init
            | Step::Resume
            | Step::Add(_)
            | Step::AddOffsets
            | Step::EndLate
            | Step::End { .. } => self.steps.push_front(Step::Find(TRANSACTION)),
            _ => {}
        }
    }

    /// Returns whether a request is in flight.
    fn send(&mut self, step: Step, desk: &mut Desk<'_>) -> Option<bool> {
        let (transactional_id, (producer_id, producer_epoch)) = (self.id().into(), self.producer);
        // The last API version of transaction protocol V1, or the first of V2.
        let version = |last_of_first: i16| last_of_first + i16::from(self.is_second_protocol);
        match step {
            Step::Create | Step::Find(_) | Step::FallSilent => desk.turn_home(),
            Step::Write(partition)
            | Step::WriteWithoutId(partition)
            | Step::MarkLate(partition)
            | Step::WriteLate(partition) => turn_to_leader(partition, desk).then_some(())?,
            Step::CommitBriefly | Step::CommitOffset | Step::FetchOffset => {
                desk.turn_to(*self.coordinators.get(&GROUP)?)
            }
            _ => desk.turn_to(*self.coordinators.get(&TRANSACTION)?),
        }
        match step {
            Step::Create => {
                let copies = self.hazard.map_or(1, Hazard::copies_min).to_string();
                let replicas = desk.oracle.machines().min(3);
                ask(
                    &creation(
                        TOPIC,
                        PARTITIONS.unsigned_abs().into(),
                        replicas,
                        vec![("min.insync.replicas", copies)],
                    ),
                    7,
                    desk,
                )
            }
            Step::Find(key_type) => ask(&search(key_type, self.id()), 4, desk),
            Step::Init | Step::Resume => {
                let (producer_id, producer_epoch) =
                    if step == Step::Init { (-1, -1) } else { self.producer };
                let transaction_timeout_ms = i32::try_from(TRANSACTION_TIMEOUT_MS).ok()?;
                let transactional_id = Some(transactional_id);
                ask(
                    &InitProducerIdRequest {
                        transactional_id,
                        transaction_timeout_ms,
                        producer_id,
                        producer_epoch,
                        ..Default::default()
                    },
                    5,
                    desk,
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
                ask(&request, 3, desk)
            }
            Step::Write(partition) | Step::WriteLate(partition) => {
                ask(&self.record(partition, desk)?, version(11), desk)
            }
            Step::WriteWithoutId(partition) => {
                let request =
                    ProduceRequest { transactional_id: None, ..self.record(partition, desk)? };
                ask(&request, version(11), desk)
            }
            Step::MarkLate(partition) => ask(&self.late_marker(partition), 2, desk),
            // Version 4 is the last one with a retention time.
            Step::CommitBriefly => ask(&self.brief_offset(), 4, desk),
            Step::AddOffsets => {
                let group_id = self.id().into();
                ask(
                    &AddOffsetsToTxnRequest {
                        transactional_id,
                        producer_id,
                        producer_epoch,
                        group_id,
                        ..Default::default()
                    },
                    4,
                    desk,
                )
            }
            Step::CommitOffset => ask(&self.offset()?, version(4), desk),
            Step::FetchOffset => ask(&stable_offset_of(self.id()), 7, desk),
            Step::EndLate => {
                let producer_epoch = producer_epoch - 1;
                ask(
                    &EndTxnRequest {
                        transactional_id,
                        producer_id,
                        producer_epoch,
                        ..Default::default()
                    },
                    5,
                    desk,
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
                let is_sent = ask(&request, version(4), desk)?;
                if is_sent && committed {
                    desk.oracle.books().note_commit(self.transfer, false);
                }
                Some(is_sent)
            }
            Step::FallSilent => {
                self.steps.pop_front();
                self.sound_since.take_if(|_| self.steps.front() != Some(&Step::Resume));
                self.pause(2 * TRANSACTION_TIMEOUT_MS, desk);
                None
            }
        }
    }

    fn record(&self, index: i32, desk: &Desk<'_>) -> Option<ProduceRequest> {
        let base_sequence = self.sequences.get(&index).copied().unwrap_or(0);
        let (id, epoch) = (ProducerId(self.writer.0), ProducerEpoch(self.writer.1));
        let producer = Some(ProducerStamp { id, epoch, base_sequence });
        let options = BatchOptions { producer, transactional: true, ..Default::default() };
        let request = one_record(index, options, self.transfer, desk)?;
        Some(ProduceRequest { transactional_id: Some(self.id().into()), ..request })
    }

    /// An abort marker for the transaction before this one.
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

    fn brief_offset(&self) -> OffsetCommitRequest {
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

    fn offset(&self) -> Option<TxnOffsetCommitRequest> {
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
    fn read(&mut self, step: Step, answer: Answer, desk: &mut Desk<'_>) -> Option<i16> {
        Some(match step {
            Step::Create => {
                let code = desk.read::<CreateTopicsResponse>(answer)?.topics.first()?.error_code;
                let is_there = code == 0 || code == ErrorCode::TopicAlreadyExists.code();
                // Retry any other error, because some brokers may not be up yet.
                if is_there { 0 } else { ErrorCode::RequestTimedOut.code() }
            }
            Step::Find(key_type) => match found(&desk.read(answer)?) {
                Some(machine) => {
                    self.coordinators.insert(key_type, machine);
                    0
                }
                None => ErrorCode::CoordinatorNotAvailable.code(),
            },
            Step::Init | Step::Resume => {
                let response = desk.read::<InitProducerIdResponse>(answer)?;
                if response.error_code == 0 {
                    self.enter_epoch((response.producer_id, response.producer_epoch), desk);
                    self.is_second_protocol = desk.random.per_mille(600);
                }
                response.error_code
            }
            Step::Add(_) => {
                let response = desk.read::<AddPartitionsToTxnResponse>(answer)?;
                response
                    .results_by_topic_v3_and_below
                    .first()?
                    .results_by_partition
                    .first()?
                    .partition_error_code
            }
            Step::Write(partition) => {
                let code = code_of(&desk.read(answer)?)?;
                *self.sequences.entry(partition).or_default() += i32::from(code == 0);
                code
            }
            Step::WriteWithoutId(_) => {
                let code = code_of(&desk.read(answer)?)?;
                if code == 0 {
                    desk.oracle.violated("a transactional batch needs its id", self.name());
                }
                0
            }
            // Before the marker the batch is a duplicate, and after the marker its epoch is stale.
            Step::WriteLate(_) => match code_of(&desk.read(answer)?)? {
                code if code == ErrorCode::InvalidProducerEpoch.code() => 0,
                code => code,
            },
            // Ignore these responses. A later step or the auditor detects any harm.
            Step::MarkLate(_) | Step::EndLate | Step::CommitBriefly => 0,
            Step::AddOffsets => desk.read::<AddOffsetsToTxnResponse>(answer)?.error_code,
            Step::CommitOffset => {
                desk.read::<TxnOffsetCommitResponse>(answer)?
                    .topics
                    .first()?
                    .partitions
                    .first()?
                    .error_code
            }
            Step::End { commit } => {
                let response = desk.read::<EndTxnResponse>(answer)?;
                if response.error_code == 0 && commit {
                    desk.oracle.books().note_commit(self.transfer, true);
                }
                let is_repeated = self.steps.get(1) == Some(&step);
                if response.error_code == 0 && !is_repeated {
                    desk.oracle.count(if commit {
                        "transactions committed"
                    } else {
                        "transactions aborted"
                    });
                    if self.is_second_protocol {
                        self.enter_epoch((response.producer_id, response.producer_epoch), desk);
                    }
                }
                response.error_code
            }
            Step::FetchOffset => self.check_offset(&desk.read(answer)?, desk)?,
            Step::FallSilent => return None,
        })
    }

    /// Checks the fetched offsets, and returns the response's error code.
    fn check_offset(&self, response: &OffsetFetchResponse, desk: &mut Desk<'_>) -> Option<i16> {
        if response.error_code != 0 {
            return Some(response.error_code);
        }
        let partitions = &response.topics.first()?.partitions;
        let is_old = |offset: i64| usize::try_from(offset) != Ok(self.transfer);
        let found =
            partitions.iter().find(|one| is_old(one.committed_offset)).or(partitions.first())?;
        // A deposed coordinator may return an old offset.
        if found.error_code == 0 && is_old(found.committed_offset) && self.is_undisturbed(desk) {
            let told = format!(
                "offset {} after the commit of transfer {}",
                found.committed_offset, self.transfer
            );
            desk.oracle.violated("a stable offset has all confirmed commits", told);
        }
        Some(found.error_code)
    }

    /// Whether neither a fault nor another teller has affected the transfer.
    fn is_undisturbed(&self, desk: &Desk<'_>) -> bool {
        self.sound_since.is_some_and(|since| {
            desk.oracle.is_calm_for(desk.now() - since) && !desk.oracle.may_time_out_early(since)
        })
    }

    fn enter_epoch(&mut self, producer: (i64, i16), desk: &mut Desk<'_>) {
        if self.producer.1 == LAST_EPOCH && producer.0 != self.producer.0 {
            desk.oracle.count("overflows of producer epochs");
        }
        desk.oracle.books().note_producer(self.id(), producer.0);
        self.producer = producer;
        self.sequences.clear();
    }

    /// Abandons the transfer, like a program that restarts.
    fn start_again(&mut self) {
        self.steps = [Step::Find(TRANSACTION), Step::Init].into();
    }

    fn pause(&mut self, max_ms: u64, desk: &mut Desk<'_>) {
        self.not_before = desk.now() + desk.random.below(max_ms) * crate::agenda::MS;
    }

    fn refused(&mut self, step: Step, error: Option<ErrorCode>, desk: &mut Desk<'_>) {
        let told = format!("{}: {step:?} of transfer {}: {error:?}", self.name(), self.transfer);
        let is_replaced = desk.oracle.books().has_replaced(self.id(), self.producer.0);
        match error {
            // A coordinator remembers only the last two producer ids. The tellers may have seen only one of them.
            Some(ErrorCode::InvalidProducerIdMapping) if is_replaced => self.start_again(),
            // A deposed coordinator does not know the ids that its successor has given out.
            Some(ErrorCode::InvalidProducerIdMapping)
                if desk.oracle.had_deposed_coordinator(self.asked_at) =>
            {
                self.start_again()
            }
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => {
                self.look_again(step)
            }
            Some(ErrorCode::ConcurrentTransactions) => {
                let held = desk.now() - *self.held_since.get_or_insert(desk.now());
                if held > MARKERS_MAX && desk.oracle.is_calm_for(MARKERS_MAX) {
                    desk.oracle.violated("a decided transaction is completed soon", told);
                }
            }
            Some(error) if error.is_retriable() => {}
            // The last two errors come from a deposed coordinator, or follow a transaction timeout.
            Some(
                ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable,
            ) if !self.is_undisturbed(desk) => {
                self.start_again();
                return self.pause(FENCED_PAUSE_MAX_MS, desk);
            }
            // The log does not keep the epoch from before a timeout, as in Apache Kafka.
            Some(ErrorCode::ProducerFenced)
                if step == Step::Resume
                    && self.sound_since.is_some_and(|since| {
                        desk.oracle.has_coordinator_moved(self.id(), since)
                    }) =>
            {
                self.start_again()
            }
            _ => desk.oracle.violated("a sound transaction is not refused", told),
        }
        self.pause(2 * RETRY_MS, desk);
    }
}

fn code_of(response: &ProduceResponse) -> Option<i16> {
    Some(response.responses.first()?.partition_responses.first()?.error_code)
}

fn ask<R: Request>(request: &R, version: i16, desk: &mut Desk<'_>) -> Option<bool> {
    desk.version::<R>()?;
    Some(desk.send(request, version, 0))
}

impl Workload for Teller {
    fn name(&self) -> String {
        format!("teller {}", self.number)
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut Desk<'_>) {}

    fn answered(&mut self, _: u64, answer: Answer, desk: &mut Desk<'_>) {
        self.waits = false;
        desk.oracle.count_operation();
        let Some(step) = self.steps.front().copied() else { return };
        let error = self.read(step, answer, desk).and_then(ErrorCode::from_code);
        self.held_since.take_if(|_| error != Some(ErrorCode::ConcurrentTransactions));
        match error {
            Some(ErrorCode::None) => drop(self.steps.pop_front()),
            error => self.refused(step, error, desk),
        }
        if self.steps.is_empty() && desk.random.per_mille(500) {
            self.pause(self.pause_max_ms, desk);
        }
        desk.wake_after_ms(0);
    }

    fn failed(&mut self, _: u64, _: &mut Desk<'_>) {
        self.waits = false;
        let Some(step) = self.steps.front().copied() else { return };
        match step {
            Step::Create | Step::Find(_) => {}
            // In protocol V1 a late request could join or end the next transaction (KAFKA-17754).
            _ if !self.is_second_protocol => self.start_again(),
            step => self.look_again(step),
        }
    }

    /// A teller may stop in the middle of a transfer, and let its transaction time out.
    fn wake(&mut self, desk: &mut Desk<'_>) {
        desk.oracle.books().note_teller(self.number, !self.is_done());
        if !self.winding_down {
            self.turn(desk);
        }
        if !self.is_done() {
            desk.wake_after_ms(RETRY_MS);
        }
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        (!self.winding_down || self.waits).then(|| "an answer".to_owned())
    }
}
