//! The types through which the transaction coordinator interacts with its broker: settings, notifications and events.

use crate::{Partitions, Producer, Protocol};
use headwater_protocol::wire::Str;
use headwater_types::{Now, ProducerId};

/// The coordinator's interface to its broker.
pub trait ClusterView {
    /// The current settings.
    fn settings(&self) -> Settings;

    /// Allocates an unused producer id. Returns `None` if the broker has none reserved.
    fn draw_producer_id(&self) -> Option<ProducerId>;

    /// The time by which a stamp expires if it lasts for `period_ms`. A broker leaves out the jumps of its clock.
    fn expiry_ms(&self, now: Now, _period_ms: i64) -> i64 {
        now.wall_ms
    }
}

/// The settings of a coordinator. All times are in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The transaction protocol that the finalised `transaction.version` selects. It applies to aborts that the
    /// coordinator initiates.
    pub protocol: Protocol,
    /// `transaction.max.timeout.ms`.
    pub timeout_max_ms: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub timeout_check_interval_ms: u64,
    /// `transactional.id.expiration.ms`.
    pub expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_check_interval_ms: u64,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: the longest that a request waits for the previous transaction's
    /// commit or abort markers to be written.
    pub hold_max_ms: u64,
}

impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            protocol: Protocol::Second,
            timeout_max_ms: 900_000,
            timeout_check_interval_ms: 10_000,
            expiration_ms: 604_800_000,
            expiration_check_interval_ms: 3_600_000,
            hold_max_ms: 100,
        }
    }
}

/// How one transaction ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The transactional id.
    pub id: Str,
    /// The producer id and epoch that the markers carry.
    pub producer: Producer,
    /// Whether to commit rather than abort.
    pub commit: bool,
    /// The transaction protocol. It determines how a partition's log validates the marker's producer epoch.
    pub protocol: Protocol,
    /// When the commit or abort was decided, in wall-clock ms. Before `transaction.version` 2, a producer's
    /// transactions share one epoch, so only this timestamp tells them apart.
    pub decided_ms: i64,
}

/// The commit or abort markers to write for one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    /// The content of each marker.
    pub decision: Decision,
    /// The partitions to which the transaction marker must be written.
    pub partitions: Partitions,
}

/// A notification to the coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notification {
    /// This decision's transaction marker is committed in all of the transaction's partitions.
    MarkersWritten(Decision),
    /// Like `MarkersWritten`, but some partitions rejected the marker because they have seen a newer producer epoch.
    /// The transaction log must therefore have lost records for this transactional id.
    MarkersStale(Decision),
}

/// A request or report from the coordinator to its broker. It is emitted once the corresponding record is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The broker must write a transaction's commit or abort markers.
    WriteMarkers(Markers),
    /// The coordinator aborts a transaction, because it is open for longer than its timeout.
    TimedOut {
        /// The transactional id.
        id: Str,
        /// The timeout, in ms.
        timeout_ms: i32,
    },
    /// The coordinator aborts a transaction because a new producer has taken over the transactional id.
    Fenced {
        /// The transactional id.
        id: Str,
    },
}
