//! The handles of transactions.
//!
//! A transaction is a value. Records are sent and offsets committed through it, and `commit` or `abort` uses it up. So a
//! program cannot send outside of a transaction, or into one that has ended.

use super::coordination::{self, Order, Progress, Work};
use super::shared::Threads;
use super::{Delivery, Producer};
use crate::calls::Coordinator;
use crate::core::{self, ProduceError, ProducerConfig, Record, TransactionalConfig};
use headwater_client::core::admin::PartitionKey;
use headwater_client::core::{ConfigError, GroupMember};
use headwater_client::metrics::Metrics;
use headwater_client::{Client, TcpTransport, Transport};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};

/// A producer whose records become visible together or not at all. It needs Headwater, or Apache Kafka 2.5 or later.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use headwater_producer::{ProducerConfig, Record, TransactionalProducer};
///
/// let config = ProducerConfig::new("localhost:9092");
/// let mut producer = TransactionalProducer::new(config, "billing-1").await?;
/// let transaction = producer.begin();
/// drop(transaction.send(Record::to("bills").value("a bill")).await?);
/// drop(transaction.send(Record::to("ledger").value("an entry")).await?);
/// transaction.commit().await?;
/// # Ok(())
/// # }
/// ```
///
/// The producer retries all that can pass, for `delivery.timeout.ms`. The errors that remain are of two kinds:
///
/// | error | the transaction | next step |
/// |---|---|---|
/// | [`ProduceError::Abortable`] | is not committed | begin the next one |
/// | [`ProduceError::Fenced`] | is not committed | create a new producer, unless another instance has taken over |
/// | [`ProduceError::CommitInDoubt`] | may be committed | the same |
#[derive(Debug)]
pub struct TransactionalProducer {
    producer: Producer,
    orders: mpsc::UnboundedSender<Order>,
    progress: watch::Receiver<Progress>,
    runtime: Handle,
    /// Transactions that were committed, aborted or dropped.
    ended: u64,
    is_open: bool,
}

impl TransactionalProducer {
    /// Starts a producer. It fences an earlier one with the same `transactional.id`, and ends that one's open transaction.
    ///
    /// # Errors
    /// The settings cannot work, or [`ConfigError::NotStarted`]: the coordinator has refused, or has not answered within
    /// `max.block.ms`.
    pub async fn new(config: ProducerConfig, transactional_id: &str) -> Result<Self, ConfigError> {
        Self::with_config(TransactionalConfig::new(config, transactional_id)).await
    }

    /// The same with a `transaction.timeout.ms` of your own, or with the settings of a file.
    ///
    /// # Errors
    /// As [`TransactionalProducer::new`].
    pub async fn with_config(config: TransactionalConfig) -> Result<Self, ConfigError> {
        Self::with_transport(config, Box::new(TcpTransport)).await
    }

    /// The same over connections that come about otherwise.
    ///
    /// # Errors
    /// As [`TransactionalProducer::new`].
    pub async fn with_transport(
        config: TransactionalConfig,
        transport: Box<dyn Transport>,
    ) -> Result<Self, ConfigError> {
        Self::start(config, transport, Threads::Lent).await
    }

    pub(super) async fn start(
        config: TransactionalConfig,
        transport: Box<dyn Transport>,
        threads: Threads,
    ) -> Result<Self, ConfigError> {
        config.check()?;
        let core = |seed| core::Producer::transactional(config.clone(), seed);
        // The limit of one search for a coordinator.
        let call_timeout = config.producer.request_timeout.min(config.producer.block_max);
        let producer =
            Producer::start_with(&config.producer, Some(call_timeout), core, transport, threads)?;
        // Requests to a coordinator must not wait behind batches.
        let client = producer.client().with_own_connections();
        let coordinator = Coordinator::start(client, &config).await;
        let coordinator = coordinator.map_err(|cause| ConfigError::NotStarted(Box::new(cause)))?;
        let ((orders, taken), (reported, progress)) =
            (mpsc::unbounded_channel(), watch::channel(Ok(0)));
        let runtime = Handle::current();
        runtime.spawn(coordination::serve(producer.shared().clone(), coordinator, taken, reported));
        Ok(Self { producer, orders, progress, runtime, ended: 0, is_open: false })
    }

