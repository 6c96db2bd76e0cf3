//! Combines the core and the storage, without a thread, a clock or randomness. Its inputs are commands, messages and
//! the results of disk jobs, and it calls [`DriverEnvironment`] for everything else. One write covers all pending commands,
//! which then get their responses. The shell's thread runs a driver, and so does the simulator.
//!
//! A sole voter writes on the calling thread. A member of a larger quorum hands its writes to another thread, and keeps
//! sending heartbeats meanwhile.

mod addresses;
mod environment;
mod errors;
mod health;
mod introductions;
mod jobs;
mod leaders;
mod open;
mod peers;
mod registrations;
mod snapshot_fetcher;
mod snapshot_writer;
mod split_brain;
#[cfg(test)]
mod tests;

pub use addresses::PeerSettings;
pub use environment::DriverEnvironment;
pub use errors::{DriveError, OpenError};
pub use jobs::{ChunkJob, DiskJob, EndedJob};
pub use peers::Incarnation;
#[cfg(feature = "net")]
pub(crate) use split_brain::refusal_of_survivor;

use self::introductions::Introductions;
use self::jobs::{Job, JobResult, PendingWrite};
use self::leaders::{LeaderNews, Leaders};
use self::open::open_storage;
use self::peers::Peers;
use self::snapshot_fetcher::{Identity, SnapshotFetcher};
use self::split_brain::SplitBrainGuard;
use crate::core::{
    Committed, Core, CoreError, CoreOptions, Effect, Environment, MessageError, QuorumStatus,
    QuorumTimeouts, RaftMetrics, Restored, SnapshotEvery, SnapshotMark, node_of, not_controller,
    overloaded, raft_id_of,
};
use crate::first_start::{MetadataDirRecord, Report, Stage};
use crate::generated::controller::RaftMessage;
use crate::sessions::{FenceReason, Heartbeat, SessionState, Sessions, SilentBrokers, Verdict};
use crate::storage::{
    METADATA_TOPIC, ReceivedSnapshot, SnapshotSource, Storage, StorageError, WrittenSnapshot,
    has_hard_state, record_rival_term, rival_term,
};
use headwater_log::Disk;
use headwater_metadata::command::{
    BrokerStateChange, ChangeBrokerState, Command, CommandError, InitializeCluster,
};
use headwater_metadata::decide::{Policy, RaiseStatus};
use headwater_metadata::image::{BrokerImage, Image, Vote};
use headwater_types::BrokerId;
use raft::eraftpb::MessageType;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// A sole voter writes a snapshot on the controller's own thread if the cluster has at most this many partitions. Such
/// a snapshot takes a few milliseconds.
const SNAPSHOT_INLINE_PARTITIONS: usize = 5_000;

/// The maximum number of deferred commands.
const DEFERRED_MAX: usize = 1_000;

/// The startup options of a controller.
#[derive(Clone)]
pub struct ControllerOptions {
    /// The disk for all file access.
    pub disk: Arc<dyn Disk>,
    /// The log directory that holds the metadata partition (`metadata.log.dir`).
    pub log_folder: PathBuf,
    /// This controller's node id.
    pub node: BrokerId,
    /// The command that initializes a new cluster. The cluster's first leader runs it before any other.
    pub initialize: InitializeCluster,
    /// The policy that the controller applies when it validates commands.
    pub policy: Policy,
    /// The thresholds that trigger a metadata snapshot.
    pub snapshot_every: SnapshotEvery,
}

impl std::fmt::Debug for ControllerOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerOptions")
            .field("log_folder", &self.log_folder)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

/// A node's identity and settings as a quorum member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The node's Raft id, never 0. It belongs to one metadata directory and is never reused.
    pub raft_id: u64,
    /// The Raft ids of the quorum's initial voters. Each snapshot stores the voters as of its own index.
    pub voters: Vec<u64>,
    /// The report with which this node introduces itself to other controllers. `None` for a sole voter without a
    /// listener.
    pub report: Option<Report>,
    /// The timeouts of elections.
    pub timeouts: QuorumTimeouts,
}

