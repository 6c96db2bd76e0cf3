//! Bounds the bytes of the tables that the catalog is loading or sending.
//!
//! Small tables have a pool of their own, and a caller gets half of a pool. A request that waits for its caller's
//! half cuts off only stalled responses. One that waits for the pool also cuts off slow ones.

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// Small tables get this fraction of the bytes.
const SMALL_FRACTION: usize = 4;
/// A load of more bytes is never small.
const SMALL_BYTES_MAX: usize = 4 << 20;
/// A caller gets this fraction of a pool.
const CALLER_FRACTION: usize = 2;
/// A connection holds a piece or two of this size outside the pools. A load counts as at least one.
const PIECE_BYTES: usize = 64 << 10;
/// A response is slow once it is so far behind [`BYTES_PER_SECOND_MIN`].
const GRACE: Duration = Duration::from_secs(3);
const BYTES_PER_SECOND_MIN: usize = 1 << 20;
/// A response is stalled once it has sent nothing for so long. A socket's buffer hides progress for some seconds.
const STALL: Duration = Duration::from_secs(15);
/// A waiting request cuts off one response in this time.
const CUT_INTERVAL: Duration = Duration::from_millis(100);
/// A request waits so long for the pool.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// Before that, it waits so long for its caller's other responses.
const OWN_WAIT_MAX: Duration = Duration::from_secs(300);

/// The address tells callers apart where they have no logins, or share one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Caller {
    pub principal: String,
    pub address: Option<IpAddr>,
}

pub(super) struct InFlight {
    small: Arc<Pool>,
    large: Arc<Pool>,
}

/// A permit stands for one byte.
struct Pool {
    bytes: usize,
    free: Arc<Semaphore>,
    of_callers: Mutex<BTreeMap<Caller, Weak<Semaphore>>>,
    /// The oldest comes first.
    responses: Mutex<Vec<Weak<Slot>>>,
    cut_count: AtomicU64,
}

/// The memory of one request.
pub(super) struct Share {
    pool: Arc<Pool>,
    caller: Caller,
    permits: [OwnedSemaphorePermit; 2],
}

/// It is empty once its response is cut off.
type Slot = Mutex<Option<Sending>>;

struct Sending {
    began: Instant,
    /// The time of the last piece.
    progressed: Instant,
    sent_bytes: usize,
    bytes: Vec<u8>,
    share: Share,
}

impl Sending {
    fn is_stalled(&self) -> bool {
        self.progressed.elapsed() >= STALL
    }

    fn is_slow(&self) -> bool {
        let earned = Duration::from_secs((self.sent_bytes / BYTES_PER_SECOND_MIN) as u64);
        self.began.elapsed() >= GRACE + earned
    }

    /// A slice would keep the whole body alive, so each piece is a copy.
    fn piece(&mut self, start: usize) -> Option<Bytes> {
        (self.progressed, self.sent_bytes) =
            (Instant::now(), self.bytes.len().min(start + PIECE_BYTES));
        self.bytes.get(start..self.sent_bytes).map(Bytes::copy_from_slice)
    }
}

impl InFlight {
    pub fn new(bytes: usize) -> Self {
        let small = bytes / SMALL_FRACTION;
        Self { small: Pool::new(small), large: Pool::new(bytes - small) }
    }

    /// Gives `None` after too long a wait. A load that is larger than its pool runs alone.
    pub async fn reserve(&self, caller: Caller, bytes: usize) -> Option<Share> {
        let bytes = bytes.max(PIECE_BYTES);
        let is_small = bytes <= SMALL_BYTES_MAX.min(self.small.bytes);
        let pool = if is_small { &self.small } else { &self.large };
        let own = pool.take(pool.of_caller(&caller), bytes.min(pool.caller_bytes()));
        let own = timeout(OWN_WAIT_MAX, own).await.ok()??;
        let common = pool.take(Arc::clone(&pool.free), bytes.min(pool.bytes));
        let common = timeout(WAIT_MAX, common).await.ok()??;
        Some(Share { pool: Arc::clone(pool), caller, permits: [own, common] })
    }

    /// The responses that were cut off.
    pub fn cut_count(&self) -> u64 {
        self.small.cut_count.load(Relaxed) + self.large.cut_count.load(Relaxed)
    }
}

impl Pool {
    fn new(bytes: usize) -> Arc<Self> {
        let (of_callers, responses, cut_count) = Default::default();
        let free = Arc::new(Semaphore::new(bytes));
        Arc::new(Self { bytes, free, of_callers, responses, cut_count })
    }

    fn caller_bytes(&self) -> usize {
        self.bytes.div_ceil(CALLER_FRACTION)
    }

