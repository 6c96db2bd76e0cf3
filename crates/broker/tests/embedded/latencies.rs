//! Tests the request latency metrics.

#![allow(clippy::expect_used, reason = "helpers of tests")]

use headwater_broker::{Broker, BrokerOptions, ServerConfig};
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::{
    AdminClient, Client, ClientConfig, Connection, ConnectionConfig, TcpTransport, parse_bootstrap,
};
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// The highest Fetch version that identifies topics by name.
const FETCHES_BY_NAME: i16 = 12;

/// Fetches `/metrics`, and returns the value of the series whose name and labels are `line`.
fn metric(broker: &Broker, line: &str) -> f64 {
    let address = broker.metrics_address().expect("it was asked for");
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .expect("sent");
    let mut page = String::new();
    stream.read_to_string(&mut page).expect("text");
    let value = page.lines().find_map(|one| one.strip_prefix(line)?.strip_prefix(' '));
    value.expect("the page has it").parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requests_total_time_includes_its_wait() {
    let config = ServerConfig::embedded().assignment("metrics.listener=127.0.0.1:0").expect("one");
    let mut options = BrokerOptions::ephemeral().expect("the settings are fixed");
    options.server = config.build().expect("settings");
    let broker = Broker::start(options).await.expect("a broker starts");
    let mut addresses = parse_bootstrap(&broker.bootstrap()).expect("an address");
    let client = Client::new(ClientConfig::new(addresses.clone()));
    let topics = [("empty".to_owned(), NewTopic::default())].into();
    AdminClient::on(client).create_topics(CreateTopics { topics, ..Default::default() }).await;

    let address = addresses.remove(0);
    let config = ConnectionConfig::default();
    let connection =
        Connection::open(&TcpTransport, &address, None, config, PATIENCE).await.expect("open");
    let partitions =
        vec![FetchPartition { partition_max_bytes: 1_000_000, ..FetchPartition::default() }];
    let fetch = FetchRequest {
        // Set `max_wait_ms` far above the remote time asserted below. On a busy machine, part of the wait is spent in
        // the handler and does not count as remote time.
        max_wait_ms: 3_000,
        min_bytes: 1,
        max_bytes: 1_000_000,
        topics: vec![FetchTopic { topic: "empty".into(), partitions, ..FetchTopic::default() }],
        ..FetchRequest::default()
    };
    connection.call(&fetch, FETCHES_BY_NAME, PATIENCE).await.expect("nothing, after a while");
    // Make another round trip, so that the broker has recorded the fetch's metrics before they are checked.
    connection.call(&ApiVersionsRequest::default(), 0, PATIENCE).await.expect("versions");

    let name = "kafka_network_requestmetrics_totaltimems";
    assert_eq!(metric(&broker, &format!("{name}_count{{request=\"Fetch\"}}")), 1.0);
    assert_eq!(metric(&broker, &format!("{name}_count{{request=\"FetchConsumer\"}}")), 1.0);
    assert!(metric(&broker, &format!("{name}_mean{{request=\"Fetch\"}}")) > 90.0);
    assert!(metric(&broker, &format!("{name}{{request=\"Fetch\",quantile=\"0.50\"}}")) > 80.0);
    let of_fetch = |name: &str, labels: &str| {
        metric(
            &broker,
            &format!("kafka_network_requestmetrics_{name}{{request=\"Fetch\"{labels}}}"),
        )
    };
    assert!(of_fetch("remotetimems_mean", "") > 90.0, "it waited for records");
    assert!(of_fetch("localtimems_mean", "") < of_fetch("totaltimems_mean", "") - 90.0);
    assert_eq!(of_fetch("requests_total", ",version=\"12\""), 1.0);
    assert_eq!(of_fetch("errors_total", ",error=\"NONE\""), 2.0, "of the answer and its partition");
    let waiting =
        "kafka_server_delayedoperationpurgatory_purgatorysize{delayedOperation=\"Fetch\"}";
    assert_eq!(metric(&broker, waiting), 0.0);
    broker.shutdown().await.expect("a clean stop");
}
