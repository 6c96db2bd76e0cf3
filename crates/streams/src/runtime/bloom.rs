//! A Bloom filter with one byte for each key. About 3 % of absent keys pass. Its bits are part of the state file's format.

use twox_hash::XxHash3_64;

const PROBES: u64 = 4;

/// An empty filter lets all keys pass.
#[derive(Default)]
pub(crate) struct Bloom(pub Vec<u8>);

impl Bloom {
    pub fn insert(&mut self, key: &[u8]) {
        for (index, bit) in self.bits(key) {
            self.0.get_mut(index).into_iter().for_each(|byte| *byte |= bit);
        }
    }

    pub fn may_contain(&self, key: &[u8]) -> bool {
        self.bits(key).all(|(index, bit)| self.0.get(index).is_none_or(|byte| byte & bit != 0))
    }

    fn bits(&self, key: &[u8]) -> impl Iterator<Item = (usize, u8)> + use<> {
        let (hash, bytes) = (XxHash3_64::oneshot(key), self.0.len() as u64);
        (0..PROBES).map(move |probe| {
            let place = hash.wrapping_add(probe * (hash >> 32)) & u64::from(u32::MAX);
            (((place * bytes) >> 32) as usize, 1 << (place % 8))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_keys_pass_and_few_others() {
        let mut filter = Bloom(vec![0; 1_000]);
        (0..1_000_u32).for_each(|key| filter.insert(&key.to_be_bytes()));
        let passes = |key: &u32| filter.may_contain(&key.to_be_bytes());
        assert_eq!((0..1_000).filter(passes).count(), 1_000);
        assert!((1_000..2_000).filter(passes).count() < 60);
    }
}
