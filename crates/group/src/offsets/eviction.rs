//! Deletes abandoned groups when the broker's memory is short.
//!
//! A group is abandoned if it has no members and all its offsets are idle, so Kafka would have deleted it already. The
//! broker chooses among the groups of all its partitions, and each group is checked again before its deletion.

use super::PendingOffsets;
use super::expiry::{PAUSE_MS, expiry_time};
use crate::groups::{Group, Members};
use crate::timer::Timer;
use crate::tombstones::TombstoneBatch;
use crate::{ClusterView, CoordinatorEvent, Event, Groups, Settings, Turn};
use headwater_protocol::wire::Str;
use headwater_types::Now;

/// A group that [`Notification::Evict`](crate::Notification::Evict) would delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbandonedGroup {
    /// The group id.
    pub id: Str,
    /// How long the group has had neither a member nor a commit, in ms.
    pub idle_ms: i64,
    /// Its estimated memory.
    pub bytes: usize,
}

impl Groups {
    /// The groups that have been unused for `offsets_retention_ms`, and still have offsets.
    pub fn abandoned(
        &self,
        now: Now,
        cluster: &dyn ClusterView,
    ) -> impl Iterator<Item = AbandonedGroup> {
        let (now, settings) = (expiry_time(now, cluster), cluster.settings());
        self.groups.iter().filter_map(move |(id, group)| {
            let idle_ms = group.abandoned_for_ms(now, settings)?;
            Some(AbandonedGroup { id: id.clone(), idle_ms, bytes: group.memory_bytes(id) })
        })
    }

    /// Deletes one batch of a group's offsets if it is abandoned, and the group with the last batch.
    pub(crate) fn evict(&mut self, turn: &mut Turn<'_>, group_id: Str) {
        let Some(group) = self.groups.get(&group_id) else { return };
        let now = expiry_time(turn.now, turn.world);
        let Some(idle_ms) = group.abandoned_for_ms(now, turn.world.settings()) else { return };
        let pending = PendingOffsets::of(turn, |id| id == &*group_id);
        if pending.partitions(&group_id).next().is_some() {
            return;
        }
        let mut batch = TombstoneBatch::default();
        group.find_expired(&group_id, |_, _, _| true, &pending, &mut batch);
        if batch.is_full() {
            let timer = Timer::Eviction { group: group_id.clone() };
            self.timers.schedule(timer, turn.now.deadline_after(PAUSE_MS));
        }
        for tombstone in batch.into_tombstones() {
            turn.emit(self, tombstone);
        }
        turn.effect(CoordinatorEvent::Group(Event::Evicted { group: group_id, idle_ms }));
    }
}

impl Group {
    fn abandoned_for_ms(&self, now: Now, settings: &Settings) -> Option<i64> {
        let is_joined =
            matches!(&self.members, Members::Classic(group) if group.issued_ids().next().is_some());
        if is_joined || !self.members.is_empty() {
            return None;
        }
        let mut used_ms = None;
        for (topic, _, offset) in self.offsets.iter() {
            if !self.is_idle(topic, offset, now, settings) {
                return None;
            }
            used_ms = used_ms.max(Some(self.last_used_ms(offset)));
        }
        Some(now.wall_ms.saturating_sub(used_ms?))
    }
}
