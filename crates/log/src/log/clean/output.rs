//! Writes a compacted segment and its indexes next to the segments that it will replace, with Kafka's suffix
//! `.cleaned`.
//!
//! The output has no offset gaps, because an empty batch covers the offsets of removed batches. So a reader always
//! reaches the end of its requested range, a crash cannot hide a missing segment, and neighbouring batches verify the
//! header fields outside the checksum, as in any other log (see [`verified`](crate::log::verified)). Kafka also leaves
//! an empty batch for readers at the end of a compacted range. If it compacts one of our logs, it drops the other empty
//! batches.

use super::{Original, Place};
use crate::batch::ValidBatch;
use crate::config::LogConfig;
use crate::disk::{BulkWriter, DiskError, DiskTask, OpenMode};
use crate::log::epoch_cache::EpochCache;
use crate::log::head::Head;
use crate::log::names::{FileKind, cleaned_path, file_path};
use crate::log::segment::Active;
use crate::log::txn_index;
use crate::log::types::AbortedTransaction;
use headwater_types::{LeaderEpoch, Offset};
use std::io;
use std::sync::Arc;

/// A segment that is being written.
#[derive(Debug)]
pub(super) struct Output {
    files: Unfinished,
    file: BulkWriter,
    /// Its indexes and size so far.
    model: Active,
    config: Arc<LogConfig>,
    epochs: Arc<EpochCache>,
    aborted: Vec<AbortedTransaction>,
    /// Each offset before it is either written or part of `gone`.
    end: i64,
    /// The first offset and the leader epoch of the current run of removed offsets.
    gone: Option<(i64, i32)>,
    /// The latest leader epoch so far.
    epoch: i32,
    /// Whether any original batch was changed or removed.
    is_changed: bool,
}

/// The compacted form of a group of segments, durable under temporary names.
#[derive(Debug)]
pub(super) struct Cleaned {
    /// Usually one, but several if a segment's offsets were too far apart. The first has the base offset of the first
    /// replaced segment.
    pub parts: Vec<Part>,
    /// Bases of the segments that they replace.
    pub replaces: Vec<i64>,
    /// The end offset of the last replaced segment.
    pub end: i64,
    pub modified_ms: i64,
}

/// A compacted segment.
#[derive(Debug)]
pub(super) struct Part {
    pub files: Unfinished,
    pub size: u64,
    pub largest_timestamp: i64,
    pub first_timestamp: i64,
}

/// A segment's `.cleaned` files. They are removed on drop unless they were renamed.
#[derive(Debug)]
pub(super) struct Unfinished {
    pub place: Arc<Place>,
    pub base: i64,
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        for kind in FileKind::OF_SEGMENT {
            let path = cleaned_path(&file_path(&self.place.folder, self.base, kind));
            // If this fails, the next startup removes the file.
            let _ = self.place.disk.run(&DiskTask::Unlink(path));
        }
    }
}

impl Output {
    pub fn create(
        place: &Arc<Place>,
        base: i64,
        config: &Arc<LogConfig>,
        epochs: &Arc<EpochCache>,
    ) -> Result<Self, DiskError> {
        // Make the previous swap's last rename durable first, or recovery would treat the new files as part of that
        // swap (see `finish_swaps`).
        place.disk.run(&DiskTask::SyncFolder(place.folder.clone()))?;
        let files = Unfinished { place: Arc::clone(place), base };
        let path = cleaned_path(&file_path(&place.folder, base, FileKind::Log));
        let file = place.disk.open(&path, OpenMode::Truncate)?;
        Ok(Self {
            files,
            file: BulkWriter::new(file, place.pace.clone()),
            model: Active::new(base, 0, &Arc::default()),
            config: Arc::clone(config),
            epochs: Arc::clone(epochs),
            aborted: Vec::new(),
            end: base,
            gone: None,
            epoch: -1,
            is_changed: false,
        })
    }

    /// Adds an unchanged batch.
    pub fn copy(&mut self, head: &Head, batch: &ValidBatch) -> Result<(), DiskError> {
        self.cover(head.base, head.epoch)?;
        self.push(head, batch.bytes())
    }

    /// Adds a rewritten batch.
    pub fn replace(&mut self, head: &Head, batch: &ValidBatch) -> Result<(), DiskError> {
        self.is_changed = true;
        let head = Head::parse(batch.bytes()).unwrap_or(*head);
        self.copy(&head, batch)
    }

    /// Leaves a batch out.
    pub fn leave_out(&mut self, head: &Head) -> Result<(), DiskError> {
        // Dropping a placeholder batch is no change, because it is recreated.
        self.is_changed |= head.count > 0 || head.producer >= 0;
        self.cover(head.last.saturating_add(1), head.epoch)
    }

    /// Notes an aborted transaction whose marker was added.
    pub fn note_aborted(&mut self, aborted: Option<AbortedTransaction>) {
        self.aborted.extend(aborted);
    }

