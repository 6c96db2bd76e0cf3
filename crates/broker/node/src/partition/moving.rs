//! The per-partition steps of moving a replica to another log directory. [`crate::storage::moves`] drives them.

use super::leading::update_leader;
use super::lifecycle::role_of;
use super::opening::OpenGuard;
use super::phase::{LongTask, OpenLog, Phase};
use super::syncing::SyncState;
use super::{Partition, PartitionError, State};
use crate::events::{NodeEvent, Replica};
use crate::outbox::Outbox;
use crate::replication::replica_session::Urgency;
use crate::storage::log_dir::BrokerLogDir;
use crate::storage::moves::{Chunk, FutureReplica, Move, MoveError, Moves};
use headwater_log::{Log, LogDir};
use headwater_types::Now;
use std::sync::Arc;

/// The status of a future replica: the copy in the target log directory of a move.
pub struct FutureStatus {
    /// The target log directory.
    pub folder: Arc<BrokerLogDir>,
    /// The size of the future replica's log.
    pub size_bytes: u64,
    /// How many offsets the future replica is behind the current replica.
    pub offset_lag: i64,
}

/// The result of reading from the source replica during a move to another log directory.
pub(crate) enum SourceRead {
    /// The move was cancelled, or the partition is gone.
    Gone,
    /// Another task is opening the log.
    NotOpen,
    /// The next chunk to apply to the future replica.
    Chunk(Chunk),
    /// The future replica has caught up with the source replica for now.
    CaughtUp,
}

/// The outcome of a move's final step.
pub(crate) enum FinishOutcome {
    /// The partition serves from its new log directory.
    Done,
    /// The move was cancelled, or the partition is gone.
    Gone,
    /// A disk sync of the old log is in flight. The move resumes when that sync completes.
    AfterSync,
}

impl Partition {
    /// Handles a request to put the replica in log directory `to`, and returns the move to begin, if any. A running
    /// move to a different log directory is cancelled. So is a running compaction, whose result would be invalid.
    ///
    /// # Errors
    /// The partition is offline or deleted.
    pub(crate) fn request_move(
        self: &Arc<Self>,
        to: &Arc<BrokerLogDir>,
        moves: &Arc<Moves>,
    ) -> Result<Option<Arc<Move>>, PartitionError> {
        let mut state = self.state.lock();
        match &state.phase {
            Phase::Offline(reason) => return Err(PartitionError::Offline(Arc::clone(reason))),
            Phase::Deleted { .. } => return Err(PartitionError::Deleted),
            Phase::Closed { .. } | Phase::Opening | Phase::Serving(_) => {}
        }
        let is_there = Arc::ptr_eq(&self.log_dir(), to);
        let moving = state.moving();
        if is_there && moving.is_none() || moving.is_some_and(|one| Arc::ptr_eq(one.to(), to)) {
            return Ok(None);
        }
        let new = (!is_there).then(|| Arc::new(Move::new(self, to, moves)));
        self.end_move(&mut state, new.clone());
        Ok(new)
    }

    /// Reads the next chunk for the future replica.
    pub(crate) fn next_to_copy(
        &self,
        moving: &Arc<Move>,
        copy: &mut FutureReplica,
    ) -> Result<SourceRead, MoveError> {
        let state = self.state.lock();
        if !state.is_moved_by(moving) {
            return Ok(SourceRead::Gone);
        }
        match &state.phase {
            Phase::Serving(serving) => {
                let chunk = copy.fetch(&serving.log, serving.tier.is_some())?;
                Ok(chunk.map_or(SourceRead::CaughtUp, SourceRead::Chunk))
            }
            Phase::Closed { has_files: false } => Ok(SourceRead::CaughtUp),
            Phase::Closed { has_files: true } | Phase::Opening => Ok(SourceRead::NotOpen),
            Phase::Offline(_) | Phase::Deleted { .. } => Ok(SourceRead::Gone),
        }
    }

