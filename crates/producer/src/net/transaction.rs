//! The public API of the transactional producer and its transactions.
//!
//! Records and offsets are sent through a `Transaction` object, which `commit` or `abort` consumes. So a program cannot
//! send outside a transaction, or into one that has ended.

mod owned;

pub use owned::OwnedTransaction;

use super::coordination::{self, Command, Outage, Progress, QueuedCommand, abortable};
use super::shared::ThreadOwner;
use super::{Delivery, Producer};
use crate::calls::Coordinator;
use crate::core::{self, ProduceError, ProducerConfig, Record, TransactionalConfig};
use headwater_client::admin::PartitionKey;
use headwater_client::metrics::Metrics;
use headwater_client::{
    AdminError, ApiKey, CallError, Client, ConfigError, GroupMember, Security, TcpTransport,
    Transport,
};
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;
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
/// The producer retries transient errors for `delivery.timeout.ms`. A longer outage fails the call, but not the
/// producer. The application must handle these errors:
///
/// | error | the transaction | next step |
/// |---|---|---|
/// | [`ProduceError::Abortable`] | is not committed | begin the next one |
/// | [`ProduceError::Fenced`] | is not committed | create a new producer, unless another instance has taken over |
/// | [`ProduceError::CommitInDoubt`] | may be committed | call [`TransactionalProducer::settle_commit`], or create a new producer |
#[derive(Debug)]
pub struct TransactionalProducer {
    producer: Producer,
    commands: mpsc::UnboundedSender<QueuedCommand>,
    progress: watch::Receiver<Progress>,
    outage: watch::Receiver<Outage>,
    /// The pending result of the last commit, until the application has received it.
    open_commit: Option<oneshot::Receiver<Result<(), ProduceError>>>,
    /// The outcome of the last commit, as reported to the application.
    last_commit: Result<(), ProduceError>,
    runtime: Handle,
    /// The number of transactions that were committed, aborted or dropped.
    ended: u64,
    is_open: bool,
}

impl TransactionalProducer {
    /// Starts a producer. It fences an earlier one with the same `transactional.id`, and ends that one's open transaction.
    ///
    /// # Errors
    /// The settings are invalid, or [`ConfigError::NotStarted`]: the coordinator rejected the producer, or did not
    /// respond within `max.block.ms`.
    pub async fn new(config: ProducerConfig, transactional_id: &str) -> Result<Self, ConfigError> {
        Self::with_config(TransactionalConfig::new(config, transactional_id)).await
    }

    /// Like `new`, but takes a full config, e.g. with a custom `transaction.timeout.ms` or read from a file.
    ///
    /// # Errors
    /// As [`TransactionalProducer::new`].
    pub async fn with_config(config: TransactionalConfig) -> Result<Self, ConfigError> {
        Self::with_transport(config, Box::new(TcpTransport)).await
    }

    /// Creates a producer that uses TLS, SASL authentication or both.
    ///
    /// # Errors
    /// As [`TransactionalProducer::new`].
    pub async fn with_security(
        config: TransactionalConfig,
        security: Security,
    ) -> Result<Self, ConfigError> {
        Self::with_transport(config, Box::new(security)).await
    }

