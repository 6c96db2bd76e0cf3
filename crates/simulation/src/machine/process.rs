//! A broker process. It replaces the node's shell, on virtual time.
//!
//! It makes the same calls as the shell, in the same order: it passes frames to a worker, calls `Node::end_round`,
//! carries out effects, resumes parked requests and expires deadlines. Delayed events replace the shell's threads.
//! `docs/contributing/simulation.md` lists what that leaves out.

mod cluster;
mod shell;

use super::clock::Clock;
use super::connection::ServerConnection;
use super::controller::{ControllerEffects, ControllerEnvironment, Waiter};
use super::member::{CONTROLLER_TICK, Member, MemberContext, MetadataLag};
use super::observed::Observed;
use super::peers::Peers;
use super::{BackgroundTask, MachineConfig, ScheduledTask};
use crate::agenda::{MS, Micros, SECOND};
use crate::network::{MachineId, PipeId, Port};
use crate::random::Random;
use crate::simulation::PEER_OF_MACHINES;
use bytes::Bytes;
use headwater_controller::messages::RaftMessage;
use headwater_controller::{ControllerOptions, Driver, SnapshotEvery};
use headwater_log::{Completion, Disk, LogDirOptions, MemoryDisk, NO_TOKEN};
use headwater_metadata::command::{Command, CommandOutcome};
use headwater_metadata::image::{Endpoint, SecurityProtocol};
use headwater_node::authorizer::AllowAll;
use headwater_node::{
    BrokerLogDir, ConnectionId, ConnectionKey, Node, NodeEvent, NodeStart, Outbox, RequestContext,
    Ticket, Wake, Worker, WorkerId, start,
};
use headwater_types::Uuid;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// The interval of the node's tick, as in the real broker.
const TICK_EVERY: Micros = 500 * MS;
/// The share of brokers with a fast disk, per thousand.
const FAST_DISK_PER_MILLE: u64 = 800;
/// The controller's retry interval while the disk is full, as in the real broker.
const FULL_RETRY: Micros = 500 * MS;
/// The maximum number of commands that the controller processes between two metadata log writes, as in the real
/// controller.
const COMMANDS_AT_ONCE: usize = 1_000;
/// The number of threads that open logs, as in the real broker.
const OPEN_THREADS: usize = 4;
/// The share of responses, per mille, that find their socket full for a while.
const BLOCKED_PER_MILLE: u64 = 50;
/// Name of the only listener.
const LISTENER: &str = "PLAINTEXT";

/// One incarnation of a broker.
pub struct Process {
    node: Arc<Node>,
    disk: MemoryDisk,
    workers: Vec<WorkerState>,
    /// The worker index and connection id of each accepted connection.
    accepted: BTreeMap<PipeId, (usize, ConnectionId)>,
    controller: Controller,
    /// Requests to other brokers.
    peers: Peers,
    /// The next timer of each connection to another broker.
    peer_timers: BTreeMap<ConnectionKey, Micros>,
    /// When the node made the last request on each connection.
    requested_at: BTreeMap<ConnectionKey, Micros>,
    /// The workers are stalled until this time.
    stalled_until: Micros,
    commands: VecDeque<(Waiter, Command)>,
    commands_due: bool,
    /// The flag that shows the node whether it has fallen behind the metadata log.
    metadata_lag: Arc<MetadataLag>,
    /// The errors reported by housekeeping tasks.
    failures: Arc<Mutex<Vec<String>>>,
    /// The time at which the job pool becomes free. The next two fields do the same for the other pools.
    jobs_free: Micros,
    background_free: Micros,
    opening_free: [Micros; OPEN_THREADS],
    random: Random,
    out: Outbox,
}

/// The controller of this machine.
enum Controller {
    /// This machine is the only voter.
    Alone(Box<Driver<Waiter>>),
    /// This machine is a member of a multi-node quorum.
    Member(Box<Member>),
}

/// Identifies one of a machine's outbound connections to other machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line {
    /// The connection to the controller with this Raft id.
    Controller(u64),
    /// A connection to another broker.
    Broker(ConnectionKey),
}

