//! The sending half of a connection. It is part of the worker's state, so any thread that has its lock can send.

use crate::latency::{Latencies, RequestTimestamps};
use crate::security::Session;
use crate::shared::Shared;
use crate::socket::{Flushed, SendQueue};
use headwater_node::Connection;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::sync::Notify;

/// Responses of more bytes than this are left to the connection's task, so that they delay no other request.
const INLINE_BYTES_MAX: u64 = 64 << 10;

pub(crate) struct Output {
    /// Notified when the connection's task has work other than socket I/O.
    pub wakeup: Arc<Notify>,
    pub(super) stream: Arc<TcpStream>,
    pub(super) tls: Option<Box<Session>>,
    pub(super) queue: SendQueue,
    /// Whether the task waits only for the next request, so that it need not learn of a sent response.
    pub(super) awaits_request: bool,
    /// Whether the task must learn of a sent response anyway, to return its request's memory to the budget.
    pub(super) is_charged: bool,
    /// When the last response was written to the socket, in elapsed ms. The idle timeout restarts then, so that a
    /// request that was parked for minutes does not make its client look idle.
    pub(super) last_response_ms: u64,
    /// When the peer stopped reading pending responses, in elapsed ms.
    pub(super) stalled_since_ms: Option<u64>,
    /// The broker's count of "drop all connections" events when this connection opened.
    disconnect_epoch: u64,
    /// The index of the connection's worker.
    worker: usize,
    /// Handled requests whose responses are not sent yet.
    in_flight: VecDeque<RequestTimestamps>,
    /// The number of requests at the front of `in_flight` whose responses are in `queue`.
    ready_count: usize,
}

impl Output {
    pub(super) fn new(connection: &super::Connection<'_>, tls: Option<Box<Session>>) -> Self {
        Self {
            wakeup: Arc::clone(&connection.wakeup),
            stream: Arc::clone(&connection.stream),
            tls,
            queue: SendQueue::default(),
            awaits_request: false,
            is_charged: false,
            last_response_ms: 0,
            stalled_since_ms: None,
            disconnect_epoch: connection.disconnect_epoch,
            worker: connection.shell.index,
            in_flight: VecDeque::new(),
            ready_count: 0,
        }
    }

    fn latencies<'a>(&self, shared: &'a Shared) -> Option<&'a Latencies> {
        shared.latencies.get(self.worker)
    }

    /// Counts a handled request as waiting, until its response is collected.
    pub(super) fn push(&mut self, shared: &Shared, request: RequestTimestamps) {
        self.in_flight.push_back(request);
        self.latencies(shared).inspect(|latencies| latencies.begin_wait(request.api_key));
    }

    pub(super) fn has_all_responses(&self) -> bool {
        self.ready_count == self.in_flight.len()
    }

    /// Moves the responses that are next in order to the send queue. Calls `now_us` only if there are any.
    pub(super) fn collect(
        &mut self,
        shared: &Shared,
        connection: &mut Connection,
        now_us: impl FnOnce() -> u64,
    ) {
        while let Some(reply) = connection.pop_ready() {
            self.queue.extend(reply.into_parts());
        }
        let answered = self.in_flight.len().saturating_sub(connection.in_flight());
        if answered > self.ready_count {
            let (ready_us, latencies) = (now_us(), self.latencies(shared));
            for request in self.in_flight.range_mut(self.ready_count..answered) {
                request.ready_us = ready_us;
                latencies.inspect(|latencies| latencies.end_wait(request.api_key));
            }
            self.ready_count = answered;
        }
    }

    /// Writes as much as the socket accepts.
    pub(super) fn flush(&mut self, shared: &Shared) -> io::Result<Flushed> {
        // Always flush a TLS connection, because TLS may have protocol messages to send even when there is no response.
        if self.queue.is_empty() && self.ready_count == 0 && self.tls.is_none() {
            return Ok(Flushed::All);
        }
        let before = self.queue.bytes();
        let flushed = match &mut self.tls {
            None => self.queue.flush(&self.stream)?,
            Some(tls) => self.queue.flush_encrypted(&self.stream, tls)?,
        };
        match flushed {
            Flushed::All => {
                self.stalled_since_ms = None;
                let (now_us, latencies) = (shared.clock.elapsed_us(), self.latencies(shared));
                if before > 0 {
                    self.last_response_ms = now_us / 1_000;
                }
                for request in self.in_flight.drain(..std::mem::take(&mut self.ready_count)) {
                    latencies.inspect(|latencies| latencies.record(request, now_us));
                }
            }
            Flushed::Blocked if self.queue.bytes() < before => {
                self.stalled_since_ms = Some(shared.clock.elapsed_ms());
            }
            Flushed::Blocked => {
                self.stalled_since_ms.get_or_insert_with(|| shared.clock.elapsed_ms());
            }
        }
        Ok(flushed)
    }

    /// Sends the ready responses without the connection's task. Returns false if the task has work left. After an
    /// error it tries again, and so learns the reason.
    pub fn send_inline(&mut self, shared: &Shared, connection: &mut Connection) -> bool {
        let faults = &shared.faults;
        if self.awaits_request {
            self.collect(shared, connection, || shared.clock.elapsed_us());
            self.awaits_request = connection.has_room()
                && !faults.is_paused()
                && faults.disconnect_epoch() == self.disconnect_epoch
                && self.queue.bytes() <= INLINE_BYTES_MAX
                && matches!(self.flush(shared), Ok(Flushed::All));
        }
        self.awaits_request && !self.is_charged
    }

    /// Stops counting the unanswered requests as waiting.
    pub fn abandon(self, shared: &Shared) {
        for request in self.in_flight.iter().skip(self.ready_count) {
            self.latencies(shared).inspect(|latencies| latencies.end_wait(request.api_key));
        }
    }
}
