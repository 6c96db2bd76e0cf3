//! Allocates producer ids from a block that the controller has reserved for this broker.

use headwater_types::{ProducerId, Ticket};
use parking_lot::Mutex;
use std::ops::Range;

/// The current block of producer ids, and the requests that wait for the next block.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    block: Range<i64>,
    waiting: Vec<Ticket>,
    /// The request that has asked for the next block, if it is still waiting.
    requester: Option<Ticket>,
    /// Whether a transaction coordinator has failed to get a producer id because `block` was exhausted.
    needs_block: bool,
}

/// The outcome of a request for an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Allocation {
    /// An id that no other producer has or will have.
    Id(ProducerId),
    /// The block of ids is used up. The caller must request the next one from the controller.
    RequestBlock,
    /// The block of ids is used up, and the next one is already requested. The caller's request is woken when that
    /// block arrives.
    Wait,
}

impl ProducerIds {
    /// Allocates the next id.
    pub fn allocate(&self, ticket: impl FnOnce() -> Option<Ticket>) -> Allocation {
        let mut state = self.state.lock();
        if let Some(id) = state.block.next() {
            return Allocation::Id(ProducerId(id));
        }
        let Some(ticket) = ticket() else { return Allocation::Wait };
        state.waiting.push(ticket);
        if state.requester.is_some() {
            return Allocation::Wait;
        }
        state.requester = Some(ticket);
        Allocation::RequestBlock
    }

    /// Allocates the next id for a coordinator, unless the block is used up.
    pub fn try_allocate(&self) -> Option<ProducerId> {
        let mut state = self.state.lock();
        let id = state.block.next();
        state.needs_block = id.is_none();
        id.map(ProducerId)
    }

    /// Whether a coordinator has run out of producer ids for a request, and no new id block has arrived since.
    pub fn needs_block(&self) -> bool {
        self.state.lock().needs_block
    }

    /// Stores a new block from the controller. Returns the requests that may retry.
    pub fn refill(&self, block: Range<i64>) -> Vec<Ticket> {
        let mut state = self.state.lock();
        if state.block.is_empty() {
            state.block = block;
        }
        state.needs_block = false;
        state.requester = None;
        std::mem::take(&mut state.waiting)
    }

    /// Discards the current block of producer ids if it begins below `end`, because a mirror's source cluster may have
    /// used the same ids.
    pub fn drop_block_below(&self, end: i64) {
        let mut state = self.state.lock();
        if state.block.start < end {
            state.block = Range::default();
        }
    }

    /// Removes a request that no longer waits for producer ids. If it was the one that asked the controller for a
    /// block, the reply will be dropped, so the next request asks again.
    pub fn stop_waiting(&self, ticket: Ticket) {
        let mut state = self.state.lock();
        state.waiting.retain(|waiting| *waiting != ticket);
        if state.requester == Some(ticket) {
            state.requester = None;
        }
    }

    /// Handles a failed request for a block. Returns the waiting requests.
    pub fn handle_failure(&self) -> Vec<Ticket> {
        let mut state = self.state.lock();
        state.requester = None;
        std::mem::take(&mut state.waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::WorkerId;

    fn ticket(index: u32) -> Option<Ticket> {
        Some(Ticket { worker: WorkerId(0), place: index, generation: 0 })
    }

    #[test]
    fn one_request_asks_for_a_block_and_the_others_wait() {
        let ids = ProducerIds::default();
        assert_eq!(ids.allocate(|| ticket(0)), Allocation::RequestBlock);
        assert_eq!(ids.allocate(|| ticket(1)), Allocation::Wait);
        assert_eq!(ids.refill(5..7).len(), 2);
        assert_eq!(ids.allocate(|| ticket(0)), Allocation::Id(ProducerId(5)));
        assert_eq!(ids.allocate(|| ticket(1)), Allocation::Id(ProducerId(6)));
        assert_eq!(ids.allocate(|| ticket(2)), Allocation::RequestBlock);
    }

    #[test]
    fn if_the_request_that_asked_for_a_block_ends_the_next_one_asks() {
        let ids = ProducerIds::default();
        let requester = ticket(0).expect("a ticket");
        assert_eq!(ids.allocate(|| Some(requester)), Allocation::RequestBlock);
        assert_eq!(ids.allocate(|| ticket(1)), Allocation::Wait);
        ids.stop_waiting(requester);
        assert_eq!(ids.allocate(|| ticket(2)), Allocation::RequestBlock);
        assert_eq!(ids.refill(0..9).len(), 2, "the one who waited is woken, too");
    }

    #[test]
    fn after_a_failure_the_next_request_asks_for_a_block() {
        let ids = ProducerIds::default();
        ids.allocate(|| ticket(0));
        assert_eq!(ids.handle_failure().len(), 1);
        assert_eq!(ids.allocate(|| ticket(1)), Allocation::RequestBlock);
    }
}
