//! Limits the memory of connections, with their waiting requests and unsent responses.
//!
//! When the memory gets tight, the fetches of the user who holds much of it wait. A client that does not read cannot
//! get an error. So when the pool has no room, the broker closes connections of the user who holds the most. It begins
//! with those that have held much memory for a long time.

use headwater_settings::{Account, Budget, Charge, Holders, Pool};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BinaryHeap};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use tokio::sync::Notify;

/// The memory of an idle connection with its socket, and with a TLS session.
const IDLE_BYTES: usize = 8 << 10;
const IDLE_TLS_BYTES: usize = 16 << 10;
/// Further memory is counted in whole units, so that small requests take no lock.
const UNIT_BYTES: usize = 4 << 10;
/// Closing frees this fraction of the budget, because it has to look at all connections.
const FREED_DIVISOR: usize = 16;
/// The user who holds the most loses connections first, unless that is less than this fraction of the budget.
const HEAVY_DIVISOR: usize = 4;
/// A connection's memory is weighted by its time without progress, within these bounds. So a large response that has
/// just stalled outranks a connection that has long been idle.
const COUNTED_MS: RangeInclusive<u64> = 200..=10_000;
/// A request with this much memory returns it as soon as it is answered, and not at the connection's next event.
const MUCH_BYTES: usize = 64 << 10;
/// Anonymous clients count as one user for each address.
const ANONYMOUS: &str = "User:ANONYMOUS";
/// Fetches wait when the connections could not grow by this fraction, which responses under way may need.
const TIGHT_DIVISOR: usize = 2;
/// No fetch waits for a connection that has made no progress for this time, in ms.
const STALLED_MS: u64 = 10_000;
/// The connections are searched for those that make progress at most this often, in ms.
const SEARCH_PAUSE_MS: u64 = 20;

/// The connections of a broker that has a budget for them.
pub(crate) struct ConnectionMemory {
    account: Account,
    /// The budget is never below this.
    assured_bytes: usize,
    entries: Mutex<Entries>,
}

struct Entries {
    by_id: BTreeMap<u64, Entry>,
    /// The sum of each user's entries.
    by_user: BTreeMap<User, Held>,
    /// The time of the last search, and each user's requests and responses that were making progress.
    moving: Option<(u64, BTreeMap<User, usize>)>,
    next_id: u64,
    used_bytes: usize,
    charge: Charge,
}

struct Entry {
    user: User,
    held: Held,
    status: Arc<Status>,
}

#[derive(Clone, Copy, Default)]
struct Held {
    idle_bytes: usize,
    /// Requests and responses.
    busy_bytes: usize,
}

impl Held {
    fn bytes(self) -> usize {
        self.idle_bytes + self.busy_bytes
    }
}

type User = (Arc<str>, Option<IpAddr>);

/// The part of an entry that its connection uses without the lock.
struct Status {
    active_ms: AtomicU64,
    is_evicted: AtomicBool,
    wakeup: Arc<Notify>,
}

impl ConnectionMemory {
    /// `max_bytes` is the value of `connections.memory.bytes`. There is no budget without any limit.
    pub fn new(pool: &Pool, max_bytes: Option<usize>) -> Option<Arc<Self>> {
        let account = pool.account(Budget::Connections);
        account.set_max(max_bytes, "connections.memory.bytes");
        if !account.is_limited() {
            return None;
        }
        let (by_id, by_user, charge) = (BTreeMap::new(), BTreeMap::new(), account.charge(0));
        let entries =
            Entries { by_id, by_user, moving: None, next_id: 0, used_bytes: 0, charge }.into();
        let assured_bytes = max_bytes.unwrap_or(pool.memory().reserve(Budget::Connections));
        let memory = Arc::new(Self { account, assured_bytes, entries });
        let weak = Arc::downgrade(&memory);
        memory
            .account
            .report_holders(move || weak.upgrade().map_or_else(Vec::new, |it| it.holders()));
        Some(memory)
    }

    fn holders(&self) -> Holders {
        let named = |((principal, address), held): (&User, &Held)| match address {
            Some(address) => (address.to_string(), held.bytes()),
            None => (principal.to_string(), held.bytes()),
        };
        self.entries.lock().by_user.iter().map(named).collect()
    }

