//! The worker loop. It runs a handler task for each record, and acknowledges the record according to the handler's
//! result. [`Jobs`] decides which records run.

use super::config::WorkerConfig;
use super::consumer::ShareConsumer;
use super::engine::Shared;
use crate::core::ConsumerError;
use crate::core::share::jobs::{JobId, JobLimits, Jobs, Started};
use crate::core::share::{Acknowledgement, Options, ShareRecord};
use crate::net::pacer::Pacer;
use crate::net::stalls::Stalls;
use headwater_client::Disposition;
use headwater_client::internal::LogLimiter;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::{Id, JoinError, JoinSet};

/// How often a blocked worker checks its time limits, and whether a renewal was refused.
const BLOCKED_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The failure of a handler in [`ShareConsumer::work`] or [`Consumer::work`](crate::Consumer::work). The reason is
/// logged.
///
/// The `?` operator turns any error into [`JobError::retry`].
#[derive(Clone, Debug)]
pub struct JobError {
    acknowledgement: Acknowledgement,
    reason: String,
}

impl JobError {
    /// Releases the record after [a delay](super::ShareConfig::retry_delay). It is delivered again,
    /// up to the group's delivery limit. In a consumer group, the worker itself retries the record.
    pub fn retry(reason: impl Display) -> Self {
        Self { acknowledgement: Acknowledgement::Release, reason: reason.to_string() }
    }

    /// Rejects the record. A share group does not deliver it again. In a consumer group, it goes to the dead letter
    /// topic or stops the worker.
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
    /// - At most `concurrency` handlers run at a time (0 counts as 1). Records are fetched only for the free slots, unless
    ///   you set [a prefetch](super::ShareConfig::prefetch).
    /// - `Ok` accepts the record, and a [`JobError`] releases or rejects it. A panic releases it.
    /// - A record is released after [a delay](super::ShareConfig::retry_delay) that grows with its delivery count, and
    ///   stays locked meanwhile. Up to `max.poll.records` such records do not count against `concurrency`. They leave
    ///   one slot to the partitions without such records, until they take 32 MiB.
    /// - Locks are renewed for as long as a handler runs, so a handler that may hang needs its own timeout.
    /// - From [its third delivery](super::ShareConfig::isolate_from_delivery) on, a job runs alone, unless its handler
    ///   has returned in this worker before. So a job that crashes the process does not use up the others' deliveries.
    ///   No job holds the others back for more than 30 seconds.
    /// - If a lock is lost and the record comes back to this worker, a running job is not started again.
    /// - A fetched redelivery runs even after `shutdown` has completed, because it may be the record's last.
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
        let WorkerConfig { retry_delay, prefetch, isolate_from } = self.worker;
        let (concurrency, records_max) = (concurrency.max(1), self.records_max);
        let jobs = Jobs::new(JobLimits { concurrency, records_max, prefetch, isolate_from });
        let mut worker = Worker::new(&self.shared, jobs);
        let (mut tasks, mut delayed) = (JoinSet::new(), JoinSet::new());
        let mut pacer = Pacer::default();
        let mut outcome = Ok(());
        while !worker.jobs.is_stopped() {
            poll_fn(|cx| pacer.poll_yield(cx, self.shared.client.now_ms())).await;
            worker.report_stalls();
            let check = self.shared.client.at(worker.stalls.check_ms);
            tokio::select! {
                biased;
                () = &mut shutdown, if !worker.jobs.is_stopping() => worker.stop(),
                Some(joined) = tasks.join_next_with_id() => {
                    if let Some(failed) = worker.finish(joined) {
                        delayed.spawn(async move {
                            tokio::time::sleep(retry_delay.after(failed.delivery_count().into())).await;
                            failed
                        });
                    }
                }
                Some(ended) = delayed.join_next() => {
                    // Ignore an error, because the task that delays a record's release fails only when the runtime
                    // shuts down.
                    if let Ok(record) = ended {
                        self.shared.change(|core, _| worker.jobs.release(core, &record));
                    }
                }
                started = poll_fn(|cx| worker.poll_start(cx)) => match started {
                    Ok(records) => {
                        for record in records {
                            let (handler, id) = (Arc::clone(&handler), JobId::of(&record));
                            // Call the handler inside the task, because it may panic even before it returns its future.
                            let task = tasks.spawn(async move { handler(record).await });
                            worker.running.insert(task.id(), id);
                        }
                    }
                    Err(error) if error.disposition() == Disposition::Fatal => {
                        outcome = Err(error);
                        worker.stop();
                    }
                    // Keep polling after a non-fatal error. The consumer's task has already logged it.
                    Err(_) => {}
                },
                () = async { tokio::time::sleep(BLOCKED_CHECK_INTERVAL).await }, if worker.jobs.is_blocked() => {}
                () = async { tokio::time::sleep_until(check).await }, if !worker.running.is_empty() => {}
            }
        }
        // Closing releases the delayed records. Ignore its result: failed acknowledgements were already logged and
        // counted, and their records are redelivered.
        let _ = self.close().await;
        outcome
    }
}

