//! Sets the group up, and writes its jobs. It never retries a batch whose outcome is unknown.

use super::{GROUP_ID, JobsPlan, LETTERS_PARTITIONS, LETTERS_TOPIC, RETRY_MS, TOPIC, key_of, note};
use crate::agenda::{MS, Micros};
use crate::client::administrator::{TIMEOUT_MS, ask, creation, expect};
use crate::client::bank::{TRANSACTION, found, search};
use crate::client::desk::{Desk, Role, Workload};
use crate::client::records::batch_with;
use crate::machine::Clock;
use crate::network::MachineId;
use headwater_client::core::Answer;
use headwater_client::core::admin::ConfigResourceKind;
use headwater_history::internal::ShareEvent;
use headwater_history::{Record, Value};
use headwater_protocol::messages::create_topics::CreateTopicsResponse;
use headwater_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use headwater_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use headwater_protocol::messages::init_producer_id::{
    InitProducerIdRequest, InitProducerIdResponse,
};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use headwater_protocol::records::{BatchOptions, ProducerStamp};
use headwater_protocol::wire::Records;
use headwater_types::{ErrorCode, Offset, ProducerEpoch, ProducerId};
use std::collections::VecDeque;

const TRANSACTIONAL_ID: &str = "submitter";
const TRANSACTION_TIMEOUT_MS: i32 = 4_000;
/// This version still uses topic names, and adds partitions to the transaction implicitly.
const PRODUCE_VERSION: i16 = 12;
/// The longest pause between two batches or transactions.
const PAUSE_MAX: Micros = 400 * MS;

#[derive(Clone, Copy, Debug)]
enum Step {
    CreateLetters,
    Configure,
    /// This is the last setup step, so a broker that knows the jobs topic also knows the group's settings.
    CreateJobs,
    Find,
    Init,
    Write(Batch),
    End {
        commits: bool,
    },
}

#[derive(Clone, Copy, Debug)]
struct Batch {
    partition: i32,
    first: u64,
    count: u64,
    is_transactional: bool,
}

impl Batch {
    fn values(self) -> impl Iterator<Item = Value> {
        (self.first..self.first + self.count).map(Value)
    }
}

/// The submitter.
#[derive(Debug)]
pub struct Submitter {
    plan: JobsPlan,
    pause_max: Micros,
    /// The remaining steps. The first one is in flight or being retried.
    steps: VecDeque<Step>,
    waits: bool,
    not_before: Micros,
    coordinator: MachineId,
    producer: (i64, i16),
    /// The records of the open transaction.
    written: Vec<Record>,
    winding_down: bool,
}

impl Submitter {
    /// A submitter whose pauses are multiplied by `slowdown`.
    pub fn new(plan: JobsPlan, slowdown: u64) -> Self {
        let steps =
            [Step::CreateLetters, Step::Configure, Step::CreateJobs, Step::Find, Step::Init];
        Self {
            plan,
            pause_max: PAUSE_MAX * slowdown,
            steps: steps.into(),
            waits: false,
            not_before: 0,
            coordinator: MachineId(0),
            producer: (-1, -1),
            written: Vec::new(),
            winding_down: false,
        }
    }

    /// Each transaction has an epoch of its own, and at most one batch in a partition. So all sequences are 0.
    fn plan_jobs(&mut self, desk: &mut Desk<'_>) {
        let is_transactional = desk.random.per_mille(400);
        for partition in 0..self.plan.partitions {
            if desk.random.below(self.plan.partitions.unsigned_abs().into()) == 0 {
                let count = desk.random.pick(&[1, 1, 3, 8, 30]).copied().unwrap_or(1);
                let first = desk.oracle.draw_values(count);
                let batch = Batch { partition, first, count, is_transactional };
                self.steps.push_back(Step::Write(batch));
            }
        }
        if is_transactional && !self.steps.is_empty() {
            self.steps.push_back(Step::End { commits: desk.random.per_mille(700) });
        }
    }

