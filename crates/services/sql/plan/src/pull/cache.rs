//! Keeps the plans of pull queries. Queries that differ only in their `WHERE` share an entry.
//!
//! The key of an entry has the rest of the query and all its settings. An entry counts only while the catalog has the
//! same definition of its source. The cache knows no callers, so the server checks permissions before it asks.

use crate::pull::PullQuery;
use crate::pull::query::Plan;
use crate::{Binder, Catalog, Settings};
use headwater_sql_syntax::{Query, SqlError};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The size of all entries. A unit is a byte of SQL, or a part of a type or a constant. It takes about 64 bytes at most.
const CACHE_SIZE_MAX: usize = 256 << 10;
const UNIT_BYTES: usize = 64;
/// The cache does not keep a larger plan.
const ENTRY_SIZE_MAX: usize = CACHE_SIZE_MAX / 16;

/// The plans of one server. All its binders must have the same functions and the same log.
pub struct PlanCache {
    entries: Mutex<Entries>,
    size_max: usize,
}

impl Default for PlanCache {
    fn default() -> Self {
        Self::within(usize::MAX)
    }
}

/// The query without its `WHERE`, and its settings.
type Key = (String, Settings);

#[derive(Default)]
struct Entries {
    plans: BTreeMap<Key, Arc<Plan>>,
    /// It includes the entries that newer ones have replaced.
    size: usize,
}

impl PlanCache {
    /// A cache that takes at most about so many bytes.
    pub fn within(bytes: usize) -> Self {
        Self { entries: Mutex::default(), size_max: CACHE_SIZE_MAX.min(bytes / UNIT_BYTES) }
    }

    /// Gives the same result as [`PullQuery::plan`], and leaves `query` as it was.
    ///
    /// # Errors
    ///
    /// As [`PullQuery::plan`].
    pub fn plan(
        &self,
        query: &mut Query,
        catalog: &Catalog,
        binder: &Binder,
    ) -> Result<PullQuery, SqlError> {
        let key = key_of(query, binder);
        let known = self.entries().plans.get(&key).cloned();
        let plan = match known.filter(|plan| plan.is_current(&query.from.name, catalog)) {
            Some(plan) => plan,
            None => {
                let plan = Arc::new(Plan::new(query, catalog, binder)?);
                // A call can hold a compiled pattern of any size, or a result that was computed ahead.
                if !plan.has_calls {
                    let settings: usize = key.1.iter().map(|it| it.0.len() + it.1.len()).sum();
                    let size =
                        key.0.len() + settings + binder.statement_size() + plan.source_size();
                    self.insert(key, &plan, size);
                }
                plan
            }
        };
        PullQuery::new(plan, query, binder)
    }

    /// A full cache starts again, because a miss costs only microseconds.
    fn insert(&self, key: Key, plan: &Arc<Plan>, size: usize) {
        if size > ENTRY_SIZE_MAX.min(self.size_max) {
            return;
        }
        let mut entries = self.entries();
        if entries.size + size > self.size_max {
            *entries = Entries::default();
        }
        entries.size += size;
        entries.plans.insert(key, Arc::clone(plan));
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The parser has replaced the variables and the named types, so the text holds their values.
fn key_of(query: &mut Query, binder: &Binder) -> Key {
    let filter = query.filter.take();
    let key = (query.to_string(), binder.settings.clone());
    query.filter = filter;
    key
}
