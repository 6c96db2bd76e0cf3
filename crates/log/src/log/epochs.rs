//! Loads the leader epochs when a log is opened: from the checkpoint file, unless the batches contradict it.
//!
//! Neither `leader-epoch-checkpoint` nor the epoch in a batch header has a checksum. If they disagree about an epoch's
//! start, the batches win, because a wrong file would make intact batches look damaged. If only the log's last batch
//! has an unexpected epoch, [`verified`](super::verified) checks that batch instead.

use super::damage::ResyncPoint;
use super::epoch_cache::EpochCache;
use super::head::ParsedHeader;
use super::names::{EPOCHS, FileKind};
use super::read::Walk;
use super::scan::{Scanner, Step, WINDOW_LOOKUP};
use super::segment::relative;
use super::verified::Corruption;
use super::{Log, offset_index};
use crate::checkpoint;
use crate::disk::{DiskError, read_whole};
use crate::error::{OpenError, ReadError};
use headwater_types::{LeaderEpoch, Offset};

impl Log {
    /// Drops the log's latest leader epoch if it has no records and is above `newest`, the partition's epoch in current
    /// metadata. Returns whether it was dropped. Such an epoch means that the checkpoint is damaged or from another
    /// cluster.
    pub fn forget_empty_epoch_above(&mut self, newest: LeaderEpoch) -> bool {
        let forgets =
            self.epochs.latest() > Some(newest) && self.epochs.truncate_from_end(self.log_end);
        self.epochs_dirty |= forgets;
        forgets
    }

    /// Marks the log's tail as damaged if its leader epoch is above `newest`, which must come from current metadata.
    /// This check is needed because no checksum covers a batch's epoch, and the last batch has no later one to be
    /// compared with.
    pub fn check_latest_epoch(&self, newest: LeaderEpoch) {
        let wrong = self.epochs.entries().last().filter(|latest| latest.epoch > newest.0);
        let Some(wrong) = wrong.filter(|_| self.check_tail().is_ok()) else { return };
        let holding = self.segments().take_while(|(base, _)| *base <= wrong.start).last();
        let Some((base, size)) = holding else { return };
        let batch = self.find_batch(base, Offset(wrong.start)).ok().flatten();
        let problem = format!(
            "its leader epoch is {}, and the newest one of the partition is {newest}",
            wrong.epoch
        );
        let corruption =
            Corruption::new(batch.map_or(size, |batch| batch.position), wrong.start, problem);
        self.quarantine(base, &corruption, ResyncPoint::NONE);
    }

    /// Checks that [`Log::epoch_end`] can be trusted for an epoch. If all batches of the epoch are damaged, the log may
    /// not know it, and a healthy replica would seem to diverge.
    ///
    /// # Errors
    /// The log lacks the epoch, and is damaged where the epoch would end.
    pub fn check_epoch_end(&self, epoch: LeaderEpoch) -> Result<(), ReadError> {
        let Some(known) = self.epoch_end(epoch).filter(|known| known.epoch != epoch) else {
            return Ok(());
        };
        self.intact_until(Offset(known.end.0.saturating_sub(1))).map(drop)
    }

    /// Loads `leader-epoch-checkpoint` into the log's epoch cache, and returns a copy of that cache. `None` if the file
    /// is missing or malformed.
    pub(super) fn load_epochs(&mut self) -> Result<Option<EpochCache>, OpenError> {
        let path = self.dir.join(EPOCHS);
        let Some(bytes) = read_whole(&*self.disk, &path, checkpoint::FILE_BYTES_MAX)? else {
            return Ok(None);
        };
        let stored =
            checkpoint::parse_epochs(&String::from_utf8_lossy(&bytes)).ok().map(EpochCache::new);
        self.epochs = stored.clone().unwrap_or_default();
        self.epochs_dirty |= stored.is_none();
        Ok(stored)
    }

    /// Rebuilds the epochs before `known_from` from the batches. Later epochs are already known.
    fn rebuild_epochs(&mut self, known_from: i64) {
        let mut epochs = EpochCache::default();
        let bases: Vec<i64> = self.segments().map(|(base, _)| base).collect();
        for base in bases.into_iter().filter(|base| *base < known_from) {
            // Ignore read errors, so that a damaged segment still contributes the epochs of its readable batches.
            let _ = self.walk(base, 0, |batch, _| {
                if batch.head.base >= known_from {
                    return Ok(Walk::Stop);
                }
                epochs.assign(batch.head.epoch, batch.head.base);
                Ok(Walk::Continue)
            });
        }
        for entry in self.epochs.entries() {
            epochs.assign(entry.epoch, entry.start);
        }
        self.epochs_dirty |= epochs != self.epochs;
        self.epochs = epochs;
    }

    /// Corrects the leader epoch cache to match the log's batches. `stored` holds the entries of the checkpoint file.
    pub(super) fn reconcile_epochs(&mut self, stored: Option<EpochCache>) -> Result<(), OpenError> {
        // Rebuild the earliest epochs if the leader epoch checkpoint begins after the log start offset. That happens if
        // the checkpoint was trimmed for a record deletion, and a crash then undid the deletion.
        let first = self.epochs.entries().first().map(|first| first.start);
        let front_missing = first.is_some_and(|first| first > self.log_start.0);
        let mut is_anew = stored.is_none() || front_missing;
        if is_anew {
            self.rebuild_epochs(first.unwrap_or(i64::MAX));
        }
        self.epochs_dirty |= self.epochs.truncate_after_end(self.log_end);
        self.epochs_dirty |= self.epochs.truncate_from_start(self.log_start);
        // Ignore I/O errors here, because a later read reports them.
        if self.damage().is_none() && !self.epochs_match_batches().unwrap_or(true) {
            let by_file = std::mem::take(&mut self.epochs);
            self.rebuild_epochs(i64::MAX);
            if self.damage().is_some() {
                self.epochs = by_file;
                return Ok(());
            }
            self.epochs.truncate_from_start(self.log_start);
            self.epochs_dirty = true;
            is_anew = true;
        }
        if is_anew {
            self.write_epochs()?;
        } else if let Some(stored) = stored {
            self.complete_epochs_file(stored)?;
        }
        Ok(())
    }

