//! ListOffsets: the offset at a timestamp, or a special offset such as the earliest or latest.
//!
//! A request whose result depends on the high watermark first waits until this broker has synced its appended records
//! to disk: see `own_sync.rs`.

mod remote;

use super::opening::{OPEN_WAIT_MAX_MS, when_open};
use super::own_sync::{OWN_SYNC_WAIT_MAX_MS, after_own_sync};
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::error::code_of;
use crate::groups::respond_to_lag_query;
use crate::partition::{LogView, Partition, SearchError};
use crate::waiting::{Condition, wait_for};
use headwater_log::TimestampedOffset;
use headwater_protocol::extension::monitoring::is_lag_query;
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Offset, Ticket};
use remote::{PendingSearches, Search};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The isolation level of consumers that read only committed transactions.
const READ_COMMITTED: i8 = 1;
/// First version that returns the leader epoch of the offset.
const LEADER_EPOCH_FROM: i16 = 4;
/// First version whose clients know OFFSET_NOT_AVAILABLE. Older ones get another error that they retry.
const KNOWS_NOT_AVAILABLE_FROM: i16 = 5;
/// The replica id of consumers.
const CONSUMER: i32 = -1;

/// Selects the offset up to which the log is visible to the requester.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Isolation {
    /// The last stable offset, for a consumer with `isolation.level=read_committed`.
    LastStable,
    /// The high watermark, for a consumer with `isolation.level=read_uncommitted`.
    HighWatermark,
    /// The log end offset, for a replica or a tool that compares replicas.
    LogEnd,
}

/// The meaning of a timestamp in the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OffsetSpec {
    Latest,
    Earliest,
    MaxTimestamp,
    /// The first offset on this broker's disk.
    EarliestLocal,
    /// The last offset in tiered storage.
    LatestTiered,
    /// The first offset that is not yet uploaded to tiered storage.
    EarliestPendingUpload,
    AtOrAfter(i64),
}

impl OffsetSpec {
    /// Returns `None` if the request's version does not support this special timestamp.
    fn parse(timestamp: i64, api_version: i16) -> Option<Self> {
        let (spec, since) = match timestamp {
            -1 => (OffsetSpec::Latest, 1),
            -2 => (OffsetSpec::Earliest, 1),
            -3 => (OffsetSpec::MaxTimestamp, 7),
            -4 => (OffsetSpec::EarliestLocal, 8),
            -5 => (OffsetSpec::LatestTiered, 9),
            -6 => (OffsetSpec::EarliestPendingUpload, 11),
            at if at >= 0 => (OffsetSpec::AtOrAfter(at), 1),
            _ => return None,
        };
        (api_version >= since).then_some(spec)
    }

    /// Whether the result depends on the high watermark.
    fn depends_on_high_watermark(self) -> bool {
        matches!(self, Self::Latest | Self::MaxTimestamp | Self::AtOrAfter(_))
    }
}

/// An offset with its timestamp and leader epoch. Each field is -1 if it has no value.
struct TimestampAndOffset {
    offset: i64,
    timestamp: i64,
    epoch: LeaderEpoch,
}

impl TimestampAndOffset {
    const UNKNOWN: TimestampAndOffset =
        TimestampAndOffset { offset: -1, timestamp: -1, epoch: LeaderEpoch::NONE };
}

impl From<TimestampedOffset> for TimestampAndOffset {
    fn from(at: TimestampedOffset) -> Self {
        Self { offset: at.offset.0, timestamp: at.timestamp, epoch: at.leader_epoch }
    }
}

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ListOffsetsRequest,
) -> HandlerResult<ListOffsetsResponse> {
    if is_lag_query(&request.unknown_tagged_fields) {
        return respond_to_lag_query(call, request);
    }
    let requested = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |one| (&*topic.name, one.partition_index))
    });
    let unopened = call.unopened(Some(Operation::Describe), requested);
    when_open(call, unopened, move |call| respond_after_warming(call, request))
}

/// Waits for background tasks to verify the cold data (not read since the log was opened) that a timestamp search
/// needs, and then responds. Verifying it during the search would hold the partition's lock for too long.
fn respond_after_warming(
    call: &mut Call<'_>,
    request: ListOffsetsRequest,
) -> HandlerResult<ListOffsetsResponse> {
    let searches = to_wait_for(call, &request, |_, spec| match spec {
        OffsetSpec::AtOrAfter(timestamp) => Some(Condition::WarmTime(timestamp)),
        OffsetSpec::MaxTimestamp => Some(Condition::WarmTime(i64::MAX)),
        _ => None,
    });
    wait_for(call, searches, OPEN_WAIT_MAX_MS, move |call| respond_after_sync(call, request))
}

