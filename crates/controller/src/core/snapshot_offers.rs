//! Tracks the snapshots that the leader has offered to quorum members that are too far behind to catch up from its log.
//!
//! Raft sends such a member nothing more until it learns the result of the snapshot transfer. The member may have
//! stopped, or the offer may be lost. So the leader repeats the offer if the member has fetched nothing for a while.

use std::collections::BTreeMap;

/// A snapshot offer counts as lost if the member requests no chunk for this many ticks.
const SILENT_TICKS_MAX: usize = 30;

/// The snapshots that the leader has offered to members, and for which it still awaits a response.
#[derive(Debug, Default)]
pub(super) struct SnapshotOffers {
    /// Ticks since each member last requested a snapshot chunk.
    idle_ticks: BTreeMap<u64, usize>,
}

impl SnapshotOffers {
    /// Records that a member was offered a snapshot, or requested a chunk of it.
    pub(super) fn record_activity(&mut self, member: u64) {
        self.idle_ticks.insert(member, 0);
    }

    /// Stops tracking the members that are no longer waiting for a snapshot.
    pub(super) fn retain(&mut self, still_waits: impl Fn(u64) -> bool) {
        self.idle_ticks.retain(|&member, _| still_waits(member));
    }

    /// Advances by one tick. Removes the snapshot offers that have timed out, and returns their recipients.
    pub(super) fn tick(&mut self) -> Vec<u64> {
        let mut lost = Vec::new();
        self.idle_ticks.retain(|&member, silent| {
            *silent += 1;
            if *silent >= SILENT_TICKS_MAX {
                lost.push(member);
            }
            *silent < SILENT_TICKS_MAX
        });
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_is_lost_when_its_member_stays_silent() {
        let mut copies = SnapshotOffers::default();
        copies.record_activity(2);
        copies.record_activity(3);
        for _ in 1..SILENT_TICKS_MAX {
            assert!(copies.tick().is_empty());
            copies.record_activity(3);
        }
        assert_eq!(copies.tick(), [2]);
        copies.retain(|member| member != 3);
        assert!((0..SILENT_TICKS_MAX * 2).all(|_| copies.tick().is_empty()));
    }
}
