//! The stable public `Effect` type, for embedding programs that drain an `Outbox` themselves.

use super::{Ask, Wake};
use crate::outbox::{self, Job, Outbox, Pool, Task};
use crate::shell::Timer;
use headwater_metadata::command::{AlterPartition, Command};
use headwater_types::{BrokerId, Ticket};

/// An action that the node asks its shell (the program that does its I/O) to perform.
pub enum Effect {
    /// Resume a parked request, which may belong to another worker.
    Wake(Ticket, Wake),
    /// Send a command to the controller, and resume `reply_to`, if set, with the reply.
    Command {
        /// The waiting request.
        reply_to: Option<Ticket>,
        /// The command for the controller.
        command: Command,
    },
    /// Run a job on an I/O thread, and resume `reply_to`, if set, with its outcome.
    Job {
        /// The waiting request.
        reply_to: Option<Ticket>,
        /// The job to run.
        job: Job,
    },
    /// Run a task on an I/O thread.
    Task {
        /// The thread pool to use.
        pool: Pool,
        /// The task to run.
        task: Task,
    },
    /// Call [`Node::poll_groups`](crate::Node::poll_groups): the groups in a partition have work that is due.
    Attend {
        /// The index of the `__consumer_offsets` partition.
        partition: i32,
        /// When to make the call, on the monotonic clock. `None` or a past time means at once. A call that is scheduled
        /// for an earlier time does not cancel this one.
        at_ms: Option<u64>,
    },
    /// Send a leader's proposed ISR changes to the active controller, and call
    /// [`Node::partitions_altered`](crate::Node::partitions_altered) with the response.
    AlterPartitions(AlterPartition),
    /// Send a request to another broker, and call [`Node::answered`](crate::Node::answered) with its answer.
    Ask(Box<Ask>),
    /// Call [`Node::replicate`](crate::Node::replicate): there may be something to fetch from a leader.
    Replicate {
        /// The leader.
        leader: BrokerId,
        /// The time on the monotonic clock. `None` or a past time means at once.
        at_ms: Option<u64>,
    },
    /// Call [`Node::run_timer`](crate::Node::run_timer).
    Schedule {
        /// The timer to run.
        due: Timer,
        /// When to run the timer, on the monotonic clock. `None` or a past time means at once.
        at_ms: Option<u64>,
    },
}

impl Outbox {
    /// Adds an effect.
    pub fn push(&mut self, effect: Effect) {
        match effect {
            Effect::Wake(ticket, wake) => self.resume(ticket, wake.into_internal()),
            Effect::Command { reply_to, command } => self.submit(command, reply_to),
            Effect::Job { reply_to, job } => self.run_job(job, reply_to),
            Effect::Task { pool, task } => self.run_task(pool, task),
            Effect::Attend { partition, at_ms } => self.schedule(Timer::Groups(partition), at_ms),
            Effect::AlterPartitions(proposal) => self.alter_partition(proposal),
            Effect::Ask(ask) => self.send(ask.into_internal()),
            Effect::Replicate { leader, at_ms } => self.schedule(Timer::Replication(leader), at_ms),
            Effect::Schedule { due: timer, at_ms } => self.schedule(timer, at_ms),
        }
    }

    /// Takes the effects, oldest first. The buffer is kept for the next step.
    pub fn drain(&mut self) -> std::vec::Drain<'_, Effect> {
        let mut buffer = std::mem::take(&mut self.drain_buffer);
        buffer.extend(self.take_effects().map(Effect::from_internal));
        self.drain_buffer = buffer;
        self.drain_buffer.drain(..)
    }
}

impl Effect {
    fn from_internal(effect: outbox::Effect) -> Self {
        match effect {
            outbox::Effect::Wake(ticket, wake) => Self::Wake(ticket, Wake::from_internal(wake)),
            outbox::Effect::Command { command, reply_to } => {
                Self::Command { reply_to, command: Command::from(*command) }
            }
            outbox::Effect::AlterPartition(proposal) => Self::AlterPartitions(proposal),
            outbox::Effect::Job { job, reply_to } => Self::Job { reply_to, job },
            outbox::Effect::Task { pool, task } => Self::Task { pool, task },
            outbox::Effect::Schedule { timer, at_ms } => match timer {
                Timer::Groups(partition) => Self::Attend { partition, at_ms },
                Timer::Replication(leader) => Self::Replicate { leader, at_ms },
                timer => Self::Schedule { due: timer, at_ms },
            },
            outbox::Effect::Request(request) => match Ask::from_internal(*request) {
                Ok(ask) => Self::Ask(ask),
                Err(id) => Self::Schedule { due: Timer::FailRequest(id), at_ms: None },
            },
        }
    }
}

impl std::fmt::Debug for Effect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Effect::Wake(ticket, wake) => f.debug_tuple("Wake").field(ticket).field(wake).finish(),
            Effect::Command { reply_to, command } => f
                .debug_struct("Command")
                .field("reply_to", reply_to)
                .field("command", command)
                .finish(),
            Effect::Job { reply_to, .. } => {
                f.debug_struct("Job").field("reply_to", reply_to).finish_non_exhaustive()
            }
            Effect::Task { pool, .. } => {
                f.debug_struct("Task").field("pool", pool).finish_non_exhaustive()
            }
            Effect::Attend { partition, at_ms } => f
                .debug_struct("Attend")
                .field("partition", partition)
                .field("at_ms", at_ms)
                .finish(),
            Effect::AlterPartitions(command) => {
                f.debug_tuple("AlterPartitions").field(command).finish()
            }
            Effect::Schedule { due: timer, at_ms } => {
                f.debug_struct("Schedule").field("due", timer).field("at_ms", at_ms).finish()
            }
            Effect::Ask(ask) => f.debug_tuple("Ask").field(ask).finish(),
            Effect::Replicate { leader, at_ms } => {
                f.debug_struct("Replicate").field("leader", leader).field("at_ms", at_ms).finish()
            }
        }
    }
}
