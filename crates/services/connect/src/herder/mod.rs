//! Keeps the tasks that run in line with the stored configs.
//!
//! Three tokio tasks do the work. [`member`] takes part in the group and runs this worker's tasks. [`leader`] makes all
//! writes to the config topic while this worker leads. [`reporter`] writes the statuses. Each compares a wanted state
//! with the present one, so a missed event does no harm. [`plan`] and [`reconcile`] decide without I/O.
//!
//! A connector is no running thing here. The leader counts its tasks and reports its status.

mod group;
mod leader;
mod member;
mod plan;
mod reconcile;
mod reporter;
mod shared;

pub(crate) use crate::storage::config::TargetState;
pub(crate) use crate::storage::status::{State, Status};
pub(crate) use shared::Crew;

use crate::config::joined;
use crate::storage::config::Restart;
use crate::storage::status::Key;
use headwater_connector::{Json, Properties};
use headwater_http::{PeerGroup, Principal, StoredState};
use headwater_settings::Holders;
use leader::{Change, Job};
use shared::{Role, Shared};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

/// A change waits so long for an election, and then so long for its outcome.
const PATIENCE: Duration = Duration::from_secs(40);

/// An answer waits so long for the statuses that follow from its change.
const STATUS_TIME_MAX: Duration = Duration::from_secs(5);

/// The reason why a drill's connector does not run.
pub(crate) fn held_reason(name: &str) -> String {
    format!(
        "This cluster is a drill, and the connector's config may name the original's systems. \
         Check the config, and then run `headwater connector resume {name}`."
    )
}

/// The place that a connector's config comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Submission {
    /// A request that only creates.
    Create,
    /// A request that creates or replaces.
    Replace,
    /// A standalone worker's file, which a drill may have copied.
    File,
}

/// The reason why the herder has not made a change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HerderError {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Exists(String),
    #[error("{0}")]
    Invalid(String),
    /// The worker's settings forbid the request.
    #[error("{0}")]
    Forbidden(String),
    /// The memory pool is short, which may pass.
    #[error("{0}")]
    Busy(String),
    /// The leader has this URL.
    #[error("The worker at {0} is the leader")]
    NotLeader(String),
    /// The change was not made, and may be tried again.
    #[error("The workers have no leader at the moment")]
    Rebalancing,
    /// The change may have been made.
    #[error("The request has timed out, and may still take effect")]
    Timeout,
    #[error("{0}")]
    Store(String),
}

impl HerderError {
    fn unknown(name: &str) -> Self {
        Self::NotFound(format!("Connector {name} not found"))
    }
}

/// A connector as it is stored. References to config providers are not resolved.
#[derive(Clone)]
pub(crate) struct ConnectorInfo {
    pub config: Properties,
    pub author: Option<Principal>,
    pub tasks: Vec<Properties>,
}

/// The statuses of a connector and of its tasks.
#[derive(Clone, Debug)]
pub(crate) struct ConnectorStatus {
    pub connector: Status,
    pub tasks: BTreeMap<usize, Status>,
}

/// The handle through which the REST API reads and changes connectors.
#[derive(Clone)]
pub(crate) struct Herder {
    shared: Arc<Shared>,
    jobs: mpsc::Sender<Job>,
}

impl Herder {
    /// The names of all connectors.
    pub(crate) fn connectors(&self) -> Vec<String> {
        self.shared.configs.read(|it| it.connectors.keys().cloned().collect())
    }

    pub(crate) fn connector(&self, name: &str) -> Option<ConnectorInfo> {
        self.shared.configs.read(|configs| {
            let stored = configs.connectors.get(name)?;
            let (config, tasks) = (stored.config.clone(), stored.tasks.clone());
            Some(ConnectorInfo { config, author: stored.author.clone(), tasks })
        })
    }

