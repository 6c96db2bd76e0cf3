//! StreamsGroupHeartbeat: a member joins, reports the tasks that it owns, and receives its assignment.
//!
//! The whole request is validated before any coordinator record is written, so a rejected request has no effect.

use super::instances::needs_assignment;
use super::membership::assignment_configs;
use super::reconcile::CurrentAssignment;
use super::refusal::{JOIN_EPOCH, LEAVE_EPOCH, Refusal, check};
use super::state::StreamsGroup;
use super::tasks::{Role, Task, Tasks, by_subtopology, tasks_of};
use super::topology::{self, ConfiguredTopology, parse_pairs, status};
use crate::api::{Caller, Response};
use crate::classic::java_address;
use crate::consumer::{group_key, member_key};
use crate::copy::copy_str;
use crate::groups::{GroupRef, Members};
use crate::instances::STATIC_LEAVE_EPOCH;
use crate::record::Record;
use crate::{ClusterView, Groups, StreamsSettings, Turn};
use headwater_protocol::Refuse;
use headwater_protocol::extension::group::{asks_for_session_timeout, set_session_timeout};
use headwater_protocol::messages::streams_group_heartbeat::{
    Endpoint, Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TaskIds,
};
use headwater_protocol::messages::streams_group_records::{
    self as records, StreamsGroupMemberMetadataValue, StreamsGroupTopologyValue, TopicInfo,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};
use std::sync::Arc;

/// The first version whose clients know the status `MISSING_CLIENT_TAGS`. Older ones fail on it.
const MISSING_TAGS_FROM: i16 = 1;

/// The response to a member of a streams group, and the topics that the broker must create on the member's behalf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsHeartbeatAnswer {
    /// The response for the member. If topics are missing, the last entry of its status list names them.
    pub response: StreamsGroupHeartbeatResponse,
    /// The repartition and changelog topics that the broker must create. A replication factor of 0 means the default.
    pub missing_topics: Vec<TopicInfo>,
}

impl From<StreamsGroupHeartbeatResponse> for StreamsHeartbeatAnswer {
    fn from(response: StreamsGroupHeartbeatResponse) -> Self {
        Self { response, missing_topics: Vec::new() }
    }
}

/// A heartbeat that has passed all checks.
struct ValidHeartbeat {
    /// The topology that the member sent. Set only if the group has none yet.
    new_topology: Option<StreamsGroupTopologyValue>,
    configured: Arc<ConfiguredTopology>,
    /// The member's tasks, if the request lists them.
    owned: Option<Tasks>,
    /// The static member whose place the sender takes.
    replaced: Option<Str>,
}

