//! Reads up to the current end offsets, and then stops.

use super::Consumer;
use crate::core::{Batch, ConsumerError, Isolation, TopicPartition};
use headwater_client::AdminClient;
use headwater_client::admin::{ListOffsets, OffsetSpec};
use std::collections::BTreeMap;
use std::time::Duration;

/// How often the positions are compared with the end offsets while no records arrive. A position can advance without
/// delivering records, because a log may end with transaction markers or aborted records.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Reads records up to the end offsets that the partitions had when [`Consumer::until_end`] was called.
#[derive(Debug)]
pub struct UntilEnd<'a> {
    consumer: &'a mut Consumer,
    /// The end offsets of the partitions that are not fully read yet.
    ends: BTreeMap<TopicPartition, i64>,
    /// Partitions that were paused because they reached their end offset and have newer records.
    paused: Vec<TopicPartition>,
}

impl Consumer {
    /// The partitions of a topic, e.g. to assign all of them.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// The topic does not exist, or no broker responds.
    pub async fn partitions(&self, topic: &str) -> Result<Vec<TopicPartition>, ConsumerError> {
        let admin = AdminClient::on(self.client().clone());
        let described = admin.describe_topics([topic.to_owned()]).await.into_values().next();
        let partitions = described.transpose()?.map(|topic| topic.partitions).unwrap_or_default();
        Ok(partitions.into_iter().map(|one| TopicPartition::new(topic, one.index)).collect())
    }

    /// Reads the assigned partitions up to their current end offsets. Later records are left for the consumer's next
    /// poll.
    ///
    /// ```no_run
    /// use headwater_consumer::{Consumer, ConsumerConfig, StartAt};
    ///
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let mut consumer = Consumer::new(ConsumerConfig::new("localhost:9092")?)?;
    /// let partitions = consumer.partitions("orders").await?;
    /// consumer.assign(partitions.into_iter().map(|partition| (partition, StartAt::Earliest)));
    /// let mut records = consumer.until_end().await?;
    /// while let Some(batch) = records.next_batch().await? {
    ///     for record in batch {
    ///         println!("{}: {:?}", record.offset(), record.value());
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// [`ConsumerError::NothingToRead`] if no partition is assigned, e.g. to a group member that has not polled yet.
    /// Otherwise the error of the first partition whose end offset could not be looked up.
    pub async fn until_end(&mut self) -> Result<UntilEnd<'_>, ConsumerError> {
        let partitions = self.assignment().into_keys();
        let partitions = partitions.map(|at| (at.key(), OffsetSpec::Latest));
        let partitions: BTreeMap<_, _> = partitions.collect();
        if partitions.is_empty() {
            return Err(ConsumerError::NothingToRead);
        }
        let read_committed = self.isolation == Isolation::ReadCommitted;
        let call = ListOffsets { partitions, read_committed, ..Default::default() };
        let mut ends = BTreeMap::new();
        for (key, listed) in AdminClient::on(self.client().clone()).list_offsets(call).await {
            ends.insert(TopicPartition::from(&key), listed?.offset.unwrap_or(0));
        }
        Ok(UntilEnd { consumer: self, ends, paused: Vec::new() })
    }
}

impl UntilEnd<'_> {
    /// Returns the next records of one partition, or `None` once all end offsets are reached. Marks the earlier records
    /// as processed, as [`Consumer::poll_batch`] does.
    ///
    /// Cancel-safe: dropping the future loses no record.
    ///
    /// # Errors
    /// As [`Consumer::poll_batch`].
    pub async fn next_batch(&mut self) -> Result<Option<Batch>, ConsumerError> {
        // Mark the previous batch as processed here, because no poll follows the last batch.
        self.consumer.mark_processed();
        loop {
            let positions = self.consumer.assignment();
            // Stop tracking partitions that have reached their end offset, and also revoked ones, because their new
            // owner reads them.
            self.ends.retain(|at, end| match positions.get(at) {
                Some(next) => next.is_none_or(|next| next < *end),
                None => false,
            });
            if self.ends.is_empty() {
                return Ok(None);
            }
            let batch = tokio::time::timeout(CHECK_INTERVAL, self.consumer.poll_batch());
            let Ok(batch) = batch.await else { continue };
            if let Some(batch) = self.within(batch?) {
                return Ok(Some(batch));
            }
        }
    }

    /// Returns the part of a batch before the end offset, and gives the rest back to the consumer.
    fn within(&mut self, batch: Batch) -> Option<Batch> {
        let partition = batch.source().clone();
        let end = self.ends.get(&partition).copied().unwrap_or(0);
        let count = batch.iter().take_while(|record| record.offset() < end).count();
        let Some(newer) = batch.get(count) else { return Some(batch) };
        // Return the newer records with `give_back`. A seek would wrongly mark the earlier records of this batch as
        // processed.
        let is_back =
            self.consumer.handle().change(|core| core.give_back(&partition, newer.offset()));
        if is_back && self.consumer.pause(&partition).is_ok() {
            self.paused.push(partition.clone());
        }
        let records: Vec<_> = batch.into_iter().take(count).collect();
        (!records.is_empty()).then(|| Batch::new(partition, records))
    }
}

impl Drop for UntilEnd<'_> {
    fn drop(&mut self) {
        for partition in &self.paused {
            // Ignore the error for a partition that was revoked meanwhile.
            let _ = self.consumer.resume(partition);
        }
    }
}
