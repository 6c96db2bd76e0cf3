//! Makes one survivor the only voter of a quorum that has lost its majority.
//!
//! The lost voters may have committed decisions that the survivor lacks. Brokers and producers may hold epochs and ids
//! from them, so all counters jump ahead. The new quorum has another name in its messages, so that no old member can
//! mix its log with the new one.

use crate::core::{CoreError, SnapshotMark, node_of, raft_id_of};
use crate::driver::Membership;
use crate::first_start::{MetadataDirRecord, RecordError, Report, Stage, Voter, VoterSet};
use crate::storage::{
    METADATA_TOPIC, Opened, Storage, StorageError, has_hard_state, rival_term, salvage,
};
use headwater_log::Disk;
use headwater_metadata::image::{Image, ImageBuilder};
use headwater_metadata::record::Kind;
use headwater_metadata::version;
use headwater_types::{BrokerId, Uuid};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How far a recovery advances the term, the metadata offset and all leader, partition and broker epochs.
pub const EPOCH_JUMP: i32 = headwater_metadata::limits::RECOVERY_EPOCH_JUMP;

/// How far a recovery advances the next producer id.
pub const PRODUCER_ID_JUMP: i64 = 1_000_000_000_000;

/// The reason why a quorum cannot be recovered from a metadata directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// The directory holds no quorum metadata.
    #[error("{} holds no metadata of a quorum", .0.display())]
    NoQuorum(PathBuf),
    /// The quorum has no member with this node id and metadata directory.
    #[error("this metadata directory does not belong to node {0}")]
    OtherNode(BrokerId),
    /// The recovery cannot advance an epoch or producer id, because it is too close to its maximum.
    #[error("an epoch or a producer id is too large to jump ahead")]
    Exhausted,
    /// The metadata directory's `voter-set` file is damaged, or cannot be read or written.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The log or a snapshot cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The metadata cannot be read.
    #[error(transparent)]
    Core(#[from] CoreError),
}

/// A quorum recovery that has read the surviving node's metadata but is not carried out yet. The caller must keep the
/// node from running.
#[derive(Debug)]
pub struct Recovery {
    disk: Arc<dyn Disk>,
    storage: Storage,
    node: BrokerId,
    directory_id: Uuid,
    cluster_id: String,
    image: Image,
    term: u64,
    last_index: u64,
    committed_index: u64,
    members: BTreeSet<BrokerId>,
    report_to_others: Option<Report>,
}

impl Recovery {
    /// Reads the metadata directory within a log directory. A single node's directory has no id yet, and gets
    /// `new_directory_id`.
    ///
    /// # Errors
    /// The metadata directory belongs to no quorum or to another node, is damaged, or is newer than this program.
    pub fn open(
        disk: Arc<dyn Disk>,
        log_dir: &Path,
        node: BrokerId,
        new_directory_id: Uuid,
        now_ms: i64,
    ) -> Result<Self, RecoveryError> {
        let path = log_dir.join(format!("{METADATA_TOPIC}-0"));
        let (dir, membership, recovered_term) = match MetadataDirRecord::load(&*disk, &path)? {
            Some(MetadataDirRecord { folder: dir, stage: Stage::Committed(set), .. }) => {
                (dir, set.membership(node, dir), set.recovered_term)
            }
            None | Some(MetadataDirRecord { stage: Stage::Empty, .. })
                if has_hard_state(&*disk, &path)? =>
            {
                (new_directory_id, Membership::alone(node), 0)
            }
            _ => return Err(RecoveryError::NoQuorum(path)),
        };
        // Salvage the readable entries first, because opening the storage discards whatever was not salvaged.
        salvage(&*disk, log_dir)?;
        let Opened { storage, restored, .. } = Storage::open(Arc::clone(&disk), log_dir, now_ms)?;
        let Membership { raft_id, voters, report, .. } = membership;
        if !voters.contains(&raft_id) && !restored.members(&voters).contains(&raft_id) {
            return Err(RecoveryError::OtherNode(node));
        }
        let image = restored.replay()?;
        let cluster_id = image.cluster_id().ok_or(RecoveryError::NoQuorum(path))?.to_string();
        let (level, supported) =
            (image.feature_level(version::FEATURE), version::SUPPORTED.max_level);
        if level > supported {
            return Err(CoreError::Newer { level, supported }.into());
        }
        let term = restored.hard_state.term.max(recovered_term);
        let (last_index, committed_index) = (restored.last_index(), restored.committed_index());
        Ok(Self {
            disk,
            storage,
            node,
            directory_id: dir,
            cluster_id,
            image,
            term,
            last_index,
            committed_index,
            members: restored.members(&voters).into_iter().map(node_of).collect(),
            report_to_others: report.filter(|_| restored.members(&voters) != [raft_id].into()),
        })
    }

