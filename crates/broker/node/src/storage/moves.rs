//! Moves replicas between the log directories of this broker (KIP-113).
//!
//! A move copies the log batch by batch into a directory that does not count as a replica, while requests continue. In
//! the final step requests wait, as for a log that is being opened: the rest is copied and synced, the copy gets the
//! replica's name, the old directory is deleted, and the partition serves from the new one. The directories decide
//! where a replica is; the metadata is updated afterwards. If a crash leaves both, they have the same records, and the
//! one that the metadata names stays.
//!
//! Steps run on an I/O thread, a bounded number of bytes each, so that moves take turns.

mod copy;

use crate::events::{NodeEvent, NodeEvents};
use crate::outbox::{Outbox, Pool};
use crate::partition::{FinishOutcome, Partition, PartitionError, SourceRead};
use crate::storage::log_dir::BrokerLogDir;
pub(crate) use copy::{Chunk, FutureReplica};
use headwater_log::{
    AppendError, ChangeError, DiskError, LeadError, LogDirError, OpenError, SpaceUse,
};
use headwater_protocol::records::BatchError;
use headwater_types::{EndOffset, Now, Uuid, buggify};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use thiserror::Error;

/// How many times the future replica may be truncated or restarted without progress before the move fails. This
/// prevents an endless loop if the source replica's leader epochs do not match its records.
const REWINDS_MAX: u32 = 16;
/// The bytes that a move copies before it yields to another move.
const STEP_BYTES: i64 = 8 << 20;
/// The throttle's byte allowance for a move without a rate limit.
const UNLIMITED: i64 = i64::MAX;

/// Why a move failed.
#[derive(Debug, Error)]
pub(crate) enum MoveError {
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Change(#[from] ChangeError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Lead(#[from] LeadError),
    #[error(transparent)]
    LogDir(#[from] LogDirError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("a batch cannot be copied: {0}")]
    Batch(#[from] BatchError),
    #[error(
        "the copy had to go back {REWINDS_MAX} times; `headwater log verify` checks the epochs of the replica"
    )]
    TooManyRewinds,
}

/// The move of one replica to another log directory.
pub(crate) struct Move {
    partition: Arc<Partition>,
    to: Arc<BrokerLogDir>,
    /// Makes the directory name of the future replica unique.
    unique_id: Uuid,
    copy: Mutex<FutureReplica>,
    /// The future replica's end offset and size, for DescribeLogDirs.
    end: AtomicI64,
    size_bytes: AtomicU64,
    /// `(count, end)`: `end` is the future replica's highest end offset so far, and `count` is how often it was
    /// truncated or restarted since reaching it.
    rewinds: Mutex<(u32, EndOffset)>,
    /// The bytes that the throttle still allows.
    allowance: AtomicI64,
    /// Whether a step of this replica move is queued or running.
    queued: AtomicBool,
    /// Whether the move is in its final step. That step must not be delayed, because the partition's disk syncs are
    /// paused for it.
    ending: AtomicBool,
    is_done: AtomicBool,
    moves: Weak<Moves>,
}

/// The outcome of one step of a move between log directories.
enum Step {
    /// There is more to do.
    More,
    /// There is more to do later. Another event queues the next step.
    Later,
    /// The move has finished, or was abandoned.
    Done,
}

impl Move {
    pub fn new(partition: &Arc<Partition>, to: &Arc<BrokerLogDir>, moves: &Arc<Moves>) -> Self {
        Self {
            partition: Arc::clone(partition),
            to: Arc::clone(to),
            unique_id: moves.next_unique_id(),
            copy: Mutex::default(),
            end: AtomicI64::new(0),
            size_bytes: AtomicU64::new(0),
            rewinds: Mutex::default(),
            allowance: AtomicI64::new(UNLIMITED),
            queued: AtomicBool::new(false),
            ending: AtomicBool::new(false),
            is_done: AtomicBool::new(false),
            moves: Arc::downgrade(moves),
        }
    }

