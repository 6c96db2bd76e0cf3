//! Limits the memory of partly received requests.
//!
//! A request declares its length before its bytes arrive. Small frames are read into a buffer that all connections of a
//! worker share. A frame larger than [`SMALL_FRAME_MAX`] borrows from the memory pool for the bytes that have arrived,
//! so a slow sender holds little, and blocks nobody.
//!
//! Frames that cannot grow could wait for each other for ever. So such a frame also queues for a place that holds its
//! whole length. Frames larger than [`MEDIUM_FRAME_MAX`] have their own places, so that they starve only each other. A
//! client with a place must send at [`MIN_RATE_BYTES_PER_S`], or it is disconnected.

use headwater_settings::{Account, Budget, Charge, Pool};
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The largest frame that needs no reservation, in bytes.
pub(crate) const SMALL_FRAME_MAX: usize = 64 * 1024;
/// A larger frame needs one of the places for huge frames.
pub(crate) const MEDIUM_FRAME_MAX: usize = 2 * 1024 * 1024;
/// The most that partly received frames borrow, and the size of all places for medium ones. A memory limit lowers both.
const POOL_BYTES: usize = 128 * 1024 * 1024;
/// The number of places for huge frames.
const HUGE_FRAMES_MAX: usize = 4;
/// The minimum rate at which a client must send a frame that has a place, and one that has none.
const MIN_RATE_BYTES_PER_S: u64 = 256 * 1024;
const MIN_BORROWING_RATE_BYTES_PER_S: u64 = 16 * 1024;
/// The base time allowed for receiving any frame, however small.
const GRACE_MS: u64 = 30_000;
/// The number of bytes per semaphore permit for medium frames.
const UNIT_BYTES: usize = 1024;

const _: () = assert!(SMALL_FRAME_MAX < MEDIUM_FRAME_MAX && MEDIUM_FRAME_MAX < POOL_BYTES);
const _: () = assert!(POOL_BYTES / UNIT_BYTES < u32::MAX as usize);

/// The account of partly received frames, and their places.
pub(crate) struct FrameBudget {
    account: Account,
    /// While all frames hold less than this, a new one gets its whole length at once, which saves copies.
    ample_bytes: usize,
    medium_places: Arc<Semaphore>,
    huge_places: Arc<Semaphore>,
    /// The share of the memory limit for one place. A larger frame takes several.
    huge_place_bytes: usize,
}

/// The memory for the frame that a connection is receiving.
#[derive(Default)]
pub(crate) struct FrameMemory {
    borrowed: Option<Charge>,
    place: Place,
}

#[derive(Default)]
enum Place {
    #[default]
    None,
    Requested(Pin<Box<dyn Future<Output = Option<OwnedSemaphorePermit>>>>),
    Granted {
        _permit: Option<OwnedSemaphorePermit>,
    },
}

impl FrameBudget {
    pub fn new(pool: &Pool) -> Self {
        let memory = pool.memory();
        let medium_bytes = memory.cap(Budget::Frames, POOL_BYTES).max(MEDIUM_FRAME_MAX);
        Self {
            account: pool.account(Budget::Frames),
            ample_bytes: memory.cap_count(Budget::Frames, 1, POOL_BYTES / 2),
            medium_places: Arc::new(Semaphore::new(medium_bytes / UNIT_BYTES)),
            huge_places: Arc::new(Semaphore::new(HUGE_FRAMES_MAX)),
            huge_place_bytes: memory.cap(Budget::HugeFrames, usize::MAX).div_ceil(HUGE_FRAMES_MAX),
        }
    }

    /// Frames leave half of what they could borrow, because a sender can keep its frame unfinished for a while.
    fn may_grow(&self, bytes: usize) -> bool {
        let all = self.account.used() + bytes;
        all <= POOL_BYTES && self.account.has_room(all + bytes)
    }

    /// Queues for a place, first come, first served.
    fn request_place(&self, length: usize) -> Place {
        let (semaphore, permits) = if length <= MEDIUM_FRAME_MAX {
            (&self.medium_places, u32::try_from(length.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX))
        } else {
            (&self.huge_places, length.div_ceil(self.huge_place_bytes).min(HUGE_FRAMES_MAX) as u32)
        };
        let semaphore = Arc::clone(semaphore);
        Place::Requested(Box::pin(async move { semaphore.acquire_many_owned(permits).await.ok() }))
    }
}

