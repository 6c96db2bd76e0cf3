//! Tests the producer against real brokers: an in-process Headwater broker and, with `--ignored`, Apache Kafka.

use crate::common::{Refusing, records, values};
use headwater_broker::testing::TestBroker;
use headwater_broker::{Broker, BrokerOptions};
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::{
    Address, AdminClient, ClientConfig, ConnectFuture, TcpTransport, Transport, parse_bootstrap,
};
use headwater_client_tests::Kafka;
use headwater_producer::{
    Acks, BlockingProducer, Codec, Draft, Header, ProduceError, Producer, ProducerConfig,
    ProducerInterceptor, Record, Written,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The test timeout, long enough for a loaded machine. No passing test waits for it to expire.
const PATIENCE: Duration = Duration::from_secs(60);

pub async fn broker() -> Broker {
    Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap()
}

pub fn config(bootstrap: &str) -> ProducerConfig {
    ProducerConfig { linger: Duration::from_millis(1), ..ProducerConfig::new(bootstrap) }
}

pub async fn create_topic(bootstrap: &str, name: &str, partitions: i32) {
    let admin = AdminClient::new(ClientConfig::new(parse_bootstrap(bootstrap).unwrap()));
    let topic = NewTopic { partitions: Some(partitions), ..Default::default() };
    let topics = [(name.to_owned(), topic)].into_iter().collect();
    let created = admin.create_topics(CreateTopics { topics, ..Default::default() }).await;
    assert!(created[name].is_ok(), "{:?}", created[name]);
}

/// Runs the producer checks that must pass against any Kafka-compatible broker.
async fn everything(bootstrap: &str) {
    in_order_with_every_codec(bootstrap).await;
    headers_keys_and_times(bootstrap).await;
    fewer_acks(bootstrap).await;
    many_partitions(bootstrap).await;
}

async fn in_order_with_every_codec(bootstrap: &str) {
    for codec in Codec::ALL.into_iter().filter(|codec| codec.is_built()) {
        let producer =
            Producer::new(ProducerConfig { compression: codec.into(), ..config(bootstrap) })
                .unwrap();
        let topic = format!("codec-{codec}");
        create_topic(bootstrap, &topic, 1).await;
        let mut deliveries = Vec::new();
        for number in 0..1_000 {
            let value = format!("{number}");
            deliveries.push(producer.send(Record::to(&topic).value(&value)).await.unwrap());
        }
        producer.close(PATIENCE).await.unwrap();
        for (delivery, offset) in deliveries.into_iter().zip(0..) {
            let metadata = delivery.await.unwrap();
            assert_eq!((&*metadata.topic, metadata.partition), (&*topic, 0));
            assert_eq!(metadata.offset.unwrap().0, offset);
        }
        let expected: Vec<_> = (0..1_000).map(|number| number.to_string()).collect();
        assert_eq!(values(bootstrap, &topic, 0, 1_000).await, expected, "{codec}");
    }
}

async fn headers_keys_and_times(bootstrap: &str) {
    let producer = Producer::new(config(bootstrap)).unwrap();
    // The broker auto-creates this topic on the metadata request.
    let topic = "created-by-writing";
    let headers = [Header { key: b"a", value: Some(b"1") }, Header { key: b"a", value: None }];
    let record = Record::to(topic).key("k").headers(&headers).partition(0).timestamp_ms(7);
    let metadata = producer.send(record).await.unwrap().await.unwrap();
    assert_eq!((metadata.partition, metadata.timestamp_ms), (0, 7));
    let read = records(bootstrap, topic, 0, 1).await;
    assert_eq!(read[0].key.as_deref(), Some(&b"k"[..]));
    assert_eq!(read[0].value, None);
    assert_eq!(read[0].timestamp, 7);
    assert_eq!(read[0].headers().collect::<Vec<_>>(), headers);
}

async fn fewer_acks(bootstrap: &str) {
    for acks in [Acks::None, Acks::Leader] {
        let settings = ProducerConfig { acks, idempotence: false, ..config(bootstrap) };
        let producer = Producer::new(settings).unwrap();
        let topic = format!("acks-{}", acks.code());
        create_topic(bootstrap, &topic, 1).await;
        let metadata = producer.send(Record::to(&topic).value("1")).await.unwrap().await.unwrap();
        assert_eq!(metadata.offset.is_some(), acks == Acks::Leader);
        drop(producer.send(Record::to(&topic).value("2")).await.unwrap());
        producer.close(PATIENCE).await.unwrap();
        assert_eq!(values(bootstrap, &topic, 0, 2).await, ["1", "2"]);
    }
}

async fn many_partitions(bootstrap: &str) {
    create_topic(bootstrap, "many", 20).await;
    let producer = Producer::new(config(bootstrap)).unwrap();
    assert_eq!(producer.partitions("many").await, Ok(20));
    for number in 0..2_000 {
        let value = number.to_string();
        drop(producer.send(Record::to("many").key(&value).value(&value)).await.unwrap());
    }
    producer.flush().await;
    assert_eq!(producer.buffered_bytes(), 0);
    let mut numbers = Vec::new();
    for partition in 0..20 {
        let read = values(bootstrap, "many", partition, 1).await;
        let read: Vec<i32> = read.iter().map(|value| value.parse().unwrap()).collect();
        assert!(!read.is_empty() && read.is_sorted(), "{partition}: {read:?}");
        numbers.extend(read);
    }
    numbers.sort_unstable();
    assert_eq!(numbers, (0..2_000).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_works_with_our_broker() {
    let broker = broker().await;
    everything(&broker.bootstrap()).await;
    broker.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn everything_works_with_apache_kafka() {
    let kafka = Kafka::start(1);
    everything(kafka.bootstrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_record_is_written_once_across_a_broker_restart() {
    let mut broker = TestBroker::start();
    let bootstrap = broker.bootstrap().to_owned();
    create_topic(&bootstrap, "restarts", 1).await;
    let producer = Producer::new(config(&bootstrap)).unwrap();
    let sending = tokio::spawn(async move {
        for number in 0..30_000 {
            let value = number.to_string();
            drop(producer.send(Record::to("restarts").value(&value)).await.unwrap());
            if number % 100 == 0 {
                tokio::task::yield_now().await;
            }
        }
        producer.close(PATIENCE).await.unwrap();
    });
    for _ in 0..3 {
        broker.restart();
    }
    sending.await.unwrap();
    let expected: Vec<_> = (0..30_000).map(|number| number.to_string()).collect();
    assert!(values(&bootstrap, "restarts", 0, 30_000).await == expected);
    broker.stop();
}

/// Uses tokio's paused clock, which skips ahead when all tasks are idle, so the timeouts take no real time.
#[tokio::test(start_paused = true)]
async fn no_call_hangs_when_no_broker_is_reachable() {
    let producer = Producer::with_transport(config("nobody:1"), Box::new(Refusing)).unwrap();
    let error = producer.send(Record::to("t").value("1")).await.unwrap_err();
    assert!(matches!(error, ProduceError::UnknownTopic { .. }), "{error}");
    assert!(error.to_string().contains("cannot connect"), "{error}");
    producer.flush().await;
    producer.close(PATIENCE).await.unwrap();
    let error = producer.send(Record::to("t").value("1")).await.unwrap_err();
    assert_eq!(error, ProduceError::Closed);
}

/// A TCP transport whose `Arc` lets a test see when it is dropped.
struct DropTrackedTransport(Arc<()>);

impl Transport for DropTrackedTransport {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        TcpTransport.connect(address, timeout)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_producer_sends_its_records_and_frees_its_resources() {
    let broker = broker().await;
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "dropped", 1).await;
    let transport = DropTrackedTransport(Arc::default());
    let life = Arc::downgrade(&transport.0);
    let settings = ProducerConfig { linger: Duration::from_secs(60), ..config(&bootstrap) };
    let producer = Producer::with_transport(settings, Box::new(transport)).unwrap();
    let delivery = producer.send(Record::to("dropped").value("1")).await.unwrap();
    drop(producer);
    assert!(delivery.await.is_ok());
    let gone = async {
        while life.strong_count() > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, gone).await.unwrap();
    broker.shutdown().await.unwrap();
}

#[test]
fn a_program_without_a_runtime_can_produce() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let broker = runtime.block_on(broker());
    let producer = BlockingProducer::new(config(&broker.bootstrap())).unwrap();
    let first = producer.send(Record::to("t").partition(0).value("1")).unwrap();
    assert_eq!(producer.wait(first).unwrap().offset.map(|offset| offset.0), Some(0));
    let second = producer.send(Record::to("t").partition(0).value("2")).unwrap();
    producer.flush();
    assert!(matches!(second.try_metadata(), Some(Ok(_))));
    producer.close(PATIENCE).unwrap();
    runtime.block_on(broker.shutdown()).unwrap();
}

/// An interceptor that blocks on its own runtime, like a synchronous database client.
#[derive(Default)]
struct Synchronous(AtomicUsize);

impl Synchronous {
    fn ask_database(&self) {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {});
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl ProducerInterceptor for Synchronous {
    fn on_send(&self, _record: &mut Draft<'_>) {
        self.ask_database();
    }

    fn on_acknowledgement(&self, _records: u32, _outcome: Result<&Written, &ProduceError>) {
        self.ask_database();
    }
}

#[test]
fn interceptors_of_a_blocking_producer_may_block() {
    let broker = TestBroker::start();
    let interceptor = Arc::new(Synchronous::default());
    let mut config = config(broker.bootstrap());
    config.interceptors.push(Arc::<Synchronous>::clone(&interceptor));
    let producer = BlockingProducer::new(config).unwrap();
    drop(producer.send(Record::to("t").value("1")).unwrap());
    producer.flush();
    // This record is rejected up front, so `on_acknowledgement` runs on the thread that calls `send`.
    producer.send(Record::to("t").partition(7)).unwrap_err();
    assert_eq!(interceptor.0.load(Ordering::Relaxed), 4);
}

#[tokio::test]
async fn a_blocking_producer_may_be_dropped_anywhere() {
    let producer = BlockingProducer::new(config("127.0.0.1:1")).unwrap();
    let news = producer.clone();
    drop(producer);
    assert_eq!(news.send(Record::to("t")).await.unwrap_err(), ProduceError::Closed);
}

#[test]
fn a_delivery_fails_when_its_runtime_shuts_down() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let (producer, delivery, broker) = runtime.block_on(async {
        let broker = broker().await;
        let bootstrap = broker.bootstrap();
        let settings = ProducerConfig { linger: Duration::from_secs(60), ..config(&bootstrap) };
        let producer = Producer::new(settings).unwrap();
        let delivery = producer.send(Record::to("t").value("1")).await.unwrap();
        (producer, delivery, broker)
    });
    drop(runtime);
    assert_eq!(delivery.try_metadata(), Some(Err(ProduceError::Closed)));
    drop((producer, broker));
}
