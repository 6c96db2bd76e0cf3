//! Marks the dead letters of an Iceberg table that a deleted topic has left, so that a new topic's readers cannot read
//! them. The mark is an ACL, so a cluster without any gets none.
//!
//! The image has no names of deleted topics. So dead letters count as left over, unless an early mark says that they
//! were created before any topic. A lost early mark thus only denies more.

use super::{create_acl, emit};
use crate::command::CommandError;
use crate::decide::Emitter;
use crate::extension::Record;
use headwater_security::acl::Acl;
use headwater_security::acl::derived::{
    dead_letters_of, early_mark_of, mark_of, topic_of_dead_letters,
};

/// Call it for a topic that starts empty. A mirror or a restore may bring the dead letters of a deleted topic.
pub(in crate::decide) fn mark_early(out: &mut Emitter, topic: &str) -> Result<(), CommandError> {
    let is_early =
        topic_of_dead_letters(topic).is_some_and(|it| out.image().topic_named(it).is_none());
    let early = early_mark_of(topic).filter(|_| is_early && !out.image().acls().is_empty());
    match early.map(|it| create_acl(out.image(), &it)) {
        Some(Ok(Some(record))) => emit(out, &record),
        _ => Ok(()),
    }
}

/// Call it for a new topic.
pub(in crate::decide) fn mark(out: &mut Emitter, topic: &str) -> Result<(), CommandError> {
    if out.image().acls().is_empty() {
        return Ok(());
    }
    let name = dead_letters_of(topic);
    if let Some(early) = early_mark_of(&name).filter(|it| out.image().acls().contains(it)) {
        return emit(out, &Record::RemoveAcl(early));
    }
    let Some(mark) = out.image().topic_named(&name).and_then(|_| mark_of(&name)) else {
        return Ok(());
    };
    create_acl(out.image(), &mark)?.map_or(Ok(()), |record| emit(out, &record))
}

/// Call it for a deleted topic.
pub(in crate::decide) fn unmark(out: &mut Emitter, topic: &str) -> Result<(), CommandError> {
    // An early mark that outlives the table's topic would open its dead letters.
    let stale = early_mark_of(&dead_letters_of(topic));
    let marks = [stale, early_mark_of(topic), mark_of(topic)];
    marks.into_iter().flatten().try_for_each(|it| remove(out, it))
}

/// If the command has no room left, the mark stays.
fn remove(out: &mut Emitter, mark: Acl) -> Result<(), CommandError> {
    if out.image().acls().contains(&mark) && out.remaining_capacity() > 0 {
        emit(out, &Record::RemoveAcl(mark))?;
    }
    Ok(())
}
