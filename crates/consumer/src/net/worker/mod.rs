//! The worker loop for consumer groups. It runs handler tasks in the order that [`Schedule`] allows, and holds an
//! [`Ack`] for each record until the record is finished.

mod dead_letter;
mod options;

pub use options::WorkOptions;

use super::pacer::Pacer;
use super::polling::{Polled, StopAt};
use super::shutdown::Deadlines;
use super::{Ack, Consumer, JobError};
use crate::core::incidents::Incident;
use crate::core::schedule::{JobId, Schedule};
use crate::core::share::Acknowledgement;
use crate::core::{ConsumerError, Rebalance, Record, TopicPartition};
use headwater_client::core::Disposition;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::sleep_until;
use tracing::Instrument;

impl Consumer {
    /// Runs `handler` for each record, each in a task of its own, until `shutdown` completes. `options` is a concurrency
    /// limit or a [`WorkOptions`].
    ///
    /// - Records with the same key in the same partition run in order, one at a time. Records without a key run in any
    ///   order. Up to `max.poll.records` records wait for their turn or for a retry.
    /// - `Ok` finishes the record, and auto-commit covers only finished records. With auto-commit off, the worker
    ///   commits nothing itself.
    /// - An error or a panic is retried with a backoff. After the last attempt or [`JobError::reject`], the record goes
    ///   to the [dead letter topic](WorkOptions::dead_letter_topic). Without one, the worker stops.
    /// - Before a revocation or a shutdown, the worker finishes its work and then runs the rebalance callbacks. A
    ///   revocation waits for half of `max.poll.interval.ms` at most.
    /// - Handlers are aborted when that wait times out, when their partition is lost, or when this future is dropped.
    ///   Otherwise they may run for any time, so a handler that may hang needs its own timeout.
    ///
    /// ```no_run
    /// # async fn charge(_: &str) -> std::io::Result<()> { Ok(()) }
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// use headwater_consumer::{Consumer, ConsumerConfig, JobError, Record};
    ///
    /// async fn bill(record: Record) -> Result<(), JobError> {
    ///     let order: &str = record.value_as().map_err(JobError::reject)?;
    ///     Ok(charge(order).await?)
    /// }
    ///
    /// let mut consumer = Consumer::new(ConsumerConfig::new("localhost:9092")?.group("billing"))?;
    /// consumer.subscribe(["orders"])?;
    /// consumer.work(16, bill, std::future::pending()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ConsumerError::HandlerFailed`], a non-retriable error of a poll, or an error of [`Consumer::shutdown`]. The
    /// worker shuts down before it returns any of them.
    pub async fn work<H, F>(
        self,
        options: impl Into<WorkOptions>,
        handler: H,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), ConsumerError>
    where
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let (client, handler) = (self.client().clone(), Arc::new(handler));
        let mut worker = Worker::new(self, options.into());
        let (mut shutdown, mut pacer) = (pin!(shutdown), Pacer::default());
        let deadlines = loop {
            // Handlers that never wait would otherwise keep the runtime from its timers and sockets.
            poll_fn(|cx| pacer.poll_yield(cx, client.now_ms())).await;
            if let Some(deadlines) = worker.wind_down() {
                break deadlines;
            }
            worker.start_jobs(&handler);
            tokio::select! {
                biased;
                () = &mut shutdown, if worker.stopping.is_none() => worker.stop(None),
                () = sleep_until(client.at(worker.wake_ms())) => {}
                () = poll_fn(|cx| worker.poll_progress(cx)) => {}
            }
        };
        let outcome = worker.consumer.shutdown_by(deadlines).await;
        worker.error.map_or(outcome, Err)
    }
}

struct Job {
    record: Record,
    ack: Ack,
    /// The failed attempts of the handler, or of the dead letter once there is one.
    failures: u32,
    /// Why the record goes to the dead letter topic.
    dead_letter: Option<String>,
}

struct Worker {
    /// Dropped first, so that the jobs' acks do not count as abandoned.
    consumer: Consumer,
    options: WorkOptions,
    schedule: Schedule<Job>,
    tasks: JoinSet<Result<(), JobError>>,
    running: BTreeMap<Id, (JobId, TopicPartition, AbortHandle)>,
    /// The partitions that are being revoked or were lost, and when to abort their handlers.
    leaving: Option<(Vec<TopicPartition>, u64)>,
    stopping: Option<Deadlines>,
    /// The first error. The worker stops polling after it.
    error: Option<ConsumerError>,
}

