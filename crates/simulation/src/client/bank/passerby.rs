//! A producer that writes only once. The partition must then expire its producer state.

use super::{RETRY_MS, TOPIC, one_record, turn_to_leader};
use crate::client::desk::{Desk, Role, Workload};
use headwater_client::core::Answer;
use headwater_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, TopicRequest,
};
use headwater_protocol::messages::produce::ProduceResponse;
use headwater_protocol::records::{BatchOptions, ProducerStamp};
use headwater_types::{ProducerEpoch, ProducerId};

/// Higher than any producer id that a run allocates.
const FIRST_ID: i64 = 1 << 40;

/// The partition of the bank that it writes to.
const PARTITION: i32 = 0;

/// Pause between two requests, in ms.
const PAUSE_MS: u64 = 10 * RETRY_MS;

/// A producer that writes one record, and then waits for its producer id to expire.
#[derive(Debug, Default)]
pub struct Passerby {
    stage: Stage,
    /// Each attempt uses a new producer id, because a partition accepts the same batch again once its producer id has
    /// expired.
    attempts: i64,
    waits: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Writes,
    IsKnown,
    Done,
}

impl Passerby {
    /// Returns whether a request is in flight.
    fn send(&mut self, desk: &mut Desk<'_>) -> Option<bool> {
        turn_to_leader(PARTITION, desk).then_some(())?;
        desk.version::<DescribeProducersRequest>()?;
        if self.stage == Stage::IsKnown {
            let partition_indexes = vec![PARTITION];
            let topic =
                TopicRequest { name: TOPIC.into(), partition_indexes, ..Default::default() };
            let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
            return Some(desk.send(&request, 0, 0));
        }
        self.attempts += 1;
        let id = ProducerId(FIRST_ID + self.attempts);
        let producer = Some(ProducerStamp { id, epoch: ProducerEpoch(0), base_sequence: 0 });
        let request =
            one_record(PARTITION, BatchOptions { producer, ..Default::default() }, 0, desk)?;
        Some(desk.send(&request, 11, 0))
    }

    /// Returns the next stage after a response.
    fn read(&self, answer: Answer, desk: &mut Desk<'_>) -> Option<Stage> {
        if self.stage != Stage::IsKnown {
            let response = desk.read::<ProduceResponse>(answer)?;
            let code = response.responses.first()?.partition_responses.first()?.error_code;
            return (code == 0).then_some(Stage::IsKnown);
        }
        let response = desk.read::<DescribeProducersResponse>(answer)?;
        let partition = response.topics.first()?.partitions.first()?;
        let is_known = partition.active_producers.iter().any(|one| one.producer_id > FIRST_ID);
        (partition.error_code == 0 && !is_known).then_some(Stage::Done)
    }
}

impl Workload for Passerby {
    fn name(&self) -> String {
        "the passerby".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut Desk<'_>) {}

    fn answered(&mut self, _: u64, answer: Answer, desk: &mut Desk<'_>) {
        self.waits = false;
        if self.stage != Stage::Done {
            self.stage = self.read(answer, desk).unwrap_or(self.stage);
        }
    }

    fn failed(&mut self, _: u64, _: &mut Desk<'_>) {
        self.waits = false;
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        if self.stage == Stage::Done {
            return;
        }
        if !self.waits {
            self.waits = self.send(desk).unwrap_or(false);
        }
        desk.wake_after_ms(PAUSE_MS);
    }

    /// Gives up an unfinished write, because the topic may not exist.
    fn wind_down(&mut self) {
        if self.stage == Stage::Writes {
            self.stage = Stage::Done;
        }
    }

    fn missing(&self) -> Option<String> {
        (self.stage != Stage::Done).then(|| "the expiry of its producer id".to_owned())
    }
}
