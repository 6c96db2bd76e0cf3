//! The workloads for the rdkafka crate. The bulk workloads use its synchronous clients, which need no future per record.

use client_costs::{Outcome, PARTITIONS, Workload, run};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::producer::{
    BaseRecord, DefaultProducerContext, FutureProducer, FutureRecord, Producer, ThreadedProducer,
};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use std::hint::black_box;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> Outcome {
    run(|workload| async move {
        if workload.mode == "consume" { consume(workload).await } else { produce(workload).await }
    })
}

async fn produce(workload: Workload) -> Outcome {
    let mut config = ClientConfig::new();
    for (name, value) in workload.producer_settings() {
        config.set(name, value);
    }
    config.set("queue.buffering.max.kbytes", "32768").set("queue.buffering.max.messages", "0");
    if workload.awaits_each() {
        let producer: FutureProducer = config.create()?;
        for value in workload.values() {
            let record = FutureRecord::<(), _>::to(&workload.topic).payload(value);
            producer.send(record, TIMEOUT).await.map_err(|(error, _)| error)?;
        }
        return Ok(());
    }
    let producer: ThreadedProducer<DefaultProducerContext> = config.create()?;
    for value in workload.values() {
        while let Err((error, _)) =
            producer.send(BaseRecord::<(), _>::to(&workload.topic).payload(value))
        {
            if error.rdkafka_error_code() != Some(RDKafkaErrorCode::QueueFull) {
                return Err(error.into());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(producer.flush(TIMEOUT)?)
}

async fn consume(workload: Workload) -> Outcome {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", &workload.servers)
        .set("group.id", "unused")
        .set("enable.auto.commit", "false")
        .set("check.crcs", "true")
        .set("fetch.queue.backoff.ms", "10")
        .create()?;
    let mut partitions = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        partitions.add_partition_offset(&workload.topic, partition, Offset::Beginning)?;
    }
    consumer.assign(&partitions)?;
    for _ in 0..workload.records {
        black_box(consumer.poll(TIMEOUT).ok_or("a record is missing")??.payload());
    }
    Ok(())
}
