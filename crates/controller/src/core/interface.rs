//! The inputs and outputs of the core.

use super::{HardState, LogEntry, SnapshotMark};
use crate::generated::controller as wire;
use headwater_metadata::command::{CommandOutcome, InitializeCluster};
use headwater_metadata::decide::Policy;
use headwater_metadata::image::{ApplyError, Delta, Image};
use std::sync::Arc;

/// The number of new log entries after which the controller writes a snapshot.
pub const SNAPSHOT_ENTRIES: u64 = 10_000;

/// The total size of new log entries after which the controller writes a snapshot, as in Kafka.
pub const SNAPSHOT_BYTES: u64 = 20 * 1024 * 1024;

/// The maximum size of a metadata log entry. It allows for the worst case: a broker with a million partitions joins or
/// leaves the cluster.
pub const ENTRY_BYTES_MAX: usize = 200 * 1024 * 1024;

/// The maximum total size of uncommitted entries, in bytes. Further proposals are rejected.
pub const UNCOMMITTED_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// The maximum bytes of entries that may be queued for a slow disk. Beyond this limit a follower drops new entries, and
/// the leader resends them later.
pub(crate) const WAITING_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The feature whose level determines which records the log may hold.
pub const VERSION_FEATURE: &str = headwater_metadata::version::FEATURE;

/// A node's own settings.
#[derive(Clone)]
pub struct CoreOptions {
    /// This node's Raft id. It is never 0, and is unique to this metadata directory.
    pub raft_id: u64,
    /// The voters of a new quorum. An existing quorum reads them from its snapshot and log.
    pub voters: Vec<u64>,
    /// The seed for random election timeouts.
    pub seed: u64,
    /// The command with which the first leader initializes a new cluster.
    pub initialize: InitializeCluster,
    /// The policy that the controller applies when it validates commands.
    pub policy: Policy,
    /// The thresholds that trigger a metadata snapshot.
    pub snapshot_every: SnapshotEvery,
}

/// The thresholds for taking a snapshot. One is due as soon as either is reached.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotEvery {
    /// The number of new log entries that triggers a snapshot.
    pub entries: u64,
    /// The total size of new log entries that triggers a snapshot, in bytes.
    pub bytes: u64,
}

impl Default for SnapshotEvery {
    fn default() -> Self {
        Self { entries: SNAPSHOT_ENTRIES, bytes: SNAPSHOT_BYTES }
    }
}

/// The state read from disk at startup.
#[derive(Debug, Default)]
pub struct Restored {
    /// Raft's persistent state: the term, the vote and the commit index.
    pub hard_state: HardState,
    /// The newest readable snapshot. Its index is 0 if there is none.
    pub snapshot: SnapshotMark,
    /// The metadata image loaded from `snapshot`.
    pub image: Image,
    /// The entries after the snapshot, without gaps.
    pub entries: Vec<LogEntry>,
}

/// The clock and the source of randomness for the core.
pub struct Environment<'a> {
    /// The wall clock in milliseconds.
    pub now_ms: i64,
    /// Returns 16 random bytes per call.
    pub ids: &'a mut dyn FnMut() -> [u8; 16],
}

/// Newly committed metadata.
#[derive(Clone, Debug)]
pub struct Committed {
    /// The complete image.
    pub image: Arc<Image>,
    /// The changes since the previous committed image.
    pub delta: Arc<Delta>,
}

/// Raft state to persist. All fields must be made durable, in the order in which they are declared.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Write {
    /// A snapshot that came from a peer: it replaces the log.
    pub install: Option<SnapshotMark>,
    /// The hard state, if it changed. It is written before the entries, because they may belong to its new term.
    pub hard_state: Option<HardState>,
    /// The entries to append. The log is first truncated from the first entry's index on.
    pub entries: Vec<LogEntry>,
}

impl Write {
    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds a later write, so that both are carried out as one.
    pub(crate) fn append(&mut self, later: Self) {
        let Self { install, hard_state, entries } = later;
        if install.is_some() {
            self.install = install;
            self.entries.clear();
        }
        self.hard_state = hard_state.or(self.hard_state);
        if let Some(first) = entries.first() {
            self.entries.retain(|entry| entry.index < first.index);
        }
        self.entries.extend(entries);
    }
}

/// An action for the driver to carry out.
#[derive(Debug)]
pub enum Effect<T> {
    /// Send this message immediately. It does not depend on a disk write.
    Send(wire::RaftMessage),
    /// Make `write` durable, then send `then` and call `Core::handle_persisted`.
    Persist {
        /// The data to write.
        write: Write,
        /// The messages that must wait until the write is durable.
        then: Vec<wire::RaftMessage>,
    },
    /// Publish newly committed metadata. This precedes any response that depends on it.
    Publish(Committed),
    /// Respond to a command.
    Respond {
        /// The ticket that the caller passed with the command.
        ticket: T,
        /// The command's result.
        outcome: CommandOutcome,
    },
    /// Write a snapshot, then call `Core::handle_snapshot_written` or `Core::handle_snapshot_failed`. Later effects
    /// need not wait for it.
    Snapshot {
        /// The last log entry that the snapshot covers, and the quorum members at that point.
        mark: SnapshotMark,
        /// The image to write.
        image: Arc<Image>,
    },
}

/// A fatal error of the controller.
#[derive(Debug, thiserror::Error)]
pub enum CoreError {
    /// A committed entry is not metadata that this version can read.
    #[error("entry {index} of the metadata log cannot be read: {reason}")]
    Unreadable {
        /// The entry's index.
        index: u64,
        /// The decoding error.
        reason: String,
    },
    /// A committed entry cannot be applied.
    #[error("entry {index} of the metadata log cannot be applied: {error}")]
    Apply {
        /// The entry's index.
        index: u64,
        /// The cause.
        error: ApplyError,
    },
    /// The metadata was written by a newer version.
    #[error(
        "the cluster's metadata is at {VERSION_FEATURE} {level}, and this version of Headwater \
         reads up to {supported}: start a newer one"
    )]
    Newer {
        /// The finalised level.
        level: i16,
        /// The highest feature level that this release supports.
        supported: i16,
    },
    /// The state on disk is inconsistent.
    #[error("the metadata directory is damaged: {0}")]
    Inconsistent(String),
    /// The quorum rejects this node as a member.
    #[error("{0}")]
    Excluded(String),
    /// The Raft library returned an error.
    #[error("consensus: {0}")]
    Raft(#[from] raft::Error),
}
