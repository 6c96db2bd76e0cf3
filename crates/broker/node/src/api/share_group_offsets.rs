//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.
//!
//! The share coordinators have the start offsets, and the partition leaders have the end offsets. Changes go through
//! the group coordinator, which keeps the group empty meanwhile.

use super::share_group_heartbeat::refusal;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{send_to_groups_then, send_to_share_group};
use crate::share_state::{query_leaders, respond_as_leader, submit_state_ops};
use headwater_group::{Api, Response};
use headwater_protocol::Refuse;
use headwater_protocol::extension::share::{ShareProgress, is_addressed_to_leader};
use headwater_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use headwater_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
};
use headwater_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup as Group,
    DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use headwater_protocol::wire::Str;
use headwater_share::{ShareKey, StateOp, StateResult};
use headwater_types::{ErrorCode, PartitionIndex, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of groups, topics and partitions in one request.
const ITEMS_MAX: usize = 100_000;

/// The memory of one of them while the request is handled. A memory limit lowers their number.
const ITEM_BYTES: usize = 512;

/// The partitions of one group, by topic name.
type PartitionsByTopic = BTreeMap<Str, BTreeSet<i32>>;

/// A share group's id, and the partitions or the error that its group coordinator returned.
type GroupPartitions = (Str, Result<Vec<TopicPartition>, ErrorCode>);

pub(super) fn describe(
    call: &mut Call<'_>,
    request: DescribeShareGroupOffsetsRequest,
) -> HandlerResult<DescribeShareGroupOffsetsResponse> {
    if is_addressed_to_leader(&request.unknown_tagged_fields) {
        return respond_as_leader(call, request);
    }
    let (mut groups, mut whole, mut capacity) = (Vec::new(), Vec::new(), items_max(call));
    for (group_id, named) in deduplicate(request).into_iter().take(ITEMS_MAX) {
        match (refusal(call, Operation::Describe, &group_id), named) {
            (Some((error, message)), _) => groups.push(refused_group(group_id, error, message)),
            (None, Some(named)) => {
                groups.push(without_offsets(call, group_id, named, &mut capacity))
            }
            (None, None) => whole.push(group_id),
        }
    }
    send_to_groups_then(
        call,
        Operation::Describe,
        whole,
        Api::ShareGroupPartitions,
        known_partitions,
        move |call, known| {
            for (group_id, partitions) in known {
                groups.push(match partitions {
                    Ok(all) => without_offsets(call, group_id, visible(call, &all), &mut capacity),
                    Err(error) => refused_group(group_id, error, None),
                });
            }
            add_offsets(call, groups)
        },
    )
}

/// Merges entries that name the same group. A value of `None` means that all of the group's partitions are requested.
fn deduplicate(
    request: DescribeShareGroupOffsetsRequest,
) -> BTreeMap<Str, Option<PartitionsByTopic>> {
    let mut groups: BTreeMap<Str, Option<PartitionsByTopic>> = BTreeMap::new();
    for group in request.groups {
        let named = groups.entry(group.group_id).or_insert_with(|| Some(PartitionsByTopic::new()));
        let Some(topics) = group.topics else {
            *named = None;
            continue;
        };
        if let Some(named) = named {
            for topic in topics {
                named.entry(topic.topic_name).or_default().extend(topic.partitions);
            }
        }
    }
    groups
}

fn known_partitions(response: Response) -> Vec<GroupPartitions> {
    match response {
        Response::ShareGroupPartitions(groups) => groups,
        _ => Vec::new(),
    }
}

/// The partitions of the topics that exist and that the sender may describe.
fn visible(call: &Call<'_>, partitions: &[TopicPartition]) -> PartitionsByTopic {
    let topics = partitions.chunk_by(|one, next| one.topic == next.topic).filter_map(|same| {
        let name = Str::from(&*call.view.image.topic(same.first()?.topic)?.name);
        let indexes: BTreeSet<i32> = same.iter().map(|it| it.partition.0).collect();
        call.would_allow(Operation::Describe, Resource::Topic(&name)).then_some((name, indexes))
    });
    topics.collect()
}

/// Builds a group's response with -1 for each start offset. As in Kafka, an unknown partition is not an error.
fn without_offsets(
    call: &Call<'_>,
    group_id: Str,
    named: PartitionsByTopic,
    capacity: &mut usize,
) -> Group {
    let items: usize = named.values().map(|indexes| indexes.len() + 1).sum();
    let Some(left) = capacity.checked_sub(items) else {
        return refused_group(group_id, ErrorCode::PolicyViolation, Some(limit_text(call)));
    };
    *capacity = left;
    let topics = named.into_iter().map(|(topic_name, indexes)| {
        let (id, error) = match call.allows(Operation::Describe, Resource::Topic(&topic_name)) {
            true => (call.view.image.topic_id(&topic_name), ErrorCode::None),
            false => (None, ErrorCode::TopicAuthorizationFailed),
        };
        let partition = |partition_index| Partition {
            partition_index,
            start_offset: -1,
            leader_epoch: -1,
            error_code: error.code(),
            ..Default::default()
        };
        let partitions = indexes.into_iter().map(partition).collect();
        Topic { topic_name, topic_id: id.unwrap_or_default(), partitions, ..Default::default() }
    });
    Group { group_id, topics: topics.collect(), ..Default::default() }
}

fn refused_group(group_id: Str, error: ErrorCode, error_message: Option<Str>) -> Group {
    Group { group_id, error_code: error.code(), error_message, ..Default::default() }
}

/// Fills in the start offsets and lags. Queries the share coordinators, and then the leaders of the partitions that
/// have share state.
fn add_offsets(
    call: &mut Call<'_>,
    mut groups: Vec<Group>,
) -> HandlerResult<DescribeShareGroupOffsetsResponse> {
    let mut keys = Vec::new();
    each_partition(&mut groups, |key, _| {
        let topic = call.view.image.topic(key.partition.topic);
        if topic.is_some_and(|topic| topic.partition(key.partition.partition).is_some()) {
            keys.push(key);
        }
    });
    let ops = keys.iter().map(|key| (key.clone(), StateOp::Summary)).collect();
    submit_state_ops(call, ops, move |call, results| {
        let states: BTreeMap<ShareKey, StateResult> = keys.into_iter().zip(results).collect();
        let stored = states.iter().filter(|(_, state)| matches!(state, Ok(Some(_))));
        let stored: Vec<ShareKey> = stored.map(|(key, _)| key.clone()).collect();
        query_leaders(call, stored.clone(), move |_, results| {
            let answered =
                stored.into_iter().zip(results).filter_map(|(key, it)| Some((key, it.ok()?)));
            let progress: BTreeMap<ShareKey, ShareProgress> = answered.collect();
            each_partition(&mut groups, |key, partition| {
                fill(partition, states.get(&key), progress.get(&key))
            });
            HandlerResult::Now(DescribeShareGroupOffsetsResponse { groups, ..Default::default() })
        })
    })
}

fn each_partition(groups: &mut [Group], mut visit: impl FnMut(ShareKey, &mut Partition)) {
    for group in groups {
        let group_id: Arc<str> = Arc::from(&*group.group_id);
        for topic in &mut group.topics {
            for response in &mut topic.partitions {
                let index = PartitionIndex(response.partition_index);
                let partition = TopicPartition { topic: topic.topic_id, partition: index };
                visit(ShareKey { group: Arc::clone(&group_id), partition }, response);
            }
        }
    }
}

/// Fills in a partition's start offset and lag. Without `progress` from the partition leader, the lag stays -1.
fn fill(response: &mut Partition, state: Option<&StateResult>, progress: Option<&ShareProgress>) {
    match state {
        None | Some(Ok(None)) => {}
        Some(Err(error)) => response.error_code = error.code(),
        Some(Ok(Some(state))) => {
            response.start_offset = state.start.0;
            response.leader_epoch = state.leader_epoch.0;
            if let Some(progress) = progress {
                match state.is_hidden(progress.end_offset) {
                    true => response.start_offset = -1,
                    false => response.lag = state.lag(progress.end_offset).unwrap_or(-1),
                }
                progress.add_to(&mut response.unknown_tagged_fields);
            }
        }
    }
}

pub(super) fn alter(
    call: &mut Call<'_>,
    mut request: AlterShareGroupOffsetsRequest,
) -> HandlerResult<AlterShareGroupOffsetsResponse> {
    let group = request.group_id.clone();
    let items = request.topics.iter().map(|topic| topic.partitions.len() + 1).sum();
    if let Some((error, message)) = refusal(call, Operation::Read, &group).or(too_many(call, items))
    {
        return HandlerResult::Now(request.refused(error, message));
    }
    let mut denied = Vec::new();
    request.topics.retain(|topic| {
        let is_allowed = call.allows(Operation::Read, Resource::Topic(&topic.topic_name));
        if !is_allowed {
            let partitions =
                topic.partitions.iter().map(|it| AlterShareGroupOffsetsResponsePartition {
                    partition_index: it.partition_index,
                    error_code: ErrorCode::TopicAuthorizationFailed.code(),
                    ..Default::default()
                });
            denied.push(AlterShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            });
        }
        is_allowed
    });
    send_to_share_group(call, &group, Api::AlterShareGroupOffsets(request), move |response| {
        let Response::AlterShareGroupOffsets(mut response) = response else { return None };
        if response.error_code == ErrorCode::None.code() {
            response.responses.extend(denied);
        }
        Some(response)
    })
}

