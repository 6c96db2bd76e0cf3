//! Creates the copies of the source's topics, and adds their new partitions.

use super::findings::{Findings, Side};
use super::takeover::{self, Verdict};
use super::{Pass, configs, split_outcomes};
use crate::epochs::EPOCH_HEADROOM;
use crate::shared::change;
use headwater_client::admin::TopicListing;
use headwater_client::{AdminClient, AdminError};
use headwater_metadata::command::NewTopic;
use headwater_metadata::extension::{Mirror, MirrorChange, MirrorState, MirrorTopic, SourceTopic};
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use headwater_types::{ErrorCode, LeaderEpoch, TopicId, TopicPartition};
use std::collections::BTreeMap;

const TOPICS_PER_COMMAND_MAX: usize = 500;
const PARTITIONS_PER_COMMAND_MAX: usize = 10_000;
/// This topic is created first, because records are useless without their schemas.
const SCHEMAS_TOPIC: &str = "_schemas";

/// The source's topics by name.
pub(super) type Listing = BTreeMap<String, TopicListing>;

/// The source topics whose names belong to other topics here, each with a message for the operator.
pub(super) type Conflicts = BTreeMap<String, String>;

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
    /// Start mirroring the topic. This may reuse an existing local topic.
    Copy,
    /// Add partitions to the existing copy. The field is the topic's id at the source.
    Partitions(TopicId),
    /// A local topic has the same name. The module `takeover` decides about it.
    NameInUse,
}

pub(super) fn action_for(pass: &Pass<'_>, image: &Image, topic: &TopicListing) -> TopicAction {
    action_with(pass, image, topic, image.mirror_entry(&topic.name))
}

/// Like [`action_for`], for a mirror that is about to be created. A stopped one of that name releases its topics then.
pub(super) fn planned_action(pass: &Pass<'_>, image: &Image, topic: &TopicListing) -> TopicAction {
    let name = &pass.mirror.name;
    let restarts = image.mirror(name).is_some_and(|known| known.state == MirrorState::Stopped);
    let entry = image.mirror_entry(&topic.name).filter(|entry| !restarts || entry.mirror != *name);
    action_with(pass, image, topic, entry)
}

fn action_with(
    pass: &Pass<'_>,
    image: &Image,
    topic: &TopicListing,
    entry: Option<&MirrorTopic>,
) -> TopicAction {
    let local = image.topic_named(&topic.name).map(|local| local.partition_count());
    decide(pass.mirror, topic, is_included(pass, image, &topic.name), entry, local)
}

/// Whether the mirror copies a source topic. A copy with its own table keeps its own dead letters, unless the filter
/// selects the source's.
pub(super) fn is_included(pass: &Pass<'_>, image: &Image, name: &str) -> bool {
    let keeps_own = || {
        !pass.mirror.settings.is_reverse()
            && image.topic_named(name).is_some()
            && image.mirror_topic(name).is_none()
    };
    pass.config.includes_topic(name) && (pass.config.selects_topic(name) || !keeps_own())
}

/// Chooses the action for a source topic, using the same rules as the controller's `AddTopics`. `local` is the
/// partition count of the local topic with that name.
fn decide(
    mirror: &Mirror,
    topic: &TopicListing,
    is_included: bool,
    entry: Option<&MirrorTopic>,
    local: Option<usize>,
) -> TopicAction {
    // A paused mirror creates no copies. It still checks for name conflicts below, so that a cut-over plan can list
    // them.
    let copy = if mirror.state.is_copying() { TopicAction::Copy } else { TopicAction::Nothing };
    match (entry.filter(|entry| stands_for(entry, mirror, topic)), local) {
        // The source is still creating the topic.
        _ if topic.partitions == 0 => TopicAction::Nothing,
        (Some(own), Some(count))
            if is_copying(own) && is_original(own, topic) && count < topic.partitions =>
        {
            TopicAction::Partitions(own.source_id)
        }
        (Some(_), _) => TopicAction::Nothing,
        (None, _) if !is_included || mirror.state == MirrorState::Stopped => TopicAction::Nothing,
        (None, Some(_)) => TopicAction::NameInUse,
        (None, None) => copy,
    }
}

