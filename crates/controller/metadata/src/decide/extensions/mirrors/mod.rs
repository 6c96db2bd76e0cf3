//! Handles the controller commands for mirrors. Whenever a topic becomes read-only or writable, the same command bumps
//! its leader epochs.

mod add;
mod cut;
mod frozen;
#[cfg(test)]
mod tests;

pub(super) use add::create_topic;

use super::{check_capacity, check_record_size, emit, invalid};
use crate::command::{CommandError, CommandReply, ItemResult};
use crate::decide::{DecideContext, Emitter, check_item_count, check_topic_name, producer_ids};
use crate::extension::{Mirror, MirrorChange, MirrorSettings, MirrorState, MirrorTopic, Record};
use crate::image::Image;
use crate::limits::{MIRROR_FAILURES_MAX, MIRROR_REASON_CHARS_MAX, MIRRORS_MAX};
use crate::record::Kind;
use headwater_types::mirrors::STOP_EPOCH_JUMP;
use headwater_types::{ErrorCode, LeaderEpoch, TopicId, TopicPartition};

pub(in crate::decide) fn decide(
    out: &mut Emitter,
    name: &str,
    change: MirrorChange,
    context: &mut DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    // Lift the limit on metadata records per command, because a mirror change may touch every partition of the cluster.
    out.lift_limit();
    let mirror = out.image().mirror(name).cloned().ok_or_else(|| {
        CommandError::new(ErrorCode::ResourceNotFound, format!("There is no mirror '{name}'."))
    });
    match change {
        MirrorChange::Create { source_cluster_id, settings } => {
            create(out, name, source_cluster_id, settings, context)?;
        }
        MirrorChange::Alter(settings) => {
            let mut mirror = mirror?;
            mirror.settings.0.extend(settings.0);
            mirror.settings.0.retain(|_, value| !value.is_empty());
            put_mirror(out, mirror)?;
        }
        MirrorChange::Delete => delete(out, &mirror?.name)?,
        MirrorChange::SetState { topics, state, fences_source } => {
            set_state(out, mirror?, &topics, state, fences_source)?;
        }
        MirrorChange::AddTopics(topics) => return add::add(out, &mirror?, &topics, context),
        MirrorChange::RaiseEpochs(topics) => {
            let mirror = mirror?;
            for (id, epoch) in topics {
                if read_only(out.image(), &mirror, id).is_some() {
                    raise_epochs(out, id, epoch)?;
                }
            }
        }
        MirrorChange::Fail(failures) => fail(out, &mirror?, failures)?,
        MirrorChange::Stop { topics, is_forced, is_whole } => {
            stop(out, mirror?, &topics, is_forced, is_whole)?;
        }
        MirrorChange::Cut { cuts, shrinks_isr } => cut::record(out, &mirror?, cuts, shrinks_isr)?,
        MirrorChange::Recovered(topic) => cut::finish(out, &mirror?, topic)?,
        MirrorChange::Mark { keys, is_set } => {
            let mirror = mirror?.name;
            check_item_count(keys.len())?;
            for key in keys {
                emit(
                    out,
                    &check_record_size(Record::MirrorMark { mirror: mirror.clone(), key, is_set })?,
                )?;
            }
        }
    }
    Ok(CommandReply::Items(Vec::new()))
}

/// Rejects a change to a read-only mirrored topic. Such a topic can be changed only in the source cluster.
pub(in crate::decide) fn check_not_mirrored(image: &Image, topic: &str) -> ItemResult<()> {
    let Some(entry) = image.mirror_topic(topic).filter(|entry| entry.is_read_only()) else {
        return Ok(());
    };
    let text =
        format!("Topic '{topic}' belongs to mirror '{}'. Stop mirroring it first.", entry.mirror);
    Err(CommandError::new(ErrorCode::PolicyViolation, text))
}

fn put_mirror(out: &mut Emitter, mirror: Mirror) -> Result<(), CommandError> {
    if out.image().mirror(&mirror.name) == Some(&mirror) {
        return Ok(());
    }
    emit(out, &check_record_size(Record::Mirror(mirror))?)
}

