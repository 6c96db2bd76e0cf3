//! One connection's requests and responses, in order.
//!
//! Clients pipeline their requests. As in Kafka, a request begins only when all earlier ones were answered. So no
//! response is staler than the previous one on its connection: a client that has read up to offset 9 never sees the
//! partition end at 8 afterwards.
//!
//! A waiting request may still let requests of one API begin (see [`Call::allow_pipelining`](crate::call::Call::allow_pipelining)):
//! produces are appended at once and committed together. Their responses stay in their slots until all earlier ones are
//! sent, because Kafka's clients match responses by order.

use crate::clients::implicit_session::ImplicitSession;
use crate::clients::quotas::Throttle;
use crate::clients::sync_waits::SyncWaits;
use crate::context::RequestContext;
use crate::reply::Reply;
use crate::security::login::{Login, SaslListener};
use headwater_protocol::ApiKey;
use headwater_security::sasl::{Random, SessionEnd, Users};
use headwater_types::{Now, Ticket};
use std::collections::VecDeque;
use std::sync::Arc;

/// The maximum number of in-flight requests per connection. At this limit the broker stops reading from the socket. The
/// Java client sends up to 5 by default, and librdkafka up to 1,000,000, bounded by its own window. 100 keeps every
/// client busy, and bounds the backlog of a client that reads no responses.
pub const IN_FLIGHT_MAX: usize = 100;

/// No request begins behind a waiting one that holds more memory than this.
const PIPELINED_BYTES_MAX: usize = 256 << 10;

/// The sequence number of a request on its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SlotNumber(pub u64);

#[derive(Debug)]
enum Slot {
    /// The request is parked.
    Waiting {
        /// The ticket of the parked request.
        ticket: Ticket,
        /// While this request is parked, later requests on the connection may start only if they are of this API.
        pipelined_api: Option<ApiKey>,
        frame_bytes: usize,
        decoded_bytes: usize,
    },
    /// The response is ready, but must wait for the earlier ones.
    Ready(Reply),
    /// Nothing will be sent (a produce with acks=0).
    Silent,
}

impl Slot {
    fn waiting_bytes(&self) -> usize {
        match self {
            // The records are in the log by now.
            Self::Waiting { pipelined_api: Some(ApiKey::Produce), decoded_bytes, .. } => {
                *decoded_bytes
            }
            Self::Waiting { frame_bytes, decoded_bytes, .. } => frame_bytes + decoded_bytes,
            Self::Ready(_) | Self::Silent => 0,
        }
    }
}

/// The state of one client connection, with a slot for each unanswered request, in request order.
#[derive(Debug)]
pub struct Connection {
    /// The client at the other end.
    pub context: RequestContext,
    /// The authentication state. It exists only on a SASL listener.
    pub(crate) login: Option<Box<Login>>,
    /// The quota state. It exists only in a cluster with quotas.
    pub(crate) throttle: Option<Box<Throttle>>,
    /// Set while the connection is throttled. No request is read until this ticket's deadline passes.
    pub(crate) muted: Option<Ticket>,
    pub(crate) sync_waits: SyncWaits,
    pub(crate) implicit_session: ImplicitSession,
    pub(crate) is_of_broker: bool,
    slots: VecDeque<Slot>,
    /// The sequence number of the request at the front of `slots`.
    first: u64,
    /// Set if the connection must be closed after the ready responses are sent.
    closing: bool,
    /// Set if the connection must be closed at once.
    session_end: Option<SessionEnd>,
}

impl Connection {
    /// Creates the state for a newly accepted connection.
    pub fn new(context: RequestContext) -> Self {
        Self {
            context,
            login: None,
            throttle: None,
            muted: None,
            sync_waits: SyncWaits::default(),
            implicit_session: ImplicitSession::default(),
            is_of_broker: false,
            slots: VecDeque::new(),
            first: 0,
            closing: false,
            session_end: None,
        }
    }

    /// Makes the client log in before its first request.
    pub fn require_login(&mut self, listener: Arc<SaslListener>, random: Random) {
        self.login = Some(Box::new(Login::new(listener, random)));
    }

    /// The largest frame that the client may send before it has logged in.
    pub fn login_frame_bytes_max(&self) -> Option<usize> {
        let login = self.login.as_ref().filter(|login| login.session().is_none())?;
        Some(login.server().settings().frame_bytes_max())
    }

    /// Why the login has failed, if it has. The shell calls this when the connection ends.
    pub fn login_failure(&mut self) -> Option<String> {
        self.login.as_mut()?.end()
    }

