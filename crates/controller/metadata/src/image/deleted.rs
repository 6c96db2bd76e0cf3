//! The ids of the most recently deleted topics.

use crate::limits::DELETED_TOPICS_KEPT;
use headwater_types::TopicId;
use rpds::{QueueSync, RedBlackTreeSetSync};

/// The ids of the last [`DELETED_TOPICS_KEPT`] deleted topics. They let a broker that missed a deletion confirm that
/// the topic was deleted.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct DeletedTopics {
    oldest_first: QueueSync<TopicId>,
    ids: RedBlackTreeSetSync<TopicId>,
}

impl DeletedTopics {
    pub fn contains(&self, id: TopicId) -> bool {
        self.ids.contains(&id)
    }

    pub fn oldest_first(&self) -> impl Iterator<Item = TopicId> {
        self.oldest_first.iter().copied()
    }

    pub fn insert(&mut self, id: TopicId) {
        if self.contains(id) {
            return;
        }
        self.ids.insert_mut(id);
        self.oldest_first.enqueue_mut(id);
        if let Some(oldest) =
            self.oldest_first.peek().filter(|_| self.ids.size() > DELETED_TOPICS_KEPT)
        {
            self.ids.remove_mut(oldest);
            self.oldest_first.dequeue_mut();
        }
    }

    /// Forgets that a topic was deleted. Used when an operator brings the topic back by adopting its directories.
    pub fn remove(&mut self, id: TopicId) {
        if self.ids.remove_mut(&id) {
            self.oldest_first = self.oldest_first().filter(|other| *other != id).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> TopicId {
        headwater_types::Uuid(u128::try_from(number).unwrap().to_be_bytes())
    }

    #[test]
    fn the_oldest_id_is_evicted_first() {
        let mut deleted = DeletedTopics::default();
        (0..=DELETED_TOPICS_KEPT).chain([5]).for_each(|number| deleted.insert(id(number)));
        assert!(!deleted.contains(id(0)) && deleted.contains(id(1)));
        deleted.remove(id(2));
        assert!(!deleted.contains(id(2)));
        let expected = [1].into_iter().chain(3..=DELETED_TOPICS_KEPT).map(id);
        assert!(deleted.oldest_first().eq(expected));
    }
}