    /// Counts a new connection. `wakeup` is notified if it must close.
    pub fn open(
        &self,
        peer: IpAddr,
        has_tls: bool,
        wakeup: Arc<Notify>,
        now_ms: u64,
    ) -> ConnectionCharge<'_> {
        let status =
            Arc::new(Status { active_ms: now_ms.into(), is_evicted: false.into(), wakeup });
        let user = (Arc::<str>::from(ANONYMOUS), Some(peer));
        let held =
            Held { idle_bytes: if has_tls { IDLE_TLS_BYTES } else { IDLE_BYTES }, busy_bytes: 0 };
        let entries = &mut *self.entries.lock();
        let id = entries.next_id;
        entries.next_id += 1;
        entries.insert(id, Entry { user: user.clone(), held, status: Arc::clone(&status) });
        entries.settle(|| now_ms);
        ConnectionCharge { memory: self, id, status, peer, user, busy_bytes: 0 }
    }
}

impl Entries {
    fn insert(&mut self, id: u64, entry: Entry) {
        let sum = self.by_user.entry(entry.user.clone()).or_default();
        sum.idle_bytes += entry.held.idle_bytes;
        sum.busy_bytes += entry.held.busy_bytes;
        self.used_bytes += entry.held.bytes();
        self.by_id.insert(id, entry);
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.by_id.remove(&id)?;
        self.used_bytes -= entry.held.bytes();
        let sum = self.by_user.get_mut(&entry.user)?;
        sum.idle_bytes -= entry.held.idle_bytes;
        sum.busy_bytes -= entry.held.busy_bytes;
        if sum.bytes() == 0 {
            self.by_user.remove(&entry.user);
        }
        Some(entry)
    }

    fn set_busy_bytes(&mut self, id: u64, bytes: usize) {
        let Some(entry) = self.by_id.get_mut(&id) else { return };
        let before = std::mem::replace(&mut entry.held.busy_bytes, bytes);
        self.used_bytes = self.used_bytes - before + bytes;
        if let Some(sum) = self.by_user.get_mut(&entry.user) {
            sum.busy_bytes = sum.busy_bytes - before + bytes;
        }
    }

    /// The memory of a user's requests and responses that will soon be free.
    fn moving_bytes(&mut self, user: &User, now_ms: u64) -> usize {
        self.moving.take_if(|(at_ms, _)| now_ms >= *at_ms + SEARCH_PAUSE_MS);
        let (_, sums) = self.moving.get_or_insert_with(|| {
            let mut sums = BTreeMap::new();
            for Entry { user, held, status } in self.by_id.values() {
                if held.busy_bytes > 0 && now_ms < status.active_ms.load(Relaxed) + STALLED_MS {
                    *sums.entry(user.clone()).or_default() += held.busy_bytes;
                }
            }
            (now_ms, sums)
        });
        sums.get(user).copied().unwrap_or(0)
    }

    /// Brings the charge up to date. If the pool has no room for that, connections close.
    fn settle(&mut self, now_ms: impl FnOnce() -> u64) {
        if !self.charge.resize_if_room(self.used_bytes) {
            self.evict(self.charge.account().ceiling().unwrap_or(usize::MAX), now_ms());
            self.charge.resize(self.used_bytes);
        }
    }

    fn evict(&mut self, budget_bytes: usize, now_ms: u64) {
        let largest = self.by_user.iter().max_by_key(|(_, sum)| sum.bytes());
        let heavy = match largest {
            Some((user, sum)) if sum.bytes() > budget_bytes / HEAVY_DIVISOR => Some(user),
            _ => None,
        };
        let rank = |(id, Entry { user, held, status }): (&u64, &Entry)| {
            let idle_ms = now_ms.saturating_sub(status.active_ms.load(Relaxed));
            let weight =
                held.bytes() as u64 * idle_ms.clamp(*COUNTED_MS.start(), *COUNTED_MS.end());
            (heavy == Some(user), weight, idle_ms, *id)
        };
        let mut order: BinaryHeap<_> = self.by_id.iter().map(rank).collect();
        while self.used_bytes > budget_bytes - budget_bytes / FREED_DIVISOR
            && let Some(entry) = order.pop().and_then(|(.., id)| self.remove(id))
        {
            entry.status.is_evicted.store(true, Relaxed);
            entry.status.wakeup.notify_one();
            self.charge.account().refuse();
        }
    }
}

