//! Damage: a file no longer holds the data that was written and synced.
//!
//! Damage causes no truncation. Only the damaged part is out of service: a read in it fails with an error that names
//! the damage, and the records before and after it are served as usual. Producers can continue, because every batch
//! after the damage is checked on its own, and because the log end is known.
//!
//! A missing or short segment is treated the same way. The next segment's name shows which offsets were lost. New
//! records get later offsets, so a file that is restored later still fits.
//!
//! If no intact data is known to follow the damage, the *tail* is damaged. It may have held acknowledged records, and
//! an append could reuse their offsets. So nothing is appended or removed until the log is repaired.
//!
//! Truncation and compaction rewrite records, and are refused in any damaged log.
//!
//! Damage is detected when a log is opened, by a read, or by the scrubber. A small file in the partition directory
//! lists the damaged segments, so that the next startup checks them again, even after a clean shutdown. It is only a
//! hint: without it, the damage is detected again in the same ways.

use super::Log;
use super::names::{FileKind, Name};
use super::verified::Corruption;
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

/// The file that records damage in a partition directory.
pub(super) const DAMAGE_FILE: &str = "headwater-damage";
/// The size limit for reading the damage file.
const DAMAGE_FILE_BYTES_MAX: u64 = 64 * 1024;
/// In the damage file, the prefix of a line whose damaged segment has since been removed.
const REMOVED: &str = "removed: ";
/// The line in the damage file which records that the journal lost frames. Without it, lost segments could be mistaken
/// for gaps from compaction or retention.
const LOST_FRAMES: &str = "the journal has lost frames, so a gap counts as damage\n";

/// Notes in the log's damage file that the journal could not restore the whole log. Returns that file. The caller must
/// sync both the file and its directory.
pub(crate) fn record_lost_frames(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Arc<dyn DiskFile>, DiskError> {
    let path = dir.join(DAMAGE_FILE);
    let before = read_whole(disk, &path, DAMAGE_FILE_BYTES_MAX)?.unwrap_or_default();
    let mut text = [LOST_FRAMES.as_bytes(), &before].concat();
    text.truncate(DAMAGE_FILE_BYTES_MAX as usize);
    write_whole_unsynced(disk, &path, &text)
}

/// The location of corrupt or missing data in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub file: PathBuf,
    /// The position of the first invalid byte.
    pub position: u64,
    /// The first offset that cannot be read.
    pub offset: Offset,
    /// A description of the problem.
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

/// The maximum number of damaged byte ranges that are tracked exactly. Beyond this, new damage takes the rest of its
/// segment out of service.
const PARTS_MAX: usize = 1000;

/// The known damage of a log.
#[derive(Debug)]
pub(crate) struct Quarantine {
    /// The first unreadable offset, or `i64::MAX`. Every read and append checks it.
    from: AtomicI64,
    /// The number of damaged parts found so far.
    found_count: AtomicU64,
    /// The damaged parts, sorted by first offset.
    parts: Mutex<Vec<DamagedPart>>,
    /// Damage that has not been reported yet.
    unreported: Mutex<Vec<Arc<Damage>>>,
    /// The size of the segments after the damage that were skipped when the log was opened.
    pub unopened_bytes: u64,
    /// The damage prevented opening the whole log.
    pub found_at_open: bool,
    /// Whether the journal has lost frames, as recorded by the [`LOST_FRAMES`] line in the damage file.
    pub has_lost_frames: bool,
}

/// A damaged range of a segment, from which no reads are served.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DamagedPart {
    damage: Arc<Damage>,
    segment: i64,
    /// Where intact data resumes.
    resync_point: ResyncPoint,
}

/// Where a segment's intact data resumes after damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ResyncPoint {
    /// The file position of the next intact batch, or the file's size if there is none.
    pub position: u64,
    /// The first readable offset after the damage, or `i64::MAX` if none is known.
    pub offset: i64,
}

