//! A share partition at its leader: locks, delivery counts, and the writes that make them durable.
//!
//! An operation changes the states of some runs (ranges of offsets with the same state), and then calls
//! `archive_and_advance`. That archives records and advances the start offset.

mod acknowledge;
mod acquire;
mod runs;

pub use acknowledge::{Ack, Refusal};
pub use acquire::{AcquireRequest, Acquired, Acquisition, LogBatch};

use crate::state::{DeliveryState, ShareState, StateBatch, StateWrite};
use headwater_protocol::extension::share::{ShareLock, ShareProgress};
use headwater_types::{LeaderEpoch, Offset};
use runs::{Run, Runs, State};

/// The maximum number of runs (ranges of offsets with the same state), so that a snapshot always fits into one batch.
/// No new records are acquired while the state could split into this many runs.
pub const RUNS_MAX: usize = 24_000;

/// The group's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The broker gives up on a record after this many deliveries.
    pub delivery_count: i16,
    /// The size of the in-flight window, which begins at the oldest unfinished record.
    pub record_locks: usize,
    /// The duration of a record's acquisition lock, in ms.
    pub lock_ms: u64,
    /// Whether the group has a dead letter topic.
    pub has_dead_letters: bool,
}

/// Why the broker stops delivering a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A member has rejected the record.
    Rejected,
    /// The record has reached the delivery count limit.
    DeliveryLimit,
}

/// Records that the broker has stopped delivering, although no member accepted them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Undeliverable {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// The delivery count of each record in the range.
    pub delivery_count: i16,
    /// Why delivery stopped.
    pub cause: Cause,
}

impl Undeliverable {
    /// Describes the first `size` records of the offset range `run` as undeliverable.
    fn of(run: &Run, size: i64, cause: Cause) -> Self {
        let (first, last) = (Offset(run.offsets.start), Offset(run.offsets.start + size - 1));
        Self { first, last, delivery_count: run.count, cause }
    }
}

/// Counts of records, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Records delivered, including redeliveries.
    pub acquired: u64,
    /// How many times records were delivered again after their first delivery.
    pub redelivered: u64,
    /// The number of records that members have accepted.
    pub accepted: u64,
    /// Records that a member released, either with an acknowledgement or by ending its share session.
    pub released: u64,
    /// The number of records that members have rejected.
    pub rejected: u64,
    /// The number of acquisition locks that were renewed.
    pub renewed: u64,
    /// Acquisition locks that expired.
    pub expired: u64,
    /// The number of records that the broker stopped delivering without writing them to a dead letter topic.
    pub dropped: u64,
    /// Dead letters that were written.
    pub dead_letters: u64,
    /// Offsets that were deleted from the log before they were accepted or archived.
    pub deleted: u64,
}

/// The progress of the state writes to the share coordinator, which are numbered from 1.
#[derive(Debug, Default)]
struct Writes {
    /// The sequence number of the last write that was started.
    started: u64,
    /// The sequence number of the last write that succeeded.
    written: u64,
    is_in_flight: bool,
    is_due: bool,
    has_failed: bool,
}

/// One group's delivery state in one partition. Times are monotonic milliseconds.
#[derive(Debug)]
pub struct SharePartition {
    runs: Runs,
    limits: Limits,
    state_epoch: i32,
    leader_epoch: LeaderEpoch,
    log_start: i64,
    writes: Writes,
    dropped: Vec<Undeliverable>,
    counts: Counts,
    /// The totals of the counts that `take_counts` has returned.
    totals: ShareProgress,
}

