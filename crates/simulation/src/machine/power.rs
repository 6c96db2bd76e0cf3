//! Simulates a power cut, by deciding which of a disk's unsynced changes survive.

use crate::random::Random;
use headwater_log::{Fate, MemoryDisk, PendingEffect};

/// The disk after a power cut. Each unsynced change is kept, lost or torn. One cut in four loses all of them, and one
/// in eight keeps all.
pub fn cut(disk: &MemoryDisk, seed: u64) -> MemoryDisk {
    let mut random = Random::new(seed);
    let kept_per_mille = match random.below(8) {
        0 | 1 => 0,
        2 => 1_000,
        _ => random.below(1_000),
    };
    disk.crash(|effect| fate(effect, kept_per_mille, &mut random))
}

fn fate(effect: &PendingEffect, kept_per_mille: u64, random: &mut Random) -> Fate {
    let torn = !kept_per_mille.is_multiple_of(1_000) && random.per_mille(100);
    match effect {
        PendingEffect::Write { bytes, .. } if torn => match random.below(2) {
            0 => Fate::Cut(usize::try_from(random.below(bytes.len() as u64)).unwrap_or(0)),
            _ => Fate::Sectors(random.draw()),
        },
        _ if random.per_mille(kept_per_mille) => Fate::Kept,
        _ => Fate::Lost,
    }
}