struct WorkerState {
    worker: Worker,
    mailbox: VecDeque<(Ticket, Wake)>,
    mail_due: bool,
    /// The time of the worker's next deadline check.
    deadline: Option<Micros>,
    connections: BTreeMap<ConnectionId, ServerConnection>,
}

/// An action that a process requests from its machine after a step, besides a `ScheduledTask`.
#[derive(Debug)]
pub enum Output {
    /// Bytes for the other side of a connection.
    Send(PipeId, Bytes),
    /// Closes a connection.
    Close(PipeId),
    /// Connects to another machine. The connection's id is passed to `Process::connecting` at once.
    Connect(Line, MachineId, Port),
    /// The process exits because of this fatal error.
    Dies(String),
    /// The process exits because it cannot join its cluster.
    Refuses(String),
    /// The controlled shutdown has finished.
    Stopped,
}

/// The actions, scheduled work and events that one step of a simulated broker produced.
#[derive(Debug, Default)]
pub struct Step {
    /// The requested actions, in order.
    pub outputs: Vec<Output>,
    /// The work to schedule, with its delay.
    pub tasks: Vec<(Micros, ScheduledTask)>,
    /// The events that an operator would see in the broker's log.
    pub events: Vec<NodeEvent>,
    /// The errors of operations that failed.
    pub failures: Vec<String>,
    /// The invariant violations, each as the rule's name and a description.
    pub broken: Vec<(&'static str, String)>,
    /// Copies of the messages that the controller has sent, for the oracle.
    pub raft_messages: Vec<RaftMessage>,
    /// ISR change requests and successful follower fetches, for the invariants.
    pub observed: Vec<Observed>,
    /// The outcomes of the commands of tasks outside the machine.
    pub replies: Vec<(u64, CommandOutcome)>,
}

impl Process {
    /// Starts a broker on a disk, up to the point where it can accept connections.
    ///
    /// # Errors
    /// Startup failed. The error is the message with which the real broker would have exited.
    pub fn start(
        config: &MachineConfig,
        disk: MemoryDisk,
        clock: &Clock,
        now: Micros,
        mut random: Random,
        step: &mut Step,
    ) -> Result<Self, String> {
        // Followers report their syncs differently on fast disks.
        disk.set_fast_commits(random.clone().per_mille(FAST_DISK_PER_MILLE));
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let server = Arc::clone(&config.server);
        let opened = start::open_log_dirs(&server, &shared, || LogDirOptions {
            journal_bytes: config.journal_bytes,
            ..LogDirOptions::new(server.node_id, None, Uuid::from_random(random.bytes()))
        })
        .map_err(|error| error.to_string())?;
        let cluster_id = match opened.cluster_id.or_else(|| server.cluster_id.clone()) {
            Some(id) => id,
            None => Uuid::from_random(random.bytes()).to_string(),
        };
        let metadata_lag = Arc::new(MetadataLag::default());
        let node = Arc::new(Node::new(NodeStart {
            me: server.node_id,
            server: Arc::clone(&server),
            folders: opened.folders,
            authorizer: Arc::new(AllowAll),
            quorum: metadata_lag.clone(),
            seed: random.draw(),
        }));
        node.start_clock(clock.now(now), Arc::default());
        let options = ControllerOptions {
            disk: shared,
            log_folder: server.metadata_log_dir.clone(),
            node: server.node_id,
            initialize: start::initialize(cluster_id.clone()),
            policy: start::policy(&server),
            snapshot_every: SnapshotEvery {
                entries: config.snapshot_entries,
                ..SnapshotEvery::default()
            },
        };
        let mut out = Outbox::new();
        let endpoints = vec![Endpoint {
            name: Arc::from(LISTENER),
            host: Arc::from(config.id.host()),
            port: 9092,
            security_protocol: SecurityProtocol::Plaintext,
        }];
        if server.names_other_controllers() {
            let local_now = clock.steady(&node, now);
            let context = &mut MemberContext {
                node: &node,
                now,
                local_now,
                random: &mut random,
                out: &mut out,
                step,
            };
            let member = Self::join(config.id, options, endpoints, context)?;
            let controller = Controller::Member(Box::new(member));
            let process = Self::new(config, node, disk, controller, random, out, clock, now, step);
            return Ok(Self { metadata_lag, ..process });
        }
        let seed = random.draw();
        let mut environment =
            ControllerEnvironment::new(&node, clock.steady(&node, now), &mut random, &mut out);
        let mut controller =
            Driver::open(options, seed, &mut environment).map_err(|error| error.to_string())?;
        let incarnation = Uuid::from_random(environment.random().bytes());
        let registration = start::registration(&node, endpoints, incarnation);
        controller.submit(Waiter::Start, Command::RegisterBroker(registration), &mut environment);
        controller.work(&mut environment).map_err(|error| error.to_string())?;
        let answers = std::mem::take(&mut environment.effects.results);
        match answers.into_iter().find(|(waiter, _)| *waiter == Waiter::Start) {
            Some((_, Ok(_))) => {}
            Some((_, Err(error))) => return Err(format!("the cluster refuses: {error}")),
            None => return Err("the registration was not decided".to_owned()),
        }
        start::adopt_cluster(&node, cluster_id).map_err(|error| error.to_string())?;
        let controller = Controller::Alone(Box::new(controller));
        Ok(Self::new(config, node, disk, controller, random, out, clock, now, step))
    }

