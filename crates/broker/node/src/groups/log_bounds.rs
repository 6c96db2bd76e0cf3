//! Asks partition leaders for the offsets that consumer lag is computed from, and answers such queries.
//!
//! A query is a ListOffsets request with a tagged field. Each leader gets one, however many groups read its partitions.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::partition::Partition;
use crate::peers::{PeerConnection, PeerRequest, PeerResponse};
use crate::share_state::PeerCallback;
use crate::waiting::after_job;
use headwater_protocol::extension::monitoring::{CommittedRange, LogBounds, mark_lag_query};
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopic, ListOffsetsTopicResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{
    BrokerId, ErrorCode, LeaderEpoch, Now, Offset, PartitionIndex, TopicPartition,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of logs that one query starts to open. A later query reports their bounds.
const OPENED_MAX: usize = 1_000;

/// A lag of at most this many offsets is reported as 0 if those offsets hold no data records, for example only
/// transaction markers. A larger lag is not checked, because older batches may not be in memory.
const CHECKED_OFFSETS_MAX: i64 = 2_000;

/// The timestamp and the replica id with which a consumer asks for the high watermark.
const LATEST: i64 = -1;
const CONSUMER: i32 = -1;

/// The partitions to ask about.
pub(super) type Query = BTreeMap<TopicPartition, CommittedRange>;

/// The partitions whose bounds are known.
pub(super) type Bounds = BTreeMap<TopicPartition, LogBounds>;

/// Returns the bounds of the partitions that this broker leads. Calls `take` later with each other leader's response.
pub(super) fn from_leaders(
    node: &Node,
    query: &Query,
    now: Now,
    out: &mut Outbox,
    take: impl Fn(Bounds) + Clone + Send + 'static,
) -> Bounds {
    let (view, mut local) = (node.view(), Vec::new());
    let mut remote: BTreeMap<BrokerId, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for (id, &committed) in query {
        let Some(topic) = view.image.topic(id.topic) else { continue };
        let Some(partition) = topic.partition(id.partition) else { continue };
        let Some(leader) = partition.leader else { continue };
        if leader == node.me() {
            local.extend(view.partitions.get(id).map(|replica| (replica, committed)));
            continue;
        }
        let mut requested = ListOffsetsPartition {
            partition_index: id.partition.0,
            current_leader_epoch: partition.leader_epoch.0,
            timestamp: LATEST,
            ..Default::default()
        };
        committed.add_to(&mut requested.unknown_tagged_fields);
        remote.entry(leader).or_default().entry(&topic.name).or_default().push(requested);
    }
    for (leader, topics) in remote {
        let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic {
            name: Str::from(name),
            partitions,
            ..Default::default()
        });
        let topics = topics.collect();
        let mut request = ListOffsetsRequest { replica_id: CONSUMER, topics, ..Default::default() };
        mark_lag_query(&mut request.unknown_tagged_fields);
        let take = take.clone();
        let done: PeerCallback = Box::new(move |node, response, _, _| {
            if let Ok(PeerResponse::ListOffsets(response)) = response {
                take(read(&node.view(), &response));
            }
        });
        let to = (leader, PeerConnection::ConsumerLag);
        node.shares.peers.send(to, PeerRequest::ListOffsets(request), out, done);
    }
    open(local.iter().map(|(replica, _)| *replica), now, out);
    let known = local.into_iter().filter_map(|(replica, committed)| {
        Some((replica.id(), of_leader(replica, LeaderEpoch::NONE, committed, now)?))
    });
    known.collect()
}

/// Returns the bounds as this broker's own replicas know them. Those of a follower may be stale.
pub(super) fn from_replicas(view: &View, query: &Query, now: Now, out: &mut Outbox) -> Bounds {
    open(query.keys().filter_map(|id| view.partitions.get(id)), now, out);
    let known = query.iter().filter_map(|(id, &committed)| {
        let replica = view.partitions.get(id)?;
        let status = replica.status();
        let offsets = status.ends?;
        // On a lagging follower, even a valid offset may be beyond the log end.
        let log_end = if status.is_leader { offsets.log_end.0 } else { i64::MAX };
        let bounds = unchecked(offsets.log_start.0..offsets.high_watermark.0, log_end);
        Some((*id, with_records_end(replica, bounds, committed)))
    });
    known.collect()
}

/// The bounds in a leader's response.
fn read(view: &View, response: &ListOffsetsResponse) -> Bounds {
    let mut all = Bounds::new();
    for answer in &response.topics {
        let Some(topic) = view.image.topic_named(&answer.name) else { continue };
        for one in &answer.partitions {
            if let Some(bounds) = LogBounds::find_in(&one.unknown_tagged_fields) {
                let partition = PartitionIndex(one.partition_index);
                all.insert(TopicPartition { topic: topic.id, partition }, bounds);
            }
        }
    }
    all
}

