//! The parts of `memory.max.bytes`, and the account of what the stores use.
//!
//! Stores get five eighths. Record caches get at most one eighth, and the clients' buffers get the rest.

use super::StreamsError;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// A client's buffer holds at least one large batch. More than the maximum makes it no faster.
const BUFFER_BYTES: (usize, usize) = (1 << 20, 8 << 20);

/// The cache of a file holds the upper levels of its trees. The system caches the leaves.
const PAGE_CACHE_BYTES: (usize, usize) = (64 << 10, 2 << 20);

/// Fewer bytes are not worth a write to the disk.
const EVICTION_BYTES_MIN: usize = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct Memory {
    limit_bytes: usize,
    threads: usize,
    applications: AtomicUsize,
    accounts: AtomicUsize,
    fixed_bytes: AtomicUsize,
    evictable_bytes: AtomicUsize,
}

impl Memory {
    pub fn new(limit_bytes: usize, threads: usize) -> Self {
        Self { limit_bytes, threads, ..Self::default() }
    }

    /// For each of a worker's four buffers: fetched, paused, restored and produced records.
    pub fn buffer_bytes(&self) -> usize {
        (self.eighth() / 2 / self.threads).clamp(BUFFER_BYTES.0, BUFFER_BYTES.1)
    }

    /// For the records of one subtopology that wait in reorder buffers.
    pub fn reorder_bytes(&self) -> usize {
        (self.eighth() / 2).max(BUFFER_BYTES.0)
    }

    /// For the record caches of one worker.
    pub fn cache_bytes(&self, wanted: usize) -> usize {
        wanted.min(self.eighth()) / self.threads
    }

    /// For one of an application's files.
    pub fn page_cache_bytes(&self, files: usize) -> usize {
        (self.eighth() / files.max(1)).clamp(PAGE_CACHE_BYTES.0, PAGE_CACHE_BYTES.1)
    }

    pub fn used_bytes(&self) -> usize {
        self.fixed_bytes.load(Relaxed) + self.evictable_bytes.load(Relaxed)
    }

    pub fn check(&self) -> Result<(), StreamsError> {
        let (bytes, limit_bytes) = (self.fixed_bytes.load(Relaxed), self.store_bytes());
        if bytes > limit_bytes { Err(StreamsError::Memory { bytes, limit_bytes }) } else { Ok(()) }
    }

    fn store_bytes(&self) -> usize {
        self.limit_bytes / 8 * 5
    }

    /// An eighth of one application's part.
    fn eighth(&self) -> usize {
        self.limit_bytes / 8 / self.applications.load(Relaxed).max(1)
    }
}

/// Counts an application while it exists.
pub(super) struct Tenant(pub Arc<Memory>);

impl Tenant {
    pub fn new(memory: &Arc<Memory>) -> Self {
        memory.applications.fetch_add(1, Relaxed);
        Self(Arc::clone(memory))
    }
}

impl Drop for Tenant {
    fn drop(&mut self) {
        self.0.applications.fetch_sub(1, Relaxed);
    }
}

/// The memory of one task's stores.
pub(super) struct Account {
    memory: Arc<Memory>,
    usage: Usage,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Usage {
    pub fixed_bytes: usize,
    /// These can go to a file.
    pub evictable_bytes: usize,
}

impl Account {
    pub fn new(memory: &Arc<Memory>) -> Self {
        memory.accounts.fetch_add(1, Relaxed);
        Self { memory: Arc::clone(memory), usage: Usage::default() }
    }

    pub fn set(&mut self, usage: Usage) {
        let before = std::mem::replace(&mut self.usage, usage);
        if before != usage {
            self.memory
                .fixed_bytes
                .fetch_add(usage.fixed_bytes.wrapping_sub(before.fixed_bytes), Relaxed);
            self.memory
                .evictable_bytes
                .fetch_add(usage.evictable_bytes.wrapping_sub(before.evictable_bytes), Relaxed);
        }
    }

    /// Over the limit, the accounts with at least the average make room.
    pub fn must_evict(&self) -> bool {
        let memory = &self.memory;
        let average =
            || memory.evictable_bytes.load(Relaxed) / memory.accounts.load(Relaxed).max(1);
        memory.used_bytes() > memory.store_bytes()
            && self.usage.evictable_bytes >= average().max(EVICTION_BYTES_MIN)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set(Usage::default());
        self.memory.accounts.fetch_sub(1, Relaxed);
    }
}
