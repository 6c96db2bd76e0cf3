//! Determines the cleanable range of a log.

use super::{Cleaning, LogLocation, SourceSegment, Transactions};
use crate::disk::IoThrottle;
use crate::error::ReadError;
use crate::log::Log;
use headwater_types::{EndOffset, Offset};
use std::sync::Arc;

/// The part of a log that can be compacted now.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Cleanable {
    /// The offset before which the log has already been compacted.
    pub first_dirty: Offset,
    /// The first offset that cannot be compacted yet.
    pub first_uncleanable: EndOffset,
    /// Size of the segments that were compacted.
    pub clean_bytes: u64,
    /// The size of the segments that can be compacted now.
    pub cleanable_bytes: u64,
    /// The size of the segments that cannot be compacted yet.
    pub uncleanable_bytes: u64,
    /// By how many ms the oldest record that was not compacted is past `max.compaction.lag.ms`.
    pub compaction_delay_ms: u64,
}

impl Cleanable {
    /// The dirty ratio from 0 to 1, which is compared with `min.cleanable.dirty.ratio`.
    pub fn dirty_ratio(&self) -> f64 {
        let all = self.clean_bytes.saturating_add(self.cleanable_bytes);
        if all == 0 { 0.0 } else { self.cleanable_bytes as f64 / all as f64 }
    }
}

impl Log {
    /// The first dirty offset: everything before it was compacted. The caller checkpoints it.
    pub fn cleaned_to(&self) -> Offset {
        self.cleaned_to
    }

    /// Whether records at or after `end` may have superseded older records that compaction has removed. Truncating to
    /// `end` would then leave those keys without any value.
    pub fn may_be_compacted_behind(&self, end: EndOffset) -> bool {
        // Assume that any closed segment may be compacted, because `cleaned_to` may be too low after a crash. Only the
        // active segment is never compacted.
        let is_closed = self.active.as_ref().is_some_and(|active| end.0 < active.base);
        end < self.cleaned_to.as_end() || self.config.cleanup_compact && is_closed
    }

    /// Whether a compaction or a segment removal is working on the log's files in the background.
    pub fn has_background_work(&self) -> bool {
        self.cleaning.strong_count() > 0 || self.is_removing()
    }

    /// The part that can be compacted now. This is cheap, because the timestamps of closed segments are cached.
    ///
    /// # Errors
    /// When a segment's times cannot be read.
    pub fn cleanable(
        &self,
        high_watermark: EndOffset,
        now_ms: i64,
    ) -> Result<Cleanable, ReadError> {
        let (first_dirty, first_uncleanable) = self.dirty_range(high_watermark, now_ms)?;
        let mut cleanable = Cleanable {
            first_dirty: Offset(first_dirty),
            first_uncleanable: EndOffset(first_uncleanable),
            compaction_delay_ms: self.compaction_delay_ms(first_dirty, now_ms),
            ..Cleanable::default()
        };
        for (base, size) in self.segments() {
            let bytes = if self.segment_end(base).0 <= first_dirty {
                &mut cleanable.clean_bytes
            } else if first_dirty < first_uncleanable && base < first_uncleanable {
                &mut cleanable.cleanable_bytes
            } else {
                &mut cleanable.uncleanable_bytes
            };
            *bytes += size;
        }
        Ok(cleanable)
    }

    /// Whether an offset gap at `offset` may be legitimate. Kafka's compaction leaves gaps, which remain even after
    /// compaction is disabled for the topic.
    pub(in crate::log) fn may_have_gap_at(&self, offset: i64) -> bool {
        self.config.cleanup_compact && !self.quarantine.has_lost_frames
            || offset < self.cleaned_to.0
    }

