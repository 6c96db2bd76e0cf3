//! The small HTTP port for operators: metrics, health, the log level, compaction on demand.
//!
//! It listens on loopback unless told otherwise and knows no authentication; it tells no record's
//! contents and changes nothing but the level of the log output and when a log is compacted.

use crate::acceptor::{BoundListener, ListenError, bind};
use crate::metrics;
use crate::options::{GetLogLevel, SetLogLevel};
use crate::readiness;
use crate::shared::Shared;
use headwater_node::{CompactError, Outbox};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::HeaderValue;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Connections served at once; more wait in the kernel.
const CONNECTIONS_MAX: usize = 16;
/// Time a client has to send its request's head.
const HEAD_TIME_MAX: Duration = Duration::from_secs(5);
/// Longest body taken: the name of a topic or a level, or a list of `target=level`.
const BODY_BYTES_MAX: usize = 4096;
const ONLY_FROM_HERE: &str = "only clients on the broker's machine may change something \
                              (metrics.remote.changes=true allows it to all)\n";
/// An order may name its node in this header, as `CLUSTER_ID/NODE_ID`. Other nodes refuse it then.
const MEANT_NODE: &str = "headwater-node";
/// The content type of Prometheus' text format.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The level of the process's log output, as far as the program lets us at it.
#[derive(Clone)]
pub(crate) struct LogLevel {
    pub get: Option<GetLogLevel>,
    pub set: Option<SetLogLevel>,
}

/// The clients that may change something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Changes {
    FromAnywhere,
    FromThisMachine,
}

impl Changes {
    fn are_allowed(self, peer: IpAddr) -> bool {
        // A socket for both families names an IPv4 client by an IPv6 address.
        self == Changes::FromAnywhere || peer.to_canonical().is_loopback()
    }
}

/// Opens the port.
pub(crate) fn open(host: &str, port: u16) -> Result<BoundListener, ListenError> {
    bind("metrics", host, port, CONNECTIONS_MAX as i32)
}

/// Serves until its task is aborted.
pub(crate) async fn serve(
    shared: Arc<Shared>,
    listener: BoundListener,
    log_level: LogLevel,
    changes: Changes,
) {
    let socket = match tokio::net::TcpListener::from_std(listener.socket) {
        Ok(socket) => socket,
        Err(error) => {
            tracing::error!(%error, "the metrics port could not be registered");
            return;
        }
    };
    let turns =
        Arc::new(Turns { locking: Semaphore::new(1).into(), readiness: Semaphore::new(1).into() });
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        let (stream, peer) = match socket.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "a connection to the metrics port failed");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (shared, log_level) = (Arc::clone(&shared), log_level.clone());
        let turns = Arc::clone(&turns);
        let may_change = changes.are_allowed(peer.ip());
        tokio::task::spawn_local(async move {
            let service = service_fn(|request: Request<Incoming>| {
                let (shared, log_level) = (Arc::clone(&shared), log_level.clone());
                let turns = Arc::clone(&turns);
                async move {
                    if !may_change && matches!(*request.method(), Method::PUT | Method::POST) {
                        return Ok(text(StatusCode::FORBIDDEN, ONLY_FROM_HERE));
                    }
                    answer(shared, &turns, log_level, request).await
                }
            });
            let served = hyper::server::conn::http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEAD_TIME_MAX)
                .keep_alive(false)
                .serve_connection(TokioIo::new(stream), service)
                .await;
            if let Err(error) = served {
                tracing::debug!(%error, "a request to the metrics port failed");
            }
            drop(place);
        });
    }
}

/// One permit for each kind of answer that walks the partitions. So a disk that hangs holds one thread at most.
struct Turns {
    /// For answers that take the partitions' locks.
    locking: Arc<Semaphore>,
    readiness: Arc<Semaphore>,
}

