//! One worker's part of the node: its connections and their parked requests.
//!
//! A worker belongs to one thread. Other threads wake its requests through the shell, which calls
//! [`Worker::handle_wake`].

mod new_request;

use crate::call::Call;
use crate::connection::Connection;
use crate::context::{ConnectionId, RequestContext};
use crate::node::Node;
use crate::outbox::{Outbox, Wake};
use crate::parked::{ParkedTable, ResumeOutcome};
use crate::reply::Reply;
use crate::security::login::Login;
use crate::shell::Timer;
use bytes::Bytes;
use headwater_metadata::KnownUsers;
use headwater_protocol::wire::Reader;
use headwater_types::{Now, Ticket, WorkerId};
use new_request::NewRequest;
use std::collections::BTreeMap;
use std::time::Duration;
use thiserror::Error;

/// The memory limit for decoding one request. It excludes record bytes, which stay slices of the frame. A fetch of
/// 100,000 partitions takes a tenth of it. A memory limit for the process lowers it.
pub const REQUEST_MEMORY_BYTES_MAX: usize = 64 << 20;

/// The reason why a request frame cannot be answered. Its connection must then be closed.
#[derive(Debug, Error)]
pub enum FrameError {
    #[error("the frame is no request: {0}")]
    Malformed(#[from] headwater_protocol::wire::DecodeError),
    #[error("API {api_key} version {api_version} is not offered")]
    UnsupportedApi { api_key: i16, api_version: i16 },
    #[error("too many requests wait on this worker")]
    TooManyWaiting,
    #[error("the handler asked for the connection to be closed")]
    Refused,
    #[error("there is no such connection")]
    UnknownConnection,
}

/// The connections of one worker thread.
pub struct Worker {
    id: WorkerId,
    connections: BTreeMap<ConnectionId, Connection>,
    next_connection: u64,
    parked: ParkedTable,
    /// Whether any client quotas were configured when this worker handled its latest request.
    has_quotas: bool,
}

impl Worker {
    /// Creates a worker that has no connections yet.
    pub fn new(id: WorkerId) -> Self {
        Self {
            id,
            connections: BTreeMap::new(),
            next_connection: 0,
            parked: ParkedTable::new(id),
            has_quotas: false,
        }
    }

    /// Registers a new connection.
    pub fn connect(
        &mut self,
        make_context: impl FnOnce(ConnectionId) -> RequestContext,
    ) -> ConnectionId {
        let id = ConnectionId(self.next_connection);
        self.next_connection += 1;
        self.connections.insert(id, Connection::new(make_context(id)));
        id
    }

    /// Looks up a connection, so that the network layer can take its responses.
    pub fn connection(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.connections.get_mut(&id)
    }

    /// The number of parked requests.
    pub fn parked_count(&self) -> usize {
        self.parked.in_use()
    }

    /// Handles one request: the bytes of a frame without its length prefix. The caller has checked
    /// [`Connection::may_begin`].
    ///
    /// # Errors
    /// The connection must be closed. Earlier responses must still be sent.
    pub fn handle_frame(
        &mut self,
        node: &Node,
        id: ConnectionId,
        frame: Bytes,
        now: Now,
        out: &mut Outbox,
    ) -> Result<(), FrameError> {
        let connection = self.connections.get_mut(&id).ok_or(FrameError::UnknownConnection)?;
        let frame_bytes = frame.len();
        let mut reader = Reader::with_memory_limit(frame, node.clients.decoding_bytes_max);
        let mut request = NewRequest { id, connection, parked: &mut self.parked, frame_bytes, now };
        let header = request.read_header(&mut reader)?;
        let admitted = request.admit(node, header)?;
        let handled = request.run_handler(node, admitted, &mut reader, &mut self.has_quotas, out);
        request.update_principal(admitted.api);
        request.mute_if_throttled();
        request.queue(admitted, handled, &reader)
    }

    /// Queues a response that was built outside of the node. It is sent in request order.
    ///
    /// # Errors
    /// There is no such connection.
    pub fn respond(&mut self, id: ConnectionId, reply: Reply) -> Result<(), FrameError> {
        let connection = self.connections.get_mut(&id).ok_or(FrameError::UnknownConnection)?;
        connection.push_ready(reply);
        Ok(())
    }

