//! A blocked Bloom filter with 12 bits for each key. About 1 % of absent keys pass. Its bits are part of the state file's format.
//!
//! All bits of a key lie in one word, so a lookup costs one cache miss.

use twox_hash::XxHash3_64;

const BITS_PER_KEY: usize = 12;
const PROBES: u32 = 5;
const WORD_BYTES: usize = size_of::<u64>();

/// An empty filter lets all keys pass.
#[derive(Default)]
pub(crate) struct Bloom(pub Vec<u8>);

/// The hash of a key. One serves all filters.
#[derive(Clone, Copy)]
pub(crate) struct KeyHash(u32);

impl KeyHash {
    pub fn of(key: &[u8]) -> Self {
        Self(XxHash3_64::oneshot(key) as u32)
    }

    fn word(self, words: usize) -> usize {
        ((u64::from(self.0) * words as u64) >> 32) as usize
    }

    fn mask(self) -> u64 {
        let mixed = u64::from(self.0).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (1..=PROBES).fold(0, |mask, probe| mask | 1 << ((mixed >> (64 - 6 * probe)) % 64))
    }
}

impl Bloom {
    pub fn new(hashes: &[KeyHash]) -> Self {
        let mut filter = Self(vec![0; Self::bytes_for(hashes.len())]);
        hashes.iter().for_each(|hash| filter.insert(*hash));
        filter
    }

    pub fn bytes_for(keys: usize) -> usize {
        (keys * BITS_PER_KEY).div_ceil(64) * WORD_BYTES
    }

    pub fn insert(&mut self, hash: KeyHash) {
        let (words, _) = self.0.as_chunks_mut::<WORD_BYTES>();
        if let Some(word) = words.get_mut(hash.word(words.len())) {
            *word = (u64::from_le_bytes(*word) | hash.mask()).to_le_bytes();
        }
    }

    pub fn may_contain(&self, hash: KeyHash) -> bool {
        let (words, _) = self.0.as_chunks::<WORD_BYTES>();
        let word = words.get(hash.word(words.len()));
        word.is_none_or(|word| hash.mask() & !u64::from_le_bytes(*word) == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_keys_pass_and_few_others() {
        let hashes = Vec::from_iter((0..20_000_u32).map(|key| KeyHash::of(&key.to_be_bytes())));
        let (present, absent) = hashes.split_at(10_000);
        let passes = |filter: &Bloom, hashes: &[KeyHash]| {
            hashes.iter().filter(|hash| filter.may_contain(**hash)).count()
        };
        let filter = Bloom::new(present);
        assert_eq!(passes(&filter, present), 10_000);
        assert!(passes(&filter, absent) < 150, "{}", passes(&filter, absent));
        assert_eq!(passes(&Bloom::default(), absent), 10_000);
    }

    /// With other bits, the filters in existing files would hide their keys.
    #[test]
    fn the_bits_are_those_of_format_3() {
        let hashes = ["a", "b", "c", "d", "e", "f"].map(|key| KeyHash::of(key.as_bytes()));
        let bytes = [169, 12, 4, 12, 83, 1, 194, 0, 32, 144, 72, 0, 0, 64, 32, 16];
        assert_eq!(Bloom::new(&hashes).0, bytes);
    }
}
