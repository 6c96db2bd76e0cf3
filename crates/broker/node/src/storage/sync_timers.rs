//! Timers that fire when a log directory's appends are synced.

use crate::outbox::Outbox;
use crate::shell::Timer;

/// The timers of the sync in flight and of the next one.
#[derive(Debug, Default)]
pub(super) struct SyncTimers {
    current: Vec<Timer>,
    next: Vec<Timer>,
    is_syncing: bool,
}

/// The outcome of [`SyncTimers::add`].
pub(crate) enum Added {
    Waiting,
    /// Nothing is left to sync, so the timer will not fire.
    Synced,
    /// The timer was set already, and fires at the end of an earlier sync.
    BehindEarlierSync,
}

impl SyncTimers {
    /// Adds a timer to the next sync if a partition is dirty, or else to the one in flight.
    pub fn add(&mut self, timer: Timer, is_dirty: bool) -> Added {
        if self.contains(timer) {
            return Added::BehindEarlierSync;
        }
        match (is_dirty, self.is_syncing) {
            (true, _) => self.next.push(timer),
            (false, true) => self.current.push(timer),
            (false, false) => return Added::Synced,
        }
        Added::Waiting
    }

    pub fn contains(&self, timer: Timer) -> bool {
        self.current.contains(&timer) || self.next.contains(&timer)
    }

    pub fn begin_sync(&mut self) {
        self.current.append(&mut self.next);
        self.is_syncing = true;
    }

    /// Fires the timers of a sync that has succeeded, failed or found nothing to write.
    pub fn end_sync(&mut self, out: &mut Outbox) {
        self.current.drain(..).for_each(|timer| out.schedule(timer, None));
        self.is_syncing = false;
    }
}
