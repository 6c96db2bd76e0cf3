//! The requests of an idempotent producer with acks=all. Each holds one batch, whose records share a key.

use super::connection::{Connection, Fields, Request};
use super::topic;
use crate::wire;
use anyhow::{Context, Result, ensure};
use std::time::{SystemTime, UNIX_EPOCH};

const PRODUCE: (i16, i16) = (0, 7);
const INIT_PRODUCER_ID: (i16, i16) = (22, 1);

/// Marks the places of the keys in a prebuilt batch.
const KEY: [u8; 8] = *b"KEYKEYKE";

/// Positions in the header of a batch. The checksum covers everything from the attributes on.
const CHECKSUM_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const TIMESTAMPS_AT: usize = 27;
const PRODUCER_AT: usize = 43;

/// One producer's identity and sequence numbers.
pub struct Producer {
    id: i64,
    epoch: i16,
    /// The next one of each partition.
    sequences: Vec<i32>,
}

impl Producer {
    pub fn new(connection: &mut Connection, partitions: usize) -> Result<Self> {
        topic::retry(|| {
            let mut response = connection.call(Request::new(INIT_PRODUCER_ID).i16(-1).i32(0))?;
            response.i32()?; // throttle time
            response.success("InitProducerId")?;
            Ok(Self { id: response.i64()?, epoch: response.i16()?, sequences: vec![0; partitions] })
        })
    }
}

/// A prebuilt batch, which is stamped again for each request.
pub struct Template {
    batch: Vec<u8>,
    keys_at: Vec<usize>,
}

impl Template {
    pub fn new(records: u16, value_bytes: u16) -> Self {
        let batch = wire::keyed_batch(records, Some(&KEY), value_bytes);
        let places = batch.windows(KEY.len()).enumerate();
        let keys_at = places.filter(|(_, bytes)| *bytes == KEY).map(|(at, _)| at).collect();
        Self { batch, keys_at }
    }

    /// Makes it a producer's next batch for a partition, and gives its checksum.
    pub fn stamp(&mut self, producer: &mut Producer, partition: usize, key: u64) -> Result<u32> {
        let sequence = producer.sequences.get_mut(partition).context("a known partition")?;
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64;
        let batch = self.batch.as_mut_slice();
        put(batch, TIMESTAMPS_AT, &now_ms.to_be_bytes());
        put(batch, TIMESTAMPS_AT + 8, &now_ms.to_be_bytes());
        put(batch, PRODUCER_AT, &producer.id.to_be_bytes());
        put(batch, PRODUCER_AT + 8, &producer.epoch.to_be_bytes());
        put(batch, PRODUCER_AT + 10, &sequence.to_be_bytes());
        *sequence += self.keys_at.len() as i32;
        for &at in &self.keys_at {
            put(batch, at, &key.to_be_bytes());
        }
        let checksum = checksum(batch);
        put(batch, CHECKSUM_AT, &checksum.to_be_bytes());
        Ok(checksum)
    }

    /// The request for the batch as it was last stamped.
    pub fn request(&self, topic: &str, partition: usize) -> Request {
        let mut request = Request::new(PRODUCE);
        // No transaction, acks=all, and the timeout.
        request.i16(-1).i16(-1).i32(30_000).number(1).text(topic);
        request.number(1).number(partition).number(self.batch.len()).bytes(&self.batch);
        request
    }

    /// The key of a fetched batch that was made from this template.
    pub fn key_of(&self, batch: &[u8]) -> Result<u64> {
        ensure!(batch.len() == self.batch.len(), "a fetched batch has another size");
        let key = self.keys_at.first().and_then(|&at| batch.get(at..)?.first_chunk());
        Ok(u64::from_be_bytes(*key.context("a key")?))
    }
}

/// Computes the checksum of a batch.
pub fn checksum(batch: &[u8]) -> u32 {
    wire::crc32c(batch.get(ATTRIBUTES_AT..).unwrap_or_default())
}

/// The base offset in the response to a produce request.
pub fn acknowledged(mut response: Fields<'_>) -> Result<i64> {
    response.partitions()?;
    response.number()?;
    response.success("Produce")?;
    response.i64()
}

fn put(batch: &mut [u8], at: usize, bytes: &[u8]) {
    if let Some(place) = batch.get_mut(at..at + bytes.len()) {
        place.copy_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_sets_all_keys_the_next_sequence_and_the_checksum() {
        let mut producer = Producer { id: 7, epoch: 0, sequences: vec![0; 2] };
        let mut template = Template::new(3, 100);
        let key = u64::from_be_bytes(*b"some key");
        for (partition, sequence) in [(0, 0_i32), (1, 0), (0, 3)] {
            let stamped = template.stamp(&mut producer, partition, key).unwrap();
            let batch = &template.batch;
            assert_eq!(batch[53..57], sequence.to_be_bytes());
            assert_eq!(batch.windows(8).filter(|bytes| bytes == b"some key").count(), 3);
            assert_eq!(template.key_of(batch).unwrap(), key);
            assert_eq!((checksum(batch), &batch[17..21]), (stamped, &stamped.to_be_bytes()[..]));
        }
    }
}