impl Groups {
    pub(crate) fn streams_group_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        caller: &Caller,
        request: &StreamsGroupHeartbeatRequest,
    ) {
        if self.is_share_group(&request.group_id) {
            let response = request.refused(ErrorCode::GroupIdNotFound, None);
            return turn.reply(ticket, Response::StreamsGroupHeartbeat(Box::new(response.into())));
        }
        let settings = turn.world.streams_settings(&request.group_id);
        let checked = if settings.is_enabled { check(request) } else { Err(Refusal::Disabled) };
        let answer = checked.and_then(|()| match request.member_epoch {
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => self.leave_streams_group(turn, request),
            _ => {
                let admitted = self.admit_to_streams_group(turn.world, request, settings)?;
                self.update_streams_member(turn, caller, request, admitted, settings)
            }
        });
        let mut answer = answer.unwrap_or_else(|refusal| {
            let (error_code, error_message) =
                (refusal.code().code(), Some(refusal.to_string().into()));
            StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() }.into()
        });
        if asks_for_session_timeout(&request.unknown_tagged_fields) {
            let fields = &mut answer.response.unknown_tagged_fields;
            set_session_timeout(fields, settings.session_timeout_ms);
        }
        turn.reply(ticket, Response::StreamsGroupHeartbeat(Box::new(answer)));
    }

    /// Finds the streams group with this id. Returns `None` if a member is joining and the id is unused or belongs to
    /// an empty classic group.
    pub(super) fn find_streams_group(
        &self,
        group_id: &str,
        joins: bool,
    ) -> Result<Option<&StreamsGroup>, Refusal> {
        match self.find(group_id) {
            Some(GroupRef::Streams(group)) => Ok(Some(group)),
            Some(GroupRef::Classic(group)) if joins && group.is_empty() => Ok(None),
            Some(_) => Err(Refusal::OtherKind(copy_str(group_id))),
            None if joins => Ok(None),
            None => Err(Refusal::UnknownGroup(copy_str(group_id))),
        }
    }

    fn admit_to_streams_group(
        &self,
        cluster: &dyn ClusterView,
        request: &StreamsGroupHeartbeatRequest,
        settings: StreamsSettings,
    ) -> Result<ValidHeartbeat, Refusal> {
        let joins = request.member_epoch == JOIN_EPOCH;
        let told = request.topology.as_ref().map(topology::parse).transpose()?;
        let group = self.find_streams_group(&request.group_id, joins)?;
        let owned = owned_tasks(request);
        let replaced = match group {
            Some(group) => group.check_instance(request)?,
            None => None,
        };
        match group.and_then(|group| group.member(&request.member_id)) {
            _ if replaced.is_some() => {}
            Some((member, _)) => {
                check_epoch(member.current(), request.member_epoch, owned.as_ref())?
            }
            None if !joins => return Err(Refusal::UnknownMember(request.member_id.clone())),
            None if group.is_some_and(|group| group.members().count() >= settings.max_size) => {
                return Err(Refusal::Full(settings.max_size));
            }
            None => {}
        }
        let known = group.and_then(|group| group.topology.as_ref());
        if known.zip(told.as_ref()).is_some_and(|(known, told)| {
            told.epoch >= known.epoch && !topology::is_same(known, told)
        }) {
            return Err(Refusal::Invalid("Topology updates are not supported yet."));
        }
        let in_force = known
            .or(told.as_ref())
            .ok_or_else(|| Refusal::UnknownMember(request.member_id.clone()))?;
        let configured = match group.and_then(|group| group.transient.configured.clone()) {
            Some(configured) => configured,
            None => Arc::new(topology::configure(in_force, cluster)?),
        };
        if configured.problem.is_none() {
            let member = group.and_then(|group| group.member(&request.member_id));
            // Check only the reported tasks that were not assigned to this member. An assigned task stays valid until
            // it is revoked, even if its topic was recreated.
            let mut strange = owned.iter().flatten().filter(|task| {
                member.is_none_or(|(member, _)| member.current().assignment_epoch(task).is_none())
            });
            let exists = |task: &Task| {
                configured.tasks.iter().any(|one| {
                    one.subtopology == task.subtopology && (0..one.count).contains(&task.partition)
                })
            };
            if let Some(task) = strange.find(|task| !exists(task)) {
                return Err(Refusal::UnknownTask {
                    subtopology: task.subtopology.clone(),
                    partition: task.partition,
                });
            }
        }
        Ok(ValidHeartbeat {
            new_topology: told.filter(|_| known.is_none()),
            configured,
            owned,
            replaced,
        })
    }

    fn update_streams_member(
        &mut self,
        turn: &mut Turn<'_>,
        caller: &Caller,
        request: &StreamsGroupHeartbeatRequest,
        ValidHeartbeat { new_topology, configured, owned, replaced }: ValidHeartbeat,
        settings: StreamsSettings,
    ) -> Result<StreamsHeartbeatAnswer, Refusal> {
        let (group_id, member_id) = (&request.group_id, &request.member_id);
        if matches!(
            self.groups.get(group_id).map(|group| &group.members),
            Some(Members::Classic(_))
        ) {
            turn.emit(self, Self::classic_tombstone(group_id));
        }
        let group = self.streams(group_id);
        let was_empty = group.is_none_or(StreamsGroup::is_empty);
        let was_running = group.is_some_and(StreamsGroup::has_running_member);
        let mut has_changed = false;
        if let Some(former_id) = replaced {
            // If the sender is another member already, two members become one, and a target loses its owner.
            has_changed =
                former_id != *member_id && group.is_some_and(|it| it.member(member_id).is_some());
            self.replace_streams_member(turn, group_id, &former_id, member_id);
        }
        let group = self.streams(group_id);
        let before = group.and_then(|group| group.member(member_id)).map(|(_, metadata)| metadata);
        let told = metadata_after(before, caller, request);
        if before != Some(&told) {
            has_changed |= needs_assignment(before, &told);
            let key = member_key(group_id, member_id);
            turn.emit(self, Record::StreamsGroupMemberMetadata(key, Some(told)));
        }
        if new_topology.is_some() {
            turn.emit(self, Record::StreamsGroupTopology(group_key(group_id), new_topology));
        }
        let gone = || Refusal::UnknownGroup(group_id.clone());
        let group = self.streams_mut(group_id).ok_or_else(gone)?;
        group.note_presence(member_id, request.member_epoch == JOIN_EPOCH);
        group.member_mut(member_id).ok_or_else(gone)?.offsets.update(request);
        let soft = &mut group.transient;
        soft.configured = Some(Arc::clone(&configured));
        soft.endpoints_epoch
            .get_or_insert(i32::try_from(turn.now.wall_ms & 0x3fff_ffff).unwrap_or(0));
        if was_empty {
            soft.delayed_until_ms =
                turn.now.deadline_after(settings.initial_rebalance_delay_ms.into());
        }
        if !was_running {
            soft.shutdown_by = None;
        }
        if request.shutdown_application {
            soft.shutdown_by.get_or_insert_with(|| copy_str(member_id));
        }
        let tags = turn.world.required_client_tags(group_id);
        let configs = assignment_configs(settings, &tags);
        self.maybe_bump_streams_epoch(turn, group_id, &configured, configs, has_changed);
        let delay_ms = self.assign_tasks(turn, group_id, &configured, settings);
        let has_other_tasks = self.reconcile_tasks(turn, request, owned.as_ref(), settings);

        let group = self.streams(group_id).ok_or_else(gone)?;
        let mut response = group
            .heartbeat_response(request, owned.as_ref(), has_other_tasks, turn.world)
            .ok_or_else(gone)?;
        response.heartbeat_interval_ms = settings.heartbeat_interval_ms;
        response.task_offset_interval_ms = settings.task_offset_interval_ms;
        response.acceptable_recovery_lag = settings.acceptable_recovery_lag;
        let statuses = response.status.get_or_insert_default();
        if caller.api_version >= MISSING_TAGS_FROM {
            statuses.extend(group.missing_tags(member_id, tags));
        }
        if delay_ms > 0 {
            statuses.push(status::new(
                status::ASSIGNMENT_DELAYED,
                "The assignment waits for more members, or for its interval.",
            ));
            // Shorten the heartbeat interval to the remaining assignment delay, but only if the topology is ready.
            // Otherwise the client, which waits only a few intervals for missing source topics, would give up too soon.
            if configured.problem.is_none() {
                response.heartbeat_interval_ms =
                    i32::try_from(delay_ms).unwrap_or(i32::MAX).min(settings.heartbeat_interval_ms);
            }
        }
        statuses.extend(configured.problem.clone());
        Ok(StreamsHeartbeatAnswer { response, missing_topics: configured.missing.clone() })
    }

    fn leave_streams_group(
        &mut self,
        turn: &mut Turn<'_>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsHeartbeatAnswer, Refusal> {
        let (group_id, member_id) = (&request.group_id, request.member_id.clone());
        let Some(group) = self.find_streams_group(group_id, false)? else {
            return Err(Refusal::UnknownGroup(group_id.clone()));
        };
        group.check_instance(request)?;
        if group.member(&member_id).is_none() {
            return Err(Refusal::UnknownMember(member_id));
        }
        if let Some(group) = self.streams_mut(group_id).filter(|_| request.shutdown_application) {
            group.transient.shutdown_by.get_or_insert_with(|| copy_str(&member_id));
        }
        match request.member_epoch {
            STATIC_LEAVE_EPOCH => self.leave_streams_group_temporarily(turn, group_id, &member_id),
            _ => self.remove_streams_members(turn, group_id, std::slice::from_ref(&member_id)),
        }
        Ok(StreamsGroupHeartbeatResponse {
            member_id,
            member_epoch: request.member_epoch,
            ..Default::default()
        }
        .into())
    }
}

