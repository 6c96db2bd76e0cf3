//! Decides which objects of the remote tier are in memory, and which are downloaded next. It has no threads and no clock.
//!
//! A download continues even if the fetch that requested it has ended, and the object stays cached until it is first
//! read. So every reader makes progress, however slow the store and however small the cache.

use headwater_tier::Error;
use headwater_types::{Ticket, WorkerId};
use std::collections::{BTreeMap, VecDeque};

/// How long a downloaded object that a reader requested is protected from eviction while it is still unread. Read-ahead
/// may also evict objects that have been unused for this long.
const FIRST_READ_MS: u64 = 5_000;
/// How long a partly read chunk is protected from eviction, for the reader's next fetch.
const NEXT_READ_MS: u64 = 500;
/// How long a download error stays cached, so that all waiting readers see it.
const FAILURE_MS: u64 = 1_000;

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// The maximum total size of cached objects and running downloads, in bytes.
    pub bytes: usize,
    /// The maximum number of concurrent requests to the store.
    pub downloads: usize,
    /// The maximum number of queued downloads.
    pub queued: usize,
}

/// An object to download. `job` holds the details that the shell needs to download it.
pub(super) struct Download<K, J> {
    pub key: K,
    pub job: J,
    pub bytes: usize,
    /// Whether the object is a segment index. An index never waits for cache space, because a reader needs it to
    /// consume a cached chunk and so free that chunk's space.
    pub is_index: bool,
}

/// How a reader has used an object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    Lookup,
    ReadInPart,
    ReadToEnd,
}

pub(super) struct Cache<K, J, V> {
    pub limits: Limits,
    ready: BTreeMap<K, CacheEntry<V>>,
    /// The keys of `ready` in the order of eviction.
    order: BTreeMap<Rank, K>,
    /// The queued and the running downloads.
    pending: BTreeMap<K, PendingDownload>,
    queue: VecDeque<Download<K, J>>,
    /// Recent failures, each with its time.
    failures: BTreeMap<K, (Error, u64)>,
    /// The parked requests whose downloads did not fit into the queue.
    overflow: Tickets,
    bytes: usize,
    running: usize,
    uses: u64,
}

/// The eviction rank: whether the object has unread records, and the sequence number of its last use.
type Rank = (bool, u64);

/// The tickets of parked requests, keyed by worker and by the request's slot in that worker. A new ticket replaces an
/// older one for the same slot, so a hung download does not accumulate tickets.
type Tickets = BTreeMap<(WorkerId, u32), Ticket>;

struct CacheEntry<V> {
    value: V,
    bytes: usize,
    rank: Rank,
    used_ms: u64,
    kept_until_ms: u64,
}

#[derive(Default)]
struct PendingDownload {
    /// The cache space reserved for the download. Zero while it is still queued.
    bytes: usize,
    is_demanded: bool,
    /// Whether this is the last object of its store request. One request can download several adjacent objects.
    ends_request: bool,
    tickets: Tickets,
}

impl<K: Clone + Ord, J, V: Clone> Cache<K, J, V> {
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            ready: BTreeMap::new(),
            order: BTreeMap::new(),
            pending: BTreeMap::new(),
            queue: VecDeque::new(),
            failures: BTreeMap::new(),
            overflow: Tickets::new(),
            bytes: 0,
            running: 0,
            uses: 0,
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn get(&self, key: &K, now_ms: u64) -> Option<Result<V, Error>> {
        if let Some(ready) = self.ready.get(key) {
            return Some(Ok(ready.value.clone()));
        }
        let (error, at_ms) = self.failures.get(key)?;
        (now_ms < at_ms + FAILURE_MS).then(|| Err(error.clone()))
    }

    pub fn touch(&mut self, key: &K, how: Use, now_ms: u64) {
        let Some(ready) = self.ready.get_mut(key) else { return };
        self.order.remove(&ready.rank);
        self.uses += 1;
        ready.rank = (how != Use::ReadToEnd, self.uses);
        ready.used_ms = now_ms;
        ready.kept_until_ms = if how == Use::ReadInPart { now_ms + NEXT_READ_MS } else { 0 };
        self.order.insert(ready.rank, key.clone());
    }

