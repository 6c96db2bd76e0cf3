//! Queries partition leaders for the progress of share groups, and answers such queries from other brokers.
//!
//! The query is a DescribeShareGroupOffsets request with a tagged field. The response lists the partitions in request
//! order.

use super::PeerCallback;
use super::gather::Results;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::node::Node;
use crate::outbox::Outbox;
use crate::peers::{PeerConnection, PeerRequest, PeerResponse};
use crate::waiting::{Condition, wait_for};
use headwater_protocol::extension::share::{ShareProgress, address_to_leader};
use headwater_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest as Request,
    DescribeShareGroupOffsetsRequestGroup as RequestGroup,
    DescribeShareGroupOffsetsRequestTopic as RequestTopic,
    DescribeShareGroupOffsetsResponse as Response,
    DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use headwater_protocol::wire::Str;
use headwater_share::ShareKey;
use headwater_types::{BrokerId, ErrorCode, Now, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long a request waits for the leaders, in ms.
const WAIT_MAX_MS: i64 = 5_000;

/// How much of `WAIT_MAX_MS` a leader may spend waiting for logs to open.
const OPEN_WAIT_MAX_MS: i64 = 2_000;

/// The maximum number of partitions in one request to a leader.
const REQUEST_PARTITIONS_MAX: usize = 1_000;

type ProgressResult = Result<ShareProgress, ErrorCode>;

/// Requests each share partition's progress from its leader, with a timeout of 5 s. Calls `then` with the results in
/// the order of `keys`.
pub(crate) fn query_leaders<T: 'static>(
    call: &mut Call<'_>,
    keys: Vec<ShareKey>,
    then: impl FnOnce(&mut Call<'_>, Vec<Result<ShareProgress, ErrorCode>>) -> HandlerResult<T>
    + Send
    + 'static,
) -> HandlerResult<T> {
    let deadline_ms = call.now.deadline_after(WAIT_MAX_MS);
    let partitions = keys.iter().map(|key| key.partition).collect();
    when_open(call, partitions, move |call| {
        let Some(results) = Results::new(call, keys.len()) else { return HandlerResult::Close };
        let shared = Arc::clone(&results);
        request_progress(call.node, &keys, call.now, call.out, move |index, result, out| {
            shared.put(index, result, out);
        });
        results.wait(call, Some(deadline_ms), then)
    })
}

fn when_open<T: 'static>(
    call: &mut Call<'_>,
    partitions: Vec<TopicPartition>,
    then: impl FnOnce(&mut Call<'_>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let held = partitions.iter().filter_map(|id| call.view.partitions.get(id));
    let unopened = held.filter(|partition| partition.needs_opening());
    let pending = unopened.map(|partition| (Arc::clone(partition), Condition::Open)).collect();
    wait_for(call, pending, OPEN_WAIT_MAX_MS, then)
}

/// Queries the partition leaders for the progress of each key. Calls `take` once per key, now or later, with its index
/// and result. The caller must hold no lock.
pub(super) fn request_progress(
    node: &Node,
    keys: &[ShareKey],
    now: Now,
    out: &mut Outbox,
    take: impl Fn(usize, ProgressResult, &mut Outbox) + Clone + Send + 'static,
) {
    let view = node.view();
    let mut remote: BTreeMap<BrokerId, Vec<(usize, &ShareKey, &str)>> = BTreeMap::new();
    for (index, key) in keys.iter().enumerate() {
        let topic = view.image.topic(key.partition.topic);
        let found =
            topic.and_then(|topic| Some((topic, topic.partition(key.partition.partition)?)));
        let result = match found.map(|(topic, partition)| (topic, partition.leader)) {
            None => Err(ErrorCode::UnknownTopicOrPartition),
            Some((_, None)) => Err(ErrorCode::LeaderNotAvailable),
            Some((_, Some(leader))) if leader == node.me() => {
                node.shares.partitions.progress(node, key, now, out)
            }
            Some((topic, Some(leader))) => {
                remote.entry(leader).or_default().push((index, key, &*topic.name));
                continue;
            }
        };
        take(index, result, out);
    }
    for (leader, all) in remote {
        for some in all.chunks(REQUEST_PARTITIONS_MAX) {
            let requested: Vec<_> =
                some.iter().map(|(index, key, _)| (*index, key.partition)).collect();
            let take = take.clone();
            let done: PeerCallback = Box::new(move |_, response, _, out| {
                let mut responses = read(response).into_iter();
                for (index, partition) in requested {
                    // Compare the topic id, because the requested name may now belong to a newer topic.
                    let result = responses.next().filter(|(about, _)| *about == partition);
                    take(index, result.map_or(Err(ErrorCode::LeaderNotAvailable), |it| it.1), out);
                }
            });
            let body = PeerRequest::DescribeShareGroupOffsets(request(some));
            node.shares.peers.send((leader, PeerConnection::ShareOffsets), body, out, done);
        }
    }
}

fn request(requested: &[(usize, &ShareKey, &str)]) -> Request {
    let groups = requested.chunk_by(|a, b| a.1.group == b.1.group).filter_map(|of_group| {
        let topics = of_group.iter().map(|(_, key, name)| RequestTopic {
            topic_name: Str::from(*name),
            partitions: vec![key.partition.partition.0],
            ..Default::default()
        });
        let group_id = Str::from(&*of_group.first()?.1.group);
        Some(RequestGroup { group_id, topics: Some(topics.collect()), ..Default::default() })
    });
    let mut request = Request { groups: groups.collect(), ..Default::default() };
    address_to_leader(&mut request.unknown_tagged_fields);
    request
}

fn read(answer: Result<PeerResponse, String>) -> Vec<(TopicPartition, ProgressResult)> {
    let Ok(PeerResponse::DescribeShareGroupOffsets(response)) = answer else { return Vec::new() };
    let topics = response.groups.iter().flat_map(|group| &group.topics);
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
    let result = partitions.map(|(topic, one)| {
        let partition = PartitionIndex(one.partition_index);
        let error = ErrorCode::from_code(one.error_code).filter(|error| *error != ErrorCode::None);
        let progress = ShareProgress::find_in(&one.unknown_tagged_fields);
        let result = progress.ok_or(error.unwrap_or(ErrorCode::UnknownServerError));
        (TopicPartition { topic: topic.topic_id, partition }, result)
    });
    result.collect()
}

/// Answers another broker's query for share group progress in partitions that this broker leads.
pub(crate) fn respond_as_leader(call: &mut Call<'_>, request: Request) -> HandlerResult<Response> {
    let topics = || request.groups.iter().flat_map(|group| group.topics.iter().flatten());
    let count: usize = topics().map(|topic| topic.partitions.len().max(1)).sum();
    let refusal = if !call.allows(Operation::ClusterAction, Resource::Cluster) {
        Some(ErrorCode::ClusterAuthorizationFailed)
    } else {
        (count.max(request.groups.len()) > REQUEST_PARTITIONS_MAX)
            .then_some(ErrorCode::InvalidRequest)
    };
    if let Some(error) = refusal {
        let groups =
            request.groups.iter().take(REQUEST_PARTITIONS_MAX).map(|group| ResponseGroup {
                group_id: group.group_id.clone(),
                error_code: error.code(),
                ..Default::default()
            });
        return HandlerResult::Now(Response { groups: groups.collect(), ..Default::default() });
    }
    let mut partitions = Vec::new();
    for requested in topics() {
        let topic = call.view.image.topic_id(&requested.topic_name).unwrap_or_default();
        let indexes = requested.partitions.iter().copied().map(PartitionIndex);
        partitions.extend(indexes.map(|partition| TopicPartition { topic, partition }));
    }
    when_open(call, partitions, move |call| {
        let groups = request.groups.into_iter().map(|requested| {
            let group = Arc::<str>::from(&*requested.group_id);
            let topics = requested.topics.into_iter().flatten();
            let topics = topics.map(|topic| describe(call, &group, topic)).collect();
            ResponseGroup { group_id: requested.group_id, topics, ..Default::default() }
        });
        HandlerResult::Now(Response { groups: groups.collect(), ..Default::default() })
    })
}

fn describe(call: &mut Call<'_>, group: &Arc<str>, requested: RequestTopic) -> ResponseTopic {
    let topic_id = call.view.image.topic_id(&requested.topic_name).unwrap_or_default();
    let partitions = requested.partitions.iter().map(|&partition_index| {
        let partition =
            TopicPartition { topic: topic_id, partition: PartitionIndex(partition_index) };
        let key = ShareKey { group: Arc::clone(group), partition };
        let mut result =
            ResponsePartition { partition_index, start_offset: -1, ..Default::default() };
        match call.node.shares.partitions.progress(call.node, &key, call.now, call.out) {
            Ok(progress) => progress.add_to(&mut result.unknown_tagged_fields),
            Err(error) => result.error_code = error.code(),
        }
        result
    });
    let partitions = partitions.collect();
    ResponseTopic { topic_name: requested.topic_name, topic_id, partitions, ..Default::default() }
}
