//! Reads, sets and deletes the start offsets of share groups.

use crate::core::admin::{PartitionKey, by_topic, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{AdminError, Advice, Destination, Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::extension::share::ShareProgress;
use headwater_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponse,
};
use headwater_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
    DeleteShareGroupOffsetsResponse,
};
use headwater_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponsePartition,
};
use headwater_types::LeaderEpoch;
use std::collections::BTreeMap;

/// The position of a share group in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOffset {
    /// The group is done with all records before this offset. `None` until it has begun to read.
    pub start: Option<i64>,
    /// The number of uncompleted offsets from the start offset to the log end. Apache Kafka reports it since 4.2.
    pub lag: Option<i64>,
    /// The epoch of the last leader that has served the group.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The delivery progress that the partition's leader reports. Only Headwater brokers send it, and only while that
    /// leader responds.
    pub progress: Option<ShareProgress>,
}

/// The offsets of a share group, by partition. Each partition has its own result.
pub type ShareOffsets = BTreeMap<PartitionKey, Result<ShareOffset, AdminError>>;

/// Lists the offsets of these share groups, for all their partitions.
#[derive(Clone, Debug)]
pub struct ListShareOffsets {
    groups: Vec<String>,
}

impl ListShareOffsets {
    /// Creates a call that reads the offsets of these share groups.
    pub fn new(groups: impl IntoIterator<Item = String>) -> Self {
        Self { groups: groups.into_iter().collect() }
    }
}

impl Operation for ListShareOffsets {
    type Key = String;
    type Value = ShareOffsets;
    type Request = DescribeShareGroupOffsetsRequest;

    keyed_by_group!();

    /// One group per request, because the coordinator queries other brokers for each partition and limits the
    /// partitions per request.
    fn keys_per_request_max(&self) -> usize {
        1
    }

    fn request(&self, keys: &[String], _: i16) -> Result<Self::Request, &'static str> {
        let groups = keys.iter().map(|group| DescribeShareGroupOffsetsRequestGroup {
            group_id: text(group),
            topics: None,
            ..Default::default()
        });
        Ok(DescribeShareGroupOffsetsRequest { groups: groups.collect(), ..Default::default() })
    }

    fn answered(
        &self,
        _: &[String],
        response: DescribeShareGroupOffsetsResponse,
        _: i16,
    ) -> Answers<Self> {
        let each = response.groups.iter().map(|group| {
            let mut offsets = ShareOffsets::new();
            for topic in &group.topics {
                for partition in &topic.partitions {
                    let key = PartitionKey::new(&*topic.topic_name, partition.partition_index);
                    let outcome = position(&key, partition).map_err(AdminError::from);
                    offsets.insert(key, outcome);
                }
            }
            let (id, message) = (group.group_id.to_string(), group.error_message.as_deref());
            key_result(self, id, group.error_code, message, offsets)
        });
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}

fn position(
    key: &PartitionKey,
    partition: &DescribeShareGroupOffsetsResponsePartition,
) -> Result<ShareOffset, Refusal> {
    let (api, message) =
        (DescribeShareGroupOffsetsRequest::KEY, partition.error_message.as_deref());
    if let Some(refusal) = Refusal::from_code(api, || key.subject(), partition.error_code, message)
    {
        return Err(refusal);
    }
    let known = |number: i64| (number >= 0).then_some(number);
    let progress = ShareProgress::find_in(&partition.unknown_tagged_fields);
    // Like Kafka, Headwater sends no start offset for a log that is still empty. If the group has already fetched from
    // that log, report 0.
    let is_empty = progress.as_ref().is_some_and(|it| it.end_offset == 0);
    let implied = (is_empty && partition.leader_epoch >= 0).then_some(0);
    let start = known(partition.start_offset).or(implied);
    // Ignore the leader epoch if there is no start offset, because Kafka sends epoch 0 for a partition without share
    // state.
    let has_epoch = start.is_some() && partition.leader_epoch >= 0;
    Ok(ShareOffset {
        start,
        lag: known(partition.lag).or(implied),
        leader_epoch: has_epoch.then_some(LeaderEpoch(partition.leader_epoch)),
        progress,
    })
}

