//! Saves the topics of schema registries, as soon as they change.

use super::Failure;
use super::writer::{Draft, Writer};
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, Destination, Refusal, Subject};
use headwater_metadata::image::{Image, TopicImage};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_protocol::records::ReceivedBatches;
use headwater_tier::{Entry, PAGE_BYTES, PAGE_BYTES_MAX, SavedRecord};
use headwater_types::TopicId;
use std::collections::{BTreeMap, BTreeSet};

/// The default name of a registry's topic.
const DEFAULT_TOPIC: &str = "_schemas";

/// Each key of a registry has this member.
const KEY_MEMBER: &str = "\"keytype\"";

/// The topics that may belong to a registry.
#[derive(Default)]
pub(super) struct Registries {
    /// Their ends when they were last saved.
    ends: Option<BTreeMap<TopicId, i64>>,
    /// Those whose first record has shown that they do not.
    others: BTreeSet<TopicId>,
}

impl Registries {
    pub async fn save(
        &mut self,
        admin: &AdminClient,
        image: &Image,
        writer: &mut Writer,
    ) -> Result<(), Failure> {
        self.others.retain(|id| image.topic(*id).is_some());
        let topics = image.topics().filter(|it| is_candidate(it) && !self.others.contains(&it.id));
        let (topics, mut section) = (Vec::from_iter(topics), writer.begin());
        let mut ends = BTreeMap::new();
        for topic in &topics {
            ends.insert(topic.id, offset(admin, topic, OffsetSpec::Latest).await?);
        }
        if self.ends.as_ref() == Some(&ends) {
            return Ok(());
        }
        for topic in topics {
            let end = ends.get(&topic.id).copied().unwrap_or(0);
            if !save_topic(admin, topic, end, writer, &mut section).await? {
                self.others.insert(topic.id);
                ends.remove(&topic.id);
            }
        }
        writer.finish(section, |index| &mut index.schemas).await?;
        self.ends = Some(ends);
        Ok(())
    }
}

/// The name keeps the broker from opening each changelog.
fn is_candidate(topic: &TopicImage) -> bool {
    topic.partition_count() == 1
        && topic.configs.get("cleanup.policy").is_some_and(|it| it.contains("compact"))
        && topic.name.to_ascii_lowercase().contains("schema")
}

/// Returns false if the topic belongs to no registry.
async fn save_topic(
    admin: &AdminClient,
    topic: &TopicImage,
    end: i64,
    writer: &mut Writer,
    section: &mut Draft,
) -> Result<bool, Failure> {
    let (head, mut is_registry) = (Entry::Registry(topic.name.to_string()), false);
    if *topic.name == *DEFAULT_TOPIC {
        writer.add(section, &head).await?;
        is_registry = true;
    }
    let mut next = offset(admin, topic, OffsetSpec::Earliest).await?;
    while next < end {
        for record in fetch(admin, topic, &mut next).await? {
            if !std::mem::replace(&mut is_registry, true) {
                if !record.key.contains(KEY_MEMBER) {
                    return Ok(false);
                }
                writer.add(section, &head).await?;
            }
            writer.add(section, &Entry::Record(record)).await?;
        }
    }
    Ok(true)
}

async fn offset(admin: &AdminClient, topic: &TopicImage, spec: OffsetSpec) -> Result<i64, Failure> {
    let partitions = [(PartitionKey::new(&*topic.name, 0), spec)].into();
    let call = ListOffsets { partitions, read_committed: true, ..Default::default() };
    let listed = admin.list_offsets(call).await.into_values().next().transpose()?;
    Ok(listed.and_then(|it| it.offset).ok_or_else(|| format!("{} has no offsets", topic.name))?)
}

/// Reads some committed records from `next` on, and advances it.
async fn fetch(
    admin: &AdminClient,
    topic: &TopicImage,
    next: &mut i64,
) -> Result<Vec<SavedRecord>, Failure> {
    let (name, from) = (topic.name.to_string(), *next);
    let partition_max_bytes = i32::try_from(PAGE_BYTES)?;
    let partition =
        FetchPartition { fetch_offset: from, partition_max_bytes, ..Default::default() };
    let wanted = FetchTopic {
        topic: name.as_str().into(),
        topic_id: topic.id,
        partitions: vec![partition],
        ..Default::default()
    };
    let request = FetchRequest { isolation_level: 1, topics: vec![wanted], ..Default::default() };
    let leader = Destination::Leader { topic: name.clone(), partition: 0 };
    let response = admin.client().call(&leader, &request).await?;
    let data = response.responses.into_iter().flat_map(|it| it.partitions).next();
    let data = data.ok_or_else(|| format!("the leader of {name} has sent no records"))?;
    let subject = || Subject::Topic(name.clone());
    Refusal::from_code(ApiKey::Fetch, subject, data.error_code, None).map_or(Ok(()), Err)?;
    let mut aborted = data.aborted_transactions.unwrap_or_default();
    let bytes = data.records.and_then(|it| it.into_memory()).unwrap_or_default();
    let mut records = Vec::new();
    for batch in ReceivedBatches::parse_fetched(bytes).batches {
        let batch = batch.validate()?;
        let header = batch.header();
        *next = header.end_offset().0.max(*next);
        let open = aborted.iter().position(|it| {
            it.producer_id == header.producer_id.0 && it.first_offset <= header.last_offset().0
        });
        match open {
            Some(index) if header.attributes.is_control() => drop(aborted.swap_remove(index)),
            Some(_) if header.attributes.is_transactional() => {}
            _ if header.attributes.is_control() => {}
            _ => {
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let unpacked = batch.records(PAGE_BYTES_MAX)?;
                for view in unpacked.views() {
                    let view = view?;
                    records.extend((view.offset.0 >= from).then(|| SavedRecord {
                        key: text(view.key.unwrap_or_default()),
                        value: view.value.map(text),
                        timestamp: view.timestamp,
                    }));
                }
            }
        }
    }
    if *next == from {
        return Err(format!("{name} cannot be read at offset {from}").into());
    }
    Ok(records)
}
