//! The anomalies that a history can show, each with the evidence needed to investigate it.

use crate::operation::{Key, OperationId, Process, Value};
use headwater_types::Offset;
use std::fmt;

/// The kinds of anomalies. [`Kind::name`] returns the conventional name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "told by the anomalies")]
pub enum Kind {
    LostWrite,
    Unseen,
    InconsistentOffset,
    Duplicate,
    Misplaced,
    Invented,
    SentTwice,
    AbortedRead,
    PrecommittedRead,
    PollSkip,
    NonmonotonicPoll,
    InternalPollSkip,
    InternalNonmonotonicPoll,
    Hole,
    NonmonotonicSend,
    InternalNonmonotonicSend,
    InternalSendSkip,
    WriteCycle,
    MixedCycle,
    ReadCycle,
    CommittedTooFar,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 21] = [
        Self::LostWrite,
        Self::Unseen,
        Self::InconsistentOffset,
        Self::Duplicate,
        Self::Misplaced,
        Self::Invented,
        Self::SentTwice,
        Self::AbortedRead,
        Self::PrecommittedRead,
        Self::PollSkip,
        Self::NonmonotonicPoll,
        Self::InternalPollSkip,
        Self::InternalNonmonotonicPoll,
        Self::Hole,
        Self::NonmonotonicSend,
        Self::InternalNonmonotonicSend,
        Self::InternalSendSkip,
        Self::WriteCycle,
        Self::MixedCycle,
        Self::ReadCycle,
        Self::CommittedTooFar,
    ];

    /// The name that Jepsen's reports use, where they have one.
    pub fn name(self) -> &'static str {
        match self {
            Self::LostWrite => "lost-write",
            Self::Unseen => "unseen",
            Self::InconsistentOffset => "inconsistent-offsets",
            Self::Duplicate => "duplicate",
            Self::Misplaced => "misplaced",
            Self::Invented => "invented",
            Self::SentTwice => "sent-twice",
            Self::AbortedRead => "G1a",
            Self::PrecommittedRead => "precommitted-read",
            Self::PollSkip => "poll-skip",
            Self::NonmonotonicPoll => "nonmonotonic-poll",
            Self::InternalPollSkip => "int-poll-skip",
            Self::InternalNonmonotonicPoll => "int-nonmonotonic-poll",
            Self::Hole => "hole",
            Self::NonmonotonicSend => "nonmonotonic-send",
            Self::InternalNonmonotonicSend => "int-nonmonotonic-send",
            Self::InternalSendSkip => "int-send-skip",
            Self::WriteCycle => "G0",
            Self::MixedCycle => "G1c with ww",
            Self::ReadCycle => "G1c",
            Self::CommittedTooFar => "committed-too-far",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One edge of a read cycle: `reader` read a value that `writer` sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The operation that sent the value.
    pub writer: OperationId,
    /// The operation that read the value.
    pub reader: OperationId,
    /// The partition.
    pub key: Key,
    /// The value.
    pub value: Value,
}

