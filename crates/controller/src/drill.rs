//! Writes the metadata directory of a drill from a copy of the original's.
//!
//! Each entry keeps its index and term, and each node keeps its vote. All nodes rewrite an entry alike, so Raft settles
//! the different ends of their logs as it does after a restart.

use crate::core::{
    CoreError, EntryKind, LogEntry, Restored, SnapshotMark, Write, node_of, raft_id_of,
};
use crate::first_start::{MetadataDirRecord, Stage};
use crate::generated::controller::VoterChange;
use crate::recovery::RecoveryError;
use crate::storage::{Opened, Storage};
use headwater_log::Disk;
use headwater_metadata::image::{Image, ImageBuilder};
use headwater_metadata::record::{MetadataEntry, MetadataRecord};
use headwater_metadata::{rewrite_for_drill, version};
use headwater_types::BrokerId;
use prost::{DecodeError, Message as _};
use raft::eraftpb::ConfChangeType;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// One node's knowledge of the original cluster, including the entries that are not known to be committed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OriginalMetadata {
    /// The metadata before the rewrite.
    pub image: Image,
    /// The quorum's voters.
    pub voters: BTreeSet<BrokerId>,
}

/// Reads the metadata in the log directory `from`, and writes the drill's into the empty `to`. Reading may truncate a
/// torn log, so `from` must be a copy.
///
/// # Errors
/// The metadata is damaged or newer than this program, or the disk fails.
pub fn write_drill_metadata(
    disk: &Arc<dyn Disk>,
    (from, to): (&Path, &Path),
    node: BrokerId,
    cluster_id: &str,
    now_ms: i64,
) -> Result<OriginalMetadata, RecoveryError> {
    let Opened { storage: original, restored, .. } = Storage::open(Arc::clone(disk), from, now_ms)?;
    let mut record = MetadataDirRecord::load(&**disk, original.metadata_dir())?;
    let image = restored.replay()?;
    let (level, supported) = (image.feature_level(version::FEATURE), version::SUPPORTED.max_level);
    if level > supported {
        return Err(CoreError::Newer { level, supported }.into());
    }
    let voters = voters(&restored, record.as_ref(), node);

    let Restored { hard_state, snapshot, image: in_snapshot, entries } = restored;
    let entries = entries.iter().map(|entry| rewrite_entry(entry, cluster_id));
    let entries = entries.collect::<Result<_, _>>()?;
    let (install, hard_state) = (Some(snapshot).filter(|mark| mark.index > 0), Some(hard_state));
    let mut storage = Storage::open(Arc::clone(disk), to, now_ms)?.storage;
    storage.persist(&Write { install: install.clone(), hard_state, entries }, now_ms)?;
    // A write with entries stores a commit index below them.
    storage.persist(&Write { hard_state, ..Write::default() }, now_ms)?;
    if let Some(mark) = install {
        let image = rewrite_image(&in_snapshot, &mark, cluster_id)?;
        storage.prepare_snapshot(mark, Arc::new(image), now_ms)?.run()?;
    }
    if let Some(record) = &mut record {
        cluster_id.clone_into(&mut record.cluster_id);
        if let Stage::Prepared(set) | Stage::Committed(set) = &mut record.stage {
            cluster_id.clone_into(&mut set.cluster_id);
        }
        record.save(&**disk, storage.metadata_dir())?;
    }
    storage.close()?;
    Ok(OriginalMetadata { image, voters })
}

fn rewrite_image(image: &Image, mark: &SnapshotMark, cluster_id: &str) -> Result<Image, CoreError> {
    let mut builder = ImageBuilder::new(&Image::default());
    for mut record in image.to_records() {
        rewrite_for_drill(&mut record, cluster_id);
        builder.apply(&record).map_err(|error| CoreError::Apply { index: mark.index, error })?;
    }
    Ok(builder.finish(image.position()))
}

fn rewrite_entry(entry: &LogEntry, cluster_id: &str) -> Result<LogEntry, CoreError> {
    let rewrite = || -> Result<Vec<u8>, DecodeError> {
        if entry.kind == EntryKind::Metadata {
            let mut part = MetadataEntry::decode(entry.data.clone())?;
            part.records.iter_mut().for_each(|record| rewrite_for_drill(record, cluster_id));
            return Ok(part.encode_to_vec());
        }
        let change = VoterChange::decode(entry.data.clone())?;
        let mut record = MetadataRecord::decode(change.record.clone())?;
        rewrite_for_drill(&mut record, cluster_id);
        Ok(VoterChange { record: record.encode_to_vec().into(), ..change }.encode_to_vec())
    };
    match rewrite() {
        Ok(data) => Ok(LogEntry { data: data.into(), ..entry.clone() }),
        Err(error) => Err(CoreError::Unreadable { index: entry.index, reason: error.to_string() }),
    }
}

fn voters(
    restored: &Restored,
    record: Option<&MetadataDirRecord>,
    node: BrokerId,
) -> BTreeSet<BrokerId> {
    let mut voters: BTreeSet<u64> = match record.map(|record| &record.stage) {
        _ if restored.snapshot.index > 0 => restored.snapshot.voters.iter().copied().collect(),
        Some(Stage::Prepared(set) | Stage::Committed(set)) => {
            set.voters.iter().map(|voter| raft_id_of(voter.node)).collect()
        }
        None | Some(Stage::Empty) => [raft_id_of(node)].into(),
    };
    let changes = restored.entries.iter().filter(|entry| entry.kind == EntryKind::Voters);
    for change in changes.filter_map(|entry| VoterChange::decode(entry.data.clone()).ok()) {
        match change.kind == ConfChangeType::AddNode as u32 {
            true => voters.insert(change.member),
            false => voters.remove(&change.member),
        };
    }
    voters.into_iter().map(node_of).collect()
}
