//! Distinguishes a hanging disk from a busy one by periodically checking its in-flight operations.
//!
//! Elapsed time is counted in calls of `check` and not by the clock, so a pause of the whole process is not mistaken
//! for a slow disk.

use bytes::Bytes;
use std::collections::VecDeque;
use std::time::Duration;

/// The maximum number of checks between the end of one probe (a small test write) and the check that first sees the
/// next probe in flight.
const GAP_CHECKS: u32 = 4;

const _: () = assert!(
    DiskWatch::PROBE_EVERY.as_millis()
        < DiskWatch::CHECK_EVERY.as_millis() * (GAP_CHECKS as u128 - 1)
);

/// An ordinary fsync may take this many times as long as a probe (a small test write) before the disk counts as
/// hanging, because it may flush much more data.
const SYNC_ALLOWANCE: u32 = 2;

/// A disk counts as faster than another only if it is at least this many times as fast. With this margin, two disks
/// that stall at the same time count as equally slow.
const FASTER_FACTOR: u32 = 3;

/// Monitors the disks of one node. The caller probes each directory with a small write and a sync, and calls
/// [`DiskWatch::check`] from a thread that never waits for a disk.
#[derive(Debug)]
pub struct DiskWatch {
    limit_checks: u32,
    probe: Age,
    sync: Age,
    /// The age of the slowest in-flight operation at each recent check, measured in checks. These samples span the
    /// pause between probes, so a persistently slow disk never seems fast.
    waits: VecDeque<u32>,
}

/// The id of an in-flight disk operation, and the number of checks since it was first seen.
#[derive(Debug, Default)]
struct Age(Option<u64>, u32);

impl Age {
    fn update(&mut self, open: Option<u64>) -> u32 {
        let is_same = open.is_some() && open == self.0;
        *self = Self(open, if is_same { self.1.saturating_add(1) } else { 0 });
        self.1
    }
}

impl DiskWatch {
    /// The interval between disk checks. Nodes measure disk delays in these intervals and compare them with each other,
    /// so all releases must use the same value.
    pub const CHECK_EVERY: Duration = Duration::from_millis(500);

    /// The pause between two probes.
    pub const PROBE_EVERY: Duration = Duration::from_secs(1);

    /// A disk counts as hanging once a probe has been in flight for `limit`, or another sync for twice as long.
    pub fn new(limit: Duration) -> Self {
        let looks = limit.as_millis().div_ceil(Self::CHECK_EVERY.as_millis());
        let limit_looks = u16::try_from(looks).unwrap_or(u16::MAX).max(1).into();
        Self {
            limit_checks: limit_looks,
            probe: Age::default(),
            sync: Age::default(),
            waits: VecDeque::new(),
        }
    }

    /// Returns the disk's health, given the ids of the in-flight probe and of the oldest in-flight fsync. The caller
    /// must never reuse an id.
    pub fn check(&mut self, probe: Option<u64>, sync: Option<u64>) -> DiskHealth {
        let wait = self.probe.update(probe).max(self.sync.update(sync) / SYNC_ALLOWANCE);
        self.waits.push_front(wait);
        self.waits.truncate((self.limit_checks + GAP_CHECKS) as usize);
        let worst_looks = self.waits.iter().copied().max().unwrap_or(wait);
        let phase = match (wait >= self.limit_checks, worst_looks >= self.limit_checks) {
            (true, _) => Phase::Hangs,
            (false, true) => Phase::Recovers,
            (false, false) => Phase::Works,
        };
        DiskHealth { phase, worst_checks: worst_looks }
    }
}

/// The result of a [`DiskWatch`] check. The default is a disk that responds immediately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskHealth {
    phase: Phase,
    /// The longest time that a recent disk operation was in flight, in units of `CHECK_EVERY`.
    worst_checks: u32,
}

/// Whether a disk works, has recently hung, or hangs now. The numeric values are part of the wire format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Works = 0,
    Recovers = 1,
    Hangs = 2,
}

impl DiskHealth {
    /// Whether an operation is overdue now.
    pub fn hangs(self) -> bool {
        self.phase == Phase::Hangs
    }

    /// Whether the disk is healthy: no operation is overdue, and none was recently.
    pub fn works(self) -> bool {
        self.phase == Phase::Works
    }

    /// Whether this disk is healthy and at least `FASTER_FACTOR` times as fast as `other`, so that moving work to it
    /// helps.
    pub(super) fn is_faster_than(self, other: Self) -> bool {
        self.works() && self.worst_checks.saturating_mul(FASTER_FACTOR) <= other.worst_checks
    }

    /// Encodes the disk health for the context field of a Raft heartbeat response: `phase`, then `worst_checks`. Later
    /// releases may append to it.
    pub(super) fn encode(self) -> Bytes {
        if self == Self::default() {
            return Bytes::new();
        }
        [self.phase as u8].into_iter().chain(self.worst_checks.to_be_bytes()).collect()
    }

    /// Decodes the context of a heartbeat response.
    pub(super) fn decode(context: &[u8]) -> Self {
        let Some(&[code, wait @ ..]) = context.first_chunk::<5>() else { return Self::default() };
        let phase = [Phase::Recovers, Phase::Hangs].into_iter().find(|one| *one as u8 == code);
        Self { phase: phase.unwrap_or_default(), worst_checks: u32::from_be_bytes(wait) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_is_overdue_at_the_limit_and_a_sync_at_twice_the_limit() {
        for (probe, sync, looks) in [(Some(1), None, 10), (None, Some(1), 20)] {
            let mut watch = DiskWatch::new(Duration::from_secs(5));
            assert!(
                (2..99).all(|busy| watch.check(Some(busy), Some(busy)) == DiskHealth::default())
            );
            assert!((0..looks).all(|_| watch.check(probe, sync).works()));
            let hanging = watch.check(probe, sync);
            assert!(hanging.hangs());
            assert_eq!(DiskHealth::decode(&hanging.encode()), hanging);
            assert!((0..13).all(|_| watch.check(None, None).phase == Phase::Recovers));
            assert!(watch.check(None, None).works());
        }
    }
}
