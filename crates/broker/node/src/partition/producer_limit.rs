//! Counts and evicts a replica's producer ids, for [`crate::storage::producer_limit`].

use super::{Partition, Phase, State};
use headwater_types::Now;
use std::sync::atomic::Ordering;

/// A producer that has written within this time is never evicted, because it may still retry a batch. This is the
/// default `message.timeout.ms` of librdkafka, and longer than Java's `delivery.timeout.ms`.
const RETRY_WINDOW_MS: i64 = 300_000;

impl Partition {
    /// The number of producer ids in the log at the last tick.
    pub(crate) fn producer_id_count(&self) -> usize {
        self.hints.producer_id_count.load(Ordering::Relaxed)
    }

    /// The number of producer ids in the log now.
    pub(crate) fn recount_producer_ids(&self) -> usize {
        self.count_producer_ids(&self.state.lock());
        self.producer_id_count()
    }

    pub(super) fn count_producer_ids(&self, state: &State) {
        let count = match &state.phase {
            Phase::Serving(serving) => serving.log.producer_id_count(),
            _ => 0,
        };
        self.hints.producer_id_count.store(count, Ordering::Relaxed);
    }

    /// Evicts idle producers until `kept` are left. Returns how many it has evicted.
    pub(crate) fn evict_producers(&self, kept: usize, now: Now) -> usize {
        let state = &mut *self.state.lock();
        let Phase::Serving(serving) = &mut state.phase else { return 0 };
        let expiry_ms = self.broker.clock.expiry_ms(now, RETRY_WINDOW_MS.unsigned_abs());
        let recent_ms =
            expiry_ms.saturating_sub(RETRY_WINDOW_MS)..now.wall_ms.saturating_add(RETRY_WINDOW_MS);
        let high_watermark = serving.high_watermark();
        let evicted = serving.log.evict_producers(kept, high_watermark, &recent_ms);
        self.count_producer_ids(state);
        evicted
    }
}
