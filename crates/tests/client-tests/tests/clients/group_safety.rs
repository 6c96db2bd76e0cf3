//! The group consumer's guarantees: commits cover only finished records, the application cannot starve the client, and
//! no record is skipped or repeated silently.

use headwater_broker::testing::TestBroker;
use headwater_client_tests::{Cluster, Kafka, give_up_after};
use headwater_consumer::{
    CommittedOffset, Consumer, ConsumerConfig, ConsumerError, ConsumerHandle, Event, GroupProtocol,
    JobError, Meter, OffsetReset, Rebalance, RebalanceListener, Record, StartAt, TopicPartition,
    WorkOptions,
};
use headwater_harness::wait::PATIENCE;
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{Producer, ProducerConfig};
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc};

const SETTINGS: [(&str, &str); 3] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.min.heartbeat.interval.ms", "100"),
    ("group.consumer.heartbeat.interval.ms", "100"),
];

#[tokio::test]
async fn with_headwater() {
    all(Cluster::Headwater(TestBroker::start_with(SETTINGS))).await;
}

#[tokio::test]
#[ignore = "needs Apache Kafka"]
async fn with_apache_kafka() {
    let settings = SETTINGS.map(|(name, value)| (name, value.to_owned()));
    all(Cluster::Kafka(Kafka::start_with(1, &settings))).await;
}

async fn all(mut cluster: Cluster) {
    a_shutdown_commits_only_finished_records(&cluster).await;
    a_seek_commits_no_unfinished_record(&cluster).await;
    skipping_a_failed_record_skips_no_other(&cluster).await;
    a_hung_handler_leaves_time_for_the_hook(&cluster).await;
    a_busy_loop_lets_timers_run(&cluster).await;
    skips_and_repeats_are_logged_and_counted(&cluster).await;
    for protocol in [GroupProtocol::Consumer, GroupProtocol::Classic] {
        a_revocation_waits_for_the_hook_and_for_acks(&cluster, protocol).await;
    }
    each_end_of_a_partition_is_reported(&cluster).await;
    the_worker_retries_only_the_failed_record(&cluster).await;
    the_worker_stops_without_a_dead_letter_topic(&cluster).await;
    a_shutdown_ends_without_a_broker(&mut cluster).await;
}

/// A topic with one partition, and a group of the same name.
struct Topic {
    partition: TopicPartition,
    config: ConsumerConfig,
    producer: Producer,
}

impl Topic {
    async fn new(cluster: &Cluster, name: &str, records: usize) -> Self {
        cluster.create_topic(name, 1).await;
        let config = ConsumerConfig::new(&cluster.bootstrap()).unwrap().group(name);
        let topic = Self {
            partition: TopicPartition::new(name, 0),
            config: config
                .offset_reset(OffsetReset::Earliest)
                .fetch_wait_max(Duration::from_millis(50)),
            producer: Producer::new(ProducerConfig::new(cluster.bootstrap())).unwrap(),
        };
        topic.write(records).await;
        topic
    }

    async fn write(&self, records: usize) {
        let record = || headwater_producer::Record::to(&self.partition.topic).key("k").value("v");
        for _ in 0..records {
            drop(self.producer.send(record()).await.unwrap());
        }
        soon(self.producer.flush()).await;
    }

    fn member(&self) -> Consumer {
        let mut consumer = Consumer::new(self.config.clone()).unwrap();
        consumer.subscribe([&*self.partition.topic]).unwrap();
        consumer
    }

    async fn committed(&self) -> i64 {
        let observer = Consumer::new(self.config.clone()).unwrap();
        let committed = soon(observer.committed([self.partition.clone()])).await.unwrap();
        committed[&self.partition].as_ref().map_or(0, |it| it.offset)
    }
}

fn count(meter: &Meter, name: &str) -> u64 {
    meter.metrics().get(name).unwrap() as u64
}

