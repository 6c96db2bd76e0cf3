//! The state that the broker keeps about producers and consumers between their requests.
//!
//! The handlers in [`crate::api`] use it. None of it is durable, and it writes to no log.

pub(crate) mod consumer_session;
pub(crate) mod fetch_session;
pub(crate) mod implicit_session;
pub(crate) mod producer_ids;
pub(crate) mod quotas;
pub(crate) mod refused_batches;
pub(crate) mod request_counts;
pub(crate) mod schemas;
pub(crate) mod sync_waits;

use crate::node::View;
use fetch_session::FetchSessions;
use headwater_metadata::config::BrokerConfig;
use headwater_types::Now;
use parking_lot::Mutex;
use producer_ids::ProducerIds;
use quotas::Meters;
use refused_batches::RefusedBatches;
use request_counts::RequestCounts;
use schemas::SchemaValidation;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use sync_waits::WaitingProducers;

/// Fetch sessions, quotas, and the state that Produce needs.
pub(crate) struct ClientSubsystem {
    pub fetch_sessions: FetchSessions,
    /// The number of partitions in all implicit fetch sessions.
    pub implicit_partitions: Arc<AtomicUsize>,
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
            implicit_partitions: Arc::default(),
            quotas: Mutex::default(),
            producer_ids: Arc::default(),
            refused_batches: RefusedBatches::default(),
            schemas: SchemaValidation::default(),
            waiting_producers: WaitingProducers::default(),
            request_counts: RequestCounts::default(),
        }
    }

    /// Expires old batch rejections and schema validation state.
    pub fn tick(&self, view: &View, now: Now) {
        self.refused_batches.tick(now);
        self.schemas.tick(&view.image, now);
    }
}
