//! Support for a log that its leader mirrors from another cluster, and for stopping the mirror.
//!
//! A mirrored log has only the source cluster's leader epochs. The first epoch of this cluster begins at the *stop
//! offset*, where mirroring stopped.

use super::Log;
use super::read::Walk;
use super::types::ActiveProducer;
use crate::error::{LeadError, ReadError};
use headwater_types::{EndOffset, LeaderEpoch, Offset};

impl Log {
    /// Used instead of [`begin_leadership`](Self::begin_leadership) while mirroring. Adds no leader epoch to the log,
    /// and drops a trailing epoch that has no records. Either would make the log reject the source's batches, whose
    /// epochs are older.
    ///
    /// # Errors
    /// The log has a later epoch.
    pub fn begin_mirroring(&mut self, epoch: LeaderEpoch) -> Result<(), LeadError> {
        if let Some(latest) = self.epochs.latest().filter(|latest| *latest > epoch) {
            return Err(LeadError::OlderEpoch { epoch, latest });
        }
        // If all records were deleted, the latest leader epoch starts at the log end and looks unused. Keep it, even
        // though the source cluster may not know it: followers request its end offset, and it shows that the log once
        // had records.
        let is_all_deleted = self.log_start > Offset(0) && self.log_start.as_end() == self.log_end;
        if !is_all_deleted {
            self.epochs_dirty |= self.epochs.truncate_from_end(self.log_end);
        }
        Ok(())
    }

    /// When the last segment was last written, by the wall clock. `None` if there is none.
    pub fn last_modified_ms(&self) -> Option<i64> {
        self.active.as_ref().map(|active| active.modified_ms)
    }

    /// Whether all batches from `from` on are empty placeholders, which only fill offset gaps. `false` if `from` is
    /// before the log start offset.
    ///
    /// # Errors
    /// The files cannot be read.
    pub fn has_only_placeholders(&self, from: Offset) -> Result<bool, ReadError> {
        let mut only = from >= self.log_start;
        for (segment, _) in self.segments().filter(|(base, _)| self.segment_end(*base).covers(from))
        {
            if only && let Some(first) = self.find_batch(segment, from)? {
                self.walk(segment, first.position, |batch, _| {
                    let head = &batch.head;
                    only = head.magic == 2 && head.count == 0 && head.producer < 0;
                    Ok(if only { Walk::Continue } else { Walk::Stop })
                })?;
            }
        }
        Ok(only && self.damage().is_none())
    }

    /// Whether the leader epoch of `from` has a batch at or after `from` that is not a placeholder.
    ///
    /// # Errors
    /// The files cannot be read.
    pub fn has_batch_in_epoch_from(&self, from: Offset) -> Result<bool, ReadError> {
        let (end, mut found) = (self.epochs.next_start(from).unwrap_or(self.log_end.0), false);
        let holds = |(base, _): &(i64, u64)| *base < end && self.segment_end(*base).covers(from);
        for (segment, _) in self.segments().filter(holds) {
            if !found && let Some(first) = self.find_batch(segment, from)? {
                self.walk(segment, first.position, |batch, _| {
                    let head = &batch.head;
                    found = head.base < end && (head.count != 0 || head.producer >= 0);
                    Ok(if found || head.base >= end { Walk::Stop } else { Walk::Continue })
                })?;
            }
        }
        Ok(found)
    }

    /// Whether this log may have been copied from a compacted one that had records at `end` or later. Those may have
    /// superseded the records that are missing here.
    ///
    /// # Errors
    /// The files cannot be read.
    pub fn has_compacted_copy(&self, end: Offset) -> Result<bool, ReadError> {
        // Gaps in the compacted part are harmless if it was written before any log had reached `end`.
        let is_past = |at_ms: &i64| Some(*at_ms) <= self.last_modified_ms();
        let reached_ms = self.timestamp_before(end).filter(is_past).unwrap_or(i64::MIN);
        let mut compacted = self.sealed.range(..self.cleaned_to.0);
        let is_older = compacted.all(|(_, segment)| segment.modified_ms < reached_ms);
        let from = if is_older { self.cleaned_to.max(self.log_start) } else { self.log_start };
        let (mut next, mut has_gap) = (from.0, false);
        for (segment, _) in self.segments().filter(|(base, _)| self.segment_end(*base).covers(from))
        {
            if !has_gap && let Some(first) = self.find_batch(segment, from)? {
                self.walk(segment, first.position, |batch, _| {
                    let head = &batch.head;
                    has_gap = head.base > next || i64::from(head.count) <= head.last - head.base;
                    next = head.last.saturating_add(1);
                    Ok(if has_gap { Walk::Stop } else { Walk::Continue })
                })?;
            }
        }
        Ok(has_gap)
    }

    /// The largest timestamp of the batch before an offset. `None` if the log has no such batch, or cannot read it.
    pub fn timestamp_before(&self, offset: Offset) -> Option<i64> {
        let last = Some(Offset(offset.0 - 1)).filter(|last| *last >= self.log_start)?;
        let segment = self.segments().map(|(base, _)| base).rfind(|base| *base <= last.0)?;
        Some(self.find_batch(segment, last).ok()??.head.largest_timestamp())
    }

    /// The producers whose transaction was open when mirroring stopped, and is still open.
    pub fn mirrored_transactions(&self, stop_epoch: LeaderEpoch) -> Vec<ActiveProducer> {
        self.producers.open_before(self.stop_offset(stop_epoch).0)
    }

    /// Forgets the source's producers with ids below `ids_end`, because producers of this cluster may have the same ids.
    pub fn forget_mirrored_producers(&mut self, stop_epoch: LeaderEpoch, ids_end: i64) {
        let stop = self.stop_offset(stop_epoch);
        self.producers.forget_before(stop.0, ids_end);
    }

    /// The offset at which mirroring stopped, or the log start if retention has passed it.
    fn stop_offset(&self, stop_epoch: LeaderEpoch) -> EndOffset {
        let before = LeaderEpoch(stop_epoch.0.saturating_sub(1));
        self.epoch_end(before).map_or(self.log_end, |known| known.end)
    }
}