    #[expect(clippy::too_many_arguments, reason = "the parts of a process")]
    fn new(
        config: &MachineConfig,
        node: Arc<Node>,
        disk: MemoryDisk,
        controller: Controller,
        random: Random,
        out: Outbox,
        clock: &Clock,
        now: Micros,
        step: &mut Step,
    ) -> Self {
        let workers = (0..config.workers).map(|index| WorkerState::new(WorkerId(index)));
        let mut process = Self {
            workers: workers.collect(),
            node,
            disk,
            accepted: BTreeMap::new(),
            controller,
            peers: Peers::default(),
            peer_timers: BTreeMap::new(),
            requested_at: BTreeMap::new(),
            stalled_until: 0,
            commands: VecDeque::new(),
            commands_due: false,
            metadata_lag: Arc::default(),
            failures: Arc::default(),
            jobs_free: 0,
            background_free: 0,
            opening_free: [0; OPEN_THREADS],
            random,
            out,
        };
        let delay_ms = process.node.housekeeping_delay_ms();
        step.tasks.push((TICK_EVERY, ScheduledTask::Tick));
        if matches!(process.controller, Controller::Member(_)) {
            step.tasks.push((CONTROLLER_TICK, ScheduledTask::ControllerTick));
        }
        let first_ms = delay_ms.saturating_add(process.node.housekeeping_every_ms());
        step.tasks.push((first_ms.saturating_mul(MS), ScheduledTask::Housekeeping));
        process.end_step(clock, now, step);
        process
    }

    /// The broker's core.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// The error of a failed log directory, if there is one.
    pub fn failed_log_dir(&self) -> Option<String> {
        let failure = |folder: &Arc<BrokerLogDir>| folder.failure().map(ToString::to_string);
        self.node.log_dirs().iter().find_map(failure)
    }

    /// The number of parked requests.
    pub fn parked(&self) -> usize {
        self.workers.iter().map(|side| side.worker.parked_count()).sum()
    }

    /// The number of requests that were received and not yet answered.
    pub fn in_flight(&mut self) -> usize {
        self.in_flight_by_connection().into_iter().sum()
    }

    /// The number of in-flight requests of each connection.
    pub(super) fn in_flight_by_connection(&mut self) -> Vec<usize> {
        let mut all = Vec::new();
        for side in &mut self.workers {
            let ids: Vec<ConnectionId> = side.connections.keys().copied().collect();
            for id in ids {
                all.extend(side.worker.connection(id).map(|one| one.in_flight()));
            }
        }
        all
    }

    /// Stalls the workers until `until`. All other threads continue.
    pub fn stall(&mut self, until: Micros) {
        self.stalled_until = self.stalled_until.max(until);
    }

