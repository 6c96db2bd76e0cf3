//! The controller's state machine, without I/O. It holds the Raft node, the metadata images, and the commands that wait
//! for a commit.
//!
//! Pass inputs to the `handle_*` functions, then call [`Core::poll`] for the effects to carry out, in order. Messages
//! that must wait for the disk are inside [`Effect::Persist`], and only one such write is in flight at a time.
//! Meanwhile, a node with peers still sends heartbeats and responds to them.
//!
//! A command is validated against the newest image, which includes uncommitted proposals, so that many commands can
//! share one write. Its response waits until all entries in that image are committed. Rejections wait too, because they
//! may depend on a change that is rolled back.

mod admission;
mod contacts;
mod disk_watch;
mod entries;
mod entry;
mod failover;
mod hanging;
mod interface;
mod message;
mod parts;
mod raise;
mod restored;
mod snapshot_offers;
mod status;
#[cfg(test)]
mod tests;
mod timeouts;
mod voters;
mod writes;

pub use admission::Refusal;
pub use disk_watch::{DiskHealth, DiskWatch};
pub(crate) use entry::MEMBERS_MAX;
pub use entry::{EntryKind, HardState, LogEntry, SnapshotMark};
pub use interface::{
    Committed, CoreError, CoreOptions, ENTRY_BYTES_MAX, Effect, Environment, Restored,
    SNAPSHOT_BYTES, SNAPSHOT_ENTRIES, SnapshotEvery, UNCOMMITTED_BYTES_MAX, VERSION_FEATURE, Write,
};
pub use message::MessageError;
#[cfg(feature = "net")]
pub(crate) use parts::PROPOSED_BYTES_MAX;
pub use status::{QuorumStatus, RaftMetrics, VoterStatus, raft_id_of};
pub use timeouts::{QuorumTimeouts, TICK};

use self::contacts::Contacts;
use self::entries::Entries;
use self::entry::epoch;
use self::failover::EarlyElection;
use self::interface::WAITING_BYTES_MAX;
use self::message::{LocalState, check, check_offer, to_wire};
use self::parts::PartialDecision;
use self::restored::{apply_entry, check_restored, check_version};
use self::snapshot_offers::SnapshotOffers;
pub(crate) use self::status::node_of;
use self::timeouts::{HEARTBEAT_TICKS, Timeouts};
pub(crate) use self::voters::raft_id_of_directory;
use self::writes::{Step, Writes};
use crate::generated::controller as wire;
use headwater_metadata::command::{Command, CommandError, CommandOutcome, CommandReply};
use headwater_metadata::decide::{DecideContext, Decision, RaiseStatus, RaiseWait, decide};
use headwater_metadata::image::{Image, ImageBuilder};
use headwater_types::{ErrorCode, buggify};
use raft::eraftpb::{ConfState, MessageType};
use raft::{Config, ProgressState, RawNode, SnapshotStatus, StateRole};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The maximum total size of the entries in one message to a peer.
const MESSAGE_BYTES_MAX: u64 = 1024 * 1024;

/// The maximum number of messages in flight to one peer.
const MESSAGES_IN_FLIGHT_MAX: usize = 64;

/// The maximum number of commands whose response waits for a commit.
const WAITING_MAX: usize = 100_000;

/// A command's response that waits for a commit.
#[derive(Debug)]
struct PendingResponse<T> {
    /// The response is sent once this index is committed. It is the last entry that the command's outcome depends on.
    index: u64,
    ticket: T,
    outcome: CommandOutcome,
}

