//! The part of the image that describes mirrors.

use super::Image;
use crate::extension::{Cut, Mirror, MirrorTopic, Record, TopicCuts};
use headwater_types::TopicId;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Mirrors {
    pub all: RedBlackTreeMapSync<String, Mirror>,
    /// The mirrored topics by name. A deleted topic's entry stays as long as its mirror exists, so that the mirror does
    /// not copy the topic again.
    pub topics: RedBlackTreeMapSync<String, MirrorTopic>,
    /// The keys of the ACLs and quotas that each mirror has copied. No set is empty.
    marks: RedBlackTreeMapSync<String, RedBlackTreeSetSync<String>>,
    pub early_producer_ids_end: i64,
    /// The cuts by topic id. They outlive the mirror, and are removed with their topic.
    pub cuts: RedBlackTreeMapSync<TopicId, TopicCuts>,
}

impl Mirrors {
    pub fn remove(&mut self, name: &str) {
        self.all.remove_mut(name);
        self.marks.remove_mut(name);
    }

    pub fn mark(&mut self, mirror: String, key: String, is_set: bool) {
        let mut keys = self.marks.get(&mirror).cloned().unwrap_or_default();
        if is_set {
            keys.insert_mut(key);
        } else {
            keys.remove_mut(&key);
        }
        if keys.is_empty() {
            self.marks.remove_mut(&mirror);
        } else {
            self.marks.insert_mut(mirror, keys);
        }
    }

    pub fn add_cut(&mut self, cut: Cut) {
        let topic = cut.partition.topic;
        let mut cuts = self.cuts.get(&topic).cloned().unwrap_or_default();
        cuts.push(cut);
        self.cuts.insert_mut(topic, cuts);
    }

    pub fn to_records(&self) -> impl Iterator<Item = Record> {
        let Self { all, topics, marks, early_producer_ids_end: end, cuts } = self;
        let marks = marks.iter().flat_map(|(mirror, keys)| {
            keys.iter().map(move |key| Record::MirrorMark {
                mirror: mirror.clone(),
                key: key.clone(),
                is_set: true,
            })
        });
        let mirrors = all.values().cloned().map(Record::Mirror);
        let topics = topics.values().cloned().map(Record::MirrorTopic);
        mirrors
            .chain(topics)
            .chain(marks)
            .chain(cuts.values().flat_map(TopicCuts::iter).cloned().map(Record::Cut))
            .chain((*end > 0).then_some(Record::EarlyProducerIds(*end)))
    }
}

impl Image {
    pub fn mirror(&self, name: &str) -> Option<&Mirror> {
        self.extensions.mirrors.all.get(name)
    }

    /// All mirrors, sorted by name.
    pub fn mirrors(&self) -> impl ExactSizeIterator<Item = &Mirror> {
        self.extensions.mirrors.all.values()
    }

    /// Returns a topic's mirroring entry, or `None` if the topic was never mirrored or no longer exists.
    pub fn mirror_topic(&self, name: &str) -> Option<&MirrorTopic> {
        self.mirror_entry(name).filter(|entry| self.topic(entry.id).is_some())
    }

    /// Like `mirror_topic`, by the local topic id.
    pub fn mirror_topic_by_id(&self, id: TopicId) -> Option<&MirrorTopic> {
        self.mirror_topic(&self.topic(id)?.name)
    }

    /// The entry for a topic name, even if the topic was deleted after mirroring stopped.
    pub fn mirror_entry(&self, name: &str) -> Option<&MirrorTopic> {
        self.extensions.mirrors.topics.get(name)
    }

    /// The entries of all mirrored topics, including deleted ones, sorted by name.
    pub fn mirror_entries(&self) -> impl Iterator<Item = &MirrorTopic> {
        self.extensions.mirrors.topics.values()
    }

    /// A mirror's topics that still exist in this cluster, ordered by name.
    pub fn topics_of_mirror<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = &'a MirrorTopic> {
        self.mirror_entries()
            .filter(move |one| one.mirror == mirror && self.topic(one.id).is_some())
    }

    /// The keys of the ACLs and quotas that a mirror has copied.
    pub fn mirror_marks(&self, mirror: &str) -> impl Iterator<Item = &str> + use<'_> {
        let keys = self.extensions.mirrors.marks.get(mirror);
        keys.into_iter().flat_map(|keys| keys.iter()).map(String::as_str)
    }

    /// A topic's recorded cuts, or `None` if it has none.
    pub fn cuts(&self, topic: TopicId) -> Option<&TopicCuts> {
        self.extensions.mirrors.cuts.get(&topic)
    }

    /// Producer ids below this value were assigned before the first mirror was created, so a source cluster may have
    /// used them too.
    pub fn early_producer_ids_end(&self) -> i64 {
        self.extensions.mirrors.early_producer_ids_end
    }
}
