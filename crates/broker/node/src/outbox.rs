//! The ordered queue of effects that the node asks its shell to carry out, such as waking a request or sending a
//! command.
//!
//! Storage does not go through the outbox. Reads and appends call the injected `Disk` directly, and the results of its
//! asynchronous operations come back as completions.

use crate::peers::OutboundRequest;
use crate::replication::mirror_state::MirrorProbeResult;
use crate::shell::Timer;
use headwater_metadata::command::{AlterPartition, Command, CommandError, CommandOutcome};
use headwater_protocol::messages::tier::TierResponse;
use headwater_share::StateResult;
use headwater_types::Ticket;

/// Why a parked request is resumed. Payloads are boxed to keep this enum small, because every parked produce and fetch
/// receives one.
#[derive(Debug)]
pub enum Wake {
    /// A partition has reached the awaited offset, or may have.
    Reached,
    /// The parked request's deadline has passed.
    Deadline,
    /// The controller has responded to the parked request's command.
    Command(Box<CommandOutcome>),
    /// The job that the request handed to the I/O threads is done.
    Job(JobOutcome),
    /// The group coordinator of an offsets topic partition has responded.
    Group(Box<(i32, headwater_group::Response)>),
    /// The coordinator of a transactional id has answered.
    Transaction(Box<headwater_transaction::Response>),
    /// A share coordinator has answered.
    ShareState(Box<StateResult>),
    /// The result of the shell's probe of a mirror's source cluster.
    MirrorProbed(Box<Result<MirrorProbeResult, CommandError>>),
    /// The shell has answered a request of the Tier API.
    Tier(Box<TierResponse>),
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
    /// For tasks that requests wait for: opening a log, and loading data that has not been read since the log was
    /// opened. Each partition has at most one such task.
    Open,
    /// For work that no request waits for.
    Background,
    /// For compaction tasks, which may run for a long time. At most [`CLEANERS_MAX`](crate::CLEANERS_MAX) run at once.
    Clean,
}

/// One thing for the shell to do. Each variant has a method of [`Outbox`] that queues it.
pub(crate) enum Effect {
    Wake(Ticket, Wake),
    Command { command: Box<Command>, reply_to: Option<Ticket> },
    AlterPartition(AlterPartition),
    Job { job: Job, reply_to: Option<Ticket> },
    Task { pool: Pool, task: Task },
    Schedule { timer: Timer, at_ms: Option<u64> },
    Request(Box<OutboundRequest>),
}

/// Collects effects. The shell takes them after every step.
#[derive(Default)]
pub struct Outbox {
    effects: Vec<Effect>,
}

impl Outbox {
    /// An empty outbox.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether the outbox has no effects.
    pub fn is_empty(&self) -> bool {
        self.effects.is_empty()
    }

    /// Wakes a parked request, because a partition has reached the awaited offset.
    pub fn wake(&mut self, ticket: Ticket) {
        self.resume(ticket, Wake::Reached);
    }

    /// Resumes a parked request, perhaps of another worker.
    #[inline]
    pub fn resume(&mut self, ticket: Ticket, wake: Wake) {
        self.effects.push(Effect::Wake(ticket, wake));
    }

    /// Sends a command to the controller, and resumes `reply_to` with the reply.
    pub(crate) fn submit(&mut self, command: Command, reply_to: Option<Ticket>) {
        self.effects.push(Effect::Command { command: Box::new(command), reply_to });
    }

    /// Proposes ISR changes to the controller. The reply goes to the leader replicas that proposed them.
    pub(crate) fn alter_partition(&mut self, proposal: AlterPartition) {
        self.effects.push(Effect::AlterPartition(proposal));
    }

    /// Runs a job on an I/O thread, and resumes `reply_to` with its outcome.
    pub(crate) fn run_job(&mut self, job: Job, reply_to: Option<Ticket>) {
        self.effects.push(Effect::Job { job, reply_to });
    }

    /// Runs a task on a thread of the pool.
    pub(crate) fn run_task(&mut self, pool: Pool, task: Task) {
        self.effects.push(Effect::Task { pool, task });
    }

    /// Schedules work for a time on the monotonic clock. `None` or a past time means at once.
    pub(crate) fn schedule(&mut self, timer: Timer, at_ms: Option<u64>) {
        self.effects.push(Effect::Schedule { timer, at_ms });
    }

    /// Sends a request to another broker.
    pub(crate) fn send(&mut self, request: OutboundRequest) {
        self.effects.push(Effect::Request(Box::new(request)));
    }

    /// Queues the effects of another outbox after this one's.
    pub fn append(&mut self, mut other: Self) {
        self.effects.append(&mut other.effects);
    }

    /// Takes the effects, oldest first. The buffer is kept for the next step.
    #[inline]
    pub(crate) fn take_effects(&mut self) -> std::vec::Drain<'_, Effect> {
        self.effects.drain(..)
    }
}

impl std::fmt::Debug for Outbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outbox").field("effects", &self.effects.len()).finish_non_exhaustive()
    }
}
