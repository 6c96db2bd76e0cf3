//! Controls a consumer from other code while it is being polled.

use super::ack::{Ack, Committing};
use super::engine::Shared;
use super::meter::Meter;
use crate::core::{
    CommitId, CommittedOffset, ConsumerError, FetchOffsets, Record, StartAt, TopicPartition,
};
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, Refusal};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// All operations of a [`Consumer`](super::Consumer) except polling: for the callbacks of a
/// [`RebalanceListener`](super::RebalanceListener), for code that reads a stream, and for other tasks. Created by
/// [`Consumer::handle`](super::Consumer::handle); clones refer to the same consumer.
///
/// A handle does not keep its consumer alive. Once that is closed or dropped, commits fail with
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
    /// Commits all processed records: those delivered before the last poll, and those whose [`Ack`] is done. In a
    /// [`RebalanceListener`](super::RebalanceListener), that covers all records that were read.
    ///
    /// Await the result, or call [`Committing::in_background`]. Commits are applied in the order in which they were
    /// started.
    pub fn commit(&self) -> Committing {
        self.begin_commit(|core| core.commit())
    }

    /// Commits these offsets. Each is the offset of the next record to read.
    pub fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Committing {
        let offsets: BTreeMap<_, _> = offsets.into_iter().collect();
        self.begin_commit(|core| core.commit_offsets(offsets))
    }

    /// Moves a partition's position, and discards its prefetched records.
    ///
    /// Unfinished records before the new position still hold back commits. If one of their acks is dropped, the consumer
    /// goes back to that record, unless the seek went to a time, to the end, or forward by more than one offset.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`], or [`ConsumerError::NegativeOffset`].
    pub fn seek(&self, partition: &TopicPartition, to: StartAt) -> Result<(), ConsumerError> {
        self.change(|core| core.seek(partition, to))
    }

    /// Seeks to the record after a checkpoint. If the log loses the checkpoint's record later, the consumer notices that
    /// as it does for the records that it has read itself: see [`ConsumerError::Truncated`].
    ///
    /// Use it only after [`Verdict::Valid`](super::Verdict::Valid). After compaction a replica may not know the leader
    /// epoch of a removed record, and reports a truncation.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`]
    pub fn seek_after(
        &self,
        partition: &TopicPartition,
        checkpoint: &super::Checkpoint,
    ) -> Result<(), ConsumerError> {
        let (offset, epoch) = (checkpoint.next_offset(), checkpoint.leader_epoch().unwrap_or(-1));
        self.change(|core| core.seek_with_epoch(partition, offset, epoch))
    }

    /// Stops delivering a partition's records until [`ConsumerHandle::resume`].
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`]
    pub fn pause(&self, partition: &TopicPartition) -> Result<(), ConsumerError> {
        self.change(|core| core.pause(partition, true))
    }

    /// Resumes a paused partition.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`] if the partition is not assigned to this consumer.
    pub fn resume(&self, partition: &TopicPartition) -> Result<(), ConsumerError> {
        self.change(|core| core.pause(partition, false))
    }

    /// Keeps the next poll from marking this record as processed. See
    /// [`Consumer::ack_later`](super::Consumer::ack_later).
    pub fn ack_later(&self, record: &Record) -> Ack {
        Ack::new(&self.shared, record)
    }

    /// The assigned partitions, each with the offset of its next record, or `None` if that is not known yet.
    pub fn assignment(&self) -> BTreeMap<TopicPartition, Option<i64>> {
        self.shared.state.lock().core.assignment()
    }

    /// The offset of the next record of a partition; `None` where it is not known yet, or the
    /// partition is not assigned.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.shared.state.lock().core.position(partition)
    }

    /// A generation number that stays the same while a partition is read without interruption. It changes with each
    /// seek, and when the partition is revoked or lost and then assigned again. Before seeking back to retry records
    /// after lengthy processing, check that it is unchanged; otherwise another member may have committed past them.
    /// `None` if the partition is not assigned, or the last poll reported its revocation.
    pub fn reading(&self, partition: &TopicPartition) -> Option<u64> {
        self.shared.state.lock().core.reading(partition)
    }

    /// Whether a partition is stopped by an error, and needs a [`ConsumerHandle::seek`] to resume. A poll returns that
    /// error only once.
    pub fn needs_seek(&self, partition: &TopicPartition) -> bool {
        self.shared.state.lock().core.needs_seek(partition)
    }

    /// The number of records left to read in a partition, as of the last fetch response.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        self.shared.state.lock().core.lag(partition)
    }

    /// From this offset on, the consumer has skipped only transaction markers and aborted records since its last seek.
    pub fn compacted_end(&self, partition: &TopicPartition) -> i64 {
        self.shared.state.lock().core.compacted_end(partition)
    }

    /// The partitions that cannot be read now, each with its broker's last error. The consumer keeps retrying; a
    /// waiting program can use this to tell its user why. Most of these errors are brief and come from a leader change.
    pub fn refused_partitions(&self) -> BTreeMap<TopicPartition, Refusal> {
        self.shared.state.lock().core.refused_partitions()
    }

    /// The error from the coordinator's last response if it cannot serve the group, or `None`. The consumer keeps
    /// retrying. The error clears quickly after a broker restart, but persists until a repair if the group's
    /// `__consumer_offsets` partition is damaged.
    pub fn unserved_group(&self) -> Option<ConsumerError> {
        self.shared.state.lock().core.unserved_group().cloned()
    }

    /// A handle for reading the consumer's metrics.
    pub fn meter(&self) -> Meter {
        Meter { shared: Arc::clone(&self.shared) }
    }

    /// See [`Consumer::offsets_for_times`](super::Consumer::offsets_for_times).
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// Returns the error of the first partition whose lookup failed.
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

    /// The group's committed offsets; `None` for a partition without one.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`], or the error of the first partition that could not be looked up.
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
