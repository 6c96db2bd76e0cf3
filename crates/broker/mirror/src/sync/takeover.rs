//! Decides about the local topics that have the name of a source topic: a reverse mirror takes those over that have the
//! same history, and the others are conflicts.
//!
//! A cluster never reuses a topic id, so a topic that it has copied twice has another id than its original. The cluster
//! with the copy remembers the original's id.

use super::Pass;
use crate::shared::change;
use headwater_client::AdminError;
use headwater_client::admin::{MirrorOrigin, TopicListing};
use headwater_metadata::command::CommandError;
use headwater_metadata::extension::{Mirror, MirrorChange, MirrorState, MirrorTopic};
use headwater_metadata::image::Image;
use std::collections::BTreeMap;

const TOPICS_PER_REQUEST_MAX: usize = 1_000;

/// The fate of a local topic. Each text is for the operator.
pub(super) enum Verdict {
    /// The topic becomes a copy.
    Takeover,
    /// The source's topic is a read-only copy, so after a takeover no cluster would take writes.
    ReadOnlyAtSource(String),
    Conflict(String),
}

/// Returns a verdict for each of these source topics.
pub(super) async fn check<'t>(
    pass: &Pass<'_>,
    image: &Image,
    topics: &[&'t TopicListing],
) -> Result<Vec<(&'t TopicListing, Verdict)>, AdminError> {
    let mut origins = BTreeMap::new();
    if pass.mirror.settings.is_reverse() {
        for topics in topics.chunks(TOPICS_PER_REQUEST_MAX) {
            let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
            origins.extend(pass.source.mirror_origins(&names).await?);
        }
    }
    let verdict =
        |topic: &TopicListing| decide(pass.mirror, image, topic, origins.get(&topic.name));
    Ok(topics.iter().map(|&topic| (topic, verdict(topic))).collect())
}

fn decide(
    mirror: &Mirror,
    image: &Image,
    source: &TopicListing,
    origin: Option<&MirrorOrigin>,
) -> Verdict {
    let (name, entry) = (&source.name, image.mirror_topic(&source.name));
    let conflict = |advice: &str| {
        Verdict::Conflict(format!(
            "Topic '{name}' already exists in this cluster, so it is not copied. {advice}"
        ))
    };
    if !mirror.settings.is_reverse() {
        return conflict("Add it to the mirror's topics.exclude, or delete the local topic.");
    }
    // A mirror keeps its stopped topics until it stops as a whole.
    let is_running = image.mirror(&mirror.name).is_some_and(|it| it.state != MirrorState::Stopped);
    let is_owned = |it: &MirrorTopic| it.is_read_only() || (is_running && it.mirror == mirror.name);
    let related = image.topic_named(name).filter(|local| {
        local.id == source.id
            || origin.is_some_and(|origin| origin.source_id == Some(local.id))
            || entry.is_some_and(|entry| entry.source_id == source.id && !source.id.is_zero())
    });
    let Some(local) = related.filter(|_| !entry.is_some_and(is_owned)) else {
        return conflict(
            "It may have records that the source lacks, and no recovery saves those. Read them before you delete the \
             local topic, or add it to the mirror's topics.exclude.",
        );
    };
    let (ours, theirs) = (local.partition_count(), source.partitions);
    match origin {
        Some(origin) if origin.is_read_only => Verdict::ReadOnlyAtSource(format!(
            "Topic '{name}' is still a read-only copy at the source, so a reverse mirror would stop all its \
             writes. Stop mirror '{}' there first, or exclude the topic.",
            origin.mirror
        )),
        _ if ours > theirs => conflict(&format!(
            "It has {ours} partitions here, and {theirs} at the source. Add the missing partitions there."
        )),
        _ => Verdict::Takeover,
    }
}

/// Allows the controller to take these topics over although their ids differ, because it cannot ask the source.
pub(super) async fn allow(
    pass: &Pass<'_>,
    image: &Image,
    topics: &[&TopicListing],
) -> Result<(), CommandError> {
    let mark = |source: &&TopicListing| {
        let local = image.topic_named(&source.name).filter(|local| local.id != source.id)?;
        Some(Mirror::takeover_mark(local.id, source.id))
    };
    let marks: Vec<String> = topics.iter().filter_map(mark).collect();
    for keys in marks.chunks(TOPICS_PER_REQUEST_MAX) {
        let command = MirrorChange::Mark { keys: keys.to_vec(), is_set: true };
        change(pass.shared, &pass.mirror.name, command).await?;
    }
    Ok(())
}
