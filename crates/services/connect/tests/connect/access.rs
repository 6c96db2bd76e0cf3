//! The cluster's ACLs decide on requests, and limit a connector to the permissions of its author.
#![cfg(test)]

use crate::catalog::{Head, SHOP};
use crate::support::{PATIENCE, call_with, properties, worker_settings};
use crate::verify::database::{Database, write};
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::AdminClient;
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::admin::{DeleteTopics, TopicKey};
use headwater_connect::internal::ROUTES;
use headwater_connect::{
    Connector, Error, Finding, Json, Record, RunningWorker, Setting, Settings, Sink, SinkContext,
    SinkTask, Worker, WorkerConfig, Written, async_trait, json,
};
use headwater_consumer::{Consumer, StartAt, TopicPartition};
use headwater_harness::wait::until_equal;
use headwater_http::testing::{basic, check_routes, route_users};
use headwater_producer::Producer;
use headwater_registry_client::{Definition, Deleted, RegistryClient, SchemaType};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The super user. Each user's password is its name.
const ADMIN: &str = "admin";
const GENERATOR: &str = "connector.class=GeneratorConnector max.interval=100";

/// A sink that keeps the topic and the key of each record. Its validation counts as a record.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<BTreeSet<(String, String)>>>);

#[async_trait]
impl Connector for Collector {
    fn classes(&self) -> &'static [&'static str] {
        &["Collector"]
    }

    fn settings(&self) -> &'static [Setting] {
        &[]
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        self.0.lock().insert(("validated".to_owned(), settings.given()["name"].clone()));
        Vec::new()
    }
}

#[async_trait]
impl Sink for Collector {
    async fn start(&self, _: &Settings, _: SinkContext) -> Result<Box<dyn SinkTask>, Error> {
        Ok(Box::new(self.clone()))
    }
}

#[async_trait]
impl SinkTask for Collector {
    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        let entry = |it: &Record| (it.topic.to_string(), it.key.value.as_str().unwrap().to_owned());
        self.0.lock().extend(records.iter().map(entry));
        Ok(Written::default())
    }
}

impl Collector {
    fn keys(&self, topic: &str) -> Vec<String> {
        self.0.lock().iter().filter(|it| it.0 == topic).map(|it| it.1.clone()).collect()
    }
}

/// A worker that connects as the super user. Alice may do everything with the connectors whose names begin with `a`.
struct Site {
    worker: RunningWorker,
    admin: AdminClient,
    login: Vec<(String, String)>,
    collector: Collector,
    broker: TestBroker,
}

async fn delete(admin: &AdminClient, name: &str) -> bool {
    let call = DeleteTopics { topics: vec![TopicKey::Name(name.to_owned())], timeout_ms: 0 };
    admin.delete_topics(call).await.values().all(Result::is_ok)
}

fn topic(name: &str) -> Resource<'_> {
    Resource::literal(ResourceType::Topic, name)
}

impl Site {
    async fn start(more: &str) -> Self {
        let users = route_users().into_iter().chain([ADMIN, "alice", "bob"].map(str::to_owned));
        let security = users.fold(TestSecurity::new(), |all, user| all.user(&user, &user));
        let broker = TestBroker::start_with(security.settings().chain([
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:broker;User:admin"),
            ("group.initial.rebalance.delay.ms", "0"),
        ]));
        let mut login = security.client_properties(ADMIN);
        login.push(("bootstrap.servers".to_owned(), broker.bootstrap().to_owned()));
        let admin = AdminClient::from_properties(login.clone()).unwrap();
        let own = Resource::prefixed(ResourceType::Group, "connect-a");
        let acl = Acl::allow("User:alice", Operation::All, own).unwrap();
        assert!(admin.create_acls(vec![acl]).await.iter().all(Result::is_ok));
        let lines = format!(
            "authentication.method=KAFKA authentication.kafka.bootstrap.servers={}
             authentication.kafka.security.protocol=SASL_PLAINTEXT authentication.kafka.sasl.enabled.mechanisms=PLAIN
             config.providers=env config.providers.env.class=EnvVarConfigProvider
             key.converter=StringConverter consumer.metadata.max.age.ms=1000 {more}",
            broker.bootstrap()
        );
        let mut settings = worker_settings(&broker, &lines);
        settings.extend(login.clone());
        let (collector, database) = (Collector::default(), Database::default());
        database.0.lock().apply(write("a", 1, "text", "1.00"));
        let worker = Worker::new(WorkerConfig::from_properties(settings).unwrap());
        let worker = worker.with(crate::iceberg::Table::default());
        let worker = worker.with(collector.clone()).with(database).start().await.unwrap();
        Self { worker, admin, login, collector, broker }
    }

