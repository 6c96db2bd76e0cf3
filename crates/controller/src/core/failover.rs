//! Leader changes that do not wait for the election timeout: the leader hands over before it stops, or its process is
//! known to be gone.

use super::{Core, DiskHealth, node_of};
use raft::StateRole;
use std::cmp::Reverse;

/// The maximum number of early election attempts after a node learns that the leader's process is gone. The node then
/// waits for the usual election timeout, because the other voters evidently still hear from the leader.
const ATTEMPTS_MAX: usize = 5;

/// The schedule for campaigning before the usual election timeout expires.
#[derive(Clone, Copy, Debug)]
pub(super) struct EarlyElection {
    /// Ticks until this node stands for election.
    ticks: usize,
    /// The number of attempts left.
    attempts: usize,
}

impl<T> Core<T> {
    /// If this node is the leader, transfers leadership to another live voter. Prefers voters with a healthy disk, and
    /// among those the one with the longest log. Returns whether it found a successor.
    pub fn transfer_leadership(&mut self) -> bool {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader {
            return false;
        }
        let members = raft.prs().iter();
        let voters = raft.prs().conf().voters();
        let others =
            members.filter(|(id, _)| **id != self.options.raft_id && voters.contains(**id));
        let living = others.filter(|(id, _)| self.is_alive(**id));
        let works = |id: u64| self.disk_of(id).is_none_or(DiskHealth::works);
        let rank = |id: u64, matched: u64| {
            (works(id), matched, Reverse(self.contacts.silent_ticks(id)), id)
        };
        let Some((&heir, _)) = living.max_by_key(|(id, progress)| rank(**id, progress.matched))
        else {
            return false;
        };
        self.node.transfer_leader(heir);
        true
    }

    /// Reports that a member's process is gone, because its port refuses connections. If it was the leader, the
    /// followers need not wait for its lease to expire.
    pub fn handle_gone(&mut self, member: u64) {
        let raft = &mut self.node.raft;
        let led = raft.leader_id != raft::INVALID_ID && node_of(raft.leader_id) == node_of(member);
        if !led || raft.state != StateRole::Follower || !raft.promotable() {
            return;
        }
        // Forget the leader, but keep the term and the vote. A follower without a leader may grant votes at once.
        let term = raft.term;
        raft.become_follower(term, raft::INVALID_ID);
        self.timeouts.set(&mut self.node);
        let ticks = self.timeouts.draw_early_election();
        self.early_election = Some(EarlyElection { ticks, attempts: ATTEMPTS_MAX });
    }

    /// A new quorum has no leader to wait for, so its first voter stands for election at once.
    pub(crate) fn schedule_first_election(&mut self) {
        if self.node.raft.term == 0 && self.options.voters.first() == Some(&self.options.raft_id) {
            self.early_election = Some(EarlyElection { ticks: 1, attempts: ATTEMPTS_MAX });
        }
    }

    /// Whether this node can campaign now without breaking an assumption of the `raft` crate. It must not be installing
    /// a snapshot. A sole voter also needs a durable log, because it wins immediately.
    pub(super) fn may_campaign(&self) -> bool {
        let raft = &self.node.raft;
        let is_durable = raft.raft_log.persisted == raft.raft_log.last_index();
        !self.is_installing()
            && (is_durable || raft.state == StateRole::Leader || !self.is_sole_voter())
    }

    fn is_sole_voter(&self) -> bool {
        self.node.raft.promotable() && self.node.raft.prs().is_singleton()
    }

    /// Starts an election at once if this node is the only voter. The `raft` crate refuses to start one until all
    /// committed voter changes are applied.
    pub(super) fn elect_sole_voter(&mut self) -> raft::Result<()> {
        let raft = &self.node.raft;
        let is_replaying = self.has_peers() && raft.raft_log.applied < raft.raft_log.committed;
        if raft.state != StateRole::Leader
            && self.is_sole_voter()
            && self.may_campaign()
            && !is_replaying
        {
            self.node.campaign()?;
            self.timeouts.set(&mut self.node);
        }
        Ok(())
    }

    /// Runs the per-tick work that the `raft` crate lacks: a removed leader's handover, an observer's leader timeout,
    /// election retries and early elections.
    pub(super) fn tick_failover(&mut self) {
        let raft = &mut self.node.raft;
        let is_due = self.timeouts.has_expired(raft.election_elapsed);
        match (raft.state, raft.promotable()) {
            // This leader was removed from the voters, so it transfers leadership.
            (StateRole::Leader, false) if raft.lead_transferee.is_none() => {
                self.transfer_leadership();
            }
            (StateRole::Leader, _) => {}
            // Forget the leader after the timeout. Otherwise an observer would follow a dead leader forever.
            (_, false) if is_due => raft.become_follower(raft.term, raft::INVALID_ID),
            (_, false) => {}
            (StateRole::Candidate | StateRole::PreCandidate, true) if is_due => {
                raft.election_elapsed = 0;
                // Ignore an error, because the next election timeout starts another election.
                let _ = self.node.campaign();
            }
            (_, true) => self.tick_early_election(),
        }
    }

    /// Counts down to the early election that follows a leader's death, and campaigns when it is due.
    fn tick_early_election(&mut self) {
        let Some(EarlyElection { ticks, attempts }) = self.early_election else { return };
        self.early_election = if self.node.raft.leader_id != raft::INVALID_ID || attempts == 0 {
            None
        } else if ticks > 1 {
            Some(EarlyElection { ticks: ticks - 1, attempts })
        } else {
            // Ignore an error, because the next early attempt or the normal election timeout starts another election.
            let _ = self.node.campaign();
            Some(EarlyElection {
                ticks: self.timeouts.draw_early_election(),
                attempts: attempts - 1,
            })
        };
    }
}
