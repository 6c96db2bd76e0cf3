//! The REST API of Kafka Connect. Each worker answers reads itself, and brings a change to the leader.
//!
//! `route` names the paths, and `permissions` says who may use them. `connectors`, `status`, `plugins` and `loggers` answer
//! them, and `answer` has the forms of the answers. `secrets` keeps passwords out of them. `catalog` serves Iceberg's
//! protocol on the same port.

mod answer;
mod catalog;
mod connectors;
mod lines;
mod loggers;
mod memory;
mod permissions;
mod plugins;
mod replay;
mod route;
mod secrets;
mod status;
mod take_over;
mod verify;

pub(crate) use catalog::CatalogApi;
pub(crate) use loggers::Loggers;
pub use permissions::ROUTES;

use crate::herder::Herder;
use crate::iceberg::TableMetrics;
use crate::task::Runtime;
use answer::{Outcome, Refusal, error_answer, json_answer};
use axum::Router;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use headwater_connector::json;
use headwater_http::{Forwarder, Permissions, Principal, Service, is_forwarded};
use route::Route;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The version of Kafka Connect whose API this is. Tools choose their requests by it.
const API_VERSION: &str = "4.4.0";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A change is tried again for so long while the leader cannot be reached.
const RETRY_TIME_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The time for the leader's answer. It covers a validation and a write.
const FORWARD_TIME_MAX: Duration = Duration::from_secs(80);
/// `/health` waits so long for the end of a rebalance.
const HEALTH_TIME_MAX: Duration = Duration::from_secs(10);

/// A worker asks so many databases for their tables at once. Further requests wait.
const DESCRIPTIONS_MAX: usize = 4;

/// A worker marks its answer to a forwarded change with this header if it does not lead.
const NOT_MADE: &str = "x-change-not-made";

struct Api {
    herder: Herder,
    runtime: Runtime,
    forwarder: Forwarder,
    cluster_id: String,
    loggers: Option<Loggers>,
    tables: TableMetrics,
    catalog: Option<CatalogApi>,
    /// A patch reads a config and then writes it, so two at once would lose one.
    patches: tokio::sync::Mutex<()>,
    descriptions: tokio::sync::Semaphore,
    verifications: Arc<tokio::sync::Semaphore>,
    replays: Arc<tokio::sync::Semaphore>,
    take_overs: Arc<tokio::sync::Semaphore>,
}

pub(crate) fn service(
    herder: Herder,
    runtime: Runtime,
    forwarder: Forwarder,
    cluster_id: String,
    loggers: Option<Loggers>,
    tables: TableMetrics,
    catalog: Option<CatalogApi>,
) -> Service {
    let authorizer = runtime.authorizer().clone();
    let api = Arc::new(Api {
        herder,
        runtime,
        forwarder,
        cluster_id,
        loggers,
        tables,
        catalog,
        patches: Default::default(),
        descriptions: tokio::sync::Semaphore::new(DESCRIPTIONS_MAX),
        verifications: Arc::new(tokio::sync::Semaphore::new(verify::VERIFICATIONS_MAX)),
        replays: Arc::new(tokio::sync::Semaphore::new(replay::REPLAYS_MAX)),
        take_overs: Arc::new(tokio::sync::Semaphore::new(take_over::TAKE_OVERS_MAX)),
    });
    let (for_ready, for_metrics, herder) = (api.clone(), api.clone(), api.herder.clone());
    let for_holders = herder.clone();
    let handle = move |request: Request| {
        let api = api.clone();
        async move { api.handle(request).await.unwrap_or_else(Refusal::into_response) }
    };
    Service::new("connect", Router::new().fallback(handle))
        .ready(move || for_ready.herder.health())
        .metrics(move |out| out.push_str(&for_metrics.metrics().to_string()))
        .errors(error_answer)
        .errors_below(catalog::PREFIX, catalog::error_answer)
        .with_state(herder.budget(), move || herder.used_bytes(), move || for_holders.holders())
        .with_estimate(memory::estimate)
        .guarded(authorizer, ROUTES)
}

/// The answer after which the forwarding worker tries again.
fn not_made(mut response: Response) -> Response {
    response.headers_mut().insert(NOT_MADE, HeaderValue::from_static("true"));
    response
}

/// The caller, if ACLs limit what the caller may do.
fn limited(caller: &Permissions) -> Option<Principal> {
    caller.is_enforced().then(|| caller.principal().clone())
}

