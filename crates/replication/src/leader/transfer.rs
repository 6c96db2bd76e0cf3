//! Transfers the leadership to the successor that the controller has named, without losing an acknowledged record.
//!
//! 1. Writes go on until the successor has caught up, and has shown that it runs.
//! 2. The leader pauses its producers until the successor has the remaining records.
//! 3. The leader proposes the ISR without itself. The controller then elects the successor, and keeps the whole ISR.
//!
//! The pause only avoids duplicates, so it can end at any time. From step 2 on the leader acknowledges only committed
//! records, and that keeps them safe.

use super::Leader;
use crate::in_sync::IsrProposal;
use headwater_types::{BrokerId, EndOffset};

/// The longest pause of the producers, in ms.
const PAUSE_MAX_MS: u64 = 1_000;
/// The time before the next attempt, if the successor has not caught up during a pause.
const RETRY_BACKOFF_MS: u64 = 5_000;
/// The successor must have fetched this recently, so that a dead one is not elected.
const SILENCE_MAX_MS: u64 = 500;
/// The time before a proposal without a result is sent again.
const RESEND_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    successor: BrokerId,
    /// The successor must reach this offset before the next step.
    target: EndOffset,
    /// The earliest time of the next step.
    due_ms: u64,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    CatchingUp,
    Paused,
    Proposed,
}

impl Leader {
    /// Starts, changes or ends the transfer, as the metadata says.
    pub fn set_successor(&mut self, successor: Option<BrokerId>) {
        if self.successor() != successor {
            self.hand_over.paused_until_ms = None;
            self.hand_over.transfer = successor.map(|successor| self.attempt(successor, 0));
        }
    }

    /// The broker that is about to lead.
    pub fn successor(&self) -> Option<BrokerId> {
        self.hand_over.transfer.map(|transfer| transfer.successor)
    }

    /// The partition epoch of the next proposal.
    pub fn partition_epoch(&self) -> i32 {
        self.isr.partition_epoch()
    }

    /// Proposes the ISR as it is, after a hand-over that is no longer wanted. The new partition epoch voids that one.
    pub fn withdraw_resignation(&self) -> Option<IsrProposal> {
        let is_proposed = self.hand_over.transfer.is_some_and(|it| it.phase == Phase::Proposed);
        (self.has_resigned() && !is_proposed).then(|| IsrProposal {
            leader_epoch: self.epoch,
            partition_epoch: self.isr.partition_epoch(),
            members: self.isr.committed().iter().map(|id| (*id, -1)).collect(),
        })
    }

    fn attempt(&self, successor: BrokerId, due_ms: u64) -> Transfer {
        Transfer { successor, target: self.local.log, due_ms, phase: Phase::CatchingUp }
    }

    /// Whether [`Leader::poll_transfer`] can take the next step.
    pub fn is_transfer_due(&self, now_ms: u64) -> bool {
        self.hand_over.transfer.is_some_and(|transfer| {
            let is_ready = self.followers.get(&transfer.successor).is_some_and(|one| {
                one.ends.log >= transfer.target
                    && one.fetched_ms >= Some(now_ms.saturating_sub(SILENCE_MAX_MS))
            });
            now_ms >= transfer.due_ms && (is_ready || transfer.phase == Phase::Proposed)
        })
    }

    /// Advances the transfer, and ends a pause that has lasted too long. `may_propose` is false while an earlier
    /// proposal of this broker is in flight.
    pub fn poll_transfer(&mut self, now_ms: u64, may_propose: bool) -> Option<IsrProposal> {
        self.hand_over.paused_until_ms.take_if(|until_ms| *until_ms <= now_ms);
        let Transfer { successor, phase, .. } = self.hand_over.transfer?;
        if phase == Phase::Paused && self.paused_until_ms().is_none() {
            let due_ms = now_ms.saturating_add(RETRY_BACKOFF_MS);
            self.hand_over.transfer = Some(self.attempt(successor, due_ms));
        } else if phase == Phase::Proposed && !self.has_resigned() {
            // Another change of the partition has overtaken the proposal.
            self.hand_over.paused_until_ms = None;
            self.hand_over.transfer = Some(self.attempt(successor, 0));
        }
        if !may_propose || !self.is_transfer_due(now_ms) {
            return None;
        }
        if self.hand_over.transfer?.phase == Phase::CatchingUp {
            self.pause(now_ms);
            self.hand_over.transfer =
                Some(Transfer { phase: Phase::Paused, ..self.attempt(successor, 0) });
            if !self.is_transfer_due(now_ms) {
                return None;
            }
        }
        let resend = self.attempt(successor, now_ms.saturating_add(RESEND_MS));
        self.hand_over.transfer = Some(Transfer { phase: Phase::Proposed, ..resend });
        self.resign();
        let others = self.isr.committed().iter().filter(|id| **id != self.broker_id);
        let with_epoch = |id: &BrokerId| {
            (*id, self.followers.get(id).and_then(|one| one.broker_epoch).unwrap_or(-1))
        };
        Some(IsrProposal {
            leader_epoch: self.epoch,
            partition_epoch: self.isr.partition_epoch(),
            members: others.map(with_epoch).collect(),
        })
    }

