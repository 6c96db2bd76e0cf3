//! The leader's local log, as tiered storage sees it.

use crate::error::Error;
use crate::manifest::{EpochStart, Manifest};
use bytes::Bytes;
use headwater_types::{EndOffset, LeaderEpoch, Offset, ProducerId};
use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

/// A closed local segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalSegment {
    /// The segment's base offset, which may be below the local log start offset.
    pub base: Offset,
    /// The segment's end offset (exclusive).
    pub end: EndOffset,
    /// The segment's size.
    pub bytes: u64,
    /// The time from which the topic's retention counts the segment's age.
    pub newest_ms: i64,
    /// When the segment's last record arrived.
    pub modified_ms: i64,
}

/// Retention limits by age and by size. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The maximum age.
    pub ms: Option<u64>,
    /// The maximum total size of the retained segments, in bytes.
    pub bytes: Option<u64>,
}

/// How long a closed segment waits for its upload (KIP-1241). The first limit that is reached ends the wait, and `None`
/// is never reached. The default delays nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyLag {
    /// The time since the segment's last record arrived.
    pub ms: Option<u64>,
    /// The size of the newer records.
    pub bytes: Option<u64>,
}

impl Default for CopyLag {
    fn default() -> Self {
        Self { ms: Some(0), bytes: None }
    }
}

impl CopyLag {
    /// Whether a segment has waited enough. An arrival in the future was dated by a wrong clock, and delays nothing.
    pub fn is_over(self, arrived_ms: i64, newer_bytes: u64, now_ms: i64) -> bool {
        let age_ms = u64::try_from(now_ms.saturating_sub(arrived_ms)).unwrap_or(u64::MAX);
        self.ms.is_some_and(|ms| age_ms >= ms)
            || self.bytes.is_some_and(|bytes| newer_bytes >= bytes)
    }
}

/// The state of a leader's log and topic at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalState {
    /// The local log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: EndOffset,
    /// The last stable offset. Only segments that end at or before it are uploaded.
    pub last_stable: EndOffset,
    /// The closed segments that end after `start`, sorted.
    pub segments: Vec<LocalSegment>,
    /// The size of the active segment.
    pub active_bytes: u64,
    /// The epochs from `start` on, sorted.
    pub epochs: Vec<EpochStart>,
    /// The requested log start offset. Earlier records are to be deleted from both tiers.
    pub requested_start: Offset,
    /// The total retention limits, for the local and the remote tier together.
    pub retention: Retention,
    /// Whether the total retention counts from the records' timestamps alone, and not from their arrival too.
    pub retention_by_timestamp: bool,
    /// The current time, once the broker trusts its clock.
    pub trusted_now_ms: Option<i64>,
    /// The retention limits for the local tier.
    pub local_retention: Retention,
    /// `remote.log.copy.disable`: whether uploads to the remote tier are turned off.
    pub is_copy_disabled: bool,
    /// The delay of uploads.
    pub copy_lag: CopyLag,
    /// Whether the cluster's metadata says that the partition has uploaded a segment. Then its manifest must exist.
    pub has_uploads: bool,
    /// The topic's number of partitions.
    pub partitions: i32,
    /// The topic-level config overrides.
    pub configs: BTreeMap<String, String>,
    /// The events in the cluster's metadata that allow the manifest and the log to differ.
    pub events: Events,
}

/// The recorded events of a partition. Each has a leader epoch, which tells whether a manifest was written before it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Events {
    /// The epoch that began with the last unclean election.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The epoch that began when the operator last resumed the topic.
    pub resume_epoch: Option<LeaderEpoch>,
    /// The cuts of a mirrored partition: the first removed offset, and the epoch that began with the cut.
    pub cuts: Vec<(Offset, LeaderEpoch)>,
    /// A log start offset that the store refused to take, and the epoch of the leader that chose it.
    pub start: Option<(Offset, LeaderEpoch)>,
}

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    /// The transaction's producer id.
    pub producer: ProducerId,
    /// The offset of the transaction's first record.
    pub first: Offset,
    /// The offset of the abort marker.
    pub last: Offset,
}

/// The content of one upload.
pub struct UploadSource {
    /// The unvalidated bytes of the segment file, starting at the first batch to upload.
    pub batches: Box<dyn Read + Send>,
    /// All aborted transactions that overlap the uploaded offsets, even if their abort markers are in later segments.
    pub aborted: Vec<AbortedTxn>,
    /// The producer snapshot at the segment's end, in Kafka's format.
    pub snapshot: Option<Bytes>,
}

/// The leader's local log, valid for one leader epoch. Reads may block on disk I/O, and fail with `Fenced` once that
/// leadership has ended.
pub trait LocalLog {
    /// The current state of the log and its topic.
    fn state(&self) -> Result<LocalState, Error>;

    /// Opens the closed segment that ends at `end` for upload. Reading starts at the first batch that contains or
    /// follows offset `from`.
    fn open(&self, from: Offset, end: EndOffset) -> Result<UploadSource, Error>;

    /// The first batch with records that contains or follows `offset`. It is empty if there is none.
    fn batch_at(&self, offset: Offset) -> Result<Bytes, Error>;

    /// Called when a manifest with a new start offset has been written during an upload, so that DeleteRecords need not
    /// wait for the upload to finish.
    fn start_moved(&self, manifest: Arc<Manifest>);
}
