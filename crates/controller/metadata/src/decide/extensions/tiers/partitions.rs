//! Records the events that allow a tiered partition's manifest and log to differ.

use super::super::{emit, invalid};
use crate::command::ItemResult;
use crate::decide::Emitter;
use crate::extension::{Record, TierPartition, TierTopic};
use crate::image::{Image, PartitionImage};
use crate::limits::RECOVERY_EPOCH_JUMP;
use crate::record::Kind;
use headwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition, Uuid};
use std::collections::BTreeSet;

/// Adds a record for each unclean election of a tiered partition that the command has made. A cluster without a
/// recorded store is skipped, because it may have nodes that cannot read the record.
pub(in crate::decide) fn record_unclean_elections(out: &mut Emitter) -> ItemResult<()> {
    if out.image().tier_store().is_none() {
        return Ok(());
    }
    let recovering = out.records.iter().filter_map(|record| match &record.kind {
        Some(Kind::Partition(one)) if one.leader_recovering => Some(TopicPartition {
            topic: one.topic_id?.into(),
            partition: PartitionIndex(one.partition),
        }),
        _ => None,
    });
    for key in recovering.collect::<BTreeSet<_>>() {
        if let Some((old, new)) = tiered(&out.base, key).zip(tiered(out.image(), key))
            && TierPartition::is_unclean_election(old, new)
        {
            let unclean_epoch = Some(new.leader_epoch);
            let events = TierPartition { unclean_epoch, ..out.image().tier_partition(key) };
            out.lift_limit();
            emit(out, &Record::TierPartition(key, events))?;
        }
    }
    Ok(())
}

/// Raises the topic's leader epochs past any that another copy of the cluster may have used.
pub(super) fn resume(out: &mut Emitter, id: TopicId, stored: LeaderEpoch) -> ItemResult<()> {
    let image = out.image().clone();
    let Some((topic, tier)) = image.topic(id).zip(image.tier_topic(id)) else { return Ok(()) };
    let highest = topic.partitions().map(|(_, one)| one.leader_epoch).fold(stored, Ord::max);
    let epoch = highest.0.checked_add(RECOVERY_EPOCH_JUMP).map(LeaderEpoch);
    let epoch = epoch.ok_or_else(|| invalid("No leader epoch is left."))?;
    for (index, old) in topic.partitions() {
        let mut new = old.with_next_partition_epoch();
        new.leader_epoch = epoch;
        // The leader may replace its log. The followers may then have to truncate committed records, which an in-sync
        // replica refuses.
        if let Some(leader) = new.leader {
            let followers = old.isr.iter().chain(&old.elr).filter(|id| **id != leader);
            new.former_isr = followers.chain(&old.former_isr).copied().collect();
            (new.isr, new.elr) = (vec![leader], Vec::new());
        }
        out.emit(Kind::Partition(new.to_record(id, index)))?;
    }
    super::put(out, TierTopic { resume_epoch: Some(epoch), ..TierTopic::clone(tier) })
}

pub(super) fn move_start(
    out: &mut Emitter,
    key: TopicPartition,
    tier_id: Uuid,
    start: Offset,
    epoch: LeaderEpoch,
) -> ItemResult<()> {
    let (image, wanted) = (out.image(), Some((start, epoch)));
    let events = image.tier_partition(key);
    let is_current = tiered(image, key).is_some_and(|one| one.leader_epoch == epoch)
        && image.tier_topic(key.topic).is_some_and(|topic| topic.tier_id == tier_id);
    if !is_current || events.start.is_some_and(|known| known.1 == epoch && known.0 >= start) {
        return Ok(());
    }
    emit(out, &Record::TierPartition(key, TierPartition { start: wanted, ..events }))
}

fn tiered(image: &Image, key: TopicPartition) -> Option<&PartitionImage> {
    image.tier_topic(key.topic)?;
    image.topic(key.topic)?.partition(key.partition)
}
