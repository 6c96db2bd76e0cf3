//! Log compaction keeps the newest record of each key.
//!
//! A [`Cleaning`] is one compaction of one log. It is created under the log's lock ([`Log::begin_cleaning`]), and then
//! runs independently in steps. It first records the newest offset of each key in the dirty range ([`key_map`]). Then
//! it rewrites the segments from the start with the retained records ([`rules`], [`output`]), merging small ones. After
//! each group of segments, [`Log::take_cleaned`] swaps the result in ([`swap`]). If the keys do not fit into the map,
//! the next compaction handles the rest.
//!
//! The steps hold no lock on the log, and the caller sets their pace. In addition, a step pauses now and then while
//! other threads sync files on the same disk, until [`Cleaning::disable_throttle`] is called. A compaction never changes data that
//! it cannot read.

mod bounds;
mod key_map;
mod legacy;
mod output;
mod reader;
mod rules;
mod swap;
mod transactions;

pub use bounds::Cleanable;
use key_map::KeyHash;
pub use key_map::KeyMap;
pub(in crate::log) use swap::Swap;
use swap::SwapHandle;
pub use swap::Taken;
pub(crate) use swap::finish_swaps;

pub(super) use rules::LastBatches;

use super::epoch_cache::EpochCache;
use super::marker::Marker;
use super::types::LogIdentity;
use crate::batch::{BatchError, ValidBatch};
use crate::batch_memory::DecompressError;
use crate::config::LogConfig;
use crate::disk::{Disk, DiskError, IoThrottle, Space};
use crate::journal::Journal;
use crate::reserve::SpaceUse;
use headwater_settings::Shortage;
use headwater_types::Offset;
use output::{CleanedGroup, CleanedSegment, SegmentWriter};
use reader::{CHUNK_BYTES, ReadBatch, Reader};
use rules::{BatchRetention, RecordFilter, Scratch};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use transactions::Transactions;

/// Without a reserve, a compaction leaves 1/`FREE_SPACE_DIVISOR` of the disk free.
const FREE_SPACE_DIVISOR: u64 = 1000;
/// The cleaner looks up this many records at a time, so that a batch of tiny records needs no larger lists.
const RECORDS_AT_ONCE: usize = 4096;

/// A compaction failed. The log is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// A file operation failed. If the disk was full, the compaction may be retried later.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A batch is damaged, or its records do not match its header. The log cannot be compacted until that batch is
    /// removed.
    #[error("{} cannot be compacted from byte {position}, offset {offset}, on: {problem}", file.display())]
    Unreadable {
        /// The segment file with the unreadable batch.
        file: PathBuf,
        /// Where the batch begins.
        position: u64,
        /// The first offset that cannot be read.
        offset: Offset,
        /// A description of the problem.
        problem: String,
    },
    /// The memory to decompress a batch is short. The compaction may be retried later.
    #[error(transparent)]
    Memory(Shortage),
    /// Another compaction reused the key map before this one had finished.
    #[error("the map of keys was used for another compaction meanwhile")]
    OtherMap,
}

/// The statistics of a compaction so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleaningStats {
    /// The bytes read while building the map from keys to offsets.
    pub map_bytes_read: u64,
    /// The number of records read to build the key map.
    pub map_records_read: u64,
    /// The number of keys in the key map.
    pub keys: usize,
    /// The capacity of the key map.
    pub map_slots: usize,
    /// Bytes that were read for rewriting.
    pub bytes_read: u64,
    /// Records that were read for rewriting.
    pub records_read: u64,
    /// Bytes that were written.
    pub bytes_written: u64,
    /// Records that were written.
    pub records_written: u64,
}

/// The result of a compaction step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CleaningStep {
    /// There is more to do.
    More {
        /// Bytes that were read and written.
        bytes: u64,
    },
    /// The caller must hand the result to the log with [`Log::take_cleaned`](super::Log::take_cleaned).
    Ready {
        /// Bytes that were read and written.
        bytes: u64,
    },
}

/// The location of a log's files, and the journal that must learn of changes to them.
#[derive(Debug)]
struct LogLocation {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    identity: Arc<LogIdentity>,
    journal: Option<Arc<Journal>>,
    throttle: IoThrottle,
    /// Whether space was already low when the compaction began. Otherwise it must not make the directory full.
    may_use_reserve: bool,
}

