//! How another node comes to lead sooner than by the usual timeout: the leader hands over before it stops, or
//! its process is gone.

use super::{Core, DiskHealth, node_of};
use raft::StateRole;
use std::cmp::Reverse;

/// How often a node stands for election in a hurry. Afterwards it waits for its timeout as usual, because
/// the others still hear the leader.
const ATTEMPTS_MAX: usize = 5;

/// What is left of the hurry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hurry {
    /// Ticks until this node stands for election.
    ticks: usize,
    /// How often it still does so.
    attempts: usize,
}

impl<T> Core<T> {
    /// If this node leads, asks a voter with working disks and the longest log to lead instead.
    /// Gives whether there is one.
    pub fn hand_over(&mut self) -> bool {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader {
            return false;
        }
        let members = raft.prs().iter();
        let voters = raft.prs().conf().voters();
        let others =
            members.filter(|(id, _)| **id != self.options.raft_id && voters.contains(**id));
        let living = others.filter(|(id, _)| self.lives(**id));
        let works = |id: u64| self.disk_of(id).is_none_or(DiskHealth::works);
        let rank =
            |id: u64, matched: u64| (works(id), matched, Reverse(self.contacts.silence(id)), id);
        let Some((&heir, _)) = living.max_by_key(|(id, progress)| rank(**id, progress.matched))
        else {
            return false;
        };
        self.node.transfer_leader(heir);
        true
    }

    /// The process of another member is gone: its port refuses connections. If it led, this node and the
    /// others need not wait until its lease has ended.
    pub fn handle_gone(&mut self, member: u64) {
        let raft = &mut self.node.raft;
        let led = raft.leader_id != raft::INVALID_ID && node_of(raft.leader_id) == node_of(member);
        if !led || raft.state != StateRole::Follower || !raft.promotable() {
            return;
        }
        // The term and the vote stay. Without a leader this node may vote at once.
        let term = raft.term;
        raft.become_follower(term, raft::INVALID_ID);
        self.timeouts.set(&mut self.node);
        let ticks = self.timeouts.draw_hurried();
        self.hurry = Some(Hurry { ticks, attempts: ATTEMPTS_MAX });
    }

    /// A new quorum has no leader to wait for, so its first voter stands for election at once.
    pub(crate) fn hurry_first_election(&mut self) {
        if self.node.raft.term == 0 && self.options.voters.first() == Some(&self.options.raft_id) {
            self.hurry = Some(Hurry { ticks: 1, attempts: ATTEMPTS_MAX });
        }
    }

    /// Whether the crate `raft` survives an election now. A sole voter wins at once, and a winner's log must be durable.
    pub(super) fn may_campaign(&self) -> bool {
        let raft = &self.node.raft;
        let is_durable = raft.raft_log.persisted == raft.raft_log.last_index();
        !self.is_installing()
            && (is_durable || raft.state == StateRole::Leader || !self.is_sole_voter())
    }

    fn is_sole_voter(&self) -> bool {
        self.node.raft.promotable() && self.node.raft.prs().is_singleton()
    }

    /// A sole voter needs no timeout. The crate `raft` ignores this while a committed change of the voters is not applied.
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

    /// Acts on the timeouts that the crate `raft` does not have.
    pub(super) fn tick_succession(&mut self) {
        let raft = &mut self.node.raft;
        let is_due = self.timeouts.has_passed(raft.election_elapsed);
        match (raft.state, raft.promotable()) {
            // This leader was removed from the voters.
            (StateRole::Leader, false) if raft.lead_transferee.is_none() => drop(self.hand_over()),
            (StateRole::Leader, _) => {}
            // An observer would believe in a dead leader for ever.
            (_, false) if is_due => raft.become_follower(raft.term, raft::INVALID_ID),
            (_, false) => {}
            (StateRole::Candidate | StateRole::PreCandidate, true) if is_due => {
                raft.election_elapsed = 0;
                // If it fails, the next timeout decides.
                let _ = self.node.campaign();
            }
            (_, true) => self.hurry_election(),
        }
    }

    /// Stands for election if that is due because the leader is gone.
    fn hurry_election(&mut self) {
        let Some(Hurry { ticks, attempts }) = self.hurry else { return };
        self.hurry = if self.node.raft.leader_id != raft::INVALID_ID || attempts == 0 {
            None
        } else if ticks > 1 {
            Some(Hurry { ticks: ticks - 1, attempts })
        } else {
            // If it fails, the next attempt or the usual timeout decides.
            let _ = self.node.campaign();
            Some(Hurry { ticks: self.timeouts.draw_hurried(), attempts: attempts - 1 })
        };
    }
}
