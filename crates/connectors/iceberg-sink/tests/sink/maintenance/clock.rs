//! A wall clock that only the test moves. It holds for the sink's code on the test's thread.

use headwater_client::environment::{self, Environment, EnvironmentGuard};
use headwater_client::{Address, ConnectFuture, Transport};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

pub const MINUTE_MS: i64 = 60_000;
pub const HOUR_MS: i64 = 60 * MINUTE_MS;
pub const DAY_MS: i64 = 24 * HOUR_MS;

pub struct Clock {
    time: Arc<Time>,
    _entered: EnvironmentGuard,
}

struct Time(AtomicI64);

impl Clock {
    /// It starts at a midnight.
    pub fn start() -> Self {
        let time = Arc::new(Time(AtomicI64::new(20_000 * DAY_MS)));
        Self { time: Arc::clone(&time), _entered: environment::enter(time) }
    }

    pub fn now_ms(&self) -> i64 {
        self.time.0.load(Ordering::Relaxed)
    }

    pub fn advance(&self, millis: i64) {
        self.time.0.fetch_add(millis, Ordering::Relaxed);
    }
}

impl Environment for Time {
    fn wall_time(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::Relaxed).unsigned_abs())
    }

    fn seed(&self) -> u64 {
        0
    }
}

impl Transport for Time {
    fn connect<'a>(&'a self, _: &'a Address, _: Duration) -> ConnectFuture<'a> {
        Box::pin(async { Err(std::io::ErrorKind::Unsupported.into()) })
    }
}
