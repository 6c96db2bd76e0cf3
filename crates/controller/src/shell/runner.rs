//! The controller's thread: it receives commands, drains the queue, and runs the driver.

use super::handle::{
    CommandCallback, ControllerRequest, OnCommitted, PendingCommand, Shared, Target, lock, stopped,
};
use super::input_queue::{Input, refuse};
use super::keep_alive::KeepAlive;
use super::links::{Links, no_leader, write_session};
use super::raise_log::RaiseLog;
use super::ticker::Ticker;
use crate::core::{
    Committed, MessageError, QuorumStatus, TICK, VoterStatus, node_of, not_controller, overloaded,
    raft_id_of, unknown_outcome,
};
use crate::driver::{
    ChunkJob, ControllerOptions, DiskJob, DriveError, Driver, DriverEnvironment, EndedJob,
    Incarnation, Membership, OpenError, PeerSettings,
};
use crate::grpc::{
    CommandRequest, CommandResponse, RaftMessage, Reply, SnapshotChunk, SnapshotRequest,
};
use crate::storage::{SnapshotJob, StorageError, WrittenSnapshot};
use headwater_metadata::command::{Command, CommandError, CommandOutcome, encode_outcome};
use headwater_metadata::decide::RaiseStatus;
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

/// How often a write is tried again while the disk is full.
const FULL_RETRY: Duration = Duration::from_millis(500);

/// How often a standalone controller counts time towards a pending raise of `headwater.version`.
const RAISE_STEP: Duration = Duration::from_secs(1);

/// The limit of concurrent snapshot chunk reads for other voters.
const READS_MAX: usize = 16;

/// The maximum number of commands decided between two writes.
const BATCH_MAX: usize = 1_000;

/// A node logs a warning after this many ticks without a leader, which is longer than an election takes.
const LEADERLESS_TICKS: u32 = 30;

/// How long a stopping leader waits for another voter to take over.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of commands that wait for an active controller.
const LEADERLESS_MAX: usize = 1_000;

/// The reason for rejecting input that names another quorum.
const OTHER_CLUSTER: &str = "from another cluster";

/// The reason for rejecting a message that does not come from the process at its sender's address.
const OTHER_PROCESS: &str = "from a copy of a node, or from a node that has just moved";

/// The reason why a controller failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The stored metadata is unusable, or the directory cannot be written.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The OS failed to provide random bytes.
    #[error("no random bytes: {0}")]
    Random(getrandom::Error),
    /// The OS failed to start a thread.
    #[error("cannot start the controller's thread: {0}")]
    Thread(std::io::Error),
}

/// The state owned by the controller's thread.
pub(super) struct Runner {
    driver: Driver<CommandCallback>,
    env: ThreadEnvironment,
    /// Commands that wait for an active controller.
    leaderless: Vec<PendingCommand>,
    raise_log: RaiseLog,
}

/// The driver's interface to the rest of the process.
pub(super) struct ThreadEnvironment {
    on_committed: OnCommitted,
    shared: Arc<Shared>,
    /// The snapshot that another thread is writing.
    snapshot: Option<oneshot::Receiver<Result<WrittenSnapshot, StorageError>>>,
    /// The other voters, if there are any.
    peers: Option<Peers>,
}

/// The connections to the other voters, and the inputs from them.
struct Peers {
    keep_alive: Arc<KeepAlive>,
    inputs: mpsc::Receiver<Input>,
    /// Limits concurrent reads of snapshot chunks. Each read holds one permit.
    reads: Arc<Semaphore>,
    /// How many ticks the quorum has been without a leader.
    leaderless_ticks: u32,
    /// Whether the next tick sends this node's `Report` to the other controllers and updates the broker probes. True
    /// for every other tick.
    polls_next_tick: bool,
}

