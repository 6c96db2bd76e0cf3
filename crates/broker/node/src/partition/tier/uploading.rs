//! Gives the tiered storage uploader access to the leader's log. The local log start offset advances only after the
//! object store has confirmed the manifest.

use super::tiering::TierState;
use crate::events::{NodeEvent, TruncatedRecords};
use crate::outbox::Outbox;
use crate::partition::lifecycle::role_of;
use crate::partition::phase::{OpenLog, Phase};
use crate::partition::{Partition, State};
use crate::replication::replica_session::Urgency;
use crate::settings::{copy_lag, retentions};
use bytes::Bytes;
use headwater_log::{ChangeError, ClosedSegment, Log, ReadLimit, ReadSlice};
use headwater_metadata::config::TopicConfig;
use headwater_tier::{
    AbortedTxn, CopyLag, EpochStart, Error, ErrorKind, Events, LocalSegment, LocalState, Manifest,
    RemoteLocation, Standing, UploadSource,
};
use headwater_types::{EndOffset, LeaderEpoch, Now, Offset};
use std::sync::Arc;

/// Identifies one leader epoch in which this broker leads a tiered partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierLeadership {
    /// The partition's location in remote storage.
    pub location: RemoteLocation,
    /// The epoch in which this broker leads.
    pub leader_epoch: LeaderEpoch,
}

/// The state of a tiered replica.
#[derive(Clone, Debug)]
pub struct TierStatus {
    /// Whether this broker is the partition's leader.
    pub is_leader: bool,
    /// The partition's manifest. It is `None` on a follower, and on the leader until its uploader has run a step.
    pub manifest: Option<Arc<Manifest>>,
    /// The first local offset.
    pub local_start: Offset,
    /// The size of the local log.
    pub local_bytes: u64,
    /// The size of the closed segments that await upload. If no manifest is loaded, all closed segments count. It is 0
    /// while copying is disabled.
    pub pending_bytes: u64,
    /// When the oldest segment that awaits upload became due: the arrival of its last record, plus the copy lag. It may
    /// be in the future.
    pub pending_since_ms: Option<i64>,
    /// When the oldest record that is not uploaded was written, by the wall clock. It may be in the active segment.
    pub unsaved_since_ms: Option<i64>,
}

impl Partition {
    /// Returns the store location and leader epoch for the uploader. Returns `None` unless this broker leads a tiered
    /// partition and its log is open. Starts opening the log if needed, and rolls the segment if that is due.
    pub fn tier_leadership(self: &Arc<Self>, now: Now, out: &mut Outbox) -> Option<TierLeadership> {
        let state = &mut *self.state.lock();
        // Act as leader only once this broker's metadata has caught up. Stale metadata may name it as the leader
        // although its log has lost records since. Taking over the manifest would then truncate those records in the
        // store too.
        let leads = state.image.leader == Some(self.me) && self.broker.tier_slot.has_caught_up();
        if state.config.tier.is_none() || !leads {
            return None;
        }
        self.begin_opening(state, now, out);
        self.open_if_new(state, now).ok()?;
        let OpenLog { log, tier, .. } = state.phase.serving().ok()?;
        let tier = tier.as_ref()?;
        let leadership =
            TierLeadership { location: tier.location.clone(), leader_epoch: tier.leader_epoch? };
        if is_roll_due(log, &state.config, self.broker.tier_slot.interval_ms, now) {
            // Ignore a failed roll. The next call retries, and the next append reports a full or failed disk.
            let _ = log.roll(now.wall_ms);
        }
        Some(leadership)
    }

