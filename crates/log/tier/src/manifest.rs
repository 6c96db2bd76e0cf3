//! The manifest of a partition, and the keys of its objects.

use crate::error::Error;
use crate::losses::RETENTION_CONFIG;
use crate::store::Store;
use bytes::Bytes;
use headwater_protocol::records::crc32c;
use headwater_types::{EndOffset, LeaderEpoch, Offset, PartitionIndex, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const MANIFEST_NAME: &str = "manifest.json";

/// The entry of a manifest's `configs` that holds the topic's id. Manifests of older brokers lack it.
pub const TOPIC_ID_CONFIG: &str = "headwater.topic.id";

const EXTENSIONS: [&str; 3] = ["log", "chunks", "snapshot"];

/// A segment's base offset and the manifest's `term` at upload. Together they name the segment's objects in the store.
pub(crate) type SegmentName = (Offset, u64);

/// The location of a partition's objects in the store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemoteLocation {
    /// The topic's name.
    pub topic: Arc<str>,
    /// An id that changes each time tiering is turned on for the topic, so that no key prefix is used twice.
    pub tier_id: Uuid,
    /// The partition.
    pub partition: PartitionIndex,
}

impl RemoteLocation {
    /// The partition's key prefix, which ends in `/`.
    pub fn prefix(&self) -> String {
        format!("topics/{}/{}/{}/", self.topic, self.tier_id, self.partition.0)
    }

    /// The key of the manifest.
    pub fn manifest_key(&self) -> String {
        format!("{}{MANIFEST_NAME}", self.prefix())
    }

    /// The key of a segment's object with the extension `log`, `chunks` or `snapshot`.
    pub fn key(&self, segment: &Segment, extension: &str) -> String {
        self.key_of(segment.name(), extension)
    }

    pub(crate) fn key_of(&self, name: SegmentName, extension: &str) -> String {
        self.prefix() + &object_name(name, extension)
    }

    /// Deletes all objects of a segment. This always includes the producer snapshot, which may exist even if the
    /// manifest no longer lists it.
    pub(crate) fn delete(&self, store: &dyn Store, name: SegmentName) -> Result<(), Error> {
        EXTENSIONS.into_iter().try_for_each(|extension| store.delete(&self.key_of(name, extension)))
    }
}

fn object_name((base, term): SegmentName, extension: &str) -> String {
    format!("{:020}-{term}.{extension}", base.0)
}

/// Parses an object name in a partition's directory into its segment's name. `None` unless it has exactly our format.
pub(crate) fn parse_object_name(text: &str) -> Option<SegmentName> {
    let (stem, extension) = text.split_once('.')?;
    let (base, term) = stem.split_once('-')?;
    let name: SegmentName = (Offset(base.parse().ok()?), term.parse().ok()?);
    (EXTENSIONS.contains(&extension) && object_name(name, extension) == text).then_some(name)
}

/// The size and checksum of an object that is read whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobDigest {
    /// The object's size in bytes.
    pub bytes: u64,
    /// Its CRC-32C.
    pub crc: u32,
}

impl BlobDigest {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self { bytes: bytes.len() as u64, crc: crc32c(bytes) }
    }

    /// Reads the object, and verifies its size and checksum.
    pub(crate) fn read(self, store: &dyn Store, key: &str) -> Result<Bytes, Error> {
        let (bytes, _) = store.get(key, self.bytes)?;
        match Self::of(&bytes) == self {
            true => Ok(bytes),
            false => Err(Error::damaged(key, "its checksum differs from the manifest's")),
        }
    }
}

/// A segment in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// The segment's first offset.
    pub base: Offset,
    /// The segment's end offset, exclusive. After an unclean election the stored object may hold batches beyond it,
    /// which are ignored.
    pub end: EndOffset,
    /// The manifest's `term` when the segment was uploaded.
    pub term: u64,
    /// The size of its batches.
    pub bytes: u64,
    /// The largest timestamp of its records, or -1.
    pub max_timestamp: i64,
    /// The later of the segment's arrival and its largest timestamp. Releases up to 0.1.4 stored only the timestamp,
    /// so a leader raises it to the time of the upload.
    pub newest_ms: i64,
    /// The digest of the segment's index, which lists its chunks and aborted transactions.
    pub index: BlobDigest,
    /// The size and checksum of the producer state snapshot at `end`, if one is stored.
    pub snapshot: Option<BlobDigest>,
}

impl Segment {
    pub(crate) fn name(&self) -> SegmentName {
        (self.base, self.term)
    }
}

/// The first offset of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// The first offset written in this leader epoch.
    pub start: Offset,
}

/// Describes a partition's segments in the object store, with all the metadata needed to restore the partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The partition's location in the store.
    pub location: RemoteLocation,
    /// The id of the cluster that is allowed to change this manifest.
    pub cluster_id: String,
    /// The epoch of the last leader that took ownership of the manifest.
    pub leader_epoch: LeaderEpoch,
    /// Increases each time that a leader claims (takes ownership of) the manifest.
    pub term: u64,
    /// Increases with each write, so that no two writes have the same content.
    pub revision: u64,
    /// The log start offset that clients see. It may lie inside a remote segment, or in the local log.
    pub start: Offset,
    /// The remote segments, sorted by offset. They do not overlap, and each ends after `start`. A gap between two
    /// segments means that records were lost.
    pub segments: Vec<Segment>,
    /// The leader epochs in `segments` with their start offsets, in ascending order.
    pub epochs: Vec<EpochStart>,
    /// Segments that an unclean election or a recorded cut has removed. They are kept for the operator.
    pub cut: Vec<Segment>,
    /// The topic's number of partitions.
    pub partitions: i32,
    /// The topic's config overrides.
    pub configs: BTreeMap<String, String>,
}

impl Manifest {
    /// The end offset of the remote log. All earlier records are in the store or deleted.
    pub fn end(&self) -> EndOffset {
        self.segments.last().map_or(self.start.as_end(), |last| last.end)
    }

    /// The size of all segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// The segment that has this offset.
    pub fn segment_of(&self, offset: Offset) -> Option<&Segment> {
        let at = self.segments.partition_point(|segment| !segment.end.covers(offset));
        self.segments.get(at).filter(|segment| segment.base <= offset)
    }

    /// The leader epoch of the record at `offset`, if a remote segment holds it.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.segment_of(offset)?;
        epoch_at(&self.epochs, offset)
    }

    /// Dates the segments by their uploads if release 0.1.4 was the last writer, because it has stored no arrivals. A
    /// record has arrived before its upload, so no segment expires early.
    pub(crate) fn date_by_uploads(&mut self, store: &dyn Store) -> Result<(), Error> {
        // Each leader replaces the configs before it uploads anything.
        if self.configs.contains_key(RETENTION_CONFIG) || self.segments.is_empty() {
            return Ok(());
        }
        let times = store.write_times(&self.location.prefix())?;
        for segment in &mut self.segments {
            if let Some(uploaded_ms) = times.get(&object_name(segment.name(), "log")) {
                segment.newest_ms = segment.newest_ms.max(*uploaded_ms);
            }
        }
        Ok(())
    }

    /// Whether an entry of `segments` or `cut` has this name.
    pub(crate) fn references(&self, name: SegmentName) -> bool {
        self.segment_of(name.0).into_iter().chain(&self.cut).any(|one| one.name() == name)
    }
}

pub(crate) fn epoch_at(epochs: &[EpochStart], offset: Offset) -> Option<LeaderEpoch> {
    let after = epochs.partition_point(|one| one.start <= offset);
    epochs.get(after.checked_sub(1)?).map(|one| one.epoch)
}
