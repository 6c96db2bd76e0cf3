//! The inputs and outputs of one step of a machine.

use crate::open_transactions::OpenTransactions;
use crate::{LogRecord, Machine, Replies};
use headwater_protocol::wire::EncodeError;
use headwater_types::{Now, Ticket};

/// The context in which a state machine handles one input. It collects the resulting records, responses and events.
pub struct Turn<'a, M: Machine> {
    /// The current time.
    pub now: Now,
    /// The machine's view of the cluster.
    pub world: &'a M::World,
    pub(crate) records: Vec<LogRecord>,
    /// The records that restore the previous state if appending `records` fails, in the same order as `records`.
    pub(crate) undo: Vec<M::Record>,
    pub(crate) replies: Replies<M::Response>,
    pub(crate) events: Vec<M::Event>,
    pub(crate) effects: Vec<M::Event>,
    pending: &'a OpenTransactions<M::Record>,
    is_transactional: bool,
    pub(crate) encode_error: Option<EncodeError>,
}

impl<'a, M: Machine> Turn<'a, M> {
    /// Creates the context for one input, with no records or responses yet.
    pub(crate) fn new(
        now: Now,
        cluster: &'a M::World,
        open: &'a OpenTransactions<M::Record>,
        is_transactional: bool,
    ) -> Self {
        Self {
            now,
            world: cluster,
            records: Vec::new(),
            undo: Vec::new(),
            replies: Vec::new(),
            events: Vec::new(),
            effects: Vec::new(),
            pending: open,
            is_transactional,
            encode_error: None,
        }
    }

    /// Applies a record, and adds it to this turn's batch for the log. In a producer's transaction, the record takes
    /// effect only when the transaction commits.
    pub fn emit(&mut self, machine: &mut M, record: M::Record) {
        match M::encode(&record) {
            Ok(encoded) => self.records.push(encoded),
            Err(error) => self.encode_error = Some(error),
        }
        if !self.is_transactional {
            self.undo.push(machine.apply_at(record, self.now.wall_ms));
        }
    }

    /// Whether the records emitted for the current input belong to a producer's transaction.
    pub fn is_transactional(&self) -> bool {
        self.is_transactional
    }

    /// The records of open transactions that may yet take effect.
    pub fn pending(&self) -> impl Iterator<Item = &'a M::Record> + use<'a, M> {
        self.pending.records()
    }

    /// Requests an action from the broker, to run once the records of this input and all earlier ones are committed.
    /// The action is dropped if the records are rolled back, or if the machine is unloaded first.
    pub fn effect(&mut self, effect: M::Event) {
        self.effects.push(effect);
    }

    /// Reports an event for the broker to log.
    pub fn report(&mut self, event: M::Event) {
        self.events.push(event);
    }

    /// The number of records emitted for the current input.
    pub fn records(&self) -> usize {
        self.records.len()
    }

    /// Responds to a request once all records that the response depends on are committed.
    pub fn reply(&mut self, ticket: Ticket, response: M::Response) {
        self.replies.push((ticket, response));
    }
}
