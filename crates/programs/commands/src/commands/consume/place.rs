//! Where the consumer goes on after a batch: behind the last record that was printed. A group commits just
//! that.
//!
//! A reader may take many minutes for one batch (`| while read ...`). A group gives the partitions of a member
//! that does not poll for so long (`max.poll.interval.ms`) to others, and takes no offsets from it. So the member
//! checks in now and then.

use headwater_consumer::{Batch, Consumer, ConsumerError, StartAt, TopicPartition};
use std::time::Duration;

/// The longest time between two check-ins while a batch is being printed.
const CHECK_IN_EVERY_MAX: Duration = Duration::from_secs(60);

/// Check-ins within `max.poll.interval.ms`: a member that is held up may miss some of them.
const CHECK_INS_PER_POLL_INTERVAL: u64 = 5;

/// How long the consumer may take for what its group wants of it when the member checks in.
const CHECK_IN_TIME: Duration = Duration::from_millis(100);

/// How often a member checks in while a batch is being printed.
pub fn check_in_every(poll_interval_max_ms: u64) -> Duration {
    Duration::from_millis(poll_interval_max_ms / CHECK_INS_PER_POLL_INTERVAL)
        .min(CHECK_IN_EVERY_MAX)
}

/// The consumer's place in a batch that is being printed.
///
/// The command has one thread, so the consumer's own task changes nothing between two calls here that do not
/// await anything.
pub struct Place<'a> {
    batch: &'a Batch,
    /// The consumer would go on behind the batch, as after every poll. After a check-in it would go on inside.
    is_behind: bool,
    /// The reading that the batch belongs to, see [`ConsumerHandle::reading`]. `None` once another member has
    /// the partition, or had it meanwhile: the group may have committed more than was printed here.
    ///
    /// [`ConsumerHandle::reading`]: headwater_consumer::ConsumerHandle::reading
    reading: Option<u64>,
}

impl<'a> Place<'a> {
    /// The place right after the poll that gave the batch.
    pub fn behind(consumer: &Consumer, batch: &'a Batch) -> Self {
        let reading = consumer.handle().reading(batch.source());
        Self { batch, is_behind: true, reading }
    }

    /// Polls, which says that so many records of the batch are done, and that the member is alive. Says
    /// whether the rest of the batch is still this member's.
    ///
    /// # Errors
    /// As [`Consumer::poll_batch`].
    pub async fn check_in(
        &mut self,
        consumer: &mut Consumer,
        printed: usize,
    ) -> Result<bool, ConsumerError> {
        let Some(next) = self.batch.get(printed) else { return Ok(true) };
        self.go_to(consumer, next.offset())?;
        self.is_behind = false;
        let more = tokio::time::timeout(CHECK_IN_TIME, consumer.poll_batch()).await;
        let is_ours = self.is_ours(consumer);
        if let Ok(more) = more
            && let Some(first) = more?.first()
        {
            // These come again when there is room for them.
            go_to(consumer, first.source(), first.offset())?;
        }
        // The seek may have begun a new reading of this partition.
        self.reading = consumer.handle().reading(self.batch.source()).filter(|_| is_ours);
        Ok(is_ours)
    }

    /// Has the consumer go on behind the records that were printed. If `end` is reached, no more is read of
    /// the partition, while others are.
    ///
    /// # Errors
    /// As [`Consumer::seek`].
    pub fn settle(
        mut self,
        consumer: &Consumer,
        printed: usize,
        end: i64,
    ) -> Result<(), ConsumerError> {
        let next = match self.batch.get(printed) {
            Some(unseen) => unseen.offset(),
            None if self.is_behind => return Ok(()),
            None => self.batch.last().map_or(0, |last| last.offset().saturating_add(1)),
        };
        if self.go_to(consumer, next)? && next >= end {
            return unless_gone(consumer.pause(self.batch.source()));
        }
        Ok(())
    }

