//! Damage: a file does not hold any more what was once written and synced.
//!
//! Nothing is cut then. The damaged part is out of service, and nothing else is: a read in it is
//! refused by name, and the records in front of it and behind it are served as ever. Producing goes
//! on, because every batch behind the damage is checked by itself, and because the log's end is known.
//!
//! A segment that is missing or too short is treated alike. The name of the next segment says which
//! offsets were lost. New records get offsets behind all of them, so a file that is put back later
//! still fits.
//!
//! Where nothing sound is known to be behind the damage, the *tail* is damaged. Acknowledged records
//! may have stood there, and an append could take their offsets. So nothing is appended or removed
//! until the log was repaired.
//!
//! Truncation and compaction rewrite records, and are refused in any damaged log.
//!
//! Damage is met where a log is opened, where somebody reads, or by the scrubber. A small file in the
//! partition's folder names the segments, so that the next start looks at them again, also after a
//! clean stop. It is a hint: without it the damage is met as it was before.

use super::Log;
use super::names::{FileKind, Name};
use super::verified::Flaw;
use crate::disk::{
    Disk, DiskError, DiskFile, DiskTask, read_whole, write_whole_durably, write_whole_unsynced,
};
use crate::error::{OpenError, ReadError};
use headwater_types::{EndOffset, Offset};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

/// Remembers damage in a partition's folder.
pub(super) const NOTE: &str = "headwater-damage";
/// Longest note that is read.
const NOTE_BYTES_MAX: u64 = 64 * 1024;
/// Begins a line about damage in a segment that was removed.
const REMOVED: &str = "removed: ";
/// A line of the note. Compaction and retention leave gaps too, so without it lost segments could pass for removed ones.
const LOST_FRAMES: &str = "the journal has lost frames, so a gap counts as damage\n";

/// Notes in a log's folder that the journal could not restore all of it. The caller syncs the file and the folder.
pub(crate) fn note_lost_frames(
    disk: &dyn Disk,
    folder: &Path,
) -> Result<Arc<dyn DiskFile>, DiskError> {
    let path = folder.join(NOTE);
    let before = read_whole(disk, &path, NOTE_BYTES_MAX)?.unwrap_or_default();
    let mut text = [LOST_FRAMES.as_bytes(), &before].concat();
    text.truncate(NOTE_BYTES_MAX as usize);
    write_whole_unsynced(disk, &path, &text)
}

/// Where a log does not hold what was once written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub file: PathBuf,
    /// The first byte of it that makes no sense.
    pub position: u64,
    /// The first offset that cannot be read.
    pub offset: Offset,
    /// What is wrong.
    pub problem: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, position, offset, problem } = self;
        let file = file.display();
        write!(f, "{file} is damaged at byte {position}, offset {offset}: {problem}")
    }
}

impl std::error::Error for Damage {}

/// Damaged parts that are told apart. Beyond it a part reaches to the end of its segment.
const PARTS_MAX: usize = 1000;

/// What is known of a log's damage.
#[derive(Debug)]
pub(crate) struct Quarantine {
    /// The first offset that cannot be read, or `i64::MAX`: asked by every read and append.
    from: AtomicI64,
    /// Counts what was found.
    found: AtomicU64,
    /// By their first offsets.
    parts: Mutex<Vec<Part>>,
    /// What nobody was told of yet.
    news: Mutex<Vec<Arc<Damage>>>,
    /// Bytes of segments behind the damage that were left as they are when the log was opened.
    pub unopened_bytes: u64,
    /// It kept the log from being opened as a whole.
    pub met_at_open: bool,
    /// Whether the note has the line [`LOST_FRAMES`].
    pub has_lost_frames: bool,
}

/// A part of a segment that is out of service.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Part {
    damage: Arc<Damage>,
    segment: i64,
    /// Where the segment goes on.
    behind: Behind,
}

/// Where a segment goes on behind damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Behind {
    /// In the file; its size where nothing follows.
    pub position: u64,
    /// The first offset that can be read; `i64::MAX` where none is known to be there.
    pub offset: i64,
}

impl Behind {
    /// Nothing sound follows.
    pub const NOTHING: Self = Self { position: u64::MAX, offset: i64::MAX };
}

impl Part {
    fn holds(&self, offset: i64) -> bool {
        (self.damage.offset.0..self.behind.offset).contains(&offset)
    }

    /// Whether another part adds nothing to it.
    fn covers(&self, other: &Self) -> bool {
        self.segment == other.segment
            && self.damage.position <= other.damage.position
            && self.damage.offset <= other.damage.offset
            && self.behind.position >= other.behind.position
            && self.behind.offset >= other.behind.offset
    }
}

impl Default for Quarantine {
    fn default() -> Self {
        Self {
            from: AtomicI64::new(i64::MAX),
            found: AtomicU64::new(0),
            parts: Mutex::default(),
            news: Mutex::default(),
            unopened_bytes: 0,
            met_at_open: false,
            has_lost_frames: false,
        }
    }
}

