//! Commands and their outcomes as bytes, so that any broker can forward them to the active controller.
//!
//! The messages are those of `proto/headwater/command.proto`. Each type has one [`Wire`] that writes and
//! reads it; a test sends every command and every reply through both.

mod commands;
mod extensions;
mod mirrors;
mod outcomes;
mod quorum;
#[cfg(test)]
mod tests;
mod tiers;

use super::{Command, CommandError, CommandReply};
use crate::generated::command as message;
use headwater_types::{BrokerId, PartitionIndex, TopicPartition, Uuid};
use prost::Message as _;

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

impl Command {
    /// The command as bytes.
    pub fn encode(&self) -> Vec<u8> {
        self.write().encode_to_vec()
    }

    /// Reads a command.
    ///
    /// # Errors
    ///
    /// The bytes are not a command that this version can read.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        Self::read(message::Command::decode(bytes)?)
    }
}

/// The outcome of a command as bytes.
pub fn encode_outcome(outcome: &Result<CommandReply, CommandError>) -> Vec<u8> {
    outcome.write().encode_to_vec()
}

/// Reads the outcome of a command.
///
/// # Errors
///
/// The bytes are not an outcome that this version can read. The command's result is then unknown.
pub fn decode_outcome(bytes: &[u8]) -> Result<Result<CommandReply, CommandError>, WireError> {
    Result::read(message::Outcome::decode(bytes)?)
}

/// A type and the message that carries it.
pub(crate) trait Wire: Sized {
    type Message;

    fn write(&self) -> Self::Message;
    fn read(message: Self::Message) -> Result<Self, WireError>;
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