/// Sets a share group's start offsets. The group must have no members.
#[derive(Clone, Debug)]
pub struct AlterShareOffsets {
    group: String,
    offsets: BTreeMap<PartitionKey, i64>,
}

impl AlterShareOffsets {
    /// Creates a call that sets these start offsets for `group`.
    pub fn new(group: &str, offsets: impl IntoIterator<Item = (PartitionKey, i64)>) -> Self {
        Self { group: group.to_owned(), offsets: offsets.into_iter().collect() }
    }
}

impl Operation for AlterShareOffsets {
    type Key = PartitionKey;
    type Value = ();
    type Request = AlterShareGroupOffsetsRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.offsets.keys().cloned().collect()
    }

    fn subject(&self, key: &PartitionKey) -> Subject {
        key.subject()
    }

    fn destination(&self, _: &PartitionKey) -> Destination {
        super::coordinator(&self.group)
    }

    fn request(&self, keys: &[PartitionKey], _: i16) -> Result<Self::Request, &'static str> {
        let topics = by_topic(keys).into_iter().map(|(topic, partitions)| {
            let partitions = partitions.into_iter().filter_map(|partition_index| {
                Some(AlterShareGroupOffsetsRequestPartition {
                    partition_index,
                    start_offset: *self.offsets.get(&PartitionKey::new(topic, partition_index))?,
                    ..Default::default()
                })
            });
            AlterShareGroupOffsetsRequestTopic {
                topic_name: text(topic),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        let (group_id, topics) = (text(&self.group), topics.collect());
        Ok(AlterShareGroupOffsetsRequest { group_id, topics, ..Default::default() })
    }

    fn answered(
        &self,
        keys: &[PartitionKey],
        response: AlterShareGroupOffsetsResponse,
        _: i16,
    ) -> Answers<Self> {
        let (code, message) = (response.error_code, response.error_message.as_deref());
        if let Some(refused) = group_refused::<Self>(&self.group, keys, code, message) {
            return refused;
        }
        let each = response.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |partition| {
                let key = PartitionKey::new(&*topic.topic_name, partition.partition_index);
                key_result(self, key, partition.error_code, partition.error_message.as_deref(), ())
            })
        });
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}

/// Deletes a share group's state for whole topics. The group must have no members.
#[derive(Clone, Debug)]
pub struct DeleteShareOffsets {
    group: String,
    topics: Vec<String>,
}

impl DeleteShareOffsets {
    /// Creates a call that deletes the state of `group` for these topics.
    pub fn new(group: &str, topics: impl IntoIterator<Item = String>) -> Self {
        Self { group: group.to_owned(), topics: topics.into_iter().collect() }
    }
}

impl Operation for DeleteShareOffsets {
    type Key = String;
    type Value = ();
    type Request = DeleteShareGroupOffsetsRequest;

    fn keys(&self) -> Vec<String> {
        self.topics.clone()
    }

    fn subject(&self, key: &String) -> Subject {
        Subject::Topic(key.clone())
    }

    fn destination(&self, _: &String) -> Destination {
        super::coordinator(&self.group)
    }

    fn request(&self, keys: &[String], _: i16) -> Result<Self::Request, &'static str> {
        let topics = keys.iter().map(|topic| DeleteShareGroupOffsetsRequestTopic {
            topic_name: text(topic),
            ..Default::default()
        });
        let (group_id, topics) = (text(&self.group), topics.collect());
        Ok(DeleteShareGroupOffsetsRequest { group_id, topics, ..Default::default() })
    }

    fn answered(
        &self,
        keys: &[String],
        response: DeleteShareGroupOffsetsResponse,
        _: i16,
    ) -> Answers<Self> {
        let (code, message) = (response.error_code, response.error_message.as_deref());
        if let Some(refused) = group_refused::<Self>(&self.group, keys, code, message) {
            return refused;
        }
        let each = response.responses.iter().map(|topic| {
            let (name, message) = (topic.topic_name.to_string(), topic.error_message.as_deref());
            key_result(self, name, topic.error_code, message, ())
        });
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}

