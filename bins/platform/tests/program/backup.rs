//! Backs a platform up and restores it with the commands of docs/operating/backup.md.
//!
//! A connector reads a file whose line `n` gives the amount 2ⁿ to customer `n % 2`. So a sum shows each lost or doubled line.

#![cfg(all(feature = "postgres-source", feature = "jdbc-sink", feature = "s3-sink"))]

use crate::old_data::support::*;
use crate::support::{Running, ask};
use headwater_consumer::client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_consumer::client::admin::ScramHash;
use headwater_consumer::{AdminClient, AdminError};
use headwater_harness::wait::until_equal;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Command;

const PAGE: &str = include_str!("../../../../docs/operating/backup.md");
const ID_MIN: i64 = 1_000_000;

/// The open listener is a super user's. The timeouts outlast the stalls of a busy machine.
const NODE: &str = "--without rest,console --registry-listen 0 --connect-listen 0 --sql-listen 0 \
    --set listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0 \
    --set sasl.enabled.mechanisms=SCRAM-SHA-256 --set super.users=User:ANONYMOUS \
    --set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
    --connect-set file.connectors.allowed.paths=. --connect-set exactly.once.source.support=enabled \
    --connect-set session.timeout.ms=60000 --connect-set offset.flush.timeout.ms=60000 \
    --connect-set task.shutdown.graceful.timeout.ms=100000 \
    --sql-set ksql.streams.auto.offset.reset=earliest --sql-set ksql.streams.transaction.timeout.ms=120000";

const QUERY: &str = "
    CREATE STREAM orders (customer INT, amount BIGINT) WITH (kafka_topic='orders', partitions=1, value_format='JSON');
    CREATE TABLE totals AS SELECT customer, SUM(amount) AS total FROM orders GROUP BY customer;";

#[tokio::test(flavor = "multi_thread")]
async fn everything_continues_from_the_moment_of_the_backup() {
    let platform = Platform::empty();
    let mut node = start(&platform, 0, "");
    let early = register(&mut node, "early", "int");
    add_user(&mut node, "alice").await;
    call(&node.sql(), "POST /ksql", json!({"ksql": QUERY}));
    let source = json!({
        "connector.class": "FileStreamSource", "file": "in", "topic": "orders",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    });
    call(&node.connect(), "PUT /connectors/in/config", source);
    await_totals(&mut node, 0, 0).await;
    stop(node);
    follow(&platform, "Back up");

    let mut node = start(&platform, 1, "");
    let late = register(&mut node, "late", "long");
    add_user(&mut node, "bob").await;
    let insert = "INSERT INTO orders (customer, amount) VALUES (0, -1000);";
    call(&node.sql(), "POST /ksql", json!({"ksql": insert}));
    await_totals(&mut node, 1, -1000).await;
    stop(node);
    follow(&platform, "Restore the cluster");

    // The connector reads the lines of round 1 again, and the inserted row is gone.
    let mut node = start(&platform, 2, &format!("--set registry.schema.id.min={ID_MIN}"));
    await_totals(&mut node, 2, 0).await;
    let registry = node.registry();
    assert_eq!(get(&registry, "/subjects/early/versions/1")["id"], early);
    assert!(register(&mut node, "new", "string") >= ID_MIN);
    assert_eq!(ask(&registry, &format!("GET /schemas/ids/{late}"), "", "").0, 404);
    assert_eq!(topics_of(&mut node, "alice").await.unwrap(), ["orders"]);
    let error = topics_of(&mut node, "bob").await.unwrap_err();
    assert!(matches!(&error, AdminError::Call(it) if it.is_authentication()), "{error}");
    assert_eq!(admin(&mut node).describe_acls(AclFilter::default()).await.unwrap(), [acl("alice")]);
    stop(node);
}

/// Runs the commands of a section that work on files.
fn follow(platform: &Platform, heading: &str) {
    let section = PAGE.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let commands =
        section.lines().filter(|line| line.starts_with("cp ") || line.starts_with("mv "));
    let script = commands.collect::<Vec<_>>().join("\n");
    let script =
        script.replace("/var/lib/headwater", "data").replace("/backup/headwater", "backup");
    assert!(!script.is_empty() && !script.contains('/'), "{script}");
    output(Command::new("sh").args(["-ec", &script]).current_dir(platform.path(".")));
}

fn start(platform: &Platform, round: i64, options: &str) -> Running {
    let line = |n| format!("{}\n", json!({"CUSTOMER": n % 2, "AMOUNT": 1_i64 << n}));
    std::fs::write(platform.path("in"), input_through(round).map(line).collect::<String>())
        .unwrap();
    platform.start(&format!("{NODE} {options}"))
}

/// Waits until the table and a computation from the topic equal the sums of the file. Customer 0 also has `inserted`.
async fn await_totals(node: &mut Running, round: i64, inserted: i64) {
    let (broker, worker, sql) = (node.broker(), node.connect(), node.sql());
    let of_file = sums(input_through(round).map(|n| (n % 2, 1 << n)).chain([(0, inserted)]));
    let of_topic = async || {
        assert_no_connector_failed(&worker);
        sums(records(&broker, "orders").await.iter().map(|record| {
            let order: Value = serde_json::from_slice(record.value().unwrap()).unwrap();
            (order["CUSTOMER"].as_i64().unwrap(), order["AMOUNT"].as_i64().unwrap())
        }))
    };
    until_equal(of_file.clone(), of_topic).await;
    let query = json!({"sql": "SELECT * FROM totals;"}).to_string();
    let of_table = async || {
        let (_, text) = ask(&sql, "POST /query-stream", "", &query);
        sums(text.lines().filter_map(|row| serde_json::from_str(row).ok()))
    };
    until_equal(of_file, of_table).await;
}

fn sums(amounts: impl Iterator<Item = (i64, i64)>) -> BTreeMap<i64, i64> {
    let mut sums = BTreeMap::new();
    amounts.for_each(|(customer, amount)| *sums.entry(customer).or_default() += amount);
    sums
}

/// Gives the schema's id.
fn register(node: &mut Running, subject: &str, kind: &str) -> i64 {
    let schema = json!({"schema": format!("\"{kind}\"")});
    call(&node.registry(), &format!("POST /subjects/{subject}/versions"), schema)["id"]
        .as_i64()
        .unwrap()
}

fn admin(node: &mut Running) -> AdminClient {
    AdminClient::from_properties([("bootstrap.servers", node.broker())]).unwrap()
}

fn acl(user: &str) -> Acl {
    let orders = Resource::literal(ResourceType::Topic, "orders");
    Acl::allow(&format!("User:{user}"), Operation::Read, orders).unwrap()
}

async fn add_user(node: &mut Running, user: &str) {
    let admin = admin(node);
    admin.set_scram_password(user, ScramHash::Sha256, "secret", 4096).await.unwrap();
    admin.create_acls(vec![acl(user)]).await.into_iter().for_each(Result::unwrap);
}

async fn topics_of(node: &mut Running, user: &str) -> Result<Vec<String>, AdminError> {
    let client = AdminClient::from_properties([
        ("bootstrap.servers", &*node.after("listens on  SASL_PLAINTEXT://")),
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "SCRAM-SHA-256"),
        ("sasl.username", user),
        ("sasl.password", "secret"),
    ]);
    Ok(client.unwrap().list_topics().await?.into_iter().map(|topic| topic.name).collect())
}
