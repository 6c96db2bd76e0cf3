//! Keeps the leader epoch of a mirrored partition above that of its source.

use headwater_types::LeaderEpoch;

/// When a mirrored partition's local leader epoch is raised, it is set this far above the source's leader epoch.
pub(crate) const EPOCH_HEADROOM: i32 = 100;
/// A mirrored partition's local leader epoch is raised when it is less than this far above the source's.
const EPOCH_HEADROOM_MIN: i32 = 10;

/// The epoch to which the local leader epoch must be raised to stay ahead of the source's. `None` if it is already far
/// enough ahead.
pub(crate) fn needed_epoch(ours: LeaderEpoch, source: LeaderEpoch) -> Option<LeaderEpoch> {
    let is_near = ours.0 < source.0.saturating_add(EPOCH_HEADROOM_MIN);
    is_near.then_some(LeaderEpoch(source.0.saturating_add(EPOCH_HEADROOM)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_epoch_is_raised_when_its_headroom_falls_below_ten() {
        let needed = |ours, source| needed_epoch(LeaderEpoch(ours), LeaderEpoch(source));
        assert_eq!(needed(100, 90), None);
        assert_eq!(needed(100, 91), Some(LeaderEpoch(191)));
        assert_eq!(needed(100, i32::MAX), Some(LeaderEpoch(i32::MAX)));
    }
}
