//! `exactly_once` copies a topic: the output equals the input.

use crate::transactions::{
    OUTAGE_REQUESTS, impatient, offset_of, producer, read_until, set_version,
};
use headwater_broker::testing::{Api, ErrorCode};
use headwater_client_tests::Cluster;
use headwater_consumer::{
    Batch, BlockingConsumer, Consumer, ConsumerConfig, GroupProtocol, OffsetReset, StartAt,
    TopicPartition,
};
use headwater_exactly_once::{ExactlyOnce, ExactlyOnceError, ProcessError, exactly_once};
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{
    BlockingTransactionalProducer, Producer, ProducerConfig, Record, Transaction,
};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

const PARTITIONS: i32 = 2;

fn texts(numbers: Range<i64>) -> Vec<String> {
    numbers.map(|number| number.to_string()).collect()
}

/// Writes the numbers to each partition of a topic.
async fn fill(cluster: &Cluster, topic: &str, numbers: Range<i64>) {
    let producer = Producer::new(ProducerConfig::new(cluster.bootstrap())).unwrap();
    for value in texts(numbers) {
        for partition in 0..PARTITIONS {
            drop(
                producer.send(Record::to(topic).partition(partition).value(&value)).await.unwrap(),
            );
        }
    }
    producer.flush().await;
}

/// Creates a topic with ten numbers, and one for their copies.
async fn create(cluster: &Cluster, topic: &str) {
    cluster.create_topic(topic, PARTITIONS).await;
    cluster.create_topic(&format!("{topic}-copy"), PARTITIONS).await;
    fill(cluster, topic, 0..10).await;
}

fn config(cluster: &Cluster, group: &str) -> ConsumerConfig {
    let config = ConsumerConfig::new(&cluster.bootstrap()).unwrap().group(group).for_transactions();
    config
        .offset_reset(OffsetReset::Earliest)
        .poll_records_max(3)
        .heartbeat_interval(Duration::from_millis(100))
}

fn member(config: ConsumerConfig, topic: &str) -> Consumer {
    let mut consumer = Consumer::new(config).unwrap();
    consumer.subscribe([topic]).unwrap();
    consumer
}

async fn copy(records: Batch, transaction: &Transaction<'_>) -> Result<(), ProcessError> {
    let topic = format!("{}-copy", records.source().topic);
    for record in &records {
        drop(
            transaction
                .send(
                    Record::to(&topic).partition(record.partition()).value(record.value().unwrap()),
                )
                .await?,
        );
    }
    Ok(())
}

