//! The state of a log's idempotent and transactional producers.
//!
//! A set of batches is checked against a [`StagedUpdates`] copy of the affected producers. The changes are applied only after
//! the batches are written.

mod entry;
mod snapshot;

pub(crate) use entry::{BATCHES_MAX, BatchMetadata, ProducerEntry};
pub(crate) use snapshot::{Line, first_sequence, parse as parse_snapshot};

use super::arrivals::Arrivals;
use super::clean::LastBatches;
use super::head::ParsedHeader;
use super::marker::Marker;
use super::types::{AbortedTransaction, ActiveProducer, Origin};
use crate::error::AppendError;
use headwater_types::{EndOffset, Offset, ProducerEpoch, ProducerId};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

/// All producers of a log.
#[derive(Debug, Default)]
pub(crate) struct ProducerStateManager {
    /// The entries are boxed, because rising ids leave the tree's nodes half empty.
    by_id: BTreeMap<i64, Box<ProducerEntry>>,
    /// Maps the first offset of each open transaction to its producer id.
    ongoing: BTreeMap<i64, i64>,
    /// Completed transactions whose marker may not be below the high watermark yet. Maps each transaction's first
    /// offset to its marker's offset.
    unreplicated: BTreeMap<i64, i64>,
    /// The highest high watermark seen so far.
    committed: AtomicI64,
    /// Scans of `unreplicated` can start at this offset. Every transaction that began earlier has its commit or abort
    /// marker below `committed`.
    committed_front: AtomicI64,
    /// The `(offset, ids_end)` of the last [`ProducerStateManager::forget_before`] call. For producer ids below
    /// `ids_end`, the batches before `offset` were dropped and must not be reloaded from the log.
    forgotten: (i64, i64),
}

/// A transaction that a marker ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedTxn {
    pub producer: i64,
    pub first: i64,
    /// The marker's offset.
    pub last: i64,
    pub aborted: bool,
}

/// The producer state changes of an append, held back until its batches are written.
#[derive(Clone, Debug, Default)]
pub(crate) struct StagedUpdates {
    /// The updated entry of each producer, sorted by producer id. An append usually changes only one.
    changed: Vec<(i64, ProducerEntry)>,
    /// The transactions that this append completes, in log order.
    completed: Vec<CompletedTxn>,
}

/// Whether a batch is new for its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// New: append it.
    New,
    /// A duplicate of one of the producer's last five batches.
    Duplicate(BatchMetadata),
}

impl ProducerStateManager {
    /// A copy with the same producer state.
    pub fn copy(&self) -> Self {
        Self {
            by_id: self.by_id.clone(),
            ongoing: self.ongoing.clone(),
            unreplicated: self.unreplicated.clone(),
            committed: AtomicI64::new(self.committed.load(Ordering::Relaxed)),
            committed_front: AtomicI64::default(),
            forgotten: self.forgotten,
        }
    }

    /// Restores the producer state from a snapshot's entries.
    pub fn from_snapshot(lines: &[Line]) -> Self {
        let by_id: BTreeMap<_, _> =
            lines.iter().map(|line| (line.producer, Box::new(line.entry()))).collect();
        let ongoing = by_id
            .iter()
            .filter_map(|(producer, entry)| Some((entry.transaction_first?, *producer)))
            .collect();
        Self { by_id, ongoing, ..Self::default() }
    }

    /// Serializes the producer state as a snapshot.
    pub fn to_snapshot(&self) -> Vec<u8> {
        snapshot::to_bytes(&self.by_id)
    }

    /// Serializes a snapshot of the producers that have no open transaction and whose last batch ends below offset
    /// `before`. `None` if there are none.
    pub fn snapshot_of_idle(&self, before: Offset) -> Option<Vec<u8>> {
        let idle = self.by_id.iter().filter(|(_, entry)| {
            entry.transaction_first.is_none()
                && entry.batches.newest().is_some_and(|batch| batch.last < before)
        });
        let idle: BTreeMap<_, _> = idle.map(|(id, entry)| (*id, entry.clone())).collect();
        (!idle.is_empty()).then(|| snapshot::to_bytes(&idle))
    }

