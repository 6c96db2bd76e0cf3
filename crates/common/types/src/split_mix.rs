//! Seeded random numbers for uses that need no secrecy.

/// SplitMix64 (Steele, Lea and Flood, 2014): a random number generator that gives the same sequence for a seed on every
/// machine. Good enough to randomise clients, elections and records, but not cryptographically secure.
///
/// ```
/// let mut random = headwater_types::SplitMix64::new(0);
/// assert_eq!(random.draw(), 0xe220_a839_7b1d_cdaf);
/// assert_eq!(random.draw(), 0x6e78_9e6a_a1b9_65f4);
/// ```
#[derive(Clone, Debug)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number. No number repeats within 2^64 draws.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        Self::mix(self.0)
    }

    /// Scrambles the bits of a number. Different inputs give different outputs.
    pub fn mix(value: u64) -> u64 {
        let mut z = value;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}
