//! The worker loop for consumer groups. It runs handler tasks in the order that [`Schedule`] allows, and holds an
//! [`Ack`] for each record until the record is finished.

mod dead_letter;
mod handlers;
mod options;

pub use options::WorkOptions;

use super::pacer::Pacer;
use super::polling::{Polled, StopAt};
use super::shutdown::Deadlines;
use super::stalls::Stalls;
use super::{Ack, Consumer, JobError};
use crate::core::incidents::Incident;
use crate::core::schedule::{Room, Schedule};
use crate::core::{self, ConsumerError, Next, Rebalance, Record, TopicPartition};
use handlers::{Attempt, Running};
use headwater_client::Disposition;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::task::{Id, JoinSet};
use tokio::time::sleep_until;

impl Consumer {
    /// Runs `handler` for each record, each in a task of its own, until `shutdown` completes. `options` is a concurrency
    /// limit or a [`WorkOptions`].
    ///
    /// - Records with the same key in the same partition run in order, one at a time. Records without a key run in any
    ///   order. In each partition, up to `max.poll.records` records wait for their turn or for a retry.
    /// - `Ok` finishes the record. A commit stops at the oldest unfinished record, and lists the finished ones after it,
    ///   so that the next owner skips them. With auto-commit off, the worker commits nothing itself.
    /// - An error or a panic is retried with a backoff. After the last attempt or [`JobError::reject`], the record goes
    ///   to the [dead letter topic](WorkOptions::dead_letter_topic). Without one, the worker stops.
    /// - Before a revocation or a shutdown, the worker waits for the running handlers and then runs the rebalance
    ///   callbacks. A revocation waits for half of `max.poll.interval.ms` at most.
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
            let wake_ms = worker.wake_ms();
            tokio::select! {
                biased;
                () = &mut shutdown, if worker.stopping.is_none() => worker.stop(None),
                stopped = poll_fn(|cx| worker.poll_step(cx, &handler)) => {
                    if let Some(deadlines) = stopped {
                        break deadlines;
                    }
                }
                () = async { sleep_until(client.at(wake_ms)).await } => {}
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
    tasks: JoinSet<Attempt>,
    running: BTreeMap<Id, Running>,
    /// The partitions that have no room for more records.
    full: BTreeSet<TopicPartition>,
    stalls: Stalls,
    /// When to abort the handlers of the partitions that are being revoked.
    revocation_ms: Option<u64>,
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
        let poll_interval_max_ms = consumer.handle.change(|core| {
            core.begin_work();
            core.poll_interval_max_ms()
        });
        Self {
            schedule: Schedule::new(consumer.records_max),
            consumer,
            options,
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            full: BTreeSet::new(),
            stalls: Stalls::new(poll_interval_max_ms),
            revocation_ms: None,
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
        let stalls_ms = (!self.running.is_empty()).then_some(self.stalls.check_ms);
        let times = [retry_ms, stalls_ms, self.revocation_ms, self.stopping.map(|it| it.work_ms)];
        times.into_iter().flatten().min().unwrap_or(u64::MAX)
    }

    fn stop(&mut self, error: Option<ConsumerError>) {
        self.stopping.get_or_insert(Deadlines::new(self.now_ms(), self.options.shutdown_timeout));
        self.error = self.error.take().or(error);
        self.consumer.handle.change(|core| core.stop_poll_timer());
    }

    /// Does all work that is due. Returns the deadlines once the consumer may shut down.
    fn poll_step<H, F>(&mut self, cx: &mut Context<'_>, handler: &Arc<H>) -> Poll<Option<Deadlines>>
    where
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let now_ms = self.now_ms();
        let mut has_changed = self.poll_tasks(cx, now_ms);
        self.abort_if_lost(cx, now_ms);
        has_changed |= self.poll_notices(cx, now_ms);
        if let Some(deadlines) = self.stopping {
            let partitions = self.schedule.partitions();
            let unfinished = self.drain(&partitions, deadlines.work_ms <= now_ms);
            if unfinished > 0 {
                self.stop(Some(ConsumerError::ShutdownTimedOut { unfinished }));
            }
            if !partitions.iter().any(|it| self.schedule.has_jobs(it)) {
                return Poll::Ready(Some(deadlines));
            }
        }
        has_changed |= self.stalls.check_ms <= now_ms;
        self.report_stalls(now_ms);
        has_changed |= self.start_jobs(handler, now_ms);
        if self.free_slots() > 0 && self.stopping.is_none() && self.consumer.hook.is_idle() {
            has_changed |= self.take_records(now_ms);
            self.start_jobs(handler, now_ms);
        }
        if has_changed { Poll::Ready(None) } else { Poll::Pending }
    }

    /// Aborts all jobs if the partitions are lost. It does not wait for a poll, which a rebalance hook may block.
    fn abort_if_lost(&mut self, cx: &Context<'_>, now_ms: u64) {
        let mut state = self.consumer.handle.shared.state.lock();
        state.core.check_session(now_ms);
        if state.reader.as_ref().is_none_or(|reader| !reader.will_wake(cx.waker())) {
            state.reader = Some(cx.waker().clone());
        }
        let has_lost = state.core.has_lost();
        drop(state);
        if has_lost {
            self.drain(&self.schedule.partitions(), true);
        }
    }

    /// Handles a rebalance or an error of the consumer. Returns whether anything has changed.
    fn poll_notices(&mut self, cx: &mut Context<'_>, now_ms: u64) -> bool {
        let before = self.revocation_ms.take();
        if self.error.is_some() {
            return false;
        }
        match self.consumer.poll_next(cx, 0, StopAt::Revocation) {
            Poll::Ready(Ok(Polled::Revocation(rebalance))) => {
                self.handle_revocation(rebalance, now_ms) || self.revocation_ms != before
            }
            Poll::Ready(Err(error)) => {
                self.handle_error(error);
                true
            }
            polled => polled.is_ready(),
        }
    }

    fn handle_error(&mut self, error: ConsumerError) {
        match error.disposition() {
            Disposition::Fatal => self.stop(Some(error)),
            _ => tracing::debug!(%error, "a poll failed and is retried"),
        }
    }

    /// Handles a revocation or a loss. Each poll returns it again until its callbacks have started. Returns whether
    /// they have.
    fn handle_revocation(&mut self, rebalance: Rebalance, now_ms: u64) -> bool {
        let (partitions, deadline_ms) = match &rebalance {
            Rebalance::Revoked(partitions) => {
                (partitions, self.consumer.handle.shared.state.lock().core.revocation_deadline_ms())
            }
            Rebalance::Lost(partitions) | Rebalance::Assigned(partitions) => (partitions, 0),
        };
        self.drain(partitions, deadline_ms <= now_ms);
        if partitions.iter().any(|it| self.schedule.has_jobs(it)) {
            self.revocation_ms = Some(deadline_ms);
            return false;
        }
        // Wait for aborted tasks too. If the partition returns, a key must not run twice at once.
        if self.running.values().any(|it| partitions.contains(&it.partition)) {
            return false;
        }
        for partition in partitions {
            self.schedule.clear(partition);
            self.full.remove(partition);
        }
        self.consumer.begin_rebalance(rebalance);
        true
    }

    /// Hands over the records of these partitions that need not run. If the time is up, it aborts the others, and
    /// returns their number.
    fn drain(&mut self, partitions: &[TopicPartition], is_time_up: bool) -> usize {
        let mut unfinished = 0;
        for partition in partitions {
            let shared = &self.consumer.handle.shared;
            if self.schedule.has_waiting(partition) {
                let may_leave_gaps = shared.state.lock().core.can_leave_gaps(partition);
                hand_over(match may_leave_gaps {
                    true => self.schedule.remove_waiting(partition),
                    false => self.schedule.trim(partition),
                });
            }
            if !is_time_up || !self.schedule.has_jobs(partition) {
                continue;
            }
            let running = self.running.values().filter(|it| it.partition == *partition);
            running.for_each(|it| it.task.abort());
            let jobs = self.schedule.clear(partition);
            if let Some(Job { record, .. }) = jobs.first() {
                let detail = format_args!("{partition} from offset {}", record.offset());
                shared.report(Incident::Unfinished, jobs.len(), detail);
            }
            unfinished += jobs.len();
            hand_over(jobs);
        }
        unfinished
    }

    /// Queues records for the free slots, or marks their partition as full. Returns whether there were any.
    fn take_records(&mut self, now_ms: u64) -> bool {
        let shared = &self.consumer.handle.shared;
        let mut state = shared.state.lock();
        // Slow handlers of one partition must not get all slots at once.
        let half = self.options.concurrency.div_ceil(2);
        let (broker, fetched) = match state.core.take_records(now_ms, half) {
            Next::Records(broker, fetched) => (broker, fetched),
            Next::Error(error) => {
                drop(state);
                self.handle_error(error);
                return true;
            }
            Next::Rebalance(_) | Next::Nothing => return false,
        };
        let Some(room) = self.room(&state.core, fetched.source()) else {
            self.full.insert(fetched.source().clone());
            state.core.put_back_full(broker, fetched);
            drop(state);
            // The partition's records no longer count toward the prefetch limit.
            shared.changed.notify_one();
            return true;
        };
        drop(state);
        let count = room.records.min(self.free_slots()).min(half);
        match self.consumer.read(broker, fetched, |it| it.take_within(count, room.bytes)) {
            Ok(batch) => batch.into_iter().flatten().for_each(|record| self.push(&record)),
            Err(error) => self.handle_error(error),
        }
        true
    }

    /// The room in a partition's queue and in its list of finished records.
    fn room(&self, core: &core::Consumer, partition: &TopicPartition) -> Option<Room> {
        let room = self.schedule.room(partition, core.partition_count())?;
        let is_idle = !self.schedule.has_jobs(partition);
        let records = room.records.min(core.list_room(partition).max(usize::from(is_idle)));
        (records > 0).then_some(Room { records, ..room })
    }

    /// Lets a full partition's records through again, once its queue is half empty.
    fn reopen(&mut self, partition: &TopicPartition) {
        if !self.full.contains(partition) {
            return;
        }
        let shared = &self.consumer.handle.shared;
        let mut state = shared.state.lock();
        if self.schedule.is_half_empty(partition, state.core.partition_count())
            && self.room(&state.core, partition).is_some()
        {
            self.full.remove(partition);
            state.core.reopen(partition);
            drop(state);
            shared.changed.notify_one();
        }
    }

    fn push(&mut self, record: &Record) {
        let ack = self.consumer.ack_later(record);
        let job = Job { record: record.clone(), ack, failures: 0, dead_letter: None };
        self.schedule.push(record.source(), record.key(), record.bytes(), job);
    }
}

fn hand_over(jobs: Vec<Job>) {
    for job in jobs {
        job.ack.hand_over();
    }
}
