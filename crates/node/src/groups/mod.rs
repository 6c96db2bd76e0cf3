//! This broker as the coordinator of groups.
//!
//! A group belongs to the partition of `__consumer_offsets` that its id falls upon, and is coordinated
//! by whoever leads that. [`GroupCoordinator`] holds a [`Hosted`] machine for each partition led here
//! and follows the metadata; a request finds its way there by [`ask`], and waits as a parked one for
//! the answer. What must happen later (a timer, the end of loading, a commit) comes in through one
//! method, [`GroupCoordinator::attend`], because an [`Effect::Attend`] had asked for it.

mod ask;
mod hosted;
mod loading;
mod placement;
mod status;
mod world;

pub(crate) use ask::{answer_to, ask, ask_about, ask_each, ask_until};
pub(crate) use hosted::Hosted;
pub use placement::{OFFSETS_TOPIC, coordinator_of};
pub(crate) use placement::{offsets_topic, partition_of};
pub use status::{GroupStatus, GroupStatuses, OffsetStatus};
pub(crate) use world::settings;

use crate::facts::Facts;
use crate::node::{Node, View};
use crate::outbox::{Effect, Outbox};

use arc_swap::ArcSwap;
use headwater_group::News;
use headwater_metadata::image::{Delta, TopicImage};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, Now, SplitMix64, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The groups coordinated by this broker.
pub(crate) struct GroupCoordinator {
    /// The partitions of the offsets topic led here, by number.
    hosted: ArcSwap<BTreeMap<i32, Arc<Hosted>>>,
    facts: Arc<Facts>,
    /// Makes ids that were never given before: drawn at the start, then counted.
    seed: u64,
    count: AtomicU64,
}

impl GroupCoordinator {
    pub fn new(seed: u64, facts: Arc<Facts>) -> Self {
        Self { hosted: ArcSwap::default(), facts, seed, count: AtomicU64::new(0) }
    }

    /// The groups of a partition of the offsets topic.
    ///
    /// # Errors
    /// The code for a partition that is not led here.
    pub fn hosted(&self, partition: i32) -> Result<Arc<Hosted>, ErrorCode> {
        self.hosted.load().get(&partition).map(Arc::clone).ok_or(ErrorCode::NotCoordinator)
    }

    /// All partitions that are coordinated here.
    pub fn all(&self) -> Vec<Arc<Hosted>> {
        self.hosted.load().values().map(Arc::clone).collect()
    }

    /// Bits that no request was given before, and that nobody can guess from those of another.
    pub fn fresh_id(&self) -> Uuid {
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        let half = |salt: u64| {
            u128::from(SplitMix64::mix(self.seed ^ SplitMix64::mix(count.wrapping_add(salt))))
        };
        Uuid(((half(0) << 64) | half(1 << 63)).to_be_bytes())
    }

    /// Something is due at one partition.
    pub fn attend(&self, node: &Node, partition: i32, now: Now, out: &mut Outbox) {
        // It may be led elsewhere by now.
        if let Some(hosted) = self.hosted.load().get(&partition) {
            hosted.attend(node, now, out);
        }
    }

    /// The partitions whose groups have timers that have ended.
    pub fn due(&self, now: Now) -> Vec<i32> {
        let hosted = self.hosted.load();
        hosted.iter().filter(|(_, hosted)| hosted.is_due(now)).map(|(index, _)| *index).collect()
    }

    /// The metadata has changed: coordinates what is led here since, gives up what is not, and tells
    /// the groups what has become of topics. The caller applies one image after the other.
    pub fn follow(&self, me: BrokerId, view: &View, delta: &Delta, out: &mut Outbox) {
        let is_ours = |topic: &Arc<TopicImage>| &*topic.name == OFFSETS_TOPIC;
        let changed = delta.topics_changed.iter().map(|change| &change.new);
        let touched = delta.topics_created.iter().chain(&delta.topics_deleted).chain(changed);
        if touched.into_iter().any(is_ours) {
            self.take_up_what_is_led(me, view, out);
        }
        let news = news(delta);
        if news.is_empty() {
            return;
        }
        for hosted in self.hosted.load().values() {
            hosted.tell(&news, out);
        }
    }

    fn take_up_what_is_led(&self, me: BrokerId, view: &View, out: &mut Outbox) {
        let before = self.hosted.load_full();
        let mut after = BTreeMap::new();
        let topic = view.image.topic_named(OFFSETS_TOPIC);
        for (index, image) in topic.iter().flat_map(|topic| topic.partitions()) {
            let held = topic.and_then(|topic| view.partition(topic.id, index.0));
            let Some(partition) = held.filter(|_| image.leader == Some(me)) else { continue };
            let known = before.get(&index.0);
            let same = known.filter(|known| known.is_of(partition, image.leader_epoch));
            let hosted = same.map_or_else(
                || {
                    let facts = Arc::clone(&self.facts);
                    Arc::new(Hosted::new(Arc::clone(partition), image.leader_epoch, facts))
                },
                Arc::clone,
            );
            if same.is_none() {
                out.push(Effect::Attend { partition: index.0, at_ms: None });
            }
            after.insert(index.0, hosted);
        }
        // Before anybody can find the new ones: these read all that the old ones have written.
        for (index, hosted) in &*before {
            if after.get(index).is_none_or(|new| !Arc::ptr_eq(new, hosted)) {
                hosted.leave(out);
            }
        }
        self.hosted.store(Arc::new(after));
    }
}

/// What groups want to know of a change.
fn news(delta: &Delta) -> Vec<News> {
    let deleted = delta.topics_deleted.iter().map(|topic| (topic.id, Str::from(&*topic.name)));
    let deleted: Vec<_> = deleted.collect();
    let grown = |old: &TopicImage, new: &TopicImage| old.partition_count() != new.partition_count();
    let changed = !delta.topics_created.is_empty()
        || !deleted.is_empty()
        || delta.topics_changed.iter().any(|change| grown(&change.old, &change.new));
    let mut news = Vec::new();
    if !deleted.is_empty() {
        news.push(News::TopicsDeleted(deleted));
    }
    if changed {
        news.push(News::TopicsChanged);
    }
    news
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn fresh_ids_are_never_the_same() {
        let coordinator = |seed| GroupCoordinator::new(seed, Arc::default());
        let (one, other) = (coordinator(1), coordinator(2));
        let ids: BTreeSet<_> =
            (0..1_000).flat_map(|_| [one.fresh_id(), other.fresh_id()]).collect();
        assert_eq!(ids.len(), 2_000);
    }
}