impl Peers {
    /// Does the periodic work of one tick.
    fn tick(&mut self, driver: &Driver<CommandCallback>) {
        self.keep_alive.renew(driver);
        self.route(driver);
        if self.polls_next_tick {
            if let Some(report) = driver.introduction() {
                self.keep_alive.links().introduce_to_all(&report);
            }
            self.keep_alive.links().probe_brokers(driver);
        }
        self.polls_next_tick = !self.polls_next_tick;
        self.leaderless_ticks = match driver.quorum().leader {
            Some(_) => 0,
            None => self.leaderless_ticks.saturating_add(1),
        };
        if self.leaderless_ticks == LEADERLESS_TICKS {
            tracing::warn!(
                controllers = ?driver.controllers().values(),
                "there is no active controller, or it cannot reach this node. An election needs most of the voters. \
                 Until then nothing changes in the metadata, and no partition gets another leader"
            );
        }
    }

    fn route(&mut self, driver: &Driver<CommandCallback>) {
        let mut controllers = driver.controllers();
        controllers.remove(&node_of(driver.raft_id()));
        self.keep_alive.links().route(controllers);
    }

    /// Asks the controllers whose process the driver must verify.
    fn check_processes(&mut self, driver: &mut Driver<CommandCallback>) {
        if let Some((report, addresses)) = driver.take_peer_checks() {
            self.route(driver);
            self.keep_alive.links().introduce(&report, |address| addresses.contains(address));
        }
    }

    /// Reads a snapshot chunk on another thread. If no permit is free, the response stream closes and the peer retries.
    fn read(&self, job: ChunkJob, answer: mpsc::Sender<Result<SnapshotChunk, tonic::Status>>) {
        let Ok(permit) = Arc::clone(&self.reads).try_acquire_owned() else { return };
        tokio::task::spawn_blocking(move || {
            match job.run() {
                Ok(chunk) => drop(answer.try_send(Ok(chunk))),
                Err(error) => tracing::debug!(%error, "a peer asks for a snapshot that is gone"),
            }
            drop(permit);
        });
    }
}

impl ThreadEnvironment {
    fn alone(on_committed: OnCommitted, shared: Arc<Shared>) -> Self {
        Self { on_committed, shared, snapshot: None, peers: None }
    }

    pub(super) fn member(
        on_committed: OnCommitted,
        shared: Arc<Shared>,
        links: Links,
        inputs: mpsc::Receiver<Input>,
    ) -> Self {
        let reads = Arc::new(Semaphore::new(READS_MAX));
        let keep_alive = KeepAlive::start(links, &shared);
        let peers =
            Some(Peers { keep_alive, inputs, reads, leaderless_ticks: 0, polls_next_tick: true });
        Self { peers, ..Self::alone(on_committed, shared) }
    }
}

impl DriverEnvironment for ThreadEnvironment {
    type Ticket = CommandCallback;

    fn now_ms(&mut self) -> i64 {
        now_ms()
    }

    fn random_id(&mut self) -> [u8; 16] {
        random_id()
    }

    fn committed(&mut self, committed: &Committed) {
        *lock(&self.shared.image) = Arc::clone(&committed.image);
        (self.on_committed)(committed);
        self.shared.applied.send_replace(committed.image.position().end.0);
    }

    fn respond(&mut self, answer: CommandCallback, outcome: CommandOutcome) {
        answer(outcome);
    }

    fn stalled(&mut self, reason: Option<&str>) {
        match reason {
            Some(error) if self.peers.is_some() => tracing::error!(
                error,
                "no room for metadata: until there is, other nodes decide and lead instead of this one"
            ),
            Some(error) => tracing::error!(error, "no room for metadata: admin commands wait"),
            None => tracing::info!("there is room for metadata again"),
        }
        *lock(&self.shared.stalled) = reason.map(str::to_owned);
    }

