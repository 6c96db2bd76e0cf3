//! A worker: its connectors, its start and its stop.

use crate::builtin::{FileSink, FileSource, Generator};
use crate::config::{Mode, WorkerConfig, joined};
use crate::connector_config::Checked;
use crate::herder::{Crew, Herder, Submission, TargetState};
use crate::iceberg::{Life, TableMetrics, Tables, WAREHOUSE, check_stopped_tables};
use crate::offsets::OffsetFile;
use crate::plugins::Plugins;
use crate::rest::{CatalogApi, Loggers};
use crate::task::{Environment, Runtime};
use futures_util::FutureExt;
use headwater_client::AdminClient;
use headwater_client::admin::DescribeCluster;
use headwater_client::internal::BoxFuture;
use headwater_connector::internal::Warehouse;
use headwater_connector::{Definition, Finding, Properties, Sink, Source};
use headwater_http::{Server, StartError};
use headwater_state_topic::ReadOnly;
use std::fmt;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A [`Source`] or a [`Sink`]. The compiler chooses `Kind`.
pub trait AnyConnector<Kind: ?Sized> {
    /// Does the work of [`Worker::with`].
    fn add_to(self, worker: &mut Worker);
}

impl<T: Source> AnyConnector<dyn Source> for T {
    fn add_to(self, worker: &mut Worker) {
        worker.plugins.add_source(Arc::new(self));
    }
}

impl<T: Sink> AnyConnector<dyn Sink> for T {
    fn add_to(self, worker: &mut Worker) {
        worker.plugins.add_sink(Arc::new(self));
    }
}

/// A worker that has not started. It has the file connectors and the generator of sample data.
#[must_use]
pub struct Worker {
    config: WorkerConfig,
    pub(crate) plugins: Plugins,
    connectors: Vec<(Properties, Option<TargetState>)>,
    loggers: Option<Loggers>,
}

impl Worker {
    /// A worker with these settings.
    pub fn new(config: WorkerConfig) -> Self {
        let (source, sink) = (
            FileSource::new(config.file_folders.clone()),
            FileSink::new(config.file_folders.clone()),
        );
        let worker =
            Self { config, plugins: Plugins::default(), connectors: Vec::new(), loggers: None };
        worker.with(source).with(sink).with(Generator)
    }

    /// Adds a kind of source or sink. All workers of a group need the same kinds.
    pub fn with<Kind: ?Sized>(mut self, connector: impl AnyConnector<Kind>) -> Self {
        connector.add_to(&mut self);
        self
    }

    /// A standalone worker creates this connector when it starts. The config needs a `name`.
    pub fn connector(mut self, config: Properties) -> Self {
        self.connectors.push((config, None));
        self
    }

    /// The same for the content of a file, with its `initial_state`.
    pub fn definition(mut self, definition: Definition) -> Self {
        let state = match definition.initial_state.as_deref() {
            Some("PAUSED") => Some(TargetState::Paused),
            Some("STOPPED") => Some(TargetState::Stopped),
            _ => None,
        };
        self.connectors.push((definition.config, state));
        self
    }

    /// Serves `/admin/loggers`. The functions read and replace the program's log filter, which has the form
    /// `info,headwater_connect=debug`.
    pub fn log_filter(
        self,
        read: impl Fn() -> String + Send + Sync + 'static,
        apply: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        Self { loggers: Some(Loggers::new(read, apply)), ..self }
    }

    /// Checks a connector's config without the network, and gives the warnings. The REST API also refuses a
    /// new config for a warning with [`Finding::is_ineffective`].
    ///
    /// # Errors
    /// All that is wrong with the config.
    pub fn check(&self, config: &Properties) -> Result<Vec<Finding>, Vec<Finding>> {
        let checked = self.checked(config)?;
        if checked.errors.is_empty() { Ok(checked.warnings) } else { Err(checked.errors) }
    }

    pub(crate) fn checked(&self, config: &Properties) -> Result<Checked, Vec<Finding>> {
        let worker = Environment::new(&self.config)?;
        Ok(crate::connector_config::read(&worker, &self.plugins, config).0)
    }

    /// Checks the worker's settings for its tasks and its offset file, as a start does. It gives the warnings.
    pub fn check_clients(&self) -> Result<Vec<String>, String> {
        Ok(self.client_findings()?.iter().map(Finding::to_string).collect())
    }

