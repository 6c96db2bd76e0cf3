//! Replaces the topics that this cluster's services have created, if no user has used those services yet.
//!
//! The steps are: read the topics, freeze them, read them again, and replace them. A frozen topic rejects writes, so the
//! second read is final. If it finds user state, the topics take writes again and are conflicts. Any broker can continue
//! with frozen topics after a crash.

mod services;

use super::findings::Findings;
use super::recovery::{DECOMPRESSED_BYTES_MAX, Reader, local_ends};
use super::topics::{self, Listing, TopicAction};
use super::{Pass, ends};
use crate::shared::change;
use headwater_client::admin::{PartitionKey, TopicListing};
use headwater_metadata::extension::{Mirror, MirrorChange, MirrorTopic};
use headwater_metadata::image::{Image, TopicImage};
use headwater_protocol::extension::mirror::finding;
use headwater_types::{Offset, TopicId};
use services::Content;
use std::collections::BTreeSet;

/// The local topics in which an earlier pass has found user state.
#[derive(Default)]
pub(super) struct Used(BTreeSet<TopicId>);

/// The local topics of one service.
struct Service<'a> {
    topics: Vec<(&'a TopicImage, Content)>,
    /// Those that the source has too.
    replaced: Vec<String>,
}

/// The names of those source topics whose copies would replace unused local topics.
pub(super) async fn find(pass: &Pass<'_>, in_use: &[&TopicListing]) -> Vec<String> {
    let (image, mut names) = (pass.image(), Vec::new());
    for service in services_among(&image, in_use) {
        if may_replace(pass, &service, &mut Used::default()).await == Ok(true) {
            names.extend(service.replaced);
        }
    }
    names
}

/// Replaces the unused topics. Returns whether no topic is left frozen.
pub(super) async fn replace(
    pass: &Pass<'_>,
    listing: &Listing,
    used: &mut Used,
    findings: &mut Findings,
) -> bool {
    let mut errors = Vec::new();
    let image = pass.image();
    let is_in_use =
        |topic: &&TopicListing| topics::action_for(pass, &image, topic) == TopicAction::NameInUse;
    let copies = listing.values().filter(|_| pass.mirror.state.is_copying());
    for service in services_among(&image, &copies.filter(is_in_use).collect::<Vec<_>>()) {
        errors.extend(advance(pass, &service, used).await.err());
    }

    let image = pass.image();
    let mut released: Vec<&MirrorTopic> = frozen(pass, &image).collect();
    let listed: Vec<_> = released.iter().filter_map(|entry| listing.get(&entry.name)).collect();
    for service in services_among(&image, &listed) {
        let outcome = advance(pass, &service, used).await;
        if outcome != Ok(false) {
            released.retain(|entry| !service.replaced.contains(&entry.name));
        }
        errors.extend(outcome.err());
    }
    for entry in released {
        let outcome = change(pass.shared, &pass.mirror.name, MirrorChange::Recovered(entry.id));
        errors.extend(outcome.await.err().map(|error| error.to_string()));
    }
    // A topic that is not frozen is reported as a conflict, which lets other topics cut over.
    let has_frozen = frozen(pass, &pass.image()).next().is_some();
    for error in errors {
        let text = format!("Cannot replace a service's topics: {error}");
        findings.add(finding::ERROR, "", text, has_frozen);
    }
    !has_frozen
}

fn frozen<'a>(pass: &'a Pass<'_>, image: &'a Image) -> impl Iterator<Item = &'a MirrorTopic> {
    image.topics_of_mirror(&pass.mirror.name).filter(|entry| entry.is_frozen())
}

