//! The stable public [`Shell`] trait, and its adapter to the node's internal trait of the same name.

use super::{Ask, Wake};
use crate::node::Node;
use crate::outbox::{self, Outbox, Pool, Task};
use crate::peers::OutboundRequest;
use crate::shell::{self, Requester, Timer};
use headwater_metadata::command::{AlterPartition, Command, CommandError, CommandReply};
use headwater_types::Ticket;

/// The environment that carries out a node's effects.
pub trait Shell {
    /// Resumes a request, perhaps of another worker.
    fn wake(&mut self, ticket: Ticket, wake: Wake);

    /// Sends a command to the active controller. Once the node's metadata includes the decision, the shell passes the
    /// reply to [`Node::decided`].
    fn submit(&mut self, command: Command, requester: Option<Requester>);

    /// Runs a task on an I/O thread, and then delivers the task's outbox, even if the task panicked. `pool` is `None`
    /// for a short job.
    fn run(&mut self, pool: Option<Pool>, task: Task);

    /// Calls [`Node::run_timer`] at a time on the monotonic clock. `None` or a past time means at once. Scheduling the
    /// same timer for an earlier time does not cancel this call.
    fn schedule(&mut self, timer: Timer, at_ms: Option<u64>);

    /// Sends a request to another broker, and passes the response to [`Node::answered`].
    fn ask(&mut self, ask: Box<Ask>);
}

impl Outbox {
    /// Hands all effects to the shell, oldest first.
    pub fn deliver(&mut self, shell: &mut impl Shell) {
        self.deliver_to(&mut Adapter(shell));
    }
}

struct Adapter<'a, S>(&'a mut S);

impl<S: Shell> shell::Shell for Adapter<'_, S> {
    fn wake(&mut self, ticket: Ticket, wake: outbox::Wake) {
        self.0.wake(ticket, Wake::from_internal(wake));
    }

    fn submit(&mut self, command: Command, requester: Option<Requester>) {
        self.0.submit(command.into(), requester);
    }

    fn run(&mut self, pool: Option<Pool>, task: Task) {
        self.0.run(pool, task);
    }

    fn schedule(&mut self, timer: Timer, at_ms: Option<u64>) {
        self.0.schedule(timer, at_ms);
    }

    fn send_to_peer(&mut self, request: Box<OutboundRequest>) {
        match Ask::from_internal(*request) {
            Ok(ask) => self.0.ask(ask),
            Err(id) => self.0.schedule(Timer::FailRequest(id), None),
        }
    }
}

impl Node {
    /// Handles the controller's response to a command, or the loss of that response.
    pub fn decided(
        &self,
        requester: Requester,
        outcome: Result<CommandReply, CommandError>,
        out: &mut Outbox,
    ) {
        self.handle_command_reply(requester, outcome, out);
    }

    /// Handles the controller's response to an [`Effect::AlterPartitions`](super::Effect::AlterPartitions), or an error
    /// if the response was lost. Unless this broker's metadata lags, it already reflects the controller's decision.
    pub fn partitions_altered(
        &self,
        requested: &AlterPartition,
        outcome: Result<CommandReply, CommandError>,
        out: &mut Outbox,
    ) {
        self.handle_alter_partition_reply(requested, outcome, out);
    }
}
