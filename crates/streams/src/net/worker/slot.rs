//! One task on its worker. It goes from `Idle` through `Asking` and `Following` to `Running`; a standby stays in `Following`.
//!
//! Each change of its role, and each abort, takes it back to `Idle`. So there is one way into `Running`, and it always checks the
//! group's offsets, and the ends and the history of the changelogs.

use super::guard::Guard;
use super::host::{TaskHost, Traffic};
use super::output::Output;
use super::running::{Running, Source};
use super::{Consumers, RETRY_PAUSE, rewind};
use crate::internal::{Task, TopicKind};
use crate::net::application::Application;
use crate::net::global::GlobalStore;
use crate::net::state::{self, Bounds, State, Verdicts};
use crate::net::{Progress, StreamsError, TaskPhase, TaskStatus, wall_ms};
use crate::runtime::alignment::Alignment;
use crate::runtime::layout::TaskKey;
use crate::runtime::metadata::Metadata;
use crate::runtime::stamp::Stamp;
use headwater_client::Client;
use headwater_client::admin::{OffsetSpec, PartitionKey};
use headwater_consumer::internal::core::FetchOffsets;
use headwater_consumer::{
    Checkpoint, ConsumerError, Isolation, OffsetReset, StartAt, TopicPartition, Verdict,
};
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::task::JoinSet;

/// It runs by itself, because it may be opening the connection that the worker needs for a commit.
/// It may outlive the worker for a moment, so it must not hold the application and its locked folder.
type Question = JoinSet<Result<(Vec<Source>, Bounds, Verdicts), StreamsError>>;

pub(super) enum Phase {
    Idle,
    Asking(Question),
    Following(Vec<Source>),
    Running(Box<Running>),
}

pub(super) struct Slot {
    pub key: TaskKey,
    pub is_active: bool,
    pub phase: Phase,
    pub state: State,
    pub traffic: Traffic,
    /// Whether the task has done work that is not committed.
    pub is_dirty: bool,
    pub rebuilds: u32,
    pub status: TaskStatus,
}

impl Slot {
    /// `None` while another thread still has the task's state.
    pub fn open(
        application: &Application,
        key: TaskKey,
        is_active: bool,
    ) -> Result<Option<Self>, StreamsError> {
        let parked = application.parked.lock().remove(&key);
        let state =
            match (parked, application.subtopology(key), application.folder.claim(key.to_string()))
            {
                (Some((state, _)), ..) => state,
                (None, Some((_, one)), Some(claim)) => {
                    State::open(application, claim, &one.stores, Some(key.partition))?
                }
                _ => return Ok(None),
            };
        let TaskKey { subtopology, partition } = key;
        let status = TaskStatus {
            subtopology,
            partition,
            phase: TaskPhase::Restoring,
            restored: 0,
            remaining: 0,
            processed: 0,
            dropped: 0,
            enforced: 0,
            lag: 0,
            stream_time: None,
            waiting_for: None,
        };
        Ok(Some(Self {
            key,
            is_active,
            phase: Phase::Idle,
            state,
            traffic: Traffic::default(),
            is_dirty: false,
            rebuilds: 0,
            status,
        }))
    }

