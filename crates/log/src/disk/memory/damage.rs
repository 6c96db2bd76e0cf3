//! Injects corruption: bytes change although no program wrote to them.
//!
//! Corruption hits all copies of the bytes at once: the durable state, the readable state and the pending writes. So it
//! appears after every crash, a sync does not repair it, and it causes no extra loss in a crash. A trace
//! ([`MemoryDisk::record`]) does not include it.

use super::MemoryDisk;
use super::effect::PendingEffect;
use super::image::{Node, ROOT, SECTOR_BYTES};
use super::plan::Misdirect;
use super::state::State;
use bytes::Bytes;
use std::ops::Range;
use std::path::{Path, PathBuf};

impl MemoryDisk {
    /// Every file and its length in bytes, in the order of paths.
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let mut found = Vec::new();
        self.state.lock().files_below(ROOT, Path::new("/"), &mut found);
        found
    }

    /// Flips a bit of a file, counted from the lowest bit of its first byte. Returns false if there is no such bit.
    pub fn flip_bit(&self, path: &Path, bit: u64) -> bool {
        let mut state = self.state.lock();
        let Some(Node::File(file)) = state.current.resolve(path) else { return false };
        let Ok(position) = usize::try_from(bit / 8) else { return false };
        if position >= state.length(file) {
            return false;
        }
        state.damage(file, position..position + 1, &|_, byte| *byte ^= 1 << (bit % 8));
        true
    }
}

impl State {
    fn files_below(&self, dir: u64, path: &Path, found: &mut Vec<(PathBuf, u64)>) {
        for (name, node) in self.current.children(dir) {
            let path = path.join(&**name);
            match node {
                Node::Folder(dir) => self.files_below(dir, &path, found),
                Node::File(file) => found.push((path, self.length(file) as u64)),
            }
        }
    }

    /// Applies a misdirected write, see [`Misdirect`].
    pub(super) fn misdirect(
        &mut self,
        file: u64,
        position: usize,
        bytes: &[u8],
        misdirect: &Misdirect,
    ) {
        let length = position.saturating_add(bytes.len());
        if length > self.length(file) {
            self.change(PendingEffect::SetLength { file, length });
        }
        let hit = match &misdirect.file {
            None => file,
            Some(path) => match self.current.resolve(path) {
                Some(Node::File(hit)) => hit,
                Some(Node::Folder(_)) | None => return,
            },
        };
        let Ok(sector) = usize::try_from(misdirect.sector) else { return };
        let from = sector.saturating_mul(SECTOR_BYTES);
        self.damage(hit, from..from.saturating_add(bytes.len()), &|at, byte| {
            *byte = bytes.get(at - from).copied().unwrap_or(*byte);
        });
    }

    /// Changes a byte range in a file's current content, its durable content and its pending writes, without extending
    /// the file. `change` receives each byte and its position.
    fn damage(&mut self, file: u64, range: Range<usize>, change: &dyn Fn(usize, &mut u8)) {
        self.current.alter(file, range.clone(), change);
        self.durable.alter(file, range.clone(), change);
        for effect in self.pending.of_file_mut(file) {
            if let PendingEffect::Write { position, bytes, .. } = effect {
                alter_bytes(bytes, *position, &range, change);
            }
        }
    }
}

fn alter_bytes(
    bytes: &mut Bytes,
    position: usize,
    range: &Range<usize>,
    change: &dyn Fn(usize, &mut u8),
) {
    let behind = position.saturating_add(bytes.len());
    let (from, to) = (range.start.max(position), range.end.min(behind));
    if from >= to {
        return;
    }
    let mut altered = bytes.to_vec();
    let part = altered.get_mut(from - position..to - position).unwrap_or_default();
    part.iter_mut().zip(from..).for_each(|(byte, at)| change(at, byte));
    *bytes = Bytes::from(altered);
}
