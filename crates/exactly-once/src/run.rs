//! The loop: poll, process, commit.

use crate::input::Input;
use crate::{ExactlyOnceError, ProcessError};
use headwater_consumer::{Batch, BlockingConsumer, Consumer, ConsumerError, Isolation};
use headwater_producer::{
    BlockingTransactionalProducer, ProduceError, Transaction, TransactionalProducer,
};
use std::future::{Pending, pending};
use std::pin::{Pin, pin};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Pause after an aborted transaction, so that a failure that lasts does not spin.
const ABORT_PAUSE: Duration = Duration::from_millis(100);

/// A transaction that waits so long for the end of a rebalance is aborted, because it blocks the readers of its output.
const REBALANCE_WAIT_MAX: Duration = Duration::from_secs(5);

/// Polls records, gives them to `process`, and commits its records with the consumer's offsets, until an error ends that.
///
/// A transaction ends at the limits of [`ExactlyOnce::new`], and before the group takes partitions away. If one fails for a
/// reason that can pass, it is aborted and its records are read again. The loop waits for a coordinator that is away.
///
/// If the future is dropped, the open transaction is aborted, and the consumer goes back to its first record.
///
/// # Errors
/// See [`ExactlyOnceError`].
pub async fn exactly_once(
    consumer: &mut Consumer,
    producer: &mut TransactionalProducer,
    process: impl AsyncFnMut(Batch, &Transaction<'_>) -> Result<(), ProcessError>,
) -> Result<(), ExactlyOnceError> {
    ExactlyOnce::new().run(consumer, producer, process).await
}

/// [`exactly_once`] with limits of your own, with an end, or without a runtime.
///
/// ```no_run
/// use headwater_consumer::{BlockingConsumer, ConsumerConfig};
/// use headwater_exactly_once::ExactlyOnce;
/// use headwater_producer::{BlockingTransactionalProducer, ProducerConfig, Record};
/// use std::time::Duration;
///
/// let mut consumer = BlockingConsumer::new(ConsumerConfig::new("localhost:9092")?.group("billing").for_transactions())?;
/// consumer.subscribe(["orders"])?;
/// let mut producer = BlockingTransactionalProducer::new(ProducerConfig::new("localhost:9092"), "billing-1")?;
/// let each_second = ExactlyOnce::new().time_max(Duration::from_secs(1));
/// each_second.run_blocking(&mut consumer, &mut producer, |orders, transaction| {
///     drop(transaction.blocking_send(Record::to("counts").value(&orders.len().to_string()))?);
///     Ok(())
/// })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[must_use = "nothing happens before `run`"]
pub struct ExactlyOnce<Stop = Pending<()>> {
    limits: Limits,
    stop: Stop,
}

/// A transaction is committed after the batch with which it reaches one of these.
#[derive(Clone, Copy, Debug)]
struct Limits {
    records: usize,
    bytes: usize,
    time: Duration,
}

impl ExactlyOnce {
    /// A transaction is committed after 100 ms, 100,000 records or 64 MiB, whichever comes first.
    pub fn new() -> Self {
        Self {
            limits: Limits { records: 100_000, bytes: 64 << 20, time: Duration::from_millis(100) },
            stop: pending(),
        }
    }
}

impl Default for ExactlyOnce {
    fn default() -> Self {
        Self::new()
    }
}

impl<Stop: Future> ExactlyOnce<Stop> {
    /// Commits once a transaction has consumed so many records. A batch of up to `max.poll.records` is never split.
    pub fn records_max(mut self, records: usize) -> Self {
        self.limits.records = records;
        self
    }

    /// Commits once a transaction has consumed so many bytes of keys and values.
    pub fn bytes_max(mut self, bytes: usize) -> Self {
        self.limits.bytes = bytes;
        self
    }

    /// Commits so long after the first record of a transaction. Keep it well below `transaction.timeout.ms`.
    pub fn time_max(mut self, time: Duration) -> Self {
        self.limits.time = time;
        self
    }

    /// Once `stop` is ready, the loop ends the open transaction and returns. It never interrupts the closure.
    pub fn until<Other: Future>(self, stop: Other) -> ExactlyOnce<Other> {
        ExactlyOnce { limits: self.limits, stop }
    }

    /// See [`exactly_once`].
    ///
    /// # Errors
    /// See [`ExactlyOnceError`].
    pub async fn run(
        self,
        consumer: &mut Consumer,
        producer: &mut TransactionalProducer,
        mut process: impl AsyncFnMut(Batch, &Transaction<'_>) -> Result<(), ProcessError>,
    ) -> Result<(), ExactlyOnceError> {
        if consumer.is_auto_commit_enabled() || consumer.isolation() != Isolation::ReadCommitted {
            return Err(ExactlyOnceError::Settings);
        }
        let mut stop = Stopper(Some(pin!(self.stop)));
        loop {
            let first = tokio::select! {
                biased;
                () = stop.wait() => return Ok(()),
                first = consumer.poll_batch() => first?,
            };
            let (mut input, transaction) = (Input::new(consumer), producer.begin());
            let filled =
                fill(first, &mut input, &transaction, self.limits, &mut stop, &mut process).await;
            let outcome = match filled {
                Ok(()) => {
                    input.is_in_doubt = true;
                    let committed = transaction.commit().await;
                    settle(committed, input, producer, &mut stop).await
                }
                Err(error) => {
                    drop(input);
                    Err(abort(error, transaction).await)
                }
            };
            match outcome {
                Err(error) if error.is_passing() => {
                    tracing::warn!(%error, "a transaction was aborted, and its records are read again");
                    sleep(ABORT_PAUSE).await;
                }
                outcome => outcome?,
            }
        }
    }

    /// The same for programs without a runtime. The closure may block, and sends with [`Transaction::blocking_send`].
    ///
    /// # Errors
    /// See [`ExactlyOnceError`].
    ///
    /// # Panics
    /// In async code.
    pub fn run_blocking(
        self,
        consumer: &mut BlockingConsumer,
        producer: &mut BlockingTransactionalProducer,
        mut process: impl FnMut(Batch, &Transaction<'_>) -> Result<(), ProcessError>,
    ) -> Result<(), ExactlyOnceError> {
        let process = async |batch, transaction: &Transaction<'_>| {
            tokio::task::block_in_place(|| process(batch, transaction))
        };
        producer.wait(async |producer| self.run(consumer, producer, process).await)
    }
}

/// The program's future that stops the loop; `None` once it has been ready.
struct Stopper<'a, Stop>(Option<Pin<&'a mut Stop>>);

impl<Stop: Future> Stopper<'_, Stop> {
    async fn wait(&mut self) {
        if let Some(stop) = &mut self.0 {
            stop.await;
            self.0 = None;
        }
    }
}

