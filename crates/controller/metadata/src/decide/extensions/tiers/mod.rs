//! Handles the controller commands for tiered storage. The command that enables or disables tiering in a topic's config
//! also creates or removes its [`TierTopic`].

mod origin;
mod partitions;
#[cfg(test)]
mod tests;

pub(in crate::decide) use partitions::record_unclean_elections;

use super::{check_record_size, emit, invalid, mirrors};
use crate::command::{CommandError, CommandReply, ItemResult, NewTopic};
use crate::config::{REMOTE_STORAGE_ENABLE, is_tiered};
use crate::decide::{
    DecideContext, Emitter, Placer, check_item_count, check_nodes_support, producer_ids, too_large,
};
use crate::extension::{Record, SourceTopic, TierChange, TierDeletion, TierTopic};
use crate::image::{Configs, Image, TopicImage};
use crate::limits::PARTITIONS_PER_TOPIC_MAX;
use crate::version;
use headwater_types::{ErrorCode, PartitionIndex, TopicId, Uuid};
use std::collections::{BTreeMap, BTreeSet};

/// The number of metadata records that deleting a tiered topic emits.
const DELETION_RECORDS: usize = 3;

pub(in crate::decide) fn decide(
    out: &mut Emitter,
    change: TierChange,
    context: &mut DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    // Lift the limit on metadata records, because the partitions of a single topic may be enough to reach it.
    out.lift_limit();
    match change {
        TierChange::Uploaded(partitions) => mark_uploaded(out, &partitions)?,
        TierChange::Deleted(tier_id) => {
            if is_being_deleted(out.image(), tier_id) {
                emit(out, &Record::RemoveTierDeletion(tier_id))?;
            }
        }
        TierChange::Renew { replaces, store } => {
            if out.image().tier_store().map_or(Uuid::ZERO, |known| known.token) == replaces {
                emit(out, &Record::TierStore(store))?;
            }
        }
        TierChange::Resume { topic, epoch } => partitions::resume(out, topic, epoch)?,
        TierChange::MoveStart { partition, tier_id, start, epoch } => {
            partitions::move_start(out, partition, tier_id, start, epoch)?;
        }
        TierChange::Restore {
            name,
            tier_id,
            partitions,
            replication_factor,
            epoch,
            uploaded,
            configs,
        } => {
            if !is_restored(out.image(), &name, tier_id)? {
                let (identity, configs) = origin::split(out.image(), configs)?;
                let mut configs: Vec<_> =
                    configs.into_iter().map(|(name, value)| (name, Some(value))).collect();
                // Append `remote.storage.enable=true` last, so that it overrides any value in the request.
                configs.push((REMOTE_STORAGE_ENABLE.to_owned(), Some("true".to_owned())));
                let assignments = Vec::new();
                let topic = NewTopic { name, partitions, replication_factor, assignments, configs };
                let source_id = identity.as_ref().map_or(TopicId::ZERO, |it| it.topic_id);
                let source = SourceTopic { topic, source_id, epoch };
                restore(out, &source, tier_id, uploaded.into_iter().collect(), context)?;
                identity.map_or(Ok(()), |it| it.record(out, &source))?;
            }
        }
    }
    Ok(CommandReply::Items(vec![Ok(())]))
}

/// Fails if `configs` enable tiered storage while any node's version is too old to support it.
pub(in crate::decide) fn check_level(image: &Image, configs: &Configs) -> ItemResult<()> {
    if is_tiered(configs) { check_nodes_support(image, version::TIERS) } else { Ok(()) }
}

/// Starts or stops tiering a topic to match its configs. Stopping also schedules the deletion of its remote data.
pub(in crate::decide) fn handle_config_change(
    out: &mut Emitter,
    name: &str,
    context: &mut DecideContext<'_>,
) -> Result<(), CommandError> {
    let Some(topic) = out.image().topic_named(name).cloned() else { return Ok(()) };
    if !is_tiered(&topic.configs) {
        return delete_data(out, &topic);
    }
    if out.image().tier_topic(topic.id).is_some() {
        return Ok(());
    }
    let tier_id = Uuid::from_random((context.ids)());
    put(
        out,
        TierTopic { topic_id: topic.id, tier_id, uploaded: BTreeSet::new(), resume_epoch: None },
    )
}

