//! A cache that forgets old entries, so that a long-lived client does not grow with each topic or group that it has seen.

use super::limits::{SWEEP_ENTRIES_MIN, SWEEP_INTERVAL_MS};
use std::collections::BTreeMap;

/// An entry survives one sweep, so the caller that has looked it up has a whole interval to read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Expiring<V> {
    young: BTreeMap<String, V>,
    /// The next sweep drops these. No key is in both maps.
    old: BTreeMap<String, V>,
    swept_ms: u64,
}

impl<V> Default for Expiring<V> {
    fn default() -> Self {
        Self { young: BTreeMap::new(), old: BTreeMap::new(), swept_ms: 0 }
    }
}

impl<V> Expiring<V> {
    pub fn get(&self, key: &str) -> Option<&V> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.young.keys().chain(self.old.keys())
    }

    pub fn insert(&mut self, key: String, value: V) {
        self.old.remove(&key);
        self.young.insert(key, value);
    }

    pub fn remove(&mut self, key: &str) {
        self.young.remove(key);
        self.old.remove(key);
    }

    pub fn retain(&mut self, keep: impl Fn(&String) -> bool) {
        self.young.retain(|key, _| keep(key));
        self.old.retain(|key, _| keep(key));
    }

    /// Whether a sweep is due. `other_entries` counts the entries elsewhere that the same sweep covers.
    pub fn is_due(&self, now_ms: u64, other_entries: usize) -> bool {
        // The cache may be a copy from a client with another clock.
        now_ms.abs_diff(self.swept_ms) >= SWEEP_INTERVAL_MS
            && self.young.len() + self.old.len() + other_entries >= SWEEP_ENTRIES_MIN
    }

    pub fn sweep(&mut self, now_ms: u64) {
        self.old = std::mem::take(&mut self.young);
        self.swept_ms = now_ms;
    }
}
