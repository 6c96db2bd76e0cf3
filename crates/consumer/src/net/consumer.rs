//! The public API of the async consumer.

use super::ack::{Ack, Committing};
use super::config::ConsumerConfig;
use super::engine::{Callbacks, Shared, run};
use super::handle::ConsumerHandle;
use super::listener::{Listener, RebalanceListener};
use super::meter::Meter;
use super::stream::Records;
use crate::core::{
    Batch, CommittedOffset, ConsumerError, Isolation, Next, Pattern, Rebalance, Record, Settings,
    StartAt, TopicPartition, Topics,
};
use headwater_client::core::GroupMember;
use headwater_client::{Client, ConfigError, Security, environment};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::runtime::Handle;
use tracing::Instrument;

/// Reads records, by assignment or as a member of a group.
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
/// The consumer sends its heartbeats on the same runtime's threads as your code. Run work that computes or blocks for
/// seconds in [`tokio::task::block_in_place`] or `spawn_blocking`, or the group may consider the member dead.
///
/// Dropping a consumer never blocks: it leaves its group in the background, as long as the runtime
/// runs. [`Consumer::close`] waits for that, and for the last commit.
pub struct Consumer {
    handle: ConsumerHandle,
    listener: Option<Listener>,
    /// The assigned partitions, as last reported to the listener.
    reported_assignment: BTreeSet<TopicPartition>,
    /// Whether a poll is in progress: the core has seen `begin_poll`, but not yet `end_poll`.
    waiting: bool,
    records_max: usize,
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

    /// Manually assigns exactly these partitions. Records that were read earlier count as processed.
    pub fn assign(
        &mut self,
        partitions: impl IntoIterator<Item = (impl Into<TopicPartition>, StartAt)>,
    ) {
        let partitions: Vec<_> =
            partitions.into_iter().map(|(partition, start)| (partition.into(), start)).collect();
        self.revoke_all();
        self.handle.change(|core| core.assign(partitions));
    }

    /// Adds partitions to the manual assignment; the existing ones keep their fetched records. Any subscription ends.
    pub fn assign_more(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>) {
        let partitions: Vec<_> = partitions.into_iter().collect();
        if !self.handle.shared.state.lock().core.is_assigned() {
            self.revoke_all();
        }
        self.handle.change(|core| core.assign_more(partitions));
    }

