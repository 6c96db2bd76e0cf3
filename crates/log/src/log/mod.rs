//! The log of one partition.
//!
//! [`Log`] holds all state, and each operation has its own file: [`open`], [`recovery`], [`resume`] and [`epochs`],
//! [`append`], [`follow`], [`lead`], [`mirror`], [`read`], [`lookup`], [`verified`], [`damage`], [`resync`] and
//! [`scrub`], [`sync`], [`roll`], [`retention`], [`truncate`], [`clean`], [`tiering`]. The file formats are in
//! [`offset_index`], [`time_index`], [`txn_index`], [`producer_state`], [`epoch_cache`], [`coverage`] and [`arrivals`].

mod aborted;
mod append;
mod append_rules;
mod arrivals;
mod clean;
mod cold;
mod coverage;
mod damage;
mod epoch_cache;
mod epochs;
mod follow;
mod handover;
pub(crate) mod head;
mod history;
mod index_files;
mod keep;
mod lead;
mod lookup;
mod marker;
mod mirror;
mod names;
mod offset_index;
mod open;
mod producer_state;
mod read;
mod records;
mod recovery;
mod refused;
mod resume;
mod resync;
mod retention;
mod roll;
mod scan;
mod scrub;
mod segment;
pub(crate) mod set_aside;
mod sync;
mod tail;
mod tiering;
mod time_index;
mod truncate;
mod truncations;
mod txn_index;
mod txn_summary;
mod types;
mod unknown;
mod varint;
mod verification;
mod verified;

pub(crate) use clean::finish_swaps;
pub use clean::{CleanError, Cleanable, Cleaning, CleaningStats, CleaningStep, KeyMap, Taken};
pub use cold::ColdChunk;
pub use damage::Damage;
pub(crate) use damage::record_lost_frames;
pub(crate) use epoch_cache::Entry as EpochEntry;
pub use keep::KeptRecords;
pub(crate) use lookup::INDEX_BYTES_MAX;
pub(crate) use marker::Marker;
pub(crate) use names::{FileKind, METADATA, Name as FileName, deleted_path, file_path};
pub(crate) use offset_index::Entry as OffsetEntry;
pub(crate) use producer_state::{
    Line as SnapshotLine, first_sequence as snapshot_first_sequence, parse_snapshot,
};
pub(crate) use recovery::rewrite_in_place;
pub use retention::Removal;
pub(crate) use roll::metadata_text;
pub(crate) use scan::{ScannedBatch, Scanner, Step, WINDOW_WHOLE};
pub use scrub::{ScrubCursor, ScrubStep};
pub(crate) use tail::TailBudget;
pub use tiering::{ClosedSegment, SegmentReader};
pub(crate) use time_index::Entry as TimeEntry;
pub use truncate::TruncationWatch;
pub(crate) use txn_index::{
    checksum as aborted_checksum, matches_checksum as fits_checksum, parse as parse_aborted,
};
pub use types::{
    AbortedTransaction, ActiveProducer, AppendOptions, Appended, Checkpointed, LogIdentity,
    OpenKind, Origin, Read, ReadLimit, ReadSlice, Recovered, RetentionOutcome, SyncPlan,
    TimestampedOffset,
};
pub use verification::{TransactionEnd, Verification};

use crate::config::LogConfig;
use crate::disk::{Disk, DiskError, DiskFile};
use crate::error::EpochEnd;
use crate::journal::Journal;
use crate::reserve::Reserve;
use arrivals::Arrivals;
use coverage::Coverage;
use damage::Quarantine;
use epoch_cache::EpochCache;
use headwater_types::{EndOffset, LeaderEpoch, Offset, ProducerId};
use producer_state::ProducerStateManager;
use read::Cursors;
use refused::RefusedSequences;
use segment::{ActiveSegment, Segment};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use sync::SyncState;

