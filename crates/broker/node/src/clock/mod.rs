//! The steady clock: the wall time that the broker stamps with and expires by. No single system clock can move it so
//! that data expires early.
//!
//! The shell passes each reading of the system's clocks through [`SteadyClock::read`], so `Now::wall_ms` is the steady
//! time everywhere. Code that expires something by age compares with [`SteadyClock::expiry_ms`] instead.
//!
//! `timekeeper.rs` decides, `gaps.rs` remembers the unconfirmed steps, `probes.rs` asks the other brokers, and `file.rs`
//! carries the time over a restart.

mod file;
mod gaps;
mod probes;
mod timekeeper;

use crate::events::NodeEvent;
use crate::node::{Node, View};
use crate::outbox::{Outbox, Pool};
use crate::peers::RequestId;
use crate::storage::log_dir::BrokerLogDir;
use headwater_protocol::extension::clock::{ClockReading, ClockSkew};
use headwater_protocol::messages::describe_log_dirs::DescribeLogDirsResponse;
use headwater_types::Now;
use parking_lot::Mutex;
use probes::Probes;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use timekeeper::{JUMP_MS, Timekeeper, offset_of};

/// The time is saved as often as housekeeping runs, within these limits. After a crash, a single broker does not count
/// the time since its last save.
const SAVE_EVERY_MS: RangeInclusive<u64> = 5_000..=60_000;

/// No system clock is near this offset, so each reading takes the lock.
const NOT_FOLLOWING: i64 = i64::MIN;

/// A broker's steady clock. Until [`Node::start_clock`], it trusts each time that it is given.
pub struct SteadyClock {
    /// The system's wall time minus its monotonic time, while the steady time follows it. Otherwise [`NOT_FOLLOWING`].
    followed_offset_ms: AtomicI64,
    /// A copy of [`Timekeeper::behind_ms`], because each append reads it.
    behind_ms: AtomicI64,
    state: Mutex<Option<State>>,
    /// The number of the last save. It is locked during a save, so that an older time never replaces a newer one.
    save_number: Mutex<u64>,
}

struct State {
    keeper: Timekeeper,
    probes: Probes,
    /// How far a test has advanced both clocks. Other brokers and the file get the time without it.
    advanced_ms: Arc<AtomicU64>,
    /// When the last save began, on the monotonic clock.
    save_began_ms: u64,
    is_save_queued: bool,
    /// The latest monotonic time that a tick has seen.
    ticked_ms: u64,
    logged: Option<ClockSkew>,
}

impl State {
    fn advanced_ms(&self) -> i64 {
        i64::try_from(self.advanced_ms.load(Ordering::Relaxed)).unwrap_or(i64::MAX)
    }
}

impl Default for SteadyClock {
    fn default() -> Self {
        Self {
            followed_offset_ms: AtomicI64::new(NOT_FOLLOWING),
            behind_ms: AtomicI64::new(0),
            state: Mutex::default(),
            save_number: Mutex::default(),
        }
    }
}

impl std::fmt::Debug for SteadyClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SteadyClock").finish_non_exhaustive()
    }
}

impl SteadyClock {
    /// Turns a reading of the system's clocks into the time for the node. Takes no lock while the system clock is right.
    #[inline]
    pub fn read(&self, system: Now) -> Now {
        let followed_ms = self.followed_offset_ms.load(Ordering::Relaxed);
        if offset_of(system).abs_diff(followed_ms) <= JUMP_MS {
            return system;
        }
        self.read_with_lock(system)
    }

    #[cold]
    fn read_with_lock(&self, system: Now) -> Now {
        self.update(|state| state.keeper.read(system)).unwrap_or(system)
    }

    /// The time by which a stamp expires if it lasts for `period_ms`. This is `now.wall_ms` without the steps of that
    /// period that may not have been real time. It is 0 until the broker has compared its clock with the others'.
    ///
    /// Never store the result as a stamp.
    pub fn expiry_ms(&self, now: Now, period_ms: u64) -> i64 {
        match &*self.state.lock() {
            Some(state) => state.keeper.expiry_ms(now, period_ms),
            None => now.wall_ms,
        }
    }

    /// How far the steady time may be behind the true time, because no majority of the brokers' clocks agrees.
    pub(crate) fn behind_ms(&self) -> i64 {
        self.behind_ms.load(Ordering::Relaxed)
    }

    /// Whether the broker has compared its clock since its start, or has found no other to compare it with.
    pub(crate) fn has_compared(&self) -> bool {
        self.state.lock().as_ref().is_none_or(|state| state.keeper.has_compared())
    }

    /// Whether stamps in the future may be lowered to the steady time. Another broker must confirm that time, unless
    /// there is none, because the others do not know this broker's gaps.
    pub fn is_trusted(&self) -> bool {
        self.state.lock().as_ref().is_none_or(|state| state.keeper.is_trusted())
    }