    /// Goes as far towards `Running` as it can without waiting. Returns whether the phase has changed.
    pub fn advance(
        &mut self,
        cx: &mut Context<'_>,
        consumers: &mut Consumers,
        output: &mut Output,
        global: &mut GlobalStore,
    ) -> Result<bool, StreamsError> {
        let application = &global.application;
        match &mut self.phase {
            Phase::Idle => {
                let question = ask(
                    application.id.clone(),
                    application.settings.consumer.isolation,
                    consumers.input.client().clone(),
                    self.sources(application),
                    self.state.changelog_keys(),
                    self.state.checkpoints(),
                    Guard::new(application, self.key, self.state.changelog_keys()),
                );
                self.phase = Phase::Asking(JoinSet::from_iter([question]));
            }
            Phase::Asking(question) => {
                let Poll::Ready(Some(answer)) = question.poll_join_next(cx) else {
                    return Ok(false);
                };
                let (sources, bounds, verdicts) = answer.map_err(StreamsError::system)??;
                let lag = |it: &Source| u64::try_from(it.first_end - it.next?).ok();
                self.status.lag = sources.iter().filter_map(lag).sum();
                let rewinds = sources.iter().filter(|it| it.is_rewound).count()
                    + verdicts.values().filter(|it| **it == Verdict::Diverged).count();
                application.control.counts.lock().rewinds += rewinds as u64;
                self.phase = Phase::Following(sources);
                self.state.follow(application, &bounds, &verdicts, &mut consumers.changelogs)?;
            }
            Phase::Following(sources) if self.is_active && self.state.remaining() == 0 => {
                let (application, sources) = (Arc::clone(application), std::mem::take(sources));
                let index =
                    application.subtopology(self.key).map_or(usize::MAX, |(index, _)| index);
                let wire = application.wire.get(index);
                let tasks = wire.map_or(1, |one| application.layout().tasks(one).count());
                self.traffic.tasks = tasks;
                self.traffic.alignment = alignment(&application, index, self.key, tasks, &sources);
                let host = &mut TaskHost {
                    state: &mut self.state,
                    output,
                    global,
                    traffic: &mut self.traffic,
                    is_dirty: &mut self.is_dirty,
                };
                let task = Task::unstarted(
                    &application.plan,
                    index,
                    self.key.partition,
                    sources.iter().map(|source| source.metadata.time).max().unwrap_or(-1),
                    wall_ms(),
                    host,
                )?;
                self.state.unfollow(&mut consumers.changelogs);
                consumers.input.assign_more(sources.iter().filter_map(|source| {
                    Some((source.partition.clone(), StartAt::Offset(source.next?)))
                }));
                for source in &sources {
                    let record = source.metadata.record;
                    if let Some(record) = record.filter(|it| Some(it.next_offset()) == source.next)
                    {
                        consumers.input.handle().seek_after(&source.partition, &record)?;
                    }
                }
                self.phase = Phase::Running(Box::new(Running::new(&application, task, sources)));
                tracing::info!(task = %self.key, restored = self.status.restored, "the task is running");
            }
            Phase::Following(_) | Phase::Running(_) => return Ok(false),
        }
        Ok(true)
    }

    pub fn running(&mut self) -> Option<&mut Running> {
        if let Phase::Running(running) = &mut self.phase { Some(running) } else { None }
    }

    pub fn with_host<'a>(
        &'a mut self,
        output: &'a mut Output,
        global: &'a mut GlobalStore,
    ) -> Option<(&'a mut Running, TaskHost<'a>, &'a mut TaskStatus)> {
        let Phase::Running(running) = &mut self.phase else { return None };
        Some((
            running,
            TaskHost {
                state: &mut self.state,
                output,
                global,
                traffic: &mut self.traffic,
                is_dirty: &mut self.is_dirty,
            },
            &mut self.status,
        ))
    }

    pub fn needs_commit(&self) -> bool {
        self.is_dirty || matches!(&self.phase, Phase::Running(running) if running.needs_commit())
    }

    /// Whether the stores hold only committed rows, and the processors have started.
    pub fn is_readable(&self) -> bool {
        !self.is_dirty && !matches!(&self.phase, Phase::Running(running) if !running.is_started)
    }

    /// Whether the task must commit before it starts its processors or processes a record. The guard relies on that.
    pub fn must_commit_first(&self) -> bool {
        let Phase::Running(running) = &self.phase else { return false };
        running.sources.iter().any(|source| source.committed.is_none() && source.next.is_some())
    }

    /// Stops all reading, and drops the work that is not committed.
    pub fn stop(&mut self, consumers: &mut Consumers) -> Result<(), StreamsError> {
        if let Phase::Running(running) = std::mem::replace(&mut self.phase, Phase::Idle) {
            running.sources.iter().for_each(|source| consumers.input.unassign(&source.partition));
        }
        self.state.unfollow(&mut consumers.changelogs);
        self.traffic.counts = Progress::default();
        (self.status.lag, self.status.stream_time, self.status.waiting_for) = (0, None, None);
        if std::mem::take(&mut self.is_dirty) { self.state.roll_back() } else { Ok(()) }
    }

    pub fn status(&self) -> TaskStatus {
        let phase = match self.phase {
            Phase::Running(_) => TaskPhase::Running,
            _ if self.is_active => TaskPhase::Restoring,
            _ => TaskPhase::Standby,
        };
        TaskStatus { phase, remaining: self.state.remaining(), ..self.status.clone() }
    }

    fn sources(&self, application: &Application) -> Vec<Source> {
        let topics = application
            .subtopology(self.key)
            .filter(|_| self.is_active)
            .into_iter()
            .flat_map(|(_, one)| &one.sources);
        let start = |topic| {
            let offsets = application.settings.starts.get(application.topic(topic))?;
            offsets.get(usize::try_from(self.key.partition).ok()?).copied()
        };
        let source = |&topic| Source {
            topic,
            partition: TopicPartition::new(application.topic(topic), self.key.partition),
            reset: application.offset_reset(application.topic(topic)),
            start: start(topic),
            next: None,
            committed: None,
            position: None,
            metadata: Metadata::default(),
            topic_id: None,
            identity: None,
            last: None,
            is_rewound: false,
            is_repartition: application.is_kind(topic, TopicKind::Repartition),
            reset_from: None,
            first_end: 0,
            is_paused: false,
            batches: 0,
        };
        topics
            .map(source)
            .filter(|source| {
                self.key.partition < application.layout().count(&source.partition.topic)
            })
            .collect()
    }
}