/// The log of one partition. The caller holds a lock around it.
#[derive(Debug)]
pub struct Log {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    identity: Arc<LogIdentity>,
    config: Arc<LogConfig>,
    /// Closed segments by their base offset, all before the active one.
    sealed: BTreeMap<i64, Segment>,
    /// The active segment, or `None` while the log has no files.
    active: Option<ActiveSegment>,
    /// The log start offset. It never exceeds `log_end`.
    log_start: Offset,
    log_end: EndOffset,
    /// The log end when the log was opened, lowered by later truncations. It is never above `log_end`.
    end_at_open: EndOffset,
    arrivals: Arrivals,
    producers: ProducerStateManager,
    refused_sequences: RefusedSequences,
    epochs: EpochCache,
    /// Whether the leader epoch cache differs from its checkpoint file.
    epochs_dirty: bool,
    /// See [`Log::epoch_before_start`].
    epoch_before_start: Option<LeaderEpoch>,
    sync: SyncState,
    /// The summary of the recovery, if the log was opened after a crash.
    recovered: Option<Recovered>,
    /// Whether the log was opened without knowing which records were synced. See [`unknown`].
    lacks_checkpoint: bool,
    /// The error that took the log offline.
    failure: Option<DiskError>,
    /// The files of removed segments, each with the time at which to delete it.
    removed: Vec<(i64, PathBuf)>,
    /// The last removal of a segment is not durable yet.
    removal_unsynced: bool,
    /// Counts segment removals, so that a running compaction can detect that it is outdated.
    removals: Arc<AtomicU64>,
    /// Shows whether a compaction of this log is running: the compaction holds the strong reference.
    cleaning: Weak<()>,
    /// Shows whether the first segment is being removed: a strong reference exists until the removal ends. The journal
    /// may already record that segment as gone, so its file name must not be reused for other records meanwhile.
    removing: Weak<()>,
    /// A compacted segment that is being swapped in.
    swap: Option<Arc<clean::Swap>>,
    /// The base offsets of the segments whose log files still have the `.swap` suffix.
    under_swap_name: Vec<i64>,
    /// The log is compacted up to this offset.
    cleaned_to: Offset,
    /// The expected first segment and the allowed offset gaps, used to detect lost segments. `None` while they are
    /// unknown.
    coverage: Option<Coverage>,
    quarantine: Quarantine,
    cursors: Cursors,
    /// The memory budget for caching the newest batches, shared by all logs of a log directory.
    tail_budget: Arc<TailBudget>,
    /// Set only during [`Log::rejecting`].
    rejection: Option<Box<DiskError>>,
    /// The log directory's journal, if the log belongs to a `LogDir`.
    journal: Option<Arc<Journal>>,
    /// For a future replica, the journal of its log directory. The replica writes nothing to it, but reports a failed
    /// sync to it, which takes the log directory offline.
    future_journal: Option<Arc<Journal>>,
}

/// Internals that the `check` module needs.
pub(crate) mod parts {
    pub(crate) use super::coverage::Coverage;
    pub(crate) use super::epoch_cache::EpochCache;
    pub(crate) use super::head::{HEAD_BYTES, ParsedHeader};
    pub(crate) use super::names::{EPOCHS, METADATA, file_path};
    pub(crate) use super::producer_state::ProducerStateManager;
    pub(crate) use super::recovery::rewrite_range;
    pub(crate) use super::scan::WINDOW_LOOKUP;
    pub(crate) use super::segment::{ActiveSegment, relative};
    pub(crate) use super::txn_index::to_bytes as aborted_to_bytes;
}

impl Log {
    /// First offset that can be read.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The log end offset.
    pub fn log_end(&self) -> EndOffset {
        self.log_end
    }

    /// The summary of the recovery, if the log was not shut down cleanly and had data to check.
    pub fn recovered(&self) -> Option<Recovered> {
        self.recovered
    }

    /// The error that took the log offline, if any.
    pub fn failure(&self) -> Option<&DiskError> {
        self.failure.as_ref()
    }

    /// Size of all segments in bytes.
    pub fn size_bytes(&self) -> u64 {
        let sealed: u64 = self.sealed.values().map(|segment| segment.size).sum();
        let active = self.active.as_ref().map_or(0, |active| active.size);
        sealed + active + self.quarantine.unopened_bytes
    }

    /// Number of segments.
    pub fn segments_count(&self) -> usize {
        self.sealed.len() + usize::from(self.active.is_some())
    }

