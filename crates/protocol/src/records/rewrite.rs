//! Changes to a batch that its CRC covers.

use super::build::{assemble, seal};
use super::{
    BatchError, BatchHeader, BatchRecords, Codec, Compression, ProducerStamp, TimestampType,
    ValidBatch, compress,
};
use bytes::BytesMut;

impl ValidBatch {
    /// Sets log-append time, so that all records get the timestamp `now_ms`. The record bytes do not change, because
    /// readers use the batch's largest timestamp instead.
    ///
    /// # Errors
    ///
    /// None in practice, because the size does not change.
    pub fn with_log_append_time(self, now_ms: i64) -> Result<Self, BatchError> {
        let mut header = *self.header();
        header.attributes = header.attributes.with_timestamp_type(TimestampType::LogAppendTime);
        header.max_timestamp = now_ms;
        self.with_header(header)
    }

    /// Sets the timestamp type to create time, for producers that send log-append time.
    ///
    /// # Errors
    ///
    /// None in practice, because the size does not change.
    pub fn with_create_time(self) -> Result<Self, BatchError> {
        let mut header = *self.header();
        header.attributes = header.attributes.with_timestamp_type(TimestampType::CreateTime);
        self.with_header(header)
    }

    /// Replaces the producer id, epoch and base sequence, so that a producer can resend the batch after resetting its
    /// sequence.
    ///
    /// # Errors
    ///
    /// None in practice, because the size does not change.
    pub fn with_producer(self, producer: ProducerStamp) -> Result<Self, BatchError> {
        let mut header = *self.header();
        header.producer_id = producer.id;
        header.producer_epoch = producer.epoch;
        header.base_sequence = producer.base_sequence;
        self.with_header(header)
    }

    fn with_header(self, header: BatchHeader) -> Result<Self, BatchError> {
        // Modify the bytes in place unless they are shared.
        let buffer = self.into_bytes().try_into_mut();
        seal(header, buffer.unwrap_or_else(|shared| BytesMut::from(shared.as_ref())))
    }

    /// Recompresses the batch's records with `compression`.
    ///
    /// # Errors
    ///
    /// The records are damaged, not as many as the header says, or larger than `limit_bytes`, or a
    /// codec was not compiled in.
    pub fn recompressed(
        self,
        compression: Compression,
        limit_bytes: usize,
    ) -> Result<Self, BatchError> {
        let records = self.records(limit_bytes)?;
        records.walk(|_, _| true)?;
        records.compressed(compression)
    }
}

impl BatchRecords {
    /// Builds a batch of these records with `compression`. The caller must check that the records match the header, see
    /// [`BatchRecords::scan`].
    ///
    /// # Errors
    ///
    /// The codec was not compiled in, or does not know the level.
    pub fn compressed(&self, compression: Compression) -> Result<ValidBatch, BatchError> {
        let mut header = *self.header();
        header.attributes = header.attributes.with_codec(compression.codec);
        match compression.codec {
            Codec::None => assemble(header, self.bytes()),
            codec => {
                let payload = compress(compression, self.bytes())
                    .map_err(|source| BatchError::compression(codec, source))?;
                assemble(header, &payload)
            }
        }
    }
}
