//! Fencing, refusals and writes in doubt.

use super::*;
use headwater_broker::testing::{Api, ErrorCode, TestBroker, TestCluster};
use headwater_client_tests::give_up_after;
use headwater_harness::wait::until;
use headwater_producer::{Producer, Record};
use headwater_state_topic::WriteError;

fn both() -> [Fencing; 2] {
    [Fencing::transactional_id("writer"), Fencing::none()]
}

pub async fn a_new_writer_fences_the_old_ones(bootstrap: &str) {
    let spec = named("_fenced");
    let first = open(bootstrap, spec.clone()).await;
    let mut old = fenced(&first).await;
    let began = std::time::Instant::now();
    for _ in 0..20 {
        old.write(records(&["old=1"])).await.unwrap();
    }
    println!("a write took {:?}", began.elapsed() / 20);
    let mut dying = transactional(bootstrap, "writer").await;
    let transaction = dying.begin();
    transaction.send(Record::to("_fenced").key("late")).await.unwrap().await.unwrap();

    let second = open(bootstrap, spec).await;
    let mut new = fenced(&second).await;
    assert_eq!(journal(&second), ["old=1"; 20]);
    assert!(transaction.commit().await.is_err());
    for _ in 0..2 {
        let outcome = old.write(records(&["old=2"])).await;
        assert!(matches!(outcome, Err(WriteError::Fenced)), "{outcome:?}");
    }
    assert!(matches!(old.settle().await, Err(WriteError::Fenced)));
    new.write(records(&["new=1"])).await.unwrap();
    first.catch_up().await.unwrap();
    assert_eq!(journal(&first)[19..], ["old=1", "new=1"]);
}

#[tokio::test]
async fn only_the_newest_writer_commits() {
    a_new_writer_fences_the_old_ones(TestBroker::start().bootstrap()).await;
}

/// Drops a write after 0, 1, 2 and more waits, until one ends by itself.
pub async fn dropped_writes_are_settled(bootstrap: &str, name: &str, fencing: Fencing) {
    let spec = named(name);
    let topic = open(bootstrap, spec.clone()).await;
    let mut writer = topic.writer(fencing).await.unwrap();
    for waits in 0.. {
        let write = writer.write(records(&[&format!("{waits}=1"), &format!("{waits}=2")]));
        if let Some(outcome) = give_up_after(waits, write).await {
            outcome.unwrap();
            assert!(waits > 0);
            break;
        }
        let outcome = writer.write(records(&["refused"])).await;
        assert!(matches!(outcome, Err(WriteError::Refused(Error::Unsettled))), "{outcome:?}");
        writer.settle().await.unwrap();
        let mut expected = journal(&topic);
        writer.write(records(&["next"])).await.unwrap();
        expected.push("next".to_owned());
        assert_eq!(journal(&topic), expected, "nothing arrives after the write was settled");
    }
    assert_eq!(journal(&open(bootstrap, spec).await), journal(&topic));
}

#[tokio::test]
async fn a_dropped_write_is_in_doubt_until_it_is_settled() {
    for fencing in both() {
        dropped_writes_are_settled(TestBroker::start().bootstrap(), TOPIC, fencing).await;
    }
}

#[tokio::test]
async fn a_write_that_timed_out_is_in_the_state_or_gone_after_it_is_settled() {
    for (fencing, expected) in both().into_iter().zip([&["b=2"][..], &["a=1", "b=2"]]) {
        let broker = TestBroker::start();
        let topic = open(broker.bootstrap(), spec().timeout(Duration::from_secs(2))).await;
        let mut writer = soon(async {
            loop {
                if let Ok(writer) = topic.writer(fencing.clone()).await {
                    return writer;
                }
            }
        })
        .await;
        // The producer learns the topic, so that it takes the next record at once.
        until(async || {
            writer.settle().await.is_ok() && writer.write(records(&["w"])).await.is_ok()
        })
        .await;
        let before = journal(&topic).len();
        broker.pause();
        let outcome = writer.write(records(&["a=1"])).await;
        assert!(matches!(outcome, Err(WriteError::InDoubt(Error::TimedOut { .. }))), "{outcome:?}");
        assert!(matches!(writer.settle().await, Err(WriteError::InDoubt(_))));
        assert!(!writer.is_settled());
        broker.resume();
        until(async || writer.settle().await.is_ok()).await;
        let other = open(broker.bootstrap(), spec()).await;
        other.writer(fencing).await.unwrap().write(records(&["b=2"])).await.unwrap();
        until(async || topic.catch_up().await.is_ok()).await;
        assert_eq!(&journal(&topic)[before..], expected);
    }
}

