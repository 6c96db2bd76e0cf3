//! Lets the pages of a session share a costly look at all partitions. Otherwise each visit would start one more.

use crate::failure::Outcome;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// A result serves so many times as long as it took. So the result of a small cluster is always fresh.
const AGE_PER_COST: u32 = 10;
const AGE_MAX: Duration = Duration::from_secs(10);

/// The last result, and the time until which it serves.
pub(super) struct Recent<T>(Mutex<Option<(Instant, Outcome<T>)>>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Recent(Mutex::new(None))
    }
}

impl<T: Clone> Recent<T> {
    /// Makes the next call look again.
    pub async fn forget(&self) {
        *self.0.lock().await = None;
    }

    pub async fn or(&self, look: impl Future<Output = Outcome<T>>) -> Outcome<T> {
        let mut last = self.0.lock().await;
        let began = Instant::now();
        if let Some((_, outcome)) = last.as_ref().filter(|(until, _)| began < *until) {
            return outcome.clone();
        }
        let outcome = look.await;
        let until = Instant::now() + (began.elapsed() * AGE_PER_COST).min(AGE_MAX);
        last.insert((until, outcome)).1.clone()
    }
}