    /// Returns true if the connection must close, because the password or token of its login has ended.
    pub(crate) fn review_login(&mut self, users: &dyn Users, now: Now) -> bool {
        let Some(login) = &mut self.login else { return false };
        let Some(end) = login.review(users, now) else { return false };
        if login.is_writing() && !self.slots.is_empty() {
            return false;
        }
        (self.closing, self.session_end) = (true, Some(end));
        true
    }

    /// Why the shell must close the connection at once, without any further response.
    #[inline]
    pub fn session_end(&self) -> Option<SessionEnd> {
        self.session_end
    }

    /// Number that the next request will get.
    pub(crate) fn next_slot(&self) -> SlotNumber {
        SlotNumber(self.first + self.slots.len() as u64)
    }

    pub(crate) fn push_ready(&mut self, reply: Reply) {
        self.slots.push_back(Slot::Ready(reply));
    }

    pub(crate) fn push_silent(&mut self) {
        self.slots.push_back(Slot::Silent);
    }

    pub(crate) fn push_waiting(
        &mut self,
        ticket: Ticket,
        pipelined_api: Option<ApiKey>,
        (frame_bytes, decoded_bytes): (usize, usize),
    ) {
        self.slots.push_back(Slot::Waiting { ticket, pipelined_api, frame_bytes, decoded_bytes });
    }

    /// The estimated memory of the parked requests.
    pub fn waiting_bytes(&self) -> usize {
        self.slots.iter().map(Slot::waiting_bytes).sum()
    }

    /// Whether the peer has shown that it is a registered broker of this cluster.
    #[inline]
    pub fn is_of_broker(&self) -> bool {
        self.is_of_broker
    }

    /// Sets or clears the API whose later requests may start while the request in slot `number` is still waiting.
    pub(crate) fn set_pipelined_api(&mut self, number: SlotNumber, api: Option<ApiKey>) {
        if let Some(Slot::Waiting { pipelined_api, .. }) = self.slot(number) {
            *pipelined_api = api;
        }
    }

    /// Fills the slot of a parked request. `None` means that no response is sent.
    pub(crate) fn fill(&mut self, number: SlotNumber, reply: Option<Reply>) {
        if let Some(slot) = self.slot(number) {
            *slot = reply.map_or(Slot::Silent, Slot::Ready);
        }
    }

    fn slot(&mut self, number: SlotNumber) -> Option<&mut Slot> {
        let index = usize::try_from(number.0.checked_sub(self.first)?).ok()?;
        self.slots.get_mut(index)
    }

    /// The next response in request order, if it is ready.
    pub fn pop_ready(&mut self) -> Option<Reply> {
        loop {
            match self.slots.pop_front()? {
                Slot::Ready(reply) => {
                    self.first += 1;
                    return Some(reply);
                }
                Slot::Silent => self.first += 1,
                waiting @ Slot::Waiting { .. } => {
                    self.slots.push_front(waiting);
                    return None;
                }
            }
        }
    }

    /// How many requests have not been answered yet.
    #[inline]
    pub fn in_flight(&self) -> usize {
        self.slots.len()
    }

    /// Whether the shell should read another request. It must check [`Connection::may_begin`] before it submits the
    /// request.
    pub fn has_room(&self) -> bool {
        !self.closing && self.muted.is_none() && self.slots.len() < IN_FLIGHT_MAX
    }

    /// Whether the shell may submit this request now. `frame` excludes the length prefix.
    pub fn may_begin(&self, frame: &[u8]) -> bool {
        // Check only the last waiting request. All earlier ones must allow pipelining, or the last could not have
        // begun.
        let last = self.slots.iter().rev().find_map(|slot| match slot {
            Slot::Waiting { pipelined_api, .. } => {
                Some(pipelined_api.filter(|_| slot.waiting_bytes() <= PIPELINED_BYTES_MAX))
            }
            Slot::Ready(_) | Slot::Silent => None,
        });
        let api_key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
        let is_let_pass = |api: ApiKey| api_key == Some(api.code());
        self.has_room() && last.is_none_or(|pipelined_api| pipelined_api.is_some_and(is_let_pass))
    }

    /// Whether the connection should close once all ready responses have been sent.
    pub fn is_closing(&self) -> bool {
        self.closing
    }

    pub(crate) fn close_after_responses(&mut self) {
        self.closing = true;
    }

