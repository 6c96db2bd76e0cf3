//! One sorted run. It never changes after it is written.
//!
//! A run is a sequence of blocks in the run file, and a block is a sequence of keys and values with their lengths. Data blocks
//! have the entries. An index block points to data blocks, and the root to index blocks. The key of a pointer is the end of its
//! block: it is larger than all keys of that block, and not larger than any later one. The root stays in memory, and so do the filter
//! and the index blocks if there is room.
//!
//! A table in the state file points to the root and the Bloom filter. Each pointer has the checksum of its block, so a read
//! finds both damage and a run file that belongs to another state file.

use super::run_file::{EXTENT_BYTES, FreeSpace, RunFile};
use crate::data::put_sized;
use crate::runtime::bloom::{Bloom, KeyHash};
use redb::{Error, ReadTransaction, TableDefinition, TableError, WriteTransaction};
use std::borrow::Cow;
use std::sync::Arc;
use twox_hash::XxHash3_64;

type Bytes = &'static [u8];

/// By the id of a run: the start of its shard, its [`Size`], its root, its filter and its extents. A newer run has a larger id.
type RunTable<'a> = TableDefinition<'a, u64, (Bytes, [u64; 3], Bytes, Bytes, Bytes)>;

/// A key with its value, or with `None` for a tombstone.
pub(super) type Entry<'a> = (&'a [u8], Option<&'a [u8]>);

/// Only a data block with one entry may be larger.
const DATA_BLOCK_BYTES: usize = 2 << 10;
const INDEX_BLOCK_ENTRIES: usize = 64;

pub(super) struct Run {
    pub id: u64,
    pub size: Size,
    pub extents: Vec<u32>,
    /// It is empty until it is loaded.
    pub filter: Bloom,
    filter_block: Pointer,
    root: Vec<(Box<[u8]>, Pointer)>,
    /// It is empty until it is loaded.
    index_blocks: Vec<Vec<u8>>,
    file: Arc<RunFile>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub bytes: u64,
    /// Includes the tombstones.
    pub keys: u64,
    pub tombstones: u64,
}

impl Size {
    pub fn with(self, entry: Entry<'_>) -> Self {
        Self {
            bytes: self.bytes + bytes_of(entry) as u64,
            keys: self.keys + 1,
            tombstones: self.tombstones + u64::from(entry.1.is_none()),
        }
    }
}

impl Run {
    /// The runs of a store from the oldest, each with the start of its shard.
    pub fn open_all(
        read: &ReadTransaction,
        file: &Arc<RunFile>,
        store: &str,
    ) -> Result<Vec<(Vec<u8>, Self)>, Error> {
        let table = match read.open_table(RunTable::new(&table_name(store))) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
            table => table?,
        };
        let mut runs = Vec::new();
        for row in table.range::<u64>(..)? {
            let (id, row) = row?;
            let (start, [bytes, keys, tombstones], root, filter, extents) = row.value();
            let mut run = Self {
                id: id.value(),
                size: Size { bytes, keys, tombstones },
                extents: extents.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect(),
                filter: Bloom::default(),
                filter_block: Pointer::decode(filter)?,
                root: Vec::new(),
                index_blocks: Vec::new(),
                file: Arc::clone(file),
            };
            let mut root = Block::new(run.read(Pointer::decode(root)?)?);
            while let Some((end, pointer)) = root.next() {
                run.root.push((end.into(), Pointer::decode(pointer.unwrap_or_default())?));
            }
            runs.push((start.to_vec(), run));
        }
        Ok(runs)
    }

    pub fn filter_bytes(&self) -> usize {
        self.filter_block.length as usize
    }

    pub fn load_filter(&mut self) -> Result<(), Error> {
        self.filter = Bloom(self.read(self.filter_block)?);
        Ok(())
    }

    pub fn index_bytes(&self) -> usize {
        self.root.iter().map(|(_, pointer)| pointer.length as usize).sum()
    }

    pub fn load_index(&mut self) -> Result<(), Error> {
        let blocks = self.root.iter().map(|(_, pointer)| self.read(*pointer));
        self.index_blocks = blocks.collect::<Result<_, _>>()?;
        Ok(())
    }

    /// The memory that the run needs without its filter and its index blocks.
    pub fn root_bytes(&self) -> usize {
        let ends: usize = self.root.iter().map(|(end, _)| end.len()).sum();
        size_of_val(&*self.extents) + size_of_val(&*self.root) + ends
    }

    /// The run stays readable until the next save.
    pub fn delete(&self, write: &WriteTransaction, store: &str) -> Result<(), Error> {
        write.open_table(RunTable::new(&table_name(store)))?.remove(self.id)?;
        Ok(())
    }

    /// The position of the first entry from this key on.
    pub fn seek(&self, key: &[u8]) -> Result<Cursor<'_>, Error> {
        let root = self.root.partition_point(|(end, _)| **end <= *key);
        let mut cursor =
            Cursor { run: self, root, index: Block::default(), data: Block::default() };
        cursor.next_index_block()?;
        cursor.index.skip_while(|end| end <= key);
        cursor.skip_while(|other| other < key)?;
        Ok(cursor)
    }

    fn read(&self, pointer: Pointer) -> Result<Vec<u8>, Error> {
        let mut bytes = vec![0; pointer.length as usize];
        self.file.read(&self.extents, pointer.offset, &mut bytes)?;
        if checksum(&bytes) != pointer.checksum {
            return Err(Error::Corrupted("a block of the run file has a wrong checksum".into()));
        }
        Ok(bytes)
    }
}

