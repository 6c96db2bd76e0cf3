//! Writes a compacted segment and its indexes next to the segments that it will replace, with Kafka's suffix
//! `.cleaned`.
//!
//! The output has no offset gaps, because an empty batch covers the offsets of removed batches. So a reader always
//! reaches the end of its requested range, a crash cannot hide a missing segment, and neighbouring batches verify the
//! header fields outside the checksum, as in any other log (see [`verified`](crate::log::verified)). Kafka also leaves
//! an empty batch for readers at the end of a compacted range. If it compacts one of our logs, it drops the other empty
//! batches.

use super::{LogLocation, SourceSegment};
use crate::batch::ValidBatch;
use crate::config::LogConfig;
use crate::disk::{BulkWriter, DiskError, DiskTask, OpenMode};
use crate::log::epoch_cache::EpochCache;
use crate::log::head::ParsedHeader;
use crate::log::names::{FileKind, cleaned_path, file_path};
use crate::log::segment::ActiveSegment;
use crate::log::txn_index;
use crate::log::types::AbortedTransaction;
use headwater_types::{LeaderEpoch, Offset};
use std::io;
use std::sync::Arc;

/// A segment that is being written.
#[derive(Debug)]
pub(super) struct SegmentWriter {
    files: TempFiles,
    file: BulkWriter,
    /// The new segment's indexes and size so far.
    segment: ActiveSegment,
    config: Arc<LogConfig>,
    epochs: Arc<EpochCache>,
    aborted: Vec<AbortedTransaction>,
    /// Every offset before this one is either written, or in the removed range that starts at `removed_from`.
    end: i64,
    /// The first offset and the leader epoch of the current run of removed offsets.
    removed_from: Option<(i64, i32)>,
    /// The latest leader epoch so far.
    epoch: i32,
    /// Whether any original batch was changed or removed.
    is_changed: bool,
}

/// The compacted form of a group of segments, durable under temporary names.
#[derive(Debug)]
pub(super) struct CleanedGroup {
    /// The new segments: usually one, but several if the offset range is too wide for one segment. The first has the
    /// base offset of the first replaced segment.
    pub parts: Vec<CleanedSegment>,
    /// The base offsets of the segments that `parts` replace.
    pub replaces: Vec<i64>,
    /// The end offset of the last replaced segment.
    pub end: i64,
    pub modified_ms: i64,
}

/// A compacted segment.
#[derive(Debug)]
pub(super) struct CleanedSegment {
    pub files: TempFiles,
    pub size: u64,
    pub largest_timestamp: i64,
}

/// A segment's `.cleaned` files. They are removed on drop unless they were renamed.
#[derive(Debug)]
pub(super) struct TempFiles {
    pub location: Arc<LogLocation>,
    pub base: i64,
}

impl Drop for TempFiles {
    fn drop(&mut self) {
        for kind in FileKind::OF_SEGMENT {
            let path = cleaned_path(&file_path(&self.location.dir, self.base, kind));
            // Ignore errors, because the next startup removes any leftover file.
            let _ = self.location.disk.run(&DiskTask::Unlink(path));
        }
    }
}

impl SegmentWriter {
    pub fn create(
        location: &Arc<LogLocation>,
        base: i64,
        config: &Arc<LogConfig>,
        epochs: &Arc<EpochCache>,
    ) -> Result<Self, DiskError> {
        // Sync the directory before creating `.cleaned` files. If a crash undid the previous swap's last rename,
        // recovery would treat the new files as part of that swap (see `finish_swaps`).
        location.disk.run(&DiskTask::SyncFolder(location.dir.clone()))?;
        let files = TempFiles { location: Arc::clone(location), base };
        let path = cleaned_path(&file_path(&location.dir, base, FileKind::Log));
        let file = location.disk.open(&path, OpenMode::Truncate)?;
        Ok(Self {
            files,
            file: BulkWriter::new(file, location.throttle.clone()),
            segment: ActiveSegment::new(base, 0, &Arc::default()),
            config: Arc::clone(config),
            epochs: Arc::clone(epochs),
            aborted: Vec::new(),
            end: base,
            removed_from: None,
            epoch: -1,
            is_changed: false,
        })
    }

    /// Adds an unchanged batch.
    pub fn copy(&mut self, head: &ParsedHeader, batch: &ValidBatch) -> Result<(), DiskError> {
        self.mark_removed_to(head.base, head.epoch)?;
        self.push(head, batch.bytes())
    }

    /// Adds a rewritten batch.
    pub fn replace(&mut self, head: &ParsedHeader, batch: &ValidBatch) -> Result<(), DiskError> {
        self.is_changed = true;
        let head = ParsedHeader::parse(batch.bytes()).unwrap_or(*head);
        self.copy(&head, batch)
    }

    /// Drops a batch from the compacted output, and marks its offsets as removed.
    pub fn discard(&mut self, head: &ParsedHeader) -> Result<(), DiskError> {
        // Dropping an empty placeholder batch from an earlier compaction does not count as a change, because a new
        // placeholder covers the same offsets.
        self.is_changed |= head.count > 0 || head.producer >= 0;
        self.mark_removed_to(head.last.saturating_add(1), head.epoch)
    }

    /// Adds an aborted transaction to the new segment's transaction index, after its abort marker was copied.
    pub fn add_aborted(&mut self, aborted: Option<AbortedTransaction>) {
        self.aborted.extend(aborted);
    }

