//! A topic's settings start, change and stop its Iceberg sink. A sink in memory stands in for the real one.
#![cfg(test)]

use crate::support::*;
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::AdminClient;
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, CreateTopics, DeleteTopics,
    NewTopic, TopicKey,
};
use headwater_connect::{
    Connector, Error, Json, Properties, Record, RunningWorker, Setting, Settings, Sink,
    SinkContext, SinkTask, Worker, WorkerConfig, Written, async_trait, json,
};
use headwater_connector::internal::Warehouse;
use headwater_harness::wait::until_equal;
use headwater_operations::iceberg;
use headwater_producer::Producer;
use parking_lot::Mutex;
use std::sync::Arc;

pub const CATALOG: &str =
    "iceberg.catalog.uri=http://127.0.0.1:1 iceberg.catalog.token=hunter2hunter2
    iceberg.refresh.interval.ms=20";

/// It has the config of the last task, and the number of records.
#[derive(Clone, Default)]
pub struct Table(pub Arc<Mutex<(Properties, usize)>>);

impl Connector for Table {
    fn classes(&self) -> &'static [&'static str] {
        &["org.apache.iceberg.connect.IcebergSinkConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        const ALL: Setting = Setting::text("iceberg.*", "Any setting.");
        &[ALL]
    }
}

#[async_trait]
impl Sink for Table {
    fn open_warehouse(&self, _: &Settings) -> Result<Arc<dyn Warehouse>, Error> {
        Ok(Arc::new(crate::catalog::Stored))
    }

    async fn start(&self, settings: &Settings, _: SinkContext) -> Result<Box<dyn SinkTask>, Error> {
        self.0.lock().0 = settings.given().clone();
        Ok(Box::new(self.clone()))
    }
}

#[async_trait]
impl SinkTask for Table {
    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        self.0.lock().1 += records.len();
        Ok(Written::default())
    }
}

fn bootstrap(broker: &TestBroker) -> Properties {
    properties(&format!("bootstrap.servers={}", broker.bootstrap()))
}

pub fn admin(broker: &TestBroker) -> AdminClient {
    AdminClient::from_properties(bootstrap(broker)).unwrap()
}

pub async fn create(admin: &AdminClient, topic: &str, mode: &str) {
    let configs = properties(&format!("headwater.iceberg.mode={mode}"));
    let topics = [(topic.to_owned(), NewTopic { configs, ..NewTopic::default() })].into();
    let created = admin.create_topics(CreateTopics { topics, ..Default::default() }).await;
    assert!(created[topic].is_ok());
}

pub async fn set_mode(admin: &AdminClient, topic: &str, mode: &str) {
    set(admin, topic, "headwater.iceberg.mode", mode).await;
}

async fn set(admin: &AdminClient, topic: &str, name: &str, value: &str) {
    let (name, operation) = (name.into(), ConfigOperation::Set(value.into()));
    let resources = [(ConfigResource::topic(topic), vec![ConfigChange { name, operation }])].into();
    let altered = admin.alter_configs(AlterConfigs { resources, validate_only: false }).await;
    assert!(altered.values().all(Result::is_ok));
}

async fn produce(client: Properties, values: &[&str]) {
    let producer = Producer::from_properties(client).unwrap();
    for value in values {
        let record = headwater_producer::Record {
            topic: "orders",
            partition: None,
            key: None,
            value: Some(value.as_bytes()),
            headers: &[],
            timestamp_ms: None,
        };
        producer.send(record).await.unwrap().await.unwrap();
    }
}