    /// A connector that has no status yet is `UNASSIGNED`.
    pub(crate) fn status(&self, name: &str) -> Option<ConnectorStatus> {
        let shared = &self.shared;
        // The status topic may still have the original's records.
        if self.is_held(name) {
            let connector = Status::new(State::Stopped, Some(held_reason(name)), &shared.worker_id);
            return Some(ConnectorStatus { connector, tasks: BTreeMap::new() });
        }
        let count = shared.configs.read(|it| it.connectors.get(name).map(|it| it.own_tasks()))?;
        let mut status = shared.statuses.read(|statuses| {
            let of = |key| statuses.get(&key).map(|it| it.status.clone());
            let task = |task| Some((task, of(Key::Task(name.to_owned(), task))?));
            ConnectorStatus {
                connector: of(Key::Connector(name.to_owned()))
                    .unwrap_or_else(|| Status::new(State::Unassigned, None, &shared.worker_id)),
                tasks: (0..count).filter_map(task).collect(),
            }
        });
        let handles = shared.handles.lock();
        for (task, status) in &mut status.tasks {
            if let Some(handle) = handles.get(&(name.to_owned(), *task)) {
                status.details = Some(handle.details());
            }
        }
        Some(status)
    }

    /// Whether the connector waits in a drill for `resume`. Nothing may use its config to connect meanwhile.
    pub(crate) fn is_held(&self, name: &str) -> bool {
        self.shared.configs.read(|it| it.is_held(name))
    }

    pub(crate) fn is_stopped(&self, name: &str) -> bool {
        self.shared.configs.read(|it| it.target(name) == TargetState::Stopped)
    }

    pub(crate) fn budget(&self) -> StoredState {
        self.shared.budget.clone()
    }

    /// The estimated memory of all connectors and their tasks.
    pub(crate) fn used_bytes(&self) -> usize {
        let batch_bytes = self.shared.budget.batch_bytes();
        self.shared.configs.read(|it| it.bytes(batch_bytes))
    }

    /// The same for each connector.
    pub(crate) fn holders(&self) -> Holders {
        let batch_bytes = self.shared.budget.batch_bytes();
        self.shared.configs.read(|it| {
            it.connectors.iter().map(|(name, it)| (name.clone(), it.bytes(batch_bytes))).collect()
        })
    }

    pub(crate) fn peers(&self) -> &PeerGroup {
        &self.shared.peers
    }

    /// The topics that the connector has used.
    pub(crate) fn topics(&self, name: &str) -> Vec<String> {
        self.shared.statuses.read(|it| it.topics(name))
    }

    /// Waits until this worker has read the changes that the leader has confirmed. After a short time it gives up.
    pub(crate) async fn catch_up(&self) {
        let both =
            async { tokio::join!(self.shared.configs.catch_up(), self.shared.statuses.catch_up()) };
        drop(timeout(STATUS_TIME_MAX, both).await);
    }

    /// Stores a config, and says whether the connector is new. It checks the config without the network.
    pub(crate) async fn put(
        &self,
        name: &str,
        mut config: Properties,
        author: Option<Principal>,
        submission: Submission,
        initial_state: Option<TargetState>,
    ) -> Result<bool, HerderError> {
        config.insert("name".to_owned(), name.to_owned());
        let errors = self.shared.runtime.check(&config).errors;
        if !errors.is_empty() {
            return Err(HerderError::Invalid(joined(&errors)));
        }
        self.change(name, Change::Put { config, author, submission, initial_state }).await
    }

    /// Stores or deletes the connector of a topic's table. A config with errors is stored too, so its status shows them.
    pub(crate) async fn manage(
        &self,
        name: &str,
        config: Option<Properties>,
    ) -> Result<(), HerderError> {
        self.change(name, Change::Manage(config)).await.map(drop)
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), HerderError> {
        self.change(name, Change::Delete).await.map(drop)
    }

    pub(crate) async fn set_state(
        &self,
        name: &str,
        state: TargetState,
    ) -> Result<(), HerderError> {
        self.change(name, Change::Target(state)).await.map(drop)
    }

