//! The state that all threads of one broker share, and the delivery of the node's effects.

use crate::applier::Applier;
use crate::appointments::Appointments;
use crate::clock::Clock;
use crate::frame_budget::FrameBudget;
use crate::hanging_disks::HangingDisks;
use crate::idleness::Idleness;
use crate::interference::Interference;
use crate::jobs::Jobs;
use crate::latency::Latencies;
use crate::logins::Logins;
use crate::mailbox::{Mailbox, Message};
use crate::mirror::Mirrors;
use crate::peers::Peers;
use crate::places::Places;
use crate::repeats::Repeats;
use crate::schemas::Lookups;
use crate::security::{Certificates, reload};
use crate::tier::Tier;
use crate::trust::Trust;
use headwater_controller::ControllerHandle;
use headwater_metadata::command::{Command, CommandReply};
use headwater_metadata::internal::{OpenCommand, OpenOutcome, OpenReply};
use headwater_node::internal::{OutboundRequest, Shell, Wake};
use headwater_node::{Asker, Due, Node, Outbox, Pool, Task, Ticket};
use headwater_types::ErrorCode;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// Why a connection was refused.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Complaint {
    /// The category under which repeats are counted together.
    pub kind: &'static str,
    /// The detailed message, which may include values that the client sent.
    pub reason: String,
}

/// One broker's shared parts.
pub(crate) struct Shared {
    pub node: Arc<Node>,
    pub clock: Clock,
    pub interference: Arc<Interference>,
    pub mailboxes: Vec<Arc<Mailbox>>,
    /// Each worker's connection count, for assigning new connections to the least loaded.
    pub loads: Vec<AtomicUsize>,
    /// How long requests took, by worker.
    pub latencies: Vec<Latencies>,
    /// How much of their time the workers wait.
    pub idleness: Idleness,
    pub controller: OnceLock<ControllerHandle>,
    pub applier: Applier,
    pub disks: HangingDisks,
    /// Set when the node has joined its cluster and serves.
    pub has_started: AtomicBool,
    pub jobs: Jobs,
    /// Opens logs.
    pub opening: Jobs,
    /// Moves replicas between log directories.
    pub moving: Jobs,
    /// Compacts logs.
    pub cleaning: Jobs,
    pub certificates: Certificates,
    pub logins: Logins,
    pub schema_lookups: Lookups,
    pub mirrors: Mirrors,
    pub tier: Arc<Tier>,
    pub budget: FrameBudget,
    pub places: Places,
    pub appointments: Appointments,
    /// Reaches other brokers.
    pub peers: Peers,
    pub trust: Trust,
    /// Connections that were rejected, or closed because of what the client sent.
    pub refused: AtomicU64,
    /// Automatic topic creations that the controller has rejected.
    pub uncreated: AtomicU64,
    /// Rate-limits repeated warnings, such as for rejected connections and failed topic creations.
    pub repeats: Repeats,
    /// The fatal error that stops the broker, if any.
    pub fatal: OnceLock<&'static str>,
}

impl Shared {
    /// Carries out the node's effects, and any that follow from them, until none are left.
    pub fn deliver(self: &Arc<Self>, out: &mut Outbox) {
        self.deliver_on(None, out);
    }

    /// Like `deliver`, on a worker's thread. Returns the wakes for that worker's own requests instead of sending them
    /// to its mailbox.
    pub fn deliver_on(
        self: &Arc<Self>,
        worker: Option<u16>,
        out: &mut Outbox,
    ) -> Vec<(Ticket, Wake)> {
        let mut own = Vec::new();
        // Any number of groups may be due, one after the other.
        while !out.is_empty() {
            let (wakes, due) = (BTreeMap::new(), Vec::new());
            let mut round = Round { shared: self, worker, own: &mut own, wakes, due };
            out.deliver_to(&mut round);
            for (worker, messages) in round.wakes {
                if let Some(mailbox) = self.mailboxes.get(usize::from(worker)) {
                    mailbox.send(messages);
                }
            }
            for due in round.due {
                self.node.run_due(due, self.clock.now(), out);
            }
        }
        own
    }

