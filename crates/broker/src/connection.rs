//! One connection: reads frames, hands them to the node, sends the answers.
//!
//! A single task does both directions without waiting in either: it sleeps until the socket can do
//! something that is wanted, or until a parked request of this connection has been answered.

use crate::frame_budget::{FrameClock, SMALL_FRAME_MAX};
use crate::latency::Taken;
use crate::logins::LOGIN_TIME_MAX_MS;
use crate::receive::{ReceiveError, Received, Receiver};
use crate::security::Session;
use crate::shared::Complaint;
use crate::socket::{Flushed, SendQueue};
use crate::worker::WorkerShell;
use bytes::Bytes;
use headwater_node::{ConnectionId, FrameError};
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
use tokio::time::{Instant, timeout_at};

/// Rounds of reading before other connections of the worker get their turn.
const ROUNDS_MAX: usize = 16;
/// Bytes of answers that may wait for the socket before the next request is handled. One answer may
/// go beyond it, so a connection whose peer does not read holds this and the largest answer.
const UNSENT_BYTES_MAX: u64 = 1 << 20;
/// Largest request in bytes that is copied when it has to wait for its turn. Larger ones fill much of
/// their buffer themselves.
const COPIED_BYTES_MAX: usize = 16 << 10;
/// How long a peer may take nothing of an answer, in ms, where `connections.max.idle.ms` says no
/// less. Java's consumer reads only while it polls, which it may leave for 5 minutes
/// (`max.poll.interval.ms`), so a shorter time would cut off clients that do nothing wrong.
const SEND_STALL_MAX_MS: u64 = 600_000;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("the peer closed it")]
    PeerClosed,
    #[error("it was idle too long")]
    Idle,
    #[error("a test has cut it")]
    Cut,
    #[error("the broker is stopping")]
    Stopping,
    #[error("the peer took nothing of its answer for too long")]
    NotTaken,
    #[error("a request could not be answered")]
    Unanswered,
    #[error("a frame took too long to arrive")]
    TooSlow,
    #[error("the client did not log in in time")]
    NoLogin,
    #[error("{0}")]
    Receive(#[from] ReceiveError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
}

impl End {
    /// What an operator should know of it: why the broker has given up a connection whose client would
    /// have gone on.
    fn complaint(&self) -> Option<Complaint> {
        let kind = match self {
            End::Receive(ReceiveError::Frame(error)) => match spoken_instead(error) {
                Some(protocol) => {
                    let reason = format!("{protocol} came to a listener for plain Kafka requests");
                    return Some(Complaint { kind: protocol, reason });
                }
                None => "wrong lengths",
            },
            End::Receive(ReceiveError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                "broken TLS records"
            }
            End::Frame(FrameError::Malformed(_)) => "malformed requests",
            End::Frame(FrameError::UnsupportedApi { .. }) => "unsupported requests",
            End::Frame(
                FrameError::TooManyWaiting | FrameError::Refused | FrameError::UnknownConnection,
            )
            | End::Unanswered => "unanswered requests",
            End::TooSlow | End::NotTaken | End::NoLogin => "slow clients",
            End::PeerClosed
            | End::Idle
            | End::Cut
            | End::Stopping
            | End::Io(_)
            | End::Receive(ReceiveError::Io(_)) => return None,
        };
        Some(Complaint { kind, reason: self.to_string() })
    }
}

/// The protocol whose first bytes were taken for the length of a frame.
fn spoken_instead(error: &frame::FrameError) -> Option<&'static str> {
    let frame::FrameError::TooLarge { claimed_bytes, .. } = error else { return None };
    match &u32::try_from(*claimed_bytes).ok()?.to_be_bytes() {
        // A handshake record of TLS, and its version.
        [0x16, 0x03, ..] => Some("TLS"),
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"PRI " => Some("HTTP"),
        _ => None,
    }
}

