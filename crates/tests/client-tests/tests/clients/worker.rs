//! The worker loop with uneven work: slow keys, hanging handlers, bad records and a lost network.

use headwater_broker::testing::TestBroker;
use headwater_client::admin::{CreateTopics, DeleteTopics, NewTopic, TopicKey};
use headwater_client::environment::wall_time;
use headwater_client::{AdminClient, Client};
use headwater_client_tests::{Cluster, Gate, Kafka, await_topic};
use headwater_consumer::{
    CommittedOffset, Consumer, ConsumerConfig, ConsumerError, GroupProtocol, JobError, Meter,
    OffsetReset, Rebalance, Record, TopicPartition, WorkOptions,
};
use headwater_harness::wait::PATIENCE;
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{Producer, ProducerConfig};
use std::future::pending;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;
use tokio::sync::{Barrier, mpsc, oneshot, watch};
use tokio::task::JoinHandle;

const SETTINGS: [(&str, &str); 5] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.min.heartbeat.interval.ms", "100"),
    ("group.consumer.heartbeat.interval.ms", "100"),
    ("group.consumer.min.session.timeout.ms", "1000"),
    ("group.min.session.timeout.ms", "1000"),
];

static NOW_MS: LazyLock<i64> = LazyLock::new(|| wall_time().as_millis() as i64);

#[tokio::test]
async fn with_headwater() {
    all(&Cluster::Headwater(TestBroker::start_with(SETTINGS))).await;
}

#[tokio::test]
#[ignore = "needs Apache Kafka"]
async fn with_apache_kafka() {
    let settings = SETTINGS.map(|(name, value)| (name, value.to_owned()));
    all(&Cluster::Kafka(Kafka::start_with(1, &settings))).await;
}

async fn all(cluster: &Cluster) {
    partitions_with_one_key_run_side_by_side(cluster).await;
    a_failing_key_stops_no_other_partition(cluster).await;
    a_revocation_stops_no_other_partition(cluster).await;
    finished_records_are_skipped_until_a_reset(cluster).await;
    a_list_that_is_too_long_makes_the_worker_wait(cluster).await;
    a_stalled_handler_is_visible(cluster).await;
    a_bad_record_neither_loops_nor_stops_the_worker(cluster).await;
    let cut = |protocol, is_session_short| {
        a_member_without_a_network_loses_its_partitions(cluster, protocol, is_session_short)
    };
    tokio::join!(
        cut(GroupProtocol::Consumer, true),
        cut(GroupProtocol::Classic, true),
        cut(GroupProtocol::Consumer, false),
        cut(GroupProtocol::Classic, false),
    );
}

/// A topic, and a group of the same name.
struct Topic {
    name: String,
    config: ConsumerConfig,
    producer: Producer,
    /// The partition and offset of each finished record.
    finished: Arc<Mutex<Vec<(i32, i64)>>>,
    /// Handlers of the key `slow` wait until this is true.
    release: watch::Sender<bool>,
}

/// A running worker loop.
struct Worker {
    meter: Meter,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ConsumerError>>,
}

impl Topic {
    async fn new(cluster: &Cluster, name: &str, partitions: i32) -> Self {
        Self::with_configs(cluster, name, partitions, &[]).await
    }

    async fn with_configs(cluster: &Cluster, name: &str, count: i32, set: &[(&str, &str)]) -> Self {
        let configs = set.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let new = NewTopic { partitions: Some(count), configs, ..Default::default() };
        let call = CreateTopics { topics: [(name.to_owned(), new)].into(), ..Default::default() };
        AdminClient::on(cluster.client()).create_topics(call).await[name].as_ref().unwrap();
        await_topic(&cluster.bootstrap(), name, count).await;
        let config = ConsumerConfig::new(&cluster.bootstrap()).unwrap().group(name);
        Self {
            name: name.to_owned(),
            config: config
                .offset_reset(OffsetReset::Earliest)
                .auto_commit(Some(Duration::from_millis(50)))
                .fetch_wait_max(Duration::from_millis(50)),
            producer: Producer::new(ProducerConfig::new(cluster.bootstrap())).unwrap(),
            finished: Arc::default(),
            release: watch::channel(false).0,
        }
    }

