//! Brokers that end, start again, hang and are slow: whatever was acknowledged is there, once and in
//! order, and is read so by groups of both protocols.

use headwater_client::{Client, ClientConfig, parse_bootstrap};
use headwater_client_tests::{Cluster, Trickling, flow};
use headwater_consumer::{Consumer, ConsumerConfig, GroupProtocol, OffsetReset, StartAt};
use headwater_harness::wait::soon;
use headwater_producer::{Producer, ProducerConfig, Record};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn our_broker_ends_and_comes_back_in_every_way() {
    let mut cluster = Cluster::headwater();
    flow(&mut cluster, "flow", async |cluster| {
        for _ in 0..3 {
            cluster.kill_and_restart().await;
            cluster.hang().await;
            let Cluster::Headwater(broker) = cluster else { return };
            broker.cut_connections();
            broker.restart();
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn apache_kafka_is_killed_and_comes_back() {
    let mut cluster = Cluster::kafka(1);
    flow(&mut cluster, "flow", async |cluster| cluster.kill_and_restart().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_answers_too_late_gets_everything_once() {
    let cluster = Cluster::headwater();
    let bootstrap = cluster.bootstrap();
    cluster.create_topic("t", 1).await;
    let Cluster::Headwater(broker) = &cluster else { return };
    let config = ProducerConfig {
        request_timeout: Duration::from_millis(100),
        ..ProducerConfig::new(&bootstrap)
    };
    let producer = Producer::new(config).unwrap();
    for number in 0..5 {
        let mut delivery = producer.send(Record::to("t").value("v")).await.unwrap();
        // The request is handled when the producer has given it up, and sent it again.
        let waited = tokio::time::timeout(Duration::from_millis(250), &mut delivery).await;
        broker.delay_requests(Duration::ZERO);
        let place = match waited {
            Ok(place) => place,
            Err(_) => soon(delivery).await,
        };
        assert_eq!(place.unwrap().offset.unwrap().0, number);
        broker.delay_requests(Duration::from_millis(150));
    }
}

/// Answers of which each comes in many pieces are put together.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_that_trickle_are_read() {
    trickle(&Cluster::headwater()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn answers_of_apache_kafka_that_trickle_are_read() {
    trickle(&Cluster::kafka(1)).await;
}

async fn trickle(cluster: &Cluster) {
    let bootstrap = cluster.bootstrap();
    cluster.create_topic("t", 1).await;
    let network = Trickling { bytes: 7, pause: Duration::from_micros(100) };
    let config = ProducerConfig::new(&bootstrap);
    let producer = Producer::with_transport(config, Box::new(network)).unwrap();
    for number in 0..10 {
        let value = number.to_string();
        drop(producer.send(Record::to("t").value(&value)).await.unwrap());
    }
    producer.close(headwater_harness::wait::PATIENCE).await.unwrap();
    let config = ConsumerConfig::new(&bootstrap).unwrap();
    let client = ClientConfig::new(parse_bootstrap(&bootstrap).unwrap());
    let client = Client::with_transport(client, Box::new(network));
    let mut consumer = Consumer::on(client, config.settings);
    consumer.assign([(("t", 0), StartAt::Earliest)]);
    for number in 0..10 {
        let record = soon(consumer.poll_one()).await.unwrap();
        assert_eq!(record.value(), Some(number.to_string().as_bytes()));
    }
}

/// A group that subscribes to a topic before it is there reads it once it is.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_may_come_after_their_readers() {
    late_topics(&Cluster::headwater()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn topics_of_apache_kafka_may_come_after_their_readers() {
    late_topics(&Cluster::kafka(1)).await;
}

async fn late_topics(cluster: &Cluster) {
    let bootstrap = cluster.bootstrap();
    for protocol in [GroupProtocol::Consumer, GroupProtocol::Classic] {
        let topic = format!("later-{protocol:?}");
        let config = ConsumerConfig::new(&bootstrap).unwrap().group(&topic);
        let config = config.group_protocol(protocol).offset_reset(OffsetReset::Earliest);
        let mut consumer = Consumer::new(config).unwrap();
        consumer.subscribe([&*topic]).unwrap();
        let nothing = tokio::time::timeout(Duration::from_secs(1), consumer.poll_batch()).await;
        assert!(nothing.is_err(), "{nothing:?}");
        cluster.create_topic(&topic, 1).await;
        let producer = Producer::new(ProducerConfig::new(&bootstrap)).unwrap();
        drop(producer.send(Record::to(&topic).value("v")).await.unwrap());
        let record = soon(consumer.poll_one()).await.unwrap();
        assert_eq!(record.value(), Some(&b"v"[..]));
    }
}
