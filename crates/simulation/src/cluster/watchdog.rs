//! Detects code that blocks or spins, because simulated time cannot pass meanwhile.
//!
//! Each run has its own thread, which the caller's thread watches. Rust cannot kill a thread, so a stuck one is leaked
//! until the test process exits.

use super::report::Problem;
use crate::agenda::Micros;
use crate::oracle::Violation;
use crate::simulation::{TIME_PASSES, panic_message};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The stack size of the thread that runs a simulation. It is large because futures need much more stack in unoptimised
/// builds.
const STACK_BYTES: usize = 16 << 20;

/// How often the thread that started the simulation checks whether it is stuck.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The real-time limit for one simulator event. It allows for an unoptimised build on a busy machine.
const EVENT_TIME_MAX: Duration = Duration::from_secs(600);

/// Tracks which code is running (the setup, a program or the cluster), and since when.
#[derive(Clone, Default)]
pub(super) struct Watchdog(Arc<Mutex<Option<Turn>>>);

struct Turn {
    actor: Actor,
    at: Micros,
    began: Instant,
}

/// The part of the simulation whose code is currently running.
pub(super) enum Actor {
    /// The user's function that sets up the scenario.
    Setup,
    Program(String),
    /// The brokers and the simulator.
    Cluster,
}

impl Watchdog {
    /// Calls `work` on a new thread, and waits for its result. Fails if any code runs too long without returning
    /// control to the simulation. `patience` is the time limit for the user's code.
    pub fn run<T: Send + 'static>(
        patience: Duration,
        work: impl FnOnce(Self) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let (watchdog, (sender, result)) = (Self::default(), channel());
        let watched = watchdog.clone();
        let thread = std::thread::Builder::new()
            .name("simulation".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || drop(sender.send(work(watched))))
            .map_err(|error| Problem::Setup(format!("no thread can be started: {error}")))?;
        loop {
            match result.recv_timeout(CHECK_INTERVAL) {
                Ok(result) => return Ok(result),
                Err(RecvTimeoutError::Timeout) => watchdog.check(patience, Instant::now())?,
                Err(RecvTimeoutError::Disconnected) => {
                    let panic = thread.join().err();
                    let words = panic.as_deref().map(panic_message);
                    return Err(Problem::Setup(format!("it panicked: {}", words.unwrap_or(""))));
                }
            }
        }
    }

    /// Records that the code of `actor` is now running, and restarts the watchdog's timer.
    pub fn begin_turn(&self, actor: Actor, at: Micros) {
        *self.0.lock() = Some(Turn { actor, at, began: Instant::now() });
    }

    /// Runs `code`, and attributes its running time to `program` so that the watchdog can report a hang.
    pub fn watch<T>(&self, program: &str, at: Micros, code: impl FnOnce() -> T) -> T {
        self.begin_turn(Actor::Program(program.to_owned()), at);
        let result = code();
        self.begin_turn(Actor::Cluster, at);
        result
    }

    fn check(&self, patience: Duration, now: Instant) -> Result<(), Problem> {
        let turn = self.0.lock();
        let Some(Turn { actor, at, began }) = &*turn else { return Ok(()) };
        let took = now.saturating_duration_since(*began);
        match actor {
            _ if took <= patience => Ok(()),
            Actor::Setup => Err(Problem::Setup(
                "the function that fills the scenario blocks or spins".to_owned(),
            )),
            Actor::Program(name) => {
                Err(Problem::Stuck { program: name.clone(), at: Duration::from_micros(*at) })
            }
            Actor::Cluster if took <= EVENT_TIME_MAX => Ok(()),
            Actor::Cluster => {
                let what = format!("an event has taken {took:.0?} of real time");
                Err(Problem::Cluster(Violation { at: *at, rule: TIME_PASSES, what }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_has_its_own_real_time_limit() {
        let (watchdog, before) = (Watchdog::default(), Instant::now());
        watchdog.watch("p", 7, || {});
        assert_eq!(watchdog.check(Duration::ZERO, before + EVENT_TIME_MAX), Ok(()));
        let late = watchdog.check(Duration::ZERO, Instant::now() + 2 * EVENT_TIME_MAX);
        assert!(matches!(late, Err(Problem::Cluster(Violation { at: 7, .. }))), "{late:?}");
    }
}
