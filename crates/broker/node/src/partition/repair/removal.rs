//! Finds out whether the leader has the records of a replica that was assigned away. Only then is its log deleted.
//!
//! The metadata proves it if this replica took part up to the change. Otherwise there may have been an unclean election
//! meanwhile, and the leader is asked where its log differs, as a follower would ask (KIP-101).

use crate::events::{DiscardReason, NodeEvent, TruncatedRecords};
use crate::outbox::Outbox;
use crate::partition::phase::Phase;
use crate::partition::{Partition, State, epoch_end};
use headwater_metadata::image::PartitionImage;
use headwater_replication::EpochEnd;
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, Now};
use std::sync::Arc;

/// How long the leader is asked before the whole log is set aside, in ms.
const COMPARISON_MAX_MS: u64 = 300_000;

/// What is known about the leader's copy. It holds for one leader epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::partition) enum Proof {
    #[default]
    None,
    /// The log has to open first, which a full disk can prevent.
    Opening { until_ms: u64 },
    /// The leader is asked for the end of an epoch.
    Comparing { epoch: LeaderEpoch, until_ms: u64 },
    /// It has all records.
    Complete,
    /// It has the records before this offset.
    Until(EndOffset),
    /// The logs cannot be compared.
    Failed,
}

impl Proof {
    pub fn is_pending(self) -> bool {
        matches!(self, Self::None | Self::Opening { .. } | Self::Comparing { .. })
    }
}

/// A request for the end of `epoch` in the leader's log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EpochQuery {
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    pub epoch: LeaderEpoch,
}

impl Partition {
    /// The next question to the leader. Begins to open the log if necessary.
    pub(crate) fn epoch_query(self: &Arc<Self>, now: Now, out: &mut Outbox) -> Option<EpochQuery> {
        let state = &mut *self.state.try_lock()?;
        if state.repair.discard != Some(DiscardReason::Reassigned) {
            return None;
        }
        let until_ms = now.monotonic_ms.saturating_add(COMPARISON_MAX_MS);
        state.repair.proof = match (state.repair.proof, &state.phase) {
            (Proof::None | Proof::Opening { .. }, Phase::Serving(serving)) => match serving
                .log
                .latest_epoch()
            {
                _ if serving.log.log_start().as_end() >= serving.log.log_end() => Proof::Complete,
                Some(epoch) => Proof::Comparing { epoch, until_ms },
                None => Proof::Failed,
            },
            (Proof::None | Proof::Opening { .. }, Phase::Offline(_)) => Proof::Failed,
            (Proof::None, _) => Proof::Opening { until_ms },
            (Proof::Opening { until_ms } | Proof::Comparing { until_ms, .. }, _)
                if until_ms <= now.monotonic_ms =>
            {
                Proof::Failed
            }
            (proof, _) => proof,
        };
        if state.repair.proof.is_pending() {
            self.begin_opening(state, now, out);
        }
        let Proof::Comparing { epoch, .. } = state.repair.proof else { return None };
        Some(EpochQuery {
            leader: state.image.leader?,
            leader_epoch: state.image.leader_epoch,
            epoch,
        })
    }

    /// Handles the leader's answer: its last epoch up to the one asked for. `None` if it knows none.
    pub(crate) fn handle_epoch_end(&self, query: EpochQuery, answer: Option<EpochEnd>) {
        let State { phase, image, repair, .. } = &mut *self.state.lock();
        let (Phase::Serving(serving), Proof::Comparing { epoch, until_ms }) = (phase, repair.proof)
        else {
            return;
        };
        if (image.leader_epoch, epoch) != (query.leader_epoch, query.epoch) {
            return;
        }
        let own = answer.and_then(|theirs| epoch_end(&serving.log, theirs.epoch));
        repair.proof = match own.zip(answer) {
            Some((own, theirs)) if own.epoch < theirs.epoch => {
                Proof::Comparing { epoch: own.epoch, until_ms }
            }
            Some((own, theirs)) => Proof::Until(own.end.min(theirs.end)),
            None => Proof::Failed,
        };
    }

    /// Saves the records that the leader lacks. Returns whether the log may then be deleted. Blocks on the disk.
    pub(in crate::partition) fn save_unproven(
        &self,
        phase: &Phase,
        proof: Proof,
        now: Now,
    ) -> bool {
        let (Proof::Until(common), Phase::Serving(serving)) = (proof, phase) else {
            return proof == Proof::Complete;
        };
        let (first, end) = (common.next().max(serving.log.log_start()), serving.log.log_end());
        if !end.covers(first) {
            return true;
        }
        let Ok(kept) = serving.log.keep_aside(first, now.wall_ms) else { return false };
        let is_whole = kept.end >= end;
        let (replica, high_watermark) = (self.replica(), serving.high_watermark());
        let records = TruncatedRecords { replica, first, end, high_watermark, kept: Ok(kept) };
        self.broker.events.record(NodeEvent::RecordsTruncated(records));
        is_whole
    }
}

impl State {
    /// What is known about the leader's copy once `new` has taken effect.
    pub(in crate::partition) fn next_proof(&self, new: &PartitionImage, me: BrokerId) -> Proof {
        let old = &self.image;
        let has_followed =
            matches!(&self.phase, Phase::Serving(it) if it.followed_epoch == old.leader_epoch);
        if new.replicas.contains(&me) {
            Proof::None
        } else if new.leader_epoch == old.leader_epoch {
            self.repair.proof
        } else if (old.isr.contains(&me) || has_followed)
            && new.leader_epoch.0.checked_sub(1) == Some(old.leader_epoch.0)
            && new.leader.is_some_and(|leader| old.isr.contains(&leader))
            && !new.leader_recovering
        {
            Proof::Complete
        } else {
            Proof::None
        }
    }
}
