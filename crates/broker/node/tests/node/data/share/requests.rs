//! Tests of invalid share requests, limits and authorization.

use super::*;
use crate::data::broker_with_topic;
use headwater_security::acl::{Operation, Resource, ResourceType};

#[test]
fn without_the_feature_the_requests_are_unsupported() {
    let mut broker = broker_with_topic(&[]);
    let mut a = Member::new(&mut broker, "a");
    assert_eq!(code(a.fetch_with(&mut broker, |_| {}).error_code), ErrorCode::UnsupportedVersion);
    assert_eq!(
        code(broker.request(V, &a.acknowledgement(&[])).error_code),
        ErrorCode::UnsupportedVersion
    );
}

#[test]
fn a_malformed_fetch_opens_no_session() {
    let mut broker = started();
    let changes: [fn(&mut ShareFetchRequest); 6] = [
        |it| it.group_id = None,
        |it| it.member_id = Some("".into()),
        |it| it.member_id = Some("m".repeat(37).into()),
        |it| it.is_renew_ack = true,
        |it| it.share_acquire_mode = 2,
        |it| it.topics[0].partitions[0].acknowledgement_batches.push(Default::default()),
    ];
    for change in changes {
        let response = Member::new(&mut broker, "a").fetch_with(&mut broker, change);
        assert_eq!(code(response.error_code), ErrorCode::InvalidRequest);
    }
    assert_eq!(broker.node.share_metrics(broker.now).sessions, 0);
}

#[test]
fn bad_acknowledgements_change_nothing() {
    let mut broker = started();
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    append(&mut broker, &["0", "1", "2"]);
    assert_eq!((a.fetch(&mut broker, &[]), b.fetch(&mut broker, &[])), (vec![(0, 2, 1)], vec![]));
    assert_eq!(b.acknowledge(&mut broker, &[(0, 0, ACCEPT)]), ErrorCode::InvalidRecordState);
    assert_eq!(
        a.acknowledge(&mut broker, &[(0, 2, ACCEPT), (1, 1, ACCEPT)]),
        ErrorCode::InvalidRequest
    );
    let unflagged =
        ShareAcknowledgeRequest { is_renew_ack: false, ..a.acknowledgement(&[(0, 0, RENEW)]) };
    let mut twice = a.acknowledgement(&[(0, 2, ACCEPT)]);
    twice.topics.extend(twice.topics.clone());
    for request in [unflagged, twice] {
        let response = broker.request_on(a.connection, V, &request);
        assert_eq!(code(response.responses[0].partitions[0].error_code), ErrorCode::InvalidRequest);
    }
    a.epoch -= 1;
    let stale = broker.request_on(a.connection, V, &a.acknowledgement(&[(0, 2, ACCEPT)]));
    assert_eq!(code(stale.error_code), ErrorCode::InvalidShareSessionEpoch);
    assert_eq!(a.fetch(&mut broker, &[(0, 2, RELEASE)]), [(0, 2, 2)]);
}

#[test]
fn a_fetch_that_renews_gets_no_records() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    append(&mut broker, &["0", "1"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 1, 1)]);
    append(&mut broker, &["2"]);
    let request = a.request(&[(0, 0, ACCEPT), (1, 1, RENEW)]);
    let request = ShareFetchRequest {
        is_renew_ack: true,
        max_bytes: 0,
        min_bytes: 0,
        max_records: 0,
        ..request
    };
    let response = broker.request_on(a.connection, V, &request);
    assert_eq!(
        (acquired(&response), response.responses[0].partitions[0].acknowledge_error_code),
        (vec![], 0)
    );
    assert_eq!(stored_start(&mut broker), 1);
}

#[test]
fn a_session_beyond_the_limit_is_rejected_after_its_max_wait() {
    let settings = vec![("group.share.max.share.sessions", "1"), ("group.share.max.size", "1")];
    let mut broker = started_with(Options { settings, ..Options::default() });
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    assert_eq!(a.fetch(&mut broker, &[]), []);
    b.wait(&mut broker, 1);
    broker.advance_time(60_000);
    let response =
        broker.response_on::<ShareFetchRequest>(b.connection, V).expect("its time is over");
    assert_eq!(code(response.error_code), ErrorCode::ShareSessionLimitReached);
}

#[test]
fn the_deletion_of_the_topic_ends_fetches_and_acknowledgements() {
    let mut broker = started();
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    append(&mut broker, &["0"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 1)]);
    b.wait(&mut broker, 1);
    broker.delete_topic("t");
    let response = broker.response_on::<ShareFetchRequest>(b.connection, V).expect("woken");
    assert_eq!(code(response.responses[0].partitions[0].error_code), ErrorCode::UnknownTopicId);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, ACCEPT)]), ErrorCode::UnknownTopicId);
    assert!(broker.node.share_metrics(broker.now).partitions.is_empty());
}

#[test]
fn a_member_needs_read_on_the_group_and_the_topic() {
    let mut broker = started_with(Options::with_acls());
    append(&mut broker, &["0"]);
    let mut a = Member { connection: broker.connect_as("User:a"), ..Member::new(&mut broker, "a") };
    assert_eq!(
        code(a.fetch_with(&mut broker, |_| {}).error_code),
        ErrorCode::GroupAuthorizationFailed
    );
    broker.grant("User:a", Operation::Read, Resource::literal(ResourceType::Group, "g"));
    a.epoch = 0;
    let denied = a.fetch_with(&mut broker, |_| {}).responses[0].partitions[0].error_code;
    assert_eq!(code(denied), ErrorCode::TopicAuthorizationFailed);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, ACCEPT)]), ErrorCode::TopicAuthorizationFailed);
    broker.grant("User:a", Operation::Read, Resource::literal(ResourceType::Topic, "t"));
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 1)]);
    a.wait(&mut broker, 1);
    broker.revoke_all("User:a");
    append(&mut broker, &["1"]);
    assert_eq!(a.response(&mut broker), Some(vec![]));
}

#[test]
fn a_member_above_its_quota_is_delayed_and_acquires_nothing() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    append(&mut broker, &[&"x".repeat(100_000)]);
    append(&mut broker, &[&"y".repeat(100_000)]);
    crate::data::quotas::set(&mut broker, &[("user", None)], "consumer_byte_rate", Some(1_000.0));
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 1)]);
    let response = broker.request_on(a.connection, V, &a.request(&[(0, 0, ACCEPT)]));
    assert!(acquired(&response).is_empty() && response.throttle_time_ms > 0, "{response:?}");
    assert_eq!(stored_start(&mut broker), 1, "the acknowledgement counts");
    broker.advance_time(response.throttle_time_ms.unsigned_abs().into());
    assert_eq!(a.fetch(&mut broker, &[]), [(1, 1, 1)]);
}
