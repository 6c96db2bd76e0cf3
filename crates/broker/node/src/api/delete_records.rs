//! DeleteRecords: advances the log start offset of partitions.
//!
//! The response waits until the new log start offset is durable, here and on all replicas that are alive or may be
//! elected. So deleted records return neither after a crash nor under another leader. Kafka checkpoints the offset
//! within a minute. The request's timeout applies only to the wait for other replicas.
//!
//! If records are appended but not committed yet, the request first waits until this broker has synced them to disk:
//! see `own_sync.rs`.

use super::opening::when_open;
use super::own_sync::{OWN_SYNC_WAIT_MAX_MS, after_own_sync};
use super::support::{RESPONSE_ITEMS_MAX, refusal_of_size};
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::error::code_of;
use crate::partition::Partition;
use crate::replication::mirrors::read_only;
use crate::storage::log_starts;
use crate::topic_name::is_internal;
use crate::waiting::{Condition, after_job, wait_for};
use headwater_protocol::messages::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use headwater_protocol::wire::Str;
use headwater_types::{EndOffset, ErrorCode, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The special offset in a request that means "delete up to the high watermark".
const HIGH_WATERMARK: i64 = -1;
/// The response's low watermark if there is none to report.
const NO_LOW_WATERMARK: i64 = -1;

/// The offset to delete up to, by topic and partition.
type RequestedOffsets = BTreeMap<Str, BTreeMap<i32, i64>>;

/// The new log start offset or the error of each requested partition, by topic.
type Outcomes = Vec<(Str, Vec<(i32, Result<(Arc<Partition>, Offset), ErrorCode>)>)>;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DeleteRecordsRequest,
) -> HandlerResult<DeleteRecordsResponse> {
    let partition_count: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let timeout_ms = i64::from(request.timeout_ms);
    let refusal = refusal_of_size(partition_count).map(|(error, _)| error);
    // A partition that is named twice gets one result, and its last entry wins.
    let mut topics = RequestedOffsets::new();
    let mut capacity = RESPONSE_ITEMS_MAX;
    for topic in request.topics.into_iter().take(RESPONSE_ITEMS_MAX) {
        let partitions = topics.entry(topic.name).or_default();
        for partition in topic.partitions.into_iter().take(capacity) {
            partitions.insert(partition.partition_index, partition.offset);
            capacity = capacity.saturating_sub(1);
        }
    }
    let unopened = match refusal {
        Some(_) => Vec::new(),
        None => call.unopened(
            Some(Operation::Delete),
            topics.iter().flat_map(|(name, partitions)| {
                partitions.keys().map(move |&index| (&**name, index))
            }),
        ),
    };
    when_open(call, unopened, move |call| delete_after_sync(call, topics, refusal, timeout_ms))
}

fn delete_after_sync(
    call: &mut Call<'_>,
    topics: RequestedOffsets,
    refusal: Option<ErrorCode>,
    timeout_ms: i64,
) -> HandlerResult<DeleteRecordsResponse> {
    let mut lagging = Vec::new();
    if refusal.is_none() {
        for (name, partitions) in &topics {
            add_lagging(call, name, partitions, &mut lagging);
        }
    }
    after_own_sync(call, lagging, OWN_SYNC_WAIT_MAX_MS, move |call| {
        let outcomes = delete_all(call, topics, refusal);
        checkpoint_log_starts(call, outcomes, timeout_ms)
    })
}

/// Adds to `lagging` the partitions whose requested offset is not committed yet.
fn add_lagging(
    call: &Call<'_>,
    topic: &str,
    partitions: &BTreeMap<i32, i64>,
    lagging: &mut Vec<(Arc<Partition>, EndOffset)>,
) {
    if !call.would_allow(Operation::Delete, Resource::Topic(topic)) {
        return;
    }
    for (&index, &offset) in partitions {
        if let Ok(partition) = call.hosted_partition(topic, index)
            && let Some(lag) = partition.own_lag()
            && (offset == HIGH_WATERMARK || offset > lag.high_watermark.0)
        {
            lagging.push((partition, lag.log_end));
        }
    }
}