impl StreamsGroup {
    /// The status for a member that lacks some of the `required` client tags.
    fn missing_tags(&self, member_id: &str, mut required: Vec<Str>) -> Option<Status> {
        let (_, metadata) = self.member(member_id)?;
        required.retain(|key| metadata.client_tags.iter().all(|tag| tag.key != *key));
        if required.is_empty() {
            return None;
        }
        let names: Vec<_> = required.iter().map(|key| format!("client.tag.{key}")).collect();
        let text = format!("The group requires client tags. Set {}.", names.join(", "));
        Some(status::new(status::MISSING_CLIENT_TAGS, text))
    }

    /// The parts of the response that come from the group's state.
    fn heartbeat_response(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&Tasks>,
        has_other_tasks: bool,
        cluster: &dyn ClusterView,
    ) -> Option<StreamsGroupHeartbeatResponse> {
        let (member, metadata) = self.member(&request.member_id)?;
        let current = member.current();
        // Resend the assignment if the member reports a different epoch or different tasks, because it may have missed
        // the last response.
        let is_behind = request.member_epoch != current.epoch
            || owned.is_some_and(|owned| !owned.iter().eq(current.assigned.keys()));
        let tasks = |role: Option<Role>| {
            let ids = |(subtopology_id, partitions)| TaskIds {
                subtopology_id,
                partitions,
                ..Default::default()
            };
            let all =
                role.into_iter().flat_map(|role| by_subtopology(role, current.assigned.keys()));
            (has_other_tasks || is_behind).then(|| all.map(ids).collect())
        };
        let topology_epoch = self.topology.as_ref()?.epoch;
        let stale = (metadata.topology_epoch < topology_epoch).then(|| {
            let text = format!(
                "The member's topology epoch {} is behind the group's {topology_epoch}.",
                metadata.topology_epoch
            );
            status::new(status::STALE_TOPOLOGY, text)
        });
        let shutdown = self.transient.shutdown_by.as_ref().map(|by| {
            status::new(
                status::SHUTDOWN_APPLICATION,
                format!(
                    "Member {by} has met a fatal error and asks the whole application to shut down."
                ),
            )
        });
        let endpoints_epoch = self.transient.endpoints_epoch.unwrap_or_default();
        Some(StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: current.epoch,
            status: Some(stale.into_iter().chain(shutdown).collect()),
            active_tasks: tasks(Some(Role::Active)),
            standby_tasks: tasks(Some(Role::Standby)),
            warmup_tasks: tasks(None),
            endpoint_information_epoch: endpoints_epoch,
            partitions_by_user_endpoint: (endpoints_epoch != request.endpoint_information_epoch)
                .then(|| self.endpoints(member.presence, cluster)),
            ..Default::default()
        })
    }
}

