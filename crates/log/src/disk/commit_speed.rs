//! Tells a fast disk from a slow one by the time of its group commits.

use super::DiskTask;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// A commit is fast if it takes at most this long.
const FAST_COMMIT_MAX: Duration = Duration::from_millis(1);

/// A disk is slow after this many slow commits in a row. Fewer may only mean large commits or busy processors.
const SLOW_COMMITS_MAX: u32 = 256;

/// A commit that takes longer than this makes the disk slow at once.
const SLOW_COMMIT_MAX: Duration = Duration::from_millis(100);

/// The speed of each log directory. It counts as slow until a fast commit is measured.
#[derive(Debug, Default)]
pub(super) struct CommitSpeed {
    /// The shell's clock. Nothing is measured without it.
    pub clock: OnceLock<fn() -> Instant>,
    slow_commits_left: Mutex<BTreeMap<OsString, u32>>,
}

impl CommitSpeed {
    /// Runs a task, and records its time if it is a group commit.
    pub fn measure<T>(&self, task: &DiskTask, run: impl FnOnce() -> T) -> T {
        let (DiskTask::Commit(commit), Some(now)) = (task, self.clock.get()) else { return run() };
        let began = now();
        let outcome = run();
        self.record(commit.log_dir(), now() - began);
        outcome
    }

    fn record(&self, log_dir: &Path, took: Duration) {
        let all = &mut *self.slow_commits_left.lock();
        let left = match all.get_mut(log_dir.as_os_str()) {
            Some(left) => left,
            None => all.entry(log_dir.into()).or_default(),
        };
        *left = match took <= FAST_COMMIT_MAX {
            true => SLOW_COMMITS_MAX,
            false if took > SLOW_COMMIT_MAX => 0,
            // A longer commit counts as several, because fetches for other directories may wait for it.
            false => left.saturating_sub(took.subsec_millis().div_ceil(2)),
        };
    }

    pub fn is_fast(&self, log_dir: &Path) -> bool {
        self.slow_commits_left.lock().get(log_dir.as_os_str()).is_some_and(|left| *left > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_fast_from_a_fast_commit_until_many_slow_ones_or_a_stall() {
        let (speed, dir, other) = (CommitSpeed::default(), Path::new("/a"), Path::new("/b"));
        speed.record(dir, 2 * FAST_COMMIT_MAX);
        assert!(!speed.is_fast(dir));
        speed.record(dir, FAST_COMMIT_MAX);
        for _ in 0..SLOW_COMMITS_MAX {
            assert!(speed.is_fast(dir));
            speed.record(dir, 2 * FAST_COMMIT_MAX);
            speed.record(other, FAST_COMMIT_MAX);
        }
        assert!(!speed.is_fast(dir));
        speed.record(dir, FAST_COMMIT_MAX);
        speed.record(dir, 2 * SLOW_COMMIT_MAX);
        assert!(!speed.is_fast(dir));
        speed.record(dir, FAST_COMMIT_MAX);
        (0..13).for_each(|_| speed.record(dir, 40 * FAST_COMMIT_MAX));
        assert!(!speed.is_fast(dir));
    }
}
