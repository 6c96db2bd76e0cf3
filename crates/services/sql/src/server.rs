//! A running server: its start and its stop.

use crate::budgets::{self, Budgets};
use crate::catalogue::Catalogue;
use crate::config::{LogConfig, SqlConfig};
use crate::limits::{
    REGISTRY_STALL_MAX, RESTART_PAUSE_MAX, RESTART_PAUSE_MIN, SCANS_MAX, SERVICE_TIME_MAX,
    STOP_TIME_MAX, UNLOCK_TIME_MAX,
};
use crate::log::{self, Line, ProcessingLog};
use crate::persistent::{self, Queries};
use crate::refusal::Outcome;
use crate::registry::{self, Remote};
use crate::shared::Shared;
use crate::{access, api, statements, topics};
use futures_util::FutureExt;
use headwater_client::AdminClient;
use headwater_client::admin::{DescribeCluster, NewTopic};
use headwater_client::internal::{BoxFuture, ExponentialBackoff};
use headwater_http::{Authorizer, Server, StartError};
use headwater_producer::{Producer, ProducerConfig};
use headwater_sql_plan::pull::PlanCache;
use headwater_state_topic::ReadOnly;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// A SQL server in this process. If it is dropped, it ends as in a crash.
pub struct SqlServer {
    url: String,
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    /// It ends after `stop`.
    http: JoinSet<()>,
    chores: JoinSet<()>,
}

impl SqlServer {
    /// Loads the catalog, starts its queries, and serves.
    ///
    /// While a mirror keeps the catalog's topic read-only, it waits for the cut-over.
    ///
    /// # Errors
    /// The port or the state folder is in use, or the cluster does not answer or refuses the server.
    pub async fn start(config: SqlConfig) -> Result<Self, StartError> {
        Self::boxed_start(config).await
    }

    /// Compiles the future once, in this crate.
    #[inline(never)]
    fn boxed_start(config: SqlConfig) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::launch(config))
    }

    async fn launch(config: SqlConfig) -> Result<Self, StartError> {
        let server = Server::bind(config.http.clone()).await.map_err(StartError::permanent)?;
        let own = server.advertised(config.host_name.as_deref(), None);
        let url = server.urls().first().unwrap_or(&own).reachable().to_string();
        let (scheme, address) = config.advertised.clone().unwrap_or_else(|| {
            let address = headwater_client::Address { host: own.host.clone(), port: own.port };
            (own.scheme.to_owned(), address.to_string())
        });
        let link = registry::link(config.registry.clone()).map_err(StartError::permanent)?;
        let queries = Queries::new(&config, Remote::shared(&link, REGISTRY_STALL_MAX));
        let queries = queries.map_err(StartError::permanent)?;
        let client = config.cluster.client();
        let admin = AdminClient::on(client.clone());
        let catalogue = open_catalogue(&config, &admin).await?;
        queries.sweep(&catalogue.now());
        let new_producer = || {
            let usual = ProducerConfig::new("");
            let buffer_bytes = budgets::producer_bytes(&usual);
            let settings = ProducerConfig { linger: Duration::ZERO, buffer_bytes, ..usual };
            Producer::on(client.with_own_connections(), settings).map_err(StartError::permanent)
        };
        let (producer, log_producer) = (new_producer()?, new_producer()?);
        // A refresh of its metadata would recreate a topic that `DROP ... DELETE TOPIC` has deleted.
        producer.disable_topic_creation();
        let cluster = admin.describe_cluster(DescribeCluster::default()).await;
        let cluster = cluster.map_err(|error| StartError::new(error, false))?;
        let (stop, stopping) = watch::channel(false);
        let (log, lines) = ProcessingLog::new(&config.log);
        let shared = Arc::new(Shared {
            authorizer: Authorizer::new(access::SERVICE, admin.clone(), &config.http),
            budgets: Budgets::new(&config),
            config,
            admin,
            producer,
            log_producer,
            cluster_id: cluster.cluster_id.unwrap_or_default(),
            catalogue,
            queries,
            pushes: Default::default(),
            plans: PlanCache::within(budgets::plans_bytes_max()),
            scans: Arc::new(Semaphore::new(SCANS_MAX)),
            commands: Default::default(),
            setting_warnings: Default::default(),
            log,
            registry: Remote::shared(&link, SERVICE_TIME_MAX),
            forwarder: server.forwarder(),
            scheme,
            address,
            stopping,
        });
        // From here on, a caller that drops this future also ends the queries.
        let mut own = Self {
            url,
            shared: Arc::clone(&shared),
            stop,
            http: JoinSet::new(),
            chores: JoinSet::new(),
        };
        let Self { url, http, chores, .. } = &mut own;
        chores.spawn(persistent::follow(Arc::clone(&shared)).boxed());
        chores.spawn(persistent::clean_up(Arc::clone(&shared)).boxed());
        chores.spawn(persistent::renew_paused(Arc::clone(&shared)).boxed());
        chores.spawn(write_log(Arc::clone(&shared), prepare_log(&shared).await, lines).boxed());
        let (service, watched) = (api::service(&shared), Arc::clone(&shared));
        http.spawn(server.serve(service, async move { watched.stopped().await }));
        let content = shared.catalogue.now();
        for (key, reason) in content.catalog.damaged() {
            tracing::warn!(key, reason, "an object of the catalog is damaged");
        }
        tracing::info!(url, queries = content.runs.len(), "the SQL server has loaded its catalog");
        Ok(own)
    }

    /// The URL of its first listener, for a client on this machine.
    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// Waits until the server cannot follow its catalog any more. A new server must then load it again.
    pub async fn failed(&self) -> StartError {
        StartError::new(self.shared.catalogue.failed().await, false)
    }

    /// Ends the requests, commits the work of the queries, and hands their partitions to the other servers. Then another
    /// server can use the state folder.
    pub async fn shutdown(mut self) {
        self.stop.send_replace(true);
        let ended = async {
            while self.http.join_next().await.is_some() {}
            self.shared.queries.close().await;
            self.chores.shutdown().await;
            self.shared.producer.flush().await;
            self.shared.log_producer.flush().await;
        };
        if timeout(STOP_TIME_MAX, ended).await.is_err() {
            tracing::warn!("the SQL server stops before its last commit has ended");
        }
        self.shared.catalogue.close().await;
        // A thread that starts a query or ends an answer may run on for a moment.
        let dropped = self.shared.queries.dropped();
        drop(self);
        if timeout(UNLOCK_TIME_MAX, dropped).await.is_err() {
            tracing::warn!("the SQL server stops while its state directory is still locked");
        }
    }
}