    /// The size of the entries in a producer snapshot, in bytes.
    pub fn snapshot_bytes(&self) -> usize {
        self.by_id.len().saturating_mul(snapshot::ENTRY_BYTES)
    }

    pub fn get(&self, producer: i64) -> Option<&ProducerEntry> {
        self.by_id.get(&producer).map(Box::as_ref)
    }

    /// See [`ProducerEntry::last_marker_offset`].
    pub fn set_last_marker_offset(&mut self, producer: i64, offset: i64) {
        if let Some(entry) = self.by_id.get_mut(&producer) {
            entry.last_marker_offset = offset;
        }
    }

    /// Prepends older batches from the log to a producer's state that was loaded from a snapshot.
    pub fn set_history(&mut self, producer: i64, older: Vec<BatchMetadata>) {
        let Some(entry) = self.by_id.get_mut(&producer) else { return };
        let (offset, ids_end) = self.forgotten;
        let counts = |batch: &BatchMetadata| producer >= ids_end || batch.first.0 >= offset;
        for batch in older.into_iter().rev().filter(counts) {
            entry.batches.push_oldest(batch);
        }
        entry.history_unknown = false;
    }

    /// Applies a batch from the log without validation. Returns the transaction that it aborts, if any.
    pub fn replay(
        &mut self,
        head: &ParsedHeader,
        marker: Option<&Marker>,
    ) -> Option<AbortedTransaction> {
        if head.producer < 0 {
            return None;
        }
        let entry = self.by_id.entry(head.producer).or_default();
        if head.is_control() {
            let ended = end_transaction(entry, head, marker?, None).ok().flatten()?;
            return self.complete_txn(ended);
        }
        let was_open = entry.transaction_first;
        // This cannot fail, because passing `None` as the origin skips validation.
        let _ = add_batch(entry, head, None);
        if let Some(first) = entry.transaction_first.filter(|_| was_open.is_none()) {
            self.ongoing.insert(first, head.producer);
        }
        None
    }

    /// Validates a batch that already has its offsets, and records its changes in `staged`. `marker` is set for a
    /// control batch. If `origin` is `None` (replication), nothing is rejected.
    pub fn stage(
        &self,
        staged: &mut StagedUpdates,
        head: &ParsedHeader,
        marker: Option<&Marker>,
        origin: Option<Origin>,
    ) -> Result<Verdict, AppendError> {
        if head.producer < 0 {
            return Ok(Verdict::New);
        }
        let place = staged.changed.binary_search_by_key(&head.producer, |(producer, _)| *producer);
        let known = match place {
            Ok(place) => staged.changed.get(place).map(|(_, entry)| entry),
            Err(_) => self.get(head.producer),
        };
        if origin == Some(Origin::Client)
            && let Some(duplicate) = known.and_then(|known| known.duplicate_of(head))
        {
            return Ok(Verdict::Duplicate(duplicate));
        }
        let mut entry = known.cloned().unwrap_or_default();
        if origin.is_some() && head.producer_epoch < entry.epoch {
            return Err(AppendError::InvalidProducerEpoch {
                producer: ProducerId(head.producer),
                epoch: ProducerEpoch(head.producer_epoch),
                latest: ProducerEpoch(entry.epoch),
            });
        }
        if head.is_control() {
            // A control batch that compaction has emptied has no transaction marker, so it ends no transaction.
            let Some(marker) = marker else { return Ok(Verdict::New) };
            if let Some(ended) = end_transaction(&mut entry, head, marker, origin)? {
                staged.completed.push(ended);
            }
        } else {
            add_batch(&mut entry, head, origin)?;
        }
        match place {
            Ok(place) => {
                if let Some((_, staged)) = staged.changed.get_mut(place) {
                    *staged = entry;
                }
            }
            Err(place) => staged.changed.insert(place, (head.producer, entry)),
        }
        Ok(Verdict::New)
    }

