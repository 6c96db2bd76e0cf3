//! Bounds the memory of parsed requests. A request reserves its estimated cost before it is parsed.
//!
//! The servers of a process share one queue for each [`Tier`]. Work that holds a reservation waits only for work of a lower
//! tier, and each tier has memory that no other can take. So services that call each other cannot deadlock. Beyond that
//! memory, a tier borrows from the pool. Each tier has a further queue for small requests, so these never wait for large ones.

use crate::limits::{
    self, FREE_COST_BYTES, Limits, MEMORY_WAIT_MAX, SMALL_COST_BYTES, SMALL_COSTS_BYTES,
};
use crate::request::Refusal;
use axum::http::StatusCode;
use headwater_client::internal::Page;
use headwater_settings::{Account, Budget, Charge, Pool};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use tokio::sync::Notify;
use tokio::time::timeout;

const TIERS: usize = 3;

/// The queues of this process, by their settings.
static QUEUES: Mutex<BTreeMap<(usize, usize), Tiers>> = Mutex::new(BTreeMap::new());

/// The position of some work in a chain of calls. It may send large bodies only to work of a lower tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The registry, Connect, and the encoding of one value.
    Low,
    /// The SQL server, and a schema that the REST proxy parses and registers.
    Middle,
    /// The REST proxy and the console.
    High,
}

/// Gives the tier and the estimated memory of a request, from its path and its body.
pub type Estimate = fn(&str, &[u8]) -> (Tier, usize);

/// A status and a message.
type Rejection = (StatusCode, String);

/// Clones are the same queues.
#[derive(Clone)]
struct Tiers {
    low: Queues,
    middle: Queues,
    high: Queues,
}

#[derive(Clone)]
struct Queues {
    general: Arc<Queue>,
    small: Arc<Queue>,
}

/// Serves requests in their order.
struct Queue {
    account: Account,
    bytes_max: usize,
    /// The part of `bytes_max` that it gets whatever the pool has left.
    assured_bytes: usize,
    /// The first waiting request holds this lock.
    turn: tokio::sync::Mutex<()>,
    /// It makes the check and the charge one step.
    taking: Mutex<()>,
    released: Notify,
}

impl Tiers {
    fn new(pool: &Pool, limits: &Limits) -> Tiers {
        let small = pool.memory().cap_count(Budget::SmallHttpRequests, TIERS, SMALL_COSTS_BYTES);
        let [low, middle, high] = [4, 3, 2].map(|quarters| {
            let [bytes_max, assured_bytes] =
                [limits.memory_bytes, limits.assured_memory_bytes].map(|it| it / 4 * quarters);
            let general = Queue::new(pool, bytes_max, assured_bytes);
            Queues { general, small: Queue::new(pool, small, small) }
        });
        if limits.memory_bytes == limits.assured_memory_bytes {
            for queue in [&low, &middle, &high].map(|it| [&it.general, &it.small]).as_flattened() {
                queue.account.set_max(Some(queue.bytes_max), limits::MEMORY_BYTES.name);
            }
        }
        Tiers { low, middle, high }
    }
}

impl Queues {
    fn is_small(&self, bytes: usize) -> bool {
        bytes <= SMALL_COST_BYTES.min(self.small.bytes_max)
    }
}

impl Queue {
    fn new(pool: &Pool, bytes_max: usize, assured_bytes: usize) -> Arc<Queue> {
        let (account, (turn, taking, released)) =
            (pool.account(Budget::HttpRequests), Default::default());
        Arc::new(Queue { account, bytes_max, assured_bytes, turn, taking, released })
    }

    /// Waits for earlier requests to end. It gives up if none is left, because the pool itself is short then.
    async fn wait_for(self: &Arc<Self>, bytes: usize) -> Option<Grant> {
        let _turn = self.turn.lock().await;
        loop {
            let (released, is_empty) = (self.released.notified(), self.account.used() == 0);
            match self.take(bytes) {
                None if !is_empty => released.await,
                grant => return grant,
            }
        }
    }

    fn take(self: &Arc<Self>, bytes: usize) -> Option<Grant> {
        let _taking = self.taking.lock();
        let (after, mut charge) = (self.account.used() + bytes, self.account.charge(0));
        if after <= self.assured_bytes {
            charge.resize(bytes);
        } else if after > self.bytes_max || !charge.resize_if_room(bytes) {
            return None;
        }
        Some(Grant { queue: Arc::clone(self), charge })
    }
}

/// A charge whose end wakes the first request of its queue.
struct Grant {
    queue: Arc<Queue>,
    charge: Charge,
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.charge.resize(0);
        self.queue.released.notify_waiters();
    }
}

/// One server's access to the queues, with its metrics.
pub(crate) struct Requests {
    tiers: Tiers,
    reserved: AtomicUsize,
    too_large: AtomicU64,
    busy: AtomicU64,
}

impl Requests {
    pub fn new(limits: &Limits) -> Arc<Requests> {
        let mut all = QUEUES.lock();
        let tiers = all.entry((limits.memory_bytes, limits.assured_memory_bytes));
        Self::of(tiers.or_insert_with(|| Tiers::new(&Pool::of_process(), limits)).clone())
    }

