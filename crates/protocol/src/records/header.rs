//! The 61-byte header of a format 2 batch.

use super::{BatchError, Codec};
use bytes::{Buf, BufMut};
use headwater_types::{EndOffset, LeaderEpoch, Offset, ProducerEpoch, ProducerId};

/// Bytes before the first record.
pub const HEADER_BYTES: usize = 61;

/// Bytes that a batch's length does not count: base offset and the length itself.
pub const LENGTH_OVERHEAD_BYTES: usize = 12;

/// The position of the first byte that the CRC covers.
pub const CRC_START: usize = 21;

/// The format that has been written since Kafka 0.11.
pub const MAGIC: i8 = 2;

/// CRC-32C, as batches of format 2 use it.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Whose clock stamped the records of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's: each record has its own time.
    #[default]
    CreateTime,
    /// The broker's: the batch's largest timestamp counts for all of its records.
    LogAppendTime,
}

/// The flags of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes(pub i16);

impl Attributes {
    const CODEC: i16 = 0x07;
    const LOG_APPEND_TIME: i16 = 0x08;
    const TRANSACTIONAL: i16 = 0x10;
    const CONTROL: i16 = 0x20;
    pub(super) const DELETE_HORIZON: i16 = 0x40;

    /// The codec of the records.
    ///
    /// # Errors
    ///
    /// [`BatchError::Codec`] for an unknown codec number.
    pub fn codec(self) -> Result<Codec, BatchError> {
        let bits = (self.0 & Self::CODEC) as u8;
        Codec::from_bits(bits).ok_or(BatchError::Codec(bits))
    }

    /// Whose clock stamped the records.
    pub const fn timestamp_type(self) -> TimestampType {
        match self.0 & Self::LOG_APPEND_TIME {
            0 => TimestampType::CreateTime,
            _ => TimestampType::LogAppendTime,
        }
    }

    /// Whether the batch belongs to a transaction.
    pub const fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    /// Whether the batch holds control records, which no application sees.
    pub const fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }

    /// Whether the base timestamp is the delete horizon, the time from which compaction may drop tombstones (KIP-534).
    pub const fn has_delete_horizon(self) -> bool {
        self.0 & Self::DELETE_HORIZON != 0
    }

    /// A copy with the given codec.
    #[must_use]
    pub const fn with_codec(self, codec: Codec) -> Self {
        Self(self.0 & !Self::CODEC | codec.bits() as i16)
    }

    /// A copy with the given timestamp type.
    #[must_use]
    pub(crate) const fn with_timestamp_type(self, kind: TimestampType) -> Self {
        match kind {
            TimestampType::CreateTime => Self(self.0 & !Self::LOG_APPEND_TIME),
            TimestampType::LogAppendTime => Self(self.0 | Self::LOG_APPEND_TIME),
        }
    }

    /// A copy with the transactional flag set.
    #[must_use]
    pub const fn transactional(self) -> Self {
        Self(self.0 | Self::TRANSACTIONAL)
    }

    /// A copy with the control flag set.
    #[must_use]
    pub const fn control(self) -> Self {
        Self(self.0 | Self::CONTROL)
    }

    /// A copy with the flag that marks the base timestamp as the delete horizon.
    #[must_use]
    pub const fn with_delete_horizon(self) -> Self {
        Self(self.0 | Self::DELETE_HORIZON)
    }
}

/// The parsed 61-byte header of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record; 0 as producers send it.
    pub base_offset: Offset,
    /// The number of bytes after this field: the total size minus [`LENGTH_OVERHEAD_BYTES`].
    pub batch_length: i32,
    /// Epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// The format, see [`MAGIC`].
    pub magic: i8,
    /// CRC-32C of everything from [`CRC_START`] on.
    pub crc: u32,
    /// Codec and flags.
    pub attributes: Attributes,
    /// The last record's offset relative to the base offset, even if compaction has removed that record.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, in ms: the first record's timestamp, or the delete horizon.
    pub base_timestamp: i64,
    /// The largest timestamp of a record, in ms, or the time of the append.
    pub max_timestamp: i64,
    /// The idempotent producer, or none.
    pub producer_id: ProducerId,
    /// Its epoch, or none.
    pub producer_epoch: ProducerEpoch,
    /// The sequence number of the first record, or -1.
    pub base_sequence: i32,
    /// The number of records in the batch.
    pub records_count: i32,
}

