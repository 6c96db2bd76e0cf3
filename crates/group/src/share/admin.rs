//! Administrators' requests: listing, describing and deleting share groups, and resetting and deleting their offsets.

use super::assignor;
use super::changes::{Failures, Step, Steps};
use super::refusal::Refusal;
use super::state::{Member, ShareGroup, group_tombstones, partitions_of};
use crate::api::Response;
use crate::consumer::by_topic;
use crate::copy::copy_str;
use crate::{ClusterView, Groups, Turn};
use headwater_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use headwater_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
};
use headwater_protocol::messages::list_groups::ListedGroup;
use headwater_protocol::messages::share_group_describe::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, PartitionIndex, Ticket, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

impl Groups {
    pub(crate) fn listed_share_groups(&self) -> impl Iterator<Item = ListedGroup> {
        self.share_stats().map(|(group_id, state, _)| ListedGroup {
            group_id: group_id.clone(),
            protocol_type: Str::from_static("share"),
            group_state: Str::from_static(state),
            group_type: Str::from_static("share"),
            ..Default::default()
        })
    }

    /// Handles ShareGroupDescribe.
    pub(crate) fn share_group_describe(&self, turn: &mut Turn<'_>, ticket: Ticket, ids: &[Str]) {
        let groups = ids.iter().map(|id| self.describe_share_group(turn.world, id)).collect();
        turn.reply(ticket, Response::ShareGroupDescribe(groups));
    }

    fn describe_share_group(&self, cluster: &dyn ClusterView, group_id: &Str) -> DescribedGroup {
        match check_id(group_id).and_then(|()| self.share_group(group_id)) {
            Ok(group) => DescribedGroup {
                group_id: group_id.clone(),
                group_state: Str::from_static(group.state()),
                group_epoch: group.epoch(),
                assignment_epoch: group.assignment_epoch(),
                assignor_name: Str::from_static(assignor::NAME),
                members: group.members.iter().map(|(id, it)| describe(cluster, id, it)).collect(),
                ..Default::default()
            },
            Err(refusal) => DescribedGroup {
                group_id: group_id.clone(),
                error_code: refusal.code().code(),
                error_message: Some(refusal.to_string().into()),
                ..Default::default()
            },
        }
    }

    /// The partitions in which a share group may have a start offset. That includes partitions marked as initialising,
    /// because a failed offset reset leaves their state in place.
    pub fn share_partitions(&self, group_id: &Str) -> Vec<TopicPartition> {
        let all = self.share_group(group_id).map(ShareGroup::state_partitions).unwrap_or_default();
        all.initialized.union(&all.initializing).copied().collect()
    }

    /// Responds with [`Self::share_partitions`] of each group.
    pub(crate) fn share_group_partitions(
        &self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        ids: Vec<Str>,
    ) {
        let groups = ids.into_iter().map(|group_id| {
            let partitions = self.share_partitions(&group_id);
            (group_id, Ok(partitions))
        });
        turn.reply(ticket, Response::ShareGroupPartitions(groups.collect()));
    }

    /// Handles AlterShareGroupOffsets, and creates the group if it does not exist. With an offset of -1,
    /// `share.auto.offset.reset` decides the start offset.
    pub(crate) fn alter_share_group_offsets(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &AlterShareGroupOffsetsRequest,
    ) {
        if let Err(refusal) = self.begin_offsets_reset(turn, ticket, request) {
            turn.reply(ticket, Response::AlterShareGroupOffsets(refusal.response_to(request)));
        }
    }

    fn begin_offsets_reset(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &AlterShareGroupOffsetsRequest,
    ) -> Result<(), Refusal> {
        let (group_id, cluster) = (&request.group_id, turn.world);
        check_id(group_id)?;
        let group = self.share_group_or_free(turn, group_id)?;
        group.map_or(Ok(()), check_idle)?;
        let deleting = group.map(|it| it.state_partitions().deleting).unwrap_or_default();
        let (starts, response) = check_start_offsets(cluster, request);
        let mut steps = Steps::new();
        if !starts.is_empty() {
            // With a new state epoch, the share coordinator replaces the stored state and fences its earlier writers.
            let state_epoch = self.bump_share_epoch(turn, group_id);
            let topics: BTreeSet<TopicId> = starts.keys().map(|it| it.topic).collect();
            steps = deletions(cluster, topics.intersection(&deleting));
            steps.extend(starts.iter().map(|(&partition, &start)| match start {
                -1 => (partition, Step::Delete),
                _ => (partition, Step::Initialize { state_epoch, start }),
            }));
            self.update_state_partitions(turn, group_id, |state_partitions| {
                state_partitions.initialized.retain(|partition| !starts.contains_key(partition));
                state_partitions.initializing.extend(starts.keys());
                state_partitions.resetting.extend(starts.keys());
                state_partitions.resetting.retain(|partition| starts.get(partition) != Some(&-1));
            });
        }
        let response = Response::AlterShareGroupOffsets(response);
        self.begin_change(turn, [(copy_str(group_id), steps)].into(), Some((ticket, response)));
        Ok(())
    }

