//! One run of a sink task. An offset is committed only after its record is durable in the sink, or Kafka has its dead letter.
//!
//! Each partition starts where `positions` says. If its log changes while it is open, it is closed and starts again.

use super::feed::{Feed, Next, Partitions};
use super::gaps::Gaps;
use super::guard::Requirement;
use super::inherited::Inherited;
use super::mark::Mark;
use super::pipeline::Pipeline;
use super::positions::{self, ClusterTopics, Marks, Positions, Started, named, unnamed};
use super::status::now_ms;
use super::supervisor::{End, Target, Task, Usage};
use super::tolerance::{DeadLetters, Tolerance};
use super::writer::{Open, Reports, Writer, has_same_source};
use super::{predecessor, retention, table};
use crate::connector_config::{ConnectorConfig, TOPICS};
use futures_util::FutureExt;
use headwater_client::ErrorCode;
use headwater_connector::internal::{Notice, REFUSED};
use headwater_connector::{Error, Sink, SinkContext, SinkPosition, SinkStart};
use headwater_consumer::{Record as Raw, StartAt, TopicPartition};
use headwater_operations::iceberg::MARKER;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

/// The pause between two calls of [`headwater_connector::SinkTask::tick`].
const TICK_EVERY: Duration = Duration::from_secs(1);

/// After Kafka has failed to answer, the task waits so long before it tries to start those partitions again.
const START_PAUSE: Duration = Duration::from_secs(3);

/// A table's task waits so long for the brokers to say whether its topic exists.
const EXISTENCE_TIME_MAX: Duration = Duration::from_secs(2);

/// Says whether a commit may leave records in the sink's buffer.
#[derive(Clone, Copy)]
enum Buffer {
    Keep,
    Flush,
}

pub(super) async fn run(
    task: &Task,
    config: &ConnectorConfig,
    sink: &dyn Sink,
    mut pipeline: Pipeline,
    kept: &mut Option<Feed>,
) -> Result<End, Error> {
    if !sink.uses_keys(&config.own) {
        pipeline.ignore_windows();
    }
    task.status.reads_uncommitted.store(config.clients.reads_uncommitted(), Ordering::Relaxed);
    let (tolerance, copies_tables) = (Tolerance { task, config }, sink.copies_tables(&config.own));
    let (reporter, reports) = mpsc::unbounded_channel();
    let mut context = SinkContext::default();
    context.name.clone_from(&task.spec.connector);
    (context.task, context.progress) = (task.spec.task, task.status.progress.clone());
    context.tolerates_errors = tolerance.skips();
    context.reporter = Some(Arc::new(Reports(reporter)));
    let (group, admin) = config.clients.sink_group()?;
    context.topics = Some(Arc::new(ClusterTopics(admin.clone())));
    let has_predecessor = task.spec.follows_crash && kept.is_none();
    let starting = async {
        let parts = async {
            table::until_released(config, &admin, &context.progress).await?;
            let inherited = Inherited::find(&admin, &group, topics(config)).await?;
            context.table_source =
                table::source(&task.shared, config, (&group, &admin), inherited.clone());
            let reader = positions::reader(&admin, &group, inherited.as_ref());
            context.reader.clone_from(&reader);
            let sink = sink.start(&config.own, context).await?;
            let letters = DeadLetters::open(tolerance).await?;
            if has_predecessor {
                predecessor::remove(task, &admin, &group).await;
            }
            Ok::<_, Error>((inherited, reader, sink, letters))
        };
        tokio::select! {
            parts = parts => parts.map(Some),
            () = task.until(|target| target == Target::Stop) => Ok(None),
        }
    };
    // A sink that has never started takes no partitions from the other tasks.
    let started = match kept {
        Some(feed) => feed.during(starting).await,
        None => starting.await,
    };
    // The task's memory would override the offsets of a take-over, and its membership would block a cut-over.
    if let Some(feed) = kept.take_if(|_| task.status.progress.all().contains_key(REFUSED)) {
        feed.close().await;
    }
    let Some((inherited, reader, sink, letters)) = started? else { return Ok(End::Halted) };
    let feed = match kept {
        Some(feed) => feed,
        None => kept.insert(Feed::open(task, config)?),
    };
    feed.positions.inherited = inherited;
    feed.positions.only_topic = config.common.given().get(MARKER).cloned();
    let (usage, positions, next_start) = (Usage::new(), feed.positions.clone(), Instant::now());
    let gaps = positions.only_topic.is_some().then(|| Gaps::new(feed.consumer.handle()));
    let writer =
        Writer { tolerance, sink, pipeline, letters, reports, usage, open: BTreeMap::new(), gaps };
    let (open, unflushed) = Default::default();
    let mut run =
        Run { task, feed, positions, reader, writer, open, unflushed, next_start, copies_tables };
    let outcome = run.serve().await;
    // The next run seeks before any partition flows.
    run.feed.flow(&Partitions::new());
    outcome.map(|()| End::Halted)
}

