//! A buffer for direct I/O writes, which require a memory address that is a multiple of the block size.

use super::DiskError;
use super::bulk::{BLOCK_BYTES, PIECE_BYTES};

/// A block-aligned buffer of at most [`PIECE_BYTES`]. It allocates nothing until the first [`reset`](Self::reset).
#[derive(Debug, Default)]
pub(super) struct AlignedBuffer {
    /// The content begins at index `start`, which is block-aligned. The vector never reallocates, so that address stays
    /// aligned.
    memory: Vec<u8>,
    start: usize,
}

impl AlignedBuffer {
    /// Resets the buffer to `bytes` zero bytes, and returns it for writing.
    pub fn reset(&mut self, bytes: usize) -> &mut [u8] {
        self.memory.clear();
        self.memory.reserve_exact(PIECE_BYTES + BLOCK_BYTES);
        self.start = self.memory.as_ptr().align_offset(BLOCK_BYTES);
        self.resize(bytes);
        self.memory.get_mut(self.start..).unwrap_or_default()
    }

    pub fn bytes(&self) -> &[u8] {
        self.memory.get(self.start..).unwrap_or_default()
    }

    /// Adds bytes at the end. Each time the buffer is full, it goes to `write` and is emptied.
    pub fn push(
        &mut self,
        mut bytes: &[u8],
        mut write: impl FnMut(&[u8]) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(PIECE_BYTES - self.bytes().len()));
            self.memory.extend_from_slice(now);
            bytes = later;
            if self.bytes().len() == PIECE_BYTES {
                write(self.bytes())?;
                self.resize(0);
            }
        }
        Ok(())
    }

    /// Truncates the content, or pads it with zeros.
    pub fn resize(&mut self, bytes: usize) {
        self.memory.resize(self.start + bytes, 0);
    }

    pub fn remove_front(&mut self, bytes: usize) {
        self.memory.drain(self.start..self.start + bytes);
    }
}