/// The controller without I/O. `T` is the ticket that a caller passes with a command and gets back with its response.
pub struct Core<T> {
    node: RawNode<Entries>,
    timeouts: Timeouts,
    /// An election that this node plans to start before its election timeout, for example because the last leader's
    /// process is known to be gone.
    early_election: Option<EarlyElection>,
    options: CoreOptions,
    committed: Arc<Image>,
    /// The metadata image with all proposed entries applied, and the index of the last one. It is set only while this
    /// node is the leader and has applied all earlier entries.
    proposed: Option<ProposedState>,
    /// The responses that wait for a commit, ordered by log index.
    waiting: VecDeque<PendingResponse<T>>,
    /// The effects that the next poll returns, such as responses that need not wait for a commit.
    ready: Vec<Effect<T>>,
    writes: Writes,
    snapshots: Snapshots,
    snapshot_offers: SnapshotOffers,
    contacts: Contacts,
    /// The health of this node's disks.
    disk: DiskHealth,
    /// The latest Raft term, and the number of the Raft `Ready` whose write makes that term durable.
    term_written: (u64, u64),
    partial_decision: PartialDecision,
    /// The cluster id, if the nodes agreed on it before the first election.
    agreed_cluster: Option<String>,
    /// The metadata image of a snapshot received from a peer. It is held here until Raft installs the snapshot.
    installing: Option<(SnapshotMark, Arc<Image>)>,
}

struct ProposedState {
    image: Image,
    index: u64,
    raise_wait: RaiseWait,
    raise_status: Option<RaiseStatus>,
}

/// Tracks the last two snapshots and the log's growth since the latest, to decide when to write the next one.
#[derive(Debug, Default)]
struct Snapshots {
    latest: u64,
    /// The index of the previous snapshot. The log is kept from there on, in case the latest is unreadable.
    previous: u64,
    entries_since: u64,
    bytes_since: u64,
    is_requested: bool,
    writing: bool,
}

impl<T> std::fmt::Debug for Core<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core")
            .field("raft_id", &self.options.raft_id)
            .field("term", &self.node.raft.term)
            .field("role", &self.node.raft.state)
            .field("committed", &self.committed.position())
            .finish_non_exhaustive()
    }
}

impl<T> Core<T> {
    /// Starts from the state on disk. A sole voter starts an election immediately.
    ///
    /// # Errors
    ///
    /// The state on disk is inconsistent.
    pub fn new(options: CoreOptions, restored: Restored) -> Result<Self, CoreError> {
        Self::with_timeouts(options, restored, &QuorumTimeouts::default())
    }

    /// Like [`Core::new`], but with custom quorum timeouts.
    pub(crate) fn with_timeouts(
        options: CoreOptions,
        restored: Restored,
        timeouts: &QuorumTimeouts,
    ) -> Result<Self, CoreError> {
        check_restored(&options, &restored)?;
        check_version(&options.policy, &restored.image)?;
        let committed = restored.committed_index();
        let Restored { mut hard_state, snapshot, image, entries } = restored;
        let conf_state = if snapshot.index == 0 {
            ConfState { voters: options.voters.clone(), ..ConfState::default() }
        } else {
            snapshot.conf_state()
        };
        hard_state.commit = committed;
        let mut timeouts = Timeouts::new(options.seed, timeouts);
        let config = Config {
            id: options.raft_id,
            election_tick: timeouts.lease_ticks(),
            min_election_tick: timeouts.lease_ticks(),
            max_election_tick: usize::MAX,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: snapshot.index,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: MESSAGES_IN_FLIGHT_MAX,
            check_quorum: true,
            pre_vote: true,
            max_uncommitted_size: UNCOMMITTED_BYTES_MAX,
            ..Config::default()
        };
        let snapshots =
            Snapshots { latest: snapshot.index, previous: snapshot.index, ..Snapshots::default() };
        let storage = Entries::new(hard_state, snapshot, conf_state, &entries);
        let mut node = RawNode::new(&config, storage, &crate::logger::raft_logger())?;
        timeouts.set(&mut node);
        let mut core = Self {
            node,
            timeouts,
            early_election: None,
            options,
            committed: Arc::new(image),
            proposed: None,
            waiting: VecDeque::new(),
            ready: Vec::new(),
            writes: Writes::default(),
            snapshots,
            snapshot_offers: SnapshotOffers::default(),
            contacts: Contacts::default(),
            disk: DiskHealth::default(),
            term_written: (hard_state.term, 0),
            partial_decision: PartialDecision::default(),
            agreed_cluster: None,
            installing: None,
        };
        core.elect_sole_voter()?;
        Ok(core)
    }

