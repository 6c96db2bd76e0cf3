//! The contents of the processing log, and the replicas and rules of the server's own topics.

use crate::support::*;
use headwater_broker::testing::{TestBroker, TestCluster};
use headwater_client::AdminClient;
use headwater_producer::Record;
use headwater_sql::SqlConfig;
use serde_json::json;

#[tokio::test]
async fn the_log_has_the_bad_record_only_if_a_setting_asks_for_it() {
    let with_rows = [("ksql.logging.processing.rows.include", "true")];
    for (settings, record) in [(&with_rows[..], json!("e3Rvcm4=")), (&[][..], json!(null))] {
        let cluster = Cluster::start();
        let (_server, client) = cluster.server("a", settings).await;
        client.run(ORDERS).await;
        cluster.write(Record::to("orders").value("{torn")).await;
        client.expect("SELECT * FROM orders;", json!([])).await;
        let error = "message->deserializationError";
        let log = format!(
            "SELECT {error}->target, {error}->recordB64, ARRAY_LENGTH({error}->cause) \
             FROM ksql_processing_log LIMIT 1;"
        );
        client.expect(&log, json!([["value", record, 1]])).await;
    }
}

#[tokio::test]
async fn the_log_and_a_changelog_wait_for_their_configured_replicas() {
    let (mut cluster, folder) = (TestCluster::start_with(1, QUICK), tempfile::tempdir().unwrap());
    let bootstrap = ("bootstrap.servers", cluster.bootstrap());
    let settings = [
        (bootstrap.0, bootstrap.1.as_str()),
        ("listeners", "http://127.0.0.1:0"),
        ("ksql.streams.state.dir", folder.path().to_str().unwrap()),
        ("ksql.internal.topic.replicas", "1"),
        ("ksql.streams.replication.factor", "2"),
        ("ksql.logging.processing.topic.replication.factor", "2"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let (_server, client) = start(SqlConfig::from_properties(settings.into()).unwrap()).await;
    client.run(ORDERS).await;
    client.run("CREATE TABLE counts AS SELECT id, COUNT(*) AS n FROM orders GROUP BY id;").await;
    client.order(&["Ulm"]).await;
    client.expect("SELECT id FROM orders WHERE 1 / id > 0;", json!([])).await;

    cluster.add_broker();
    client.expect("SELECT logger FROM ksql_processing_log;", json!([["processing.pull"]])).await;
    client.expect("SELECT n FROM counts;", json!([[1]])).await;
    let topics = AdminClient::from_properties([bootstrap]).unwrap().list_topics().await.unwrap();
    for end in ["processing_log", "-changelog"] {
        let topic = topics.iter().find(|topic| topic.name.ends_with(end)).unwrap();
        assert_eq!(topic.replication_factor, 2, "{}", topic.name);
    }
}

#[tokio::test]
async fn a_rule_refuses_a_statement_and_fails_no_query_or_log_later() {
    let rules =
        "*:retention.ms=..2592000000,default_*:retention.ms=..60000,default_*:partitions=2..";
    let settings = QUICK.into_iter().chain([("topic.rules", rules)]);
    let cluster = Cluster::on(TestBroker::start_with(settings), Vec::new());
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(ORDERS).await;
    let regrouped = "CREATE TABLE cities AS SELECT city, COUNT(*) AS n FROM orders GROUP BY city;";
    client.refused("/ksql", regrouped, 400, "the rule '*:retention.ms=..2592000000'").await;
    assert_eq!(cluster.topics("CITIES").await, [""; 0]);

    client.order(&["Ulm"]).await;
    client.expect("SELECT id FROM orders WHERE 1 / id > 0;", json!([])).await;
    client.expect("SELECT logger FROM ksql_processing_log;", json!([["processing.pull"]])).await;
}

#[tokio::test]
async fn the_result_of_a_query_grows_with_the_cluster() {
    let (mut cluster, folder) = (TestCluster::start_with(1, QUICK), tempfile::tempdir().unwrap());
    let bootstrap = ("bootstrap.servers".to_owned(), cluster.bootstrap());
    let own = [
        ("listeners", "http://127.0.0.1:0"),
        ("ksql.streams.state.dir", folder.path().to_str().unwrap()),
    ];
    let own = own.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let settings = own.into_iter().chain([bootstrap.clone()]).collect();
    let (_server, client) = start(SqlConfig::from_properties(settings).unwrap()).await;
    client.run(ORDERS).await;
    client.run("CREATE STREAM copy AS SELECT * FROM orders;").await;
    cluster.add_broker();
    let admin = AdminClient::from_properties([bootstrap]).unwrap();
    let replicas = async || {
        let topics = admin.list_topics().await.unwrap();
        topics.iter().find(|topic| topic.name == "COPY").map(|topic| topic.replication_factor)
    };
    headwater_harness::wait::until_equal(Some(2), replicas).await;
}
