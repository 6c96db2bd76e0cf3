//! Sets up the share group and produces the job records that it consumes. A batch with an unknown outcome is never
//! retried.

use super::{
    DEAD_LETTER_PARTITIONS, DEAD_LETTER_TOPIC, GROUP_ID, JobsPlan, RETRY_MS, TOPIC, key_of,
    record_event,
};
use crate::agenda::{MS, Micros};
use crate::client::administrator::{
    TIMEOUT_MS, check_error_code, create_topics_request, send_request,
};
use crate::client::bank::{TRANSACTION, coordinator_in, find_coordinator_request};
use crate::client::records::batch_with;
use crate::client::workload::{Role, Workload, WorkloadContext};
use crate::machine::Clock;
use crate::network::MachineId;
use headwater_client::admin::ConfigResourceKind;
use headwater_client::internal::core::RawResponse;
use headwater_history::{Record, ShareEvent, Value};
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
/// This Produce version still uses topic names, and adds partitions to the transaction implicitly.
const PRODUCE_VERSION: i16 = 12;
/// The longest pause between two batches or transactions.
const PAUSE_MAX: Micros = 400 * MS;

#[derive(Clone, Copy, Debug)]
enum Step {
    CreateDeadLetterTopic,
    Configure,
    /// Creates the jobs topic. This follows `Configure`, so a broker that knows the topic also knows the group's
    /// settings.
    CreateJobs,
    FindCoordinator,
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

/// A client that sets up the share group and produces its jobs.
#[derive(Debug)]
pub struct Submitter {
    plan: JobsPlan,
    pause_max: Micros,
    /// The remaining steps. The first one is in flight or being retried.
    steps: VecDeque<Step>,
    is_in_flight: bool,
    not_before: Micros,
    coordinator: MachineId,
    producer: (i64, i16),
    /// The records of the open transaction.
    written: Vec<Record>,
    winding_down: bool,
}

impl Submitter {
    /// Creates the client that produces the jobs. Its pauses between batches are multiplied by `slowdown`.
    pub fn new(plan: JobsPlan, slowdown: u64) -> Self {
        let steps = [
            Step::CreateDeadLetterTopic,
            Step::Configure,
            Step::CreateJobs,
            Step::FindCoordinator,
            Step::Init,
        ];
        Self {
            plan,
            pause_max: PAUSE_MAX * slowdown,
            steps: steps.into(),
            is_in_flight: false,
            not_before: 0,
            coordinator: MachineId(0),
            producer: (-1, -1),
            written: Vec::new(),
            winding_down: false,
        }
    }

    /// Queues the steps that write the next jobs. All base sequences are 0, because each transaction has its own epoch
    /// and at most one batch per partition.
    fn plan_jobs(&mut self, context: &mut WorkloadContext<'_>) {
        let is_transactional = context.random.per_mille(400);
        for partition in 0..self.plan.partitions {
            if context.random.below(self.plan.partitions.unsigned_abs().into()) == 0 {
                let count = context.random.pick(&[1, 1, 3, 8, 30]).copied().unwrap_or(1);
                let first = context.oracle.draw_values(count);
                let batch = Batch { partition, first, count, is_transactional };
                self.steps.push_back(Step::Write(batch));
            }
        }
        if is_transactional && !self.steps.is_empty() {
            self.steps.push_back(Step::End { commits: context.random.per_mille(700) });
        }
    }

    /// Sends the request for `step`, and returns whether it is in flight.
    fn send(&self, step: Step, context: &mut WorkloadContext<'_>) -> bool {
        let (producer_id, producer_epoch) = self.producer;
        if matches!(step, Step::Init | Step::End { .. }) {
            context.route_to(self.coordinator);
        }
        match step {
            Step::CreateDeadLetterTopic => {
                self.create(DEAD_LETTER_TOPIC, DEAD_LETTER_PARTITIONS, context)
            }
            Step::Configure => send_request(&self.group_settings(), context),
            Step::CreateJobs => self.create(TOPIC, self.plan.partitions, context),
            Step::FindCoordinator => {
                send_request(&find_coordinator_request(TRANSACTION, TRANSACTIONAL_ID), context)
            }
            Step::Init => {
                let request = InitProducerIdRequest {
                    transactional_id: Some(TRANSACTIONAL_ID.into()),
                    transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
                    producer_id: -1,
                    producer_epoch: -1,
                    ..Default::default()
                };
                context.send(&request, 5, 0)
            }
            Step::Write(batch) => self.write(batch, context).is_some(),
            Step::End { commits } => {
                let request = EndTxnRequest {
                    transactional_id: TRANSACTIONAL_ID.into(),
                    producer_id,
                    producer_epoch,
                    committed: commits,
                    ..Default::default()
                };
                let is_sent = context.send(&request, 5, 0);
                for record in self.written.iter().filter(|_| is_sent && commits) {
                    record_event(ShareEvent::Send(record.key, record.value), context);
                }
                is_sent
            }
        }
    }

    fn create(&self, name: &str, partitions: i32, context: &mut WorkloadContext<'_>) -> bool {
        let configs = vec![
            ("min.insync.replicas", self.plan.min_in_sync.to_string()),
            ("internal.segment.bytes", "100000".to_owned()),
            ("errors.deadletterqueue.group.enable", (name == DEAD_LETTER_TOPIC).to_string()),
        ];
        send_request(
            &create_topics_request(
                name,
                partitions.unsigned_abs().into(),
                self.plan.replicas,
                configs,
            ),
            context,
        )
    }

