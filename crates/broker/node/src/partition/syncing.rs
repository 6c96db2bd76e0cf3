//! Queues a partition for its log directory's shared disk syncs, and handles their completion. See
//! [`crate::storage::log_dir`].

use super::phase::{LongTask, OpenLog, Phase};
use super::{Partition, State};
use crate::outbox::Outbox;
use crate::storage::log_dir::BrokerLogDir;
use headwater_log::{DiskError, SyncPlan};
use headwater_replication::Role;
use std::sync::Arc;

/// Whether a disk sync of an open log is queued, in flight or paused.
#[derive(Clone, Copy, Debug)]
pub(super) enum SyncState {
    /// No sync of this log is in flight.
    Idle {
        /// Whether the log is queued for its log directory's next sync.
        is_queued: bool,
    },
    /// A sync is in flight, and covers the writes from before it began.
    InFlight {
        /// Whether the log is queued for the sync after the one in flight.
        is_queued: bool,
    },
    /// No sync begins, because a move between log directories is about to finish.
    Paused {
        /// Whether a sync that began before the pause is still in flight. The move waits for it.
        is_in_flight: bool,
    },
}

impl Default for SyncState {
    fn default() -> Self {
        Self::Idle { is_queued: false }
    }
}

impl SyncState {
    /// Whether a sync is in flight.
    pub fn is_in_flight(self) -> bool {
        matches!(self, Self::InFlight { .. } | Self::Paused { is_in_flight: true })
    }

    /// Records that the log directory has taken the partition off its sync queue. `has_begun` is true if a sync was
    /// started.
    fn mark_dequeued(&mut self, has_begun: bool) {
        *self = match *self {
            Self::Idle { .. } if !has_begun => Self::Idle { is_queued: false },
            Self::Idle { .. } | Self::InFlight { .. } => Self::InFlight { is_queued: false },
            held @ Self::Paused { .. } => held,
        }
    }

    /// Updates the state when the log's in-flight fsync completes.
    fn end(&mut self) {
        *self = match *self {
            Self::Idle { is_queued: is_listed } | Self::InFlight { is_queued: is_listed } => {
                Self::Idle { is_queued: is_listed }
            }
            Self::Paused { .. } => Self::Paused { is_in_flight: false },
        }
    }
}

impl Partition {
    /// The partition's plan for the next sync of a log directory. `None` if nothing is dirty, or if the partition has
    /// moved to another log directory since it was queued.
    pub(crate) fn begin_sync(&self, log_dir: &BrokerLogDir, out: &mut Outbox) -> Option<SyncPlan> {
        let state = &mut *self.state.lock();
        if !self.is_in_log_dir(log_dir) {
            return None;
        }
        let Phase::Serving(serving) = &mut state.phase else { return None };
        if let (SyncState::Idle { .. }, Some(failure)) = (serving.sync, serving.log.failure()) {
            // Take the partition offline. A failed log is never synced, so requests that wait for a sync would
            // otherwise hang.
            let reason = failure.to_string();
            self.take_offline(state, &reason, out);
            return None;
        }
        let plan = match serving.sync {
            SyncState::Idle { .. } => serving.log.begin_sync(),
            // The log is queued again when the current sync or move ends.
            SyncState::InFlight { .. } | SyncState::Paused { .. } => None,
        };
        serving.sync.mark_dequeued(plan.is_some());
        plan
    }

    /// Handles a completed sync. Success may advance the high watermark, and failure takes the partition offline.
    pub(crate) fn complete_sync(
        self: &Arc<Self>,
        plan: SyncPlan,
        result: Result<(), DiskError>,
        out: &mut Outbox,
    ) {
        let state = &mut *self.state.lock();
        let State { phase, waiters, task, config, .. } = state;
        let serving = match phase {
            Phase::Serving(serving) => serving,
            Phase::Deleted { files_in_use } => {
                if std::mem::take(files_in_use) {
                    self.remove_files(config, out);
                }
                return;
            }
            Phase::Closed { .. } | Phase::Opening | Phase::Offline(_) => return,
        };
        serving.sync.end();
        match serving.log.complete_sync(plan, result) {
            Ok(durable_end) => {
                match &mut serving.role {
                    Role::Leader(leader) => {
                        if let Some(high_watermark) = leader.synced(durable_end) {
                            waiters.high_watermark_moved(high_watermark, out);
                        }
                    }
                    Role::Follower(_) => self.notify_fetcher(),
                    Role::Unassigned { .. } => {}
                }
                self.queue_sync_if_dirty(serving);
                if let (SyncState::Paused { .. }, Some(LongTask::Move(moving))) =
                    (serving.sync, task)
                {
                    moving.queue(out);
                }
            }
            Err(error) => self.take_offline(state, &error.to_string(), out),
        }
    }

    /// Queues a log for its log directory's next sync if it has unsynced data.
    pub(super) fn queue_sync_if_dirty(self: &Arc<Self>, serving: &mut OpenLog) {
        if serving.log.is_dirty() {
            self.mark_dirty(serving);
        }
    }

    /// Queues a log for its log directory's next sync, unless it is queued already.
    pub(super) fn mark_dirty(self: &Arc<Self>, serving: &mut OpenLog) {
        if let SyncState::Idle { is_queued: is_listed }
        | SyncState::InFlight { is_queued: is_listed } = &mut serving.sync
            && !std::mem::replace(is_listed, true)
        {
            self.log_dir.load().mark_dirty(Arc::clone(self));
        }
    }

    /// Resumes fsyncs after a move to another log directory was cancelled.
    pub(super) fn resume_syncs(self: &Arc<Self>, serving: &mut OpenLog) {
        if let SyncState::Paused { is_in_flight } = serving.sync {
            serving.sync = match is_in_flight {
                true => SyncState::InFlight { is_queued: false },
                false => SyncState::default(),
            };
            self.queue_sync_if_dirty(serving);
        }
    }
}
