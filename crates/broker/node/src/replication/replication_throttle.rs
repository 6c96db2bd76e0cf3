//! Throttles replicas that are catching up (KIP-73), so that a reassignment leaves bandwidth for clients.
//!
//! Only the bytes of replicas that are catching up count against the rate. Apache Kafka also counts those of in-sync
//! replicas, so there a reassignment never finishes if producers write faster than the rate.

use crate::storage::cleaning::Throttle;
use headwater_types::{BrokerId, Now, PartitionIndex};
use parking_lot::Mutex;

/// The byte rate limit that all throttled replicas of a broker share, on either the leader side or the follower side.
#[derive(Default)]
pub(crate) struct ReplicationThrottle(Mutex<Throttle>);

impl ReplicationThrottle {
    /// The bytes that may be copied now, or `None` if there is no rate limit. `rate` is in bytes per second.
    pub fn allowance(&self, rate: Option<u64>, now: Now) -> Option<usize> {
        let rate = rate?;
        let mut throttle = self.0.lock();
        throttle.tick(rate as f64, now.monotonic_ms);
        Some(usize::try_from(throttle.left_bytes().unwrap_or(0)).unwrap_or(usize::MAX))
    }

    /// Counts copied bytes against the throttle. `bytes` may exceed the allowance, because a batch is always copied
    /// whole.
    pub fn take(&self, bytes: usize) {
        self.0.lock().take(bytes as u64);
    }
}

/// Whether a topic's list of throttled replicas has `*` or `partition:broker`.
pub(crate) fn is_listed(list: &[String], partition: PartitionIndex, broker: BrokerId) -> bool {
    let is = |text: &str, number: i32| text.trim().parse() == Ok(number);
    list.iter().any(|entry| match entry.split_once(':') {
        Some((index, id)) => is(index, partition.0) && is(id, broker.0),
        None => entry.trim() == "*",
    })
}
