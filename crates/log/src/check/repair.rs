//! Repairs a log: moves damaged bytes into side files, corrects batch headers, and rebuilds the files that are derived
//! from the batches.
//!
//! A segment is rewritten as `.cleaned`, synced, renamed to `.swap` and then to its final name, with directory syncs in
//! between. A crash at any point leaves either the old or the new segment complete, and a repeated repair produces the
//! same files. An intact batch is never lost.

use super::finding::{Finding, Meaning, OffsetRange};
use super::log_dir::CheckpointedState;
use super::partition::{CheckOptions, CheckOutcome, DAMAGED, Edit, PartitionReport, run_check};
use super::rebuild::{FilesToRebuild, rebuild};
use super::walk::header_bytes;
use crate::disk::{Disk, DiskError, DiskFile, DiskTask, OpenMode, read_whole, write_whole_durably};
use crate::log::parts::{EPOCHS, METADATA, file_path, rewrite_range};
use crate::log::{ActiveProducer, FileKind, FileName, finish_swaps};
use headwater_types::{EndOffset, Offset};
use std::fmt;
use std::path::{Path, PathBuf};

/// The number of bytes that a repair copies at a time.
const COPY_BYTES: u64 = 1 << 20;

const INDEXES: [FileKind; 3] = [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TxnIndex];

/// One step of a log repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairStep {
    /// Moves bytes from a segment into a side file. If `bytes` is 0, the step accepts the loss of a missing segment's
    /// records.
    TakeOut {
        /// The segment.
        file: PathBuf,
        /// The position of the first removed byte.
        position: u64,
        /// The number of removed bytes.
        bytes: u64,
        /// The offsets that are lost.
        offsets: Option<OffsetRange>,
        /// Whether the removed bytes are only an unfinished write at the end of the log.
        is_torn_tail: bool,
    },
    /// A batch's header is corrected. Its records do not change.
    MendHeader {
        /// The segment.
        file: PathBuf,
        /// Where the batch begins.
        position: u64,
        /// The batch's offsets after the correction.
        offsets: Option<OffsetRange>,
        /// A description of the problem.
        problem: String,
    },
    /// A file is rebuilt from the batches.
    Rebuild {
        /// The file.
        file: PathBuf,
    },
    /// An unneeded file is removed.
    Remove {
        /// The file.
        file: PathBuf,
    },
    /// A rewritten `.swap` file is renamed to its final name.
    FinishSwap {
        /// The file.
        file: PathBuf,
    },
}

impl fmt::Display for RepairStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TakeOut { file, bytes: 0, offsets: Some(offsets), .. } => {
                write!(f, "continue without {}: {}", file.display(), loss(offsets))
            }
            Self::TakeOut { file, position, bytes, offsets, is_torn_tail } => {
                let what = if *is_torn_tail { "cut the torn tail of" } else { "take out" };
                write!(f, "{what} {bytes} bytes at byte {position} of {}", file.display())?;
                match offsets {
                    Some(offsets) if offsets.is_empty() => write!(f, ": no record is lost"),
                    Some(offsets) if !is_torn_tail => write!(f, ": {}", loss(offsets)),
                    _ => Ok(()),
                }
            }
            Self::MendHeader { file, position, offsets, problem } => {
                write!(f, "fix the header at byte {position} of {}", file.display())?;
                match offsets {
                    Some(offsets) => write!(f, " for {offsets}: {problem}"),
                    None => write!(f, ": {problem}"),
                }
            }
            Self::Rebuild { file } => write!(f, "rebuild {}", file.display()),
            Self::Remove { file } => write!(f, "remove {}", file.display()),
            Self::FinishSwap { file } => write!(f, "put {} in its place", file.display()),
        }
    }
}

fn loss(offsets: &OffsetRange) -> String {
    let is_one = offsets.end.is_some_and(|end| end.0.checked_sub(1) == Some(offsets.first.0));
    format!("{offsets} {} lost", if is_one { "is" } else { "are" })
}

/// The offset at which appends resume after a log has lost its tail or all of its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewEnd {
    /// The next record gets this offset.
    pub at: EndOffset,
    /// The records that were on stable storage and are gone.
    pub lost: OffsetRange,
    /// No segment is left, so the log restarts empty.
    pub begins_anew: bool,
}

impl fmt::Display for NewEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, lost, begins_anew: is_replacement } = self;
        match is_replacement {
            true => write!(f, "start empty at offset {at}: {}", loss(lost)),
            false => write!(f, "continue at offset {at}: {}", loss(lost)),
        }
    }
}