/// Serves a connection to its end.
pub(crate) async fn serve(
    shell: Rc<WorkerShell>,
    id: ConnectionId,
    stream: TcpStream,
    tls: Option<Arc<ListenerTls>>,
    peer: IpAddr,
) {
    let _forgotten = ForgetAtEnd { shell: &shell, id };
    let Some(bell) = shell.bell(id) else { return };
    let cuts = shell.interference().cuts();
    let (stream, tls) = match tls {
        None => (stream, None),
        // The box keeps the handshake's state out of the task of every other connection.
        Some(tls) => match Box::pin(shell.secure(id, stream, tls, peer)).await {
            Some((stream, session)) => (stream, Some(session)),
            None => return,
        },
    };
    let mut connection = Connection {
        shell: &shell,
        id,
        bell,
        cuts,
        tls,
        stream,
        receiver: Receiver::default(),
        room: Room::NotAsked,
        sending: SendQueue::default(),
        read: Vec::new(),
        frames: VecDeque::new(),
        frames_copied: false,
        under_way: VecDeque::new(),
        answered: 0,
        end: None,
        active_us: shell.elapsed_us(),
        login_due_ms: shell
            .login_frame_bytes_max(id)
            .map(|_| shell.elapsed_ms() + LOGIN_TIME_MAX_MS),
        answered_ms: 0,
        frame_clock: FrameClock::default(),
        stalled_since_ms: None,
    };
    let end = connection.run().await;
    tracing::debug!(connection = id.0, reason = %end, "connection ended");
    if let Some(complaint) = shell.login_complaint(id).or_else(|| end.complaint()) {
        shell.tell_refused(peer, &complaint);
    }
    if let Some(tls) = &mut connection.tls
        && !matches!(end, End::Cut)
    {
        tls.close(&connection.stream);
    }
}

/// Sees to it that a connection is forgotten however its task ends: a handler that panics costs its
/// own connection and nothing else.
struct ForgetAtEnd<'a> {
    shell: &'a WorkerShell,
    id: ConnectionId,
}

impl Drop for ForgetAtEnd<'_> {
    fn drop(&mut self) {
        self.shell.forget(self.id);
    }
}

struct Connection<'a> {
    shell: &'a WorkerShell,
    id: ConnectionId,
    /// Rung when there is something to do besides the socket.
    bell: Rc<Notify>,
    /// How often all connections had been cut when this one began.
    cuts: u64,
    stream: TcpStream,
    tls: Option<Box<Session>>,
    receiver: Receiver,
    /// Memory set aside for the frame under way.
    room: Room,
    sending: SendQueue,
    /// What one read brought; empty between reads.
    read: Vec<Bytes>,
    /// Requests that have come and are not handled yet, in order. Nothing is read before they are.
    frames: VecDeque<Bytes>,
    /// Whether the small ones among them are copies.
    frames_copied: bool,
    /// Requests that were handled and whose answers are not sent yet.
    under_way: VecDeque<Taken>,
    /// How many of them, from the front on, have their answers; the others wait.
    answered: usize,
    /// Set when no more is to be read; what has come is still handled, what is ready still sent.
    end: Option<End>,
    /// When bytes last came, by [`WorkerShell::elapsed_us`].
    active_us: u64,
    /// When the last answer was with the kernel, by [`WorkerShell::elapsed_ms`]. A request may wait for
    /// minutes, and its client is not idle then.
    answered_ms: u64,
    /// When the client of a SASL listener must have logged in, by [`WorkerShell::elapsed_ms`].
    login_due_ms: Option<u64>,
    /// How long the rest of the frame under way is waited for.
    frame_clock: FrameClock,
    /// Since when the peer has taken nothing of what waits for it, by [`WorkerShell::elapsed_ms`].
    stalled_since_ms: Option<u64>,
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        let waiting = self.under_way.iter().skip(self.answered);
        waiting.for_each(|taken| self.shell.end_wait(taken.api_key));
    }
}

/// Room in memory for the frame under way.
enum Room {
    /// No frame, or one whose length is not known yet.
    NotAsked,
    /// Others hold what this frame needs; nothing is read meanwhile.
    Asked(Pin<Box<dyn Future<Output = Option<OwnedSemaphorePermit>>>>),
    /// It may be read.
    Granted { _permit: Option<OwnedSemaphorePermit> },
}

impl Room {
    fn is_asked(&self) -> bool {
        matches!(self, Self::Asked(_))
    }

    /// Waits for the room that was asked for; for ever where none was. Cancel-safe.
    async fn granted(&mut self) -> Option<OwnedSemaphorePermit> {
        match self {
            Self::Asked(room) => room.as_mut().await,
            Self::NotAsked | Self::Granted { .. } => std::future::pending().await,
        }
    }
}

enum Next {
    Again,
    Wait,
}

