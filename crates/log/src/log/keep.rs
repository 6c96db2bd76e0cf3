//! Copies records that are about to be truncated, so that an operator can still read them.

use super::Log;
use super::names::{FileKind, file_path};
use super::types::{ReadLimit, ReadSlice};
use crate::disk::{DiskError, DiskFile, DiskTask, OpenMode, Space};
use crate::error::ReadError;
use crate::log_dir::parts::truncated_name;
use headwater_types::{EndOffset, Offset};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The maximum size of the backup that is made of records before they are truncated. It is limited because the
/// partition is blocked while the backup is written.
const KEPT_BYTES_MAX: u64 = 256 << 20;
/// A copy leaves 1/`FREE_SPACE_DIVISOR` of the disk free, or [`FREE_BYTES_MAX`] of a large disk.
const FREE_SPACE_DIVISOR: u64 = 50;
const FREE_BYTES_MAX: u64 = 1 << 30;
/// The number of bytes copied per read.
const PIECE_BYTES: u64 = 1 << 20;

/// The result of [`Log::keep_aside`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeptRecords {
    /// The copy, in the format of a segment.
    pub file: PathBuf,
    /// The end offset of the copy. A size limit or damage may stop it before the log end.
    pub end: EndOffset,
}

impl KeptRecords {
    /// The shell command that prints the copied records.
    pub fn dump_command(&self) -> String {
        let quoted = self.file.to_string_lossy().replace('\'', r"'\''");
        format!("headwater log dump '{quoted}' --records")
    }
}

impl Log {
    /// Durably copies the batches from an offset on into a new directory `topic-partition.id-cut` next to the log. It
    /// copies at most 256 MiB, and does not fill the disk.
    /// [`LogDir::remove_deleted_after`](crate::LogDir::remove_deleted_after) removes the directory after seven
    /// days.
    ///
    /// # Errors
    /// No batch can be read or fits on the disk, or the copy cannot be written.
    pub fn keep_aside(&self, from: Offset, now_ms: i64) -> Result<KeptRecords, ReadError> {
        let dir = self.dir.with_file_name(truncated_name(&self.identity, from, now_ms));
        self.copy_records_to(&dir, from).inspect_err(|error| {
            if let ReadError::Disk(error) = error {
                self.report_failed_sync(error);
            }
            // Remove the incomplete copy. If that fails too, it is deleted after seven days like a complete copy.
            let _ = self.disk.run(&DiskTask::RemoveFolder(dir.clone()));
        })
    }

    fn copy_records_to(&self, dir: &Path, from: Offset) -> Result<KeptRecords, ReadError> {
        let reserved = self.reserve().map_or(0, crate::reserve::Reserve::bytes);
        let capacity = capacity(self.disk.space(&self.dir)?, reserved);
        self.disk.create_folder(dir)?;
        let path = file_path(dir, from.0, FileKind::Log);
        let file = self.disk.open(&path, OpenMode::Truncate)?;
        let end = self.copy_batches(from, &*file, capacity)?;
        if !end.covers(from) {
            return Err(DiskError::new("write", &path, ErrorKind::StorageFull).into());
        }
        let dirs = dir.ancestors().take(2).map(Path::to_owned).collect();
        self.disk.run(&DiskTask::Sync { files: vec![file], folders: dirs })?;
        Ok(KeptRecords { file: path, end })
    }

    /// Copies whole batches from offset `from` into the file `to`, up to `capacity` bytes. Returns the end offset of
    /// the copy.
    fn copy_batches(
        &self,
        mut from: Offset,
        to: &dyn DiskFile,
        capacity: u64,
    ) -> Result<EndOffset, ReadError> {
        let mut position = 0;
        loop {
            let max_bytes = (capacity - position).min(PIECE_BYTES) as usize;
            let read = match self
                .read(from, ReadLimit { max_bytes, at_least_one: true, upper: self.log_end })
            {
                Err(ReadError::Damaged(_)) if position > 0 => return Ok(from.as_end()),
                read => read?,
            };
            if read.bytes == 0 || position + read.bytes as u64 > capacity {
                return Ok(from.as_end());
            }
            for slice in read.slices {
                let bytes = match slice {
                    ReadSlice::Memory(bytes) => bytes,
                    ReadSlice::File(slice) => slice.read(usize::MAX)?,
                };
                to.write_at(&[&bytes], position)?;
                position += bytes.len() as u64;
            }
            from = read.next;
        }
    }
}

/// The size limit of a copy.
fn capacity(space: Space, reserved_bytes: u64) -> u64 {
    let free = (space.total_bytes / FREE_SPACE_DIVISOR).min(FREE_BYTES_MAX);
    space.usable_bytes.saturating_sub(free.max(reserved_bytes)).min(KEPT_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_disk_has_room_for_a_copy_until_its_last_gibibyte() {
        // The size, the free space, the reserve and the copy, in MiB.
        for (total, usable, reserved, expected) in [
            (10_000_000, 150_000, 256, 256),
            (10_000_000, 1_100, 256, 76),
            (10_000_000, 4_000, 4_000, 0),
            (1_000, 30, 0, 10),
        ] {
            let space = Space { total_bytes: total << 20, usable_bytes: usable << 20 };
            assert_eq!(capacity(space, reserved << 20) >> 20, expected);
        }
    }
}
