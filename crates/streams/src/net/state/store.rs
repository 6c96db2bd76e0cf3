//! One store of one task: a table in memory, above sorted runs and a B-tree in the task's file.

use super::runs::{Entry, Runs};
use crate::StoreError;
use crate::core::ByteStore;
use crate::runtime::memtable::Memtable;
use redb::{Error, ReadOnlyTable, ReadTransaction, TableDefinition, WriteTransaction};
use std::ops::Range;

type Bytes = &'static [u8];

/// Scans may pass over so many tombstones before the store wants to be saved. A store that serves as a queue has many.
const SKIPS_MAX: u64 = 1_000_000;

/// Changes of this total size wait in sorted runs. The upper limit bounds the time of their move to the B-tree.
const RUNS_BYTES: Range<u64> = 256 << 10..256 << 20;

/// The entries in the B-tree.
struct Saved {
    table: ReadOnlyTable<Bytes, Bytes>,
    /// The new rows of a window store lie between the last two keys, because its progress comes last.
    before_last: Vec<u8>,
    last: Vec<u8>,
}

pub(super) struct Store {
    pub memtable: Memtable,
    runs: Runs,
    runs_bytes: Range<u64>,
    /// `None` if the B-tree has no entries.
    saved: Option<Saved>,
    expired_below: Vec<u8>,
    skips: u64,
    pub has_changes: bool,
    /// Whether a read of the file has failed.
    pub is_damaged: bool,
}

impl Store {
    pub fn new(memtable: Memtable) -> Self {
        Self {
            memtable,
            runs: Runs::default(),
            runs_bytes: RUNS_BYTES,
            saved: None,
            expired_below: Vec::new(),
            skips: 0,
            has_changes: false,
            is_damaged: false,
        }
    }

    pub fn wants_saving(&self) -> bool {
        self.skips > SKIPS_MAX
    }

    pub fn filter_bytes(&self) -> usize {
        self.runs.filter_bytes()
    }

    pub fn attach(
        &mut self,
        read: &ReadTransaction,
        name: &str,
        filter_bytes: usize,
    ) -> Result<(), Error> {
        self.runs = Runs::open(read, name, filter_bytes)?;
        let table = read.open_table(TableDefinition::<Bytes, Bytes>::new(name))?;
        let mut keys =
            table.range::<&[u8]>(..)?.rev().map(|entry| entry.map(|(key, _)| key.value().to_vec()));
        let last = keys.next().transpose()?;
        let before_last = keys.next().transpose()?.unwrap_or_default();
        self.saved = last.map(|last| Saved { table, before_last, last });
        Ok(())
    }

    /// Writes all changes. The caller commits them, and attaches the new table.
    pub fn save(
        &mut self,
        write: &WriteTransaction,
        name: &str,
        filter_bytes: usize,
    ) -> Result<(), Error> {
        let mut table = write.open_table(TableDefinition::<Bytes, Bytes>::new(name))?;
        let has_many_tombstones = self.wants_saving();
        (self.skips, self.has_changes) = (0, false);
        if let Some(saved) = self.saved.take() {
            for entry in saved.table.range(..&*self.expired_below)? {
                table.remove(entry?.0.value())?;
            }
        }
        let runs = std::mem::take(&mut self.runs);
        let bytes = runs.bytes() + self.memtable.bytes() as u64;
        // Operators scan the other stores, and each scan would have to search all runs.
        if let Memtable::Hashed(hashed) = &self.memtable
            && !has_many_tombstones
            && bytes >= self.runs_bytes.start
            && runs.bytes() < self.runs_bytes.end
        {
            runs.add(write, name, hashed, filter_bytes)?;
        } else {
            runs.scan(&[], self.memtable.unsaved(&[]), |(key, value)| {
                match value {
                    Some(value) => table.insert(key, value)?,
                    None => table.remove(key)?,
                };
                Ok(true)
            })?;
            runs.delete(write, name, 0)?;
        }
        self.memtable.mark_saved();
        Ok(())
    }

    /// The saved entries, unless it is certain that none has `from <= key <= to`.
    fn saved_within(&self, from: &[u8], to: Option<&[u8]>) -> Option<&ReadOnlyTable<Bytes, Bytes>> {
        let Saved { table, before_last, last } = self.saved.as_ref()?;
        let has_last = || from <= &**last && to.is_none_or(|to| to >= &**last);
        (from <= &**before_last || has_last()).then_some(table)
    }

    fn get_saved(&mut self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, StoreError> {
        let mut get = || -> Result<bool, Error> {
            if let Some(exists) = self.runs.get(key, value)? {
                return Ok(exists);
            }
            let found =
                self.saved_within(key, Some(key)).map_or(Ok(None), |table| table.get(key))?;
            Ok(found.map(|found| value.extend_from_slice(found.value())).is_some())
        };
        get().map_err(|cause| self.damaged(&cause))
    }

    /// The visitor must end the scan at `to`.
    fn merge(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        mut visit: impl FnMut(&[u8], Option<&[u8]>) -> bool,
    ) -> Result<(), Error> {
        let older = self.saved_within(from, to).map(|table| table.range(from..)).transpose()?;
        let mut older = older.map(Iterator::peekable);
        // Visits the B-tree up to a newer entry, or with `None` to its end.
        let mut visit_up_to = |new: Option<Entry<'_>>| -> Result<bool, Error> {
            let end = new.map(|it| it.0);
            while let Some(older) = &mut older
                && let Some(entry) = older.next_if(|it| {
                    it.as_ref().ok().zip(end).is_none_or(|(it, end)| it.0.value() <= end)
                })
            {
                let (key, value) = entry?;
                if end != Some(key.value()) && !visit(key.value(), Some(value.value())) {
                    return Ok(false);
                }
            }
            Ok(new.is_some_and(|(key, value)| visit(key, value)))
        };
        if self.runs.scan(from, self.memtable.unsaved(from), |new| visit_up_to(Some(new)))? {
            visit_up_to(None)?;
        }
        Ok(())
    }

