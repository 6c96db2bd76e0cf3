//! Compares a range of one partition's records in both clusters. This is a core without I/O or clock.
//!
//! Batches with equal checksums are equal. Others are compared record by record, because each cluster compacts and
//! deletes at its own pace, and a copy has placeholders in the source's offset gaps.

use crate::sync::findings::Side;
use headwater_protocol::records::{
    BatchError, BatchHeader, EndTransactionMarker, Record, RecordIter, ValidBatch,
};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::iter::Peekable;
use std::ops::Range;

/// The maximum decompressed size of a batch, in bytes.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// The maximum number of keys that one side of a partition tracks. Further records are counted as unchecked.
pub(super) const UNRESOLVED_KEYS_MAX: usize = 100_000;

/// The reasons for which only one cluster may have a record.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    pub is_compacted: bool,
    /// Local retention may have deleted the records whose timestamps are below this.
    pub expired_before_ms: i64,
    /// Whether the copy takes local writes, and may have other configs than the source.
    pub is_stopped: bool,
}

/// One cluster's response to a fetch.
#[derive(Default)]
pub(super) struct Fetched {
    pub batches: Vec<ValidBatch>,
    pub high_watermark: i64,
}

/// The offsets at which the clusters differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Differences {
    /// The lowest and the highest of them.
    pub span: Option<(i64, i64)>,
    pub only_at_source: u64,
    pub only_here: u64,
    pub changed: u64,
    /// The records that only one cluster has, and for which it is unknown whether that is right.
    pub unchecked: u64,
}

impl Differences {
    /// Counts a record that only one side has, or with `None` an offset that holds different records.
    fn add(&mut self, only_in: Option<Side>, offset: i64) {
        let (first, last) = self.span.unwrap_or((offset, offset));
        self.span = Some((first.min(offset), last.max(offset)));
        match only_in {
            Some(Side::Source) => self.only_at_source += 1,
            Some(Side::Local) => self.only_here += 1,
            None => self.changed += 1,
        }
    }
}

pub(super) struct RecordComparison {
    rules: Rules,
    /// The offsets that are still to be compared.
    range: Range<i64>,
    local_start: i64,
    source: Unresolved,
    local: Unresolved,
    differences: Differences,
}

impl RecordComparison {
    /// `range` must lie within the source's log, and below the local high watermark.
    pub fn new(rules: Rules, range: Range<i64>, local_start: i64) -> Self {
        let unresolved = || Unresolved { later: range.end..range.end, ..Unresolved::default() };
        let (source, local) = (unresolved(), unresolved());
        Self { rules, range, local_start, source, local, differences: Differences::default() }
    }

    /// The number of offsets that are still to be compared.
    pub fn remaining(&self) -> u64 {
        u64::try_from(self.range.end.saturating_sub(self.range.start)).unwrap_or(0)
    }

    /// The offset from which this side must be fetched for the next step.
    pub fn wanted(&self, side: Side) -> Option<i64> {
        let range = match side {
            _ if self.range.is_empty() && self.is_resolved() => return None,
            Side::Source if self.range.is_empty() => self.source.later.clone(),
            Side::Local if self.range.is_empty() => self.local.later.clone(),
            Side::Source => self.range.clone(),
            Side::Local => self.range.start.max(self.local_start)..self.range.end,
        };
        (!range.is_empty()).then_some(range.start)
    }

    pub fn is_done(&self) -> bool {
        self.wanted(Side::Source).is_none() && self.wanted(Side::Local).is_none()
    }

    /// Continues after one side's log start has passed the wanted offset.
    pub fn move_start(&mut self, side: Side, start: i64) {
        // The deleted records may have superseded the unresolved ones.
        for own in [&mut self.source, &mut self.local] {
            self.differences.unchecked += own.offsets.len() as u64;
            *own = Unresolved { later: own.later.clone(), ..Unresolved::default() };
        }
        match side {
            Side::Source => self.range.start = self.range.start.max(start),
            Side::Local => self.local_start = self.local_start.max(start),
        }
    }

    /// Takes the responses to the wanted fetches. Returns `false` if they lacked a whole batch, so nothing was compared.
    pub fn step(&mut self, source: Fetched, local: Fetched) -> Result<bool, BatchError> {
        if self.range.is_empty() {
            let has_moved = self.resolve_with_later(Side::Source, source)?;
            return Ok(self.resolve_with_later(Side::Local, local)? || has_moved);
        }
        let covered = |side, fetched: &Fetched| match self.wanted(side) {
            Some(from) => end_of(&fetched.batches).max(from),
            None => self.range.end,
        };
        let until = covered(Side::Source, &source).min(covered(Side::Local, &local));
        let (from, until) = (self.range.start, until.min(self.range.end));
        if until <= from {
            return Ok(false);
        }
        (self.source.later.end, self.local.later.end) =
            (source.high_watermark, local.high_watermark);
        self.merge(
            Cursor::new(source.batches, from..until),
            Cursor::new(local.batches, from.max(self.local_start)..until),
        )?;
        self.range.start = until;
        Ok(true)
    }