    /// Counts and logs a connection that was rejected, or closed because of what the client sent.
    pub fn tell_refused(&self, peer: IpAddr, complaint: &Complaint) {
        self.refused.fetch_add(1, Ordering::Relaxed);
        let Complaint { kind, reason } = complaint;
        let what = format!("refused connections from {peer} ({kind})");
        if self.repeats.is_news(&what, self.clock.monotonic_ms()) {
            tracing::warn!(%peer, reason, "a connection was refused");
        }
    }

    /// Logs which topics could not be created automatically, and why.
    fn tell_uncreated(&self, topics: &[String], outcome: OpenOutcome) {
        let Ok(OpenReply::Plain(CommandReply::TopicsCreated(results))) = outcome else { return };
        for (topic, result) in topics.iter().zip(results) {
            // TOPIC_ALREADY_EXISTS is no failure, because several clients may request the same topic at once.
            let Err(error) = result else { continue };
            if error.code == ErrorCode::TopicAlreadyExists {
                continue;
            }
            self.uncreated.fetch_add(1, Ordering::Relaxed);
            let what = format!("failed automatic creations of topics ({})", error.code.name());
            if self.repeats.is_news(&what, self.clock.monotonic_ms()) {
                tracing::warn!(topic, %error, "a topic could not be created automatically");
            }
        }
    }

    /// Logs how often earlier warnings have recurred.
    pub fn tell_repeats(&self) {
        for (what, count) in self.repeats.take_due(self.clock.monotonic_ms()) {
            tracing::warn!("{count} more {what} in the last minute");
        }
    }

    /// Records a fatal error. The control thread then stops the broker.
    pub fn cannot_go_on(&self, why: &'static str) {
        // The first reason is the one that counts.
        let _ = self.fatal.set(why);
    }
}

/// One delivery of an outbox.
struct Round<'a> {
    shared: &'a Arc<Shared>,
    /// The worker whose thread runs this delivery. Its wakes go into `own`.
    worker: Option<u16>,
    own: &'a mut Vec<(Ticket, Wake)>,
    /// The wakes for other workers, grouped so that each is woken once.
    wakes: BTreeMap<u16, Vec<Message>>,
    /// Work that the node is to do now.
    due: Vec<Due>,
}

impl Shell for Round<'_> {
    fn wake(&mut self, ticket: Ticket, wake: Wake) {
        if self.worker == Some(ticket.worker.0) {
            return self.own.push((ticket, wake));
        }
        self.wakes.entry(ticket.worker.0).or_default().push(Message::Resume(ticket, wake));
    }

    fn submit(&mut self, command: OpenCommand, asker: Option<Asker>) {
        let shared = Arc::clone(self.shared);
        // No request waits for an automatic topic creation, so keep the names to log its failures.
        let asked_about = match &command {
            OpenCommand::Plain(Command::CreateTopics(create)) if asker.is_none() => {
                create.topics.iter().map(|topic| topic.name.clone()).collect()
            }
            _ => Vec::new(),
        };
        let reply = move |outcome| match asker {
            Some(asker) => Arc::clone(&shared).applier.then(move || {
                let mut out = Outbox::new();
                shared.node.handle_command_reply(asker, outcome, &mut out);
                shared.deliver(&mut out);
            }),
            None => shared.tell_uncreated(&asked_about, outcome),
        };
        if reload::is_concerned(self.shared, &command) {
            reload::submit(self.shared, command, reply);
        } else if let Some(controller) = self.shared.controller.get() {
            controller.submit_open_to_leader(command, Box::new(reply));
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

    fn schedule(&mut self, due: Due, at_ms: Option<u64>) {
        match at_ms.filter(|at_ms| *at_ms > self.shared.clock.monotonic_ms()) {
            Some(at_ms) => self.shared.appointments.make(due, at_ms),
            None if due == Due::SchemaLookups => self.shared.schema_lookups.are_due.notify_one(),
            None => self.due.push(due),
        }
    }

    fn send_to_peer(&mut self, request: Box<OutboundRequest>) {
        self.shared.peers.send(self.shared, request);
    }
}
