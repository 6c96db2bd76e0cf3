//! Converts a live group between the classic and the consumer protocol (KIP-848, "Online migration").
//!
//! A classic group is upgraded when the first member with the consumer protocol joins. The others remain as classic
//! members of the consumer group. The group is downgraded when the last member with the consumer protocol leaves.
//! `group.consumer.migration.policy` decides which directions are allowed.

use super::classic_members::{first_protocol, owned_partitions, read, write_assignment};
use super::heartbeat::Refusal;
use super::reconcile::{CurrentAssignment, MemberState, PartitionEpochs};
use super::state::{Member, current_value, target_value};
use super::{ConsumerGroup, group_key, member_key};
use crate::classic::{CONSUMER_PROTOCOL_TYPE, ClassicGroup, ClassicMember};
use crate::groups::Members;
use crate::record::Record;
use crate::{ClusterView, Groups, MigrationPolicy, Turn};
use bytes::Bytes;
use headwater_protocol::messages::classic_group_records::{GroupMetadataValue, MemberMetadata};
use headwater_protocol::messages::consumer_group_records::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupMemberMetadataValue,
    ConsumerGroupMetadataValue, ConsumerGroupTargetAssignmentMetadataValue,
};
use headwater_protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_protocol::messages::group_record_keys::GroupMetadataKey;
use headwater_protocol::wire::{Reader, Str};
use headwater_types::{ErrorCode, PartitionIndex, TopicPartition};
use std::collections::BTreeSet;

impl Groups {
    /// Upgrades a classic group, so that a member with the consumer protocol can join.
    pub(super) fn upgrade(&mut self, turn: &mut Turn<'_>, group_id: &Str) -> Result<(), Refusal> {
        let Some(Members::Classic(group)) = self.groups.get_mut(group_id).map(|it| &mut it.members)
        else {
            return Ok(());
        };
        let mut records = Vec::new();
        if group.stored.is_some() {
            records.push(Record::GroupMetadata(classic_key(group_id), None));
        }
        if !group.is_empty() {
            records.extend(upgrade_records(group, group_id, turn)?);
            // Make the members that wait in JoinGroup or SyncGroup rejoin. They then join the upgraded consumer group.
            for (ticket, response) in group.fail_waiting(ErrorCode::RebalanceInProgress) {
                turn.reply(ticket, response);
            }
        }
        for record in records {
            turn.emit(self, record);
        }
        self.restore_consumer_deadlines(turn.now, turn.world, group_id);
        Ok(())
    }

    /// Whether the group should be downgraded to a classic group once the `leaving` members are gone.
    pub(super) fn should_downgrade(
        &self,
        turn: &Turn<'_>,
        group_id: &str,
        leaving: &BTreeSet<Str>,
    ) -> bool {
        let settings = turn.world.settings();
        let may = match settings.group_consumer_migration_policy {
            MigrationPolicy::Disabled | MigrationPolicy::Upgrade => false,
            MigrationPolicy::Downgrade | MigrationPolicy::Bidirectional => true,
        };
        let Some(group) = self.consumer(group_id) else { return false };
        let staying = || group.remaining_members(leaving);
        may && staying().all(|(_, member)| member.classic().is_some())
            && (1..=settings.group_max_size).contains(&staying().count())
    }

    /// Downgrades a group to a classic group. All members except `leaving` must use the classic protocol.
    pub(super) fn downgrade(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        leaving: &BTreeSet<Str>,
    ) {
        let Some(group) = self.consumer(group_id) else { return };
        let value = downgrade_value(group, leaving, turn);
        let is_settled = |member: &Member| {
            member.current().state == MemberState::Stable && member.epoch() == group.epoch()
        };
        let settled = group.remaining_members(leaving).all(|(_, member)| is_settled(member));
        let rebalance = !leaving.is_empty() || !settled;
        let members = group.remaining_members(leaving);
        let protocols: Vec<_> = members.map(|(id, it)| (id.clone(), protocols_of(it))).collect();
        let mut records = group.tombstones(group_id);
        records.push(Record::GroupMetadata(classic_key(group_id), Some(value)));
        for record in records {
            turn.emit(self, record);
        }
        self.restore_classic(group_id, turn.now);
        // The record holds only the chosen protocol, but a new member may share just another one.
        if let Some(group) = self.groups.get_mut(group_id).and_then(|it| it.classic_mut()) {
            for (member_id, protocols) in protocols {
                group.set_protocols(&member_id, protocols);
            }
        }
        if rebalance {
            self.rebalance_classic_group(turn, group_id);
        }
    }
}

