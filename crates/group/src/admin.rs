//! The admin APIs: ListGroups, DescribeGroups and DeleteGroups.

use crate::api::{Caller, Response};
use crate::classic::{ClassicGroup, ClassicMember};
use crate::copy::copy_str;
use crate::groups::{Group, GroupRef, Members};
use crate::offsets::PendingOffsets;
use crate::record::Record;
use crate::{Groups, Turn};
use headwater_protocol::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};
use headwater_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use headwater_protocol::messages::list_groups::{
    ListGroupsRequest, ListGroupsResponse, ListedGroup,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};
use std::collections::BTreeMap;

/// The first version of DescribeGroups in which a group that does not exist is an error.
const GROUP_ID_NOT_FOUND_FROM: i16 = 6;

impl Groups {
    /// Handles ListGroups, applying the request's state and type filters.
    pub(crate) fn list_groups(
        &self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &ListGroupsRequest,
    ) {
        let listed = self.groups.iter().map(|(group_id, group)| group.listed(group_id));
        let groups = listed
            .chain(self.listed_share_groups())
            .filter(|group| matches_filters(request, group))
            .collect();
        let response = ListGroupsResponse { groups, ..Default::default() };
        turn.reply(ticket, Response::ListGroups(response));
    }

    /// Handles DescribeGroups, which describes only classic groups.
    pub(crate) fn describe_groups(
        &self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        caller: &Caller,
        request: &DescribeGroupsRequest,
    ) {
        let describe = |group_id: &Str| match self.find(group_id) {
            Some(GroupRef::Classic(group)) => group.describe(group_id),
            found => {
                let mut response = DescribedGroup {
                    group_id: group_id.clone(),
                    group_state: "Dead".into(),
                    ..Default::default()
                };
                if caller.api_version >= GROUP_ID_NOT_FOUND_FROM {
                    response.error_code = ErrorCode::GroupIdNotFound.code();
                    response.error_message = Some(match found {
                        Some(_) => format!("Group {group_id} is not a classic group.").into(),
                        None => format!("Group {group_id} not found.").into(),
                    });
                }
                response
            }
        };
        let groups = request.groups.iter().map(describe).collect();
        let response = DescribeGroupsResponse { groups, ..Default::default() };
        turn.reply(ticket, Response::DescribeGroups(response));
    }

    /// DeleteGroups: deletes empty groups and their committed offsets or share state.
    pub(crate) fn delete_groups(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &DeleteGroupsRequest,
    ) {
        let (shares, others): (Vec<&Str>, Vec<&Str>) =
            request.groups_names.iter().partition(|id| self.is_share_group(id));
        let result = |group_id: &Str, outcome: Result<(), ErrorCode>| DeletableGroupResult {
            group_id: group_id.clone(),
            error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
            ..Default::default()
        };
        let mut response = DeleteGroupsResponse::default();
        let pending = PendingOffsets::of(turn, |_| true);
        for group_id in others {
            response.results.push(result(group_id, self.delete_group(turn, group_id, &pending)));
        }
        let mut share_steps = BTreeMap::new();
        for group_id in shares {
            let outcome = self.begin_share_group_deletion(turn, group_id).map(|steps| {
                share_steps.insert(copy_str(group_id), steps);
            });
            response.results.push(result(group_id, outcome));
        }
        // If there is share state to delete, the response waits for the share coordinator.
        self.begin_change(turn, share_steps, Some((ticket, Response::DeleteGroups(response))));
    }

    /// Deletes a classic, consumer or streams group.
    fn delete_group(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        pending: &PendingOffsets<'_>,
    ) -> Result<(), ErrorCode> {
        let group = self.groups.get(group_id).ok_or(ErrorCode::GroupIdNotFound)?;
        if !group.members.is_empty() {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let remove = |(topic, index)| Self::offset_tombstone(group_id, topic, index);
        let of_transactions = pending.partitions(group_id).map(remove);
        for tombstone in of_transactions.chain(group.tombstones(group_id)) {
            turn.emit(self, tombstone);
        }
        Ok(())
    }
}

/// Whether a group matches the request's state and type filters. An empty filter matches every group.
fn matches_filters(request: &ListGroupsRequest, group: &ListedGroup) -> bool {
    let passes = |filter: &[Str], value: &str| {
        filter.is_empty() || filter.iter().any(|one| one.trim().eq_ignore_ascii_case(value))
    };
    passes(&request.states_filter, &group.group_state)
        && passes(&request.types_filter, &group.group_type)
}

impl Group {
    fn listed(&self, group_id: &Str) -> ListedGroup {
        let (protocol_type, state, kind) = match &self.members {
            Members::Classic(group) => {
                (group.protocol_type().cloned().unwrap_or_default(), group.state(), "classic")
            }
            Members::Consumer(group) => ("consumer".into(), group.state(), "consumer"),
            Members::Streams(group) => ("streams".into(), group.state(), "streams"),
        };
        ListedGroup {
            group_id: group_id.clone(),
            protocol_type,
            group_state: state.into(),
            group_type: kind.into(),
            ..Default::default()
        }
    }

    /// The tombstones for the group and all its offsets.
    fn tombstones(&self, group_id: &Str) -> Vec<Record> {
        let offsets = self.offsets.iter();
        let mut all: Vec<Record> = offsets
            .map(|(topic, partition, _)| Groups::offset_tombstone(group_id, topic, partition))
            .collect();
        all.extend(self.members.tombstones(group_id));
        all
    }
}

impl ClassicGroup {
    /// Describes the group for DescribeGroups. The protocol and the members' metadata are included only while the group
    /// is stable.
    fn describe(&self, group_id: &Str) -> DescribedGroup {
        let protocol = self.protocol().filter(|_| self.is_stable());
        DescribedGroup {
            group_id: group_id.clone(),
            group_state: self.state().into(),
            protocol_type: self.protocol_type().cloned().unwrap_or_default(),
            protocol_data: protocol.cloned().unwrap_or_default(),
            members: self
                .members()
                .iter()
                .map(|(member_id, member)| member.describe(member_id, protocol))
                .collect(),
            ..Default::default()
        }
    }
}

impl ClassicMember {
    fn describe(&self, member_id: &Str, protocol: Option<&Str>) -> DescribedGroupMember {
        DescribedGroupMember {
            member_id: member_id.clone(),
            group_instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            member_metadata: protocol.map(|name| self.metadata(name)).unwrap_or_default(),
            member_assignment: self.assignment.clone(),
            ..Default::default()
        }
    }
}
