//! Measures commit and election latencies by watching the controller's Raft state change.

use crate::core::RaftMetrics;
use headwater_types::EndOffset;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The length of a sample window. As with Kafka's defaults, the metrics cover the current window and the previous one.
const WINDOW: Duration = Duration::from_secs(30);

/// The maximum number of appends that are timed at once. Further ones are only counted.
const TIMED_MAX: usize = 1_024;

/// The quorum's latencies and append rate in the last 30 to 60 s, as seen by this node. A value without samples is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct RaftTimings {
    /// The mean time from an append by this leader to its commit.
    pub commit_mean_ms: f64,
    /// The maximum time from an append by this leader to its commit.
    pub commit_max_ms: f64,
    /// The mean election time: from when this node became a candidate until it knew the leader.
    pub election_mean_ms: f64,
    /// The longest election: from when this node became a candidate until it knew the leader.
    pub election_max_ms: f64,
    /// The rate at which this node appends entries as the leader. Each entry is one record of the metadata log.
    pub appends_per_second: f64,
}

/// The samples behind [`RaftTimings`].
#[derive(Debug, Default)]
pub(super) struct Stopwatch {
    /// The start of the present window.
    since: Option<Instant>,
    current: Window,
    previous: Window,
    log_end: Option<EndOffset>,
    uncommitted: VecDeque<(EndOffset, Instant)>,
    candidate_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Window {
    commits: Samples,
    elections: Samples,
    appends: i64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Samples {
    count: u32,
    sum: Duration,
    max: Duration,
}

impl Stopwatch {
    /// Records the controller's current state.
    pub(super) fn record(&mut self, own: &RaftMetrics, now: Instant) {
        self.advance(now);
        match own.state {
            "candidate" | "prospective" => {
                self.candidate_since = self.candidate_since.or(Some(now))
            }
            "unattached" => {}
            _ => {
                if let Some(since) = self.candidate_since.take() {
                    self.current.elections.add(now - since);
                }
            }
        }
        let appended =
            self.log_end.replace(own.log_end).map_or(0, |before| own.log_end.0 - before.0);
        if own.state != "leader" {
            return self.uncommitted.clear();
        }
        if appended > 0 {
            self.current.appends += appended;
            self.uncommitted.push_back((own.log_end, now));
            self.uncommitted.truncate(TIMED_MAX);
        }
        let committed = self.uncommitted.partition_point(|(end, _)| *end <= own.high_watermark);
        for (_, since) in self.uncommitted.drain(..committed) {
            self.current.commits.add(now - since);
        }
    }

    pub(super) fn read(&mut self, now: Instant) -> RaftTimings {
        let covered = WINDOW + self.advance(now);
        let Self { current: present, previous: before, .. } = self;
        let [commit_mean_ms, commit_max_ms] = present.commits.mean_and_max_ms(before.commits);
        let [election_mean_ms, election_max_ms] =
            present.elections.mean_and_max_ms(before.elections);
        let appends_per_second = (present.appends + before.appends) as f64 / covered.as_secs_f64();
        RaftTimings {
            commit_mean_ms,
            commit_max_ms,
            election_mean_ms,
            election_max_ms,
            appends_per_second,
        }
    }

    /// Rotates out expired time windows, and returns the age of the current one.
    fn advance(&mut self, now: Instant) -> Duration {
        let since = self.since.get_or_insert(now);
        while now - *since >= WINDOW {
            *since += WINDOW;
            self.previous = std::mem::take(&mut self.current);
        }
        now - *since
    }
}

impl Samples {
    fn add(&mut self, time: Duration) {
        *self = Self { count: self.count + 1, sum: self.sum + time, max: self.max.max(time) };
    }

    fn mean_and_max_ms(self, other: Self) -> [f64; 2] {
        let mean = (self.sum + other.sum).checked_div(self.count + other.count).unwrap_or_default();
        [mean, self.max.max(other.max)].map(|time| time.as_secs_f64() * 1_000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_and_own_commits_are_timed_and_forgotten_after_two_windows() {
        let (mut watch, start) = (Stopwatch::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        for (seconds, state, end, committed) in [
            (0, "prospective", 5, 5),
            (1, "candidate", 5, 5),
            (4, "leader", 6, 5),
            (6, "leader", 8, 5),
            (7, "leader", 20, 8),
            (9, "follower", 30, 30),
        ] {
            let (log_end, high_watermark) = (EndOffset(end), EndOffset(committed));
            watch.record(
                &RaftMetrics { state, log_end, high_watermark, ..Default::default() },
                at(seconds),
            );
        }
        let expected = RaftTimings {
            commit_mean_ms: 2_000.0,
            commit_max_ms: 3_000.0,
            election_mean_ms: 4_000.0,
            election_max_ms: 4_000.0,
            appends_per_second: 0.5,
        };
        assert_eq!(watch.read(at(30)), expected);
        assert_eq!(watch.read(at(60)), RaftTimings::default());
    }
}
