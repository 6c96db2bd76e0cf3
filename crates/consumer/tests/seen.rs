//! Tests of the consumer's interceptors, metrics and spans, and of the blocking consumer.

#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

mod common;

use common::{broker, client, create, numbers, text, write};
use headwater_consumer::{
    Assignor, BlockingConsumer, CommittedOffset, Consumer, ConsumerConfig, ConsumerError,
    ConsumerHandle, ConsumerInterceptor, GroupProtocol, OffsetReset, RebalanceListener, Record,
    StartAt, TopicPartition,
};
use headwater_harness::wait::soon;
use headwater_producer::{Producer, ProducerConfig, TraceContext, TraceHeader};
use headwater_protocol::records::Codec;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::Write;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex};
use std::time::Duration;

fn config(bootstrap: &str, group: &str) -> ConsumerConfig {
    ConsumerConfig::new(bootstrap).unwrap().group(group).offset_reset(OffsetReset::Earliest)
}

/// An interceptor that keeps only records at even offsets, and stores the committed offsets.
#[derive(Clone, Default)]
struct Even(Arc<Mutex<Vec<(String, i64)>>>);

impl ConsumerInterceptor for Even {
    fn on_consume(&self, records: &mut Vec<Record>) {
        records.retain(|record| record.offset() % 2 == 0);
    }

    fn on_commit(&self, offsets: &BTreeMap<TopicPartition, CommittedOffset>) {
        let committed = offsets.iter().map(|(at, offset)| (at.to_string(), offset.offset));
        self.0.lock().unwrap().extend(committed);
    }
}

#[tokio::test]
async fn interceptors_and_metrics_show_what_a_consumer_does() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 1).await;
    write(&client, "t", 0, &numbers(0..5), Codec::None).await;

    let even = Even::default();
    let config = config(&broker.bootstrap(), "g").auto_commit(None).interceptor(even.clone());
    let mut consumer = Consumer::new(config).unwrap();
    let meter = consumer.meter();
    consumer.subscribe(["t"]).unwrap();
    let batch = soon(consumer.poll_batch()).await.unwrap();
    assert_eq!(batch.iter().map(text).collect::<Vec<_>>(), ["0", "2", "4"]);
    soon(consumer.commit()).await.unwrap();
    assert_eq!(*even.0.lock().unwrap(), [("t-0".to_owned(), 5)]);

    let metrics = meter.metrics();
    assert_eq!(metrics.get("records-consumed-total"), Some(5.0));
    assert_eq!(metrics.get("commit-total"), Some(1.0));
    assert_eq!(metrics.get("rebalance-total"), Some(1.0));
    assert_eq!(metrics.get("assigned-partitions"), Some(1.0));
    let lag = r#"records_lag{client_id="headwater",topic="t",partition="0"} 0"#;
    assert!(metrics.to_string().contains(lag), "{metrics}");
    soon(consumer.close()).await.unwrap();
    broker.shutdown().await.unwrap();
}

/// A rebalance listener that is not `Sync`.
struct NonSyncListener(PhantomData<Cell<u8>>);

impl RebalanceListener for NonSyncListener {}

/// A compile-time check that all futures and streams of a consumer are `Send`, even if its listener is not `Sync`.
#[tokio::test]
async fn all_consumer_futures_are_send() {
    fn may_be_spawned<T: Send>(_: T) {}
    fn may_be_shared<T: Send + Sync>(_: &T) {}
    let at = || TopicPartition::new("t", 0);
    let mut consumer = Consumer::new(ConsumerConfig::new("h:1").unwrap()).unwrap();
    consumer.on_rebalance(NonSyncListener(PhantomData));
    may_be_shared(&consumer);
    may_be_spawned(consumer.poll_batch());
    may_be_spawned(consumer.poll_one());
    may_be_spawned(consumer.records());
    may_be_spawned(consumer.records().with_acks());
    may_be_spawned(consumer.commit());
    may_be_spawned(consumer.commit_offsets([]));
    may_be_spawned(consumer.committed([at()]));
    may_be_spawned(consumer.offsets_for_times([(at(), 0)]));
    let handle = consumer.handle();
    may_be_shared(&handle);
    may_be_spawned(handle.commit());
    may_be_spawned(handle.committed([at()]));
    may_be_spawned(handle.offsets_for_times([(at(), 0)]));
    may_be_spawned(consumer.close());
    let consumer = Consumer::new(ConsumerConfig::new("h:1").unwrap()).unwrap();
    let mut typed = consumer.typed::<String, i64>();
    may_be_spawned(typed.poll_one());
    may_be_spawned(typed.poll_batch());
    let joined = tokio::spawn(async move { typed.into_inner().committed([at()]).await });
    assert_eq!(soon(joined).await.unwrap(), Err(ConsumerError::NoGroup));
}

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
async fn work_on_a_record_belongs_to_the_trace_of_its_producer() {
    let broker = broker().await;
    let context = TraceContext { trace_id: [0xab; 16], parent_id: [0xcd; 8], flags: 1 };
    let mut sending = ProducerConfig::new(broker.bootstrap());
    sending.interceptors.push(Arc::new(TraceHeader(move || Some(context))));
    let producer = Producer::new(sending).unwrap();
    let payments = producer.topic::<str, i64>("t");
    soon(soon(payments.send("k", &1)).await.unwrap()).await.unwrap();

    let mut consumer = Consumer::new(ConsumerConfig::new(&broker.bootstrap()).unwrap()).unwrap();
    consumer.assign([(("t", 0), StartAt::Ago(Duration::from_secs(3_600)))]);
    let record = soon(consumer.poll_one()).await.unwrap();
    assert_eq!(record.trace_context(), Some(context));
    assert!(record.span().is_disabled(), "nobody listens");

    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::DEBUG)
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .finish();
    tracing::subscriber::with_default(subscriber, || {
        record.span().in_scope(|| tracing::info!("working"));
    });
    let text = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    let place = r#"process{topic="t" partition=0 offset=0 trace_id=abab"#;
    assert!(text.contains(place) && text.contains("parent_id=cdcd"), "{text}");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_rejected_join_names_the_request_and_the_broker() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 1).await;
    write(&client, "t", 0, &numbers(0..1), Codec::None).await;
    let member = |assignor| {
        let mut config = config(&broker.bootstrap(), "g").group_protocol(GroupProtocol::Classic);
        config.settings.group.as_mut().unwrap().assignors = vec![assignor];
        let mut consumer = Consumer::new(config).unwrap();
        consumer.subscribe(["t"]).unwrap();
        consumer
    };
    let mut first = member(Assignor::Range);
    soon(first.poll_one()).await.unwrap();
    let error = soon(member(Assignor::Sticky).poll_one()).await.unwrap_err();
    let whom = format!("(JoinGroup, broker 1 at {})", broker.bootstrap());
    assert!(error.to_string().ends_with(&whom), "{error}");
    broker.shutdown().await.unwrap();
}