fn respond_after_sync(
    call: &mut Call<'_>,
    request: ListOffsetsRequest,
) -> HandlerResult<ListOffsetsResponse> {
    let lagging = lagging(call, &request);
    let wait_ms = match i64::from(request.timeout_ms) {
        asked_ms if asked_ms > 0 => asked_ms.min(OWN_SYNC_WAIT_MAX_MS),
        _ => OWN_SYNC_WAIT_MAX_MS,
    };
    after_own_sync(call, lagging, wait_ms, move |call| respond(call, request))
}

/// The requested partitions whose result depends on the high watermark, and whose high watermark is held back by this
/// broker's pending disk sync.
fn lagging(call: &Call<'_>, request: &ListOffsetsRequest) -> Vec<(Arc<Partition>, EndOffset)> {
    to_wait_for(call, request, |partition, spec| {
        spec.depends_on_high_watermark().then(|| partition.own_lag())?.map(|lag| lag.log_end)
    })
}

/// Calls `goal` for each requested partition, and collects those for which it returns a condition to wait for.
fn to_wait_for<T>(
    call: &Call<'_>,
    request: &ListOffsetsRequest,
    goal: impl Fn(&Partition, OffsetSpec) -> Option<T>,
) -> Vec<(Arc<Partition>, T)> {
    let mut pending = Vec::new();
    for topic in &request.topics {
        if !call.would_allow(Operation::Describe, Resource::Topic(&topic.name)) {
            continue;
        }
        let Some(id) = call.view.image.topic_id(&topic.name) else { continue };
        for requested in &topic.partitions {
            if let Some(spec) = OffsetSpec::parse(requested.timestamp, call.api_version)
                && let Some(partition) = call.view.partition(id, requested.partition_index)
                && let Some(goal) = goal(partition, spec)
            {
                pending.push((Arc::clone(partition), goal));
            }
        }
    }
    pending
}

fn respond(call: &mut Call<'_>, request: ListOffsetsRequest) -> HandlerResult<ListOffsetsResponse> {
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (topic.name.clone(), partition.partition_index);
            if !seen.insert(key.clone()) {
                twice.insert(key);
            }
        }
    }
    let isolation = match (request.replica_id, request.isolation_level) {
        (CONSUMER, READ_COMMITTED) => Isolation::LastStable,
        (CONSUMER, _) => Isolation::HighWatermark,
        _ => Isolation::LogEnd,
    };
    let (mut topics, mut pending) = (Vec::with_capacity(request.topics.len()), Vec::new());
    for topic in &request.topics {
        let allowed = call.allows(Operation::Describe, Resource::Topic(&topic.name));
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let held = if !allowed {
                Err(ErrorCode::TopicAuthorizationFailed)
            } else if twice.contains(&(topic.name.clone(), requested.partition_index)) {
                Err(ErrorCode::InvalidRequest)
            } else {
                offset_spec_of(call, requested)
                    .and_then(|_| call.node.check_may_lead())
                    .and_then(|()| call.hosted_partition(&topic.name, requested.partition_index))
            };
            let found = held.and_then(|partition| {
                find_in(call, &partition, requested, isolation, None)?.ok_or_else(|| {
                    let at = (topics.len(), partitions.len());
                    pending.push(Search { position: at, partition, requested: requested.clone() });
                    ErrorCode::RequestTimedOut
                })
            });
            partitions.push(response(call.api_version, requested.partition_index, found));
        }
        let name = topic.name.clone();
        topics.push(ListOffsetsTopicResponse { partitions, name, ..Default::default() });
    }
    let response = ListOffsetsResponse { topics, ..ListOffsetsResponse::default() };
    PendingSearches { response, pending, isolation }.respond_or_wait(call, request.timeout_ms)
}

fn offset_spec_of(
    call: &Call<'_>,
    requested: &ListOffsetsPartition,
) -> Result<OffsetSpec, ErrorCode> {
    OffsetSpec::parse(requested.timestamp, call.api_version).ok_or(ErrorCode::UnsupportedVersion)
}

