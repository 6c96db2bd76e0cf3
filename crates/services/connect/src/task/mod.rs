//! Runs the tasks of connectors. Start at `supervisor`, then read `source` and `sink`.

mod budget;
mod clients;
mod creation;
mod environment;
mod feed;
mod gaps;
mod guard;
mod inherited;
mod ledger;
mod mark;
mod metrics;
mod outlet;
mod pipeline;
mod positions;
mod predecessor;
mod registry;
mod replay;
mod requirements;
mod retention;
mod routes;
mod secrets;
mod signals;
mod sink;
mod source;
mod start;
mod status;
mod supervisor;
mod table;
#[cfg(test)]
mod tests;
mod tolerance;
mod transactions;
mod verify;
mod writer;

pub(crate) use clients::{Clients, OwnProducer, admin_error, produce_error};
pub(crate) use creation::Creation;
pub(crate) use environment::{Environment, STOP_TIMEOUT, WORKER_SETTINGS};
pub(crate) use guard::{Guard, Requirement};
pub(crate) use pipeline::Pipeline;
pub(crate) use secrets::Secrets;
use secrets::{hide_error, hide_json};
pub(crate) use verify::VerifyOptions;

use crate::config::{Mode, WorkerConfig, joined};
use crate::connector_config::{self, Checked, ConnectorConfig, NAME, TASKS_MAX};
use crate::offsets::{
    OffsetFile, OffsetTopic, Offsets, OffsetsError, Partition, Store, check_flat, group,
};
use crate::plugins::{Plugin, Plugins};
use budget::Budget;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use headwater_client::AdminClient;
use headwater_client::internal::Page;
use headwater_connector::{Error, Finding, Json, Properties, Source};
use headwater_http::{Authorizer, Permissions, Principal, StartError};
use parking_lot::Mutex;
use status::Status;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use supervisor::{Target, Targets, Task, guarded, panicked};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tracing::Instrument;

/// A connector has so long for its own validation, and for a change of its own offsets.
const CALL_TIME_MAX: Duration = Duration::from_secs(30);

/// `stop` waits so much longer than the task may take, in case a connector blocks its thread.
const STOP_MARGIN: Duration = Duration::from_secs(2);

/// The worker fences so many tasks at once.
const FENCES_AT_ONCE: usize = 8;

/// The task to run.
#[derive(Clone)]
pub(crate) struct TaskSpec {
    pub connector: String,
    /// The task's number from 0.
    pub task: usize,
    /// The number of the connector's tasks.
    pub tasks: usize,
    /// The connector's config, with its references to providers.
    pub config: Properties,
    /// The task has this user's permissions, or else the worker's.
    pub author: Option<Principal>,
    pub is_paused: bool,
    /// The task's last worker has vanished without stopping it.
    pub follows_crash: bool,
    pub is_current: IsCurrent,
}

/// Asks Kafka whether the newest configs still have this task, and whether this worker is still in its group.
pub(crate) type IsCurrent = Arc<dyn Fn() -> BoxFuture<'static, Result<bool, Error>> + Send + Sync>;

/// The news of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TaskEvent {
    pub connector: String,
    pub task: usize,
    pub kind: TaskEventKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TaskEventKind {
    /// A task that restarts after a transient error counts as running.
    Running,
    Paused,
    /// The task has ended with this text.
    Failed(String),
    /// A task repeats it every few seconds while it uses the topic.
    UsesTopic(String),
}

/// Controls a task. If the handle is dropped, the task stops in the background.
pub(crate) struct TaskHandle {
    target: watch::Sender<Targets>,
    status: Arc<Status>,
    stop_timeout: Duration,
}

impl TaskHandle {
    pub fn pause(&self) {
        self.aim(Target::Pause);
    }

    /// Whether the task has ever met a transient error or a missing topic.
    pub fn has_had_trouble(&self) -> bool {
        let Status { is_restarting, restarts, missing_topics, .. } = &*self.status;
        is_restarting.load(Ordering::Relaxed)
            || restarts.load(Ordering::Relaxed) > 0
            || missing_topics.lock().is_some()
    }

    pub fn resume(&self) {
        self.aim(Target::Run);
    }

    /// Call it before `stop` if another worker may run the task already. The task then drops its unwritten records,
    /// because they could follow newer ones.
    pub fn lose(&self) {
        self.status.is_lost.store(true, Ordering::Relaxed);
    }

