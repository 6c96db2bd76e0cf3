//! A table that lacks rows, or that keeps deleted ones.

use crate::support::*;
use axum::Router;
use axum::routing::get;
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, CreateTopics, DeleteRecords,
    DescribeConfigs, NewTopic, PartitionKey,
};
use headwater_harness::wait::until_equal;
use headwater_http::{HttpSettings, Server, Service};
use headwater_producer::Record;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const TABLE: &str = "CREATE TABLE t (id STRING PRIMARY KEY, n INT, paid TIMESTAMP) \
                     WITH (kafka_topic='t', value_format='json');";
const COUNT: &str =
    "CREATE MATERIALIZED VIEW a WITH (kafka_topic='a') AS SELECT COUNT(*) AS n FROM t;";

/// The topic `t` has the brokers' retention.
async fn cluster_with_topic() -> Cluster {
    let (cluster, topics) = (Cluster::start(), [("t".to_owned(), NewTopic::default())].into());
    let created =
        cluster.admin().create_topics(CreateTopics { topics, ..Default::default() }).await;
    assert!(created.values().all(Result::is_ok));
    cluster
}

async fn write(cluster: &Cluster, key: &str, value: Option<&str>) {
    let (key, value) = (Some(key.as_bytes()), value.map(str::as_bytes));
    cluster.write(Record { key, value, ..Record::to("t") }).await;
}

async fn warnings(client: &Client, statements: &str) -> String {
    client.run(statements).await["warnings"].to_string()
}

async fn status(client: &Client, id: &str) -> String {
    client.run(&format!("EXPLAIN {id};")).await["queryDescription"]["warnings"].to_string()
}

#[tokio::test]
async fn a_query_on_a_table_that_has_lost_rows_says_so_before_it_deletes_results() {
    let cluster = cluster_with_topic().await;
    let (_server, client) = cluster.server("a", &[]).await;
    write(&cluster, "x", Some("{}")).await;
    let advice = warnings(&client, TABLE).await;
    assert!(
        advice.contains("--topic t --set retention.ms=-1 --set retention.bytes=-1"),
        "{advice}"
    );
    assert!(!advice.contains("compact"), "{advice}");
    let own = "CREATE TABLE own (id INT PRIMARY KEY, n INT) WITH (kafka_topic='own', format='json', partitions=1);";
    assert_eq!(warnings(&client, own).await, "[]");
    let id = client.create(COUNT).await;
    client.expect("SELECT n FROM a;", json!([[1]])).await;
    assert_eq!(status(&client, &id).await, "[]");

    let before = [(PartitionKey::new("t", 0), None)].into();
    let deleted = cluster.admin().delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
    assert!(deleted.values().all(Result::is_ok));
    let lost = "'t' has lost its oldest records";
    let created = client.run("CREATE TABLE b AS SELECT n, COUNT(*) AS c FROM t GROUP BY n;").await;
    assert!(created["warnings"].to_string().contains(lost), "{created}");
    assert!(
        status(&client, created["commandStatus"]["queryId"].as_str().unwrap()).await.contains(lost)
    );

    client.refused("/ksql", &format!("RESET QUERY {id};"), 400, &format!("{id} FORCE")).await;
    write(&cluster, "y", Some("{}")).await;
    client.expect("SELECT n FROM a;", json!([[2]])).await;
    assert!(warnings(&client, &format!("RESET QUERY {id} FORCE;")).await.contains(lost));
    client.expect("SELECT n FROM a;", json!([[1]])).await;
    assert!(status(&client, &id).await.contains(lost));

    let operation = ConfigOperation::Set("-1".to_owned());
    let change = ConfigChange { name: "retention.ms".to_owned(), operation };
    let resources = [(ConfigResource::topic("t"), vec![change])].into();
    let altered =
        cluster.admin().alter_configs(AlterConfigs { resources, validate_only: false }).await;
    assert!(altered.values().all(Result::is_ok));
    let reset = format!("RESET QUERY {id};");
    until_equal(true, async || client.post("/ksql", &reset).await.0 == 200).await;
    assert!(status(&client, &id).await.contains("unless it has done so since"));
}