    pub fn finish(mut self) -> Differences {
        for (side, own) in [(Side::Source, self.source), (Side::Local, self.local)] {
            for (offset, _) in own.offsets.into_values() {
                self.differences.add(Some(side), offset);
            }
        }
        self.differences
    }

    fn is_resolved(&self) -> bool {
        self.source.offsets.is_empty() && self.local.offsets.is_empty()
    }

    fn merge(&mut self, mut source: Cursor, mut local: Cursor) -> Result<(), BatchError> {
        loop {
            while self.is_resolved()
                && let (Some(theirs), Some(ours)) = (source.next_batch(), local.next_batch())
                && (theirs.base_offset, theirs.batch_length, theirs.crc)
                    == (ours.base_offset, ours.batch_length, ours.crc)
                && ours.base_offset.0.max(self.range.start) >= self.local_start
            {
                source.batches.next();
                local.batches.next();
            }
            let Some(offset) = source.peek()?.into_iter().chain(local.peek()?).min() else {
                return Ok(());
            };
            let (theirs, ours) = (source.take_at(offset), local.take_at(offset));
            for (own, entry) in [(&mut self.source, &theirs), (&mut self.local, &ours)] {
                if let Some(entry) = entry {
                    own.resolve(entry);
                }
            }
            match (theirs, ours) {
                (Some(theirs), Some(ours)) if theirs != ours => self.differences.add(None, offset),
                (Some(only), None) => self.check_one_sided(Side::Source, &only),
                (None, Some(only)) => self.check_one_sided(Side::Local, &only),
                _ => {}
            }
        }
    }

    /// Checks that retention or compaction explains a record that only `side` has.
    fn check_one_sided(&mut self, side: Side, entry: &Entry) {
        let Record { offset, timestamp, key, value, .. } = &entry.record;
        let is_before_start = offset.0 < self.local_start;
        if is_before_start && *timestamp < self.rules.expired_before_ms {
            return;
        }
        if self.rules.is_stopped && (is_before_start || self.rules.is_compacted) {
            self.differences.unchecked += 1;
        } else if !self.rules.is_compacted {
            self.differences.add(Some(side), offset.0);
        } else if let (Some(key), Some(_), false) = (key, value, entry.is_control) {
            // The cleaner removes tombstones, markers and records without a key by itself. Any other record needs a
            // later one with its key, or an abort marker.
            let own = if side == Side::Source { &mut self.source } else { &mut self.local };
            self.differences.unchecked += u64::from(!own.add(hash(key), entry));
        }
    }

    /// Reads on beyond the range, because a newer record may have let one cluster compact an older one.
    fn resolve_with_later(&mut self, side: Side, fetched: Fetched) -> Result<bool, BatchError> {
        let own = if side == Side::Source { &mut self.source } else { &mut self.local };
        let range = own.later.start..end_of(&fetched.batches);
        if range.is_empty() {
            return Ok(false);
        }
        own.later.start = range.end;
        let mut cursor = Cursor::new(fetched.batches, range);
        while let Some(entry) = cursor.peek()?.and_then(|offset| cursor.take_at(offset)) {
            self.source.resolve(&entry);
            self.local.resolve(&entry);
        }
        Ok(true)
    }
}

fn end_of(batches: &[ValidBatch]) -> i64 {
    batches.last().map_or(0, |last| last.header().end_offset().0)
}

fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

/// The records of a compacted topic that only one side has, and that nothing has superseded yet.
#[derive(Default)]
struct Unresolved {
    /// Each record's offset and producer id, by the hash of its key.
    offsets: BTreeMap<u64, (i64, i64)>,
    /// The producer ids and key hashes of those whose transactions have not ended yet.
    open: BTreeSet<(i64, u64)>,
    /// This side's unread offsets beyond the compared range.
    later: Range<i64>,
}

impl Unresolved {
    /// Returns `false` if there is no room for the record.
    fn add(&mut self, key: u64, entry: &Entry) -> bool {
        let has_room = self.offsets.len() < UNRESOLVED_KEYS_MAX;
        if has_room {
            self.offsets.insert(key, (entry.record.offset.0, entry.producer));
            self.open.extend(entry.is_transactional.then_some((entry.producer, key)));
        }
        has_room
    }

