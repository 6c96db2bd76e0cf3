//! Tests share groups against the broker's real share coordinator.

use super::{code, coordinator_with, create};
use crate::support::{Broker, Options, produce};
use headwater_node::RequestContext;
use headwater_node::authorizer::{Authorizer, Operation, Resource, Verdict};
use headwater_protocol::extension::share::ShareProgress;
use headwater_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use headwater_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsResponseGroup,
};
use headwater_protocol::messages::initialize_share_group_state::{
    InitializeShareGroupStateRequest, InitializeStateData, PartitionData,
};
use headwater_protocol::messages::share_group_describe::ShareGroupDescribeRequest;
use headwater_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use headwater_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

fn broker_with(options: Options) -> Broker {
    let settings = vec![("share.coordinator.state.topic.num.partitions", "1")];
    let mut broker = coordinator_with(Options { settings, ..options });
    let update = FeatureUpdateKey {
        feature: "share.version".into(),
        max_version_level: 1,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    assert_eq!(broker.request(2, &request).error_code, 0);
    broker
}

fn alive(member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        member_epoch,
        ..Default::default()
    }
}

fn joining(topic: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest { subscribed_topic_names: Some(vec![topic.into()]), ..alive(0) }
}

fn describing() -> ShareGroupDescribeRequest {
    ShareGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() }
}

/// A request that resets the share group's start offset for partition 0 of `topic`.
fn altering(topic: &str, start_offset: i64) -> AlterShareGroupOffsetsRequest {
    let partitions =
        vec![AlterShareGroupOffsetsRequestPartition { start_offset, ..Default::default() }];
    let topics = vec![AlterShareGroupOffsetsRequestTopic {
        topic_name: topic.into(),
        partitions,
        ..Default::default()
    }];
    AlterShareGroupOffsetsRequest { group_id: "g".into(), topics, ..Default::default() }
}

fn forgetting(topic: &str) -> DeleteShareGroupOffsetsRequest {
    let topics = vec![DeleteShareGroupOffsetsRequestTopic {
        topic_name: topic.into(),
        ..Default::default()
    }];
    DeleteShareGroupOffsetsRequest { group_id: "g".into(), topics, ..Default::default() }
}

/// Sends a request, and advances the clock until the response arrives. This lets the broker retry the share
/// coordinator, whose topic may still be loading.
fn request_with_retries<R: headwater_protocol::Request + 'static>(
    broker: &mut Broker,
    version: i16,
    request: &R,
) -> R::Response {
    broker.send(version, request);
    let mut responses = (0..100).filter_map(|_| {
        broker.advance_time(50);
        broker.response::<R>(version)
    });
    responses.next().expect("an answer")
}

fn reset(broker: &mut Broker, topic: &str, start: i64) -> ErrorCode {
    let response = request_with_retries(broker, 0, &altering(topic, start));
    code(response.responses[0].partitions[0].error_code)
}

fn offsets(
    broker: &mut Broker,
    named: Option<(&str, Vec<i32>)>,
) -> DescribeShareGroupOffsetsResponseGroup {
    let topics = named.map(|(name, partitions)| {
        vec![DescribeShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
            partitions,
            ..Default::default()
        }]
    });
    let groups = vec![DescribeShareGroupOffsetsRequestGroup {
        group_id: "g".into(),
        topics,
        ..Default::default()
    }];
    let request = DescribeShareGroupOffsetsRequest { groups, ..Default::default() };
    request_with_retries(broker, 1, &request).groups.remove(0)
}

/// The start offset, the lag and the error of each partition.
fn starts(group: &DescribeShareGroupOffsetsResponseGroup) -> Vec<(i64, i64, i16)> {
    let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|it| (it.start_offset, it.lag, it.error_code)).collect()
}

#[test]
fn share_groups_need_their_feature() {
    let mut broker = super::coordinator();
    let errors = [
        broker.request(1, &joining("t")).error_code,
        broker.request(1, &describing()).groups[0].error_code,
        offsets(&mut broker, None).error_code,
        broker.request(0, &altering("t", 0)).error_code,
        broker.request(0, &forgetting("t")).error_code,
    ];
    assert_eq!(errors.map(code), [ErrorCode::UnsupportedVersion; 5]);
}

#[test]
fn a_member_gets_its_partitions_and_keeps_them_after_a_crash() {
    let mut broker = broker_with(Options::default());
    let first = broker.request(1, &joining("t"));
    assert_eq!(starts(&offsets(&mut broker, None)), [(-1, -1, 0); 2]);
    broker.advance_time(500);
    let second = broker.request(1, &alive(first.member_epoch));
    assert_eq!(second.assignment.expect("partitions").topic_partitions[0].partitions, [0, 1]);
    broker.kill_and_restart();
    let third = broker.request(1, &alive(second.member_epoch));
    assert_eq!(
        (third.error_code, third.member_epoch, third.assignment),
        (0, second.member_epoch, None)
    );
    assert_eq!(broker.request(1, &describing()).groups[0].members[0].client_id, "test");
    assert_eq!(broker.group_statuses().counts[&("share", "Stable")], 1);
    assert_eq!(code(broker.request(0, &altering("t", 0)).error_code), ErrorCode::NonEmptyGroup);
}

