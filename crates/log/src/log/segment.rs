//! The segments of a log: closed ones, of which little is kept in memory, and the active one.

use super::aborted::AbortedTxnCache;
use super::head::ParsedHeader;
use super::offset_index::{self, OffsetIndex};
use super::tail::{TailBudget, TailCache};
use super::time_index::{self, TimeIndex};
use super::txn_index::Checksum;
use super::txn_summary::TxnSummary;
use super::types::AbortedTransaction;
use super::verified::VerifiedRanges;
use crate::config::LogConfig;
use crate::disk::DiskFile;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};

/// A segment that is not written any more. Its indexes stay on disk.
#[derive(Debug)]
pub(crate) struct Segment {
    /// The size of the segment's log file, in bytes.
    pub size: u64,
    /// The file's modification time.
    pub modified_ms: i64,
    /// Its largest timestamp, cached on first use; -1 if no record has one.
    pub largest_timestamp: Mutex<Option<i64>>,
    /// See [`ActiveSegment::unindexed_found`].
    pub unindexed_found: OnceLock<i64>,
    /// The segment's aborted transactions, loaded on demand.
    pub aborted: AbortedTxnCache,
    pub verified: VerifiedRanges,
}

/// The segment that is appended to.
#[derive(Debug)]
pub(crate) struct ActiveSegment {
    pub base: i64,
    pub size: u64,
    /// The segment's log file, which is opened at the first append.
    pub file: Option<Arc<dyn DiskFile>>,
    pub offsets: OffsetIndex,
    pub times: TimeIndex,
    /// How many entries of each index are already in its file.
    pub written: IndexEntryCounts,
    /// The transactions aborted in this segment. Append-only once the segment is in use.
    pub aborted: Vec<AbortedTransaction>,
    /// A summary of `aborted`, which readers update on demand.
    pub aborted_summary: Mutex<TxnSummary>,
    /// The checksum of `aborted`. It is brought up to date only at checkpoints.
    pub aborted_checksum: Checksum,
    /// Log bytes since the last index entry.
    pub bytes_since_index: usize,
    /// The largest timestamp of the first batch, from which the segment's span of event time is measured.
    pub first_timestamp: Option<i64>,
    /// The largest max timestamp in any header, and the last offset of the first batch that has it.
    pub largest: Option<(i64, i64)>,
    /// The largest timestamp of the batches whose headers have no max timestamp, or -1.
    pub unindexed_timestamp: i64,
    /// Like `unindexed_timestamp`, but found by a one-time scan of the segment's batch headers. Later appends do not
    /// update it.
    pub unindexed_found: OnceLock<i64>,
    /// Whether this process wrote the whole segment.
    pub is_written_by_this_process: bool,
    /// When the first record arrived. For an empty segment, when it was begun or opened.
    pub created_ms: i64,
    /// The time of the last append.
    pub modified_ms: i64,
    pub tail: TailCache,
    pub verified: VerifiedRanges,
}

/// The entry count of each of a segment's indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexEntryCounts {
    pub offsets: usize,
    pub times: usize,
    pub aborted: usize,
}

/// The properties of an append that decide whether to roll the segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RollParams {
    pub bytes: usize,
    pub last: i64,
    pub largest_timestamp: i64,
    /// When the batches arrived in the cluster.
    pub arrived_ms: i64,
}

impl ActiveSegment {
    pub fn new(base: i64, now_ms: i64, budget: &Arc<TailBudget>) -> Self {
        Self {
            base,
            size: 0,
            file: None,
            offsets: OffsetIndex::default(),
            times: TimeIndex::default(),
            written: IndexEntryCounts::default(),
            aborted: Vec::new(),
            aborted_summary: Mutex::default(),
            aborted_checksum: Checksum::default(),
            bytes_since_index: 0,
            first_timestamp: None,
            largest: None,
            unindexed_timestamp: -1,
            unindexed_found: OnceLock::new(),
            is_written_by_this_process: false,
            created_ms: now_ms,
            modified_ms: now_ms,
            tail: TailCache::new(budget),
            verified: VerifiedRanges::default(),
        }
    }

    /// Converts an offset to the base-relative form that the indexes store. Returns `None` if it does not fit.
    pub fn relative(&self, offset: i64) -> Option<u32> {
        relative(self.base, offset)
    }

