//! Writes a compacted segment beside the ones that it is to replace, under Kafka's name for that
//! (`.cleaned`), with its indexes.
//!
//! It has no gaps: where batches went altogether an empty one has their offsets. So a reader always comes
//! to the end of what it asked for, a crash cannot hide a segment that is missing, and what a batch's
//! checksum does not cover is covered by its neighbours as in any other log (see
//! [`verified`](crate::log::verified)). Kafka leaves such batches for readers, too, at the end of what it
//! compacts; where it compacts a log of ours it drops the others.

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
    /// Its indexes as they come about, and its size.
    model: Active,
    config: Arc<LogConfig>,
    epochs: Arc<EpochCache>,
    aborted: Vec<AbortedTransaction>,
    /// Offsets before it have their batch, or are `gone`.
    end: i64,
    /// Where offsets without a batch begin, and the epoch that they had.
    gone: Option<(i64, i32)>,
    /// The latest leader epoch so far.
    epoch: i32,
    /// A batch of the originals is not there as it was.
    is_changed: bool,
}

/// What is made of some segments, durable under preliminary names.
#[derive(Debug)]
pub(super) struct Cleaned {
    /// One, but for a segment whose offsets were too far apart. The first has the name of the first that
    /// they replace.
    pub parts: Vec<Part>,
    /// Bases of the segments that they replace.
    pub replaces: Vec<i64>,
    /// Where the offsets of the last of them end.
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

/// Files under preliminary names, removed unless they got others.
#[derive(Debug)]
pub(super) struct Unfinished {
    pub place: Arc<Place>,
    pub base: i64,
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        for kind in FileKind::OF_SEGMENT {
            let path = cleaned_path(&file_path(&self.place.folder, self.base, kind));
            // Where it stays the next start removes it.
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
        // What a swap before this one renamed last must have its name first: a recovery would take the
        // new files for a part of that (see `finish_swaps`).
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

    /// Adds a batch of the originals as it was.
    pub fn copy(&mut self, head: &Head, batch: &ValidBatch) -> Result<(), DiskError> {
        self.cover(head.base, head.epoch)?;
        self.push(head, batch.bytes())
    }

    /// Adds what is left of a batch.
    pub fn replace(&mut self, head: &Head, batch: &ValidBatch) -> Result<(), DiskError> {
        self.is_changed = true;
        let head = Head::parse(batch.bytes()).unwrap_or(*head);
        self.copy(&head, batch)
    }

    /// Leaves a batch out.
    pub fn leave_out(&mut self, head: &Head) -> Result<(), DiskError> {
        // One that stands for others is made anew.
        self.is_changed |= head.count > 0 || head.producer >= 0;
        self.cover(head.last.saturating_add(1), head.epoch)
    }

    /// Notes an aborted transaction whose marker was added.
    pub fn note_aborted(&mut self, aborted: Option<AbortedTransaction>) {
        self.aborted.extend(aborted);
    }

    /// Notes that there is no batch from the last one up to an offset. `epoch` is theirs where the
    /// cache knows no better.
    fn cover(&mut self, to: i64, epoch: i32) -> Result<(), DiskError> {
        while self.end < to {
            let from = Offset(self.end);
            let epoch = self.epochs.epoch_of(from).map_or(epoch, |known| known.0);
            // Epochs do not fall from batch to batch.
            self.epoch = self.epoch.max(epoch);
            if self.gone.is_some_and(|(_, gone)| gone != self.epoch) {
                self.stand_in()?;
            }
            self.gone.get_or_insert((self.end, self.epoch));
            self.end = self.epochs.next_start(from).map_or(to, |next| next.min(to));
        }
        Ok(())
    }

    /// Writes the batch that stands for those that are gone.
    fn stand_in(&mut self) -> Result<(), DiskError> {
        let Some((first, epoch)) = self.gone.take() else { return Ok(()) };
        let last = Offset(self.end - 1);
        // They are no more than a segment can have. A log with a gap would look damaged.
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

    /// Has a batch for each offset before `end`.
    fn cover_to(&mut self, end: i64) -> Result<(), DiskError> {
        // The next segment may begin further away than an index can say.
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

    /// Makes the last part durable. `None` where the segment is what it was before.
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
            // For the most part, so that nobody waits for it when the segment takes its place.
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
        // Where there was an index of aborted transactions, one must take its place.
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
