//! Reserves the schema ids that a lost cluster may have assigned. The registry and the restores share these rules.
//!
//! The lost cluster may have made a reservation that this one never saw, as when a backup is restored twice. So a
//! reservation also takes one id for each second since the last one that the topic has. Two reservations from the same
//! data then lie as many ids apart as seconds have passed between them.

use super::mirror::MirrorOrigin;
use headwater_types::SplitMix64;
use headwater_types::mirrors::STOP_EPOCH_JUMP;
use std::time::Duration;

/// A lost cluster may have assigned so many ids that its copy lacks.
pub const RESERVED_IDS: i32 = 100_000;

/// The key of the record by which Headwater's registry reserves ids in all contexts.
pub const RESERVATION_KEY: &str = r#"{"keytype":"NOOP","context":".__GLOBAL","magic":0}"#;

/// The key of the [`History`]. Older registries and those of other vendors skip it.
pub const HISTORY_KEY: &str = r#"{"keytype":"NOOP","subject":"headwater.reservations","magic":0}"#;

const HISTORY_FORMAT: i64 = 1;

/// Elections raise the epoch too, so a reservation counts at most so many stops.
const STOPS_MAX: i32 = 100;

/// The seconds are counted from 2026-01-01.
const CLOCK_START: Duration = Duration::from_secs(1_767_225_600);

/// The seconds take at most this fraction of the free ids, in case the clock is wrong.
const CLOCK_SHARE_DIVISOR: i32 = 2;

/// The value that reserves the ids up to this one.
pub fn reservation(highest_id: i32) -> String {
    format!(r#"{{"format":1,"highestId":{highest_id}}}"#)
}

/// The last reservation in a registry's topic, and the last stop of a mirror that a registry has handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct History {
    seconds: i32,
    stop_epoch: i32,
    /// A hash of the id of that mirror's source.
    source: i32,
}

impl History {
    /// Reads the numeric fields of a stored value. An unknown format counts as no history, which only reserves more.
    pub fn parse(field: impl Fn(&str) -> Option<i64>) -> Self {
        let number = |name| i32::try_from(field(name)?).ok().filter(|it| *it >= 0);
        let read = || {
            field("format").filter(|it| *it == HISTORY_FORMAT)?;
            let (seconds, stop_epoch) = (number("seconds")?, number("stopEpoch")?);
            Some(Self { seconds, stop_epoch, source: number("source")? })
        };
        read().unwrap_or_default()
    }

    /// The value to store under [`HISTORY_KEY`].
    pub fn value(self) -> String {
        let Self { seconds, stop_epoch, source } = self;
        format!(
            r#"{{"format":{HISTORY_FORMAT},"seconds":{seconds},"stopEpoch":{stop_epoch},"source":{source}}}"#
        )
    }

    /// Records the stop that has made the topic writable. It returns the number of failovers that need a reservation, or
    /// `None` if there is no new stop.
    ///
    /// A stop that no registry has handled counts as a failover, because only the other cluster knows whether it was one.
    pub fn handle_stop(&mut self, origin: &MirrorOrigin) -> Option<i32> {
        let hash = origin.source_cluster_id.bytes();
        let hash = hash.fold(0, |hash, byte| SplitMix64::mix(hash ^ u64::from(byte)));
        let (source, stop_epoch) = (i32::try_from(hash >> 33).unwrap_or(0), origin.stop_epoch.0);
        let is_handled = (self.source, self.stop_epoch) == (source, stop_epoch);
        if is_handled || stop_epoch < 0 || origin.is_read_only || origin.is_restored() {
            return None;
        }
        // The epochs of a topic begin again when it is restored from the store.
        let before = if self.stop_epoch < stop_epoch { self.stop_epoch } else { 0 };
        let stops = ((stop_epoch - before) / STOP_EPOCH_JUMP).clamp(1, STOPS_MAX);
        (self.source, self.stop_epoch) = (source, stop_epoch);
        Some(stops - i32::from(origin.is_complete))
    }

    /// Records a reservation for so many losses, and returns its last id. `now` is the time since 1970.
    pub fn reserve(&mut self, highest_id: i32, losses: i32, now: Duration) -> i32 {
        let reserved = highest_id.max(0).saturating_add(RESERVED_IDS.saturating_mul(losses));
        let seconds = i32::try_from(now.saturating_sub(CLOCK_START).as_secs()).unwrap_or(i32::MAX);
        let passed = (seconds - self.seconds).min((i32::MAX - reserved) / CLOCK_SHARE_DIVISOR);
        self.seconds = self.seconds.max(seconds);
        reserved + passed.max(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::LeaderEpoch;

    fn stop(source: &str, epoch: i32, is_complete: bool) -> MirrorOrigin {
        MirrorOrigin {
            mirror: "m".to_owned(),
            source_cluster_id: source.to_owned(),
            source_id: None,
            is_read_only: false,
            stop_epoch: LeaderEpoch(epoch),
            is_complete,
        }
    }

    #[test]
    fn each_failover_counts_once_even_if_no_registry_ran_then() {
        let mut history = History::default();
        for (origin, failovers) in [
            (stop("a", 1_100, true), Some(0)),
            (stop("a", 1_100, true), None),
            (stop("b", 2_200, false), Some(1)),
            (stop("b", 2_200, false), None),
            (stop("b", 4_400, true), Some(1)),
            (stop("b", 6_600, false), Some(2)),
            (stop("restored", 6_600, false), Some(6)),
        ] {
            assert_eq!(history.handle_stop(&origin), failovers, "{origin:?}");
        }
    }

    #[test]
    fn two_restores_of_one_backup_reserve_different_ids() {
        let at = |seconds| CLOCK_START + Duration::from_secs(seconds);
        let (mut first, mut second) = (History::default(), History::default());
        assert_eq!(first.reserve(7, 1, at(50)), 100_057);
        assert_eq!(second.reserve(7, 1, at(650)), 100_657);
        assert_eq!(first.reserve(100_060, 1, at(60)), 200_070, "a second counts once");
        assert_eq!(first.reserve(200_070, 1, Duration::ZERO), 300_070, "the clock is behind");
        assert!(first.reserve(2_000_000_000, 1, Duration::MAX) < 2_100_000_000);
        assert_eq!(second.reserve(i32::MAX, STOPS_MAX, Duration::MAX), i32::MAX);
    }
}
