//! Tests the answers to an administrator who may describe only some topics.

use crate::admin::{code, create};
use crate::support::{Broker, Options};
use headwater_node::ConnectionId;
use headwater_protocol::extension::balancer::Traffic;
use headwater_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use headwater_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use headwater_protocol::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsRequest,
};
use headwater_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};
use headwater_security::acl::{Operation, Resource, ResourceType};
use headwater_types::{BrokerId, ErrorCode, Uuid, hidden};

/// A broker with the topics `open` and `hr.pay`, the connection of a user who may describe the first, and the other's alias.
fn start() -> (Broker, ConnectionId, String) {
    let mut broker = Broker::start_with(Options::with_acls());
    create(&mut broker, "open", 1, &[]);
    let alias = hidden::alias(create(&mut broker, "hr.pay", 1, &[]));
    broker.grant("User:u", Operation::All, Resource::CLUSTER);
    broker.grant("User:u", Operation::Describe, Resource::literal(ResourceType::Topic, "open"));
    let connection = broker.connect_as("User:u");
    (broker, connection, alias)
}

#[test]
fn only_the_balancer_gets_the_names_of_all_replicas() {
    let (mut broker, user, alias) = start();
    let mut names = |request: &DescribeLogDirsRequest| {
        let topics = broker.request_on(user, 4, request).results.remove(0).topics;
        Vec::from_iter(topics.iter().map(|topic| topic.name.to_string()))
    };
    let named = |name: &str| {
        let topic = DescribableLogDirTopic {
            topic: name.into(),
            partitions: vec![0],
            ..Default::default()
        };
        DescribeLogDirsRequest { topics: Some(vec![topic]), ..Default::default() }
    };
    let mut all = DescribeLogDirsRequest { topics: None, ..Default::default() };
    assert_eq!(names(&all), [&*alias, "open"]);
    assert_eq!(names(&named(&alias)), [&*alias]);
    assert_eq!(names(&named("hr.pay")), [""; 0]);
    Traffic::request(&mut all.unknown_tagged_fields);
    assert_eq!(names(&all), ["hr.pay", "open"]);
}

#[test]
fn the_move_of_a_hidden_topic_never_looks_finished() {
    let (mut broker, user, alias) = start();
    broker.register(BrokerId(2), vec![Uuid([2; 16])]);
    let partitions = vec![ReassignablePartition { replicas: Some(vec![2]), ..Default::default() }];
    let topics =
        vec![ReassignableTopic { name: "hr.pay".into(), partitions, ..Default::default() }];
    let moved =
        broker.request(0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    assert_eq!(moved.responses[0].partitions[0].error_code, 0);

    let all = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    let listed = broker.request_on(user, 0, &all).topics;
    assert_eq!((&*listed[0].name, &*listed[0].partitions[0].adding_replicas), (&*alias, &[2][..]));
    let topic = ListPartitionReassignmentsTopics { name: "hr.pay".into(), ..Default::default() };
    let named = ListPartitionReassignmentsRequest { topics: Some(vec![topic]), ..all };
    assert_eq!(
        code(broker.request_on(user, 0, &named).error_code),
        ErrorCode::TopicAuthorizationFailed
    );
}

#[test]
fn a_collision_does_not_name_the_hidden_topic() {
    let (mut broker, user, alias) = start();
    let topic = CreatableTopic {
        name: "hr_pay".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let message = broker.request_on(user, 7, &request).topics.remove(0).error_message.unwrap();
    assert_eq!(&*message, format!("Topic 'hr_pay' collides with existing topic: {alias}"));
}
