//! Tests of interceptors and metrics.

use crate::common::records;
use headwater_broker::{Broker, BrokerOptions};
use headwater_producer::{
    Draft, Header, ProduceError, Producer, ProducerConfig, ProducerInterceptor, Record,
    TraceContext, TraceHeader, Written,
};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);
const CONTEXT: TraceContext = TraceContext { trace_id: [1; 16], parent_id: [2; 8], flags: 1 };

/// Converts values to upper case, and records outcomes.
#[derive(Default)]
struct UppercaseInterceptor(Mutex<Vec<(u32, Result<i32, String>)>>);

impl ProducerInterceptor for UppercaseInterceptor {
    fn on_send(&self, record: &mut Draft<'_>) {
        let value = record.value.take().map(|value| value.to_ascii_uppercase().into());
        record.value = value;
    }

    fn on_acknowledgement(&self, records: u32, outcome: Result<&Written, &ProduceError>) {
        let outcome = outcome.map(|written| written.partition).map_err(ToString::to_string);
        self.0.lock().unwrap().push((records, outcome));
    }
}

struct PanickingInterceptor;

impl ProducerInterceptor for PanickingInterceptor {
    #[expect(clippy::panic, reason = "that is what it is for")]
    fn on_acknowledgement(&self, _records: u32, _outcome: Result<&Written, &ProduceError>) {
        panic!("it stumbles");
    }
}

#[tokio::test]
async fn a_panicking_interceptor_loses_no_record() {
    let broker = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
    let mut config = ProducerConfig::new(broker.bootstrap());
    config.block_max = Duration::MAX;
    config.interceptors = vec![Arc::new(PanickingInterceptor)];
    let producer = Producer::new(config).unwrap();
    for offset in 0..2 {
        let metadata = producer.send(Record::to("t").value("a")).await.unwrap().await.unwrap();
        assert_eq!(metadata.offset.unwrap().0, offset);
    }
    producer.flush().await;
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn interceptors_modify_records_and_receive_their_outcomes() {
    let broker = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
    let bootstrap = broker.bootstrap();
    let loud = Arc::new(UppercaseInterceptor::default());
    let mut config = ProducerConfig::new(&*bootstrap);
    config.linger = PATIENCE / 2;
    config.interceptors =
        vec![Arc::<UppercaseInterceptor>::clone(&loud), Arc::new(TraceHeader(|| Some(CONTEXT)))];
    let producer = Producer::new(config).unwrap();

    drop(producer.send(Record::to("t").value("a")).await.unwrap());
    let own = [Header { key: b"traceparent", value: Some(b"mine") }];
    drop(producer.try_send(Record::to("t").value("b").headers(&own)).unwrap());
    let nowhere = producer.send(Record::to("t").value("c").partition(7)).await.unwrap_err();
    producer.flush().await;
    let outcomes = loud.0.lock().unwrap().clone();
    assert_eq!(outcomes, [(1, Err(nowhere.to_string())), (2, Ok(0))]);

    let records = records(&bootstrap, "t", 0, 2).await;
    assert_eq!(records[0].value.as_deref(), Some(&b"A"[..]));
    assert_eq!(records[1].value.as_deref(), Some(&b"B"[..]));
    let traces: Vec<_> =
        records.iter().map(|record| record.headers().next().unwrap().value.unwrap()).collect();
    assert_eq!(TraceContext::parse(traces[0]), Some(CONTEXT));
    assert_eq!(traces[1], b"mine", "what the program says itself counts");

    let metrics = producer.metrics();
    assert_eq!(metrics.get("record-send-total"), Some(2.0));
    assert!(metrics.get("request-latency-avg") > Some(0.0));
    assert!(metrics.get("request-latency-max") >= metrics.get("request-latency-avg"));
    assert!(metrics.get("record-queue-time-max") >= metrics.get("record-queue-time-avg"));
    assert_eq!(metrics.get("batch-total"), Some(1.0));
    assert_eq!(metrics.get("record-error-total"), Some(0.0), "the third one was not taken");
    assert_eq!(metrics.get("buffer-available-bytes"), metrics.get("buffer-total-bytes"));
    let line =
        r#"kafka_producer_producer_metrics_record_send_total{client_id="headwater-producer"} 2"#;
    assert!(metrics.to_string().contains(line), "{metrics}");
    broker.shutdown().await.unwrap();
}