/// Looks up the requested offset in one partition. Returns `None` if the lookup must wait for tiered storage; `ticket`
/// is then woken when it should retry.
fn find_in(
    call: &Call<'_>,
    partition: &Partition,
    requested: &ListOffsetsPartition,
    isolation: Isolation,
    ticket: Option<Ticket>,
) -> Result<Option<TimestampAndOffset>, ErrorCode> {
    let spec = offset_spec_of(call, requested)?;
    let epoch = LeaderEpoch(requested.current_leader_epoch);
    let (found, is_end_unknown, awaits_manifest) = partition
        .with_log(epoch, call.now, |mut view| {
            let is_end_unknown = view.is_end_unknown && isolation != Isolation::LogEnd;
            let found = view.search(ticket, |view| look_up(view, spec, isolation, ticket));
            (found, is_end_unknown, view.awaits_manifest())
        })
        .map_err(|error| code_of(&error))?;
    let not_available = match call.api_version >= KNOWS_NOT_AVAILABLE_FROM {
        true => ErrorCode::OffsetNotAvailable,
        false => ErrorCode::LeaderNotAvailable,
    };
    let found = match found {
        Ok(found) => found,
        // Do not wait for the manifest. The store may be down, and the wait would hold up all other partitions on this
        // connection.
        Err(SearchError::Pending) if awaits_manifest => return Err(not_available),
        Err(SearchError::Pending) => return Ok(None),
        Err(SearchError::Failed(error)) => return Err(code_of(&error)),
    };
    let is_answer = spec != OffsetSpec::Latest && found.offset >= 0;
    // Return a retriable error until this new leader's high watermark has caught up. The previous leader may have
    // reported a higher end offset, which must never move back (KIP-207).
    if is_end_unknown && spec.depends_on_high_watermark() && !is_answer {
        return Err(not_available);
    }
    Ok(Some(found))
}

fn look_up(
    view: &LogView<'_>,
    spec: OffsetSpec,
    isolation: Isolation,
    ticket: Option<Ticket>,
) -> Result<TimestampAndOffset, SearchError> {
    let visible_end = match isolation {
        Isolation::LastStable => view.offsets.last_stable,
        Isolation::HighWatermark => view.offsets.high_watermark,
        Isolation::LogEnd => view.offsets.log_end,
    };
    // On a mirrored partition, report the log's latest epoch. This broker's own leader epoch is higher, and would make
    // a consumer treat the source cluster's next batches as older than its position.
    let epoch = match view.is_read_only {
        true => view.log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
        false => view.epoch,
    };
    let at = |offset: Offset| TimestampAndOffset {
        offset: offset.0,
        timestamp: -1,
        epoch: view.epoch_of(offset),
    };
    let found = match spec {
        OffsetSpec::Latest => {
            Some(TimestampAndOffset { offset: visible_end.0, timestamp: -1, epoch })
        }
        OffsetSpec::Earliest => Some(at(view.known_start()?)),
        OffsetSpec::EarliestLocal => Some(at(view.log.log_start())),
        OffsetSpec::LatestTiered => {
            let last = view.manifest()?.and_then(|manifest| manifest.segments.last());
            last.map(|last| at(Offset(last.end.0 - 1)))
        }
        OffsetSpec::EarliestPendingUpload => {
            view.manifest()?.map(|manifest| at(manifest.end().next().max(view.offsets.log_start)))
        }
        // As in Kafka, return nothing if the record with the largest timestamp is not visible yet. Do not fall back to
        // the largest visible timestamp.
        OffsetSpec::MaxTimestamp => view
            .max_timestamp(ticket)?
            .filter(|at| visible_end.covers(at.offset))
            .map(TimestampAndOffset::from),
        OffsetSpec::AtOrAfter(timestamp) => {
            view.offset_for_timestamp(timestamp, visible_end, ticket)?.map(TimestampAndOffset::from)
        }
    };
    Ok(found.unwrap_or(TimestampAndOffset::UNKNOWN))
}

fn response(
    api_version: i16,
    index: i32,
    found: Result<TimestampAndOffset, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let (error, found) = match found {
        Ok(found) => (ErrorCode::None, found),
        Err(error) => (error, TimestampAndOffset::UNKNOWN),
    };
    ListOffsetsPartitionResponse {
        partition_index: index,
        error_code: error.code(),
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: if api_version >= LEADER_EPOCH_FROM { found.epoch.0 } else { -1 },
        ..ListOffsetsPartitionResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_special_timestamp_needs_its_minimum_version() {
        assert_eq!(OffsetSpec::parse(-3, 6), None);
        assert_eq!(OffsetSpec::parse(-3, 7), Some(OffsetSpec::MaxTimestamp));
        assert_eq!(OffsetSpec::parse(-6, 10), None);
        assert_eq!(OffsetSpec::parse(-6, 11), Some(OffsetSpec::EarliestPendingUpload));
        assert_eq!(OffsetSpec::parse(-7, 11), None);
        assert_eq!(OffsetSpec::parse(0, 1), Some(OffsetSpec::AtOrAfter(0)));
    }
}
