//! A partition's side of its compaction: see [`crate::cleaning`].

use super::phase::{LongTask, Phase, Serving};
use super::{Partition, State};
use crate::cleaning::{Candidate, WANTED_MS_MAX};
use crate::facts::Fact;
use crate::outbox::Outbox;
use headwater_log::{ChangeError, CleanError, Cleanable, Cleaning, DiskError, Taken};
use headwater_protocol::extension::Compaction;
use headwater_types::{EndOffset, Now};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

/// The first and the longest backoff after the disk had no room for a compaction, in ms. Each attempt reads the dirty
/// part again.
const NO_ROOM_MS: RangeInclusive<u64> = 60_000..=3_600_000;

/// A leader keeps expired tombstones for a follower that is behind and has fetched within this time, in ms.
const MARKERS_KEPT_MS: u64 = 600_000;

/// The state of a log between its compactions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Compacting {
    /// The number of compactions that have begun.
    turns: u64,
    /// The last compaction failed in a way that the next one would repeat.
    is_uncleanable: bool,
    /// An operator asked to have everything before this offset compacted.
    wanted_to: Option<EndOffset>,
    /// When the operator asked, on the monotonic clock.
    wanted_ms: u64,
    /// No compaction begins before this time on the monotonic clock, because the disk had no room.
    rests_until_ms: u64,
    /// The length of that backoff, in ms. 0 if there was room the last time.
    rested_ms: u64,
    /// When the last compaction ended, by the wall clock.
    last_ms: Option<i64>,
}

/// The unique number of one compaction of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Turn(u64);

impl Compacting {
    fn begin(&mut self) -> Turn {
        self.turns += 1;
        Turn(self.turns)
    }

    /// The partition has a new log, perhaps on another disk, so earlier failures say nothing about it.
    pub fn log_replaced(&mut self) {
        let Self { turns, wanted_to, wanted_ms, last_ms, .. } = *self;
        *self = Self { turns, wanted_to, wanted_ms, last_ms, ..Self::default() };
    }

    /// Backs off, because the disk had no room for the compacted segments and may stay full for long.
    fn rest(&mut self, now: Now) {
        self.rested_ms = (self.rested_ms * 2).clamp(*NO_ROOM_MS.start(), *NO_ROOM_MS.end());
        self.rests_until_ms = now.monotonic_ms.saturating_add(self.rested_ms);
    }

    /// Reduces an old request of an operator to what can be compacted now. So it does not wait for a
    /// transaction that does not end, nor for `min.compaction.lag.ms`, and other logs have their turn.
    fn limit_old_wish(&mut self, cleanable: &Cleanable, now: Now) {
        let waits_ms = now.monotonic_ms.saturating_sub(self.wanted_ms);
        if waits_ms > WANTED_MS_MAX {
            let end = |wanted: EndOffset| wanted.min(cleanable.first_uncleanable);
            let is_open = |end: &EndOffset| cleanable.first_dirty.as_end() < *end;
            self.wanted_to = self.wanted_to.map(end).filter(is_open);
        }
    }
}

impl State {
    /// The log, if it may be compacted now. It may not during a move, because the copy may have the older value of a
    /// key and would then never get the tombstone that deletes it.
    fn log_to_compact(&mut self) -> Option<&mut Serving> {
        let may_change =
            self.moving().is_none() && self.discard.is_none() && self.config.cleanup_policy.compact;
        self.phase.serving().ok().filter(|_| may_change)
    }

    fn is_compacted_by(&self, turn: Turn) -> bool {
        matches!(self.task, Some(LongTask::Compaction(current)) if current == turn)
    }

    fn end_compaction(&mut self, turn: Turn) {
        if self.is_compacted_by(turn) {
            self.task = None;
        }
    }

    /// Cancels any running or requested compaction.
    pub(super) fn call_off_compaction(&mut self) {
        self.compacting.wanted_to = None;
        if let Some(LongTask::Compaction(_)) = self.task {
            self.task = None;
        }
    }

