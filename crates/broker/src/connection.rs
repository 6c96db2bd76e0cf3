//! One connection: reads frames, hands them to the node and sends the responses.
//!
//! A single task handles both directions and blocks in neither. It sleeps until the socket is ready for the I/O it
//! needs. The response to a parked request is usually sent without the task: see [`Output::send_inline`].

mod close_reason;
mod injected;
mod output;

pub(crate) use output::Output;

use crate::connection_memory::ConnectionCharge;
use crate::frame_budget::{FrameClock, FrameMemory, SMALL_FRAME_MAX};
use crate::latency::RequestTimestamps;
use crate::logins::{LOGIN_FRAME_BYTES_MAX, LOGIN_TIME_MAX_MS};
use crate::receive::{Received, Receiver, has_waiting};
use crate::shared::RefusalReason;
use crate::socket::Flushed;
use crate::worker::{WorkerShell, WorkerState};
use bytes::{Bytes, BytesMut};
use close_reason::CloseReason;
use headwater_node::{ConnectionId, Reply};
use headwater_protocol::ApiKey;
use headwater_security::tls::ListenerTls;
use std::cell::Cell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::Notify;

/// The maximum number of consecutive read rounds before the task yields to the worker's other connections.
const ROUNDS_MAX: usize = 16;
/// The next request is not handled while unsent responses exceed this many bytes. One response may overshoot, so a peer
/// that does not read holds at most this much plus the largest response.
const UNSENT_BYTES_MAX: u64 = 1 << 20;
/// The largest request, in bytes, that is copied out of the read buffer when it must wait behind earlier requests. A
/// larger one fills much of its buffer, so a copy would free little.
const COPIED_BYTES_MAX: usize = 16 << 10;
/// The memory of a request that waits behind earlier ones, besides its bytes.
const FRAME_OVERHEAD_BYTES: usize = 64;
/// How long sending a response may stall because the peer does not read, in ms. A lower `connections.max.idle.ms` takes
/// precedence. Java's consumer reads only while it polls, and its polls can be 5 minutes apart
/// (`max.poll.interval.ms`). A shorter timeout would disconnect well-behaved clients.
const SEND_STALL_MAX_MS: u64 = 600_000;
/// A connection that waits for memory looks again after this time.
const MEMORY_RETRY: Duration = Duration::from_millis(20);
/// A fetch waits at most this long for memory, in ms. Clients give a request 30 s.
const FETCH_WAIT_MAX_MS: u64 = 15_000;

/// Serves a connection until it closes.
pub(crate) async fn serve(
    shell: Rc<WorkerShell>,
    id: ConnectionId,
    stream: TcpStream,
    tls: Option<Arc<ListenerTls>>,
    peer: IpAddr,
) {
    let _forgotten = CloseGuard { shell: &shell, id };
    let Some(wakeup) = shell.wakeup(id) else { return };
    let disconnect_epoch = shell.shared.faults.disconnect_epoch();
    let charge = shell.charge(id, peer, tls.is_some());
    let (stream, tls) = match tls {
        None => (stream, None),
        // Box the handshake future, so that its state does not enlarge the task of every connection.
        Some(tls) => match Box::pin(shell.accept_tls(id, stream, tls, peer, charge.as_ref())).await
        {
            Some((stream, session)) => (stream, Some(session)),
            None => return,
        },
    };
    let mut connection = Connection {
        shell: &shell,
        id,
        wakeup,
        disconnect_epoch,
        stream: Arc::new(stream),
        receiver: Receiver::default(),
        frame_memory: FrameMemory::default(),
        fetch_waits_since_ms: Cell::new(None),
        read: Vec::new(),
        frames: VecDeque::new(),
        frames_copied: false,
        close_reason: None,
        active_us: shell.shared.clock.elapsed_us(),
        login_due_ms: None,
        frame_clock: FrameClock::default(),
        charge,
    };
    let output = Output::new(&connection, tls);
    connection.register(output);
    let Err(end) = connection.run().await;
    tracing::debug!(connection = id.0, reason = %end, "connection ended");
    let state = &mut *shell.lock();
    let Ok(Parts { requests, output, .. }) = connection.parts(state) else { return };
    let login =
        requests.login_failure().map(|reason| RefusalReason { kind: "failed logins", reason });
    if let Some(refusal_reason) = login.or_else(|| end.refusal_reason()) {
        shell.shared.report_refused(peer, &refusal_reason);
    }
    if let Some(tls) = &mut output.tls
        && !matches!(end, CloseReason::InjectedDisconnect)
    {
        tls.close(&connection.stream);
    }
}