    /// Returns whether a request is in flight.
    fn send(&self, step: Step, desk: &mut Desk<'_>) -> bool {
        let (producer_id, producer_epoch) = self.producer;
        if matches!(step, Step::Init | Step::End { .. }) {
            desk.turn_to(self.coordinator);
        }
        match step {
            Step::CreateLetters => self.create(LETTERS_TOPIC, LETTERS_PARTITIONS, desk),
            Step::Configure => ask(&self.group_settings(), desk),
            Step::CreateJobs => self.create(TOPIC, self.plan.partitions, desk),
            Step::Find => ask(&search(TRANSACTION, TRANSACTIONAL_ID), desk),
            Step::Init => {
                let request = InitProducerIdRequest {
                    transactional_id: Some(TRANSACTIONAL_ID.into()),
                    transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
                    producer_id: -1,
                    producer_epoch: -1,
                    ..Default::default()
                };
                desk.send(&request, 5, 0)
            }
            Step::Write(batch) => self.write(batch, desk).is_some(),
            Step::End { commits } => {
                let request = EndTxnRequest {
                    transactional_id: TRANSACTIONAL_ID.into(),
                    producer_id,
                    producer_epoch,
                    committed: commits,
                    ..Default::default()
                };
                let is_sent = desk.send(&request, 5, 0);
                for record in self.written.iter().filter(|_| is_sent && commits) {
                    note(ShareEvent::Send(record.key, record.value), desk);
                }
                is_sent
            }
        }
    }

    fn create(&self, name: &str, partitions: i32, desk: &mut Desk<'_>) -> bool {
        let configs = vec![
            ("min.insync.replicas", self.plan.min_in_sync.to_string()),
            ("internal.segment.bytes", "100000".to_owned()),
            ("errors.deadletterqueue.group.enable", (name == LETTERS_TOPIC).to_string()),
        ];
        ask(&creation(name, partitions.unsigned_abs().into(), self.plan.replicas, configs), desk)
    }

