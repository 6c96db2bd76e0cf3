//! One connection of HTTP/2. Each request takes the place of a connection, so the limit on connections bounds the
//! requests under way as it does with HTTP/1.1.

use crate::connection::{Caller, until_stopped};
use crate::limits::{DISCARD_TIME_MAX, LIMITED_STREAMS_MAX, STREAMS_MAX};
use crate::request;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

pub(crate) const ALPN: &str = "h2";

/// Whether the client begins with the preface of HTTP/2 (RFC 9113, 3.4).
pub(crate) async fn is_begun(stream: &TcpStream) -> bool {
    let mut first = [0; 4];
    stream.peek(&mut first).await.is_ok() && first == *b"PRI "
}

pub(crate) async fn talk(stream: impl AsyncRead + AsyncWrite + Unpin, caller: Caller) {
    let (limits, stopping) = (caller.shared.settings.limits, caller.stopping.clone());
    let streams_max = if caller.usage.is_counted() { LIMITED_STREAMS_MAX } else { STREAMS_MAX };
    let caller = Arc::new(caller);
    let service = service_fn(|request| {
        let answer = answer(Arc::clone(&caller), request);
        async { Ok::<_, Infallible>(answer.await) }
    });
    // The box keeps this state out of the task of an HTTP/1.1 connection.
    let mut connection = Box::pin(
        http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(limits.idle)
            .keep_alive_timeout(limits.idle)
            .max_concurrent_streams(streams_max)
            .max_header_list_size(u32::try_from(limits.head_bytes).unwrap_or(u32::MAX))
            .serve_connection(TokioIo::new(stream), service),
    );
    let shut_down = http2::Connection::graceful_shutdown;
    let ended = until_stopped(connection.as_mut(), stopping, shut_down).await;
    if let Err(error) = ended {
        tracing::debug!(%error, "an HTTP connection has failed");
    }
}

/// Reads the rest of a rejected request, before its response. An unfinished stream would be reset, and curl then drops
/// the response.
pub(crate) async fn discard(body: &mut Incoming) {
    let read_all = async { while let Some(Ok(_)) = body.frame().await {} };
    // A slower client gets the response and the reset.
    let _ = timeout(DISCARD_TIME_MAX, read_all).await;
}

async fn answer(connection: Arc<Caller>, mut request: Request<Incoming>) -> Response {
    let Caller { shared, listener, stopping, principal, address, usage, .. } = &*connection;
    let Ok(place) = Arc::clone(&shared.places).try_acquire_owned() else {
        discard(request.body_mut()).await;
        let message = "The server has too many requests (server.connection.limit). Try again";
        return (shared.service.errors)(StatusCode::SERVICE_UNAVAILABLE, message);
    };
    // The checks against foreign pages read the header of HTTP/1.1.
    let host = request.uri().authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok());
    request.headers_mut().extend(host.map(|host| (header::HOST, host)));
    let caller = Caller {
        address: *address,
        shared: Arc::clone(shared),
        listener: Arc::clone(listener),
        stopping: stopping.clone(),
        principal: principal.clone(),
        has_unread: false.into(),
        place: Arc::new(place),
        usage: usage.clone(),
    };
    let mut response = request::answer(Arc::new(caller), request).await;
    response.headers_mut().remove(header::CONNECTION);
    response
}
