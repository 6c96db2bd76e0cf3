//! Every future of the clients is dropped after each number of waits, and what its documentation says
//! of that is so.

use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::{AdminClient, Client, Destination, MetadataRequestFor};
use headwater_client_tests::{Cluster, give_up_after};
use headwater_consumer::{Consumer, ConsumerConfig, GroupProtocol, OffsetReset, TopicPartition};
use headwater_harness::wait::PATIENCE;
use headwater_harness::wait::soon;
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use std::time::Duration;

/// Runs something with 0, 1, 2, ... waits until it says that its future came to its end.
async fn with_more_and_more_waits(mut run: impl AsyncFnMut(usize) -> bool) {
    let mut waits = 0;
    while !run(waits).await {
        waits += 1;
        assert!(waits < 1_000, "it does not come to its end");
    }
}

fn producer(cluster: &Cluster) -> Producer {
    let config = ProducerConfig::new(cluster.bootstrap());
    // Room for a few records only.
    let config = ProducerConfig {
        batch_bytes: 4_096,
        request_bytes_max: 8_192,
        buffer_bytes: 16_384,
        ..config
    };
    Producer::new(ProducerConfig { linger: Duration::ZERO, ..config }).unwrap()
}

/// The values of all records of partition 0.
async fn values(cluster: &Cluster, topic: &str, count: usize) -> Vec<String> {
    let mut consumer = Consumer::new(ConsumerConfig::new(&cluster.bootstrap()).unwrap()).unwrap();
    consumer.assign([((topic, 0), headwater_consumer::StartAt::Earliest)]);
    let mut values = Vec::new();
    while values.len() < count || consumer.lag(&TopicPartition::new(topic, 0)) != Some(0) {
        for record in soon(consumer.poll_batch()).await.unwrap() {
            let value = record.value().unwrap();
            values.push(String::from_utf8_lossy(value).trim_end().to_owned());
        }
    }
    values
}

#[tokio::test]
#[ignore = "needs Apache Kafka"]
async fn apache_kafka_is_left_as_whole() {
    let cluster = Cluster::kafka(1);
    sends(&cluster, "sends").await;
    waits_for_records(&cluster, "waits").await;
    for protocol in [GroupProtocol::Consumer, GroupProtocol::Classic] {
        read_by_fits_and_starts(&cluster, &format!("read-{protocol:?}"), protocol, 3).await;
    }
    calls(&cluster).await;
}

#[tokio::test]
async fn a_send_that_is_given_up_has_taken_nothing() {
    sends(&Cluster::headwater(), "t").await;
}

async fn sends(cluster: &Cluster, topic: &str) {
    cluster.create_topic(topic, 1).await;
    let mut taken = Vec::new();
    // The topic is not known yet.
    with_more_and_more_waits(async |waits| {
        let producer = producer(cluster);
        let value = format!("unknown-{waits}");
        let sent = give_up_after(waits, producer.send(Record::to(topic).value(&value))).await;
        soon(producer.close(PATIENCE)).await.unwrap();
        let is_taken = sent.is_some();
        taken.extend(is_taken.then_some(value));
        is_taken
    })
    .await;
    // There is no room.
    let producer = producer(cluster);
    soon(producer.partitions(topic)).await.unwrap();
    with_more_and_more_waits(async |waits| {
        let value = |number: usize| format!("{:<2000}", format!("full-{waits}-{number}"));
        let mut number = 0;
        while producer.try_send(Record::to(topic).value(&value(number))).is_ok() {
            taken.push(value(number).trim_end().to_owned());
            number += 1;
        }
        let sent =
            give_up_after(waits, producer.send(Record::to(topic).value(&value(number)))).await;
        let is_taken = sent.is_some();
        taken.extend(is_taken.then(|| value(number).trim_end().to_owned()));
        is_taken
    })
    .await;
    soon(producer.close(PATIENCE)).await.unwrap();
    assert_eq!(values(cluster, topic, taken.len()).await, taken);
}

#[tokio::test]
async fn records_are_written_whoever_gives_up_waiting_for_them() {
    waits_for_records(&Cluster::headwater(), "t").await;
}

