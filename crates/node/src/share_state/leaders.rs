//! Asks the leaders of partitions about the progress of share groups, and answers as such a leader.
//!
//! Between brokers that is a DescribeShareGroupOffsets with a tagged field. Its response keeps the order of the
//! request.

use super::PeerDone;
use super::gather::Results;
use crate::authorizer::{Operation, Resource};
use crate::call::{Answer, Call};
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
use headwater_share::internal::ShareKey;
use headwater_types::{BrokerId, ErrorCode, Now, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long a request waits for the leaders, in ms.
const WAIT_MAX_MS: i64 = 5_000;

/// How much of `WAIT_MAX_MS` a leader may spend waiting for logs to open.
const OPEN_WAIT_MAX_MS: i64 = 2_000;

/// Partitions in one request to a leader.
const ASKED_MAX: usize = 1_000;

type Told = Result<ShareProgress, ErrorCode>;

/// Asks the partitions' leaders for at most 5 s, and calls `then` with the results in the order of `keys`.
pub(crate) fn ask_leaders<T: 'static>(
    call: &mut Call<'_>,
    keys: Vec<ShareKey>,
    then: impl FnOnce(&mut Call<'_>, Vec<Result<ShareProgress, ErrorCode>>) -> Answer<T>
    + Send
    + 'static,
) -> Answer<T> {
    let deadline_ms = call.now.deadline_after(WAIT_MAX_MS);
    let partitions = keys.iter().map(|key| key.partition).collect();
    once_open(call, partitions, move |call| {
        let Some(results) = Results::new(call, keys.len()) else { return Answer::Close };
        let shared = Arc::clone(&results);
        ask(call.node, &keys, call.now, call.out, move |place, told, out| {
            shared.put(place, told, out);
        });
        results.wait(call, Some(deadline_ms), then)
    })
}

fn once_open<T: 'static>(
    call: &mut Call<'_>,
    partitions: Vec<TopicPartition>,
    then: impl FnOnce(&mut Call<'_>) -> Answer<T> + Send + 'static,
) -> Answer<T> {
    let held = partitions.iter().filter_map(|id| call.view.partitions.get(id));
    let unopened = held.filter(|partition| partition.needs_opening());
    let pending = unopened.map(|partition| (Arc::clone(partition), Condition::Open)).collect();
    wait_for(call, pending, OPEN_WAIT_MAX_MS, then)
}

/// Calls `take` once with the index of each key, now or later. The caller must hold no lock.
pub(super) fn ask(
    node: &Node,
    keys: &[ShareKey],
    now: Now,
    out: &mut Outbox,
    take: impl Fn(usize, Told, &mut Outbox) + Clone + Send + 'static,
) {
    let view = node.view();
    let mut remote: BTreeMap<BrokerId, Vec<(usize, &ShareKey, &str)>> = BTreeMap::new();
    for (place, key) in keys.iter().enumerate() {
        let topic = view.image.topic(key.partition.topic);
        let found =
            topic.and_then(|topic| Some((topic, topic.partition(key.partition.partition)?)));
        let told = match found.map(|(topic, partition)| (topic, partition.leader)) {
            None => Err(ErrorCode::UnknownTopicOrPartition),
            Some((_, None)) => Err(ErrorCode::LeaderNotAvailable),
            Some((_, Some(leader))) if leader == node.me() => {
                node.shares.partitions.progress(node, key, now, out)
            }
            Some((topic, Some(leader))) => {
                remote.entry(leader).or_default().push((place, key, &*topic.name));
                continue;
            }
        };
        take(place, told, out);
    }
    for (leader, all) in remote {
        for some in all.chunks(ASKED_MAX) {
            let asked: Vec<_> =
                some.iter().map(|(place, key, _)| (*place, key.partition)).collect();
            let take = take.clone();
            let done: PeerDone = Box::new(move |_, answer, _, out| {
                let mut answers = read(answer).into_iter();
                for (place, partition) in asked {
                    // The name may belong to a newer topic.
                    let told = answers.next().filter(|(about, _)| *about == partition);
                    take(place, told.map_or(Err(ErrorCode::LeaderNotAvailable), |it| it.1), out);
                }
            });
            let body = PeerRequest::DescribeShareGroupOffsets(request(some));
            node.shares.peers.send((leader, PeerConnection::ShareOffsets), body, out, done);
        }
    }
}

fn request(asked: &[(usize, &ShareKey, &str)]) -> Request {
    let groups = asked.chunk_by(|a, b| a.1.group == b.1.group).filter_map(|of_group| {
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

fn read(answer: Result<PeerResponse, String>) -> Vec<(TopicPartition, Told)> {
    let Ok(PeerResponse::DescribeShareGroupOffsets(response)) = answer else { return Vec::new() };
    let topics = response.groups.iter().flat_map(|group| &group.topics);
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
    let told = partitions.map(|(topic, one)| {
        let partition = PartitionIndex(one.partition_index);
        let error = ErrorCode::from_code(one.error_code).filter(|error| *error != ErrorCode::None);
        let progress = ShareProgress::find_in(&one.unknown_tagged_fields);
        let told = progress.ok_or(error.unwrap_or(ErrorCode::UnknownServerError));
        (TopicPartition { topic: topic.topic_id, partition }, told)
    });
    told.collect()
}

/// Answers a request that is addressed to the leader.
pub(crate) fn answer_as_leader(call: &mut Call<'_>, request: Request) -> Answer<Response> {
    let topics = || request.groups.iter().flat_map(|group| group.topics.iter().flatten());
    let count: usize = topics().map(|topic| topic.partitions.len().max(1)).sum();
    let refusal = if !call.allows(Operation::ClusterAction, Resource::Cluster) {
        Some(ErrorCode::ClusterAuthorizationFailed)
    } else {
        (count.max(request.groups.len()) > ASKED_MAX).then_some(ErrorCode::InvalidRequest)
    };
    if let Some(error) = refusal {
        let groups = request.groups.iter().take(ASKED_MAX).map(|group| ResponseGroup {
            group_id: group.group_id.clone(),
            error_code: error.code(),
            ..Default::default()
        });
        return Answer::Now(Response { groups: groups.collect(), ..Default::default() });
    }
    let mut partitions = Vec::new();
    for asked in topics() {
        let topic = call.view.image.topic_id(&asked.topic_name).unwrap_or_default();
        let indexes = asked.partitions.iter().copied().map(PartitionIndex);
        partitions.extend(indexes.map(|partition| TopicPartition { topic, partition }));
    }
    once_open(call, partitions, move |call| {
        let groups = request.groups.into_iter().map(|asked| {
            let group = Arc::<str>::from(&*asked.group_id);
            let topics = asked.topics.into_iter().flatten();
            let topics = topics.map(|topic| describe(call, &group, topic)).collect();
            ResponseGroup { group_id: asked.group_id, topics, ..Default::default() }
        });
        Answer::Now(Response { groups: groups.collect(), ..Default::default() })
    })
}

fn describe(call: &mut Call<'_>, group: &Arc<str>, asked: RequestTopic) -> ResponseTopic {
    let topic_id = call.view.image.topic_id(&asked.topic_name).unwrap_or_default();
    let partitions = asked.partitions.iter().map(|&partition_index| {
        let partition =
            TopicPartition { topic: topic_id, partition: PartitionIndex(partition_index) };
        let key = ShareKey { group: Arc::clone(group), partition };
        let mut told =
            ResponsePartition { partition_index, start_offset: -1, ..Default::default() };
        match call.node.shares.partitions.progress(call.node, &key, call.now, call.out) {
            Ok(progress) => progress.add_to(&mut told.unknown_tagged_fields),
            Err(error) => told.error_code = error.code(),
        }
        told
    });
    let partitions = partitions.collect();
    ResponseTopic { topic_name: asked.topic_name, topic_id, partitions, ..Default::default() }
}
