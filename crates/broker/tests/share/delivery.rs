//! Tests that a share group delivers records to its members, and redelivers them until they are completed.

use crate::share::member::{ACCEPT, REJECT, RELEASE, RENEW, VERSION};
use crate::share::support::{Fixture, TIMEOUT_MS, TOPIC, WAIT_MAX, metric};
use headwater_client::internal::http::Call;
use headwater_harness::wait::until_value;
use headwater_producer::{Record, TransactionalProducer};
use headwater_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use headwater_types::ErrorCode;
use std::collections::BTreeMap;
use std::time::Duration;

#[tokio::test]
async fn only_a_released_record_is_redelivered() {
    for brokers in [1, 3] {
        let fixture = Fixture::start(brokers).await;
        fixture.produce(0..4).await;
        let (mut a, mut b) = (fixture.join("a").await, fixture.join("b").await);
        assert_eq!(a.take_through(3).await, [(0, 1), (1, 1), (2, 1), (3, 1)]);
        a.acknowledge(&[(0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, REJECT)]).await;
        fixture.produce(4..5).await;
        assert_eq!(b.take_through(4).await, [(1, 2), (4, 1)]);

        let progress = fixture.until_at(1, 3).await;
        assert_eq!((progress.end_offset, progress.locks, progress.redeliveries), (5, 3, 1));
        b.accept_all().await;
        let oldest = fixture.until_at(3, 1).await.oldest_lock.unwrap();
        assert_eq!((oldest.offset, oldest.delivery_count, &*oldest.member_id), (3, 1, "a"));
        a.acknowledge(&[(3, 3, ACCEPT)]).await;
        assert_eq!(fixture.until_at(5, 0).await.oldest_lock, None);
    }
}

#[tokio::test]
async fn a_lock_expires_unless_it_is_renewed() {
    let fixture = Fixture::start(1).await;
    fixture.produce(0..2).await;
    let mut a = fixture.join("a").await;
    a.take_through(1).await;
    fixture.cluster.advance(Duration::from_secs(40 * 60));
    a.acknowledge(&[(0, 0, RENEW)]).await;
    fixture.cluster.advance(Duration::from_secs(40 * 60));
    assert_eq!(a.try_acknowledge(&[(1, 1, ACCEPT)]).await, ErrorCode::InvalidRecordState);
    assert_eq!(fixture.join("b").await.take_through(1).await, [(1, 2)]);
    a.acknowledge(&[(0, 0, ACCEPT)]).await;
}

#[tokio::test]
async fn a_record_at_the_delivery_limit_is_dropped_and_counted() {
    let fixture = Fixture::start(1).await;
    fixture.configure_group(&[("share.delivery.count.limit", "2")]).await;
    fixture.produce(0..1).await;
    let mut a = fixture.join("a").await;
    for count in [1, 2] {
        assert_eq!(a.take_through(0).await, [(0, count)]);
        a.acknowledge(&[(0, 0, RELEASE)]).await;
    }
    assert_eq!(fixture.until_at(1, 0).await.dropped, 1);
    fixture.produce(1..2).await;
    assert_eq!(a.take_through(1).await, [(1, 1)]);
}

#[tokio::test]
async fn a_connection_that_closes_while_its_fetch_waits_releases_its_records() {
    let mut fixture = Fixture::start(1).await;
    let port = fixture.admin_port(1);
    fixture.produce(0..1).await;
    let mut a = fixture.join("a").await;
    a.take_through(0).await;
    let waiting = a.connection.send(&a.fetching(3_600_000), VERSION, WAIT_MAX).await.unwrap();
    let fetches =
        r#"kafka_network_requestmetrics_requests_total{request="ShareFetch",version="2"}"#;
    let sent = i64::from(a.epoch) + 1;
    until_value(async || metric(port, fetches).await, |count| *count == Some(sent)).await;
    drop((waiting, a));
    assert_eq!(fixture.join("b").await.take_through(0).await, [(0, 2)]);
}

