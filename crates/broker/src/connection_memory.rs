//! Limits the memory of connections, with their waiting requests and unsent responses.
//!
//! A client that does not read cannot get an error. So beyond the budget, the broker closes connections of the user who
//! holds the most. It begins with those that have held much memory for a long time.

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

/// The connections of a broker that has a budget for them.
pub(crate) struct ConnectionMemory {
    pub budget_bytes: usize,
    accounts: Mutex<Accounts>,
}

#[derive(Default)]
struct Accounts {
    by_id: BTreeMap<u64, Account>,
    next_id: u64,
    used_bytes: usize,
    evictions: u64,
}

struct Account {
    user: User,
    bytes: usize,
    status: Arc<Status>,
}

type User = (Arc<str>, Option<IpAddr>);

/// The part of an account that its connection uses without the lock.
struct Status {
    active_ms: AtomicU64,
    is_evicted: AtomicBool,
    wakeup: Arc<Notify>,
}

impl ConnectionMemory {
    pub fn new(budget_bytes: usize) -> Self {
        Self { budget_bytes, accounts: Mutex::default() }
    }

    /// The memory in use, and the number of connections that were closed for it.
    pub fn usage(&self) -> (usize, u64) {
        let accounts = self.accounts.lock();
        (accounts.used_bytes, accounts.evictions)
    }

    /// Counts a new connection. `wakeup` is notified if it must close.
    pub fn open(
        &self,
        peer: IpAddr,
        has_tls: bool,
        wakeup: Arc<Notify>,
        now_ms: u64,
    ) -> Charge<'_> {
        let status =
            Arc::new(Status { active_ms: now_ms.into(), is_evicted: false.into(), wakeup });
        let principal = Arc::<str>::from(ANONYMOUS);
        let user = (Arc::clone(&principal), Some(peer));
        let idle_bytes = if has_tls { IDLE_TLS_BYTES } else { IDLE_BYTES };
        let accounts = &mut *self.accounts.lock();
        let id = accounts.next_id;
        accounts.next_id += 1;
        accounts.by_id.insert(id, Account { user, bytes: idle_bytes, status: Arc::clone(&status) });
        accounts.used_bytes += idle_bytes;
        accounts.enforce(self.budget_bytes, now_ms);
        Charge { memory: self, id, status, peer, principal, idle_bytes, held_bytes: 0 }
    }
}

impl Accounts {
    fn enforce(&mut self, budget_bytes: usize, now_ms: u64) {
        if self.used_bytes <= budget_bytes {
            return;
        }
        let mut sums = BTreeMap::<&User, usize>::new();
        for account in self.by_id.values() {
            *sums.entry(&account.user).or_default() += account.bytes;
        }
        let largest = sums.into_iter().max_by_key(|(_, sum)| *sum);
        let heavy =
            largest.filter(|(_, sum)| *sum > budget_bytes / HEAVY_DIVISOR).map(|(user, _)| user);
        let rank = |(id, Account { user, bytes, status }): (&u64, &Account)| {
            let idle_ms = now_ms.saturating_sub(status.active_ms.load(Relaxed));
            let weight = *bytes as u64 * idle_ms.clamp(*COUNTED_MS.start(), *COUNTED_MS.end());
            (heavy == Some(user), weight, idle_ms, *id)
        };
        let mut order: BinaryHeap<_> = self.by_id.iter().map(rank).collect();
        while self.used_bytes > budget_bytes - budget_bytes / FREED_DIVISOR
            && let Some(account) = order.pop().and_then(|(.., id)| self.remove(id))
        {
            account.status.is_evicted.store(true, Relaxed);
            account.status.wakeup.notify_one();
            self.evictions += 1;
        }
    }

    fn remove(&mut self, id: u64) -> Option<Account> {
        self.by_id.remove(&id).inspect(|account| self.used_bytes -= account.bytes)
    }
}

/// One connection's use of the budget. Dropping it returns the memory.
pub(crate) struct Charge<'a> {
    memory: &'a ConnectionMemory,
    id: u64,
    status: Arc<Status>,
    peer: IpAddr,
    principal: Arc<str>,
    idle_bytes: usize,
    held_bytes: usize,
}