impl Api {
    async fn handle(&self, request: Request) -> Outcome {
        let (parts, body) = request.into_parts();
        let caller = parts.extensions.get::<Permissions>();
        let caller = caller.ok_or_else(|| Refusal::failed("The caller is unknown"))?;
        if parts.uri.path().starts_with(catalog::PREFIX) {
            return Ok(catalog::answer(self.catalog.as_ref(), caller, &parts).await);
        }
        // The server has read the body, within its limit.
        let body = axum::body::to_bytes(body, usize::MAX).await.map_err(Refusal::malformed)?;
        let route = Route::new(&parts.method, &parts.uri)?;
        let text = str::from_utf8(&body).map_err(|_| Refusal::malformed("it is not UTF-8"))?;
        let text = text.trim_start_matches('\u{feff}');
        if !self.herder.peers().admits(&parts).await {
            let reason = "The worker that has forwarded this request is not in this group.";
            return Ok(not_made(error_answer(StatusCode::CONFLICT, reason)));
        }
        let deadline = Instant::now() + RETRY_TIME_MAX;
        loop {
            let (leader, config) = match self.answer(caller, &route, text).await {
                Err(Refusal::NotLeader(leader)) => (leader, None),
                Err(Refusal::NotLeaderFor(leader, config)) => (leader, Some(config)),
                outcome => return outcome,
            };
            if is_forwarded(&parts) {
                return Ok(not_made(Refusal::NotLeader(leader).into_response()));
            }
            let has_config = config.is_some();
            match self.forward(&leader, &parts, config.unwrap_or_else(|| body.clone())).await {
                Ok(response) if has_config => return self.masked_answer(response).await,
                Ok(response) => return Ok(response),
                Err(refusal) if Instant::now() >= deadline => return Err(refusal),
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// An error means that the change was surely not made.
    async fn forward(&self, leader: &str, parts: &Parts, body: Bytes) -> Outcome {
        let (base, parts) = (leader.trim_end_matches('/'), self.herder.peers().as_sender(parts));
        match self.forwarder.forward(base, &parts, body, FORWARD_TIME_MAX).await {
            Ok(response) if response.headers().contains_key(NOT_MADE) => {
                Err(Refusal::NotLeader(leader.to_owned()))
            }
            Ok(response) => {
                // The caller's next read here sees its own change.
                self.herder.catch_up().await;
                Ok(response)
            }
            Err(error) if error.is_unsent() => Err(Refusal::failed(format_args!(
                "{error}. Check the leader's rest.advertised.host.name."
            ))),
            Err(error) => {
                Ok(Refusal::failed(format_args!("{error}. It may have taken effect."))
                    .into_response())
            }
        }
    }

    async fn answer(&self, caller: &Permissions, route: &Route, body: &str) -> Outcome {
        match route {
            Route::Root => answer::ok(&json!({
                "version": API_VERSION,
                "commit": format!("headwater-{VERSION}"),
                "kafka_cluster_id": self.cluster_id,
            })),
            Route::Health => Ok(self.health().await),
            Route::List { expand } => answer::ok(&self.list(caller, expand)),
            Route::Create => self.create(caller, body).await,
            Route::Connector(name, action) => self.act(caller, name, *action, body).await,
            Route::Plugins { connectors_only } => answer::ok(&self.plugins(*connectors_only)),
            Route::PluginSettings(class) => answer::ok(&self.plugin_settings(class)?),
            Route::Validate(class) => answer::ok(&self.validate(caller, class, body).await?),
            Route::Loggers => answer::ok(&self.loggers()?.list()),
            Route::Logger(name) => answer::ok(&self.loggers()?.get(name)?),
            Route::SetLogger { is_cluster: true, .. } => {
                Err(Refusal::invalid("scope=cluster is not supported: ask each worker"))
            }
            Route::SetLogger { name, .. } => answer::ok(&self.loggers()?.set(name, body)?),
        }
    }

    fn loggers(&self) -> Result<&Loggers, Refusal> {
        let reason = "This worker shares its log with other parts, so it cannot change the level";
        self.loggers.as_ref().ok_or_else(|| Refusal::missing(reason))
    }

    async fn health(&self) -> Response {
        let deadline = Instant::now() + HEALTH_TIME_MAX;
        while self.herder.health().is_err() && Instant::now() < deadline {
            sleep(RETRY_PAUSE).await;
        }
        let (code, status, message) = match self.herder.health() {
            Ok(()) => (StatusCode::OK, "healthy", "The worker is ready.".to_owned()),
            Err(reason) => (StatusCode::INTERNAL_SERVER_ERROR, "unhealthy", reason),
        };
        json_answer(code, &json!({"status": status, "message": message}))
    }
}
