//! Events that the broker's operator should know about.
//!
//! The node does no logging. It queues events here, and the shell periodically drains them and logs one line for each.

use crate::balancer::BalancerEvent;
use crate::coordinators::OversizedWrite;
use crate::storage::producer_limit::ProducerIdExcess;
use headwater_group::Event;
use headwater_log::{CleaningStats, Damage, DiskError, KeptRecords, Recovered};
use headwater_protocol::extension::clock::ClockSkew;
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, EndOffset, ErrorCode, Now, Offset, PartitionIndex, ProducerId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The maximum number of queued events. Further events are dropped and counted. The limit is high because crash
/// recovery produces one event per partition.
const QUEUED_MAX: usize = 20_000;

/// How long a full log directory must go without a rejected append before it counts as having space again, in ms. On a
/// nearly full disk, small appends succeed between large ones that fail.
const SPACE_RECOVERED_AFTER_MS: u64 = 10_000;

/// An event to report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeEvent {
    /// A log was recovered after an unclean shutdown, and is in service.
    LogRecovered {
        /// The recovered replica.
        replica: Replica,
        /// The work that recovery did.
        recovered: Recovered,
    },
    /// A log is corrupt. The damaged records are not served, and appends fail if the damage is at the log end.
    LogDamaged {
        /// The affected replica.
        replica: Replica,
        /// The location and kind of the damage.
        damage: Arc<Damage>,
    },
    /// A log cannot be opened: its partition is out of service.
    LogUnusable {
        /// The affected replica.
        replica: Replica,
        /// The error.
        problem: String,
    },
    /// An event in a group that this broker coordinates.
    Group {
        /// The event.
        event: Event,
    },
    /// Some group or transaction records could not be decoded and were skipped, so the older values of their keys stay
    /// in force.
    GroupRecordsSkipped {
        /// The partition of the internal topic that holds the skipped records.
        replica: Replica,
        /// The number of skipped records.
        count: usize,
        /// The offset of the first skipped record.
        first: Offset,
        /// The reason why the first record was skipped.
        problem: String,
    },
    /// A group or transaction coordinator failed to load, because its partition's log cannot be read.
    GroupsNotLoaded {
        /// The affected partition of the internal topic.
        replica: Replica,
        /// The error.
        problem: String,
    },
    /// The coordinator aborts a transaction that has exceeded its timeout.
    TransactionTimedOut {
        /// The transactional id.
        id: Str,
        /// The transaction timeout, in ms.
        timeout_ms: i32,
    },
    /// The coordinator aborts a transaction, because a new producer has taken over the transactional id.
    TransactionFenced {
        /// The transactional id.
        id: Str,
    },
    /// Writing a transaction marker has been failing for a long time, or a partition cannot accept markers.
    MarkerNotWritten {
        /// The transactional id.
        id: Str,
        /// The partition's topic.
        topic: Str,
        /// The partition index.
        partition: PartitionIndex,
        /// The last failure.
        error: ErrorCode,
    },
    /// A transaction has been open in a partition for longer than `transaction.max.timeout.ms`.
    PartitionBlocked {
        /// Which partition.
        replica: Replica,
        /// The transaction's producer.
        producer: ProducerId,
        /// The offset of the transaction's first record.
        first: Offset,
        /// Its transactional id, if a coordinator knows the producer.
        id: Option<Str>,
    },
    /// A replica has moved to another log directory.
    ReplicaMoved {
        /// The replica, with its new log directory.
        replica: Replica,
        /// The previous log directory.
        from: PathBuf,
    },
    /// A replica could not move to another log directory, and stays where it is.
    MoveFailed {
        /// The replica, with its current log directory.
        replica: Replica,
        /// The target log directory.
        to: PathBuf,
        /// The error.
        problem: String,
    },
    /// Retention or DeleteRecords has removed segments from a log.
    SegmentsRemoved {
        /// The affected replica.
        replica: Replica,
        /// The number of segments.
        count: usize,
        /// The total size of the segments.
        bytes: u64,
    },
    /// A log was compacted.
    LogCompacted {
        /// The compacted replica.
        replica: Replica,
        /// The statistics of the compaction.
        stats: CleaningStats,
        /// How long it took, in ms.
        took_ms: u64,
    },
    /// A log cannot be compacted, and grows until the problem is fixed. Other logs are still compacted.
    LogUncleanable {
        /// The affected replica.
        replica: Replica,
        /// The error.
        problem: String,
    },
    /// A log directory has become full: the first append has failed for lack of space.
    FolderFull {
        /// The log directory.
        folder: PathBuf,
        /// The operating system's error.
        problem: String,
    },
    /// A full log directory accepts appends again.
    FolderHasRoom {
        /// The log directory.
        folder: PathBuf,
    },
    /// The leader of partitions that this broker follows cannot be reached.
    LeaderUnreachable {
        /// The leader.
        leader: BrokerId,
        /// The error.
        problem: String,
    },
    /// The leader is reachable again.
    LeaderReached {
        /// The leader.
        leader: BrokerId,
    },
    /// A replica has failed to copy its leader's records many times in a row. It goes on trying.
    FetchFailed {
        /// The affected replica.
        replica: Replica,
        /// The leader.
        leader: BrokerId,
        /// The last error.
        problem: String,
    },
    /// A replica has discarded its log. Unless it was reassigned, it copies the leader's log again.
    LogDiscarded {
        /// The affected replica.
        replica: Replica,
        /// The reason why the log was discarded.
        reason: DiscardReason,
    },
    /// The new copy of a damaged replica is in sync, and the damaged files were removed.
    ReplicaRepaired {
        /// The affected replica.
        replica: Replica,
    },
    /// A log directory holds a partition that the metadata does not assign to this broker. The files stay.
    StrayReplica {
        /// The stray replica.
        replica: Replica,
    },
    /// The files of a deleted replica, or of an unfinished move between log directories, could not be removed. The
    /// broker retries at its next startup.
    RemovalFailed {
        /// The replica whose files could not be removed.
        replica: Replica,
        /// The disk's error.
        problem: String,
    },
    /// A replica truncates records that may have been acknowledged.
    RecordsTruncated(TruncatedRecords),
    /// The leader has aborted a transaction of a mirror's source.
    MirrorAborted(MirrorAbort),
    /// This broker has handed over partitions, because their followers did not reach it.
    CutOff {
        /// The number of partitions.
        partitions: usize,
    },
    /// The broker had more producer ids than `max.producer.ids`.
    ProducerIdExcess(ProducerIdExcess),
    /// A memory budget has refused requests.
    MemoryShortage(headwater_settings::Shortage),
    /// An internal topic has rejected a coordinator's write as too large.
    OversizedWrite(OversizedWrite),
    /// The balancer has requested a move or found an obstacle.
    Balancer(BalancerEvent),
    /// The system clock is wrong, or right again.
    ClockSkew(Option<ClockSkew>),
    /// Events were dropped, because the queue was full.
    Lost {
        /// The number of dropped events.
        count: usize,
    },
}