impl Charge<'_> {
    /// Whether the connection must close.
    #[inline]
    pub fn is_evicted(&self) -> bool {
        self.status.is_evicted.load(Relaxed)
    }

    pub fn holds_much(&self) -> bool {
        self.held_bytes >= MUCH_BYTES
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
        let is_same = held_bytes / UNIT_BYTES * UNIT_BYTES == self.held_bytes;
        if !is_same || !Arc::ptr_eq(principal, &self.principal) {
            self.update_account(principal, held_bytes, now_ms);
        }
    }

    /// It is never inlined, because most requests do not need it.
    #[inline(never)]
    fn update_account(
        &mut self,
        principal: &Arc<str>,
        held_bytes: usize,
        now_ms: impl FnOnce() -> u64,
    ) {
        // One response may be larger than the whole budget. Its client would never get it if it counted in full.
        let held_bytes = held_bytes.min(self.memory.budget_bytes / 2) / UNIT_BYTES * UNIT_BYTES;
        self.held_bytes = held_bytes;
        let accounts = &mut *self.memory.accounts.lock();
        let Some(account) = accounts.by_id.get_mut(&self.id) else { return };
        let bytes = self.idle_bytes + held_bytes;
        accounts.used_bytes = accounts.used_bytes - account.bytes + bytes;
        account.bytes = bytes;
        if !Arc::ptr_eq(principal, &self.principal) {
            self.principal = Arc::clone(principal);
            account.user =
                (Arc::clone(principal), (**principal == *ANONYMOUS).then_some(self.peer));
        }
        if accounts.used_bytes > self.memory.budget_bytes {
            accounts.enforce(self.memory.budget_bytes, now_ms());
        }
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        self.memory.accounts.lock().remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dial::{Target, call};
    use crate::testing::TestCluster;
    use headwater_node::{PeerConnection, PeerIdentity};
    use headwater_types::BrokerId;
    use std::time::Duration;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpStream;

    const MIB: usize = 1 << 20;

    fn holding<'a>(
        memory: &'a ConnectionMemory,
        (user, host): (&str, u8),
        bytes: usize,
        now_ms: u64,
    ) -> Charge<'a> {
        let mut charge = memory.open([10, 0, 0, host].into(), false, Arc::default(), now_ms);
        charge.update(&user.into(), bytes, now_ms, || now_ms);
        charge
    }

    #[test]
    fn the_user_who_holds_the_most_loses_the_oldest_connections() {
        for (other, careless) in [("User:other", "User:team"), (ANONYMOUS, ANONYMOUS)] {
            let memory = ConnectionMemory::new(10 * MIB);
            let oldest = holding(&memory, (other, 1), 3 * MIB, 0);
            let all: Vec<_> = (1..=20).map(|ms| holding(&memory, (careless, 2), MIB, ms)).collect();
            assert!(!oldest.is_evicted());
            assert_eq!(all.iter().position(|one| !one.is_evicted()), Some(14));
            assert_eq!(memory.usage(), (9 * MIB + 7 * IDLE_BYTES, 14));
            drop((oldest, all));
            assert_eq!(memory.usage().0, 0);
        }
    }

    #[test]
    fn one_response_may_exceed_the_budget() {
        let memory = ConnectionMemory::new(10 * MIB);
        let first = holding(&memory, ("User:a", 1), 50 * MIB, 0);
        assert!(!first.is_evicted());
        let second = holding(&memory, ("User:a", 1), 50 * MIB, 1);
        assert_eq!([first.is_evicted(), second.is_evicted()], [true, false]);
    }

    #[test]
    fn a_burst_closes_its_own_connections_and_not_quiet_ones() {
        let memory = ConnectionMemory::new(10 * MIB);
        let quiet: Vec<_> = (0..200).map(|_| holding(&memory, ("User:a", 1), 0, 0)).collect();
        let burst: Vec<_> = (0..9).map(|_| holding(&memory, ("User:a", 1), MIB, 60_000)).collect();
        assert!(burst.iter().any(Charge::is_evicted) && !quiet.iter().any(Charge::is_evicted));
    }

    #[test]
    fn among_many_small_users_the_longest_idle_connections_close() {
        let memory = ConnectionMemory::new(32 * IDLE_BYTES);
        let busy: Vec<_> = (0..6).map(|_| holding(&memory, (ANONYMOUS, 0), 0, 100)).collect();
        let others: Vec<_> =
            (1..27).map(|host| holding(&memory, (ANONYMOUS, host), 0, 0)).collect();
        let _last = holding(&memory, (ANONYMOUS, 99), 0, 100);
        assert!(others.iter().any(Charge::is_evicted) && !busy.iter().any(Charge::is_evicted));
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
        assert!(shared.connection_memory.as_ref().unwrap().usage().0 <= 100_000);
    }

    #[test]
    fn idle_connections_count_too() {
        let memory = ConnectionMemory::new(32 * IDLE_BYTES);
        let all: Vec<_> = (0..33).map(|ms| holding(&memory, ("User:a", 1), 0, ms)).collect();
        assert!(all[0].is_evicted());
        assert_eq!(memory.usage(), (30 * IDLE_BYTES, 3));
    }
}
