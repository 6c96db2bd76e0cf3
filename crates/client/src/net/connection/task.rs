//! A connection's background task. It reads and writes the socket, delivers responses and enforces timeouts.

use super::{Shared, WriteSide, login};
use crate::core::{BrokerVersions, ConnectionError, Event};
use crate::net::security::{self, Security};
use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::sync::oneshot;

/// The maximum number of slices in one vectored write.
const WRITE_SLICES_MAX: usize = 64;

type Ready = oneshot::Sender<Result<Arc<BrokerVersions>, ConnectionError>>;

/// The connection's task: it ends when the connection is over.
pub(super) async fn run_connection(
    shared: Arc<Shared>,
    mut reader: Box<dyn AsyncRead + Send + Unpin>,
    ready: Ready,
    security: Option<Security>,
) {
    let mut last = CloseGuard { shared, ready: Some(ready) };
    let shared = Arc::clone(&last.shared);
    let logs_in = security.is_some();
    let reading = async {
        let error = read(&shared, &mut reader, &mut last.ready).await;
        if logs_in {
            // A broker closes the connection right after rejecting a login. Yield so that the login sees the rejection
            // first.
            tokio::task::yield_now().await;
        }
        error
    };
    let error = tokio::select! {
        // Poll the branches in order. Reading cannot starve writing or the timer, because a broker only responds to
        // requests that were written.
        biased;
        error = login::serve(&shared, security) => error,
        error = reading => error,
        error = write(&shared) => error,
        error = run_timer(&shared) => error,
    };
    shared.state.lock().core.close(error);
}

/// Notifies all waiters that the connection has closed, however its task ends, so that none waits forever.
struct CloseGuard {
    shared: Arc<Shared>,
    ready: Option<Ready>,
}

impl Drop for CloseGuard {
    fn drop(&mut self) {
        // If an error has already closed the core, this call keeps that error. So callers only see `Closed` if the task
        // was aborted.
        self.shared.state.lock().core.close(ConnectionError::Closed);
        *self.shared.write_side.lock() = WriteSide { writer: None, unwritten: VecDeque::new() };
        deliver_responses(&self.shared, &mut self.ready);
        self.shared.drained.notify_waiters();
        self.shared.login_ended.notify_waiters();
    }
}

async fn read(
    shared: &Shared,
    reader: &mut (dyn AsyncRead + Send + Unpin),
    ready: &mut Option<Ready>,
) -> ConnectionError {
    loop {
        let read = poll_fn(|cx| {
            let mut state = shared.state.lock();
            // The read future is created, polled and dropped under the lock. That loses no data, because `read_buf` is
            // cancel-safe.
            let count = {
                let reading = pin!(reader.read_buf(state.core.space()));
                ready!(reading.poll(cx))
            };
            if let Ok(bytes @ 1..) = count {
                shared.owner.stats.incoming_bytes.fetch_add(bytes as u64, Relaxed);
                let now_ms = shared.now_ms();
                state.received_ms = now_ms;
                state.core.received(now_ms);
                // If the broker rejected the ApiVersions version, the core has queued a retry that must be written.
                if state.core.output_bytes() > 0 {
                    shared.write_wanted.notify_one();
                }
            }
            Poll::Ready(count)
        });
        match read.await {
            Ok(0) => return ConnectionError::ClosedByPeer,
            Ok(_) => {
                if let Some(error) = deliver_responses(shared, ready) {
                    return error;
                }
            }
            Err(error) => return from_io(&error),
        }
    }
}

/// Delivers responses to their callers. Returns the error if the connection has closed.
fn deliver_responses(shared: &Shared, ready: &mut Option<Ready>) -> Option<ConnectionError> {
    let stats = &shared.owner.stats;
    loop {
        let mut state = shared.state.lock();
        let event = state.core.poll_event()?;
        state.has_responded |= matches!(event, Event::Answered { .. });
        drop(state);
        // Ignore send errors, because the caller may have stopped waiting.
        match event {
            Event::Ready(versions) => {
                if let Some(ready) = ready.take() {
                    stats.connections.fetch_add(1, Relaxed);
                    let _ = ready.send(Ok(versions));
                }
            }
            Event::Answered { token, answer } => {
                if token.permit.is_some() {
                    stats.record_response(token.sent);
                }
                let _ = token.reply.send(Ok(answer));
            }
            Event::Failed { token, error, .. } => {
                if token.permit.is_some() && error != ConnectionError::Closed {
                    shared.record_failed_request(&error);
                }
                let _ = token.reply.send(Err(error));
            }
            Event::Closed(error) => {
                if let Some(ready) = ready.take() {
                    let _ = ready.send(Err(error.clone()));
                } else {
                    stats.connections.fetch_sub(1, Relaxed);
                }
                return Some(error);
            }
        }
    }
}

async fn write(shared: &Shared) -> ConnectionError {
    loop {
        let writing = poll_fn(|cx| shared.write_side.lock().poll(cx, shared));
        let written = tokio::select! {
            biased;
            written = writing => Some(written),
            // A caller may have polled the socket and replaced this task's waker, so poll again.
            () = shared.write_wanted.notified() => None,
        };
        match written {
            Some(Ok(())) => shared.write_wanted.notified().await,
            Some(Err(error)) => return from_io(&error),
            None => {}
        }
    }
}

impl WriteSide {
    /// Writes all pending output.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, shared: &Shared) -> Poll<io::Result<()>> {
        let Some(writer) = &mut self.writer else {
            return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
        };
        loop {
            if self.unwritten.is_empty() {
                self.unwritten.extend(shared.state.lock().core.take_output());
                if self.unwritten.is_empty() {
                    return Pin::new(writer).poll_flush(cx);
                }
                shared.drained.notify_waiters();
            }
            let mut slices = [IoSlice::new(&[]); WRITE_SLICES_MAX];
            let filled = slices.iter_mut().zip(&self.unwritten);
            let count = filled.map(|(slice, bytes)| *slice = IoSlice::new(bytes)).count();
            let slices = slices.get(..count).unwrap_or_default();
            let written = ready!(Pin::new(&mut *writer).poll_write_vectored(cx, slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            shared.owner.stats.outgoing_bytes.fetch_add(written as u64, Relaxed);
            advance(&mut self.unwritten, written);
        }
    }
}

/// Drops the first `count` bytes of the queue.
fn advance(queue: &mut VecDeque<Bytes>, mut count: usize) {
    while let Some(front) = queue.front_mut() {
        if front.len() > count {
            front.advance(count);
            return;
        }
        count -= front.len();
        queue.pop_front();
    }
}

async fn run_timer(shared: &Shared) -> ConnectionError {
    loop {
        let due_ms = {
            let mut state = shared.state.lock();
            let now_ms = shared.now_ms();
            state.core.tick(now_ms);
            if state.core.is_closed() {
                // The returned error is a placeholder that callers never see. The core has already queued the real
                // error as an event.
                return ConnectionError::Closed;
            }
            state.timer_ms = state.core.deadline_ms().unwrap_or(u64::MAX);
            state.timer_ms
        };
        if due_ms == u64::MAX {
            shared.timer.notified().await;
        } else {
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(shared.at(due_ms)) => {}
                () = shared.timer.notified() => {}
            }
        }
    }
}

fn from_io(error: &io::Error) -> ConnectionError {
    use io::ErrorKind;
    match error.kind() {
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof => {
            ConnectionError::ClosedByPeer
        }
        _ => security::refusal_in(error)
            .unwrap_or_else(|| ConnectionError::Io { message: error.to_string() }),
    }
}