/// Makes an answer on another thread, because this one sends the broker's heartbeats.
async fn aside(
    turn: &Arc<Semaphore>,
    make: impl FnOnce() -> Response<Full<Bytes>> + Send + 'static,
) -> Response<Full<Bytes>> {
    let permit = Arc::clone(turn).acquire_owned().await;
    let made = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        make()
    });
    made.await.unwrap_or_else(|error| text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")))
}

async fn answer(
    shared: Arc<Shared>,
    turns: &Turns,
    log_level: LogLevel,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let response = match (request.method(), request.uri().path()) {
        (&Method::GET, "/metrics") => {
            let mut response =
                aside(&turns.locking, move || text(StatusCode::OK, metrics::render(&shared))).await;
            if let Ok(kind) = METRICS_TYPE.parse() {
                response.headers_mut().insert(hyper::header::CONTENT_TYPE, kind);
            }
            response
        }
        (&Method::GET, "/healthz") => text(StatusCode::OK, "ok\n"),
        (&Method::GET, "/readyz") | (&Method::POST, "/compact")
            if !shared.has_started.load(Ordering::Acquire) =>
        {
            text(StatusCode::SERVICE_UNAVAILABLE, "the node has not joined its cluster yet\n")
        }
        (&Method::GET, "/readyz") => {
            let judge = move || match readiness::obstacle(&shared) {
                Some(obstacle) => text(StatusCode::SERVICE_UNAVAILABLE, obstacle + "\n"),
                None => text(StatusCode::OK, "ready\n"),
            };
            aside(&turns.readiness, judge).await
        }
        (&Method::GET, "/log-level") => match log_level.get {
            Some(get) => text(StatusCode::OK, format!("{}\n", get())),
            None => text(StatusCode::NOT_IMPLEMENTED, "this program does not tell its level\n"),
        },
        (&Method::PUT, "/log-level") => change_level(log_level.set, request).await,
        (&Method::POST, "/compact") => {
            let meant = request.headers().get(MEANT_NODE).cloned();
            let topic = body_of(request).await;
            aside(&turns.locking, move || compact(&shared, meant, topic)).await
        }
        (_, "/metrics" | "/healthz" | "/readyz" | "/log-level" | "/compact") => {
            let allowed = "GET, also PUT for /log-level, and only POST for /compact\n";
            text(StatusCode::METHOD_NOT_ALLOWED, allowed)
        }
        _ => text(
            StatusCode::NOT_FOUND,
            "try /metrics, /healthz, /readyz, /log-level (GET, PUT) or POST /compact\n",
        ),
    };
    Ok(response)
}

async fn change_level(
    set_log_level: Option<SetLogLevel>,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    let Some(set) = set_log_level else {
        return text(
            StatusCode::NOT_IMPLEMENTED,
            "this program does not let its level be changed\n",
        );
    };
    let Some(level) = body_of(request).await else {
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

/// Has the topic named by the body compacted now.
fn compact(
    shared: &Arc<Shared>,
    meant: Option<HeaderValue>,
    topic: Option<String>,
) -> Response<Full<Bytes>> {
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

/// The text that came with a request, unless it is none or too long.
async fn body_of(request: Request<Incoming>) -> Option<String> {
    let body = Limited::new(request.into_body(), BODY_BYTES_MAX).collect().await.ok()?;
    String::from_utf8(body.to_bytes().to_vec()).ok()
}

fn text(status: StatusCode, body: impl Into<String>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body.into())));
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_may_be_left_to_clients_on_this_machine() {
        for (peer, is_here) in [
            ("127.0.0.1", true),
            ("::1", true),
            ("::ffff:127.0.0.1", true),
            ("192.0.2.1", false),
            ("2001:db8::1", false),
        ] {
            let peer: IpAddr = peer.parse().unwrap();
            assert_eq!(Changes::FromThisMachine.are_allowed(peer), is_here, "{peer}");
            assert!(Changes::FromAnywhere.are_allowed(peer), "{peer}");
        }
    }
}
