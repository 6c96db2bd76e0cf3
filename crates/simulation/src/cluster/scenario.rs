//! Defines the user programs of a simulation run, and when each of them starts and restarts.

use std::error::Error;
use std::pin::Pin;
use std::rc::Rc;

/// The result of a program. `?` accepts any error, and also a string.
pub type ProgramResult = Result<(), Box<dyn Error>>;

/// The future that runs a user's program.
pub(super) type ProgramFuture = Pin<Box<dyn Future<Output = ProgramResult>>>;

/// The programs of one run.
///
/// A program is an async closure or function that receives the bootstrap servers. It has its own tokio runtime, so the
/// tasks that it spawns end when it does, like the threads of a process. All programs run on one thread, so they can
/// share state in an `Rc`. A panic fails the run, so `assert!` works as in any test.
///
/// A `tokio::time::Instant` is valid only within one program, until it restarts. Times that programs share come from
/// `headwater_client::environment::wall_time`.
pub struct Scenario {
    programs: Vec<Program>,
}

pub(super) struct Program {
    pub name: String,
    pub kind: Kind,
    pub start: Box<dyn Fn(String) -> ProgramFuture>,
}

/// The role of a program, which decides when it starts and whether it restarts. See the methods of the same names on
/// [`Scenario`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Program,
    Service,
    Check,
}

impl Scenario {
    pub(super) fn new() -> Self {
        Self { programs: Vec::new() }
    }

    /// Adds a program that runs once, and must return `Ok`. It begins when all brokers are up.
    pub fn program(
        &mut self,
        name: &str,
        program: impl AsyncFn(String) -> ProgramResult + 'static,
    ) {
        self.add(name, Kind::Program, program);
    }

    /// Adds a service: a background program that keeps running until the scenario's regular programs and checks have
    /// ended.
    ///
    /// While faults are being injected, the service crashes occasionally: it stops at an `await`, and sends nothing
    /// more. It is restarted within 2 s, as a supervisor would do. It is also restarted if it returns, with or without
    /// an error.
    pub fn service(
        &mut self,
        name: &str,
        service: impl AsyncFn(String) -> ProgramResult + 'static,
    ) {
        self.add(name, Kind::Service, service);
    }

    /// Adds a final check, which must return `Ok`. It starts once the faults are over and each [program](Self::program)
    /// has succeeded. Services are still running then, and may have a backlog.
    pub fn check(&mut self, name: &str, check: impl AsyncFn(String) -> ProgramResult + 'static) {
        self.add(name, Kind::Check, check);
    }

    fn add(
        &mut self,
        name: &str,
        kind: Kind,
        body: impl AsyncFn(String) -> ProgramResult + 'static,
    ) {
        let body = Rc::new(body);
        let start = move |bootstrap| -> ProgramFuture {
            let body = Rc::clone(&body);
            Box::pin(async move { body(bootstrap).await })
        };
        self.programs.push(Program { name: name.to_owned(), kind, start: Box::new(start) });
    }

    pub(super) fn count(&self, kind: Kind) -> usize {
        self.programs.iter().filter(|program| program.kind == kind).count()
    }

    pub(super) fn into_programs(self) -> Vec<Program> {
        self.programs
    }
}
