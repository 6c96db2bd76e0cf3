//! A leader's part in a mirror: it appends the source's batches, and accepts writes once mirroring has stopped.
//!
//! Followers replicate a mirrored partition like any other. They get every batch that the leader has, so they do not
//! mistake an offset gap in the source for a removed tombstone or transaction marker.

use super::cutting::resembles_tail;
use super::mirrored_batches::{ContiguousBatches, LastBatch, compare_last, parse};
use crate::events::{MirrorAbort, NodeEvent};
use crate::outbox::Outbox;
use crate::partition::appending::Append;
use crate::partition::phase::{OpenLog, Phase};
use crate::partition::{Partition, PartitionError, State};
use crate::replication::replica_session::Urgency;
use bytes::Bytes;
use headwater_log::{AppendError, KeptRecords, Log, ReadLimit, ReadSlice, TransactionEnd};
use headwater_metadata::config::Mirroring;
use headwater_protocol::records::{BatchError, EndTransactionMarker, ValidBatch};
use headwater_types::mirrors::MISSED_TOMBSTONES;
use headwater_types::{EndOffset, LeaderEpoch, Now, Offset, TopicPartition};
use std::sync::Arc;

/// A first copy that takes longer than `delete.retention.ms` continues for this many ms, once the risk of missed
/// tombstones is recorded. Otherwise a topic with a tiny `delete.retention.ms` could never be mirrored.
const FIRST_COPY_GRACE_MS: i64 = 60_000;
/// Of a log that is larger than this, only the last segment is saved before the log restarts.
const SAVED_LOG_BYTES_MAX: u64 = 256 << 20;

/// The local leader's progress in mirroring a partition from the source cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorPosition {
    /// The partition's leader epoch on this broker.
    pub leader_epoch: LeaderEpoch,
    /// The local log start offset. If the log's last record is in tiered storage and has `latest_epoch`, this is the
    /// log start that clients see instead.
    pub log_start: Offset,
    /// The next fetch begins here.
    pub log_end: EndOffset,
    /// The high watermark. All records below it are committed.
    pub high_watermark: EndOffset,
    /// The last stable offset: no record before it belongs to an open transaction.
    pub last_stable: EndOffset,
    /// The epoch of the last batch, or [`LeaderEpoch::NONE`].
    pub latest_epoch: LeaderEpoch,
    /// Whether `cleanup.policy` has `compact`.
    pub is_compacted: bool,
    /// Whether the manifest is not loaded yet, so that tiered storage may have records before `log_start`.
    pub lacks_manifest: bool,
}

/// The source's response for one partition.
#[derive(Clone, Debug)]
pub struct MirrorFetchData {
    /// The records as received. They may be empty, or end in a partial batch.
    pub records: Bytes,
    /// The source's first offset, or -1.
    pub source_start: Offset,
    /// The source's high watermark, or -1.
    pub source_end: EndOffset,
    /// Whether the caller has recorded [`MirrorError::MayMissTombstones`], so that the copy may continue.
    pub is_risk_recorded: bool,
}

/// Why some or all of the batches fetched from the source were not appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorError {
    /// The fetch position is out of date.
    Stale,
    /// A source batch has this leader epoch, which is higher than the local leader's. Only the batches before it were
    /// appended.
    NeedsEpoch(LeaderEpoch),
    /// The source's log starts at this offset, beyond the local log end. The caller must record the missed range, and
    /// then call [`Partition::skip_mirrored`].
    Expired(Offset),
    /// The copy of a compacted topic may be behind by more than `delete.retention.ms`. The caller must record that.
    MayMissTombstones,
    /// The problem may be transient.
    Retry(String),
    /// Mirroring cannot continue. Holds the message for the operator.
    Failed(String),
}

