//! The public API of the async consumer.

use super::ack::{Ack, Committing};
use super::config::ConsumerConfig;
use super::engine::{Callbacks, Shared, run};
use super::handle::ConsumerHandle;
use super::listener::{Listener, RebalanceListener};
use super::meter::Meter;
use super::pacer::Pacer;
use super::polling::{Event, PollGuard, Polled, StopAt};
use super::rebalance::Hook;
use super::stream::Records;
use crate::core::{
    Batch, CommittedOffset, ConsumerError, Isolation, Pattern, Rebalance, Record, Settings,
    StartAt, TopicPartition, Topics,
};
use headwater_client::internal::BrokerMeter;
use headwater_client::{Client, ConfigError, GroupMember, Security, environment};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use tokio::runtime::Handle;
use tracing::Instrument;

/// Reads records, by assignment or as a member of a group.
///
/// Most services need only [`Consumer::work`]. This example polls instead:
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use headwater_consumer::{Consumer, ConsumerConfig};
///
/// let config = ConsumerConfig::new("localhost:9092")?.group("billing");
/// let mut consumer = Consumer::new(config)?;
/// consumer.subscribe(["orders"])?;
/// loop {
///     for record in consumer.poll_batch().await? {
///         println!("{}: {:?}", record.offset(), record.value());
///     }
/// }
/// # }
/// ```
///
/// Polling again marks the earlier records as processed. Their offsets are then committed every
/// `auto.commit.interval.ms`, and their partitions may move to other members. Use an [`Ack`] for work that outlasts the
/// next poll.
///
/// The consumer sends its heartbeats on the same runtime's threads as your code, so polls yield to the runtime every
/// 10 ms. If your code computes or blocks for seconds between two polls, run it in [`tokio::task::block_in_place`] or
/// `spawn_blocking`, or the group may consider the member dead.
///
/// Dropping a consumer never blocks: it leaves its group in the background, as long as the runtime
/// runs. [`Consumer::shutdown`] waits for that, and for the last commit.
pub struct Consumer {
    pub(super) handle: ConsumerHandle,
    pub(super) listener: Option<Listener>,
    pub(super) hook: Hook,
    pub(super) pacer: Pacer,
    /// The assigned partitions, as last reported to the listener.
    pub(super) reported_assignment: BTreeSet<TopicPartition>,
    /// Whether a poll is in progress: the core has seen `begin_poll`, but not yet `end_poll`.
    pub(super) waiting: bool,
    pub(super) records_max: usize,
    pub(super) isolation: Isolation,
}

impl Consumer {
    /// Creates a consumer on the current tokio runtime. It has no partitions and no connections yet.
    ///
    /// # Errors
    /// The settings are invalid, or there is no tokio runtime.
    pub fn new(config: ConsumerConfig) -> Result<Self, ConfigError> {
        Self::with_security(config, Security::default())
    }

    /// Creates a consumer that uses TLS, SASL or both.
    ///
    /// # Errors
    /// As [`Consumer::new`].
    pub fn with_security(config: ConsumerConfig, security: Security) -> Result<Self, ConfigError> {
        Self::start(config, security, Callbacks::NonBlocking)
    }

