//! Connections that break after every number of bytes, of requests and of answers: the client goes on
//! as if nothing had been.

use headwater_client::admin::{CreateTopics, ListOffsets, NewTopic, OffsetSpec, PartitionKey};
use headwater_client::{
    AdminClient, BackoffPolicy, Client, ClientConfig, Disposition, parse_bootstrap,
};
use headwater_client_tests::{Cluster, Cut, Cutting, await_topic};
use headwater_consumer::{
    Consumer, ConsumerConfig, GroupProtocol, OffsetReset, StartAt, TopicPartition,
};
use headwater_harness::wait::soon;
use headwater_producer::{Producer, ProducerConfig, Record};
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};
use std::time::Duration;

const RECORDS: i64 = 20;
pub const AT_ONCE: BackoffPolicy = BackoffPolicy { initial_ms: 1, max_ms: 5 };

/// Apache Kafka takes its time over each connection: there every so many bytes of ours must do.
const KAFKA_STEPS: usize = 83;

/// The runs without a cut that tell how many bytes a run needs.
const MEASURED_RUNS: usize = 3;

/// The bytes between two cuts: `full` with `FULL_SEEDS`, which `cargo xtask release` sets. Otherwise more.
fn step_bytes(full: usize) -> usize {
    if std::env::var_os("FULL_SEEDS").is_some() { full } else { full * 5 }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn apache_kafka_sees_everything_once() {
    let kafka = Cluster::kafka(1);
    let (cluster, client) = filled(kafka).await;
    an_assigned_consumer(&cluster, &client, KAFKA_STEPS).await;
    members_of_both_protocols(&cluster, &client, KAFKA_STEPS).await;
    admin_calls(&cluster, &client, KAFKA_STEPS).await;
    // The others count on the records that there are.
    a_producer(&cluster, KAFKA_STEPS).await;
}

/// A cluster with a topic that has a few records, and how a client goes to it.
async fn filled(cluster: Cluster) -> (Cluster, ClientConfig) {
    cluster.create_topic("t", 1).await;
    let producer = Producer::new(ProducerConfig::new(cluster.bootstrap())).unwrap();
    for number in 0..RECORDS {
        let value = number.to_string();
        drop(producer.send(Record::to("t").value(&value)).await.unwrap());
    }
    producer.flush().await;
    let config = ClientConfig::new(parse_bootstrap(&cluster.bootstrap()).unwrap());
    (cluster, ClientConfig { backoff: AT_ONCE, reconnect_backoff: AT_ONCE, ..config })
}

/// Runs something over connections that break once: after each number of bytes that it needs, in steps,
/// in either direction.
pub async fn cut_everywhere(step: usize, run: impl AsyncFn(Cutting)) {
    let plenty = 1 << 20;
    for direction in [Cut::Requests, Cut::Answers] {
        // A run may wait for a coordinator. Its many attempts are no needed bytes, so the shortest run counts.
        let mut all = plenty;
        for _ in 0..MEASURED_RUNS {
            let network = Cutting::new(direction(plenty));
            let left = network.left(direction(plenty));
            run(network).await;
            all = all.min(plenty.abs_diff(left.load(Ordering::Relaxed)));
        }
        assert!((100..20_000).contains(&all), "{all}");
        for bytes in (0..all).step_by(step) {
            run(Cutting::new(direction(bytes))).await;
        }
    }
}

/// Reads the records from one on; what is told on the way must be nothing worse than a broken
/// connection.
async fn read_from(consumer: &mut Consumer, first: i64) {
    let mut next = first;
    while next < RECORDS {
        match soon(consumer.poll_batch()).await {
            Ok(batch) => {
                for record in batch {
                    assert_eq!(record.value(), Some(next.to_string().as_bytes()));
                    next += 1;
                }
            }
            Err(error) => assert_eq!(error.disposition(), Disposition::Retriable, "{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_writes_everything_once() {
    let (cluster, _) = filled(Cluster::headwater()).await;
    a_producer(&cluster, step_bytes(1)).await;
}

async fn a_producer(cluster: &Cluster, step: usize) {
    let config = ProducerConfig {
        backoff: AT_ONCE,
        reconnect_backoff: AT_ONCE,
        linger: Duration::ZERO,
        ..ProducerConfig::new(cluster.bootstrap())
    };
    let next = AtomicI64::new(RECORDS);
    cut_everywhere(step, async |network| {
        let producer = Producer::with_transport(config.clone(), Box::new(network)).unwrap();
        let mut deliveries = Vec::new();
        for _ in 0..3 {
            deliveries.push(producer.send(Record::to("t").value("v")).await.unwrap());
        }
        for delivery in deliveries {
            // What the broker has is not written twice: each offset is the next.
            let place = soon(delivery).await.unwrap();
            assert_eq!(place.offset.unwrap().0, next.fetch_add(1, Ordering::Relaxed));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_assigned_consumer_reads_everything_once() {
    let (cluster, client) = filled(Cluster::headwater()).await;
    an_assigned_consumer(&cluster, &client, step_bytes(1)).await;
}

async fn an_assigned_consumer(cluster: &Cluster, client: &ClientConfig, step: usize) {
    let mut settings =
        ConsumerConfig::new(&cluster.bootstrap()).unwrap().poll_records_max(7).settings;
    settings.backoff = AT_ONCE;
    cut_everywhere(step, async |network| {
        let client = Client::with_transport(client.clone(), Box::new(network));
        let mut consumer = Consumer::on(client, settings.clone());
        consumer.assign([(("t", 0), StartAt::Earliest)]);
        read_from(&mut consumer, 0).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_both_protocols_join_read_commit_and_leave() {
    let (cluster, client) = filled(Cluster::headwater()).await;
    members_of_both_protocols(&cluster, &client, step_bytes(13)).await;
}

async fn members_of_both_protocols(cluster: &Cluster, client: &ClientConfig, step: usize) {
    let groups = AtomicU32::new(0);
    for protocol in [GroupProtocol::Consumer, GroupProtocol::Classic] {
        cut_everywhere(step, async |network| {
            let name = format!("g{}", groups.fetch_add(1, Ordering::Relaxed));
            let config = ConsumerConfig::new(&cluster.bootstrap()).unwrap().group(name);
            let config = config.group_protocol(protocol).offset_reset(OffsetReset::Earliest);
            let mut settings = config.auto_commit(None).settings;
            settings.backoff = AT_ONCE;
            let client = Client::with_transport(client.clone(), Box::new(network));
            let mut consumer = Consumer::on(client, settings);
            consumer.subscribe(["t"]).unwrap();
            read_from(&mut consumer, 0).await;
            soon(consumer.commit()).await.unwrap();
            let source = TopicPartition::new("t", 0);
            let committed = soon(consumer.committed([source.clone()])).await.unwrap();
            assert_eq!(committed[&source].as_ref().map(|offset| offset.offset), Some(RECORDS));
            soon(consumer.close()).await.unwrap();
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admin_calls_are_carried_out() {
    let (cluster, client) = filled(Cluster::headwater()).await;
    admin_calls(&cluster, &client, step_bytes(3)).await;
}

async fn admin_calls(cluster: &Cluster, client: &ClientConfig, step: usize) {
    let topics = AtomicU32::new(0);
    cut_everywhere(step, async |network| {
        let name = format!("new-{}", topics.fetch_add(1, Ordering::Relaxed));
        let admin = AdminClient::on(Client::with_transport(client.clone(), Box::new(network)));
        let new = NewTopic { partitions: Some(1), ..Default::default() };
        let call = CreateTopics { topics: [(name.clone(), new)].into(), ..Default::default() };
        let created = soon(admin.create_topics(call)).await;
        if let Err(error) = &created[&name] {
            // The first answer was lost.
            assert!(error.to_string().contains("TOPIC_ALREADY_EXISTS"), "{error}");
        }
        // Without pauses the client's attempts for an unknown topic last only milliseconds.
        await_topic(&cluster.bootstrap(), &name, 1).await;
        let key = PartitionKey::new(&*name, 0);
        let partitions = [(key.clone(), OffsetSpec::Latest)].into();
        let listed = admin.list_offsets(ListOffsets { partitions, ..Default::default() });
        assert_eq!(soon(listed).await[&key].as_ref().unwrap().offset, Some(0));
    })
    .await;
}