#[tokio::test]
async fn a_script_asks_connect_once_about_tombstones() {
    let dropping = json!({"c": {"status": {"tasks": [{"details": {"drops_tombstones": true}}]}}});
    for (answer, warnings_count) in [(dropping, 2), (json!("no list"), 0)] {
        let (cluster, calls) = (cluster_with_topic().await, Arc::new(AtomicUsize::new(0)));
        let listeners = [("listeners".to_owned(), "http://127.0.0.1:0".to_owned())];
        let http = HttpSettings::from_properties(&listeners.into(), 0).unwrap();
        let (connect, counted) = (Server::bind(http).await.unwrap(), Arc::clone(&calls));
        let list = async move || {
            counted.fetch_add(1, Relaxed);
            answer.to_string()
        };
        let topics = get(async || r#"{"c":{"topics":["t"]}}"#);
        let router =
            Router::new().route("/connectors", get(list)).route("/connectors/c/topics", topics);
        let url = connect.urls()[0].to_string();
        tokio::spawn(connect.serve(Service::new("connect", router), std::future::pending()));
        let (_server, client) = cluster.server("a", &[("ksql.connect.url", &url)]).await;
        let script = format!("{TABLE} {}", TABLE.replace("TABLE t", "TABLE u"));
        let (_, text) = client.post("/ksql", &script).await;
        assert_eq!(text.matches("keeps deleted rows").count(), warnings_count, "{text}");
        assert_eq!(calls.load(Relaxed), 1);
    }
}

#[tokio::test]
async fn a_view_on_a_topic_with_older_rows_has_a_warning_until_its_reset() {
    let cluster = cluster_with_topic().await;
    let (_server, client) = cluster.server("a", &[]).await;
    write(&cluster, "x", Some("{}")).await;
    client.run(&format!("{TABLE} {COUNT}")).await;
    client.expect("SELECT n FROM a;", json!([[1]])).await;
    let created = client.run(&format!("DROP TABLE a; {COUNT}")).await;
    let id = created["commandStatus"]["queryId"].as_str().unwrap();
    let reset = format!("RESET QUERY {id}");
    assert!(created["warnings"].to_string().contains(&reset), "{created}");
    assert!(status(&client, id).await.contains(&reset));
    assert_eq!(warnings(&client, &format!("{reset};")).await, "[]");
    assert_eq!(status(&client, id).await, "[]");
}

#[tokio::test]
async fn a_delete_without_a_tombstone_gives_a_warning_and_infinity_does_not() {
    let cluster = cluster_with_topic().await;
    let (_server, client) = cluster.server("a", &[]).await;
    let late = format!("{TABLE} {}", COUNT.replace(';', " WHERE paid > '9000-01-01';"));
    let (id, deleted) = (client.create(&late).await, Some(r#"{"n":1,"__deleted":"true"}"#));
    write(&cluster, "x", deleted).await;
    write(&cluster, "x", None).await;
    write(&cluster, "y", Some(r#"{"paid":"-infinity","other":"true"}"#)).await;
    write(&cluster, "z", Some(r#"{"paid":"infinity"}"#)).await;
    client.expect("SELECT n FROM a;", json!([[1]])).await;
    assert_eq!(status(&client, &id).await, "[]");
    write(&cluster, "y", deleted).await;
    write(&cluster, "z", deleted).await;
    until_equal(true, async || status(&client, &id).await.contains("keeps deleted rows")).await;
}

#[tokio::test]
async fn the_results_of_a_window_stay_from_their_arrival_unless_the_user_sets_their_retention() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(ORDERS).await;
    for (topic, more, expected) in
        [("a", "", ["true", "172800000"]), ("b", ", retention_ms=5000", ["false", "5000"])]
    {
        let sql = format!(
            "CREATE TABLE {topic} WITH (kafka_topic='{topic}'{more}) AS SELECT city, COUNT(*) AS n FROM orders \
             WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 2 DAYS) GROUP BY city;"
        );
        client.run(&sql).await;
        let names = ["headwater.retention.from.arrival", "retention.ms"];
        let resources = [(ConfigResource::topic(topic), None)].into();
        let described = cluster
            .admin()
            .describe_configs(DescribeConfigs { resources, ..Default::default() })
            .await;
        let entries = described.into_values().next().unwrap().unwrap();
        let value =
            |name| entries.iter().find(|it| it.name == name).unwrap().value.clone().unwrap();
        assert_eq!(names.map(value), expected);
    }
}
