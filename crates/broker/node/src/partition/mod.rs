//! One partition held by this broker: its phase, and the requests that wait for it, behind one lock.
//!
//! [`phase`] lists a partition's phases. The lock is held for the write of one request, never across a wait or a sync.
//! Compaction and retention sync without it. The final step of a move between log directories makes the log
//! unavailable, and requests wait as for a log that is being opened.

mod appending;
mod cache;
mod cleaning;
mod consuming;
mod counters;
mod deleting;
mod durability;
mod following;
mod full_disk;
mod idleness;
mod leading;
mod lifecycle;
mod mirror;
mod moving;
mod opening;
mod phase;
mod producer_limit;
mod read_replica;
mod reading;
mod repair;
mod state_lock;
mod syncing;
mod tier;
mod transactions;
mod transferring;
mod waiters;
mod watches;

use crate::clock::SteadyClock;
use crate::events::NodeEvents;
use crate::replication::fetchers::Fetchers;
use crate::replication::transfers::Transfers;
use crate::shell::Timer;
use crate::storage::log_dir::BrokerLogDir;
use crate::storage::remote_tier::TierSlot;
pub(crate) use appending::LeaderAppended;
use arc_swap::ArcSwap;
pub(crate) use cache::page_cache::UnreadCache;
use cache::warming::CacheState;
pub(crate) use cleaning::CompactionId;
use cleaning::CompactionState;
pub(crate) use consuming::{ColdData, Consumer, ReadStatus, Subscriber};
pub use counters::{PartitionCounters, PartitionStatus, ReplicationCounters};
use durability::UnsyncedListing;
pub(crate) use following::{
    Busy, FetchedData, FollowError, NextFetch, PendingTruncation, truncate_all,
};
use headwater_log::internal::BatchMemory;
use headwater_log::{AppendError, Appended, ChangeError, DiskError, OpenError, ReadError};
use headwater_metadata::config::{BrokerConfig, TopicConfig};
use headwater_metadata::image::PartitionImage;
use headwater_replication::Leader;
use headwater_types::{
    BrokerId, EndOffset, LeaderEpoch, Offset, ProducerId, Ticket, TopicPartition,
};
use idleness::Idleness;
pub(crate) use idleness::TICKS_PER_IDLE_VISIT;
pub(crate) use leading::{ReplicaUpdate, ResponseCapacity};
pub(crate) use lifecycle::{CloseStep, TickContext, TickOutcome};
pub use mirror::mirrored_batches::{LastBatch, parse as parse_mirrored};
pub use mirror::mirroring::{MirrorError, MirrorFetchData, MirrorPosition};
pub use moving::FutureStatus;
pub(crate) use moving::{FinishOutcome, SourceRead};
use parking_lot::Mutex;
use phase::{LongTask, Phase};
pub(crate) use reading::epoch_end;
pub use reading::{Isolation, LogView, PartitionRead, ReadRequest};
pub(crate) use repair::discarding::MaintenanceAction;
use repair::discarding::RepairState;
pub(crate) use repair::removal::EpochQuery;
use state_lock::StateLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use thiserror::Error;
pub(crate) use tier::remote_reads::SearchError;
pub use tier::uploading::{TierLeadership, TierStatus};
pub(crate) use transactions::{TransactionalBatch, VerificationGuard};
use transferring::TransferState;
use waiters::Waiters;
pub(crate) use watches::ReplicaRead;

/// The offline reason of a partition whose log directory can no longer be written.
const LOG_DIR_FAILED: &str = "its log directory has failed";