async fn a_shutdown_commits_only_finished_records(cluster: &Cluster) {
    let topic = Topic::new(cluster, "shutdown", 10).await;
    let mut consumer = topic.member();
    let meter = consumer.meter();
    soon(consumer.poll_one()).await.unwrap();
    let unfinished = soon(consumer.poll_batch()).await.unwrap().len() as u64;
    consumer.shutdown(PATIENCE).await.unwrap();
    assert_eq!(topic.committed().await, 1);
    assert_eq!(count(&meter, "records-unfinished-total"), unfinished);
    assert!(meter.metrics().to_string().contains("node_id="), "statistics for each broker");

    let mut consumer = topic.member();
    let batch = soon(consumer.poll_batch()).await.unwrap();
    let ack = consumer.ack_later(&batch[0]);
    tokio::spawn(async { ack.done() });
    consumer.shutdown(PATIENCE).await.unwrap();
    assert_eq!(topic.committed().await, 2, "it waits for the ack");
}

async fn a_seek_commits_no_unfinished_record(cluster: &Cluster) {
    let topic = Topic::new(cluster, "seek", 10).await;
    let mut consumer = topic.member();
    let first = soon(consumer.poll_one()).await.unwrap();
    let ack = consumer.ack_later(&first);
    soon(consumer.poll_one()).await.unwrap();
    consumer.seek(&topic.partition, StartAt::Offset(7)).unwrap();
    soon(consumer.handle().commit()).await.unwrap();
    assert_eq!(topic.committed().await, 0);
    ack.done();
    soon(consumer.handle().commit()).await.unwrap();
    assert_eq!(topic.committed().await, 1);
    soon(consumer.commit()).await.unwrap();
    assert_eq!(topic.committed().await, 7);
}

async fn skipping_a_failed_record_skips_no_other(cluster: &Cluster) {
    let topic = Topic::new(cluster, "skip", 3).await;
    let (mut consumer, mut acks) = (topic.member(), Vec::new());
    for _ in 0..2 {
        let record = soon(consumer.poll_one()).await.unwrap();
        acks.push(consumer.ack_later(&record));
    }
    drop(acks.pop());
    soon(consumer.poll_one()).await.unwrap_err();
    consumer.seek(&topic.partition, StartAt::Offset(2)).unwrap();
    drop(acks.pop());
    let error = soon(consumer.poll_one()).await.unwrap_err();
    assert!(matches!(error, ConsumerError::Abandoned { offset: 0, .. }), "{error}");

    // Acks that are dropped after a rewind are no error.
    let record = soon(consumer.poll_one()).await.unwrap();
    let ack = consumer.ack_later(&record);
    consumer.seek(&topic.partition, StartAt::Earliest).unwrap();
    drop(ack);
    assert_eq!(soon(consumer.poll_one()).await.unwrap().offset(), 0);
}

async fn a_hung_handler_leaves_time_for_the_hook(cluster: &Cluster) {
    let mut consumer = Topic::new(cluster, "hung-handler", 1).await.member();
    let (events, mut finished) = mpsc::unbounded_channel();
    consumer.on_rebalance_async(move |_, rebalance| {
        let events = events.clone();
        async move {
            tokio::task::yield_now().await;
            events.send(matches!(rebalance, Rebalance::Revoked(_))).unwrap();
        }
    });
    let (start, mut started) = mpsc::unbounded_channel();
    let handler = move |_| {
        start.send(()).unwrap();
        pending()
    };
    let options = WorkOptions::new(1).shutdown_timeout(Duration::from_secs(6));
    let outcome = soon(consumer.work(options, handler, async { _ = started.recv().await })).await;
    assert!(matches!(outcome, Err(ConsumerError::ShutdownTimedOut { unfinished: 1, .. })));
    assert_eq!([finished.try_recv(), finished.try_recv()], [Ok(false), Ok(true)]);
}

async fn a_busy_loop_lets_timers_run(cluster: &Cluster) {
    let mut consumer = Topic::new(cluster, "busy", 100).await.member();
    soon(consumer.poll_one()).await.unwrap();
    let timer = tokio::spawn(tokio::time::timeout(Duration::from_millis(1), pending::<()>()));
    for _ in 0..5 {
        // A slower machine only makes the consumer yield more often.
        let start = Instant::now();
        while start.elapsed() < Duration::from_millis(12) {
            std::hint::spin_loop();
        }
        soon(consumer.poll_one()).await.unwrap();
    }
    assert!(timer.is_finished());
}