/// A leader's in-memory state of the mirror.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::partition) struct MirrorLeaderState {
    /// The last wall-clock time at which the log was either empty or fully caught up with the source.
    complete_ms: Option<i64>,
    /// The timestamp of the last record, while `complete_ms` is only the time of the log's last change. A recovery or a
    /// late follower changes the files long after their records were written.
    last_record_ms: Option<i64>,
    /// Whether the log has not caught up with the source since it was empty.
    is_first_copy: bool,
    /// The leader epoch in which [`Partition::finish_stop`] prepared the log for writes after mirroring stopped.
    pub finished_in: Option<LeaderEpoch>,
}

impl MirrorLeaderState {
    /// Fails if the source may have removed tombstones, which it keeps for `retention_ms`, before this log fetched them.
    fn check_tombstones(
        self,
        retention_ms: i64,
        is_risk_recorded: bool,
        now: Now,
    ) -> Result<(), MirrorError> {
        let age_ms = |at_ms: Option<i64>| at_ms.map_or(0, |it| now.wall_ms.saturating_sub(it));
        let behind_ms = age_ms(self.complete_ms);
        if behind_ms.max(age_ms(self.last_record_ms)) <= retention_ms {
            return Ok(());
        }
        // Producers choose the timestamps, so an old record is only a risk.
        if behind_ms <= retention_ms || self.is_first_copy && behind_ms <= FIRST_COPY_GRACE_MS {
            return if is_risk_recorded { Ok(()) } else { Err(MirrorError::MayMissTombstones) };
        }
        Err(MirrorError::Failed(format!(
            "{} Raise that config at the source, and run `headwater mirror recover`.",
            MISSED_TOMBSTONES
        )))
    }
}

impl Partition {
    /// Returns how far this partition has been mirrored. Returns `None` unless this broker leads a read-only mirrored
    /// partition and its log is open. Starts opening the log if needed.
    pub fn mirror_position(self: &Arc<Self>, now: Now, out: &mut Outbox) -> Option<MirrorPosition> {
        let state = &mut *self.state.lock();
        if state.config.mirroring != Mirroring::ReadOnly || state.image.leader != Some(self.me) {
            return None;
        }
        self.begin_opening(state, now, out);
        self.open_if_new(state, now).ok()?;
        state.mirror_position()
    }

