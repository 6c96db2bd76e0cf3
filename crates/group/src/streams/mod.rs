//! Streams groups (KIP-1071): the members of a Kafka Streams application share its tasks, and the coordinator assigns them.
//!
//! A task is a pair of a subtopology and a partition index. Start reading at `heartbeat`. `topology` derives the tasks
//! and internal topics, `assignor` computes the target assignment, and `reconcile` moves a member one step towards that
//! assignment.
//!
//! As in Apache Kafka 4.4 there are no warm-up tasks, topic patterns or updates of a topology.

mod assignor;
mod describe;
mod endpoints;
mod heartbeat;
mod instances;
mod membership;
mod offsets;
mod reconcile;
mod refusal;
mod state;
mod task_offsets;
mod tasks;
mod topology;

pub use heartbeat::StreamsHeartbeatAnswer;
pub(crate) use state::StreamsGroup;

use self::task_offsets::TaskOffsets;
use crate::groups::{Group, Members};
use crate::memory::FREE_BYTES;
use crate::record::Record;
use crate::{ClusterView, Groups};
use headwater_protocol::messages::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use headwater_protocol::wire::Str;
use headwater_types::Now;
use std::collections::BTreeSet;
use std::mem;

impl Groups {
    fn streams(&self, group_id: &str) -> Option<&StreamsGroup> {
        match self.groups.get(group_id) {
            Some(Group { members: Members::Streams(group), .. }) => Some(group),
            _ => None,
        }
    }

    fn streams_mut(&mut self, group_id: &str) -> Option<&mut StreamsGroup> {
        match self.groups.get_mut(group_id) {
            Some(Group { members: Members::Streams(group), .. }) => Some(group),
            _ => None,
        }
    }

    /// Applies a streams group record, and returns the record that undoes it.
    pub(crate) fn apply_streams(&mut self, mut record: Record) -> Record {
        let Some(group_id) = record.streams_group().cloned() else { return record };
        // The group exists while it has at least one record.
        let known = self.streams_mut(&group_id).map(mem::take);
        let was_known = known.is_some();
        let mut group = known.unwrap_or_default();
        group.swap_record(&mut record);
        match self.streams_mut(&group_id) {
            _ if group.has_no_records() && was_known => {
                self.replace_members(&group_id, Members::default())
            }
            _ if group.has_no_records() => {}
            Some(place) => *place = group,
            None => self.replace_members(&group_id, Members::Streams(Box::new(group))),
        }
        self.remove_if_unused(&group_id);
        record
    }

    /// Handles a failed write: re-arms the deadlines of the affected groups, including those of members that the
    /// rollback restored.
    pub(crate) fn streams_groups_reverted(
        &mut self,
        now: Now,
        cluster: &dyn ClusterView,
        reverted: &[Record],
    ) {
        for group_id in reverted.iter().filter_map(Record::streams_group).collect::<BTreeSet<_>>() {
            self.restore_streams_deadlines(now, cluster, group_id);
        }
    }

    /// The member whose state a heartbeat replaces, and the memory that the heartbeat's task offsets add.
    pub(crate) fn streams_member_growth<'a>(
        &'a self,
        request: &'a StreamsGroupHeartbeatRequest,
    ) -> (&'a Str, usize) {
        let group = self.streams(&request.group_id);
        let holder = group.and_then(|group| group.holder(request));
        let id = holder.map_or(&request.member_id, |holder| holder.member);
        let known = group.and_then(|group| group.member(id)).map(|(member, _)| &member.offsets);
        let before = known.map_or(0, TaskOffsets::memory_bytes);
        (id, TaskOffsets::bytes_after(known, request).saturating_sub(before.max(FREE_BYTES)))
    }

    /// Makes each group recheck its topics at its next heartbeat.
    pub(crate) fn streams_groups_topics_changed(&mut self) {
        for group in self.groups.values_mut() {
            if let Members::Streams(group) = &mut group.members {
                group.transient.configured = None;
            }
        }
    }
}

impl Record {
    /// The group id, if this is a streams group record.
    fn streams_group(&self) -> Option<&Str> {
        match self {
            Record::StreamsGroupMetadata(key, _)
            | Record::StreamsGroupTargetAssignmentMetadata(key, _)
            | Record::StreamsGroupTopology(key, _) => Some(&key.group_id),
            Record::StreamsGroupMemberMetadata(key, _)
            | Record::StreamsGroupTargetAssignmentMember(key, _)
            | Record::StreamsGroupCurrentMemberAssignment(key, _) => Some(&key.group_id),
            _ => None,
        }
    }
}
