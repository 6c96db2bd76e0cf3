//! A cached wall clock for record timestamps. Reading the system clock costs as much as all other work for a small
//! record, and usually returns the same millisecond.

use headwater_client::environment;

const NS_PER_MS: u32 = 1_000_000;

/// An upper bound on the duration of one tick of the CPU's timestamp counter, in ns. All such counters run faster than
/// 500 MHz.
const TICK_NS_MAX: u32 = 2;

/// Returns the time in milliseconds since 1970, and caches it while that millisecond lasts.
#[derive(Debug)]
pub(super) struct WallClock {
    /// Reads the CPU's tick counter; `None` if the counter is not a reliable clock.
    counter: Option<fn() -> u64>,
    now_ms: i64,
    /// The CPU tick count just before the system clock was last read.
    read_at_tick: u64,
    /// The number of ticks after `read_at_tick` for which `now_ms` is certain to be current.
    valid_ticks: u64,
}

impl WallClock {
    pub fn new() -> Self {
        let counter = if environment::simulated().is_some() { None } else { steady_counter() };
        Self { counter, now_ms: 0, read_at_tick: 0, valid_ticks: 0 }
    }

    pub fn now_ms(&mut self) -> i64 {
        let count = self.counter.map(|counter| counter());
        if let Some(count) = count
            && count.wrapping_sub(self.read_at_tick) < self.valid_ticks
        {
            return self.now_ms;
        }
        let now = environment::wall_time();
        self.now_ms = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
        if let Some(count) = count {
            self.read_at_tick = count;
            self.valid_ticks =
                u64::from((NS_PER_MS - now.subsec_nanos() % NS_PER_MS) / TICK_NS_MAX);
        }
        self.now_ms
    }
}

/// The CPU's timestamp counter, if Linux uses it as its clock source. Only then is it known to be steady and the same
/// on all cores.
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn steady_counter() -> Option<fn() -> u64> {
    const SOURCE: &str = "/sys/devices/system/clocksource/clocksource0/current_clocksource";
    let source = std::fs::read_to_string(SOURCE).unwrap_or_default();
    (source.trim() == "tsc").then_some(safe_arch::read_timestamp_counter)
}

#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
fn steady_counter() -> Option<fn() -> u64> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{SystemTime, UNIX_EPOCH};

    fn system_ms() -> i64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
    }

    #[test]
    fn the_cached_clock_is_never_behind_the_system_clock() {
        for mut clock in [WallClock::new(), WallClock { counter: None, ..WallClock::new() }] {
            let end_ms = system_ms() + 20;
            let mut now_ms = 0;
            while now_ms < end_ms {
                let before_ms = system_ms();
                now_ms = clock.now_ms();
                assert!((before_ms..=system_ms()).contains(&now_ms));
            }
        }
    }
}