impl Quarantine {
    /// Whether nothing is known to be damaged.
    fn is_empty(&self) -> bool {
        self.from.load(Ordering::Acquire) == i64::MAX
    }

    /// Changes whenever damage is found.
    pub fn found(&self) -> u64 {
        self.found.load(Ordering::Acquire)
    }

    fn set(&self, parts: &[Part]) {
        let first = parts.first().map_or(i64::MAX, |part| part.damage.offset.0);
        self.from.store(first, Ordering::Release);
    }
}

impl Log {
    /// The first damage of the log, as far as any is known. Records in it cannot be read; those in
    /// front of it and behind it can.
    pub fn damage(&self) -> Option<Arc<Damage>> {
        if self.quarantine.is_empty() {
            return None;
        }
        let parts = self.quarantine.parts.lock();
        // Deleted records are no loss.
        let is_left = |part: &&Part| {
            part.behind.offset > self.log_start.0 || self.log_end <= self.log_start.as_end()
        };
        parts.iter().find(is_left).map(|part| Arc::clone(&part.damage))
    }

    /// The damage that was found since this was last asked: to be reported.
    pub fn take_new_damage(&self) -> Vec<Arc<Damage>> {
        if self.quarantine.found() == 0 {
            return Vec::new();
        }
        std::mem::take(&mut *self.quarantine.news.lock())
    }

    /// Fails where anything is damaged: for whatever rewrites records.
    pub(super) fn check_sound(&self) -> Result<(), Arc<Damage>> {
        self.damage().map_or(Ok(()), Err)
    }

    /// Fails where nothing sound is known to be behind the damage: for whatever adds records or
    /// removes old ones.
    pub(super) fn check_tail(&self) -> Result<(), Arc<Damage>> {
        if self.quarantine.is_empty() {
            return Ok(());
        }
        let parts = self.quarantine.parts.lock();
        let open = parts.iter().find(|part| part.behind.offset == i64::MAX);
        open.map_or(Ok(()), |part| Err(Arc::clone(&part.damage)))
    }

    /// How far the log can be read from an offset on.
    ///
    /// # Errors
    /// When the offset itself is damaged.
    pub(super) fn sound_until(&self, from: Offset) -> Result<EndOffset, ReadError> {
        let first = self.quarantine.from.load(Ordering::Acquire);
        if from.0 < first {
            return Ok(self.log_end.min(EndOffset(first)));
        }
        let parts = self.quarantine.parts.lock();
        if let Some(part) = parts.iter().find(|part| part.holds(from.0)) {
            return Err(ReadError::Damaged(Arc::clone(&part.damage)));
        }
        let next = parts.iter().find(|part| part.damage.offset > from);
        Ok(next.map_or(self.log_end, |part| self.log_end.min(part.damage.offset.as_end())))
    }

    /// Where a segment goes on behind the damage that holds a position.
    pub(super) fn behind_damage(&self, segment: i64, position: u64) -> Option<Behind> {
        if self.quarantine.is_empty() {
            return None;
        }
        let parts = self.quarantine.parts.lock();
        let holds = |part: &&Part| {
            part.segment == segment
                && (part.damage.position..part.behind.position).contains(&position)
        };
        parts.iter().filter(holds).map(|part| part.behind).max_by_key(|behind| behind.position)
    }

    /// Where the sound bytes end that begin at a position of a segment.
    pub(super) fn sound_size(&self, segment: i64, position: u64) -> u64 {
        let size = self.segment_size(segment);
        if self.quarantine.is_empty() {
            return size;
        }
        let parts = self.quarantine.parts.lock();
        let ahead = |part: &&Part| part.segment == segment && part.damage.position >= position;
        parts.iter().filter(ahead).fold(size, |size, part| size.min(part.damage.position))
    }

    /// Takes a part of a segment out of service. Says whether that is news.
    pub(super) fn quarantine(
        &self,
        segment: i64,
        flaw: &Flaw,
        mut behind: Behind,
    ) -> (Arc<Damage>, bool) {
        let damage = Arc::new(Damage {
            file: self.path(segment, FileKind::Log),
            position: flaw.at.position,
            offset: Offset(flaw.at.end),
            problem: flaw.problem.clone(),
        });
        let mut parts = self.quarantine.parts.lock();
        if parts.len() >= PARTS_MAX && behind != Behind::NOTHING {
            let offset = self.next_segment(segment).unwrap_or(i64::MAX);
            behind = Behind { position: u64::MAX, offset };
        }
        let part = Part { damage: Arc::clone(&damage), segment, behind };
        if let Some(known) = parts.iter().find(|known| known.covers(&part)) {
            return (Arc::clone(&known.damage), false);
        }
        parts.retain(|known| !part.covers(known));
        let at = parts.partition_point(|known| known.damage.offset <= part.damage.offset);
        parts.insert(at, part);
        self.quarantine.set(&parts);
        self.quarantine.found.fetch_add(1, Ordering::AcqRel);
        if behind.offset > self.log_start.0 {
            self.quarantine.news.lock().push(Arc::clone(&damage));
        }
        // Nothing is lost where it cannot be written: see above.
        let _ = self.write_note(&parts, "");
        (damage, true)
    }

