//! The basic types of a history: operations, their parts and their outcomes.

use headwater_types::Offset;
use std::fmt;

/// One partition of one incarnation of a topic: a topic that was deleted and created anew has
/// other keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub u32);

/// A record's content. The caller must send each value to a key at most once, so that a read identifies its send.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Value(pub u64);

/// One client. Its operations are ordered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process(pub u32);

/// An operation of a history, counted from 0 in the order of their starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct OperationId(pub u32);

/// One record as a consumer got it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    /// The partition.
    pub key: Key,
    /// The record's offset.
    pub offset: Offset,
    /// The record's value.
    pub value: Value,
}

/// The kind of an operation, and its guarantees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// The producer is idempotent, so its sends are neither duplicated nor reordered.
    pub idempotent: bool,
    /// Its consumer was given its partitions by a group, which may move them at any time.
    pub subscribed: bool,
    /// Its consumer reads only what was committed.
    pub read_committed: bool,
    /// The operation's sends become visible only if it commits.
    pub transactional: bool,
}

/// A part of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Micro {
    /// Appends a value.
    Send {
        /// The partition.
        key: Key,
        /// The value.
        value: Value,
        /// The send may be lost even after it has succeeded (`acks=0`, or `acks=1` before a sync). Its loss is not an
        /// anomaly, but all other checks apply.
        weak: bool,
    },
    /// Polls the next records of the assigned partitions.
    Poll,
}

/// An operation that a client invokes.
///
/// The sends of one operation succeed or fail together, because they are a transaction or one batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Operation {
    /// Its parts, in order.
    pub micros: Vec<Micro>,
    /// The operation's guarantees.
    pub flags: Flags,
}

impl Operation {
    /// One send by a non-idempotent producer, which may duplicate it.
    pub fn send(key: Key, value: Value) -> Self {
        Self { micros: vec![Micro::Send { key, value, weak: false }], flags: Flags::default() }
    }

    /// One send that may be lost even if it is acknowledged.
    pub fn weak_send(key: Key, value: Value) -> Self {
        Self { micros: vec![Micro::Send { key, value, weak: true }], flags: Flags::default() }
    }

    /// Sends to one key that arrive as one batch.
    pub fn batch(key: Key, values: impl IntoIterator<Item = Value>) -> Self {
        let micros = values.into_iter().map(|value| Micro::Send { key, value, weak: false });
        Self { micros: micros.collect(), flags: Flags::default() }
    }

    /// One `read_uncommitted` poll.
    pub fn poll() -> Self {
        Self { micros: vec![Micro::Poll], flags: Flags::default() }
    }

    /// A transaction. Its sends are idempotent and its polls are `read_committed`.
    pub fn transaction(micros: Vec<Micro>) -> Self {
        let flags = Flags {
            idempotent: true,
            read_committed: true,
            transactional: true,
            subscribed: false,
        };
        Self { micros, flags }
    }

    /// Marks the producer as idempotent.
    #[must_use]
    pub fn idempotent(mut self) -> Self {
        self.flags.idempotent = true;
        self
    }

    /// Marks the consumer as getting its partitions from a group.
    #[must_use]
    pub fn subscribed(mut self) -> Self {
        self.flags.subscribed = true;
        self
    }

    /// Marks the consumer as `read_committed`.
    #[must_use]
    pub fn read_committed(mut self) -> Self {
        self.flags.read_committed = true;
        self
    }
}

/// How an operation ended, as far as its client knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// The operation succeeded.
    Ok,
    /// The operation definitely failed, so its sends will never be visible.
    Fail,
    /// The outcome is unknown. This includes operations that never completed.
    #[default]
    Info,
}

/// The result of one part of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The offset of a send, if the broker returned one.
    Sent(Option<Offset>),
    /// The records of a poll, in the order received.
    Polled(Vec<Record>),
}

/// The outcome of an operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// How it ended.
    pub end: End,
    /// One result for each part, in order. Missing trailing results are unknown. A poll's records count regardless of
    /// the outcome, because no poll may return unsafe data.
    pub seen: Vec<Seen>,
    /// The partitions that the group revoked or assigned during the operation.
    pub rebalanced: Vec<Key>,
}

impl Outcome {
    /// A single send succeeded, at this offset.
    pub fn sent(offset: Offset) -> Self {
        Self::ok(vec![Seen::Sent(Some(offset))])
    }

    /// A single poll returned these records.
    pub fn polled(records: Vec<Record>) -> Self {
        Self::ok(vec![Seen::Polled(records)])
    }

    /// All parts succeeded.
    pub fn ok(seen: Vec<Seen>) -> Self {
        Self { end: End::Ok, seen, rebalanced: Vec::new() }
    }

    /// The operation definitely had no effect.
    pub fn fail() -> Self {
        Self { end: End::Fail, ..Self::default() }
    }

    /// The outcome is unknown.
    pub fn info() -> Self {
        Self::default()
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key {}", self.0)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "value {}", self.0)
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {}", self.0)
    }
}

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "operation {}", self.0)
    }
}
