//! Maps each key to its newest offset. The map's memory is bounded, regardless of the number of keys.
//!
//! The map stores only a 92-bit hash of each key. A collision would lose the records of one key, and with ten million
//! keys it happens once in 10^14 maps. Producers must not be able to force one, so the hash is SipHash with a random
//! secret for each map. An entry takes 16 bytes with its offset, so the map holds 50% more keys than Kafka's. Large
//! logs therefore need fewer compactions, each of which rereads them.
//!
//! Slots are sorted by hash. A key is at or shortly after the home slot of its hash, and a search stops at the first
//! larger hash. That keeps searches short even at a load factor of 0.9, and for the many absent keys.
//!
//! The map also keeps one bit per inserted record that says whether a newer record supersedes it. So compaction can
//! filter those records without looking up their keys.

use headwater_settings::{Account, Charge};
use siphasher::sip128::SipHasher13;
use std::ops::Range;
use std::sync::{Arc, Weak};

/// A key's hash, in the bits above [`OFFSET_BITS`]. The other bits are 0.
pub(super) type KeyHash = u128;

/// A hash, with `offset - from + 1` of the key's newest record in the low bits. 0 marks a free slot.
type Slot = u128;

/// How many low bits of a slot hold the relative offset. This limits the offset range that one map can cover.
const OFFSET_BITS: u32 = 36;
const OFFSET_MASK: u128 = (1 << OFFSET_BITS) - 1;

/// The size of one key's slot in the map, in bytes.
const SLOT_BYTES: usize = size_of::<Slot>();
/// The maximum number of overflow slots at the end of the hash table. No key hashes to them; they hold only entries
/// displaced by collisions.
const OVERFLOW_MAX: usize = 4096;
/// The maximum number of offsets that the `superseded` bitmap covers (8 MB). Records beyond them are looked up by key.
const SUPERSEDED_MAX: u64 = 64 << 20;
/// The maximum size of a map, as in Kafka.
const BYTES_MAX: usize = 2 << 30;
/// The minimum number of slots.
const SLOTS_MIN: usize = 16;

/// A cleaner thread's map from keys to their newest offsets (`log.cleaner.dedupe.buffer.size`). It is reused for one
/// [`Cleaning`](super::Cleaning) after another.
pub struct KeyMap {
    /// The hash table, sized for the current compaction.
    slots: Vec<Slot>,
    slots_max: usize,
    /// The number of slots that the memory allowed for the current compaction; `<= slots_max`.
    slots_allowed: usize,
    loan: Option<Loan>,
    hasher: SipHasher13,
    load_factor: f64,
    /// The number of leading slots that a hash can map to directly; `<= slots.len()`. The remaining slots hold only
    /// entries displaced by collisions.
    home_slots: usize,
    keys: usize,
    keys_max: usize,
    /// The lowest offset that may be inserted. Slots store offsets relative to it.
    from: i64,
    /// One bit per offset starting at `from`, set if a newer record has the same key.
    superseded: Vec<u64>,
    /// Identifies the compaction that currently uses this map.
    owner: Weak<()>,
}

/// The map's memory in the broker's pool.
struct Loan {
    charge: Charge,
    /// The map takes this much even if the pool is full, so that compaction goes on.
    bytes_min: usize,
}

impl std::fmt::Debug for KeyMap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { keys, keys_max, .. } = self;
        f.debug_struct("KeyMap").field("keys", keys).field("keys_max", keys_max).finish()
    }
}

impl KeyMap {
    /// A map of at most `bytes` bytes, filled up to `load_factor` (`log.cleaner.io.buffer.load.factor`). `seed` must be
    /// random, so that producers cannot force hash collisions.
    pub fn new(bytes: usize, load_factor: f64, seed: [u64; 2]) -> Self {
        let [first, second] = seed;
        let slots_max = (bytes.min(BYTES_MAX) / SLOT_BYTES).max(SLOTS_MIN);
        Self {
            slots: Vec::new(),
            slots_max,
            slots_allowed: slots_max,
            loan: None,
            hasher: SipHasher13::new_with_keys(first, second),
            load_factor: load_factor.clamp(0.01, 0.95),
            home_slots: 0,
            keys: 0,
            keys_max: 0,
            from: 0,
            superseded: Vec::new(),
            owner: Weak::new(),
        }
    }

    /// Makes each compaction borrow the map's memory. It takes up to half of the account's room, and `bytes_min` in any
    /// case. Dropping the map returns the memory.
    pub fn borrow_from(&mut self, account: &Account, bytes_min: usize) {
        self.loan = Some(Loan { charge: account.charge(0), bytes_min });
    }

    /// The maximum number of slots.
    pub fn slots(&self) -> usize {
        self.slots_allowed
    }

    /// The number of keys in the map.
    pub(super) fn keys(&self) -> usize {
        self.keys
    }

    /// Whether the last call of `begin` was for this compaction.
    pub(super) fn is_owned_by(&self, compaction: &Arc<()>) -> bool {
        std::ptr::eq(self.owner.as_ptr(), Arc::as_ptr(compaction))
    }

