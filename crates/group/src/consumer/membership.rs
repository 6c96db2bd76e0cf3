//! Handles consumer group members that leave, are replaced, or time out.

use super::reconcile::{CurrentAssignment, MemberState, PartitionEpochs};
use super::state::{current_value, target_value};
use super::{ConsumerGroup, group_key, member_key};
use crate::deadlines::Deadlines;
use crate::event::CoordinatorEvent;
use crate::instances::STATIC_LEAVE_EPOCH;
use crate::record::Record;
use crate::tombstones::TombstoneBatch;
use crate::{ClusterView, Event, Groups, Turn};
use headwater_protocol::messages::group_record_keys::ConsumerGroupRegularExpressionKey;
use headwater_protocol::wire::Str;
use headwater_types::Now;
use std::collections::BTreeSet;

impl Groups {
    /// Removes members from a group, and reassigns their partitions.
    pub(super) fn remove_members(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        members: &BTreeSet<Str>,
    ) {
        self.remove_members_or_downgrade(turn, group_id, members);
        self.update_target_assignment(turn, group_id);
    }

    /// Removes members from a consumer group. If only classic protocol members are left, the group is downgraded to a
    /// classic group.
    fn remove_members_or_downgrade(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        members: &BTreeSet<Str>,
    ) {
        if members.is_empty() {
            return;
        }
        if self.should_downgrade(turn, group_id, members) {
            self.downgrade(turn, group_id, members);
            return;
        }
        for member_id in members {
            self.emit_member_tombstones(turn, group_id, member_id);
        }
        self.delete_unused_expressions(turn, group_id);
        self.members_changed(turn, group_id);
    }

    fn emit_member_tombstones(&mut self, turn: &mut Turn<'_>, group_id: &Str, member_id: &Str) {
        for tombstone in member_tombstones(group_id, member_id) {
            turn.emit(self, tombstone);
        }
    }

    pub(super) fn delete_unused_expressions(&mut self, turn: &mut Turn<'_>, group_id: &Str) {
        let Some(group) = self.consumer(group_id) else { return };
        let unused: Vec<Str> = group.unused_expressions().cloned().collect();
        for regular_expression in unused {
            let group_id = group_id.clone();
            let key = ConsumerGroupRegularExpressionKey { group_id, regular_expression };
            turn.emit(self, Record::ConsumerGroupRegularExpression(key, None));
        }
    }

    /// Restores the assignment of a returning static member, which may have a new member id.
    pub(super) fn replace_member(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        former_id: &Str,
        member_id: &Str,
    ) {
        let former = self.consumer(group_id).and_then(|group| group.member(former_id)).cloned();
        let Some(former) = former else { return };
        let current = CurrentAssignment { epoch: 0, previous_epoch: 0, ..former.current().clone() };
        let key = || member_key(group_id, member_id);
        if former_id != member_id {
            self.emit_member_tombstones(turn, group_id, former_id);
            let metadata = former.metadata().cloned();
            turn.emit(self, Record::ConsumerGroupMemberMetadata(key(), metadata));
            let target = Some(target_value(former.target()));
            turn.emit(self, Record::ConsumerGroupTargetAssignmentMember(key(), target));
        }
        let current = Some(current_value(&current));
        turn.emit(self, Record::ConsumerGroupCurrentMemberAssignment(key(), current));
    }

    /// Handles a static member that leaves temporarily. Its partitions stay reserved until its session expires.
    pub(super) fn leave_temporarily(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        member_id: &Str,
    ) {
        let Some(member) = self.consumer(group_id).and_then(|group| group.member(member_id)) else {
            return;
        };
        let assigned = member.current().assigned.keys().map(|&partition| (partition, 0)).collect();
        let current = CurrentAssignment {
            epoch: STATIC_LEAVE_EPOCH,
            assigned,
            revoking: PartitionEpochs::new(),
            ..member.current().clone()
        };
        let value = Some(current_value(&current));
        let key = member_key(group_id, member_id);
        turn.emit(self, Record::ConsumerGroupCurrentMemberAssignment(key, value));
        self.set_deadlines(group_id, member_id, |it| it.revoke_ms = None);
    }

    /// Updates a member's deadlines and the group's timer.
    pub(super) fn set_deadlines(
        &mut self,
        group_id: &Str,
        member_id: &Str,
        change: impl FnOnce(&mut Deadlines),
    ) {
        let group = self.consumer_mut(group_id);
        let Some(deadlines) = group.and_then(|group| group.deadlines_mut(member_id)) else {
            return;
        };
        change(deadlines);
        if let Some(first_ms) = deadlines.first_ms() {
            self.schedule_consumer_timer(group_id, first_ms);
        }
    }

