//! Commands and their outcomes as bytes, so that any broker can forward them to the active controller.
//!
//! The messages are defined in `proto/headwater/command.proto`. Each type implements [`Wire`] to encode and decode
//! itself, and a test round-trips every command and every reply.

mod commands;
mod extensions;
mod mirrors;
mod outcomes;
mod quorum;
#[cfg(test)]
mod tests;
mod tiers;

use super::open::{OpenCommand, OpenOutcome, OpenReply, UnreadableExtension};
use super::{Command, CommandError};
use crate::generated::command as message;
use headwater_types::{BrokerId, PartitionIndex, TopicPartition, Uuid};
use message::command::Kind as CommandKind;
use message::outcome::Kind as OutcomeKind;
use prost::Message;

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

impl OpenCommand {
    /// The command as bytes.
    pub fn encode(&self) -> Vec<u8> {
        let extension = |bytes| message::Command { kind: Some(CommandKind::Extension(bytes)) };
        let message = match self {
            Self::Plain(command) => command.write(),
            Self::Extension(command) => extension(encode(command)),
            Self::Unreadable(command) => extension(command.bytes.clone()),
        };
        message.encode_to_vec()
    }

    /// Decodes a command from its Protobuf encoding.
    ///
    /// # Errors
    ///
    /// The bytes are not a valid command. An unknown extension is not an error: it decodes to
    /// [`OpenCommand::Unreadable`].
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let message = message::Command::decode(bytes)?;
        match message.kind {
            Some(CommandKind::Extension(bytes)) => Ok(Self::decode_extension(bytes)),
            _ => Command::read(message).map(Self::Plain),
        }
    }

    pub(crate) fn decode_extension(bytes: Vec<u8>) -> Self {
        match decode(&bytes) {
            Ok(extension) => Self::Extension(extension),
            Err(error) => Self::Unreadable(UnreadableExtension { bytes, error }),
        }
    }
}

impl OpenReply {
    /// The outcome of a command as bytes.
    pub fn encode_outcome(outcome: &OpenOutcome) -> Vec<u8> {
        let kind = match outcome {
            Ok(Self::Plain(reply)) => reply.write(),
            Ok(Self::Extension(reply)) => OutcomeKind::Extension(encode(reply)),
            Ok(Self::Unreadable(reply)) => OutcomeKind::Extension(reply.bytes.clone()),
            Err(error) => OutcomeKind::Error(error.write()),
        };
        message::Outcome { kind: Some(kind) }.encode_to_vec()
    }

    /// Reads the outcome of a command.
    ///
    /// # Errors
    ///
    /// The bytes are not an outcome that this version can read. The command's result is then unknown.
    pub fn decode_outcome(bytes: &[u8]) -> Result<OpenOutcome, WireError> {
        Ok(match message::Outcome::decode(bytes)?.kind {
            Some(OutcomeKind::Error(error)) => Err(CommandError::read(error)?),
            Some(OutcomeKind::Extension(bytes)) => Ok(Self::decode_extension(bytes)),
            kind => Ok(Self::Plain(required(kind, "kind")?)),
        })
    }

    pub(crate) fn decode_extension(bytes: Vec<u8>) -> Self {
        match decode(&bytes) {
            Ok(reply) => Self::Extension(reply),
            Err(error) => Self::Unreadable(UnreadableExtension { bytes, error }),
        }
    }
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
