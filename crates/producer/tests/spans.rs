//! Tests the tracing spans of sent records. It needs its own binary, because `tracing` caches process-wide whether a
//! span is enabled, so other tests could interfere.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use headwater_broker::{Broker, BrokerOptions};
use headwater_producer::{Producer, ProducerConfig, Record};
use std::io::Write;
use std::sync::{Arc, Mutex};

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_span_goes_from_send_to_acknowledgement() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::DEBUG)
        .with_span_events(tracing_subscriber::fmt::format::FmtSpan::CLOSE)
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .finish();
    let _tracing = tracing::subscriber::set_default(subscriber);

    let broker = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    let delivery = producer.send(Record::to("t").value("a")).await.unwrap();
    let closed = || {
        let text = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
        text.lines().find(|line| line.contains("headwater_producer::send")).map(str::to_owned)
    };
    assert_eq!(closed(), None, "it is on its way");
    delivery.await.unwrap();
    let line = closed().unwrap();
    assert!(line.contains(r#"send{topic="t" partition=0 offset=0}"#), "{line}");
    broker.shutdown().await.unwrap();
}
