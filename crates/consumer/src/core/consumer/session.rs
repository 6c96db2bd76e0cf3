//! Gives up the partitions when the member's session may have expired, because the group then reassigns them.

use super::{Closing, Consumer, SubscriptionType};
use crate::core::action::{Call, SIDE_HEARTBEAT};
use crate::core::group::Step;
use crate::core::incidents::Incident;

/// The shortest time that a member waits for a heartbeat's response, in ms.
const HEARTBEAT_TIMEOUT_MS_MIN: u64 = 1_000;

impl Consumer {
    /// Turns these rules on. The caller must send each call that has [`SIDE_HEARTBEAT`] on a second connection.
    #[cfg(feature = "net")]
    pub(crate) fn enable_session_check(&mut self) {
        self.checks_session = true;
    }

    /// The earliest time at which other members may get this one's partitions. `None` if it has none.
    pub(super) fn session_ends_ms(&self) -> Option<u64> {
        let SubscriptionType::Group { member: Some(member), .. } = &self.subscription else {
            return None;
        };
        let is_at_risk = self.checks_session
            && self.closing == Closing::No
            && !self.ownership.owned().is_empty();
        is_at_risk.then(|| member.session_ends_ms())
    }

    /// Loses the partitions if the session has ended. Polls call it too, because they may run first after a pause of
    /// the whole process.
    pub(crate) fn check_session(&mut self, now_ms: u64) {
        if self.session_ends_ms().is_some_and(|ends_ms| ends_ms <= now_ms)
            && let SubscriptionType::Group { member: Some(member), .. } = &mut self.subscription
        {
            member.expire();
            self.commits.fail_lost();
            self.fetcher.incidents.add(Incident::SessionExpired, 1, "it rejoins by itself");
            self.lose_partitions();
        }
    }

    /// Keeps the session alive during a rebalance. Returns the time at which to call it again.
    pub(super) fn poll_session(&mut self, now_ms: u64) -> u64 {
        let Some(ends_ms) = self.session_ends_ms() else { return u64::MAX };
        let SubscriptionType::Group { member: Some(member), .. } = &mut self.subscription else {
            return ends_ms;
        };
        match member.poll_side_heartbeat(now_ms) {
            Step::Send(call) => {
                let member = self.member_serial | SIDE_HEARTBEAT;
                self.calls.push_back(Call::Group { member, call });
                ends_ms
            }
            Step::Wait(until_ms) => until_ms.min(ends_ms),
            _ => ends_ms,
        }
    }

    /// The time limit of a heartbeat that is sent now. If the coordinator has failed silently, the rest of the session
    /// must suffice to find its successor.
    #[cfg_attr(not(feature = "net"), allow(dead_code))]
    pub(crate) fn heartbeat_timeout_ms(&self, now_ms: u64) -> Option<u64> {
        Some((self.session_ends_ms()?.saturating_sub(now_ms) / 3).max(HEARTBEAT_TIMEOUT_MS_MIN))
    }
}