async fn until_connectors(worker: &RunningWorker, expected: Json) {
    until_equal(expected, async || ask(worker, "GET /connectors").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_setting_starts_changes_and_stops_the_sink() {
    let (broker, table) = (broker(), Table::default());
    let (admin, topics) = (admin(&broker), ["orders".to_owned()]);
    create(&admin, "orders", "key_value").await;
    produce(bootstrap(&broker), &["{}", "no JSON"]).await;
    let progress = async || {
        let listed = admin.list_topics().await.unwrap();
        let all = iceberg::progress(&admin, &listed, &topics, &mut Vec::new()).await;
        let it = &all["orders"];
        (it.is_served, it.lag, it.delay_ms.map(|it| it > 0), it.dead_letters)
    };
    until_equal((Some(false), Some(2), Some(true), Some(0)), &progress).await;

    set_mode(&admin, "orders", "value_json").await;
    let settings = format!("{CATALOG} connector.client.config.override.policy=None");
    let worker = worker(&broker, &settings).with(table.clone()).start().await.unwrap();
    until_equal((Some(true), Some(0), Some(false), Some(1)), &progress).await;
    let (config, records) = table.0.lock().clone();
    assert!(records > 0);
    assert_eq!(config["iceberg.tables"], "headwater.orders");
    assert_eq!(config["iceberg.tables.replace-null-with-default"], "false");
    assert_eq!(config["iceberg.catalog.token"], "hunter2hunter2");
    for path in ["?expand=info&expand=status", "/iceberg-orders/tasks"] {
        let answer = ask(&worker, &format!("GET /connectors{path}")).await.to_string();
        assert!(answer.contains("headwater.orders") && !answer.contains("hunter2"), "{answer}");
    }

    let mut copy = ask(&worker, "GET /connectors/iceberg-orders/config").await;
    copy["name"] = json!("copy");
    let (status, answer) = call(&worker, "PUT /connectors/copy/config", copy).await;
    assert!(status == 400 && answer.to_string().contains("only the worker sets it"), "{answer}");

    set_mode(&admin, "orders", "key_value").await;
    let has_bytes = async || table.0.lock().0["value.converter"].ends_with("ByteArrayConverter");
    until_equal(true, has_bytes).await;
    set_mode(&admin, "orders", "disabled").await;
    until_connectors(&worker, json!([])).await;
    worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_task_gets_the_topics_history_retention_and_compaction() {
    let (broker, table) = (broker(), Table::default());
    let admin = admin(&broker);
    create(&admin, "orders", "key_value").await;
    let worker = worker(&broker, CATALOG).with(table.clone()).start().await.unwrap();
    let given = async || {
        let config = table.0.lock().0.clone();
        let get = |name| config.get(&format!("headwater.iceberg.{name}")).map_or("-", |it| it);
        ["history.ms", "retention.ms", "compacted"].map(get).join(" ")
    };
    for (name, value, expected) in [
        ("headwater.iceberg.history.ms", "5", "5 - -"),
        ("headwater.iceberg.retention.ms", "7", "5 7 -"),
        ("cleanup.policy", "delete,compact", "5 7 true"),
        ("headwater.iceberg.retention.ms", "-1", "5 - -"),
    ] {
        set(&admin, "orders", name, value).await;
        until_equal(expected.to_owned(), &given).await;
    }
    worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_follows_the_topics_and_leaves_a_users_connector_alone() {
    let (broker, table) = (broker(), Table::default());
    let admin = admin(&broker);
    let first = worker(&broker, CATALOG).with(table.clone()).start().await.unwrap();
    let second = worker(&broker, CATALOG).with(table.clone()).start().await.unwrap();
    create(&admin, "a", "disabled").await;
    put(&first, "iceberg-a", "connector.class=IcebergSinkConnector topics=a").await;
    let own = ask(&first, "GET /connectors/iceberg-a/config").await;
    set_mode(&admin, "a", "key_value").await;
    create(&admin, "b", "key_value").await;
    until_connectors(&second, json!(["iceberg-a", "iceberg-b"])).await;

    first.shutdown().await;
    set_mode(&admin, "a", "disabled").await;
    let topics = vec![TopicKey::Name("b".to_owned())];
    let deleted = admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
    assert!(deleted.values().all(Result::is_ok));
    until_connectors(&second, json!(["iceberg-a"])).await;
    create(&admin, "b", "value_json").await;
    until_connectors(&second, json!(["iceberg-a", "iceberg-b"])).await;
    assert_eq!(ask(&second, "GET /connectors/iceberg-a/config").await, own);
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_runs_under_a_rule_that_limits_the_retention() {
    let rules = ("topic.rules", "orders*:retention.ms=..2592000000");
    let broker = TestBroker::start_with([rules, ("group.initial.rebalance.delay.ms", "0")]);
    let (admin, table) = (admin(&broker), Table::default());
    create(&admin, "orders", "key_value").await;
    produce(bootstrap(&broker), &["a"]).await;
    let worker = worker(&broker, CATALOG).with(table.clone()).start().await.unwrap();
    until_equal(1, async || table.0.lock().1).await;
    let topics = admin.list_topics().await.unwrap();
    assert!(topics.iter().any(|topic| topic.name == "orders.iceberg-dlq"));
    worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_restarts_the_sink_with_its_id() {
    let (broker, table) = (broker(), Table::default());
    let admin = admin(&broker);
    let worker = worker(&broker, CATALOG).with(table.clone()).start().await.unwrap();
    for _ in 0..2 {
        create(&admin, "a", "key_value").await;
        let has_id = async || {
            let listed = admin.list_topics().await.unwrap();
            let id = listed.iter().find(|it| it.name == "a").map(|it| it.id.to_string());
            id.is_some() && table.0.lock().0.get(iceberg::MARKER) == id.as_ref()
        };
        until_equal(true, has_id).await;
        let topics = vec![TopicKey::Name("a".to_owned())];
        let deleted = admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
        assert!(deleted.values().all(Result::is_ok));
    }
    worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_needs_only_the_documented_permissions() {
    let (security, table) = (TestSecurity::new().user("alice", "a"), Table::default());
    let own = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("group.initial.rebalance.delay.ms", "0"),
    ];
    let broker = TestBroker::start_with(security.settings().chain(own));
    let mut login = bootstrap(&broker);
    login.extend(security.client_properties("broker"));
    let admin = AdminClient::from_properties(login.clone()).unwrap();
    let topic = |name| Resource::literal(ResourceType::Topic, name);
    let acls = [
        (Operation::All, topic("configs")),
        (Operation::All, topic("offsets")),
        (Operation::All, topic("status")),
        (Operation::Read, Resource::literal(ResourceType::Group, "*")),
        (Operation::Describe, Resource::CLUSTER),
        (Operation::DescribeConfigs, topic("orders")),
        (Operation::Read, topic("orders")),
        (Operation::Create, topic("orders.iceberg-dlq")),
        (Operation::Write, topic("orders.iceberg-dlq")),
        (Operation::Read, topic("closed")),
    ];
    let acls = acls.map(|(operation, resource)| Acl::allow("User:*", operation, resource).unwrap());
    let count = acls.len();
    assert!(admin.create_acls(acls.into()).await.iter().all(Result::is_ok));
    until_equal(count, async || admin.describe_acls(AclFilter::default()).await.unwrap().len())
        .await;
    create(&admin, "closed", "key_value").await;
    create(&admin, "orders", "key_value").await;
    produce(login, &["a"]).await;

    let topics =
        "config.storage.topic=configs offset.storage.topic=offsets status.storage.topic=status";
    let mut settings = worker_settings(&broker, &format!("{CATALOG} {topics}"));
    settings.extend(security.client_properties("alice"));
    let worker = Worker::new(WorkerConfig::from_properties(settings).unwrap());
    let worker = worker.with(table.clone()).start().await.unwrap();
    until_equal(true, async || table.0.lock().1 > 0).await;
    until_connectors(&worker, json!(["iceberg-orders"])).await;

    let denial = Acl::deny("User:alice", Operation::DescribeConfigs, topic("orders")).unwrap();
    let connector = Resource::literal(ResourceType::Group, "connect-iceberg-orders");
    let caller = Acl::allow("User:*", Operation::AlterConfigs, connector).unwrap();
    assert!(admin.create_acls(vec![denial, caller]).await.iter().all(Result::is_ok));
    until_replay_says(&worker, "cannot read the topic's mode").await;
    worker.shutdown().await;
}

async fn replay(worker: &RunningWorker) -> String {
    call(worker, "POST /connectors/iceberg-orders/replay", Json::Null).await.1.to_string()
}

async fn until_replay_says(worker: &RunningWorker, text: &str) {
    until_equal(None, async || Some(replay(worker).await).filter(|it| !it.contains(text))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_is_refused_while_the_connector_has_an_old_mode() {
    let broker = broker();
    let admin = admin(&broker);
    create(&admin, "orders", "key_value").await;
    let first = worker(&broker, CATALOG).with(Table::default()).start().await.unwrap();
    until_replay_says(&first, "report").await;
    let long = json!("x".repeat(100_000));
    let (status, error) = call(&first, "POST /connectors/iceberg-orders/replay", long).await;
    assert_eq!((status, error.to_string().len() < 3_000), (400, true), "it quotes the whole body");
    first.shutdown().await;

    // This worker reads the topics' settings at most once.
    let settings = CATALOG.replace("interval.ms=20", "interval.ms=3600000");
    let second = worker(&broker, &settings).with(Table::default()).start().await.unwrap();
    let is_refused = async || {
        let config = call(&second, "GET /connectors/iceberg-orders/config", Json::Null).await.1;
        let has_json = config["value.converter"].to_string().contains("Json");
        set_mode(&admin, "orders", if has_json { "key_value" } else { "value_json" }).await;
        replay(&second).await.contains("lacks the topic's new mode")
    };
    until_equal(true, is_refused).await;
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_serves_the_catalog_and_creates_nothing() {
    let id = headwater_types::drill::cluster_id("original", "test");
    let own = [("group.initial.rebalance.delay.ms", "0"), ("cluster.id", &id)];
    let (broker, directory) = (TestBroker::start_with(own), tempfile::tempdir().unwrap());
    let (admin, lake) = (admin(&broker), directory.path().join("lake"));
    create(&admin, "orders", "key_value").await;
    let settings = format!("iceberg.warehouse={} iceberg.refresh.interval.ms=20", lake.display());
    let worker = worker(&broker, &settings).with(Table::default()).start().await.unwrap();
    ask(&worker, "GET /iceberg/v1/namespaces/headwater/tables/orders").await;
    let held = iceberg::held(&admin, &["orders".to_owned()]).await.unwrap();
    assert_eq!(held["orders"], iceberg::Hold::Drill);
    assert_eq!(ask(&worker, "GET /connectors").await, json!([]));
    worker.shutdown().await;
    assert!(!lake.exists());
}

#[test]
fn an_incomplete_catalogue_stops_the_start() {
    for (settings, reason) in [
        ("iceberg.catalog.url=a", "it needs iceberg.catalog.uri"),
        ("iceberg.catalog.uri=a iceberg.namespace=a,b", "iceberg.namespace"),
    ] {
        let error = WorkerConfig::from_properties(properties(settings)).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}
