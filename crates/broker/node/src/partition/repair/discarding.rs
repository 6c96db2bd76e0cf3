//! Discards a replica's log although its topic still exists. [`DiscardReason`] lists the causes.
//!
//! A damaged replica is repaired this way, and the metadata holds the state of the repair:
//!
//! 1. The broker reports the replica's log directory to the controller as [`DirectoryId::LOST`]. If another replica can
//!    lead, the controller agrees, and takes this one out of the ISR.
//! 2. The broker sets the damaged files aside, and reports the real log directory again.
//! 3. The replica copies the leader's log and joins the in-sync set. Housekeeping then removes the damaged files.
//!
//! A broker discards nothing until its metadata includes its own current registration. Stale metadata may show a
//! replica as moved to another broker, although it has since moved back and is now the only one in the ISR.

use super::removal::Proof;
use crate::events::{DiscardReason, NodeEvent};
use crate::outbox::Outbox;
use crate::partition::leading::isr_metadata_of;
use crate::partition::opening::OpenGuard;
use crate::partition::phase::Phase;
use crate::partition::{Partition, State};
use headwater_log::LogDirError;
use headwater_metadata::image::PartitionImage;
use headwater_types::{BrokerId, DirectoryId, EndOffset, LeaderEpoch, Now};
use std::sync::Arc;

/// A maintenance step that a partition needs the node to carry out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MaintenanceAction {
    /// Report to the controller that the replica is in this log directory.
    ReportDirectory(DirectoryId),
    /// Call [`Partition::discard`].
    Discard,
    /// Ask the leader what [`Partition::epoch_query`] returns.
    Compare,
    /// Call [`Partition::mark_removed`].
    Remove,
}

/// What is wrong with the replica's log, and how far its repair or removal is.
#[derive(Default)]
pub(in crate::partition) struct RepairState {
    /// Why the log must be discarded, if it must. While this is set, the replica does not fetch.
    pub discard: Option<DiscardReason>,
    pub proof: Proof,
    /// Whether the partition is offline because its files are too damaged to be opened.
    pub is_unusable: bool,
    /// Whether the replica joined the ISR by catching up with another broker's log, rather than by being elected
    /// leader.
    pub has_caught_up: bool,
    /// The leader epoch in which the leader was found to lack committed records. A follower detects this and reports it
    /// to the leader.
    pub incomplete_leader_epoch: Option<LeaderEpoch>,
}

impl RepairState {
    pub fn new(image: &PartitionImage, me: BrokerId) -> Self {
        Self { discard: reason_in(image, me), ..Self::default() }
    }
}

/// Returns why the metadata requires this broker to discard its replica, or `None` if it does not.
fn reason_in(image: &PartitionImage, me: BrokerId) -> Option<DiscardReason> {
    if !image.replicas.contains(&me) {
        return Some(DiscardReason::Reassigned);
    }
    (image.directory_of(me) == Some(DirectoryId::LOST)).then_some(DiscardReason::Damaged)
}

impl Partition {
    pub(in crate::partition) fn due_maintenance(&self, state: &State) -> Option<MaintenanceAction> {
        // Decide nothing while a metadata update for this partition is deferred, because the metadata in `state` is
        // stale until it is applied.
        if self.deferred.try_lock().is_none_or(|deferred| deferred.is_some()) {
            return None;
        }
        let log_dir = self.log_dir.load();
        let tell = MaintenanceAction::ReportDirectory(log_dir.id());
        // Discard the log only if the partition has a leader and this replica is outside the ISR. Without a leader,
        // this log may be the best copy left.
        let is_spare = state.image.leader.is_some() && !state.image.isr.contains(&self.me);
        match state.repair.discard {
            // The files in a failed log directory wait for the broker's next start. The replica must go now, so that
            // the partition can come back in another directory.
            Some(DiscardReason::Reassigned) if log_dir.has_failed() => {
                (!state.are_files_in_use()).then_some(MaintenanceAction::Remove)
            }
            Some(DiscardReason::Reassigned) if state.is_blank() => Some(MaintenanceAction::Remove),
            Some(_) if log_dir.has_failed() => None,
            Some(DiscardReason::Reassigned) if state.repair.proof.is_pending() => {
                is_spare.then_some(MaintenanceAction::Compare)
            }
            Some(DiscardReason::Damaged) if state.is_blank() || !is_spare => Some(tell),
            Some(_) => is_spare.then_some(MaintenanceAction::Discard),
            None if state.needs_repair(self.me) => {
                Some(MaintenanceAction::ReportDirectory(DirectoryId::LOST))
            }
            None if state.due_cut().is_some() && !log_dir.has_failed() => {
                Some(MaintenanceAction::Discard)
            }
            None => (state.image.directory_of(self.me)? != log_dir.id()).then_some(tell),
        }
    }

