//! OffsetForLeaderEpoch: the end offset of a leader epoch. Consumers and followers use it to detect divergence from the
//! leader's log (KIP-101, KIP-320).

use super::opening::once_open;
use crate::authorizer::{Operation, Resource};
use crate::call::{Answer, Call};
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
const PARTITIONS_ANSWERED_MAX: usize = 200_000;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: OffsetForLeaderEpochRequest,
) -> Answer<OffsetForLeaderEpochResponse> {
    let asked = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |one| (&*topic.topic, one.partition)));
    let is_broker = call.would_allow(Operation::ClusterAction, Resource::Cluster);
    let needed = (!is_broker).then_some(Operation::Describe);
    let unopened = call.unopened(needed, asked.take(PARTITIONS_ANSWERED_MAX));
    once_open(call, unopened, move |call| answer(call, request))
}

fn answer(
    call: &mut Call<'_>,
    request: OffsetForLeaderEpochRequest,
) -> Answer<OffsetForLeaderEpochResponse> {
    let asked: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let too_many = asked > PARTITIONS_ANSWERED_MAX;
    let mut room = PARTITIONS_ANSWERED_MAX;
    // Followers are authorized on the cluster, and consumers on each topic.
    let is_broker = call.has_cluster_right(Operation::ClusterAction);
    let is_follower = request.replica_id >= 0;
    let topics = request.topics.into_iter().take(PARTITIONS_ANSWERED_MAX).map(|topic| {
        let allowed = is_broker || call.allows_on_topic(Operation::Describe, &topic.topic);
        let partitions = topic.partitions.iter().take(room).map(|asked| {
            let found = if too_many {
                Err(ErrorCode::InvalidRequest)
            } else if allowed {
                find(call, &topic.topic, asked, is_follower)
            } else {
                Err(ErrorCode::TopicAuthorizationFailed)
            };
            let (epoch, end) = found.unwrap_or(UNKNOWN);
            EpochEndOffset {
                error_code: found.err().unwrap_or(ErrorCode::None).code(),
                partition: asked.partition,
                leader_epoch: epoch.0,
                end_offset: end.0,
                ..EpochEndOffset::default()
            }
        });
        let partitions: Vec<_> = partitions.collect();
        room = room.saturating_sub(partitions.len());
        OffsetForLeaderTopicResult {
            partitions,
            topic: topic.topic,
            ..OffsetForLeaderTopicResult::default()
        }
    });
    Answer::Now(OffsetForLeaderEpochResponse {
        topics: topics.collect(),
        ..OffsetForLeaderEpochResponse::default()
    })
}

fn find(
    call: &Call<'_>,
    topic: &str,
    asked: &OffsetForLeaderPartition,
    is_follower: bool,
) -> Result<(LeaderEpoch, EndOffset), ErrorCode> {
    let partition = call.held_partition(topic, asked.partition)?;
    let current = LeaderEpoch(asked.current_leader_epoch);
    let asked = LeaderEpoch(asked.leader_epoch);
    let (own, end) = partition
        .with_log(current, call.now, |view| {
            let is_old = !is_follower && asked < view.epoch;
            let uploaded = if is_old { view.uploaded_epoch_end(asked) } else { Ok(None) };
            let end = match uploaded {
                Ok(Some(known)) => Some((known.epoch, known.end)),
                Ok(None) => view.log.check_epoch_end(asked).ok().map(|()| end_of(&view, asked)),
                Err(_) => None,
            };
            (view.epoch, end)
        })
        .map_err(|error| code_of(&error))?;
    // A possibly deposed leader must not report a newer epoch as unknown, because the consumer would reset its
    // position.
    if asked > own && partition.may_be_replaced(call.now) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    // Damage or a missing manifest may hide the epoch. Return a retriable error, so that the consumer does not rewind.
    end.ok_or(ErrorCode::KafkaStorageError)
}

/// The largest epoch up to the asked one, and where it ends.
fn end_of(view: &LogView<'_>, asked: LeaderEpoch) -> (LeaderEpoch, EndOffset) {
    if asked == view.epoch {
        return (asked, view.ends.log_end);
    }
    if asked > view.epoch || asked < LeaderEpoch(0) {
        return UNKNOWN;
    }
    match view.log.latest_epoch() {
        // The consumer got this epoch from a mirror's source, where it may have begun without records.
        latest if view.is_read_only && Some(asked) > latest => (asked, view.ends.log_end),
        // This leader has appended nothing yet, so all records are from earlier leaders.
        Some(latest) if asked >= latest => (latest, view.ends.log_end),
        _ => view.log.epoch_end(asked).map_or(UNKNOWN, |known| (known.epoch, known.end)),
    }
}
