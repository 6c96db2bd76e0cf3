//! The handle through which the rest of the process uses its controller.

use super::input_queue::RefusalCounts;
use super::keep_alive::KeepAlive;
use super::runner::{self, StartError};
use super::timings::{RaftTimings, Stopwatch};
use crate::core::{Committed, DiskHealth, QuorumStatus, RaftMetrics};
use crate::driver::ControllerOptions;
use crate::sessions::{Heartbeat, SessionState};
use headwater_metadata::command::{Command, CommandError, CommandOutcome};
use headwater_metadata::image::Image;
use headwater_types::ErrorCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc, watch};

/// The callback for a command's outcome. It runs on a controller thread, so it must be quick and not block.
pub type CommandCallback = Box<dyn FnOnce(CommandOutcome) + Send>;

/// The callback for the active controller's heartbeat response. It may run on any thread, and must be quick and not
/// block. It is dropped if no response arrives.
pub type SessionAnswer = Box<dyn FnOnce(Result<SessionState, CommandError>) + Send>;

/// The callback for newly committed metadata. It runs on the controller's thread before any response that depends on
/// that metadata, and must be quick and not block.
pub type OnCommitted = Box<dyn FnMut(&Committed) + Send>;

/// The maximum number of commands queued for the controller's thread.
pub(super) const QUEUE_MAX: usize = 10_000;

/// How long a command waits for an active controller to accept it.
const LEADER_WAIT: Duration = Duration::from_secs(10);

/// A request to the controller's thread.
pub(super) enum ControllerRequest {
    Command(PendingCommand),
    Heartbeat(Heartbeat, SessionAnswer),
    Snapshot,
}

impl ControllerRequest {
    /// Fails a request that the controller has not accepted.
    pub(super) fn refuse(self, error: CommandError) {
        match self {
            Self::Command(request) => request.caller.respond(Err(error)),
            Self::Heartbeat(_, answer) => answer(Err(error)),
            Self::Snapshot => {}
        }
    }
}

pub(super) struct PendingCommand {
    pub(super) command: Command,
    pub(super) caller: Caller,
    /// Whether the command must run on this node, or may be forwarded to the active controller.
    pub(super) target: Target,
}

/// The node on which a command may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// Only this node. The command is not forwarded.
    Here,
    /// Whichever node is the active controller. If there is none, the command waits until this deadline.
    Leader(Instant),
}

/// The caller of a command. It gets a response even if the command is dropped unprocessed.
pub(super) struct Caller {
    callback: Option<CommandCallback>,
    /// Builds the error that the callback gets if this `Caller` is dropped without a response.
    drop_error: fn() -> CommandError,
}

impl Caller {
    pub(super) fn new(callback: CommandCallback) -> Self {
        Self { callback: Some(callback), drop_error: stopped }
    }

    /// Sets the error that the callback receives if this `Caller` is dropped without a response.
    pub(super) fn set_drop_error(&mut self, error: fn() -> CommandError) {
        self.drop_error = error;
    }

    pub(super) fn respond(mut self, outcome: CommandOutcome) {
        if let Some(answer) = self.callback.take() {
            answer(outcome);
        }
    }

    /// Takes out the callback without calling it. The code that takes it becomes responsible for sending the response.
    pub(super) fn into_callback(mut self) -> CommandCallback {
        self.callback.take().unwrap_or_else(|| Box::new(|_| {}))
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        if let Some(answer) = self.callback.take() {
            answer(Err((self.drop_error)()));
        }
    }
}