impl FrameMemory {
    /// The size that the buffer of a frame may have, of whose `length` bytes `arrived` are in it. Returns `None` if the
    /// frame must wait. `is_complete` tells whether the socket has all the rest.
    #[inline]
    pub fn capacity(
        &mut self,
        budget: &FrameBudget,
        (arrived, length): (usize, usize),
        is_complete: impl FnOnce() -> bool,
    ) -> Option<usize> {
        if length <= SMALL_FRAME_MAX || self.has_place() {
            return Some(length);
        }
        let charge = self.borrowed.get_or_insert_with(|| budget.account.charge(0));
        let held = charge.bytes();
        if held > arrived {
            return Some(held);
        }
        let is_ample = budget.account.used() - held + length <= budget.ample_bytes;
        let doubled = (2 * arrived).clamp(SMALL_FRAME_MAX, length);
        let capacity = if is_ample && budget.may_grow(length - held) {
            length
        } else if budget.may_grow(doubled - held) {
            doubled
        } else if is_complete() {
            length
        } else {
            if !self.is_waiting() {
                self.place = budget.request_place(length);
            }
            return None;
        };
        charge.resize(capacity);
        self.place = Place::None;
        Some(capacity)
    }

    /// Whether a frame has begun to use the budget.
    pub fn is_in_use(&self) -> bool {
        self.borrowed.is_some() || self.has_place()
    }

    /// Whether the budget counts the frame's buffer.
    pub fn is_counted(&self) -> bool {
        self.has_place() || self.borrowed.as_ref().is_some_and(|charge| charge.bytes() > 0)
    }

    pub fn is_waiting(&self) -> bool {
        matches!(self.place, Place::Requested(_))
    }

    pub fn has_place(&self) -> bool {
        matches!(self.place, Place::Granted { .. })
    }

    /// Waits for the requested place, or forever if none was requested. Cancel-safe.
    pub async fn wait_for_place(&mut self) {
        let Place::Requested(request) = &mut self.place else {
            return std::future::pending().await;
        };
        let _permit = request.as_mut().await;
        (self.place, self.borrowed) = (Place::Granted { _permit }, None);
    }

    /// How long a frame of `length` bytes may take from its first byte to its last, in ms.
    pub fn time_max_ms(&self, length: usize) -> u64 {
        let rate =
            if self.has_place() { MIN_RATE_BYTES_PER_S } else { MIN_BORROWING_RATE_BYTES_PER_S };
        GRACE_MS + (length as u64).saturating_mul(1000) / rate
    }
}

/// Measures how long the broker has waited for the rest of a partly received frame. Time in which the broker does not
/// read is not counted, because the client cannot send then.
#[derive(Debug, Default)]
pub(crate) struct FrameClock {
    begun_ms: Option<u64>,
}

impl FrameClock {
    /// Starts the clock if it is not already running. Called when the broker waits for more of the frame.
    pub fn run(&mut self, now_ms: u64) {
        self.begun_ms.get_or_insert(now_ms);
    }

    /// Resets the timer. Call it when the frame is complete or the broker pauses reading. When reading resumes, the
    /// sender gets the full timeout again.
    pub fn stop(&mut self) {
        self.begun_ms = None;
    }