/// The plan for repairing one partition.
#[derive(Debug)]
pub struct RepairPlan {
    outcome: CheckOutcome,
    checkpointed_state: CheckpointedState,
    steps: Vec<RepairStep>,
    new_end: Option<NewEnd>,
    unrepairable: Vec<Finding>,
}

/// Checks a partition directory and plans its repair, without changing anything. A missing directory counts as empty.
///
/// # Errors
/// The directory or a file in it cannot be read.
pub fn plan_repair(
    disk: &dyn Disk,
    dir: &Path,
    checkpointed_state: &CheckpointedState,
    progress: &mut dyn FnMut(u64),
) -> Result<RepairPlan, DiskError> {
    let outcome = run_check(disk, dir, checkpointed_state, CheckOptions::default(), progress)?;
    let mut plan = RepairPlan {
        outcome,
        checkpointed_state: *checkpointed_state,
        steps: Vec::new(),
        new_end: None,
        unrepairable: Vec::new(),
    };
    plan.plan_steps();
    Ok(plan)
}

impl RepairPlan {
    /// The report of the check.
    pub fn report(&self) -> &PartitionReport {
        &self.outcome.report
    }

    /// The planned steps, in order.
    pub fn steps(&self) -> &[RepairStep] {
        &self.steps
    }

