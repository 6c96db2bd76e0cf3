//! Serves reads and offset lookups from the local and the remote tier. Nothing here waits for the remote store. If the
//! data is not downloaded yet, a read returns no records and a lookup returns `Pending`.

use super::tiering::TierState;
use crate::outbox::Outbox;
use crate::partition::phase::{OpenLog, Phase};
use crate::partition::{
    Isolation, LogView, Partition, PartitionError, PartitionRead, ReadRequest, epoch_end,
};
use crate::storage::remote_tier::{RemoteLookup, RemoteRead};
use headwater_log::{AbortedTransaction, Log, Read, ReadError, ReadSlice, TimestampedOffset};
use headwater_replication::EpochEnd;
use headwater_tier::{Error, Manifest};
use headwater_types::{EndOffset, LeaderEpoch, Now, Offset, Ticket};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Why a search has no result.
#[derive(Debug)]
pub(crate) enum SearchError {
    /// The search must wait for the tiered storage manifest or for a download.
    Pending,
    Failed(PartitionError),
}

impl From<ReadError> for SearchError {
    fn from(error: ReadError) -> Self {
        Self::Failed(error.into())
    }
}

/// The lookup needs the tiered storage manifest, which this replica has not loaded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoManifest;

impl Partition {
    /// Whether only the remote tier can have this offset. It takes no lock unless the topic is tiered.
    pub(crate) fn is_remote(&self, offset: Offset) -> bool {
        self.hints.is_tiered.load(Ordering::Relaxed)
            && matches!(&self.state.lock().phase, Phase::Serving(one) if one.is_remote(offset))
    }

    /// Whether a read at `from` has to wait for the remote tier. If so, `ticket` is woken when the download has ended
    /// or the manifest is loaded. [`Partition::stop_waiting`] unregisters the ticket.
    pub(crate) fn wait_for_remote(
        self: &Arc<Self>,
        from: Offset,
        ticket: Ticket,
        _now: Now,
        _out: &mut Outbox,
    ) -> bool {
        let state = &mut *self.state.lock();
        let Phase::Serving(serving) = &state.phase else { return false };
        let is_needed = serving.is_remote(from) && serving.role.leader().is_some();
        let Some(tier) = serving.tier.as_ref().filter(|_| is_needed) else { return false };
        let waits = match tier.manifest.as_ref().zip(tier.slot.remote()) {
            Some((manifest, remote)) => {
                let upper = serving.high_watermark();
                (manifest.start..manifest.end().next()).contains(&from)
                    && matches!(
                        remote.read(manifest, from, upper, 0, false, Some(ticket)),
                        RemoteLookup::Pending
                    )
            }
            None => true,
        };
        if waits {
            state.waiters.keep_opener(ticket);
        }
        waits
    }
}

impl OpenLog {
    /// Handles a read of a partition with tiered storage. `read` has no records on entry. Returns an offset if the
    /// caller must read the local log from there.
    pub(in crate::partition) fn read_tiered(
        &self,
        tier: &TierState,
        request: &ReadRequest,
        upper: EndOffset,
        read: &mut PartitionRead,
    ) -> Result<Option<Offset>, PartitionError> {
        let (offset, local_start) = (request.offset, self.log.log_start());
        if offset < read.log_start {
            let (start, end) = (read.log_start, self.log.log_end());
            return Err(ReadError::OutOfRange { offset, start, end }.into());
        }
        if offset >= local_start {
            return Ok(Some(offset));
        }
        self.role.leader().ok_or(PartitionError::NotLeader)?;
        let wants_bytes = request.bytes_max > 0 || request.at_least_one;
        let known = tier.manifest.as_ref().zip(tier.slot.remote());
        let Some((manifest, remote)) = known.filter(|_| wants_bytes) else { return Ok(None) };
        if !manifest.end().covers(offset) {
            return Err(missing(offset, local_start));
        }
        let ReadRequest { bytes_max, at_least_one, .. } = *request;
        let RemoteRead { bytes, next, aborted } =
            match remote.read(manifest, offset, upper, bytes_max, at_least_one, None) {
                RemoteLookup::Ready(found) => found,
                RemoteLookup::Pending => return Ok(None),
                RemoteLookup::Failed(error) => return Err(store_error(error)),
            };
        let Some(first) = bytes.first_chunk::<8>().map(|base| Offset(i64::from_be_bytes(*base)))
        else {
            return match next {
                _ if next >= local_start => Ok(Some(local_start)),
                _ if next > offset => Err(missing(next, local_start)),
                _ => Ok(None),
            };
        };
        read.records =
            Read { bytes: bytes.len(), slices: vec![ReadSlice::Memory(bytes)], first, next };
        if request.isolation == Isolation::ReadCommitted {
            read.aborted.extend(aborted.iter().map(|one| AbortedTransaction {
                producer: one.producer,
                first: one.first,
                last: one.last,
                // This is a placeholder: tiered storage does not keep the last stable offset, and no reader uses it.
                last_stable: one.first.as_end(),
            }));
        }
        Ok(None)
    }