/// A violation found in a history.
///
/// A value *counts as committed* if its operation succeeded, or if the outcome is unknown but one of the operation's
/// values was read (for a transaction, by a `read_committed` consumer). The *log* of a key consists of the acknowledged
/// offsets of such values and of all reads, regardless of how the reading operation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Anomaly {
    /// Consumers read past this committed value, but none of them read it. Never legal, but weak sends and deleted or
    /// damaged records are exempt. The check assumes that some consumer reads each key from its beginning.
    LostWrite {
        /// The partition.
        key: Key,
        /// The lost value.
        value: Value,
        /// The value's offset.
        offset: Offset,
        /// The operation that sent the value.
        writer: OperationId,
        /// How far the log was read.
        read_to: Offset,
    },
    /// The value counts as committed, but the final phase did not read it. Never legal, with the same exemptions as a
    /// lost write. A lost write is not also reported as unseen.
    Unseen {
        /// The partition.
        key: Key,
        /// The missing value.
        value: Value,
        /// The value's offset, if an acknowledgement or a read revealed it.
        offset: Option<Offset>,
        /// The operation that sent the value.
        writer: OperationId,
    },
    /// An offset holds two values. Never legal.
    InconsistentOffset {
        /// The partition.
        key: Key,
        /// The offset.
        offset: Offset,
        /// The two values that were acknowledged or read at this offset.
        values: [Value; 2],
        /// The operation that sent or read each value.
        by: [OperationId; 2],
    },
    /// A value appears at two offsets. Legal without idempotence.
    Duplicate {
        /// The partition.
        key: Key,
        /// The duplicated value.
        value: Value,
        /// The value's first and last offset.
        offsets: [Offset; 2],
        /// The operation that sent the value.
        writer: OperationId,
    },
    /// A value was acknowledged at one offset. Consumers read past that offset, but found the value only at another.
    /// Never legal.
    Misplaced {
        /// The partition.
        key: Key,
        /// The value.
        value: Value,
        /// The offset that was acknowledged to the producer.
        told: Offset,
        /// The offset at which the value was read.
        found: Offset,
        /// The operation that sent the value.
        writer: OperationId,
    },
    /// A consumer read a value that was never sent to this key. Never legal.
    Invented {
        /// The partition.
        key: Key,
        /// The value's offset.
        offset: Offset,
        /// The value that was read.
        value: Value,
        /// The operation that read the value.
        reader: OperationId,
    },
    /// A value was sent twice, so the history proves nothing about it. This is a bug in the program that wrote the
    /// history.
    SentTwice {
        /// The partition.
        key: Key,
        /// The value.
        value: Value,
        /// The two operations that sent the value.
        writers: [OperationId; 2],
    },
    /// A value of a failed operation was read. Legal only if the operation is a transaction and the consumer is
    /// `read_uncommitted`.
    AbortedRead {
        /// The partition.
        key: Key,
        /// The value's offset.
        offset: Offset,
        /// The value.
        value: Value,
        /// The failed operation that sent the value.
        writer: OperationId,
        /// The operation that read the value.
        reader: OperationId,
    },
    /// A transaction read its own write. Legal only for a `read_uncommitted` consumer, because Kafka returns everything
    /// in the log to it.
    PrecommittedRead {
        /// The partition.
        key: Key,
        /// The value's offset.
        offset: Offset,
        /// The value.
        value: Value,
        /// The operation.
        operation: OperationId,
    },
    /// A consumer skipped a value between two of its operations. Legal with subscribe, because the group may have moved
    /// the partition meanwhile.
    PollSkip(Jump),
    /// A consumer's next operation starts at or before an offset that it has already read. Legal with subscribe.
    NonmonotonicPoll(Jump),
    /// A read skips a value within one operation. Legal for keys that were rebalanced.
    InternalPollSkip(Jump),
    /// Within one operation a read goes back. Legal for keys that were rebalanced.
    InternalNonmonotonicPoll(Jump),
    /// Reads of a contiguous key skip an offset, whether or not a value is known at that offset. Legal with subscribe
    /// and for keys that were rebalanced.
    Hole(Jump),
    /// A later send of a process precedes an earlier one in the log. Legal without idempotence, unless the earlier send
    /// was acknowledged before the later one began, because no retry explains that.
    NonmonotonicSend {
        /// The partition.
        key: Key,
        /// The earlier send and its offset.
        earlier: (OperationId, Value, Offset),
        /// The later send and its offset.
        later: (OperationId, Value, Offset),
    },
    /// Within one operation, a later send precedes an earlier one in the log. Legal without idempotence.
    InternalNonmonotonicSend {
        /// The partition.
        key: Key,
        /// The operation.
        operation: OperationId,
        /// The earlier send and its offset.
        earlier: (Value, Offset),
        /// The later send and its offset.
        later: (Value, Offset),
    },
    /// Each of these operations read a value that the previous one sent (a cycle of write-read edges). Never legal
    /// among `read_committed` consumers.
    ReadCycle {
        /// The cycle; the last step leads back to the first writer.
        steps: Vec<Step>,
    },
    /// A group's committed offset passes a record still being processed. Never legal.
    CommittedTooFar {
        /// The consumer that committed.
        process: Process,
        /// The partition.
        key: Key,
        /// The committed offset, which is the next offset to read.
        committed: Offset,
        /// The first record still being processed.
        unfinished: Offset,
    },
}

/// Two consecutive reads between which a consumer skipped records or went backwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jump {
    /// The consumer.
    pub process: Process,
    /// The partition.
    pub key: Key,
    /// The operation and offset of the earlier read, or `None` for the beginning of the log.
    pub from: Option<(OperationId, Offset)>,
    /// The operation and offset of the later read.
    pub to: (OperationId, Offset),
    /// The number of skipped records, or of skipped offsets for a hole. It is 0 if the consumer went backwards.
    pub skipped: u64,
    /// The first skipped record that is known.
    pub first: Option<(Offset, Value)>,
}

