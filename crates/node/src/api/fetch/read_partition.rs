//! Looks up and reads one partition of a consumer's fetch. The caller enforces the byte limits of the whole response.

use super::BY_ID_FROM;
use super::response::FetchRefusal;
use crate::authorizer::{Operation, Resource};
use crate::call::Call;
use crate::clients::fetch_session::FetchKey;
use crate::partition::{Partition, PartitionError, PartitionRead, ReadRequest};
use crate::waiting::{Condition, PartitionCondition};
use headwater_types::{BrokerId, ErrorCode, PartitionIndex};
use std::sync::Arc;

/// The first Fetch version in which a consumer may fetch from a follower (KIP-392).
const FOLLOWERS_SERVE_FROM: i16 = 11;

/// Looks up a partition on this broker, and checks that the consumer may read it.
pub(super) fn find_partition(call: &Call<'_>, key: &FetchKey) -> Result<Arc<Partition>, ErrorCode> {
    let by_id = call.api_version >= BY_ID_FROM;
    let may_read = |topic: &str| call.allows(Operation::Read, Resource::Topic(topic));
    let topic = if by_id {
        call.view.image.topic(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?
    } else {
        if !may_read(&key.topic_name) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        let topic = call.view.image.topic_named(&key.topic_name);
        topic.ok_or(ErrorCode::UnknownTopicOrPartition)?
    };
    if by_id && !may_read(&topic.name) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    call.node.check_may_lead()?;
    match call.view.partition(topic.id, key.partition) {
        Some(partition) => Ok(Arc::clone(partition)),
        None if topic.partition(PartitionIndex(key.partition)).is_some() => {
            Err(ErrorCode::NotLeaderOrFollower)
        }
        None => Err(ErrorCode::UnknownTopicOrPartition),
    }
}

/// Reads from the local log or the remote tier, unless a replica in the consumer's `rack` should serve the read. If the
/// log is not open yet, the read fails and the partition is added to `needs_disk`.
#[inline(always)] // Saves a copy of the large result.
pub(super) fn read_partition(
    call: &Call<'_>,
    partition: Arc<Partition>,
    request: &ReadRequest,
    rack: Option<&str>,
    needs_disk: &mut Vec<PartitionCondition>,
) -> PartitionResult {
    let read = match call.api_version >= FOLLOWERS_SERVE_FROM {
        true => partition.read_or_redirect(request, rack, &call.view.image, call.now),
        false => partition.read(request, call.now).map(|read| (read, None)),
    };
    match read {
        Ok((read, preferred_replica)) => PartitionResult {
            is_remote: partition.is_remote(request.offset),
            partition: Some(partition),
            result: Ok(read),
            preferred_replica,
        },
        Err(error) => {
            if matches!(error, PartitionError::Opening) {
                needs_disk.push((Arc::clone(&partition), Condition::Open));
            }
            PartitionResult::failed(Some(partition), error.code_for_reader())
        }
    }
}

/// The outcome for one partition.
pub(super) struct PartitionResult {
    /// The partition, if it was found.
    pub partition: Option<Arc<Partition>>,
    pub result: Result<PartitionRead, FetchRefusal>,
    /// The replica that the consumer should read from instead.
    pub preferred_replica: Option<BrokerId>,
    /// Whether the read has succeeded at an offset that only the remote tier has.
    pub is_remote: bool,
}

impl PartitionResult {
    pub fn failed(partition: Option<Arc<Partition>>, error: ErrorCode) -> Self {
        Self { partition, result: Err(error.into()), preferred_replica: None, is_remote: false }
    }

    /// The size of the records read, in bytes, or 0 if the read failed.
    pub fn bytes(&self) -> usize {
        self.result.as_ref().map_or(0, |read| read.records.bytes)
    }

    /// Whether the consumer should get this result at once, even if the response has fewer than `min_bytes`.
    #[inline]
    pub fn is_urgent(&self) -> bool {
        match &self.result {
            Ok(read) => {
                read.divergence.is_some()
                    || self.preferred_replica.is_some()
                    || (self.is_remote && read.records.bytes > 0)
            }
            // As in Kafka, an unknown partition does not end the wait, or a client with stale metadata would fetch in a
            // busy loop.
            Err(refused) => self.partition.is_some() || !is_unknown(refused.error),
        }
    }
}

/// Whether the partition does not exist, or is hidden from this client.
fn is_unknown(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::TopicAuthorizationFailed
    )
}
