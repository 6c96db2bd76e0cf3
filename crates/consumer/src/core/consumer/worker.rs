//! Calls that only the worker loop makes.

use super::Consumer;
use crate::core::{ConsumerError, Fetched, Next, TopicPartition};
use headwater_types::BrokerId;

impl Consumer {
    /// From now on, commits list the finished records, and each partition has its share of the fetched bytes.
    pub(crate) fn begin_work(&mut self) {
        self.fetcher.is_worker = true;
    }

    pub(crate) fn poll_interval_max_ms(&self) -> u64 {
        self.settings.poll_interval_max_ms
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.positions.len()
    }

    /// The next records. Unlike [`Consumer::take_next`], it serves the partitions that stay during a revocation. A
    /// partition's turn ends when it has `turn_records_max` unfinished records.
    pub(crate) fn take_records(&mut self, now_ms: u64, turn_records_max: usize) -> Next {
        self.mark_processed();
        self.polled_ms = now_ms;
        if self.ownership.blocks_records() {
            return Next::Nothing;
        }
        match self.fetcher.next_in_turn(now_ms, turn_records_max, &mut self.positions) {
            Some((broker, fetched)) => Next::Records(broker, fetched),
            None if self.reads_nothing() => Next::Error(ConsumerError::NothingToRead),
            None => Next::Nothing,
        }
    }

    /// Takes back the unread result of [`Consumer::take_records`], and serves no more of its partition until
    /// [`Consumer::reopen`].
    pub(crate) fn put_back_full(&mut self, broker: BrokerId, fetched: Box<Fetched>) {
        if let Some(assigned) = self.positions.get_mut(fetched.source()) {
            assigned.buffer.is_full = true;
        }
        self.fetcher.put_back(broker, fetched);
    }

    pub(crate) fn reopen(&mut self, partition: &TopicPartition) {
        if let Some(assigned) = self.positions.get_mut(partition) {
            (assigned.buffer.is_full, assigned.buffer.is_evicted) = (false, false);
        }
    }

    /// How many more records of the partition fit into its list of finished records.
    pub(crate) fn list_room(&self, partition: &TopicPartition) -> usize {
        let listed = self.positions.get(partition).filter(|it| self.has_lists(it.topic_id));
        let room = listed.and_then(|assigned| {
            let span = assigned.committable()?.offset..assigned.next?.offset;
            let chars_max = self.commits.metadata_chars_max();
            Some(assigned.finished.room(chars_max, span, assigned.in_progress.held.len()))
        });
        room.unwrap_or(usize::MAX)
    }

    /// Whether the partition's next owner will learn of each finished record. An application that has never committed
    /// may store one offset for each partition elsewhere.
    pub(crate) fn can_leave_gaps(&self, partition: &TopicPartition) -> bool {
        let Some(assigned) = self.positions.get(partition) else { return true };
        let chars_max = self.commits.metadata_chars_max();
        let is_listed = || assigned.commit(partition, true, chars_max).is_some_and(|it| it.1);
        self.has_lists(assigned.topic_id) && is_listed()
    }

    /// A list needs the topic's id, which Apache Kafka confirms from version 3.1 on.
    fn has_lists(&self, topic_id: Option<headwater_types::TopicId>) -> bool {
        let commits = self.is_auto_commit_enabled() || self.has_committed;
        commits && self.settings.group.is_some() && topic_id.is_some()
    }
}
