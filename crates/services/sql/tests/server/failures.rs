//! Bad rows, deleted topics, damaged records and an absent registry.

use crate::support::*;
use headwater_producer::Record;
use headwater_registry::{Registry, RegistryConfig};
use serde_json::json;

#[tokio::test]
async fn a_bad_row_goes_to_the_log_and_a_deleted_topic_stops_only_its_query() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(&format!("{ORDERS} CREATE STREAM notes (t STRING) WITH (kafka_topic='notes', value_format='json', partitions=1);")).await;
    let counts = client.create(PER_CITY).await;
    let of_source = client.create("CREATE STREAM copies AS SELECT * FROM notes;").await;
    let of_sink = client.create("CREATE STREAM cities AS SELECT id, city FROM orders;").await;
    cluster.write(Record::to("notes").value("{torn")).await;
    let log =
        "SELECT logger, message->deserializationError->`topic` FROM ksql_processing_log LIMIT 1;";
    client.expect(log, json!([[format!("processing.{of_source}"), "notes"]])).await;
    client.order(&["Ulm"]).await;
    client.expect("SELECT city FROM cities;", json!([["Ulm"]])).await;

    tokio::join!(cluster.delete("notes"), cluster.delete("CITIES"));
    client.await_state(&of_source, "ERROR", "notes").await;
    client.await_state(&of_sink, "ERROR", "CITIES").await;
    client.order(&["Ulm"]).await;
    client.expect("SELECT * FROM per_city;", json!([["Ulm", 2]])).await;
    client.await_state(&counts, "RUNNING", "").await;

    client.run("CREATE STREAM again (t STRING) WITH (kafka_topic='notes', value_format='json', partitions=1); INSERT INTO again VALUES ('back');").await;
    client.expect("SELECT * FROM copies;", json!([["back"]])).await;
}

#[tokio::test]
async fn a_damaged_record_breaks_only_its_object() {
    let cluster = Cluster::start();
    let (server, client) = cluster.server("a", &[]).await;
    client.run(&format!("{ORDERS} {PER_CITY}")).await;
    let id = client.create("CREATE STREAM copies AS SELECT * FROM orders;").await;
    server.shutdown().await;
    for key in ["source/COPIES", &format!("run/{id}"), "unknown"] {
        cluster.write(Record::to("_headwater-sql-default__catalog").key(key).value("{")).await;
    }
    let (_server, client) = cluster.server("a", &[]).await;
    client.refused("/ksql", "DESCRIBE copies;", 400, "cannot be read").await;
    client.await_state(&id, "ERROR", "damaged").await;
    client.order(&["Ulm"]).await;
    client.expect("SELECT * FROM per_city;", json!([["Ulm", 1]])).await;
    client.run(&format!("TERMINATE {id}; DROP STREAM copies;")).await;
}

#[tokio::test]
async fn a_query_skips_no_row_while_the_registry_refuses_it() {
    let cluster = Cluster::start();
    let users = cluster.folder.path().join("users");
    std::fs::write(&users, "writer: one").unwrap();
    let settings = [
        ("kafkastore.bootstrap.servers", &*cluster.properties[0].1),
        ("listeners", "http://127.0.0.1:0"),
        ("authentication.users.file", users.to_str().unwrap()),
        ("kafkastore.timeout.ms", "60000"),
        ("kafkagroup.session.timeout.ms", "60000"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let registry =
        Registry::start(RegistryConfig::from_properties(settings.into()).unwrap()).await.unwrap();
    let url = registry.url();
    let login = |it| {
        [("ksql.schema.registry.url", &*url), ("ksql.schema.registry.basic.auth.user.info", it)]
    };
    let (server, client) = cluster.server("a", &login("writer:one")).await;
    client.run(&ORDERS.replace("json", "avro")).await;
    let id = client
        .create("CREATE STREAM copies WITH (value_format='json') AS SELECT * FROM orders;")
        .await;
    client.run(&format!("PAUSE {id}; ASSERT SCHEMA SUBJECT 'orders-value';")).await;
    client.order(&["Ulm"]).await;
    server.shutdown().await;

    let (_server, client) = cluster.server("a", &login("reader:two")).await;
    client.run(&format!("RESUME {id};")).await;
    client.await_state(&id, "ERROR", "Unauthorized").await;
    std::fs::write(&users, "reader: two, a-role").unwrap();
    client.expect("SELECT city FROM copies;", json!([["Ulm"]])).await;
    client.run("DROP STREAM copies; DROP STREAM orders DELETE TOPIC; ASSERT NOT EXISTS SCHEMA SUBJECT 'orders-value';").await;
}
