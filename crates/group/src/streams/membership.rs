//! Emits the records for a heartbeat or a timeout: epoch bumps, target assignments, reconciliation steps and member
//! removals.

use super::assignor::{MemberSpec, assign};
use super::state::{StreamsGroup, member_tombstones, target_value};
use super::tasks::Tasks;
use super::topology::ConfiguredTopology;
use crate::consumer::{group_key, member_key};
use crate::copy::copy_str;
use crate::deadlines::Deadlines;
use crate::event::CoordinatorEvent;
use crate::record::Record;
use crate::timer::Timer;
use crate::tombstones::TombstoneBatch;
use crate::{ClusterView, Event, Groups, StreamsSettings, Turn};
use headwater_protocol::messages::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use headwater_protocol::messages::streams_group_records::{
    KeyValue, StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMetadataValue,
};
use headwater_protocol::wire::Str;
use headwater_types::Now;

impl Groups {
    /// Begins a new epoch if the members, the topics or the assignment's settings have changed.
    pub(super) fn maybe_bump_streams_epoch(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        configured: &ConfiguredTopology,
        configs: Vec<KeyValue>,
        members_changed: bool,
    ) {
        let Some(group) = self.streams(group_id) else { return };
        let validated = group.topology.as_ref().filter(|_| configured.problem.is_none());
        let mut metadata = StreamsGroupMetadataValue {
            epoch: group.epoch(),
            metadata_hash: configured.metadata_hash,
            validated_topology_epoch: validated.map_or(-1, |topology| topology.epoch),
            last_assignment_configs: Some(configs),
            ..group.metadata.clone().unwrap_or_default()
        };
        if members_changed || group.metadata.as_ref() != Some(&metadata) {
            metadata.epoch = metadata.epoch.saturating_add(1);
            turn.emit(self, Record::StreamsGroupMetadata(group_key(group_id), Some(metadata)));
        }
    }

