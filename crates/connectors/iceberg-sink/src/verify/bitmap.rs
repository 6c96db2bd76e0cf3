//! One bit for each offset of a range.

use std::ops::Range;

pub(super) struct Bitmap {
    offsets: Range<i64>,
    words: Vec<u64>,
}

impl Bitmap {
    pub fn new(offsets: Range<i64>) -> Self {
        let words = vec![0; offsets.end.abs_diff(offsets.start).div_ceil(64) as usize];
        Self { offsets, words }
    }

    /// Returns whether it was set already. It ignores an offset outside its range.
    pub fn set(&mut self, offset: i64) -> bool {
        let bit = offset.abs_diff(self.offsets.start);
        let word = self.words.get_mut((bit / 64) as usize);
        let Some(word) = word.filter(|_| self.offsets.contains(&offset)) else { return false };
        std::mem::replace(word, *word | 1 << (bit % 64)) == *word
    }

    /// The runs of offsets that are not set. `offsets` must lie within the bitmap's range.
    pub fn absent(&self, mut offsets: Range<i64>) -> impl Iterator<Item = Range<i64>> {
        std::iter::from_fn(move || {
            let start = self.find(offsets.clone(), false);
            offsets.start = self.find(start..offsets.end, true);
            (start < offsets.start).then_some(start..offsets.start)
        })
    }

    /// The first of these offsets with this value, or else their end.
    fn find(&self, mut offsets: Range<i64>, is_set: bool) -> i64 {
        while !offsets.is_empty() {
            let bit = offsets.start.abs_diff(self.offsets.start);
            let word = self.words.get((bit / 64) as usize).copied().unwrap_or(0);
            let wanted = if is_set { word } else { !word } >> (bit % 64);
            if wanted != 0 {
                return offsets
                    .end
                    .min(offsets.start.saturating_add(wanted.trailing_zeros().into()));
            }
            offsets.start = offsets.start.saturating_add(64 - (bit % 64) as i64);
        }
        offsets.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runs_cross_words() {
        let mut bits = Bitmap::new(10..300);
        [9, 10, 73, 74, 299, 300].into_iter().chain(100..250).for_each(|it| assert!(!bits.set(it)));
        assert!(bits.set(73));
        assert_eq!(Vec::from_iter(bits.absent(10..300)), [11..73, 75..100, 250..299]);
        assert_eq!(Vec::from_iter(bits.absent(80..260)), [80..100, 250..260]);
        assert_eq!(bits.absent(100..250).chain(bits.absent(20..20)).count(), 0);
    }
}
