//! Discards a replica's log while its topic lives on. [`DiscardReason`] lists the causes.
//!
//! A damaged replica is repaired this way, and the metadata holds the state of the repair:
//!
//! 1. The broker reports the replica's log directory to the controller as [`DirectoryId::LOST`]. If another replica can
//!    lead, the controller agrees, and takes this one out of the ISR.
//! 2. The broker sets the damaged files aside, and reports the real log directory again.
//! 3. The replica copies the leader's log and joins the in-sync set. Housekeeping then removes the damaged files.
//!
//! A broker discards nothing before the metadata has its current registration. Stale metadata may assign away a replica
//! that has since come back, and is now the only one in sync.

use super::leading::terms;
use super::opening::EndsOpening;
use super::phase::Phase;
use super::{Partition, State};
use crate::facts::{DiscardReason, Fact};
use crate::outbox::Outbox;
use headwater_log::FolderError;
use headwater_metadata::image::PartitionImage;
use headwater_types::{BrokerId, DirectoryId, EndOffset, Now};
use std::sync::Arc;

/// Work for the node that is due for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Chore {
    /// Report to the controller that the replica is in this log directory.
    TellDirectory(DirectoryId),
    /// Call [`Partition::discard`].
    Discard,
    /// Call [`Partition::forget`].
    Forget,
}

/// The reason that the metadata gives to discard a replica.
pub(super) fn reason_in(image: &PartitionImage, me: BrokerId) -> Option<DiscardReason> {
    if !image.replicas.contains(&me) {
        return Some(DiscardReason::Reassigned);
    }
    (image.directory_of(me) == Some(DirectoryId::LOST)).then_some(DiscardReason::Damaged)
}

impl Partition {
    pub(super) fn chore(&self, state: &State) -> Option<Chore> {
        // If an update is deferred, the metadata in `state` is stale.
        if self.deferred.try_lock().is_none_or(|deferred| deferred.is_some()) {
            return None;
        }
        let folder = self.folder.load();
        let tell = Chore::TellDirectory(folder.id());
        // Without a leader this log may be the best one that is left.
        let is_spare = state.image.leader.is_some() && !state.image.isr.contains(&self.me);
        match state.discard {
            Some(_) if folder.has_failed() => None,
            Some(DiscardReason::Reassigned) if state.is_blank() => Some(Chore::Forget),
            Some(DiscardReason::Damaged) if state.is_blank() || !is_spare => Some(tell),
            Some(_) => is_spare.then_some(Chore::Discard),
            None if state.asks_for_repair(self.me) => Some(Chore::TellDirectory(DirectoryId::LOST)),
            None => (state.image.directory_of(self.me)? != folder.id()).then_some(tell),
        }
    }

    /// Discards the log if that is due and nothing else uses its files. Blocks on the disk.
    pub(crate) fn discard(self: &Arc<Self>, now: Now, out: &mut Outbox) {
        let no_renames = self.move_end.lock();
        let mut state = self.state.lock();
        let is_due = self.chore(&state) == Some(Chore::Discard);
        let Some(reason) = state.discard.filter(|_| is_due) else { return };
        self.call_off_tasks(&mut state);
        if state.are_files_in_use() {
            return;
        }
        let before = self.enter(&mut state.phase, Phase::Opening);
        drop((state, before));
        let ended = EndsOpening(self);
        let (folder, replica) = (self.folder(), self.replica());
        let discarded = match reason {
            DiscardReason::Damaged => folder.log_folder().discard_damaged_log(&self.identity()),
            _ => folder.log_folder().discard_log(&self.identity()),
        };
        let mut state = self.state.lock();
        self.enter(&mut state.phase, Phase::Closed { has_files: discarded.is_err() });
        state.is_unusable = false;
        state.compacting.log_replaced();
        state.waiters.wake_all(out);
        match &discarded {
            Ok(()) => {
                state.discard = reason_in(&state.image, self.me);
                self.facts.note(Fact::LogDiscarded { replica, reason });
            }
            Err(FolderError::Disk(error)) if error.lacks_only_room() => {
                self.facts.note_full(error, folder.path(), now);
            }
            Err(FolderError::Disk(error)) => folder.writing_failed(error),
            Err(error) => {
                self.facts.note(Fact::LogUnusable { replica, problem: error.to_string() })
            }
        }
        drop((state, ended, no_renames));
        if reason != DiscardReason::Reassigned {
            // Open on this thread, because this opening writes the checkpoints.
            self.open_here(now, out);
        }
    }

    /// Marks a replica as deleted if it was assigned away and has no files. Returns false if that is no longer so.
    pub(crate) fn forget(&self) -> bool {
        let state = &mut *self.state.lock();
        let is_due = self.chore(state) == Some(Chore::Forget);
        if is_due {
            self.enter(&mut state.phase, Phase::Deleted { files_in_use: false });
        }
        is_due
    }

    /// Whether the replica has joined the in-sync set as a follower since the broker started, and is still in it.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.state.lock().has_caught_up
    }
}

impl State {
    /// Updates the discard reason before new metadata takes effect. A reason that came from a fetch response expires
    /// with that leader epoch.
    pub(super) fn review_discard(&mut self, new: &PartitionImage, me: BrokerId) {
        let stays =
            new.leader_epoch == self.image.leader_epoch && reason_in(&self.image, me).is_none();
        let joins = !self.image.isr.contains(&me) && new.leader != Some(me);
        self.has_caught_up = new.isr.contains(&me) && (self.has_caught_up || joins);
        self.discard = reason_in(new, me).or(self.discard.filter(|_| stays));
    }

    /// Whether the log is damaged or lacks committed records, and should be copied again from another replica now.
    pub(super) fn asks_for_repair(&self, me: BrokerId) -> bool {
        let PartitionImage { isr, elr, replicas, leader, leader_epoch, .. } = &self.image;
        let lacks_records = *leader == Some(me) && self.distrusted == Some(*leader_epoch);
        let is_damaged = match &self.phase {
            Phase::Serving(serving) => lacks_records || serving.log.damage().is_some(),
            _ => self.is_unusable,
        };
        // A follower that producers need stays until another replica has joined. A leader does not, because no replica
        // can copy a damaged log.
        let is_needed = || {
            isr.contains(&me)
                && *leader != Some(me)
                && isr.len() < replicas.len()
                && isr.len() <= terms(&self.image, &self.config).min
        };
        is_damaged && isr.iter().chain(elr).any(|other| *other != me) && !is_needed()
    }

    /// Whether the log is damaged, and another in-sync replica will take over soon. Clients should wait for that one.
    pub(super) fn hands_over_for_repair(&self, me: BrokerId) -> bool {
        self.asks_for_repair(me) && self.image.isr.len() > 1
    }

    /// Whether there is nothing to discard.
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
            Phase::Serving(serving) => serving.sync.is_under_way() || serving.log.has_work_beside(),
            Phase::Opening | Phase::Deleted { .. } => true,
            Phase::Closed { .. } | Phase::Offline(_) => false,
        }
    }
}
