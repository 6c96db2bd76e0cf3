//! The commands and replies that travel between a request handler and the active controller.

use super::{Command, CommandError, CommandReply, WireError};
use crate::extension::{Extension, Reply};
use std::fmt;

/// A plain command or an extension. New commands are added to [`Extension`], because [`Command`] is a released enum
/// that cannot get new variants.
#[derive(Clone, Debug, PartialEq)]
pub enum OpenCommand {
    /// A `Command` that does not carry an encoded `Extension`. Convert a caller's `Command` with `From`, which unpacks
    /// such an extension.
    Plain(Command),
    /// A command that requires the feature `headwater.version` at level 3 or higher.
    Extension(Extension),
    /// An extension that this version cannot decode. A node forwards it unchanged, and the active controller rejects
    /// it.
    Unreadable(UnreadableExtension),
}

/// The reply to an [`OpenCommand`].
#[derive(Clone, Debug, PartialEq)]
pub enum OpenReply {
    /// The reply to a plain command.
    Plain(CommandReply),
    /// The reply to an extension.
    Extension(Reply),
    /// The command succeeded, but this version cannot read its reply.
    Unreadable(UnreadableExtension),
}

/// The reply to a command, or the reason why the whole command was rejected.
pub type OpenOutcome = Result<OpenReply, CommandError>;

/// An extension command or reply that this version cannot decode. A newer version may have written it.
#[derive(Clone, PartialEq)]
pub struct UnreadableExtension {
    pub(crate) bytes: Vec<u8>,
    pub(crate) error: WireError,
}

impl From<Extension> for OpenCommand {
    fn from(extension: Extension) -> Self {
        Self::Extension(extension)
    }
}

impl OpenReply {
    /// Returns the inner reply if this is the reply to an [`OpenCommand::Plain`], or `None` otherwise.
    pub fn into_plain(self) -> Option<CommandReply> {
        let Self::Plain(reply) = self else { return None };
        Some(reply)
    }
}

/// Omits the bytes, because they may hold a secret.
impl fmt::Debug for UnreadableExtension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}