    /// Appends the source's response to a fetch at `at`, and returns the next position.
    ///
    /// # Errors
    /// See [`MirrorError`].
    pub fn append_mirrored(
        self: &Arc<Self>,
        at: &MirrorPosition,
        fetched: MirrorFetchData,
        now: Now,
        out: &mut Outbox,
    ) -> Result<MirrorPosition, MirrorError> {
        let MirrorFetchData { records, source_start, source_end, is_risk_recorded } = fetched;
        let (mut batches, fault) = parse(records);
        batches.retain(|batch| batch.header().end_offset() > at.log_end);
        let newer = batches.iter().position(|batch| batch.header().leader_epoch > at.leader_epoch);
        let continues =
            batches.first().is_some_and(|one| one.header().base_offset.0 <= at.log_end.0);
        let newer_batches = batches.split_off(newer.unwrap_or(batches.len()));
        let needed = newer_batches.first().map(|batch| batch.header().leader_epoch);

        let state = &mut *self.state.lock();
        state.check_mirror_position(at)?;
        if source_start > at.log_end.next() && !continues {
            // The first response only tells where the copy begins. After that, skipped offsets are lost records.
            let has_begun = state.phase.serving().map_err(retry)?.mirrored.complete_ms.is_some();
            if has_begun || at.log_end > EndOffset(0) {
                return Err(MirrorError::Expired(source_start));
            }
            self.restart_log(state, source_start, false, now, out)?;
        }
        let OpenLog { log, mirrored, .. } = state.phase.serving().map_err(retry)?;
        if at.log_start.max(source_start).as_end() >= at.log_end {
            // The log has no record that a tombstone at the source could still delete.
            (mirrored.complete_ms, mirrored.is_first_copy) = (Some(now.wall_ms), true);
            mirrored.last_record_ms = None;
        } else if mirrored.complete_ms.is_none() {
            mirrored.complete_ms = log.last_modified_ms();
            if state.config.cleanup_policy.compact {
                mirrored.last_record_ms = log.timestamp_before(at.log_end.next());
            }
        }
        let mut next = ContiguousBatches::of(log);
        for batch in batches {
            if resembles_tail(state.config.cuts.of(self.id.partition), batch.header()) {
                return Err(MirrorError::Failed(format!(
                    "The source's batch at offset {} has the leader epoch of records that were cut off.",
                    batch.header().base_offset
                )));
            }
            next.add(batch).map_err(MirrorError::Failed)?;
        }
        // Report a parse error only if no valid batch precedes it. Otherwise append the valid batches first; the error
        // recurs with the next response.
        if next.sets.is_empty() && needed.is_none() {
            match fault {
                Some(fault @ (BatchError::Crc { .. } | BatchError::Length { .. })) => {
                    return Err(MirrorError::Retry(next.unreadable(&fault)));
                }
                Some(fault) => return Err(MirrorError::Failed(next.unreadable(&fault))),
                None => {}
            }
        }
        if next.has_gaps && state.config.cleanup_policy.compact {
            mirrored.check_tombstones(state.config.delete_retention_ms, is_risk_recorded, now)?;
        }
        for set in next.sets {
            let bytes = set.iter().map(ValidBatch::size_bytes).sum();
            let write = |log: &mut Log, epoch| {
                log.append_fetched(set, epoch, now.wall_ms).map_err(AppendError::from)
            };
            let append = Append::of_mirror(at.leader_epoch, Some(bytes));
            let appended = self.append_locked(state, append, write, now, out).map_err(retry)?;
            state.counters.messages_in += appended.records;
            state.counters.bytes_in += appended.bytes as u64;
        }
        state.follow_source(self.id, source_start, source_end, now, out).map_err(retry)?;
        match needed {
            Some(epoch) => Err(MirrorError::NeedsEpoch(epoch)),
            None => state.mirror_position().ok_or(MirrorError::Stale),
        }
    }

    /// Deletes all records, as the source has done, and restarts the log at the source's `start`. With `saves_tail`,
    /// it first copies the newest records to a file.
    ///
    /// # Errors
    /// See [`MirrorError`].
    pub fn skip_mirrored(
        &self,
        at: &MirrorPosition,
        start: Offset,
        saves_tail: bool,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Option<KeptRecords>, MirrorError> {
        let state = &mut *self.state.lock();
        state.check_mirror_position(at)?;
        if start <= at.log_end.next() {
            return Ok(None);
        }
        self.restart_log(state, start, saves_tail, now, out)
    }

    /// Compares the log's last batch with `records`, which the source has sent for the log's last offset. Returns `None`
    /// if `records` has no batch to compare.
    ///
    /// # Errors
    /// See [`MirrorError`].
    pub fn compare_mirrored_end(
        &self,
        at: &MirrorPosition,
        records: Bytes,
    ) -> Result<Option<LastBatch>, MirrorError> {
        let (last, (theirs, _)) = (Offset(at.log_end.0 - 1), parse(records));
        let Some(theirs) = theirs.iter().find(|one| one.header().end_offset().covers(last)) else {
            return Ok(None);
        };
        let ours = {
            let state = &mut *self.state.lock();
            state.check_mirror_position(at)?;
            let log = &state.phase.serving().map_err(retry)?.log;
            if last < log.log_start() {
                return Ok(Some(LastBatch::Tiered));
            }
            let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: at.log_end };
            log.read(last, limit).map_err(retry)?.slices.into_iter().next()
        };
        let (ours, _) = parse(match ours {
            Some(ReadSlice::Memory(bytes)) => bytes,
            Some(ReadSlice::File(slice)) => slice.read(usize::MAX).map_err(retry)?,
            None => Bytes::new(),
        });
        let Some(ours) = ours.first() else { return Ok(Some(LastBatch::Compacted)) };
        compare_last(ours, theirs).map(Some).map_err(retry)
    }