/// Ends the tiering of a topic, and schedules the deletion of its remote data. It leaves room in the command's record
/// limit for the caller to emit one more record.
pub(in crate::decide) fn delete_data(out: &mut Emitter, topic: &TopicImage) -> ItemResult<()> {
    let Some(tier_id) = out.image().tier_topic(topic.id).map(|tier| tier.tier_id) else {
        return Ok(());
    };
    if out.remaining_capacity() < DELETION_RECORDS {
        return Err(too_large());
    }
    emit(out, &Record::TierDeletion(TierDeletion { name: topic.name.to_string(), tier_id }))?;
    keep_data(out, topic.id)
}

/// Turns off tiered storage for a topic, without deleting its data from the object store.
pub(super) fn keep_data(out: &mut Emitter, topic: TopicId) -> ItemResult<()> {
    if out.image().tier_topic(topic).is_none() {
        return Ok(());
    }
    emit(out, &Record::RemoveTierTopic(topic))
}

fn put(out: &mut Emitter, topic: TierTopic) -> Result<(), CommandError> {
    emit(out, &check_record_size(Record::TierTopic(topic))?)
}

fn is_being_deleted(image: &Image, tier_id: Uuid) -> bool {
    image.tier_deletions().any(|one| one.tier_id == tier_id)
}

fn mark_uploaded(out: &mut Emitter, partitions: &[(TopicId, Uuid, i32)]) -> ItemResult<()> {
    check_item_count(partitions.len())?;
    let (image, mut changed) = (out.image().clone(), BTreeMap::new());
    for &(id, tier_id, index) in partitions {
        let exists = image.topic(id).and_then(|topic| topic.partition(PartitionIndex(index)));
        if let Some(tier) = image.tier_topic(id).filter(|_| exists.is_some())
            && tier.tier_id == tier_id
            && !tier.uploaded.contains(&index)
        {
            changed.entry(id).or_insert_with(|| TierTopic::clone(tier)).uploaded.insert(index);
        }
    }
    changed.into_values().try_for_each(|topic| put(out, topic))
}

/// Whether the topic `name` was already restored with this tier id, which identifies its remote data. Fails if another
/// topic has the id, or if that data is being deleted.
fn is_restored(image: &Image, name: &str, tier_id: Uuid) -> ItemResult<bool> {
    if is_being_deleted(image, tier_id) {
        return Err(invalid(format!("The stored data of '{name}' is being deleted.")));
    }
    let user = image.tier_topics().find(|one| one.tier_id == tier_id);
    match user.and_then(|user| image.topic(user.topic_id)) {
        None => Ok(false),
        Some(topic) if *topic.name == *name => Ok(true),
        Some(topic) => Err(invalid(format!("Topic '{}' has the tier id {tier_id}.", topic.name))),
    }
}

fn restore(
    out: &mut Emitter,
    source: &SourceTopic,
    tier_id: Uuid,
    uploaded: BTreeSet<i32>,
    context: &mut DecideContext<'_>,
) -> Result<(), CommandError> {
    let count = source.topic.partitions;
    let fits = usize::try_from(count).is_ok_and(|it| (1..=PARTITIONS_PER_TOPIC_MAX).contains(&it));
    if !fits || uploaded.iter().any(|index| !(0..count).contains(index)) {
        let text = format!("The stored data does not fit a topic with {count} partitions.");
        return Err(CommandError::new(ErrorCode::InvalidPartitions, text));
    }
    let mut placer = Placer::new(out.image(), (context.ids)());
    let topic_id = mirrors::create_topic(out, source, None, &mut placer, context)?;
    producer_ids::avoid_other_cluster(out, context)?;
    put(out, TierTopic { topic_id, tier_id, uploaded, resume_epoch: None })
}
