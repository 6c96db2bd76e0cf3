//! Retries: backoff with seeded jitter, and which error codes are retriable.

use headwater_types::{ErrorCode, Retry, SplitMix64};

/// A backoff that grows from `initial_ms` to `max_ms`, with up to 20 % jitter so that clients that failed together do
/// not retry together (KIP-580). If `max_ms` is not above `initial_ms`, every wait is `max_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackoffPolicy {
    /// The first wait in milliseconds. 0 disables the backoff.
    pub initial_ms: u64,
    /// The longest wait in milliseconds.
    pub max_ms: u64,
}

impl BackoffPolicy {
    /// The defaults of Kafka's `reconnect.backoff.ms` and `reconnect.backoff.max.ms`.
    pub const RECONNECT: Self = Self { initial_ms: 50, max_ms: 1_000 };
}

impl Default for BackoffPolicy {
    /// The defaults of Kafka's `retry.backoff.ms` and `retry.backoff.max.ms`.
    fn default() -> Self {
        Self { initial_ms: 100, max_ms: 1_000 }
    }
}

/// The backoff state for consecutive failures.
#[derive(Clone, Debug)]
pub struct Backoff {
    policy: BackoffPolicy,
    failures: u32,
    random: SplitMix64,
}

impl Backoff {
    /// A backoff with no failures yet. The same seed gives the same waits.
    pub fn new(policy: BackoffPolicy, seed: u64) -> Self {
        Self { policy, failures: 0, random: SplitMix64::new(seed) }
    }

    /// Failures since the last success.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Records a failure, and returns how many milliseconds to wait before the next attempt.
    pub fn failed(&mut self) -> u64 {
        let doublings = self.failures.min(32);
        self.failures = self.failures.saturating_add(1);
        let BackoffPolicy { initial_ms, max_ms } = self.policy;
        if max_ms <= initial_ms {
            return max_ms;
        }
        let wait = initial_ms.saturating_mul(1 << doublings).min(max_ms);
        // The result is between 80 % and 120 % of the wait.
        let spread = wait.saturating_mul(2) / 5;
        let jitter = if spread == 0 { 0 } else { self.random.draw() % (spread + 1) };
        (wait - wait / 5).saturating_add(jitter).min(max_ms)
    }

    /// Records a success, which resets the backoff.
    pub fn succeeded(&mut self) {
        self.failures = 0;
    }
}

/// How a caller should handle a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Advice {
    /// Trying again cannot help.
    GiveUp,
    /// Retry the request after a backoff.
    Again,
    /// Retry the request after a metadata refresh.
    RefreshAndAgain,
}

/// The retry decision for an error code in a broker's response. An unknown code is not retried.
pub fn advice_for(code: i16) -> Advice {
    match ErrorCode::from_code(code) {
        // The active controller has changed, so refresh the metadata to find the new one.
        Some(ErrorCode::NotController) => Advice::RefreshAndAgain,
        // The group's coordinator has moved, so look it up again with FindCoordinator.
        Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => {
            Advice::RefreshAndAgain
        }
        Some(known) => match known.retry() {
            Retry::Never => Advice::GiveUp,
            Retry::Retriable => Advice::Again,
            Retry::RefreshMetadata => Advice::RefreshAndAgain,
        },
        None => Advice::GiveUp,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_the_maximum_within_a_fifth() {
        let mut backoff = Backoff::new(BackoffPolicy { initial_ms: 100, max_ms: 1_000 }, 7);
        for expected in [100, 200, 400, 800, 1_000, 1_000] {
            let wait = backoff.failed();
            let most = 1_000.min(expected * 6 / 5);
            assert!(wait >= expected * 4 / 5 && wait <= most, "{wait} for {expected}");
        }
        backoff.succeeded();
        assert!(backoff.failed() <= 120, "a success starts the series anew");
    }

    #[test]
    fn many_failures_neither_overflow_nor_grow() {
        let mut backoff = Backoff::new(BackoffPolicy { initial_ms: u64::MAX, max_ms: 50 }, 1);
        for _ in 0..100 {
            assert_eq!(backoff.failed(), 50, "there is nothing that could grow");
        }
        assert_eq!(Backoff::new(BackoffPolicy { initial_ms: 0, max_ms: 0 }, 1).failed(), 0);
    }

    #[test]
    fn one_seed_gives_one_series() {
        let series = |seed| {
            let mut backoff = Backoff::new(BackoffPolicy::default(), seed);
            (0..8).map(|_| backoff.failed()).collect::<Vec<_>>()
        };
        assert_eq!(series(3), series(3));
        assert_ne!(series(3), series(4));
    }

    #[test]
    fn the_error_code_determines_the_retry_decision() {
        assert_eq!(advice_for(ErrorCode::NotController.code()), Advice::RefreshAndAgain);
        assert_eq!(advice_for(ErrorCode::NotLeaderOrFollower.code()), Advice::RefreshAndAgain);
        assert_eq!(advice_for(ErrorCode::NotCoordinator.code()), Advice::RefreshAndAgain);
        assert_eq!(advice_for(ErrorCode::CoordinatorLoadInProgress.code()), Advice::Again);
        assert_eq!(advice_for(ErrorCode::RequestTimedOut.code()), Advice::Again);
        assert_eq!(advice_for(ErrorCode::TopicAlreadyExists.code()), Advice::GiveUp);
        assert_eq!(advice_for(999), Advice::GiveUp, "an unknown code is final");
    }
}
