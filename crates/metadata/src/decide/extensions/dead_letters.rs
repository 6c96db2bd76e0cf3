//! Marks the dead letters of an Iceberg table that are older than its topic, so that the new topic's readers cannot read
//! them. The mark is an ACL, so a cluster without any gets none.

use super::{create_acl, emit};
use crate::command::CommandError;
use crate::decide::Emitter;
use crate::extension::Record;
use crate::image::Image;
use headwater_security::acl::derived::{dead_letters_of, mark_of};

/// Call it for a new topic. `before` lacks the topics of the same command.
pub(in crate::decide) fn mark(
    out: &mut Emitter,
    before: &Image,
    topic: &str,
) -> Result<(), CommandError> {
    let name = dead_letters_of(topic);
    let is_needed = !before.acls().is_empty() && before.topic_named(&name).is_some();
    let Some(mark) = is_needed.then(|| mark_of(&name)).flatten() else { return Ok(()) };
    create_acl(out.image(), &mark)?.map_or(Ok(()), |record| emit(out, &record))
}

/// Call it for a deleted topic. If the command has no room left, the mark stays, which only denies more.
pub(in crate::decide) fn unmark(out: &mut Emitter, topic: &str) -> Result<(), CommandError> {
    match mark_of(topic).filter(|it| out.image().acls().contains(it)) {
        Some(mark) if out.remaining_capacity() > 0 => emit(out, &Record::RemoveAcl(mark)),
        _ => Ok(()),
    }
}
