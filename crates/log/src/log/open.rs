//! Opens a log from the files in its directory.
//!
//! After a clean shutdown, only file names, sizes and the ends of the segments are checked. Otherwise the segments from
//! the recovery point on are checked batch by batch (see `recovery.rs`).

use super::arrivals::Arrivals;
use super::clean::finish_swaps;
use super::damage::Quarantine;
use super::epoch_cache::EpochCache;
use super::head::ParsedHeader;
use super::lookup::INDEX_BYTES_MAX;
use super::names::{FileKind, METADATA, Name};
use super::offset_index::OffsetIndex;
use super::producer_state::ProducerStateManager;
use super::read::Cursors;
use super::refused::RefusedSequences;
use super::roll::metadata_text;
use super::scan::{Scanner, Step, WINDOW_LOOKUP};
use super::segment::{ActiveSegment, IndexEntryCounts, Segment};
use super::sync::SyncState;
use super::time_index::TimeIndex;
use super::types::{Checkpointed, LogIdentity, OpenKind};
use super::verified::VerifiedRanges;
use super::{Log, offset_index, time_index, txn_index};
use crate::config::LogConfig;
use crate::disk::{DirEntry, Disk, DiskError, DiskTask, read_whole, write_whole_durably};
use crate::error::{OpenError, ReadError};
use crate::log_dir::parse_partition_metadata;
use headwater_types::{EndOffset, Offset};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};

/// The files in a log's directory.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// The size and modification time of each segment's log file, by base offset.
    pub logs: BTreeMap<i64, (u64, i64)>,
    /// The sizes of the other files, such as indexes and snapshots, by the offset in their name and their kind.
    pub others: BTreeMap<(i64, FileKind), u64>,
}

