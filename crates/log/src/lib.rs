//! The storage of one partition.
//!
#![doc = include_str!("../README.md")]
//!
//! # Main types
//!
//! - [`EmbeddedLog`] is a complete log for one program.
//! - [`Log`] appends, reads, syncs, truncates and applies retention. [`Log::log_end`] follows the last written record,
//!   and [`Log::durable_end`] follows the last record on stable storage.
//! - [`LogDir`] manages a directory of logs: its lock, identity, checkpoints and clean shutdown.
//! - All file I/O goes through a [`Disk`]: [`RealDisk`], or [`MemoryDisk`] in tests. Times and ids are arguments.
//! - [`records`] builds and reads batches. Compressed records need the feature `compression`.
//!
//! # Internals
//!
//! The crate deals with bytes, offsets and producer state, but not with Kafka requests. Tests replace the `Disk` to
//! simulate power loss. After `log/mod.rs` and `log_dir/mod.rs`, read `journal/mod.rs`.
//!
//! ## Syncs and recovery
//!
//! A log directory starts a sync when the previous one has finished and a partition has unsynced records. All
//! partitions that are written during a sync share the next sync. A failed sync takes the directory offline.
//!
//! A log tracks four offsets: the log start offset, the recovery point, the durable end and the log end offset. Records
//! before the recovery point are synced in the log's own files. Records before the durable end are synced there or in
//! the journal. `log/recovery.rs` uses these offsets to tell a torn tail from damage.
//!
//! ## Damage
//!
//! A file is damaged if it no longer holds what was synced: a batch has a wrong checksum, or a segment is missing,
//! too short or replaced by another. `log/damage.rs` says what stays in service, and `log/verified.rs` what is
//! checked before a read.
//!
//! - Each damaged part is reported once, with file, position and offset. Searches by time skip it.
//! - Retention continues unless the tail is damaged. `headwater-damage` in the partition's directory still names
//!   the damage after retention has removed its segment.
//! - Opening a log reads the last headers of each closed segment. A gap that `log/coverage.rs` does not allow is
//!   damage. An empty segment stands in for a lost first one, so the log's start does not move and followers delete
//!   nothing.
//! - A log whose directory is gone counts as damaged if the journal or a checkpoint says that it held records. Kafka's
//!   checkpoints identify a partition only by name. `.headwater-topics` adds each entry's topic id, so that an old
//!   topic's entry does not make a new topic with the same name look damaged.
//! - Fetches and timestamp searches verify the checksums of cold data without holding the partition's lock
//!   (`log/cold.rs`). Headers, index entries and the scrubber's pieces of 128 KiB are read under the lock.
//!
//! A closed segment's index of aborted transactions is checked once against its `.txncrc`, under the partition's
//! lock. A fetch then reads only the 4 KB blocks that it needs. After a mismatch the broker scans the segment
//! instead, also under the lock. For a closed segment it does so once after each start, until `log repair` rebuilds
//! the index. An index that Apache Kafka or an early build of 0.1.0 wrote has no checksum, so only `log verify`
//! finds damage in it.
//!
//! ## Damage outside the records
//!
//! | file | how the broker notices | what it does |
//! |---|---|---|
//! | the journal | a mark follows bytes that are no frame | writes `all` into `.headwater-unsynced`, so its replicas are not eligible until they have caught up |
//! | checkpoints of log starts and recovery points | the checksum in their last entry | the same, and ignores the file |
//! | other checkpoints, `.headwater-topics` | the same | ignores the file |
//! | `partition.metadata` | the checkpoints or the journal promise records of another topic | keeps the directory as a stray, and treats the log as damaged |
//!
//! ## Compaction
//!
//! Compaction rewrites only closed segments. `log/clean/mod.rs` describes its steps.
//!
//! - A batch that loses no record is copied byte for byte. In other batches the remaining records keep their
//!   offsets, sequences and codec.
//! - To swap in a compacted segment, the log only renames files, in two steps. The cleaner runs the syncs before and
//!   between those steps, while the log stays in use.
//! - If segments are truncated or removed meanwhile, the log discards the compaction.
//! - An unreadable or inconsistent batch stops the partition's compaction, with file, position and offset. If the
//!   batch is damaged, the replica is repaired as after any other read.
//! - A compacted log has no offset gaps, because an empty batch of 61 bytes covers the offsets of removed batches.
//!   After a crash, the new segment's offsets therefore show which old segments it replaces. The empty batches cost
//!   space if each record came in its own batch.
//! - Kafka's compaction drops the empty batches, so gaps before the offset in `cleaner-offset-checkpoint` are
//!   accepted.
//!
//! ## Old logs
//!
//! Kafka before 2.0 left segments whose offsets are too far apart for an index. Compaction splits them.
//!
//! Logs from early builds of 0.1.0 may hold batches whose header names no largest timestamp. Time indexes skip such
//! batches, so retention and lookups use the first record's timestamp
//! (`ParsedHeader::unindexed_timestamp`).

#![warn(missing_docs)]

mod batch;
mod batch_memory;
pub mod check;
mod checkpoint;
mod config;
mod disk;
pub mod dump;
mod embedded;
mod error;
mod journal;
mod log;
mod log_dir;
mod reserve;

pub use config::{CompressionChoice, LogConfig, RecordValidation, TimestampType};
pub use disk::{
    Completion, CompletionSink, DirEntry, Disk, DiskError, DiskFile, DiskOptions, DiskTask, Entry,
    FailurePlan, Fate, FileSlice, LockError, LockGuard, MemoryDisk, Misdirect, Moment, NO_TOKEN,
    Node, OpenMode, OperationKind, PendingEffect, QueueFull, RealDisk, Space, Trace, TraceStep,
    create_dir_durably, create_subdir_durably, read_whole, write_whole_durably,
};
pub use embedded::{EmbeddedError, EmbeddedLog, EmbeddedOptions, EmbeddedRecord, EmbeddedRecords};
pub use error::{
    AppendError, ChangeError, EpochEnd, FollowError, LeadError, OpenError, ReadError, RecordProblem,
};
pub use headwater_protocol::records;
/// Offsets, epochs, ids and Kafka's error codes.
pub use headwater_types as types;
pub use journal::{Commit, Reclaim, ReplaySummary};
pub use log::{
    AbortedTransaction, ActiveProducer, AppendOptions, Appended, Checkpointed, CleanError,
    Cleanable, Cleaning, CleaningStats, CleaningStep, ClosedSegment, ColdChunk, Damage,
    KeptRecords, KeyMap, Log, LogIdentity, OpenKind, Origin, Read, ReadLimit, ReadSlice, Recovered,
    Removal, RetentionOutcome, ScrubCursor, ScrubStep, SegmentReader, SyncPlan, Taken,
    TimestampedOffset, TransactionEnd, TruncationWatch, Verification,
};
pub use log_dir::{
    CheckpointGuard, CleanShutdown, FoundPartition, FutureLog, LogDir, LogDirError, LogDirOptions,
    LogDirSummary, MetadataLog, PartitionCheckpoint, inspect_log_dir,
};
pub use reserve::{Reserve, SpaceUse};

/// Items for Headwater's own crates. Any release may change them.
#[doc(hidden)]
pub mod internal {
    pub use crate::batch_memory::{BatchMemory, BatchUse, DecompressError, HeldRecords, ScanLoan};
    pub use crate::disk::names::without_alias;
    pub use crate::log::set_aside::{Candidate, candidates};
    pub use crate::log_dir::deletion::TRUNCATED_RETENTION_MS;
    pub use crate::log_dir::properties::with_cluster_id;
}
