//! The admin port's routes and handlers.

use super::LogLevel;
use crate::shared::Shared;
use crate::{metrics, readiness};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{get, post};
use headwater_client::internal::METRICS_CONTENT_TYPE;
use headwater_node::{CompactError, Outbox};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::Semaphore;

/// The maximum size of a request body, which holds a topic name, a log level or a list of `target=level`.
const BODY_BYTES_MAX: usize = 4096;
/// A compaction request may name its target node in this header, as `CLUSTER_ID/NODE_ID`. Any other node then rejects
/// it.
const TARGET_NODE_HEADER: &str = "headwater-node";
const NOT_JOINED: &str = "the node has not joined its cluster yet\n";

type TextResponse = (StatusCode, String);

/// The state that the admin handlers share. Each semaphore lets one request of its kind iterate over the partitions at
/// a time, so a hung disk blocks at most one thread per kind.
#[derive(Clone)]
struct AdminState {
    shared: Arc<Shared>,
    log_level: LogLevel,
    /// Admits one request at a time among those that take partition locks.
    locking: Arc<Semaphore>,
    readiness: Arc<Semaphore>,
}

pub(super) fn router(shared: Arc<Shared>, log_level: LogLevel) -> Router {
    let methods = "GET, also PUT for /log-level, and only POST for /compact\n";
    let paths = "try /metrics, /healthz, /readyz, /log-level (GET, PUT) or POST /compact\n";
    let turn = || Arc::new(Semaphore::new(1));
    Router::new()
        .route("/metrics", get(all_metrics))
        .route("/healthz", get("ok\n"))
        .route("/readyz", get(ready))
        .route("/log-level", get(level).put(change_level))
        .route("/compact", post(request_compaction))
        .method_not_allowed_fallback((StatusCode::METHOD_NOT_ALLOWED, methods))
        .fallback((StatusCode::NOT_FOUND, paths))
        .with_state(AdminState { shared, log_level, locking: turn(), readiness: turn() })
}

async fn all_metrics(
    State(AdminState { shared, locking, .. }): State<AdminState>,
) -> impl IntoResponse {
    let page = run_blocking(&locking, move || text(StatusCode::OK, metrics::render(&shared))).await;
    ([(header::CONTENT_TYPE, METRICS_CONTENT_TYPE)], page)
}

async fn ready(State(AdminState { shared, readiness, .. }): State<AdminState>) -> TextResponse {
    if !shared.has_started.load(Ordering::Acquire) {
        return text(StatusCode::SERVICE_UNAVAILABLE, NOT_JOINED);
    }
    let judge = move || match readiness::not_ready_reason(&shared) {
        Some(reason) => text(StatusCode::SERVICE_UNAVAILABLE, reason + "\n"),
        None => text(StatusCode::OK, "ready\n"),
    };
    run_blocking(&readiness, judge).await
}

async fn level(State(port): State<AdminState>) -> TextResponse {
    match port.log_level.get {
        Some(get) => text(StatusCode::OK, format!("{}\n", get())),
        None => text(StatusCode::NOT_IMPLEMENTED, "this program does not tell its level\n"),
    }
}

async fn change_level(State(port): State<AdminState>, body: Body) -> TextResponse {
    let Some(set) = port.log_level.set else {
        return text(
            StatusCode::NOT_IMPLEMENTED,
            "this program does not let its level be changed\n",
        );
    };
    let Some(level) = body_of(body).await else {
        return text(StatusCode::BAD_REQUEST, "the body must be a level, e.g. debug\n");
    };
    match set(level.trim()) {
        Ok(()) => {
            tracing::info!(level = level.trim(), "the log level was changed");
            text(StatusCode::OK, "changed\n")
        }
        Err(problem) => text(StatusCode::BAD_REQUEST, format!("{problem}\n")),
    }
}

async fn request_compaction(
    State(AdminState { shared, locking, .. }): State<AdminState>,
    headers: HeaderMap,
    body: Body,
) -> TextResponse {
    if !shared.has_started.load(Ordering::Acquire) {
        return text(StatusCode::SERVICE_UNAVAILABLE, NOT_JOINED);
    }
    let (target_node, topic) = (headers.get(TARGET_NODE_HEADER).cloned(), body_of(body).await);
    run_blocking(&locking, move || compact(&shared, target_node, topic)).await
}

/// Triggers compaction of the topic named in the body.
fn compact(
    shared: &Arc<Shared>,
    target_node: Option<HeaderValue>,
    topic: Option<String>,
) -> TextResponse {
    let Some(topic) = topic else {
        return text(StatusCode::BAD_REQUEST, "the body must be a topic's name\n");
    };
    let cluster = shared.node.view().image.cluster_id().cloned().unwrap_or_default();
    let me = shared.node.me();
    if target_node.is_some_and(|target_node| target_node != format!("{cluster}/{me}")) {
        let message =
            format!("its metrics.listener leads to node {me} of cluster {cluster} from here\n");
        return text(StatusCode::MISDIRECTED_REQUEST, message);
    }
    let mut out = Outbox::new();
    let asked = shared.node.compact_now(topic.trim(), shared.clock.now(), &mut out);
    shared.deliver(&mut out);
    match asked {
        Ok(partitions) => {
            let subject = if partitions == 1 { "partition is" } else { "partitions are" };
            let message = format!("{partitions} {subject} compacted as soon as a cleaner is free");
            text(StatusCode::OK, format!("{message}\n"))
        }
        Err(error @ CompactError::UnknownTopic) => {
            text(StatusCode::NOT_FOUND, format!("{error}\n"))
        }
        Err(error @ (CompactError::NotCompacted | CompactError::Disabled)) => {
            text(StatusCode::CONFLICT, format!("{error}\n"))
        }
    }
}

/// Runs `make` on tokio's blocking pool after acquiring a permit from `turn`. The calling thread must not block,
/// because it also sends the broker's heartbeats.
async fn run_blocking(
    turn: &Arc<Semaphore>,
    make: impl FnOnce() -> TextResponse + Send + 'static,
) -> TextResponse {
    let permit = Arc::clone(turn).acquire_owned().await;
    let made = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        make()
    });
    made.await.unwrap_or_else(|error| text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")))
}

/// Reads the request body. Returns `None` if it is not UTF-8, is too long or arrives too slowly.
async fn body_of(body: Body) -> Option<String> {
    let bytes = tokio::time::timeout(super::STEP_TIME_MAX, to_bytes(body, BODY_BYTES_MAX)).await;
    String::from_utf8(bytes.ok()?.ok()?.into()).ok()
}

fn text(status: StatusCode, body: impl Into<String>) -> TextResponse {
    (status, body.into())
}