impl BatchHeader {
    /// Reads a header, and checks only that there are enough bytes. In another format version, the fields after the
    /// magic byte mean something else.
    ///
    /// # Errors
    ///
    /// [`BatchError::TooShort`].
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let Some(mut b) = bytes.get(..HEADER_BYTES) else {
            return Err(BatchError::TooShort { bytes: bytes.len() });
        };
        Ok(Self {
            base_offset: Offset(b.get_i64()),
            batch_length: b.get_i32(),
            leader_epoch: LeaderEpoch(b.get_i32()),
            magic: b.get_i8(),
            crc: b.get_u32(),
            attributes: Attributes(b.get_i16()),
            last_offset_delta: b.get_i32(),
            base_timestamp: b.get_i64(),
            max_timestamp: b.get_i64(),
            producer_id: ProducerId(b.get_i64()),
            producer_epoch: ProducerEpoch(b.get_i16()),
            base_sequence: b.get_i32(),
            records_count: b.get_i32(),
        })
    }

    /// The header's bytes.
    pub fn to_bytes(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let mut b = &mut bytes[..];
        b.put_i64(self.base_offset.0);
        b.put_i32(self.batch_length);
        b.put_i32(self.leader_epoch.0);
        b.put_i8(self.magic);
        b.put_u32(self.crc);
        b.put_i16(self.attributes.0);
        b.put_i32(self.last_offset_delta);
        b.put_i64(self.base_timestamp);
        b.put_i64(self.max_timestamp);
        b.put_i64(self.producer_id.0);
        b.put_i16(self.producer_epoch.0);
        b.put_i32(self.base_sequence);
        b.put_i32(self.records_count);
        bytes
    }

    /// The total size according to the length field; `None` if that length is impossible.
    pub fn size_bytes(&self) -> Option<usize> {
        let length = usize::try_from(self.batch_length).ok()?;
        let size = length.checked_add(LENGTH_OVERHEAD_BYTES)?;
        (size >= HEADER_BYTES).then_some(size)
    }

    /// Offset of the last record, even if compaction has removed it.
    pub const fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0.wrapping_add(self.last_offset_delta as i64))
    }

    /// The first offset after the batch.
    pub const fn end_offset(&self) -> EndOffset {
        EndOffset(self.last_offset().0.wrapping_add(1))
    }

    /// The sequence number of the last record, which wraps at 2^31; -1 if the batch has none.
    pub const fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return -1;
        }
        // As in Kafka: 0 follows i32::MAX.
        let sum = self.base_sequence as i64 + self.last_offset_delta as i64;
        (sum % (1 << 31)) as i32
    }

    /// Whether an idempotent producer wrote the batch.
    pub fn has_producer(&self) -> bool {
        self.producer_id > ProducerId::NONE
    }

    /// The time from which compaction may drop the batch's tombstones, in ms, if it is set.
    pub const fn delete_horizon_ms(&self) -> Option<i64> {
        if self.attributes.has_delete_horizon() { Some(self.base_timestamp) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_castagnoli() {
        assert_eq!(crc32c(b""), 0);
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(crc32c(&[0; 32]), 0x8a91_36aa);
        assert_eq!(crc32c(&[0xff; 32]), 0x62a8_ab43);
    }

    #[test]
    fn sequences_wrap_as_in_kafka() {
        let mut header = BatchHeader::parse(&[0; HEADER_BYTES]).unwrap();
        header.base_sequence = i32::MAX;
        header.last_offset_delta = 0;
        assert_eq!(header.last_sequence(), i32::MAX);
        header.last_offset_delta = 1;
        assert_eq!(header.last_sequence(), 0);
        header.base_sequence = -1;
        assert_eq!(header.last_sequence(), -1);
    }

    #[test]
    fn a_header_round_trips() {
        let bytes: [u8; HEADER_BYTES] = std::array::from_fn(|at| at as u8);
        assert_eq!(BatchHeader::parse(&bytes).unwrap().to_bytes(), bytes);
        assert_eq!(BatchHeader::parse(&bytes[..60]), Err(BatchError::TooShort { bytes: 60 }));
    }
}