    /// Applies the staged changes after the batches are written. Returns the aborted transactions for the index.
    pub fn commit(&mut self, staged: StagedUpdates, written_ms: i64) -> Vec<AbortedTransaction> {
        for (producer, mut entry) in staged.changed {
            entry.written_ms = Some(written_ms);
            if let Some(first) = entry.transaction_first {
                self.ongoing.insert(first, producer);
            }
            **self.by_id.entry(producer).or_default() = entry;
        }
        // A follower's append may both begin and end several transactions. Register them all as open first, so that the
        // last stable offset at each marker accounts for those that end later.
        self.ongoing.extend(staged.completed.iter().map(|ended| (ended.first, ended.producer)));
        staged.completed.into_iter().filter_map(|ended| self.complete_txn(ended)).collect()
    }

    /// Completes a transaction. Returns its index entry if it was aborted.
    fn complete_txn(&mut self, ended: CompletedTxn) -> Option<AbortedTransaction> {
        self.ongoing.remove(&ended.first);
        let committed = self.committed.load(Ordering::Relaxed);
        while let Some(oldest) =
            self.unreplicated.first_entry().filter(|oldest| *oldest.get() < committed)
        {
            oldest.remove();
        }
        self.unreplicated.insert(ended.first, ended.last);
        self.committed_front.fetch_min(ended.first, Ordering::Relaxed);
        let oldest_open = self.ongoing.range(..ended.last).next();
        let stable = oldest_open.map_or(ended.last + 1, |(first, _)| *first);
        ended.aborted.then_some(AbortedTransaction {
            producer: ProducerId(ended.producer),
            first: Offset(ended.first),
            last: Offset(ended.last),
            last_stable: EndOffset(stable),
        })
    }

    /// Records the high watermark. Transactions that ended below it can be dropped when the next marker is applied.
    pub fn update_high_watermark(&self, high_watermark: EndOffset) {
        self.committed.fetch_max(high_watermark.0, Ordering::Relaxed);
    }

    /// Returns the last stable offset for the given high watermark, and records that high watermark.
    pub fn last_stable(&self, high_watermark: EndOffset) -> EndOffset {
        self.update_high_watermark(high_watermark);
        if self.ongoing.is_empty() && self.unreplicated.is_empty() {
            return high_watermark;
        }
        let ongoing = self.ongoing.keys().next().copied();
        let uncommitted = self
            .maybe_uncommitted(high_watermark)
            .find(|(_, marker)| **marker >= high_watermark.0)
            .map(|(first, _)| *first);
        self.committed_front.fetch_max(uncommitted.unwrap_or(i64::MAX), Ordering::Release);
        let unstable = ongoing.into_iter().chain(uncommitted).min();
        unstable.map_or(high_watermark, |first| high_watermark.min(EndOffset(first)))
    }

    /// The first offset and marker offset of each completed transaction whose marker might be at or above
    /// `high_watermark`.
    fn maybe_uncommitted(&self, high_watermark: EndOffset) -> impl Iterator<Item = (&i64, &i64)> {
        let front = self.committed_front.load(Ordering::Acquire);
        let is_latest = high_watermark.0 >= self.committed.load(Ordering::Relaxed);
        self.unreplicated.range(if is_latest { front } else { i64::MIN }..)
    }

    /// Forgets completed transactions whose commit or abort marker is below the high watermark.
    pub fn forget_committed(&mut self, high_watermark: EndOffset) {
        self.unreplicated.retain(|_, marker| *marker >= high_watermark.0);
    }