#[tokio::test]
async fn stale_sessions_and_bad_acknowledgements_change_nothing() {
    let fixture = Fixture::start(1).await;
    fixture.produce(0..3).await;
    let (mut a, mut b) = (fixture.join("a").await, fixture.join("b").await);
    a.take_through(2).await;
    b.epoch = 1;
    assert_eq!(b.try_acknowledge(&[(0, 0, ACCEPT)]).await, ErrorCode::ShareSessionNotFound);
    b.epoch = 0;
    fixture.produce(3..4).await;
    assert_eq!(b.take_through(3).await, [(3, 1)]);
    a.epoch += 1;
    assert_eq!(a.try_acknowledge(&[(0, 0, ACCEPT)]).await, ErrorCode::InvalidShareSessionEpoch);
    a.epoch -= 1;
    for (acks, error) in [
        ([(0, 1, ACCEPT), (0, 2, ACCEPT)], ErrorCode::InvalidRequest),
        ([(2, 2, ACCEPT), (0, 0, ACCEPT)], ErrorCode::InvalidRequest),
        ([(0, 0, ACCEPT), (2, 1, ACCEPT)], ErrorCode::InvalidRequest),
        ([(0, 0, ACCEPT), (1, 1, 9)], ErrorCode::InvalidRequest),
        ([(0, 0, ACCEPT), (3, 3, ACCEPT)], ErrorCode::InvalidRecordState),
    ] {
        assert_eq!(a.try_acknowledge(&acks).await, error, "{acks:?}");
    }
    assert_eq!(fixture.until_at(0, 4).await.locks, 4);
    a.acknowledge(&[(0, 2, RELEASE)]).await;
    assert_eq!(b.take_through(2).await, [(0, 2), (1, 2), (2, 2)]);
}

#[tokio::test]
async fn a_read_committed_group_skips_aborted_records() {
    let fixture = Fixture::start(1).await;
    fixture.configure_group(&[("share.isolation.level", "read_committed")]).await;
    let properties = BTreeMap::from([
        ("bootstrap.servers".to_owned(), fixture.cluster.bootstrap()),
        ("transactional.id".to_owned(), "writer".to_owned()),
    ]);
    let mut producer = TransactionalProducer::from_properties(properties).await.unwrap();
    for value in ["0", "aborted"] {
        let transaction = producer.begin();
        transaction.send(Record::to(TOPIC).value(value)).await.unwrap().await.unwrap();
        match value {
            "aborted" => transaction.abort().await.unwrap(),
            _ => transaction.commit().await.unwrap(),
        }
    }
    until_value(async || fixture.list_offset(TOPIC, -1).await, |end| *end == 4).await;
    fixture.produce(4..5).await;
    let mut a = fixture.join("a").await;
    assert_eq!(a.take_through(4).await, [(0, 1), (4, 1)]);
    a.accept_all().await;
    fixture.until_at(5, 0).await;
}

#[tokio::test]
async fn the_gaps_of_a_compacted_topic_leave_no_lag() {
    let mut fixture = Fixture::start(1).await;
    fixture.configure_topic(&[("cleanup.policy", "compact")]).await;
    // The records cycle through three keys, so compaction removes offsets 0 and 1.
    for offsets in [0..1, 1..4, 4..5] {
        fixture.produce(offsets).await;
    }
    let url = format!("http://{}/compact", fixture.admin_port(1));
    let order = Call { body: TOPIC.into(), ..Call::post(&url) };
    assert_eq!(order.send().await.unwrap().status, 200);
    until_value(async || fixture.read(TOPIC).await.len(), |count| *count == 3).await;
    let mut a = fixture.join("a").await;
    assert_eq!(a.take_through(4).await, [(2, 1), (3, 1), (4, 1)]);
    a.accept_all().await;
    fixture.until_at(5, 0).await;
}

#[tokio::test]
async fn deleted_records_of_a_batch_are_not_delivered() {
    let fixture = Fixture::start(1).await;
    fixture.produce(0..5).await;
    assert_eq!(fixture.reset(0).await, ErrorCode::None);
    let partitions = vec![DeleteRecordsPartition { offset: 3, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.into(), partitions, ..Default::default() }];
    let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    fixture.send_ok(TOPIC, 2, &request).await;
    assert_eq!(fixture.join("a").await.take_through(4).await, [(3, 1), (4, 1)]);
}

#[tokio::test]
async fn a_dead_letter_reaches_a_topic_on_another_broker() {
    let fixture = Fixture::start(3).await;
    fixture.create("dlq.jobs", 2, &[("errors.deadletterqueue.group.enable", "true")]).await;
    fixture
        .configure_group(&[
            ("errors.deadletterqueue.topic.name", "dlq.jobs"),
            ("errors.deadletterqueue.copy.record.enable", "true"),
        ])
        .await;
    fixture.produce(0..3).await;
    let mut a = fixture.join("a").await;
    a.take_through(2).await;
    a.acknowledge(&[(0, 0, ACCEPT), (1, 1, REJECT), (2, 2, ACCEPT)]).await;
    assert_eq!(fixture.until_at(3, 0).await.dead_letters, 1);
    let letter = fixture.read("dlq.jobs").await.remove(0);
    assert_eq!(letter.value.as_deref(), Some(b"1".as_slice()));
    for (name, value) in [("topic", "jobs"), ("offset", "1"), ("group", "workers")] {
        let key = format!("__dlq.errors.{name}");
        let header = letter.headers().find(|header| header.key == key.as_bytes());
        assert_eq!(header.and_then(|header| header.value), Some(value.as_bytes()), "{key}");
    }
}
