//! Queries whose sources gain partitions, and `RESET QUERY`.

use crate::support::*;
use headwater_client::admin::{CreatePartitions, MorePartitions};
use headwater_harness::wait::until_equal;
use headwater_producer::{Record, TransactionalProducer};
use serde_json::json;

const CITIES: &str = "SELECT * FROM per_city ORDER BY city;";
/// It shows what a consumer of the table's topic has.
const COPY: &str = "CREATE TABLE copied AS SELECT * FROM per_city;";
const COPIED: &str = "SELECT * FROM copied ORDER BY city;";

async fn grow_orders(cluster: &Cluster) {
    let topics = [("orders".to_owned(), MorePartitions { total: 6, assignment: None })].into();
    let call = CreatePartitions { topics, ..Default::default() };
    cluster.admin().create_partitions(call).await.into_values().for_each(Result::unwrap);
}

/// Writes an order with the id 0.
async fn order_in(cluster: &Cluster, partition: i32, city: &str) {
    let value = json!({"city": city}).to_string();
    let (key, value) = (Some(&[0; 8][..]), Some(value.as_bytes()));
    cluster.write(Record { partition: Some(partition), key, value, ..Record::to("orders") }).await;
}

async fn count_across_added_partitions(protocol: &str) {
    let (cluster, settings) = (Cluster::start(), [("ksql.streams.group.protocol", protocol)]);
    let (first, client) = cluster.server("a", &settings).await;
    let (second, _) = cluster.server("b", &settings).await;
    client.run(&format!("{ORDERS} {PER_CITY}")).await;
    order_in(&cluster, 0, "Ulm").await;
    client.expect(CITIES, json!([["Ulm", 1]])).await;
    grow_orders(&cluster).await;
    order_in(&cluster, 5, "Ulm").await;
    client.expect(CITIES, json!([["Ulm", 2]])).await;
    tokio::join!(first.shutdown(), second.shutdown());
    order_in(&cluster, 4, "Kiel").await;
    let (_server, client) = cluster.server("a", &settings).await;
    client.expect(CITIES, json!([["Kiel", 1], ["Ulm", 2]])).await;
}

#[tokio::test]
async fn a_query_in_a_streams_group_survives_added_partitions() {
    count_across_added_partitions("streams").await;
}

#[tokio::test]
async fn a_query_in_a_classic_group_survives_added_partitions() {
    count_across_added_partitions("classic").await;
}

#[tokio::test]
async fn a_push_query_reads_added_partitions() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(ORDERS).await;
    let sql = json!({"sql": "SELECT city FROM orders EMIT CHANGES LIMIT 2;"});
    let mut answer = client.open("/query-stream", sql).await;
    answer.json().await;
    order_in(&cluster, 0, "Ulm").await;
    assert_eq!(answer.json().await, json!(["Ulm"]));
    grow_orders(&cluster).await;
    order_in(&cluster, 5, "Kiel").await;
    assert_eq!(answer.json().await, json!(["Kiel"]));
}

#[tokio::test]
async fn a_reset_at_resume_spares_the_rows_of_a_later_query() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let id = client.create(&format!("{ORDERS} {PER_CITY}")).await;
    client.run(&format!("PAUSE {id}; RESET QUERY {id};")).await;
    client.run(&PER_CITY.replace("per_city", "other WITH (kafka_topic='PER_CITY')")).await;
    client.run(&format!("RESUME {id};")).await;
    client.await_state(&id, "ERROR", "would delete the rows").await;
}

#[tokio::test]
async fn a_reset_brings_together_the_keys_that_added_partitions_have_split() {
    split_keys(&[("ksql.query.repartition.sources", "false")]).await;
}

#[tokio::test]
async fn added_partitions_split_no_key_of_a_repartitioned_source() {
    split_keys(&[]).await;
}

