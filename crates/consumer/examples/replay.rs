//! Replays a topic from a timestamp up to its current end, then stops.
//!
//! ```text
//! cargo run -p headwater-consumer --example replay -- localhost:9092 orders 1760000000000
//! ```

#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use headwater_consumer::{Consumer, ConsumerConfig, StartAt};
use std::error::Error;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let mut next = || arguments.next().ok_or("usage: replay HOST:PORT TOPIC MILLISECONDS");
    let (bootstrap, topic, since) = (next()?, next()?, next()?.parse()?);
    let count = replay(&bootstrap, &topic, since).await?;
    println!("{count} records");
    Ok(())
}

pub(crate) async fn replay(
    bootstrap: &str,
    topic: &str,
    since: i64,
) -> Result<u64, Box<dyn Error>> {
    let mut consumer = Consumer::new(ConsumerConfig::new(bootstrap)?)?;
    let partitions = consumer.partitions(topic).await?;
    // If a partition has no record at or after this timestamp, the consumer starts at that partition's end.
    consumer.assign(partitions.into_iter().map(|at| (at, StartAt::Timestamp(since))));
    let mut count = 0;
    let mut records = consumer.until_end().await?;
    while let Some(batch) = records.next_batch().await? {
        for record in batch {
            count += 1;
            println!("{} {:?}", record.offset(), record.value().map(String::from_utf8_lossy));
        }
    }
    Ok(count)
}
