//! Handles OffsetDelete requests.

use super::PendingOffsets;
use crate::api::{Api, Response};
use crate::groups::GroupRef;
use crate::{Groups, Turn};
use headwater_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestTopic, OffsetDeleteResponse,
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};

impl Groups {
    /// OffsetDelete: deletes the offsets of topics that no member subscribes to.
    pub(crate) fn offset_delete(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: OffsetDeleteRequest,
    ) {
        let refusal = match self.find(&request.group_id) {
            Some(GroupRef::Share(_)) | None => Some(ErrorCode::GroupIdNotFound),
            // Reject the request if the members are not consumers, because the coordinator cannot read their
            // subscriptions.
            Some(GroupRef::Classic(group))
                if !group.is_empty() && !group.uses_consumer_protocol() =>
            {
                Some(ErrorCode::NonEmptyGroup)
            }
            Some(GroupRef::Classic(_) | GroupRef::Consumer(_) | GroupRef::Streams(_)) => None,
        };
        if let Some(error) = refusal {
            return turn.reply(ticket, Api::OffsetDelete(request).refuse(error));
        }
        let pending = PendingOffsets::of(turn, |group| group == &*request.group_id);
        let topics = request
            .topics
            .iter()
            .map(|topic| self.delete_offsets_of(turn, &request.group_id, topic, &pending))
            .collect();
        let response = OffsetDeleteResponse { topics, ..Default::default() };
        turn.reply(ticket, Response::OffsetDelete(response));
    }

    fn delete_offsets_of(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        topic: &OffsetDeleteRequestTopic,
        pending: &PendingOffsets<'_>,
    ) -> OffsetDeleteResponseTopic {
        let group = self.groups.get(group_id);
        let outcome = match group.is_some_and(|group| group.members.is_subscribed_to(&topic.name)) {
            true => ErrorCode::GroupSubscribedToTopic,
            false => ErrorCode::None,
        };
        let mut response =
            OffsetDeleteResponseTopic { name: topic.name.clone(), ..Default::default() };
        for partition in topic.partitions.iter().map(|partition| partition.partition_index) {
            let group = self.groups.get(group_id);
            let exists = group
                .is_some_and(|group| group.offsets.get(&topic.name, partition).is_some())
                || pending.has(group_id, &topic.name, partition);
            if exists && outcome == ErrorCode::None {
                turn.emit(self, Self::offset_tombstone(group_id, &topic.name, partition));
            }
            response.partitions.push(OffsetDeleteResponsePartition {
                partition_index: partition,
                error_code: outcome.code(),
            });
        }
        response
    }
}
