//! The state that the broker keeps about producers and consumers between their requests.
//!
//! The handlers in [`crate::api`] use it. None of it is durable, and it writes to no log.

pub(crate) mod consumer_session;
pub(crate) mod fetch_session;
pub(crate) mod implicit_session;
mod omitted_producers;
pub(crate) mod producer_ids;
pub(crate) mod quotas;
pub(crate) mod refused_batches;
pub(crate) mod request_counts;
pub(crate) mod schemas;
pub(crate) mod sync_waits;

use crate::auto_create::RecentCreations;
use crate::node::View;
use crate::worker::REQUEST_MEMORY_BYTES_MAX;
use fetch_session::{CACHED_PARTITIONS_MAX, FetchSessions, PARTITION_BYTES_MAX};
use headwater_metadata::config::BrokerConfig;
use headwater_settings::{Budget, Memory};
use headwater_types::Now;
use omitted_producers::OmittedProducers;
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
    pub implicit_partitions_max: usize,
    /// The memory limit for decoding one request.
    pub decoding_bytes_max: usize,
    memory: Memory,
    pub auto_creations: Mutex<RecentCreations>,
    pub quotas: Mutex<Meters>,
    pub producer_ids: Arc<ProducerIds>,
    pub omitted_producers: OmittedProducers,
    pub refused_batches: RefusedBatches,
    pub schemas: SchemaValidation,
    pub waiting_producers: WaitingProducers,
    pub request_counts: RequestCounts,
}

impl ClientSubsystem {
    pub fn new(settings: &BrokerConfig, seed: u64) -> Self {
        let memory = settings.memory;
        let [explicit_max, implicit_partitions_max] =
            [Budget::FetchSessions, Budget::ImplicitSessions]
                .map(|budget| memory.cap_count(budget, PARTITION_BYTES_MAX, CACHED_PARTITIONS_MAX));
        Self {
            fetch_sessions: FetchSessions::new(settings.fetch_session_slots, explicit_max, seed),
            implicit_partitions: Arc::default(),
            implicit_partitions_max,
            decoding_bytes_max: memory.cap(Budget::Decoding, REQUEST_MEMORY_BYTES_MAX),
            memory,
            auto_creations: Mutex::default(),
            quotas: Mutex::default(),
            producer_ids: Arc::default(),
            omitted_producers: OmittedProducers::default(),
            refused_batches: RefusedBatches::default(),
            schemas: SchemaValidation::default(),
            waiting_producers: WaitingProducers::default(),
            request_counts: RequestCounts::default(),
        }
    }

    /// Lowers the limit of items in one response, until items of `item_bytes` fit the budget for it.
    pub fn response_items_max(&self, item_bytes: usize, usual_count: usize) -> usize {
        self.memory.cap_count(Budget::Response, item_bytes, usual_count)
    }

    /// Expires old batch rejections and schema validation state.
    pub fn tick(&self, view: &View, now: Now) {
        self.refused_batches.tick(now);
        self.schemas.tick(&view.image, now);
    }
}
