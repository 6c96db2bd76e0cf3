//! The broker's time at which a log's records arrived. The log's timers use it, because clients choose the timestamps.
//!
//! The log keeps a short list of *marks*. Each says that all records before an offset had arrived by a time. A record
//! without a mark of its own takes the next one, so a lost mark makes a timer late and never early. Marks name offsets
//! and not files, so they outlast compaction and moves.
//!
//! The file `headwater-arrivals-v1` stores the marks: a CRC-32C, and then 20 bytes for each. Only a clean stop syncs it.
//! After a crash, the records behind its last mark count as new once.
//!
//! Apache Kafka and earlier releases ignore the file, and may truncate the log meanwhile. So each mark has the leader
//! epoch of its last record, and counts only if that still fits.

use super::Log;
use super::head::{crc32c, i32_at, i64_at};
use crate::checkpoint::FILE_BYTES_MAX;
use crate::disk::{DirEntry, DiskError, DiskFile, read_whole, write_whole_unsynced};
use crate::error::ReadError;
use crate::log_dir::METADATA_TOPIC;
use headwater_types::Offset;
use std::sync::Arc;

const FILE: &str = "headwater-arrivals-v1";
const MARK_BYTES: usize = 20;

/// The number of periodic marks within `producer.id.expiration.ms`. They date the producers of a reopened log.
const MARKS_PER_EXPIRATION: u64 = 24;
/// An arrival that is further in the future than this was dated by a wrong clock. A nearer one may be right, because a
/// round of housekeeping reads the clock only at its start.
const ARRIVAL_AHEAD_MS_MAX: i64 = 300_000;
/// A timestamp that is further in the future than this is a client's mistake, such as a time in microseconds.
const TIMESTAMP_AHEAD_MS_MAX: i64 = 365 * 24 * 3_600_000;

/// The arrival times of a log's records.
#[derive(Clone, Debug, Default)]
pub(super) struct Arrivals {
    /// Their offsets increase, and their times never decrease.
    marks: Vec<Mark>,
    /// The time of the last append, and at least that of the last mark. `None` before the first record.
    latest_ms: Option<i64>,
    /// Whether `marks` differs from the file.
    is_changed: bool,
    /// Whether the file was written, and is not queued for a sync.
    is_unsynced: bool,
    has_file: bool,
}

/// All records before `end` had arrived by `at_ms`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    end: i64,
    /// The leader epoch of the record before `end`, or -1.
    epoch: i32,
    at_ms: i64,
}

impl Arrivals {
    /// The time by which the record at `offset` had arrived. `None` if the log never had a record.
    pub fn of(&self, offset: i64) -> Option<i64> {
        let covering = self.marks.partition_point(|mark| mark.end <= offset);
        self.marks.get(covering).map(|mark| mark.at_ms).or(self.latest_ms)
    }

    /// Notes an append. A clock that has gone back makes no record older than an earlier one.
    pub fn record(&mut self, arrived_ms: i64) {
        self.latest_ms = self.latest_ms.max(Some(arrived_ms));
    }

    /// A copy for a log in another directory.
    pub fn copy(&self) -> Self {
        Self { is_changed: true, ..self.clone() }
    }

    /// Drops the marks of records that a truncation at `end` has removed.
    pub fn truncate(&mut self, end: i64) {
        let kept = self.marks.partition_point(|mark| mark.end <= end);
        self.is_changed |= kept < self.marks.len();
        self.marks.truncate(kept);
    }

    /// Forgets everything, because the log restarts without records.
    pub fn clear(&mut self) {
        *self = Self { is_changed: self.has_file, ..Self::default() };
    }

    fn marked_end(&self) -> i64 {
        self.marks.last().map_or(0, |mark| mark.end)
    }
}

impl Log {
    /// The broker's time by which the record at `offset` had arrived. It is exact for the first and the last record of a
    /// segment, unless a crash has lost it. Otherwise it may be later. `None` if the log never had a record.
    pub fn arrived_ms(&self, offset: Offset) -> Option<i64> {
        self.arrivals.of(offset.0)
    }

    /// Stores the arrival times of recent records. Call it about once a minute. A failure only makes those records count
    /// as new after a crash, so it is ignored.
    pub fn store_arrivals(&mut self, now_ms: i64) {
        let interval_ms = self.config.producer_id_expiration_ms / MARKS_PER_EXPIRATION;
        let last = self.arrivals.marks.last();
        if last.is_none_or(|last| last.at_ms.saturating_add_unsigned(interval_ms) <= now_ms) {
            self.mark_arrivals(self.log_end.0);
        }
        if self.arrivals.is_changed {
            self.thin_arrivals(now_ms);
            self.write_arrivals();
        }
    }

