//! Limits the memory of producer ids (`max.producer.ids`).
//!
//! Above the limit, idle producers expire early. Rejecting new ones instead would let one client lock out all others
//! for a day. The replicas with the most ids lose theirs first, so that other topics are not affected.
//!
//! A producer that may still retry is never evicted. So under a memory limit there is also a ceiling, above which the
//! replicas with many ids reject new producers.

use crate::events::{NodeEvent, NodeEvents};
use crate::node::{Node, View};
use crate::outbox::{Outbox, Pool};
use crate::partition::Partition;
use headwater_protocol::records::BatchHeader;
use headwater_types::Now;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The time between two checks, in ms.
const CHECK_EVERY_MS: u64 = 10_000;
/// An eviction goes below the limit by this fraction, so that the next check need not scan the producers again.
const HEADROOM_DIVISOR: u64 = 10;
/// The ceiling is this multiple of `max.producer.ids`.
const CEILING_FACTOR: u64 = 3;
/// A replica may always have this many producer ids.
const REPLICA_IDS_MIN: u64 = 8;

/// A check that found more producer ids than `max.producer.ids`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerIdExcess {
    /// The broker's producer ids before the eviction.
    pub count: u64,
    /// The number of evicted ids.
    pub evicted: u64,
    /// The topic of the replica with the most ids.
    pub topic: Arc<str>,
}

#[derive(Default)]
pub(crate) struct ProducerLimit {
    checked_ms: u64,
    evicted_total: u64,
}

/// The counters for the ceiling.
#[derive(Default)]
pub(crate) struct ProducerCeiling {
    /// The producer ids at the last check, plus those that have begun since.
    count: AtomicU64,
    rejections: AtomicU64,
}

impl ProducerCeiling {
    /// Whether a batch may be appended. The caller has checked that the broker has a memory limit.
    #[inline]
    pub fn admit(&self, view: &View, partition: &Partition, batch: &BatchHeader) -> bool {
        if batch.producer_id.0 < 0 {
            return true;
        }
        let ceiling = view.settings.max_producer_ids.saturating_mul(CEILING_FACTOR);
        let is_full = self.count.load(Relaxed) >= ceiling;
        let may_be_new = is_full || batch.base_sequence == 0;
        !may_be_new
            || !partition.lacks_producer(batch.producer_id)
            || self.admit_new(view, partition, is_full)
    }

    #[cold]
    fn admit_new(&self, view: &View, partition: &Partition, is_full: bool) -> bool {
        let max = view.settings.max_producer_ids;
        let share =
            max.checked_div(view.partitions.size() as u64).unwrap_or(0).max(REPLICA_IDS_MIN);
        let is_rejected = is_full && partition.recount_producer_ids() as u64 >= share;
        let counter = if is_rejected { &self.rejections } else { &self.count };
        counter.fetch_add(1, Relaxed);
        !is_rejected
    }
}

impl Node {
    /// The number of batches of new producers that were rejected since the broker started.
    pub fn rejected_producer_ids(&self) -> u64 {
        self.storage.producer_ceiling.rejections.load(Relaxed)
    }

    /// The number of producer ids at the last tick, summed over this broker's replicas.
    pub fn producer_id_count(&self) -> u64 {
        count_up_to(&self.view(), usize::MAX)
    }

    /// The number of producer ids that have expired early since the broker started.
    pub fn evicted_producer_ids(&self) -> u64 {
        self.storage.producer_limit.lock().evicted_total
    }
}

/// Starts an eviction if a check is due and finds too many producer ids.
pub(super) fn tick(
    limit: &Arc<Mutex<ProducerLimit>>,
    ceiling: &ProducerCeiling,
    events: &Arc<NodeEvents>,
    view: &Arc<View>,
    now: Now,
    out: &mut Outbox,
) {
    let checked_ms = &mut limit.lock().checked_ms;
    let is_evicting = Arc::strong_count(limit) > 1;
    if is_evicting || now.monotonic_ms.saturating_sub(*checked_ms) < CHECK_EVERY_MS {
        return;
    }
    *checked_ms = now.monotonic_ms;
    let count = count_up_to(view, usize::MAX);
    ceiling.count.store(count, Relaxed);
    if count <= view.settings.max_producer_ids {
        return;
    }
    let (limit, events, view) = (Arc::clone(limit), Arc::clone(events), Arc::clone(view));
    let task = Box::new(move |_: &mut Outbox| {
        if let Some(excess) = evict(&view, now) {
            limit.lock().evicted_total += excess.evicted;
            events.record(NodeEvent::ProducerIdExcess(excess));
        }
    });
    out.run_task(Pool::Background, task);
}

fn evict(view: &View, now: Now) -> Option<ProducerIdExcess> {
    let largest = view.partitions.values().max_by_key(|one| one.producer_id_count())?;
    let (count, max) = (count_up_to(view, usize::MAX), view.settings.max_producer_ids);
    // Search for the most ids that each replica may keep.
    let (mut kept, mut too_many) = (0, largest.producer_id_count());
    while kept + 1 < too_many {
        let middle = usize::midpoint(kept, too_many);
        match count_up_to(view, middle) <= max - max / HEADROOM_DIVISOR {
            true => kept = middle,
            false => too_many = middle,
        }
    }
    let above = view.partitions.values().filter(|one| one.producer_id_count() > kept);
    let evicted = above.map(|one| one.evict_producers(kept, now) as u64).sum();
    Some(ProducerIdExcess { count, evicted, topic: Arc::clone(largest.name()) })
}

/// Sums the producer ids, with at most `each_max` for a replica.
fn count_up_to(view: &View, each_max: usize) -> u64 {
    view.partitions.values().map(|one| one.producer_id_count().min(each_max) as u64).sum()
}
