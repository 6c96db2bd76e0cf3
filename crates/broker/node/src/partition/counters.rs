//! The counters of a partition, and its status for metrics and tools.

use super::phase::Phase;
use super::{LogOffsets, Partition, PartitionError};
use headwater_log::{AppendError, Appended};
use headwater_replication::Role;
use headwater_types::EndOffset;

/// A partition's counters since the broker started. They are updated under the partition's lock, so they need no
/// synchronization of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionCounters {
    /// Records appended.
    pub messages_in: u64,
    /// Bytes appended.
    pub bytes_in: u64,
    /// Bytes in responses to consumers.
    pub bytes_out: u64,
    /// The number of produce requests, including failed ones.
    pub produce_requests: u64,
    /// The number of fetches that were answered, including failed ones.
    pub fetch_requests: u64,
    /// The produced bytes that were rejected because a batch exceeded `max.message.bytes`.
    pub bytes_rejected: u64,
    /// Produces that failed.
    pub failed_produce: u64,
    /// Reads that failed.
    pub failed_fetch: u64,
}

impl PartitionCounters {
    /// Counts a produce of `bytes` bytes.
    pub(super) fn count_produce(
        &mut self,
        bytes: usize,
        outcome: &Result<Appended, PartitionError>,
    ) {
        self.produce_requests += 1;
        match outcome {
            Ok(appended) => {
                self.messages_in += appended.records;
                self.bytes_in += appended.bytes as u64;
            }
            Err(error) => {
                self.failed_produce += 1;
                if let PartitionError::Append(
                    AppendError::BatchTooLarge { .. } | AppendError::RecordsTooLarge { .. },
                ) = error
                {
                    self.bytes_rejected += bytes as u64;
                }
            }
        }
    }
}

/// The status of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionStatus {
    /// The partition's counters.
    pub counters: PartitionCounters,
    /// Whether this broker is the partition's leader.
    pub is_leader: bool,
    /// Whether the partition is out of service on this broker.
    pub is_offline: bool,
    /// Whether its log is damaged. The intact records are still served.
    pub is_damaged: bool,
    /// The log's start and end offsets. `None` until the log has been opened.
    pub ends: Option<LogOffsets>,
    /// The total size of the log's segments, in bytes. `None` until the log has been opened.
    pub size_bytes: Option<u64>,
    /// The number of segments, once the log has been opened.
    pub segments: Option<usize>,
}

/// This replica's replication traffic since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationCounters {
    /// The bytes that were replicated from leaders.
    pub bytes_in: u64,
    /// The record bytes sent to followers.
    pub bytes_out: u64,
}

impl Partition {
    /// The offset up to which the log is synced to disk. `None` if the log is not open.
    pub fn durable_end(&self) -> Option<EndOffset> {
        Some(self.state.lock().phase.serving().ok()?.log.durable_end())
    }

    /// Counts the record bytes in a response to a follower.
    pub(crate) fn count_replicated(&self, bytes: usize) {
        if bytes > 0 {
            self.state.lock().replicated.bytes_out += bytes as u64;
        }
    }

    /// The replication traffic so far.
    pub fn replication_counters(&self) -> ReplicationCounters {
        self.state.lock().replicated
    }

    /// How many committed records this replica lacks, if it follows a leader.
    pub fn follower_lag(&self) -> Option<u64> {
        let Phase::Serving(serving) = &self.state.lock().phase else { return None };
        let Role::Follower(follower) = &serving.role else { return None };
        Some(follower.lag())
    }

    /// Whether this follower lacks committed records, or is too busy to tell. Never waits for a slow append.
    pub(crate) fn may_lag(&self) -> bool {
        let Some(state) = self.state.try_lock() else { return true };
        let Phase::Serving(serving) = &state.phase else { return false };
        matches!(&serving.role, Role::Follower(follower) if follower.lag() > 0)
    }

    /// Counts a response to a consumer. Reads are not counted, because a waiting fetch reads repeatedly and sends only
    /// the last result.
    pub fn count_answered(&self, bytes: usize, failed: bool) {
        let counters = &mut self.state.lock().counters;
        counters.fetch_requests += 1;
        counters.bytes_out += bytes as u64;
        counters.failed_fetch += u64::from(failed);
    }

    /// The partition's status. Does not open its log.
    pub fn status(&self) -> PartitionStatus {
        let state = self.state.lock();
        let common = PartitionStatus {
            counters: state.counters,
            is_leader: state.image.leader == Some(self.me),
            ..PartitionStatus::default()
        };
        match &state.phase {
            Phase::Serving(serving) => PartitionStatus {
                is_damaged: serving.log.damage().is_some(),
                ends: Some(serving.offsets()),
                size_bytes: Some(serving.log.size_bytes()),
                segments: Some(serving.log.segments_count()),
                ..common
            },
            Phase::Closed { .. } | Phase::Opening => common,
            Phase::Offline(_) | Phase::Deleted { .. } => {
                PartitionStatus { is_offline: true, ..common }
            }
        }
    }
}
