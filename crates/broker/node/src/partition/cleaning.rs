//! The per-partition state and steps of log compaction. The cleaners that drive them are in
//! [`crate::storage::cleaning`].

use super::phase::{LongTask, OpenLog, Phase};
use super::{Partition, State};
use crate::clock::SteadyClock;
use crate::events::NodeEvent;
use crate::outbox::Outbox;
use crate::storage::cleaning::{Candidate, REQUEST_RETRY_MS_MAX};
use headwater_log::{ChangeError, CleanError, Cleanable, Cleaning, DiskError, Taken};
use headwater_protocol::extension::Compaction;
use headwater_types::{EndOffset, Now};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

/// The initial and maximum backoff after a compaction fails for lack of disk space, in ms. Retries are costly, because
/// each reads the log's dirty part again.
const DISK_FULL_BACKOFF_MS: RangeInclusive<u64> = 60_000..=3_600_000;

/// How long after a lagging follower's last fetch the leader still keeps expired tombstones for it, in ms.
const MARKERS_KEPT_MS: u64 = 600_000;

/// The state of a log between its compactions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CompactionState {
    /// The number of compactions that have begun.
    started_count: u64,
    /// Whether the last compaction failed with an error that a retry would hit again.
    is_uncleanable: bool,
    /// An operator asked to have everything before this offset compacted.
    requested_to: Option<EndOffset>,
    /// When an operator requested compaction, on the monotonic clock.
    requested_ms: u64,
    /// No compaction begins before this time on the monotonic clock, because the disk had no room.
    backoff_until_ms: u64,
    /// The length of the last backoff for a full disk, in ms. 0 if the last compaction had enough space.
    backoff_ms: u64,
    /// When the last compaction ended, by the wall clock.
    last_ms: Option<i64>,
}

/// The unique number of one compaction of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompactionId(u64);

impl CompactionState {
    fn begin(&mut self) -> CompactionId {
        self.started_count += 1;
        CompactionId(self.started_count)
    }

    /// Resets the failure state, because the partition has a new log, perhaps on another disk.
    pub fn log_replaced(&mut self) {
        let Self {
            started_count: turns,
            requested_to: wanted_to,
            requested_ms: wanted_ms,
            last_ms,
            ..
        } = *self;
        *self = Self {
            started_count: turns,
            requested_to: wanted_to,
            requested_ms: wanted_ms,
            last_ms,
            ..Self::default()
        };
    }

    /// Allows another compaction after a failure, because a changed config may have removed its cause.
    pub fn retry(&mut self) {
        self.is_uncleanable = false;
    }

    /// Backs off, because the disk or the memory had no room, and may stay full for long.
    fn back_off(&mut self, now: Now) {
        self.backoff_ms =
            (self.backoff_ms * 2).clamp(*DISK_FULL_BACKOFF_MS.start(), *DISK_FULL_BACKOFF_MS.end());
        self.backoff_until_ms = now.monotonic_ms.saturating_add(self.backoff_ms);
    }

    /// If an operator's compaction request has been pending too long, shrinks it to the range that is cleanable now.
    /// Otherwise a hanging transaction or `min.compaction.lag.ms` would keep it pending, and hold up the compaction of
    /// other logs.
    fn limit_old_request(&mut self, cleanable: &Cleanable, now: Now) {
        let waits_ms = now.monotonic_ms.saturating_sub(self.requested_ms);
        if waits_ms > REQUEST_RETRY_MS_MAX {
            let end = |requested: EndOffset| requested.min(cleanable.first_uncleanable);
            let is_open = |end: &EndOffset| cleanable.first_dirty.as_end() < *end;
            self.requested_to = self.requested_to.map(end).filter(is_open);
        }
    }
}

impl State {
    /// Returns the log if it may be compacted now. Compaction is paused during a move between log directories, because
    /// the future replica could otherwise keep a key's old value and miss the tombstone that deletes it.
    fn log_to_compact(&mut self) -> Option<&mut OpenLog> {
        let may_change = self.moving().is_none()
            && self.repair.discard.is_none()
            && self.config.cleanup_policy.compact;
        self.phase.serving().ok().filter(|_| may_change)
    }

    fn is_compacted_by(&self, compaction_id: CompactionId) -> bool {
        matches!(self.task, Some(LongTask::Compaction(current)) if current == compaction_id)
    }

    fn end_compaction(&mut self, compaction_id: CompactionId) {
        if self.is_compacted_by(compaction_id) {
            self.task = None;
        }
    }

    /// Cancels any running or requested compaction.
    pub(super) fn cancel_compaction(&mut self) {
        self.compaction.requested_to = None;
        if let Some(LongTask::Compaction(_)) = self.task {
            self.task = None;
        }
    }

