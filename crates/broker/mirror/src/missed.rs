//! Remembers what a copy has missed because the source deleted it first.
//!
//! A partition's leader stores a mark in the mirror's metadata before it copies on. The marks stay until the mirror or
//! the topic is deleted. Their keys are stored, so their format must not change.

use crate::shared::{Shared, change};
use headwater_metadata::command::CommandError;
use headwater_metadata::extension::MirrorChange;
use headwater_metadata::image::Image;
use headwater_types::{Offset, PartitionIndex, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// `missed:TOPIC_ID:PARTITION:FIRST:END:COUNT`
const RANGES_PREFIX: &str = "missed:";
/// `tombstones:TOPIC_ID:PARTITION`
const TOMBSTONES_PREFIX: &str = "tombstones:";

/// The most partitions for which one command stores marks.
pub(crate) const PARTITIONS_PER_COMMAND_MAX: usize = 1_000;

/// A loss that must be stored before a partition continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Missed {
    /// The source has deleted the offsets from `first` up to its new `start`.
    Range { first: Offset, start: Offset },
    /// The source may have removed tombstones before they were copied.
    Tombstones,
}

/// A summary of all missed ranges of one partition, so that a mirror that keeps falling behind needs no more space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MissedRanges {
    /// How many offsets the ranges have.
    pub count: i64,
    /// The first offset of the first range.
    pub first: i64,
    /// The end of the last range, exclusive.
    pub end: i64,
}

impl MissedRanges {
    /// Adds a range to the `known` ones. A range that is added again counts once.
    fn with(known: Option<Self>, first: i64, end: i64) -> Self {
        let known = known.unwrap_or(Self { count: 0, first, end: first });
        let added = end.saturating_sub(first.max(known.end)).max(0);
        Self { count: known.count.saturating_add(added), end: end.max(known.end), ..known }
    }

    fn key(self, at: TopicPartition) -> String {
        let Self { count, first, end } = self;
        format!("{RANGES_PREFIX}{}:{}:{first}:{end}:{count}", at.topic, at.partition)
    }
}

fn partition_of<'a>(fields: &mut impl Iterator<Item = &'a str>) -> Option<TopicPartition> {
    let topic = fields.next()?.parse().ok()?;
    Some(TopicPartition { topic, partition: PartitionIndex(fields.next()?.parse().ok()?) })
}

fn parse_ranges(key: &str) -> Option<(TopicPartition, MissedRanges)> {
    let mut fields = key.strip_prefix(RANGES_PREFIX)?.split(':');
    let at = partition_of(&mut fields)?;
    let mut number = || fields.next()?.parse::<i64>().ok();
    Some((at, MissedRanges { first: number()?, end: number()?, count: number()? }))
}

fn parse_tombstones(key: &str) -> Option<TopicPartition> {
    partition_of(&mut key.strip_prefix(TOMBSTONES_PREFIX)?.split(':'))
}

/// The offsets that each partition of a mirror has missed. Partitions of deleted topics may be among them.
pub fn missed_ranges(image: &Image, mirror: &str) -> BTreeMap<TopicPartition, MissedRanges> {
    let mut all = BTreeMap::new();
    // A partition has two marks between the steps of an update. The newer one has the higher count.
    for (at, ranges) in image.mirror_marks(mirror).filter_map(parse_ranges) {
        let known = all.entry(at).or_insert(ranges);
        *known = ranges.max(*known);
    }
    all
}

/// The partitions whose copy may have missed tombstones.
pub(crate) fn missed_tombstones(image: &Image, mirror: &str) -> BTreeSet<TopicPartition> {
    image.mirror_marks(mirror).filter_map(parse_tombstones).collect()
}

/// Stores the losses, and then removes the marks that they replace and those of deleted topics.
pub(crate) async fn store(
    shared: &Arc<Shared>,
    mirror: &str,
    losses: &[(TopicPartition, Missed)],
) -> Result<(), CommandError> {
    let known = missed_ranges(&shared.node.view().image, mirror);
    let keys = losses.iter().map(|&(at, missed)| match missed {
        Missed::Range { first, start } => {
            MissedRanges::with(known.get(&at).copied(), first.0, start.0).key(at)
        }
        Missed::Tombstones => format!("{TOMBSTONES_PREFIX}{}:{}", at.topic, at.partition),
    });
    change(shared, mirror, MirrorChange::Mark { keys: keys.collect(), is_set: true }).await?;

    let image = Arc::clone(&shared.node.view().image);
    let newest = missed_ranges(&image, mirror);
    let is_gone = |at: TopicPartition| image.topic(at.topic).is_none();
    let old = image.mirror_marks(mirror).filter(|key| match parse_ranges(key) {
        Some((at, ranges)) => is_gone(at) || newest.get(&at) != Some(&ranges),
        None => parse_tombstones(key).is_some_and(is_gone),
    });
    let keys: Vec<String> = old.take(PARTITIONS_PER_COMMAND_MAX).map(str::to_owned).collect();
    if !keys.is_empty() {
        change(shared, mirror, MirrorChange::Mark { keys, is_set: false }).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::Uuid;

    #[test]
    fn ranges_add_up_once_and_keep_their_stored_form() {
        let first = MissedRanges::with(None, 10, 20);
        assert_eq!(MissedRanges::with(Some(first), 10, 20), first);
        let all = MissedRanges::with(Some(MissedRanges::with(Some(first), 10, 25)), 40, 50);
        let at = TopicPartition { topic: Uuid([1; 16]), partition: PartitionIndex(3) };
        let key = "missed:AQEBAQEBAQEBAQEBAQEBAQ:3:10:50:25";
        assert_eq!((all.key(at).as_str(), parse_ranges(key)), (key, Some((at, all))));
        assert_eq!(parse_tombstones("tombstones:AQEBAQEBAQEBAQEBAQEBAQ:3"), Some(at));
    }
}