/// If `code` is a group-level error, returns that error as the result of every key. Otherwise returns `None`.
fn group_refused<O: Operation>(
    group: &str,
    keys: &[O::Key],
    code: i16,
    message: Option<&str>,
) -> Option<Answers<O>> {
    let refusal = Refusal::from_code(O::Request::KEY, || super::subject(group), code, message)?;
    Some(keys.iter().map(|key| (key.clone(), Err(refusal.clone()))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::admin::DescribeShareGroups;
    use crate::core::admin::tests::encodable_versions;
    use headwater_protocol::messages::describe_share_group_offsets::{
        DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponseTopic,
    };
    use headwater_types::ErrorCode;

    fn key(partition: i32) -> PartitionKey {
        PartitionKey::new("t", partition)
    }

    fn alteration() -> AlterShareOffsets {
        AlterShareOffsets { group: "g".to_owned(), offsets: [(key(0), 7), (key(1), 8)].into() }
    }

    #[test]
    fn each_call_can_be_sent_in_each_version() {
        assert_eq!(encodable_versions(&DescribeShareGroups::new(["g".to_owned()])), [1]);
        assert_eq!(encodable_versions(&ListShareOffsets::new(["g".to_owned()])), [0, 1]);
        assert_eq!(encodable_versions(&alteration()), [0]);
        let deletion = DeleteShareOffsets { group: "g".to_owned(), topics: vec!["t".to_owned()] };
        assert_eq!(encodable_versions(&deletion), [0]);
    }

    #[test]
    fn a_partition_without_state_or_with_an_error_does_not_hide_the_others() {
        let partition = |partition_index, start_offset, lag, leader_epoch, error_code| {
            DescribeShareGroupOffsetsResponsePartition {
                partition_index,
                start_offset,
                lag,
                leader_epoch,
                error_code,
                ..Default::default()
            }
        };
        let absent = ErrorCode::LeaderNotAvailable;
        let partitions = vec![
            partition(0, 4, 6, 0, 0),
            partition(1, -1, -1, 0, 0),
            partition(2, 0, -1, 0, absent.code()),
        ];
        let topics = vec![DescribeShareGroupOffsetsResponseTopic {
            topic_name: text("t"),
            partitions,
            ..Default::default()
        }];
        let groups = vec![DescribeShareGroupOffsetsResponseGroup {
            group_id: text("g"),
            topics,
            ..Default::default()
        }];
        let response = DescribeShareGroupOffsetsResponse { groups, ..Default::default() };
        let offsets = ListShareOffsets::new([]).answered(&[], response, 1).remove(0).1.unwrap();
        let leader_epoch = Some(LeaderEpoch(0));
        let read = ShareOffset { start: Some(4), lag: Some(6), leader_epoch, progress: None };
        assert_eq!(offsets[&key(0)], Ok(read));
        assert_eq!(offsets[&key(1)], Ok(ShareOffset::default()));
        assert_eq!(offsets[&key(2)].as_ref().unwrap_err().error_code(), Some(absent));
    }

    #[test]
    fn a_group_that_has_fetched_from_an_empty_log_begins_at_zero() {
        for (leader_epoch, end_offset, expected) in [(3, 0, Some(0)), (-1, 0, None), (3, 5, None)] {
            let mut partition = DescribeShareGroupOffsetsResponsePartition {
                start_offset: -1,
                lag: -1,
                leader_epoch,
                ..Default::default()
            };
            let progress = ShareProgress { end_offset, ..Default::default() };
            progress.add_to(&mut partition.unknown_tagged_fields);
            let found = position(&key(0), &partition).unwrap();
            assert_eq!((found.start, found.lag), (expected, expected));
            assert_eq!(found.leader_epoch.is_some(), expected.is_some());
        }
    }

    #[test]
    fn an_error_of_the_group_names_the_group_for_each_partition() {
        let (call, error_code) = (alteration(), ErrorCode::NonEmptyGroup.code());
        let response = AlterShareGroupOffsetsResponse { error_code, ..Default::default() };
        let answers = call.answered(&call.keys(), response, 0);
        assert_eq!(answers.len(), 2);
        for (_, outcome) in answers {
            let refusal = outcome.unwrap_err();
            assert_eq!(refusal.subject, Subject::Group("g".to_owned()));
            assert_eq!(call.advice(&refusal), Advice::GiveUp);
        }
    }
}