    fn of(tiers: Tiers) -> Arc<Requests> {
        let (reserved, too_large, busy) = Default::default();
        Arc::new(Requests { tiers, reserved, too_large, busy })
    }

    pub fn accounts(&self) -> impl Iterator<Item = Account> {
        let Tiers { low, middle, high } = &self.tiers;
        let queues = [low, middle, high].into_iter().flat_map(|it| [&it.general, &it.small]);
        queues.map(|queue| queue.account.clone())
    }

    pub async fn reserve(
        self: &Arc<Self>,
        tier: Tier,
        bytes: usize,
    ) -> Result<Reservation, Refusal> {
        if bytes <= FREE_COST_BYTES {
            return Ok(Reservation::default());
        }
        let queues = self.queues(tier, bytes)?;
        let granted = async {
            tokio::select! {
                biased;
                Some(grant) = queues.small.wait_for(bytes), if queues.is_small(bytes) => Some(grant),
                Some(grant) = queues.general.wait_for(bytes) => Some(grant),
                else => None,
            }
        };
        self.record(queues, timeout(MEMORY_WAIT_MAX, granted).await.ok().flatten())
    }

    pub fn add_metrics(&self, service: &str, page: &mut Page) {
        let service = ("service", service);
        page.add("headwater_http_reserved_memory_bytes", &[service], self.reserved.load(Relaxed));
        let rejections = page.family("headwater_http_memory_rejections_total");
        for (reason, count) in [("too_large", &self.too_large), ("busy", &self.busy)] {
            rejections.add(&[service, ("reason", reason)], count.load(Relaxed));
        }
    }

    /// The queues of the tier, if they can ever grant so many bytes.
    fn queues(&self, tier: Tier, bytes: usize) -> Result<&Queues, Refusal> {
        let queues = match tier {
            Tier::Low => &self.tiers.low,
            Tier::Middle => &self.tiers.middle,
            Tier::High => &self.tiers.high,
        };
        if bytes <= queues.general.bytes_max {
            return Ok(queues);
        }
        self.too_large.fetch_add(1, Relaxed);
        let (needed, most, name) =
            (bytes.div_ceil(1 << 20), queues.general.bytes_max >> 20, limits::MEMORY_BYTES);
        let message = format!(
            "The request is too large: it would need about {needed} MiB of memory, and may have {most} MiB. \
             Send less at once, or raise {name}"
        );
        Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, message))
    }

    fn record(
        self: &Arc<Self>,
        queues: &Queues,
        grant: Option<Grant>,
    ) -> Result<Reservation, Refusal> {
        let Some(grant) = grant else {
            self.busy.fetch_add(1, Relaxed);
            let (account, name) = (&queues.general.account, limits::MEMORY_BYTES);
            let shortage = account.refuse();
            let message = match account.max() {
                Some(_) => format!("Other requests hold the server's memory ({name}). Try again"),
                None => format!("{shortage} Try again"),
            };
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, message));
        };
        self.reserved.fetch_add(grant.charge.bytes(), Relaxed);
        Ok(Reservation { _share: Some(Share { requests: Arc::clone(self), grant }) })
    }
}

/// Memory that returns to its queue when this is dropped.
#[derive(Default)]
#[must_use]
pub struct Reservation {
    _share: Option<Share>,
}

struct Share {
    requests: Arc<Requests>,
    grant: Grant,
}

impl Drop for Share {
    fn drop(&mut self) {
        self.requests.reserved.fetch_sub(self.grant.charge.bytes(), Relaxed);
    }
}

/// The memory of one request. Each handler gets it as an extension.
#[derive(Clone)]
pub struct Memory(Arc<OfRequest>);

struct OfRequest {
    requests: Arc<Requests>,
    tier: Tier,
    /// The bytes that the request may use, and their reservations.
    held: Mutex<(usize, Vec<Reservation>)>,
}

/// Ends the reservations of a request, also if a long answer keeps its [`Memory`].
pub(crate) struct Lease(Memory);

impl Lease {
    pub async fn begin(
        requests: &Arc<Requests>,
        tier: Tier,
        bytes: usize,
    ) -> Result<Lease, Refusal> {
        let held = Mutex::new(match bytes {
            ..=FREE_COST_BYTES => (FREE_COST_BYTES, Vec::new()),
            _ => (bytes, vec![requests.reserve(tier, bytes).await?]),
        });
        Ok(Lease(Memory(Arc::new(OfRequest { requests: Arc::clone(requests), tier, held }))))
    }

    pub fn memory(&self) -> Memory {
        self.0.clone()
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        *(self.0).0.held.lock() = Default::default();
    }
}

impl Memory {
    /// Waits for the memory of one step. The caller must hold no reservation of this tier or of a lower one.
    ///
    /// # Errors
    /// 413 if the step can never get so much, and 503 if it has waited in vain.
    pub async fn reserve(&self, tier: Tier, bytes: usize) -> Result<Reservation, Rejection> {
        self.0.requests.reserve(tier, bytes).await.map_err(rejection)
    }

