//! Tests a consumer whose topic is deleted and recreated by another client.

use crate::common::{broker, client, create, numbers, read, write};
use headwater_client::admin::{DeleteTopics, ListGroupOffsets, TopicKey};
use headwater_client::{AdminClient, Client};
use headwater_consumer::{
    Consumer, ConsumerConfig, ConsumerError, OffsetReset, StartAt, TopicPartition,
};
use headwater_harness::wait::soon;
use headwater_protocol::records::Codec;

async fn recreate(client: &Client, values: &[String]) {
    let call = DeleteTopics { topics: [TopicKey::Name("t".into())].into(), ..Default::default() };
    AdminClient::on(client.clone()).delete_topics(call).await;
    create(client, "t", 1).await;
    write(client, "t", 0, values, Codec::None).await;
}

#[tokio::test]
async fn a_position_in_the_old_topic_does_not_count_in_the_new_one() {
    for reset in [OffsetReset::Earliest, OffsetReset::None] {
        let broker = broker().await;
        let (client, partition) = (client(&broker.bootstrap()), TopicPartition::new("t", 0));
        create(&client, "t", 1).await;
        write(&client, "t", 0, &numbers(0..3), Codec::None).await;
        let config = ConsumerConfig::new(&broker.bootstrap()).unwrap().offset_reset(reset);
        let mut consumer = Consumer::new(config).unwrap();
        consumer.assign([(partition.clone(), StartAt::Earliest)]);
        assert_eq!(read(&mut consumer, 3).await, numbers(0..3));
        // Recreate the topic twice: first with a log that is longer than the consumer's position, and then with a
        // shorter one.
        for (offset, values) in [(3, numbers(10..15)), (5, numbers(20..22))] {
            consumer.pause(&partition).unwrap();
            recreate(&client, &values).await;
            consumer.resume(&partition).unwrap();
            if reset == OffsetReset::None {
                let error = ConsumerError::TopicRecreated { partition: partition.clone(), offset };
                assert_eq!(soon(consumer.poll_batch()).await.err(), Some(error));
                consumer.seek(&partition, StartAt::Earliest).unwrap();
            }
            assert_eq!(read(&mut consumer, values.len()).await, values);
        }
    }
}

#[tokio::test]
async fn a_position_in_the_old_topic_is_not_committed_for_the_new_one() {
    let broker = broker().await;
    let (client, partition) = (client(&broker.bootstrap()), TopicPartition::new("t", 0));
    create(&client, "t", 1).await;
    write(&client, "t", 0, &numbers(0..3), Codec::None).await;
    let properties = [
        ("bootstrap.servers", broker.bootstrap()),
        ("group.id", "g".into()),
        ("enable.auto.commit", "false".into()),
    ];
    let mut consumer = Consumer::from_properties(properties).unwrap();
    consumer.assign([(partition.clone(), StartAt::Earliest)]);
    assert_eq!(read(&mut consumer, 3).await, numbers(0..3));
    consumer.pause(&partition).unwrap();
    recreate(&client, &numbers(10..15)).await;
    // Let the consumer learn the recreated topic's id, then read another topic so that it has an offset to commit. The
    // commit must omit the old topic's offset.
    let topics = headwater_client::MetadataRequestFor::Topics(vec!["t".into()]);
    consumer.client().refresh(&topics).await.unwrap();
    create(&client, "other", 1).await;
    write(&client, "other", 0, &numbers(0..1), Codec::None).await;
    consumer.assign_more([(TopicPartition::new("other", 0), StartAt::Earliest)]);
    read(&mut consumer, 1).await;
    soon(consumer.commit()).await.unwrap();
    let call = ListGroupOffsets { groups: vec!["g".into()], require_stable: false };
    let offsets = AdminClient::on(client).list_group_offsets(call).await.remove("g").unwrap();
    assert_eq!(Vec::from_iter(offsets.unwrap().into_keys().map(|it| it.topic)), ["other"]);
}

#[test]
fn an_error_names_the_start_of_the_log_only_if_the_broker_did() {
    let text = |log_start| {
        let partition = TopicPartition::new("t", 0);
        ConsumerError::OffsetOutOfRange { partition, offset: 3, log_start }.to_string()
    };
    assert_eq!(text(-1), "t-0: offset 3 is outside of the log");
    assert_eq!(text(7), "t-0: offset 3 is outside of the log, which begins at 7");
}
