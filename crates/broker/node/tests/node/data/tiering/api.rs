//! Tests the Tier API. The node passes a request to the shell (its I/O layer), and filters the response by the user's
//! ACLs.

use super::fake::start;
use crate::support::Options;
use headwater_node::{Shell, Wake};
use headwater_protocol::extension::tier::action;
use headwater_protocol::messages::tier::{TierRequest, TierResponse, TierTopicStatus};
use headwater_security::acl::{Operation, Resource, ResourceType};
use headwater_types::{ErrorCode, Uuid, hidden};

#[test]
fn the_status_names_only_topics_that_the_user_may_describe() {
    let (mut broker, fake) = start(&Options::with_acls().settings);
    broker.grant("User:u", Operation::Describe, Resource::CLUSTER);
    broker.grant("User:u", Operation::Describe, Resource::literal(ResourceType::Topic, "open"));
    let user = broker.connect_as("User:u");
    broker.send_on(user, 0, &TierRequest::default());
    let topic = |name: &str| TierTopicStatus { name: name.into(), ..Default::default() };
    let all = TierResponse { topics: vec![topic("hidden"), topic("open")], ..Default::default() };
    let ticket = fake.requests.lock().pop().expect("a request");
    broker.wake(ticket, Wake::Tier(Box::new(all)));
    broker.advance_time(0);
    assert_eq!(
        broker.response_on::<TierRequest>(user, 0).expect("an answer").topics,
        [topic(&hidden::alias(Uuid::ZERO)), topic("open")]
    );
}

#[test]
fn a_backup_needs_describe_on_each_topic_that_it_could_have() {
    let (mut broker, fake) = start(&Options::with_acls().settings);
    broker.grant("User:u", Operation::Alter, Resource::CLUSTER);
    broker.grant("User:u", Operation::Describe, Resource::prefixed(ResourceType::Topic, "t"));
    let user = broker.connect_as("User:u");
    let read = TierRequest { action: action::READ_BACKUP, ..Default::default() };
    let error = broker.request_on(user, 0, &read).error_code;
    assert_eq!(error, ErrorCode::TopicAuthorizationFailed.code());
    broker.grant("User:u", Operation::Describe, Resource::literal(ResourceType::Topic, "*"));
    broker.send_on(user, 0, &read);
    assert_eq!(fake.requests.lock().len(), 1);
}

#[test]
fn a_denial_names_the_missing_permission() {
    let (mut broker, _fake) = start(&Options::with_acls().settings);
    let user = broker.connect_as("User:u");
    for (action, needed, text) in [
        (action::STATUS, Operation::Describe, "DESCRIBE on the cluster"),
        (action::VERIFY, Operation::Alter, "ALTER on the cluster"),
        (action::RESTORE, Operation::Create, "CREATE on each restored topic"),
    ] {
        let request = TierRequest { action, topics: vec!["t".into()], ..Default::default() };
        let message = broker.request_on(user, 0, &request).error_message.expect("a denial");
        assert!(message.contains(text), "{message:?}");
        broker.grant("User:u", needed, Resource::CLUSTER);
    }
}

#[test]
fn a_request_times_out_while_the_store_hangs() {
    let (mut broker, _fake) = start(&[]);
    broker.send(0, &TierRequest { timeout_ms: 100, ..Default::default() });
    broker.advance_time(99);
    assert_eq!(broker.response::<TierRequest>(0), None);
    broker.advance_time(2);
    let response = broker.response::<TierRequest>(0).expect("an answer");
    assert_eq!(response.error_code, ErrorCode::RequestTimedOut.code());
}