    async fn write(&self, records: impl IntoIterator<Item = (i32, &str)>) {
        for (partition, key) in records {
            // With equal timestamps, only the topic id tells a recreated topic's records apart.
            let record = headwater_producer::Record::to(&self.name);
            let record = headwater_producer::Record { timestamp_ms: Some(*NOW_MS), ..record };
            drop(self.producer.send(record.partition(partition).key(key)).await.unwrap());
        }
        soon(self.producer.flush()).await;
    }

    fn member(&self) -> Consumer {
        let mut consumer = Consumer::new(self.config.clone()).unwrap();
        consumer.subscribe([&*self.name]).unwrap();
        consumer
    }

    /// Starts a worker whose handler depends on the record's key.
    fn work(&self, consumer: Consumer, options: impl Into<WorkOptions>) -> Worker {
        let (finished, release) = (Arc::clone(&self.finished), self.release.subscribe());
        let handler = move |record: Record| {
            let (finished, mut release) = (Arc::clone(&finished), release.clone());
            async move {
                match record.key() {
                    Some(b"slow") => drop(release.wait_for(|it| *it).await),
                    Some(b"fail") => return Err(JobError::retry("unavailable")),
                    Some(b"bad") | None => return Err(JobError::reject("invalid")),
                    Some(_) => {}
                }
                finished.lock().unwrap().push((record.partition(), record.offset()));
                Ok(())
            }
        };
        let ((stop, stopped), meter) = (oneshot::channel(), consumer.meter());
        let options = options.into().shutdown_timeout(PATIENCE);
        let task = tokio::spawn(consumer.work(options, handler, async { drop(stopped.await) }));
        Worker { meter, stop, task }
    }

    fn count(&self) -> usize {
        self.finished.lock().unwrap().len()
    }

    /// The finished offsets since the last call, in ascending order.
    fn take_offsets(&self) -> Vec<i64> {
        let mut offsets: Vec<_> = self.finished.lock().unwrap().drain(..).map(|it| it.1).collect();
        offsets.sort_unstable();
        offsets
    }

    async fn committed(&self) -> CommittedOffset {
        let (at, observer) = (TopicPartition::new(&*self.name, 0), self.observer());
        soon(observer.committed([at.clone()])).await.unwrap()[&at].clone().unwrap_or_default()
    }

    async fn commit(&self, offset: CommittedOffset) {
        let offsets = [(TopicPartition::new(&*self.name, 0), offset)];
        soon(self.observer().commit_offsets(offsets)).await.unwrap();
    }

    fn observer(&self) -> Consumer {
        Consumer::new(self.config.clone()).unwrap()
    }

    /// Runs a worker until it has committed `end`, and returns the offsets that it has finished.
    async fn finish(&self, end: i64) -> Vec<i64> {
        self.release.send_replace(true);
        let worker = self.work(self.member(), 16);
        until(async || self.committed().await.offset == end).await;
        worker.stop().await;
        self.take_offsets()
    }
}

impl Worker {
    fn metric(&self, name: &str) -> u64 {
        self.meter.metrics().get(name).unwrap() as u64
    }

    async fn stop(self) {
        self.stop.send(()).unwrap();
        soon(self.task).await.unwrap().unwrap();
    }

    /// Stops the worker while a slow handler runs, and lets that finish afterwards.
    async fn stop_before(self, topic: &Topic) {
        self.stop.send(()).unwrap();
        topic.release.send_replace(true);
        soon(self.task).await.unwrap().unwrap();
    }
}

async fn partitions_with_one_key_run_side_by_side(cluster: &Cluster) {
    let topic = Topic::new(cluster, "backlog", 12).await;
    topic.write((0..12_000).map(|it| (it % 12, "k"))).await;
    let (barrier, (met, mut has_met)) = (Arc::new(Barrier::new(12)), mpsc::unbounded_channel());
    let handler = move |record: Record| {
        let (barrier, met) = (Arc::clone(&barrier), met.clone());
        async move {
            if record.offset() == 0 {
                barrier.wait().await;
                met.send(()).unwrap();
            }
            Ok(())
        }
    };
    soon(topic.member().work(16, handler, async { _ = has_met.recv().await })).await.unwrap();
}

