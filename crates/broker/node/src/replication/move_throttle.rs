//! Throttles the new replicas of the balancer's moves.
//!
//! The metadata lists all such moves. So a leader can give each copy its share of both brokers' rate, and the follower
//! needs no throttle. A copy also gets the rate of the partition's producers, or it might never end.

use crate::node::View;
use crate::storage::cleaning::Throttle;
use headwater_metadata::image::{Image, PartitionImage};
use headwater_types::{BrokerId, Now, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// How often the rate of a copy is computed, in ms.
const REFRESH_MS: u64 = 1_000;

/// A copy begins with the allowance of this many ms, so that a small partition does not wait for a second fetch.
const HEAD_START_MS: u64 = 100;

/// A partition, and the broker that copies it.
type NewReplica = (TopicPartition, BrokerId);

#[derive(Default)]
pub(crate) struct MoveThrottle {
    budgets: Mutex<BTreeMap<NewReplica, Budget>>,
    copied_bytes: AtomicU64,
}

struct Budget {
    bucket: Throttle,
    bytes_per_second: f64,
    refreshed_ms: u64,
    /// The partition's counter at `refreshed_ms`.
    bytes_in: u64,
}

impl MoveThrottle {
    /// The bytes that a replica may fetch now. `None` unless the balancer is adding it.
    pub fn allowance(&self, view: &View, replica: NewReplica, now: Now) -> Option<usize> {
        let state = copied_partition(&view.image, replica)?;
        let Some(rate) = view.settings.balancer_bytes_per_second else { return Some(usize::MAX) };
        let ((id, target), now_ms) = (replica, now.monotonic_ms);
        let bytes_in = view.partitions.get(&id)?.status().counters.bytes_in;
        let share = || rate as f64 / competing_copies(&view.image, state.leader, target) as f64;
        let mut budgets = self.budgets.lock();
        let budget = budgets.entry(replica).or_insert_with(|| {
            let mut bucket = Throttle::default();
            bucket.tick(0.0, now_ms.saturating_sub(HEAD_START_MS));
            Budget { bucket, bytes_per_second: share(), refreshed_ms: now_ms, bytes_in }
        });
        let passed_ms = now_ms.saturating_sub(budget.refreshed_ms);
        if passed_ms >= REFRESH_MS {
            let produced = bytes_in.saturating_sub(budget.bytes_in) as f64;
            budget.bytes_per_second = share() + produced * 1e3 / passed_ms as f64;
            (budget.refreshed_ms, budget.bytes_in) = (now_ms, bytes_in);
        }
        budget.bucket.tick(budget.bytes_per_second.max(1.0), now_ms);
        Some(usize::try_from(budget.bucket.left_bytes().unwrap_or(0)).unwrap_or(usize::MAX))
    }

    /// Counts the bytes that a new replica has fetched.
    pub fn take(&self, replica: NewReplica, bytes: usize) {
        self.copied_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        if let Some(budget) = self.budgets.lock().get_mut(&replica) {
            budget.bucket.take(bytes as u64);
        }
    }

    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes.load(Ordering::Relaxed)
    }

    pub fn remove_ended(&self, image: &Image) {
        self.budgets.lock().retain(|&replica, _| copied_partition(image, replica).is_some());
    }
}

/// The partition's state, if the balancer is adding this replica and it is not in sync yet.
fn copied_partition(image: &Image, (id, broker): NewReplica) -> Option<&PartitionImage> {
    if !image.is_automatic_move(id) {
        return None;
    }
    let state = image.topic(id.topic)?.partition(id.partition)?;
    state.copying_replicas().any(|target| target == broker).then_some(state)
}

/// The number of copies from `source` or to `target`, whichever is greater.
fn competing_copies(image: &Image, source: Option<BrokerId>, target: BrokerId) -> usize {
    let (mut from, mut to) = (0, 0);
    for (_, state) in image.automatic_moves() {
        for broker in state.copying_replicas() {
            from += usize::from(state.leader == source);
            to += usize::from(broker == target);
        }
    }
    from.max(to).max(1)
}
