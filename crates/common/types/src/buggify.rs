//! Rare branches that a simulation takes often.
//!
//! An event that happens once in a thousand hours (a full queue, a segment roll at exactly this batch) is never tested
//! unless it is injected. Production code calls [`fires`] at such an injection point. Outside a simulation it returns
//! false, and a build without debug assertions, such as every release, has no such branch at all. (A Cargo feature
//! would also be enabled for the broker whenever one command builds both. The profile `simulate` is a release build
//! with debug assertions.)

#[cfg(debug_assertions)]
mod armed {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    thread_local! {
        /// The seed and the call count of each point; `None` while no simulation runs on this thread. Each point has
        /// its own random stream, so that an extra call at one point does not change the results at the others.
        static RUN: RefCell<Option<(u64, BTreeMap<&'static str, u64>)>> =
            const { RefCell::new(None) };
    }

    fn mix(mut bits: u64) -> u64 {
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// Enables injection points on this thread. The seed decides which ones fire: each point is active in half of all
    /// runs.
    pub fn arm(seed: u64) {
        RUN.set(Some((mix(seed ^ 0x5851_f42d_4c95_7f2d), BTreeMap::new())));
    }

    /// No point fires on this thread any more.
    pub fn disarm() {
        RUN.set(None);
    }

    /// Calls `check` with all points disabled, so that it does not affect which points fire later.
    pub fn paused<T>(check: impl FnOnce() -> T) -> T {
        let run = RUN.take();
        let result = check();
        RUN.set(run);
        result
    }

    /// Whether to take the rare branch now.
    pub fn fires(point: &'static str) -> bool {
        RUN.with_borrow_mut(|run| {
            let Some((seed, asked)) = run else { return false };
            let stream = point.bytes().fold(*seed, |hash, byte| mix(hash ^ u64::from(byte)));
            if stream & 1 == 0 {
                return false;
            }
            let count = asked.entry(point).or_default();
            *count += 1;
            mix(stream.wrapping_add(count.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
                .is_multiple_of(ONE_IN)
        })
    }

    /// An active point fires once in this many calls, on average.
    const ONE_IN: u64 = 25;
}

#[cfg(debug_assertions)]
pub use armed::{arm, disarm, fires, paused};

/// Enables injection points on this thread. Does nothing in this build.
#[cfg(not(debug_assertions))]
pub const fn arm(_seed: u64) {}

/// No point fires on this thread any more.
#[cfg(not(debug_assertions))]
pub const fn disarm() {}

/// Calls `check`.
#[cfg(not(debug_assertions))]
pub fn paused<T>(check: impl FnOnce() -> T) -> T {
    check()
}

/// Whether to take the rare branch now. Always false in this build.
#[cfg(not(debug_assertions))]
#[inline]
pub const fn fires(_point: &'static str) -> bool {
    false
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    fn points_fire_only_while_armed_and_are_deterministic_per_seed() {
        let draw = |seed| {
            arm(seed);
            assert!(!paused(|| (0..2_000).any(|_| fires("a point"))));
            let fired: Vec<bool> = (0..2_000).map(|_| fires("a point")).collect();
            disarm();
            fired
        };
        assert!(!(0..2_000).any(|_| fires("a point")));
        let counts: Vec<usize> =
            (0..20).map(|seed| draw(seed).iter().filter(|fired| **fired).count()).collect();
        assert!(counts.contains(&0), "{counts:?}");
        assert!(counts.iter().any(|count| *count > 20), "{counts:?}");
        assert_eq!(draw(3), draw(3));
    }
}
