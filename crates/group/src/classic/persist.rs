//! Converts a classic group to and from its log record.

use super::{ClassicGroup, ClassicMember, Phase};
use crate::record::Record;
use bytes::Bytes;
use headwater_protocol::Message;
use headwater_protocol::messages::classic_group_records::{GroupMetadataValue, MemberMetadata};
use headwater_protocol::messages::consumer_protocol::ConsumerProtocolSubscription;
use headwater_protocol::messages::group_record_keys::GroupMetadataKey;
use headwater_protocol::wire::{DecodeError, Reader, Str};
use headwater_types::Now;
use std::collections::BTreeSet;

impl ClassicGroup {
    /// The record of a new group without members.
    pub fn new_record(group_id: &Str, now: Now) -> Record {
        let value =
            GroupMetadataValue { current_state_timestamp: now.wall_ms, ..Default::default() };
        Record::GroupMetadata(GroupMetadataKey { group: group_id.clone() }, Some(value))
    }

    /// The record of the group's current state. It is written at the end of a rebalance, when no request is waiting.
    pub fn to_record(&self, group_id: &Str) -> Record {
        let protocol = self.protocol.clone();
        let members = self.members.iter().map(|(id, member)| MemberMetadata {
            member_id: id.clone(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(protocol.as_deref().unwrap_or_default()),
            assignment: member.assignment.clone(),
            ..Default::default()
        });
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            leader: self.leader.clone(),
            current_state_timestamp: self.since_ms.unwrap_or(-1),
            members: members.collect(),
            protocol,
            ..Default::default()
        };
        Record::GroupMetadata(GroupMetadataKey { group: group_id.clone() }, Some(value))
    }

    /// Rebuilds the group from its last written record. Only the highest generation used and the newest ids of static
    /// members carry over. Sessions begin at `now`; the caller sets their timers.
    pub fn restored(&mut self, now: Now) -> Self {
        let mut group = Self {
            stored: self.stored.take(),
            highest_generation: self.highest_generation,
            ..Self::default()
        };
        let Some(value) = group.stored.clone() else { return group };
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type).filter(|name| !name.is_empty());
        group.protocol = value.protocol;
        group.since_ms = Some(value.current_state_timestamp).filter(|since_ms| *since_ms >= 0);
        if !value.members.is_empty() {
            group.phase = Phase::Stable { sync_deadline_ms: None };
        }
        let protocol = group.protocol.clone().unwrap_or_default();
        for member in value.members {
            let timeout_ms = match member.rebalance_timeout {
                -1 => member.session_timeout,
                given => given,
            };
            let live = ClassicMember {
                instance_id: member.group_instance_id,
                client_id: member.client_id,
                client_host: member.client_host,
                rebalance_timeout_ms: timeout_ms,
                session_timeout_ms: member.session_timeout,
                protocols: vec![(protocol.clone(), member.subscription)],
                assignment: member.assignment,
                synced: true,
                deadline_ms: now.deadline_after(member.session_timeout.into()),
                ..Default::default()
            };
            // Guard against a damaged record that lists a member twice.
            group.take_member(&member.member_id);
            group.insert(member.member_id, live);
        }
        for (instance, written) in &group.static_members {
            let newest = self.rolled_back_ids.get(instance).or(self.static_members.get(instance));
            if let Some(newest) = newest.filter(|newest| *newest != written) {
                group.rolled_back_ids.insert(instance.clone(), newest.clone());
            }
        }
        group.leader =
            value.leader.filter(|leader| group.members.contains_key(leader)).or(group.leader);
        group.topics = group.read_subscriptions();
        group
    }

    /// The subscribed topics, if the members are consumers and their subscriptions can be decoded.
    pub(super) fn read_subscriptions(&self) -> Option<BTreeSet<Str>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        let mut topics = BTreeSet::new();
        if let Some(protocol) = &self.protocol {
            for member in self.members.values() {
                topics.extend(subscribed_topics(member.metadata(protocol)).ok()?);
            }
        }
        Some(topics)
    }
}

/// The topics in a consumer's subscription. Decodes it as version 0, because later versions only append fields.
fn subscribed_topics(metadata: Bytes) -> Result<Vec<Str>, DecodeError> {
    let mut metadata = Reader::new(metadata);
    metadata.i16()?;
    Ok(ConsumerProtocolSubscription::decode(&mut metadata, 0)?.topics)
}