    /// Describes the local log for the tiered storage uploader. It does not fill in the result's `partitions`,
    /// `configs` and recorded `events`. It may block on the disk.
    ///
    /// # Errors
    /// `leadership` is out of date, or the log cannot be read.
    pub fn tier_local_state(&self, leadership: &TierLeadership) -> Result<LocalState, Error> {
        let mut state = self.state.lock();
        // Load each segment's newest timestamp, which needs a disk read the first time after startup. Release the lock
        // between segments, so that requests can run.
        let closed: Vec<_> = state.leader_log(leadership)?.0.log.closed_segments().collect();
        for segment in &closed {
            state.leader_log(leadership)?.0.log.newest_ms(segment).map_err(local_error)?;
            state.bump();
        }
        let (serving, tier) = state.leader_log(leadership)?;
        let log = &serving.log;
        self.report_damage(log);
        let segments = log.closed_segments().map(|one| {
            let newest_ms = log.newest_ms(&one).map_err(local_error)?;
            Ok(LocalSegment {
                base: one.base,
                end: one.end,
                bytes: one.bytes,
                newest_ms,
                modified_ms: one.modified_ms,
            })
        });
        let segments = segments.collect::<Result<_, Error>>()?;
        let epochs = log.epoch_starts().map(|(epoch, start)| EpochStart { epoch, start }).collect();
        let (retention, local_retention) = retentions(&state.config);
        let cuts = state.config.cuts.of(self.id.partition).iter();
        Ok(LocalState {
            start: log.log_start(),
            end: log.log_end(),
            last_stable: serving.offsets().last_stable,
            segments,
            active_bytes: log.last_segment().map_or(0, |(_, bytes)| bytes),
            epochs,
            requested_start: tier.requested_start,
            retention,
            retention_by_timestamp: state.config.retention_by_timestamp,
            local_retention,
            is_copy_disabled: state.config.remote_log_copy_disable,
            copy_lag: copy_lag(&state.config),
            has_uploads: tier.has_uploads,
            events: Events {
                unclean_epoch: self.broker.tier_slot.unclean_epoch(self.id),
                resume_epoch: tier.resume_epoch,
                cuts: cuts.map(|cut| (cut.offset, cut.leader_epoch)).collect(),
                ..Events::default()
            },
            ..LocalState::default()
        })
    }

    /// Opens the closed segment that ends at `end` for upload, starting at the batch that contains `from`. The caller
    /// reads its bytes without the partition's lock.
    ///
    /// # Errors
    /// `leadership` is out of date, or the log is damaged or cannot be read.
    pub fn tier_open(
        &self,
        leadership: &TierLeadership,
        from: Offset,
        end: EndOffset,
    ) -> Result<UploadSource, Error> {
        let (aborted, reader) = {
            let state = self.state.lock();
            let log = &state.leader_log(leadership)?.0.log;
            // Look up the aborted transactions first. That lookup may find damage, which opening the segment must take
            // into account.
            let opened = (log.aborted_transactions(from..end.next()), log.open_closed(from, end));
            self.report_damage(log);
            opened
        };
        let (aborted, reader) = (aborted.map_err(local_error)?, reader.map_err(local_error)?);
        let aborted = aborted.iter().map(|one| AbortedTxn {
            producer: one.producer,
            first: one.first,
            last: one.last,
        });
        let snapshot = reader.snapshot().map_err(local_error)?;
        Ok(UploadSource { batches: Box::new(reader), aborted: aborted.collect(), snapshot })
    }

