//! One connection: the handshake, its requests, and a close that lets the client read the last answer.

use crate::endpoint::Endpoint;
use crate::limits::LINGER_PAUSE;
use crate::repoll::repolling;
use crate::server::{Shared, Stopping};
use crate::socket::{Socket, is_stall};
use crate::waiting::Usage;
use crate::{http2, request};
use headwater_security::Principal;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// The client of one connection.
pub(crate) struct Caller {
    pub shared: Arc<Shared>,
    pub listener: Arc<Endpoint>,
    pub stopping: Stopping,
    /// The owner of the client's certificate, or the anonymous user.
    pub principal: Principal,
    pub address: IpAddr,
    /// The server has not read all of the last request.
    pub has_unread: AtomicBool,
    pub place: Arc<OwnedSemaphorePermit>,
    pub usage: Usage,
}

pub(crate) async fn serve(mut stream: TcpStream, mut caller: Caller) {
    let limits = caller.shared.settings.limits;
    let (_place, usage) = (Arc::clone(&caller.place), caller.usage.clone());
    // Without the option the connection is only slower.
    let _ = stream.set_nodelay(true);
    if caller.shared.service.speaks_http2 && !caller.listener.uses_tls() {
        let is_http2 = tokio::select! {
            is_http2 = timeout(limits.idle, http2::is_begun(&stream)) => is_http2,
            _ = caller.stopping.wait_for(|stops| *stops) => return,
        };
        match is_http2 {
            Ok(true) => {
                return http2::talk(Socket::new(&mut stream, limits.idle, &usage), caller).await;
            }
            Ok(false) => {}
            Err(_) => return,
        }
    }
    match secure_and_talk(Socket::new(&mut stream, limits.idle, &usage), caller).await {
        Ok(Rest::None) => {}
        Ok(Rest::Unread) => drop(timeout(limits.body_time, discard(stream)).await),
        Err(error) => tracing::debug!(%error, "an HTTP connection has failed"),
    }
}

/// The input that may still come when the last answer is written.
enum Rest {
    None,
    Unread,
}

async fn secure_and_talk(socket: Socket<'_>, mut caller: Caller) -> io::Result<Rest> {
    let settings = &caller.shared.settings;
    let tls = settings.tls.as_ref().filter(|_| caller.listener.uses_tls());
    let Some(tls) = tls.map(|tls| tls.current.get()) else { return talk(socket, caller).await };
    // The box keeps the state of TLS out of the task of a plain connection.
    Box::pin(async move {
        let mut config = tls.server_config();
        if caller.shared.service.speaks_http2 {
            Arc::make_mut(&mut config).alpn_protocols = vec![http2::ALPN.into(), "http/1.1".into()];
        }
        let handshake = TlsAcceptor::from(config).accept(socket);
        let stream = tokio::select! {
            stream = timeout(caller.shared.settings.limits.idle, handshake) => stream??,
            _ = caller.stopping.wait_for(|stops| *stops) => return Ok(Rest::None),
        };
        let chain = stream.get_ref().1.peer_certificates();
        caller.principal = tls.principal(chain).map_err(io::Error::other)?;
        if stream.get_ref().1.alpn_protocol() == Some(http2::ALPN.as_bytes()) {
            http2::talk(stream, caller).await;
            return Ok(Rest::None);
        }
        talk(stream, caller).await
    })
    .await
}

async fn talk(stream: impl AsyncRead + AsyncWrite + Unpin, caller: Caller) -> io::Result<Rest> {
    let (limits, stopping) = (caller.shared.settings.limits, caller.stopping.clone());
    let caller = Arc::new(caller);
    let service = service_fn(|request| {
        let answer = request::answer(Arc::clone(&caller), request);
        async { Ok::<_, Infallible>(answer.await) }
    });
    let connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.idle)
            .max_buf_size(limits.head_bytes)
            .serve_connection(TokioIo::new(stream), service)
    );
    let served = pin!(until_stopped(connection, stopping, http1::Connection::graceful_shutdown));
    match repolling(served).await {
        // A client that still sends must learn that its bytes go nowhere. A close with unread input resets the connection.
        Err(error) if is_stall(&error) => Err(io::Error::other(error)),
        _ if caller.has_unread.load(Relaxed) => Ok(Rest::Unread),
        // hyper has answered with 400, 414 or 431.
        Err(error) if error.is_parse() => Ok(Rest::Unread),
        Err(error) => Err(io::Error::other(error)),
        Ok(()) => Ok(Rest::None),
    }
}

/// Runs a connection to its end. When the server stops, `shut_down` lets it finish the requests under way.
pub(crate) async fn until_stopped<C: Future>(
    mut connection: Pin<&mut C>,
    mut stopping: Stopping,
    shut_down: fn(Pin<&mut C>),
) -> C::Output {
    let stops = async { drop(stopping.wait_for(|stops| *stops).await) };
    tokio::select! {
        biased;
        ended = &mut connection => ended,
        () = stops => {
            shut_down(connection.as_mut());
            connection.await
        }
    }
}

/// Reads until the client ends. A socket that closes with unread input resets the connection, and a client that is
/// still writing then never sees the answer.
async fn discard(mut stream: TcpStream) {
    // hyper may have done this already.
    let _ = stream.shutdown().await;
    let mut buffer = vec![0; 16 << 10];
    while let Ok(Ok(1..)) = timeout(LINGER_PAUSE, stream.read(&mut buffer)).await {}
}
