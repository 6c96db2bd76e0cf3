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
const MEANT_NODE: &str = "headwater-node";
const NOT_JOINED: &str = "the node has not joined its cluster yet\n";

type Answer = (StatusCode, String);

/// Each kind of request that iterates over the partitions has one permit, so a hung disk blocks at most one thread.
#[derive(Clone)]
struct Port {
    shared: Arc<Shared>,
    log_level: LogLevel,
    /// The permit for requests that take partition locks.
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
        .route("/compact", post(order_compaction))
        .method_not_allowed_fallback((StatusCode::METHOD_NOT_ALLOWED, methods))
        .fallback((StatusCode::NOT_FOUND, paths))
        .with_state(Port { shared, log_level, locking: turn(), readiness: turn() })
}

async fn all_metrics(State(Port { shared, locking, .. }): State<Port>) -> impl IntoResponse {
    let page = aside(&locking, move || text(StatusCode::OK, metrics::render(&shared))).await;
    ([(header::CONTENT_TYPE, METRICS_CONTENT_TYPE)], page)
}

async fn ready(State(Port { shared, readiness, .. }): State<Port>) -> Answer {
    if !shared.has_started.load(Ordering::Acquire) {
        return text(StatusCode::SERVICE_UNAVAILABLE, NOT_JOINED);
    }
    let judge = move || match readiness::obstacle(&shared) {
        Some(obstacle) => text(StatusCode::SERVICE_UNAVAILABLE, obstacle + "\n"),
        None => text(StatusCode::OK, "ready\n"),
    };
    aside(&readiness, judge).await
}

async fn level(State(port): State<Port>) -> Answer {
    match port.log_level.get {
        Some(get) => text(StatusCode::OK, format!("{}\n", get())),
        None => text(StatusCode::NOT_IMPLEMENTED, "this program does not tell its level\n"),
    }
}

async fn change_level(State(port): State<Port>, body: Body) -> Answer {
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

async fn order_compaction(
    State(Port { shared, locking, .. }): State<Port>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    if !shared.has_started.load(Ordering::Acquire) {
        return text(StatusCode::SERVICE_UNAVAILABLE, NOT_JOINED);
    }
    let (meant, topic) = (headers.get(MEANT_NODE).cloned(), body_of(body).await);
    aside(&locking, move || compact(&shared, meant, topic)).await
}

/// Triggers compaction of the topic named in the body.
fn compact(shared: &Arc<Shared>, meant: Option<HeaderValue>, topic: Option<String>) -> Answer {
    let Some(topic) = topic else {
        return text(StatusCode::BAD_REQUEST, "the body must be a topic's name\n");
    };
    let cluster = shared.node.view().image.cluster_id().cloned().unwrap_or_default();
    let me = shared.node.me();
    if meant.is_some_and(|meant| meant != format!("{cluster}/{me}")) {
        let told =
            format!("its metrics.listener leads to node {me} of cluster {cluster} from here\n");
        return text(StatusCode::MISDIRECTED_REQUEST, told);
    }
    let mut out = Outbox::new();
    let asked = shared.node.compact_now(topic.trim(), shared.clock.now(), &mut out);
    shared.deliver(&mut out);
    match asked {
        Ok(partitions) => {
            let subject = if partitions == 1 { "partition is" } else { "partitions are" };
            let told = format!("{partitions} {subject} compacted as soon as a cleaner is free");
            text(StatusCode::OK, format!("{told}\n"))
        }
        Err(error @ CompactError::UnknownTopic) => {
            text(StatusCode::NOT_FOUND, format!("{error}\n"))
        }
        Err(error @ (CompactError::NotCompacted | CompactError::Disabled)) => {
            text(StatusCode::CONFLICT, format!("{error}\n"))
        }
    }
}

/// Builds a response on another thread, because this one sends the broker's heartbeats.
async fn aside(turn: &Arc<Semaphore>, make: impl FnOnce() -> Answer + Send + 'static) -> Answer {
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

fn text(status: StatusCode, body: impl Into<String>) -> Answer {
    (status, body.into())
}
