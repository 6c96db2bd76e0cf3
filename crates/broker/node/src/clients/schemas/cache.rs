//! The cached results of schema registry lookups, and the pending lookups.
//!
//! A registered schema id stays valid until a later lookup reports it missing, so cached ids are accepted while the
//! registry is down. A "not found" result applies only to requests that arrived before the lookup began, because the id
//! may have been registered since.

use super::SchemaQuery;
use crate::outbox::Outbox;
use crate::shell::Timer;
use headwater_types::{Now, Ticket};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The age in ms after which a cached valid schema id is looked up again on its next use. Records are accepted without
/// waiting for that lookup.
const REFRESH_MS: u64 = 60_000;

/// For this long after a registry lookup fails, requests with that schema id fail at once, in ms. Waiting for another
/// lookup would hold up the other topics on their connection.
const FAILURE_KEPT_MS: u64 = 10_000;

/// The maximum number of cached results. Beyond that the oldest tenth is evicted.
const RESULTS_MAX: usize = 100_000;

/// The maximum number of registry lookups that are queued for the shell to run. Further lookups are queued only once
/// there is room.
const QUEUED_MAX: usize = 1_000;

/// The maximum number of queued schema lookups per topic, so that a producer that sends random schema ids does not
/// delay other topics.
const QUEUED_OF_TOPIC_MAX: usize = 32;

/// A logical clock that counts the schema registry lookups begun so far. It shows whether a lookup began before or
/// after a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LookupSequence(u64);

/// The result of checking one schema id against the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Registered,
    NotRegistered,
    /// The last lookup in the schema registry failed.
    Unavailable,
    /// The request must wait for a schema registry lookup.
    Pending,
}

/// A lookup that the shell is running. The shell passes it back to [`SchemaCache::complete_lookup`].
#[derive(Debug)]
pub struct Lookup {
    /// The schema and subjects to look up.
    pub query: SchemaQuery,
    began: LookupSequence,
}

#[derive(Clone, Copy)]
struct CachedResult {
    /// Whether the registry has the schema under one of the subjects. `None` if the lookup failed.
    is_registered: Option<bool>,
    began: LookupSequence,
    at_ms: u64,
}

/// The schemas that this broker has looked up.
#[derive(Default)]
pub struct SchemaCache {
    has_registry: AtomicBool,
    lookups: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    results: BTreeMap<SchemaQuery, CachedResult>,
    queued: VecDeque<SchemaQuery>,
    /// The lookups that are queued or in flight.
    pending: BTreeSet<SchemaQuery>,
    /// The waiting requests. Each completed lookup wakes all of them.
    waiters: Vec<Ticket>,
}

impl SchemaCache {
    /// Records that a schema registry is configured, so the shell will run the queued lookups.
    pub fn use_registry(&self) {
        self.has_registry.store(true, Relaxed);
    }

    pub(crate) fn has_registry(&self) -> bool {
        self.has_registry.load(Relaxed)
    }

    pub(crate) fn sequence(&self) -> LookupSequence {
        LookupSequence(self.lookups.load(Relaxed))
    }

    /// Checks in the cache whether a schema id is registered, and queues a schema registry lookup if needed.
    pub(crate) fn check(
        &self,
        query: &SchemaQuery,
        since: LookupSequence,
        now: Now,
        out: &mut Outbox,
    ) -> Verdict {
        let mut state = self.state.lock();
        let (verdict, asks) = match state.results.get(query).copied() {
            Some(CachedResult { is_registered: Some(true), at_ms, .. }) => {
                (Verdict::Registered, now.monotonic_ms.saturating_sub(at_ms) >= REFRESH_MS)
            }
            Some(CachedResult { is_registered: Some(false), began, .. }) if began >= since => {
                (Verdict::NotRegistered, false)
            }
            Some(CachedResult { is_registered: None, began, .. }) => {
                (Verdict::Unavailable, began < since)
            }
            _ => (Verdict::Pending, true),
        };
        if asks && state.has_capacity_for(query) && state.pending.insert(query.clone()) {
            state.queued.push_back(query.clone());
            out.schedule(Timer::SchemaLookups, None);
        }
        verdict
    }

    /// Registers a request to be woken when the next lookup completes. The request must check its schema ids after this
    /// call, or it may miss that lookup's result.
    pub(crate) fn wait(&self, ticket: Ticket) {
        self.state.lock().waiters.push(ticket);
    }

    pub(crate) fn stop_waiting(&self, ticket: Ticket) {
        self.state.lock().waiters.retain(|waiter| *waiter != ticket);
    }

    /// The next lookup to send to the registry.
    pub fn next_lookup(&self) -> Option<Lookup> {
        let query = self.state.lock().queued.pop_front()?;
        Some(Lookup { query, began: LookupSequence(self.lookups.fetch_add(1, Relaxed)) })
    }

    /// Stores the result of a lookup. `is_registered` is `None` if the lookup failed.
    pub fn complete_lookup(
        &self,
        Lookup { query, began }: Lookup,
        is_registered: Option<bool>,
        now: Now,
        out: &mut Outbox,
    ) {
        let mut state = self.state.lock();
        state.pending.remove(&query);
        let before = state.results.get(&query).and_then(|cached| cached.is_registered);
        let is_registered = is_registered.or(before.filter(|was_registered| *was_registered));
        if state.results.len() >= RESULTS_MAX {
            state.evict_oldest();
        }
        state.results.insert(query, CachedResult { is_registered, began, at_ms: now.monotonic_ms });
        state.waiters.drain(..).for_each(|ticket| out.wake(ticket));
    }

    /// Evicts old results of lookups that failed or found no registered schema.
    pub(crate) fn tick(&self, now: Now) {
        self.state.lock().results.retain(|_, cached| {
            cached.is_registered == Some(true)
                || now.monotonic_ms.saturating_sub(cached.at_ms) < FAILURE_KEPT_MS
        });
    }
}

impl State {
    fn has_capacity_for(&self, query: &SchemaQuery) -> bool {
        let of_topic = self.queued.iter().filter(|it| it.subjects.topic == query.subjects.topic);
        self.queued.len() < QUEUED_MAX && of_topic.count() < QUEUED_OF_TOPIC_MAX
    }

    fn evict_oldest(&mut self) {
        let mut ages: Vec<LookupSequence> =
            self.results.values().map(|cached| cached.began).collect();
        ages.sort_unstable();
        let oldest_kept = ages.get(RESULTS_MAX / 10).copied();
        self.results.retain(|_, cached| Some(cached.began) >= oldest_kept);
    }
}