    /// The log's new end, if its tail is lost.
    pub fn new_end(&self) -> Option<NewEnd> {
        self.new_end
    }

    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty() && self.new_end.is_none()
    }

    /// The findings that this repair cannot fix.
    pub fn left(&self) -> &[Finding] {
        &self.unrepairable
    }

    /// Producers with a transaction that is open at the log's end.
    pub fn open_transactions(&self) -> impl Iterator<Item = &ActiveProducer> {
        self.outcome.producers.iter().filter(|producer| producer.transaction_start.is_some())
    }

    /// The offset ranges whose records are lost.
    pub fn lost(&self) -> Vec<OffsetRange> {
        let lost = |step: &RepairStep| match step {
            RepairStep::TakeOut { offsets, is_torn_tail: false, .. } => {
                offsets.filter(|offsets| !offsets.is_empty())
            }
            _ => None,
        };
        let lost_end = self.new_end.map(|new_end| new_end.lost);
        self.steps.iter().filter_map(lost).chain(lost_end).collect()
    }

    /// The log's end offset after the repair, if `finding` reports that the log's tail is missing.
    fn new_end_after(&self, finding: &Finding) -> Option<NewEnd> {
        let lost = finding.offsets.filter(|_| finding.meaning == Meaning::Missing)?;
        let is_replacement = self.outcome.segments.is_empty();
        // If all segments are lost, restart the log after the lost range, so that offsets that consumers have committed
        // are not reused.
        let at = if is_replacement { lost.end? } else { self.outcome.report.end };
        Some(NewEnd { at, lost, begins_anew: is_replacement })
    }

    fn plan_steps(&mut self) {
        for finding in &self.outcome.report.findings {
            if self.outcome.missing.iter().any(|(_, missing)| missing == finding) {
                let (file, offsets) = (finding.file.clone(), finding.offsets);
                self.steps.push(RepairStep::TakeOut {
                    file,
                    position: 0,
                    bytes: 0,
                    offsets,
                    is_torn_tail: false,
                });
                continue;
            }
            if let Some(new_end) = self.new_end_after(finding) {
                self.new_end = Some(new_end);
                continue;
            }
            let file = finding.file.clone();
            let (position, bytes) = (finding.position.unwrap_or(0), finding.bytes.unwrap_or(0));
            let name = file.file_name().map(|name| name.to_string_lossy().into_owned());
            let kind = name.as_deref().map(FileName::parse);
            let step = match (finding.meaning, kind) {
                (
                    Meaning::Damaged | Meaning::TornTail,
                    Some(FileName::Live { kind: FileKind::Log, .. }),
                ) if bytes > 0 => RepairStep::TakeOut {
                    file,
                    position,
                    bytes,
                    offsets: finding.offsets,
                    is_torn_tail: finding.meaning == Meaning::TornTail,
                },
                // Overlapping segments need no repair step here, because each affected batch has its own finding.
                (Meaning::Damaged, Some(FileName::Live { kind: FileKind::Log, .. })) => continue,
                (Meaning::WrongHeader, _) => RepairStep::MendHeader {
                    file,
                    position,
                    offsets: finding.offsets,
                    problem: finding.problem.clone(),
                },
                (Meaning::Rebuildable, Some(FileName::Live { base, kind: FileKind::Snapshot })) => {
                    match self.may_have_snapshot(base) {
                        true => RepairStep::Rebuild { file },
                        false => RepairStep::Remove { file },
                    }
                }
                (Meaning::Rebuildable, _) if name.as_deref() != Some(METADATA) => {
                    RepairStep::Rebuild { file }
                }
                (Meaning::Leftover, Some(FileName::Swap { kind: FileKind::Log, .. })) => {
                    RepairStep::FinishSwap { file }
                }
                (Meaning::Leftover, _) => RepairStep::Remove { file },
                // No step is needed. The next startup writes a missing `partition.metadata`.
                (Meaning::Rebuildable | Meaning::KeptAside | Meaning::Stray, _) => continue,
                (
                    Meaning::Unreadable | Meaning::Damaged | Meaning::Missing | Meaning::TornTail,
                    _,
                ) => {
                    self.unrepairable.push(finding.clone());
                    continue;
                }
            };
            self.steps.push(step);
        }
        self.rebuild_after_edits();
        self.steps.sort_by_key(|step| match step {
            RepairStep::FinishSwap { .. } => 0,
            RepairStep::TakeOut { .. } | RepairStep::MendHeader { .. } => 1,
            RepairStep::Rebuild { .. } => 2,
            RepairStep::Remove { .. } => 3,
        });
    }

    /// Whether a producer snapshot may be rebuilt at `at`, which must be a segment's base offset or the log end. A
    /// snapshot beyond the log end would describe lost batches.
    fn may_have_snapshot(&self, at: i64) -> bool {
        let end = self.outcome.report.end.0;
        at == end || at < end && self.outcome.segments.contains_key(&at)
    }

    /// Adds steps for the indexes and snapshots that the segment edits invalidate.
    fn rebuild_after_edits(&mut self) {
        let dir = self.outcome.report.folder.clone();
        let edited: Vec<i64> = self
            .outcome
            .segments
            .iter()
            .filter(|(_, (_, edits))| !edits.is_empty())
            .map(|(base, _)| *base)
            .collect();
        for base in &edited {
            for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
                self.steps.push(RepairStep::Rebuild { file: file_path(&dir, *base, kind) });
            }
        }
        // Remove later snapshots, because they include producer state from the lost batches. The state is rebuilt from
        // the remaining batches when needed.
        let cut = self
            .outcome
            .segments
            .iter()
            .find(|(_, (_, edits))| edits.iter().any(|edit| edit.head.is_none()));
        let Some((first, _)) = cut else { return };
        for at in self.outcome.snapshots.iter().filter(|at| *at > first) {
            let file = file_path(&dir, *at, FileKind::Snapshot);
            self.steps.push(RepairStep::Remove { file });
        }
    }

    /// Executes the plan durably. The caller must have exclusive access to the log. Returns the report of a second
    /// check, which has no repairable findings left.
    ///
    /// # Errors
    /// A file cannot be read or written. Completed steps remain valid, and another repair continues from there.
    pub fn execute(
        mut self,
        disk: &dyn Disk,
        progress: &mut dyn FnMut(u64),
    ) -> Result<PartitionReport, DiskError> {
        let dir = self.outcome.report.folder.clone();
        self.rewrite_unsynced(disk)?;
        if let Some(new_end) = self.new_end {
            self.checkpointed_state.recovery_point = Some(new_end.at);
            if new_end.begins_anew {
                self.checkpointed_state.log_start = Offset(new_end.at.0);
                disk.create_folder(&dir)?;
                // The empty segment's name gives the next startup the offset at which the log continues.
                write_whole_durably(disk, &file_path(&dir, new_end.at.0, FileKind::Log), &[])?;
                self.outcome.segments.insert(new_end.at.0, (0, Vec::new()));
            }
        }
        if finish_swaps(disk, &dir, &disk.list(&dir)?)? {
            // Finishing the swaps changed the segments, so plan again.
            return plan_repair(disk, &dir, &self.checkpointed_state, progress)?
                .execute(disk, progress);
        }
        let mut wanted = FilesToRebuild::default();
        for step in &self.steps {
            match step {
                RepairStep::Remove { file } => disk.run(&DiskTask::Unlink(file.clone()))?,
                RepairStep::Rebuild { file } => {
                    let name = file.file_name().map(|name| name.to_string_lossy().into_owned());
                    match name.as_deref().map(FileName::parse) {
                        Some(FileName::Live { base, kind: FileKind::Snapshot }) => {
                            wanted.snapshots.insert(base);
                        }
                        Some(FileName::Live { base, kind }) => {
                            wanted.indexes.insert((base, kind));
                            // If one index of a segment is missing, rebuild all its indexes. An earlier repair may have
                            // been interrupted after it removed them and replaced the segment.
                            let missing = disk.open(file, OpenMode::Read);
                            if missing.is_err_and(|error| error.is_not_found()) {
                                wanted.indexes.extend(INDEXES.map(|kind| (base, kind)));
                            }
                        }
                        _ => wanted.epochs |= name.as_deref() == Some(EPOCHS),
                    }
                }
                _ => {}
            }
        }
        for (base, (length, edits)) in &self.outcome.segments {
            if !edits.is_empty() {
                rewrite(disk, &dir, *base, *length, edits)?;
                wanted.indexes.extend(INDEXES.map(|kind| (*base, kind)));
            }
        }
        let bases: Vec<i64> = self.outcome.segments.keys().copied().collect();
        rebuild(disk, &dir, &bases, &self.outcome.snapshots, wanted)?;
        sync_all(disk, &dir)?;
        let after =
            run_check(disk, &dir, &self.checkpointed_state, CheckOptions::default(), progress)?;
        accept_gaps(disk, after, self.checkpointed_state.log_start)
    }

    /// Rewrites the segments that extend past the recovery point. After a failed fsync in the broker, their records may
    /// exist only in cached pages that the kernel has marked clean, which a later fsync would skip.
    fn rewrite_unsynced(&self, disk: &dyn Disk) -> Result<(), DiskError> {
        let point = self.checkpointed_state.recovery_point.unwrap_or(EndOffset(0));
        let mut end = self.outcome.report.end.0;
        for (&base, &(length, _)) in self.outcome.segments.iter().rev() {
            if std::mem::replace(&mut end, base) <= point.0 {
                break;
            }
            let path = file_path(&self.outcome.report.folder, base, FileKind::Log);
            rewrite_range(&*disk.open(&path, OpenMode::ReadWrite)?, 0, length)?;
        }
        Ok(())
    }
}

