//! A partition's phases, from the broker's start to the deletion of its topic.
//!
//! ```text
//! Closed ──> Opening ──> Serving ──> Offline
//!    └───────────────────^
//! ```
//!
//! A log without files skips `Opening`. A deletion may end any phase. A replica that discards its log passes through
//! `Opening` and is closed again. Only a serving partition has a log, a role and a sync state.

use super::full_disk::FullDisk;
use super::mirror::mirroring::MirrorLeaderState;
use super::syncing::SyncState;
use super::tier::tiering::TierState;
use super::{CompactionId, LogOffsets, PartitionError};
use crate::storage::moves::Move;
use headwater_log::Log;
use headwater_replication::{RemovedMarkers, Role};
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::sync::Arc;

pub(super) enum Phase {
    /// Nothing has used the log since the broker started, so none of its files is open.
    Closed {
        /// Whether the log has files on disk, which a background task must open before the log is used.
        has_files: bool,
    },
    /// A background task has exclusive use of the log's files, to open, move or discard them.
    Opening,
    Serving(Box<OpenLog>),
    /// The partition is offline until the broker restarts. The string gives the reason.
    Offline(Arc<str>),
    /// The topic was deleted.
    Deleted {
        /// Whether a disk sync, or the task that opens the log, still uses the files. If so, they are removed when it
        /// completes.
        files_in_use: bool,
    },
}

impl Phase {
    pub fn offline(reason: &str) -> Self {
        Self::Offline(Arc::from(reason))
    }

    /// Whether requests have to wait until a task has opened the files.
    pub fn needs_opening(&self) -> bool {
        matches!(self, Self::Closed { has_files: true } | Self::Opening)
    }

    /// The open log.
    ///
    /// # Errors
    /// The partition is in another phase, which the error names.
    pub fn serving(&mut self) -> Result<&mut OpenLog, PartitionError> {
        match self {
            Self::Serving(serving) => Ok(serving),
            Self::Closed { .. } | Self::Opening => Err(PartitionError::Opening),
            Self::Offline(reason) => Err(PartitionError::Offline(Arc::clone(reason))),
            Self::Deleted { .. } => Err(PartitionError::Deleted),
        }
    }
}

/// An open log and its associated state.
pub(super) struct OpenLog {
    pub log: Log,
    pub role: Role,
    pub sync: SyncState,
    pub full_disk: FullDisk,
    /// The durable log start offset. After a power cut the log starts here or later.
    pub durable_start: Offset,
    pub removed_markers: RemovedMarkers,
    /// The last leader epoch in which this log accepted a fetch response since it was opened.
    pub followed_epoch: LeaderEpoch,
    pub mirrored: MirrorLeaderState,
    /// `None` unless the topic is tiered.
    pub tier: Option<Box<TierState>>,
}

impl OpenLog {
    pub fn new(log: Log, role: Role) -> Self {
        let removed_markers = RemovedMarkers { end: log.log_end(), count: 0 };
        Self {
            durable_start: log.log_start(),
            removed_markers,
            followed_epoch: LeaderEpoch::NONE,
            log,
            role,
            sync: SyncState::default(),
            full_disk: FullDisk::default(),
            mirrored: MirrorLeaderState::default(),
            tier: None,
        }
    }

    /// Replaces the role. A leader that stays in a new epoch remembers what it has acknowledged.
    pub fn set_role(&mut self, role: Role) {
        let previous = std::mem::replace(&mut self.role, role);
        if let Some((leader, previous)) = self.role.leader_mut().zip(previous.leader()) {
            leader.continue_from(previous);
        }
    }

    /// The start and end offsets that clients see.
    pub fn offsets(&self) -> LogOffsets {
        LogOffsets { log_start: self.log_start(), ..self.local_offsets() }
    }

    /// The offsets of the local log, excluding tiered storage. Followers see these, whereas clients see `offsets`.
    pub fn local_offsets(&self) -> LogOffsets {
        let high_watermark = self.high_watermark();
        LogOffsets {
            log_start: self.log.log_start(),
            log_end: self.log.log_end(),
            high_watermark,
            last_stable: self.log.last_stable(high_watermark),
        }
    }

    pub fn high_watermark(&self) -> EndOffset {
        self.role.high_watermark().max(self.log.log_start().as_end())
    }
}

/// Long background work on a partition. Only one task runs at a time: a move cancels a compaction, which stops at its
/// next step. Retention skips a log that is being compacted. Opening the log is tracked by `Phase` instead.
pub(super) enum LongTask {
    Move(Arc<Move>),
    Compaction(CompactionId),
}
