//! Completes, retries, splits, fails or expires batches. Each record's outcome is reported exactly once.

use super::super::batch::Content;
use super::super::dispatch::OutgoingBatch;
use super::super::error::ProduceError;
use super::super::record::Written;
use super::super::topics::PartitionSlot;
use super::super::verdict::{Attempt, Verdict};
use super::{Action, Producer, index_of};
use headwater_protocol::records::Codec;
use headwater_types::ErrorCode;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

impl<T: Clone> Producer<T> {
    /// Completes, fails, splits or retries a batch, according to the broker's response.
    pub(super) fn apply_verdict(
        &mut self,
        now_ms: u64,
        sent: &OutgoingBatch,
        content: Content,
        verdict: Verdict,
    ) {
        let settings = self.settings;
        let Some(topic) = self.topics.get_mut(sent.slot.topic) else { return };
        let Some(partition) = topic.partitions.get_mut(sent.slot.partition) else { return };
        let Some(index) = partition.put_back(sent.key, content) else { return };
        let Some(batch) = partition.batches.get_mut(index) else { return };
        // A batch without a token was already reported as failed, so it is not retried.
        let untold = batch.token.is_some();
        let (error, refresh, attempt) = match verdict {
            Verdict::Written(written) => {
                partition.backoff.succeeded();
                partition.established = true;
                return self.complete_batch(sent.slot, index, Ok(written));
            }
            Verdict::Refused { error, record_errors } => {
                return self.refuse(sent.slot, index, error, record_errors);
            }
            Verdict::TooLarge(error) => {
                let parts = match &batch.content {
                    Content::Sealed(sealed) => batch.split(sealed, &settings, usize::MAX),
                    Content::Records(_) | Content::Broken(_) | Content::InFlight => None,
                };
                let Some(parts) = parts else {
                    return self.complete_batch(sent.slot, index, Err(error));
                };
                // Shrink later batches, so that the broker does not reject them too.
                topic.batch_bytes = topic.batch_bytes.min(batch.charged_bytes / 2);
                self.incomplete.remove(&sent.key);
                self.used_bytes -= batch.charged_bytes;
                partition.batches.remove(index);
                for part in parts.into_iter().rev() {
                    self.incomplete.insert(part.key);
                    self.used_bytes += part.charged_bytes;
                    partition.batches.insert(index, part);
                }
                return;
            }
            Verdict::Retry { error, refresh, attempt } => (error, refresh, attempt),
            Verdict::OutOfSequence { error, .. } if index == 0 && settings.transactional => {
                return self.complete_batch(sent.slot, index, Err(error));
            }
            Verdict::OutOfSequence { error, reset } => {
                if index == 0 {
                    partition.sequence_reset = Some(reset);
                }
                (error, false, Attempt::Sent)
            }
        };
        batch.failures += u32::from(attempt == Attempt::Sent);
        batch.is_in_doubt |= attempt == Attempt::Sent
            && matches!(
                error.error_code(),
                None | Some(ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend)
            );
        if !untold || batch.failures > self.config.retries {
            return self.complete_batch(sent.slot, index, Err(error));
        }
        batch.last_error = Some(Arc::new(error));
        if index == 0 {
            let wait_ms = partition.backoff.failed();
            partition.resume_ms = now_ms.saturating_add(wait_ms);
        }
        self.refresh_wanted |= refresh;
    }

    /// Removes a batch and reports its outcome.
    fn complete_batch(
        &mut self,
        slot: PartitionSlot,
        index: usize,
        outcome: Result<Written, ProduceError>,
    ) {
        let Some(partition) = self.topics.partition_mut(slot) else { return };
        let Some(batch) = partition.batches.remove(index) else { return };
        self.used_bytes = self.used_bytes.saturating_sub(batch.charged_bytes);
        self.incomplete.remove(&batch.key);
        let records = batch.range();
        if let Some(token) = batch.token {
            self.actions.push(Action::Settle { token, records, outcome });
        }
        // Return the buffer to the pool only if the batch is uncompressed. Compression writes to a new buffer, which
        // did not come from the pool.
        if let Content::Sealed(sealed) = batch.content
            && self.settings.compression.codec == Codec::None
        {
            self.buffer_pool.recycle(sealed.into_bytes());
        }
    }

