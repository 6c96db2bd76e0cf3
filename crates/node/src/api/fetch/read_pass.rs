//! One pass over the partitions of a consumer's fetch, within the byte limits of the response.

use super::ConsumerFetch;
use super::read_partition::{PartitionResult, find_partition, read_partition};
use crate::call::Call;
use crate::clients::fetch_session::PartitionFetch;
use crate::partition::{Isolation, Partition, ReadRequest};
use crate::waiting::{Condition, PartitionCondition};
use std::sync::Arc;

impl ConsumerFetch {
    /// Reads all partitions.
    pub(super) fn read(&self, call: &Call<'_>, cold: ColdData) -> ReadPass {
        self.read_with_cache(call, cold, std::iter::empty())
    }

    /// Reads the partitions that have no cached result. `cached` has an item for each requested partition: a still
    /// valid result without records, or `None`.
    pub(super) fn read_with_cache(
        &self,
        call: &Call<'_>,
        cold: ColdData,
        mut cached: impl Iterator<Item = Option<PartitionResult>>,
    ) -> ReadPass {
        let results = Vec::with_capacity(self.requested().len());
        let mut pass = ReadPass { results, bytes: 0, urgent: false, needs_disk: Vec::new() };
        let rack = self.rack.as_deref();
        for requested in self.requested() {
            if let Some(result) = cached.next().flatten() {
                pass.results.push(result);
                continue;
            }
            let request = self.limits.read_request(requested, pass.bytes);
            let ReadRequest { offset, bytes_max, .. } = request;
            let result = match find_partition(call, &requested.key) {
                Ok(partition) if cold == ColdData::Skip && partition.is_cold(offset, bytes_max) => {
                    pass.needs_disk.push((partition, Condition::Warm(offset, bytes_max)));
                    // The partition is read later, once a disk task has loaded its data. Count its bytes anyway, so
                    // that all those tasks together stay within the fetch's byte limit.
                    pass.bytes += bytes_max;
                    continue;
                }
                Ok(partition) => {
                    read_partition(call, partition, &request, rack, &mut pass.needs_disk)
                }
                Err(error) => PartitionResult::failed(None, error),
            };
            pass.bytes += result.bytes();
            pass.urgent |= result.is_urgent();
            pass.results.push(result);
        }
        pass
    }
}

/// Whether a pass over the partitions skips or reads cold data, which is data that has not been read since its log was
/// opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ColdData {
    Skip,
    Read,
}

/// The limits of the whole response.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub bytes_min: usize,
    pub bytes_max: usize,
    pub isolation: Isolation,
}

impl Limits {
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

/// The results of reading each requested partition once, in the order of the `SessionPlan`.
pub(super) struct ReadPass {
    pub results: Vec<PartitionResult>,
    pub bytes: usize,
    /// Whether any result [is urgent](PartitionResult::is_urgent).
    urgent: bool,
    /// Partitions that need a background disk task first: their log is not open, or the requested data has not been
    /// read since it was opened.
    pub needs_disk: Vec<PartitionCondition>,
}

impl ReadPass {
    pub fn is_satisfied(&self, limits: &Limits) -> bool {
        self.urgent
            || self.partitions().next().is_none()
            || (self.bytes >= limits.bytes_min.min(limits.bytes_max) && !self.is_all_remote())
    }

    pub fn is_all_remote(&self) -> bool {
        self.results.iter().all(|one| one.is_remote)
    }

    /// Returns the results that a parked fetch can cache: local reads without records. The others are dropped, because
    /// results with records hold files open, and tiered storage results can change without the high watermark moving.
    pub fn into_empty(self) -> Vec<Option<PartitionResult>> {
        let is_empty = |one: &PartitionResult| {
            !one.is_remote && one.result.as_ref().is_ok_and(|read| read.records.bytes == 0)
        };
        self.results.into_iter().map(|one| Some(one).filter(is_empty)).collect()
    }

    fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.results.iter().filter_map(|one| one.partition.as_ref())
    }
}
