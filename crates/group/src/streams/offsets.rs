//! Validates the sender of an offset commit or fetch in a streams group.

use super::StreamsGroup;
use super::tasks::{Role, Task};
use crate::consumer::MEMBER_EPOCHS_FROM;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_types::ErrorCode;

impl StreamsGroup {
    /// Checks that the sender may commit all partitions in the request. A member with a stale epoch may commit for the
    /// tasks that it has owned since that epoch.
    pub(crate) fn check_commit(
        &self,
        request: &OffsetCommitRequest,
        api_version: i16,
    ) -> Result<(), ErrorCode> {
        let received = request.generation_id_or_member_epoch;
        // An admin client may commit while the group is empty.
        if received < 0 && self.is_empty() {
            return Ok(());
        }
        let current =
            self.member(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?.0.current();
        if api_version < MEMBER_EPOCHS_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let is_own = |topic: &str, partition: i32| {
            let mut tasks = self.subtopologies_reading(topic).map(|id| Task {
                role: Role::Active,
                subtopology: id.clone(),
                partition,
            });
            tasks.any(|task| current.assignment_epoch(&task).is_some_and(|epoch| received >= epoch))
        };
        let are_own = || {
            request.topics.iter().all(|topic| {
                topic.partitions.iter().all(|it| is_own(&topic.name, it.partition_index))
            })
        };
        (received == current.epoch || received < current.epoch && are_own())
            .then_some(())
            .ok_or(ErrorCode::StaleMemberEpoch)
    }

    /// Checks that the member sends its current epoch. A request without member id and epoch is always allowed.
    pub(crate) fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member_id.is_none() && epoch < 0 {
            return Ok(());
        }
        let (member, _) =
            self.member(member_id.unwrap_or_default()).ok_or(ErrorCode::UnknownMemberId)?;
        (member.current().epoch == epoch).then_some(()).ok_or(ErrorCode::StaleMemberEpoch)
    }
}