/// While a mirror keeps the catalog's topic read-only, it waits for the cut-over.
async fn open_catalogue(config: &SqlConfig, admin: &AdminClient) -> Result<Catalogue, StartError> {
    loop {
        let catalogue = Catalogue::open(config).await;
        let catalogue = catalogue.map_err(|error| StartError::new(&error, !error.is_timeout()))?;
        let topics = [catalogue.topic_name().to_owned()];
        let found = ReadOnly::find(admin, &topics).await;
        let Some(read_only) = found.map_err(|error| StartError::new(error, false))? else {
            return Ok(catalogue);
        };
        // The mirror may replace the topic meanwhile.
        drop(catalogue);
        read_only.wait(admin, &topics).await;
    }
}

/// Writes the processing log once it is prepared. An earlier write would create the topic without its configured replicas.
async fn write_log(
    shared: Arc<Shared>,
    mut prepared: Outcome<Option<String>>,
    lines: mpsc::Receiver<Line>,
) {
    let mut backoff = ExponentialBackoff::new(RESTART_PAUSE_MIN, RESTART_PAUSE_MAX);
    let topic = loop {
        match prepared {
            Ok(topic) => break topic,
            Err(error) => tracing::warn!(%error, "the server cannot create the processing log yet"),
        }
        sleep(backoff.next_pause()).await;
        prepared = prepare_log(&shared).await;
    };
    log::write(lines, topic.map(|topic| (shared.log_producer.clone(), topic))).await;
}

/// Creates the topic and the stream of the processing log. Gives the topic, if it exists.
async fn prepare_log(shared: &Arc<Shared>) -> Outcome<Option<String>> {
    let LogConfig { topic, creates_topic, partitions, replicas, stream, .. } = &shared.config.log;
    if topics::find(&shared.admin, vec![topic.clone()]).await?.is_empty() {
        if !creates_topic {
            return Ok(None);
        }
        let (partitions, replication_factor) = (Some(*partitions), *replicas);
        let new = NewTopic { partitions, replication_factor, ..Default::default() };
        let new = headwater_state_topic::fit_to_rules(&shared.admin, topic, new).await;
        topics::create(&shared.admin, topic, new).await?;
    }
    if let Some(stream) = stream
        && let Err(error) = statements::create_once(shared, &log::statement(stream, topic)).await
    {
        if error.is_unavailable() {
            return Err(error);
        }
        tracing::warn!(%error, "the server cannot create the stream of the processing log");
    }
    Ok(Some(topic.clone()))
}

impl Drop for SqlServer {
    fn drop(&mut self) {
        self.shared.queries.abort();
    }
}

impl fmt::Debug for SqlServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlServer").field("url", &self.url).finish_non_exhaustive()
    }
}