/// Processes batches until the transaction is due, and adds their offsets to it.
async fn fill(
    first: Batch,
    input: &mut Input<'_>,
    transaction: &Transaction<'_>,
    limits: Limits,
    stop: &mut Stopper<'_, impl Future>,
    process: &mut impl AsyncFnMut(Batch, &Transaction<'_>) -> Result<(), ProcessError>,
) -> Result<(), ExactlyOnceError> {
    let (began, mut next) = (Instant::now(), Some(first));
    while let Some(batch) = next {
        input.add(&batch);
        process(batch, transaction).await.map_err(ExactlyOnceError::of_closure)?;
        let left = limits.time.saturating_sub(began.elapsed());
        if input.records >= limits.records || input.bytes >= limits.bytes || left.is_zero() {
            break;
        }
        next = tokio::select! {
            biased;
            () = stop.wait() => None,
            next = input.consumer.poll_until_revoked() => next?,
            () = sleep(left) => None,
        };
    }
    // The offsets first, because `group_member` fails if the partitions were lost before it.
    let offsets = input.next_offsets();
    let member = timeout(REBALANCE_WAIT_MAX, input.consumer.group_member()).await;
    let member = member.unwrap_or(Err(ConsumerError::Rebalanced))?;
    Ok(transaction.commit_offsets(&member, offsets).await?)
}

/// Aborts a transaction that has failed. Returns the error that counts.
async fn abort(error: ExactlyOnceError, transaction: Transaction<'_>) -> ExactlyOnceError {
    // A failure of the program's own says more than that of the abort.
    match transaction.abort().await {
        Err(ended) if error.is_passing() => ended.into(),
        Ok(()) | Err(_) => error,
    }
}

/// Waits for the end of a commit that is in doubt, and leaves the consumer at the first record that is not committed.
async fn settle(
    mut outcome: Result<(), ProduceError>,
    mut input: Input<'_>,
    producer: &mut TransactionalProducer,
    stop: &mut Stopper<'_, impl Future>,
) -> Result<(), ExactlyOnceError> {
    if let Err(error @ ProduceError::CommitInDoubt { .. }) = &outcome {
        tracing::warn!(%error, "the coordinator has not confirmed a commit");
        tokio::select! {
            biased;
            settled = producer.settle_commit() => outcome = settled,
            () = stop.wait() => {}
        }
    }
    match outcome {
        Ok(()) => input.committed(),
        Err(ProduceError::Abortable { .. }) => input.is_in_doubt = false,
        Err(_) => {}
    }
    Ok(outcome?)
}
