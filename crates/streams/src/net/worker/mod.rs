//! One thread's part of an application: its tasks, two consumers and one transaction.
//!
//! A turn follows the assignment, works or waits, and commits if that is due. Any error ends the transaction. If the error can
//! pass, all tasks start again from the last commit with a new producer.

mod commit;
mod guard;
mod held;
mod host;
mod output;
mod reads;
mod rewind;
mod running;
mod slot;

pub(super) use output::partition_of;
pub(super) use reads::{Idle, read_while_idle};

use super::application::{Application, Assignment, Link};
use super::global::GlobalStore;
use super::state::{self, REBUILDS_MAX};
use super::{StreamsError, TaskPhase, wall_ms};
use crate::runtime::layout::{Layout, TaskKey};
use headwater_client::Client;
use headwater_consumer::{
    Batch, Consumer, ConsumerError, OffsetReset, Settings, StartAt, TopicPartition,
};
use output::Output;
use slot::{Phase, Slot};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{sleep, sleep_until, timeout};

/// A worker without work looks around so often.
pub(super) const TURN_MS_MAX: u64 = 250;
pub(super) const PROGRESS_INTERVAL_MS: u64 = 5_000;
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// If a read or a throttled task waits for a commit, the commit interval is so short.
const URGENT_COMMIT_MS: u64 = 10;
const ABORT_TIME_MAX: Duration = Duration::from_secs(5);
const CLOSE_TIME_MAX: Duration = Duration::from_secs(60);

/// The same records would make the next transaction time out too.
const OVERRUNS_MAX: u32 = 5;

struct Consumers {
    input: Consumer,
    changelogs: Consumer,
}

pub(super) struct Worker {
    application: Arc<Application>,
    link: Arc<Link>,
    client: Client,
    consumers: Consumers,
    global: GlobalStore,
    layout: Arc<Layout>,
    /// The assignment that the worker has carried out.
    assignment: Assignment,
    slots: BTreeMap<TaskKey, Slot>,
    /// The time at which a task has more to do; 0 if it has records now.
    due_ms: u64,
    committed_ms: u64,
    renewed_ms: u64,
    /// The reason why the position of an input was reset in this turn.
    lost_position: Option<ConsumerError>,
    progress_ms: u64,
    purge: commit::Purge,
    has_overrun: bool,
    /// Transactions that failed after an overrun, since the offsets last moved.
    overruns: u32,
}

impl Worker {
    pub async fn run(
        application: Arc<Application>,
        link: Arc<Link>,
        client: Client,
    ) -> Result<(), StreamsError> {
        let input = Consumer::on(
            client.clone(),
            Settings {
                offset_reset: OffsetReset::None,
                prefetch_bytes: application.memory().buffer_bytes(),
                ..application.settings.consumer.clone()
            },
        );
        link.report.lock().consumer = Some(input.meter());
        let control = Arc::clone(&application.control);
        let mut worker = Self {
            consumers: Consumers { input, changelogs: state::consumer(&application, &client) },
            global: GlobalStore {
                application: Arc::clone(&application),
                store: 0,
                has_failed: false,
            },
            layout: application.layout(),
            assignment: Assignment::default(),
            slots: BTreeMap::new(),
            due_ms: 0,
            committed_ms: 0,
            renewed_ms: client.now_ms(),
            lost_position: None,
            progress_ms: 0,
            has_overrun: false,
            overruns: 0,
            purge: commit::Purge::default(),
            application,
            link,
            client,
        };
        tokio::select! {
            biased;
            outcome = worker.work_until_closed() => outcome?,
            () = async { control.closing().await; sleep(CLOSE_TIME_MAX).await } => return Err(StreamsError::system("the last commit has timed out; the next start repeats its work")),
        }
        worker.slots.values_mut().try_for_each(|slot| slot.state.save())
    }

