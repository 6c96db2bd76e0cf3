//! A metadata directory's record of its quorum membership, and the file that stores it.

use super::{Profile, Report};
use crate::core::{MEMBERS_MAX, QuorumTimeouts, raft_id_of, raft_id_of_directory};
use crate::driver::Membership;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use headwater_log::{Disk, DiskError, read_whole, write_whole_durably};
use headwater_types::{BrokerId, Uuid};
use std::path::{Path, PathBuf};

/// The file name, in the directory of the metadata partition.
const FILE: &str = "voter-set";

/// The file's magic bytes. The last byte is the format version.
const MAGIC: [u8; 8] = *b"HWVOTE\0\x01";

/// The maximum length of a cluster id, in bytes.
const CLUSTER_ID_BYTES_MAX: usize = 1_000;

/// The maximum file size: two cluster ids, and every voter's node id and directory id.
const FILE_BYTES_MAX: u64 = 4_096 + (MEMBERS_MAX as u64) * 20;

/// A quorum voter, identified by its node id and the id of its metadata directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voter {
    /// The voter's node id.
    pub node: BrokerId,
    /// The id of the node's metadata directory.
    pub folder: Uuid,
}

/// The voters with which a cluster begins.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct VoterSet {
    /// The cluster's id, as the first voter proposed it.
    pub cluster_id: String,
    /// Sorted by node id, without duplicates.
    pub voters: Vec<Voter>,
    /// The term with which `headwater quorum recover` began this quorum; 0 after a first start.
    pub recovered_term: u64,
}

impl VoterSet {
    /// A node's membership in the quorum that began with this voter set. `dir` is the id of the node's metadata
    /// directory, which differs from the id in the set if the directory was replaced.
    pub fn membership(&self, node: BrokerId, dir: Uuid) -> Membership {
        let voters = self.voters.iter().map(|voter| raft_id_of(voter.node)).collect();
        let stage = Stage::Committed(self.clone());
        let record = MetadataDirRecord { folder: dir, cluster_id: self.cluster_id.clone(), stage };
        Membership {
            raft_id: self.raft_id(node, dir),
            voters,
            report: Some(Report::new(node, record, Profile::default())),
            timeouts: QuorumTimeouts::default(),
        }
    }

    pub(crate) fn raft_id(&self, node: BrokerId, dir: Uuid) -> u64 {
        match self.voters.contains(&Voter { node, folder: dir }) {
            true => raft_id_of(node),
            false => raft_id_of_directory(node, dir),
        }
    }

    /// The name that identifies this quorum in messages. The cluster id alone is ambiguous, because a recovered quorum
    /// keeps it, and an operator may reuse it for a new cluster.
    pub(crate) fn name(&self) -> String {
        let mut hasher = crc32fast::Hasher::new();
        self.voters.iter().for_each(|voter| hasher.update(&voter.folder.0));
        format!("{}/{:08x}/{}", self.cluster_id, hasher.finalize(), self.recovered_term)
    }
}

/// A metadata directory's progress in forming or joining a quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The directory belongs to no cluster yet.
    Empty,
    /// The directory has stored this set of initial voters, and waits for the other voters to do so. It will never
    /// accept another set.
    Prepared(VoterSet),
    /// The directory belongs to the quorum that was formed with these initial voters.
    Committed(VoterSet),
}

impl Stage {
    /// Whether the transition from this stage to `next` is allowed.
    pub(super) fn may_become(&self, next: &Self) -> bool {
        match (self, next) {
            // An empty directory becomes `Prepared` when it helps to form a new quorum, or directly `Committed` when an
            // existing quorum admits it.
            (Self::Empty, Self::Prepared(_) | Self::Committed(_)) => true,
            (Self::Prepared(before), Self::Committed(after)) => before == after,
            _ => false,
        }
    }
}

/// The identity and first-start state of a metadata directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataDirRecord {
    /// A random id, generated when the directory was first used.
    pub folder: Uuid,
    /// The cluster id that this node proposes if it forms a new cluster.
    pub cluster_id: String,
    /// The directory's progress in forming or joining a quorum.
    pub stage: Stage,
}

/// The file that records a metadata directory's quorum membership is inaccessible or invalid.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The record's file cannot be read or written.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The file is corrupt.
    #[error(
        "{} is damaged: this node cannot know whether it may vote; remove its metadata directory and let it \
         join as a new voter", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
    },
}

