//! One partition's queue of batches, oldest first. It decides which batch may be sent, assigns sequence numbers, and
//! preserves the order after failures.
//!
//! With idempotence, each batch carries the producer id, the epoch and a base sequence number. The broker accepts only
//! the next expected sequence, and detects duplicates. So:
//!
//! * A batch gets its sequence number when it is first sent, and keeps it across retries.
//! * A batch is retried only when it is the oldest, and no new batch is sent meanwhile.
//! * The first batch of a sequence is sent alone. A broker without state for a producer accepts any sequence number, so
//!   it would accept the second batch if the first failed.
//! * A rejected or expired batch may leave a sequence gap. The producer does not try to detect that itself: the broker
//!   reports it for the oldest batch. Then, once nothing is in flight, the partition bumps its epoch and restarts at
//!   sequence 0 (KIP-360). The broker rejects delayed requests with the old epoch, so nothing is written twice.
//! * An idle partition that the producer has forgotten uses a new epoch when it is used again. The broker remembers its
//!   last batches, and would otherwise mistake new ones for duplicates.
//! * A transactional producer never raises an epoch itself. A lost batch fails its transaction, and the coordinator gives
//!   the next one a new epoch.

use super::batch::{Batch, BatchKey, Content, increment_sequence};
use super::limits::FIRST_BATCH_BYTES;
use super::producer::ProducerIdAndEpoch;
use bytes::BytesMut;
use headwater_client::BackoffPolicy;
use headwater_client::internal::core::Backoff;
use headwater_protocol::records::{Compression, HEADER_BYTES, ProducerStamp};
use headwater_types::BrokerId;
use std::collections::VecDeque;

/// Why a partition must reset its sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SequenceReset {
    /// The broker found a sequence gap or has no state for the producer, so the producer epoch must be bumped.
    BumpEpoch,
    /// The broker has a higher epoch for the producer, so a new producer id is needed.
    NewProducerId,
}

/// The settings that all partitions of a producer share.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionSettings {
    pub linger_ms: u64,
    /// Batches with a lower serial number do not linger, because of a flush or a full buffer.
    pub flush_before_serial: u64,
    pub delivery_timeout_ms: u64,
    /// A partition counts as lagging once its oldest batch has waited this long for its broker. `u64::MAX` disables the
    /// check.
    pub availability_timeout_ms: u64,
    pub in_flight_max: usize,
    pub idempotent: bool,
    pub transactional: bool,
    pub compression: Compression,
}

#[derive(Debug)]
pub(super) struct Partition<T> {
    /// The partition's leader, or `None` while it is unknown.
    pub leader: Option<BrokerId>,
    /// The partition's batches, oldest first. Only the last one may still accept records.
    pub batches: VecDeque<Batch<T>>,
    /// The broker in whose queue of sendable partitions this partition waits, if any.
    pub queued_at: Option<BrokerId>,
    /// The time of this partition's entry in the producer's `timers`.
    pub timer_ms: Option<u64>,
    /// Whether the oldest batch has waited longer than the availability timeout. The partitioner then prefers other
    /// partitions for keyless records.
    pub lags: bool,
    /// Whether the partitioner prefers it for its leader's rack.
    pub is_near: bool,
    /// No batch is sent before this time.
    pub resume_ms: u64,
    pub backoff: Backoff,
    identity: Option<ProducerIdAndEpoch>,
    next_sequence: i32,
    /// Set when the sequence numbers must be reset, because the broker's sequence does not match the oldest batch.
    pub sequence_reset: Option<SequenceReset>,
    /// Whether the broker has accepted a batch since the sequence started at 0.
    pub established: bool,
    /// Whether sending is blocked until the coordinator has added this partition to the transaction.
    pub awaits_coordinator: bool,
    /// The number of batches in flight.
    in_flight: usize,
    /// The broker that the in-flight batches were sent to.
    sent_to: Option<BrokerId>,
    /// The initial buffer capacity for the next batch: the previous batch's size, rounded up to a power of two.
    capacity_bytes: usize,
}

impl<T> Partition<T> {
    pub fn new(policy: BackoffPolicy, seed: u64) -> Self {
        Self {
            leader: None,
            batches: VecDeque::new(),
            queued_at: None,
            timer_ms: None,
            lags: false,
            is_near: false,
            resume_ms: 0,
            backoff: Backoff::new(policy, seed),
            identity: None,
            next_sequence: 0,
            sequence_reset: None,
            established: false,
            awaits_coordinator: false,
            in_flight: 0,
            sent_to: None,
            capacity_bytes: FIRST_BATCH_BYTES,
        }
    }

    /// Returns the producer id and epoch that this partition's batches carry, or `None` before it has sent a batch.
    pub fn identity(&self) -> Option<ProducerIdAndEpoch> {
        self.identity
    }

    /// Whether a record fits the batch that is open.
    pub fn has_capacity(&self, bytes: usize, batch_bytes: usize) -> bool {
        self.batches.back().is_some_and(|batch| batch.has_capacity(bytes, batch_bytes))
    }

    /// Closes the open batch. Returns false if there is none.
    pub fn close_last(&mut self) -> bool {
        let Some(last) = self.batches.back_mut().filter(|last| !last.closed) else { return false };
        last.closed = true;
        self.capacity_bytes = last.size_bytes().next_power_of_two();
        true
    }

    /// The buffer capacity for a new batch whose first record has `bytes` bytes.
    pub fn new_batch_capacity(&self, bytes: usize) -> usize {
        self.capacity_bytes.max(HEADER_BYTES + bytes)
    }

