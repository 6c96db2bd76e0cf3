//! A streams group's state, rebuilt from its records. The records must be accepted in any order, because compaction may
//! have removed earlier ones.

use super::reconcile::CurrentAssignment;
use super::task_offsets::TaskOffsets;
use super::tasks::{Role, Tasks, from_record, to_record};
use super::topology::{ConfiguredTopology, source_topics};
use crate::consumer::{group_key, member_key};
use crate::copy::copy_str;
use crate::deadlines::Deadlines;
use crate::memory::{ENTRY_BYTES, MEMBER_BYTES, MEMBERS_BYTES, message_bytes, texts_bytes};
use crate::record::Record;
use headwater_protocol::messages::streams_group_records::{
    StreamsGroupMemberMetadataValue, StreamsGroupMetadataValue,
    StreamsGroupTargetAssignmentMemberValue, StreamsGroupTargetAssignmentMetadataValue,
    StreamsGroupTopologyValue,
};
use headwater_protocol::wire::Str;
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

/// The epoch of a group that has no metadata record yet. It is not 0, because member epoch 0 means joining.
const FIRST_EPOCH: i32 = 1;

/// The state of one streams group (KIP-1071).
#[derive(Debug, Default)]
pub(crate) struct StreamsGroup {
    pub(super) metadata: Option<StreamsGroupMetadataValue>,
    pub(super) target: Option<StreamsGroupTargetAssignmentMetadataValue>,
    pub(super) topology: Option<StreamsGroupTopologyValue>,
    members: BTreeMap<Str, Member>,
    pub(super) transient: TransientState,
}

/// State that is only in memory.
#[derive(Debug, Default)]
pub(super) struct TransientState {
    /// The topology resolved against the current topics. `None` if the topics may have changed.
    pub configured: Option<Arc<ConfiguredTopology>>,
    /// The end of the initial rebalance delay, on the monotonic clock. Until then the group waits for more members.
    pub delayed_until_ms: u64,
    /// The member that has asked the whole application to shut down. The request stands while any member runs.
    pub shutdown_by: Option<Str>,
    /// Changes whenever an endpoint's tasks change. It is seeded from the wall clock, so that it differs from the value
    /// that members got from an earlier coordinator.
    pub endpoints_epoch: Option<i32>,
}

/// One member's state, from its metadata, target assignment and current assignment records.
#[derive(Debug, Default)]
pub(crate) struct Member {
    /// The member's metadata record. An entry without it does not count as a group member.
    metadata: Option<StreamsGroupMemberMetadataValue>,
    target: Option<Tasks>,
    current: Option<CurrentAssignment>,
    pub(super) deadlines: Deadlines,
    pub(super) presence: Presence,
    pub(super) offsets: TaskOffsets,
}

/// The signs of life that a member has given since this coordinator loaded the group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Presence {
    /// Only the records name it. In a copy of a cluster, such a member runs in the original.
    #[default]
    Stored,
    /// It has sent a heartbeat as the member that the records name.
    Continued,
    Joined,
}

impl StreamsGroup {
    /// Applies a record, and leaves the previous value in `record`.
    pub(super) fn swap_record(&mut self, record: &mut Record) {
        match record {
            Record::StreamsGroupMetadata(_, value) => mem::swap(&mut self.metadata, value),
            Record::StreamsGroupTargetAssignmentMetadata(_, value) => {
                mem::swap(&mut self.target, value)
            }
            Record::StreamsGroupTopology(_, value) => {
                mem::swap(&mut self.topology, value);
                self.transient.configured = None;
            }
            Record::StreamsGroupMemberMetadata(key, value) => {
                self.change_member(&key.member_id, |member| mem::swap(&mut member.metadata, value));
            }
            Record::StreamsGroupTargetAssignmentMember(key, value) => {
                let tasks = value.as_ref().map(|it| {
                    from_record(&it.active_tasks, &it.standby_tasks, 0).into_keys().collect()
                });
                let before = self.change_member(&key.member_id, |member| {
                    mem::replace(&mut member.target, tasks)
                });
                *value = before.as_ref().map(target_value);
            }
            Record::StreamsGroupCurrentMemberAssignment(key, value) => {
                let current = value.as_ref().map(CurrentAssignment::from_record);
                let before = self.change_member(&key.member_id, |member| {
                    mem::replace(&mut member.current, current)
                });
                *value = before.as_ref().map(CurrentAssignment::to_record);
            }
            _ => {}
        }
    }

    fn change_member<T>(&mut self, id: &str, change: impl FnOnce(&mut Member) -> T) -> T {
        let member = self.members.entry(copy_str(id)).or_default();
        let has_endpoint =
            |member: &Member| member.metadata.as_ref().is_some_and(|it| it.user_endpoint.is_some());
        let had_endpoint = has_endpoint(member);
        let before = change(member);
        if had_endpoint || has_endpoint(member) {
            self.transient.endpoints_epoch =
                self.transient.endpoints_epoch.map(|epoch| epoch.wrapping_add(1));
        }
        if member.metadata.is_none() && member.target.is_none() && member.current.is_none() {
            self.members.remove(id);
        }
        before
    }

    /// Whether all of the group's records have been deleted.
    pub(super) fn has_no_records(&self) -> bool {
        self.metadata.is_none()
            && self.target.is_none()
            && self.topology.is_none()
            && self.members.is_empty()
    }