    /// Where a consumer's history diverges from this log (KIP-320). `None` if it does not diverge, or if the consumer
    /// sent no last fetched epoch.
    pub(in crate::partition) fn divergence(
        &self,
        request: &ReadRequest,
    ) -> Result<Option<EpochEnd>, NoManifest> {
        let epoch = request.last_fetched_epoch;
        let uploaded = match self.tier.as_ref().map(|tier| tier.epoch_end(&self.log, epoch)) {
            None => None,
            // Do not wait for the manifest, because this consumer needs only local records. Check its epoch against the
            // local log, as if the uploaded records were deleted.
            Some(Err(NoManifest)) if request.offset == self.log.log_start() => None,
            Some(found) => found?,
        };
        let known = uploaded.or_else(|| epoch_end(&self.log, epoch));
        Ok(known.and_then(|known| known.divergence(request.offset.as_end(), epoch)))
    }
}

impl TierState {
    /// The end offset of a leader epoch whose records are now only in tiered storage. Returns `None` if the caller
    /// should look in the local log instead.
    fn epoch_end(&self, log: &Log, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, NoManifest> {
        let first_local = log.epoch_starts().next();
        let is_local = first_local.is_some_and(|(first, _)| first <= epoch);
        if is_local || epoch < LeaderEpoch(0) || log.log_start() == Offset(0) {
            return Ok(None);
        }
        let Some(Manifest { epochs, .. }) = self.manifest.as_deref() else {
            // Without the manifest, use the last epoch before the local log start. A consumer that has read all
            // uploaded records can then continue while the store is down.
            let last = log.epoch_before_start().filter(|last| *last <= epoch).ok_or(NoManifest)?;
            return Ok(first_local.map(|(_, start)| EpochEnd { epoch: last, end: start.as_end() }));
        };
        let (earlier, later) = epochs.split_at(epochs.partition_point(|one| one.epoch <= epoch));
        let ends = [later.first().map(|next| next.start), first_local.map(|(_, start)| start)];
        let epoch = earlier.last().map_or(epoch, |one| one.epoch);
        Ok(ends.into_iter().flatten().min().map(|end| EpochEnd { epoch, end: end.as_end() }))
    }
}

impl LogView<'_> {
    /// Runs a search over both tiers. If it is pending, `ticket` is woken when the caller should retry.
    /// [`Partition::stop_waiting`] unregisters the ticket.
    pub(crate) fn search<T>(
        &mut self,
        ticket: Option<Ticket>,
        search: impl FnOnce(&Self) -> Result<T, SearchError>,
    ) -> Result<T, SearchError> {
        let found = search(self);
        if let (Err(SearchError::Pending), Some(ticket)) = (&found, ticket) {
            self.waiters.keep_opener(ticket);
        }
        found
    }

    /// Whether the partition is tiered, and its manifest is not loaded yet.
    pub(crate) fn awaits_manifest(&self) -> bool {
        self.tier.is_some_and(|tier| tier.manifest.is_none())
    }

    /// The log start offset that clients see.
    pub(crate) fn known_start(&self) -> Result<Offset, SearchError> {
        let Some(tier) = self.tier else { return Ok(self.log.log_start()) };
        tier.start(self.log).ok_or(SearchError::Pending)
    }

