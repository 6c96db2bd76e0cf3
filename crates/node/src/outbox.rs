//! The effects that a step of the node requests from outside its worker, in order.
//!
//! Storage is the exception: reads and appends are immediate calls of the injected `Disk`, and its
//! submitted operations come back as completions of their own.

use crate::ask::Ask;
use crate::share_state::ShareAsk;
use crate::shell::Due;
use headwater_metadata::command::{AlterPartition, Command, CommandError, CommandReply};
use headwater_types::{BrokerId, Ticket};

/// Why a parked request is resumed.
#[derive(Debug)]
pub enum Wake {
    /// A partition has reached the awaited offset, or may have.
    Reached,
    /// Its deadline has passed.
    Deadline,
    /// The controller has answered its command.
    Command(Result<CommandReply, CommandError>),
    /// A job that it had handed to the I/O threads is done.
    Job(JobOutcome),
    /// The groups of a partition of the offsets topic have answered.
    Group(Box<(i32, headwater_group::Response)>),
    /// The coordinator of a transactional id has answered.
    Transaction(Box<headwater_transaction::Response>),
}

/// Work that may block for long and so runs on the shell's I/O threads.
pub type Job = Box<dyn FnOnce() -> JobOutcome + Send>;

/// The result of a [`Job`]. The request that submitted the job knows its type.
pub type JobOutcome = Box<dyn std::any::Any + Send>;

/// Work for the I/O threads. It reports its results through its own outbox, which is delivered when the task ends.
pub type Task = Box<dyn FnOnce(&mut Outbox) + Send>;

/// Which of the shell's I/O threads run a [`Task`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// For the opening of logs and the reading of cold data, at most one task a partition: requests wait for them.
    Open,
    /// For work that no request waits for.
    Background,
    /// For compaction: [`CLEANERS_MAX`](crate::CLEANERS_MAX) tasks may run at a time, and each may
    /// take long.
    Clean,
}

/// One thing to be done by the shell.
pub enum Effect {
    /// Resume a request, perhaps of another worker.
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
    /// Call [`Node::attend`](crate::Node::attend): the groups in a partition have work that is due.
    Attend {
        /// Which partition of the offsets topic.
        partition: i32,
        /// The time on the monotonic clock. `None` or a past time means at once. An earlier call does not replace this
        /// one.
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
    /// Call [`Node::run_due`](crate::Node::run_due).
    Schedule {
        /// The work.
        due: Due,
        /// The time on the monotonic clock. `None` or a past time means at once.
        at_ms: Option<u64>,
    },
}

impl Effect {
    /// Schedules work. Shells of the first release expect the work of groups as [`Effect::Attend`].
    pub(crate) fn schedule(due: Due, at_ms: Option<u64>) -> Self {
        match due {
            Due::Groups(partition) => Self::Attend { partition, at_ms },
            due => Self::Schedule { due, at_ms },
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
            Effect::Schedule { due, at_ms } => {
                f.debug_struct("Schedule").field("due", due).field("at_ms", at_ms).finish()
            }
            Effect::Ask(ask) => f.debug_tuple("Ask").field(ask).finish(),
            Effect::Replicate { leader, at_ms } => {
                f.debug_struct("Replicate").field("leader", leader).field("at_ms", at_ms).finish()
            }
        }
    }
}

/// Collects effects; the shell drains it after every step.
#[derive(Debug, Default)]
pub struct Outbox {
    effects: Vec<Effect>,
    /// [`Effect`] cannot gain a variant, so only [`Outbox::deliver`] hands these over.
    share_asks: Vec<ShareAsk>,
}

impl Outbox {
    /// An empty outbox.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an effect.
    pub fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Wakes a parked request, because a partition has reached the awaited offset.
    pub fn wake(&mut self, ticket: Ticket) {
        self.effects.push(Effect::Wake(ticket, Wake::Reached));
    }

    /// Whether the outbox has no effects.
    pub fn is_empty(&self) -> bool {
        self.effects.is_empty() && self.share_asks.is_empty()
    }

    pub(crate) fn ask_share(&mut self, ask: ShareAsk) {
        self.share_asks.push(ask);
    }

    pub(crate) fn take_share_asks(&mut self) -> Vec<ShareAsk> {
        std::mem::take(&mut self.share_asks)
    }

    /// Takes the effects, oldest first. The buffer is kept for the next step.
    pub fn drain(&mut self) -> std::vec::Drain<'_, Effect> {
        self.effects.drain(..)
    }
}
