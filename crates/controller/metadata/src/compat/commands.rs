//! Converts `OpenCommand` and `OpenReply` to and from the released `Command` and `CommandReply`.
//!
//! The released enums have no variant for an extension. They carry it in an envelope: its bytes in base64, in place of
//! the cluster id. The released codec copies those bytes without reading them, so it keeps the fields of a newer version.

use crate::command::open::{OpenCommand, OpenReply};
use crate::command::wire::{decode, encode};
use crate::command::{Command, CommandError, CommandReply, InitializeCluster, WireError};
use crate::extension::Extension;
use crate::generated::command as message;
use base64::prelude::{BASE64_STANDARD_NO_PAD as BASE64, Engine as _};
use message::command::Kind as CommandKind;
use message::outcome::Kind as OutcomeKind;
use prost::Message as _;
use std::fmt;

/// Marks a cluster id field that carries an encoded extension command. No real cluster id begins with it.
const PREFIX: &str = "\0extension:";

impl From<Command> for OpenCommand {
    fn from(command: Command) -> Self {
        command.extension_bytes().map_or(Self::Plain(command), Self::decode_extension)
    }
}

impl From<OpenCommand> for Command {
    fn from(command: OpenCommand) -> Self {
        match command {
            OpenCommand::Plain(command) => command,
            OpenCommand::Extension(command) => Self::envelope(&encode(&command)),
            OpenCommand::Unreadable(command) => Self::envelope(&command.bytes),
        }
    }
}

impl From<CommandReply> for OpenReply {
    fn from(reply: CommandReply) -> Self {
        reply.extension_bytes().map_or(Self::Plain(reply), Self::decode_extension)
    }
}

impl From<OpenReply> for CommandReply {
    fn from(reply: OpenReply) -> Self {
        match reply {
            OpenReply::Plain(reply) => reply,
            OpenReply::Extension(reply) => Self::envelope(&encode(&reply)),
            OpenReply::Unreadable(reply) => Self::envelope(&reply.bytes),
        }
    }
}

impl From<Extension> for Command {
    fn from(extension: Extension) -> Self {
        OpenCommand::Extension(extension).into()
    }
}

impl Command {
    /// The command as bytes.
    pub fn encode(&self) -> Vec<u8> {
        match self.extension_bytes() {
            Some(bytes) => {
                message::Command { kind: Some(CommandKind::Extension(bytes)) }.encode_to_vec()
            }
            None => encode(self),
        }
    }

    /// Reads a command.
    ///
    /// # Errors
    ///
    /// The bytes are not a command that this version can read.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        match message::Command::decode(bytes)?.kind {
            Some(CommandKind::Extension(bytes)) => Ok(Self::envelope(&bytes)),
            _ => OpenCommand::decode(bytes).map(Self::from),
        }
    }

    fn envelope(bytes: &[u8]) -> Self {
        Self::InitializeCluster(InitializeCluster { cluster_id: pack(bytes), features: Vec::new() })
    }

    fn extension_bytes(&self) -> Option<Vec<u8>> {
        let Self::InitializeCluster(command) = self else { return None };
        unpack(&command.cluster_id)
    }
}

impl CommandReply {
    fn envelope(bytes: &[u8]) -> Self {
        Self::ClusterInitialized { cluster_id: pack(bytes) }
    }

    fn extension_bytes(&self) -> Option<Vec<u8>> {
        let Self::ClusterInitialized { cluster_id } = self else { return None };
        unpack(cluster_id)
    }
}

/// The outcome of a command as bytes.
pub fn encode_outcome(outcome: &Result<CommandReply, CommandError>) -> Vec<u8> {
    match outcome.as_ref().ok().and_then(CommandReply::extension_bytes) {
        Some(bytes) => {
            message::Outcome { kind: Some(OutcomeKind::Extension(bytes)) }.encode_to_vec()
        }
        None => OpenReply::encode_outcome(&outcome.clone().map(OpenReply::Plain)),
    }
}

/// Reads the outcome of a command.
///
/// # Errors
///
/// The bytes are not an outcome that this version can read. The command's result is then unknown.
pub fn decode_outcome(bytes: &[u8]) -> Result<Result<CommandReply, CommandError>, WireError> {
    Ok(match message::Outcome::decode(bytes)?.kind {
        Some(OutcomeKind::Extension(bytes)) => Ok(CommandReply::envelope(&bytes)),
        _ => OpenReply::decode_outcome(bytes)?.map(CommandReply::from),
    })
}

// Decode a wrapped extension before printing it. The decoded form hides secrets, whereas the raw base64 text would
// reveal them.
impl fmt::Debug for InitializeCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(bytes) = unpack(&self.cluster_id) {
            return decode::<Extension>(&bytes).fmt(f);
        }
        f.debug_struct("InitializeCluster")
            .field("cluster_id", &self.cluster_id)
            .field("features", &self.features)
            .finish()
    }
}

fn pack(bytes: &[u8]) -> String {
    PREFIX.to_owned() + &BASE64.encode(bytes)
}

fn unpack(cluster_id: &str) -> Option<Vec<u8>> {
    Some(BASE64.decode(cluster_id.strip_prefix(PREFIX)?).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_codec_keeps_unknown_fields_of_a_known_extension() {
        // The same bytes decode as a command and as an outcome: field 1 is an empty list of ACLs or of results,
        // respectively. Field 1000 is unknown to both.
        let bytes = b"\xc2\x02\x05\x0a\x00\xc2\x3e\x00";
        assert_eq!(Command::decode(bytes).unwrap().encode(), bytes);
        assert_eq!(encode_outcome(&decode_outcome(bytes).unwrap()), bytes);
    }
}