#[tokio::test]
async fn settling_does_not_fence_a_newer_writer() {
    let broker = TestBroker::start();
    let topic = open(broker.bootstrap(), spec()).await;
    let mut old = fenced(&topic).await;
    broker.refuse(Api::EndTxn, ErrorCode::ConcurrentTransactions, 5);
    assert!(give_up_after(1, old.write(records(&["old"]))).await.is_none());
    let mut new = fenced(&topic).await;
    let mut expected = journal(&topic);
    assert!(matches!(old.settle().await, Ok(()) | Err(WriteError::Fenced)));
    assert!(matches!(old.write(records(&["late"])).await, Err(WriteError::Fenced)));
    new.write(records(&["new"])).await.unwrap();
    expected.push("new".to_owned());
    assert_eq!(journal(&topic), expected);
}

#[tokio::test]
async fn a_refused_write_leaves_nothing_and_the_writer_goes_on() {
    for fencing in both() {
        let broker = TestBroker::start();
        let topic = open(broker.bootstrap(), spec().config("max.message.bytes", "2000")).await;
        let mut writer = topic.writer(fencing.clone()).await.unwrap();
        let of_size = |bytes: usize| format!("k={}", "x".repeat(bytes - 1));
        let error = writer.write(records(&["small=1", &of_size(1_917)])).await.unwrap_err();
        assert!(error.is_too_large(), "{error}");
        writer.write(records(&[&of_size(1_916)])).await.unwrap();

        broker.refuse(Api::Produce, ErrorCode::MessageTooLarge, 1);
        let error = writer.write(records(&["a=1"])).await.unwrap_err();
        assert!(error.is_too_large(), "{error}");
        broker.refuse(Api::Produce, ErrorCode::TopicAuthorizationFailed, 1);
        let error = writer.write(records(&["a=2"])).await.unwrap_err();
        assert!(!error.is_too_large(), "{error}");
        // Without a transaction, an earlier attempt might have been stored.
        assert_eq!(matches!(error, WriteError::InDoubt(_)), fencing == Fencing::none(), "{error}");
        writer.settle().await.unwrap();

        set_config(broker.bootstrap(), "max.message.bytes", "3000000").await;
        until(async || writer.write(records(&[&of_size(2_000_000)])).await.is_ok()).await;
        let sizes: Vec<_> = journal(&topic).iter().map(String::len).collect();
        assert_eq!(sizes, [1_917, 2_000_001]);
    }
}

#[tokio::test]
async fn a_cluster_without_transactions_is_told_from_an_outage() {
    let broker = TestBroker::start();
    let topic = open(broker.bootstrap(), spec().timeout(Duration::from_secs(5))).await;
    broker.refuse(Api::FindCoordinator, ErrorCode::CoordinatorNotAvailable, usize::MAX);
    until(async || has_no_transaction_topic(&topic).await).await;
    broker.pause();
    let error = topic.catch_up().await.unwrap_err();
    assert!(error.is_timeout() && !error.is_unavailable_here(), "{error}");
    broker.resume();
}

#[tokio::test]
async fn missing_rights_on_the_transactional_id_are_named() {
    for api in [Api::FindCoordinator, Api::InitProducerId] {
        let broker = TestBroker::start();
        let topic = open(broker.bootstrap(), spec()).await;
        broker.refuse(api, ErrorCode::TransactionalIdAuthorizationFailed, 1);
        let error = topic.writer(Fencing::transactional_id("writer")).await.unwrap_err();
        assert!(error.is_unavailable_here() && error.to_string().contains("grant"), "{error}");
    }
}

/// The foreign record stands for one that the former leader did not know of.
#[tokio::test]
async fn the_first_write_is_refused_if_a_new_leader_has_unseen_records() {
    let mut cluster = TestCluster::start(3);
    let topic = open(&cluster.bootstrap(), spec()).await;
    let mut writer = fenced(&topic).await;
    cluster.wait_until_in_sync();
    let leader = cluster.leader(TOPIC, 0).unwrap();
    cluster.broker(leader).stop();
    let foreign = Producer::new(ProducerConfig::new(cluster.bootstrap())).unwrap();
    foreign.send(Record::to(TOPIC).key("unseen")).await.unwrap().await.unwrap();
    let outcome = writer.write(records(&["a=1"])).await;
    assert!(matches!(outcome, Err(WriteError::Refused(Error::Outdated { .. }))), "{outcome:?}");
    assert_eq!(journal(&topic), ["unseen"]);
    writer.write(records(&["a=2"])).await.unwrap();
    assert_eq!(journal(&topic), ["unseen", "a=2"]);
}