/// Removes a connection's state when its task ends, even by a panic. So a handler that panics affects only its own
/// connection.
struct CloseGuard<'a> {
    shell: &'a WorkerShell,
    id: ConnectionId,
}

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        self.shell.remove_connection(self.id);
    }
}

struct Connection<'a> {
    shell: &'a WorkerShell,
    id: ConnectionId,
    /// Notified when there is work other than socket I/O.
    wakeup: Arc<Notify>,
    /// The broker's count of "drop all connections" events when this connection opened. The connection closes once that
    /// count changes.
    disconnect_epoch: u64,
    stream: Arc<TcpStream>,
    receiver: Receiver,
    frame_memory: FrameMemory,
    /// Since when the oldest received request, a fetch, has waited for memory, in elapsed ms.
    fetch_waits_since_ms: Cell<Option<u64>>,
    /// The frames from the current read. Empty between reads.
    read: Vec<Bytes>,
    /// Received requests that have not been handled yet, in order. The socket is not read until this queue is empty.
    frames: VecDeque<Bytes>,
    /// Whether the small requests in `frames` have been copied out of the read buffer.
    frames_copied: bool,
    /// Why the connection will close. Once set, the socket is no longer read, but received requests are still handled
    /// and ready responses are still sent.
    close_reason: Option<CloseReason>,
    /// When bytes last arrived, in elapsed microseconds.
    active_us: u64,
    /// The deadline for completing the SASL login, in elapsed ms.
    login_due_ms: Option<u64>,
    /// The timeout for the rest of a partly received frame.
    frame_clock: FrameClock,
    /// The connection's use of the memory budget, if there is one. Other brokers are exempt.
    charge: Option<ConnectionCharge<'a>>,
}

/// A connection's parts of the worker's state.
struct Parts<'a> {
    requests: &'a mut headwater_node::Connection,
    output: &'a mut Output,
    buffer: &'a mut BytesMut,
}

/// The next step of a connection's task after a round.
enum Next {
    Again,
    /// Waits for the socket or for a parked request.
    Wait(Interest),
    /// Waits a moment for memory.
    Retry,
    /// Waits until a test resumes the broker.
    Pause,
    /// Handles the received requests with the faults that a test has injected.
    Inject,
}

fn api_key_of(frame: &[u8]) -> i16 {
    frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key))
}

