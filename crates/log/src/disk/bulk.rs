//! Reads and writes large files sequentially, bypassing the page cache.
//!
//! Buffered I/O costs two to three times the CPU time and evicts other readers' data. A sync also flushes it all at
//! once, ahead of other waiting I/O. This module transfers one piece at a time instead. Only the end of a new file, or
//! all of a small one, stays in the page cache.

use super::aligned::AlignedBuffer;
use super::{DiskError, DiskFile, IoThrottle};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;

/// The alignment of direct I/O in bytes, for the buffer address, the length and the file position.
pub(super) const BLOCK_BYTES: usize = 4096;
/// The size of one write. Doubling it would save little, and would block other I/O for longer.
pub(super) const PIECE_BYTES: usize = 1 << 20;

/// Reads a file sequentially in large chunks. Each read returns the unconsumed rest of the previous chunk, followed by
/// the new bytes.
#[derive(Debug)]
pub(crate) struct BulkReader {
    file: Arc<dyn DiskFile>,
    throttle: IoThrottle,
    /// The file position at which to stop.
    size: u64,
    piece_bytes: usize,
    memory: SharedBuffer,
    /// The range of `memory` that is read but not consumed yet.
    buffered: Range<usize>,
    /// The file position of the first unconsumed byte.
    position: u64,
}

/// A buffer that is reused once no slice refers to it.
#[derive(Clone, Debug, Default)]
struct SharedBuffer(Arc<Vec<u8>>);

impl AsRef<[u8]> for SharedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl BulkReader {
    /// Reads the first `size` bytes of a file, about `piece_bytes` at a time. The caller must have exclusive use of the
    /// file.
    pub fn new(
        file: Arc<dyn DiskFile>,
        size: u64,
        piece_bytes: usize,
        throttle: IoThrottle,
    ) -> Self {
        let piece_bytes = piece_bytes.min(usize::try_from(size).unwrap_or(usize::MAX));
        Self {
            file,
            throttle,
            size,
            piece_bytes,
            memory: SharedBuffer::default(),
            buffered: 0..0,
            position: 0,
        }
    }

    /// Seeks to the block that contains `position`, and returns the offset of `position` in that block. Call it before
    /// the first read.
    pub fn seek_to_block(&mut self, position: u64) -> usize {
        let before = position % BLOCK_BYTES as u64;
        self.position = position - before;
        before as usize
    }

    /// The file.
    pub fn file(&self) -> &dyn DiskFile {
        &*self.file
    }

    /// The file position of the first unconsumed byte.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Whether all bytes are consumed.
    pub fn is_at_end(&self) -> bool {
        self.position >= self.size
    }

    /// Consumes `bytes` bytes.
    pub fn consume(&mut self, bytes: usize) {
        let bytes = bytes.min(self.buffered.len());
        self.buffered.start += bytes;
        self.position += bytes as u64;
    }

    /// Reads about `piece_bytes` more bytes, or as many as needed to buffer `wanted` bytes. Returns all unconsumed
    /// bytes.
    pub fn read(&mut self, wanted: usize) -> Result<Bytes, DiskError> {
        let before = self.buffered.len();
        let from = self.position + before as u64;
        let left = usize::try_from(self.size.saturating_sub(from)).unwrap_or(usize::MAX);
        let more = wanted.saturating_sub(before).max(self.piece_bytes);
        // Round up to whole blocks, so that the next read is aligned for direct I/O.
        let more = more.next_multiple_of(BLOCK_BYTES).min(left);
        // The new blocks go to an aligned address, directly after the bytes already held.
        let front = before.next_multiple_of(BLOCK_BYTES);
        let blocks = more.next_multiple_of(BLOCK_BYTES);
        let needed = BLOCK_BYTES + front + blocks;
        if self.memory.0.len() < needed || Arc::get_mut(&mut self.memory.0).is_none() {
            // Allocate an extra `piece_bytes`, so that the next read can reuse this buffer even if some bytes are still
            // unconsumed.
            let mut memory = vec![0; needed + self.piece_bytes];
            let held = self.memory.0.get(self.buffered.clone()).unwrap_or_default();
            if let Some(room) = memory.get_mut(..held.len()) {
                room.copy_from_slice(held);
            }
            self.memory = SharedBuffer(Arc::new(memory));
            self.buffered = 0..before;
        }
        let Some(memory) = Arc::get_mut(&mut self.memory.0) else { return Ok(Bytes::new()) };
        let begin = memory.as_ptr().align_offset(BLOCK_BYTES) + front;
        memory.copy_within(self.buffered.clone(), begin - before);
        let into = memory.get_mut(begin..begin + blocks).unwrap_or_default();
        let read = self.throttle.run(&*self.file, into.len(), |part| {
            let from = from.saturating_add(part.start as u64);
            self.file.read_blocks(into.get_mut(part).unwrap_or_default(), from)
        })?;
        let read = read.min(more);
        self.buffered = begin - before..begin + read;
        Ok(Bytes::from_owner(self.memory.clone()).slice(self.buffered.clone()))
    }
}