    /// Handles an incoming connection. Returns whether the port is open.
    pub fn accept(&mut self, pipe: PipeId, port: Port, listener_peer: u8) -> bool {
        match (port, &mut self.controller) {
            (Port::Controller, Controller::Member(member)) => {
                member.links().accept(pipe);
                return true;
            }
            (Port::Controller, Controller::Alone(_)) => return false,
            (Port::Broker, Controller::Member(member)) if !member.serves() => return false,
            (Port::Broker, _) => {}
        }
        self.accept_client(pipe, listener_peer);
        true
    }

    fn accept_client(&mut self, pipe: PipeId, listener_peer: u8) {
        let loads = self.workers.iter().map(|side| side.connections.len());
        let Some((index, _)) = loads.enumerate().min_by_key(|(_, load)| *load) else { return };
        let Some(side) = self.workers.get_mut(index) else { return };
        let peer = IpAddr::V4(Ipv4Addr::new(10, 0, 0, listener_peer));
        let id = side.worker.connect(|id| RequestContext::anonymous(id, Arc::from(LISTENER), peer));
        let mut connection = ServerConnection::new(pipe);
        connection.is_of_broker = listener_peer == PEER_OF_MACHINES;
        side.connections.insert(id, connection);
        self.accepted.insert(pipe, (index, id));
    }

    /// Handles bytes received on a connection.
    pub fn receive(
        &mut self,
        pipe: PipeId,
        bytes: &[u8],
        clock: &Clock,
        now: Micros,
        step: &mut Step,
    ) {
        let Some((index, id)) = self.accepted.get(&pipe).copied() else {
            if let Some(key) = self.peers.key_of(pipe) {
                self.peers.receive(key, bytes, clock.now(now).monotonic_ms);
                self.poll_peer(key, clock, now, step);
            } else {
                self.with_member(clock, now, step, |member, context| {
                    member.receive(pipe, bytes, context);
                });
            }
            return self.end_step(clock, now, step);
        };
        if let Some(side) = self.workers.get_mut(index)
            && let Some(connection) = side.connections.get_mut(&id)
        {
            connection.receive(bytes);
        }
        self.serve(index, id, clock, now, step);
        self.end_step(clock, now, step);
    }

    /// Forgets a connection that this process has accepted.
    pub fn closed(&mut self, pipe: PipeId) {
        let Some((index, id)) = self.accepted.remove(&pipe) else { return };
        if let Some(side) = self.workers.get_mut(index) {
            side.connections.remove(&id);
            side.worker.disconnect(&self.node, id, &mut self.out);
        }
    }

    /// Starts as many of a connection's received requests as may begin now, and sends the responses that are ready.
    fn serve(
        &mut self,
        index: usize,
        id: ConnectionId,
        clock: &Clock,
        now: Micros,
        step: &mut Step,
    ) {
        if now < self.stalled_until {
            return step
                .tasks
                .push((self.stalled_until - now, ScheduledTask::Unblocked(index, id)));
        }
        let Some(side) = self.workers.get_mut(index) else { return };
        let Some(connection) = side.connections.get_mut(&id) else { return };
        let pipe = connection.pipe();
        let mut over = false;
        while let Some(slots) = side.worker.connection(id) {
            match connection.next_frame(|frame| slots.may_begin(frame)) {
                Ok(Some(frame)) => {
                    let now = clock.steady(&self.node, now);
                    let handled =
                        side.worker.handle_frame(&self.node, id, frame, now, &mut self.out);
                    if handled.is_err() {
                        over = true;
                        break;
                    }
                }
                Ok(None) => break,
                Err(_) => {
                    over = true;
                    break;
                }
            }
        }
        // As in the shell, call `end_round` after handling the requests and before sending any of their responses.
        self.node.end_round(&mut self.out);
        let Some(side) = self.workers.get_mut(index) else { return };
        let Some(connection) = side.connections.get_mut(&id) else { return };
        while let Some(reply) = side.worker.connection(id).and_then(|one| one.pop_ready()) {
            connection.push(reply);
        }
        over |= side.worker.connection(id).is_some_and(|one| one.is_closing());
        let blocks = connection.has_outgoing() && self.random.per_mille(BLOCKED_PER_MILLE);
        if blocks && !connection.is_blocked() && !over {
            connection.block(true);
            step.tasks.push((self.random.around(2 * MS), ScheduledTask::Unblocked(index, id)));
        }
        if over || !connection.is_blocked() {
            match connection.take_outgoing() {
                Ok(sent) => {
                    step.outputs.extend(sent.into_iter().map(|bytes| Output::Send(pipe, bytes)));
                }
                // In a response to a follower, the log file may legitimately end before the range being sent. Followers
                // fetch uncommitted records, and a deposed leader may truncate those before it writes them to the
                // socket. Close the connection, as the real broker does.
                Err(error)
                    if connection.is_of_broker
                        && error.kind() == std::io::ErrorKind::UnexpectedEof =>
                {
                    over = true
                }
                Err(error) => {
                    step.failures.push(format!("an answer's file: {error}"));
                    over = true;
                }
            }
        }
        if over {
            step.outputs.push(Output::Close(pipe));
            self.closed(pipe);
        }
    }

