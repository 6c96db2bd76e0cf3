//! The saved entries of a store that operators do not scan: a log-structured merge tree.
//!
//! A B-tree copies each page that a save touches, so scattered keys would rewrite the whole store each time. Here a save adds
//! a sorted run, and merges it only with runs of a similar size. A merge blocks the task, so the keys are split into ranges,
//! the shards. Each shard has runs of its own, and no merge is larger than a shard.

use super::run::{Cursor, Entry, Run, Size, Writer};
use super::run_file::{FreeSpace, RunFile};
use crate::runtime::bloom::KeyHash;
use redb::{Error, ReadTransaction, WriteTransaction};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A run is merged into the next one unless it is so many times larger.
const SIZE_RATIO: u64 = 2;

/// A save may always merge so many old bytes for each new one. That is more than the merges need on average.
const MERGE_RATIO: u64 = 8;

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// A run of twice this size is split into shards of this size.
    pub shard_bytes: u64,
    /// A save postpones further merges when it has exceeded [`MERGE_RATIO`] by so many bytes.
    pub merge_bytes: u64,
}

pub(super) const LIMITS: Limits = Limits { shard_bytes: 32 << 20, merge_bytes: 256 << 20 };

/// It has the keys from its start to that of the next shard. The first shard also has all smaller keys.
struct Shard {
    start: Vec<u8>,
    /// The oldest comes first.
    runs: Vec<Run>,
}

/// A store without runs acts as if it had this shard.
static NO_RUNS: Shard = Shard { start: Vec::new(), runs: Vec::new() };

#[derive(Default)]
pub(super) struct Runs {
    /// In the order of their keys.
    shards: Vec<Shard>,
    /// The size of the roots, the filters and the index blocks in memory.
    pub memory_bytes: usize,
}

impl Runs {
    /// Loads filters and then index blocks, up to `cache_bytes` in all. Small runs come first, as each filter spares the same reads.
    pub fn open(
        read: &ReadTransaction,
        file: &Arc<RunFile>,
        store: &str,
        cache_bytes: usize,
    ) -> Result<Self, Error> {
        let mut shards = BTreeMap::<_, Vec<_>>::new();
        for (start, run) in Run::open_all(read, file, store)? {
            shards.entry(start).or_default().push(run);
        }
        let mut by_size: Vec<_> = shards.values_mut().flatten().collect();
        by_size.sort_by_key(|run| run.filter_bytes());
        let mut free_bytes = cache_bytes;
        let mut reserve =
            |bytes| free_bytes.checked_sub(bytes).map(|rest| free_bytes = rest).is_some();
        by_size
            .iter_mut()
            .filter(|run| reserve(run.filter_bytes()))
            .try_for_each(|run| run.load_filter())?;
        by_size
            .iter_mut()
            .filter(|run| reserve(run.index_bytes()))
            .try_for_each(|run| run.load_index())?;
        let root_bytes: usize = by_size.iter().map(|run| run.root_bytes()).sum();
        let memory_bytes = root_bytes + (cache_bytes - free_bytes);
        let shards = shards.into_iter().map(|(start, runs)| Shard { start, runs }).collect();
        Ok(Self { shards, memory_bytes })
    }

    pub fn is_empty(&self) -> bool {
        self.shards.is_empty()
    }

    pub fn extents(&self) -> impl Iterator<Item = u32> {
        self.all().flat_map(|run| &run.extents).copied()
    }