impl ConsumerGroup {
    fn remaining_members(&self, leaving: &BTreeSet<Str>) -> impl Iterator<Item = (&Str, &Member)> {
        self.members().filter(|(id, ..)| !leaving.contains(*id)).map(|(id, member, _)| (id, member))
    }
}

fn classic_key(group_id: &Str) -> GroupMetadataKey {
    GroupMetadataKey { group: group_id.clone() }
}

/// The records that turn a classic group into a consumer group. Each member keeps its partitions.
fn upgrade_records(
    group: &ClassicGroup,
    group_id: &Str,
    turn: &Turn<'_>,
) -> Result<Vec<Record>, Refusal> {
    let refuse = |reason| Refusal::NotUpgraded { group: group_id.clone(), reason };
    let settings = turn.world.settings();
    match settings.group_consumer_migration_policy {
        MigrationPolicy::Disabled | MigrationPolicy::Downgrade => {
            return Err(refuse("group.consumer.migration.policy forbids it"));
        }
        MigrationPolicy::Upgrade | MigrationPolicy::Bidirectional => {}
    }
    if !group.uses_consumer_protocol() {
        return Err(refuse("its members are no Kafka consumers"));
    }
    let members_max = settings.group_consumer_max_size;
    if group.members().len() > members_max {
        return Err(refuse("it has more members than group.consumer.max.size"));
    }
    if group.members().len() == members_max {
        return Err(Refusal::Full(members_max));
    }

    let epoch = group.generation();
    let mut members = Vec::new();
    for (id, member) in group.members() {
        let has = assigned_partitions(member, turn.world).map_err(refuse)?;
        let told = member_metadata(member, group.protocol()).map_err(refuse)?;
        members.push((id, has, told));
    }
    // The group leader may have assigned a partition to two members. Until they rejoin, only the first member owns it.
    let mut taken = BTreeSet::new();
    for (_, has, _) in &mut members {
        has.retain(|partition| taken.insert(*partition));
    }
    // During a rebalance the stored assignment may be gone while members still own partitions, so add those that they
    // report.
    for (_, has, (_, subscription)) in &mut members {
        let says_it_has = owned_partitions(subscription, turn.world);
        has.extend(says_it_has.into_iter().filter(|partition| taken.insert(*partition)));
    }

    let (mut metadata, mut targets, mut currents) = (Vec::new(), Vec::new(), Vec::new());
    for (id, has, (wants, _)) in members {
        let assigned: PartitionEpochs = has.iter().map(|&partition| (partition, epoch)).collect();
        let current =
            CurrentAssignment { epoch, previous_epoch: epoch, assigned, ..Default::default() };
        let key = || member_key(group_id, id);
        metadata.push(Record::ConsumerGroupMemberMetadata(key(), Some(wants)));
        let target = Some(target_value(&has));
        targets.push(Record::ConsumerGroupTargetAssignmentMember(key(), target));
        let current = Some(current_value(&current));
        currents.push(Record::ConsumerGroupCurrentMemberAssignment(key(), current));
    }
    let group_value = ConsumerGroupMetadataValue { epoch, ..Default::default() };
    let target_value = ConsumerGroupTargetAssignmentMetadataValue {
        assignment_epoch: epoch,
        ..Default::default()
    };
    let mut records = metadata;
    records.push(Record::ConsumerGroupMetadata(group_key(group_id), Some(group_value)));
    records.extend(targets);
    let key = group_key(group_id);
    records.push(Record::ConsumerGroupTargetAssignmentMetadata(key, Some(target_value)));
    records.extend(currents);
    Ok(records)
}

/// The partitions that a classic group's leader assigned to a member.
fn assigned_partitions(
    member: &ClassicMember,
    cluster: &(impl ClusterView + ?Sized),
) -> Result<BTreeSet<TopicPartition>, &'static str> {
    if member.assignment.is_empty() {
        return Ok(BTreeSet::new());
    }
    let (assignment, _): (ConsumerProtocolAssignment, _) =
        read(member.assignment.clone()).map_err(|_| "a member's assignment cannot be decoded")?;
    if assignment.user_data.is_some_and(|data| !data.is_empty()) {
        return Err("a custom assignor gives its members more than partitions");
    }
    let topics = assignment.assigned_partitions.iter();
    let topics = topics.filter_map(|it| Some((cluster.topic(&it.topic)?.id, &it.partitions)));
    let mut partitions = BTreeSet::new();
    for (topic, indexes) in topics {
        let partition = |&index| TopicPartition { topic, partition: PartitionIndex(index) };
        partitions.extend(indexes.iter().map(partition));
    }
    Ok(partitions)
}

