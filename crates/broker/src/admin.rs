//! The small HTTP port for operators: metrics, health, the log level, compaction on demand.
//!
//! It listens on loopback by default. It never exposes record contents, and can only change the log level and trigger
//! compaction. `access` decides which clients may do that.

pub(crate) mod access;
mod routes;

use crate::acceptor::{BoundListener, ListenError, bind};
use crate::listening_socket::ListeningSocket;
use crate::options::{GetLogLevel, SetLogLevel};
use crate::security::handshake;
use crate::shared::{RefusalReason, Shared};
use access::Caller;
use axum::Router;
use axum::response::IntoResponse;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, StatusCode, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tower_service::Service;

/// The maximum number of admin connections served at once. Further ones wait in the listener's backlog.
const CONNECTIONS_MAX: usize = 16;
/// The timeout for each of the TLS handshake, the request's headers and its body.
const STEP_TIME_MAX: Duration = Duration::from_secs(5);

/// Callbacks that get and set the process's log level, if the embedding program provides them.
#[derive(Clone)]
pub(crate) struct LogLevel {
    pub get: Option<GetLogLevel>,
    pub set: Option<SetLogLevel>,
}

/// Binds the admin HTTP port.
pub(crate) fn open(host: &str, port: u16) -> Result<BoundListener, ListenError> {
    bind(access::LISTENER, host, port, CONNECTIONS_MAX as i32)
}

/// Serves HTTP requests on the admin port until the task is aborted.
pub(crate) async fn serve(shared: Arc<Shared>, listener: BoundListener, log_level: LogLevel) {
    let socket = match tokio::net::TcpListener::from_std(listener.socket) {
        Ok(socket) => ListeningSocket::new(socket),
        Err(error) => {
            tracing::error!(%error, "the metrics port could not be registered");
            return;
        }
    };
    let router = routes::router(Arc::clone(&shared), log_level);
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        let (stream, peer) = match socket.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "a connection to the metrics port failed");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (shared, router) = (Arc::clone(&shared), router.clone());
        tokio::task::spawn_local(async move {
            if let Some((stream, caller)) = identify_caller(&shared, stream, peer.ip()).await {
                serve_connection(&shared, &router, stream, &caller).await;
            }
            drop(permit);
        });
    }
}

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

async fn identify_caller(
    shared: &Shared,
    stream: TcpStream,
    address: IpAddr,
) -> Option<(Box<dyn Stream>, Caller)> {
    let Some(tls) = shared.certificates.of(access::LISTENER).map(|current| current.get()) else {
        return Some((Box::new(stream), Caller { address, principal: None }));
    };
    let stream = handshake(shared, &tls, stream, address, STEP_TIME_MAX).await?;
    let principal =
        stream.get_ref().1.peer_certificates().and_then(|chain| tls.principal(Some(chain)).ok());
    Some((Box::new(stream), Caller { address, principal }))
}

/// Serves a connection's single request. The access check runs before the router, so a new route cannot miss it.
async fn serve_connection(
    shared: &Shared,
    router: &Router,
    stream: Box<dyn Stream>,
    caller: &Caller,
) {
    let service = service_fn(|request: Request<Incoming>| async move {
        let server = shared.node.server();
        if let Some(text) = caller.browser_refusal(server, request.method(), request.headers()) {
            return Ok((StatusCode::FORBIDDEN, text).into_response());
        }
        let authorization =
            request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        if !request.method().is_safe()
            && let Some((status, text)) = caller.refusal(server, authorization)
        {
            shared.report_refused(
                caller.address,
                &RefusalReason {
                    kind: "changes at metrics.listener",
                    reason: text.trim().to_owned(),
                },
            );
            return Ok((status, [(header::WWW_AUTHENTICATE, "Bearer")], text).into_response());
        }
        router.clone().call(request).await
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(STEP_TIME_MAX)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service)
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "a request to the metrics port failed");
    }
}