    /// Drops the records that `entry` supersedes or aborts.
    fn resolve(&mut self, entry: &Entry) {
        if self.offsets.is_empty() {
            return;
        }
        if !entry.is_control {
            if let Some(key) = entry.record.key.as_deref().map(hash)
                && let Some((_, producer)) = self.offsets.remove(&key)
            {
                self.open.remove(&(producer, key));
            }
        } else if let Some(marker) = EndTransactionMarker::from_record(&entry.record) {
            let of_producer = (entry.producer, 0)..=(entry.producer, u64::MAX);
            while let Some(&ended) = self.open.range(of_producer.clone()).next() {
                self.open.remove(&ended);
                if !marker.commit {
                    self.offsets.remove(&ended.1);
                }
            }
        }
    }
}

/// A record with the properties of its batch that decide whether a consumer gets it.
#[derive(PartialEq)]
struct Entry {
    record: Record,
    producer: i64,
    is_transactional: bool,
    is_control: bool,
}

/// Reads the records in a range of offsets, and decompresses one batch at a time.
struct Cursor {
    batches: Peekable<std::vec::IntoIter<ValidBatch>>,
    current: Option<(BatchHeader, Peekable<RecordIter>)>,
    head: Option<Entry>,
    range: Range<i64>,
}

impl Cursor {
    fn new(mut batches: Vec<ValidBatch>, range: Range<i64>) -> Self {
        batches.retain(|batch| {
            let header = batch.header();
            header.records_count > 0
                && header.base_offset.0 < range.end
                && header.end_offset().0 > range.start
        });
        Self { batches: batches.into_iter().peekable(), current: None, head: None, range }
    }

    /// The header of the next batch, if all records of the current one were taken.
    fn next_batch(&mut self) -> Option<BatchHeader> {
        let has_more = self.current.as_mut().is_some_and(|(_, records)| records.peek().is_some());
        if has_more || self.head.is_some() {
            return None;
        }
        self.batches.peek().map(|batch| *batch.header())
    }

    /// The offset of the next record.
    fn peek(&mut self) -> Result<Option<i64>, BatchError> {
        while self.head.is_none() {
            if let Some((header, records)) = &mut self.current
                && let Some(record) = records.next()
            {
                let record = record?;
                self.head = self.range.contains(&record.offset.0).then(|| Entry {
                    record,
                    producer: header.producer_id.0,
                    is_transactional: header.attributes.is_transactional(),
                    is_control: header.attributes.is_control(),
                });
                continue;
            }
            let Some(batch) = self.batches.next() else { break };
            let records = batch.records(DECOMPRESSED_BYTES_MAX)?;
            self.current = Some((*batch.header(), records.into_iter().peekable()));
        }
        Ok(self.head.as_ref().map(|entry| entry.record.offset.0))
    }