impl ResyncPoint {
    /// No intact data follows.
    pub const NONE: Self = Self { position: u64::MAX, offset: i64::MAX };
}

impl DamagedPart {
    fn holds(&self, offset: i64) -> bool {
        (self.damage.offset.0..self.resync_point.offset).contains(&offset)
    }

    /// Whether this part contains `other`.
    fn covers(&self, other: &Self) -> bool {
        self.segment == other.segment
            && self.damage.position <= other.damage.position
            && self.damage.offset <= other.damage.offset
            && self.resync_point.position >= other.resync_point.position
            && self.resync_point.offset >= other.resync_point.offset
    }
}

impl Default for Quarantine {
    fn default() -> Self {
        Self {
            from: AtomicI64::new(i64::MAX),
            found_count: AtomicU64::new(0),
            parts: Mutex::default(),
            unreported: Mutex::default(),
            unopened_bytes: 0,
            found_at_open: false,
            has_lost_frames: false,
        }
    }
}

impl Quarantine {
    /// Whether nothing is known to be damaged.
    fn is_empty(&self) -> bool {
        self.from.load(Ordering::Acquire) == i64::MAX
    }

    /// The number of damaged parts found so far. A change in it means that new damage was found.
    pub fn found_count(&self) -> u64 {
        self.found_count.load(Ordering::Acquire)
    }

    fn set(&self, parts: &[DamagedPart]) {
        let first = parts.first().map_or(i64::MAX, |part| part.damage.offset.0);
        self.from.store(first, Ordering::Release);
    }
}

impl Log {
    /// The first known damaged range of the log. Records in that range cannot be read, but those before and after it
    /// can.
    pub fn damage(&self) -> Option<Arc<Damage>> {
        if self.quarantine.is_empty() {
            return None;
        }
        let parts = self.quarantine.parts.lock();
        // Ignore damage that affects only deleted records.
        let is_left = |part: &&DamagedPart| {
            part.resync_point.offset > self.log_start.0 || self.log_end <= self.log_start.as_end()
        };
        parts.iter().find(is_left).map(|part| Arc::clone(&part.damage))
    }

    /// Takes the damage found since the last call, for the caller to report.
    pub fn take_new_damage(&self) -> Vec<Arc<Damage>> {
        if self.quarantine.found_count() == 0 {
            return Vec::new();
        }
        std::mem::take(&mut *self.quarantine.unreported.lock())
    }

    /// Fails if the log has any known damage. Called before operations that rewrite records.
    pub(super) fn check_intact(&self) -> Result<(), Arc<Damage>> {
        self.damage().map_or(Ok(()), Err)
    }

    /// Fails if the log's tail is damaged, meaning that no intact data is known after some damage. Called before
    /// appending or removing old records.
    pub(super) fn check_tail(&self) -> Result<(), Arc<Damage>> {
        if self.quarantine.is_empty() {
            return Ok(());
        }
        let parts = self.quarantine.parts.lock();
        let open = parts.iter().find(|part| part.resync_point.offset == i64::MAX);
        open.map_or(Ok(()), |part| Err(Arc::clone(&part.damage)))
    }