async fn skips_and_repeats_are_logged_and_counted(cluster: &Cluster) {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish();
    let _guard = tracing::subscriber::set_default(subscriber);
    // With only one subscriber, `tracing` lets another test's thread disable a log statement for all threads.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let mut topic = Topic::new(cluster, "warnings", 3).await;
    let outside = CommittedOffset { offset: 99, leader_epoch: -1, metadata: String::new() };
    let setter = Consumer::new(topic.config.clone()).unwrap();
    soon(setter.commit_offsets([(topic.partition.clone(), outside)])).await.unwrap();

    let mut consumer = topic.member().typed::<String, i64>();
    let meter = consumer.get_mut().meter();
    soon(consumer.poll_one()).await.unwrap_err();
    let record = soon(consumer.get_mut().poll_one()).await.unwrap();
    drop(consumer.get_mut().ack_later(&record));
    consumer.shutdown(PATIENCE).await.unwrap();
    for name in ["offset-reset-total", "records-skipped-total", "records-abandoned-total"] {
        assert_eq!(count(&meter, name), 1, "{name}");
    }

    topic.config.settings.poll_interval_max_ms = 200;
    let mut consumer = topic.member();
    let meter = consumer.meter();
    soon(consumer.poll_one()).await.unwrap();
    until(async || count(&meter, "poll-timeout-total") == 1).await;
    assert_eq!(count(&meter, "partitions-lost-total"), 1);
    assert_eq!(soon(consumer.commit()).await, Err(ConsumerError::Rebalanced));
    assert!(count(&meter, "commit-failed-total") > 0);

    let log = std::fs::read_to_string(log.path()).unwrap();
    for text in [
        "partitions were assigned",
        "offset 99 is outside of the log",
        "a record was skipped",
        "an ack was dropped",
        "partitions were revoked",
        "no poll within max.poll.interval.ms",
        "partitions were lost",
        "a commit failed",
    ] {
        assert!(log.contains(text), "`{text}` is missing from\n{log}");
    }
}

struct CommitOnRevoke;

impl RebalanceListener for CommitOnRevoke {
    fn revoked(&mut self, consumer: &ConsumerHandle, _: &[TopicPartition]) {
        consumer.commit().in_background();
    }
}

async fn a_revocation_waits_for_the_hook_and_for_acks(cluster: &Cluster, protocol: GroupProtocol) {
    let other = Topic::new(cluster, &format!("other-{protocol:?}"), 1).await;
    let mut topic = Topic::new(cluster, &format!("revoked-{protocol:?}"), 1).await;
    topic.config = topic.config.group_protocol(protocol).auto_commit(None);
    let mut consumer = topic.member();
    let record = soon(consumer.poll_one()).await.unwrap();
    let ack = consumer.ack_later(&record);
    let (gate, (events, mut finished)) = (Arc::new(Semaphore::new(0)), mpsc::unbounded_channel());
    let hook_gate = Arc::clone(&gate);
    consumer.on_rebalance(CommitOnRevoke);
    consumer.on_rebalance_async(move |_, rebalance| {
        let (gate, events) = (Arc::clone(&hook_gate), events.clone());
        async move {
            drop(gate.acquire().await);
            events.send(rebalance).unwrap();
        }
    });
    consumer.subscribe([&*other.partition.topic]).unwrap();
    assert!(soon(consumer.poll_until_revoked()).await.unwrap().is_none());
    assert!(give_up_after(0, consumer.poll_one()).await.is_none());
    assert!(consumer.handle().reading(&topic.partition).is_some(), "the hook still runs");
    gate.add_permits(1);
    assert!(give_up_after(0, consumer.poll_one()).await.is_none());
    assert_eq!(finished.try_recv(), Ok(Rebalance::Revoked(vec![topic.partition.clone()])));
    soon(consumer.commit_offsets([])).await.unwrap();
    assert_eq!(topic.committed().await, 0);
    assert!(consumer.assignment().contains_key(&topic.partition), "the ack is still open");
    ack.done();
    assert_eq!(*soon(consumer.poll_one()).await.unwrap().source(), other.partition);
    assert_eq!(topic.committed().await, 1);
}