    /// The surviving node's metadata. It includes entries beyond its commit index, because the lost voters may have
    /// committed them.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The other quorum members that have no entry in the metadata, because they had not sent their `Report` yet.
    pub fn undescribed_members(&self) -> impl Iterator<Item = BrokerId> {
        self.members
            .iter()
            .copied()
            .filter(|&id| id != self.node && self.image.member(id).is_none())
    }

    /// The report that this node sends to introduce itself to the other quorum members. `None` if there are no others.
    #[cfg_attr(not(feature = "net"), allow(dead_code))]
    pub(crate) fn report_to_others(&self) -> Option<&Report> {
        self.report_to_others.as_ref()
    }

    /// The number of entries that are not known to be committed.
    pub fn unconfirmed_entries(&self) -> u64 {
        self.last_index - self.committed_index
    }

    /// Makes the surviving node the only voter. If the recovery is interrupted, the node refuses to start until the
    /// recovery is run again.
    ///
    /// # Errors
    /// Advancing an epoch, the log index or the producer id would overflow, or the disk fails.
    pub fn carry_out(self, now_ms: i64) -> Result<(), RecoveryError> {
        let Self {
            disk,
            mut storage,
            node,
            directory_id: folder,
            cluster_id,
            image,
            term,
            last_index,
            ..
        } = self;
        // If this node has seen a quorum created by an earlier recovery, advance the epochs and ids past that quorum's
        // too.
        let rival = rival_term(&*disk, storage.metadata_dir()).map_err(StorageError::from)?;
        let step = u64::from(EPOCH_JUMP.unsigned_abs());
        let jumps = 1 + (rival / step).saturating_sub(term / step);
        let jump = |number: u64| {
            let jumped = number.saturating_add(step.saturating_mul(jumps));
            i32::try_from(jumped).map(|_| jumped).map_err(|_| RecoveryError::Exhausted)
        };
        let (index, term) = (jump(last_index)?, jump(term)?);
        let mut jumped = ImageBuilder::new(&Image::default());
        for kind in image.without_tier_deletions().to_records().filter_map(|record| record.kind) {
            // Drop the old members and the topic deletions. A deletion may never have been committed, so it must not
            // remove any files.
            if !matches!(kind, Kind::Member(_) | Kind::RemoveTopic(_)) {
                let kind = (0..jumps).try_fold(kind, |kind, _| jump_ahead(kind));
                let record = kind.ok_or(RecoveryError::Exhausted)?.into();
                jumped.apply(&record).map_err(|error| CoreError::Apply { index, error })?;
            }
        }
        // Write the `voter-set` file before the snapshot. That file gives the quorum its new identity, and the
        // recovered log must never be sent under the old one.
        let set = VoterSet {
            cluster_id: cluster_id.clone(),
            voters: vec![Voter { node, folder }],
            recovered_term: term,
        };
        MetadataDirRecord { folder, cluster_id, stage: Stage::Committed(set) }
            .save(&*disk, storage.metadata_dir())?;
        // The log needs no change: the next startup finds this snapshot beyond the log end, and restarts the log after
        // the snapshot.
        let mark =
            SnapshotMark { index, term, voters: vec![raft_id_of(node)], learners: Vec::new() };
        storage.prepare_snapshot(mark, Arc::new(jumped.finish(image.position())), now_ms)?.run()?;
        Ok(storage.close()?)
    }
}

/// Advances the epochs or the next producer id in a snapshot record by a fixed jump. Returns `None` on overflow.
fn jump_ahead(mut kind: Kind) -> Option<Kind> {
    match &mut kind {
        Kind::Partition(partition) => {
            partition.leader_epoch = partition.leader_epoch.checked_add(EPOCH_JUMP)?;
            partition.partition_epoch = partition.partition_epoch.checked_add(EPOCH_JUMP)?;
        }
        Kind::BrokerEpoch(epochs) => {
            epochs.last_epoch = epochs.last_epoch.checked_add(EPOCH_JUMP.into())?
        }
        Kind::ProducerIds(ids) => {
            ids.next_producer_id = ids.next_producer_id.checked_add(PRODUCER_ID_JUMP)?
        }
        _ => {}
    }
    Some(kind)
}
