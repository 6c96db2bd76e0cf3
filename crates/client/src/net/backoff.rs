//! Exponential backoff that returns a `Duration`, for services, connectors and the supervisor. It wraps the client
//! core's backoff.

use super::environment;
use crate::core::{Backoff, BackoffPolicy};
use std::time::Duration;

/// A backoff whose pauses double, with 20 % jitter. They stay between the `first` and `longest` arguments of `new`.
#[derive(Clone, Debug)]
pub struct ExponentialBackoff {
    backoff: Backoff,
    min_ms: u64,
}

impl ExponentialBackoff {
    /// Creates a backoff whose pauses grow from `first` to `longest`. If `longest` is not above `first`, each pause is
    /// `longest`.
    pub fn new(first: Duration, longest: Duration) -> Self {
        let [initial_ms, max_ms] =
            [first, longest].map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
        // Use a fixed seed in simulation. Drawing one from the simulator would change the seeds of all clients created
        // later.
        let seed = if environment::simulated().is_some() { 0 } else { environment::seed() };
        let backoff = Backoff::new(BackoffPolicy { initial_ms, max_ms }, seed);
        Self { backoff, min_ms: initial_ms.min(max_ms) }
    }

    /// The pause before the next attempt.
    pub fn next_pause(&mut self) -> Duration {
        Duration::from_millis(self.backoff.failed().max(self.min_ms))
    }

    /// Resets the backoff to its initial pause.
    pub fn reset(&mut self) {
        self.backoff.succeeded();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pause_is_within_the_first_and_the_longest() {
        let ms = Duration::from_millis;
        for (first, longest) in [(100, 110), (200, 10), (0, 0), (1, u64::MAX)] {
            let mut backoff = ExponentialBackoff::new(ms(first), ms(longest));
            let bounds = ms(first.min(longest))..=ms(longest);
            assert!((0..100).all(|_| bounds.contains(&backoff.next_pause())), "{bounds:?}");
        }
    }
}
