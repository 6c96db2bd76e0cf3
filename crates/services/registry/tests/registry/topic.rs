//! The registry and the state of its topic and its broker.

use crate::{broker, call, get, register, schema, start};
use headwater_broker::testing::{Api, ErrorCode, TestBroker};
use headwater_client::admin::{CreateTopics, DeleteTopics, NewTopic, TopicKey};
use headwater_client::protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_client::{AdminClient, Destination};
use headwater_harness::wait::until;
use serde_json::json;

#[cfg(test)]
fn admin(broker: &TestBroker) -> AdminClient {
    AdminClient::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn schemas_outlive_the_registry_and_a_killed_broker() {
    let mut broker = broker();
    let registry = start(&broker, &[]).await.unwrap();
    assert_eq!(register(&registry, "a").await, 1);
    broker.kill();
    // Producers and consumers of known schemas do not notice.
    assert_eq!(register(&registry, "a").await, 1);
    assert_eq!(get(&registry, "/schemas/ids/1").await.0, 200);
    broker.restart();
    assert_eq!(register(&registry, "b").await, 2);
    registry.shutdown().await;
    let registry = start(&broker, &[]).await.unwrap();
    assert_eq!(get(&registry, "/subjects").await.1, json!(["a", "b"]));
    assert_eq!(register(&registry, "c").await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_deletes_old_records_is_refused_with_the_cure() {
    let broker = broker();
    let created = admin(&broker)
        .create_topics(CreateTopics {
            topics: [("_schemas".to_owned(), NewTopic::default())].into(),
            ..Default::default()
        })
        .await;
    assert!(created.into_iter().all(|(_, outcome)| outcome.is_ok()));
    let error = start(&broker, &[]).await.unwrap_err();
    assert!(
        error.is_permanent() && error.to_string().contains("cleanup.policy=compact"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_keeps_serving_the_schemas_of_a_deleted_topic() {
    let broker = broker();
    let unprotected = [("kafkastore.topic.config.deletion.protection", "false")];
    let registry = start(&broker, &unprotected).await.unwrap();
    register(&registry, "a").await;
    let deleted = admin(&broker)
        .delete_topics(DeleteTopics {
            topics: vec![TopicKey::Name("_schemas".to_owned())],
            timeout_ms: 0,
        })
        .await;
    assert!(deleted.into_iter().all(|(_, outcome)| outcome.is_ok()));
    until(async || get(&registry, "/readyz").await.0 != 200).await;
    assert_eq!(get(&registry, "/schemas/ids/1").await.0, 200);
    let (status, answer) = call(&registry, "POST /subjects/b/versions", schema("b")).await;
    assert!(
        status == 500 && answer["message"].as_str().unwrap().contains("schema export"),
        "{answer}"
    );
    until(async || announcement(&broker).await.contains(r#""refuses_changes":"topic_lost""#)).await;
}

/// The members' metadata, which `cluster health` reads.
#[cfg(test)]
async fn announcement(broker: &TestBroker) -> String {
    let group = "schema-registry".to_owned();
    let request =
        DescribeGroupsRequest { groups: vec![group.as_str().into()], ..Default::default() };
    let coordinator = Destination::Coordinator { group };
    let described = admin(broker).client().call(&coordinator, &request).await.unwrap();
    let members = described.groups.iter().flat_map(|group| &group.members);
    members.map(|it| String::from_utf8_lossy(&it.member_metadata)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_reports_a_denied_write_until_the_next_one_succeeds() {
    let broker = broker();
    let registry = start(&broker, &[]).await.unwrap();
    assert_eq!(register(&registry, "a").await, 1);
    broker.refuse(Api::Produce, ErrorCode::TopicAuthorizationFailed, 1);
    assert_eq!(call(&registry, "POST /subjects/b/versions", schema("b")).await.0, 500);
    until(async || announcement(&broker).await.contains(r#""refuses_changes":"write_denied""#))
        .await;
    assert_eq!(register(&registry, "b").await, 2);
    let is_clear = |text: String| text.contains("host") && !text.contains("refuses_changes");
    until(async || is_clear(announcement(&broker).await)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_that_is_too_large_for_the_topic_costs_no_id() {
    let broker = broker();
    let registry = start(&broker, &[]).await.unwrap();
    for bytes in [1_500_000, 10_000_000] {
        let text = json!({"type": "record", "name": "R", "fields": [], "doc": "x".repeat(bytes)});
        let (status, answer) =
            call(&registry, "POST /subjects/a/versions", json!({"schema": text.to_string()})).await;
        assert_eq!((status, &answer["error_code"]), (422, &json!(42209)), "{answer}");
    }
    assert_eq!(register(&registry, "a").await, 1);
}