    /// Copies the remaining records to the future replica, and switches the partition to its new log directory. The log
    /// is unavailable meanwhile, so requests wait just as they do while a log is being opened.
    pub(crate) fn finish_move(
        self: &Arc<Self>,
        moving: &Arc<Move>,
        copy: &mut FutureReplica,
        now: Now,
        out: &mut Outbox,
    ) -> Result<FinishOutcome, MoveError> {
        let _move_end = self.move_end.lock();
        let (before, from) = {
            let state = &mut *self.state.lock();
            if !state.is_moved_by(moving) {
                return Ok(FinishOutcome::Gone);
            }
            match &mut state.phase {
                Phase::Serving(serving) if serving.sync.is_in_flight() => {
                    // Wait for the old log's sync that is in flight, and let no other sync begin meanwhile.
                    serving.sync = SyncState::Paused { is_in_flight: true };
                    return Ok(FinishOutcome::AfterSync);
                }
                Phase::Serving(_) | Phase::Closed { has_files: false } => {}
                _ => return Ok(FinishOutcome::Gone),
            }
            let before = self.transition_to(&mut state.phase, Phase::Opening);
            (before, self.log_dir.swap(Arc::clone(moving.to())))
        };
        let _ended = OpenGuard(self);
        let (next, outcome) = match before {
            Phase::Serving(mut serving) => {
                match self.switch_log_dir(moving, &from, &serving, copy, now) {
                    Ok(new_log) => {
                        serving.durable_start = new_log.log_start();
                        serving.log = new_log;
                        serving.mirrored.finished_in = None;
                        (Phase::Serving(serving), Ok(FinishOutcome::Done))
                    }
                    Err(SwitchError::NotMoved(error)) => (Phase::Serving(serving), Err(error)),
                    Err(SwitchError::InBothLogDirs(error)) => {
                        (Phase::offline(&error.to_string()), Err(error))
                    }
                }
            }
            // There is nothing to copy.
            closed => (closed, Ok(FinishOutcome::Done)),
        };
        let state = &mut *self.state.lock();
        match &outcome {
            Ok(_) => {
                if state.is_moved_by(moving) {
                    state.task = None;
                }
                state.compaction.log_replaced();
                self.broker.events.record(NodeEvent::ReplicaMoved {
                    replica: self.replica_in(moving.to()),
                    from: from.path().to_owned(),
                });
            }
            Err(_) => {
                // The move failed, so the replica stays in its original log directory. Drop any newer request to move
                // it back there.
                if state.moving().is_some_and(|next| Arc::ptr_eq(next.to(), &from)) {
                    state.task = None;
                }
                self.log_dir.store(from);
            }
        }
        self.return_to_service(state, next, out);
        outcome
    }

    /// Returns the log to service after a move's final step. The metadata may have changed meanwhile.
    fn return_to_service(self: &Arc<Self>, state: &mut State, mut next: Phase, out: &mut Outbox) {
        let durability = state.durability();
        let State { phase, image, config, waiters, .. } = state;
        match &mut next {
            Phase::Serving(serving) => {
                let before = serving.high_watermark();
                serving.log.set_config(self.log_config(config));
                serving.log.set_has_other_replicas(image.replicas.len() > 1);
                if !update_leader(&mut serving.role, self.me, image, config, durability) {
                    let role = role_of(self, image, config, durability, &mut serving.log, before);
                    serving.set_role(role);
                }
                self.resume_tier(serving, config);
                if let Some(leader) = serving.role.leader_mut() {
                    // Report the new durable end to the leader role, because the move has synced the copied log.
                    leader.synced(serving.log.durable_end());
                }
                // Reset the sync state and queue the log again. The old log directory may have dequeued it during the
                // move, and the new one has never queued it.
                serving.sync = SyncState::default();
                self.queue_sync_if_dirty(serving);
                match serving.role.leader() {
                    Some(_) => {
                        waiters.wake_after_move(before, serving.high_watermark(), out);
                        // Wake the waiting producers, because the ISR may have changed or their timeouts may have
                        // expired during the move.
                        waiters.isr_changed(out);
                    }
                    None => waiters.wake_all(out),
                }
            }
            Phase::Offline(_) => waiters.wake_all(out),
            _ => waiters.wake_openers(out),
        }
        // Wake the followers' fetches, because a new leader role has to learn their positions again.
        waiters.followers.notify(Urgency::Now, out);
        waiters.wake_deleters(out);
        self.notify_fetcher();
        self.transition_to(phase, next);
    }

