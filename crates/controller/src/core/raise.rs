//! Runs the wait for the automatic raise of `headwater.version` on the active controller.

use super::Core;
use headwater_metadata::decide::RaiseStatus;
use headwater_metadata::image::MemberImage;
use headwater_metadata::version;
use raft::eraftpb::ConfChangeType;
use std::time::Duration;

impl<T> Core<T> {
    /// Counts time towards the raise, if this node is the active controller. Each tick does this.
    pub(crate) fn advance_raise(&mut self, elapsed: Duration) {
        let Self { proposed: Some(proposed), options, contacts, timeouts, .. } = self else {
            return;
        };
        let is_up = |member: &MemberImage| {
            member.raft_id == options.raft_id
                || contacts.silent_ticks(member.raft_id) < timeouts.lease_ticks()
        };
        let step = proposed.raise_wait.advance(&proposed.image, &options.policy, elapsed, is_up);
        // Ignore failures: the next call repeats the step, and lost time only delays the raise.
        let Ok((status, decision)) = step else { return };
        if let Some(decision) = decision
            && self.propose(decision).is_err()
        {
            return;
        }
        // Report nothing at the moment of the election, because the nodes have not introduced themselves yet.
        if let Some(proposed) = self.proposed.as_mut().filter(|_| !elapsed.is_zero()) {
            proposed.raise_status = Some(status);
        }
    }

    /// Proposes to put this release's newest level into this node's member record. A node that has left its quorum's
    /// settings behind needs that, because it never introduces itself, and its old record would block each raise.
    pub(crate) fn update_own_member(&mut self) {
        let version_max = version::SUPPORTED.max_level;
        let own = self.committed.members().find(|member| member.raft_id == self.options.raft_id);
        if let Some(own) = own
            && own.version_max != version_max
        {
            let member = MemberImage { version_max, ..own.clone() };
            // Ignore a failed proposal, because the caller repeats it.
            let _ = self.set_member(ConfChangeType::AddNode, &member);
        }
    }

    /// The state of the raise, once this node has been the active controller for a moment.
    pub(crate) fn raise_status(&self) -> Option<RaiseStatus> {
        self.proposed.as_ref()?.raise_status
    }
}
