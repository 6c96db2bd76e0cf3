//! The producers whose batch this broker has just rejected for a transient reason, such as a leader change.
//!
//! The producer's other in-flight batches get the same error as the rejected one, even if the problem has cleared by
//! then. Apache Kafka does not do this, which causes two problems:
//!
//! - Kafka responds to the later batches with OUT_OF_ORDER_SEQUENCE_NUMBER. librdkafka then bumps its epoch and resends
//!   the unacknowledged batches of all partitions as new ones, so records are stored twice.
//! - If the rejected batch was the producer's first, Kafka appends the second batch, because an unknown producer may
//!   begin with any sequence.
//!
//! The log crate handles this separately for a full disk, because a log can also be used without a node.

use headwater_protocol::records::BatchHeader;
use headwater_types::{ErrorCode, Now, ProducerId, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

/// After a batch is rejected, at most this many of the producer's following batches get the same error. An idempotent
/// producer has at most five batches in flight, so any further sequence gap is treated as a real one.
const LATER_BATCHES_MAX: u8 = 4;

/// How long after rejecting a batch the broker attributes a sequence gap to that rejection, in ms. It exceeds the 15 s
/// that a request may wait for a log to be opened.
const KEPT_MS: u64 = 20_000;

/// The maximum number of remembered rejections. Further rejections are not recorded, so the sequence gaps that they
/// cause are treated as real.
const REFUSALS_MAX: usize = 100_000;

/// The last rejection for each producer and partition.
#[derive(Default)]
pub(crate) struct RefusedBatches {
    refusals: Mutex<BTreeMap<(TopicPartition, ProducerId), Refusal>>,
    /// Whether `refusals` holds a rejection of a producer's first batch. While it does not, a successful produce need
    /// not lock `refusals`.
    has_first: AtomicBool,
}

struct Refusal {
    error: ErrorCode,
    at_ms: u64,
    later_batches_left: u8,
    /// The lowest base sequence among the rejected batches that might have been the producer's first in this log. These
    /// are batches with sequence 0, and all transactional batches, which can fail transaction verification while the
    /// log accepts others.
    first_sequence: Option<i32>,
}

impl RefusedBatches {
    /// Whether this batch comes after a recently rejected batch that may have been its producer's first in the
    /// partition.
    pub fn follows_first(&self, partition: TopicPartition, batch: &BatchHeader) -> bool {
        let is_first = |one: &Refusal| {
            one.first_sequence.is_some_and(|first| first < batch.base_sequence)
                && one.later_batches_left > 0
        };
        batch.base_sequence > 0
            && self.has_first.load(Ordering::Relaxed)
            && self.refusals.lock().get(&(partition, batch.producer_id)).is_some_and(is_first)
    }

    /// Records that a batch is rejected. Returns the error for the response.
    pub fn refuse(
        &self,
        partition: TopicPartition,
        batch: &BatchHeader,
        error: ErrorCode,
        now: Now,
    ) -> ErrorCode {
        if batch.producer_id.0 < 0 {
            return error;
        }
        let (refusals, key) = (&mut *self.refusals.lock(), (partition, batch.producer_id));
        if error == ErrorCode::OutOfOrderSequenceNumber {
            let before = refusals.get_mut(&key).filter(|before| before.later_batches_left > 0);
            return before.map_or(error, |before| {
                before.later_batches_left -= 1;
                before.error
            });
        }
        let before = refusals.get(&key);
        if error.is_retriable() && (refusals.len() < REFUSALS_MAX || before.is_some()) {
            let own = Some(batch.base_sequence)
                .filter(|own| *own == 0 || batch.attributes.is_transactional());
            let first_sequence =
                own.into_iter().chain(before.and_then(|one| one.first_sequence)).min();
            let (at_ms, followers_left) = (now.monotonic_ms, LATER_BATCHES_MAX);
            refusals.insert(
                key,
                Refusal { error, at_ms, later_batches_left: followers_left, first_sequence },
            );
            self.has_first.fetch_or(first_sequence.is_some(), Ordering::Relaxed);
        }
        error
    }

    /// Expires old rejections.
    pub fn tick(&self, now: Now) {
        let refusals = &mut *self.refusals.lock();
        refusals.retain(|_, one| now.monotonic_ms.saturating_sub(one.at_ms) < KEPT_MS);
        self.has_first
            .store(refusals.values().any(|one| one.first_sequence.is_some()), Ordering::Relaxed);
    }
}