    /// Copies the remaining records, promotes the future replica, and deletes the log in the old log directory. All of
    /// this is durable on return.
    fn switch_log_dir(
        &self,
        moving: &Move,
        from: &BrokerLogDir,
        serving: &OpenLog,
        copy: &mut FutureReplica,
        now: Now,
    ) -> Result<Log, SwitchError> {
        copy_rest(moving, serving, copy, now).map_err(SwitchError::NotMoved)?;
        let identity = self.identity();
        let (from, to) = (from.storage(), moving.to().storage());
        let future = match copy.take() {
            Some(future) => future,
            // Open an empty log in the new log directory instead of closing the partition. The leader role exists only
            // while the log is open, and must remember the followers that it has proposed for the ISR.
            None if serving.log.segments_count() == 0
                && serving.log.log_end().0 == 0
                && !to.expects_log(&identity)
                && [from, to].iter().all(|one| matches!(one.has_log(&identity), Ok(false))) =>
            {
                return open_empty(to, &serving.log, now).map_err(SwitchError::NotMoved);
            }
            None => {
                let config = Arc::clone(serving.log.config());
                let start = serving.log.log_end().next();
                to.create_future(&identity, moving.unique_id(), start, config, now.wall_ms)
                    .map_err(|error| SwitchError::NotMoved(error.into()))?
            }
        };
        let new_log = to
            .promote_future(future, &serving.log, serving.high_watermark(), now.wall_ms)
            .map_err(|error| SwitchError::NotMoved(error.into()))?;
        if let Err(error) = from.hand_over(&identity, moving.unique_id()) {
            // If both copies exist, keep using the old one, because the metadata points to its log directory. If the
            // old copy was removed, even if the removal is not durable yet, keep the new one, which may now be the only
            // copy.
            let is_here = from.has_log(&identity).unwrap_or(false);
            let goes_back = is_here && to.delete_log(&identity, moving.unique_id()).is_ok();
            let stuck = if goes_back { SwitchError::NotMoved } else { SwitchError::InBothLogDirs };
            return Err(stuck(error.into()));
        }
        Ok(new_log)
    }

    /// Ends a failed move. The replica stays in its current log directory.
    pub(crate) fn abort_move(self: &Arc<Self>, moving: &Arc<Move>) {
        let mut state = self.state.lock();
        if state.is_moved_by(moving) {
            self.end_move(&mut state, None);
        }
    }

    /// Ends the current move, if any, and makes `next` the partition's task.
    pub(super) fn end_move(self: &Arc<Self>, state: &mut State, next: Option<Arc<Move>>) {
        state.task = next.map(LongTask::Move);
        if let Phase::Serving(serving) = &mut state.phase {
            self.resume_syncs(serving);
        }
    }

    /// The status of the future replica, if a move is in progress.
    pub fn future(&self) -> Option<FutureStatus> {
        let state = self.state.lock();
        let moving = state.moving()?;
        let (end, size_bytes) = moving.progress();
        let log_end = match &state.phase {
            Phase::Serving(serving) => serving.log.log_end(),
            _ => end,
        };
        Some(FutureStatus {
            folder: Arc::clone(moving.to()),
            size_bytes,
            offset_lag: log_end.0.saturating_sub(end.0).max(0),
        })
    }

    /// Identifies the replica in the given log directory, for events.
    pub(crate) fn replica_in(&self, log_dir: &BrokerLogDir) -> Replica {
        Replica {
            topic: Arc::clone(&self.name),
            partition: self.id.partition,
            folder: log_dir.path().to_owned(),
        }
    }
}

/// Why a replica failed to switch to its new log directory.
enum SwitchError {
    /// The replica is still in its old log directory.
    NotMoved(MoveError),
    /// The replica is in both log directories, or will be after a crash, and the old copy cannot be reliably told from
    /// the new one.
    InBothLogDirs(MoveError),
}

impl State {
    pub(super) fn moving(&self) -> Option<&Arc<Move>> {
        match &self.task {
            Some(LongTask::Move(moving)) => Some(moving),
            Some(LongTask::Compaction(_)) | None => None,
        }
    }

    fn is_moved_by(&self, moving: &Arc<Move>) -> bool {
        self.moving().is_some_and(|current| Arc::ptr_eq(current, moving))
    }
}

/// Recreates `old`, an empty log that has no files yet, in the log directory `to`.
fn open_empty(to: &LogDir, old: &Log, now: Now) -> Result<Log, MoveError> {
    let mut log = to.open_log(old.identity().clone(), Arc::clone(old.config()), now.wall_ms)?;
    if let Some(epoch) = old.latest_epoch() {
        log.begin_leadership(epoch)?;
    }
    Ok(log)
}

fn copy_rest(
    moving: &Move,
    serving: &OpenLog,
    copy: &mut FutureReplica,
    now: Now,
) -> Result<(), MoveError> {
    while let Some(chunk) = copy.fetch(&serving.log, serving.tier.is_some())? {
        moving.apply_chunk(copy, chunk, now)?;
    }
    Ok(())
}
