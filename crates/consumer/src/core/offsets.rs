//! A group's committed offsets: OffsetFetch and OffsetCommit as multi-partition operations.
//!
//! Both go to the group's coordinator and identify topics by name, which every broker supports. Version 10 would
//! require topic ids.

use headwater_client::admin::PartitionKey;
use headwater_client::{Answers, Destination, Operation, Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeMap;

/// The newest version of OffsetFetch and OffsetCommit that identifies topics by name.
const NEWEST_BY_NAME: i16 = 9;

/// The first version of OffsetFetch that asks for several groups at once.
const FETCH_GROUPS_FROM: i16 = 8;

/// The first version of OffsetFetch that waits for open transactions.
const FETCH_STABLE_FROM: i16 = 7;

/// A committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the record before `offset`, or -1 if unknown.
    pub leader_epoch: i32,
    /// The application's metadata for this commit.
    pub metadata: String,
}

/// Identifies the group member that commits offsets, so that the coordinator can reject commits from former members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The member id. It is empty for a consumer that commits offsets without joining the group.
    pub member_id: Str,
    /// The member's epoch or the group's generation; -1 without membership.
    pub epoch: i32,
    /// `group.instance.id`
    pub instance_id: Option<Str>,
}

impl Default for Identity {
    fn default() -> Self {
        Self { member_id: Str::new(), epoch: -1, instance_id: None }
    }
}

/// Fetches a group's committed offsets. The result is `None` for a partition that has no committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchOffsets {
    /// The group.
    pub group: String,
    /// The partitions.
    pub partitions: Vec<PartitionKey>,
}

/// Commits offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitOffsets {
    /// The group.
    pub group: String,
    /// The member that commits.
    pub identity: Identity,
    /// The offsets to commit.
    pub offsets: BTreeMap<PartitionKey, CommittedOffset>,
}

fn coordinator(group: &str) -> Destination {
    Destination::Coordinator { group: group.to_owned() }
}

fn subject(key: &PartitionKey) -> Subject {
    Subject::Partition { topic: key.topic.clone(), partition: key.partition }
}

fn by_topic(keys: &[PartitionKey]) -> BTreeMap<&str, Vec<i32>> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for key in keys {
        topics.entry(&key.topic).or_default().push(key.partition);
    }
    topics
}

impl Operation for FetchOffsets {
    type Key = PartitionKey;
    type Value = Option<CommittedOffset>;
    type Request = OffsetFetchRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.partitions.clone()
    }

    fn subject(&self, key: &PartitionKey) -> Subject {
        subject(key)
    }

    fn destination(&self, _key: &PartitionKey) -> Destination {
        coordinator(&self.group)
    }

    fn version_max(&self) -> i16 {
        NEWEST_BY_NAME
    }

    fn request(
        &self,
        keys: &[PartitionKey],
        version: i16,
    ) -> Result<OffsetFetchRequest, &'static str> {
        let group_id = Str::from(self.group.as_str());
        let topics = by_topic(keys);
        // Wait for offsets that an open transaction may still change.
        let require_stable = version >= FETCH_STABLE_FROM;
        if version < FETCH_GROUPS_FROM {
            let topics = topics.into_iter().map(|(topic, partition_indexes)| {
                let name = Str::from(topic);
                OffsetFetchRequestTopic { name, partition_indexes, ..Default::default() }
            });
            let topics = Some(topics.collect());
            return Ok(OffsetFetchRequest {
                group_id,
                topics,
                require_stable,
                ..Default::default()
            });
        }
        let topics = topics.into_iter().map(|(topic, partition_indexes)| {
            let name = Str::from(topic);
            OffsetFetchRequestTopics { name, partition_indexes, ..Default::default() }
        });
        let topics = Some(topics.collect());
        let group = OffsetFetchRequestGroup { group_id, topics, ..Default::default() };
        Ok(OffsetFetchRequest { groups: vec![group], require_stable, ..Default::default() })
    }

    fn answered(
        &self,
        keys: &[PartitionKey],
        response: OffsetFetchResponse,
        version: i16,
    ) -> Answers<Self> {
        let api = OffsetFetchRequest::KEY;
        let mut results = Vec::new();
        let mut settle = |topic: &Str, partition: i32, code: i16, found: CommittedOffset| {
            let key = PartitionKey::new(topic.to_string(), partition);
            let refusal = Refusal::from_code(api, || subject(&key), code, None);
            let found = (found.offset >= 0).then_some(found);
            results.push((key, refusal.map_or(Ok(found), Err)));
        };
        let offset = |offset: i64, leader_epoch: i32, metadata: Option<Str>| {
            let metadata = metadata.map(|text| text.to_string()).unwrap_or_default();
            CommittedOffset { offset, leader_epoch, metadata }
        };
        let mut code = response.error_code;
        if version < FETCH_GROUPS_FROM {
            for topic in response.topics {
                for one in topic.partitions {
                    let found =
                        offset(one.committed_offset, one.committed_leader_epoch, one.metadata);
                    settle(&topic.name, one.partition_index, one.error_code, found);
                }
            }
        } else {
            for group in response.groups.into_iter().filter(|group| group.group_id == self.group) {
                code = group.error_code;
                for topic in group.topics {
                    for one in topic.partitions {
                        let found =
                            offset(one.committed_offset, one.committed_leader_epoch, one.metadata);
                        settle(&topic.name, one.partition_index, one.error_code, found);
                    }
                }
            }
        }
        if code != ErrorCode::None.code() {
            let refused = |key: &PartitionKey| {
                let group = || Subject::Group(self.group.clone());
                let refusal = Refusal::from_code(api, group, code, None);
                (key.clone(), refusal.map_or(Ok(None), Err))
            };
            return keys.iter().map(refused).collect();
        }
        results
    }

    fn throttle_ms(&self, response: &OffsetFetchResponse) -> i32 {
        response.throttle_time_ms
    }
}

