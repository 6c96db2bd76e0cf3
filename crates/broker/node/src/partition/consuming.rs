//! A partition's part in a consumer's fetch: it reads and registers the fetch session under one lock, so that the
//! session misses no later change.

use super::phase::Phase;
use super::watches::Interest;
use super::{Isolation, Partition, PartitionError, PartitionRead, ReadRequest, State};
use crate::clients::consumer_session::EntryId;
use crate::outbox::Outbox;
use crate::update_queue::{UpdateQueue, Urgency};
use headwater_metadata::image::Image;
use headwater_replication::Role;
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, Now, Offset};
use std::sync::Arc;

/// The parameters that all partitions of a fetch share.
pub(crate) struct Consumer<'a> {
    /// Whether the consumer may fetch from a follower (KIP-392).
    pub reads_followers: bool,
    /// The consumer's rack, if this broker selects preferred read replicas by rack.
    pub rack: Option<&'a str>,
    pub cluster: &'a Image,
    pub cold: ColdData,
    pub now: Now,
}

/// Whether a fetch skips or reads cold data: see [`super::cache::warming`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColdData {
    Skip,
    Read,
}

/// A fetch session's queue, and the partition's id in it.
pub(crate) type Subscriber<'a> = (&'a Arc<UpdateQueue<EntryId>>, EntryId);

/// The facts about a read that decide how its fetch goes on.
#[derive(Clone, Copy, Default)]
pub(crate) struct ReadStatus {
    /// The replica that the consumer should read from instead.
    pub preferred_replica: Option<BrokerId>,
    /// Whether the read has succeeded at an offset that only the remote tier has.
    pub is_remote: bool,
    /// Whether the consumer has caught up, and the result holds until the partition notifies the session.
    pub is_idle: bool,
    /// The value of [`Partition::register_reader`] at the time of the read.
    pub changes_count: u32,
}

/// All state of a partition on which the result of an idle read depends. The last stable offset is missing, because
/// it moves only with the high watermark or the log start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct VisibleState {
    is_leader: bool,
    /// Changes with the leader epoch, the replicas and the ISR.
    partition_epoch: i32,
    latest_epoch: Option<LeaderEpoch>,
    log_start: Offset,
    local_start: Offset,
    high_watermark: EndOffset,
}

impl Partition {
    /// Reads for a consumer's fetch, and registers its session for the next change. Returns `None` if it skips cold
    /// data.
    #[inline(always)] // Saves a copy of the large result.
    pub(crate) fn read_for_consumer(
        &self,
        request: &ReadRequest,
        consumer: &Consumer<'_>,
        subscriber: Option<Subscriber<'_>>,
    ) -> Option<Result<(PartitionRead, ReadStatus), PartitionError>> {
        let state = &mut *self.state.lock();
        let is_remote =
            matches!(&state.phase, Phase::Serving(serving) if serving.is_remote(request.offset));
        if consumer.cold == ColdData::Skip
            && !is_remote
            && state.is_cold(request.offset, request.bytes_max)
        {
            return None;
        }
        let (read, preferred_replica) = match self.read_or_redirect(state, request, consumer) {
            Ok(found) => found,
            Err(error) => return Some(Err(error)),
        };
        let changes_count = state.waiters.changes_count();
        let mut status = ReadStatus { preferred_replica, is_remote, is_idle: false, changes_count };
        if let Some((queue, id)) = subscriber {
            state.waiters.consumers.renew(queue, id);
            if has_caught_up(request, &read)
                && !is_remote
                && preferred_replica.is_none()
                && !self.may_redirect(state, consumer)
                && let Some(visible) = state.visible()
            {
                // Keep an older value, so that the other sessions learn of a change that this read has made.
                state.waiters.seen_by_idle.get_or_insert(visible);
                status.is_idle = true;
            }
        }
        Some(Ok((read, status)))
    }

    /// Removes a fetch session's registration. It does not wait for the lock, because a hanging disk must not block a
    /// fetch of other partitions. In that case a tick removes the registration once the session has ended.
    pub(crate) fn unsubscribe(&self, queue: &UpdateQueue<EntryId>) {
        if let Some(mut state) = self.state.try_lock() {
            state.waiters.consumers.remove(queue);
        }
    }

    /// The number of consumers' fetches and fetch sessions that are registered with this partition.
    pub fn consumer_registrations(&self) -> usize {
        self.state.lock().waiters.readers_count()
    }
}

/// Whether the read has no records whatever its byte limits. An offset above the high watermark does not count,
/// because a truncation may put it out of range.
fn has_caught_up(request: &ReadRequest, read: &PartitionRead) -> bool {
    let upper = match request.isolation {
        Isolation::ReadUncommitted => read.high_watermark,
        Isolation::ReadCommitted => read.last_stable,
    };
    (upper..=read.high_watermark).contains(&request.offset.as_end())
        && read.records.bytes == 0
        && read.divergence.is_none()
}

impl State {
    /// Queues the partition in its fetch sessions if it has changed since their idle reads. It wakes no fetch, because
    /// [`Waiters`](super::waiters::Waiters) does that for the urgent changes.
    #[inline]
    pub(super) fn notify_idle_sessions(&mut self) {
        if self.waiters.seen_by_idle.is_some() {
            self.notify_if_changed();
        }
    }

    #[inline(never)] // Every release of the lock would get a copy.
    fn notify_if_changed(&mut self) {
        if self.waiters.seen_by_idle != self.visible() {
            self.waiters.notify_consumers(Urgency::Later, &mut Outbox::new());
        }
    }

    /// `None` if the replica is out of service or needs a repair. Then each fetch must read it.
    #[inline]
    fn visible(&self) -> Option<VisibleState> {
        let Phase::Serving(serving) = &self.phase else { return None };
        let is_leader = match serving.role {
            Role::Leader(_) => true,
            Role::Follower(_) => false,
            Role::Unassigned { .. } => return None,
        };
        let is_sound = self.repair.discard.is_none()
            && self.repair.incomplete_leader_epoch != Some(self.image.leader_epoch)
            && serving.log.damage().is_none()
            && (serving.tier.is_none() || serving.check_restored().is_ok());
        is_sound.then(|| VisibleState {
            is_leader,
            partition_epoch: self.image.partition_epoch,
            latest_epoch: serving.log.latest_epoch(),
            log_start: serving.log_start(),
            local_start: serving.log.log_start(),
            high_watermark: serving.high_watermark(),
        })
    }
}

impl Interest for EntryId {
    type Session = UpdateQueue<Self>;

    fn notify(&self, session: &Self::Session, is_new: bool, urgency: Urgency, out: &mut Outbox) {
        session.notify(is_new.then_some(*self), urgency, out);
    }
}
