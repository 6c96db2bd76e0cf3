//! One pass over the partitions of a consumer's fetch, within the byte limits of the response.

use super::read_partition::{PartitionResult, find_partition};
use crate::call::Call;
use crate::clients::fetch_session::PartitionFetch;
use crate::partition::{
    ColdData, Consumer, Isolation, Partition, PartitionError, ReadRequest, Subscriber,
};
use crate::waiting::{Condition, PartitionCondition};
use headwater_protocol::wire::Str;
use headwater_types::Offset;
use std::sync::Arc;

/// The first Fetch version in which a consumer may fetch from a follower (KIP-392).
const FOLLOWERS_SERVE_FROM: i16 = 11;

/// The parameters of the whole fetch.
pub(super) struct ReadOptions {
    pub bytes_min: usize,
    pub bytes_max: usize,
    pub isolation: Isolation,
    /// The consumer's rack, if this broker selects preferred read replicas by rack.
    pub rack: Option<Str>,
}

impl ReadOptions {
    pub fn consumer<'a>(&'a self, call: &'a Call<'_>, cold: ColdData) -> Consumer<'a> {
        Consumer {
            reads_followers: call.api_version >= FOLLOWERS_SERVE_FROM,
            rack: self.rack.as_deref(),
            cluster: &call.view.image,
            cold,
            now: call.now,
        }
    }

    /// Builds the read request for the next partition, given that the response already holds `used_bytes` of records.
    fn read_request(&self, requested: &PartitionFetch, used_bytes: usize) -> ReadRequest {
        let partition_bytes_max = usize::try_from(requested.bytes_max).unwrap_or(0);
        ReadRequest {
            offset: requested.offset,
            bytes_max: partition_bytes_max.min(self.bytes_max.saturating_sub(used_bytes)),
            // The first partition with data returns at least one batch, or a consumer whose limit is smaller than a
            // batch would never make progress (KIP-74).
            at_least_one: used_bytes == 0,
            isolation: self.isolation,
            current_epoch: requested.current_leader_epoch,
            last_fetched_epoch: requested.last_fetched_epoch,
        }
    }
}

/// The results of reading each partition once.
#[derive(Default)]
pub(super) struct ReadPass {
    pub results: Vec<PartitionResult>,
    /// Whether the session also has idle partitions, which have no result.
    pub has_idle: bool,
    /// Partitions that need a background disk task first: their log is not open, or the requested data is cold.
    pub needs_disk: Vec<PartitionCondition>,
    /// The reads at offsets that only the remote tier has.
    pub remote: Vec<(Arc<Partition>, Offset)>,
    bytes: usize,
    /// Whether any result [is urgent](PartitionResult::is_urgent).
    urgent: bool,
}

impl ReadPass {
    pub fn with_capacity(results_count: usize) -> Self {
        Self { results: Vec::with_capacity(results_count), ..Self::default() }
    }

    /// Reads the next partition. The caller adds the result to `results`. Returns `None` if it skips cold data.
    #[inline(always)] // Saves a copy of the large result.
    pub fn read(
        &mut self,
        call: &Call<'_>,
        options: &ReadOptions,
        consumer: &Consumer<'_>,
        requested: &PartitionFetch,
        subscriber: Option<Subscriber<'_>>,
    ) -> Option<PartitionResult> {
        let request = options.read_request(requested, self.bytes);
        let ReadRequest { offset, bytes_max, .. } = request;
        let one = match find_partition(call, &requested.key) {
            Err(error) => PartitionResult::failed(None, error),
            Ok(partition) => match partition.read_for_consumer(&request, consumer, subscriber) {
                Some(Ok((read, status))) => {
                    if status.is_remote {
                        self.remote.push((Arc::clone(&partition), offset));
                    }
                    PartitionResult { partition: Some(partition), result: Ok(read), status }
                }
                Some(Err(error)) => {
                    if matches!(error, PartitionError::Opening) {
                        self.needs_disk.push((Arc::clone(&partition), Condition::Open));
                    }
                    PartitionResult::failed(Some(partition), error.code_for_reader())
                }
                None => {
                    self.needs_disk.push((partition, Condition::Warm(offset, bytes_max)));
                    // The partition is read later, once a disk task has loaded its data. Count its bytes anyway, so
                    // that all those tasks together stay within the fetch's byte limit.
                    self.bytes += bytes_max;
                    return None;
                }
            },
        };
        self.bytes += one.bytes();
        self.urgent |= one.is_urgent();
        Some(one)
    }

    pub fn is_satisfied(&self, options: &ReadOptions) -> bool {
        self.urgent
            || (!self.has_idle && self.results.iter().all(|one| one.partition.is_none()))
            || (self.bytes >= options.bytes_min.min(options.bytes_max) && !self.is_all_remote())
    }

    pub fn is_all_remote(&self) -> bool {
        !self.has_idle && self.remote.len() == self.results.len()
    }
}