    /// Creates a consumer from client properties, including those of [`Security`].
    ///
    /// # Errors
    /// The same errors as [`Security::with_config`] and [`Consumer::new`].
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) =
            Security::with_config(properties, ConsumerConfig::from_properties)?;
        Self::with_security(config, security)
    }

    pub(super) fn start(
        config: ConsumerConfig,
        security: Security,
        callbacks: Callbacks,
    ) -> Result<Self, ConfigError> {
        config.check()?;
        Handle::try_current().map_err(|_| ConfigError::NoRuntime)?;
        let client = Client::with_security(config.client, security);
        BrokerMeter::of(&client).log_failures();
        Ok(Self::start_on(client, config.settings, callbacks))
    }

    /// A consumer that shares an existing client's metadata. Must be called within a tokio runtime.
    pub fn on(client: Client, settings: Settings) -> Self {
        Self::start_on(client, settings, Callbacks::NonBlocking)
    }

    fn start_on(client: Client, mut settings: Settings, callbacks: Callbacks) -> Self {
        if settings.seed == 0 {
            settings.seed = environment::seed().max(1);
        }
        if settings.began_ms == 0 {
            let today = environment::wall_time();
            let today_ms = i64::try_from(today.as_millis()).unwrap_or(i64::MAX);
            settings.began_ms = today_ms.saturating_sub_unsigned(client.now_ms());
        }
        let (records_max, seed) = (settings.poll_records_max.max(1), settings.seed);
        let isolation = settings.isolation;
        let shared = Arc::new(Shared::new(client, settings, callbacks));
        // Include the seed in the span, so that log lines from different consumers in one process can be told apart.
        let span = tracing::debug_span!("consumer", group = shared.group(), seed);
        tokio::spawn(run(Arc::clone(&shared)).instrument(span));
        Self {
            handle: ConsumerHandle { shared },
            listener: None,
            hook: Hook::default(),
            pacer: Pacer::default(),
            reported_assignment: BTreeSet::new(),
            waiting: false,
            records_max,
            isolation,
        }
    }

    /// A handle for all operations except polling. Use it from other tasks, or while a stream borrows the consumer.
    pub fn handle(&self) -> ConsumerHandle {
        self.handle.clone()
    }

    /// The underlying client.
    pub fn client(&self) -> &Client {
        &self.handle.shared.client
    }

    /// Subscribes to these topics, whose partitions the group then assigns. Replaces any earlier subscription or
    /// assignment.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`] if the consumer has no `group.id`.
    pub fn subscribe(
        &mut self,
        topics: impl IntoIterator<Item = impl Into<Arc<str>>>,
    ) -> Result<(), ConsumerError> {
        self.subscribe_to(Topics::Names(topics.into_iter().map(Into::into).collect()))
    }

    /// Subscribes to all current and future topics whose whole name matches a regular expression.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`], or [`ConsumerError::Pattern`] if the pattern is invalid.
    pub fn subscribe_pattern(&mut self, pattern: &str) -> Result<(), ConsumerError> {
        self.subscribe_to(Topics::Pattern(Pattern::new(pattern)?))
    }

    fn subscribe_to(&mut self, topics: Topics) -> Result<(), ConsumerError> {
        let now_ms = self.handle.shared.client.now_ms();
        self.handle.change(|core| core.subscribe(now_ms, topics))
    }

    /// Manually assigns exactly these partitions. It releases the earlier ones as [`Consumer::unsubscribe`] does.
    pub fn assign(
        &mut self,
        partitions: impl IntoIterator<Item = (impl Into<TopicPartition>, StartAt)>,
    ) {
        let partitions: Vec<_> =
            partitions.into_iter().map(|(partition, start)| (partition.into(), start)).collect();
        self.release_all();
        self.handle.change(|core| core.assign(partitions));
    }

    /// Adds partitions to the manual assignment; the existing ones keep their fetched records. Any subscription ends.
    pub fn assign_more(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>) {
        let partitions: Vec<_> = partitions.into_iter().collect();
        if !self.handle.shared.state.lock().core.is_assigned() {
            self.release_all();
        }
        self.handle.change(|core| core.assign_more(partitions));
    }

    /// Removes a manually assigned partition, without a commit. It has no effect on a subscription.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.handle.change(|core| core.unassign(partition));
    }

    /// Releases all partitions and leaves the group. With auto-commit, it commits first. Unless the consumer uses acks,
    /// all records of the last poll count as processed. It does not wait for open acks.
    pub fn unsubscribe(&mut self) {
        self.release_all();
        self.handle.change(|core| core.unsubscribe());
    }

    /// Sets the listener for assigned, revoked and lost partitions.
    pub fn on_rebalance(&mut self, listener: impl RebalanceListener) {
        self.listener = Some(Listener::new(listener));
    }

    /// Returns up to `max.poll.records` records of one partition, and marks all earlier records as processed.
    ///
    /// Cancel-safe: if dropped early, no record is lost.
    ///
    /// # Errors
    /// Any error that prevents reading; the next call continues with the other partitions.
    /// [`ConsumerError::NothingToRead`] without a subscription or assignment. A missing topic is not an error for a
    /// group member, which logs a warning and waits for it.
    pub async fn poll_batch(&mut self) -> Result<Batch, ConsumerError> {
        loop {
            if let Some(batch) = self.poll_until(StopAt::Nothing).await?.into_batch() {
                return Ok(batch);
            }
        }
    }

    /// As [`Consumer::poll_batch`], but also reports each time that the consumer reaches the end of a partition, even
    /// of an empty one. This is librdkafka's `enable.partition.eof`.
    ///
    /// Cancel-safe: if dropped early, no record or event is lost.
    ///
    /// # Errors
    /// As [`Consumer::poll_batch`].
    pub async fn poll_event(&mut self) -> Result<Event, ConsumerError> {
        loop {
            if let Polled::Event(event) = self.poll_until(StopAt::PartitionEnd).await? {
                return Ok(event);
            }
        }
    }

    /// As [`Consumer::poll_batch`], but returns `None` if partitions are being revoked or were lost. The consumer keeps
    /// revoked partitions until another poll method is called, so the caller can end its transaction first.
    ///
    /// Cancel-safe: if dropped early, no record is lost.
    ///
    /// # Errors
    /// As [`Consumer::poll_batch`].
    pub async fn poll_until_revoked(&mut self) -> Result<Option<Batch>, ConsumerError> {
        Ok(self.poll_until(StopAt::Revocation).await?.into_batch())
    }

    async fn poll_until(&mut self, stop_at: StopAt) -> Result<Polled, ConsumerError> {
        let waiting = PollGuard(self);
        let records_max = waiting.0.records_max;
        poll_fn(|cx| waiting.0.poll_next(cx, records_max, stop_at)).await
    }

    /// The group metadata for committing this consumer's offsets in a transaction. Waits while the group is
    /// rebalancing.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// [`ConsumerError::Rebalanced`] if the partitions were lost since a poll last returned records: abort the
    /// transaction. [`ConsumerError::NoGroup`] without a `group.id`.
    pub async fn group_member(&mut self) -> Result<GroupMember, ConsumerError> {
        poll_fn(|cx| {
            let mut state = self.handle.shared.state.lock();
            let member =
                if state.finished { Err(ConsumerError::Closed) } else { state.core.group_member() };
            state.awaits_member = matches!(member, Ok(None)).then(|| cx.waker().clone());
            member.transpose().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Seeks back after an aborted transaction. Does nothing if the partitions were lost since a poll last returned
    /// records, because they then resume at the committed offsets.
    pub fn seek_unless_lost(&self, positions: impl IntoIterator<Item = (TopicPartition, StartAt)>) {
        self.handle.change(|core| core.seek_unless_lost(positions));
    }

    /// Seeks to the committed offsets after a transaction whose outcome is unknown. The coordinator returns them once
    /// the transaction has ended. A partition without a committed offset uses its entry in `offsets`, regardless of
    /// `auto.offset.reset`.
    pub fn seek_to_committed_or(&self, offsets: impl IntoIterator<Item = (TopicPartition, i64)>) {
        self.handle.change(|core| core.seek_to_committed_or(offsets));
    }

    /// Returns the configured `isolation.level`.
    pub fn isolation(&self) -> Isolation {
        self.isolation
    }

    /// Whether the consumer has a group and `enable.auto.commit`.
    pub fn is_auto_commit_enabled(&self) -> bool {
        self.handle.shared.state.lock().core.is_auto_commit_enabled()
    }

    /// Returns the next record, and marks the previous one as processed.
    ///
    /// Cancel-safe: if dropped early, no record is lost.
    ///
    /// # Errors
    /// As [`Consumer::poll_batch`].
    pub async fn poll_one(&mut self) -> Result<Record, ConsumerError> {
        let waiting = PollGuard(self);
        poll_fn(|cx| waiting.0.poll_record(cx)).await
    }

    /// The records as a stream. Polling for the next one marks the earlier ones as processed. For parallel processing,
    /// use [`Records::with_acks`].
    pub fn records(&mut self) -> Records<'_> {
        Records::new(self)
    }

    /// Keeps a record in progress beyond the next poll: nothing is committed past it until [`Ack::done`]. Any task may
    /// complete acks, in any order. Dropping one instead makes the consumer read the record again.
    ///
    /// Call this before the next poll or commit, which would mark the record as processed. The [`Ack`] has no effect if
    /// the record's partition has moved to another member.
    ///
    /// ```no_run
    /// # async fn work(_: headwater_consumer::Record) {}
    /// # async fn example(mut consumer: headwater_consumer::Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// use std::sync::Arc;
    /// use tokio::sync::Semaphore;
    ///
    /// // So many records at a time: the consumer would fetch more for as long as there is memory.
    /// let places = Arc::new(Semaphore::new(100));
    /// loop {
    ///     let place = Arc::clone(&places).acquire_owned().await?;
    ///     let record = consumer.poll_one().await?;
    ///     let ack = consumer.ack_later(&record);
    ///     tokio::spawn(async move {
    ///         work(record).await;
    ///         ack.done();
    ///         drop(place);
    ///     });
    /// }
    /// # }
    /// ```
    pub fn ack_later(&self, record: &Record) -> Ack {
        self.handle.ack_later(record)
    }

    /// Commits the offsets of all records that were read. In each partition, it stops before the first record with an
    /// outstanding [`Ack`]. Await the result, or call [`Committing::in_background`]. Commits are applied in the order
    /// in which they were started.
    pub fn commit(&mut self) -> Committing {
        self.handle.begin_commit(|core| {
            core.mark_processed();
            core.commit()
        })
    }

    /// Commits these offsets. Each is the offset of the next record to read.
    pub fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Committing {
        self.handle.commit_offsets(offsets)
    }

    /// Moves a partition's position. See [`ConsumerHandle::seek`].
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`]
    pub fn seek(&self, partition: &TopicPartition, to: StartAt) -> Result<(), ConsumerError> {
        self.handle.seek(partition, to)
    }

    /// Stops delivering a partition's records until [`Consumer::resume`].
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`]
    pub fn pause(&self, partition: &TopicPartition) -> Result<(), ConsumerError> {
        self.handle.pause(partition)
    }

    /// Resumes a paused partition.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`]
    pub fn resume(&self, partition: &TopicPartition) -> Result<(), ConsumerError> {
        self.handle.resume(partition)
    }

    /// The assigned partitions, each with the offset of its next record if that is known.
    pub fn assignment(&self) -> BTreeMap<TopicPartition, Option<i64>> {
        self.handle.assignment()
    }

    /// The number of records left to read in a partition, as of the last fetch response.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        self.handle.lag(partition)
    }

    /// A handle for reading the consumer's metrics from anywhere, even while the consumer is polling.
    ///
    /// ```no_run
    /// # fn example(consumer: &headwater_consumer::Consumer) {
    /// let meter = consumer.meter();
    /// // The body of an answer to Prometheus.
    /// let page = move || meter.metrics().to_string();
    /// # }
    /// ```
    pub fn meter(&self) -> Meter {
        self.handle.meter()
    }

    /// For each partition, the first offset whose timestamp is at least the given one, in milliseconds since 1970;
    /// `None` if there is no such record. The partitions need not be assigned.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// The error of the first partition that could not be looked up.
    pub async fn offsets_for_times(
        &self,
        times: impl IntoIterator<Item = (TopicPartition, i64)>,
    ) -> Result<BTreeMap<TopicPartition, Option<i64>>, ConsumerError> {
        self.handle.offsets_for_times(times).await
    }

    /// The group's committed offsets; `None` for a partition without one.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// Returns [`ConsumerError::NoGroup`], or the error of the first partition whose lookup failed.
    pub async fn committed(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, Option<CommittedOffset>>, ConsumerError> {
        self.handle.committed(partitions).await
    }

    /// Prepares for a call that releases all partitions at once.
    fn release_all(&mut self) {
        self.handle.shared.state.lock().core.mark_processed_without_acks();
        self.revoke_all(Rebalance::Lost);
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.handle.shared.state.lock().core.close();
        self.handle.shared.changed.notify_one();
    }
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer").field("assignment", &self.assignment()).finish_non_exhaustive()
    }
}
