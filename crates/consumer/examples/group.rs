//! Members of a group share a topic. Start this several times and watch the partitions rebalance.
//!
//! ```text
//! cargo run -p headwater-consumer --example group -- localhost:9092 orders billing
//! ```

#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use headwater_consumer::{
    Consumer, ConsumerConfig, ConsumerHandle, OffsetReset, RebalanceListener, TopicPartition,
};
use std::error::Error;

struct PrintingListener;

impl RebalanceListener for PrintingListener {
    fn assigned(&mut self, _: &ConsumerHandle, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|partition| println!("+ {partition}"));
    }

    fn revoked(&mut self, _: &ConsumerHandle, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|partition| println!("- {partition}"));
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let mut next = || arguments.next().ok_or("usage: group HOST:PORT TOPIC GROUP");
    let (bootstrap, topic, group) = (next()?, next()?, next()?);
    consume(&bootstrap, &topic, &group).await
}

pub(crate) async fn consume(
    bootstrap: &str,
    topic: &str,
    group: &str,
) -> Result<(), Box<dyn Error>> {
    let config = ConsumerConfig::new(bootstrap)?.group(group).offset_reset(OffsetReset::Earliest);
    let mut consumer = Consumer::new(config)?;
    consumer.on_rebalance(PrintingListener);
    consumer.subscribe([topic])?;
    loop {
        // Polling again marks the previous batch as processed, so that it can be auto-committed.
        let batch = consumer.poll_batch().await?;
        println!("{} records of {}", batch.len(), batch.source());
    }
}