    /// Begins a transaction. There is one at a time, and the compiler sees to it. The timeout runs from its first record or
    /// offset.
    pub fn begin(&mut self) -> Transaction<'_> {
        // A transaction that was leaked has not aborted itself.
        self.abort_open();
        self.is_open = true;
        Transaction { producer: self, has_turn: AtomicBool::new(false) }
    }

    /// Waits until a dropped transaction is aborted, and ends the producer. A program that exits without this leaves the
    /// abort to the timeout or to the next producer.
    ///
    /// # Errors
    /// The producer had ended before.
    pub async fn close(self) -> Result<(), ProduceError> {
        self.turn().await
    }

    /// The client beneath.
    pub fn client(&self) -> &Client {
        self.producer.client()
    }

    /// See [`Producer::metrics`].
    pub fn metrics(&self) -> Metrics {
        self.producer.metrics()
    }

    /// Waits until all earlier transactions have ended.
    async fn turn(&self) -> Result<(), ProduceError> {
        let mut progress = self.progress.clone();
        let reached =
            progress.wait_for(|now| !matches!(now, Ok(number) if *number <= self.ended)).await;
        reached.map_or(Err(ProduceError::Closed), |now| now.clone().map(drop))
    }

    fn end(&mut self, work: Work) -> oneshot::Receiver<Result<(), ProduceError>> {
        (self.ended, self.is_open) = (self.ended + 1, false);
        self.order(work)
    }

    fn abort_open(&mut self) {
        if self.is_open {
            drop(self.end(Work::Abort));
        }
    }

    fn order(&self, work: Work) -> oneshot::Receiver<Result<(), ProduceError>> {
        let (reply, outcome) = oneshot::channel();
        // If the task has ended, the receiver says so.
        drop(self.orders.send((work, reply)));
        outcome
    }

    async fn outcome_of(
        &self,
        order: oneshot::Receiver<Result<(), ProduceError>>,
    ) -> Result<(), ProduceError> {
        match order.await {
            Ok(outcome) => outcome,
            Err(_) => Err(self.reason_of_end().await),
        }
    }

    async fn reason_of_end(&self) -> ProduceError {
        let mut progress = self.progress.clone();
        let ended = progress.wait_for(Result::is_err).await;
        ended.ok().and_then(|now| now.clone().err()).unwrap_or(ProduceError::Closed)
    }
}

/// An open transaction. If it is dropped, it is aborted.
///
/// The methods that begin with `blocking` are for a [`BlockingTransactionalProducer`](super::BlockingTransactionalProducer).
/// They panic in async code.
#[derive(Debug)]
#[must_use = "a transaction that is not committed is aborted"]
pub struct Transaction<'a> {
    producer: &'a mut TransactionalProducer,
    /// Whether all earlier transactions are known to have ended.
    has_turn: AtomicBool,
}

impl Transaction<'_> {
    /// Hands a record over, as [`Producer::send`]. Its [`Delivery`] may be dropped, because a record that fails later fails
    /// the commit.
    ///
    /// Cancel-safe: dropped before it ends, the record was not taken.
    ///
    /// # Errors
    /// The record was not taken. If the record itself is at fault, the transaction goes on without it.
    pub async fn send(&self, record: Record<'_>) -> Result<Delivery, ProduceError> {
        if !self.has_turn.load(Ordering::Relaxed) {
            self.producer.turn().await?;
            self.has_turn.store(true, Ordering::Relaxed);
        }
        self.producer.producer.send(record).await
    }

    /// Commits a consumer's offsets with the transaction: for each partition that of the next record to read.
    ///
    /// If the future is dropped, the offsets are added all the same.
    ///
    /// # Errors
    /// The transaction cannot be committed, for instance because the group has given the member's partitions to others.
    pub async fn commit_offsets(
        &self,
        member: &GroupMember,
        offsets: BTreeMap<PartitionKey, i64>,
    ) -> Result<(), ProduceError> {
        self.producer
            .outcome_of(self.producer.order(Work::CommitOffsets(member.clone(), offsets)))
            .await
    }

    /// Waits for the acknowledgements of all records, and makes records and offsets visible.
    ///
    /// If the future is dropped after its first poll, the commit goes on.
    ///
    /// # Errors
    /// See [`TransactionalProducer`]. After [`ProduceError::Abortable`] the transaction is aborted already.
    pub async fn commit(self) -> Result<(), ProduceError> {
        let order = self.producer.end(Work::Commit);
        self.producer.outcome_of(order).await
    }

    /// Takes all records and offsets back.
    ///
    /// If the future is dropped, the abort goes on.
    ///
    /// # Errors
    /// The producer has ended. The transaction is aborted by its timeout, or by the next producer.
    pub async fn abort(self) -> Result<(), ProduceError> {
        let order = self.producer.end(Work::Abort);
        self.producer.outcome_of(order).await
    }

    /// See [`Transaction::send`].
    ///
    /// # Errors
    /// The same.
    pub fn blocking_send(&self, record: Record<'_>) -> Result<Delivery, ProduceError> {
        self.producer.runtime.block_on(self.send(record))
    }

    /// See [`Transaction::commit_offsets`].
    ///
    /// # Errors
    /// The same.
    pub fn blocking_commit_offsets(
        &self,
        member: &GroupMember,
        offsets: BTreeMap<PartitionKey, i64>,
    ) -> Result<(), ProduceError> {
        self.producer.runtime.block_on(self.commit_offsets(member, offsets))
    }

    /// See [`Transaction::commit`].
    ///
    /// # Errors
    /// The same.
    pub fn blocking_commit(self) -> Result<(), ProduceError> {
        self.producer.runtime.clone().block_on(self.commit())
    }

    /// See [`Transaction::abort`].
    ///
    /// # Errors
    /// The same.
    pub fn blocking_abort(self) -> Result<(), ProduceError> {
        self.producer.runtime.clone().block_on(self.abort())
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        self.producer.abort_open();
    }
}