    /// Whether the log must roll a new segment before appending the batches that `incoming` describes.
    pub fn must_roll(&self, incoming: &RollParams, config: &LogConfig) -> bool {
        let limit = u64::from(config.segment_bytes).saturating_sub(incoming.bytes as u64);
        self.size > limit
            || self.size > 0 && self.is_old(incoming, config)
            || self.are_indexes_full(config)
            || self.relative(incoming.last).is_none()
    }

    /// Whether the offset index or the time index is full. The time index's last slot is reserved for the entry written
    /// when the segment closes.
    fn are_indexes_full(&self, config: &LogConfig) -> bool {
        let entries_max = |entry_bytes| config.segment_index_bytes as usize / entry_bytes;
        self.offsets.len() >= entries_max(offset_index::ENTRY_BYTES)
            || self.times.len() + 1 >= entries_max(time_index::ENTRY_BYTES)
    }

    fn is_old(&self, incoming: &RollParams, config: &LogConfig) -> bool {
        let mut waited_ms = incoming.arrived_ms.saturating_sub(self.created_ms);
        if config.retention_by_timestamp
            && let Some(first @ 0..) = self.first_timestamp
        {
            waited_ms = waited_ms.max(incoming.largest_timestamp.saturating_sub(first));
        }
        waited_ms > config.segment_ms_max().saturating_sub(self.jitter_ms(config))
    }

    /// How much earlier than `segment.ms` this segment rolls, so that logs do not all roll at once. The value is fixed
    /// for each segment.
    fn jitter_ms(&self, config: &LogConfig) -> i64 {
        let limit = config.segment_jitter_ms.min(config.segment_ms_max());
        if limit <= 0 {
            return 0;
        }
        // Derive a pseudo-random jitter by Fibonacci hashing of the base offset and creation time, which vary across
        // logs and segments.
        let seed = (self.base as u64).wrapping_add(self.created_ms as u64);
        let spread = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1;
        spread as i64 % limit
    }

    /// Updates the segment's largest timestamps with those of a batch. Does not change the indexes.
    pub fn update_timestamps(&mut self, head: &ParsedHeader) {
        // Keep the first batch with the largest timestamp. Skip emptied batches, because a lookup would find no record
        // in them.
        if head.count > 0 && head.max_timestamp > self.largest_timestamp() {
            self.largest = Some((head.max_timestamp, head.last));
        }
        let unindexed = head.unindexed_timestamp().unwrap_or(-1);
        self.unindexed_timestamp = self.unindexed_timestamp.max(unindexed);
    }

    /// Updates the segment's state and indexes for a batch that was just appended.
    pub fn index_batch(&mut self, head: &ParsedHeader, config: &LogConfig) {
        self.update_timestamps(head);
        if self.size == 0 {
            self.first_timestamp = Some(head.largest_timestamp());
        }
        if self.bytes_since_index > config.index_interval_bytes as usize
            && !self.are_indexes_full(config)
        {
            let relative = self.relative(head.last);
            // Avoid a duplicate index entry. Earlier versions wrote one entry for several batches, so during recovery
            // the last entry may already cover this batch.
            let known = self.offsets.last().map(|last| last.relative);
            if let (Some(relative), Ok(position)) = (relative, u32::try_from(self.size))
                && known.is_none_or(|known| known < relative)
            {
                self.offsets.push(offset_index::Entry { relative, position });
            }
            self.index_largest_timestamp();
            self.bytes_since_index = 0;
        }
        self.bytes_since_index += head.size;
        self.size += head.size as u64;
    }

    /// Adds the segment's largest timestamp to the time index, unless the index already has it.
    pub fn index_largest_timestamp(&mut self) {
        let Some((timestamp, offset)) = self.largest else { return };
        if let Some(relative) = self.relative(offset) {
            self.times.push_if_later(time_index::Entry { timestamp, relative });
        }
    }

    /// The largest timestamp in the time index, or -1 if there is none.
    pub fn largest_timestamp(&self) -> i64 {
        self.largest.map_or(-1, |(timestamp, _)| timestamp)
    }

    /// The largest timestamp, or -1.
    pub fn newest_timestamp(&self) -> i64 {
        self.largest_timestamp().max(self.unindexed_timestamp)
    }
}

/// Converts an offset to the relative offset that a segment's indexes store. Returns `None` if it is below `base`, or
/// more than `i32::MAX` above it.
pub(crate) fn relative(base: i64, offset: i64) -> Option<u32> {
    let distance = offset.checked_sub(base)?;
    i32::try_from(distance).ok().and_then(|distance| u32::try_from(distance).ok())
}
