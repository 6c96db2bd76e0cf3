//! One connection: reads frames, hands them to the node and sends the responses.
//!
//! A single task handles both directions and blocks in neither. It sleeps until the socket is ready for the I/O it
//! needs, or until a parked request of this connection completes.

mod injected;

use crate::frame_budget::{FrameClock, SMALL_FRAME_MAX};
use crate::latency::RequestTimestamps;
use crate::logins::LOGIN_TIME_MAX_MS;
use crate::receive::{ReceiveError, Received, Receiver};
use crate::security::Session;
use crate::shared::RefusalReason;
use crate::socket::{Flushed, SendQueue};
use crate::worker::WorkerShell;
use bytes::Bytes;
use headwater_node::{ConnectionId, FrameError, Reply};
use headwater_protocol::frame;
use headwater_security::tls::ListenerTls;
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit};

/// The maximum number of consecutive read rounds before the task yields to the worker's other connections.
const ROUNDS_MAX: usize = 16;
/// The next request is not handled while unsent responses exceed this many bytes. One response may overshoot, so a peer
/// that does not read holds at most this much plus the largest response.
const UNSENT_BYTES_MAX: u64 = 1 << 20;
/// The largest request, in bytes, that is copied out of the read buffer when it must wait behind earlier requests. A
/// larger one fills much of its buffer, so a copy would free little.
const COPIED_BYTES_MAX: usize = 16 << 10;
/// How long sending a response may stall because the peer does not read, in ms. A lower `connections.max.idle.ms` takes
/// precedence. Java's consumer reads only while it polls, and its polls can be 5 minutes apart
/// (`max.poll.interval.ms`). A shorter timeout would disconnect well-behaved clients.
const SEND_STALL_MAX_MS: u64 = 600_000;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum CloseReason {
    #[error("the peer closed it")]
    PeerClosed,
    #[error("it was idle too long")]
    Idle,
    #[error("a test has cut it")]
    InjectedDisconnect,
    #[error("the broker is stopping")]
    Stopping,
    #[error("the peer took nothing of its answer for too long")]
    SendTimeout,
    #[error("a request could not be answered")]
    NoResponse,
    #[error("a frame took too long to arrive")]
    ReceiveTimeout,
    #[error("the client did not log in in time")]
    LoginTimeout,
    #[error("{0}")]
    Receive(#[from] ReceiveError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
}

impl CloseReason {
    /// Returns the reason to log for operators, if the broker closed a connection that the client still wanted to use.
    fn refusal_reason(&self) -> Option<RefusalReason> {
        let kind = match self {
            CloseReason::Receive(ReceiveError::Frame(error)) => {
                match detect_other_protocol(error) {
                    Some(protocol) => {
                        let reason =
                            format!("{protocol} came to a listener for plain Kafka requests");
                        return Some(RefusalReason { kind: protocol, reason });
                    }
                    None => "wrong lengths",
                }
            }
            CloseReason::Receive(ReceiveError::Io(error))
                if error.kind() == io::ErrorKind::InvalidData =>
            {
                "broken TLS records"
            }
            CloseReason::Frame(FrameError::Malformed(_)) => "malformed requests",
            CloseReason::Frame(FrameError::UnsupportedApi { .. }) => "unsupported requests",
            CloseReason::Frame(
                FrameError::TooManyWaiting | FrameError::Refused | FrameError::UnknownConnection,
            )
            | CloseReason::NoResponse => "unanswered requests",
            CloseReason::ReceiveTimeout | CloseReason::SendTimeout | CloseReason::LoginTimeout => {
                "slow clients"
            }
            CloseReason::PeerClosed
            | CloseReason::Idle
            | CloseReason::InjectedDisconnect
            | CloseReason::Stopping
            | CloseReason::Io(_)
            | CloseReason::Receive(ReceiveError::Io(_)) => return None,
        };
        Some(RefusalReason { kind, reason: self.to_string() })
    }
}

/// Detects another protocol whose first bytes were misread as a frame length.
fn detect_other_protocol(error: &frame::FrameError) -> Option<&'static str> {
    let frame::FrameError::TooLarge { claimed_bytes, .. } = error else { return None };
    match &u32::try_from(*claimed_bytes).ok()?.to_be_bytes() {
        // 0x16 starts a TLS handshake record, and 0x03 is its major version.
        [0x16, 0x03, ..] => Some("TLS"),
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"PRI " => Some("HTTP"),
        _ => None,
    }
}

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
    let disconnect_epoch = shell.faults().disconnect_epoch();
    let (stream, tls) = match tls {
        None => (stream, None),
        // Box the handshake future, so that its state does not enlarge the task of every connection.
        Some(tls) => match Box::pin(shell.accept_tls(id, stream, tls, peer)).await {
            Some((stream, session)) => (stream, Some(session)),
            None => return,
        },
    };
    let mut connection = Connection {
        shell: &shell,
        id,
        wakeup,
        disconnect_epoch,
        tls,
        stream,
        receiver: Receiver::default(),
        reservation: Reservation::NotRequested,
        sending: SendQueue::default(),
        read: Vec::new(),
        frames: VecDeque::new(),
        frames_copied: false,
        in_flight: VecDeque::new(),
        responses_ready: 0,
        close_reason: None,
        active_us: shell.elapsed_us(),
        login_due_ms: shell
            .login_frame_bytes_max(id)
            .map(|_| shell.elapsed_ms() + LOGIN_TIME_MAX_MS),
        last_response_ms: 0,
        frame_clock: FrameClock::default(),
        stalled_since_ms: None,
    };
    let end = connection.run().await;
    tracing::debug!(connection = id.0, reason = %end, "connection ended");
    if let Some(refusal_reason) = shell.login_refusal_reason(id).or_else(|| end.refusal_reason()) {
        shell.report_refused(peer, &refusal_reason);
    }
    if let Some(tls) = &mut connection.tls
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
    wakeup: Rc<Notify>,
    /// The broker's count of "drop all connections" events when this connection opened. The connection closes once that
    /// count changes.
    disconnect_epoch: u64,
    stream: TcpStream,
    tls: Option<Box<Session>>,
    receiver: Receiver,
    /// Memory reserved for the frame being received.
    reservation: Reservation,
    sending: SendQueue,
    /// The frames from the current read. Empty between reads.
    read: Vec<Bytes>,
    /// Received requests that have not been handled yet, in order. The socket is not read until this queue is empty.
    frames: VecDeque<Bytes>,
    /// Whether the small requests in `frames` have been copied out of the read buffer.
    frames_copied: bool,
    /// Handled requests whose responses are not sent yet.
    in_flight: VecDeque<RequestTimestamps>,
    /// The number of requests at the front of `in_flight` whose responses are ready.
    responses_ready: usize,
    /// Why the connection will close. Once set, the socket is no longer read, but received requests are still handled
    /// and ready responses are still sent.
    close_reason: Option<CloseReason>,
    /// When bytes last arrived, on the [`WorkerShell::elapsed_us`] clock.
    active_us: u64,
    /// When the last response was written to the socket, on the clock of [`WorkerShell::elapsed_ms`]. The idle timeout
    /// restarts then, so that a request that was parked for minutes does not make its client look idle.
    last_response_ms: u64,
    /// The deadline for completing the SASL login, on the [`WorkerShell::elapsed_ms`] clock.
    login_due_ms: Option<u64>,
    /// The timeout for the rest of a partly received frame.
    frame_clock: FrameClock,
    /// When the peer stopped reading pending responses, by [`WorkerShell::elapsed_ms`].
    stalled_since_ms: Option<u64>,
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        let waiting = self.in_flight.iter().skip(self.responses_ready);
        waiting.for_each(|taken| self.shell.end_wait(taken.api_key));
    }
}