    /// Handles a DeleteShareGroupOffsets request.
    pub(crate) fn delete_share_group_offsets(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &DeleteShareGroupOffsetsRequest,
    ) {
        if let Err(refusal) = self.begin_offsets_deletion(turn, ticket, request) {
            turn.reply(ticket, Response::DeleteShareGroupOffsets(refusal.response_to(request)));
        }
    }

    fn begin_offsets_deletion(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &DeleteShareGroupOffsetsRequest,
    ) -> Result<(), Refusal> {
        let group_id = &request.group_id;
        check_id(group_id)?;
        let group = self.share_group(group_id)?;
        check_idle(group)?;
        let (state_partitions, mut topics) = (group.state_partitions().topics(), BTreeSet::new());
        let mut response = DeleteShareGroupOffsetsResponse::default();
        let names: BTreeSet<&Str> = request.topics.iter().map(|it| &it.topic_name).collect();
        for name in names {
            let mut result = DeleteShareGroupOffsetsResponseTopic {
                topic_name: name.clone(),
                ..Default::default()
            };
            match turn.world.topic(name) {
                Some(topic) if state_partitions.contains(&topic.id) => {
                    topics.insert(topic.id);
                    result.topic_id = topic.id;
                }
                found => {
                    result.error_code = ErrorCode::UnknownTopicOrPartition.code();
                    result.error_message = Some(Str::from_static(match found {
                        Some(_) => "There is no offset information to delete.",
                        None => "The topic does not exist.",
                    }));
                }
            }
            response.responses.push(result);
        }
        let steps = self.mark_deleting(turn, group_id, &topics);
        let response = Response::DeleteShareGroupOffsets(response);
        self.begin_change(turn, [(copy_str(group_id), steps)].into(), Some((ticket, response)));
        Ok(())
    }

    /// Marks all topics of an empty share group as deleting, and returns the share coordinator operations that delete
    /// their state. The group is removed once those succeed.
    pub(crate) fn begin_share_group_deletion(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
    ) -> Result<Steps, ErrorCode> {
        let group = self.share_group(group_id).map_err(|refusal| refusal.code())?;
        check_idle(group).map_err(|refusal| refusal.code())?;
        let topics = group.state_partitions().topics();
        Ok(self.mark_deleting(turn, group_id, &topics))
    }

    fn mark_deleting(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        topics: &BTreeSet<TopicId>,
    ) -> Steps {
        self.update_state_partitions(turn, group_id, |state_partitions| {
            state_partitions.mark_deleting(topics)
        });
        deletions(turn.world, topics.iter())
    }

    /// Completes an admin request after its share coordinator operations for `groups` have ended: adds their errors to
    /// the response, and removes deleted groups.
    pub(super) fn complete_share_request(
        &mut self,
        turn: &mut Turn<'_>,
        response: &mut Response,
        groups: &BTreeSet<Str>,
        failures: &Failures,
    ) {
        match response {
            Response::DeleteGroups(response) => {
                for result in response.results.iter_mut().filter(|it| groups.contains(&it.group_id))
                {
                    match failures.get(&result.group_id).and_then(|it| it.values().next()) {
                        Some(error) => {
                            result.error_code = error.code();
                            result.error_message = Some(unconfirmed(*error));
                        }
                        None => {
                            for tombstone in group_tombstones(&result.group_id) {
                                turn.emit(self, tombstone);
                            }
                        }
                    }
                }
            }
            _ => failures.values().for_each(|it| add_errors(response, it)),
        }
    }
}

