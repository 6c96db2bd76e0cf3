//! Checks indexes against the batches of a segment scan.

use super::finding::{Finding, Meaning};
use crate::disk::{Disk, DiskError, read_whole};
use crate::log::{
    AbortedTransaction, INDEX_BYTES_MAX, OffsetEntry, ScannedBatch, TimeEntry, fits_checksum,
    parse_aborted,
};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Whether an index must be complete, or may be missing or end early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Completeness {
    /// The index must be complete, because the segment is closed or the log was shut down cleanly.
    Complete,
    /// The index may be missing or end early, because the log may be in use or was not shut down cleanly.
    Partial,
}

/// Checks an `.index` and a `.timeindex` while their segment is scanned.
pub(super) struct IndexChecks {
    base: i64,
    /// The offset of an `.index` entry whose byte position matched a batch. The scan has yet to verify that a batch
    /// ends at this offset.
    pending: Option<i64>,
    offsets: IndexCheck<OffsetEntry>,
    times: IndexCheck<TimeEntry>,
}

/// The check of one index file.
struct IndexCheck<E> {
    path: PathBuf,
    exists: bool,
    entries: std::iter::Peekable<std::vec::IntoIter<E>>,
    last: Option<E>,
    /// The first problem found in the index, with the byte position of the faulty entry if there is one.
    problem: Option<(Option<u64>, String)>,
    seen: u64,
    entry_bytes: u64,
}

impl<E: Copy> IndexCheck<E> {
    fn load<const N: usize>(
        disk: &dyn Disk,
        path: PathBuf,
        parse: impl Fn(&[u8; N]) -> E,
        is_used: impl Fn(&E) -> bool,
        ascends: impl Fn(&E, &E) -> bool,
    ) -> Result<Self, DiskError> {
        let bytes = read_whole(disk, &path, INDEX_BYTES_MAX)?;
        let there = bytes.is_some();
        let bytes = bytes.unwrap_or_default();
        let (chunks, rest) = bytes.as_chunks::<N>();
        // Stop at the first unused entry, because an index file may end in preallocated zeros.
        let entries: Vec<E> = chunks.iter().map(parse).take_while(is_used).collect();
        let mut problem = None;
        if !rest.is_empty() {
            problem = Some((None, format!("its length is no multiple of {N}")));
        } else if let Some(at) = entries
            .windows(2)
            .position(|pair| matches!(pair, [before, after] if !ascends(before, after)))
        {
            let at = (at as u64 + 1) * N as u64;
            problem = Some((Some(at), "its entries do not ascend".to_owned()));
        }
        Ok(Self {
            path,
            exists: there,
            last: entries.last().copied(),
            entries: entries.into_iter().peekable(),
            problem,
            seen: 0,
            entry_bytes: N as u64,
        })
    }

    fn take_if(&mut self, wanted: impl Fn(&E) -> bool) -> Option<E> {
        if self.problem.is_some() {
            return None;
        }
        let entry = self.entries.next_if(wanted)?;
        self.seen += 1;
        Some(entry)
    }

    /// Records a problem with the most recently read entry.
    fn fail(&mut self, problem: String) {
        let at = self.seen.saturating_sub(1) * self.entry_bytes;
        self.problem.get_or_insert((Some(at), problem));
    }

    fn finish(mut self, findings: &mut Vec<Finding>) {
        if self.problem.is_none() && self.entries.peek().is_some() {
            let at = self.seen * self.entry_bytes;
            self.problem = Some((Some(at), "it leads behind the end of its segment".to_owned()));
        }
        if let Some((at, problem)) = self.problem {
            let finding = Finding::of(self.path, Meaning::Rebuildable, problem);
            findings.push(match at {
                Some(at) => finding.at(at, self.entry_bytes),
                None => finding,
            });
        }
    }
}

impl IndexChecks {
    /// Reads the indexes of a segment.
    pub fn load(disk: &dyn Disk, log: &Path, base: i64) -> Result<Self, DiskError> {
        let offsets = IndexCheck::load(
            disk,
            log.with_extension("index"),
            OffsetEntry::parse,
            // An all-zero entry is an unused slot. It cannot be the first batch's entry, because indexing starts only
            // after some kilobytes.
            |entry| *entry != OffsetEntry::default(),
            |a: &OffsetEntry, b| a.relative < b.relative && a.position < b.position,
        )?;
        let times = IndexCheck::load(
            disk,
            log.with_extension("timeindex"),
            TimeEntry::parse,
            |entry| entry.timestamp > 0 || entry.relative > 0,
            |a: &TimeEntry, b| a.timestamp < b.timestamp && a.relative <= b.relative,
        )?;
        Ok(Self { base, pending: None, offsets, times })
    }