    /// Marks the offsets from the last batch up to `to` as removed. `epoch` is the fallback if the leader epoch cache
    /// has no entry for them.
    fn cover(&mut self, to: i64, epoch: i32) -> Result<(), DiskError> {
        while self.end < to {
            let from = Offset(self.end);
            let epoch = self.epochs.epoch_of(from).map_or(epoch, |known| known.0);
            // Leader epochs must not decrease from batch to batch.
            self.epoch = self.epoch.max(epoch);
            if self.gone.is_some_and(|(_, gone)| gone != self.epoch) {
                self.stand_in()?;
            }
            self.gone.get_or_insert((self.end, self.epoch));
            self.end = self.epochs.next_start(from).map_or(to, |next| next.min(to));
        }
        Ok(())
    }

    /// Writes an empty placeholder batch for the removed offsets.
    fn stand_in(&mut self) -> Result<(), DiskError> {
        let Some((first, epoch)) = self.gone.take() else { return Ok(()) };
        let last = Offset(self.end - 1);
        // The range always fits into one batch, because it is within one segment. Otherwise fail, because a gap would
        // look like damage.
        let batch = ValidBatch::placeholder(Offset(first), last, LeaderEpoch(epoch));
        let head = batch.as_ref().ok().and_then(|batch| Head::parse(batch.bytes()));
        let (Ok(batch), Some(head)) = (batch, head) else {
            let problem = format!("no batch can stand for offsets {first}..{last}");
            let path = file_path(&self.files.place.folder, self.files.base, FileKind::Log);
            return Err(DiskError::new("compact", &path, io::Error::other(problem)));
        };
        self.add(&head, batch.bytes())
    }

    fn push(&mut self, head: &Head, bytes: &[u8]) -> Result<(), DiskError> {
        self.stand_in()?;
        self.add(head, bytes)?;
        self.epoch = self.epoch.max(head.epoch);
        self.end = head.last.saturating_add(1);
        Ok(())
    }

    fn add(&mut self, head: &Head, bytes: &[u8]) -> Result<(), DiskError> {
        self.model.note(head, &self.config);
        self.file.push(bytes)
    }

    /// Its size so far.
    pub fn size(&self) -> u64 {
        self.model.size
    }

    /// Whether its indexes can hold an offset.
    pub fn reaches(&self, offset: i64) -> bool {
        self.model.relative(offset).is_some()
    }

    /// Writes placeholders for all remaining offsets before `end`.
    fn cover_to(&mut self, end: i64) -> Result<(), DiskError> {
        // The next segment may begin beyond the range of relative offsets.
        let end = end.min(self.files.base.saturating_add(i64::from(i32::MAX) + 1));
        self.cover(end, -1)?;
        self.stand_in()
    }

    /// Makes it durable, with all offsets before `end`.
    pub fn finish(mut self, end: i64) -> Result<Part, DiskError> {
        self.cover_to(end)?;
        self.file.finish()?;
        self.write_indexes()?;
        Ok(Part {
            size: self.model.size,
            largest_timestamp: self.model.largest_timestamp(),
            first_timestamp: self.model.first_timestamp.unwrap_or(-1),
            files: self.files,
        })
    }

    /// Makes the last part durable. Returns `None` if the segment is unchanged.
    pub fn finish_all(
        mut self,
        mut parts: Vec<Part>,
        originals: &[Original],
    ) -> Result<Option<Cleaned>, DiskError> {
        let (Some(first), Some(last)) = (originals.first(), originals.last()) else {
            return Ok(None);
        };
        let place = Arc::clone(&self.files.place);
        if parts.is_empty() && !self.is_changed && originals.len() == 1 {
            self.cover_to(last.end)?;
            if self.model.size == first.size {
                return Ok(None);
            }
        }
        parts.push(self.finish(last.end)?);
        let Place { disk, folder, identity, journal, .. } = &*place;
        disk.run(&DiskTask::SyncFolder(folder.clone()))?;
        if let Some(journal) = journal {
            // Do most of these syncs now, so that the swap does not block on them.
            journal.settle_segments(identity, folder, first.base..last.end)?;
        }
        Ok(Some(Cleaned {
            parts,
            replaces: originals.iter().map(|one| one.base).collect(),
            end: last.end,
            modified_ms: last.modified_ms,
        }))
    }

    fn write_indexes(&mut self) -> Result<(), DiskError> {
        self.model.note_largest_timestamp();
        let Unfinished { place, base } = &self.files;
        let live = |kind| file_path(&place.folder, *base, kind);
        let mut files = vec![
            (FileKind::OffsetIndex, self.model.offsets.to_bytes()),
            (FileKind::TimeIndex, self.model.times.to_bytes()),
        ];
        // An existing transaction index must be replaced, even by an empty one.
        let had_aborted = place.disk.open(&live(FileKind::TxnIndex), OpenMode::Read).is_ok();
        if had_aborted || !self.aborted.is_empty() {
            let index = txn_index::to_bytes(&self.aborted);
            files.push((FileKind::TxnChecksum, txn_index::checksum(&index)));
            files.push((FileKind::TxnIndex, index));
        }
        for (kind, bytes) in files {
            let file = place.disk.open(&cleaned_path(&live(kind)), OpenMode::Truncate)?;
            file.write_at(&[&bytes], 0)?;
            file.sync()?;
        }
        Ok(())
    }
}