    /// Lowers the times that a clock has stamped while it was ahead, because they would stop retention and the expiry of
    /// producers. The caller must trust `now_ms`: one that is behind would make the records too old.
    pub fn lower_future_arrivals(&mut self, now_ms: i64) {
        let limit_ms = now_ms.saturating_add(ARRIVAL_AHEAD_MS_MAX);
        if self.arrivals.latest_ms <= Some(limit_ms) {
            return;
        }
        (self.arrivals.latest_ms, self.arrivals.is_changed) = (Some(limit_ms), true);
        for mark in &mut self.arrivals.marks {
            mark.at_ms = mark.at_ms.min(limit_ms);
        }
        if let Some(active) = &mut self.active {
            active.created_ms = active.created_ms.min(limit_ms);
        }
        self.producers.lower_times(limit_ms);
    }

    /// The later of a segment's arrival and its largest timestamp. The timestamp counts too, because it protects recent
    /// records from an arrival that a wrong clock has dated.
    pub(super) fn arrived_or_newest_ms(&self, base: i64, now_ms: i64) -> Result<i64, ReadError> {
        let (arrived_ms, largest) = (self.segment_arrived_ms(base), self.largest_timestamp(base)?);
        if largest > now_ms && largest.saturating_sub(arrived_ms) > TIMESTAMP_AHEAD_MS_MAX {
            return Ok(arrived_ms);
        }
        Ok(arrived_ms.max(largest))
    }

    /// When a segment's last record arrived.
    pub(super) fn segment_arrived_ms(&self, base: i64) -> i64 {
        self.arrivals.of(self.segment_end(base).0.saturating_sub(1)).unwrap_or(i64::MAX)
    }

    /// Adds a mark for the records before `end`, with the time of the last append.
    pub(super) fn mark_arrivals(&mut self, end: i64) {
        if let Some(at_ms) = self.arrivals.latest_ms
            && end > self.arrivals.marked_end()
        {
            self.arrivals.marks.push(Mark { end, epoch: self.epoch_before(end), at_ms });
            self.arrivals.is_changed = true;
        }
    }

    /// Marks the end of a segment that is being closed. Only the first mark is stored at once, because a closed segment
    /// without the file looks like one of an earlier release.
    pub(super) fn mark_closed_segment(&mut self) {
        self.mark_arrivals(self.log_end.0);
        if !self.arrivals.has_file {
            self.write_arrivals();
        }
    }

    /// Marks the log's end at a clean stop, and lets the last sync cover the file.
    pub(super) fn close_arrivals(&mut self) {
        self.mark_arrivals(self.log_end.0);
        self.arrivals.is_changed |= self.arrivals.is_unsynced;
        if let Some(file) = self.write_arrivals() {
            self.queue_for_sync(file);
            self.arrivals.is_unsynced = false;
        }
    }

    /// Writes the marks if they have changed, and then returns the file.
    fn write_arrivals(&mut self) -> Option<Arc<dyn DiskFile>> {
        let may_write = self.failure.is_none() && !self.quarantine.found_at_open;
        if !self.arrivals.is_changed || !may_write || self.identity.topic == METADATA_TOPIC {
            return None;
        }
        let arrivals = &mut self.arrivals;
        let bytes = to_bytes(&arrivals.marks);
        let file = write_whole_unsynced(&*self.disk, &self.dir.join(FILE), &bytes).ok()?;
        (arrivals.is_changed, arrivals.is_unsynced, arrivals.has_file) = (false, true, true);
        Some(file)
    }

    /// Dates the records, the active segment and the producers of a log that is being opened.
    pub(super) fn load_arrivals(&mut self, has_file: bool, now_ms: i64) -> Result<(), DiskError> {
        let bytes = match has_file {
            true => read_whole(&*self.disk, &self.dir.join(FILE), FILE_BYTES_MAX)?,
            false => None,
        };
        let mut marks = bytes.and_then(|bytes| parse(&bytes)).unwrap_or_default();
        let fitting = marks.iter().take_while(|mark| self.fits(mark)).count();
        let is_stale = fitting < marks.len();
        marks.truncate(fitting);
        let latest_ms = marks.last().map(|mark| mark.at_ms);
        self.arrivals =
            Arrivals { marks, latest_ms, is_changed: is_stale, has_file, ..Arrivals::default() };
        self.date_unmarked(now_ms);
        if is_stale {
            self.write_arrivals();
        }
        self.date_reloaded_state(now_ms);
        Ok(())
    }

