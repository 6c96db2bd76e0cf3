//! Detects two leaders in one epoch. Raft rules that out, so it shows that a node has forgotten its vote, or that a copy
//! of the cluster reaches this one.
//!
//! Clients cannot ask a node that is only a controller, so the news travels to all members. Heartbeats and their
//! responses carry the epoch in `reject_hint`, which Raft does not read in these messages.

use super::Driver;
use super::peers::Incarnation;
use crate::core::{MessageError, node_of};
use crate::first_start::Report;
use crate::generated::controller::RaftMessage;
use headwater_types::LeaderEpoch;
use raft::eraftpb::MessageType::{
    self, MsgAppend, MsgHeartbeat, MsgHeartbeatResponse, MsgSnapshot,
};

/// How long a node reports a second leader after it last heard of it, in ticks: five minutes.
const SEEN_TICKS: u32 = 3_000;

/// How long a node repeats another member's report of a second leader, in ticks. That member renews it with each
/// heartbeat.
const RELAYED_TICKS: u32 = 50;

/// The newest leader that this node has followed, and the conflicts that it knows of.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    followed: Option<Leader>,
    /// A conflict that this node has seen itself.
    seen: Option<Conflict>,
    /// A conflict that another member has seen.
    relayed: Option<Conflict>,
}

/// The process that leads a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    term: u64,
    raft_id: u64,
    /// The default if the process is this one, or was reached through a connection that this node has opened.
    process: Incarnation,
}

#[derive(Clone, Copy, Debug)]
struct Conflict {
    term: u64,
    ticks_left: u32,
}

/// The news in a message about the quorum's leaders. It counts only once the core has accepted the message.
pub(super) struct LeaderNews {
    leader: Option<Leader>,
    conflict: Option<Conflict>,
}

impl LeaderNews {
    pub(super) fn of(sender: Incarnation, message: &RaftMessage) -> Self {
        let leader = Leader { term: message.term, raft_id: message.from, process: sender };
        let conflict = Conflict { term: message.reject_hint, ticks_left: RELAYED_TICKS };
        let has_conflict = conflict.term > 0
            && kind_among(message, &[MsgHeartbeat, MsgHeartbeatResponse]).is_some();
        Self {
            leader: leader_kind(message).map(|_| leader),
            conflict: has_conflict.then_some(conflict),
        }
    }
}

impl Leaders {
    pub(super) fn tick(&mut self) {
        for conflict in [&mut self.seen, &mut self.relayed] {
            *conflict = conflict.and_then(|one| {
                Some(Conflict { ticks_left: one.ticks_left.checked_sub(1)?, ..one })
            });
        }
    }

    pub(super) fn record(&mut self, news: &LeaderNews) {
        let is_newer = |new: &Leader| self.followed.is_none_or(|known| new.term > known.term);
        self.followed = news.leader.filter(is_newer).or(self.followed);
        self.relayed = news.conflict.or(self.relayed);
    }

    /// Adds a known conflict to an outgoing heartbeat or its response. Only the leader relays, so a report cannot circle.
    pub(super) fn annotate(&self, mut message: RaftMessage) -> RaftMessage {
        let conflict = match kind_among(&message, &[MsgHeartbeat, MsgHeartbeatResponse]) {
            Some(MsgHeartbeat) => self.seen.or(self.relayed),
            Some(_) => self.seen,
            None => None,
        };
        if let Some(conflict) = conflict {
            message.reject_hint = conflict.term;
        }
        message
    }

    fn record_conflict(&mut self, term: u64, leaders: [u64; 2]) {
        let before = self.seen.replace(Conflict { term, ticks_left: SEEN_TICKS });
        if before.is_none_or(|before| before.term != term) {
            tracing::error!(
                epoch = term,
                nodes = ?leaders.map(|id| node_of(id).0),
                "two controllers lead in one epoch, and this node ignores the second: stop any copy of this cluster, \
                 and any node that was restored from a backup"
            );
        }
    }
}

impl<T> Driver<T> {
    /// An epoch in which a member has recently seen two leaders.
    pub fn epoch_with_two_leaders(&self) -> Option<LeaderEpoch> {
        let conflict = self.leaders.seen.or(self.leaders.relayed)?;
        Some(LeaderEpoch(i32::try_from(conflict.term).unwrap_or(i32::MAX)))
    }

    /// Rejects a leader's message if another process leads the same term.
    pub(super) fn check_single_leader(
        &mut self,
        sender: Incarnation,
        message: &RaftMessage,
    ) -> Result<(), MessageError> {
        let Some(kind) = leader_kind(message).filter(|_| self.is_addressee(message)) else {
            return Ok(());
        };
        let claimed = Leader { term: message.term, raft_id: message.from, process: sender };
        let known = match self.core.leadership() {
            (term, Some(raft_id)) if raft_id == self.raft_id => {
                Some(Leader { term, raft_id, process: Incarnation::default() })
            }
            _ => self.leaders.followed,
        };
        match known.filter(|known| known.term == claimed.term && *known != claimed) {
            Some(known) => {
                self.leaders.record_conflict(known.term, [known.raft_id, claimed.raft_id]);
                Err(MessageError::Impossible { kind, field: "second leader" })
            }
            None => Ok(()),
        }
    }

    /// Compares the leader in another member's report with this node's leader.
    pub(super) fn check_reported_leader(&mut self, report: &Report) {
        if let ((term, Some(own)), Some(theirs)) = (self.core.leadership(), report.view.leader)
            && term == report.view.term
            && own != theirs
        {
            self.leaders.record_conflict(term, [own, theirs]);
        }
    }
}

/// The message's kind, if only a leader sends that kind.
fn leader_kind(message: &RaftMessage) -> Option<MessageType> {
    kind_among(message, &[MsgAppend, MsgHeartbeat, MsgSnapshot])
}

fn kind_among(message: &RaftMessage, kinds: &[MessageType]) -> Option<MessageType> {
    kinds.iter().copied().find(|kind| *kind as u32 == message.kind)
}