    /// A segment is about to be removed: the note goes on to name its damage, durably, so that the removal
    /// does not hide it.
    pub(super) fn note_removal(&self, segment: i64) -> Result<(), DiskError> {
        if self.quarantine.is_empty() {
            return Ok(());
        }
        let parts = self.quarantine.parts.lock();
        let (gone, left): (Vec<Part>, Vec<Part>) =
            parts.iter().cloned().partition(|part| part.segment == segment);
        if gone.is_empty() {
            return Ok(());
        }
        let mut removed = String::new();
        for part in gone {
            // The first parts tell enough of a segment that has very many.
            if removed.len() < NOTE_BYTES_MAX as usize / 4 {
                let _ = writeln!(removed, "{REMOVED}{}", part.damage);
            }
        }
        self.write_note(&left, &removed)
    }

    /// A segment was removed or replaced. As long as it is there its damage must be known, because
    /// nothing checks it again.
    pub(super) fn forget_damage(&self, segment: i64) {
        if !self.quarantine.is_empty() {
            let mut parts = self.quarantine.parts.lock();
            parts.retain(|part| part.segment != segment);
            self.quarantine.set(&parts);
        }
    }

    /// Writes the segments to look at again, then what was removed, the newest first. Only this file tells of
    /// removed segments, so it is durable on return if it names any.
    fn write_note(&self, parts: &[Part], removed: &str) -> Result<(), DiskError> {
        let path = self.folder.join(NOTE);
        let before = read_whole(&*self.disk, &path, NOTE_BYTES_MAX).ok().flatten();
        let before = String::from_utf8_lossy(before.as_deref().unwrap_or_default()).into_owned();
        let has_lost_frames = self.quarantine.has_lost_frames;
        let mut text = String::from(if has_lost_frames { LOST_FRAMES } else { "" });
        let mut segments = BTreeSet::new();
        // What finds no room is met as it was before.
        for part in parts {
            if text.len() < NOTE_BYTES_MAX as usize / 2 && segments.insert(part.segment) {
                let _ = writeln!(text, "{}\n{}", self.file_name(part.segment), part.damage);
            }
        }
        text.push_str(removed);
        // A removal that was tried before stands there already.
        let is_new = |line: &&str| line.starts_with(REMOVED) && !removed.contains(*line);
        let history = before.lines().filter(is_new);
        for line in history {
            if text.len() + line.len() >= NOTE_BYTES_MAX as usize {
                break;
            }
            text.push_str(line);
            text.push('\n');
        }
        match text.contains(REMOVED) || has_lost_frames {
            true => write_whole_durably(&*self.disk, &path, text.as_bytes())
                .inspect_err(|error| self.report_failed_sync(error)),
            false => write_whole_unsynced(&*self.disk, &path, text.as_bytes()).map(drop),
        }
    }

    fn file_name(&self, segment: i64) -> String {
        let path = self.path(segment, FileKind::Log);
        path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// What the note says that an earlier start has left, if there is one.
    pub(super) fn read_note(&mut self) -> Result<Option<Noted>, DiskError> {
        let path = self.folder.join(NOTE);
        let Some(note) = read_whole(&*self.disk, &path, NOTE_BYTES_MAX)? else { return Ok(None) };
        let note = String::from_utf8_lossy(&note);
        let segments = note.lines().filter_map(|line| match Name::parse(line) {
            Name::Live { base, kind: FileKind::Log } => Some(base),
            _ => None,
        });
        let segments: BTreeSet<i64> = segments.collect();
        let has_history = note.lines().any(|line| line.starts_with(REMOVED));
        self.quarantine.has_lost_frames = note.starts_with(LOST_FRAMES);
        Ok(Some(match segments.is_empty() && !has_history && !self.quarantine.has_lost_frames {
            true => Noted::Somewhere,
            false => Noted::Segments { segments, has_history },
        }))
    }

    /// Looks again at what was damaged when the log was last open.
    pub(super) fn look_again(&mut self, noted: &Noted) -> Result<(), OpenError> {
        let bases: Vec<i64> = self.segments().map(|(base, _)| base).collect();
        for base in bases {
            if noted.names(base) {
                self.examine(base)?;
            }
        }
        let has_history = matches!(noted, Noted::Segments { has_history: true, .. });
        if self.quarantine.is_empty() {
            let had_lost_frames = std::mem::take(&mut self.quarantine.has_lost_frames);
            if !has_history {
                self.disk.run(&DiskTask::Unlink(self.folder.join(NOTE)))?;
            } else if had_lost_frames {
                self.write_note(&[], "")?;
            }
        }
        Ok(())
    }
}

/// Where an earlier start has met damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Noted {
    Segments {
        segments: BTreeSet<i64>,
        /// The note also tells of damage in segments that are gone.
        has_history: bool,
    },
    Somewhere,
}

impl Noted {
    pub fn names(&self, segment: i64) -> bool {
        match self {
            Self::Segments { segments, .. } => segments.contains(&segment),
            Self::Somewhere => true,
        }
    }
}
