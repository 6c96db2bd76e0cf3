//! Scripted and randomized tests of classic groups and committed offsets.

#![allow(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "helpers of tests"
)]

#[path = "../harness/mod.rs"]
mod harness;

mod admin;
mod failures;
mod members;
mod noise;
mod offsets;
mod random;
mod records;

use harness::{Cluster, Coordinator};

/// The coordinator of a single broker. Its writes commit at once, and new groups have no initial rebalance delay.
fn alone() -> Coordinator {
    let mut cluster = Cluster::default();
    cluster.settings.group_initial_rebalance_delay_ms = 0;
    let mut coordinator = Coordinator::new(cluster);
    coordinator.commits_at_once = true;
    coordinator
}

/// Random numbers, the same for a seed.
struct Random(u64);

impl Random {
    fn from_seed(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) as usize % end
    }

    fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }
}
