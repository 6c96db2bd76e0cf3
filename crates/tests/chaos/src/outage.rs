//! How long a fault stops writes: the longest time in which one partition acknowledged nothing.
//!
//! The time to the first acknowledgement would say too little, because a broker that stops cleanly goes on to serve
//! for a while.

use super::book::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub struct Outage {
    /// When each partition last acknowledged a write; at first the time of the fault.
    acknowledged: BTreeMap<i32, Instant>,
    longest: Duration,
    /// Each partition in `waiting` has yet to take a write that was sent after this time.
    since: Option<Instant>,
    waiting: BTreeSet<i32>,
    /// The first value that was sent after `since`, by partition and producer.
    sent: BTreeMap<(i32, u32), u64>,
}

impl Outage {
    pub fn begin(at: Instant, partitions: i32) -> Self {
        let acknowledged = (0..partitions).map(|partition| (partition, at)).collect();
        Self { acknowledged, ..Self::default() }
    }

    /// Asks each partition for a write that is sent after this time.
    pub fn expect_writes(&mut self, since: Instant) {
        self.since = Some(since);
        self.waiting = self.acknowledged.keys().copied().collect();
        self.sent.clear();
    }

    /// Partitions that have not taken such a write.
    pub fn waiting(&self) -> &BTreeSet<i32> {
        &self.waiting
    }

    pub fn longest(&self) -> Duration {
        self.longest
    }

    pub fn sent(&mut self, at: Instant, partition: i32, first: Name) {
        if self.since.is_some_and(|since| at > since) && self.waiting.contains(&partition) {
            self.sent.entry((partition, first.producer)).or_insert(first.sequence);
        }
    }

    pub fn acknowledged(&mut self, at: Instant, partition: i32, first: Name) {
        if let Some(last) = self.acknowledged.get_mut(&partition) {
            self.longest = self.longest.max(at.saturating_duration_since(*last));
            *last = at.max(*last);
        }
        if self.sent.get(&(partition, first.producer)).is_some_and(|sent| first.sequence >= *sent) {
            self.waiting.remove(&partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(sequence: u64) -> Name {
        Name { producer: 1, sequence }
    }

    #[test]
    fn only_a_write_that_was_sent_later_ends_the_wait() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let mut outage = Outage::begin(began, 2);
        outage.expect_writes(began);
        outage.sent(began, 0, name(4));
        outage.sent(at(1), 0, name(5));
        outage.acknowledged(at(2), 0, name(4));
        assert_eq!(outage.waiting(), &BTreeSet::from([0, 1]), "it was on its way before");
        outage.acknowledged(at(3), 0, name(5));
        assert_eq!(outage.waiting(), &BTreeSet::from([1]));
    }

    #[test]
    fn the_longest_pause_of_one_partition_counts_also_if_it_begins_late() {
        let began = Instant::now();
        let mut outage = Outage::begin(began, 2);
        for (ms, partition) in [(1, 0), (30, 1), (60, 1), (71, 0), (72, 0)] {
            outage.acknowledged(began + Duration::from_millis(ms), partition, name(ms));
        }
        assert_eq!(outage.longest(), Duration::from_millis(70));
    }
}
