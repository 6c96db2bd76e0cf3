//! The controller of a machine in a quorum of several voters, and the broker's membership in that cluster. It replaces
//! the shells of the controller and the broker for the first start, command forwarding, registration, heartbeats and
//! controlled shutdown.

mod introductions;
mod joining;
mod metadata_lag;
mod probe;

pub(super) use metadata_lag::MetadataLag;

use super::ScheduledTask;
use super::controller::{ControllerEffects, ControllerEnvironment, Waiter};
use super::envelope::{Body, Envelope};
use super::links::{Broken, Links};
use super::process::{Output, Step};
use crate::agenda::{MS, Micros, SECOND};
use crate::network::{MachineId, PipeId};
use crate::random::Random;
use headwater_controller::core::{VoterStatus, raft_id_of};
use headwater_controller::driver::{Incarnation, PeerSettings};
use headwater_controller::first_start::{FirstStart, FirstVoters, MetadataDir, Profile, Report};
use headwater_controller::storage::SnapshotJob;
use headwater_controller::{
    ControllerOptions, DiskJob, Driver, Heartbeat, QuorumStatus, SessionState,
};
use headwater_metadata::command::{
    AlterPartition, BrokerStateChange, ChangeBrokerState, Command, CommandError, CommandOutcome,
    RegisterBroker,
};
use headwater_node::{Node, Now, Outbox, Requester, Ticket};
use headwater_types::{EndOffset, ErrorCode, Uuid};
use joining::JoinState;
use probe::Probe;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The interval between Raft ticks, as in the real controller.
pub const CONTROLLER_TICK: Micros = 100 * MS;
/// The interval between retries of a write while the disk is full, as in the real server.
const FULL_RETRY: Micros = 500 * MS;
/// How long a command waits for an active controller, as in the real server.
const LEADER_WAIT: Micros = 10 * SECOND;
/// The timeout of a command forwarded to the active controller, as in the real server.
const FORWARD_TIME_MAX: Micros = 30 * SECOND;
/// The timeout of any request to a peer except a forwarded command, as in the real controller.
const REQUEST_TIMEOUT: Micros = 2 * SECOND;
/// How long a command's result waits for this node's own metadata to catch up, as in the real controller.
const APPLY_TIME_MAX: Micros = 5 * SECOND;
/// The heartbeat interval while the broker is not active, as in the real server.
const INACTIVE_HEARTBEAT_INTERVAL: Micros = 100 * MS;
/// How long a stopping broker waits for other brokers to take over its partition leaderships, as in the real server.
const CONTROLLED_SHUTDOWN_TIMEOUT: Micros = 3 * SECOND;
/// How long the active controller waits at shutdown for its successor's election, as in the real server.
const ELECTION_TIME_MAX: Micros = SECOND;

/// The context in which a quorum member (one machine's controller) runs.
pub struct MemberContext<'a> {
    /// The broker.
    pub node: &'a Node,
    /// The true simulated time.
    pub now: Micros,
    /// The time according to the machine's clocks.
    pub local_now: Now,
    /// The random number generator.
    pub random: &'a mut Random,
    /// The effects that the node requests.
    pub out: &'a mut Outbox,
    /// The effects that the process requests.
    pub step: &'a mut Step,
}

/// The controller of one machine in a cluster.
pub struct Member {
    raft_id: u64,
    /// The random id of this process.
    incarnation: Incarnation,
    machine: MachineId,
    /// The controllers that the settings name.
    settings: PeerSettings,
    stage: Stage,
    /// The description of this node's metadata directory that is sent to other voters.
    report: Report,
    links: Links,
    /// The in-flight requests to peers, by request number.
    in_flight: BTreeMap<u64, InFlightRequest>,
    last_correlation_id: u64,
    /// Commands that wait to be executed locally or forwarded.
    requests: VecDeque<Request>,
    /// Command results that wait until this node's own metadata includes the change.
    held: Vec<HeldResult>,
    /// Command results for parked requests.
    results: Vec<(Ticket, CommandOutcome)>,
    /// This broker's latest AlterPartition command, until its result arrives.
    pending_alter_partition: Option<AlterPartition>,
    /// AlterPartition commands are delayed until this time.
    alter_partition_delayed_until: Micros,
    joining: JoinState,
    registration: RegisterBroker,
    cluster_id: String,
    heartbeat_at: Micros,
    heartbeat_interval: Micros,
    session_ticks: u32,
    retry_at: Micros,
    pub(super) probe: Probe,
    /// The progress of the controlled shutdown, or `None` if no shutdown was requested.
    shutdown: Option<ShutdownStage>,
}

