//! Probes a client's silent connections when one of its requests has timed out.
//!
//! A firewall or a NAT gateway can drop all connections at once without closing them. Each would then cost a whole
//! request timeout, one after another, and a consumer's session would expire meanwhile. A healthy connection answers
//! the probe and stays open. That matters, because closing it would end its share session.

use super::{Connection, Shared, Waiter};
use crate::core::SendOptions;
use headwater_protocol::ApiKey;
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use tokio::sync::oneshot;

/// With the default heartbeat interval and request timeout, this leaves 5 s of the default session to reconnect.
const PROBE_TIMEOUT_MS: u64 = 5_000;

/// Requests that a broker answers promptly and that are safe to retry. A probe may wait only behind these.
const PROMPT_APIS: [ApiKey; 7] = [
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::FindCoordinator,
    ApiKey::Heartbeat,
    ApiKey::Metadata,
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::ShareGroupHeartbeat,
];

/// The connections of a client and of those that share its metadata.
#[derive(Default)]
pub(in crate::net) struct Siblings(Mutex<Vec<Weak<Shared>>>);

impl Siblings {
    pub fn add(&self, connection: &Connection) {
        let mut all = self.0.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&connection.shared));
    }

    /// Probes each connection that has received nothing for `silent_ms`.
    pub(super) fn probe(&self, silent_ms: u64) {
        let all = self.0.lock().clone();
        for shared in all.iter().filter_map(Weak::upgrade) {
            shared.probe(silent_ms);
        }
    }
}

impl Shared {
    fn probe(&self, silent_ms: u64) {
        let state = self.state.lock();
        let now_ms = self.now_ms();
        // Each connection rounds its own clock, so allow for one millisecond.
        let is_silent = now_ms.saturating_sub(state.received_ms) + 1 >= silent_ms;
        let answers_promptly = (state.core.throttled_until_ms()..state.login_due_ms)
            .contains(&now_ms)
            && state.core.apis_in_flight().all(|api| PROMPT_APIS.contains(&api));
        if is_silent
            && answers_promptly
            && let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned()
        {
            let options = SendOptions { version: 0, timeout_ms: PROBE_TIMEOUT_MS };
            let waiter = Waiter::new(oneshot::channel().0, Some(permit));
            // A closed connection rejects the probe, and needs none.
            let _ = self.enqueue(state, &ApiVersionsRequest::default(), options, waiter);
        }
    }
}