    /// The committed and applied image.
    pub fn committed(&self) -> &Arc<Image> {
        &self.committed
    }

    /// Sets the cluster id, so that messages from other clusters are rejected from the start. Otherwise a new voter
    /// accepts messages from any cluster until a leader has set its id.
    pub fn agree_on_cluster(&mut self, cluster_id: String) {
        self.agreed_cluster = Some(cluster_id);
    }

    /// The cluster id used in messages, once known.
    pub fn cluster_id(&self) -> Option<&str> {
        self.agreed_cluster.as_deref().or(self.committed.cluster_id().map(|id| &**id))
    }

    /// Whether this node leads and can decide commands. False during a leadership transfer, when commands must go to
    /// the next leader.
    pub fn is_active(&self) -> bool {
        self.proposed.is_some()
            && self.node.raft.lead_transferee.is_none()
            && self.node.raft.promotable()
    }

    /// Whether there are other voters or learners. If so, the core needs ticks.
    pub fn has_peers(&self) -> bool {
        let own = self.options.raft_id;
        self.node.raft.prs().iter().any(|(&id, _)| id != own)
    }

    /// Advances Raft and the controller's timers by one tick.
    pub fn handle_tick(&mut self) {
        if !self.may_campaign() {
            return;
        }
        self.node.tick();
        self.tick_failover();
        self.contacts.tick();
        self.resign_if_disk_hangs();
        self.advance_raise(TICK);
        self.reconcile_members();
        let members = self.node.raft.prs();
        self.snapshot_offers.retain(|id| {
            members.get(id).is_some_and(|member| member.state == ProgressState::Snapshot)
        });
        for member in self.snapshot_offers.tick() {
            self.node.report_snapshot(member, SnapshotStatus::Failure);
        }
        self.timeouts.set(&mut self.node);
    }

    /// Handles a message from a peer.
    ///
    /// # Errors
    ///
    /// The message is rejected, and the state is unchanged.
    pub fn handle_message(&mut self, message: wire::RaftMessage) -> Result<(), MessageError> {
        let disk = (message.kind == MessageType::MsgHeartbeatResponse as u32)
            .then(|| DiskHealth::decode(&message.context));
        let message = self.with_local_state(|local| check(message, local))?;
        if !message.entries.is_empty() && self.writes.waiting_bytes() >= WAITING_BYTES_MAX {
            // Drop the entries, because this node's disk cannot keep up. The leader sends them again.
            return Ok(());
        }
        if message.get_msg_type() == MessageType::MsgTimeoutNow && !self.may_campaign() {
            return Ok(());
        }
        let (from, term) = (message.from, message.term);
        let is_answer = matches!(
            message.get_msg_type(),
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse
        );
        // Ignore the result: a stale message is harmless, and all others were validated.
        let _ = self.node.step(message);
        let raft = &self.node.raft;
        if let Some(member) = raft.prs().get(from).filter(|_| is_answer && term == raft.term) {
            self.contacts.record_response(from, member.matched, raft.raft_log.committed, disk);
        }
        self.timeouts.set(&mut self.node);
        Ok(())
    }

    /// Handles a leader's snapshot offer, sent because this node lacks entries that the leader no longer has. Returns
    /// the snapshot's position and members if this node really needs it. The caller then fetches it and passes it to
    /// [`Core::handle_snapshot`].
    ///
    /// # Errors
    ///
    /// The offer is rejected, and the state is unchanged.
    pub fn handle_offer(
        &mut self,
        message: &wire::RaftMessage,
    ) -> Result<Option<SnapshotMark>, MessageError> {
        let mark = self.with_local_state(|local| check_offer(message, local))?;
        let log = &self.node.raft.raft_log;
        if mark.index > log.committed && !log.match_term(mark.index, mark.term) {
            return Ok(Some(mark));
        }
        // This node already has the entries that the snapshot covers. Pass the offer to Raft, which reports that to the
        // leader and installs nothing.
        let _ = self.node.step(snapshot_message(&mark, message.from, message.to, message.term));
        self.timeouts.set(&mut self.node);
        Ok(None)
    }

