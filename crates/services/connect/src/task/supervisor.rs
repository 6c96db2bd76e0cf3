//! The life of one task: start, pause, restart after a transient error, failure and stop.

use super::feed::Feed;
use super::guard::{CHECK_INTERVAL, Guard, Requirement};
use super::status::Status;
use super::transactions::Transactional;
use super::{Shared, TaskEvent, TaskEventKind, TaskSpec, requirements, sink, source, tolerance};
use crate::plugins::Plugin;
use futures_util::FutureExt;
use headwater_client::internal::ExponentialBackoff;
use headwater_connector::{ByteString, Error};
use std::any::Any;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

/// After a run of this length, the next pause is short again.
const HEALTHY_AFTER: Duration = Duration::from_secs(30);

/// A task names its topics again so often, because a person may have reset their list.
const TOPICS_EVERY: Duration = Duration::from_secs(5);

/// A task logs the count of its skipped and dropped records so often.
const LOSSES_EVERY: Duration = Duration::from_secs(10);

/// The state that a task aims for. A later one wins over an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Run,
    Pause,
    Stop,
}

/// The targets of the task's handle and of its guard.
#[derive(Clone, Copy)]
pub(super) struct Targets {
    pub asked: Target,
    pub allowed: Target,
}

impl Targets {
    fn effective(self) -> Target {
        self.asked.max(self.allowed)
    }
}

/// The end of a run without an error.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// The source has nothing more to send.
    Finished,
    /// The handle or the guard has asked for it.
    Halted,
}

/// The clients that outlive a restart. A new consumer would cost a rebalance, and a new producer could fence a successor.
#[derive(Default)]
struct Kept {
    feed: Option<Feed>,
    transactional: Transactional,
}

pub(super) struct Task {
    pub spec: TaskSpec,
    pub shared: Arc<Shared>,
    pub status: Arc<Status>,
    pub events: mpsc::UnboundedSender<TaskEvent>,
    pub guard: Guard,
    pub targets: watch::Sender<Targets>,
    /// The handle learns of the task's end when this is dropped.
    pub target: watch::Receiver<Targets>,
}

impl Task {
    pub async fn run(self) {
        let overdue = async {
            self.until(|target| target == Target::Stop).await;
            sleep(self.shared.worker.stop_timeout).await;
            Error::transient("the task has not stored its last offsets in time")
        };
        let mut logged = (0, 0);
        let log_losses = async {
            loop {
                sleep(LOSSES_EVERY).await;
                self.status.log_losses(&mut logged);
            }
        };
        let outcome = tokio::select! {
            // A busy task uses up each turn that the runtime gives it, so it comes last.
            biased;
            never = self.announce() => match never {},
            never = self.enforce() => match never {},
            () = log_losses => Ok(()),
            error = overdue => Err(error),
            outcome = guarded(Box::pin(self.supervise())) => outcome,
        };
        self.status.log_losses(&mut logged);
        let denial = self.guard.denial().map(|it| {
            Error::fatal(format_args!("the connector has the permissions of its author: {it}"))
        });
        let Some(error) = denial.or(outcome.err()) else { return };
        let error = self.status.hide(&error);
        self.status.remember(error.clone());
        if self.target.borrow().asked == Target::Stop {
            tracing::warn!(error, "the task has stopped uncleanly");
        } else {
            tracing::error!(error, "the task has failed");
            self.tell(TaskEventKind::Failed(error));
        }
    }

    async fn supervise(&self) -> Result<(), Error> {
        let (mut kept, mut backoff) = (Kept::default(), None::<ExponentialBackoff>);
        loop {
            // A table's sink also starts while it is paused, because only the sink can report the table's gaps.
            if kept.feed.is_none() && !crate::iceberg::is_managed(&self.spec.config) {
                self.until(|target| target != Target::Pause).await;
            }
            if self.target() == Target::Stop {
                break;
            }
            let Shared { worker, plugins, .. } = &*self.shared;
            let first = requirements::before_reading(worker, plugins, &self.spec.config);
            if !self.is_granted(Vec::from_iter(first)).await {
                continue;
            }
            // Each start asks the providers again, so a restart picks a new password up.
            let (config, pipeline) = self.shared.read(&self.spec.config)?;
            self.status.secrets.lock().clone_from(&config.secrets);
            self.status.is_source.get_or_init(|| matches!(config.plugin, Plugin::Source(_)));
            if !self.is_granted(requirements::of_config(&config)).await {
                continue;
            }
            let (pipeline, began) = (pipeline.guarded(&self.guard), Instant::now());
            let outcome = match &config.plugin {
                Plugin::Source(it) => {
                    source::run(self, &config, &**it, pipeline, &mut kept.transactional).await
                }
                Plugin::Sink(it) => sink::run(self, &config, &**it, pipeline, &mut kept.feed).await,
            };
            match outcome {
                _ if self.guard.denial().is_some() => break,
                Ok(End::Halted) => continue,
                Ok(End::Finished) => break self.until(|target| target == Target::Stop).await,
                Err(error) if error.is_transient() => self.status.note(&error),
                Err(error) => return Err(error),
            }
            backoff = backoff.filter(|_| began.elapsed() < HEALTHY_AFTER);
            let pause = backoff.get_or_insert_with(|| tolerance::backoff(&config)).next_pause();
            self.back_off(pause, &mut kept).await;
        }
        if let Some(feed) = kept.feed {
            feed.close().await;
        }
        if let Some(producer) = kept.transactional.producer {
            // The next task ends the transaction if this fails.
            drop(producer.close().await);
        }
        Ok(())
    }