/// Why a replica discards its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiscardReason {
    #[error("the replica was assigned to another broker")]
    Reassigned,
    #[error("the log is damaged, and is copied again from the leader")]
    Damaged,
    #[error(
        "the leader may have removed tombstones that this replica lacks, so the log is copied again"
    )]
    MissedMarkers,
    #[error(
        "the leader's log differs where this one is compacted or deleted, so it is copied again"
    )]
    CannotBeCut,
    #[error("the topic was deleted before this start")]
    TopicDeleted,
    #[error(
        "the log has diverged from its mirror's source where it is compacted or deleted, so it is copied again"
    )]
    Diverged,
}

/// A range of records that a replica truncates because its leader lacks them, even though they were or may have been
/// committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TruncatedRecords {
    /// The affected replica.
    pub replica: Replica,
    /// The offset of the first truncated record.
    pub first: Offset,
    /// The end offset of the truncated records.
    pub end: EndOffset,
    /// The replica's high watermark: it knew that the records below it were committed.
    pub high_watermark: EndOffset,
    /// The backup of the truncated records, or the reason why there is none.
    pub kept: Result<KeptRecords, String>,
}

/// A transaction of a mirror's source that was open when mirroring stopped, and that the leader has aborted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorAbort {
    /// The replica in which the transaction was aborted.
    pub replica: Replica,
    /// The transaction's producer.
    pub producer: ProducerId,
    /// The transaction's first offset.
    pub first: Offset,
}

/// A partition and its log directory on this broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The log directory.
    pub folder: PathBuf,
}

/// The events that the shell has not drained yet.
#[derive(Debug, Default)]
pub(crate) struct NodeEvents {
    queue: Mutex<EventQueue>,
    /// The full log directories, each with the time of its last rejected append.
    full: Mutex<BTreeMap<PathBuf, u64>>,
    /// Whether `full` has entries, so that each append can check that without taking the lock.
    any_full: AtomicBool,
    /// When the operating system last refused a write in a log directory. A quota does not show in the free space.
    out_of_space: Mutex<BTreeMap<PathBuf, u64>>,
}

#[derive(Debug, Default)]
struct EventQueue {
    /// The rare warnings have their own limit, so that the events of a crash recovery cannot displace them.
    rare: Vec<NodeEvent>,
    /// Only the latest is kept, because clients repeat such a write at once.
    oversized_write: Option<OversizedWrite>,
    others: Vec<NodeEvent>,
    lost: usize,
}

