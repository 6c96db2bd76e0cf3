//! A disk's content at one moment: the directory tree and the files' bytes.
//!
//! All data is copy-on-write, so that clones are cheap. Tests create millions of crash states.

use super::effect::{Entry, Fate, PendingEffect};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Component, Path};
use std::sync::{Arc, OnceLock};

/// The target of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Node {
    /// A directory, by id.
    Folder(u64),
    /// A file, by id.
    File(u64),
}

/// The root directory, which always exists.
pub(super) const ROOT: u64 = 0;
/// The unit that a disk writes atomically.
pub(super) const SECTOR_BYTES: usize = 512;

type Names = BTreeMap<Arc<str>, Node>;

/// The directory tree and the file contents.
#[derive(Clone, Debug, Default)]
pub(super) struct Image {
    dirs: BTreeMap<u64, Arc<Names>>,
    files: BTreeMap<u64, Arc<Content>>,
    /// The total length of all files.
    used_bytes: u64,
}

impl Image {
    /// The file or directory at a path.
    pub fn resolve(&self, path: &Path) -> Option<Node> {
        let mut at = Node::Folder(ROOT);
        for component in path.components() {
            let Component::Normal(name) = component else { continue };
            let Node::Folder(dir) = at else { return None };
            at = *self.dirs.get(&dir)?.get(&*name.to_string_lossy())?;
        }
        Some(at)
    }

    /// The directory at a path.
    pub fn dir(&self, path: &Path) -> Option<u64> {
        match self.resolve(path)? {
            Node::Folder(dir) => Some(dir),
            Node::File(_) => None,
        }
    }

    /// The directory entry for a path's last component, if the parent directory exists.
    pub fn entry(&self, path: &Path) -> Option<Entry> {
        let name = path.file_name()?.to_string_lossy();
        let dir = self.dir(path.parent()?)?;
        Some(Entry { folder: dir, name: Arc::from(name) })
    }

    /// The target of a directory entry.
    pub fn node(&self, at: &Entry) -> Option<Node> {
        self.dirs.get(&at.folder)?.get(&at.name).copied()
    }

    /// A directory's entries, sorted by name.
    pub fn children(&self, dir: u64) -> impl DoubleEndedIterator<Item = (&Arc<str>, Node)> {
        let names = self.dirs.get(&dir).map(|names| names.iter());
        names.into_iter().flatten().map(|(name, node)| (name, *node))
    }

    pub fn content(&self, file: u64) -> Option<&Content> {
        self.files.get(&file).map(|content| &**content)
    }

    pub fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    /// Drops the content of an unreachable file.
    pub fn remove_file(&mut self, file: u64) {
        if let Some(content) = self.files.remove(&file) {
            self.used_bytes = self.used_bytes.saturating_sub(content.length as u64);
        }
    }

    /// Keeps only the files and directories that `is_wanted` accepts.
    pub fn retain(&mut self, is_wanted: impl Fn(Node) -> bool) {
        self.dirs.retain(|dir, _| *dir == ROOT || is_wanted(Node::Folder(*dir)));
        self.files.retain(|file, _| is_wanted(Node::File(*file)));
        self.used_bytes = self.files.values().map(|content| content.length as u64).sum();
    }

    /// The number of stored files and directories, including unreachable ones.
    pub fn node_count(&self) -> usize {
        self.files.len() + self.dirs.len()
    }

    fn change_content(&mut self, file: u64, change: impl FnOnce(&mut Content)) {
        let content = Arc::make_mut(self.files.entry(file).or_default());
        self.used_bytes = self.used_bytes.saturating_sub(content.length as u64);
        change(content);
        self.used_bytes = self.used_bytes.saturating_add(content.length as u64);
    }

    fn names_mut(&mut self, dir: u64) -> &mut Names {
        Arc::make_mut(self.dirs.entry(dir).or_default())
    }

    /// Changes a byte range of a file, without extending it. `change` receives each byte's position.
    pub fn alter(&mut self, file: u64, range: Range<usize>, change: &dyn Fn(usize, &mut u8)) {
        if let Some(content) = self.files.get_mut(&file) {
            Arc::make_mut(content).alter(range, change);
        }
    }

