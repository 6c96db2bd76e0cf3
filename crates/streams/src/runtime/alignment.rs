//! Stamps a task's records, and stops the task when it is too far ahead of its peers.
//!
//! Its records wait downstream until all peers have passed them. So a limit on these bytes limits the reorder buffers.
//! The task with the smallest stamp never waits.

use super::stamp::{Stamp, Stamps};
use super::watermark::{Partition, Snapshot};
use std::collections::VecDeque;

/// With very many partitions a task's share would be less than a batch.
const AHEAD_BYTES_MIN: usize = 32 << 10;
const CHUNKS_MAX: usize = 8;

/// Records up to a stamp, which were sent before the start of a poll.
struct Chunk {
    stamp: Stamp,
    /// `None` until the next update.
    poll: Option<u64>,
    bytes: usize,
}

pub(crate) struct Alignment {
    subtopology: usize,
    stamps: Stamps,
    ahead_bytes_max: usize,
    /// Sent, and not yet passed by all peers.
    ahead_bytes: usize,
    chunks: VecDeque<Chunk>,
    /// The part of `ahead_bytes` that is in no chunk yet.
    open_bytes: usize,
    behind: Option<Partition>,
}

impl Alignment {
    /// A task that has sent before may have used up its bytes, so it first waits for its peers.
    pub fn new(subtopology: usize, own: Stamp, ahead_bytes_max: usize) -> Self {
        let ahead_bytes_max = ahead_bytes_max.max(AHEAD_BYTES_MIN);
        let mut new = Self {
            subtopology,
            stamps: Stamps { own, ..Stamps::NONE },
            ahead_bytes_max,
            ahead_bytes: 0,
            chunks: VecDeque::new(),
            open_bytes: 0,
            behind: None,
        };
        if own.time >= 0 {
            new.stamp(own.time, ahead_bytes_max);
        }
        new
    }

    pub fn stamp(&mut self, timestamp: i64, bytes: usize) -> Stamps {
        self.stamps.own.time = self.stamps.own.time.max(timestamp);
        self.ahead_bytes += bytes;
        self.open_bytes += bytes;
        if self.open_bytes >= self.ahead_bytes_max / CHUNKS_MAX {
            let bytes = std::mem::take(&mut self.open_bytes);
            self.chunks.push_back(Chunk { stamp: self.stamps.own, poll: None, bytes });
        }
        self.stamps
    }

    /// Moves the watermark over the chunks that all peers have passed.
    pub fn update(&mut self, newest: &Snapshot) {
        for chunk in &mut self.chunks {
            chunk.poll.get_or_insert(newest.later_poll());
        }
        let Some(tasks) = newest.tasks.get(&self.subtopology) else { return };
        while let Some(&Chunk { stamp, poll, bytes }) = self.chunks.front() {
            let peers = tasks.iter().filter(|it| it.stamp.partition != stamp.partition);
            let slow = peers.filter(|it| it.stamp < stamp && Some(it.caught_up.poll) < poll);
            let slowest = slow.min_by_key(|it| it.stamp).map(|it| it.behind);
            self.behind = newest.without_watermarks.or(slowest);
            if self.behind.is_some() {
                return;
            }
            self.chunks.pop_front();
            self.stamps.watermark = stamp;
            self.ahead_bytes -= bytes;
        }
    }

    pub fn sent_time(&self) -> i64 {
        self.stamps.own.time
    }

    pub fn wants_poll(&self) -> bool {
        self.ahead_bytes >= self.ahead_bytes_max / 2
    }

    pub fn is_throttled(&self) -> bool {
        self.ahead_bytes >= self.ahead_bytes_max
    }

    /// The partition for which a throttled task waits.
    pub fn blocker(&self) -> Option<Partition> {
        self.behind.filter(|_| self.is_throttled())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::watermark::Upstream;

    fn with_peer(time: i64, partition: i32) -> Snapshot {
        let stamp = Stamp { time, partition };
        let peer = Upstream { stamp, caught_up: Default::default(), behind: (0, partition) };
        Snapshot { poll: 1, tasks: [(0, vec![peer])].into(), ..Snapshot::default() }
    }

    #[test]
    fn of_two_tasks_with_the_same_time_only_one_waits() {
        for (own, peer, blocker) in [(0, 1, None), (1, 0, Some((0, 0)))] {
            let mut alignment = Alignment::new(0, Stamp { time: -1, partition: own }, 0);
            let sent = alignment.stamp(7, AHEAD_BYTES_MIN).own;
            alignment.update(&with_peer(7, peer));
            assert_eq!(alignment.blocker(), blocker);
            alignment.update(&with_peer(8, peer));
            assert!(!alignment.is_throttled());
            assert_eq!(alignment.stamp(3, 1), Stamps { own: sent, watermark: sent });
        }
    }
}