    async fn work_until_closed(&mut self) -> Result<(), StreamsError> {
        let mut limits = BTreeMap::new();
        loop {
            self.layout = self.application.layout();
            let opened = tokio::select! {
                biased;
                () = self.application.control.closing() => return Ok(()),
                opened = Output::open(&self.application, &self.layout, self.client.clone(), self.link.number) => opened,
            };
            let outcome = match opened {
                Ok(mut output) => {
                    output.limits = limits;
                    let mut outcome = self.work_with(&mut output).await;
                    drop(timeout(ABORT_TIME_MAX, output.abort()).await);
                    if matches!(outcome, Err(StreamsError::Produce(_)))
                        && output.learn_limits(&self.client).await
                    {
                        self.link.report.lock().rollbacks += 1;
                        outcome = Ok(());
                        sleep(RETRY_PAUSE).await;
                    }
                    limits = output.limits;
                    outcome
                }
                Err(error) => Err(error),
            };
            let has_failed = outcome.is_err();
            outcome.or_else(|error| self.recover(error))?;
            self.slots.values_mut().try_for_each(|slot| slot.stop(&mut self.consumers))?;
            self.report();
            if has_failed {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Takes turns until the application closes or its topics change.
    async fn work_with(&mut self, output: &mut Output) -> Result<(), StreamsError> {
        let (application, link) = (Arc::clone(&self.application), Arc::clone(&self.link));
        while !application.control.is_closing() && Arc::ptr_eq(&self.layout, &application.layout())
        {
            link.is_silent.store(false, Ordering::Relaxed);
            if link.assignment.lock().version != self.assignment.version {
                self.reassign(output).await?;
            }
            self.open_slots()?;
            let until_ms = self.wake_ms().min(self.client.now_ms() + TURN_MS_MAX);
            let until = self.client.at(until_ms);
            tokio::select! {
                biased;
                outcome = self.work_or_lend(output, until_ms) => outcome?,
                () = link.worker.notified() => {}
                () = application.control.closing() => {}
                () = sleep_until(until) => {}
            }
            if self.has_input_diverged().await? {
                tracing::warn!("an input was restored or recreated; going back to the last commit");
                application.topics_in_doubt.notify_one();
                return Ok(());
            }
            output.drain().await?;
            self.finish_turn(output).await?;
            // The connections and other applications run on this thread too.
            tokio::task::yield_now().await;
        }
        self.commit(output).await
    }

    /// Passes an error on unless a new start from the last commit can cure it.
    fn recover(&mut self, error: StreamsError) -> Result<(), StreamsError> {
        let mut can_pass = std::mem::take(&mut self.global.has_failed) || error.is_passing();
        for slot in self.slots.values_mut() {
            let is_cut_off = state::out_of_range(&error)
                .is_some_and(|partition| slot.state.has_changelog(partition));
            if slot.state.is_damaged() || is_cut_off {
                slot.rebuilds += u32::from(!is_cut_off);
                if slot.rebuilds > REBUILDS_MAX {
                    return Err(error);
                }
                slot.state.wipe(&error.to_string())?;
                can_pass = true;
            }
        }
        if !can_pass {
            return Err(error);
        }
        self.overruns += u32::from(
            std::mem::take(&mut self.has_overrun) && self.application.settings.exactly_once,
        );
        if self.overruns >= OVERRUNS_MAX {
            return Err(StreamsError::TooSlow);
        }
        tracing::warn!(%error, "going back to the last commit");
        self.link.report.lock().rollbacks += 1;
        Ok(())
    }

    /// Commits, and gives up the tasks that the group no longer assigns.
    async fn reassign(&mut self, output: &mut Output) -> Result<(), StreamsError> {
        self.commit(output).await?;
        let next = self.link.assignment.lock().clone();
        for (key, slot) in &mut self.slots {
            let is_active = next.active.contains(key);
            if next.session != self.assignment.session
                || is_active != slot.is_active
                || !(is_active || next.standby.contains(key))
            {
                slot.stop(&mut self.consumers)?;
                slot.is_active = is_active;
            }
        }
        self.link.confirm(next.version);
        let names = |tasks: &crate::runtime::assignor::Tasks| {
            tasks.iter().map(TaskKey::to_string).collect::<Vec<_>>().join(" ")
        };
        tracing::info!(
            active = names(&next.active),
            standby = names(&next.standby),
            "the tasks have changed"
        );
        let gone: Vec<_> = self
            .slots
            .keys()
            .filter(|key| !next.active.contains(key) && !next.standby.contains(key))
            .copied()
            .collect();
        self.assignment = next;
        for Slot { key, mut state, .. } in gone.iter().filter_map(|key| self.slots.remove(key)) {
            match state.save() {
                Err(error) if state.is_damaged() => state.wipe(&error.to_string())?,
                outcome => outcome?,
            }
            state.evict();
            self.application.parked.lock().insert(key, (state, self.client.now_ms()));
            self.link.report.lock().closed += 1;
        }
        Ok(())
    }

    fn open_slots(&mut self) -> Result<(), StreamsError> {
        let (Assignment { active, standby, .. }, application) =
            (&self.assignment, &self.application);
        for key in active.union(standby) {
            if self.slots.contains_key(key) {
                continue;
            }
            if !application
                .wire
                .iter()
                .flat_map(|one| self.layout.tasks(one))
                .any(|task| task == *key)
            {
                application.topics_in_doubt.notify_one();
            } else if let Some(slot) = Slot::open(application, *key, active.contains(key))? {
                self.slots.insert(*key, slot);
                self.link.report.lock().created += 1;
            }
        }
        Ok(())
    }

    /// Does the work that needs no waiting. It is ready if there was some, or if something is now due before `until_ms`.
    fn poll_work(
        &mut self,
        cx: &mut Context<'_>,
        output: &mut Output,
        until_ms: u64,
    ) -> Poll<Result<(), StreamsError>> {
        let was_busy = std::mem::replace(&mut self.due_ms, u64::MAX) == 0;
        let mut has_worked = self.restore(cx)? || was_busy;
        if self.application.has_global_tables() && self.application.global.lock().is_none() {
            return if has_worked { Poll::Ready(Ok(())) } else { Poll::Pending };
        }
        // Each queued record keeps a broker's whole answer in memory, so the tasks finish theirs first.
        if !was_busy && let Some(batch) = self.poll_input(cx)? {
            if self.is_recreated(batch.source()) {
                let partition = batch.source().clone();
                self.lost_position = Some(ConsumerError::TopicRecreated { partition, offset: 0 });
                return Poll::Ready(Ok(()));
            }
            self.slots
                .values_mut()
                .filter_map(Slot::running)
                .try_fold(batch, |batch, running| running.offer(batch));
            self.link.report.lock().polls += 1;
            has_worked = true;
        }
        let began_ms = self.client.now_ms();
        let with_stores = self
            .slots
            .values()
            .filter(|slot| slot.is_active && !slot.state.changelogs.is_empty())
            .count();
        let cache_bytes =
            self.application.memory().cache_bytes(self.application.settings.cache_bytes)
                / with_stores.max(1);
        for slot in self.slots.values_mut() {
            has_worked |= slot.advance(cx, &mut self.consumers, output, &mut self.global)?;
            if slot.must_commit_first() {
                continue;
            }
            let Some((running, mut host, status)) = slot.with_host(output, &mut self.global) else {
                continue;
            };
            let processed = status.processed;
            running.task.set_cache_bytes(cache_bytes);
            self.due_ms =
                self.due_ms.min(running.work(cx, &self.consumers.input, &mut host, status)?);
            running.throttle(&self.consumers.input, self.application.settings.buffered_records)?;
            has_worked |= status.processed > processed;
        }
        self.note_work(began_ms);
        if has_worked || output.is_blocked() || self.wake_ms() < until_ms {
            Poll::Ready(Ok(()))
        } else {
            Poll::Pending
        }
    }

    /// The consumer enters a recreated topic silently if it has read nothing yet. The task would commit the old id.
    fn is_recreated(&mut self, partition: &TopicPartition) -> bool {
        let now = self.consumers.input.client().cluster().topic(&partition.topic).map(|it| it.id);
        let mut sources =
            self.slots.values_mut().filter_map(Slot::running).flat_map(|it| &it.sources);
        let checked = sources.find(|it| it.partition == *partition).and_then(|it| it.topic_id);
        checked.zip(now).is_some_and(|(checked, now)| checked != now && !now.is_zero())
    }

    /// The worker resets lost offsets itself, because `auto.offset.reset` does not count for repartition topics.
    fn poll_input(&mut self, cx: &mut Context<'_>) -> Result<Option<Batch>, StreamsError> {
        state::poll_batch(&mut self.consumers.input, cx).or_else(|error| {
            let (Some(partition), StreamsError::Consume(cause)) =
                (state::out_of_range(&error), &error)
            else {
                return Err(error);
            };
            // After compaction a replica may not know the epoch of the last record. It has lost nothing that was read.
            if let ConsumerError::Truncated { offset, end, .. } = &**cause
                && end >= offset
            {
                self.due_ms = 0;
                drop(self.consumers.input.seek(partition, StartAt::Offset(*offset)));
                return Ok(None);
            }
            let start = match (self.application.offset_reset(&partition.topic), &**cause) {
                (OffsetReset::None, _) => return Err(error),
                (_, ConsumerError::Truncated { end, .. }) => StartAt::Offset(*end),
                (OffsetReset::Earliest, _) => StartAt::Earliest,
                (OffsetReset::Latest, _) => StartAt::Latest,
                (OffsetReset::ByDuration(age), _) => StartAt::Ago(age),
            };
            tracing::warn!(%error, ?start, "resetting an offset");
            if matches!(**cause, ConsumerError::Truncated { .. }) {
                self.application.control.counts.lock().rewinds += 1;
            }
            let offset = self.consumers.input.handle().position(partition);
            for running in self.slots.values_mut().filter_map(Slot::running) {
                running.note_reset(partition, offset);
            }
            (self.lost_position, self.due_ms) = (Some(ConsumerError::clone(cause)), 0);
            // The task may have gone meanwhile.
            drop(self.consumers.input.seek(partition, start));
            Ok(None)
        })
    }

    /// Notes whether the topology's code, which has run since that time, has outlasted a transaction.
    fn note_work(&mut self, began_ms: u64) {
        self.has_overrun |= Duration::from_millis(self.client.now_ms() - began_ms)
            >= self.application.settings.transaction_timeout;
    }

    /// Gives the next batch of a changelog to its store. Returns whether there was one.
    fn restore(&mut self, cx: &mut Context<'_>) -> Result<bool, StreamsError> {
        let batch = state::poll_batch(&mut self.consumers.changelogs, cx)?;
        for slot in self.slots.values_mut().filter(|slot| matches!(slot.phase, Phase::Following(_)))
        {
            if let Some(batch) =
                batch.as_ref().filter(|batch| slot.state.has_changelog(batch.source()))
            {
                if slot.state.checkpoint_in_doubt(batch, self.client.now_ms()).is_some() {
                    // The task verifies its checkpoints when it starts again.
                    slot.stop(&mut self.consumers)?;
                    continue;
                }
                slot.state.restore(batch)?;
                slot.status.restored += batch.len() as u64;
            }
            slot.state.advance(&self.consumers.changelogs);
        }
        Ok(batch.is_some())
    }

    async fn finish_turn(&mut self, output: &mut Output) -> Result<(), StreamsError> {
        let wall_ms = wall_ms();
        // A save may take long, so no transaction is open during it. Each turn saves one task at most.
        let to_save = self
            .slots
            .values_mut()
            .filter_map(|slot| slot.state.wants_saving(wall_ms).then_some(slot.key))
            .min();
        self.application.check_memory()?;
        self.renew_offsets_if_due();
        if to_save.is_some() || self.commit_ms() <= self.client.now_ms() {
            self.commit(output).await?;
        }
        self.answer_queries()?;
        if let Some(slot) = to_save.and_then(|key| self.slots.get_mut(&key)) {
            slot.state.save()?;
        }
        self.purge.start_if_due(&self.application, &self.client);
        self.report();
        Ok(())
    }

    fn commit_ms(&self) -> u64 {
        if self.slots.values().any(Slot::must_commit_first) {
            return 0;
        }
        if !self.slots.values().any(Slot::needs_commit) {
            return u64::MAX;
        }
        let is_throttled = |slot: &Slot| slot.is_dirty && slot.traffic.alignment.is_throttled();
        let is_urgent =
            !self.link.queries.lock().is_empty() || self.slots.values().any(is_throttled);
        let most_ms = if is_urgent { URGENT_COMMIT_MS } else { u64::MAX };
        self.committed_ms.saturating_add(self.application.settings.commit_interval_ms.min(most_ms))
    }

    fn wake_ms(&self) -> u64 {
        self.due_ms.min(self.commit_ms())
    }

    fn report(&mut self) {
        let (mut report, now_ms) = (self.link.report.lock(), self.client.now_ms());
        report.tasks.clear();
        report.tasks.extend(self.slots.values().map(Slot::status));
        let running = report.tasks.iter().filter(|task| task.phase == TaskPhase::Running).count();
        report.is_running = self.assignment.is_settled && running == self.assignment.active.len();
        if now_ms >= self.progress_ms {
            for (key, task) in
                self.slots.keys().zip(&report.tasks).filter(|(_, task)| task.remaining > 0)
            {
                tracing::info!(task = %key, restored = task.restored, remaining = task.remaining, "restoring");
                self.progress_ms = now_ms + PROGRESS_INTERVAL_MS;
            }
        }
    }
}