    fn damaged(&mut self, cause: &Error) -> StoreError {
        self.is_damaged = true;
        StoreError::new(format!("the state file cannot be read: {cause}"))
    }
}

impl ByteStore for Store {
    fn get(&mut self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, StoreError> {
        if let Some(found) = self.memtable.get(key) {
            value.extend_from_slice(found.unwrap_or_default());
            return Ok(found.is_some());
        }
        let start = value.len();
        if !self.get_saved(key, value)? {
            return Ok(false);
        }
        if let Memtable::Hashed(hashed) = &mut self.memtable {
            hashed.cache(key, value.get(start..).unwrap_or_default())?;
        }
        Ok(true)
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        self.has_changes = true;
        if value.is_none() && !self.get_saved(key, &mut Vec::new())? {
            self.memtable.remove(key);
            return Ok(());
        }
        self.memtable.put(key, value)
    }

    fn scan(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        let mut skips = 0;
        let outcome = self.merge(from, to, |key, value| {
            skips += u64::from(value.is_none());
            to.is_none_or(|to| key < to) && value.is_none_or(|value| visit(key, value))
        });
        self.skips += skips;
        outcome.map_err(|cause| self.damaged(&cause))
    }

    fn expire(&mut self, below: &[u8]) -> Result<(), StoreError> {
        self.memtable.expire(below);
        below.clone_into(&mut self.expired_below);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::MemoryStore;
    use crate::runtime::hashed::Hashed;
    use headwater_types::SplitMix64;
    use redb::{Database, ReadableDatabase};

    fn save(store: &mut Store, file: &Database) {
        let write = file.begin_write().unwrap();
        store.save(&write, "store", 100).unwrap();
        write.commit().unwrap();
        store.attach(&file.begin_read().unwrap(), "store", 100).unwrap();
    }

    #[test]
    fn a_store_that_is_saved_and_evicted_reads_like_a_plain_map() {
        let hashed = || Memtable::Hashed(Hashed::new(1));
        for (memtable, runs_bytes, interval) in [
            (Memtable::ordered(), RUNS_BYTES, 400),
            (hashed(), RUNS_BYTES, 400),
            (hashed(), 0..50_000, 20),
        ] {
            let file = Database::builder()
                .create_with_backend(redb::backends::InMemoryBackend::new())
                .unwrap();
            let (mut store, mut plain, mut random) = (
                Store { runs_bytes, ..Store::new(memtable) },
                MemoryStore::default(),
                SplitMix64::new(7),
            );
            let mut bytes =
                |most: u64| vec![(random.draw() % 4) as u8; (random.draw() % most) as usize];
            for step in 1..3000 {
                let (key, value, from) = (bytes(40), bytes(900), bytes(40));
                let seen = [&mut store as &mut dyn ByteStore, &mut plain].map(|store| {
                    let (mut got, mut scanned) = (Vec::new(), Vec::new());
                    store.put(&key, (step % 3 > 0).then_some(&value)).unwrap();
                    let mut visit = |key: &[u8], value: &[u8]| {
                        scanned.push((key.to_vec(), value.to_vec()));
                        scanned.len() < 4
                    };
                    store.scan(&from, (key > from).then_some(&key), &mut visit).unwrap();
                    (store.get(&from, &mut got).unwrap(), got, scanned)
                });
                assert_eq!(seen[0], seen[1], "step {step}");
                if step % interval == 0 {
                    save(&mut store, &file);
                }
                if step % (2 * interval) == 0 {
                    store.memtable.clear();
                }
            }
        }
    }

    #[test]
    fn a_save_of_scattered_keys_does_not_rewrite_the_store() {
        let file = Database::builder()
            .create_with_backend(redb::backends::InMemoryBackend::new())
            .unwrap();
        let mut store = Store::new(Memtable::Hashed(Hashed::new(1)));
        let [first, second] = [1, 10].map(|step| {
            // An open reader keeps the replaced pages allocated.
            let _reader = file.begin_read().unwrap();
            for key in (0..10_000_u32).step_by(step) {
                store.put(&key.to_be_bytes(), Some(&[step as u8; 100])).unwrap();
            }
            save(&mut store, &file);
            file.begin_write().unwrap().stats().unwrap().allocated_pages()
        });
        assert!(first < 350 && second < first * 5 / 4, "{first} pages have become {second}");
    }

    #[test]
    fn a_save_deletes_expired_entries_and_all_ranges_find_the_others() {
        let file = Database::builder()
            .create_with_backend(redb::backends::InMemoryBackend::new())
            .unwrap();
        let mut store = Store::new(Memtable::ordered());
        [1, 2, 3, 6].iter().for_each(|key| store.put(&[*key], Some(&[])).unwrap());
        save(&mut store, &file);
        store.expire(&[2]).unwrap();
        save(&mut store, &file);
        store.put(&[4], Some(&[])).unwrap();
        let keys = [2, 3, 4, 6];
        for from in 0..8 {
            assert_eq!(store.get(&[from], &mut Vec::new()).unwrap(), keys.contains(&from));
            for to in from + 1..9 {
                let mut found = Vec::new();
                let mut visit = |key: &[u8], _: &[u8]| {
                    found.push(key[0]);
                    true
                };
                store.scan(&[from], Some(&[to]), &mut visit).unwrap();
                assert_eq!(found, Vec::from_iter((from..to).filter(|key| keys.contains(key))));
            }
        }
    }
}