    /// Discards the log, or only the tail of a cut, if that is due and nothing else uses its files. Blocks on the disk.
    pub(crate) fn discard(self: &Arc<Self>, now: Now, out: &mut Outbox) {
        let no_renames = self.move_end.lock();
        let mut state = self.state.lock();
        let is_due = self.due_maintenance(&state) == Some(MaintenanceAction::Discard);
        if !is_due || state.repair.discard.is_none() && self.apply_cut(&mut state, now, out) {
            return;
        }
        let reason = state.repair.discard.unwrap_or(DiscardReason::Diverged);
        self.cancel_tasks(&mut state);
        if state.are_files_in_use() {
            return;
        }
        let before = self.transition_to(&mut state.phase, Phase::Opening);
        let proof = std::mem::take(&mut state.repair.proof);
        drop(state);
        let ended = OpenGuard(self);
        let is_stray =
            reason == DiscardReason::Reassigned && !self.save_unproven(&before, proof, now);
        drop(before);
        let (log_dir, replica) = (self.log_dir(), self.replica());
        let discarded = match reason {
            DiscardReason::Damaged => log_dir.storage().discard_damaged_log(&self.identity()),
            _ if is_stray => log_dir.storage().keep_as_stray(&self.identity()),
            _ => log_dir.storage().discard_log(&self.identity()),
        };
        let mut state = self.state.lock();
        self.transition_to(&mut state.phase, Phase::Closed { has_files: discarded.is_err() });
        state.repair.is_unusable = false;
        state.compaction.log_replaced();
        state.waiters.wake_all(out);
        match &discarded {
            Ok(()) => {
                state.repair.discard = reason_in(&state.image, self.me);
                self.broker.events.record(match is_stray {
                    true => NodeEvent::StrayReplica { replica },
                    false => NodeEvent::LogDiscarded { replica, reason },
                });
            }
            Err(LogDirError::Disk(error)) if error.is_retriable_full() => {
                self.broker.events.record_full(error, log_dir.path(), now);
            }
            Err(LogDirError::Disk(error)) => log_dir.mark_failed(error),
            Err(error) => self
                .broker
                .events
                .record(NodeEvent::LogUnusable { replica, problem: error.to_string() }),
        }
        drop((state, ended, no_renames));
        if reason != DiscardReason::Reassigned {
            // Open the new log synchronously on this thread, because opening it writes the checkpoint files.
            self.open_blocking(now, out);
        }
    }

    /// Marks the replica as deleted if it is no longer assigned to this broker and has no usable files. Returns whether it was
    /// marked.
    pub(crate) fn mark_removed(&self) -> bool {
        let state = &mut *self.state.lock();
        let is_due = self.due_maintenance(state) == Some(MaintenanceAction::Remove);
        if is_due {
            self.transition_to(&mut state.phase, Phase::Deleted { files_in_use: false });
        }
        is_due
    }

    /// Whether the replica has joined the in-sync set as a follower since the broker started, and is still in it.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.state.lock().repair.has_caught_up
    }
}

impl State {
    /// Updates the reason for discarding this replica's log, before new metadata takes effect. A reason that came from
    /// a fetch response is dropped when the leader epoch changes.
    pub(in crate::partition) fn update_discard_reason(
        &mut self,
        new: &PartitionImage,
        me: BrokerId,
    ) {
        self.repair.proof = self.next_proof(new, me);
        let stays =
            new.leader_epoch == self.image.leader_epoch && reason_in(&self.image, me).is_none();
        let joins = !self.image.isr.contains(&me) && new.leader != Some(me);
        self.repair.has_caught_up = new.isr.contains(&me) && (self.repair.has_caught_up || joins);
        self.repair.discard = reason_in(new, me).or(self.repair.discard.filter(|_| stays));
    }

    /// Whether the log is damaged or lacks committed records, and should be copied again from another replica now.
    pub(in crate::partition) fn needs_repair(&self, me: BrokerId) -> bool {
        let PartitionImage { isr, elr, replicas, leader, leader_epoch, .. } = &self.image;
        let lacks_records =
            *leader == Some(me) && self.repair.incomplete_leader_epoch == Some(*leader_epoch);
        let is_damaged = match &self.phase {
            Phase::Serving(serving) => lacks_records || serving.log.damage().is_some(),
            _ => self.repair.is_unusable,
        };
        // Repair removes a replica from the ISR. So a follower that is needed to meet `min.insync.replicas` waits until
        // another replica has joined. A leader does not wait, because no replica can catch up from a damaged log.
        let is_needed = || {
            isr.contains(&me)
                && *leader != Some(me)
                && isr.len() < replicas.len()
                && isr.len() <= isr_metadata_of(&self.image, &self.config).min
        };
        is_damaged && isr.iter().chain(elr).any(|other| *other != me) && !is_needed()
    }

    /// Whether the log is damaged and another in-sync replica will soon take over as leader. Clients should wait for
    /// the new leader.
    pub(in crate::partition) fn hands_over_for_repair(&self, me: BrokerId) -> bool {
        self.needs_repair(me) && self.image.isr.len() > 1
    }

    /// Whether the replica has no log data, and so nothing to discard.
    fn is_blank(&self) -> bool {
        match &self.phase {
            Phase::Serving(serving) => {
                let log = &serving.log;
                log.segments_count() == 0 && log.log_end() == EndOffset(0) && log.damage().is_none()
            }
            phase => matches!(phase, Phase::Closed { has_files: false }),
        }
    }

    fn are_files_in_use(&self) -> bool {
        match &self.phase {
            Phase::Serving(serving) => {
                serving.sync.is_in_flight() || serving.log.has_background_work()
            }
            Phase::Opening | Phase::Deleted { .. } => true,
            Phase::Closed { .. } | Phase::Offline(_) => false,
        }
    }
}