impl Worker {
    fn new(consumer: Consumer, options: WorkOptions) -> Self {
        if let Some(group) = consumer.handle.shared.group()
            && !consumer.is_auto_commit_enabled()
        {
            tracing::warn!(group, "auto-commit is off, so the worker loop commits no offsets");
        }
        Self {
            schedule: Schedule::new(options.concurrency.saturating_add(consumer.records_max)),
            consumer,
            options,
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            leaving: None,
            stopping: None,
            error: None,
        }
    }

    fn now_ms(&self) -> u64 {
        self.consumer.client().now_ms()
    }

    fn free_slots(&self) -> usize {
        self.options.concurrency.saturating_sub(self.tasks.len())
    }

    fn wake_ms(&self) -> u64 {
        let retry_ms = self.schedule.retry_ms().filter(|_| self.free_slots() > 0);
        let leaving = self.leaving.as_ref();
        let leaving = leaving.filter(|(all, _)| self.schedule.has_jobs(|it| all.contains(it)));
        let times = [retry_ms, leaving.map(|it| it.1), self.stopping.map(|it| it.work_ms)];
        times.into_iter().flatten().min().unwrap_or(u64::MAX)
    }

    fn stop(&mut self, error: Option<ConsumerError>) {
        self.stopping.get_or_insert(Deadlines::new(self.now_ms(), self.options.shutdown_timeout));
        self.error = self.error.take().or(error);
        self.consumer.handle.change(|core| core.stop_poll_timer());
    }

    /// Advances a revocation or a shutdown. Returns the deadlines once the consumer may shut down.
    fn wind_down(&mut self) -> Option<Deadlines> {
        if let Some((partitions, deadline_ms)) = self.leaving.take() {
            self.drain(|it| partitions.contains(it), deadline_ms);
            self.leaving = Some((partitions, deadline_ms));
        }
        let deadlines = self.stopping?;
        let unfinished = self.drain(|_| true, deadlines.work_ms);
        if unfinished > 0 {
            self.stop(Some(ConsumerError::ShutdownTimedOut { unfinished }));
        }
        (!self.schedule.has_jobs(|_| true)).then_some(deadlines)
    }

    /// Hands over the records of these partitions that need not run. At the deadline it aborts the others, and returns
    /// their number.
    fn drain(&mut self, which: impl Fn(&TopicPartition) -> bool, deadline_ms: u64) -> usize {
        hand_over(self.schedule.trim(&which));
        if self.now_ms() < deadline_ms && self.schedule.has_jobs(&which) {
            return 0;
        }
        self.running.values().filter(|(_, it, _)| which(it)).for_each(|(.., task)| task.abort());
        let jobs = self.schedule.clear(&which);
        let unfinished = jobs.len();
        if let Some(Job { record, .. }) = jobs.first() {
            let detail = format_args!("{} from offset {}", record.source(), record.offset());
            self.consumer.handle.shared.report(Incident::Unfinished, unfinished, detail);
        }
        hand_over(jobs);
        unfinished
    }

