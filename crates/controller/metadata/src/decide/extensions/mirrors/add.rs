//! Creates, takes over and replaces the topics of a mirror, and adds partitions to them.

use super::{emit, epoch_above, frozen, invalid, put_topic, raise_epochs};
use crate::command::{CommandError, CommandReply, ItemResult, MorePartitions, NewTopic};
use crate::decide::admission::Admission;
use crate::decide::configs::ElectionRules;
use crate::decide::extensions::{dead_letters, growth, tiers};
use crate::decide::topic_changes::plan_new_partitions;
use crate::decide::topics::{check_cluster_size, emit_records, make_absent_eligible, plan};
use crate::decide::{DecideContext, Emitter, Placer, check_item_count};
use crate::extension::{Mirror, MirrorState, MirrorTopic, Record, SourceTopic};
use crate::image::{Image, TopicImage};
use crate::limits::PARTITIONS_PER_TOPIC_MAX;
use crate::record::{Kind, RemoveTopicRecord};
use headwater_types::topics::INTERNAL_TOPICS;
use headwater_types::{ErrorCode, LeaderEpoch, PartitionIndex, TopicId};
use std::collections::BTreeMap;

pub(super) fn add(
    out: &mut Emitter,
    mirror: &Mirror,
    topics: &[SourceTopic],
    context: &mut DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    check_item_count(topics.len())?;
    let mut placer = Placer::new(out.image(), (context.ids)());
    let mut results = Vec::with_capacity(topics.len());
    for source in topics {
        let (image, count) = (out.image.clone(), out.records.len());
        let result = add_one(out, mirror, source, &mut placer, context)
            .and_then(|()| tiers::handle_config_change(out, &source.topic.name, context));
        if result.is_err() {
            out.image = image;
            out.records.truncate(count);
        }
        results.push(result);
    }
    Ok(CommandReply::Items(results))
}

fn add_one(
    out: &mut Emitter,
    mirror: &Mirror,
    source: &SourceTopic,
    placer: &mut Placer,
    context: &mut DecideContext<'_>,
) -> ItemResult<()> {
    let name = source.topic.name.as_str();
    let count = usize::try_from(source.topic.partitions).unwrap_or(0);
    if INTERNAL_TOPICS.contains(&name) || !(1..=PARTITIONS_PER_TOPIC_MAX).contains(&count) {
        return Err(invalid(format!("Topic '{name}' with {count} partitions cannot be mirrored.")));
    }
    let image = out.image().clone();
    // The entry of a deleted copy keeps only its original from being copied again.
    let entry = image
        .mirror_entry(name)
        .filter(|own| image.topic(own.id).is_some() || !own.is_replaced_by(source.source_id));
    let new_entry = |id, state| MirrorTopic {
        name: name.to_owned(),
        id,
        mirror: mirror.name.clone(),
        source_cluster_id: mirror.source_cluster_id.clone(),
        source_id: source.source_id,
        state,
        failures: BTreeMap::new(),
        stop_epoch: LeaderEpoch::NONE,
        end_sum: -1,
    };
    let is_marked = |local_id| {
        let key = Mirror::takeover_mark(local_id, source.source_id);
        image.mirror_marks(&mirror.name).any(|it| it == key)
    };
    let is_unused = |local: &TopicImage| {
        let key = Mirror::unused_mark(local);
        image.mirror_marks(&mirror.name).any(|it| it == key)
    };
    match (entry.filter(|entry| entry.mirror == mirror.name), image.topic_named(name)) {
        (Some(own), _) if !own.is_read_only() => Ok(()),
        // The command is from before the freeze.
        (Some(own), Some(old)) if own.is_frozen() && !is_unused(old) => Ok(()),
        // The command is from before the cut.
        (Some(own), _) if own.is_being_cut() => Ok(()),
        (Some(own), old) if own.state == MirrorState::Recovering || own.is_frozen() => {
            frozen::clear_marks(out, mirror, own.id)?;
            // Recreate the topic with leader epochs above its old ones, because clients ignore metadata with a lower
            // epoch than they have seen.
            let epoch = source.epoch.max(epoch_above(&image, own.id, 1)?);
            tiers::keep_data(out, own.id)?;
            out.emit(Kind::RemoveTopic(RemoveTopicRecord { topic_id: Some(own.id.into()) }))?;
            let mut source = SourceTopic { epoch, ..source.clone() };
            if let Some(old) = old {
                keep_settings(&image, old, &mut source.topic);
            }
            let id = create_topic(out, &source, old.map(AsRef::as_ref), placer, context)?;
            put_topic(out, new_entry(id, mirror.state))
        }
        (Some(own), Some(topic)) if own.source_id == source.source_id => {
            add_partitions(out, topic, source, placer, context)
        }
        (Some(_), _) => Err(invalid(format!("Topic '{name}' has another id at the source now."))),
        (None, _) if !mirror.state.is_copying() => {
            Err(invalid(format!("Mirror '{}' is paused or has stopped.", mirror.name)))
        }
        (None, Some(topic))
            if mirror.settings.is_reverse()
                && (topic.id == source.source_id || is_marked(topic.id))
                && topic.partition_count() <= count
                && !entry.is_some_and(MirrorTopic::is_read_only) =>
        {
            if topic.id != source.source_id {
                let key = Mirror::takeover_mark(topic.id, source.source_id);
                emit(out, &Record::MirrorMark { mirror: mirror.name.clone(), key, is_set: false })?;
            }
            raise_epochs(out, topic.id, source.epoch.max(epoch_above(&image, topic.id, 1)?))?;
            add_partitions(out, topic, source, placer, context)?;
            put_topic(out, new_entry(topic.id, mirror.state))
        }
        (None, Some(topic)) if is_unused(topic) && image.mirror_topic(name).is_none() => {
            frozen::freeze(out, mirror, new_entry(topic.id, MirrorState::Paused))
        }
        (None, Some(_)) => {
            let text = format!("Topic '{name}' already exists in this cluster.");
            Err(CommandError::new(ErrorCode::TopicAlreadyExists, text))
        }
        (None, None) => {
            let id = create_topic(out, source, None, placer, context)?;
            put_topic(out, new_entry(id, mirror.state))
        }
    }
}

