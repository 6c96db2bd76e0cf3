//! Bounds the memory of parsed requests. A request reserves its estimated cost before it is parsed.
//!
//! The servers of a process share one pool for each [`Tier`]. Work that holds a reservation waits only for work of a lower
//! tier, so services that call each other cannot deadlock. A pool serves its queue in order. It has a further share for
//! small requests, so these never wait for large ones.

use crate::limits::{
    self, FREE_COST_BYTES, Limits, MEMORY_WAIT_MAX, SMALL_COST_BYTES, SMALL_COSTS_BYTES,
};
use crate::request::Refusal;
use axum::http::StatusCode;
use headwater_client::internal::Page;
use headwater_settings::{Budget, Memory as ProcessMemory};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

const TIERS: usize = 3;

/// The pools of this process, by their setting.
static POOLS: Mutex<BTreeMap<usize, Arc<Pools>>> = Mutex::new(BTreeMap::new());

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

struct Pools {
    low: Pool,
    middle: Pool,
    high: Pool,
}

/// A permit stands for one KiB.
struct Pool {
    bytes: usize,
    /// The largest request that may use the small share.
    small_cost_bytes: usize,
    general: Arc<Semaphore>,
    small: Arc<Semaphore>,
}

impl Pool {
    fn new(bytes: usize) -> Pool {
        let permits = |bytes: usize| Arc::new(Semaphore::new(bytes.div_ceil(1024)));
        let small = ProcessMemory::of_process().cap_count(
            Budget::SmallHttpRequests,
            TIERS,
            SMALL_COSTS_BYTES,
        );
        let small_cost_bytes = SMALL_COST_BYTES.min(small);
        Pool { bytes, small_cost_bytes, general: permits(bytes), small: permits(small) }
    }
}

fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX)
}

/// One server's access to the pools, with its metrics.
pub(crate) struct Account {
    pools: Arc<Pools>,
    reserved: AtomicUsize,
    too_large: AtomicU64,
    busy: AtomicU64,
}

impl Account {
    pub fn new(limits: &Limits) -> Arc<Account> {
        let bytes = limits.memory_bytes;
        let [low, middle, high] = [bytes, bytes / 4 * 3, bytes / 2].map(Pool::new);
        let pools = POOLS
            .lock()
            .entry(bytes)
            .or_insert_with(|| Arc::new(Pools { low, middle, high }))
            .clone();
        let (reserved, too_large, busy) = Default::default();
        Arc::new(Account { pools, reserved, too_large, busy })
    }

    pub async fn reserve(
        self: &Arc<Self>,
        tier: Tier,
        bytes: usize,
    ) -> Result<Reservation, Refusal> {
        if bytes <= FREE_COST_BYTES {
            return Ok(Reservation::default());
        }
        let (pool, count) = (self.pool(tier, bytes)?, permits(bytes));
        let granted = async {
            tokio::select! {
                biased;
                permit = Arc::clone(&pool.small).acquire_many_owned(count), if bytes <= pool.small_cost_bytes => permit,
                permit = Arc::clone(&pool.general).acquire_many_owned(count) => permit,
            }
        };
        self.record(timeout(MEMORY_WAIT_MAX, granted).await.ok().and_then(Result::ok), bytes)
    }

    pub fn add_metrics(&self, service: &str, page: &mut Page) {
        let service = ("service", service);
        page.add("headwater_http_reserved_memory_bytes", &[service], self.reserved.load(Relaxed));
        let rejections = page.family("headwater_http_memory_rejections_total");
        for (reason, count) in [("too_large", &self.too_large), ("busy", &self.busy)] {
            rejections.add(&[service, ("reason", reason)], count.load(Relaxed));
        }
    }