    fn group_settings(&self) -> IncrementalAlterConfigsRequest {
        let settings = [
            ("share.auto.offset.reset", "earliest".to_owned()),
            ("share.isolation.level", "read_committed".to_owned()),
            ("share.delivery.count.limit", self.plan.delivery_limit.to_string()),
            ("share.partition.max.record.locks", self.plan.record_locks.to_string()),
            ("share.record.lock.duration.ms", (self.plan.lock / MS).to_string()),
            ("errors.deadletterqueue.topic.name", LETTERS_TOPIC.to_owned()),
            ("errors.deadletterqueue.copy.record.enable", "true".to_owned()),
        ];
        let configs = settings.map(|(name, value)| AlterableConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        });
        let resource = AlterConfigsResource {
            resource_type: ConfigResourceKind::Group.code(),
            resource_name: GROUP_ID.into(),
            configs: configs.into(),
            ..Default::default()
        };
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }
    }

    /// Returns `None` if the batch cannot be sent now.
    fn write(&self, batch: Batch, desk: &mut Desk<'_>) -> Option<()> {
        let Batch { partition: index, first, count, is_transactional: transactional } = batch;
        desk.turn_to_leader_of(TOPIC, index)?;
        let (id, epoch) = (ProducerId(self.producer.0), ProducerEpoch(self.producer.1));
        let producer = transactional.then_some(ProducerStamp { id, epoch, base_sequence: 0 });
        let options = BatchOptions { producer, transactional, ..Default::default() };
        let bytes = batch_with(options, first, count, Clock::default().now(desk.now()).wall_ms)?;
        let records = Some(Records::in_memory(bytes));
        let partition_data = vec![PartitionProduceData { index, records, ..Default::default() }];
        let topic = TopicProduceData { name: TOPIC.into(), partition_data, ..Default::default() };
        let request = ProduceRequest {
            transactional_id: transactional.then(|| TRANSACTIONAL_ID.into()),
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data: vec![topic],
            ..Default::default()
        };
        desk.send(&request, PRODUCE_VERSION, 0).then_some(())?;
        let event = if transactional { ShareEvent::Write } else { ShareEvent::Send };
        batch.values().for_each(|value| note(event(key_of(index), value), desk));
        Some(())
    }

    /// Handles the response to a step, and returns its error code.
    fn read(&mut self, step: Step, answer: Answer, desk: &mut Desk<'_>) -> Option<i16> {
        Some(match step {
            Step::CreateLetters | Step::CreateJobs => {
                let code = desk.read::<CreateTopicsResponse>(answer)?.topics.first()?.error_code;
                let exists = ErrorCode::TopicAlreadyExists;
                expect(ErrorCode::from_code(code), &[exists], "CreateTopics", desk);
                if code == exists.code() { 0 } else { code }
            }
            Step::Configure => {
                let response = desk.read::<IncrementalAlterConfigsResponse>(answer)?;
                let code = response.responses.first()?.error_code;
                expect(ErrorCode::from_code(code), &[], "IncrementalAlterConfigs", desk);
                code
            }
            Step::Find => {
                self.coordinator = found(&desk.read(answer)?)?;
                0
            }
            Step::Init => {
                let response = desk.read::<InitProducerIdResponse>(answer)?;
                self.producer = (response.producer_id, response.producer_epoch);
                response.error_code
            }
            Step::Write(batch) => {
                let response = desk.read::<ProduceResponse>(answer)?;
                let result = response.responses.first()?.partition_responses.first()?;
                if result.error_code == 0 {
                    let key = key_of(batch.partition);
                    let placed = batch.values().zip((result.base_offset..).map(Offset));
                    self.written.extend(placed.map(|(value, offset)| Record {
                        key,
                        offset,
                        value,
                    }));
                    if !batch.is_transactional {
                        self.note_stored(desk);
                    }
                }
                result.error_code
            }
            Step::End { commits } => {
                let response = desk.read::<EndTxnResponse>(answer)?;
                if response.error_code == 0 {
                    self.producer = (response.producer_id, response.producer_epoch);
                    if !commits {
                        desk.oracle.count_many("jobs aborted", self.written.len() as u64);
                        self.written.clear();
                    }
                    self.note_stored(desk);
                }
                response.error_code
            }
        })
    }

    fn note_stored(&mut self, desk: &mut Desk<'_>) {
        self.written.drain(..).for_each(|record| note(ShareEvent::Stored(record), desk));
    }

    /// Handles a failure of the current step. Transaction errors are not checked here, because the bank workload checks
    /// them.
    fn give_up(&mut self, desk: &Desk<'_>) {
        self.not_before = desk.now() + RETRY_MS * MS;
        match self.steps.front() {
            Some(Step::Write(Batch { is_transactional: false, .. })) => {
                self.steps.pop_front();
            }
            Some(Step::Init | Step::Write(_) | Step::End { .. }) => {
                self.written.clear();
                self.steps = [Step::Find, Step::Init].into();
            }
            _ => {}
        }
    }
}

impl Workload for Submitter {
    fn name(&self) -> String {
        "the submitter of jobs".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut Desk<'_>) {}

    fn answered(&mut self, _: u64, answer: Answer, desk: &mut Desk<'_>) {
        self.waits = false;
        desk.oracle.count_operation();
        let Some(step) = self.steps.front().copied() else { return };
        match self.read(step, answer, desk).and_then(ErrorCode::from_code) {
            Some(ErrorCode::None) => {
                self.steps.pop_front();
            }
            Some(ErrorCode::ConcurrentTransactions) => self.not_before = desk.now() + RETRY_MS * MS,
            _ => self.give_up(desk),
        }
        if self.steps.is_empty() {
            self.not_before = desk.now() + desk.random.below(self.pause_max);
        }
        desk.wake_after_ms(0);
    }

    fn failed(&mut self, _: u64, desk: &mut Desk<'_>) {
        self.waits = false;
        self.give_up(desk);
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        if self.is_done() {
            desk.oracle.jobs().is_submitted = true;
            return;
        }
        desk.wake_after_ms(RETRY_MS);
        if self.waits || desk.now() < self.not_before {
            return;
        }
        if self.steps.is_empty() {
            self.plan_jobs(desk);
        }
        let Some(step) = self.steps.front().copied() else { return };
        self.waits = self.send(step, desk);
        if !self.waits {
            self.give_up(desk);
        }
    }

    /// The submitter ends its open transaction before it stops.
    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        (!self.winding_down || !self.steps.is_empty()).then(|| format!("{:?}", self.steps.front()))
    }
}
