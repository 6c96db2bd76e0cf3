//! Reads ranges of offsets, and ends.
//!
//! A range may end with a transaction's marker or with a gap of compaction. So the consumer's position tells the end,
//! and no record does.

use super::query::{Ranges, RecordQuery, size};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::AdminError;
use headwater_consumer::{
    Consumer, ConsumerError, Isolation, OffsetReset, Record, Settings, StartAt, TopicPartition,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// A fetch or a poll waits so long for records.
const WAIT_MS: u8 = 20;
/// A scan fails if no partition moves on for so long.
const STALL_MAX: Duration = Duration::from_secs(60);
const FETCH_BYTES_MAX: i32 = 8 << 20;
const PARTITION_BYTES_MAX: i32 = 2 << 20;
/// A plain page needs only a few records of each partition.
const GLANCE_BYTES_MAX: i32 = 128 << 10;
const BATCH_RECORDS_MAX: usize = 500;

pub(super) enum Pace {
    Glance,
    Bulk,
}

pub(super) struct Scan {
    consumer: Consumer,
    topic: Arc<str>,
    /// The offsets that are still to be read. No range is empty.
    left: Ranges,
    /// The time that the scan has waited since a partition moved on. A slow caller adds nothing to it.
    waited: Duration,
}

impl Scan {
    pub fn new(session: &Session, query: &RecordQuery, pace: Pace) -> Scan {
        let settings = Settings {
            // Retention may delete records during the scan.
            offset_reset: OffsetReset::Earliest,
            isolation: match query.is_committed_only {
                true => Isolation::ReadCommitted,
                false => Isolation::ReadUncommitted,
            },
            auto_commit_ms: None,
            fetch_max_wait_ms: WAIT_MS.into(),
            fetch_max_bytes: FETCH_BYTES_MAX,
            partition_fetch_bytes: match pace {
                Pace::Glance => GLANCE_BYTES_MAX,
                Pace::Bulk => PARTITION_BYTES_MAX,
            },
            poll_records_max: BATCH_RECORDS_MAX,
            ..Settings::default()
        };
        let consumer = Consumer::on(session.admin.client().with_own_connections(), settings);
        Scan {
            consumer,
            topic: query.topic.as_str().into(),
            left: Ranges::new(),
            waited: Duration::ZERO,
        }
    }

    pub fn begin(&mut self, mut ranges: Ranges) {
        ranges.retain(|_, range| !range.is_empty());
        let topic = &self.topic;
        let starts =
            ranges.iter().map(|(at, it)| ((Arc::clone(topic), *at), StartAt::Offset(it.start)));
        self.consumer.assign(starts);
        (self.left, self.waited) = (ranges, Duration::ZERO);
    }

    /// The next records of one partition, or `None` at the end. After a short wait the list may be empty.
    pub async fn next(&mut self) -> Outcome<Option<Vec<Record>>> {
        if self.left.is_empty() {
            return Ok(None);
        }
        let polled =
            timeout(Duration::from_millis(WAIT_MS.into()), self.consumer.poll_batch()).await;
        let Some(batch) = polled.ok().transpose().map_err(failure)? else {
            self.waited += Duration::from_millis(WAIT_MS.into());
            self.left.clone().into_keys().for_each(|partition| self.note_position(partition));
            return self.check_stall().map(|()| Some(Vec::new()));
        };
        let partition = batch.source().partition;
        let range = self.left.get(&partition).cloned().unwrap_or_default();
        self.note_position(partition);
        Ok(Some(batch.into_iter().filter(|record| range.contains(&record.offset())).collect()))
    }

    /// Reads no more of a partition.
    pub fn finish(&mut self, partition: i32) {
        self.left.remove(&partition);
        self.consumer.unassign(&TopicPartition::new(Arc::clone(&self.topic), partition));
    }

    pub fn offsets_left(&self) -> i64 {
        size(&self.left)
    }

    fn note_position(&mut self, partition: i32) {
        let at = TopicPartition::new(Arc::clone(&self.topic), partition);
        let position = self.consumer.handle().position(&at);
        let Some((range, position)) = self.left.get_mut(&partition).zip(position) else { return };
        if position > range.start {
            (range.start, self.waited) = (position, Duration::ZERO);
        }
        if range.is_empty() {
            self.finish(partition);
        }
    }

    fn check_stall(&self) -> Outcome<()> {
        let stalled = self.left.keys().next().filter(|_| self.waited > STALL_MAX);
        let Some(partition) = stalled else { return Ok(()) };
        let seconds = STALL_MAX.as_secs();
        Err(Failure::unavailable(format!("Partition {partition} gave no records for {seconds} s"))
            .remedy("Check its leader, or choose another partition."))
    }
}

fn failure(error: ConsumerError) -> Failure {
    match error {
        ConsumerError::Refused(refusal) => AdminError::Refused(refusal).into(),
        ConsumerError::Call(error) => error.into(),
        ConsumerError::Damaged { .. } => {
            Failure::unavailable(error).remedy("Read from an offset behind that batch.")
        }
        _ => Failure::unavailable(error),
    }
}