async fn a_failing_key_stops_no_other_partition(cluster: &Cluster) {
    let topic = Topic::new(cluster, "failing", 2).await;
    topic.write([(0, "fail"); 1_000]).await;
    let worker = topic.work(topic.member(), WorkOptions::new(4).retry_delay(PATIENCE, PATIENCE));
    until(async || worker.metric("records-consumed-total") == 500).await;
    topic.write([(1, "k"); 1_000]).await;
    until(async || topic.count() == 1_000).await;
    assert_eq!(worker.metric("records-consumed-total"), 1_500, "max.poll.records wait");
    worker.stop().await;
}

async fn a_revocation_stops_no_other_partition(cluster: &Cluster) {
    let topic = Topic::new(cluster, "stays", 1).await;
    let leaving = Topic::new(cluster, "leaves", 1).await;
    leaving.write([(0, "slow")]).await;
    let mut consumer = topic.member();
    consumer.subscribe(["stays", "leaves"]).unwrap();
    let handle = consumer.handle();
    let worker = topic.work(consumer, 4);
    until(async || worker.metric("records-consumed-total") == 1).await;
    // Only this member can have both topics, so the group moves `leaves` to the new one.
    let mut other = topic.observer();
    other.subscribe(["leaves"]).unwrap();
    let admin = AdminClient::on(cluster.client());
    let members = async || admin.describe_groups(["stays".to_owned()]).await.remove("stays");
    until(async || members().await.unwrap().is_ok_and(|it| it.members.len() == 2)).await;
    for count in 1..=10 {
        topic.write([(0, "k")]).await;
        until(async || topic.count() == count).await;
    }
    assert_eq!(handle.assignment().len(), 2, "the revocation waits for its handler");
    topic.release.send_replace(true);
    until(async || handle.assignment().len() == 1).await;
    worker.stop().await;
}

async fn finished_records_are_skipped_until_a_reset(cluster: &Cluster) {
    let records = || (0..20).map(|it| (0, if it % 5 == 0 { "slow" } else { "k" }));
    let topic = Topic::new(cluster, "gaps", 1).await;
    topic.write(records()).await;
    let worker = topic.work(topic.member(), 4);
    until(async || topic.count() == 16).await;
    worker.stop_before(&topic).await;
    assert_eq!(topic.take_offsets().len(), 17, "the stop waits only for the running handler");
    let stored = topic.committed().await;
    assert_eq!(stored.offset, 5, "other clients resume at the oldest unfinished record");

    // A poll loop skips the finished records too, and passes the rest of the list on.
    let mut consumer = topic.member();
    assert_eq!(soon(consumer.poll_one()).await.unwrap().offset(), 5);
    assert_eq!(soon(consumer.poll_one()).await.unwrap().offset(), 10);
    assert_eq!(consumer.meter().metrics().get("records-already-finished-total"), Some(4.0));
    consumer.shutdown(PATIENCE).await.unwrap();
    assert_eq!(topic.finish(20).await, [10, 15]);

    let foreign = CommittedOffset { metadata: "AQAAAA==".to_owned(), ..stored.clone() };
    for reset in [CommittedOffset { offset: 4, ..stored.clone() }, foreign] {
        topic.commit(reset.clone()).await;
        assert_eq!(topic.finish(20).await, Vec::from_iter(reset.offset..20));
    }

    let topics = [TopicKey::Name(topic.name.clone())].into();
    let admin = AdminClient::on(cluster.client());
    let deleted = admin.delete_topics(DeleteTopics { topics, ..Default::default() }).await;
    assert!(deleted.values().all(Result::is_ok));
    until(async || topic.committed().await.offset == 0).await;
    let topic = Topic::new(cluster, "gaps", 1).await;
    topic.write(records()).await;
    topic.commit(stored).await;
    assert_eq!(topic.finish(20).await, Vec::from_iter(5..20), "the topic id differs");
}

