//! The cluster's ACLs decide on each caller, and on each query by its creator.

use crate::support::*;
use axum::routing::{get, post};
use axum::{Extension, Router};
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::Security;
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_harness::wait::until_equal;
use headwater_http::testing::{check_routes, route_users};
use headwater_http::{Authorizer, HttpSettings, Need, Principal, Route, Server, Service};
use headwater_producer::Record;
use headwater_registry::{Registry, RegistryConfig};
use headwater_registry_client::{Deleted, RegistryClient, Version};
use headwater_sql::internal::ROUTES;
use serde_json::{Value as Json, json};
use std::sync::LazyLock;
use tempfile::NamedTempFile;
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

const DENIED: &str = "User:bob lacks the permission";
const TOTAL: &str = "SELECT SUM(n) FROM per_city;";

/// The audit log of all tests.
static AUDIT: LazyLock<NamedTempFile> = LazyLock::new(|| {
    let file = NamedTempFile::new().unwrap();
    let lines = tracing_subscriber::fmt::layer().with_writer(file.reopen().unwrap());
    let targets = Targets::new().with_target("headwater_audit", Level::INFO);
    tracing_subscriber::registry().with(lines).with(targets).init();
    file
});

/// `server` and `ada` are super users. Each password is the user's name.
fn secured(more: &[String]) -> Cluster {
    let users = ["server", "ada", "bob"].into_iter().chain(more.iter().map(String::as_str));
    let security = users.fold(TestSecurity::new(), |all, user| all.user(user, user));
    let acls = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:broker;User:server;User:ada"),
    ];
    let broker = TestBroker::start_with(security.settings().chain(QUICK).chain(acls));
    Cluster::on(broker, security.client_properties("server"))
}

fn login(cluster: &Cluster) -> Vec<(&str, &str)> {
    vec![
        ("authentication.method", "KAFKA"),
        ("authentication.kafka.bootstrap.servers", cluster.properties.last().unwrap().1.as_str()),
        ("authentication.kafka.security.protocol", "SASL_PLAINTEXT"),
        ("authentication.kafka.sasl.enabled.mechanisms", "PLAIN"),
    ]
}

fn bob_may(operation: Operation, topic: &str) -> Acl {
    Acl::allow("User:bob", operation, Resource::literal(ResourceType::Topic, topic)).unwrap()
}

async fn grant(cluster: &Cluster, acls: &[Acl]) {
    cluster.admin().create_acls(acls.to_vec()).await.into_iter().for_each(Result::unwrap);
}

async fn revoke(cluster: &Cluster, topic: &str) {
    let filter = AclFilter::applying_to(ResourceType::Topic, topic);
    assert!(!cluster.admin().delete_acls(vec![filter]).await.remove(0).unwrap().is_empty());
}

/// Waits until the server has the ACL that a statement needs, and runs it.
async fn run_once_permitted(client: &Client, sql: &str) {
    until_equal(200, async || client.post("/ksql", sql).await.0).await;
}

async fn names(client: &Client, list: &str, member: &str) -> Json {
    let answer = client.run(&format!("LIST {list};")).await;
    answer[list].as_array().unwrap().iter().map(|it| it[member].clone()).collect()
}

#[tokio::test]
async fn each_route_is_served_and_checked() {
    let cluster = secured(&route_users());
    let (_server, nobody) = cluster.server("a", &login(&cluster)).await;
    check_routes(&nobody.url, &cluster.admin(), ROUTES).await;
    for route in ROUTES {
        let path = route.path.replace(['{', '*', '}'], "");
        let (status, text) = nobody.of("ada").send(route.method, &path, String::new()).await;
        assert!(status != 405 && !text.contains("no such path"), "{path}: {text}");
    }
}

