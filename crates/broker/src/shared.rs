//! The state that all threads of one broker share, and the delivery of the node's effects.

use crate::applier::Applier;
use crate::clock::Clock;
use crate::command_budget::CommandBudget;
use crate::connection_memory::ConnectionMemory;
use crate::connection_quotas::ConnectionQuotas;
use crate::faults::InjectedFaults;
use crate::frame_budget::FrameBudget;
use crate::hanging_disks::HangingDisks;
use crate::idleness::Idleness;
use crate::jobs::JobPool;
use crate::latency::Latencies;
use crate::logins::Logins;
use crate::mailbox::{Mailbox, Message};
use crate::mirror::Mirrors;
use crate::peers::Peers;
use crate::schemas::Lookups;
use crate::security::{Certificates, reload};
use crate::tier::Tier;
use crate::timers::Timers;
use crate::trust::PeerSecurity;
use crate::warning_limiter::WarningLimiter;
use crate::worker::{Wakes, WorkerState, resume_inline};
use headwater_controller::ControllerHandle;
use headwater_metadata::command::{Command, CommandOutcome, CommandReply};
use headwater_node::{
    Node, OutboundRequest, Outbox, Pool, Requester, Shell, Task, Ticket, Timer, Wake,
};
use headwater_types::ErrorCode;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;

/// Why a connection was refused.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RefusalReason {
    /// The category of the rejection. Repeated warnings of one category are rate-limited together.
    pub kind: &'static str,
    /// The detailed message, which may include values that the client sent.
    pub reason: String,
}

/// One broker's shared parts.
pub(crate) struct Shared {
    pub node: Arc<Node>,
    pub clock: Clock,
    pub faults: Arc<InjectedFaults>,
    pub workers: Vec<Arc<Mutex<WorkerState>>>,
    pub mailboxes: Vec<Arc<Mailbox>>,
    /// Each worker's connection count, for assigning new connections to the least loaded.
    pub loads: Vec<AtomicUsize>,
    /// How long requests took, by worker.
    pub latencies: Vec<Latencies>,
    /// The fraction of time that the worker threads are idle.
    pub idleness: Idleness,
    pub controller: OnceLock<ControllerHandle>,
    pub applier: Applier,
    pub disks: HangingDisks,
    /// Set when the node has joined its cluster and serves.
    pub has_started: AtomicBool,
    pub jobs: JobPool,
    /// The thread pool that opens logs.
    pub opening: JobPool,
    /// The thread pool that moves replicas between log directories.
    pub moving: JobPool,
    /// The thread pool that compacts logs.
    pub cleaning: JobPool,
    pub certificates: Certificates,
    pub logins: Logins,
    pub schema_lookups: Lookups,
    pub mirrors: Mirrors,
    pub tier: Arc<Tier>,
    pub budget: FrameBudget,
    /// These two exist only under a memory limit.
    pub connection_memory: Option<Arc<ConnectionMemory>>,
    pub command_budget: Option<CommandBudget>,
    pub connection_quotas: ConnectionQuotas,
    pub timers: Timers,
    /// Sends requests to other brokers.
    pub peers: Peers,
    pub peer_security: PeerSecurity,
    /// Connections that were rejected, or closed because of what the client sent.
    pub refused_connections: AtomicU64,
    /// Counts the automatic topic creations that the controller has rejected.
    pub failed_auto_creations: AtomicU64,
    /// Rate-limits repeated warnings, such as for rejected connections and failed topic creations.
    pub warning_limiter: WarningLimiter,
    /// The fatal error that stops the broker, if any.
    pub fatal: OnceLock<&'static str>,
    /// Notified when `fatal` is set.
    pub has_failed: Notify,
    /// Notified when a log directory may have failed.
    pub log_dir_failed: Notify,
    /// Notified when the node has applied newer metadata.
    pub metadata_applied: Notify,
    /// Dropping this tells the control thread that the log directories are unlocked, so it must be the last field.
    pub _in_use: std::sync::mpsc::Sender<()>,
}

impl Shared {
    /// Carries out the actions that the node has queued in `out`, such as waking parked requests, until no more follow.
    pub fn deliver(self: &Arc<Self>, out: &mut Outbox) {
        let mut wakes = Vec::new();
        while !out.is_empty() {
            let due = self.deliver_once(out, &mut wakes);
            self.send_wakes(wakes.drain(..));
            self.run_timers(due, out);
        }
    }

    /// Wakes the task that tells the controller of failed log directories, if there is one.
    pub fn report_failed_log_dirs(&self) {
        if self.node.log_dirs().iter().any(|log_dir| log_dir.has_failed()) {
            self.log_dir_failed.notify_one();
        }
    }

    /// Like `deliver`, but the woken requests may be answered on this thread. Only a thread that may wait for a
    /// partition's lock, and has nothing else to do, should call it.
    pub fn deliver_inline(self: &Arc<Self>, out: &mut Outbox) {
        let mut wakes = Vec::new();
        self.collect_wakes(out, &mut wakes);
        resume_inline(self, &mut wakes);
    }

    /// Like `deliver`, but leaves the woken requests to the caller.
    pub fn collect_wakes(self: &Arc<Self>, out: &mut Outbox, wakes: &mut Wakes) {
        while !out.is_empty() {
            let due = self.deliver_once(out, wakes);
            self.run_timers(due, out);
        }
    }

    /// Returns the timers that are due. They run after this pass, because each may make another one due.
    fn deliver_once(self: &Arc<Self>, out: &mut Outbox, wakes: &mut Wakes) -> Vec<Timer> {
        let mut pass = Delivery { shared: self, wakes, due: Vec::new() };
        out.deliver(&mut pass);
        pass.due
    }

