//! Records to send, and the positions at which they were written.

use super::limits::RECORD_FRAME_BYTES_MAX;
use headwater_protocol::records::RecordHeader;
use headwater_protocol::wire::Str;
use headwater_types::Offset;

/// A record to be sent. It borrows its topic, key, value and headers. `send` copies the data straight into a batch
/// before it returns, and makes no other copy.
///
/// ```
/// use headwater_producer::Record;
///
/// let order = String::from(r#"{"id": 42}"#);
/// let record = Record::to("orders").key("customer-7").value(&order);
/// assert_eq!(record.key, Some(&b"customer-7"[..]));
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Record<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition; `None` leaves it to the partitioner.
    pub partition: Option<i32>,
    /// The key. Records with the same key go to the same partition, and compaction keeps the last.
    pub key: Option<&'a [u8]>,
    /// The value; `None` deletes the key from a compacted topic.
    pub value: Option<&'a [u8]>,
    /// The record's headers.
    pub headers: &'a [RecordHeader<'a>],
    /// The timestamp in milliseconds since 1970; `None` uses the current time.
    pub timestamp_ms: Option<i64>,
}

impl<'a> Record<'a> {
    /// A record for a topic, without key and value.
    pub fn to(topic: &'a str) -> Self {
        Self { topic, ..Self::default() }
    }

    /// Sets the record's key.
    #[must_use]
    pub fn key<K: AsRef<[u8]> + ?Sized>(self, key: &'a K) -> Self {
        Self { key: Some(key.as_ref()), ..self }
    }

    /// Sets the record's value.
    #[must_use]
    pub fn value<V: AsRef<[u8]> + ?Sized>(self, value: &'a V) -> Self {
        Self { value: Some(value.as_ref()), ..self }
    }

    /// Sends the record to this partition, regardless of its key.
    #[must_use]
    pub fn partition(self, partition: i32) -> Self {
        Self { partition: Some(partition), ..self }
    }

    /// Sets the record's headers.
    #[must_use]
    pub fn headers(self, headers: &'a [RecordHeader<'a>]) -> Self {
        Self { headers, ..self }
    }

    /// Sets the record's timestamp, in milliseconds since 1970.
    #[must_use]
    pub fn timestamp_ms(self, timestamp_ms: i64) -> Self {
        Self { timestamp_ms: Some(timestamp_ms), ..self }
    }

    /// An upper bound on the record's size in a batch. It matches the Java client's estimate, so that both clients
    /// accept the same records.
    pub(super) fn bytes_max(&self) -> usize {
        let part =
            |part: Option<&[u8]>| part.map_or(1, |part| length_bytes(part.len()) + part.len());
        let headers = self.headers.iter().map(|header| part(Some(header.key)) + part(header.value));
        let headers = length_bytes(self.headers.len()) + headers.sum::<usize>();
        RECORD_FRAME_BYTES_MAX + part(self.key) + part(self.value) + headers
    }
}

/// Returns the encoded size of `length` as a zigzag varint, which holds seven bits per byte and needs one extra bit for
/// the sign.
fn length_bytes(length: usize) -> usize {
    let bits = usize::BITS - length.leading_zeros() + 1;
    bits.div_ceil(7) as usize
}

/// Where a record was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordMetadata {
    /// The topic's name.
    pub topic: Str,
    /// The partition index.
    pub partition: i32,
    /// The offset in the partition. `None` with acks=0, and for a duplicate batch whose offset the broker no longer
    /// knows.
    pub offset: Option<Offset>,
    /// The timestamp in milliseconds since 1970: the record's own, or the broker's if the topic has
    /// `message.timestamp.type=LogAppendTime`.
    pub timestamp_ms: i64,
}

/// The position of consecutive records that were written together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The topic's name.
    pub topic: Str,
    /// The partition index.
    pub partition: i32,
    /// The offset of the first record, see [`RecordMetadata::offset`].
    pub base_offset: Option<Offset>,
    /// The broker's append time, if it replaces the records' own timestamps.
    pub log_append_time_ms: Option<i64>,
}

impl Written {
    /// Returns the partition, offset and timestamp of the record at `index` among these records.
    pub fn metadata(&self, index: u32, timestamp_ms: i64) -> RecordMetadata {
        RecordMetadata {
            topic: self.topic.clone(),
            partition: self.partition,
            offset: self.base_offset.map(|base| Offset(base.0.saturating_add(i64::from(index)))),
            timestamp_ms: self.log_append_time_ms.unwrap_or(timestamp_ms),
        }
    }
}
