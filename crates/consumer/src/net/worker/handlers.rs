//! Runs the attempts of the worker loop's jobs as tasks, and handles their results.

use super::dead_letter::Sent;
use super::{Job, Worker, hand_over};
use crate::core::incidents::Incident;
use crate::core::schedule::JobId;
use crate::core::share::Acknowledgement;
use crate::core::{ConsumerError, Record, TopicPartition};
use crate::net::JobError;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::task::{AbortHandle, JoinError};
use tracing::Instrument;

/// The result of a task. It is `Some` if the task has sent a dead letter.
pub(super) type Attempt = Result<Option<Sent>, JobError>;

/// A job whose task has not ended yet.
pub(super) struct Running {
    job: JobId,
    pub partition: TopicPartition,
    offset: i64,
    started_ms: u64,
    pub task: AbortHandle,
}

impl Worker {
    /// Starts the jobs that may run now. Returns whether there was one.
    pub(super) fn start_jobs<H, F>(&mut self, handler: &Arc<H>, now_ms: u64) -> bool
    where
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let before = self.running.len();
        while self.free_slots() > 0
            && let Some((id, job)) = self.schedule.start(now_ms)
        {
            let record = job.record.clone();
            match job.dead_letter.clone() {
                Some(reason) => self.send_dead_letter(id, record.clone(), reason, now_ms),
                None => {
                    let (handler, own) = (Arc::clone(handler), record.clone());
                    // Call the handler inside the task, because it may panic even before it returns its future.
                    self.spawn(
                        id,
                        &record,
                        now_ms,
                        async move { handler(own).await.map(|()| None) },
                    );
                }
            }
            self.reopen(record.source());
        }
        self.running.len() > before
    }

    fn send_dead_letter(&mut self, id: JobId, record: Record, reason: String, now_ms: u64) {
        if let Some(topic) = self.options.dead_letters.clone() {
            let attempt = record.clone();
            let attempt = async move { topic.send(&attempt, &reason).await.map(Some) };
            self.spawn(id, &record, now_ms, attempt);
        }
    }

    fn spawn(
        &mut self,
        job: JobId,
        record: &Record,
        started_ms: u64,
        attempt: impl Future<Output = Attempt> + Send + 'static,
    ) {
        let task = self.tasks.spawn(attempt.instrument(record.span()));
        let (partition, offset) = (record.source().clone(), record.offset());
        self.running.insert(task.id(), Running { job, partition, offset, started_ms, task });
    }

    /// Handles the tasks that have ended. Returns whether there was one.
    pub(super) fn poll_tasks(&mut self, cx: &mut Context<'_>, now_ms: u64) -> bool {
        let mut has_ended = false;
        while let Poll::Ready(Some(joined)) = self.tasks.poll_join_next_with_id(cx) {
            let (task, result) = joined.unwrap_or_else(|it| (it.id(), Err(task_failure(it))));
            let Some(Running { job, partition, .. }) = self.running.remove(&task) else { continue };
            match result {
                Ok(sent) => self.handle_success(job, sent),
                Err(error) => self.handle_failure(job, &error, now_ms),
            }
            self.reopen(&partition);
            has_ended = true;
        }
        has_ended
    }

    /// Warns of the handlers that have run for too long.
    pub(super) fn report_stalls(&mut self, now_ms: u64) {
        if !self.stalls.is_due(now_ms) {
            return;
        }
        let mut stalled: Vec<_> = self.running.values().collect();
        stalled.retain(|it| self.stalls.is_stalled(it.started_ms, now_ms));
        if let Some(oldest) = stalled.iter().min_by_key(|it| (it.started_ms, it.job)) {
            let Running { partition, offset, started_ms, .. } = oldest;
            let seconds = (now_ms - started_ms) / 1_000;
            let detail = format_args!("{partition}@{offset} has run for {seconds} s");
            self.consumer.handle.shared.report(Incident::HandlerStalled, stalled.len(), detail);
        }
    }

    fn handle_success(&mut self, id: JobId, sent: Option<Sent>) {
        let Some(Job { record, ack, .. }) = self.schedule.finish(id) else { return };
        ack.done();
        let incidents: &[Incident] = match sent {
            None => &[],
            Some(Sent::Whole) => &[Incident::DeadLetter],
            Some(Sent::Shortened) => &[Incident::DeadLetter, Incident::DeadLetterShortened],
            Some(Sent::Nothing) => &[Incident::DeadLetterLoop],
        };
        for &incident in incidents {
            let detail = format_args!("{}@{}", record.source(), record.offset());
            self.consumer.handle.shared.report(incident, 1, detail);
        }
    }

    fn handle_failure(&mut self, id: JobId, error: &JobError, now_ms: u64) {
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
            // The job keeps running, so that a stop waits for its dead letter.
            (job.dead_letter, job.failures) = (Some(reason.clone()), 0);
            let record = job.record.clone();
            self.send_dead_letter(id, record, reason, now_ms);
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
