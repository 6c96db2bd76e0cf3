//! Reads the last value of each key in a service's compacted topic.

use headwater_client::AdminClient;
use headwater_consumer::{Consumer, ConsumerError, Isolation, Settings, StartAt};
use std::collections::BTreeMap;

/// A larger topic stays unchecked.
const TOPIC_MIB_MAX: usize = 32;

/// The values by their keys.
pub type Records = BTreeMap<String, Vec<u8>>;

/// The error is the reason in words.
pub async fn read(admin: &AdminClient, topic: &str) -> Result<Records, String> {
    match read_unless_large(admin, topic).await {
        Ok(Some(records)) => Ok(records),
        Ok(None) => Err(format!("it has more than {TOPIC_MIB_MAX} MiB")),
        Err(error) => Err(error.to_string()),
    }
}

async fn read_unless_large(
    admin: &AdminClient,
    topic: &str,
) -> Result<Option<Records>, ConsumerError> {
    let settings = Settings {
        isolation: Isolation::ReadCommitted,
        auto_commit_ms: None,
        ..Settings::default()
    };
    // A waiting fetch would delay the caller's requests on the same connection.
    let mut consumer = Consumer::on(admin.client().with_own_connections(), settings);
    let partitions = consumer.partitions(topic).await?;
    consumer.assign(partitions.into_iter().map(|partition| (partition, StartAt::Earliest)));
    let (mut records, mut bytes) = (Records::new(), 0);
    let mut batches = consumer.until_end().await?;
    while let Some(batch) = batches.next_batch().await? {
        for record in batch {
            let key = String::from_utf8_lossy(record.key().unwrap_or_default()).into_owned();
            bytes += key.len() + record.value().map_or(0, <[u8]>::len);
            match record.value() {
                Some(value) => records.insert(key, value.to_vec()),
                None => records.remove(&key),
            };
        }
        if bytes > TOPIC_MIB_MAX << 20 {
            return Ok(None);
        }
    }
    Ok(Some(records))
}
