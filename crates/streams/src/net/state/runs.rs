//! Sorted runs between a store's memory and its B-tree, as in a log-structured merge tree.
//!
//! A B-tree copies each page that a save touches, so scattered keys would rewrite the whole store each time.
//! A run is a table of blocks, each under its last key. A block is a sequence of keys and values with their lengths.

use crate::data::{Reader, put_sized};
use crate::runtime::bloom::Bloom;
use crate::runtime::hashed::Hashed;
use redb::{Error, ReadOnlyTable, ReadTransaction, TableDefinition, TableError, WriteTransaction};

type Bytes = &'static [u8];

/// A key with its value, or with `None` for a tombstone.
pub(super) type Entry<'a> = (&'a [u8], Option<&'a [u8]>);

/// For each run from the oldest: its bytes, its keys and its filter.
type Index<'a> = TableDefinition<'a, u32, (u64, u64, Bytes)>;

/// A block and its key fill one of redb's pages.
const BLOCK_BYTES: usize = 4_050;

/// A run is merged into the next one unless it is so many times larger.
const SIZE_RATIO: u64 = 2;

struct Run {
    blocks: ReadOnlyTable<Bytes, Bytes>,
    bytes: u64,
    keys: u64,
    filter: Bloom,
}

/// The oldest run comes first.
#[derive(Default)]
pub(super) struct Runs(Vec<Run>);

impl Runs {
    /// Loads the filters of the newest runs, up to `filter_bytes` in all.
    pub fn open(
        read: &ReadTransaction,
        store: &str,
        mut filter_bytes: usize,
    ) -> Result<Self, Error> {
        let index = match read.open_table(Index::new(&index_name(store))) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(Self::default()),
            index => index?,
        };
        let mut runs = Vec::new();
        for entry in index.range::<u32>(..)?.rev() {
            let (number, facts) = entry?;
            let (bytes, keys, filter) = facts.value();
            let filter = if filter.len() <= filter_bytes { filter.to_vec() } else { Vec::new() };
            filter_bytes -= filter.len();
            let blocks = read.open_table(TableDefinition::new(&run_name(store, number.value())))?;
            runs.insert(0, Run { blocks, bytes, keys, filter: Bloom(filter) });
        }
        Ok(Self(runs))
    }

    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|run| run.bytes).sum()
    }

    pub fn filter_bytes(&self) -> usize {
        self.0.iter().map(|run| run.filter.0.len()).sum()
    }

    /// Appends the newest value. Gives `Some(false)` for a tombstone, and `None` if no run has the key.
    pub fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<Option<bool>, Error> {
        for run in self.0.iter().rev().filter(|run| run.filter.may_contain(key)) {
            if let Some((_, found)) = Cursor::at(run, key)?.entry().filter(|it| it.0 == key) {
                value.extend_from_slice(found.unwrap_or_default());
                return Ok(Some(found.is_some()));
            }
        }
        Ok(None)
    }

    /// Visits the newest entry of each key from `from` on. Returns false if the visitor has ended the scan.
    pub fn scan<'a>(
        &self,
        from: &[u8],
        newer: impl Iterator<Item = Entry<'a>>,
        mut visit: impl FnMut(Entry<'_>) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        let cursors = self.0.iter().rev().map(|run| Cursor::at(run, from));
        let mut cursors = cursors.collect::<Result<Vec<_>, _>>()?;
        let (mut newer, mut key) = (newer.peekable(), Vec::new());
        loop {
            let saved = cursors.iter().filter_map(Cursor::entry).min_by_key(|it| it.0);
            let new = newer.next_if(|new| saved.is_none_or(|saved| new.0 <= saved.0));
            let Some(entry) = new.or(saved) else { return Ok(true) };
            if !visit(entry)? {
                return Ok(false);
            }
            if saved.is_some_and(|saved| saved.0 == entry.0) {
                entry.0.clone_into(&mut key);
                for cursor in &mut cursors {
                    cursor.skip_while(|other| *other == *key)?;
                }
            }
        }
    }

    /// Writes the unsaved entries as a new run, merged with the runs that are not much larger.
    pub fn add(
        mut self,
        write: &WriteTransaction,
        store: &str,
        memtable: &Hashed,
        filter_bytes_max: usize,
    ) -> Result<(), Error> {
        let (mut bytes, mut keys) = memtable
            .unsaved_unsorted()
            .fold((0, 0), |(bytes, keys), it| (bytes + size(&it) as u64, keys + 1));
        if keys == 0 {
            return Ok(());
        }
        let mut merged = Self::default();
        while let Some(run) = self.0.pop_if(|run| run.bytes < bytes * SIZE_RATIO) {
            (bytes, keys) = (bytes + run.bytes, keys + run.keys);
            merged.0.insert(0, run);
        }
        let number = self.0.len() as u32;
        merged.delete(write, store, number)?;
        let name = run_name(store, number);
        let mut blocks = write.open_table(TableDefinition::<Bytes, Bytes>::new(&name))?;
        let mut filter = Bloom(vec![0; filter_bytes_max.min(keys as usize)]);
        let (mut block, mut last, mut bytes, mut keys) = (Vec::new(), Vec::new(), 0, 0);
        merged.scan(&[], memtable.unsaved(), |entry @ (key, value)| {
            if !block.is_empty() && block.len() + size(&entry) + key.len() > BLOCK_BYTES {
                blocks.insert(last.as_slice(), block.as_slice())?;
                block.clear();
            }
            put_sized(&mut block, Some(key));
            put_sized(&mut block, value);
            key.clone_into(&mut last);
            filter.insert(key);
            (bytes, keys) = (bytes + size(&entry) as u64, keys + 1);
            Ok(true)
        })?;
        blocks.insert(last.as_slice(), block.as_slice())?;
        write
            .open_table(Index::new(&index_name(store)))?
            .insert(number, (bytes, keys, filter.0.as_slice()))?;
        Ok(())
    }

    /// Deletes these runs, whose numbers begin at `first`. They stay readable until they are dropped.
    pub fn delete(&self, write: &WriteTransaction, store: &str, first: u32) -> Result<(), Error> {
        for number in (first..).take(self.0.len()) {
            write.delete_table(TableDefinition::<Bytes, Bytes>::new(&run_name(store, number)))?;
            write.open_table(Index::new(&index_name(store)))?.remove(number)?;
        }
        Ok(())
    }
}

