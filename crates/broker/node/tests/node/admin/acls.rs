//! Tests CreateAcls, DescribeAcls, DeleteAcls and the audit log. Each API's permissions are tested in
//! `crates/tests/client-tests`, which runs the same cases against Apache Kafka.

use crate::admin::{code, text};
use crate::support::acls::{allowing, naming};
use crate::support::{Broker, ME, Options};
use headwater_metadata::image::{Image, delta};
use headwater_node::authorizer::AllowAll;
use headwater_node::quorum::NoQuorum;
use headwater_node::{ConnectionId, Node, NodeStart, Outbox};
use headwater_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use headwater_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use headwater_protocol::messages::describe_acls::DescribeAclsRequest;
use headwater_protocol::messages::*;
use headwater_security::acl::{Operation, Permission, Resource, ResourceType};
use headwater_types::ErrorCode::{
    self, InvalidRequest, TopicAuthorizationFailed, UnknownTopicOrPartition,
};
use std::sync::Arc;

const ALICE: &str = "User:alice";

fn topic(name: &str) -> Resource<'_> {
    Resource::literal(ResourceType::Topic, name)
}

fn create(broker: &mut Broker, creations: Vec<AclCreation>) -> Vec<ErrorCode> {
    let results = broker.request(3, &CreateAclsRequest { creations, ..Default::default() }).results;
    results.iter().map(|result| code(result.error_code)).collect()
}

/// Sends a DescribeAcls request, and returns the name and ACL count of each matching resource.
fn matching_resources(broker: &mut Broker, pattern: i8, name: Option<&str>) -> Vec<String> {
    let request = DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: name.map(text),
        pattern_type_filter: pattern,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let resources = broker.request(3, &request).resources;
    resources.iter().map(|one| format!("{} {}", one.resource_name, one.acls.len())).collect()
}