#[tokio::test]
async fn the_settings_of_ksqldb_decide_on_a_caller_without_a_login() {
    let (cluster, open) = (secured(&[]), Cluster::start());
    let validator = "ksql.access.validator.enable";
    for (cluster, setting, status) in [
        (&cluster, (validator, "auto"), 403),
        (&cluster, (validator, "off"), 200),
        (&cluster, ("ksql.super.users", "User:ANONYMOUS"), 200),
        (&cluster, ("ksql.allow.everyone.if.no.acl.found", "true"), 200),
        (&open, (validator, "on"), 503),
    ] {
        let (server, client) = cluster.server("a", &[setting]).await;
        assert_eq!(
            client.post("/ksql", "ASSERT NOT EXISTS TOPIC t;").await.0,
            status,
            "{setting:?}"
        );
        server.shutdown().await;
    }
}

#[tokio::test]
async fn a_caller_sees_and_changes_only_what_the_acls_allow() {
    let (audit, cluster) = (AUDIT.path(), secured(&[]));
    let settings =
        cluster.properties.iter().map(|it| (format!("kafkastore.{}", it.0), it.1.clone()));
    let own = [
        ("listeners", "http://127.0.0.1:0"),
        ("kafkastore.timeout.ms", "60000"),
        ("kafkagroup.session.timeout.ms", "60000"),
        // The SQL server must not rely on the registry's checks.
        ("authorization.enabled", "false"),
    ];
    let settings = settings.chain(own.map(|(name, value)| (name.into(), value.into())));
    let config = RegistryConfig::from_properties(settings.collect()).unwrap();
    let registry = Registry::start(config).await.unwrap();
    let (url, mut settings) = (registry.url(), login(&cluster));
    settings.push(("ksql.schema.registry.url", &url));
    let (_server, nobody) = cluster.server("a", &settings).await;
    let (ada, bob, schemas) =
        (nobody.of("ada"), nobody.of("bob"), RegistryClient::new(&url).unwrap());
    let pay = "CREATE STREAM pay (salary INT) WITH (kafka_topic='pay', value_format='avro', partitions=1);";
    let id = ada.create(&format!("CREATE TYPE t AS INT; {pay} {ORDERS} {PER_CITY}")).await;
    let schema = schemas.version("pay-value", Version::Latest, Deleted::Hidden).await.unwrap().id;
    ada.order(&["Ulm"]).await;
    // The cache then has the plan of the first query below.
    ada.expect("SELECT * FROM per_city;", json!([["Ulm", 1]])).await;

    for sql in ["SELECT * FROM per_city;", "SELECT * FROM orders EMIT CHANGES;", "PRINT orders;"] {
        bob.refused("/query", sql, 403, DENIED).await;
    }
    // The planner would reject most of these, with an error that shows a column.
    for sql in [
        "INSERT INTO pay (salar) VALUES (1);",
        "CREATE STREAM taken AS SELECT salar FROM pay;",
        "EXPLAIN SELECT salar FROM pay EMIT CHANGES;",
        "ALTER STREAM pay ADD COLUMN salary INT;",
        "CREATE STREAM taken WITH (kafka_topic='pay', value_format='avro');",
        "DESCRIBE pay;",
        &format!("EXPLAIN {id};"),
        "ASSERT TOPIC pay;",
        "ASSERT SCHEMA SUBJECT 'pay-value';",
        &format!("ASSERT SCHEMA ID {schema};"),
        "CREATE SINK CONNECTOR c WITH ('password'='hush');",
        "DESCRIBE CONNECTOR c;",
        "DROP CONNECTOR c;",
    ] {
        bob.refused("/ksql", sql, 403, DENIED).await;
    }
    let of_peer = json!({"sql": "SELECT * FROM per_city", "partition": 0, "from": ""});
    assert_eq!(bob.send("POST", "/headwater/1/rows", of_peer.to_string()).await.0, 403);
    assert_eq!(bob.send("POST", "/inserts-stream", r#"{"target":"orders"}"#.into()).await.0, 403);
    assert_eq!(bob.send("GET", "/headwater/1/statistics", String::new()).await.1, "{}");
    assert_eq!(bob.send("GET", "/status", String::new()).await.1, r#"{"commandStatuses":{}}"#);
    for list in ["topics", "streams", "tables", "queries"] {
        assert_eq!(names(&bob, list, "name").await, json!([]), "{list}");
    }
    assert_eq!(names(&bob, "properties", "name").await, json!(["ksql.service.id"]));
    assert!(names(&ada, "properties", "name").await.to_string().contains("bootstrap.servers"));

    // READ changes nothing but the reader's own objects.
    grant(&cluster, &["orders", "PER_CITY"].map(|it| bob_may(Operation::Read, it))).await;
    bob.expect(TOTAL, json!([[1]])).await;
    let mine = "CREATE STREAM mine (id STRING) WITH (kafka_topic='orders', value_format='avro');";
    run_once_permitted(&bob, mine).await;
    assert_eq!(schemas.subjects("", Deleted::Included).await.unwrap(), ["pay-value"]);
    assert_eq!(names(&bob, "streams", "name").await, json!(["MINE", "ORDERS"]));
    assert_eq!(names(&bob, "queries", "id").await, json!([id]));
    let by_id = format!(
        "CREATE STREAM taken WITH (kafka_topic='orders', value_format='avro', value_schema_id={schema});"
    );
    for sql in [
        by_id.as_str(),
        "INSERT INTO mine VALUES ('a');",
        "DROP TABLE per_city DELETE TOPIC;",
        "DROP TABLE per_city;",
        "DROP STREAM orders;",
        "ALTER STREAM orders ADD COLUMN more INT;",
        &ORDERS.replace("CREATE", "CREATE OR REPLACE"),
        &PER_CITY.replace("CREATE", "CREATE OR REPLACE"),
        "CREATE TYPE u AS INT;",
        "DROP TYPE t;",
        &format!("PAUSE {id};"),
        &format!("RESUME {id};"),
        &format!("RESET QUERY {id};"),
        &format!("TERMINATE {id};"),
        "TERMINATE ALL;",
        "SET 'ksql.output.topic.name.prefix'='_headwater-sql-'; CREATE STREAM taken AS SELECT * FROM orders;",
    ] {
        bob.refused("/ksql", sql, 403, DENIED).await;
    }
    bob.run("ALTER STREAM mine ADD COLUMN more INT; DROP STREAM mine;").await;
    // The next stream of that name has its own creator.
    ada.run(&mine.replace("avro", "json")).await;
    bob.refused("/ksql", "DROP STREAM mine;", 403, DENIED).await;

    // A record of a readable topic names a foreign schema.
    let borrowed = [&[0][..], &schema.to_be_bytes(), &[2, 2]].concat();
    cluster.write(Record::to("borrowed").value(&borrowed)).await;
    grant(&cluster, &[bob_may(Operation::Read, "borrowed")]).await;
    let print = async || bob.post("/query", "PRINT borrowed FROM BEGINNING LIMIT 1;").await;
    until_equal(200, async || print().await.0).await;
    let text = print().await.1;
    assert!(text.contains("value: 0x00") && !text.contains("SALARY"), "{text}");

    let more = [bob_may(Operation::Write, "orders"), bob_may(Operation::Describe, "pay")];
    grant(&cluster, &more).await;
    until_equal(true, async || print().await.1.contains("SALARY")).await;
    run_once_permitted(&bob, "DROP STREAM mine;").await;
    run_once_permitted(&bob, &by_id).await;
    bob.run(mine).await;
    assert_eq!(schemas.subjects("", Deleted::Hidden).await.unwrap(), ["orders-value", "pay-value"]);
    bob.refused("/ksql", "DROP STREAM pay;", 403, DENIED).await;
    ada.refused("/ksql", "CREATE SINK CONNECTOR c WITH ('password'='hush');", 400, "url").await;

    let log = std::fs::read_to_string(audit).unwrap();
    for (user, action, object, outcome) in [
        ("ada", "CREATE AS SELECT", "table PER_CITY", "succeeded"),
        ("ada", "INSERT VALUES", "stream or table ORDERS", "succeeded"),
        ("ada", "CREATE CONNECTOR", "connector C", "failed with 400"),
        ("bob", "DROP STREAM/TABLE", "stream MINE", "succeeded"),
        ("bob", "DROP STREAM/TABLE", "topic orders", "denied: lacks WRITE"),
        ("bob", "SELECT", "topic PER_CITY", "denied: lacks READ"),
        ("bob", "PRINT", "topic orders", "denied: lacks READ"),
    ] {
        let user = format!("principal=\"User:{user}\"");
        let rest = format!("action={action:?} object={object:?} outcome={outcome:?}");
        assert!(log.lines().any(|it| it.contains(&user) && it.contains(&rest)), "{rest}: {log}");
    }
    assert!(!log.contains("hush") && !log.contains("Ulm"));
}

#[tokio::test]
async fn create_tables_leaves_out_the_topics_that_the_caller_may_not_read() {
    let cluster = secured(&[]);
    let listeners = [("listeners".to_owned(), "http://127.0.0.1:0".to_owned())];
    let connect = Server::bind(HttpSettings::from_properties(&listeners.into(), 0).unwrap());
    let (connect, mut settings) = (connect.await.unwrap(), login(&cluster));
    let row = json!({"type": "struct", "fields": [{"field": "id", "type": "int32"}]});
    let tables = ["open", "secret"].map(|name| {
        json!({"name": name, "records": {
            "names": ["s", name], "topic": name, "new_topic": {"configs": {}}, "primary_key": ["id"], "key": row,
            "row": row, "is_envelope": true, "has_deleted_field": false, "padded": [], "differences": [],
        }})
    });
    let json = json!({"class": "org.apache.kafka.connect.json.JsonConverter", "has_schemas": true});
    let answer = json!({"key_converter": json, "value_converter": json, "tables": tables});
    let router = Router::new().route("/connectors/C/tables", get(async move || answer.to_string()));
    let url = connect.urls()[0].to_string();
    tokio::spawn(connect.serve(Service::new("connect", router), std::future::pending()));
    settings.push(("ksql.connect.url", &url));
    let (_server, nobody) = cluster.server("a", &settings).await;
    let (bob, create) = (nobody.of("bob"), "CREATE TABLES FROM CONNECTOR c;");
    bob.refused("/ksql", create, 403, "DESCRIBE on the cluster").await;
    let on_cluster = Resource::literal(ResourceType::Cluster, "kafka-cluster");
    let describe = Acl::allow("User:bob", Operation::Describe, on_cluster).unwrap();
    grant(
        &cluster,
        &[bob_may(Operation::Read, "open"), bob_may(Operation::Create, "open"), describe],
    )
    .await;
    run_once_permitted(&bob, "CREATE TABLES IF NOT EXISTS FROM CONNECTOR c;").await;
    let answer = bob.run("CREATE OR REPLACE TABLES FROM CONNECTOR c;").await;
    assert_eq!(answer["commandStatus"]["message"], "Replaced the table OPEN.");
    assert!(answer["warnings"].to_string().contains("READ on the topic secret"), "{answer}");
    assert!(cluster.topics("secret").await.is_empty());
}

#[tokio::test]
async fn a_worker_that_checks_no_caller_needs_a_permission_on_the_cluster() {
    let cluster = secured(&[]);
    let listeners = [("listeners".to_owned(), "http://127.0.0.1:0".to_owned())];
    let http = HttpSettings::from_properties(&listeners.into(), 0).unwrap();
    let connect = Server::bind(http).await.unwrap();
    let (url, mut settings) = (connect.urls()[0].to_string(), login(&cluster));
    let router = Router::new().route("/connectors", post(async || "{}").get(async || "{}"));
    tokio::spawn(connect.serve(Service::new("connect", router), std::future::pending()));
    settings.push(("ksql.connect.url", &url));
    let (_server, nobody) = cluster.server("a", &settings).await;
    let (bob, create) = (nobody.of("bob"), "CREATE SINK CONNECTOR c WITH ('a'='b');");
    let allow = |operation, kind, name: &str| {
        Acl::allow("User:bob", operation, Resource::literal(kind, name)).unwrap()
    };
    let on_cluster = |operation| allow(operation, ResourceType::Cluster, "kafka-cluster");

    bob.refused("/ksql", "LIST CONNECTORS;", 403, "DESCRIBE on the cluster").await;
    let group = allow(Operation::All, ResourceType::Group, "connect-C");
    grant(&cluster, &[group, on_cluster(Operation::Describe)]).await;
    run_once_permitted(&bob, "LIST CONNECTORS;").await;
    for sql in [create, "DROP CONNECTOR c;"] {
        bob.refused("/ksql", sql, 403, "ALTER on the cluster").await;
    }
    grant(&cluster, &[on_cluster(Operation::Alter)]).await;
    run_once_permitted(&bob, create).await;
}

#[tokio::test]
async fn a_query_waits_while_its_creator_lacks_a_permission() {
    let cluster = secured(&[]);
    // This query is stored without a creator, as those of release 0.1.1 are.
    let unchecked = [login(&cluster), vec![("authorization.enabled", "false")]].concat();
    let (server, nobody) = cluster.server("a", &unchecked).await;
    let copies = format!("{ORDERS} CREATE STREAM copies AS SELECT * FROM orders;");
    nobody.of("bob").run(&copies).await;
    server.shutdown().await;

    let (server, nobody) = cluster.server("a", &login(&cluster)).await;
    let (ada, bob) = (nobody.of("ada"), nobody.of("bob"));
    let source = [Operation::Read, Operation::Write].map(|it| bob_may(it, "orders"));
    let sink = [Operation::Create, Operation::Write].map(|it| bob_may(it, "PER_CITY"));
    grant(&cluster, &[&source[..], &sink].concat()).await;
    run_once_permitted(&bob, PER_CITY).await;
    let id = names(&bob, "queries", "id").await[0].as_str().unwrap().to_owned();
    let select = json!({"sql": "SELECT city FROM orders EMIT CHANGES;"});
    let push = bob.open("/query-stream", select).await;
    let print = bob.open("/query", json!({"ksql": "PRINT orders;"})).await;
    let mut inserts = Inserts::open(&bob, "orders").await;
    assert_eq!(inserts.send(json!({"id": 1, "city": "Ulm"})).await["status"], "ok");
    ada.expect(TOTAL, json!([[1]])).await;

    revoke(&cluster, "orders").await;
    bob.await_state(&id, "ERROR", "User:bob lacks the permission READ on the topic orders").await;
    for text in [push.rest().await, print.rest().await, inserts.next().await.to_string()] {
        assert!(text.contains(DENIED), "{text}");
    }
    let page = ada.send("GET", "/metrics", String::new()).await.1;
    assert!(page.contains(r#"headwater_sql_queries{state="ERROR"} 1"#), "{page}");
    ada.order(&["Ulm", "Kiel"]).await;
    ada.expect("SELECT COUNT(*) FROM copies;", json!([[3]])).await;
    ada.run("CREATE STREAM written (n BIGINT) WITH (kafka_topic='PER_CITY', value_format='json');")
        .await;
    ada.expect("SELECT n FROM written;", json!([[1]])).await;

    // The creator outlasts a restart, and another user's RESUME.
    ada.run(&format!("PAUSE {id}; RESUME {id};")).await;
    server.shutdown().await;
    revoke(&cluster, "PER_CITY").await;
    grant(&cluster, &source).await;
    let (_server, nobody) = cluster.server("a", &login(&cluster)).await;
    let (ada, bob) = (nobody.of("ada"), nobody.of("bob"));
    bob.await_state(&id, "ERROR", "WRITE on the topic PER_CITY").await;
    grant(&cluster, &sink).await;
    ada.expect(TOTAL, json!([[3]])).await;
    bob.await_state(&id, "RUNNING", "").await;
    cluster.admin().delete_acls(vec![AclFilter::default()]).await.remove(0).unwrap();
    bob.await_state(&id, "ERROR", DENIED).await;
    bob.run("DROP TABLE per_city;").await;
}

#[tokio::test]
async fn other_servers_and_connect_see_the_original_caller() {
    let (cluster, authority) = (secured(&[]), TestSecurity::new().mutual_tls());
    let own = authority.client_properties("server");
    let pem = |name: &str| own.iter().find(|it| it.0 == name).unwrap().1.as_str();
    let stores = [
        ("ssl.keystore.key", pem("ssl.key.pem")),
        ("ssl.keystore.certificate.chain", pem("ssl.certificate.pem")),
        ("ssl.truststore.certificates", pem("ssl.ca.pem")),
    ];
    let mut settings = [&login(&cluster)[..], &stores].concat();
    settings.extend([
        ("listeners", "https://127.0.0.1:0"),
        ("ssl.client.authentication", "REQUESTED"),
        ("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/"),
    ]);
    let http = settings.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    let http = HttpSettings::from_properties(&http.collect(), 0).unwrap();
    // This stand-in for Connect and the registry does not answer until the servers have started.
    let connect = Server::bind(http.clone()).await.unwrap();
    let mut links = Vec::new();
    for prefix in ["ksql.connect.", "ksql.schema.registry."] {
        links.push((format!("{prefix}url"), connect.urls()[0].to_string()));
        links.extend(stores.map(|(name, value)| (format!("{prefix}{name}"), value.to_owned())));
    }
    settings.extend(links.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let servers =
        futures_util::future::join_all(["a", "b", "c"].map(|it| cluster.server(it, &settings)))
            .await;

    let trust = Security::from_properties([
        ("security.protocol", "SSL"),
        ("ssl.ca.pem", pem("ssl.ca.pem")),
    ]);
    let (trust, certificate) = (trust.unwrap(), authority.client_properties("bob"));
    let certificate = Security::from_properties(certificate).unwrap();
    let by_password =
        |client: &Client, user| Client { tls: Some(trust.clone()), ..client.of(user) };
    let by_certificate =
        |client: &Client| Client { tls: Some(certificate.clone()), ..client.clone() };
    let (first, ada) = (&servers[0].1, by_password(&servers[0].1, "ada"));
    let id = ada.create(&format!("{ORDERS} {PER_CITY}")).await;
    grant(&cluster, &[bob_may(Operation::Read, "PER_CITY")]).await;
    let (cities, mut count) = (["a", "b", "c", "d", "e", "f", "g", "h"], 0);
    // A server that has written results owns a part of the table. With two owners, each server must ask another one.
    until_equal(true, async || {
        ada.order(&cities).await;
        count += cities.len();
        let mut owners = 0;
        for (_, client) in &servers {
            let ada = by_password(client, "ada");
            let text = ada.send("GET", "/headwater/1/statistics", String::new()).await.1;
            let rows = serde_json::from_str::<Json>(&text).unwrap()[&id]["rowsOut"].as_u64();
            owners += usize::from(rows > Some(0));
        }
        owners >= 2
    })
    .await;
    for (_, client) in &servers {
        for bob in [by_password(client, "bob"), by_certificate(client)] {
            bob.expect(TOTAL, json!([[count]])).await;
            let rows_in = async || {
                bob.run(&format!("EXPLAIN {id};")).await["queryDescription"]["progress"]["rowsIn"]
                    .take()
            };
            until_equal(json!(count), rows_in).await;
            bob.refused("/query", "SELECT * FROM orders;", 403, DENIED).await;
        }
    }

    const CREATE: &[Route] = &[Route::new("POST", "/connectors", "create", Need::Login)];
    let echo = async |caller: Extension<Principal>| json!({"type": caller.as_str()}).to_string();
    let service = Service::new("connect", Router::new().route("/connectors", post(echo)));
    let service = service.guarded(Authorizer::new("connect", cluster.admin(), &http), CREATE);
    tokio::spawn(connect.serve(service, std::future::pending()));
    for bob in [by_password(first, "bob"), by_certificate(first)] {
        let created = bob.run("CREATE SINK CONNECTOR c WITH ('a'='b');").await;
        assert_eq!(created["info"]["type"], "User:bob");
    }
}
