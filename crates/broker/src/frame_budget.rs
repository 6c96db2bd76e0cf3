//! Limits the memory of partly received requests.
//!
//! A request declares its length before its bytes arrive. Small frames are read into a buffer that all connections of a
//! worker share. A frame larger than [`SMALL_FRAME_MAX`] must first reserve its declared length in a pool. A frame
//! larger than [`MEDIUM_FRAME_MAX`] needs one of a few slots, so that huge frames, real or only declared, starve only
//! each other. A client with a reservation must send at [`MIN_RATE_BYTES_PER_S`], or it is disconnected.

use headwater_settings::{Budget, Memory};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The largest frame that needs no reservation, in bytes.
pub(crate) const SMALL_FRAME_MAX: usize = 64 * 1024;
/// The largest frame, in bytes, that reserves its memory from the shared pool. A larger frame takes one of the slots
/// for huge frames.
pub(crate) const MEDIUM_FRAME_MAX: usize = 2 * 1024 * 1024;
/// The size of the memory pool for partly received frames, in bytes. A memory limit lowers it.
const POOL_BYTES: usize = 128 * 1024 * 1024;
/// How many frames above [`MEDIUM_FRAME_MAX`] may be received at once.
const HUGE_FRAMES_MAX: usize = 4;
/// The minimum rate at which a client must send a frame for which the broker has reserved memory.
const MIN_RATE_BYTES_PER_S: u64 = 256 * 1024;
/// The base time allowed for receiving any frame, however small.
const GRACE_MS: u64 = 30_000;
/// The number of bytes per semaphore permit in the memory pool.
const UNIT_BYTES: usize = 1024;

const _: () = assert!(SMALL_FRAME_MAX < MEDIUM_FRAME_MAX && MEDIUM_FRAME_MAX < POOL_BYTES);
const _: () = assert!(POOL_BYTES / UNIT_BYTES < u32::MAX as usize);

/// The memory pool for medium frames, and the slots for huge ones.
pub(crate) struct FrameBudget {
    pool: Arc<Semaphore>,
    huge_frames: Arc<Semaphore>,
    /// The share of the memory limit for one slot. A larger frame takes several slots.
    slot_bytes: usize,
}

impl FrameBudget {
    pub fn new(memory: Memory) -> Self {
        let pool_bytes = memory.cap(Budget::Frames, POOL_BYTES).max(MEDIUM_FRAME_MAX);
        let huge_bytes = memory.cap(Budget::HugeFrames, usize::MAX);
        Self {
            pool: Arc::new(Semaphore::new(pool_bytes / UNIT_BYTES)),
            slot_bytes: huge_bytes.div_ceil(HUGE_FRAMES_MAX),
            huge_frames: Arc::new(Semaphore::new(HUGE_FRAMES_MAX)),
        }
    }

    /// Reserves memory for a frame of `length` bytes, first come, first served. Returns `None` if the frame needs no
    /// reservation.
    pub fn reserve(
        &self,
        length: usize,
    ) -> Option<impl Future<Output = Option<OwnedSemaphorePermit>> + use<>> {
        if length <= SMALL_FRAME_MAX {
            return None;
        }
        let (semaphore, permits) = if length <= MEDIUM_FRAME_MAX {
            (&self.pool, u32::try_from(length.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX))
        } else {
            (&self.huge_frames, length.div_ceil(self.slot_bytes).min(HUGE_FRAMES_MAX) as u32)
        };
        let semaphore = Arc::clone(semaphore);
        Some(async move { semaphore.acquire_many_owned(permits).await.ok() })
    }
}

/// How long a frame of `length` bytes may take from its first byte to its last, in ms.
fn frame_time_max_ms(length: usize) -> u64 {
    GRACE_MS + (length as u64).saturating_mul(1000) / MIN_RATE_BYTES_PER_S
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

    /// Whether the sender of a frame of `length` bytes has taken too long. `None` while the clock is stopped.
    pub fn has_expired(&self, length: usize, now_ms: u64) -> Option<bool> {
        let taken_ms = now_ms.saturating_sub(self.begun_ms?);
        Some(taken_ms > frame_time_max_ms(length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    fn poll<T>(future: impl Future<Output = T>) -> Option<T> {
        match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(value) => Some(value),
            Poll::Pending => None,
        }
    }

    /// Returns the reservation if it is granted at once.
    fn try_reserve(budget: &FrameBudget, length: usize) -> Option<OwnedSemaphorePermit> {
        budget.reserve(length).and_then(poll).flatten()
    }

    #[test]
    fn huge_frames_starve_only_other_huge_frames() {
        let budget = FrameBudget::new(Memory::default());
        let held: Vec<_> = (0..HUGE_FRAMES_MAX)
            .map(|_| try_reserve(&budget, 100 << 20).expect("a place"))
            .collect();
        assert!(try_reserve(&budget, MEDIUM_FRAME_MAX + 1).is_none(), "no fifth giant");
        assert!(try_reserve(&budget, MEDIUM_FRAME_MAX).is_some());
        assert!(budget.reserve(SMALL_FRAME_MAX).is_none());
        drop(held);
        assert!(try_reserve(&budget, 100 << 20).is_some(), "a place is free again");
    }

    #[test]
    fn the_pool_is_charged_by_length_and_given_back() {
        let budget = FrameBudget::new(Memory::default());
        let held: Vec<_> = (0..POOL_BYTES / MEDIUM_FRAME_MAX)
            .map(|_| try_reserve(&budget, MEDIUM_FRAME_MAX).expect("room"))
            .collect();
        assert!(try_reserve(&budget, SMALL_FRAME_MAX + 1).is_none(), "the pool is used up");
        drop(held);
        assert!(try_reserve(&budget, SMALL_FRAME_MAX + 1).is_some());
    }

    #[test]
    fn under_a_memory_limit_a_huge_frame_takes_slots_by_its_length() {
        let memory = Memory::new(256 << 20, headwater_settings::Servers::Broker);
        let (budget, all) = (FrameBudget::new(memory), memory.bytes(Budget::HugeFrames).unwrap());
        let held = [try_reserve(&budget, all / 2).unwrap(), try_reserve(&budget, all / 2).unwrap()];
        assert!(try_reserve(&budget, MEDIUM_FRAME_MAX + 1).is_none());
        drop(held);
        assert!(try_reserve(&budget, 10 * all).is_some(), "an operator may allow larger requests");
    }

    #[test]
    fn only_the_senders_own_time_counts() {
        let mut clock = FrameClock::default();
        assert_eq!(clock.has_expired(0, u64::MAX), None);
        clock.run(1_000);
        clock.run(2_000);
        assert_eq!(clock.has_expired(0, 1_000 + GRACE_MS), Some(false));
        assert_eq!(clock.has_expired(0, 1_001 + GRACE_MS), Some(true));
        clock.stop();
        clock.run(500_000);
        assert_eq!(clock.has_expired(0, 500_000 + GRACE_MS), Some(false));
    }

    #[test]
    fn a_larger_frame_may_take_longer() {
        assert_eq!(frame_time_max_ms(0), GRACE_MS);
        assert_eq!(frame_time_max_ms(100 << 20), GRACE_MS + 400_000);
    }
}