    /// Creates a producer from client properties, including those of [`Security`].
    ///
    /// # Errors
    /// As [`Security::with_config`] and [`TransactionalProducer::new`].
    pub async fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) =
            Security::with_config(properties, TransactionalConfig::from_properties)?;
        Self::with_security(config, security).await
    }

    /// Creates a transactional producer that connects through a custom transport.
    ///
    /// # Errors
    /// As [`TransactionalProducer::new`].
    pub async fn with_transport(
        config: TransactionalConfig,
        transport: Box<dyn Transport>,
    ) -> Result<Self, ConfigError> {
        Self::start(config, transport, ThreadOwner::Application).await
    }

    pub(super) async fn start(
        config: TransactionalConfig,
        transport: Box<dyn Transport>,
        threads: ThreadOwner,
    ) -> Result<Self, ConfigError> {
        config.check()?;
        let core = |seed| core::Producer::transactional(config.clone(), seed);
        // The timeout for one coordinator lookup.
        let call_timeout = config.producer.request_timeout.min(config.producer.block_max);
        let producer =
            Producer::start_with(&config.producer, Some(call_timeout), core, transport, threads)?;
        Self::from_producer(producer, config).await
    }

    /// Starts a transactional producer on an existing client, like [`Producer::on`].
    ///
    /// # Errors
    /// As [`TransactionalProducer::new`].
    pub async fn on(client: Client, config: TransactionalConfig) -> Result<Self, ConfigError> {
        config.check()?;
        let seed = config.producer.seed.unwrap_or_else(headwater_client::environment::seed);
        let core = core::Producer::transactional(config.clone(), seed);
        Self::from_producer(Producer::start_on(client, core)?, config).await
    }

    async fn from_producer(
        producer: Producer,
        config: TransactionalConfig,
    ) -> Result<Self, ConfigError> {
        // Use separate connections, so that requests to a coordinator do not wait behind Produce requests.
        let client = producer.client().with_own_connections();
        let coordinator = Coordinator::start(client, &config).await;
        let coordinator = coordinator.map_err(|cause| ConfigError::NotStarted(Box::new(cause)))?;
        let ((orders, taken), (reported, progress)) =
            (mpsc::unbounded_channel(), watch::channel(Ok(0)));
        let (timeouts, outage) = watch::channel(None);
        let runtime = Handle::current();
        runtime.spawn(coordination::serve(
            producer.shared().clone(),
            coordinator,
            taken,
            reported,
            timeouts,
        ));
        Ok(Self {
            producer,
            commands: orders,
            progress,
            outage,
            open_commit: None,
            last_commit: Ok(()),
            runtime,
            ended: 0,
            is_open: false,
        })
    }

    /// Begins a transaction. The borrow checker ensures that only one is open at a time. The timeout runs from its
    /// first record or offset.
    pub fn begin(&mut self) -> Transaction<'_> {
        // Abort the previous transaction if it was leaked, because its `Drop` did not run.
        self.abort_open();
        // Do not open a transaction while the outcome of the last commit is unknown. The application might resend that
        // commit's records and duplicate them.
        self.is_open = !self.is_in_doubt();
        let turn = if self.is_open { OnceLock::new() } else { self.last_commit.clone().into() };
        Transaction { producer: self, previous_ended: turn }
    }

    /// Returns the outcome of the last commit. After [`ProduceError::CommitInDoubt`] it waits indefinitely until the
    /// coordinator is back. The producer then accepts transactions again.
    ///
    /// Cancel-safe: the next call resumes the wait.
    ///
    /// # Errors
    /// As [`Transaction::commit`]. Here [`ProduceError::CommitInDoubt`] is final, and the producer can no longer be
    /// used.
    pub async fn settle_commit(&mut self) -> Result<(), ProduceError> {
        if let Some(order) = &mut self.open_commit {
            self.last_commit = match order.await {
                Ok(outcome) => outcome,
                Err(_) if self.is_in_doubt() => self.last_commit.clone(),
                Err(_) => Err(self.fatal_error()),
            };
            self.open_commit = None;
        }
        self.last_commit.clone()
    }

    /// Waits until any dropped transaction is aborted, and closes the producer. If a program exits without this call,
    /// that transaction may stay open until it times out or another producer takes over the transactional id.
    ///
    /// If the future is dropped early, the abort goes on as long as the runtime lives.
    ///
    /// # Errors
    /// A commit whose outcome the application has not received has failed, or the producer has already ended. If the
    /// timeout expires, the error is [`ProduceError::CommitInDoubt`] during a commit, and otherwise
    /// [`ProduceError::Abortable`].
    pub async fn shutdown(mut self, timeout: Duration) -> Result<(), ProduceError> {
        let started = tokio::time::Instant::now();
        let waited_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let timed_out =
            || AdminError::Call(CallError::TimedOut { api: ApiKey::EndTxn, waited_ms, last: None });
        if self.open_commit.is_some() {
            let settled = tokio::time::timeout(timeout, self.settle_commit()).await;
            settled.map_err(|_| ProduceError::CommitInDoubt { cause: timed_out() })??;
        }
        let left = timeout.saturating_sub(started.elapsed());
        tokio::time::timeout(left, self.close()).await.map_err(|_| abortable(timed_out()))?
    }

    /// Like [`TransactionalProducer::shutdown`], but has no timeout, and does not report that a cancelled commit has
    /// failed. Prefer `shutdown`.
    ///
    /// # Errors
    /// The producer has already ended, its last commit is in doubt, or its coordinator is unavailable.
    pub async fn close(self) -> Result<(), ProduceError> {
        if self.is_in_doubt() {
            return self.last_commit;
        }
        let outage = self.outage.borrow().clone();
        let outcome = match outage {
            Some(cause) => Err(cause),
            None => unless_outage(self.outage.clone(), self.wait_for_previous()).await,
        };
        outcome.map_err(|cause| match self.open_commit {
            Some(_) => ProduceError::CommitInDoubt { cause },
            None => abortable(cause),
        })?
    }

    /// Keeps the brokers from creating a missing topic for this producer.
    pub fn disable_topic_creation(&self) {
        self.producer.disable_topic_creation();
    }

    /// The underlying client.
    pub fn client(&self) -> &Client {
        self.producer.client()
    }

    /// See [`Producer::metrics`].
    pub fn metrics(&self) -> Metrics {
        self.producer.metrics()
    }

    fn is_in_doubt(&self) -> bool {
        matches!(self.last_commit, Err(ProduceError::CommitInDoubt { .. }))
    }

    /// Waits until all earlier transactions have ended.
    async fn wait_for_previous(&self) -> Result<(), ProduceError> {
        let mut progress = self.progress.clone();
        let reached =
            progress.wait_for(|now| !matches!(now, Ok(number) if *number <= self.ended)).await;
        reached.map_or(Err(ProduceError::Closed), |now| now.clone().map(drop))
    }

    fn end(&mut self, work: Command) -> oneshot::Receiver<Result<(), ProduceError>> {
        (self.ended, self.is_open) = (self.ended + 1, false);
        self.send_command(work)
    }

    fn abort_open(&mut self) {
        if self.is_open {
            drop(self.end(Command::Abort));
        }
    }

    fn send_command(&self, work: Command) -> oneshot::Receiver<Result<(), ProduceError>> {
        let (reply, outcome) = oneshot::channel();
        // If the coordination task has ended, the returned receiver yields an error.
        drop(self.commands.send((work, reply)));
        outcome
    }

    async fn outcome_of(
        &self,
        order: oneshot::Receiver<Result<(), ProduceError>>,
    ) -> Result<(), ProduceError> {
        order.await.unwrap_or_else(|_| Err(self.fatal_error()))
    }

    /// The error that ended the coordination task. The task publishes the error before it drops any command.
    fn fatal_error(&self) -> ProduceError {
        self.progress.borrow().clone().err().unwrap_or(ProduceError::Closed)
    }
}

