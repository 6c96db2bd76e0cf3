//! What all threads of one broker share, and the delivery of the node's effects.

use crate::applier::Applier;
use crate::appointments::Appointments;
use crate::clock::Clock;
use crate::frame_budget::FrameBudget;
use crate::idleness::Idleness;
use crate::interference::Interference;
use crate::jobs::Jobs;
use crate::latency::Latencies;
use crate::mailbox::{Mailbox, Message};
use crate::peers::{Errand, Peers};
use crate::places::Places;
use crate::repeats::Repeats;
use headwater_controller::ControllerHandle;
use headwater_metadata::command::{Command, CommandError, CommandReply};
use headwater_node::{Effect, Node, Outbox, Pool, Wake};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// Why a connection was refused.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Complaint {
    /// The same for all that are counted together.
    pub kind: &'static str,
    /// With the numbers that the client sent.
    pub reason: String,
}

/// What the node has asked to be called for.
enum Due {
    /// The groups that are kept in a partition.
    Groups(i32),
    /// The partitions that a broker leads and this one follows.
    Replication(BrokerId),
}

/// One broker's shared parts.
pub(crate) struct Shared {
    pub node: Arc<Node>,
    pub clock: Clock,
    pub interference: Arc<Interference>,
    pub mailboxes: Vec<Arc<Mailbox>>,
    /// Connections of each worker, for dealing new ones to the least loaded.
    pub loads: Vec<AtomicUsize>,
    /// How long requests took, by worker.
    pub latencies: Vec<Latencies>,
    /// How much of their time the workers wait.
    pub idleness: Idleness,
    pub controller: OnceLock<ControllerHandle>,
    pub applier: Applier,
    /// Set when the node has joined its cluster and serves.
    pub has_started: AtomicBool,
    pub jobs: Jobs,
    /// Opens logs.
    pub opening: Jobs,
    /// Moves replicas between folders.
    pub moving: Jobs,
    /// Compacts logs.
    pub cleaning: Jobs,
    pub budget: FrameBudget,
    pub places: Places,
    pub appointments: Appointments,
    /// Reaches other brokers.
    pub peers: Peers,
    /// Connections that were refused, or closed because of what came over them.
    pub refused: AtomicU64,
    /// Automatic creations of topics that the controller has refused.
    pub uncreated: AtomicU64,
    /// What was told of those, and of topics that could not be created.
    pub repeats: Repeats,
    /// Why the broker cannot go on, if it cannot.
    pub fatal: OnceLock<&'static str>,
}

impl Shared {
    /// Does what a step of the node asked for, and what comes of that, until nothing is due.
    pub fn deliver(self: &Arc<Self>, out: &mut Outbox) {
        // Any number of groups may be due, one after the other.
        while !out.is_empty() {
            for due in self.dispatch(out) {
                let now = self.clock.now();
                match due {
                    Due::Groups(partition) => self.node.attend(partition, now, out),
                    Due::Replication(leader) => self.node.replicate(leader, now, out),
                }
            }
        }
    }