    /// The task begins to stop at once. The future ends when it has stored its offsets, or has run out of time.
    pub fn stop(&self) -> impl Future<Output = ()> + Send + use<> {
        self.aim(Target::Stop);
        let (target, limit) = (self.target.clone(), self.stop_timeout + STOP_MARGIN);
        async move { timeout(limit, target.closed()).await.unwrap_or_default() }
    }

    /// The connector's progress, the counts of records and restarts, a sink's lag, and the last error.
    pub fn details(&self) -> Json {
        self.status.details()
    }

    fn aim(&self, target: Target) {
        self.target.send_modify(|Targets { asked, .. }| {
            *asked = if *asked == Target::Stop { *asked } else { target };
        });
    }
}

impl Drop for TaskHandle {
    fn drop(&mut self) {
        self.aim(Target::Stop);
    }
}

/// The state that all tasks of a worker share.
struct Shared {
    worker: Environment,
    plugins: Plugins,
    authorizer: Authorizer,
    store: Store,
    budget: Budget,
    statuses: Mutex<Vec<Weak<Status>>>,
}

impl Shared {
    fn read(&self, config: &Properties) -> Result<(ConnectorConfig, Pipeline), Error> {
        let (checked, parts) = connector_config::read(&self.worker, &self.plugins, config);
        parts.ok_or_else(|| Error::fatal(joined(&checked.errors)))
    }
}

/// Checks configs, starts tasks and keeps offsets. Clones share everything.
#[derive(Clone)]
pub(crate) struct Runtime(Arc<Shared>);

impl Runtime {
    pub async fn start(config: &WorkerConfig, plugins: Plugins) -> Result<Self, StartError> {
        Self::boxed_start(config, plugins).await
    }

    /// Compiles the future once, in this crate.
    #[inline(never)]
    fn boxed_start(
        config: &WorkerConfig,
        plugins: Plugins,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(Self::launch(config, plugins))
    }

    async fn launch(config: &WorkerConfig, plugins: Plugins) -> Result<Self, StartError> {
        let worker = Environment::new(config).map_err(|it| StartError::new(joined(&it), true))?;
        for warning in worker.check_defaults().map_err(StartError::permanent)? {
            tracing::warn!("the worker's setting {warning}");
        }
        let store = match &config.mode {
            Mode::Standalone { offset_file } => {
                OffsetFile::open(offset_file).await.map(Store::File)
            }
            Mode::Distributed { offset, .. } => {
                let opened = OffsetTopic::open(&config.connect, offset, &config.offset_topic);
                opened.await.map(Store::Topic)
            }
        };
        let store = store.map_err(|error| StartError::new(&error, !error.is_transient()))?;
        let budget = Budget::new(worker.memory_bytes);
        let admin = AdminClient::on(config.connect.client());
        let authorizer = Authorizer::new("connect", admin, &config.http);
        let statuses = Mutex::default();
        Ok(Self(Arc::new(Shared { worker, plugins, authorizer, store, budget, statuses })))
    }

    /// The URL of the worker's registry, if that is on the worker's `host`.
    pub fn registry_on(&self, host: &str) -> Option<String> {
        registry::on_host(&self.0.worker.properties, host)
    }

    /// Sets the registries that are on the nodes of this worker and of the others.
    pub fn set_node_registries(&self, urls: impl Iterator<Item = String>) {
        *self.0.worker.node_registries.write() = urls.collect();
    }

    /// The worker's group has a leader with this member id.
    pub fn note_leader(&self, member_id: &str) {
        if let Some(catalog) = &self.0.worker.catalog {
            catalog.identity.note_leader(member_id);
        }
    }

    pub fn authorizer(&self) -> &Authorizer {
        &self.0.authorizer
    }

    /// Checks that the user may use the worker's secrets and files, if the config does. It reads none of them.
    pub fn authorize_settings(
        &self,
        user: &Permissions,
        config: &Properties,
    ) -> Result<(), String> {
        let requirement = requirements::before_reading(&self.0.worker, &self.0.plugins, config);
        requirement.map_or(Ok(()), |it| it.check(user))
    }

    /// Checks all that the user needs as this config's author, as far as the config tells it.
    pub fn authorize(&self, user: &Permissions, config: &Properties) -> Result<(), String> {
        self.authorize_settings(user, config)?;
        // A config with errors never runs.
        let Some(Ok((config, _))) = user.is_enforced().then(|| self.0.read(config)) else {
            return Ok(());
        };
        requirements::of_config(&config).iter().try_for_each(|it| it.check(user))
    }