async fn each_end_of_a_partition_is_reported(cluster: &Cluster) {
    let next = async |consumer: &mut Consumer| match soon(consumer.poll_event()).await.unwrap() {
        Event::PartitionEnd { offset, .. } => Some(offset),
        _ => None,
    };
    let topic = Topic::new(cluster, "ends", 0).await;
    let mut consumer = topic.member();
    assert_eq!(next(&mut consumer).await, Some(0));
    topic.write(1).await;
    assert_eq!([next(&mut consumer).await, next(&mut consumer).await], [None, Some(1)]);
    consumer.assign([(topic.partition.clone(), StartAt::Offset(1))]);
    assert_eq!(next(&mut consumer).await, Some(1), "again after a new assignment");
}

fn quick_retries() -> WorkOptions {
    WorkOptions::new(4)
        .attempts_max(3)
        .retry_delay(Duration::ZERO, Duration::ZERO)
        .shutdown_timeout(PATIENCE)
}

async fn the_worker_retries_only_the_failed_record(cluster: &Cluster) {
    let (topic, dead) =
        (Topic::new(cluster, "work", 4).await, Topic::new(cluster, "dead", 0).await);
    let calls = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&calls);
    let handler = move |record: Record| {
        seen.lock().unwrap().push(record.offset());
        assert_ne!(record.offset(), 2, "a bad record");
        async move { if record.offset() == 1 { Err(JobError::reject("invalid")) } else { Ok(()) } }
    };
    let consumer = topic.member();
    let meter = consumer.meter();
    let options = quick_retries().dead_letter_topic(dead.producer.clone(), "dead");
    let shutdown = until(async || calls.lock().unwrap().contains(&3));
    consumer.work(options, handler, shutdown).await.unwrap();
    assert_eq!(*calls.lock().unwrap(), [0, 1, 2, 2, 2, 3]);
    assert_eq!(topic.committed().await, 4);
    assert_eq!(["handler-failed-total", "dead-letter-total"].map(|it| count(&meter, it)), [4, 2]);
    let letter = soon(dead.member().poll_one()).await.unwrap();
    assert_eq!((letter.key(), letter.value()), (Some(&b"k"[..]), Some(&b"v"[..])));
    for (name, value) in
        [("topic", "work"), ("partition", "0"), ("offset", "1"), ("reason", "invalid")]
    {
        assert_eq!(letter.header(&format!("dead-letter.{name}")), Some(value.as_bytes()));
    }
}

async fn the_worker_stops_without_a_dead_letter_topic(cluster: &Cluster) {
    let topic = Topic::new(cluster, "stops", 4).await;
    let handler = async |record: Record| match record.offset() {
        2 => Err(JobError::retry("the database is down")),
        _ => Ok(()),
    };
    let outcome = soon(topic.member().work(quick_retries(), handler, pending())).await;
    assert!(matches!(outcome, Err(ConsumerError::HandlerFailed { offset: 2, .. })), "{outcome:?}");
    assert_eq!(topic.committed().await, 2);

    let (started, mut has_started) = mpsc::unbounded_channel();
    let hang = move |_| {
        started.send(()).unwrap();
        pending()
    };
    let options = WorkOptions::new(4).shutdown_timeout(Duration::from_millis(100));
    let shutdown = async { has_started.recv().await.unwrap() };
    let outcome = soon(topic.member().work(options, hang, shutdown)).await;
    assert!(
        matches!(outcome, Err(ConsumerError::ShutdownTimedOut { unfinished: 1, .. })),
        "{outcome:?}"
    );
    assert_eq!(topic.committed().await, 2);
}

async fn a_shutdown_ends_without_a_broker(cluster: &mut Cluster) {
    let mut topic = Topic::new(cluster, "hung", 2).await;
    topic.config = topic.config.auto_commit(Some(PATIENCE));
    let mut consumer = topic.member();
    soon(consumer.poll_one()).await.unwrap();
    match cluster {
        Cluster::Headwater(broker) => broker.pause(),
        Cluster::Kafka(kafka) => kafka.kill(0),
        Cluster::Replicated(_) => unreachable!(),
    }
    let outcome = soon(consumer.shutdown(Duration::from_millis(100))).await;
    assert!(
        matches!(outcome, Err(ConsumerError::ShutdownTimedOut { unfinished: 0, .. })),
        "{outcome:?}"
    );
    if let Cluster::Headwater(broker) = cluster {
        broker.resume();
    }
}
