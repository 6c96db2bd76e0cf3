//! Opens connections. This is the extension point for TLS and for tests without a network.

use super::environment;
use super::names::{Fallback, look_up};
use super::security::Security;
use crate::core::Address;
use socket2::{SockRef, TcpKeepalive};
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// The idle time before the first TCP keepalive probe.
const KEEPALIVE: Duration = Duration::from_secs(60);
/// The interval between unanswered keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Both directions of an open connection.
pub struct Streams {
    /// Reads from the broker.
    pub reader: Box<dyn AsyncRead + Send + Unpin>,
    /// Writes to the broker.
    pub writer: Box<dyn AsyncWrite + Send + Unpin>,
}

/// A connection that is being opened.
pub type ConnectFuture<'a> = Pin<Box<dyn Future<Output = io::Result<Streams>> + Send + 'a>>;

/// Opens connections. TLS wraps another transport's streams; tests use in-memory pipes.
pub trait Transport: Send + Sync + 'static {
    /// Opens a connection. `timeout` applies to each address that the host name resolves to.
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a>;

    /// The settings with which a new connection authenticates. A transport that wraps a [`Security`] must override this
    /// method to return that value.
    fn security_settings(&self) -> Option<&Security> {
        None
    }
}

/// Plain TCP. In a program that `headwater-simulation` runs, it connects to the simulated brokers instead.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpTransport;

impl Transport for TcpTransport {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        match environment::simulated() {
            Some(network) => Box::pin(async move { network.connect(address, timeout).await }),
            None => Box::pin(connect_tcp(address, timeout)),
        }
    }
}

impl TcpTransport {
    /// Plain TCP to a fixed address, ignoring the host name. Without `receive_bytes` the system tunes the receive buffer.
    pub fn pinned(at: SocketAddr, receive_bytes: Option<usize>) -> impl Transport {
        Pinned { at, receive_bytes }
    }
}

struct Pinned {
    at: SocketAddr,
    receive_bytes: Option<usize>,
}

impl Transport for Pinned {
    fn connect<'a>(&'a self, _: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(connect_at(self.at, timeout, self.receive_bytes))
    }
}

/// Tries every address that the host name resolves to, in the resolver's order (KIP-602).
async fn connect_tcp(address: &Address, timeout: Duration) -> io::Result<Streams> {
    let mut failures = Vec::new();
    for candidate in look_up(address, Fallback::Recent, timeout).await? {
        match connect_at(candidate, timeout, None).await {
            Ok(streams) => return Ok(streams),
            Err(error) => failures.push((candidate, error)),
        }
    }
    if failures.len() == 1
        && let Some((_, error)) = failures.pop()
    {
        return Err(error);
    }
    let reasons: Vec<_> =
        failures.iter().map(|(candidate, error)| format!("{candidate}: {error}")).collect();
    let text = if reasons.is_empty() {
        "the name stands for no address".to_owned()
    } else {
        reasons.join("; ")
    };
    Err(io::Error::other(text))
}

async fn connect_at(
    at: SocketAddr,
    timeout: Duration,
    receive_bytes: Option<usize>,
) -> io::Result<Streams> {
    let connected = tokio::time::timeout(timeout, TcpStream::connect(at)).await;
    let stream = connected.map_err(|_| timeout_error("no connection", timeout))??;
    prepare(&stream, receive_bytes)?;
    let (reader, writer) = stream.into_split();
    Ok(Streams { reader: Box::new(reader), writer: Box::new(writer) })
}

fn prepare(stream: &TcpStream, receive_bytes: Option<usize>) -> io::Result<()> {
    // Disable Nagle's algorithm, because requests are small and callers wait for the responses.
    stream.set_nodelay(true)?;
    if let Some(bytes) = receive_bytes {
        SockRef::from(stream).set_recv_buffer_size(bytes)?;
    }
    keep_alive(stream)
}

/// Enables TCP keepalive. Firewalls silently drop connections that are idle for a few minutes, and the next request
/// would then time out.
fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    let probes = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(stream).set_tcp_keepalive(&probes)
}

pub(super) fn timeout_error(what: &str, timeout: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("{what} within {} ms", timeout.as_millis()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_is_kept_alive_and_gets_its_buffer() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        prepare(&stream, Some(5_000)).unwrap();
        // Linux doubles the requested buffer size.
        assert!(matches!(SockRef::from(&stream).recv_buffer_size().unwrap(), 5_000 | 10_000));
        assert!(SockRef::from(&stream).keepalive().unwrap());
    }
}