impl NodeEvents {
    pub fn record(&self, event: NodeEvent) {
        let queue = &mut *self.queue.lock();
        let events = match event {
            NodeEvent::OversizedWrite(write) => {
                queue.oversized_write = Some(write);
                return;
            }
            NodeEvent::RecordsTruncated(_)
            | NodeEvent::MirrorAborted(_)
            | NodeEvent::ClockSkew(_)
            | NodeEvent::CutOff { .. }
            | NodeEvent::ProducerIdExcess(_)
            | NodeEvent::MemoryShortage(_) => &mut queue.rare,
            _ => &mut queue.others,
        };
        if events.len() < QUEUED_MAX {
            events.push(event);
        } else {
            queue.lost += 1;
        }
    }

    /// Records that an append failed for lack of space.
    pub fn record_full(&self, error: &DiskError, log_dir: &Path, now: Now) {
        self.any_full.store(true, Ordering::Release);
        if error.is_out_of_space() {
            self.out_of_space.lock().insert(log_dir.to_owned(), now.monotonic_ms);
        }
        if self.full.lock().insert(log_dir.to_owned(), now.monotonic_ms).is_none() {
            let problem = error.to_string();
            self.record(NodeEvent::FolderFull { folder: log_dir.to_owned(), problem });
        }
    }

    /// Whether the operating system has just refused a write in a log directory.
    pub fn was_out_of_space(&self, log_dir: &Path, now: Now) -> bool {
        let at_ms = self.out_of_space.lock().get(log_dir).copied();
        at_ms.is_some_and(|at_ms| now.monotonic_ms.saturating_sub(at_ms) < SPACE_RECOVERED_AFTER_MS)
    }

    /// Records that an append had enough disk space. A full log directory counts as recovered if no write was refused
    /// for `SPACE_RECOVERED_AFTER_MS`.
    pub fn record_has_space(&self, log_dir: &Path, now: Now) {
        if !self.any_full.load(Ordering::Acquire) {
            return;
        }
        let mut full = self.full.lock();
        let lasts = |refused_ms: &u64| {
            now.monotonic_ms.saturating_sub(*refused_ms) < SPACE_RECOVERED_AFTER_MS
        };
        if full.get(log_dir).is_none_or(lasts) {
            return;
        }
        full.remove(log_dir);
        self.any_full.store(!full.is_empty(), Ordering::Release);
        self.record(NodeEvent::FolderHasRoom { folder: log_dir.to_owned() });
    }

    /// Drains the queued events: first the rare warnings, then the others, each oldest first.
    pub fn take(&self) -> Vec<NodeEvent> {
        let EventQueue { rare: mut events, oversized_write, others, lost } =
            std::mem::take(&mut *self.queue.lock());
        events.extend(oversized_write.map(NodeEvent::OversizedWrite));
        events.extend(others);
        if lost > 0 {
            events.push(NodeEvent::Lost { count: lost });
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_beyond_the_limit_are_only_counted() {
        let events = NodeEvents::default();
        let replica =
            Replica { topic: Arc::from("t"), partition: PartitionIndex(0), folder: "/logs".into() };
        let event = NodeEvent::LogRecovered { replica, recovered: Recovered::default() };
        for _ in 0..QUEUED_MAX + 2 {
            events.record(event.clone());
        }
        let taken = events.take();
        assert_eq!(taken.len(), QUEUED_MAX + 1);
        assert_eq!(taken.last(), Some(&NodeEvent::Lost { count: 2 }));
        assert!(events.take().is_empty());
    }

    #[test]
    fn a_full_queue_keeps_the_rare_warnings_and_the_latest_oversized_write() {
        let events = NodeEvents::default();
        let replica =
            Replica { topic: Arc::from("t"), partition: PartitionIndex(0), folder: "/logs".into() };
        let write = |bytes| {
            NodeEvent::OversizedWrite(OversizedWrite {
                replica: replica.clone(),
                id: "g".into(),
                bytes,
            })
        };
        for _ in 0..QUEUED_MAX {
            events.record(NodeEvent::LeaderReached { leader: BrokerId(2) });
        }
        let pool = headwater_settings::Pool::of_process();
        let rare =
            NodeEvent::MemoryShortage(pool.account(headwater_settings::Budget::Groups).refuse());
        for event in [write(1), rare.clone(), write(2)] {
            events.record(event);
        }
        let taken = events.take();
        assert_eq!(taken[..2], [rare, write(2)]);
        assert_eq!(taken.len(), QUEUED_MAX + 2);
    }
}