    /// Applies all, part or none of a change to this image, as `fate` specifies.
    pub fn apply(&mut self, effect: &PendingEffect, fate: Fate) {
        match (effect, fate) {
            (_, Fate::Lost) => {}
            (PendingEffect::Write { file, position, bytes }, fate) => {
                self.change_content(*file, |content| match fate {
                    Fate::Cut(kept) => {
                        content.write(*position, bytes.get(..kept).unwrap_or(bytes));
                    }
                    Fate::Sectors(kept) => content.write_sectors(*position, bytes, kept),
                    Fate::Kept | Fate::Lost => content.write(*position, bytes),
                });
            }
            (_, Fate::Cut(_) | Fate::Sectors(_)) => {}
            (PendingEffect::SetLength { file, length }, Fate::Kept) => {
                self.change_content(*file, |content| content.set_length(*length));
            }
            (PendingEffect::Link { at, node, .. }, Fate::Kept) => {
                self.names_mut(at.folder).insert(Arc::clone(&at.name), *node);
            }
            (PendingEffect::Rename { source, target, node, .. }, Fate::Kept) => {
                self.names_mut(source.folder).remove(&source.name);
                self.names_mut(target.folder).insert(Arc::clone(&target.name), *node);
            }
            (PendingEffect::Unlink { at, .. }, Fate::Kept) => {
                self.names_mut(at.folder).remove(&at.name);
            }
        }
    }

    /// A hash of all names and contents.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint_of(ROOT)
    }

    fn fingerprint_of(&self, dir: u64) -> u64 {
        let mut mixed = 1;
        for (name, node) in self.children(dir) {
            let below = match node {
                Node::Folder(dir) => self.fingerprint_of(dir),
                Node::File(file) => self.content(file).map_or(0, Content::fingerprint),
            };
            mixed = mix(mixed ^ hash(name.as_bytes()), below);
        }
        mixed
    }
}

const CHUNK_BYTES: usize = 4096;

/// The bytes of a file. All chunk bytes beyond its length are zero.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    length: usize,
    /// `None` is a chunk of zeros.
    chunks: Vec<Option<Arc<Chunk>>>,
}

#[derive(Debug)]
struct Chunk {
    bytes: [u8; CHUNK_BYTES],
    hash: OnceLock<u64>,
}

impl Clone for Chunk {
    fn clone(&self) -> Self {
        // Reset the hash, because a chunk is cloned only to be changed.
        Self { bytes: self.bytes, hash: OnceLock::new() }
    }
}

impl Content {
    pub fn length(&self) -> usize {
        self.length
    }

    /// Reads from a position, and returns the number of bytes read.
    pub fn read(&self, into: &mut [u8], position: usize) -> usize {
        let wanted = into.len().min(self.length.saturating_sub(position));
        let mut done = 0;
        while done < wanted {
            let (chunk, skip) = chunk_position(position + done);
            let end = (skip + (wanted - done)).min(CHUNK_BYTES);
            let Some(target) = into.get_mut(done..done + (end - skip)) else { break };
            match self.chunks.get(chunk).and_then(Option::as_ref) {
                Some(chunk) => {
                    target.copy_from_slice(chunk.bytes.get(skip..end).unwrap_or_default());
                }
                None => target.fill(0),
            }
            done += end - skip;
        }
        done
    }

    fn write(&mut self, position: usize, bytes: &[u8]) {
        self.extend(position.saturating_add(bytes.len()));
        self.overwrite(position, bytes);
    }

    /// Extends the file as for the whole write, but writes only the sectors whose bits are set in `kept`.
    fn write_sectors(&mut self, position: usize, bytes: &[u8], kept: u64) {
        self.extend(position.saturating_add(bytes.len()));
        let mut at = position;
        let mut rest = bytes;
        let mut sector = 0u32;
        while !rest.is_empty() {
            let size = (SECTOR_BYTES - at % SECTOR_BYTES).min(rest.len());
            let (piece, behind) = rest.split_at(size);
            if kept >> sector.min(u64::BITS - 1) & 1 == 1 {
                self.overwrite(at, piece);
            }
            rest = behind;
            at += size;
            sector += 1;
        }
    }