    /// `None` also if its files cannot be read. The next reader gets that error.
    fn cleanable(&mut self, now: Now) -> Option<Cleanable> {
        let serving = self.log_to_compact()?;
        let high_watermark = serving.high_watermark();
        serving.log.cleanable(high_watermark, now.wall_ms).ok()
    }
}

impl Partition {
    /// The data for choosing the next log to compact. `None` if this log is not eligible.
    pub(crate) fn cleaning_candidate(&self, now: Now) -> Option<Candidate> {
        let mut state = self.state.lock();
        let Compacting { is_uncleanable, rests_until_ms, .. } = state.compacting;
        if state.task.is_some() || is_uncleanable || now.monotonic_ms < rests_until_ms {
            return None;
        }
        let serving = state.log_to_compact()?;
        // It would stay dirty, and be chosen before the others for ever.
        if serving.log.failure().is_some() || serving.log.damage().is_some() {
            return None;
        }
        let cleanable = state.cleanable(now)?;
        state.compacting.limit_old_wish(&cleanable, now);
        let dirty_ratio_min = state.config.min_cleanable_dirty_ratio;
        let is_wanted = state.compacting.wanted_to.is_some();
        Some(Candidate { cleanable, dirty_ratio_min, is_wanted })
    }

    /// Whether a compaction is still wanted.
    pub(crate) fn is_cleaned_by(&self, turn: Turn) -> bool {
        self.state.lock().is_compacted_by(turn)
    }

    /// The partition's directory.
    pub(crate) fn place(&self) -> PathBuf {
        self.folder.load().path().join(self.identity().folder_name())
    }

    /// The progress of compaction. `None` if the log is not to be compacted, or has files and is not open.
    pub fn compaction(&self, now: Now) -> Option<Compaction> {
        let mut state = self.state.lock();
        if state.config.cleanup_policy.compact
            && matches!(state.phase, Phase::Closed { has_files: false })
        {
            return Some(Compaction::default());
        }
        let cleanable = state.cleanable(now)?;
        Some(Compaction {
            clean_end: cleanable.first_dirty.0,
            clean_bytes: cleanable.clean_bytes,
            dirty_bytes: cleanable.cleanable_bytes,
            last_ms: state.compacting.last_ms,
            is_uncleanable: state.compacting.is_uncleanable,
        })
    }

    /// Requests compaction up to the log end on an operator's behalf. May block on the disk.
    pub(crate) fn want_cleaning(self: &Arc<Self>, now: Now, out: &mut Outbox) {
        if self.needs_opening() {
            self.open_here(now, out);
        }
        {
            let mut state = self.state.lock();
            let Some(serving) = state.log_to_compact() else { return };
            // If that fails, the segments before the last one can be compacted all the same.
            let _ = serving.log.roll(now.wall_ms);
            let end = serving.log.log_end();
            self.list_if_dirty(serving);
            let compacting = &mut state.compacting;
            compacting.wanted_to = Some(end);
            compacting.wanted_ms = now.monotonic_ms;
            compacting.is_uncleanable = false;
            compacting.rests_until_ms = 0;
        }
        self.folder().begin_sync(out);
    }

    /// Begins a compaction. `None` if there is nothing to do any more.
    pub(crate) fn begin_cleaning(&self, now: Now) -> Option<(Turn, Cleaning)> {
        let mut state = self.state.lock();
        if state.task.is_some() {
            return None;
        }
        let serving = state.log_to_compact()?;
        let high_watermark = serving.high_watermark();
        match serving.log.begin_cleaning(high_watermark, now.wall_ms) {
            Ok(cleaning) => {
                let mut cleaning = cleaning?;
                let since_ms = now.monotonic_ms.saturating_sub(MARKERS_KEPT_MS);
                if serving.role.leader().is_some_and(|leader| leader.has_follower_behind(since_ms))
                {
                    cleaning.keep_markers();
                }
                let turn = state.compacting.begin();
                state.task = Some(LongTask::Compaction(turn));
                Some((turn, cleaning))
            }
            Err(error) => {
                self.note_uncleanable(&mut state, error.to_string());
                None
            }
        }
    }