    /// Hands each effect to the part that carries it out, and wakes each worker once. Returns what the node is
    /// to do now.
    fn dispatch(self: &Arc<Self>, out: &mut Outbox) -> Vec<Due> {
        let mut wakes: BTreeMap<u16, Vec<Message>> = BTreeMap::new();
        let mut due = Vec::new();
        for effect in out.drain() {
            match effect {
                Effect::Wake(ticket, wake) => {
                    wakes.entry(ticket.worker.0).or_default().push(Message::Resume(ticket, wake));
                }
                Effect::Command { reply_to, command } => {
                    let shared = Arc::clone(self);
                    // No request waits for the topics that a client has only asked about.
                    let asked_about = match &command {
                        Command::CreateTopics(create) if reply_to.is_none() => {
                            create.topics.iter().map(|topic| topic.name.clone()).collect()
                        }
                        _ => Vec::new(),
                    };
                    let reply = move |outcome| match reply_to {
                        Some(ticket) => {
                            let resumed = Arc::clone(&shared);
                            shared
                                .applier
                                .then(move || resumed.resume(ticket, Wake::Command(outcome)));
                        }
                        None => shared.tell_uncreated(&asked_about, outcome),
                    };
                    if let Some(controller) = self.controller.get() {
                        controller.submit_to_leader(command, Box::new(reply));
                    }
                }
                Effect::AlterPartitions(asked) => {
                    let shared = Arc::clone(self);
                    let command = Command::AlterPartition(asked.clone());
                    // The node takes the locks of partitions for it, as it does for new metadata.
                    let answer = move |outcome| {
                        let told = Arc::clone(&shared);
                        shared.applier.then(move || {
                            let mut out = Outbox::new();
                            told.node.partitions_altered(&asked, outcome, &mut out);
                            told.deliver(&mut out);
                        });
                    };
                    if let Some(controller) = self.controller.get() {
                        controller.submit_to_leader(command, Box::new(answer));
                    }
                }
                Effect::Job { reply_to, job } => {
                    let shared = Arc::clone(self);
                    self.jobs.run(job, move |outcome| {
                        if let Some(ticket) = reply_to {
                            shared.resume(ticket, Wake::Job(outcome));
                        }
                    });
                }
                Effect::Task { pool, task } => {
                    let shared = Arc::clone(self);
                    let jobs = match pool {
                        Pool::Open => &self.opening,
                        Pool::Background => &self.moving,
                        Pool::Clean => &self.cleaning,
                    };
                    jobs.run_task(task, move |out| shared.deliver(out));
                }
                Effect::Attend { partition, at_ms } => match at_ms {
                    Some(at_ms) if at_ms > self.clock.monotonic_ms() => {
                        self.appointments.make(partition, at_ms);
                    }
                    Some(_) | None => due.push(Due::Groups(partition)),
                },
                Effect::Ask(ask) => self.peers.run(self, Errand::Ask(ask)),
                Effect::Replicate { leader, at_ms } => match at_ms {
                    Some(at_ms) if at_ms > self.clock.monotonic_ms() => {
                        let at = self.clock.instant_at(at_ms);
                        self.peers.run(self, Errand::Replicate(leader, at));
                    }
                    Some(_) | None => due.push(Due::Replication(leader)),
                },
            }
        }
        for (worker, messages) in wakes {
            if let Some(mailbox) = self.mailboxes.get(usize::from(worker)) {
                mailbox.send(messages);
            }
        }
        due
    }

    /// A connection was refused, or ended because of what came over it.
    pub fn tell_refused(&self, peer: IpAddr, complaint: &Complaint) {
        self.refused.fetch_add(1, Ordering::Relaxed);
        let Complaint { kind, reason } = complaint;
        let what = format!("refused connections from {peer} ({kind})");
        if self.repeats.is_news(&what, self.clock.monotonic_ms()) {
            tracing::warn!(%peer, reason, "a connection was refused");
        }
    }

    /// Says which topics could not be created automatically, and why.
    fn tell_uncreated(&self, topics: &[String], outcome: Result<CommandReply, CommandError>) {
        let Ok(CommandReply::TopicsCreated(results)) = outcome else { return };
        for (topic, result) in topics.iter().zip(results) {
            // Several clients ask for one topic at the same time.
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

    /// Says how often things have happened again that were told before.
    pub fn tell_repeats(&self) {
        for (what, count) in self.repeats.take_due(self.clock.monotonic_ms()) {
            tracing::warn!("{count} more {what} in the last minute");
        }
    }

    /// Something went wrong behind which nothing can be trusted to work: the control thread stops the
    /// broker.
    pub fn cannot_go_on(&self, why: &'static str) {
        // The first reason is the one that counts.
        let _ = self.fatal.set(why);
    }

    fn resume(&self, ticket: headwater_node::Ticket, wake: Wake) {
        if let Some(mailbox) = self.mailboxes.get(usize::from(ticket.worker.0)) {
            mailbox.send([Message::Resume(ticket, wake)]);
        }
    }
}