    /// Clears the map for a compaction of `offsets`, and sizes it for that range, so that a small set of keys stays
    /// compact in memory.
    pub(super) fn begin(&mut self, offsets: &Range<i64>, compaction: &Arc<()>) {
        self.owner = Arc::downgrade(compaction);
        self.from = offsets.start;
        self.superseded.clear();
        let keys_max = offsets.end.saturating_sub(offsets.start).unsigned_abs();
        let wanted = (keys_max as f64 / self.load_factor + 1.0) as usize;
        let mut slots = wanted.saturating_add(OVERFLOW_MAX).min(self.slots_max);
        self.slots.clear();
        self.slots_allowed = self.slots_max;
        if let Some(Loan { charge, bytes_min }) = &mut self.loan {
            (self.slots, self.superseded) = (Vec::new(), Vec::new());
            charge.resize(0);
            if slots * SLOT_BYTES > *bytes_min {
                let bytes = (charge.account().room() / 2).max(*bytes_min);
                self.slots_allowed = (bytes / SLOT_BYTES).clamp(SLOTS_MIN, self.slots_max);
                slots = slots.min(self.slots_allowed);
            }
            charge.resize(slots * SLOT_BYTES + (keys_max.min(SUPERSEDED_MAX) / 8) as usize);
        }
        // If memory is short, use a smaller map. That takes more compactions, but keeps the broker alive.
        while slots > SLOTS_MIN && self.slots.try_reserve_exact(slots).is_err() {
            slots /= 2;
        }
        self.slots.resize(slots, 0);
        self.home_slots = wanted.clamp(1, slots - OVERFLOW_MAX.min(slots / 4));
        self.keys = 0;
        self.keys_max = ((self.home_slots as f64 * self.load_factor) as usize).max(1);
    }

    /// Records a key's offset, which must exceed all earlier ones. Returns false, without any change, if there is no
    /// room.
    fn put(&mut self, hash: KeyHash, offset: i64) -> bool {
        let distance = u128::from(offset.wrapping_sub(self.from).wrapping_add(1) as u64);
        if distance > OFFSET_MASK {
            return false;
        }
        let from = self.home_slot(hash);
        let Some(slots) = self.slots.get_mut(from..) else { return false };
        let Some(at) = slots.iter().position(|slot| ends_search(*slot, hash)) else { return false };
        let Some(slots) = slots.get_mut(at..) else { return false };
        if let Some(slot) = slots.first_mut()
            && holds_hash(*slot, hash)
        {
            let before = std::mem::replace(slot, hash | distance);
            self.mark_superseded(self.offset(before));
            return true;
        }
        let free = slots.iter().position(|slot| *slot == 0);
        let Some(pushed) = free.and_then(|free| slots.get_mut(..=free)) else { return false };
        if self.keys == self.keys_max {
            return false;
        }
        self.keys += 1;
        pushed.rotate_right(1);
        if let Some(slot) = pushed.first_mut() {
            *slot = hash | distance;
        }
        true
    }

    /// Puts keys in order. Returns the offset of the first one for which there is no room.
    #[inline(never)]
    pub(super) fn put_all(&mut self, keys: &[(KeyHash, i64)]) -> Option<i64> {
        self.prefetch(keys.iter().map(|(hash, _)| *hash));
        keys.iter().find(|(hash, offset)| !self.put(*hash, *offset)).map(|(_, offset)| *offset)
    }

    /// The newest offset of a key.
    pub(super) fn get(&self, hash: KeyHash) -> Option<i64> {
        let slots = self.slots.get(self.home_slot(hash)..)?;
        let slot = *slots.iter().find(|slot| ends_search(**slot, hash))?;
        holds_hash(slot, hash).then(|| self.offset(slot))
    }

    /// The offset that a slot holds.
    fn offset(&self, slot: Slot) -> i64 {
        self.from.wrapping_add((slot & OFFSET_MASK) as i64).wrapping_sub(1)
    }

    /// Whether the record at `offset` has a newer record with the same key. Returns `None` if the caller must look up
    /// the key to find out.
    pub(super) fn is_superseded(&self, offset: i64) -> Option<bool> {
        let (word, bit) = self.superseded_bit(offset)?;
        Some(self.superseded.get(word).is_some_and(|word| word & bit != 0))
    }

    fn mark_superseded(&mut self, offset: i64) {
        let Some((word, bit)) = self.superseded_bit(offset) else { return };
        if self.superseded.len() <= word {
            self.superseded.resize(word + 1, 0);
        }
        if let Some(word) = self.superseded.get_mut(word) {
            *word |= bit;
        }
    }

    fn superseded_bit(&self, offset: i64) -> Option<(usize, u64)> {
        let index = u64::try_from(offset.checked_sub(self.from)?).ok()?;
        (index < SUPERSEDED_MAX).then_some(((index / 64) as usize, 1 << (index % 64)))
    }

