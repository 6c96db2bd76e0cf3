//! Provides the network, the wall clock and random seeds to all client shells, so that a simulator can replace them.
//!
//! The network, clock and seeds come from the system, unless a simulator has entered an [`Environment`] on the current
//! thread. So a program runs in simulation without changes. Timers need no replacement, because tokio can pause its own
//! clock.
//!
//! A program that runs in simulation calls [`wall_time`] instead of `SystemTime::now`, and seeds its random numbers from
//! [`seed`].
//!
//! The shells must have no other source of randomness. In particular, each of their `select!`s is `biased`.

use super::transport::Transport;
use std::cell::RefCell;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A simulator's replacement for the network, the wall clock and randomness. Its transport takes the place of TCP.
pub trait Environment: Transport {
    /// The time since 1970.
    fn wall_time(&self) -> Duration;

    /// Returns a new random seed on every call.
    fn seed(&self) -> u64;
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn Environment>>> = const { RefCell::new(None) };
}

/// Restores the thread's former environment when it is dropped.
#[must_use = "the environment ends with this guard"]
pub struct EnvironmentGuard {
    previous: Option<Arc<dyn Environment>>,
    stays_on_its_thread: PhantomData<*const ()>,
}

impl Drop for EnvironmentGuard {
    fn drop(&mut self) {
        CURRENT.set(self.previous.take());
    }
}

/// Clients on this thread use `environment` until the guard is dropped.
pub fn enter(environment: Arc<dyn Environment>) -> EnvironmentGuard {
    EnvironmentGuard {
        previous: CURRENT.replace(Some(environment)),
        stays_on_its_thread: PhantomData,
    }
}

/// The simulated environment of this thread, or `None` outside a simulation.
pub fn simulated() -> Option<Arc<dyn Environment>> {
    // Use `try_with`, because another thread-local's destructor may use a client after `CURRENT` is destroyed.
    CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
}

/// The wall-clock time since the Unix epoch. In a simulation, this is the simulated time.
pub fn wall_time() -> Duration {
    match simulated() {
        Some(environment) => environment.wall_time(),
        None => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
    }
}

/// A seed that no other client has.
pub fn seed() -> u64 {
    match simulated() {
        Some(environment) => environment.seed(),
        None => RandomState::new().build_hasher().finish(),
    }
}