    /// Records that a member requested a chunk of the offered snapshot.
    pub fn handle_snapshot_request(&mut self, member: u64) {
        if self.node.raft.state == StateRole::Leader && self.is_member(member) {
            self.snapshot_offers.record_activity(member);
        }
    }

    /// Whether the log is being replaced by a snapshot. Meanwhile the node must not start an election: the `raft` crate
    /// would look for entries that the snapshot has replaced, and abort the process.
    fn is_installing(&self) -> bool {
        let log = &self.node.raft.raft_log;
        log.applied.saturating_add(1) < log.first_index()
    }

    /// The committed entries after `index` that are still in memory.
    #[cfg(test)]
    pub(crate) fn committed_entries_after(&self, index: u64) -> Vec<LogEntry> {
        let log = &self.node.raft.raft_log;
        let first = log.first_index().max(index + 1);
        let context = raft::GetEntriesContext::empty(false);
        let last = log.committed.min(log.store.last().0);
        let found = if first > last {
            Vec::new()
        } else {
            log.slice(first, last + 1, None, context).unwrap()
        };
        found.iter().map(LogEntry::from_raft).collect()
    }

    /// The term of an entry.
    #[cfg(test)]
    pub(crate) fn term_of(&self, index: u64) -> u64 {
        self.node.raft.raft_log.term(index).unwrap()
    }

