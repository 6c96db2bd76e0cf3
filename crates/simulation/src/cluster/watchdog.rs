//! Notices a program that keeps its thread, because simulated time cannot pass meanwhile.
//!
//! Each run has a thread of its own, and the caller's thread watches it. No thread can be ended from outside, so a stuck one
//! is left behind until the test's process ends.

use super::report::Problem;
use crate::agenda::Micros;
use crate::simulation::panic_words;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The stack of a run's thread. Unoptimised futures are large.
const STACK_BYTES: usize = 16 << 20;

/// How often the caller looks at the run.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The turn that is under way, if any.
#[derive(Clone, Default)]
pub(super) struct Watchdog(Arc<Mutex<Option<Turn>>>);

struct Turn {
    program: String,
    at: Micros,
    began: Instant,
}

impl Watchdog {
    /// Calls `work` on a new thread, and waits for its result while no turn takes longer than `patience`.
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
            match result.recv_timeout(LOOK_EVERY) {
                Ok(result) => return Ok(result),
                Err(RecvTimeoutError::Timeout) => watchdog.check(patience)?,
                Err(RecvTimeoutError::Disconnected) => {
                    let panic = thread.join().err();
                    let words = panic.as_deref().map(panic_words);
                    return Err(Problem::Setup(format!("it panicked: {}", words.unwrap_or(""))));
                }
            }
        }
    }

    /// Runs code of a program.
    pub fn watch<T>(&self, program: &str, at: Micros, code: impl FnOnce() -> T) -> T {
        *self.0.lock() = Some(Turn { program: program.to_owned(), at, began: Instant::now() });
        let result = code();
        *self.0.lock() = None;
        result
    }

    fn check(&self, patience: Duration) -> Result<(), Problem> {
        match self.0.lock().take_if(|turn| turn.began.elapsed() > patience) {
            Some(Turn { program, at, .. }) => {
                Err(Problem::Stuck { program, at: Duration::from_micros(at) })
            }
            None => Ok(()),
        }
    }
}