/// Waits for `work`, or until the coordination task reports that another request to the coordinator has timed out.
async fn unless_outage<T>(
    mut outage: watch::Receiver<Outage>,
    work: impl Future<Output = T>,
) -> Result<T, AdminError> {
    outage.mark_unchanged();
    let timeout = async {
        loop {
            outage.changed().await.ok()?;
            if let Some(cause) = outage.borrow_and_update().clone() {
                return Some(cause);
            }
        }
    };
    tokio::select! {
        biased;
        outcome = work => Ok(outcome),
        Some(cause) = timeout => Err(cause),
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
    /// The result of waiting for the producer's earlier transactions to end. If it is an error, this transaction cannot
    /// be committed.
    previous_ended: OnceLock<Result<(), ProduceError>>,
}

impl Transaction<'_> {
    /// Queues a record, like [`Producer::send`]. You need not await the returned [`Delivery`], because the commit fails
    /// if any queued record fails.
    ///
    /// Cancel-safe: if dropped early, the record is not accepted.
    ///
    /// # Errors
    /// The record was not accepted. If the record itself is invalid, the transaction continues without it.
    pub async fn send(&self, record: Record<'_>) -> Result<Delivery, ProduceError> {
        match self.previous_ended.get() {
            Some(turn) => turn.clone()?,
            None => self.wait_for_previous().await?,
        }
        self.producer.producer.send(record).await
    }

    /// Commits a consumer's offsets with the transaction. Each is the offset of the next record to read. `member` holds
    /// a snapshot of the consumer's positions; an offset that matches one is stored with that position's leader epoch.
    ///
    /// If the future is dropped, the offsets are added all the same.
    ///
    /// # Errors
    /// The transaction can no longer commit, for instance because the group has reassigned the member's partitions.
    pub async fn commit_offsets(
        &self,
        member: &GroupMember,
        offsets: BTreeMap<PartitionKey, i64>,
    ) -> Result<(), ProduceError> {
        self.check()?;
        let order = self.producer.send_command(Command::CommitOffsets(member.clone(), offsets));
        self.wait_for_previous().await?;
        self.producer.outcome_of(order).await
    }

    /// Waits for the acknowledgements of all records, and makes records and offsets visible.
    ///
    /// If the future is dropped after its first poll, the commit goes on.
    ///
    /// # Errors
    /// See [`TransactionalProducer`]. If this returns [`ProduceError::Abortable`], the caller does not need to call
    /// `abort`.
    pub async fn commit(self) -> Result<(), ProduceError> {
        if let Err(error) = self.check() {
            if !self.producer.is_in_doubt() {
                (self.producer.open_commit, self.producer.last_commit) = (None, Err(error.clone()));
            }
            return Err(error);
        }
        let producer = &mut *self.producer;
        producer.open_commit = Some(producer.end(Command::Commit));
        if let Err(cause) = unless_outage(producer.outage.clone(), producer.settle_commit()).await {
            producer.last_commit = Err(ProduceError::CommitInDoubt { cause });
        }
        producer.last_commit.clone()
    }

    /// Aborts the transaction, discarding its records and offsets.
    ///
    /// If the future is dropped, the abort goes on.
    ///
    /// # Errors
    /// [`ProduceError::Abortable`] if the coordinator is unavailable: the producer retries the abort before the next
    /// transaction. After any other error the producer has ended, and the transaction is aborted by its timeout or by
    /// the next producer.
    pub async fn abort(self) -> Result<(), ProduceError> {
        self.check()?;
        let order = self.producer.end(Command::Abort);
        unless_outage(self.producer.outage.clone(), self.producer.outcome_of(order))
            .await
            .map_err(abortable)?
    }

    /// See [`Transaction::send`].
    ///
    /// # Errors
    /// The same errors as `Transaction::send`.
    pub fn blocking_send(&self, record: Record<'_>) -> Result<Delivery, ProduceError> {
        self.producer.runtime.block_on(self.send(record))
    }

    /// The blocking version of [`Transaction::commit_offsets`].
    ///
    /// # Errors
    /// The same as for `Transaction::commit_offsets`.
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
    /// As `Transaction::commit`.
    pub fn blocking_commit(self) -> Result<(), ProduceError> {
        self.producer.runtime.clone().block_on(self.commit())
    }

    /// See [`Transaction::abort`].
    ///
    /// # Errors
    /// As `Transaction::abort`.
    pub fn blocking_abort(self) -> Result<(), ProduceError> {
        self.producer.runtime.clone().block_on(self.abort())
    }

    /// Waits until all earlier transactions have ended.
    async fn wait_for_previous(&self) -> Result<(), ProduceError> {
        let turn =
            unless_outage(self.producer.outage.clone(), self.producer.wait_for_previous()).await;
        self.previous_ended.get_or_init(|| turn.map_err(abortable)?).clone()
    }

    fn check(&self) -> Result<(), ProduceError> {
        self.previous_ended.get().cloned().unwrap_or(Ok(()))
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        self.producer.abort_open();
    }
}