    /// Reads the first batch with records that contains or follows `offset`. It may block on the disk.
    ///
    /// # Errors
    /// `leadership` is out of date, or the log cannot be read.
    pub fn tier_batch_at(
        &self,
        leadership: &TierLeadership,
        offset: Offset,
    ) -> Result<Bytes, Error> {
        let state = self.state.lock();
        let log = &state.leader_log(leadership)?.0.log;
        let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: log.log_end() };
        match log.read_records(offset, limit).map_err(local_error)?.slices.pop() {
            Some(ReadSlice::Memory(bytes)) => Ok(bytes),
            Some(ReadSlice::File(slice)) => slice.read(usize::MAX).map_err(local_error),
            None => Ok(Bytes::new()),
        }
    }

    /// Applies the uploader's comparison of the log with a manifest that ends at `end`. Call it before
    /// [`Partition::apply_tier_step`].
    ///
    /// # Errors
    /// `leadership` is out of date, or the log cannot restart. It then takes no writes.
    pub fn apply_tier_standing(
        self: &Arc<Self>,
        leadership: &TierLeadership,
        standing: &Standing,
        end: EndOffset,
        now: Now,
        out: &mut Outbox,
    ) -> Result<(), Error> {
        let state = &mut *self.state.lock();
        let (serving, _) = state.leader_log(leadership)?;
        let old_start = serving.log.log_start();
        let (standing, restarted) = match standing {
            Standing::Restart(_) if !end.covers(serving.log.log_start()) => {
                (Standing::Unclaimed, Ok(()))
            }
            Standing::Restart(first) => {
                let saved = first.map_or(Ok(()), |first| self.save_records(serving, first, now));
                let restarted = saved.and_then(|()| {
                    self.restore(state, end.next(), now, out).map_err(|error| {
                        self.record_failed_restore(&error, now);
                        Error::new(ErrorKind::Local, format!("The log cannot restart: {error}."))
                    })
                });
                (if restarted.is_ok() { Standing::Unclaimed } else { Standing::Waiting }, restarted)
            }
            other => (other.clone(), Ok(())),
        };
        if let Ok(OpenLog { tier: Some(tier), log, .. }) = state.phase.serving() {
            tier.standing = standing;
            // The known manifest may end at the old start, which would look like a gap until the step is applied.
            if log.log_start() != old_start {
                tier.manifest = None;
            }
        }
        restarted
    }

    /// Applies the result of an uploader step, unless `leadership` is out of date. The log may delete all records before
    /// `local_start`.
    pub fn apply_tier_step(
        self: &Arc<Self>,
        leadership: &TierLeadership,
        manifest: Arc<Manifest>,
        local_start: Offset,
        now: Now,
        out: &mut Outbox,
    ) {
        let state = &mut *self.state.lock();
        let Ok((serving, _)) = state.leader_log(leadership) else { return };
        let is_blank = serving.log.log_end() == EndOffset(0) && manifest.end() > EndOffset(0);
        if is_blank && let Err(error) = self.restore(state, manifest.end().next(), now, out) {
            return self.record_failed_restore(&error, now);
        }
        let State { phase, waiters, .. } = state;
        let Ok(serving) = phase.serving() else { return };
        // Delete no further than the high watermark, which on a new leader may lag behind the manifest. A later
        // uploader step deletes the rest.
        let limit = serving.high_watermark();
        let start = local_start.min(manifest.end().next()).min(limit.next());
        // Ignore an error from `delete_records`. It fails only if the log's tail is damaged, and such a log keeps its
        // records until it is repaired.
        if start > serving.log.log_start()
            && let Ok(start) = serving.log.delete_records(start, limit)
            && let Some(leader) = serving.role.leader_mut()
        {
            leader.records_deleted(start);
            waiters.followers.notify(Urgency::Now, out);
            // Wake the timestamp searches, which wait while the log has records before the manifest's start.
            waiters.wake_openers(out);
            self.idleness.record_use();
        }
        // Make the new log start offset durable locally. Otherwise deleted records would reappear if the broker crashed
        // and restarted while the remote store is down.
        if serving.durable_start < manifest.start.min(serving.log.log_start()) {
            self.report_start(out);
        }
        let Some(tier) = &mut serving.tier else { return };
        if !tier.manifest.as_ref().is_some_and(|known| Arc::ptr_eq(known, &manifest)) {
            tier.manifest = Some(manifest);
            waiters.tier_changed(out);
        }
    }

    /// The partition's tiered storage status. `None` if the partition is not tiered or its log is not open.
    pub fn tier_status(&self) -> Option<TierStatus> {
        let state = self.state.lock();
        let Phase::Serving(serving) = &state.phase else { return None };
        let (log, tier) = (&serving.log, serving.tier.as_ref()?);
        let uploaded = tier.manifest.as_ref().map_or(EndOffset(0), |manifest| manifest.end());
        let copies = !state.config.remote_log_copy_disable;
        let pending: Vec<_> =
            log.closed_segments().filter(|one| copies && one.end > uploaded).collect();
        Some(TierStatus {
            is_leader: tier.leader_epoch.is_some(),
            manifest: tier.manifest.clone().filter(|_| tier.standing != Standing::Waiting),
            local_start: log.log_start(),
            local_bytes: log.size_bytes(),
            pending_bytes: pending.iter().map(|one| one.bytes).sum(),
            pending_since_ms: due_ms(&pending, copy_lag(&state.config)),
            unsaved_since_ms: log.first_write_ms(uploaded.next()),
        })
    }

    /// Closes a tiered leader's active segment for upload, if its first record is older than `age_max_ms`.
    pub fn roll_for_upload(&self, leadership: &TierLeadership, age_max_ms: u64, now: Now) {
        let state = &mut *self.state.lock();
        if state.config.remote_log_copy_disable || state.leader_log(leadership).is_err() {
            return;
        }
        let Ok(OpenLog { log, .. }) = state.phase.serving() else { return };
        let since_ms = log.last_segment().and_then(|(base, _)| log.first_write_ms(Offset(base)));
        if since_ms.is_some_and(|ms| ms.saturating_add_unsigned(age_max_ms) < now.wall_ms) {
            // Ignore a failed roll, as in `tier_leadership`.
            let _ = log.roll(now.wall_ms);
        }
    }
}