    async fn allow(&self, user: &str, operations: &[Operation], resource: Resource<'_>) {
        let acl = |it: &Operation| Acl::allow(&format!("User:{user}"), *it, resource).unwrap();
        let created = self.admin.create_acls(operations.iter().map(acl).collect()).await;
        assert!(created.iter().all(Result::is_ok));
    }

    /// `config` is sent as JSON.
    async fn call(&self, user: &str, line: &str, config: &str) -> (u16, Json) {
        let body = if config.is_empty() { Json::Null } else { json!(properties(config)) };
        call_with(&self.worker, vec![("authorization", basic(user, user))], line, body).await
    }

    /// Repeats a request until the worker has the ACLs for it.
    async fn ok(&self, user: &str, line: &str, config: &str) -> Json {
        let mut pace = tokio::time::interval(std::time::Duration::from_millis(200));
        let began = pace.tick().await;
        loop {
            match self.call(user, line, config).await {
                (..300, answer) => return answer,
                (403, _) if began.elapsed() < PATIENCE => drop(pace.tick().await),
                other => panic!("{line}: {other:?}"),
            }
        }
    }

    async fn put(&self, user: &str, name: &str, config: &str) {
        self.ok(user, &format!("PUT /connectors/{name}/config"), config).await;
    }

    /// Creates a topic without a table, and gives its id.
    async fn create(&self, name: &str) -> String {
        crate::iceberg::create(&self.admin, name, "disabled").await;
        until_equal(true, async || self.id(name).await.is_some()).await;
        self.id(name).await.unwrap()
    }

    async fn id(&self, name: &str) -> Option<String> {
        let described = self.admin.describe_topics([name.to_owned()]).await;
        described[name].as_ref().ok().map(|it| it.id.to_string())
    }

    /// The topic must have a record.
    async fn alice_may_fetch(&self, name: &str) -> bool {
        let as_alice =
            |(name, value): &(String, String)| (name.clone(), value.replace(ADMIN, "alice"));
        let mut consumer = Consumer::from_properties(self.login.iter().map(as_alice)).unwrap();
        consumer.assign([(TopicPartition::new(name, 0), StartAt::Offset(0))]);
        consumer.poll_batch().await.is_ok()
    }

    async fn create_with_record(&self, name: &str) {
        self.create(name).await;
        let producer = Producer::from_properties(self.login.clone()).unwrap();
        let record = headwater_producer::Record::to(name).key("k").value("1");
        producer.send(record).await.unwrap().await.unwrap();
    }

    async fn restart(&self, name: &str) {
        self.ok(ADMIN, &format!("POST /connectors/{name}/tasks/0/restart"), "").await;
    }

