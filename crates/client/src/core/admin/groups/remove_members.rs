//! Removes members from a group by sending LeaveGroup on their behalf, so that the group need not wait for a member
//! that is permanently gone.

use crate::core::admin::text;
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse,
};

/// Identifies a member to remove.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberToRemove {
    /// A member by its id.
    Member(String),
    /// A static member by its `group.instance.id` (KIP-345).
    Instance(String),
}

/// Removes members from a group, which then reassigns its partitions.
#[derive(Clone, Debug, Default)]
pub struct RemoveGroupMembers {
    /// The group.
    pub group: String,
    /// The members to remove.
    pub members: Vec<MemberToRemove>,
    /// The reason for the removal, which the broker logs. It should not exceed 255 characters.
    pub reason: String,
}

impl Operation for RemoveGroupMembers {
    type Key = MemberToRemove;
    type Value = ();
    type Request = LeaveGroupRequest;

    fn keys(&self) -> Vec<MemberToRemove> {
        self.members.clone()
    }

    fn subject(&self, key: &MemberToRemove) -> Subject {
        match key {
            MemberToRemove::Member(id) | MemberToRemove::Instance(id) => {
                Subject::Member(id.clone())
            }
        }
    }

    fn destination(&self, _key: &MemberToRemove) -> Destination {
        super::coordinator(&self.group)
    }

    fn request(
        &self,
        keys: &[MemberToRemove],
        version: i16,
    ) -> Result<LeaveGroupRequest, &'static str> {
        if version < 3 {
            return Err("removing other members than the client itself");
        }
        let members = keys.iter().map(|key| {
            let (member_id, instance) = match key {
                MemberToRemove::Member(id) => (id.as_str(), None),
                MemberToRemove::Instance(id) => ("", Some(text(id))),
            };
            MemberIdentity {
                member_id: text(member_id),
                group_instance_id: instance,
                reason: (version >= 5).then(|| text(&self.reason)),
                ..Default::default()
            }
        });
        let members = members.collect();
        Ok(LeaveGroupRequest { group_id: text(&self.group), members, ..Default::default() })
    }

    fn answered(
        &self,
        keys: &[MemberToRemove],
        response: LeaveGroupResponse,
        _version: i16,
    ) -> Answers<Self> {
        let api = LeaveGroupRequest::KEY;
        let group = || super::subject(&self.group);
        if let Some(refusal) = Refusal::from_code(api, group, response.error_code, None) {
            return keys.iter().map(|key| (key.clone(), Err(refusal.clone()))).collect();
        }
        let named = |member: &MemberResponse| match &member.group_instance_id {
            // For a dynamic member the response has a null instance id, or an empty one from some brokers.
            Some(instance) if !instance.is_empty() => {
                MemberToRemove::Instance(instance.to_string())
            }
            _ => MemberToRemove::Member(member.member_id.to_string()),
        };
        let each = response
            .members
            .iter()
            .map(|member| key_result(self, named(member), member.error_code, None, ()));
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}