    fn group_settings(&self) -> IncrementalAlterConfigsRequest {
        let settings = [
            ("share.auto.offset.reset", "earliest".to_owned()),
            ("share.isolation.level", "read_committed".to_owned()),
            ("share.delivery.count.limit", self.plan.delivery_limit.to_string()),
            ("share.partition.max.record.locks", self.plan.record_locks.to_string()),
            ("share.record.lock.duration.ms", (self.plan.lock / MS).to_string()),
            ("errors.deadletterqueue.topic.name", DEAD_LETTER_TOPIC.to_owned()),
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

    /// Sends a batch of jobs to its partition's leader. Returns `None` if the batch cannot be sent now.
    fn write(&self, batch: Batch, context: &mut WorkloadContext<'_>) -> Option<()> {
        let Batch { partition: index, first, count, is_transactional: transactional } = batch;
        context.route_to_leader_of(TOPIC, index)?;
        let (id, epoch) = (ProducerId(self.producer.0), ProducerEpoch(self.producer.1));
        let producer = transactional.then_some(ProducerStamp { id, epoch, base_sequence: 0 });
        let options = BatchOptions { producer, transactional, ..Default::default() };
        let bytes = batch_with(options, first, count, Clock::default().now(context.now()).wall_ms)?;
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
        context.send(&request, PRODUCE_VERSION, 0).then_some(())?;
        let event = if transactional { ShareEvent::Write } else { ShareEvent::Send };
        batch.values().for_each(|value| record_event(event(key_of(index), value), context));
        Some(())
    }

    /// Handles the response to a step, and returns its error code.
    fn handle_response(
        &mut self,
        step: Step,
        answer: RawResponse,
        context: &mut WorkloadContext<'_>,
    ) -> Option<i16> {
        Some(match step {
            Step::CreateDeadLetterTopic | Step::CreateJobs => {
                let code = context.read::<CreateTopicsResponse>(answer)?.topics.first()?.error_code;
                let exists = ErrorCode::TopicAlreadyExists;
                check_error_code(ErrorCode::from_code(code), &[exists], "CreateTopics", context);
                if code == exists.code() { 0 } else { code }
            }
            Step::Configure => {
                let response = context.read::<IncrementalAlterConfigsResponse>(answer)?;
                let code = response.responses.first()?.error_code;
                check_error_code(
                    ErrorCode::from_code(code),
                    &[],
                    "IncrementalAlterConfigs",
                    context,
                );
                code
            }
            Step::FindCoordinator => {
                self.coordinator = coordinator_in(&context.read(answer)?)?;
                0
            }
            Step::Init => {
                let response = context.read::<InitProducerIdResponse>(answer)?;
                self.producer = (response.producer_id, response.producer_epoch);
                response.error_code
            }
            Step::Write(batch) => {
                let response = context.read::<ProduceResponse>(answer)?;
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
                        self.record_stored(context);
                    }
                }
                result.error_code
            }
            Step::End { commits } => {
                let response = context.read::<EndTxnResponse>(answer)?;
                if response.error_code == 0 {
                    self.producer = (response.producer_id, response.producer_epoch);
                    if !commits {
                        context.oracle.count_many("jobs aborted", self.written.len() as u64);
                        self.written.clear();
                    }
                    self.record_stored(context);
                }
                response.error_code
            }
        })
    }

    fn record_stored(&mut self, context: &mut WorkloadContext<'_>) {
        self.written.drain(..).for_each(|record| record_event(ShareEvent::Stored(record), context));
    }

    /// Handles a failure of the current step. Transaction errors are not checked here, because the bank workload checks
    /// them.
    fn handle_failure(&mut self, context: &WorkloadContext<'_>) {
        self.not_before = context.now() + RETRY_MS * MS;
        match self.steps.front() {
            Some(Step::Write(Batch { is_transactional: false, .. })) => {
                self.steps.pop_front();
            }
            Some(Step::Init | Step::Write(_) | Step::End { .. }) => {
                self.written.clear();
                self.steps = [Step::FindCoordinator, Step::Init].into();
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

    fn ready(&mut self, _: &mut WorkloadContext<'_>) {}

    fn answered(&mut self, _: u64, response: RawResponse, context: &mut WorkloadContext<'_>) {
        self.is_in_flight = false;
        context.oracle.count_operation();
        let Some(step) = self.steps.front().copied() else { return };
        match self.handle_response(step, response, context).and_then(ErrorCode::from_code) {
            Some(ErrorCode::None) => {
                self.steps.pop_front();
            }
            Some(ErrorCode::ConcurrentTransactions) => {
                self.not_before = context.now() + RETRY_MS * MS
            }
            _ => self.handle_failure(context),
        }
        if self.steps.is_empty() {
            self.not_before = context.now() + context.random.below(self.pause_max);
        }
        context.wake_after_ms(0);
    }

    fn failed(&mut self, _: u64, context: &mut WorkloadContext<'_>) {
        self.is_in_flight = false;
        self.handle_failure(context);
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        if self.is_done() {
            context.oracle.jobs().is_submitted = true;
            return;
        }
        context.wake_after_ms(RETRY_MS);
        if self.is_in_flight || context.now() < self.not_before {
            return;
        }
        if self.steps.is_empty() {
            self.plan_jobs(context);
        }
        let Some(step) = self.steps.front().copied() else { return };
        self.is_in_flight = self.send(step, context);
        if !self.is_in_flight {
            self.handle_failure(context);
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
