//! One store of one task: a table in memory above a table in the task's file.

use crate::StoreError;
use crate::core::ByteStore;
use crate::runtime::memtable::Memtable;
use redb::{ReadOnlyTable, StorageError, Table};

type Bytes = &'static [u8];

/// Scans may pass over so many tombstones before the store wants to be saved. A store that serves as a queue has many.
const SKIPS_MAX: u64 = 1_000_000;

/// The entries in the file.
struct Saved {
    table: ReadOnlyTable<Bytes, Bytes>,
    /// The new rows of a window store lie between the last two keys, because its progress comes last.
    before_last: Vec<u8>,
    last: Vec<u8>,
}

pub(super) struct Store {
    pub memtable: Memtable,
    /// `None` if the file has no entries.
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

    pub fn attach(&mut self, table: ReadOnlyTable<Bytes, Bytes>) -> Result<(), StorageError> {
        let mut keys =
            table.range::<&[u8]>(..)?.rev().map(|entry| entry.map(|(key, _)| key.value().to_vec()));
        let last = keys.next().transpose()?;
        let before_last = keys.next().transpose()?.unwrap_or_default();
        self.saved = last.map(|last| Saved { table, before_last, last });
        Ok(())
    }

    /// Writes all changes. The caller commits them, and attaches the new table.
    pub fn save(&mut self, table: &mut Table<'_, Bytes, Bytes>) -> Result<(), StorageError> {
        (self.skips, self.has_changes) = (0, false);
        if let Some(saved) = self.saved.take() {
            for entry in saved.table.range(..&*self.expired_below)? {
                table.remove(entry?.0.value())?;
            }
        }
        for (key, value) in self.memtable.unsaved(&[]) {
            match value {
                Some(value) => table.insert(key, value)?,
                None => table.remove(key)?,
            };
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

    fn get_saved(
        &mut self,
        key: &[u8],
    ) -> Result<Option<redb::AccessGuard<'static, Bytes>>, StoreError> {
        self.saved_within(key, Some(key))
            .map_or(Ok(None), |table| table.get(key))
            .map_err(|cause| self.damaged(&cause))
    }

    /// The visitor must end the scan at `to`.
    fn merge(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        mut visit: impl FnMut(&[u8], Option<&[u8]>) -> bool,
    ) -> Result<(), StorageError> {
        let mut newer = self.memtable.unsaved(from).peekable();
        if let Some(table) = self.saved_within(from, to) {
            for entry in table.range(from..)? {
                let ((key, value), mut is_replaced) = (entry?, false);
                while let Some((new_key, new_value)) =
                    newer.next_if(|(new_key, _)| *new_key <= key.value())
                {
                    is_replaced = new_key == key.value();
                    if !visit(new_key, new_value) {
                        return Ok(());
                    }
                }
                if !is_replaced && !visit(key.value(), Some(value.value())) {
                    return Ok(());
                }
            }
        }
        newer.all(|(key, value)| visit(key, value));
        Ok(())
    }

    fn damaged(&mut self, cause: &StorageError) -> StoreError {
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
        let Some(found) = self.get_saved(key)? else { return Ok(false) };
        value.extend_from_slice(found.value());
        if let Memtable::Hashed(hashed) = &mut self.memtable {
            hashed.cache(key, found.value())?;
        }
        Ok(true)
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        self.has_changes = true;
        if value.is_none() && self.get_saved(key)?.is_none() {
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
    use redb::{Database, ReadableDatabase, TableDefinition};

    fn save(store: &mut Store, file: &Database) {
        let (write, table) = (file.begin_write().unwrap(), TableDefinition::new("store"));
        store.save(&mut write.open_table(table).unwrap()).unwrap();
        write.commit().unwrap();
        store.attach(file.begin_read().unwrap().open_table(table).unwrap()).unwrap();
    }

    #[test]
    fn a_store_that_is_saved_and_evicted_reads_like_a_plain_map() {
        for memtable in [Memtable::ordered(), Memtable::Hashed(Hashed::new(1))] {
            let file = Database::builder()
                .create_with_backend(redb::backends::InMemoryBackend::new())
                .unwrap();
            let (mut store, mut plain, mut random) =
                (Store::new(memtable), MemoryStore::default(), SplitMix64::new(7));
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
                if step % 400 == 0 {
                    save(&mut store, &file);
                }
                if step % 800 == 0 {
                    store.memtable.clear();
                }
            }
        }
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
