//! Handles OffsetFetch requests.
//!
//! A response is sent only after all earlier records are committed. So an offset is stable in the sense of
//! `RequireStable`, unless an open transaction has a newer one.

use super::{CommittedOffset, Offsets, PendingOffsets};
use crate::api::Response;
use crate::groups::GroupRef;
use crate::{ClusterView, Groups, Turn};
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket, Uuid};

impl Groups {
    /// Handles an OffsetFetch request, which may name several groups.
    pub(crate) fn offset_fetch(
        &self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &OffsetFetchRequest,
    ) {
        let mut groups: Vec<_> = request
            .groups
            .iter()
            .map(|group| self.fetch_group_offsets(turn.world, group))
            .collect();
        if request.require_stable {
            let pending = PendingOffsets::of(turn, |_| true);
            groups.iter_mut().for_each(|group| refuse_unstable(group, &pending));
        }
        let response = OffsetFetchResponse { groups, ..Default::default() };
        turn.reply(ticket, Response::OffsetFetch(response));
    }

    /// Returns one group's part of an OffsetFetch response. An unknown group has no offsets, and is not an error.
    fn fetch_group_offsets(
        &self,
        cluster: &dyn ClusterView,
        request: &OffsetFetchRequestGroup,
    ) -> OffsetFetchResponseGroup {
        let mut response =
            OffsetFetchResponseGroup { group_id: request.group_id.clone(), ..Default::default() };
        let (member_id, epoch) = (request.member_id.as_deref(), request.member_epoch);
        let checked = match self.find(&request.group_id) {
            Some(GroupRef::Consumer(members)) => members.check_fetch(member_id, epoch),
            Some(GroupRef::Streams(members)) => members.check_fetch(member_id, epoch),
            Some(GroupRef::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            Some(GroupRef::Classic(_)) | None => Ok(()),
        };
        if let Err(error) = checked {
            response.error_code = error.code();
            return response;
        }
        let none = Offsets::default();
        let offsets = self.groups.get(&request.group_id).map_or(&none, |group| &group.offsets);
        response.topics = match &request.topics {
            Some(topics) => topics.iter().map(|topic| offsets.fetch_topic(topic)).collect(),
            None => offsets.fetch_all(cluster),
        };
        response
    }
}

impl Offsets {
    fn fetch_topic(&self, requested: &OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
        let partitions = requested.partition_indexes.iter().map(|&partition| {
            let known = self.get(&requested.name, partition);
            partition_response(
                partition,
                known.filter(|offset| !offset.has_other_topic_id(requested.topic_id)),
            )
        });
        OffsetFetchResponseTopics {
            name: requested.name.clone(),
            topic_id: requested.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    }

    /// All committed offsets, except those committed before their topic was deleted and recreated.
    fn fetch_all(&self, cluster: &dyn ClusterView) -> Vec<OffsetFetchResponseTopics> {
        let topics = self.topics.iter().map(|(name, partitions)| {
            let topic_id = cluster.topic(name).map_or(Uuid::ZERO, |topic| topic.id);
            let known =
                partitions.iter().filter(|(_, offset)| !offset.has_other_topic_id(topic_id));
            OffsetFetchResponseTopics {
                name: name.clone(),
                topic_id,
                partitions: known
                    .map(|(at, offset)| partition_response(*at, Some(offset)))
                    .collect(),
                ..Default::default()
            }
        });
        topics.filter(|topic| !topic.partitions.is_empty()).collect()
    }
}

fn refuse_unstable(group: &mut OffsetFetchResponseGroup, pending: &PendingOffsets<'_>) {
    for topic in &mut group.topics {
        for partition in &mut topic.partitions {
            let index = partition.partition_index;
            if pending.has(&group.group_id, &topic.name, index) {
                let error_code = ErrorCode::UnstableOffsetCommit.code();
                *partition =
                    OffsetFetchResponsePartitions { error_code, ..partition_response(index, None) };
            }
        }
    }
}

fn partition_response(
    partition: i32,
    offset: Option<&CommittedOffset>,
) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: partition,
        committed_offset: offset.map_or(-1, |one| one.offset),
        committed_leader_epoch: offset.map_or(-1, |one| one.leader_epoch),
        metadata: Some(
            offset.and_then(|one| one.metadata.as_deref()).map_or(Str::new(), Str::from),
        ),
        error_code: ErrorCode::None.code(),
        ..Default::default()
    }
}
