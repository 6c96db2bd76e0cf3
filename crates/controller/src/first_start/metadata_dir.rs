//! Opens the metadata directory before the node forms or joins a quorum, and loads or creates its `voter-set` file.

use super::{MetadataDirRecord, RecordError, Stage, Voter, VoterSet};
use crate::core::{CoreError, raft_id_of};
use crate::storage::{
    METADATA_TOPIC, Storage, StorageError, create_hard_state, has_hard_state, salvage,
};
use headwater_log::{Disk, DiskError, create_dir_durably};
use headwater_types::{BrokerId, Uuid};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory of the metadata partition, before a driver opens it.
#[derive(Debug)]
pub struct MetadataDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

/// The reason why a metadata directory cannot be used to form or join a quorum.
#[derive(Debug, thiserror::Error)]
pub enum MetadataDirError {
    /// The directory's `voter-set` file is damaged, or cannot be read or written.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The directory's Raft state file cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The metadata directory has a Raft state, but no record of its voter set.
    #[error(
        "the metadata directory {} has lost its file voter-set, or belongs to another node.id: move it away, and this \
         node copies the metadata from the others",
        path.display()
    )]
    VotersUnknown {
        /// The metadata directory.
        path: PathBuf,
    },
    /// The metadata log cannot be read.
    #[error(transparent)]
    Core(#[from] CoreError),
    /// A file operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl MetadataDir {
    /// Opens the metadata directory within a log directory. `new` holds the directory id and the proposed cluster id,
    /// which are used if the directory has no record yet. The directory of a former single node becomes the first voter
    /// of a quorum that can grow.
    ///
    /// # Errors
    /// The `voter-set` file or the Raft state is damaged or missing, or the disk fails.
    pub fn open(
        disk: Arc<dyn Disk>,
        log_dir: &Path,
        node: BrokerId,
        new: (Uuid, String),
    ) -> Result<(Self, MetadataDirRecord), MetadataDirError> {
        let path = log_dir.join(format!("{METADATA_TOPIC}-0"));
        let voter_folder = Self { disk, path };
        let Self { disk, path } = &voter_folder;
        let has_votes = has_hard_state(&**disk, path)?;
        let record = MetadataDirRecord::load(&**disk, path)?;
        match record.as_ref().map(|record| &record.stage) {
            Some(Stage::Committed(_)) if !has_votes => {
                return Err(StorageError::HardStateMissing { path: path.clone() }.into());
            }
            None | Some(Stage::Empty) if has_votes => {
                if let Some(cluster_id) = voter_folder.single_node_cluster_id(log_dir, node)? {
                    let voters = vec![Voter { node, folder: new.0 }];
                    let set =
                        VoterSet { cluster_id: cluster_id.clone(), voters, recovered_term: 0 };
                    let record = MetadataDirRecord {
                        folder: new.0,
                        cluster_id,
                        stage: Stage::Committed(set),
                    };
                    voter_folder.save(&record)?;
                    return Ok((voter_folder, record));
                }
            }
            _ => {}
        }
        // Sync the directory even if a record exists, because the last process may have been killed before it synced
        // the record's directory entry.
        create_dir_durably(&**disk, path)?;
        if let Some(record) = record {
            return Ok((voter_folder, record));
        }
        let (dir, cluster_id) = new;
        let record = MetadataDirRecord { folder: dir, cluster_id, stage: Stage::Empty };
        record.save(&**disk, path)?;
        Ok((voter_folder, record))
    }

    /// The id of the single-node cluster stored in this directory. `None` if the log is empty because a start was
    /// interrupted.
    fn single_node_cluster_id(
        &self,
        log_dir: &Path,
        node: BrokerId,
    ) -> Result<Option<String>, MetadataDirError> {
        if let Some(lost) = salvage(&*self.disk, log_dir)? {
            return Err(CoreError::Inconsistent(lost.to_string()).into());
        }
        let restored = Storage::open(Arc::clone(&self.disk), log_dir, 0)?.restored;
        if restored.last_index() == 0 {
            return Ok(None);
        }
        let own = [raft_id_of(node)];
        let was_alone = restored.members(&own) == own.into() && own == [restored.hard_state.vote];
        match restored.replay()?.cluster_id() {
            Some(cluster_id) if was_alone => Ok(Some(cluster_id.to_string())),
            _ => Err(MetadataDirError::VotersUnknown { path: self.path.clone() }),
        }
    }

    /// Whether `headwater quorum recover` has rewritten the metadata directory, and no entry has been committed since.
    #[cfg(feature = "net")]
    pub(crate) fn is_newly_recovered(&self, set: &VoterSet) -> Result<bool, MetadataDirError> {
        Ok(set.recovered_term > 0
            && crate::storage::ends_with_snapshot(&*self.disk, &self.path, set.recovered_term)?)
    }

    /// Writes a record durably. The Raft state file is created before the node may vote, so that a later start notices
    /// if that file is lost.
    ///
    /// # Errors
    /// The disk fails.
    pub fn save(&self, record: &MetadataDirRecord) -> Result<(), MetadataDirError> {
        if matches!(record.stage, Stage::Committed(_)) {
            create_hard_state(&*self.disk, &self.path)?;
        }
        Ok(record.save(&*self.disk, &self.path)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_log::{DiskTask, Fate, MemoryDisk, OpenMode};

    fn open(
        disk: &MemoryDisk,
        id: u8,
    ) -> Result<(MetadataDir, MetadataDirRecord), MetadataDirError> {
        let new = (Uuid([id; 16]), format!("c{id}"));
        MetadataDir::open(Arc::new(disk.clone()), Path::new("/data"), BrokerId(1), new)
    }

    #[test]
    fn a_metadata_directory_keeps_its_id_and_its_votes() {
        let disk = MemoryDisk::new();
        disk.create_folder(Path::new("/data")).unwrap();
        let disk = disk.crash(|_| Fate::Kept);
        let (dir, first) = open(&disk, 1).unwrap();
        assert_eq!((first.folder, &first.stage), (Uuid([1; 16]), &Stage::Empty));
        drop(dir);
        let disk = disk.crash(|_| Fate::Lost);
        let (dir, again) = open(&disk, 2).unwrap();
        assert_eq!(again, first, "it is durable before anybody hears of it");
        let voters = vec![Voter { node: BrokerId(1), folder: first.folder }];
        let stage =
            Stage::Committed(VoterSet { cluster_id: "c1".into(), voters, recovered_term: 0 });
        let voting = MetadataDirRecord { stage, ..first };
        dir.save(&voting).unwrap();
        let disk = disk.crash(|_| Fate::Lost);
        assert_eq!(open(&disk, 3).unwrap().1, voting);
        disk.run(&DiskTask::Unlink("/data/__cluster_metadata-0/raft-state".into())).unwrap();
        let error = open(&disk, 4).unwrap_err();
        assert!(matches!(error, MetadataDirError::Storage(StorageError::HardStateMissing { .. })));
    }

    #[test]
    fn an_interrupted_start_leaves_an_empty_metadata_directory() {
        let disk = MemoryDisk::new();
        let dir = Path::new("/data/__cluster_metadata-0");
        disk.create_folder(Path::new("/data")).unwrap();
        disk.create_folder(dir).unwrap();
        // Simulate a power failure on a single node, after it created its Raft state file but before it wrote to it.
        disk.open(&dir.join("raft-state"), OpenMode::Create).unwrap();
        assert_eq!(open(&disk, 1).unwrap().1.stage, Stage::Empty);
        create_hard_state(&disk, dir).unwrap();
        // This simulates a power failure while joining a quorum: the Raft state file was written, but `voter-set` was
        // not updated.
        let (_, record) = open(&disk, 2).unwrap();
        assert_eq!((record.folder, record.stage), (Uuid([1; 16]), Stage::Empty));
    }

    #[test]
    fn the_record_of_a_killed_start_is_durable_after_the_next() {
        for operations in 0.. {
            let disk = MemoryDisk::new();
            disk.plan_failures(|plan| plan.all_from = Some(operations));
            let is_whole = open(&disk, 1).is_ok();
            let disk = disk.kill();
            let (_, told) = open(&disk, 2).unwrap();
            assert_eq!(open(&disk.crash(|_| Fate::Lost), 3).unwrap().1, told, "{operations}");
            if is_whole {
                break;
            }
        }
    }
}