/// The state shared by the handle and the controller's thread.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pub(super) quorum: Mutex<QuorumStatus>,
    pub(super) metrics: Mutex<RaftMetrics>,
    pub(super) stopwatch: Mutex<Stopwatch>,
    pub(super) refused: RefusalCounts,
    pub(super) image: Mutex<Arc<Image>>,
    /// Set once `image` includes all metadata that was committed before this process started.
    pub(super) caught_up: OnceLock<()>,
    /// The end offset of the metadata that this process has applied.
    pub(super) applied: watch::Sender<i64>,
    /// The error message while a full disk blocks metadata writes.
    pub(super) stalled: Mutex<Option<String>>,
    pub(super) disk: Mutex<DiskHealth>,
    /// The reason why this node is not ready as a quorum member.
    pub(super) not_ready_reason: Mutex<Option<String>>,
    /// The heartbeat sender of a running quorum member.
    pub(super) keep_alive: Mutex<Weak<KeepAlive>>,
    /// Notified once to stop the thread.
    pub(super) stop: Notify,
    /// The whole quorum stops, so no voter could take the leadership over.
    pub(super) skips_transfer: AtomicBool,
    /// Why the thread ended, if it was not asked to.
    pub(super) failure: Mutex<Option<String>>,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A running controller. Dropping the last handle stops it as [`ControllerHandle::shutdown`]
/// does, but does not wait.
#[derive(Clone)]
pub struct ControllerHandle {
    requests: mpsc::Sender<ControllerRequest>,
    shared: Arc<Shared>,
}

impl std::fmt::Debug for ControllerHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerHandle").field("quorum", &self.quorum()).finish_non_exhaustive()
    }
}

impl ControllerHandle {
    /// Opens the metadata directory, replays it, and starts the thread.
    ///
    /// With one voter, the cluster is ready when this returns: its id is set, and `on_committed` was called (on the
    /// calling thread) with all stored metadata.
    ///
    /// # Errors
    ///
    /// Another controller uses the directory, its metadata cannot be opened or trusted, or the thread cannot be started.
    pub fn start(
        options: ControllerOptions,
        on_committed: OnCommitted,
    ) -> Result<(Self, JoinHandle<()>), StartError> {
        let on_committed = super::lock::with_lock(&options, on_committed)?;
        Self::start_unlocked(options, on_committed)
    }

    /// [`ControllerHandle::start`] for a caller that has locked the log directory.
    ///
    /// # Errors
    ///
    /// The same as for `start`.
    pub fn start_unlocked(
        options: ControllerOptions,
        on_committed: OnCommitted,
    ) -> Result<(Self, JoinHandle<()>), StartError> {
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        let shared = Arc::new(Shared::default());
        let runner = runner::Runner::open(options, on_committed, Arc::clone(&shared))?;
        let thread = std::thread::Builder::new()
            .name("headwater-controller".to_owned())
            .spawn(move || runner.run(receiver))
            .map_err(StartError::Thread)?;
        Ok((Self { requests: sender, shared }, thread))
    }

    pub(super) fn new(requests: mpsc::Sender<ControllerRequest>, shared: Arc<Shared>) -> Self {
        Self { requests, shared }
    }

    /// Submits a command. `callback` is called exactly once: on the controller's thread, or immediately on this thread if
    /// the controller accepts no more commands.
    pub fn submit(&self, command: Command, callback: CommandCallback) {
        let caller = Caller::new(callback);
        self.enqueue(ControllerRequest::Command(PendingCommand {
            command,
            caller,
            target: Target::Here,
        }));
    }

    /// Submits a command to the active controller, which may be another node. The response arrives as with
    /// [`ControllerHandle::submit`]. If there is no active controller, the command waits at most 10 s for one.
    ///
    /// The response waits until this node's own metadata includes the decision, but at most 5 s. If the other node's
    /// response is lost, the error is `REQUEST_TIMED_OUT`: the command may have been carried out, and is not retried.
    pub fn submit_to_leader(&self, command: Command, callback: CommandCallback) {
        let target = Target::Leader(Instant::now() + LEADER_WAIT);
        let caller = Caller::new(callback);
        self.enqueue(ControllerRequest::Command(PendingCommand { command, caller, target }));
    }

