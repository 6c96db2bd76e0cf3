//! Tests sending typed records from a `TypedProducer` to a `TypedConsumer`.

use crate::common::{broker, client, create};
use headwater_client_tests::Kafka;
use headwater_consumer::{Consumer, ConsumerConfig, Part, StartAt, TypedConsumer, TypedError};
use headwater_harness::wait::soon;
use headwater_producer::{Producer, ProducerConfig, Record, TypedProducer};

#[tokio::test]
async fn an_unreadable_record_is_reported_and_reading_continues() {
    let broker = broker().await;
    payments(&broker.bootstrap()).await;
    broker.shutdown().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Apache Kafka"]
async fn an_unreadable_record_is_reported_with_apache_kafka() {
    let kafka = Kafka::start(1);
    payments(kafka.bootstrap()).await;
}

async fn payments(bootstrap: &str) {
    create(&client(bootstrap), "payments", 1).await;
    let producer = Producer::new(ProducerConfig::new(bootstrap)).unwrap();
    let payments: TypedProducer<str, i64> = producer.topic("payments");
    drop(soon(payments.send("ann", &5)).await.unwrap());
    drop(soon(producer.send(Record::to("payments").key("bob").value("much"))).await.unwrap());
    drop(soon(producer.send(Record::to("payments").key("cem"))).await.unwrap());
    soon(soon(payments.send("dan", &-7)).await.unwrap()).await.unwrap();

    let mut consumer = Consumer::new(ConsumerConfig::new(bootstrap).unwrap()).unwrap();
    consumer.assign([(("payments", 0), StartAt::Earliest)]);
    let mut payments: TypedConsumer<String, i64> = consumer.typed();
    let first = soon(payments.poll_one()).await.unwrap();
    assert_eq!((first.key.as_str(), first.value, first.record.offset()), ("ann", 5, 0));
    let Err(TypedError::Unreadable(error)) = soon(payments.poll_one()).await else {
        panic!("`much` is no number");
    };
    assert_eq!(
        error.to_string(),
        "payments-0: the value of the record at offset 1 cannot be read: 8 bytes are expected, 4 are there"
    );
    assert_eq!((error.part, error.record.value()), (Part::Value, Some(&b"much"[..])));
    let mut rest = soon(payments.poll_batch()).await.unwrap();
    assert!(
        rest.next()
            .unwrap()
            .unwrap_err()
            .to_string()
            .contains("offset 2 cannot be read: it is null")
    );
    assert_eq!(rest.next().unwrap().unwrap().value, -7);

    let mut consumer = payments.into_inner();
    let source = ("payments", 0).into();
    consumer.seek(&source, StartAt::Offset(2)).unwrap();
    let without_value = soon(consumer.poll_one()).await.unwrap();
    assert_eq!(without_value.key_as::<&str>().unwrap(), "cem");
    assert_eq!(without_value.value_as::<Option<i64>>().unwrap(), None);
}
