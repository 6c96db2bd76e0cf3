//! The ids of the topics that a task depends on. They go with each committed offset, so the task's next owner notices a
//! recreated topic.

use headwater_client::TopicId;
use headwater_client::protocol::records::crc32c;
use std::collections::BTreeMap;

/// A task records so many topics, because the metadata of an offset may have only 4 KiB.
const TOPICS_MAX: usize = 100;

type Checksum = [u8; 4];

/// Checksums of ids by checksums of names. A name includes the cluster, so mirrored offsets say nothing about the copy.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TopicIds(BTreeMap<Checksum, Checksum>);

/// One topic as it is now.
#[derive(Clone, Copy)]
pub(crate) struct Entry {
    name: Checksum,
    id: Checksum,
}

impl Entry {
    /// `None` if the broker has no topic ids.
    pub fn new(cluster_id: &str, name: &str, id: TopicId) -> Option<Self> {
        let name = crc32c(format!("{cluster_id}/{name}").as_bytes()).to_be_bytes();
        (!id.is_zero()).then(|| Self { name, id: crc32c(&id.0).to_be_bytes() })
    }
}

impl TopicIds {
    pub fn new(entries: impl Iterator<Item = Entry>) -> Self {
        Self(entries.take(TOPICS_MAX).map(|it| (it.name, it.id)).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, topic: Entry) -> bool {
        self.0.get(&topic.name) == Some(&topic.id)
    }

    pub fn has_other_id(&self, topic: Entry) -> bool {
        self.0.get(&topic.name).is_some_and(|id| *id != topic.id)
    }

    /// Whether another cluster has recorded this topic. Only a mirror and a restore keep a topic's id.
    pub fn has_original(&self, topic: Entry) -> bool {
        !self.contains(topic) && self.has_id(topic)
    }

    pub fn has_id(&self, topic: Entry) -> bool {
        self.0.values().any(|id| *id == topic.id)
    }

    /// Whether a recorded topic is none of these, under any name.
    pub fn has_more_than(&self, topics: &[Entry]) -> bool {
        self.0.values().any(|id| topics.iter().all(|it| it.id != *id))
    }

    pub fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(|(name, id)| [*name, *id]).flatten().collect()
    }

    pub fn decode(bytes: &[u8]) -> Self {
        let pairs = bytes.chunks_exact(2 * size_of::<Checksum>());
        Self(pairs.filter_map(|it| Some((*it.first_chunk()?, *it.last_chunk()?))).collect())
    }
}
