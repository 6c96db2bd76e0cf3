//! Tests how the group APIs respond to unauthorized clients.

use super::{AT_ONCE, code, committed, committed_v1, committing, coordinator_with, joining};
use crate::support::{Broker, Options};
use headwater_node::RequestContext;
use headwater_node::authorizer::{Authorizer, Operation, Resource, Verdict};
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_protocol::messages::join_group::JoinGroupRequest;
use headwater_protocol::messages::list_groups::ListGroupsRequest;
use headwater_security::acl;
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Once switched on, denies access to the group `theirs` and the topic `secret`.
#[derive(Default)]
struct Denying(AtomicBool);

impl Authorizer for Denying {
    fn authorize(&self, _: &RequestContext, _: Operation, resource: Resource<'_>) -> Verdict {
        let theirs = matches!(resource, Resource::Group("theirs") | Resource::Topic("secret"));
        // Deny the cluster too, because a client that may describe it may list all groups.
        let denied = theirs || resource == Resource::Cluster;
        if denied && self.0.load(Ordering::Relaxed) { Verdict::Denied } else { Verdict::Allowed }
    }
}

fn broker() -> Broker {
    let authorizer = Arc::new(Denying::default());
    let options = Options {
        settings: AT_ONCE.to_vec(),
        authorizer: authorizer.clone(),
        ..Options::default()
    };
    let mut broker = coordinator_with(options);
    super::create(&mut broker, "secret", 1);
    super::commit(&mut broker, "theirs", "t", 5);
    super::commit(&mut broker, "mine", "secret", 6);
    super::commit(&mut broker, "mine", "t", 7);
    authorizer.0.store(true, Ordering::Relaxed);
    broker
}

#[test]
fn group_requests_need_permission_on_the_group() {
    let mut broker = broker();
    let refused = ErrorCode::GroupAuthorizationFailed;
    assert_eq!(super::find_group_coordinator(&mut broker, "theirs"), refused);
    assert_eq!(code(broker.request(5, &joining("theirs", "")).error_code), refused);
    let response = broker.request(8, &committing("theirs", "t", 9));
    assert_eq!(code(response.topics[0].partitions[0].error_code), refused);
    assert_eq!(committed(&mut broker, "theirs", "t"), Err(refused));
    assert_eq!(committed_v1(&mut broker, "theirs", "t"), Err(refused));
    let groups = || vec!["theirs".into(), "mine".into()];
    let request = DescribeGroupsRequest { groups: groups(), ..Default::default() };
    let mut told: Vec<_> = broker
        .request(6, &request)
        .groups
        .iter()
        .map(|group| (group.group_id.to_string(), code(group.error_code)))
        .collect();
    told.sort();
    assert_eq!(told, [("mine".to_owned(), ErrorCode::None), ("theirs".to_owned(), refused)]);
    let request = DeleteGroupsRequest { groups_names: groups(), ..Default::default() };
    let deleted = broker.request(2, &request).results;
    assert_eq!(deleted.iter().filter(|one| code(one.error_code) == refused).count(), 1);
}

#[test]
fn unauthorized_groups_and_topics_are_not_listed() {
    let mut broker = broker();
    let listed = broker.request(5, &ListGroupsRequest::default()).groups;
    assert_eq!(listed.iter().map(|group| &*group.group_id).collect::<Vec<_>>(), ["mine"]);
    let refused = ErrorCode::TopicAuthorizationFailed;
    let response = broker.request(8, &committing("mine", "secret", 9));
    assert_eq!(code(response.topics[0].partitions[0].error_code), refused);
    let mut request = super::fetching("mine", "secret");
    let response = broker.request(8, &request);
    assert_eq!(code(response.groups[0].topics[0].partitions[0].error_code), refused);
    request.groups[0].topics = None;
    let all = broker.request(8, &request).groups.remove(0).topics;
    assert_eq!(all.iter().map(|topic| &*topic.name).collect::<Vec<_>>(), ["t"]);
}

#[test]
fn a_regex_subscription_matches_only_topics_that_its_member_may_describe() {
    let mut broker = broker();
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "new".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some("t|secret".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let response = broker.request(1, &request);
    let assigned = response.assignment.expect("told").topic_partitions;
    let assigned: Vec<_> = assigned.iter().map(|topic| topic.topic_id).collect();
    assert_eq!(assigned, [broker.image.topic_named("t").expect("there").id]);
}

const GROUP: acl::Resource = acl::Resource::literal(acl::ResourceType::Group, "g");

#[test]
fn a_regex_subscription_follows_acl_changes() {
    let mut broker = coordinator_with(Options::with_acls());
    broker.grant("User:*", acl::Operation::Read, GROUP);
    let alice = broker.connect_as("User:alice");
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some(".*".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let mut assigned = |broker: &mut Broker| {
        // Advance by 10 s, the minimum interval at which a group re-evaluates its regex subscriptions.
        broker.advance_time(10_000);
        let response = broker.request_on(alice, 1, &request);
        request.member_epoch = response.member_epoch;
        response.assignment.expect("changed").topic_partitions.len()
    };
    assert_eq!(assigned(&mut broker), 0);
    broker.grant(
        "User:alice",
        acl::Operation::Read,
        acl::Resource::literal(acl::ResourceType::Topic, "t"),
    );
    assert_eq!(assigned(&mut broker), 1);
    broker.revoke_all("User:alice");
    assert_eq!(assigned(&mut broker), 0);
}

#[test]
fn a_member_that_loses_its_permission_during_a_rebalance_learns_nothing() {
    let mut broker = coordinator_with(Options::with_acls());
    broker.grant("User:alice", acl::Operation::Read, GROUP);
    let (first, alice) = (super::member_of(&mut broker, "g"), broker.connect_as("User:alice"));
    broker.send_on(alice, 3, &joining("g", ""));
    broker.revoke_all("User:alice");
    broker.request(5, &joining("g", &first.member_id));
    let response = broker.response_on::<JoinGroupRequest>(alice, 3).expect("all have joined");
    assert_eq!(
        (code(response.error_code), &*response.leader),
        (ErrorCode::GroupAuthorizationFailed, "")
    );
}
