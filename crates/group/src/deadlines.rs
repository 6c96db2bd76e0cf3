//! A member's session and rebalance deadlines.

use crate::Removal;

/// Deadlines on the monotonic clock, in milliseconds. A member that misses one is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deadlines {
    /// The deadline for the next heartbeat.
    pub(crate) session_ms: Option<u64>,
    /// The deadline for revoking partitions.
    pub(crate) revoke_ms: Option<u64>,
    /// The deadline for a classic member to rejoin.
    pub(crate) join_ms: Option<u64>,
    /// The deadline for a classic member to send SyncGroup after joining.
    pub(crate) sync_ms: Option<u64>,
}

impl Deadlines {
    /// The reason to remove the member, if it has missed a deadline.
    pub(crate) fn missed(&self, now_ms: u64) -> Option<Removal> {
        let promises = [
            (self.session_ms, Removal::Silent),
            (self.revoke_ms, Removal::Late),
            (self.join_ms, Removal::Late),
            (self.sync_ms, Removal::Unsynced),
        ];
        let missed = promises.into_iter().find(|(by_ms, _)| by_ms.is_some_and(|it| it <= now_ms));
        missed.map(|(_, removal)| removal)
    }

    /// The earliest deadline.
    pub(crate) fn first_ms(&self) -> Option<u64> {
        [self.session_ms, self.revoke_ms, self.join_ms, self.sync_ms].into_iter().flatten().min()
    }
}
