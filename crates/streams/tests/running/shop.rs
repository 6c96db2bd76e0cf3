//! An application that counts orders for each city and hour, and the tools to run copies of it.

use headwater_broker::testing::TestBroker;
use headwater_client::admin::{CreateTopics, ListOffsets, NewTopic, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, Client, ErrorCode, environment};
use headwater_consumer::internal::core::FetchOffsets;
use headwater_consumer::{Consumer, Isolation, Settings, StartAt};
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_streams::{
    HOUR, Json, MINUTE, Streams, StreamsConfig, StreamsError, StreamsHandle, StreamsState,
    TaskPhase, Topology, Tumbling, Windowed,
};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinHandle;

pub const CITIES: i64 = 10;
pub const PARTITIONS: i32 = 2;

/// Groups that act quickly.
pub const QUICK: [(&str, &str); 9] = [
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.min.heartbeat.interval.ms", "300"),
    ("group.streams.heartbeat.interval.ms", "300"),
    ("group.streams.min.session.timeout.ms", "3000"),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
];

#[derive(Clone, serde::Serialize, serde::Deserialize)]
pub struct Order {
    pub city: String,
    pub total: i64,
}

pub fn topology() -> Topology {
    let mut shop = Topology::new("shop");
    shop.stream::<String, Json<Order>>("orders")
        .filter(|_, order| order.total > 0)
        .peek(|_, order| assert_ne!(order.city, "Atlantis", "no such city"))
        .group_by("by-city", |_, order| order.city.clone())
        .windowed(Tumbling::of(HOUR).grace(MINUTE))
        .count("orders-per-city")
        .to("counts");
    shop
}

pub fn show_logs() {
    if std::env::var_os("STREAMS_LOG").is_some() {
        drop(tracing_subscriber::fmt().with_test_writer().try_init());
    }
}

/// Writes orders and reads counts.
pub struct Customer {
    pub client: Client,
    pub producer: Producer,
    pub time_ms: i64,
}

impl Customer {
    pub async fn new(bootstrap: &str) -> Self {
        Self::on(StreamsConfig::new(bootstrap).client().unwrap()).await
    }

    pub async fn on(client: Client) -> Self {
        let producer = Producer::on(client.clone(), ProducerConfig::new("")).unwrap();
        let customer =
            Self { client, producer, time_ms: environment::wall_time().as_millis() as i64 };
        customer.create("orders", PARTITIONS).await;
        customer.create("counts", PARTITIONS).await;
        customer
    }

    pub fn admin(&self) -> AdminClient {
        AdminClient::on(self.client.clone())
    }

    pub async fn create(&self, topic: &str, partitions: i32) {
        let topics =
            [(topic.to_owned(), NewTopic { partitions: Some(partitions), ..Default::default() })]
                .into();
        for error in self
            .admin()
            .create_topics(CreateTopics { topics, ..Default::default() })
            .await
            .into_values()
            .filter_map(Result::err)
        {
            assert_eq!(error.error_code(), Some(ErrorCode::TopicAlreadyExists), "{error}");
        }
    }

