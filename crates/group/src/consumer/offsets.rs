//! Validates the sender of an offset commit or fetch in a consumer group.

use super::ConsumerGroup;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_types::{ErrorCode, PartitionIndex, TopicPartition};

/// The first version of OffsetCommit that members with the consumer protocol may use. Older versions lack the error
/// that lets them recover from a rejection.
pub(crate) const MEMBER_EPOCHS_FROM: i16 = 9;

impl ConsumerGroup {
    /// Checks whether the sender may commit all partitions in the request.
    ///
    /// A member with a stale epoch may still commit the partitions that it has owned since that epoch (KIP-1251).
    ///
    /// # Errors
    /// The sender is not a member, or it has not owned some partition continuously since the request's epoch.
    pub(crate) fn check_commit(
        &self,
        request: &OffsetCommitRequest,
        api_version: i16,
    ) -> Result<(), ErrorCode> {
        let named = request.generation_id_or_member_epoch;
        // An empty group accepts commits without a member epoch. They come from admin clients and from consumers with
        // manual assignment.
        if named < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self.member(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        let is_classic = member.classic().is_some();
        if !is_classic && api_version < MEMBER_EPOCHS_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let current = member.current();
        if named == current.epoch {
            return Ok(());
        }
        let had_since = |partition: &TopicPartition| {
            current.assigned.get(partition).or_else(|| current.revoking.get(partition))
        };
        let partitions = request.topics.iter().flat_map(|topic| {
            let partition =
                |index| TopicPartition { topic: topic.topic_id, partition: PartitionIndex(index) };
            topic.partitions.iter().map(move |it| partition(it.partition_index))
        });
        let is_own = |partition| had_since(&partition).is_some_and(|epoch| named >= *epoch);
        if named < current.epoch && partitions.into_iter().all(is_own) {
            return Ok(());
        }
        Err(stale_epoch_error(is_classic))
    }

    /// Checks whether the sender may fetch offsets. A request without member id and epoch is always allowed.
    ///
    /// # Errors
    /// The member is unknown, or `epoch` is not its current member epoch.
    pub(crate) fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        let member = match member_id {
            None if epoch < 0 => return Ok(()),
            named => self.member(named.unwrap_or_default()).ok_or(ErrorCode::UnknownMemberId)?,
        };
        if epoch == member.epoch() {
            Ok(())
        } else {
            Err(stale_epoch_error(member.classic().is_some()))
        }
    }
}

fn stale_epoch_error(is_classic: bool) -> ErrorCode {
    if is_classic { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}