/// One connection's use of the budget. Dropping it returns the memory.
pub(crate) struct ConnectionCharge<'a> {
    memory: &'a ConnectionMemory,
    id: u64,
    status: Arc<Status>,
    peer: IpAddr,
    user: User,
    busy_bytes: usize,
}

impl ConnectionCharge<'_> {
    /// Whether a request with a large response should wait, because the memory is tight, and the user's other requests
    /// and responses will free much of it.
    pub fn should_wait(&self, now_ms: impl FnOnce() -> u64) -> bool {
        let ConnectionMemory { account, assured_bytes, entries } = self.memory;
        let used_bytes = account.used();
        if used_bytes <= assured_bytes / 2 || account.has_room(used_bytes / TIGHT_DIVISOR) {
            return false;
        }
        let of_user = entries.lock().moving_bytes(&self.user, now_ms());
        of_user.saturating_sub(self.busy_bytes) > used_bytes / HEAVY_DIVISOR
    }

    /// Whether the connection must close.
    #[inline]
    pub fn is_evicted(&self) -> bool {
        self.status.is_evicted.load(Relaxed)
    }

    pub fn holds_much(&self) -> bool {
        self.busy_bytes >= MUCH_BYTES
    }

    /// Records the memory of the connection's requests and responses, and when it last made progress.
    #[inline]
    pub fn update(
        &mut self,
        principal: &Arc<str>,
        held_bytes: usize,
        active_ms: u64,
        now_ms: impl FnOnce() -> u64,
    ) {
        self.status.active_ms.store(active_ms, Relaxed);
        let is_same = held_bytes / UNIT_BYTES * UNIT_BYTES == self.busy_bytes;
        if !is_same || !Arc::ptr_eq(principal, &self.user.0) {
            self.update_entry(principal, held_bytes, now_ms);
        }
    }

    /// It is never inlined, because most requests do not need it.
    #[inline(never)]
    fn update_entry(
        &mut self,
        principal: &Arc<str>,
        held_bytes: usize,
        now_ms: impl FnOnce() -> u64,
    ) {
        let ConnectionMemory { account, assured_bytes, entries } = self.memory;
        // One response may be larger than the whole budget. Its client would never get it if it counted in full.
        let mut counted_max = assured_bytes / 2;
        if held_bytes > counted_max {
            counted_max = counted_max.max(account.ceiling().unwrap_or(usize::MAX) / 2);
        }
        self.busy_bytes = held_bytes.min(counted_max) / UNIT_BYTES * UNIT_BYTES;
        let entries = &mut *entries.lock();
        if !Arc::ptr_eq(principal, &self.user.0) {
            self.user = (Arc::clone(principal), (**principal == *ANONYMOUS).then_some(self.peer));
            if let Some(entry) = entries.remove(self.id) {
                entries.insert(self.id, Entry { user: self.user.clone(), ..entry });
            }
        }
        entries.set_busy_bytes(self.id, self.busy_bytes);
        entries.settle(now_ms);
    }
}