    /// Whether all batches from `from` to the log end are empty placeholders, which only fill offset gaps.
    pub fn is_mirror_gap(&self, from: EndOffset) -> bool {
        let Phase::Serving(serving) = &self.state.lock().phase else { return false };
        serving.log.has_only_placeholders(from.next()).unwrap_or(false)
    }
}

impl Partition {
    /// Empties the log, and restarts it at `start`. That also drops open transactions, whose markers may be among the
    /// skipped offsets. Followers and consumers then get OFFSET_OUT_OF_RANGE, as they would at the source.
    fn restart_log(
        &self,
        state: &mut State,
        start: Offset,
        saves_tail: bool,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Option<KeptRecords>, MirrorError> {
        let serving = state.phase.serving().map_err(retry)?;
        let committed = serving.high_watermark().next();
        if let Some(tier) = &mut serving.tier {
            if tier.lacks_manifest() {
                return Err(MirrorError::Retry(String::from("the manifest is not loaded yet")));
            }
            // Empty the remote tier first, so that the two tiers never have a hole between them.
            if tier.manifest.as_ref().is_some_and(|manifest| !manifest.segments.is_empty()) {
                tier.request_start(committed, self.id);
                return Err(MirrorError::Retry(String::from(
                    "its tiered records are being deleted",
                )));
            }
        }
        let kept = if saves_tail { save_tail(&serving.log, now)? } else { None };
        self.idleness.record_use();
        serving.log.truncate_fully_and_start_at(start, now.wall_ms).map_err(retry)?;
        if let Some(leader) = serving.role.leader_mut() {
            leader.appended(start.as_end());
            leader.synced(start.as_end());
            leader.records_deleted(start);
        }
        if let Some(tier) = &mut serving.tier {
            tier.request_start(start, self.id);
        }
        state.waiters.high_watermark_moved(serving.high_watermark(), out);
        state.waiters.followers.notify(Urgency::Now, out);
        state.cancel_compaction();
        Ok(kept)
    }

    /// Prepares the leader for local writes after mirroring has stopped, once per leader epoch. Aborts the source
    /// cluster's open transactions, which no local coordinator would end. Also drops the state of source producers
    /// whose ids collide with ids that this cluster has allocated.
    ///
    /// # Errors
    /// An abort marker cannot be written. The leader must reject writes until a later call succeeds.
    pub(in crate::partition) fn finish_stop(
        self: &Arc<Self>,
        state: &mut State,
        now: Now,
        out: &mut Outbox,
    ) -> Result<(), PartitionError> {
        let Mirroring::Stopped { epoch: stop_epoch, early_ids_end } = state.config.mirroring else {
            return Ok(());
        };
        let Some(leader_epoch) = state.unfinished_stop() else { return Ok(()) };
        let open_transactions = state.phase.serving()?.log.mirrored_transactions(stop_epoch);
        for open in open_transactions {
            let (producer, coordinator_epoch) = (open.producer, open.coordinator_epoch);
            let marker = EndTransactionMarker { commit: false, coordinator_epoch };
            let end = TransactionEnd { producer, epoch: open.epoch, marker, raises_epoch: false };
            let write = |log: &mut Log, epoch| log.append_marker(end, epoch, now.wall_ms);
            self.append_locked(state, Append::of_mirror(leader_epoch, None), write, now, out)?;
            if let Some(first) = open.transaction_start {
                self.broker.events.record(NodeEvent::MirrorAborted(MirrorAbort {
                    replica: self.replica(),
                    producer,
                    first,
                }));
            }
        }
        let serving = state.phase.serving()?;
        serving.log.forget_mirrored_producers(stop_epoch, early_ids_end);
        serving.mirrored.finished_in = Some(leader_epoch);
        Ok(())
    }
}

impl State {
    /// Returns this broker's leader epoch if mirroring has stopped, but [`Partition::finish_stop`] has not yet prepared
    /// the log for writes in that epoch.
    pub(in crate::partition) fn unfinished_stop(&self) -> Option<LeaderEpoch> {
        let (Mirroring::Stopped { .. }, Phase::Serving(serving)) =
            (self.config.mirroring, &self.phase)
        else {
            return None;
        };
        let epoch = serving.role.leader()?.epoch();
        (serving.mirrored.finished_in != Some(epoch)).then_some(epoch)
    }

