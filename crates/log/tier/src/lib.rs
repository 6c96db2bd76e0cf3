//! Tiered storage (KIP-405): the old segments of a partition in an object store.
//!
//! Each partition has one manifest in the object store, which lists the partition's uploaded segments. Only the leader
//! replaces the manifest, with a conditional write. A new leader begins by writing the manifest, which fences the old
//! leader.
//!
//! - A local segment is deleted only after its copy was read back and a write of the manifest was confirmed.
//! - An object is deleted only if a manifest whose write was confirmed does not list it, and no later manifest can list
//!   it. If the store refuses writes, a start offset in the cluster's metadata takes the place of that write.
//! - Only the store's current owner writes or deletes (`owner.rs`), and a manifest is cut only after an event that the
//!   cluster's metadata has recorded (`reconcile.rs`).
//! - A chain of checksums that starts at the manifest covers every byte that is read.
//!
//! Start reading at `uploader.rs`, which carries out the decisions of `decide.rs`. The crate has no threads, and only
//! the store for `file://` reads a clock. All calls of a store block. The items are only for Headwater's own crates.
//!
//! ```
//! use headwater_tier::RemoteLocation;
//! use headwater_types::{PartitionIndex, Uuid};
//!
//! let location = RemoteLocation { topic: "clicks".into(), tier_id: Uuid([0; 16]), partition: PartitionIndex(3) };
//! assert_eq!(location.manifest_key(), "topics/clicks/AAAAAAAAAAAAAAAAAAAAAA/3/manifest.json");
//! ```
//!
#![doc = include_str!("../manual/details.md")]

mod backup;
mod batches;
mod chunk;
mod cut;
mod decide;
mod error;
mod file;
mod format;
mod former;
mod guard;
mod heartbeat;
mod index;
mod local;
mod losses;
mod manifest;
mod overlay;
mod owner;
mod probe;
mod read_only;
mod reconcile;
mod set_aside;
mod store;
mod take_over;
mod topics;
mod upload;
mod uploader;

#[cfg(test)]
mod tests;

pub use backup::{
    BackupIndex, BackupPage, Entry, ForeignBackup, PAGE_BYTES, PAGE_BYTES_MAX, SavedOffset,
    SavedRecord, SavedTopic, Section, foreign_backups, keep_backup, mark_restored, read_page,
};
pub use chunk::{CHUNK_BYTES, CHUNKS_PER_REQUEST, Chunk, replica_start, verify_segment};
pub use cut::copy_cut;
pub use error::{Error, ErrorKind};
pub use file::open_file_store;
pub use format::load;
pub use former::FormerOwners;
pub use guard::Guard;
pub use heartbeat::{
    Heartbeat, Liveness, Member, NAMED_TOPICS_MAX, Origin, OwnerDescription, OwnerReport, Signs,
    name_owner,
};
pub use index::Index;
pub use local::{
    AbortedTxn, CopyLag, Events, LocalLog, LocalSegment, LocalState, Retention, UploadSource,
};
pub use losses::{Loss, RETENTION_CONFIG, TopicRetention};
pub use manifest::{BlobDigest, EpochStart, Manifest, RemoteLocation, Segment, TOPIC_ID_CONFIG};
pub use overlay::{DELETED_BY_ORIGINAL, Overlay};
pub use owner::{Generation, Identity, Metadata, check_current, owner, renew};
pub use probe::{check_store, check_writable};
pub use reconcile::Standing;
pub use set_aside::{read_truncated, truncated_runs};
pub use store::{OpenStore, Parts, Store, StoreSettings, Version, WriteTimes};
pub use take_over::{
    Position, Precedence, Relation, newer_store, position, resume_store, take_over_store,
};
pub use topics::{
    ORIGIN_CONFIG, delete_topic, missing_segments, partition_locations, recreate_manifest,
    stored_manifests, stored_topics, take_over_topic,
};
pub use uploader::{Access, LogMessage, Step, Uploader};
