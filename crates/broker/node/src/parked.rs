//! Parked requests: the table in which each worker keeps them, and the trait that resumes them.

use crate::call::{Call, HandlerResult};
use crate::connection::SlotNumber;
use crate::context::ConnectionId;
use crate::node::Node;
use crate::outbox::Wake;
use crate::reply::Reply;
use headwater_types::{Ticket, WorkerId};
use std::collections::BTreeSet;

/// The maximum number of parked requests per worker. A connection whose request exceeds the limit is closed. For scale,
/// 10,000 connections with five requests each use about a tenth of it.
pub const PARKED_MAX: usize = 1 << 19;

/// Whether a resumed request is done.
pub enum Progress<T> {
    /// The request is done, with this response.
    Done(T),
    /// The request keeps waiting.
    Pending,
    /// The request is no longer blocked, and this is its handler's result. The handler may park it again with a new
    /// deadline.
    Handled(HandlerResult<T>),
}

/// A request that waits for an event. Each implementation is in the file of its handler.
pub trait Parked: Send {
    /// The type of its response.
    type Response;

    /// Handles an event that the request may be waiting for. The request may be woken twice, or too early.
    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<Self::Response>;

    /// Removes all registrations under `ticket`. Called when the request was answered or abandoned.
    fn unregister(&mut self, _node: &Node, _ticket: Ticket) {}
}

/// The outcome of resuming a request of any API.
pub(crate) enum ResumeOutcome {
    /// The response is ready.
    Ready(Reply),
    /// The response is ready, and the connection closes after it.
    ReadyThenClose(Reply),
    /// The request is complete, and gets no response.
    Silent,
    /// The connection's throttle time has ended. The parked entry was only a placeholder for that delay, so nothing is
    /// sent.
    Unmuted,
    /// The connection must be closed.
    Close,
    /// The request keeps waiting.
    Pending,
    /// The request now waits for something else.
    Reparked {
        /// The new deadline.
        deadline_ms: Option<u64>,
    },
}

/// A type-erased [`Parked`] request. It encodes its own response, so the caller need not know its API.
pub(crate) trait ParkedReply: Send {
    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> ResumeOutcome;
    fn unregister(&mut self, node: &Node, ticket: Ticket);
}

/// The table's entry for a parked request.
pub(crate) struct Entry {
    pub connection: ConnectionId,
    pub slot: SlotNumber,
    pub request: Box<dyn ParkedReply>,
    pub api_version: i16,
    pub correlation_id: i32,
    deadline_ms: Option<u64>,
}

enum TicketSlot {
    Free,
    /// A handler has taken the ticket and is still running.
    Reserved,
    /// A request is parked here.
    Parked(Box<Entry>),
    /// The request has been taken out of this slot while it is being resumed.
    Resuming,
}

/// The parked requests of one worker, by ticket, with their deadlines.
pub(crate) struct ParkedTable {
    worker: WorkerId,
    slots: Vec<(u32, TicketSlot)>,
    free: Vec<u32>,
    deadlines: BTreeSet<(u64, Ticket)>,
}

impl ParkedTable {
    pub fn new(worker: WorkerId) -> Self {
        Self { worker, slots: Vec::new(), free: Vec::new(), deadlines: BTreeSet::new() }
    }

    /// Reserves a ticket for a request that may be parked. Returns `None` if the table is full.
    pub fn reserve(&mut self) -> Option<Ticket> {
        if let Some(index) = self.free.pop() {
            let (generation, state) = self.slots.get_mut(index as usize)?;
            *state = TicketSlot::Reserved;
            return Some(Ticket { worker: self.worker, place: index, generation: *generation });
        }
        if self.slots.len() >= PARKED_MAX {
            return None;
        }
        let index = u32::try_from(self.slots.len()).ok()?;
        self.slots.push((0, TicketSlot::Reserved));
        Some(Ticket { worker: self.worker, place: index, generation: 0 })
    }

    /// Releases a ticket, and drops any request that is parked under it.
    pub fn release(&mut self, ticket: Ticket) {
        let Some((generation, state)) = self.slots.get_mut(ticket.place as usize) else { return };
        if *generation != ticket.generation || matches!(state, TicketSlot::Free) {
            return;
        }
        if let TicketSlot::Parked(entry) = state
            && let Some(deadline_ms) = entry.deadline_ms
        {
            self.deadlines.remove(&(deadline_ms, ticket));
        }
        *state = TicketSlot::Free;
        *generation = generation.wrapping_add(1);
        self.free.push(ticket.place);
    }

    /// Parks a request under a reserved ticket.
    pub fn park(
        &mut self,
        ticket: Ticket,
        connection: ConnectionId,
        slot: SlotNumber,
        call: (i16, i32),
        request: Box<dyn ParkedReply>,
        deadline_ms: Option<u64>,
    ) {
        let Some((_, state)) = self.slots.get_mut(ticket.place as usize) else { return };
        debug_assert!(matches!(state, TicketSlot::Reserved), "parked under a ticket of its own");
        let (api_version, correlation_id) = call;
        *state = TicketSlot::Parked(Box::new(Entry {
            connection,
            slot,
            request,
            api_version,
            correlation_id,
            deadline_ms,
        }));
        if let Some(deadline_ms) = deadline_ms {
            self.deadlines.insert((deadline_ms, ticket));
        }
    }