/// Answers a group coordinator's query.
pub(crate) fn respond_to_lag_query(
    call: &mut Call<'_>,
    request: ListOffsetsRequest,
) -> HandlerResult<ListOffsetsResponse> {
    if !call.allows(Operation::ClusterAction, Resource::Cluster) {
        let error = ErrorCode::ClusterAuthorizationFailed;
        return HandlerResult::Now(response(&request, |_, _| Err(error)));
    }
    if call.node.is_metadata_stuck() {
        return HandlerResult::Now(response(&request, |_, _| Err(ErrorCode::NotLeaderOrFollower)));
    }
    let (view, now) = (call.node.view(), call.now);
    let requested = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|one| replica(&view, &topic.name, one))
    });
    open(requested, now, call.out);
    // The search for the last record may read from disk, so it must not run on a worker.
    let measure = move || {
        response(&request, |topic, one| {
            let replica = replica(&view, topic, one).ok_or(ErrorCode::NotLeaderOrFollower)?;
            let committed = CommittedRange::find_in(&one.unknown_tagged_fields)
                .ok_or(ErrorCode::InvalidRequest)?;
            of_leader(replica, LeaderEpoch(one.current_leader_epoch), committed, now)
                .ok_or(ErrorCode::OffsetNotAvailable)
        })
    };
    after_job(call, measure, |_, response| HandlerResult::Now(response.unwrap_or_default()))
}

fn replica<'v>(
    view: &'v View,
    topic: &str,
    requested: &ListOffsetsPartition,
) -> Option<&'v Arc<Partition>> {
    view.partition(view.image.topic_id(topic)?, requested.partition_index)
}

fn response(
    request: &ListOffsetsRequest,
    find: impl Fn(&str, &ListOffsetsPartition) -> Result<LogBounds, ErrorCode>,
) -> ListOffsetsResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let partition_index = requested.partition_index;
            let mut one = ListOffsetsPartitionResponse { partition_index, ..Default::default() };
            match find(&topic.name, requested) {
                Ok(bounds) => {
                    one.offset = bounds.high_watermark;
                    bounds.add_to(&mut one.unknown_tagged_fields);
                }
                Err(error) => one.error_code = error.code(),
            }
            one
        });
        let (name, partitions) = (topic.name.clone(), partitions.collect());
        ListOffsetsTopicResponse { name, partitions, ..Default::default() }
    });
    ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
}

fn open<'a>(replicas: impl Iterator<Item = &'a Arc<Partition>>, now: Now, out: &mut Outbox) {
    for replica in replicas.filter(|replica| replica.needs_opening()).take(OPENED_MAX) {
        replica.open_in_background(now, out);
    }
}

/// `None` unless the replica leads and its log is open. A new leader must also have caught up (KIP-207).
fn of_leader(
    replica: &Partition,
    epoch: LeaderEpoch,
    committed: CommittedRange,
    now: Now,
) -> Option<LogBounds> {
    let bounds = replica.with_log(epoch, now, |log| {
        let visible = log.known_start().ok()?.0..log.offsets.high_watermark.0;
        (!log.is_end_unknown).then_some(unchecked(visible, log.offsets.log_end.0))
    });
    Some(with_records_end(replica, bounds.ok()??, committed))
}

/// Bounds that take every visible offset for a record.
fn unchecked(visible: std::ops::Range<i64>, log_end: i64) -> LogBounds {
    let (log_start, high_watermark) = (visible.start, visible.end);
    LogBounds { log_start, records_end: high_watermark, high_watermark, log_end }
}

/// Moves `records_end` back to the last record, as far as that matters to the committed offsets.
fn with_records_end(
    replica: &Partition,
    bounds: LogBounds,
    committed: CommittedRange,
) -> LogBounds {
    let end = bounds.high_watermark;
    let first_checked = end.saturating_sub(CHECKED_OFFSETS_MAX);
    if committed.highest.max(bounds.log_start) < first_checked {
        return bounds;
    }
    let (mut low, mut high) = (committed.lowest.max(bounds.log_start).max(first_checked), end);
    // Most logs end in a record or in one marker, so the search begins at the end and doubles its step.
    let mut step = 1;
    while low < high {
        let from = (high - step).max(low + (high - low) / 2);
        if replica.has_no_records(Offset(from)..Offset(end)) {
            (high, step) = (from, end - from);
        } else {
            low = from + 1;
        }
    }
    LogBounds { records_end: high, ..bounds }
}
