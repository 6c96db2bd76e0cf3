//! Finds where crash recovery can start scanning a segment: at the last index entry before the newest intact producer
//! snapshot that is not beyond the recovery point.
//!
//! A checkpoint writes the indexes and a producer snapshot at one offset, and the recovery point passes it only after
//! all of that is synced. Earlier batches are not read again. The index is still only a hint: if the entry does not
//! point to a matching batch, the segment is scanned from its start.

use super::names::FileKind;
use super::offset_index::OffsetIndex;
use super::open::Inventory;
use super::scan::{Scanner, Step, WINDOW_LOOKUP};
use super::segment::{ActiveSegment, IndexEntryCounts};
use super::time_index::TimeIndex;
use super::{INDEX_BYTES_MAX, Log, txn_index};
use crate::disk::read_whole;
use crate::error::OpenError;
use headwater_types::EndOffset;

/// A segment restored from its indexes, up to the batch where the recovery scan starts.
#[derive(Debug)]
pub(super) struct RecoveryStart {
    /// The segment's state up to the position where the scan starts.
    pub active: ActiveSegment,
    /// The base offset of the first batch to scan.
    pub start: i64,
}

impl Log {
    /// Finds where recovery can start in a segment; `None` means at its beginning.
    pub(super) fn find_recovery_start(
        &self,
        base: i64,
        inventory: &Inventory,
        recovery_point: EndOffset,
        now_ms: i64,
    ) -> Result<Option<RecoveryStart>, OpenError> {
        let Some((size, modified_ms)) = inventory.logs.get(&base).copied() else { return Ok(None) };
        let Some(checkpoint) = self.checkpoint_within(base, inventory, recovery_point)? else {
            return Ok(None);
        };
        let read = |kind| read_whole(&*self.disk, &self.path(base, kind), INDEX_BYTES_MAX);
        let (Some(offsets), Some(times)) =
            (read(FileKind::OffsetIndex)?, read(FileKind::TimeIndex)?)
        else {
            return Ok(None);
        };
        let offset_of = |relative: u32| base.saturating_add(i64::from(relative));
        let offsets = OffsetIndex::parse_prefix(&offsets, |entry| {
            offset_of(entry.relative) < checkpoint && u64::from(entry.position) < size
        });
        let Some(last) = offsets.last() else { return Ok(None) };
        let times = TimeIndex::parse_prefix(&times, |entry| entry.relative <= last.relative);
        let file = self.disk.open_shared(&self.path(base, FileKind::Log))?;
        let position = u64::from(last.position);
        let mut scanner = Scanner::new(&*file, position, size, WINDOW_LOOKUP);
        let Step::Batch(batch) = scanner.step()? else { return Ok(None) };
        let before = offsets.before_last().map_or(base - 1, |entry| offset_of(entry.relative));
        // Check the batch's offsets against the offset index, because recovery starts here and has no previous batch to
        // compare them with.
        let fits = before < batch.head.base && batch.head.last == offset_of(last.relative);
        // The time index must cover this batch, because it gets its entries together with the offset index. Otherwise
        // it is torn. Batches that compaction has emptied are exempt, because the time index omits them.
        let has_times = batch.head.count == 0
            || times.last().map_or(-1, |entry| entry.timestamp) >= batch.head.max_timestamp;
        if !fits || !has_times || !scanner.has_valid_checksum(&batch)? {
            return Ok(None);
        }
        let Some(aborted) = self.read_txn_index(base)? else { return Ok(None) };
        let mut active = ActiveSegment::new(base, now_ms, &self.tail_budget);
        active.aborted = txn_index::parse_prefix(&aborted);
        active.first_timestamp = self.first_head(base, size)?.map(|head| head.largest_timestamp());
        active.largest = times.last().map(|entry| (entry.timestamp, offset_of(entry.relative)));
        active.written =
            IndexEntryCounts { offsets: offsets.len(), times: times.len(), aborted: 0 };
        active.size = position;
        active.modified_ms = modified_ms;
        active.offsets = offsets;
        active.times = times;
        Ok(Some(RecoveryStart { active, start: batch.head.base }))
    }

    /// The offset of the newest intact producer snapshot after `base` and not beyond the recovery point.
    fn checkpoint_within(
        &self,
        base: i64,
        inventory: &Inventory,
        recovery_point: EndOffset,
    ) -> Result<Option<i64>, OpenError> {
        let mut within = inventory.snapshots();
        within.retain(|at| (base + 1..=recovery_point.0).contains(at));
        within.sort_unstable();
        while let Some(at) = within.pop() {
            if self.read_snapshot(at)?.is_some() {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }
}