    fn write_snapshot(&mut self, job: SnapshotJob) {
        let (sender, receiver) = oneshot::channel();
        let thread = std::thread::Builder::new().name("headwater-snapshot".to_owned());
        let started = thread.spawn(move || {
            // The receiver is gone if the controller has failed.
            let _ = sender.send(job.run());
        });
        if let Err(error) = started {
            tracing::warn!(%error, "no thread for a metadata snapshot");
        }
        // If the thread did not start, the dropped sender signals that no snapshot was written.
        self.snapshot = Some(receiver);
    }

    fn send(&mut self, message: RaftMessage) {
        if let Some(peers) = &self.peers {
            peers.keep_alive.links().send(message);
        }
    }

    fn fetch(&mut self, from: u64, request: SnapshotRequest) {
        if let Some(peers) = &self.peers {
            peers.keep_alive.links().fetch(from, request);
        }
    }

    fn snapshot_refused(&mut self, problem: &str) {
        self.shared.refused.record("false snapshot", problem);
    }

    fn run(&mut self, job: DiskJob) -> Option<EndedJob> {
        let Some(peers) = &self.peers else { return Some(job.run()) };
        let inputs = peers.keep_alive.links().inputs().clone();
        tokio::task::spawn_blocking(move || {
            // Ignore a send error. It means that the controller has failed and dropped the receiver.
            let _ = inputs.blocking_send(Input::JobEnded(job.run()));
        });
        None
    }
}

impl Runner {
    /// Opens the metadata directory and replays the log. If this node is the only voter, it also elects itself.
    pub(super) fn open(
        options: ControllerOptions,
        on_committed: OnCommitted,
        shared: Arc<Shared>,
    ) -> Result<Self, StartError> {
        let seed = getrandom::u64().map_err(StartError::Random)?;
        let mut env = ThreadEnvironment::alone(on_committed, shared);
        let driver = Driver::open(options, seed, &mut env)?;
        Ok(Self::new(driver, env))
    }

    /// Opens the metadata directory of a node in a multi-node quorum. Must be called within a tokio runtime.
    pub(super) fn open_member(
        options: ControllerOptions,
        membership: Membership,
        settings: PeerSettings,
        seed: u64,
        mut env: ThreadEnvironment,
    ) -> Result<Self, OpenError> {
        let mut driver = Driver::open_member(options, membership, seed, &mut env)?;
        driver.verify_peers(settings);
        Ok(Self::new(driver, env))
    }

    fn new(driver: Driver<CommandCallback>, env: ThreadEnvironment) -> Self {
        let mut runner =
            Self { driver, env, leaderless: Vec::new(), raise_log: RaiseLog::default() };
        *lock(&runner.env.shared.image) = Arc::clone(runner.driver.image());
        runner.publish_status();
        runner
    }

    /// Enables fencing of brokers that send no heartbeat for `timeout`.
    pub(super) fn keep_sessions(&mut self, timeout: Duration) {
        let ticks = timeout.as_millis().div_ceil(TICK.as_millis());
        self.driver.keep_sessions(u32::try_from(ticks).unwrap_or(u32::MAX));
    }

    /// Runs the controller until it is asked to stop or hits a fatal error.
    pub(super) fn run(mut self, mut requests: mpsc::Receiver<ControllerRequest>) {
        match tokio::runtime::Builder::new_current_thread().enable_time().build() {
            Ok(runtime) => {
                let outcome = runtime.block_on(self.serve(&mut requests, &Ticker::new()));
                self.end(outcome.map_err(|error| error.to_string()), requests);
            }
            Err(error) => self.end(Err(error.to_string()), requests),
        }
    }

    /// Like `run`, for a quorum member. A separate thread runs the tasks of `network`, so that slow commands never
    /// delay pings and heartbeats.
    pub(super) fn run_in(
        mut self,
        network: &tokio::runtime::Runtime,
        mut requests: mpsc::Receiver<ControllerRequest>,
    ) {
        let outcome = std::thread::scope(|scope| {
            let (_running, ended) = oneshot::channel::<()>();
            let thread = std::thread::Builder::new().name("headwater-quorum".to_owned());
            thread
                .spawn_scoped(scope, || network.block_on(ended))
                .map_err(|error| StartError::Thread(error).to_string())?;
            let (_runtime, ticker) = (network.enter(), Ticker::new());
            ticker.block_on(self.serve(&mut requests, &ticker)).map_err(|error| error.to_string())
        });
        self.end(outcome, requests);
    }

