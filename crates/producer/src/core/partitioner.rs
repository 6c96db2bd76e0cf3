//! Chooses the partition for each record.
//!
//! A keyed record is placed by the key's hash, as in Java's client, so that all clients map a key to the same
//! partition. Keyless records stick to one partition until a batch is full, then switch. Partitions with fewer queued
//! batches are more likely to be chosen (KIP-794), so a slow broker gets less.

use headwater_types::SplitMix64;
use std::fmt;

/// A partitioner supplied by the application.
///
/// The producer calls it for each record without an explicit partition, while holding its lock. It must be quick and
/// must not call the producer.
pub trait CustomPartitioner: Send + Sync + 'static {
    /// Returns the record's partition, in `0..partitions`, or `None` to let the sticky partitioner choose.
    fn partition(
        &self,
        topic: &str,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        partitions: i32,
    ) -> Option<i32>;
}

impl fmt::Debug for dyn CustomPartitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomPartitioner")
    }
}

/// The hash with which the Java client maps keys to partitions: 32-bit Murmur2 with Kafka's seed.
pub fn murmur2(key: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    let mut hash = SEED ^ (key.len() as u32);
    let mut words = key.chunks_exact(4);
    for word in &mut words {
        let mut k = word.iter().rev().fold(0, |k, &byte| (k << 8) | u32::from(byte));
        k = k.wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    let rest = words.remainder();
    if !rest.is_empty() {
        hash ^= rest.iter().rev().fold(0, |k, &byte| (k << 8) | u32::from(byte));
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    (hash ^ (hash >> 15)) as i32
}

/// The partition for a key. `partitions` is at least 1.
pub(super) fn partition_for_key(key: &[u8], partitions: usize) -> usize {
    let positive = (murmur2(key) & i32::MAX) as usize;
    positive.checked_rem(partitions).unwrap_or(0)
}

/// The partition that currently receives the records without a key.
#[derive(Debug, Default)]
pub(super) struct StickyPartition {
    /// The partition; `None` before the first record.
    pub partition: Option<usize>,
    /// The bytes added to the partition since it became the sticky partition.
    pub bytes: usize,
}

/// Picks a random partition, favouring those with shorter queues. A load of `None` means that the partition has no
/// leader.
///
/// Without `adaptive`, all partitions with a leader are equally likely. If none has a leader, any may be picked.
pub(super) fn random_partition(
    loads: impl ExactSizeIterator<Item = Option<usize>> + Clone,
    adaptive: bool,
    random: &mut SplitMix64,
) -> usize {
    let most = loads.clone().flatten().max().unwrap_or(0);
    let weight = |load: Option<usize>| match load {
        None => 0,
        Some(load) if adaptive => most + 1 - load,
        Some(_) => 1,
    };
    let total: usize = loads.clone().map(weight).sum();
    if total == 0 {
        return random_below(random, loads.len());
    }
    let mut drawn = random_below(random, total);
    for (index, load) in loads.enumerate() {
        let weight = weight(load);
        if drawn < weight {
            return index;
        }
        drawn -= weight;
    }
    0
}

/// A random number below `end`, or 0 if `end` is 0.
fn random_below(random: &mut SplitMix64, end: usize) -> usize {
    usize::try_from(random.draw() >> 1).unwrap_or(0).checked_rem(end).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_match_the_java_client() {
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn a_busy_partition_is_drawn_less_and_one_without_leader_never() {
        let mut random = SplitMix64::new(1);
        let mut drawn = [0; 4];
        for _ in 0..10_000 {
            let loads = [Some(0), Some(9), None, Some(0)];
            drawn[random_partition(loads.into_iter(), true, &mut random)] += 1;
        }
        assert_eq!(drawn[2], 0);
        assert!(drawn[1] > 200 && drawn[1] < 800, "1 of 21: {drawn:?}");
        assert!(drawn[0] > 4_000 && drawn[3] > 4_000, "{drawn:?}");
    }

    #[test]
    fn without_any_leader_records_are_spread_all_the_same() {
        let mut random = SplitMix64::new(1);
        let mut drawn = [0; 2];
        for _ in 0..100 {
            drawn[random_partition([None, None].into_iter(), true, &mut random)] += 1;
        }
        assert!(drawn[0] > 20 && drawn[1] > 20, "{drawn:?}");
    }
}