fn unconfirmed(error: ErrorCode) -> Str {
    format!("The share coordinator did not confirm the change: {}.", error.name()).into()
}

fn add_errors(response: &mut Response, failed: &BTreeMap<TopicId, ErrorCode>) {
    let add = |topic: TopicId, code: &mut i16, message: &mut Option<Str>| {
        if let Some(error) = failed.get(&topic)
            && *code == ErrorCode::None.code()
        {
            *code = error.code();
            *message = Some(unconfirmed(*error));
        }
    };
    match response {
        Response::AlterShareGroupOffsets(response) => {
            for topic in &mut response.responses {
                for it in &mut topic.partitions {
                    add(topic.topic_id, &mut it.error_code, &mut it.error_message);
                }
            }
        }
        Response::DeleteShareGroupOffsets(response) => {
            for it in &mut response.responses {
                add(it.topic_id, &mut it.error_code, &mut it.error_message);
            }
        }
        _ => {}
    }
}

fn check_id(group_id: &str) -> Result<(), Refusal> {
    if group_id.is_empty() { Err(Refusal::NoGroupId) } else { Ok(()) }
}

fn check_idle(group: &ShareGroup) -> Result<(), Refusal> {
    match (group.members.is_empty(), group.change) {
        (false, _) => Err(Refusal::NotEmpty),
        (true, Some(_)) => Err(Refusal::Busy),
        (true, None) => Ok(()),
    }
}

/// Validates an offset reset. Returns the valid start offsets, and the response to send if the reset succeeds. If a
/// partition is listed twice, its last offset wins.
fn check_start_offsets(
    cluster: &dyn ClusterView,
    request: &AlterShareGroupOffsetsRequest,
) -> (BTreeMap<TopicPartition, i64>, AlterShareGroupOffsetsResponse) {
    let mut requested: BTreeMap<&Str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in &request.topics {
        let offsets = topic.partitions.iter().map(|it| (it.partition_index, it.start_offset));
        requested.entry(&topic.topic_name).or_default().extend(offsets);
    }
    let (mut starts, mut response) = (BTreeMap::new(), AlterShareGroupOffsetsResponse::default());
    for (name, offsets) in requested {
        let (topic, count) =
            cluster.topic(name).map(|it| (it.id, it.partitions)).unwrap_or_default();
        let mut partitions = Vec::new();
        for (index, start) in offsets {
            let (error, message) = if !(0..count).contains(&index) {
                (ErrorCode::UnknownTopicOrPartition, Some("The partition does not exist."))
            } else if start < -1 {
                (ErrorCode::InvalidRequest, Some("The start offset must be -1 or more."))
            } else {
                starts.insert(TopicPartition { topic, partition: PartitionIndex(index) }, start);
                (ErrorCode::None, None)
            };
            partitions.push(AlterShareGroupOffsetsResponsePartition {
                partition_index: index,
                error_code: error.code(),
                error_message: message.map(Str::from_static),
                ..Default::default()
            });
        }
        response.responses.push(AlterShareGroupOffsetsResponseTopic {
            topic_name: name.clone(),
            topic_id: topic,
            partitions,
            ..Default::default()
        });
    }
    (starts, response)
}

fn deletions<'a>(cluster: &dyn ClusterView, topics: impl Iterator<Item = &'a TopicId>) -> Steps {
    let partitions = topics.flat_map(|topic| partitions_of(cluster, *topic));
    partitions.map(|partition| (partition, Step::Delete)).collect()
}

/// Describes a member for ShareGroupDescribe. Its assignment omits topics that no longer exist.
fn describe(cluster: &dyn ClusterView, member_id: &Str, member: &Member) -> DescribedMember {
    let topics = by_topic(&member.assigned()).into_iter().filter_map(|(topic_id, partitions)| {
        let topic_name = cluster.topic_name(topic_id)?;
        Some(TopicPartitions { topic_id, topic_name, partitions, ..Default::default() })
    });
    let metadata = member.metadata.clone().unwrap_or_default();
    DescribedMember {
        member_id: member_id.clone(),
        rack_id: metadata.rack_id,
        member_epoch: member.epoch(),
        client_id: metadata.client_id,
        client_host: metadata.client_host,
        subscribed_topic_names: metadata.subscribed_topic_names,
        assignment: Assignment { topic_partitions: topics.collect(), ..Default::default() },
        ..Default::default()
    }
}