impl SharePartition {
    /// Restores a share partition from its stored state, in which the caller has already set the start offset. State
    /// writes will carry the leader epoch `epoch`.
    pub fn load(state: ShareState, epoch: LeaderEpoch, limits: Limits) -> Self {
        let mut runs = Runs::new(state.start.0.max(0));
        for batch in state.batches {
            // A gap between stored batches holds records that were acquired but never acknowledged, so make them
            // available (KAFKA-18494).
            runs.extend_to(batch.first.0);
            let end = batch.last.0.saturating_add(1);
            let loaded = match batch.state {
                DeliveryState::Available => State::Available {
                    delivery_size: end.saturating_sub(batch.first.0),
                    is_released: false,
                },
                DeliveryState::Acknowledged => State::Accepted,
                DeliveryState::Archiving if batch.delivery_count >= limits.delivery_count => {
                    State::Archiving { cause: Cause::DeliveryLimit, write: 0 }
                }
                DeliveryState::Archiving => State::Archiving { cause: Cause::Rejected, write: 0 },
                DeliveryState::Archived => State::Skipped,
            };
            runs.push(end, batch.delivery_count.clamp(0, i16::MAX - 1), loaded);
        }
        let mut partition = Self {
            runs,
            limits,
            state_epoch: state.state_epoch,
            leader_epoch: epoch,
            log_start: 0,
            writes: Writes::default(),
            dropped: Vec::new(),
            counts: Counts::default(),
            totals: ShareProgress::default(),
        };
        partition.archive_and_advance();
        partition
    }

    /// Applies new settings. Existing locks keep their deadlines. If the delivery limit was lowered, available records
    /// that already exceed it are delivered one last time.
    pub fn set_limits(&mut self, limits: Limits) {
        if self.limits != limits {
            self.limits = limits;
            self.archive_and_advance();
        }
    }

    /// The share partition's start offset. All records before it are accepted or archived.
    pub fn start(&self) -> Offset {
        Offset(self.runs.start())
    }

    /// Archives the available records before the new log start offset. Locked records before it are archived when their
    /// lock ends.
    pub fn log_start_moved(&mut self, log_start: Offset) {
        if log_start.0 > self.log_start {
            self.log_start = log_start.0;
            self.archive_and_advance();
        }
    }

    /// Archives the records that can no longer be delivered, and advances the share partition's start offset.
    fn archive_and_advance(&mut self) {
        if self.log_start > self.runs.start() {
            self.runs.extend_to(self.log_start);
            self.runs.change([(0..self.log_start, ())], |run, ()| {
                if run.is_available() {
                    run.state = State::Skipped;
                    self.counts.deleted += run.records();
                    self.writes.is_due = true;
                }
            });
        }
        for run in self.runs.iter_mut() {
            if let State::Archiving { cause, .. } = run.state
                && !self.limits.has_dead_letters
            {
                run.state = State::Archived;
                self.dropped.push(Undeliverable::of(run, run.size(), cause));
                self.counts.dropped += run.records();
                self.writes.is_due = true;
            }
        }
        self.writes.is_due |= self.runs.compact();
    }

    /// The sequence number of the next state write to the share coordinator. The first is 1.
    pub fn next_write_number(&self) -> u64 {
        self.writes.started + 1
    }

    /// Whether the state write with this number, or a later one, has succeeded.
    pub fn is_written(&self, number: u64) -> bool {
        self.writes.written >= number
    }

    /// Schedules a state write to the share coordinator, even if nothing has changed.
    pub fn request_write(&mut self) {
        self.writes.is_due = true;
    }

    /// Returns the next state write for the share coordinator and its sequence number, if one is due and none is in
    /// flight. The caller must report the result with [`Self::complete_write`].
    pub fn take_write(&mut self) -> Option<(u64, StateWrite)> {
        if self.writes.is_in_flight || !self.writes.is_due {
            return None;
        }
        self.writes.started += 1;
        self.writes.is_in_flight = true;
        self.writes.is_due = false;
        let mut batches = Vec::new();
        for run in self.runs.iter() {
            let (state, delivery_count) = match run.state {
                State::Available { .. } => (DeliveryState::Available, run.count),
                State::Acquired(_) => (DeliveryState::Available, run.count - 1),
                State::Accepted => (DeliveryState::Acknowledged, run.count),
                State::Archiving { .. } => (DeliveryState::Archiving, run.count),
                State::Archived | State::Skipped => (DeliveryState::Archived, run.count),
            };
            if (state, delivery_count) != (DeliveryState::Available, 0) {
                let (first, last) = (Offset(run.offsets.start), Offset(run.offsets.end - 1));
                StateBatch { first, last, state, delivery_count }.append_to(&mut batches);
            }
        }
        let (state_epoch, leader_epoch) = (self.state_epoch, self.leader_epoch);
        let write = StateWrite { state_epoch, leader_epoch, start: self.start(), batches };
        Some((self.writes.started, write))
    }

