//! A web service that publishes request bodies: `POST /TOPIC` responds once the brokers have acknowledged the body. One
//! producer serves all connections, so records from many requests share batches.
//!
//! ```text
//! cargo run -p headwater-producer --example web_service -- localhost:9092 127.0.0.1:8080
//! curl -d 'an event' http://127.0.0.1:8080/events
//! curl http://127.0.0.1:8080/metrics                 # for Prometheus
//! ```
//!
//! HTTP is parsed by hand to avoid another dependency; use a framework for anything larger.

#![allow(clippy::print_stdout, reason = "a program for a terminal")]

use headwater_producer::{Disposition, Producer, ProducerConfig, Record};
use std::error::Error;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const BODY_BYTES_MAX: usize = 64 * 1024;
const HEAD_BYTES_MAX: u64 = 8 * 1024;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let bootstrap = arguments.next().unwrap_or_else(|| "localhost:9092".to_owned());
    let listen = arguments.next().unwrap_or_else(|| "127.0.0.1:8080".to_owned());
    let listener = TcpListener::bind(listen).await?;
    println!("http://{}/TOPIC", listener.local_addr()?);
    serve(&bootstrap, listener).await
}

pub(crate) async fn serve(bootstrap: &str, listener: TcpListener) -> Result<(), Box<dyn Error>> {
    let producer = Producer::new(ProducerConfig {
        linger: Duration::from_millis(2),
        // Keep the timeouts short, because an HTTP client is waiting.
        delivery_timeout: Duration::from_secs(10),
        request_timeout: Duration::from_secs(5),
        block_max: Duration::from_secs(5),
        ..ProducerConfig::new(bootstrap)
    })?;
    loop {
        let (stream, _) = listener.accept().await?;
        let producer = producer.clone();
        tokio::spawn(async move {
            // Ignore the error: a client that disconnects does not affect the others.
            let _ = answer(stream, &producer).await;
        });
    }
}

async fn answer(mut stream: TcpStream, producer: &Producer) -> std::io::Result<()> {
    let (reader, mut writer) = stream.split();
    let mut reader = BufReader::new(reader).take(HEAD_BYTES_MAX);
    let mut request = String::new();
    reader.read_line(&mut request).await?;
    let mut length = 0;
    loop {
        let mut header = String::new();
        if reader.read_line(&mut header).await? <= 2 {
            break;
        }
        if let Some((name, value)) = header.split_once(':')
            && name.eq_ignore_ascii_case("content-length")
        {
            length = value.trim().parse().unwrap_or(usize::MAX);
        }
    }
    let topic = request.strip_prefix("POST /").and_then(|rest| rest.split(' ').next());
    let (status, answer) = match topic {
        Some(_) if length > BODY_BYTES_MAX => ("413 Content Too Large", "too large".to_owned()),
        Some(topic) if !topic.is_empty() => {
            let mut body = vec![0; length];
            reader.set_limit(BODY_BYTES_MAX as u64);
            reader.read_exact(&mut body).await?;
            publish(producer, topic, &body).await
        }
        _ if request.starts_with("GET /metrics ") => ("200 OK", producer.metrics().to_string()),
        _ => ("404 Not Found", "POST /TOPIC".to_owned()),
    };
    let length = answer.len() + 1;
    let head =
        format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n");
    writer.write_all(format!("{head}{answer}\n").as_bytes()).await
}

async fn publish(producer: &Producer, topic: &str, body: &[u8]) -> (&'static str, String) {
    let outcome = match producer.send(Record::to(topic).value(body)).await {
        Ok(delivery) => delivery.await,
        Err(error) => Err(error),
    };
    match outcome {
        Ok(metadata) => (
            "201 Created",
            format!("{}-{} {:?}", metadata.topic, metadata.partition, metadata.offset),
        ),
        Err(error) if error.disposition() == Disposition::Retriable => {
            ("503 Service Unavailable", error.to_string())
        }
        Err(error) => ("400 Bad Request", error.to_string()),
    }
}