/// A position in a run.
pub(super) struct Cursor<'a> {
    run: &'a Run,
    /// `root` and `index` stand at the pointers to the next blocks.
    root: usize,
    index: Block<'a>,
    data: Block<'a>,
}

impl Cursor<'_> {
    /// `None` at the end.
    pub fn entry(&self) -> Option<Entry<'_>> {
        entry_at(&self.data.bytes, self.data.offset)
    }

    pub fn skip_while(&mut self, is_passed: impl Fn(&[u8]) -> bool) -> Result<(), Error> {
        while !self.data.skip_while(&is_passed) {
            if let Some((_, pointer)) = self.index.next() {
                let pointer = Pointer::decode(pointer.unwrap_or_default())?;
                self.data = Block::new(self.run.read(pointer)?);
            } else if !self.next_index_block()? {
                break;
            }
        }
        Ok(())
    }

    fn next_index_block(&mut self) -> Result<bool, Error> {
        let Some((_, pointer)) = self.run.root.get(self.root) else { return Ok(false) };
        self.index = match self.run.index_blocks.get(self.root) {
            Some(bytes) => Block::new(bytes),
            None => Block::new(self.run.read(*pointer)?),
        };
        self.root += 1;
        Ok(true)
    }
}

/// Writes runs of one store, one after another.
pub(super) struct Writer<'a, 'f> {
    write: &'a WriteTransaction,
    space: &'a mut FreeSpace<'f>,
    store: &'a str,
    id: u64,
    run: Draft,
}

#[derive(Default)]
struct Draft {
    shard_start: Vec<u8>,
    size: Size,
    hashes: Vec<KeyHash>,
    last_key: Vec<u8>,
    data: Vec<u8>,
    index: Vec<u8>,
    root: Vec<u8>,
    data_blocks_count: usize,
    output: Output,
}

/// The blocks of a run so far.
#[derive(Default)]
struct Output {
    extents: Vec<u32>,
    /// Less than an extent.
    unwritten: Vec<u8>,
}

impl<'a, 'f> Writer<'a, 'f> {
    pub fn new(
        write: &'a WriteTransaction,
        space: &'a mut FreeSpace<'f>,
        store: &'a str,
        first_id: u64,
    ) -> Self {
        Self { write, space, store, id: first_id, run: Draft::default() }
    }

    /// Keys must ascend. Only the first entry of a run decides its shard.
    pub fn push(&mut self, shard_start: &[u8], entry: Entry<'_>) -> Result<(), Error> {
        let (run, (key, _)) = (&mut self.run, entry);
        if run.size.keys == 0 {
            shard_start.clone_into(&mut run.shard_start);
        } else if run.data.len() + bytes_of(entry) > DATA_BLOCK_BYTES {
            let shared = key.iter().zip(&run.last_key).take_while(|(new, old)| new == old).count();
            let end = key.get(..=shared).unwrap_or(key);
            run.finish_data_block(self.space, end)?;
            if run.data_blocks_count.is_multiple_of(INDEX_BLOCK_ENTRIES) {
                run.finish_index_block(self.space, end)?;
            }
        }
        put_entry(&mut run.data, entry);
        key.clone_into(&mut run.last_key);
        run.hashes.push(KeyHash::of(key));
        run.size = run.size.with(entry);
        Ok(())
    }

    /// Adds an entry to the only run of a new shard, and ends that shard at `shard_bytes`.
    ///
    /// It drops a tombstone, because the shard has no older entry to hide.
    pub fn push_to_new_shard(&mut self, entry: Entry<'_>, shard_bytes: u64) -> Result<(), Error> {
        if entry.1.is_some() {
            self.push(entry.0, entry)?;
        }
        if self.run.size.bytes >= shard_bytes { self.finish_run() } else { Ok(()) }
    }

