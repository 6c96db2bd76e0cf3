//! OffsetFetch: returns the committed offsets of groups.
//!
//! The coordinator uses the multi-group layout of version 8 and later. An older request is converted to that layout,
//! and its response is converted back.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_shards};
use headwater_group::Api;
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, TopicId};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The first OffsetFetch version that can request several groups.
const GROUPS_FROM: i16 = 8;
/// First version that names topics by id alone.
const BY_ID_FROM: i16 = 10;
/// First version with a group-level error code.
const GROUP_ERROR_FROM: i16 = 2;

/// The maximum number of partitions, and of groups, in one request. Each takes many times more bytes in the response
/// than in the request.
const RESPONSE_ITEMS_MAX: usize = 1_000_000;
/// The memory of one of them while the response is built.
const ITEM_BYTES: usize = 128;

pub(super) fn handle(
    call: &mut Call<'_>,
    mut request: OffsetFetchRequest,
) -> HandlerResult<OffsetFetchResponse> {
    let groups = match call.api_version >= GROUPS_FROM {
        true => std::mem::take(&mut request.groups),
        false => vec![single_group(&mut request)],
    };
    let groups = deduplicate(groups);
    // Keep the requested partitions, because old versions must repeat a group-level error on each of them. Otherwise
    // the client would assume that nothing was committed, and reset its position.
    let asked_at_first = match groups.first() {
        Some(group) if call.api_version < GROUP_ERROR_FROM => group.topics.clone(),
        Some(_) | None => None,
    };
    let mut capacity = call.node.clients.response_items_max(ITEM_BYTES, RESPONSE_ITEMS_MAX);
    let mut results = Vec::new();
    // The topics that were already rejected, for each group that goes to the coordinator.
    let mut refused: BTreeMap<Str, Vec<OffsetFetchResponseTopics>> = BTreeMap::new();
    let mut requested: BTreeMap<i32, Vec<OffsetFetchRequestGroup>> = BTreeMap::new();
    for mut group in groups.into_iter().take(RESPONSE_ITEMS_MAX) {
        let partitions = group.topics.iter().flatten().map(|topic| topic.partition_indexes.len());
        let partitions: usize = partitions.sum();
        let refusal = if !call.allows(Operation::Describe, Resource::Group(&group.group_id)) {
            Some(ErrorCode::GroupAuthorizationFailed)
        } else if partitions > capacity {
            Some(ErrorCode::PolicyViolation)
        } else {
            None
        };
        if let Some(error) = refusal {
            results.push(OffsetFetchResponseGroup {
                group_id: group.group_id,
                error_code: error.code(),
                ..OffsetFetchResponseGroup::default()
            });
            continue;
        }
        capacity -= partitions;
        if let Some(topics) = group.topics.take() {
            let refused = refused.entry(group.group_id.clone()).or_default();
            let known = topics.into_iter().filter_map(|topic| resolve_topic(call, topic, refused));
            group.topics = Some(known.collect());
        }
        requested.entry(call.group_partition(&group.group_id)).or_default().push(group);
    }
    let require_stable = request.require_stable;
    let api = |groups| {
        let request = OffsetFetchRequest { groups, require_stable, ..Default::default() };
        Api::OffsetFetch(request)
    };
    let requested =
        requested.into_iter().map(|(partition, groups)| (partition, api(groups))).collect();
    send_to_shards(call, requested, move |call, responses| {
        for response in responses.into_iter().filter_map(response_of!(OffsetFetch)) {
            for mut group in response.groups {
                if group.error_code == ErrorCode::None.code() {
                    // In versions that identify topics by id, omit a deleted topic, because it no longer has an id.
                    let is_told = |id: TopicId| call.api_version < BY_ID_FROM || !id.is_zero();
                    group.topics.retain(|topic| {
                        is_told(topic.topic_id)
                            && call.would_allow(Operation::Describe, Resource::Topic(&topic.name))
                    });
                    group.topics.extend(refused.remove(&group.group_id).unwrap_or_default());
                }
                results.push(group);
            }
        }
        if call.api_version >= GROUPS_FROM {
            return Some(OffsetFetchResponse { groups: results, ..OffsetFetchResponse::default() });
        }
        results.pop().map(|mut group| {
            let error = group.error_code;
            if let Some(requested) = asked_at_first.filter(|_| error != ErrorCode::None.code()) {
                group.topics =
                    requested.into_iter().map(|topic| refused_topic(topic, error)).collect();
            }
            single_group_response(call.api_version, group)
        })
    })
}

