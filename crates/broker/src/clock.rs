//! The shell's clocks. No other code in the broker reads the time.

use headwater_node::{Node, Now, SteadyClock};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Reads the wall clock and the monotonic clock together.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    origin: Instant,
    /// The wall-clock time of `origin`, in ms since 1970.
    started_ms: u64,
    /// How far both clocks are ahead of the system's, in ms. Only tests advance them.
    ahead_ms: Arc<AtomicU64>,
    steady: Arc<SteadyClock>,
}

impl Clock {
    /// Creates clocks that run `ahead_ms` ahead of the system's, and follow later changes of that value.
    pub fn start(ahead_ms: Arc<AtomicU64>) -> Self {
        Self {
            origin: Instant::now(),
            started_ms: wall_clock_ms(),
            ahead_ms,
            steady: Arc::default(),
        }
    }

    /// Starts the node's steady clock, and takes the wall time from it.
    pub fn steadied_by(self, node: &Node) -> Self {
        Self { steady: node.start_clock(self.system_now(), Arc::clone(&self.ahead_ms)), ..self }
    }

    /// The broker's start time, in ms since 1970. Setting the system clock does not change it.
    pub fn started_ms(&self) -> u64 {
        self.started_ms
    }

    pub fn now(&self) -> Now {
        self.steady.read(self.system_now())
    }

    /// Reads the wall clock first. A thread that is interrupted between the two readings then sees a jump back, which
    /// expires nothing.
    fn system_now(&self) -> Now {
        let ahead_ms = self.ahead_ms();
        let wall_ms = wall_clock_ms().saturating_add(ahead_ms);
        let wall_ms = i64::try_from(wall_ms).unwrap_or(i64::MAX);
        Now { wall_ms, monotonic_ms: self.elapsed_ms().saturating_add(ahead_ms) }
    }

    pub fn monotonic_ms(&self) -> u64 {
        self.elapsed_ms().saturating_add(self.ahead_ms())
    }

    /// Real milliseconds since the broker's start, unaffected by a test that advances the clocks. Connection timeouts
    /// use this, because the skipped time has not passed for the peer.
    pub fn elapsed_ms(&self) -> u64 {
        self.elapsed_us() / 1_000
    }

    /// Like `elapsed_ms`, in microseconds.
    pub fn elapsed_us(&self) -> u64 {
        let elapsed = self.origin.elapsed();
        elapsed.as_secs().saturating_mul(1_000_000).saturating_add(elapsed.subsec_micros().into())
    }

    /// The instant at which [`Clock::monotonic_ms`] will return `ms`, unless a test advances the clock.
    pub fn instant_at(&self, ms: u64) -> Instant {
        self.origin + Duration::from_millis(ms.saturating_sub(self.ahead_ms()))
    }

    fn ahead_ms(&self) -> u64 {
        self.ahead_ms.load(Ordering::Relaxed)
    }
}

/// The system time, in ms since the Unix epoch.
fn wall_clock_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis)
}

fn millis(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1_000).saturating_add(duration.subsec_millis().into())
}