    /// The cleanable part of the log. `None` if the log may not be compacted now, or its files cannot be read. A read
    /// error is dropped here, because the log's next reader gets it too.
    fn cleanable(&mut self, clock: &SteadyClock, now: Now) -> Option<Cleanable> {
        let serving = self.log_to_compact()?;
        let high_watermark = serving.high_watermark();
        let now_ms = clock.expiry_ms(now, serving.log.config().min_compaction_lag_ms);
        serving.log.cleanable(high_watermark, now_ms).ok()
    }
}

impl Partition {
    /// The data for choosing the next log to compact. `None` if this log is not eligible.
    pub(crate) fn cleaning_candidate(&self, now: Now) -> Option<Candidate> {
        let mut state = self.state.lock();
        let CompactionState { is_uncleanable, backoff_until_ms: rests_until_ms, .. } =
            state.compaction;
        if state.task.is_some() || is_uncleanable || now.monotonic_ms < rests_until_ms {
            return None;
        }
        let serving = state.log_to_compact()?;
        // Skip a failed or damaged log. It would stay dirty, so the cleaner would always choose it before other logs.
        if serving.log.failure().is_some() || serving.log.damage().is_some() {
            return None;
        }
        let cleanable = state.cleanable(&self.broker.clock, now)?;
        state.compaction.limit_old_request(&cleanable, now);
        let dirty_ratio_min = state.config.min_cleanable_dirty_ratio;
        let is_wanted = state.compaction.requested_to.is_some();
        Some(Candidate { cleanable, dirty_ratio_min, is_requested: is_wanted })
    }

    /// Whether this compaction is still the partition's current task.
    pub(crate) fn is_cleaned_by(&self, compaction_id: CompactionId) -> bool {
        self.state.lock().is_compacted_by(compaction_id)
    }

    /// The partition's directory.
    pub(crate) fn dir(&self) -> PathBuf {
        self.log_dir.load().path().join(self.identity().dir_name())
    }

    /// The progress of compaction. `None` if the log is not eligible for compaction, or if it exists on disk but is not
    /// open yet.
    pub fn compaction(&self, now: Now) -> Option<Compaction> {
        let mut state = self.state.lock();
        if state.config.cleanup_policy.compact
            && matches!(state.phase, Phase::Closed { has_files: false })
        {
            return Some(Compaction::default());
        }
        let cleanable = state.cleanable(&self.broker.clock, now)?;
        Some(Compaction {
            clean_end: cleanable.first_dirty.0,
            clean_bytes: cleanable.clean_bytes,
            dirty_bytes: cleanable.cleanable_bytes,
            last_ms: state.compaction.last_ms,
            is_uncleanable: state.compaction.is_uncleanable,
        })
    }

    /// Requests compaction up to the log end on an operator's behalf. May block on the disk.
    pub(crate) fn request_cleaning(self: &Arc<Self>, now: Now, out: &mut Outbox) {
        if self.needs_opening() {
            self.open_blocking(now, out);
        }
        {
            let mut state = self.state.lock();
            let Some(serving) = state.log_to_compact() else { return };
            // Ignore a failed roll, because the closed segments can still be compacted.
            let _ = serving.log.roll(now.wall_ms);
            let end = serving.log.log_end();
            self.queue_sync_if_dirty(serving);
            let compacting = &mut state.compaction;
            compacting.requested_to = Some(end);
            compacting.requested_ms = now.monotonic_ms;
            compacting.is_uncleanable = false;
            compacting.backoff_until_ms = 0;
        }
        self.log_dir().begin_sync(out);
    }

    /// Begins a compaction. Returns `None` if there is nothing to compact, or if the log cannot be compacted now.
    pub(crate) fn begin_cleaning(&self, now: Now) -> Option<(CompactionId, Cleaning)> {
        let mut state = self.state.lock();
        if state.task.is_some() {
            return None;
        }
        let serving = state.log_to_compact()?;
        let high_watermark = serving.high_watermark();
        let (clock, config) = (&self.broker.clock, Arc::clone(serving.log.config()));
        match serving
            .log
            .begin_cleaning(high_watermark, clock.expiry_ms(now, config.min_compaction_lag_ms))
        {
            Ok(cleaning) => {
                let mut cleaning = cleaning?;
                cleaning.expire_markers_by(clock.expiry_ms(now, config.delete_retention_ms));
                let since_ms = now.monotonic_ms.saturating_sub(MARKERS_KEPT_MS);
                if serving.role.leader().is_some_and(|leader| leader.has_follower_behind(since_ms))
                {
                    cleaning.keep_markers();
                }
                let compaction_id = state.compaction.begin();
                state.task = Some(LongTask::Compaction(compaction_id));
                Some((compaction_id, cleaning))
            }
            Err(error) => {
                self.mark_uncleanable(&mut state, error.to_string());
                None
            }
        }
    }

