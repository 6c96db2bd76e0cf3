//! Decides who gives way if replicas are full, or if the leader is cut off from its followers.
//!
//! A replica leaves the ISR only if writes can go on without it. Otherwise the ISR stays whole and the leader rejects
//! new records, so that transaction markers and deletions still commit.

use super::Leader;
use super::transfer::Transfer;
use crate::in_sync::{IsrLimits, IsrProposal};
use headwater_types::{BrokerId, EndOffset};

/// A leader that could never commit waits this many times longer before it hands over. Its predecessor had the same
/// problem, so all links may be down.
const REPEAT_FACTOR: u64 = 64;

/// How long a stopping leader keeps a follower in the ISR that lacks acknowledged records, in ms.
const STOP_LAG_MAX_MS: u64 = 500;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HandOverState {
    /// Whether the leader's own disk is full.
    is_full: bool,
    /// The end of the records that were acknowledged without waiting for their commit.
    acknowledged_end: EndOffset,
    /// Whether the ISR has been large enough in this epoch.
    could_commit: bool,
    cut_off_since_ms: Option<u64>,
    stopping_since_ms: Option<u64>,
    pub transfer: Option<Transfer>,
    pub paused_until_ms: Option<u64>,
    /// The partition epoch of the last proposal that gives up the leadership.
    resigned_in: Option<i32>,
}

impl Leader {
    /// Records whether this leader's disk is full.
    pub fn set_full(&mut self, is_full: bool) {
        self.hand_over.is_full = is_full;
    }

    /// Records that the last append was acknowledged at once (`acks=1`).
    pub fn acknowledged_early(&mut self) {
        self.hand_over.acknowledged_end = self.local.log;
    }

    /// Whether an append may be acknowledged before its commit. Not while another replica may be about to lead.
    pub fn acknowledges_early(&self) -> bool {
        self.hand_over.paused_until_ms.is_none() && !self.has_resigned()
    }

    /// Records that a proposal without this leader is on its way to the controller.
    pub fn resign(&mut self) {
        self.hand_over.resigned_in = Some(self.isr.partition_epoch());
    }

    /// The controller accepts a proposal only in its partition epoch.
    pub(super) fn has_resigned(&self) -> bool {
        self.hand_over.resigned_in == Some(self.isr.partition_epoch())
    }

    /// Keeps the acknowledgements of this broker's previous leader epoch in mind.
    pub fn continue_from(&mut self, previous: &Self) {
        self.hand_over.acknowledged_end = previous.hand_over.acknowledged_end.min(self.local.log);
    }

    /// Whether any record was acknowledged before its commit.
    pub fn has_acknowledged_early(&self) -> bool {
        self.hand_over.acknowledged_end > EndOffset(0)
    }

    /// Whether a replica may lack records that this leader or its predecessor has acknowledged.
    pub fn may_lack_acknowledged(&self, replica: BrokerId) -> bool {
        let end = self.hand_over.acknowledged_end.max(self.start);
        self.high_watermark < end && self.followers.get(&replica).is_none_or(|it| it.ends.log < end)
    }

    /// Records that this broker is about to stop.
    pub fn set_stopping(&mut self, now_ms: u64) {
        self.hand_over.stopping_since_ms.get_or_insert(now_ms);
    }

    /// Whether a follower must stay out of the ISR, so that the controller elects a live one with all acknowledged records.
    pub(super) fn lags_at_stop(&self, replica: BrokerId, now_ms: u64) -> bool {
        let is_overdue = |since_ms| now_ms.saturating_sub(since_ms) >= STOP_LAG_MAX_MS;
        let has_all = |id: &BrokerId| {
            let fetched_ms = self.followers.get(id).and_then(|one| one.fetched_ms);
            fetched_ms >= Some(now_ms.saturating_sub(2 * STOP_LAG_MAX_MS))
                && !self.may_lack_acknowledged(*id)
        };
        self.hand_over.stopping_since_ms.is_some_and(is_overdue)
            && self.may_lack_acknowledged(replica)
            && self.isr.committed().iter().any(has_all)
    }

    /// A full in-sync follower without which nothing could commit. The leader must then reject new records.
    pub fn required_full_follower(&self) -> Option<BrokerId> {
        let in_sync = self.isr.committed();
        let mut full =
            self.followers.iter().filter(|(id, one)| one.is_full && in_sync.contains(id));
        let (first, _) = full.next()?;
        (in_sync.len() - 1 - full.count() < self.isr.min_isr()).then_some(*first)
    }

    /// Whether an in-sync follower is full, and writes go on without it. The leader sends it no more records, and
    /// removes it from the ISR once it lacks some.
    pub fn drops_as_full(&self, replica: BrokerId) -> bool {
        self.followers.get(&replica).is_some_and(|one| one.is_full)
            && self.isr.committed().contains(&replica)
            && !self.hand_over.is_full
            && self.required_full_follower().is_none()
    }

    /// The ISR to request if this leader's disk is full: the in-sync followers that have free space. `None` if they are
    /// too few to commit, or lack acknowledged records.
    pub fn hand_over(&self) -> Option<IsrProposal> {
        let with_room = |id: &BrokerId| {
            Some((*id, self.followers.get(id).filter(|one| !one.is_full)?.broker_epoch?))
        };
        let members: Vec<_> = self.isr.committed().iter().filter_map(with_room).collect();
        (members.len() >= self.isr.min_isr().max(1) && self.is_replaceable()).then(|| IsrProposal {
            leader_epoch: self.epoch,
            partition_epoch: self.isr.partition_epoch(),
            members,
        })
    }

    /// The ISR to request if this leader cannot commit, because enough followers are alive but do not reach it. Call it
    /// at each ISR check. `online` are the replicas that have a session with the controller.
    ///
    /// The successor is the first silent one of `eligible`. It has all committed records, because nothing has committed
    /// since it left the ISR (KIP-966).
    pub fn hand_over_if_cut_off(
        &mut self,
        now_ms: u64,
        limits: &IsrLimits,
        online: impl Iterator<Item = BrokerId>,
        eligible: &[BrokerId],
    ) -> Option<IsrProposal> {
        let since_ms = self.hand_over.cut_off_since_ms.take().unwrap_or(now_ms);
        if !self.isr.is_under_min_isr() {
            self.hand_over.could_commit = true;
            return None;
        }
        let is_silent = |id: &BrokerId| {
            let fetched_ms = self.followers.get(id).and_then(|one| one.fetched_ms);
            *id != self.broker_id
                && fetched_ms
                    .is_none_or(|at_ms| now_ms.saturating_sub(at_ms) > limits.silence_max_ms)
        };
        let silent: Vec<_> = online.filter(is_silent).collect();
        let successor = eligible.iter().find(|id| silent.contains(id));
        let successor = *successor.filter(|_| silent.len() >= self.isr.min_isr())?;
        self.hand_over.cut_off_since_ms = Some(since_ms);
        // Give the controller time to fence the followers, in case they are dead.
        let factor = if self.hand_over.could_commit { 1 } else { REPEAT_FACTOR };
        let wait_ms = (limits.silence_max_ms / 2).saturating_mul(factor);
        (now_ms.saturating_sub(since_ms) >= wait_ms && self.is_replaceable()).then(|| IsrProposal {
            leader_epoch: self.epoch,
            partition_epoch: self.isr.partition_epoch(),
            members: vec![(successor, -1)],
        })
    }

    /// Whether a successor would have all acknowledged records.
    fn is_replaceable(&self) -> bool {
        self.high_watermark >= self.hand_over.acknowledged_end
    }
}