/// With settings, the queries read their sources in place.
async fn split_keys(settings: &[(&str, &str)]) {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", settings).await;
    client.run(ORDERS).await;
    let names = "CREATE TABLE names (id BIGINT PRIMARY KEY, name STRING) \
                 WITH (kafka_topic='names', value_format='json', partitions=4);";
    client.run(&format!("{names} INSERT INTO names VALUES (0, 'Ada');")).await;
    let mut ids = Vec::new();
    for sql in [
        "CREATE TABLE per_id AS SELECT id, COUNT(*) AS n FROM orders GROUP BY id;",
        "CREATE SOURCE TABLE newest (id BIGINT PRIMARY KEY, city STRING) \
         WITH (kafka_topic='orders', value_format='json');",
        "CREATE TABLE named AS SELECT o.id, city, name FROM newest o JOIN names n ON o.id = n.id;",
    ] {
        ids.push(client.create(sql).await);
    }
    client.order(&["Ulm"]).await;
    client.expect("SELECT * FROM per_id;", json!([[0, 1]])).await;
    client.expect("SELECT * FROM newest;", json!([[0, "Ulm"]])).await;
    client.expect("SELECT * FROM named;", json!([[0, "Ulm", "Ada"]])).await;
    grow_orders(&cluster).await;
    order_in(&cluster, 5, "Kiel").await;
    for id in ids.iter().filter(|_| !settings.is_empty()) {
        client.await_state(id, "ERROR", &format!("RESET QUERY {id}")).await;
        client.run(&format!("RESET QUERY {id};")).await;
    }
    client.expect("SELECT * FROM per_id;", json!([[0, 2]])).await;
    client.expect("SELECT * FROM newest;", json!([[0, "Kiel"]])).await;
    client.expect("SELECT * FROM named;", json!([[0, "Kiel", "Ada"]])).await;
}

#[tokio::test]
async fn other_servers_finish_a_reset_and_leave_no_stale_row() {
    let cluster = Cluster::start();
    let (server, client) = cluster.server("a", &[]).await;
    client.run(ORDERS).await;
    client.order(&["Kiel"]).await;
    let id = client.create(PER_CITY).await;
    client.run(COPY).await;
    client.order(&["Ulm", "Kiel"]).await;
    client.expect(COPIED, json!([["Kiel", 1], ["Ulm", 1]])).await;
    let old_changelog = cluster.topics("groups-changelog").await.pop().unwrap();
    // An open transaction holds the reset up, and adds a row when it commits.
    let own = [("transactional.id", "late"), ("transaction.timeout.ms", "600000")];
    let properties = cluster.properties.iter().map(|it| (&*it.0, &*it.1)).chain(own);
    let mut producer = TransactionalProducer::from_properties(properties).await.unwrap();
    let transaction = producer.begin();
    let row = Record { key: Some(b"Jena"), value: Some(br#"{"N":7}"#), ..Record::to("PER_CITY") };
    transaction.send(row).await.unwrap().await.unwrap();
    let narrow = PER_CITY.replace("TABLE", "OR REPLACE TABLE");
    client.run(&narrow.replace("GROUP", "WHERE city <> 'Ulm' GROUP")).await;
    client.run(&format!("RESET QUERY {id}; RESET QUERY {id};")).await;
    server.shutdown().await;

    let (_second, client) = cluster.server("b", &[]).await;
    let _third = cluster.server("c", &[]).await;
    transaction.commit().await.unwrap();
    client.expect(CITIES, json!([["Kiel", 2]])).await;
    client.expect(COPIED, json!([["Kiel", 2]])).await;
    until_equal(0, async || cluster.topics(&old_changelog).await.len()).await;
}

#[tokio::test]
async fn a_reset_appends_to_a_stream_and_restores_a_deleted_sink() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let id = client.create(&format!("{ORDERS} CREATE STREAM seen AS SELECT * FROM orders;")).await;
    client.order(&["Ulm"]).await;
    let seen = "SELECT city FROM seen;";
    client.expect(seen, json!([["Ulm"]])).await;
    client.run(&format!("RESET QUERY {id};")).await;
    client.expect(seen, json!([["Ulm"], ["Ulm"]])).await;
    client.run(&format!("PAUSE {id};")).await;
    cluster.delete("SEEN").await;
    until_equal(false, async || cluster.topics("SEEN").await.contains(&"SEEN".to_owned())).await;
    client.run(&format!("RESET QUERY {id}; RESUME {id};")).await;
    client.expect(seen, json!([["Ulm"]])).await;
}

#[tokio::test]
async fn a_query_of_a_new_catalogue_does_not_inherit_old_state() {
    let cluster = Cluster::start();
    let settings = [("ksql.logging.processing.stream.auto.create", "false")];
    let script = format!("SET 'auto.offset.reset'='earliest'; {ORDERS} {PER_CITY}");
    let (server, client) = cluster.server("a", &settings).await;
    let id = client.create(&script.replace("COUNT(*)", "SUM(id + 100)")).await;
    client.order(&["Ulm"]).await;
    client.expect(CITIES, json!([["Ulm", 100]])).await;
    server.shutdown().await;
    cluster.delete_protected("_headwater-sql-default__catalog").await;
    until_equal(0, async || cluster.topics("_catalog").await.len()).await;
    let (_server, client) = cluster.server("a", &settings).await;
    assert_eq!(client.create(&script).await, id);
    client.expect(CITIES, json!([["Ulm", 1]])).await;
}
