//! Rebuilds a coordinator's state machine by replaying its log.

use crate::open_transactions::OpenTransactions;
use crate::{Machine, Shard};
use bytes::Bytes;
use headwater_protocol::records::{EndTransactionMarker, ValidBatch};
use headwater_types::{EndOffset, Now, Offset};

/// The maximum size of a batch after decompression.
const BATCH_BYTES_MAX: usize = 256 << 20;

/// A state machine that is being loaded from its log. It cannot handle requests yet.
///
/// Unreadable records are skipped and counted, so that a bad record affects only its own key.
pub struct Loader<M: Machine> {
    machine: M,
    end: EndOffset,
    skipped: Skipped,
    open_transactions: OpenTransactions<M::Record>,
}

/// The records and batches that a loader could not read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Skipped {
    /// The number of skipped records and batches.
    pub count: usize,
    /// The offset of the first skipped record or batch, and its error.
    pub first: Option<(Offset, String)>,
}

impl Skipped {
    fn add(&mut self, offset: Offset, why: &dyn std::fmt::Display) {
        self.count += 1;
        self.first.get_or_insert_with(|| (offset, why.to_string()));
    }
}

impl<M: Machine> Loader<M> {
    /// Starts loading into an empty state machine.
    pub fn new(machine: M) -> Self {
        Self {
            machine,
            end: EndOffset(0),
            skipped: Skipped::default(),
            open_transactions: OpenTransactions::default(),
        }
    }

    /// Applies the next batch of the log.
    ///
    /// The records of a transaction take effect when it commits, unless a later record with the same key has already
    /// been applied.
    pub fn apply(&mut self, batch: &ValidBatch) {
        let header = *batch.header();
        self.end = header.end_offset();
        let records = match batch.records(BATCH_BYTES_MAX) {
            Ok(records) => records,
            Err(error) => return self.skipped.add(header.base_offset, &error),
        };
        for record in records {
            let record = match record {
                Ok(record) => record,
                Err(error) => return self.skipped.add(header.base_offset, &error),
            };
            if header.attributes.is_control() {
                if let Some(marker) = EndTransactionMarker::from_record(&record) {
                    for record in self.open_transactions.end(header.producer_id, marker.commit) {
                        self.machine.apply(record);
                    }
                }
                continue;
            }
            let Some(key) = record.key else {
                self.skipped.add(record.offset, &"a record without a key");
                continue;
            };
            match M::decode(key.clone(), record.value) {
                Ok(None) => {}
                Ok(Some(read)) if header.attributes.is_transactional() => {
                    self.open_transactions.add(
                        header.producer_id,
                        Bytes::copy_from_slice(&key),
                        read,
                    );
                }
                Ok(Some(read)) => {
                    self.open_transactions.overwrite(&key);
                    self.machine.apply_at(read, record.timestamp);
                }
                Err(error) => self.skipped.add(record.offset, &error),
            }
        }
    }

    /// The records and batches skipped so far.
    pub fn skipped(&self) -> &Skipped {
        &self.skipped
    }

    /// Ends loading at the end of the log, and returns a shard that accepts requests. Responses wait until
    /// `high_watermark` covers all loaded records.
    pub fn finish(mut self, now: Now, cluster: &M::World, high_watermark: EndOffset) -> Shard<M> {
        self.machine.loaded(now, cluster);
        Shard::new(self.machine, self.open_transactions, self.end, high_watermark)
    }
}