/// The topics that a sink names. A sink with a pattern names none.
pub(super) fn topics(config: &ConnectorConfig) -> Vec<String> {
    config.common.list(TOPICS).into_iter().map(str::to_owned).collect()
}

struct Run<'a> {
    task: &'a Task,
    feed: &'a mut Feed,
    positions: Positions,
    /// The sink's [`SinkContext::reader`].
    reader: String,
    writer: Writer<'a>,
    /// The keys of the writer's `open`.
    open: Partitions,
    /// The first offset of each partition that the sink has got and not flushed.
    unflushed: BTreeMap<TopicPartition, i64>,
    next_start: Instant,
    copies_tables: bool,
}

impl Run<'_> {
    async fn serve(&mut self) -> Result<(), Error> {
        let (task, none) = (self.task, Partitions::new());
        let interval = task.shared.worker.flush_interval;
        let (mut due, mut tick) = (Instant::now() + interval, Instant::now() + TICK_EVERY);
        self.follow_group().await?;
        loop {
            let target = task.target();
            if target == Target::Stop {
                self.commit(Buffer::Flush).await?;
                return self.close(self.open.clone()).await;
            }
            if let Some(gaps) = self.writer.gaps.as_mut().filter(|_| target != Target::Run) {
                gaps.confirm(false);
            }
            if tick <= Instant::now() {
                self.note_positions();
                self.confirm_topic(target).await;
                self.feed.during(self.writer.sink.tick()).await?;
                self.follow_group().await?;
                tick = Instant::now() + TICK_EVERY;
            }
            if due <= Instant::now() {
                self.commit(Buffer::Keep).await?;
                due = Instant::now() + interval;
            }
            self.feed.flow(if target == Target::Run { &self.open } else { &none });
            let next = tokio::select! {
                biased;
                () = task.until(|now| now != target) => continue,
                next = self.feed.next() => next?,
                () = sleep_until(due.min(tick)) => continue,
            };
            match next {
                Next::Records(records) => self.write(records).await?,
                Next::News => self.follow_group().await?,
                Next::Leaving => {
                    self.commit(Buffer::Flush).await?;
                    let consumer = self.feed.consumer.handle();
                    let leaving = self.open.iter().filter(|it| consumer.reading(it).is_none());
                    self.close(leaving.cloned().collect()).await?;
                    self.feed.let_go();
                    self.follow_group().await?;
                }
            }
            // A sink that never waits must not starve the other tasks of its thread.
            tokio::task::yield_now().await;
        }
    }

    /// Lets a table's sink pass the offsets that had no record for it.
    fn note_positions(&mut self) {
        let Some(mut gaps) = self.writer.gaps.take() else { return };
        gaps.read_lags();
        for partition in Vec::from_iter(self.open.iter().filter(|it| !self.is_stale(it))) {
            let Some(open) = self.writer.open.get(partition) else { continue };
            let mark = Mark { time_ms: now_ms(), ..open.mark };
            if let Some(first) = gaps.pass(&mut *self.writer.sink, partition, mark) {
                self.unflushed.entry(partition.clone()).or_insert(first);
            }
        }
        self.writer.gaps = Some(gaps);
    }

    async fn confirm_topic(&mut self, target: Target) {
        if target == Target::Run && self.writer.gaps.as_ref().is_some_and(Gaps::needs_confirmation)
        {
            let exists = self.topic_exists(self.open.first().cloned()).await == Some(true);
            self.writer.gaps.iter_mut().for_each(|it| it.confirm(exists));
        }
    }

    /// Whether the brokers still have the topic of a table. It gives `None` if they do not say.
    async fn topic_exists(&mut self, partition: Option<TopicPartition>) -> Option<bool> {
        let asking = self.positions.admin.describe_topics([partition?.topic.to_string()]);
        match timeout(EXISTENCE_TIME_MAX, asking).await.ok()?.into_values().next()? {
            Ok(topic) => Some(self.positions.only_topic == Some(topic.id.to_string())),
            Err(it) => {
                (it.error_code() == Some(ErrorCode::UnknownTopicOrPartition)).then_some(false)
            }
        }
    }

    /// Closes the partitions that are gone or stale, and starts those that are not open.
    async fn follow_group(&mut self) -> Result<(), Error> {
        let (owned, gone) = self.feed.take_news();
        self.close(&gone & &self.open).await?;
        let stale: Partitions = self.open.iter().filter(|it| self.is_stale(it)).cloned().collect();
        if !stale.is_empty() {
            self.commit(Buffer::Flush).await?;
            self.close(stale).await?;
        }
        let new = &owned - &self.open;
        if new.is_empty() || Instant::now() < self.next_start {
            return Ok(());
        }
        let positions = self.positions.clone();
        let Some(new) = self.ask(positions.available(new)).await? else { return Ok(()) };
        if positions.reader() != self.reader {
            return Err(Error::transient("the brokers belong to another cluster now"));
        }
        if new.is_empty() { Ok(()) } else { self.start(new).await }
    }

    async fn start(&mut self, new: Partitions) -> Result<(), Error> {
        let task = self.task;
        let topics = new.iter().map(|it| Requirement::ReadTopic(it.topic.to_string())).collect();
        let Some(()) = self.ask(task.guard.need(topics)).await? else { return Ok(()) };
        let names: Vec<_> = new.iter().map(named).collect();
        let own = self.feed.during(self.writer.sink.positions(&names)).await?;
        let (positions, memory) = (self.positions.clone(), self.feed.memory.clone());
        let Some(started) = self.ask(positions.start(&new, &own, &memory)).await? else {
            return self.close(new).await;
        };
        if self.copies_tables {
            let checking = retention::check_copy(&positions.admin, &task.status, &started);
            self.ask(checking.map(Ok)).await?;
        }
        let mut starts = BTreeMap::new();
        for (partition, Started { start, identity, log, after, .. }) in started {
            positions::report(&self.task.status, &partition, &start);
            let mark = start.mark;
            // An error says that the partition has gone, and the news follows.
            drop(match after {
                Some(record) => self.positions.consumer.seek_after(&partition, &record),
                None => self.feed.consumer.seek(&partition, StartAt::Offset(mark.next)),
            });
            if let Some(gaps) = &mut self.writer.gaps {
                gaps.open(partition.clone(), mark.next);
                let cluster = self.positions.admin.client().cluster();
                let count = cluster.topic(&partition.topic).map_or(0, |it| it.partitions.len());
                let (expired, partitions) = (start.expired, count.try_into().unwrap_or(i32::MAX));
                self.writer.sink.notice(
                    &named(&partition),
                    Notice::Starting { log, expired, partitions, has_read: mark.record.is_some() },
                );
            }
            let position = SinkPosition::new(mark.next, Some(mark.encode()));
            starts.insert(named(&partition), SinkStart::new(position, start.reason));
            self.feed.memory.truncated.remove(&partition);
            self.feed.memory.remember([(partition.clone(), mark)].into());
            self.writer.open.insert(partition, Open { identity, mark, is_stale: false });
        }
        self.open.extend(new);
        self.feed.during(self.writer.sink.resume(&starts)).await
    }

    /// Gives `None` after a transient error, and if the task must stop. The run goes on with the open partitions.
    async fn ask<T>(
        &mut self,
        question: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<T>, Error> {
        let outcome = tokio::select! {
            outcome = self.feed.during(Box::pin(question)) => outcome,
            () = self.task.until(|target| target == Target::Stop) => return Ok(None),
        };
        match outcome {
            Err(error) if error.is_transient() => {
                self.task.status.note(&error);
                self.next_start = Instant::now() + START_PAUSE;
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }

    /// Whether the partition must start again.
    fn is_stale(&self, partition: &TopicPartition) -> bool {
        self.has_other_log(partition) || self.positions.consumer.needs_seek(partition)
    }

    fn has_other_log(&self, partition: &TopicPartition) -> bool {
        let Some(open) = self.writer.open.get(partition) else { return false };
        let scope = self.positions.scope(&partition.topic);
        open.is_stale || scope.is_some_and(|(now, _)| open.mark.scope.change(now).is_some())
    }

    async fn close(&mut self, partitions: Partitions) -> Result<(), Error> {
        if partitions.is_empty() {
            return Ok(());
        }
        self.open.retain(|it| !partitions.contains(it));
        // A pattern also drops a topic whose ACL was removed. That must fail the task, or it would miss records silently.
        let is_gone = |topic: &str| {
            self.positions.scope(topic).is_none() && self.open.iter().all(|it| &*it.topic != topic)
        };
        for closed in partitions.iter().filter(|it| is_gone(&it.topic)) {
            self.task.guard.release(&Requirement::ReadTopic(closed.topic.to_string()));
        }
        self.writer.open.retain(|it, _| !partitions.contains(it));
        self.unflushed.retain(|it, _| !partitions.contains(it));
        // A partition that starts again must not flow before its seek.
        self.feed.flow(&Partitions::new());
        let gaps = &mut self.writer.gaps;
        let caught_up =
            partitions.iter().filter(|it| gaps.as_mut().is_some_and(|gaps| gaps.close(it)));
        let caught_up = Vec::from_iter(caught_up);
        if self.topic_exists(caught_up.first().copied().cloned()).await == Some(false) {
            caught_up.iter().for_each(|it| self.writer.sink.notice(&named(it), Notice::Deleted));
        }
        let names: Vec<_> = partitions.iter().map(named).collect();
        self.feed.during(self.writer.sink.close(&names)).await
    }

    /// Takes out the records that may come from a recreated topic. The consumer misses one that appears before its
    /// first fetch. Returns whether there were any.
    fn hold_back(&mut self, raws: &mut Vec<Raw>) -> bool {
        let (mut seen, mut held) = (BTreeSet::new(), Partitions::new());
        for first in raws.chunk_by(has_same_source).filter_map(<[Raw]>::first) {
            let partition = first.source();
            // The metadata may change between two runs of one partition, so only the first run decides.
            if !seen.insert(partition) {
                continue;
            }
            if !self.has_other_log(partition) {
                self.unflushed.entry(partition.clone()).or_insert(first.offset());
            } else {
                held.insert(partition.clone());
                drop(self.feed.consumer.seek(partition, StartAt::Offset(first.offset())));
                self.writer.open.entry(partition.clone()).and_modify(|it| it.is_stale = true);
            }
        }
        if !held.is_empty() {
            raws.retain(|raw| !held.contains(raw.source()));
        }
        !held.is_empty()
    }

    async fn write(&mut self, mut raws: Vec<Raw>) -> Result<(), Error> {
        let has_stale = self.hold_back(&mut raws);
        let writing = self.writer.write(&raws, self.feed.records_max);
        let Some((rest, error)) = self.feed.during(writing).await? else {
            return if has_stale { self.follow_group().await } else { Ok(()) };
        };
        // The group's offset then names the record that has failed the task.
        for raw in rest.iter().rev() {
            let to = StartAt::Offset(raw.offset());
            self.feed.consumer.seek(raw.source(), to).map_err(|_| error.clone())?;
        }
        drop(self.commit(Buffer::Flush).await);
        Err(error)
    }

    /// Commits the positions up to which the sink has made the records durable.
    async fn commit(&mut self, buffer: Buffer) -> Result<(), Error> {
        if self.feed.is_lost() || self.task.is_lost() {
            // A flush could overwrite the newer writes of another task, so the sink is dropped with its buffer.
            return Err(Error::transient(
                "the task has lost its partitions, because its group did not hear from it in time",
            ));
        }
        self.note_positions();
        let nexts = self.feed.consumer.assignment();
        if !self.unflushed.is_empty() {
            let sink = &mut self.writer.sink;
            let held = match buffer {
                Buffer::Keep => self.feed.during(sink.pre_commit()).await?,
                Buffer::Flush => self.feed.during(sink.flush()).await.map(|()| BTreeMap::new())?,
            };
            self.unflushed = held.iter().map(|(it, first)| (unnamed(it), *first)).collect();
        }
        let moved = |(partition, next): (TopicPartition, Option<i64>)| {
            let mark = self.writer.open.get(&partition).filter(|it| !it.is_stale)?.mark;
            let next = next?.min(self.unflushed.get(&partition).copied().unwrap_or(i64::MAX));
            // The next start compares the times of two marks.
            let time_ms = now_ms().max(mark.time_ms.saturating_add(1));
            let new = Mark { next, taken: mark.taken.min(next), time_ms, ..mark };
            (next != mark.next).then_some((partition, new))
        };
        let moved: Marks = nexts.into_iter().filter_map(moved).collect();
        if moved.is_empty() {
            return Ok(());
        }
        let limit = self.task.shared.worker.flush_timeout;
        let committing = commit_checked(&self.positions, &mut self.writer.open, moved);
        let outcome = self.feed.during(timeout(limit, committing)).await;
        let late = |_| Err(Error::transient("Kafka has not confirmed the offsets in time"));
        match outcome.unwrap_or_else(late) {
            Ok(marks) => self.feed.memory.remember(marks),
            // The next commit makes up for it.
            Err(error) if error.is_transient() => self.task.status.note(&error),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Commits the marks, and returns those that the group has now.
///
/// A restore or a deleted topic takes the last commit away. A new commit would hide that, so such a partition becomes
/// stale instead.
async fn commit_checked(
    positions: &Positions,
    open: &mut BTreeMap<TopicPartition, Open>,
    mut marks: Marks,
) -> Result<Marks, Error> {
    let partitions: Vec<_> = marks.keys().cloned().collect();
    let found = positions.committed(partitions).await?;
    marks.retain(|partition, _| {
        let Some(open) = open.get_mut(partition) else { return false };
        open.is_stale = found.get(partition).is_none_or(|it| it.offset < open.mark.next);
        !open.is_stale
    });
    positions.commit(&marks).await?;
    for (partition, Mark { next, time_ms, .. }) in &marks {
        if let Some(Open { mark, .. }) = open.get_mut(partition) {
            (mark.next, mark.time_ms) = (*next, *time_ms);
        }
    }
    Ok(marks)
}