    pub(crate) fn client_findings(&self) -> Result<Vec<Finding>, String> {
        let worker = Environment::new(&self.config).map_err(|it| joined(&it))?;
        if let Mode::Standalone { offset_file } = &self.config.mode {
            OffsetFile::check(offset_file).map_err(|it| it.to_string())?;
        }
        self.open_warehouse()?;
        worker.check_defaults()
    }

    fn open_warehouse(&self) -> Result<Option<Arc<dyn Warehouse>>, String> {
        let Some(tables) = &self.config.tables else { return Ok(None) };
        let opened = tables.catalog.open(&self.plugins);
        opened.map_err(|it| format!("{WAREHOUSE}: {}", self.config.all_secrets().hide(&it)))
    }

    /// Runs until Ctrl-C or SIGTERM, and then stops cleanly.
    ///
    /// # Errors
    /// As [`Self::start`] and [`RunningWorker::failed`].
    pub async fn run(self) -> Result<(), StartError> {
        let mut signal = std::pin::pin!(stop_signal());
        let worker = tokio::select! {
            biased;
            heard = &mut signal => return heard.map_err(StartError::permanent),
            worker = self.start() => worker?,
        };
        let outcome = tokio::select! {
            heard = signal => heard.map_err(StartError::permanent),
            error = worker.failed() => Err(error),
        };
        worker.shutdown().await;
        outcome
    }

    /// Loads the stored connectors, joins the group and serves the REST API.
    ///
    /// While a mirror keeps one of the worker's topics read-only, it waits for the cut-over.
    ///
    /// # Errors
    /// The port is in use, a topic is unsuitable, the group has Java's workers, or the cluster does not answer or
    /// refuses the worker.
    pub async fn start(self) -> Result<RunningWorker, StartError> {
        self.boxed_start().await
    }

    /// Compiles the future once, in this crate.
    #[inline(never)]
    fn boxed_start(self) -> BoxFuture<'static, Result<RunningWorker, StartError>> {
        Box::pin(self.launch())
    }

    async fn launch(self) -> Result<RunningWorker, StartError> {
        let warehouse = self.open_warehouse().map_err(StartError::permanent)?;
        let Self { mut config, plugins, connectors, loggers } = self;
        if !connectors.is_empty() && !config.is_standalone() {
            let rule = "only a standalone worker creates connectors at its start; use the REST API, \
                        or set offset.storage.file.filename";
            return Err(StartError::new(rule, true));
        }
        let server = Server::bind(config.http.clone()).await.map_err(StartError::permanent)?;
        let advertised = &config.advertised;
        let mut own = server.advertised(advertised.host.as_deref(), advertised.scheme.as_deref());
        own.port = advertised.port.unwrap_or(own.port);
        let url = server.urls().first().unwrap_or(&own).reachable().to_string();

        let admin = AdminClient::on(config.connect.client());
        let cluster = admin.describe_cluster(DescribeCluster::default()).await;
        let cluster = cluster.map_err(|error| {
            let cure = error.remedy().map(|it| format!("; {it}")).unwrap_or_default();
            StartError::new(format_args!("{error}{cure}"), !error.is_unreachable())
        })?;
        let writable =
            identify_warehouse(&mut config, &plugins, cluster.cluster_id.as_deref()).await;
        let writable =
            writable.map_err(|it| StartError::permanent(format_args!("{WAREHOUSE}: {it}")))?;
        if let Mode::Distributed { config: configs, offset, status } = &config.mode {
            let topics = [configs, offset, status].map(|spec| spec.name().to_owned());
            let found = ReadOnly::find(&admin, &topics).await;
            if let Some(read_only) = found.map_err(|error| StartError::new(error, false))? {
                read_only.wait(&admin, &topics).await;
            }
        }
        let runtime = Runtime::start(&config, plugins).await?;
        let cluster_id = cluster.cluster_id.filter(|id| !id.is_empty()).ok_or_else(|| {
            StartError::new("the brokers name no cluster id, so the cluster may be a drill", false)
        })?;
        let (crew, herder) = Crew::start(&config, runtime.clone(), &own, &cluster_id).await?;
        // As in Java, an empty `admin.listeners` turns these paths off. The config refuses any other value.
        let loggers = loggers.filter(|_| !config.properties.contains_key("admin.listeners"));
        let (forwarder, metrics) = (server.forwarder(), TableMetrics::default());
        let tables = Tables::new(&config, herder.clone(), metrics.clone());
        let catalog = warehouse.and_then(|it| CatalogApi::new(&config, it, herder.clone()));
        let service = crate::rest::service(
            herder.clone(),
            runtime.clone(),
            forwarder,
            cluster_id,
            loggers,
            metrics,
            catalog,
        );
        let ((stop, stopped), mut serving) = (oneshot::channel(), JoinSet::new());
        serving.spawn(server.serve(service, async { drop(stopped.await) }));

        let mut worker = RunningWorker { url, herder, crew, stop, serving, tables: JoinSet::new() };
        if let Err(error) = worker.begin(&config, connectors).await {
            worker.shutdown().await;
            return Err(error);
        }
        if let Some(tables) = tables {
            worker.tables.spawn(tables.run().boxed());
        }
        if let Some((rules, warehouse)) = config.tables.as_ref().zip(writable) {
            let admin = AdminClient::on(config.connect.client().with_own_connections());
            let (catalog, herder) = (rules.catalog.clone(), worker.herder.clone());
            worker.tables.spawn(Life { catalog, warehouse, admin, herder }.run().boxed());
            worker.tables.spawn(check_stopped_tables(worker.herder.clone(), runtime).boxed());
        }
        let connectors = worker.herder.connectors().len();
        tracing::info!(url = worker.url, connectors, "the worker has started");
        Ok(worker)
    }
}