    /// Gives the status in which all that restarts is `RESTARTING`.
    pub(crate) async fn restart(
        &self,
        name: &str,
        include_tasks: bool,
        only_failed: bool,
    ) -> Result<ConnectorStatus, HerderError> {
        let before = self.status(name);
        self.change(name, Change::Restart(Restart { include_tasks, only_failed, task: None }))
            .await?;
        let mut status =
            before.or_else(|| self.status(name)).ok_or_else(|| HerderError::unknown(name))?;
        let tasks = status.tasks.values_mut().filter(|_| include_tasks);
        for status in tasks.chain([&mut status.connector]) {
            if !only_failed || status.state == State::Failed {
                (status.state, status.trace) = (State::Restarting, None);
            }
        }
        Ok(status)
    }

    /// The request travels through the config topic, so the leader takes it for any worker's task.
    pub(crate) async fn restart_task(&self, name: &str, task: usize) -> Result<(), HerderError> {
        let key = Key::Task(name.to_owned(), task);
        let offset = || self.shared.statuses.read(|it| it.get(&key).map(|it| it.offset));
        let (mut changes, before) = (self.shared.statuses.changes(), offset());
        let restart = Restart { include_tasks: true, only_failed: false, task: Some(task) };
        self.change(name, Change::Restart(restart)).await?;
        // A client that asks next should not see the status from before the restart.
        let reported = async { while offset() == before && changes.changed().await.is_ok() {} };
        drop(timeout(STATUS_TIME_MAX, reported).await);
        Ok(())
    }

    pub(crate) async fn reset_topics(&self, name: &str) -> Result<(), HerderError> {
        if !self.shared.tracks_topics {
            return Err(HerderError::Forbidden("Topic tracking is disabled.".to_owned()));
        }
        if !self.shared.resets_topics {
            return Err(HerderError::Forbidden("Topic tracking reset is disabled.".to_owned()));
        }
        for topic in self.topics(name) {
            self.shared.reports.once(Key::Topic(name.to_owned(), topic), None);
        }
        timeout(PATIENCE, self.shared.reports.flush()).await.map_err(|_| HerderError::Timeout)
    }

    /// Changes the offsets of a stopped connector, after its last task has ended. `None` resets all.
    pub(crate) async fn alter_offsets(
        &self,
        name: &str,
        offsets: Option<Vec<(Json, Option<Json>)>>,
    ) -> Result<(), HerderError> {
        self.change(name, Change::Offsets(offsets)).await.map(drop)
    }

    /// Fails while this worker cannot do its work. Callers without a login read the text, so it names no group.
    pub(crate) fn health(&self) -> Result<(), String> {
        match &*self.shared.role.borrow() {
            Role::Outside(_) => {
                Err("The worker is not in its group. Its log has the reason.".to_owned())
            }
            Role::Leader { .. } | Role::Follower(_) => Ok(()),
        }
    }

    /// Whether this worker makes the changes now.
    pub(crate) fn is_leader(&self) -> bool {
        matches!(*self.shared.role.borrow(), Role::Leader { .. })
    }

    async fn change(&self, name: &str, change: Change) -> Result<bool, HerderError> {
        let (mut roles, deadline) = (self.shared.role.subscribe(), Instant::now() + PATIENCE);
        loop {
            let role = roles.borrow_and_update().clone();
            match role {
                Role::Follower(leader) => return Err(HerderError::NotLeader(leader)),
                Role::Leader { .. } => match self.submit(name, change.clone()).await {
                    Err(HerderError::Rebalancing) => {}
                    outcome => return outcome,
                },
                Role::Outside(_) => {}
            }
            if !matches!(timeout_at(deadline, roles.changed()).await, Ok(Ok(()))) {
                return Err(HerderError::Rebalancing);
            }
        }
    }

    async fn submit(&self, name: &str, change: Change) -> Result<bool, HerderError> {
        let (reply, answer) = oneshot::channel();
        let work = async {
            self.jobs.send(Job { name: name.to_owned(), change, reply }).await.ok()?;
            answer.await.ok()
        };
        let is_new = timeout(PATIENCE, work).await.ok().flatten().ok_or(HerderError::Timeout)??;
        drop(timeout(STATUS_TIME_MAX, self.shared.reports.flush()).await);
        Ok(is_new)
    }
}