impl Membership {
    /// Returns the membership of a node that is its quorum's only voter.
    pub fn alone(node: BrokerId) -> Self {
        let raft_id = raft_id_of(node);
        Self { raft_id, voters: vec![raft_id], report: None, timeouts: QuorumTimeouts::default() }
    }
}

/// A controller with its storage. `T` identifies the callers that wait for responses.
pub struct Driver<T> {
    core: Core<T>,
    raft_id: u64,
    effects: Vec<Effect<T>>,
    /// The metadata directory's storage. It is `None` while a job owns it, and stays `None` if that job fails.
    storage: Option<Box<Storage>>,
    /// The next Raft write. It waits here while another job uses the storage, or while the disk is full.
    pending_write: Option<PendingWrite>,
    /// The error message, set while the disk is too full for `pending_write`.
    disk_full: Option<String>,
    /// Whether the environment was notified that commands wait for disk space.
    reported_stall: bool,
    /// A snapshot to write once the storage is available.
    pending_snapshot: Option<(SnapshotMark, Arc<Image>)>,
    /// A durable snapshot, and the index up to which the log can now be deleted.
    pending_prune: Option<(WrittenSnapshot, u64)>,
    /// A fatal storage error from a snapshot. It stops the controller, because the log is in the same directory.
    failure: Option<StorageError>,
    /// A peer's snapshot that the storage has not registered yet.
    received: Option<WrittenSnapshot>,
    source: SnapshotSource,
    fetcher: SnapshotFetcher,
    /// The sender of the snapshot that is being verified.
    verifying_from: Option<u64>,
    /// The brokers' sessions. A single node keeps none, because its own broker is the only one.
    sessions: Option<Sessions>,
    /// Commands that cannot run yet. After a controller failover, one that removes a broker from ISRs waits until the
    /// controller knows which other brokers are alive. A voter change waits until the previous voter change is done.
    deferred: Vec<(T, Command)>,
    introductions: Introductions,
    peers: Peers,
    leaders: Leaders,
    split_brain: SplitBrainGuard,
    /// The disk and the metadata directory's path, for writing while a job owns `storage`. The driver uses them to save
    /// `split_brain.rival_term` before it stops.
    metadata_dir: (Arc<dyn Disk>, PathBuf),
}

impl<T> std::fmt::Debug for Driver<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Driver").field("core", &self.core).finish_non_exhaustive()
    }
}

