//! Finds records by their timestamp.

use super::Log;
use super::names::FileKind;
use super::offset_index::last_chunk_before;
use super::read::Walk;
use super::records::{RecordTime, find_record};
use super::scan::{ScannedBatch, Scanner};
use super::time_index::{self, Entry};
use super::types::TimestampedOffset;
use crate::batch_memory::DecompressError;
use crate::error::ReadError;
use bytes::Bytes;
use headwater_types::{EndOffset, LeaderEpoch, Offset};

/// Largest index file that is read as a whole.
pub(crate) const INDEX_BYTES_MAX: u64 = 1 << 30;

impl Log {
    /// The first record with a timestamp of at least `timestamp_ms`, below `upper`. Skips damaged records, because no
    /// consumer could read them.
    ///
    /// # Errors
    /// When the files cannot be read.
    pub fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        upper: EndOffset,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        for (base, _) in self.segments() {
            if !upper.covers(Offset(base)) {
                break;
            }
            if self.largest_timestamp(base)? < timestamp_ms {
                continue;
            }
            let found = self.find_timestamp(base, |timestamp| timestamp >= timestamp_ms)?;
            if let Some(found) = found {
                return Ok(Some(found).filter(|found| upper.covers(found.offset)));
            }
        }
        // Report a damaged log tail instead of "not found", because the matching record may be in it.
        match self.check_tail() {
            Err(damage) if upper.covers(damage.offset) => Err(ReadError::Damaged(damage)),
            _ => Ok(None),
        }
    }

    /// Finds the record with the log's largest timestamp. In a tie, the lowest offset wins.
    ///
    /// # Errors
    /// When the files cannot be read.
    pub fn max_timestamp(&self) -> Result<Option<TimestampedOffset>, ReadError> {
        self.check_tail().map_err(ReadError::Damaged)?;
        let mut largest = (-1, None);
        for (base, _) in self.segments() {
            let timestamp = self.largest_timestamp(base)?;
            if timestamp > largest.0 {
                largest = (timestamp, Some(base));
            }
        }
        match largest {
            (timestamp, Some(base)) => self.find_timestamp(base, |found| found >= timestamp),
            _ => Ok(None),
        }
    }

    /// The next offset at which a timestamp search would read [cold data](Self::cold_chunk). Returns `None` if there is
    /// none or a file cannot be read. The search itself reports read errors.
    ///
    /// A log's first timestamp search reads from every closed segment before the matching one. Pass `i64::MAX` for a
    /// search for [the largest timestamp](Self::max_timestamp).
    pub fn cold_offset_for_timestamp(&self, timestamp_ms: i64) -> Option<Offset> {
        let is_cold = |offset: &Offset| self.cold_chunk(*offset, 1).is_some();
        let offset_of = |base: i64, entry: Option<Entry>| {
            Offset(base.saturating_add(entry.map_or(0, |entry| entry.relative.into())))
        };
        let mut largest = -1;
        for (base, _) in self.segments() {
            if self.sealed.get(&base).is_some_and(|one| one.largest_timestamp.lock().is_none()) {
                let last = Offset(self.segment_end(base).0.saturating_sub(1));
                let looked_at = [offset_of(base, self.time_entry(base, |_| true)), last];
                if let Some(cold) = looked_at.into_iter().find(is_cold) {
                    return Some(cold);
                }
            }
            largest = largest.max(self.largest_timestamp(base).ok()?);
            if largest >= timestamp_ms {
                let before = self.time_entry_before(base, |timestamp| timestamp >= timestamp_ms);
                return Some(offset_of(base, before)).filter(is_cold);
            }
        }
        let wants_largest = timestamp_ms == i64::MAX && largest >= 0;
        if wants_largest { self.cold_offset_for_timestamp(largest) } else { None }
    }

    /// The largest timestamp of a segment; -1 when its records have none.
    pub(super) fn largest_timestamp(&self, base: i64) -> Result<i64, ReadError> {
        let Some(segment) = self.sealed.get(&base) else {
            let active = self.active.as_ref().filter(|active| active.base == base);
            return Ok(active.map_or(-1, |active| active.newest_timestamp()));
        };
        if let Some(known) = *segment.largest_timestamp.lock() {
            return Ok(known);
        }
        let largest = match self.last_time_entry(base)? {
            Some(entry) => entry.timestamp.max(self.unindexed_timestamp(base)?),
            None => {
                let mut largest = -1;
                self.walk(base, 0, |batch, _| {
                    if batch.head.count > 0 {
                        largest = largest.max(batch.head.largest_timestamp());
                    }
                    Ok(Walk::Continue)
                })?;
                largest
            }
        };
        *segment.largest_timestamp.lock() = Some(largest);
        Ok(largest)
    }

    /// The timestamp of a segment's last batch if its header has no max timestamp, so that the time index skipped it.
    /// Otherwise -1. Earlier batches of that kind are not read, because they are not much newer.
    fn unindexed_timestamp(&self, base: i64) -> Result<i64, ReadError> {
        let last = Offset(self.segment_end(base).0.saturating_sub(1));
        let unindexed =
            self.find_batch(base, last)?.and_then(|batch| batch.head.unindexed_timestamp());
        Ok(unindexed.unwrap_or(-1))
    }

    /// The last entry of a closed segment's time index, if it matches the batch that it points to.
    fn last_time_entry(&self, base: i64) -> Result<Option<Entry>, ReadError> {
        let Some(entry) = self.time_entry(base, |_| true) else { return Ok(None) };
        let offset = Offset(base.saturating_add(i64::from(entry.relative)));
        if !self.segment_end(base).covers(offset) {
            return Ok(None);
        }
        let batch = self.find_batch(base, offset)?;
        let is_its = |batch: &ScannedBatch| batch.head.max_timestamp == entry.timestamp;
        Ok(batch.filter(is_its).map(|_| entry))
    }

    /// The first record of a segment whose timestamp satisfies `wanted`. If `wanted` accepts a timestamp, it must
    /// accept all later ones.
    fn find_timestamp(
        &self,
        base: i64,
        wanted: impl Fn(i64) -> bool,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        // No record up to the time index entry's offset matches, so start at the batch that contains that offset.
        let from = match self.time_entry_before(base, &wanted) {
            Some(entry) => {
                let offset = Offset(base.saturating_add(i64::from(entry.relative)));
                self.find_batch(base, offset)?.map_or(0, |batch| batch.position)
            }
            None => 0,
        };
        let mut found = None;
        self.walk(base, from, |batch, scanner| {
            let head = &batch.head;
            let may_have = wanted(head.max_timestamp) || head.unindexed_timestamp().is_some();
            // Check the record count, because compaction can leave empty batches.
            if head.count > 0 && head.last >= self.log_start.0 && may_have {
                found = self.find_in_batch(batch, scanner, &wanted)?;
            }
            Ok(if found.is_some() { Walk::Stop } else { Walk::Continue })
        })?;
        Ok(found)
    }

    /// The last entry of a segment's time index whose timestamp is too early to satisfy `wanted`.
    fn time_entry_before(&self, base: i64, wanted: impl Fn(i64) -> bool) -> Option<Entry> {
        match &self.active {
            Some(active) if active.base == base => active.times.last_before(&wanted),
            _ => self.time_entry(base, |entry| !wanted(entry.timestamp)),
        }
    }

    fn find_in_batch(
        &self,
        batch: &ScannedBatch,
        scanner: &Scanner<'_>,
        wanted: &impl Fn(i64) -> bool,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        let head = &batch.head;
        let leader_epoch = LeaderEpoch(head.epoch);
        let answer = |offset: i64, timestamp| {
            let offset = Offset(offset.max(self.log_start.0));
            TimestampedOffset { offset, timestamp, leader_epoch }
        };
        if head.has_log_append_time() {
            return Ok(Some(answer(head.base, head.max_timestamp)));
        }
        let is_wanted =
            |record: RecordTime| record.offset >= self.log_start && wanted(record.timestamp);
        match find_record(Bytes::from(scanner.read(batch)?), &self.config.batch_memory, is_wanted) {
            Ok(record) => Ok(record.map(|record| answer(record.offset.0, record.timestamp))),
            Err(DecompressError::Memory(shortage)) => Err(shortage.into()),
            // If the records cannot be decoded, use the batch's first offset, because consumers read whole batches anyway.
            Err(DecompressError::Batch(_)) => {
                let timestamp = head.largest_timestamp();
                Ok(wanted(timestamp).then(|| answer(head.base, timestamp)))
            }
        }
    }

    /// The last entry of a closed segment's time index for which `before` is true. `None` if there is none, or the
    /// index cannot be read.
    pub(super) fn time_entry(&self, base: i64, before: impl Fn(&Entry) -> bool) -> Option<Entry> {
        let file = self.disk.open_shared(&self.path(base, FileKind::TimeIndex)).ok()?;
        let before = |bytes: &[u8; time_index::ENTRY_BYTES]| before(&Entry::parse(bytes));
        let entry = last_chunk_before(&*file, before).ok().flatten();
        entry.as_ref().map(Entry::parse)
    }
}