fn put_topic(out: &mut Emitter, topic: MirrorTopic) -> Result<(), CommandError> {
    if out.image().mirror_entry(&topic.name) == Some(&topic) {
        return Ok(());
    }
    emit(out, &check_record_size(Record::MirrorTopic(topic))?)
}

/// Returns the topic if it belongs to this mirror and its mirroring has not stopped. Either may have changed by the
/// time a delayed command arrives.
fn read_only(image: &Image, mirror: &Mirror, id: TopicId) -> Option<MirrorTopic> {
    image
        .mirror_topic_by_id(id)
        .filter(|one| one.mirror == mirror.name && one.is_read_only())
        .cloned()
}

fn create(
    out: &mut Emitter,
    name: &str,
    source_cluster_id: String,
    settings: MirrorSettings,
    context: &mut DecideContext<'_>,
) -> Result<(), CommandError> {
    check_topic_name(name)
        .map_err(|_| invalid("A mirror's name must follow the rules for the name of a topic."))?;
    if let Some(known) = out.image().mirror(name) {
        known
            .check_creation(&source_cluster_id, &settings)
            .map_err(|text| CommandError::new(ErrorCode::DuplicateResource, text))?;
        if known.state != MirrorState::Stopped {
            return Ok(());
        }
        let mirror = Mirror { settings, ..known.clone() };
        return restart(out, mirror);
    }
    if out.image().cluster_id().is_some_and(|own| **own == *source_cluster_id) {
        return Err(invalid(
            "The source has the id of this cluster. A cluster cannot mirror itself.",
        ));
    }
    check_capacity(out.image().mirrors().len(), MIRRORS_MAX, "mirrors")?;
    let (name, state) = (name.to_owned(), MirrorState::Mirroring);
    put_mirror(out, Mirror { name, source_cluster_id, settings, state, fences_source: false })?;
    producer_ids::avoid_other_cluster(out, context)
}

/// Starts a stopped mirror again. It takes its topics over anew, and still owns the ACLs and quotas that it has copied.
fn restart(out: &mut Emitter, mirror: Mirror) -> Result<(), CommandError> {
    release_topics(out, &mirror.name)?;
    let image = out.image().clone();
    for key in
        image.mirror_marks(&mirror.name).filter(|key| key.starts_with(Mirror::ACCEPTED_PREFIX))
    {
        let (mirror, key) = (mirror.name.clone(), key.to_owned());
        emit(out, &Record::MirrorMark { mirror, key, is_set: false })?;
    }
    put_mirror(out, Mirror { state: MirrorState::Mirroring, fences_source: false, ..mirror })
}

fn delete(out: &mut Emitter, name: &str) -> Result<(), CommandError> {
    release_topics(out, name)?;
    emit(out, &Record::RemoveMirror(name.to_owned()))
}

/// Removes all topics from a mirror. They must have stopped.
fn release_topics(out: &mut Emitter, name: &str) -> Result<(), CommandError> {
    let image = out.image().clone();
    for entry in image.mirror_entries().filter(|entry| entry.mirror == name) {
        check_not_mirrored(&image, &entry.name)?;
        if image.topic(entry.id).is_some() {
            put_topic(out, MirrorTopic { mirror: String::new(), ..entry.clone() })?;
        } else {
            emit(out, &Record::RemoveMirrorTopic(entry.name.clone()))?;
        }
    }
    Ok(())
}

fn set_state(
    out: &mut Emitter,
    mut mirror: Mirror,
    names: &[String],
    state: MirrorState,
    fences_source: bool,
) -> Result<(), CommandError> {
    match (mirror.state, state) {
        (_, MirrorState::Stopped) => {
            return Err(invalid("A topic must be stopping before it stops."));
        }
        (MirrorState::Stopped, MirrorState::Stopping) => return Ok(()),
        (MirrorState::Stopped, _) => {
            return Err(invalid(format!("Mirror '{}' has stopped.", mirror.name)));
        }
        _ => {}
    }
    let (image, is_recovery) = (out.image().clone(), state == MirrorState::Recovering);
    let mut topics = Vec::new();
    for name in names {
        let Some(topic) = image.mirror_topic(name).filter(|one| one.mirror == mirror.name) else {
            let text = format!("Mirror '{}' has no topic '{name}'.", mirror.name);
            return Err(CommandError::new(ErrorCode::UnknownTopicOrPartition, text));
        };
        topics.push(topic.clone());
    }
    if names.is_empty() {
        topics.extend(image.topics_of_mirror(&mirror.name).cloned());
    }
    topics.retain(|one| one.is_read_only() && !(is_recovery && one.failures.is_empty()));
    topics.retain(|one| !one.is_frozen());
    for mut topic in topics {
        topic.state = state;
        if state == MirrorState::Mirroring {
            topic.failures.clear();
        }
        put_topic(out, topic)?;
    }
    if names.is_empty() && !is_recovery {
        mirror.state = state;
    }
    if state == MirrorState::Stopping {
        mirror.fences_source = fences_source;
    }
    put_mirror(out, mirror)
}

