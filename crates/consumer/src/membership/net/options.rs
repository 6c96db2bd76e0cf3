//! The options of a [`Membership`](super::Membership).

use crate::membership::core::Settings;
use std::time::Duration;

/// The group to join, and the member's timers.
#[derive(Clone, Debug)]
#[must_use]
pub struct GroupOptions(Settings);

impl GroupOptions {
    /// All members of a group must name the same protocol type.
    pub fn new(group_id: impl AsRef<str>, protocol_type: impl AsRef<str>) -> Self {
        Self(Settings::new(group_id.as_ref(), protocol_type.as_ref()))
    }

    /// The coordinator removes a member that has sent no heartbeat for this long. The default is 10 seconds.
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.0.session_timeout_ms = ms(timeout);
        self
    }

    /// The time between two heartbeats. A member learns of a rebalance within it. The default is 3 seconds.
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.0.heartbeat_interval_ms = ms(interval).unsigned_abs().into();
        self
    }

    /// The coordinator removes a member that has not joined a rebalance within this time. The default is 60 seconds.
    pub fn rebalance_timeout(mut self, timeout: Duration) -> Self {
        self.0.rebalance_timeout_ms = ms(timeout);
        self
    }

    /// Makes the member static. If it restarts within the session timeout, the group does not rebalance.
    pub fn instance_id(mut self, id: impl AsRef<str>) -> Self {
        self.0.instance_id = Some(id.as_ref().into());
        self
    }

    pub(super) fn check(self) -> Result<Settings, &'static str> {
        let session_ms = u64::from(self.0.session_timeout_ms.unsigned_abs());
        if self.0.group_id.is_empty() || self.0.protocol_type.is_empty() {
            Err("a group needs an id and a protocol type")
        } else if !(1..session_ms).contains(&self.0.heartbeat_interval_ms) {
            Err("the heartbeat interval must be 1 ms or more, and less than the session timeout")
        } else {
            Ok(self.0)
        }
    }
}

fn ms(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}
