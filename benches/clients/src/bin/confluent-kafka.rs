//! The workloads for the confluent-kafka crate.

use client_costs::{Outcome, PARTITIONS, Workload, run};
use confluent_kafka::common::TopicPartition;
use confluent_kafka::common::serialization::{ByteArraySerializer, BytesDeserializer};
use confluent_kafka::consumer::{Consumer, ConsumerConfig, KafkaConsumer};
use confluent_kafka::producer::{KafkaProducer, Producer, ProducerConfig, ProducerRecord};
use std::hint::black_box;
use std::time::Duration;

fn main() -> Outcome {
    run(|workload| async move {
        if workload.mode == "consume" { consume(workload).await } else { produce(workload).await }
    })
}

fn owned((name, value): (&str, &str)) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

async fn produce(workload: Workload) -> Outcome {
    let config = ProducerConfig::new(&workload.producer_settings().map(owned).into())?;
    let producer = KafkaProducer::<Vec<u8>, Vec<u8>>::new(
        config,
        ByteArraySerializer::default(),
        ByteArraySerializer::default(),
    )?;
    for value in workload.values() {
        let delivery =
            producer.send(ProducerRecord::new(workload.topic.clone(), Some(value)), None).await?;
        if workload.awaits_each() {
            delivery.get().await?;
        }
    }
    Ok(producer.flush().await?)
}

async fn consume(workload: Workload) -> Outcome {
    let settings = [
        ("bootstrap.servers", workload.servers.as_str()),
        ("group.protocol", "consumer"),
        ("auto.offset.reset", "earliest"),
    ];
    let config = ConsumerConfig::new(&settings.map(owned).into())?;
    let mut consumer =
        KafkaConsumer::new(config, BytesDeserializer::default(), BytesDeserializer::default())?;
    let partitions =
        (0..PARTITIONS).map(|partition| TopicPartition::new(&*workload.topic, partition));
    consumer.assign(partitions.collect()).await?;
    let mut seen = 0;
    while seen < workload.records {
        for record in &consumer.poll(Duration::from_secs(1)).await? {
            black_box(record.value());
            seen += 1;
        }
    }
    Ok(())
}
