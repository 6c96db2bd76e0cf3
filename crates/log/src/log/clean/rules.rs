//! Decides which records of a batch stay, by Kafka's rules for compacted topics.
//!
//! * The newest record of each key is kept, and so is every record after the mapped range.
//! * A tombstone that is its key's newest record is kept until its batch's delete horizon. The first compaction that
//!   sees it sets the horizon (KIP-534).
//! * Records of aborted transactions are removed. [`Transactions`] decides how long markers are kept.
//! * The last five batches of each known producer are kept, if necessary without records, because the producer may
//!   retry any of them at a broker that has restarted or copied the log. Apache Kafka keeps only the last one.
//! * Records without a key are removed. They were written before the topic became compacted.

use super::RECORDS_AT_ONCE;
use super::key_map::{KeyHash, KeyMap};
use super::transactions::Transactions;
use crate::batch::{Selection, ValidBatch};
use crate::batch_memory::{DecompressError, HeldRecords};
use crate::config::LogConfig;
use crate::log::head::ParsedHeader;
use crate::log::marker::Marker;
use crate::log::producer_state::BATCHES_MAX;
use std::collections::BTreeMap;
use std::ops::Range;

/// The batches that must be kept to preserve a producer's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastBatches {
    /// The producer's state comes from its latest data batches.
    Records {
        epoch: i16,
        /// The base offset of the producer's newest batch.
        newest: i64,
        /// The base offset of the oldest batch to keep. `None` if the producer was loaded from a snapshot, which has
        /// only its newest batch.
        oldest: Option<i64>,
        /// The fallback for `oldest`: the base offsets of the last batches seen while building the key map, oldest
        /// first. Unused entries are 0, so that all batches are kept until five were seen.
        seen: [i64; BATCHES_MAX],
    },
    /// The producer's state comes only from a transaction marker.
    Marker { epoch: i16 },
}

impl LastBatches {
    /// Records a batch of this producer while the key map is built.
    pub(super) fn record(&mut self, head: &ParsedHeader) {
        if let Self::Records { seen, .. } = self
            && !head.is_control()
        {
            seen.rotate_left(1);
            let [.., newest] = seen;
            *newest = head.base;
        }
    }

    fn contain(&self, head: &ParsedHeader) -> bool {
        match *self {
            Self::Records { epoch, newest, oldest, seen: [seen, ..] } => {
                // Keep only the newest batch of a transactional producer. Compaction sees only completed transactions,
                // whose batches are never retried.
                let from = if head.is_transactional() { newest } else { oldest.unwrap_or(seen) };
                !head.is_control() && head.producer_epoch == epoch && head.base >= from
            }
            Self::Marker { epoch } => head.is_control() && head.producer_epoch == epoch,
        }
    }
}

/// Decides which records of a batch compaction keeps.
#[derive(Debug)]
pub(super) struct RecordFilter<'a> {
    pub map: &'a KeyMap,
    pub config: &'a LogConfig,
    /// The key map covers the records before this offset.
    pub mapped_to: i64,
    /// The last batches of each known producer, by producer id.
    pub producers: &'a BTreeMap<i64, LastBatches>,
    pub now_ms: i64,
    /// Tombstones and markers are removed if their delete horizon is at or before this time.
    pub expired_ms: i64,
    pub delete_retention_ms: u64,
}

/// Buffers for one batch's records, reused from batch to batch.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    records: Vec<Candidate>,
    kept: Selection,
}

/// A record that compaction may retain.
#[derive(Clone, Debug)]
struct Candidate {
    span: Range<usize>,
    offset: i64,
    timestamp: i64,
    /// The key hash to look up; `None` if the record is known to be the newest.
    key: Option<KeyHash>,
    is_tombstone: bool,
}

/// The outcome of compacting a batch.
#[derive(Debug)]
pub(super) enum BatchRetention {
    /// The batch is kept byte for byte.
    Retain,
    /// The batch is replaced by this rewritten one.
    Rewrite(ValidBatch),
    Delete,
}

