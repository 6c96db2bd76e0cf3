//! Distinguishes a disk that stays full from one that was full for a moment. Other replicas take over if it stays full.

use headwater_types::Now;

/// How long appends must keep failing before the disk counts as persistently full, in ms.
const PERSISTENT_AFTER_MS: u64 = 2_000;

/// When a full disk first and last rejected an append, on the monotonic clock. A successful append resets both.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FullDisk(Option<(u64, u64)>);

impl FullDisk {
    /// Records the outcome of an append.
    pub fn record(&mut self, was_full: bool, Now { monotonic_ms: now_ms, .. }: Now) {
        self.0 = was_full.then(|| (self.0.map_or(now_ms, |(first_ms, _)| first_ms), now_ms));
    }

    pub fn is_persistent(self) -> bool {
        self.0.is_some_and(|(first_ms, last_ms)| {
            last_ms.saturating_sub(first_ms) >= PERSISTENT_AFTER_MS
        })
    }

    /// Whether the disk has been full for at least `PERSISTENT_AFTER_MS`, and an append was rejected within the last
    /// `PERSISTENT_AFTER_MS`.
    pub fn is_still_full(self, now: Now) -> bool {
        self.is_persistent()
            && self.0.is_some_and(|(_, last_ms)| {
                now.monotonic_ms.saturating_sub(last_ms) < PERSISTENT_AFTER_MS
            })
    }
}