#[test]
fn a_program_without_a_runtime_reads_and_commits() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let broker = runtime.block_on(async {
        let broker = broker().await;
        let client = client(&broker.bootstrap());
        create(&client, "t", 1).await;
        write(&client, "t", 0, &numbers(0..3), Codec::None).await;
        broker
    });
    let patience = common::PATIENCE;
    let mut consumer = BlockingConsumer::new(config(&broker.bootstrap(), "g")).unwrap();
    consumer.subscribe(["t"]).unwrap();
    assert_eq!(text(&consumer.poll_one(patience).unwrap().unwrap()), "0");
    consumer.commit().unwrap();
    let at = TopicPartition::new("t", 0);
    let committed = consumer.wait(consumer.committed([at.clone()])).unwrap();
    assert_eq!(committed[&at].as_ref().unwrap().offset, 1);
    assert_eq!(consumer.poll_batch(patience).unwrap().unwrap().len(), 2);
    assert_eq!(consumer.poll_batch(Duration::from_millis(1)).unwrap(), None);
    consumer.close().unwrap();

    let mut next = BlockingConsumer::new(config(&broker.bootstrap(), "g")).unwrap();
    let committed = next.wait(next.committed([at.clone()])).unwrap();
    assert_eq!(committed[&at].as_ref().unwrap().offset, 3, "closing has committed");
    next.unsubscribe();
    runtime.block_on(broker.shutdown()).unwrap();
}

/// Creates a Tokio runtime and blocks on it, as synchronous database clients do. This panics if it is called from async
/// code.
fn wait_as_databases_do() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(tokio::task::yield_now());
}

#[derive(Clone, Default)]
struct Synchronous(Arc<Mutex<Vec<&'static str>>>);

impl Synchronous {
    fn call(&self, name: &'static str) {
        wait_as_databases_do();
        self.0.lock().unwrap().push(name);
    }
}

impl RebalanceListener for Synchronous {
    fn assigned(&mut self, _: &ConsumerHandle, _: &[TopicPartition]) {
        self.call("assigned");
    }

    fn revoked(&mut self, _: &ConsumerHandle, _: &[TopicPartition]) {
        self.call("revoked");
    }
}

impl ConsumerInterceptor for Synchronous {
    fn on_consume(&self, _: &mut Vec<Record>) {
        self.call("on_consume");
    }

    fn on_commit(&self, _: &BTreeMap<TopicPartition, CommittedOffset>) {
        self.call("on_commit");
    }
}

#[test]
fn callbacks_of_a_program_without_a_runtime_may_block() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let broker = runtime.block_on(async {
        let broker = broker().await;
        let client = client(&broker.bootstrap());
        create(&client, "t", 1).await;
        write(&client, "t", 0, &numbers(0..3), Codec::None).await;
        broker
    });
    let seen = Synchronous::default();
    let config = config(&broker.bootstrap(), "g").interceptor(seen.clone());
    let mut consumer = BlockingConsumer::new(config).unwrap();
    consumer.on_rebalance(seen.clone());
    consumer.subscribe(["t"]).unwrap();
    assert_eq!(consumer.poll_batch(common::PATIENCE).unwrap().unwrap().len(), 3);
    consumer.commit().unwrap();
    consumer.close().unwrap();
    assert_eq!(*seen.0.lock().unwrap(), ["assigned", "on_consume", "on_commit", "revoked"]);
    runtime.block_on(broker.shutdown()).unwrap();
}

#[tokio::test]
async fn a_blocking_consumer_may_be_dropped_inside_a_runtime() {
    let config = ConsumerConfig::new("localhost:1").unwrap();
    drop(BlockingConsumer::new(config).unwrap());
}
