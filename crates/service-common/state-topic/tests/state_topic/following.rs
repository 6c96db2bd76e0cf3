//! Catching up, and the failures that end a follower.

use super::*;
use headwater_broker::testing::{Api, ErrorCode, TestBroker};
use headwater_client::admin::{DeleteTopics, TopicKey};
use headwater_producer::Record;

pub async fn catching_up_passes_markers_and_waits_for_open_transactions(bootstrap: &str) {
    let topic = open(bootstrap, spec()).await;
    let mut writer = fenced(&topic).await;
    writer.write(records(&["a=1", "a"])).await.unwrap();
    let mut other = transactional(bootstrap, "other").await;
    let transaction = other.begin();
    transaction.send(Record::to(TOPIC).key("aborted")).await.unwrap().await.unwrap();
    transaction.abort().await.unwrap();
    topic.catch_up().await.unwrap();
    assert_eq!(journal(&open(bootstrap, spec()).await), ["a=1", "a"]);

    let transaction = other.begin();
    transaction.send(Record::to(TOPIC).key("open")).await.unwrap().await.unwrap();
    let mut third = transactional(bootstrap, "third").await;
    let behind = third.begin();
    drop(behind.send(Record::to(TOPIC).key("behind")).await.unwrap());
    behind.commit().await.unwrap();
    let mut catching_up = std::pin::pin!(topic.catch_up());
    let early = tokio::time::timeout(Duration::from_millis(300), &mut catching_up).await;
    assert!(early.is_err(), "a committed record lies behind the open transaction");
    transaction.abort().await.unwrap();
    catching_up.await.unwrap();
    assert_eq!(journal(&topic), ["a=1", "a", "behind"]);
}

#[tokio::test]
async fn a_follower_catches_up_with_committed_records_only() {
    catching_up_passes_markers_and_waits_for_open_transactions(TestBroker::start().bootstrap())
        .await;
}

#[tokio::test]
async fn a_follower_outlives_a_restart_and_a_leader_that_cannot_name_its_end() {
    let mut broker = TestBroker::start();
    let topic = open(broker.bootstrap(), spec()).await;
    let mut writer = fenced(&topic).await;
    writer.write(records(&["a=1"])).await.unwrap();
    broker.kill();
    broker.restart();
    broker.refuse(Api::ListOffsets, ErrorCode::OffsetNotAvailable, 2);
    fenced(&open(broker.bootstrap(), spec()).await).await.write(records(&["b=2"])).await.unwrap();
    broker.refuse(Api::ListOffsets, ErrorCode::OffsetNotAvailable, 2);
    topic.catch_up().await.unwrap();
    assert_eq!(journal(&topic), ["a=1", "b=2"]);
}

async fn delete(bootstrap: &str) {
    let call = DeleteTopics { topics: vec![TopicKey::Name(TOPIC.into())], timeout_ms: 0 };
    assert!(admin(bootstrap).delete_topics(call).await.values().all(Result::is_ok));
}

pub async fn deletion_fails_the_topic(bootstrap: &str, topic: &Topic) {
    delete(bootstrap).await;
    let error = soon(topic.failed()).await;
    assert!(matches!(error, Error::Deleted { .. }), "{error}");
    assert!(matches!(topic.catch_up().await, Err(Error::Deleted { .. })));
}

#[tokio::test]
async fn a_deleted_topic_fails() {
    let broker = TestBroker::start();
    let topic = open(broker.bootstrap(), deletable()).await;
    deletion_fails_the_topic(broker.bootstrap(), &topic).await;
}

#[tokio::test]
async fn a_state_takes_no_record_of_a_new_topic_with_the_same_name() {
    let broker = TestBroker::start();
    let old = open(broker.bootstrap(), deletable()).await;
    delete(broker.bootstrap()).await;
    let new = open(broker.bootstrap(), spec()).await;
    fenced(&new).await.write(records(&["new=1"])).await.unwrap();
    let error = soon(old.failed()).await;
    assert!(matches!(error, Error::Deleted { .. }), "{error}");
    assert!(journal(&old).is_empty());
}

#[tokio::test]
async fn lost_rights_and_a_truncated_log_fail_the_topic() {
    for code in [ErrorCode::TopicAuthorizationFailed, ErrorCode::OffsetOutOfRange] {
        let broker = TestBroker::start();
        let topic = open(broker.bootstrap(), spec()).await;
        let mut writer = fenced(&topic).await;
        writer.write(records(&["a=1"])).await.unwrap();
        broker.refuse(Api::Fetch, code, usize::MAX);
        let error = soon(topic.failed()).await;
        assert!(matches!(error, Error::Read { .. }), "{error}");
        let refusal = writer.write(records(&["b=2"])).await.unwrap_err();
        assert_eq!(refusal.to_string(), error.to_string());
    }
}

#[tokio::test]
async fn a_closed_topic_keeps_its_state() {
    let broker = TestBroker::start();
    let topic = open(broker.bootstrap(), spec()).await;
    fenced(&topic).await.write(records(&["a=1"])).await.unwrap();
    topic.clone().close().await;
    assert!(matches!(topic.catch_up().await, Err(Error::Closed)));
    assert_eq!(journal(&topic), ["a=1"]);
}