    /// Marks the offsets between the end of the output so far and `to` (exclusive) as removed. `epoch` is used for
    /// offsets that the leader epoch cache does not cover.
    fn mark_removed_to(&mut self, to: i64, epoch: i32) -> Result<(), DiskError> {
        while self.end < to {
            let from = Offset(self.end);
            let epoch = self.epochs.epoch_of(from).map_or(epoch, |known| known.0);
            // Leader epochs must not decrease from batch to batch.
            self.epoch = self.epoch.max(epoch);
            if self.removed_from.is_some_and(|(_, gone)| gone != self.epoch) {
                self.write_placeholder()?;
            }
            self.removed_from.get_or_insert((self.end, self.epoch));
            self.end = self.epochs.next_start(from).map_or(to, |next| next.min(to));
        }
        Ok(())
    }

    /// Writes an empty placeholder batch for the removed offsets.
    fn write_placeholder(&mut self) -> Result<(), DiskError> {
        let Some((first, epoch)) = self.removed_from.take() else { return Ok(()) };
        let last = Offset(self.end - 1);
        // The offset range lies within one segment, so it always fits into one batch. If it ever does not, fail rather
        // than leave a gap, which would look like damage.
        let batch = ValidBatch::placeholder(Offset(first), last, LeaderEpoch(epoch));
        let head = batch.as_ref().ok().and_then(|batch| ParsedHeader::parse(batch.bytes()));
        let (Ok(batch), Some(head)) = (batch, head) else {
            let problem = format!("no batch can stand for offsets {first}..{last}");
            let path = file_path(&self.files.location.dir, self.files.base, FileKind::Log);
            return Err(DiskError::new("compact", &path, io::Error::other(problem)));
        };
        self.add(&head, batch.bytes())
    }

    fn push(&mut self, head: &ParsedHeader, bytes: &[u8]) -> Result<(), DiskError> {
        self.write_placeholder()?;
        self.add(head, bytes)?;
        self.epoch = self.epoch.max(head.epoch);
        self.end = head.last.saturating_add(1);
        Ok(())
    }

    fn add(&mut self, head: &ParsedHeader, bytes: &[u8]) -> Result<(), DiskError> {
        self.segment.index_batch(head, &self.config);
        self.file.push(bytes)
    }

    /// The output segment's current size in bytes.
    pub fn size(&self) -> u64 {
        self.segment.size
    }

    /// Whether `offset` is close enough to the segment's base offset to fit in its indexes.
    pub fn can_index(&self, offset: i64) -> bool {
        self.segment.relative(offset).is_some()
    }

    /// Writes empty placeholder batches that cover all remaining offsets before `end`.
    fn write_placeholders_to(&mut self, end: i64) -> Result<(), DiskError> {
        // Stop at the largest offset that this segment's index can hold, because the next segment may begin beyond it.
        let end = end.min(self.files.base.saturating_add(i64::from(i32::MAX) + 1));
        self.mark_removed_to(end, -1)?;
        self.write_placeholder()
    }

    /// Fills the offsets up to `end` with placeholder batches, and makes the segment durable.
    pub fn finish(mut self, end: i64) -> Result<CleanedSegment, DiskError> {
        self.write_placeholders_to(end)?;
        self.file.finish()?;
        self.write_indexes()?;
        Ok(CleanedSegment {
            size: self.segment.size,
            largest_timestamp: self.segment.largest_timestamp(),
            files: self.files,
        })
    }

    /// Finishes and syncs the last output segment, and returns it together with the earlier `parts`. Returns `None` if
    /// there was one source segment and compaction did not change it.
    pub fn finish_all(
        mut self,
        mut parts: Vec<CleanedSegment>,
        sources: &[SourceSegment],
    ) -> Result<Option<CleanedGroup>, DiskError> {
        let (Some(first), Some(last)) = (sources.first(), sources.last()) else {
            return Ok(None);
        };
        let location = Arc::clone(&self.files.location);
        if parts.is_empty() && !self.is_changed && sources.len() == 1 {
            self.write_placeholders_to(last.end)?;
            if self.segment.size == first.size {
                return Ok(None);
            }
        }
        parts.push(self.finish(last.end)?);
        let LogLocation { disk, dir, identity, journal, .. } = &*location;
        disk.run(&DiskTask::SyncFolder(dir.clone()))?;
        if let Some(journal) = journal {
            // Old segments with data in the journal must be synced before they are replaced. Do so now, so that the
            // swap does not have to wait for it.
            journal.sync_segments(identity, dir, first.base..last.end)?;
        }
        Ok(Some(CleanedGroup {
            parts,
            replaces: sources.iter().map(|one| one.base).collect(),
            end: last.end,
            modified_ms: last.modified_ms,
        }))
    }

    fn write_indexes(&mut self) -> Result<(), DiskError> {
        self.segment.index_largest_timestamp();
        let TempFiles { location, base } = &self.files;
        let live = |kind| file_path(&location.dir, *base, kind);
        let mut files = vec![
            (FileKind::OffsetIndex, self.segment.offsets.to_bytes()),
            (FileKind::TimeIndex, self.segment.times.to_bytes()),
        ];
        // If the old segment has a transaction index, write a new one even if it is empty, so that the swap replaces
        // the old entries.
        let had_aborted = location.disk.open(&live(FileKind::TxnIndex), OpenMode::Read).is_ok();
        if had_aborted || !self.aborted.is_empty() {
            let index = txn_index::to_bytes(&self.aborted);
            files.push((FileKind::TxnChecksum, txn_index::checksum(&index)));
            files.push((FileKind::TxnIndex, index));
        }
        for (kind, bytes) in files {
            let file = location.disk.open(&cleaned_path(&live(kind)), OpenMode::Truncate)?;
            file.write_at(&[&bytes], 0)?;
            file.sync()?;
        }
        Ok(())
    }
}