    /// Fails a rejected batch. Each record in `record_errors` gets its own error, and the others get `error`.
    fn refuse(
        &mut self,
        slot: PartitionSlot,
        index: usize,
        error: ProduceError,
        record_errors: BTreeMap<u32, ProduceError>,
    ) {
        let found = self.topics.partition_mut(slot).and_then(|p| p.batches.get(index));
        let Some((token, records)) = found.and_then(|b| Some((b.token.clone()?, b.range()))) else {
            return self.complete_batch(slot, index, Err(error));
        };
        let mut from = records.start;
        let mut tell = |records: Range<u32>, error: ProduceError| {
            if !records.is_empty() {
                let outcome = Err(error);
                self.actions.push(Action::Settle { token: token.clone(), records, outcome });
            }
        };
        for (offset, own) in record_errors {
            let at = records.start.saturating_add(offset);
            if at < from || at >= records.end {
                continue;
            }
            tell(from..at, error.clone());
            tell(at..at + 1, own);
            from = at + 1;
        }
        tell(from..records.end, error.clone());
        if let Some(batch) = self.topics.partition_mut(slot).and_then(|p| p.batches.get_mut(index))
        {
            batch.token = None;
        }
        self.complete_batch(slot, index, Err(error));
    }

    /// Fails batches that have exceeded the delivery timeout. One that is in flight stays queued until its request
    /// ends, so that nothing overtakes it.
    pub(super) fn expire_batches(&mut self, now_ms: u64, slot: PartitionSlot) {
        let timeout_ms = self.settings.delivery_timeout_ms;
        let Some(topic) = self.topics.get_mut(slot.topic) else { return };
        let name = &topic.name;
        let Some(partition) = topic.partitions.get_mut(slot.partition) else { return };
        let is_old = |opened_ms: u64| now_ms.saturating_sub(opened_ms) >= timeout_ms;
        if !partition.batches.front().is_some_and(|batch| is_old(batch.opened_ms)) {
            return;
        }
        let mut index = 0;
        while let Some(batch) = partition.batches.get_mut(index)
            && is_old(batch.opened_ms)
        {
            if let Some(token) = batch.token.take() {
                let error = ProduceError::NotAcknowledged {
                    topic: name.to_string(),
                    partition: index_of(slot),
                    waited_ms: now_ms.saturating_sub(batch.opened_ms),
                    last: batch.last_error.take().or_else(|| self.last_error.clone()),
                };
                let (records, outcome) = (batch.range(), Err(error));
                self.actions.push(Action::Settle { token, records, outcome });
                self.incomplete.remove(&batch.key);
            }
            if batch.is_in_flight() {
                index += 1;
            } else if let Some(batch) = partition.batches.remove(index) {
                self.used_bytes = self.used_bytes.saturating_sub(batch.charged_bytes);
            }
        }
    }

    /// Fails all pending records with `error`, and returns how many there were.
    pub(super) fn fail_all(&mut self, error: &ProduceError) -> u64 {
        let mut given_up = 0;
        for slot in self.topics.slots() {
            let Some(partition) = self.topics.partition_mut(slot) else { continue };
            for batch in &mut partition.batches {
                batch.closed = true;
                if let Some(token) = batch.token.take() {
                    given_up += u64::from(batch.records);
                    let (records, outcome) = (batch.range(), Err(error.clone()));
                    self.actions.push(Action::Settle { token, records, outcome });
                }
                if !batch.is_in_flight() {
                    self.used_bytes = self.used_bytes.saturating_sub(batch.charged_bytes);
                }
            }
            partition.batches.retain(|batch| batch.is_in_flight());
        }
        self.incomplete.clear();
        given_up
    }
}
