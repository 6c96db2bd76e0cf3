//! Wraps `decide_open`, which validates metadata commands, in the public API of earlier releases.

use crate::command::{Command, CommandError, CommandReply};
use crate::decide::DecideContext;
use crate::decide::dispatch::{OpenDecision, decide_open};
use crate::image::{Image, ImageBuilder};
use crate::record::MetadataRecord;

/// The result of validating a command against the metadata image.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The records to commit as one entry of the metadata log. Empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// To be given to the caller once the records are committed.
    pub reply: CommandReply,
    /// The metadata image with the records applied, but with its log position unchanged. The controller validates the
    /// next command against it, even before the records are committed.
    pub after: ImageBuilder,
}

/// Validates a command against `image`, and returns its records and its reply.
///
/// # Errors
///
/// The whole command is rejected. The failure of a single item appears in the reply instead.
pub fn decide(
    image: &Image,
    command: &Command,
    context: &mut DecideContext<'_>,
) -> Result<Decision, CommandError> {
    let OpenDecision { records, reply, after } =
        decide_open(image, command.clone().into(), context)?;
    Ok(Decision { records, reply: reply.into(), after })
}
