//! Tests of `TestBroker::start_fast`, and of the calls that create topics and set group configs.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use headwater_broker::testing::{TestBroker, TestCluster, TestSecurity};
use headwater_client::AdminClient;
use headwater_client::admin::{ConfigResource, ConfigResourceKind, DescribeConfigs};
use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset};
use headwater_producer::{Producer, ProducerConfig, Record};

async fn config(broker: &TestBroker, kind: ConfigResourceKind, name: &str) -> String {
    let admin = AdminClient::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap();
    let resource = ConfigResource { kind, name: "a".to_owned() };
    let call =
        DescribeConfigs { resources: [(resource.clone(), None)].into(), ..Default::default() };
    let configs = admin.describe_configs(call).await.remove(&resource).unwrap().unwrap();
    configs.into_iter().find(|config| config.name == name).unwrap().value.unwrap()
}

#[tokio::test]
async fn a_tests_own_configs_override_the_fast_defaults() {
    const RESET: &str = "share.auto.offset.reset";
    let group = ConfigResourceKind::Group;
    assert_eq!(config(&TestBroker::start(), group, RESET).await, "latest");
    let mut broker = TestBroker::start_fast_with([("group.share.heartbeat.interval.ms", "70")]);
    broker.restart();
    assert_eq!(config(&broker, group, "consumer.heartbeat.interval.ms").await, "50");
    assert_eq!(config(&broker, group, "share.heartbeat.interval.ms").await, "70");
    assert_eq!(config(&broker, group, RESET).await, "earliest");
    broker.set_group_config("a", RESET, "latest");
    assert_eq!(config(&broker, group, RESET).await, "latest");
    broker.create_topic_with("a", 1, [("cleanup.policy", "compact")]);
    assert_eq!(config(&broker, ConfigResourceKind::Topic, "cleanup.policy").await, "compact");
}

#[tokio::test]
async fn a_consumer_may_start_before_its_topic() {
    let broker = TestBroker::start_fast();
    let config = ConsumerConfig::new(broker.bootstrap()).unwrap().group("g");
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
    consumer.subscribe(["late"]).unwrap();
    consumer.committed([("late", 0).into()]).await.unwrap();
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    producer.send(Record::to("late").value("a")).await.unwrap().await.unwrap();
    assert_eq!(consumer.poll_one().await.unwrap().offset(), 0);
}

#[test]
fn each_broker_of_a_secured_cluster_creates_topics() {
    let security = TestSecurity::new().user("alice", "secret");
    let mut cluster = TestCluster::start_with(2, security.settings());
    for (node, topic) in [(1, "a"), (2, "b")] {
        cluster.broker(node).create_topic(topic, 2);
        assert!(cluster.leader(topic, 1).is_some());
        assert!(cluster.leader(topic, 2).is_none());
    }
}

#[test]
#[should_panic(expected = "cannot create topic a: TOPIC_ALREADY_EXISTS")]
fn creating_a_topic_twice_fails_the_test() {
    let broker = TestBroker::start_fast();
    broker.create_topic("a", 1);
    broker.create_topic("a", 1);
}

#[test]
#[should_panic(expected = "Unknown group config name: nope")]
fn an_unknown_group_config_fails_the_test() {
    TestBroker::start_fast().set_group_config("a", "nope", "1");
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "remove `start_paused`")]
async fn a_paused_clock_fails_the_test_with_advice() {
    TestBroker::start_fast();
}

#[tokio::test(start_paused = true)]
async fn a_broker_with_kafkas_defaults_starts_despite_a_paused_clock() {
    TestBroker::start().create_topic("a", 1);
}