    pub async fn send(&self, topic: &str, records: impl IntoIterator<Item = (String, String)>) {
        let mut deliveries = Vec::new();
        for (key, value) in records {
            deliveries.push(
                self.producer
                    .send(Record::to(topic).key(&key).value(&value).timestamp_ms(self.time_ms))
                    .await
                    .unwrap(),
            );
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
    }

    /// So many orders for each city.
    pub async fn order(&self, each: i64) {
        self.send(
            "orders",
            (0..each * CITIES).map(|number| {
                (number.to_string(), format!(r#"{{"city":"city {}","total":1}}"#, number % CITIES))
            }),
        )
        .await;
    }

    pub fn reader(&self, topic: &str) -> Consumer {
        let mut consumer = Consumer::on(
            self.client.clone(),
            Settings { isolation: Isolation::ReadCommitted, ..Default::default() },
        );
        consumer.assign((0..PARTITIONS).map(|partition| ((topic, partition), StartAt::Offset(0))));
        consumer
    }

    /// Waits until the group has committed all input. Each city's count must have risen to `each`, and no further.
    pub async fn expect(&self, each: i64) {
        until(async || {
            self.is_consumed("orders").await && self.is_consumed("shop-by-city-repartition").await
        })
        .await;
        let (mut reader, mut counts) = (self.reader("counts"), BTreeMap::new());
        let ends = self.offsets("counts", OffsetSpec::Latest).await.unwrap();
        while reader.assignment().values().zip(&ends).any(|(next, end)| *next < Some(*end)) {
            let Ok(record) = tokio::time::timeout(Duration::from_millis(50), reader.poll_one())
                .await
                .map(Result::unwrap)
            else {
                continue;
            };
            let (city, count) = (
                record.key_as::<Windowed<String>>().unwrap().key,
                record.value_as::<i64>().unwrap(),
            );
            assert!(
                counts.insert(city, count) < Some(count),
                "a count has come twice or fallen: {counts:?}"
            );
        }
        assert_eq!(counts, (0..CITIES).map(|city| (format!("city {city}"), each)).collect());
    }

    pub async fn offsets(&self, topic: &str, which: OffsetSpec) -> Option<Vec<i64>> {
        let partitions =
            (0..PARTITIONS).map(|partition| (PartitionKey::new(topic, partition), which)).collect();
        self.admin()
            .list_offsets(ListOffsets { partitions, ..Default::default() })
            .await
            .into_values()
            .map(|listed| listed.ok()?.offset)
            .collect()
    }

    pub async fn is_consumed(&self, topic: &str) -> bool {
        let partitions =
            (0..PARTITIONS).map(|partition| PartitionKey::new(topic, partition)).collect();
        let committed = self.client.run(FetchOffsets { group: "shop".into(), partitions }).await;
        let committed: Option<Vec<_>> =
            committed.into_values().map(|found| Some(found.ok()??.offset)).collect();
        committed.is_some() && committed == self.offsets(topic, OffsetSpec::Latest).await
    }
}

pub struct Shop {
    pub customer: Customer,
    pub broker: TestBroker,
    pub folder: tempfile::TempDir,
}

impl Shop {
    pub async fn open(settings: &[(&'static str, &'static str)]) -> Self {
        show_logs();
        let broker = TestBroker::start_with(QUICK.iter().chain(settings).copied());
        Self {
            customer: Customer::new(broker.bootstrap()).await,
            broker,
            folder: tempfile::tempdir().unwrap(),
        }
    }

    pub fn config(&self, copy: &str) -> StreamsConfig {
        StreamsConfig::new(self.broker.bootstrap())
            .state_dir(self.folder.path().join(copy))
            .set("heartbeat.interval.ms", 300)
            .set("transaction.timeout.ms", 120_000)
    }

    pub fn start(&self, copy: &str) -> Instance {
        Instance::start(topology(), self.config(copy))
    }
}

pub struct Instance {
    pub handle: StreamsHandle,
    run: JoinHandle<Result<(), StreamsError>>,
}

/// A copy must not outlive its broker, because the broker of another test may get that port.
impl Drop for Instance {
    fn drop(&mut self) {
        self.run.abort();
    }
}

impl Instance {
    pub fn start(topology: Topology, config: StreamsConfig) -> Self {
        Self::run(Streams::new(topology, config).unwrap())
    }

    pub fn run(streams: Streams) -> Self {
        Self {
            handle: streams.handle(),
            run: tokio::spawn(async {
                streams.run().await.inspect_err(|error| eprintln!("stopped: {error}"))
            }),
        }
    }

    pub async fn has(&self, tasks: usize, phase: TaskPhase) {
        until(async || {
            assert!(!self.run.is_finished());
            self.handle.tasks().iter().filter(|task| task.phase == phase).count() == tasks
        })
        .await;
    }

    pub fn metric(&self, name: &str) -> u64 {
        self.handle.metrics().get(name).unwrap_or(0.0) as u64
    }

    pub async fn close(mut self) {
        self.handle.close();
        soon(&mut self.run).await.unwrap().unwrap();
    }

    pub async fn kill(self) {
        self.run.abort();
        until(async || self.handle.state() == StreamsState::NotRunning).await;
    }

    pub async fn error(mut self) -> String {
        let error = soon(&mut self.run).await.unwrap().unwrap_err();
        assert_eq!(self.handle.state(), StreamsState::Error);
        error.to_string()
    }
}
