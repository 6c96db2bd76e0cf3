//! Lets a consumer read from a replica in its own rack (KIP-392).
//!
//! The leader returns that preferred read replica instead of records. A follower serves only records that it knows to
//! be committed, and only while it is in sync. If in doubt, it sends the consumer back to the leader.

use super::{Partition, PartitionError, PartitionRead, ReadRequest, State, check_epoch};
use headwater_metadata::image::Image;
use headwater_replication::Role;
use headwater_types::{BrokerId, LeaderEpoch, Now};

impl Partition {
    /// Reads as leader or as follower. If the leader knows a replica that is nearer to `rack`, it returns that replica
    /// and no records.
    ///
    /// # Errors
    /// As [`Partition::read`].
    pub(crate) fn read_or_redirect(
        &self,
        request: &ReadRequest,
        rack: Option<&str>,
        cluster: &Image,
        now: Now,
    ) -> Result<(PartitionRead, Option<BrokerId>), PartitionError> {
        let is_near = |id: BrokerId| {
            cluster.broker(id).is_some_and(|one| one.is_active() && one.rack.as_deref() == rack)
        };
        let mut state = self.state.lock();
        let State { phase, image, discard, consumed_ms, .. } = &mut *state;
        if let Ok(serving) = phase.serving() {
            match &serving.role {
                Role::Leader(leader)
                    if rack.is_some()
                        && !is_near(self.me)
                        && !serving.is_uploaded(request.offset) =>
                {
                    check_epoch(Some(leader), request.current_epoch)?;
                    if let Some(near) =
                        leader.followers_with(request.offset).find(|id| is_near(*id))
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
                Role::Follower(follower) if image.isr.contains(&self.me) && discard.is_none() => {
                    *consumed_ms = Some(now.monotonic_ms);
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
        drop(state);
        Ok((self.read(request, now)?, None))
    }
}
