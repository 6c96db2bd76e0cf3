//! Records at an even pace, from their producer to a consumer, while both go on with others.
//!
//! A record's time begins when it was due. Where the cluster holds the producer up, the records that
//! would have come meanwhile have waited, too, and their latency says so.

use super::keys::Keys;
use super::latency::Latencies;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::producing::{Pace, start};
use crate::progress::Progress;
use headwater_client::{AdminClient, Client};
use headwater_consumer::{Consumer, Settings, StartAt, TopicPartition};
use headwater_producer::{ProducerConfig, Record};
use std::time::{Duration, Instant};

/// What is sent.
#[derive(Clone, Copy, Debug)]
pub struct Load<'a> {
    /// The topic; its partition 0 is used.
    pub topic: &'a str,
    /// How many records.
    pub count: usize,
    /// Bytes of each record's value.
    pub size: usize,
    /// As in Produce: 1 or -1.
    pub acks: i16,
    /// Records a second.
    pub rate: f64,
    /// The records' keys.
    pub keys: Keys,
}

/// Sends them and waits until a consumer has them all.
///
/// # Errors
/// Records that were refused, or did not come within the command's timeout after the last one.
pub async fn measure(
    client: Client,
    global: &Global,
    load: Load<'_>,
) -> Result<Latencies, Failures> {
    let config = ProducerConfig::from_properties([
        ("bootstrap.servers", global.bootstrap_server.clone()),
        ("client.id", "headwater-cli".to_owned()),
        ("acks", load.acks.to_string()),
        ("enable.idempotence", (load.acks == -1).to_string()),
        ("linger.ms", "0".to_owned()),
    ]);
    let producer = start(&AdminClient::on(client.clone()), config.map_err(Failure::usage)?).await?;
    let value = vec![b'x'; load.size];
    let record = Record::to(load.topic).partition(0).value(&value);
    let send = async |number| {
        let key = load.keys.of(number);
        let key = key.as_ref().map(String::as_bytes);
        producer.send(Record { key, ..record }).await.map_err(Failure::from)
    };
    // The first record finds out where the end is, and warms everything up.
    let first = send(0).await?.await.map_err(Failure::from)?.offset.map_or(0, |offset| offset.0);
    let mut consumer = Consumer::on(client, Settings::default());
    consumer.assign([(TopicPartition::new(load.topic, 0), StartAt::Offset(first))]);
    consumer.poll_one().await?;

    let began = Instant::now();
    let sending = async {
        let mut pace = Pace::new(Some(load.rate));
        for number in 0..load.count {
            pace.next().await;
            // Whether it was written is seen by who reads it.
            drop(send(number as u64).await?);
        }
        producer.flush().await;
        Ok::<_, Failures>(())
    };
    let reading = read(&mut consumer, began, load, global.timeout);
    let ((), latencies) = tokio::try_join!(sending, reading)?;
    consumer.close().await?;
    // All were read, so all were written.
    let _ = producer.close(global.timeout).await;
    Ok(latencies)
}

/// Reads the records as they come; they come in the order in which they were due.
async fn read(
    consumer: &mut Consumer,
    began: Instant,
    load: Load<'_>,
    patience: Duration,
) -> Result<Latencies, Failures> {
    let mut latencies = Latencies::default();
    let mut progress = Progress::records("sending", load.count as u64);
    let mut seen = 0;
    while seen < load.count {
        let batch =
            tokio::time::timeout(patience, consumer.poll_batch()).await.map_err(|_| {
                Failure::unreachable(format!("{seen} of {} records have come", load.count))
            })??;
        let now = Instant::now();
        for number in (seen..load.count).take(batch.len()) {
            let due = began + Duration::from_secs_f64(number as f64 / load.rate);
            latencies.add(now.saturating_duration_since(due));
        }
        seen += batch.len();
        progress.add(batch.len() as u64);
    }
    Ok(latencies)
}