    /// Computes the target assignment for the group's epoch, unless it must be delayed. Returns the remaining delay in
    /// ms.
    pub(super) fn assign_tasks(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        configured: &ConfiguredTopology,
        settings: StreamsSettings,
    ) -> u64 {
        let Some(group) =
            self.streams(group_id).filter(|group| group.epoch() > group.assignment_epoch())
        else {
            return 0;
        };
        let last_ms = group.target.as_ref().map_or(0, |target| target.assignment_timestamp);
        // If the wall clock was set back since the last assignment, treat the assignment interval as elapsed.
        let passed_ms = u64::try_from(turn.now.wall_ms.saturating_sub(last_ms)).unwrap_or(u64::MAX);
        let interval_left_ms =
            u64::from(settings.assignment_interval_ms.unsigned_abs()).saturating_sub(passed_ms);
        let delay_ms = group
            .transient
            .delayed_until_ms
            .saturating_sub(turn.now.monotonic_ms)
            .max(interval_left_ms);
        if delay_ms > 0 {
            return delay_ms;
        }
        let specs = group.members().map(|(_, member, metadata)| MemberSpec {
            process_id: &metadata.process_id,
            previous: member.target(),
            offsets: &member.offsets.reached,
        });
        let targets = assign(
            &specs.collect::<Vec<_>>(),
            &configured.tasks,
            usize::try_from(settings.standby_replicas).unwrap_or(0),
        );
        let changed = group
            .members()
            .zip(targets)
            .filter(|((_, member, _), target)| member.target() != Some(target));
        let records = changed.map(|((id, ..), target)| {
            Record::StreamsGroupTargetAssignmentMember(
                member_key(group_id, id),
                Some(target_value(&target)),
            )
        });
        let value = StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch: group.epoch(),
            assignment_timestamp: turn.now.wall_ms,
            ..Default::default()
        };
        let last = Record::StreamsGroupTargetAssignmentMetadata(group_key(group_id), Some(value));
        for record in records.chain([last]).collect::<Vec<_>>() {
            turn.emit(self, record);
        }
        0
    }

    /// Runs a member's next reconciliation step, and renews its session. Returns whether its assigned tasks changed.
    pub(super) fn reconcile_tasks(
        &mut self,
        turn: &mut Turn<'_>,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&Tasks>,
        settings: StreamsSettings,
    ) -> bool {
        let (group_id, member_id) = (&request.group_id, &request.member_id);
        let Some(group) = self.streams(group_id) else { return false };
        let Some((member, metadata)) = group.member(member_id) else { return false };
        let mut deadlines = Deadlines {
            session_ms: Some(turn.now.deadline_after(settings.session_timeout_ms.into())),
            ..member.deadlines
        };
        let mut has_other_tasks = false;
        if let Some(next) = group.next_step(member_id, owned) {
            has_other_tasks = !next.assigned.keys().eq(member.current().assigned.keys());
            deadlines.revoke_ms = (!next.revoking.is_empty())
                .then(|| turn.now.deadline_after(metadata.rebalance_timeout_ms.into()));
            turn.emit(
                self,
                Record::StreamsGroupCurrentMemberAssignment(
                    member_key(group_id, member_id),
                    Some(next.to_record()),
                ),
            );
        }
        self.set_streams_deadlines(group_id, member_id, deadlines);
        has_other_tasks
    }

    /// Removes members. The next heartbeat of another member reassigns their tasks.
    pub(super) fn remove_streams_members(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        members: &[Str],
    ) {
        let Some(group) = self.streams(group_id).filter(|_| !members.is_empty()) else { return };
        let metadata = StreamsGroupMetadataValue {
            epoch: group.epoch().saturating_add(1),
            ..group.metadata.clone().unwrap_or_default()
        };
        let assignment_epoch = metadata.epoch;
        for tombstone in members.iter().flat_map(|id| member_tombstones(group_id, id)) {
            turn.emit(self, tombstone);
        }
        turn.emit(self, Record::StreamsGroupMetadata(group_key(group_id), Some(metadata)));
        if self.streams(group_id).is_some_and(StreamsGroup::is_empty) {
            // An empty group has nothing to assign. Without a timestamp, its next member waits for no assignment interval.
            let value = StreamsGroupTargetAssignmentMetadataValue {
                assignment_epoch,
                ..Default::default()
            };
            turn.emit(
                self,
                Record::StreamsGroupTargetAssignmentMetadata(group_key(group_id), Some(value)),
            );
        }
    }

    /// Handles the group's timer: removes members that missed their session or revocation deadline.
    pub(crate) fn handle_streams_timer(&mut self, turn: &mut Turn<'_>, group_id: &Str) {
        let Some(group) = self.streams(group_id) else { return };
        let (mut batch, mut gone) = (TombstoneBatch::default(), Vec::new());
        for (id, member, _) in group.members() {
            if let Some(removal) =
                member.deadlines.missed(turn.now.monotonic_ms).filter(|_| !batch.is_full())
            {
                batch.extend(member_tombstones(group_id, id));
                gone.push(id.clone());
                turn.report(CoordinatorEvent::Group(Event::MemberRemoved {
                    group: group_id.clone(),
                    member: id.clone(),
                    removal,
                }));
            }
        }
        self.remove_streams_members(turn, group_id, &gone);
        let members = self.streams(group_id).into_iter().flat_map(|group| group.members());
        if let Some(next_ms) =
            members.filter_map(|(_, member, _)| member.deadlines.first_ms()).min()
        {
            self.timers.schedule(Timer::Streams { group: group_id.clone() }, next_ms);
        }
    }

    /// Rebuilds the members' deadlines from their records, after loading or a failed write.
    pub(crate) fn restore_streams_deadlines(
        &mut self,
        now: Now,
        cluster: &dyn ClusterView,
        group_id: &Str,
    ) {
        let Some(group) = self.streams(group_id) else { return };
        let session_ms =
            now.deadline_after(cluster.streams_settings(group_id).session_timeout_ms.into());
        let all = group.members().map(|(id, member, metadata)| {
            let revoke_ms = member
                .deadlines
                .revoke_ms
                .unwrap_or(now.deadline_after(metadata.rebalance_timeout_ms.into()));
            let revoke_ms = (!member.current().revoking.is_empty()).then_some(revoke_ms);
            (
                id.clone(),
                Deadlines {
                    session_ms: member.deadlines.session_ms.or(Some(session_ms)),
                    revoke_ms,
                    ..Deadlines::default()
                },
            )
        });
        for (member_id, deadlines) in all.collect::<Vec<_>>() {
            self.set_streams_deadlines(group_id, &member_id, deadlines);
        }
    }

    pub(super) fn set_streams_deadlines(
        &mut self,
        group_id: &str,
        member_id: &str,
        deadlines: Deadlines,
    ) {
        let Some(member) = self.streams_mut(group_id).and_then(|group| group.member_mut(member_id))
        else {
            return;
        };
        member.deadlines = deadlines;
        if let Some(first_ms) = deadlines.first_ms() {
            self.timers.schedule(Timer::Streams { group: copy_str(group_id) }, first_ms);
        }
    }
}

/// The settings whose change causes a new assignment, as the group's record stores them.
pub(super) fn assignment_configs(settings: StreamsSettings, tags: &[Str]) -> Vec<KeyValue> {
    let config = |key, value: String| KeyValue {
        key: Str::from_static(key),
        value: value.into(),
        ..Default::default()
    };
    let mut configs = vec![config("num.standby.replicas", settings.standby_replicas.to_string())];
    if !tags.is_empty() {
        let tags: Vec<&str> = tags.iter().map(|tag| &**tag).collect();
        configs.push(config("rack.aware.assignment.tags", tags.join(",")));
    }
    configs
}