    /// A sink's group, if it is not `connect-NAME`.
    pub fn other_group(&self, name: &str, config: &Properties) -> Option<String> {
        requirements::other_group(&self.named(name, config).ok()?)
    }

    pub fn providers(&self) -> &crate::providers::Providers {
        &self.0.worker.providers
    }

    pub fn plugins(&self) -> &Plugins {
        &self.0.plugins
    }

    /// Checks a connector's config without the network.
    pub fn check(&self, config: &Properties) -> Checked {
        connector_config::read(&self.0.worker, &self.0.plugins, config).0
    }

    /// If `check` finds no error, the connector also checks the config against its other system.
    pub async fn validate(&self, config: &Properties) -> Checked {
        if let Some(refused) = crate::iceberg::refuse_marker(config) {
            return refused;
        }
        let (mut checked, parts) = connector_config::read(&self.0.worker, &self.0.plugins, config);
        let Some((config, _)) = parts else { return checked };
        let validating = async { Ok(config.plugin.connector().validate(&config.own).await) };
        let findings = bounded(validating).await;
        let findings = findings.unwrap_or_else(|it| vec![Finding::new("connector.class", it)]);
        for finding in findings {
            checked.refuse(&finding.name, config.secrets.hide(&finding.message));
        }
        if checked.errors.is_empty() {
            let asking = async { Ok(config.plugin.connector().warnings(&config.own).await) };
            let hide = |it: Finding| Finding::new(it.name, config.secrets.hide(&it.message));
            checked.warnings.extend(bounded(asking).await.into_iter().flatten().map(hide));
        }
        checked
    }

    pub fn tasks_count(&self, config: &Properties) -> Result<usize, Error> {
        let (config, _) = self.0.read(config)?;
        let tasks_max = usize::try_from(config.common.number(TASKS_MAX)).unwrap_or(1);
        let count = catch_unwind(AssertUnwindSafe(|| match &config.plugin {
            Plugin::Source(source) => source.tasks(&config.own, tasks_max),
            Plugin::Sink(sink) => sink.tasks(&config.own, tasks_max),
        }));
        let count = count.map_err(|panic| hide_error(&config.secrets, &panicked(&*panic)))?;
        Ok(count.clamp(1, tasks_max))
    }

    pub fn spawn(
        &self,
        mut spec: TaskSpec,
        events: mpsc::UnboundedSender<TaskEvent>,
    ) -> TaskHandle {
        spec.config.insert(NAME.name.to_owned(), spec.connector.clone());
        let (connector, task) = (spec.connector.clone(), spec.task);
        let span = tracing::info_span!("task", connector, task);
        let status = Arc::new(Status { connector, task, ..Status::default() });
        let mut statuses = self.0.statuses.lock();
        statuses.retain(|it| it.strong_count() > 0);
        statuses.push(Arc::downgrade(&status));
        let asked = if spec.is_paused { Target::Pause } else { Target::Run };
        let (sender, target) = watch::channel(Targets { asked, allowed: Target::Run });
        let (shared, targets) = (Arc::clone(&self.0), sender.clone());
        let guard = Guard::new(&shared.authorizer, spec.author.clone());
        let task =
            Task { spec, shared, status: Arc::clone(&status), events, guard, targets, target };
        tokio::spawn(task.run().instrument(span).boxed());
        TaskHandle { target: sender, status, stop_timeout: self.0.worker.stop_timeout }
    }

    /// Ends the transactions of a source's first `tasks` tasks, and keeps those tasks from writing more.
    ///
    /// It logs in as the worker's own producers do, because the connector's config may be gone or broken.
    pub async fn fence(&self, connector: &str, tasks: usize) -> Result<(), Error> {
        let (worker, mut checked) = (&self.0.worker, Checked::default());
        let clients = Clients::new(worker, &Properties::new(), true, &mut checked);
        let clients = &clients.ok_or_else(|| Error::fatal(joined(&checked.errors)))?;
        let fence = |task| async move {
            let id = transactions::id(&self.0, connector, task);
            clients.transactional(format!("connector-fencing-{connector}"), id).await.map(drop)
        };
        let fences = stream::iter(0..tasks).map(fence).buffer_unordered(FENCES_AT_ONCE);
        fences.try_collect().await.map_err(|error| hide_error(&worker.secrets, &error))
    }