async fn waits_for_records(cluster: &Cluster, topic: &str) {
    cluster.create_topic(topic, 1).await;
    let mut sent = Vec::new();
    #[expect(clippy::async_yields_async, reason = "the second await is the one to give up")]
    let mut send = async |producer: &Producer| {
        let value = sent.len().to_string();
        let delivery = soon(producer.send(Record::to(topic).value(&value))).await.unwrap();
        sent.push(value);
        delivery
    };
    with_more_and_more_waits(async |waits| {
        let delivery = send(&producer(cluster)).await;
        give_up_after(waits, delivery).await.is_some()
    })
    .await;
    with_more_and_more_waits(async |waits| {
        let producer = producer(cluster);
        let delivery = send(&producer).await;
        let ended = give_up_after(waits, producer.flush()).await.is_some();
        soon(delivery).await.unwrap();
        ended
    })
    .await;
    with_more_and_more_waits(async |waits| {
        let producer = producer(cluster);
        let delivery = send(&producer).await;
        let ended = give_up_after(waits, producer.close(PATIENCE)).await.is_some();
        assert!(producer.send(Record::to(topic)).await.is_err(), "it is closed");
        soon(delivery).await.unwrap();
        ended
    })
    .await;
    with_more_and_more_waits(async |waits| {
        let producer = producer(cluster);
        let ended = give_up_after(waits, producer.partitions(topic)).await.is_some();
        soon(send(&producer).await).await.unwrap();
        ended
    })
    .await;
    // The producers are gone, their records are not: each is there once, if not in the order in which
    // one producer followed the other.
    let mut written = values(cluster, topic, sent.len()).await;
    written.sort_unstable();
    sent.sort_unstable();
    assert_eq!(written, sent);
}

#[tokio::test]
async fn a_consumer_goes_on_where_it_was_given_up() {
    for protocol in [GroupProtocol::Consumer, GroupProtocol::Classic] {
        read_by_fits_and_starts(&Cluster::headwater(), "t", protocol, 10).await;
    }
}

/// Records that each member reads before it is given up.
const EACH: usize = 30;

/// So many members of a group read one after the other.
async fn read_by_fits_and_starts(
    cluster: &Cluster,
    topic: &str,
    protocol: GroupProtocol,
    members: usize,
) {
    let records = members * EACH;
    cluster.create_topic(topic, 1).await;
    let producer = producer(cluster);
    // There is always more: who waits is woken.
    for number in 0..2 * records {
        let value = number.to_string();
        drop(producer.send(Record::to(topic).value(&value)).await.unwrap());
    }
    producer.flush().await;
    let config =
        ConsumerConfig::new(&cluster.bootstrap()).unwrap().group(topic).group_protocol(protocol);
    let config = config.offset_reset(OffsetReset::Earliest).poll_records_max(3).auto_commit(None);
    let source = TopicPartition::new(topic, 0);
    let mut next = 0;
    let mut waits = 0;
    while next < records {
        let mut consumer = Consumer::new(config.clone()).unwrap();
        consumer.subscribe([topic]).unwrap();
        let until = next + EACH;
        while next < until {
            waits += 1;
            let few = waits % 5;
            let batch = give_up_after(few, consumer.poll_batch()).await;
            let one = give_up_after(few, consumer.poll_one()).await;
            let records = batch.into_iter().flat_map(Result::unwrap);
            for record in records.chain(one.map(Result::unwrap)) {
                assert_eq!(record.value(), Some(next.to_string().as_bytes()));
                next += 1;
            }
            // They change nothing.
            drop(give_up_after(few, consumer.committed([source.clone()])).await);
            drop(give_up_after(few, consumer.offsets_for_times([(source.clone(), 0)])).await);
        }
        // The commit goes on, and so does the leaving: the next member need not wait for the end of
        // this one's session.
        drop(give_up_after(0, consumer.commit()).await);
        drop(give_up_after(waits % 4, consumer.close()).await);
        let reader = Consumer::new(config.clone()).unwrap();
        soon(async {
            let committed = async || reader.committed([source.clone()]).await.unwrap();
            let reached = i64::try_from(next).unwrap();
            while committed().await[&source].as_ref().map(|at| at.offset) != Some(reached) {}
        })
        .await;
    }
}

#[tokio::test]
async fn calls_that_are_given_up_leave_the_client_whole() {
    calls(&Cluster::headwater()).await;
}

async fn calls(cluster: &Cluster) {
    let client: Client = cluster.client();
    let ask = async |name: &str| {
        let topic = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
        let answer = client.call(&Destination::AnyBroker, &request).await.unwrap();
        assert_eq!(answer.topics[0].name.as_deref(), Some(name), "the answer to another question");
    };
    with_more_and_more_waits(async |waits| {
        let ended = give_up_after(waits, ask("given-up")).await.is_some();
        soon(ask("asked")).await;
        ended
    })
    .await;
    with_more_and_more_waits(async |waits| {
        let client = cluster.client();
        let ended = give_up_after(waits, client.refresh(&MetadataRequestFor::AllTopics)).await;
        soon(client.refresh(&MetadataRequestFor::AllTopics)).await.unwrap();
        ended.is_some()
    })
    .await;
    with_more_and_more_waits(async |waits| {
        let admin = AdminClient::on(cluster.client());
        let name = format!("new-{waits}");
        let create = || {
            let new = NewTopic { partitions: Some(1), ..Default::default() };
            admin.create_topics(CreateTopics {
                topics: [(name.clone(), new)].into(),
                ..Default::default()
            })
        };
        let ended = give_up_after(waits, create()).await.is_some();
        // What was sent may have been carried out.
        if let Err(error) = &soon(create()).await[&name] {
            assert!(error.to_string().contains("TOPIC_ALREADY_EXISTS"), "{error}");
        }
        ended
    })
    .await;
}
