//! The byte stream beneath HTTP/2, on both sides of a connection to a controller.
//!
//! The controller checks the caller's permission at each read and write. So no call can skip the check, and open
//! streams end when the caller loses its permission or its session.

use super::login::refusal_in;
use headwater_client::Streams;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tonic::transport::server::Connected;

/// A controller connection. It holds a semaphore permit until it is closed, so that open connections can be counted.
pub(crate) struct Connection {
    streams: Streams,
    /// Whether the other side may still use the connection.
    pub(super) is_allowed: Box<dyn Fn() -> bool + Send>,
    /// The peer's reason for rejecting this connection, or `None` if it did not. The first read sets it.
    pub(super) refusal: Arc<OnceLock<Option<String>>>,
    _permit: OwnedSemaphorePermit,
}

impl Connection {
    pub(super) fn new(streams: Streams, permit: OwnedSemaphorePermit) -> Self {
        Self { streams, is_allowed: Box::new(|| true), refusal: Arc::default(), _permit: permit }
    }

    fn check(&self) -> io::Result<()> {
        if (self.is_allowed)() { Ok(()) } else { Err(ErrorKind::PermissionDenied.into()) }
    }
}

impl Connected for Connection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check()?;
        let outcome = ready!(Pin::new(&mut self.streams.reader).poll_read(context, buffer));
        self.refusal.get_or_init(|| match &outcome {
            Ok(()) => refusal_in(buffer.filled()),
            // In TLS 1.3, a client learns that its certificate was rejected only on its first read after the handshake.
            Err(error) => (error.kind() == ErrorKind::InvalidData).then(|| error.to_string()),
        });
        Poll::Ready(outcome)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.streams.writer).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.streams.writer).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.streams.writer).poll_shutdown(context)
    }
}
