//! This broker's part in transactions.
//!
//! [`crate::coordinators`] hosts the transaction coordinator for each `__transaction_state` partition that this broker
//! leads. Coordinators and partition leaders exchange two messages:
//!
//! | message | from | to | between brokers |
//! |---|---|---|---|
//! | [`verification`]: does this partition belong to the transaction, or add it | a leader | the coordinator | AddPartitionsToTxn |
//! | [`markers`]: end the transaction in this partition | the coordinator | a leader | WriteTxnMarkers |
//!
//! These messages are also used when the coordinator and the leader are on the same broker, so that no partition's lock
//! is held while another partition is called.

mod blocked;
mod markers;
mod metrics;
mod routing;
mod verification;

pub(crate) use blocked::BlockedPartitions;
pub(crate) use markers::{MarkerQueue, write_marker};
pub(crate) use metrics::TransactionCounters;
pub use metrics::{Timed, TransactionMetrics};
pub(crate) use routing::{change, send_to_shards};
pub(crate) use verification::{
    PendingVerification, Verification, Verifications, start_verification, verify,
};

use crate::clients::producer_ids::ProducerIds;
use crate::clock::SteadyClock;
use crate::context::RequestContext;
use crate::coordinators::{Coordinator, CoordinatorKind, HostedMachine, TRANSACTIONS_TOPIC};
use crate::events::{NodeEvent, NodeEvents};
use crate::features::TRANSACTION_VERSION;
use crate::node::{Node, View};
use crate::outbox::{Outbox, Wake};
use crate::shell::Timer;
use headwater_transaction::{ClusterView, Event, Protocol, Response, Settings, Transactions};
use headwater_types::{Now, ProducerId};
use std::sync::Arc;

/// The maximum size of another broker's response.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The transaction coordinator of this broker, and the queues between coordinators and partition leaders.
pub(crate) struct TransactionSubsystem {
    pub coordinator: Coordinator<Transactions>,
    pub verifications: Verifications,
    pub markers: MarkerQueue,
    pub blocked: BlockedPartitions,
    pub counters: TransactionCounters,
}

impl TransactionSubsystem {
    pub fn new(events: &Arc<NodeEvents>, pool: &headwater_settings::Pool) -> Self {
        Self {
            coordinator: Coordinator::new(Arc::clone(events), pool),
            verifications: Verifications::default(),
            markers: MarkerQueue::default(),
            blocked: BlockedPartitions::default(),
            counters: TransactionCounters::default(),
        }
    }

    /// Checks the pending markers, and warns of partitions that an open transaction blocks.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        self.markers.handle_leader_changes(out);
        self.blocked.tick(node, view, now, out);
    }
}

impl CoordinatorKind for Transactions {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;

    fn timer(partition: i32) -> Timer {
        Timer::Transactions(partition)
    }

    fn wake(_: i32, response: Response) -> Wake {
        Wake::Transaction(Box::new(response))
    }

    fn cluster_view(node: &Node, _: Option<&RequestContext>) -> Arc<Self::World> {
        let view = node.view();
        let settings = Settings {
            protocol: Protocol::of_version(view.image.feature_level(TRANSACTION_VERSION)),
            timeout_max_ms: view.settings.transaction_max_timeout_ms,
            timeout_check_interval_ms: view.settings.transaction_timeout_check_interval_ms,
            expiration_ms: view.settings.transactional_id_expiration_ms,
            expiration_check_interval_ms: view
                .settings
                .transactional_id_expiration_check_interval_ms,
            hold_max_ms: view.settings.add_partitions_to_txn_retry_backoff_max_ms,
        };
        let clock = Arc::clone(&view.clock);
        Arc::new(Broker { settings, clock, producer_ids: Arc::clone(&node.clients.producer_ids) })
    }

    fn deliver(node: &Node, from: &HostedMachine<Self>, event: Event, out: &mut Outbox) {
        match event {
            Event::WriteMarkers(markers) => node.transactions.markers.add(from, markers, out),
            Event::TimedOut { id, timeout_ms } => {
                node.events().record(NodeEvent::TransactionTimedOut { id, timeout_ms })
            }
            Event::Fenced { id } => node.events().record(NodeEvent::TransactionFenced { id }),
        }
    }
}

/// The settings and the producer id allocator that the transaction coordinator uses while it handles one event.
struct Broker {
    settings: Settings,
    clock: Arc<SteadyClock>,
    producer_ids: Arc<ProducerIds>,
}

impl ClusterView for Broker {
    fn settings(&self) -> Settings {
        self.settings
    }

    fn draw_producer_id(&self) -> Option<ProducerId> {
        self.producer_ids.try_allocate()
    }

    fn expiry_ms(&self, now: Now, period_ms: i64) -> i64 {
        self.clock.expiry_ms(now, period_ms.unsigned_abs())
    }
}
