//! A producer that writes only once, to test that the partition expires the state of an idle producer.

use super::{RETRY_MS, TOPIC, one_record, route_to_leader};
use crate::client::workload::{Role, Workload, WorkloadContext};
use headwater_client::internal::core::RawResponse;
use headwater_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, TopicRequest,
};
use headwater_protocol::messages::produce::ProduceResponse;
use headwater_protocol::records::{BatchOptions, ProducerStamp};
use headwater_types::{ProducerEpoch, ProducerId};

/// The base of this producer's self-chosen ids. It is higher than any producer id that the brokers allocate in a
/// simulation run.
const FIRST_ID: i64 = 3 << 61;

/// The partition of the bank topic that this producer writes to.
const PARTITION: i32 = 0;

/// Pause between two requests, in ms.
const PAUSE_MS: u64 = 10 * RETRY_MS;

/// A producer that writes one record, and then waits for its producer id to expire.
#[derive(Debug)]
pub struct OneShotProducer {
    stage: Stage,
    /// The number of write attempts. Each uses a new producer id, because a partition accepts the same batch again once
    /// its producer id has expired.
    attempts: i64,
    is_in_flight: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Writing,
    AwaitingExpiry,
    Done,
}

impl OneShotProducer {
    /// Creates the producer. It does nothing unless idle producers expire during the run.
    pub fn new(do_producers_expire: bool) -> Self {
        let stage = if do_producers_expire { Stage::Writing } else { Stage::Done };
        Self { stage, attempts: 0, is_in_flight: false }
    }

    /// Sends the current stage's request. Returns `Some(true)` if it was sent.
    fn send(&mut self, context: &mut WorkloadContext<'_>) -> Option<bool> {
        route_to_leader(PARTITION, context).then_some(())?;
        context.version::<DescribeProducersRequest>()?;
        if self.stage == Stage::AwaitingExpiry {
            let partition_indexes = vec![PARTITION];
            let topic =
                TopicRequest { name: TOPIC.into(), partition_indexes, ..Default::default() };
            let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
            return Some(context.send(&request, 0, 0));
        }
        self.attempts += 1;
        let id = ProducerId(FIRST_ID + self.attempts);
        let producer = Some(ProducerStamp { id, epoch: ProducerEpoch(0), base_sequence: 0 });
        let request =
            one_record(PARTITION, BatchOptions { producer, ..Default::default() }, 0, context)?;
        Some(context.send(&request, 11, 0))
    }

    /// Returns the next stage after a response.
    fn handle_response(
        &self,
        answer: RawResponse,
        context: &mut WorkloadContext<'_>,
    ) -> Option<Stage> {
        if self.stage != Stage::AwaitingExpiry {
            let response = context.read::<ProduceResponse>(answer)?;
            let code = response.responses.first()?.partition_responses.first()?.error_code;
            return (code == 0).then_some(Stage::AwaitingExpiry);
        }
        let response = context.read::<DescribeProducersResponse>(answer)?;
        let partition = response.topics.first()?.partitions.first()?;
        let is_known = partition.active_producers.iter().any(|one| one.producer_id > FIRST_ID);
        (partition.error_code == 0 && !is_known).then_some(Stage::Done)
    }
}

impl Workload for OneShotProducer {
    fn name(&self) -> String {
        "the passerby".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut WorkloadContext<'_>) {}

    fn answered(&mut self, _: u64, response: RawResponse, context: &mut WorkloadContext<'_>) {
        self.is_in_flight = false;
        if self.stage != Stage::Done {
            self.stage = self.handle_response(response, context).unwrap_or(self.stage);
        }
    }

    fn failed(&mut self, _: u64, _: &mut WorkloadContext<'_>) {
        self.is_in_flight = false;
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        // A clock that was ahead rightly delays the expiry, for longer than a run lasts.
        if context.oracle.has_clock_changed() {
            self.stage = Stage::Done;
        }
        if self.stage == Stage::Done {
            return;
        }
        if !self.is_in_flight {
            self.is_in_flight = self.send(context).unwrap_or(false);
        }
        context.wake_after_ms(PAUSE_MS);
    }

    /// Abandons the write if it has not succeeded yet. The topic may not exist, and the retries would then never end.
    fn wind_down(&mut self) {
        if self.stage == Stage::Writing {
            self.stage = Stage::Done;
        }
    }

    fn missing(&self) -> Option<String> {
        (self.stage != Stage::Done).then(|| "the expiry of its producer id".to_owned())
    }
}