/// Deduplicates the requested groups and partitions. Kafka responds to every duplicate, which lets a small request
/// cause a huge response. Clients look results up by key, so they see no difference.
fn deduplicate(groups: Vec<OffsetFetchRequestGroup>) -> Vec<OffsetFetchRequestGroup> {
    let mut all: BTreeMap<Str, OffsetFetchRequestGroup> = BTreeMap::new();
    for group in groups {
        match all.entry(group.group_id.clone()) {
            Entry::Vacant(entry) => {
                entry.insert(group);
            }
            Entry::Occupied(mut first) => match (&mut first.get_mut().topics, group.topics) {
                (Some(topics), Some(more)) => topics.extend(more),
                // A missing topic list means all topics.
                (topics, _) => *topics = None,
            },
        }
    }
    let mut groups: Vec<_> = all.into_values().collect();
    for requested in groups.iter_mut().filter_map(|group| group.topics.as_mut()) {
        let mut topics: BTreeMap<(TopicId, Str), BTreeSet<i32>> = BTreeMap::new();
        for topic in std::mem::take(requested) {
            topics.entry((topic.topic_id, topic.name)).or_default().extend(topic.partition_indexes);
        }
        let topics = topics.into_iter().map(|((topic_id, name), partitions)| {
            let partition_indexes = partitions.into_iter().collect();
            OffsetFetchRequestTopics { name, topic_id, partition_indexes, ..Default::default() }
        });
        *requested = topics.collect();
    }
    groups
}

/// Resolves a topic's name and id, if the sender may describe it. Otherwise its error goes into `refused`.
fn resolve_topic(
    call: &Call<'_>,
    mut topic: OffsetFetchRequestTopics,
    refused: &mut Vec<OffsetFetchResponseTopics>,
) -> Option<OffsetFetchRequestTopics> {
    let image = &call.view.image;
    let error = if call.api_version >= BY_ID_FROM {
        match image.topic(topic.topic_id) {
            Some(found) => {
                topic.name = Str::from(&*found.name);
                None
            }
            None => Some(ErrorCode::UnknownTopicId),
        }
    } else {
        // An unknown topic name is not an error, because a client may fetch the offsets of a deleted topic.
        topic.topic_id = image.topic_id(&topic.name).unwrap_or_default();
        None
    };
    let hidden = || !call.allows(Operation::Describe, Resource::Topic(&topic.name));
    let error = error.or_else(|| hidden().then_some(ErrorCode::TopicAuthorizationFailed));
    let Some(error) = error else { return Some(topic) };
    refused.push(refused_topic(topic, error.code()));
    None
}

/// A topic result with this error and no offset for each requested partition.
fn refused_topic(topic: OffsetFetchRequestTopics, error_code: i16) -> OffsetFetchResponseTopics {
    let partition = |partition_index: &i32| OffsetFetchResponsePartitions {
        partition_index: *partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::from_static("")),
        error_code,
        ..OffsetFetchResponsePartitions::default()
    };
    OffsetFetchResponseTopics {
        partitions: topic.partition_indexes.iter().map(partition).collect(),
        name: topic.name,
        topic_id: topic.topic_id,
        ..OffsetFetchResponseTopics::default()
    }
}

/// Converts a single-group request (before version 8) to an entry of the multi-group layout.
fn single_group(request: &mut OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topics = request.topics.take().map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        topics.collect()
    });
    OffsetFetchRequestGroup {
        group_id: std::mem::take(&mut request.group_id),
        topics,
        ..OffsetFetchRequestGroup::default()
    }
}

/// Converts one group's result to the single-group response of OffsetFetch versions before 8.
fn single_group_response(api_version: i16, group: OffsetFetchResponseGroup) -> OffsetFetchResponse {
    let partition = |one: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: one.partition_index,
        committed_offset: one.committed_offset,
        committed_leader_epoch: one.committed_leader_epoch,
        metadata: one.metadata,
        error_code: one.error_code,
        ..OffsetFetchResponsePartition::default()
    };
    let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(partition).collect(),
        ..OffsetFetchResponseTopic::default()
    });
    let error_code = if api_version >= GROUP_ERROR_FROM { group.error_code } else { 0 };
    OffsetFetchResponse { topics: topics.collect(), error_code, ..OffsetFetchResponse::default() }
}
