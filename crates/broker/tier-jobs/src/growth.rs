//! Estimates the time until a log directory is full, from the growth of the tiered replicas in it.

use super::Tier;
use super::pool::Pool;
use crate::host::Shared;
use headwater_types::{DirectoryId, TopicPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};

/// The time between two samples of disk usage, unless `remote.log.manager.task.interval.ms` is shorter.
const SAMPLE_EVERY_MS: u64 = 10_000;
/// The number of samples used to estimate when a disk will be full: five minutes' worth by default.
const SAMPLES_MAX: usize = 31;

#[derive(Default)]
pub(super) struct Disks {
    state: Mutex<State>,
    pool: Pool,
}

#[derive(Default)]
struct State {
    growth: Growth,
    due_ms: u64,
    seconds_until_full: Option<u64>,
}

/// The size of each replica, by log directory and partition.
type Sizes = BTreeMap<(DirectoryId, TopicPartition), u64>;

#[derive(Default)]
struct Growth {
    sizes: Sizes,
    /// For each sample: its time, and how many bytes each log directory grew since the previous sample.
    samples: VecDeque<(u64, BTreeMap<DirectoryId, i128>)>,
}

impl Growth {
    /// Records a sample of the replica sizes. A replica's first sample is only a baseline, because the size of a newly
    /// opened log is not growth.
    fn add(&mut self, now_ms: u64, sizes: Sizes) {
        let mut grown: BTreeMap<DirectoryId, i128> = BTreeMap::new();
        for (replica, &bytes) in &sizes {
            if let Some(&before) = self.sizes.get(replica) {
                *grown.entry(replica.0).or_default() += i128::from(bytes) - i128::from(before);
            }
        }
        self.sizes = sizes;
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back((now_ms, grown));
    }

    /// The seconds until the directory has used up `usable_bytes` at its recent growth rate. `None` if it is not
    /// growing.
    fn seconds_left(&self, directory: DirectoryId, usable_bytes: u64) -> Option<u64> {
        let elapsed_ms = self.samples.back()?.0.saturating_sub(self.samples.front()?.0);
        let samples = self.samples.iter().skip(1);
        let grown: i128 = samples.filter_map(|(_, grown)| grown.get(&directory)).sum();
        let grown = u128::try_from(grown).ok()?;
        let left_ms = (u128::from(usable_bytes) * u128::from(elapsed_ms)).checked_div(grown)?;
        u64::try_from(left_ms / 1_000).ok()
    }
}

impl Tier {
    /// Returns the estimated seconds until a log directory is full, if its tiered replicas keep growing at their recent
    /// rate.
    pub(super) fn seconds_until_full(&self) -> Option<u64> {
        self.disks.state.lock().seconds_until_full
    }

    pub(super) fn tick_disks(&self) {
        let every_ms = self.settings().remote_task_interval_ms.min(SAMPLE_EVERY_MS);
        let (now_ms, mut state) = (self.now_ms(), self.disks.state.lock());
        if now_ms >= state.due_ms && self.disks.pool.is_idle() {
            state.due_ms = now_ms + every_ms;
            self.run(&self.disks.pool, 1, |tier| {
                tier.with_node(|shared| tier.sample_disks(shared));
            });
        }
    }

    fn sample_disks(&self, shared: &Shared) {
        let view = shared.node.view();
        let tiered =
            view.partitions.iter().filter(|(key, _)| view.image.tier_topic(key.topic).is_some());
        let sizes: Sizes = tiered
            .filter_map(|(&key, partition)| {
                Some(((partition.log_dir().id(), key), partition.tier_status()?.local_bytes))
            })
            .collect();
        let log_dirs = shared.node.log_dirs().iter().filter(|log_dir| !log_dir.has_failed());
        let spaces: Vec<_> = log_dirs
            .filter_map(|log_dir| {
                Some((log_dir.id(), log_dir.storage().space().ok()?.usable_bytes))
            })
            .collect();
        let mut state = self.disks.state.lock();
        state.growth.add(self.now_ms(), sizes);
        let left =
            spaces.into_iter().filter_map(|(id, usable)| state.growth.seconds_left(id, usable));
        let least = left.min();
        state.seconds_until_full = least;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::{PartitionIndex, Uuid};

    const DIRECTORY: DirectoryId = Uuid([1; 16]);

    fn sizes(bytes: &[u64]) -> Sizes {
        let key = |index| TopicPartition { topic: Uuid([2; 16]), partition: PartitionIndex(index) };
        (0..).zip(bytes).map(|(index, &bytes)| ((DIRECTORY, key(index)), bytes)).collect()
    }

    #[test]
    fn only_the_recent_growth_of_known_replicas_counts() {
        let mut growth = Growth::default();
        growth.add(0, sizes(&[500]));
        growth.add(10_000, sizes(&[500, 9_000]));
        assert_eq!(growth.seconds_left(DIRECTORY, 1_000), None);
        growth.add(20_000, sizes(&[400, 9_300]));
        assert_eq!(growth.seconds_left(DIRECTORY, 1_000), Some(100), "10 bytes a second");
        assert_eq!(growth.seconds_left(Uuid([3; 16]), 1_000), None);
        for sample in 0..SAMPLES_MAX as u64 {
            growth.add(30_000 + sample, sizes(&[400, 9_300]));
        }
        assert_eq!(growth.seconds_left(DIRECTORY, 1_000), None);
    }
}
