//! Tests of the example programs.

#[allow(dead_code, reason = "its main function")]
#[path = "../../examples/group.rs"]
mod group;
#[allow(dead_code, reason = "its main function")]
#[path = "../../examples/job_queue.rs"]
mod job_queue;
#[allow(dead_code, reason = "its main function")]
#[path = "../../examples/log_aggregation.rs"]
mod log_aggregation;
#[allow(dead_code, reason = "its main function")]
#[path = "../../examples/replay.rs"]
mod replay;

use crate::common::{broker, client, create, numbers, write};
use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset, TopicPartition};
use headwater_harness::wait::soon;
use headwater_protocol::records::Codec;
use std::time::Duration;

/// Waits until `group` has committed `offset` for partition 0 of `topic`.
async fn committed(bootstrap: &str, group: &str, topic: &str, offset: i64) {
    let at = TopicPartition::new(topic, 0);
    let consumer = Consumer::new(ConsumerConfig::new(bootstrap).unwrap().group(group)).unwrap();
    let mut asking = tokio::time::interval(Duration::from_millis(50));
    soon(async {
        loop {
            asking.tick().await;
            let found = consumer.committed([at.clone()]).await.unwrap().remove(&at).flatten();
            if found.is_some_and(|found| found.offset == offset) {
                return;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn the_group_example_reads_and_commits_existing_records() {
    let broker = broker().await;
    let bootstrap = broker.bootstrap();
    let client = client(&bootstrap);
    create(&client, "orders", 1).await;
    write(&client, "orders", 0, &numbers(0..5), Codec::None).await;
    tokio::select! {
        outcome = group::consume(&bootstrap, "orders", "billing") => panic!("{outcome:?}"),
        () = committed(&bootstrap, "billing", "orders", 5) => {}
    }
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn logs_are_committed_once_they_are_counted() {
    let broker = broker().await;
    let bootstrap = broker.bootstrap();
    let client = client(&bootstrap);
    create(&client, "logs-web", 1).await;
    let lines = ["ERROR no disk", "INFO up", "INFO down"].map(str::to_owned);
    write(&client, "logs-web", 0, &lines, Codec::None).await;
    let every = Duration::from_millis(100);
    tokio::select! {
        outcome = log_aggregation::aggregate(&bootstrap, every) => panic!("{outcome:?}"),
        () = committed(&bootstrap, "log-aggregation", "logs-web", 3) => {}
    }
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn counted_logs_are_committed_when_their_partition_is_revoked() {
    let broker = broker().await;
    let bootstrap = broker.bootstrap();
    let client = client(&bootstrap);
    create(&client, "logs-web", 1).await;
    write(&client, "logs-web", 0, &numbers(0..3), Codec::None).await;
    let config = ConsumerConfig::new(&bootstrap).unwrap().group("logs").auto_commit(None);
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
    let counts = log_aggregation::Counts::default();
    consumer.on_rebalance(counts.clone());
    consumer.subscribe(["logs-web"]).unwrap();
    soon(consumer.poll_batch()).await.unwrap().iter().for_each(|record| counts.add(record));
    consumer.unsubscribe();
    committed(&bootstrap, "logs", "logs-web", 3).await;
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_replay_ends_at_the_end() {
    let broker = broker().await;
    let bootstrap = broker.bootstrap();
    let client = client(&bootstrap);
    create(&client, "orders", 2).await;
    write(&client, "orders", 0, &numbers(0..5), Codec::None).await;
    write(&client, "orders", 1, &numbers(0..2), Codec::None).await;
    let since = |ms| soon(replay::replay(&bootstrap, "orders", ms));
    assert_eq!(since(0).await.unwrap(), 7);
    assert_eq!(since(i64::MAX).await.unwrap(), 0, "nothing is so young");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn the_job_queue_does_each_valid_job_once() {
    let broker = broker().await;
    let mut images = soon(job_queue::run(&broker.bootstrap())).await.unwrap();
    images.sort_unstable();
    assert_eq!(images, [1, 2, 3, 4, 5]);
    broker.shutdown().await.unwrap();
}