    /// Removes a manually assigned partition, without a commit. It has no effect on a subscription.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.handle.change(|core| core.unassign(partition));
    }

    /// Releases all partitions and leaves the group. Records that were read count as processed, and are committed first
    /// if auto-commit is on.
    pub fn unsubscribe(&mut self) {
        self.revoke_all();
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
        let waiting = PollGuard(self);
        let records_max = waiting.0.records_max;
        poll_fn(|cx| waiting.0.poll_records(cx, records_max)).await
    }

    /// As [`Consumer::poll_batch`], but returns `None` if partitions are being revoked or were lost. The consumer keeps
    /// revoked partitions until another poll method is called, so the caller can end its transaction first.
    ///
    /// Cancel-safe: if dropped early, no record is lost.
    ///
    /// # Errors
    /// As [`Consumer::poll_batch`].
    pub async fn poll_until_revoked(&mut self) -> Result<Option<Batch>, ConsumerError> {
        let waiting = PollGuard(self);
        let records_max = waiting.0.records_max;
        poll_fn(|cx| waiting.0.poll_next(cx, records_max, OnRevoke::Stop)).await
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
    #[doc(alias = "commits_by_itself")]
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

    /// Moves a partition's position.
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

    /// Closes the consumer: marks all records that were read as processed, commits them if auto-commit is on, and
    /// leaves the group.
    ///
    /// If the future is dropped early, closing continues in the background.
    ///
    /// # Errors
    /// The final commit failed. The consumer still leaves the group.
    pub async fn close(mut self) -> Result<(), ConsumerError> {
        let commits = self.handle.shared.state.lock().core.is_auto_commit_enabled();
        let committing = commits.then(|| self.commit());
        self.revoke_all();
        self.handle.change(|core| core.close());
        let outcome = match committing {
            Some(committing) => committing.await,
            None => Ok(()),
        };
        poll_fn(|cx| {
            let mut state = self.handle.shared.state.lock();
            if state.finished {
                return Poll::Ready(());
            }
            state.closer = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
        outcome
    }

    /// Marks the delivered records as processed, and notifies the listener that all partitions are revoked.
    fn revoke_all(&mut self) {
        self.mark_processed();
        let heard: Vec<_> = std::mem::take(&mut self.reported_assignment).into_iter().collect();
        if !heard.is_empty()
            && let Some(listener) = &mut self.listener
        {
            listener.notify(&self.handle, &Rebalance::Revoked(heard));
        }
    }

    pub(super) fn poll_record(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Record, ConsumerError>> {
        // Take only one record from the core instead of buffering a batch here. The core then knows the exact position
        // for a pause, a revocation or a commit.
        if !self.handle.shared.is_intercepted() {
            let now_ms = self.handle.shared.client.now_ms();
            if let Some(record) = self.handle.shared.state.lock().core.read_on(now_ms) {
                self.waiting = false;
                self.handle.shared.metrics.records.add(1);
                return Poll::Ready(Ok(record));
            }
        }
        loop {
            let batch = ready!(self.poll_records(cx, 1))?;
            if let Some(record) = batch.into_iter().next() {
                return Poll::Ready(Ok(record));
            }
        }
    }

    fn poll_records(
        &mut self,
        cx: &mut Context<'_>,
        count: usize,
    ) -> Poll<Result<Batch, ConsumerError>> {
        let batch = ready!(self.poll_next(cx, count, OnRevoke::Continue))?;
        // `batch` is always `Some` here, because `poll_next` returns `None` only with `OnRevoke::Stop`.
        Poll::Ready(batch.ok_or(ConsumerError::Rebalanced))
    }

    fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        count: usize,
        on_revoke: OnRevoke,
    ) -> Poll<Result<Option<Batch>, ConsumerError>> {
        if !self.waiting {
            self.waiting = true;
            if self.handle.shared.state.lock().core.begin_poll() {
                self.handle.shared.changed.notify_one();
            }
        }
        loop {
            let next = {
                let mut state = self.handle.shared.state.lock();
                if state.finished {
                    return Poll::Ready(Err(ConsumerError::Closed));
                }
                let next = state.core.take_next();
                if matches!(next, Next::Nothing) {
                    state.reader = Some(cx.waker().clone());
                    return Poll::Pending;
                }
                next
            };
            match next {
                Next::Records(broker, mut fetched) => {
                    let taken = fetched.take(count);
                    let source = fetched.source().clone();
                    match taken {
                        Ok(mut records) => {
                            // Once all of this fetched data is read, prefetch space is free, so the background task is
                            // woken below to fetch more.
                            let exhausted = fetched.is_exhausted();
                            let metrics = &self.handle.shared.metrics;
                            metrics.records.add(records.len());
                            metrics.bytes.add(if exhausted { fetched.bytes() } else { 0 });
                            self.handle.shared.intercept(&mut records);
                            self.handle.shared.state.lock().core.read(broker, fetched);
                            if exhausted {
                                self.handle.shared.changed.notify_one();
                            }
                            if !records.is_empty() {
                                self.end_poll();
                                return Poll::Ready(Ok(Some(Batch::new(source, records))));
                            }
                        }
                        Err(cause) => {
                            let offset = fetched.next_offset();
                            self.handle.change(|core| core.damaged(&source));
                            self.end_poll();
                            let partition = source;
                            let error = ConsumerError::Damaged { partition, offset, cause };
                            return Poll::Ready(Err(error));
                        }
                    }
                }
                Next::Rebalance(Rebalance::Revoked(_) | Rebalance::Lost(_))
                    if on_revoke == OnRevoke::Stop =>
                {
                    self.end_poll();
                    return Poll::Ready(Ok(None));
                }
                Next::Rebalance(rebalance) => {
                    self.notify_listener(&rebalance);
                    self.handle.change(|core| core.confirm_rebalance());
                }
                Next::Error(error) => {
                    self.end_poll();
                    return Poll::Ready(Err(error));
                }
                // Unreachable: this case returned above.
                Next::Nothing => {}
            }
        }
    }

    fn notify_listener(&mut self, rebalance: &Rebalance) {
        match rebalance {
            Rebalance::Assigned(partitions) => {
                self.reported_assignment.extend(partitions.iter().cloned())
            }
            Rebalance::Revoked(partitions) | Rebalance::Lost(partitions) => {
                self.reported_assignment.retain(|partition| !partitions.contains(partition));
            }
        }
        if let Some(listener) = &mut self.listener {
            listener.notify(&self.handle, rebalance);
        }
    }

    /// Marks all delivered records as processed, except those with an outstanding ack.
    pub(super) fn mark_processed(&self) {
        self.handle.shared.state.lock().core.mark_processed();
    }

    /// Notifies the core that the application is no longer waiting for records.
    pub(super) fn end_poll(&mut self) {
        if std::mem::take(&mut self.waiting) {
            let now_ms = self.handle.shared.client.now_ms();
            self.handle.shared.state.lock().core.end_poll(now_ms);
        }
    }
}

/// How a poll handles revoked or lost partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnRevoke {
    /// The poll notifies the listener, and releases the partitions.
    Continue,
    /// The poll returns, and leaves the rebalance event to a later poll.
    Stop,
}

/// Ends the poll when dropped, so that the application no longer counts as waiting for records.
struct PollGuard<'a>(&'a mut Consumer);

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        self.0.end_poll();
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