    /// Has the consumer go on at an offset of the batch. Says whether it does: not if another member has the
    /// partition or had it meanwhile, because that would take back offsets that the other one has committed.
    fn go_to(&mut self, consumer: &Consumer, offset: i64) -> Result<bool, ConsumerError> {
        if !self.is_ours(consumer) {
            self.reading = None;
            return Ok(false);
        }
        let source = self.batch.source();
        go_to(consumer, source, offset)?;
        self.reading = consumer.handle().reading(source);
        Ok(true)
    }

    fn is_ours(&self, consumer: &Consumer) -> bool {
        self.reading.is_some() && consumer.handle().reading(self.batch.source()) == self.reading
    }
}

fn go_to(
    consumer: &Consumer,
    partition: &TopicPartition,
    offset: i64,
) -> Result<(), ConsumerError> {
    unless_gone(consumer.seek(partition, StartAt::Offset(offset)))
}

/// A partition that has gone to another member is read there, from the last commit on.
fn unless_gone(outcome: Result<(), ConsumerError>) -> Result<(), ConsumerError> {
    match outcome {
        Err(ConsumerError::NotAssigned { .. }) => Ok(()),
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_broker::{Broker, BrokerOptions};
    use headwater_client::{Client, ClientConfig, parse_bootstrap};
    use headwater_consumer::{GroupSettings, OffsetReset, Settings};
    use headwater_producer::{Producer, ProducerConfig, Record};

    #[test]
    fn a_member_checks_in_several_times_within_its_poll_interval() {
        assert_eq!(check_in_every(30_000), Duration::from_secs(6));
        assert_eq!(check_in_every(299_999), Duration::from_millis(59_999));
        assert_eq!(check_in_every(300_000), Duration::from_secs(60));
        assert_eq!(check_in_every(u64::MAX), Duration::from_secs(60));
    }

    #[tokio::test]
    async fn a_member_that_checks_in_commits_what_was_printed_and_goes_on_there() {
        let broker = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
        let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
        for value in [b"0", b"1", b"2", b"3", b"4"] {
            drop(producer.send(Record::to("t").partition(0).value(value)).await.unwrap());
        }
        producer.flush().await;
        let client = Client::new(ClientConfig::new(parse_bootstrap(&broker.bootstrap()).unwrap()));
        let settings = Settings {
            group: Some(GroupSettings::new("g")),
            offset_reset: OffsetReset::Earliest,
            auto_commit_ms: None,
            ..Default::default()
        };
        let mut consumer = Consumer::on(client, settings);
        consumer.subscribe(["t"]).unwrap();
        let handle = consumer.handle();
        let source = TopicPartition::new("t", 0);
        let committed = async || {
            handle.commit().await.unwrap();
            let committed = handle.committed([source.clone()]).await.unwrap();
            committed[&source].as_ref().map(|place| place.offset)
        };

        let batch = consumer.poll_batch().await.unwrap();
        assert_eq!(batch.len(), 5);
        let mut place = Place::behind(&consumer, &batch);
        for printed in [2, 4] {
            assert!(place.check_in(&mut consumer, printed).await.unwrap());
            assert_eq!(committed().await, i64::try_from(printed).ok());
        }
        place.settle(&consumer, 5, i64::MAX).unwrap();
        assert_eq!(handle.position(&source), Some(5), "the rest was printed after the last poll");
        assert_eq!(committed().await, Some(5));

        // The group takes the partition away and gives it back.
        handle.seek(&source, StartAt::Offset(0)).unwrap();
        let batch = consumer.poll_batch().await.unwrap();
        let mut place = Place::behind(&consumer, &batch);
        consumer.unsubscribe();
        consumer.subscribe(["t"]).unwrap();
        while handle.position(&source).is_none() {
            let _ = tokio::time::timeout(CHECK_IN_TIME, consumer.poll_batch()).await;
        }
        let position = handle.position(&source);
        assert!(!place.check_in(&mut consumer, 2).await.unwrap(), "it may have been another's");
        place.settle(&consumer, 3, i64::MAX).unwrap();
        assert_eq!(handle.position(&source), position);
        broker.shutdown().await.unwrap();
    }
}
