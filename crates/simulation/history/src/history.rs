//! The compact storage of a history: a few vectors of rows, into which each operation holds ranges.

use crate::operation::{
    End, Flags, Key, Micro, Operation, OperationId, Outcome, Process, Record, Seen, Value,
};
use headwater_types::Offset;
use std::fmt;
use std::ops::Range;

/// The operations of clients and their results, in chronological order.
///
/// At most `u32::MAX / 2` operations, sends and reads each.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub(crate) operations: Vec<Row>,
    pub(crate) sends: Vec<SendRow>,
    pub(crate) reads: Vec<ReadRow>,
    /// The parts of the operations: [`SEND`], or the number of records that a poll returned.
    pub(crate) parts: Vec<u32>,
    pub(crate) rebalanced: Vec<Key>,
    pub(crate) events: Vec<Event>,
    pub(crate) assignments: Vec<Assignment>,
    pub(crate) commits: Vec<Commit>,
}

/// A part that is a send.
pub(crate) const SEND: u32 = u32::MAX;

/// One operation.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub process: Process,
    pub flags: Flags,
    pub end: End,
    pub completed: bool,
    pub invoked_at: u64,
    pub completed_at: u64,
    pub sends: Range<u32>,
    pub reads: Range<u32>,
    pub parts: Range<u32>,
    pub rebalanced: Range<u32>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SendRow {
    pub value: Value,
    pub offset: Option<Offset>,
    pub key: Key,
    pub operation: OperationId,
    pub weak: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRow {
    pub value: Value,
    pub offset: Offset,
    pub key: Key,
    pub operation: OperationId,
}

/// One event. The sequence of events defines the order of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Invoke(OperationId),
    Complete(OperationId),
    /// An index into `assignments`.
    Assign(u32),
    Crash(Process),
    /// An index into `commits`.
    Commit(u32),
    DeletedBelow(Key, Offset),
    Damaged(Key, Offset),
    Contiguous(Key),
    /// Values that are equal modulo this number share a record key, and so replace each other.
    Compacted(Key, u64),
    FinalPhase,
}

#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub process: Process,
    pub start: Start,
    pub keys: Vec<Key>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit {
    pub process: Process,
    pub key: Key,
    /// The offset that was committed: the next to be read.
    pub next: Offset,
    /// The first record still being processed.
    pub unfinished: Offset,
}

/// A consumer's start positions after an assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// It keeps its position in the partitions that it already had, and may start anywhere in the others.
    Kept,
    /// It starts at the beginning of each partition, so its first read must return the log's first record.
    Beginning,
}

/// An invalid attempt to complete an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misuse {
    /// No operation has this number.
    Unknown(OperationId),
    /// The operation was already completed.
    EndedBefore(OperationId),
    /// The results do not match the operation's parts: there are too many, or one has the wrong kind.
    AnotherShape(OperationId),
}

impl fmt::Display for Misuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(id) => write!(f, "no {id} was invoked"),
            Self::EndedBefore(id) => write!(f, "{id} has ended before"),
            Self::AnotherShape(id) => write!(f, "{id}: the result does not fit its parts"),
        }
    }
}

impl std::error::Error for Misuse {}

/// Converts a length to the `u32` that rows use, saturating on overflow.
pub(crate) fn short(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

/// The part of `rows` that a range names.
pub(crate) fn slice<'a, T>(rows: &'a [T], range: &Range<u32>) -> &'a [T] {
    rows.get(range.start as usize..range.end as usize).unwrap_or_default()
}

impl History {
    /// An empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// A process begins an operation at `time` (of any unit, the same throughout, e.g.
    /// nanoseconds). A process may have several at once; their order is that of these calls.
    pub fn invoke(&mut self, process: Process, time: u64, operation: Operation) -> OperationId {
        let id = OperationId(short(self.operations.len()));
        let (sends, parts) = (short(self.sends.len()), short(self.parts.len()));
        for micro in &operation.micros {
            match *micro {
                Micro::Send { key, value, weak } => {
                    self.sends.push(SendRow { value, offset: None, key, operation: id, weak });
                    self.parts.push(SEND);
                }
                Micro::Poll => self.parts.push(0),
            }
        }
        self.operations.push(Row {
            process,
            flags: operation.flags,
            end: End::Info,
            completed: false,
            invoked_at: time,
            completed_at: u64::MAX,
            sends: sends..short(self.sends.len()),
            reads: 0..0,
            parts: parts..short(self.parts.len()),
            rebalanced: 0..0,
        });
        self.events.push(Event::Invoke(id));
        id
    }

