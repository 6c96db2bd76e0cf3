//! A machine's clocks, which differ from the true time by an offset and a drift.

use crate::agenda::Micros;
use headwater_node::{Node, Now};

/// The approximate wall time at the start of a simulation, in ms since 1970.
const BEGIN_WALL_MS: i64 = 1_700_000_000_000;

/// A machine's wall clock and monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// How far the wall clock is ahead of the true simulated time, in ms.
    offset_ms: i64,
    /// The drift of the monotonic clock, in parts per million. A positive value makes it run fast.
    drift_ppm: i64,
}

impl Clock {
    /// A clock with the given offset and drift.
    pub fn new(offset_ms: i64, drift_ppm: i64) -> Self {
        Self { offset_ms, drift_ppm }
    }

    /// Sets the wall clock's offset from the true time, in ms.
    pub fn set(&mut self, offset_ms: i64) {
        self.offset_ms = offset_ms;
    }

    /// Reads both clocks at the true time `now`.
    pub fn now(&self, now: Micros) -> Now {
        let true_ms = i64::try_from(now / 1_000).unwrap_or(i64::MAX);
        let own_ms = true_ms.saturating_add(true_ms.saturating_mul(self.drift_ppm) / 1_000_000);
        Now {
            wall_ms: BEGIN_WALL_MS.saturating_add(own_ms).saturating_add(self.offset_ms),
            monotonic_ms: u64::try_from(own_ms).unwrap_or(0).saturating_add(1),
        }
    }

    /// The time that a shell gives to `node`: this clock's reading, corrected by the node's steady clock.
    pub(crate) fn steady(&self, node: &Node, now: Micros) -> Now {
        node.clock().read(self.now(now))
    }

    /// Converts a time on this machine's drifting monotonic clock to simulation time. Adds 1 ms, so that the result is
    /// never too early.
    pub fn when(&self, monotonic_ms: u64) -> Micros {
        let own_us = i128::from(monotonic_ms) * 1_000;
        let true_us = own_us * 1_000_000 / i128::from(1_000_000 + self.drift_ppm) + 1_000;
        u64::try_from(true_us).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_follow_the_drifting_clock() {
        for drift_ppm in [-500, 0, 500] {
            let clock = Clock::new(3, drift_ppm);
            for ms in [1, 1_000, 86_400_000] {
                let at = clock.when(ms);
                assert!(clock.now(at).monotonic_ms >= ms, "{drift_ppm} {ms}");
                assert!(clock.now(at).monotonic_ms <= ms + 3, "{drift_ppm} {ms}");
            }
        }
    }

    #[test]
    fn only_the_wall_clock_jumps() {
        let mut clock = Clock::default();
        let before = clock.now(5_000_000);
        clock.set(-3_600_000);
        let after = clock.now(5_000_000);
        assert_eq!(after.monotonic_ms, before.monotonic_ms);
        assert_eq!(after.wall_ms, before.wall_ms - 3_600_000);
    }
}
