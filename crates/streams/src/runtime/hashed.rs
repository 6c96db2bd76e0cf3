//! A hash map of bytes whose entries lie in one buffer. An entry costs no allocation, and about 16 bytes beside its own.
#![expect(clippy::indexing_slicing, reason = "only `append` makes places and lengths")]

use crate::StoreError;
use hashbrown::HashTable;
use twox_hash::XxHash3_64;

/// An entry is its key's length with two flags, its value's length, the key and the value.
const HEAD: usize = 8;
const UNSAVED: u32 = 1 << 31;
const DELETED: u32 = 1 << 30;

/// Entries begin at multiples of this, so 32 bits reach 16 GiB.
const ALIGN: usize = 4;

/// Less garbage is not worth a compaction.
const GARBAGE_BYTES_MIN: usize = 16 << 10;

#[derive(Default)]
pub(crate) struct Hashed {
    seed: u64,
    index: HashTable<u32>,
    entries: Vec<u8>,
    garbage_bytes: usize,
}

struct Entry<'a> {
    key: &'a [u8],
    value: Option<&'a [u8]>,
    is_unsaved: bool,
    bytes: usize,
}

#[inline]
fn read(entries: &[u8], place: u32) -> Entry<'_> {
    let (head, rest) = entries[place as usize * ALIGN..].split_at(HEAD);
    let word = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    let (key, rest) = rest.split_at((word(0) % DELETED) as usize);
    let value = &rest[..word(4) as usize];
    Entry {
        key,
        value: (word(0) & DELETED == 0).then_some(value),
        is_unsaved: word(0) & UNSAVED != 0,
        bytes: bytes_of(key, value),
    }
}

fn bytes_of(key: &[u8], value: &[u8]) -> usize {
    (HEAD + key.len() + value.len()).next_multiple_of(ALIGN)
}

fn append(entries: &mut Vec<u8>, key: &[u8], bytes: usize) -> Result<u32, StoreError> {
    let start = entries.len();
    let place = u32::try_from(start / ALIGN).ok().filter(|_| bytes < DELETED as usize);
    let place = place.ok_or_else(|| {
        StoreError::new("a store holds 16 GiB in memory for each partition, and 1 GiB for each key")
    })?;
    entries.resize(start + bytes, 0);
    entries[start + HEAD..][..key.len()].copy_from_slice(key);
    Ok(place)
}

impl Hashed {
    pub fn new(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    pub fn bytes(&self) -> usize {
        self.entries.len() + self.index.allocation_size()
    }

    /// `Some(None)` is a tombstone.
    pub fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let place = self.index.find(XxHash3_64::oneshot_with_seed(self.seed, key), |place| {
            read(&self.entries, *place).key == key
        })?;
        Some(read(&self.entries, *place).value)
    }

    pub fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        self.write(
            key,
            value.unwrap_or_default(),
            if value.is_some() { UNSAVED } else { UNSAVED | DELETED },
        )
    }

    /// Keeps an entry that the file has too.
    pub fn cache(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.write(key, value, 0)
    }

    pub fn remove(&mut self, key: &[u8]) {
        let hash = XxHash3_64::oneshot_with_seed(self.seed, key);
        if let Ok(found) =
            self.index.find_entry(hash, |place| read(&self.entries, *place).key == key)
        {
            self.garbage_bytes += read(&self.entries, found.remove().0).bytes;
            self.compact_if_due();
        }
    }

    /// The unsaved entries in the order of their keys.
    pub fn unsaved(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let entry = |place: &u32| read(&self.entries, *place);
        let mut places: Vec<u32> =
            self.index.iter().copied().filter(|place| entry(place).is_unsaved).collect();
        places.sort_unstable_by_key(|place| entry(place).key);
        places.into_iter().map(move |place| entry(&place)).map(|entry| (entry.key, entry.value))
    }

    /// The same entries without the cost of sorting them.
    pub fn unsaved_unsorted(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let entries = self.index.iter().map(|place| read(&self.entries, *place));
        entries.filter(|entry| entry.is_unsaved).map(|entry| (entry.key, entry.value))
    }

    pub fn mark_saved(&mut self) {
        for place in &self.index {
            self.entries[*place as usize * ALIGN + 3] &= !UNSAVED.to_le_bytes()[3];
        }
    }

    pub fn clear(&mut self) {
        *self = Self::new(self.seed);
    }

    fn write(&mut self, key: &[u8], value: &[u8], flags: u32) -> Result<(), StoreError> {
        let Self { seed, index, entries, garbage_bytes } = self;
        let (hash, bytes) = (XxHash3_64::oneshot_with_seed(*seed, key), bytes_of(key, value));
        let place = match index.find_mut(hash, |place| read(entries, *place).key == key) {
            Some(place) => {
                let before = read(entries, *place).bytes;
                if before != bytes {
                    *place = append(entries, key, bytes)?;
                    *garbage_bytes += before;
                }
                *place
            }
            None => {
                let place = append(entries, key, bytes)?;
                *index
                    .insert_unique(hash, place, |place| {
                        XxHash3_64::oneshot_with_seed(*seed, read(entries, *place).key)
                    })
                    .get()
            }
        };
        let entry = &mut entries[place as usize * ALIGN..];
        entry[..4].copy_from_slice(&(key.len() as u32 | flags).to_le_bytes());
        entry[4..HEAD].copy_from_slice(&(value.len() as u32).to_le_bytes());
        entry[HEAD + key.len()..][..value.len()].copy_from_slice(value);
        self.compact_if_due();
        Ok(())
    }

    /// Moves the entries together within the buffer, because a second buffer could break the memory limit.
    fn compact_if_due(&mut self) {
        if self.garbage_bytes < GARBAGE_BYTES_MIN.max(self.entries.len() / 3) {
            return;
        }
        let mut places: Vec<_> = self.index.iter_mut().collect();
        places.sort_unstable();
        let mut end = 0;
        for place in places {
            let (start, bytes) = (*place as usize * ALIGN, read(&self.entries, *place).bytes);
            self.entries.copy_within(start..start + bytes, end);
            (*place, end) = ((end / ALIGN) as u32, end + bytes);
        }
        self.entries.truncate(end);
        self.entries.shrink_to(end * 2);
        self.garbage_bytes = 0;
    }
}
