//! The share consumer and its worker loop.

mod safety;

use headwater_broker::testing::TestBroker;
use headwater_client::AdminClient;
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ConfigResourceKind,
};
use headwater_client_tests::{Cluster, Kafka, give_up_after};
use headwater_consumer::{
    Acknowledgement, JobError, ShareConfig, ShareConsumer, ShareMeter, ShareRecord, Text,
};
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{Producer, ProducerConfig, Record};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};

const SETTINGS: [(&str, &str); 4] = [
    ("group.share.min.heartbeat.interval.ms", "200"),
    ("group.share.heartbeat.interval.ms", "200"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("share.coordinator.state.topic.num.partitions", "1"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_headwater() {
    all(Cluster::Headwater(TestBroker::start_with(SETTINGS))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn with_apache_kafka() {
    let settings = SETTINGS.map(|(name, value)| (name, value.to_owned()));
    all(Cluster::Kafka(Kafka::start_with(1, &settings))).await;
}

async fn all(mut cluster: Cluster) {
    only_released_records_come_again(&cluster).await;
    a_strict_limit_leaves_the_rest_to_others(&cluster).await;
    an_unreadable_record_takes_no_other_with_it(&cluster).await;
    cancelled_calls_lose_nothing(&cluster).await;
    the_worker_acknowledges_by_result(&cluster).await;
    the_worker_holds_failed_records_and_goes_on(&cluster).await;
    the_worker_renews_locks_and_finishes_at_shutdown(&cluster).await;
    safety::all(&mut cluster).await;
    a_confirmed_acceptance_survives_a_restart(&mut cluster).await;
}

/// Makes a topic with these values, and a group of the same name that starts at its beginning.
async fn queue(cluster: &Cluster, name: &str, values: &[&'static str]) -> ShareConfig {
    cluster.create_topic(name, 1).await;
    configure(cluster, name, "share.auto.offset.reset", "earliest").await;
    let producer = Producer::new(ProducerConfig::new(cluster.bootstrap())).unwrap();
    let mut deliveries = Vec::new();
    for &value in values {
        deliveries.push(producer.send(Record::to(name).value(value)).await.unwrap());
    }
    for delivery in deliveries {
        soon(delivery).await.unwrap();
    }
    ShareConfig::new(&cluster.bootstrap(), name).unwrap()
}

pub async fn configure(cluster: &Cluster, group: &str, name: &str, value: &str) {
    let group = ConfigResource { kind: ConfigResourceKind::Group, name: group.to_owned() };
    let change =
        ConfigChange { name: name.to_owned(), operation: ConfigOperation::Set(value.to_owned()) };
    let call = AlterConfigs { resources: [(group, vec![change])].into(), validate_only: false };
    let altered = AdminClient::on(cluster.client()).alter_configs(call).await;
    assert!(altered.values().all(Result::is_ok), "{altered:?}");
}

fn member(config: &ShareConfig, topic: &str) -> ShareConsumer {
    let mut consumer = ShareConsumer::new(config.clone()).unwrap();
    consumer.subscribe([topic]);
    consumer
}

async fn read(consumer: &mut ShareConsumer, count: usize) -> Vec<ShareRecord> {
    let mut records = Vec::new();
    while records.len() < count {
        records.extend(soon(consumer.poll()).await.unwrap());
    }
    records.sort_by_key(|record| record.offset());
    records
}

fn deliveries(records: &[ShareRecord]) -> Vec<(i64, u16)> {
    records.iter().map(|record| (record.offset(), record.delivery_count())).collect()
}

fn count(meter: &ShareMeter, name: &str) -> f64 {
    meter.metrics().get(name).unwrap()
}

async fn only_released_records_come_again(cluster: &Cluster) {
    let config = queue(cluster, "explicit", &["a", "b", "c", "d"]).await.explicit_acknowledgement();
    let mut first = member(&config, "explicit");
    let records = read(&mut first, 4).await;
    assert_eq!(deliveries(&records), [(0, 1), (1, 1), (2, 1), (3, 1)]);
    first.acknowledge(&records[0], Acknowledgement::Accept);
    first.acknowledge(&records[1], Acknowledgement::Release);
    first.acknowledge(&records[2], Acknowledgement::Reject);
    first.acknowledge(&records[3], Acknowledgement::Renew);
    let commit = soon(first.commit()).await;
    assert_eq!(commit.partitions().collect::<Vec<_>>(), [(records[0].source(), Ok(()))]);
    first.acknowledge(&records[0], Acknowledgement::Release);
    assert!(soon(first.commit()).await.into_result().is_err(), "it was accepted before");
    soon(first.close()).await.into_result().unwrap();
    let again = read(&mut member(&config, "explicit"), 2).await;
    assert_eq!(deliveries(&again), [(1, 2), (3, 2)]);
}

async fn a_strict_limit_leaves_the_rest_to_others(cluster: &Cluster) {
    let config = queue(cluster, "strict", &["a", "b", "c"]).await;
    let mut first = member(&config.clone().poll_records_max(1).strict_record_limit(), "strict");
    assert_eq!(deliveries(&read(&mut first, 1).await), [(0, 1)]);
    let rest = read(&mut member(&config, "strict"), 2).await;
    assert_eq!(deliveries(&rest), [(1, 1), (2, 1)]);
}

async fn an_unreadable_record_takes_no_other_with_it(cluster: &Cluster) {
    let mut consumer = member(&queue(cluster, "typed", &["1", "x", "3"]).await, "typed");
    let (mut values, mut unreadable) = (Vec::new(), Vec::new());
    // Five is the default delivery limit.
    while values.len() < 2 || unreadable.len() < 5 {
        for read in soon(consumer.poll_as::<Option<String>, Text<u8>>()).await.unwrap() {
            match read {
                Ok(typed) => values.push(typed.value.0),
                Err(error) => unreadable.push(error.record.offset()),
            }
        }
    }
    soon(consumer.commit()).await.into_result().unwrap();
    assert_eq!((values, unreadable), (vec![1, 3], vec![1; 5]));
}

async fn cancelled_calls_lose_nothing(cluster: &Cluster) {
    let config = queue(cluster, "cancelled", &["a"; 20]).await.poll_records_max(3);
    let mut consumer = member(&config, "cancelled");
    let mut records = Vec::new();
    until(async || {
        records
            .extend(give_up_after(0, consumer.poll()).await.into_iter().flat_map(Result::unwrap));
        if let Some(commit) = give_up_after(0, consumer.commit()).await {
            commit.into_result().unwrap();
        }
        records.len() >= 20
    })
    .await;
    soon(consumer.commit()).await.into_result().unwrap();
    assert_eq!(deliveries(&records), (0..20).map(|offset| (offset, 1)).collect::<Vec<_>>());
}

async fn the_worker_acknowledges_by_result(cluster: &Cluster) {
    let config = queue(cluster, "results", &["fine", "retry", "reject", "panic"]).await;
    let consumer = member(&config, "results");
    let meter = consumer.meter();
    let (seen, mut seeing) = mpsc::unbounded_channel();
    let handler = move |record: ShareRecord| {
        seen.send((record.offset(), record.delivery_count())).unwrap();
        async move {
            let (job, is_first) = (record.value_as::<&str>()?, record.delivery_count() == 1);
            assert!(job != "panic" || !is_first, "this handler panics on purpose");
            match job {
                "retry" if is_first => Err(JobError::retry("not yet")),
                "reject" => Err(JobError::reject("never")),
                _ => Ok(()),
            }
        }
    };
    let mut all = BTreeSet::new();
    let shutdown = async {
        while all.len() < 6 {
            all.insert(seeing.recv().await.unwrap());
        }
    };
    soon(consumer.work(2, handler, shutdown)).await.unwrap();
    assert_eq!(Vec::from_iter(all), [(0, 1), (1, 1), (1, 2), (2, 1), (3, 1), (3, 2)]);
    assert_eq!(count(&meter, "records-released-total"), 2.0);
    assert_eq!(count(&meter, "records-rejected-total"), 1.0);
    assert_eq!(count(&meter, "acknowledgements-error-total"), 0.0);
}

async fn the_worker_holds_failed_records_and_goes_on(cluster: &Cluster) {
    let config = queue(cluster, "delayed", &["fail", "fine", "fail", "fail"]).await;
    configure(cluster, "delayed", "share.record.lock.duration.ms", "6000").await;
    let hour = Duration::from_secs(3_600);
    let consumer = member(&config.clone().poll_records_max(1).retry_delay(hour, hour), "delayed");
    let meter = consumer.meter();
    let handler = |record: ShareRecord| async move {
        if record.offset() == 1 { Ok(()) } else { Err(JobError::retry("an outage")) }
    };
    let (stop, stopped) = oneshot::channel();
    let worker = tokio::spawn(consumer.work(1, handler, async { stopped.await.unwrap() }));
    // The first failed record takes no place, and the second takes the only one.
    until(async || count(&meter, "records-consumed-total") >= 3.0).await;
    let renewed = count(&meter, "locks-renewed-total");
    until(async || count(&meter, "locks-renewed-total") >= renewed + 2.0).await;
    assert_eq!(count(&meter, "records-released-total"), 0.0);
    stop.send(()).unwrap();
    soon(worker).await.unwrap().unwrap();
    let rest = read(&mut member(&config, "delayed"), 3).await;
    assert_eq!(deliveries(&rest), [(0, 2), (2, 2), (3, 1)]);
}

async fn the_worker_renews_locks_and_finishes_at_shutdown(cluster: &Cluster) {
    let config = queue(cluster, "slow", &["a", "b", "c"]).await;
    configure(cluster, "slow", "share.record.lock.duration.ms", "6000").await;
    let consumer = member(&config, "slow");
    let meter = consumer.meter();
    let gate = Arc::new(Semaphore::new(0));
    let waiting = Arc::clone(&gate);
    let handler = move |_: ShareRecord| {
        let gate = Arc::clone(&waiting);
        async move { gate.acquire().await.map(drop).map_err(JobError::retry) }
    };
    let (stop, stopped) = oneshot::channel();
    let worker = tokio::spawn(consumer.work(2, handler, async { stopped.await.unwrap() }));
    // Four renewals of each of the two locks take longer than a lock lasts.
    until(async || count(&meter, "locks-renewed-total") >= 8.0).await;
    stop.send(()).unwrap();
    gate.add_permits(2);
    soon(worker).await.unwrap().unwrap();
    assert_eq!(count(&meter, "records-consumed-total"), 2.0);
    assert_eq!(count(&meter, "acknowledgements-error-total"), 0.0);
    let rest = read(&mut member(&config, "slow"), 1).await;
    assert_eq!(deliveries(&rest), [(2, 1)], "the worker never had room for it");
}

async fn a_confirmed_acceptance_survives_a_restart(cluster: &mut Cluster) {
    let config = queue(cluster, "restart", &["a", "b"]).await.explicit_acknowledgement();
    let mut consumer = member(&config, "restart");
    let records = read(&mut consumer, 2).await;
    consumer.acknowledge(&records[0], Acknowledgement::Accept);
    soon(consumer.commit()).await.into_result().unwrap();
    cluster.kill_and_restart().await;
    consumer.acknowledge(&records[1], Acknowledgement::Accept);
    assert!(soon(consumer.commit()).await.into_result().is_err(), "the session is gone");
    let again = read(&mut consumer, 1).await;
    assert_eq!(again.iter().map(|record| record.offset()).collect::<Vec<_>>(), [1]);
    consumer.acknowledge(&again[0], Acknowledgement::Accept);
    soon(consumer.close()).await.into_result().unwrap();
}