    fn end(mut self, outcome: Result<(), String>, mut requests: mpsc::Receiver<ControllerRequest>) {
        if let Err(error) = outcome {
            tracing::error!(error, "the controller stops");
            *lock(&self.env.shared.failure) = Some(error);
        } else if let Err(error) = self.driver.close() {
            tracing::warn!(%error, "the metadata directory was not closed cleanly");
        }
        Self::refuse_all(&mut requests);
        // If there are other members, they may still commit the pending commands, so report the outcome as unknown. A
        // lone voter reports that it has stopped.
        let outcome = if self.driver.has_peers() { unknown_outcome } else { stopped };
        for answer in self.driver.give_up() {
            answer(Err(outcome()));
        }
    }

    /// Closes the queue and rejects all commands in it.
    pub(super) fn refuse_all(requests: &mut mpsc::Receiver<ControllerRequest>) {
        requests.close();
        while let Ok(request) = requests.try_recv() {
            request.refuse(stopped());
        }
    }

    async fn serve(
        &mut self,
        requests: &mut mpsc::Receiver<ControllerRequest>,
        ticker: &Ticker,
    ) -> Result<(), DriveError> {
        // When to retry a write that failed on a full disk. It is declared outside the loop, or every peer message and
        // tick would reset it.
        let mut retry_at = Instant::now();
        let mut raise_step_at = Instant::now() + RAISE_STEP;
        loop {
            let (peers, is_connected) = (self.driver.has_peers(), self.env.peers.is_some());
            let shared = Arc::clone(&self.env.shared);
            let full = self.driver.stalled().is_some();
            if !full {
                retry_at = Instant::now() + FULL_RETRY;
            }
            let may_raise = self.driver.raise_status() != Some(RaiseStatus::Done);
            let first = tokio::select! {
                // A member with a full disk still forwards commands to the active controller.
                request = requests.recv(), if !full || peers => request,
                () = tokio::time::sleep_until(retry_at), if full => {
                    // Transfer leadership, because an active controller with a full disk cannot apply any decision, not
                    // even its own.
                    if self.driver.transfer_leadership() {
                        tracing::warn!("another controller is asked to lead: this one has no room for metadata");
                    }
                    self.driver.retry(&mut self.env)?;
                    retry_at = Instant::now() + FULL_RETRY;
                    self.publish_status();
                    continue;
                }
                () = shared.stop.notified() => None,
                written = await_snapshot(&mut self.env.snapshot) => {
                    self.driver.snapshot_ended(written, now_ms());
                    self.work()?;
                    continue;
                }
                input = next_input(&mut self.env.peers) => {
                    self.handle(input)?;
                    self.work()?;
                    continue;
                }
                // A step counts no more than its length, even if the process was suspended meanwhile.
                () = tokio::time::sleep_until(raise_step_at), if may_raise && !is_connected => {
                    raise_step_at = Instant::now() + RAISE_STEP;
                    self.driver.advance_raise(RAISE_STEP);
                    self.work()?;
                    continue;
                }
                // Tick only in a networked quorum. No other node can join a standalone controller, so it need not wake
                // up when idle.
                () = ticker.tick(), if is_connected => {
                    self.driver.set_disk_health(*lock(&shared.disk));
                    self.driver.tick();
                    for node in self.driver.take_refused_senders() {
                        shared.refused.record(OTHER_PROCESS, format_args!("node {node}"));
                    }
                    if let Some(peers) = &mut self.env.peers {
                        peers.tick(&self.driver);
                    }
                    self.retry_leaderless();
                    self.work()?;
                    continue;
                }
            };
            let Some(first) = first else { return self.finish(requests).await };
            self.handle_request(first);
            for _ in 1..BATCH_MAX {
                let Ok(request) = requests.try_recv() else { break };
                self.handle_request(request);
            }
            self.work()?;
        }
    }