impl LogLocation {
    /// Fails if the disk is nearly full. The remaining space is left for appends, which would otherwise be rejected.
    fn check_free_space(&self) -> Result<(), DiskError> {
        let full = || Err(DiskError::new("compact", &self.dir, io::ErrorKind::StorageFull));
        if let Some(journal) = self.journal.as_ref().filter(|journal| journal.reserve.bytes() > 0) {
            journal.reserve.check(SpaceUse::Compaction, 0)?;
            return match journal.reserve.is_low() && !self.may_use_reserve {
                true => full(),
                false => Ok(()),
            };
        }
        match self.disk.space(&self.dir) {
            Ok(Space { total_bytes, usable_bytes })
                if usable_bytes < total_bytes / FREE_SPACE_DIVISOR =>
            {
                full()
            }
            // There is enough free space, or the amount is unknown. In the latter case, the writes themselves will
            // detect a full disk.
            _ => Ok(()),
        }
    }
}

/// A closed segment as it was when the compaction began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SourceSegment {
    base: i64,
    /// The segment's end offset.
    end: i64,
    size: u64,
    modified_ms: i64,
}

/// A compaction in progress. Dropping it aborts it, but segments that were already swapped in stay.
#[derive(Debug)]
pub struct Cleaning {
    location: Arc<LogLocation>,
    config: Arc<LogConfig>,
    /// The segments that are not rewritten yet, oldest first.
    sources: VecDeque<SourceSegment>,
    /// The offsets to scan for keys.
    dirty: Range<i64>,
    /// The key map covers the records before this offset; `<= dirty.end`.
    mapped_to: i64,
    producers: BTreeMap<i64, LastBatches>,
    epochs: Arc<EpochCache>,
    transactions: Transactions,
    /// The log's count of segment removals. If it differs from `removals_seen`, this compaction is outdated and its
    /// result is discarded.
    removals: Arc<AtomicU64>,
    removals_seen: u64,
    phase: Phase,
    /// The size of one read.
    chunk_bytes: usize,
    /// The key hashes and offsets of the records that wait for the map.
    keys: Vec<(KeyHash, i64)>,
    scratch: Scratch,
    stats: CleaningStats,
    /// The latest time by which tombstones and transaction markers expire.
    markers_expire_by_ms: i64,
    last_removed_marker: Option<Offset>,
    /// Identifies this compaction. The key map and the log hold weak references to it, so the log can tell that a
    /// compaction is running. It is the last field, so it is dropped after the temporary files.
    token: Arc<()>,
}

#[derive(Debug)]
enum Phase {
    Begun,
    /// Building the key map from the segment with this index.
    Mapping {
        segment: usize,
        reader: Option<Reader>,
    },
    /// Choosing the next group of segments to rewrite.
    Grouping,
    Copying(Box<GroupCopy>),
    /// A group of segments has been rewritten, and waits to be swapped into the log.
    Cleaned(Box<CleanedGroup>),
    /// A compacted group of segments is being swapped into the log.
    Swapping(SwapHandle),
    /// All groups of compacted segments have been swapped into the log, or the compaction was aborted.
    Done,
}

/// A group of segments that is being merged into one.
#[derive(Debug)]
struct GroupCopy {
    group: Vec<SourceSegment>,
    reader: Option<Reader>,
    /// The finished outputs before the current one. A segment is split if its offsets are too far apart for one index.
    parts: Vec<CleanedSegment>,
    output: SegmentWriter,
}

impl Cleaning {
    fn new(
        location: LogLocation,
        config: Arc<LogConfig>,
        sources: VecDeque<SourceSegment>,
    ) -> Self {
        Self {
            location: Arc::new(location),
            config,
            sources,
            dirty: 0..0,
            mapped_to: 0,
            producers: BTreeMap::new(),
            epochs: Arc::default(),
            transactions: Transactions::default(),
            removals: Arc::default(),
            removals_seen: 0,
            phase: Phase::Begun,
            chunk_bytes: CHUNK_BYTES,
            keys: Vec::new(),
            scratch: Scratch::default(),
            stats: CleaningStats::default(),
            markers_expire_by_ms: i64::MAX,
            last_removed_marker: None,
            token: Arc::default(),
        }
    }