    /// Sets the time of each loaded producer's last write from the arrival of its last batch.
    pub(super) fn date(&mut self, arrivals: &Arrivals, now_ms: i64) {
        let latest_ms = arrivals.of(i64::MAX).unwrap_or(now_ms);
        for entry in self.by_id.values_mut() {
            let last = entry.batches.newest().map_or(-1, |batch| batch.last.0);
            let mut written_ms = arrivals.of(last).unwrap_or(now_ms);
            // A snapshot lacks the offset of a transaction's marker, but has its timestamp, which a broker has set.
            if entry.coordinator_epoch >= 0 && entry.transaction_first.is_none() {
                written_ms = written_ms.max(entry.last_timestamp.min(latest_ms));
            }
            entry.written_ms = Some(written_ms);
        }
    }

    /// Lowers the time of each producer's last write to at most `limit_ms`.
    pub fn lower_times(&mut self, limit_ms: i64) {
        for entry in self.by_id.values_mut() {
            entry.written_ms = entry.written_ms.min(Some(limit_ms));
        }
    }

    /// Expires producers that have been idle too long and have no open transaction.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: u64) {
        self.by_id.retain(|_, entry| {
            let silent_ms = now_ms.saturating_sub(entry.written_ms.unwrap_or(i64::MAX));
            entry.transaction_first.is_some()
                || u64::try_from(silent_ms).map_or(true, |silent_ms| silent_ms < expiration_ms)
        });
    }

    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    /// See [`Log::evict_producers`](super::Log::evict_producers).
    pub fn evict(
        &mut self,
        kept: usize,
        high_watermark: EndOffset,
        recent_ms: &Range<i64>,
    ) -> usize {
        let closed = self.by_id.iter().filter(|(_, entry)| entry.transaction_first.is_none());
        let mut oldest: Vec<_> = closed
            .map(|(id, entry)| {
                (entry.batches.newest().map_or(-1, |batch| batch.last.0), *id, entry.written_ms)
            })
            .collect();
        let excess = self.by_id.len().saturating_sub(kept);
        if excess < oldest.len() {
            oldest.select_nth_unstable(excess);
            oldest.truncate(excess);
        }
        oldest.retain(|(last, _, written_ms)| {
            *last < high_watermark.0 && written_ms.is_some_and(|ms| !recent_ms.contains(&ms))
        });
        for (_, id, _) in &oldest {
            self.by_id.remove(id);
        }
        oldest.len()
    }

    /// For producer ids below `ids_end`, forgets the batches before `offset`. A producer left with no batch and no open
    /// transaction is removed. The others have their coordinator epoch reset, because it may come from a transaction
    /// marker before `offset`.
    pub fn forget_before(&mut self, offset: i64, ids_end: i64) {
        self.forgotten = (offset, ids_end);
        self.by_id.retain(|producer, entry| {
            if *producer >= ids_end {
                return true;
            }
            let known = std::mem::take(&mut entry.batches);
            for batch in known.iter().filter(|batch| batch.first.0 >= offset) {
                entry.batches.push(*batch);
            }
            entry.coordinator_epoch = -1;
            !entry.batches.is_empty() || entry.transaction_first.is_some()
        });
    }

    /// Returns the producers whose open transaction began before `offset` and that have written no batch at or after
    /// it.
    pub fn open_before(&self, offset: i64) -> Vec<ActiveProducer> {
        self.ongoing
            .range(..offset)
            .filter_map(|(_, producer)| self.by_id.get_key_value(producer))
            .filter(|(_, entry)| entry.batches.newest().is_none_or(|last| last.first.0 < offset))
            .map(|(producer, entry)| describe(*producer, entry))
            .collect()
    }

    /// For each producer, the latest batches that compaction must keep.
    pub fn last_batches(&self) -> BTreeMap<i64, LastBatches> {
        let last = |entry: &ProducerEntry| match entry.batches.newest() {
            None => LastBatches::Marker { epoch: entry.epoch },
            Some(newest) => LastBatches::Records {
                epoch: entry.epoch,
                newest: newest.first.0,
                oldest: entry
                    .batches
                    .oldest()
                    .filter(|_| !entry.history_unknown)
                    .map(|oldest| oldest.first.0),
                seen: [0; BATCHES_MAX],
            },
        };
        self.by_id.iter().map(|(producer, entry)| (*producer, last(entry))).collect()
    }

    /// The producer with the oldest open transaction.
    pub fn oldest_open(&self) -> Option<ActiveProducer> {
        self.by_id
            .get_key_value(self.ongoing.values().next()?)
            .map(|(producer, entry)| describe(*producer, entry))
    }

    pub fn list(&self) -> Vec<ActiveProducer> {
        self.by_id.iter().map(|(producer, entry)| describe(*producer, entry)).collect()
    }
}

