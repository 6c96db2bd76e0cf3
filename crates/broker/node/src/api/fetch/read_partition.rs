//! Looks up one partition of a consumer's fetch, and describes the result of its read.

use super::BY_ID_FROM;
use super::response::FetchRefusal;
use crate::authorizer::{Operation, Resource};
use crate::call::Call;
use crate::clients::consumer_session::ReportedOffsets;
use crate::clients::fetch_session::FetchKey;
use crate::partition::{LogOffsets, Partition, PartitionRead, ReadStatus};
use headwater_types::{ErrorCode, Offset, PartitionIndex};
use std::sync::Arc;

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

/// The outcome for one partition.
pub(super) struct PartitionResult {
    /// The partition, if it was found.
    pub partition: Option<Arc<Partition>>,
    pub result: Result<PartitionRead, FetchRefusal>,
    pub status: ReadStatus,
}

impl PartitionResult {
    pub fn failed(partition: Option<Arc<Partition>>, error: ErrorCode) -> Self {
        Self { partition, result: Err(error.into()), status: ReadStatus::default() }
    }

    /// The result of a partition that has not changed since its last read, which had no records.
    pub fn idle(offset: Offset, offsets: ReportedOffsets) -> Self {
        let ReportedOffsets { high_watermark, last_stable, log_start } = offsets;
        let offsets =
            LogOffsets { log_start, log_end: high_watermark, high_watermark, last_stable };
        let result = Ok(offsets.without_records(offset));
        Self { partition: None, result, status: ReadStatus::default() }
    }

    /// The size of the records read, in bytes, or 0 if the read failed.
    pub fn bytes(&self) -> usize {
        self.result.as_ref().map_or(0, |read| read.records.bytes)
    }

    /// The offsets that a session remembers. `None` for an error or a hint, which every response repeats.
    pub fn offsets(&self) -> Option<ReportedOffsets> {
        let PartitionRead { high_watermark, last_stable, log_start, divergence, .. } =
            *self.result.as_ref().ok()?;
        (divergence.is_none() && self.status.preferred_replica.is_none())
            .then_some(ReportedOffsets { high_watermark, last_stable, log_start })
    }

    /// Whether the consumer should get this result at once, even if the response has fewer than `min_bytes`.
    #[inline]
    pub fn is_urgent(&self) -> bool {
        match &self.result {
            Ok(read) => {
                read.divergence.is_some()
                    || self.status.preferred_replica.is_some()
                    || (self.status.is_remote && read.records.bytes > 0)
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
