//! A partition's lock. Releasing it notifies idle fetch sessions of any change that a consumer can see.
//!
//! Many places move a log's start, find damage or change the phase. None of them has to remember the sessions. Debug
//! builds also assert the invariants there.

use super::State;
use super::phase::Phase;
use parking_lot::{Mutex, MutexGuard};
use std::ops::{Deref, DerefMut};
use std::time::Duration;

pub(super) struct StateLock(Mutex<State>);

pub(super) struct StateGuard<'a>(MutexGuard<'a, State>);

impl StateLock {
    pub fn new(state: State) -> Self {
        Self(Mutex::new(state))
    }

    #[inline]
    pub fn lock(&self) -> StateGuard<'_> {
        StateGuard(self.0.lock())
    }

    #[inline]
    pub fn try_lock(&self) -> Option<StateGuard<'_>> {
        self.0.try_lock().map(StateGuard)
    }

    pub fn try_lock_for(&self, timeout: Duration) -> Option<StateGuard<'_>> {
        self.0.try_lock_for(timeout).map(StateGuard)
    }
}

impl StateGuard<'_> {
    /// Releases the lock while `work` runs.
    pub fn unlocked<T>(&mut self, work: impl FnOnce() -> T) -> T {
        self.0.notify_idle_sessions();
        MutexGuard::unlocked(&mut self.0, work)
    }

    /// Lets a waiting thread take the lock first, if there is one.
    pub fn bump(&mut self) {
        self.0.notify_idle_sessions();
        MutexGuard::bump(&mut self.0);
    }
}

impl Drop for StateGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        if cfg!(debug_assertions) && !std::thread::panicking() {
            self.0.assert_invariants();
        }
        self.0.notify_idle_sessions();
    }
}

impl State {
    fn assert_invariants(&self) {
        let Phase::Serving(serving) = &self.phase else { return };
        let ends = serving.local_offsets();
        debug_assert!(
            [ends.log_start.as_end(), ends.last_stable, ends.high_watermark, ends.log_end]
                .is_sorted(),
            "the offsets of {:?} are out of order: {ends:?}",
            serving.log.identity()
        );
        let epoch = self.image.leader_epoch;
        debug_assert!(serving.role.leader().is_none_or(|leader| leader.epoch() == epoch));
    }
}

impl Deref for StateGuard<'_> {
    type Target = State;

    #[inline]
    fn deref(&self) -> &State {
        &self.0
    }
}

impl DerefMut for StateGuard<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut State {
        &mut self.0
    }
}
