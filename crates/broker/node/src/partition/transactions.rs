//! A partition leader's transaction logic: appends verified batches and transaction markers.

use super::appending::{Append, LeaderAppended, Source};
use super::{Partition, PartitionError, PendingAppend, Phase, check_epoch};
use crate::outbox::Outbox;
use headwater_log::{
    ActiveProducer, AppendError, AppendOptions, Appended, Log, Origin, TransactionEnd, Verification,
};
use headwater_protocol::records::ValidBatch;
use headwater_transaction::Producer;
use headwater_types::{LeaderEpoch, Now, Offset, ProducerId};
use std::ops::Range;
use std::sync::Arc;

/// Proof that a producer's batch may be appended in its transaction: see [`Verification`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct VerificationGuard {
    /// The leader epoch in which verification began. The guard is invalid in a later epoch, because another leader may
    /// have ended the transaction meanwhile.
    epoch: LeaderEpoch,
    verification: Option<Verification>,
}

impl VerificationGuard {
    /// Whether the coordinator has to confirm the transaction before this guard may be used.
    pub fn needs_coordinator(self) -> bool {
        self.verification.is_some()
    }
}

/// A batch of a transaction.
pub(crate) struct TransactionalBatch {
    pub batch: ValidBatch,
    pub origin: Origin,
    /// The guard from verifying the transaction with its coordinator, which is checked at append time. `None` if
    /// `transaction.partition.verification.enable` is off.
    pub guard: Option<VerificationGuard>,
    /// Whether a producer that the log does not know must begin with sequence 0 (`transaction.version` 2).
    pub begins_at_zero: bool,
}

impl TransactionalBatch {
    fn append_to(
        self,
        log: &mut Log,
        epoch: LeaderEpoch,
        now: Now,
        options: AppendOptions,
    ) -> Result<Appended, AppendError> {
        let header = self.batch.header();
        if let Some(guard) = self.guard {
            log.check_verified(header, guard.verification)?;
        }
        let (producer, first_sequence) = (header.producer_id, header.base_sequence);
        if self.begins_at_zero && first_sequence != 0 && !log.knows_producer(producer) {
            return Err(AppendError::OutOfOrderSequence {
                producer,
                first_sequence,
                last_sequence: -1,
            });
        }
        log.append_as_leader(vec![self.batch], epoch, now.wall_ms, options)
    }
}

impl Partition {
    /// Begins the verification of a producer's transaction.
    ///
    /// # Errors
    /// This broker does not lead, or the log is not open.
    pub(crate) fn begin_verification(
        &self,
        producer: Producer,
        now: Now,
    ) -> Result<VerificationGuard, PartitionError> {
        let state = &mut *self.state.lock();
        self.open_if_new(state, now)?;
        // If mirroring has just stopped, the log may still have a source cluster's producer under this id. So treat the
        // producer as unknown, which always requires verification.
        let id = if state.unfinished_stop().is_some() { ProducerId::NONE } else { producer.id };
        let serving = state.phase.serving()?;
        let epoch = check_epoch(serving.role.leader(), LeaderEpoch::NONE)?.epoch();
        Ok(VerificationGuard {
            epoch,
            verification: serving.log.begin_verification(id, producer.epoch),
        })
    }

    /// Appends a transactional batch. `epoch` is as in [`Partition::append_in_epoch`].
    ///
    /// # Errors
    /// On any error, the batch was not appended.
    pub(crate) fn append_transactional(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        batch: TransactionalBatch,
        min_in_sync: Option<usize>,
        now: Now,
        out: &mut Outbox,
    ) -> Result<LeaderAppended, PartitionError> {
        let state = &mut *self.state.lock();
        let leader = state.phase.serving().ok().and_then(|serving| serving.role.leader());
        if leader.zip(batch.guard).is_some_and(|(leader, guard)| leader.epoch() != guard.epoch) {
            return Err(PartitionError::NotLeader);
        }
        let bytes = batch.batch.size_bytes();
        let source = Source::Client { has_sequences: batch.origin == Origin::Client };
        let options = self.append_options(batch.origin);
        let write = |log: &mut Log, epoch| batch.append_to(log, epoch, now, options);
        let append = Append { epoch, min_in_sync, bytes: Some(bytes), source };
        let appended = self.append_locked(state, append, write, now, out);
        state.counters.count_produce(bytes, &appended);
        Ok(LeaderAppended {
            appended: appended?,
            acknowledges_early: state
                .leader()
                .is_some_and(|leader| self.acknowledges_early(leader)),
        })
    }

    /// Appends a commit or abort marker with `acks=all` semantics. `epoch` is the expected leader epoch, as in
    /// [`Partition::append_in_epoch`].
    ///
    /// # Errors
    /// Nothing was appended.
    pub(crate) fn append_marker(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        end: TransactionEnd,
        now: Now,
        out: &mut Outbox,
    ) -> Result<PendingAppend, PartitionError> {
        let min_in_sync = Some(self.min_in_sync());
        let source = Source::Client { has_sequences: false };
        let write = |log: &mut Log, epoch| log.append_marker(end, epoch, now.wall_ms);
        let append = Append { epoch, min_in_sync, bytes: None, source };
        let appended = self.append_locked(&mut self.state.lock(), append, write, now, out)?;
        Ok(PendingAppend::from(&appended))
    }

    /// Returns the producer with the oldest open transaction and the time of its last write, if this broker leads.
    /// The outer `None` means that another thread holds the partition's lock.
    pub(crate) fn try_oldest_transaction(&self) -> Option<Option<(ActiveProducer, i64)>> {
        let Phase::Serving(serving) = &self.state.try_lock()?.phase else { return Some(None) };
        let oldest = serving.role.leader().and_then(|_| serving.log.oldest_open_transaction());
        Some(oldest.and_then(|one| Some((one, serving.log.producer_written_ms(one.producer)?))))
    }

    /// Whether this offset range is known to have nothing to deliver, because it covers only transaction markers,
    /// aborted records and offsets removed by compaction.
    pub(crate) fn has_no_records(&self, offsets: Range<Offset>) -> bool {
        let state = self.state.lock();
        let Phase::Serving(serving) = &state.phase else { return false };
        if serving.is_remote(offsets.start) {
            return false;
        }
        let has_records = serving.log.has_records(offsets);
        self.report_damage(&serving.log);
        has_records.is_ok_and(|has| !has) && serving.log.damage().is_none()
    }

    /// Whether an appended transaction marker is below the high watermark. If not, registers the node's marker queue to
    /// run again when that may have changed.
    ///
    /// # Errors
    /// As [`Partition::is_append_committed`].
    pub(crate) fn watch_marker(
        &self,
        pending_append: PendingAppend,
    ) -> Result<bool, PartitionError> {
        if self.is_append_committed(pending_append)? {
            return Ok(true);
        }
        self.state.lock().waiters.watch_markers();
        self.is_append_committed(pending_append)
    }
}
