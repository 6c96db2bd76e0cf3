//! Starts and stops the proxy, and holds the state that its handlers share.

use crate::config::RestConfig;
use crate::decode::Decoders;
use crate::encoders::Encoders;
use crate::limits::STOP_TIME_MAX;
use crate::refusal::Refusal;
use crate::routes::{ROUTES, router};
use crate::subjects::SubjectCache;
use crate::v2::{self, Instances};
use crate::v3;
use axum::response::IntoResponse;
use futures_util::FutureExt;
use headwater_client::AdminClient;
use headwater_client::admin::DescribeCluster;
use headwater_client::internal::{BoxFuture, Page};
use headwater_http::{Authorizer, Endpoint, Server, Service, StartError};
use headwater_producer::Producer;
use headwater_registry_client::formats::invalid_utf8_texts;
use headwater_settings::{Account, Budget, Pool};
use std::fmt;
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

const SERVICE: &str = "rest";

pub(crate) struct Shared {
    pub config: RestConfig,
    pub cluster_id: String,
    /// The listeners with their real ports.
    pub listeners: Vec<Endpoint>,
    /// The beginning of links, for a request that names no host.
    pub own_url: String,
    pub admin: AdminClient,
    pub authorizer: Authorizer,
    pub producer: Producer,
    pub encoders: Encoders,
    pub decoders: Decoders,
    pub subjects: SubjectCache,
    pub instances: Instances,
    /// One permit for each stream of records.
    pub readers: Arc<Semaphore>,
    /// The memory of the instances and the streams.
    pub consumers: Account,
    stopping: watch::Receiver<bool>,
}

impl Shared {
    /// Waits until the proxy begins to stop, or is dropped.
    pub async fn stopped(&self) {
        let _ = self.stopping.clone().wait_for(|is_stopping| *is_stopping).await;
    }
}

/// A REST proxy in this process. If it is dropped, it ends as in a crash.
pub struct RestProxy {
    url: String,
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    /// They end after `stop`.
    tasks: JoinSet<()>,
}

impl RestProxy {
    /// Asks the cluster for its id, and serves.
    ///
    /// # Errors
    /// The port is in use, or the cluster does not answer or refuses the proxy.
    pub async fn start(config: RestConfig) -> Result<Self, StartError> {
        Self::boxed_start(config).await
    }

    /// Compiles the future once, in this crate.
    #[inline(never)]
    fn boxed_start(config: RestConfig) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::launch(config))
    }

    async fn launch(config: RestConfig) -> Result<Self, StartError> {
        let server = Server::bind(config.http.clone()).await.map_err(StartError::permanent)?;
        let own = server.advertised(config.host_name.as_deref(), None);
        let url = server.urls().first().unwrap_or(&own).reachable().to_string();
        let admin = AdminClient::with_security(config.admin.1.clone(), config.admin.0.clone());
        let cluster = admin.describe_cluster(DescribeCluster::default()).await;
        let cluster = cluster.map_err(|error| StartError::new(error, false))?;
        let producer =
            Producer::with_security(config.producer.1.clone(), config.producer.0.clone());
        let (stop, stopping) = watch::channel(false);
        let shared = Arc::new(Shared {
            cluster_id: cluster.cluster_id.unwrap_or_default(),
            listeners: server.urls().to_vec(),
            own_url: config.advertised.clone().unwrap_or_else(|| own.to_string()),
            authorizer: Authorizer::new(SERVICE, admin.clone(), &config.http),
            admin,
            producer: producer.map_err(StartError::permanent)?,
            encoders: Encoders::default(),
            decoders: Decoders::new(&config),
            subjects: SubjectCache::default(),
            instances: Instances::default(),
            readers: Arc::new(Semaphore::new(config.readers_max)),
            consumers: Pool::of_process().account(Budget::RestConsumers),
            stopping,
            config,
        });
        let (mut tasks, watched) = (JoinSet::new(), Arc::clone(&shared));
        tasks.spawn(server.serve(service(&shared), async move { watched.stopped().await }));
        tasks.spawn(v2::expire(Arc::clone(&shared)).boxed());
        Ok(Self { url, shared, stop, tasks })
    }

    /// The URL of its first listener, for a client on this machine.
    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// Ends the requests, lets the consumer instances leave their groups, and sends the records that wait.
    pub async fn shutdown(mut self) {
        self.stop.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
        let consumers = timeout(STOP_TIME_MAX, self.shared.instances.close_all());
        let (left, sent) = tokio::join!(consumers, self.shared.producer.close(STOP_TIME_MAX));
        if left.is_err() {
            tracing::warn!("the REST proxy stops before all consumers have left their groups");
        }
        if let Err(error) = sent {
            tracing::warn!(%error, "the REST proxy stops with unacknowledged records");
        }
    }
}

fn service(shared: &Arc<Shared>) -> Service {
    let router = router(&shared.config)
        .fallback(async || Refusal::new(404, "HTTP 404 Not Found"))
        .method_not_allowed_fallback(async || Refusal::new(405, "HTTP 405 Method Not Allowed"));
    let (counted, of_consumers) = (Arc::clone(shared), Arc::clone(shared));
    Service::new(SERVICE, router.with_state(Arc::clone(shared)))
        .guarded(shared.authorizer.clone(), ROUTES)
        .in_pieces(v3::has_records)
        .with_account(shared.consumers.clone(), move || of_consumers.instances.holders())
        .with_estimate(crate::memory::estimate)
        .errors(|status, text| Refusal::of_server(status, text).into_response())
        .metrics(move |out| out.push_str(&metrics(&counted)))
}

fn metrics(shared: &Shared) -> String {
    let mut page = Page::default();
    page.add("headwater_rest_consumer_instances", &[], shared.instances.count());
    page.add(
        "headwater_rest_stream_readers",
        &[],
        shared.config.readers_max - shared.readers.available_permits(),
    );
    page.add("headwater_rest_invalid_utf8_texts_total", &[], invalid_utf8_texts());
    page.describe(include_str!("metrics.md"));
    format!("{page}{}", shared.producer.metrics())
}

impl fmt::Debug for RestProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RestProxy").field("url", &self.url).finish_non_exhaustive()
    }
}