impl Log {
    /// Opens a log. Its directory need not exist: the first append creates it.
    ///
    /// This is the broker's building block. [`EmbeddedLog`](crate::EmbeddedLog) takes over all of the caller's duties,
    /// and [`LogDir`](crate::LogDir) helps with them:
    ///
    /// - Lock the directory. Two open logs on the same files overwrite each other's records without an error.
    /// - Store the recovery point and the log start durably, and pass them back in `kind`. Without the log start,
    ///   deleted records return.
    /// - Sync the log, apply its retention, and close it with [`Log::close_clean`].
    ///
    /// With [`OpenKind::UNKNOWN`], the log cannot always tell damage from a torn tail. It reports a bad batch in a
    /// closed segment that it knows to be synced as [damage](Log::damage). At any other bad batch it cuts the log, which
    /// [`Log::recovered`] shows, and keeps the later batches in files named `*.log.damaged-*`. That needs free space.
    ///
    /// # Errors
    /// The directory belongs to another topic, cannot be read or is damaged.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        identity: LogIdentity,
        config: Arc<LogConfig>,
        now_ms: i64,
        kind: OpenKind,
    ) -> Result<Log, OpenError> {
        let mut log = Self::unopened(disk, dir, identity, config, kind);
        let Checkpointed { recovery_point, known_end, .. } = kind.checkpointed();
        log.lacks_checkpoint = recovery_point.max(known_end) == EndOffset(0);
        log.load(kind, now_ms)
    }

    /// Like [`Log::open`], for a caller that knows of all synced records. Any later bad batch begins a torn tail.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn open_checkpointed(
        disk: Arc<dyn Disk>,
        dir: &Path,
        identity: LogIdentity,
        config: Arc<LogConfig>,
        now_ms: i64,
        kind: OpenKind,
    ) -> Result<Log, OpenError> {
        Self::unopened(disk, dir, identity, config, kind).load(kind, now_ms)
    }

    fn unopened(
        disk: Arc<dyn Disk>,
        dir: &Path,
        identity: LogIdentity,
        config: Arc<LogConfig>,
        kind: OpenKind,
    ) -> Self {
        let checkpointed = kind.checkpointed();
        Self {
            disk,
            dir: dir.to_owned(),
            identity: Arc::new(identity),
            config,
            sealed: BTreeMap::new(),
            active: None,
            log_start: checkpointed.log_start,
            log_end: checkpointed.log_start.as_end(),
            end_at_open: EndOffset(0),
            arrivals: Arrivals::default(),
            producers: ProducerStateManager::default(),
            refused_sequences: RefusedSequences::default(),
            epochs: EpochCache::default(),
            epochs_dirty: false,
            epoch_before_start: None,
            sync: SyncState::default(),
            recovered: None,
            lacks_checkpoint: false,
            failure: None,
            removed: Vec::new(),
            removal_unsynced: false,
            removals: Arc::default(),
            cleaning: Weak::new(),
            removing: Weak::new(),
            swap: None,
            under_swap_name: Vec::new(),
            cleaned_to: checkpointed.cleaned_to,
            coverage: None,
            quarantine: Quarantine::default(),
            cursors: Cursors::default(),
            tail_budget: Arc::default(),
            rejection: None,
            journal: None,
            future_journal: None,
        }
    }

    fn load(self, kind: OpenKind, now_ms: i64) -> Result<Log, OpenError> {
        let (mut log, checkpointed) = (self, kind.checkpointed());
        match log.disk.list(&log.dir) {
            Ok(entries) => log.open_dir(entries, checkpointed, kind, now_ms)?,
            Err(error) if error.is_not_found() => log.open_without_dir(checkpointed, now_ms)?,
            Err(error) => return Err(error.into()),
        }
        log.sync.durable_end = log.log_end;
        log.end_at_open = log.log_end;
        log.epoch_before_start = log.epochs.epoch_of(log.log_start);
        Ok(log)
    }

    /// Opens a log whose directory is missing. The log is new, unless the checkpoint shows durable records. In that
    /// case the directory was lost, and an empty one is created so that the next startup detects the loss too.
    fn open_without_dir(
        &mut self,
        checkpointed: Checkpointed,
        now_ms: i64,
    ) -> Result<(), OpenError> {
        if !checkpointed.has_durable_records() {
            return Ok(());
        }
        self.create_dir()?;
        self.open_dir(Vec::new(), checkpointed, OpenKind::AfterCrash(checkpointed), now_ms)
    }

    fn open_dir(
        &mut self,
        entries: Vec<DirEntry>,
        mut checkpointed: Checkpointed,
        kind: OpenKind,
        now_ms: i64,
    ) -> Result<(), OpenError> {
        self.check_metadata(kind)?;
        let entries = match finish_swaps(&*self.disk, &self.dir, &entries)? {
            true => self.disk.list(&self.dir)?,
            false => entries,
        };
        self.load_coverage(&entries)?;
        let has_arrivals = Self::has_arrivals(&entries);
        let mut inventory = self.take_inventory(entries, now_ms)?;
        let stored_epochs = self.load_epochs()?;
        // Read the damage file first, because newly found damage overwrites it.
        let recorded = self.read_damage_file()?;
        let lost_end =
            self.replace_lost_first(&mut inventory, checkpointed, recorded.as_ref(), now_ms)?;
        checkpointed.known_end = checkpointed.known_end.max(lost_end.unwrap_or_default());
        if self.quarantine.has_lost_frames {
            self.replace_first_lost_in_journal(&mut inventory, checkpointed, now_ms)?;
            // Offset gaps below `cleaned_to` are attributed to compaction, so cap it at the recovery point. A gap after
            // that may come from the lost journal frames, because compaction does not fsync a segment that it leaves
            // unchanged.
            self.cleaned_to = self.cleaned_to.min(checkpointed.recovery_point.next());
        }
        match kind {
            OpenKind::AfterCleanStop(_) => self.open_clean(&inventory, checkpointed, now_ms)?,
            OpenKind::AfterCrash(_) => {
                self.recover(&inventory, checkpointed, now_ms)?;
            }
        }
        self.apply_log_start(checkpointed.log_start, now_ms)?;
        if self.cleaned_to.0 > self.log_end.0 {
            // The cleaner checkpoint is beyond the log end and cannot be trusted, so treat the whole log as dirty.
            self.cleaned_to = Offset(0);
        }
        self.reconcile_epochs(stored_epochs)?;
        self.load_arrivals(has_arrivals, now_ms)?;
        self.check_ends(kind)?;
        if let Some(recorded) = recorded {
            self.recheck_damage(&recorded)?;
        }
        if !self.quarantine.found_at_open {
            self.remove_late_snapshots(&mut inventory, checkpointed.recovery_point)?;
        }
        if self.damage().is_none() {
            self.remove_orphans(&inventory)?;
        }
        self.reconcile_coverage()?;
        // Mark the whole log as durable. `sync_now` below makes that true, because the steps above have queued every
        // unsynced file.
        self.sync.durable_end = self.log_end;
        self.sync.recovery_point = checkpointed.recovery_point.min(self.log_end);
        self.sync.follows_recovery = self.recovered.is_some();
        self.sync_now()?;
        if matches!(kind, OpenKind::AfterCrash(_)) || self.recovered.is_some() {
            // Make the next sync use the log's own files instead of the journal, because the killed process may have
            // truncated a file without syncing it.
            self.sync.unsynced.discard();
        }
        // Until it is appended to, the log needs no file handle of its own.
        self.release_caches();
        Ok(())
    }

    /// If the first segment existed only in lost journal frames, replaces it with an empty one. The log then reports
    /// missing records instead of just starting later.
    fn replace_first_lost_in_journal(
        &self,
        inventory: &mut Inventory,
        checkpointed: Checkpointed,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        let start = checkpointed.log_start.0;
        let starts_later = inventory.logs.keys().next().is_some_and(|first| *first > start);
        if starts_later && checkpointed.recovery_point.0 <= start {
            write_whole_durably(&*self.disk, &self.path(start, FileKind::Log), &[])?;
            inventory.logs.insert(start, (0, now_ms));
        }
        Ok(())
    }

    fn check_metadata(&mut self, kind: OpenKind) -> Result<(), OpenError> {
        let path = self.dir.join(METADATA);
        let bytes = read_whole(&*self.disk, &path, 4096)?;
        let parsed = bytes.as_deref().map(parse_partition_metadata);
        match (parsed, kind) {
            (Some(Ok(found)), _) if found == self.identity.topic_id => Ok(()),
            (Some(Ok(found)), _) => Err(OpenError::OtherTopic {
                folder: self.dir.clone(),
                found,
                expected: self.identity.topic_id,
            }),
            (Some(Err(problem)), OpenKind::AfterCleanStop(known))
                if known.has_durable_records() =>
            {
                Err(OpenError::Damaged { file: path, problem })
            }
            // `partition.metadata` is missing or torn, because a crash interrupted the directory's creation. This is
            // possible even after a clean shutdown, if the log was never opened since that crash. Rewrite the file
            // durably, because until then the directory is assumed to belong to the topic in the checkpoints.
            (Some(Err(_)) | None, _) => {
                let text = metadata_text(self.identity.topic_id);
                Ok(write_whole_durably(&*self.disk, &path, text.as_bytes())?)
            }
        }
    }

    /// Classifies the files, and removes leftovers from earlier runs.
    fn take_inventory(
        &mut self,
        entries: Vec<DirEntry>,
        now_ms: i64,
    ) -> Result<Inventory, OpenError> {
        let mut inventory = Inventory::default();
        for entry in entries.into_iter().filter(|entry| !entry.is_folder) {
            let path = self.dir.join(&entry.name);
            match Name::parse(&entry.name) {
                Name::Live { base, kind: FileKind::Log } => {
                    let modified_ms = entry.modified_ms.unwrap_or(now_ms);
                    inventory.logs.insert(base, (entry.length, modified_ms));
                }
                Name::Live { base, kind } => {
                    inventory.others.insert((base, kind), entry.length);
                }
                // A `.swap` index without its `.log.swap` replaces nothing, so remove it too.
                Name::Leftover | Name::Swap { .. } => self.disk.run(&DiskTask::Unlink(path))?,
                Name::Other => {}
            }
        }
        Ok(inventory)
    }

    /// Loads a closed segment without checking its batches. Rebuilds indexes that are missing or have an impossible
    /// length.
    pub(super) fn load_sealed(
        &mut self,
        base: i64,
        inventory: &Inventory,
    ) -> Result<(), OpenError> {
        let Some((size, modified_ms)) = inventory.logs.get(&base).copied() else { return Ok(()) };
        let verified = VerifiedRanges::unverified_before(size);
        let segment = Segment {
            size,
            modified_ms,
            largest_timestamp: Mutex::new(None),
            unindexed_found: OnceLock::new(),
            aborted: Default::default(),
            verified,
        };
        self.sealed.insert(base, segment);
        let fits = |kind, entry_bytes: usize| {
            let length = inventory.others.get(&(base, kind));
            length.is_some_and(|length| length % entry_bytes as u64 == 0)
        };
        let offsets = fits(FileKind::OffsetIndex, offset_index::ENTRY_BYTES);
        let times = fits(FileKind::TimeIndex, time_index::ENTRY_BYTES);
        if !offsets || !times {
            self.rebuild_indexes(base)?;
        }
        Ok(())
    }

    fn open_clean(
        &mut self,
        inventory: &Inventory,
        checkpointed: Checkpointed,
        now_ms: i64,
    ) -> Result<(), OpenError> {
        let Some((&last, _)) = inventory.logs.last_key_value() else {
            // No segment exists. Run recovery despite the clean shutdown, because the segments may have been lost since
            // then.
            return self.recover(inventory, checkpointed, now_ms);
        };
        // A clean shutdown syncs everything, and writes the indexes and then a snapshot. If one of them is missing, the
        // shutdown did not cover this log, because it had not been opened since an earlier crash.
        let was_closed = |active: &ActiveSegment, end: EndOffset| {
            let has_snapshot = inventory.others.contains_key(&(end.0, FileKind::Snapshot));
            end == checkpointed.recovery_point && (has_snapshot || active.size == 0)
        };
        match self.load_active(last, inventory, now_ms)? {
            Some((active, end)) if was_closed(&active, end) => {
                for &base in inventory.logs.keys().filter(|base| **base != last) {
                    self.load_sealed(base, inventory)?;
                }
                self.active = Some(active);
                self.log_end = end;
                self.load_producers(end.0, end.0, &inventory.snapshots()).map(|_| ())
            }
            _ => self.recover(inventory, checkpointed, now_ms),
        }
    }

    /// Reads the active segment's indexes and finds its end offset. Returns `None` if an index is missing, invalid or
    /// does not match the segment.
    fn load_active(
        &self,
        base: i64,
        inventory: &Inventory,
        now_ms: i64,
    ) -> Result<Option<(ActiveSegment, EndOffset)>, OpenError> {
        let Some((size, modified_ms)) = inventory.logs.get(&base).copied() else { return Ok(None) };
        let read = |kind| read_whole(&*self.disk, &self.path(base, kind), INDEX_BYTES_MAX);
        let offsets = read(FileKind::OffsetIndex)?;
        let times = read(FileKind::TimeIndex)?;
        let (Some(offsets), Some(times), Some(aborted)) = (
            offsets.and_then(|bytes| OffsetIndex::parse(&bytes, size)),
            times.and_then(|bytes| TimeIndex::parse(&bytes)),
            self.read_txn_index(base)?.and_then(|bytes| txn_index::parse(&bytes)),
        ) else {
            return Ok(None);
        };
        let from = offsets.last().map_or(0, |entry| u64::from(entry.position));
        let mut active = ActiveSegment::new(base, now_ms, &self.tail_budget);
        let first = self.first_head(base, size)?;
        active.first_timestamp = first.map(|head| head.largest_timestamp());
        active.largest = times
            .last()
            .map(|entry| (entry.timestamp, base.saturating_add(i64::from(entry.relative))));
        // Also collect the timestamps of the last batches. The time index lacks them if the log was never opened
        // between an earlier crash and the clean shutdown.
        let end = self.find_clean_end(base, from, size, |head| active.update_timestamps(head))?;
        let Some(end) = end else { return Ok(None) };
        // If the log was never recovered after an earlier crash, an index may also be torn, or have entries from before
        // a truncation.
        let is_stale = aborted.last().is_some_and(|entry| !end.covers(entry.last))
            || times.last().is_some_and(|entry| {
                !end.covers(Offset(base.saturating_add(entry.relative.into())))
                    || first
                        .is_some_and(|head| head.count > 0 && entry.timestamp < head.max_timestamp)
            });
        if is_stale {
            return Ok(None);
        }
        active.bytes_since_index = usize::try_from(size - from).unwrap_or(usize::MAX);
        active.size = size;
        active.verified = VerifiedRanges::unverified_before(size);
        active.modified_ms = modified_ms;
        active.written =
            IndexEntryCounts { offsets: offsets.len(), times: times.len(), aborted: aborted.len() };
        active.offsets = offsets;
        active.times = times;
        active.aborted = aborted;
        Ok(Some((active, end)))
    }

    /// Scans a segment from a position and returns its end offset; `None` if it finds invalid bytes or batches out of
    /// order.
    pub(super) fn find_clean_end(
        &self,
        base: i64,
        from: u64,
        size: u64,
        mut visit: impl FnMut(&ParsedHeader),
    ) -> Result<Option<EndOffset>, DiskError> {
        let file = self.disk.open_shared(&self.path(base, FileKind::Log))?;
        let mut scanner = Scanner::new(&*file, from, size, WINDOW_LOOKUP);
        let mut end = EndOffset(base);
        loop {
            match scanner.step()? {
                Step::Batch(batch) if batch.head.base >= end.0 => {
                    end = EndOffset::after(Offset(batch.head.last));
                    visit(&batch.head);
                }
                Step::End => return Ok(Some(end)),
                Step::Batch(_) | Step::Corrupt { .. } => return Ok(None),
            }
        }
    }

    pub(super) fn first_head(
        &self,
        base: i64,
        size: u64,
    ) -> Result<Option<ParsedHeader>, DiskError> {
        let file = self.disk.open_shared(&self.path(base, FileKind::Log))?;
        match Scanner::new(&*file, 0, size, WINDOW_LOOKUP).step()? {
            Step::Batch(batch) => Ok(Some(batch.head)),
            Step::End | Step::Corrupt { .. } => Ok(None),
        }
    }

    /// Sets the log start offset from the checkpoint and the first segment.
    fn apply_log_start(&mut self, checkpointed: Offset, now_ms: i64) -> Result<(), OpenError> {
        let first = self.segments().map(|(base, _)| base).next();
        self.log_start = checkpointed.max(Offset(first.unwrap_or(0)));
        if self.log_end.0 < self.log_start.0 && self.damage().is_none() {
            // The log start is beyond all remaining records, so restart the log there.
            self.restart_at(self.log_start, now_ms)?;
        }
        Ok(())
    }

    /// Durably removes the producer snapshots beyond the recovery point, except those at a segment's base offset.
    /// Recovery treats a snapshot as proof that the indexes are valid up to it, but beyond the recovery point a power
    /// cut may have torn them.
    fn remove_late_snapshots(
        &self,
        inventory: &mut Inventory,
        recovery_point: EndOffset,
    ) -> Result<(), DiskError> {
        let synced = recovery_point.max(self.log_start.as_end()).min(self.log_end).0;
        for at in inventory.snapshots() {
            if at > synced && !self.segments().any(|(base, _)| base == at) {
                self.disk.run(&DiskTask::Unlink(self.path(at, FileKind::Snapshot)))?;
                self.disk.run(&DiskTask::SyncFolder(self.dir.clone()))?;
                inventory.others.remove(&(at, FileKind::Snapshot));
            }
        }
        Ok(())
    }

    /// Removes the indexes and snapshots that belong to no segment, except for the newest snapshot. A crash during a
    /// segment's removal can leave such files behind.
    fn remove_orphans(&mut self, inventory: &Inventory) -> Result<(), OpenError> {
        let newest = inventory.snapshots().into_iter().filter(|at| *at <= self.log_end.0).max();
        let segments: BTreeSet<i64> = self.segments().map(|(base, _)| base).collect();
        for &(at, kind) in inventory.others.keys() {
            let is_newest = kind == FileKind::Snapshot && Some(at) == newest;
            if !is_newest && !segments.contains(&at) {
                if kind == FileKind::TxnIndex {
                    // Make the segment's removal durable first, so that a crash cannot restore it without its
                    // transaction index.
                    self.disk.run(&DiskTask::SyncFolder(self.dir.clone()))?;
                }
                self.disk.run(&DiskTask::Unlink(self.path(at, kind)))?;
            }
        }
        Ok(())
    }
}

impl Inventory {
    /// Offsets of the producer snapshots.
    pub fn snapshots(&self) -> Vec<i64> {
        let snapshots = self.others.keys().filter(|(_, kind)| *kind == FileKind::Snapshot);
        snapshots.map(|(base, _)| *base).collect()
    }
}

impl From<ReadError> for OpenError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Disk(error) => Self::Disk(error),
            ReadError::Damaged(damage) => {
                Self::Damaged { file: damage.file.clone(), problem: damage.to_string() }
            }
            // Opening a log does not search by timestamp, so this error should not occur.
            ReadError::Memory(_) => {
                Self::Disk(DiskError::new("open", Path::new(""), std::io::ErrorKind::OutOfMemory))
            }
            // This error should not occur, because opening a log does not read from a caller-supplied offset.
            ReadError::OutOfRange { offset, .. } => Self::Damaged {
                file: Default::default(),
                problem: format!("offset {offset} is missing"),
            },
        }
    }
}
