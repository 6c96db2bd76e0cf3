//! Tells a node's real peers from processes that run on copies of their directories.
//!
//! A copy has the same cluster id, node id and directory ids. So each process draws an [`Incarnation`], and sends it with
//! every call. A node accepts a member's calls only from the process that has answered an introduction at that member's
//! known address. A member without a listener is the process that receives its messages.

use super::addresses::{Addresses, PeerSettings};
use super::{Driver, DriverEnvironment};
use crate::core::{MEMBERS_MAX, MessageError, Refusal, node_of};
use crate::first_start::Report;
use crate::generated::controller::RaftMessage;
use headwater_types::BrokerId;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of messages that wait until their senders are verified.
const HELD_MAX: usize = 64;

/// The maximum size of such a message. Raft sends a larger one again.
const HELD_BYTES_MAX: usize = 64 * 1024;

/// A message is refused if its sender is not verified within this many ticks.
const HELD_TICKS_MAX: u64 = 20;

/// Without a leader, a member counts as moved once its known address has been silent for this many ticks.
const MOVE_WAIT_TICKS: u64 = 30;

/// The random id of one run of a node's process. The default marks a tool, which is no member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Incarnation(pub(crate) u64);

impl Incarnation {
    /// The incarnation for a random number.
    pub fn new(random: u64) -> Self {
        Self(random.max(1))
    }

    /// The number that goes over the network.
    pub fn get(self) -> u64 {
        self.0
    }
}

/// The verified processes, and the messages of the others.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The process that last answered at each controller's address.
    controllers: BTreeMap<BrokerId, Incarnation>,
    /// The processes of the members without a listener, by Raft id.
    followers: BTreeMap<u64, Incarnation>,
    held: VecDeque<HeldMessage>,
    /// The senders of held messages that have expired.
    refused: Vec<BrokerId>,
    /// The controllers whose process must be checked.
    unchecked: BTreeSet<BrokerId>,
    /// The controllers that were asked during this tick.
    asked: BTreeSet<BrokerId>,
    /// The members that call from a new address, each with the tick since which its known address has not answered.
    moving: BTreeMap<BrokerId, u64>,
    ticks: u64,
}

#[derive(Debug)]
struct HeldMessage {
    sender: Incarnation,
    message: RaftMessage,
    received_at: u64,
}

impl Peers {
    pub(super) fn tick(&mut self) {
        self.ticks += 1;
        self.asked.clear();
        let oldest = self.ticks.saturating_sub(HELD_TICKS_MAX);
        while self.held.front().is_some_and(|held| held.received_at < oldest) {
            self.refuse_oldest();
        }
    }

    fn refuse_oldest(&mut self) {
        if let Some(held) = self.held.pop_front()
            && self.refused.len() < HELD_MAX
        {
            self.refused.push(node_of(held.message.from));
        }
    }

    /// Records the process that has answered at a controller's known address.
    pub(super) fn record_controller(&mut self, node: BrokerId, process: Incarnation) {
        self.moving.remove(&node);
        if self.controllers.len() < MEMBERS_MAX || self.controllers.contains_key(&node) {
            self.controllers.insert(node, process);
        }
    }

    fn knows(&self, raft_id: u64, sender: Incarnation) -> bool {
        self.controllers.get(&node_of(raft_id)) == Some(&sender)
            || self.followers.get(&raft_id) == Some(&sender)
    }
}

impl<T> Driver<T> {
    /// Makes the driver distrust copied addresses and verify its peers. Call it once, right after
    /// [`Driver::open_member`]. The shell must then connect only to [`Driver::controllers`] and the bootstrap servers,
    /// and pass each caller's incarnation.
    pub fn verify_peers(&mut self, settings: PeerSettings) {
        let state = &mut self.introductions;
        state.addresses = Addresses::new(state.own.as_ref(), Some(settings), self.core.committed());
        let ignored = Vec::from_iter(state.addresses.unconfirmed().map(|(_, address)| address));
        if !ignored.is_empty() {
            tracing::info!(
                ?ignored,
                "the metadata was written at other addresses, so this node looks for its cluster only through \
                 controller.quorum.*"
            );
        }
    }

    /// Whether `sender` is the member with this Raft id.
    pub(super) fn is_verified(&self, raft_id: u64, sender: Incarnation) -> bool {
        !self.introductions.addresses.has_settings() || self.peers.knows(raft_id, sender)
    }

    /// Asks [`Driver::take_peer_checks`] to find out which process runs at a controller's address.
    pub(super) fn request_check(&mut self, node: BrokerId) {
        if node != node_of(self.raft_id) && self.introductions.addresses.route(node).is_some() {
            self.peers.unchecked.insert(node);
        }
    }

