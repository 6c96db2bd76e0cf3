//! Seeded randomness. All random choices of a simulation are made here.

use headwater_types::SplitMix64;

/// A deterministic, seeded random number generator.
#[derive(Clone, Debug)]
pub struct Random {
    stream: SplitMix64,
}

impl Random {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Self {
        Self { stream: SplitMix64::new(seed) }
    }

    /// An independent stream for `label`. Drawing from one stream does not affect another.
    pub fn named(seed: u64, label: &str) -> Self {
        let mut state = seed ^ 0x6a09_e667_f3bc_c908;
        for byte in label.bytes() {
            state = SplitMix64::mix(state ^ u64::from(byte));
        }
        Self { stream: SplitMix64::new(state) }
    }

    /// Returns the next random `u64`.
    pub fn draw(&mut self) -> u64 {
        self.stream.draw()
    }

    /// A number below `end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        // Map the random `u64` to `0..end` by taking the high 64 bits of the product. The bias is negligible.
        let product = u128::from(self.draw()) * u128::from(end);
        u64::try_from(product >> 64).unwrap_or(0)
    }

    /// A number in `least..end`.
    pub fn between(&mut self, least: u64, end: u64) -> u64 {
        least + self.below(end.saturating_sub(least))
    }

    /// True with a probability of `chance` in 1,000.
    pub fn per_mille(&mut self, chance: u64) -> bool {
        self.below(1_000) < chance
    }

    /// A random element, or `None` if the slice is empty.
    pub fn pick<'a, T>(&mut self, all: &'a [T]) -> Option<&'a T> {
        let index = usize::try_from(self.below(all.len() as u64)).unwrap_or(0);
        all.get(index)
    }

    /// A random duration that averages about `mean`, with rare outliers of up to 20 times `mean`.
    pub(crate) fn around(&mut self, mean: u64) -> u64 {
        let half = self.below(mean) + self.below(mean);
        if self.per_mille(20) { half * self.between(2, 10) } else { half }
    }

    /// 16 random bytes.
    pub fn bytes(&mut self) -> [u8; 16] {
        let (high, low) = (self.draw(), self.draw());
        ((u128::from(high) << 64) | u128::from(low)).to_be_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_fixed_by_its_seed_and_name() {
        let draw = |label| {
            let mut random = Random::named(7, label);
            [random.draw(), random.below(10), random.between(5, 6)]
        };
        assert_eq!(draw("disk"), draw("disk"));
        assert_ne!(draw("disk"), draw("network"));
        assert_eq!(draw("disk").last(), Some(&5));
    }

    #[test]
    fn draws_stay_in_their_range_and_reach_its_ends() {
        let mut random = Random::new(1);
        let drawn: Vec<u64> = (0..1_000).map(|_| random.below(4)).collect();
        assert_eq!((0..4).filter(|number| drawn.contains(number)).count(), 4);
        assert!(drawn.iter().all(|number| *number < 4));
        assert_eq!(random.below(0), 0);
        assert_eq!(random.pick::<u8>(&[]), None);
    }
}
