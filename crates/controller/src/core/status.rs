//! The quorum's state, as reported in responses and metrics.

use super::entry::{epoch, to_i64};
use super::{Core, TICK};
use headwater_metadata::command::{MemberProgress, QuorumProgress, VoterKey};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch};
use raft::StateRole;

/// The quorum state that DescribeQuorum reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The leader's Raft id, if there is a leader.
    pub leader: Option<u64>,
    /// The leader's epoch: Raft's term.
    pub epoch: LeaderEpoch,
    /// The end offset of the committed entries.
    pub high_watermark: EndOffset,
    /// The voters.
    pub voters: Vec<VoterStatus>,
    /// The members that replicate the log without voting.
    pub observers: Vec<VoterStatus>,
}

/// One replica of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterStatus {
    /// Its Raft id.
    pub raft_id: u64,
    /// The replica's log end offset as the leader knows it, or -1 if the reporting node is not the leader.
    pub log_end: EndOffset,
}

impl VoterStatus {
    /// The voter's node id.
    pub fn node(&self) -> BrokerId {
        node_of(self.raft_id)
    }
}

impl QuorumStatus {
    /// The Raft ids of all members.
    pub fn members(&self) -> impl Iterator<Item = u64> {
        self.voters.iter().chain(&self.observers).map(|member| member.raft_id)
    }

    /// The node that leads, if one does.
    pub fn leader_node(&self) -> Option<BrokerId> {
        self.leader.map(node_of)
    }
}

/// The state of this node's own copy of the metadata log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RaftMetrics {
    /// The node's Raft role, under the name that Kafka uses.
    pub state: &'static str,
    /// The candidate that this node voted for in the current term.
    pub vote: Option<BrokerId>,
    /// The end offset of this node's metadata log.
    pub log_end: EndOffset,
    /// The end offset of the committed entries in this node's metadata log.
    pub high_watermark: EndOffset,
    /// The term of the last entry in this node's log.
    pub log_end_epoch: LeaderEpoch,
    /// Whether this node is the leader and has an uncommitted membership change.
    pub is_changing_members: bool,
    /// An epoch in which a member has recently seen two leaders.
    pub epoch_with_two_leaders: Option<LeaderEpoch>,
}

impl<T> Core<T> {
    /// The state of the quorum.
    pub fn quorum(&self) -> QuorumStatus {
        let raft = &self.node.raft;
        let leads = raft.state == StateRole::Leader;
        let voters = raft.prs().conf().voters().clone();
        let status = |(&raft_id, progress): (&u64, &raft::Progress)| VoterStatus {
            raft_id,
            log_end: EndOffset(if leads { to_i64(progress.matched) } else { -1 }),
        };
        let (mut in_quorum, mut observers) = (Vec::new(), Vec::new());
        for (id, progress) in raft.prs().iter() {
            let list = if voters.contains(*id) { &mut in_quorum } else { &mut observers };
            list.push(status((id, progress)));
        }
        in_quorum.sort_unstable_by_key(VoterStatus::node);
        observers.sort_unstable_by_key(VoterStatus::node);
        QuorumStatus {
            leader: (raft.leader_id != 0).then_some(raft.leader_id),
            epoch: epoch(raft.term),
            high_watermark: EndOffset(to_i64(raft.raft_log.committed)),
            voters: in_quorum,
            observers,
        }
    }

    /// Each member's replication progress, as this leader knows it.
    pub(super) fn progress(&self, now_ms: i64) -> QuorumProgress {
        let member = |status: &VoterStatus| {
            let (id, node) = (status.raft_id, status.node());
            let own = (id == self.options.raft_id).then_some(0);
            let time = |ticks: usize| {
                now_ms.saturating_sub(to_i64(ticks as u64 * TICK.as_millis() as u64))
            };
            let heard = own.or(self.contacts.since_last_response(id));
            let directory = self.committed.member(node).map(|known| known.directory);
            MemberProgress {
                key: VoterKey { node, directory: directory.unwrap_or_default() },
                log_end: if heard.is_some() { status.log_end } else { EndOffset(-1) },
                last_heard_ms: heard.map_or(-1, time),
                last_caught_up_ms: own.or(self.contacts.since_caught_up(id)).map_or(-1, time),
            }
        };
        let QuorumStatus { epoch, high_watermark, voters, observers, .. } = self.quorum();
        QuorumProgress {
            leader: node_of(self.options.raft_id),
            epoch,
            high_watermark,
            voters: voters.iter().map(member).collect(),
            observers: observers.iter().map(member).collect(),
        }
    }

    /// The term, and the Raft id of the current leader, if this node knows one.
    pub(crate) fn leadership(&self) -> (u64, Option<u64>) {
        let raft = &self.node.raft;
        (raft.term, (raft.leader_id != raft::INVALID_ID).then_some(raft.leader_id))
    }

    /// Builds the Raft messages that show this node is alive: heartbeats on a leader, or a heartbeat response on a
    /// follower. They refer to no log entry, so they may be sent at any later time.
    #[cfg(feature = "net")]
    pub(crate) fn keep_alive_messages(&self) -> Vec<super::wire::RaftMessage> {
        use raft::eraftpb::MessageType::{MsgHeartbeat, MsgHeartbeatResponse};
        let (from, (term, leader)) = (self.options.raft_id, self.leadership());
        let sign = |kind, to| super::wire::RaftMessage {
            cluster_id: self.cluster_id().unwrap_or_default().to_owned(),
            kind,
            to,
            from,
            term,
            context: self.disk.encode(),
            ..Default::default()
        };
        match leader {
            Some(leader) if leader != from => vec![sign(MsgHeartbeatResponse as u32, leader)],
            // Send heartbeats only once the term is durable. A sole voter becomes leader before its term is on disk.
            Some(_)
                if self.term_written.0 == term && self.writes.is_durable(self.term_written.1) =>
            {
                let others = self.node.raft.prs().iter().filter(|(id, _)| **id != from);
                others.map(|(id, _)| sign(MsgHeartbeat as u32, *id)).collect()
            }
            _ => Vec::new(),
        }
    }

    pub(crate) fn metrics(&self) -> RaftMetrics {
        let raft = &self.node.raft;
        RaftMetrics {
            state: match raft.state {
                StateRole::Leader => "leader",
                StateRole::Candidate => "candidate",
                StateRole::PreCandidate => "prospective",
                StateRole::Follower if raft.leader_id == raft::INVALID_ID => "unattached",
                StateRole::Follower if raft.promotable() => "follower",
                StateRole::Follower => "observer",
            },
            vote: (raft.vote != raft::INVALID_ID).then(|| node_of(raft.vote)),
            log_end: EndOffset(to_i64(raft.raft_log.last_index())),
            high_watermark: EndOffset(to_i64(raft.raft_log.committed)),
            log_end_epoch: epoch(raft.raft_log.last_term()),
            is_changing_members: raft.state == StateRole::Leader && raft.has_pending_conf(),
            epoch_with_two_leaders: None,
        }
    }
}

/// A node's Raft id: its node id plus 1, because 0 is a valid node id in Kafka but means "none" in Raft.
pub fn raft_id_of(node: BrokerId) -> u64 {
    u64::try_from(node.0).unwrap_or(0).saturating_add(1)
}

/// The node id in a Raft id. The upper 32 bits distinguish the node's metadata directories.
pub(crate) fn node_of(raft_id: u64) -> BrokerId {
    let node = (raft_id & u64::from(u32::MAX)).saturating_sub(1);
    BrokerId(i32::try_from(node).unwrap_or(i32::MAX))
}