    /// The addresses whose processes must be checked, and the introduction to send there at once. Call this after each
    /// [`Driver::work`].
    pub fn take_peer_checks(&mut self) -> Option<(Report, Vec<String>)> {
        let Peers { unchecked, asked, .. } = &mut self.peers;
        let due = Vec::from_iter(unchecked.difference(asked).copied());
        if due.is_empty() {
            return None;
        }
        unchecked.retain(|node| asked.contains(node));
        asked.extend(&due);
        let routes = due.iter().filter_map(|node| self.introductions.addresses.route(*node));
        Some((self.report()?, routes.map(str::to_owned).collect()))
    }

    /// Like [`Driver::receive`], for a message on a connection that the sender has opened. If the sender is not verified
    /// yet, the message waits, so that a peer's restart delays no election.
    ///
    /// # Errors
    /// The message is rejected.
    pub fn receive_from(
        &mut self,
        sender: Incarnation,
        message: RaftMessage,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), MessageError> {
        // The core rejects a message for another quorum or node, and names the reason.
        if !self.is_addressee(&message) || self.is_verified(message.from, sender) {
            return self.receive_verified(sender, message, env);
        }
        self.check_single_leader(sender, &message)?;
        self.request_check(node_of(message.from));
        if message.encoded_len() <= HELD_BYTES_MAX {
            if self.peers.held.len() >= HELD_MAX {
                self.peers.refuse_oldest();
            }
            let received_at = self.peers.ticks;
            self.peers.held.push_back(HeldMessage { sender, message, received_at });
        }
        Ok(())
    }

    pub(super) fn is_addressee(&self, message: &RaftMessage) -> bool {
        message.to == self.raft_id && message.cluster_id == self.quorum_name()
    }

    /// Handles the held messages whose senders are verified by now.
    pub(super) fn release_held(&mut self, env: &mut dyn DriverEnvironment<Ticket = T>) {
        for _ in 0..self.peers.held.len() {
            let Some(held) = self.peers.held.pop_front() else { break };
            if self.peers.knows(held.message.from, held.sender) {
                // Ignore a rejection, because the sender's next message gets the same one.
                let _ = self.receive_verified(held.sender, held.message, env);
            } else {
                self.peers.held.push_back(held);
            }
        }
    }

    /// The claimed sender of each message that was dropped since the last call, because it came from another process.
    pub fn take_refused_senders(&mut self) -> Vec<BrokerId> {
        std::mem::take(&mut self.peers.refused)
    }

    /// Decides whether `sender` may receive the messages of a member without a listener. Call this only if no other
    /// process receives them.
    pub fn accept_follower(&mut self, raft_id: u64, sender: Incarnation) -> bool {
        // A voter's messages go only to its own address.
        if self.core.is_voter(raft_id) {
            return false;
        }
        let followers = &mut self.peers.followers;
        if followers.len() >= MEMBERS_MAX {
            followers.retain(|id, _| self.core.is_member(*id));
        }
        followers.insert(raft_id, sender);
        true
    }

    /// Whether a heartbeat, a forwarded command or a snapshot request comes from a member or a tool.
    pub fn accepts_calls_from(&self, sender: Incarnation) -> bool {
        let Peers { controllers, followers, .. } = &self.peers;
        let is_controller = |(node, process): (&BrokerId, &Incarnation)| {
            *process == sender && self.core.member_of(*node).is_some()
        };
        !self.introductions.addresses.has_settings()
            || sender == Incarnation::default()
            || controllers.iter().any(is_controller)
            || followers.iter().any(|(id, process)| *process == sender && self.core.is_member(*id))
    }

    /// Follows a member to its new address while there is no leader, because the election may need that member. It also
    /// follows a member back to its recorded address. The request must have passed [`Driver::check_move`].
    pub(super) fn follow_move(&mut self, request: &Report, raft_id: u64) {
        let addresses = &mut self.introductions.addresses;
        let is_new = addresses.route(request.node) != request.address().as_deref();
        let is_peer = raft_id != self.raft_id && self.core.is_member(raft_id);
        let may_follow = self.core.leadership().1.is_none() || addresses.is_recorded(request);
        if !is_new || !is_peer || !may_follow {
            return;
        }
        let Peers { moving, ticks, .. } = &mut self.peers;
        if *ticks - *moving.entry(request.node).or_insert(*ticks) >= MOVE_WAIT_TICKS {
            moving.remove(&request.node);
            addresses.record_reported(request);
        }
    }

    /// Refuses an introduction that may come from a copy. A member that has really moved hears no leader, because no
    /// leader has its new address.
    pub(super) fn check_move(&self, request: &Report) -> Result<(), Refusal> {
        let addresses = &self.introductions.addresses;
        let has_moved = addresses.route(request.node).is_some()
            && request.address().is_some_and(|new| !addresses.is_confirmed(request.node, &new));
        let may_move = request.view.leader.is_none();
        if addresses.is_contradicted_by(request) || (has_moved && !may_move) {
            let node = request.node;
            return Err(Refusal::Wait(format!("node {node} may run on a copy of its directory")));
        }
        Ok(())
    }
}
