//! The worker loop. It runs a handler task for each record, and acknowledges the record according to the handler's
//! result.

use super::consumer::ShareConsumer;
use crate::core::ConsumerError;
use crate::core::share::{Acknowledgement, Options, ShareRecord};
use headwater_client::core::Disposition;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;
use tokio::task::{Id, JoinError, JoinSet};

/// The failure of a handler in [`ShareConsumer::work`]. The reason is logged.
///
/// The `?` operator turns any error into [`JobError::retry`].
#[derive(Clone, Debug)]
pub struct JobError {
    acknowledgement: Acknowledgement,
    reason: String,
}

impl JobError {
    /// Releases the record after [a delay](super::ShareConfig::retry_delay). It is delivered again,
    /// up to the group's delivery limit.
    pub fn retry(reason: impl Display) -> Self {
        Self { acknowledgement: Acknowledgement::Release, reason: reason.to_string() }
    }

    /// Rejects the record. It is not delivered again.
    pub fn reject(reason: impl Display) -> Self {
        Self { acknowledgement: Acknowledgement::Reject, reason: reason.to_string() }
    }

    /// [`Acknowledgement::Release`] for a retry, or [`Acknowledgement::Reject`].
    pub fn acknowledgement(&self) -> Acknowledgement {
        self.acknowledgement
    }

    /// Why the handler failed.
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

impl<E: Display> From<E> for JobError {
    fn from(reason: E) -> Self {
        Self::retry(reason)
    }
}

type Joined = Result<(Id, Result<(), JobError>), JoinError>;

impl ShareConsumer {
    /// Runs `handler` for each record, each in a task of its own, until `shutdown` completes.
    ///
    /// - At most `concurrency` handlers run at a time (0 counts as 1), and records are fetched only for the free slots.
    /// - `Ok` accepts the record, and a [`JobError`] releases or rejects it. A panic releases it.
    /// - A record is released after [a delay](super::ShareConfig::retry_delay) that grows with its delivery count, and
    ///   stays locked meanwhile. Up to `max.poll.records` such records do not count against `concurrency`.
    /// - Locks are renewed for as long as a handler runs, so a handler that may hang needs its own timeout.
    /// - At shutdown the running handlers finish and are acknowledged, and the consumer closes.
    ///   That releases the delayed records. Dropping the future aborts the handlers instead,
    ///   and releases their records.
    ///
    /// Apache Kafka 4.1 neither renews locks nor splits batches. With that version, a whole batch must be processed
    /// within the lock duration.
    ///
    /// ```no_run
    /// # async fn send(_: &str) -> std::io::Result<()> { Ok(()) }
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// use headwater_consumer::{JobError, ShareConfig, ShareConsumer, ShareRecord};
    ///
    /// async fn mail(record: ShareRecord) -> Result<(), JobError> {
    ///     let address: &str = record.value_as().map_err(JobError::reject)?;
    ///     Ok(send(address).await?)
    /// }
    ///
    /// let mut consumer = ShareConsumer::new(ShareConfig::new("localhost:9092", "mailers")?)?;
    /// consumer.subscribe(["mails"]);
    /// consumer.work(16, mail, std::future::pending()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// A non-retriable failure, such as a missing permission or codec. The running handlers finish first. Other
    /// failures, and acknowledgements that were not confirmed, are logged.
    pub async fn work<H, F>(
        self,
        concurrency: usize,
        handler: H,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), ConsumerError>
    where
        H: Fn(ShareRecord) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let options = Options { is_explicit: true, is_strict: true, renews: true };
        self.shared.change(|core, _| core.set_options(options));
        let handler = Arc::new(handler);
        let mut shutdown = pin!(shutdown);
        let mut tasks = JoinSet::new();
        let mut running = BTreeMap::new();
        let mut delayed = JoinSet::<ShareRecord>::new();
        let outcome = loop {
            // Each delayed record beyond `records_max` counts against `concurrency`. Otherwise a handler that keeps
            // failing would pull the whole queue into memory.
            let busy = tasks.len() + delayed.len().saturating_sub(self.records_max);
            let free = concurrency.max(1).saturating_sub(busy).min(self.records_max);
            tokio::select! {
                biased;
                () = &mut shutdown => break Ok(()),
                Some(joined) = tasks.join_next_with_id() => {
                    self.finish(&mut running, &mut delayed, joined);
                }
                Some(ended) = delayed.join_next() => {
                    // Ignore an error, because the task that delays a record's release fails only when the runtime
                    // shuts down.
                    if let Ok(record) = ended {
                        self.acknowledge(&record, Acknowledgement::Release);
                    }
                }
                taken = self.take(free), if free > 0 => match taken {
                    Ok(records) => {
                        for record in records {
                            let (handler, job) = (Arc::clone(&handler), record.clone());
                            // Call the handler inside the task, because it may panic even before it returns its future.
                            let task = tasks.spawn(async move { handler(job).await });
                            running.insert(task.id(), record);
                        }
                    }
                    Err(error) if error.disposition() == Disposition::Fatal => break Err(error),
                    // Keep polling after a non-fatal error. The consumer's task has already logged it.
                    Err(_) => {}
                },
            }
        };
        self.shared.change(|core, _| core.drain());
        while let Some(joined) = tasks.join_next_with_id().await {
            self.finish(&mut running, &mut delayed, joined);
        }
        // Closing releases the delayed records. Ignore its result: failed acknowledgements were already logged and
        // counted, and their records are redelivered.
        let _ = self.close().await;
        outcome
    }

    fn finish(
        &self,
        running: &mut BTreeMap<Id, ShareRecord>,
        delayed: &mut JoinSet<ShareRecord>,
        joined: Joined,
    ) {
        let (id, result) = joined.unwrap_or_else(|error| (error.id(), Err(JobError::retry(error))));
        let Some(record) = running.remove(&id) else { return };
        let Err(JobError { acknowledgement, reason }) = result else {
            return self.acknowledge(&record, Acknowledgement::Accept);
        };
        tracing::warn!(
            partition = %record.source(),
            offset = record.offset(),
            delivery_count = record.delivery_count(),
            ?acknowledgement,
            reason,
            "a handler failed"
        );
        if acknowledgement != Acknowledgement::Release {
            return self.acknowledge(&record, acknowledgement);
        }
        let delay = self.retry_delay.after(record.delivery_count());
        delayed.spawn(async move {
            tokio::time::sleep(delay).await;
            record
        });
    }
}