/// Runs a worker on a backlog in which every second record waits, until it takes no more.
async fn fill_the_list(topic: &mut Topic, records: i64) -> Worker {
    topic.write((0..records).map(|it| (0, if it % 2 == 0 { "slow" } else { "k" }))).await;
    topic.config = topic.config.clone().poll_records_max(100_000);
    let worker = topic.work(topic.member(), 16);
    let mut last = (0, String::new());
    until(async || {
        let now = (topic.count(), topic.committed().await.metadata);
        std::mem::replace(&mut last, now.clone()) == now && !now.1.is_empty()
    })
    .await;
    worker
}

async fn a_list_that_is_too_long_makes_the_worker_wait(cluster: &Cluster) {
    let mut topic = Topic::new(cluster, "long-list", 1).await;
    let worker = fill_the_list(&mut topic, 14_000).await;
    assert!(topic.count() < 6_000, "{} records are finished", topic.count());
    assert_eq!(worker.metric("commit-metadata-refused-total"), 0);
    worker.stop_before(&topic).await;
    assert_eq!(topic.finish(14_000).await, Vec::from_iter(0..14_000));
}

#[tokio::test]
async fn a_lower_metadata_limit_fails_no_commit() {
    let settings = [SETTINGS[0], ("offset.metadata.max.bytes", "200")];
    let cluster = Cluster::Headwater(TestBroker::start_with(settings));
    let mut topic = Topic::new(&cluster, "low-limit", 1).await;
    let worker = fill_the_list(&mut topic, 2_000).await;
    until(async || worker.metric("commit-metadata-refused-total") > 0).await;
    assert_eq!(worker.metric("commit-failed-total"), 0);
    worker.stop_before(&topic).await;
    assert_eq!(topic.finish(2_000).await, Vec::from_iter(0..2_000));
}

async fn a_stalled_handler_is_visible(cluster: &Cluster) {
    let mut topic = Topic::new(cluster, "stall", 1).await;
    topic.write([(0, "k"), (0, "slow"), (0, "k"), (0, "k")]).await;
    topic.config = topic.config.poll_interval_max(Duration::from_millis(400));
    let worker = topic.work(topic.member(), 4);
    until(async || worker.metric("handler-stalled-total") > 0).await;
    assert!(worker.metric("records-unfinished-age-ms-max") >= 400);
    until(async || worker.metric("records-uncommitted-max") == 3).await;
    topic.release.send_replace(true);
    let gauges = ["records-unfinished-age-ms-max", "records-uncommitted-max"];
    until(async || gauges.map(|name| worker.metric(name)) == [0, 0]).await;
    worker.stop().await;
}

