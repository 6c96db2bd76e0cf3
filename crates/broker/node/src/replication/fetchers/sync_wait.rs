//! Decides whether a follower's next fetch waits for the sync of the records that it has just appended.
//!
//! A fetch serves all log directories, so it waits only for fast ones, and not for long. Otherwise a slow or hanging
//! disk would delay the partitions on the other disks.

use crate::outbox::Outbox;
use crate::shell::Timer;
use crate::storage::log_dir::BrokerLogDir;
use crate::storage::sync_timers::Added;
use headwater_types::Now;
use std::sync::Arc;

/// A fetch waits for the sync of at most this many fetched bytes. More would take long, and suggest a backlog.
const SHORT_SYNC_BYTES_MAX: usize = 256 * 1024;

/// A fetch waits at most this long, in ms. With one log directory nothing else could be synced meanwhile, so the wait
/// needs no timer and ends at the next tick after this time.
const WAIT_MAX_MS: u64 = 50;

/// The syncs that one fetcher waits for. The end of each fires the fetcher's timer.
#[derive(Default)]
pub(super) struct SyncWait {
    log_dirs: Vec<Arc<BrokerLogDir>>,
    until_ms: u64,
    /// When the last timer that was set for `until_ms` fires.
    timer_ms: u64,
}

impl SyncWait {
    /// Begins to wait after `bytes` were appended in the `written` directories. Returns false if the fetch must leave
    /// at once.
    pub fn begin<'a>(
        &mut self,
        timer: Timer,
        written: impl Iterator<Item = &'a Arc<BrokerLogDir>>,
        bytes: usize,
        now: Now,
    ) -> bool {
        // Set the timers after a large response too. Until they fire no fetch waits, so the sync is reported at once.
        let mut is_short = bytes <= SHORT_SYNC_BYTES_MAX;
        self.log_dirs.clear();
        for log_dir in written {
            match log_dir.has_fast_commits().then(|| log_dir.schedule_after_sync(timer)) {
                Some(Added::Waiting) => self.log_dirs.push(Arc::clone(log_dir)),
                Some(Added::Synced) => {}
                Some(Added::BehindEarlierSync) | None => is_short = false,
            }
        }
        if !is_short {
            self.log_dirs.clear();
        }
        self.until_ms = now.monotonic_ms.saturating_add(WAIT_MAX_MS);
        !self.log_dirs.is_empty()
    }

    /// Whether the fetch must keep waiting.
    pub fn continues(&mut self, timer: Timer, now: Now) -> bool {
        // The next wait may begin with an earlier `now`, and must not count on a timer that has fired.
        if self.timer_ms <= now.monotonic_ms {
            self.timer_ms = 0;
        }
        self.log_dirs.retain(|one| now.monotonic_ms < self.until_ms && one.is_scheduled(timer));
        !self.log_dirs.is_empty()
    }

    /// Ensures that `timer` fires by the end of the wait. One timer serves many short waits.
    pub fn set_timer(&mut self, timer: Timer, now: Now, out: &mut Outbox) {
        if self.timer_ms <= now.monotonic_ms {
            self.timer_ms = self.until_ms;
            out.schedule(timer, Some(self.until_ms));
        }
    }

    /// The token of one of the awaited directories.
    pub fn log_dir_token(&self) -> Option<u64> {
        self.log_dirs.first().map(|one| one.token())
    }
}
