//! Tracks whether a partition is idle, so that most periodic checks (ticks) can skip it.
//!
//! Checking a partition at a tick loads its state from memory, and that is most of the work of an idle broker. An idle
//! partition is still checked at every fourth tick. So work that no request triggers, such as a repair, begins up to
//! three ticks later.

use std::sync::atomic::{AtomicU8, Ordering};

/// A partition counts as busy for this many ticks after its last use. Busy partitions are checked at every tick.
const BUSY_TICKS: u8 = 10;

/// Idle partitions are checked once in this many ticks.
pub(crate) const TICKS_PER_IDLE_VISIT: u64 = 4;

/// Counts down the ticks after a partition's last use. At 0 the partition is idle.
pub(super) struct Idleness(AtomicU8);

impl Idleness {
    pub fn busy() -> Self {
        Self(AtomicU8::new(BUSY_TICKS))
    }

    pub fn record_use(&self) {
        self.0.store(BUSY_TICKS, Ordering::Relaxed);
    }

    pub fn is_idle(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    /// Decrements the ticks left until the partition is idle. Returns whether it was already idle.
    pub fn count_tick(&self) -> bool {
        self.0
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
            .is_err()
    }
}