    /// The pool of the tier, if it can ever hold so many bytes.
    fn pool(&self, tier: Tier, bytes: usize) -> Result<&Pool, Refusal> {
        let pool = match tier {
            Tier::Low => &self.pools.low,
            Tier::Middle => &self.pools.middle,
            Tier::High => &self.pools.high,
        };
        if bytes <= pool.bytes {
            return Ok(pool);
        }
        self.too_large.fetch_add(1, Relaxed);
        let (needed, most, name) =
            (bytes.div_ceil(1 << 20), pool.bytes >> 20, limits::MEMORY_BYTES);
        let message = format!(
            "The request is too large: it would need about {needed} MiB of memory, and may have {most} MiB. \
             Send less at once, or raise {name}"
        );
        Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, message))
    }

    fn record(
        self: &Arc<Self>,
        permit: Option<OwnedSemaphorePermit>,
        bytes: usize,
    ) -> Result<Reservation, Refusal> {
        let Some(_permit) = permit else {
            self.busy.fetch_add(1, Relaxed);
            let name = limits::MEMORY_BYTES;
            let message = format!("Other requests hold the server's memory ({name}). Try again");
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, message));
        };
        self.reserved.fetch_add(bytes, Relaxed);
        Ok(Reservation { _share: Some(Share { account: Arc::clone(self), bytes, _permit }) })
    }
}

/// Memory that returns to its pool when this is dropped.
#[derive(Default)]
#[must_use]
pub struct Reservation {
    _share: Option<Share>,
}

struct Share {
    account: Arc<Account>,
    bytes: usize,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Share {
    fn drop(&mut self) {
        self.account.reserved.fetch_sub(self.bytes, Relaxed);
    }
}

/// The memory of one request. Each handler gets it as an extension.
#[derive(Clone)]
pub struct Memory(Arc<OfRequest>);

struct OfRequest {
    account: Arc<Account>,
    tier: Tier,
    /// The bytes that the request may use, and their reservations.
    held: Mutex<(usize, Vec<Reservation>)>,
}

/// Ends the reservations of a request, also if a long answer keeps its [`Memory`].
pub(crate) struct Lease(Memory);

impl Lease {
    pub async fn begin(account: &Arc<Account>, tier: Tier, bytes: usize) -> Result<Lease, Refusal> {
        let held = Mutex::new(match bytes {
            ..=FREE_COST_BYTES => (FREE_COST_BYTES, Vec::new()),
            _ => (bytes, vec![account.reserve(tier, bytes).await?]),
        });
        Ok(Lease(Memory(Arc::new(OfRequest { account: Arc::clone(account), tier, held }))))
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
        self.0.account.reserve(tier, bytes).await.map_err(rejection)
    }

    /// Raises the request's own reservation to `bytes`, for growth that its body did not show. It does not wait, because
    /// two requests could then wait for each other.
    ///
    /// # Errors
    /// 413 if the request can never get so much, and 503 if other requests hold the memory.
    pub fn grow_to(&self, bytes: usize) -> Result<(), Rejection> {
        let OfRequest { account, tier, held } = &*self.0;
        let (covered, reservations) = &mut *held.lock();
        if bytes <= *covered {
            return Ok(());
        }
        let pool = account.pool(*tier, bytes).map_err(rejection)?;
        let more = (bytes - *covered).max(FREE_COST_BYTES);
        let take =
            |from: &Arc<Semaphore>| Arc::clone(from).try_acquire_many_owned(permits(more)).ok();
        let small = if bytes <= pool.small_cost_bytes { take(&pool.small) } else { None };
        let permit = small.or_else(|| take(&pool.general));
        reservations.push(account.record(permit, more).map_err(rejection)?);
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
    use std::pin::pin;

    const MIB: usize = 1 << 20;

    /// Each test takes another size, and so gets pools of its own.
    fn account(mib: usize) -> Arc<Account> {
        Account::new(&Limits { memory_bytes: mib * MIB, ..Limits::DEFAULT })
    }

    async fn status(account: &Arc<Account>, tier: Tier, bytes: usize) -> u16 {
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