/// Waits until the group of a topic's name has committed `count` records of each partition, and compares the copy.
async fn assert_copied(cluster: &Cluster, topic: &str, count: i64) {
    for partition in 0..PARTITIONS {
        until(async || offset_of(cluster, topic, (topic, partition)).await == Some(count)).await;
        let copy = (&*format!("{topic}-copy"), partition);
        assert_eq!(read_until(cluster, copy, &(count - 1).to_string()).await, texts(0..count));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_open_transaction_is_committed_before_partitions_go() {
    let settings = [
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.consumer.min.heartbeat.interval.ms", "100"),
        ("group.consumer.heartbeat.interval.ms", "100"),
    ];
    let ours = Cluster::Headwater(headwater_broker::testing::TestBroker::start_with(settings));
    rebalances(&ours).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn apache_kafka_commits_the_open_transaction_before_partitions_go() {
    rebalances(&Cluster::kafka(1)).await;
}

async fn rebalances(cluster: &Cluster) {
    for (level, protocol) in [(2, GroupProtocol::Consumer), (0, GroupProtocol::Classic)] {
        set_version(cluster, level).await;
        two_members(cluster, &format!("level-{level}"), protocol).await;
    }
}

async fn two_members(cluster: &Cluster, topic: &str, protocol: GroupProtocol) {
    create(cluster, topic).await;
    let (has_read_all, stop) = (Notify::new(), Arc::new(Notify::new()));
    let mut first = member(config(cluster, topic).group_protocol(protocol), topic);
    // After a downgrade to level 0 Apache Kafka refuses an id that has used the second protocol.
    let mut of_first = producer(cluster, &format!("{topic}-first")).await;
    let mut of_second = producer(cluster, &format!("{topic}-second")).await;
    let mut seen = 0;
    let count = async |records: Batch, transaction: &Transaction<'_>| {
        seen += records.len();
        if seen == 20 {
            has_read_all.notify_one();
        }
        copy(records, transaction).await
    };
    let second = async {
        has_read_all.notified().await;
        let mut second = member(config(cluster, topic).group_protocol(protocol), topic);
        let handle = second.handle();
        let running = tokio::spawn(async move {
            exactly_once(&mut second, &mut of_second, async |records, transaction| {
                copy(records, transaction).await
            })
            .await
        });
        assert_copied(cluster, topic, 10).await;
        until(async || !handle.assignment().is_empty()).await;
        stop.notify_one();
        (running, handle)
    };
    // Only the rebalance can end its transaction.
    let patient = ExactlyOnce::new().time_max(Duration::MAX).until(stop.notified());
    let (ended, (running, _)) =
        soon(async { tokio::join!(patient.run(&mut first, &mut of_first, count), second) }).await;
    ended.unwrap();
    assert_eq!(seen, 20, "nothing was aborted and read again");
    first.close().await.unwrap();
    fill(cluster, topic, 10..20).await;
    assert_copied(cluster, topic, 20).await;
    running.abort();
}

#[tokio::test]
async fn records_are_read_again_after_an_abort_an_error_and_a_dropped_future() {
    let cluster = Cluster::headwater();
    let Cluster::Headwater(broker) = &cluster else { return };
    create(&cluster, "t").await;
    let (mut consumer, mut producer) =
        (member(config(&cluster, "t"), "t"), producer(&cluster, "a").await);

    let failed = exactly_once(&mut consumer, &mut producer, async |records, transaction| {
        copy(records, transaction).await?;
        Err("the program's own".into())
    });
    assert!(matches!(soon(failed).await, Err(ExactlyOnceError::Process(_))));

    let has_records = Notify::new();
    let stuck = exactly_once(&mut consumer, &mut producer, async |records, transaction| {
        copy(records, transaction).await?;
        has_records.notify_one();
        std::future::pending().await
    });
    tokio::select! {
        ended = stuck => unreachable!("{ended:?}"),
        () = has_records.notified() => {}
    }

    let mut refused = async |code, passes: bool| {
        let is_first = AtomicBool::new(true);
        let done = async {
            match passes {
                true => assert_copied(&cluster, "t", 10).await,
                false => std::future::pending().await,
            }
        };
        let process = async |records, transaction: &Transaction<'_>| {
            // The first send waits for the abort of the transaction before.
            copy(records, transaction).await?;
            if is_first.swap(false, Ordering::Relaxed) {
                broker.refuse(Api::Produce, code, 1);
            }
            Ok(())
        };
        soon(ExactlyOnce::new().records_max(4).until(done).run(
            &mut consumer,
            &mut producer,
            process,
        ))
        .await
    };
    let lasting = refused(ErrorCode::TopicAuthorizationFailed, false).await;
    assert!(matches!(lasting, Err(ExactlyOnceError::Produce(_))), "{lasting:?}");
    refused(ErrorCode::TransactionAbortable, true).await.unwrap();
}

#[tokio::test]
async fn a_new_group_reads_its_records_again_after_a_commit_that_has_ended_the_producer() {
    let cluster = Cluster::headwater();
    let Cluster::Headwater(broker) = &cluster else { return };
    create(&cluster, "t").await;
    let mut consumer =
        Consumer::new(config(&cluster, "t").offset_reset(OffsetReset::Latest)).unwrap();
    let partitions =
        (0..PARTITIONS).map(|partition| (TopicPartition::new("t", partition), StartAt::Offset(0)));
    consumer.assign(partitions);
    let mut first = producer(&cluster, "a").await;
    broker.refuse(Api::EndTxn, ErrorCode::ProducerFenced, 1);
    let ended = soon(exactly_once(&mut consumer, &mut first, copy)).await;
    assert!(matches!(ended, Err(ExactlyOnceError::Produce(_))), "{ended:?}");
    let mut second = producer(&cluster, "a").await;
    let until_copied = ExactlyOnce::new().until(assert_copied(&cluster, "t", 10));
    soon(until_copied.run(&mut consumer, &mut second, copy)).await.unwrap();
}

#[tokio::test]
async fn a_consumer_that_commits_by_itself_or_reads_aborted_records_is_refused() {
    let cluster = Cluster::headwater();
    let mut producer = producer(&cluster, "a").await;
    let sound = || config(&cluster, "t");
    for config in
        [sound().auto_commit(Some(Duration::from_secs(5))), sound().isolation(Default::default())]
    {
        let outcome = exactly_once(&mut member(config, "t"), &mut producer, copy).await;
        assert!(matches!(outcome, Err(ExactlyOnceError::Settings)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_without_a_runtime_copies_the_same() {
    let cluster = Cluster::headwater();
    create(&cluster, "t").await;
    let (config, bootstrap) = (config(&cluster, "t"), cluster.bootstrap());
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let program = std::thread::spawn(move || {
        let mut consumer = BlockingConsumer::new(config).unwrap();
        consumer.subscribe(["t"]).unwrap();
        let mut producer =
            BlockingTransactionalProducer::new(ProducerConfig::new(bootstrap), "a").unwrap();
        ExactlyOnce::new().bytes_max(5).until(stopped).run_blocking(
            &mut consumer,
            &mut producer,
            |records, transaction| {
                for record in records {
                    drop(
                        transaction.blocking_send(
                            Record::to("t-copy")
                                .partition(record.partition())
                                .value(record.value().unwrap()),
                        )?,
                    );
                }
                Ok(())
            },
        )
    });
    assert_copied(&cluster, "t", 10).await;
    drop(stop);
    program.join().unwrap().unwrap();
}

#[tokio::test]
async fn the_loop_outlasts_an_outage_of_a_coordinator() {
    let outage = async |level, api| {
        let cluster = Cluster::headwater();
        let Cluster::Headwater(broker) = &cluster else { return };
        set_version(&cluster, level).await;
        create(&cluster, "t").await;
        let (mut consumer, mut producer) =
            (member(config(&cluster, "t"), "t"), impatient(&cluster, "a").await);
        broker.refuse(api, ErrorCode::CoordinatorNotAvailable, OUTAGE_REQUESTS);
        let copier = ExactlyOnce::new().until(assert_copied(&cluster, "t", 10));
        copier.run(&mut consumer, &mut producer, copy).await.unwrap();
    };
    tokio::join!(outage(2, Api::EndTxn), outage(0, Api::AddOffsetsToTxn));
}
