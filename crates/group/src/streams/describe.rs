//! Handles StreamsGroupDescribe requests.

use super::assignor;
use super::refusal::Refusal;
use super::state::StreamsGroup;
use super::task_offsets::Offsets;
use super::tasks::{Role, Task, by_subtopology};
use crate::api::Response;
use crate::{ClusterView, Groups, Turn};
use headwater_protocol::messages::streams_group_describe::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse, Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use headwater_protocol::messages::streams_group_records as records;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};

/// The `TopologyDescriptionStatus` of a broker that stores no descriptions.
const NOT_STORED: i8 = 1;

impl Groups {
    pub(crate) fn streams_group_describe(
        &self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: StreamsGroupDescribeRequest,
    ) {
        let groups = request.group_ids.into_iter().map(|group_id| {
            let found = match turn.world.streams_settings(&group_id).is_enabled {
                true => self.find_streams_group(&group_id, false),
                false => Err(Refusal::Disabled),
            };
            let described = match found {
                _ if group_id.is_empty() => DescribedGroup {
                    error_code: ErrorCode::InvalidGroupId.code(),
                    ..Default::default()
                },
                Ok(group) => {
                    let mut described =
                        group.map(|group| group.describe(turn.world)).unwrap_or_default();
                    if request.include_topology_description {
                        described.topology_description_status = NOT_STORED;
                    }
                    described
                }
                Err(refusal) => DescribedGroup {
                    error_code: refusal.code().code(),
                    error_message: Some(refusal.to_string().into()),
                    ..Default::default()
                },
            };
            DescribedGroup { group_id, ..described }
        });
        let response =
            StreamsGroupDescribeResponse { groups: groups.collect(), ..Default::default() };
        turn.reply(ticket, Response::StreamsGroupDescribe(response));
    }
}

impl StreamsGroup {
    fn describe(&self, cluster: &dyn ClusterView) -> DescribedGroup {
        let members = self.members().map(|(id, member, metadata)| Member {
            member_id: id.clone(),
            member_epoch: member.current().epoch,
            instance_id: metadata.instance_id.clone(),
            rack_id: metadata.rack_id.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            topology_epoch: metadata.topology_epoch,
            process_id: metadata.process_id.clone(),
            user_endpoint: metadata.user_endpoint.as_ref().map(|it| Endpoint {
                host: it.host.clone(),
                port: it.port,
                ..Default::default()
            }),
            client_tags: pairs(&metadata.client_tags),
            task_offsets: offsets(&member.offsets.reached),
            task_end_offsets: offsets(&member.offsets.ends),
            assignment: assignment(member.current().assigned.keys()),
            target_assignment: assignment(member.target().into_iter().flatten()),
            ..Default::default()
        });
        let topology = self.topology.as_ref().map(|topology| {
            let mut all: Vec<_> =
                topology.subtopologies.iter().map(|one| subtopology(one, cluster)).collect();
            all.sort_by(|one, other| one.subtopology_id.cmp(&other.subtopology_id));
            Topology { epoch: topology.epoch, subtopologies: Some(all), ..Default::default() }
        });
        DescribedGroup {
            group_state: self.state().into(),
            group_epoch: self.epoch(),
            assignment_epoch: self.assignment_epoch(),
            topology,
            members: members.collect(),
            assignor_name: Some(Str::from_static(assignor::NAME)),
            ..Default::default()
        }
    }
}

fn assignment<'a>(tasks: impl Iterator<Item = &'a Task> + Clone) -> Assignment {
    let ids =
        |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions, ..Default::default() };
    let of = |role| by_subtopology(role, tasks.clone()).map(ids).collect();
    Assignment {
        active_tasks: of(Role::Active),
        standby_tasks: of(Role::Standby),
        ..Default::default()
    }
}

fn offsets(offsets: &Offsets) -> Vec<TaskOffset> {
    let each = offsets.iter().map(|(task, &offset)| TaskOffset {
        subtopology_id: task.subtopology.clone(),
        partition: task.partition,
        offset,
        ..Default::default()
    });
    each.collect()
}

fn subtopology(one: &records::Subtopology, cluster: &dyn ClusterView) -> Subtopology {
    let sorted = |names: &[Str]| {
        let mut names = names.to_vec();
        names.sort();
        names
    };
    let topics = |topics: &[records::TopicInfo]| {
        let described = topics.iter().map(|topic| TopicInfo {
            name: topic.name.clone(),
            partitions: cluster
                .topic(&topic.name)
                .map_or(topic.partitions, |found| found.partitions),
            replication_factor: topic.replication_factor,
            topic_configs: pairs(&topic.topic_configs),
            ..Default::default()
        });
        let mut described: Vec<_> = described.collect();
        described.sort_by(|one, other| one.name.cmp(&other.name));
        described
    };
    Subtopology {
        subtopology_id: one.subtopology_id.clone(),
        source_topics: sorted(&one.source_topics),
        repartition_sink_topics: sorted(&one.repartition_sink_topics),
        state_changelog_topics: topics(&one.state_changelog_topics),
        repartition_source_topics: topics(&one.repartition_source_topics),
        ..Default::default()
    }
}

fn pairs(pairs: &[records::KeyValue]) -> Vec<KeyValue> {
    pairs
        .iter()
        .map(|it| KeyValue { key: it.key.clone(), value: it.value.clone(), ..Default::default() })
        .collect()
}