    /// Returns the tiered storage manifest, or `None` if the partition is not tiered. Fails with `Pending` until the
    /// manifest is loaded.
    pub(crate) fn manifest(&self) -> Result<Option<&Manifest>, SearchError> {
        self.tier.map(|tier| tier.manifest.as_deref().ok_or(SearchError::Pending)).transpose()
    }

    /// The epoch of a record in either tier, or [`LeaderEpoch::NONE`].
    pub(crate) fn epoch_of(&self, offset: Offset) -> LeaderEpoch {
        let uploaded = || self.tier?.manifest.as_ref()?.epoch_of(offset);
        self.log.epoch_of(offset).or_else(uploaded).unwrap_or(LeaderEpoch::NONE)
    }

    /// Looks up the end offset of a leader epoch in tiered storage. See [`TierState::epoch_end`].
    pub(crate) fn uploaded_epoch_end(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, NoManifest> {
        self.tier.map_or(Ok(None), |tier| tier.epoch_end(self.log, epoch))
    }

    /// Finds the first record below `upper` whose timestamp is at least `timestamp_ms`. Searches the remote tier before
    /// the local log.
    pub(crate) fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        upper: EndOffset,
        ticket: Option<Ticket>,
    ) -> Result<Option<TimestampedOffset>, SearchError> {
        match self.find_remote(timestamp_ms, ticket)? {
            Some(found) => Ok(Some(found)),
            None => Ok(self.log.offset_for_timestamp(timestamp_ms, upper)?),
        }
    }

    /// Finds the record with the largest timestamp in the remote and local tiers. In a tie, the lowest offset wins.
    pub(crate) fn max_timestamp(
        &self,
        ticket: Option<Ticket>,
    ) -> Result<Option<TimestampedOffset>, SearchError> {
        let segments = self.remote_part()?.map(|one| one.segments.as_slice()).unwrap_or_default();
        let remote = segments.iter().take_while(|one| one.base < self.log.log_start());
        let local = self.log.max_timestamp()?;
        let mut wanted = local.map_or(0, |found| found.timestamp)..=i64::MAX;
        while let Some(largest) =
            remote.clone().map(|one| one.max_timestamp).filter(|at| wanted.contains(at)).max()
        {
            if let Some(found) = self.find_remote(largest, ticket)? {
                return Ok(Some(found));
            }
            // The record with that timestamp is deleted, truncated or local, so try the next lower timestamp.
            wanted = *wanted.start()..=largest - 1;
        }
        Ok(local)
    }

    /// Returns the tiered storage manifest if the partition has records before its local log start, and `None`
    /// otherwise.
    fn remote_part(&self) -> Result<Option<&Arc<Manifest>>, SearchError> {
        let (start, local_start) = (self.known_start()?, self.log.log_start());
        if start > local_start {
            // Wait for the local log start to catch up, because a local search would find deleted records.
            return Err(SearchError::Pending);
        }
        Ok(self.tier.and_then(|tier| tier.manifest.as_ref()).filter(|_| start < local_start))
    }

    /// Searches the remote tier by timestamp, below the local log start. Those records are visible at every isolation
    /// level.
    fn find_remote(
        &self,
        timestamp_ms: i64,
        ticket: Option<Ticket>,
    ) -> Result<Option<TimestampedOffset>, SearchError> {
        let Some(manifest) = self.remote_part()? else { return Ok(None) };
        let remote = self.tier.and_then(|tier| tier.slot.remote()).ok_or(SearchError::Pending)?;
        match remote.find_time(manifest, timestamp_ms, self.log.log_start().as_end(), ticket) {
            RemoteLookup::Ready(found) => Ok(found.map(|(offset, timestamp, leader_epoch)| {
                TimestampedOffset { offset, timestamp, leader_epoch }
            })),
            RemoteLookup::Pending => Err(SearchError::Pending),
            RemoteLookup::Failed(error) => Err(SearchError::Failed(store_error(error))),
        }
    }
}

/// Converts a store error into a retriable one. Reporting it as a disk error would fail the log directory.
fn store_error(error: Error) -> PartitionError {
    PartitionError::Offline(Arc::from(error.message))
}

fn missing(from: Offset, local_start: Offset) -> PartitionError {
    let text = format!("neither tier has the offsets from {from} to before {local_start}");
    PartitionError::Offline(Arc::from(text))
}
