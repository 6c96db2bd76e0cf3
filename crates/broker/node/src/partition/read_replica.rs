//! Lets a consumer read from a replica in its own rack (KIP-392).
//!
//! The leader returns that preferred read replica instead of records. A follower serves only records that it knows to
//! be committed, and only while it is in sync. If in doubt, it sends the consumer back to the leader.

use super::{Consumer, Partition, PartitionError, PartitionRead, ReadRequest, State, check_epoch};
use headwater_replication::Role;
use headwater_types::{BrokerId, LeaderEpoch};

impl Partition {
    /// Reads as leader or as follower. If the leader knows a replica that is nearer to the consumer, it returns that
    /// replica and no records.
    ///
    /// # Errors
    /// As [`Partition::read`].
    #[inline]
    pub(super) fn read_or_redirect(
        &self,
        state: &mut State,
        request: &ReadRequest,
        consumer: &Consumer<'_>,
    ) -> Result<(PartitionRead, Option<BrokerId>), PartitionError> {
        let Consumer { rack, now, .. } = *consumer;
        let State { phase, image, repair, cache, .. } = &mut *state;
        if consumer.reads_followers
            && let Ok(serving) = phase.serving()
        {
            match &serving.role {
                Role::Leader(leader)
                    if rack.is_some()
                        && !consumer.is_near(self.me)
                        && !serving.is_uploaded(request.offset) =>
                {
                    check_epoch(Some(leader), request.current_epoch)?;
                    if let Some(near) =
                        leader.followers_with(request.offset).find(|id| consumer.is_near(*id))
                    {
                        // Validate the offset with an empty read before redirecting the consumer, because only the
                        // leader may report an invalid offset.
                        let request = ReadRequest { bytes_max: 0, at_least_one: false, ..*request };
                        if let Ok(read) = serving.read(&request) {
                            let near = read.divergence.is_none().then_some(near);
                            return Ok((read, near));
                        }
                    }
                }
                Role::Follower(follower)
                    if image.isr.contains(&self.me) && repair.discard.is_none() =>
                {
                    cache.consumed_ms = Some(now.monotonic_ms);
                    let is_current =
                        [LeaderEpoch::NONE, follower.epoch()].contains(&request.current_epoch);
                    let read = serving.read(request).ok();
                    self.report_damage(&serving.log);
                    // Do not serve from a damaged log, because the damage may hide a transaction's abort marker.
                    let is_sound = serving.log.damage().is_none();
                    let read =
                        read.filter(|read| is_current && is_sound && read.divergence.is_none());
                    return Ok((read.ok_or(PartitionError::NotLeader)?, None));
                }
                Role::Leader(_) | Role::Follower(_) | Role::Unassigned { .. } => {}
            }
        }
        Ok((self.read_as_leader(state, request, now)?, None))
    }

    /// Whether a follower's progress alone may turn it into the consumer's preferred read replica.
    pub(super) fn may_redirect(&self, state: &State, consumer: &Consumer<'_>) -> bool {
        consumer.rack.is_some()
            && state.image.leader == Some(self.me)
            && !consumer.is_near(self.me)
            && state.image.replicas.iter().any(|id| consumer.is_near(*id))
    }
}

impl Consumer<'_> {
    fn is_near(&self, id: BrokerId) -> bool {
        self.cluster
            .broker(id)
            .is_some_and(|one| one.is_active() && one.rack.as_deref() == self.rack)
    }
}