    /// Prefetches the slots of many keys, so that the CPU loads them in parallel and the following lookups hit its
    /// cache.
    pub(super) fn prefetch(&self, hashes: impl Iterator<Item = KeyHash>) {
        let slots = hashes.filter_map(|hash| self.slots.get(self.home_slot(hash)));
        std::hint::black_box(slots.fold(0, |seen, slot| seen ^ slot));
    }

    /// The hash of a key.
    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        let hash = self.hasher.hash(key);
        (u128::from(hash.h1) << 64 | u128::from(hash.h2)) & !OFFSET_MASK
    }

    /// The slot at which the search for a hash starts. A larger hash never maps to an earlier slot.
    fn home_slot(&self, hash: KeyHash) -> usize {
        (((hash >> 64) * self.home_slots as u128) >> 64) as usize
    }
}

/// Whether this slot holds the hash, or is where it would be inserted.
fn ends_search(slot: Slot, hash: KeyHash) -> bool {
    slot == 0 || slot >= hash
}

/// Whether the slot at which a search stopped holds `hash`.
fn holds_hash(slot: Slot, hash: KeyHash) -> bool {
    slot != 0 && slot & !OFFSET_MASK == hash
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_key_map_agrees_with_a_plain_map_until_it_is_full() {
        for (slots, load_factor) in [(16, 0.9), (100, 0.5), (5000, 0.9), (20_000, 0.95)] {
            let mut map = KeyMap::new(slots * SLOT_BYTES, load_factor, [1, 2]);
            for round in 0..3u64 {
                let from = 1000 * round as i64;
                map.begin(&(from..i64::MAX), &Arc::default());
                let mut model = BTreeMap::new();
                let mut superseded = Vec::new();
                let mut offset = from;
                loop {
                    // Every third record repeats a key.
                    let number = if offset % 3 == 2 { offset / 2 } else { offset };
                    let key = [round, number as u64].map(u64::to_be_bytes).concat();
                    if !map.put(map.hash(&key), offset) {
                        break;
                    }
                    superseded.extend(model.insert(key, offset));
                    offset += 1;
                }
                assert_eq!(map.keys(), model.len());
                let least = (slots * 3 / 4) as f64 * load_factor * 0.9;
                assert!(model.len() as f64 >= least, "{} keys in {slots}", model.len());
                for (key, offset) in &model {
                    assert_eq!(map.get(map.hash(key)), Some(*offset));
                }
                superseded.sort_unstable();
                let with_newer = (from..offset).filter(|at| map.is_superseded(*at) == Some(true));
                assert!(with_newer.eq(superseded));
                assert_eq!(map.is_superseded(from - 1), None);
                assert_eq!(map.is_superseded(from + SUPERSEDED_MAX as i64), None);
                for number in 0..1000u64 {
                    let key = [9, number].map(u64::to_be_bytes).concat();
                    assert_eq!(map.get(map.hash(&key)), None);
                }
            }
        }
    }

    #[test]
    fn a_map_borrows_for_millions_of_keys_and_returns_the_memory() {
        use headwater_settings::{Budget, Memory, Pool, Servers};
        let pool = Pool::new(Memory::new(256 << 20, Servers::Broker));
        let (account, other) = (pool.account(Budget::Compaction), pool.account(Budget::Groups));
        let mut map = KeyMap::new(128 << 20, 0.9, [1, 2]);
        map.borrow_from(&account, 4 << 20);
        map.begin(&(0..4_000_000), &Arc::default());
        assert!(map.keys_max >= 1_500_000, "three passes are enough: {map:?}");
        assert!(account.used() >= map.slots.len() * SLOT_BYTES && other.has_room(32 << 20));

        map.begin(&(0..10), &Arc::default());
        assert!(account.used() < 1 << 20 && map.slots.capacity() * SLOT_BYTES < 1 << 20);

        let _everything = other.charge(256 << 20);
        map.begin(&(0..4_000_000), &Arc::default());
        assert_eq!(map.slots.len() * SLOT_BYTES, 4 << 20);
        drop(map);
        assert_eq!((account.used(), account.refusals()), (0, 0));
    }

    #[test]
    fn even_the_smallest_map_holds_one_key() {
        let mut map = KeyMap::new(0, 0.0, [0, 0]);
        map.begin(&(0..1), &Arc::default());
        let key = map.hash(b"a");
        assert!(map.put(key, 0));
        assert!(map.put(key, 7));
        assert_eq!(map.get(key), Some(7));
    }

    #[test]
    fn offsets_that_are_too_far_apart_are_left_to_the_next_map() {
        let mut map = KeyMap::new(1 << 10, 0.9, [0, 0]);
        let key = map.hash(b"a");
        for from in [0, 5, 1 << 60] {
            map.begin(&(from..i64::MAX), &Arc::default());
            let last = from + (1 << OFFSET_BITS) - 2;
            assert!(map.put(key, last));
            assert!(!map.put(key, last + 1));
            assert!(!map.put(map.hash(b"b"), i64::MAX - 1));
            assert_eq!(map.get(key), Some(last));
        }
    }
}
