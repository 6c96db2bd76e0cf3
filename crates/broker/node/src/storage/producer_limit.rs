//! Limits the memory of producer ids (`max.producer.ids`).
//!
//! Above the limit, idle producers expire early. Rejecting new ones instead would let one client lock out all others
//! for a day. The replicas with the most ids lose theirs first, so that other topics are not affected.
//!
//! A producer that may still retry is never evicted. So under a memory limit there is also a ceiling, above which the
//! replicas with many ids make new producers retry.

use crate::events::{NodeEvent, NodeEvents};
use crate::memory::Families;
use crate::node::{Node, View};
use crate::outbox::{Outbox, Pool};
use crate::partition::Partition;
use headwater_protocol::records::BatchHeader;
use headwater_settings::{Account, Budget, Charge, Holders};
use headwater_types::{ErrorCode, Now, ProducerId, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// The memory of a producer id in one replica.
const PRODUCER_ID_BYTES: usize = 300;
/// Idle ids expire early above this percentage of what the pool would allow, which is before health warns.
const EVICTION_PERCENT: usize = 75;
/// The most rejected batches whose retry the broker waits for.
const AWAITED_MAX: usize = 10_000;
/// It waits this long after the last rejection, in ms. A client has given up by then.
const AWAITED_MS: u64 = 600_000;
/// The time between two checks, in ms.
const CHECK_EVERY_MS: u64 = 10_000;
/// An eviction goes below the limit by this fraction, so that the next check need not scan the producers again.
const HEADROOM_DIVISOR: u64 = 10;
/// If `max.producer.ids` is set, the ceiling is this multiple of it.
const CEILING_FACTOR: usize = 3;
/// A replica may always have this many producer ids.
const REPLICA_IDS_MIN: usize = 8;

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

/// The memory of the producer ids.
pub(crate) struct ProducerCeiling {
    account: Account,
    /// Whether the batches that begin no sequence need a check too.
    is_short: AtomicBool,
    state: Mutex<Admission>,
}

struct Admission {
    /// The producer ids at the last tick, plus those that have begun since.
    charge: Charge,
    /// The sequence of each producer epoch's first rejected batch, with the time of its last rejection. An unknown
    /// producer may begin at any sequence, so its next batch would otherwise overtake that one.
    awaited: BTreeMap<(TopicPartition, ProducerId, i16), (i32, u64)>,
    /// The partitions with a rejected batch that did not fit into `awaited`, and the time of the last one. Their unknown
    /// producers must begin at sequence 0.
    overflowed: BTreeMap<TopicPartition, u64>,
}

impl ProducerCeiling {
    pub fn new(pool: &headwater_settings::Pool) -> Self {
        let account = pool.account(Budget::ProducerIds);
        let state = Admission {
            charge: account.charge(0),
            awaited: BTreeMap::new(),
            overflowed: BTreeMap::new(),
        }
        .into();
        Self { account, is_short: false.into(), state }
    }

    /// Decides whether a batch may be appended. The caller has checked that the broker has a memory limit.
    #[inline]
    pub fn admit(
        &self,
        view: &View,
        partition: &Partition,
        batch: &BatchHeader,
        now: Now,
    ) -> Result<(), ErrorCode> {
        let may_be_new = batch.base_sequence == 0 || self.is_short.load(Relaxed);
        if batch.producer_id.0 >= 0 && may_be_new && partition.lacks_producer(batch.producer_id) {
            return self.admit_new(view, partition, batch, now);
        }
        Ok(())
    }

    #[cold]
    fn admit_new(
        &self,
        view: &View,
        partition: &Partition,
        batch: &BatchHeader,
        now: Now,
    ) -> Result<(), ErrorCode> {
        let held = partition.recount_producer_ids();
        let key = (partition.id(), batch.producer_id, batch.producer_epoch.0);
        let Admission { charge, awaited, overflowed } = &mut *self.state.lock();
        let first_sequence = match awaited.get(&key) {
            Some((sequence, _)) => *sequence,
            None if overflowed.contains_key(&key.0) => 0,
            None => batch.base_sequence,
        };
        if first_sequence < batch.base_sequence {
            return Err(ErrorCode::RequestTimedOut);
        }
        self.follow_setting(view);
        let bytes = charge.bytes() + PRODUCER_ID_BYTES;
        if held < assured_ids(view) {
            charge.resize(bytes);
        } else if charge.try_resize(bytes).is_err() {
            self.is_short.store(true, Relaxed);
            if self.account.max().is_some() {
                return Err(ErrorCode::PolicyViolation);
            }
            if awaited.len() < AWAITED_MAX || awaited.contains_key(&key) {
                awaited.insert(key, (batch.base_sequence, now.monotonic_ms));
            } else {
                overflowed.insert(key.0, now.monotonic_ms);
            }
            return Err(ErrorCode::RequestTimedOut);
        }
        awaited.remove(&key);
        Ok(())
    }

    fn follow_setting(&self, view: &View) {
        let set = view.settings.memory.limit().and(view.settings.max_producer_ids_set);
        let max = set.map(|count| count.saturating_mul(CEILING_FACTOR * PRODUCER_ID_BYTES));
        if max != self.account.max() {
            self.account.set_max(max, "max.producer.ids");
        }
    }

    fn count(&self, view: &View) {
        self.follow_setting(view);
        let bytes = count_up_to(view, usize::MAX) as usize * PRODUCER_ID_BYTES;
        self.state.lock().charge.resize(bytes);
    }

    fn tick(&self, view: &View, now: Now) {
        self.count(view);
        let Admission { awaited, overflowed, .. } = &mut *self.state.lock();
        let is_recent = |at_ms: u64| now.monotonic_ms.saturating_sub(at_ms) < AWAITED_MS;
        awaited.retain(|_, (_, at_ms)| is_recent(*at_ms));
        overflowed.retain(|_, at_ms| is_recent(*at_ms));
        let awaits_retries = !awaited.is_empty() || !overflowed.is_empty();
        let is_short = awaits_retries || !self.account.has_room(PRODUCER_ID_BYTES);
        self.is_short.store(is_short, Relaxed);
    }

    /// Counts the ids now, and returns the topics that hold them.
    pub fn measure_holders(&self, view: &View) -> Holders {
        self.count(view);
        let (mut topics, all) = (Families::default(), view.partitions.values());
        topics.extend(all.map(|one| (&**one.name(), one.producer_id_count() * PRODUCER_ID_BYTES)));
        topics.into_holders()
    }

    /// The number of ids above which idle ones expire early.
    fn idle_max(&self, view: &View) -> u64 {
        let max = view.settings.max_producer_ids;
        match (view.settings.max_producer_ids_set, self.account.ceiling()) {
            (None, Some(bytes)) => {
                max.min((bytes / 100 * EVICTION_PERCENT / PRODUCER_ID_BYTES) as u64)
            }
            _ => max,
        }
    }
}

/// The number of producer ids that a replica may have even if the memory is short.
fn assured_ids(view: &View) -> usize {
    let reserved = view.settings.memory.reserve(Budget::ProducerIds) / PRODUCER_ID_BYTES;
    let all = view.settings.max_producer_ids_set.unwrap_or(reserved);
    all.checked_div(view.partitions.size()).unwrap_or(0).max(REPLICA_IDS_MIN)
}

impl Node {
    /// The number of batches of new producers that were rejected since the broker started.
    pub fn rejected_producer_ids(&self) -> u64 {
        self.storage.producer_ceiling.account.refusals()
    }

    /// The number of producer ids above which idle ones expire early.
    pub fn producer_ids_max(&self) -> u64 {
        self.storage.producer_ceiling.idle_max(&self.view())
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
    if view.settings.memory.limit().is_some() {
        ceiling.tick(view, now);
    }
    let checked_ms = &mut limit.lock().checked_ms;
    let is_evicting = Arc::strong_count(limit) > 1;
    if is_evicting || now.monotonic_ms.saturating_sub(*checked_ms) < CHECK_EVERY_MS {
        return;
    }
    *checked_ms = now.monotonic_ms;
    let max = ceiling.idle_max(view);
    if count_up_to(view, usize::MAX) <= max {
        return;
    }
    let (limit, events, view) = (Arc::clone(limit), Arc::clone(events), Arc::clone(view));
    let task = Box::new(move |_: &mut Outbox| {
        if let Some(excess) = evict(&view, max, now) {
            limit.lock().evicted_total += excess.evicted;
            events.record(NodeEvent::ProducerIdExcess(excess));
        }
    });
    out.run_task(Pool::Background, task);
}

fn evict(view: &View, max: u64, now: Now) -> Option<ProducerIdExcess> {
    let largest = view.partitions.values().max_by_key(|one| one.producer_id_count())?;
    let count = count_up_to(view, usize::MAX);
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