    /// Calls `by` with the state of this node that is needed to validate an incoming message.
    fn with_local_state<R>(&self, by: impl FnOnce(&LocalState<'_>) -> R) -> R {
        let log = &self.node.raft.raft_log;
        by(&LocalState {
            raft_id: self.options.raft_id,
            is_peer: &|id| self.is_peer(id),
            cluster_id: self.cluster_id(),
            is_cluster_agreed: self.agreed_cluster.is_some(),
            term: self.node.raft.term,
            last_index: log.last_index(),
            committed: log.committed,
            can_be_elected: self.node.raft.state != StateRole::Candidate
                || log.persisted == log.last_index(),
            term_of: &|index| log.term(index).ok(),
        })
    }

    /// Handles a command. A later [`Core::poll`] returns its response as an [`Effect::Respond`].
    pub fn handle_command(&mut self, ticket: T, command: &Command, env: &mut Environment<'_>) {
        let outcome = self.decide_and_propose(command, env);
        match outcome {
            Ok((index, outcome)) if index > applied_index(&self.committed) => {
                self.waiting.push_back(PendingResponse { index, ticket, outcome });
            }
            Ok((_, outcome)) => self.ready.push(Effect::Respond { ticket, outcome }),
            Err(error) => self.ready.push(Effect::Respond { ticket, outcome: Err(error) }),
        }
    }

    /// Validates a command and proposes its records to Raft. Returns the log index that must be committed before
    /// responding, and the command's outcome.
    fn decide_and_propose(
        &mut self,
        command: &Command,
        env: &mut Environment<'_>,
    ) -> Result<(u64, CommandOutcome), CommandError> {
        if !self.is_active() {
            return Err(not_controller());
        }
        if self.waiting.len() >= WAITING_MAX {
            return Err(overloaded());
        }
        let changed = match command {
            // Respond to DescribeQuorum without waiting for a commit, because an operator needs it most when the quorum
            // cannot commit.
            Command::DescribeQuorum => {
                let reply = CommandReply::Quorum(self.progress(env.now_ms));
                return Ok((0, Ok(reply)));
            }
            Command::AddVoter(key) => Some(self.add_voter(*key)),
            Command::RemoveVoter(key) => Some(self.remove_voter(*key)),
            Command::UnregisterController(node) => Some(self.unregister_controller(*node)),
            _ => None,
        };
        let proposed = self.proposed.as_mut().ok_or_else(not_controller)?;
        if let Some(changed) = changed {
            return Ok((proposed.index, changed.map(|()| CommandReply::Done)));
        }
        let mut context = DecideContext::new(env.now_ms, env.ids, &self.options.policy);
        context.controller = node_of(self.options.raft_id);
        let decision = match decide(&proposed.image, command, &mut context) {
            Ok(decision) => decision,
            Err(error) => return Ok((proposed.index, Err(error))),
        };
        self.propose(decision)
    }

    /// Proposes a decision's records to Raft. Returns the log index that must be committed before responding.
    fn propose(&mut self, decision: Decision) -> Result<(u64, CommandOutcome), CommandError> {
        let proposed = self.proposed.as_mut().ok_or_else(not_controller)?;
        if decision.records.is_empty() {
            return Ok((proposed.index, Ok(decision.reply)));
        }
        let entries = parts::split(decision.records).map_err(too_large)?;
        // Propose all of the command's entries in one message, so that Raft accepts all of them or none.
        match self.node.raft.step(proposal(self.options.raft_id, entries)) {
            Ok(()) => {}
            Err(raft::Error::ProposalDropped) => return Err(overloaded()),
            Err(_) => return Err(not_controller()),
        }
        proposed.index = self.node.raft.raft_log.last_index();
        proposed.image = decision.after.finish(proposed.image.position());
        Ok((proposed.index, Ok(decision.reply)))
    }

    /// Installs a snapshot received from a peer. The caller must first read all of it and store it durably alongside
    /// this node's own snapshots, because installing it discards the log.
    pub fn handle_snapshot(&mut self, from: u64, mark: SnapshotMark, image: Arc<Image>) {
        let raft = &self.node.raft;
        if !self.is_peer(from)
            || !mark.is_valid()
            || mark.index <= applied_index(&self.committed)
            || mark.term > raft.term
            || raft.state == StateRole::Leader
        {
            return;
        }
        // Present the snapshot to Raft as coming from the current leader, so that the acknowledgement goes there. The
        // leader may have changed during the transfer.
        let message = snapshot_message(&mark, raft.leader_id, self.options.raft_id, raft.term);
        self.installing = Some((mark, image));
        let _ = self.node.step(message);
        if self.node.snap().is_none() {
            // Raft ignored the snapshot, because the log caught up during the transfer.
            self.installing = None;
        }
        self.timeouts.set(&mut self.node);
    }

    /// Reports that the write of the last [`Effect::Persist`] is durable.
    pub fn handle_persisted(&mut self) {
        let Some(number) = self.writes.complete() else { return };
        self.node.on_persist_ready(number);
        let log = &self.node.raft.raft_log;
        let applied = applied_index(&self.committed);
        if self.is_installing() && applied <= log.persisted {
            self.node.advance_apply_to(applied);
        }
        self.timeouts.set(&mut self.node);
    }

    /// Requests a snapshot. Has no effect if no entries were applied since the last one.
    pub(crate) fn request_snapshot(&mut self) {
        self.snapshots.is_requested = self.snapshots.entries_since > 0;
    }

    /// Reports that a snapshot is durable. Returns the index up to which the log may be deleted, which is that of the
    /// previous snapshot.
    pub fn handle_snapshot_written(&mut self, mark: SnapshotMark) -> u64 {
        self.snapshots.writing = false;
        if mark.index < self.snapshots.latest {
            // This snapshot is obsolete, because a newer one from a peer was installed while it was being written.
            return self.snapshots.previous;
        }
        self.snapshots.previous = self.snapshots.latest;
        self.snapshots.latest = mark.index;
        let keep_from = self.snapshots.previous;
        let storage = self.node.mut_store();
        storage.set_snapshot(mark);
        storage.compact_to(keep_from);
        keep_from
    }

    /// Reports that a snapshot could not be written. The controller carries on, and takes the next snapshot at the
    /// usual interval.
    pub fn handle_snapshot_failed(&mut self) {
        self.snapshots.writing = false;
    }

    /// Appends the pending effects to `out`, in order. Call it again after [`Core::handle_persisted`], and repeat until
    /// it yields nothing.
    ///
    /// # Errors
    ///
    /// The error is fatal, and the process must stop.
    pub fn poll(&mut self, out: &mut Vec<Effect<T>>) -> Result<(), CoreError> {
        self.update_role(out);
        self.elect_sole_voter()?;
        self.update_role(out);
        out.append(&mut self.ready);
        self.begin_write(out);
        // A node without peers has no messages to send during a write, so it waits for the write to finish.
        while (self.writes.are_done() || self.has_peers()) && self.node.has_ready() {
            self.poll_raft(out)?;
            self.begin_write(out);
            self.elect_sole_voter()?;
            self.update_role(out);
            out.append(&mut self.ready);
        }
        self.maybe_snapshot(out);
        Ok(())
    }

    fn poll_raft(&mut self, out: &mut Vec<Effect<T>>) -> Result<(), CoreError> {
        let mut ready = self.node.ready();
        let cluster_id = self.cluster_id().unwrap_or_default().to_owned();
        let wire = |message| to_wire(message, &cluster_id);
        if self.node.raft.term != self.term_written.0 {
            self.term_written = (self.node.raft.term, ready.number());
        }
        // Hold messages back until the term is durable. A sole voter becomes leader before its term is on disk. If it
        // sent entries to observers and then crashed, it could write different entries in the same term.
        let is_term_durable = self.writes.is_durable(self.term_written.1);
        let mut then = Vec::new();
        for message in ready.take_messages() {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.snapshot_offers.record_activity(message.to);
            }
            match is_term_durable {
                true => out.push(Effect::Send(wire(message))),
                false => then.push(wire(message)),
            }
        }
        let mut write = Write::default();
        if !ready.snapshot().get_metadata().index.eq(&0) {
            write.install = self.install(out);
            check_version(&self.options.policy, &self.committed)?;
        }
        let committed = ready.take_committed_entries();
        let entries = ready.take_entries();
        write.entries = entries.iter().map(LogEntry::from_raft).collect();
        let hard_state = ready.hs().map(HardState::from_raft);
        // Persist the hard state even if only the commit index has changed. Raft does not need that, but startup uses
        // the index to distinguish a damaged log from a torn one.
        write.hard_state = hard_state;
        for message in ready.take_persisted_messages() {
            match message.get_msg_type() {
                // Drop a message without a recipient. That happens to a snapshot acknowledgement if the leader is
                // unknown.
                _ if message.to == 0 => {}
                // Send a heartbeat response without waiting for the disk. It acknowledges no entries, and the leader
                // steps down if responses are delayed for too long.
                MessageType::MsgHeartbeatResponse => {
                    let context = self.disk.encode();
                    out.push(Effect::Send(wire::RaftMessage { context, ..wire(message) }));
                }
                _ => then.push(wire(message)),
            }
        }
        let storage = self.node.mut_store();
        storage.append(&entries);
        if let Some(hard_state) = hard_state {
            storage.set_hard_state(hard_state);
        }
        let number = ready.number();
        self.node.advance_append_async(ready);
        self.apply(&committed, out)?;
        self.writes.push(Step { number, write, then });
        self.timeouts.set(&mut self.node);
        Ok(())
    }

