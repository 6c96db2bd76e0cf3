//! Keeps the method names of earlier releases working.

use crate::ConsumerError;
use crate::core::membership::{StreamsEvent, StreamsMember};
use crate::core::{Consumer, Outcome};
use headwater_client::core::CallError;
use headwater_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};

impl Consumer {
    /// The former name of [`Self::handle_response`].
    pub fn answered(&mut self, now_ms: u64, outcome: Outcome) {
        self.handle_response(now_ms, outcome)
    }

    /// The former name of [`Self::begin_poll`].
    pub fn come(&mut self) -> bool {
        self.begin_poll()
    }

    /// The former name of [`Self::end_poll`].
    pub fn go(&mut self, now_ms: u64) {
        self.end_poll(now_ms)
    }

    /// The former name of [`Self::mark_processed`].
    pub fn settle(&mut self) {
        self.mark_processed()
    }

    /// The former name of [`Self::confirm_rebalance`].
    pub fn heard(&mut self) {
        self.confirm_rebalance()
    }

    /// The former name of [`Self::is_auto_commit_enabled`].
    pub fn commits_by_itself(&self) -> bool {
        self.is_auto_commit_enabled()
    }
}

#[cfg(feature = "net")]
impl crate::Consumer {
    /// The former name of [`Self::is_auto_commit_enabled`].
    pub fn commits_by_itself(&self) -> bool {
        self.is_auto_commit_enabled()
    }
}

impl StreamsMember {
    /// The former name of [`Self::leave_request`].
    pub fn farewell(&self) -> StreamsGroupHeartbeatRequest {
        self.leave_request()
    }

    /// The former name of [`Self::handle_response`].
    ///
    /// # Errors
    /// As [`Self::handle_response`].
    pub fn answered(
        &mut self,
        now_ms: u64,
        outcome: Result<StreamsGroupHeartbeatResponse, CallError>,
    ) -> Result<Option<StreamsEvent>, ConsumerError> {
        self.handle_response(now_ms, outcome)
    }
}
