//! Decides whether a group commit waits for more appends.
//!
//! A producer with five requests in flight sends the next five when it gets the responses. If a commit begins with the
//! first of them, the other four miss it, and from then on each request waits for two syncs. So a commit waits until as
//! many appends have arrived as the previous one covered, but for less time than a sync takes.
//!
//! Producers that send at their own pace gain nothing from the delay, because their appends do not arrive in time. Each
//! delay that times out (a miss) makes later delays rarer.

use std::time::Duration;

/// The upper limit on how long a group commit waits for more appends, even if commits are slow.
const DELAY_MAX: Duration = Duration::from_millis(10);
/// The next group commit is delayed only after a commit of at most this many bytes. Merging larger commits saves
/// little, because their duration depends mostly on their size.
const BYTES_MAX: usize = 256 * 1024;
/// The maximum exponent of the backoff. If delays keep ending without the expected appends, only about one in
/// `2^BACKOFF_MAX` commits is delayed.
const BACKOFF_MAX: u32 = 8;

/// Tracks the recent group commits of one log directory, to decide whether the next commit waits for more appends.
#[derive(Debug, Default)]
pub(crate) struct CommitDelay {
    /// The number of appends in the latest group commit. It is 0 after a large commit, so that the next one is not
    /// delayed.
    covered: u32,
    /// The two most recently measured group commit durations.
    times: [Duration; 2],
    /// While a commit is being delayed, the number of appends that it waits for.
    target_appends: Option<u32>,
    backoff: u32,
    /// How many more commits begin without delay.
    skipped: u32,
}

impl CommitDelay {
    /// Records the end of a commit, during which `pending` appends arrived. Returns the maximum delay of the next
    /// commit.
    pub fn end_commit(&mut self, took: Option<Duration>, pending: u32) -> Option<Duration> {
        if let Some(took) = took {
            self.times = [self.times[1], took];
        }
        let (covered, time) = (std::mem::take(&mut self.covered), self.times[0].min(self.times[1]));
        let wanted = covered.saturating_add(pending);
        if covered == 0 || wanted < 2 || time.is_zero() {
            return None;
        }
        if let Some(skipped) = self.skipped.checked_sub(1) {
            self.skipped = skipped;
            return None;
        }
        self.target_appends = Some(wanted);
        Some((time * 3 / 4).min(DELAY_MAX))
    }

    /// Whether enough appends have arrived to end the running delay.
    pub fn is_over(&self, pending: u32) -> bool {
        self.target_appends.is_some_and(|wanted| pending >= wanted)
    }

    /// Ends the current delay, if any. If `pending` is below the target number of appends, the delay did not pay off,
    /// so later commits are delayed less often.
    pub fn end_delay(&mut self, pending: u32) {
        match self.target_appends.take() {
            None => {}
            Some(wanted) if pending >= wanted => self.backoff = self.backoff.saturating_sub(1),
            Some(_) => {
                self.skipped = (1 << self.backoff) - 1;
                self.backoff = (self.backoff + 2).min(BACKOFF_MAX);
            }
        }
    }

    /// Records the start of a commit. `bytes` is `None` if the commit is too large for the journal.
    pub fn begin_commit(&mut self, appends: u32, bytes: Option<usize>) {
        self.covered = if bytes.is_some_and(|bytes| bytes <= BYTES_MAX) { appends } else { 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const SYNC_US: u64 = 2_000;
    const COMMITS: usize = 5_000;

    /// Simulates group commits for requests with the given arrival times, and returns their sorted latencies. With
    /// `turnaround_us`, each response triggers a new request, and those arrive `turnaround_us` apart.
    fn latencies(arrivals: impl Iterator<Item = u64>, turnaround_us: Option<u64>) -> Vec<u64> {
        let (mut arrivals, mut delay) = (VecDeque::from_iter(arrivals), CommitDelay::default());
        let (mut now, mut latencies) = (0, Vec::new());
        let pending = |arrivals: &VecDeque<u64>, now| arrivals.partition_point(|at| *at <= now);
        for _ in 0..COMMITS {
            now = arrivals[0].max(now);
            let covered = pending(&arrivals, now);
            delay.begin_commit(covered as u32, Some(1_000));
            now += SYNC_US;
            latencies.extend(arrivals.drain(..covered).map(|at| now - at));
            if let Some(each) = turnaround_us {
                arrivals.extend((1..=covered as u64).map(|count| now + count * each));
            }
            let took = Some(Duration::from_micros(SYNC_US));
            let wait = delay.end_commit(took, pending(&arrivals, now) as u32).unwrap_or_default();
            let until = now + wait.as_micros() as u64;
            while now < until && !delay.is_over(pending(&arrivals, now) as u32) {
                now += 10;
            }
            delay.end_delay(pending(&arrivals, now) as u32);
        }
        latencies.sort_unstable();
        latencies
    }

    #[test]
    fn pipelined_requests_end_up_sharing_one_sync() {
        let all = latencies((0..5).map(|count| count * 100), Some(100));
        assert!(all.len() > 5 * COMMITS - 20, "{} requests", all.len());
        assert!(all[all.len() * 999 / 1_000] <= SYNC_US + 400);
    }

    #[test]
    fn one_request_in_flight_is_never_delayed() {
        assert_eq!(latencies([0].into_iter(), Some(100)).last(), Some(&SYNC_US));
    }

    #[test]
    fn producers_at_their_own_pace_are_hardly_ever_delayed() {
        for mean_gap_us in [100, 500, 2_000, 8_000] {
            let (mut random, mut at) = (1_u64, 0.0);
            let arrivals = (0..40 * COMMITS).map(|_| {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let uniform = ((random >> 11) + 1) as f64 / (1_u64 << 53) as f64;
                at -= uniform.ln() * f64::from(mean_gap_us);
                at as u64
            });
            // Without a commit delay, a request waits for at most two syncs. The delay must keep the 99th percentile
            // within that bound.
            let all = latencies(arrivals, None);
            assert!(all[all.len() * 99 / 100] <= 2 * SYNC_US, "every {mean_gap_us} µs");
        }
    }

    #[test]
    fn a_delay_follows_only_small_commits_and_ignores_one_slow_sync() {
        let mut delay = CommitDelay::default();
        let mut commit = |bytes, ms| {
            delay.begin_commit(5, bytes);
            delay.end_commit(Some(Duration::from_millis(ms)), 0)
        };
        assert_eq!(commit(None, 4), None);
        assert_eq!(commit(Some(BYTES_MAX + 1), 4), None);
        assert_eq!(commit(Some(BYTES_MAX), 9_000), Some(Duration::from_millis(3)));
        assert_eq!(commit(Some(1), 9_000), Some(DELAY_MAX));
    }
}