    fn run_timers(&self, due: Vec<Timer>, out: &mut Outbox) {
        due.into_iter().for_each(|timer| self.node.run_timer(timer, self.clock.now(), out));
    }

    /// Passes woken requests to their workers, and notifies each worker once.
    pub fn send_wakes(&self, wakes: impl Iterator<Item = (Ticket, Wake)>) {
        let mut by_worker: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (ticket, wake) in wakes {
            by_worker.entry(ticket.worker.0).or_default().push(Message::Resume(ticket, wake));
        }
        for (worker, messages) in by_worker {
            if let Some(mailbox) = self.mailboxes.get(usize::from(worker)) {
                mailbox.send(messages);
            }
        }
    }

    /// Counts and logs a connection that was rejected, or closed because of what the client sent.
    pub fn report_refused(&self, peer: IpAddr, refusal_reason: &RefusalReason) {
        self.refused_connections.fetch_add(1, Ordering::Relaxed);
        let RefusalReason { kind, reason } = refusal_reason;
        let what = format!("refused connections from {peer} ({kind})");
        if self.warning_limiter.should_log(&what, self.clock.monotonic_ms()) {
            tracing::warn!(%peer, reason, "a connection was refused");
        }
    }

    /// Logs which topics could not be created automatically, and why.
    fn report_failed_auto_creation(&self, topics: &[String], outcome: CommandOutcome) {
        let Ok(CommandReply::TopicsCreated(results)) = outcome else { return };
        for (topic, result) in topics.iter().zip(results) {
            // TOPIC_ALREADY_EXISTS is no failure, because several clients may request the same topic at once.
            let Err(error) = result else { continue };
            if error.code == ErrorCode::TopicAlreadyExists {
                continue;
            }
            self.failed_auto_creations.fetch_add(1, Ordering::Relaxed);
            let what = format!("failed automatic creations of topics ({})", error.code.name());
            if self.warning_limiter.should_log(&what, self.clock.monotonic_ms()) {
                tracing::warn!(topic, %error, "a topic could not be created automatically");
            }
        }
    }

    /// Logs how many repeats of each warning the rate limiter has suppressed.
    pub fn log_suppressed(&self) {
        for (what, count) in self.warning_limiter.take_due(self.clock.monotonic_ms()) {
            tracing::warn!("{count} more {what} in the last minute");
        }
    }

    /// Records a fatal error. The control thread then stops the broker.
    pub fn set_fatal_error(&self, why: &'static str) {
        // Keep the first fatal error, and ignore later ones.
        let _ = self.fatal.set(why);
        self.has_failed.notify_one();
    }
}

/// The state of one pass that carries out the effects in an outbox.
struct Delivery<'a> {
    shared: &'a Arc<Shared>,
    wakes: &'a mut Wakes,
    /// Timers that are already due. They run right after this pass.
    due: Vec<Timer>,
}

impl Shell for Delivery<'_> {
    fn wake(&mut self, ticket: Ticket, wake: Wake) {
        self.wakes.push((ticket, wake));
    }

    fn submit(&mut self, command: Command, asker: Option<Requester>) {
        let shared = Arc::clone(self.shared);
        // Keep the topic names of an automatic creation, so that failures can be logged. No client request waits for
        // the result, so they would otherwise go unnoticed.
        let asked_about = match &command {
            Command::CreateTopics(create) if asker.is_none() => {
                create.topics.iter().map(|topic| topic.name.clone()).collect()
            }
            _ => Vec::new(),
        };
        let is_of_client = matches!(asker, Some(Requester::Request(_)));
        let budget = self.shared.command_budget.as_ref().filter(|_| is_of_client);
        let respond = move |outcome| match asker {
            Some(asker) => Arc::clone(&shared).applier.then(move || {
                let mut out = Outbox::new();
                shared.node.handle_command_reply(asker, outcome, &mut out);
                shared.deliver(&mut out);
            }),
            None => shared.report_failed_auto_creation(&asked_about, outcome),
        };
        let admitted = self.shared.node.admit_replicas(&command);
        let charge = match admitted.and_then(|()| budget.map(|it| it.reserve(&command)).transpose())
        {
            Ok(charge) => charge,
            Err(error) => return respond(Err(error)),
        };
        let reply = move |outcome| {
            drop(charge);
            respond(outcome);
        };
        if reload::applies_to(self.shared, &command) {
            reload::submit(self.shared, command, reply);
        } else if let Some(controller) = self.shared.controller.get() {
            controller.submit_to_leader(command, Box::new(reply));
        }
    }

    fn run(&mut self, pool: Option<Pool>, task: Task) {
        let jobs = match pool {
            None => &self.shared.jobs,
            Some(Pool::Open) => &self.shared.opening,
            Some(Pool::Background) => &self.shared.moving,
            Some(Pool::Clean) => &self.shared.cleaning,
        };
        let shared = Arc::clone(self.shared);
        jobs.run_task(task, move |out| shared.deliver(out));
    }

    fn schedule(&mut self, due: Timer, at_ms: Option<u64>) {
        match at_ms.filter(|at_ms| *at_ms > self.shared.clock.monotonic_ms()) {
            Some(at_ms) => self.shared.timers.schedule(due, at_ms),
            None if due == Timer::SchemaLookups => self.shared.schema_lookups.are_due.notify_one(),
            None => self.due.push(due),
        }
    }

    fn send_to_peer(&mut self, request: Box<OutboundRequest>) {
        self.shared.peers.send(self.shared, request);
    }
}