    /// Queues the download of an object that [`Cache::get`] did not find. `ticket` identifies the reader's parked
    /// request, and `finish` returns it when the reader should retry.
    pub fn demand(&mut self, download: Download<K, J>, ticket: Option<Ticket>) {
        let is_new = !self.pending.contains_key(&download.key);
        let waiting = ticket.map(|ticket| ((ticket.worker, ticket.place), ticket));
        // Double the queue limit for an index download, so that it is accepted even when chunk downloads have filled
        // the queue.
        let queued_max = self.limits.queued.saturating_mul(1 + usize::from(download.is_index));
        if is_new && self.queue.len() >= queued_max {
            return self.overflow.extend(waiting);
        }
        let pending = self.pending.entry(download.key.clone()).or_default();
        pending.is_demanded = true;
        pending.tickets.extend(waiting);
        if is_new {
            let indexes = self.queue.iter().take_while(|one| one.is_index).count();
            self.queue.insert(if download.is_index { indexes } else { self.queue.len() }, download);
        }
    }

    /// Returns the next queued download, if a thread and cache space are available. The caller must report its result
    /// with [`Cache::finish`].
    pub fn start_next(&mut self, now_ms: u64) -> Option<Download<K, J>> {
        let next = self.queue.front().filter(|_| self.running < self.limits.downloads)?;
        let (bytes, is_forced) = (next.bytes, next.is_index);
        if !self.evict_for(bytes, is_forced, |one| one.kept_until_ms <= now_ms) {
            return None;
        }
        let download = self.queue.pop_front()?;
        self.reserve(&download);
        self.begin_request(&download.key);
        Some(download)
    }

    /// Starts one read-ahead request for adjacent objects, unless it would take a thread or cache space that other
    /// readers need. Returns the objects that the request reads. [`Cache::finish`] must follow for each, in order.
    ///
    /// With `is_far` (objects far ahead of the reader), half of the threads and of the cache are left to other readers.
    pub fn start_ahead(
        &mut self,
        mut objects: Vec<Download<K, J>>,
        is_far: bool,
        now_ms: u64,
    ) -> Vec<Download<K, J>> {
        // Mark the already cached objects as recently used, so that read-ahead data expires only after its reader has
        // gone.
        for one in &objects {
            if let Some(ready) = self.ready.get_mut(&one.key) {
                ready.used_ms = now_ms;
            }
        }
        let is_known = |one: &Download<K, J>| {
            self.pending.contains_key(&one.key) || self.get(&one.key, now_ms).is_some()
        };
        objects.drain(..objects.iter().take_while(|one| is_known(one)).count());
        objects.truncate(objects.iter().take_while(|one| !is_known(one)).count());
        let downloads_max = self.limits.downloads / if is_far { 2 } else { 1 };
        if objects.is_empty() || !self.queue.is_empty() || self.running >= downloads_max {
            return Vec::new();
        }
        let is_useless = |one: &CacheEntry<V>| !one.rank.0 || one.used_ms + FIRST_READ_MS <= now_ms;
        if is_far {
            let useless = self.ready.values().filter(|one| is_useless(one));
            let needed = self.bytes - useless.map(|one| one.bytes).sum::<usize>();
            if needed + objects.iter().map(|one| one.bytes).sum::<usize>() > self.limits.bytes / 2 {
                return Vec::new();
            }
        }
        let mut started = Vec::new();
        for one in objects {
            if !self.evict_for(one.bytes, false, is_useless) {
                break;
            }
            self.reserve(&one);
            started.push(one);
        }
        if let Some(last) = started.last() {
            self.begin_request(&last.key);
        }
        started
    }

    /// Records a download's result, with its size in memory. Returns the requests to wake.
    pub fn finish(
        &mut self,
        key: K,
        result: Result<(V, usize), Error>,
        now_ms: u64,
    ) -> Vec<Ticket> {
        let Some(pending) = self.pending.remove(&key) else { return Vec::new() };
        self.running -= usize::from(pending.ends_request);
        self.bytes -= pending.bytes;
        match result {
            Ok((value, bytes)) => {
                self.uses += 1;
                self.bytes += bytes;
                let rank = (true, self.uses);
                let kept_until_ms = if pending.is_demanded { now_ms + FIRST_READ_MS } else { 0 };
                self.order.insert(rank, key.clone());
                self.ready
                    .insert(key, CacheEntry { value, bytes, rank, used_ms: now_ms, kept_until_ms });
            }
            Err(error) => {
                self.failures.retain(|_, (_, at_ms)| now_ms < *at_ms + FAILURE_MS);
                self.failures.insert(key, (error, now_ms));
            }
        }
        let turned_away = std::mem::take(&mut self.overflow);
        pending.tickets.into_values().chain(turned_away.into_values()).collect()
    }

