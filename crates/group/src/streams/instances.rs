//! Static members of a streams group. One that leaves temporarily keeps its tasks until its session expires. The next
//! member with its instance id takes its place, without a new group epoch.

use super::reconcile::CurrentAssignment;
use super::refusal::{JOIN_EPOCH, Refusal};
use super::state::{StreamsGroup, member_tombstones, target_value};
use super::tasks::TaskEpochs;
use crate::consumer::member_key;
use crate::deadlines::Deadlines;
use crate::instances::{Admission, Claim, Holder, STATIC_LEAVE_EPOCH};
use crate::record::Record;
use crate::{Groups, Turn};
use headwater_protocol::messages::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use headwater_protocol::messages::streams_group_records::StreamsGroupMemberMetadataValue;
use headwater_protocol::wire::Str;
use std::collections::BTreeMap;

impl Groups {
    /// Handles a static member that leaves temporarily. The tasks that it was revoking are free at once.
    pub(super) fn leave_streams_group_temporarily(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        member_id: &Str,
    ) {
        let Some((member, _)) = self.streams(group_id).and_then(|it| it.member(member_id)) else {
            return;
        };
        let deadlines = Deadlines { revoke_ms: None, ..member.deadlines };
        let mut current = member.current().clone();
        (current.epoch, current.revoking) = (STATIC_LEAVE_EPOCH, TaskEpochs::new());
        let key = member_key(group_id, member_id);
        turn.emit(
            self,
            Record::StreamsGroupCurrentMemberAssignment(key, Some(current.to_record())),
        );
        self.set_streams_deadlines(group_id, member_id, deadlines);
    }

    /// Gives the metadata and the target of a member that is away to its successor.
    ///
    /// The successor begins without tasks, and its first reconciliation step assigns the target. It may run in another
    /// process, and that step checks that no other member there has the same task.
    pub(super) fn replace_streams_member(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        former_id: &Str,
        member_id: &Str,
    ) {
        let Some((former, metadata)) = self.streams(group_id).and_then(|it| it.member(former_id))
        else {
            return;
        };
        let key = || member_key(group_id, member_id);
        if former_id != member_id {
            let (metadata, target) = (metadata.clone(), former.target().map(target_value));
            for tombstone in member_tombstones(group_id, former_id) {
                turn.emit(self, tombstone);
            }
            turn.emit(self, Record::StreamsGroupMemberMetadata(key(), Some(metadata)));
            turn.emit(self, Record::StreamsGroupTargetAssignmentMember(key(), target));
        }
        let current = Some(CurrentAssignment::EMPTY.to_record());
        turn.emit(self, Record::StreamsGroupCurrentMemberAssignment(key(), current));
    }
}

impl StreamsGroup {
    /// Checks the instance id of a heartbeat. Returns the member that the sender replaces.
    pub(super) fn check_instance(
        &self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Option<Str>, Refusal> {
        let Some(instance) = &request.instance_id else { return Ok(None) };
        let claim = Claim {
            instance,
            member: &request.member_id,
            joins: request.member_epoch == JOIN_EPOCH,
        };
        match claim.check(self.holder(request))? {
            Admission::Replaces(former_id) => Ok(Some(former_id)),
            Admission::New | Admission::Holder => Ok(None),
        }
    }

    /// The member that has the instance id of a heartbeat.
    pub(super) fn holder<'a>(
        &'a self,
        request: &'a StreamsGroupHeartbeatRequest,
    ) -> Option<Holder<'a>> {
        let instance = request.instance_id.as_ref()?;
        let sender = self
            .member(&request.member_id)
            .map(|(it, metadata)| (&request.member_id, it, metadata));
        // Try the sender first, so that only a join searches the group.
        let mut candidates = sender.into_iter().chain(self.members());
        let (member, state, _) =
            candidates.find(|(_, _, it)| it.instance_id.as_ref() == Some(instance))?;
        Some(Holder { member, is_replaceable: state.current().epoch == STATIC_LEAVE_EPOCH })
    }

    /// Whether any member runs, as opposed to static members that are away.
    pub(super) fn has_running_member(&self) -> bool {
        self.members().any(|(_, member, _)| member.current().epoch != STATIC_LEAVE_EPOCH)
    }
}

/// Whether a change of a member's metadata needs a new assignment. A static member may come back with another host,
/// client id or endpoint without causing one.
pub(super) fn needs_assignment(
    before: Option<&StreamsGroupMemberMetadataValue>,
    after: &StreamsGroupMemberMetadataValue,
) -> bool {
    match before {
        None => true,
        Some(before) if after.instance_id.is_none() => before != after,
        Some(before) => {
            before.topology_epoch != after.topology_epoch
                || before.rack_id != after.rack_id
                || before.process_id != after.process_id
                || tags(before) != tags(after)
        }
    }
}

/// The order of the tags has no meaning.
fn tags(metadata: &StreamsGroupMemberMetadataValue) -> BTreeMap<&Str, &Str> {
    metadata.client_tags.iter().map(|tag| (&tag.key, &tag.value)).collect()
}