async fn a_bad_record_neither_loops_nor_stops_the_worker(cluster: &Cluster) {
    let topic = Topic::new(cluster, "bad", 1).await;
    let configs = [("max.message.bytes", "1000"), ("cleanup.policy", "compact")];
    let dead = Topic::with_configs(cluster, "bad-dead", 1, &configs).await;
    let (large, new) = ("x".repeat(2_000), || headwater_producer::Record::to("bad"));
    let header = headwater_consumer::RecordHeader { key: b"h", value: Some(large.as_bytes()) };
    let headers = [header];
    for record in [
        new().key("bad").value("small"),
        new().key("bad").value(&large),
        headwater_producer::Record { headers: &headers, ..new().key("bad").value("small") },
        new().value("no key"),
    ] {
        topic.producer.send(record).await.unwrap().await.unwrap();
    }
    let mut consumer = topic.observer();
    consumer.subscribe_pattern("bad.*").unwrap();
    let options = WorkOptions::new(1).dead_letter_topic(dead.producer.clone(), "bad-dead");
    let worker = topic.work(consumer, options);
    until(async || worker.metric("dead-letter-loop-total") == 3 && topic.count() == 1).await;
    let totals = ["dead-letter-total", "dead-letter-shortened-total"].map(|it| worker.metric(it));
    assert_eq!(totals, [4, 2]);
    worker.stop().await;
    let mut reader = dead.member();
    for (offset, key, value, omitted) in [
        ("0", "bad", Some("small"), None),
        ("1", "bad", Some(""), Some("value")),
        ("2", "bad", Some(""), Some("value,headers")),
        ("3", "bad-0@3", Some("no key"), None),
    ] {
        let letter = soon(reader.poll_one()).await.unwrap();
        assert_eq!(
            (letter.key(), letter.value()),
            (Some(key.as_bytes()), value.map(str::as_bytes))
        );
        assert_eq!(letter.header("dead-letter.offset"), Some(offset.as_bytes()));
        assert_eq!(letter.header("dead-letter.omitted"), omitted.map(str::as_bytes));
    }

    // A second worker sends the letters on, and a third does not send them back.
    let next = Topic::new(cluster, "next-dead", 1).await;
    reader.shutdown(PATIENCE).await.unwrap();
    dead.commit(CommittedOffset { leader_epoch: -1, ..Default::default() }).await;
    for (from, to, metric) in
        [(&dead, &next, "dead-letter-total"), (&next, &topic, "dead-letter-loop-total")]
    {
        let options = WorkOptions::new(1).dead_letter_topic(to.producer.clone(), &to.name);
        let worker = from.work(from.member(), options);
        until(async || worker.metric(metric) == 3).await;
        worker.stop().await;
    }

    // An operator replays a letter with its headers. It gets a new dead letter.
    let mut reader = next.observer();
    reader.assign([(("next-dead", 0), headwater_consumer::StartAt::Earliest)]);
    let letter = soon(reader.poll_one()).await.unwrap();
    let headers: Vec<_> = letter.headers().collect();
    let replay = headwater_producer::Record { headers: &headers, ..new().key("bad") };
    topic.producer.send(replay).await.unwrap().await.unwrap();
    let options = WorkOptions::new(1).dead_letter_topic(dead.producer.clone(), "bad-dead");
    let worker = topic.work(topic.member(), options);
    until(async || worker.metric("dead-letter-total") == 1).await;
    worker.stop().await;
}

/// Either the session or the rebalance timeout is short.
async fn a_member_without_a_network_loses_its_partitions(
    cluster: &Cluster,
    protocol: GroupProtocol,
    is_session_short: bool,
) {
    let mut topic = Topic::new(cluster, &format!("cut-{protocol:?}-{is_session_short}"), 1).await;
    topic.config = topic.config.group_protocol(protocol);
    if !is_session_short {
        topic.config = topic.config.poll_interval_max(Duration::from_secs(6));
    } else if protocol == GroupProtocol::Classic {
        topic.config = topic.config.session_timeout(Duration::from_secs(3));
        topic.config = topic.config.heartbeat_interval(Duration::from_millis(100));
    } else {
        super::share::configure(cluster, &topic.name, "consumer.session.timeout.ms", "3000").await;
    }
    topic.write([(0, "k")]).await;
    let (gate, config) = (Gate::default(), topic.config.clone());
    let client = Client::with_transport(config.client, Box::new(gate.clone()));
    let mut consumer = Consumer::on(client, config.settings);
    consumer.subscribe([&*topic.name]).unwrap();
    let (events, mut event) = mpsc::unbounded_channel();
    consumer.on_rebalance_async(move |_, rebalance| {
        events.send(rebalance).unwrap();
        async {}
    });
    let (started, mut start) = mpsc::unbounded_channel();
    let handler = move |_| {
        let (alive, aborted) = oneshot::channel::<()>();
        started.send(aborted).unwrap();
        async move {
            let _alive = alive;
            pending().await
        }
    };
    let worker = tokio::spawn(consumer.work(1, handler, pending()));
    let aborted = soon(start.recv()).await.unwrap();
    gate.close();
    // The default session would take 45 s.
    tokio::time::timeout(Duration::from_secs(40), aborted).await.unwrap().unwrap_err();
    assert!(matches!(soon(event.recv()).await, Some(Rebalance::Assigned(_))));
    assert!(matches!(soon(event.recv()).await, Some(Rebalance::Lost(_))));
    gate.open();
    soon(start.recv()).await.unwrap();
    worker.abort();
}
