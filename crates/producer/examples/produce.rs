//! Sends a thousand orders and prints the partition and offset of the last one.
//!
//! ```text
//! cargo run -p headwater-producer --example produce -- localhost:9092
//! ```

#![allow(clippy::print_stdout, reason = "a program for a terminal")]

use headwater_producer::{Producer, ProducerConfig, Record};
use std::error::Error;
use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let bootstrap = std::env::args().nth(1).unwrap_or_else(|| "localhost:9092".to_owned());
    produce(&bootstrap).await
}

pub(crate) async fn produce(bootstrap: &str) -> Result<(), Box<dyn Error>> {
    let producer = Producer::new(ProducerConfig::new(bootstrap))?;
    let mut last = None;
    for order in 1..=1_000 {
        let customer = format!("customer-{}", order % 10);
        let value = format!(r#"{{"order": {order}}}"#);
        // `send` waits for space in the producer's buffer, but not for the broker's acknowledgement.
        last = Some(producer.send(Record::to("orders").key(&customer).value(&value)).await?);
    }
    if let Some(delivery) = last {
        // Wait until the broker has acknowledged the last record.
        let metadata = delivery.await?;
        println!(
            "the last order is {}-{} at {:?}",
            metadata.topic, metadata.partition, metadata.offset
        );
    }
    producer.shutdown(Duration::from_secs(30)).await?;
    Ok(())
}