    /// A run without entries leaves no trace.
    pub fn finish_run(&mut self) -> Result<(), Error> {
        let mut run = std::mem::take(&mut self.run);
        let Size { bytes, keys, tombstones } = run.size;
        if keys == 0 {
            return Ok(());
        }
        let end = [run.last_key.as_slice(), &[0]].concat();
        run.finish_data_block(self.space, &end)?;
        run.finish_index_block(self.space, &end)?;
        let root = run.output.append(self.space, &run.root)?.encode();
        let filter = run.output.append(self.space, &Bloom::new(&run.hashes).0)?.encode();
        let Output { mut extents, unwritten } = run.output;
        if !unwritten.is_empty() {
            extents.push(self.space.write(&unwritten)?);
        }
        let extents = Vec::from_iter(extents.into_iter().flat_map(u32::to_be_bytes));
        let size = [bytes, keys, tombstones];
        let row = (&*run.shard_start, size, root.as_slice(), filter.as_slice(), &*extents);
        self.write.open_table(RunTable::new(&table_name(self.store)))?.insert(self.id, row)?;
        self.id += 1;
        Ok(())
    }
}

impl Draft {
    fn finish_data_block(&mut self, space: &mut FreeSpace<'_>, end: &[u8]) -> Result<(), Error> {
        let pointer = self.output.append(space, &self.data)?;
        put_entry(&mut self.index, (end, Some(&pointer.encode())));
        self.data.clear();
        self.data_blocks_count += 1;
        Ok(())
    }

    fn finish_index_block(&mut self, space: &mut FreeSpace<'_>, end: &[u8]) -> Result<(), Error> {
        let pointer = self.output.append(space, &self.index)?;
        put_entry(&mut self.root, (end, Some(&pointer.encode())));
        self.index.clear();
        Ok(())
    }
}

impl Output {
    fn append(&mut self, space: &mut FreeSpace<'_>, block: &[u8]) -> Result<Pointer, Error> {
        let offset = self.extents.len() as u64 * EXTENT_BYTES as u64 + self.unwritten.len() as u64;
        let length = u32::try_from(block.len()).map_err(|_| Error::ValueTooLarge(block.len()))?;
        let mut rest = block;
        while let Some(part) = rest.split_off(..EXTENT_BYTES - self.unwritten.len()) {
            self.unwritten.extend_from_slice(part);
            self.extents.push(space.write(&self.unwritten)?);
            self.unwritten.clear();
        }
        self.unwritten.extend_from_slice(rest);
        Ok(Pointer { offset, length, checksum: checksum(block) })
    }
}

/// A block, and a position in it.
#[derive(Default)]
struct Block<'a> {
    bytes: Cow<'a, [u8]>,
    offset: usize,
}

impl<'a> Block<'a> {
    fn new(bytes: impl Into<Cow<'a, [u8]>>) -> Self {
        Self { bytes: bytes.into(), offset: 0 }
    }

    fn next(&mut self) -> Option<Entry<'_>> {
        entry_at(&self.bytes, self.offset).inspect(|entry| self.offset += bytes_of(*entry))
    }

    /// Returns false at the block's end.
    fn skip_while(&mut self, is_passed: impl Fn(&[u8]) -> bool) -> bool {
        while let Some(entry) = entry_at(&self.bytes, self.offset) {
            if !is_passed(entry.0) {
                return true;
            }
            self.offset += bytes_of(entry);
        }
        false
    }
}

/// The place of a block in its run.
#[derive(Clone, Copy)]
struct Pointer {
    offset: u64,
    length: u32,
    checksum: u32,
}

impl Pointer {
    fn encode(self) -> [u8; 16] {
        let [length, checksum] = [self.length, self.checksum].map(u128::from);
        (u128::from(self.offset) << 64 | length << 32 | checksum).to_be_bytes()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let bits = bytes.try_into().map(u128::from_be_bytes);
        let bits = bits.map_err(|_| Error::Corrupted("a pointer of a run is malformed".into()))?;
        Ok(Self { offset: (bits >> 64) as u64, length: (bits >> 32) as u32, checksum: bits as u32 })
    }
}

fn checksum(block: &[u8]) -> u32 {
    XxHash3_64::oneshot(block) as u32
}

fn put_entry(block: &mut Vec<u8>, (key, value): Entry<'_>) {
    put_sized(block, Some(key));
    put_sized(block, value);
}

#[inline]
fn entry_at(block: &[u8], offset: usize) -> Option<Entry<'_>> {
    let (length, rest) = block.get(offset..)?.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    let (length, rest) = rest.split_first_chunk()?;
    match usize::try_from(i32::from_be_bytes(*length)) {
        Ok(length) => Some((key, Some(rest.get(..length)?))),
        Err(_) => Some((key, None)),
    }
}

fn bytes_of((key, value): Entry<'_>) -> usize {
    2 * size_of::<i32>() + key.len() + value.map_or(0, <[u8]>::len)
}

fn table_name(store: &str) -> String {
    format!("/runs/{store}")
}