fn delete_all(
    call: &mut Call<'_>,
    topics: RequestedOffsets,
    refusal: Option<ErrorCode>,
) -> Outcomes {
    let outcomes = topics.into_iter().map(|(name, partitions)| {
        let allowed = call.allows_on_topic(Operation::Delete, &name);
        let partitions = partitions.into_iter().map(|(index, offset)| match refusal {
            Some(error) => (index, Err(error)),
            None if !allowed => (index, Err(ErrorCode::TopicAuthorizationFailed)),
            None => (index, delete(call, &name, index, offset)),
        });
        let partitions = partitions.collect();
        (name, partitions)
    });
    outcomes.collect()
}

fn delete(
    call: &mut Call<'_>,
    topic: &str,
    index: i32,
    offset: i64,
) -> Result<(Arc<Partition>, Offset), ErrorCode> {
    let partition = call.hosted_partition(topic, index)?;
    if is_internal(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let (policy, image) = (partition.config().cleanup_policy, &call.view.image);
    let is_protected = image
        .topic_named(topic)
        .is_some_and(|found| call.view.settings.topic_rules.is_protected(topic, &found.configs));
    if is_protected || (policy.compact && !policy.delete) || read_only(image, topic).is_some() {
        return Err(ErrorCode::PolicyViolation);
    }
    let before = (offset != HIGH_WATERMARK).then_some(Offset(offset));
    let before = partition.delete_records(before, call.now, call.out);
    Ok((partition, before.map_err(|error| code_of(&error))?))
}

fn accepted(outcomes: &Outcomes) -> impl Iterator<Item = &(Arc<Partition>, Offset)> {
    outcomes.iter().flat_map(|(_, partitions)| partitions).flat_map(|(_, outcome)| outcome)
}

/// Makes the new log start offsets durable on this broker.
fn checkpoint_log_starts(
    call: &mut Call<'_>,
    outcomes: Outcomes,
    timeout_ms: i64,
) -> HandlerResult<DeleteRecordsResponse> {
    let partitions = accepted(&outcomes).map(|(partition, _)| Arc::clone(partition));
    let moved: Vec<_> = partitions.filter(|partition| partition.is_start_unwritten()).collect();
    if moved.is_empty() {
        return wait_for_replicas(call, outcomes, timeout_ms);
    }
    let write = move || log_starts::write(&moved).map_err(|_| ErrorCode::KafkaStorageError);
    after_job(call, write, move |call, written| match written.flatten() {
        Ok(()) => wait_for_replicas(call, outcomes, timeout_ms),
        Err(error) => respond(call, outcomes, error),
    })
}

fn wait_for_replicas(
    call: &mut Call<'_>,
    outcomes: Outcomes,
    timeout_ms: i64,
) -> HandlerResult<DeleteRecordsResponse> {
    let pending = accepted(&outcomes).map(|(one, at)| (Arc::clone(one), Condition::Deleted(*at)));
    wait_for(call, pending.collect(), timeout_ms, |call| {
        respond(call, outcomes, ErrorCode::RequestTimedOut)
    })
}

/// Builds the response. A partition whose low watermark has not reached the requested offset gets the error
/// `unfinished`.
fn respond(
    call: &Call<'_>,
    outcomes: Outcomes,
    unfinished: ErrorCode,
) -> HandlerResult<DeleteRecordsResponse> {
    let low_watermark = |(partition, before): (Arc<Partition>, Offset)| {
        let low = partition.low_watermark(&call.view.image).map_err(|error| code_of(&error))?;
        if low >= before { Ok(low) } else { Err(unfinished) }
    };
    let topics = outcomes.into_iter().map(|(name, partitions)| {
        let results = partitions.into_iter().map(|(partition_index, outcome)| {
            let outcome = outcome.and_then(low_watermark);
            DeleteRecordsPartitionResult {
                partition_index,
                low_watermark: outcome.map_or(NO_LOW_WATERMARK, |offset| offset.0),
                error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
                ..DeleteRecordsPartitionResult::default()
            }
        });
        DeleteRecordsTopicResult { name, partitions: results.collect(), ..Default::default() }
    });
    HandlerResult::Now(DeleteRecordsResponse { topics: topics.collect(), ..Default::default() })
}