/// The stage of a controlled shutdown, with its deadline.
#[derive(Clone, Copy, Debug)]
enum ShutdownStage {
    /// Waits for the followers to copy the acknowledged records.
    Drain(Micros),
    /// Waits for other brokers to take over the partition leaderships.
    Partitions(Micros),
    /// Waits for another controller to become active.
    Quorum(Micros),
}

enum Stage {
    /// The controller is agreeing with the others on the initial voters.
    Bootstrapping(Box<(FirstStart, MetadataDir, ControllerOptions)>),
    Voting(Box<Driver<Waiter>>),
}

struct InFlightRequest {
    peer: u64,
    until: Micros,
    kind: RequestKind,
}

enum RequestKind {
    /// An introduction to the controller on this machine.
    Report(MachineId),
    /// A request for a snapshot chunk from the member with this Raft id.
    SnapshotChunk(u64),
    Command(Request),
    Heartbeat,
}

struct Request {
    waiter: Waiter,
    command: Command,
    /// The deadline for finding an active controller.
    until: Micros,
    /// The earliest time of the next attempt.
    not_before: Micros,
}

struct HeldResult {
    end: EndOffset,
    until: Micros,
    waiter: Waiter,
    outcome: CommandOutcome,
}

/// The settings for starting a quorum member and registering its broker.
pub struct MemberStart {
    /// The options of the controller's driver.
    pub options: ControllerOptions,
    /// This machine.
    pub machine: MachineId,
    /// The other machines in `controller.quorum.voters`, by their Raft ids.
    pub voters: BTreeMap<u64, MachineId>,
    /// The machines in `controller.quorum.bootstrap.servers`.
    pub bootstrap: Vec<MachineId>,
    /// The voters of a new cluster.
    pub first: FirstVoters,
    /// The node's description of itself.
    pub profile: Profile,
    /// The broker's registration command.
    pub registration: RegisterBroker,
    /// Time between heartbeats.
    pub heartbeat_interval: Micros,
    /// The broker's session timeout.
    pub session: Micros,
}