    /// Runs scheduled work that is due.
    pub fn run(&mut self, todo: ScheduledTask, clock: &Clock, now: Micros, step: &mut Step) {
        match todo {
            ScheduledTask::Tick | ScheduledTask::Housekeeping if !self.serves() => {
                step.tasks.push((TICK_EVERY, todo))
            }
            ScheduledTask::Tick => {
                self.node.tick(clock.steady(&self.node, now), &mut self.out);
                step.events = self.node.take_events();
                step.tasks.push((TICK_EVERY, ScheduledTask::Tick));
            }
            ScheduledTask::Housekeeping => {
                let node = Arc::clone(&self.node);
                let local_now = clock.steady(&self.node, now);
                let failures = Arc::clone(&self.failures);
                let errand: BackgroundTask = Box::new(move |out| {
                    let failed = node.run_housekeeping(local_now, out);
                    let mut failures = failures.lock();
                    failures.extend(failed.retention.iter().map(ToString::to_string));
                    failures.extend(failed.folders.iter().map(ToString::to_string));
                });
                let delay = self.jobs_delay(now);
                step.tasks.push((delay, ScheduledTask::Errand(errand)));
                let every = self.node.housekeeping_every_ms().saturating_mul(MS);
                step.tasks.push((delay.saturating_add(every), ScheduledTask::Housekeeping));
            }
            ScheduledTask::Mail(_) | ScheduledTask::Deadline(_) if now < self.stalled_until => {
                step.tasks.push((self.stalled_until - now, todo));
            }
            ScheduledTask::Mail(index) => self.drain_mailbox(index, clock, now, step),
            ScheduledTask::Deadline(index) => self.expire(index, clock, now, step),
            ScheduledTask::Commands => self.run_commands(clock, now, step),
            ScheduledTask::Unblocked(index, id) => {
                let side = self.workers.get_mut(index);
                if let Some(connection) = side.and_then(|side| side.connections.get_mut(&id)) {
                    connection.block(false);
                }
                self.serve(index, id, clock, now, step);
            }
            ScheduledTask::DiskTask(token, task) => {
                let result = self.disk.run(&task);
                if token != NO_TOKEN {
                    // Delay the completion, so that the simulation can kill the broker after the disk task has run but
                    // before the broker learns of it.
                    let delay = self.random.around(50);
                    step.tasks.push((delay, ScheduledTask::DiskDone(Completion { token, result })));
                }
            }
            ScheduledTask::Attend(partition) => {
                self.node.poll_groups(partition, clock.steady(&self.node, now), &mut self.out);
            }
            ScheduledTask::Due(due) => {
                self.node.run_timer(due, clock.steady(&self.node, now), &mut self.out)
            }
            ScheduledTask::ControllerTick => self.with_member(clock, now, step, Member::tick),
            ScheduledTask::ControllerJob(job) => {
                self.with_member(clock, now, step, |member, context| member.run_job(job, context));
            }
            ScheduledTask::Snapshot(job) => {
                self.with_member(clock, now, step, |member, context| {
                    member.write_snapshot(job, context);
                });
            }
            ScheduledTask::Replicate(leader) => {
                self.node.replicate(leader, clock.steady(&self.node, now), &mut self.out);
            }
            ScheduledTask::Peer(key) => {
                self.peer_timers.retain(|_, at| *at > now);
                self.poll_peer(key, clock, now, step);
            }
            ScheduledTask::DiskDone(completion) => self.node.complete(completion, &mut self.out),
            ScheduledTask::Errand(errand) => errand(&mut self.out),
        }
        self.end_step(clock, now, step);
    }

