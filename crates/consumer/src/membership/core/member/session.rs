//! The session of a member that keeps its work during a rebalance.
//!
//! The coordinator may hold a JoinGroup for the whole rebalance timeout. If the member is cut off meanwhile, the
//! coordinator removes it after one session timeout. Only heartbeats on a second connection tell the two cases apart.

use super::{Answer, Call, Member};
use headwater_client::CallError;
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_types::ErrorCode;

impl Member {
    /// The earliest time at which the coordinator may expire the session, in any phase.
    pub fn session_ends_ms(&self) -> u64 {
        self.renewed_ms.saturating_add(self.settings.session_ms())
    }

    /// The next heartbeat, and the time before which the caller must not send it.
    pub fn heartbeat(&self) -> (u64, Call) {
        let request = HeartbeatRequest {
            group_id: self.settings.group_id.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.settings.instance_id.clone(),
            ..Default::default()
        };
        (self.beat_ms, Call::Heartbeat(request))
    }

    /// Handles the outcome of a [`Member::heartbeat`] that was sent while a JoinGroup or SyncGroup was in flight.
    pub fn answered_beside(&mut self, now_ms: u64, outcome: Result<Answer, CallError>) {
        match outcome.ok().and_then(|answer| ErrorCode::from_code(answer.code())) {
            Some(ErrorCode::None | ErrorCode::RebalanceInProgress) => self.renew(now_ms),
            // The session has ended already.
            Some(ErrorCode::UnknownMemberId) => {
                self.renewed_ms = now_ms.saturating_sub(self.settings.session_ms());
            }
            // After ILLEGAL_GENERATION the answer to the JoinGroup may be on its way, or lost.
            _ => self.beat_ms = now_ms.saturating_add(self.backoff.failed()),
        }
    }
}
