//! OffsetForLeaderEpoch: the end offset of a leader epoch. Consumers and followers use it to detect divergence from the
//! leader's log (KIP-101, KIP-320).

use super::opening::when_open;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::error::code_of;
use crate::partition::LogView;
use headwater_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch};

/// Kafka's result for an unknown epoch.
const UNKNOWN: (LeaderEpoch, EndOffset) = (LeaderEpoch::NONE, EndOffset(-1));
/// The maximum number of partitions in one request, which is as many as one broker may lead. A larger request is
/// rejected.
const RESPONSE_PARTITIONS_MAX: usize = 200_000;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: OffsetForLeaderEpochRequest,
) -> HandlerResult<OffsetForLeaderEpochResponse> {
    let requested = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |one| (&*topic.topic, one.partition)));
    let is_broker = call.would_allow(Operation::ClusterAction, Resource::Cluster);
    let needed = (!is_broker).then_some(Operation::Describe);
    let unopened = call.unopened(needed, requested.take(RESPONSE_PARTITIONS_MAX));
    when_open(call, unopened, move |call| respond(call, request))
}

fn respond(
    call: &mut Call<'_>,
    request: OffsetForLeaderEpochRequest,
) -> HandlerResult<OffsetForLeaderEpochResponse> {
    let requested: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let too_many = requested > RESPONSE_PARTITIONS_MAX;
    let mut capacity = RESPONSE_PARTITIONS_MAX;
    // Followers are authorized on the cluster, and consumers on each topic.
    let is_broker = call.has_cluster_permission(Operation::ClusterAction);
    let is_follower = request.replica_id >= 0;
    let topics = request.topics.into_iter().take(RESPONSE_PARTITIONS_MAX).map(|topic| {
        let allowed = is_broker || call.allows_on_topic(Operation::Describe, &topic.topic);
        let partitions = topic.partitions.iter().take(capacity).map(|requested| {
            let found = if too_many {
                Err(ErrorCode::InvalidRequest)
            } else if allowed {
                find(call, &topic.topic, requested, is_follower)
            } else {
                Err(ErrorCode::TopicAuthorizationFailed)
            };
            let (epoch, end) = found.unwrap_or(UNKNOWN);
            EpochEndOffset {
                error_code: found.err().unwrap_or(ErrorCode::None).code(),
                partition: requested.partition,
                leader_epoch: epoch.0,
                end_offset: end.0,
                ..EpochEndOffset::default()
            }
        });
        let partitions: Vec<_> = partitions.collect();
        capacity = capacity.saturating_sub(partitions.len());
        OffsetForLeaderTopicResult {
            partitions,
            topic: topic.topic,
            ..OffsetForLeaderTopicResult::default()
        }
    });
    HandlerResult::Now(OffsetForLeaderEpochResponse {
        topics: topics.collect(),
        ..OffsetForLeaderEpochResponse::default()
    })
}

fn find(
    call: &Call<'_>,
    topic: &str,
    requested: &OffsetForLeaderPartition,
    is_follower: bool,
) -> Result<(LeaderEpoch, EndOffset), ErrorCode> {
    let partition = call.hosted_partition(topic, requested.partition)?;
    let current = LeaderEpoch(requested.current_leader_epoch);
    let requested = LeaderEpoch(requested.leader_epoch);
    let (own, end) = partition
        .with_log(current, call.now, |view| {
            let is_old = !is_follower && requested < view.epoch;
            let uploaded = if is_old { view.uploaded_epoch_end(requested) } else { Ok(None) };
            let end = match uploaded {
                Ok(Some(known)) => Some((known.epoch, known.end)),
                Ok(None) => view
                    .log
                    .check_epoch_end(requested)
                    .ok()
                    .map(|()| end_offset_for(&view, requested)),
                Err(_) => None,
            };
            let cut = view.cut_of(requested);
            (view.epoch, end.map(|(epoch, end)| (epoch, cut.map_or(end, |cut| end.min(cut)))))
        })
        .map_err(|error| code_of(&error))?;
    // If this broker may have lost leadership, the requested epoch may be the new leader's. Do not report it as
    // unknown, because the consumer would reset its position.
    if requested > own && partition.may_be_stale_leader(call.now) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    // A damaged log or a missing tiered storage manifest may hide the epoch. Return a retriable error, so that the
    // consumer does not rewind.
    end.ok_or(ErrorCode::KafkaStorageError)
}

/// The largest epoch up to the requested one, and its end offset.
fn end_offset_for(view: &LogView<'_>, requested: LeaderEpoch) -> (LeaderEpoch, EndOffset) {
    if requested == view.epoch {
        return (requested, view.offsets.log_end);
    }
    if requested > view.epoch || requested < LeaderEpoch(0) {
        return UNKNOWN;
    }
    match view.log.latest_epoch() {
        // On a mirrored partition, a consumer may have learned a newer epoch from the source cluster that has no
        // records yet. Answer that this epoch ends at the log end offset.
        latest if view.is_read_only && Some(requested) > latest => {
            (requested, view.offsets.log_end)
        }
        // This leader has appended nothing yet, so all records are from earlier leaders.
        Some(latest) if requested >= latest => (latest, view.offsets.log_end),
        _ => view.log.epoch_end(requested).map_or(UNKNOWN, |known| (known.epoch, known.end)),
    }
}