fn index_name(store: &str) -> String {
    format!("/runs/{store}")
}

fn run_name(store: &str, number: u32) -> String {
    format!("/runs/{store}/{number}")
}

fn size((key, value): &Entry<'_>) -> usize {
    2 * size_of::<i32>() + key.len() + value.map_or(0, <[u8]>::len)
}

/// A position in a run.
struct Cursor {
    blocks: redb::Range<'static, Bytes, Bytes>,
    /// `None` at the end.
    block: Option<redb::AccessGuard<'static, Bytes>>,
    offset: usize,
}

impl Cursor {
    fn at(run: &Run, key: &[u8]) -> Result<Self, Error> {
        let mut cursor = Self { blocks: run.blocks.range(key..)?, block: None, offset: 0 };
        cursor.next_block()?;
        cursor.skip_while(|other| other < key)?;
        Ok(cursor)
    }

    fn entry(&self) -> Option<Entry<'_>> {
        let mut reader = Reader(self.block.as_ref()?.value().get(self.offset..)?);
        Some((reader.sized().ok()??, reader.sized().ok()?))
    }

    fn skip_while(&mut self, is_passed: impl Fn(&[u8]) -> bool) -> Result<(), Error> {
        while let Some(bytes) = self.entry().filter(|it| is_passed(it.0)).as_ref().map(size) {
            self.offset += bytes;
            if self.block.as_ref().is_some_and(|block| self.offset == block.value().len()) {
                self.next_block()?;
            }
        }
        Ok(())
    }

    fn next_block(&mut self) -> Result<(), Error> {
        (self.block, self.offset) = (self.blocks.next().transpose()?.map(|it| it.1), 0);
        Ok(())
    }
}