    /// Whether `entries` has the file.
    pub(super) fn has_arrivals(entries: &[DirEntry]) -> bool {
        entries.iter().any(|entry| entry.name == FILE)
    }

    /// Gives their times to the active segment and the producers, after they were rebuilt from the files.
    pub(super) fn date_reloaded_state(&mut self, now_ms: i64) {
        if let Some(active) = self.active.as_mut().filter(|active| active.size > 0) {
            active.created_ms = self.arrivals.of(active.base).unwrap_or(now_ms);
        }
        self.producers.date(&self.arrivals, now_ms);
    }

    /// Whether the log still has the records that it had when `mark` was made.
    fn fits(&self, mark: &Mark) -> bool {
        mark.end <= self.log_start.0
            || mark.end <= self.log_end.0 && mark.epoch == self.epoch_before(mark.end)
    }

    /// Dates the records behind the last mark. They count as new, except for closed segments with a credible modification
    /// time. Otherwise an upgrade would suspend retention for its whole period, and could fill the disk.
    fn date_unmarked(&mut self, now_ms: i64) {
        let stored_ms = self.arrivals.latest_ms.unwrap_or(i64::MIN);
        let closed: Vec<_> =
            self.sealed.iter().map(|(base, one)| (*base, one.modified_ms)).collect();
        for (base, modified_ms) in closed {
            let end = self.segment_end(base).0;
            if end <= self.arrivals.marked_end() {
                continue;
            }
            // Earlier releases kept a segment with a timestamp in the far future, so the upgrade must not delete it.
            let is_ahead =
                |timestamp: i64| timestamp.saturating_sub(modified_ms) > TIMESTAMP_AHEAD_MS_MAX;
            let is_credible = (stored_ms..now_ms).contains(&modified_ms)
                && !self.time_entry(base, |_| true).is_some_and(|last| is_ahead(last.timestamp));
            let arrived_ms = if is_credible { modified_ms } else { now_ms };
            self.arrivals.record(arrived_ms);
            self.mark_arrivals(end);
        }
        let has_state = self.log_end.0 > self.log_start.0 || self.producers.count() > 0;
        if has_state && self.log_end.0 > self.arrivals.marked_end() {
            self.arrivals.record(now_ms);
            self.mark_arrivals(self.log_end.0);
        }
    }

    /// Drops the marks that date neither a producer that may be alive, nor the first or last record of a segment.
    fn thin_arrivals(&mut self, now_ms: i64) {
        let expired_ms = now_ms.saturating_sub_unsigned(self.config.producer_id_expiration_ms);
        let marks = std::mem::take(&mut self.arrivals.marks);
        // The newest of the old marks stays, because it shows that all earlier producers have expired.
        let recent = marks.partition_point(|mark| mark.at_ms <= expired_ms).saturating_sub(1);
        let mut from = i64::MIN;
        for (index, mark) in marks.into_iter().enumerate() {
            let border = self.next_segment(from.saturating_sub(1));
            if index >= recent || border.is_some_and(|base| base <= mark.end) {
                self.arrivals.marks.push(mark);
            }
            from = mark.end;
        }
    }

    fn epoch_before(&self, end: i64) -> i32 {
        self.epochs.epoch_of(Offset(end.saturating_sub(1))).map_or(-1, |epoch| epoch.0)
    }
}

fn to_bytes(marks: &[Mark]) -> Vec<u8> {
    let mut checked = Vec::with_capacity(marks.len() * MARK_BYTES);
    for mark in marks {
        checked.extend(mark.end.to_be_bytes());
        checked.extend(mark.epoch.to_be_bytes());
        checked.extend(mark.at_ms.to_be_bytes());
    }
    [&crc32c(&checked).to_be_bytes(), checked.as_slice()].concat()
}

/// Returns `None` if the file is torn or damaged.
fn parse(bytes: &[u8]) -> Option<Vec<Mark>> {
    let (crc, checked) = bytes.split_first_chunk()?;
    if u32::from_be_bytes(*crc) != crc32c(checked) {
        return None;
    }
    let mark = |bytes: &[u8]| {
        Some(Mark { end: i64_at(bytes, 0)?, epoch: i32_at(bytes, 8)?, at_ms: i64_at(bytes, 12)? })
    };
    checked.chunks(MARK_BYTES).map(mark).collect()
}