    /// Gives false if the task must stop, or after it has waited for ACLs that could not be read.
    async fn is_granted(&self, requirements: Vec<Requirement>) -> bool {
        let asking = async {
            let is_granted = self.guard.need(requirements).await.is_ok();
            if !is_granted {
                sleep(CHECK_INTERVAL).await;
            }
            is_granted
        };
        tokio::select! {
            biased;
            is_granted = asking => is_granted,
            () = self.until(|target| target == Target::Stop) => false,
        }
    }

    /// Pauses the task while the ACLs cannot be read. After a denial it stops the task, which stores its offsets.
    async fn enforce(&self) -> Infallible {
        let allow = |target| {
            self.targets.send_if_modified(|it| std::mem::replace(&mut it.allowed, target) != target)
        };
        let report = |failure: Option<Error>| {
            let is_new = allow(if failure.is_some() { Target::Pause } else { Target::Run });
            if let Some(error) = failure.filter(|_| is_new) {
                tracing::warn!(%error, "the task pauses until the worker can read the ACLs");
                self.status.remember(format!("the task is paused. {error}"));
            }
        };
        self.guard.denied(report).await;
        allow(Target::Stop);
        std::future::pending().await
    }

    async fn back_off(&self, pause: Duration, kept: &mut Kept) {
        self.status.is_restarting.store(true, Ordering::Relaxed);
        let stay = async {
            match &mut kept.feed {
                Some(feed) => feed.idle().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = sleep(pause) => drop(self.status.restarts.fetch_add(1, Ordering::Relaxed)),
            () = self.until(|target| target == Target::Stop) => {}
            never = stay => match never {},
        }
        self.status.is_restarting.store(false, Ordering::Relaxed);
    }

    async fn announce(&self) -> Infallible {
        // A task with a wrong config fails in its first turn, and never shows as running.
        tokio::task::yield_now().await;
        loop {
            let now = self.target();
            match now {
                Target::Run => self.tell(TaskEventKind::Running),
                Target::Pause => self.tell(TaskEventKind::Paused),
                Target::Stop => return std::future::pending().await,
            }
            self.until(|target| target != now).await;
        }
    }

    pub fn is_lost(&self) -> bool {
        self.status.is_lost.load(Ordering::Relaxed)
    }

    pub fn target(&self) -> Target {
        self.target.borrow().effective()
    }

    /// `is_reached` must accept `Stop`, which is the last target.
    pub async fn until(&self, is_reached: impl Fn(Target) -> bool) {
        let _ = self.target.clone().wait_for(|it| is_reached(it.effective())).await;
    }

    /// Java's id for a client of this task.
    pub fn client_id(&self, role: &str) -> String {
        format!("connector-{role}-{}-{}", self.spec.connector, self.spec.task)
    }

    fn tell(&self, kind: TaskEventKind) {
        match kind {
            TaskEventKind::Running => *self.status.state.lock() = Some("running"),
            TaskEventKind::Paused => *self.status.state.lock() = Some("paused"),
            TaskEventKind::Failed(_) => *self.status.state.lock() = Some("failed"),
            TaskEventKind::UsesTopic(_) => {}
        }
        let event =
            TaskEvent { connector: self.spec.connector.clone(), task: self.spec.task, kind };
        // The worker may be shutting down.
        drop(self.events.send(event));
    }
}

/// Turns a panic of a connector into an error.
pub(super) async fn guarded<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|panic| Err(panicked(&*panic)))
}

pub(super) fn panicked(panic: &(dyn Any + Send)) -> Error {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
    Error::fatal(format_args!("the connector has panicked: {text}"))
}

/// The topics that a task has named lately.
pub(super) struct Usage {
    topics: BTreeSet<ByteString>,
    since: Instant,
}

impl Usage {
    pub fn new() -> Self {
        Self { topics: BTreeSet::new(), since: Instant::now() }
    }

    /// Call it before each batch.
    pub fn age(&mut self) {
        if self.since.elapsed() >= TOPICS_EVERY {
            *self = Self::new();
        }
    }

    /// Returns whether the topic is new in this period.
    pub fn note(&mut self, task: &Task, topic: &ByteString) -> bool {
        let is_new = !self.topics.contains(topic);
        if is_new {
            self.topics.insert(topic.clone());
            task.tell(TaskEventKind::UsesTopic(topic.to_string()));
        }
        is_new
    }
}
