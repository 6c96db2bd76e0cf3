//! Tests as an application developer would write them. The crate's guide and the manual show them, and the last
//! test checks that the page matches.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, reason = "tests")]

use headwater_broker::testing::{Api, DiskState, ErrorCode, TestBroker};
use headwater_consumer::{
    Consumer, ConsumerConfig, OffsetReset, ShareConfig, ShareConsumer, StartAt,
};
use headwater_exactly_once::exactly_once;
use headwater_producer::{
    BlockingProducer, Producer, ProducerConfig, Record, TransactionalProducer,
};
use std::time::Duration;
use tokio::sync::Notify;

#[tokio::test]
async fn an_order_is_published_and_billed() {
    let broker = TestBroker::start_fast();

    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    producer.send(Record::to("orders").value("an order")).await.unwrap().await.unwrap();

    let config = ConsumerConfig::new(broker.bootstrap()).unwrap().group("billing");
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
    consumer.subscribe(["orders"]).unwrap();
    let records = consumer.poll_batch().await.unwrap();
    assert_eq!(records[0].value(), Some(&b"an order"[..]));
}

#[test]
fn a_program_without_a_runtime_has_the_same_broker() {
    let broker = TestBroker::start_fast_with([("num.partitions", "3")]);
    let producer = BlockingProducer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    let delivery = producer.send(Record::to("orders").value("an order")).unwrap();
    assert!(producer.wait(delivery).unwrap().partition < 3);
}

#[tokio::test]
async fn a_queued_job_reaches_a_worker() {
    let broker = TestBroker::start_fast();
    broker.create_topic("images", 3);
    broker.set_group_config("resizers", "share.delivery.count.limit", "4");
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    producer.send(Record::to("images").value("cat.png")).await.unwrap().await.unwrap();

    let config = ShareConfig::new(broker.bootstrap(), "resizers").unwrap();
    let mut worker = ShareConsumer::new(config).unwrap();
    worker.subscribe(["images"]);
    assert_eq!(worker.poll().await.unwrap()[0].value_as(), Ok("cat.png"));
}

#[tokio::test]
async fn old_orders_are_gone_after_a_week() {
    let broker = TestBroker::start_fast();
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    producer.send(Record::to("orders").value("old")).await.unwrap().await.unwrap();

    broker.advance(Duration::from_secs(8 * 24 * 60 * 60));
    let now = broker.now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() as i64;
    let new = Record::to("orders").value("new").timestamp_ms(now);
    producer.send(new).await.unwrap().await.unwrap();

    let config = ConsumerConfig::new(broker.bootstrap()).unwrap().group("billing");
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
    consumer.subscribe(["orders"]).unwrap();
    assert_eq!(consumer.poll_one().await.unwrap().value(), Some(&b"new"[..]));
}

#[tokio::test]
async fn orders_survive_whatever_happens_to_the_broker() {
    let mut broker = TestBroker::start_fast();
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    let send = async |order: &str| producer.send(Record::to("orders").value(order)).await.unwrap();

    broker.refuse(Api::Produce, ErrorCode::NotLeaderOrFollower, 2);
    assert_eq!(send("refused twice").await.await.unwrap().offset.unwrap().0, 0);

    broker.cut_connections();
    assert_eq!(send("over a new connection").await.await.unwrap().offset.unwrap().0, 1);

    broker.set_disk(DiskState::Full);
    let waits = send("once there is room").await;
    broker.set_disk(DiskState::Working);
    assert_eq!(waits.await.unwrap().offset.unwrap().0, 2);

    broker.kill();
    let waits = send("once the broker is back").await;
    broker.restart();
    assert_eq!(waits.await.unwrap().offset.unwrap().0, 3);
}

#[tokio::test]
async fn each_order_is_billed_once_although_the_service_is_killed() {
    let broker = TestBroker::start_fast();
    let shop = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    let order = async |order: &str| {
        shop.send(Record::to("orders").value(order)).await.unwrap().await.unwrap()
    };
    let reader = |group: &str, topic: &str| {
        let config =
            ConsumerConfig::new(broker.bootstrap()).unwrap().group(group).for_transactions();
        let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
        consumer.assign([((topic, 0), StartAt::Committed)]);
        consumer
    };
    let billing = async |crashes: bool| {
        let config = ProducerConfig::new(broker.bootstrap());
        let mut producer = TransactionalProducer::new(config, "billing").await.unwrap();
        let mut orders = reader("billing", "orders");
        let crash = Notify::new();
        let mut service =
            Box::pin(exactly_once(&mut orders, &mut producer, async |orders, transaction| {
                for order in &orders {
                    transaction
                        .send(Record::to("bills").value(order.value().unwrap()))
                        .await?
                        .await?;
                }
                if crashes {
                    crash.notify_one();
                    std::future::pending::<()>().await;
                }
                Ok(())
            }));
        tokio::select! {
            ended = &mut service => panic!("{ended:?}"),
            // Simulate `kill -9`: leak the service, so that no destructor aborts its transaction.
            () = crash.notified() => std::mem::forget(service),
        }
    };

    order("first").await;
    billing(true).await;
    order("second").await;
    let mut bills = reader("audit", "bills");
    let audit = async {
        for expected in ["first", "second"] {
            assert_eq!(bills.poll_one().await.unwrap().value_as(), Ok(expected));
        }
    };
    tokio::select! {
        () = billing(false) => {}
        () = audit => {}
    }
}

#[test]
fn the_guide_and_the_manual_show_these_tests() {
    let guide = include_str!("../../manual/testing.md");
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/rust/testing.md");
    let page = std::fs::read_to_string(page).unwrap();
    // A test of `headwater-simulation` checks the rest of the page.
    let (page, _) = page.split_once("## Simulate a cluster").unwrap();
    let source = include_str!("application.rs");
    // The guide labels its blocks `rs`, so that rustdoc does not compile each one alone.
    for (text, fence) in [(guide, "```rs\n"), (page, "```rust\n")] {
        let blocks: Vec<_> = text.split(fence).skip(1).collect();
        assert!(!blocks.is_empty());
        for block in blocks {
            let code = block.split("```").next().unwrap();
            assert!(source.contains(code), "not what runs here:\n{code}");
        }
    }
}
