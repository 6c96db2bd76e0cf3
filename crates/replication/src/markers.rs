//! Keeps deleted keys from coming back through a replica that has missed their tombstones.
//!
//! In this module, a *marker* is a tombstone or a transaction's commit or abort marker. Compaction removes a marker
//! some time after it removes the records that the marker invalidates. This can go wrong as follows:
//!
//! 1. A follower copies `k=1` at offset 5, and goes away.
//! 2. The leader appends a tombstone for `k` at offset 9. Compaction removes offset 5, and later offset 9.
//! 3. The follower returns and copies the rest. It still has `k=1`, and serves it when it leads.
//!
//! So a leader keeps markers while a follower is catching up, and each fetch response says which markers it may have
//! removed. A follower that may have missed one discards its log and fetches all of it again. None of this state is
//! stored: after a restart, a log assumes that any of its markers may have been removed.

use headwater_types::EndOffset;

/// Tracks the tombstones and transaction markers that compaction may have removed from one replica's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemovedMarkers {
    /// Compaction has removed no tombstone or transaction marker at or after this offset.
    pub end: EndOffset,
    /// Incremented whenever compaction may have removed tombstones or transaction markers. Counts are comparable only
    /// within one leader epoch.
    pub count: u64,
}

impl RemovedMarkers {
    /// Records that compaction may have removed tombstones or transaction markers before `end`.
    pub fn note(&mut self, end: EndOffset) {
        *self = Self { end: self.end.max(end), count: self.count.wrapping_add(1) };
    }
}
