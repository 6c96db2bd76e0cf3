//! Tests the producer after another client deletes and recreates a topic whose metadata the producer has cached.

use crate::broker::{broker, config, create_topic};
use crate::common::values;
use headwater_client::admin::{DeleteTopics, TopicKey};
use headwater_client::{AdminClient, ClientConfig, parse_bootstrap};
use headwater_producer::{ProduceError, Producer, Record, TrySendError, murmur2};

async fn recreate(bootstrap: &str, partitions: i32) {
    let admin = AdminClient::new(ClientConfig::new(parse_bootstrap(bootstrap).unwrap()));
    let call = DeleteTopics { topics: [TopicKey::Name("t".into())].into(), ..Default::default() };
    assert!(admin.delete_topics(call).await.values().all(Result::is_ok));
    create_topic(bootstrap, "t", partitions).await;
}

/// Creates a producer that has cached the metadata of topic `t`. The backoff is zero, so that no delayed metadata
/// refresh falls between the topic's deletion and its recreation.
async fn producer(bootstrap: &str) -> Producer {
    let mut config = config(bootstrap);
    config.backoff.initial_ms = 0;
    let producer = Producer::new(config).unwrap();
    producer.disable_topic_creation();
    producer.send(Record::to("t")).await.unwrap().await.unwrap();
    producer
}

#[tokio::test]
async fn keys_follow_the_new_number_of_partitions_in_order() {
    let broker = broker().await;
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 1).await;
    let producer = producer(&bootstrap).await;
    for count in [4, 4, 3, 1] {
        recreate(&bootstrap, count).await;
        let mut sent = Vec::new();
        for number in 0..40 {
            let (key, value) = (number % 8, number.to_string());
            let delivery = producer.send(Record::to("t").key(&[key]).value(&value)).await;
            sent.push((key, value, delivery.unwrap()));
        }
        let mut last = [None; 8];
        for (key, value, delivery) in sent {
            let metadata = delivery.await.unwrap();
            assert_eq!(metadata.partition, (murmur2(&[key]) & i32::MAX) % count);
            let offset = usize::try_from(metadata.offset.unwrap().0).unwrap();
            assert!(last[usize::from(key)].replace(offset) < Some(offset));
            assert_eq!(
                values(&bootstrap, "t", metadata.partition, offset + 1).await[offset],
                value
            );
        }
        assert_eq!(producer.buffered_bytes(), 0);
    }
    assert_eq!(values(&bootstrap, "t", 0, 40).await.len(), 40);
}

#[tokio::test]
async fn a_record_that_names_its_partition_stays_there_or_fails() {
    let broker = broker().await;
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 3).await;
    let producer = producer(&bootstrap).await;
    recreate(&bootstrap, 2).await;
    let sent = [0, 1, 2].map(|to| producer.try_send(Record::to("t").key("k").partition(to)));
    let gone = ProduceError::UnknownPartition { topic: "t".into(), partition: 2, partitions: 2 };
    for (sent, expected) in sent.into_iter().zip([Ok(0), Ok(1), Err(gone)]) {
        let outcome = async { Ok::<_, TrySendError>(sent?.await?.partition) };
        assert_eq!(outcome.await, expected.map_err(TrySendError::Failed));
    }
}