/// Converts a classic member's metadata for a consumer group, and also returns its decoded subscription.
fn member_metadata(
    member: &ClassicMember,
    protocol: Option<&Str>,
) -> Result<(ConsumerGroupMemberMetadataValue, ConsumerProtocolSubscription), &'static str> {
    let spoken = protocol.or(member.protocols.first().map(|(name, _)| name));
    let told = member.metadata(spoken.map(|name| &**name).unwrap_or_default());
    let (subscription, _): (ConsumerProtocolSubscription, _) =
        read(told).map_err(|_| "a member's subscription cannot be decoded")?;
    let topics: BTreeSet<Str> = subscription.topics.iter().cloned().collect();
    // The member's SyncGroup names the selected protocol, and is checked against the first one (KAFKA-21719).
    let mut protocols = Vec::from_iter(&member.protocols);
    protocols.sort_by_key(|(name, _)| Some(name) != spoken);
    let protocols = protocols.into_iter().map(|(name, metadata)| ClassicProtocol {
        name: name.clone(),
        metadata: metadata.clone(),
        ..Default::default()
    });
    let wants = ConsumerGroupMemberMetadataValue {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id.clone().filter(|rack_id| !rack_id.is_empty()),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: topics.into_iter().collect(),
        subscribed_topic_regex: Some(Str::new()),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms: member.session_timeout_ms,
            supported_protocols: protocols.collect(),
            ..Default::default()
        }),
        ..Default::default()
    };
    Ok((wants, subscription))
}

/// The classic group record for the remaining members. Each keeps its assigned and its unrevoked partitions, so that no
/// other member gets them if the group is upgraded again before they rejoin.
fn downgrade_value(
    group: &ConsumerGroup,
    leaving: &BTreeSet<Str>,
    turn: &Turn<'_>,
) -> GroupMetadataValue {
    let names = |member: &Member| -> BTreeSet<Str> {
        let protocols = member.classic().map(|it| &it.supported_protocols[..]).unwrap_or_default();
        protocols.iter().map(|protocol| protocol.name.clone()).collect()
    };
    // The members have a common protocol, because JoinGroup checks that.
    let known = group.remaining_members(leaving).map(|(_, member)| names(member));
    let common = known.reduce(|one, other| &one & &other).unwrap_or_default();
    let best = group.remaining_members(leaving).filter_map(|(_, member)| first_protocol(member));
    let best = best.map(|it| &it.name).find(|name| common.contains(*name)).or(common.first());
    let protocol = best.cloned().unwrap_or_default();

    let members = group.remaining_members(leaving).filter_map(|(id, member)| {
        let (metadata, classic) = (member.metadata()?, member.classic()?);
        let spoken = classic.supported_protocols.iter().find(|it| it.name == protocol)?;
        let version = Reader::new(spoken.metadata.clone()).i16().unwrap_or(0);
        // `write_assignment` below cannot fail, because the name of an existing topic is never too long to encode.
        let current = member.current();
        let has: BTreeSet<&TopicPartition> =
            current.assigned.keys().chain(current.revoking.keys()).collect();
        let assignment = write_assignment(has, version, turn.world).unwrap_or_default();
        Some(MemberMetadata {
            member_id: id.clone(),
            group_instance_id: metadata.instance_id.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            rebalance_timeout: metadata.rebalance_timeout_ms,
            session_timeout: classic.session_timeout_ms,
            subscription: spoken.metadata.clone(),
            assignment,
            ..Default::default()
        })
    });
    GroupMetadataValue {
        protocol_type: Str::from_static(CONSUMER_PROTOCOL_TYPE),
        generation: group.epoch(),
        members: members.collect(),
        current_state_timestamp: turn.now.wall_ms,
        protocol: Some(protocol.clone()),
        leader: None,
        ..Default::default()
    }
}

/// A classic member's protocols with their metadata. If a name repeats, the first one wins.
fn protocols_of(member: &Member) -> Vec<(Str, Bytes)> {
    let all = member.classic().into_iter().flat_map(|it| &it.supported_protocols);
    let mut names = BTreeSet::new();
    let distinct = all.filter(|it| names.insert(it.name.clone()));
    distinct.map(|it| (it.name.clone(), it.metadata.clone())).collect()
}