    /// Completes the work that was queued before the shutdown.
    async fn finish(
        &mut self,
        requests: &mut mpsc::Receiver<ControllerRequest>,
    ) -> Result<(), DriveError> {
        requests.close();
        while let Ok(request) = requests.try_recv() {
            self.handle_request(request);
        }
        self.work()?;
        self.transfer_leadership().await?;
        if let Some(peers) = &self.env.peers {
            peers.keep_alive.stop();
        }
        if self.env.snapshot.is_some() {
            let written = await_snapshot(&mut self.env.snapshot).await;
            self.driver.snapshot_ended(written, now_ms());
            self.work()?;
        }
        // Wait for running disk jobs, because one may still be using the metadata directory on another thread.
        while self.driver.is_storage_busy() && self.env.peers.is_some() {
            if let input @ Input::JobEnded(_) = next_input(&mut self.env.peers).await {
                self.handle(input)?;
            }
        }
        Ok(())
    }

    /// Transfers leadership to another voter before this one stops, so that the quorum keeps a leader.
    async fn transfer_leadership(&mut self) -> Result<(), DriveError> {
        let is_skipped = self.env.shared.skips_transfer.load(std::sync::atomic::Ordering::Acquire);
        if is_skipped || !self.driver.transfer_leadership() {
            return Ok(());
        }
        self.work()?;
        let end = Instant::now() + LEADER_TRANSFER_TIMEOUT;
        while self.driver.quorum().leader == Some(self.driver.raft_id()) {
            tokio::select! {
                input = next_input(&mut self.env.peers) => {
                    self.handle(input)?;
                    self.work()?;
                }
                () = tokio::time::sleep_until(end) => break,
            }
        }
        Ok(())
    }

    /// Handles an input from another voter or from the disk.
    fn handle(&mut self, input: Input) -> Result<(), DriveError> {
        let Self { driver, env, .. } = self;
        match input {
            Input::Message(sender, message, _bytes) => {
                if let Err(error) = driver.receive_from(sender, message, env) {
                    env.shared.refused.record(reason_of(&error), error);
                }
            }
            Input::Followed(message, _bytes) => {
                if let Err(error) = driver.receive(message, env) {
                    env.shared.refused.record(reason_of(&error), error);
                }
            }
            Input::Follow(_, request, _) if request.cluster_id != driver.quorum_name() => {
                env.shared.refused.record(OTHER_CLUSTER, request.cluster_id)
            }
            Input::ChunkRequest(_, request, _) if request.cluster_id != driver.quorum_name() => {
                env.shared.refused.record(OTHER_CLUSTER, request.cluster_id)
            }
            Input::Command(_, request, reply, _) if request.cluster_id != driver.quorum_name() => {
                env.shared.refused.record(OTHER_CLUSTER, request.cluster_id);
                refuse(reply, not_controller());
            }
            Input::Follow(sender, request, stream) => {
                if let Some(mut links) = env.peers.as_ref().map(|peers| peers.keep_alive.links())
                    && !links.refuses_observer(request.from)
                    && driver.accept_follower(request.from, sender)
                {
                    links.add_observer(request.from, stream);
                }
            }
            Input::ChunkRequest(sender, request, answer) => {
                if let Some(peers) =
                    env.peers.as_ref().filter(|_| driver.accepts_calls_from(sender))
                {
                    peers.read(driver.read_snapshot_chunk(&request), answer);
                }
            }
            Input::Chunk(from, chunk) => driver.handle_snapshot_chunk(from, chunk, env)?,
            Input::Introduction(sender, asking, reply) => {
                if let Some(answer) = driver.handle_introduction(sender, &asking) {
                    let _ = reply.send(Ok(answer.to_wire()));
                }
            }
            Input::Command(sender, request, reply, _bytes) => {
                self.handle_forwarded(sender, &request, reply)
            }
            Input::NotAccepted(request) => self.route_command(request),
            Input::Heartbeat(sender, heartbeat, reply) => {
                let state = match driver.accepts_calls_from(sender) {
                    true => driver.heartbeat(&heartbeat),
                    false => Err(not_controller()),
                };
                let _ = reply.send(Ok(write_session(state)));
            }
            Input::ConnectionRefused(address) => {
                let links = env.peers.as_ref().map(|peers| peers.keep_alive.links());
                for node in links.iter().flat_map(|links| links.nodes_at(&address)) {
                    driver.refused(raft_id_of(node));
                }
            }
            Input::BrokerGone(raft_id) => driver.refused(raft_id),
            Input::Report(address, responder, report) => {
                driver.take_report(&address, responder, *report);
                if let Some(peers) = &mut env.peers {
                    peers.route(driver);
                }
            }
            Input::JobEnded(job) => driver.job_ended(job, env)?,
        }
        Ok(())
    }

