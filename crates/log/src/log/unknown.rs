//! Recovery for a caller that has no checkpoint, and so cannot say which records were synced.
//!
//! Damage then looks like a torn tail. So each roll notes how far the log is synced. A bad batch counts as damage if
//! that note covers its segment, and the segment's batches lead exactly to the next one. Any other cut keeps its
//! intact batches in a file beside the segment, as a repair does.

use super::Log;
use super::names::FileKind;
use super::resync::Search;
use crate::check::save_bytes;
use crate::disk::{DiskError, DiskFile, DiskTask, OpenMode, read_whole, write_whole_unsynced};
use headwater_types::EndOffset;

/// The note's file. It holds the version of its format, a space, and an offset.
const SYNCED_FILE: &str = "headwater-synced";
const SYNCED_PREFIX: &str = "1 ";

impl Log {
    /// Notes the durable end, once the oldest segment is synced whole. Before that, the note could cover no segment.
    pub(super) fn note_synced(&self) {
        let end = self.sync.durable_end;
        if self.lacks_checkpoint
            && self.sealed.keys().nth(1).map_or(self.log_end.0, |it| *it) <= end.0
        {
            // The note is only a hint, and the next roll writes it again.
            let text = format!("{SYNCED_PREFIX}{end}");
            let _ = write_whole_unsynced(&*self.disk, &self.dir.join(SYNCED_FILE), text.as_bytes());
        }
    }

    /// The segment's end offset, if the log has no checkpoint and the segment is known to have been complete.
    pub(super) fn complete_end(
        &self,
        base: i64,
        size: u64,
        next_segment: Option<i64>,
    ) -> Result<Option<EndOffset>, DiskError> {
        let Some(next) = next_segment.filter(|_| self.lacks_checkpoint) else { return Ok(None) };
        let note = read_whole(&*self.disk, &self.dir.join(SYNCED_FILE), 64).unwrap_or_default();
        let synced =
            note.and_then(|it| str::from_utf8(&it).ok()?.strip_prefix(SYNCED_PREFIX)?.parse().ok());
        if synced < Some(next) {
            return Ok(None);
        }
        Ok(self.find_clean_end(base, 0, size, |_| {})?.filter(|end| end.0 == next))
    }

    /// Saves the end of a segment before recovery cuts it, unless no batch follows the bad one at `position`.
    pub(super) fn keep_tail(
        &self,
        base: i64,
        file: &dyn DiskFile,
        position: u64,
        size: u64,
    ) -> Result<(), DiskError> {
        let search = Search { file, size, offsets: base..i64::MAX, batch_starts: Vec::new() };
        if self.lacks_checkpoint && search.resync_after(position)?.position < size {
            self.keep_bytes(base, file, position..size)?;
        }
        Ok(())
    }

    /// Saves a whole segment before recovery removes it.
    pub(super) fn keep_segment(&self, base: i64, size: u64) -> Result<(), DiskError> {
        if self.lacks_checkpoint && size > 0 {
            let file = self.disk.open(&self.path(base, FileKind::Log), OpenMode::Read)?;
            self.keep_bytes(base, &*file, 0..size)?;
        }
        Ok(())
    }

    fn keep_bytes(
        &self,
        base: i64,
        file: &dyn DiskFile,
        bytes: std::ops::Range<u64>,
    ) -> Result<(), DiskError> {
        save_bytes(&*self.disk, file, &self.path(base, FileKind::Log), bytes)?;
        self.disk.run(&DiskTask::SyncFolder(self.dir.clone()))
    }
}