    fn alter(&mut self, range: Range<usize>, change: &dyn Fn(usize, &mut u8)) {
        for at in range.start..range.end.min(self.length) {
            let (chunk, skip) = chunk_position(at);
            if let Some(byte) = self.chunk_mut(chunk).get_mut(skip) {
                change(at, byte);
            }
        }
    }

    fn overwrite(&mut self, position: usize, bytes: &[u8]) {
        let mut at = position;
        let mut rest = bytes;
        while !rest.is_empty() {
            let (chunk, skip) = chunk_position(at);
            let size = (CHUNK_BYTES - skip).min(rest.len());
            let (piece, behind) = rest.split_at(size);
            if let Some(target) = self.chunk_mut(chunk).get_mut(skip..skip + size) {
                target.copy_from_slice(piece);
            }
            rest = behind;
            at += size;
        }
    }

    fn extend(&mut self, length: usize) {
        self.length = self.length.max(length);
        let chunks = self.length.div_ceil(CHUNK_BYTES);
        if self.chunks.len() < chunks {
            self.chunks.resize(chunks, None);
        }
    }

    fn set_length(&mut self, length: usize) {
        if length < self.length {
            self.chunks.truncate(length.div_ceil(CHUNK_BYTES));
            let (chunk, skip) = chunk_position(length);
            if skip > 0 && self.chunks.get(chunk).is_some_and(Option::is_some) {
                self.chunk_mut(chunk).iter_mut().skip(skip).for_each(|byte| *byte = 0);
            }
            self.length = length;
        } else {
            self.extend(length);
        }
    }

    fn chunk_mut(&mut self, chunk: usize) -> &mut [u8] {
        let Some(slot) = self.chunks.get_mut(chunk) else { return &mut [] };
        let zeros = || Arc::new(Chunk { bytes: [0; CHUNK_BYTES], hash: OnceLock::new() });
        let chunk = Arc::make_mut(slot.get_or_insert_with(zeros));
        chunk.hash = OnceLock::new();
        &mut chunk.bytes
    }

    fn fingerprint(&self) -> u64 {
        let mut mixed = self.length as u64;
        let mut left = self.length;
        for chunk in &self.chunks {
            let size = left.min(CHUNK_BYTES);
            left -= size;
            let of_chunk = chunk.as_ref().map_or(0, |chunk| {
                // Ignore trailing zeros, so that the hash does not depend on whether they are stored.
                *chunk.hash.get_or_init(|| hash(trim(&chunk.bytes)))
            });
            mixed = mix(mixed, of_chunk);
        }
        mixed
    }
}

fn chunk_position(position: usize) -> (usize, usize) {
    (position / CHUNK_BYTES, position % CHUNK_BYTES)
}

/// Strips trailing zeros.
fn trim(bytes: &[u8]) -> &[u8] {
    let zeros = bytes.as_rchunks::<16>().1.iter().rev().take_while(|word| **word == [0; 16]);
    let (bytes, _) = bytes.split_at(bytes.len() - 16 * zeros.count());
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    bytes.get(..end).unwrap_or(bytes)
}

fn mix(a: u64, b: u64) -> u64 {
    let product = u128::from(a ^ 0x9e37_79b9_7f4a_7c15) * u128::from(b ^ 0xe703_7ed1_a0b4_28db);
    (product >> 64) as u64 ^ product as u64 ^ a.rotate_left(17)
}

fn hash(bytes: &[u8]) -> u64 {
    if bytes.is_empty() {
        return 0;
    }
    let (words, rest) = bytes.as_chunks::<8>();
    let mut last = [0; 8];
    for (target, byte) in last.iter_mut().zip(rest) {
        *target = *byte;
    }
    let mixed =
        words.iter().fold(bytes.len() as u64, |mixed, word| mix(mixed, u64::from_le_bytes(*word)));
    mix(mixed, u64::from_le_bytes(last))
}