    /// A process learns how an operation ended. One that is never completed counts as
    /// [`End::Info`].
    ///
    /// # Errors
    ///
    /// The operation is unknown or already completed, or the result does not match it. The history stays unchanged.
    pub fn complete(&mut self, id: OperationId, time: u64, outcome: Outcome) -> Result<(), Misuse> {
        let row = self.operations.get_mut(id.0 as usize).ok_or(Misuse::Unknown(id))?;
        if row.completed {
            return Err(Misuse::EndedBefore(id));
        }
        let parts = self.parts.get_mut(row.parts.start as usize..row.parts.end as usize);
        let parts = parts.unwrap_or_default();
        let fits = outcome.seen.len() <= parts.len()
            && outcome
                .seen
                .iter()
                .zip(parts.iter())
                .all(|(seen, part)| matches!(seen, Seen::Sent(_)) == (*part == SEND));
        if !fits {
            return Err(Misuse::AnotherShape(id));
        }
        row.completed = true;
        row.completed_at = time;
        row.end = outcome.end;
        let (first_read, first_moved) = (self.reads.len(), self.rebalanced.len());
        let sends = self.sends.get_mut(row.sends.start as usize..row.sends.end as usize);
        let mut sends = sends.unwrap_or_default().iter_mut();
        for (seen, part) in outcome.seen.into_iter().zip(parts) {
            match seen {
                Seen::Sent(offset) => {
                    if let Some(send) = sends.next() {
                        send.offset = offset;
                    }
                }
                Seen::Polled(records) => {
                    *part = short(records.len());
                    self.reads.extend(records.into_iter().map(|Record { key, offset, value }| {
                        ReadRow { value, offset, key, operation: id }
                    }));
                }
            }
        }
        self.rebalanced.extend(outcome.rebalanced);
        row.reads = short(first_read)..short(self.reads.len());
        row.rebalanced = short(first_moved)..short(self.rebalanced.len());
        self.events.push(Event::Complete(id));
        Ok(())
    }

    /// Records that a consumer replaces its assignment with these keys, or seeks.
    pub fn assign(&mut self, process: Process, keys: impl IntoIterator<Item = Key>, start: Start) {
        let mut keys: Vec<Key> = keys.into_iter().collect();
        keys.sort_unstable();
        keys.dedup();
        self.events.push(Event::Assign(short(self.assignments.len())));
        self.assignments.push(Assignment { process, start, keys });
    }

    /// Records that a client crashed and lost its state. Its next reads may begin anywhere, and its next sends count as
    /// a new producer's.
    pub fn crash(&mut self, process: Process) {
        self.events.push(Event::Crash(process));
    }

    /// A group's offset was committed: `next` will be read next, while `unfinished` was the first
    /// record still being processed.
    pub fn commit(&mut self, process: Process, key: Key, next: Offset, unfinished: Offset) {
        self.events.push(Event::Commit(short(self.commits.len())));
        self.commits.push(Commit { process, key, next, unfinished });
    }

    /// Records below this offset may be gone (retention, DeleteRecords), at any time.
    pub fn deleted_below(&mut self, key: Key, offset: Offset) {
        self.events.push(Event::DeletedBelow(key, offset));
    }

    /// Declares that the only copy of the records at or above this offset was just destroyed. Earlier sends there may
    /// go unread without counting as lost, and their acknowledged offsets may be reused. Records that are read must
    /// still be correct.
    pub fn damaged(&mut self, key: Key, offset: Offset) {
        self.events.push(Event::Damaged(key, offset));
    }

    /// Every offset of this key holds a record: no transactions, no compaction. Reads must then
    /// show one offset after the other.
    pub fn contiguous(&mut self, key: Key) {
        self.events.push(Event::Contiguous(key));
    }

    /// Declares this key a compacted partition. Among values that are equal modulo `record_keys` (at least 1), all but
    /// the last may disappear at any time.
    pub fn compacted(&mut self, key: Key, record_keys: u64) {
        self.events.push(Event::Compacted(key, record_keys.max(1)));
    }

    /// Starts the final phase: faults are over, and the polls that begin from now on read every key again from its
    /// beginning. Only a history with a final phase is checked for unseen values.
    pub fn final_phase(&mut self) {
        self.events.push(Event::FinalPhase);
    }

    /// How many operations were begun.
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// Whether the history has no operations.
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    pub(crate) fn row(&self, id: OperationId) -> Option<&Row> {
        self.operations.get(id.0 as usize)
    }
}