    /// Begins the next write, unless one is in flight.
    fn begin_write(&mut self, out: &mut Vec<Effect<T>>) {
        let Some(Step { number, write, then }) = self.writes.begin() else { return };
        if write.is_empty() {
            out.extend(then.into_iter().map(Effect::Send));
            self.node.on_persist_ready(number);
            self.timeouts.set(&mut self.node);
        } else {
            out.push(Effect::Persist { write, then });
        }
    }

    /// Installs the image of a peer's snapshot.
    fn install(&mut self, out: &mut Vec<Effect<T>>) -> Option<SnapshotMark> {
        let (mark, image) = self.installing.take()?;
        let delta = headwater_metadata::image::delta(&self.committed, &image);
        self.committed = image;
        self.partial_decision = PartialDecision::default();
        self.snapshots =
            Snapshots { latest: mark.index, previous: mark.index, ..Snapshots::default() };
        self.node.mut_store().reset_to(mark.clone());
        let committed = Committed { image: Arc::clone(&self.committed), delta: Arc::new(delta) };
        out.push(Effect::Publish(committed));
        Some(mark)
    }

    /// Applies committed entries, publishes the image, and responds to the commands that waited for them.
    fn apply(
        &mut self,
        entries: &[raft::eraftpb::Entry],
        out: &mut Vec<Effect<T>>,
    ) -> Result<(), CoreError> {
        let Some(last) = entries.last().map(LogEntry::from_raft) else { return Ok(()) };
        let mut builder = ImageBuilder::new(&self.committed);
        for entry in entries {
            self.snapshots.entries_since += 1;
            self.snapshots.bytes_since += entry.data.len() as u64;
            let entry = LogEntry::from_raft(entry);
            if let Some(change) = apply_entry(&entry, &mut self.partial_decision, &mut builder)? {
                let members = self.node.apply_conf_change(&change)?;
                self.node.mut_store().set_members(members);
                self.track_members();
            }
        }
        let (image, delta) = builder.finish_with_delta(&self.committed, last.position());
        if delta.features {
            check_version(&self.options.policy, &image)?;
        }
        self.committed = Arc::new(image);
        self.node.advance_apply_to(last.index);
        if !self.has_peers() {
            // Drop the applied entries, because only a peer would need them again.
            self.node.mut_store().compact_to(last.index);
        }
        let committed = Committed { image: Arc::clone(&self.committed), delta: Arc::new(delta) };
        out.push(Effect::Publish(committed));
        while let Some(waiting) = self.waiting.front()
            && waiting.index <= last.index
        {
            let Some(waiting) = self.waiting.pop_front() else { break };
            out.push(Effect::Respond { ticket: waiting.ticket, outcome: waiting.outcome });
        }
        Ok(())
    }

