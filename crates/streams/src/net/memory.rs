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

/// With a target, the buffers and the caches of files may get this small, so that many applications fit.
const SMALL_BUFFER_BYTES: usize = 128 << 10;
const SMALL_PAGE_CACHE_BYTES: usize = 16 << 10;

/// Fewer bytes are not worth a write to the disk.
const EVICTION_BYTES_MIN: usize = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct Memory {
    limit_bytes: usize,
    /// The size for which buffers, caches and evictions are planned. Only `limit_bytes` stops an application.
    target_bytes: usize,
    threads: usize,
    applications: AtomicUsize,
    accounts: AtomicUsize,
    fixed_bytes: AtomicUsize,
    evictable_bytes: AtomicUsize,
    index_bytes: AtomicUsize,
}

impl Memory {
    pub fn new(limit_bytes: usize, threads: usize) -> Self {
        Self { limit_bytes, target_bytes: limit_bytes, threads, ..Self::default() }
    }

    pub fn with_target(self, bytes: Option<usize>) -> Self {
        Self { target_bytes: self.limit_bytes.min(bytes.unwrap_or(usize::MAX)), ..self }
    }

    /// For each of a worker's four buffers: fetched, paused, restored and produced records.
    pub fn buffer_bytes(&self) -> usize {
        (self.eighth() / 2 / self.threads).clamp(self.buffer_bytes_min(), BUFFER_BYTES.1)
    }

    /// For the records of one subtopology that wait in reorder buffers.
    pub fn reorder_bytes(&self) -> usize {
        (self.eighth() / 2).max(self.buffer_bytes_min())
    }

    /// For the record caches of one worker.
    pub fn cache_bytes(&self, wanted: usize) -> usize {
        wanted.min(self.eighth()) / self.threads
    }

    /// For one of an application's files.
    pub fn page_cache_bytes(&self, files: usize) -> usize {
        let bytes = self.eighth() / files.max(1);
        match self.has_target() {
            // An application keeps its size when further ones start.
            true => (bytes / 4).clamp(SMALL_PAGE_CACHE_BYTES, PAGE_CACHE_BYTES.1),
            false => bytes.clamp(PAGE_CACHE_BYTES.0, PAGE_CACHE_BYTES.1),
        }
    }

    pub fn used_bytes(&self) -> usize {
        let parts = [&self.fixed_bytes, &self.evictable_bytes, &self.index_bytes];
        parts.iter().map(|part| part.load(Relaxed)).sum()
    }

    pub fn check(&self) -> Result<(), StreamsError> {
        let (bytes, limit_bytes) = (self.fixed_bytes.load(Relaxed), self.limit_bytes / 8 * 5);
        if bytes > limit_bytes { Err(StreamsError::Memory { bytes, limit_bytes }) } else { Ok(()) }
    }

    fn has_target(&self) -> bool {
        self.target_bytes < self.limit_bytes
    }

    fn buffer_bytes_min(&self) -> usize {
        if self.has_target() { SMALL_BUFFER_BYTES } else { BUFFER_BYTES.0 }
    }

    fn store_bytes(&self) -> usize {
        self.target_bytes / 8 * 5
    }

    /// An eighth of one application's part.
    fn eighth(&self) -> usize {
        self.target_bytes / 8 / self.applications.load(Relaxed).max(1)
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
    /// The indexes and Bloom filters. A store works without most of them, so they never stop an application.
    pub index_bytes: usize,
}

impl Account {
    pub fn new(memory: &Arc<Memory>) -> Self {
        memory.accounts.fetch_add(1, Relaxed);
        Self { memory: Arc::clone(memory), usage: Usage::default() }
    }

    pub fn set(&mut self, usage: Usage) {
        let before = std::mem::replace(&mut self.usage, usage);
        let update = |total: &AtomicUsize, before: usize, now: usize| {
            if before != now {
                total.fetch_add(now.wrapping_sub(before), Relaxed);
            }
        };
        update(&self.memory.fixed_bytes, before.fixed_bytes, usage.fixed_bytes);
        update(&self.memory.evictable_bytes, before.evictable_bytes, usage.evictable_bytes);
        update(&self.memory.index_bytes, before.index_bytes, usage.index_bytes);
    }

    /// All indexes share a quarter of the stores' free memory. An account gets the part that the others leave, and at least
    /// the average. The others give that back only at their next save, so indexes can take up to a half.
    pub fn index_bytes_max(&self) -> usize {
        let memory = &self.memory;
        let shared = memory.store_bytes().saturating_sub(memory.fixed_bytes.load(Relaxed)) / 4;
        let others = memory.index_bytes.load(Relaxed).saturating_sub(self.usage.index_bytes);
        let average = shared / memory.accounts.load(Relaxed).max(1);
        average.clamp(shared.saturating_sub(others), (2 * shared).saturating_sub(others))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_share_a_quarter_of_the_free_memory_and_stop_no_application() {
        let memory = Arc::new(Memory::new(6_400, 1));
        let [mut large, mut late] = [(); 2].map(|()| Account::new(&memory));
        let indexes = |index_bytes| Usage { index_bytes, ..Usage::default() };
        large.set(indexes(1_000));
        assert_eq!((large.index_bytes_max(), late.index_bytes_max()), (1_000, 500));
        late.set(indexes(300));
        assert_eq!((large.index_bytes_max(), memory.used_bytes()), (700, 1_300));
        late.set(indexes(1_900));
        assert_eq!(large.index_bytes_max(), 100);
        late.set(Usage { fixed_bytes: 4_000, ..Usage::default() });
        assert_eq!(large.index_bytes_max(), 0);
        assert!(memory.check().is_ok());
    }
}