    /// Checks the entries for the next batch. `largest` is the largest timestamp up to and including it.
    pub fn check_batch(&mut self, found: &ScannedBatch, largest: i64) {
        let head = &found.head;
        let reached = |entry: &OffsetEntry| u64::from(entry.position) <= found.position;
        while let Some(entry) = self.offsets.take_if(reached) {
            let offset = self.base.saturating_add(i64::from(entry.relative));
            let position = entry.position;
            if u64::from(position) < found.position {
                self.offsets.fail(format!("no batch begins at byte {position}"));
            } else if head.base > offset {
                let base = head.base;
                self.offsets.fail(format!(
                    "it says offset {offset} for byte {position}, where offset {base} begins"
                ));
            } else if let Some(before) = self.pending.replace(offset) {
                self.offsets.fail(format!("it says offset {before}, which ends no batch"));
            }
        }
        // An offset index entry holds the last offset of a whole append, which may have several batches. So check the
        // entry only when the scan reaches that offset.
        if let Some(offset) = self.pending.take_if(|offset| *offset <= head.last) {
            let records = head.last.saturating_sub(head.base).saturating_add(1);
            // Accept a mismatch if the batch was compacted, because the index entry may then point to its last
            // remaining record.
            if offset != head.last && i64::from(head.count) == records {
                self.offsets.fail(format!("it says offset {offset}, which ends no batch"));
            }
        }
        let base = self.base;
        let offset_of = |entry: &TimeEntry| base.saturating_add(i64::from(entry.relative));
        while let Some(entry) = self.times.take_if(|entry| offset_of(entry) <= head.last) {
            let (offset, timestamp) = (offset_of(&entry), entry.timestamp);
            if offset < head.base {
                self.times.fail(format!("offset {offset} is in no batch"));
            } else if timestamp != largest {
                self.times.fail(format!(
                    "it says {timestamp} for offset {offset}, where the largest timestamp so far \
                     is {largest}"
                ));
            }
        }
    }

    /// Completes the checks at the end of the segment.
    pub fn finish(mut self, completeness: Completeness, largest: i64, findings: &mut Vec<Finding>) {
        if let Some(offset) = self.pending {
            self.offsets.fail(format!("it says offset {offset}, which ends no batch"));
        }
        if completeness == Completeness::Complete {
            let last = self.times.last.map_or(-1, |entry| entry.timestamp);
            // The time index must end with the segment's largest timestamp. Skip the check if that is 0, because such
            // an entry looks like unused space.
            if self.times.exists && last < largest && largest > 0 {
                let problem = format!("it ends with {last}, the segment's largest is {largest}");
                self.times.problem.get_or_insert((None, problem));
            }
            let missing = || Some((None, "it is missing".to_owned()));
            if !self.offsets.exists {
                self.offsets.problem = missing();
            }
            if !self.times.exists {
                self.times.problem = missing();
            }
        }
        self.offsets.finish(findings);
        self.times.finish(findings);
    }
}

/// Checks a `.txnindex` against the segment's transaction markers. `from` is the first offset whose transactions are
/// known. The index need not cover the batches before `indexed_from`.
pub(super) fn check_aborted(
    disk: &dyn Disk,
    log: &Path,
    aborted: &[AbortedTransaction],
    from: Option<i64>,
    indexed_from: i64,
    completeness: Completeness,
) -> Result<Option<Finding>, DiskError> {
    let path = log.with_extension("txnindex");
    let bytes = read_whole(disk, &path, INDEX_BYTES_MAX)?;
    let there = bytes.is_some();
    let wrong = |problem: &str| Some(Finding::of(path.clone(), Meaning::Rebuildable, problem));
    let bytes = bytes.unwrap_or_default();
    let Some(entries) = parse_aborted(&bytes) else {
        return Ok(wrong("it is no index of aborted transactions"));
    };
    let checksum = read_whole(disk, &log.with_extension("txncrc"), INDEX_BYTES_MAX)?;
    let is_whole = matches!(completeness, Completeness::Complete);
    if is_whole && checksum.is_some_and(|stored| !fits_checksum(&bytes, &stored)) {
        return Ok(wrong("it does not fit the checksum in its .txncrc"));
    }
    let Some(from) = from else { return Ok(None) };
    let reaches_before =
        |offset| move |entry: &&AbortedTransaction| entry.first.0.min(entry.last_stable.0) < offset;
    let unindexed = aborted.iter().filter(reaches_before(indexed_from));
    let unknown: BTreeSet<_> = entries
        .iter()
        .filter(reaches_before(from))
        .chain(unindexed)
        .map(|entry| entry.last)
        .collect();
    let known = |entry: &&AbortedTransaction| !unknown.contains(&entry.last);
    let should: Vec<_> = aborted.iter().filter(known).collect();
    let is: Vec<_> = entries.iter().filter(known).collect();
    let fits = match completeness {
        Completeness::Complete => should == is,
        Completeness::Partial => should.starts_with(&is),
    };
    Ok(match (fits, there) {
        (true, _) => None,
        (false, false) => wrong("it is missing, though transactions were aborted"),
        (false, true) => wrong("it does not name the transactions that the segment aborts"),
    })
}
