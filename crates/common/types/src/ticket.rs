//! Tickets identify parked requests.

/// Which worker thread a connection lives on; counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WorkerId(pub u16);

/// Names one parked request of one worker.
///
/// A slot in the worker's table is reused after its request is answered. The generation distinguishes the old request
/// from the new one, so that a late wake-up for the old one is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket {
    /// The worker whose table holds the request.
    pub worker: WorkerId,
    /// The index of the slot in that table.
    pub place: u32,
    /// How many times the slot was used before.
    pub generation: u32,
}
