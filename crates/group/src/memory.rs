//! Estimates the memory of groups, and how much a request would add to it.
//!
//! The sizes include the unused room in B-tree nodes. A request that only replaces state adds nothing.

use crate::api::{Api, Request};
use crate::groups::{Group, GroupRef, Groups, Members};
use crate::record::Record;
use headwater_protocol::Message;
use headwater_protocol::messages::join_group::JoinGroupRequest;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_protocol::wire::{Reader, Str, Writer};

/// A group without members or offsets.
pub(crate) const GROUP_BYTES: usize = 2 << 10;
/// The first nodes of a group's maps of members, and its timers.
pub(crate) const MEMBERS_BYTES: usize = 4 << 10;
/// A member without its texts and its assignment.
pub(crate) const MEMBER_BYTES: usize = 1 << 10;
/// A topic in a group's offsets.
pub(crate) const TOPIC_BYTES: usize = 1 << 10;
/// A committed offset without its metadata.
pub(crate) const OFFSET_BYTES: usize = 140;
/// An offset of an open transaction without its texts.
const PENDING_OFFSET_BYTES: usize = 800;
/// A partition or a task in one set.
pub(crate) const ENTRY_BYTES: usize = 80;
/// A string without its characters, in a list and in an index.
const TEXT_BYTES: usize = 128;
/// A member's subscription or assignment may reach this size without a reservation.
pub(crate) const FREE_BYTES: usize = 4 << 10;
/// A transaction may commit offsets of this size without a reservation, if the group has them already.
const FREE_PENDING_BYTES: usize = 64 << 10;

/// The memory of strings that a group may hold twice.
pub(crate) fn texts_bytes<'a>(texts: impl IntoIterator<Item = &'a Str>) -> usize {
    texts.into_iter().map(|text| TEXT_BYTES + 2 * text.len()).sum()
}

/// The memory of a classic member's protocols, which its group's record holds again.
pub(crate) fn protocols_bytes<'a>(protocols: impl Iterator<Item = (&'a Str, usize)>) -> usize {
    protocols.map(|(name, metadata_bytes)| texts_bytes([name]) + 2 * metadata_bytes).sum()
}

/// The memory of a decoded message. It is slow, and meant for the deeply nested messages of streams groups.
pub(crate) fn message_bytes<M: Message>(message: &M) -> usize {
    let (mut writer, version) = (Writer::new(), *M::VERSIONS.end());
    let Ok(encoded) = message.encode(&mut writer, version).and_then(|()| writer.into_bytes())
    else {
        return 0;
    };
    let (length, mut reader) = (encoded.len(), Reader::new(encoded));
    // A failed decoding has counted its memory up to the reader's limit.
    let _ = M::decode(&mut reader, version);
    length + reader.memory_used()
}

impl Group {
    pub(crate) fn memory_bytes(&self, id: &Str) -> usize {
        let members = match &self.members {
            Members::Classic(group) => group.memory_bytes(),
            Members::Consumer(group) => group.memory_bytes(),
            Members::Streams(group) => group.memory_bytes(),
        };
        GROUP_BYTES + texts_bytes([id]) + members + self.offsets.memory_bytes()
    }
}

impl Record {
    /// The estimated memory of this record while its transaction is open.
    pub fn pending_bytes(&self) -> usize {
        let Self::OffsetCommit(key, value) = self else { return 0 };
        let metadata_bytes = value.as_ref().map_or(0, |value| value.metadata.len());
        PENDING_OFFSET_BYTES + key.group.len() + key.topic.len() + metadata_bytes
    }
}