    /// The end offset of a leader epoch, as OffsetForLeaderEpoch returns it. `None` if the epoch is above the latest
    /// one, or the log has no epochs.
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        self.epochs.end_offset_for(epoch, self.log_end)
    }

    /// The latest epoch: that of the last batch, or of the last
    /// [`begin_leadership`](Self::begin_leadership).
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// The epoch of the record at an offset.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_of(offset)
    }

    /// The producers that the log remembers.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        self.producers.list()
    }

    /// The broker's time of a producer's last batch or transaction marker, if the log remembers the producer.
    pub fn producer_written_ms(&self, producer: ProducerId) -> Option<i64> {
        self.producers.get(producer.0)?.written_ms
    }

    /// The producer of the oldest open transaction.
    pub fn oldest_open_transaction(&self) -> Option<ActiveProducer> {
        self.producers.oldest_open()
    }

    /// The last stable offset: the first offset of the earliest unstable transaction, capped at the high watermark. A
    /// transaction is unstable until its commit or abort marker is below the high watermark.
    pub fn last_stable(&self, high_watermark: EndOffset) -> EndOffset {
        // Clamp to the log start offset, because an open transaction may have begun before it.
        self.producers.last_stable(high_watermark).max(self.log_start.as_end()).min(high_watermark)
    }

    /// Reports the high watermark, so that the log can drop the completed transactions that [`Log::last_stable`] no
    /// longer needs.
    pub fn note_committed(&self, high_watermark: EndOffset) {
        self.producers.update_high_watermark(high_watermark);
    }

    /// Replaces the log's configuration.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        self.config = config;
    }

    /// The configuration in force.
    pub fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    /// The log's topic and partition.
    pub fn identity(&self) -> &LogIdentity {
        &self.identity
    }

    /// The log's directory, which may not exist yet.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Sets the journal to which this future replica reports a failed sync, so that its log directory goes offline.
    pub(crate) fn set_future_journal(&mut self, journal: &Arc<Journal>) {
        self.future_journal = Some(Arc::clone(journal));
    }

    /// The reserve of the log directory, if the log belongs to one.
    fn reserve(&self) -> Option<&Reserve> {
        self.journal.as_ref().or(self.future_journal.as_ref()).map(|journal| &journal.reserve)
    }

    /// Lets the log's syncs use the log directory's journal where possible.
    pub(crate) fn use_journal(&mut self, journal: &Arc<Journal>) {
        journal.undo_removal(&self.identity);
        self.journal = Some(Arc::clone(journal));
        if self.sync.is_dirty(self.log_end) {
            self.sync.unsynced.discard();
        }
    }

    /// Makes the log's tail cache use a memory budget that is shared with other logs.
    pub(crate) fn share_tail_budget(&mut self, budget: &Arc<TailBudget>) {
        self.tail_budget = Arc::clone(budget);
        if let Some(active) = &mut self.active {
            active.tail = tail::TailCache::new(budget);
        }
    }

    /// Gives back memory and file handles that an idle log does not need.
    pub fn release_caches(&mut self) {
        if let Some(active) = &mut self.active {
            active.tail.release();
        }
        self.release_handle();
    }

    /// Closes the active segment's file until it is needed again.
    fn release_handle(&mut self) {
        // Keep the handle while data is unsynced, because a new handle might not see a failed write-back.
        if !self.sync.is_dirty(self.log_end)
            && self.sync.in_flight.is_none()
            && let Some(active) = &mut self.active
        {
            active.file = None;
        }
    }

    /// The base offset and size in bytes of every segment, in offset order.
    fn segments(&self) -> impl DoubleEndedIterator<Item = (i64, u64)> {
        let sealed = self.sealed.iter().map(|(base, segment)| (*base, segment.size));
        sealed.chain(self.active.as_ref().map(|active| (active.base, active.size)))
    }

    /// The exclusive end offset of the segment at `base`: the next segment's base offset, or else the log end offset.
    fn segment_end(&self, base: i64) -> EndOffset {
        self.next_segment(base).map_or(self.log_end, EndOffset)
    }

    /// The base offset of the next segment.
    fn next_segment(&self, base: i64) -> Option<i64> {
        let sealed = self.sealed.range((Bound::Excluded(base), Bound::Unbounded)).next();
        let active = self.active.as_ref().map(|active| active.base).filter(|next| *next > base);
        sealed.map(|(next, _)| *next).or(active)
    }

    /// A segment's log file, for reading.
    fn log_file(&self, base: i64) -> Result<Arc<dyn DiskFile>, DiskError> {
        match &self.active {
            Some(ActiveSegment { base: active, file: Some(file), .. }) if *active == base => {
                Ok(Arc::clone(file))
            }
            _ => self.disk.open_shared(&self.log_path(base)),
        }
    }

    fn path(&self, base: i64, kind: FileKind) -> PathBuf {
        file_path(&self.dir, base, kind)
    }

    /// Takes the log offline after a failure that leaves its files in an unknown state.
    fn fail(&mut self, error: DiskError) -> DiskError {
        self.report_failed_sync(&error);
        self.failure.get_or_insert_with(|| error.clone());
        error
    }

    /// Takes the whole log directory offline after a failed fsync, because other files' directory entries may be lost
    /// too.
    fn report_failed_sync(&self, error: &DiskError) {
        self.journal.iter().chain(&self.future_journal).for_each(|journal| journal.fail(error));
    }
}