    fn drain_mailbox(&mut self, index: usize, clock: &Clock, now: Micros, step: &mut Step) {
        let Some(side) = self.workers.get_mut(index) else { return };
        side.mail_due = false;
        let mut ready = Vec::new();
        while let Some((ticket, wake)) = side.mailbox.pop_front() {
            let local_now = clock.steady(&self.node, now);
            ready.extend(side.worker.handle_wake(
                &self.node,
                ticket,
                wake,
                local_now,
                &mut self.out,
            ));
        }
        self.node.end_round(&mut self.out);
        for id in ready {
            self.serve(index, id, clock, now, step);
        }
    }

    fn expire(&mut self, index: usize, clock: &Clock, now: Micros, step: &mut Step) {
        let Some(side) = self.workers.get_mut(index) else { return };
        side.deadline.take_if(|at| *at <= now);
        let local_now = clock.steady(&self.node, now);
        let mut ready = Vec::new();
        while let Some(ticket) = side.worker.pop_expired(local_now) {
            let wake = Wake::Deadline;
            ready.extend(side.worker.handle_wake(
                &self.node,
                ticket,
                wake,
                local_now,
                &mut self.out,
            ));
        }
        self.node.end_round(&mut self.out);
        for id in ready {
            self.serve(index, id, clock, now, step);
        }
    }

    /// Passes the queued commands to the controller.
    fn run_commands(&mut self, clock: &Clock, now: Micros, step: &mut Step) {
        self.commands_due = false;
        let commands = &mut self.commands;
        let Controller::Alone(controller) = &mut self.controller else {
            let commands = std::mem::take(commands);
            return self.with_member(clock, now, step, |member, context| {
                for (waiter, command) in commands {
                    member.submit(waiter, command, now);
                }
                member.process_pending(context);
            });
        };
        let mut environment = ControllerEnvironment::new(
            &self.node,
            clock.steady(&self.node, now),
            &mut self.random,
            &mut self.out,
        );
        let outcome = match controller.stalled() {
            Some(_) => controller.retry(&mut environment),
            None => {
                for (waiter, command) in commands.drain(..commands.len().min(COMMANDS_AT_ONCE)) {
                    controller.submit(waiter, command, &mut environment);
                }
                controller.work(&mut environment)
            }
        };
        let ControllerEffects { results: answers, snapshots, .. } =
            std::mem::take(&mut environment.effects);
        for job in snapshots {
            controller.snapshot_ended(job.run(), clock.now(now).wall_ms);
        }
        let is_stalled = controller.stalled().is_some();
        // Carry out the effects of the new metadata image before sending the responses that depend on it.
        self.deliver(clock, now, step);
        for (waiter, outcome) in answers {
            if let Waiter::Request(ticket) = waiter {
                self.post_wake(ticket, Wake::Command(Box::new(outcome)), step);
            } else if let Waiter::Task(number) = waiter {
                step.replies.push((number, outcome));
            }
        }
        if let Err(error) = outcome {
            step.outputs.push(Output::Dies(format!("the metadata cannot be kept: {error}")));
        } else if is_stalled {
            self.commands_due = true;
            step.tasks.push((FULL_RETRY, ScheduledTask::Commands));
        } else if !self.commands.is_empty() {
            self.commands_due = true;
            step.tasks.push((self.random.around(100), ScheduledTask::Commands));
        }
    }

    fn post_wake(&mut self, ticket: Ticket, wake: Wake, step: &mut Step) {
        let index = usize::from(ticket.worker.0);
        let Some(side) = self.workers.get_mut(index) else { return };
        side.mailbox.push_back((ticket, wake));
        if !side.mail_due {
            side.mail_due = true;
            step.tasks.push((self.random.around(30), ScheduledTask::Mail(index)));
        }
    }

