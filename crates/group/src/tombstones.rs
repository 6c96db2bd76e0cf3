//! Batches the tombstones of background cleanup, for expired offsets and timed-out members.
//!
//! Each coordinator tick writes one batch, but the number of tombstones and the length of their keys are unbounded. So
//! a tick writes only some of them, because the log would reject an oversized batch on every retry.

use crate::record::Record;

/// The maximum number of tombstones per batch. Other requests wait while the batch is built.
const RECORDS_MAX: usize = 1_000;

/// The total key size at which a batch counts as full. The last record may exceed it by up to 64 KiB, which still fits
/// Kafka's default `max.message.bytes` of 1 MiB.
const BYTES_MAX: usize = 512 << 10;

/// Tombstones that are written together as one batch of bounded size.
#[derive(Debug, Default)]
pub(crate) struct TombstoneBatch {
    tombstones: Vec<Record>,
    bytes: usize,
}

impl TombstoneBatch {
    /// Whether further tombstones must wait for the next batch.
    pub fn is_full(&self) -> bool {
        self.tombstones.len() >= RECORDS_MAX || self.bytes >= BYTES_MAX
    }

    /// Adds a tombstone.
    pub fn push(&mut self, tombstone: Record) {
        self.bytes += tombstone.encode().map_or(0, |encoded| encoded.key.len());
        self.tombstones.push(tombstone);
    }

    /// Adds tombstones that must be in the same batch.
    pub fn extend(&mut self, tombstones: impl IntoIterator<Item = Record>) {
        tombstones.into_iter().for_each(|tombstone| self.push(tombstone));
    }

    /// The collected tombstones.
    pub fn into_tombstones(self) -> Vec<Record> {
        self.tombstones
    }
}