    /// Rewrites the leader epoch checkpoint if it lacks epochs found in the batches. Otherwise an idle log would never
    /// checkpoint them, and later damage to a batch would lose its epoch too.
    fn complete_epochs_file(&mut self, mut stored: EpochCache) -> Result<(), DiskError> {
        stored.truncate_after_end(self.log_end);
        stored.truncate_from_start(self.log_start);
        if stored == self.epochs || self.quarantine.found_at_open {
            return Ok(());
        }
        // Open the log even if the disk is too full to write the epoch checkpoint. The log's next fsync retries the
        // write.
        self.write_epochs()
            .or_else(|error| if error.is_retriable_full() { Ok(()) } else { Err(error) })
    }

    /// Whether the leader epoch cache agrees with the log. Checks that each epoch starts at its first batch, and that
    /// the last two batches belong to the last epoch that has records.
    fn epochs_match_batches(&self) -> Result<bool, DiskError> {
        let mut ends = self.epochs.entries().iter().skip(1).map(|next| next.start);
        for entry in self.epochs.entries() {
            let end = ends.next().unwrap_or(self.log_end.0);
            let Some(first) = self.head_at(entry.start)?.filter(|head| head.magic == 2) else {
                continue;
            };
            // Skip an epoch that has no batches left, which can happen after compaction.
            if first.base >= end {
                continue;
            }
            // An epoch must start at a batch boundary, except at the log start offset, which may lie inside a batch.
            let begins_there = first.base >= entry.start || entry.start <= self.log_start.0;
            let before = self.head_before(entry.start)?;
            let is_first = before.is_none_or(|before| before.epoch < entry.epoch);
            let fits = first.epoch == entry.epoch && begins_there && is_first;
            // Blame the leader epoch checkpoint only if the batches' own epochs are in order. An out-of-order epoch
            // means a corrupt batch, which is detected later.
            if !fits
                && self.is_epoch_in_order(&first)?
                && self.is_epoch_in_order(&before.unwrap_or(first))?
            {
                return Ok(false);
            }
        }
        let Some(last) = self.head_before(self.log_end.0)? else { return Ok(true) };
        let of_last = |head: ParsedHeader| {
            self.epochs.epoch_of(Offset(head.base)).is_some_and(|known| known.0 == head.epoch)
        };
        let before = self.head_before(last.base)?;
        Ok(last.magic != 2 || of_last(last) || before.is_none_or(|one| one.epoch != last.epoch))
    }

    /// Whether a batch's leader epoch lies between those of the previous and next batches. For the last batch, the
    /// upper bound is the latest epoch in the leader epoch checkpoint.
    fn is_epoch_in_order(&self, head: &ParsedHeader) -> Result<bool, DiskError> {
        let epoch_of =
            |head: Option<ParsedHeader>| head.filter(|head| head.magic == 2).map(|head| head.epoch);
        let before = epoch_of(self.head_before(head.base)?);
        let latest = self.epochs.latest().map(|latest| latest.0);
        let next = match head.last.saturating_add(1) {
            end if end >= self.log_end.0 => latest,
            end => epoch_of(self.head_at(end)?),
        };
        let is_below = next.is_some_and(|next| head.epoch <= next);
        Ok(before.is_none_or(|before| before <= head.epoch) && is_below)
    }

    /// The batch that holds the last record before an offset.
    pub(super) fn head_before(&self, offset: i64) -> Result<Option<ParsedHeader>, DiskError> {
        let head = self.head_at(offset.saturating_sub(1))?;
        Ok(head.filter(|head| head.last < offset))
    }

    /// The header of the batch that contains `offset`. If the offset is in a gap, returns the next batch in the same
    /// segment.
    fn head_at(&self, offset: i64) -> Result<Option<ParsedHeader>, DiskError> {
        let holding = self.segments().take_while(|(base, _)| *base <= offset).last();
        let Some((base, size)) = holding else { return Ok(None) };
        let wanted = relative(base, offset).unwrap_or(u32::MAX);
        let entry = match &self.active {
            Some(active) if active.base == base => active.index().by_offset(wanted),
            _ => {
                let index = self.disk.open_shared(&self.path(base, FileKind::OffsetIndex))?;
                offset_index::last_before(&*index, |entry| entry.relative <= wanted)?
            }
        };
        let from = entry.map_or(0, |entry| u64::from(entry.position));
        let file = self.log_file(base)?;
        let mut scanner = Scanner::new(&*file, from, size, WINDOW_LOOKUP);
        loop {
            match scanner.step()? {
                Step::Batch(batch) if batch.head.last >= offset => return Ok(Some(batch.head)),
                Step::Batch(_) => {}
                Step::End | Step::Corrupt { .. } => return Ok(None),
            }
        }
    }
}
