//! Appends to a file in whole blocks, so that a write needs no read and can bypass the page cache.
//!
//! A buffered write into part of a block first reads that block, unless it is cached. The journal's files are overwritten
//! long after their last use, so on a broker that is short of memory each commit would wait for such a read.

use super::aligned::AlignedBuffer;
use super::bulk::BLOCK_BYTES;
use super::{DiskError, DiskFile};

/// How [`BlockAppender::append`] writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteMode {
    Buffered,
    /// Bypasses the page cache where the file system allows it.
    Direct,
    /// Like `Direct`, and the blocks are synced. All earlier writes to the file must be synced already.
    Durable,
}

/// Appends to a file in whole blocks. It caches the last, incomplete block and rewrites it with the next append.
#[derive(Debug, Default)]
pub(crate) struct BlockAppender {
    buffer: AlignedBuffer,
    /// Where the last append ended, if it succeeded.
    end: Option<u64>,
}

impl BlockAppender {
    /// Drops the cached block. Call this after changing the file without this appender, or before appending to a
    /// different file.
    pub fn invalidate(&mut self) {
        self.end = None;
    }

    /// Writes `pieces` at `position`, and zeros up to the end of their last block.
    pub fn append(
        &mut self,
        file: &dyn DiskFile,
        pieces: &[&[u8]],
        position: u64,
        mode: WriteMode,
    ) -> Result<(), DiskError> {
        let front = (position % BLOCK_BYTES as u64) as usize;
        let mut at = position - front as u64;
        if self.end.take() != Some(position) {
            file.read_at(self.buffer.reset(front), at)?;
        }
        let write = |blocks: &[u8], at| match mode {
            WriteMode::Buffered => file.write_at(&[blocks], at),
            WriteMode::Direct => file.write_blocks(blocks, at),
            WriteMode::Durable => file.write_blocks_durably(blocks, at),
        };
        for piece in pieces {
            self.buffer.push(piece, |full| write(full, at).map(|()| at += full.len() as u64))?;
        }
        let bytes = self.buffer.bytes().len();
        self.buffer.resize(bytes.next_multiple_of(BLOCK_BYTES));
        write(self.buffer.bytes(), at)?;
        self.buffer.resize(bytes);
        self.buffer.remove_front(bytes - bytes % BLOCK_BYTES);
        self.end = Some(at + bytes as u64);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::bulk::PIECE_BYTES;
    use crate::disk::{Disk, DiskOptions, OpenMode, RealDisk};

    #[test]
    fn a_file_holds_the_appended_bytes_and_zeros_up_to_the_next_block() {
        let dir = tempfile::tempdir().unwrap();
        let (path, disk) = (dir.path().join("f"), RealDisk::start(DiskOptions::default()));
        let file = disk.unwrap().open(&path, OpenMode::Create).unwrap();
        let (mut appender, mut all) = (BlockAppender::default(), Vec::new());
        let sizes = [1, 4095, 0, 4096, 100, 5000, PIECE_BYTES - 1004, 7, 2 * PIECE_BYTES + 3, 9];
        for (round, size) in sizes.into_iter().cycle().take(3 * sizes.len()).enumerate() {
            let bytes: Vec<u8> = (0..size).map(|at| ((at + round) % 251 + 1) as u8).collect();
            let (first, second) = bytes.split_at(size / 3);
            if round % 7 == 6 {
                file.write_at(&[b"plain"], all.len() as u64).unwrap();
                all.extend(b"plain");
            }
            let mode = [WriteMode::Buffered, WriteMode::Direct, WriteMode::Durable][round % 3];
            appender.append(&*file, &[first, &[], second], all.len() as u64, mode).unwrap();
            all.extend(bytes);
            let mut expected = all.clone();
            expected.resize(all.len().next_multiple_of(BLOCK_BYTES), 0);
            assert!(std::fs::read(&path).unwrap() == expected, "round {round}");
        }
    }
}
