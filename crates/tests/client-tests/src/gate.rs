//! A network that one client can lose.

use headwater_client::{Address, ConnectFuture, Streams, TcpTransport, Transport};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// While the gate is closed, no byte passes and no connection opens. The wakers wait for it to open.
#[derive(Clone, Default)]
pub struct Gate(Arc<Mutex<Option<Vec<Waker>>>>);

impl Gate {
    /// Cuts the client off.
    pub fn close(&self) {
        self.0.lock().unwrap().get_or_insert_default();
    }

    /// Lets the waiting bytes and connections through.
    pub fn open(&self) {
        let waiting = self.0.lock().unwrap().take();
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    fn poll_open(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.0.lock().unwrap();
        let Some(waiting) = state.as_mut() else { return Poll::Ready(()) };
        waiting.push(cx.waker().clone());
        Poll::Pending
    }
}

impl Transport for Gate {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(async move {
            tokio::time::timeout(timeout, std::future::poll_fn(|cx| self.poll_open(cx))).await?;
            let Streams { reader, writer } = TcpTransport.connect(address, timeout).await?;
            let (reader, writer) = (Gated(self.clone(), reader), Gated(self.clone(), writer));
            Ok(Streams { reader: Box::new(reader), writer: Box::new(writer) })
        })
    }
}

struct Gated<T>(Gate, T);

impl<T: AsyncRead + Unpin> AsyncRead for Gated<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.0.poll_open(cx));
        Pin::new(&mut self.1).poll_read(cx, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Gated<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.0.poll_open(cx));
        Pin::new(&mut self.1).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.1).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.1).poll_shutdown(cx)
    }
}