    /// Takes a request out to resume it. `None` if the ticket is stale.
    pub fn take(&mut self, ticket: Ticket) -> Option<Box<Entry>> {
        let (generation, state) = self.slots.get_mut(ticket.place as usize)?;
        if *generation != ticket.generation {
            return None;
        }
        match std::mem::replace(state, TicketSlot::Resuming) {
            TicketSlot::Parked(entry) => Some(entry),
            other => {
                *state = other;
                None
            }
        }
    }

    /// Puts back a request that keeps waiting.
    pub fn put_back(&mut self, ticket: Ticket, entry: Box<Entry>) {
        if let Some((_, state)) = self.slots.get_mut(ticket.place as usize) {
            *state = TicketSlot::Parked(entry);
        }
    }

    /// Parks a resumed request again, with a new deadline.
    pub fn put_back_until(
        &mut self,
        ticket: Ticket,
        mut entry: Box<Entry>,
        deadline_ms: Option<u64>,
    ) {
        if let Some(before_ms) = std::mem::replace(&mut entry.deadline_ms, deadline_ms) {
            self.deadlines.remove(&(before_ms, ticket));
        }
        if let Some(deadline_ms) = deadline_ms {
            self.deadlines.insert((deadline_ms, ticket));
        }
        self.put_back(ticket, entry);
    }

    /// Releases the ticket and deadline of a completed request. The caller has already taken `entry` out of its slot.
    pub fn finish(&mut self, ticket: Ticket, entry: &Entry) {
        if let Some(deadline_ms) = entry.deadline_ms {
            self.deadlines.remove(&(deadline_ms, ticket));
        }
        self.release(ticket);
    }

    /// The connection whose request is parked under a ticket.
    pub fn connection_of(&self, ticket: Ticket) -> Option<ConnectionId> {
        match self.slots.get(ticket.place as usize)? {
            (generation, TicketSlot::Parked(entry)) if *generation == ticket.generation => {
                Some(entry.connection)
            }
            _ => None,
        }
    }

    /// The earliest deadline, on the monotonic clock.
    pub fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(deadline_ms, _)| *deadline_ms)
    }

    /// Removes an expired deadline and returns its ticket. The request stays parked.
    pub fn pop_expired(&mut self, monotonic_ms: u64) -> Option<Ticket> {
        let &(deadline_ms, ticket) = self.deadlines.first()?;
        if deadline_ms > monotonic_ms {
            return None;
        }
        self.deadlines.remove(&(deadline_ms, ticket));
        Some(ticket)
    }

    /// How many tickets are in use.
    pub fn in_use(&self) -> usize {
        self.slots.len() - self.free.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Never;

    impl ParkedReply for Never {
        fn resume(&mut self, _: &mut Call<'_>, _: Wake) -> ResumeOutcome {
            ResumeOutcome::Pending
        }
        fn unregister(&mut self, _: &Node, _: Ticket) {}
    }

    fn park(table: &mut ParkedTable, deadline_ms: Option<u64>) -> Ticket {
        let ticket = table.reserve().expect("room");
        table.park(ticket, ConnectionId(1), SlotNumber(0), (0, 0), Box::new(Never), deadline_ms);
        ticket
    }

    #[test]
    fn a_stale_ticket_does_not_wake_the_next_request_in_its_slot() {
        let mut table = ParkedTable::new(WorkerId(0));
        let old = park(&mut table, None);
        table.release(old);
        let new = park(&mut table, None);
        assert_eq!(old.place, new.place, "the place is used again");
        assert!(table.take(old).is_none());
        table.release(old);
        assert!(table.take(new).is_some(), "and a late release does not hit the new tenant");
    }

    #[test]
    fn deadlines_expire_in_order_and_are_removed_with_their_request() {
        let mut table = ParkedTable::new(WorkerId(0));
        let late = park(&mut table, Some(30));
        let early = park(&mut table, Some(10));
        let gone = park(&mut table, Some(20));
        table.release(gone);
        assert_eq!(table.next_deadline(), Some(10));
        assert_eq!(table.pop_expired(9), None);
        assert_eq!(table.pop_expired(100), Some(early));
        assert_eq!(table.pop_expired(100), Some(late));
        assert_eq!(table.pop_expired(100), None);
        assert_eq!(table.in_use(), 2, "an expired request stays until it is answered");
    }

    #[test]
    fn a_request_is_not_taken_twice() {
        let mut table = ParkedTable::new(WorkerId(0));
        let ticket = park(&mut table, Some(5));
        let entry = table.take(ticket).expect("parked");
        assert!(table.take(ticket).is_none());
        table.put_back(ticket, entry);
        let entry = table.take(ticket).expect("parked again");
        table.finish(ticket, &entry);
        assert_eq!(table.in_use(), 0);
        assert_eq!(table.next_deadline(), None);
    }

    #[test]
    fn a_request_that_is_parked_again_has_only_its_new_deadline() {
        let mut table = ParkedTable::new(WorkerId(0));
        let ticket = park(&mut table, Some(5));
        let entry = table.take(ticket).expect("parked");
        table.put_back_until(ticket, entry, Some(9));
        assert_eq!(table.next_deadline(), Some(9));
        assert_eq!(table.pop_expired(9), Some(ticket));
        let entry = table.take(ticket).expect("parked again");
        table.put_back_until(ticket, entry, None);
        assert_eq!(table.next_deadline(), None);
    }
}