    /// Replaces old segments with the compacted ones that are ready. The compaction is discarded if the topic was
    /// deleted meanwhile, or the log was truncated, moved, or given another policy. Returns `None` on failure.
    pub(crate) fn take_cleaned(
        self: &Arc<Self>,
        turn: Turn,
        cleaning: &mut Cleaning,
        now: Now,
        out: &mut Outbox,
    ) -> Option<Taken> {
        let taken = self.take_cleaned_in(&mut self.state.lock(), turn, cleaning, now);
        self.folder().begin_sync(out);
        taken
    }

    fn take_cleaned_in(
        self: &Arc<Self>,
        state: &mut State,
        turn: Turn,
        cleaning: &mut Cleaning,
        now: Now,
    ) -> Option<Taken> {
        if !state.is_compacted_by(turn) {
            return Some(Taken::Outdated);
        }
        let serving = state.phase.serving().ok()?;
        let taken = serving.log.take_cleaned(cleaning, now.wall_ms);
        if let Some(last) = cleaning.last_removed_marker() {
            serving.removed_markers.note(EndOffset::after(last));
        }
        let cleaned_to = serving.log.cleaned_to().as_end();
        self.list_if_dirty(serving);
        if !matches!(taken, Ok(Taken::More)) {
            state.task = None;
        }
        match &taken {
            Ok(Taken::More | Taken::Outdated) => {}
            Ok(Taken::Finished) => {
                let compacting = &mut state.compacting;
                compacting.last_ms = Some(now.wall_ms);
                compacting.rested_ms = 0;
                compacting.wanted_to = compacting.wanted_to.filter(|end| cleaned_to < *end);
            }
            Err(ChangeError::Offline(error)) => {
                self.note_failed_sync(error);
                self.give_up_on(state, error, now);
            }
            Err(error) => self.note_uncleanable(state, error.to_string()),
        }
        taken.ok()
    }

    /// A compaction has failed.
    pub(crate) fn give_up_cleaning(&self, turn: Turn, error: &CleanError, now: Now) {
        let mut state = self.state.lock();
        if let CleanError::Disk(error) = error {
            self.note_failed_sync(error);
        }
        if !state.is_compacted_by(turn) {
            return;
        }
        state.task = None;
        if let CleanError::Unreadable { offset, .. } = error
            && let Phase::Serving(serving) = &state.phase
            && serving.log.check_around(*offset).is_ok()
        {
            // The repair begins now, because the scrubber may need days to get there.
            self.note_damage(&serving.log);
        }
        match error {
            CleanError::Disk(error) => self.give_up_on(&mut state, error, now),
            CleanError::Unreadable { .. } | CleanError::OtherMap => {
                self.note_uncleanable(&mut state, error.to_string());
            }
        }
    }

    /// A compaction's failed sync may also have lost the directory entries of segments that other threads wrote.
    fn note_failed_sync(&self, error: &DiskError) {
        if error.is_of_sync() {
            self.folder.load().writing_failed(error);
        }
    }

    /// Handles a disk error during compaction. A full disk may have room the next time.
    fn give_up_on(&self, state: &mut State, error: &DiskError, now: Now) {
        if error.is_full() {
            state.compacting.rest(now);
            self.facts.note_full(error, self.folder.load().path(), now);
        } else {
            self.note_uncleanable(state, error.to_string());
        }
    }

    /// A cleaner has ended in the middle of a compaction.
    pub(crate) fn leave_cleaning(&self, turn: Turn, by_a_bug: bool) {
        let mut state = self.state.lock();
        state.end_compaction(turn);
        if by_a_bug {
            self.note_uncleanable(&mut state, String::from("a cleaner has ended by a bug"));
        }
    }

    fn note_uncleanable(&self, state: &mut State, problem: String) {
        state.compacting.is_uncleanable = true;
        self.facts.note(Fact::LogUncleanable { replica: self.replica(), problem });
    }
}
