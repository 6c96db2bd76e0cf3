//! Decides from a group's commits whether a job still runs. This is a core without I/O or clock.
//!
//! Flink commits after each checkpoint, which may be minutes apart. So a job counts as stopped only once it has missed
//! two commits. A single commit blocks nothing, because an operator may have reset the group.

/// Commits that are further apart do not block a cut-over.
const INTERVAL_MS_MAX: u64 = 15 * 60_000;
/// A silent group is reported for so long.
const NOTE_MS: u64 = 60 * 60_000;
/// The number of intervals of which the longest counts. The tasks of a job commit shortly after each other, and a
/// savepoint comes early.
const INTERVALS_KEPT: usize = 3;

/// The commits of one group since it has had no members.
#[derive(Default)]
pub(super) struct History {
    /// Since when each commit would have been seen, also one that repeats an offset.
    watched_ms: Option<u64>,
    last_commit_ms: Option<u64>,
    intervals_ms: [u64; INTERVALS_KEPT],
}

impl History {
    /// Records one look at the group. `is_exact` says that it would show a commit of the same offset.
    pub fn observe(&mut self, has_committed: bool, is_exact: bool, now_ms: u64) {
        self.watched_ms = is_exact.then(|| self.watched_ms.unwrap_or(now_ms));
        if !has_committed {
            return;
        }
        match self.silence_ms(now_ms).filter(|ms| *ms <= INTERVAL_MS_MAX) {
            Some(interval_ms) => {
                self.intervals_ms.rotate_left(1);
                let [.., newest] = &mut self.intervals_ms;
                *newest = interval_ms.max(1);
            }
            None => self.intervals_ms = [0; INTERVALS_KEPT],
        }
        self.last_commit_ms = Some(now_ms);
    }

    /// Whether the group commits regularly, and has not been silent for two intervals and for `quiet_ms`.
    pub fn is_active(&self, quiet_ms: u64, now_ms: u64) -> bool {
        let longest_ms = self.intervals_ms.into_iter().max().filter(|ms| *ms > 0);
        let both = longest_ms.zip(self.silence_ms(now_ms));
        both.is_some_and(|(longest_ms, silence_ms)| silence_ms < quiet_ms.max(2 * longest_ms))
    }

    pub fn has_recent_commit(&self, now_ms: u64) -> bool {
        self.silence_ms(now_ms).is_some_and(|ms| ms < NOTE_MS)
    }

    /// Whether a job of this group may run although no commit was seen.
    pub fn is_unknown(&self, now_ms: u64) -> bool {
        self.watched_ms.is_none_or(|since_ms| now_ms.saturating_sub(since_ms) < NOTE_MS)
    }

    fn silence_ms(&self, now_ms: u64) -> Option<u64> {
        Some(now_ms.saturating_sub(self.last_commit_ms?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first second after the last commit in which a cut-over with a quiet period of 10 s may finish.
    fn free_at(commits_s: &[u64]) -> u64 {
        let mut history = History::default();
        commits_s.iter().for_each(|at_s| history.observe(true, true, at_s * 1_000));
        let last_s = *commits_s.last().unwrap();
        (last_s..last_s + 9_999).find(|now_s| !history.is_active(10_000, now_s * 1_000)).unwrap()
    }

    #[test]
    fn a_job_blocks_until_it_has_missed_two_commits() {
        assert_eq!(free_at(&[7]), 7, "one reset");
        assert_eq!(free_at(&[0, 60, 961]), 961, "the interval is too long");
        assert_eq!(free_at(&[0, 900]), 2_700);
        assert_eq!(free_at(&[0, 1, 2]), 12, "the quiet period is longer");
        assert_eq!(free_at(&[0, 600, 605, 620]), 1_820, "a late task, and a savepoint");
        assert_eq!(free_at(&[0, 600, 660, 720, 780]), 900, "an old outage");
    }

    #[test]
    fn only_an_exact_watch_proves_a_silence() {
        let mut history = History::default();
        history.observe(false, false, 0);
        history.observe(false, true, NOTE_MS);
        assert!(history.is_unknown(2 * NOTE_MS - 1) && !history.is_unknown(2 * NOTE_MS));
        history.observe(true, false, 2 * NOTE_MS);
        assert!(
            history.has_recent_commit(3 * NOTE_MS - 1) && !history.has_recent_commit(3 * NOTE_MS)
        );
        assert!(history.is_unknown(9 * NOTE_MS));
    }
}