/// Gives a new copy those settings of the old one that the mirror does not set.
fn keep_settings(image: &Image, old: &TopicImage, new: &mut NewTopic) {
    for (name, value) in old.configs.iter() {
        if new.configs.iter().all(|(known, _)| **known != **name) {
            new.configs.push((name.to_string(), Some(value.to_string())));
        }
    }
    if new.replication_factor == -1
        && !image.is_growing(old.id)
        && let Some((_, first)) = old.partitions().next()
    {
        let count = first.replicas.len().saturating_sub(first.adding_replicas.len());
        new.replication_factor = i16::try_from(count).unwrap_or(-1);
    }
}

/// Creates a topic whose leader epochs begin at those of `source`.
pub(in crate::decide) fn create_topic(
    out: &mut Emitter,
    source: &SourceTopic,
    replaced: Option<&TopicImage>,
    placer: &mut Placer,
    context: &mut DecideContext<'_>,
) -> ItemResult<TopicId> {
    let image = out.image().clone();
    let mut planned = plan(&image, &source.topic, context, placer)?;
    check_cluster_size(&image, planned.partitions.len())?;
    let (mut admission, new) = (Admission::new(&image, context), planned.state());
    match replaced {
        Some(old) => admission.admit_replacement(&image, old, new, context)?,
        None => admission.admit_topic(&image, &source.topic.name, new, context)?,
    }
    let rules = ElectionRules::of_configs(&image, &planned.configs, context);
    make_absent_eligible(&mut planned.partitions, rules);
    for partition in &mut planned.partitions {
        partition.leader_epoch = partition.leader_epoch.max(source.epoch);
    }
    // Keep the source's topic id if it is free. Do not reuse a deleted topic's id, because a broker that missed the
    // deletion may still hold its files.
    let wished = source.source_id;
    let is_free = !wished.is_zero() && image.topic(wished).is_none() && !image.was_deleted(wished);
    let id = if is_free { wished } else { context.topic_id(&image) };
    // A deleted topic that comes back keeps its dead letters.
    if replaced.is_none() && !image.was_deleted(wished) {
        dead_letters::mark(out, &source.topic.name)?;
    }
    emit_records(out, id, &source.topic.name, &planned.configs, &planned.partitions)?;
    growth::mark_new(out, id, &source.topic, context)?;
    Ok(id)
}

fn add_partitions(
    out: &mut Emitter,
    topic: &TopicImage,
    source: &SourceTopic,
    placer: &mut Placer,
    context: &DecideContext<'_>,
) -> ItemResult<()> {
    let (first, count) =
        (i32::try_from(topic.partition_count()).unwrap_or(i32::MAX), source.topic.partitions);
    if count <= first {
        return Ok(());
    }
    let more = MorePartitions { name: source.topic.name.clone(), count, assignments: None };
    let (_, mut partitions) = plan_new_partitions(out.image(), &more, placer)?;
    Admission::new(out.image(), context).admit_partitions(
        out.image(),
        topic,
        partitions.len(),
        context,
    )?;
    make_absent_eligible(&mut partitions, ElectionRules::of(out.image(), topic, context));
    for (index, mut partition) in (first..count).map(PartitionIndex).zip(partitions) {
        partition.leader_epoch = partition.leader_epoch.max(source.epoch);
        out.emit(Kind::Partition(partition.to_record(topic.id, index)))?;
    }
    Ok(())
}
