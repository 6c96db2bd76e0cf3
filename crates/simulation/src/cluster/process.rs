//! One simulated process of a user's program: a tokio runtime whose clock advances only while the simulation runs its
//! tasks in `take_turn`.

use super::scenario::{ProgramFuture, ProgramResult};
use super::sockets::System;
use crate::agenda::{MS, Micros};
use crate::simulation::panic_message;
use headwater_client::environment;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::{Instant, sleep_until};

/// A program with its runtime.
pub struct Process {
    /// Its connections, clock and seeds.
    pub system: System,
    /// The process's tasks and their runtime. `None` only while the process is being dropped.
    tasks: Option<(LocalSet, Runtime)>,
    main: JoinHandle<ProgramResult>,
    /// The process's start time, both on the simulation's clock (in ms) and on tokio's clock.
    started: (u64, Instant),
    /// The time up to which the process has run, in ms.
    clock_ms: u64,
}

/// How a process exited, if it was not killed.
pub enum Exit {
    /// The main task has returned.
    Returned(Result<(), String>),
    /// The main task has panicked with this message.
    Panicked(String),
}

impl Process {
    /// Creates a process. Its program does not run before the first `take_turn`.
    pub fn new(program: ProgramFuture, system: System, now: Micros) -> io::Result<Self> {
        // Leave tokio's I/O driver disabled, so that a program cannot reach the real network by mistake.
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build()?;
        let local = LocalSet::new();
        let main = local.spawn_local(program);
        let started = (now / MS, runtime.block_on(async { Instant::now() }));
        Ok(Self { system, tasks: Some((local, runtime)), main, started, clock_ms: started.0 })
    }

    /// The earliest time for the next `take_turn`, which must advance the clock. Tokio advances a paused clock only
    /// when all tasks are idle, so this ensures that every task runs until it blocks.
    pub fn next_turn_min(&self) -> Micros {
        (self.clock_ms + 1) * MS
    }

    /// Runs the process's tasks until tokio's clock reaches `now`. Returns the outcome of the main task if it has
    /// finished.
    pub fn take_turn(&mut self, now: Micros) -> Option<Exit> {
        let (local, runtime) = self.tasks.as_ref()?;
        let _entered = environment::enter(Arc::new(self.system.clone()));
        self.system.set_now(now);
        self.clock_ms = now / MS;
        let until = self.started.1 + Duration::from_millis(self.clock_ms - self.started.0);
        local.block_on(runtime, async { sleep_until(until).await });
        self.main.is_finished().then(|| match local.block_on(runtime, &mut self.main) {
            Ok(result) => Exit::Returned(result.map_err(|error| error.to_string())),
            Err(error) => Exit::Panicked(match error.try_into_panic() {
                Ok(panic) => panic_message(&*panic).to_owned(),
                Err(error) => error.to_string(),
            }),
        })
    }
}

impl Drop for Process {
    /// Drops the program's tasks inside the simulated environment. Their destructors run normally, but any network
    /// actions that they request are discarded.
    fn drop(&mut self) {
        let _entered = environment::enter(Arc::new(self.system.clone()));
        if let Some((local, runtime)) = self.tasks.take() {
            let context = runtime.enter();
            drop(local);
            drop(context);
            runtime.shutdown_background();
        }
    }
}
