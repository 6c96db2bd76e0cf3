//! The argument and result types of [`Log`](super::Log).

use crate::disk::{Disk, DiskError, DiskFile, DiskTask, FileSlice};
use crate::journal::{Commit, JournalPlan};
use bytes::Bytes;
use headwater_types::{
    EndOffset, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId,
};
use std::path::PathBuf;
use std::sync::Arc;

/// The topic and partition of a log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogIdentity {
    /// The topic's name, which is part of the directory's name.
    pub topic: String,
    /// The topic's id, which is stored in the directory.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
}

impl LogIdentity {
    /// The partition directory's name, e.g. `orders-3`.
    pub fn dir_name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

/// A log's offsets from the checkpoints of its log directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checkpointed {
    /// All records before this offset are on stable storage, in the log's own files.
    pub recovery_point: EndOffset,
    /// All records before this offset are known to be durable. It is at least the recovery point.
    pub known_end: EndOffset,
    /// Records before this offset are deleted, though their segment may still exist.
    pub log_start: Offset,
    /// The log is compacted up to this offset (exclusive).
    pub cleaned_to: Offset,
}

impl Checkpointed {
    /// Whether these offsets show that the log has durable records.
    pub(crate) fn has_durable_records(&self) -> bool {
        self.known_end.max(self.recovery_point) > self.log_start.as_end()
    }
}

/// How a log was last shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenKind {
    /// The log directory was shut down cleanly, so nothing is scanned.
    AfterCleanStop(Checkpointed),
    /// The shutdown was unclean or unknown, so the data after the recovery point is checked batch by batch.
    AfterCrash(Checkpointed),
}

impl OpenKind {
    /// For a log that is new, or about which nothing is known.
    pub const UNKNOWN: OpenKind = OpenKind::AfterCrash(Checkpointed {
        recovery_point: EndOffset(0),
        known_end: EndOffset(0),
        log_start: Offset(0),
        cleaned_to: Offset(0),
    });

    /// The checkpointed offsets.
    pub fn checkpointed(self) -> Checkpointed {
        match self {
            Self::AfterCleanStop(checkpointed) | Self::AfterCrash(checkpointed) => checkpointed,
        }
    }
}

/// A summary of a log's recovery after an unclean shutdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The number of bytes that recovery validated batch by batch.
    pub walked_bytes: u64,
    /// Bytes that were truncated as a torn tail.
    pub cut_bytes: u64,
}

/// The source of an append, which decides how it is validated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// A client's Produce request. It must have exactly one batch, which is fully validated.
    #[default]
    Client,
    /// An append by one of the broker's own coordinators. Control batches are allowed, and sequence numbers are not
    /// checked.
    Coordinator,
}

/// How to append as leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppendOptions {
    /// The source of the append.
    pub origin: Origin,
    /// How far the caller's clock may be behind. A record's timestamp may be this much further in the future.
    pub clock_behind_ms: i64,
}

/// The result of an append: the offsets of the new batches, or of the original ones in the case of a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub first: Offset,
    /// Offset of the last record.
    pub last: Offset,
    /// The leader epoch of the last record.
    pub epoch: LeaderEpoch,
    /// The broker's time, if the topic uses log-append time.
    pub log_append_time: Option<i64>,
    /// The log's first offset.
    pub log_start: Offset,
    /// The log end offset after the append.
    pub end: EndOffset,
    /// The batch was a duplicate of one of the producer's last five. Nothing was appended, and the offsets are the
    /// original ones.
    pub duplicate: bool,
    /// Bytes appended.
    pub bytes: usize,
    /// Records appended.
    pub records: u64,
    /// Whether the log rolled to a new segment. If so, waiting fetches are answered.
    pub rolled: bool,
}

/// How much to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimit {
    /// The maximum total size of the returned batches.
    pub max_bytes: usize,
    /// Return the first batch even if it exceeds `max_bytes`.
    pub at_least_one: bool,
    /// Return no batch with a record at or after this offset.
    pub upper: EndOffset,
}