    fn of_caller(&self, caller: &Caller) -> Arc<Semaphore> {
        let mut all = self.of_callers.lock();
        all.retain(|_, it| it.strong_count() > 0);
        all.get(caller).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::new(Semaphore::new(self.caller_bytes()));
            all.insert(caller.clone(), Arc::downgrade(&new));
            new
        })
    }

    async fn take(&self, from: Arc<Semaphore>, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let mut taking = pin!(Arc::clone(&from).acquire_many_owned(u32::try_from(bytes).ok()?));
        loop {
            match timeout(CUT_INTERVAL, &mut taking).await {
                Ok(permit) => return permit.ok(),
                Err(_) => self.cut_off_oldest(&from),
            }
        }
    }

    fn cut_off_oldest(&self, wanted: &Arc<Semaphore>) {
        let is_for_pool = Arc::ptr_eq(wanted, &self.free);
        let is_in_the_way = |it: &mut Sending| {
            (it.is_stalled() || is_for_pool && it.is_slow())
                && it.share.permits.iter().any(|it| Arc::ptr_eq(it.semaphore(), wanted))
        };
        let cut =
            self.responses.lock().iter().find_map(|it| it.upgrade()?.lock().take_if(is_in_the_way));
        if let Some(Sending { bytes, share: Share { caller, .. }, .. }) = cut {
            self.cut_count.fetch_add(1, Relaxed);
            let (principal, address) =
                (caller.principal, caller.address.map(tracing::field::display));
            tracing::warn!(
                principal,
                address,
                bytes = bytes.len(),
                "the catalog has cut off a slow reader, because another request needs its memory"
            );
        }
    }
}

impl Share {
    /// The body holds its own length of this share until it is sent, dropped or cut off.
    pub fn into_body(mut self, bytes: Vec<u8>) -> Body {
        let length = bytes.len();
        if length <= PIECE_BYTES {
            return bytes.into();
        }
        for permit in &mut self.permits {
            drop(permit.split(permit.num_permits().saturating_sub(length)));
        }
        let pool = Arc::clone(&self.pool);
        let began = Instant::now();
        let sending = Sending { began, progressed: began, sent_bytes: 0, bytes, share: self };
        let slot = Arc::new(Mutex::new(Some(sending)));
        let mut responses = pool.responses.lock();
        responses.retain(|it| it.strong_count() > 0);
        responses.push(Arc::downgrade(&slot));
        let piece = move |start: usize| {
            let piece = slot.lock().as_mut().and_then(|it| it.piece(start));
            piece.ok_or_else(|| io::Error::other("the reader is too slow"))
        };
        Body::from_stream(stream::iter((0..length).step_by(PIECE_BYTES).map(piece)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn caller(host: u8) -> Caller {
        Caller { principal: "User:ANONYMOUS".to_owned(), address: Some([10, 0, 0, host].into()) }
    }

    /// An unread response, and the time for which it has waited.
    async fn respond(all: &InFlight, host: u8, mib: usize) -> (Body, Duration) {
        let began = Instant::now();
        let share = all.reserve(caller(host), mib * MIB).await.unwrap();
        (share.into_body(vec![host; mib * MIB]), began.elapsed())
    }

    async fn is_whole(body: Body) -> bool {
        axum::body::to_bytes(body, usize::MAX).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_at_its_limit_delays_only_its_own_large_loads() {
        let all = InFlight::new(32 * MIB);
        let (others, _) = respond(&all, 2, 6).await;
        let ((first, _), (second, _)) = (respond(&all, 1, 6).await, respond(&all, 1, 6).await);
        assert_eq!(respond(&all, 1, 1).await.1, Duration::ZERO);
        assert_eq!(respond(&all, 3, 6).await.1, Duration::ZERO);
        assert_eq!(respond(&all, 1, 6).await.1, STALL);
        assert_eq!(
            [is_whole(others).await, is_whole(first).await, is_whole(second).await],
            [true, false, true]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn slow_callers_that_fill_a_pool_give_way() {
        let all = InFlight::new(32 * MIB);
        let ((first, _), (second, _)) = (respond(&all, 1, 12).await, respond(&all, 2, 12).await);
        tokio::time::advance(GRACE).await;
        assert_eq!(respond(&all, 3, 5).await.1, CUT_INTERVAL);
        assert_eq!([is_whole(first).await, is_whole(second).await], [false, true]);
        assert_eq!((all.large.free.available_permits(), all.cut_count()), (24 * MIB, 1));
    }

    /// Loads a table at a steady rate. Returns whether it arrives.
    async fn download(all: &InFlight, host: u8, mib: usize, pieces_per_second: u32) -> bool {
        use futures_util::StreamExt;
        let mut pieces = respond(all, host, mib).await.0.into_data_stream();
        let mut link = tokio::time::interval(Duration::from_secs(1) / pieces_per_second);
        while let Some(piece) = pieces.next().await {
            if piece.is_err() {
                return false;
            }
            link.tick().await;
        }
        true
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_on_a_slow_link_does_not_cut_off_its_own_loads() {
        let all = InFlight::new(64 * MIB);
        let loads = futures_util::future::join_all((0..8).map(|_| download(&all, 1, 10, 4)));
        assert_eq!((loads.await, all.cut_count()), (vec![true; 8], 0));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_response_below_the_minimum_rate_gives_way_to_other_callers() {
        for (pieces_per_second, arrives) in [(16, true), (4, false)] {
            let all = InFlight::new(32 * MIB);
            let load = |host| download(&all, host, 12, pieces_per_second);
            assert_eq!(tokio::join!(load(1), load(2), load(3)), (arrives, true, true));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_load_beyond_its_pool_runs_alone() {
        let all = InFlight::new(32 * MIB);
        let share = all.reserve(caller(1), usize::MAX).await.unwrap();
        assert!(all.reserve(caller(2), 5 * MIB).await.is_none());
        let body = share.into_body(vec![0; MIB]);
        assert_eq!(respond(&all, 2, 23).await.1, Duration::ZERO);
        assert!(is_whole(body).await);
    }
}