/// Whether `entry` is the mirror's entry for this source topic. That of a stopped topic says nothing about a new source
/// topic of the same name.
fn stands_for(entry: &MirrorTopic, mirror: &Mirror, topic: &TopicListing) -> bool {
    entry.mirror == mirror.name && (entry.is_read_only() || !entry.is_replaced_by(topic.id))
}

/// The source topics that the mirror includes, and of which it has no copy.
pub(super) fn uncopied<'a>(
    pass: &Pass<'_>,
    image: &Image,
    listing: &'a Listing,
) -> Vec<&'a TopicListing> {
    let lacks_copy = |topic: &&TopicListing| {
        let entry = image.mirror_topic(&topic.name);
        let has_entry = entry.is_some_and(|entry| stands_for(entry, pass.mirror, topic));
        // After the cut-over, the source may mirror the topics that were created here.
        let is_ours = pass.mirror.state == MirrorState::Stopped && image.topic(topic.id).is_some();
        is_included(pass, image, &topic.name) && !has_entry && !is_ours
    };
    listing.values().filter(lacks_copy).collect()
}

pub(super) fn report_uncopied(topic: &TopicListing, findings: &mut Findings) {
    let TopicListing { name, id, .. } = topic;
    findings
        .differ(name, format!("The source's topic '{name}' with the id {id} has no copy here."));
}

pub(super) fn report_deleted(entry: &MirrorTopic, findings: &mut Findings) {
    let MirrorTopic { name, mirror, .. } = entry;
    let text = format!(
        "The source has deleted topic '{name}'. Its copy is kept. To remove it, run \
         `headwater mirror stop {mirror} --topic {name} --force --execute`, and delete it."
    );
    findings.warn(finding::DELETED_TOPIC, name, text);
}

/// Fails the copies of deleted topics whose names the source lists again, so that the operator can recover them.
async fn fail_recreated(
    pass: &Pass<'_>,
    image: &Image,
    listing: &Listing,
    findings: &mut Findings,
) {
    let deleted = image.topics_of_mirror(&pass.mirror.name);
    let deleted = deleted.filter(|entry| entry.is_read_only() && entry.is_deleted_at_source());
    let mut failures = Vec::new();
    for entry in deleted {
        let Some(topic) = listing.get(&entry.name) else { continue };
        if !entry.is_replaced_by(topic.id) {
            // Store no failure, because the listing may only be older than the deletion.
            let MirrorTopic { name, mirror, .. } = entry;
            let text = format!(
                "The source lists the deleted topic '{name}' again, with its old id. To copy it, run \
                 `headwater mirror resume {mirror} --topic {name}`."
            );
            findings.block(finding::FAILURE, name, text);
        } else if failures.len() < TOPICS_PER_COMMAND_MAX {
            let key = TopicPartition { topic: entry.id, partition: MirrorTopic::ALL_PARTITIONS };
            failures.push((key, "the topic was deleted and recreated at the source".to_owned()));
        }
    }
    if !failures.is_empty()
        && let Err(error) =
            change(pass.shared, &pass.mirror.name, MirrorChange::Fail(failures)).await
    {
        findings.block(finding::ERROR, "", format!("Cannot record recreated topics: {error}"));
    }
}

/// Returns the topics that a reverse mirror takes over now, and replaces `conflicts` with the others.
async fn take_over<'t>(
    pass: &Pass<'_>,
    image: &Image,
    existing: &[&'t TopicListing],
    conflicts: &mut Conflicts,
    findings: &mut Findings,
) -> Vec<&'t TopicListing> {
    let mut taken = Vec::new();
    match takeover::check(pass, image, existing).await {
        Ok(verdicts) => {
            conflicts.clear();
            for (topic, verdict) in verdicts {
                if let Verdict::Conflict(text) | Verdict::ReadOnlyAtSource(text) = verdict {
                    findings.block(finding::CONFLICT, &topic.name, text.clone());
                    conflicts.insert(topic.name.clone(), text);
                } else if pass.mirror.state.is_copying() {
                    taken.push(topic);
                }
            }
        }
        Err(error) => findings.record_failure(Side::Source, "describe its copies", &error, true),
    }
    if let Err(error) = takeover::allow(pass, image, &taken).await {
        findings.block(finding::ERROR, "", format!("Cannot take topics over: {error}"));
        taken.clear();
    }
    taken
}