    /// How the system clock is wrong, if it is.
    pub fn skew(&self) -> Option<ClockSkew> {
        self.state.lock().as_ref().and_then(|state| state.keeper.skew(state.ticked_ms))
    }

    /// The answer to another broker's probe.
    pub(crate) fn reading(&self, now: Now) -> Option<ClockReading> {
        let state = self.state.lock();
        state.as_ref().map(|state| state.keeper.reading(now.monotonic_ms, state.advanced_ms()))
    }

    pub(crate) fn handle_response(
        &self,
        id: RequestId,
        response: Option<DescribeLogDirsResponse>,
        now: Now,
    ) {
        self.update(|state| {
            let advanced_ms = state.advanced_ms();
            if let Some(round) = state.probes.handle_response(id, response, now, advanced_ms) {
                state.keeper.compare(&round, now.monotonic_ms);
            }
        });
    }

    /// Compares the clocks and saves the time when that is due, and logs a change of the skew.
    pub(crate) fn tick(self: &Arc<Self>, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        let (least_ms, most_ms) = (*SAVE_EVERY_MS.start(), *SAVE_EVERY_MS.end());
        let save_every_ms = node.housekeeping_every_ms().clamp(least_ms, most_ms);
        self.update(|state| {
            let now_ms = now.monotonic_ms;
            state.ticked_ms = now_ms;
            if view.has_caught_up {
                let is_alone = view.image.brokers().all(|broker| broker.id == node.me());
                state.keeper.set_alone(is_alone, now_ms);
                let is_urgent = !state.keeper.is_settled();
                if let Some(round) = state.probes.tick(node.me(), &view.image, is_urgent, now, out)
                {
                    state.keeper.compare(&round, now_ms);
                }
            }
            let skew = state.keeper.skew(now_ms);
            if skew.map(|it| it.reference) != state.logged.map(|it| it.reference) {
                state.logged = skew;
                node.events().record(NodeEvent::ClockSkew(skew));
            }
            let every_ms = if state.keeper.awaits_save() { JUMP_MS } else { save_every_ms };
            if !state.is_save_queued && now_ms.saturating_sub(state.save_began_ms) >= every_ms {
                (state.is_save_queued, state.save_began_ms) = (true, now_ms);
                let (clock, log_dirs) = (Arc::clone(self), node.log_dirs().to_vec());
                out.run_task(Pool::Background, Box::new(move |_| clock.save(&log_dirs)));
            }
        });
    }

    /// Writes the time of the last tick to each log directory. May block.
    pub(crate) fn save(&self, log_dirs: &[Arc<BrokerLogDir>]) {
        let mut number = self.save_number.lock();
        let begun =
            self.update(|state| (state.keeper.begin_save(state.ticked_ms), state.advanced_ms()));
        let Some((mut saved, advanced_ms)) = begun else { return };
        let time_ms = saved.time_ms;
        saved.time_ms = time_ms.saturating_sub(advanced_ms);
        *number = number.saturating_add(1);
        let is_written = file::write(log_dirs, *number, &saved);
        self.update(|state| {
            state.is_save_queued = false;
            if is_written {
                state.keeper.end_save(time_ms, state.ticked_ms);
            }
        });
    }

    /// Every change of the state goes through this function, because `read` and `behind_ms` depend on their copies.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> Option<T> {
        let mut state = self.state.lock();
        let state = state.as_mut()?;
        let outcome = change(state);
        let followed_ms = state.keeper.followed_offset_ms().unwrap_or(NOT_FOLLOWING);
        self.followed_offset_ms.store(followed_ms, Ordering::Relaxed);
        self.behind_ms.store(state.keeper.behind_ms(), Ordering::Relaxed);
        Some(outcome)
    }
}

impl Node {
    /// Starts the steady clock from the system's time and the time that the last run has saved. A shell calls this
    /// before any other input. `advanced_ms` tells how far a test has advanced both of the system's clocks.
    pub fn start_clock(&self, system: Now, advanced_ms: Arc<AtomicU64>) -> Arc<SteadyClock> {
        let (number, mut saved) = file::read(self.log_dirs()).unzip();
        *self.clock.save_number.lock() = number.unwrap_or(0);
        if let Some(saved) = &mut saved {
            saved.time_ms =
                saved.time_ms.saturating_add_unsigned(advanced_ms.load(Ordering::Relaxed));
        }
        *self.clock.state.lock() = Some(State {
            keeper: Timekeeper::start(system, saved),
            probes: Probes::default(),
            advanced_ms,
            save_began_ms: system.monotonic_ms,
            is_save_queued: false,
            ticked_ms: system.monotonic_ms,
            logged: None,
        });
        Arc::clone(&self.clock)
    }

    /// The broker's steady clock.
    pub fn clock(&self) -> &Arc<SteadyClock> {
        &self.clock
    }
}