pub(super) fn delete(
    call: &mut Call<'_>,
    mut request: DeleteShareGroupOffsetsRequest,
) -> HandlerResult<DeleteShareGroupOffsetsResponse> {
    let (group, items) = (request.group_id.clone(), request.topics.len());
    if let Some((error, message)) =
        refusal(call, Operation::Delete, &group).or(too_many(call, items))
    {
        return HandlerResult::Now(request.refused(error, message));
    }
    let mut denied = Vec::new();
    request.topics.retain(|topic| {
        let is_allowed = call.allows(Operation::Read, Resource::Topic(&topic.topic_name));
        if !is_allowed {
            denied.push(DeleteShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name.clone(),
                error_code: ErrorCode::TopicAuthorizationFailed.code(),
                ..Default::default()
            });
        }
        is_allowed
    });
    send_to_share_group(call, &group, Api::DeleteShareGroupOffsets(request), move |response| {
        let Response::DeleteShareGroupOffsets(mut response) = response else { return None };
        if response.error_code == ErrorCode::None.code() {
            response.responses.extend(denied);
        }
        Some(response)
    })
}

fn items_max(call: &Call<'_>) -> usize {
    call.node.clients.response_items_max(ITEM_BYTES, ITEMS_MAX)
}

fn limit_text(call: &Call<'_>) -> Str {
    format!("A request may cover {} topics and partitions.", items_max(call)).into()
}

fn too_many(call: &Call<'_>, items: usize) -> Option<(ErrorCode, Option<Str>)> {
    (items > items_max(call)).then(|| (ErrorCode::PolicyViolation, Some(limit_text(call))))
}