impl Member {
    /// Opens the metadata directory. If the node already belongs to a quorum, it skips the bootstrap and starts as a
    /// voter.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub fn open(start: MemberStart, context: &mut MemberContext<'_>) -> Result<Self, String> {
        let MemberStart { options, machine, voters, bootstrap, first, profile, .. } = start;
        let MemberStart { registration, heartbeat_interval, session, .. } = start;
        let new =
            (Uuid::from_random(context.random.bytes()), options.initialize.cluster_id.clone());
        let opened =
            MetadataDir::open(Arc::clone(&options.disk), &options.log_folder, options.node, new);
        let (folder, record) = opened.map_err(|error| error.to_string())?;
        let node = options.node;
        let cluster_id = options.initialize.cluster_id.clone();
        let first_start = FirstStart::with_profile(node, first, record, profile);
        let ticks = session.div_ceil(CONTROLLER_TICK);
        let mut member = Self {
            raft_id: raft_id_of(node),
            report: first_start.report(),
            stage: Stage::Bootstrapping(Box::new((first_start, folder, options))),
            incarnation: Incarnation::new(context.random.draw()),
            machine,
            settings: introductions::settings_of(context.node.server()),
            links: Links::new(voters, bootstrap),
            in_flight: BTreeMap::new(),
            last_correlation_id: 0,
            requests: VecDeque::new(),
            held: Vec::new(),
            results: Vec::new(),
            pending_alter_partition: None,
            alter_partition_delayed_until: 0,
            joining: JoinState::Starting,
            registration,
            cluster_id,
            heartbeat_at: 0,
            heartbeat_interval,
            session_ticks: u32::try_from(ticks).unwrap_or(u32::MAX),
            retry_at: 0,
            probe: Probe::new(context.node),
            shutdown: None,
        };
        member.advance_bootstrap(context)?;
        Ok(member)
    }

    /// Whether the broker accepts client requests.
    pub fn serves(&self) -> bool {
        matches!(self.joining, JoinState::Serving | JoinState::ReportingFailedLogDirs)
    }

    /// Whether this controller knows that it is a voter.
    pub fn is_voter(&self) -> bool {
        let Stage::Voting(driver) = &self.stage else { return false };
        driver.quorum().voters.iter().any(|voter| voter.raft_id == self.raft_id)
    }

    /// The quorum as this controller knows it, and the end of its metadata log.
    pub fn quorum(&self) -> Option<(QuorumStatus, EndOffset)> {
        let Stage::Voting(driver) = &self.stage else { return None };
        Some((driver.quorum(), driver.metrics().log_end))
    }

    /// The connections to other controllers.
    pub fn links(&mut self) -> &mut Links {
        &mut self.links
    }

    /// Takes the command results for parked requests.
    pub fn take_results(&mut self) -> Vec<(Ticket, CommandOutcome)> {
        std::mem::take(&mut self.results)
    }

    /// Queues a command for the active controller.
    pub fn submit(&mut self, waiter: Waiter, command: Command, now: Micros) {
        let mut not_before = now;
        if let Command::AlterPartition(alter_partition) = &command
            && waiter == Waiter::AlterPartition
        {
            self.pending_alter_partition = Some(alter_partition.clone());
            not_before = now.max(self.alter_partition_delayed_until);
        }
        self.requests.push_back(Request { waiter, command, until: now + LEADER_WAIT, not_before });
    }

    /// Delays all new AlterPartition commands until `until`.
    pub fn delay_alter_partition(&mut self, until: Micros) {
        self.alter_partition_delayed_until = until;
    }

    /// Starts a controlled shutdown. [`Output::Stopped`] signals when the process may end.
    pub fn begin_controlled_shutdown(&mut self, context: &mut MemberContext<'_>) {
        if self.shutdown.is_some() {
            return;
        }
        if !self.serves() {
            return self.transfer_quorum_leadership(context);
        }
        context.node.begin_drain(context.local_now, context.out);
        self.shutdown = Some(ShutdownStage::Drain(context.now + Node::DRAIN_MAX_MS * MS));
        self.advance_shutdown(context);
    }

    fn hand_over_partitions(&mut self, context: &mut MemberContext<'_>) {
        self.shutdown = Some(ShutdownStage::Partitions(context.now + CONTROLLED_SHUTDOWN_TIMEOUT));
        let leaving = ChangeBrokerState {
            broker: context.node.me(),
            broker_epoch: context.node.broker_epoch(),
            change: BrokerStateChange::ControlledShutdown,
        };
        self.submit(Waiter::Stop, Command::ChangeBrokerState(leaving), context.now);
        self.process_pending(context);
    }

    /// Transfers the quorum's leadership if this controller is active.
    fn transfer_quorum_leadership(&mut self, context: &mut MemberContext<'_>) {
        let is_active = match &mut self.stage {
            Stage::Bootstrapping(_) => false,
            Stage::Voting(driver) => driver.transfer_leadership(),
        };
        if !is_active {
            return context.step.outputs.push(Output::Stopped);
        }
        self.shutdown = Some(ShutdownStage::Quorum(context.now + ELECTION_TIME_MAX));
        self.drive(context, |_, _| Ok(()));
    }

    /// Advances the shutdown when its current stage has completed or timed out.
    fn advance_shutdown(&mut self, context: &mut MemberContext<'_>) {
        match self.shutdown {
            Some(ShutdownStage::Drain(until))
                if until <= context.now || !context.node.has_unreplicated_records() =>
            {
                self.hand_over_partitions(context);
            }
            Some(ShutdownStage::Partitions(until)) if until <= context.now => {
                self.transfer_quorum_leadership(context)
            }
            Some(ShutdownStage::Quorum(until)) if until <= context.now || !self.leads_quorum() => {
                context.step.outputs.push(Output::Stopped);
            }
            Some(_) | None => {}
        }
    }

    pub(super) fn leads_quorum(&self) -> bool {
        match &self.stage {
            Stage::Bootstrapping(_) => false,
            Stage::Voting(driver) => driver.quorum().leader == Some(self.raft_id),
        }
    }

    /// Handles one controller tick.
    pub fn tick(&mut self, context: &mut MemberContext<'_>) {
        let now = context.now;
        for broken in self.links.tick(now, context.step) {
            self.handle_disconnect(broken, now);
        }
        let late: Vec<u64> = self
            .in_flight
            .iter()
            .filter(|(_, in_flight)| in_flight.until <= now)
            .map(|(n, _)| *n)
            .collect();
        for number in late {
            self.fail_request(number, false, now);
        }
        self.route(context);
        self.introduce_to_all(context);
        match &mut self.stage {
            Stage::Bootstrapping(_) => {}
            Stage::Voting(driver) => {
                driver.set_disk_health(self.probe.check(now));
                driver.tick();
                if let Some(epoch) = driver.epoch_with_two_leaders() {
                    context.step.broken.push(("an epoch has one controller", format!("{epoch:?}")));
                }
                if driver.stalled().is_some() && self.retry_at <= now {
                    self.retry_at = now + FULL_RETRY;
                    self.drive(context, |driver, environment| driver.retry(environment));
                }
            }
        }
        self.join(context);
        self.send_heartbeat(context);
        self.advance_shutdown(context);
        self.process_pending(context);
        context.step.tasks.push((CONTROLLER_TICK, ScheduledTask::ControllerTick));
    }

    /// Processes the pending commands, results and messages.
    pub fn process_pending(&mut self, context: &mut MemberContext<'_>) {
        let requests = std::mem::take(&mut self.requests);
        for request in requests {
            self.execute_or_forward(request, context);
        }
        self.drive(context, |_, _| Ok(()));
        let applied = context.node.view().image.position().end;
        let held = std::mem::take(&mut self.held);
        for one in held {
            if one.end <= applied || one.until <= context.now {
                self.respond(one.waiter, one.outcome, context);
            } else {
                self.held.push(one);
            }
        }
        self.links.flush(context.now, context.step);
    }

    /// Calls `act` on the driver, and carries out the resulting effects.
    fn drive(
        &mut self,
        context: &mut MemberContext<'_>,
        act: impl FnOnce(
            &mut Driver<Waiter>,
            &mut ControllerEnvironment<'_>,
        ) -> Result<(), headwater_controller::driver::DriveError>,
    ) {
        let Stage::Voting(driver) = &mut self.stage else { return };
        let mut environment = ControllerEnvironment::new(
            context.node,
            context.local_now,
            context.random,
            context.out,
        );
        let outcome = act(driver, &mut environment).and_then(|()| driver.work(&mut environment));
        let effects = std::mem::take(&mut environment.effects);
        if let Err(error) = outcome {
            let reason = format!("the metadata cannot be kept: {error}");
            return context.step.outputs.push(Output::Dies(reason));
        }
        self.apply_effects(effects, context);
        self.check_peers(context);
    }

    fn apply_effects(&mut self, effects: ControllerEffects, context: &mut MemberContext<'_>) {
        let ControllerEffects { results: answers, snapshots, messages, fetches, jobs } = effects;
        for job in jobs {
            context.step.tasks.push((0, ScheduledTask::ControllerJob(job)));
        }
        for job in snapshots {
            context.step.tasks.push((0, ScheduledTask::Snapshot(job)));
        }
        for message in messages {
            context.step.raft_messages.push(message.clone());
            self.links.send(link_of(message.to), &self.envelope(0, Body::Raft(message)));
        }
        for (from, request) in fetches {
            self.send_request(
                link_of(from),
                RequestKind::SnapshotChunk(from),
                Body::SnapshotRequest(request),
                context.now,
            );
        }
        for (waiter, outcome) in answers {
            self.respond(waiter, outcome, context);
        }
    }

    /// Runs one of the controller's disk jobs once its simulated delay has passed.
    pub fn run_job(&mut self, job: DiskJob, context: &mut MemberContext<'_>) {
        let ended = job.run();
        self.drive(context, |driver, environment| driver.job_ended(ended, environment));
        self.process_pending(context);
    }

    /// Writes a metadata snapshot.
    pub fn write_snapshot(&mut self, job: SnapshotJob, context: &mut MemberContext<'_>) {
        let (written, now_ms) = (job.run(), context.local_now.wall_ms);
        self.drive(context, |driver, _| {
            driver.snapshot_ended(written, now_ms);
            Ok(())
        });
        self.process_pending(context);
    }

    /// Executes a command locally, or forwards it to the active controller.
    fn execute_or_forward(&mut self, request: Request, context: &mut MemberContext<'_>) {
        let now = context.now;
        let Stage::Voting(driver) = &self.stage else {
            let error = CommandError::new(ErrorCode::NotController, "The controllers agree.");
            return self.respond(request.waiter, Err(error), context);
        };
        if request.not_before > now {
            return self.requests.push_back(request);
        }
        if driver.is_active() || matches!(request.waiter, Waiter::Peer(..)) {
            let Request { waiter, command, .. } = request;
            return self.drive(context, |driver, environment| {
                driver.submit(waiter, command, environment);
                Ok(())
            });
        }
        if request.until <= now {
            return self.respond(request.waiter, Err(no_leader()), context);
        }
        match driver.quorum().leader.filter(|leader| *leader != self.raft_id) {
            Some(leader) => {
                let body = Body::Submit(request.command.clone());
                self.send_request(link_of(leader), RequestKind::Command(request), body, now);
            }
            None => {
                self.requests.push_back(Request { not_before: now + CONTROLLER_TICK, ..request });
            }
        }
    }

    fn respond(
        &mut self,
        waiter: Waiter,
        outcome: CommandOutcome,
        context: &mut MemberContext<'_>,
    ) {
        match waiter {
            Waiter::Nobody => {}
            Waiter::Task(number) => context.step.replies.push((number, outcome)),
            Waiter::Request(ticket) => self.results.push((ticket, outcome)),
            Waiter::AlterPartition => {
                if let Some(alter_partition) = self.pending_alter_partition.take() {
                    context.node.handle_command_reply(
                        Requester::InSync(alter_partition),
                        outcome,
                        context.out,
                    );
                }
            }
            Waiter::Peer(pipe, number) => {
                // The command is already committed on this controller, so its metadata end offset includes the
                // command's effect.
                let end = context.node.view().image.position().end;
                let bytes = self.envelope(number, Body::Outcome(outcome, end)).encode();
                context.step.outputs.push(Output::Send(pipe, bytes));
            }
            Waiter::Stop => {
                if let Some(ShutdownStage::Partitions(_)) = self.shutdown {
                    self.transfer_quorum_leadership(context);
                }
            }
            Waiter::Start => self.handle_join_result(outcome, context),
        }
    }

    /// Sends a broker heartbeat if one is due.
    fn send_heartbeat(&mut self, context: &mut MemberContext<'_>) {
        let now = context.now;
        let is_asked = self
            .in_flight
            .values()
            .any(|in_flight| matches!(in_flight.kind, RequestKind::Heartbeat));
        // If the metadata shows this broker as fenced, for example after a pause, send a heartbeat without waiting for
        // the interval.
        let is_fenced = || {
            let view = context.node.view();
            view.image.broker(context.node.me()).is_none_or(|own| own.fenced)
        };
        if !self.serves() || is_asked || self.heartbeat_at > now && !is_fenced() {
            return;
        }
        if !self.is_registered(context.node) {
            let reason = "the cluster has removed this broker, or another process has registered";
            return context.step.outputs.push(Output::Dies(reason.to_owned()));
        }
        let view = context.node.view();
        let Some(own) = view.image.broker(context.node.me()) else { return };
        let applied = view.image.position().end;
        let heartbeat = Heartbeat { broker: own.id, epoch: own.epoch, applied };
        let Stage::Voting(driver) = &mut self.stage else { return };
        match driver.quorum().leader.filter(|leader| *leader != self.raft_id) {
            Some(leader) => {
                self.send_request(
                    link_of(leader),
                    RequestKind::Heartbeat,
                    Body::HeartbeatRequest(heartbeat),
                    now,
                );
            }
            None => {
                let state = driver.heartbeat(&heartbeat);
                self.schedule_heartbeat(state.ok(), now);
            }
        }
    }

    fn schedule_heartbeat(&mut self, state: Option<SessionState>, now: Micros) {
        let is_active = state == Some(SessionState::Active);
        self.heartbeat_at =
            now + if is_active { self.heartbeat_interval } else { INACTIVE_HEARTBEAT_INTERVAL };
    }

    /// Sends a request on the link with the key `peer`.
    fn send_request(&mut self, peer: u64, what: RequestKind, body: Body, now: Micros) {
        self.last_correlation_id += 1;
        let time = match &what {
            RequestKind::Command(_) => FORWARD_TIME_MAX,
            _ => REQUEST_TIMEOUT,
        };
        self.in_flight.insert(
            self.last_correlation_id,
            InFlightRequest { peer, until: now + time, kind: what },
        );
        self.links.send(peer, &self.envelope(self.last_correlation_id, body));
    }

    fn envelope(&self, correlation_id: u64, body: Body) -> Envelope {
        Envelope { correlation_id, sender: self.incarnation, body }
    }

    /// Handles the end of a connection to another controller.
    pub fn handle_disconnect(&mut self, broken: Broken, now: Micros) {
        let Broken { peer, is_refused } = broken;
        let lost = self.in_flight.iter().filter(|(_, in_flight)| in_flight.peer == peer);
        for number in lost.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.fail_request(number, is_refused, now);
        }
        if is_refused && let Stage::Voting(driver) = &mut self.stage {
            driver.refused(peer);
        }
    }

    /// Handles a request that gets no response. If `is_refused`, the peer never received it.
    fn fail_request(&mut self, number: u64, is_refused: bool, now: Micros) {
        let Some(InFlightRequest { kind: what, .. }) = self.in_flight.remove(&number) else {
            return;
        };
        match what {
            RequestKind::Report(_) | RequestKind::SnapshotChunk(_) => {}
            RequestKind::Heartbeat => self.schedule_heartbeat(None, now),
            RequestKind::Command(request) if is_refused => self.retry(request, now),
            RequestKind::Command(request) => {
                let text = "The outcome is unknown.";
                let outcome = Err(CommandError::new(ErrorCode::RequestTimedOut, text));
                let end = EndOffset(0);
                self.held.push(HeldResult { end, until: now, waiter: request.waiter, outcome });
            }
        }
    }

    /// Retries a command that definitely was not executed.
    fn retry(&mut self, request: Request, now: Micros) {
        self.requests.push_back(Request { not_before: now + 50 * MS, ..request });
    }

    /// Handles bytes from another controller.
    pub fn receive(&mut self, pipe: PipeId, bytes: &[u8], context: &mut MemberContext<'_>) {
        for (peer, envelope) in self.links.receive(pipe, bytes) {
            match peer {
                None => self.handle_request(pipe, envelope, context),
                Some(_) => self.handle_response(envelope, context),
            }
        }
        self.process_pending(context);
    }

    /// Handles a request from another controller.
    fn handle_request(&mut self, pipe: PipeId, request: Envelope, context: &mut MemberContext<'_>) {
        let Envelope { correlation_id: number, sender, body } = request;
        let reply = match body {
            Body::ReportRequest(asking) => {
                self.handle_introduction(sender, &asking).map(Body::ReportResponse)
            }
            Body::Raft(message) => {
                self.drive(context, |driver, environment| {
                    // Ignore errors, because a message sent before a restart may contradict the node's current state.
                    let _ = driver.receive_from(sender, message, environment);
                    Ok(())
                });
                None
            }
            Body::SnapshotRequest(request) => match &mut self.stage {
                Stage::Voting(driver) if driver.accepts_calls_from(sender) => {
                    driver.read_snapshot_chunk(&request).run().ok().map(Body::SnapshotResponse)
                }
                Stage::Voting(_) | Stage::Bootstrapping(_) => None,
            },
            Body::Submit(command) => {
                let waiter = Waiter::Peer(pipe, number);
                if let Stage::Voting(driver) = &mut self.stage
                    && !driver.accepts_calls_from(sender)
                {
                    return self.respond(waiter, Err(no_leader()), context);
                }
                self.submit(waiter, command, context.now);
                None
            }
            Body::HeartbeatRequest(heartbeat) => match &mut self.stage {
                Stage::Voting(driver) => {
                    Some(Body::HeartbeatResponse(match driver.accepts_calls_from(sender) {
                        true => driver.heartbeat(&heartbeat),
                        false => Err(no_leader()),
                    }))
                }
                Stage::Bootstrapping(_) => None,
            },
            Body::ReportResponse(_)
            | Body::SnapshotResponse(_)
            | Body::Outcome(..)
            | Body::HeartbeatResponse(_) => None,
        };
        if let Some(body) = reply {
            context.step.outputs.push(Output::Send(pipe, self.envelope(number, body).encode()));
        }
    }

    fn handle_response(&mut self, response: Envelope, context: &mut MemberContext<'_>) {
        let Envelope { correlation_id: number, sender, body } = response;
        let Some(InFlightRequest { kind: what, .. }) = self.in_flight.remove(&number) else {
            return;
        };
        let now = context.now;
        match (what, body) {
            (RequestKind::Report(machine), Body::ReportResponse(report)) => {
                self.take_report(machine, sender, report, context);
            }
            (RequestKind::SnapshotChunk(peer), Body::SnapshotResponse(piece)) => {
                self.drive(context, |driver, environment| {
                    driver.handle_snapshot_chunk(peer, piece, environment)
                });
            }
            (RequestKind::Heartbeat, Body::HeartbeatResponse(state)) => {
                self.schedule_heartbeat(state.ok(), now)
            }
            (RequestKind::Command(request), Body::Outcome(outcome, end)) => match outcome {
                Err(error) if error.code == ErrorCode::NotController => self.retry(request, now),
                outcome => {
                    let until = now + APPLY_TIME_MAX;
                    self.held.push(HeldResult { end, until, waiter: request.waiter, outcome });
                }
            },
            _ => {}
        }
    }

    /// Closes the controller cleanly. All disk jobs on the metadata directory must have finished.
    ///
    /// # Errors
    /// A write failed.
    pub fn close(&mut self) -> Result<(), String> {
        match &mut self.stage {
            Stage::Voting(driver) => driver.close().map_err(|error| error.to_string()),
            Stage::Bootstrapping(_) => Ok(()),
        }
    }
}

fn no_leader() -> CommandError {
    CommandError::new(ErrorCode::NotController, "There is no active controller at present.")
}

/// Maps a controller's Raft id to the key of its connection. The key is the node's original Raft id, so it stays the
/// same when the node gets a new metadata directory.
fn link_of(raft_id: u64) -> u64 {
    raft_id_of(VoterStatus { raft_id, log_end: EndOffset(0) }.node())
}
