//! A map with a bound, for schemas and everything that is derived from them.
//!
//! Each context of a registry counts ids from 1, so an id alone names no schema. Each entry has a scope for that reason:
//! a subject, or the topic that gives the subject.

use crate::limits::CACHED_WEIGHT_MAX;
use headwater_settings::{Budget, Memory};
use parking_lot::RwLock;
use std::collections::{BTreeMap, VecDeque};

/// A full cache drops its oldest entry.
pub struct Cache<K, V> {
    entries_max: usize,
    held: RwLock<Held<K, V>>,
}

struct Held<K, V> {
    scopes: BTreeMap<String, BTreeMap<K, V>>,
    /// All entries with their weights, from the oldest on.
    order: VecDeque<(String, K, usize)>,
    /// The sum of those weights.
    weight: usize,
}

impl<K: Ord + Clone, V: Clone> Cache<K, V> {
    pub fn new(entries_max: usize) -> Self {
        let held = Held { scopes: BTreeMap::new(), order: VecDeque::new(), weight: 0 };
        Self { entries_max, held: RwLock::new(held) }
    }

    pub fn get(&self, scope: &str, key: &K) -> Option<V> {
        self.held.read().scopes.get(scope)?.get(key).cloned()
    }

    /// Keeps the value, and gives it back.
    pub fn keep(&self, scope: &str, key: K, value: V) -> V {
        self.keep_weighing(scope, key, value, 0)
    }

    /// The same for a value that may be large. The newest entry stays, however much it weighs.
    pub(crate) fn keep_weighing(&self, scope: &str, key: K, value: V, weight: usize) -> V {
        let Held { scopes, order, weight: sum } = &mut *self.held.write();
        let entries = scopes.entry(scope.to_owned()).or_default();
        if entries.insert(key.clone(), value.clone()).is_none() {
            order.push_back((scope.to_owned(), key, weight));
            *sum += weight;
        }
        let weight_max = Memory::of_process().cap(Budget::Schemas, CACHED_WEIGHT_MAX);
        while (order.len() > self.entries_max || (*sum > weight_max && order.len() > 1))
            && let Some((scope, oldest, weight)) = order.pop_front()
            && let Some(entries) = scopes.get_mut(&scope)
        {
            *sum -= weight;
            entries.remove(&oldest);
            if entries.is_empty() {
                scopes.remove(&scope);
            }
        }
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_entries_displace_the_older_ones() {
        let (cache, half) = (Cache::new(10), CACHED_WEIGHT_MAX / 2);
        let kept = || (0..4).filter_map(|key| cache.get("", &key)).collect::<Vec<i32>>();
        for key in 0..3 {
            cache.keep_weighing("", key, key, half);
        }
        assert_eq!(kept(), [1, 2]);
        cache.keep_weighing("", 3, 3, 3 * half);
        assert_eq!(kept(), [3]);
    }

    #[test]
    fn a_full_cache_drops_its_oldest_entry_and_its_empty_scope() {
        let cache = Cache::new(2);
        for (scope, value) in [("a", 10), ("b", 20), ("b", 21), ("c", 30)] {
            cache.keep(scope, 1, value);
        }
        assert_eq!(["a", "b", "c"].map(|scope| cache.get(scope, &1)), [None, Some(21), Some(30)]);
        assert_eq!(cache.held.read().scopes.len(), 2);
    }
}