/// Durably records the offset gaps that lost segments and this repair left, so that they no longer count as data loss.
/// Returns the report without the findings for those gaps.
fn accept_gaps(
    disk: &dyn Disk,
    outcome: CheckOutcome,
    start: Offset,
) -> Result<PartitionReport, DiskError> {
    let CheckOutcome { mut report, coverage, missing, segments, .. } = outcome;
    let (Some(mut coverage), Some(&first)) = (coverage, segments.keys().next()) else {
        return Ok(report);
    };
    // Without checkpoints, the repair plan cannot detect that the first segment was lost. In that case, keep the old
    // first offset in the coverage file, so that the broker still reports the loss.
    if first <= start.0 || missing.iter().any(|(gap, _)| gap.end == first) {
        coverage.move_to(disk, &report.folder, first)?;
    }
    for (gap, finding) in missing {
        report.findings.retain(|other| *other != finding);
        coverage.gaps.extend(Some(gap).filter(|gap| gap.end > first));
    }
    coverage.write(disk, &report.folder)?;
    disk.run(&DiskTask::SyncFolder(report.folder.clone()))?;
    Ok(report)
}

/// Rewrites a segment file with `edits` applied, after saving the bytes that they remove.
fn rewrite(
    disk: &dyn Disk,
    dir: &Path,
    base: i64,
    length: u64,
    edits: &[Edit],
) -> Result<(), DiskError> {
    let path = file_path(dir, base, FileKind::Log);
    let file = disk.open(&path, OpenMode::Read)?;
    for edit in edits {
        save_removed_bytes(disk, &*file, &path, edit)?;
    }
    let cleaned_path = with_suffix(&path, ".cleaned");
    let cleaned = disk.open(&cleaned_path, OpenMode::Truncate)?;
    let (mut from, mut to) = (0, 0);
    for edit in edits {
        copy(&*file, from, edit.position, &*cleaned, &mut to)?;
        from = edit.position;
        match &edit.head {
            None => from = edit.end,
            Some(head) => {
                let header = header_bytes(head);
                cleaned.write_at(&[&header], to)?;
                to += header.len() as u64;
                from += header.len() as u64;
            }
        }
    }
    copy(&*file, from, length, &*cleaned, &mut to)?;
    cleaned.sync()?;
    // Remove the indexes first: a missing index is rebuilt, but a stale one might be trusted.
    for kind in INDEXES {
        let index = file_path(dir, base, kind);
        disk.forget_shared(&index);
        disk.run(&DiskTask::Unlink(index))?;
    }
    disk.run(&DiskTask::SyncFolder(dir.to_owned()))?;
    let swap = with_suffix(&path, ".swap");
    disk.rename(&cleaned_path, &swap)?;
    disk.run(&DiskTask::SyncFolder(dir.to_owned()))?;
    disk.forget_shared(&path);
    disk.rename(&swap, &path)?;
    disk.run(&DiskTask::SyncFolder(dir.to_owned()))
}

