//! StreamsGroupDescribe: the groups of Kafka Streams applications (KIP-1071).

use super::{GroupDescription, GroupMember, GroupState, GroupType};
use crate::core::admin::{PartitionKey, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Refusal};
use headwater_protocol::messages::streams_group_describe::{
    Assignment, DescribedGroup, Member, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    Subtopology,
};

/// Describes streams groups, and returns the wire protocol's structs unconverted. A group of another type gets
/// GROUP_ID_NOT_FOUND.
#[derive(Clone, Debug, Default)]
pub struct DescribeStreamsGroups {
    /// The groups to describe.
    pub groups: Vec<String>,
}

impl Operation for DescribeStreamsGroups {
    type Key = String;
    type Value = DescribedGroup;
    type Request = StreamsGroupDescribeRequest;

    keyed_by_group!();

    fn request(&self, keys: &[String], _: i16) -> Result<Self::Request, &'static str> {
        Ok(StreamsGroupDescribeRequest {
            group_ids: keys.iter().map(|group| text(group)).collect(),
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _: &[String],
        response: StreamsGroupDescribeResponse,
        _: i16,
    ) -> Answers<Self> {
        let each = response.groups.into_iter().map(|mut group| {
            let message = group.error_message.take();
            key_result(
                self,
                group.group_id.to_string(),
                group.error_code,
                message.as_deref(),
                group,
            )
        });
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}

/// Presents a streams group as a consumer group. An active task with partition N is shown as partition N of each of its
/// source topics. If those topics differ in partition count, some of the listed partitions do not exist.
impl From<DescribedGroup> for GroupDescription {
    fn from(group: DescribedGroup) -> Self {
        let subtopologies =
            group.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
        let partitions = |assignment: &Assignment| {
            let mut all = Vec::new();
            for tasks in &assignment.active_tasks {
                let own =
                    subtopologies.iter().filter(|one| one.subtopology_id == tasks.subtopology_id);
                for topic in own.flat_map(sources) {
                    all.extend(
                        tasks
                            .partitions
                            .iter()
                            .map(|partition| PartitionKey::new(&topic, *partition)),
                    );
                }
            }
            all.sort();
            all
        };
        let member = |member: &Member| GroupMember {
            id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            epoch: Some(member.member_epoch),
            topics: subtopologies.iter().flat_map(sources).collect(),
            assignment: partitions(&member.assignment),
            target: Some(partitions(&member.target_assignment)),
            rack: member.rack_id.as_deref().map(str::to_owned),
            instance_id: member.instance_id.as_deref().map(str::to_owned),
            topic_regex: None,
        };
        Self {
            group: group.group_id.to_string(),
            kind: GroupType::Streams,
            protocol_type: "streams".to_owned(),
            state: GroupState::from_name(&group.group_state),
            assignor: "sticky".to_owned(),
            epoch: Some(group.group_epoch),
            assignment_epoch: Some(group.assignment_epoch),
            members: group.members.iter().map(member).collect(),
        }
    }
}

fn sources(one: &Subtopology) -> impl Iterator<Item = String> {
    let repartitioned = one.repartition_source_topics.iter().map(|topic| &topic.name);
    one.source_topics.iter().chain(repartitioned).map(ToString::to_string)
}