impl RecordFilter<'_> {
    /// Applies the rules to a batch. Call it in log order.
    pub fn decide(
        &self,
        head: &ParsedHeader,
        batch: &ValidBatch,
        marker: Option<&Marker>,
        transactions: &mut Transactions,
        scratch: &mut Scratch,
    ) -> Result<BatchRetention, DecompressError> {
        let all_go = if head.is_control() {
            let ends_nothing = transactions.on_control_batch_read(head, marker);
            match (ends_nothing, head.delete_horizon_ms()) {
                (true, None) if head.count > 0 => {
                    let held = hold(self.config, batch)?;
                    let kept = &mut scratch.kept;
                    kept.clear();
                    held.records.walk(|record, span| {
                        kept.add(span, record.timestamp);
                        true
                    })?;
                    let horizon = Some(self.new_delete_horizon());
                    return Ok(BatchRetention::Rewrite(batch.retained(
                        &held.records,
                        kept,
                        horizon,
                    )?));
                }
                (ends_nothing, horizon) => {
                    ends_nothing && horizon.is_none_or(|horizon| horizon <= self.expired_ms)
                }
            }
        } else {
            transactions.on_batch_read(head);
            transactions.is_aborted(head)
        };
        if all_go {
            return self.retain_for_producer(head, batch);
        }
        if head.is_control() {
            return Ok(BatchRetention::Retain);
        }
        self.filter(head, batch, scratch)
    }

    fn filter(
        &self,
        head: &ParsedHeader,
        batch: &ValidBatch,
        scratch: &mut Scratch,
    ) -> Result<BatchRetention, DecompressError> {
        let Scratch { records: candidates, kept } = scratch;
        candidates.clear();
        kept.clear();
        let horizon = head.delete_horizon_ms();
        let tombstones_stay = horizon.is_none_or(|horizon| self.expired_ms < horizon);
        let mut has_tombstone = false;
        let held = hold(self.config, batch)?;
        held.records.walk(|record, span| {
            let is_tombstone = record.value.is_none();
            let offset = record.offset.0;
            let is_new = offset >= self.mapped_to;
            let may_stay = record.key.is_some() && (tombstones_stay || !is_tombstone);
            if !is_new && !may_stay {
                return true;
            }
            let is_superseded = if is_new { Some(false) } else { self.map.is_superseded(offset) };
            let key = match is_superseded {
                Some(true) => return true,
                Some(false) => None,
                None => Some(self.map.hash(record.key.unwrap_or_default())),
            };
            let timestamp = record.timestamp;
            if candidates.len() == RECORDS_AT_ONCE {
                has_tombstone |= self.keep_newest(candidates, kept);
            }
            candidates.push(Candidate { span, offset, timestamp, key, is_tombstone });
            true
        })?;
        has_tombstone |= self.keep_newest(candidates, kept);
        let new_horizon = (has_tombstone && horizon.is_none()).then(|| self.new_delete_horizon());
        if kept.records_count() == 0 {
            return self.retain_for_producer(head, batch);
        }
        if kept.records_count() == head.count && new_horizon.is_none() {
            return Ok(BatchRetention::Retain);
        }
        Ok(BatchRetention::Rewrite(batch.retained(&held.records, kept, new_horizon)?))
    }

    /// Moves the candidates that are the newest of their keys to `kept`. Returns whether one of them is a tombstone.
    #[inline(never)]
    fn keep_newest(&self, candidates: &mut Vec<Candidate>, kept: &mut Selection) -> bool {
        self.map.prefetch(candidates.iter().filter_map(|record| record.key));
        let mut has_tombstone = false;
        for record in candidates.drain(..) {
            let newest = record.key.and_then(|key| self.map.get(key));
            if newest.is_none_or(|newest| newest <= record.offset) {
                has_tombstone |= record.is_tombstone;
                kept.add(record.span, record.timestamp);
            }
        }
        has_tombstone
    }

    /// Handles a batch that loses all its records: keeps it, usually as an empty batch, if the producer's state depends
    /// on it, and deletes it otherwise.
    fn retain_for_producer(
        &self,
        head: &ParsedHeader,
        batch: &ValidBatch,
    ) -> Result<BatchRetention, DecompressError> {
        match self.producers.get(&head.producer).is_some_and(|last| last.contain(head)) {
            // Never empty a control batch, because without its transaction marker it would not set the producer's
            // epoch.
            true if head.count == 0 || head.is_control() => Ok(BatchRetention::Retain),
            true => Ok(BatchRetention::Rewrite(batch.emptied()?)),
            false => Ok(BatchRetention::Delete),
        }
    }

    fn new_delete_horizon(&self) -> i64 {
        self.now_ms.saturating_add_unsigned(self.delete_retention_ms)
    }
}

/// Decompresses a batch within the topic's limits.
pub(super) fn hold(config: &LogConfig, batch: &ValidBatch) -> Result<HeldRecords, DecompressError> {
    config.batch_memory.hold_for_cleaner(batch, config.record_bytes_max(batch.codec()))
}
