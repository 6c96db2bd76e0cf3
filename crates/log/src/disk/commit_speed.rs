//! Tells a fast disk from a slow one by the time of its group commits.

use super::DiskTask;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A commit is fast if it takes at most this long. Local SSDs need less, and network volumes usually more.
const FAST_COMMIT_MAX: Duration = Duration::from_millis(1);

/// A disk is slow after this many slow commits in a row. Fewer may only mean large commits or busy processors.
const SLOW_COMMITS_MAX: u32 = 256;

/// The number of slow commits that are left until the disk counts as slow. A new disk is slow.
#[derive(Debug, Default)]
pub(super) struct CommitSpeed(AtomicU32);

impl CommitSpeed {
    /// Runs a task, and records its time if it is a group commit.
    pub fn measure<T>(&self, task: &DiskTask, run: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let outcome = run();
        if matches!(task, DiskTask::Commit(_)) {
            self.record(began.elapsed());
        }
        outcome
    }

    fn record(&self, took: Duration) {
        let left = self.0.load(Relaxed).saturating_sub(1);
        self.0.store(if took <= FAST_COMMIT_MAX { SLOW_COMMITS_MAX } else { left }, Relaxed);
    }

    pub fn is_fast(&self) -> bool {
        self.0.load(Relaxed) > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_fast_from_a_fast_commit_until_many_slow_ones() {
        let speed = CommitSpeed::default();
        speed.record(2 * FAST_COMMIT_MAX);
        assert!(!speed.is_fast());
        speed.record(FAST_COMMIT_MAX);
        for _ in 0..SLOW_COMMITS_MAX {
            assert!(speed.is_fast());
            speed.record(2 * FAST_COMMIT_MAX);
        }
        assert!(!speed.is_fast());
    }
}
