//! Creates the copies of the source's topics, and adds their new partitions.

use super::findings::{Findings, Side};
use super::{Pass, configs, split_outcomes};
use crate::epochs::EPOCH_HEADROOM;
use crate::shared::change;
use headwater_client::admin::TopicListing;
use headwater_client::{AdminClient, AdminError};
use headwater_metadata::command::NewTopic;
use headwater_metadata::extension::{Mirror, MirrorChange, MirrorState, MirrorTopic, SourceTopic};
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use headwater_types::{ErrorCode, LeaderEpoch, TopicId};
use std::collections::BTreeMap;

const TOPICS_PER_COMMAND_MAX: usize = 500;
const PARTITIONS_PER_COMMAND_MAX: usize = 10_000;
/// This topic is created first, because records are useless without their schemas.
const SCHEMAS_TOPIC: &str = "_schemas";

/// The source's topics by name.
pub(super) type Listing = BTreeMap<String, TopicListing>;

pub(super) async fn list(source: &AdminClient) -> Result<Listing, AdminError> {
    let topics = source.list_topics().await?;
    Ok(topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect())
}

/// Returns the source topic that the mirrored topic `entry` was copied from, unless the source has deleted or recreated
/// it.
pub(super) fn original<'a>(entry: &MirrorTopic, listing: &'a Listing) -> Option<&'a TopicListing> {
    listing.get(&entry.name).filter(|topic| is_original(entry, topic))
}

/// Whether `topic` is the source topic that `entry` was copied from. A zero id matches any id, because a source may
/// gain topic ids in an upgrade.
fn is_original(entry: &MirrorTopic, topic: &TopicListing) -> bool {
    topic.id == entry.source_id || topic.id.is_zero() || entry.source_id.is_zero()
}

fn is_copying(entry: &MirrorTopic) -> bool {
    entry.state.is_copying() && !entry.failures.contains_key(&MirrorTopic::ALL_PARTITIONS)
}

/// Returns the mirrored topics whose configs and group offsets are still being copied from the source.
pub(super) fn copying(image: &Image, mirror: &str, listing: &Listing) -> Vec<MirrorTopic> {
    let all = image.topics_of_mirror(mirror);
    all.filter(|entry| is_copying(entry) && original(entry, listing).is_some()).cloned().collect()
}

/// The action that the local cluster must take to mirror a source topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TopicAction {
    Nothing,
    /// Start mirroring the topic. This may replace a failed copy, or reuse an existing local topic.
    Copy,
    /// Add partitions to the existing copy. The field is the topic's id at the source.
    Partitions(TopicId),
    /// A different local topic has the same name.
    Conflict,
}

pub(super) fn action_for(pass: &Pass<'_>, image: &Image, topic: &TopicListing) -> TopicAction {
    let local = image.topic_named(&topic.name).map(|local| (local.id, local.partition_count()));
    let is_included = pass.config.includes_topic(&topic.name);
    decide(pass.mirror, topic, is_included, image.mirror_entry(&topic.name), local)
}

/// Chooses the action for a source topic, using the same rules as the controller's `AddTopics`. `local` has the id and
/// the partition count of the local topic with that name.
fn decide(
    mirror: &Mirror,
    topic: &TopicListing,
    is_included: bool,
    entry: Option<&MirrorTopic>,
    local: Option<(TopicId, usize)>,
) -> TopicAction {
    // A paused mirror creates no copies. It still checks for name conflicts below, so that a cut-over plan can list
    // them.
    let copy = if mirror.state.is_copying() { TopicAction::Copy } else { TopicAction::Nothing };
    match (entry.filter(|entry| entry.mirror == mirror.name), local) {
        // The source is still creating the topic.
        _ if topic.partitions == 0 => TopicAction::Nothing,
        (Some(own), _) if own.state == MirrorState::Recovering => TopicAction::Copy,
        (Some(own), Some((_, count)))
            if is_copying(own) && is_original(own, topic) && count < topic.partitions =>
        {
            TopicAction::Partitions(own.source_id)
        }
        (Some(_), _) => TopicAction::Nothing,
        (None, _) if !is_included || mirror.state == MirrorState::Stopped => TopicAction::Nothing,
        (None, Some((id, count)))
            if mirror.settings.is_reverse()
                && id == topic.id
                && count <= topic.partitions
                && !entry.is_some_and(MirrorTopic::is_read_only) =>
        {
            copy
        }
        (None, Some(_)) => TopicAction::Conflict,
        (None, None) => copy,
    }
}