/// The services with local topics that have the names of these source topics, and are neither their originals nor
/// copies. A service's main topic must be among them, or be a read-only copy already.
fn services_among<'a>(image: &'a Image, sources: &[&TopicListing]) -> Vec<Service<'a>> {
    let is_local =
        |it: &TopicImage| image.mirror_topic(&it.name).is_none_or(MirrorTopic::is_frozen);
    let is_replaced = |local: &TopicImage| {
        is_local(local) && sources.iter().any(|it| *it.name == *local.name && it.id != local.id)
    };
    let is_copy = |it: &TopicImage| {
        !is_local(it) && image.mirror_topic(&it.name).is_some_and(MirrorTopic::is_read_only)
    };
    let services = image.topics_by_name().take_while(|_| !sources.is_empty()).filter_map(|main| {
        let mut topics = services::topics_of(image, main);
        topics.first().filter(|(main, _)| is_replaced(main) || is_copy(main))?;
        topics.retain(|(topic, _)| is_local(topic));
        let replaced = topics.iter().filter(|(topic, _)| is_replaced(topic));
        let replaced: Vec<String> = replaced.map(|(topic, _)| topic.name.to_string()).collect();
        (!replaced.is_empty()).then_some(Service { topics, replaced })
    });
    services.collect()
}

/// Freezes the topics of an unused service, or replaces them if they are frozen. Returns `false` if they must stay.
async fn advance(pass: &Pass<'_>, service: &Service<'_>, used: &mut Used) -> Result<bool, String> {
    if !may_replace(pass, service, used).await? {
        return Ok(false);
    }
    let topics = service.topics.iter().map(|(topic, _)| *topic);
    let topics = topics.filter(|topic| service.replaced.iter().any(|name| **name == *topic.name));
    let marks =
        MirrorChange::Mark { keys: topics.map(Mirror::unused_mark).collect(), is_set: true };
    let mirror = &pass.mirror.name;
    change(pass.shared, mirror, marks).await.map_err(|error| error.to_string())?;
    topics::copy_again(pass, &service.replaced).await?;
    let image = pass.image();
    for topic in &service.replaced {
        if image.mirror_topic(topic).is_some_and(|entry| !entry.is_frozen()) {
            tracing::info!(mirror, topic, "a copy has replaced the unused topic of a service");
        }
    }
    Ok(true)
}

async fn may_replace(
    pass: &Pass<'_>,
    service: &Service<'_>,
    used: &mut Used,
) -> Result<bool, String> {
    for &(topic, content) in &service.topics {
        if used.0.contains(&topic.id) || has_user_state(pass, topic, content).await? {
            used.0.insert(topic.id);
            return Ok(false);
        }
    }
    // If the source has copied one of these topics, only a reverse mirror may change it.
    let origins = pass.source.mirror_origins(&service.replaced).await;
    let origins = origins.map_err(|error| error.to_string())?;
    let is_ours = |id| service.topics.iter().any(|(topic, _)| topic.id == id);
    Ok(!origins.values().any(|origin| origin.source_id.is_some_and(is_ours)))
}

/// Reads the whole topic, with its open and aborted transactions. Only leaders that know the topic's leader epochs name
/// their log ends, so a frozen topic has no later record.
async fn has_user_state(
    pass: &Pass<'_>,
    topic: &TopicImage,
    content: Content,
) -> Result<bool, String> {
    let epochs = topic.partitions().map(|(index, one)| (index.0, one.leader_epoch));
    let log_ends = local_ends(pass, topic, epochs).await?;
    let counts = [(topic.name.to_string(), topic.partition_count())];
    let (mut starts, _) = ends::read(pass.local, &counts, ends::Bound::Start).await;
    let unknown = || format!("a partition of topic '{}' names no offsets", topic.name);
    for (index, start) in (0..).zip(starts.remove(&*topic.name).ok_or_else(unknown)?) {
        if start > 0 {
            return Ok(true);
        }
        let (_, end) = log_ends.get(&index).copied().flatten().ok_or_else(unknown)?;
        let key = PartitionKey::new(&*topic.name, index);
        let mut reader = Reader::new(&key, Offset(0), end);
        while let Some(batches) = reader.next(pass).await? {
            for batch in batches.iter().filter(|batch| !batch.header().attributes.is_control()) {
                let Ok(records) = batch.records(DECOMPRESSED_BYTES_MAX) else { return Ok(true) };
                let is_own = records.views().all(|record| {
                    record
                        .is_ok_and(|record| !content.is_user_state(record.key.unwrap_or_default()))
                });
                if !is_own {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}
