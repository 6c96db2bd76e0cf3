//! Tests ACLs on the data path: no log is opened for an unauthorized client, and ACL changes take effect immediately.

use super::leader::{all, fetch, leader_with, send_record};
use super::{batch, create, fetch_request, latest, outcomes, partitions, produce_request, values};
use crate::support::{Broker, Options, produce};
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::messages::{delete_records, describe_producers, offset_for_leader_epoch};
use headwater_security::acl::{Operation, Resource, ResourceType};
use headwater_types::ErrorCode;

const ALICE: &str = "User:alice";
const TOPIC: Resource = Resource::literal(ResourceType::Topic, "t");
const DENIED: i16 = ErrorCode::TopicAuthorizationFailed.code();

/// A broker with one record in `t`.
fn broker() -> Broker {
    let mut broker = Broker::start_with(Options::with_acls());
    create(&mut broker, "t", 1, &[]);
    produce(&mut broker, "t", 0, 1);
    broker
}

/// Returns the error code and record count of the response's first partition.
fn error_and_count(response: &FetchResponse) -> (i16, usize) {
    let data = partitions(response)[0];
    (data.error_code, values(data).len())
}

#[test]
fn no_log_is_opened_for_a_sender_without_permission() {
    let mut broker = broker();
    broker.kill_and_restart();
    broker.hold_tasks(true);
    let alice = broker.connect_as(ALICE);
    let write = produce_request(1, vec![(0, batch(&broker, &["a"], None))]);
    let topic = delete_records::DeleteRecordsTopic {
        name: "t".into(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let delete = delete_records::DeleteRecordsRequest { topics: vec![topic], ..Default::default() };
    let topic = describe_producers::TopicRequest {
        name: "t".into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let producers =
        describe_producers::DescribeProducersRequest { topics: vec![topic], ..Default::default() };
    let topic = offset_for_leader_epoch::OffsetForLeaderTopic {
        topic: "t".into(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let epochs = offset_for_leader_epoch::OffsetForLeaderEpochRequest {
        topics: vec![topic],
        ..Default::default()
    };
    let errors = [
        outcomes(&broker.request_on(alice, 9, &write))[0].1.code(),
        error_and_count(&broker.request_on(alice, 12, &fetch_request(&[(0, 0)]))).0,
        broker.request_on(alice, 7, &latest(0)).topics[0].partitions[0].error_code,
        broker.request_on(alice, 2, &delete).topics[0].partitions[0].error_code,
        broker.request_on(alice, 0, &producers).topics[0].partitions[0].error_code,
        broker.request_on(alice, 4, &epochs).topics[0].partitions[0].error_code,
    ];
    assert_eq!((errors, broker.tasks_held()), ([DENIED; 6], 0));
    assert_eq!(broker.node.denied_accesses().total(), 6, "each request is audited once");

    // The permission is revoked while the write waits for the log to open.
    broker.grant(ALICE, Operation::Write, TOPIC);
    broker.send_on(alice, 9, &write);
    broker.revoke_all(ALICE);
    broker.do_one_task();
    let response = broker.response_on::<ProduceRequest>(alice, 9).expect("opened");
    assert_eq!(outcomes(&response)[0].1.code(), DENIED);
}

#[test]
fn a_change_applies_to_a_waiting_fetch_and_to_its_session() {
    let mut broker = broker();
    broker.grant(ALICE, Operation::Read, TOPIC);
    let alice = broker.connect_as(ALICE);
    broker.send_on(alice, 12, &FetchRequest { session_epoch: 0, ..fetch_request(&[(0, 1)]) });
    broker.revoke_all(ALICE);
    produce(&mut broker, "t", 0, 1);
    let first = broker.response_on::<FetchRequest>(alice, 12).expect("woken");
    assert_eq!(error_and_count(&first), (DENIED, 0));
    let next = |session_epoch| FetchRequest {
        session_id: first.session_id,
        session_epoch,
        ..fetch_request(&[])
    };
    assert_eq!(error_and_count(&broker.request_on(alice, 12, &next(1))), (DENIED, 0));

    // Another principal can neither use the session nor end it.
    let bob = broker.connect_as("User:bob");
    assert_eq!(
        broker.request_on(bob, 12, &next(2)).error_code,
        ErrorCode::FetchSessionIdNotFound.code()
    );
    broker.request_on(bob, 12, &next(-1));

    broker.grant(ALICE, Operation::Read, TOPIC);
    assert_eq!(error_and_count(&broker.request_on(alice, 12, &next(2))), (0, 1));
}

#[test]
fn a_follower_needs_cluster_action_also_while_it_waits() {
    let mut broker = leader_with(Options::with_acls().settings, &[]);
    let follower = broker.connect_as("User:node");
    send_record(&mut broker, "a");
    broker.grant("User:node", Operation::Read, TOPIC);
    let first = FetchRequest { session_epoch: 0, ..fetch(&broker, 2, all(0)) };
    assert_eq!(error_and_count(&broker.request_on(follower, 18, &first)), (DENIED, 0));
    broker.revoke_all("User:node");
    broker.grant("User:node", Operation::ClusterAction, Resource::CLUSTER);
    let response = broker.request_on(follower, 18, &first);
    assert_eq!(error_and_count(&response), (0, 1));

    let next = FetchRequest {
        session_id: response.session_id,
        session_epoch: 1,
        ..fetch(&broker, 2, all(1))
    };
    broker.send_on(follower, 18, &next);
    assert!(broker.response_on::<FetchRequest>(follower, 18).is_none());
    broker.revoke_all("User:node");
    send_record(&mut broker, "b");
    let response = broker.response_on::<FetchRequest>(follower, 18).expect("woken");
    assert_eq!(
        (response.error_code, response.responses.len()),
        (ErrorCode::FetchSessionIdNotFound.code(), 0)
    );
}