impl Connection<'_> {
    fn register(&mut self, output: Output) {
        let state = &mut *self.shell.lock();
        state.outputs.insert(self.id, output);
        let login = state.requests.connection(self.id).and_then(|one| one.login_frame_bytes_max());
        self.login_due_ms = login.map(|_| self.elapsed_ms() + LOGIN_TIME_MAX_MS);
    }

    fn parts<'a>(&self, state: &'a mut WorkerState) -> Result<Parts<'a>, CloseReason> {
        let WorkerState { requests, outputs, buffer, .. } = state;
        let (requests, output) = requests
            .connection(self.id)
            .zip(outputs.get_mut(&self.id))
            .ok_or(CloseReason::NoResponse)?;
        Ok(Parts { requests, output, buffer })
    }

    /// Real time since the broker's start. A test that advances the clocks causes no connection timeouts.
    fn elapsed_ms(&self) -> u64 {
        self.shell.shared.clock.elapsed_ms()
    }

    async fn run(&mut self) -> Result<std::convert::Infallible, CloseReason> {
        loop {
            match self.run_rounds()? {
                // Yield explicitly. Awaiting a ready socket does not yield, so a socket that stays ready would
                // monopolise the thread.
                Next::Again => tokio::task::yield_now().await,
                Next::Wait(wanted) => self.wait(wanted).await?,
                // Box these futures, so that they do not enlarge the task of every connection.
                Next::Retry => {
                    let waiting = tokio::time::timeout(MEMORY_RETRY, self.wait(Interest::ERROR));
                    Box::pin(waiting).await.unwrap_or(Ok(()))?;
                }
                Next::Pause => Box::pin(self.apply_injected_faults(Duration::ZERO)).await?,
                Next::Inject => {
                    Box::pin(self.handle_frames_with_faults()).await?;
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    fn run_rounds(&mut self) -> Result<Next, CloseReason> {
        let state = &mut *self.shell.lock();
        for _ in 0..ROUNDS_MAX {
            match self.send_and_read(&mut self.parts(state)?)? {
                Some(Next::Again) => {}
                Some(next) => return Ok(next),
                None if self.shell.shared.faults.affects_requests() => return Ok(Next::Inject),
                None => {
                    let first = self.frames.pop_front();
                    self.handle_frames(state, first)?;
                }
            }
        }
        Ok(Next::Again)
    }

    async fn wait(&mut self, wanted: Interest) -> Result<(), CloseReason> {
        let stream = &*self.stream;
        let ready = async {
            match wanted {
                // This is the cheaper way, and the usual one.
                Interest::READABLE => poll_fn(|context| stream.poll_read_ready(context)).await,
                _ => stream.ready(wanted).await.map(drop),
            }
        };
        tokio::select! {
            biased;
            () = self.wakeup.notified() => {}
            () = self.frame_memory.wait_for_place() => self.frame_clock.stop(),
            ready = ready => {
                ready?;
                return if wanted == Interest::ERROR { Err(CloseReason::PeerClosed) } else { Ok(()) };
            }
        }
        // The worker wakes each connection periodically, and only then does it check its timeouts.
        let state = &mut *self.shell.lock();
        let parts = self.parts(state)?;
        if wanted == Interest::ERROR {
            // Restart the idle timeout. A client does not count as idle while the broker has stopped reading from
            // it, for example because of a quota.
            parts.output.last_response_ms = self.elapsed_ms();
        }
        self.deadline_passed(&parts).map_or(Ok(()), Err)
    }

    /// Chooses the socket event that the next round will act on. Nothing is read while a response is blocked, so unread
    /// bytes (or EOF) would wake this task in a busy loop and starve the thread's other tasks.
    fn prepare_wait(&mut self, parts: &mut Parts<'_>) -> Result<Next, CloseReason> {
        let is_sent = parts.output.queue.is_empty();
        if let Some(end) = self.close_reason.take_if(|_| is_sent && self.frames.is_empty()) {
            return Err(end);
        }
        let waits_for_memory = self.frame_memory.is_waiting();
        let wanted = match (is_sent, !waits_for_memory && self.wants_to_read(parts)) {
            (false, _) => Interest::WRITABLE,
            (true, true) => Interest::READABLE,
            (true, false) => Interest::ERROR,
        };
        parts.output.awaits_request = wanted == Interest::READABLE;
        self.update_frame_clock(wanted);
        self.update_charge(parts)?;
        if is_sent && (waits_for_memory || self.fetch_waits_since_ms.get().is_some()) {
            return Ok(Next::Retry);
        }
        Ok(Next::Wait(wanted))
    }

    /// Counts the memory that the connection holds while it waits. Fails if it must close to free that memory.
    #[inline]
    fn update_charge(
        &mut self,
        Parts { requests, output, .. }: &mut Parts<'_>,
    ) -> Result<(), CloseReason> {
        let Some(charge) = &mut self.charge else { return Ok(()) };
        if requests.is_of_broker() {
            (self.charge, output.is_charged) = (None, false);
            return Ok(());
        }
        let mut held_bytes =
            if self.frame_memory.is_counted() { 0 } else { self.receiver.memory_bytes() };
        if !self.frames.is_empty() {
            held_bytes +=
                self.frames.iter().map(|it| it.len() + FRAME_OVERHEAD_BYTES).sum::<usize>();
        }
        if requests.in_flight() > 0 {
            held_bytes += requests.waiting_bytes();
        }
        if !output.queue.is_empty() {
            held_bytes += output.queue.memory_bytes();
        }
        let active_ms = output.stalled_since_ms.unwrap_or(self.active_us / 1_000);
        let (principal, clock) = (&requests.context.principal, &self.shell.shared.clock);
        charge.update(principal, held_bytes, active_ms, || clock.elapsed_ms());
        output.is_charged = charge.holds_much();
        if charge.is_evicted() { Err(CloseReason::Evicted(Arc::clone(principal))) } else { Ok(()) }
    }

    fn wants_to_read(&self, parts: &Parts<'_>) -> bool {
        self.close_reason.is_none()
            && self.frames.is_empty()
            && parts.requests.has_room()
            && !self.must_defer_frame(parts)
    }

    /// Whether to postpone reading a large frame, because its request must wait for earlier ones. If read now, it could
    /// stay in memory for minutes, outside the memory limit: `FrameBudget` counts only partly received frames.
    fn must_defer_frame(&self, parts: &Parts<'_>) -> bool {
        self.receiver.frame_bytes() > SMALL_FRAME_MAX
            && !self.frame_memory.is_in_use()
            && !parts.requests.may_begin(self.receiver.partial_frame())
    }

    /// Starts or stops the timeout for a partly received frame. It runs while the broker waits for the client's bytes.
    /// If the frame holds reserved memory, it also runs while the client does not read its responses.
    fn update_frame_clock(&mut self, wanted: Interest) {
        let holds_room = self.frame_memory.is_counted() && !self.frame_memory.is_waiting();
        if holds_room || wanted == Interest::READABLE && self.receiver.is_within_frame() {
            self.frame_clock.run(self.elapsed_ms());
        } else {
            self.frame_clock.stop();
        }
    }

    /// Sends the ready responses, and reads from the socket if no received request is waiting. Returns `None` if a
    /// request can be handled.
    fn send_and_read(&mut self, parts: &mut Parts<'_>) -> Result<Option<Next>, CloseReason> {
        let shared = &*self.shell.shared;
        parts.output.awaits_request = false;
        self.collect_responses(parts, || shared.clock.elapsed_us());
        if self.is_cut() {
            return Err(CloseReason::InjectedDisconnect);
        }
        if shared.faults.is_paused() && !self.shell.is_stopping() {
            return Ok(Some(Next::Pause));
        }
        if parts.output.flush(shared)? == Flushed::All {
            let has_read = self.frames.is_empty() && self.read(parts);
            if self.may_handle(parts) {
                return Ok(None);
            }
            if has_read && self.frames.is_empty() {
                return Ok(Some(Next::Again));
            }
            self.copy_waiting_frames();
        }
        self.prepare_wait(parts).map(Some)
    }

    /// Reads from the socket once. Returns false if the connection must wait.
    fn read(&mut self, parts: &mut Parts<'_>) -> bool {
        if !self.wants_to_read(parts) {
            return false;
        }
        let (arrived, length) = (self.receiver.arrived_bytes(), self.receiver.frame_bytes());
        let is_complete =
            || has_waiting(&self.stream, length - arrived, parts.output.tls.is_some());
        let budget = &self.shell.shared.budget;
        let Some(buffer_bytes) = self.frame_memory.capacity(budget, (arrived, length), is_complete)
        else {
            return false;
        };
        let before_login = parts.requests.login_frame_bytes_max();
        match self.receiver.read(
            &self.stream,
            parts.output.tls.as_deref_mut(),
            parts.buffer,
            (
                before_login
                    .map_or(self.shell.frame_bytes_max, |max| max.min(LOGIN_FRAME_BYTES_MAX)),
                buffer_bytes,
            ),
            &mut self.read,
        ) {
            Ok(Received::Blocked) => return false,
            Ok(Received::Some) => self.record_activity(),
            Ok(Received::End) => self.close_reason = Some(CloseReason::PeerClosed),
            // Requests before the bad frame are still handled.
            Err(error) => self.close_reason = Some(error.into()),
        }
        self.frames.extend(self.read.drain(..));
        self.frames_copied = false;
        true
    }

    /// Whether the oldest received request may be handled: no earlier request blocks it, the unsent responses are below
    /// their limit, and it need not wait for memory.
    fn may_handle(&self, parts: &Parts<'_>) -> bool {
        let since_ms = self.fetch_waits_since_ms.take();
        let Some(frame) = self.frames.front() else { return false };
        if !parts.requests.may_begin(frame) || parts.output.queue.bytes() >= UNSENT_BYTES_MAX {
            return false;
        }
        let Some(charge) = &self.charge else { return true };
        let is_fetch =
            [ApiKey::Fetch.code(), ApiKey::ShareFetch.code()].contains(&api_key_of(frame));
        if !is_fetch || !charge.should_wait(|| self.elapsed_ms()) {
            return true;
        }
        let since_ms = since_ms.unwrap_or(self.elapsed_ms());
        if self.elapsed_ms() > since_ms + FETCH_WAIT_MAX_MS {
            return true;
        }
        self.fetch_waits_since_ms.set(Some(since_ms));
        false
    }

    /// Takes the oldest received request if it may be handled.
    fn next_frame(&mut self, state: &mut WorkerState) -> Result<Option<Bytes>, CloseReason> {
        let may_handle = !self.frames.is_empty() && self.may_handle(&self.parts(state)?);
        Ok(if may_handle { self.frames.pop_front() } else { None })
    }

    /// Handles requests until one must wait, or the unsent responses reach their limit. It begins with `next`, which
    /// the caller has taken from the queue.
    fn handle_frames(
        &mut self,
        state: &mut WorkerState,
        mut next: Option<Bytes>,
    ) -> Result<(), CloseReason> {
        let mut begun_us = self.shell.shared.clock.elapsed_us();
        while let Some(frame) = next {
            begun_us = self.handle_frame(state, frame, None, begun_us)?;
            next = self.next_frame(state)?;
        }
        state.end_round(&self.shell.shared);
        Ok(())
    }

    /// Handles one request, unless a test has injected its response. Returns the time at the end.
    fn handle_frame(
        &mut self,
        state: &mut WorkerState,
        frame: Bytes,
        injected: Option<Reply>,
        begun_us: u64,
    ) -> Result<u64, CloseReason> {
        let shared = &*self.shell.shared;
        let api_key = api_key_of(&frame);
        let outcome = state.handle(shared, self.id, frame, injected);
        let (handled_us, received_us) = (shared.clock.elapsed_us(), self.active_us);
        let parts = &mut self.parts(state)?;
        match outcome {
            Ok(()) => parts.output.push(
                shared,
                RequestTimestamps {
                    api_key,
                    received_us,
                    begun_us,
                    handled_us,
                    ready_us: handled_us,
                },
            ),
            Err(error) => {
                tracing::debug!(connection = self.id.0, %error, "request refused");
                self.close_reason = Some(error.into());
                self.frames.clear();
            }
        }
        self.collect_responses(parts, || handled_us);
        Ok(handled_us)
    }

    /// Copies small waiting requests out of the shared read buffer. They may wait a long time, and each would keep the
    /// whole buffer alive.
    fn copy_waiting_frames(&mut self) {
        if std::mem::replace(&mut self.frames_copied, true) {
            return;
        }
        for frame in self.frames.iter_mut().filter(|frame| frame.len() <= COPIED_BYTES_MAX) {
            *frame = Bytes::copy_from_slice(frame);
        }
    }

    fn record_activity(&mut self) {
        self.active_us = self.shell.shared.clock.elapsed_us();
        if !self.read.is_empty() {
            // A frame is complete, so reset its timeout and release its reserved memory. Any remaining bytes belong to
            // a new frame.
            self.frame_clock.stop();
            if self.frame_memory.is_in_use() {
                self.frame_memory = FrameMemory::default();
            }
        }
    }

    /// Moves ready responses to the send queue, and notices whether the connection must close.
    fn collect_responses(&mut self, parts: &mut Parts<'_>, now_us: impl FnOnce() -> u64) {
        parts.output.collect(&self.shell.shared, parts.requests, now_us);
        let over = if self.shell.is_stopping() {
            CloseReason::Stopping
        } else if parts.requests.is_closing() {
            parts.requests.session_end().map_or(CloseReason::NoResponse, CloseReason::SessionEnded)
        } else {
            return;
        };
        self.frames.clear();
        self.close_reason.get_or_insert(over);
    }

    fn deadline_passed(&self, Parts { requests, output, .. }: &Parts<'_>) -> Option<CloseReason> {
        if let Some(end) = requests.session_end() {
            return Some(CloseReason::SessionEnded(end));
        }
        let now_ms = self.elapsed_ms();
        if self.login_due_ms.is_some_and(|due_ms| now_ms > due_ms)
            && requests.login_frame_bytes_max().is_some()
        {
            return Some(CloseReason::LoginTimeout);
        }
        if let Some(since_ms) = output.stalled_since_ms {
            let time_max_ms = self.shell.idle_max_ms.min(SEND_STALL_MAX_MS);
            if now_ms.saturating_sub(since_ms) > time_max_ms {
                return Some(CloseReason::SendTimeout);
            }
        }
        let time_max_ms = self.frame_memory.time_max_ms(self.receiver.frame_bytes());
        if let Some(has_run_out) = self.frame_clock.has_expired(time_max_ms, now_ms) {
            return has_run_out.then_some(CloseReason::ReceiveTimeout);
        }
        let active_ms = output.last_response_ms.max(self.active_us / 1_000);
        let idle = now_ms.saturating_sub(active_ms) > self.shell.idle_max_ms
            && output.queue.is_empty()
            && !self.frame_memory.is_waiting()
            && requests.in_flight() == 0;
        idle.then_some(CloseReason::Idle)
    }
}
