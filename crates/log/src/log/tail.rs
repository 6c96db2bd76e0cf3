//! The tail cache: the positions of a log's newest batches, and the bytes of small ones.
//!
//! Small batches are copied once into a memory block, which is used both for the disk write and for consumers at the
//! end of the log. The copy ensures that a batch of 1 KB never keeps a network buffer of 1 MB alive.

use super::head::ParsedHeader;
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Appends of at least this size are not copied. Readers get them from the page cache by sendfile.
pub(crate) const COPIED_BYTES_MAX: usize = 16 * 1024;
/// The maximum number of batches whose positions are cached.
const BATCHES_MAX: usize = 128;
/// The maximum total size of the batches that one log caches.
const HELD_BYTES_MAX: usize = 64 * 1024;
/// The size of a log's first cache block. Later blocks double up to [`BLOCK_BYTES_MAX`]. It is small, because a broker
/// may have thousands of rarely written logs.
const BLOCK_BYTES_MIN: usize = 128;
const BLOCK_BYTES_MAX: usize = 32 * 1024;

/// A batch at the end of the log.
#[derive(Clone, Debug)]
pub(crate) struct TailBatch {
    pub base: i64,
    pub last: i64,
    pub position: u64,
    pub size: usize,
    pub bytes: Option<Bytes>,
}

impl TailBatch {
    pub fn end(&self) -> u64 {
        self.position.saturating_add(self.size as u64)
    }
}

/// The total memory of the tail caches in a log directory.
#[derive(Debug, Default)]
pub(crate) struct TailBudget {
    held_bytes: AtomicUsize,
}

impl TailBudget {
    /// Lowers the limit by taking the rest of it for good.
    pub fn lower_limit(&self, bytes: usize) {
        self.held_bytes.fetch_add(LOG_DIR_BYTES_MAX.saturating_sub(bytes), Ordering::Relaxed);
    }
}

/// The limit for all tail caches of a log directory, enough for a thousand busy logs. Beyond it, the newest batches are
/// read from the page cache like older ones.
const LOG_DIR_BYTES_MAX: usize = 64 << 20;

/// The newest batches, oldest first; each starts where the one before ends.
#[derive(Debug, Default)]
pub(crate) struct TailCache {
    batches: VecDeque<TailBatch>,
    /// The batches before this index have had their cached bytes released.
    released: usize,
    held_bytes: usize,
    block: BytesMut,
    block_bytes: usize,
    budget: Arc<TailBudget>,
}

impl TailCache {
    pub fn new(budget: &Arc<TailBudget>) -> Self {
        Self {
            batches: VecDeque::new(),
            released: 0,
            held_bytes: 0,
            block: BytesMut::new(),
            block_bytes: 0,
            budget: Arc::clone(budget),
        }
    }

    /// Copies `pieces` into the cache's memory, and returns them as one buffer. `bytes` is their total length.
    pub fn copy<'a>(&mut self, pieces: impl Iterator<Item = &'a [u8]>, bytes: usize) -> Bytes {
        if self.block.capacity() - self.block.len() < bytes {
            let next = (self.block_bytes * 2).clamp(BLOCK_BYTES_MIN, BLOCK_BYTES_MAX).max(bytes);
            self.block_bytes = next;
            self.block = BytesMut::with_capacity(next);
        }
        for piece in pieces {
            self.block.extend_from_slice(piece);
        }
        self.block.split().freeze()
    }

    /// Adds a batch that was written at `position`. Clears the cache first if the batch does not follow the last one.
    pub fn push(&mut self, head: &ParsedHeader, position: u64, bytes: Option<Bytes>) {
        if self.batches.back().is_some_and(|last| last.end() != position) {
            self.clear();
        }
        let bytes = bytes.filter(|bytes| self.reserve(bytes.len()));
        self.batches.push_back(TailBatch {
            base: head.base,
            last: head.last,
            position,
            size: head.size,
            bytes,
        });
        if self.batches.len() > BATCHES_MAX {
            let oldest = self.batches.pop_front().and_then(|oldest| oldest.bytes);
            self.released = self.released.saturating_sub(1);
            self.unreserve(oldest.map_or(0, |bytes| bytes.len()));
        }
        if self.held_bytes > HELD_BYTES_MAX {
            self.evict(self.held_bytes - HELD_BYTES_MAX);
        }
    }

    /// Releases the cached bytes of the oldest batches, until `bytes_min` bytes are freed or none are left.
    fn evict(&mut self, bytes_min: usize) {
        let mut bytes = 0;
        while bytes < bytes_min
            && let Some(batch) = self.batches.get_mut(self.released)
        {
            bytes += batch.bytes.take().map_or(0, |bytes| bytes.len());
            self.released += 1;
        }
        self.unreserve(bytes);
    }

    fn reserve(&mut self, bytes: usize) -> bool {
        let before = self.budget.held_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.held_bytes += bytes;
        let fits = before + bytes <= LOG_DIR_BYTES_MAX;
        if !fits {
            self.unreserve(bytes);
        }
        fits
    }

    fn unreserve(&mut self, bytes: usize) {
        self.held_bytes -= bytes;
        self.budget.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Iterates over the cached batches that end at or after `offset`. Returns `None` if the cache is empty or starts
    /// after `offset`.
    pub fn batches_from(&self, offset: i64) -> Option<impl Iterator<Item = &TailBatch>> {
        self.batches.front().filter(|first| first.base <= offset)?;
        // Check the newest batch first, because most readers want it or are at the log end. A binary search would cause
        // CPU cache misses.
        let skip = match self.batches.back() {
            Some(newest) if newest.last < offset => self.batches.len(),
            Some(newest) if newest.base <= offset => self.batches.len() - 1,
            _ => self.batches.partition_point(|batch| batch.last < offset),
        };
        Some(self.batches.range(skip..))
    }

    pub fn clear(&mut self) {
        self.batches.clear();
        self.released = 0;
        self.unreserve(self.held_bytes);
    }

    /// Empties the cache and frees its buffers.
    pub fn release(&mut self) {
        self.clear();
        self.batches = VecDeque::new();
        self.block = BytesMut::new();
        self.block_bytes = 0;
    }
}

impl Drop for TailCache {
    fn drop(&mut self) {
        self.unreserve(self.held_bytes);
    }
}