fn fail(
    out: &mut Emitter,
    mirror: &Mirror,
    failures: Vec<(TopicPartition, String)>,
) -> Result<(), CommandError> {
    check_item_count(failures.len())?;
    for (at, reason) in failures {
        // A recovering topic is not fetched, so such a failure is from before the recovery.
        let topic = read_only(out.image(), mirror, at.topic)
            .filter(|one| one.state != MirrorState::Recovering);
        // The first reason stays, unless a deleted topic has appeared at the source again.
        let is_news = |one: &MirrorTopic| {
            one.failure(at.partition).is_none()
                || (one.is_deleted_at_source() && at.partition == MirrorTopic::ALL_PARTITIONS)
        };
        let Some(mut topic) = topic.filter(is_news) else { continue };
        let has_room = topic.failures.len() < MIRROR_FAILURES_MAX;
        let partition = if has_room { at.partition } else { MirrorTopic::ALL_PARTITIONS };
        topic.failures.insert(partition, reason.chars().take(MIRROR_REASON_CHARS_MAX).collect());
        put_topic(out, topic)?;
    }
    Ok(())
}

fn stop(
    out: &mut Emitter,
    mut mirror: Mirror,
    topics: &[(TopicId, i64)],
    is_forced: bool,
    is_whole: bool,
) -> Result<(), CommandError> {
    for &(id, end_sum) in topics {
        let Some(topic) = read_only(out.image(), &mirror, id) else { continue };
        let has_failed = !topic.failures.is_empty() && !topic.is_deleted_at_source();
        if !is_forced && (topic.state != MirrorState::Stopping || has_failed) {
            return Err(invalid(format!("Topic '{}' has failed, or is not stopping.", topic.name)));
        }
        if topic.is_frozen() {
            frozen::release(out, &mirror, topic)?;
            continue;
        }
        let stop_epoch = epoch_above(out.image(), id, STOP_EPOCH_JUMP)?;
        raise_epochs(out, id, stop_epoch)?;
        put_topic(out, MirrorTopic { state: MirrorState::Stopped, stop_epoch, end_sum, ..topic })?;
    }
    let has_topics = out.image().topics_of_mirror(&mirror.name).any(MirrorTopic::is_read_only);
    if is_whole && !has_topics && (is_forced || mirror.state == MirrorState::Stopping) {
        mirror.state = MirrorState::Stopped;
    }
    put_mirror(out, mirror)
}

/// Returns the highest leader epoch among the topic's partitions, plus `distance`.
fn epoch_above(image: &Image, id: TopicId, distance: i32) -> ItemResult<LeaderEpoch> {
    let partitions = image.topic(id).into_iter().flat_map(|topic| topic.partitions());
    let highest = partitions.map(|(_, partition)| partition.leader_epoch.0).max().unwrap_or(0);
    highest
        .checked_add(distance)
        .map(LeaderEpoch)
        .ok_or_else(|| invalid("No leader epoch is left."))
}

fn raise_epochs(out: &mut Emitter, id: TopicId, epoch: LeaderEpoch) -> Result<(), CommandError> {
    let Some(topic) = out.image().topic(id).cloned() else { return Ok(()) };
    for (index, old) in topic.partitions().filter(|(_, old)| old.leader_epoch < epoch) {
        let mut new = old.with_next_partition_epoch();
        new.leader_epoch = epoch;
        out.emit(Kind::Partition(new.to_record(id, index)))?;
    }
    Ok(())
}
