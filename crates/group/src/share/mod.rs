//! Share groups (KIP-932): their members, and the partitions whose state the share coordinator keeps.
//!
//! Start reading at `heartbeat`. Several members may read one partition, so nothing is revoked. A partition is assigned
//! only after its share state is initialised. The `changes` module asks the share coordinator to initialise, reset or
//! delete that state.

mod admin;
mod assignor;
mod changes;
mod heartbeat;
mod refusal;
mod state;

pub use changes::{Failures, StateChange, Step};
pub(crate) use state::ShareGroup;

use crate::api::Response;
use crate::copy::copy_str;
use crate::groups::GroupRef;
use crate::record::Record;
use crate::{ClusterView, Groups, Turn};
use changes::Change;
use headwater_coordinator::{Replies, Timers};
use headwater_protocol::wire::Str;
use headwater_types::{Now, TopicId};
use refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};

/// The share groups of one `__consumer_offsets` partition.
#[derive(Debug, Default)]
pub(crate) struct ShareGroups {
    groups: BTreeMap<Str, ShareGroup>,
    timers: Timers<Timer>,
    /// The share state changes in flight at the share coordinator, by `StateChange::number`.
    changes: BTreeMap<u64, Change>,
    next_change: u64,
    /// The value of `next_change` before the last input was handled. If that input's records are rolled back, all
    /// changes from this number on are cancelled.
    first_change_of_turn: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The session of a member of this group may have ended.
    Sessions(Str),
    /// This group still lists share state for a deleted topic, which must be cleaned up.
    DeletedTopics(Str),
    /// The share coordinator has not completed the `StateChange` with this number in time.
    Change(u64),
}

impl ShareGroups {
    pub fn get(&self, group_id: &str) -> Option<&ShareGroup> {
        self.groups.get(group_id)
    }

    /// Applies a record, and returns the record that undoes it.
    pub fn apply(&mut self, record: Record) -> Record {
        let Some(group_id) = record.share_group().map(|id| copy_str(id)) else { return record };
        let group = self.groups.entry(group_id.clone()).or_default();
        let undo = group.apply(record);
        if group.has_no_records() {
            self.groups.remove(&group_id);
        }
        undo
    }

    pub fn loaded(&mut self, now: Now, cluster: &dyn ClusterView) {
        let ids: Vec<Str> = self.groups.keys().cloned().collect();
        ids.iter().for_each(|group_id| self.begin_sessions(now, cluster, group_id));
    }

    /// Call this before handling each input. It saves the next change number, so that a rollback can cancel the state
    /// changes that the input starts.
    pub fn begin_turn(&mut self) {
        self.first_change_of_turn = self.next_change;
    }

    /// Makes each group recheck its topics at its next heartbeat.
    pub fn topics_changed(&mut self) {
        for group in self.groups.values_mut() {
            group.has_checked_topics = false;
        }
    }

    /// Schedules the removal of deleted topics from the groups' records.
    pub fn topics_deleted(&mut self, now: Now, topics: &[(TopicId, Str)]) {
        self.topics_changed();
        for (group_id, group) in &self.groups {
            let state_partitions = group.state_partitions().topics();
            if topics.iter().any(|(topic, _)| state_partitions.contains(topic)) {
                self.timers.schedule(Timer::DeletedTopics(group_id.clone()), now.monotonic_ms);
            }
        }
    }

    pub fn next_deadline_ms(&self) -> Option<u64> {
        self.timers.next_ms()
    }

    /// Handles the rollback of the records emitted for the last input.
    pub fn reverted(
        &mut self,
        now: Now,
        cluster: &dyn ClusterView,
        reverted: &[Record],
    ) -> Replies<Response> {
        let ids: BTreeSet<&Str> = reverted.iter().filter_map(Record::share_group).collect();
        for group_id in ids {
            if let Some(group) = self.groups.get_mut(group_id) {
                group.has_checked_topics = false;
            }
            self.begin_sessions(now, cluster, group_id);
        }
        self.cancel_changes_of_turn(now)
    }

    /// Starts the session timeout of each member that has no deadline yet, and sets the group's timer to the earliest
    /// deadline.
    fn begin_sessions(&mut self, now: Now, cluster: &dyn ClusterView, group_id: &str) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let end_ms = now.deadline_after(cluster.share_settings(group_id).session_timeout_ms.into());
        let ends = group.members.values_mut().map(|it| *it.session_end_ms.get_or_insert(end_ms));
        if let Some(first_ms) = ends.min() {
            self.timers.schedule(Timer::Sessions(copy_str(group_id)), first_ms);
        }
    }
}

impl Groups {
    /// Runs the due timers. Stops after the first one that emits records, because each tick writes only one batch.
    pub(crate) fn tick_share_groups(&mut self, turn: &mut Turn<'_>) {
        while turn.records() == 0
            && let Some(timer) = self.shares.timers.pop_due(turn.now.monotonic_ms)
        {
            match timer {
                Timer::Sessions(group_id) => self.expire_share_sessions(turn, &group_id),
                Timer::DeletedTopics(group_id) => {
                    self.update_state_partitions(turn, &group_id, |_| {})
                }
                Timer::Change(number) => self.time_out_change(turn, number),
            }
        }
    }

    /// Returns each share group's id, state (as Kafka names it) and member count.
    pub fn share_stats(&self) -> impl Iterator<Item = (&Str, &'static str, usize)> {
        let groups = self.shares.groups.iter().filter(|(id, _)| self.is_share_group(id));
        groups.map(|(id, group)| (id, group.state(), group.members.len()))
    }

    fn share_group(&self, group_id: &Str) -> Result<&ShareGroup, Refusal> {
        match self.find(group_id) {
            Some(GroupRef::Share(group)) => Ok(group),
            Some(_) => Err(Refusal::OtherKind(group_id.clone())),
            None => Err(Refusal::UnknownGroup(group_id.clone())),
        }
    }

    /// Returns the share group, or `None` if no group uses the id. An id with offset commits in an open transaction
    /// counts as used by another kind of group.
    fn share_group_or_free(
        &self,
        turn: &Turn<'_>,
        group_id: &Str,
    ) -> Result<Option<&ShareGroup>, Refusal> {
        let is_pending = || {
            let mut pending = turn.pending();
            pending.any(|it| matches!(it, Record::OffsetCommit(key, _) if key.group == *group_id))
        };
        match self.share_group(group_id) {
            Err(Refusal::UnknownGroup(id)) if is_pending() => Err(Refusal::OtherKind(id)),
            Err(Refusal::UnknownGroup(_)) => Ok(None),
            found => found.map(Some),
        }
    }
}

impl Record {
    /// The group id, if this is a share group record.
    pub(crate) fn share_group(&self) -> Option<&Str> {
        match self {
            Record::ShareGroupMetadata(key, _)
            | Record::ShareGroupTargetAssignmentMetadata(key, _)
            | Record::ShareGroupStatePartitionMetadata(key, _) => Some(&key.group_id),
            Record::ShareGroupMemberMetadata(key, _)
            | Record::ShareGroupTargetAssignmentMember(key, _)
            | Record::ShareGroupCurrentMemberAssignment(key, _) => Some(&key.group_id),
            _ => None,
        }
    }
}

impl ShareGroups {
    /// The estimated memory of all share groups.
    pub fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        self.groups.iter().map(|(id, group)| (&**id, group.memory_bytes(id)))
    }
}