    fn track_members(&mut self) {
        let raft = &self.node.raft;
        self.contacts.track(
            raft.term,
            raft.prs().iter().map(|(id, _)| *id),
            raft.raft_log.committed,
        );
    }

    /// Activates or deactivates this controller according to its Raft role.
    fn update_role(&mut self, out: &mut Vec<Effect<T>>) {
        if self.node.raft.state != StateRole::Leader {
            self.contacts = Contacts::default();
            if self.proposed.take().is_some() {
                // The outcome of the waiting commands is unknown, because the next leader may or may not commit them.
                out.extend(self.waiting.drain(..).map(|waiting| Effect::Respond {
                    ticket: waiting.ticket,
                    outcome: Err(unknown_outcome()),
                }));
            }
            return;
        }
        if self.contacts.term() != self.node.raft.term {
            self.track_members();
        }
        let log = &self.node.raft.raft_log;
        // A new leader becomes active once it has applied all entries of earlier leaders. That is every entry but the
        // last, which is the empty entry that began its own term.
        let caught_up = log.applied.saturating_add(1) >= log.last_index();
        if self.proposed.is_none() && caught_up {
            self.proposed = Some(ProposedState {
                image: Image::clone(&self.committed),
                index: log.last_index(),
                raise_wait: RaiseWait::default(),
                raise_status: None,
            });
            self.advance_raise(Duration::ZERO);
            if self.committed.cluster_id().is_none() {
                let command = Command::InitializeCluster(self.options.initialize.clone());
                self.decide_internal(&command);
            }
        }
    }

    /// Validates and proposes a command that the controller issues itself. Such a command needs no response, clock or
    /// random ids. Does nothing if this node is not the active controller, or cannot propose now.
    pub(crate) fn decide_internal(&mut self, command: &Command) {
        let mut no_ids = || [0; 16];
        let mut env = Environment { now_ms: 0, ids: &mut no_ids };
        let _ = self.decide_and_propose(command, &mut env);
    }

