//! Finds where the last records of partitions begin.
//!
//! Offsets do not count records: markers and aborted records have offsets, and compaction leaves gaps. So the search reads
//! ever longer stretches backwards until it has seen enough records.

use headwater_client::Client;
use headwater_consumer::{Consumer, ConsumerError, Settings, StartAt, TopicPartition};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

/// Each stretch is so many times as long as the one before.
const GROWTH: i64 = 4;

/// How long a fetch or a poll waits for records, in ms. A stretch may hold none.
const WAIT_MS: u8 = 20;

/// For each log, the offset from which a consumer with these settings gets `count` records, or all that there are.
///
/// # Errors
/// A partition cannot be read.
pub async fn starts(
    client: &Client,
    settings: &Settings,
    logs: impl Iterator<Item = (TopicPartition, Range<i64>)>,
    count: i64,
) -> Result<Vec<(TopicPartition, StartAt)>, ConsumerError> {
    let settings = Settings { fetch_max_wait_ms: WAIT_MS.into(), ..settings.clone() };
    let mut consumer = Consumer::on(client.clone(), settings);
    let mut searches: BTreeMap<_, _> =
        logs.map(|(at, log)| (at, Search::new(log, count))).collect();
    let mut starts = Vec::new();
    loop {
        searches.retain(|at, search| {
            let start = search.step_back();
            starts.extend(start.map(|start| (at.clone(), StartAt::Offset(start))));
            start.is_none()
        });
        if searches.is_empty() {
            consumer.close().await?;
            return Ok(starts);
        }
        read_stretches(&mut consumer, &mut searches).await?;
    }
}

async fn read_stretches(
    consumer: &mut Consumer,
    searches: &mut BTreeMap<TopicPartition, Search>,
) -> Result<(), ConsumerError> {
    consumer
        .assign(searches.iter().map(|(at, one)| (at.clone(), StartAt::Offset(one.stretch.start))));
    let handle = consumer.handle();
    while searches.iter().any(|(at, one)| handle.position(at) < Some(one.stretch.end)) {
        let polled =
            tokio::time::timeout(Duration::from_millis(WAIT_MS.into()), consumer.poll_batch());
        let Some(batch) = polled.await.ok().transpose()? else { continue };
        let Some(search) = searches.get_mut(batch.source()) else { continue };
        batch.iter().for_each(|record| search.note(record.offset()));
        if handle.position(batch.source()) >= Some(search.stretch.end) {
            consumer.pause(batch.source())?;
        }
    }
    Ok(())
}

/// The search in one partition.
struct Search {
    log_start: i64,
    /// The offsets that are being read.
    stretch: Range<i64>,
    /// Records that are still to be found.
    missing: i64,
    /// The runs of offsets in the stretch that belong to the last records.
    found: VecDeque<Range<i64>>,
}

impl Search {
    fn new(log: Range<i64>, count: i64) -> Self {
        Self {
            log_start: log.start,
            stretch: log.end..log.end,
            missing: count,
            found: VecDeque::new(),
        }
    }

    fn note(&mut self, offset: i64) {
        if !self.stretch.contains(&offset) {
            return;
        }
        match self.found.back_mut() {
            Some(run) if run.end == offset => run.end += 1,
            _ => self.found.push_back(offset..offset + 1),
        }
        match self.found.front_mut() {
            _ if self.missing > 0 => self.missing -= 1,
            Some(run) if run.start + 1 < run.end => run.start += 1,
            _ => drop(self.found.pop_front()),
        }
    }

    /// Gives the result, or chooses the next stretch.
    fn step_back(&mut self) -> Option<i64> {
        let Range { start, end } = self.stretch;
        if self.missing == 0 {
            return Some(self.found.front().map_or(start, |run| run.start));
        }
        if start.saturating_sub(self.missing) <= self.log_start {
            return Some(self.log_start);
        }
        let length = (end - start).saturating_mul(GROWTH).max(self.missing);
        self.stretch = start.saturating_sub(length).max(self.log_start)..start;
        self.found.clear();
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_counted_whatever_gaps_lie_between_them() {
        for present in 0..1 << 10 {
            let offsets: Vec<i64> =
                (0..10).filter(|bit| present >> bit & 1 == 1).map(|bit| 5 + bit).collect();
            for count in [0, 1, 2, 3, 9, 10, i64::MAX] {
                let mut search = Search::new(5..15, count);
                let start = loop {
                    match search.step_back() {
                        Some(start) => break start,
                        None => offsets.iter().for_each(|offset| search.note(*offset)),
                    }
                };
                let read = offsets.iter().filter(|offset| **offset >= start).count();
                assert_eq!(read, offsets.len().min(count as usize), "{count} of {offsets:?}");
                assert!((5..=15).contains(&start));
            }
        }
    }
}