    fn reserve(&mut self, download: &Download<K, J>) {
        self.pending.entry(download.key.clone()).or_default().bytes = download.bytes;
        self.bytes += download.bytes;
    }

    fn begin_request(&mut self, last: &K) {
        self.pending.entry(last.clone()).or_default().ends_request = true;
        self.running += 1;
    }

    /// Evicts objects to make room for `bytes` more bytes. An object that is larger than the whole cache is admitted if
    /// the cache holds nothing else.
    fn evict_for(
        &mut self,
        bytes: usize,
        is_forced: bool,
        may_go: impl Fn(&CacheEntry<V>) -> bool,
    ) -> bool {
        let mut lacking = self.bytes.saturating_add(bytes).saturating_sub(self.limits.bytes);
        let (mut victims, mut held) = (Vec::new(), self.bytes);
        for ready in self.order.values().filter_map(|key| self.ready.get(key)) {
            if lacking == 0 {
                break;
            }
            if may_go(ready) {
                lacking = lacking.saturating_sub(ready.bytes);
                held -= ready.bytes;
                victims.push(ready.rank);
            }
        }
        if lacking > 0 && held > 0 && !is_forced {
            return false;
        }
        for rank in victims {
            let evicted = self.order.remove(&rank).and_then(|key| self.ready.remove(&key));
            self.bytes -= evicted.map_or(0, |ready| ready.bytes);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_tier::ErrorKind;

    type TestCache = Cache<char, (), ()>;

    /// A cache with room for two chunks.
    fn cache() -> TestCache {
        Cache::new(Limits { bytes: 20, downloads: 2, queued: 2 })
    }

    fn chunk(key: char) -> Download<char, ()> {
        Download { key, job: (), bytes: 10, is_index: false }
    }

    fn ticket(slot: u32, generation: u32) -> Ticket {
        Ticket { worker: WorkerId(0), place: slot, generation }
    }

    fn started(cache: &mut TestCache, now_ms: u64) -> String {
        std::iter::from_fn(|| cache.start_next(now_ms)).map(|download| download.key).collect()
    }

    /// Loads one chunk into the cache for each character of `keys`, completing each download at time 0.
    fn load(cache: &mut TestCache, keys: &str) {
        for key in keys.chars() {
            cache.demand(chunk(key), None);
            assert_eq!(started(cache, 0), key.to_string());
            cache.finish(key, Ok(((), 10)), 0);
        }
    }

    fn ahead(cache: &mut TestCache, keys: &str, is_far: bool) -> String {
        let started = cache.start_ahead(keys.chars().map(chunk).collect(), is_far, 0);
        started.iter().map(|download| download.key).collect()
    }

    fn held(cache: &TestCache) -> String {
        cache.ready.keys().collect()
    }

    #[test]
    fn one_download_serves_all_its_readers() {
        let mut cache = cache();
        for waiting in [ticket(1, 0), ticket(2, 0), ticket(1, 1)] {
            cache.demand(chunk('a'), Some(waiting));
        }
        assert_eq!((started(&mut cache, 0), cache.bytes()), ("a".to_owned(), 10));
        assert_eq!(cache.finish('a', Ok(((), 11)), 0), [ticket(1, 1), ticket(2, 0)]);
        assert_eq!((cache.get(&'a', 0), cache.bytes()), (Some(Ok(())), 11));
    }

    #[test]
    fn a_chunk_is_kept_for_its_reader_while_other_downloads_wait_for_space() {
        let mut cache = cache();
        load(&mut cache, "ab");
        cache.demand(chunk('c'), None);
        cache.demand(chunk('d'), None);
        assert_eq!(started(&mut cache, 0), "");
        cache.touch(&'b', Use::ReadInPart, 0);
        assert_eq!(started(&mut cache, NEXT_READ_MS - 1), "");
        assert_eq!((started(&mut cache, NEXT_READ_MS), held(&cache)), ("c".into(), "a".into()));
        assert_eq!(started(&mut cache, FIRST_READ_MS - 1), "");
        assert_eq!((started(&mut cache, FIRST_READ_MS), cache.bytes()), ("d".into(), 20));
    }

    #[test]
    fn a_full_queue_rejects_chunks_but_accepts_an_index() {
        let mut cache = cache();
        load(&mut cache, "ab");
        for (slot, key) in (0..).zip(['c', 'd', 'e']) {
            cache.demand(chunk(key), Some(ticket(slot, 0)));
        }
        cache.demand(Download { key: 'i', job: (), bytes: 1, is_index: true }, None);
        assert_eq!(started(&mut cache, 0), "i");
        assert_eq!(cache.finish('i', Ok(((), 1)), 0), [ticket(2, 0)]);
        assert_eq!(held(&cache), "abi");
    }

    #[test]
    fn read_ahead_evicts_only_fully_read_chunks() {
        let mut cache = cache();
        load(&mut cache, "ab");
        cache.touch(&'a', Use::Lookup, 0);
        assert_eq!(ahead(&mut cache, "c", false), "");
        cache.touch(&'b', Use::ReadToEnd, 0);
        assert_eq!(ahead(&mut cache, "a", false), "", "it is there");
        assert_eq!(ahead(&mut cache, "acd", false), "c");
        assert_eq!(held(&cache), "a");
    }

    #[test]
    fn the_read_ahead_of_a_slow_reader_stays_until_it_leaves() {
        let mut cache = cache();
        load(&mut cache, "ab");
        assert!(cache.start_ahead(vec![chunk('a')], false, FIRST_READ_MS - 1).is_empty());
        let started = cache.start_ahead(vec![chunk('c'), chunk('d')], false, FIRST_READ_MS);
        assert_eq!((started.len(), held(&cache)), (1, "a".into()));
    }

    #[test]
    fn adjacent_chunks_share_a_request_and_its_thread() {
        let mut cache = TestCache::new(Limits { bytes: 100, downloads: 1, queued: 2 });
        load(&mut cache, "ad");
        assert_eq!(ahead(&mut cache, "abcde", false), "bc");
        cache.demand(chunk('b'), Some(ticket(0, 0)));
        cache.demand(chunk('e'), None);
        assert_eq!(cache.finish('b', Ok(((), 10)), 0), [ticket(0, 0)]);
        assert_eq!(started(&mut cache, 0), "");
        cache.finish('c', Ok(((), 10)), 0);
        assert_eq!((started(&mut cache, 0), cache.bytes()), ("e".into(), 50));
    }

    #[test]
    fn far_read_ahead_leaves_half_of_the_cache_and_the_threads_free() {
        let mut cache = TestCache::new(Limits { bytes: 80, downloads: 4, queued: 2 });
        load(&mut cache, "ab");
        assert_eq!(ahead(&mut cache, "cde", true), "");
        cache.touch(&'a', Use::ReadToEnd, 0);
        assert_eq!(["c", "d", "e"].map(|keys| ahead(&mut cache, keys, true)), ["c", "d", ""]);
        assert_eq!(ahead(&mut cache, "efghij", false), "efghi");
    }

    #[test]
    fn a_chunk_that_is_larger_than_the_cache_is_loaded_alone() {
        let mut cache = cache();
        load(&mut cache, "a");
        cache.demand(Download { bytes: 50, ..chunk('l') }, None);
        assert_eq!(started(&mut cache, 0), "");
        cache.touch(&'a', Use::ReadToEnd, 0);
        assert_eq!((started(&mut cache, 0), cache.bytes()), ("l".into(), 50));
    }

    #[test]
    fn a_failure_is_remembered_for_a_while() {
        let (mut cache, error) = (cache(), Error::new(ErrorKind::Damaged, "a"));
        cache.demand(chunk('a'), Some(ticket(0, 0)));
        assert_eq!(started(&mut cache, 0), "a");
        assert_eq!(cache.finish('a', Err(error.clone()), 0), [ticket(0, 0)]);
        assert_eq!(cache.get(&'a', FAILURE_MS - 1), Some(Err(error)));
        assert_eq!((cache.get(&'a', FAILURE_MS), cache.bytes()), (None, 0));
    }
}