    fn start_jobs<H, F>(&mut self, handler: &Arc<H>)
    where
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let now_ms = self.now_ms();
        while self.free_slots() > 0
            && let Some((id, job)) = self.schedule.start(now_ms)
        {
            let (record, handler) = (job.record.clone(), Arc::clone(handler));
            let dead_letter = job.dead_letter.clone().zip(self.options.dead_letters.clone());
            // Call the handler inside the task, because it may panic even before it returns its future.
            let attempt = async move {
                match dead_letter {
                    Some((reason, topic)) => topic.send(&record, &reason).await,
                    None => handler(record).await,
                }
            };
            let task = self.tasks.spawn(attempt.instrument(job.record.span()));
            self.running.insert(task.id(), (id, job.record.source().clone(), task));
        }
    }

    /// Handles the tasks that have ended, and one result of the consumer.
    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut progress = Poll::Pending;
        while let Poll::Ready(Some(joined)) = self.tasks.poll_join_next_with_id(cx) {
            let (task, result) = joined.unwrap_or_else(|it| (it.id(), Err(task_failure(it))));
            match (self.running.remove(&task), result) {
                (Some((id, ..)), Ok(())) => self.handle_success(id),
                (Some((id, ..)), Err(error)) => self.handle_failure(id, &error),
                (None, _) => {}
            }
            progress = Poll::Ready(());
        }
        if self.error.is_none() && self.poll_consumer(cx).is_ready() {
            Poll::Ready(())
        } else {
            progress
        }
    }

    fn poll_consumer(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let room = if self.stopping.is_some() { 0 } else { self.schedule.room() };
        let count = room.min(self.free_slots()).min(self.consumer.records_max);
        match ready!(self.consumer.poll_next(cx, count, StopAt::Revocation)) {
            Ok(Polled::Revocation(rebalance)) => return self.handle_revocation(rebalance),
            Ok(polled) => polled.into_batch().into_iter().flatten().for_each(|it| self.push(&it)),
            Err(error) if error.disposition() == Disposition::Fatal => self.stop(Some(error)),
            Err(error) => tracing::debug!(%error, "a poll failed and is retried"),
        }
        Poll::Ready(())
    }

    fn push(&mut self, record: &Record) {
        let ack = self.consumer.ack_later(record);
        let job = Job { record: record.clone(), ack, failures: 0, dead_letter: None };
        self.schedule.push(record.source().clone(), record.key(), record.bytes(), job);
    }

    /// Handles a revocation or a loss. Each poll returns it again until its callbacks have started.
    fn handle_revocation(&mut self, rebalance: Rebalance) -> Poll<()> {
        let (partitions, deadline_ms) = match &rebalance {
            Rebalance::Revoked(partitions) => {
                (partitions, self.consumer.handle.shared.state.lock().core.revocation_deadline_ms())
            }
            Rebalance::Lost(partitions) | Rebalance::Assigned(partitions) => (partitions, 0),
        };
        if self.leaving.as_ref().is_none_or(|it| (&it.0, it.1) != (partitions, deadline_ms)) {
            self.leaving = Some((partitions.clone(), deadline_ms));
            return Poll::Ready(());
        }
        // Wait for aborted tasks too. If the partition returns, a key must not run twice at once.
        let is_running = self.running.values().any(|(_, it, _)| partitions.contains(it));
        if is_running || self.schedule.has_jobs(|it| partitions.contains(it)) {
            return Poll::Pending;
        }
        self.leaving = None;
        self.consumer.begin_rebalance(rebalance);
        Poll::Ready(())
    }

    fn handle_success(&mut self, id: JobId) {
        let Some(Job { record, ack, dead_letter, .. }) = self.schedule.finish(id) else { return };
        ack.done();
        if dead_letter.is_some() {
            let detail = format_args!("{}@{}", record.source(), record.offset());
            self.consumer.handle.shared.report(Incident::DeadLetter, 1, detail);
        }
    }

    fn handle_failure(&mut self, id: JobId, error: &JobError) {
        let now_ms = self.now_ms();
        let Some(job) = self.schedule.get_mut(id) else { return };
        job.failures = job.failures.saturating_add(1);
        let (partition, offset) = (job.record.source().clone(), job.record.offset());
        let (failures, reason) = (job.failures, error.reason().to_owned());
        let detail = format_args!("{partition}@{offset}, attempt {failures}: {reason}");
        let incident = match job.dead_letter {
            Some(_) => Incident::DeadLetterFailed,
            None => Incident::HandlerFailed,
        };
        self.consumer.handle.shared.report(incident, 1, detail);
        if error.acknowledgement() != Acknowledgement::Reject
            && failures < self.options.attempts_max
        {
            self.schedule.retry(id, self.options.retry_delay.due_ms(now_ms, failures));
        } else if self.options.dead_letters.is_some() && job.dead_letter.is_none() {
            (job.dead_letter, job.failures) = (Some(reason), 0);
            self.schedule.retry(id, now_ms);
        } else {
            hand_over(self.schedule.fail(id));
            self.stop(Some(ConsumerError::HandlerFailed { partition, offset, reason }));
        }
    }
}

/// Describes a panic without tokio's task id, which would differ between two runs of a simulation.
fn task_failure(error: JoinError) -> JobError {
    let Ok(panic) = error.try_into_panic() else {
        return JobError::retry("the handler was aborted");
    };
    let message = panic.downcast_ref::<String>().map(String::as_str);
    let message = message.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
    JobError::retry(format_args!("the handler panicked: {message}"))
}

fn hand_over(jobs: Vec<Job>) {
    for job in jobs {
        job.ack.hand_over();
    }
}