/// Connects [`Jobs`] to the consumer's task, the metrics and the log.
struct Worker<'a> {
    shared: &'a Shared,
    jobs: Jobs,
    running: BTreeMap<Id, JobId>,
    retries: LogLimiter,
    rejections: LogLimiter,
    isolations: LogLimiter,
    long_jobs: LogLimiter,
    stalls: Stalls,
}

impl<'a> Worker<'a> {
    fn new(shared: &'a Shared, jobs: Jobs) -> Self {
        let (retries, rejections, isolations, long_jobs) = Default::default();
        let stalls = Stalls::new(shared.state.lock().core.poll_interval_max_ms());
        let running = BTreeMap::new();
        Self { shared, jobs, running, retries, rejections, isolations, long_jobs, stalls }
    }

    /// Warns of the handlers that have run for too long.
    fn report_stalls(&mut self) {
        let now_ms = self.shared.client.now_ms();
        if !self.stalls.is_due(now_ms) {
            return;
        }
        let stalled = self.jobs.running().filter(|job| self.stalls.is_stalled(job.0, now_ms));
        if let Some((started_ms, record)) = stalled.clone().min_by_key(|job| job.0) {
            let (partition, offset, count) = (record.source(), record.offset(), stalled.count());
            self.shared.state.lock().counts.stalled += count as u64;
            let seconds = (now_ms - started_ms) / 1_000;
            tracing::warn!(%partition, offset, seconds, count, "a handler is still running");
        }
    }

    /// Waits for records whose handlers may start. Returns none if only the state of the worker has changed.
    fn poll_start(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Vec<ShareRecord>, ConsumerError>> {
        let now_ms = self.shared.client.now_ms();
        let mut state = self.shared.state.lock();
        let was_blocked = self.jobs.is_blocked();
        let Started { records, is_isolated, not_isolated, duplicates } =
            self.jobs.poll(&mut state.core, now_ms)?;
        self.shared.changed.notify_one();
        state.counts.record_consumed(&records);
        state.counts.isolated += u64::from(is_isolated);
        state.counts.deduplicated += duplicates;
        // Look for the oldest job only after it has ended, because a worker may have thousands.
        if state.counts.oldest_started_ms.is_none() {
            state.counts.oldest_started_ms = self.jobs.running().map(|job| job.0).min();
        }
        let has_changed = self.jobs.is_stopped()
            || self.jobs.is_blocked() != was_blocked
            || not_isolated.is_some();
        if records.is_empty() && !has_changed {
            // A waker for a condition that already holds would make the two tasks wake each other without end.
            let awaits_idle = self.jobs.is_blocked() && !state.core.is_idle();
            state.worker = awaits_idle.then(|| cx.waker().clone());
            state.reader = (!self.jobs.is_stopping()).then(|| cx.waker().clone());
            return Poll::Pending;
        }
        drop(state);
        if let Some(record) = records.first().filter(|_| is_isolated)
            && let Some(suppressed) = self.isolations.allow(now_ms)
        {
            tracing::warn!(
                partition = %record.source(),
                offset = record.offset(),
                delivery_count = record.delivery_count(),
                suppressed,
                "a job runs alone, because its earlier deliveries may have crashed their workers"
            );
        }
        if let Some(record) = not_isolated
            && let Some(suppressed) = self.long_jobs.allow(now_ms)
        {
            tracing::warn!(
                partition = %record.source(),
                offset = record.offset(),
                delivery_count = record.delivery_count(),
                suppressed,
                "a job that may crash the worker runs beside others, because it or another job takes too long"
            );
        }
        Poll::Ready(Ok(records))
    }

    /// Handles a handler's result. Returns the record if it must be released after the retry delay.
    fn finish(&mut self, joined: Joined) -> Option<ShareRecord> {
        let (task, result) =
            joined.unwrap_or_else(|error| (error.id(), Err(JobError::retry(error))));
        let (id, error) = (self.running.remove(&task)?, result.err());
        let acknowledgement =
            error.as_ref().map_or(Acknowledgement::Accept, JobError::acknowledgement);
        let started_ms = self.jobs.started_ms(id);
        let record = self.shared.change(|core, _| self.jobs.finish(core, id, acknowledgement))?;
        self.shared.state.lock().counts.oldest_started_ms.take_if(|ms| Some(*ms) == started_ms);
        let reason = error?.reason;
        let is_retry = acknowledgement == Acknowledgement::Release;
        let limiter = if is_retry { &mut self.retries } else { &mut self.rejections };
        let (partition, offset) = (record.source(), record.offset());
        match limiter.allow(self.shared.client.now_ms()) {
            Some(suppressed) => tracing::warn!(
                %partition,
                offset,
                delivery_count = record.delivery_count(),
                ?acknowledgement,
                reason,
                suppressed,
                "a handler failed"
            ),
            None => {
                tracing::debug!(%partition, offset, ?acknowledgement, reason, "a handler failed");
            }
        }
        is_retry.then_some(record)
    }

    fn stop(&mut self) {
        self.shared.change(|core, now_ms| self.jobs.stop(core, now_ms));
    }
}
