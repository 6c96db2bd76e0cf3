//! Expires unused offsets, and deletes an empty group once its last offset is gone (KIP-211).
//!
//! An offset is *idle* once its group has not used it for the retention time. With `offsets_follow_log_start`, an idle
//! offset stays until its partition's log start is beyond it, or its topic is gone. An unknown log start keeps it.

use super::{CommittedOffset, PendingOffsets};
use crate::groups::{Group, Members};
use crate::record::Record;
use crate::timer::Timer;
use crate::tombstones::TombstoneBatch;
use crate::{ClusterView, Groups, Settings, Turn};
use headwater_protocol::wire::Str;
use headwater_types::{Now, PartitionIndex, TopicId, TopicPartition, Uuid};
use std::ops::Bound;

/// The pause before a scan resumes after a full [`TombstoneBatch`], in ms.
pub(super) const PAUSE_MS: i64 = 10;

/// The pause between two scans for offsets of deleted topics, in ms. It limits wasted scans while the log rejects
/// appends.
const DELETED_TOPICS_PAUSE_MS: i64 = 100;

/// `now`, with the wall time by which offsets expire. It is no stamp.
pub(super) fn expiry_time(now: Now, cluster: &dyn ClusterView) -> Now {
    Now { wall_ms: cluster.expiry_ms(now, cluster.settings().offsets_retention_ms), ..now }
}

impl Groups {
    /// Sets the timer for the next expiry scan.
    pub(crate) fn schedule_expiry(&mut self, now: Now, delay_ms: i64) {
        self.timers.schedule(Timer::Expiry, now.deadline_after(delay_ms));
    }

    /// Removes expired offsets, one batch at a time.
    pub(crate) fn expire_offsets(&mut self, turn: &mut Turn<'_>) {
        let (settings, now) = (turn.world.settings(), expiry_time(turn.now, turn.world));
        let (mut batch, pending) = (TombstoneBatch::default(), PendingOffsets::of(turn, |_| true));
        let from = self.expiry_cursor.take().unwrap_or(Bound::Unbounded);
        for (group_id, group) in self.groups.range::<Str, _>((from.as_ref(), Bound::Unbounded)) {
            let is_expired = |topic: &Str, partition, offset: &CommittedOffset| {
                group.is_idle(topic, offset, now, settings)
                    && (!settings.offsets_follow_log_start
                        || self.is_record_gone(turn.world, topic, partition, offset))
            };
            group.find_expired(group_id, is_expired, &pending, &mut batch);
            if batch.is_full() {
                self.expiry_cursor = Some(Bound::Included(group_id.clone()));
                break;
            }
        }
        let delay_ms = match self.expiry_cursor {
            Some(_) => PAUSE_MS,
            None => {
                self.log_starts.clear();
                settings.offsets_retention_check_interval_ms.max(1)
            }
        };
        self.schedule_expiry(turn.now, delay_ms);
        for tombstone in batch.into_tombstones() {
            turn.emit(self, tombstone);
        }
    }

    /// Whether it is certain that no log has the position that an offset names.
    fn is_record_gone(
        &self,
        cluster: &dyn ClusterView,
        topic: &str,
        partition: i32,
        offset: &CommittedOffset,
    ) -> bool {
        match offset.partition(cluster, topic, partition) {
            Some(id) => self.log_starts.get(&id).is_some_and(|start| *start > offset.offset),
            None => true,
        }
    }

    /// The idle offsets, which expire once [`Notification::LogStarts`](crate::Notification::LogStarts) reports a start
    /// beyond them.
    pub fn idle_offsets(&self, now: Now, cluster: &dyn ClusterView) -> Vec<(TopicPartition, i64)> {
        let (now, mut idle) = (expiry_time(now, cluster), Vec::new());
        for group in self.groups.values() {
            for (topic, partition, offset) in group.offsets.iter() {
                if group.is_idle(topic, offset, now, cluster.settings())
                    && let Some(id) = offset.partition(cluster, topic, partition)
                {
                    idle.push((id, offset.offset));
                }
            }
        }
        idle
    }

    /// After a failed append, makes a running offset expiry scan skip the group at which it stopped, because the same
    /// write would fail again. The next periodic scan revisits that group.
    pub(crate) fn skip_failed_expiry(&mut self) {
        if let Some(Bound::Included(group_id)) = self.expiry_cursor.take() {
            self.expiry_cursor = Some(Bound::Excluded(group_id));
        }
    }

    /// Schedules the removal of the offsets of deleted topics for the next tick.
    pub(crate) fn topics_deleted(&mut self, now: Now, deleted: Vec<(TopicId, Str)>) {
        for (id, name) in deleted {
            self.deleted_topics.entry(name).or_default().insert(id);
        }
        self.timers.schedule(Timer::DeletedTopics, now.deadline_after(0));
    }

