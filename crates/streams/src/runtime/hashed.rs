//! A hash map of bytes whose entries lie in one buffer. An entry costs no allocation, and about 16 bytes beside its own.
#![expect(clippy::indexing_slicing, reason = "only `append` makes places and lengths")]

use crate::StoreError;
use hashbrown::HashTable;
use std::rc::Rc;
use twox_hash::XxHash3_64;

/// An entry is its key's length with two flags, its value's length with one, the key and the value.
const HEAD: usize = 8;
const UNSAVED: u32 = 1 << 31;
const DELETED: u32 = 1 << 30;
const GARBAGE: u32 = 1 << 31;

/// Entries begin at multiples of this, so 32 bits reach 16 GiB.
const ALIGN: usize = 4;

/// Less garbage is not worth a compaction.
const GARBAGE_BYTES_MIN: usize = 16 << 10;

/// The sort compares whole keys if no more of them share a prefix, or if the prefix is so long.
const COMPARED_KEYS_MAX: usize = 4;
const PREFIX_BYTES_MAX: usize = 128;

/// An iterator loads so many entries into the processor's cache at once, so that their misses overlap.
const PREFETCHED_ENTRIES: usize = 32;
const CACHE_LINE_BYTES: usize = 64;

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
    is_garbage: bool,
    bytes: usize,
}

