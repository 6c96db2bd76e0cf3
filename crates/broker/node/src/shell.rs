//! The only code that passes [`Effect`]s to a shell.
//!
//! The broker, the simulation and the tests each implement [`Shell`]. A shell offers timers, threads and connections. It
//! need not know which part of the node uses them, so a new timer or command changes no shell.

use crate::node::Node;
use crate::outbox::{Effect, JobOutcome, Outbox, Pool, Task, Wake};
use crate::peers::OutboundRequest;
use headwater_metadata::command::{AlterPartition, Command, CommandOutcome};
use headwater_types::{BrokerId, Now, Ticket};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// The environment that carries out a node's effects.
pub trait Shell {
    /// Resumes a parked request, which may belong to another worker.
    fn wake(&mut self, ticket: Ticket, wake: Wake);

    /// Sends a command to the active controller. Once the node's metadata includes the decision, the shell passes the
    /// reply to [`Node::handle_command_reply`].
    fn submit(&mut self, command: Command, requester: Option<Requester>);

    /// Runs a task on an I/O thread and delivers its outbox, even after a panic. `pool` is `None` for a short job.
    fn run(&mut self, pool: Option<Pool>, task: Task);

    /// Calls [`Node::run_timer`] at a time on the monotonic clock. `None` or a past time means at once. The timer must
    /// fire at that time even if it is also scheduled for an earlier time.
    fn schedule(&mut self, timer: Timer, at_ms: Option<u64>);

    /// Sends a request to another broker, and passes the response or the failure to [`Node::handle_peer_response`].
    fn send_to_peer(&mut self, request: Box<OutboundRequest>);
}

/// Identifies scheduled work that the node runs outside of any request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Runs [`Node::poll_groups`] for the given partition of `__consumer_offsets`.
    Groups(i32),
    /// Runs [`Node::replicate`] to fetch from the given leader.
    Replication(BrokerId),
    /// The coordinator of a partition of `__transaction_state` has work.
    Transactions(i32),
    /// Pending transaction markers can make progress.
    Markers,
    /// Schema registry lookups are waiting to run. Only the real broker has a registry client.
    SchemaLookups,
    /// Work is due in the share partitions that this broker leads.
    Shares,
    /// Work is due in the share coordinator for this partition of `__share_group_state`.
    ShareStates(i32),
    /// Requests to share coordinators or other brokers can make progress.
    SharePersister,
    /// A planned change of leader can make progress.
    LeaderTransfers,
}

/// The part of the node that waits for the controller's answer.
#[derive(Clone, Debug)]
pub enum Requester {
    /// A parked request.
    Request(Ticket),
    /// The partition leaders on this broker. The value is the AlterPartition command with the ISR changes that they
    /// proposed.
    InSync(AlterPartition),
}

impl Outbox {
    /// Hands all effects to the shell, oldest first.
    pub fn deliver(&mut self, shell: &mut impl Shell) {
        for effect in self.take_effects() {
            match effect {
                Effect::Wake(ticket, wake) => shell.wake(ticket, wake),
                Effect::Command { command, reply_to } => {
                    shell.submit(*command, reply_to.map(Requester::Request));
                }
                Effect::AlterPartition(proposal) => {
                    let command = Command::AlterPartition(proposal.clone());
                    shell.submit(command, Some(Requester::InSync(proposal)));
                }
                Effect::Job { job, reply_to } => {
                    shell.run(None, Box::new(move |out| run_job(job, reply_to, out)));
                }
                Effect::Task { pool, task } => shell.run(Some(pool), task),
                Effect::Schedule { timer, at_ms } => shell.schedule(timer, at_ms),
                Effect::Request(request) => shell.send_to_peer(request),
            }
        }
    }
}

/// The outcome of a job that has panicked. The waiting request does not recognize this type, so its client gets an
/// unknown error.
struct Panicked;

fn run_job(job: impl FnOnce() -> JobOutcome, reply_to: Option<Ticket>, out: &mut Outbox) {
    let mut reply = |outcome| {
        if let Some(ticket) = reply_to {
            out.resume(ticket, Wake::Job(outcome));
        }
    };
    match catch_unwind(AssertUnwindSafe(job)) {
        Ok(outcome) => reply(outcome),
        Err(panic) => {
            reply(Box::new(Panicked));
            resume_unwind(panic);
        }
    }
}

impl Node {
    /// Does work that the node has scheduled.
    pub fn run_timer(&self, timer: Timer, now: Now, out: &mut Outbox) {
        match timer {
            Timer::Groups(partition) => self.poll_groups(partition, now, out),
            Timer::Replication(leader) => self.replicate(leader, now, out),
            Timer::Transactions(partition) => {
                self.transactions.coordinator.poll(self, partition, now, out);
                self.end_round(out);
            }
            Timer::Markers => {
                self.transactions.markers.poll(self, now, out);
                self.end_round(out);
            }
            Timer::LeaderTransfers => self.poll_transfers(now, out),
            Timer::SchemaLookups => {}
            Timer::Shares => {
                self.shares.partitions.poll(self, now, out);
                self.end_round(out);
            }
            Timer::ShareStates(partition) => {
                self.shares.coordinator.poll(self, partition, now, out);
                self.end_round(out);
            }
            Timer::SharePersister => {
                self.shares.poll_requests(self, now, out);
                self.end_round(out);
            }
        }
    }

    /// Handles the controller's response to a command, or the loss of that response.
    pub fn handle_command_reply(
        &self,
        requester: Requester,
        outcome: CommandOutcome,
        out: &mut Outbox,
    ) {
        match requester {
            Requester::Request(ticket) => out.resume(ticket, Wake::Command(Box::new(outcome))),
            Requester::InSync(requested) => {
                self.handle_alter_partition_reply(&requested, outcome, out)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_resumed_if_its_job_panics() {
        let ticket = Ticket { worker: crate::WorkerId(0), place: 0, generation: 0 };
        let mut out = Outbox::new();
        let run = || run_job(|| panic!("on purpose"), Some(ticket), &mut out);
        assert!(catch_unwind(AssertUnwindSafe(run)).is_err());
        assert!(
            matches!(out.take_effects().as_slice(), [Effect::Wake(_, Wake::Job(outcome))] if outcome.is::<Panicked>())
        );
    }
}