impl Anomaly {
    /// Its kind.
    pub fn kind(&self) -> Kind {
        match self {
            Self::LostWrite { .. } => Kind::LostWrite,
            Self::Unseen { .. } => Kind::Unseen,
            Self::InconsistentOffset { .. } => Kind::InconsistentOffset,
            Self::Duplicate { .. } => Kind::Duplicate,
            Self::Misplaced { .. } => Kind::Misplaced,
            Self::Invented { .. } => Kind::Invented,
            Self::SentTwice { .. } => Kind::SentTwice,
            Self::AbortedRead { .. } => Kind::AbortedRead,
            Self::PrecommittedRead { .. } => Kind::PrecommittedRead,
            Self::PollSkip(_) => Kind::PollSkip,
            Self::NonmonotonicPoll(_) => Kind::NonmonotonicPoll,
            Self::InternalPollSkip(_) => Kind::InternalPollSkip,
            Self::InternalNonmonotonicPoll(_) => Kind::InternalNonmonotonicPoll,
            Self::Hole(_) => Kind::Hole,
            Self::NonmonotonicSend { .. } => Kind::NonmonotonicSend,
            Self::InternalNonmonotonicSend { .. } => Kind::InternalNonmonotonicSend,
            Self::ReadCycle { .. } => Kind::ReadCycle,
            Self::CommittedTooFar { .. } => Kind::CommittedTooFar,
        }
    }
}

impl fmt::Display for Jump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { process, key, from, to, skipped, first } = self;
        write!(f, "{key}: {process} ")?;
        match from {
            Some((operation, offset)) => write!(f, "read offset {offset} in {operation}")?,
            None => write!(f, "went to the beginning")?,
        }
        write!(f, ", then offset {} in {}", to.1, to.0)?;
        if *skipped > 0 {
            write!(f, ", leaving out {skipped}")?;
        }
        if let Some((offset, value)) = first {
            write!(f, ", the first {value} at offset {offset}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.kind())?;
        match self {
            Self::LostWrite { key, value, offset, writer, read_to } => write!(
                f,
                "{key}: {value} of {writer} stood at offset {offset}; the log was read up to \
                 {read_to}, and nobody has read it"
            ),
            Self::Unseen { key, value, offset, writer } => {
                write!(f, "{key}: {value} of {writer}")?;
                if let Some(offset) = offset {
                    write!(f, ", at offset {offset},")?;
                }
                write!(f, " was not there in the final phase")
            }
            Self::InconsistentOffset { key, offset, values: [one, other], by: [first, second] } => {
                write!(f, "{key}: offset {offset} holds {one} ({first}) and {other} ({second})")
            }
            Self::Duplicate { key, value, offsets: [first, last], writer } => {
                write!(f, "{key}: {value} of {writer} stands at offsets {first} and {last}")
            }
            Self::Misplaced { key, value, told, found, writer } => write!(
                f,
                "{key}: {value} of {writer} was acknowledged at offset {told} and stands at {found}"
            ),
            Self::Invented { key, offset, value, reader } => {
                write!(f, "{key}: {reader} read {value} at offset {offset}, which nobody has sent")
            }
            Self::SentTwice { key, value, writers: [first, second] } => {
                write!(f, "{key}: {value} was sent by {first} and by {second}")
            }
            Self::AbortedRead { key, offset, value, writer, reader } => write!(
                f,
                "{key}: {reader} read {value} at offset {offset}, and {writer}, which sent it, \
                 failed"
            ),
            Self::PrecommittedRead { key, offset, value, operation } => {
                write!(f, "{key}: {operation} read its own {value} at offset {offset}")
            }
            Self::PollSkip(jump)
            | Self::NonmonotonicPoll(jump)
            | Self::InternalPollSkip(jump)
            | Self::InternalNonmonotonicPoll(jump)
            | Self::Hole(jump) => jump.fmt(f),
            Self::NonmonotonicSend {
                key,
                earlier: (first, one, at),
                later: (second, other, to),
            } => {
                write!(
                    f,
                    "{key}: {one} of {first} stands at offset {at}, and {other} of {second}, which \
                     its process sent later, at {to}"
                )
            }
            Self::InternalNonmonotonicSend {
                key,
                operation,
                earlier: (one, at),
                later: (other, to),
            } => {
                write!(
                    f,
                    "{key}: {operation} sent {one}, which stands at offset {at}, and then {other}, \
                     which stands at {to}"
                )
            }
            Self::ReadCycle { steps } => {
                for (index, Step { writer, reader, key, value }) in steps.iter().enumerate() {
                    let comma = if index == 0 { "" } else { ", " };
                    write!(f, "{comma}{reader} read {value} of {key} from {writer}")?;
                }
                Ok(())
            }
            Self::CommittedTooFar { process, key, committed, unfinished } => write!(
                f,
                "{key}: {process} committed offset {committed} while {unfinished} was still being \
                 processed"
            ),
        }
    }
}
