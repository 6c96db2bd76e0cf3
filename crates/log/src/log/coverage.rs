//! The offsets that a log's segments must cover, so that a lost segment is not mistaken for retention or compaction.
//!
//! Each segment ends where the next one begins, and the checkpoints and the journal know where the last one ends. The file
//! `headwater-segments-v1-OFFSET` holds the two remaining facts:
//!
//! - Its name has the base of the first segment. Retention renames it, durably, before it removes a segment. A rename is
//!   atomic, and works on a full disk.
//! - Each line `FROM TO` allows one gap between segments. Only Apache Kafka's compaction and a repair leave such gaps, so
//!   most of these files are empty.
//!
//! Apache Kafka and earlier Headwater releases ignore the file, so their retention does not rename it. A first segment
//! with a higher base offset is therefore accepted if the checkpointed log start offset or the first leader epoch entry
//! confirms it.
//!
//! If the file is missing, the existing segments are trusted and the file is created. The metadata log has no such
//! file, because its snapshots and its commit index say which entries it must have.

use super::Log;
use super::damage::RecordedDamage;
use super::names::FileKind;
use super::open::Inventory;
use super::segment::relative;
use super::types::Checkpointed;
use crate::checkpoint::FILE_BYTES_MAX;
use crate::disk::{DirEntry, Disk, DiskError, DiskTask, OpenMode, read_whole, write_whole_durably};
use crate::log_dir::METADATA_TOPIC;
use headwater_types::EndOffset;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The prefix of the file's name, which includes the format version.
const PREFIX: &str = "headwater-segments-v1-";

/// The offsets that a log's segments must cover, as stored in the coverage file `headwater-segments-v1-OFFSET`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// The first segment's base offset must not be higher than this.
    pub first: i64,
    /// The offset ranges in which a gap between segments is allowed.
    pub gaps: Vec<Range<i64>>,
}

impl Coverage {
    /// Finds and reads the `headwater-segments-v1-OFFSET` file among `entries`. Returns `None` if it is missing or
    /// malformed.
    pub fn read(
        disk: &dyn Disk,
        dir: &Path,
        entries: &[DirEntry],
    ) -> Result<Option<Self>, DiskError> {
        let named = entries.iter().filter_map(|entry| Some((first_in(entry)?, entry.length)));
        let Some((first, length)) = named.max() else { return Ok(None) };
        if length == 0 {
            return Ok(Some(Self { first, gaps: Vec::new() }));
        }
        let parse = |line: &str| {
            let (from, to) = line.split_once(' ')?;
            Some(from.parse().ok()?..to.parse().ok()?)
        };
        let gaps = read_whole(disk, &path(dir, first), FILE_BYTES_MAX)?
            .and_then(|bytes| str::from_utf8(&bytes).ok()?.lines().map(parse).collect());
        Ok(gaps.map(|gaps| Self { first, gaps }))
    }

    /// Writes the coverage file. The caller must fsync the directory.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
        let path = path(dir, self.first);
        if self.gaps.is_empty() {
            return disk.open(&path, OpenMode::Create).map(drop);
        }
        let lines: Vec<_> =
            self.gaps.iter().map(|gap| format!("{} {}\n", gap.start, gap.end)).collect();
        write_whole_durably(disk, &path, lines.concat().as_bytes())
    }

    /// Renames the coverage file to record `first` as the base offset of the first segment. The caller must sync the
    /// directory.
    pub fn move_to(&mut self, disk: &dyn Disk, dir: &Path, first: i64) -> Result<(), DiskError> {
        if first != self.first {
            match disk.rename(&path(dir, self.first), &path(dir, first)) {
                Err(error) if !error.is_not_found() => return Err(error),
                // A missing file is not an error, because the next startup recreates it.
                _ => self.first = first,
            }
        }
        Ok(())
    }

    /// Whether `gap` is a legitimate offset gap after `segment`. It is if `gaps` lists it, or if the gap or the segment
    /// spans more than a relative offset can express, which forces the log to skip offsets.
    pub fn allows(&self, segment: i64, gap: &Range<i64>) -> bool {
        relative(gap.start, gap.end).is_none()
            || relative(segment, gap.start).is_none()
            || self.gaps.iter().any(|known| known.start <= gap.start && gap.end <= known.end)
    }
}

fn path(dir: &Path, first: i64) -> PathBuf {
    dir.join(format!("{PREFIX}{first:020}"))
}

fn first_in(entry: &DirEntry) -> Option<i64> {
    let digits = entry.name.strip_prefix(PREFIX).filter(|digits| digits.len() == 20)?;
    digits.parse().ok().filter(|first| *first >= 0)
}

impl Log {
    /// Reads the coverage file, and removes stale ones.
    pub(super) fn load_coverage(&mut self, entries: &[DirEntry]) -> Result<(), DiskError> {
        self.coverage = Coverage::read(&*self.disk, &self.dir, entries)?;
        let counting = self.coverage.as_ref().map(|coverage| coverage.first);
        for stale in entries.iter().filter_map(first_in).filter(|first| Some(*first) != counting) {
            self.disk.run(&DiskTask::Unlink(path(&self.dir, stale)))?;
            self.sync.dirs.insert(self.dir.clone());
        }
        Ok(())
    }