    /// The target log directory.
    pub fn to(&self) -> &Arc<BrokerLogDir> {
        &self.to
    }

    /// The id that makes the directory name of the future replica unique.
    pub fn unique_id(&self) -> Uuid {
        self.unique_id
    }

    /// The future replica's end offset and size in bytes.
    pub fn progress(&self) -> (EndOffset, u64) {
        let end = EndOffset(self.end.load(Ordering::Relaxed));
        (end, self.size_bytes.load(Ordering::Relaxed))
    }

    /// Queues the next step, unless one is queued already.
    pub fn queue(self: &Arc<Self>, out: &mut Outbox) {
        let Some(moves) = self.moves.upgrade() else { return };
        if self.queued.swap(true, Ordering::AcqRel) {
            return;
        }
        let this = Arc::clone(self);
        let task = Box::new(move |out: &mut Outbox| this.step(&moves, out));
        out.run_task(Pool::Background, task);
    }

    fn step(self: &Arc<Self>, moves: &Arc<Moves>, out: &mut Outbox) {
        let now = *moves.now.lock();
        let mut copy = self.copy.lock();
        self.queued.store(false, Ordering::Release);
        if self.is_done.load(Ordering::Acquire) || moves.stopped.load(Ordering::Acquire) {
            return;
        }
        match self.advance(&mut copy, now, out) {
            Ok(Step::More) => self.queue(out),
            Ok(Step::Later) => {}
            Ok(Step::Done) => self.end(&mut copy, moves),
            Err(error) => {
                self.partition.abort_move(self);
                self.end(&mut copy, moves);
                moves.events.record(NodeEvent::MoveFailed {
                    replica: self.partition.replica(),
                    to: self.to.path().to_owned(),
                    problem: error.to_string(),
                });
            }
        }
    }

    fn end(&self, copy: &mut FutureReplica, moves: &Moves) {
        self.is_done.store(true, Ordering::Release);
        if let Some(future) = copy.take()
            && let Err(error) = self.to.storage().discard_future(future)
        {
            let replica = self.partition.replica_in(&self.to);
            moves.events.record(NodeEvent::RemovalFailed { replica, problem: error.to_string() });
        }
    }