/// The tasks of a subtopology share the bytes by which they may run ahead.
fn alignment(
    application: &Application,
    index: usize,
    key: TaskKey,
    tasks: usize,
    sources: &[Source],
) -> Alignment {
    let times = sources.iter().filter_map(|source| source.metadata.sent_time);
    let time = times.max().filter(|_| !application.watermarks.stages.is_empty()).unwrap_or(-1);
    let bytes = application.memory().reorder_bytes() / tasks.max(1);
    Alignment::new(index, Stamp { time, partition: key.partition }, bytes)
}

/// The offsets come first: the group names them only when the last owner's transaction has ended. The changelogs are complete then.
async fn ask(
    group: String,
    isolation: Isolation,
    client: Client,
    sources: Vec<Source>,
    changelogs: Vec<PartitionKey>,
    checkpoints: Vec<(TopicPartition, Checkpoint)>,
    guard: Guard,
) -> Result<(Vec<Source>, Bounds, Verdicts), StreamsError> {
    loop {
        let attempt = async {
            let mut sources = sources.clone();
            find_starts(&group, isolation, &client, &mut sources).await?;
            // A standby has no sources. It asks again when it becomes active.
            if !sources.is_empty() {
                state::find_leaders(&client, &changelogs).await?;
            }
            let bounds = state::bounds(&client, &changelogs).await?;
            let verdicts = state::verify(&client, &checkpoints).await?;
            if !sources.is_empty() {
                guard.check(&client, &mut sources).await?;
                rewind::check(&client, &mut sources).await?;
            }
            Ok::<_, StreamsError>((sources, bounds, verdicts))
        };
        match attempt.await {
            Err(error) if error.is_passing() => tracing::warn!(%error, "a task cannot start yet"),
            outcome => return outcome,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Each source gets an offset before the task runs, because only a commit with offsets lets the group fence a former owner.
async fn find_starts(
    group: &str,
    isolation: Isolation,
    client: &Client,
    sources: &mut [Source],
) -> Result<(), StreamsError> {
    let keys: Vec<_> = sources.iter().map(Source::key).collect();
    let mut committed =
        client.run(FetchOffsets { group: group.to_owned(), partitions: keys.clone() }).await;
    let ends = state::list_offsets(client, &keys, OffsetSpec::Latest, isolation).await?;
    for (source, end) in sources.iter_mut().zip(ends) {
        source.first_end = end;
        if let Some(found) = committed.remove(&source.key()).transpose()?.flatten() {
            (source.next, source.committed, source.metadata) =
                (Some(found.offset), Some(found.offset), Metadata::decode(&found.metadata));
            continue;
        }
        if let Some(start) = source.start {
            source.next = Some(start.min(end));
            continue;
        }
        let start = match source.reset {
            OffsetReset::Earliest => OffsetSpec::Earliest,
            OffsetReset::Latest => OffsetSpec::Latest,
            OffsetReset::ByDuration(age) => OffsetSpec::Timestamp(
                (wall_ms() - i64::try_from(age.as_millis()).unwrap_or(i64::MAX)).max(0),
            ),
            OffsetReset::None => {
                return Err(ConsumerError::NoOffset { partition: source.partition.clone() }.into());
            }
        };
        source.next = state::list_offsets(client, &[source.key()], start, isolation)
            .await?
            .pop()
            .map(|start| start.min(end));
    }
    Ok(())
}