    /// Sends a broker's heartbeat to the active controller, which may be another node. The first heartbeats after a
    /// registration unfence the broker.
    pub fn heartbeat(&self, heartbeat: Heartbeat, answer: SessionAnswer) {
        // While the disk is full, this node's broker gets no metadata updates. Fail its heartbeats, so that if the disk
        // stays full, its session expires and other brokers take over.
        if let Some(reason) = self.stalled() {
            return answer(Err(CommandError::new(ErrorCode::KafkaStorageError, reason)));
        }
        let keep_alive = lock(&self.shared.keep_alive).upgrade();
        match keep_alive.and_then(|keep_alive| keep_alive.other_leader().zip(Some(keep_alive))) {
            Some((leader, keep_alive)) => keep_alive.heartbeat(leader, &heartbeat, answer),
            // No other node is known to lead, so queue the heartbeat for this node's controller thread. A delay there
            // is harmless, because sessions do not age while the active controller is busy.
            None => self.enqueue(ControllerRequest::Heartbeat(heartbeat, answer)),
        }
    }

    /// Records the latest health of this node's disks: see [`Driver::set_disk_health`](crate::Driver::set_disk_health).
    pub fn set_disk_health(&self, health: DiskHealth) {
        *lock(&self.shared.disk) = health;
    }

    /// The latest health of this node's disks.
    pub fn disk(&self) -> DiskHealth {
        *lock(&self.shared.disk)
    }

    /// See [`Driver::not_ready_reason`](crate::Driver::not_ready_reason).
    pub fn not_ready_reason(&self) -> Option<String> {
        lock(&self.shared.not_ready_reason).clone()
    }

    fn enqueue(&self, request: ControllerRequest) {
        let refused = match self.requests.try_send(request) {
            Ok(()) => return,
            Err(refused) => refused,
        };
        let (request, error) = match refused {
            mpsc::error::TrySendError::Full(request) => (
                request,
                CommandError::new(
                    ErrorCode::ThrottlingQuotaExceeded,
                    "The controller has too many commands in work; try again.",
                ),
            ),
            mpsc::error::TrySendError::Closed(request) => (request, stopped()),
        };
        request.refuse(error);
    }

    /// The current committed image.
    pub fn image(&self) -> Arc<Image> {
        Arc::clone(&lock(&self.shared.image))
    }

    /// The state of the quorum, for DescribeQuorum.
    pub fn quorum(&self) -> QuorumStatus {
        lock(&self.shared.quorum).clone()
    }

    /// The state of this node's own metadata log.
    pub fn metrics(&self) -> RaftMetrics {
        *lock(&self.shared.metrics)
    }

    /// The durations of recent commits and elections.
    pub fn timings(&self) -> RaftTimings {
        lock(&self.shared.stopwatch).read(Instant::now())
    }

    /// Requests a snapshot, if the metadata has changed since the last one.
    pub fn request_snapshot(&self) {
        self.enqueue(ControllerRequest::Snapshot);
    }

    /// The total number of inputs from peers that the controller has rejected.
    pub fn refused_inputs(&self) -> u64 {
        self.shared.refused.total()
    }

    /// Whether the controller has rejected an input for this reason, such as `authorization`.
    pub fn has_refused(&self, reason: &str) -> bool {
        self.shared.refused.contains(reason)
    }

    /// Makes the controller stop without waiting for another voter to lead.
    pub fn skip_leadership_transfer(&self) {
        self.shared.skips_transfer.store(true, Ordering::Release);
    }

    /// Why the controller stopped by itself, if it did: a failing disk, or metadata that cannot be
    /// applied.
    pub fn failure(&self) -> Option<String> {
        lock(&self.shared.failure).clone()
    }

    /// The error message if commands are stalled by a full disk. They proceed once there is space.
    pub fn stalled(&self) -> Option<String> {
        lock(&self.shared.stalled).clone()
    }

    /// Asks the controller to stop. It finishes the accepted work, and then its thread ends.
    pub fn shutdown(&self) {
        self.shared.stop.notify_one();
    }
}

/// Returns the error that a command gets once the controller has stopped.
pub(super) fn stopped() -> CommandError {
    CommandError::new(ErrorCode::NotController, "The controller has stopped.")
}