    /// Tickets of the requests that still wait.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = Ticket> + '_ {
        self.slots.iter().filter_map(|slot| match slot {
            Slot::Waiting { ticket, .. } => Some(*ticket),
            Slot::Ready(_) | Slot::Silent => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::ReplyPart;
    use bytes::Bytes;
    use headwater_protocol::wire::Segment;
    use headwater_types::WorkerId;

    fn reply(text: &'static str) -> Reply {
        Reply::assemble(vec![Segment::Memory(Bytes::from_static(text.as_bytes()))], Vec::new())
    }

    fn text(reply: Option<Reply>) -> Option<String> {
        let part = reply?.into_parts().pop()?;
        let ReplyPart::Memory(bytes) = part else { return None };
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    fn ticket(index: u32) -> Ticket {
        Ticket { worker: WorkerId(0), place: index, generation: 0 }
    }

    #[test]
    fn responses_are_sent_in_request_order() {
        let mut connection = Connection::new(RequestContext::for_tests());
        connection.push_waiting(ticket(1), None, (0, 0));
        let parked = SlotNumber(0);
        connection.push_ready(reply("second"));
        connection.push_silent();
        connection.push_ready(reply("fourth"));
        assert_eq!(text(connection.pop_ready()), None, "the first is not done");
        assert_eq!(connection.in_flight(), 4);

        connection.fill(parked, Some(reply("first")));
        assert_eq!(text(connection.pop_ready()).as_deref(), Some("first"));
        assert_eq!(text(connection.pop_ready()).as_deref(), Some("second"));
        assert_eq!(text(connection.pop_ready()).as_deref(), Some("fourth"), "acks=0 leaves no gap");
        assert_eq!(connection.in_flight(), 0);
    }

    #[test]
    fn filling_a_slot_that_was_already_sent_changes_nothing() {
        let mut connection = Connection::new(RequestContext::for_tests());
        connection.push_ready(reply("a"));
        connection.pop_ready();
        connection.push_ready(reply("b"));
        connection.fill(SlotNumber(0), Some(reply("late")));
        connection.fill(SlotNumber(77), Some(reply("never was")));
        assert_eq!(text(connection.pop_ready()).as_deref(), Some("b"));
    }

    fn frame(api: ApiKey) -> [u8; 2] {
        api.code().to_be_bytes()
    }

    #[test]
    fn a_waiting_request_holds_its_frame_until_its_records_are_appended() {
        let mut connection = Connection::new(RequestContext::for_tests());
        connection.push_waiting(ticket(1), None, (1 << 20, 100));
        assert_eq!(connection.waiting_bytes(), (1 << 20) + 100);
        connection.set_pipelined_api(SlotNumber(0), Some(ApiKey::Produce));
        assert_eq!(connection.waiting_bytes(), 100);
        connection.set_pipelined_api(SlotNumber(0), Some(ApiKey::OffsetCommit));
        assert!(!connection.may_begin(&frame(ApiKey::OffsetCommit)));
    }

    #[test]
    fn a_request_begins_when_all_before_it_were_answered() {
        let mut connection = Connection::new(RequestContext::for_tests());
        assert!(connection.may_begin(&frame(ApiKey::Fetch)));
        connection.push_waiting(ticket(1), None, (0, 0));
        assert!(connection.has_room(), "it may be read");
        assert!(!connection.may_begin(&frame(ApiKey::ListOffsets)));
        assert!(!connection.may_begin(&frame(ApiKey::Fetch)));
        connection.fill(SlotNumber(0), Some(reply("first")));
        assert!(connection.may_begin(&frame(ApiKey::ListOffsets)));
    }

    #[test]
    fn a_waiting_request_may_let_requests_of_one_api_begin() {
        let mut connection = Connection::new(RequestContext::for_tests());
        connection.push_waiting(ticket(1), Some(ApiKey::Produce), (0, 0));
        assert!(connection.may_begin(&frame(ApiKey::Produce)));
        assert!(!connection.may_begin(&frame(ApiKey::Fetch)));
        assert!(!connection.may_begin(&[]), "an unknown one");

        // The second request waits for its log to be opened.
        connection.push_waiting(ticket(2), None, (0, 0));
        assert!(!connection.may_begin(&frame(ApiKey::Produce)));
        connection.set_pipelined_api(SlotNumber(1), Some(ApiKey::Produce));
        assert!(connection.may_begin(&frame(ApiKey::Produce)));
        connection.push_ready(reply("third"));
        assert!(!connection.may_begin(&frame(ApiKey::Metadata)), "the first still waits");
    }

    #[test]
    fn no_request_is_accepted_at_the_in_flight_limit() {
        let mut connection = Connection::new(RequestContext::for_tests());
        for index in 0..IN_FLIGHT_MAX as u32 {
            assert!(connection.may_begin(&frame(ApiKey::Produce)), "at {index}");
            connection.push_waiting(ticket(index), Some(ApiKey::Produce), (0, 0));
        }
        assert!(!connection.has_room());
        assert!(!connection.may_begin(&frame(ApiKey::Produce)));
    }
}