    /// Sets the read size (`log.cleaner.io.buffer.size`). A larger batch is still read whole.
    pub fn read_at_once(&mut self, bytes: usize) {
        self.chunk_bytes = bytes.max(4096);
    }

    /// Disables I/O throttling. By default, compaction yields most of the disk's time to concurrent syncs.
    pub fn disable_throttle(&self) {
        self.location.throttle.disable();
    }

    /// Keeps expired tombstones and transaction markers in this compaction, because another replica has not copied them
    /// yet.
    pub fn keep_markers(&mut self) {
        self.expire_markers_by(i64::MIN);
    }

    /// Keeps the tombstones and transaction markers that expire after `time_ms`, even if the time of a step is later.
    pub fn expire_markers_by(&mut self, time_ms: i64) {
        self.markers_expire_by_ms = self.markers_expire_by_ms.min(time_ms);
    }

    /// The last offset of the latest batch from which this compaction may have removed a tombstone or a transaction
    /// marker.
    pub fn last_removed_marker(&self) -> Option<Offset> {
        self.last_removed_marker
    }

    /// The work done so far.
    pub fn stats(&self) -> CleaningStats {
        self.stats
    }

    /// Runs until about `budget_bytes` were read and written, or a result is ready for `take_cleaned`. Pass the same
    /// `map` until the compaction ends. Tombstones expire relative to `now_ms`.
    ///
    /// # Errors
    /// If a file cannot be read or written, or its records are malformed. The caller must then drop the compaction.
    pub fn step(
        &mut self,
        map: &mut KeyMap,
        budget_bytes: u64,
        now_ms: i64,
    ) -> Result<CleaningStep, CleanError> {
        let moved =
            |stats: &CleaningStats| stats.map_bytes_read + stats.bytes_read + stats.bytes_written;
        let before = moved(&self.stats);
        if let Phase::Swapping(swapping) = &self.phase {
            swapping.advance();
            return Ok(CleaningStep::Ready { bytes: 0 });
        }
        loop {
            let bytes = moved(&self.stats) - before;
            if matches!(self.phase, Phase::Cleaned(_) | Phase::Done) {
                return Ok(CleaningStep::Ready { bytes });
            }
            if bytes >= budget_bytes.max(1) {
                return Ok(CleaningStep::More { bytes });
            }
            if let Err(error) = self.advance(map, now_ms) {
                let was_outdated = self.is_outdated();
                self.abort();
                // Ignore the error if the log has removed segments since the compaction began. `take_cleaned` then
                // reports the compaction as outdated.
                if !was_outdated {
                    return Err(error);
                }
            }
        }
    }

    fn advance(&mut self, map: &mut KeyMap, now_ms: i64) -> Result<(), CleanError> {
        if !matches!(self.phase, Phase::Begun) && !map.is_owned_by(&self.token) {
            return Err(CleanError::OtherMap);
        }
        match std::mem::replace(&mut self.phase, Phase::Grouping) {
            Phase::Begun => {
                self.location.check_free_space()?;
                map.begin(&self.dirty, &self.token);
                self.mapped_to = self.dirty.start;
                let segment = self.sources.partition_point(|one| one.end <= self.dirty.start);
                self.phase = Phase::Mapping { segment, reader: None };
            }
            Phase::Mapping { segment, reader } => self.map_next_chunk(map, segment, reader)?,
            Phase::Grouping => self.begin_group()?,
            Phase::Copying(copying) => self.copy_next_chunk(copying, map, now_ms)?,
            phase @ (Phase::Cleaned(_) | Phase::Swapping(_) | Phase::Done) => self.phase = phase,
        }
        Ok(())
    }

