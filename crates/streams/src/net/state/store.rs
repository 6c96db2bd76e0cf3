//! One store of one task: a table in memory, above sorted runs or a B-tree in the task's files.
//!
//! A store that operators scan has a B-tree, because each scan would have to search all runs. The others begin with a B-tree too,
//! which is all that 0.1.1 had. Their first large save converts it to runs.

use super::run::Entry;
use super::run_file::{FreeSpace, RunFile};
use super::runs::{LIMITS, Limits, Runs};
use super::tree_filter::TreeFilter;
use crate::StoreError;
use crate::internal::ByteStore;
use crate::runtime::memtable::Memtable;
use redb::{Error, ReadOnlyTable, ReadTransaction, TableDefinition, TableError, WriteTransaction};
use std::sync::Arc;

type Bytes = &'static [u8];
type Tree<'a> = TableDefinition<'a, Bytes, Bytes>;

/// Scans may pass over so many tombstones before the store wants to be saved. A store that serves as a queue has many.
const SKIPS_MAX: u64 = 1_000_000;

/// A smaller memtable is not worth a run file.
const RUNS_BYTES_MIN: usize = 256 << 10;

/// The entries in the B-tree.
struct Saved {
    table: ReadOnlyTable<Bytes, Bytes>,
    /// The new rows of a window store lie between the last two keys, because its progress comes last.
    before_last: Vec<u8>,
    last: Vec<u8>,
}

pub(super) struct Store {
    pub memtable: Memtable,
    pub runs: Runs,
    runs_bytes_min: usize,
    limits: Limits,
    /// `None` if the B-tree has no entries.
    saved: Option<Saved>,
    filter: TreeFilter,
    expired_below: Vec<u8>,
    skips: u64,
    pub has_changes: bool,
    /// Whether a read of the files has failed.
    pub is_damaged: bool,
}

impl Store {
    pub fn new(memtable: Memtable) -> Self {
        Self {
            memtable,
            runs: Runs::default(),
            runs_bytes_min: RUNS_BYTES_MIN,
            limits: LIMITS,
            saved: None,
            filter: TreeFilter::default(),
            expired_below: Vec::new(),
            skips: 0,
            has_changes: false,
            is_damaged: false,
        }
    }

    pub fn wants_saving(&self) -> bool {
        self.skips > SKIPS_MAX
    }

    /// The memory of its Bloom filters and indexes.
    pub fn index_bytes(&self) -> usize {
        self.runs.memory_bytes + self.filter.bytes()
    }

    /// Call it after [`Store::attach`]. It takes the memory of the B-tree's filter out of `free_bytes`.
    pub fn refresh_filter(&mut self, free_bytes: &mut usize) -> Result<(), Error> {
        match &self.saved {
            Some(saved) => self.filter.refresh(&saved.table, *free_bytes)?,
            None => self.filter = TreeFilter::default(),
        }
        *free_bytes = free_bytes.saturating_sub(self.filter.bytes());
        Ok(())
    }

    /// Whether `get` can answer without a file.
    pub fn is_in_memory(&self, key: &[u8]) -> bool {
        self.memtable.get(key).is_some()
            || (self.runs.is_empty() && self.saved_within(key, Some(key)).is_none())
    }

    pub fn attach(
        &mut self,
        read: &ReadTransaction,
        run_file: &Arc<RunFile>,
        name: &str,
        index_bytes: usize,
    ) -> Result<(), Error> {
        self.runs = Runs::open(read, run_file, name, index_bytes)?;
        let table = match read.open_table(Tree::new(name)) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(()),
            table => table?,
        };
        let mut keys =
            table.range::<&[u8]>(..)?.rev().map(|entry| entry.map(|(key, _)| key.value().to_vec()));
        let last = keys.next().transpose()?;
        let before_last = keys.next().transpose()?.unwrap_or_default();
        self.saved = last.map(|last| Saved { table, before_last, last });
        Ok(())
    }

    /// Writes all changes. The caller syncs and commits them, and then attaches the store again.
    pub fn save(
        &mut self,
        write: &WriteTransaction,
        space: &mut FreeSpace<'_>,
        name: &str,
    ) -> Result<(), Error> {
        match &self.memtable {
            Memtable::Hashed(hashed)
                if !self.runs.is_empty() || hashed.bytes() >= self.runs_bytes_min =>
            {
                match self.saved {
                    Some(_) => self.convert_to_runs(write, space, name)?,
                    None => self.runs.add(write, space, name, hashed.unsaved(&[]), self.limits)?,
                }
            }
            _ => self.save_to_tree(write, name)?,
        }
        // An open reader would keep the replaced pages allocated.
        (self.runs, self.saved) = (Runs::default(), None);
        (self.skips, self.has_changes) = (0, false);
        self.memtable.mark_saved();
        Ok(())
    }

    fn save_to_tree(&mut self, write: &WriteTransaction, name: &str) -> Result<(), Error> {
        let mut table = write.open_table(Tree::new(name))?;
        if let Some(saved) = &self.saved {
            for entry in saved.table.range(..&*self.expired_below)? {
                table.remove(entry?.0.value())?;
            }
        }
        self.runs.scan(&[], self.memtable.unsaved(&[]), |(key, value)| {
            match value {
                Some(value) if table.insert(key, value)?.is_none() => self.filter.add(key),
                Some(_) => {}
                None => drop(table.remove(key)?),
            }
            Ok(true)
        })?;
        self.runs.delete(write, name)
    }

    fn convert_to_runs(
        &self,
        write: &WriteTransaction,
        space: &mut FreeSpace<'_>,
        name: &str,
    ) -> Result<(), Error> {
        tracing::info!(store = name, "converting the store to sorted runs");
        let mut writer = self.runs.writer(write, space, name);
        self.merge(&[], None, |entry| {
            writer.push_to_new_shard(entry, self.limits.shard_bytes).map(|()| true)
        })?;
        writer.finish_run()?;
        write.delete_table(Tree::new(name))?;
        self.runs.delete(write, name)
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
            let tree = self.saved_within(key, Some(key));
            let is_in_range = tree.is_some() || self.saved.is_none();
            let tree = tree.filter(|_| self.filter.may_contain(key));
            let found = tree.map_or(Ok(None), |table| table.get(key))?;
            if found.is_none() && is_in_range {
                self.filter.count_miss();
            }
            Ok(found.map(|found| value.extend_from_slice(found.value())).is_some())
        };
        get().map_err(|cause| self.damaged(&cause))
    }

    /// The visitor must end the scan at `to`.
    fn merge(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        mut visit: impl FnMut(Entry<'_>) -> Result<bool, Error>,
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
                if end != Some(key.value()) && !visit((key.value(), Some(value.value())))? {
                    return Ok(false);
                }
            }
            new.map_or(Ok(false), &mut visit)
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
        let outcome = self.merge(from, to, |(key, value)| {
            skips += u64::from(value.is_none());
            Ok(to.is_none_or(|to| key < to) && value.is_none_or(|value| visit(key, value)))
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
mod tests;
