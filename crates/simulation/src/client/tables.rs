//! A workload that sets and deletes keys in a cluster's compacted topics. Compaction removes old values and tombstones
//! within seconds, so an offline replica can miss them. The topics are verified by comparing their replicas, not by
//! consuming them.

use super::administrator::{TIMEOUT_MS, check_error_code, create_topics_request, send_request};
use super::producer::is_retriable;
use super::workload::{Role, Workload, WorkloadContext};
use crate::faults::Hazard;
use crate::machine::Clock;
use headwater_client::internal::core::RawResponse;
use headwater_protocol::messages::create_topics::CreateTopicsResponse;
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_protocol::wire::Records;
use headwater_types::{ErrorCode, TopicId};

/// The compacted topic that allows unclean leader elections.
pub const UNCLEAN_TABLE: &str = "table-unclean";
const TABLES: [&str; 2] = ["table-clean", UNCLEAN_TABLE];

/// Time between two batches, in ms.
const EVERY_MS: u64 = 250;
const BATCH_RECORDS: usize = 4;
/// The size of the sliding window from which the writer picks keys. Each batch retires the oldest key permanently. If a
/// replica holds a wrong value for a retired key, no later write can hide it.
const LIVE_KEYS: u64 = 20;

/// A client that sets and deletes keys in compacted topics.
#[derive(Debug)]
pub struct TableWriter {
    hazard: Hazard,
    every_ms: u64,
    first_key: u64,
    in_flight: Option<Task>,
    winding_down: bool,
}

#[derive(Clone, Copy, Debug)]
enum Task {
    Create,
    Write,
}

impl TableWriter {
    /// Creates a writer, which will create its own topics. Its pauses are multiplied by `slowdown`.
    pub fn new(hazard: Hazard, slowdown: u64) -> Self {
        Self {
            hazard,
            every_ms: EVERY_MS * slowdown,
            first_key: 0,
            in_flight: None,
            winding_down: false,
        }
    }

    fn send_next(&mut self, context: &mut WorkloadContext<'_>) -> Option<Task> {
        let name = *context.random.pick(&TABLES)?;
        match context.oracle.image()?.topic_id(name) {
            Some(topic) => self.write(topic, context),
            None => self.create(name, context),
        }
    }

    fn create(&self, name: &str, context: &mut WorkloadContext<'_>) -> Option<Task> {
        let is_unclean = name == UNCLEAN_TABLE;
        let configs = vec![
            ("cleanup.policy", "compact".to_owned()),
            ("internal.segment.bytes", "1024".to_owned()),
            ("min.cleanable.dirty.ratio", "0.01".to_owned()),
            ("delete.retention.ms", context.random.below(2_000).to_string()),
            ("min.insync.replicas", self.hazard.copies_min().to_string()),
            ("unclean.leader.election.enable", is_unclean.to_string()),
        ];
        // The topic with unclean leader election gets only two replicas, so that it loses its whole ISR more often.
        let replicas = if is_unclean { 2 } else { context.oracle.machines().min(3) };
        send_request(&create_topics_request(name, 1, replicas, configs), context)
            .then_some(Task::Create)
    }

    fn write(&mut self, topic_id: TopicId, context: &mut WorkloadContext<'_>) -> Option<Task> {
        context.route_to(context.oracle.leader(topic_id, 0)?);
        let timestamp = Clock::default().now(context.now()).wall_ms;
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for _ in 0..BATCH_RECORDS {
            let key = (self.first_key + context.random.below(LIVE_KEYS)).to_be_bytes();
            let value = context.random.bytes().repeat(5);
            let value = context.random.per_mille(600).then_some(value.as_slice());
            batch.push(NewRecord { timestamp, key: Some(&key), value, headers: &[] }).ok()?;
        }
        let records = Some(Records::in_memory(batch.finish().ok()?.into_bytes()));
        let partition_data = vec![PartitionProduceData { index: 0, records, ..Default::default() }];
        let topic_data = vec![TopicProduceData { topic_id, partition_data, ..Default::default() }];
        let request =
            ProduceRequest { acks: 1, timeout_ms: TIMEOUT_MS, topic_data, ..Default::default() };
        let is_sent = send_request(&request, context);
        self.first_key += u64::from(is_sent);
        is_sent.then_some(Task::Write)
    }
}

impl Workload for TableWriter {
    fn name(&self) -> String {
        "writer of tables".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut WorkloadContext<'_>) {}

    fn answered(&mut self, _: u64, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        context.oracle.count_operation();
        match self.in_flight.take() {
            Some(Task::Create) => {
                let Some(response) = context.read::<CreateTopicsResponse>(answer) else { return };
                let code =
                    response.topics.first().and_then(|one| ErrorCode::from_code(one.error_code));
                check_error_code(code, &[ErrorCode::TopicAlreadyExists], "CreateTopics", context);
            }
            Some(Task::Write) => {
                let Some(response) = context.read::<ProduceResponse>(answer) else { return };
                let first =
                    response.responses.first().and_then(|one| one.partition_responses.first());
                let code = first.and_then(|one| ErrorCode::from_code(one.error_code));
                if !code.is_some_and(|code| code == ErrorCode::None || is_retriable(code)) {
                    context
                        .oracle
                        .violated("a sound batch is not refused", format!("a table: {code:?}"));
                }
            }
            None => {}
        }
    }

    fn failed(&mut self, _: u64, _: &mut WorkloadContext<'_>) {
        self.in_flight = None;
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        if self.winding_down {
            return;
        }
        if self.in_flight.is_none() {
            self.in_flight = self.send_next(context);
        }
        context.wake_after_ms(self.every_ms);
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        (!self.winding_down || self.in_flight.is_some()).then(|| "an answer".to_owned())
    }
}
