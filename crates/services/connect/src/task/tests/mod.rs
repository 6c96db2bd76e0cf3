//! Tasks of small connectors on embedded brokers.

mod configs;
mod connectors;
mod exactly_once;
mod guard;
mod isolation;
mod mirrored;
mod offsets;
mod positions;
mod retention;
mod sinks;
mod sources;
mod windows;

use super::{Runtime, TaskEvent, TaskEventKind, TaskHandle, TaskSpec};
use crate::config::WorkerConfig;
use crate::plugins::Plugins;
use connectors::{Numbers, Table};
use headwater_broker::testing::TestBroker;
use headwater_client::AdminClient;
use headwater_client::admin::{CreateTopics, ListOffsets, NewTopic, OffsetSpec, PartitionKey};
use headwater_connector::testing::{PATIENCE, until};
use headwater_connector::{Json, Properties};
use headwater_consumer::{Consumer, Record, StartAt};
use headwater_producer::{Producer, ProducerConfig};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

const WORKER: &str = "offset.flush.interval.ms=20 task.shutdown.graceful.timeout.ms=150000
    offset.flush.timeout.ms=75000 request.timeout.ms=75000
    key.converter=org.apache.kafka.connect.storage.StringConverter
    value.converter=org.apache.kafka.connect.json.JsonConverter value.converter.schemas.enable=false";

pub(super) fn properties(lines: &str) -> Properties {
    let pairs = lines.split_whitespace().filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

struct Rig {
    broker: TestBroker,
    runtime: Runtime,
    numbers: Arc<Numbers>,
    table: Arc<Table>,
}

struct Running {
    handle: TaskHandle,
    events: mpsc::UnboundedReceiver<TaskEvent>,
}

impl Running {
    async fn next(&mut self) -> TaskEventKind {
        timeout(PATIENCE, self.events.recv()).await.unwrap().unwrap().kind
    }

    async fn failure(&mut self) -> String {
        loop {
            if let TaskEventKind::Failed(text) = self.next().await {
                return text;
            }
        }
    }

    async fn until(&self, name: &str, is_true: impl Fn(&Json) -> bool) {
        until(name, async || is_true(&self.handle.details()[name])).await;
    }
}

impl Rig {
    async fn new(worker: &str) -> Self {
        Self::on(TestBroker::start(), worker).await
    }

    async fn on(broker: TestBroker, worker: &str) -> Self {
        let (numbers, table) = (Arc::new(Numbers::default()), Arc::new(Table::default()));
        let mut plugins = Plugins::default();
        plugins.add_source(numbers.clone());
        plugins.add_sink(table.clone());
        let lines = format!("bootstrap.servers={} {WORKER} {worker}", broker.bootstrap());
        let config = WorkerConfig::from_properties(properties(&lines)).unwrap();
        Self { runtime: Runtime::start(&config, plugins).await.unwrap(), broker, numbers, table }
    }

    fn spawn(&self, task: usize, config: &str) -> Running {
        self.run(spec(task, config))
    }

    fn spawn_as(&self, task: usize, config: &str, is_current: super::IsCurrent) -> Running {
        self.run(TaskSpec { is_current, ..spec(task, config) })
    }

    fn run(&self, spec: TaskSpec) -> Running {
        let (sender, events) = mpsc::unbounded_channel();
        Running { handle: self.runtime.spawn(spec, sender), events }
    }

    async fn offsets(&self, config: &str) -> Vec<(Json, Json)> {
        self.runtime.offsets("c", &properties(config)).await.unwrap()
    }

    /// The sum of one field of all offsets.
    async fn stored(&self, config: &str, field: &str) -> i64 {
        self.offsets(config).await.iter().map(|(_, it)| it[field].as_i64().unwrap()).sum()
    }

    /// The value in the first line of the metrics that begins so.
    fn metric(&self, beginning: &str) -> Option<u64> {
        self.metrics()
            .lines()
            .find(|it| it.starts_with(beginning))?
            .rsplit(' ')
            .next()?
            .parse()
            .ok()
    }

    fn metrics(&self) -> String {
        let mut page = super::Page::default();
        self.runtime.add_metrics(&mut page);
        page.to_string()
    }

    async fn read(&self, topic: &str) -> Vec<Record> {
        read(&self.broker, topic).await
    }

    async fn numbers_in(&self, topic: &str) -> Vec<i64> {
        let records = self.read(topic).await;
        records.iter().map(|it| serde_json::from_slice(it.value().unwrap()).unwrap()).collect()
    }
}

fn spec(task: usize, config: &str) -> TaskSpec {
    TaskSpec {
        connector: "c".to_owned(),
        task,
        tasks: 2,
        config: properties(config),
        author: None,
        is_paused: false,
        follows_crash: false,
        is_current: Arc::new(|| Box::pin(async { Ok(true) })),
    }
}

fn admin(broker: &TestBroker) -> AdminClient {
    AdminClient::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap()
}

async fn create(broker: &TestBroker, topic: &str, partitions: i32, configs: &str) {
    let new = NewTopic {
        partitions: Some(partitions),
        configs: properties(configs),
        ..Default::default()
    };
    let call = CreateTopics { topics: [(topic.to_owned(), new)].into(), ..Default::default() };
    assert!(admin(broker).create_topics(call).await.values().all(Result::is_ok));
}

fn producer(broker: &TestBroker) -> Producer {
    Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap()
}

/// All committed records, partition by partition. It waits for open transactions.
async fn read(broker: &TestBroker, topic: &str) -> Vec<Record> {
    let mut records = Vec::new();
    for index in 0..producer(broker).partitions(topic).await.unwrap() as i32 {
        let partitions = [(PartitionKey::new(topic, index), OffsetSpec::Latest)].into();
        let ends =
            admin(broker).list_offsets(ListOffsets { partitions, ..Default::default() }).await;
        let end = ends.into_values().next().unwrap().unwrap().offset.unwrap();
        let settings =
            [("bootstrap.servers", broker.bootstrap()), ("isolation.level", "read_committed")];
        let mut consumer = Consumer::from_properties(settings).unwrap();
        consumer.assign([((topic, index), StartAt::Offset(0))]);
        until("the end of the topic", async || {
            while let Ok(batch) = timeout(Duration::from_millis(10), consumer.poll_batch()).await {
                records.extend(batch.unwrap());
            }
            consumer.assignment().values().all(|it| *it >= Some(end))
        })
        .await;
    }
    records
}
