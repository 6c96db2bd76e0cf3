//! Preloads cold data in a task before a fetch or a search by timestamp reads it, so that neither the partition's lock
//! nor a worker waits for the disk.
//!
//! Data is cold if it was not read since the log was opened, or if it has left the page cache. A partition has one such task at a time.

use crate::outbox::{Outbox, Pool};
use crate::partition::phase::Phase;
use crate::partition::{Partition, State};
use crate::replication::replica_session::Urgency;
use headwater_log::FileSlice;
use headwater_types::{Offset, Ticket};
use std::sync::Arc;

/// How many bytes a preload task reads beyond the fetch that triggered it, so that the following fetches need no
/// preloading.
const READ_AHEAD_BYTES: usize = 4 << 20;

/// The maximum number of log chunks that one preload task checks. The limit keeps the tasks of other partitions from
/// waiting too long.
const CHUNKS_MAX: usize = 64;

/// Smaller reads do not probe the page cache, because the kernel's readahead serves them.
const PROBED_BYTES_MIN: usize = 64 * 1024;

/// The offset of the last read that missed the page cache, and whether its data has been loaded since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CacheMiss {
    /// The data still has to be loaded. Probing the page cache again would mislead, because the first probe makes the
    /// kernel load the probed page.
    Pending(Offset),
    /// The data was loaded. The read now goes ahead, even if memory is so short that the data was evicted again.
    Loaded(Offset),
}

/// The state of the task that preloads a partition's cold data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Warming {
    #[default]
    Idle,
    Running,
    /// The last task failed to read the data. The next fetch reads it directly, and so reports the error.
    Failed,
}

/// What is known about the log's pages in the cache, and about its readers.
#[derive(Default)]
pub(in crate::partition) struct CacheState {
    warming: Warming,
    cache_miss: Option<CacheMiss>,
    /// When a consumer last read this replica, on the monotonic clock.
    pub consumed_ms: Option<u64>,
}

impl Partition {
    /// Returns whether the read must wait for a background task to preload uncached data. If so, `ticket` is woken when
    /// the running task ends.
    pub(crate) fn wait_for_warm(
        self: &Arc<Self>,
        from: Offset,
        bytes: usize,
        ticket: Ticket,
        out: &mut Outbox,
    ) -> bool {
        let mut state = self.state.lock();
        let waits = self.begin_warming(&mut state, from, bytes, out);
        if waits {
            state.waiters.add_opener(ticket);
        }
        waits
    }

    /// Like `wait_for_warm`, for a search by timestamp, which may need several tasks in sequence.
    pub(crate) fn wait_for_warm_time(
        self: &Arc<Self>,
        timestamp_ms: i64,
        ticket: Ticket,
        out: &mut Outbox,
    ) -> bool {
        let cold = match &self.state.lock().phase {
            Phase::Serving(serving) => serving.log.cold_offset_for_timestamp(timestamp_ms),
            _ => None,
        };
        cold.is_some_and(|from| self.wait_for_warm(from, 1, ticket, out))
    }

    /// Returns whether a read must wait for cold data to be preloaded. If so, starts the preload task unless it is
    /// already running.
    pub(in crate::partition) fn begin_warming(
        self: &Arc<Self>,
        state: &mut State,
        from: Offset,
        bytes: usize,
        out: &mut Outbox,
    ) -> bool {
        if !state.is_cold(from, bytes) {
            return false;
        }
        if state.cache.warming == Warming::Idle {
            let partition = Arc::clone(self);
            let task = Box::new(move |out: &mut Outbox| partition.warm(from, bytes, out));
            out.run_task(Pool::Open, task);
        }
        let waits = state.cache.warming != Warming::Failed;
        state.cache.warming = if waits { Warming::Running } else { Warming::Idle };
        waits
    }

    fn warm(&self, from: Offset, bytes: usize, out: &mut Outbox) {
        let mut state = self.state.lock();
        let mut next = Warming::Idle;
        for _ in 0..CHUNKS_MAX {
            let Phase::Serving(serving) = &state.phase else { break };
            let cold = serving.log.cold_chunk(from, bytes.saturating_add(READ_AHEAD_BYTES));
            let Some(mut chunk) = cold else { break };
            state.unlocked(|| chunk.check());
            let Phase::Serving(serving) = &state.phase else { break };
            let checked = serving.log.take_checked(chunk);
            self.report_damage(&serving.log);
            if checked.is_err() {
                next = Warming::Failed;
                break;
            }
        }
        if state.cache.cache_miss == Some(CacheMiss::Pending(from)) {
            if let Some(range) = state.prefetch_range(from, bytes) {
                state.unlocked(|| range.load());
            }
            state.cache.cache_miss = Some(CacheMiss::Loaded(from));
        }
        state.cache.warming = next;
        // Wake the waiting requests, except in `Opening`. In that phase, the task that opens, moves or discards the log
        // wakes them.
        if !matches!(state.phase, Phase::Opening) {
            state.waiters.wake_openers(out);
        }
        state.waiters.followers.notify(Urgency::Now, out);
    }
}

impl State {
    pub(in crate::partition) fn is_cold(&mut self, from: Offset, bytes: usize) -> bool {
        let Phase::Serving(serving) = &self.phase else { return false };
        bytes > 0
            && (serving.log.cold_chunk(from, bytes).is_some() || self.misses_cache(from, bytes))
    }

    fn misses_cache(&mut self, from: Offset, bytes: usize) -> bool {
        match self.cache.cache_miss {
            Some(CacheMiss::Pending(offset)) if offset == from => return true,
            Some(CacheMiss::Loaded(offset)) if offset == from => return false,
            _ => {}
        }
        // Record no new miss while a prefetch task runs. If readers kept overwriting each other's `cache_miss`, they
        // could all starve.
        let misses = bytes >= PROBED_BYTES_MIN
            && self.cache.warming != Warming::Running
            && self.prefetch_range(from, bytes).is_some_and(|range| range.is_uncached());
        if misses {
            self.cache.cache_miss = Some(CacheMiss::Pending(from));
        }
        misses
    }

    fn prefetch_range(&self, from: Offset, bytes: usize) -> Option<FileSlice> {
        let Phase::Serving(serving) = &self.phase else { return None };
        serving.log.prefetch_range(from, bytes)
    }
}