    /// Resumes a parked request. Returns its connection if the connection may now be ready to send a response or accept
    /// another request.
    pub fn handle_wake(
        &mut self,
        node: &Node,
        ticket: Ticket,
        wake: Wake,
        now: Now,
        out: &mut Outbox,
    ) -> Option<ConnectionId> {
        let mut entry = self.parked.take(ticket)?;
        let id = entry.connection;
        let Some(connection) = self.connections.get_mut(&id) else {
            entry.request.unregister(node, ticket);
            self.parked.finish(ticket, &entry);
            return None;
        };
        let mut call = Call::new(
            node,
            now,
            &connection.context,
            (entry.api_version, entry.correlation_id),
            out,
            &mut self.parked,
            Some(ticket),
        );
        call.throttle = connection.throttle.as_deref_mut();
        let resumed = entry.request.resume(&mut call, wake);
        let pipelined_api = call.pipelined_api;
        let reply = match resumed {
            ResumeOutcome::Pending => {
                self.parked.put_back(ticket, entry);
                return None;
            }
            ResumeOutcome::Reparked { deadline_ms } => {
                connection.set_pipelined_api(entry.slot, pipelined_api);
                self.parked.put_back_until(ticket, entry, deadline_ms);
                return pipelined_api.map(|_| id);
            }
            ResumeOutcome::Unmuted => {
                connection.muted = None;
                self.parked.finish(ticket, &entry);
                return Some(id);
            }
            ResumeOutcome::Ready(reply) => Some(reply),
            ResumeOutcome::ReadyThenClose(reply) => {
                connection.close_after_responses();
                Some(reply)
            }
            ResumeOutcome::Silent => None,
            ResumeOutcome::Close => {
                connection.close_after_responses();
                None
            }
        };
        entry.request.unregister(node, ticket);
        self.parked.finish(ticket, &entry);
        connection.fill(entry.slot, reply);
        if let Some(span) = connection.sync_waits.end(now) {
            node.clients.waiting_producers.record(&connection.context, span, now);
        }
        Some(id)
    }

    /// Compares all logins with the users and delegation tokens, after a change of those. Returns the connections that
    /// must close: see [`Connection::session_end`].
    pub fn review_logins(&mut self, node: &Node, now: Now) -> Vec<ConnectionId> {
        self.review_logins_if(node, now, |_| true)
    }

    /// The same for the logins whose time is up. The shell calls it periodically.
    pub fn expire_logins(&mut self, node: &Node, now: Now) -> Vec<ConnectionId> {
        self.review_logins_if(node, now, |login| login.is_due(now))
    }

    fn review_logins_if(
        &mut self,
        node: &Node,
        now: Now,
        is_chosen: impl Fn(&Login) -> bool,
    ) -> Vec<ConnectionId> {
        let view = node.view();
        let users = KnownUsers::new(&view.image, node.server());
        let mut ended = Vec::new();
        for (id, connection) in &mut self.connections {
            if connection.login.as_deref().is_some_and(&is_chosen)
                && connection.review_login(&users, now)
            {
                ended.push(*id);
            }
        }
        ended
    }

    /// Whether any quotas are set. If so, the caller should time its request handling and report it with
    /// [`Worker::charge_time`].
    pub fn has_quotas(&self) -> bool {
        self.has_quotas
    }

    /// Charges the time spent on a request to this connection's `request_percentage` quota.
    pub fn charge_time(&self, id: ConnectionId, spent: Duration, now: Now) {
        if let Some(throttle) = self.connections.get(&id).and_then(|one| one.throttle.as_ref()) {
            throttle.charge_time(spent, now);
        }
    }

    /// Returns the ticket of the next parked request whose deadline has passed. The caller must resume it with
    /// [`Wake::Deadline`].
    pub fn pop_expired(&mut self, now: Now) -> Option<Ticket> {
        self.parked.pop_expired(now.monotonic_ms)
    }

    /// The connection whose request is parked under a ticket, if any.
    pub fn connection_of(&self, ticket: Ticket) -> Option<ConnectionId> {
        self.parked.connection_of(ticket)
    }

    /// Abandons a request that panicked while it was resumed. Its connection must be closed, because responses must
    /// come in order.
    pub fn abandon(&mut self, id: ConnectionId, ticket: Ticket) {
        self.parked.release(ticket);
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.close_after_responses();
        }
    }

    /// The next deadline for [`Worker::pop_expired`], on the monotonic clock.
    pub fn next_deadline(&self) -> Option<u64> {
        self.parked.next_deadline()
    }

    /// Removes a connection and its parked requests, and releases the record locks of its share sessions.
    pub fn disconnect(&mut self, node: &Node, id: ConnectionId, out: &mut Outbox) {
        let Some(connection) = self.connections.remove(&id) else { return };
        for ticket in connection.waiting().chain(connection.muted) {
            if let Some(mut entry) = self.parked.take(ticket) {
                entry.request.unregister(node, ticket);
                self.parked.finish(ticket, &entry);
            }
        }
        if node.shares.partitions.handle_disconnect((self.id.0, id.0)) {
            out.schedule(Timer::Shares, None);
        }
    }
}