    /// Pairs of a partition and its offset, in the JSON of Java's REST API.
    pub async fn offsets(
        &self,
        name: &str,
        config: &Properties,
    ) -> Result<Vec<(Json, Json)>, OffsetsError> {
        let config = self.named(name, config)?;
        let rows = match config.clients.group() {
            Some((group, admin)) => group::list(&admin, group).await,
            None => self.0.store.read(name).await.map(|offsets| {
                offsets.into_iter().map(|(partition, offset)| (partition.json(), offset)).collect()
            }),
        };
        Ok(rows.map_err(|error| hide_error(&config.secrets, &error))?)
    }

    /// Changes the offsets of a stopped connector. `None` resets one partition, or all.
    pub async fn alter_offsets(
        &self,
        name: &str,
        config: &Properties,
        rows: Option<Vec<(Json, Option<Json>)>>,
    ) -> Result<(), OffsetsError> {
        let config = self.named(name, config)?;
        let altered = match &config.plugin {
            Plugin::Source(source) => {
                let offsets = rows.map(|rows| source_offsets(&config, &**source, rows));
                self.alter_source(name, offsets.transpose()?).await
            }
            Plugin::Sink(sink) => {
                let changes = rows.as_deref().map(group::parse).transpose()?;
                let alter = async {
                    bounded(self.take_over_for_offsets(&config)).await?;
                    let (group, admin) = config.clients.sink_group()?;
                    let topics = sink::topics(&config);
                    let inherited = inherited::Inherited::find(&admin, &group, topics).await?;
                    let reader = positions::reader(&admin, &group, inherited.as_ref());
                    // The group comes first, because it refuses while a task still runs.
                    group::alter(&admin, &group, changes.as_ref()).await?;
                    bounded(sink.alter_positions(&config.own, name, &reader, changes.as_ref()))
                        .await
                };
                alter.await
            }
        };
        Ok(altered.map_err(|error| hide_error(&config.secrets, &error))?)
    }

    async fn alter_source(&self, name: &str, offsets: Option<Offsets>) -> Result<(), Error> {
        // The write needs the keys that the topic has.
        let stored = self.0.store.read(name).await;
        let offsets = match (offsets, stored) {
            (_, Err(error)) if error.is_transient() => return Err(error),
            (Some(offsets), _) => offsets,
            (None, stored) => stored?.into_keys().map(|it| (it, Json::Null)).collect(),
        };
        self.0.store.write(name, &offsets).await
    }

    fn named(&self, name: &str, config: &Properties) -> Result<ConnectorConfig, Error> {
        let mut config = config.clone();
        config.insert(NAME.name.to_owned(), name.to_owned());
        Ok(self.0.read(&config)?.0)
    }

    /// Adds the figures of this worker's tasks.
    pub fn add_metrics(&self, page: &mut Page) {
        let statuses = self.0.statuses.lock().clone();
        let mut tasks: Vec<_> = statuses.iter().rev().filter_map(Weak::upgrade).collect();
        // A task that is still stopping gives way to its successor.
        tasks.sort_by_key(|it| (it.connector.clone(), it.task));
        tasks.dedup_by_key(|it| (it.connector.clone(), it.task));
        metrics::add(&tasks, self.0.budget.used_bytes(), page);
    }
}

/// A call of a connector outside its tasks.
async fn bounded<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(CALL_TIME_MAX, guarded(call)).await.unwrap_or_else(|_| {
        let seconds = CALL_TIME_MAX.as_secs();
        Err(Error::transient(format_args!("the connector has not answered in {seconds} seconds")))
    })
}

fn source_offsets(
    config: &ConnectorConfig,
    source: &dyn Source,
    rows: Vec<(Json, Option<Json>)>,
) -> Result<Offsets, OffsetsError> {
    let row = |(partition, offset): (Json, Option<Json>)| {
        let offset = offset.unwrap_or_default();
        check_flat(&partition).and(check_flat(&offset)).map_err(Error::fatal)?;
        if !offset.is_null() {
            let check = AssertUnwindSafe(|| source.check_offset(&config.own, &partition, &offset));
            catch_unwind(check).map_err(|panic| panicked(&*panic))??;
        }
        Ok((Partition::new(&partition), offset))
    };
    let offsets: Result<Offsets, Error> = rows.into_iter().map(row).collect();
    offsets.map_err(|error| OffsetsError::Invalid(config.secrets.hide(&error.to_string())))
}
