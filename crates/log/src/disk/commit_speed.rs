//! Tells a fast disk from a slow one by the time of its group commits.

use super::DiskTask;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A commit is fast if it takes at most this long.
const FAST_COMMIT_MAX: Duration = Duration::from_millis(1);

/// A disk is slow after this many slow commits in a row. Fewer may only mean large commits or busy processors.
const SLOW_COMMITS_MAX: u32 = 256;

/// A commit that takes longer than this makes the disk slow at once.
const SLOW_COMMIT_MAX: Duration = Duration::from_millis(100);

/// A disk counts as slow until a fast commit is measured.
#[derive(Debug, Default)]
pub(super) struct CommitSpeed {
    /// The shell's clock. Nothing is measured without it.
    pub clock: OnceLock<fn() -> Instant>,
    slow_commits_left: AtomicU32,
}

impl CommitSpeed {
    /// Runs a task, and records its time if it is a group commit.
    pub fn measure<T>(&self, task: &DiskTask, run: impl FnOnce() -> T) -> T {
        let (DiskTask::Commit(_), Some(now)) = (task, self.clock.get()) else { return run() };
        let began = now();
        let outcome = run();
        self.record(now() - began);
        outcome
    }

    fn record(&self, took: Duration) {
        let left = match took <= FAST_COMMIT_MAX {
            true => SLOW_COMMITS_MAX,
            false if took > SLOW_COMMIT_MAX => 0,
            false => self.slow_commits_left.load(Relaxed).saturating_sub(1),
        };
        self.slow_commits_left.store(left, Relaxed);
    }

    pub fn is_fast(&self) -> bool {
        self.slow_commits_left.load(Relaxed) > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_fast_from_a_fast_commit_until_many_slow_ones_or_a_stall() {
        let speed = CommitSpeed::default();
        speed.record(2 * FAST_COMMIT_MAX);
        assert!(!speed.is_fast());
        speed.record(FAST_COMMIT_MAX);
        for _ in 0..SLOW_COMMITS_MAX {
            assert!(speed.is_fast());
            speed.record(2 * FAST_COMMIT_MAX);
        }
        assert!(!speed.is_fast());
        speed.record(FAST_COMMIT_MAX);
        speed.record(2 * SLOW_COMMIT_MAX);
        assert!(!speed.is_fast());
    }
}