    /// Records the result of the state write in flight. After a failure another write is due, and no records are
    /// acquired until one succeeds.
    pub fn complete_write(&mut self, is_ok: bool) {
        if !std::mem::take(&mut self.writes.is_in_flight) {
            return;
        }
        self.writes.has_failed = !is_ok;
        if is_ok {
            self.writes.written = self.writes.started;
        } else {
            self.writes.is_due = true;
        }
    }

    /// Returns up to `records_max` records that must be written to the dead letter topic. It changes no state.
    ///
    /// A record is returned only after the share coordinator has stored its `Archiving` state. Until then another
    /// leader could deliver it again, and a member could accept it.
    pub fn dead_letters(&self, records_max: usize) -> Vec<Undeliverable> {
        let mut left = signed(records_max);
        let mut letters = Vec::new();
        for run in self.runs.iter() {
            if let State::Archiving { cause, write } = run.state
                && self.is_written(write)
                && left > 0
            {
                let size = run.size().min(left);
                letters.push(Undeliverable::of(run, size, cause));
                left -= size;
            }
        }
        letters
    }

    /// Archives records from [`Self::dead_letters`] after the caller has written them to the dead letter topic.
    pub fn dead_letters_written(&mut self, first: Offset, last: Offset) {
        self.runs.change([(first.0..last.0.saturating_add(1), ())], |run, ()| {
            if run.is_archiving() {
                run.state = State::Archived;
                self.counts.dead_letters += run.records();
                self.writes.is_due = true;
            }
        });
        self.archive_and_advance();
    }

    /// Takes the records that were archived as undeliverable without going to a dead letter topic. The caller logs
    /// them.
    pub fn take_dropped(&mut self) -> Vec<Undeliverable> {
        std::mem::take(&mut self.dropped)
    }

    /// Returns the record counts accumulated since the last call, and resets them.
    pub fn take_counts(&mut self) -> Counts {
        self.totals = self.totals();
        std::mem::take(&mut self.counts)
    }

    fn totals(&self) -> ShareProgress {
        let Self { totals, counts, .. } = self;
        ShareProgress {
            redeliveries: totals.redeliveries.saturating_add_unsigned(counts.redelivered),
            dropped: totals.dropped.saturating_add_unsigned(counts.dropped),
            dead_letters: totals.dead_letters.saturating_add_unsigned(counts.dead_letters),
            ..ShareProgress::default()
        }
    }

    /// Returns the share partition's statistics for operators. The caller fills in the log end offset and any
    /// dead-letter problem.
    pub fn progress(&self, now_ms: u64) -> ShareProgress {
        let locked = self.runs.iter().filter_map(|run| Some((run, run.lock()?)));
        let oldest = locked.clone().min_by_key(|(_, lock)| lock.acquired_ms);
        let archiving = self.runs.iter().filter(|run| run.is_archiving());
        ShareProgress {
            locks: locked.map(|(run, _)| run.size()).sum(),
            is_window_full: self.capacity().is_full(),
            dead_letters_waiting: archiving.map(Run::size).sum(),
            oldest_lock: oldest.map(|(run, lock)| ShareLock {
                offset: run.offsets.start,
                age_ms: signed(now_ms.saturating_sub(lock.acquired_ms)),
                delivery_count: run.count,
                member_id: lock.member.to_string(),
            }),
            ..self.totals()
        }
    }

    /// Whether this share partition can be evicted from memory and reloaded from the coordinator without losing state.
    pub fn is_idle(&self) -> bool {
        !self.writes.is_due
            && !self.writes.is_in_flight
            && self.runs.iter().all(|run| run.is_available() || run.is_done())
    }
}

/// Converts an unsigned number to `i64`, saturating at `i64::MAX`.
fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