impl Operation for CommitOffsets {
    type Key = PartitionKey;
    type Value = ();
    type Request = OffsetCommitRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.offsets.keys().cloned().collect()
    }

    fn subject(&self, key: &PartitionKey) -> Subject {
        subject(key)
    }

    fn destination(&self, _key: &PartitionKey) -> Destination {
        coordinator(&self.group)
    }

    fn keys_per_request_max(&self) -> usize {
        // Never split a commit across requests, because it could then be applied only in part.
        usize::MAX
    }

    fn version_max(&self) -> i16 {
        NEWEST_BY_NAME
    }

    fn request(
        &self,
        keys: &[PartitionKey],
        _version: i16,
    ) -> Result<OffsetCommitRequest, &'static str> {
        let topics = by_topic(keys).into_iter().map(|(topic, partitions)| {
            let partitions = partitions.into_iter().filter_map(|partition| {
                let offset = self.offsets.get(&PartitionKey::new(topic, partition))?;
                Some(OffsetCommitRequestPartition {
                    partition_index: partition,
                    committed_offset: offset.offset,
                    committed_leader_epoch: offset.leader_epoch,
                    committed_metadata: Some(Str::from(offset.metadata.as_str())),
                    ..Default::default()
                })
            });
            OffsetCommitRequestTopic {
                name: Str::from(topic),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        Ok(OffsetCommitRequest {
            group_id: Str::from(self.group.as_str()),
            generation_id_or_member_epoch: self.identity.epoch,
            member_id: self.identity.member_id.clone(),
            group_instance_id: self.identity.instance_id.clone(),
            topics: topics.collect(),
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[PartitionKey],
        response: OffsetCommitResponse,
        _version: i16,
    ) -> Answers<Self> {
        let mut results = Vec::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let key = PartitionKey::new(topic.name.to_string(), partition.partition_index);
                let (api, code) = (OffsetCommitRequest::KEY, partition.error_code);
                let refusal = Refusal::from_code(api, || subject(&key), code, None);
                results.push((key, refusal.map_or(Ok(()), Err)));
            }
        }
        results
    }

    fn throttle_ms(&self, response: &OffsetCommitResponse) -> i32 {
        response.throttle_time_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::Message;
    use headwater_protocol::messages::offset_fetch::{
        OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
        OffsetFetchResponseTopic, OffsetFetchResponseTopics,
    };
    use headwater_protocol::wire::Writer;

    fn key() -> PartitionKey {
        PartitionKey::new("t", 1)
    }

    fn fetch() -> FetchOffsets {
        FetchOffsets { group: "g".to_owned(), partitions: vec![key()] }
    }

    #[test]
    fn requests_encode_in_every_version() {
        let commit = CommitOffsets {
            group: "g".to_owned(),
            identity: Identity::default(),
            offsets: [(key(), CommittedOffset { offset: 3, ..Default::default() })].into(),
        };
        for version in 2..=NEWEST_BY_NAME {
            let request = commit.request(&[key()], version).unwrap();
            request.encode(&mut Writer::new(), version).unwrap();
        }
        for version in 1..=NEWEST_BY_NAME {
            let request = fetch().request(&[key()], version).unwrap();
            request.encode(&mut Writer::new(), version).unwrap();
        }
    }

    #[test]
    fn old_and_new_offset_fetch_responses_give_the_same_result() {
        for (offset, expected) in [(7, Some(7)), (-1, None)] {
            let name = Str::from_static("t");
            let old = OffsetFetchResponse {
                topics: vec![OffsetFetchResponseTopic {
                    name: name.clone(),
                    partitions: vec![OffsetFetchResponsePartition {
                        partition_index: 1,
                        committed_offset: offset,
                        ..Default::default()
                    }],
                    ..Default::default()
                }],
                ..Default::default()
            };
            let new = OffsetFetchResponse {
                groups: vec![OffsetFetchResponseGroup {
                    group_id: Str::from_static("g"),
                    topics: vec![OffsetFetchResponseTopics {
                        name,
                        partitions: vec![OffsetFetchResponsePartitions {
                            partition_index: 1,
                            committed_offset: offset,
                            ..Default::default()
                        }],
                        ..Default::default()
                    }],
                    ..Default::default()
                }],
                ..Default::default()
            };
            for (response, version) in [(old, 7), (new, 8)] {
                let answers = fetch().answered(&[key()], response, version);
                let (named, found) = answers.into_iter().next().unwrap();
                assert_eq!(named, key());
                assert_eq!(found.unwrap().map(|found| found.offset), expected);
            }
        }
    }

    #[test]
    fn a_group_level_error_applies_to_each_partition() {
        let group = OffsetFetchResponseGroup {
            group_id: Str::from_static("g"),
            error_code: ErrorCode::GroupAuthorizationFailed.code(),
            ..Default::default()
        };
        let response = OffsetFetchResponse { groups: vec![group], ..Default::default() };
        let answers = fetch().answered(&[key()], response, 9);
        let refusal = answers.into_iter().next().unwrap().1.unwrap_err();
        assert_eq!(refusal.error_code(), Some(ErrorCode::GroupAuthorizationFailed));
    }
}
