//! Pools connections to HTTP servers, using `hyper-util`.
//!
//! A connection is a task of the runtime that opened it, and it stalls while that runtime does not run. So each runtime
//! has its own connections.

use super::{RawResponse, Request, Sending, Target, with_causes};
use crate::net::security::Security;
use crate::net::transport::{Streams, TcpTransport, Transport, timeout_error};
use bytes::Bytes;
use http_body_util::Full;
use hyper::Uri;
use hyper::http::uri::Authority;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use std::error::Error as _;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Join};
use tokio::runtime::{self, Handle};
use tokio_rustls::rustls::{self, ClientConfig};

/// The default limit on how long a connection may be idle and still be reused. It is below the 30 s after which
/// Headwater's services and Jetty close idle connections.
pub(super) const IDLE_TIME: Duration = Duration::from_secs(20);
const IDLE_TIME_MAX: Duration = Duration::from_secs(3600);
/// The maximum number of idle connections per runtime and server.
const IDLE_CONNECTIONS_MAX: usize = 8;
/// The maximum number of (runtime, server) entries. An entry is not removed when its runtime ends.
const ENTRIES_MAX: usize = 256;
/// The timeout for opening a connection. The call's own timeout is not enough, because the pool may keep connecting
/// after the call has given up.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(60);

/// A pool of idle HTTP connections that share the same TLS settings. Dropping the pool closes them.
pub(super) struct Pool {
    pub tls: Security,
    idle_time: Duration,
    /// One HTTP client per runtime and server, newest first.
    entries: Mutex<Vec<Entry>>,
}

struct Entry {
    runtime: runtime::Id,
    server: Option<Authority>,
    /// The TLS config that `client` was created with. The entry is replaced when a renewed certificate or trust store
    /// changes the config.
    tls: Option<Arc<ClientConfig>>,
    client: Client<Connector, Full<Bytes>>,
}

impl Pool {
    pub fn new(tls: Security, idle_time: Duration) -> Self {
        Self { tls, idle_time: idle_time.min(IDLE_TIME_MAX), entries: Mutex::default() }
    }

    /// Sends a request on a pooled connection. The request must be safe to repeat, because a server can close an idle
    /// connection at any moment.
    #[inline(never)]
    pub fn send(&self, request: Request) -> Sending<'_> {
        Box::pin(self.send_or_reconnect(request))
    }

    async fn send_or_reconnect(&self, request: Request) -> io::Result<RawResponse> {
        let (runtime, tls) = (Handle::current().id(), self.tls.tls_config());
        let server = request.uri().authority().cloned();
        let is_current = |entry: &&Entry| {
            entry.runtime == runtime
                && entry.server == server
                && entry.tls.as_ref().map(Arc::as_ptr) == tls.as_ref().map(Arc::as_ptr)
        };
        let used = self.entries.lock().iter().find(is_current).map(|entry| entry.client.clone());
        if let Some(client) = used {
            match client.request(request.clone()).await {
                // Retry with a new pool entry, because after a server restart the other idle connections are dead too.
                Err(error) if !error.is_connect() => {}
                outcome => return outcome.map_err(io_error),
            }
        }
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(self.idle_time)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(Connector(self.tls.clone()));
        self.replace(Entry { runtime, server, tls, client: client.clone() });
        client.request(request).await.map_err(io_error)
    }

    /// Closes the idle connections to one server.
    pub fn clear(&self, server: Option<&Authority>) {
        self.entries.lock().retain(|entry| entry.server.as_ref() != server);
    }

    fn replace(&self, entry: Entry) {
        let mut entries = self.entries.lock();
        entries.retain(|old| old.runtime != entry.runtime || old.server != entry.server);
        entries.insert(0, entry);
        entries.truncate(ENTRIES_MAX);
    }
}

/// Sends a request once, on a new connection that is closed after the response.
#[inline(never)]
pub(super) fn send_once(tls: Option<&Security>, request: Request) -> Sending<'static> {
    let client = Client::builder(TokioExecutor::new())
        .pool_max_idle_per_host(0)
        .build(Connector(tls.cloned().unwrap_or_default()));
    Box::pin(async move { client.request(request).await.map_err(io_error) })
}

/// Converts hyper's error to an I/O error. Keeps the error kind and any TLS error, because callers use them to suggest
/// a fix to the user.
fn io_error(error: Error) -> io::Error {
    let cause = error.source().unwrap_or(&error);
    let Some(cause) = cause.downcast_ref::<io::Error>() else { return with_causes(cause) };
    match cause.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(refusal) => io::Error::new(cause.kind(), refusal.clone()),
        None => io::Error::new(cause.kind(), cause.to_string()),
    }
}

#[derive(Clone)]
struct Connector(Security);

impl tower_service::Service<Uri> for Connector {
    type Response = Socket;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Socket>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let opened = tokio::time::timeout(CONNECT_TIME_MAX, connect(self.0.clone(), server));
        Box::pin(async {
            opened.await.map_err(|_| timeout_error("no connection", CONNECT_TIME_MAX))?
        })
    }
}

async fn connect(tls: Security, server: Uri) -> io::Result<Socket> {
    let Target { address, is_tls, .. } = Target::parse(&server.to_string())?;
    let mut streams = TcpTransport.connect(&address, CONNECT_TIME_MAX).await?;
    if is_tls {
        streams = tls.https()?.handshake(streams, &address).await?;
    }
    let Streams { reader, writer } = streams;
    Ok(Socket(TokioIo::new(tokio::io::join(reader, writer))))
}

type Joined = Join<Box<dyn AsyncRead + Send + Unpin>, Box<dyn AsyncWrite + Send + Unpin>>;

/// A stream to an HTTP server. It is a newtype because the pool needs the `Connection` trait, which the orphan rule
/// only lets us implement for a local type.
struct Socket(TokioIo<Joined>);

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl Write for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
