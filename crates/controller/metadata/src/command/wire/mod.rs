//! Commands and their outcomes as bytes, so that any broker can forward them to the active controller.
//!
//! The messages are defined in `proto/headwater/command.proto`. Each type implements [`Wire`] to encode and decode
//! itself, and a test round-trips every command and every reply.
//!
//! Commands and replies from `headwater.version` 3 on are nested as bytes in the field `extension`. So a node can
//! forward one that it cannot decode.

mod commands;
mod extensions;
mod mirrors;
mod outcomes;
mod quorum;
#[cfg(test)]
mod tests;
mod tiers;

use super::{Command, CommandError, CommandOutcome};
use crate::generated::command as message;
use headwater_types::{BrokerId, PartitionIndex, TopicPartition, Uuid};
use message::outcome::Kind as OutcomeKind;
use prost::Message;
use std::fmt;

/// The bytes are not a command or outcome that this version can read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The bytes are not a valid Protobuf message.
    #[error("a command or its outcome cannot be read: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// A field is missing or out of range. A newer version may have written it.
    #[error("a command or its outcome has no valid {0}")]
    Invalid(&'static str),
}

/// A command or reply that this version cannot decode. A newer version may have written it.
#[derive(Clone, PartialEq)]
pub struct Unreadable {
    bytes: Vec<u8>,
    pub(crate) error: WireError,
}

/// Omits the bytes, because they may hold a secret.
impl fmt::Debug for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl Command {
    /// The command as bytes.
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// The length of [`Command::encode`]'s result.
    pub fn encoded_len(&self) -> usize {
        self.write().encoded_len()
    }

    /// Decodes a command from its Protobuf encoding.
    ///
    /// # Errors
    ///
    /// The bytes are not a valid command. A newer version's command is not an error: it decodes to
    /// [`Command::Unreadable`].
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        decode(bytes)
    }
}

/// The outcome of a command as bytes.
pub fn encode_outcome(outcome: &CommandOutcome) -> Vec<u8> {
    let kind = match outcome {
        Ok(reply) => reply.write(),
        Err(error) => OutcomeKind::Error(error.write()),
    };
    message::Outcome { kind: Some(kind) }.encode_to_vec()
}

/// Reads the outcome of a command.
///
/// # Errors
///
/// The bytes are not an outcome that this version can read. The command's result is then unknown.
pub fn decode_outcome(bytes: &[u8]) -> Result<CommandOutcome, WireError> {
    Ok(match message::Outcome::decode(bytes)?.kind {
        Some(OutcomeKind::Error(error)) => Err(CommandError::read(error)?),
        kind => Ok(required(kind, "kind")?),
    })
}

/// Converts a type to and from its Protobuf message.
pub(crate) trait Wire: Sized {
    type Message;

    fn write(&self) -> Self::Message;
    fn read(message: Self::Message) -> Result<Self, WireError>;
}

pub(crate) fn encode<T: Wire<Message: Message>>(value: &T) -> Vec<u8> {
    value.write().encode_to_vec()
}

pub(crate) fn decode<T: Wire<Message: Message + Default>>(bytes: &[u8]) -> Result<T, WireError> {
    T::read(Message::decode(bytes)?)
}

fn write_all<T: Wire>(all: &[T]) -> Vec<T::Message> {
    all.iter().map(T::write).collect()
}

fn read_all<T: Wire>(all: Vec<T::Message>) -> Result<Vec<T>, WireError> {
    all.into_iter().map(T::read).collect()
}

fn required<T: Wire>(message: Option<T::Message>, name: &'static str) -> Result<T, WireError> {
    T::read(message.ok_or(WireError::Invalid(name))?)
}

fn narrow<T: TryFrom<i32>>(number: i32, name: &'static str) -> Result<T, WireError> {
    T::try_from(number).map_err(|_| WireError::Invalid(name))
}

impl Wire for Uuid {
    type Message = Vec<u8>;

    fn write(&self) -> Vec<u8> {
        self.0.to_vec()
    }

    fn read(message: Vec<u8>) -> Result<Self, WireError> {
        message.try_into().map(Self).map_err(|_| WireError::Invalid("id"))
    }
}

impl Wire for BrokerId {
    type Message = i32;

    fn write(&self) -> i32 {
        self.0
    }

    fn read(message: i32) -> Result<Self, WireError> {
        Ok(Self(message))
    }
}

impl Wire for TopicPartition {
    type Message = message::Partition;

    fn write(&self) -> message::Partition {
        message::Partition { topic: self.topic.write(), partition: self.partition.0 }
    }

    fn read(message: message::Partition) -> Result<Self, WireError> {
        let message::Partition { topic, partition } = message;
        Ok(Self { topic: Uuid::read(topic)?, partition: PartitionIndex(partition) })
    }
}