    /// Returns the tickets of all pending commands, when the controller stops without responding to them.
    pub fn give_up(&mut self) -> impl Iterator<Item = T> {
        let ready = std::mem::take(&mut self.ready).into_iter().filter_map(|effect| match effect {
            Effect::Respond { ticket, .. } => Some(ticket),
            _ => None,
        });
        ready.chain(self.waiting.drain(..).map(|waiting| waiting.ticket))
    }

    fn maybe_snapshot(&mut self, out: &mut Vec<Effect<T>>) {
        let every = self.options.snapshot_every;
        let due = self.node.store().is_snapshot_wanted()
            || self.snapshots.is_requested
            || self.snapshots.entries_since >= every.entries
            || self.snapshots.bytes_since >= every.bytes
            || (self.snapshots.entries_since > 0
                && buggify::fires("controller: a snapshot is due"));
        // Do not snapshot while a command that spans several entries is only partly committed. Its first entries are
        // not in the image yet, so the snapshot would lose them.
        if !due || self.snapshots.writing || self.partial_decision.is_incomplete() {
            return;
        }
        let position = self.committed.position();
        let index = applied_index(&self.committed);
        let Some(term) = self.node.store().term_of(index) else { return };
        debug_assert_eq!(epoch(term), position.epoch);
        let conf = self.node.raft.prs().conf().to_conf_state();
        let mark = SnapshotMark { index, term, voters: conf.voters, learners: conf.learners };
        self.node.mut_store().snapshot_begun();
        self.snapshots.writing = true;
        self.snapshots.is_requested = false;
        self.snapshots.entries_since = 0;
        self.snapshots.bytes_since = 0;
        out.push(Effect::Snapshot { mark, image: Arc::clone(&self.committed) });
    }
}

/// Builds the message that proposes entries to the crate `raft`.
fn proposal(from: u64, entries: Vec<Vec<u8>>) -> raft::eraftpb::Message {
    let mut message = raft::eraftpb::Message { from, ..Default::default() };
    message.set_msg_type(MessageType::MsgPropose);
    for data in entries {
        let entry = raft::eraftpb::Entry { data: data.into(), ..Default::default() };
        message.mut_entries().push(entry);
    }
    message
}

/// Builds the message that passes a snapshot to the crate `raft`.
fn snapshot_message(mark: &SnapshotMark, from: u64, to: u64, term: u64) -> raft::eraftpb::Message {
    let mut message = raft::eraftpb::Message { from, to, term, ..Default::default() };
    message.set_msg_type(MessageType::MsgSnapshot);
    let metadata = message.mut_snapshot().mut_metadata();
    metadata.index = mark.index;
    metadata.term = mark.term;
    metadata.set_conf_state(mark.conf_state());
    message
}

/// The Raft index of the last entry applied to `image`.
fn applied_index(image: &Image) -> u64 {
    u64::try_from(image.position().end.0).unwrap_or(0)
}

/// The error from a node that is not the active controller. The command was not accepted.
pub(crate) fn not_controller() -> CommandError {
    CommandError::new(
        ErrorCode::NotController,
        "This is not the correct controller for this cluster.",
    )
}

/// The error for a command with an unknown outcome. The caller must check the metadata before it retries a command that
/// is not idempotent.
pub(crate) fn unknown_outcome() -> CommandError {
    CommandError::new(
        ErrorCode::RequestTimedOut,
        "The active controller was lost before it answered. The change may or may not take effect.",
    )
}

fn too_large((bytes, limit): (usize, usize)) -> CommandError {
    let text = format!("The command would write {bytes} bytes at once; {limit} are allowed.");
    CommandError::new(ErrorCode::PolicyViolation, text)
}

/// The error when too many commands are pending. The command was not accepted.
pub(crate) fn overloaded() -> CommandError {
    CommandError::new(
        ErrorCode::ThrottlingQuotaExceeded,
        "The controller has too many commands in work; try again.",
    )
}