#[test]
fn a_reset_shows_its_lag_until_the_offsets_or_the_group_are_deleted() {
    let mut broker = broker_with(Options::default());
    produce(&mut broker, "t", 0, 5);
    assert_eq!(reset(&mut broker, "t", 2), ErrorCode::None);
    let all = offsets(&mut broker, None);
    assert_eq!(starts(&all), [(2, 3, 0)]);
    assert_eq!(all.topics[0].partitions[0].leader_epoch, -1, "no member has fetched");
    let progress = ShareProgress::find_in(&all.topics[0].partitions[0].unknown_tagged_fields);
    assert_eq!(progress.expect("the leader's answer").end_offset, 5);
    assert_eq!(reset(&mut broker, "t", 1), ErrorCode::None);
    let named = offsets(&mut broker, Some(("t", vec![0, 0, 1, 9])));
    assert_eq!(starts(&named), [(1, 4, 0), (-1, -1, 0), (-1, -1, 0)]);

    assert_eq!(request_with_retries(&mut broker, 0, &forgetting("t")).responses[0].error_code, 0);
    assert_eq!(starts(&offsets(&mut broker, Some(("t", vec![0])))), [(-1, -1, 0)]);

    assert_eq!(reset(&mut broker, "t", 3), ErrorCode::None);
    let request = DeleteGroupsRequest { groups_names: vec!["g".into()], ..Default::default() };
    assert_eq!(request_with_retries(&mut broker, 2, &request).results[0].error_code, 0);
    assert_eq!(starts(&offsets(&mut broker, Some(("t", vec![0])))), [(-1, -1, 0)]);
    assert_eq!(
        code(broker.request(1, &describing()).groups[0].error_code),
        ErrorCode::GroupIdNotFound
    );
}

#[test]
fn a_new_group_replaces_the_state_that_a_late_reset_has_left() {
    let mut broker = broker_with(Options::default());
    assert_eq!(reset(&mut broker, "t", 1), ErrorCode::None);
    let request = DeleteGroupsRequest { groups_names: vec!["g".into()], ..Default::default() };
    assert_eq!(request_with_retries(&mut broker, 2, &request).results[0].error_code, 0);
    let partitions = vec![PartitionData { state_epoch: 9, start_offset: 7, ..Default::default() }];
    let topic_id = broker.image.topic_id("t").expect("the topic");
    let topics = vec![InitializeStateData { topic_id, partitions, ..Default::default() }];
    let late =
        InitializeShareGroupStateRequest { group_id: "g".into(), topics, ..Default::default() };
    assert_eq!(broker.request(0, &late).results[0].partitions[0].error_code, 0);
    assert_eq!(broker.request(1, &joining("t")).error_code, 0);
    assert_eq!(starts(&offsets(&mut broker, None)), [(-1, -1, 0); 2]);
}

#[test]
fn a_request_covers_a_limited_number_of_partitions() {
    let mut broker = broker_with(Options::default());
    let response = offsets(&mut broker, Some(("t", (0..100_000).collect())));
    assert_eq!(code(response.error_code), ErrorCode::PolicyViolation);
}

/// Always denies the group `theirs` and the deletion of any group. Also denies the topic `secret` once the flag is set.
#[derive(Default)]
struct Denying(AtomicBool);

impl Authorizer for Denying {
    fn authorize(
        &self,
        _: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Verdict {
        match (operation, resource) {
            (Operation::Delete, Resource::Group(_)) | (_, Resource::Group("theirs")) => {
                Verdict::Denied
            }
            (_, Resource::Topic("secret")) if self.0.load(Ordering::Relaxed) => Verdict::Denied,
            _ => Verdict::Allowed,
        }
    }
}

#[test]
fn groups_and_topics_need_their_permissions() {
    let authorizer = Arc::new(Denying::default());
    let mut broker = broker_with(Options { authorizer: authorizer.clone(), ..Options::default() });
    create(&mut broker, "secret", 1);
    assert_eq!(reset(&mut broker, "secret", 0), ErrorCode::None);
    assert_eq!(broker.request(1, &joining("secret")).error_code, 0);
    authorizer.0.store(true, Ordering::Relaxed);

    let (group, topic) = (ErrorCode::GroupAuthorizationFailed, ErrorCode::TopicAuthorizationFailed);
    let theirs = ShareGroupHeartbeatRequest { group_id: "theirs".into(), ..joining("t") };
    assert_eq!(code(broker.request(1, &theirs).error_code), group);
    assert_eq!(code(broker.request(0, &forgetting("t")).error_code), group);
    assert_eq!(code(broker.request(1, &joining("secret")).error_code), topic);
    assert_eq!(code(broker.request(1, &describing()).groups[0].error_code), topic);
    assert!(offsets(&mut broker, None).topics.is_empty());
    assert_eq!(starts(&offsets(&mut broker, Some(("secret", vec![0])))), [(-1, -1, topic.code())]);
    assert_eq!(broker.request(1, &alive(-1)).error_code, 0);
    assert_eq!(reset(&mut broker, "secret", 0), topic);
}