/// Why an operation on a partition failed.
#[derive(Debug, Error)]
pub enum PartitionError {
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("the epoch {asked} is older than the leader's, {current}")]
    FencedEpoch { asked: LeaderEpoch, current: LeaderEpoch },
    #[error("the epoch {asked} is newer than the leader's, {current}")]
    UnknownEpoch { asked: LeaderEpoch, current: LeaderEpoch },
    #[error("{in_sync} replicas are in sync and {wanted} are wanted")]
    NotEnoughReplicas { in_sync: usize, wanted: usize },
    #[error("the topic was deleted")]
    Deleted,
    #[error("the log is being opened")]
    Opening,
    #[error("the partition is offline: {0}")]
    Offline(Arc<str>),
    #[error("{0}")]
    Open(#[from] OpenError),
    #[error("{0}")]
    Append(#[from] AppendError),
    #[error("{0}")]
    Read(#[from] ReadError),
    #[error("{0}")]
    Change(#[from] ChangeError),
    #[error("{0}")]
    Disk(#[from] DiskError),
}

/// A pending append: records whose commit a producer with acks=all waits for.
///
/// An offset alone is not enough. This broker may lose and regain the leadership before it responds, and the offset may
/// then hold other records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingAppend {
    /// The offset of the last appended record.
    pub last: Offset,
    /// The leader epoch in which the records were appended.
    pub epoch: LeaderEpoch,
}

impl PendingAppend {
    /// The end offset that the high watermark must reach.
    pub fn end(self) -> EndOffset {
        EndOffset::after(self.last)
    }
}

impl From<&Appended> for PendingAppend {
    fn from(appended: &Appended) -> Self {
        Self { last: appended.last, epoch: appended.epoch }
    }
}

/// A consistent snapshot of a partition's start and end offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOffsets {
    /// The first offset.
    pub log_start: Offset,
    /// The offset after the last record.
    pub log_end: EndOffset,
    /// The high watermark. All records before it are committed.
    pub high_watermark: EndOffset,
    /// The last stable offset: no record before it belongs to an open transaction.
    pub last_stable: EndOffset,
}

/// The uncommitted range from the high watermark to the log end, for a partition whose commit waits only for this
/// broker's own fsync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnLag {
    /// The high watermark. All records before it are committed.
    pub high_watermark: EndOffset,
    /// Where the log ends.
    pub log_end: EndOffset,
}

/// A partition's identity and location.
pub(crate) struct PartitionInit {
    /// The topic id and partition index.
    pub id: TopicPartition,
    /// Its topic's name.
    pub name: Arc<str>,
    /// This broker.
    pub me: BrokerId,
    /// The log directory that holds the partition.
    pub log_dir: Arc<BrokerLogDir>,
    /// Whether the replica already has files in `log_dir`.
    pub has_files: bool,
    pub broker: BrokerHandles,
}

/// The parts of the broker that all its replicas share.
pub(crate) struct BrokerHandles {
    /// The queue of events for the operator.
    pub events: Arc<NodeEvents>,
    pub clock: Arc<SteadyClock>,
    /// The replica fetchers. The partition notifies them after an fsync, because the leader may be waiting for that
    /// fsync. The reference is weak, because the fetchers hold the partitions that they fetch.
    pub fetchers: Weak<Fetchers>,
    pub transfers: Arc<Transfers>,
    /// `replica.fetch.wait.max.ms`: the interval between an idle follower's fetches.
    pub replica_fetch_wait_ms: u32,
    /// Limits the page cache of replicas without consumers.
    pub unread_cache: Arc<UnreadCache>,
    /// The handle to tiered storage.
    pub tier_slot: Arc<TierSlot>,
    pub batch_memory: BatchMemory,
}

/// Copies of the state that requests read without the lock. Each is written under the lock, by the named function.
#[derive(Default)]
struct Hints {
    /// [`Phase::needs_opening`], by [`Partition::transition_to`].
    needs_opening: AtomicBool,
    /// Whether the topic validates schemas, by [`Hints::set_config`].
    validates_schemas: AtomicBool,
    /// Whether the topic uses tiered storage, by [`Hints::set_config`].
    is_tiered: AtomicBool,
    /// Whether producers should wait for a change of leader, by [`Partition::update_pause`].
    is_paused: AtomicBool,
    /// The number of producer ids in the log at the last tick, by [`Partition::count_producer_ids`].
    producer_id_count: AtomicUsize,
}

impl Hints {
    fn set_config(&self, config: &TopicConfig) {
        self.validates_schemas
            .store(crate::clients::schemas::is_validated(config), Ordering::Relaxed);
        self.is_tiered.store(config.tier.is_some(), Ordering::Relaxed);
    }
}

/// A partition held by this broker.
pub struct Partition {
    id: TopicPartition,
    name: Arc<str>,
    me: BrokerId,
    /// The log directory that holds the partition. It changes only while `state` is locked.
    log_dir: ArcSwap<BrokerLogDir>,
    broker: BrokerHandles,
    hints: Hints,
    /// The broker's `producer.id.expiration.ms`, which may change at run time.
    pub(crate) producer_id_expiration_ms: AtomicI64,
    idleness: Idleness,
    /// Held while a move finishes or a log is discarded. Lock it before `state`. Topic deletion waits for it, because
    /// those operations rename directories that a recreated topic would also use.
    move_end: Mutex<()>,
    /// A metadata update that the next tick applies, because `state` was locked for too long when it arrived.
    deferred: Mutex<Option<Box<Metadata>>>,
    state: StateLock,
}

/// A partition's metadata and its topic's configuration.
pub(crate) struct Metadata {
    pub image: PartitionImage,
    /// The replica to which the leader is asked to transfer its leadership.
    pub next_leader: Option<BrokerId>,
    pub config: Arc<TopicConfig>,
}

/// The state behind the lock. Each group of fields belongs to the module that defines its type.
struct State {
    phase: Phase,
    /// The long-running task in progress: a compaction or a move to another log directory. It is separate from `phase`,
    /// because a move may be requested before the log is open.
    task: Option<LongTask>,
    image: PartitionImage,
    config: Arc<TopicConfig>,
    transfer: TransferState,
    repair: RepairState,
    listing: UnsyncedListing,
    waiters: Waiters,
    compaction: CompactionState,
    cache: CacheState,
    counters: PartitionCounters,
    replicated: ReplicationCounters,
}

impl Partition {
    /// Creates a partition. Its log files, if any, are opened on first use.
    pub(crate) fn new(init: PartitionInit, metadata: Metadata, settings: &BrokerConfig) -> Self {
        let PartitionInit { id, name, me, log_dir, has_files, broker } = init;
        let Metadata { image, next_leader, config } = metadata;
        let phase = match log_dir.has_failed() {
            true => Phase::offline(LOG_DIR_FAILED),
            false => Phase::Closed { has_files },
        };
        let hints = Hints { needs_opening: phase.needs_opening().into(), ..Hints::default() };
        hints.set_config(&config);
        Self {
            id,
            name,
            me,
            log_dir: ArcSwap::new(log_dir),
            broker,
            hints,
            producer_id_expiration_ms: AtomicI64::new(settings.producer_id_expiration_ms),
            idleness: Idleness::busy(),
            move_end: Mutex::default(),
            deferred: Mutex::default(),
            state: StateLock::new(State {
                phase,
                task: None,
                transfer: TransferState::to(next_leader),
                repair: RepairState::new(&image, me),
                image,
                config,
                listing: UnsyncedListing::default(),
                waiters: Waiters::default(),
                compaction: CompactionState::default(),
                cache: CacheState::default(),
                counters: PartitionCounters::default(),
                replicated: ReplicationCounters::default(),
            }),
        }
    }

    /// Sets the phase, and returns the previous one. All phase changes go through this function.
    fn transition_to(&self, phase: &mut Phase, next: Phase) -> Phase {
        self.hints.needs_opening.store(next.needs_opening(), Ordering::Release);
        self.idleness.record_use();
        std::mem::replace(phase, next)
    }

    /// The topic id and partition index.
    pub fn id(&self) -> TopicPartition {
        self.id
    }

    /// Its topic's name.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The log directory that holds this partition.
    pub fn log_dir(&self) -> Arc<BrokerLogDir> {
        self.log_dir.load_full()
    }

    pub(crate) fn validates_schemas(&self) -> bool {
        self.hints.validates_schemas.load(Ordering::Relaxed)
    }

    /// The topic's effective configuration.
    pub fn config(&self) -> Arc<TopicConfig> {
        Arc::clone(&self.state.lock().config)
    }

    /// How many replicas must be in sync for a write with acks=all: the topic's `min.insync.replicas`, capped at the
    /// number of replicas.
    pub fn min_in_sync(&self) -> usize {
        let state = self.state.lock();
        let configured = usize::try_from(state.config.min_insync_replicas).unwrap_or(1);
        // The controller may have been started with a higher minimum ISR size than this broker. Nothing commits while
        // the partition has eligible leader replicas (ELR), so in that case require one replica more than the current
        // ISR has.
        let to_commit = if state.image.elr.is_empty() { 0 } else { state.image.isr.len() + 1 };
        state.image.min_in_sync(configured).max(to_commit)
    }

    /// Whether the log is known to have no state for this producer.
    pub(crate) fn lacks_producer(&self, producer: ProducerId) -> bool {
        match &self.state.lock().phase {
            Phase::Serving(serving) => !serving.log.knows_producer(producer),
            phase => matches!(phase, Phase::Closed { has_files: false }),
        }
    }

    /// Registers a producer to be woken when `end` is committed. Does nothing if `end` is already committed, so the
    /// caller must check [`Partition::is_committed`] afterwards.
    pub(crate) fn wait_for_commit(&self, end: EndOffset, ticket: Ticket) {
        let mut state = self.state.lock();
        if state.is_commit_pending(end) {
            state.waiters.add_producer(end, ticket);
        }
    }

    /// Like `wait_for_commit`, for a request that was woken before `end` was committed. Registers the request again,
    /// because waking may have removed it from the waiters.
    pub(crate) fn keep_waiting_for_commit(&self, end: EndOffset, ticket: Ticket) {
        let mut state = self.state.lock();
        if state.is_commit_pending(end) {
            state.waiters.keep_producer(end, ticket);
        }
    }

    /// The range that will be committed as soon as this broker has synced it. `None` if it is empty, or if the commit
    /// also depends on other replicas.
    pub(crate) fn own_lag(&self) -> Option<OwnLag> {
        let state = self.state.lock();
        let Phase::Serving(serving) = &state.phase else { return None };
        let leader = serving.role.leader().filter(|leader| leader.is_alone())?;
        let lag =
            OwnLag { high_watermark: leader.high_watermark(), log_end: serving.log.log_end() };
        (lag.high_watermark < lag.log_end).then_some(lag)
    }

    /// Whether everything before `end` is committed. Returns false while a move between log directories finishes.
    ///
    /// # Errors
    /// The partition went out of service, so the records will not be committed.
    pub fn is_committed(&self, end: EndOffset) -> Result<bool, PartitionError> {
        match self.committed_end(LeaderEpoch::NONE) {
            Err(PartitionError::Opening) => Ok(false),
            committed => Ok(committed? >= end),
        }
    }

    /// Whether the records of a pending append are committed. Returns false during the final step of a move between log
    /// directories.
    ///
    /// # Errors
    /// The records will never be committed: the partition went out of service, or another leader has replaced them.
    pub fn is_append_committed(
        &self,
        pending_append: PendingAppend,
    ) -> Result<bool, PartitionError> {
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Opening) {
            return Ok(false);
        }
        let end = committed_end(&mut state.phase, LeaderEpoch::NONE)?;
        let log = &state.phase.serving()?.log;
        // Another leader has replaced the record if its offset now has a different epoch. If it has no epoch, retention
        // has removed it, and retention removes only committed records.
        let is_replaced =
            log.epoch_of(pending_append.last).is_some_and(|epoch| epoch != pending_append.epoch);
        if is_replaced || !log.log_end().covers(pending_append.last) {
            return Err(PartitionError::NotLeader);
        }
        Ok(end.covers(pending_append.last))
    }

    /// Whether an in-sync follower has not yet reported that its log reaches `end`.
    pub(crate) fn waits_for_others(&self, end: EndOffset) -> bool {
        let Phase::Serving(serving) = &self.state.lock().phase else { return false };
        serving.role.leader().is_some_and(|leader| leader.waits_for_others(end))
    }

    /// The replicas that the high watermark waits for. Empty unless this broker leads.
    pub fn maximal_isr(&self) -> Vec<BrokerId> {
        let Phase::Serving(serving) = &self.state.lock().phase else { return Vec::new() };
        serving.role.leader().into_iter().flat_map(Leader::maximal_isr).collect()
    }

    /// The high watermark, if this broker leads in `epoch`. As in [`Partition::append_in_epoch`], `LeaderEpoch::NONE`
    /// matches any epoch.
    ///
    /// # Errors
    /// This broker does not lead the partition in that epoch, or the partition is out of service.
    pub(crate) fn committed_end(&self, epoch: LeaderEpoch) -> Result<EndOffset, PartitionError> {
        committed_end(&mut self.state.lock().phase, epoch)
    }

    /// Like `committed_end`, but also registers a coordinator's `timer`. It fires when the high watermark advances, or
    /// when it no longer can, e.g. after a leader change.
    ///
    /// # Errors
    /// As for `committed_end`. The timer is then not registered, unless the error only means that the log is still
    /// opening.
    pub(crate) fn watch_commits(
        &self,
        epoch: LeaderEpoch,
        timer: Timer,
    ) -> Result<EndOffset, PartitionError> {
        let mut state = self.state.lock();
        let end = committed_end(&mut state.phase, epoch);
        if matches!(end, Ok(_) | Err(PartitionError::Opening)) {
            state.waiters.watch(timer);
        }
        end
    }

    /// Wakes `ticket` once, when the high watermark next advances. Call this again for another wake-up, and call
    /// [`Partition::stop_waiting`] to remove the registration.
    pub(crate) fn wait_for_high_watermark(&self, ticket: Ticket) {
        self.register_reader(ticket);
    }

    /// Like `wait_for_high_watermark`. Returns a wrapping count of the changes that have woken readers.
    pub(crate) fn register_reader(&self, ticket: Ticket) -> u32 {
        self.state.lock().waiters.add_reader(ticket)
    }

    /// The count that [`Partition::register_reader`] returns.
    pub(crate) fn changes_count(&self) -> u32 {
        self.state.lock().waiters.changes_count()
    }

    /// Removes a request from all wait lists.
    pub(crate) fn stop_waiting(&self, ticket: Ticket) {
        self.state.lock().waiters.remove(ticket);
    }
}

impl State {
    /// The leader's state, if this broker leads and the log is open.
    fn leader(&self) -> Option<&Leader> {
        let Phase::Serving(serving) = &self.phase else { return None };
        serving.role.leader()
    }

    /// Whether the commit of the records before `end` is still pending.
    fn is_commit_pending(&self, end: EndOffset) -> bool {
        match &self.phase {
            Phase::Serving(serving) => serving.high_watermark() < end,
            phase => matches!(phase, Phase::Opening),
        }
    }
}

fn committed_end(phase: &mut Phase, epoch: LeaderEpoch) -> Result<EndOffset, PartitionError> {
    check_epoch(phase.serving()?.role.leader(), epoch).map(Leader::high_watermark)
}

fn check_epoch(leader: Option<&Leader>, requested: LeaderEpoch) -> Result<&Leader, PartitionError> {
    let leader = leader.ok_or(PartitionError::NotLeader)?;
    let current = leader.epoch();
    if requested == LeaderEpoch::NONE || requested == current {
        Ok(leader)
    } else if requested < current {
        Err(PartitionError::FencedEpoch { asked: requested, current })
    } else {
        Err(PartitionError::UnknownEpoch { asked: requested, current })
    }
}
