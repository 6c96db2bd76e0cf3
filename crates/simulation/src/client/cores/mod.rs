//! Programs that use the client libraries. The cores of `headwater-producer` and `headwater-consumer` reach the
//! simulated network through their crates' [`calls`](headwater_client::internal::calls). [`ConnectionPool`] replaces the rest of the tokio
//! shells: sockets, tasks and timers.

mod connections;
mod consumer;
mod producer;

pub use connections::ConnectionPool;
pub use consumer::{ConsumerPlan, ConsumerProgram, Membership};
pub use producer::{ProducerProgram, ProgramPlan};

use super::{Client, NetworkAction, Role};
use crate::agenda::Micros;
use crate::network::PipeId;
use crate::oracle::Oracle;
use crate::random::Random;

/// The context in which a program runs.
pub struct ProgramContext<'a> {
    /// The current time.
    pub now: Micros,
    /// The random number generator.
    pub random: &'a mut Random,
    /// The oracle, which observes and checks the whole run.
    pub oracle: &'a mut Oracle,
}

/// An application together with its client library.
pub trait Program {
    /// The program's short name.
    fn name(&self) -> String;

    /// Describes the unfinished work, or returns `None` when all is done.
    fn missing(&self) -> Option<String>;

    /// Stops starting new work.
    fn wind_down(&mut self);

    /// The program's connection pool.
    fn wires(&self) -> &ConnectionPool;

    /// Does all work that is possible now, and schedules the next wake-up with the `ConnectionPool`.
    fn go_on(&mut self, context: &mut ProgramContext<'_>);
}

/// Adapts a `Program` to the simulation's `Client` trait.
pub struct Running<P> {
    program: P,
    random: Random,
}

impl<P: Program> Running<P> {
    /// Wraps a program, and schedules it to start at once.
    pub fn new(program: P, random: Random) -> Self {
        program.wires().wake_at_ms(0);
        Self { program, random }
    }

    fn advance(&mut self, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction> {
        self.program.go_on(&mut ProgramContext { now, random: &mut self.random, oracle });
        self.program.wires().take_actions()
    }
}

impl<P: Program> Client for Running<P> {
    fn name(&self) -> String {
        self.program.name()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn missing(&self) -> Option<String> {
        self.program.missing()
    }

    fn wind_down(&mut self) {
        self.program.wind_down();
    }

    fn wakes_at(&self) -> Option<Micros> {
        self.program.wires().wakes_at()
    }

    fn wake(&mut self, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction> {
        let connections = self.program.wires();
        connections.set_now(now);
        connections.tick(&|| self.program.name(), oracle);
        self.advance(now, oracle)
    }

    fn connecting(&mut self, pipe: PipeId, _now: Micros) {
        self.program.wires().connecting(pipe);
    }

    fn connected(&mut self, pipe: PipeId, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction> {
        let connections = self.program.wires();
        connections.set_now(now);
        connections.connected(pipe);
        self.advance(now, oracle)
    }

    fn receive(
        &mut self,
        pipe: PipeId,
        bytes: &[u8],
        now: Micros,
        oracle: &mut Oracle,
    ) -> Vec<NetworkAction> {
        let connections = self.program.wires();
        connections.set_now(now);
        connections.receive(pipe, bytes, &|| self.program.name(), oracle);
        self.advance(now, oracle)
    }

    fn closed(&mut self, pipe: PipeId, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction> {
        let connections = self.program.wires();
        connections.set_now(now);
        connections.closed(pipe, &|| self.program.name(), oracle);
        self.advance(now, oracle)
    }
}
