//! Freezes a local topic that looks unused, so that no write can come between its last check and its replacement.

use super::{emit, epoch_above, put_topic, raise_epochs};
use crate::command::CommandError;
use crate::decide::Emitter;
use crate::extension::{Mirror, MirrorTopic, Record};
use headwater_types::TopicId;
use headwater_types::mirrors::FROZEN;

pub(super) fn freeze(
    out: &mut Emitter,
    mirror: &Mirror,
    mut entry: MirrorTopic,
) -> Result<(), CommandError> {
    begin_epoch(out, mirror, entry.id)?;
    entry.failures.insert(MirrorTopic::ALL_PARTITIONS, FROZEN.to_owned());
    put_topic(out, entry)
}

/// Makes a frozen topic an ordinary local topic again.
pub(super) fn release(
    out: &mut Emitter,
    mirror: &Mirror,
    entry: MirrorTopic,
) -> Result<(), CommandError> {
    begin_epoch(out, mirror, entry.id)?;
    emit(out, &Record::RemoveMirrorTopic(entry.name))
}

/// Raises the leader epochs, which outdates each earlier check.
fn begin_epoch(out: &mut Emitter, mirror: &Mirror, id: TopicId) -> Result<(), CommandError> {
    clear_marks(out, mirror, id)?;
    let epoch = epoch_above(out.image(), id, 1)?;
    raise_epochs(out, id, epoch)
}

pub(super) fn clear_marks(
    out: &mut Emitter,
    mirror: &Mirror,
    id: TopicId,
) -> Result<(), CommandError> {
    let (image, prefix) = (out.image().clone(), Mirror::unused_prefix(id));
    for key in image.mirror_marks(&mirror.name).filter(|key| key.starts_with(&prefix)) {
        let (mirror, key) = (mirror.name.clone(), key.to_owned());
        emit(out, &Record::MirrorMark { mirror, key, is_set: false })?;
    }
    Ok(())
}
