//! Writes frames to the journal's current file.

use super::frame::{MARK_BYTES, frame_bytes, put_frame, put_mark};
use super::{DeferredSyncs, Entry, FILE_BYTES_MIN, Journal, SyncMode, Writer};
use crate::disk::{DiskError, DiskFile, WriteMode};
use headwater_types::buggify;

/// Space is preallocated in steps of this size, to limit fragmentation.
const RESERVED_BYTES: u64 = 4 << 20;
/// A growing journal file is zero-filled beyond its last frame, so that most fsyncs need not update its length or block
/// allocation. Each fill is as large as the data written so far, clamped to these bounds.
const ZEROS_BYTES_MIN: u64 = 64 * 1024;
const ZEROS_BYTES_MAX: u64 = 1 << 20;
/// A larger commit may take several writes, which then share one sync.
const DURABLE_WRITE_BYTES_MAX: usize = 512 * 1024;
/// While space is low, a journal file grows only to this fraction of the reserve.
const RESERVE_DIVISOR: u64 = 16;

impl Journal {
    /// Whether the journal must switch files early, because a growing file would use up the reserve.
    pub(super) fn would_use_reserve(&self, writer: &Writer, bytes: u64) -> bool {
        if !self.reserve.is_low() || writer.has_failed_write {
            return false;
        }
        let allowed = (self.reserve.bytes() / RESERVE_DIVISOR).max(FILE_BYTES_MIN);
        let end = writer.position.saturating_add(bytes);
        let length = || writer.files.get(writer.current).as_ref()?.length().ok();
        end > writer.preamble_bytes.saturating_add(allowed) && Some(end) > length()
    }

    /// Writes a frame for each entry. In a new file, `opening` is written first. Otherwise a sync mark is written first
    /// if the previous write was synced.
    pub(super) fn write_frames(
        &self,
        writer: &mut Writer,
        opening: Vec<u8>,
        entries: &[(Entry<'_>, DeferredSyncs<'_>)],
        sync: SyncMode,
    ) -> Result<(), DiskError> {
        let file = self.opened_file(writer, writer.current)?;
        let began = !opening.is_empty();
        if began {
            writer.preamble_bytes = opening.len() as u64;
        }
        let head_bytes = |entry: &Entry<'_>| frame_bytes(entry.identity, 0);
        let mut heads = opening;
        heads.reserve(
            MARK_BYTES + entries.iter().map(|(entry, _)| head_bytes(entry)).sum::<usize>(),
        );
        if writer.is_synced && !began {
            put_mark(&mut heads, writer.seed, writer.position);
        }
        let mut before_first = heads.len();
        for (entry, _) in entries {
            put_frame(&mut heads, writer.seed, entry.identity, entry.event, entry.data);
        }
        let mut pieces: Vec<&[u8]> = Vec::with_capacity(entries.len() * 3 + 1);
        let mut rest = heads.as_slice();
        for (entry, _) in entries {
            let bytes = std::mem::take(&mut before_first) + head_bytes(entry);
            pieces.extend(rest.split_off(..bytes));
            pieces.extend(entry.data.iter().map(|piece| piece.as_ref()));
        }
        pieces.push(rest);
        let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        let end = writer.position.saturating_add(bytes as u64);
        let has_space = !self.reserve.is_low();
        if has_space && end > writer.reserved {
            // Preallocate more of the file. Ignore errors, because that is only an optimisation.
            writer.reserved = end.next_multiple_of(RESERVED_BYTES).min(writer.bytes_max).max(end);
            let _ = file.reserve(writer.reserved);
        }
        // Do not zero-fill beyond the usual file size. A file only grows that far when the disk is busy, and
        // zero-filling would double the writes.
        let needs_zeros = has_space
            && end > writer.zeroed
            && end < self.file_bytes
            && entries.iter().any(|(entry, _)| !entry.data.is_empty());
        // Bypass the page cache only if this write is synced at once and the previous one was synced too. Otherwise a
        // direct write could have to wait until the previous write's dirty pages are flushed.
        let mode = match sync == SyncMode::Now && writer.is_synced {
            true if end <= writer.zeroed && bytes <= DURABLE_WRITE_BYTES_MAX => WriteMode::Durable,
            true => WriteMode::Direct,
            false => WriteMode::Buffered,
        };
        let is_durable = write_pieces(writer, &*file, &pieces, mode).inspect_err(|_| {
            if began {
                // The failed write was the first in this journal file, so the header may be missing. Mark the file as
                // full, so that no more frames are written to it.
                writer.position = writer.bytes_max;
            }
        })?;
        if needs_zeros {
            let ahead = end.clamp(ZEROS_BYTES_MIN, ZEROS_BYTES_MAX);
            writer.zeroed = end.saturating_add(ahead).min(self.file_bytes);
            file.write_zeros(end, writer.zeroed);
        }
        if sync == SyncMode::Now && !is_durable {
            file.sync()?;
        }
        writer.position = end;
        writer.is_synced = sync == SyncMode::Now;
        Ok(())
    }
}

/// Writes at the writer's position. Returns whether the bytes are synced too.
fn write_pieces(
    writer: &mut Writer,
    file: &dyn DiskFile,
    pieces: &[&[u8]],
    mode: WriteMode,
) -> Result<bool, DiskError> {
    if file.fd().is_some() || buggify::fires("journal: whole blocks are written") {
        match writer.blocks.append(file, pieces, writer.position, mode) {
            // The disk may have filled up during the zero padding, after the frames were fully written. Recovery would
            // replay those frames, so retry without padding instead of reporting a failure.
            Err(error) if error.is_retriable_full() => {}
            written => return written.map(|()| mode == WriteMode::Durable),
        }
    }
    file.write_at(pieces, writer.position).map(|()| false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::MemoryDisk;
    use std::path::Path;
    use std::sync::Arc;

    #[test]
    fn frames_without_a_file_are_an_error() {
        let journal = Journal::new(Arc::new(MemoryDisk::new()), Path::new("/data"), 0, 0);
        let mut writer = Writer { generation: 1, ..Writer::default() };
        let written = journal.write_frames(&mut writer, vec![0; 8], &[], SyncMode::Now);
        assert!(written.unwrap_err().to_string().contains("has not opened it"));
        assert_eq!(writer.position, 0);
    }
}
