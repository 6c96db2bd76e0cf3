//! The scrubber rereads cold log data in the background to detect corruption, at the rate of
//! `log.scrub.bytes.per.second`.
//!
//! Only one scrub job runs at a time. It visits the partitions in order, and holds a partition's lock only for one
//! small chunk. A log that is not open yet is skipped until the next round; the retention task eventually opens every
//! log that has files.

use crate::node::View;
use crate::outbox::{Outbox, Pool};
use crate::partition::Partition;
use headwater_log::ScrubCursor;
use headwater_types::{Now, TopicPartition};
use parking_lot::Mutex;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The bytes to read each time a partition's lock is taken.
const CHUNK_BYTES: u64 = 128 * 1024;
/// The maximum number of partitions that one job visits. Most have nothing to scrub.
const VISITED_MAX: usize = 500;
/// The minimum time between the starts of two passes over all partitions, so that a broker with little data does not
/// scrub constantly.
const ROUND_MS_MIN: u64 = 3_600_000;

/// The progress of scrubbing.
#[derive(Debug, Default)]
pub(crate) struct Scrubber {
    state: Mutex<ScrubState>,
    scrubbed_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct ScrubState {
    /// Whether a job is running.
    running: bool,
    /// The number of bytes that the rate limit allows the scrubber to read, as of the monotonic time `as_of_ms`.
    allowance_bytes: u64,
    as_of_ms: Option<u64>,
    /// The current partition and the position in it. `None` before the first partition of a round.
    position: Option<(TopicPartition, Option<ScrubCursor>)>,
    round_began_ms: Option<u64>,
}

impl Scrubber {
    /// The bytes that the scrubber has checked since the broker started.
    pub fn scrubbed_bytes(&self) -> u64 {
        self.scrubbed_bytes.load(Ordering::Relaxed)
    }

    /// Starts a job if one is due.
    pub fn tick(self: &Arc<Self>, view: &Arc<View>, now: Now, out: &mut Outbox) {
        let mut state = self.state.lock();
        let rate = view.settings.log_scrub_bytes_per_second;
        if !state.is_due(rate, now.monotonic_ms) {
            return;
        }
        state.running = true;
        let (scrubber, view) = (Arc::clone(self), Arc::clone(view));
        let task = Box::new(move |_: &mut Outbox| scrubber.run(&view));
        out.run_task(Pool::Background, task);
    }

    fn run(&self, view: &View) {
        // The guard clears `running` even after a panic, so that the next scrub can start.
        let _ended = RunGuard(self);
        let allowance_bytes = self.state.lock().allowance_bytes;
        let mut left_bytes = allowance_bytes;
        for _ in 0..VISITED_MAX {
            if !self.visit(view, &mut left_bytes) || left_bytes == 0 {
                break;
            }
        }
        let used_bytes = allowance_bytes.saturating_sub(left_bytes);
        let mut state = self.state.lock();
        state.allowance_bytes = state.allowance_bytes.saturating_sub(used_bytes);
    }

    /// Continues scrubbing one partition. Returns false when the pass over all partitions is complete.
    fn visit(&self, view: &View, left_bytes: &mut u64) -> bool {
        let at = self.state.lock().position;
        let Some((key, partition, mut cursor)) = next_position(view, at) else {
            self.state.lock().position = None;
            return false;
        };
        while *left_bytes > 0 {
            // Skip a log that is not open or cannot be read. The next request that reads it reports any error.
            let Some(step) = partition.scrub(cursor, CHUNK_BYTES.min(*left_bytes)) else {
                self.state.lock().position = Some((key, None));
                return true;
            };
            self.scrubbed_bytes.fetch_add(step.bytes, Ordering::Relaxed);
            *left_bytes = left_bytes.saturating_sub(step.bytes);
            self.state.lock().position = Some((key, step.next));
            match step.next {
                Some(next) => cursor = next,
                None => break,
            }
        }
        true
    }
}

/// The partition and position at which scrubbing continues.
fn next_position(
    view: &View,
    at: Option<(TopicPartition, Option<ScrubCursor>)>,
) -> Option<(TopicPartition, &Arc<Partition>, ScrubCursor)> {
    let from = match at {
        None => Bound::Unbounded,
        Some((key, Some(_))) => Bound::Included(key),
        Some((key, None)) => Bound::Excluded(key),
    };
    let (key, partition) = view.partitions.range((from, Bound::Unbounded)).next()?;
    let cursor = at.filter(|(at, _)| at == key).and_then(|(_, cursor)| cursor);
    Some((*key, partition, cursor.unwrap_or(ScrubCursor::START)))
}

impl ScrubState {
    /// Refills the byte allowance, and returns whether a scrub job should start now.
    fn is_due(&mut self, rate: u64, now_ms: u64) -> bool {
        let passed_ms = self.as_of_ms.map_or(0, |as_of| now_ms.saturating_sub(as_of));
        self.as_of_ms = Some(now_ms);
        // The allowance is capped at one second's worth of bytes.
        let gained = rate.saturating_mul(passed_ms) / 1000;
        self.allowance_bytes = self.allowance_bytes.saturating_add(gained).min(rate);
        if self.running || self.allowance_bytes == 0 {
            return false;
        }
        if self.position.is_none() {
            let rests = |began: u64| now_ms.saturating_sub(began) < ROUND_MS_MIN;
            if self.round_began_ms.is_some_and(rests) {
                return false;
            }
            self.round_began_ms = Some(now_ms);
        }
        true
    }
}

/// Clears the scrubber's `running` flag when dropped, so that the next job can begin.
struct RunGuard<'a>(&'a Scrubber);

impl Drop for RunGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().running = false;
    }
}