    /// Handles a command that another node has forwarded, or that a tool has sent.
    fn handle_forwarded(
        &mut self,
        sender: Incarnation,
        request: &CommandRequest,
        reply: Reply<CommandResponse>,
    ) {
        let command = match Command::decode(&request.command) {
            Ok(command) => command,
            Err(error) => {
                self.env.shared.refused.record("malformed", &error);
                let error = CommandError::new(ErrorCode::InvalidRequest, error.to_string());
                return refuse(reply, error);
            }
        };
        if !self.driver.accepts_calls_from(sender) {
            // A real peer retries, and is verified by then.
            return refuse(reply, not_controller());
        }
        if let Command::AdoptTopic(topic) = &command
            && let Err(error) = self.driver.check_stopped(topic.broker, request.broker_epoch)
        {
            return refuse(reply, error);
        }
        let shared = Arc::clone(&self.env.shared);
        let answer = move |outcome: CommandOutcome| {
            // This node has already committed the command, so the image includes it.
            let offset = lock(&shared.image).position().end.0;
            let reply_bytes = encode_outcome(&outcome).into();
            let response = CommandResponse { reply: reply_bytes, offset, ..Default::default() };
            let _ = reply.send(Ok(response));
        };
        self.driver.submit(Box::new(answer), command, &mut self.env);
    }

    fn handle_request(&mut self, ask: ControllerRequest) {
        match ask {
            ControllerRequest::Command(request) => self.route_command(request),
            ControllerRequest::Snapshot => self.driver.request_snapshot(),
            ControllerRequest::Heartbeat(heartbeat, answer) => {
                answer(self.driver.heartbeat(&heartbeat))
            }
        }
    }

    fn route_command(&mut self, request: PendingCommand) {
        let Some(Peers { keep_alive, .. }) = &self.env.peers else { return self.decide(request) };
        let Target::Leader(until) = request.target else { return self.decide(request) };
        if self.driver.is_active() {
            return self.decide(request);
        }
        if Instant::now().into_std() >= until {
            return request.caller.respond(Err(no_leader()));
        }
        match self.driver.quorum().leader {
            Some(leader) if leader != self.driver.raft_id() => {
                keep_alive.links().forward(leader, request, self.env.shared.applied.subscribe());
            }
            // Queue the command until there is an active controller. Even if this node was just elected, it must first
            // apply all entries that earlier leaders committed.
            _ if self.leaderless.len() < LEADERLESS_MAX => self.leaderless.push(request),
            _ => request.caller.respond(Err(overloaded())),
        }
    }

    fn decide(&mut self, request: PendingCommand) {
        self.driver.submit(request.caller.into_callback(), request.command, &mut self.env);
    }

    /// Retries the commands that wait for an active controller.
    fn retry_leaderless(&mut self) {
        for request in std::mem::take(&mut self.leaderless) {
            self.route_command(request);
        }
    }