    /// Opens a batch at the end of the queue.
    pub fn open(
        &mut self,
        key: BatchKey,
        token: T,
        opened_ms: u64,
        buffer: BytesMut,
        settings: &PartitionSettings,
    ) {
        self.batches.push_back(Batch::open(key, token, opened_ms, buffer, settings));
    }

    /// The index of the batch that may be sent now, if any.
    pub fn next_sendable(&self, now_ms: u64, settings: &PartitionSettings) -> Option<usize> {
        let elsewhere = self.in_flight > 0 && self.sent_to != self.leader;
        let in_flight_max =
            if settings.idempotent && !self.established { 1 } else { settings.in_flight_max };
        if self.leader.is_none()
            || elsewhere
            || now_ms < self.resume_ms
            || self.sequence_reset.is_some()
            || self.awaits_coordinator
            || self.in_flight >= in_flight_max
        {
            return None;
        }
        // Send nothing new while a retry is in flight. The broker detects duplicates only among a producer's last five
        // batches, and later batches must not evict the retried one.
        let repeats = |batch: &Batch<T>| batch.is_in_flight() && batch.attempts > 1;
        if settings.idempotent && self.batches.front().is_some_and(repeats) {
            return None;
        }
        let index = self.batches.iter().position(|batch| !batch.is_in_flight())?;
        let batch = self.batches.get(index)?;
        let may = if batch.attempts > 0 {
            index == 0
        } else {
            batch.linger_deadline_ms(settings) <= now_ms
        };
        may.then_some(index)
    }

    /// Takes a batch's records for sending, and assigns its sequence number. A partition without a producer id and
    /// epoch adopts `identity`; if that is `None` too, an idempotent batch cannot be sent.
    pub fn take(
        &mut self,
        index: usize,
        identity: Option<ProducerIdAndEpoch>,
        settings: &PartitionSettings,
    ) -> Option<(BatchKey, Option<ProducerStamp>, Content)> {
        let is_outdated = settings.transactional && self.identity != identity;
        if settings.idempotent && (self.identity.is_none() || is_outdated) {
            self.identity = Some(identity?);
            self.next_sequence = 0;
            self.established = false;
        }
        let batch = self.batches.get_mut(index)?;
        if !batch.closed {
            batch.closed = true;
            self.capacity_bytes = batch.size_bytes().next_power_of_two();
        }
        if let Some(ProducerIdAndEpoch { id, epoch }) = self.identity
            && batch.stamp.is_none()
        {
            batch.stamp = Some(ProducerStamp { id, epoch, base_sequence: self.next_sequence });
            self.next_sequence = increment_sequence(self.next_sequence, batch.records);
        }
        batch.attempts += 1;
        self.in_flight += 1;
        self.sent_to = self.leader;
        Some((batch.key, batch.stamp, std::mem::replace(&mut batch.content, Content::InFlight)))
    }

    /// Returns a batch's records to the partition's queue after its Produce request has ended. Returns the batch's
    /// index in the queue.
    pub fn put_back(&mut self, key: BatchKey, content: Content) -> Option<usize> {
        let index = self.batches.iter().position(|batch| batch.key == key)?;
        let batch = self.batches.get_mut(index)?;
        if batch.is_in_flight() {
            batch.content = content;
            self.in_flight -= 1;
        }
        Some(index)
    }

    /// Resets the sequence numbers if that is pending and nothing is in flight. Returns whether the producer needs a
    /// new id.
    pub fn reset_sequence(&mut self) -> bool {
        if self.in_flight > 0 {
            return false;
        }
        let Some(reset) = self.sequence_reset.take() else { return false };
        self.identity = match reset {
            SequenceReset::BumpEpoch => self.identity.and_then(ProducerIdAndEpoch::bump_epoch),
            SequenceReset::NewProducerId => None,
        };
        self.next_sequence = 0;
        self.established = false;
        for batch in &mut self.batches {
            batch.stamp = None;
        }
        self.identity.is_none()
    }

    /// Returns the time at which the oldest batch exceeds `partitioner.availability.timeout.ms`, which marks the
    /// partition as lagging.
    fn lags_from_ms(&self, settings: &PartitionSettings) -> u64 {
        let lingered = |batch: &Batch<T>| batch.opened_ms.saturating_add(settings.linger_ms);
        let due_ms = self.batches.front().map_or(u64::MAX, lingered);
        due_ms.saturating_add(settings.availability_timeout_ms)
    }

    /// Sets `lags` to whether the oldest batch has waited for its broker beyond the availability timeout.
    pub fn update_lag(&mut self, now_ms: u64, settings: &PartitionSettings) {
        self.lags = self.lags_from_ms(settings) <= now_ms;
    }

    /// The time at which the partition must be checked again, unless an event comes first.
    pub fn next_check_ms(&self, now_ms: u64, settings: &PartitionSettings) -> Option<u64> {
        let untold = self.batches.iter().find(|batch| batch.token.is_some())?;
        let given_up = untold.opened_ms.saturating_add(settings.delivery_timeout_ms);
        let waiting = self.batches.iter().find(|batch| !batch.is_in_flight());
        let due = waiting.and_then(|batch| {
            let due = batch.linger_deadline_ms(settings).max(self.resume_ms);
            // Set no timer for a batch whose linger and backoff have already ended. It waits for an event instead, such
            // as a response or new metadata.
            (due > now_ms).then_some(due)
        });
        let lags_from = self.lags_from_ms(settings);
        let lags = if lags_from > now_ms { lags_from } else { u64::MAX };
        Some(due.unwrap_or(u64::MAX).min(given_up).min(lags))
    }
}
