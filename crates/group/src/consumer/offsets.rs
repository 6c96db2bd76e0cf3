//! Who may commit and fetch offsets of a consumer group.

use super::ConsumerGroup;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_types::{ErrorCode, PartitionIndex, TopicPartition};

/// The first version of OffsetCommit that members of the consumer protocol may use: older ones do not
/// tell them how to go on when they are refused.
pub(crate) const EPOCHS_FROM: i16 = 9;

impl ConsumerGroup {
    /// Whether the sender may commit all that the request names.
    ///
    /// A member that has not seen its newest epoch yet may still commit what it has had since the
    /// epoch that it names (KIP-1251).
    ///
    /// # Errors
    /// The sender is no member, or it names a partition that is not its own any more, or not yet
    /// again.
    pub(crate) fn check_commit(
        &self,
        request: &OffsetCommitRequest,
        api_version: i16,
    ) -> Result<(), ErrorCode> {
        let named = request.generation_id_or_member_epoch;
        // Administrators, and consumers that assign themselves.
        if named < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self.member(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        let is_classic = member.classic().is_some();
        if !is_classic && api_version < EPOCHS_FROM {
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
        Err(stale(is_classic))
    }

    /// Whether a member may ask for offsets; one that does not name itself may.
    ///
    /// # Errors
    /// The member is none, or not in that epoch.
    pub(crate) fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        let member = match member_id {
            None if epoch < 0 => return Ok(()),
            named => self.member(named.unwrap_or_default()).ok_or(ErrorCode::UnknownMemberId)?,
        };
        if epoch == member.epoch() { Ok(()) } else { Err(stale(member.classic().is_some())) }
    }
}

fn stale(is_classic: bool) -> ErrorCode {
    if is_classic { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}
