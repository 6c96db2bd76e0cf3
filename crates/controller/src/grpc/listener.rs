//! The connections of the controller listener, with a bound on their number.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::codegen::tokio_stream::{Stream, StreamExt};
use tonic::transport::server::{Connected, TcpIncoming};

/// Accepts connections. While `most` are open, it closes each further one and calls `refused`.
pub(crate) fn connections(
    listener: TcpListener,
    most: usize,
    refused: impl Fn(),
) -> impl Stream<Item = io::Result<Connection>> {
    let places = Arc::new(Semaphore::new(most));
    TcpIncoming::from(listener).with_nodelay(Some(true)).filter_map(move |accepted| {
        let place = Arc::clone(&places).try_acquire_owned().inspect_err(|_| refused()).ok()?;
        Some(accepted.map(|stream| Connection::new(stream, place)))
    })
}

/// A connection that holds a permit until it is closed.
pub(crate) struct Connection {
    stream: TcpStream,
    _place: OwnedSemaphorePermit,
}

impl Connection {
    pub(super) fn new(stream: TcpStream, place: OwnedSemaphorePermit) -> Self {
        Self { stream, _place: place }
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
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_beyond_the_bound_is_refused_until_another_one_ends() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, refused) = (listener.local_addr().unwrap(), tokio::sync::Notify::new());
        let mut accepted = connections(listener, 1, || refused.notify_one());
        let connect = || std::net::TcpStream::connect(address).unwrap();
        let _clients = [connect(), connect()];
        let first = accepted.next().await.unwrap().unwrap();
        tokio::select! {
            _ = accepted.next() => panic!("two are open"),
            () = refused.notified() => drop(first),
        }
        let third = connect();
        let next = accepted.next().await.unwrap().unwrap();
        assert_eq!(next.stream.peer_addr().unwrap(), third.local_addr().unwrap());
    }
}
