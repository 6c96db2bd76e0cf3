//! The entries of a store that are in memory: all of an in-memory store, and the newest of a store on disk.

use super::hashed::Hashed;
use crate::StoreError;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Most keys lie in the tree's nodes, so that a search follows few pointers.
type Key = SmallVec<[u8; 36]>;
type Value = Option<Box<[u8]>>;

/// An entry's part of a node that is two thirds full, and the allocator's head of its value.
const ENTRY_BYTES: usize = size_of::<(Key, Value)>() * 3 / 2 + 16;

/// A key's place in the sort, and its hash for the Bloom filter.
const SAVE_BYTES_PER_KEY: usize = size_of::<u64>() + size_of::<u32>();

pub(crate) enum Memtable {
    /// For stores that operators do not scan.
    Hashed(Hashed),
    Ordered {
        entries: BTreeMap<Key, Value>,
        bytes: usize,
    },
}

fn bytes_of(key: &[u8], value: Option<&[u8]>) -> usize {
    let spilled = if key.len() > Key::new().inline_size() { key.len() } else { 0 };
    ENTRY_BYTES + spilled + value.map_or(0, <[u8]>::len)
}

impl Memtable {
    pub fn ordered() -> Self {
        Self::Ordered { entries: BTreeMap::new(), bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        match self {
            Self::Hashed(hashed) => hashed.bytes(),
            Self::Ordered { bytes, .. } => *bytes,
        }
    }

    /// The memory that a save needs beside [`Memtable::bytes`].
    pub fn save_bytes(&self) -> usize {
        match self {
            Self::Hashed(hashed) => hashed.keys_count() * SAVE_BYTES_PER_KEY,
            Self::Ordered { .. } => 0,
        }
    }

    /// `Some(None)` is a tombstone, which hides an entry of the file.
    pub fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        match self {
            Self::Hashed(hashed) => hashed.get(key),
            Self::Ordered { entries, .. } => entries.get(key).map(Option::as_deref),
        }
    }

    pub fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        match self {
            Self::Hashed(hashed) => hashed.put(key, value)?,
            Self::Ordered { entries, bytes } => {
                let before = entries.insert(Key::from_slice(key), value.map(Box::from));
                *bytes = *bytes + bytes_of(key, value)
                    - before.map_or(0, |it| bytes_of(key, it.as_deref()));
            }
        }
        Ok(())
    }

    /// Leaves no tombstone.
    pub fn remove(&mut self, key: &[u8]) {
        match self {
            Self::Hashed(hashed) => hashed.remove(key),
            Self::Ordered { entries, bytes } => {
                *bytes -= entries.remove(key).map_or(0, |it| bytes_of(key, it.as_deref()))
            }
        }
    }

    /// The entries from a key on that the file lacks, in order.
    pub fn unsaved<'a>(
        &'a self,
        from: &'a [u8],
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        let (mut hashed, mut ordered) = match self {
            Self::Hashed(hashed) => (Some(hashed.unsaved(from)), Default::default()),
            Self::Ordered { entries, .. } => {
                (None, entries.range::<[u8], _>((Bound::Included(from), Bound::Unbounded)))
            }
        };
        std::iter::from_fn(move || match &mut hashed {
            Some(hashed) => hashed.next(),
            None => ordered.next().map(|(key, value)| (&**key, value.as_deref())),
        })
    }

    /// Only ordered stores have windows.
    pub fn expire(&mut self, below: &[u8]) {
        if let Self::Ordered { entries, bytes } = self {
            let rest = entries.split_off(below);
            *bytes -= std::mem::replace(entries, rest)
                .into_iter()
                .map(|(key, value)| bytes_of(&key, value.as_deref()))
                .sum::<usize>();
        }
    }

    /// The file has all entries now. A hash map keeps them as a cache; a scan must read the file anyway.
    pub fn mark_saved(&mut self) {
        match self {
            Self::Hashed(hashed) => hashed.mark_saved(),
            Self::Ordered { .. } => self.clear(),
        }
    }

    pub fn clear(&mut self) {
        match self {
            Self::Hashed(hashed) => hashed.clear(),
            Self::Ordered { .. } => *self = Self::ordered(),
        }
    }
}