fn describe(producer: i64, entry: &ProducerEntry) -> ActiveProducer {
    ActiveProducer {
        producer: ProducerId(producer),
        epoch: ProducerEpoch(entry.epoch),
        last_sequence: entry.last_sequence(),
        last_timestamp: entry.last_timestamp,
        coordinator_epoch: entry.coordinator_epoch,
        transaction_start: entry.transaction_first.map(Offset),
    }
}

fn add_batch(
    entry: &mut ProducerEntry,
    head: &ParsedHeader,
    origin: Option<Origin>,
) -> Result<(), AppendError> {
    if origin == Some(Origin::Client) {
        entry.check_sequence(head).map_err(|last_sequence| AppendError::OutOfOrderSequence {
            producer: ProducerId(head.producer),
            first_sequence: head.base_sequence,
            last_sequence,
        })?;
    }
    entry.update_epoch(head.producer_epoch);
    entry.add(BatchMetadata::of(head));
    match (entry.transaction_first, head.is_transactional()) {
        (Some(_), false) if origin.is_some() => Err(AppendError::InvalidTxnState {
            message: format!(
                "Expected transactional write from producer {} at offset {}",
                head.producer, head.base
            ),
        }),
        (None, true) => {
            entry.transaction_first = Some(head.base);
            Ok(())
        }
        _ => Ok(()),
    }
}

fn end_transaction(
    entry: &mut ProducerEntry,
    head: &ParsedHeader,
    marker: &Marker,
    origin: Option<Origin>,
) -> Result<Option<CompletedTxn>, AppendError> {
    let Some(aborted) = marker.ends_transaction() else { return Ok(None) };
    if origin.is_some() && marker.coordinator_epoch < entry.coordinator_epoch {
        return Err(AppendError::CoordinatorFenced {
            epoch: marker.coordinator_epoch,
            latest: entry.coordinator_epoch,
        });
    }
    let ended = entry.transaction_first.map(|first| CompletedTxn {
        producer: head.producer,
        first,
        last: head.base,
        aborted,
    });
    entry.update_epoch(head.producer_epoch);
    entry.coordinator_epoch = marker.coordinator_epoch;
    entry.last_timestamp = head.max_timestamp;
    entry.transaction_first = None;
    Ok(ended)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_fetch_scans_the_replayed_transactions() {
        let mut producers = ProducerStateManager::default();
        let ended = |first, last| CompletedTxn { producer: 1, first, last, aborted: false };
        for n in 1..1000 {
            producers.complete_txn(ended(2 * n, 2 * n + 1));
        }
        for (high_watermark, stable, left) in [(1999, 1998, 1), (2000, 2000, 0), (5, 4, 999)] {
            assert_eq!(producers.last_stable(EndOffset(high_watermark)), EndOffset(stable));
            assert_eq!(producers.maybe_uncommitted(EndOffset(high_watermark)).count(), left);
        }
        producers.complete_txn(ended(0, 2000));
        assert_eq!(producers.last_stable(EndOffset(2000)), EndOffset(0));
    }
}
