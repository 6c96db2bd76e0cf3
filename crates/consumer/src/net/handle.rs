//! What may be done with a consumer from elsewhere while it is read from.

use super::ack::{Ack, Committing};
use super::engine::Shared;
use super::meter::Meter;
use crate::core::{
    CommitId, CommittedOffset, ConsumerError, FetchOffsets, Record, StartAt, TopicPartition,
};
use headwater_client::AdminClient;
use headwater_client::core::Refusal;
use headwater_client::core::admin::{ListOffsets, OffsetSpec, PartitionKey};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Everything that can be done with a [`Consumer`](super::Consumer) but reading: for the callbacks of a
/// [`RebalanceListener`](super::RebalanceListener), for code that reads a stream, and for other tasks.
/// Made by [`Consumer::handle`](super::Consumer::handle); clones are of the same consumer.
///
/// A handle keeps no consumer alive: once that is closed or dropped, commits come to
/// [`ConsumerError::Closed`].
///
/// ```no_run
/// # async fn work(_: headwater_consumer::Record) {}
/// # async fn example(mut consumer: headwater_consumer::Consumer) {
/// let handle = consumer.handle();
/// tokio::spawn(async move {
///     let mut every = tokio::time::interval(std::time::Duration::from_secs(1));
///     loop {
///         every.tick().await;
///         // What is still worked on is not committed.
///         if let Err(error) = handle.commit().await {
///             eprintln!("not committed: {error}");
///         }
///     }
/// });
/// while let Ok(record) = consumer.poll_one().await {
///     work(record).await;
/// }
/// # }
/// ```
#[derive(Clone)]
pub struct ConsumerHandle {
    pub(super) shared: Arc<Shared>,
}

impl ConsumerHandle {
    /// Commits everything that is done: records that were given out before the last poll, and those
    /// whose [`Ack`] says so. In a [`RebalanceListener`](super::RebalanceListener) that is all that was
    /// read.
    ///
    /// Await it to know that the group has it, or let it go its way
    /// ([`Committing::in_background`]); commits arrive in the order in which they were begun.
    pub fn commit(&self) -> Committing {
        self.begin_commit(|core| core.commit())
    }

    /// Commits these offsets: of each partition that of the next record to read.
    pub fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Committing {
        let offsets: BTreeMap<_, _> = offsets.into_iter().collect();
        self.begin_commit(|core| core.commit_offsets(offsets))
    }

    /// Goes on elsewhere in a partition. Records that were fetched already are not given out any more.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`], or [`ConsumerError::NegativeOffset`].
    pub fn seek(&self, partition: &TopicPartition, to: StartAt) -> Result<(), ConsumerError> {
        self.change(|core| core.seek(partition, to))
    }