/// Adds missing topics and partitions, and returns true if none were missing. A topic with a name conflict counts as
/// missing.
pub(super) async fn add(
    pass: &Pass<'_>,
    listing: &Listing,
    conflicts: &mut Conflicts,
    findings: &mut Findings,
) -> bool {
    let image = pass.image();
    let (mut actions, mut existing) = (BTreeMap::new(), Vec::new());
    for (name, topic) in listing {
        match action_for(pass, &image, topic) {
            TopicAction::Nothing => {}
            TopicAction::NameInUse => existing.push(topic),
            other => {
                actions.insert(name.clone(), other);
            }
        }
    }
    fail_recreated(pass, &image, listing, findings).await;
    for topic in uncopied(pass, &image, listing) {
        let name = &topic.name;
        if pass.mirror.state == MirrorState::Stopped {
            let text = format!(
                "Topic '{name}' is at the source, and the stopped mirror does not copy it."
            );
            findings.warn(finding::NEW_TOPIC, name, text);
        } else if pass.mirror.state.is_copying()
            && action_for(pass, &image, topic) == TopicAction::Nothing
        {
            report_uncopied(topic, findings);
        }
    }
    for topic in take_over(pass, &image, &existing, conflicts, findings).await {
        actions.insert(topic.name.clone(), TopicAction::Copy);
    }
    if actions.is_empty() {
        return existing.is_empty();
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

/// Asks for new copies of these topics in one command. It replaces recovering topics, and those marked as unused.
pub(super) async fn copy_again(pass: &Pass<'_>, names: &[String]) -> Result<(), String> {
    let mut findings = Findings::default();
    let actions = names.iter().map(|name| (name.clone(), TopicAction::Copy)).collect();
    let topics = describe(pass, &actions, &mut findings).await;
    if topics.len() < names.len() {
        let blocker = findings.finish().into_iter().find(|one| one.is_blocker);
        return Err(blocker.map_or_else(|| "the source lacks it".to_owned(), |one| one.message));
    }
    let results = change(pass.shared, &pass.mirror.name, MirrorChange::AddTopics(topics)).await;
    results.and_then(|all| all.into_iter().collect()).map_err(|error| error.to_string())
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
pub(super) mod tests {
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

    pub fn entry(state: MirrorState) -> MirrorTopic {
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
        let (running, topic) = (mirror(MirrorState::Mirroring), listed(ID));
        assert_eq!(decide(&running, &topic, true, None, None), TopicAction::Copy);
        assert_eq!(decide(&running, &topic, false, None, None), TopicAction::Nothing);
        assert_eq!(
            decide(&mirror(MirrorState::Paused), &topic, true, None, None),
            TopicAction::Nothing
        );
        assert_eq!(decide(&running, &topic, true, None, Some(3)), TopicAction::NameInUse);
        let paused = mirror(MirrorState::Paused);
        assert_eq!(decide(&paused, &topic, true, None, Some(3)), TopicAction::NameInUse);
    }

    #[test]
    fn a_copy_follows_its_own_state_even_if_it_is_excluded() {
        let paused = mirror(MirrorState::Paused);
        let need = |state, id| decide(&paused, &listed(id), false, Some(&entry(state)), Some(2));
        assert_eq!(need(MirrorState::Mirroring, ID), TopicAction::Partitions(ID));
        assert_eq!(need(MirrorState::Mirroring, OTHER_ID), TopicAction::Nothing);
        assert_eq!(need(MirrorState::Recovering, OTHER_ID), TopicAction::Nothing);
        assert_eq!(need(MirrorState::Paused, ID), TopicAction::Nothing);
        assert_eq!(need(MirrorState::Stopped, ID), TopicAction::Nothing);
    }

    #[test]
    fn a_new_topic_with_the_name_of_a_stopped_one_is_copied_or_conflicts() {
        let (running, stopped) = (mirror(MirrorState::Mirroring), entry(MirrorState::Stopped));
        let need = |id, local| decide(&running, &listed(id), true, Some(&stopped), local);
        assert_eq!(need(OTHER_ID, None), TopicAction::Copy);
        assert_eq!(need(OTHER_ID, Some(3)), TopicAction::NameInUse);
        assert_eq!(need(ID, None), TopicAction::Nothing);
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
