//! The state that the broker keeps about producers and consumers between their requests.
//!
//! The handlers in [`crate::api`] use it. None of it is durable, and it writes to no log.

use crate::fetch_session::FetchSessions;
use crate::node::View;
use crate::producer_ids::ProducerIds;
use crate::quotas::Meters;
use crate::refused_batches::RefusedBatches;
use crate::request_counts::RequestCounts;
use crate::schemas::SchemaValidation;
use crate::sync_waits::WaitingProducers;
use headwater_metadata::config::BrokerConfig;
use headwater_types::Now;
use parking_lot::Mutex;
use std::sync::Arc;

/// Fetch sessions, quotas, and the state that Produce needs.
pub(crate) struct ClientSubsystem {
    pub fetch_sessions: FetchSessions,
    pub quotas: Mutex<Meters>,
    pub producer_ids: Arc<ProducerIds>,
    pub refused_batches: RefusedBatches,
    pub schemas: SchemaValidation,
    pub waiting_producers: WaitingProducers,
    pub request_counts: RequestCounts,
}

impl ClientSubsystem {
    pub fn new(settings: &BrokerConfig, seed: u64) -> Self {
        Self {
            fetch_sessions: FetchSessions::new(settings.fetch_session_slots, seed),
            quotas: Mutex::default(),
            producer_ids: Arc::default(),
            refused_batches: RefusedBatches::default(),
            schemas: SchemaValidation::default(),
            waiting_producers: WaitingProducers::default(),
            request_counts: RequestCounts::default(),
        }
    }

    /// Expires old entries.
    pub fn tick(&self, view: &View, now: Now) {
        self.refused_batches.tick(now);
        self.schemas.tick(&view.image, now);
    }
}