    /// Handles the group's timer: removes members that missed a deadline, and computes a delayed target assignment.
    pub(crate) fn handle_consumer_timer(&mut self, turn: &mut Turn<'_>, group_id: &Str) {
        let Some(group) = self.consumer(group_id) else { return };
        let now_ms = turn.now.monotonic_ms;
        let mut late = group
            .members()
            .filter_map(|(id, member, _)| Some((id, member.deadlines.missed(now_ms)?)))
            .peekable();
        let (mut batch, mut gone) = (TombstoneBatch::default(), BTreeSet::new());
        while !batch.is_full()
            && let Some((id, removal)) = late.next()
        {
            batch.extend(member_tombstones(group_id, id));
            gone.insert(id.clone());
            let (group, member) = (group_id.clone(), id.clone());
            turn.report(CoordinatorEvent::Group(Event::MemberRemoved { group, member, removal }));
        }
        let are_all = late.peek().is_none();
        drop(late);
        self.remove_members_or_downgrade(turn, group_id, &gone);
        // Assign only after all expired members are removed, so that none of them gets partitions.
        if are_all {
            self.update_target_assignment(turn, group_id);
        }

        let Some(group) = self.consumer(group_id) else { return };
        let next = group.members().filter_map(|(_, member, _)| member.deadlines.first_ms()).min();
        if let Some(next_ms) = next {
            self.schedule_consumer_timer(group_id, next_ms);
        }
    }

    /// Sets new deadlines for the members that have none. Called after loading and after a failed write.
    pub(crate) fn restore_consumer_deadlines(
        &mut self,
        now: Now,
        cluster: &dyn ClusterView,
        group_id: &Str,
    ) {
        let settings = cluster.group_settings(group_id);
        let session_ms = settings
            .consumer_session_timeout_ms
            .unwrap_or(cluster.settings().group_consumer_session_timeout_ms);
        let Some(group) = self.consumer(group_id) else { return };
        let unarmed =
            group.members().filter(|(_, member, _)| member.deadlines.session_ms.is_none());
        let deadlines: Vec<(Str, Deadlines)> = unarmed
            .map(|(id, member, metadata)| {
                let session_ms = member.classic().map_or(session_ms, |it| it.session_timeout_ms);
                let revokes = member.current().state == MemberState::UnrevokedPartitions
                    && member.classic().is_none();
                let deadlines = Deadlines {
                    session_ms: Some(now.deadline_after(session_ms.into())),
                    revoke_ms: revokes
                        .then(|| now.deadline_after(metadata.rebalance_timeout_ms.into())),
                    ..Default::default()
                };
                (id.clone(), deadlines)
            })
            .collect();
        for (member_id, deadlines) in deadlines {
            self.set_deadlines(group_id, &member_id, |it| *it = deadlines);
        }
    }
}

/// The tombstones for a member, in Kafka's order.
fn member_tombstones(group_id: &Str, member_id: &Str) -> [Record; 3] {
    let key = || member_key(group_id, member_id);
    [
        Record::ConsumerGroupCurrentMemberAssignment(key(), None),
        Record::ConsumerGroupTargetAssignmentMember(key(), None),
        Record::ConsumerGroupMemberMetadata(key(), None),
    ]
}

impl ConsumerGroup {
    /// The tombstones for the group, in Kafka's order.
    pub(crate) fn tombstones(&self, group_id: &Str) -> Vec<Record> {
        let keys = || self.member_ids().map(|id| member_key(group_id, id));
        let currents = keys().map(|key| Record::ConsumerGroupCurrentMemberAssignment(key, None));
        let targets = keys().map(|key| Record::ConsumerGroupTargetAssignmentMember(key, None));
        let metadata = keys().map(|key| Record::ConsumerGroupMemberMetadata(key, None));
        let expressions = self.resolved_expressions().map(|regular_expression| {
            let (group_id, regular_expression) = (group_id.clone(), regular_expression.clone());
            let key = ConsumerGroupRegularExpressionKey { group_id, regular_expression };
            Record::ConsumerGroupRegularExpression(key, None)
        });
        let mut records: Vec<Record> = currents.chain(targets).collect();
        records.push(Record::ConsumerGroupTargetAssignmentMetadata(group_key(group_id), None));
        records.extend(metadata.chain(expressions));
        if self.has_partition_metadata() {
            records.push(Record::ConsumerGroupPartitionMetadata(group_key(group_id), None));
        }
        records.push(Record::ConsumerGroupMetadata(group_key(group_id), None));
        records
    }
}