fn look_up(broker: &mut Broker, connection: ConnectionId, name: &str) -> ErrorCode {
    let topics =
        Some(vec![metadata::MetadataRequestTopic { name: Some(text(name)), ..Default::default() }]);
    let request = metadata::MetadataRequest {
        topics,
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    code(broker.request_on(connection, 12, &request).topics[0].error_code)
}

#[test]
fn acls_are_created_found_and_deleted() {
    let mut broker = Broker::start_with(Options::with_acls());
    let read = |principal, resource| allowing(principal, Operation::Read, resource);
    let creations = vec![
        read(ALICE, topic("orders")),
        read("alice", topic("orders")),
        read(ALICE, topic("orders")),
        read("User:bob", topic("orders")),
        read(ALICE, topic("*")),
        read(ALICE, Resource::prefixed(ResourceType::Topic, "or")),
    ];
    let mut expected = [ErrorCode::None; 6];
    expected[1] = InvalidRequest;
    assert_eq!(create(&mut broker, creations), expected);
    assert_eq!(matching_resources(&mut broker, 1, Some("orders")), ["orders 2"]);
    assert_eq!(matching_resources(&mut broker, 2, Some("orders")), ["* 1", "or 1", "orders 2"]);
    assert_eq!(matching_resources(&mut broker, 4, None), ["or 1"]);
    assert_eq!(code(broker.request(3, &DescribeAclsRequest::default()).error_code), InvalidRequest);

    let filters = vec![
        DeleteAclsFilter { operation: 99, ..naming("User:bob") },
        naming(ALICE),
        naming("User:*"),
    ];
    let results =
        broker.request(3, &DeleteAclsRequest { filters, ..Default::default() }).filter_results;
    let results: Vec<_> =
        results.iter().map(|one| (code(one.error_code), one.matching_acls.len())).collect();
    assert_eq!(results, [(InvalidRequest, 0), (ErrorCode::None, 3), (ErrorCode::None, 0)]);
    assert_eq!(matching_resources(&mut broker, 1, None), ["orders 1"]);
}

#[test]
fn an_acl_that_would_match_nothing_is_refused_alone() {
    let mut broker = Broker::start_with(Options::with_acls());
    let acls = [(ALICE, "a,b"), ("User:al*", "a"), (ALICE, "a")];
    let acls = acls.map(|(principal, name)| allowing(principal, Operation::Read, topic(name)));
    assert_eq!(create(&mut broker, acls.into()), [InvalidRequest, InvalidRequest, ErrorCode::None]);
    assert_eq!(matching_resources(&mut broker, 1, None), ["a 1"]);
}

#[test]
fn a_subnet_decides_at_once_and_an_invalid_one_is_refused() {
    let mut broker = Broker::start_with(Options::with_acls());
    let from = |host: &str, permission: Permission| AclCreation {
        host: text(host),
        permission_type: permission.code(),
        ..allowing(ALICE, Operation::Describe, topic("t"))
    };
    let alice = broker.connect_as(ALICE);
    let creations = ["127.0.0.0/33", "127.0.0.0/8", ""].map(|host| from(host, Permission::Allow));
    assert_eq!(
        create(&mut broker, creations.into()),
        [InvalidRequest, ErrorCode::None, InvalidRequest]
    );
    assert_eq!(look_up(&mut broker, alice, "t"), UnknownTopicOrPartition);
    create(&mut broker, vec![from("127.0.0.0/24", Permission::Deny)]);
    assert_eq!(look_up(&mut broker, alice, "t"), TopicAuthorizationFailed);
}

#[test]
fn only_super_users_pass_until_the_metadata_has_caught_up() {
    let mut broker = Broker::start_with(Options::with_acls());
    broker.grant(ALICE, Operation::Describe, topic("t"));
    let (alice, root) = (broker.connect_as(ALICE), broker.connect());
    assert_eq!(look_up(&mut broker, alice, "t"), UnknownTopicOrPartition);
    // Simulate a restarted broker that has read its old metadata, and has not registered yet.
    let (server, log_dirs) = (Arc::clone(broker.node.server()), Vec::new());
    let (authorizer, quorum) = (Arc::new(AllowAll), Arc::new(NoQuorum));
    broker.node = Arc::new(Node::new(NodeStart {
        me: ME,
        server,
        folders: log_dirs,
        authorizer,
        quorum,
        seed: 1,
    }));
    let whole = delta(&Image::default(), &broker.image);
    broker.node.apply_image(Arc::new(broker.image.clone()), &whole, &mut Outbox::new());
    assert_eq!(look_up(&mut broker, alice, "t"), TopicAuthorizationFailed);
    assert_eq!(look_up(&mut broker, root, "t"), UnknownTopicOrPartition);
}

#[test]
fn cve_2026_112375_a_config_is_not_validated_for_an_unauthorized_client() {
    use incremental_alter_configs::*;
    let mut broker = Broker::start_with(Options::with_acls());
    let alice = broker.connect_as(ALICE);
    for name in ["cordoned.log.dirs", "listener.name.plaintext.ssl.keystore.location"] {
        let configs = vec![AlterableConfig {
            name: text(name),
            value: Some(text("/absent")),
            ..Default::default()
        }];
        let resource = AlterConfigsResource {
            resource_type: 4,
            resource_name: text("1"),
            configs,
            ..Default::default()
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let refused = broker.request_on(alice, 1, &request).responses.remove(0);
        assert_eq!(code(refused.error_code), ErrorCode::ClusterAuthorizationFailed);
        assert_eq!(refused.error_message.as_deref(), Some("Cluster authorization failed."));
    }
}

#[test]
fn cluster_action_shows_the_transactional_ids_of_named_producers_only() {
    let mut broker = Broker::start_with(Options::with_acls());
    broker.request(
        3,
        &find_coordinator::FindCoordinatorRequest {
            key: text("id"),
            key_type: 1,
            ..Default::default()
        },
    );
    let init = init_producer_id::InitProducerIdRequest {
        transactional_id: Some(text("id")),
        transaction_timeout_ms: 1_000,
        ..Default::default()
    };
    let producer = broker.request(4, &init).producer_id;
    broker.grant("User:node", Operation::ClusterAction, Resource::CLUSTER);
    for (principal, producer_id_filters, shown) in
        [("User:node", vec![producer], 1), ("User:node", vec![], 0), (ALICE, vec![producer], 0)]
    {
        let request = list_transactions::ListTransactionsRequest {
            producer_id_filters,
            ..Default::default()
        };
        let connection = broker.connect_as(principal);
        assert_eq!(broker.request_on(connection, 0, &request).transaction_states.len(), shown);
    }
}

#[test]
fn the_audit_names_the_deciding_acl_and_counts_repeats() {
    let mut broker = Broker::start_with(Options::with_acls());
    crate::admin::create(&mut broker, "t", 1, &[]);
    create(
        &mut broker,
        vec![AclCreation {
            permission_type: Permission::Deny.code(),
            ..allowing("User:*", Operation::All, topic("t"))
        }],
    );
    let (alice, node) = (broker.connect_as(ALICE), Arc::clone(&broker.node));
    let (denied, allowed) = (node.denied_accesses(), node.allowed_accesses());
    broker.request_on(alice, 12, &metadata::MetadataRequest { topics: None, ..Default::default() });
    assert_eq!(denied.take_due(0), [], "a filtered list is no denial");

    look_up(&mut broker, alice, "t");
    let mut entry = denied.take_due(1).remove(0);
    assert_eq!(
        (&*entry.principal, entry.operation, entry.name.as_deref(), entry.count),
        (ALICE, Operation::Describe, Some("t"), 1)
    );
    assert_eq!(entry.reason, "an ACL says DENY User:* from * to ALL TOPIC:LITERAL:t");
    for _ in 0..5 {
        look_up(&mut broker, alice, "t");
    }
    entry.count = 5;
    assert_eq!(
        [59_999, 60_000, 120_000].map(|ms| denied.take_due(ms)),
        [vec![], vec![entry], vec![]]
    );

    assert_eq!(allowed.total(), 0);
    allowed.enable(true);
    broker.grant(ALICE, Operation::Read, topic("u"));
    assert_eq!(allowed.take_due(0)[0].reason, "super.users names the principal");
}

#[test]
fn a_flood_of_names_hides_no_other_principal_from_the_audit() {
    let mut broker = Broker::start_with(Options::with_acls());
    let (alice, bob) = (broker.connect_as(ALICE), broker.connect_as("User:bob"));
    for number in 0..3_000 {
        look_up(&mut broker, alice, &number.to_string());
    }
    look_up(&mut broker, bob, "t");
    let entries = broker.node.denied_accesses().take_due(0);
    let rest: Vec<_> = entries[999..]
        .iter()
        .map(|one| (&*one.principal, one.name.as_deref(), one.count))
        .collect();
    assert_eq!(rest, [(ALICE, Some("999"), 1), (ALICE, None, 2_000), ("User:bob", None, 1)]);
}