impl Drop for ConnectionCharge<'_> {
    fn drop(&mut self) {
        let entries = &mut *self.memory.entries.lock();
        entries.remove(self.id);
        entries.charge.resize(entries.used_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dial::{Target, call};
    use crate::testing::TestCluster;
    use headwater_node::{PeerConnection, PeerIdentity};
    use headwater_settings::{Memory, Servers};
    use headwater_types::BrokerId;
    use std::time::Duration;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpStream;

    const MIB: usize = 1 << 20;

    fn fixed(bytes: usize) -> Arc<ConnectionMemory> {
        ConnectionMemory::new(&Pool::new(Memory::default()), Some(bytes)).unwrap()
    }

    /// The memory in use, and the number of connections that were closed for it.
    fn usage(memory: &ConnectionMemory) -> (usize, u64) {
        (memory.account.used(), memory.account.refusals())
    }

    #[test]
    fn connections_borrow_and_a_heavy_users_fetches_wait_before_any_closes() {
        let pool = Pool::new(Memory::new(256 << 20, Servers::Broker));
        let memory = ConnectionMemory::new(&pool, None).unwrap();
        let [heavy, light] = ["User:a", "User:b"].map(|user| holding(&memory, (user, 1), 0, 0));
        let mut responses = Vec::new();
        let time = |count: usize| count as u64 * SEARCH_PAUSE_MS;
        while !heavy.should_wait(|| time(responses.len())) {
            responses.push(holding(&memory, ("User:a", 1), MIB, 0));
        }
        assert!(responses.len() * MIB > 2 * pool.memory().bytes(Budget::Connections).unwrap());
        assert!(!light.should_wait(|| 5_000) && usage(&memory).1 == 0);
        assert_eq!(memory.account.usage().holders[0].0, "User:a");
        assert!(!heavy.should_wait(|| STALLED_MS), "stalled responses free nothing");
    }

    fn holding<'a>(
        memory: &'a ConnectionMemory,
        (user, host): (&str, u8),
        bytes: usize,
        now_ms: u64,
    ) -> ConnectionCharge<'a> {
        let mut charge = memory.open([10, 0, 0, host].into(), false, Arc::default(), now_ms);
        charge.update(&user.into(), bytes, now_ms, || now_ms);
        charge
    }

    #[test]
    fn the_user_who_holds_the_most_loses_the_oldest_connections() {
        for (other, careless) in [("User:other", "User:team"), (ANONYMOUS, ANONYMOUS)] {
            let memory = fixed(10 * MIB);
            let oldest = holding(&memory, (other, 1), 3 * MIB, 0);
            let all: Vec<_> = (1..=20).map(|ms| holding(&memory, (careless, 2), MIB, ms)).collect();
            assert!(!oldest.is_evicted());
            assert_eq!(all.iter().position(|one| !one.is_evicted()), Some(14));
            assert_eq!(usage(&memory), (9 * MIB + 7 * IDLE_BYTES, 14));
            drop((oldest, all));
            assert_eq!(usage(&memory).0, 0);
        }
    }

    #[test]
    fn one_response_may_exceed_the_budget() {
        let memory = fixed(10 * MIB);
        let first = holding(&memory, ("User:a", 1), 50 * MIB, 0);
        assert!(!first.is_evicted());
        let second = holding(&memory, ("User:a", 1), 50 * MIB, 1);
        assert_eq!([first.is_evicted(), second.is_evicted()], [true, false]);
    }

    #[test]
    fn a_burst_closes_its_own_connections_and_not_quiet_ones() {
        let memory = fixed(10 * MIB);
        let quiet: Vec<_> = (0..200).map(|_| holding(&memory, ("User:a", 1), 0, 0)).collect();
        let burst: Vec<_> = (0..9).map(|_| holding(&memory, ("User:a", 1), MIB, 60_000)).collect();
        assert!(
            burst.iter().any(ConnectionCharge::is_evicted)
                && !quiet.iter().any(ConnectionCharge::is_evicted)
        );
    }

    #[test]
    fn among_many_small_users_the_longest_idle_connections_close() {
        let memory = fixed(32 * IDLE_BYTES);
        let busy: Vec<_> = (0..6).map(|_| holding(&memory, (ANONYMOUS, 0), 0, 100)).collect();
        let others: Vec<_> =
            (1..27).map(|host| holding(&memory, (ANONYMOUS, host), 0, 0)).collect();
        let _last = holding(&memory, (ANONYMOUS, 99), 0, 100);
        assert!(
            others.iter().any(ConnectionCharge::is_evicted)
                && !busy.iter().any(ConnectionCharge::is_evicted)
        );
    }

    #[tokio::test]
    async fn a_broker_closes_idle_clients_but_no_other_broker() {
        let mut cluster = TestCluster::start_with(1, [("connections.memory.bytes", "100000")]);
        let shared = cluster.broker(1).shared();
        let target = Target::of(&shared, BrokerId(1)).unwrap();
        let peer = target.dial(PeerConnection::Markers, 1 << 20).await.unwrap();
        let mut clients = Vec::new();
        for _ in 0..100 {
            clients.push(TcpStream::connect(cluster.bootstrap()).await.unwrap());
        }
        assert_eq!(clients[0].read(&mut [0]).await.unwrap(), 0);
        call(&peer, &PeerIdentity::request(), Duration::from_secs(60)).await.unwrap();
        assert!(usage(shared.connection_memory.as_ref().unwrap()).0 <= 100_000);
    }

    #[test]
    fn idle_connections_count_too() {
        let memory = fixed(32 * IDLE_BYTES);
        let all: Vec<_> = (0..33).map(|ms| holding(&memory, ("User:a", 1), 0, ms)).collect();
        assert!(all[0].is_evicted());
        assert_eq!(usage(&memory), (30 * IDLE_BYTES, 3));
    }
}
