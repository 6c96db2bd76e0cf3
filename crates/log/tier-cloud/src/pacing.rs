//! Spaces the changes of one object, because Google Cloud Storage and R2 allow only one a second.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time between two changes of an object.
pub(crate) const CHANGE_GAP: Duration = Duration::from_millis(1_050);

pub(crate) struct Pacing {
    /// Whether the store is known to have the limit.
    is_on: AtomicBool,
    /// The keys that were changed or throttled within the last `CHANGE_GAP`, and when.
    recent: Mutex<BTreeMap<String, Instant>>,
}

impl Pacing {
    pub fn new(is_on: bool) -> Self {
        Self { is_on: AtomicBool::new(is_on), recent: Mutex::default() }
    }

    /// The time to wait before the next change of `key`.
    pub fn pause(&self, key: &str) -> Duration {
        self.recent().get(key).map_or(Duration::ZERO, |at| CHANGE_GAP.saturating_sub(at.elapsed()))
    }

    pub fn changed(&self, key: &str) {
        if self.is_on.load(Relaxed) {
            let mut recent = self.recent();
            recent.retain(|_, at| at.elapsed() < CHANGE_GAP);
            recent.insert(key.to_owned(), Instant::now());
        }
    }

    pub fn throttled(&self, key: &str) {
        self.is_on.store(true, Relaxed);
        self.changed(key);
    }

    fn recent(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
