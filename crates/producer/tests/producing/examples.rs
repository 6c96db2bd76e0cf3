//! Tests the example programs by running them and checking their results.

#[allow(dead_code, reason = "its main function")]
#[path = "../../examples/produce.rs"]
mod produce;
#[allow(dead_code, reason = "its main function")]
#[path = "../../examples/web_service.rs"]
mod web_service;

use crate::common::values;
use headwater_broker::{Broker, BrokerOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

#[tokio::test]
async fn produce_sends_a_thousand_orders() {
    let broker = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
    produce::produce(&broker.bootstrap()).await.unwrap();
    let orders = values(&broker.bootstrap(), "orders", 0, 1_000).await;
    assert_eq!(orders.first().unwrap(), r#"{"order": 1}"#);
    assert_eq!(orders.len(), 1_000);
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn the_web_service_answers_once_the_event_is_written() {
    let broker = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
    let bootstrap = broker.bootstrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let ask = async |request: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    };
    let client = async {
        let answer = ask("POST /events HTTP/1.1\r\nContent-Length: 8\r\n\r\nan event").await;
        assert!(answer.starts_with("HTTP/1.1 201 Created"), "{answer}");
        let answer = ask("GET /metrics HTTP/1.1\r\n\r\n").await;
        assert!(
            answer.contains("_record_send_total{client_id=\"headwater-producer\"} 1"),
            "{answer}"
        );
        let answer = ask("GET / HTTP/1.1\r\n\r\n").await;
        assert!(answer.starts_with("HTTP/1.1 404"), "{answer}");
    };
    tokio::select! {
        outcome = web_service::serve(&bootstrap, listener) => outcome.unwrap(),
        () = client => {}
    }
    assert_eq!(values(&bootstrap, "events", 0, 1).await, ["an event"]);
    broker.shutdown().await.unwrap();
}