    /// The end of the intact records that start at `from`: the next known damage, or else the log end.
    ///
    /// # Errors
    /// When the offset itself is damaged.
    pub(super) fn intact_until(&self, from: Offset) -> Result<EndOffset, ReadError> {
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

    /// The first intact offset after the damage that contains `offset`.
    pub(crate) fn damage_end(&self, offset: Offset) -> Option<Offset> {
        let parts = self.quarantine.parts.lock();
        parts.iter().find(|part| part.holds(offset.0)).map(|part| Offset(part.resync_point.offset))
    }

    /// Checks the segment of `offset` again, and fails if that offset is damaged.
    pub(crate) fn verify_at(&self, offset: Offset) -> Result<(), ReadError> {
        if let Some((base, _)) = self.segments().rfind(|(base, _)| *base <= offset.0) {
            self.cursors.clear();
            self.verify_segment(base)?;
        }
        self.intact_until(offset).map(drop)
    }

    /// Where intact data resumes after the damage that contains `position`.
    pub(super) fn resync_point_after(&self, segment: i64, position: u64) -> Option<ResyncPoint> {
        if self.quarantine.is_empty() {
            return None;
        }
        let parts = self.quarantine.parts.lock();
        let holds = |part: &&DamagedPart| {
            part.segment == segment
                && (part.damage.position..part.resync_point.position).contains(&position)
        };
        parts
            .iter()
            .filter(holds)
            .map(|part| part.resync_point)
            .max_by_key(|resync_point| resync_point.position)
    }

    /// The end of the intact bytes that start at `position` in a segment.
    pub(super) fn intact_size(&self, segment: i64, position: u64) -> u64 {
        let size = self.segment_size(segment);
        if self.quarantine.is_empty() {
            return size;
        }
        let parts = self.quarantine.parts.lock();
        let ahead =
            |part: &&DamagedPart| part.segment == segment && part.damage.position >= position;
        parts.iter().filter(ahead).fold(size, |size, part| size.min(part.damage.position))
    }

    /// Marks a corrupt range of a segment as unreadable. Returns the damage, and whether it is newly found.
    pub(super) fn quarantine(
        &self,
        segment: i64,
        corruption: &Corruption,
        mut resync_point: ResyncPoint,
    ) -> (Arc<Damage>, bool) {
        let damage = Arc::new(Damage {
            file: self.path(segment, FileKind::Log),
            position: corruption.at.position,
            offset: Offset(corruption.at.end),
            problem: corruption.problem.clone(),
        });
        let mut parts = self.quarantine.parts.lock();
        if parts.len() >= PARTS_MAX && resync_point != ResyncPoint::NONE {
            let offset = self.next_segment(segment).unwrap_or(i64::MAX);
            resync_point = ResyncPoint { position: u64::MAX, offset };
        }
        let part = DamagedPart { damage: Arc::clone(&damage), segment, resync_point };
        if let Some(known) = parts.iter().find(|known| known.covers(&part)) {
            return (Arc::clone(&known.damage), false);
        }
        parts.retain(|known| !part.covers(known));
        let at = parts.partition_point(|known| known.damage.offset <= part.damage.offset);
        parts.insert(at, part);
        self.quarantine.set(&parts);
        self.quarantine.found_count.fetch_add(1, Ordering::AcqRel);
        if resync_point.offset > self.log_start.0 {
            self.quarantine.unreported.lock().push(Arc::clone(&damage));
        }
        // Ignore errors, because the damage file is only a hint.
        let _ = self.write_damage_file(&parts, "");
        (damage, true)
    }

    /// Durably records a segment's damage before the segment is removed, so that the removal does not hide it.
    pub(super) fn record_removed_damage(&self, segment: i64) -> Result<(), DiskError> {
        if self.quarantine.is_empty() {
            return Ok(());
        }
        let parts = self.quarantine.parts.lock();
        let (gone, left): (Vec<DamagedPart>, Vec<DamagedPart>) =
            parts.iter().cloned().partition(|part| part.segment == segment);
        if gone.is_empty() {
            return Ok(());
        }
        let mut removed = String::new();
        for part in gone {
            // List only the first damaged parts, so that the damage file stays within its size limit.
            if removed.len() < DAMAGE_FILE_BYTES_MAX as usize / 4 {
                let _ = writeln!(removed, "{REMOVED}{}", part.damage);
            }
        }
        self.write_damage_file(&left, &removed)
    }

    /// Forgets the damage of a removed or replaced segment. Do not call it while the segment still exists, because the
    /// damage would not be detected again.
    pub(super) fn forget_damage(&self, segment: i64) {
        if !self.quarantine.is_empty() {
            let mut parts = self.quarantine.parts.lock();
            parts.retain(|part| part.segment != segment);
            self.quarantine.set(&parts);
        }
    }

    /// Writes the damage file. It lists the segments to recheck at startup, followed by the damage in removed segments,
    /// newest first. If it lists removed segments, it is synced, because nothing else records their damage.
    fn write_damage_file(&self, parts: &[DamagedPart], removed: &str) -> Result<(), DiskError> {
        let path = self.dir.join(DAMAGE_FILE);
        let before = read_whole(&*self.disk, &path, DAMAGE_FILE_BYTES_MAX).ok().flatten();
        let before = String::from_utf8_lossy(before.as_deref().unwrap_or_default()).into_owned();
        let has_lost_frames = self.quarantine.has_lost_frames;
        let mut text = String::from(if has_lost_frames { LOST_FRAMES } else { "" });
        let mut segments = BTreeSet::new();
        // Limit the file's size. Omitting some damage is safe, because it will be detected again.
        for part in parts {
            if text.len() < DAMAGE_FILE_BYTES_MAX as usize / 2 && segments.insert(part.segment) {
                let _ = writeln!(text, "{}\n{}", self.file_name(part.segment), part.damage);
            }
        }
        text.push_str(removed);
        // Keep the lines about earlier removals, except those that `removed` repeats because this removal is a retry.
        let is_new = |line: &&str| line.starts_with(REMOVED) && !removed.contains(*line);
        let history = before.lines().filter(is_new);
        for line in history {
            if text.len() + line.len() >= DAMAGE_FILE_BYTES_MAX as usize {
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

    /// Reads the damage file of an earlier run, if there is one.
    pub(super) fn read_damage_file(&mut self) -> Result<Option<RecordedDamage>, DiskError> {
        let path = self.dir.join(DAMAGE_FILE);
        let Some(note) = read_whole(&*self.disk, &path, DAMAGE_FILE_BYTES_MAX)? else {
            return Ok(None);
        };
        let note = String::from_utf8_lossy(&note);
        let segments = note.lines().filter_map(|line| match Name::parse(line) {
            Name::Live { base, kind: FileKind::Log } => Some(base),
            _ => None,
        });
        let segments: BTreeSet<i64> = segments.collect();
        let has_history = note.lines().any(|line| line.starts_with(REMOVED));
        self.quarantine.has_lost_frames = note.starts_with(LOST_FRAMES);
        Ok(Some(match segments.is_empty() && !has_history && !self.quarantine.has_lost_frames {
            true => RecordedDamage::UnknownLocation,
            false => RecordedDamage::Segments { segments, has_history },
        }))
    }

    /// Rechecks the segments that were damaged when the log was last open.
    pub(super) fn recheck_damage(&mut self, recorded: &RecordedDamage) -> Result<(), OpenError> {
        let bases: Vec<i64> = self.segments().map(|(base, _)| base).collect();
        for base in bases {
            if recorded.includes(base) {
                self.verify_segment(base)?;
            }
        }
        let has_history = matches!(recorded, RecordedDamage::Segments { has_history: true, .. });
        if self.quarantine.is_empty() {
            let had_lost_frames = std::mem::take(&mut self.quarantine.has_lost_frames);
            if !has_history {
                self.disk.run(&DiskTask::Unlink(self.dir.join(DAMAGE_FILE)))?;
            } else if had_lost_frames {
                self.write_damage_file(&[], "")?;
            }
        }
        Ok(())
    }
}

/// Where an earlier run found damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RecordedDamage {
    Segments {
        segments: BTreeSet<i64>,
        /// Whether the log's damage file also lists damage in segments that have since been removed.
        has_history: bool,
    },
    UnknownLocation,
}

impl RecordedDamage {
    pub fn includes(&self, segment: i64) -> bool {
        match self {
            Self::Segments { segments, .. } => segments.contains(&segment),
            Self::UnknownLocation => true,
        }
    }
}
