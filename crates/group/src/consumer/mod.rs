//! Consumer groups (KIP-848): the coordinator computes the assignment, and each member converges to it through its own
//! heartbeats, without waiting for the others.
//!
//! `state` holds the state from a group's records. Start reading at `heartbeat`, which handles a member's request.
//! `target` detects that the group needs a new assignment and computes it with an `assignor`, and `reconcile` moves the
//! member one step toward it. Members with the classic protocol follow the same path (`classic_members`), and
//! `migration` upgrades or downgrades a whole group.

mod assignor;
mod classic_members;
mod describe;
mod heartbeat;
mod membership;
mod migration;
mod offsets;
mod pattern;
mod reconcile;
mod state;
mod subscriptions;
mod target;

pub(crate) use offsets::MEMBER_EPOCHS_FROM;
pub(crate) use state::{ConsumerGroup, by_topic, target_value};

use crate::groups::{Group, Members};
use crate::record::Record;
use crate::timer::Timer;
use crate::{ClusterView, Groups};
use headwater_protocol::messages::group_record_keys::{ConsumerGroupKey, ConsumerGroupMemberKey};
use headwater_protocol::wire::Str;
use headwater_types::Now;
use std::collections::BTreeSet;

impl Groups {
    /// The consumer group of that name.
    fn consumer(&self, group_id: &str) -> Option<&ConsumerGroup> {
        match self.groups.get(group_id) {
            Some(Group { members: Members::Consumer(group), .. }) => Some(group),
            _ => None,
        }
    }

    fn consumer_mut(&mut self, group_id: &str) -> Option<&mut ConsumerGroup> {
        match self.groups.get_mut(group_id) {
            Some(Group { members: Members::Consumer(group), .. }) => Some(group),
            _ => None,
        }
    }

    /// Applies a consumer group record, and returns the record that undoes it.
    pub(crate) fn apply_consumer(&mut self, record: Record) -> Record {
        match record {
            Record::ConsumerGroupMetadata(key, value) => {
                let before =
                    self.update_consumer_group(&key.group_id, |group| group.put_metadata(value));
                Record::ConsumerGroupMetadata(key, before)
            }
            Record::ConsumerGroupPartitionMetadata(key, value) => {
                let before = self.update_consumer_group(&key.group_id, |group| {
                    group.put_partition_metadata(value)
                });
                Record::ConsumerGroupPartitionMetadata(key, before)
            }
            Record::ConsumerGroupMemberMetadata(key, value) => {
                let before = self.update_consumer_group(&key.group_id, |group| {
                    group.put_member(&key.member_id, value)
                });
                Record::ConsumerGroupMemberMetadata(key, before)
            }
            Record::ConsumerGroupTargetAssignmentMetadata(key, value) => {
                let before = self
                    .update_consumer_group(&key.group_id, |group| group.put_target_metadata(value));
                Record::ConsumerGroupTargetAssignmentMetadata(key, before)
            }
            Record::ConsumerGroupTargetAssignmentMember(key, value) => {
                let before = self.update_consumer_group(&key.group_id, |group| {
                    group.put_target(&key.member_id, value)
                });
                Record::ConsumerGroupTargetAssignmentMember(key, before)
            }
            Record::ConsumerGroupCurrentMemberAssignment(key, value) => {
                let before = self.update_consumer_group(&key.group_id, |group| {
                    group.put_current(&key.member_id, value)
                });
                Record::ConsumerGroupCurrentMemberAssignment(key, before)
            }
            Record::ConsumerGroupRegularExpression(key, value) => {
                let before = self.update_consumer_group(&key.group_id, |group| {
                    group.put_resolved(&key.regular_expression, value)
                });
                Record::ConsumerGroupRegularExpression(key, before)
            }
            other => other,
        }
    }

    /// Applies `change` to a consumer group. The group is created by its first record, and removed when its last record
    /// is deleted. If a classic group has the same id, a tombstone has no effect on it, but any other record replaces
    /// it. The classic group's own record is already deleted by then.
    fn update_consumer_group<T>(
        &mut self,
        group_id: &Str,
        change: impl FnOnce(&mut ConsumerGroup) -> Option<T>,
    ) -> Option<T> {
        let before = if let Members::Consumer(group) = &mut self.group_mut(group_id).members {
            let before = change(group);
            if group.has_no_records() {
                self.replace_members(group_id, Members::default());
            }
            before
        } else {
            let mut group = ConsumerGroup::default();
            let before = change(&mut group);
            if !group.has_no_records() {
                self.replace_members(group_id, Members::Consumer(group));
            }
            before
        };
        self.remove_if_unused(group_id);
        before
    }

    /// Starts the sessions of all members after loading.
    pub(crate) fn consumer_groups_loaded(&mut self, now: Now, cluster: &dyn ClusterView) {
        let ids: Vec<Str> = self.groups.keys().cloned().collect();
        for group_id in ids {
            self.restore_consumer_deadlines(now, cluster, &group_id);
        }
    }

    /// Handles a failed write: re-arms the deadlines of the members that the rollback restored, and makes the groups
    /// recheck their topics.
    pub(crate) fn consumer_groups_reverted(
        &mut self,
        now: Now,
        cluster: &dyn ClusterView,
        reverted: &[Record],
    ) {
        let ids: BTreeSet<&Str> = reverted.iter().filter_map(Record::consumer_group).collect();
        for group_id in ids {
            if let Some(group) = self.consumer_mut(group_id) {
                group.transient.request_metadata_refresh();
            }
            self.restore_consumer_deadlines(now, cluster, group_id);
        }
    }

    /// Notes that topics were created, deleted or expanded. Each group checks its topics at its next heartbeat, so that
    /// thousands of new topics cost no more than a few.
    pub(crate) fn consumer_groups_topics_changed(&mut self) {
        for group in self.groups.values_mut() {
            if let Members::Consumer(group) = &mut group.members {
                group.transient.request_metadata_refresh();
            }
        }
    }

    /// Schedules the group's timer for `at_ms` at the latest.
    fn schedule_consumer_timer(&mut self, group_id: &str, at_ms: u64) {
        let Some((group, _)) = self.groups.get_key_value(group_id) else { return };
        self.timers.schedule(Timer::Consumer { group: group.clone() }, at_ms);
    }
}

impl Record {
    /// The group id, if this is a consumer group record.
    fn consumer_group(&self) -> Option<&Str> {
        match self {
            Record::ConsumerGroupMetadata(key, _)
            | Record::ConsumerGroupPartitionMetadata(key, _)
            | Record::ConsumerGroupTargetAssignmentMetadata(key, _) => Some(&key.group_id),
            Record::ConsumerGroupMemberMetadata(key, _)
            | Record::ConsumerGroupTargetAssignmentMember(key, _)
            | Record::ConsumerGroupCurrentMemberAssignment(key, _) => Some(&key.group_id),
            Record::ConsumerGroupRegularExpression(key, _) => Some(&key.group_id),
            _ => None,
        }
    }
}

pub(crate) fn group_key(group_id: &Str) -> ConsumerGroupKey {
    ConsumerGroupKey { group_id: group_id.clone() }
}

pub(crate) fn member_key(group_id: &Str, member_id: &Str) -> ConsumerGroupMemberKey {
    ConsumerGroupMemberKey { group_id: group_id.clone(), member_id: member_id.clone() }
}