    /// The offsets that a compaction scans for keys: from the first dirty offset to the first uncleanable segment. A
    /// segment is uncleanable if it is active, is younger than `min.compaction.lag.ms`, or has records that are not
    /// durable, not committed or in an open transaction.
    fn dirty_range(&self, high_watermark: EndOffset, now_ms: i64) -> Result<(i64, i64), ReadError> {
        let known = self.log_start.0..=self.log_end.0;
        let first_dirty = Some(self.cleaned_to.0).filter(|at| known.contains(at));
        let first_dirty = first_dirty.unwrap_or(self.log_start.0);
        let limit = self.last_stable(high_watermark).min(self.sync.durable_end);
        let mut end = first_dirty;
        for base in self.sealed.keys().copied() {
            let segment_end = self.segment_end(base);
            if segment_end.0 <= first_dirty {
                continue;
            }
            if segment_end > limit || self.is_within_min_compaction_lag(base, now_ms)? {
                break;
            }
            end = segment_end.0;
        }
        Ok((first_dirty, end))
    }

    fn is_within_min_compaction_lag(&self, base: i64, now_ms: i64) -> Result<bool, ReadError> {
        let lag_ms = self.config.min_compaction_lag_ms;
        let due_ms = now_ms.saturating_sub_unsigned(lag_ms);
        Ok(lag_ms > 0 && self.arrived_or_newest_ms(base, now_ms)? > due_ms)
    }

    fn compaction_delay_ms(&self, first_dirty: i64, now_ms: i64) -> u64 {
        let lag_ms = self.config.max_compaction_lag_ms;
        if lag_ms >= i64::MAX as u64 {
            return 0;
        }
        let dirty = self.sealed.keys().find(|base| self.segment_end(**base).0 > first_dirty);
        let Some(oldest_ms) = dirty.and_then(|base| self.arrivals.of(*base)) else { return 0 };
        let due_ms = oldest_ms.saturating_add_unsigned(lag_ms);
        u64::try_from(now_ms.saturating_sub(due_ms)).unwrap_or(0)
    }

    /// Begins a compaction of the cleanable range. Returns `None` if there is nothing to do, another compaction has not
    /// been dropped yet, or the log is not compacted, has failed or is quarantined. The log stays usable meanwhile. A
    /// truncation or segment removal invalidates the compaction, so pause retention until it ends, as Kafka does.
    ///
    /// # Errors
    /// When a segment's times or aborted transactions cannot be read.
    pub fn begin_cleaning(
        &mut self,
        high_watermark: EndOffset,
        now_ms: i64,
    ) -> Result<Option<Cleaning>, ReadError> {
        let may_write = self.failure.is_none() && self.damage().is_none();
        // Start only if no other compaction of this log is running, because both would write the same files.
        let is_alone = self.cleaning.strong_count() == 0;
        if !self.config.cleanup_compact || !may_write || !is_alone || self.is_removing() {
            return Ok(None);
        }
        let (first_dirty, first_uncleanable) = self.dirty_range(high_watermark, now_ms)?;
        if first_dirty >= first_uncleanable {
            return Ok(None);
        }
        // Finish a swap that the previous compaction left incomplete.
        self.end_swap()?;
        let sources = self
            .sealed
            .range(..first_uncleanable)
            .map(|(base, segment)| SourceSegment {
                base: *base,
                end: self.segment_end(*base).0,
                size: segment.size,
                modified_ms: segment.modified_ms,
            })
            // Skip segments before the log start offset, which are about to be removed.
            .filter(|segment| segment.end > self.log_start.0);
        let location = LogLocation {
            disk: Arc::clone(&self.disk),
            dir: self.dir.clone(),
            identity: Arc::clone(&self.identity),
            journal: self.journal.clone(),
            throttle: IoThrottle::default(),
            may_use_reserve: self.reserve().is_some_and(crate::reserve::Reserve::is_low),
        };
        let mut cleaning = Cleaning::new(location, Arc::clone(&self.config), sources.collect());
        cleaning.dirty = first_dirty..first_uncleanable;
        cleaning.producers = self.producers.last_batches();
        cleaning.epochs = Arc::new(self.epochs.clone());
        // Collect the aborted transactions of the whole log, because a transaction in the compacted range may have its
        // abort marker beyond that range.
        let mut aborted = Vec::new();
        for (base, _) in self.segments() {
            aborted.extend_from_slice(&self.aborted_in(base)?);
        }
        cleaning.transactions = Transactions::new(aborted);
        cleaning.removals = Arc::clone(&self.removals);
        cleaning.mark_up_to_date();
        self.cleaning = Arc::downgrade(&cleaning.token);
        Ok(Some(cleaning))
    }
}
