//! Prevents hanging transactions on the leader (KIP-890).
//!
//! Before a producer's first batch of a transaction, the leader asks the coordinator whether the partition belongs to
//! that transaction. The transaction may end while the response is in flight. If its marker bumps the producer epoch,
//! the batch is rejected as stale. Otherwise the [`Verification`] shows that a marker was appended after the request.

use super::Log;
use super::types::{AppendOptions, Appended, Origin};
use crate::batch::ValidBatch;
use crate::error::AppendError;
use headwater_protocol::records::{BatchHeader, EndTransactionMarker};
use headwater_types::{EndOffset, LeaderEpoch, ProducerEpoch, ProducerId};

/// The log end offset just before the leader asked the transaction coordinator whether this partition belongs to a
/// transaction. It is valid only within one leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verification {
    log_end: EndOffset,
}

/// A transaction coordinator's request to commit or abort a producer's transaction in this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionEnd {
    /// The id of the producer whose transaction ends.
    pub producer: ProducerId,
    /// The producer epoch of the transaction marker.
    pub epoch: ProducerEpoch,
    /// The transaction marker's content: commit or abort, and the coordinator epoch.
    pub marker: EndTransactionMarker,
    /// Whether the marker bumps the producer epoch (`transaction.version` 2).
    pub raises_epoch: bool,
}

impl Log {
    /// Begins to verify a producer's transaction with its coordinator. Returns `None` if that is not needed: the
    /// transaction is already open in this log, or the epoch is stale and will be rejected anyway.
    pub fn begin_verification(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
    ) -> Option<Verification> {
        let is_decided = self.producers.get(producer.0).is_some_and(|known| {
            known.epoch > epoch.0 || known.epoch == epoch.0 && known.transaction_first.is_some()
        });
        (!is_decided).then_some(Verification { log_end: self.log_end })
    }

    /// Checks that a transactional batch may be appended now. `verified` is a verification that the coordinator has
    /// confirmed.
    ///
    /// # Errors
    /// The batch would open a transaction that the coordinator has not verified, or whose verification is stale.
    pub fn check_verified(
        &self,
        batch: &BatchHeader,
        verified: Option<Verification>,
    ) -> Result<(), AppendError> {
        let (producer, epoch) = (batch.producer_id, batch.producer_epoch);
        let ended_at = self.producers.get(producer.0).map_or(-1, |known| known.last_marker_offset);
        // The verification is stale if a transaction marker was appended after it began. A log that was reopened after
        // a move between log directories has forgotten its marker offsets, so assume that any append before the
        // reopening may have been a marker.
        let holds =
            |since: Verification| ended_at < since.log_end.0 && self.end_at_open <= since.log_end;
        if self.begin_verification(producer, epoch).is_none() || verified.is_some_and(holds) {
            return Ok(());
        }
        let message =
            format!("Record was not part of an ongoing transaction of producer {producer}");
        Err(AppendError::InvalidTxnState { message })
    }

    /// Appends the marker that ends a transaction, as the leader in `epoch`.
    ///
    /// # Errors
    /// The producer or the coordinator is fenced, or the file cannot be written.
    pub fn append_marker(
        &mut self,
        end: TransactionEnd,
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        // A late duplicate of the last transaction marker must not end the next transaction. If no transaction is open,
        // the duplicate is harmless and is accepted, so that the coordinator can make progress (KAFKA-19999).
        if let Some(known) = self.producers.get(end.producer.0)
            && end.raises_epoch
            && known.epoch == end.epoch.0
            && known.transaction_first.is_some()
            && end.epoch.0 != i16::MAX
        {
            let (producer, epoch) = (end.producer, end.epoch);
            return Err(AppendError::InvalidProducerEpoch { producer, epoch, latest: epoch });
        }
        let batch: ValidBatch = end
            .marker
            .to_batch(end.producer, end.epoch, now_ms)
            .map_err(|error| AppendError::Corrupt { problem: error.to_string() })?;
        let options = AppendOptions { origin: Origin::Coordinator, ..AppendOptions::default() };
        let appended = self.append_as_leader(vec![batch], epoch, now_ms, options)?;
        if !end.raises_epoch {
            self.producers.set_last_marker_offset(end.producer.0, appended.last.0);
        }
        Ok(appended)
    }
}
