//! Derives a log's indexes, producer state and leader epochs from its batches.

use crate::config::LogConfig;
use crate::log::parts::{ActiveSegment, EpochCache, ProducerStateManager, aborted_to_bytes};
use crate::log::{AbortedTransaction, Marker, ScannedBatch, SnapshotLine, TailBudget};
use std::sync::Arc;

/// The producer state, the leader epochs and one segment's indexes, built up batch by batch.
pub(super) struct DerivedState {
    config: LogConfig,
    budget: Arc<TailBudget>,
    active: ActiveSegment,
    pub producers: ProducerStateManager,
    pub epochs: EpochCache,
    /// The transactions whose abort markers are in the segment.
    pub aborted: Vec<AbortedTransaction>,
    /// The end offset of the last batch that compaction has changed, or 0. Snapshots and indexes may still refer to
    /// records before this offset that compaction removed.
    pub compacted_to: i64,
}

/// The bytes of a segment's indexes.
pub(super) struct Indexes {
    pub offsets: Vec<u8>,
    pub times: Vec<u8>,
    /// The contents of the `.txnindex` file. Empty if the segment needs none.
    pub aborted: Vec<u8>,
}

impl DerivedState {
    /// Creates the derived state, taking the initial producer state from the snapshot entries in `lines`.
    pub fn new(lines: &[SnapshotLine], index_interval_bytes: u32) -> Self {
        let budget = Arc::default();
        Self {
            config: LogConfig { index_interval_bytes, ..LogConfig::default() },
            active: ActiveSegment::new(0, 0, &budget),
            budget,
            producers: ProducerStateManager::from_snapshot(lines),
            epochs: EpochCache::default(),
            aborted: Vec::new(),
            compacted_to: 0,
        }
    }

    pub fn begin_segment(&mut self, base: i64) {
        self.active = ActiveSegment::new(base, 0, &self.budget);
        self.aborted.clear();
    }

    /// Applies the next batch. `marker` is set for a control batch.
    pub fn apply(&mut self, found: &ScannedBatch, marker: Option<&Marker>) {
        let head = &found.head;
        if i64::from(head.count) <= head.last - head.base || head.delete_horizon_ms().is_some() {
            self.compacted_to = head.last.saturating_add(1);
        }
        self.aborted.extend(self.producers.replay(head, marker));
        self.epochs.assign(head.epoch, head.base);
        self.active.index_batch(head, &self.config);
    }

    /// Whether a producer snapshot entry matches the state derived from the batches between `from` and `at`. The
    /// batches before `from` are unknown. A producer that is absent from the snapshot counts as expired.
    pub fn agrees_with(&self, line: &SnapshotLine, from: i64, at: i64) -> bool {
        let was_compacted = self.compacted_to > 0;
        let entry = self.producers.get(line.producer);
        let newest = entry.and_then(|entry| entry.batches.newest());
        let (Some(entry), Some(newest)) = (entry, newest) else {
            return was_compacted || !(from..at).contains(&line.last_offset);
        };
        let first = entry.transaction_first.unwrap_or(-1);
        newest.last.0 < from
            || was_compacted && newest.last.0 < line.last_offset
            || entry.epoch == line.epoch
                && newest.last_sequence == line.last_sequence
                && newest.last.0 == line.last_offset
                && (first == line.transaction_first
                    || (0..from.max(self.compacted_to)).contains(&line.transaction_first))
    }

    /// The largest timestamp of the segment so far, or -1.
    pub fn largest_timestamp(&self) -> i64 {
        self.active.largest_timestamp()
    }

    pub fn indexes(&mut self) -> Indexes {
        self.active.index_largest_timestamp();
        Indexes {
            offsets: self.active.offsets.to_bytes(),
            times: self.active.times.to_bytes(),
            aborted: aborted_to_bytes(&self.aborted),
        }
    }
}
