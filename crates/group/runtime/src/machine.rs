//! The trait for a state machine that is stored in a topic.

use crate::{Replies, Turn};
use bytes::Bytes;
use headwater_protocol::wire::{DecodeError, EncodeError};
use headwater_types::{ErrorCode, Now};

/// A record as the log keeps it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRecord {
    /// The record's key.
    pub key: Bytes,
    /// The key's latest value, or `None` for a tombstone.
    pub value: Option<Bytes>,
}

/// A state machine whose state is the newest value of each key of a compacted topic.
///
/// It may keep more state in memory than its records hold, such as waiting requests and heartbeat times. That state
/// must be safe to lose, because the next coordinator starts without it.
pub trait Machine: Sized {
    /// A key with its new value, or a tombstone.
    type Record;
    /// The requests that the machine handles.
    type Request;
    /// The machine's responses.
    type Response;
    /// The external state that the machine may read, such as settings and topics.
    type World: ?Sized;
    /// Notifications that need no response, such as the deletion of a topic.
    type News;
    /// The events and effects that the machine reports to the broker.
    type Event;

    /// Decodes a record from the log. Returns `None` for a record that this machine ignores.
    ///
    /// # Errors
    ///
    /// This version cannot decode the record. The loader skips it.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, DecodeError>;

    /// Encodes a record for the log.
    ///
    /// # Errors
    ///
    /// A string is too long for its length field. All records emitted for the current input are rolled back.
    fn encode(record: &Self::Record) -> Result<LogRecord, EncodeError>;

    /// Applies a record, and returns the record that undoes it.
    ///
    /// Earlier records may be gone from the log, so the state that a record updates or removes may not exist.
    fn apply(&mut self, record: Self::Record) -> Self::Record;

    /// Like [`Machine::apply`], for a record outside a transaction that a coordinator has written at `wall_ms`.
    fn apply_at(&mut self, record: Self::Record, _wall_ms: i64) -> Self::Record {
        self.apply(record)
    }

    /// Called after the whole log has been applied, before the first request.
    fn loaded(&mut self, now: Now, cluster: &Self::World);

    /// Handles a request. The machine responds through `Turn::reply`, now or while it handles a later input.
    fn handle(
        &mut self,
        turn: &mut Turn<'_, Self>,
        ticket: headwater_types::Ticket,
        request: Self::Request,
    );

    /// Handles a notification that needs no response.
    fn learn(&mut self, turn: &mut Turn<'_, Self>, notification: Self::News);

    /// Runs the work that is due at `turn.now`.
    fn tick(&mut self, turn: &mut Turn<'_, Self>);

    /// When [`Machine::tick`] has something to do next, on the monotonic clock.
    fn next_deadline_ms(&self) -> Option<u64>;

    /// Called after an append failed and the shard has undone its records, newest first. The state machine must update
    /// its in-memory state to match, and return responses for the waiting requests that depended on the undone state.
    /// The shard itself fails the responses that were produced together with those records.
    fn reverted(
        &mut self,
        now: Now,
        cluster: &Self::World,
        reverted: &[Self::Record],
    ) -> Replies<Self::Response>;

    /// Returns error responses for all waiting requests, for [`Shard::unload`](crate::Shard::unload).
    fn abandon(self) -> Replies<Self::Response>;

    /// The error response for a request that is rejected without being handled.
    fn refuse(request: &Self::Request, error: ErrorCode) -> Self::Response;

    /// Turns a response into an error response.
    fn fail(response: Self::Response, error: ErrorCode) -> Self::Response;

    /// Turns a response into the error response for records that exceed the topic's batch size.
    fn fail_oversized(response: Self::Response) -> Self::Response {
        Self::fail(response, ErrorCode::UnknownServerError)
    }
}
