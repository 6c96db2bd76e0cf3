//! Batches the tombstones of background cleanup, for expired offsets and timed-out members.
//!
//! One step writes one batch, but the number of tombstones and the length of their keys are unbounded. So each step
//! takes only some, because the log would reject an oversized batch on every retry.

use crate::record::Record;

/// The maximum number of records per step, because other requests wait during it.
const RECORDS_MAX: usize = 1_000;

/// The limit on a step's total key size. One more record adds at most 64 KiB, and the log accepts 1 MiB by Kafka's
/// default (`max.message.bytes`).
const BYTES_MAX: usize = 512 << 10;

/// The tombstones of one step.
#[derive(Debug, Default)]
pub(crate) struct TombstoneBatch {
    tombstones: Vec<Record>,
    bytes: usize,
}

impl TombstoneBatch {
    /// Whether further tombstones must wait for the next step.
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
