//! A state topic is protected from deletion, whatever its name.

use super::*;
use headwater_broker::testing::TestBroker;
use headwater_client::admin::{DeleteTopics, DescribeConfigs, TopicKey};
use headwater_harness::wait::until;

/// The error of a refused deletion.
async fn delete(broker: &TestBroker, name: &str) -> Result<(), String> {
    let call = DeleteTopics { topics: vec![TopicKey::Name(name.into())], timeout_ms: 0 };
    let outcome = admin(broker.bootstrap()).delete_topics(call).await.into_values().next();
    outcome.unwrap().map_err(|error| error.to_string())
}

async fn is_protected(broker: &TestBroker, name: &str) -> bool {
    let resources = [(ConfigResource::topic(name), Some(vec![PROTECTION.to_owned()]))].into();
    let call = DescribeConfigs { resources, ..Default::default() };
    let described = admin(broker.bootstrap()).describe_configs(call).await;
    described.into_values().flatten().flatten().any(|it| it.value.as_deref() == Some("true"))
}

#[tokio::test]
async fn a_new_topic_is_protected_and_the_error_names_the_command_that_lifts_that() {
    let broker = TestBroker::start();
    for name in [TOPIC, "_schemas"] {
        open(broker.bootstrap(), named(name)).await.close().await;
        let command = format!("`headwater config alter --topic {name} --set {PROTECTION}=false`");
        let refusal = delete(&broker, name).await.unwrap_err();
        assert!(refusal.contains(&command) && is_protected(&broker, name).await, "{refusal}");
    }
}

#[tokio::test]
async fn an_existing_topic_gets_the_protection_unless_an_operator_has_lifted_it() {
    let broker = TestBroker::start();
    let compact = ("cleanup.policy", "compact");
    broker.create_topic_with("lifted", 1, [compact, (PROTECTION, "false")]);
    broker.create_topic_with("old", 1, [compact]);
    let _lifted = open(broker.bootstrap(), named("lifted")).await;
    let _old = open(broker.bootstrap(), named("old")).await;
    until(async || is_protected(&broker, "old").await).await;
    delete(&broker, "lifted").await.unwrap();
}

#[tokio::test]
async fn a_rule_against_the_protection_does_not_stop_the_start() {
    let broker = TestBroker::start_with([("topic.rules", "*:deletion.protection=false")]);
    for name in [TOPIC, "_schemas"] {
        let _topic = open(broker.bootstrap(), named(name)).await;
        delete(&broker, name).await.unwrap();
    }
}