    /// Waits until the connector's task has failed, because Alice lacks this permission.
    async fn until_denied(&self, name: &str, permission: &str) {
        let expected = format!("User:alice lacks the permission {permission}");
        let failure = async || {
            let status = self.ok(ADMIN, &format!("GET /connectors/{name}/status"), "").await;
            let task = status["tasks"][0].to_string();
            if task.contains("FAILED") && task.contains(&expected) { String::new() } else { task }
        };
        until_equal("", failure).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_route_needs_its_permission() {
    let site = Site::start("").await;
    check_routes(&site.worker.url(), &site.admin, ROUTES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_config_needs_the_permissions_for_all_that_it_names() {
    let site = Site::start("").await;
    site.allow("alice", &[Operation::Read], topic("shop")).await;
    let sink = "connector.class=Collector topics=shop";
    site.put("alice", "a", sink).await;
    let redirected =
        format!("consumer.override.bootstrap.servers={0},{0}", site.broker.bootstrap());
    for (name, more, permission) in [
        ("b", "", "ALTER_CONFIGS on the group connect-b"),
        ("a1", "topics=shop,hr", "READ on the topic hr"),
        ("a1", "errors.deadletterqueue.topic.name=hr", "WRITE on the topic hr"),
        ("a1", "consumer.override.group.id=payroll", "READ on the group payroll"),
        ("a1", "password=${env:PATH}", "ALTER_CONFIGS on the cluster"),
        ("a1", redirected.as_str(), "ALTER_CONFIGS on the cluster"),
        ("a1", "connector.class=FileStreamSink file=out", "ALTER_CONFIGS on the cluster"),
        ("a1", "connector.class=GeneratorConnector topic=shop", "WRITE on the topic shop"),
    ] {
        let config = format!("{sink} name={name} {more}");
        let class = &properties(&config)["connector.class"];
        let validate = format!("PUT /connector-plugins/{class}/config/validate");
        let (login, body) =
            (basic("alice", "alice"), json!({"name": name, "config": properties(&config)}));
        for (status, answer) in [
            site.call("alice", &format!("PUT /connectors/{name}/config"), &config).await,
            site.call("alice", &validate, &config).await,
            call_with(&site.worker, vec![("authorization", login)], "POST /connectors", body).await,
        ] {
            assert!(status == 403 && answer.to_string().contains(permission), "{more}: {answer}");
        }
    }
    assert_eq!(site.collector.keys("validated"), ["a"]);

    // Alice may change the administrator's connector, but she inherits neither its secret nor its group.
    site.put(ADMIN, "a2", &format!("{sink} password=${{env:PATH}} consumer.override.group.id=g"))
        .await;
    assert_eq!(site.call("alice", "PATCH /connectors/a2/config", "host=hers").await.0, 403);
    assert_eq!(site.call("alice", "GET /connectors/a2/offsets", "").await.0, 403);
    assert_eq!(site.call("alice", "DELETE /connectors/a2/offsets", "").await.0, 403);
    for user in [ADMIN, "alice"] {
        site.put(user, "a2", sink).await;
        let status = site.ok("alice", "GET /connectors/a2/status", "").await;
        assert_eq!(status["author"], format!("User:{user}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_sees_only_what_the_acls_allow() {
    let site = Site::start("").await;
    let routed = "transforms=r transforms.r.type=RegexRouter transforms.r.regex=.* transforms.r.replacement=hr";
    site.put("alice", "a", &format!("{GENERATOR} topic=shop {routed} confluent.license=hunter2"))
        .await;
    site.put(ADMIN, "adb", "connector.class=Database").await;
    site.allow("bob", &[Operation::Describe], Resource::literal(ResourceType::Group, "connect-a"))
        .await;
    site.until_denied("a", "WRITE on the topic hr").await;

    site.ok("bob", "GET /connectors/a/status", "").await;
    assert_eq!(site.ok("bob", "GET /connectors", "").await, json!(["a"]));
    let expanded = "GET /connectors?expand=info&expand=status";
    let (of_bob, of_alice) =
        (site.ok("bob", expanded, "").await, site.ok("alice", expanded, "").await);
    assert_eq!(of_bob["a"]["status"]["tasks"][0]["state"], "FAILED");
    for text in ["hunter2", "confluent.license", "topic hr", "adb"] {
        assert!(of_alice.to_string().contains(text), "{text}: {of_alice}");
        assert!(!of_bob.to_string().contains(text), "{text}: {of_bob}");
    }
    let metrics = site.ok("bob", "GET /metrics", "").await;
    for line in [
        r#"headwater_connect_connector_tasks{connector="a",state="failed"} 1"#,
        r#"headwater_connect_connector_state{connector="a",state="running"} 1"#,
    ] {
        assert!(metrics.as_str().unwrap().contains(line), "{metrics}");
    }

    let topics = async |user| site.ok(user, "GET /connectors/adb/topics", "").await;
    until_equal(json!({"adb": {"topics": ["adb.a"]}}), async || topics(ADMIN).await).await;
    assert_eq!(topics("alice").await, json!({"adb": {"topics": []}}));
    let verified = site.ok("alice", "POST /connectors/adb/verify", "").await.to_string();
    assert!(
        verified.contains("READ on the topic adb.a") && !verified.contains("report"),
        "{verified}"
    );

    site.allow("alice", &[Operation::Write], topic("hr")).await;
    site.restart("a").await;
    site.until_denied("a", "CREATE on the topic hr").await;
    assert!(site.admin.describe_topics(["hr".to_owned()]).await["hr"].is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_acl_fails_the_tasks_and_loses_nothing() {
    let site = Site::start("").await;
    let all = [Operation::Read, Operation::Write, Operation::Create];
    site.allow("alice", &all, topic("shop")).await;
    site.put("alice", "a-in", &format!("{GENERATOR} topic=shop")).await;
    site.put("alice", "a-out", "connector.class=Collector topics.regex=.*").await;
    let count = || site.collector.keys("shop").len();
    until_equal(true, async || count() > 0).await;

    let filter = AclFilter::applying_to(ResourceType::Topic, "shop");
    assert!(site.admin.delete_acls(vec![filter]).await.iter().all(Result::is_ok));
    site.until_denied("a-in", "WRITE on the topic shop").await;
    site.until_denied("a-out", "READ on the topic shop").await;
    let before = count();

    site.allow("alice", &all, topic("shop")).await;
    site.restart("a-in").await;
    site.restart("a-out").await;
    until_equal(true, async || count() > before + 30).await;
    let numbers = site.collector.keys("shop").into_iter().map(|it| it.parse().unwrap());
    let numbers: BTreeSet<usize> = numbers.collect();
    assert_eq!(numbers, (0..numbers.len()).collect());
    let topics: BTreeSet<_> = site.collector.0.lock().iter().map(|it| it.0.clone()).collect();
    assert_eq!(Vec::from_iter(topics), ["shop", "validated"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_needs_only_the_topics_that_it_still_writes() {
    let site = Site::start("").await;
    for name in ["old", "new"] {
        site.allow("alice", &[Operation::Write, Operation::Create], topic(name)).await;
    }
    // Only the task learns these topics. The generator ends after one record for `old`.
    let routed = |to: &str| {
        format!(
            "{GENERATOR} topic=shop transforms=r transforms.r.type=RegexRouter transforms.r.regex=.* transforms.r.replacement={to}"
        )
    };
    site.put("alice", "a-old", &format!("{} iterations=1", routed("old"))).await;
    site.put("alice", "a-new", &routed("new")).await;
    site.put(ADMIN, "out", "connector.class=Collector topics.regex=old|new").await;
    until_equal([false; 2], async || ["old", "new"].map(|it| site.collector.keys(it).is_empty()))
        .await;

    for name in ["old", "new"] {
        let filter = AclFilter::applying_to(ResourceType::Topic, name);
        assert!(site.admin.delete_acls(vec![filter]).await.iter().all(Result::is_ok));
    }
    site.until_denied("a-new", "WRITE on the topic new").await;
    let status = site.ok(ADMIN, "GET /connectors/a-old/status", "").await;
    assert_eq!(status["tasks"][0]["state"], "RUNNING", "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_converter_uses_only_the_subjects_of_its_author() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let site = Site::start(&format!("schema.registry.url={}", registry.url())).await;
    site.allow("alice", &[Operation::All], Resource::prefixed(ResourceType::Topic, "shop")).await;
    let client = RegistryClient::new(&registry.url()).unwrap();
    let schema = Definition::new(SchemaType::Avro, r#""long""#);
    let id = client.register("hr-value", &schema).await.unwrap();
    let producer = Producer::from_properties(site.login.clone()).unwrap();
    let value = [&[0][..], &id.to_be_bytes(), &[2]].concat();
    let record = headwater_producer::Record::to("shop").key("k").value(&value);
    producer.send(record).await.unwrap().await.unwrap();

    let avro = "value.converter=AvroConverter errors.tolerance=all";
    let by_name = "value.converter.value.subject.name.strategy=RecordNameStrategy";
    site.put("alice", "a-in", &format!("{GENERATOR} topic=shop2 {avro} {by_name}")).await;
    site.put("alice", "a-out", &format!("connector.class=Collector topics=shop {avro}")).await;
    site.until_denied("a-in", "WRITE on the topic sample.Order").await;
    site.until_denied("a-out", "DESCRIBE on each subject").await;
    assert_eq!(client.subjects("", Deleted::Included).await.unwrap(), ["hr-value"]);

    client.register("shop-value", &schema).await.unwrap();
    site.restart("a-out").await;
    until_equal(["k"], async || site.collector.keys("shop")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_needs_read_on_its_topic_and_nothing_else() {
    const TABLES: &str = "/iceberg/v1/namespaces/headwater/tables";
    let site = Site::start(crate::catalog::IN_S3).await;
    site.allow("bob", &[Operation::Write, Operation::DescribeConfigs], topic("orders")).await;
    site.allow("alice", &[Operation::Read], topic("web_clicks__h")).await;
    site.allow("bob", &[Operation::Read], topic("web-clicks")).await;
    site.ok("bob", &format!("GET {TABLES}/web_clicks__h"), "").await;
    site.ok("bob", "GET /iceberg/v1/config", "").await;
    site.ok("bob", "GET /iceberg/v1/namespaces", "").await;
    site.ok("bob", "HEAD /iceberg/v1/namespaces/headwater", "").await;
    let listed = site.ok("bob", &format!("GET {TABLES}"), "").await;
    assert_eq!(
        listed["identifiers"],
        json!([{"namespace": ["headwater"], "name": "web_clicks__h"}])
    );
    for (user, method, table, expected) in [
        ("alice", "GET", "web_clicks__h", 403),
        ("bob", "GET", "orders", 403),
        ("bob", "HEAD", "orders", 403),
        ("bob", "GET", "missing", 403),
        ("bob", "POST", "orders/metrics", 403),
        ("bob", "POST", "web_clicks__h/metrics", 204),
        ("bob", "GET", "web_clicks__h/credentials", 404),
        ("bob", "POST", "web_clicks__h", 406),
        (ADMIN, "DELETE", "orders", 406),
    ] {
        let (status, answer) = site.call(user, &format!("{method} {TABLES}/{table}"), "").await;
        assert_eq!(status, expected, "{user} {method} {table}: {answer}");
    }
    let (_, answer) = site.call("stranger", "GET /iceberg/v1/config", "").await;
    assert_eq!(answer["error"]["type"], "NotAuthorizedException");
    site.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_readers_of_a_new_topic_do_not_get_the_rows_of_a_deleted_one() {
    const LOAD: &str = "GET /iceberg/v1/namespaces/headwater/tables/shop";
    let site = Site::start(crate::catalog::IN_S3).await;
    site.allow("bob", &[Operation::Read], Resource::prefixed(ResourceType::Topic, "sh")).await;
    *SHOP.lock() = (Some(site.create("shop").await), false);
    site.ok("bob", LOAD, "").await;
    let login = format!("Authorization: {}\r\n", basic("bob", "bob"));
    let known =
        format!("{login}If-None-Match: {}\r\n", Head::of(&site.worker, "shop", &login).await.etag);
    assert_eq!(Head::of(&site.worker, "shop", &known).await.status, 304);
    assert!(delete(&site.admin, "shop").await);
    until_equal(None, async || site.id("shop").await).await;
    site.ok("bob", LOAD, "").await;

    // First no sink has noticed the new topic, and then one has.
    let id = site.create("shop").await;
    for _ in 0..2 {
        let (status, answer) = site.call("bob", LOAD, "").await;
        assert!(
            status == 403 && answer.to_string().contains("READ on the topic @deleted:shop"),
            "{answer}"
        );
        assert_eq!(Head::of(&site.worker, "shop", &known).await.status, 403);
        site.ok(ADMIN, LOAD, "").await;
        *SHOP.lock() = (Some(id.clone()), true);
    }
    for user in ["alice", "bob"] {
        site.allow(user, &[Operation::Read], topic("@deleted:shop")).await;
    }
    site.ok("bob", LOAD, "").await;
    assert_eq!(site.call("alice", LOAD, "").await.0, 403);
    site.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_need_read_on_their_topic() {
    const LETTERS: &str = "shop_pay.iceberg-dlq";
    let site = Site::start("").await;
    site.create_with_record(LETTERS).await;
    site.allow("alice", &[Operation::Read], Resource::prefixed(ResourceType::Topic, "shop_")).await;
    let sink =
        format!("connector.class=Collector value.converter=StringConverter topics={LETTERS}");
    site.put("alice", "a", &sink).await;
    let fetch = async || site.alice_may_fetch(LETTERS).await;
    assert!(fetch().await);

    let denial = Acl::deny("User:alice", Operation::Read, topic("shop_pay")).unwrap();
    assert!(site.admin.create_acls(vec![denial]).await.iter().all(Result::is_ok));
    until_equal(false, &fetch).await;
    site.until_denied("a", "READ on the topic shop_pay. ").await;
    site.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_readers_of_a_new_topic_do_not_get_the_dead_letters_of_a_deleted_one() {
    const LETTERS: &str = "shop.iceberg-dlq";
    let site = Site::start("").await;
    let fetch = async || site.alice_may_fetch(LETTERS).await;
    let recreate = async || {
        assert!(delete(&site.admin, "shop").await);
        site.create("shop").await;
    };
    site.allow("alice", &[Operation::Read], Resource::prefixed(ResourceType::Topic, "sh")).await;
    site.create("shop").await;
    site.create_with_record(LETTERS).await;
    assert!(fetch().await);
    site.put(
        "alice",
        "a",
        &format!("connector.class=Collector value.converter=StringConverter topics={LETTERS}"),
    )
    .await;

    recreate().await;
    assert!(!fetch().await);
    site.until_denied("a", "READ on the topic @deleted:shop. ").await;
    assert!(delete(&site.admin, LETTERS).await);
    until_equal(None, async || site.id(LETTERS).await).await;
    site.create_with_record(LETTERS).await;
    assert!(fetch().await);

    recreate().await;
    assert!(!fetch().await);
    site.allow("alice", &[Operation::Read], topic("@deleted:shop")).await;
    until_equal(true, &fetch).await;
    site.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_needs_the_connector_and_its_topic() {
    const REPLAY: &str = "POST /connectors/iceberg-orders/replay";
    let site = Site::start(crate::catalog::IN_S3).await;
    crate::iceberg::create(&site.admin, "orders", "value_json").await;
    until_equal(200, async || site.call(ADMIN, REPLAY, "").await.0).await;
    site.allow("alice", &[Operation::Read], topic("orders")).await;
    let connector = Resource::literal(ResourceType::Group, "connect-iceberg-orders");
    site.allow("bob", &[Operation::AlterConfigs], connector).await;
    for user in ["alice", "bob"] {
        assert_eq!(site.call(user, REPLAY, "").await.0, 403, "{user}");
    }
    site.allow("bob", &[Operation::Read], topic("orders")).await;
    site.ok("bob", REPLAY, "").await;
    site.worker.shutdown().await;
}
