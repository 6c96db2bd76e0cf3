//! Tests of the clock and the faults that `TestBroker` and `TestCluster` offer.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, reason = "tests")]

use headwater_broker::testing::{Api, DiskState, ErrorCode, TestBroker, TestCluster};
use headwater_client::admin::{GroupState, ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::{
    AdminClient, Client, ClientConfig, Destination, MetadataRequestFor, parse_bootstrap,
};
use headwater_producer::{Delivery, Producer, ProducerConfig, Record};
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use std::time::Duration;

/// A timeout long enough for a loaded machine. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

fn client(broker: &TestBroker) -> Client {
    Client::new(ClientConfig::new(parse_bootstrap(broker.bootstrap()).unwrap()))
}

fn producer(broker: &TestBroker) -> Producer {
    let linger = Duration::ZERO;
    Producer::new(ProducerConfig { linger, ..ProducerConfig::new(broker.bootstrap()) }).unwrap()
}

async fn send(producer: &Producer, value: &str) -> Delivery {
    producer.send(Record::to("t").value(value)).await.unwrap()
}

async fn offset(delivery: Delivery) -> i64 {
    let place = tokio::time::timeout(PATIENCE, delivery).await.expect("it does not end").unwrap();
    place.offset.unwrap().0
}

async fn log_start(broker: &TestBroker) -> i64 {
    let key = PartitionKey::new("t", 0);
    let partitions = [(key.clone(), OffsetSpec::Earliest)].into();
    let admin = AdminClient::on(client(broker));
    let listed = admin.list_offsets(ListOffsets { partitions, ..Default::default() }).await;
    listed[&key].as_ref().unwrap().offset.unwrap()
}

#[tokio::test]
async fn advancing_the_clock_triggers_retention_and_expires_sessions() {
    /// Enough groups to overflow a stack of [`STACK_BYTES`] if the broker recursed once per group while expiring
    /// sessions.
    const GROUPS: usize = 1_000;
    const STACK_BYTES: usize = 256 << 10;
    // No session may end by itself while a slow machine adds the groups.
    let broker = TestBroker::start_with([
        ("offsets.topic.num.partitions", "1"),
        ("group.consumer.session.timeout.ms", "3600000"),
        ("group.consumer.max.session.timeout.ms", "3600000"),
    ]);
    let producer = producer(&broker);
    assert_eq!(offset(send(&producer, "1").await).await, 0);

    let client = client(&broker);
    let coordinator = Destination::Coordinator { group: "g".to_owned() };
    let connection = client.connection_to(&coordinator).await.unwrap();
    let join = |group: usize| ConsumerGroupHeartbeatRequest {
        group_id: format!("g{group}").into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 1_000,
        subscribed_topic_names: Some(Vec::new()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    // The new coordinator rejects all requests until it has loaded its log.
    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    while connection.send(&join(0), 1, PATIENCE).await.unwrap().await.unwrap().error_code == loading
    {
    }
    let mut joining = Vec::new();
    for group in 1..GROUPS {
        joining.push(connection.send(&join(group), 1, PATIENCE).await.unwrap());
    }
    for joined in joining {
        assert_eq!(joined.await.unwrap().error_code, 0);
    }
    let admin = AdminClient::on(client);
    let with_members = async || {
        let listed = admin.list_groups(vec![GroupState::Stable], vec![]).await.unwrap();
        listed.into_values().map(|groups| groups.unwrap().len()).sum::<usize>()
    };
    assert_eq!(with_members().await, GROUPS);
    assert_eq!(log_start(&broker).await, 0);

    let week = Duration::from_secs(8 * 24 * 60 * 60);
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        thread.spawn_scoped(scope, || broker.advance(week)).unwrap();
    });
    assert_eq!(with_members().await, 0, "all sessions have ended, any number at once");
    assert_eq!(log_start(&broker).await, 1);
}

#[tokio::test]
async fn a_broken_disk_is_out_of_service_until_the_next_start() {
    let mut broker = TestBroker::start();
    let producer = producer(&broker);
    assert_eq!(offset(send(&producer, "1").await).await, 0);
    broker.set_disk(DiskState::Broken);
    let delivery = send(&producer, "2").await;
    broker.set_disk(DiskState::Working);
    broker.kill();
    broker.restart();
    assert_eq!(offset(delivery).await, 1);
}

#[tokio::test]
async fn a_paused_broker_is_silent_and_loses_nothing() {
    let broker = TestBroker::start();
    let producer = producer(&broker);
    assert_eq!(offset(send(&producer, "1").await).await, 0);
    broker.pause();
    let mut delivery = send(&producer, "2").await;
    let silence = tokio::time::timeout(Duration::from_millis(50), &mut delivery).await;
    assert!(silence.is_err(), "{silence:?}");
    broker.resume();
    assert_eq!(offset(delivery).await, 1);
}

#[tokio::test]
async fn an_injected_delay_holds_requests_back() {
    const DELAY: Duration = Duration::from_millis(100);
    let broker = TestBroker::start();
    let client = client(&broker);
    let ask = async || {
        let began = std::time::Instant::now();
        client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
        began.elapsed()
    };
    ask().await;
    broker.delay_requests(DELAY);
    assert!(ask().await >= DELAY);
    broker.delay_requests(Duration::ZERO);
}

#[tokio::test]
async fn an_injected_non_retriable_error_reaches_the_application() {
    let broker = TestBroker::start();
    let producer = producer(&broker);
    assert_eq!(offset(send(&producer, "1").await).await, 0);
    broker.refuse(Api::Produce, ErrorCode::TopicAuthorizationFailed, 1);
    let refused = send(&producer, "2").await.await.unwrap_err();
    assert!(refused.to_string().contains("TOPIC_AUTHORIZATION_FAILED"), "{refused}");
    assert_eq!(offset(send(&producer, "3").await).await, 1);
}

#[test]
fn brokers_run_side_by_side_and_leave_no_files_behind() {
    let brokers: Vec<_> = (0..3).map(|_| TestBroker::start()).collect();
    let dirs: Vec<_> = brokers.iter().map(|broker| broker.log_dir().to_owned()).collect();
    assert!(dirs.iter().all(|dir| dir.exists()));
    drop(brokers);
    assert!(dirs.iter().all(|dir| !dir.exists()));
}

#[tokio::test]
async fn another_broker_leads_when_the_disk_of_the_leader_breaks() {
    let mut cluster = TestCluster::start_with(3, [("min.insync.replicas", "2")]);
    let linger = Duration::ZERO;
    let config = ProducerConfig { linger, ..ProducerConfig::new(cluster.bootstrap()) };
    let producer = Producer::new(config).unwrap();
    assert_eq!(offset(send(&producer, "before").await).await, 0);
    let leader = cluster.leader("t", 0).expect("the topic has a leader");
    cluster.broker(leader).set_disk(DiskState::Broken);
    assert_eq!(offset(send(&producer, "after").await).await, 1);
}

#[tokio::test]
async fn a_cluster_loses_nothing_when_a_leader_is_killed() {
    const RECORDS: i64 = 50;
    let mut cluster = TestCluster::start_with(3, [("min.insync.replicas", "2")]);
    let linger = Duration::ZERO;
    let config = ProducerConfig { linger, ..ProducerConfig::new(cluster.bootstrap()) };
    let producer = Producer::new(config).unwrap();
    for number in 0..RECORDS {
        assert_eq!(offset(send(&producer, &number.to_string()).await).await, number);
        if number == RECORDS / 2 {
            let leader = cluster.leader("t", 0).expect("the topic has a leader");
            cluster.broker(leader).kill();
        }
    }
    let leader = cluster.leader("t", 0).expect("another broker leads");
    for node in 1..=3 {
        if node != leader {
            cluster.broker(node).restart();
        }
    }
    cluster.wait_until_active();
    assert_eq!(offset(send(&producer, "last").await).await, RECORDS);
}
