//! Limits the page cache used by replicas that no consumer reads (`log.unread.cache.bytes`).
//!
//! Most of a broker's writes go to follower replicas and are never read. Evicting those pages frees memory for records
//! that consumers need, and lets later appends reuse the pages. Reuse halves the cost of appends on a virtual machine
//! whose host reclaims free memory.
//!
//! Replicas with consumers are exempt, so a lagging consumer gets as many cache hits as with Kafka. An eviction is only
//! a hint to the kernel, and never changes a file.

use crate::outbox::{Outbox, Pool};
use crate::partition::phase::Phase;
use crate::partition::{Partition, State};
use headwater_types::Now;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

/// Segments are counted and evicted in chunks of this size. It is a multiple of the largest Linux folio (a group of
/// pages), because the kernel evicts only whole folios.
const CHUNK_BYTES: u64 = 4 << 20;

/// For this long after a consumer's fetch, in ms, a replica is assumed to still have consumers. This allows for
/// consumers that restart or run once a day.
const CONSUMED_MS: u64 = 25 * 3_600_000;

/// The maximum number of chunks beyond the cache limit that stay queued while an eviction task runs. Older chunks are
/// dropped from the queue, and left for the kernel to evict.
const BACKLOG_MAX: usize = 256;

/// Tracks the segment chunks in the page cache that no consumer is expected to read, for all replicas of a broker.
#[derive(Default)]
pub(crate) struct UnreadCache {
    queue: Mutex<Queue>,
    evicted_bytes: AtomicU64,
}

#[derive(Default)]
struct Queue {
    /// The maximum number of unread chunks to keep cached. `None` for no limit.
    chunks_max: Option<usize>,
    /// The chunks that may be evicted from the page cache, oldest first.
    chunks: VecDeque<Chunk>,
    /// Shows whether an eviction task is running: that task holds the only strong reference.
    task: Weak<()>,
}

struct Chunk {
    partition: Weak<Partition>,
    /// The segment's base offset.
    segment: i64,
    /// The position in the segment at which the chunk ends.
    end: u64,
}

impl UnreadCache {
    /// Applies `log.unread.cache.bytes`.
    pub fn set_limit(&self, bytes: Option<u64>) {
        self.queue.lock().chunks_max =
            bytes.and_then(|bytes| usize::try_from(bytes / CHUNK_BYTES).ok());
    }

    /// The total bytes evicted from the page cache since the broker started.
    pub fn evicted_bytes(&self) -> u64 {
        self.evicted_bytes.load(Ordering::Relaxed)
    }

    /// Adds chunks to the queue. If it exceeds its limit, a background task evicts the oldest chunks from the page
    /// cache.
    fn add(&self, chunks: impl Iterator<Item = Chunk>, now: Now, out: &mut Outbox) {
        let queue = &mut *self.queue.lock();
        let Some(chunks_max) = queue.chunks_max else { return queue.chunks.clear() };
        queue.chunks.extend(chunks);
        let excess = queue.chunks.len().saturating_sub(chunks_max);
        if queue.task.strong_count() > 0 {
            queue.chunks.drain(..excess.saturating_sub(BACKLOG_MAX));
        } else if excess > 0 {
            let oldest: Vec<Chunk> = queue.chunks.drain(..excess).collect();
            let running = Arc::new(());
            queue.task = Arc::downgrade(&running);
            let task = Box::new(move |_: &mut Outbox| {
                oldest.iter().for_each(|chunk| chunk.evict(now));
                drop(running);
            });
            out.run_task(Pool::Background, task);
        }
    }
}

impl Chunk {
    fn evict(&self, now: Now) {
        let Some(partition) = self.partition.upgrade() else { return };
        let slice = match &*partition.state.lock() {
            // Evict everything from the segment's start through this chunk. Earlier chunks may still be cached, because
            // evicting a dirty page only starts its write-back.
            state @ State { phase: Phase::Serving(serving), .. } if state.is_unread(now) => {
                serving.log.segment_prefix(self.segment, self.end)
            }
            _ => None,
        };
        if let Some(slice) = slice {
            slice.evict();
            partition.broker.unread_cache.evicted_bytes.fetch_add(CHUNK_BYTES, Ordering::Relaxed);
        }
    }
}

impl Partition {
    /// Called after an append of `bytes` bytes. If this replica is not being read, queues each file chunk that the
    /// append filled for later eviction from the page cache.
    pub(in crate::partition) fn record_cached(
        self: &Arc<Self>,
        state: &State,
        bytes: usize,
        now: Now,
        out: &mut Outbox,
    ) {
        let Phase::Serving(serving) = &state.phase else { return };
        let Some((segment, size)) = serving.log.last_segment() else { return };
        let filled = size.saturating_sub(bytes as u64) / CHUNK_BYTES..size / CHUNK_BYTES;
        if !filled.is_empty() && state.is_unread(now) {
            let chunks = filled.map(|index| Chunk {
                partition: Arc::downgrade(self),
                segment,
                end: (index + 1) * CHUNK_BYTES,
            });
            self.broker.unread_cache.add(chunks, now, out);
        }
    }
}

impl State {
    /// Whether the replica's older records are unlikely to be read.
    fn is_unread(&self, now: Now) -> bool {
        let is_recent = |at_ms| now.monotonic_ms.saturating_sub(at_ms) < CONSUMED_MS;
        // Consumers are not the only readers. The log cleaner and the coordinators read compacted topics, and a
        // follower outside the ISR reads older records to catch up.
        !self.cache.consumed_ms.is_some_and(is_recent)
            && !self.config.cleanup_policy.compact
            && self.image.isr.len() >= self.image.replicas.len()
    }
}
