//! Tests the warnings about lost records and failed connections. It is one test, because it has the global subscriber.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod log;

use headwater_broker::testing::TestBroker;
use headwater_producer::{BlockingProducer, ProduceError, Producer, ProducerConfig, Record};
use log::Log;
use std::time::Duration;

const NOT_DELIVERED: &str = "records were not delivered";
const PATIENCE: Duration = Duration::from_secs(60);

/// Empties the log, and returns the warnings that contain `text`.
fn take(log: &Log, text: &str) -> Vec<String> {
    let all = String::from_utf8(std::mem::take(&mut log.0.lock().unwrap())).unwrap();
    all.lines()
        .filter(|line| line.contains("WARN") && line.contains(text))
        .map(str::to_owned)
        .collect()
}

/// Empties the log, and returns the number of records in each warning about failed records.
fn undelivered(log: &Log) -> Vec<u64> {
    let count = |line: &String| {
        line.split(' ').find_map(|word| word.strip_prefix("records=")?.parse().ok())
    };
    take(log, NOT_DELIVERED).iter().filter_map(count).collect()
}

#[test]
fn each_loss_is_logged() {
    let log = Log::default();
    let writer = log.clone();
    tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).init();
    let mut broker = TestBroker::start();
    broker.create_topic_with("t", 1, [("cleanup.policy", "compact")]);
    let config = ProducerConfig::new(broker.bootstrap());
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (rejected, valid) = (Record::to("t"), Record::to("t").key("k"));

    runtime().block_on(async {
        let producer = Producer::new(config.clone()).unwrap();
        for _ in 0..20 {
            producer.send(rejected).await.unwrap().await.unwrap_err();
        }
    });
    let counts = undelivered(&log);
    assert!(counts.len() < 20 && counts.iter().sum::<u64>() == 20, "{counts:?}");

    runtime().block_on(async {
        drop(Producer::new(config.clone()).unwrap().send(valid).await.unwrap());
    });
    assert_eq!(undelivered(&log), [1], "the runtime ended before the record was sent");

    runtime().block_on(async {
        let producer = Producer::new(config.clone()).unwrap();
        producer.disable_close_warning();
        producer.send(rejected).await.unwrap().await.unwrap_err();
        drop(producer.send(valid).await.unwrap());
    });
    assert_eq!(undelivered(&log), [1], "only the rejected record counts");

    let blocking = BlockingProducer::new(config.clone().linger(PATIENCE)).unwrap();
    drop(blocking.send(valid).unwrap());
    drop(blocking);
    // The producer's thread may be the one that logs.
    runtime().block_on(headwater_harness::wait::until(async || undelivered(&log) == [1]));

    runtime().block_on(async {
        let producer = Producer::new(config).unwrap();
        producer.send(valid).await.unwrap().await.unwrap();
        assert!(take(&log, "headwater_producer").is_empty());
        broker.kill();
        drop(producer.send(valid).await.unwrap());
        headwater_harness::wait::until(async || {
            !take(&log, "a connection to a broker failed").is_empty()
        })
        .await;
        let error = producer.shutdown(Duration::ZERO).await.unwrap_err();
        assert_eq!((error.records, *error.cause), (1, ProduceError::Closed));
    });
    assert_eq!(undelivered(&log), [1], "the shutdown timed out");
}