    /// Replaces old segments with the compacted ones that are ready. The compaction is discarded if the topic was
    /// deleted meanwhile, or the log was truncated, moved, or given another policy. Returns `None` on failure.
    pub(crate) fn swap_cleaned(
        self: &Arc<Self>,
        compaction_id: CompactionId,
        cleaning: &mut Cleaning,
        now: Now,
        out: &mut Outbox,
    ) -> Option<Taken> {
        let taken = self.swap_cleaned_locked(&mut self.state.lock(), compaction_id, cleaning, now);
        self.log_dir().begin_sync(out);
        taken
    }

    fn swap_cleaned_locked(
        self: &Arc<Self>,
        state: &mut State,
        compaction_id: CompactionId,
        cleaning: &mut Cleaning,
        now: Now,
    ) -> Option<Taken> {
        if !state.is_compacted_by(compaction_id) {
            return Some(Taken::Outdated);
        }
        let serving = state.phase.serving().ok()?;
        let taken = serving.log.take_cleaned(cleaning, now.wall_ms);
        if let Some(last) = cleaning.last_removed_marker() {
            serving.removed_markers.note(EndOffset::after(last));
        }
        let cleaned_to = serving.log.cleaned_to().as_end();
        self.queue_sync_if_dirty(serving);
        if !matches!(taken, Ok(Taken::More)) {
            state.task = None;
        }
        match &taken {
            Ok(Taken::More | Taken::Outdated) => {}
            Ok(Taken::Finished) => {
                let compacting = &mut state.compaction;
                compacting.last_ms = Some(now.wall_ms);
                compacting.backoff_ms = 0;
                compacting.requested_to = compacting.requested_to.filter(|end| cleaned_to < *end);
            }
            Err(ChangeError::Offline(error)) => {
                self.handle_failed_sync(error);
                self.handle_cleaning_disk_error(state, error, now);
            }
            Err(error) => self.mark_uncleanable(state, error.to_string()),
        }
        taken.ok()
    }

    /// Handles the failure of a compaction.
    pub(crate) fn fail_cleaning(&self, compaction_id: CompactionId, error: &CleanError, now: Now) {
        let mut state = self.state.lock();
        if let CleanError::Disk(error) = error {
            self.handle_failed_sync(error);
        }
        if !state.is_compacted_by(compaction_id) {
            return;
        }
        state.task = None;
        if let CleanError::Unreadable { offset, .. } = error
            && let Phase::Serving(serving) = &state.phase
            && serving.log.check_around(*offset).is_ok()
        {
            // Report the damage so that the repair begins now. The scrubber may need days to reach this offset.
            self.report_damage(&serving.log);
        }
        match error {
            CleanError::Disk(error) => self.handle_cleaning_disk_error(&mut state, error, now),
            CleanError::Memory(shortage) => match shortage.needed_limit_bytes() {
                Some(bytes) => {
                    let mib = bytes.div_ceil(1 << 20);
                    let problem = format!(
                        "to decompress one of its batches, raise the memory limit to over {mib} MiB"
                    );
                    self.mark_uncleanable(&mut state, problem);
                }
                // The pool reports the shortage.
                None => state.compaction.back_off(now),
            },
            CleanError::Unreadable { .. } | CleanError::OtherMap => {
                self.mark_uncleanable(&mut state, error.to_string());
            }
        }
    }

    /// Marks the log directory as failed if a compaction's sync has failed. That failure may also have lost the
    /// directory entries of segments that other threads wrote.
    fn handle_failed_sync(&self, error: &DiskError) {
        if error.is_sync_failure() {
            self.log_dir.load().mark_failed(error);
        }
    }

    /// Handles a disk error during compaction. A full disk causes a backoff and a retry; any other error marks the log
    /// as uncleanable.
    fn handle_cleaning_disk_error(&self, state: &mut State, error: &DiskError, now: Now) {
        if error.is_full() {
            state.compaction.back_off(now);
            self.broker.events.record_full(error, self.log_dir.load().path(), now);
        } else {
            self.mark_uncleanable(state, error.to_string());
        }
    }

    /// Ends a compaction whose cleaner stopped midway. If a bug was the cause, also marks the partition as uncleanable.
    pub(crate) fn abort_cleaning(&self, compaction_id: CompactionId, by_a_bug: bool) {
        let mut state = self.state.lock();
        state.end_compaction(compaction_id);
        if by_a_bug {
            self.mark_uncleanable(&mut state, String::from("a cleaner has ended by a bug"));
        }
    }

    fn mark_uncleanable(&self, state: &mut State, problem: String) {
        state.compaction.is_uncleanable = true;
        self.broker.events.record(NodeEvent::LogUncleanable { replica: self.replica(), problem });
    }
}
