//! Reads ranges of offsets, and ends.
//!
//! A range may end with a transaction's marker or with a gap of compaction. So the consumer's position tells the end,
//! and no record does.

use super::leaders::{LOOK_EVERY, Leaders, require_same};
use super::query::{Ranges, RecordQuery, size};
use super::record::Record;
use crate::failure::{Failure, Outcome};
use crate::memory::buffer_bytes;
use crate::session::Session;
use headwater_client::{AdminClient, AdminError};
use headwater_consumer::{
    Consumer, ConsumerError, Isolation, OffsetReset, Settings, StartAt, TopicPartition,
};
use headwater_types::TopicId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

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
    admin: AdminClient,
    topic: Arc<str>,
    id: TopicId,
    /// The partitions that the scan has given up, because they have no leader.
    pub offline: BTreeSet<i32>,
    /// The time of the last look at the leaders.
    looked: Instant,
    /// The offsets that are still to be read. No range is empty.
    left: Ranges,
    /// The time that the scan has waited since a partition moved on. A slow caller adds nothing to it.
    waited: Duration,
}

impl Scan {
    pub fn new(session: &Session, query: &RecordQuery, id: TopicId, pace: Pace) -> Scan {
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
            prefetch_bytes: buffer_bytes(Settings::default().prefetch_bytes),
            poll_records_max: BATCH_RECORDS_MAX,
            ..Settings::default()
        };
        let consumer = Consumer::on(session.admin.client().with_own_connections(), settings);
        Scan {
            consumer,
            admin: session.admin.clone(),
            topic: query.topic.as_str().into(),
            id,
            offline: BTreeSet::new(),
            looked: Instant::now(),
            left: Ranges::new(),
            waited: Duration::ZERO,
        }
    }

    /// Begins a scan that needs all its partitions. The caller reads it with [`Scan::next_of_all`].
    pub async fn of_all(session: &Session, query: &RecordQuery, pace: Pace) -> Outcome<Scan> {
        let span = query.span(session).await?;
        let mut scan = Scan::new(session, query, span.id, pace);
        scan.offline.extend(span.offline.keys());
        scan.begin(span.online);
        Ok(scan)
    }

    /// As [`Scan::next`], but a partition without a leader is a failure.
    pub async fn next_of_all(&mut self) -> Outcome<Option<Vec<Record>>> {
        let Some(partition) = self.offline.first() else { return self.next().await };
        Err(Failure::unavailable(format!("Partition {partition} has no leader"))
            .remedy("Start its brokers, or choose another partition."))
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
            if self.waited >= LOOK_EVERY && self.looked.elapsed() >= LOOK_EVERY {
                self.look().await?;
            }
            return self.check_stall().map(|()| Some(Vec::new()));
        };
        // The consumer follows the name, also to a new topic.
        if self.admin.client().cluster().topic(&self.topic).is_some_and(|it| it.id != self.id) {
            self.look().await?;
        }
        let partition = batch.source().partition;
        let range = self.left.get(&partition).cloned().unwrap_or_default();
        self.note_position(partition);
        let records = batch.into_iter().filter(|record| range.contains(&record.offset()));
        Ok(Some(records.map(Record::new).collect()))
    }

    /// Reads no more of a partition.
    pub fn finish(&mut self, partition: i32) {
        self.left.remove(&partition);
        self.consumer.unassign(&TopicPartition::new(Arc::clone(&self.topic), partition));
    }

    pub fn offsets_left(&self) -> i64 {
        size(&self.left)
    }

    /// Gives up the partitions without a leader, and fails if the topic is gone.
    async fn look(&mut self) -> Outcome<()> {
        let Leaders { id, offline, .. } = Leaders::of(&self.admin, &self.topic, None).await?;
        self.looked = Instant::now();
        for partition in offline {
            if self.left.contains_key(&partition) {
                self.offline.insert(partition);
                self.finish(partition);
            }
        }
        require_same(self.id, id)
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
        Err(Failure::unavailable(format!(
            "Partition {partition} returned no records for {seconds} s"
        ))
        .remedy("Check its leader, or choose another partition."))
    }
}

fn failure(error: ConsumerError) -> Failure {
    match error {
        ConsumerError::Refused(refusal) => AdminError::Refused(refusal).into(),
        ConsumerError::Call(error) => error.into(),
        ConsumerError::Damaged { .. } => {
            Failure::unavailable(error).remedy("Read from an offset after that batch.")
        }
        _ => Failure::unavailable(error),
    }
}