    /// The group epoch, which increases whenever a new target assignment is needed.
    pub(super) fn epoch(&self) -> i32 {
        self.metadata.as_ref().map_or(FIRST_EPOCH, |metadata| metadata.epoch)
    }

    /// The group epoch of the latest target assignment.
    pub(super) fn assignment_epoch(&self) -> i32 {
        self.target.as_ref().map_or(FIRST_EPOCH, |target| target.assignment_epoch)
    }

    pub(crate) fn members(
        &self,
    ) -> impl Iterator<Item = (&Str, &Member, &StreamsGroupMemberMetadataValue)> {
        self.members.iter().filter_map(|(id, member)| Some((id, member, member.metadata.as_ref()?)))
    }

    pub(super) fn member(&self, id: &str) -> Option<(&Member, &StreamsGroupMemberMetadataValue)> {
        let member = self.members.get(id)?;
        Some((member, member.metadata.as_ref()?))
    }

    /// Notes a member's heartbeat. The first one makes its endpoint visible to all members.
    pub(super) fn note_presence(&mut self, id: &str, joins: bool) {
        let Some(member) = self.members.get(id) else { return };
        if joins || member.presence == Presence::Stored {
            let presence = if joins { Presence::Joined } else { Presence::Continued };
            self.change_member(id, |member| member.presence = presence);
        }
    }

    pub(super) fn member_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.members.get_mut(id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members().next().is_none()
    }

    /// Whether the group has members and its topology reads `topic`. The committed offsets of such a topic do not
    /// expire.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.subtopologies_reading(topic).next().is_some()
    }

    pub(super) fn subtopologies_reading<'a>(
        &'a self,
        topic: &'a str,
    ) -> impl Iterator<Item = &'a Str> {
        let all = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        all.filter(move |one| source_topics(one).any(|name| name == topic))
            .map(|one| &one.subtopology_id)
    }

    /// The group's state, under the name that Kafka uses.
    pub(crate) fn state(&self) -> &'static str {
        let validated = self.metadata.as_ref().map(|metadata| metadata.validated_topology_epoch);
        if self.is_empty() {
            "Empty"
        } else if self.topology.as_ref().is_none_or(|topology| Some(topology.epoch) != validated) {
            "NotReady"
        } else if self.epoch() > self.assignment_epoch() {
            "Assigning"
        } else if self
            .members()
            .all(|(_, member, _)| member.current().has_reached(self.assignment_epoch()))
        {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// The tombstones that delete the group, in the order in which Kafka writes them.
    pub(crate) fn tombstones(&self, group_id: &Str) -> Vec<Record> {
        let mut records: Vec<_> =
            self.members.keys().flat_map(|id| member_tombstones(group_id, id)).collect();
        records.extend([
            Record::StreamsGroupTargetAssignmentMetadata(group_key(group_id), None),
            Record::StreamsGroupMetadata(group_key(group_id), None),
            Record::StreamsGroupTopology(group_key(group_id), None),
        ]);
        records
    }
}

impl Member {
    /// The member's target tasks, or `None` if it has no target yet.
    pub(super) fn target(&self) -> Option<&Tasks> {
        self.target.as_ref()
    }

    pub(super) fn current(&self) -> &CurrentAssignment {
        const NOTHING: &CurrentAssignment = &CurrentAssignment::EMPTY;
        self.current.as_ref().unwrap_or(NOTHING)
    }
}

pub(super) fn target_value(tasks: &Tasks) -> StreamsGroupTargetAssignmentMemberValue {
    StreamsGroupTargetAssignmentMemberValue {
        active_tasks: to_record(Role::Active, tasks),
        standby_tasks: to_record(Role::Standby, tasks),
        ..Default::default()
    }
}

/// The tombstones that delete a member, in the order in which Kafka writes them.
pub(super) fn member_tombstones(group_id: &Str, member_id: &Str) -> [Record; 3] {
    let key = || member_key(group_id, member_id);
    [
        Record::StreamsGroupCurrentMemberAssignment(key(), None),
        Record::StreamsGroupTargetAssignmentMember(key(), None),
        Record::StreamsGroupMemberMetadata(key(), None),
    ]
}

impl StreamsGroup {
    /// The estimated memory of the topology and the members.
    pub(crate) fn memory_bytes(&self) -> usize {
        let members = self.members.iter().map(|(id, member)| {
            let (target, current) = (member.target().map_or(0, Tasks::len), member.current());
            let tasks = target + current.assigned.len() + current.revoking.len();
            let metadata = member.metadata.as_ref().map_or(0, message_bytes);
            MEMBER_BYTES
                + texts_bytes([id])
                + metadata
                + tasks * ENTRY_BYTES
                + member.offsets.memory_bytes()
        });
        MEMBERS_BYTES + self.topology_bytes() + members.sum::<usize>()
    }

    /// The estimated memory of the messages that a member has sent.
    pub(crate) fn subscription_bytes(&self, member: &str) -> Option<usize> {
        Some(message_bytes(self.member(member)?.1) + self.topology_bytes())
    }

    /// The configured topology repeats most of the stored one.
    fn topology_bytes(&self) -> usize {
        2 * self.topology.as_ref().map_or(0, message_bytes)
    }
}
