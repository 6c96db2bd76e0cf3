//! Scripted and randomized tests of classic groups and committed offsets.

mod admin;
mod failures;
mod members;
mod noise;
pub mod offsets;
mod random;
mod records;
mod transactions;

use crate::harness::{Cluster, Coordinator};
use headwater_types::SplitMix64;

/// The coordinator of a single broker. Its writes commit at once, and new groups have no initial rebalance delay.
fn single_broker() -> Coordinator {
    let mut cluster = Cluster::default();
    cluster.settings.group_initial_rebalance_delay_ms = 0;
    let mut coordinator = Coordinator::new(cluster);
    coordinator.commits_at_once = true;
    coordinator
}

/// A seeded, deterministic random number generator.
struct Random(SplitMix64);

impl Random {
    fn from_seed(seed: u64) -> Self {
        Self(SplitMix64::new(seed))
    }

    fn below(&mut self, end: usize) -> usize {
        (self.0.draw() % end as u64) as usize
    }

    fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }
}
