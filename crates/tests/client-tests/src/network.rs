//! Networks that do not do what they should.

use headwater_client::{Address, ConnectFuture, Streams, TcpTransport, Transport};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// Which direction of a connection ends early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// After so many bytes of requests.
    Requests(usize),
    /// After so many bytes of answers.
    Answers(usize),
}

/// TCP whose first connections are cut after a number of bytes that is counted over all of them.
pub struct Cutting {
    /// Bytes that may still go to the broker.
    requests: Arc<AtomicUsize>,
    /// Bytes that may still come from it.
    answers: Arc<AtomicUsize>,
}

impl Cutting {
    /// A network that has one cut before it.
    pub fn new(cut: Cut) -> Self {
        let (requests, answers) = match cut {
            Cut::Requests(bytes) => (bytes, usize::MAX),
            Cut::Answers(bytes) => (usize::MAX, bytes),
        };
        Self { requests: Arc::new(requests.into()), answers: Arc::new(answers.into()) }
    }

    /// What is left of the allowance of one direction.
    pub fn left(&self, cut: Cut) -> Arc<AtomicUsize> {
        Arc::clone(match cut {
            Cut::Requests(_) => &self.requests,
            Cut::Answers(_) => &self.answers,
        })
    }
}

impl Transport for Cutting {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(async move {
            let Streams { reader, writer } = TcpTransport.connect(address, timeout).await?;
            let left = Arc::clone(&self.answers);
            let reader = Box::new(CutReader { reader, left });
            let left = Arc::clone(&self.requests);
            Ok(Streams { reader, writer: Box::new(CutWriter { writer, left }) })
        })
    }
}

/// Takes up to `wanted` bytes of what is left; `None` where nothing is, and from then on everything
/// goes through.
fn take(left: &AtomicUsize, wanted: usize) -> Option<usize> {
    let before = left.load(Ordering::Relaxed);
    if before == usize::MAX {
        return Some(wanted);
    }
    let taken = before.min(wanted);
    if taken == 0 {
        left.store(usize::MAX, Ordering::Relaxed);
        return None;
    }
    left.store(before - taken, Ordering::Relaxed);
    Some(taken)
}

struct CutReader {
    reader: Box<dyn AsyncRead + Send + Unpin>,
    left: Arc<AtomicUsize>,
}

impl AsyncRead for CutReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.left.load(Ordering::Relaxed) == usize::MAX {
            return Pin::new(&mut self.reader).poll_read(cx, buffer);
        }
        let mut one = [0];
        // Byte by byte, so that what was not taken stays in the socket.
        let mut read = ReadBuf::new(&mut one);
        match Pin::new(&mut self.reader).poll_read(cx, &mut read) {
            Poll::Ready(Ok(())) if read.filled().is_empty() => Poll::Ready(Ok(())),
            Poll::Ready(Ok(())) => Poll::Ready(match take(&self.left, 1) {
                Some(_) => {
                    buffer.put_slice(read.filled());
                    Ok(())
                }
                None => Err(io::ErrorKind::ConnectionReset.into()),
            }),
            other => other,
        }
    }
}

struct CutWriter {
    writer: Box<dyn AsyncWrite + Send + Unpin>,
    left: Arc<AtomicUsize>,
}

impl AsyncWrite for CutWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Some(taken) = take(&self.left, bytes.len()) else {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        };
        // A loopback socket takes these few bytes at once.
        Pin::new(&mut self.writer).poll_write(cx, &bytes[..taken])
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(cx)
    }
}

/// TCP through which answers trickle: a few bytes at a time.
#[derive(Clone, Copy, Debug)]
pub struct Trickling {
    /// How many at a time.
    pub bytes: usize,
    /// And then nothing for so long.
    pub pause: Duration,
}

impl Transport for Trickling {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(async move {
            let Streams { reader, writer } = TcpTransport.connect(address, timeout).await?;
            let reader = TrickleReader { reader, rate: *self, pause: None };
            Ok(Streams { reader: Box::new(reader), writer })
        })
    }
}

struct TrickleReader {
    reader: Box<dyn AsyncRead + Send + Unpin>,
    rate: Trickling,
    pause: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for TrickleReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        let mut few = vec![0; self.rate.bytes.min(buffer.remaining())];
        let mut read = ReadBuf::new(&mut few);
        ready!(Pin::new(&mut self.reader).poll_read(cx, &mut read))?;
        buffer.put_slice(read.filled());
        self.pause = Some(Box::pin(tokio::time::sleep(self.rate.pause)));
        Poll::Ready(Ok(()))
    }
}