    /// Writes one batch of tombstones for the offsets of deleted topics. The scan repeats until it finds no such
    /// offsets, which also retries a failed append.
    pub(crate) fn remove_deleted_topic_offsets(&mut self, turn: &mut Turn<'_>) {
        let deleted = &self.deleted_topics;
        let is_gone = |topic: &str, id: TopicId| {
            deleted.get(topic).is_some_and(|ids| id == Uuid::ZERO || ids.contains(&id))
        };
        let committed = self.groups.iter().flat_map(|(group_id, group)| {
            let topics =
                group.offsets.topics.iter().filter(|(topic, _)| deleted.contains_key(*topic));
            topics.flat_map(move |(topic, partitions)| {
                let gone =
                    partitions.iter().filter(move |(_, offset)| is_gone(topic, offset.topic_id));
                gone.map(move |(partition, _)| Self::offset_tombstone(group_id, topic, *partition))
            })
        });
        // Also delete the pending offsets in open transactions. Once committed, they would apply to a recreated topic
        // of the same name.
        let pending = turn.pending().filter_map(|record| match record {
            Record::OffsetCommit(key, Some(value)) if is_gone(&key.topic, value.topic_id) => {
                Some(Self::offset_tombstone(&key.group, &key.topic, key.partition))
            }
            _ => None,
        });
        let mut tombstones = committed.chain(pending);
        let mut batch = TombstoneBatch::default();
        while !batch.is_full()
            && let Some(tombstone) = tombstones.next()
        {
            batch.push(tombstone);
        }
        drop(tombstones);
        let tombstones = batch.into_tombstones();
        if tombstones.is_empty() {
            self.deleted_topics.clear();
            return;
        }
        self.timers
            .schedule(Timer::DeletedTopics, turn.now.deadline_after(DELETED_TOPICS_PAUSE_MS));
        for tombstone in tombstones {
            turn.emit(self, tombstone);
        }
    }
}

impl CommittedOffset {
    /// The partition of this offset, or `None` if it no longer exists.
    fn partition(
        &self,
        cluster: &dyn ClusterView,
        name: &str,
        index: i32,
    ) -> Option<TopicPartition> {
        let topic = cluster.topic(name)?;
        if self.has_other_topic_id(topic.id) || !(0..topic.partitions).contains(&index) {
            return None;
        }
        Some(TopicPartition { topic: topic.id, partition: PartitionIndex(index) })
    }
}

impl Group {
    /// Whether the group has not used an offset for its retention time.
    pub(super) fn is_idle(
        &self,
        topic: &str,
        offset: &CommittedOffset,
        now: Now,
        settings: &Settings,
    ) -> bool {
        let Some(start_ms) = self.members.retention_start_ms(offset.committed_ms) else {
            return false;
        };
        let now_ms = now.wall_ms;
        let has_lasted =
            |since_ms: i64| now_ms.saturating_sub(since_ms) >= settings.offsets_retention_ms;
        let is_due = if settings.offsets_follow_log_start {
            // A client's own retention can only extend the broker's.
            has_lasted(self.last_used_ms(offset)) && now_ms >= offset.expires_ms
        } else if offset.expires_ms == -1 {
            has_lasted(start_ms)
        } else {
            now_ms >= offset.expires_ms
        };
        is_due && !self.members.is_subscribed_to(topic)
    }

    /// The time of an offset's commit, or the time at which the group became empty, whichever is later.
    pub(super) fn last_used_ms(&self, offset: &CommittedOffset) -> i64 {
        let committed_ms = offset.committed_ms;
        match &self.members {
            Members::Classic(group) => {
                committed_ms.max(group.retention_start_ms(committed_ms).unwrap_or(committed_ms))
            }
            members if members.is_empty() => committed_ms.max(self.epoch_changed_ms),
            Members::Consumer(_) | Members::Streams(_) => committed_ms,
        }
    }

    /// Adds tombstones for the group's expired offsets to `batch`, and for the group itself if it has no members or
    /// offsets left.
    pub(super) fn find_expired(
        &self,
        group_id: &Str,
        is_expired: impl Fn(&Str, i32, &CommittedOffset) -> bool,
        pending: &PendingOffsets<'_>,
        batch: &mut TombstoneBatch,
    ) {
        // Keep partitions that have an offset in an open transaction, because a tombstone would remove that offset too
        // (KAFKA-19163).
        let mut left = pending.partitions(group_id).next().is_some();
        for (topic, partition, offset) in self.offsets.iter() {
            if batch.is_full() {
                return;
            }
            if !is_expired(topic, partition, offset) || pending.has(group_id, topic, partition) {
                left = true;
            } else {
                batch.push(Groups::offset_tombstone(group_id, topic, partition));
            }
        }
        if !left && self.members.is_empty() {
            batch.extend(self.members.tombstones(group_id));
        }
    }
}