    fn work(&mut self) -> Result<(), DriveError> {
        if let Some(peers) = &self.env.peers {
            peers.keep_alive.renew_after_election(&self.driver);
        }
        // Start timing new entries before `work`. A single voter commits them inside that call, so their commit latency
        // would be missed.
        self.update_metrics();
        let applied = self.driver.image().position();
        self.driver.work(&mut self.env)?;
        if let Some(peers) = &mut self.env.peers {
            peers.check_processes(&mut self.driver);
            if self.driver.image().position() != applied {
                // Start probing new brokers now, because a broker that has just registered may become active and die
                // before the next tick.
                peers.keep_alive.links().probe_brokers(&self.driver);
            }
        }
        self.publish_status();
        Ok(())
    }

    fn update_metrics(&self) {
        let metrics = self.driver.metrics();
        *lock(&self.env.shared.metrics) = metrics;
        lock(&self.env.shared.stopwatch).record(&metrics, Instant::now().into_std());
    }

    fn publish_status(&mut self) {
        let shared = &self.env.shared;
        // It is safe to set `caught_up` here, because the driver has already published its latest image to `shared`.
        if self.driver.has_caught_up() {
            shared.caught_up.get_or_init(|| ());
        }
        *lock(&self.env.shared.not_ready_reason) =
            self.driver.not_ready_reason().map(str::to_owned);
        let now = self.driver.quorum();
        let before = std::mem::replace(&mut *lock(&self.env.shared.quorum), now.clone());
        self.update_metrics();
        self.raise_log.log_changes(self.driver.image(), self.driver.raise_status());
        if self.env.peers.is_some() {
            log_changes(&before, &now);
        }
    }
}

fn log_changes(before: &QuorumStatus, now: &QuorumStatus) {
    if let Some(node) = now.leader_node().filter(|_| now.leader != before.leader) {
        tracing::info!(%node, epoch = now.epoch.0, "the quorum has an active controller");
    }
    if before.voters.len() != now.voters.len() || !before.members().eq(now.members()) {
        let nodes = |all: &[VoterStatus]| all.iter().map(|one| one.node().0).collect::<Vec<_>>();
        let (voters, observers) = (nodes(&now.voters), nodes(&now.observers));
        tracing::info!(?voters, ?observers, "the quorum has these members");
    }
}

/// The reason under which a rejected message is counted and logged.
fn reason_of(error: &MessageError) -> &'static str {
    match error {
        MessageError::OtherCluster { .. } => OTHER_CLUSTER,
        MessageError::NotForUs { .. } => "for another node or an earlier directory of this one",
        MessageError::NoPeer { .. } => "from no member",
        MessageError::Kind { .. } => "malformed",
        MessageError::Impossible { field, .. } => field,
    }
}

/// Waits for the next input from the other voters. Never returns if there are none.
async fn next_input(peers: &mut Option<Peers>) -> Input {
    let input = match peers {
        Some(peers) => peers.inputs.recv().await,
        None => None,
    };
    match input {
        Some(input) => input,
        None => std::future::pending().await,
    }
}

/// Waits for the snapshot that is being written. Never returns if there is none.
async fn await_snapshot(
    snapshot: &mut Option<oneshot::Receiver<Result<WrittenSnapshot, StorageError>>>,
) -> Result<WrittenSnapshot, StorageError> {
    let outcome = match snapshot {
        Some(receiver) => receiver.await,
        None => std::future::pending().await,
    };
    *snapshot = None;
    outcome.unwrap_or(Err(StorageError::SnapshotAbandoned))
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// 16 random bytes. If the OS provides none, the clock is good enough, because ids are checked for collisions before
/// use.
pub(super) fn random_id() -> [u8; 16] {
    let mut bytes = [0; 16];
    if getrandom::fill(&mut bytes).is_err() {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        bytes =
            since.as_nanos().wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835).to_be_bytes();
    }
    bytes
}
