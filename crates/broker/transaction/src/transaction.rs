//! The state of one transactional id.

use headwater_protocol::wire::Str;
use headwater_types::{ProducerEpoch, ProducerId};
use std::collections::{BTreeMap, BTreeSet};

/// The highest epoch that a producer gets. `i16::MAX` is reserved for the commit or abort markers of the producer's
/// last transaction.
pub(crate) const LAST_EPOCH: i16 = i16::MAX - 1;

/// Partition indexes, grouped by topic name.
pub type Partitions = BTreeMap<Str, BTreeSet<i32>>;

/// A producer id with an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The producer id.
    pub id: ProducerId,
    /// The producer epoch. A higher epoch of the same id fences this producer.
    pub epoch: ProducerEpoch,
}

impl Producer {
    /// Wraps the raw producer id and epoch from a request.
    pub fn new(id: i64, epoch: i16) -> Self {
        Self { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }

    /// Returns the same producer id with its epoch bumped by one.
    pub(crate) fn bumped(self) -> Self {
        Self::new(self.id.0, self.epoch.0.saturating_add(1))
    }
}

/// The transaction protocol that a producer uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The producer adds its partitions itself, and keeps its epoch (`transaction.version` 0 and 1).
    First,
    /// Produce requests add their partitions implicitly, and each commit or abort bumps the producer epoch
    /// (`transaction.version` 2, KIP-890).
    Second,
}

impl Protocol {
    /// The transaction protocol used at this `transaction.version` level.
    pub fn of_version(version: i16) -> Self {
        if version >= 2 { Self::Second } else { Self::First }
    }

    /// The lowest `transaction.version` with this protocol.
    pub fn version(self) -> i8 {
        match self {
            Self::First => 0,
            Self::Second => 2,
        }
    }
}

/// The state of a transactional id. The numbers are the codes in Kafka's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The producer has begun no transaction.
    Empty = 0,
    /// A transaction is open: at least one partition has been added to it.
    Ongoing = 1,
    /// The commit is decided, and its markers are being written.
    PrepareCommit = 2,
    /// The abort is decided, and its markers are being written.
    PrepareAbort = 3,
    /// The commit marker has been written to every partition of the transaction.
    CompleteCommit = 4,
    /// The abort marker has been written to every partition of the transaction.
    CompleteAbort = 5,
}

impl State {
    pub(crate) const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// The state's name in Kafka.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Parses Kafka's name for a state.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Whether the state is PrepareCommit or PrepareAbort: the outcome is decided, and the transaction markers are
    /// being written.
    pub fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether the transaction is unfinished, so that a partition may still lack its commit or abort marker.
    pub fn is_open(self) -> bool {
        self == Self::Ongoing || self.is_prepared()
    }

    /// Returns true if the latest transaction ends with a commit, false if with an abort, and `None` if that is not
    /// decided.
    pub(crate) fn commits(self) -> Option<bool> {
        match self {
            Self::Empty | Self::Ongoing => None,
            Self::PrepareCommit | Self::CompleteCommit => Some(true),
            Self::PrepareAbort | Self::CompleteAbort => Some(false),
        }
    }
}

/// The producer of a transactional id, and its newest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer id and epoch. In a Prepare state, the epoch is the one that the markers carry.
    pub producer: Producer,
    /// The previous producer id, whose epochs were exhausted.
    pub previous_id: Option<ProducerId>,
    /// The new producer id, if the current one has exhausted its epochs. It takes effect once the markers are written.
    pub next_id: Option<ProducerId>,
    /// How long a transaction may stay open, in ms.
    pub timeout_ms: i32,
    /// The transaction's state.
    pub state: State,
    /// The partitions in the transaction. Empty unless the transaction is open.
    pub partitions: Partitions,
    /// The transaction protocol version that the last state change used.
    pub protocol: Protocol,
    /// The wall-clock time of the transaction's last change.
    pub updated_ms: i64,
    /// When the newest transaction began, on the wall clock; -1 if there was none.
    pub started_ms: i64,
    /// The producer's previous epoch, which identifies a retried InitProducerId. As in Kafka, it is not stored in the
    /// log.
    pub(crate) previous_epoch: Option<ProducerEpoch>,
    /// Whether all transaction markers are written, and only the Complete record is missing. This flag is not
    /// persisted.
    pub(crate) has_markers: bool,
}

impl Transaction {
    /// Creates the `Empty` state, for a producer that has not begun a transaction.
    pub(crate) fn empty(producer: Producer, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer,
            previous_id: None,
            next_id: None,
            timeout_ms,
            state: State::Empty,
            partitions: Partitions::new(),
            protocol: Protocol::First,
            updated_ms: now_ms,
            started_ms: -1,
            previous_epoch: None,
            has_markers: false,
        }
    }

    /// Whether all markers are written, but appending the Complete record has failed so far.
    pub fn lacks_complete_record(&self) -> bool {
        self.has_markers
    }

    /// Returns the producer id and epoch for the next transaction: the new id with epoch 0 if the current id's epochs
    /// are exhausted, otherwise the current ones.
    pub(crate) fn next_producer(&self) -> Producer {
        self.next_id.map_or(self.producer, |id| Producer::new(id.0, 0))
    }

    /// Returns the transaction's state after its commit or abort markers have been written to all partitions.
    pub(crate) fn completed(&self, now_ms: i64) -> Self {
        Self {
            producer: self.next_producer(),
            previous_id: self.next_id.map(|_| self.producer.id).or(self.previous_id),
            next_id: None,
            state: match self.state {
                State::PrepareCommit => State::CompleteCommit,
                _ => State::CompleteAbort,
            },
            partitions: Partitions::new(),
            updated_ms: now_ms,
            has_markers: false,
            ..*self
        }
    }
}
