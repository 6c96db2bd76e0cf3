//! Reads the ends of logs, so that counts, rates and lags leave out the offsets that hold no record.
//!
//! A small log is read whole. Of a large one the sampler reads the last offsets, and follows it only if it has transactions.

use super::{Sample, TopicSample};
use headwater_client::AdminClient;
use headwater_client::admin::PartitionKey;
use headwater_operations::groups::{COUNTED_OFFSETS_MAX, Coverage, read_coverage};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// The partitions that one sample reads. The others take their turn later.
const PARTITIONS_MAX: usize = 256;
/// The offsets at the end of a large log that show whether it has transactions.
const PROBED_OFFSETS: i64 = 100;
/// A log is read again after this time, because compaction may have removed records.
const AGE_MAX: Duration = Duration::from_secs(10 * 60);

/// The part of one log that the sampler has read.
#[derive(Clone, Default)]
pub(super) struct Tail {
    pub coverage: Coverage,
    /// The time of the reading that the later ones have continued.
    began: Option<Instant>,
    asked: Option<Instant>,
    /// Whether the last reading has reached the log's end.
    kept_up: bool,
}

impl Tail {
    /// The offset from which to read now, if any.
    fn next(&self, log: &Range<i64>, now: Instant) -> Option<i64> {
        let (read, has_transactions) = (self.coverage.offsets(), self.coverage.has_transactions());
        let is_old = self.began.is_none_or(|began| now - began >= AGE_MAX);
        let has_more = read.end < log.end;
        let is_near = !read.is_empty() && read.end >= first_counted(log);
        let is_small = first_counted(log) == log.start;
        if log.is_empty() {
            None
        } else if is_small && (is_old || !is_near) {
            Some(log.start)
        } else if is_near && (has_transactions || (is_small && self.kept_up)) {
            has_more.then_some(read.end)
        } else {
            let is_due = !is_small && has_more && (has_transactions || is_old);
            is_due.then_some(log.end - PROBED_OFFSETS)
        }
    }

    /// `read` is `None` if the log cannot be read.
    fn add(&mut self, from: i64, read: Option<Coverage>, log: &Range<i64>, now: Instant) {
        self.asked = Some(now);
        // The answer had no room for this partition, or a transaction is open.
        if read.as_ref().is_some_and(|it| it.offsets().is_empty()) {
            return;
        }
        if self.coverage.offsets().is_empty() || from != self.coverage.offsets().end {
            self.began = Some(now);
        }
        if let Some(read) = read {
            self.kept_up = read.offsets().end >= log.end;
            self.coverage.extend(read, first_counted(log));
        }
    }
}

fn first_counted(log: &Range<i64>) -> i64 {
    log.start.max(log.end - COUNTED_OFFSETS_MAX)
}

/// Takes the tails of `base` over, and continues them.
pub(super) async fn read(
    admin: &AdminClient,
    topics: &mut BTreeMap<String, TopicSample>,
    base: Option<&Sample>,
) {
    let (now, mut wanted) = (Instant::now(), Vec::new());
    for (name, topic) in topics.iter_mut() {
        let old = base.and_then(|base| base.topics.get(name)).filter(|old| old.id == topic.id);
        for (partition, log) in (0..).zip(&mut topic.logs) {
            let Some(offsets) = log.offsets() else { continue };
            let tail = old.and_then(|old| old.log(partition)).map(|old| &old.tail);
            // An unclean election may have cut the log.
            let tail = tail.filter(|tail| tail.coverage.offsets().end <= offsets.end);
            log.tail = tail.cloned().unwrap_or_default();
            if let Some(from) = log.tail.next(&offsets, now) {
                let key = PartitionKey::new(name, partition);
                wanted.push((log.tail.asked, topic.internal, key, from));
            }
        }
    }
    wanted.sort();
    wanted.truncate(PARTITIONS_MAX);
    let wanted: BTreeMap<_, _> = wanted.into_iter().map(|(.., key, from)| (key, from)).collect();
    let mut read = read_coverage(admin, &wanted).await;
    for (key, from) in wanted {
        if let Some(log) = topics.get_mut(&key.topic).and_then(|it| it.log_mut(key.partition))
            && let Some(offsets) = log.offsets()
        {
            log.tail.add(from, read.remove(&key), &offsets, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_log_is_probed_seldom() {
        let (now, mut tail, large) = (Instant::now(), Tail::default(), 0..50_000);
        assert_eq!(tail.next(&(7..7), now), None);
        assert_eq!(tail.next(&(7..2_007), now), Some(7));
        assert_eq!(tail.next(&large, now), Some(49_900));
        tail.add(49_900, None, &large, now);
        assert_eq!(tail.next(&(0..60_000), now), None);
        assert_eq!(tail.next(&(0..60_000), now + AGE_MAX), Some(59_900));
    }
}