impl<T> Driver<T> {
    /// Opens and replays the metadata directory of a sole voter, which elects itself. When this returns, all stored
    /// entries are committed and published. `seed` is the seed for election timeouts.
    ///
    /// # Errors
    /// The metadata directory cannot be used, belongs to a quorum with other voters, or is full.
    pub fn open(
        options: ControllerOptions,
        seed: u64,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<Self, OpenError> {
        let path = options.log_folder.join(format!("{METADATA_TOPIC}-0"));
        let membership = match MetadataDirRecord::load(&*options.disk, &path)? {
            Some(MetadataDirRecord {
                folder: dir,
                stage: Stage::Prepared(set) | Stage::Committed(set),
                ..
            }) => set.membership(options.node, dir),
            Some(_) | None => Membership::alone(options.node),
        };
        // Fail if the directory's quorum has other members. Running it as the sole voter would start a second cluster.
        let refuse_others = |members: BTreeSet<u64>| {
            let others: BTreeSet<_> =
                members.into_iter().filter(|id| *id != membership.raft_id).map(node_of).collect();
            if others.is_empty() {
                Ok(())
            } else {
                Err(OpenError::OtherVoters { path: path.clone(), others })
            }
        };
        if !has_hard_state(&*options.disk, &path)? {
            refuse_others(membership.voters.iter().copied().collect())?;
        }
        let (storage, restored) = open_storage(&options, &membership, env.now_ms())?;
        refuse_others(restored.members(&membership.voters))?;
        Self::restore(
            options,
            Membership { report: None, ..membership },
            (storage, restored),
            seed,
            env,
        )
    }

    /// Opens the metadata directory of a quorum member. If the quorum has other voters, no leader is known yet when
    /// this returns.
    ///
    /// # Errors
    /// The metadata directory cannot be used, or is full.
    pub fn open_member(
        options: ControllerOptions,
        membership: Membership,
        seed: u64,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<Self, OpenError> {
        let opened = open_storage(&options, &membership, env.now_ms())?;
        Self::restore(options, membership, opened, seed, env)
    }

    fn restore(
        options: ControllerOptions,
        membership: Membership,
        (storage, restored): (Storage, Restored),
        seed: u64,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<Self, OpenError> {
        let Membership { raft_id, voters, report, timeouts } = membership;
        let is_only_member = restored.members(&voters) == [raft_id].into();
        let core_options = CoreOptions {
            raft_id,
            voters,
            seed,
            initialize: options.initialize,
            policy: options.policy,
            snapshot_every: options.snapshot_every,
        };
        if restored.snapshot.index > 0 {
            // Publish the snapshot's image here, because it is committed and the core will not publish it.
            let empty = Image::default();
            let image = Arc::new(restored.image.clone());
            let delta = Arc::new(headwater_metadata::image::delta(&empty, &image));
            env.committed(&Committed { image, delta });
        }
        let home = (options.disk, storage.metadata_dir().to_owned());
        let mut split_brain = SplitBrainGuard::new(report.as_ref(), &restored.snapshot);
        // `recovered_from` assumes that the recovery advanced the term and index by one `EPOCH_JUMP`. Discard it if
        // another recovered quorum's term is stored, because the recovery may then have jumped further.
        split_brain.recovered_from.take_if(|_| !matches!(rival_term(&*home.0, &home.1), Ok(0)));
        let mut core = Core::with_timeouts(core_options, restored, &timeouts)?;
        if let Some(set) = report.as_ref().and_then(Report::quorum) {
            core.agree_on_cluster(set.name());
            core.schedule_first_election();
        }
        if is_only_member && report.as_ref().is_some_and(|own| own.profile.vote == Vote::Never) {
            let text = "this node is the only voter: add controller to its process.roles";
            return Err(CoreError::Excluded(text.to_owned()).into());
        }
        let introductions = Introductions::new(report, core.committed());
        let source = storage.snapshot_source();
        let mut driver = Self {
            core,
            raft_id,
            effects: Vec::new(),
            storage: Some(Box::new(storage)),
            pending_write: None,
            disk_full: None,
            reported_stall: false,
            pending_snapshot: None,
            pending_prune: None,
            failure: None,
            received: None,
            source,
            fetcher: SnapshotFetcher::default(),
            verifying_from: None,
            sessions: None,
            deferred: Vec::new(),
            introductions,
            peers: Peers::default(),
            leaders: Leaders::default(),
            split_brain,
            metadata_dir: home,
        };
        driver.work(env).map_err(|error| match error {
            DriveError::Storage(error) => OpenError::Storage(error),
            DriveError::Core(error) => OpenError::Core(error),
        })?;
        match driver.stalled() {
            Some(reason) => Err(OpenError::Full(reason.to_owned())),
            None => Ok(driver),
        }
    }

    /// Accepts a command. [`Driver::work`] carries it out together with the other pending ones.
    pub fn submit(
        &mut self,
        ticket: T,
        command: Command,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) {
        let must_wait = match &command {
            Command::AddVoter(_) | Command::RemoveVoter(_) | Command::UnregisterController(_) => {
                self.is_active() && !self.core.can_change_members()
            }
            _ => {
                !self.fence_unconfirmed_brokers(&command)
                    || departing_broker(&command, self.core.committed())
                        .is_some_and(|one| !self.fence_dead_brokers(one))
            }
        };
        if must_wait {
            return match self.deferred.len() < DEFERRED_MAX {
                true => self.deferred.push((ticket, command)),
                false => env.respond(ticket, Err(overloaded())),
            };
        }
        let now_ms = env.now_ms();
        let mut ids = || env.random_id();
        self.core.handle_command(ticket, &command, &mut Environment { now_ms, ids: &mut ids });
    }

    /// Fences dead brokers before a live broker leaves its ISRs. Otherwise an ISR could end up with only dead brokers,
    /// for example if all machines lose power and one does not return. Then no replica could lead, although the live
    /// ones have all records.
    ///
    /// Returns `false` if this node has only just become the active controller, and cannot tell yet which brokers are
    /// dead.
    fn fence_dead_brokers(&mut self, leaving: BrokerId) -> bool {
        let Some(sessions) = self.sessions.as_ref().filter(|_| self.core.is_active()) else {
            return true;
        };
        let image = Arc::clone(self.core.committed());
        match sessions.silent_brokers(&image, &[node_of(self.raft_id), leaving]) {
            SilentBrokers::TooEarly => false,
            SilentBrokers::Gone(dead) => {
                for known in dead.into_iter().filter_map(|broker| image.broker(broker)) {
                    tracing::warn!(broker = %known.id, "a broker is fenced: the new active controller does not hear it");
                    self.change_state(known, BrokerStateChange::Fence);
                }
                true
            }
        }
    }

    /// Enables sessions: a broker is fenced if it sends no heartbeat for `timeout_ticks`. Without this call, no broker
    /// is fenced.
    pub fn keep_sessions(&mut self, timeout_ticks: u32) {
        self.sessions = Some(Sessions::new(timeout_ticks));
    }

    /// Advances Raft's logical clock and the driver's timers by one tick.
    pub fn tick(&mut self) {
        self.core.handle_tick();
        self.fetcher.tick();
        self.peers.tick();
        self.leaders.tick();
        self.introductions.readiness.tick();
        self.split_brain.tick(self.core.leadership().1.is_some() && self.has_peers());
        if self.is_active() && (self.has_peers() || self.image().members().next().is_some()) {
            // Ignore a failure, because the next tick retries.
            let _ = self.admit_itself();
        }
        let Some(sessions) = &mut self.sessions else { return };
        if let (_, Some(leader)) = self.core.leadership()
            && leader != self.raft_id
        {
            sessions.record_leader(node_of(leader));
        }
        sessions.record_registrations(self.core.committed());
        let image = self.core.is_active().then(|| Arc::clone(self.core.committed()));
        let hanging =
            self.core.hanging_brokers().into_iter().map(|broker| (broker, FenceReason::DiskHangs));
        for (broker, reason) in sessions.tick(image.as_deref()).into_iter().chain(hanging) {
            let Some(known) = image.as_ref().and_then(|image| image.broker(broker)) else {
                continue;
            };
            // Do not fence this node's own broker if there are no peers, because no other broker could take over.
            let is_alone = broker == node_of(self.raft_id) && !self.has_peers();
            if is_alone || !self.change_state(known, BrokerStateChange::Fence) {
                continue;
            }
            match reason {
                // No warning, because the broker has announced its shutdown.
                _ if known.in_controlled_shutdown => {}
                FenceReason::SessionExpired => {
                    tracing::warn!(%broker, "a broker is fenced: its session has ended")
                }
                FenceReason::DiskHangs => {
                    tracing::warn!(%broker, "a broker is fenced: its disk hangs")
                }
                FenceReason::ConnectionRefused => {
                    tracing::warn!(%broker, "a broker is fenced: its port refuses connections");
                }
            }
        }
    }

    /// Counts time towards the automatic raise of `headwater.version`, for a driver that gets no ticks.
    pub fn advance_raise(&mut self, elapsed: Duration) {
        self.core.update_own_member();
        self.core.advance_raise(elapsed);
    }

    /// The state of the automatic raise, if this node is the active controller.
    pub fn raise_status(&self) -> Option<RaiseStatus> {
        self.core.raise_status()
    }

    /// Changes a broker's state, unless another incarnation of the broker is about to be registered. Returns whether it
    /// proposed a new entry.
    fn change_state(&mut self, known: &BrokerImage, change: BrokerStateChange) -> bool {
        let (broker, broker_epoch) = (known.id, known.epoch);
        let command = ChangeBrokerState { broker, broker_epoch, change };
        let before = self.metrics().log_end;
        self.core.decide_internal(&Command::ChangeBrokerState(command));
        self.metrics().log_end > before
    }

    /// Handles a broker heartbeat, and returns the broker's state. [`Driver::work`] carries out the effects.
    ///
    /// # Errors
    /// This node is not the active controller, or another incarnation of the broker has registered.
    pub fn heartbeat(&mut self, heartbeat: &Heartbeat) -> Result<SessionState, CommandError> {
        if !self.core.is_active() {
            return Err(not_controller());
        }
        let Some(sessions) = &mut self.sessions else { return Ok(SessionState::Active) };
        match sessions.heartbeat(heartbeat, self.core.committed())? {
            Verdict::Unchanged(state) => Ok(state),
            Verdict::Unfence => {
                let image = Arc::clone(self.core.committed());
                if let Some(known) = image.broker(heartbeat.broker)
                    && !self.core.waits_for_disk(known.id)
                {
                    self.change_state(known, BrokerStateChange::Unfence);
                }
                Ok(SessionState::Fenced)
            }
        }
    }

    /// If this node is the leader, starts a leadership transfer, and returns whether it found a successor. The transfer
    /// completes later, through [`Driver::work`] and the members' messages.
    pub fn transfer_leadership(&mut self) -> bool {
        self.core.transfer_leadership()
    }

    /// Records that a member's port refuses connections, which means that its process is gone.
    pub fn refused(&mut self, member: u64) {
        self.core.handle_gone(member);
        if let Some(sessions) = &mut self.sessions {
            sessions.record_refused_connection(node_of(member));
        }
    }

    /// Handles a peer's message. [`Driver::work`] carries out the effects.
    ///
    /// # Errors
    /// The message is rejected, and the state is unchanged.
    pub fn receive(
        &mut self,
        message: RaftMessage,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), MessageError> {
        self.receive_verified(Incarnation::default(), message, env)
    }

    fn receive_verified(
        &mut self,
        sender: Incarnation,
        message: RaftMessage,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), MessageError> {
        self.check_single_leader(sender, &message)?;
        let (from, news) = (message.from, LeaderNews::of(sender, &message));
        if message.snapshot.is_none() {
            let is_heartbeat = message.kind == MessageType::MsgHeartbeat as u32;
            let outcome = self.core.handle_message(message);
            if is_heartbeat {
                self.introductions.record_heartbeat(&outcome);
            }
            outcome?;
            self.record_contact(from);
        } else if let Some(mark) = self.core.handle_offer(&message)?
            && self.verifying_from.is_none()
        {
            let identity = self.identity();
            self.fetcher.begin(&identity, message.from, mark, &self.source, env);
        }
        self.leaders.record(&news);
        Ok(())
    }

    fn record_contact(&mut self, member: u64) {
        // Track only members, because a peer can claim any sender id and memory must stay bounded.
        if let Some(sessions) = self.sessions.as_mut().filter(|_| self.core.is_member(member)) {
            sessions.record_contact(node_of(member));
        }
    }

    /// This node's identity in requests to its peers.
    fn identity(&self) -> Identity {
        let cluster_id = self.core.cluster_id().unwrap_or_default().to_owned();
        Identity { raft_id: self.raft_id, cluster_id }
    }

    /// Carries out the core's effects until none are left.
    ///
    /// # Errors
    /// The error is fatal for the controller.
    pub fn work(&mut self, env: &mut dyn DriverEnvironment<Ticket = T>) -> Result<(), DriveError> {
        self.release_held(env);
        if let Some(reason) = self.introductions.failure.take() {
            if let Some(term) = self.split_brain.rival_term {
                record_rival_term(&*self.metadata_dir.0, &self.metadata_dir.1, term)
                    .map_err(StorageError::from)?;
            }
            return Err(CoreError::Excluded(reason).into());
        }
        if self.fetcher.is_overdue() {
            let identity = self.identity();
            self.fetcher.retry(&identity, env);
        }
        for (ticket, command) in std::mem::take(&mut self.deferred) {
            self.submit(ticket, command, env);
        }
        loop {
            self.start_next_job(env)?;
            if let Some(error) = self.failure.take() {
                return Err(error.into());
            }
            let mut effects = std::mem::take(&mut self.effects);
            self.core.poll(&mut effects)?;
            if effects.is_empty() {
                return Ok(());
            }
            for effect in effects.drain(..) {
                self.execute(effect, env)?;
            }
            self.effects = effects;
        }
    }

    fn execute(
        &mut self,
        effect: Effect<T>,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), DriveError> {
        match effect {
            Effect::Send(message) => env.send(self.leaders.annotate(message)),
            Effect::Persist { write, then } => {
                debug_assert!(
                    self.pending_write.is_none(),
                    "the core asks for one write at a time"
                );
                self.pending_write = Some(PendingWrite { write, then });
                self.start_next_job(env)?;
            }
            Effect::Publish(committed) => {
                self.introductions.addresses.update_from_image(&committed.image);
                env.committed(&committed);
            }
            Effect::Respond { ticket, outcome } => env.respond(ticket, outcome),
            Effect::Snapshot { mark, image } => {
                self.pending_snapshot = Some((mark, image));
                self.start_next_job(env)?;
            }
        }
        Ok(())
    }

    /// Starts the next pending disk job, if the storage is available.
    fn start_next_job(
        &mut self,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), DriveError> {
        let Some(mut storage) = self.storage.take() else { return Ok(()) };
        if let Some(written) = self.received.take() {
            storage.adopt_snapshot(written);
        }
        let now_ms = env.now_ms();
        let has_room = self.disk_full.is_none();
        let job = if let Some(write) = self.pending_write.take_if(|_| has_room) {
            Job::Write { storage, write, now_ms }
        } else if let Some((written, keep_from)) = self.pending_prune.take() {
            Job::Prune { storage, written, keep_from, now_ms }
        } else if let Some((mark, image)) = self.pending_snapshot.take() {
            Job::Prepare { storage, mark, image, now_ms }
        } else {
            self.storage = Some(storage);
            return Ok(());
        };
        self.start_job(job, env)
    }

    /// Runs a disk job: inline for a sole voter, otherwise through the environment.
    fn start_job(
        &mut self,
        job: Job,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), DriveError> {
        if !self.has_peers() {
            return self.finish_job(job.run(), env);
        }
        match env.run(DiskJob(job)) {
            Some(EndedJob(ended)) => self.finish_job(ended, env),
            None => Ok(()),
        }
    }

    /// Handles the result of a disk job that the environment ran. [`Driver::work`] carries out the effects.
    ///
    /// # Errors
    /// The controller cannot go on, because the disk has failed.
    pub fn job_ended(
        &mut self,
        ended: EndedJob,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), DriveError> {
        self.finish_job(ended.0, env)
    }

    fn finish_job(
        &mut self,
        ended: JobResult,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), DriveError> {
        match ended {
            JobResult::Written(storage, pending, Ok(())) => {
                self.storage = Some(storage);
                if std::mem::take(&mut self.reported_stall) {
                    env.stalled(None);
                }
                pending.then.into_iter().for_each(|message| env.send(message));
                self.core.handle_persisted();
            }
            JobResult::Written(storage, pending, Err(error)) if error.is_full() => {
                self.storage = Some(storage);
                self.pending_write = Some(pending);
                let reason = self.disk_full.insert(error.to_string());
                if !std::mem::replace(&mut self.reported_stall, true) {
                    env.stalled(Some(reason));
                }
            }
            JobResult::Written(_, _, Err(error)) => return Err(error.into()),
            JobResult::Prepared(storage, prepared) => {
                self.storage = Some(storage);
                self.write_snapshot(prepared, env);
            }
            JobResult::Pruned(storage, outcome) => {
                self.storage = Some(storage);
                if let Err(error) = outcome {
                    self.snapshot_failed(error);
                }
            }
            JobResult::ChunkWritten(incoming, outcome) => {
                let identity = self.identity();
                let whole = self.fetcher.handle_chunk_written(&identity, incoming, outcome, env);
                if let Some((from, incoming)) = whole {
                    self.verifying_from = Some(from);
                    self.start_job(Job::Receive(incoming), env)?;
                }
            }
            JobResult::Received(outcome) => self.handle_received_snapshot(outcome, env),
        }
        Ok(())
    }

    /// Handles the result of verifying a peer's snapshot. A valid snapshot is durable by now.
    fn handle_received_snapshot(
        &mut self,
        outcome: Result<ReceivedSnapshot, StorageError>,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) {
        let from = self.verifying_from.take().unwrap_or_default();
        match outcome {
            Ok(ReceivedSnapshot { written, image }) => {
                let mark = written.mark.clone();
                self.received = Some(written);
                self.core.handle_snapshot(from, mark, image);
            }
            Err(error @ StorageError::SnapshotDamaged { .. }) => {
                env.snapshot_refused(&error.to_string())
            }
            Err(error) if error.is_fatal() => self.failure = Some(error),
            Err(error) => {
                tracing::warn!(%error, from, "a metadata snapshot of a peer cannot be used");
            }
        }
    }

    /// The error message if commands are stalled by a full disk. [`Driver::retry`] tries again.
    pub fn stalled(&self) -> Option<&str> {
        self.disk_full.as_deref()
    }

    /// Retries the write that failed on a full disk.
    ///
    /// # Errors
    /// Any error is fatal for the controller.
    pub fn retry(&mut self, env: &mut dyn DriverEnvironment<Ticket = T>) -> Result<(), DriveError> {
        self.disk_full = None;
        self.work(env)
    }

    /// The current committed image.
    pub fn image(&self) -> &Arc<Image> {
        self.core.committed()
    }

    /// Whether there are other voters or learners. If so, the driver needs ticks.
    pub fn has_peers(&self) -> bool {
        self.core.has_peers()
    }

    /// This node's Raft id.
    pub fn raft_id(&self) -> u64 {
        self.raft_id
    }

    /// Whether this node is the active controller: it leads the quorum and is ready to process commands.
    pub fn is_active(&self) -> bool {
        self.core.is_active()
    }

    /// The state of the quorum.
    pub fn quorum(&self) -> QuorumStatus {
        self.core.quorum()
    }

    /// This node's Raft metrics.
    pub fn metrics(&self) -> RaftMetrics {
        RaftMetrics { epoch_with_two_leaders: self.epoch_with_two_leaders(), ..self.core.metrics() }
    }

    /// The name that messages of this quorum carry as their cluster id.
    pub fn quorum_name(&self) -> &str {
        self.core.cluster_id().unwrap_or_default()
    }

    /// Whether a job on another thread owns the storage. The driver must get that job's result before it is closed.
    pub fn is_storage_busy(&self) -> bool {
        self.storage.is_none()
    }

    /// Closes the storage cleanly.
    ///
    /// # Errors
    /// A write failed. The next start checks the log as after a crash.
    pub fn close(&mut self) -> Result<(), StorageError> {
        self.storage.as_mut().map_or(Ok(()), |storage| storage.close())
    }

    /// Abandons all pending commands and returns their tickets. Used when the controller stops before it has responded
    /// to them.
    pub fn give_up(&mut self) -> impl Iterator<Item = T> {
        let deferred = std::mem::take(&mut self.deferred);
        deferred.into_iter().map(|(ticket, _)| ticket).chain(self.core.give_up())
    }
}

/// The live broker that `command` removes from the ISRs, if any.
fn departing_broker(command: &Command, image: &Image) -> Option<BrokerId> {
    match command {
        Command::RegisterBroker(registration)
        | Command::RegisterBrokerAfter { registration, .. } => {
            // A running broker also registers again when only its room for replicas has changed.
            let stays = image.broker(registration.broker).is_some_and(|known| {
                known.incarnation_id == registration.incarnation_id
                    && known.log_dirs == registration.log_dirs
            });
            if stays { None } else { Some(registration.broker) }
        }
        Command::ControlledShutdown(broker) => Some(*broker),
        Command::ChangeBrokerState(command) => {
            (command.change == BrokerStateChange::ControlledShutdown).then_some(command.broker)
        }
        _ => None,
    }
}
