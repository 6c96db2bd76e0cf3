//! The inputs and outputs of one step of a machine.

use crate::open_transactions::OpenTransactions;
use crate::{LogRecord, Machine, Replies};
use headwater_protocol::wire::EncodeError;
use headwater_types::{Now, Ticket};
use std::panic::RefUnwindSafe;

/// The context in which a machine handles one input.
pub struct Turn<'a, M: Machine> {
    /// The time.
    pub now: Now,
    /// Its view of the cluster.
    pub world: &'a M::World,
    pub(crate) records: Vec<LogRecord>,
    /// The records that undo `records`, in the same order.
    pub(crate) undo: Vec<M::Record>,
    pub(crate) replies: Replies<M::Response>,
    pub(crate) events: Vec<M::Event>,
    pub(crate) effects: Vec<M::Event>,
    open: Open<'a, M::Record>,
    is_transactional: bool,
    pub(crate) unwritable: Option<EncodeError>,
}

impl<'a, M: Machine> Turn<'a, M> {
    /// An empty turn.
    pub(crate) fn new(
        now: Now,
        world: &'a M::World,
        open: &'a OpenTransactions<M::Record>,
        is_transactional: bool,
    ) -> Self {
        Self::with(now, world, Open::Own(open), is_transactional)
    }

    fn with(
        now: Now,
        world: &'a M::World,
        open: Open<'a, M::Record>,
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

    /// Applies a record, and adds it to this turn's batch for the log. In a producer's transaction, the record takes
    /// effect only when the transaction commits.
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

    /// Requests an action from the broker once all records up to this turn's are committed. The effect is dropped if
    /// they are rolled back, or if the machine is unloaded first.
    pub fn effect(&mut self, effect: M::Event) {
        self.effects.push(effect);
    }

    /// Reports an event for the broker's log.
    pub fn tell(&mut self, event: M::Event) {
        self.events.push(event);
    }

    /// How many records this turn has emitted.
    pub fn records(&self) -> usize {
        self.records.len()
    }

    /// Responds to a request once all records that the response depends on are committed.
    pub fn reply(&mut self, ticket: Ticket, response: M::Response) {
        self.replies.push((ticket, response));
    }

    /// Runs a nested machine within this turn. `pick` selects the nested machine's records, and `answer` converts its
    /// responses.
    #[doc(hidden)]
    pub fn lend<N>(
        &mut self,
        pick: fn(&M::Record) -> Option<&N::Record>,
        decide: impl FnOnce(&mut Turn<'_, N>),
        mut answer: impl FnMut(N::Response) -> M::Response,
    ) where
        N: Machine<World = M::World>,
        N::Record: 'static,
        M::Record: From<N::Record> + Sync + RefUnwindSafe,
        M::Event: From<N::Event>,
    {
        let picked = Picked { whole: &self.open, pick };
        let mut turn =
            Turn::<N>::with(self.now, self.world, Open::Lent(&picked), self.is_transactional);
        decide(&mut turn);
        let Turn { records, undo, replies, events, effects, unwritable, .. } = turn;
        append(&mut self.records, records, |record| record);
        append(&mut self.undo, undo, Into::into);
        append(&mut self.replies, replies, |(ticket, reply)| (ticket, answer(reply)));
        append(&mut self.events, events, Into::into);
        append(&mut self.effects, effects, Into::into);
        self.unwritable = self.unwritable.take().or(unwritable);
    }
}

/// `collect` reuses the allocation of `from` if both types have the same size.
fn append<A, B>(to: &mut Vec<B>, from: Vec<A>, convert: impl FnMut(A) -> B) {
    let converted = from.into_iter().map(convert);
    match to.is_empty() {
        true => *to = converted.collect(),
        false => to.extend(converted),
    }
}

/// The records of open transactions, as seen by a machine or a nested machine.
enum Open<'a, R> {
    Own(&'a OpenTransactions<R>),
    Lent(&'a dyn Lent<R>),
}

impl<'a, R> Open<'a, R> {
    fn records(&self) -> impl Iterator<Item = &'a R> + use<'a, R> {
        let (own, lent) = match *self {
            Self::Own(open) => (Some(open.records()), Vec::new()),
            Self::Lent(open) => (None, open.records()),
        };
        own.into_iter().flatten().chain(lent)
    }
}

/// The bounds keep the auto traits of [`Turn`].
trait Lent<R>: Sync + RefUnwindSafe {
    fn records(&self) -> Vec<&R>;
}

struct Picked<'a, 'b, R, P> {
    whole: &'a Open<'b, R>,
    pick: fn(&R) -> Option<&P>,
}

impl<R: Sync + RefUnwindSafe, P: 'static> Lent<P> for Picked<'_, '_, R, P> {
    fn records(&self) -> Vec<&P> {
        self.whole.records().filter_map(self.pick).collect()
    }
}
