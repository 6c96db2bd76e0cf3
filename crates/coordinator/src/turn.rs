//! One turn of a machine: what it may look at, and all that leaves it.

use crate::open_transactions::OpenTransactions;
use crate::{LogRecord, Machine, Replies};
use headwater_protocol::wire::EncodeError;
use headwater_types::{Now, Ticket};

/// The surroundings of a machine while it decides.
pub struct Turn<'a, M: Machine> {
    /// The time.
    pub now: Now,
    /// Its view of the cluster.
    pub world: &'a M::World,
    pub(crate) records: Vec<LogRecord>,
    /// These take the records back, in the order of the records.
    pub(crate) undo: Vec<M::Record>,
    pub(crate) replies: Replies<M::Response>,
    pub(crate) events: Vec<M::Event>,
    pub(crate) effects: Vec<M::Event>,
    open: &'a OpenTransactions<M::Record>,
    is_transactional: bool,
    pub(crate) unwritable: Option<EncodeError>,
}

impl<'a, M: Machine> Turn<'a, M> {
    /// A turn in which nothing was done yet.
    pub(crate) fn new(
        now: Now,
        world: &'a M::World,
        open: &'a OpenTransactions<M::Record>,
        is_transactional: bool,
    ) -> Self {
        Self {
            now,
            world,
            records: Vec::new(),
            undo: Vec::new(),
            replies: Vec::new(),
            events: Vec::new(),
            effects: Vec::new(),
            open,
            is_transactional,
            unwritable: None,
        }
    }

    /// Puts a record into force, and into the batch that this turn will be in the log. In a producer's transaction the
    /// record takes effect only when that commits.
    pub fn emit(&mut self, machine: &mut M, record: M::Record) {
        match M::encode(&record) {
            Ok(encoded) => self.records.push(encoded),
            Err(error) => self.unwritable = Some(error),
        }
        if !self.is_transactional {
            self.undo.push(machine.apply(record));
        }
    }

    /// Whether the records of this turn belong to a producer's transaction.
    pub fn is_transactional(&self) -> bool {
        self.is_transactional
    }

    /// The records of open transactions that may yet take effect.
    pub fn pending(&self) -> impl Iterator<Item = &'a M::Record> + use<'a, M> {
        self.open.records()
    }

    /// Asks the broker for something, once all records up to this turn's are committed. The effect is dropped if they are
    /// taken back, or if the machine is unloaded before.
    pub fn effect(&mut self, effect: M::Event) {
        self.effects.push(effect);
    }

    /// Reports something for the broker's log.
    pub fn tell(&mut self, event: M::Event) {
        self.events.push(event);
    }

    /// How many records this turn has emitted.
    pub fn records(&self) -> usize {
        self.records.len()
    }

    /// Answers a request, once all that this answer rests on is committed.
    pub fn reply(&mut self, ticket: Ticket, response: M::Response) {
        self.replies.push((ticket, response));
    }
}