fn owned_tasks(request: &StreamsGroupHeartbeatRequest) -> Option<Tasks> {
    let lists = [
        (Role::Active, request.active_tasks.as_ref()?),
        (Role::Standby, request.standby_tasks.as_ref()?),
    ];
    let each = lists.into_iter().flat_map(|(role, all)| all.iter().map(move |ids| (role, ids)));
    Some(
        each.flat_map(|(role, ids)| tasks_of(role, &ids.subtopology_id, &ids.partitions)).collect(),
    )
}

/// Checks the member epoch in a heartbeat. The previous epoch is accepted too if the member owns only tasks that are
/// assigned to it, because the response with the new epoch may have been lost.
fn check_epoch(
    current: &CurrentAssignment,
    received: i32,
    owned: Option<&Tasks>,
) -> Result<(), Refusal> {
    // The lost response may have made a standby active.
    let is_assigned = |task: &Task| {
        current.assigned.contains_key(task)
            || current.assigned.contains_key(&task.as_role(Role::Active))
    };
    let is_within = || owned.is_some_and(|owned| owned.iter().all(is_assigned));
    let is_known = received == JOIN_EPOCH
        || received == current.epoch
        || received < current.epoch && received == current.previous_epoch && is_within();
    is_known.then_some(()).ok_or(Refusal::FencedEpoch { received, expected: current.epoch })
}

/// Returns the member's metadata after this heartbeat. Omitted fields keep their values.
fn metadata_after(
    before: Option<&StreamsGroupMemberMetadataValue>,
    caller: &Caller,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupMemberMetadataValue {
    let before = before.cloned().unwrap_or_default();
    // A member that joins under a stored id may be another process, so it inherits no address.
    let kept_endpoint = before.user_endpoint.filter(|_| request.member_epoch != JOIN_EPOCH);
    let endpoint = |it: &Endpoint| records::Endpoint {
        host: copy_str(&it.host),
        port: it.port,
        ..Default::default()
    };
    StreamsGroupMemberMetadataValue {
        instance_id: request.instance_id.as_deref().map(copy_str).or(before.instance_id),
        rack_id: request.rack_id.as_deref().map(copy_str).or(before.rack_id),
        client_id: copy_str(&caller.client_id),
        client_host: java_address(caller.host),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms)
            .filter(|ms| *ms != -1)
            .unwrap_or(before.rebalance_timeout_ms),
        topology_epoch: request
            .topology
            .as_ref()
            .map_or(before.topology_epoch, |topology| topology.epoch),
        process_id: request.process_id.as_deref().map_or(before.process_id, copy_str),
        user_endpoint: request.user_endpoint.as_ref().map(endpoint).or(kept_endpoint),
        client_tags: request.client_tags.as_deref().map_or(before.client_tags, parse_pairs),
        ..before
    }
}