    /// Whether the sender has taken longer than `time_max_ms`. `None` while the clock is stopped.
    pub fn has_expired(&self, time_max_ms: u64, now_ms: u64) -> Option<bool> {
        let taken_ms = now_ms.saturating_sub(self.begun_ms?);
        Some(taken_ms > time_max_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_settings::{Memory, Servers};
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    fn poll<T>(future: impl Future<Output = T>) -> Option<T> {
        match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(value) => Some(value),
            Poll::Pending => None,
        }
    }

    const MIB: usize = 1 << 20;

    fn limited() -> (Pool, FrameBudget) {
        let pool = Pool::new(Memory::new(256 << 20, Servers::Broker));
        let budget = FrameBudget::new(&pool);
        (pool, budget)
    }

    /// A frame of which `arrived` bytes have come, unless it has to wait.
    fn receive(budget: &FrameBudget, arrived: usize, length: usize) -> Option<FrameMemory> {
        let mut frame = FrameMemory::default();
        if frame.capacity(budget, (arrived, length), || false).is_none() {
            poll(frame.wait_for_place())?;
        }
        Some(frame)
    }

    #[test]
    fn slow_frames_hold_only_what_has_arrived() {
        let (_, budget) = limited();
        let slow: Vec<_> = (0..100).map(|_| receive(&budget, 100_000, MIB).unwrap()).collect();
        assert!(budget.account.used() <= budget.ample_bytes + 100 * 200_000);
        assert!(!slow.iter().any(FrameMemory::has_place));
        let mut quick = FrameMemory::default();
        let steps = [6, 65_536, 80_000]
            .map(|arrived| quick.capacity(&budget, (arrived, 100_000), || false));
        assert_eq!(steps, [Some(65_536), Some(100_000), Some(100_000)]);
        drop((slow, quick));
        assert_eq!(budget.account.used(), 0);
    }

    #[test]
    fn without_room_a_frame_needs_a_place_unless_its_socket_has_all_of_it() {
        let (pool, budget) = limited();
        let state = pool.account(Budget::Groups).charge(256 * MIB);
        let placed: Vec<_> = std::iter::from_fn(|| receive(&budget, 6, MIB)).collect();
        assert_eq!(placed.len(), pool.memory().bytes(Budget::Frames).unwrap() / MIB);
        let [mut complete, mut waiting] = [(); 2].map(|()| FrameMemory::default());
        assert_eq!(complete.capacity(&budget, (6, MIB), || true), Some(MIB));
        assert_eq!(waiting.capacity(&budget, (6, MIB), || false), None);
        drop(state);
        assert!(waiting.capacity(&budget, (6, MIB), || false).is_some() && !waiting.is_waiting());
    }

    #[test]
    fn huge_frames_take_places_by_their_length_and_starve_only_each_other() {
        let (pool, budget) = limited();
        let _state = pool.account(Budget::Groups).charge(256 * MIB);
        let all = pool.memory().bytes(Budget::HugeFrames).unwrap();
        let held = [(); 2].map(|()| receive(&budget, 6, all / 2).unwrap());
        assert!(receive(&budget, 6, MEDIUM_FRAME_MAX + 1).is_none());
        assert!(receive(&budget, 6, MEDIUM_FRAME_MAX).is_some());
        assert!(!receive(&budget, 6, SMALL_FRAME_MAX).unwrap().is_in_use());
        drop(held);
        assert!(receive(&budget, 6, 10 * all).is_some(), "an operator may allow larger requests");
    }

    #[test]
    fn frames_are_bounded_without_a_memory_limit_too() {
        let budget = FrameBudget::new(&Pool::new(Memory::default()));
        let held: Vec<_> = std::iter::from_fn(|| receive(&budget, 99 * MIB, 100 * MIB)).collect();
        assert_eq!(held.len(), 1 + HUGE_FRAMES_MAX);
    }

    #[test]
    fn only_the_senders_own_time_counts() {
        let mut clock = FrameClock::default();
        assert_eq!(clock.has_expired(GRACE_MS, u64::MAX), None);
        clock.run(1_000);
        clock.run(2_000);
        assert_eq!(clock.has_expired(GRACE_MS, 1_000 + GRACE_MS), Some(false));
        assert_eq!(clock.has_expired(GRACE_MS, 1_001 + GRACE_MS), Some(true));
        clock.stop();
        clock.run(500_000);
        assert_eq!(clock.has_expired(GRACE_MS, 500_000 + GRACE_MS), Some(false));
    }

    #[test]
    fn a_larger_frame_may_take_longer() {
        let placed = FrameMemory { borrowed: None, place: Place::Granted { _permit: None } };
        assert_eq!([0, 100 * MIB].map(|it| placed.time_max_ms(it)), [GRACE_MS, GRACE_MS + 400_000]);
        assert_eq!(FrameMemory::default().time_max_ms(MIB), GRACE_MS + 64_000);
    }
}