    /// Pauses the producers. [`Leader::poll_transfer`] ends the pause.
    pub fn pause(&mut self, now_ms: u64) {
        self.hand_over.paused_until_ms = Some(now_ms.saturating_add(PAUSE_MAX_MS));
    }

    /// The end of the pause, if producers must wait.
    pub fn paused_until_ms(&self) -> Option<u64> {
        self.hand_over.paused_until_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Durability, FollowerFetch, FollowerRun, IsrMetadata, LeaderStart, LogPosition};
    use headwater_types::{LeaderEpoch, Offset};

    const ISR: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

    /// A leader with five records, which is asked to transfer to broker 2.
    fn leader() -> Leader {
        let mut leader = Leader::new(LeaderStart {
            me: BrokerId(1),
            epoch: LeaderEpoch(0),
            durability: Durability::Fsync,
            in_sync: ISR.to_vec(),
            log_end: EndOffset(5),
            durable_end: EndOffset(0),
            high_watermark: EndOffset(0),
        });
        leader.set_successor(Some(BrokerId(2)));
        leader
    }

    /// Lets the successor fetch at `end`. Returns whether the leader proposes the transfer.
    fn fetch(leader: &mut Leader, end: i64, now_ms: u64) -> bool {
        let log = LogPosition {
            log_start: Offset(0),
            log_end: EndOffset(end),
            durable_end: EndOffset(0),
            syncs: true,
            is_full: false,
            is_damaged: false,
            latest_epoch: LeaderEpoch::NONE,
        };
        let run = FollowerRun { replica: BrokerId(2), broker_epoch: 7, fetch_number: now_ms };
        let fetch = FollowerFetch { epoch: LeaderEpoch(0), log };
        leader.handle_fetch(run, &fetch, None, now_ms).unwrap();
        leader.poll_transfer(now_ms, true).is_some()
    }

    #[test]
    fn the_pause_begins_when_the_successor_is_close_and_the_proposal_when_it_has_everything() {
        let leader = &mut leader();
        assert!(!fetch(leader, 4, 10) && leader.acknowledges_early());
        leader.appended(EndOffset(8));
        assert!(!fetch(leader, 5, 20) && !leader.acknowledges_early());
        assert_eq!(leader.paused_until_ms(), Some(20 + PAUSE_MAX_MS));
        assert!(fetch(leader, 8, 30));
    }

    #[test]
    fn a_silent_successor_causes_no_pause() {
        let leader = &mut leader();
        leader.set_successor(None);
        fetch(leader, 5, 10);
        leader.set_successor(Some(BrokerId(2)));
        assert_eq!((leader.poll_transfer(1_000, true), leader.paused_until_ms()), (None, None));
    }

    #[test]
    fn a_successor_that_fails_during_the_pause_leaves_the_leader_in_place() {
        let leader = &mut leader();
        leader.appended(EndOffset(8));
        fetch(leader, 5, 0);
        assert_eq!(leader.poll_transfer(PAUSE_MAX_MS, true), None);
        assert!(leader.acknowledges_early() && !fetch(leader, 8, RETRY_BACKOFF_MS));
        assert!(fetch(leader, 8, PAUSE_MAX_MS + RETRY_BACKOFF_MS));
    }

    #[test]
    fn only_commits_are_acknowledged_until_the_proposal_is_decided() {
        let leader = &mut leader();
        assert!(fetch(leader, 5, 0) && !fetch(leader, 5, 1));
        assert!(leader.poll_transfer(PAUSE_MAX_MS.max(RESEND_MS), true).is_some());
        assert!(leader.paused_until_ms().is_none() && !leader.acknowledges_early());
        leader.set_successor(None);
        assert!(!leader.acknowledges_early());
        assert_eq!(leader.withdraw_resignation().unwrap().members.len(), ISR.len());
        leader.follow_metadata(&ISR, IsrMetadata { partition_epoch: 1, ..Default::default() });
        assert!(leader.acknowledges_early());
    }
}
