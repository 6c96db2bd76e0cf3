//! The task that runs this worker's share of the connectors' tasks.
//!
//! The membership joins a rebalance only when this task asks for the next event. By then it has stopped all tasks
//! that its claim does not name. So no task runs on two members.

use super::group::Group;
use super::plan::Work;
use super::reconcile::{Running, Step, steps, wanted};
use super::shared::{Role, Shared};
use crate::config::{Timers, WorkerConfig};
use crate::iceberg::is_managed;
use crate::storage::config::Configs;
use crate::storage::status::{Key, State, Statuses, topic_value};
use crate::task::{IsCurrent, TaskEvent, TaskEventKind, TaskHandle, TaskSpec};
use futures_util::future::join_all;
use headwater_client::ErrorCode;
use headwater_consumer::internal::membership::{Error, Event};
use headwater_http::StartError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};

/// A worker writes the lag and the progress of its tasks so often, for the answers of the other workers.
const DETAILS_INTERVAL: Duration = Duration::from_secs(10);

/// A worker looks so often for news of its Iceberg tables, which `cluster health` reads.
const TABLES_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after the group has refused the worker.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Member {
    shared: Arc<Shared>,
    /// A standalone worker has none, and runs all tasks.
    group: Option<Group>,
    running: BTreeMap<Work, Running>,
    sender: mpsc::UnboundedSender<TaskEvent>,
    events: mpsc::UnboundedReceiver<TaskEvent>,
    has_joined: Option<oneshot::Sender<Result<(), StartError>>>,
    timers: Timers,
    /// The settings and the URL for a second attempt to join, if the brokers reject the default session.
    fallback: Option<(WorkerConfig, String)>,
    began: Instant,
}

/// The membership of a standalone worker never has news.
async fn next_event(group: &mut Option<Group>) -> Result<Event, Error> {
    match group {
        Some(group) => group.membership.next().await,
        None => std::future::pending().await,
    }
}

/// Other workers start this worker's tasks at once, so these must not write what they still hold.
fn lose(group: &mut Group, shared: &Shared) {
    if group.size() > 1 {
        shared.handles.lock().values().for_each(TaskHandle::lose);
    }
    group.lost();
}

impl Member {
    pub fn new(
        shared: Arc<Shared>,
        config: &WorkerConfig,
        url: String,
        has_joined: oneshot::Sender<Result<(), StartError>>,
    ) -> Self {
        let fallback = config.timers.longer_session.map(|session| {
            let timers = Timers { session, ..config.timers };
            (WorkerConfig { timers, ..config.clone() }, url.clone())
        });
        let group = (!config.is_standalone()).then(|| Group::join(shared.clone(), config, url));
        let (sender, events) = mpsc::unbounded_channel();
        let (has_joined, timers, began) = (Some(has_joined), config.timers, Instant::now());
        let running = BTreeMap::new();
        Self { shared, group, running, sender, events, has_joined, timers, fallback, began }
    }

    /// Runs until the sender of `stop` is gone.
    pub async fn run(mut self, mut stop: oneshot::Receiver<()>) {
        let shared = self.shared.clone();
        let (mut changes, mut details) = (shared.configs.changes(), interval(DETAILS_INTERVAL));
        details.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut tables = interval(TABLES_INTERVAL);
        tables.set_missed_tick_behavior(MissedTickBehavior::Delay);
        if self.group.is_none() {
            self.take_role(Role::Leader { round: 0 });
        }
        loop {
            let delay_ends = self.group.as_ref().and_then(Group::delay_ends);
            tokio::select! {
                biased;
                _ = &mut stop => break,
                event = next_event(&mut self.group) => self.follow(event).await,
                _ = changes.changed() => self.reconcile().await,
                () = sleep_until(delay_ends.unwrap_or(self.began)), if delay_ends.is_some() => self.reconcile().await,
                () = shared.doubts.notified() => self.group.iter_mut().for_each(Group::rejoin),
                _ = details.tick() => self.report_details(),
                _ = tables.tick() => self.report_tables(),
                Some(event) = self.events.recv() => self.report(event),
            }
        }
        shared.role.send_replace(Role::Outside("The worker is stopping.".to_owned()));
        self.stop(self.running.keys().cloned().collect()).await;
        shared.reports.release(|_| true);
        drop(timeout(self.timers.farewell, shared.reports.flush()).await);
        if let Some(group) = self.group.take() {
            group.leave(self.timers.farewell).await;
        }
    }

