//! The basic types of the Raft log: entries, the hard state, and snapshot metadata.

use bytes::Bytes;
use headwater_metadata::image::Position;
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use raft::eraftpb;
use std::collections::BTreeSet;

/// The largest index or term accepted from a peer. It is far above any real value, and small enough that additions
/// cannot overflow.
pub(super) const NUMBER_MAX: u64 = 1 << 31;

/// The maximum number of voters in a quorum, and also of learners.
pub(crate) const MEMBERS_MAX: usize = 1_000;

/// The type of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// Holds a [`MetadataEntry`](headwater_metadata::record::MetadataEntry). A new leader's first entry has this kind
    /// too, but is empty.
    Metadata = 0,
    /// A change of the voters.
    Voters = 1,
    /// A change of the voters by joint consensus.
    VotersJoint = 2,
}

impl EntryKind {
    /// The kind for a numeric code.
    pub const fn from_code(code: u32) -> Option<Self> {
        match code {
            0 => Some(Self::Metadata),
            1 => Some(Self::Voters),
            2 => Some(Self::VotersJoint),
            _ => None,
        }
    }
}

/// An entry of the Raft log.
#[derive(Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// Its index in the log, starting at 1.
    pub index: u64,
    /// The Raft term in which the entry was proposed.
    pub term: u64,
    /// The type of `data`.
    pub kind: EntryKind,
    /// The entry's payload.
    pub data: Bytes,
}

impl std::fmt::Debug for LogEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { index, term, kind, data } = self;
        write!(f, "entry {index} of term {term} ({kind:?}, {} bytes)", data.len())
    }
}

impl LogEntry {
    /// Its offset in the log: `index - 1`.
    pub fn offset(&self) -> Offset {
        Offset(to_i64(self.index).saturating_sub(1))
    }

    /// The position of an image that includes all entries up to this one.
    pub fn position(&self) -> Position {
        Position { end: EndOffset(to_i64(self.index)), epoch: epoch(self.term) }
    }

    pub(crate) fn from_raft(entry: &eraftpb::Entry) -> Self {
        let kind = match entry.get_entry_type() {
            eraftpb::EntryType::EntryNormal => EntryKind::Metadata,
            eraftpb::EntryType::EntryConfChange => EntryKind::Voters,
            eraftpb::EntryType::EntryConfChangeV2 => EntryKind::VotersJoint,
        };
        Self { index: entry.index, term: entry.term, kind, data: entry.data.clone() }
    }

    pub(crate) fn to_raft(&self) -> eraftpb::Entry {
        let mut entry = eraftpb::Entry::default();
        entry.set_entry_type(match self.kind {
            EntryKind::Metadata => eraftpb::EntryType::EntryNormal,
            EntryKind::Voters => eraftpb::EntryType::EntryConfChange,
            EntryKind::VotersJoint => eraftpb::EntryType::EntryConfChangeV2,
        });
        entry.index = self.index;
        entry.term = self.term;
        entry.data = self.data.clone();
        entry
    }
}

/// Converts a Raft term to a leader epoch. Every term fits into an `i32`, because larger ones are rejected when read.
pub(crate) fn epoch(term: u64) -> LeaderEpoch {
    LeaderEpoch(i32::try_from(term).unwrap_or(i32::MAX))
}

pub(crate) fn to_i64(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX)
}

/// The Raft state that must be durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The highest term seen.
    pub term: u64,
    /// The Raft id that it voted for in that term; 0 if it has not voted.
    pub vote: u64,
    /// An index up to which entries are committed; may lag behind.
    pub commit: u64,
}

impl HardState {
    pub(crate) fn from_raft(state: &eraftpb::HardState) -> Self {
        Self { term: state.term, vote: state.vote, commit: state.commit }
    }

    pub(crate) fn to_raft(self) -> eraftpb::HardState {
        let Self { term, vote, commit } = self;
        eraftpb::HardState { term, vote, commit, ..eraftpb::HardState::default() }
    }
}

/// Identifies a snapshot: the last entry that it covers, and the voters at that point.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMark {
    /// The index of the last entry in the snapshot; 0 if there is no snapshot.
    pub index: u64,
    /// The term of the last entry that the snapshot covers.
    pub term: u64,
    /// The voters' Raft ids.
    pub voters: Vec<u64>,
    /// The learners' Raft ids.
    pub learners: Vec<u64>,
}

impl SnapshotMark {
    /// Whether this is a valid snapshot mark. The crate `raft` aborts the process when it restores a member list that
    /// is empty, has a duplicate, or contains 0.
    pub(crate) fn is_valid(&self) -> bool {
        let Self { index, term, voters, learners } = self;
        let members: BTreeSet<u64> = voters.iter().chain(learners).copied().collect();
        (1..=NUMBER_MAX).contains(index)
            && (1..=NUMBER_MAX).contains(term)
            && (1..=MEMBERS_MAX).contains(&voters.len())
            && learners.len() <= MEMBERS_MAX
            && members.len() == voters.len() + learners.len()
            && !members.contains(&0)
    }

    pub(crate) fn conf_state(&self) -> eraftpb::ConfState {
        eraftpb::ConfState {
            voters: self.voters.clone(),
            learners: self.learners.clone(),
            ..eraftpb::ConfState::default()
        }
    }
}