    /// Fails if the log has changed since it was at `at`.
    fn check_mirror_position(&self, at: &MirrorPosition) -> Result<(), MirrorError> {
        let place = |position: MirrorPosition| (position.leader_epoch, position.log_end);
        let is_current = self.mirror_position().map(place) == Some(place(*at));
        if is_current { Ok(()) } else { Err(MirrorError::Stale) }
    }

    fn mirror_position(&self) -> Option<MirrorPosition> {
        let (Mirroring::ReadOnly, Phase::Serving(serving)) = (self.config.mirroring, &self.phase)
        else {
            return None;
        };
        serving.check_restored().ok()?;
        let latest_epoch = serving.log.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        // If the last record is in tiered storage, report the log start of both tiers, so that the log does not look
        // empty. The source cluster need not know the latest epoch of an empty log, but it must know an epoch that has
        // records.
        let manifest = serving.tier.as_ref().and_then(|tier| tier.manifest.as_ref());
        let uploaded = manifest.and_then(|one| one.epoch_of(Offset(serving.log.log_end().0 - 1)));
        let offsets = if uploaded == Some(latest_epoch) {
            serving.offsets()
        } else {
            serving.local_offsets()
        };
        Some(MirrorPosition {
            leader_epoch: serving.role.leader()?.epoch(),
            log_start: offsets.log_start,
            log_end: offsets.log_end,
            high_watermark: offsets.high_watermark,
            last_stable: offsets.last_stable,
            latest_epoch,
            is_compacted: self.config.cleanup_policy.compact,
            lacks_manifest: serving.tier.as_ref().is_some_and(|tier| tier.lacks_manifest()),
        })
    }

    /// Applies the source partition's log `start` and `end`. Records the time if this log has reached `end`, and
    /// advances the log start offset to `start`, but not past the high watermark.
    fn follow_source(
        &mut self,
        id: TopicPartition,
        start: Offset,
        end: EndOffset,
        now: Now,
        out: &mut Outbox,
    ) -> Result<(), PartitionError> {
        let serving = self.phase.serving()?;
        if (EndOffset(0)..=serving.log.log_end()).contains(&end) {
            serving.mirrored.complete_ms = Some(now.wall_ms);
            (serving.mirrored.is_first_copy, serving.mirrored.last_record_ms) = (false, None);
        }
        let limit = serving.high_watermark();
        let start = start.min(limit.next());
        if let Some(tier) = &mut serving.tier {
            tier.request_start(start, id);
        } else if start > serving.log.log_start()
            && let Some(leader) = serving.role.leader_mut()
        {
            leader.records_deleted(serving.log.delete_records(start, limit)?);
            self.waiters.followers.notify(Urgency::Now, out);
        }
        Ok(())
    }
}

/// Copies the log's newest records to a file, if it has any.
fn save_tail(log: &Log, now: Now) -> Result<Option<KeptRecords>, MirrorError> {
    let bases = log.closed_segments().map(|segment| segment.base);
    let active = log.last_segment().filter(|(_, bytes)| *bytes > 0).map(|(base, _)| Offset(base));
    let last_base = bases.chain(active).last().filter(|_| log.size_bytes() > SAVED_LOG_BYTES_MAX);
    let from = last_base.unwrap_or(Offset(0)).max(log.log_start());
    if !log.log_end().covers(from) {
        return Ok(None);
    }
    log.keep_aside(from, now.wall_ms).map(Some).map_err(|error| {
        MirrorError::Failed(format!(
            "The source starts beyond our records, which cannot be saved: {error}."
        ))
    })
}

fn retry(error: impl std::error::Error) -> MirrorError {
    MirrorError::Retry(error.to_string())
}