    fn advance(
        self: &Arc<Self>,
        copy: &mut FutureReplica,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Step, MoveError> {
        if self.partition.needs_opening() {
            self.partition.open_blocking(now, out);
        }
        let mut left = STEP_BYTES;
        loop {
            let ending = self.ending.load(Ordering::Acquire);
            if !ending && self.allowance.load(Ordering::Acquire) <= 0 {
                return Ok(Step::Later);
            }
            let chunk = match self.partition.next_to_copy(self, copy)? {
                SourceRead::Gone => return Ok(Step::Done),
                SourceRead::NotOpen => return Ok(Step::Later),
                SourceRead::Chunk(chunk) => chunk,
                SourceRead::CaughtUp => break,
            };
            let bytes = self.apply_chunk(copy, chunk, now)?;
            left -= bytes;
            if self.allowance.load(Ordering::Acquire) != UNLIMITED {
                self.allowance.fetch_sub(bytes, Ordering::AcqRel);
            }
            if left <= 0 {
                return Ok(Step::More);
            }
            if buggify::fires("move: records arrive just before its end") {
                break;
            }
        }
        // Fsync the future replica now, so that little is left to fsync under the partition's lock.
        copy.sync(&**self.to.disk())?;
        Ok(match self.partition.finish_move(self, copy, now, out)? {
            FinishOutcome::Done | FinishOutcome::Gone => Step::Done,
            FinishOutcome::AfterSync => {
                self.ending.store(true, Ordering::Release);
                Step::Later
            }
        })
    }

    /// Applies a chunk to the future replica, and returns the chunk's size in bytes.
    pub fn apply_chunk(
        &self,
        copy: &mut FutureReplica,
        chunk: Chunk,
        now: Now,
    ) -> Result<i64, MoveError> {
        let bytes = chunk.bytes();
        self.to.admit(SpaceUse::Records, bytes)?;
        let create = |start, config| {
            self.to.storage().create_future(
                &self.partition.identity(),
                self.unique_id,
                start,
                config,
                now.wall_ms,
            )
        };
        let (count, longest) = &mut *self.rewinds.lock();
        match copy.apply_chunk(chunk, create, now) {
            // Retry after an invalid batch, because the source replica may have been truncated while its file was read.
            Err(MoveError::Batch(_)) if *count < REWINDS_MAX => *count += 1,
            followed => {
                let log = followed?;
                self.end.store(log.log_end().0, Ordering::Relaxed);
                self.size_bytes.store(log.size_bytes(), Ordering::Relaxed);
                *count = if log.log_end() > *longest { 0 } else { *count + u32::from(bytes == 0) };
                *longest = log.log_end().max(*longest);
            }
        }
        if *count > REWINDS_MAX {
            return Err(MoveError::TooManyRewinds);
        }
        Ok(i64::try_from(bytes).unwrap_or(i64::MAX))
    }
}

/// All moves of a broker.
#[derive(Default)]
pub(crate) struct Moves {
    in_progress: Mutex<Vec<Arc<Move>>>,
    events: Arc<NodeEvents>,
    stopped: AtomicBool,
    /// Chosen at random at startup. Together with `count`, it makes the directory names of future replicas unique.
    seed: u64,
    count: AtomicU64,
    /// The time of the latest call of `tick` or `begin`.
    now: Mutex<Now>,
}

impl Moves {
    pub fn new(seed: u64, events: Arc<NodeEvents>) -> Self {
        Self { seed, events, ..Self::default() }
    }

    /// Returns a unique id for a directory name, such as that of a future replica.
    pub fn next_unique_id(&self) -> Uuid {
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        let wide = (u128::from(self.seed) << 64) | u128::from(count);
        Uuid(wide.to_be_bytes())
    }

    /// Registers a new move and starts it.
    pub fn begin(&self, new: &Arc<Move>, rate: Option<u64>, now: Now, out: &mut Outbox) {
        if rate.is_some() {
            // A throttled move starts with no byte allowance, and gets its first at the next tick.
            new.allowance.store(0, Ordering::Release);
        }
        *self.now.lock() = now;
        self.in_progress.lock().push(Arc::clone(new));
        new.queue(out);
    }

    /// Refills the moves' throttles for the elapsed time. `rate` is in bytes per second.
    pub fn tick(&self, rate: Option<u64>, now: Now, out: &mut Outbox) {
        let before = std::mem::replace(&mut *self.now.lock(), now);
        let passed_ms = now.monotonic_ms.saturating_sub(before.monotonic_ms).min(1_000);
        let mut under_way = self.in_progress.lock();
        under_way.retain(|one| !one.is_done.load(Ordering::Acquire));
        let count = u64::try_from(under_way.len()).unwrap_or(1).max(1);
        for one in &*under_way {
            match rate {
                None => one.allowance.store(UNLIMITED, Ordering::Release),
                Some(rate) => {
                    let share = rate.saturating_mul(passed_ms) / 1_000 / count;
                    let share = i64::try_from(share).unwrap_or(UNLIMITED);
                    // Unused allowance does not carry over. Bytes copied beyond the last allowance are deducted from
                    // the new one.
                    let before = one.allowance.load(Ordering::Acquire).min(0);
                    one.allowance.store(before.saturating_add(share), Ordering::Release);
                }
            }
            one.queue(out);
        }
    }

    /// Stops all moves, because the broker is stopping. The next startup discards unfinished copies.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        for one in std::mem::take(&mut *self.in_progress.lock()) {
            one.partition.abort_move(&one);
        }
    }
}
