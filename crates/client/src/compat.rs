//! Aliases that keep the former names of renamed public methods working.

use crate::admin::{TopicPage, TopicPages};
use crate::core::{CallId, Connection, Run};
use crate::{Broker, CallError, Operation};
use headwater_protocol::Request;

impl TopicPages {
    /// The former name of [`Self::handle_response`].
    pub fn answered(&mut self, page: TopicPage) {
        self.handle_response(page)
    }
}

impl<T> Connection<T> {
    /// The former name of [`Self::throttled_until_ms`].
    pub fn quiet_until_ms(&self) -> u64 {
        self.throttled_until_ms()
    }
}

impl<O: Operation> Run<O> {
    /// The former name of [`Self::handle_response`].
    pub fn answered(
        &mut self,
        now_ms: u64,
        call: CallId,
        outcome: Result<(Broker, i16, <O::Request as Request>::Response), CallError>,
    ) {
        self.handle_response(now_ms, call, outcome)
    }
}