/// A contiguous range of whole batches.
#[derive(Clone, Debug)]
pub enum ReadSlice {
    /// The bytes are held in memory.
    Memory(Bytes),
    /// The records are in a file range, which can be sent with `sendfile`.
    File(FileSlice),
}

/// Whole batches from one segment; the first may start before the offset asked for.
#[derive(Clone, Debug)]
pub struct Read {
    /// The batches, in order.
    pub slices: Vec<ReadSlice>,
    /// The total size of the batches; 0 if there is nothing to read below the upper bound.
    pub bytes: usize,
    /// The base offset of the first batch, or the requested offset if nothing was read.
    pub first: Offset,
    /// The offset for the next read.
    pub next: Offset,
}

/// The data that a started sync will make durable.
#[derive(Clone, Debug)]
pub struct SyncPlan {
    pub(crate) end: EndOffset,
    /// The log's truncation count when this sync began. A sync that began before a truncation does not cover later
    /// appends.
    pub(crate) truncations: u64,
    pub(crate) files: Vec<Arc<dyn DiskFile>>,
    pub(crate) dirs: Vec<PathBuf>,
    /// The part of this sync that may go through the log directory's journal instead of the log's own files.
    pub(crate) journal_plan: Option<Arc<JournalPlan>>,
    /// Whether the sync makes all records before `end` durable in the log's own files, not just in the journal.
    pub(crate) moves_recovery_point: bool,
    /// Set if the plan cannot make the log durable, because a written file is missing from `files`.
    pub(crate) error: Option<DiskError>,
}

impl SyncPlan {
    /// The offset up to which the log is durable once this sync succeeds.
    pub fn end(&self) -> EndOffset {
        self.end
    }

    /// The size of the plan's records, if they are small enough to journal.
    pub fn journaled_bytes(&self) -> Option<usize> {
        Some(self.journal_plan.as_ref()?.extents.as_ref()?.iter().map(|extent| extent.bytes).sum())
    }

    /// How many fsync calls it takes to sync the log's files and directories directly, without the journal.
    pub(crate) fn syncs_count(&self) -> usize {
        self.files.len() + self.dirs.len()
    }

    /// The disk task that syncs the log's own files. [`LogDir::commit_task`](crate::LogDir::commit_task) syncs
    /// several logs of a log directory together.
    pub fn task(&self) -> DiskTask {
        if let Some(of) = &self.journal_plan {
            return DiskTask::Commit(Commit::in_own_files(&of.journal, self.clone()));
        }
        DiskTask::Sync { files: self.files.clone(), folders: self.dirs.clone() }
    }

    /// Runs the sync on the calling thread.
    ///
    /// # Errors
    /// A sync failed. Pass the error to [`Log::complete_sync`](super::Log::complete_sync) anyway.
    pub fn run(&self, disk: &dyn Disk) -> Result<(), DiskError> {
        disk.run(&self.task())
    }
}

/// The result of [`Log::apply_retention`](super::Log::apply_retention).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionOutcome {
    /// Segments taken out of the log.
    pub segments_removed: usize,
    /// The total size of the removed segments.
    pub bytes_removed: u64,
    /// Whether the log start offset has advanced.
    pub log_start_moved: bool,
}

/// A record's offset with its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampedOffset {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp in ms.
    pub timestamp: i64,
    /// The leader epoch in which the record was appended.
    pub leader_epoch: headwater_types::LeaderEpoch,
}

/// A producer's state, as an entry of a DescribeProducers response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer id.
    pub producer: ProducerId,
    /// The producer's latest epoch.
    pub epoch: ProducerEpoch,
    /// The sequence number of the producer's last record, or -1.
    pub last_sequence: i32,
    /// The timestamp of the producer's last batch, or -1.
    pub last_timestamp: i64,
    /// The coordinator epoch of the producer's last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction, if any.
    pub transaction_start: Option<Offset>,
}

/// A transaction whose records a read-committed consumer must skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer id.
    pub producer: ProducerId,
    /// The offset of its first record.
    pub first: Offset,
    /// The offset of its abort marker.
    pub last: Offset,
    /// The partition's last stable offset at the time of the abort.
    pub last_stable: EndOffset,
}
