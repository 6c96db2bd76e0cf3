//! The inputs and outputs of one step of a machine.

use crate::open_transactions::OpenTransactions;
use crate::{LogRecord, Machine, Replies};
use headwater_protocol::wire::EncodeError;
use headwater_types::{Now, Ticket};
use std::ops::Deref;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::LazyLock;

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
    pending: PendingRecords<'a, M::Record>,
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
        Self::with(now, cluster, PendingRecords::Own(open), is_transactional)
    }

    fn with(
        now: Now,
        cluster: &'a M::World,
        open: PendingRecords<'a, M::Record>,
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
            self.undo.push(machine.apply(record));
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

    /// Passes the current input to an inner state machine. Runs `step` with a `Turn` for that machine, and converts the
    /// outputs to the outer machine's types.
    pub fn delegate<Inner>(
        &mut self,
        convert: &Conversions<M, Inner>,
        step: impl FnOnce(&mut Turn<'_, Inner>),
    ) where
        Inner: Machine<World = M::World>,
        Inner::Record: Send + Sync + UnwindSafe + RefUnwindSafe,
        M::Record: Sync + RefUnwindSafe,
    {
        // Most inputs do not need the records of open transactions, so convert them on demand.
        let pending: LazyLock<Vec<Inner::Record>, _> =
            LazyLock::new(|| self.pending.records().map(convert.pending).collect());
        let mut turn = Turn::with(
            self.now,
            self.world,
            PendingRecords::Converted(&pending),
            self.is_transactional,
        );
        step(&mut turn);
        let Turn { records, undo, replies, events, effects, encode_error, .. } = turn;
        let reply = |(ticket, response)| (ticket, (convert.response)(response));
        append(&mut self.records, records.into_iter());
        append(&mut self.undo, undo.into_iter().map(convert.undo));
        append(&mut self.replies, replies.into_iter().map(reply));
        self.events.extend(events.into_iter().filter_map(convert.event));
        self.effects.extend(effects.into_iter().filter_map(convert.event));
        self.encode_error = self.encode_error.take().or(encode_error);
    }
}

/// Functions that convert between the types of a wrapping state machine (`Adapter`) and the one that it wraps
/// (`Inner`).
pub struct Conversions<Adapter: Machine, Inner: Machine> {
    /// Converts a record of an open transaction.
    pub pending: fn(&Adapter::Record) -> Inner::Record,
    /// Converts a record that undoes an emitted one.
    pub undo: fn(Inner::Record) -> Adapter::Record,
    /// Converts a response.
    pub response: fn(Inner::Response) -> Adapter::Response,
    /// Converts an event or an effect. `None` drops it.
    pub event: fn(Inner::Event) -> Option<Adapter::Event>,
}

/// Appends `items` to `to`. If `to` is empty it uses `collect`, which unlike `extend` can reuse the allocation of the
/// vector that `items` come from.
fn append<T>(to: &mut Vec<T>, items: impl Iterator<Item = T>) {
    match to.is_empty() {
        true => *to = items.collect(),
        false => to.extend(items),
    }
}

/// The records of open transactions.
enum PendingRecords<'a, R> {
    Own(&'a OpenTransactions<R>),
    /// The wrapping machine's records, converted to the inner machine's type. Without the `Sync` and `RefUnwindSafe`
    /// bounds, [`Turn`] would lose its auto traits.
    Converted(&'a (dyn Deref<Target = Vec<R>> + Sync + RefUnwindSafe)),
}

impl<'a, R> PendingRecords<'a, R> {
    fn records(&self) -> impl Iterator<Item = &'a R> + use<'a, R> {
        let (own, converted) = match *self {
            Self::Own(open) => (Some(open.records()), [].as_slice()),
            Self::Converted(records) => (None, records.as_slice()),
        };
        own.into_iter().flatten().chain(converted)
    }
}