/// Gives the built-in catalog, if the worker may write there.
async fn identify_warehouse(
    config: &mut WorkerConfig,
    plugins: &Plugins,
    cluster_id: Option<&str>,
) -> Result<Option<Arc<dyn Warehouse>>, String> {
    let (is_standalone, secrets) = (config.is_standalone(), config.all_secrets());
    let Some(tables) = &mut config.tables else { return Ok(None) };
    let bootstrap = config.properties.get("bootstrap.servers").map_or("", String::as_str);
    tables.catalog.identify(cluster_id, bootstrap, is_standalone).await?;
    let opened = tables.catalog.open(plugins).map_err(|it| secrets.hide(&it))?;
    Ok(opened.filter(|_| !tables.catalog.is_read_only()))
}

async fn stop_signal() -> std::io::Result<()> {
    #[cfg(unix)]
    {
        let mut terminate =
            tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        tokio::select! {
            _ = terminate.recv() => Ok(()),
            heard = tokio::signal::ctrl_c() => heard,
        }
    }
    #[cfg(not(unix))]
    tokio::signal::ctrl_c().await
}

/// A worker in this process. If it is dropped, it ends without handing its tasks over.
pub struct RunningWorker {
    url: String,
    herder: Herder,
    crew: Crew,
    stop: oneshot::Sender<()>,
    serving: JoinSet<()>,
    tables: JoinSet<()>,
}

impl RunningWorker {
    async fn begin(
        &mut self,
        config: &WorkerConfig,
        connectors: Vec<(Properties, Option<TargetState>)>,
    ) -> Result<(), StartError> {
        let patience = config.timers.rebalance + config.timers.session * 2;
        timeout(patience, self.crew.joined()).await.map_err(|_| {
            StartError::new(
                format_args!("group {} has not taken the worker in", config.group_id),
                false,
            )
        })??;
        for (connector, state) in connectors {
            let name = connector.get("name").map(|it| it.trim().to_owned()).unwrap_or_default();
            let created = self.herder.put(&name, connector, None, Submission::File, state).await;
            created
                .map_err(|it| StartError::new(format_args!("connector '{name}': {it}"), true))?;
        }
        Ok(())
    }

    /// The URL of its first listener, for a client on this machine.
    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// Whether this worker makes the changes now.
    pub fn is_leader(&self) -> bool {
        self.herder.is_leader()
    }

    /// Waits until the worker cannot follow its config topic or its status topic any more. A new worker must then
    /// load them again. An outage of the brokers is no such failure.
    ///
    /// It also ends, with a permanent error, if exactly-once is enabled and the cluster allows no transactions.
    pub async fn failed(&self) -> StartError {
        self.crew.failed().await
    }

    /// Answers the requests under way, lets the tasks store their offsets, and hands them to the other workers.
    pub async fn shutdown(mut self) {
        self.tables.shutdown().await;
        drop(self.stop);
        self.serving.join_next().await;
        self.crew.shutdown().await;
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("config", &self.config)
            .field("plugins", &self.plugins)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for RunningWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunningWorker").field("url", &self.url).finish_non_exhaustive()
    }
}
