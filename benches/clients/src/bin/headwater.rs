//! The workloads for Headwater's clients.

use client_costs::{Outcome, PARTITIONS, Workload, run};
use headwater_consumer::{Consumer, ConsumerConfig, StartAt};
use headwater_producer::{Producer, Record};
use std::hint::black_box;

fn main() -> Outcome {
    run(|workload| async move {
        if workload.mode == "consume" { consume(workload).await } else { produce(workload).await }
    })
}

async fn produce(workload: Workload) -> Outcome {
    let producer = Producer::from_properties(workload.producer_settings())?;
    for value in workload.values() {
        let delivery = producer.send(Record::to(&workload.topic).value(value)).await?;
        if workload.awaits_each() {
            delivery.await?;
        }
    }
    producer.flush().await;
    Ok(())
}

async fn consume(workload: Workload) -> Outcome {
    let mut consumer = Consumer::new(ConsumerConfig::new(&workload.servers)?)?;
    for partition in 0..PARTITIONS {
        consumer.assign_more([((workload.topic.as_str(), partition).into(), StartAt::Earliest)]);
    }
    let mut seen = 0;
    while seen < workload.records {
        for record in consumer.poll_batch().await? {
            black_box(record.value());
            seen += 1;
        }
    }
    Ok(())
}