/// Writes a file in pieces. All pushed bytes are in the file after [`BulkWriter::finish`].
#[derive(Debug)]
pub(crate) struct BulkWriter {
    file: Arc<dyn DiskFile>,
    throttle: IoThrottle,
    buffer: AlignedBuffer,
    /// The file position of the buffer's first byte.
    position: u64,
}

impl BulkWriter {
    /// Creates a writer. The file must be empty, and the caller must have exclusive use of it.
    pub fn new(file: Arc<dyn DiskFile>, throttle: IoThrottle) -> Self {
        let mut buffer = AlignedBuffer::default();
        buffer.reset(0);
        Self { file, throttle, buffer, position: 0 }
    }

    /// Adds bytes at the end.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.buffer.push(bytes, |piece| {
            self.throttle.run(&*self.file, PIECE_BYTES, |part| {
                let to = self.position.saturating_add(part.start as u64);
                let part = piece.get(part).unwrap_or_default();
                self.file.write_blocks(part, to).map(|()| part.len())
            })?;
            self.position += PIECE_BYTES as u64;
            Ok(())
        })
    }

    /// Writes the bytes that are still buffered, and fsyncs the file.
    pub fn finish(&mut self) -> Result<(), DiskError> {
        let rest = self.buffer.bytes();
        if !rest.is_empty() {
            self.file.write_at(&[rest], self.position)?;
        }
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, DiskOptions, MemoryDisk, OpenMode, RealDisk};

    /// Returns test data with lengths at and around the block and buffer boundaries.
    fn sample_contents() -> impl Iterator<Item = Vec<u8>> {
        let lengths =
            [0, 1, 4095, 4096, 4097, PIECE_BYTES, PIECE_BYTES + 1, 3 * PIECE_BYTES + 5000];
        lengths.into_iter().map(|length| (0..length).map(|n| (n % 251) as u8).collect())
    }

    #[test]
    fn bulk_writes_and_reads_round_trip() {
        let dir = tempfile::tempdir().unwrap();
        let real = RealDisk::start(DiskOptions::default()).unwrap();
        let disks: [(&dyn Disk, _); 2] =
            [(&real, dir.path().join("f")), (&MemoryDisk::new(), "/f".into())];
        for ((disk, path), text) in
            disks.iter().flat_map(|disk| sample_contents().map(move |t| (disk, t)))
        {
            let mut writer = BulkWriter::new(
                disk.open(path, OpenMode::Truncate).unwrap(),
                IoThrottle::default(),
            );
            text.chunks(70_001).for_each(|bytes| writer.push(bytes).unwrap());
            writer.finish().unwrap();
            let file = disk.open(path, OpenMode::Read).unwrap();
            assert_eq!(file.length().unwrap(), text.len() as u64);
            for (piece, taken, wanted) in
                [(4096, 4000, 0), (10_000, 333, 0), (1 << 19, 70_000, 90_000)]
            {
                let mut reader = BulkReader::new(
                    Arc::clone(&file),
                    text.len() as u64,
                    piece,
                    IoThrottle::default(),
                );
                let mut back = Vec::new();
                while !reader.is_at_end() {
                    let mut bytes = reader.read(wanted).unwrap();
                    assert!(bytes.len() >= wanted.min(text.len() - back.len()));
                    let next = reader.position + reader.buffered.len() as u64;
                    let is_aligned = next.is_multiple_of(BLOCK_BYTES as u64);
                    assert!(
                        is_aligned || reader.is_rest_buffered(),
                        "{next} with pieces of {piece}"
                    );
                    while !bytes.is_empty() && (bytes.len() >= taken || reader.is_rest_buffered()) {
                        let now = bytes.split_to(taken.min(bytes.len()));
                        reader.consume(now.len());
                        back.extend_from_slice(&now);
                    }
                }
                assert!(back == text, "{} bytes in pieces of {piece}", text.len());
            }
        }
    }

    #[test]
    fn a_buffer_that_is_still_referenced_is_not_reused() {
        let disk = MemoryDisk::new();
        let file = disk.open("/f".as_ref(), OpenMode::Create).unwrap();
        file.write_at(&[&[1; 4096], &[2; 4096]], 0).unwrap();
        let mut reader = BulkReader::new(file, 8192, 4096, IoThrottle::default());
        let first = reader.read(0).unwrap();
        reader.consume(4000);
        let second = reader.read(0).unwrap();
        assert_eq!(first, [1; 4096].as_slice());
        assert_eq!(second, [[1; 96].as_slice(), &[2; 4096]].concat());
    }

    impl BulkReader {
        fn is_rest_buffered(&self) -> bool {
            self.position + self.buffered.len() as u64 == self.size
        }
    }
}
