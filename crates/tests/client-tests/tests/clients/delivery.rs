//! The producer reports what it does not deliver, cannot be starved, and honours librdkafka's settings.

use headwater_client::AdminClient;
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client_tests::{Cluster, await_topic, give_up_after};
use headwater_consumer::Consumer;
use headwater_harness::wait::PATIENCE;
use headwater_harness::wait::soon;
use headwater_producer::{
    BlockingProducer, ErrorCode, ProduceError, Producer, ProducerConfig, Record,
    TransactionalConfig, TransactionalProducer,
};
use std::time::{Duration, Instant};

/// A compacted topic, which rejects records without a key.
const COMPACTED: &str = "compacted";

#[tokio::test]
async fn with_headwater() {
    all(Cluster::headwater()).await;
}

#[tokio::test]
#[ignore = "needs Apache Kafka"]
async fn with_apache_kafka() {
    all(Cluster::kafka(1)).await;
}

async fn all(cluster: Cluster) {
    let configs = [("cleanup.policy".to_owned(), "compact".to_owned())].into();
    let topic = NewTopic { partitions: Some(1), configs, ..Default::default() };
    let call =
        CreateTopics { topics: [(COMPACTED.to_owned(), topic)].into(), ..Default::default() };
    let created = AdminClient::on(cluster.client()).create_topics(call).await;
    assert!(created.values().all(Result::is_ok), "{created:?}");
    await_topic(&cluster.bootstrap(), COMPACTED, 1).await;

    let config = ProducerConfig::new(cluster.bootstrap());
    shutdown_reports_the_failures_that_nobody_has_seen(config.clone()).await;
    a_blocking_shutdown_reports_failures(config.clone()).await;
    shutdown_reports_a_cancelled_commit_that_failed(config.clone()).await;
    joined_sends_keep_their_order(config.clone()).await;
    a_busy_sender_lets_other_tasks_run(config).await;
    librdkafka_settings_keep_partitions_and_isolation(&cluster).await;
}

async fn shutdown_reports_the_failures_that_nobody_has_seen(config: ProducerConfig) {
    let producer = Producer::new(config).unwrap();
    let mut deliveries = Vec::new();
    for _ in 0..10 {
        deliveries.push(producer.send(Record::to(COMPACTED).value("v")).await.unwrap());
    }
    soon(producer.flush()).await;
    let seen = deliveries.pop().unwrap();
    assert!(seen.try_metadata().unwrap().is_err() && seen.await.is_err());

    let error = producer.shutdown(PATIENCE).await.unwrap_err();
    assert_eq!((error.records, error.cause.error_code()), (9, Some(ErrorCode::InvalidRecord)));
    assert_eq!(producer.close(PATIENCE).await, Ok(()));
    for delivery in deliveries {
        delivery.await.unwrap_err();
    }
    assert_eq!(producer.shutdown(PATIENCE).await, Ok(()));

    let metrics = producer.metrics();
    assert_eq!(metrics.get("record-error-total"), Some(10.0));
    assert!(metrics.get("broker-request-total") > metrics.get("request-total"), "{metrics}");
    assert!(metrics.get("broker-outgoing-byte-total") > metrics.get("outgoing-byte-total"));
}

async fn a_blocking_shutdown_reports_failures(config: ProducerConfig) {
    let outcome = tokio::task::spawn_blocking(|| {
        let producer = BlockingProducer::new(config).unwrap();
        drop(producer.send(Record::to(COMPACTED).value("v")).unwrap());
        producer.shutdown(PATIENCE)
    });
    assert_eq!(outcome.await.unwrap().unwrap_err().records, 1);
}

async fn shutdown_reports_a_cancelled_commit_that_failed(config: ProducerConfig) {
    let mut producer = TransactionalProducer::new(config, "cancelled").await.unwrap();
    let transaction = producer.begin();
    drop(transaction.send(Record::to(COMPACTED).value("v")).await.unwrap());
    assert_eq!(give_up_after(0, transaction.commit()).await, None);
    let outcome = producer.shutdown(PATIENCE).await;
    assert!(matches!(outcome, Err(ProduceError::Abortable { .. })), "{outcome:?}");
}

/// The test's runtime has one thread. Tokio's own budget would yield only after 128 sends.
async fn a_busy_sender_lets_other_tasks_run(config: ProducerConfig) {
    let producer = Producer::new(config).unwrap();
    producer.partitions(COMPACTED).await.unwrap();
    let other_task = tokio::spawn(async {});
    for _ in 0..3 {
        drop(producer.send(Record::to(COMPACTED).key("k")).await.unwrap());
        compute();
    }
    assert!(other_task.is_finished());
    producer.shutdown(PATIENCE).await.unwrap();
}

async fn joined_sends_keep_their_order(config: ProducerConfig) {
    let producer = Producer::new(config).unwrap();
    let send = async || producer.send(Record::to(COMPACTED).key("k")).await.unwrap();
    drop(send().await);
    compute();
    // The second of these yields.
    let sent = tokio::join!(send(), send(), send(), send());
    let mut offsets = Vec::new();
    for delivery in <[_; 4]>::from(sent) {
        offsets.push(soon(delivery).await.unwrap().offset);
    }
    assert!(offsets.is_sorted(), "{offsets:?}");
}

/// Keeps the thread busy for longer than a sender may run without a yield.
fn compute() {
    let started = Instant::now();
    while started.elapsed() < Duration::from_millis(20) {
        std::hint::spin_loop();
    }
}

async fn librdkafka_settings_keep_partitions_and_isolation(cluster: &Cluster) {
    cluster.create_topic("ported", 3).await;
    let bootstrap = cluster.bootstrap();
    let servers = ("metadata.broker.list", bootstrap.as_str());
    let record = Record::to("ported").key("customer-2");

    let (config, security) =
        TransactionalConfig::from_librdkafka([servers, ("transactional.id", "ported")]).unwrap();
    let mut producer = TransactionalProducer::with_security(config, security).await.unwrap();
    let transaction = producer.begin();
    transaction.send(record.value("aborted")).await.unwrap().await.unwrap();
    drop(transaction);
    producer.shutdown(PATIENCE).await.unwrap();

    let producer = Producer::from_librdkafka([servers, ("message.timeout.ms", "0")]).unwrap();
    let written = soon(producer.send(record.value("kept")).await.unwrap()).await.unwrap();
    assert_eq!(written.partition, 0, "librdkafka's choice; Java's is 2");

    let settings = [servers, ("group.id", "ported"), ("auto.offset.reset", "smallest")];
    let mut consumer = Consumer::from_librdkafka(settings).unwrap();
    consumer.subscribe(["ported"]).unwrap();
    assert_eq!(soon(consumer.poll_one()).await.unwrap().value(), Some(&b"kept"[..]));
}