pub(super) fn conflict(name: &str) -> String {
    format!(
        "Topic '{name}' already exists in this cluster, so it is not copied. Add it to the mirror's topics.exclude, or delete the local topic."
    )
}

/// The source topics that the mirror should copy, but whose names belong to different topics in this cluster.
pub(super) fn conflicts(pass: &Pass<'_>, listing: &Listing) -> Vec<String> {
    let image = pass.image();
    let taken =
        listing.values().filter(|topic| action_for(pass, &image, topic) == TopicAction::Conflict);
    taken.map(|topic| topic.name.clone()).collect()
}

/// Adds missing topics and partitions, and returns true if none were missing. A topic with a name conflict counts as
/// missing.
pub(super) async fn add(pass: &Pass<'_>, listing: &Listing, findings: &mut Findings) -> bool {
    let image = pass.image();
    let (mut actions, mut has_conflict) = (BTreeMap::new(), false);
    for (name, topic) in listing {
        match action_for(pass, &image, topic) {
            TopicAction::Nothing => {}
            TopicAction::Conflict => {
                findings.block(finding::CONFLICT, name, conflict(name));
                has_conflict = true;
            }
            other => {
                actions.insert(name.clone(), other);
            }
        }
    }
    for entry in image.topics_of_mirror(&pass.mirror.name) {
        if entry.state == MirrorState::Recovering && !listing.contains_key(&entry.name) {
            let text = format!(
                "Topic '{0}' cannot recover: the source lacks it. To keep the copy, run \
                 `headwater mirror stop {1} --topic {0} --force --execute`.",
                entry.name, entry.mirror
            );
            findings.block(finding::ERROR, &entry.name, text);
        }
    }
    if actions.is_empty() {
        return !has_conflict;
    }
    for batch in batches(describe(pass, &actions, findings).await) {
        let names: Vec<String> = batch.iter().map(|one| one.topic.name.clone()).collect();
        match change(pass.shared, &pass.mirror.name, MirrorChange::AddTopics(batch)).await {
            Ok(results) => {
                for (name, result) in names.iter().zip(results) {
                    if let Err(error) = result {
                        let mut text = format!("Topic '{name}' cannot be copied: {error}");
                        if error.code == ErrorCode::InvalidReplicationFactor {
                            text = format!(
                                "{text} Add brokers, or run `headwater mirror alter {} --config mirror.replication.factor=N` with a lower N.",
                                pass.mirror.name
                            );
                        }
                        findings.block(finding::CONFLICT, name, text);
                    }
                }
            }
            Err(error) => findings.block(finding::ERROR, "", format!("Cannot add topics: {error}")),
        }
    }
    false
}

async fn describe(
    pass: &Pass<'_>,
    actions: &BTreeMap<String, TopicAction>,
    findings: &mut Findings,
) -> Vec<SourceTopic> {
    let (described, error) =
        split_outcomes(pass.source.describe_topics(actions.keys().cloned()).await);
    if let Some(error) = error {
        findings.record_failure(Side::Source, "describe topics", &error, true);
    }
    let new = actions
        .iter()
        .filter(|(_, action)| **action == TopicAction::Copy)
        .map(|(name, _)| name.clone());
    let configs = configs::read(pass, new.collect(), true, findings).await;
    let mut topics = Vec::new();
    for (name, topic) in described {
        let (source_id, configs) = match (actions.get(&name), configs.get(&name)) {
            (Some(TopicAction::Partitions(id)), _) if id.is_zero() || *id == topic.id => {
                (*id, Vec::new())
            }
            (Some(TopicAction::Copy), Some(wanted)) => (topic.id, wanted.for_new_topic()),
            // Never create a copy without the source's configs, because our default retention could delete the copied
            // records.
            _ => continue,
        };
        let highest = topic.partitions.iter().filter_map(|one| one.leader_epoch).max();
        let epoch = LeaderEpoch(highest.map_or(0, |epoch| epoch.0).saturating_add(EPOCH_HEADROOM));
        let topic = NewTopic {
            name,
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: pass.config.replication_factor,
            assignments: Vec::new(),
            configs,
        };
        topics.push(SourceTopic { topic, source_id, epoch });
    }
    topics
}

