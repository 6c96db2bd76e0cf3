//! A writer that sets and deletes keys in compacted topics of a cluster. Compaction removes old values and tombstones
//! within seconds, so a replica that is away can miss them. No client reads the topics: their replicas are compared.

use super::administrator::{TIMEOUT_MS, ask, creation, expect};
use super::desk::{Desk, Role, Workload};
use super::producer::is_retriable;
use crate::faults::Hazard;
use crate::machine::Clock;
use headwater_client::core::Answer;
use headwater_protocol::messages::create_topics::CreateTopicsResponse;
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_protocol::wire::Records;
use headwater_types::{ErrorCode, TopicId};

/// The table that allows unclean elections.
pub const UNCLEAN_TABLE: &str = "table-unclean";
const TABLES: [&str; 2] = ["table-clean", UNCLEAN_TABLE];

/// Time between two batches, in ms.
const EVERY_MS: u64 = 250;
const BATCH_RECORDS: usize = 4;
/// Keys that are written at a time. Each batch retires the oldest one, so no later record hides a wrong value.
const LIVE_KEYS: u64 = 20;

/// The writer.
#[derive(Debug)]
pub struct Tables {
    hazard: Hazard,
    every_ms: u64,
    first_key: u64,
    under_way: Option<Task>,
    winding_down: bool,
}

#[derive(Clone, Copy, Debug)]
enum Task {
    Create,
    Write,
}

impl Tables {
    /// A writer whose topics do not exist yet. Its pauses are multiplied by `slowdown`.
    pub fn new(hazard: Hazard, slowdown: u64) -> Self {
        Self {
            hazard,
            every_ms: EVERY_MS * slowdown,
            first_key: 0,
            under_way: None,
            winding_down: false,
        }
    }

    fn begin(&mut self, desk: &mut Desk<'_>) -> Option<Task> {
        let name = *desk.random.pick(&TABLES)?;
        match desk.oracle.image()?.topic_id(name) {
            Some(topic) => self.write(topic, desk),
            None => self.create(name, desk),
        }
    }

    fn create(&self, name: &str, desk: &mut Desk<'_>) -> Option<Task> {
        let is_unclean = name == UNCLEAN_TABLE;
        let configs = vec![
            ("cleanup.policy", "compact".to_owned()),
            ("internal.segment.bytes", "1024".to_owned()),
            ("min.cleanable.dirty.ratio", "0.01".to_owned()),
            ("delete.retention.ms", desk.random.below(2_000).to_string()),
            ("min.insync.replicas", self.hazard.copies_min().to_string()),
            ("unclean.leader.election.enable", is_unclean.to_string()),
        ];
        // With two replicas it happens more often that none is in sync.
        let replicas = if is_unclean { 2 } else { desk.oracle.machines().min(3) };
        ask(&creation(name, 1, replicas, configs), desk).then_some(Task::Create)
    }

    fn write(&mut self, topic_id: TopicId, desk: &mut Desk<'_>) -> Option<Task> {
        desk.turn_to(desk.oracle.leader(topic_id, 0)?);
        let timestamp = Clock::default().now(desk.now()).wall_ms;
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for _ in 0..BATCH_RECORDS {
            let key = (self.first_key + desk.random.below(LIVE_KEYS)).to_be_bytes();
            let value = desk.random.bytes().repeat(5);
            let value = desk.random.per_mille(600).then_some(value.as_slice());
            batch.push(NewRecord { timestamp, key: Some(&key), value, headers: &[] }).ok()?;
        }
        let records = Some(Records::in_memory(batch.finish().ok()?.into_bytes()));
        let partition_data = vec![PartitionProduceData { index: 0, records, ..Default::default() }];
        let topic_data = vec![TopicProduceData { topic_id, partition_data, ..Default::default() }];
        let request =
            ProduceRequest { acks: 1, timeout_ms: TIMEOUT_MS, topic_data, ..Default::default() };
        let is_sent = ask(&request, desk);
        self.first_key += u64::from(is_sent);
        is_sent.then_some(Task::Write)
    }
}

impl Workload for Tables {
    fn name(&self) -> String {
        "writer of tables".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut Desk<'_>) {}

    fn answered(&mut self, _: u64, answer: Answer, desk: &mut Desk<'_>) {
        desk.oracle.count_operation();
        match self.under_way.take() {
            Some(Task::Create) => {
                let Some(response) = desk.read::<CreateTopicsResponse>(answer) else { return };
                let code =
                    response.topics.first().and_then(|one| ErrorCode::from_code(one.error_code));
                expect(code, &[ErrorCode::TopicAlreadyExists], "CreateTopics", desk);
            }
            Some(Task::Write) => {
                let Some(response) = desk.read::<ProduceResponse>(answer) else { return };
                let first =
                    response.responses.first().and_then(|one| one.partition_responses.first());
                let code = first.and_then(|one| ErrorCode::from_code(one.error_code));
                if !code.is_some_and(|code| code == ErrorCode::None || is_retriable(code)) {
                    desk.oracle
                        .violated("a sound batch is not refused", format!("a table: {code:?}"));
                }
            }
            None => {}
        }
    }

    fn failed(&mut self, _: u64, _: &mut Desk<'_>) {
        self.under_way = None;
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        if self.winding_down {
            return;
        }
        if self.under_way.is_none() {
            self.under_way = self.begin(desk);
        }
        desk.wake_after_ms(self.every_ms);
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn missing(&self) -> Option<String> {
        (!self.winding_down || self.under_way.is_some()).then(|| "an answer".to_owned())
    }
}
