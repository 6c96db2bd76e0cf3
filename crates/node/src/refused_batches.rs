//! The producers whose batch this broker has just refused for a reason that passes, such as a change of the leader.
//!
//! If the reason passes while further batches are on their way, those find a gap in the sequence. Apache Kafka answers
//! OUT_OF_ORDER_SEQUENCE_NUMBER. librdkafka then raises its epoch and sends the unanswered batches of all partitions as new
//! ones, so records are stored twice. Therefore such a batch gets the error of the batch before it.

use headwater_types::{ErrorCode, Now, ProducerId, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// How many batches may follow a refused one: an idempotent producer has five in flight. Then a gap is a real one.
const FOLLOWERS_MAX: u8 = 4;

/// How long a refusal explains a gap, in ms. A request may wait 15 s for a log to be opened.
const KEPT_MS: u64 = 20_000;

/// Refusals that are remembered at once. Further ones explain no gap.
const REFUSALS_MAX: usize = 100_000;

/// Only a produce that fails takes the lock.
#[derive(Default)]
pub(crate) struct RefusedBatches(Mutex<BTreeMap<(TopicPartition, ProducerId), Refusal>>);

struct Refusal {
    error: ErrorCode,
    at_ms: u64,
    followers_left: u8,
}

impl RefusedBatches {
    /// A producer's batch is refused. Returns the error for the answer.
    pub fn refuse(
        &self,
        partition: TopicPartition,
        producer: ProducerId,
        error: ErrorCode,
        now: Now,
    ) -> ErrorCode {
        let (refusals, key) = (&mut *self.0.lock(), (partition, producer));
        if error == ErrorCode::OutOfOrderSequenceNumber {
            let before = refusals.get_mut(&key).filter(|before| before.followers_left > 0);
            return before.map_or(error, |before| {
                before.followers_left -= 1;
                before.error
            });
        }
        if error.is_retriable() && (refusals.len() < REFUSALS_MAX || refusals.contains_key(&key)) {
            let at_ms = now.monotonic_ms;
            refusals.insert(key, Refusal { error, at_ms, followers_left: FOLLOWERS_MAX });
        }
        error
    }

    /// Forgets the old refusals.
    pub fn tick(&self, now: Now) {
        self.0.lock().retain(|_, one| now.monotonic_ms.saturating_sub(one.at_ms) < KEPT_MS);
    }
}
