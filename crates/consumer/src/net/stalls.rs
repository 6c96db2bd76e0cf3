//! Decides when a worker loop warns of a handler that is still running.

/// A handler counts as stalled after this time, or after `max.poll.interval.ms` if that is less.
const STALL_MS_MAX: u64 = 60_000;

/// The shortest time between two checks, in ms.
const CHECK_MS_MIN: u64 = 100;

/// The schedule of the checks for stalled handlers.
pub(super) struct Stalls {
    limit_ms: u64,
    pub check_ms: u64,
}

impl Stalls {
    pub(super) fn new(poll_interval_max_ms: u64) -> Self {
        Self { limit_ms: poll_interval_max_ms.min(STALL_MS_MAX), check_ms: 0 }
    }

    /// Whether a check is due. If so, it schedules the next one.
    pub(super) fn is_due(&mut self, now_ms: u64) -> bool {
        let is_due = self.check_ms <= now_ms;
        if is_due {
            self.check_ms = now_ms.saturating_add((self.limit_ms / 4).max(CHECK_MS_MIN));
        }
        is_due
    }

    pub(super) fn is_stalled(&self, started_ms: u64, now_ms: u64) -> bool {
        now_ms.saturating_sub(started_ms) >= self.limit_ms
    }
}
