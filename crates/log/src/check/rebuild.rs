//! Rebuilds indexes, snapshots and the leader epoch checkpoint from segments that hold only intact batches.

use super::derived_state::DerivedState;
use super::repair::write_if_changed;
use crate::checkpoint::epochs_to_text;
use crate::disk::{Disk, DiskError, DiskTask, OpenMode, read_whole};
use crate::log::parts::{EPOCHS, file_path};
use crate::log::{FileKind, Marker, Scanner, Step, WINDOW_WHOLE, parse_snapshot};
use std::collections::BTreeSet;
use std::path::Path;

/// The number of log bytes between two index entries. This is Kafka's default `index.interval.bytes`.
const INDEX_INTERVAL_BYTES: u32 = 4096;

/// The files to rebuild.
#[derive(Debug, Default)]
pub(super) struct FilesToRebuild {
    /// The index files to rebuild, by segment base offset and file kind.
    pub indexes: BTreeSet<(i64, FileKind)>,
    /// The offsets of the producer snapshots to rebuild.
    pub snapshots: BTreeSet<i64>,
    pub epochs: bool,
}

impl FilesToRebuild {
    fn is_empty(&self) -> bool {
        self.indexes.is_empty() && self.snapshots.is_empty() && !self.epochs
    }
}

/// Rebuilds the `wanted` files. `right` has the offsets of the valid producer snapshots, one of which supplies the
/// producer state from before the first segment.
pub(super) fn rebuild(
    disk: &dyn Disk,
    dir: &Path,
    bases: &[i64],
    right: &BTreeSet<i64>,
    mut wanted: FilesToRebuild,
) -> Result<(), DiskError> {
    if wanted.is_empty() {
        return Ok(());
    }
    let first = bases.first().copied().unwrap_or(0);
    let lines = match right.range(..=first).next_back() {
        Some(at) => {
            let path = file_path(dir, *at, FileKind::Snapshot);
            let bytes = read_whole(disk, &path, 1 << 30)?.unwrap_or_default();
            parse_snapshot(&bytes).unwrap_or_default()
        }
        None => Vec::new(),
    };
    let mut derived = DerivedState::new(&lines, INDEX_INTERVAL_BYTES);
    let mut end = first;
    for base in bases.iter().copied() {
        derived.begin_segment(base);
        let path = file_path(dir, base, FileKind::Log);
        let file = disk.open(&path, OpenMode::Read)?;
        let mut scanner = Scanner::new(&*file, 0, file.length()?, WINDOW_WHOLE);
        end = end.max(base);
        while let Step::Batch(found) = scanner.step()? {
            let head = &found.head;
            write_snapshots(disk, dir, &derived, &mut wanted.snapshots, head.base)?;
            let marker = match head.is_control() && head.producer >= 0 {
                true => Marker::parse(&scanner.read(&found)?),
                false => None,
            };
            derived.apply(&found, marker.as_ref());
            end = head.last.saturating_add(1);
        }
        let indexes = derived.indexes();
        let checksum = match indexes.aborted.is_empty() {
            true => Vec::new(),
            false => crate::log::aborted_checksum(&indexes.aborted),
        };
        // Write the offset index last. A missing offset index is always detected, so an interrupted rebuild is detected
        // too.
        for (kind, bytes) in [
            (FileKind::TxnIndex, indexes.aborted),
            (FileKind::TxnChecksum, checksum),
            (FileKind::TimeIndex, indexes.times),
            (FileKind::OffsetIndex, indexes.offsets),
        ] {
            let path = file_path(dir, base, kind);
            let index = if kind == FileKind::TxnChecksum { FileKind::TxnIndex } else { kind };
            match wanted.indexes.contains(&(base, index)) {
                false => {}
                true if bytes.is_empty() && index == FileKind::TxnIndex => {
                    disk.run(&DiskTask::Unlink(path))?;
                }
                true => write_if_changed(disk, &path, &bytes)?,
            }
        }
    }
    write_snapshots(disk, dir, &derived, &mut wanted.snapshots, end)?;
    if wanted.epochs {
        let text = epochs_to_text(derived.epochs.entries());
        write_if_changed(disk, &dir.join(EPOCHS), text.as_bytes())?;
    }
    Ok(())
}

/// Writes a producer snapshot for each offset in `due` up to and including `up_to`, and removes those offsets from
/// `due`.
fn write_snapshots(
    disk: &dyn Disk,
    dir: &Path,
    derived: &DerivedState,
    due: &mut BTreeSet<i64>,
    up_to: i64,
) -> Result<(), DiskError> {
    while due.first().is_some_and(|at| *at <= up_to) {
        let Some(at) = due.pop_first() else { break };
        let path = file_path(dir, at, FileKind::Snapshot);
        write_if_changed(disk, &path, &derived.producers.to_snapshot())?;
    }
    Ok(())
}
