//! Raft's own state (term, vote, commit) in a file of two slots.
//!
//! The slots are written alternately, each with a sequence number and a checksum, so a torn write damages one slot and
//! leaves the older one intact. It is safe to continue from the older one, because the node never acknowledges a write
//! before it is synced.
//!
//! A slot that is damaged later looks like a torn one. So a term or a vote is written to both slots before it takes
//! effect. The commit index may lag, and needs only one slot.

use super::StorageError;
use crate::core::HardState;
use bytes::{Buf, BufMut, BytesMut};
use headwater_log::{Disk, DiskFile, DiskTask, OpenMode, read_whole};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file in the metadata directory that holds the term, the vote and the commit index.
pub const RAFT_STATE_FILE: &str = "raft-state";
/// The magic bytes at the start of each slot. The last byte is the format version.
const MAGIC: [u8; 8] = *b"HWRAFT\0\x01";
/// The size of one slot: magic bytes, sequence number, term, vote, commit index and checksum.
const SLOT_BYTES: usize = 8 + 4 * 8 + 4;
/// The number of slots in the file.
const SLOTS: usize = 2;
/// The distance between the slots, so that they never share a disk sector.
const SLOT_DISTANCE: u64 = 4096;

/// The open `raft-state` file, which stores Raft's term, vote and commit index.
#[derive(Debug)]
pub(super) struct HardStateFile {
    file: Arc<dyn DiskFile>,
    /// The sequence number of the latest write. Writes alternate between the two slots, with odd numbers in the second.
    number: u64,
    state: HardState,
    /// How many of the file's two slots hold the current term and vote.
    copies: usize,
}

impl HardStateFile {
    /// Opens or creates the file. The state is `None` if nothing was ever written durably: the file is new (and its
    /// directory not synced yet), or its first write was torn.
    pub(super) fn open(
        disk: &dyn Disk,
        dir: &Path,
    ) -> Result<(Self, Option<HardState>), StorageError> {
        let path = dir.join(RAFT_STATE_FILE);
        let content = read_whole(disk, &path, 2 * SLOT_DISTANCE)?;
        let newest = content.as_deref().and_then(newest);
        if let Some(bytes) = &content
            && newest.is_none()
            && !first_write_torn(bytes)
        {
            return Err(StorageError::HardStateDamaged { path });
        }
        let file = disk.open(&path, OpenMode::Create)?;
        let (number, state) = newest.unwrap_or_default();
        let mut opened = Self { file, number, state, copies: 0 };
        let slots = content.as_deref().into_iter().flat_map(slots);
        opened.copies = slots.filter(|(_, other)| is_same_term_and_vote(*other, state)).count();
        if opened.copies > 0 {
            // Sync the file, because the last process may have been killed before it synced its newest slot.
            opened.file.sync()?;
            opened.write(state)?;
        }
        Ok((opened, newest.map(|(_, state)| state)))
    }

    /// Writes a state durably.
    pub(super) fn write(&mut self, state: HardState) -> Result<(), StorageError> {
        while state != self.state || self.copies < SLOTS {
            self.write_slot(state)?;
        }
        Ok(())
    }

    fn write_slot(&mut self, state: HardState) -> Result<(), StorageError> {
        let number = self.number.saturating_add(1);
        let position = (number % 2) * SLOT_DISTANCE;
        self.file.write_at(&[&slot(number, state)], position)?;
        self.file.sync()?;
        let kept = self.copies > 0 && is_same_term_and_vote(state, self.state);
        self.copies = 1 + usize::from(kept);
        self.number = number;
        self.state = state;
        Ok(())
    }
}

/// Whether a directory holds a voter's hard state, readable or damaged. A file that is empty or whose first write was
/// torn holds none; an aborted start leaves such a file.
pub(crate) fn has_hard_state(disk: &dyn Disk, dir: &Path) -> Result<bool, StorageError> {
    let content = read_whole(disk, &path(dir), 2 * SLOT_DISTANCE)?;
    Ok(content.is_some_and(|bytes| newest(&bytes).is_some() || !first_write_torn(&bytes)))
}

/// The commit index stored in a directory, or 0 if none can be read.
pub(super) fn committed(disk: &dyn Disk, dir: &Path) -> Result<u64, StorageError> {
    let content = read_whole(disk, &path(dir), 2 * SLOT_DISTANCE)?;
    Ok(content.as_deref().and_then(newest).map_or(0, |(_, state)| state.commit))
}

/// Durably creates the `raft-state` file, unless it already holds a state.
pub(crate) fn create_hard_state(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    if let (mut file, None) = HardStateFile::open(disk, dir)? {
        file.write(HardState::default())?;
        disk.run(&DiskTask::SyncFolder(dir.to_owned()))?;
    }
    Ok(())
}

/// The path of the file in a directory, for messages and tests.
pub(super) fn path(dir: &Path) -> PathBuf {
    dir.join(RAFT_STATE_FILE)
}

fn slot(number: u64, state: HardState) -> BytesMut {
    let mut bytes = BytesMut::with_capacity(SLOT_BYTES);
    bytes.put_slice(&MAGIC);
    bytes.put_u64(number);
    bytes.put_u64(state.term);
    bytes.put_u64(state.vote);
    bytes.put_u64(state.commit);
    let crc = crc32fast::hash(&bytes);
    bytes.put_u32(crc);
    bytes
}

fn is_same_term_and_vote(one: HardState, other: HardState) -> bool {
    (one.term, one.vote) == (other.term, other.vote)
}

/// The intact slots, each with its sequence number.
fn slots(content: &[u8]) -> impl Iterator<Item = (u64, HardState)> {
    content.chunks(SLOT_DISTANCE as usize).take(SLOTS).filter_map(read_slot)
}

/// The intact slot with the highest sequence number.
fn newest(content: &[u8]) -> Option<(u64, HardState)> {
    slots(content).max_by_key(|(number, _)| *number)
}

/// Whether the file's first slot is all zeros. The first write goes to the second slot, and the first slot is filled
/// right after that is synced. So zeros mean that the first write never completed.
fn first_write_torn(content: &[u8]) -> bool {
    content.iter().take(SLOT_DISTANCE as usize).all(|&byte| byte == 0)
}

fn read_slot(content: &[u8]) -> Option<(u64, HardState)> {
    let (slot, _) = content.split_at_checked(SLOT_BYTES)?;
    let (mut body, mut crc) = slot.split_at_checked(SLOT_BYTES - 4)?;
    if crc32fast::hash(body) != crc.get_u32() {
        return None;
    }
    let (magic, _) = body.split_at_checked(MAGIC.len())?;
    if magic != MAGIC {
        return None;
    }
    body.advance(MAGIC.len());
    let number = body.get_u64();
    let state = HardState { term: body.get_u64(), vote: body.get_u64(), commit: body.get_u64() };
    Some((number, state))
}