    /// Appends the newest value. Gives `Some(false)` for a tombstone, and `None` if no run has the key.
    pub fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<Option<bool>, Error> {
        let Some(shard) = self.shards.get(self.index_of(key)) else { return Ok(None) };
        let hash = KeyHash::of(key);
        for run in shard.runs.iter().rev().filter(|run| run.filter.may_contain(hash)) {
            if let Some((_, found)) = run.seek(key)?.entry().filter(|it| it.0 == key) {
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
        let mut newer = newer.peekable();
        for (shard, end) in self.shards_from(from) {
            let newer = std::iter::from_fn(|| newer.next_if(|it| is_before(it.0, end)));
            if !merge(&shard.runs, from, newer, &mut visit)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes ascending entries as one new run of each shard, merged with some of its runs.
    pub fn add<'a>(
        &self,
        write: &WriteTransaction,
        space: &mut FreeSpace<'_>,
        store: &str,
        mut entries: impl Iterator<Item = Entry<'a>> + Clone,
        limits: Limits,
    ) -> Result<(), Error> {
        let mut writer = self.writer(write, space, store);
        let (mut allowed_bytes, mut merged_bytes) = (limits.merge_bytes, 0);
        for (shard, end) in self.shards_from(&[]) {
            let own = entries.clone().take_while(|it| is_before(it.0, end));
            let new = own.fold(Size::default(), Size::with);
            let own_bytes = new.bytes * MERGE_RATIO;
            let bytes_max = if merged_bytes < allowed_bytes { u64::MAX } else { own_bytes };
            let merged = shard.runs_to_merge(new, bytes_max);
            allowed_bytes += own_bytes;
            merged_bytes += merged.iter().map(|run| run.size.bytes).sum::<u64>();
            let largest = merged.iter().map(|run| run.size.bytes).fold(new.bytes, u64::max);
            let is_split = largest >= 2 * limits.shard_bytes;
            let shard_bytes = if is_split { limits.shard_bytes } else { u64::MAX };
            merge(merged, &[], entries.by_ref().take(new.keys as usize), |entry| {
                match merged.len() == shard.runs.len() {
                    true => writer.push_to_new_shard(entry, shard_bytes)?,
                    false => writer.push(&shard.start, entry)?,
                }
                Ok(true)
            })?;
            writer.finish_run()?;
            merged.iter().try_for_each(|run| run.delete(write, store))?;
        }
        Ok(())
    }

    /// Its runs are newer than all of these.
    pub fn writer<'a, 'f>(
        &self,
        write: &'a WriteTransaction,
        space: &'a mut FreeSpace<'f>,
        store: &'a str,
    ) -> Writer<'a, 'f> {
        Writer::new(write, space, store, self.all().map(|run| run.id + 1).max().unwrap_or(0))
    }

    /// The runs stay readable until the next save.
    pub fn delete(&self, write: &WriteTransaction, store: &str) -> Result<(), Error> {
        self.all().try_for_each(|run| run.delete(write, store))
    }

    fn all(&self) -> impl Iterator<Item = &Run> {
        self.shards.iter().flat_map(|shard| &shard.runs)
    }

    fn index_of(&self, key: &[u8]) -> usize {
        self.shards.partition_point(|shard| *shard.start <= *key).saturating_sub(1)
    }

    /// The shard of this key and all later ones, each with its end.
    fn shards_from(&self, key: &[u8]) -> impl Iterator<Item = (&Shard, Option<&[u8]>)> {
        (self.index_of(key)..self.shards.len().max(1)).map(|index| {
            (
                self.shards.get(index).unwrap_or(&NO_RUNS),
                self.shards.get(index + 1).map(|next| &*next.start),
            )
        })
    }
}

impl Shard {
    /// The newest runs, with at most `bytes_max` together.
    fn runs_to_merge(&self, new: Size, bytes_max: u64) -> &[Run] {
        let sizes = || self.runs.iter().rev().map(|run| run.size);
        let (keys, tombstones) = sizes()
            .fold((new.keys, new.tombstones), |sum, it| (sum.0 + it.keys, sum.1 + it.tombstones));
        // Tombstones are small, so their size would not bring about the merge that frees their rows.
        let is_half_deleted = 2 * tombstones > keys - tombstones;
        let mut bytes = 0;
        let merged = sizes().take_while(|size| {
            let is_similar = size.bytes < (new.bytes + bytes) * SIZE_RATIO;
            bytes += size.bytes;
            (is_similar || is_half_deleted) && bytes <= bytes_max
        });
        self.runs.split_at(self.runs.len() - merged.count()).1
    }
}

fn is_before(key: &[u8], end: Option<&[u8]>) -> bool {
    end.is_none_or(|end| key < end)
}

/// Like [`Runs::scan`], for runs of one shard.
fn merge<'a>(
    runs: &[Run],
    from: &[u8],
    newer: impl Iterator<Item = Entry<'a>>,
    mut visit: impl FnMut(Entry<'_>) -> Result<bool, Error>,
) -> Result<bool, Error> {
    let mut cursors = runs.iter().rev().map(|run| run.seek(from)).collect::<Result<Vec<_>, _>>()?;
    let (mut newer, mut key) = (newer.peekable(), Vec::new());
    loop {
        let saved = cursors.iter().filter_map(Cursor::entry).min_by_key(|it| it.0);
        let mut is_hidden = false;
        while let Some(new) = newer.next_if(|new| saved.is_none_or(|saved| new.0 <= saved.0)) {
            is_hidden = saved.is_some_and(|saved| saved.0 == new.0);
            if !visit(new)? {
                return Ok(false);
            }
        }
        let Some(saved) = saved else { return Ok(true) };
        if !is_hidden && !visit(saved)? {
            return Ok(false);
        }
        saved.0.clone_into(&mut key);
        for cursor in &mut cursors {
            cursor.skip_while(|other| *other == *key)?;
        }
    }
}