/// The memory reservation for the frame being received.
enum Reservation {
    /// No memory has been requested, because no frame is arriving or its length is not known yet.
    NotRequested,
    /// Other connections hold the memory that this frame needs. Reading pauses meanwhile.
    Requested(Pin<Box<dyn Future<Output = Option<OwnedSemaphorePermit>>>>),
    /// Any memory that the frame needs is reserved, so reading may continue.
    Granted { _permit: Option<OwnedSemaphorePermit> },
}

impl Reservation {
    fn is_requested(&self) -> bool {
        matches!(self, Self::Requested(_))
    }

    /// Waits for the requested memory, or forever if none was requested. Cancel-safe.
    async fn granted(&mut self) -> Option<OwnedSemaphorePermit> {
        match self {
            Self::Requested(reservation) => reservation.as_mut().await,
            Self::NotRequested | Self::Granted { .. } => std::future::pending().await,
        }
    }
}

enum Next {
    Again,
    Wait,
}

impl Connection<'_> {
    async fn run(&mut self) -> CloseReason {
        loop {
            let mut waits = false;
            for _ in 0..ROUNDS_MAX {
                match self.round().await {
                    Ok(Next::Again) => {}
                    Ok(Next::Wait) => {
                        waits = true;
                        break;
                    }
                    Err(end) => return end,
                }
            }
            if self.sending.is_empty()
                && self.frames.is_empty()
                && let Some(end) = self.close_reason.take()
            {
                return end;
            }
            if !waits {
                // Yield explicitly. Awaiting a ready socket does not yield, so a socket that stays ready would
                // monopolise the thread.
                tokio::task::yield_now().await;
                continue;
            }
            // Wait only for the socket event that the next loop iteration will act on. Nothing is read while a response
            // is blocked, so unread bytes (or EOF) would wake this task in a busy loop and starve the thread's other
            // tasks.
            let wanted = match (self.sending.is_empty(), self.wants_to_read()) {
                (false, _) => Interest::WRITABLE,
                (true, true) => Interest::READABLE,
                (true, false) => Interest::ERROR,
            };
            self.update_frame_clock(wanted);
            tokio::select! {
                biased;
                () = self.wakeup.notified() => {}
                permit = self.reservation.granted() => self.reservation = Reservation::Granted { _permit: permit },
                ready = self.stream.ready(wanted) => match ready {
                    Err(error) => return error.into(),
                    Ok(_) if wanted == Interest::ERROR => return CloseReason::PeerClosed,
                    Ok(_) => {}
                },
            }
            if wanted == Interest::ERROR {
                // Restart the idle timeout. A client does not count as idle while the broker has stopped reading from
                // it, for example because of a quota.
                self.last_response_ms = self.shell.elapsed_ms();
            }
            if let Some(end) = self.deadline_passed() {
                return end;
            }
        }
    }

    fn wants_to_read(&self) -> bool {
        self.close_reason.is_none()
            && self.frames.is_empty()
            && !self.reservation.is_requested()
            && self.shell.has_capacity(self.id)
            && !self.must_defer_frame()
    }

    /// Whether to postpone reading a large frame, because its request must wait for earlier ones. If read now, it could
    /// stay in memory for minutes, outside the memory limit: `FrameBudget` counts only partly received frames.
    fn must_defer_frame(&self) -> bool {
        matches!(self.reservation, Reservation::NotRequested)
            && self.receiver.frame_bytes() > SMALL_FRAME_MAX
            && !self.shell.may_begin(self.id, self.receiver.partial_frame())
    }

    /// Starts or stops the timeout for a partly received frame. It runs while the broker waits for the client's bytes.
    /// If the frame holds reserved memory, it also runs while the client does not read its responses.
    fn update_frame_clock(&mut self, wanted: Interest) {
        let holds_room = matches!(self.reservation, Reservation::Granted { _permit: Some(_) });
        if holds_room || wanted == Interest::READABLE && self.receiver.is_within_frame() {
            self.frame_clock.run(self.shell.elapsed_ms());
        } else {
            self.frame_clock.stop();
        }
    }

    /// Sends the ready responses, then handles the received requests. Reads from the socket only if no received request
    /// is waiting.
    async fn round(&mut self) -> Result<Next, CloseReason> {
        self.collect_responses(WorkerShell::elapsed_us);
        self.apply_injected_faults(Duration::ZERO).await?;
        if self.has_to_flush() && self.flush()? == Flushed::Blocked {
            return Ok(Next::Wait);
        }
        if self.frames.is_empty()
            && let Some(next) = self.read()
        {
            return Ok(next);
        }
        if !self.may_handle() {
            self.copy_waiting_frames();
            return Ok(Next::Wait);
        }
        self.apply_injected_faults(self.shell.faults().delay()).await?;
        if self.shell.faults().intercepts() {
            // Box this future, so that it does not enlarge the task of every connection.
            Box::pin(self.handle_intercepted_frames()).await?;
        } else {
            self.handle_frames();
        }
        Ok(Next::Again)
    }

    fn has_to_flush(&self) -> bool {
        // Always flush a TLS connection, because TLS may have protocol messages to send even when there is no response.
        !self.sending.is_empty() || self.responses_ready > 0 || self.tls.is_some()
    }

    fn flush(&mut self) -> io::Result<Flushed> {
        let before = self.sending.bytes();
        let flushed = match &mut self.tls {
            None => self.sending.flush(&self.stream)?,
            Some(tls) => self.sending.flush_encrypted(&self.stream, tls)?,
        };
        match flushed {
            Flushed::All => {
                self.stalled_since_ms = None;
                let (now_us, answered) =
                    (self.shell.elapsed_us(), std::mem::take(&mut self.responses_ready));
                if before > 0 {
                    self.last_response_ms = now_us / 1_000;
                }
                self.shell.record_latencies(self.in_flight.drain(..answered), now_us);
            }
            Flushed::Blocked if self.sending.bytes() < before => {
                self.stalled_since_ms = Some(self.shell.elapsed_ms());
            }
            Flushed::Blocked => {
                self.stalled_since_ms.get_or_insert_with(|| self.shell.elapsed_ms());
            }
        }
        Ok(flushed)
    }

    /// Reads from the socket once. Returns `None` if a complete request has arrived, and otherwise whether to wait or
    /// to try again.
    fn read(&mut self) -> Option<Next> {
        if !self.wants_to_read() {
            return Some(Next::Wait);
        }
        let frame_bytes = self.receiver.frame_bytes();
        if frame_bytes > 0 && matches!(self.reservation, Reservation::NotRequested) {
            match self.shell.budget().reserve(frame_bytes) {
                None => self.reservation = Reservation::Granted { _permit: None },
                Some(reservation) => {
                    self.reservation = Reservation::Requested(Box::pin(reservation));
                    return Some(Next::Wait);
                }
            }
        }
        match self.shell.read(
            // Look up the pre-login frame size limit only on a SASL listener.
            self.login_due_ms.and_then(|_| self.shell.login_frame_bytes_max(self.id)),
            &mut self.receiver,
            &self.stream,
            self.tls.as_deref_mut(),
            &mut self.read,
        ) {
            Ok(Received::Blocked) => return Some(Next::Wait),
            Ok(Received::Some) => self.record_activity(),
            Ok(Received::End) => self.close_reason = Some(CloseReason::PeerClosed),
            // Requests before the bad frame are still handled.
            Err(error) => self.close_reason = Some(error.into()),
        }
        self.frames.extend(self.read.drain(..));
        self.frames_copied = false;
        self.frames.is_empty().then_some(Next::Again)
    }

    /// Whether the oldest received request may be handled: no earlier request blocks it, and the unsent responses are
    /// below their limit.
    fn may_handle(&self) -> bool {
        self.sending.bytes() < UNSENT_BYTES_MAX
            && self.frames.front().is_some_and(|frame| self.shell.may_begin(self.id, frame))
    }

    /// Handles requests until one must wait, or the unsent responses reach their limit.
    fn handle_frames(&mut self) {
        let mut begun_us = self.shell.elapsed_us();
        while self.may_handle()
            && let Some(frame) = self.frames.pop_front()
        {
            begun_us = self.handle_frame(frame, None, begun_us);
        }
        self.shell.end_round();
    }

    /// Handles one request, unless a test has injected its response. Returns the time at the end.
    fn handle_frame(&mut self, frame: Bytes, injected: Option<Reply>, begun_us: u64) -> u64 {
        let api_key = frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key));
        let outcome = self.shell.handle(self.id, frame, injected);
        let handled_us = self.shell.elapsed_us();
        match outcome {
            Ok(()) => {
                let came_us = self.active_us;
                let ready_us = handled_us;
                let taken = RequestTimestamps {
                    api_key,
                    received_us: came_us,
                    begun_us,
                    handled_us,
                    ready_us,
                };
                self.in_flight.push_back(taken);
                // The request counts as waiting until its response is collected, usually by `collect_responses` just
                // below.
                self.shell.begin_wait(api_key);
            }
            Err(error) => {
                tracing::debug!(connection = self.id.0, %error, "request refused");
                self.close_reason = Some(error.into());
                self.frames.clear();
            }
        }
        self.collect_responses(|_| handled_us);
        handled_us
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
        self.active_us = self.shell.elapsed_us();
        if !self.read.is_empty() {
            // A frame is complete, so reset its timeout and release its reserved memory. Any remaining bytes belong to
            // a new frame.
            self.frame_clock.stop();
            self.reservation = Reservation::NotRequested;
        }
    }

    /// Moves ready responses to the send queue, in request order. Calls `now_us` only if there are any.
    fn collect_responses(&mut self, now_us: impl FnOnce(&WorkerShell) -> u64) {
        let (left, is_closing) =
            self.shell.take_responses(self.id, |reply| self.sending.extend(reply.into_parts()));
        let answered = self.in_flight.len().saturating_sub(left).max(self.responses_ready);
        if answered > self.responses_ready {
            let ready_us = now_us(self.shell);
            for taken in self.in_flight.range_mut(self.responses_ready..answered) {
                taken.ready_us = ready_us;
                self.shell.end_wait(taken.api_key);
            }
            self.responses_ready = answered;
        }
        let over = if self.shell.is_stopping() {
            CloseReason::Stopping
        } else if is_closing {
            CloseReason::NoResponse
        } else {
            return;
        };
        self.frames.clear();
        self.close_reason.get_or_insert(over);
    }

    fn deadline_passed(&self) -> Option<CloseReason> {
        let now_ms = self.shell.elapsed_ms();
        if self.login_due_ms.is_some_and(|due_ms| now_ms > due_ms)
            && self.shell.login_frame_bytes_max(self.id).is_some()
        {
            return Some(CloseReason::LoginTimeout);
        }
        if let Some(since_ms) = self.stalled_since_ms {
            let time_max_ms = self.shell.idle_max_ms().min(SEND_STALL_MAX_MS);
            if now_ms.saturating_sub(since_ms) > time_max_ms {
                return Some(CloseReason::SendTimeout);
            }
        }
        let frame_bytes = self.receiver.frame_bytes();
        if let Some(has_run_out) = self.frame_clock.has_expired(frame_bytes, now_ms) {
            return has_run_out.then_some(CloseReason::ReceiveTimeout);
        }
        let active_ms = self.last_response_ms.max(self.active_us / 1_000);
        let idle = now_ms.saturating_sub(active_ms) > self.shell.idle_max_ms()
            && self.sending.is_empty()
            && !self.reservation.is_requested()
            && self.shell.in_flight(self.id) == 0;
        idle.then_some(CloseReason::Idle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::frame::FrameLen;

    #[test]
    fn other_protocols_are_recognised_by_their_first_bytes() {
        let complaint = |prefix: [u8; 4]| {
            let error = FrameLen::parse(prefix, 1 << 20).expect_err("too large");
            CloseReason::from(ReceiveError::from(error))
                .refusal_reason()
                .map(|complaint| complaint.reason)
        };
        let told = |protocol| format!("{protocol} came to a listener for plain Kafka requests");
        assert_eq!(complaint([0x16, 3, 1, 2]), Some(told("TLS")));
        assert_eq!(complaint(*b"GET "), Some(told("HTTP")));
        let large = complaint([0x10, 0, 0, 0]).expect("it is told");
        assert!(large.contains("268435456"), "{large}");
        assert_eq!(CloseReason::PeerClosed.refusal_reason(), None);
    }
}