impl Connection<'_> {
    async fn run(&mut self) -> End {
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
                && let Some(end) = self.end.take()
            {
                return end;
            }
            if !waits {
                // A socket that stays ready would never let go of the thread by itself: waiting for
                // what is there already does not yield.
                tokio::task::yield_now().await;
                continue;
            }
            // Only what the next round will use up may be waited for. While an answer is blocked
            // nothing is read, so bytes that have come (or the peer's end) would wake this task at
            // once, for ever, and the thread would see no other event again.
            let wanted = match (self.sending.is_empty(), self.wants_to_read()) {
                (false, _) => Interest::WRITABLE,
                (true, true) => Interest::READABLE,
                (true, false) => Interest::ERROR,
            };
            self.keep_frame_clock(wanted);
            tokio::select! {
                biased;
                () = self.bell.notified() => {}
                permit = self.room.granted() => self.room = Room::Granted { _permit: permit },
                ready = self.stream.ready(wanted) => match ready {
                    Err(error) => return error.into(),
                    Ok(_) if wanted == Interest::ERROR => return End::PeerClosed,
                    Ok(_) => {}
                },
            }
            if wanted == Interest::ERROR {
                // A client is not idle while the broker does not read from it, for example because of a quota.
                self.answered_ms = self.shell.elapsed_ms();
            }
            if let Some(end) = self.deadline_passed() {
                return end;
            }
        }
    }

    fn wants_to_read(&self) -> bool {
        self.end.is_none()
            && self.frames.is_empty()
            && !self.room.is_asked()
            && self.shell.has_room(self.id)
            && !self.is_too_early()
    }

    /// Whether the frame under way is a large one whose turn has not come. It would stay in memory until all
    /// requests before it are answered, which may take minutes, and the budget no longer counts it then.
    fn is_too_early(&self) -> bool {
        matches!(self.room, Room::NotAsked)
            && self.receiver.frame_bytes() > SMALL_FRAME_MAX
            && !self.shell.may_begin(self.id, self.receiver.begun())
    }

    /// Counts the time in which only the sender holds up the frame under way. A sender whose frame holds room in
    /// memory must also take its answers meanwhile.
    fn keep_frame_clock(&mut self, wanted: Interest) {
        let holds_room = matches!(self.room, Room::Granted { _permit: Some(_) });
        if holds_room || wanted == Interest::READABLE && self.receiver.is_within_frame() {
            self.frame_clock.run(self.shell.elapsed_ms());
        } else {
            self.frame_clock.stop();
        }
    }

    /// Sends what is ready, then handles what has come, or reads where all of it is handled.
    async fn round(&mut self) -> Result<Next, End> {
        self.collect_answers(WorkerShell::elapsed_us);
        self.bear_interference(Duration::ZERO).await?;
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
        self.bear_interference(self.shell.interference().delay()).await?;
        self.handle_frames();
        Ok(Next::Again)
    }

    /// Waits where a test has paused the broker, or wants requests delayed; at once over otherwise.
    async fn bear_interference(&self, delay: Duration) -> Result<(), End> {
        let interference = self.shell.interference();
        let is_cut = || interference.cuts() != self.cuts;
        if interference.is_paused() || !delay.is_zero() {
            let until = Instant::now() + delay;
            while !is_cut() && !self.shell.is_stopping() {
                if interference.is_paused() {
                    self.bell.notified().await;
                } else if timeout_at(until, self.bell.notified()).await.is_err() {
                    break;
                }
            }
            // It may have rung for something else.
            self.bell.notify_one();
        }
        if is_cut() { Err(End::Cut) } else { Ok(()) }
    }

    fn has_to_flush(&self) -> bool {
        // TLS may have records of its own to send.
        !self.sending.is_empty() || self.answered > 0 || self.tls.is_some()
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
                    (self.shell.elapsed_us(), std::mem::take(&mut self.answered));
                if before > 0 {
                    self.answered_ms = now_us / 1_000;
                }
                self.shell.count_answered(self.under_way.drain(..answered), now_us);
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

    /// Reads once; gives what to do next where that brought no request.
    fn read(&mut self) -> Option<Next> {
        if !self.wants_to_read() {
            return Some(Next::Wait);
        }
        let frame_bytes = self.receiver.frame_bytes();
        if frame_bytes > 0 && matches!(self.room, Room::NotAsked) {
            match self.shell.budget().room_for(frame_bytes) {
                None => self.room = Room::Granted { _permit: None },
                Some(room) => {
                    self.room = Room::Asked(Box::pin(room));
                    return Some(Next::Wait);
                }
            }
        }
        match self.shell.read(
            // Only a connection of a SASL listener needs the lookup.
            self.login_due_ms.and_then(|_| self.shell.login_frame_bytes_max(self.id)),
            &mut self.receiver,
            &self.stream,
            self.tls.as_deref_mut(),
            &mut self.read,
        ) {
            Ok(Received::Blocked) => return Some(Next::Wait),
            Ok(Received::Some) => self.note_activity(),
            Ok(Received::End) => self.end = Some(End::PeerClosed),
            // What came before the bad frame is still handled.
            Err(error) => self.end = Some(error.into()),
        }
        self.frames.extend(self.read.drain(..));
        self.frames_copied = false;
        self.frames.is_empty().then_some(Next::Again)
    }

    /// Whether the first request that has come may be handled: it is its turn, and what it adds to is
    /// bounded.
    fn may_handle(&self) -> bool {
        self.sending.bytes() < UNSENT_BYTES_MAX
            && self.frames.front().is_some_and(|frame| self.shell.may_begin(self.id, frame))
    }

    /// Handles requests until there are enough answers to send first.
    fn handle_frames(&mut self) {
        let mut begun_us = self.shell.elapsed_us();
        while self.may_handle()
            && let Some(frame) = self.frames.pop_front()
        {
            let api_key = frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key));
            let outcome = self.shell.handle(self.id, frame);
            let handled_us = self.shell.elapsed_us();
            match outcome {
                Ok(()) => {
                    let came_us = self.active_us;
                    let ready_us = handled_us;
                    let taken = Taken { api_key, came_us, begun_us, handled_us, ready_us };
                    self.under_way.push_back(taken);
                    // Until its answer is collected, most often in the next line but one.
                    self.shell.begin_wait(api_key);
                }
                Err(error) => {
                    tracing::debug!(connection = self.id.0, %error, "request refused");
                    self.end = Some(error.into());
                    self.frames.clear();
                }
            }
            self.collect_answers(|_| handled_us);
            begun_us = handled_us;
        }
        self.shell.end_round();
    }

    /// Copies small requests that wait for their turn out of the buffer that all connections read into.
    /// They may wait for long, and each would keep the whole buffer.
    fn copy_waiting_frames(&mut self) {
        if std::mem::replace(&mut self.frames_copied, true) {
            return;
        }
        for frame in self.frames.iter_mut().filter(|frame| frame.len() <= COPIED_BYTES_MAX) {
            *frame = Bytes::copy_from_slice(frame);
        }
    }

    fn note_activity(&mut self) {
        self.active_us = self.shell.elapsed_us();
        if !self.read.is_empty() {
            // Bytes that came behind them belong to another frame.
            self.frame_clock.stop();
            self.room = Room::NotAsked;
        }
    }

    /// Takes the answers whose turn it is; `now_us` is asked only where there are some.
    fn collect_answers(&mut self, now_us: impl FnOnce(&WorkerShell) -> u64) {
        let (left, is_closing) =
            self.shell.take_answers(self.id, |reply| self.sending.extend(reply.into_parts()));
        let answered = self.under_way.len().saturating_sub(left).max(self.answered);
        if answered > self.answered {
            let ready_us = now_us(self.shell);
            for taken in self.under_way.range_mut(self.answered..answered) {
                taken.ready_us = ready_us;
                self.shell.end_wait(taken.api_key);
            }
            self.answered = answered;
        }
        let over = if self.shell.is_stopping() {
            End::Stopping
        } else if is_closing {
            End::Unanswered
        } else {
            return;
        };
        self.frames.clear();
        self.end.get_or_insert(over);
    }

    fn deadline_passed(&self) -> Option<End> {
        let now_ms = self.shell.elapsed_ms();
        if self.login_due_ms.is_some_and(|due_ms| now_ms > due_ms)
            && self.shell.login_frame_bytes_max(self.id).is_some()
        {
            return Some(End::NoLogin);
        }
        if let Some(since_ms) = self.stalled_since_ms {
            let time_max_ms = self.shell.idle_max_ms().min(SEND_STALL_MAX_MS);
            if now_ms.saturating_sub(since_ms) > time_max_ms {
                return Some(End::NotTaken);
            }
        }
        let frame_bytes = self.receiver.frame_bytes();
        if let Some(has_run_out) = self.frame_clock.has_run_out(frame_bytes, now_ms) {
            return has_run_out.then_some(End::TooSlow);
        }
        let active_ms = self.answered_ms.max(self.active_us / 1_000);
        let idle = now_ms.saturating_sub(active_ms) > self.shell.idle_max_ms()
            && self.sending.is_empty()
            && !self.room.is_asked()
            && self.shell.in_flight(self.id) == 0;
        idle.then_some(End::Idle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::frame::FrameLen;

    #[test]
    fn other_protocols_are_known_by_their_first_bytes() {
        let complaint = |prefix: [u8; 4]| {
            let error = FrameLen::parse(prefix, 1 << 20).expect_err("too large");
            End::from(ReceiveError::from(error)).complaint().map(|complaint| complaint.reason)
        };
        let told = |protocol| format!("{protocol} came to a listener for plain Kafka requests");
        assert_eq!(complaint([0x16, 3, 1, 2]), Some(told("TLS")));
        assert_eq!(complaint(*b"GET "), Some(told("HTTP")));
        let large = complaint([0x10, 0, 0, 0]).expect("it is told");
        assert!(large.contains("268435456"), "{large}");
        assert_eq!(End::PeerClosed.complaint(), None);
    }
}