    fn take_at(&mut self, offset: i64) -> Option<Entry> {
        self.head.take_if(|entry| entry.record.offset.0 == offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
    use headwater_types::{LeaderEpoch, Offset};

    const PLAIN: Rules =
        Rules { is_compacted: false, expired_before_ms: i64::MIN, is_stopped: false };
    const COMPACTED: Rules = Rules { is_compacted: true, ..PLAIN };

    /// Builds a log from text such as `0:a=1 1:b | 5:a=2`. A bar ends a batch, and a key without a value is a
    /// tombstone. Each record's timestamp is its offset.
    fn log(text: &str) -> Vec<ValidBatch> {
        let batch = |text: &str| {
            let records = text.split_whitespace().map(|one| one.split_once(':').unwrap());
            let records: Vec<(i64, &str)> =
                records.map(|(at, rest)| (at.parse().unwrap(), rest)).collect();
            let base = records[0].0;
            let mut batch =
                BatchBuilder::new(BatchOptions { base_offset: Offset(base), ..Default::default() });
            for (offset, rest) in records {
                let mut parts = rest.split('=').map(str::as_bytes);
                let (key, value) = (parts.next(), parts.next());
                let record = NewRecord { timestamp: offset, key, value, headers: &[] };
                batch.push_at(i32::try_from(offset - base).unwrap(), record).unwrap();
            }
            batch.finish().unwrap()
        };
        text.split('|').map(batch).collect()
    }

    /// Compares the logs with one batch in each response, and again with all. Returns the numbers of records that are
    /// only at the source, only here, and changed.
    fn compare(
        rules: Rules,
        range: Range<i64>,
        local_start: i64,
        logs: [Vec<ValidBatch>; 2],
    ) -> [u64; 3] {
        let [one, all] = [1, usize::MAX].map(|count| {
            let mut comparison = RecordComparison::new(rules, range.clone(), local_start);
            while !comparison.is_done() {
                let [source, local] =
                    [(Side::Source, &logs[0]), (Side::Local, &logs[1])].map(|(side, log)| {
                        let from = comparison.wanted(side).unwrap_or(i64::MAX);
                        let batches =
                            log.iter().filter(|batch| batch.header().end_offset().0 > from);
                        Fetched {
                            batches: batches.take(count).cloned().collect(),
                            high_watermark: end_of(log),
                        }
                    });
                assert!(comparison.step(source, local).unwrap());
            }
            comparison.finish()
        });
        assert_eq!(one, all);
        [one.only_at_source, one.only_here, one.changed]
    }

    #[test]
    fn each_missing_extra_and_changed_record_is_counted_whatever_the_batches() {
        let source = || log("0:a=1 1:b=1 | 2:c=1 | 4:d=1 5:e=1");
        assert_eq!(compare(PLAIN, 0..6, 0, [source(), source()]), [0, 0, 0]);
        let rebatched = log("0:a=1 | 1:b=1 2:c=1 4:d=1 | 5:e=1");
        assert_eq!(compare(PLAIN, 0..6, 0, [source(), rebatched]), [0, 0, 0]);
        let other = || log("0:a=1 1:b=2 | 3:c=1 | 4:d=1 5:e=1");
        assert_eq!(compare(PLAIN, 0..6, 0, [source(), other()]), [1, 1, 1]);
        assert_eq!(compare(PLAIN, 4..6, 0, [source(), other()]), [0, 0, 0]);
    }

    #[test]
    fn a_placeholder_equals_a_gap_but_no_record() {
        let mut local =
            vec![ValidBatch::placeholder(Offset(0), Offset(1), LeaderEpoch(0)).unwrap()];
        local.extend(log("2:a=1"));
        assert_eq!(compare(PLAIN, 0..3, 0, [log("2:a=1"), local.clone()]), [0, 0, 0]);
        assert_eq!(compare(PLAIN, 0..3, 0, [log("1:b=1 | 2:a=1"), local]), [1, 0, 0]);
    }

    #[test]
    fn compaction_explains_only_superseded_records() {
        let full = || log("0:a=1 | 1:b=1 | 2:b | 3:c=1 | 4:a=2");
        assert_eq!(compare(COMPACTED, 0..5, 0, [full(), log("3:c=1 | 4:a=2")]), [0, 0, 0]);
        assert_eq!(compare(COMPACTED, 0..5, 0, [log("3:c=1 | 4:a=2"), full()]), [0, 0, 0]);
        assert_eq!(compare(COMPACTED, 0..5, 0, [full(), log("4:a=2")]), [1, 0, 0], "c is lost");
        let missed_tombstone = log("1:b=1 | 3:c=1 | 4:a=2");
        assert_eq!(
            compare(COMPACTED, 0..5, 0, [log("3:c=1 | 4:a=2"), missed_tombstone]),
            [0, 1, 0]
        );
    }

    #[test]
    fn a_record_beyond_the_range_explains_a_compacted_one() {
        let local = || log("0:a=1 | 1:b=1");
        assert_eq!(compare(COMPACTED, 0..2, 0, [log("1:b=1 | 2:c=1 | 3:a=2"), local()]), [0, 0, 0]);
        assert_eq!(compare(COMPACTED, 0..2, 0, [log("1:b=1 | 2:c=1"), local()]), [0, 1, 0]);
    }

    #[test]
    fn retention_explains_only_expired_records() {
        let logs = || [log("0:a=1 | 1:a=1 2:a=1"), log("1:a=1 2:a=1")];
        assert_eq!(compare(Rules { expired_before_ms: 2, ..PLAIN }, 0..3, 2, logs()), [0, 0, 0]);
        assert_eq!(compare(Rules { expired_before_ms: 1, ..PLAIN }, 0..3, 2, logs()), [1, 0, 0]);
    }

    #[test]
    fn an_empty_response_proves_nothing() {
        let mut comparison = RecordComparison::new(COMPACTED, 0..1, 0);
        let local = Fetched { batches: log("0:a=1"), high_watermark: 1 };
        assert!(!comparison.step(Fetched::default(), local).unwrap());
        assert!(!comparison.is_done());
    }
}