impl MetadataDirRecord {
    /// Reads a metadata directory's record; `None` if there is none.
    ///
    /// # Errors
    /// The file is damaged or cannot be read.
    pub fn load(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, RecordError> {
        let path = dir.join(FILE);
        let Some(content) = read_whole(disk, &path, FILE_BYTES_MAX)? else { return Ok(None) };
        Self::decode(content).map(Some).ok_or(RecordError::Damaged { path })
    }

    /// Writes the record durably.
    ///
    /// # Errors
    /// The write failed. The previous record may still be there.
    pub fn save(&self, disk: &dyn Disk, dir: &Path) -> Result<(), RecordError> {
        Ok(write_whole_durably(disk, &dir.join(FILE), &self.encode())?)
    }

    /// Encodes the record, both for storing on disk and for sending to other voters.
    pub fn encode(&self) -> Bytes {
        let mut body = BytesMut::new();
        body.put_slice(&MAGIC);
        body.put_slice(&self.folder.0);
        put_text(&mut body, &self.cluster_id);
        let (code, set) = match &self.stage {
            Stage::Empty => (0, None),
            Stage::Prepared(set) => (1, Some(set)),
            Stage::Committed(set) => (2, Some(set)),
        };
        body.put_u8(code);
        if let Some(VoterSet { cluster_id, voters, recovered_term }) = set {
            put_text(&mut body, cluster_id);
            body.put_u32(u32::try_from(voters.len()).unwrap_or(u32::MAX));
            for Voter { node, folder: dir } in voters {
                body.put_i32(node.0);
                body.put_slice(&dir.0);
            }
            if *recovered_term > 0 {
                body.put_u64(*recovered_term);
            }
        }
        let crc = crc32fast::hash(&body);
        body.put_u32(crc);
        body.freeze()
    }

    /// Decodes a record; `None` if the bytes are invalid.
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        let mut crc = bytes.split_off(bytes.len().checked_sub(4)?);
        if crc32fast::hash(&bytes) != crc.get_u32() || bytes.len() < MAGIC.len() {
            return None;
        }
        if bytes.split_to(MAGIC.len()) != MAGIC[..] {
            return None;
        }
        let dir = get_id(&mut bytes)?;
        let cluster_id = get_text(&mut bytes)?;
        let stage = match bytes.try_get_u8().ok()? {
            0 => Stage::Empty,
            1 => Stage::Prepared(get_set(&mut bytes)?),
            2 => Stage::Committed(get_set(&mut bytes)?),
            _ => return None,
        };
        bytes.is_empty().then_some(Self { folder: dir, cluster_id, stage })
    }
}

fn put_text(into: &mut BytesMut, text: &str) {
    into.put_u16(u16::try_from(text.len()).unwrap_or(u16::MAX));
    into.put_slice(text.as_bytes());
}

fn get_text(from: &mut Bytes) -> Option<String> {
    let length = usize::from(from.try_get_u16().ok()?);
    if length > CLUSTER_ID_BYTES_MAX || length > from.len() {
        return None;
    }
    String::from_utf8(from.split_to(length).to_vec()).ok()
}

fn get_id(from: &mut Bytes) -> Option<Uuid> {
    let mut id = [0; 16];
    from.try_copy_to_slice(&mut id).ok()?;
    Some(Uuid(id))
}

/// Decodes a voter set. Returns `None` if it is malformed, or its node ids are not strictly ascending.
fn get_set(from: &mut Bytes) -> Option<VoterSet> {
    let cluster_id = get_text(from)?;
    let count = from.try_get_u32().ok()? as usize;
    if count == 0 || count > MEMBERS_MAX {
        return None;
    }
    let voter = |_| Some(Voter { node: BrokerId(from.try_get_i32().ok()?), folder: get_id(from)? });
    let voters = (0..count).map(voter).collect::<Option<Vec<_>>>()?;
    let in_order = voters.is_sorted_by(|one, next| one.node < next.node);
    let are_nodes = voters.iter().all(|voter| voter.node.0 >= 0);
    let recovered_term = if from.is_empty() { 0 } else { from.try_get_u64().ok()? };
    (in_order && are_nodes).then_some(VoterSet { cluster_id, voters, recovered_term })
}
