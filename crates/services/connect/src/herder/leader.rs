//! The task that makes all changes one after the other while this worker leads, and keeps the task records current.
//!
//! Safety does not rest on the election. A new writer fences the old one and reads the whole topic before it decides.

use super::shared::{Role, Shared};
use super::{HerderError, Submission, held_reason};
use crate::config::{WorkerConfig, joined};
use crate::iceberg::is_managed;
use crate::memory::{connector_bytes, tables_bytes};
use crate::offsets::OffsetsError;
use crate::plugins::Plugin;
use crate::storage::config::{
    Configs, Restart, Stored, TargetState, connector_record, fencing_record, release_record,
    restart_record, target_record, task_records,
};
use crate::storage::status::{Key, State};
use crate::storage::{LogWriter, Record};
use headwater_connector::{Json, Properties, json};
use headwater_http::{Principal, StartError};
use headwater_operations::services::INEFFECTIVE;
use headwater_state_topic::{Fencing, WriteError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

/// The pause before the leader repeats work that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A change of offsets waits so long for the connector's last tasks to end.
const QUIET_TIME_MAX: Duration = Duration::from_secs(20);

/// A change to one connector.
#[derive(Clone)]
pub(super) enum Change {
    Put {
        config: Properties,
        author: Option<Principal>,
        submission: Submission,
        initial_state: Option<TargetState>,
    },
    Delete,
    /// The wanted config for a topic's table. It never changes a user's connector.
    Manage(Option<Properties>),
    Target(TargetState),
    Restart(Restart),
    Offsets(Option<Vec<(Json, Option<Json>)>>),
}

pub(super) struct Job {
    pub name: String,
    pub change: Change,
    /// It gets whether the connector is new.
    pub reply: oneshot::Sender<Result<bool, HerderError>>,
}

/// The number of a connector's tasks and whether it is a source, or the reason why it cannot run.
type Verdict = Result<(usize, bool), String>;

pub(super) struct Leader {
    shared: Arc<Shared>,
    /// It is `None` where the cluster has no transactions.
    transactional_id: Option<String>,
    needs_transactions: bool,
    keeps_tables: bool,
    writer: Option<LogWriter<Configs>>,
    /// The round in which the writer has ended. A new one would fence the true leader, so it waits for an election.
    spent: Option<Role>,
    retry_at: Option<Instant>,
    /// Each holds for one config record and one restart record.
    verdicts: BTreeMap<String, ((i64, Option<i64>), Verdict)>,
    /// The names of each connector's settings that take no effect, from its last verdict.
    ineffective: BTreeMap<String, Vec<String>>,
}

impl Leader {
    pub fn new(shared: Arc<Shared>, config: &WorkerConfig) -> Self {
        Self {
            shared,
            // Java's leader has the same id.
            transactional_id: Some(format!("connect-cluster-{}", config.group_id)),
            needs_transactions: config.exactly_once,
            keeps_tables: config.tables.is_some(),
            writer: None,
            spent: None,
            retry_at: None,
            verdicts: BTreeMap::new(),
            ineffective: BTreeMap::new(),
        }
    }

    /// Runs until the last sender of jobs is gone.
    pub async fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        let (mut roles, mut changes) =
            (self.shared.role.subscribe(), self.shared.configs.changes());
        loop {
            self.retry_at = None;
            let has_writer = self.take_office().await;
            if has_writer.is_ok() {
                changes.mark_unchanged();
                for name in
                    self.shared.configs.read(|it| it.connectors.keys().cloned().collect::<Vec<_>>())
                {
                    self.tend(&name).await;
                }
            }
            tokio::select! {
                _ = roles.changed() => {}
                _ = changes.changed() => {}
                () = sleep_until(self.retry_at.unwrap_or_else(Instant::now)), if self.retry_at.is_some() => {}
                job = jobs.recv() => match job {
                    Some(job) if job.reply.is_closed() => {}
                    Some(Job { name, change, reply }) => drop(reply.send(self.change(&name, change).await)),
                    None => return,
                },
            }
        }
    }

    /// Starts or ends the writer, as the role says.
    async fn take_office(&mut self) -> Result<(), HerderError> {
        let role = self.shared.role.borrow().clone();
        if !matches!(role, Role::Leader { .. }) || self.spent.as_ref() == Some(&role) {
            self.resign();
            return Err(HerderError::Rebalancing);
        }
        while self.writer.is_none() {
            let fencing = self
                .transactional_id
                .as_ref()
                .map_or_else(Fencing::none, Fencing::transactional_id);
            match self.shared.configs.writer(fencing).await {
                Ok(writer) => {
                    self.writer = Some(writer);
                    self.shared.reports.set_cleans(true);
                }
                Err(error)
                    if error.is_unavailable_here()
                        && !self.needs_transactions
                        && self.transactional_id.is_some() =>
                {
                    tracing::warn!(%error, "without transactions a leader cannot fence its predecessor");
                    self.transactional_id = None;
                }
                Err(error) => {
                    tracing::warn!(%error, "the leader cannot write to the config topic yet");
                    if error.is_unavailable_here() {
                        let cause = format!("exactly.once.source.support=enabled: {error}");
                        self.shared.fault.send_replace(Some(StartError::new(cause, true)));
                    }
                    self.retry_at = Some(Instant::now() + RETRY_PAUSE);
                    return Err(HerderError::Store(format!(
                        "The leader cannot write to the config topic: {error}"
                    )));
                }
            }
        }
        Ok(())
    }

    fn resign(&mut self) {
        if self.writer.take().is_some() {
            self.verdicts.clear();
            self.shared.reports.set_cleans(false);
            self.shared.reports.release(|key| matches!(key, Key::Connector(_)));
        }
    }

    async fn write(&mut self, records: Vec<Record>) -> Result<(), HerderError> {
        let writer = self.writer.as_mut().ok_or(HerderError::Rebalancing)?;
        let Err(error) = writer.write(records).await else { return Ok(()) };
        tracing::warn!(%error, "a write to the config topic has failed");
        let outcome = match &error {
            _ if error.is_too_large() => return Err(HerderError::Invalid(error.to_string())),
            WriteError::Refused(_) => return Err(HerderError::Store(error.to_string())),
            WriteError::Fenced => HerderError::Rebalancing,
            _ => HerderError::Timeout,
        };
        // The next writer settles a write that is in doubt. The election says whose turn that is.
        self.resign();
        self.spent = Some(self.shared.role.borrow().clone());
        self.shared.doubts.notify_one();
        Err(outcome)
    }

    async fn change(&mut self, name: &str, change: Change) -> Result<bool, HerderError> {
        self.take_office().await?;
        let shared = self.shared.clone();
        // Without fencing an old leader may still write, so this one reads as late as it can.
        if self.transactional_id.is_none() {
            shared.configs.catch_up().await.map_err(|it| HerderError::Store(it.to_string()))?;
        }
        let (stored, target) =
            shared.configs.read(|it| (it.connectors.get(name).cloned(), it.target(name)));
        let is_new = stored.is_none();
        let (drill, is_held) =
            shared.configs.read(|it| (it.drill().map(str::to_owned), it.is_held(name)));
        self.check_budget(&change, stored.as_ref(), target)?;
        let records = match (change, stored) {
            (Change::Put { config, author, initial_state, submission }, None) => {
                let state = initial_state.unwrap_or_default();
                let first = match drill.filter(|_| submission != Submission::File) {
                    Some(drill) => Some(release_record(name, state, &drill)),
                    None => (state != target).then(|| target_record(name, Some(state))),
                };
                let record = connector_record(name, Some(&config), author.as_ref());
                first.into_iter().chain([record]).collect()
            }
            (Change::Manage(_), Some(stored)) if !is_managed(&stored.config) => {
                return Err(HerderError::Exists(format!("a user's connector has the name {name}")));
            }
            (Change::Manage(Some(config)), stored) => {
                let config =
                    crate::iceberg::keep_warehouse(config, stored.as_ref().map(|it| &it.config));
                vec![connector_record(name, Some(&config), None)]
            }
            (_, None) => return Err(HerderError::unknown(name)),
            (Change::Put { submission: Submission::Create | Submission::File, .. }, Some(_)) => {
                return Err(HerderError::Exists(format!("Connector {name} already exists")));
            }
            // As in Java, the same config restarts the connector and none of its tasks.
            (Change::Put { config, author, .. }, Some(stored))
                if stored.config == config && stored.author == author =>
            {
                self.verdicts.remove(name);
                Vec::new()
            }
            (Change::Put { config, author, .. }, Some(_)) => {
                vec![connector_record(name, Some(&config), author.as_ref())]
            }
            (Change::Delete | Change::Manage(None), Some(_)) => {
                vec![connector_record(name, None, None), target_record(name, None)]
            }
            // Only `resume` releases a connector, because a paused task connects too.
            (Change::Target(state), Some(_)) => match drill {
                Some(drill) if !is_held || state == TargetState::Started => {
                    vec![release_record(name, state, &drill)]
                }
                _ => vec![target_record(name, Some(state))],
            },
            (Change::Restart(Restart { task: Some(task), .. }), Some(stored))
                if task >= stored.own_tasks() =>
            {
                return Err(HerderError::NotFound(format!("Unknown task: {name}-{task}")));
            }
            (Change::Restart(restart), Some(_)) => vec![restart_record(name, restart)],
            (Change::Offsets(_), Some(_)) if target != TargetState::Stopped => {
                return Err(HerderError::Invalid(format!(
                    "Connectors must be in the STOPPED state before their offsets can be modified. \
                     Stop it with PUT /connectors/{name}/stop"
                )));
            }
            (Change::Offsets(offsets), Some(stored)) => {
                return self.alter_offsets(name, &stored, offsets).await.map(|()| false);
            }
        };
        if !records.is_empty() {
            self.write(records).await?;
        }
        self.tend(name).await;
        Ok(is_new)
    }

    /// Rejects a change that would grow the connectors beyond their budget.
    fn check_budget(
        &self,
        change: &Change,
        stored: Option<&Stored>,
        target: TargetState,
    ) -> Result<(), HerderError> {
        let Shared { budget, configs, runtime, .. } = &*self.shared;
        let (config, is_stopped) = match (change, stored) {
            _ if !budget.is_limited() => return Ok(()),
            // A standalone worker must start with its files, and a connector that exists gets another error.
            // A table that exists must follow its topic.
            (Change::Put { submission: Submission::File, .. }, _)
            | (Change::Put { submission: Submission::Create, .. } | Change::Manage(_), Some(_)) => {
                return Ok(());
            }
            (Change::Put { config, initial_state, .. }, None) => {
                (config, *initial_state == Some(TargetState::Stopped))
            }
            (Change::Put { config, .. }, Some(_)) => (config, target == TargetState::Stopped),
            (Change::Manage(Some(config)), None) => (config, false),
            // A stopped connector has given up its tasks.
            (Change::Target(state), Some(stored))
                if target == TargetState::Stopped && *state != target =>
            {
                (&stored.config, false)
            }
            _ => return Ok(()),
        };
        let tasks = if is_stopped { 1 } else { runtime.tasks_count(config).unwrap_or(1) };
        let batch_bytes = budget.batch_bytes();
        let mut used = configs.read(|it| it.bytes(batch_bytes));
        if self.keeps_tables && !is_managed(config) {
            let tables: usize = configs.read(|it| {
                let managed = it.connectors.values().filter(|it| is_managed(&it.config));
                managed.map(|it| it.bytes(batch_bytes)).sum()
            });
            used += tables_bytes(budget).saturating_sub(tables);
        }
        let others = used.saturating_sub(stored.map_or(0, |it| it.bytes(batch_bytes)));
        let wanted = others.saturating_add(connector_bytes(config, tasks, batch_bytes));
        budget.admit(used, wanted).map_err(|shortage| {
            let text =
                format!("{shortage} Lower tasks.max, delete connectors, or raise that limit.");
            match budget.account().max() {
                Some(_) => HerderError::Invalid(text),
                None => HerderError::Busy(text),
            }
        })
    }

    /// A task stores its offsets as it stops, so the change waits for that.
    async fn alter_offsets(
        &mut self,
        name: &str,
        stored: &Stored,
        offsets: Option<Vec<(Json, Option<Json>)>>,
    ) -> Result<(), HerderError> {
        let mut active = self.shared.active.subscribe();
        if timeout(QUIET_TIME_MAX, active.wait_for(|it| !it.contains(name))).await.is_err() {
            return Err(HerderError::Store(format!(
                "The tasks of connector {name} have not ended yet"
            )));
        }
        self.fence(name).await.map_err(HerderError::Store)?;
        self.shared.runtime.alter_offsets(name, &stored.config, offsets).await.map_err(|error| {
            match error {
                OffsetsError::Invalid(message) => HerderError::Invalid(message),
                error => HerderError::Store(error.to_string()),
            }
        })
    }

    /// Brings a connector's task records and its status up to date.
    async fn tend(&mut self, name: &str) {
        if self.writer.is_none() {
            return;
        }
        let (shared, key) = (self.shared.clone(), Key::Connector(name.to_owned()));
        let found = shared.configs.read(|it| {
            Some((it.connectors.get(name)?.clone(), it.target(name), it.has_uncommitted(name)))
        });
        let Some((stored, target, has_uncommitted)) = found else {
            self.verdicts.remove(name);
            self.ineffective.remove(name);
            return shared.reports.release(|it| *it == key);
        };
        let tasks = match target {
            TargetState::Stopped => Ok((!stored.tasks.is_empty()).then_some((0, false))),
            _ => self.verdict(name, &stored).map(|verdict| {
                let made = (stored.tasks.len(), stored.has_source_tasks());
                (!stored.is_current() || has_uncommitted || made != verdict).then_some(verdict)
            }),
        };
        let outcome = match tasks {
            Ok(tasks) => {
                let outcome = self.write_tasks(name, &stored, tasks).await;
                outcome.inspect_err(|_| self.retry_at = Some(Instant::now() + RETRY_PAUSE))
            }
            Err(trace) => Err(trace),
        };
        match (outcome, target) {
            _ if self.writer.is_none() => {}
            (Err(trace), _) => shared.reports.set(key, State::Failed, Some(trace)),
            (Ok(()), TargetState::Started) => shared.reports.set(key, State::Running, None),
            (Ok(()), TargetState::Paused) => shared.reports.set(key, State::Paused, None),
            (Ok(()), TargetState::Stopped) => {
                let reason = shared.configs.read(|it| it.is_held(name)).then(|| held_reason(name));
                shared.reports.set(key, State::Stopped, reason);
            }
        }
        // A stopped connector gets no verdict, and does no harm.
        let names = self
            .ineffective
            .get(name)
            .filter(|it| !it.is_empty() && target != TargetState::Stopped);
        let details = names.map(|names| json!({INEFFECTIVE: names}));
        shared.reports.replace_details(&Key::Connector(name.to_owned()), details);
    }

    async fn write_tasks(
        &mut self,
        name: &str,
        stored: &Stored,
        tasks: Option<(usize, bool)>,
    ) -> Result<(), String> {
        if let Some((count, is_source)) = tasks {
            let records = task_records(name, &stored.config, count, is_source);
            self.write(records)
                .await
                .map_err(|it| format!("The leader cannot store the tasks: {it}"))?;
        }
        self.fence(name).await
    }

    /// Fences the source tasks from before the last commit, and then lets the new ones start.
    async fn fence(&mut self, name: &str) -> Result<(), String> {
        let counts = self.shared.configs.read(|configs| {
            let stored = configs.connectors.get(name).filter(|_| !configs.is_fenced(name))?;
            let before = configs.fenced.get(name).map_or(0, |it| it.tasks);
            Some((before, if stored.has_source_tasks() { stored.tasks.len() } else { 0 }))
        });
        let Some((before, now)) = counts.filter(|it| self.shared.fences && *it != (0, 0)) else {
            return Ok(());
        };
        // A single task fences its predecessor by itself, and that one can end its last transaction in peace.
        if before > 0 && (before, now) != (1, 1) {
            let fenced = self.shared.runtime.fence(name, before).await;
            fenced.map_err(|it| format!("The leader cannot fence the earlier tasks: {it}"))?;
        }
        self.write(vec![fencing_record(name, now)]).await.map_err(|it| it.to_string())
    }

    fn verdict(&mut self, name: &str, stored: &Stored) -> Verdict {
        let basis = (stored.config_at, stored.restart_at);
        if let Some((_, verdict)) = self.verdicts.get(name).filter(|(known, _)| *known == basis) {
            return verdict.clone();
        }
        let (runtime, mut config) = (&self.shared.runtime, stored.config.clone());
        config.insert("name".to_owned(), name.to_owned());
        let checked = runtime.check(&config);
        for warning in &checked.warnings {
            tracing::warn!(connector = name, "{warning}");
        }
        // The worker has written the config of a topic's table.
        let is_users = !crate::iceberg::is_managed(&config);
        let ineffective = checked.warnings.iter().filter(|it| it.is_ineffective && is_users);
        self.ineffective.insert(name.to_owned(), ineffective.map(|it| it.name.clone()).collect());
        let is_source = matches!(checked.plugin, Some(Plugin::Source(_)));
        let verdict = match checked.errors.as_slice() {
            [] => runtime
                .tasks_count(&config)
                .map(|count| (count, is_source))
                .map_err(|it| it.to_string()),
            errors => Err(joined(errors)),
        };
        if let Err(reason) = &verdict {
            tracing::error!(connector = name, reason, "the connector cannot run");
        }
        self.verdicts.insert(name.to_owned(), (basis, verdict.clone()));
        verdict
    }
}