fn batches(mut topics: Vec<SourceTopic>) -> Vec<Vec<SourceTopic>> {
    topics.sort_by_key(|one| one.topic.name != SCHEMAS_TOPIC);
    let (mut batches, mut batch, mut partitions) = (Vec::new(), Vec::new(), 0);
    for one in topics {
        let count = usize::try_from(one.topic.partitions).unwrap_or(0);
        let is_full = batch.len() == TOPICS_PER_COMMAND_MAX
            || partitions + count > PARTITIONS_PER_COMMAND_MAX;
        if is_full && !batch.is_empty() {
            batches.push(std::mem::take(&mut batch));
            partitions = 0;
        }
        partitions += count;
        batch.push(one);
    }
    batches.extend((!batch.is_empty()).then_some(batch));
    batches
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::extension::MirrorSettings;
    use headwater_types::Uuid;

    const ID: TopicId = Uuid([1; 16]);
    const OTHER_ID: TopicId = Uuid([2; 16]);

    fn mirror(state: MirrorState) -> Mirror {
        Mirror {
            name: "old".to_owned(),
            source_cluster_id: "source".to_owned(),
            settings: MirrorSettings::default(),
            state,
            fences_source: false,
        }
    }

    fn listed(id: TopicId) -> TopicListing {
        let name = "orders".to_owned();
        TopicListing { name, id, internal: false, partitions: 3, replication_factor: 1 }
    }

    fn entry(state: MirrorState) -> MirrorTopic {
        MirrorTopic {
            name: "orders".to_owned(),
            id: ID,
            mirror: "old".to_owned(),
            source_cluster_id: "source".to_owned(),
            source_id: ID,
            state,
            failures: BTreeMap::new(),
            stop_epoch: LeaderEpoch::NONE,
            end_sum: -1,
        }
    }

    #[test]
    fn a_new_topic_is_copied_if_it_is_included_and_its_name_is_free() {
        let (mut running, topic) = (mirror(MirrorState::Mirroring), listed(ID));
        assert_eq!(decide(&running, &topic, true, None, None), TopicAction::Copy);
        assert_eq!(decide(&running, &topic, false, None, None), TopicAction::Nothing);
        assert_eq!(
            decide(&mirror(MirrorState::Paused), &topic, true, None, None),
            TopicAction::Nothing
        );
        assert_eq!(decide(&running, &topic, true, None, Some((ID, 3))), TopicAction::Conflict);
        let paused = mirror(MirrorState::Paused);
        assert_eq!(decide(&paused, &topic, true, None, Some((ID, 3))), TopicAction::Conflict);
        running.settings.0.insert(MirrorSettings::REVERSE.to_owned(), "true".to_owned());
        assert_eq!(decide(&running, &topic, true, None, Some((ID, 3))), TopicAction::Copy);
        assert_eq!(decide(&running, &topic, true, None, Some((ID, 4))), TopicAction::Conflict);
        assert_eq!(
            decide(&running, &topic, true, None, Some((OTHER_ID, 3))),
            TopicAction::Conflict
        );
    }

    #[test]
    fn a_copy_follows_its_own_state_even_if_it_is_excluded() {
        let paused = mirror(MirrorState::Paused);
        let need =
            |state, id| decide(&paused, &listed(id), false, Some(&entry(state)), Some((ID, 2)));
        assert_eq!(need(MirrorState::Mirroring, ID), TopicAction::Partitions(ID));
        assert_eq!(need(MirrorState::Mirroring, OTHER_ID), TopicAction::Nothing);
        assert_eq!(need(MirrorState::Recovering, OTHER_ID), TopicAction::Copy);
        assert_eq!(need(MirrorState::Paused, ID), TopicAction::Nothing);
        assert_eq!(need(MirrorState::Stopped, ID), TopicAction::Nothing);
    }

    #[test]
    fn schemas_go_first_and_commands_are_bounded() {
        let topic = |name: &str, partitions| SourceTopic {
            topic: NewTopic { name: name.to_owned(), partitions, ..NewTopic::default() },
            source_id: ID,
            epoch: LeaderEpoch(0),
        };
        let all = batches(vec![topic("A", 6_000), topic("B", 6_000), topic(SCHEMAS_TOPIC, 1)]);
        let names: Vec<Vec<&str>> =
            all.iter().map(|batch| batch.iter().map(|one| &*one.topic.name).collect()).collect();
        assert_eq!(names, [vec![SCHEMAS_TOPIC, "A"], vec!["B"]]);
        let sizes: Vec<usize> = batches(vec![topic("A", 1); 501]).iter().map(Vec::len).collect();
        assert_eq!(sizes, [500, 1]);
    }
}