/// Backs up the bytes that an edit will remove, by copying them to a separate file.
fn save_removed_bytes(
    disk: &dyn Disk,
    file: &dyn DiskFile,
    path: &Path,
    edit: &Edit,
) -> Result<(), DiskError> {
    let end = match edit.head {
        // Save only the batch header, because this edit changes nothing else.
        Some(_) => edit.end.min(edit.position + header_bytes_max()),
        None => edit.end,
    };
    save_bytes(disk, file, path, edit.position..end)
}

/// Copies a range of the segment at `path` to a file beside it. The caller must sync the directory.
pub(crate) fn save_bytes(
    disk: &dyn Disk,
    file: &dyn DiskFile,
    path: &Path,
    std::ops::Range { start, end }: std::ops::Range<u64>,
) -> Result<(), DiskError> {
    let mut number = 0u32;
    loop {
        let suffix = match number {
            0 => format!("{DAMAGED}{start}"),
            number => format!("{DAMAGED}{start}-{number}"),
        };
        let aside = with_suffix(path, &suffix);
        match disk.open(&aside, OpenMode::Read) {
            Ok(kept) if has_same_bytes(file, start, end, &*kept)? => return Ok(()),
            // This file is from another repair, so try the next name.
            Ok(_) => number += 1,
            Err(error) if error.is_not_found() => {
                let temporary = with_suffix(&aside, ".tmp");
                let kept = disk.open(&temporary, OpenMode::Truncate)?;
                copy(file, start, end, &*kept, &mut 0)?;
                kept.sync()?;
                return disk.rename(&temporary, &aside);
            }
            Err(error) => return Err(error),
        }
    }
}

fn header_bytes_max() -> u64 {
    crate::log::parts::HEAD_BYTES as u64
}

fn has_same_bytes(
    file: &dyn DiskFile,
    from: u64,
    end: u64,
    other: &dyn DiskFile,
) -> Result<bool, DiskError> {
    if other.length()? != end - from {
        return Ok(false);
    }
    let mut at = from;
    while at < end {
        let size = usize::try_from((end - at).min(COPY_BYTES)).unwrap_or(0);
        let (mut one, mut two) = (vec![0; size], vec![0; size]);
        let read = file.read_at(&mut one, at)?;
        if other.read_at(&mut two, at - from)? != read || one != two || read == 0 {
            return Ok(false);
        }
        at += read as u64;
    }
    Ok(true)
}

/// Copies a byte range to the position `to`, and advances `to`.
pub(super) fn copy(
    from_file: &dyn DiskFile,
    from: u64,
    end: u64,
    to_file: &dyn DiskFile,
    to: &mut u64,
) -> Result<(), DiskError> {
    let mut at = from;
    let mut buffer = Vec::new();
    while at < end {
        let size = usize::try_from((end - at).min(COPY_BYTES)).unwrap_or(0);
        buffer.resize(size, 0);
        let read = from_file.read_at(&mut buffer, at)?;
        if read == 0 {
            break;
        }
        to_file.write_at(&[buffer.get(..read).unwrap_or_default()], *to)?;
        at += read as u64;
        *to += read as u64;
    }
    Ok(())
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Syncs all files in a directory, and the directory itself.
pub(super) fn sync_all(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    for entry in disk.list(dir)?.into_iter().filter(|entry| !entry.is_folder) {
        disk.open(&dir.join(entry.name), OpenMode::ReadWrite)?.sync()?;
    }
    disk.run(&DiskTask::SyncFolder(dir.to_owned()))
}

/// Writes a file unless it already has this content.
pub(super) fn write_if_changed(
    disk: &dyn Disk,
    path: &Path,
    content: &[u8],
) -> Result<(), DiskError> {
    let limit = content.len() as u64;
    if let Ok(Some(there)) = read_whole(disk, path, limit)
        && *there == *content
    {
        return Ok(());
    }
    disk.forget_shared(path);
    write_whole_durably(disk, path, content)
}