    /// Replaces a lost first segment with an empty one, so that the log reports missing records instead of just
    /// starting later. Returns the end of the lost range, so that recovery does not mistake it for a torn tail and
    /// truncate all later segments.
    pub(super) fn replace_lost_first(
        &self,
        inventory: &mut Inventory,
        checkpointed: Checkpointed,
        recorded: Option<&RecordedDamage>,
        now_ms: i64,
    ) -> Result<Option<EndOffset>, DiskError> {
        let Some(Coverage { first, .. }) = self.coverage else { return Ok(None) };
        let was_replaced = inventory.logs.get(&first).is_some_and(|(size, _)| *size == 0)
            && recorded.is_some_and(|recorded| recorded.includes(first));
        let found = inventory.logs.keys().copied().find(|base| *base != first || !was_replaced);
        let start = first.max(checkpointed.log_start.0);
        let Some(found) = found.filter(|found| relative(start, *found) > Some(0)) else {
            return Ok(None);
        };
        if !was_replaced {
            if self.epochs.begins_at(found) {
                return Ok(None);
            }
            write_whole_durably(&*self.disk, &self.path(first, FileKind::Log), &[])?;
            inventory.logs.insert(first, (0, now_ms));
        }
        Ok(Some(EndOffset(found)))
    }

    /// Whether an offset gap after a segment is expected rather than data loss. `None` if the log has no coverage file,
    /// which lists the expected gaps.
    pub(super) fn allows_gap(&self, segment: i64, gap: Range<i64>) -> Option<bool> {
        self.coverage.as_ref().map(|coverage| coverage.allows(segment, &gap))
    }

    /// Updates the coverage file, which records the first segment and the allowed gaps, to match a newly opened log.
    pub(super) fn reconcile_coverage(&mut self) -> Result<(), DiskError> {
        let first = self.segments().next();
        let Some((first, _)) = first else { return self.remove_coverage() };
        let settled = match self.coverage {
            Some(_) => self.cover_from(first),
            None if self.damage().is_some() => Ok(()),
            None => self.find_gaps()?.map_or(Ok(()), |gaps| self.begin_coverage(first, gaps)),
        };
        // Open the log even if the disk is too full to write the coverage file. The next startup retries the write.
        settled.or_else(|error| if error.is_retriable_full() { Ok(()) } else { Err(error) })
    }

    /// The offset gaps between the segments. `None` if any gap may mean data loss.
    fn find_gaps(&self) -> Result<Option<Vec<Range<i64>>>, DiskError> {
        let mut gaps = Vec::new();
        for (&base, segment) in &self.sealed {
            let next = self.segment_end(base).0;
            match self.end_of_batches(base, segment.size)? {
                Some(EndOffset(end)) if end == next || relative(end, next).is_none() => {}
                Some(EndOffset(end)) if self.may_have_gap_at(end) => gaps.push(end..next),
                _ => return Ok(None),
            }
        }
        Ok(Some(gaps))
    }

    /// If the active segment is the only one, records it in the coverage file as the first segment.
    pub(super) fn cover_only_segment(&mut self) -> Result<(), DiskError> {
        match self.active.as_ref().filter(|_| self.sealed.is_empty()).map(|only| only.base) {
            Some(base) if self.coverage.is_some() => self.cover_from(base),
            Some(base) => self.begin_coverage(base, Vec::new()),
            None => Ok(()),
        }
    }

    fn begin_coverage(&mut self, first: i64, gaps: Vec<Range<i64>>) -> Result<(), DiskError> {
        if self.identity.topic != METADATA_TOPIC {
            let coverage = Coverage { first, gaps };
            coverage.write(&*self.disk, &self.dir)?;
            self.coverage = Some(coverage);
            self.sync.dirs.insert(self.dir.clone());
        }
        Ok(())
    }

    /// Records `first` as the expected first segment. Earlier segments may be removed once the directory is synced.
    pub(super) fn cover_from(&mut self, first: i64) -> Result<(), DiskError> {
        if let Some(coverage) = self.coverage.as_mut().filter(|known| known.first != first) {
            coverage.move_to(&*self.disk, &self.dir, first)?;
            self.sync.dirs.insert(self.dir.clone());
        }
        Ok(())
    }

    /// Deletes the file that records the expected first segment. Once the directory is synced, an empty log may restart
    /// at any offset.
    pub(super) fn remove_coverage(&mut self) -> Result<(), DiskError> {
        if let Some(coverage) = self.coverage.take() {
            self.disk.run(&DiskTask::Unlink(path(&self.dir, coverage.first)))?;
            self.sync.dirs.insert(self.dir.clone());
        }
        Ok(())
    }
}
