//! Test records whose payload is derived from a number, so that a reader can detect any corrupt byte.

use bytes::Bytes;
use headwater_protocol::records::{
    BatchBuilder, BatchOptions, NewRecord, ProducerStamp, ReceivedBatches,
};
use headwater_types::SplitMix64;

/// The number of distinct record keys. A value's key is the value modulo this number.
pub const RECORD_KEYS: u64 = 50;

/// The size limit for decoding records. The simulation's records are far smaller.
pub(super) const RECORD_BYTES_MAX: usize = 1 << 20;

/// Returns the record payload for `value`: the number itself, followed by bytes derived from it.
pub(super) fn content(value: u64) -> Vec<u8> {
    let length = 16 + usize::try_from(SplitMix64::mix(value) % 400).unwrap_or(0);
    let mut bytes = Vec::with_capacity(length + 8);
    bytes.extend_from_slice(&value.to_be_bytes());
    let mut state = value;
    while bytes.len() < length {
        state = SplitMix64::mix(state.wrapping_add(0x9e37_79b9_7f4a_7c15));
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

/// The inverse of `content`: returns the value that these bytes encode, or `None` if any byte is wrong.
pub(super) fn value_of(bytes: &[u8]) -> Option<u64> {
    let value = u64::from_be_bytes(*bytes.first_chunk()?);
    (content(value) == bytes).then_some(value)
}

/// Builds a batch of `count` records with consecutive values, starting at `first`.
pub fn batch(
    first: u64,
    count: u64,
    timestamp_ms: i64,
    producer: Option<ProducerStamp>,
) -> Option<Bytes> {
    batch_with(BatchOptions { producer, ..BatchOptions::default() }, first, count, timestamp_ms)
}

/// Like `batch`, with custom options.
pub(super) fn batch_with(
    options: BatchOptions,
    first: u64,
    count: u64,
    timestamp_ms: i64,
) -> Option<Bytes> {
    let mut builder = BatchBuilder::new(options);
    for value in first..first + count {
        let content = content(value);
        let key = (value % RECORD_KEYS).to_be_bytes();
        let record = NewRecord {
            timestamp: timestamp_ms,
            key: Some(&key),
            value: Some(&content),
            headers: &[],
        };
        builder.push(record).ok()?;
    }
    builder.finish().ok().map(headwater_protocol::records::ValidBatch::into_bytes)
}

/// The records of one fetch.
#[derive(Debug, Default)]
pub struct Fetched {
    /// Each record's offset and value, in fetch order.
    pub records: Vec<(i64, u64)>,
    /// The next fetch offset.
    pub next: i64,
}

/// Decodes the records in a fetch response, starting at the offset `position`.
///
/// # Errors
/// The data is corrupt, which a broker must never serve to a client. The error describes the corruption.
pub fn read(bytes: Bytes, position: i64) -> Result<Fetched, String> {
    let mut fetched = Fetched { next: position, ..Fetched::default() };
    let found = ReceivedBatches::parse_fetched(bytes);
    if let Some(damage) = found.damage {
        return Err(damage.to_string());
    }
    for received in found.batches {
        let batch = received.validate().map_err(|error| error.to_string())?;
        let header = batch.header();
        let last = header.base_offset.0 + i64::from(header.last_offset_delta);
        let records = batch.records(RECORD_BYTES_MAX).map_err(|error| error.to_string())?;
        for record in records.views() {
            let record = record.map_err(|error| error.to_string())?;
            let Some(value) = record.value.and_then(value_of) else {
                return Err(format!("offset {} holds what nobody has sent", record.offset.0));
            };
            if record.offset.0 >= position {
                fetched.records.push((record.offset.0, value));
            }
        }
        fetched.next = fetched.next.max(last + 1);
    }
    Ok(fetched)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_round_trips_and_a_wrong_byte_is_detected() {
        let bytes = batch(70, 3, 5, None).expect("a batch");
        let fetched = read(bytes.clone(), 1).expect("sound");
        assert_eq!((fetched.records, fetched.next), (vec![(1, 71), (2, 72)], 3));
        let mut wrong = bytes.to_vec();
        if let Some(byte) = wrong.last_mut() {
            *byte ^= 1;
        }
        assert!(read(Bytes::from(wrong), 0).is_err());
    }
}