    /// Raises the request's own reservation to `bytes`, for growth that its body did not show. It does not wait, because
    /// two requests could then wait for each other.
    ///
    /// # Errors
    /// 413 if the request can never get so much, and 503 if other requests hold the memory.
    pub fn grow_to(&self, bytes: usize) -> Result<(), Rejection> {
        let OfRequest { requests, tier, held } = &*self.0;
        let (covered, reservations) = &mut *held.lock();
        if bytes <= *covered {
            return Ok(());
        }
        let queues = requests.queues(*tier, bytes).map_err(rejection)?;
        let more = (bytes - *covered).max(FREE_COST_BYTES);
        let small = if queues.is_small(bytes) { queues.small.take(more) } else { None };
        let grant = small.or_else(|| queues.general.take(more));
        reservations.push(requests.record(queues, grant).map_err(rejection)?);
        *covered += more;
        Ok(())
    }
}

fn rejection(refusal: Refusal) -> Rejection {
    (refusal.status, refusal.message.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use headwater_settings::Servers;
    use std::pin::pin;

    const MIB: usize = 1 << 20;

    /// Each test takes another size, and so gets queues of its own.
    fn account(mib: usize) -> Arc<Requests> {
        let bytes = mib * MIB;
        Requests::new(&Limits {
            memory_bytes: bytes,
            assured_memory_bytes: bytes,
            ..Limits::DEFAULT
        })
    }

    async fn status(account: &Arc<Requests>, tier: Tier, bytes: usize) -> u16 {
        account.reserve(tier, bytes).await.map_or_else(|it| it.status.as_u16(), |_| 200)
    }

    #[tokio::test(start_paused = true)]
    async fn each_tier_has_its_limit() {
        let account = account(40);
        for (tier, most) in
            [(Tier::Low, 40 * MIB), (Tier::Middle, 30 * MIB), (Tier::High, 20 * MIB)]
        {
            assert_eq!(status(&account, tier, most).await, 200);
            assert_eq!(status(&account, tier, most + 1).await, 413);
            assert_eq!(status(&account, tier, usize::MAX).await, 413);
        }
        assert_eq!((account.too_large.load(Relaxed), account.reserved.load(Relaxed)), (6, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_pool_stops_the_large_requests_of_its_tier_in_all_servers() {
        let (one, other) = (account(44), account(44));
        let held = one.reserve(Tier::Middle, 33 * MIB).await.ok().unwrap();
        assert_eq!(status(&other, Tier::Middle, SMALL_COST_BYTES + 1).await, 503);
        assert_eq!(status(&other, Tier::Middle, SMALL_COST_BYTES).await, 200);
        assert_eq!(status(&other, Tier::Low, 44 * MIB).await, 200);
        assert_eq!([&one, &other].map(|it| it.busy.load(Relaxed)), [0, 1]);
        drop(held);
        assert_eq!(status(&other, Tier::Middle, 33 * MIB).await, 200);
    }

    #[tokio::test(start_paused = true)]
    async fn a_tier_borrows_from_the_pool_and_keeps_its_own_memory_when_that_is_short() {
        let pool = Pool::new(headwater_settings::Memory::new(256 << 20, Servers::Both));
        let limits =
            Limits { memory_bytes: 64 * MIB, assured_memory_bytes: 8 * MIB, ..Limits::DEFAULT };
        let requests = Requests::of(Tiers::new(&pool, &limits));
        assert_eq!(status(&requests, Tier::Low, 40 * MIB).await, 200);
        let _high = requests.reserve(Tier::High, 30 * MIB).await.ok().unwrap();
        let _others = pool.account(Budget::Groups).charge(256 * MIB);
        assert_eq!(status(&requests, Tier::Low, 8 * MIB).now_or_never(), Some(200));
        assert_eq!(status(&requests, Tier::Low, 9 * MIB).now_or_never(), Some(503));
        assert_eq!(requests.accounts().map(|it| it.refusals()).sum::<u64>(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn only_small_requests_overtake_a_waiting_one() {
        let account = account(48);
        let held = account.reserve(Tier::Low, 10 * MIB).await.ok().unwrap();
        let mut first = pin!(status(&account, Tier::Low, 48 * MIB));
        let mut second = pin!(status(&account, Tier::Low, 10 * MIB));
        assert_eq!([first.as_mut().now_or_never(), second.as_mut().now_or_never()], [None; 2]);
        assert_eq!(status(&account, Tier::Low, MIB).now_or_never(), Some(200));
        drop(held);
        assert_eq!([first.await, second.await], [200; 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_grows_without_waiting_and_ends_with_its_lease() {
        let account = account(52);
        let lease = Lease::begin(&account, Tier::Low, 10 * MIB).await.ok().unwrap();
        let other = account.reserve(Tier::Low, 20 * MIB).await.ok().unwrap();
        let memory = lease.memory();
        let grown =
            [5, 32, 33, 53].map(|mib| memory.grow_to(mib * MIB).map_err(|it| it.0.as_u16()));
        assert_eq!(grown, [Ok(()), Ok(()), Err(503), Err(413)]);
        drop((lease, other));
        assert_eq!(status(&account, Tier::Low, 52 * MIB).await, 200);
    }
}