    /// Adds the keys of the next chunk to the map.
    fn map_next_chunk(
        &mut self,
        map: &mut KeyMap,
        segment: usize,
        reader: Option<Reader>,
    ) -> Result<(), CleanError> {
        let Some(original) = self.sources.get(segment) else {
            self.end_mapping(map);
            return Ok(());
        };
        let mut reader = match reader {
            Some(reader) => reader,
            None => Reader::open(&self.location, original, self.chunk_bytes)?,
        };
        if reader.is_at_end() {
            // Advance to the segment's end even if its last offsets have no batch.
            self.mapped_to = original.end;
            self.phase = Phase::Mapping { segment: segment + 1, reader: None };
            return Ok(());
        }
        for ReadBatch { head, position, batch, .. } in reader.read()? {
            self.stats.map_bytes_read += head.size as u64;
            if let Some(last) = self.producers.get_mut(&head.producer) {
                last.record(&head);
            }
            let is_known = head.last < self.dirty.start;
            if is_known || head.is_control() || self.transactions.is_aborted(&head) {
                self.mapped_to = self.mapped_to.max(head.last.saturating_add(1));
                continue;
            }
            let full_at =
                self.map_batch(map, &batch).map_err(|error| failure(&reader, position, error))?;
            self.stats.map_records_read += u64::from(head.count.unsigned_abs());
            if let Some(offset) = full_at {
                self.mapped_to = offset;
                self.end_mapping(map);
                return Ok(());
            }
            self.mapped_to = head.last.saturating_add(1);
        }
        self.phase = Phase::Mapping { segment, reader: Some(reader) };
        Ok(())
    }

    /// Adds the keys of a batch to the map. Returns the offset of the first one that does not fit.
    fn map_batch(
        &mut self,
        map: &mut KeyMap,
        batch: &ValidBatch,
    ) -> Result<Option<i64>, DecompressError> {
        let held = rules::hold(&self.config, batch)?;
        let (keys, from, mut full_at) = (&mut self.keys, self.dirty.start, None);
        keys.clear();
        // The walk goes on when the map is full, because the keys of a malformed batch must supersede nothing.
        held.records.walk(|record, _| {
            if let Some(key) = record.key
                && record.offset.0 >= from
            {
                if keys.len() == RECORDS_AT_ONCE {
                    full_at = full_at.or_else(|| map.put_all(keys));
                    keys.clear();
                }
                keys.push((map.hash(key), record.offset.0));
            }
            true
        })?;
        Ok(full_at.or_else(|| map.put_all(keys)))
    }

    fn end_mapping(&mut self, map: &KeyMap) {
        self.stats.keys = map.keys();
        self.stats.map_slots = map.slots();
        // Do not rewrite segments beyond the offsets that the key map covers, because none of their records can be
        // removed.
        self.sources.retain(|original| original.base < self.mapped_to);
        self.phase = Phase::Grouping;
    }

    /// Starts the output segment for the next group of segments to merge.
    fn begin_group(&mut self) -> Result<(), CleanError> {
        let Some(first) = self.sources.front() else {
            self.phase = Phase::Done;
            return Ok(());
        };
        let output = SegmentWriter::create(&self.location, first.base, &self.config, &self.epochs)?;
        let copying = GroupCopy { group: Vec::new(), reader: None, parts: Vec::new(), output };
        self.phase = Phase::Copying(Box::new(copying));
        Ok(())
    }

    /// Takes the next source segment if it is the first of its group, or if it fits into the current output even
    /// uncompacted.
    fn next_of_group(&mut self, copying: &GroupCopy) -> Option<SourceSegment> {
        let next = self.sources.front()?;
        let fits = copying.group.first().is_none_or(|first| {
            self.fits(copying.output.size() + next.size, next.end - first.base)
        });
        if fits { self.sources.pop_front() } else { None }
    }

    /// Whether one segment, including its indexes, can hold `bytes` bytes that span `offsets` offsets.
    fn fits(&self, bytes: u64, offsets: i64) -> bool {
        let config = &self.config;
        let entries_max = bytes / u64::from(config.index_interval_bytes.max(1)) + 1;
        let index_bytes = entries_max * super::time_index::ENTRY_BYTES as u64;
        bytes <= u64::from(config.segment_bytes)
            && index_bytes <= u64::from(config.segment_index_bytes)
            && offsets <= i64::from(i32::MAX)
    }