impl Partition {
    /// Copies all records from `first` on beside the log, and reports them.
    fn save_records(&self, serving: &OpenLog, first: Offset, now: Now) -> Result<(), Error> {
        let (log, high_watermark) = (&serving.log, serving.high_watermark());
        let mut first = first.max(log.log_start());
        while log.log_end().covers(first) {
            let kept = log.keep_aside(first, now.wall_ms).map_err(|error| {
                let text = format!("The records from offset {first} on cannot be saved: {error}.");
                Error::new(ErrorKind::Local, text)
            })?;
            let (replica, end, kept) = (self.replica(), kept.end, Ok(kept));
            self.broker.events.record(NodeEvent::RecordsTruncated(TruncatedRecords {
                replica,
                first,
                end,
                high_watermark,
                kept,
            }));
            first = end.next();
        }
        Ok(())
    }

    /// Restarts the local log at `start`, the offset after the records in tiered storage. The leader's epoch and
    /// high watermark then begin at that offset.
    fn restore(
        &self,
        state: &mut State,
        start: Offset,
        now: Now,
        out: &mut Outbox,
    ) -> Result<(), ChangeError> {
        let durability = state.durability();
        let State { phase, image, config, waiters, .. } = state;
        let Ok(serving) = phase.serving() else { return Ok(()) };
        serving.log.truncate_fully_and_start_at(start, now.wall_ms)?;
        serving.durable_start = start;
        serving.role = role_of(self, image, config, durability, &mut serving.log, EndOffset(0));
        self.idleness.record_use();
        waiters.wake_all(out);
        Ok(())
    }

    fn record_failed_restore(&self, error: &ChangeError, now: Now) {
        match error {
            ChangeError::Offline(error) if error.is_retriable_full() => {
                self.broker.events.record_full(error, self.log_dir.load().path(), now);
            }
            _ => {
                let problem = error.to_string();
                self.broker
                    .events
                    .record(NodeEvent::LogUnusable { replica: self.replica(), problem });
            }
        }
    }
}

impl State {
    /// The open log, if `leadership` is still current.
    fn leader_log(&self, leadership: &TierLeadership) -> Result<(&OpenLog, &TierState), Error> {
        let fenced = || Error::new(ErrorKind::Fenced, "This broker no longer leads the partition.");
        let serving = match &self.phase {
            Phase::Serving(serving) => &**serving,
            // Do not return `Fenced`: the log is only moving to another log directory, and the broker still leads
            // afterwards.
            Phase::Opening => return Err(Error::new(ErrorKind::Local, "The log is being moved.")),
            Phase::Closed { .. } | Phase::Offline(_) | Phase::Deleted { .. } => {
                return Err(fenced());
            }
        };
        let tier = serving.tier.as_deref().ok_or_else(fenced)?;
        let holds = tier.location == leadership.location
            && tier.leader_epoch == Some(leadership.leader_epoch);
        if holds { Ok((serving, tier)) } else { Err(fenced()) }
    }
}

/// Whether the active segment should roll because it exceeds a retention limit. It stays open for at least
/// `age_min_ms`, so that tiny limits do not fill the manifest with tiny segments.
fn is_roll_due(log: &Log, config: &TopicConfig, age_min_ms: u64, now: Now) -> bool {
    let Some(((_, bytes), since_ms)) = log.last_segment().zip(log.active_since_ms()) else {
        return false;
    };
    let age_ms = u64::try_from(now.wall_ms.saturating_sub(since_ms)).unwrap_or(0);
    let (total, local) = retentions(config);
    let exceeds = |value: u64, limit: Option<u64>| limit.is_some_and(|limit| value > limit);
    age_ms >= age_min_ms
        && (exceeds(age_ms, local.ms) || exceeds(age_ms, total.ms) || exceeds(bytes, local.bytes))
}

/// When the copy lag of the first segment ends, if that is known. For the lag in bytes it counts only closed segments.
fn due_ms(pending: &[ClosedSegment], lag: CopyLag) -> Option<i64> {
    let (first, newer) = pending.split_first()?;
    let by_time = lag.ms.map(|ms| first.modified_ms.saturating_add_unsigned(ms));
    let by_size = lag.bytes.and_then(|mut missing| {
        let mut last = first;
        for one in newer {
            if missing == 0 {
                break;
            }
            (last, missing) = (one, missing.saturating_sub(one.bytes));
        }
        if missing == 0 { Some(last.modified_ms) } else { None }
    });
    by_time.into_iter().chain(by_size).min()
}

fn local_error(error: impl std::error::Error) -> Error {
    Error::new(ErrorKind::Local, format!("The local log cannot be read: {error}."))
}
