//! Until when a member must show itself.

use crate::Removal;

/// Instants on the monotonic clock, in milliseconds. A member that lets one pass is out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deadlines {
    /// The next heartbeat.
    pub(crate) session_ms: Option<u64>,
    /// It has given up what it must.
    pub(crate) revoke_ms: Option<u64>,
    /// A member of the classic protocol that was told to has joined again.
    pub(crate) join_ms: Option<u64>,
    /// A member of the classic protocol that has joined has asked for its assignment.
    pub(crate) sync_ms: Option<u64>,
}

impl Deadlines {
    /// What the member has not done by now, if there is anything.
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

    /// The first of them.
    pub(crate) fn first_ms(&self) -> Option<u64> {
        [self.session_ms, self.revoke_ms, self.join_ms, self.sync_ms].into_iter().flatten().min()
    }
}