    /// Writes the retained records of the next chunk.
    fn copy_next_chunk(
        &mut self,
        mut copying: Box<GroupCopy>,
        map: &KeyMap,
        now_ms: i64,
    ) -> Result<(), CleanError> {
        let Some(mut reader) = copying.reader.take_if(|reader| !reader.is_at_end()) else {
            let Some(next) = self.next_of_group(&copying) else {
                let GroupCopy { group, parts, output, .. } = *copying;
                let cleaned = output.finish_all(parts, &group)?;
                self.phase =
                    cleaned.map_or(Phase::Grouping, |cleaned| Phase::Cleaned(Box::new(cleaned)));
                return Ok(());
            };
            copying.group.push(next);
            let reader = Reader::open(&self.location, &next, self.chunk_bytes)?;
            copying.reader = Some(reader.continuing_from(copying.reader.as_ref()));
            self.phase = Phase::Copying(copying);
            return Ok(());
        };
        self.location.check_free_space()?;
        let rules = RecordFilter {
            map,
            config: &self.config,
            mapped_to: self.mapped_to,
            producers: &self.producers,
            now_ms,
            expired_ms: now_ms.min(self.markers_expire_by_ms),
            delete_retention_ms: self.config.delete_retention_ms,
        };
        let GroupCopy { parts, output, .. } = &mut *copying;
        let transactions = &mut self.transactions;
        let mut size_before = output.size();
        for ReadBatch { head, position, batch, is_converted: is_new } in reader.read()? {
            if !output.can_index(head.last) {
                self.stats.bytes_written += output.size() - size_before;
                let next =
                    SegmentWriter::create(&self.location, head.base, &self.config, &self.epochs)?;
                parts.push(std::mem::replace(output, next).finish(head.base)?);
                size_before = 0;
            }
            self.stats.bytes_read += head.size as u64;
            self.stats.records_read += head.count.unsigned_abs() as u64;
            let marker = if head.is_control() { Marker::parse(batch.bytes()) } else { None };
            let left = rules
                .decide(&head, &batch, marker.as_ref(), transactions, &mut self.scratch)
                .map_err(|error| failure(&reader, position, error))?;
            let has_expired = head.delete_horizon_ms().is_some_and(|at| at <= rules.expired_ms);
            if has_expired && head.count > 0 && !matches!(left, BatchRetention::Retain) {
                self.last_removed_marker = Some(Offset(head.last));
            }
            let records = match left {
                BatchRetention::Delete => {
                    output.discard(&head)?;
                    continue;
                }
                BatchRetention::Retain if is_new => {
                    output.replace(&head, &batch)?;
                    head.count
                }
                BatchRetention::Retain => {
                    output.copy(&head, &batch)?;
                    head.count
                }
                BatchRetention::Rewrite(changed) => {
                    let records = changed.header().records_count;
                    output.replace(&head, &changed)?;
                    records
                }
            };
            self.stats.records_written += records.unsigned_abs() as u64;
            output.add_aborted(transactions.on_batch_written(&head, marker.as_ref()));
        }
        self.stats.bytes_written += output.size() - size_before;
        copying.reader = Some(reader);
        self.phase = Phase::Copying(copying);
        Ok(())
    }

    /// Whether the log has removed segments, other than those that this compaction replaced, since the compaction
    /// began.
    fn is_outdated(&self) -> bool {
        self.removals.load(Ordering::SeqCst) != self.removals_seen
    }

    /// Aborts the compaction and marks it outdated, so that the log rejects any further results from it.
    fn abort(&mut self) {
        self.removals_seen = u64::MAX;
        self.phase = Phase::Done;
    }

    fn mark_up_to_date(&mut self) {
        self.removals_seen = self.removals.load(Ordering::SeqCst);
    }
}

fn failure(reader: &Reader, position: u64, error: DecompressError) -> CleanError {
    match error {
        DecompressError::Batch(error @ BatchError::RecordTooLarge { .. }) => reader
            .corruption_error(position, &format!("{error} Raise max.decompressed.message.bytes.")),
        DecompressError::Batch(error) => reader.error(position, error),
        DecompressError::Memory(shortage) => CleanError::Memory(shortage),
    }
}
