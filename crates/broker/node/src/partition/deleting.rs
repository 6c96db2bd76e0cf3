//! A partition's part in DeleteRecords: the leader advances its log start offset, and tracks when the followers have
//! done the same.
//!
//! With tiered storage, the partition passes the new start offset to its uploader instead, which first records it in
//! the remote manifest.

use super::phase::Phase;
use super::{Partition, PartitionError, State};
use crate::outbox::Outbox;
use crate::replication::replica_session::Urgency;
use headwater_log::ChangeError;
use headwater_metadata::image::Image;
use headwater_types::{BrokerId, Now, Offset, Ticket};

impl Partition {
    /// Deletes the records before the offset `before`, or before the high watermark if it is `None`. Returns the offset
    /// that was used.
    ///
    /// # Errors
    /// This broker does not lead, or the offset is not committed.
    pub(crate) fn delete_records(
        &self,
        before: Option<Offset>,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Offset, PartitionError> {
        let state = &mut *self.state.lock();
        self.open_if_new(state, now)?;
        let may_be_replaced = self.may_be_stale_leader_locked(state, now);
        let serving = state.phase.serving()?;
        serving.check_writable()?;
        let limit = serving.high_watermark();
        let leader = serving.role.leader_mut().ok_or(PartitionError::NotLeader)?;
        let offset = before.unwrap_or(limit.next());
        if offset < Offset(0) {
            return Err(ChangeError::OutOfRange { offset, limit }.into());
        }
        // The offset is above this broker's high watermark, but an earlier or a later leader may have committed it.
        // Return a retriable error instead of an out-of-range one.
        if offset > limit.next() && (may_be_replaced || leader.lags_behind_its_start()) {
            return Err(PartitionError::NotLeader);
        }
        if let Some(tier) = &mut serving.tier {
            if offset > limit.next() {
                return Err(ChangeError::OutOfRange { offset, limit }.into());
            }
            tier.request_start(offset, self.id);
            return Ok(offset);
        }
        leader.records_deleted(serving.log.delete_records(offset, limit)?);
        state.waiters.followers.notify(Urgency::Now, out);
        Ok(offset)
    }

    /// Whether the log start offset has not been checkpointed yet, so that deleted records could reappear after a power
    /// failure.
    pub(crate) fn is_start_unwritten(&self) -> bool {
        let Phase::Serving(serving) = &self.state.lock().phase else { return false };
        serving.durable_start < serving.log.log_start()
    }

    /// Records that a checkpoint with this log start offset is durable.
    pub(crate) fn mark_start_durable(&self, start: Offset) {
        if let Phase::Serving(serving) = &mut self.state.lock().phase {
            serving.durable_start = start.min(serving.log.log_start());
            self.notify_fetcher();
        }
    }

    /// Wakes the waiting DeleteRecords requests, because the low watermark may have moved.
    pub(crate) fn wake_deleters(&self, out: &mut Outbox) {
        self.state.lock().waiters.wake_deleters(out);
    }

    /// The lowest durable log start of all replicas that are alive or may be elected, capped at the log start that
    /// clients see.
    ///
    /// # Errors
    /// This broker is not the partition's leader.
    pub(crate) fn low_watermark(&self, cluster: &Image) -> Result<Offset, PartitionError> {
        self.state.lock().low_watermark(cluster)
    }

    /// Returns `true` if the caller must wait for the low watermark to reach `before`. `ticket` is then woken when the
    /// low watermark may have moved.
    pub(crate) fn wait_for_deletion(
        &self,
        before: Offset,
        cluster: &Image,
        ticket: Ticket,
    ) -> bool {
        let mut state = self.state.lock();
        let waits = match state.low_watermark(cluster) {
            Ok(low_watermark) => low_watermark < before,
            Err(_) => matches!(state.phase, Phase::Opening),
        };
        if waits {
            state.waiters.add_deleter(ticket);
        }
        waits
    }
}

impl State {
    fn low_watermark(&mut self, cluster: &Image) -> Result<Offset, PartitionError> {
        let Self { phase, image, .. } = self;
        let serving = phase.serving()?;
        let leader = serving.role.leader().ok_or(PartitionError::NotLeader)?;
        let is_alive =
            |id: &&BrokerId| cluster.broker(**id).is_some_and(|it| image.is_online_on(it));
        let others = image.replicas.iter().filter(is_alive).chain(&image.elr).copied();
        let own = serving.durable_start.min(serving.log_start());
        Ok(leader.least_log_start(others).map_or(own, |least| least.min(own)))
    }
}