#[inline]
fn read(entries: &[u8], place: u32) -> Entry<'_> {
    let (head, rest) = entries[place as usize * ALIGN..].split_at(HEAD);
    let word = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    let (key, rest) = rest.split_at((word(0) % DELETED) as usize);
    let value = &rest[..(word(4) % GARBAGE) as usize];
    Entry {
        key,
        value: (word(0) & DELETED == 0).then_some(value),
        is_unsaved: word(0) & UNSAVED != 0,
        is_garbage: word(4) & GARBAGE != 0,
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

/// Gives the size of the entry.
fn discard(entries: &mut [u8], place: u32) -> usize {
    entries[place as usize * ALIGN + HEAD - 1] |= GARBAGE.to_le_bytes()[3];
    read(entries, place).bytes
}

/// The live entries in the order of the buffer. In the order of the index, each would cost a cache miss.
fn walk(entries: &[u8]) -> impl Iterator<Item = (u32, Entry<'_>)> {
    let mut start = 0;
    let all = std::iter::from_fn(move || {
        let place = (start < entries.len()).then_some((start / ALIGN) as u32)?;
        let entry = read(entries, place);
        start += entry.bytes;
        Some((place, entry))
    });
    all.filter(|(_, entry)| !entry.is_garbage)
}

fn prefetch(entries: &[u8], places: &[u64]) {
    let first_lines = |place: &u64| {
        let start = *place as u32 as usize * ALIGN;
        [0, 1, 2].map(|line| entries.get(start + line * CACHE_LINE_BYTES).copied().unwrap_or(0))
    };
    let places = places.iter().take(PREFETCHED_ENTRIES);
    std::hint::black_box(places.map(first_lines).fold(0, |all, [a, b, c]| all ^ a ^ b ^ c));
}

/// Sorts places by their keys, which share `prefix_bytes`. The upper half of each number holds the key's next four bytes,
/// because a comparison of two keys would cost two cache misses.
fn sort(entries: &[u8], places: &mut [u64], prefix_bytes: usize) {
    let key = |place: &u64| read(entries, *place as u32).key;
    if places.len() <= COMPARED_KEYS_MAX || prefix_bytes >= PREFIX_BYTES_MAX {
        return places.sort_unstable_by_key(key);
    }
    for place in places.iter_mut() {
        let rest = key(place).get(prefix_bytes..).unwrap_or_default();
        let next = std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
        *place = u64::from(u32::from_be_bytes(next)) << 32 | u64::from(*place as u32);
    }
    places.sort_unstable_by_key(|place| place >> 32);
    for group in places.chunk_by_mut(|one, other| one >> 32 == other >> 32) {
        sort(entries, group, prefix_bytes + size_of::<u32>());
    }
}

impl Hashed {
    pub fn new(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    pub fn bytes(&self) -> usize {
        self.entries.len() + self.index.allocation_size()
    }

    pub fn keys_count(&self) -> usize {
        self.index.len()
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
            self.garbage_bytes += discard(&mut self.entries, found.remove().0);
            self.compact_if_due();
        }
    }

    /// The unsaved entries from a key on, in the order of their keys. A clone is cheap.
    pub fn unsaved<'a>(
        &'a self,
        from: &[u8],
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone + use<'a> {
        let mut places = Vec::with_capacity(self.index.len());
        let unsaved = walk(&self.entries).filter(|(_, entry)| entry.is_unsaved);
        places.extend(unsaved.filter(|(_, entry)| entry.key >= from).map(|it| u64::from(it.0)));
        sort(&self.entries, &mut places, 0);
        let places = Rc::new(places);
        (0..places.len()).map(move |index| {
            if index.is_multiple_of(PREFETCHED_ENTRIES) {
                prefetch(&self.entries, &places[index..]);
            }
            let entry = read(&self.entries, places[index] as u32);
            (entry.key, entry.value)
        })
    }

    pub fn mark_saved(&mut self) {
        let mut start = 0;
        while start < self.entries.len() {
            self.entries[start + 3] &= !UNSAVED.to_le_bytes()[3];
            start += read(&self.entries, (start / ALIGN) as u32).bytes;
        }
    }

    pub fn clear(&mut self) {
        *self = Self::new(self.seed);
    }

    fn write(&mut self, key: &[u8], value: &[u8], flags: u32) -> Result<(), StoreError> {
        if self.index.len() == self.index.capacity() {
            self.grow_index();
        }
        let Self { seed, index, entries, garbage_bytes } = self;
        let (hash, bytes) = (XxHash3_64::oneshot_with_seed(*seed, key), bytes_of(key, value));
        let place = match index.find_mut(hash, |place| read(entries, *place).key == key) {
            Some(place) => {
                if read(entries, *place).bytes != bytes {
                    let old = std::mem::replace(place, append(entries, key, bytes)?);
                    *garbage_bytes += discard(entries, old);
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

    /// The table could grow by itself, but would read the keys in its own order.
    fn grow_index(&mut self) {
        self.index = HashTable::with_capacity(2 * self.index.len());
        let hash = |key| XxHash3_64::oneshot_with_seed(self.seed, key);
        for (place, entry) in walk(&self.entries) {
            self.index
                .insert_unique(hash(entry.key), place, |it| hash(read(&self.entries, *it).key));
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::SplitMix64;
    use std::collections::BTreeMap;

    #[test]
    fn the_unsaved_entries_are_those_of_a_sorted_map() {
        let (mut hashed, mut plain) = (Hashed::new(1), BTreeMap::new());
        let mut random = SplitMix64::new(3);
        let mut draw = |end: usize| random.draw() as usize % end;
        for step in 1..=6_000 {
            // Zeros at a key's end look like the padding of a shorter key.
            let mut key = vec![0; [0, 3, 9, PREFIX_BYTES_MAX + 5][draw(4)]];
            key.extend((0..draw(7)).map(|_| [0, 1, 255][draw(3)]));
            let value = (draw(5) > 0).then(|| vec![7; draw(40)]);
            if draw(6) == 0 {
                hashed.remove(&key);
                plain.remove(&key);
            } else {
                hashed.put(&key, value.as_deref()).unwrap();
                plain.insert(key.clone(), value);
            }
            if step % 500 == 0 {
                for from in [Vec::new(), key] {
                    let expected = plain.range(from.clone()..).map(|it| (&**it.0, it.1.as_deref()));
                    assert!(hashed.unsaved(&from).eq(expected), "step {step}");
                }
            }
            if step == 2_000 {
                hashed.mark_saved();
                plain.clear();
            }
        }
    }
}