    /// Gives no records of a partition until [`ConsumerHandle::resume`].
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`]
    pub fn pause(&self, partition: &TopicPartition) -> Result<(), ConsumerError> {
        self.change(|core| core.pause(partition, true))
    }

    /// Gives records of a paused partition again.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`]
    pub fn resume(&self, partition: &TopicPartition) -> Result<(), ConsumerError> {
        self.change(|core| core.pause(partition, false))
    }

    /// Says that a record is worked on beyond the next poll, see
    /// [`Consumer::ack_later`](super::Consumer::ack_later).
    pub fn ack_later(&self, record: &Record) -> Ack {
        Ack::new(&self.shared, record)
    }

    /// The partitions, with the offset of the next record where it is known.
    pub fn assignment(&self) -> BTreeMap<TopicPartition, Option<i64>> {
        self.shared.state.lock().core.assignment()
    }

    /// The offset of the next record of a partition; `None` where it is not known yet, or the
    /// partition is not assigned.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.shared.state.lock().core.position(partition)
    }

    /// Names the present reading of a partition. A program that works on a batch for long compares the number
    /// before it seeks back into the batch: if the number has changed, the group may have committed more than
    /// the program knows. Each seek changes the number, and so does the group when it takes the partition
    /// away and gives it back. `None` if the partition is not assigned, or the last poll has said that it
    /// goes to another member.
    pub fn reading(&self, partition: &TopicPartition) -> Option<u64> {
        self.shared.state.lock().core.reading(partition)
    }

    /// Whether an error has stopped a partition until [`ConsumerHandle::seek`]. A poll tells that error only once.
    pub fn needs_seek(&self, partition: &TopicPartition) -> bool {
        self.shared.state.lock().core.needs_seek(partition)
    }

    /// How many records there are still to read in a partition, as of the last answer.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        self.shared.state.lock().core.lag(partition)
    }

    /// The partitions that cannot be read now, with the last answer of their broker. The consumer goes on
    /// trying, so a program that waits can tell its user why. Most refusals last for a moment only, while
    /// a partition gets another leader.
    pub fn refused_partitions(&self) -> BTreeMap<TopicPartition, Refusal> {
        self.shared.state.lock().core.refused_partitions()
    }

    /// Why the group's coordinator does not serve the group now, as of its last answer; `None` while it
    /// does. The consumer goes on trying. This lasts for a moment while a broker starts, and until a repair
    /// where the group's partition of `__consumer_offsets` is damaged.
    pub fn unserved_group(&self) -> Option<ConsumerError> {
        self.shared.state.lock().core.unserved_group().cloned()
    }

    /// Reads what the consumer has counted.
    pub fn meter(&self) -> Meter {
        Meter { shared: Arc::clone(&self.shared) }
    }

    /// See [`Consumer::offsets_for_times`](super::Consumer::offsets_for_times).
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// The first partition that could not be looked up.
    pub async fn offsets_for_times(
        &self,
        times: impl IntoIterator<Item = (TopicPartition, i64)>,
    ) -> Result<BTreeMap<TopicPartition, Option<i64>>, ConsumerError> {
        let partitions = times.into_iter().map(|(partition, ms)| {
            let key = PartitionKey::new(&*partition.topic, partition.partition);
            (key, OffsetSpec::Timestamp(ms))
        });
        let call = ListOffsets { partitions: partitions.collect(), ..Default::default() };
        let found = AdminClient::on(self.shared.client.clone()).list_offsets(call).await;
        let found = found.into_iter().map(|(key, listed)| {
            let listed = listed?;
            Ok((TopicPartition::new(key.topic, key.partition), listed.offset))
        });
        found.collect()
    }

    /// What the group has committed; `None` where it has nothing.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`], or the first partition that could not be looked up.
    pub async fn committed(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, Option<CommittedOffset>>, ConsumerError> {
        let group = self.shared.group().ok_or(ConsumerError::NoGroup)?.to_owned();
        let partitions = partitions.into_iter();
        let partitions = partitions.map(|at| PartitionKey::new(&*at.topic, at.partition)).collect();
        let found = self.shared.client.run(FetchOffsets { group, partitions }).await;
        let found = found
            .into_iter()
            .map(|(key, offset)| Ok((TopicPartition::new(key.topic, key.partition), offset?)));
        found.collect()
    }

    pub(super) fn begin_commit(
        &self,
        begin: impl FnOnce(&mut crate::core::Consumer) -> Result<CommitId, ConsumerError>,
    ) -> Committing {
        let mut state = self.shared.state.lock();
        if state.finished {
            return Committing { outcome: Err(ConsumerError::Closed) };
        }
        let outcome = begin(&mut state.core).map(|id| {
            let (sender, receiver) = oneshot::channel();
            state.commits.insert(id, sender);
            receiver
        });
        drop(state);
        self.shared.changed.notify_one();
        Committing { outcome }
    }

    pub(super) fn change<T>(&self, change: impl FnOnce(&mut crate::core::Consumer) -> T) -> T {
        let changed = change(&mut self.shared.state.lock().core);
        self.shared.changed.notify_one();
        changed
    }
}

impl std::fmt::Debug for ConsumerHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let assignment = self.assignment();
        f.debug_struct("ConsumerHandle").field("assignment", &assignment).finish_non_exhaustive()
    }
}
