//! Converts messages from before Kafka 0.11 into v2 record batches during compaction.
//!
//! Apache Kafka compacts such messages in the legacy format, which Headwater cannot write. A v2 batch can hold all
//! their information, and takes less space when there are many messages.

use super::reader::ReadBatch;
use crate::batch::{BatchError, DECOMPRESSED_BYTES_MAX, ReceivedBatch};
use crate::log::head::ParsedHeader;
use headwater_protocol::records::{BatchBuilder, BatchOptions, Codec, NewRecord, Record};
use headwater_types::LeaderEpoch;

/// A new batch begins once the collected messages reach this size.
const BATCH_BYTES: usize = 64 * 1024;

/// Collects legacy messages (from before Kafka 0.11) to convert them into one record batch.
#[derive(Debug, Default)]
pub(super) struct LegacyMessages {
    records: Vec<Record>,
    /// The compression codec that all collected messages share, as attribute bits.
    codec: u8,
    bytes: usize,
    /// The file position of the first collected message.
    position: u64,
}

impl LegacyMessages {
    /// Adds a message or a compressed message set. If it does not fit into the current batch, returns that batch and
    /// starts a new one.
    pub fn add(
        &mut self,
        head: &ParsedHeader,
        position: u64,
        message: &ReceivedBatch,
    ) -> Result<Option<ReadBatch>, BatchError> {
        let records = message.legacy_records(DECOMPRESSED_BYTES_MAX)?;
        let codec = (head.attributes & 0x07) as u8;
        let first = self.records.first().map_or(head.last, |first| first.offset.0);
        let is_near = i32::try_from(head.last.saturating_sub(first)).is_ok();
        let goes_with_them = codec == self.codec && self.bytes < BATCH_BYTES && is_near;
        let before = if goes_with_them { None } else { self.finish()? };
        if self.records.is_empty() {
            (self.codec, self.position) = (codec, position);
        }
        self.bytes += head.size;
        self.records.extend(records);
        Ok(before)
    }

    /// Builds a batch from the collected messages.
    pub fn finish(&mut self) -> Result<Option<ReadBatch>, BatchError> {
        let Self { records, codec, position, .. } = std::mem::take(self);
        let Some(base_offset) = records.first().map(|first| first.offset) else { return Ok(None) };
        let mut batch = BatchBuilder::new(BatchOptions {
            compression: Codec::from_bits(codec).ok_or(BatchError::Codec(codec))?.into(),
            base_offset,
            leader_epoch: LeaderEpoch::NONE,
            ..BatchOptions::default()
        });
        for record in &records {
            let delta = record.offset.0.checked_sub(base_offset.0);
            let delta = delta.and_then(|delta| i32::try_from(delta).ok());
            let new = NewRecord {
                timestamp: record.timestamp,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &[],
            };
            batch.push_at(delta.ok_or(BatchError::Offset(record.offset.0))?, new)?;
        }
        let batch = batch.finish()?;
        let head = ParsedHeader::parse(batch.bytes()).ok_or(BatchError::Offset(base_offset.0))?;
        Ok(Some(ReadBatch { head, position, batch, is_converted: true }))
    }
}