impl Groups {
    /// The id and the estimated memory of each group.
    pub fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        let groups = self.groups.iter().map(|(id, group)| (&**id, group.memory_bytes(id)));
        groups.chain(self.shares.sizes())
    }

    /// The estimated memory of one group.
    pub fn group_bytes(&self, id: &str) -> usize {
        let group = self.groups.get_key_value(id).map_or(0, |(id, group)| group.memory_bytes(id));
        group + self.shares.get(id).map_or(0, |group| group.memory_bytes(id))
    }

    /// The estimated memory of the members that a request would describe.
    pub fn described_bytes(&self, api: &Api) -> usize {
        let ids = match api {
            Api::DescribeGroups(it) => &it.groups,
            Api::ConsumerGroupDescribe(it) => &it.group_ids,
            Api::StreamsGroupDescribe(it) => &it.group_ids,
            Api::ShareGroupDescribe(ids) => ids,
            _ => return 0,
        };
        let offsets =
            |id: &Str| self.groups.get(id).map_or(0, |group| group.offsets.memory_bytes());
        ids.iter().map(|id| self.group_bytes(id) - offsets(id)).sum()
    }

    /// The group of a request that may add memory, and the estimated bytes. The assignment that the coordinator
    /// computes for a member is not included.
    pub fn growth<'r>(
        &self,
        request: &'r Request,
        in_transaction: bool,
    ) -> Option<(&'r str, usize)> {
        let member = |group: &Str, id: &Str, joins: bool, sent_bytes: usize| {
            if !joins && sent_bytes <= FREE_BYTES {
                return 0;
            }
            match self.subscription_bytes(group, id) {
                Some(known) => sent_bytes.saturating_sub(known.max(FREE_BYTES)),
                None if joins => {
                    let names = texts_bytes([id, &request.caller.client_id]);
                    self.new_group_bytes(group) + MEMBERS_BYTES + MEMBER_BYTES + names + sent_bytes
                }
                None => 0,
            }
        };
        let (group, bytes) = match &request.api {
            Api::OffsetCommit(it) => (&it.group_id, self.commit_growth(it, in_transaction)),
            Api::JoinGroup(it) => {
                (&it.group_id, member(&it.group_id, &it.member_id, true, join_bytes(it)))
            }
            Api::SyncGroup(it) => {
                let sizes =
                    it.assignments.iter().filter(|one| 2 * one.assignment.len() > FREE_BYTES);
                let added = sizes.map(|one| {
                    let known = self.assignment_bytes(&it.group_id, &one.member_id);
                    (2 * one.assignment.len()).saturating_sub(known.max(FREE_BYTES))
                });
                (&it.group_id, added.sum())
            }
            Api::ConsumerGroupHeartbeat(it) if it.member_epoch >= 0 => {
                let names = it.subscribed_topic_names.iter().flatten();
                let others = [&it.subscribed_topic_regex, &it.instance_id, &it.rack_id];
                let sent = texts_bytes(names.chain(others.into_iter().flatten()));
                (&it.group_id, member(&it.group_id, &it.member_id, it.member_epoch == 0, sent))
            }
            Api::ShareGroupHeartbeat(it) if it.member_epoch >= 0 => {
                let sent =
                    texts_bytes(it.subscribed_topic_names.iter().flatten().chain(&it.rack_id));
                (&it.group_id, member(&it.group_id, &it.member_id, it.member_epoch == 0, sent))
            }
            Api::StreamsGroupHeartbeat(it) if it.member_epoch >= 0 => {
                let joins = it.member_epoch == 0;
                let texts = if joins {
                    message_bytes(&**it)
                } else {
                    let tags =
                        it.client_tags.iter().flatten().flat_map(|tag| [&tag.key, &tag.value]);
                    texts_bytes(tags.chain(&it.process_id).chain(&it.rack_id))
                };
                let (id, offsets) = self.streams_member_growth(it);
                (&it.group_id, member(&it.group_id, id, joins, texts) + offsets)
            }
            Api::AlterShareGroupOffsets(it) => (&it.group_id, self.new_group_bytes(&it.group_id)),
            _ => return None,
        };
        (bytes > 0).then_some((&**group, bytes))
    }

    fn new_group_bytes(&self, id: &Str) -> usize {
        self.find(id).map_or_else(|| GROUP_BYTES + texts_bytes([id]), |_| 0)
    }

    /// The memory of the texts that a member has sent. It is `None` for an unknown member.
    fn subscription_bytes(&self, group: &str, member: &str) -> Option<usize> {
        match self.find(group)? {
            GroupRef::Classic(group) => Some(group.members().get(member)?.subscription_bytes()),
            GroupRef::Consumer(group) => Some(group.member(member)?.subscription_bytes()),
            GroupRef::Streams(group) => group.subscription_bytes(member),
            GroupRef::Share(group) => Some(group.members.get(member)?.subscription_bytes()),
        }
    }

    fn assignment_bytes(&self, group: &str, member: &str) -> usize {
        let Some(GroupRef::Classic(group)) = self.find(group) else { return 0 };
        group.members().get(member).map_or(0, |member| 2 * member.assignment.len())
    }

    fn commit_growth(&self, request: &OffsetCommitRequest, in_transaction: bool) -> usize {
        let offsets = self.groups.get(&request.group_id).map(|group| &group.offsets);
        let mut bytes = offsets.map_or_else(|| self.new_group_bytes(&request.group_id), |_| 0);
        let mut pending_bytes = 0;
        for topic in &request.topics {
            if !offsets.is_some_and(|offsets| offsets.has_topic(&topic.name)) {
                bytes += TOPIC_BYTES + topic.name.len();
            }
            for partition in &topic.partitions {
                let new = partition.committed_metadata.as_ref().map_or(0, |text| text.len());
                let old = offsets.and_then(|all| all.get(&topic.name, partition.partition_index));
                bytes += match old {
                    // Clients put a timestamp or a host name there, whose length varies.
                    Some(_) if new <= OFFSET_BYTES => 0,
                    Some(old) => new.saturating_sub(old.metadata.as_deref().map_or(0, str::len)),
                    None => OFFSET_BYTES + new,
                };
                pending_bytes += PENDING_OFFSET_BYTES + request.group_id.len() + new;
            }
        }
        bytes + if in_transaction { pending_bytes.saturating_sub(FREE_PENDING_BYTES) } else { 0 }
    }
}

fn join_bytes(request: &JoinGroupRequest) -> usize {
    let protocols = request.protocols.iter().map(|one| (&one.name, one.metadata.len()));
    protocols_bytes(protocols) + texts_bytes(&request.group_instance_id)
}
