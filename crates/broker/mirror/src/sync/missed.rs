//! Reports the records and tombstones that a mirror's copies have missed.

use super::findings::Findings;
use crate::missed::{MissedRanges, missed_ranges, missed_tombstones};
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use headwater_types::TopicId;
use std::collections::BTreeSet;

/// Missed records do not block a cut-over, because the source lacks them too. A missed tombstone is a difference.
pub(super) fn report(
    image: &Image,
    mirror: &str,
    is_chosen: impl Fn(TopicId) -> bool,
    findings: &mut Findings,
) {
    for (at, MissedRanges { count, first, end }) in missed_ranges(image, mirror) {
        let Some(topic) = image.topic(at.topic).filter(|_| is_chosen(at.topic)) else { continue };
        let (name, index, last) = (&*topic.name, at.partition, end - 1);
        let share = if count < end - first { format!("{count} of the") } else { "the".to_owned() };
        let text = format!(
            "The source deleted {share} offsets {first} to {last} of {name}-{index} before they were copied."
        );
        findings.warn(finding::MISSED_RECORDS, name, text);
    }
    let topics: BTreeSet<_> = missed_tombstones(image, mirror).iter().map(|at| at.topic).collect();
    for entry in topics.into_iter().filter_map(|id| image.mirror_topic_by_id(id)) {
        if entry.is_read_only() && is_chosen(entry.id) {
            let text = format!(
                "The copy of topic '{}' may have been behind by more than its delete.retention.ms, so a key that \
                 was deleted meanwhile may still exist here.",
                entry.name
            );
            findings.differ(&entry.name, text);
        }
    }
}