    async fn follow(&mut self, event: Result<Event, Error>) {
        let Some(group) = &mut self.group else { return };
        match event {
            Ok(Event::Assigned { generation, assignment, member_id, leader, .. }) => {
                let role = group.assigned(&assignment, &member_id, &leader);
                self.shared.runtime.note_leader(&leader);
                self.shared.peers.set_member_id(&member_id);
                self.shared.reports.set_generation(generation);
                self.take_role(role);
                self.reconcile().await;
            }
            Ok(Event::Revoked) => {
                // Outdated tasks stop first, which saves a round.
                group.claim(self.running.keys().cloned().collect());
                self.reconcile().await;
                let running = self.running.keys().cloned().collect();
                if let Some(group) = &mut self.group {
                    group.claim(running);
                }
            }
            Ok(_) => {
                lose(group, &self.shared);
                self.take_role(Role::Outside(
                    "The worker has lost its place in the group.".to_owned(),
                ));
                self.reconcile().await;
            }
            Err(error) => {
                if error.error_code() == Some(ErrorCode::InvalidSessionTimeout)
                    && let Some((config, url)) = self.fallback.take()
                {
                    tracing::info!("the brokers demand a longer session than the default");
                    *group = Group::join(self.shared.clone(), &config, url);
                    return self.reconcile().await;
                }
                lose(group, &self.shared);
                let reason = group.explain(&error);
                // The sessions of workers that were killed a moment ago may still end.
                let session = self.timers.longer_session.unwrap_or(self.timers.session);
                let may_pass = error.error_code() == Some(ErrorCode::InconsistentGroupProtocol)
                    && self.began.elapsed() < session + RETRY_PAUSE;
                if let Some(has_joined) = self.has_joined.take_if(|_| !may_pass) {
                    drop(has_joined.send(Err(StartError::new(&reason, true))));
                }
                self.take_role(Role::Outside(reason));
                self.reconcile().await;
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn take_role(&mut self, role: Role) {
        match (self.shared.role.send_replace(role.clone()), &role) {
            (before, now) if before == *now => {}
            (Role::Leader { .. }, Role::Leader { .. }) => {}
            (_, Role::Leader { .. }) => tracing::info!("this worker is the leader"),
            (_, Role::Follower(leader)) => tracing::info!(leader, "this worker follows"),
            (_, Role::Outside(reason)) => tracing::warn!(reason, "this worker runs no tasks"),
        }
        if let Some(has_joined) = self.has_joined.take_if(|_| !matches!(role, Role::Outside(_))) {
            drop(has_joined.send(Ok(())));
        }
    }

    /// Takes steps until exactly the wanted tasks of the share run.
    async fn reconcile(&mut self) {
        let shared = self.shared.clone();
        let all = loop {
            // The reporter takes these locks in the same order.
            let (all, stops) = shared.statuses.read(|statuses| {
                shared.configs.read(|configs| {
                    let all = wanted(configs, shared.fences);
                    let due =
                        self.group.as_ref().map_or_else(|| all.clone(), |it| &all & &it.share);
                    let steps = steps(configs, &due, &self.running);
                    let take = |(work, step)| self.take(configs, statuses, work, step);
                    (all, steps.into_iter().filter_map(take).collect::<Vec<_>>())
                })
            });
            if stops.is_empty() {
                break all;
            }
            self.stop(stops).await;
        };
        let tasks: BTreeSet<_> = self.running.keys().map(key_of).collect();
        shared.reports.release(|key| matches!(key, Key::Task(..)) && !tasks.contains(key));
        let mut active: BTreeSet<_> = self.running.keys().map(|it| it.connector.clone()).collect();
        if let Some(group) = &mut self.group {
            group.review(&all);
            active.extend(group.active());
        }
        shared.active.send_replace(active);
    }

    /// Gives the task back if it must stop.
    fn take(
        &mut self,
        configs: &Configs,
        statuses: &Statuses,
        work: Work,
        step: Step,
    ) -> Option<Work> {
        let id = (work.connector.clone(), work.task);
        match step {
            Step::Stop => return Some(work),
            Step::Restart => {
                self.shared.reports.set(key_of(&work), State::Restarting, None);
                return Some(work);
            }
            Step::Start { is_paused } => {
                let stored = configs.connectors.get(&work.connector)?;
                tracing::info!(connector = work.connector, task = work.task, "the task starts");
                let (tasks, config) = (stored.tasks.len(), stored.config.clone());
                let is_current = self.is_current(work.clone());
                let spec = TaskSpec {
                    connector: id.0.clone(),
                    task: id.1,
                    tasks,
                    config,
                    author: stored.author.clone(),
                    is_paused,
                    follows_crash: self.shared.reports.is_abandoned(&key_of(&work), statuses),
                    is_current,
                };
                let handle = self.shared.runtime.spawn(spec, self.sender.clone());
                self.shared.handles.lock().insert(id, handle);
                self.running.insert(
                    work,
                    Running { started_at: configs.offset, failed_at: None, is_paused },
                );
            }
            Step::Pause | Step::Resume => {
                self.running.get_mut(&work)?.is_paused = step == Step::Pause;
                let handles = self.shared.handles.lock();
                let handle = handles.get(&id)?;
                if step == Step::Pause { handle.pause() } else { handle.resume() }
            }
        }
        None
    }

    fn is_current(&self, work: Work) -> IsCurrent {
        // The shared state holds the task's handle.
        let shared = Arc::downgrade(&self.shared);
        let seat = self.group.as_ref().map(|it| it.seat.clone());
        Arc::new(move || {
            let (shared, work, seat) = (shared.upgrade(), work.clone(), seat.clone());
            Box::pin(async move {
                let Some(shared) = shared else { return Ok(false) };
                shared.configs.catch_up().await.map_err(headwater_connector::Error::transient)?;
                let is_wanted = shared.configs.read(|it| wanted(it, shared.fences).contains(&work));
                match seat.filter(|_| is_wanted) {
                    Some(seat) => {
                        seat.is_held().await.map_err(headwater_connector::Error::transient)
                    }
                    None => Ok(is_wanted),
                }
            })
        })
    }

    /// Stops the tasks side by side.
    async fn stop(&mut self, works: Vec<Work>) {
        let mut stops = Vec::new();
        for work in works {
            tracing::info!(connector = work.connector, task = work.task, "the task stops");
            self.running.remove(&work);
            let handle = self.shared.handles.lock().remove(&(work.connector, work.task));
            stops.extend(handle.map(|it| it.stop()));
        }
        join_all(stops).await;
        // Their last events must not count for their successors.
        while let Ok(event) = self.events.try_recv() {
            self.report(event);
        }
    }

    fn report(&mut self, TaskEvent { connector, task, kind }: TaskEvent) {
        let of = |version| Work { connector: connector.clone(), task, version };
        let Some((work, running)) = self.running.range_mut(of(i64::MIN)..=of(i64::MAX)).next()
        else {
            return;
        };
        let (shared, key) = (&self.shared, key_of(work));
        match kind {
            TaskEventKind::Running => shared.reports.set(key, State::Running, None),
            TaskEventKind::Paused => shared.reports.set(key, State::Paused, None),
            TaskEventKind::Failed(trace) => {
                running.failed_at = shared.configs.read(|it| it.offset);
                shared.reports.set(key, State::Failed, Some(trace));
            }
            TaskEventKind::UsesTopic(topic) => {
                let key = Key::Topic(connector.clone(), topic.clone());
                if shared.tracks_topics && !shared.statuses.read(|it| it.has(&key)) {
                    let ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
                    shared.reports.once(key, Some(topic_value(&topic, &connector, task, ms)));
                }
            }
        }
        // A new state has no details, and health must not miss a table's gaps meanwhile.
        self.report_table(connector, task);
    }

    fn report_tables(&self) {
        for work in self.running.keys() {
            self.report_table(work.connector.clone(), work.task);
        }
    }

    fn report_table(&self, connector: String, task: usize) {
        let Shared { configs, handles, reports, .. } = &*self.shared;
        let is_table =
            |it: &Configs| it.connectors.get(&connector).is_some_and(|it| is_managed(&it.config));
        if self.group.is_none() || !configs.read(is_table) {
            return;
        }
        let id = (connector, task);
        let details = handles.lock().get(&id).map(TaskHandle::details);
        if let Some(details) = details {
            reports.set_table_details(&Key::Task(id.0, task), details);
        }
    }

    /// Other workers show the details, and `cluster health` looks in them for tasks that restart or lack a topic.
    fn report_details(&self) {
        let Some(group) = &self.group else { return };
        for ((connector, task), handle) in &*self.shared.handles.lock() {
            if group.size() > 1 || handle.has_had_trouble() {
                let key = Key::Task(connector.clone(), *task);
                self.shared.reports.set_details(&key, handle.details());
            }
        }
    }
}

fn key_of(work: &Work) -> Key {
    Key::Task(work.connector.clone(), work.task)
}

impl Drop for Member {
    /// A task stops when its handle is dropped.
    fn drop(&mut self) {
        self.shared.handles.lock().clear();
    }
}
