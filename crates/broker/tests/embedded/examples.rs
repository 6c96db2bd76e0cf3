//! Tests of the example service.

#![allow(clippy::unwrap_used, reason = "tests")]

#[allow(dead_code, reason = "its main function")]
#[path = "../../examples/axum_service.rs"]
mod axum_service;

use headwater_broker::testing::TestBroker;
use headwater_consumer::{Consumer, ConsumerConfig, StartAt};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Only a failing test reaches this timeout.
const PATIENCE: Duration = Duration::from_secs(300);

/// Runs the service during `scenario`, and then shuts it down.
async fn with_service(broker: &TestBroker, scenario: impl AsyncFnOnce(SocketAddr)) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let shutdown = scenario(listener.local_addr().unwrap());
    let service = axum_service::run(broker.bootstrap(), listener, shutdown);
    tokio::time::timeout(PATIENCE, service).await.unwrap().unwrap();
}

async fn request(service: SocketAddr, line: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(service).await.unwrap();
    let head = format!("{line} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

async fn order(service: SocketAddr, item: &str) {
    let response = request(service, "POST /orders/alice", item).await;
    assert!(response.starts_with("HTTP/1.1 202"), "{response}");
}

fn reader(broker: &TestBroker, topic: &str) -> Consumer {
    broker.create_topic(topic, 1);
    let mut consumer = Consumer::new(ConsumerConfig::new(broker.bootstrap()).unwrap()).unwrap();
    consumer.assign([((topic, 0), StartAt::Earliest)]);
    consumer
}

async fn next(reader: &mut Consumer) -> String {
    reader.poll_one().await.unwrap().value_as().unwrap()
}

#[tokio::test]
async fn orders_are_billed_once_across_a_restart() {
    let broker = TestBroker::start_fast();
    broker.create_topic("orders", 3);
    let (mut invoices, mut dead) = (reader(&broker, "invoices"), reader(&broker, "orders-dead"));

    with_service(&broker, async |service| {
        for item in ["tea", "soup", "tea"] {
            order(service, item).await;
        }
        assert_eq!(next(&mut invoices).await, "tea: 300 cents");
        assert_eq!(next(&mut dead).await, "soup");
        assert_eq!(next(&mut invoices).await, "tea: 300 cents");
        let metrics = request(service, "GET /metrics", "").await;
        assert!(metrics.contains("records_consumed_total"), "{metrics}");
    })
    .await;

    with_service(&broker, async |service| {
        order(service, "coffee").await;
        assert_eq!(next(&mut invoices).await, "coffee: 400 cents");
    })
    .await;
}

#[tokio::test]
async fn a_shutdown_finishes_the_request_in_progress() {
    let broker = TestBroker::start_fast();
    let mut orders = reader(&broker, "orders");
    let mut client = None;
    with_service(&broker, async |service| {
        let mut stream = TcpStream::connect(service).await.unwrap();
        let head = "POST /orders/bob HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\n";
        stream.write_all(head.as_bytes()).await.unwrap();
        // The interim response shows that the handler waits for the body.
        stream.read_u8().await.unwrap();
        client = Some(tokio::spawn(async move {
            stream.write_all(b"tea").await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            response
        }));
    })
    .await;
    let response = client.unwrap().await.unwrap();
    assert!(response.contains("202 Accepted"), "{response}");
    assert_eq!(next(&mut orders).await, "tea");
}