    /// Carries out the node's pending effects, and schedules disk tasks and deadlines.
    fn end_step(&mut self, clock: &Clock, now: Micros, step: &mut Step) {
        self.deliver(clock, now, step);
        step.failures.append(&mut self.failures.lock());
        while let Some((token, task)) = self.disk.take_submitted() {
            step.tasks.push((0, ScheduledTask::DiskTask(token, task)));
        }
        for (index, side) in self.workers.iter_mut().enumerate() {
            if let Some(at) = side.worker.next_deadline().map(|at_ms| clock.when(at_ms).max(now))
                && side.deadline.is_none_or(|asked| asked > at)
            {
                side.deadline = Some(at);
                step.tasks.push((at - now, ScheduledTask::Deadline(index)));
            }
        }
    }

    fn deliver(&mut self, clock: &Clock, now: Micros, step: &mut Step) {
        let mut out = std::mem::take(&mut self.out);
        out.deliver(&mut shell::Delivery { process: self, clock, now, step });
        self.out = out;
    }

    fn jobs_delay(&mut self, now: Micros) -> Micros {
        self.jobs_free = self.jobs_free.max(now) + self.random.around(300);
        self.jobs_free - now
    }

    fn background_delay(&mut self, now: Micros) -> Micros {
        self.background_free = self.background_free.max(now) + self.random.around(2 * MS);
        self.background_free - now
    }

    fn opening_delay(&mut self, now: Micros) -> Micros {
        let took = self.random.around(MS);
        let Some(free) = self.opening_free.iter_mut().min() else { return took };
        *free = (*free).max(now) + took;
        *free - now
    }

    /// Shuts down cleanly, as the real broker does. `left` holds the scheduled tasks that have not run yet.
    ///
    /// # Errors
    /// The logs or the controller could not be closed cleanly.
    pub fn stop(
        mut self,
        left: Vec<ScheduledTask>,
        clock: &Clock,
        now: Micros,
        step: &mut Step,
    ) -> Result<(), String> {
        for (pipe, (index, id)) in std::mem::take(&mut self.accepted) {
            step.outputs.push(Output::Close(pipe));
            if let Some(side) = self.workers.get_mut(index) {
                side.worker.disconnect(&self.node, id, &mut self.out);
            }
        }
        let has_joined = self.serves();
        let mut closed = Ok(());
        let can_decide = match &self.controller {
            Controller::Alone(driver) => driver.stalled().is_none(),
            Controller::Member(_) => true,
        };
        if can_decide {
            self.run_commands(clock, now, step);
        }
        if let Controller::Alone(driver) = &mut self.controller {
            closed = driver.close().map_err(|error| error.to_string());
        }
        self.node.stop_background();
        // Run the remaining background tasks, because a real broker's threads finish their queued work before they
        // exit.
        let mut left = VecDeque::from(left);
        let mut rounds = 0;
        while let Some(task) = left.pop_front() {
            if task.is_work() {
                let mut next = Step::default();
                self.run(task, clock, now, &mut next);
                rounds += 1;
                if rounds < STOP_ROUNDS_MAX {
                    left.extend(next.tasks.into_iter().map(|(_, task)| task));
                }
            }
        }
        if let Controller::Member(member) = &mut self.controller {
            closed = member.close();
            let own = member.links().pipes().into_iter().chain(self.peers.pipes());
            step.outputs.extend(own.map(Output::Close));
        }
        // If the broker never joined the cluster, close with `close_refused`, as the real broker does. Otherwise the
        // abandoned startup would make an earlier crash look like a clean shutdown.
        let logs = if has_joined { self.node.close() } else { self.node.close_refused() };
        logs.map_err(|error| error.to_string())?;
        closed
    }
}

/// During a broker shutdown, follow-up tasks are dropped once this many tasks have run. Otherwise each disk sync could
/// trigger another, forever.
const STOP_ROUNDS_MAX: usize = 10_000;

const _: () = assert!(TICK_EVERY < SECOND);

impl WorkerState {
    fn new(id: WorkerId) -> Self {
        Self {
            worker: Worker::new(id),
            mailbox: VecDeque::new(),
            mail_due: false,
            deadline: None,
            connections: BTreeMap::new(),
        }
    }
}
